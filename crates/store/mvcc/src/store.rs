use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use pintle_env::Unpoisoned as _;

use crate::compact::CompactJob;
use crate::hash::HashKv;
use crate::index::Index;
use crate::read::{OpenRanges, ReadAheadBudget};
use crate::{Backend, Error, PartialIndex, Reader, Writer, restore};

/// A part of the work of opening a store.
pub type Task<'a> = Box<dyn FnOnce() + Send + 'a>;

/// Options of a store.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The memory for cached values of current keys, in bytes. Other values are read from the db
    /// file.
    pub value_budget_bytes: usize,
    /// The bytes in use of the db file up to which a compaction reads all records, and so computes
    /// etcd's hash of them. In a larger file, it only visits those that it deletes.
    pub compaction_scan_bytes: u64,
    /// The memory for decoded records that are not in the index yet, while a db file arrives or is
    /// opened. Less of it makes that slower.
    pub open_buffer_bytes: usize,
    /// The memory in which all lists together load rows of the db file ahead. Less of it makes them
    /// read more pages.
    pub read_ahead_bytes: usize,
    /// Runs independent tasks, and returns when all are done. The caller can run them at the same
    /// time.
    pub run_tasks: fn(Vec<Task<'_>>),
}

impl Options {
    /// The default of [`Options::compaction_scan_bytes`].
    pub const COMPACTION_SCAN_BYTES: u64 = 1 << 30;
    /// The default of [`Options::open_buffer_bytes`].
    pub const OPEN_BUFFER_BYTES: usize = 256 << 20;
    /// The default of [`Options::read_ahead_bytes`].
    pub const READ_AHEAD_BYTES: usize = 32 << 20;

    /// Returns options for a store that keeps no values in memory.
    pub fn without_values() -> Self {
        Self { value_budget_bytes: 0, ..Self::default() }
    }
}

impl Default for Options {
    fn default() -> Self {
        let run_tasks = |tasks: Vec<Task<'_>>| tasks.into_iter().for_each(|task| task());
        Self {
            value_budget_bytes: 512 << 20,
            compaction_scan_bytes: Self::COMPACTION_SCAN_BYTES,
            open_buffer_bytes: Self::OPEN_BUFFER_BYTES,
            read_ahead_bytes: Self::READ_AHEAD_BYTES,
            run_tasks,
        }
    }
}

/// An opened store.
#[derive(Debug)]
pub struct Store {
    /// The writer, for the thread that applies entries.
    pub writer: Writer,
    /// The reader; clone it for other threads.
    pub reader: Reader,
    /// Keys with their attached lease, sorted by key. They do not share memory with the store.
    pub lease_attachments: Vec<(Bytes, i64)>,
    /// The remaining work of a compaction that was not finished when the store was last closed.
    pub resumed_compaction: Option<CompactJob>,
}

impl Store {
    /// Opens the store in the backend and rebuilds the index.
    pub fn open(backend: Backend, options: Options) -> Result<Self, Error> {
        Self::open_with(backend, options, PartialIndex::default())
    }

    /// Like [`Store::open`], for a file whose bytes have all been passed to `partial`.
    pub fn open_with(
        backend: Backend,
        options: Options,
        partial: PartialIndex,
    ) -> Result<Self, Error> {
        let restored = restore::restore(&backend, options, partial)?;
        let lease_attachments = restored.lease_attachments;
        let shared = Arc::new(Shared {
            index: RwLock::new(restored.index),
            current: AtomicI64::new(restored.current),
            compacted: AtomicI64::new(restored.finished),
            backend,
            compaction_scan_bytes: options.compaction_scan_bytes,
            pins: Mutex::default(),
            read_ahead_budget: ReadAheadBudget::new(options.read_ahead_bytes),
            open_ranges: OpenRanges::default(),
            hashes: Mutex::default(),
            compactions: Mutex::default(),
        });
        let mut writer = Writer::new(Arc::clone(&shared));
        let resumed_compaction = match restored.scheduled {
            Some(scheduled) if scheduled > restored.finished => Some(writer.compact(scheduled)?),
            _ => None,
        };
        Ok(Self { writer, reader: Reader::new(shared), lease_attachments, resumed_compaction })
    }
}

/// The state shared by writer, readers and compactions.
#[derive(Debug)]
pub(crate) struct Shared {
    index: RwLock<Index>,
    /// The current revision as seen by readers. Newer changes belong to a transaction in progress.
    current: AtomicI64,
    /// The revision of the last compaction, -1 for none. It changes only under the write lock of
    /// the index, so holders of the read lock can rely on it.
    compacted: AtomicI64,
    pub(crate) backend: Backend,
    pub(crate) compaction_scan_bytes: u64,
    /// Revisions read without holding the lock of the index, with the number of such reads.
    pins: Mutex<BTreeMap<i64, usize>>,
    pub(crate) read_ahead_budget: ReadAheadBudget,
    /// Large ranges that clients are receiving. Each has a pin.
    pub(crate) open_ranges: OpenRanges,
    /// Hashes computed by compactions, ascending by revision.
    hashes: Mutex<VecDeque<HashKv>>,
    /// Revisions of the compactions in progress. They run one after another.
    pub(crate) compactions: Mutex<VecDeque<i64>>,
}

impl Shared {
    pub(crate) fn index(&self) -> RwLockReadGuard<'_, Index> {
        self.index.read().unpoisoned()
    }

    pub(crate) fn index_mut(&self) -> RwLockWriteGuard<'_, Index> {
        self.index.write().unpoisoned()
    }

    /// Keeps a record that was just read from the backend in memory, unless the index is in use.
    pub(crate) fn cache_value(&self, key: &[u8], revision: crate::Revision, record: &[u8]) {
        if let Ok(mut index) = self.index.try_write() {
            index.cache_value(key, revision, record);
        }
    }

    pub(crate) fn current(&self) -> i64 {
        self.current.load(Ordering::Acquire)
    }

    pub(crate) fn publish(&self, revision: i64) {
        self.current.store(revision, Ordering::Release);
    }

    pub(crate) fn compacted(&self) -> i64 {
        self.compacted.load(Ordering::Acquire)
    }

    /// Sets the compacted revision. Reads below it fail from now on.
    pub(crate) fn set_compacted(&self, revision: i64) {
        let _index = self.index_mut();
        assert!(revision > self.compacted(), "the compacted revision only rises");
        assert!(revision <= self.current(), "the current revision stays readable");
        self.compacted.store(revision, Ordering::Release);
    }

    /// Prevents compactions above the revision from deleting data until the pin is dropped. The
    /// caller must hold the lock of the index and must have checked the revision against
    /// [`compacted`](Self::compacted).
    pub(crate) fn pin(self: &Arc<Self>, revision: i64) -> Pin {
        *self.pins().entry(revision).or_default() += 1;
        Pin { shared: Arc::clone(self), revision }
    }

    /// Returns true if a read below the revision is in progress.
    pub(crate) fn is_pinned_below(&self, revision: i64) -> bool {
        self.pins().first_key_value().is_some_and(|(pinned, _)| *pinned < revision)
    }

    fn pins(&self) -> MutexGuard<'_, BTreeMap<i64, usize>> {
        self.pins.lock().unpoisoned()
    }

    pub(crate) fn hashes(&self) -> MutexGuard<'_, VecDeque<HashKv>> {
        self.hashes.lock().unpoisoned()
    }

    pub(crate) fn compactions(&self) -> MutexGuard<'_, VecDeque<i64>> {
        self.compactions.lock().unpoisoned()
    }
}

/// Keeps a revision readable until it is dropped.
#[derive(Debug)]
pub(crate) struct Pin {
    shared: Arc<Shared>,
    revision: i64,
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut pins = self.shared.pins();
        if let Some(count) = pins.get_mut(&self.revision) {
            *count -= 1;
            if *count == 0 {
                pins.remove(&self.revision);
            }
        }
    }
}

impl Pin {
    /// Returns the store of the pinned revision.
    pub(crate) fn store(&self) -> &Arc<Shared> {
        &self.shared
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use pintle_env::SimDisk;

    use super::*;
    use crate::CompactionProgress;

    fn store_with_three_puts() -> Store {
        let options =
            pintle_bolt::Options { grow_bytes: 64 << 10, ..pintle_bolt::Options::default() };
        let backend = Backend::open(Arc::new(SimDisk::new(1)), Path::new("/db"), options);
        let backend = backend.expect("the db file can be created");
        let mut store = Store::open(backend, Options::default()).expect("the store can be opened");
        for value in [b"1", b"2", b"3"] {
            let mut txn = store.writer.txn();
            txn.put(b"key", value, 0);
            txn.finish();
        }
        store
    }

    #[test]
    fn compaction_waits_for_reads_below_its_revision() {
        let mut store = store_with_three_puts();
        let shared = Arc::clone(&store.reader.shared);
        let (below, at) = (shared.pin(2), shared.pin(3));
        let below_again = shared.pin(2);
        let mut job = store.writer.compact(3).expect("the revision is not compacted");
        assert_eq!(job.step(100).expect("the store is readable"), CompactionProgress::Waiting);
        drop(below);
        assert_eq!(job.step(100).expect("the store is readable"), CompactionProgress::Waiting);
        drop(below_again);
        while job.step(100).expect("the store is readable") != CompactionProgress::Done {}
        assert_eq!(job.deleted(), 1);
        drop(at);
        assert!(shared.pins().is_empty());
    }

    #[test]
    fn reads_release_their_pins() {
        let store = store_with_three_puts();
        let old =
            store.reader.kv_at(b"key", 2).expect("the store is readable").expect("the key existed");
        assert!(old.ends_with(b"1"));
        store.reader.hash_kv(3).expect("the store is readable");
        assert!(store.reader.shared.pins().is_empty());
    }
}
