//! The state of a member, for the checks of simulations and of data directories.

use std::time::Duration;

use pintle_proto::raftpb;
use pintle_state::{EntryId, LeaseId, State, Views};

use super::Stepped;

impl Stepped {
    /// Returns whether this is a serving learner that refuses all that needs a leader.
    pub fn is_cut_off(&self) -> bool {
        self.context.member_status.cut_off.is_set()
    }

    /// Returns the time before which a serving learner claims to have all acknowledged writes.
    pub fn current_at(&self) -> Option<Duration> {
        self.context.member_status.current_at()
    }

    /// Returns the status of the raft node.
    pub fn raft(&self) -> pintle_raft::Status<'_> {
        self.raft_loop.status()
    }

    /// Returns the number of members with a wrong record in the db file at the start.
    pub fn corrected_members(&self) -> usize {
        self.corrected_members
    }

    /// Returns index and term of the log entries in raft's storage, oldest first.
    pub fn log(&self) -> Vec<(u64, u64)> {
        self.raft_loop.log_ids()
    }

    /// Returns whether entries have left the memory because all members had them.
    pub fn has_dropped_unneeded_entries(&self) -> bool {
        self.raft_loop.has_dropped_unneeded_entries()
    }

    /// Returns a log entry if it is in memory, even if raft's storage does not have it yet.
    pub fn entry(&self, index: u64) -> Option<raftpb::Entry> {
        self.raft_loop.log_entry(index)
    }

    /// Returns the remaining seconds of a lease, negative if it has expired; `None` on a follower.
    pub fn lease_left(&self, now: Duration, id: LeaseId) -> Option<i64> {
        self.context.lessor.lock().expiry.remaining(now, id)
    }

    /// Returns whether the member is the only voter and has applied everything ever acknowledged.
    pub fn reads_without_quorum(&self) -> bool {
        self.context.member_status.reads_without_quorum.is_set()
    }

    /// Returns whether the member leads and has applied everything from before its term.
    pub fn leads(&self) -> bool {
        self.context.member_status.leads.is_set()
    }

    /// Returns whether new proposals wait for the next batch.
    pub fn delays_proposals(&self) -> bool {
        self.context.member_status.delays_proposals.is_set()
    }

    /// Returns the number of transfers that the member has started for `--leader-priority`.
    pub fn priority_transfers(&self) -> u64 {
        self.context.metrics.priority_transfers.get()
    }

    /// Returns the last applied entry.
    pub fn applied(&self) -> EntryId {
        self.raft_loop.state().applied()
    }

    /// Returns whether the member has applied entries that it has not synced.
    pub fn is_ahead_of_log(&self) -> bool {
        self.applied().index > self.raft_loop.durable_index()
    }

    /// Returns the id of the member.
    pub fn member_id(&self) -> u64 {
        self.context.member_id
    }

    /// Returns the id of the cluster.
    pub fn cluster_id(&self) -> u64 {
        self.context.cluster_id
    }

    /// Returns the state machine.
    pub fn state(&self) -> &State {
        self.raft_loop.state()
    }

    /// Returns the state that readers see.
    pub fn views(&self) -> &Views {
        self.raft_loop.state().views()
    }

    /// Returns the status that other members ask for.
    pub fn peer_status(&self) -> crate::rejoin::PeerStatus {
        self.context.peer_status(self.views(), self.raft_loop.has_only_initial_entries())
    }
}
