//! The detection of a stalled disk.
//!
//! The guarantee: a disk operation that takes longer than `--disk-stall-timeout` is reported while
//! it is in progress, and a pause of the whole process is not. A stall of the log is reported until
//! one of its syncs is shorter than that.
//!
//! A client's read that stalls continues on another thread. A large range whose reply has begun
//! fails with `Unavailable` instead, so that the client repeats it. A follower whose log is stalled
//! refuses snapshots, so that the leader need not keep its log in memory for it.
//!
//! An idle member notices a stall only at its next write, and a member that is starting logs none.
//! On file systems such as NFS, a probe on a client URL can be stuck for the whole stall.

use std::time::Duration;

use pintle_goformat::GoDuration;

use super::POLL_INTERVAL;
use crate::driver::Driver;
use crate::supervisor::DiskState;

/// The time for which a disk counts as slow after an operation has taken a quarter of the timeout.
const SLOW_TIME: Duration = Duration::from_secs(10);

/// Derives the state of a disk from regular looks at its oldest operation.
#[derive(Debug)]
struct StallDetector {
    timeout: Duration,
    /// The start and the age of the oldest operation at the previous look.
    previous: Option<(Duration, Duration)>,
    slow_until: Duration,
    is_stalled: bool,
}

impl StallDetector {
    fn new(timeout: Duration) -> Self {
        Self { timeout, previous: None, slow_until: Duration::ZERO, is_stalled: false }
    }

    /// Returns the state, given the start of the oldest operation in progress, and whether the raft
    /// loop counts its log as stalled. That alone begins no stall, because a pause causes it too.
    fn observe(
        &mut self,
        now: Duration,
        oldest: Option<Duration>,
        has_stalled_log: bool,
    ) -> DiskState {
        let current = oldest.map(|start| (start, now.saturating_sub(start)));
        // The age counts only if the operation is still there at the next look. After a pause of
        // the process it is old, but its thread has had no chance to end it.
        let previous = std::mem::replace(&mut self.previous, current);
        let confirmed = previous.filter(|(start, _)| Some(*start) == oldest);
        let age = confirmed.map_or(Duration::ZERO, |(_, age)| age);
        if age >= self.timeout / 4 && confirmed.is_some() {
            self.slow_until = now + SLOW_TIME;
        }
        // The raft loop needs a moment to report a sync that it has made itself.
        let has_just_ended = previous.is_some_and(|(_, age)| age >= self.timeout);
        let goes_on = self.is_stalled && (has_stalled_log || has_just_ended);
        self.is_stalled = age >= self.timeout || goes_on;
        match self.is_stalled {
            true => DiskState::Stalled,
            false if now < self.slow_until => DiskState::Slow,
            false => DiskState::Healthy,
        }
    }
}

/// Publishes the state of the disk if there is a timeout, and logs stalls. Its timer also steps the
/// supervisor, and keeps the clients of a thread served while that waits for the disk. Never
/// returns.
pub(crate) async fn watch_stalls(driver: &Driver, timeout: Option<Duration>) {
    let context = &driver.context;
    let mut detector = timeout.map(StallDetector::new);
    let mut stall = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        driver.take_over_blocked_runtime();
        context.supervise(|| driver.views());
        let Some(detector) = &mut detector else { continue };
        let (oldest, now) = (context.environment.disk.oldest_operation(), context.now());
        let start = oldest.as_ref().map(|operation| operation.start);
        let state = detector.observe(now, start, context.member_status.has_stalled_log.is_set());
        // Before the log lines, which may go to the same disk.
        context.member_status.set_disk_state(state);
        match (state, &stall, oldest) {
            (DiskState::Stalled, None, Some(operation)) => {
                context.metrics.disk_stalls.inc();
                tracing::warn!(
                    operation = operation.name,
                    path = %operation.path.display(),
                    took = %GoDuration::from_std(now.saturating_sub(operation.start)),
                    remedy = "check the volume of this path, and the kernel's log",
                    "disk is stalled"
                );
                stall = Some(operation);
            }
            (DiskState::Healthy | DiskState::Slow, Some(operation), _) => {
                let (path, took) = (operation.path.display(), now.saturating_sub(operation.start));
                tracing::info!(%path, took = %GoDuration::from_std(took), "disk stall has ended");
                stall = None;
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use DiskState::{Healthy, Slow, Stalled};

    /// Returns the changes of the state with their times, for looks at these times and operations
    /// from start to end. All times are in milliseconds.
    fn changes(
        looks: impl Iterator<Item = u64>,
        operations: &[(u64, u64)],
        are_syncs: bool,
    ) -> Vec<(u64, DiskState)> {
        let mut detector = StallDetector::new(Duration::from_secs(2));
        let states = looks.map(|now| {
            let oldest = operations.iter().find(|(start, end)| (*start..*end).contains(&now));
            let oldest = oldest.map(|(start, _)| Duration::from_millis(*start));
            let last = operations.iter().rfind(|(_, end)| *end < now);
            let has_stalled_log = are_syncs && last.is_some_and(|(start, end)| end - start >= 2000);
            (now, detector.observe(Duration::from_millis(now), oldest, has_stalled_log))
        });
        let mut states: Vec<_> = states.collect();
        states.dedup_by_key(|(_, state)| *state);
        states
    }

    #[test]
    fn a_stall_is_reported_while_it_lasts() {
        assert_eq!(
            changes((0..30_000).step_by(100), &[(1000, 9000)], false),
            [(0, Healthy), (1600, Slow), (3100, Stalled), (9100, Slow), (18_900, Healthy)]
        );
    }

    #[test]
    fn a_stall_of_the_log_lasts_until_a_sync_is_shorter_than_the_timeout() {
        let syncs = [(1000, 7000), (7200, 13_000), (14_000, 20_000), (21_000, 21_010)];
        assert_eq!(
            changes((0..40_000).step_by(100), &syncs, true),
            [(0, Healthy), (1600, Slow), (3100, Stalled), (21_100, Slow), (29_900, Healthy)]
        );
    }

    #[test]
    fn a_disk_that_is_always_busy_is_not_stalled() {
        let operations: Vec<_> = (0..100).map(|at| (at * 300, at * 300 + 300)).collect();
        assert_eq!(changes((0..30_000).step_by(100), &operations, true), [(0, Healthy)]);
    }

    #[test]
    fn a_pause_of_the_process_is_no_stall() {
        let looks = [0, 100, 60_000, 60_100].into_iter();
        assert_eq!(changes(looks, &[(99, 60_001)], true), [(0, Healthy)]);
    }
}
