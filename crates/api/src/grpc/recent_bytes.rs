//! A count of the bytes that have just arrived.

use std::time::Duration;

use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_millis(250);

/// The bytes of the quarter to half of a second before the last ones arrived.
#[derive(Debug)]
pub(super) struct RecentBytes {
    interval_start: Instant,
    previous: usize,
    current: usize,
}

impl RecentBytes {
    pub(super) fn new(now: Instant) -> Self {
        Self { interval_start: now, previous: 0, current: 0 }
    }

    pub(super) fn add(&mut self, now: Instant, bytes: usize) {
        let age = now.duration_since(self.interval_start);
        if age >= INTERVAL {
            let previous = if age < INTERVAL * 2 { self.current } else { 0 };
            *self = Self { interval_start: now, previous, current: 0 };
        }
        self.current += bytes;
    }

    pub(super) fn bytes(&self) -> usize {
        self.previous + self.current
    }
}
