//! The commits of the db file. The raft loop seals a buffer, and another thread commits it.

use std::time::Duration;

use pintle_mvcc::Backend;

use crate::storage::snapshot::DueSnapshot;

/// The sealed buffers of one db file. At most one of them is not committed yet.
pub(super) struct DbCommits {
    next_seal: Duration,
    /// The number of sealed buffers.
    seals: u64,
    /// The raft snapshot that is due once the last sealed buffer is committed.
    due_snapshot: Option<DueSnapshot>,
}

impl DbCommits {
    pub(super) fn new(backend: &Backend, next_seal: Duration) -> Self {
        Self { next_seal, seals: backend.commits(), due_snapshot: None }
    }

    /// Begins anew with the db file of an installed snapshot.
    pub(super) fn replace_backend(&mut self, backend: &Backend) {
        *self = Self::new(backend, self.next_seal);
    }

    pub(super) fn is_seal_due(&self, now: Duration) -> bool {
        now >= self.next_seal
    }

    pub(super) fn schedule_seal(&mut self, at: Duration) {
        self.next_seal = at;
    }

    pub(super) fn seals(&self) -> u64 {
        self.seals
    }

    pub(super) fn on_sealed(&mut self, due_snapshot: Option<DueSnapshot>) {
        self.seals += 1;
        self.due_snapshot = due_snapshot;
    }

    /// Returns whether all sealed buffers are in the db file.
    pub(super) fn are_done(&self, backend: &Backend) -> bool {
        let commits = backend.commits();
        debug_assert!(commits <= self.seals, "only the raft loop seals buffers");
        commits == self.seals
    }

    /// Takes the raft snapshot that has waited for the last commit.
    pub(super) fn take_due_snapshot(&mut self, backend: &Backend) -> Option<DueSnapshot> {
        let due = self.due_snapshot.take()?;
        assert!(self.are_done(backend), "a snapshot is never ahead of the db file");
        Some(due)
    }
}
