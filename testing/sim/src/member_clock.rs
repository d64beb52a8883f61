//! The clock of a simulated member.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use pintle_env::{Clock, ManualClock};

/// The wall-clock time at which simulations with the v2 API begin, in 2027. Its nodes are permanent
/// if they expire before 2000.
pub(crate) const WALL_CLOCK_START: Duration = Duration::from_secs(1_798_761_600);

/// A clock whose wall-clock time may differ from its monotonic time. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct MemberClock {
    pub(crate) monotonic: ManualClock,
    /// Wall-clock time minus monotonic time.
    difference_micros: Arc<AtomicU64>,
}

impl MemberClock {
    pub(crate) fn new(monotonic: ManualClock, difference: Duration) -> Self {
        let clock = Self { monotonic, ..Self::default() };
        clock.set_difference(difference);
        clock
    }

    pub(crate) fn set_difference(&self, difference: Duration) {
        self.difference_micros.store(difference.as_micros() as u64, Ordering::Relaxed);
    }
}

impl Clock for MemberClock {
    fn now(&self) -> Duration {
        self.monotonic.now()
    }

    fn unix(&self) -> Duration {
        self.now() + Duration::from_micros(self.difference_micros.load(Ordering::Relaxed))
    }
}
