//! Automatic compaction: decides when to compact, and to which revision. The caller passes the
//! time.

use std::collections::VecDeque;
use std::time::Duration;

use crate::AutoCompaction;

const HOUR: Duration = Duration::from_secs(3600);
/// Time between two checks in revision mode.
const REVISION_INTERVAL: Duration = Duration::from_secs(300);

/// Decides when to compact. Every member has one, but only the leader compacts.
///
/// Members record revisions whether they lead or not, as in etcd: a new leader then knows which
/// revision is older than the period, and keeps the same history as the leader before it.
#[derive(Debug)]
pub(crate) struct AutoCompactor {
    mode: AutoCompaction,
    /// The current revision at each check, the oldest first (periodic mode).
    recorded_revisions: VecDeque<i64>,
    next_check: Duration,
    /// Time of the last compaction by this member, or of its start.
    last_success: Duration,
    /// Revision of that compaction; zero before the first one.
    last_revision: i64,
}

impl AutoCompactor {
    pub(crate) fn new(mode: AutoCompaction, now: Duration) -> Self {
        let next_check = match mode {
            AutoCompaction::Off => Duration::MAX,
            AutoCompaction::Periodic(_) => now,
            AutoCompaction::Revision(_) => now + REVISION_INTERVAL,
        };
        Self {
            mode,
            recorded_revisions: VecDeque::new(),
            next_check,
            last_success: now,
            last_revision: 0,
        }
    }

    /// Returns the revision to compact to now, if a compaction is due and this member leads. It is
    /// returned again at each check until [`AutoCompactor::compaction_succeeded`] is called.
    pub(crate) fn tick(&mut self, now: Duration, current: i64, leads: bool) -> Option<i64> {
        if now < self.next_check {
            return None;
        }
        let target = match self.mode {
            AutoCompaction::Off => None,
            AutoCompaction::Periodic(period) => self.tick_periodic(now, current, period),
            AutoCompaction::Revision(keep) => {
                self.next_check = now + REVISION_INTERVAL;
                Some(current - keep).filter(|target| *target > 0)
            }
        };
        target.filter(|target| leads && *target != self.last_revision)
    }

    fn tick_periodic(&mut self, now: Duration, current: i64, period: Duration) -> Option<i64> {
        let interval = period.min(HOUR);
        let check_interval = interval / 10;
        self.next_check = now + check_interval;
        let oldest = self.recorded_revisions.front().copied();
        let checks_per_period =
            period.as_nanos().checked_div(check_interval.as_nanos()).unwrap_or(0);
        self.recorded_revisions.push_back(current);
        if self.recorded_revisions.len() as u128 > checks_per_period + 1 {
            self.recorded_revisions.pop_front();
        }
        // The first compaction waits for a whole period, as no older revision is recorded.
        let wait = if self.last_revision == 0 { period } else { interval };
        oldest.filter(|_| now.saturating_sub(self.last_success) >= wait)
    }

    /// The configured mode.
    pub(crate) fn mode(&self) -> AutoCompaction {
        self.mode
    }

    /// Records that the keys are compacted to `revision`, by this member or another one.
    pub(crate) fn compaction_succeeded(&mut self, now: Duration, revision: i64) {
        self.last_success = now;
        self.last_revision = revision;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(mode: AutoCompaction, step: Duration, steps: u32) -> Vec<(u64, i64)> {
        let mut compactor = AutoCompactor::new(mode, Duration::ZERO);
        let mut done = Vec::new();
        for number in 0..steps {
            let now = step * number;
            if let Some(revision) = compactor.tick(now, i64::from(number) + 1, true) {
                compactor.compaction_succeeded(now, revision);
                done.push((now.as_secs() / 60, revision));
            }
        }
        done
    }

    #[test]
    fn off_never_compacts() {
        assert_eq!(run(AutoCompaction::Off, HOUR, 1000), []);
    }

    #[test]
    fn periodic_keeps_one_period_of_history() {
        // One revision and one check per minute, and a retention of ten minutes.
        let minute = Duration::from_secs(60);
        let done = run(AutoCompaction::Periodic(minute * 10), minute, 41);
        assert_eq!(done, [(10, 1), (20, 10), (30, 20), (40, 30)]);
    }

    #[test]
    fn long_periods_compact_every_hour() {
        let minute = Duration::from_secs(60);
        let done = run(AutoCompaction::Periodic(HOUR * 3), minute, 60 * 6);
        assert_eq!(done.iter().map(|(at, _)| at / 60).collect::<Vec<_>>(), [3, 4, 5]);
    }

    #[test]
    fn revision_mode_keeps_a_count_of_revisions() {
        let minute = Duration::from_secs(60);
        let done = run(AutoCompaction::Revision(3), minute, 16);
        assert_eq!(done, [(5, 3), (10, 8), (15, 13)]);
    }

    /// Runs three members for `minutes`, with one revision per minute. `leader` returns the member
    /// that leads in a given minute. Returns minute and revision of all compactions.
    fn run_cluster(
        period: Duration,
        minutes: u32,
        leader: impl Fn(u32) -> usize,
    ) -> Vec<(u32, i64)> {
        let minute = Duration::from_secs(60);
        let compactor = || AutoCompactor::new(AutoCompaction::Periodic(period), Duration::ZERO);
        let mut members = [compactor(), compactor(), compactor()];
        let mut done = Vec::new();
        for number in 0..minutes {
            let (now, current) = (minute * number, i64::from(number) + 1);
            for (member, compactor) in members.iter_mut().enumerate() {
                let leads = leader(number) == member;
                let Some(revision) = compactor.tick(now, current, leads) else { continue };
                compactor.compaction_succeeded(now, revision);
                done.push((number, revision));
            }
        }
        done
    }

    #[test]
    fn new_leaders_keep_the_same_history() {
        let period = Duration::from_secs(600);
        let steady = run_cluster(period, 41, |_| 0);
        assert_eq!(steady, [(10, 1), (20, 10), (30, 20), (40, 30)]);
        // Each member has recorded all revisions, so it compacts at its first check as leader.
        let changing = run_cluster(period, 41, |minute| minute as usize / 13 % 3);
        assert_eq!(changing, [(10, 1), (13, 3), (23, 13), (26, 16), (36, 26), (39, 29)]);
        let often = run_cluster(period, 200, |minute| minute as usize % 3);
        assert!(often.len() > 10);
        assert!(often.iter().all(|(minute, revision)| i64::from(*minute) + 1 - revision >= 10));
    }

    #[test]
    fn a_restarted_member_waits_a_whole_period() {
        let minute = Duration::from_secs(60);
        let mut compactor = AutoCompactor::new(AutoCompaction::Periodic(minute * 10), minute * 100);
        let due = (100..120).find_map(|number| {
            let revision = compactor.tick(minute * number, i64::from(number), true)?;
            Some((number, revision))
        });
        assert_eq!(due, Some((110, 100)));
    }

    #[test]
    fn a_failed_compaction_is_retried_at_the_next_check() {
        let minute = Duration::from_secs(60);
        let mut compactor =
            AutoCompactor::new(AutoCompaction::Periodic(minute * 10), Duration::ZERO);
        let mut tried = Vec::new();
        for number in 0..25 {
            let now = minute * number;
            let Some(revision) = compactor.tick(now, i64::from(number) + 1, true) else { continue };
            tried.push((number, revision));
            if tried.len() == 3 {
                compactor.compaction_succeeded(now, revision);
            }
        }
        assert_eq!(tried, [(10, 1), (11, 1), (12, 2), (22, 12), (23, 13), (24, 14)]);
    }
}
