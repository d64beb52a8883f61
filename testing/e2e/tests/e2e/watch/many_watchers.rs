//! Many watchers on one stream, and many streams.

use pintle_proto::etcdserverpb::WatchCreateRequest;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;

use super::{WatchStream, header_revision, on_key, on_range};
use crate::comparison::{compare_servers, with_timeout};

const WATCHERS: i64 = 1000;

#[test]
#[ignore = "needs etcd"]
fn a_thousand_watchers_get_their_events_once() {
    compare_servers(&[], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        for number in 1..=WATCHERS {
            let request = match number % 3 {
                0 => on_key("shared"),
                1 => on_range("s", "t"),
                _ => on_key(&format!("own/{number}")),
            };
            let request = WatchCreateRequest { watch_id: number, ..request };
            stream.send(RequestUnion::CreateRequest(request));
        }
        for number in 1..=WATCHERS {
            let created = stream.next().await;
            assert!(created.created && created.watch_id == number, "{created:?}");
        }
        let shared = session.put("shared", "1").await;
        let mut watch_ids = Vec::new();
        for _ in 0..WATCHERS / 3 * 2 + 1 {
            let response = stream.next().await;
            assert!(
                header_revision(&response) == shared && response.events.len() == 1,
                "{response:?}"
            );
            watch_ids.push(response.watch_id);
        }
        watch_ids.sort_unstable();
        session.record("watchers of the shared key", watch_ids);
        stream.record_no_response(session).await;
        for number in (2..=WATCHERS).step_by(3) {
            session.put(&format!("own/{number}"), "1").await;
            let response = stream.next().await;
            assert!(response.watch_id == number && response.events.len() == 1, "{response:?}");
        }
        for number in 1..=WATCHERS {
            stream.cancel(number);
        }
        for number in 1..=WATCHERS {
            let canceled = stream.next().await;
            assert!(canceled.canceled && canceled.watch_id == number, "{canceled:?}");
        }
        session.put("shared", "2").await;
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_hundred_streams_get_the_same_events() {
    compare_servers(&[], async |session| {
        let mut streams = Vec::new();
        for _ in 0..100 {
            let mut stream = WatchStream::open(&session.grpc).await;
            stream.create(on_range("a", "b")).await;
            streams.push(stream);
        }
        let mut last = 0;
        for value in 0..20 {
            last = session.put("a", &value.to_string()).await;
        }
        let mut events_by_stream = Vec::new();
        for stream in &mut streams {
            events_by_stream
                .push(with_timeout("the events of a stream", stream.events_until(0, last)).await);
        }
        assert!(events_by_stream.iter().all(|events| *events == events_by_stream[0]));
        session.record("events", &events_by_stream[0]);
    });
}
