//! Events of watchers: their keys, their filters and the previous values.

use pintle_proto::etcdserverpb::WatchCreateRequest;

use super::{WatchStream, on_all, on_key, on_range};
use crate::comparison::{compare_servers, delete_op, put_op};

#[test]
#[ignore = "needs etcd"]
fn a_watcher_gets_events_of_its_keys_only() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        let requests = [
            on_key("b"),
            // Two ways to watch all keys.
            on_all(),
            on_range("", "\0"),
            // An empty key is the smallest one.
            on_key(""),
            on_range("", "b"),
            on_range("b", "d"),
            on_range("b", "\0"),
            on_range("b", "b\0"),
            on_range("", "\0\0"),
            // Empty ranges.
            on_range("b", "b"),
            on_range("c", "b"),
        ];
        for request in requests {
            let created = stream.create(request).await;
            session.record("created", created);
        }
        for key in ["a", "b", "c", "d", "\0"] {
            session.put(key, "v").await;
        }
        let last = session.txn(["\0", "a", "b", "c", "d"].map(|key| put_op(key, "w")).into()).await;
        for watch_id in 0..9 {
            let events = stream.events_until(watch_id, last).await;
            session.record(&format!("watcher {watch_id}"), events);
        }
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn filtered_events_are_left_out() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        // NOPUT is 0, NODELETE is 1, and 7 is invalid.
        for filters in [vec![], vec![0], vec![1], vec![0, 1], vec![7], vec![1, 1, 7]] {
            let request = WatchCreateRequest { filters, ..on_range("a", "z") };
            stream.create(request).await;
        }
        session.put("a", "1").await;
        stream.record_next(session, 4).await;
        session.delete("a", "").await;
        stream.record_next(session, 3).await;
        session.put("b", "1").await;
        stream.record_next(session, 4).await;
        session.txn(vec![put_op("c", "1"), delete_op("b", "")]).await;
        stream.record_next(session, 5).await;
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn prev_kv_is_the_previous_value() {
    compare_servers(&[], async |session| {
        let first = session.put("a", "0").await;
        let mut stream = WatchStream::open(&session.grpc).await;
        let with = |start_revision| WatchCreateRequest {
            prev_kv: true,
            start_revision,
            ..on_range("a", "z")
        };
        stream.create(with(0)).await;
        stream.create(on_range("a", "z")).await;
        session.put("a", "1").await;
        session.put("b", "1").await;
        session.delete("a", "").await;
        session.put("a", "2").await;
        session.txn(vec![put_op("a", "3"), delete_op("b", "")]).await;
        stream.record_next(session, 10).await;
        let last = session.put("b", "2").await;
        stream.record_next(session, 2).await;
        // The previous value may be compacted, or may be at the compacted revision.
        for compacted in [first + 1, first + 2, last - 1] {
            session.compact(compacted).await;
            let mut stream = WatchStream::open(&session.grpc).await;
            stream.create(with(compacted)).await;
            let events = stream.events_until(0, last).await;
            session.record("after a compaction", events);
        }
    });
}

#[test]
#[ignore = "needs etcd"]
fn events_of_a_txn_come_in_one_response() {
    compare_servers(&[], async |session| {
        for key in ["k1", "k2", "k3"] {
            session.put(key, "v").await;
        }
        let mut stream = WatchStream::open(&session.grpc).await;
        for request in [on_all(), on_key("k2"), on_range("k", "l"), on_key("other")] {
            stream.create(request).await;
        }
        session
            .txn(vec![
                put_op("new", "1"),
                delete_op("k2", "l"),
                put_op("k1", "2"),
                put_op("a", "1"),
            ])
            .await;
        stream.record_next(session, 3).await;
        session.delete("\0", "\0").await;
        stream.record_next(session, 2).await;
        // These requests change nothing.
        session.delete("\0", "\0").await;
        session.txn(vec![delete_op("k", "l")]).await;
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn events_come_in_the_order_of_revisions() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        for request in [on_key("a"), on_range("a", "c"), on_key("b"), on_all()] {
            stream.create(request).await;
        }
        for value in 0..50 {
            session.put(if value % 3 == 0 { "b" } else { "a" }, &value.to_string()).await;
        }
        stream.record_next(session, 150).await;
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn events_continue_after_the_client_closes_its_side() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        stream.create(on_key("a")).await;
        stream.call.close().unwrap();
        session.put("a", "1").await;
        stream.record_next(session, 1).await;
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn revoking_a_lease_sends_delete_events() {
    compare_servers(&[], async |session| {
        use pintle_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
        let mut stream = WatchStream::open(&session.grpc).await;
        stream.create(WatchCreateRequest { prev_kv: true, ..on_all() }).await;
        session.record_call(LeaseGrantRequest { ttl: 100, id: 9 }).await;
        for key in ["b", "a", "c"] {
            let request = PutRequest { key: key.into(), lease: 9, ..PutRequest::default() };
            session.record_call(request).await;
        }
        stream.record_next(session, 3).await;
        session.record_call(LeaseRevokeRequest { id: 9 }).await;
        stream.record_next(session, 1).await;
        stream.record_no_response(session).await;
    });
}
