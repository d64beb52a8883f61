//! The inbox of a stream. The publisher and the history reader add responses, the task of the
//! stream takes them.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;

use pintle_env::Unpoisoned as _;

use super::HistoryError;
use super::batch::{EventList, Selection};
use super::registry::WatcherHandle;

/// A response that is queued in an inbox.
#[derive(Debug)]
pub(super) struct QueuedResponse {
    pub(super) watch_id: i64,
    /// The serial number of the watcher, which differs from that of a later watcher with the same
    /// id. For the progress of a whole stream: the serial of its newest watcher at the time of the
    /// request.
    pub(super) serial: u64,
    pub(super) revision: i64,
    /// The number of events for this watcher.
    pub(super) matched: u32,
    pub(super) content: QueuedContent,
}

#[derive(Debug)]
pub(super) enum QueuedContent {
    /// Events and the watcher's selection. A span with more than the matched events also has
    /// those of other keys, which the stream leaves out.
    Events(EventList, Selection),
    Progress,
    Compacted,
}

#[derive(Debug, Default)]
pub(super) struct Inbox {
    inbox: Mutex<InboxState>,
}

#[derive(Debug, Default)]
pub(super) struct InboxState {
    /// Whether the stream has progress requests that it could not answer yet.
    pub(super) awaits_progress: bool,
    /// Whether a watcher has become synced since the stream has last tried to answer them.
    pub(super) has_newly_synced: bool,
    items: VecDeque<QueuedResponse>,
    bytes: usize,
    /// Watchers that receive nothing more until the stream has taken the responses.
    waiting: Vec<WatcherHandle>,
    waker: Option<Waker>,
    /// True if the history reader took the waker. It counts such streams until they are polled.
    is_paced: bool,
    /// The error that ended the stream.
    failure: Option<HistoryError>,
}

/// The limits of an inbox.
#[derive(Debug, Clone, Copy)]
pub(super) struct InboxLimits {
    pub(super) items: usize,
    pub(super) bytes: usize,
    /// At this size, unsynced watchers of the stream receive no more events.
    pub(super) unsynced_bytes: usize,
}

/// The result of adding a response to an inbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PushResult {
    Refused,
    /// The response was accepted, but unsynced watchers receive no more until the inbox is emptied.
    AcceptedLast,
    Accepted,
}

impl Inbox {
    pub(super) fn lock(&self) -> MutexGuard<'_, InboxState> {
        self.inbox.lock().unpoisoned()
    }
}

impl InboxState {
    /// Adds a response if there is room; an empty inbox accepts any size. `bytes` is the size of
    /// its list of events. If several watchers of the stream receive the same list one after
    /// another, it counts once and all get it. Otherwise each would have to read it again.
    pub(super) fn push(
        &mut self,
        item: QueuedResponse,
        bytes: usize,
        limits: InboxLimits,
    ) -> PushResult {
        let is_same_list = self.ends_with(&item.content);
        let bytes = if is_same_list { 0 } else { bytes };
        let full =
            self.items.len() >= limits.items || self.bytes.saturating_add(bytes) > limits.bytes;
        if full && !is_same_list && !self.items.is_empty() {
            return PushResult::Refused;
        }
        self.bytes += bytes;
        self.items.push_back(item);
        let enough = self.bytes >= limits.unsynced_bytes || self.items.len() >= limits.items;
        if enough { PushResult::AcceptedLast } else { PushResult::Accepted }
    }

    fn ends_with(&self, content: &QueuedContent) -> bool {
        match (self.items.back().map(|last| &last.content), content) {
            (Some(QueuedContent::Events(last, _)), QueuedContent::Events(next, _)) => {
                Arc::ptr_eq(last, next)
            }
            _ => false,
        }
    }

    /// Adds a small response regardless of the limits.
    pub(super) fn push_unbounded(&mut self, item: QueuedResponse) {
        self.items.push_back(item);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Registers a watcher that waits until the responses are taken.
    pub(super) fn add_waiting(&mut self, watcher: WatcherHandle) {
        self.waiting.push(watcher);
    }

    pub(super) fn fail(&mut self, error: HistoryError) {
        self.failure.get_or_insert(error);
    }

    pub(super) fn failure(&self) -> Option<&HistoryError> {
        self.failure.as_ref()
    }

    /// Returns the waker of the stream, if it is waiting.
    pub(super) fn take_waker(&mut self) -> Option<Waker> {
        self.waker.take()
    }

    /// Like [`InboxState::take_waker`], for the history reader.
    pub(super) fn take_paced_waker(&mut self) -> Option<Waker> {
        let waker = self.waker.take();
        self.is_paced |= waker.is_some();
        waker
    }

    /// Returns true, once, if the history reader has to be told of this poll.
    pub(super) fn take_paced(&mut self) -> bool {
        std::mem::take(&mut self.is_paced)
    }

    /// Moves the queued responses to `empty` and the waiting watchers to `waiting`. If there are no
    /// responses, stores `waker` and returns false.
    pub(super) fn take(
        &mut self,
        empty: &mut VecDeque<QueuedResponse>,
        waiting: &mut Vec<WatcherHandle>,
        waker: &Waker,
    ) -> bool {
        if self.items.is_empty() {
            match &mut self.waker {
                Some(old) => old.clone_from(waker),
                None => self.waker = Some(waker.clone()),
            }
            return false;
        }
        // Frees the memory of a large burst when it is no longer needed.
        if self.items.len() < empty.capacity() / 4 {
            empty.shrink_to(2 * self.items.len());
        }
        std::mem::swap(&mut self.items, empty);
        waiting.append(&mut self.waiting);
        self.bytes = 0;
        true
    }

    pub(super) fn matched(&self) -> u64 {
        self.items.iter().map(|item| u64::from(item.matched)).sum()
    }
}
