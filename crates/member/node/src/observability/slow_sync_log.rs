//! The warnings that name the disk as the cause of slow requests.

use std::time::Duration;

use pintle_goformat::GoDuration;

use crate::observability::cpu_throttling::CpuThrottling;

/// A write can wait for two syncs, and is logged as slow after 300 ms by default.
const SLOW_SYNC: Duration = Duration::from_millis(100);
/// etcd logs each sync that takes longer, and runbooks search for that line.
const VERY_SLOW_SYNC: Duration = Duration::from_secs(1);
/// The shortest time between two warnings.
const INTERVAL: Duration = Duration::from_secs(60);

/// The recent syncs of the log, as far as they decide on a warning.
#[derive(Debug, Default)]
pub(crate) struct SlowSyncLog {
    was_slow: bool,
    silent_until: Duration,
}

impl SlowSyncLog {
    /// Notes a sync that has just ended, and logs the warning if it is due.
    pub(crate) fn record(&mut self, now: Duration, took: Duration, throttling: &CpuThrottling) {
        if took > VERY_SLOW_SYNC {
            let cause = throttling.cause_of(took);
            tracing::warn!(
                took = %GoDuration::from_std(took),
                "expected-duration" = %GoDuration::from_std(VERY_SLOW_SYNC),
                cause,
                "slow fdatasync"
            );
        }
        if !self.is_due(now, took) {
            return;
        }
        if let Some(cause) = throttling.cause_of(took) {
            tracing::warn!(
                took = %GoDuration::from_std(took),
                "expected-duration" = %GoDuration::from_std(SLOW_SYNC),
                cause,
                "log syncs end late"
            );
        } else {
            tracing::warn!(
                took = %GoDuration::from_std(took),
                "expected-duration" = %GoDuration::from_std(SLOW_SYNC),
                remedy = "check the load of the disk, or move the log to a faster one (--wal-dir)",
                "disk is slow; requests wait for syncs of the log"
            );
        }
    }

    /// A single slow sync does not count, because the whole process may have been paused.
    fn is_due(&mut self, now: Duration, took: Duration) -> bool {
        let is_slow = took > SLOW_SYNC;
        let was_slow = std::mem::replace(&mut self.was_slow, is_slow);
        let is_due = is_slow && was_slow && now >= self.silent_until;
        if is_due {
            self.silent_until = now + INTERVAL;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_syncs_in_a_row_cause_one_warning_a_minute() {
        let mut log = SlowSyncLog::default();
        let warned = (0..100).filter(|second| {
            let took_ms = if *second == 3 || *second >= 10 { 300 } else { 5 };
            log.is_due(Duration::from_secs(*second), Duration::from_millis(took_ms))
        });
        assert_eq!(warned.collect::<Vec<_>>(), [11, 71]);
    }
}
