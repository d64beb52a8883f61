//! A client of the load that watches all keys, changes the member after an error, and records all
//! responses.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use pintle_e2e::{Call, Status};
use pintle_env::Random;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use pintle_proto::mvccpb::event::EventType;
use pintle_proto::rpc;
use pintle_sim::{SeenEvent, WatchRecord, Watcher};

use super::load::{SharedState, now_nanos};

/// Time without a response after which the client tries another member. One that is cut off sends
/// none.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct WatchClient {
    random: Random,
    shared: Arc<SharedState>,
    /// Next revision to watch from.
    next: i64,
    records: Vec<WatchRecord>,
}

impl WatchClient {
    /// Returns a client that watches all keys after this revision.
    pub(crate) fn new(random: Random, shared: Arc<SharedState>, revision: i64) -> Self {
        Self { random, shared, next: revision + 1, records: Vec::new() }
    }

    /// Watches until the last revision has arrived, once that is known.
    pub(crate) async fn run(mut self) -> Watcher {
        while !self.is_complete() {
            let address = {
                let endpoints = self.shared.endpoints();
                endpoints[self.random.index(endpoints.len())]
            };
            // After any error the client continues at another member.
            if self.watch_member(address).await.is_err() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        Watcher {
            range_end: vec![0],
            key: vec![0],
            prev_kv: true,
            records: self.records,
            ..Watcher::default()
        }
    }

    fn is_complete(&self) -> bool {
        let last = self.shared.last_revision.load(Ordering::Relaxed);
        last != 0 && self.next > last
    }

    async fn wait_until_complete(&self) {
        while !self.is_complete() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn watch_member(&mut self, address: SocketAddr) -> Result<(), Status> {
        let Some(grpc) = self.shared.connect(address).await else { return Ok(()) };
        let mut call = grpc.open(rpc::WATCH.path).await?;
        let all_keys = Bytes::from_static(&[0]);
        let start_revision = self.next;
        let create = WatchCreateRequest {
            key: all_keys.clone(),
            range_end: all_keys,
            start_revision,
            prev_kv: true,
            fragment: true,
            ..WatchCreateRequest::default()
        };
        let request = Some(RequestUnion::CreateRequest(create));
        call.send(&WatchRequest { request_union: request })?;
        while !self.is_complete() {
            let reply = tokio::select! {
                reply = next(&mut call) => reply?,
                () = self.wait_until_complete() => break,
            };
            let Some(reply) = reply else { return Ok(()) };
            if !self.record(start_revision, reply) {
                return Ok(());
            }
        }
        call.cancel();
        Ok(())
    }

    /// Records a response. Returns false if the watch was canceled.
    fn record(&mut self, start_revision: i64, reply: WatchResponse) -> bool {
        let revision = reply.header.map_or(0, |header| header.revision);
        if reply.created {
            self.records.push(WatchRecord::Created { start_revision, revision });
        } else if reply.compact_revision != 0 {
            let compact_revision = reply.compact_revision;
            self.records.push(WatchRecord::Compacted { compact_revision });
            self.next = compact_revision;
        } else if let Some(last) = reply.events.last() {
            let newest = last.kv.as_ref().map_or(0, |kv| kv.mod_revision);
            // If the rest of a fragmented revision is missing, the whole revision is requested
            // again.
            self.next = if reply.fragment { newest } else { newest + 1 };
            let (at, events, fragment) = (now_nanos(), reply.events, reply.fragment);
            self.records.push(WatchRecord::Events { at, revision, events, fragment });
        }
        !reply.canceled
    }
}

async fn next(call: &mut Call) -> Result<Option<WatchResponse>, Status> {
    let timed_out = |_| Status { code: 4, message: "(no news)".to_owned() };
    tokio::time::timeout(TIMEOUT, call.next()).await.map_err(timed_out)?
}

/// Returns all events that a client has received.
pub(crate) fn seen_events(watcher: &Watcher) -> Vec<SeenEvent> {
    let mut seen_events = Vec::new();
    for record in &watcher.records {
        let WatchRecord::Events { at, events, .. } = record else { continue };
        seen_events.extend(events.iter().map(|event| SeenEvent {
            at: *at,
            deleted: event.r#type == EventType::Delete as i32,
            kv: event.kv.clone().unwrap_or_default(),
        }));
    }
    seen_events
}
