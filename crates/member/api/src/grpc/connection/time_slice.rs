//! The time for which a connection may work before the other connections of its thread do.

use std::time::Duration;

use tokio::time::Instant;

/// Several hundred small calls fit into this, so they still share their system calls and syncs.
const DURATION: Duration = Duration::from_millis(2);
/// The clock is read after this many frames or polls of calls. Most time slices have fewer.
const WORK_PER_CHECK: u32 = 16;

/// A time slice. Its time counts from the first check.
#[derive(Debug, Default)]
pub(super) struct TimeSlice {
    work: u32,
    first_check: Option<Instant>,
    has_ended: bool,
}

impl TimeSlice {
    /// Counts a frame that was processed, or a call that was polled.
    pub(super) fn count_work(&mut self) {
        self.work += 1;
        if self.work.is_multiple_of(WORK_PER_CHECK) {
            let now = Instant::now();
            self.has_ended = now - *self.first_check.get_or_insert(now) >= DURATION;
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended
    }
}
