//! A wrapper around the simulated disk. It adds all calls to the digest, keeps removed log
//! segments, counts failures, and can pretend to sync files.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pintle_env::{Access, Disk, File, SimDisk};

use crate::digest::Digest;

/// Removed log segments by file name.
pub(crate) type RemovedSegments = Arc<Mutex<BTreeMap<String, Vec<u8>>>>;

/// The disk of a member. Clones share their state.
#[derive(Debug, Clone)]
pub(crate) struct RecordingDisk {
    inner: SimDisk,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    digest: Digest,
    removed_segments: RemovedSegments,
    /// Failed calls, except for errors that are expected in normal operation.
    failures: AtomicU64,
    /// Syncs of files whose path contains this text are skipped but reported as successful.
    unsynced: Option<&'static str>,
}

impl RecordingDisk {
    pub(crate) fn new(
        inner: SimDisk,
        digest: Digest,
        removed_segments: RemovedSegments,
        unsynced: Option<&'static str>,
    ) -> Self {
        let shared = Shared { digest, removed_segments, failures: AtomicU64::new(0), unsynced };
        Self { inner, shared: Arc::new(shared) }
    }

    /// Returns whether the disk has failed, which excuses a failure of the member.
    pub(crate) fn has_failed(&self) -> bool {
        self.inner.is_off() || self.failures() > 0
    }

    /// Returns the number of failures that may still excuse one of the member.
    pub(crate) fn failures(&self) -> u64 {
        self.shared.failures.load(Ordering::Relaxed)
    }

    /// Forgets a number of failures, which excuse nothing any more.
    pub(crate) fn forget_failures(&self, count: u64) {
        self.shared.failures.fetch_sub(count, Ordering::Relaxed);
    }

    fn record<T>(
        &self,
        what: &str,
        path: &Path,
        numbers: &[u64],
        done: io::Result<T>,
    ) -> io::Result<T> {
        self.shared.record(what, path, numbers, &[], done)
    }

    fn keep_removed_segment(&self, path: &Path) -> io::Result<()> {
        let Some(name) = path.file_name().and_then(|name| name.to_str()) else { return Ok(()) };
        if !name.ends_with(".wal") {
            return Ok(());
        }
        let file = self.inner.open(path, Access::Read)?;
        let mut bytes = vec![0; usize::try_from(file.len()?).unwrap_or(0)];
        file.read_exact_at(&mut bytes, 0)?;
        lock_segments(&self.shared.removed_segments).insert(name.to_owned(), bytes);
        Ok(())
    }
}

/// Locks the map of removed segments.
pub(crate) fn lock_segments(
    segments: &RemovedSegments,
) -> MutexGuard<'_, BTreeMap<String, Vec<u8>>> {
    segments.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Shared {
    fn record<T>(
        &self,
        what: &str,
        path: &Path,
        numbers: &[u64],
        bytes: &[u8],
        done: io::Result<T>,
    ) -> io::Result<T> {
        self.digest.record(what, numbers, path.to_string_lossy().as_bytes());
        self.digest.record(if done.is_ok() { "ok" } else { "failed" }, &[], bytes);
        if let Err(error) = &done
            && !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::WouldBlock)
        {
            self.failures.fetch_add(1, Ordering::Relaxed);
        }
        done
    }
}

impl Disk for RecordingDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        let opened = self.inner.open(path, access);
        let inner = self.record("open", path, &[access as u64], opened)?;
        Ok(Arc::new(RecordingFile {
            inner,
            path: path.to_owned(),
            shared: Arc::clone(&self.shared),
        }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.record("create_dir_all", path, &[], self.inner.create_dir_all(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.record("list", path, &[], self.inner.list(path))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.record("exists", path, &[], self.inner.exists(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.record("rename", from, &[], self.inner.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let removed = self.keep_removed_segment(path).and_then(|()| self.inner.remove_file(path));
        self.record("remove_file", path, &[], removed)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.record("remove_dir_all", path, &[], self.inner.remove_dir_all(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.record("sync_dir", path, &[], self.inner.sync_dir(path))
    }
}

#[derive(Debug)]
struct RecordingFile {
    inner: Arc<dyn File>,
    path: PathBuf,
    shared: Arc<Shared>,
}

impl RecordingFile {
    fn record<T>(
        &self,
        what: &str,
        numbers: &[u64],
        bytes: &[u8],
        done: io::Result<T>,
    ) -> io::Result<T> {
        self.shared.record(what, &self.path, numbers, bytes, done)
    }
}

impl File for RecordingFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let read = self.inner.read_at(buf, offset);
        self.record("read", &[offset, buf.len() as u64], &[], read)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.record("write", &[offset], bytes, self.inner.write_all_at(bytes, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        let is_unsynced = |part| self.path.to_string_lossy().contains(part);
        if self.shared.unsynced.is_some_and(is_unsynced) {
            return Ok(());
        }
        self.record("sync", &[], &[], self.inner.sync_data())
    }

    fn len(&self) -> io::Result<u64> {
        self.record("len", &[], &[], self.inner.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.record("set_len", &[len], &[], self.inner.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.record("allocate", &[len], &[], self.inner.allocate(len))
    }

    fn try_lock_segment(&self) -> io::Result<()> {
        self.record("lock", &[], &[], self.inner.try_lock_segment())
    }

    fn try_lock_db(&self) -> io::Result<()> {
        self.record("lock", &[], &[], self.inner.try_lock_db())
    }
}
