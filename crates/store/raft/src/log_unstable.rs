//! Log entries that are not yet known to be in storage.

use crate::entry::Entry;
use crate::storage::Snapshot;
use crate::types::{EntryId, LogIndex, Term};
use alloc::collections::VecDeque;

/// Capacity kept after all entries are stored, for later proposals.
const MAX_IDLE_CAPACITY: usize = 4096;

/// Entries and a snapshot that were accepted and are not known to be stored.
///
/// They stay here while they are being written, so that the log always reads the same. They are
/// removed when the write is reported done and no write in progress can replace them, see
/// [`Unstable::stable_to`]. `offset` may be at or below the last stored index. The next write then
/// replaces the end of the stored log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Unstable<P> {
    snapshot: Option<Snapshot<P>>,
    snapshot_in_progress: bool,
    /// `entries[i]` has index `offset + i`.
    entries: VecDeque<Entry<P>>,
    offset: LogIndex,
    /// Entries before this index are being written. Invariant: `offset <= in_progress_to`.
    in_progress_to: LogIndex,
}

impl<P: Clone> Unstable<P> {
    pub(crate) fn new(offset: LogIndex) -> Self {
        Self {
            snapshot: None,
            snapshot_in_progress: false,
            entries: VecDeque::new(),
            offset,
            in_progress_to: offset,
        }
    }

    pub(crate) fn offset(&self) -> LogIndex {
        self.offset
    }

    pub(crate) fn snapshot(&self) -> Option<&Snapshot<P>> {
        self.snapshot.as_ref()
    }

    pub(crate) fn first_index(&self) -> Option<LogIndex> {
        self.snapshot.as_ref().map(|snapshot| snapshot.meta.id.index.next())
    }

    pub(crate) fn last_id(&self) -> Option<EntryId> {
        match self.entries.back() {
            Some(entry) => Some(entry.id),
            None => self.snapshot.as_ref().map(|snapshot| snapshot.meta.id),
        }
    }

    pub(crate) fn term(&self, index: LogIndex) -> Option<Term> {
        if index < self.offset {
            let id = self.snapshot.as_ref()?.meta.id;
            return (id.index == index).then_some(id.term);
        }
        self.entries.get((index - self.offset) as usize).map(|entry| entry.id.term)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns those of the entries `lo..hi` that are unstable.
    pub(crate) fn range(&self, lo: LogIndex, hi: LogIndex) -> impl Iterator<Item = &Entry<P>> {
        let len = self.entries.len();
        let hi = ((hi - self.offset) as usize).min(len);
        let lo = ((lo - self.offset) as usize).min(hi);
        self.entries.range(lo..hi)
    }

    /// Returns the entries whose write has not started.
    pub(crate) fn next_entries(&self) -> impl ExactSizeIterator<Item = &Entry<P>> {
        self.entries.range((self.in_progress_to - self.offset) as usize..)
    }

    pub(crate) fn has_next_entries(&self) -> bool {
        self.in_progress_to - self.offset < self.entries.len() as u64
    }

    /// Returns the snapshot if its write has not started.
    pub(crate) fn next_snapshot(&self) -> Option<&Snapshot<P>> {
        self.snapshot.as_ref().filter(|_| !self.snapshot_in_progress)
    }

    /// Marks all entries and the snapshot as being written.
    pub(crate) fn accept_in_progress(&mut self) {
        self.in_progress_to = self.offset + self.entries.len() as u64;
        self.snapshot_in_progress = self.snapshot.is_some();
    }

    /// Removes entries up to `id`: they are stored, and no write in progress will replace them.
    ///
    /// Comparing `id` with the entries here is not sufficient, because of an ABA race (etcd-io/raft
    /// #8): entries A are being written, B replaces them, then a newer leader sends A again, and
    /// all three writes are queued. The completion of the first write matches A, but storage will
    /// contain B for a while. Therefore the caller also compares terms: B and the second A came
    /// with new terms, so completions from earlier terms are ignored, and each later write confirms
    /// all entries up to the end again.
    pub(crate) fn stable_to(&mut self, id: EntryId) {
        if id.index < self.offset || self.term(id.index) != Some(id.term) {
            return;
        }
        self.entries.drain(..=(id.index - self.offset) as usize);
        self.offset = id.index.next();
        self.in_progress_to = self.in_progress_to.max(self.offset);
        if self.entries.is_empty() && self.entries.capacity() > MAX_IDLE_CAPACITY {
            self.entries.shrink_to(MAX_IDLE_CAPACITY);
        }
    }

    pub(crate) fn stable_snapshot_to(&mut self, index: LogIndex) {
        if self.snapshot.as_ref().is_some_and(|snapshot| snapshot.meta.id.index == index) {
            self.snapshot = None;
            self.snapshot_in_progress = false;
        }
    }

    /// Replaces the whole log with a snapshot.
    pub(crate) fn restore(&mut self, snapshot: Snapshot<P>) {
        self.offset = snapshot.meta.id.index.next();
        self.in_progress_to = self.offset;
        self.entries.clear();
        self.snapshot = Some(snapshot);
        self.snapshot_in_progress = false;
    }

    /// Removes all entries at or after `from`, which are about to be replaced. They no longer count
    /// as being written.
    pub(crate) fn truncate(&mut self, from: LogIndex) {
        if from <= self.offset {
            self.offset = from;
            self.in_progress_to = from;
            self.entries.clear();
        } else {
            self.entries.truncate((from - self.offset) as usize);
            self.in_progress_to = self.in_progress_to.min(from);
        }
    }

    /// Appends the next entry.
    pub(crate) fn push(&mut self, entry: Entry<P>) {
        debug_assert_eq!(entry.id.index, self.offset + self.entries.len() as u64);
        self.entries.push_back(entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::EntryBody;
    use crate::storage::SnapshotMeta;
    use alloc::vec::Vec;

    type U = Unstable<&'static str>;

    fn entry(term: u64, index: u64) -> Entry<&'static str> {
        Entry { id: EntryId::new(term, index), body: EntryBody::Empty }
    }

    fn snapshot(term: u64, index: u64) -> Snapshot<&'static str> {
        let meta = SnapshotMeta { id: EntryId::new(term, index), ..SnapshotMeta::default() };
        Snapshot { meta, data: "" }
    }

    /// Creates entries of these terms from index 5 on.
    fn from_5(terms: &[u64]) -> U {
        let mut unstable = U::new(LogIndex(5));
        for (at, term) in terms.iter().enumerate() {
            unstable.push(entry(*term, 5 + at as u64));
        }
        unstable
    }

    fn next(unstable: &U) -> Vec<u64> {
        unstable.next_entries().map(|entry| entry.id.index.0).collect()
    }

    fn append(unstable: &mut U, term: u64, indexes: core::ops::RangeInclusive<u64>) {
        unstable.truncate(LogIndex(*indexes.start()));
        for index in indexes {
            unstable.push(entry(term, index));
        }
    }

    #[test]
    fn returns_each_entry_to_write_once() {
        let mut unstable = from_5(&[1, 1]);
        assert_eq!(next(&unstable), [5, 6]);
        unstable.accept_in_progress();
        assert!(!unstable.has_next_entries());
        unstable.push(entry(1, 7));
        assert_eq!(next(&unstable), [7]);
    }

    #[test]
    fn term_covers_entries_and_the_snapshot_before_them() {
        let mut unstable = U::new(LogIndex(5));
        assert_eq!((unstable.term(LogIndex(5)), unstable.last_id()), (None, None));
        unstable.restore(snapshot(1, 4));
        assert_eq!(unstable.first_index(), Some(LogIndex(5)));
        assert_eq!(unstable.last_id(), Some(EntryId::new(1, 4)));
        unstable.push(entry(2, 5));
        let terms = [3, 4, 5, 6].map(|index| unstable.term(LogIndex(index)).map(|term| term.0));
        assert_eq!(terms, [None, Some(1), Some(2), None]);
        assert_eq!(unstable.last_id(), Some(EntryId::new(2, 5)));
    }

    #[test]
    fn only_replaced_entries_are_written_again() {
        // All entries, from before the first, from the middle, after the last.
        let cases = [
            (5..=6, alloc::vec![5, 6], 5),
            (3..=4, alloc::vec![3, 4], 3),
            (6..=8, alloc::vec![6, 7, 8], 5),
            (7..=8, alloc::vec![7, 8], 5),
        ];
        for (indexes, to_write, offset) in cases {
            let mut unstable = from_5(&[1, 1]);
            unstable.accept_in_progress();
            append(&mut unstable, 2, indexes.clone());
            assert_eq!(next(&unstable), to_write, "{indexes:?}");
            assert_eq!(unstable.offset(), LogIndex(offset), "{indexes:?}");
            assert_eq!(unstable.last_id(), Some(EntryId::new(2, *indexes.end())));
        }
    }

    #[test]
    fn only_matching_entries_become_stable() {
        let cases = [
            // Term, index -> remaining entries
            (1, 5, alloc::vec![6, 7]),
            (1, 6, alloc::vec![7]),
            (2, 7, alloc::vec![]),
            (1, 7, alloc::vec![5, 6, 7]),
            (2, 6, alloc::vec![5, 6, 7]),
            (1, 4, alloc::vec![5, 6, 7]),
            (2, 8, alloc::vec![5, 6, 7]),
        ];
        for (term, index, left) in cases {
            let mut unstable = from_5(&[1, 1, 2]);
            unstable.stable_to(EntryId::new(term, index));
            assert_eq!(next(&unstable), left, "{term}/{index}");
        }
    }

    /// The write of overwritten entries completes late (etcd-io/raft #8).
    #[test]
    fn raft_8_completion_of_overwritten_entries_is_ignored() {
        let mut unstable = from_5(&[1, 1]);
        unstable.accept_in_progress();
        append(&mut unstable, 2, 5..=6);
        unstable.accept_in_progress();
        unstable.stable_to(EntryId::new(1, 6));
        assert!(!unstable.is_empty());
        unstable.stable_to(EntryId::new(2, 6));
        assert!(unstable.is_empty());
        assert_eq!(unstable.offset(), LogIndex(7));
    }

    #[test]
    fn a_snapshot_replaces_all_entries_until_it_is_installed() {
        let mut unstable = from_5(&[1, 1]);
        unstable.accept_in_progress();
        unstable.restore(snapshot(3, 20));
        assert!(unstable.is_empty() && unstable.next_snapshot().is_some());
        unstable.accept_in_progress();
        assert!(unstable.next_snapshot().is_none() && unstable.snapshot().is_some());
        // A second snapshot before the first is installed (etcd #18055).
        unstable.restore(snapshot(3, 30));
        unstable.stable_snapshot_to(LogIndex(20));
        assert_eq!(unstable.next_snapshot().map(|s| s.meta.id.index), Some(LogIndex(30)));
        unstable.accept_in_progress();
        unstable.stable_snapshot_to(LogIndex(30));
        assert!(unstable.snapshot().is_none());
        assert_eq!(unstable.offset(), LogIndex(31));
    }
}
