//! The index: all keys in order, each with its newest state and its history since the last
//! compaction. It is kept in memory and rebuilt from the `key` bucket when the store is opened.

mod abbreviated_keys;
mod builder;
mod key_entry;
mod older_changes;
mod tree;
mod walk;

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::{Growth, Usage};
pub(crate) use builder::{BuiltIndex, IndexBuilder, Record};
pub(crate) use key_entry::{Change, KeyEntry, StateAt};
use tree::{Child, Node};
use walk::{Counter, Sweep, SweepTask};
pub(crate) use walk::{Direction, ScanRange};

/// The maximum number of entries that a scan visits before it releases the lock of the index.
pub(crate) const SCAN_CHUNK: usize = 1000;
/// The maximum number of entries from which one write evicts values to free memory for its own.
const EVICT_CHUNK: usize = 64;

/// The index of all keys.
#[derive(Debug)]
pub(crate) struct Index {
    root: Child,
    /// The maximum size of the cached values, in bytes.
    value_budget: usize,
    /// The key at which the last eviction stopped.
    evicted_up_to: Option<Bytes>,
    pub(crate) growth: Growth,
}

/// The result of a count, which may be incomplete.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CountResult {
    pub(crate) count: usize,
    /// The range that is still to be counted.
    pub(crate) rest: Option<ScanRange>,
}

impl Index {
    #[cfg(test)]
    pub(crate) fn new(value_budget: usize) -> Self {
        Self { root: Child::empty(), value_budget, evicted_up_to: None, growth: Growth::default() }
    }

    /// Returns the number of keys that exist now.
    pub(crate) fn live(&self) -> usize {
        self.root.summary.live
    }

    /// Returns the size of the cached values in bytes.
    pub(crate) fn cached_value_bytes(&self) -> usize {
        self.root.summary.cached_value_bytes
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&KeyEntry> {
        self.root.get(key)
    }

    /// Passes the entry of a key to `update`. If that returns a change, it becomes the newest
    /// state.
    pub(crate) fn change(
        &mut self,
        key: &[u8],
        update: impl FnOnce(Option<&KeyEntry>) -> Option<(Bytes, Change)>,
    ) {
        let (cached_bytes, caches_values) = (self.cached_value_bytes(), self.value_budget > 0);
        let before = self.root.summary.usage();
        self.root.change(key, |entry| {
            let (newest, change) = update(entry)?;
            let mut entry = KeyEntry::new(newest, change);
            if caches_values {
                entry.evict_large_value(cached_bytes)
            } else {
                entry.evict_value()
            }
            Some(entry.into_newest())
        });
        self.growth.sum += self.root.summary.usage().saturating_sub(before);
        self.evict_values();
    }

    /// Takes the value of a key back into memory, if the record is still its newest one.
    pub(crate) fn cache_value(&mut self, key: &[u8], revision: crate::Revision, record: &[u8]) {
        if record.len() <= self.value_budget {
            self.root.restore_value(key, |entry| entry.restore_value(revision, record));
            self.evict_values();
        }
    }

    /// Evicts values until the rest fits the budget, going through the keys in a circle. Each write
    /// evicts a limited number, so the budget can be exceeded slightly and for a short time.
    fn evict_values(&mut self) {
        let over = self.cached_value_bytes().saturating_sub(self.value_budget);
        if over == 0 {
            return;
        }
        let mut sweep = Sweep::new(SweepTask::EvictValues { bytes: over }, EVICT_CHUNK);
        let from = self.evicted_up_to.take();
        if sweep.run(&mut self.root, from.as_deref()).is_continue() {
            let _ = sweep.run(&mut self.root, None);
        }
        self.evicted_up_to = sweep.stopped_after;
    }

    /// Passes entries to `visitor`, in key order, until it breaks. Entries of keys that did not
    /// exist at the revision may be skipped.
    pub(crate) fn visit<B>(
        &self,
        range: &ScanRange,
        revision: i64,
        visitor: &mut impl FnMut(&KeyEntry) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        self.visit_in(Direction::Ascending, range, revision, visitor)
    }

    /// Like [`Index::visit`], in either direction.
    pub(crate) fn visit_in<B>(
        &self,
        direction: Direction,
        range: &ScanRange,
        revision: i64,
        visitor: &mut impl FnMut(&KeyEntry) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        match range.single() {
            Some(key) => self.get(key).map_or(ControlFlow::Continue(()), visitor),
            None => walk::visit(&self.root, range.bounds(), revision, direction, visitor),
        }
    }

    pub(crate) fn usage(&self, range: &ScanRange) -> Usage {
        match range.single() {
            Some(key) => self.get(key).map(KeyEntry::usage).unwrap_or_default(),
            None => walk::usage(&self.root, range.bounds()),
        }
    }

    /// Returns the first directory in a range, all of whose keys have this prefix.
    pub(crate) fn find_directory(&self, range: &ScanRange, prefix: &[u8]) -> Option<Bytes> {
        let key = walk::find_deeper_key(&self.root, range.bounds(), tree::count_slashes(prefix))?;
        let name_len = key[prefix.len()..].iter().position(|byte| *byte == b'/')?;
        Some(Bytes::copy_from_slice(&key[..=prefix.len() + name_len]))
    }

    /// Counts the keys that existed at a revision. It stops after visiting about `budget` entries.
    pub(crate) fn count(&self, range: &ScanRange, revision: i64, budget: usize) -> CountResult {
        if let Some(key) = range.single() {
            let lives = self.get(key).is_some_and(|entry| entry.is_live_at(revision));
            return CountResult { count: usize::from(lives), rest: None };
        }
        let mut counter = Counter { revision, count: 0, budget, stopped_after: None };
        let _ = counter.count(&self.root, range.bounds());
        CountResult {
            count: counter.count,
            rest: counter.stopped_after.map(|key| range.after(key)),
        }
    }

    /// Drops the history that no read at or after the revision can see, starting after the key
    /// `after`. It stops after visiting about `budget` entries and returns the key after which to
    /// continue. The changes whose records are no longer needed are added to `obsolete`.
    pub(crate) fn compact(
        &mut self,
        revision: i64,
        after: Option<Bytes>,
        budget: usize,
        obsolete: Option<&mut Vec<Change>>,
    ) -> Option<Bytes> {
        let mut sweep = Sweep::new(SweepTask::Compact { revision, obsolete }, budget);
        let _ = sweep.run(&mut self.root, after.as_deref());
        self.shrink_root();
        sweep.stopped_after
    }

    fn shrink_root(&mut self) {
        while let Node::Inner(inner) = &mut self.root.node
            && inner.children.len() <= 1
        {
            self.root = inner.children.pop().unwrap_or_else(Child::empty);
        }
    }
}

impl<'a> Sweep<'a> {
    fn new(task: SweepTask<'a>, budget: usize) -> Self {
        Self { task, budget, stopped_after: None }
    }
}

#[cfg(test)]
mod tests;
