//! Start revisions of watchers: current, past, future and compacted.

use pintle_proto::etcdserverpb::WatchCreateRequest;

use super::{WatchStream, on_all, on_key};
use crate::comparison::{Session, compare_servers, put_op};

/// Writes revisions 2 to 8.
async fn write_history(session: &mut Session) {
    for value in ["1", "2", "3"] {
        session.put("a", value).await;
        session.put("b", value).await;
    }
    session.delete("a", "").await;
}

fn starting_at(start_revision: i64, request: WatchCreateRequest) -> WatchCreateRequest {
    WatchCreateRequest { start_revision, ..request }
}

#[test]
#[ignore = "needs etcd"]
fn a_watch_may_start_at_the_next_revision() {
    compare_servers(&[], async |session| {
        write_history(session).await;
        let mut stream = WatchStream::open(&session.grpc).await;
        for start_revision in [0, 9] {
            let created = stream.create(starting_at(start_revision, on_key("a"))).await;
            session.record("created", created);
        }
        session.put("b", "4").await;
        session.put("a", "4").await;
        stream.record_next(session, 2).await;
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_watch_may_start_in_the_past() {
    compare_servers(&[], async |session| {
        write_history(session).await;
        for start_revision in 1..=9 {
            let mut stream = WatchStream::open(&session.grpc).await;
            for request in [on_key("a"), on_key("b"), on_all()] {
                let created = stream.create(starting_at(start_revision, request)).await;
                session.record("created", created);
            }
            let last = session.txn(vec![put_op("a", "last"), put_op("b", "last")]).await;
            for watch_id in 0..3 {
                let events = stream.events_until(watch_id, last).await;
                session.record("events", events);
            }
            stream.record_no_response(session).await;
        }
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_watch_may_start_in_the_future() {
    compare_servers(&[], async |session| {
        let revision = session.put("a", "now").await;
        let mut stream = WatchStream::open(&session.grpc).await;
        for ahead in [1, 2, 4, i64::MAX - 100] {
            let created = stream.create(starting_at(revision + ahead, on_key("a"))).await;
            session.record("created", created);
        }
        for value in ["1", "2", "3"] {
            session.put("a", value).await;
        }
        // The watchers 1 and 2 revisions ahead get three and two events; the one 4 ahead gets none.
        stream.record_next(session, 5).await;
        stream.record_no_response(session).await;
        session.put("a", "4").await;
        stream.record_next(session, 3).await;
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_watch_from_a_compacted_revision_is_canceled() {
    compare_servers(&[], async |session| {
        write_history(session).await;
        session.compact(6).await;
        for start_revision in [1, 5, 6, 7] {
            let mut stream = WatchStream::open(&session.grpc).await;
            let watch_id = 40;
            let request = WatchCreateRequest { watch_id, ..starting_at(start_revision, on_all()) };
            let created = stream.create(request).await;
            session.record("created", created);
            if start_revision < 6 {
                stream.record_next(session, 1).await;
                // The watcher cannot be canceled any more, and its ID is free.
                stream.cancel(watch_id);
                let again = WatchCreateRequest { watch_id, ..on_key("again") };
                let created = stream.create(again).await;
                session.record("created again", created);
            } else {
                let events = stream.events_until(watch_id, 8).await;
                session.record("events", events);
            }
            stream.record_no_response(session).await;
        }
    });
}

#[test]
#[ignore = "needs etcd"]
fn negative_start_revisions_get_the_same_answer() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        for start_revision in [-1, i64::MIN] {
            let created = stream.create(starting_at(start_revision, on_key("a"))).await;
            session.record("created", created);
        }
        session.put("a", "1").await;
        stream.record_no_response(session).await;
    });
}
