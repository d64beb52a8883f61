//! A checksum for each page, kept beside the db file because bbolt's format has none.
//!
//! Guarantee: no byte of a page that has changed since this crate wrote or first read it is
//! returned, copied to another page or put into an image.
//!
//! Stored checksums belong to one commit, which they name by its meta page. Any commit of another
//! program makes them outdated. But a small file that replaces ours can have an equal meta page by
//! chance, so they also have a digest of the version bucket. If that differs, the file is another
//! one, unless single flipped bits explain all differences.

use std::fmt;
use std::io;
use std::ops::Bound;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use pintle_env::{Disk, Unpoisoned as _};

use crate::checksum_file::{self, ChecksumFile, Commit, Runs, UNKNOWN};
use crate::cursor::{Cursor, Direction, LookupResult, PageOrNode, find};
use crate::freelist::Freelist;
use crate::meta::Meta;
use crate::node::Loader;
use crate::page::{BucketHeader, PageRun};
use crate::walk::{PageSet, reachable_pages};
use crate::{Db, Error};

/// The options for checksums of pages.
#[derive(Clone)]
pub struct ChecksumOptions {
    /// The disk with the checksum file.
    pub disk: Arc<dyn Disk>,
    /// The checksum file. Its directory is created if it is missing.
    pub path: PathBuf,
    /// Whether to read that file. A db file that is known to be another one has no use for it.
    pub load: bool,
    /// A small bucket whose content tells versions of the data apart.
    pub version_bucket: &'static [u8],
    /// Is called on the thread that reads or commits. It must not use the db.
    pub on_event: Arc<dyn Fn(ChecksumEvent) + Send + Sync>,
}

impl fmt::Debug for ChecksumOptions {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("ChecksumOptions").field("path", &self.path).finish_non_exhaustive()
    }
}

/// An event that the owner of a db must know of, whoever has caused it.
#[derive(Debug)]
pub enum ChecksumEvent {
    /// A page in use was read twice, and does not match its checksum. The read fails with this
    /// error.
    Damaged(Error),
    /// The checksum file cannot be written. Pages are still verified, and it is tried again later.
    NotSaved(io::Error),
}

/// The origin of the checksums of a db.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChecksumState {
    /// Whether they come from the checksum file. If not, they are computed from the pages as these
    /// are found, so earlier damage goes unnoticed.
    pub is_loaded: bool,
    /// Whether [`Db::confirm_checksums`] was called since they were last computed in this way.
    pub is_confirmed: bool,
}

/// The checksums of an open db file.
#[derive(Debug)]
pub(crate) struct Checksums {
    options: ChecksumOptions,
    pub(crate) is_loaded: bool,
    /// The checksums by page id. Those of freed pages stay, because readers may need them.
    table: Mutex<Vec<u32>>,
    stored: Mutex<Stored>,
}

#[derive(Debug)]
struct Stored {
    file: ChecksumFile,
    /// The newest commit that has succeeded.
    commit: Commit,
    /// The commit whose meta page is being written.
    next: Commit,
    /// Whether the next commit must first discard the file from before [`Db::save_checksums`].
    has_old_file: bool,
}

/// Returns the checksum of a page, which is never [`UNKNOWN`].
pub(crate) fn checksum(page: &[u8]) -> u32 {
    crc32c::crc32c(page).max(1)
}

impl Checksums {
    /// Reads the checksums of the state with this meta, or begins without any. `loader` does not
    /// verify pages.
    pub(crate) fn load(
        options: ChecksumOptions,
        meta: &Meta,
        has_both_metas: bool,
        loader: Loader<'_>,
    ) -> Self {
        let read = || checksum_file::read(&*options.disk, &options.path, meta);
        let is_ours = |(commit, table): &(Commit, Vec<u32>)| {
            // Other programs leave no invalid meta page, and no tree that cannot be read.
            let version = version(meta, options.version_bucket, loader);
            !has_both_metas
                || version.is_err()
                || version.is_ok_and(|version| version == commit.version)
                || differs_by_single_bits(meta, table, loader).unwrap_or(true)
        };
        let loaded = options.load.then(read).flatten().filter(is_ours);
        let is_loaded = loaded.is_some();
        let (txid, meta_checksum) = (meta.txid, meta.checksum());
        let foreign = Commit { txid, meta_checksum, version: UNKNOWN, is_confirmed: false };
        let (commit, table) = loaded.unwrap_or((foreign, Vec::new()));
        let file = ChecksumFile::default();
        let stored = Stored { file, commit, next: commit, has_old_file: false };
        Self { options, is_loaded, table: Mutex::new(table), stored: Mutex::new(stored) }
    }

    /// Returns the checksum of a page, or [`UNKNOWN`].
    pub(crate) fn get(&self, id: u64) -> u32 {
        lock(&self.table).get(id as usize).copied().unwrap_or(UNKNOWN)
    }

    /// Returns whether a page has this content, or has no checksum.
    pub(crate) fn matches(&self, id: u64, page: &[u8]) -> bool {
        let expected = self.get(id);
        expected == UNKNOWN || expected == checksum(page)
    }

    /// Returns the checksum of a page. If it has none, it gets `found`.
    pub(crate) fn get_or_insert(&self, id: u64, found: u32) -> u32 {
        self.update(id, |known| if known == UNKNOWN { found } else { known })
    }

    /// Sets the checksums of pages that are being written.
    pub(crate) fn set<'a>(&self, start: u64, pages: impl Iterator<Item = &'a [u8]>) {
        for (id, written) in (start..).zip(pages.map(checksum)) {
            self.update(id, |_| written);
        }
    }

    fn update(&self, id: u64, new: impl FnOnce(u32) -> u32) -> u32 {
        let mut table = lock(&self.table);
        if table.len() <= id as usize {
            table.resize(id as usize + 1, UNKNOWN);
        }
        table.get_mut(id as usize).map_or(UNKNOWN, |entry| {
            *entry = new(*entry);
            *entry
        })
    }

    /// Tells the owner of a damaged page, and returns the error for the reader.
    pub(crate) fn report_damage(&self, page: u64) -> Error {
        (self.options.on_event)(ChecksumEvent::Damaged(Error::Checksum { page }));
        Error::Checksum { page }
    }

    /// Keeps a power failure from bringing back the file that [`Db::save_checksums`] has replaced.
    /// Removes that file if it could not be replaced. Call it before each commit: the removal then
    /// loses nothing, as the commit makes the file outdated. After an error, the next call retries.
    pub(crate) fn discard_old_file(&self, syncs: bool) {
        let is_replaced = match &*lock(&self.stored) {
            Stored { has_old_file: false, .. } => return,
            Stored { file, .. } => file.is_open(),
        };
        let ChecksumOptions { disk, path, .. } = &self.options;
        let discard = || {
            if !is_replaced {
                checksum_file::remove_if_exists(&**disk, path)?;
            }
            path.parent().filter(|_| syncs).map_or(Ok(()), |dir| disk.sync_dir(dir))
        };
        // Other threads must not wait for the lock during a sync.
        let has_failed = discard().is_err();
        lock(&self.stored).has_old_file = has_failed;
    }

    /// Appends the record of a commit whose meta page is written next.
    pub(crate) fn record_commit(
        &self,
        meta: &Meta,
        loader: Loader<'_>,
        written: &[PageRun],
        freed: &[PageRun],
    ) {
        let mut runs = Runs::default();
        for run in freed {
            runs.add(run.start, std::iter::repeat_n(UNKNOWN, run.len as usize));
        }
        for run in written {
            runs.add(run.start, (0..run.len as usize).map(|at| self.get(run.start + at as u64)));
        }
        let version = version(meta, self.options.version_bucket, loader).unwrap_or(UNKNOWN);
        let Stored { file, commit, next, .. } = &mut *lock(&self.stored);
        if next.txid != commit.txid {
            // The record of a failed commit has freed pages that are still in use.
            file.abandon();
        }
        *next = Commit { txid: meta.txid, meta_checksum: meta.checksum(), version, ..*commit };
        self.report_unless_saved(file.append(*next, &runs));
    }

    /// Notes that the recorded commit has succeeded, and replaces the file if it is too long.
    pub(crate) fn finish_commit(&self, freelist: &Freelist) {
        let mut stored = lock(&self.stored);
        stored.commit = stored.next;
        if stored.file.is_too_long() {
            self.replace_file(&mut stored, freelist);
        }
    }

    fn replace_file(&self, stored: &mut Stored, freelist: &Freelist) {
        let mut table = lock(&self.table).clone();
        for run in freelist.unused() {
            let end = table.len().min(run.end() as usize);
            table.get_mut(run.start as usize..end).unwrap_or_default().fill(UNKNOWN);
        }
        let mut runs = Runs::default();
        runs.add(0, table.into_iter());
        let ChecksumOptions { disk, path, .. } = &self.options;
        self.report_unless_saved(stored.file.replace(&**disk, path, stored.commit, &runs));
    }

    fn report_unless_saved(&self, saved: io::Result<()>) {
        if let Err(error) = saved {
            (self.options.on_event)(ChecksumEvent::NotSaved(error));
        }
    }
}

impl Db {
    /// Returns the origin of the checksums, or `None` if the db was opened without them.
    pub fn checksum_state(&self) -> Option<ChecksumState> {
        let checksums = self.shared.pager.checksums.as_ref()?;
        let is_confirmed = lock(&checksums.stored).commit.is_confirmed;
        Some(ChecksumState { is_loaded: checksums.is_loaded, is_confirmed })
    }

    /// Computes the checksums of the pages that have not been read yet, and writes a new checksum
    /// file, which commits then keep current. Fails only if the db file cannot be read.
    pub fn save_checksums(&self) -> Result<(), Error> {
        let pager = &self.shared.pager;
        let Some(checksums) = &pager.checksums else { return Ok(()) };
        let tx = self.write();
        let Some(writer) = &tx.writer else { return Ok(()) };
        lock(&checksums.stored).has_old_file = true;
        let mut free = PageSet::new(tx.base.high_water);
        for run in writer.freelist.unused().chain(writer.uncertain.iter().copied()) {
            (run.start..run.end()).for_each(|id| _ = free.insert(id));
        }
        let mut page = vec![0; pager.page_size];
        for id in (2..tx.base.high_water).filter(|id| !free.contains(*id)) {
            if checksums.get(id) == UNKNOWN {
                pager.fill(&mut page, id)?;
            }
        }
        checksums.replace_file(&mut lock(&checksums.stored), &writer.freelist);
        Ok(())
    }

    /// Records that the content of the db is known to be right. Waits for an open write
    /// transaction.
    pub fn confirm_checksums(&self) {
        let Some(checksums) = &self.shared.pager.checksums else { return };
        let _tx = self.write();
        let Stored { file, commit, next, .. } = &mut *lock(&checksums.stored);
        commit.is_confirmed = true;
        if next.txid == commit.txid {
            checksums.report_unless_saved(file.append(*commit, &Runs::default()));
        }
    }
}

/// Returns the digest of the version bucket, which is never [`UNKNOWN`].
fn version(meta: &Meta, bucket: &[u8], loader: Loader<'_>) -> Result<u32, Error> {
    let found = find(PageOrNode::Page(loader.load(meta.root)?), loader, bucket)?;
    let mut crc = 0;
    if let Some(value) = found.and_then(LookupResult::into_bucket) {
        let root = PageOrNode::Page(loader.load_bucket(BucketHeader::decode(&value)?)?);
        let mut cursor =
            Cursor::new(root, Direction::Ascending, Bound::Unbounded, Bound::Unbounded);
        while let Some(element) = cursor.next(loader)? {
            crc = crc32c::crc32c_append(crc32c::crc32c_append(crc, &element.key), &element.value);
        }
    }
    Ok(crc.max(1))
}

/// Returns whether each page of a state matches its checksum, or does after one bit is flipped.
fn differs_by_single_bits(meta: &Meta, table: &[u32], loader: Loader<'_>) -> Result<bool, Error> {
    let used = reachable_pages(meta.root, loader)?;
    let mut page = vec![0; loader.pager.page_size];
    // A flipped bit in a pointer can lead to a free page, which has no checksum.
    for (id, expected) in (0..).zip(table).filter(|it| used.contains(it.0) && *it.1 != UNKNOWN) {
        loader.pager.fill_unverified(&mut page, id)?;
        if checksum(&page) != *expected && !repair(&mut page, *expected) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Flips the one bit with which a page gets this checksum. Returns whether there is one. CRC-32C
/// never mistakes two flipped bits for one, and other damage once in 130,000 pages of 4 KiB.
pub(crate) fn repair(page: &mut [u8], expected: u32) -> bool {
    /// The polynomial of CRC-32C, with its bits reversed.
    const POLYNOMIAL: u32 = 0x82F6_3B78;
    let difference = crc32c::crc32c(page) ^ expected;
    // A CRC is linear: a flip changes it by a value that only depends on the distance from the end.
    let mut effect = 1;
    for byte in page.iter_mut().rev() {
        for bit in (0..8).rev() {
            effect = (effect >> 1) ^ ((effect & 1) * POLYNOMIAL);
            if effect == difference {
                *byte ^= 1 << bit;
                return true;
            }
        }
    }
    false
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unpoisoned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_single_flipped_bit_is_repaired_and_no_pair() {
        let mut original = vec![0; 1024];
        pintle_env::Random::new(1).fill(&mut original);
        let expected = checksum(&original);
        for bit in 0..original.len() * 8 {
            let mut page = original.clone();
            page[bit / 8] ^= 1 << (bit % 8);
            assert!(repair(&mut page, expected) && page == original, "bit {bit}");
            page[bit / 8] ^= 1 << (bit % 8);
            page[(bit / 8 + 100) % 1024] ^= 1;
            assert!(!repair(&mut page, expected), "bit {bit} and another");
        }
    }
}
