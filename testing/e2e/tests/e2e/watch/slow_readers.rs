//! Clients that read slowly do not affect others, and get all events.

use pintle_e2e::GrpcClient;
use pintle_proto::etcdserverpb::WatchCreateRequest;

use super::{WatchStream, on_range, revision};
use crate::comparison::{compare_servers, sleep_ms};

const PUTS: usize = 300;

#[test]
#[ignore = "needs etcd"]
fn a_slow_reader_gets_all_events() {
    compare_servers(&[], async |session| {
        // The windows are so small that the server has to buffer events.
        let address = session.member.address();
        let narrow = GrpcClient::connect_with_windows(address, 65_535, 65_535).await.unwrap();
        let mut slow = WatchStream::open(&narrow).await;
        slow.create(on_range("k", "l")).await;
        slow.create(WatchCreateRequest { prev_kv: true, ..on_range("k", "l") }).await;
        let mut fast = WatchStream::open(&session.grpc).await;
        fast.create(on_range("k", "l")).await;
        let value = "v".repeat(20_000);
        let mut last = 0;
        for number in 0..PUTS {
            last = session.put(&format!("k{}", number % 7), &value).await;
        }
        // The fast client gets all events while the slow one does not read.
        let events = fast.events_until(0, last).await;
        let revisions: Vec<_> = events.iter().map(revision).collect();
        session.record("events of the fast client", &revisions);
        sleep_ms(500).await;
        for (watch_id, prev_kv) in [(0, false), (1, true)] {
            let late_events = slow.events_until(watch_id, last).await;
            let late_revisions: Vec<_> = late_events.iter().map(revision).collect();
            assert_eq!(late_revisions, revisions, "{}: watcher {watch_id}", session.server.name);
            let same_kvs = late_events
                .iter()
                .zip(&events)
                .all(|(late_events, event)| late_events.kv == event.kv);
            let with_prev_kv = late_events.iter().filter(|event| event.prev_kv.is_some()).count();
            session.record("events of the slow client", (same_kvs, prev_kv, with_prev_kv));
        }
        // From now on the slow client gets events at once.
        let last = session.put("k", "end").await;
        for watch_id in [0, 1] {
            let events = slow.events_until(watch_id, last).await;
            session.record("last events", events);
        }
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_disconnected_slow_reader_does_not_affect_others() {
    compare_servers(&[], async |session| {
        let address = session.member.address();
        for _ in 0..20 {
            let narrow = GrpcClient::connect_with_windows(address, 65_535, 65_535).await.unwrap();
            let mut slow = WatchStream::open(&narrow).await;
            slow.create(on_range("k", "l")).await;
            for _ in 0..5 {
                session.put("k", &"v".repeat(100_000)).await;
            }
            slow.call.cancel();
        }
        let mut fast = WatchStream::open(&session.grpc).await;
        fast.create(on_range("k", "l")).await;
        let last = session.put("k", "end").await;
        let events = fast.events_until(0, last).await;
        session.record("events", events);
    });
}
