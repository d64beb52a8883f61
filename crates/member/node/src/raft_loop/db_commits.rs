//! The commits of the db file. The raft loop seals a buffer, and another thread commits it.
//!
//! The log makes a write durable, so the db file can follow later. A commit writes several pages
//! however little has changed, so by default a trickle of keys and leases is collected.
//!
//! The guarantee: a change is sealed within [`MAX_DEFERRAL`] and one tick, unless the previous
//! commit still runs. All snapshots, hashes and backups ask for a commit of their own.
//! A compaction and a change of the cluster or its users end the deferral.
//!
//! A sealed buffer waits until the log has synced all its entries, because no member starts with a
//! db file that is ahead of its log. Sealing cannot wait for that instead: under a steady load, the
//! last applied entry of a member with a slow disk is never synced.

use std::time::Duration;

use pintle_mvcc::Backend;
use pintle_state::Version;

use crate::storage::snapshot::DueSnapshot;

const MAX_DEFERRAL: Duration = Duration::from_secs(5);
/// The size of the changes beside which the fixed cost of a commit is small.
const WORTHWHILE_BYTES: usize = 1 << 20;
/// A pause of the writes after which there is nothing more to collect.
const PAUSE: Duration = Duration::from_millis(500);

/// The sealed buffers of one db file. At most one of them is not committed yet.
pub(super) struct DbCommits {
    next_seal: Duration,
    deferred_until: Duration,
    appended_at: Duration,
    /// The number of sealed buffers.
    seals: u64,
    /// The last entry of the sealed buffer, until its commit begins.
    waiting_index: Option<u64>,
    /// The raft snapshot that is due once the last sealed buffer is committed.
    due_snapshot: Option<DueSnapshot>,
    /// A lower storage version that is not announced yet, and the number of its commit.
    lowered_version: Option<(Version, u64)>,
}

impl DbCommits {
    pub(super) fn new(backend: &Backend, next_seal: Duration) -> Self {
        Self {
            next_seal,
            deferred_until: Duration::ZERO,
            appended_at: Duration::ZERO,
            seals: backend.commits(),
            waiting_index: None,
            lowered_version: None,
            due_snapshot: None,
        }
    }

    /// Begins anew with the db file of an installed snapshot.
    pub(super) fn replace_backend(&mut self, backend: &Backend) {
        *self = Self::new(backend, self.next_seal);
    }

    pub(super) fn is_seal_due(&self, now: Duration, pending_bytes: usize) -> bool {
        let is_trickle = pending_bytes < WORTHWHILE_BYTES && self.idle_time(now) < PAUSE;
        now >= self.next_seal && !(is_trickle && now < self.deferred_until)
    }

    pub(super) fn schedule_seal(&mut self, at: Duration) {
        self.next_seal = at;
        self.end_deferral();
    }

    /// Lets a trickle of changes wait beyond the scheduled seal.
    pub(super) fn defer(&mut self, now: Duration) {
        self.deferred_until = now + MAX_DEFERRAL;
    }

    pub(super) fn end_deferral(&mut self) {
        self.deferred_until = Duration::ZERO;
    }

    pub(super) fn on_appended(&mut self, now: Duration) {
        self.appended_at = now;
    }

    /// Returns the time since the last append to the log.
    pub(super) fn idle_time(&self, now: Duration) -> Duration {
        now.saturating_sub(self.appended_at)
    }

    pub(super) fn seals(&self) -> u64 {
        self.seals
    }

    pub(super) fn on_sealed(&mut self, index: u64, due_snapshot: Option<DueSnapshot>) {
        assert!(self.waiting_index.is_none(), "at most one sealed buffer waits for the log");
        self.seals += 1;
        self.waiting_index = Some(index);
        self.due_snapshot = due_snapshot;
    }

    /// Returns whether the commit of the sealed buffer begins now. The caller must have it made.
    pub(super) fn begin(&mut self, durable_index: u64, backend: &Backend) -> bool {
        let has_bypassed_gate = self.waiting_index.is_some() && self.are_done(backend);
        assert!(!has_bypassed_gate, "a buffer is committed only after its entries are synced");
        self.waiting_index.take_if(|index| *index <= durable_index).is_some()
    }

    pub(super) fn waits_for_log(&self) -> bool {
        self.waiting_index.is_some()
    }

    /// Remembers a snapshot of a state that the db file has already.
    pub(super) fn set_due_snapshot(&mut self, due_snapshot: Option<DueSnapshot>) {
        self.due_snapshot = due_snapshot;
    }

    pub(super) fn on_version_lowered(&mut self, version: Version) {
        self.lowered_version = Some((version, self.seals + 1));
        self.end_deferral();
    }

    /// Takes the lower storage version if the db file has it.
    pub(super) fn take_lowered_version(&mut self, backend: &Backend) -> Option<Version> {
        let committed = self.lowered_version.take_if(|(_, commit)| backend.commits() >= *commit);
        committed.map(|(version, _)| version)
    }

    /// Returns whether all sealed buffers are in the db file.
    pub(super) fn are_done(&self, backend: &Backend) -> bool {
        let commits = backend.commits();
        debug_assert!(commits <= self.seals, "only the raft loop seals buffers");
        commits == self.seals
    }

    pub(super) fn has_due_snapshot(&self) -> bool {
        self.due_snapshot.is_some()
    }

    /// Takes the raft snapshot that has waited for the last commit.
    pub(super) fn take_due_snapshot(&mut self, backend: &Backend) -> Option<DueSnapshot> {
        let due = self.due_snapshot.take()?;
        assert!(self.are_done(backend), "a snapshot is never ahead of the db file");
        Some(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_trickle_is_deferred_and_not_for_long() {
        let ms = Duration::from_millis;
        let is_due = |now, appended_at, bytes| {
            let mut commits = DbCommits {
                next_seal: ms(100),
                deferred_until: ms(0),
                appended_at: ms(appended_at),
                seals: 0,
                waiting_index: None,
                lowered_version: None,
                due_snapshot: None,
            };
            commits.defer(ms(0));
            commits.is_seal_due(ms(now), bytes)
        };
        assert!(!is_due(4999, 4900, 1) && is_due(5000, 4900, 1));
        assert!(!is_due(599, 100, 1) && is_due(600, 100, 1));
        assert!(!is_due(99, 99, WORTHWHILE_BYTES) && is_due(100, 99, WORTHWHILE_BYTES));
    }
}
