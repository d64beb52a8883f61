//! The raft log: stored entries, unstable entries, and the committed and applied indexes.

use crate::entry::{Entry, EntryBody, Payload};
use crate::error::{Fatal, StorageError};
use crate::log_unstable::Unstable;
use crate::storage::{Snapshot, Storage};
use crate::types::{EntryId, LogIndex, Term};
use alloc::vec::Vec;

/// The log of one node.
///
/// Invariant: `applied <= applying <= committed <= last_index()`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RaftLog<P, S> {
    pub(crate) storage: S,
    pub(crate) unstable: Unstable<P>,
    committed: LogIndex,
    /// Last index returned in `Ready::apply`.
    applying: LogIndex,
    applied: LogIndex,
    budget: ApplyBudget,
    apply_unstable: bool,
    /// See [`crate::RawNode::allow_apply_ahead`].
    pub(crate) apply_ahead_bytes: u64,
}

/// Limits the bytes of committed entries that were returned and not yet reported as applied.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ApplyBudget {
    max: u64,
    used: u64,
    /// Set when the next entry exceeds the limit. Never set while no entry is being applied: one
    /// entry is always allowed, or a small limit would block the node forever.
    paused: bool,
}

impl<P: Payload, S: Storage<P>> RaftLog<P, S> {
    /// Starts with all entries before the first stored one committed and applied, and none after
    /// it.
    pub(crate) fn new(storage: S, max_applying_bytes: u64, apply_unstable: bool) -> Self {
        let before = storage.first_index().prev();
        let end = storage.last_index().next();
        Self {
            storage,
            unstable: Unstable::new(end),
            committed: before,
            applying: before,
            applied: before,
            budget: ApplyBudget { max: max_applying_bytes, used: 0, paused: false },
            apply_unstable,
            apply_ahead_bytes: 0,
        }
    }

    pub(crate) fn committed(&self) -> LogIndex {
        self.committed
    }

    pub(crate) fn applying(&self) -> LogIndex {
        self.applying
    }

    pub(crate) fn applied(&self) -> LogIndex {
        self.applied
    }

    pub(crate) fn first_index(&self) -> LogIndex {
        self.unstable.first_index().unwrap_or_else(|| self.storage.first_index())
    }

    pub(crate) fn last_index(&self) -> LogIndex {
        match self.unstable.last_id() {
            Some(id) => id.index,
            None => self.storage.last_index(),
        }
    }

    pub(crate) fn last_id(&self) -> Result<EntryId, Fatal> {
        if let Some(id) = self.unstable.last_id() {
            return Ok(id);
        }
        let index = self.storage.last_index();
        Ok(EntryId { term: self.storage.term(index)?, index })
    }

    /// Returns the term of an entry, or `None` if the entry is compacted or does not exist.
    pub(crate) fn term(&self, index: LogIndex) -> Result<Option<Term>, Fatal> {
        if let Some(term) = self.unstable.term(index) {
            return Ok(Some(term));
        }
        if index.next() < self.first_index() || index > self.last_index() {
            return Ok(None);
        }
        match self.storage.term(index) {
            Ok(term) => Ok(Some(term)),
            Err(StorageError::Compacted | StorageError::Unavailable) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    pub(crate) fn matches(&self, id: EntryId) -> Result<bool, Fatal> {
        Ok(self.term(id.index)? == Some(id.term))
    }

    /// Returns whether a log that ends with `last` is at least as up to date as this one (paper
    /// 5.4.1).
    pub(crate) fn is_up_to_date(&self, last: EntryId) -> Result<bool, Fatal> {
        let ours = self.last_id()?;
        Ok((last.term, last.index) >= (ours.term, ours.index))
    }

    /// Appends a leader's entries after `prev`, and replaces conflicting ones. Returns the last
    /// index that is known to match the leader's log, or `None` if this log does not contain
    /// `prev`.
    pub(crate) fn maybe_append(
        &mut self,
        prev: EntryId,
        entries: Vec<Entry<P>>,
        commit: LogIndex,
    ) -> Result<Option<LogIndex>, Fatal> {
        if !self.matches(prev)? {
            return Ok(None);
        }
        let last = prev.index + entries.len() as u64;
        let mut known = 0;
        while known < entries.len() && self.matches(entries[known].id)? {
            known += 1;
        }
        if let Some(entry) = entries.get(known) {
            let from = entry.id.index;
            if from <= self.committed {
                let ours = self.term(from)?.unwrap_or_default();
                let ours = EntryId { term: ours, index: from };
                return Err(Fatal::Corrupt { ours, theirs: entry.id });
            }
            self.unstable.truncate(from);
            for entry in entries.into_iter().skip(known) {
                self.unstable.push(entry);
            }
        }
        self.commit_to(commit.min(last))?;
        Ok(Some(last))
    }

    /// Appends an entry of this node as the leader.
    pub(crate) fn append(&mut self, term: Term, body: EntryBody<P>) -> LogIndex {
        let index = self.last_index().next();
        self.unstable.push(Entry { id: EntryId { term, index }, body });
        index
    }

    /// Returns the last entry at or before `index` that may match a log with `term` at `index`. Its
    /// term is zero if it is compacted or does not exist.
    ///
    /// Terms never decrease within a log, so an entry with a term above `term` cannot match. Leader
    /// and follower both use this after a rejected append. A long diverging log then costs one
    /// probe per term instead of one per entry.
    pub(crate) fn find_conflict_by_term(
        &self,
        index: LogIndex,
        term: Term,
    ) -> Result<EntryId, Fatal> {
        let mut index = index;
        while index > LogIndex::ZERO {
            match self.term(index)? {
                Some(ours) if ours > term => index = index.prev(),
                ours => return Ok(EntryId { term: ours.unwrap_or_default(), index }),
            }
        }
        Ok(EntryId::default())
    }

    /// Raises the commit index; it never decreases. An index beyond the log is an error: this node
    /// has lost entries that it had acknowledged.
    pub(crate) fn commit_to(&mut self, index: LogIndex) -> Result<(), Fatal> {
        if index > self.committed {
            let last = self.last_index();
            if index > last {
                return Err(Fatal::LogLost { commit: index, last });
            }
            self.committed = index;
        }
        Ok(())
    }

    /// Commits up to an entry that a quorum has stored, if it is of the leader's own term (paper
    /// 5.4.2, figure 8). Entries of earlier terms could still be overwritten.
    pub(crate) fn maybe_commit(&mut self, at: EntryId) -> Result<bool, Fatal> {
        if at.index <= self.committed || !self.matches(at)? {
            return Ok(false);
        }
        self.commit_to(at.index)?;
        Ok(true)
    }

    pub(crate) fn snapshot(&self) -> Result<Snapshot<P>, StorageError> {
        match self.unstable.snapshot() {
            Some(snapshot) => Ok(snapshot.clone()),
            None => self.storage.snapshot(),
        }
    }

    pub(crate) fn restore(&mut self, snapshot: Snapshot<P>) {
        assert!(snapshot.meta.id.index > self.committed, "a snapshot raises the commit index");
        self.committed = snapshot.meta.id.index;
        self.unstable.restore(snapshot);
    }

    /// Marks the first entries of a new cluster as committed. Only for bootstrap.
    pub(crate) fn commit_bootstrap(&mut self) {
        self.committed = self.last_index();
    }

    pub(crate) fn has_committed_entries(&self) -> bool {
        !self.budget.paused
            // A snapshot must be installed before later entries are applied.
            && self.unstable.snapshot().is_none()
            && self.applying < self.last_to_apply()
    }

    /// Returns the last index that may be applied. Normally entries must be committed *and* in this
    /// node's own storage, since after a restart the state machine must not be ahead of the log.
    fn last_to_apply(&self) -> LogIndex {
        if self.apply_unstable {
            return self.committed;
        }
        let stable = self.unstable.offset().prev();
        if self.committed <= stable {
            return self.committed;
        }
        let term = self.storage.term(stable);
        let (mut last, mut left) = (self.applying.max(stable), self.apply_ahead_bytes);
        for entry in self.unstable.range(last.next(), self.committed.next()) {
            if entry.body.is_conf_change() || term != Ok(entry.id.term) || entry.size() > left {
                break;
            }
            (last, left) = (entry.id.index, left - entry.size());
        }
        last
    }

    /// Appends the next entries to apply to `into`, within the size limit. Returns their size in
    /// bytes.
    pub(crate) fn next_committed_entries(
        &mut self,
        into: &mut Vec<Entry<P>>,
    ) -> Result<u64, Fatal> {
        if !self.has_committed_entries() {
            return Ok(0);
        }
        let end = self.last_to_apply();
        let left = self.budget.max - self.budget.used;
        let before = into.len();
        self.entries(self.applying.next(), end.next(), left, into)?;
        let returned = &into[before..];
        let bytes = returned.iter().map(Entry::size).sum();
        let ahead = returned.iter().filter(|entry| entry.id.index >= self.unstable.offset());
        self.apply_ahead_bytes =
            self.apply_ahead_bytes.saturating_sub(ahead.map(Entry::size).sum());
        self.applying = self.applying + returned.len() as u64;
        assert!(self.applying <= self.committed, "only committed entries are applied");
        self.budget.used = self.budget.used.saturating_add(bytes);
        self.budget.paused = self.budget.used >= self.budget.max || self.applying < end;
        Ok(bytes)
    }

    /// Records that the application has applied up to `index`, and releases `bytes` from the size
    /// limit.
    pub(crate) fn applied_to(&mut self, index: LogIndex, bytes: u64) {
        self.applied = self.applied.max(index.min(self.committed));
        self.applying = self.applying.max(self.applied);
        self.budget.used = self.budget.used.saturating_sub(bytes);
        self.budget.paused = self.budget.used > 0 && self.budget.used >= self.budget.max;
    }

    /// Appends the entries `lo..hi` to `into`, up to `max_bytes` but at least one. Returns
    /// `Err(Compacted)` if the first of them is no longer in the log.
    pub(crate) fn entries(
        &self,
        lo: LogIndex,
        hi: LogIndex,
        max_bytes: u64,
        into: &mut Vec<Entry<P>>,
    ) -> Result<(), StorageError> {
        if lo >= hi {
            return Ok(());
        }
        if lo < self.first_index() {
            return Err(StorageError::Compacted);
        }
        let before = into.len();
        let offset = self.unstable.offset();
        let mut left = max_bytes;
        if lo < offset {
            let cut = hi.min(offset);
            self.storage.entries(lo..cut, max_bytes, into)?;
            if ((into.len() - before) as u64) < cut - lo || hi <= offset {
                return Ok(());
            }
            let used = into[before..].iter().map(Entry::size).sum();
            left = max_bytes.saturating_sub(used);
        }
        for entry in self.unstable.range(lo.max(offset), hi) {
            let size = entry.size();
            if size > left && into.len() > before {
                break;
            }
            left = left.saturating_sub(size);
            into.push(entry.clone());
        }
        Ok(())
    }

    /// Returns whether a conf change is committed and not yet applied.
    pub(crate) fn has_unapplied_conf_change(&self) -> Result<bool, Fatal> {
        let mut page = Vec::new();
        let (mut lo, hi) = (self.applied.next(), self.committed.next());
        while lo < hi {
            // Read in pages: any number of entries may wait to be applied.
            page.clear();
            self.entries(lo, hi, self.budget.max, &mut page)?;
            if page.is_empty() {
                return Err(Fatal::Storage(StorageError::Unavailable));
            }
            if page.iter().any(|entry| entry.body.is_conf_change()) {
                return Ok(true);
            }
            lo = lo + page.len() as u64;
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::mem::MemStorage;
    use alloc::vec;

    type Log = RaftLog<&'static str, MemStorage<&'static str>>;

    fn entry(term: u64, index: u64) -> Entry<&'static str> {
        Entry { id: EntryId::new(term, index), body: EntryBody::Normal("payload") }
    }

    /// Creates a log with entries of these terms from index 1. The first `stored` entries are in
    /// storage, the others are unstable.
    fn log(terms: &[u64], stored: usize) -> Log {
        log_with_apply_limit(terms, stored, u64::MAX)
    }

    fn log_with_apply_limit(terms: &[u64], stored: usize, max: u64) -> Log {
        let mut entries = terms.iter().enumerate().map(|(at, term)| entry(*term, at as u64 + 1));
        let mut storage = MemStorage::new();
        storage.append(entries.by_ref().take(stored)).expect("no gaps");
        let mut log = RaftLog::new(storage, max, false);
        for entry in entries {
            log.unstable.push(entry);
        }
        log
    }

    fn terms(log: &Log) -> Vec<u64> {
        let term = |index| log.term(LogIndex(index)).ok().flatten().map(|term| term.0);
        (1..=log.last_index().0).filter_map(term).collect()
    }

    #[test]
    fn compares_logs_by_last_term_and_then_by_length() {
        let log = log(&[1, 2, 3], 2);
        let cases = [
            ((4, 1), true),
            ((4, 9), true),
            ((2, 9), false),
            ((3, 2), false),
            ((3, 3), true),
            ((3, 4), true),
        ];
        for ((term, index), ahead) in cases {
            let last = EntryId::new(term, index);
            assert_eq!(log.is_up_to_date(last), Ok(ahead), "{last:?}");
        }
    }

    #[test]
    fn appends_entries_after_the_last_matching_one() {
        // Previous entry, new terms, commit -> last matching index, all terms, commit
        type Case = ((u64, u64), &'static [u64], u64, Option<u64>, &'static [u64], u64);
        let cases: &[Case] = &[
            // The previous entry does not match.
            ((2, 3), &[4], 3, None, &[1, 2, 3], 1),
            ((3, 4), &[4], 4, None, &[1, 2, 3], 1),
            // Entries after the end.
            ((3, 3), &[], 3, Some(3), &[1, 2, 3], 3),
            ((3, 3), &[], 9, Some(3), &[1, 2, 3], 3),
            ((3, 3), &[], 2, Some(3), &[1, 2, 3], 2),
            ((3, 3), &[4], 3, Some(4), &[1, 2, 3, 4], 3),
            ((3, 3), &[4, 4], 9, Some(5), &[1, 2, 3, 4, 4], 5),
            // A delayed message does not remove existing entries.
            ((0, 0), &[1], 1, Some(1), &[1, 2, 3], 1),
            ((1, 1), &[2], 3, Some(2), &[1, 2, 3], 2),
            // Conflicts.
            ((1, 1), &[4], 2, Some(2), &[1, 4], 2),
            ((1, 1), &[2, 4, 4], 3, Some(4), &[1, 2, 4, 4], 3),
            ((2, 2), &[4], 3, Some(3), &[1, 2, 4], 3),
        ];
        for stored in [0, 2, 3] {
            for (prev, new, commit, last, after, committed) in cases {
                let mut log = log(&[1, 2, 3], stored);
                log.commit_to(LogIndex(1)).expect("the index is in the log");
                let prev = EntryId::new(prev.0, prev.1);
                let entries: Vec<_> = (prev.index.0 + 1..)
                    .zip(*new)
                    .map(|(index, term)| entry(*term, index))
                    .collect();
                let taken = log.maybe_append(prev, entries, LogIndex(*commit));
                assert_eq!(taken, Ok(last.map(LogIndex)), "{prev:?} {new:?}");
                assert_eq!(terms(&log), *after, "{prev:?} {new:?} stored {stored}");
                assert_eq!(log.committed(), LogIndex(*committed), "{prev:?} {new:?}");
            }
        }
    }

    #[test]
    fn a_conflict_with_a_committed_entry_is_reported_as_corruption() {
        let mut log = log(&[1, 2, 3], 3);
        log.commit_to(LogIndex(2)).expect("the index is in the log");
        let taken = log.maybe_append(EntryId::new(1, 1), vec![entry(4, 2)], LogIndex(2));
        let (ours, theirs) = (EntryId::new(2, 2), EntryId::new(4, 2));
        assert_eq!(taken, Err(Fatal::Corrupt { ours, theirs }));
        assert_eq!(terms(&log), [1, 2, 3]);
    }

    /// It needs one probe per term, whatever the number of entries (paper 5.3, figure 7).
    #[test]
    fn find_conflict_by_term_skips_whole_terms() {
        // Our terms, index and term of the other log -> term and index to try
        type Case = (&'static [u64], u64, u64, (u64, u64));
        let cases: &[Case] = &[
            (&[2, 2, 5, 5, 5], 5, 1, (0, 0)),
            (&[2, 2, 5, 5, 5], 5, 2, (2, 2)),
            (&[2, 2, 5, 5, 5], 5, 4, (2, 2)),
            (&[2, 2, 5, 5, 5], 5, 5, (5, 5)),
            (&[2, 2, 5, 5, 5], 4, 6, (5, 4)),
            (&[2, 2, 5, 5, 5], 1, 1, (0, 0)),
            // Nothing is known beyond the end.
            (&[2, 2, 5, 5, 5], 9, 1, (0, 9)),
            (&[], 0, 3, (0, 0)),
        ];
        for (log_terms, index, term, found) in cases {
            for stored in [0, log_terms.len() / 2, log_terms.len()] {
                let log = log(log_terms, stored);
                let found = EntryId::new(found.0, found.1);
                let search = log.find_conflict_by_term(LogIndex(*index), Term(*term));
                assert_eq!(search, Ok(found), "{log_terms:?} {index} {term}");
            }
        }
    }

    #[test]
    fn term_is_none_for_compacted_and_future_entries() {
        let mut log = log(&[1, 2, 3, 4], 4);
        log.storage.compact(LogIndex(2)).expect("the index is in the log");
        let terms = [1, 2, 3, 4, 5].map(|index| log.term(LogIndex(index)));
        let known = [None, Some(2), Some(3), Some(4), None].map(|term| Ok(term.map(Term)));
        assert_eq!(terms, known);
        let mut into = Vec::new();
        let gone = log.entries(LogIndex(2), LogIndex(4), u64::MAX, &mut into);
        assert_eq!(gone, Err(StorageError::Compacted));
    }

    /// The result does not depend on the number of stored entries (etcd #10063).
    #[test]
    fn size_limit_applies_across_stored_and_unstable_entries() {
        let size = entry(1, 1).size();
        for stored in 0..=5 {
            let log = log(&[1; 5], stored);
            for (lo, hi, max, count) in [
                (1, 6, u64::MAX, 5),
                (1, 6, 0, 1),
                (1, 6, size - 1, 1),
                (1, 6, size, 1),
                (1, 6, 2 * size - 1, 1),
                (1, 6, 2 * size, 2),
                (2, 6, 3 * size, 3),
                (3, 4, 9 * size, 1),
                (3, 3, 9 * size, 0),
                (6, 6, 9 * size, 0),
            ] {
                let mut into = Vec::new();
                log.entries(LogIndex(lo), LogIndex(hi), max, &mut into)
                    .expect("the entries are in the log");
                let got: Vec<u64> = into.iter().map(|entry| entry.id.index.0).collect();
                assert_eq!(got, (lo..lo + count).collect::<Vec<_>>(), "{stored} {lo}..{hi} {max}");
            }
        }
    }

    #[test]
    fn maybe_commit_needs_an_entry_of_the_given_term() {
        let mut log = log(&[1, 2, 2], 3);
        assert_eq!(log.maybe_commit(EntryId::new(2, 1)), Ok(false));
        assert_eq!(log.maybe_commit(EntryId::new(2, 2)), Ok(true));
        assert_eq!(log.maybe_commit(EntryId::new(2, 2)), Ok(false));
        assert_eq!(log.maybe_commit(EntryId::new(1, 1)), Ok(false));
        assert_eq!(log.maybe_commit(EntryId::new(2, 4)), Ok(false));
        assert_eq!(log.committed(), LogIndex(2));
        let lost = Fatal::LogLost { commit: LogIndex(4), last: LogIndex(3) };
        assert_eq!(log.commit_to(LogIndex(4)), Err(lost));
        assert_eq!(log.commit_to(LogIndex(1)), Ok(()), "the commit index does not decrease");
        assert_eq!(log.committed(), LogIndex(2));
    }

    fn returned(log: &mut Log) -> Vec<u64> {
        let mut into = Vec::new();
        log.next_committed_entries(&mut into).expect("the entries are in the log");
        into.iter().map(|entry| entry.id.index.0).collect()
    }

    #[test]
    fn returns_only_stable_entries_unless_apply_unstable_is_set() {
        let mut log = log(&[1, 1, 1, 1], 2);
        log.commit_to(LogIndex(3)).expect("the index is in the log");
        assert_eq!(returned(&mut log), [1, 2]);
        log.unstable.accept_in_progress();
        assert!(!log.has_committed_entries());
        log.apply_unstable = true;
        assert_eq!(returned(&mut log), [3]);
    }

    #[test]
    fn unstable_entries_are_returned_within_the_allowed_bytes_and_the_stable_term() {
        let mut log = log(&[1, 1, 1, 1, 1, 2, 2], 1);
        log.commit_to(LogIndex(4)).expect("the index is in the log");
        log.apply_ahead_bytes = 2 * entry(1, 2).size();
        assert_eq!(returned(&mut log), [1, 2, 3]);
        assert!(!log.has_committed_entries(), "the bytes are used up");
        log.apply_ahead_bytes = u64::MAX;
        assert_eq!(returned(&mut log), [4]);
        log.commit_to(LogIndex(7)).expect("the index is in the log");
        assert_eq!(returned(&mut log), [5]);
        assert!(!log.has_committed_entries());
    }

    #[test]
    fn committed_entries_are_paged_by_size() {
        let size = entry(1, 1).size();
        for max in [1, size, 2 * size, 2 * size + 1, 3 * size] {
            let mut log = log_with_apply_limit(&[1; 7], 7, max);
            log.commit_to(LogIndex(7)).expect("the index is in the log");
            let (mut all, mut pages) = (Vec::<u64>::new(), 0);
            while log.has_committed_entries() {
                let page = returned(&mut log);
                assert!(page.len() == 1 || page.len() as u64 * size <= max, "{max} {page:?}");
                all.extend_from_slice(&page);
                pages += 1;
                assert!(!log.has_committed_entries(), "the size limit is reached");
                let last = LogIndex(*page.last().expect("never empty"));
                log.applied_to(last, page.len() as u64 * size);
            }
            assert_eq!(all, [1, 2, 3, 4, 5, 6, 7], "{max}");
            assert_eq!(pages, 7u64.div_ceil((max / size).max(1)), "{max}");
        }
    }

    /// With the smallest limit, and entries that were applied before the restart.
    #[test]
    fn the_smallest_apply_limit_does_not_block_a_restarted_node() {
        let mut log = log_with_apply_limit(&[1; 3], 3, 1);
        log.commit_to(LogIndex(3)).expect("the index is in the log");
        log.applied_to(LogIndex(1), 0);
        assert_eq!(returned(&mut log), [2]);
        assert_eq!(returned(&mut log), []);
        log.applied_to(LogIndex(2), entry(1, 2).size());
        assert_eq!(returned(&mut log), [3]);
    }

    #[test]
    fn finds_an_unapplied_conf_change_at_any_index() {
        for at in 1..=6u64 {
            for max in [1, 50, u64::MAX] {
                let mut log = log_with_apply_limit(&[1; 3], 3, max);
                for index in 4..=6 {
                    log.unstable.push(entry(1, index));
                }
                let change = crate::conf_change::ConfChange::leave_joint();
                let change = EntryBody::ConfChange(alloc::boxed::Box::new(change));
                log.unstable.truncate(LogIndex(at));
                log.unstable.push(Entry { id: EntryId::new(1, at), body: change });
                assert_eq!(log.has_unapplied_conf_change(), Ok(false), "not committed");
                log.commit_to(LogIndex(at)).expect("the index is in the log");
                assert_eq!(log.has_unapplied_conf_change(), Ok(true), "{at} {max}");
                log.applied_to(LogIndex(at), 0);
                assert_eq!(log.has_unapplied_conf_change(), Ok(false), "{at} {max}");
            }
        }
    }
}
