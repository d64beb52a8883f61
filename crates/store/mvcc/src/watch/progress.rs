//! Progress notifications, which tell a client that it has received all events up to a revision.

use std::ops::RangeBounds;
use std::time::Duration;

use super::WatchStream;
use super::inbox::{PushResult, QueuedContent, QueuedResponse};

/// The watch id for the progress of a whole stream (etcd: `InvalidWatchID`).
pub(super) const STREAM_PROGRESS_ID: i64 = -1;

/// The timer for periodic progress notifications.
#[derive(Debug)]
pub(super) struct ProgressTimer {
    interval: Duration,
    next_at: Duration,
}

impl WatchStream {
    /// Answers a progress request with a notification behind the events that it covers, as soon as
    /// all watchers are synced. As in etcd, there is no answer if the stream has no watcher, or one
    /// that starts in the future.
    pub fn request_progress(&mut self) {
        self.progress_requests = self.progress_requests.saturating_add(1);
        self.answer_progress_requests();
    }

    pub(super) fn answer_progress_requests(&mut self) {
        if self.progress_requests == 0 {
            return;
        }
        // This is set first, so that no watcher becomes synced unnoticed.
        self.inbox.lock().awaits_progress = true;
        while self.progress_requests > 0 {
            if !self.watchers.is_empty() && !self.queue_progress(STREAM_PROGRESS_ID, ..) {
                return;
            }
            self.progress_requests -= 1;
        }
        self.inbox.lock().awaits_progress = false;
    }

    /// Enables periodic progress notifications, see [`WatchStream::tick_progress`]. The caller adds
    /// jitter to `interval`, so that streams do not all send at once.
    pub fn start_progress(&mut self, now: Duration, interval: Duration) {
        self.progress_timer =
            Some(ProgressTimer { interval, next_at: now.saturating_add(interval) });
    }

    /// If the timer has expired at `now`, sends progress to each synced watcher that asked for it
    /// and has received no events since the last time. Returns the next expiry.
    pub fn tick_progress(&mut self, now: Duration) -> Option<Duration> {
        let progress_timer = self.progress_timer.as_mut()?;
        if now < progress_timer.next_at {
            return Some(progress_timer.next_at);
        }
        progress_timer.next_at = now.saturating_add(progress_timer.interval);
        let next_at = progress_timer.next_at;
        let mut idle = Vec::new();
        for (watch_id, watcher) in &mut self.watchers {
            if let Some(progress_due) = &mut watcher.progress_due
                && std::mem::replace(progress_due, true)
            {
                idle.push(*watch_id);
            }
        }
        for watch_id in idle {
            self.queue_progress(watch_id, watch_id..=watch_id);
        }
        Some(next_at)
    }

    /// Queues a notification for `watch_id` if all `watch_ids` are past their start revision.
    /// Returns false if it is too early for that: one of them is unsynced, or the inbox is full.
    fn queue_progress(&self, watch_id: i64, watch_ids: impl RangeBounds<i64>) -> bool {
        // Nothing can be published while the registry is locked, so all events up to the revision
        // are in the inbox.
        let registry = self.hub.registry();
        let revision = registry.published;
        for (_, entry) in self.watchers.range(watch_ids) {
            if entry.start_revision > revision {
                return true;
            }
            if !registry.is_synced(entry.handle) {
                return false;
            }
        }
        let serial = match self.watchers.get(&watch_id) {
            Some(entry) if watch_id != STREAM_PROGRESS_ID => entry.watcher.serial,
            _ => registry.last_serial(),
        };
        let mut inbox = self.inbox.lock();
        let item = QueuedResponse {
            watch_id,
            serial,
            revision,
            matched: 0,
            content: QueuedContent::Progress,
        };
        let pushed = inbox.push(item, 0, self.hub.limits());
        let waker = inbox.take_waker();
        drop(inbox);
        drop(registry);
        if let Some(waker) = waker {
            waker.wake();
        }
        pushed != PushResult::Refused
    }
}
