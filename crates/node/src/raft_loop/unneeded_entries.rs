//! Drops the log entries from memory that no member seems to need. They repeat the values that the
//! store has in memory too.
//!
//! The guarantee: while all members are connected and current, an entry leaves the memory about
//! [`KEEP_TIME`] after it was applied and synced, unless it is at the end of the log. No entry is
//! dropped for its age while a member is away.
//!
//! A follower cannot see how far another follower has come. If it becomes the leader of one that is
//! further behind, it sends these entries from its disk (`old_entries`).

use std::collections::VecDeque;
use std::time::Duration;

use pintle_raft::{LogIndex, StateRole, Storage as _};

use super::RaftLoop;
use crate::Fatal;
use crate::log_memory::{SMALL_LOG_BYTES, last_entry_to_drop, memory_after};

/// A little more than the five seconds after which a silent member counts as away by default.
const KEEP_TIME: Duration = Duration::from_secs(6);

/// The time of each recent tick, and the index that all members seemed to have then.
pub(super) type SharedIndexes = VecDeque<(Duration, LogIndex)>;

impl RaftLoop {
    /// Drops the entries that have become old enough. Call it with each tick.
    pub(super) fn drop_unneeded_entries(&mut self) -> Result<(), Fatal> {
        let Some(shared) = self.index_of_all_members() else {
            self.shared_indexes.clear();
            return Ok(());
        };
        self.shared_indexes.push_back((self.now, shared));
        let mut old = None;
        while let Some((_, index)) =
            self.shared_indexes.pop_front_if(|(at, _)| *at + KEEP_TIME <= self.now)
        {
            old = Some(index.min(shared));
        }
        let Some(old) = old else { return Ok(()) };
        // A member that returns compares its last request with the leader's (`history`). So a small
        // log stays, together with the entry before it, which may be that request.
        let storage = self.parts.raft.storage();
        let max_bytes = memory_after(storage, old) + SMALL_LOG_BYTES;
        let first_kept = last_entry_to_drop(storage, old.next(), max_bytes);
        match first_kept.filter(|index| *index > storage.first_index()) {
            Some(index) => self.drop_entries_to(index.prev()),
            None => Ok(()),
        }
    }

    /// Returns the last durable entry that no member is known to lack; `None` if one is away.
    fn index_of_all_members(&self) -> Option<LogIndex> {
        let (status, peers) = (self.parts.raft.status(), self.context.peers.get()?);
        let mut index = status.applied.min(LogIndex(self.durable_index()));
        for (id, progress) in status.progress.iter().filter(|(id, _)| *id != status.id) {
            peers.active_for(id.get())?;
            if status.soft_state.role == StateRole::Leader {
                index = index.min(progress.matched());
            }
        }
        Some(index)
    }
}
