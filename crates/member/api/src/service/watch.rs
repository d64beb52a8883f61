//! `etcdserverpb.Watch`: a stream on which a client creates and cancels any number of watchers.

mod counted_watchers;
mod response;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::future::poll_fn;
use std::hash::{BuildHasher, RandomState};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use pintle_mvcc::{
    WatchBatch, WatchContent, WatchCreate, WatchEvent, WatchFilters, WatchNext, WatchStream,
};
use pintle_proto::etcdserverpb::watch_create_request::FilterType;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchRequest};
use pintle_proto::pintlepb::Load;
use tokio::time::{Instant, Sleep, sleep_until};

use super::{Services, decode_received};
use crate::auth::{StreamLogin, WatchPermission};
use crate::encode::Encoder;
use crate::error;
use crate::metrics::WatchMetrics;
use crate::rpc::{Caller, Replies, Requests};
use crate::status::{Code, Status};
use crate::stream_reply::StreamReply;
use crate::trace::{self, Span};

use counted_watchers::CountedWatchers;
use response::field;

/// The watch id of a response to a watcher that could not be created.
const NO_WATCH_ID: i64 = -1;
/// A stream yields to the other connections of its thread after sending this much. Without it, a
/// thousand watchers that catch up would delay those connections a thousand times as long.
const YIELD_BYTES: usize = 16 << 10;

pub(super) async fn watch(
    services: Arc<Services>,
    caller: Caller,
    mut requests: Box<dyn Requests>,
    mut replies: Box<dyn Replies>,
) -> Result<(), Status> {
    let mut session = WatchSession::new(services, caller)?;
    let mut sent_bytes = 0;
    loop {
        let input = poll_fn(|cx| {
            // Events stay in the inbox, where watchers share them, until they can be sent.
            ready!(session.poll_capacity(cx, &mut *replies))?;
            session.poll_input(cx, &mut *requests).map(Ok::<_, Status>)
        })
        .await?;
        let (started, duration_kind) = (Instant::now(), DurationKind::of(&input));
        match input {
            // Boxed, so that a stream needs its memory only meanwhile.
            Input::Request(Some(request)) => Box::pin(session.handle_request(request?)).await?,
            // The watchers stay after the client has closed its half of the stream.
            Input::Request(None) => session.requests_ended = true,
            Input::Watchers(WatchNext::Batch(batch)) => {
                if session.check_permission(&batch) {
                    session.queue_batch(&batch);
                }
            }
            Input::Watchers(WatchNext::Failed) => return Err(session.history_error()),
            Input::ProgressTimer => session.handle_progress_timer(),
        }
        while let Some(response) = session.responses.pop_front() {
            sent_bytes += response.message_len();
            replies.send(response)?;
            if !session.responses.is_empty() {
                poll_fn(|cx| session.poll_capacity(cx, &mut *replies)).await?;
            }
        }
        if session.needs_login {
            return Err(error::LOG_IN_AGAIN);
        }
        if sent_bytes >= YIELD_BYTES {
            sent_bytes = 0;
            tokio::task::yield_now().await;
        }
        duration_kind.observe(&session.services.watch_metrics, started.elapsed());
    }
}

/// An input of the send loop.
enum Input {
    /// A request of the client; `None` after the last one.
    Request(Option<Result<Bytes, Status>>),
    /// Events or a notification for one of the watchers.
    Watchers(WatchNext),
    /// Progress notifications are due.
    ProgressTimer,
}

/// The histogram for the time between an input and the last byte of its responses.
enum DurationKind {
    Request,
    /// Responses with this many events.
    Events(usize),
    Progress,
    NotMeasured,
}

impl DurationKind {
    fn of(input: &Input) -> Self {
        match input {
            Input::Request(Some(_)) => Self::Request,
            Input::Watchers(WatchNext::Batch(batch)) => match &batch.content {
                WatchContent::Events(events) => Self::Events(events.len()),
                WatchContent::Progress | WatchContent::Compacted { .. } => Self::Events(0),
            },
            Input::ProgressTimer => Self::Progress,
            Input::Request(None) | Input::Watchers(WatchNext::Failed) => Self::NotMeasured,
        }
    }

    fn observe(self, metrics: &WatchMetrics, duration: Duration) {
        let seconds = duration.as_secs_f64();
        match self {
            Self::Request => metrics.control.observe(seconds),
            Self::Progress => metrics.progress.observe(seconds),
            Self::Events(count) => {
                metrics.send.observe(seconds);
                if count > 0 {
                    metrics.send_event.observe(seconds / count as f64);
                    metrics.events.inc_by(count as u64);
                }
            }
            Self::NotMeasured => {}
        }
    }
}

/// The watchers of one stream, and the responses that are not sent yet.
struct WatchSession {
    services: Arc<Services>,
    caller: Caller,
    login: StreamLogin,
    /// True if the stream ends after its queued responses, so that the client logs in again.
    needs_login: bool,
    stream: WatchStream,
    watchers: CountedWatchers,
    responses: VecDeque<StreamReply>,
    /// By watch id. Watchers that were created while auth was disabled have none.
    permissions: HashMap<i64, WatchPermission>,
    /// By watch id. Empty unless the call is traced.
    spans: HashMap<i64, Arc<Span>>,
    /// True once the client has closed its half of the stream.
    requests_ended: bool,
    /// The time from which `stream` counts its progress timer.
    opened_at: Instant,
    /// `None` until a watcher asks for progress notifications.
    progress_timer: Option<Pin<Box<Sleep>>>,
}

impl WatchSession {
    /// Fails if the limits on watches leave no room for another stream.
    fn new(services: Arc<Services>, caller: Caller) -> Result<Self, Status> {
        let counted = services.watch_limits.open_stream(services.authorizer.client_of(&caller))?;
        let stream = services.node.watch_hub().open_stream();
        Ok(Self {
            services,
            caller,
            login: StreamLogin::default(),
            needs_login: false,
            stream,
            watchers: CountedWatchers::new(counted),
            responses: VecDeque::new(),
            permissions: HashMap::new(),
            spans: HashMap::new(),
            requests_ended: false,
            opened_at: Instant::now(),
            progress_timer: None,
        })
    }

    /// Ready when the stream can take another response.
    fn poll_capacity(
        &mut self,
        cx: &mut Context<'_>,
        replies: &mut dyn Replies,
    ) -> Poll<Result<(), Status>> {
        let capacity = replies.poll_ready(cx);
        if capacity.is_pending() {
            self.stream.pause();
        }
        capacity
    }

    fn poll_input(&mut self, cx: &mut Context<'_>, requests: &mut dyn Requests) -> Poll<Input> {
        if !self.requests_ended
            && let Poll::Ready(request) = requests.poll_next(cx)
        {
            return Poll::Ready(Input::Request(request));
        }
        if let Poll::Ready(next) = self.stream.poll_next(cx) {
            return Poll::Ready(Input::Watchers(next));
        }
        match &mut self.progress_timer {
            Some(timer) => timer.as_mut().poll(cx).map(|()| Input::ProgressTimer),
            None => Poll::Pending,
        }
    }

    async fn handle_request(&mut self, request: Bytes) -> Result<(), Status> {
        let request_bytes = request.len();
        match decode_received::<WatchRequest>(request)?.request_union {
            Some(RequestUnion::CreateRequest(create)) => match self.permit(&create).await {
                Ok(permission) => self.create_watcher(create, permission, request_bytes),
                // Without watchers the stream stays, or a client with a wrong token would
                // connect again and again. It has nothing to keep the stream for.
                Err(status) if error::needs_new_token(&status) && self.watchers.ids().len() > 0 => {
                    self.end_for_login(None);
                }
                Err(status) => self.refuse_watcher(&cancel_reason(status)),
            },
            // As in etcd, an unknown id gets no response.
            Some(RequestUnion::CancelRequest(cancel)) => self.cancel_watcher(cancel.watch_id, ""),
            Some(RequestUnion::ProgressRequest(_)) => self.stream.request_progress(),
            None => {}
        }
        Ok(())
    }

    /// Checks whether the caller may read the keys.
    async fn permit(
        &mut self,
        create: &WatchCreateRequest,
    ) -> Result<Option<WatchPermission>, Status> {
        // `create_watcher` refuses a negative revision, which etcd does before it checks
        // permissions.
        if create.start_revision < 0 {
            return Ok(None);
        }
        let key = if create.key.is_empty() { Bytes::from_static(&[0]) } else { create.key.clone() };
        let (authorizer, range_end) = (&self.services.authorizer, create.range_end.clone());
        Ok(authorizer.permit_watch(&self.caller, &mut self.login, key, range_end).await?)
    }

    fn create_watcher(
        &mut self,
        request: WatchCreateRequest,
        permission: Option<WatchPermission>,
        request_bytes: usize,
    ) {
        let wants_progress = request.progress_notify;
        let parent_span = self.caller.span.clone();
        let span_attributes = parent_span.as_ref().map(|_| trace::watch_attributes(&request));
        match self.watchers.create(&mut self.stream, watch_create(request), request_bytes) {
            Ok(created) => {
                let span = parent_span.zip(span_attributes);
                let span = span.and_then(|(parent, attributes)| parent.child("watch", attributes));
                self.spans.extend(span.map(|span| (created.watch_id, span)));
                let permission = permission.map(|permission| (created.watch_id, permission));
                self.permissions.extend(permission);
                let mut response = self.begin_response(created.revision, created.watch_id);
                response.bool(field::CREATED, true);
                self.responses.push_back(response.finish().into());
                if wants_progress && self.progress_timer.is_none() {
                    self.start_progress_timer();
                }
            }
            Err(reason) => self.refuse_watcher(&reason),
        }
    }

    /// Responds to a watcher that was not created. As in etcd, it counts as created and cancelled.
    fn refuse_watcher(&mut self, reason: &str) {
        let mut response = self.begin_response(self.stream.revision(), NO_WATCH_ID);
        response.bool(field::CREATED, true).bool(field::CANCELED, true);
        response.string(field::CANCEL_REASON, reason);
        self.responses.push_back(response.finish().into());
    }

    fn cancel_watcher(&mut self, watch_id: i64, reason: &str) {
        let Some(revision) = self.watchers.cancel(&mut self.stream, watch_id) else { return };
        self.spans.remove(&watch_id);
        self.permissions.remove(&watch_id);
        let mut response = self.begin_response(revision, watch_id);
        response.bool(field::CANCELED, true).string(field::CANCEL_REASON, reason);
        self.responses.push_back(response.finish().into());
    }

    /// Returns whether a watcher may receive its events, and cancels it if not.
    ///
    /// A watcher that was created while auth was disabled has no user, and ends the whole stream.
    fn check_permission(&mut self, batch: &WatchBatch) -> bool {
        let WatchContent::Events(_) = &batch.content else { return true };
        let permission = self.permissions.get_mut(&batch.watch_id);
        let has_user = permission.is_some();
        let Err(failure) = self.services.authorizer.recheck_watch(permission) else { return true };
        if has_user {
            self.cancel_watcher(batch.watch_id, &cancel_reason(failure.into()));
        } else {
            self.end_for_login(Some(batch.clone()));
        }
        false
    }

    /// Ends the stream as if the member had stopped. Clients then log in and create their watchers
    /// again. `unsent` is a batch that was already taken from the stream.
    ///
    /// A client resumes after the last revision that it was told of. For a quiet watcher that may
    /// be compacted long ago, so each one first gets a progress notification.
    fn end_for_login(&mut self, unsent: Option<WatchBatch>) {
        self.needs_login = true;
        let oldest = self.stream.revision();
        self.stream.request_progress();
        let newest = self.stream.revision();
        let mut context = Context::from_waker(Waker::noop());
        let queued = std::iter::from_fn(|| match self.stream.poll_next(&mut context) {
            Poll::Ready(WatchNext::Batch(batch)) => Some(batch),
            Poll::Ready(WatchNext::Failed) | Poll::Pending => None,
        });
        // By watch id, the revision up to which the client has all events; `None` if unknown.
        let mut complete = BTreeMap::new();
        for batch in unsent.into_iter().chain(queued) {
            let first_unsent = match &batch.content {
                WatchContent::Events(events) => events.iter().next(),
                WatchContent::Compacted { .. } => None,
                WatchContent::Progress if batch.watch_id != NO_WATCH_ID => continue,
                // The answer to an earlier request of the client.
                WatchContent::Progress if batch.revision < oldest => continue,
                WatchContent::Progress => {
                    for watch_id in self.watchers.ids() {
                        complete.entry(watch_id).or_insert(Some(batch.revision));
                    }
                    break;
                }
            };
            let revision = first_unsent.map(|it| it.event.revision.main - 1);
            complete.entry(batch.watch_id).or_insert(revision);
            // Without the notification for all watchers, writers could keep this loop going.
            if revision > Some(newest) {
                break;
            }
        }
        for (watch_id, revision) in complete {
            let response = revision.map(|revision| self.begin_response(revision, watch_id));
            self.responses.extend(response.map(|response| response.finish().into()));
        }
    }

    fn queue_batch(&mut self, batch: &WatchBatch) {
        match &batch.content {
            WatchContent::Progress => {
                let response = self.begin_response(batch.revision, batch.watch_id);
                self.responses.push_back(response.finish().into());
            }
            WatchContent::Compacted { compact_revision } => {
                self.watchers.cancel_compacted(&mut self.stream, batch.watch_id);
                self.spans.remove(&batch.watch_id);
                self.permissions.remove(&batch.watch_id);
                let mut response = self.begin_response(batch.revision, batch.watch_id);
                response.bool(field::CANCELED, true);
                response.int64(field::COMPACT_REVISION, *compact_revision);
                self.responses.push_back(response.finish().into());
            }
            WatchContent::Events(events) => {
                let max_fragment_bytes = match batch.fragment {
                    true => self.services.limits.message_bytes(),
                    false => usize::MAX,
                };
                let events: Vec<_> = events.iter().collect();
                if self.services.pipeline.load.is_recording() {
                    events.iter().for_each(|event| self.record_load(event));
                }
                let head =
                    response::Head { header: self.header(batch.revision), id: batch.watch_id };
                response::encode_events(&head, &events, max_fragment_bytes, &mut self.responses);
            }
        }
    }

    /// Counts an event for the prefix of its key. The stream counts the response for the client.
    fn record_load(&self, event: &WatchEvent<'_>) {
        let sent_bytes = (event.event.kv.len() + event.prev_kv.map_or(0, Bytes::len)) as u64;
        let load = Load { sent_bytes, ..Load::default() };
        self.services.pipeline.load.record(None, &event.event.key, load);
    }

    /// Starts the timer for progress notifications, which serves all watchers of the stream. It
    /// gets up to 10% of jitter, so that streams opened at the same time do not all send at once.
    fn start_progress_timer(&mut self) {
        let interval = self.services.limits.watch_progress_interval;
        let max_jitter_millis = (interval.as_millis() as u64 / 10).max(1);
        let jitter = Duration::from_millis(RandomState::new().hash_one(0u8) % max_jitter_millis);
        let interval = interval + jitter;
        self.stream.start_progress(self.opened_at.elapsed(), interval);
        self.progress_timer = Some(Box::pin(sleep_until(Instant::now() + interval)));
    }

    /// Queues notifications for idle watchers and resets the timer.
    fn handle_progress_timer(&mut self) {
        if let Some(next_due) = self.stream.tick_progress(self.opened_at.elapsed())
            && let Some(timer) = &mut self.progress_timer
        {
            timer.as_mut().reset(self.opened_at + next_due);
        }
    }

    fn begin_response(&self, revision: i64, watch_id: i64) -> Encoder {
        response::Head { header: self.header(revision), id: watch_id }.encode(0)
    }

    fn header(&self, revision: i64) -> ResponseHeader {
        ResponseHeader { revision, ..self.services.node.header() }
    }

    /// Returns the error of a stream whose history cannot be read. After this code, clients resume
    /// their watches, as they do when such an error ends a process of etcd. They do so silently,
    /// so the log must have the cause.
    fn history_error(&self) -> Status {
        let error = self.stream.failure().map_or_else(String::new, ToString::to_string);
        tracing::warn!(%error, remedy = "check the disk", "failed to read the events of a watch");
        Status::new(Code::Unavailable, error)
    }
}

/// Returns the reason of a cancelled watcher as etcd words it.
fn cancel_reason(status: Status) -> String {
    let reported = if error::needs_new_token(&status) { status } else { error::PERMISSION_DENIED };
    format!("rpc error: code = {:?} desc = {}", reported.code, reported.message)
}

fn watch_create(request: WatchCreateRequest) -> WatchCreate {
    let filters = WatchFilters {
        no_put: request.filters.contains(&(FilterType::Noput as i32)),
        no_delete: request.filters.contains(&(FilterType::Nodelete as i32)),
    };
    WatchCreate {
        key: request.key,
        range_end: request.range_end,
        start_revision: request.start_revision,
        filters,
        prev_kv: request.prev_kv,
        progress_notify: request.progress_notify,
        watch_id: request.watch_id,
        fragment: request.fragment,
    }
}

#[cfg(test)]
mod tests {
    use pintle_mvcc::{Event, History, HistoryError};

    use super::*;
    use crate::auth::TestMember;

    struct BrokenDisk;

    impl History for BrokenDisk {
        fn current_revision(&self) -> i64 {
            9
        }

        fn compact_revision(&self) -> i64 {
            0
        }

        fn history(&self, _: i64, _: usize) -> Result<Vec<Event>, HistoryError> {
            Err(HistoryError::Unreadable("input/output error".to_owned()))
        }

        fn kv_at(&self, _: &[u8], _: i64) -> Result<Option<Bytes>, HistoryError> {
            Ok(None)
        }
    }

    #[tokio::test]
    async fn a_read_error_has_the_code_after_which_clients_resume() {
        let member = TestMember::new().await;
        member.services.node.watch_hub().restored(Arc::new(BrokenDisk));
        let create = WatchCreateRequest { start_revision: 2, ..Default::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let end = member.call(&Caller::default(), "/etcdserverpb.Watch/", "Watch", &request).await;
        let status = end.unwrap_err();
        assert_eq!(status.code, Code::Unavailable);
        assert!(status.message.ends_with("input/output error"), "{status:?}");
        member.stop();
    }
}
