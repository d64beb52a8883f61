//! Watch IDs: requested, assigned, in use and free again.

use pintle_proto::etcdserverpb::WatchCreateRequest;

use super::{WatchStream, on_key};
use crate::comparison::compare_servers;

fn with_id(watch_id: i64, key: &str) -> WatchCreateRequest {
    WatchCreateRequest { watch_id, ..on_key(key) }
}

#[test]
#[ignore = "needs etcd"]
fn watch_ids_are_requested_or_assigned() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        for watch_id in [0, 2, 0, 0, 0, i64::MAX, 7, 0] {
            let created = stream.create(with_id(watch_id, "a")).await;
            session.record(&format!("{watch_id} created"), created);
        }
        session.put("a", "1").await;
        stream.record_next(session, 8).await;
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_watch_id_in_use_is_refused() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        for watch_id in [5, 5, 0, 0, 1] {
            let created = stream.create(with_id(watch_id, "a")).await;
            session.record(&format!("{watch_id} created"), created);
        }
        session.put("a", "1").await;
        stream.record_next(session, 3).await;
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_canceled_watch_id_can_be_used_again() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        for watch_id in [0, 5, 0] {
            stream.create(with_id(watch_id, "a")).await;
        }
        for watch_id in [5, 0, 5, 77, -1] {
            stream.cancel(watch_id);
        }
        stream.record_next(session, 2).await;
        stream.record_no_response(session).await;
        session.put("a", "1").await;
        stream.record_next(session, 1).await;
        for watch_id in [0, 5, 0] {
            let created = stream.create(with_id(watch_id, "b")).await;
            session.record(&format!("{watch_id} created again"), created);
        }
        session.put("b", "1").await;
        stream.record_next(session, 3).await;
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_watch_id_may_be_negative() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        let created = stream.create(with_id(-7, "a")).await;
        session.record("created", created);
        session.put("a", "1").await;
        stream.record_next(session, 1).await;
        stream.cancel(-7);
        stream.record_next(session, 1).await;
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn no_events_come_after_a_cancel() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        stream.create(on_key("a")).await;
        stream.cancel(0);
        stream.record_next(session, 1).await;
        session.put("a", "1").await;
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn empty_and_unknown_requests_are_ignored() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        stream.call.send_frame(0, &[]).unwrap();
        // An unknown field.
        stream.call.send_frame(0, &[0x7a, 1, 0]).unwrap();
        stream.record_no_response(session).await;
        let created = stream.create(on_key("a")).await;
        session.record("created", created);
    });
}
