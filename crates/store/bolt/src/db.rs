use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock};

use pintle_env::{Disk, Unpoisoned as _};

use crate::freelist::Freelist;
use crate::meta::Meta;
use crate::node::{Child, Loader};
use crate::open::{find_free_pages, open, open_image};
use crate::page::PageRun;
use crate::pager::Pager;
use crate::read::Snapshot;
use crate::write::BucketTree;
use crate::{ChecksumOptions, Error, LeafExtent, OpenError, ReadTx, WriteTx};

/// Options for opening a db file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// The page size of a new file, in bytes. An existing file keeps its own.
    pub page_size: usize,
    /// The capacity of the page cache, in bytes. The branches of a large file may take more.
    pub cache_bytes: usize,
    /// The number of bytes by which the file grows beyond what it needs, so that it grows rarely.
    pub grow_bytes: u64,
    /// Whether to leave out all syncs. This is fast, but a crash may destroy the file.
    pub no_sync: bool,
    /// The search for free pages, which commits then use.
    pub free_pages: FreePageSearch,
    /// Whether that search waits for [`Db::find_free_pages`], which must come before any commit.
    pub defers_free_pages: bool,
}

/// The search for free pages in a file that is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FreePageSearch {
    /// No search: the file grows with each commit until it is opened again.
    None,
    /// Reads the branch pages, and the leaves that may have overflow pages. Only for files without
    /// nested buckets, as those of etcd are.
    Branches,
    /// Reads the start of every page. This also finds damage.
    AllPages,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            page_size: 4096,
            cache_bytes: pintle_env::bulk_buffer_bytes(),
            grow_bytes: 16 << 20,
            no_sync: false,
            free_pages: FreePageSearch::AllPages,
            defers_free_pages: false,
        }
    }
}

/// An open db file. Clones share it. It stays open and locked until the last clone and the last
/// transaction are dropped.
#[derive(Debug, Clone)]
pub struct Db {
    pub(crate) shared: Arc<Shared>,
}

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) pager: Pager,
    pub(crate) options: Options,
    /// The state shared by readers and the writer. It is locked only briefly.
    state: Mutex<State>,
    /// The state of the writer. It is `None` while a write transaction is open.
    writer: Mutex<Option<Box<WriterState>>>,
    writer_returned: Condvar,
}

#[derive(Debug)]
struct State {
    current: Meta,
    unused_pages: u64,
    /// The number of open read transactions by the txid that they read.
    readers: BTreeMap<u64, usize>,
}

/// The state that only the write transaction uses.
#[derive(Debug, Default)]
pub(crate) struct WriterState {
    pub(crate) freelist: Freelist,
    /// Whether the search for free pages is deferred, and has not run yet.
    pub(crate) lacks_free_pages: bool,
    pub(crate) file_len: u64,
    /// The pages of failed commits whose meta page may have reached the disk.
    pub(crate) uncertain: Vec<PageRun>,
    /// The number of times that the vacuum may still free a run for a page without moving one.
    pub(crate) vacuum_attempts: u32,
    /// The end of the pages in `uncertain`. New pages at the end of the file are allocated after
    /// it. 0 if no commit is uncertain.
    pub(crate) uncertain_end: u64,
}

impl Db {
    /// Opens or creates the db file at `path` and locks it.
    pub fn open(disk: Arc<dyn Disk>, path: &Path, options: Options) -> Result<Self, OpenError> {
        open(&*disk, path, options, None)
    }

    /// Like [`Db::open`]. With `checksums`, each page is verified when it is read. The checksum
    /// file is not written before [`Db::save_checksums`] is called.
    pub fn open_with(
        disk: &dyn Disk,
        path: &Path,
        options: Options,
        checksums: Option<ChecksumOptions>,
    ) -> Result<Self, OpenError> {
        open(disk, path, options, checksums)
    }

    /// Opens a file for reading only, without a lock. No process may be writing to it: it is a
    /// snapshot, or the db file of a stopped member. Data after the pages, such as the digest of a
    /// snapshot, is ignored.
    pub fn open_image(disk: &dyn Disk, path: &Path, options: Options) -> Result<ReadTx, OpenError> {
        open_image(disk, path, options, None)
    }

    /// Like [`Db::open_image`]. With `checksums`, each page is verified when it is read.
    pub fn open_image_with(
        disk: &dyn Disk,
        path: &Path,
        options: Options,
        checksums: Option<ChecksumOptions>,
    ) -> Result<ReadTx, OpenError> {
        open_image(disk, path, options, checksums)
    }

    /// Runs the search for free pages if it was deferred. It need not read the `known` leaves,
    /// which must be sorted.
    pub fn find_free_pages(&self, known: &[LeafExtent]) -> Result<(), Error> {
        let (shared, mut tx) = (&self.shared, self.write());
        let Some(writer) = tx.writer.as_mut().filter(|it| it.lacks_free_pages) else {
            return Ok(());
        };
        let loader = Loader { pager: &shared.pager, high_water: tx.base.high_water };
        writer.freelist = find_free_pages(&tx.base, loader, shared.options.free_pages, known)?;
        writer.lacks_free_pages = false;
        shared.state().unused_pages = writer.freelist.unused_pages();
        Ok(())
    }

    /// Begins a read transaction on the newest commit.
    pub fn read(&self) -> ReadTx {
        let mut state = self.shared.state();
        let meta = state.current;
        *state.readers.entry(meta.txid).or_default() += 1;
        drop(state);
        let (shared, used_pages) = (Arc::clone(&self.shared), OnceLock::new());
        ReadTx { snapshot: Arc::new(Snapshot { shared, meta, used_pages }) }
    }

    /// Returns the number of open read transactions.
    pub fn open_read_transactions(&self) -> usize {
        self.shared.state().readers.values().sum()
    }

    /// Begins a read transaction, and returns it with the pages that its state does not use.
    pub(crate) fn read_with_free_pages(&self) -> (ReadTx, Vec<PageRun>) {
        // No commit can happen in between while the write transaction is open.
        let write = self.write();
        let tx = self.read();
        let free = match &write.writer {
            Some(writer) => {
                let end = tx.snapshot.meta.high_water;
                let below = |run: &PageRun| PageRun { len: run.end().min(end) - run.start, ..*run };
                let uncertain = writer.uncertain.iter().filter(|run| run.start < end);
                writer.freelist.unused().chain(uncertain.map(below)).collect()
            }
            None => Vec::new(),
        };
        (tx, free)
    }

    /// Begins a write transaction. Waits until the previous one is committed or dropped.
    pub fn write(&self) -> WriteTx {
        let writer = self.shared.writer.lock().unpoisoned();
        let taken = self.shared.writer_returned.wait_while(writer, |writer| writer.is_none());
        let writer = taken.unpoisoned().take();
        let base = self.shared.current();
        let root = BucketTree::new(Child::Page(base.root), base.sequence);
        let shared = Arc::clone(&self.shared);
        WriteTx { shared, writer, base, root, open: BTreeMap::new(), freed: Vec::new() }
    }

    /// Returns the used length of the file in bytes: all pages below the high water mark.
    pub fn size(&self) -> u64 {
        self.shared.current().len_bytes()
    }

    /// Returns the number of bytes in pages that the newest state uses.
    pub fn size_in_use(&self) -> u64 {
        let state = self.shared.state();
        state.current.high_water.saturating_sub(state.unused_pages) * self.page_size() as u64
    }

    /// Returns the page size in bytes.
    pub fn page_size(&self) -> usize {
        self.shared.pager.page_size
    }
}

impl Shared {
    pub(crate) fn new(pager: Pager, options: Options, meta: Meta, writer: WriterState) -> Self {
        pager.cache.set_file_bytes(meta.len_bytes());
        let unused_pages = writer.freelist.unused_pages();
        let state = State { current: meta, unused_pages, readers: BTreeMap::new() };
        Self {
            pager,
            options,
            state: Mutex::new(state),
            writer: Mutex::new(Some(Box::new(writer))),
            writer_returned: Condvar::new(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unpoisoned()
    }

    /// Returns the meta of the newest commit.
    pub(crate) fn current(&self) -> Meta {
        self.state().current
    }

    /// Returns whether a reader of a state before this txid is open.
    pub(crate) fn has_reader_before(&self, txid: u64) -> bool {
        self.state().readers.range(..txid).next().is_some()
    }

    /// Removes a reader of this txid.
    pub(crate) fn close_reader(&self, txid: u64) {
        let mut state = self.state();
        if let Some(count) = state.readers.get_mut(&txid) {
            *count -= 1;
            if *count == 0 {
                state.readers.remove(&txid);
            }
        }
    }

    pub(crate) fn return_writer(&self, writer: Box<WriterState>) {
        *self.writer.lock().unpoisoned() = Some(writer);
        self.writer_returned.notify_one();
    }

    /// Makes a durable commit visible to new readers.
    pub(crate) fn publish(
        &self,
        meta: Meta,
        writer: &mut WriterState,
        written: &[PageRun],
        freed: &[PageRun],
    ) {
        assert!(!writer.lacks_free_pages, "the free pages are found before the first commit");
        self.pager.cache.set_file_bytes(meta.len_bytes());
        freed.iter().for_each(|run| self.pager.cache.remove(run.start));
        // This commit replaces any earlier one that failed while writing its meta page.
        writer.uncertain_end = 0;
        for run in writer.uncertain.drain(..) {
            let _ = writer.freelist.free.add(run);
        }
        let freed_pages: u64 = freed.iter().map(|run| run.len).sum();
        let unused_pages = writer.freelist.unused_pages() + freed_pages;
        let mut state = self.state();
        assert_eq!(meta.txid, state.current.txid + 1, "commits are published in order");
        state.current = meta;
        state.unused_pages = unused_pages;
        let readers: Vec<u64> = state.readers.keys().copied().collect();
        drop(state);
        writer.freelist.record_commit(meta.txid, written, freed, readers.first().copied());
        writer.freelist.release(&readers);
    }

    /// Frees the pages whose last reader is gone.
    pub(crate) fn release(&self, writer: &mut WriterState) {
        let readers: Vec<u64> = self.state().readers.keys().copied().collect();
        writer.freelist.release(&readers);
    }

    /// Grows the file, whose length is `file_len`, to at least `len` bytes.
    pub(crate) fn grow(&self, file_len: &mut u64, len: u64) -> Result<(), Error> {
        if len <= *file_len {
            return Ok(());
        }
        let page_size = self.pager.page_size as u64;
        let with_reserve = (len + self.options.grow_bytes).next_multiple_of(page_size);
        let file = &self.pager.file;
        // If the disk is nearly full, exactly the needed length may still fit.
        let allocated = file.allocate(with_reserve).or_else(|_| file.allocate(len));
        allocated.map_err(Error::io("grow"))?;
        *file_len = file.len().map_err(Error::io("see the length of"))?;
        Ok(())
    }

    pub(crate) fn sync(&self, action: &'static str) -> Result<(), Error> {
        if self.options.no_sync {
            return Ok(());
        }
        self.pager.file.sync_data().map_err(Error::io(action))
    }
}
