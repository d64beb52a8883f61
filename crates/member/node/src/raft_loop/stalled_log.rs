//! The end of a stall of the log.
//!
//! The guarantee: after a sync has stalled, the log counts as stalled until a sync is shorter than
//! `--disk-stall-timeout`. So a member whose every sync stalls does not seem healthy at the start
//! of each one. An idle member makes such a sync by itself.

use std::time::Duration;

/// The state of the log between its syncs.
#[derive(Debug, Default)]
pub(super) struct StalledLog {
    /// Set while the last sync has stalled: the time at which an idle member tries another one.
    probe_at: Option<Duration>,
}

impl StalledLog {
    /// Notes the end of a sync. `was_probe` says that no write has waited for it.
    pub(super) fn note_sync(
        &mut self,
        now: Duration,
        took: Duration,
        timeout: Duration,
        was_probe: bool,
    ) {
        // A write that arrives during a probe waits for two syncs, so probes that fail are rare.
        let pause = if was_probe { timeout * 5 } else { timeout / 4 };
        self.probe_at = (took >= timeout).then_some(now + pause);
    }

    /// Returns whether the last sync has stalled.
    pub(super) fn is_stalled(&self) -> bool {
        self.probe_at.is_some()
    }

    pub(super) fn is_probe_due(&self, now: Duration) -> bool {
        self.probe_at.is_some_and(|at| at <= now)
    }
}
