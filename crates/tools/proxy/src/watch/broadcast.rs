//! A broadcast: one watch at a member, with the watchers of clients that share it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{ResponseHeader, WatchResponse};
use pintle_proto::mvccpb::Event;
use pintle_proto::mvccpb::event::EventType;

use super::response_queue::ResponseQueue;

/// The keys of a watch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct WatchedRange {
    pub(super) key: Bytes,
    pub(super) range_end: Bytes,
}

/// The address of a client's queue, and a watch id of that client.
pub(super) type WatcherId = (usize, i64);

pub(super) fn watcher_id(queue: &Arc<ResponseQueue>, watch_id: i64) -> WatcherId {
    (Arc::as_ptr(queue).addr(), watch_id)
}

/// A watcher of a client.
#[derive(Debug, Clone, Default)]
pub(super) struct Watcher {
    pub(super) queue: Arc<ResponseQueue>,
    pub(super) watch_id: i64,
    /// The watcher needs no older revision.
    pub(super) next_revision: i64,
    pub(super) prev_kv: bool,
    pub(super) progress: bool,
    /// Whether the client waits for the progress of this watcher.
    pub(super) progress_requested: bool,
    pub(super) no_put: bool,
    pub(super) no_delete: bool,
}

impl Watcher {
    /// Returns the events that the watcher has not received yet and that its filters allow.
    fn filter_events(&self, events: &[Event]) -> Vec<Event> {
        let selected = events.iter().filter(|event| {
            let is_delete = event.r#type == EventType::Delete as i32;
            let filtered = if is_delete { self.no_delete } else { self.no_put };
            revision_of(event) >= self.next_revision && !filtered
        });
        let selected = selected.map(|event| Event {
            r#type: event.r#type,
            kv: event.kv.clone(),
            prev_kv: event.prev_kv.as_ref().filter(|_| self.prev_kv).cloned(),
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

    /// Tells the watcher's stream that it has all events up to the revision of the header.
    fn report_progress(&mut self, header: ResponseHeader) {
        if self.queue.needs_login() {
            // The client resumes each watcher from its own revision.
            self.send(&WatchResponse { header: Some(header), ..Default::default() }, Vec::new());
        }
        self.progress_requested = false;
        self.queue.progress_reached(self.watch_id, header.revision);
    }
}

pub(super) fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// A member's confirmation of a watch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Confirmation {
    pub(super) watch_id: i64,
    pub(super) revision: i64,
}

#[derive(Debug, Default)]
pub(super) struct Broadcast {
    pub(super) keys: WatchedRange,
    /// The first revision that was not broadcast yet.
    pub(super) next_revision: i64,
    /// `None` until the member of the current stream has confirmed the watch.
    pub(super) confirmation: Option<Confirmation>,
    /// The number of progress requests that the stream had carried before it carried the watch.
    pub(super) earlier_progress_requests: u64,
    watchers: BTreeMap<WatcherId, Watcher>,
    /// The watchers with `progress_requested`.
    awaiting_progress: BTreeSet<WatcherId>,
}

impl Broadcast {
    pub(super) fn new(keys: WatchedRange, next_revision: i64) -> Self {
        Self { keys, next_revision, ..Self::default() }
    }

    pub(super) fn watcher_count(&self) -> usize {
        self.watchers.len()
    }

    pub(super) fn awaits_progress(&self) -> bool {
        !self.awaiting_progress.is_empty()
    }

    /// Returns whether it has all events for watchers from this revision on. Until a member has
    /// confirmed the watch, it may still reject its start revision, so that must be the same.
    pub(super) fn can_serve(&self, next_revision: i64) -> bool {
        self.next_revision == next_revision
            || (self.confirmation.is_some() && self.next_revision < next_revision)
    }

    pub(super) fn add(&mut self, watcher: Watcher) {
        let id = watcher_id(&watcher.queue, watcher.watch_id);
        self.awaiting_progress.extend(watcher.progress_requested.then_some(id));
        self.watchers.insert(id, watcher);
    }

    pub(super) fn remove(&mut self, id: WatcherId) -> Option<Watcher> {
        self.awaiting_progress.remove(&id);
        self.watchers.remove(&id)
    }

    /// Takes the watchers of a broadcast that is not behind this one. It costs as much as the
    /// smaller of the two has watchers.
    pub(super) fn absorb(&mut self, mut other: Self) {
        if other.watchers.len() > self.watchers.len() {
            std::mem::swap(&mut self.watchers, &mut other.watchers);
            std::mem::swap(&mut self.awaiting_progress, &mut other.awaiting_progress);
        }
        other.watchers.into_values().for_each(|watcher| self.add(watcher));
    }

    /// Sends events, or a periodic notification of progress. Evicts watchers with a full queue.
    pub(super) fn send(&mut self, response: &WatchResponse) {
        let header = response.header.unwrap_or_default();
        let newest = response.events.iter().map(revision_of).max();
        let previous = self.next_revision;
        self.next_revision = previous.max(newest.unwrap_or(header.revision) + 1);
        self.watchers.retain(|id, watcher| {
            let events = watcher.filter_events(&response.events);
            let has_response = !events.is_empty() || (newest.is_none() && watcher.progress);
            if has_response && !watcher.queue.has_room() {
                watcher.next_revision = watcher.next_revision.max(previous);
                watcher.queue.evict(self.keys.clone(), watcher.clone());
                self.awaiting_progress.remove(id);
                return false;
            }
            watcher.next_revision = watcher.next_revision.max(self.next_revision);
            if has_response {
                watcher.send(response, events);
            }
            true
        });
    }

    /// Answers the requests for progress: all events up to the revision of the header are sent.
    pub(super) fn report_progress(&mut self, header: ResponseHeader) {
        self.next_revision = self.next_revision.max(header.revision + 1);
        for id in std::mem::take(&mut self.awaiting_progress) {
            self.watchers
                .get_mut(&id)
                .expect("the broadcast has this watcher")
                .report_progress(header);
        }
    }

    /// Cancels the watchers that the response concerns. Returns the others, which must join another
    /// broadcast because they only need revisions after a compaction.
    pub(super) fn cancel(self, response: &WatchResponse) -> Vec<Watcher> {
        let (needs_login, mut rejoining) =
            (pintle_api::asks_for_login(&response.cancel_reason), Vec::new());
        for mut watcher in self.watchers.into_values() {
            watcher.next_revision = watcher.next_revision.max(self.next_revision);
            if needs_login {
                let revision = watcher.next_revision - 1;
                watcher.queue.require_login();
                watcher.report_progress(ResponseHeader {
                    revision,
                    ..response.header.unwrap_or_default()
                });
            } else if (1..=watcher.next_revision).contains(&response.compact_revision) {
                rejoining.push(watcher);
            } else {
                // Sent even if the queue is full, because it is the last response for this watcher.
                watcher.send(response, Vec::new());
            }
        }
        rejoining
    }
}
