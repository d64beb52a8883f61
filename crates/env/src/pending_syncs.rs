//! The syncs of real files that have not returned yet. A histogram of durations cannot show a disk
//! that hangs, because it counts a sync at its end.

use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::{Clock as _, RealClock};

static CLOCK: LazyLock<RealClock> = LazyLock::new(RealClock::new);
static START_TIMES: Mutex<Vec<Duration>> = Mutex::new(Vec::new());

fn start_times() -> MutexGuard<'static, Vec<Duration>> {
    START_TIMES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs a sync, which counts as pending meanwhile.
pub(crate) fn track<T>(sync: impl FnOnce() -> T) -> T {
    let start = CLOCK.now();
    start_times().push(start);
    let result = sync();
    let mut times = start_times();
    if let Some(at) = times.iter().position(|time| *time == start) {
        times.swap_remove(at);
    }
    result
}

/// Returns the age of the oldest sync of a file that this process waits for; zero if there is none.
pub fn pending_sync_age() -> Duration {
    start_times().iter().min().map_or(Duration::ZERO, |start| CLOCK.now().saturating_sub(*start))
}
