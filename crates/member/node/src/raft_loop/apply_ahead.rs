//! Applies committed entries in memory before this member has synced them.
//!
//! The guarantee: while a quorum has healthy disks, a member whose syncs are slow answers reads,
//! writes and watches at the quorum's speed. That ends when a sync counts as stalled, or at a limit
//! in bytes. Its files never have the effect of an entry that its own log could still lose.
//!
//! Acknowledgements and votes wait for the sync as always, so a committed entry is durable at a
//! quorum. An applied entry is *durable* once this member has synced it too. These wait for that:
//!
//! - The commit of a sealed buffer, and with it all snapshots and images (`db_commits`).
//! - The removal of entries from memory, and their end as a backlog.
//! - The applied index in the member's status and metrics.
//! - The answers to requests other than for keys, leases and logins. Health checks, `diagnose` and
//!   a learner before its promotion use such requests to find out whether the disk works.
//!
//! A member also waits for its own sync just after the leader or the members have changed. A
//! serving learner applies only entries that it has synced. With `--disk-stall-timeout=0`, applying
//! ahead ends once a sync has taken 2 s.

use std::collections::VecDeque;

use pintle_raft::{LogIndex, Storage as _};

use super::queue::ResponseSender;
use super::{AppliedRequest, RaftLoop};
use crate::log_memory::memory_after;
use crate::{Error, Fatal};

/// The answer to the request of an entry.
pub(super) struct HeldAnswer {
    pub(super) index: u64,
    pub(super) sender: ResponseSender,
    pub(super) outcome: Result<AppliedRequest, Error>,
}

/// The answers that wait until their entries are durable, the oldest first.
pub(super) type HeldAnswers = VecDeque<HeldAnswer>;

impl RaftLoop {
    /// Returns the last entry that is both applied and synced. It never falls, because no leader
    /// replaces a committed entry.
    pub(crate) fn durable_index(&self) -> u64 {
        match self.parts.raft.stable_index() {
            Some(stable) => stable.0.min(self.parts.state.applied().index),
            None => self.context.member_status.durable.read(),
        }
    }

    pub(super) fn is_sync_stalled(&self) -> bool {
        self.pending_appends.is_stalled(self.now, self.options.stall_timeout)
    }

    /// Answers the confirmed reads whose entries are applied. During a stall these must be durable,
    /// because many health checks only read.
    pub(super) fn answer_reads(&mut self) {
        // Readers see an installed snapshot only after this step.
        if self.follow_up.replaced.is_some() {
            return;
        }
        let applied = self.parts.state.applied().index;
        self.pending_reads.applied(if self.is_sync_stalled() {
            self.durable_index()
        } else {
            applied
        });
    }

    /// Tells raft how many more bytes may be applied before they are synced.
    pub(super) fn limit_apply_ahead(&mut self) {
        // After a crash, a voter catches up before it serves. A serving learner may have only its
        // disk then, so it applies only synced entries. With `--learner-serves-clients`, a joining
        // member does the same, because it does not know its role yet.
        let status = self.parts.raft.status();
        let may_serve_as_learner =
            self.context.limits.learner_serves_clients && !status.config.voters.contains(status.id);
        let must_wait = self.is_sync_stalled() || may_serve_as_learner;
        let limit = if must_wait { 0 } else { self.options.log_memory.ahead_bytes };
        let raft = &mut self.parts.raft;
        let stable = raft.stable_index().unwrap_or(LogIndex::ZERO);
        let [unsynced_bytes, waiting_bytes] =
            [stable, raft.status().applying].map(|index| memory_after(raft.storage(), index));
        let ahead_bytes = unsynced_bytes.saturating_sub(waiting_bytes);
        raft.allow_apply_ahead(limit.saturating_sub(ahead_bytes));
    }

    /// Publishes the durable index, and sends the answers that have waited for it.
    pub(super) fn publish_durable_index(&mut self) {
        let durable = self.durable_index();
        let published = self.context.member_status.durable.read();
        assert!(durable >= published, "the durable index never falls: {published} to {durable}");
        self.context.member_status.durable.set(durable);
        while let Some(mut held) = self.held_answers.pop_front_if(|held| held.index <= durable) {
            if let Ok(AppliedRequest { timings, .. }) = &mut held.outcome {
                timings.add_late_sync(self.context.now());
            }
            // The caller may have gone away.
            let _ = held.sender.send(held.outcome);
        }
    }

    /// Waits on this thread until the log on disk has an entry that raft has returned for apply.
    /// Raft does not learn of this sync.
    pub(super) fn sync_log_to(&mut self, index: u64) -> Result<(), Fatal> {
        let last = self.parts.raft.storage().last_index().0;
        assert!(index <= last, "entry {index} is appended before it is applied");
        if self.parts.raft.stable_index() < Some(LogIndex(index)) {
            self.queue_append(&[]);
            self.write_now()?;
            self.parts.log.sync()?;
        }
        Ok(())
    }
}
