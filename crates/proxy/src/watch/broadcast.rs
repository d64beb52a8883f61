//! Watch broadcasts: each is one watch at a member, shared by several watchers of the same range.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use http::HeaderValue;
use pintle_client::{Call, Channel, Error, Metadata};
use pintle_proto::Code;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    ResponseHeader, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use pintle_proto::mvccpb::Event;
use pintle_proto::mvccpb::event::EventType;
use pintle_proto::{Message as _, rpc};
use prometheus::{IntCounter, IntGauge};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::sleep;

use super::response_queue::ResponseQueue;
use crate::metrics::Metrics;
use crate::namespace::Namespace;

/// The delay before the watch is started again at another member.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The delay before a progress request is sent to the member again.
const PROGRESS_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The watched range, and the credentials that members get for it. Watchers of different users
/// share no broadcast, because it ends when its user may no longer read the range.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct WatchedRange {
    pub(super) key: Bytes,
    pub(super) range_end: Bytes,
    pub(super) token: Option<HeaderValue>,
    pub(super) authorization: Option<HeaderValue>,
}

/// A watcher of a client.
#[derive(Debug, Clone)]
pub(super) struct Watcher {
    pub(super) queue: Arc<ResponseQueue>,
    pub(super) watch_id: i64,
    /// The first revision that the watcher has not received yet.
    pub(super) next_revision: i64,
    pub(super) prev_kv: bool,
    pub(super) progress: bool,
    /// Whether the client waits for the progress of this watcher.
    pub(super) progress_requested: bool,
    pub(super) no_put: bool,
    pub(super) no_delete: bool,
    /// The credentials and options of the client, for requests to members.
    pub(super) metadata: Metadata,
}

impl Watcher {
    /// Returns the metadata for a shared watch. It does not require a leader, because the proxy
    /// checks that for each client itself.
    fn shared_metadata(&self) -> Metadata {
        Metadata { require_leader: false, ..self.metadata.clone() }
    }

    /// Returns whether the watcher gets a progress notification of its own.
    fn wants_progress(&self) -> bool {
        self.progress || (self.progress_requested && self.queue.needs_login())
    }

    fn has_id(&self, queue: &Arc<ResponseQueue>, watch_id: i64) -> bool {
        self.watch_id == watch_id && Arc::ptr_eq(&self.queue, queue)
    }

    /// Returns the events that the watcher has not received yet and that its filters allow.
    fn filter_events(&self, events: &[Event]) -> Vec<Event> {
        let selected = events.iter().filter(|event| {
            let is_delete = event.r#type == EventType::Delete as i32;
            let filtered = if is_delete { self.no_delete } else { self.no_put };
            revision_of(event) >= self.next_revision && !filtered
        });
        let prev_kv = self.prev_kv;
        let selected = selected.map(|event| Event {
            prev_kv: event.prev_kv.clone().filter(|_| prev_kv),
            ..event.clone()
        });
        selected.collect()
    }

    fn send(&self, response: &WatchResponse, events: Vec<Event>) {
        let response = WatchResponse {
            header: response.header,
            watch_id: self.watch_id,
            canceled: response.canceled,
            compact_revision: response.compact_revision,
            cancel_reason: response.cancel_reason.clone(),
            events,
            ..WatchResponse::default()
        };
        self.queue.put(response.encode_to_vec().into());
    }
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

#[derive(Debug)]
struct Broadcast {
    id: u64,
    /// The first revision that was not broadcast yet.
    next_revision: i64,
    /// Whether a member has confirmed the watch.
    started: bool,
    watchers: Vec<Watcher>,
    /// Notified to send a progress request to the member.
    progress_request: Arc<Notify>,
    task: Option<AbortHandle>,
}

impl Drop for Broadcast {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

/// All broadcasts by watched range.
#[derive(Debug)]
pub(crate) struct Broadcasts {
    channel: Channel,
    namespace: Namespace,
    runtime: Handle,
    /// Events for watchers without their own watch at a member.
    coalesced_events: IntCounter,
    groups: Mutex<BroadcastsByKeys>,
}

#[derive(Debug)]
struct BroadcastsByKeys {
    by_keys: HashMap<WatchedRange, Vec<Broadcast>>,
    last_id: u64,
    coalesced_watchers: IntGauge,
}

/// Whether a broadcast continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BroadcastState {
    Active,
    Ended,
}

impl Broadcasts {
    pub(crate) fn new(
        channel: Channel,
        namespace: Namespace,
        runtime: Handle,
        metrics: Metrics,
    ) -> Arc<Self> {
        let groups = Mutex::new(BroadcastsByKeys {
            by_keys: HashMap::new(),
            last_id: 0,
            coalesced_watchers: metrics.watchers,
        });
        Arc::new(Self { channel, namespace, runtime, coalesced_events: metrics.events, groups })
    }

    fn groups(&self) -> MutexGuard<'_, BroadcastsByKeys> {
        self.groups.lock().expect("no thread panics while holding this lock")
    }

    /// Adds a watcher to a suitable broadcast, or starts a new one.
    pub(super) fn add_watcher(self: &Arc<Self>, keys: &WatchedRange, watcher: Watcher) {
        let mut groups = self.groups();
        let group = groups.by_keys.entry(keys.clone()).or_default();
        let start_revision = watcher.next_revision;
        let fitting = group.iter_mut().filter(|broadcast| {
            // Before a member has confirmed a watch, it may still reject its start revision. So
            // only watchers with the same start revision can join.
            broadcast.next_revision == start_revision
                || (broadcast.started && broadcast.next_revision < start_revision)
        });
        if let Some(broadcast) = fitting.max_by_key(|broadcast| broadcast.next_revision) {
            broadcast.watchers.push(watcher);
            broadcast.request_progress_if_needed();
            groups.update_metrics();
            return;
        }
        let metadata = watcher.shared_metadata();
        groups.last_id += 1;
        let id = groups.last_id;
        let progress_request = Arc::new(Notify::new());
        let run = BroadcastTask {
            broadcasts: Arc::clone(self),
            keys: keys.clone(),
            id,
            progress_request: Arc::clone(&progress_request),
        };
        let task = self.runtime.spawn(run.run(start_revision, metadata));
        let broadcast = Broadcast {
            id,
            next_revision: start_revision,
            started: false,
            watchers: vec![watcher],
            progress_request,
            task: Some(task.abort_handle()),
        };
        broadcast.request_progress_if_needed();
        groups.by_keys.entry(keys.clone()).or_default().push(broadcast);
        groups.update_metrics();
    }

    /// Requests the progress of a watcher. If the watcher was evicted, this is done when it
    /// rejoins.
    pub(super) fn request_progress(
        &self,
        keys: &WatchedRange,
        queue: &Arc<ResponseQueue>,
        watch_id: i64,
    ) {
        let mut groups = self.groups();
        for broadcast in groups.by_keys.get_mut(keys).into_iter().flatten() {
            let mut watchers = broadcast.watchers.iter_mut();
            if let Some(watcher) = watchers.find(|watcher| watcher.has_id(queue, watch_id)) {
                watcher.progress_requested = true;
                broadcast.request_progress_if_needed();
                return;
            }
        }
        drop(groups);
        queue.request_evicted_progress(watch_id);
    }

    /// Returns whether a client waits for the progress of a watcher of this broadcast.
    fn is_progress_requested(&self, keys: &WatchedRange, id: u64) -> bool {
        let groups = self.groups();
        let mut group = groups.by_keys.get(keys).into_iter().flatten();
        let broadcast = group.find(|broadcast| broadcast.id == id);
        broadcast.is_some_and(|broadcast| {
            broadcast.watchers.iter().any(|watcher| watcher.progress_requested)
        })
    }

    /// Removes a watcher.
    pub(super) fn remove_watcher(
        &self,
        keys: &WatchedRange,
        queue: &Arc<ResponseQueue>,
        watch_id: i64,
    ) {
        let mut groups = self.groups();
        if let Some(group) = groups.by_keys.get_mut(keys) {
            for broadcast in &mut *group {
                broadcast.watchers.retain(|watcher| !watcher.has_id(queue, watch_id));
            }
            group.retain(|broadcast| !broadcast.watchers.is_empty());
        }
        groups.remove_if_empty(keys);
    }

    /// Sends the response of a member to the watchers of a broadcast.
    fn handle_response(
        self: &Arc<Self>,
        keys: &WatchedRange,
        id: u64,
        mut response: WatchResponse,
    ) -> BroadcastState {
        if !self.namespace.is_empty() {
            for event in &mut response.events {
                let kvs = event.kv.iter_mut().chain(&mut event.prev_kv);
                kvs.for_each(|kv| self.namespace.remove_prefix(&mut kv.key));
            }
        }
        let mut groups = self.groups();
        let Some(group) = groups.by_keys.get_mut(keys) else { return BroadcastState::Ended };
        let Some(at) = group.iter().position(|broadcast| broadcast.id == id) else {
            return BroadcastState::Ended;
        };
        if response.canceled {
            let mut broadcast = group.swap_remove(at);
            let rejoining = broadcast.cancel(&response);
            groups.remove_if_empty(keys);
            drop(groups);
            for watcher in rejoining {
                self.add_watcher(keys, watcher);
            }
            return BroadcastState::Ended;
        }
        let next = group.get_mut(at).map_or(BroadcastState::Ended, |broadcast| {
            broadcast.handle_response(keys, &response, &self.coalesced_events)
        });
        if next == BroadcastState::Ended || coalesce(group, at) {
            group.swap_remove(at);
            groups.remove_if_empty(keys);
            return BroadcastState::Ended;
        }
        groups.update_metrics();
        BroadcastState::Active
    }
}

/// Moves the watchers of a broadcast to another one that is not ahead of it. Returns false if there
/// is none.
fn coalesce(group: &mut [Broadcast], at: usize) -> bool {
    let Some((id, next_revision)) =
        group.get(at).map(|broadcast| (broadcast.id, broadcast.next_revision))
    else {
        return false;
    };
    let Some(other) = group.iter().position(|broadcast| {
        broadcast.id != id && broadcast.started && broadcast.next_revision <= next_revision
    }) else {
        return false;
    };
    let watchers = group.get_mut(at).map(|broadcast| std::mem::take(&mut broadcast.watchers));
    if let Some(other) = group.get_mut(other) {
        other.watchers.extend(watchers.unwrap_or_default());
        other.request_progress_if_needed();
    }
    true
}

impl Broadcast {
    fn request_progress_if_needed(&self) {
        if self.watchers.iter().any(|watcher| watcher.progress_requested) {
            self.progress_request.notify_one();
        }
    }

    /// Cancels the watchers that the response concerns. Returns the others, which must join another
    /// broadcast because they only need revisions after a compaction.
    fn cancel(&mut self, response: &WatchResponse) -> Vec<Watcher> {
        if pintle_api::asks_for_login(&response.cancel_reason) {
            self.end_for_login(response.header.unwrap_or_default());
            return Vec::new();
        }
        let compacted = response.compact_revision;
        let watchers = std::mem::take(&mut self.watchers).into_iter();
        let (rejoining, over): (Vec<_>, Vec<_>) =
            watchers.partition(|watcher| compacted > 0 && watcher.next_revision >= compacted);
        // Sent even if the queue is full, because it is the last response for this watcher.
        over.iter().for_each(|watcher| watcher.send(response, Vec::new()));
        rejoining
    }

    /// Ends the streams of the watchers, whose token a member no longer accepts. Each client learns
    /// from which revision to resume after its login.
    fn end_for_login(&mut self, header: ResponseHeader) {
        for watcher in self.watchers.drain(..) {
            let revision = watcher.next_revision.max(self.next_revision) - 1;
            let header = Some(ResponseHeader { revision, ..header });
            watcher.send(&WatchResponse { header, ..WatchResponse::default() }, Vec::new());
            watcher.queue.require_login();
            watcher.queue.progress_reached(watcher.watch_id, revision);
        }
    }

    fn handle_response(
        &mut self,
        keys: &WatchedRange,
        response: &WatchResponse,
        coalesced_events: &IntCounter,
    ) -> BroadcastState {
        self.started = true;
        let header_revision = response.header.map_or(0, |header| header.revision);
        let newest = response.events.iter().map(revision_of).max();
        let is_progress = newest.is_none() && !response.created;
        match newest {
            Some(newest) => self.next_revision = self.next_revision.max(newest + 1),
            None if is_progress => {
                self.next_revision = self.next_revision.max(header_revision + 1);
            }
            None => {}
        }
        if newest.is_some() {
            coalesced_events.inc_by(self.watchers.len().saturating_sub(1) as u64);
        }
        let next_revision = self.next_revision;
        self.watchers.retain_mut(|watcher| {
            let events = watcher.filter_events(&response.events);
            let has_response = !events.is_empty() || (is_progress && watcher.wants_progress());
            if has_response && !watcher.queue.has_room() {
                watcher.queue.evict(keys.clone(), watcher.clone());
                return false;
            }
            if newest.is_some() {
                watcher.next_revision = watcher.next_revision.max(next_revision);
            }
            if has_response {
                watcher.send(response, events);
            }
            if is_progress && std::mem::take(&mut watcher.progress_requested) {
                watcher.queue.progress_reached(watcher.watch_id, header_revision);
            }
            true
        });
        if self.watchers.is_empty() { BroadcastState::Ended } else { BroadcastState::Active }
    }
}

impl BroadcastsByKeys {
    fn remove_if_empty(&mut self, keys: &WatchedRange) {
        if self.by_keys.get(keys).is_some_and(Vec::is_empty) {
            self.by_keys.remove(keys);
        }
        self.update_metrics();
    }

    /// Updates the metric of coalesced watchers: those without their own watch at a member.
    fn update_metrics(&self) {
        let broadcasts = || self.by_keys.values().flatten();
        let watchers: usize = broadcasts().map(|broadcast| broadcast.watchers.len()).sum();
        let shared = watchers.saturating_sub(broadcasts().count());
        self.coalesced_watchers.set(i64::try_from(shared).unwrap_or(i64::MAX));
    }
}

/// The task of a broadcast, which reads the watch of the member.
struct BroadcastTask {
    broadcasts: Arc<Broadcasts>,
    keys: WatchedRange,
    id: u64,
    progress_request: Arc<Notify>,
}

impl BroadcastTask {
    /// Watches at one member after the other. Each watch continues where the previous one ended.
    async fn run(self, from: i64, metadata: Metadata) {
        let WatchedRange { mut key, mut range_end, .. } = self.keys.clone();
        self.broadcasts.namespace.add_prefix(&mut key, &mut range_end);
        let mut create = WatchCreateRequest {
            key,
            range_end,
            start_revision: from,
            progress_notify: true,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        loop {
            let over = match self.watch_once(&mut create, &metadata).await {
                Ok(BroadcastState::Ended) => return,
                Ok(BroadcastState::Active) => None,
                Err(Error::Status { code, message }) if code != Code::Unavailable => Some(message),
                Err(_) => None,
            };
            if let Some(cancel_reason) = over {
                let response =
                    WatchResponse { canceled: true, cancel_reason, ..WatchResponse::default() };
                self.broadcasts.handle_response(&self.keys, self.id, response);
                return;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn watch_once(
        &self,
        create: &mut WatchCreateRequest,
        metadata: &Metadata,
    ) -> Result<BroadcastState, Error> {
        let mut call = self.broadcasts.channel.stream(rpc::WATCH.path, metadata).await?;
        send(&mut call, RequestUnion::CreateRequest(create.clone()))?;
        // A progress request that the previous member did not answer must be sent again.
        let mut progress_requested = self.broadcasts.is_progress_requested(&self.keys, self.id);
        loop {
            let message = tokio::select! {
                message = call.next_bytes() => message?,
                () = self.progress_request.notified() => {
                    progress_requested = true;
                    send(&mut call, RequestUnion::ProgressRequest(WatchProgressRequest {}))?;
                    continue;
                }
                // A member does not answer while the watch still reads older revisions.
                () = sleep(PROGRESS_RETRY_DELAY), if progress_requested => {
                    send(&mut call, RequestUnion::ProgressRequest(WatchProgressRequest {}))?;
                    continue;
                }
            };
            let Some(message) = message else { return Ok(BroadcastState::Active) };
            let Ok(response) = WatchResponse::decode(message) else {
                return Err(Error::Lost("no watch response".to_owned()));
            };
            let newest = response.events.iter().map(revision_of).max();
            let header_revision = response.header.map_or(0, |header| header.revision);
            if let Some(newest) = newest {
                create.start_revision = create.start_revision.max(newest + 1);
            } else if !response.created && !response.canceled {
                create.start_revision = create.start_revision.max(header_revision + 1);
                progress_requested = false;
            }
            if self.broadcasts.handle_response(&self.keys, self.id, response)
                == BroadcastState::Ended
            {
                return Ok(BroadcastState::Ended);
            }
        }
    }
}

fn send(call: &mut Call, union: RequestUnion) -> Result<(), Error> {
    let request = WatchRequest { request_union: Some(union) };
    call.send_bytes(&request.encode_to_vec(), false)
}

#[cfg(test)]
mod tests {
    use pintle_proto::mvccpb::KeyValue;

    use super::*;

    fn keys() -> WatchedRange {
        WatchedRange { key: Bytes::from("a"), ..WatchedRange::default() }
    }

    fn watcher(watch_id: i64, next_revision: i64) -> Watcher {
        Watcher {
            queue: Arc::default(),
            watch_id,
            next_revision,
            prev_kv: false,
            progress: false,
            progress_requested: false,
            no_put: false,
            no_delete: false,
            metadata: Metadata::default(),
        }
    }

    fn handle(broadcast: &mut Broadcast, response: &WatchResponse) -> BroadcastState {
        broadcast.handle_response(&keys(), response, &Metrics::for_test().events)
    }

    fn broadcast(id: u64, next_revision: i64, watchers: Vec<Watcher>) -> Broadcast {
        let progress_request = Arc::default();
        Broadcast { id, next_revision, started: true, watchers, progress_request, task: None }
    }

    fn event(revision: i64, size: usize) -> Event {
        let kv = |mod_revision| KeyValue {
            key: Bytes::from("a"),
            value: vec![b'v'; size].into(),
            mod_revision,
            ..KeyValue::default()
        };
        Event { kv: Some(kv(revision)), prev_kv: Some(kv(revision - 1)), ..Event::default() }
    }

    fn response(revision: i64, events: Vec<Event>) -> WatchResponse {
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        WatchResponse { header, events, ..WatchResponse::default() }
    }

    /// Returns the revisions of the events in each response to the watcher.
    fn sent_revisions(watcher: &Watcher) -> Vec<Vec<i64>> {
        let responses = std::iter::from_fn(|| watcher.queue.take());
        let responses = responses.map(|bytes| WatchResponse::decode(bytes).expect("a response"));
        responses.map(|response| response.events.iter().map(revision_of).collect()).collect()
    }

    #[test]
    fn each_watcher_gets_the_events_that_it_requested() {
        let plain = watcher(1, 5);
        let progress = Watcher { progress: true, ..watcher(2, 7) };
        let none = Watcher { no_put: true, ..watcher(3, 1) };
        let previous = Watcher { prev_kv: true, ..watcher(4, 1) };
        let all = [&plain, &progress, &none, &previous];
        let mut broadcast = broadcast(1, 5, all.map(Clone::clone).to_vec());
        assert_eq!(
            handle(&mut broadcast, &response(6, vec![event(5, 1), event(6, 1)])),
            BroadcastState::Active
        );
        assert_eq!(broadcast.next_revision, 7);
        assert_eq!(handle(&mut broadcast, &response(9, Vec::new())), BroadcastState::Active);
        assert_eq!(broadcast.next_revision, 10, "there were no events up to revision 9");
        assert_eq!(sent_revisions(&plain), [[5, 6]]);
        assert_eq!(sent_revisions(&progress), [[0_i64; 0]]);
        assert_eq!(sent_revisions(&none), [[0_i64; 0]; 0]);
        let with_previous = previous.queue.take().expect("a response");
        let with_previous = WatchResponse::decode(with_previous).expect("a response");
        assert!(with_previous.events.iter().all(|event| event.prev_kv.is_some()));
    }

    #[test]
    fn a_progress_request_is_answered_once() {
        let (requesting, other) =
            (Watcher { progress_requested: true, ..watcher(1, 5) }, watcher(2, 5));
        let mut broadcast = broadcast(1, 5, vec![requesting.clone(), other.clone()]);
        handle(&mut broadcast, &response(5, vec![event(5, 1)]));
        assert_eq!(requesting.queue.take_progress(), [], "events do not answer a progress request");
        handle(&mut broadcast, &response(9, Vec::new()));
        handle(&mut broadcast, &response(10, Vec::new()));
        assert_eq!(requesting.queue.take_progress(), [(1, 9)]);
        assert_eq!(other.queue.take_progress(), []);
    }

    #[test]
    fn a_slow_watcher_is_evicted_at_its_revision() {
        let (slow, other) = (watcher(1, 1), watcher(2, 1));
        let mut broadcast = broadcast(1, 1, vec![slow.clone(), other.clone()]);
        let mut revision = 0;
        while slow.queue.has_room() {
            revision += 1;
            handle(&mut broadcast, &response(revision, vec![event(revision, 1 << 20)]));
            assert_eq!(sent_revisions(&other), [[revision]]);
        }
        handle(&mut broadcast, &response(revision + 1, vec![event(revision + 1, 1)]));
        assert_eq!(sent_revisions(&other), [[revision + 1]], "other watchers do not wait");
        assert_eq!(broadcast.watchers.len(), 1);
        let evicted = slow.queue.take_evicted();
        let next: Vec<_> = evicted.iter().map(|(_, watcher)| watcher.next_revision).collect();
        assert_eq!(next, [revision + 1], "it continues at the first missed revision");
    }

    #[test]
    fn a_broadcast_is_coalesced_into_one_that_is_not_ahead() {
        let (early, late) = (watcher(1, 5), watcher(2, 9));
        let mut group = vec![broadcast(1, 5, vec![early]), broadcast(2, 9, vec![late])];
        assert!(!coalesce(&mut group, 0), "the other broadcast is ahead");
        group[0].next_revision = 9;
        assert!(coalesce(&mut group, 0));
        assert_eq!(group[1].watchers.len(), 2);
        group[1].started = false;
        group[0].watchers = vec![watcher(3, 9)];
        assert!(!coalesce(&mut group, 0), "an unconfirmed broadcast may still be rejected");
    }

    #[test]
    fn a_compaction_cancels_only_watchers_of_compacted_revisions() {
        let (compacted, remaining) = (watcher(1, 3), watcher(2, 8));
        let mut broadcast = broadcast(1, 3, vec![compacted.clone(), remaining]);
        let over = WatchResponse { canceled: true, compact_revision: 5, ..response(9, Vec::new()) };
        let rejoining = broadcast.cancel(&over);
        assert_eq!(rejoining.iter().map(|watcher| watcher.watch_id).collect::<Vec<_>>(), [2]);
        let response = WatchResponse::decode(compacted.queue.take().expect("a response"))
            .expect("a watch response");
        assert!(response.canceled && response.compact_revision == 5 && response.watch_id == 1);
    }

    #[test]
    fn an_auth_error_cancels_all_watchers_of_the_user() {
        let (one, other) = (watcher(1, 1), watcher(2, 9));
        let mut broadcast = broadcast(1, 1, vec![one.clone(), other.clone()]);
        let cancel_reason = "etcdserver: permission denied".to_owned();
        let over = WatchResponse { canceled: true, cancel_reason, ..WatchResponse::default() };
        assert!(broadcast.cancel(&over).is_empty());
        assert!(one.queue.take().is_some() && other.queue.take().is_some());
        assert!(!one.queue.needs_login());
    }

    #[test]
    fn an_ended_token_tells_each_watcher_where_to_resume_after_a_login() {
        let (early, late) = (watcher(1, 1), watcher(2, 9));
        let mut broadcast = broadcast(1, 5, vec![early.clone(), late.clone()]);
        let cancel_reason = "rpc error: desc = etcdserver: invalid auth token".to_owned();
        let over = WatchResponse { canceled: true, cancel_reason, ..response(20, Vec::new()) };
        assert!(broadcast.cancel(&over).is_empty());
        for (watcher, revision) in [(early, 4), (late, 8)] {
            let sent = WatchResponse::decode(watcher.queue.take().expect("a response"));
            let watch_id = watcher.watch_id;
            assert_eq!(sent, Ok(WatchResponse { watch_id, ..response(revision, Vec::new()) }));
            assert!(watcher.queue.needs_login());
        }
    }
}
