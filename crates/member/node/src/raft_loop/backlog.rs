//! Limits the entries that are in the log, but not applied or not synced yet.
//!
//! The guarantee: however slowly a member applies entries or writes its files, the entries and
//! changes that wait take a bounded amount of its memory, and it goes on by itself afterwards.
//!
//! | if | then |
//! |---|---|
//! | the write buffers of the db file are full | no entry is applied until a commit ends |
//! | over 5000 committed and synced entries wait | clients get "too many requests", as in etcd |
//! | all such entries take half of the log's memory | new requests wait, also large forwarded ones |
//! | they take all of it | a follower drops appends |
//! | its db file is stalled | it takes further ones up to a reserve, since the quorum may need it |
//!
//! Raft sends dropped appends again. The requests of the raft loop itself, such as the expiry of a
//! lease, and changes of the members are never held back.
//!
//! A leader cannot refuse a forwarded request. But each member forwards only a window of requests
//! at a time, so it slows down while these wait.

use std::time::Duration;

use pintle_proto::etcdserverpb::InternalRaftRequest;
use pintle_raft::{Body, EntryBody, LogIndex, Message, StateRole};

use super::RaftLoop;
use crate::log_memory::memory_after;
use crate::wire::Payload;

/// The number of waiting committed entries above which requests are refused. It is etcd's.
const MAX_COMMITTED_ENTRIES: u64 = 5000;
/// The size up to which a forwarded request is small.
const SMALL_REQUEST_BYTES: u64 = 64 << 10;

/// The entries that were left when the raft loop had last applied all that it could.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    committed_entries: u64,
    /// The memory of all entries that are not applied, or not synced.
    bytes: u64,
    /// While requests wait and the write buffers are full: the applied index, and the time since
    /// which it has not changed.
    stall: Option<(u64, Duration)>,
}

impl RaftLoop {
    /// Updates the backlog. Call it when all output of raft is processed.
    pub(super) fn measure_backlog(&mut self) {
        let (raft, applied) = (&self.parts.raft, self.parts.state.applied().index);
        let synced = raft.stable_index().unwrap_or_default();
        // Entries that only wait for a sync are no overload.
        let committed = raft.status().hard_state.commit.min(synced).0;
        let bytes = memory_after(raft.storage(), LogIndex(self.durable_index()));
        let waits_for_db = self.are_write_buffers_full() && !self.db_commits.waits_for_log();
        let is_full = bytes >= self.options.log_memory.backlog_bytes && waits_for_db;
        let stall = self.backlog.stall.filter(|(index, _)| *index == applied);
        self.backlog = Backlog {
            committed_entries: committed.saturating_sub(applied),
            bytes,
            stall: is_full.then(|| stall.unwrap_or((applied, self.now))),
        };
    }

    /// Returns whether the next entry must wait for a commit of the db file.
    pub(super) fn are_write_buffers_full(&self) -> bool {
        self.parts.state.views().backend.uncommitted_bytes() >= self.options.write_buffer_bytes
    }

    /// Returns whether the request of a caller gets "too many requests".
    pub(super) fn backlog_refuses(&self, request: &InternalRaftRequest) -> bool {
        // A member that starts with a backlog must still be able to publish its URLs.
        let is_for_start =
            request.cluster_member_attr_set.is_some() || request.cluster_version_set.is_some();
        let has_priority = self.options.prioritizes_revokes && request.lease_revoke.is_some();
        let limit = if has_priority { 2 * MAX_COMMITTED_ENTRIES } else { MAX_COMMITTED_ENTRIES };
        self.backlog.committed_entries > limit && !is_for_start
    }

    /// Returns whether the requests of callers wait until more entries are applied.
    pub(super) fn backlog_delays_callers(&self) -> bool {
        self.backlog.bytes >= self.options.log_memory.backlog_bytes
    }

    /// Returns whether this leader lets forwarded requests wait.
    pub(super) fn backlog_delays_forwarded(&self) -> bool {
        self.backlog_delays_callers()
            && self.parts.raft.status().soft_state.role == StateRole::Leader
            && !self.may_use_reserve()
    }

    /// Returns whether forwarded requests pass those that wait. Their member answers them without
    /// waiting for the leader to apply them, so small ones may use the memory of the waiting ones.
    pub(super) fn may_overtake_backlog(&mut self, entries: &[EntryBody<Payload>]) -> bool {
        let bytes = self.backlog.bytes + self.proposals.forwarded().bytes();
        let has_room =
            bytes < self.options.log_memory.backlog_bytes + self.options.log_memory.total_bytes;
        let are_small = entries.iter().all(|body| body.payload_size() <= SMALL_REQUEST_BYTES);
        (has_room && are_small) || entries.iter().any(EntryBody::is_conf_change)
    }

    /// Returns whether a message is an append for which there is no room.
    pub(super) fn backlog_drops(&self, message: &Message<Payload>) -> bool {
        let is_append = matches!(message.body, Body::Append { .. });
        let is_full = self.backlog.bytes >= self.options.log_memory.total_bytes;
        // Entries that only wait for their commit may need further ones for that, such as the first
        // entry of a new leader.
        let is_busy = self.backlog.committed_entries > 0 || self.pending_appends.is_syncing();
        is_append && is_full && is_busy && !self.may_use_reserve()
    }

    /// Returns whether the db file has been stalled for a while, and the reserve has room. The log
    /// still works then, so this member can help the others to commit.
    fn may_use_reserve(&self) -> bool {
        let patience = self.options.election_timeout / 2;
        self.backlog.stall.is_some_and(|(_, since)| self.now >= since + patience)
            && self.backlog.bytes < self.options.log_memory.stalled_bytes
    }
}
