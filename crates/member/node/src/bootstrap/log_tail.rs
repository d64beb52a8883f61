//! The end of the log, which is the only part that a starting member loads into memory.

use std::collections::VecDeque;

use pintle_proto::raftpb::Entry;
use pintle_raft::EntryId;
use pintle_state::State;
use pintle_wal::{LoadedLog, RecoveredLog, SnapshotId, StoredEntries};

use crate::Options;
use crate::log_memory::{ENTRY_OVERHEAD_BYTES, LogMemory, SMALL_LOG_BYTES};

/// The entries that are not applied yet, and as many applied ones as a running member keeps.
pub(super) struct LogTail {
    /// The entry after which they begin.
    pub(super) previous: EntryId,
    pub(super) loaded: LoadedLog,
    /// The entries after the loaded ones. A list of these beside raft's would double their memory.
    pub(super) unread: StoredEntries,
}

impl LogTail {
    /// Returns the same entries, all of which are loaded.
    pub(super) fn load_all(mut self) -> Result<Self, pintle_wal::Error> {
        for entry in std::mem::take(&mut self.unread).read() {
            self.loaded.entries.push(entry?);
        }
        Ok(self)
    }
}

/// Reads the log until it is certain which applied entries stay.
pub(super) fn load(
    log: RecoveredLog,
    snapshot: SnapshotId,
    state: &State,
    options: &Options,
) -> Result<LogTail, pintle_wal::Error> {
    let applied = state.applied().index;
    let has_peers = state.views().members.list().len() > 1;
    let max_bytes = if has_peers { LogMemory::new(options).kept_bytes } else { SMALL_LOG_BYTES };
    let memory = |entry: &Entry| entry.data().len() as u64 + ENTRY_OVERHEAD_BYTES;
    let is_needless = |entry: &Entry, bytes: u64| {
        let age = applied.saturating_sub(entry.index());
        age > 0
            && (bytes > max_bytes
                || (bytes > SMALL_LOG_BYTES && age > options.raft.catchup_entries))
    };
    let (mut entries, mut bytes) = (VecDeque::new(), 0);
    let skipped = log.entries.index_before_last_bytes(max_bytes).min(applied.saturating_sub(1));
    for entry in log.entries.after(skipped).read() {
        let entry = entry?;
        bytes += memory(&entry);
        entries.push_back(entry);
        while let Some(dropped) = entries.pop_front_if(|first| is_needless(first, bytes)) {
            bytes -= memory(&dropped);
        }
        if entries.front().is_some_and(|first| first.index() >= applied) {
            break;
        }
    }
    let index = entries.front().map_or(snapshot.index, |first| first.index() - 1);
    let previous = EntryId::new(log.entries.term(index).unwrap_or(snapshot.term), index);
    let unread = log.entries.after(entries.back().map_or(index, Entry::index));
    let RecoveredLog { metadata, hard_state, repaired, .. } = log;
    let loaded = LoadedLog { metadata, hard_state, entries: entries.into(), repaired };
    Ok(LogTail { previous, loaded, unread })
}
