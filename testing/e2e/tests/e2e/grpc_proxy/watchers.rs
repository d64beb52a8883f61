//! The proxy combines watchers of the same keys into one at the member.

use pintle_e2e::{Client, GrpcClient, Member, Server};
use pintle_proto::etcdserverpb::WatchCreateRequest;
use pintle_proto::mvccpb::Event;

use super::{put_with, start_with_proxy};
use crate::timing::TIMEOUT;
use crate::watch::{WatchStream, on_key, on_range, revision};

const WATCHERS: usize = 100;

pub(super) fn watchers_at(member: &Member) -> f64 {
    let (_, page) = member.get("/metrics").expect("the member returns metrics");
    let mut lines = page.lines();
    let value = lines.find_map(|line| line.strip_prefix("etcd_debugging_mvcc_watcher_total "));
    value.and_then(|value| value.parse().ok()).expect("the metric exists")
}

#[test]
fn a_hundred_watchers_share_one_at_the_member() {
    let pintle = Server::pintle();
    let (_temp_dir, member, proxy) = start_with_proxy(&pintle, &[]);
    Client::connect_to(proxy.address()).unwrap().block_on(async |grpc| {
        let before = put_with(grpc, "k", "0").await;
        let mut all = Vec::new();
        for _ in 0..WATCHERS {
            let mut stream = WatchStream::open(grpc).await;
            let created = stream.create(on_key("k")).await;
            assert_eq!(created.header.map(|header| header.revision), Some(before));
            all.push((stream, created.watch_id));
        }
        let last = put_with(grpc, "k", "1").await;
        for (stream, watch_id) in &mut all {
            let events = stream.events_until(*watch_id, last).await;
            assert_eq!(events.iter().map(revision).collect::<Vec<_>>(), [last]);
        }
        assert!((watchers_at(&member) - 1.0).abs() < 0.5);
        let shared = proxy.metric("etcd_grpc_proxy_watchers_coalescing_total");
        assert_eq!(shared, Some((WATCHERS - 1) as f64));
        let events = proxy.metric("etcd_grpc_proxy_events_coalescing_total");
        assert_eq!(events, Some((WATCHERS - 1) as f64));
        drop(all);
    });
    let is_removed = pintle_e2e::wait_until(TIMEOUT, || (watchers_at(&member) < 0.5).then_some(()));
    assert!(is_removed.is_some(), "the member still has a watcher");
}

/// Creates a watcher, and returns its events up to a revision.
async fn events_of(grpc: &GrpcClient, request: WatchCreateRequest, last: i64) -> Vec<Event> {
    let mut stream = WatchStream::open(grpc).await;
    let watch_id = stream.create(request).await.watch_id;
    stream.events_until(watch_id, last).await
}

#[test]
fn shared_watchers_keep_their_own_options() {
    let pintle = Server::pintle();
    let (_temp_dir, _member, proxy) = start_with_proxy(&pintle, &[]);
    Client::connect_to(proxy.address()).unwrap().block_on(async |grpc| {
        let mut revisions = Vec::new();
        for key in ["a", "b", "c", "a"] {
            revisions.push(put_with(grpc, key, "v").await);
        }
        let [first, second, third, last] = revisions[..] else {
            panic!("there are four revisions")
        };
        let from = |start_revision| WatchCreateRequest { start_revision, ..on_range("a", "d") };
        let prev_kv = WatchCreateRequest { prev_kv: true, ..from(third) };
        // A watcher from the first revision, which all later ones share.
        let mut oldest = WatchStream::open(grpc).await;
        oldest.create(from(first)).await;
        let events = events_of(grpc, from(first), last).await;
        assert_eq!(events.iter().map(revision).collect::<Vec<_>>(), revisions);
        let events = events_of(grpc, from(second), last).await;
        assert_eq!(events.iter().map(revision).collect::<Vec<_>>(), revisions[1..]);
        assert!(events.iter().all(|event| event.prev_kv.is_none()), "{events:?}");
        let events = events_of(grpc, prev_kv, last).await;
        let before = |event: &Event| event.prev_kv.as_ref().map(|kv| kv.mod_revision);
        assert_eq!(events.iter().map(before).collect::<Vec<_>>(), [None, Some(first)]);
    });
}
