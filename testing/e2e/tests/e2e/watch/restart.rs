//! A client that resumes its watch after the last received revision neither misses nor repeats
//! events when the server is killed.
//!
//! Long run: `PINTLE_ROUNDS=100 cargo test --release -p pintle-e2e watch::restart -- --nocapture`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use pintle_e2e::{GrpcClient, Member, Server, TempDir};
use pintle_env::Random;
use pintle_proto::etcdserverpb::{PutRequest, WatchCreateRequest};
use pintle_proto::mvccpb::Event;

use super::{WatchStream, on_range, revision};
use crate::comparison::{sleep_ms, with_timeout};

const WRITERS: usize = 4;

#[test]
fn a_resumed_watch_neither_misses_nor_repeats_events() {
    let pintle = Server::pintle();
    let seed = pintle_e2e::seed("watch restart");
    let mut random = Random::new(seed);
    let temp_dir = TempDir::new("watch-restart");
    // The time limit of requests grows with the election timeout.
    let flags = ["--election-timeout=30000", "--snapshot-count=300"];
    let mut member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build().expect("a runtime starts");
    let mut events: Vec<Event> = Vec::new();
    let mut acknowledged: Vec<(i64, String)> = Vec::new();
    for _ in 0..pintle_e2e::rounds(5) {
        let write_ms = 20 + random.below(150);
        acknowledged.extend(runtime.block_on(async {
            let stopped = Arc::new(AtomicBool::new(false));
            let stream = tokio::spawn(
                resume(&member, next_revision(&events)).await.events_until_disconnected(),
            );
            let writers: Vec<_> = (0..WRITERS)
                .map(|_| tokio::spawn(write(member.address(), random.next_u64(), stopped.clone())))
                .collect();
            // However slow the disk is, each round has a write.
            resume(&member, 0).await.next().await;
            sleep_ms(write_ms).await;
            member.kill().unwrap();
            stopped.store(true, Ordering::Relaxed);
            events.extend(with_timeout("the end of a watch", stream).await.unwrap());
            let mut acknowledged = Vec::new();
            for writer in writers {
                acknowledged.extend(with_timeout("the end of a writer", writer).await.unwrap());
            }
            acknowledged
        }));
        member.restart(&pintle).unwrap();
    }
    runtime.block_on(async {
        let grpc = GrpcClient::connect(member.address()).await.unwrap();
        let request = PutRequest { key: "k/end".into(), ..PutRequest::default() };
        let last = grpc.call(&request).await.unwrap().header.unwrap().revision;
        let mut stream = resume(&member, next_revision(&events)).await;
        events.extend(stream.events_until(0, last).await);
        // The events cover all revisions, one event for each.
        for (event, expected) in events.iter().zip(2..) {
            assert_eq!(revision(event), expected, "a gap or a duplicate");
        }
        assert_eq!(events.last().map(revision), Some(last));
    });
    for (revision, key) in &acknowledged {
        let index = usize::try_from(revision - 2).expect("writes begin at revision 2");
        let kv = events[index].kv.as_ref().expect("an event has a key");
        assert_eq!(kv.key, key.as_bytes(), "at revision {revision}");
    }
    eprintln!(
        "watch restart: {} events received, {} acknowledged",
        events.len(),
        acknowledged.len()
    );
}

fn next_revision(events: &[Event]) -> i64 {
    events.last().map_or(2, |event| revision(event) + 1)
}

async fn resume(member: &Member, start_revision: i64) -> WatchStream {
    let grpc = GrpcClient::connect(member.address()).await.unwrap();
    let mut stream = WatchStream::open(&grpc).await;
    stream.create(WatchCreateRequest { start_revision, ..on_range("k", "l") }).await;
    stream
}

impl WatchStream {
    /// Returns all events until the connection breaks.
    async fn events_until_disconnected(mut self) -> Vec<Event> {
        let mut events: Vec<_> =
            self.buffered.drain(..).flat_map(|response| response.events).collect();
        while let Ok(Some(response)) = self.try_receive().await {
            events.extend(response.events);
        }
        events
    }
}

/// Puts until the server is killed. Returns revisions and keys of the acknowledged puts.
async fn write(
    address: std::net::SocketAddr,
    seed: u64,
    stopped: Arc<AtomicBool>,
) -> Vec<(i64, String)> {
    let mut random = Random::new(seed);
    let mut acknowledged = Vec::new();
    let Ok(grpc) = GrpcClient::connect(address).await else { return acknowledged };
    while !stopped.load(Ordering::Relaxed) {
        let key = format!("k/{}", random.below(10));
        let value = vec![b'v'; random.index(300)].into();
        let request = PutRequest { key: key.clone().into(), value, ..PutRequest::default() };
        let Ok(reply) = grpc.call(&request).await else { break };
        acknowledged.push((reply.header.expect("a reply has a header").revision, key));
    }
    acknowledged
}
