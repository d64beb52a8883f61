//! The broadcasts of one login, which share a stream to a member. It takes responses and returns
//! requests, and knows no connection.
//!
//! Logins share no broadcast, because a watch ends when its user may no longer read the range.

use std::collections::{BTreeSet, HashMap, VecDeque};

use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    ResponseHeader, WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchResponse,
};

use super::broadcast::{Broadcast, Confirmation, WatchedRange, Watcher, WatcherId};
use super::broadcasts::{BroadcastId, Broadcasts};

/// The watch id of responses that do not belong to a watcher.
pub(super) const INVALID_WATCH_ID: i64 = -1;

/// New watches wait for at most this many repetitions of a progress request.
const MAX_WAITING_REPETITIONS: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct SharedWatches {
    broadcasts: Broadcasts,
    /// A range has several broadcasts only until they are confirmed, or have caught up.
    by_range: HashMap<WatchedRange, Vec<BroadcastId>>,
    awaiting_progress: BTreeSet<BroadcastId>,
    watcher_count: usize,
    /// The newest revision that a member has reported.
    revision: i64,
    stream: StreamState,
}

/// All that ends with the stream to a member.
#[derive(Debug, Default)]
struct StreamState {
    unsent: Vec<RequestUnion>,
    /// With their start revisions. Members confirm watches in this order, and choose their ids.
    unconfirmed: VecDeque<(BroadcastId, i64)>,
    /// The broadcasts whose watches are not requested yet, while `repetitions` is above zero.
    waiting: Vec<BroadcastId>,
    by_watch_id: HashMap<i64, BroadcastId>,
    progress_requests: u64,
    progress_answers: u64,
    /// Whether the last progress request has no answer yet.
    is_asking: bool,
    /// The number of times that it was repeated since watches were last requested.
    repetitions: u32,
}

impl SharedWatches {
    /// Returns the number of watchers without their own watch at the member.
    pub(super) fn coalesced_watchers(&self) -> usize {
        self.watcher_count - self.broadcasts.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_range.is_empty()
    }

    pub(super) fn is_asking_for_progress(&self) -> bool {
        self.stream.is_asking
    }

    pub(super) fn has_requests(&self) -> bool {
        !self.stream.unsent.is_empty()
    }

    pub(super) fn take_requests(&mut self) -> Vec<RequestUnion> {
        std::mem::take(&mut self.stream.unsent)
    }

    pub(super) fn note_revision(&mut self, revision: i64) {
        self.revision = self.revision.max(revision);
    }

    /// Begins a new stream, on which each watch continues where it has ended.
    pub(super) fn restart(&mut self) {
        self.stream = StreamState::default();
        self.broadcasts.ids().into_iter().for_each(|id| self.create_watch(id));
        self.ask_for_progress();
    }

    fn create_watch(&mut self, id: BroadcastId) {
        let Some(broadcast) = self.broadcasts.get_mut(id) else { return };
        broadcast.confirmation = None;
        if self.stream.repetitions > 0 {
            return self.stream.waiting.push(id);
        }
        broadcast.earlier_progress_requests = self.stream.progress_requests;
        let WatchedRange { key, range_end } = broadcast.keys.clone();
        // etcd reports no progress on a stream while one of its watches starts in the future.
        let start_revision = broadcast.next_revision.min(self.revision).max(1);
        self.stream.unconfirmed.push_back((id, start_revision));
        self.stream.unsent.push(RequestUnion::CreateRequest(WatchCreateRequest {
            key,
            range_end,
            start_revision,
            progress_notify: true,
            prev_kv: true,
            ..WatchCreateRequest::default()
        }));
    }

    /// Adds a watcher to the most advanced broadcast that can serve it, or starts a new one.
    pub(super) fn add_watcher(&mut self, keys: &WatchedRange, watcher: Watcher) {
        let group = self.by_range.entry(keys.clone()).or_default();
        let fitting =
            group.iter().filter(|id| self.broadcasts[id].can_serve(watcher.next_revision));
        let id = match fitting.max_by_key(|id| self.broadcasts[id].next_revision) {
            Some(id) => *id,
            None => {
                let id = self.broadcasts.add(Broadcast::new(keys.clone(), watcher.next_revision));
                group.push(id);
                self.create_watch(id);
                id
            }
        };
        self.change(id, |broadcast| broadcast.add(watcher));
    }

    pub(super) fn remove_watcher(&mut self, keys: &WatchedRange, watcher: WatcherId) {
        for id in self.by_range.get(keys).cloned().unwrap_or_default() {
            self.change(id, |broadcast| drop(broadcast.remove(watcher)));
        }
    }

    /// Requests the progress of a watcher. Returns false if no broadcast has it.
    pub(super) fn request_progress(&mut self, keys: &WatchedRange, watcher: WatcherId) -> bool {
        let group = self.by_range.get(keys).cloned().unwrap_or_default();
        group.into_iter().any(|id| {
            self.change(id, |broadcast| {
                let found = broadcast.remove(watcher);
                found.map(|it| broadcast.add(Watcher { progress_requested: true, ..it })).is_some()
            })
        })
    }

    /// Changes a broadcast, and keeps all that depends on its watchers up to date.
    fn change<T>(&mut self, id: BroadcastId, change: impl FnOnce(&mut Broadcast) -> T) -> T {
        let broadcast = self.broadcasts.get_mut(id).expect("the broadcast exists");
        self.watcher_count -= broadcast.watcher_count();
        let result = change(broadcast);
        self.watcher_count += broadcast.watcher_count();
        if broadcast.watcher_count() == 0 {
            self.remove(id);
        } else if !broadcast.awaits_progress() {
            self.awaiting_progress.remove(&id);
        } else if self.awaiting_progress.insert(id) && !self.stream.is_asking {
            self.ask_for_progress();
        }
        result
    }

    /// Removes a broadcast, and cancels its watch. An unconfirmed one is cancelled later.
    fn remove(&mut self, id: BroadcastId) -> Broadcast {
        let broadcast = self.broadcasts.remove(id);
        self.watcher_count -= broadcast.watcher_count();
        self.awaiting_progress.remove(&id);
        let group = self.by_range.get_mut(&broadcast.keys).expect("it is in its group");
        group.retain(|other| *other != id);
        if group.is_empty() {
            self.by_range.remove(&broadcast.keys);
        }
        if let Some(Confirmation { watch_id, .. }) = broadcast.confirmation {
            self.cancel_watch(watch_id);
        }
        broadcast
    }

    fn cancel_watch(&mut self, watch_id: i64) {
        self.stream.by_watch_id.remove(&watch_id);
        self.stream.unsent.push(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }));
    }

    /// Repeats the progress request, which a member drops while a watch still reads old revisions.
    /// New watches wait for a while, because a steady flow of them would prevent any answer.
    pub(super) fn repeat_progress_request(&mut self) {
        self.stream.repetitions += 1;
        if self.stream.repetitions > MAX_WAITING_REPETITIONS || self.awaiting_progress.is_empty() {
            self.create_waiting_watches();
        }
        self.ask_for_progress();
    }

    fn create_waiting_watches(&mut self) {
        self.stream.repetitions = 0;
        std::mem::take(&mut self.stream.waiting).into_iter().for_each(|id| self.create_watch(id));
    }

    /// Sends a progress request if a client waits for one.
    fn ask_for_progress(&mut self) {
        self.stream.is_asking = !self.awaiting_progress.is_empty();
        if self.stream.is_asking {
            self.stream.progress_requests += 1;
            self.stream.unsent.push(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        }
    }

    /// Handles a response. Returns the number of watchers that got its events without a watch of
    /// their own.
    pub(super) fn handle(&mut self, response: &WatchResponse) -> usize {
        let header = response.header.unwrap_or_default();
        self.note_revision(header.revision.max(response.compact_revision));
        let id = match response.watch_id {
            _ if response.created => self.confirm(response),
            INVALID_WATCH_ID => {
                self.handle_progress(header);
                None
            }
            watch_id => self.stream.by_watch_id.get(&watch_id).copied(),
        };
        let Some(id) = id else { return 0 };
        if response.canceled {
            self.cancel(id, response);
            return 0;
        }
        let sharing = self.broadcasts[&id].watcher_count() - 1;
        if !response.created {
            self.change(id, |broadcast| broadcast.send(response));
        }
        self.coalesce(id);
        if response.events.is_empty() { 0 } else { sharing }
    }

    /// Returns the broadcast whose watch is created or refused, if it still exists.
    fn confirm(&mut self, response: &WatchResponse) -> Option<BroadcastId> {
        let (id, start_revision) = self.stream.unconfirmed.pop_front()?;
        let (watch_id, revision) =
            (response.watch_id, response.header.unwrap_or_default().revision);
        match self.broadcasts.get_mut(id) {
            Some(_) | None if response.canceled => {}
            // This member is behind the one before it, or the cluster was restored.
            Some(_) if (1..start_revision).contains(&revision) => {
                self.revision = revision;
                self.cancel_watch(watch_id);
                self.create_watch(id);
                return None;
            }
            Some(broadcast) => {
                broadcast.confirmation = Some(Confirmation { watch_id, revision });
                self.stream.by_watch_id.insert(watch_id, id);
            }
            None => self.cancel_watch(watch_id),
        }
        self.broadcasts.get(id).map(|_| id)
    }

    /// Takes the answer to a progress request. It says nothing about a watch that was created after
    /// its request. Some requests get no answer, so it is not known to which one it belongs.
    fn handle_progress(&mut self, header: ResponseHeader) {
        let answers = self.stream.progress_requests.min(self.stream.progress_answers + 1);
        self.stream.progress_answers = answers;
        for id in self.awaiting_progress.clone() {
            self.change(id, |broadcast| {
                let Some(confirmation) = broadcast.confirmation else { return };
                let has_nothing_to_read = header.revision < broadcast.next_revision;
                let is_after_creation = header.revision > confirmation.revision
                    || answers > broadcast.earlier_progress_requests;
                if has_nothing_to_read || is_after_creation {
                    broadcast.report_progress(header);
                }
            });
        }
        self.create_waiting_watches();
        self.ask_for_progress();
    }

    fn cancel(&mut self, id: BroadcastId, response: &WatchResponse) {
        let broadcast = self.remove(id);
        let keys = broadcast.keys.clone();
        broadcast.cancel(response).into_iter().for_each(|it| self.add_watcher(&keys, it));
    }

    /// Cancels all watchers, because the member refuses the stream.
    pub(super) fn cancel_all(&mut self, cancel_reason: String) {
        let response = WatchResponse { canceled: true, cancel_reason, ..WatchResponse::default() };
        for id in self.broadcasts.ids() {
            self.cancel(id, &response);
        }
    }

    /// Moves the watchers of a broadcast to a confirmed one that is not ahead of it.
    fn coalesce(&mut self, id: BroadcastId) {
        let Some(broadcast) = self.broadcasts.get(id) else { return };
        let can_take = |other: &BroadcastId| {
            let Broadcast { confirmation, next_revision, .. } = &self.broadcasts[other];
            *other != id && confirmation.is_some() && *next_revision <= broadcast.next_revision
        };
        if let Some(other) = self.by_range[&broadcast.keys].iter().copied().find(can_take) {
            let broadcast = self.remove(id);
            self.change(other, |other| other.absorb(broadcast));
        }
    }
}
