//! The queue of responses between the broadcasts and the watch stream of a client.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use pintle_env::Unpoisoned as _;
use tokio::sync::Notify;

use super::broadcast::{WatchedRange, Watcher};

/// The maximum memory of the queued responses.
const MAX_BYTES: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct ResponseQueue {
    content: Mutex<QueuedResponses>,
    pub(super) filled: Notify,
}

#[derive(Debug, Default)]
struct QueuedResponses {
    responses: VecDeque<Bytes>,
    bytes: usize,
    /// By their watch ids.
    evicted: BTreeMap<i64, (WatchedRange, Watcher)>,
    /// Watch ids and revisions of watchers that have answered a progress request.
    reached: Vec<(i64, i64)>,
    needs_login: bool,
}

impl ResponseQueue {
    fn content(&self) -> MutexGuard<'_, QueuedResponses> {
        self.content.lock().unpoisoned()
    }

    /// Returns whether the queue accepts another response. An empty queue always does.
    pub(super) fn has_room(&self) -> bool {
        let content = self.content();
        content.bytes + content.responses.len() * size_of::<Bytes>() < MAX_BYTES
    }

    pub(super) fn put(&self, response: Bytes) {
        let mut content = self.content();
        content.bytes += response.len();
        content.responses.push_back(response);
        drop(content);
        self.filled.notify_one();
    }

    pub(super) fn take(&self) -> Option<Bytes> {
        let mut content = self.content();
        let response = content.responses.pop_front()?;
        content.bytes -= response.len();
        Some(response)
    }

    /// Makes the stream end so that its client logs in again.
    pub(super) fn require_login(&self) {
        self.content().needs_login = true;
        self.filled.notify_one();
    }

    pub(super) fn needs_login(&self) -> bool {
        self.content().needs_login
    }

    /// Records that a watcher has received all events up to a revision, as requested by its client.
    pub(super) fn progress_reached(&self, watch_id: i64, revision: i64) {
        self.content().reached.push((watch_id, revision));
        self.filled.notify_one();
    }

    pub(super) fn take_progress(&self) -> Vec<(i64, i64)> {
        std::mem::take(&mut self.content().reached)
    }

    /// Requests the progress of an evicted watcher. It is determined after the watcher has rejoined
    /// a broadcast.
    pub(super) fn request_evicted_progress(&self, watch_id: i64) {
        if let Some((_, watcher)) = self.content().evicted.get_mut(&watch_id) {
            watcher.progress_requested = true;
        }
    }

    /// Records a watcher that was removed from its broadcast because the queue was full. The watch
    /// stream must add it again.
    pub(super) fn evict(&self, keys: WatchedRange, watcher: Watcher) {
        self.content().evicted.insert(watcher.watch_id, (keys, watcher));
        self.filled.notify_one();
    }

    pub(super) fn take_evicted(&self) -> impl Iterator<Item = (WatchedRange, Watcher)> + use<> {
        std::mem::take(&mut self.content().evicted).into_values()
    }

    /// Removes an evicted watcher, so that it does not rejoin.
    pub(super) fn remove_evicted(&self, watch_id: i64) {
        self.content().evicted.remove(&watch_id);
    }
}
