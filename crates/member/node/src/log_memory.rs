//! The limits of the log entries in memory, which are the same at a start as while a member runs.

use std::time::Duration;

use pintle_raft::{LogIndex, MemStorage, Storage as _};

use crate::Options;
use crate::wire::Payload;

/// The memory that an entry takes beside its data.
pub(crate) const ENTRY_OVERHEAD_BYTES: u64 = 160;
/// A log of this size stays in memory even if there is no member to send it to.
pub(crate) const SMALL_LOG_BYTES: u64 = 128 << 10;
/// A member that crashes comes back with at most this much less than it has shown.
const MAX_AHEAD_BYTES: u64 = 8 << 20;

/// The division of [`Options::log_memory_bytes`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogMemory {
    /// The limit of all entries. Those that are not applied yet may use all of it.
    pub(crate) total_bytes: u64,
    /// The size of the unapplied entries from which on new requests wait.
    pub(crate) backlog_bytes: u64,
    /// The limit of the applied entries that are kept for members that are behind, and of the
    /// entries on their way to one member.
    pub(crate) kept_bytes: u64,
    /// The limit of the entries that are applied and not synced yet.
    pub(crate) ahead_bytes: u64,
    /// See [`Options::stalled_log_memory_bytes`].
    pub(crate) stalled_bytes: u64,
    /// See [`Options::log_tail_bytes`].
    pub(crate) tail_bytes: u64,
    /// See [`Options::log_keep_time`].
    pub(crate) keep_time: Duration,
}

impl LogMemory {
    pub(crate) fn new(options: &Options) -> Self {
        let total_bytes = options.log_memory_bytes;
        Self {
            total_bytes,
            backlog_bytes: total_bytes / 2,
            kept_bytes: total_bytes / 4,
            ahead_bytes: (total_bytes / 8).min(MAX_AHEAD_BYTES),
            stalled_bytes: options.stalled_log_memory_bytes,
            tail_bytes: options.log_tail_bytes,
            keep_time: options.log_keep_time,
        }
    }
}

/// Returns the memory of the entries after an index.
pub(crate) fn memory_after(storage: &MemStorage<Payload>, index: LogIndex) -> u64 {
    let index = index.clamp(storage.first_index().prev(), storage.last_index());
    storage.bytes_after(index) + (storage.last_index() - index) * ENTRY_OVERHEAD_BYTES
}

/// Returns the last entry to drop, so that the later ones take at most `max_bytes`; `None` if no
/// entry is to be dropped. The entry `applied` and those after it always stay.
pub(crate) fn last_entry_to_drop(
    storage: &MemStorage<Payload>,
    applied: LogIndex,
    max_bytes: u64,
) -> Option<LogIndex> {
    let droppable = (storage.first_index().0..applied.0).map(LogIndex);
    droppable.take_while(|index| memory_after(storage, index.prev()) > max_bytes).last()
}
