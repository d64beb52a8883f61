//! Collects proposals under load, so that each message and each sync of the log carries more.
//!
//! The guarantee: a request is delayed only at a busy member with quick commits, behind entries
//! that wait for their commit, and only until one of them is committed or [`MAX_DELAY`] has passed.
//! That can happen at the member of the client, and once more at the leader.

use std::time::Duration;

use pintle_raft::{LogIndex, Message, NodeId};

use super::RaftLoop;
use crate::raft_loop::queue::Proposal;
use crate::wire::Payload;

/// Limit of a delay.
pub(crate) const MAX_DELAY: Duration = Duration::from_millis(4);
/// If commits take this long, writes wait for the network or the disks and not for a CPU. A delay
/// would only add to their latency.
pub(crate) const SLOW_COMMIT: Duration = Duration::from_millis(8);
/// The time for which a member counts as busy after `busy_entries` entries were uncommitted at
/// once. Without it, small batches would slip through between the large ones.
pub(crate) const BUSY_TIME: Duration = Duration::from_millis(50);

/// The requests that are proposed next.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) proposals: Vec<Proposal>,
    /// Requests that other members have forwarded.
    pub(super) forwarded: Vec<Message<Payload>>,
    /// Set while requests are collected.
    delay: Option<Delay>,
    busy_until: Duration,
    /// The entry whose commit is being timed, and the time of its append.
    timed_entry: Option<(LogIndex, Duration)>,
    /// The time that the last timed entry has waited for its commit.
    commit_time: Duration,
}

#[derive(Clone, Copy)]
struct Delay {
    /// The commit index at its start.
    committed: LogIndex,
    until: Duration,
}

impl Batch {
    /// Returns the time at which the collected requests are proposed at the latest.
    pub(super) fn due_at(&self) -> Option<Duration> {
        self.delay.map(|delay| delay.until)
    }
}

impl RaftLoop {
    /// Proposes the batch, unless it is delayed. Returns whether it has proposed anything.
    pub(super) fn propose_batch(&mut self) -> bool {
        let (now, committed) = (self.now, self.parts.raft.status().hard_state.commit);
        self.batch.delay.take_if(|delay| now >= delay.until || committed != delay.committed);
        if self.batch.delay.is_some() {
            return false;
        }
        let mut batch = std::mem::take(&mut self.batch);
        let has_requests = !batch.proposals.is_empty() || !batch.forwarded.is_empty();
        for message in batch.forwarded.drain(..) {
            self.handle_message(message);
        }
        // After a stall, the callers of the first requests have given up long ago.
        for proposal in batch.proposals.drain(..).filter(|it| !it.is_abandoned()) {
            self.propose(proposal);
        }
        self.batch = batch;
        has_requests
    }

    /// Starts a transfer of the leadership.
    pub(super) fn transfer_leader(&mut self, to: NodeId) {
        self.end_delay();
        self.parts.raft.transfer_leader(to);
    }

    /// Proposes the batch at once, before the leadership is transferred. Afterwards this member
    /// would have to forward it, and may stop first.
    pub(super) fn end_delay(&mut self) {
        self.batch.delay = None;
        self.propose_batch();
    }

    /// Delays the next batch if this step has proposed one, and a delay is of use.
    pub(super) fn plan_next_batch(&mut self, has_proposed: bool) {
        let (batch, now, status) = (&mut self.batch, self.now, self.parts.raft.status());
        let committed = status.hard_state.commit;
        if let Some((_, since)) = batch.timed_entry.take_if(|(index, _)| *index <= committed) {
            batch.commit_time = now.saturating_sub(since);
        }
        let uncommitted = status.last_index.0.saturating_sub(committed.0);
        if uncommitted >= self.options.busy_entries {
            batch.busy_until = now + BUSY_TIME;
        }
        if uncommitted > 0 {
            batch.timed_entry.get_or_insert((status.last_index, now));
            if has_proposed && now < batch.busy_until && batch.commit_time < SLOW_COMMIT {
                batch.delay = Some(Delay { committed, until: now + MAX_DELAY });
            }
        }
        self.context.member_status.delays_proposals.set(batch.delay.is_some());
    }
}
