//! Responses above the size limit are sent in fragments.

use pintle_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use pintle_proto::{Message as _, mvccpb::Event};

use super::{WatchStream, header_revision, on_range, revision};
use crate::comparison::{compare_servers, put_op};

const MAX_REQUEST_BYTES: usize = 400_000;
const FLAG: &str = "--max-request-bytes=400000";
/// The limit of responses is that of requests plus the overhead that etcd allows.
const LIMIT: usize = MAX_REQUEST_BYTES + 512 * 1024;

#[test]
#[ignore = "needs etcd"]
fn large_responses_are_fragmented_on_request() {
    compare_servers(&[FLAG], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        for fragment in [false, true] {
            let request = on_range("a", "z");
            stream.create(WatchCreateRequest { fragment, prev_kv: true, ..request }).await;
        }
        // In the second round, `prev_kv` adds the previous values.
        for value in ["1", "2"] {
            let value = value.repeat(3900);
            session
                .txn((0..100).map(|key| put_op(format!("k{key:02}"), value.clone())).collect())
                .await;
            for watch_id in [0, 1] {
                let fragments = fragments(&mut stream, watch_id).await;
                record_fragments(session, watch_id, &fragments);
            }
        }
        stream.record_no_response(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn a_single_event_is_not_fragmented() {
    compare_servers(&[FLAG], async |session| {
        let mut stream = WatchStream::open(&session.grpc).await;
        let (fragment, prev_kv) = (true, true);
        stream.create(WatchCreateRequest { fragment, prev_kv, ..on_range("a", "z") }).await;
        for value in ["1", "2"] {
            session.put("k", &value.repeat(399_000)).await;
            let fragments = fragments(&mut stream, 0).await;
            record_fragments(session, 0, &fragments);
        }
    });
}

/// A response with past events may contain any number of revisions.
#[test]
#[ignore = "needs etcd"]
fn past_events_are_fragmented_too() {
    compare_servers(&[FLAG], async |session| {
        let mut last = 0;
        for number in 0..30 {
            last = session.put(&format!("k{number:02}"), &"v".repeat(100_000)).await;
        }
        let mut stream = WatchStream::open(&session.grpc).await;
        let (fragment, start_revision) = (true, 1);
        stream.create(WatchCreateRequest { fragment, start_revision, ..on_range("a", "z") }).await;
        let mut events: Vec<Event> = Vec::new();
        while events.last().is_none_or(|event| revision(event) < last) {
            for fragment in fragments(&mut stream, 0).await {
                assert!(fragment.encoded_len() <= LIMIT, "{} bytes", fragment.encoded_len());
                events.extend(fragment.events);
            }
        }
        let revisions: Vec<_> = events.iter().map(revision).collect();
        session.record("events", revisions);
        stream.record_no_response(session).await;
    });
}

/// Returns all fragments of the next response of a watcher.
async fn fragments(stream: &mut WatchStream, watch_id: i64) -> Vec<WatchResponse> {
    let mut fragments = Vec::new();
    loop {
        let fragment = stream.next_matching(|response| response.watch_id == watch_id).await;
        let more = fragment.fragment;
        fragments.push(fragment);
        if !more {
            return fragments;
        }
    }
}

fn record_fragments(
    session: &mut crate::comparison::Session,
    watch_id: i64,
    fragments: &[WatchResponse],
) {
    let sizes: Vec<_> = fragments
        .iter()
        .map(|fragment| {
            (
                header_revision(fragment),
                fragment.fragment,
                fragment.events.len(),
                fragment.encoded_len(),
            )
        })
        .collect();
    session.record(&format!("pieces of {watch_id}"), sizes);
}
