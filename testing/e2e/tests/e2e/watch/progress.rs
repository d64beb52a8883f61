//! Progress notifications, periodically and on request.

use pintle_proto::etcdserverpb::WatchCreateRequest;

use super::{WatchStream, header_revision, on_key};
use crate::comparison::compare_servers;

#[test]
#[ignore = "needs etcd"]
fn progress_is_reported_on_request() {
    compare_servers(&[], async |session| {
        session.put("other", "1").await;
        let mut stream = WatchStream::open(&session.grpc).await;
        // There is no watcher yet.
        stream.ask_for_progress();
        stream.record_no_response(session).await;
        stream.create(on_key("a")).await;
        stream.ask_for_progress();
        stream.record_next(session, 1).await;
        stream.create(on_key("b")).await;
        stream.create(WatchCreateRequest { watch_id: 40, ..on_key("c") }).await;
        session.put("other", "2").await;
        for _ in 0..3 {
            stream.ask_for_progress();
            stream.record_next(session, 1).await;
        }
        session.put("b", "1").await;
        stream.record_next(session, 1).await;
        stream.ask_for_progress();
        stream.record_next(session, 1).await;
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn progress_is_not_reported_while_a_watcher_starts_in_the_future() {
    compare_servers(&[], async |session| {
        let revision = session.put("other", "1").await;
        let mut stream = WatchStream::open(&session.grpc).await;
        stream.create(on_key("a")).await;
        let start_revision = revision + 2;
        stream.create(WatchCreateRequest { start_revision, ..on_key("a") }).await;
        stream.ask_for_progress();
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn progress_is_reported_periodically() {
    compare_servers(&["--watch-progress-notify-interval=150ms"], async |session| {
        let first = session.put("other", "1").await;
        let mut stream = WatchStream::open(&session.grpc).await;
        stream.create(on_key("a")).await;
        for watch_id in [5, 6] {
            let progress_notify = true;
            let request = WatchCreateRequest { watch_id, progress_notify, ..on_key("a") };
            stream.create(request).await;
        }
        // The first watcher may get a notification before the second one exists.
        for watch_id in [5, 5, 6, 6] {
            let progress = stream.next_matching(|response| response.watch_id == watch_id).await;
            session.record("progress", progress);
        }
        let second = session.put("other", "2").await;
        let response = stream.next_matching(|response| header_revision(response) == second).await;
        session.record("progress after a put", (first, second, response.events));
        let third = session.put("a", "2").await;
        let events = stream
            .next_matching(|response| response.watch_id == 5 && header_revision(response) == third);
        session.record("events", events.await);
        let progress = stream
            .next_matching(|response| {
                response.watch_id == 5
                    && response.events.is_empty()
                    && header_revision(response) == third
            })
            .await;
        session.record("progress after the events", progress);
        // The watcher without `progress_notify` gets only its event.
        let without_notify: Vec<_> =
            stream.buffered.into_iter().filter(|response| response.watch_id == 0).collect();
        session.record("without progress_notify", without_notify);
    });
}
