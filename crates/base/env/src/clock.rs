use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// A source of time. Leases, timeouts and ticks use [`Clock::now`], which never goes backwards.
pub trait Clock: Send + Sync + std::fmt::Debug {
    /// Returns the monotonic time since an arbitrary, fixed point.
    fn now(&self) -> Duration;
    /// Returns the wall-clock time since the Unix epoch. It may jump, so it is only for ids and
    /// logs.
    fn unix(&self) -> Duration;
}

/// The clock of the operating system.
#[derive(Debug, Clone)]
pub struct RealClock {
    start: Instant,
}

impl RealClock {
    /// Creates a clock whose [`Clock::now`] starts at 0.
    #[expect(clippy::disallowed_methods, reason = "the only place that reads the real clock")]
    pub fn new() -> Self {
        Self { start: Instant::now() }
    }
}

impl Default for RealClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for RealClock {
    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    #[expect(clippy::disallowed_methods, reason = "the only place that reads the real clock")]
    fn unix(&self) -> Duration {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
    }
}

/// A clock for tests that changes only with [`ManualClock::advance`]. Clones share the time.
#[derive(Debug, Clone, Default)]
pub struct ManualClock {
    micros: Arc<AtomicU64>,
}

impl ManualClock {
    /// Moves the time forward.
    pub fn advance(&self, by: Duration) {
        let micros = u64::try_from(by.as_micros()).unwrap_or(u64::MAX);
        self.micros.fetch_add(micros, Ordering::Relaxed);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Duration {
        Duration::from_micros(self.micros.load(Ordering::Relaxed))
    }

    fn unix(&self) -> Duration {
        self.now()
    }
}

/// Returns a time of a clock in nanoseconds, as atomic integers store it.
pub fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
