//! Drops the log entries from memory that no member seems to need. They repeat the values that the
//! store has in memory too.
//!
//! The guarantee: while all members are connected and current, an entry leaves the memory about
//! six seconds after it was applied and synced, unless it is at the end of the log. Entries stay
//! in memory while a member is away, or if the options prevent sending them from the disk.
//!
//! A follower cannot see how far another follower has come. If it becomes the leader of one that is
//! further behind, it sends these entries from its disk (`old_entries`). A member that is added
//! later gets a snapshot, and so may one that returns with an older copy of its data directory.

use std::collections::VecDeque;
use std::time::Duration;

use pintle_raft::{LogIndex, StateRole, Storage as _};

use super::RaftLoop;
use super::old_entries::RECENT_SEGMENTS;
use crate::Fatal;
use crate::log_memory::{LogMemory, last_entry_to_drop, memory_after};

#[derive(Debug, Default)]
pub(super) struct UnneededEntries {
    /// The time of each recent tick, and the last entry that no member was known to lack then.
    replicated: VecDeque<(Duration, LogIndex)>,
    has_dropped: bool,
}

impl RaftLoop {
    /// Drops the entries that have become old enough. Call it with each tick.
    pub(super) fn drop_unneeded_entries(&mut self) -> Result<(), Fatal> {
        let keeps_few_segments = (1..RECENT_SEGMENTS).contains(&self.parts.snapshots.max_wals);
        if keeps_few_segments || self.options.catch_up_log_bytes == Some(0) {
            return Ok(());
        }
        let Some(replicated) = self.replicated_index() else {
            self.unneeded_entries.replicated.clear();
            return Ok(());
        };
        self.unneeded_entries.replicated.push_back((self.now, replicated));
        let LogMemory { keep_time, tail_bytes, .. } = self.options.log_memory;
        let mut last_unneeded = None;
        while let Some((_, index)) =
            self.unneeded_entries.replicated.pop_front_if(|(at, _)| *at + keep_time <= self.now)
        {
            last_unneeded = Some(index.min(replicated));
        }
        let Some(last_unneeded) = last_unneeded else { return Ok(()) };
        // A member that returns compares its last request with the leader's (`history`). So the
        // last `tail_bytes` stay, and one entry before them, which may be that request.
        let storage = self.parts.raft.storage();
        let max_bytes = memory_after(storage, last_unneeded) + tail_bytes;
        let first_kept = last_entry_to_drop(storage, last_unneeded.next(), max_bytes);
        let Some(first_kept) = first_kept.filter(|index| *index > storage.first_index()) else {
            return Ok(());
        };
        self.unneeded_entries.has_dropped = true;
        self.drop_entries_to(first_kept.prev())
    }

    pub(crate) fn has_dropped_unneeded_entries(&self) -> bool {
        self.unneeded_entries.has_dropped
    }

    /// Returns the last durable entry that no member is known to lack; `None` if one is away.
    fn replicated_index(&self) -> Option<LogIndex> {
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
