//! The transfer of the leadership away from a slow or stalled log.
//!
//! The guarantee: while clients write, a leader whose syncs take at least 50 ms, and four times as
//! long as a quorum of the other voters needs to acknowledge the same entries, hands over within
//! 5 s. If the others are about as slow, or have stalled a moment later, it keeps leading.
//!
//! If that quorum needs voters that the leader's entries do not reach, these may be down, or may
//! still reach the others. A leader then mutes itself until the others have tried an election, as
//! etcd's does for the whole sync. They elect a successor if they can, and otherwise it goes on.
//!
//! Acknowledgements are part of etcd's protocol, so this also works if the others run etcd. Their
//! time includes the round trip, which only makes the leader look better.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::{NodeId, Progress, ProgressState, StateRole};
use state::MemberId;

use super::RaftLoop;
use crate::quorum::quorum;

/// A shorter sync is never slow.
const MIN_SLOW_SYNC: Duration = Duration::from_millis(50);
/// A sync is slow if it takes this many times as long as the acknowledgements of the others.
const SLOW_FACTOR: u32 = 4;
/// The number of slow syncs in a row, and the time that they must span, before a transfer.
const MIN_SLOW_SAMPLES: u32 = 3;
const MIN_SLOW_TIME: Duration = Duration::from_secs(2);
/// The least time between two transfers for slow syncs, in case that each leader looks slow.
const TRANSFER_PAUSE: Duration = Duration::from_secs(30);

/// Returns whether a member with such syncs might hand over as the leader, beside members with
/// `others`. It errs by a factor of two towards yes, since averages vary.
pub(crate) fn may_look_slow(sync: Duration, others: Duration) -> bool {
    sync.saturating_mul(2) >= MIN_SLOW_SYNC.max(others * SLOW_FACTOR)
}

/// The last log index of a leader, and the indexes that are synced.
#[derive(Debug, Clone, Copy)]
struct LogPositions {
    last: u64,
    own: u64,
    /// The highest index that a quorum has acknowledged without the leader.
    acknowledged: u64,
    /// The same if silent voters count as having the longest log.
    others: u64,
    /// Whether a sync that is slow, but not stalled, can be a reason for a transfer.
    counts_slow_syncs: bool,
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
struct SlowSync {
    own: Duration,
    others: Duration,
}

/// The action that the comparison asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    /// Append another entry, to see whether the disks of the others still work.
    Probe,
    /// Let the others try an election. A probe would only cost this member another slow sync.
    Mute,
    Transfer(SlowSync),
}

/// Compares the syncs of a leader with the acknowledgements of the others, one entry at a time.
#[derive(Debug, Default)]
pub(super) struct SyncComparison {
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
    next_transfer: Duration,
    /// Set while each step asks for [`Action::Mute`].
    muting: Option<Muting>,
}

/// The progress of the election that the others try while this leader is mute.
#[derive(Debug, Default)]
struct Muting {
    /// The members that have sent a pre-vote since this leader is mute.
    candidates: BTreeSet<NodeId>,
    /// The time at which the last voter that hears this leader has sent its pre-vote.
    election_at: Option<Duration>,
}

impl SyncComparison {
    /// Takes the positions after a step. One sync suffices for a transfer if it is `stall` behind
    /// those of the others, and they sync another entry after that.
    fn observe(&mut self, now: Duration, log: LogPositions, stall: Duration) -> Option<Action> {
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
                return (needs_silent_voters && is_long).then_some(Action::Mute);
            }
            let slow = slow?;
            if own < slow.others + stall {
                return None;
            }
            if self.probe_index.is_some() {
                return Some(Action::Transfer(slow));
            }
            self.probe_index = Some(log.last + 1);
            return Some(Action::Probe);
        }
        self.probe_index = None;
        self.sample = self.next_sample.take().filter(|next| log.own < next.index);
        let (since, count) = self.slow.take().unwrap_or((sample.appended, 0));
        let slow = slow.filter(|_| log.counts_slow_syncs && log.acknowledged >= sample.index)?;
        if count + 1 < MIN_SLOW_SAMPLES || now < self.next_transfer.max(since + MIN_SLOW_TIME) {
            self.slow = Some((since, count + 1));
            return None;
        }
        self.next_transfer = now + TRANSFER_PAUSE;
        Some(Action::Transfer(slow))
    }

    /// Forgets the samples, as this member no longer leads.
    pub(super) fn reset(&mut self) {
        *self = Self { next_transfer: self.next_transfer, ..Self::default() };
    }
}

impl RaftLoop {
    /// Returns the highest index that a quorum has acknowledged to this leader without it.
    pub(crate) fn synced_by_others(&self) -> Option<u64> {
        most_advanced(&self.parts.raft.status(), |_, _| false).map(|(_, index)| index)
    }

    /// Returns whether this leader sends no heartbeats or entries and stops its clock, so that the
    /// others can elect a successor.
    pub(super) fn is_muted(&self) -> bool {
        let Some(muting) = &self.sync_comparison.muting else { return false };
        // A pre-vote that succeeds leads to a new term within a round trip.
        let has_failed = |election| self.now >= election + self.options.election_timeout / 2;
        // The end of a sync may commit entries, which the others must learn at once.
        own_index(&self.parts.raft.status()) == Some(self.sync_comparison.synced_index)
            && !muting.election_at.is_some_and(has_failed)
    }

    /// Notes the pre-vote of another member. Each member refuses pre-votes until its own election
    /// timeout has passed, which may be longer than those of the others.
    pub(super) fn note_pre_vote(&mut self, from: NodeId) {
        let Some(muting) = &mut self.sync_comparison.muting else { return };
        muting.candidates.insert(from);
        let status = self.parts.raft.status();
        let is_silent = |id| self.heartbeats.is_silent(id, self.now, self.options.election_timeout);
        let mut voters =
            status.progress.iter().filter(|(id, it)| *id != status.id && !it.is_learner());
        if voters.all(|(id, _)| muting.candidates.contains(id) || is_silent(*id)) {
            muting.election_at.get_or_insert(self.now);
        }
    }

    /// Starts a transfer of the leadership if the log of this leader is slow. Returns whether it
    /// has given raft any work.
    pub(super) fn transfer_if_slow(&mut self) -> bool {
        let muting = self.sync_comparison.muting.take();
        let status = self.parts.raft.status();
        let is_leader = status.soft_state.role == StateRole::Leader;
        if !is_leader || status.transferee.is_some() {
            return false;
        }
        let stall = self.options.election_timeout;
        // Raft probes a member after a loss of entries, even if heartbeats still arrive.
        let is_silent = |id, progress: &Progress| {
            progress.state() == ProgressState::Probe
                || self.heartbeats.is_silent(id, self.now, stall)
        };
        let own = own_index(&status);
        let (Some(own), Some((to, others))) = (own, most_advanced(&status, is_silent)) else {
            return false;
        };
        let log = LogPositions {
            last: status.last_index.0,
            own,
            others,
            acknowledged: self.synced_by_others().unwrap_or(0),
            counts_slow_syncs: self.options.slow_leader_transfer,
        };
        let slow = match self.sync_comparison.observe(self.now, log, stall) {
            None => return false,
            Some(Action::Probe) => {
                self.propose_no_op();
                return true;
            }
            Some(Action::Mute) => {
                if muting.is_none() {
                    tracing::warn!(
                        "pausing heartbeats because the log is slow and a member does not answer"
                    );
                }
                // After a failed election, it serves reads for a while before the next attempt.
                let is_over =
                    |it: &Muting| it.election_at.is_some_and(|at| self.now >= at + stall * 3);
                self.sync_comparison.muting =
                    Some(muting.filter(|it| !is_over(it)).unwrap_or_default());
                return false;
            }
            Some(Action::Transfer(slow)) => slow,
        };
        tracing::warn!(
            "transferee-member-id" = %MemberId(to.get()),
            "local-sync-duration" = ?slow.own,
            "quorum-sync-duration" = ?slow.others,
            "transferring leadership because the log is much slower than those of other members"
        );
        self.context.metrics.slow_disk_transfers.inc();
        self.context.member_status.record_disk_transfer(self.now);
        self.transfer_leader(to);
        true
    }
}

/// Returns the highest index that a leader has synced itself.
fn own_index(status: &raft::Status<'_>) -> Option<u64> {
    status.progress.iter().find(|(id, _)| *id == status.id).map(|(_, own)| own.matched().0)
}

/// Returns the other voter with the longest log, and the highest index that a quorum of all voters
/// has without the leader. `None` if the others are too few for a quorum. Silent voters count as
/// having that longest log.
fn most_advanced(
    status: &raft::Status<'_>,
    is_silent: impl Fn(NodeId, &Progress) -> bool,
) -> Option<(NodeId, u64)> {
    let others = status.progress.iter().filter(|(id, it)| *id != status.id && !it.is_learner());
    let needed = quorum(others.clone().count() + 1);
    let answering = others.clone().filter(|(id, progress)| !is_silent(*id, progress));
    let (longest, progress) = answering.max_by_key(|(_, progress)| progress.matched())?;
    let index_of = |id: NodeId, other: &Progress| {
        // A member that waits for a snapshot would get it from the next leader.
        let may_follow = other.state() == ProgressState::Snapshot || is_silent(id, other);
        if may_follow { progress.matched().0 } else { other.matched().0 }
    };
    let indexes = || others.clone().map(|(id, other)| index_of(*id, other));
    let has_quorum = |index: &u64| indexes().filter(|other| other >= index).count() >= needed;
    Some((*longest, indexes().filter(has_quorum).max()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STALL: Duration = Duration::from_secs(1);

    fn positions(last: u64, own: u64, others: u64) -> LogPositions {
        LogPositions { last, own, others, acknowledged: others, counts_slow_syncs: true }
    }

    /// Writes one entry after the other, whose syncs take these times in milliseconds on the leader
    /// and on the others. Returns the times of the actions.
    fn actions(syncs: impl IntoIterator<Item = (u64, u64)>) -> Vec<u64> {
        let (mut comparison, mut start, mut actions) = (SyncComparison::default(), 0, Vec::new());
        for (last, (own_ms, others_ms)) in (1..).zip(syncs) {
            for elapsed in 0..=own_ms.max(others_ms) {
                let position = |took| last - u64::from(elapsed < took);
                let log = positions(last, position(own_ms), position(others_ms));
                let now = Duration::from_millis(start + elapsed);
                actions.extend(comparison.observe(now, log, STALL).map(|_| start + elapsed));
            }
            start += own_ms.max(others_ms);
        }
        actions
    }

    #[test]
    fn a_slow_leader_hands_over_after_two_seconds_and_not_again_soon() {
        assert_eq!(actions([(300, 2); 110]), [2100, 32_100]);
        assert_eq!(actions([(50, 12); 50]), [2000]);
    }

    #[test]
    fn a_stall_is_found_during_the_sync() {
        assert_eq!(actions([(1, 1), (60_000, 9)])[0], 1 + 9 + 1000);
    }

    #[test]
    fn a_stall_is_found_if_the_last_entry_came_during_another_sync() {
        let mut comparison = SyncComparison::default();
        let mut observe = |ms, last, own, others| {
            comparison.observe(Duration::from_millis(ms), positions(last, own, others), STALL)
        };
        assert_eq!([observe(0, 1, 0, 0), observe(1, 2, 0, 1), observe(2, 2, 1, 2)], [None; 3]);
        assert_eq!(observe(1002, 2, 1, 2), Some(Action::Probe));
    }

    #[test]
    fn silent_voters_are_no_reason_for_a_probe_or_a_transfer() {
        let mut comparison = SyncComparison::default();
        for last in 1..10 {
            let mut observe = |ms, own| {
                let log = LogPositions { acknowledged: 0, ..positions(last, own, last) };
                comparison.observe(Duration::from_millis(last * 2000 + ms), log, STALL)
            };
            let actions = [observe(0, last - 1), observe(1500, last - 1), observe(1900, last)];
            assert_eq!(actions, [None, Some(Action::Mute), None]);
        }
    }

    #[test]
    fn a_leader_is_mute_as_soon_as_a_voter_turns_out_to_be_silent() {
        let mut comparison = SyncComparison::default();
        let mut observe = |ms, others| {
            let log = LogPositions { acknowledged: 0, ..positions(1, 0, others) };
            comparison.observe(Duration::from_millis(ms), log, STALL)
        };
        assert_eq!([observe(0, 0), observe(1000, 1)], [None, Some(Action::Mute)]);
    }

    #[test]
    fn a_leader_is_not_mute_at_the_start_of_a_sync_whose_entries_have_waited() {
        let mut comparison = SyncComparison::default();
        let mut is_mute = |ms, last, own| {
            let log = LogPositions { acknowledged: 0, ..positions(last, own, last) };
            comparison.observe(Duration::from_millis(ms), log, STALL) == Some(Action::Mute)
        };
        let first_sync = [is_mute(0, 1, 0), is_mute(10, 2, 0), is_mute(250, 2, 0)];
        let second_sync = [is_mute(700, 2, 1), is_mute(949, 2, 1), is_mute(950, 2, 1)];
        assert_eq!([first_sync, second_sync], [[false, false, true]; 2]);
    }

    #[test]
    fn a_stalled_leader_hands_over_only_when_the_others_have_synced_its_probe() {
        let mut comparison = SyncComparison::default();
        let mut observe = |ms, last, others| {
            let log = positions(last, 0, others);
            comparison.observe(Duration::from_millis(ms), log, STALL)
        };
        assert_eq!([observe(0, 1, 0), observe(1, 2, 1), observe(2, 2, 2)], [None; 3]);
        assert_eq!(observe(1001, 2, 2), Some(Action::Probe));
        assert_eq!(observe(9000, 3, 2), None, "their disks have stalled a moment later");
        assert!(matches!(observe(9001, 3, 3), Some(Action::Transfer(_))));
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
