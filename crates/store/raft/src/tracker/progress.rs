//! The replication progress of one member, as the leader sees it.

use super::InflightLimits;
use super::inflights::Inflights;
use crate::types::LogIndex;
use core::fmt;

/// The way in which the leader replicates to a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ProgressState {
    /// The end of its log is not known. The leader sends one append at a time to find it.
    #[default]
    Probe,
    /// The member is up to date. The leader sends entries without waiting for responses.
    Replicate,
    /// The member needs entries that the leader has compacted. The leader has sent a snapshot and
    /// sends nothing else.
    Snapshot,
}

impl fmt::Display for ProgressState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Probe => "StateProbe",
            Self::Replicate => "StateReplicate",
            Self::Snapshot => "StateSnapshot",
        })
    }
}

/// The replication progress of one member, as the leader sees it.
///
/// Invariant: `matched < next`. In `Snapshot` state `next` is the index after the pending snapshot,
/// and `sent_commit` is the index of the snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Progress {
    /// Last index up to which the member's log is known to equal the leader's.
    matched: LogIndex,
    /// Index of the next entry to send. Entries between `matched` and `next` are in flight.
    next: LogIndex,
    /// The highest commit index sent to the member. It avoids appends without new information.
    sent_commit: LogIndex,
    state: ProgressState,
    /// Index of the snapshot that was sent. Replication may also continue after any other
    /// acknowledgement that connects to the leader's log, since the member may have received its
    /// state from another source (raft #110).
    pending_snapshot: LogIndex,
    /// Set if the member has responded since the last quorum check.
    recent_active: bool,
    /// Set in `Probe` state or with a full window: wait for a response before the next append.
    flow_paused: bool,
    inflights: Inflights,
    is_learner: bool,
}

impl Progress {
    /// Creates the progress of a member that a new leader knows nothing about. Replication starts
    /// at the end of the log.
    pub(crate) fn new(next: LogIndex, limits: InflightLimits, is_learner: bool) -> Self {
        Self {
            matched: LogIndex::ZERO,
            next: next.max(LogIndex(1)),
            sent_commit: LogIndex::ZERO,
            state: ProgressState::Probe,
            pending_snapshot: LogIndex::ZERO,
            recent_active: false,
            flow_paused: false,
            inflights: Inflights::new(limits),
            is_learner,
        }
    }

    pub fn matched(&self) -> LogIndex {
        self.matched
    }

    pub fn next(&self) -> LogIndex {
        self.next
    }

    pub fn state(&self) -> ProgressState {
        self.state
    }

    pub fn pending_snapshot(&self) -> Option<LogIndex> {
        (self.pending_snapshot != LogIndex::ZERO).then_some(self.pending_snapshot)
    }

    pub fn recent_active(&self) -> bool {
        self.recent_active
    }

    pub fn is_learner(&self) -> bool {
        self.is_learner
    }

    /// Returns the number of append messages in flight.
    pub fn inflight_messages(&self) -> usize {
        self.inflights.len()
    }

    pub fn inflight_bytes(&self) -> u64 {
        self.inflights.bytes()
    }

    /// Returns whether sending to this member is paused.
    pub fn is_paused(&self) -> bool {
        match self.state {
            ProgressState::Probe | ProgressState::Replicate => self.flow_paused,
            ProgressState::Snapshot => true,
        }
    }

    pub(crate) fn window_is_full(&self) -> bool {
        self.inflights.is_full()
    }

    pub(crate) fn set_recent_active(&mut self, active: bool) {
        self.recent_active = active;
    }

    pub(crate) fn set_learner(&mut self, is_learner: bool) {
        self.is_learner = is_learner;
    }

    pub(crate) fn set_matched(&mut self, matched: LogIndex) {
        self.matched = matched;
        self.next = self.next.max(matched.next());
    }

    pub(crate) fn pause_flow(&mut self) {
        self.flow_paused = true;
    }

    pub(crate) fn set_next(&mut self, next: LogIndex) {
        self.next = next;
    }

    pub(crate) fn resume_flow(&mut self) {
        self.flow_paused = false;
    }

    pub(crate) fn free_inflights(&mut self, acked: LogIndex) {
        self.inflights.free_to(acked);
    }

    fn reset_state(&mut self, state: ProgressState) {
        self.flow_paused = false;
        self.pending_snapshot = LogIndex::ZERO;
        self.state = state;
        self.inflights.reset();
    }

    /// Starts probing after the matching entries, or after the snapshot that was sent.
    pub(crate) fn become_probe(&mut self) {
        let after_snapshot = match self.state {
            ProgressState::Snapshot => self.pending_snapshot.next(),
            ProgressState::Probe | ProgressState::Replicate => LogIndex::ZERO,
        };
        self.reset_state(ProgressState::Probe);
        self.next = self.matched.next().max(after_snapshot);
        self.sent_commit = self.sent_commit.min(self.next.prev());
    }

    pub(crate) fn become_replicate(&mut self) {
        self.reset_state(ProgressState::Replicate);
        self.next = self.matched.next();
    }

    pub(crate) fn become_snapshot(&mut self, index: LogIndex) {
        self.reset_state(ProgressState::Snapshot);
        self.pending_snapshot = index;
        self.next = index.next().max(self.matched.next());
        self.sent_commit = index;
    }

    /// Handles a snapshot that did not arrive: probes after the matching entries, not after the
    /// snapshot.
    pub(crate) fn snapshot_failed(&mut self) {
        self.pending_snapshot = LogIndex::ZERO;
        self.become_probe();
    }

    /// Records that `entries` entries with a total size of `bytes` were sent, starting at `next`.
    pub(crate) fn sent_entries(&mut self, entries: usize, bytes: u64) {
        match self.state {
            ProgressState::Replicate => {
                if entries > 0 {
                    self.next = self.next + entries as u64;
                    self.inflights.add(self.next.prev(), bytes);
                }
                // A message that fills the window, or an empty one sent with a full window, acts as
                // a probe: wait for the response.
                self.flow_paused = self.inflights.is_full();
            }
            ProgressState::Probe => {
                if entries > 0 {
                    self.flow_paused = true;
                }
            }
            ProgressState::Snapshot => {}
        }
    }

    /// Returns whether this commit index would allow the member to commit more than the one sent
    /// before.
    pub(crate) fn can_bump_commit(&self, commit: LogIndex) -> bool {
        commit > self.sent_commit && self.sent_commit < self.next.prev()
    }

    pub(crate) fn set_sent_commit(&mut self, commit: LogIndex) {
        self.sent_commit = commit;
    }

    /// Handles an acknowledgement up to `index`. Returns false if it is outdated.
    pub(crate) fn maybe_update(&mut self, index: LogIndex) -> bool {
        if index <= self.matched {
            return false;
        }
        self.matched = index;
        self.next = self.next.max(index.next());
        self.flow_paused = false;
        true
    }

    /// Handles the rejection of an append after index `rejected`, where `hint` is the last index
    /// that may match. Returns false if the rejection is outdated, since messages may be delayed or
    /// duplicated.
    pub(crate) fn maybe_decrease(&mut self, rejected: LogIndex, hint: LogIndex) -> bool {
        if self.state == ProgressState::Replicate {
            if rejected <= self.matched {
                return false;
            }
            self.next = self.matched.next();
        } else {
            // There is one probe at a time, so the rejection of another index is outdated.
            if self.next.prev() != rejected {
                return false;
            }
            if rejected == self.matched && hint < rejected {
                // The member rejects an entry that it has acknowledged. Either it lost its log, or
                // the message is very old. In both cases start from the beginning, since repeating
                // the same probe would never succeed. Committed entries stay committed.
                self.matched = LogIndex::ZERO;
            }
            self.next = rejected.min(hint.next()).max(self.matched.next());
            self.flow_paused = false;
        }
        // The commit index in the rejected append was not used either.
        self.sent_commit = self.sent_commit.min(self.next.prev());
        true
    }
}

/// `StateReplicate match=11 next=12 inflight=1`
impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} match={} next={}", self.state, self.matched, self.next)?;
        if self.is_learner {
            f.write_str(" learner")?;
        }
        if self.is_paused() {
            f.write_str(" paused")?;
        }
        if let Some(index) = self.pending_snapshot() {
            write!(f, " pendingSnap={index}")?;
        }
        if !self.recent_active {
            f.write_str(" inactive")?;
        }
        if self.inflights.len() > 0 {
            write!(f, " inflight={}", self.inflights.len())?;
            if self.inflights.is_full() {
                f.write_str("[full]")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ProgressState::{Probe, Replicate, Snapshot};

    const LIMITS: InflightLimits = InflightLimits { messages: 2, bytes: u64::MAX };

    fn progress(state: ProgressState, matched: u64, next: u64) -> Progress {
        let mut progress = Progress::new(LogIndex(next), LIMITS, false);
        progress.matched = LogIndex(matched);
        progress.state = state;
        progress
    }

    fn ends(progress: &Progress) -> (u64, u64) {
        (progress.matched.0, progress.next.0)
    }

    #[test]
    fn display_uses_the_format_of_etcd() {
        let mut p = progress(Replicate, 11, 12);
        p.set_recent_active(true);
        assert_eq!(alloc::format!("{p}"), "StateReplicate match=11 next=12");
        p.sent_entries(1, 5);
        assert_eq!(alloc::format!("{p}"), "StateReplicate match=11 next=13 inflight=1");
        p.sent_entries(1, 5);
        let full = "StateReplicate match=11 next=14 paused inflight=2[full]";
        assert_eq!(alloc::format!("{p}"), full);
        p.become_snapshot(LogIndex(20));
        p.set_learner(true);
        p.set_recent_active(false);
        let snapshot = "StateSnapshot match=11 next=21 learner paused pendingSnap=20 inactive";
        assert_eq!(alloc::format!("{p}"), snapshot);
    }

    #[test]
    fn acknowledgements_never_lower_match() {
        for (acked, news, ends_at) in
            [(2, false, (3, 5)), (3, false, (3, 5)), (4, true, (4, 5)), (8, true, (8, 9))]
        {
            let mut p = progress(Replicate, 3, 5);
            p.pause_flow();
            assert_eq!(p.maybe_update(LogIndex(acked)), news, "{acked}");
            assert_eq!((ends(&p), p.is_paused()), (ends_at, !news), "{acked}");
        }
    }

    #[test]
    fn rejections_lower_next_unless_they_are_stale() {
        let cases = [
            // State, match, next, rejected, hint -> accepted, next
            (Replicate, 5, 10, 5, 5, false, 10),
            (Replicate, 5, 10, 4, 4, false, 10),
            (Replicate, 5, 10, 9, 9, true, 6),
            (Probe, 0, 0, 0, 0, true, 1),
            (Probe, 0, 10, 5, 5, false, 10),
            (Probe, 0, 10, 9, 9, true, 9),
            (Probe, 0, 10, 9, 2, true, 3),
            (Probe, 0, 10, 9, 0, true, 1),
            // Never below the matching index (openraft cecb5de8).
            (Probe, 5, 10, 9, 2, true, 6),
        ];
        for (state, matched, next, rejected, hint, taken, after) in cases {
            let mut p = progress(state, matched, next);
            assert_eq!(p.maybe_decrease(LogIndex(rejected), LogIndex(hint)), taken, "{rejected}");
            assert_eq!(ends(&p), (matched, after), "{state} {rejected} {hint}");
        }
    }

    #[test]
    fn a_member_that_rejects_an_acknowledged_entry_is_probed_again() {
        let mut p = progress(Probe, 5, 6);
        assert!(p.maybe_decrease(LogIndex(5), LogIndex(2)));
        assert_eq!(ends(&p), (0, 3));
        let mut p = progress(Replicate, 5, 9);
        assert!(!p.maybe_decrease(LogIndex(5), LogIndex(2)), "the rejection may be delayed");
    }

    #[test]
    fn probing_starts_after_match_or_after_the_sent_snapshot() {
        let mut p = progress(Replicate, 1, 5);
        p.become_probe();
        assert_eq!((ends(&p), p.state()), ((1, 2), Probe));

        p.become_snapshot(LogIndex(10));
        p.become_probe();
        assert_eq!((ends(&p), p.pending_snapshot()), ((1, 11), None));

        p.become_snapshot(LogIndex(10));
        p.snapshot_failed();
        assert_eq!(ends(&p), (1, 2));

        p.become_snapshot(LogIndex(10));
        p.maybe_update(LogIndex(15));
        p.become_probe();
        assert_eq!(ends(&p), (15, 16), "the acknowledged index is after the snapshot");
    }

    /// raft #149: `next` at or below `match` after a snapshot older than what is acknowledged.
    #[test]
    fn raft_149_match_stays_below_next_after_a_snapshot() {
        let mut p = progress(Replicate, 15, 16);
        p.become_snapshot(LogIndex(10));
        assert_eq!(ends(&p), (15, 16));
    }

    #[test]
    fn sends_one_probe_at_a_time_and_nothing_during_a_snapshot() {
        let mut p = progress(Probe, 0, 1);
        p.sent_entries(0, 0);
        assert!(!p.is_paused(), "an empty probe does not pause");
        p.sent_entries(3, 30);
        assert!(p.is_paused());
        assert_eq!(ends(&p), (0, 1), "a probe does not advance next");
        p.resume_flow();
        assert!(!p.is_paused());
        p.become_snapshot(LogIndex(4));
        p.resume_flow();
        assert!(p.is_paused());
        assert_eq!(p.state(), Snapshot);
    }

    #[test]
    fn sends_a_commit_index_only_if_the_member_can_advance() {
        let mut p = progress(Replicate, 5, 8);
        assert!(p.can_bump_commit(LogIndex(1)));
        p.set_sent_commit(LogIndex(6));
        assert!(!p.can_bump_commit(LogIndex(6)));
        assert!(p.can_bump_commit(LogIndex(7)));
        p.set_sent_commit(LogIndex(7));
        assert!(!p.can_bump_commit(LogIndex(20)), "it cannot commit entries that it does not have");
    }
}
