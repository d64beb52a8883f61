//! Watch streams give the same responses in pintle and in etcd.
//!
//! Only the grouping of past events into responses, and the order of watchers within a revision,
//! are up to the server.

mod compaction;
mod events;
mod fragments;
mod limits;
mod many_watchers;
mod progress;
mod restart;
mod slow_readers;
mod start_revision;
mod watch_ids;

use std::collections::VecDeque;
use std::time::Duration;

use pintle_e2e::{Call, GrpcClient, Status};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use pintle_proto::mvccpb::Event;
use pintle_proto::rpc;

use crate::comparison::{Session, with_timeout};

/// Time without a response after which none is expected.
const IDLE_LIMIT: Duration = Duration::from_millis(100);

/// A watch stream, which can have many watchers.
pub(crate) struct WatchStream {
    call: Call,
    /// Responses that arrived while waiting for another one.
    buffered: VecDeque<WatchResponse>,
}

impl WatchStream {
    pub(crate) async fn open(grpc: &GrpcClient) -> Self {
        let call = with_timeout("a watch stream", grpc.open(rpc::WATCH.path)).await.unwrap();
        Self { call, buffered: VecDeque::new() }
    }

    pub(crate) fn send(&mut self, request: RequestUnion) {
        self.call.send(&WatchRequest { request_union: Some(request) }).unwrap();
    }

    fn cancel(&mut self, watch_id: i64) {
        self.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }));
    }

    pub(crate) fn ask_for_progress(&mut self) {
        self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    }

    /// Creates a watcher, and returns the response.
    pub(crate) async fn create(&mut self, request: WatchCreateRequest) -> WatchResponse {
        self.send(RequestUnion::CreateRequest(request));
        self.next_matching(|response| response.created).await
    }

    pub(crate) async fn next(&mut self) -> WatchResponse {
        match self.buffered.pop_front() {
            Some(response) => response,
            None => self.receive().await,
        }
    }

    /// Returns the next response that matches, and keeps others for later.
    pub(crate) async fn next_matching(
        &mut self,
        matches: impl Fn(&WatchResponse) -> bool,
    ) -> WatchResponse {
        if let Some(position) = self.buffered.iter().position(&matches) {
            return self.buffered.remove(position).expect("the position is valid");
        }
        loop {
            let response = self.receive().await;
            if matches(&response) {
                return response;
            }
            self.buffered.push_back(response);
        }
    }

    async fn receive(&mut self) -> WatchResponse {
        self.try_receive()
            .await
            .expect("the stream has no error")
            .expect("the stream has not ended")
    }

    pub(crate) async fn try_receive(&mut self) -> Result<Option<WatchResponse>, Status> {
        with_timeout("a watch response", self.call.next::<WatchResponse>()).await
    }

    /// Waits until the server ends the stream, and drops all responses before that.
    pub(crate) async fn wait_for_end(&mut self) {
        while let Ok(Some(_)) = self.try_receive().await {}
    }

    /// Returns the events of a watcher up to a revision. Asserts that no revision is split between
    /// responses.
    pub(crate) async fn events_until(&mut self, watch_id: i64, last: i64) -> Vec<Event> {
        let mut events: Vec<Event> = Vec::new();
        while events.last().is_none_or(|event| revision(event) < last) {
            let response = self.next_matching(|response| response.watch_id == watch_id).await;
            assert!(!response.canceled && !response.created, "{response:?}");
            let first = response.events.first().expect("the response has events");
            assert!(
                events.last().is_none_or(|event| revision(event) < revision(first)),
                "a revision is split or out of order: {response:?}"
            );
            events.extend(response.events);
        }
        assert!(events.is_sorted_by_key(revision), "{events:?}");
        events
    }

    /// Records the next responses, sorted by watcher within a revision.
    pub(crate) async fn record_next(&mut self, session: &mut Session, count: usize) {
        let mut responses = Vec::new();
        for _ in 0..count {
            responses.push(self.next().await);
        }
        let revisions: Vec<_> = responses.iter().map(header_revision).collect();
        assert!(revisions.is_sorted(), "revisions are out of order: {responses:?}");
        responses.sort_by_key(|response| (header_revision(response), response.watch_id));
        for response in responses {
            session.record("response", response);
        }
    }

    /// Records that no response comes.
    pub(crate) async fn record_no_response(&mut self, session: &mut Session) {
        let buffered: Vec<_> = self.buffered.drain(..).collect();
        session.record("buffered", buffered);
        let silence = tokio::time::timeout(IDLE_LIMIT, self.call.next::<WatchResponse>()).await;
        session.record("silence", silence.map_err(|_| "yes"));
    }
}

/// Returns the revision in the header.
fn header_revision(response: &WatchResponse) -> i64 {
    response.header.as_ref().map_or(0, |header| header.revision)
}

/// Returns the revision of an event.
pub(crate) fn revision(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// Returns a request to watch a key.
pub(crate) fn on_key(key: &str) -> WatchCreateRequest {
    WatchCreateRequest { key: key.to_owned().into(), ..WatchCreateRequest::default() }
}

/// Returns a request to watch a range of keys.
pub(crate) fn on_range(key: &str, range_end: &str) -> WatchCreateRequest {
    WatchCreateRequest { range_end: range_end.to_owned().into(), ..on_key(key) }
}

/// Returns a request to watch all keys.
pub(crate) fn on_all() -> WatchCreateRequest {
    on_range("\0", "\0")
}
