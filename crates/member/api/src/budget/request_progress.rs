//! Tells whether the client of a large request sends quickly, slowly, or not at all.
//!
//! The requests of one connection share a link, and a client may send them in any order. So their
//! progress is added up.

use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// A connection is slow if it sends less than [`MIN_PROGRESS_BYTES`] in this time.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
const MIN_PROGRESS_BYTES: u64 = 256 << 10;

/// The large requests of one connection so far.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    pub(super) requests: AtomicU64,
    pub(super) bytes: AtomicU64,
    /// The part of the bytes that has arrived after the calls have left the queue.
    pub(super) admitted_bytes: AtomicU64,
    /// The bytes that the admitted ones have announced and not delivered yet.
    pub(super) awaited_bytes: AtomicUsize,
    /// The most bytes that one of them has delivered.
    pub(super) largest_bytes: AtomicUsize,
}

/// The progress of a call whose client may send.
pub(super) struct Progress {
    /// The time at which the call was admitted.
    pub(super) since: Instant,
    /// The count of bytes that the connection must reach by the next check.
    due_bytes: u64,
    check: Pin<Box<Sleep>>,
    /// The count of all bytes at the last check.
    checked_bytes: u64,
    /// The count of the bytes of admitted calls at the last check.
    checked_admitted_bytes: u64,
    /// The intervals without any bytes since an admitted call has last delivered some. They are
    /// counted and not timed, so that a pause of the member is not blamed on the client.
    idle_intervals: u32,
    /// The count of requests when these intervals began.
    requests_before: u64,
}

impl Progress {
    pub(super) fn new() -> Self {
        Self {
            since: Instant::now(),
            due_bytes: 0,
            check: Box::pin(sleep(PROGRESS_INTERVAL)),
            checked_bytes: 0,
            checked_admitted_bytes: 0,
            idle_intervals: 0,
            requests_before: 0,
        }
    }

    /// Ready at the end of each interval in which the connection was slow, with the time for which
    /// it has been idle. The task is woken for the next check in either case.
    pub(super) fn poll_slow(
        &mut self,
        cx: &mut Context<'_>,
        arrivals: &Arrivals,
    ) -> Poll<Duration> {
        let bytes = arrivals.bytes.load(Relaxed);
        if bytes >= self.due_bytes {
            self.due_bytes = bytes + MIN_PROGRESS_BYTES;
            self.check.as_mut().reset(Instant::now() + PROGRESS_INTERVAL);
        }
        ready!(self.check.as_mut().poll(cx));
        self.check.as_mut().reset(Instant::now() + PROGRESS_INTERVAL);
        let _ = self.check.as_mut().poll(cx);

        let admitted = arrivals.admitted_bytes.load(Relaxed);
        if admitted != self.checked_admitted_bytes {
            self.idle_intervals = 0;
        }
        if self.idle_intervals == 0 {
            self.requests_before = arrivals.requests.load(Relaxed);
        }
        // The first parts of waiting calls can fill a slow link, but prove nothing about this call.
        if bytes == self.checked_bytes {
            self.idle_intervals = self.idle_intervals.saturating_add(1);
        }
        (self.checked_bytes, self.checked_admitted_bytes) = (bytes, admitted);
        Poll::Ready(PROGRESS_INTERVAL * self.idle_intervals)
    }

    /// Returns whether the connection has begun other requests while it was idle for this one. Then
    /// its client has not merely paused.
    pub(super) fn has_new_requests(&self, arrivals: &Arrivals) -> bool {
        arrivals.requests.load(Relaxed) != self.requests_before
    }
}
