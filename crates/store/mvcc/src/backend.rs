//! The db file with a write buffer in front of it.
//!
//! ```text
//!   apply thread                       db thread                      readers, any thread
//!   put, delete --> [ active ]                                            |
//!                       | seal                                            v
//!                   [ sealed ] -- commit_sealed --> [ db file ]     active, sealed, db file:
//!                                                                   the first that has the key
//! ```
//!
//! A write is visible immediately and durable later; until then it can be recovered from the WAL. A
//! sealed buffer is committed to the db file in one transaction. Before sealing, the caller adds
//! the index of the last applied entry to the buffer. So the db file always holds the effect of
//! complete entries, exactly up to that index.

mod bucket;
mod checksums;
mod scan;
mod write_buffer;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use pintle_env::{Disk, Unpoisoned as _};

pub use bucket::Bucket;
pub(crate) use bucket::KEY_BUCKET;
pub use checksums::checksum_options;
pub(crate) use scan::RecordChunk;
use write_buffer::{BufferedWrite, RECORD_PAGE_FILL_PERCENT, WriteBuffer};

use crate::record::RecordKey;
use crate::{Error, Revision};

/// The size of the records that one commit may copy for a compaction. Their old pages are free only
/// afterwards, so a compaction that ran ahead of the commits could double the file.
const MAX_RETAINED_BYTES: usize = 16 << 20;
/// The number of records that the system is asked to read ahead at a time.
const PREFETCHED_RECORDS: usize = 1000;

/// A db file with buffered writes. Clones refer to the same backend.
#[derive(Debug, Clone)]
pub struct Backend {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    buffers: RwLock<WriteBuffers>,
    db: pintle_bolt::Db,
    /// Held during a commit.
    commit_lock: Mutex<()>,
    /// The number of sealed buffers committed to the db file.
    commits: AtomicU64,
    /// Whether new records have extended the file since the last deletion or defragmentation.
    is_growing: AtomicBool,
    /// The sum of the sizes of all [`QuotaExemption`]s.
    exempt_bytes: AtomicU64,
    /// The most by which the file has grown for an exempt reader. It does not shrink at once when
    /// the reader ends.
    grown_bytes: AtomicU64,
}

/// Keeps the pages that a reader holds from counting towards the quota, until it is dropped.
#[derive(Debug)]
pub struct QuotaExemption {
    shared: std::sync::Weak<Shared>,
    bytes: u64,
    /// The size of the file at its start.
    file_bytes: u64,
}

impl Drop for QuotaExemption {
    fn drop(&mut self) {
        if let Some(shared) = self.shared.upgrade() {
            let grown = shared.db.size().saturating_sub(self.file_bytes).min(self.bytes);
            shared.grown_bytes.fetch_max(grown, Ordering::Relaxed);
            // New records can use these pages now.
            shared.is_growing.store(false, Ordering::Relaxed);
            shared.exempt_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        }
    }
}

#[derive(Debug, Default)]
struct WriteBuffers {
    active: WriteBuffer,
    sealed: Option<Arc<WriteBuffer>>,
}

/// The size of the active write buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PendingWrites {
    /// The number of puts and deletes.
    pub ops: usize,
    /// The size of their keys and values, in bytes.
    pub bytes: usize,
    /// Whether the buffer must be sealed before a compaction continues.
    pub blocks_compaction: bool,
    /// Whether a compaction has deleted records, whose space the commit frees.
    pub frees_space: bool,
}

impl Backend {
    /// Opens a db file. The file and the buckets of etcd are created if they are missing.
    pub fn open(
        disk: Arc<dyn Disk>,
        path: &Path,
        options: pintle_bolt::Options,
    ) -> Result<Self, pintle_bolt::OpenError> {
        Self::open_with(&*disk, path, options, None)
    }

    /// Like [`Backend::open`], with checksums (see [`pintle_bolt::Db::open_with`]).
    pub fn open_with(
        disk: &dyn Disk,
        path: &Path,
        options: pintle_bolt::Options,
        checksums: Option<pintle_bolt::ChecksumOptions>,
    ) -> Result<Self, pintle_bolt::OpenError> {
        let db = pintle_bolt::Db::open_with(disk, path, options, checksums)?;
        create_buckets(&db)
            .map_err(|source| pintle_bolt::OpenError::Unusable { path: path.to_owned(), source })?;
        Ok(Self::new(db))
    }

    /// Opens a snapshot, or the db file of a stopped member, for reading only (see
    /// [`pintle_bolt::Db::open_image`]). Writes stay in the buffers.
    pub fn open_image(
        disk: &dyn Disk,
        path: &Path,
        options: pintle_bolt::Options,
        checksums: Option<pintle_bolt::ChecksumOptions>,
    ) -> Result<Self, pintle_bolt::OpenError> {
        Ok(Self::new(pintle_bolt::Db::open_image_with(disk, path, options, checksums)?.db()))
    }

    fn new(db: pintle_bolt::Db) -> Self {
        let buffers = RwLock::new(WriteBuffers::default());
        let (commit_lock, commits) = (Mutex::new(()), AtomicU64::new(0));
        let (is_growing, exempt_bytes, grown_bytes) = Default::default();
        let shared =
            Shared { buffers, db, commit_lock, commits, is_growing, exempt_bytes, grown_bytes };
        Self { shared: Arc::new(shared) }
    }

    /// Writes a key. Readers see it immediately.
    pub fn put(&self, bucket: Bucket, key: Bytes, value: Bytes) {
        self.buffers_mut().active.put(bucket, key, value);
    }

    /// Deletes a key, which need not exist.
    pub fn delete(&self, bucket: Bucket, key: Bytes) {
        self.buffers_mut().active.delete(bucket, key);
    }

    pub(crate) fn put_record(&self, key: RecordKey, value: Bytes) {
        self.buffers_mut().active.put_record(key, value);
    }

    /// Deletes records, between which others with `retained_bytes` remain.
    pub(crate) fn delete_records(&self, keys: &[RecordKey], retained_bytes: usize) {
        let mut buffers = self.buffers_mut();
        buffers.active.retained_bytes += if keys.is_empty() { 0 } else { retained_bytes };
        keys.iter().for_each(|key| buffers.active.delete_record(*key));
    }

    /// Returns whether records were written or deleted that are not committed yet.
    pub(crate) fn has_buffered_records(&self) -> bool {
        self.buffers().newest_first().any(|it| it.has_records() || !it.deleted_records().is_empty())
    }

    /// Returns the number and size of the writes since the last [`seal`](Self::seal).
    pub fn pending(&self) -> PendingWrites {
        let buffers = self.buffers();
        let WriteBuffer { ops, bytes, retained_bytes, .. } = buffers.active;
        PendingWrites {
            ops,
            bytes,
            blocks_compaction: retained_bytes >= MAX_RETAINED_BYTES,
            frees_space: !buffers.active.deleted_records().is_empty(),
        }
    }

    /// Returns the size of all writes that are not committed yet.
    pub fn uncommitted_bytes(&self) -> usize {
        self.buffers().newest_first().map(|buffer| buffer.bytes).sum()
    }

    /// Seals the active buffer, so that it can be committed. Returns false, and does nothing, if
    /// the buffer is empty or if the last sealed buffer is not committed yet.
    pub fn seal(&self) -> bool {
        let mut buffers = self.buffers_mut();
        if buffers.sealed.is_some() || buffers.active.is_empty() {
            return false;
        }
        buffers.sealed = Some(Arc::new(std::mem::take(&mut buffers.active)));
        true
    }

    /// Commits the sealed buffer to the db file; returns `None` if there is none. After an error
    /// the buffer remains readable, and the call can be repeated.
    pub fn commit_sealed(&self) -> Result<Option<pintle_bolt::CommitStats>, pintle_bolt::Error> {
        let _commit_lock = self.lock_commits();
        let Some(sealed) = self.buffers().sealed.clone() else { return Ok(None) };
        let mut tx = self.shared.db.write();
        sealed.write_to(&mut tx)?;
        let size_before = self.shared.db.size();
        let stats = tx.commit()?;
        if !sealed.deleted_records().is_empty() {
            self.shared.is_growing.store(false, Ordering::Relaxed);
        } else if sealed.has_records() && stats.size_bytes > size_before {
            self.shared.is_growing.store(true, Ordering::Relaxed);
        }
        let done = self.buffers_mut().sealed.take();
        let is_committed = done.as_ref().is_some_and(|done| Arc::ptr_eq(done, &sealed));
        assert!(is_committed, "a sealed buffer is dropped only after its commit");
        self.shared.commits.fetch_add(1, Ordering::AcqRel);
        // Freeing thousands of values takes a while, so it happens without the lock.
        drop(done);
        Ok(Some(stats))
    }

    /// Returns the number of sealed buffers committed since the db file was opened.
    pub fn commits(&self) -> u64 {
        self.shared.commits.load(Ordering::Acquire)
    }

    /// Returns the bytes of the db file that new records cannot use. These include the free pages
    /// if the file has grown in spite of them: readers hold them, or they are too scattered.
    pub fn occupied_bytes(&self) -> u64 {
        let Shared { db, is_growing, exempt_bytes, grown_bytes, .. } = &*self.shared;
        if !is_growing.load(Ordering::Relaxed) {
            return db.size_in_use();
        }
        let exempt = exempt_bytes.load(Ordering::Relaxed).max(grown_bytes.load(Ordering::Relaxed));
        db.size().saturating_sub(exempt).max(db.size_in_use())
    }

    /// Exempts a reader of the last commit from the quota. It holds at most the pages that are in
    /// use now, so the file can exceed the quota by that much.
    pub fn exempt_reader(&self) -> QuotaExemption {
        let bytes = self.shared.db.size_in_use();
        self.shared.exempt_bytes.fetch_add(bytes, Ordering::Relaxed);
        QuotaExemption {
            shared: Arc::downgrade(&self.shared),
            bytes,
            file_bytes: self.shared.db.size(),
        }
    }

    /// Begins to fill the pages that compactions have left partly empty.
    pub fn repack(&self) -> pintle_bolt::Repack {
        // A defragmentation may extend the file for a while, which must not use up the quota.
        self.shared.is_growing.store(false, Ordering::Relaxed);
        self.shared.db.repack(KEY_BUCKET, RECORD_PAGE_FILL_PERCENT)
    }

    /// Returns true if both refer to the same opened backend.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// Returns the value of a key.
    pub fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, pintle_bolt::Error> {
        let tx = {
            let buffers = self.buffers();
            let buffered = buffers.newest_first().find_map(|buffer| buffer.get(bucket, key));
            match buffered {
                Some(BufferedWrite::Put(value)) => return Ok(Some(value)),
                Some(BufferedWrite::Deleted) => return Ok(None),
                None => self.shared.db.read(),
            }
        };
        match tx.bucket(bucket.name())? {
            Some(bucket) => bucket.get(key),
            None => Ok(None),
        }
    }

    /// Returns up to `limit` keys and values between two bounds, in ascending order.
    pub fn range(
        &self,
        bucket: Bucket,
        start: Bound<&[u8]>,
        end: Bound<&[u8]>,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, pintle_bolt::Error> {
        if is_inverted(start, end) {
            return Ok(Vec::new());
        }
        let mut buffered: BTreeMap<Bytes, BufferedWrite<Bytes>> = BTreeMap::new();
        let tx = {
            let buffers = self.buffers();
            for buffer in buffers.oldest_first() {
                let writes = buffer.range(bucket, start, end);
                buffered.extend(writes.map(|(key, write)| (key.clone(), write.clone())));
            }
            self.shared.db.read()
        };
        let mut out = Vec::new();
        let mut buffered = buffered.into_iter().peekable();
        let in_file = tx.bucket(bucket.name())?.map(|bucket| bucket.range(start, end));
        for item in in_file.into_iter().flatten() {
            let (key, value) = item?;
            while let Some((key, write)) = buffered.next_if(|(next, _)| *next < key) {
                out.extend(into_put(key, write));
            }
            match buffered.next_if(|(next, _)| *next == key) {
                Some((key, write)) => out.extend(into_put(key, write)),
                None => out.push((key, value)),
            }
            if out.len() >= limit {
                break;
            }
        }
        out.extend(buffered.filter_map(|(key, write)| into_put(key, write)));
        out.truncate(limit);
        Ok(out)
    }

    /// Returns the records of the puts at these revisions, in the same order. It is an error if one
    /// does not exist.
    pub(crate) fn records(&self, revisions: &[Revision]) -> Result<Vec<Bytes>, Error> {
        let mut out: Vec<Option<Bytes>> = Vec::with_capacity(revisions.len());
        let tx = {
            let buffers = self.buffers();
            for revision in revisions {
                let key = RecordKey::put(*revision);
                let buffered = buffers.newest_first().find_map(|buffer| buffer.record(key));
                out.push(match buffered {
                    Some(BufferedWrite::Put(value)) => Some(value.clone()),
                    Some(BufferedWrite::Deleted) => return Err(missing_record(*revision)),
                    None => None,
                });
            }
            out.iter().any(Option::is_none).then(|| self.shared.db.read())
        };
        let bucket = match tx {
            Some(tx) => tx.bucket(KEY_BUCKET)?,
            None => None,
        };
        match (&bucket, revisions) {
            (None, _) => {}
            (Some(bucket), [only]) => {
                out[0] = bucket.get(RecordKey::put(*only).encode().as_ref())?
            }
            (Some(bucket), _) => load_missing(bucket, revisions, &mut out)?,
        }
        let found = out.into_iter().zip(revisions);
        found.map(|(value, revision)| value.ok_or_else(|| missing_record(*revision))).collect()
    }

    /// Opens a read transaction on the last commit of the db file.
    pub fn snapshot(&self) -> pintle_bolt::ReadTx {
        self.shared.db.read()
    }

    /// Returns the db file itself, for its size, vacuum and consistency check. Its buckets are
    /// written only by [`commit_sealed`](Self::commit_sealed).
    pub fn db(&self) -> &pintle_bolt::Db {
        &self.shared.db
    }

    fn buffers(&self) -> RwLockReadGuard<'_, WriteBuffers> {
        self.shared.buffers.read().unpoisoned()
    }

    fn buffers_mut(&self) -> RwLockWriteGuard<'_, WriteBuffers> {
        self.shared.buffers.write().unpoisoned()
    }

    fn lock_commits(&self) -> MutexGuard<'_, ()> {
        self.shared.commit_lock.lock().unpoisoned()
    }
}

impl WriteBuffers {
    fn newest_first(&self) -> impl Iterator<Item = &WriteBuffer> {
        std::iter::once(&self.active).chain(self.sealed.as_deref())
    }

    fn oldest_first(&self) -> impl Iterator<Item = &WriteBuffer> {
        self.sealed.as_deref().into_iter().chain([&self.active])
    }
}

/// Reads the records that `out` lacks in the order of the file's keys, so that neighbours share the
/// read of their leaf.
fn load_missing(
    bucket: &pintle_bolt::Bucket,
    revisions: &[Revision],
    out: &mut [Option<Bytes>],
) -> Result<(), Error> {
    let mut missing = Vec::from_iter((0..out.len()).filter(|at| out[*at].is_none()));
    missing.sort_unstable_by_key(|at| revisions[*at]);
    for chunk in missing.chunks(PREFETCHED_RECORDS) {
        let keys = Vec::from_iter(chunk.iter().map(|at| RecordKey::put(revisions[*at]).encode()));
        bucket.prefetch(keys.iter().skip(1));
        let mut positions = chunk.iter();
        bucket
            .get_each(&keys, |value| out[*positions.next().expect("one for each key")] = value)?;
    }
    Ok(())
}

fn create_buckets(db: &pintle_bolt::Db) -> Result<(), pintle_bolt::Error> {
    let existing = db.read().buckets()?;
    let mut names = Bucket::ALL.map(Bucket::name).to_vec();
    names.push(KEY_BUCKET);
    names.retain(|name| !existing.iter().any(|existing| existing == name));
    if names.is_empty() {
        return Ok(());
    }
    db.find_free_pages(&[])?;
    let mut tx = db.write();
    for name in names {
        tx.create_bucket(name)?;
    }
    tx.commit().map(drop)
}

/// Returns true for bounds on which `BTreeMap::range` would panic. No key lies between them.
fn is_inverted(start: Bound<&[u8]>, end: Bound<&[u8]>) -> bool {
    match (start, end) {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        (Bound::Excluded(start), Bound::Excluded(end)) => end <= start,
        (
            Bound::Included(start) | Bound::Excluded(start),
            Bound::Included(end) | Bound::Excluded(end),
        ) => end < start,
    }
}

fn into_put(key: Bytes, write: BufferedWrite<Bytes>) -> Option<(Bytes, Bytes)> {
    match write {
        BufferedWrite::Put(value) => Some((key, value)),
        BufferedWrite::Deleted => None,
    }
}

fn missing_record(revision: Revision) -> Error {
    Error::Damaged(format!("the record of revision {revision:?} is missing"))
}
