//! `MemStorage`: the log in memory, for drivers with a write-ahead log and for tests.

use super::{Snapshot, SnapshotMeta, Storage};
use crate::conf_change::ConfState;
use crate::entry::{Entry, EntryBody, Payload};
use crate::error::StorageError;
use crate::types::{EntryId, HardState, LogIndex, Term};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::Range;

/// A [`Storage`] in memory. It writes nothing to disk: a driver with a write-ahead log appends the
/// same entries to both.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MemStorage<P> {
    hard_state: HardState,
    conf_state: ConfState,
    snapshot: Option<Snapshot<P>>,
    /// The last entry that was compacted or included in a snapshot.
    compacted: EntryId,
    /// `entries[i]` has index `compacted.index + 1 + i`.
    entries: VecDeque<Entry<P>>,
    /// The running total of the sizes before each entry, and after the last one.
    offsets: VecDeque<u64>,
}

impl<P> Default for MemStorage<P> {
    fn default() -> Self {
        Self {
            hard_state: HardState::default(),
            conf_state: ConfState::default(),
            snapshot: None,
            compacted: EntryId::default(),
            entries: VecDeque::new(),
            offsets: VecDeque::from([0]),
        }
    }
}

impl<P: Payload> MemStorage<P> {
    /// Creates an empty log without members.
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty log that continues after a stored snapshot.
    pub fn after_snapshot(meta: SnapshotMeta) -> Self {
        Self { compacted: meta.id, conf_state: meta.conf_state, ..Self::default() }
    }

    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    pub fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
    }

    pub fn conf_state(&self) -> &ConfState {
        &self.conf_state
    }

    /// Sets the configuration with which a node starts on this storage. It must belong to the
    /// applied index with which the node starts.
    pub fn set_conf_state(&mut self, conf_state: ConfState) {
        self.conf_state = conf_state;
    }

    /// Appends entries. They replace existing entries from the same index on. Compacted entries are
    /// skipped.
    pub fn append(
        &mut self,
        entries: impl IntoIterator<Item = Entry<P>>,
    ) -> Result<(), StorageError> {
        for entry in entries {
            if entry.id.index <= self.compacted.index {
                continue;
            }
            let at = entry.id.index - self.first_index();
            if at > self.entries.len() as u64 {
                // The entries would leave a gap.
                return Err(StorageError::Unavailable);
            }
            let at = at as usize;
            self.entries.truncate(at);
            self.offsets.truncate(at + 1);
            self.offsets.push_back(self.offsets[at] + entry.size());
            self.entries.push_back(entry);
        }
        Ok(())
    }

    /// Replaces the whole log with a received snapshot.
    pub fn apply_snapshot(&mut self, snapshot: Snapshot<P>) -> Result<(), StorageError> {
        let have = self.snapshot.as_ref().map_or(LogIndex::ZERO, |s| s.meta.id.index);
        if have != LogIndex::ZERO && have >= snapshot.meta.id.index {
            return Err(StorageError::SnapshotOutOfDate);
        }
        self.compacted = snapshot.meta.id;
        self.conf_state = snapshot.meta.conf_state.clone();
        self.entries.clear();
        self.offsets = VecDeque::from([0]);
        self.snapshot = Some(snapshot);
        Ok(())
    }

    /// Records a snapshot that the application has created at an applied index. The log is kept.
    pub fn create_snapshot(
        &mut self,
        index: LogIndex,
        conf_state: ConfState,
        data: P,
    ) -> Result<&Snapshot<P>, StorageError> {
        if self.snapshot.as_ref().is_some_and(|s| index <= s.meta.id.index) {
            return Err(StorageError::SnapshotOutOfDate);
        }
        let id = EntryId { term: self.term(index)?, index };
        Ok(self.snapshot.insert(Snapshot { meta: SnapshotMeta { id, conf_state }, data }))
    }

    /// Removes the entries up to and including `index`, which must be applied.
    pub fn compact(&mut self, index: LogIndex) -> Result<(), StorageError> {
        if index <= self.compacted.index {
            return Err(StorageError::Compacted);
        }
        let term = self.term(index)?;
        let count = (index - self.compacted.index) as usize;
        self.entries.drain(..count);
        self.offsets.drain(..count);
        self.compacted = EntryId { term, index };
        // Release unused capacity. The factor of four keeps the total cost linear.
        if self.entries.len() < self.entries.capacity() / 4 {
            self.entries.shrink_to(self.entries.len() * 2);
            self.offsets.shrink_to(self.offsets.len() * 2);
        }
        Ok(())
    }

    /// Passes the payloads of a range of entries to `update`, which must not change their size. A
    /// driver can drop what only it needs, and only until an entry is applied.
    pub fn update_payloads(&mut self, range: Range<LogIndex>, mut update: impl FnMut(&mut P)) {
        let first = self.first_index();
        let at = |index: LogIndex| (index.max(first) - first) as usize;
        let end = at(range.end).min(self.entries.len());
        for entry in self.entries.range_mut(at(range.start).min(end)..end) {
            if let EntryBody::Normal(payload) = &mut entry.body {
                update(payload);
            }
        }
    }

    /// Returns the total size ([`Entry::size`]) of all entries.
    pub fn bytes(&self) -> u64 {
        self.bytes_after(LogIndex::ZERO)
    }

    /// Returns the total size of the entries after an index.
    pub fn bytes_after(&self, index: LogIndex) -> u64 {
        let skipped = index.clamp(self.compacted.index, self.last_index()) - self.compacted.index;
        self.offsets[self.entries.len()] - self.offsets[skipped as usize]
    }

    /// Returns all entries, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Entry<P>> + ExactSizeIterator {
        self.entries.iter()
    }
}

impl<P: Payload> Storage<P> for MemStorage<P> {
    fn initial_state(&self) -> Result<(HardState, ConfState), StorageError> {
        Ok((self.hard_state, self.conf_state.clone()))
    }

    fn entries(
        &self,
        range: Range<LogIndex>,
        max_bytes: u64,
        into: &mut Vec<Entry<P>>,
    ) -> Result<(), StorageError> {
        if range.start <= self.compacted.index {
            return Err(StorageError::Compacted);
        }
        if range.end > self.last_index().next() {
            return Err(StorageError::Unavailable);
        }
        let first = self.first_index();
        let (lo, hi) = ((range.start - first) as usize, (range.end - first) as usize);
        // Most reads return a whole batch, but a byte limit may end a long one early.
        into.reserve(hi.saturating_sub(lo).min(1024));
        let mut bytes = 0u64;
        for (at, entry) in self.entries.range(lo..hi.max(lo)).enumerate() {
            bytes = bytes.saturating_add(entry.size());
            if at > 0 && bytes > max_bytes {
                break;
            }
            into.push(entry.clone());
        }
        Ok(())
    }

    fn term(&self, index: LogIndex) -> Result<Term, StorageError> {
        if index == self.compacted.index {
            return Ok(self.compacted.term);
        }
        if index < self.compacted.index {
            return Err(StorageError::Compacted);
        }
        let at = (index - self.first_index()) as usize;
        self.entries.get(at).map(|entry| entry.id.term).ok_or(StorageError::Unavailable)
    }

    fn first_index(&self) -> LogIndex {
        self.compacted.index.next()
    }

    fn last_index(&self) -> LogIndex {
        self.compacted.index + self.entries.len() as u64
    }

    fn snapshot(&self) -> Result<Snapshot<P>, StorageError> {
        self.snapshot.clone().ok_or(StorageError::SnapshotTemporarilyUnavailable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    type Mem = MemStorage<&'static str>;

    fn entry(term: u64, index: u64) -> Entry<&'static str> {
        Entry { id: EntryId::new(term, index), body: EntryBody::Empty }
    }

    /// Entries 4 to 6 of terms 4 to 6, after a compacted entry 3.
    fn storage() -> Mem {
        let meta = SnapshotMeta { id: EntryId::new(3, 3), ..SnapshotMeta::default() };
        let mut storage = MemStorage::after_snapshot(meta);
        storage.append((4..=6).map(|n| entry(n, n))).expect("no gaps");
        storage
    }

    fn terms(storage: &Mem) -> Vec<u64> {
        storage.iter().map(|entry| entry.id.term.0).collect()
    }

    #[test]
    fn keeps_the_term_of_the_last_compacted_entry() {
        let term = |index| storage().term(LogIndex(index));
        assert_eq!(term(2), Err(StorageError::Compacted));
        assert_eq!([term(3), term(4), term(6)], [Ok(Term(3)), Ok(Term(4)), Ok(Term(6))]);
        assert_eq!(term(7), Err(StorageError::Unavailable));
        assert_eq!((storage().first_index(), storage().last_index()), (LogIndex(4), LogIndex(6)));
    }

    #[test]
    fn entries_respects_the_size_limit_but_returns_at_least_one() {
        let get = |lo, hi, max| {
            let mut into = Vec::new();
            storage()
                .entries(LogIndex(lo)..LogIndex(hi), max, &mut into)
                .map(|()| into.iter().map(|entry| entry.id.index.0).collect::<Vec<_>>())
        };
        let size = entry(4, 4).size();
        assert_eq!(get(3, 5, u64::MAX), Err(StorageError::Compacted));
        assert_eq!(get(4, 8, u64::MAX), Err(StorageError::Unavailable));
        assert_eq!(get(4, 7, u64::MAX), Ok(alloc::vec![4, 5, 6]));
        assert_eq!(get(4, 7, 0), Ok(alloc::vec![4]));
        assert_eq!(get(4, 7, 2 * size), Ok(alloc::vec![4, 5]));
        assert_eq!(get(5, 7, 3 * size - 1), Ok(alloc::vec![5, 6]));
        assert_eq!(get(5, 5, u64::MAX), Ok(alloc::vec![]));
    }

    #[test]
    fn updates_the_payloads_of_a_range_as_far_as_it_is_stored() {
        let mut storage = storage();
        let body = || EntryBody::Normal("old");
        let entries = (5..=6).map(|n| Entry { id: EntryId::new(n, n), body: body() });
        storage.append(entries).expect("no gaps");
        for (range, expected) in
            [(0..6, ["new", "old"]), (6..9, ["new", "new"]), (8..9, ["new"; 2])]
        {
            let range = LogIndex(range.start)..LogIndex(range.end);
            storage.update_payloads(range, |payload| *payload = "new");
            let payloads = storage.iter().filter_map(|entry| match entry.body {
                EntryBody::Normal(payload) => Some(payload),
                _ => None,
            });
            assert_eq!(payloads.collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn append_replaces_conflicting_entries_and_rejects_gaps() {
        for (first, new, after) in [
            (1, &[1, 2][..], &[4, 5, 6][..]),
            (2, &[2, 3, 9, 9], &[9, 9]),
            (5, &[8, 8], &[4, 8, 8]),
            (7, &[7], &[4, 5, 6, 7]),
            (4, &[], &[4, 5, 6]),
        ] {
            let mut storage = storage();
            storage.append((first..).zip(new).map(|(at, term)| entry(*term, at))).expect("no gaps");
            assert_eq!(terms(&storage), after, "{first} {new:?}");
        }
        let mut storage = storage();
        let gap = storage.append([entry(8, 8)]);
        assert_eq!(gap.map_err(|e| e.to_string()), Err(StorageError::Unavailable.to_string()));
        assert_eq!(terms(&storage), [4, 5, 6]);
    }

    #[test]
    fn compact_keeps_the_term_of_the_last_compacted_entry() {
        let mut storage = storage();
        assert_eq!(storage.compact(LogIndex(3)), Err(StorageError::Compacted));
        assert_eq!(storage.compact(LogIndex(7)), Err(StorageError::Unavailable));
        assert_eq!(storage.compact(LogIndex(5)), Ok(()));
        assert_eq!((terms(&storage), storage.term(LogIndex(5))), (alloc::vec![6], Ok(Term(5))));
        assert_eq!(storage.compact(LogIndex(6)), Ok(()));
        assert_eq!((storage.first_index(), storage.last_index()), (LogIndex(7), LogIndex(6)));
    }

    #[test]
    fn rejects_snapshots_that_are_not_newer() {
        let mut storage = storage();
        assert_eq!(storage.snapshot(), Err(StorageError::SnapshotTemporarilyUnavailable));
        storage.create_snapshot(LogIndex(5), ConfState::default(), "five").expect("in the log");
        let older = storage.create_snapshot(LogIndex(4), ConfState::default(), "four");
        assert_eq!(older, Err(StorageError::SnapshotOutOfDate));
        assert_eq!(storage.snapshot().map(|s| s.meta.id), Ok(EntryId::new(5, 5)));
        let received = |index| {
            let meta = SnapshotMeta { id: EntryId::new(7, index), ..SnapshotMeta::default() };
            Snapshot { meta, data: "received" }
        };
        assert_eq!(storage.apply_snapshot(received(5)), Err(StorageError::SnapshotOutOfDate));
        assert_eq!(storage.apply_snapshot(received(9)), Ok(()));
        assert_eq!((storage.iter().len(), storage.last_index()), (0, LogIndex(9)));
        assert_eq!(storage.term(LogIndex(9)), Ok(Term(7)));
    }
}
