//! The interface to the stored log.

pub(crate) mod mem;

use crate::conf_change::ConfState;
use crate::entry::Entry;
use crate::error::StorageError;
use crate::types::{EntryId, HardState, LogIndex, Term};
use alloc::vec::Vec;
use core::ops::Range;

/// The last entry that a snapshot includes, and the configuration at that entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SnapshotMeta {
    pub id: EntryId,
    pub conf_state: ConfState,
}

/// A snapshot of the state machine.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Snapshot<P> {
    pub meta: SnapshotMeta,
    /// The application's data, from which it can restore the state.
    pub data: P,
}

/// Read access to the data that the application has stored.
///
/// The node owns its storage ([`crate::RawNode::storage_mut`]). The application writes the contents
/// of a [`crate::StorageAppend`] to it *before* it reports the append done. Until then the node
/// keeps these entries in its own memory.
pub trait Storage<P> {
    /// Returns the state that was stored before the node started. Both parts must belong to the
    /// same point in time, see [`crate::Config::applied`].
    fn initial_state(&self) -> Result<(HardState, ConfState), StorageError>;

    /// Appends the entries of `range` to `into`, up to a total size ([`Entry::size`]) of
    /// `max_bytes` but at least one.
    fn entries(
        &self,
        range: Range<LogIndex>,
        max_bytes: u64,
        into: &mut Vec<Entry<P>>,
    ) -> Result<(), StorageError>;

    /// Returns the term of an entry in `first_index() - 1 ..= last_index()`. The entry before the
    /// first one is compacted, but its term is still needed to compare logs.
    fn term(&self, index: LogIndex) -> Result<Term, StorageError>;

    /// Returns the index of the oldest entry, or the index after the last one if the log is empty.
    fn first_index(&self) -> LogIndex;

    fn last_index(&self) -> LogIndex;

    /// Returns the latest snapshot, to send it to a member.
    fn snapshot(&self) -> Result<Snapshot<P>, StorageError>;
}
