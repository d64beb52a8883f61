use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::PendingOperation;

/// The number of bytes by which [`File::shorten`] truncates a file at a time.
const SHORTEN_STEP: u64 = 1 << 20;

/// The mode in which a file is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Read only. The file must exist.
    Read,
    /// Read and write. The file must exist.
    ReadWrite,
    /// Read and write. A missing file is created with mode 0600.
    Create,
}

/// The owner and the permissions of a file or directory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ownership {
    /// The user id.
    pub user: u32,
    /// The group id.
    pub group: u32,
    /// The permission bits, such as `0o600`.
    pub mode: u32,
}

/// The size of a file system, and the part of it that an ordinary user can still fill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    pub total_bytes: u64,
    pub available_bytes: u64,
}

/// The file system operations that the storage layers need.
///
/// Written bytes are durable once [`File::sync_data`] returns. Names that were created, renamed or
/// removed are durable once [`Disk::sync_dir`] on their directory returns. Until then a crash may
/// keep all, some or none of them.
pub trait Disk: Send + Sync + std::fmt::Debug {
    /// Opens a file. Fails with `NotFound` if it is missing and `access` is not [`Access::Create`].
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>>;
    /// Creates a directory and its missing parents with mode 0700. Succeeds if it exists.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Returns the names in a directory, sorted.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    /// Returns whether a file or directory exists.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Renames a file or directory. An existing file at `to` is replaced.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. [`remove_file`](crate::remove_file) does so durably.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and its content.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Makes created, renamed and removed names in a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Returns owner and permissions; zeros on a disk that has none.
    fn ownership(&self, _path: &Path) -> io::Result<Ownership> {
        Ok(Ownership::default())
    }
    /// Sets owner and permissions durably. Fails for a symbolic link, and with `PermissionDenied`
    /// if this process may not give the file away. A group without permissions may stay as it is.
    fn set_ownership(&self, _path: &Path, _ownership: Ownership) -> io::Result<()> {
        Ok(())
    }
    /// Returns the space of the file system that has this path; `None` if it does not tell.
    fn space(&self, _path: &Path) -> Option<DiskSpace> {
        None
    }
    /// Returns the oldest operation that has not returned yet. `None` if there is none, or if this
    /// is no [`TimedDisk`](crate::TimedDisk).
    fn oldest_operation(&self) -> Option<PendingOperation> {
        None
    }
}

/// An open file. All methods can be called from any thread.
pub trait File: Send + Sync + std::fmt::Debug {
    /// Reads up to `buf.len()` bytes at `offset`. Reads fewer only at the end of the file.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Like [`File::read_at`], but fails with `WouldBlock` if the bytes are not in memory, and with
    /// `Unsupported` if the file system cannot tell.
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read_at(buf, offset)
    }
    /// Writes all of `bytes` at `offset`. The file grows if necessary, and gaps read as zeros.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes all written bytes and the length of the file durable.
    fn sync_data(&self) -> io::Result<()>;
    /// Returns the length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Returns whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Returns whether another handle, usually of another program, was opened since the first call
    /// and is still open. It counts for an hour at most. False if the system cannot tell.
    fn is_open_elsewhere(&self) -> bool {
        false
    }
    /// Tells the system that the synced content need not stay in its cache.
    fn drop_from_cache(&self) {}
    /// Asks the system to read these bytes into its cache in the background.
    fn prefetch(&self, _offset: u64, _len: u64) {}
    /// Truncates the file or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Truncates the file in steps. Linux frees the space of a large file in one go, and with the
    /// mount option `discard` syncs of all other files wait for that. Nothing else may need the end
    /// of the file, even after a crash.
    fn shorten(&self, len: u64) -> io::Result<()> {
        let mut rest = self.len()?;
        while rest > len {
            rest = rest.saturating_sub(SHORTEN_STEP).max(len);
            self.set_len(rest)?;
        }
        Ok(())
    }
    /// Preallocates space so that the file is at least `len` bytes long. New space reads as zeros.
    /// A failure keeps none of the space. No other thread may extend the file meanwhile.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// Takes the exclusive lock of a WAL segment, which is released when the file closes. On Linux
    /// this is an open file description lock on the whole file. Fails with `WouldBlock` if another
    /// process holds it.
    fn try_lock_segment(&self) -> io::Result<()>;
    /// Takes the exclusive lock of a db file (`flock`), which is released when the file closes.
    /// Fails with `WouldBlock` if another process holds it.
    fn try_lock_db(&self) -> io::Result<()>;

    /// Reads exactly `buf.len()` bytes at `offset`, or fails with `UnexpectedEof`.
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        while done < buf.len() {
            let read = self.read_at(&mut buf[done..], offset + done as u64)?;
            if read == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            done += read;
        }
        Ok(())
    }
}
