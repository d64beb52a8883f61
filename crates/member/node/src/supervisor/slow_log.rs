//! The evidence that the disk of a leader is slow or stalled, and those of the others are not.
//!
//! The guarantee: while clients write, a leader whose syncs take at least 50 ms, and four times as
//! long as a quorum of the other voters needs to acknowledge the same entries, hands over within
//! 5 s. If the others are about as slow, or have stalled a moment later, it keeps leading.
//!
//! If that quorum needs voters that the leader's entries do not reach, these may be down, or may
//! still reach the others. A leader then mutes itself until the others have tried an election, as
//! etcd's does for the whole sync. They elect a successor if they can, and otherwise it goes on.
//! If all acknowledge its entries but do not reach each other, it is mute too, from the time at
//! which one sync has taken an election timeout.
//!
//! Acknowledgements are part of etcd's protocol, so this also works if the others run etcd. Their
//! time includes the round trip, which only makes the leader look better.
//!
//! With the default election timeout, a leader becomes mute 250 ms into the sync if the quorum
//! needs a voter that has stopped answering. If the election fails, it serves reads and renewals
//! for 2.5 s before it tries again. Without `--pre-vote`, it is mute for the whole stall.
//!
//! A leader does not wait for a report of a cut between its followers, because each failover for a
//! stalled log would then take about a second longer than with etcd.

use std::collections::BTreeSet;
use std::time::Duration;

use super::TRANSFER_PAUSE;

/// A shorter sync is never slow.
const MIN_SLOW_SYNC: Duration = Duration::from_millis(50);
/// A sync is slow if it takes this many times as long as the acknowledgements of the others.
const SLOW_FACTOR: u32 = 4;
/// The number of slow syncs in a row, and the time that they must span, before a transfer.
const MIN_SLOW_SAMPLES: u32 = 3;
const MIN_SLOW_TIME: Duration = Duration::from_secs(2);

/// Returns whether a member with such syncs might hand over as the leader, beside members with
/// `others`. It errs by a factor of two towards yes, since averages vary.
pub(super) fn may_look_slow(sync: Duration, others: Duration) -> bool {
    sync.saturating_mul(2) >= MIN_SLOW_SYNC.max(others * SLOW_FACTOR)
}

/// The last log index of a leader, and the indexes that are synced.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogPositions {
    pub(crate) last: u64,
    pub(crate) own: u64,
    /// The highest index that a quorum has acknowledged without the leader.
    pub(crate) acknowledged: u64,
    /// The same if silent voters count as having the longest log.
    pub(crate) others: u64,
}

/// An entry whose way to the disks is being timed.
#[derive(Debug, Clone, Copy)]
struct Sample {
    index: u64,
    appended: Duration,
    /// The time that the others have needed, once they have the entry.
    others: Option<Duration>,
}

/// The durations that have shown that the leader is slow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SlowSync {
    pub(crate) own: Duration,
    pub(crate) others: Duration,
}

/// The result of a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Finding {
    /// Another entry must show whether the disks of the others still work.
    NeedsProbe,
    /// The others must try an election. A probe would only cost this member another slow sync.
    Muted,
    SlowLog(SlowSync),
    StalledLog(SlowSync),
    /// The others have synced an entry that was appended after an operation on any file stalled.
    StalledDisk,
}

/// Compares the syncs of a leader with the acknowledgements of the others, one entry at a time.
#[derive(Debug, Default)]
pub(super) struct SyncComparison {
    /// The election timeout.
    stall: Duration,
    last_index: u64,
    /// The index that this member has synced, and the time since which it has.
    synced_index: u64,
    synced_at: Duration,
    /// The entry that is being timed, and the newest one after it, which is timed next.
    sample: Option<Sample>,
    next_sample: Option<Sample>,
    /// The index of the probe for the sample, once its sync has stalled.
    probe_index: Option<u64>,
    /// The start of the slow samples in a row, and their number.
    slow: Option<(Duration, u32)>,
    /// The index of the first entry after any file has stalled.
    first_in_stall: Option<u64>,
    /// The earliest time for the next probe that appends such an entry. If all disks are slow, the
    /// sync of each probe would otherwise count as a stall, and cause the next probe.
    next_probe: Duration,
    /// Set while each step finds that this leader must be mute.
    muting: Option<Muting>,
}

/// The progress of the election that the others try while this leader is mute.
#[derive(Debug, Default)]
struct Muting {
    /// The members that have sent a pre-vote since this leader is mute.
    candidates: BTreeSet<u64>,
    /// The time at which the last voter that hears this leader has sent its pre-vote.
    election_at: Option<Duration>,
}

impl SyncComparison {
    pub(super) fn new(election_timeout: Duration) -> Self {
        Self { stall: election_timeout, ..Self::default() }
    }

    /// Takes the positions after a step. [`Finding::Muted`] is returned only when that begins.
    /// `has_successor` returns whether a member seems to have a quorum without this leader.
    pub(super) fn observe(
        &mut self,
        now: Duration,
        log: Option<LogPositions>,
        is_disk_stalled: bool,
        has_successor: impl Fn() -> bool,
    ) -> Option<Finding> {
        let (muting, log) = (self.muting.take(), log?);
        let finding = match self.compare(now, log) {
            Some(Finding::NeedsProbe | Finding::StalledLog(_)) if !has_successor() => {
                self.probe_index = None;
                (now >= self.synced_at + self.stall).then_some(Finding::Muted)
            }
            finding => finding,
        };
        if finding != Some(Finding::Muted) {
            return finding
                .or_else(|| self.check_other_files(now, log, is_disk_stalled, has_successor));
        }
        let begins = muting.is_none();
        // After a failed election, it serves reads for a while before the next attempt.
        let is_over =
            |muting: &Muting| muting.election_at.is_some_and(|at| now >= at + self.stall * 3);
        self.muting = Some(muting.filter(|muting| !is_over(muting)).unwrap_or_default());
        finding.filter(|_| begins)
    }

    /// Returns whether the last sync was slow, or the current one is.
    pub(super) fn is_slow(&self, now: Duration) -> bool {
        self.slow.is_some()
            || self.sample.is_some_and(|sample| now >= sample.appended + self.stall / 4)
    }

    pub(super) fn is_muted(&self, now: Duration, synced: impl FnOnce() -> Option<u64>) -> bool {
        let Some(muting) = &self.muting else { return false };
        // A pre-vote that succeeds leads to a new term within a round trip.
        let has_failed = muting.election_at.is_some_and(|at| now >= at + self.stall / 2);
        // The end of a sync may commit entries, which the others must learn at once.
        synced() == Some(self.synced_index) && !has_failed
    }

    /// Notes the pre-vote of another member. Each member refuses pre-votes until its own election
    /// timeout has passed, which may be longer than those of the others.
    pub(super) fn note_pre_vote(
        &mut self,
        now: Duration,
        from: u64,
        mut hearing: impl Iterator<Item = u64>,
    ) {
        let Some(muting) = &mut self.muting else { return };
        muting.candidates.insert(from);
        if hearing.all(|id| muting.candidates.contains(&id)) {
            muting.election_at.get_or_insert(now);
        }
    }

    /// An idle member does not notice that its disk has stalled too, but could not store its vote.
    /// So the others must sync a new entry.
    fn check_other_files(
        &mut self,
        now: Duration,
        log: LogPositions,
        is_stalled: bool,
        has_successor: impl Fn() -> bool,
    ) -> Option<Finding> {
        self.first_in_stall = is_stalled.then(|| self.first_in_stall.unwrap_or(log.last + 1));
        let first = self.first_in_stall?;
        if log.acknowledged >= first {
            return Some(Finding::StalledDisk);
        }
        // A probe costs this member another slow sync, so the others must first have all entries,
        // and one of them must be able to take over.
        let is_idle = log.last < first && log.acknowledged >= log.last;
        (is_idle && now >= self.next_probe && has_successor()).then(|| {
            self.next_probe = now + TRANSFER_PAUSE;
            Finding::NeedsProbe
        })
    }

    /// One sync suffices for a transfer if it is an election timeout behind those of the others,
    /// and they sync another entry after that.
    fn compare(&mut self, now: Duration, log: LogPositions) -> Option<Finding> {
        let stall = self.stall;
        if std::mem::replace(&mut self.last_index, log.last) < log.last {
            self.next_sample = Some(Sample { index: log.last, appended: now, others: None });
        }
        if std::mem::replace(&mut self.synced_index, log.own) != log.own {
            self.synced_at = now;
        }
        self.sample = self.sample.or_else(|| self.next_sample.take());
        for sample in self.sample.iter_mut().chain(&mut self.next_sample) {
            if log.others >= sample.index {
                sample.others.get_or_insert(now.saturating_sub(sample.appended));
            }
        }
        let sample = self.sample?;
        let own = now.saturating_sub(sample.appended);
        let others = sample.others.filter(|others| own >= MIN_SLOW_SYNC.max(*others * SLOW_FACTOR));
        let slow = others.map(|others| SlowSync { own, others });
        if log.own < sample.index {
            let awaited = self.probe_index.unwrap_or(sample.index);
            if log.acknowledged < awaited {
                let needs_silent_voters = log.others >= awaited;
                // Each sync begins with heartbeats, also if its entries have waited for another.
                let is_long = now >= self.synced_at.max(sample.appended) + stall / 4;
                return (needs_silent_voters && is_long).then_some(Finding::Muted);
            }
            let slow = slow?;
            if own < slow.others + stall {
                return None;
            }
            if self.probe_index.is_some() {
                return Some(Finding::StalledLog(slow));
            }
            self.probe_index = Some(log.last + 1);
            return Some(Finding::NeedsProbe);
        }
        self.probe_index = None;
        self.sample = self.next_sample.take().filter(|next| log.own < next.index);
        let (since, count) = self.slow.take().unwrap_or((sample.appended, 0));
        let slow = slow.filter(|_| log.acknowledged >= sample.index)?;
        if count + 1 < MIN_SLOW_SAMPLES || now < since + MIN_SLOW_TIME {
            self.slow = Some((since, count + 1));
            return None;
        }
        Some(Finding::SlowLog(slow))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STALL: Duration = Duration::from_secs(1);

    fn positions(last: u64, own: u64, others: u64) -> LogPositions {
        LogPositions { last, own, others, acknowledged: others }
    }

    /// Writes one entry after the other, whose syncs take these times in milliseconds on the leader
    /// and on the others. Returns the times of the actions.
    fn actions(syncs: impl IntoIterator<Item = (u64, u64)>) -> Vec<u64> {
        let (mut comparison, mut start, mut actions) = (SyncComparison::new(STALL), 0, Vec::new());
        for (last, (own_ms, others_ms)) in (1..).zip(syncs) {
            for elapsed in 0..=own_ms.max(others_ms) {
                let position = |took| last - u64::from(elapsed < took);
                let log = positions(last, position(own_ms), position(others_ms));
                let now = Duration::from_millis(start + elapsed);
                actions.extend(comparison.compare(now, log).map(|_| start + elapsed));
            }
            start += own_ms.max(others_ms);
        }
        actions
    }

    #[test]
    fn a_slow_leader_hands_over_after_two_seconds() {
        assert_eq!(actions([(300, 2); 10]), [2100]);
        assert_eq!(actions([(50, 12); 50]), [2000]);
    }

    #[test]
    fn a_stall_is_found_during_the_sync() {
        assert_eq!(actions([(1, 1), (60_000, 9)])[0], 1 + 9 + 1000);
    }

    #[test]
    fn a_stall_is_found_if_the_last_entry_came_during_another_sync() {
        let mut comparison = SyncComparison::new(STALL);
        let mut observe = |ms, last, own, others| {
            comparison.compare(Duration::from_millis(ms), positions(last, own, others))
        };
        assert_eq!([observe(0, 1, 0, 0), observe(1, 2, 0, 1), observe(2, 2, 1, 2)], [None; 3]);
        assert_eq!(observe(1002, 2, 1, 2), Some(Finding::NeedsProbe));
    }

    #[test]
    fn silent_voters_are_no_reason_for_a_probe_or_a_transfer() {
        let mut comparison = SyncComparison::new(STALL);
        for last in 1..10 {
            let mut observe = |ms, own| {
                let log = LogPositions { acknowledged: 0, ..positions(last, own, last) };
                comparison.compare(Duration::from_millis(last * 2000 + ms), log)
            };
            let actions = [observe(0, last - 1), observe(1500, last - 1), observe(1900, last)];
            assert_eq!(actions, [None, Some(Finding::Muted), None]);
        }
    }

    #[test]
    fn a_leader_is_mute_as_soon_as_a_voter_turns_out_to_be_silent() {
        let mut comparison = SyncComparison::new(STALL);
        let mut observe = |ms, others| {
            let log = LogPositions { acknowledged: 0, ..positions(1, 0, others) };
            comparison.compare(Duration::from_millis(ms), log)
        };
        assert_eq!([observe(0, 0), observe(1000, 1)], [None, Some(Finding::Muted)]);
    }

    #[test]
    fn a_leader_is_not_mute_at_the_start_of_a_sync_whose_entries_have_waited() {
        let mut comparison = SyncComparison::new(STALL);
        let mut is_mute = |ms, last, own| {
            let log = LogPositions { acknowledged: 0, ..positions(last, own, last) };
            comparison.compare(Duration::from_millis(ms), log) == Some(Finding::Muted)
        };
        let first_sync = [is_mute(0, 1, 0), is_mute(10, 2, 0), is_mute(250, 2, 0)];
        let second_sync = [is_mute(700, 2, 1), is_mute(949, 2, 1), is_mute(950, 2, 1)];
        assert_eq!([first_sync, second_sync], [[false, false, true]; 2]);
    }

    #[test]
    fn a_leader_without_a_successor_sends_no_probe_and_is_mute_only_late_in_each_sync() {
        let mut comparison = SyncComparison::new(STALL);
        // Each sync takes 1.2 s. The second entry waits for the sync of the first one.
        let mut is_mute = |ms: &u64| {
            let (now, last) = (Duration::from_millis(*ms), if *ms < 100 { 1 } else { 2 });
            let own = (ms / 1200).min(2);
            // The disk still counts as stalled for a while after the syncs.
            let finding =
                comparison.observe(now, Some(positions(last, own, last)), *ms >= 2000, || false);
            assert!(matches!(finding, None | Some(Finding::Muted)), "{finding:?} at {ms}");
            comparison.is_muted(now, || Some(own))
        };
        let mute_at = Vec::from_iter((0..5000).step_by(100).filter(&mut is_mute));
        assert_eq!(mute_at, [1000, 1100, 2200, 2300]);
    }

    #[test]
    fn a_stalled_leader_hands_over_only_when_the_others_have_synced_its_probe() {
        let mut comparison = SyncComparison::new(STALL);
        let mut observe = |ms, last, others| {
            let log = positions(last, 0, others);
            comparison.compare(Duration::from_millis(ms), log)
        };
        assert_eq!([observe(0, 1, 0), observe(1, 2, 1), observe(2, 2, 2)], [None; 3]);
        assert_eq!(observe(1001, 2, 2), Some(Finding::NeedsProbe));
        assert_eq!(observe(9000, 3, 2), None, "their disks have stalled a moment later");
        assert!(matches!(observe(9001, 3, 3), Some(Finding::StalledLog(_))));
    }

    #[test]
    fn a_stall_of_another_file_counts_when_the_others_have_synced_a_later_entry() {
        let mut comparison = SyncComparison::new(STALL);
        let mut observe = |last, others, is_stalled| {
            let log = Some(positions(last, last, others));
            comparison.observe(Duration::ZERO, log, is_stalled, || true)
        };
        assert_eq!([observe(1, 0, true), observe(1, 1, true)], [None, Some(Finding::NeedsProbe)]);
        assert_eq!([observe(2, 1, true), observe(2, 2, true)], [None, Some(Finding::StalledDisk)]);
        assert_eq!([observe(2, 2, false), observe(2, 2, true)], [None; 2], "a new stall");
    }

    #[test]
    fn stalls_of_an_idle_leader_cause_at_most_one_probe_a_minute() {
        let mut comparison = SyncComparison::new(STALL);
        let needs_probe = |second: &u64| {
            let (now, is_stalled) = (Duration::from_secs(*second), second % 3 == 2);
            let finding = comparison.observe(now, Some(positions(0, 0, 0)), is_stalled, || true);
            finding == Some(Finding::NeedsProbe)
        };
        assert_eq!(Vec::from_iter((0..100).filter(needs_probe)), [2, 62]);
    }

    #[test]
    fn the_leader_stays_if_it_is_quick_or_the_others_are_slow_too() {
        for times in [(49, 0), (300, 300), (300, 80), (5000, 1300), (2, 300)] {
            assert_eq!(actions([times; 60]), [0; 0], "{times:?}");
        }
    }

    #[test]
    fn single_slow_syncs_are_no_reason_for_a_transfer() {
        let syncs = [(600, 2), (600, 2), (600, 2), (3, 2)];
        assert_eq!(actions(syncs.into_iter().cycle().take(100)), [0; 0]);
    }
}
