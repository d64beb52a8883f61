use std::fs;
use std::io;
use std::os::unix::fs::{
    DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown,
};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc::{F_UNLCK, F_WRLCK, O_NOFOLLOW, c_int};
use rustix::fs::{FallocateFlags, FlockOperation, fallocate, flock};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

use crate::RealClock;
use crate::disk::{Access, Disk, DiskSpace, File, Ownership};
use crate::open_watch::OpenWatch;

/// The file system of the operating system.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true).mode(0o600);
        match access {
            Access::Read => {}
            Access::ReadWrite => {
                options.write(true);
            }
            Access::Create => {
                options.write(true).create(true).truncate(false);
            }
        }
        let file = options.open(path).map_err(|error| explain_creation(error, path))?;
        Ok(Arc::new(RealFile::new(file)))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
        created.map_err(|error| explain_creation(error, path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(path)? {
            // All our file names are UTF-8.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let Err(error) = fs::File::open(path).and_then(|dir| dir.sync_all()) else { return Ok(()) };
        let is_writable = rustix::fs::access(path, rustix::fs::Access::WRITE_OK).is_ok();
        match error.kind() {
            // Mode 711, or a read-only file system without syncs: this user has changed no name.
            io::ErrorKind::PermissionDenied | io::ErrorKind::InvalidInput if !is_writable => {}
            // Mode 733: the sync of a single directory needs the permission to read it.
            io::ErrorKind::PermissionDenied => rustix::fs::sync(),
            _ => return Err(error),
        }
        Ok(())
    }

    fn space(&self, path: &Path) -> Option<DiskSpace> {
        let stat = rustix::fs::statvfs(path).ok().filter(|stat| stat.f_blocks > 0)?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Some(DiskSpace { total_bytes: bytes(stat.f_blocks), available_bytes: bytes(stat.f_bavail) })
    }

    fn ownership(&self, path: &Path) -> io::Result<Ownership> {
        Ok(ownership_of(&fs::metadata(path)?))
    }

    fn set_ownership(&self, path: &Path, ownership: Ownership) -> io::Result<()> {
        let file = fs::OpenOptions::new().read(true).custom_flags(O_NOFOLLOW).open(path)?;
        let (old, Ownership { user, group, mode }) = (ownership_of(&file.metadata()?), ownership);
        // File systems with fixed owners and modes refuse even calls that change nothing.
        if (old.user, old.group) != (user, group)
            && let Err(error) = fchown(&file, Some(user), Some(group))
            && (old.user != user || mode & 0o070 != 0)
        {
            return Err(error);
        }
        if old.mode != mode {
            file.set_permissions(fs::Permissions::from_mode(mode))?;
        }
        file.sync_all()
    }
}

/// Adds the cause to the error of a creation if inodes are lacking, which Linux reports as a lack
/// of space.
fn explain_creation(error: io::Error, path: &Path) -> io::Error {
    if error.kind() != io::ErrorKind::StorageFull {
        return error;
    }
    let path = Path::new(".").join(path);
    match path.ancestors().find_map(|dir| rustix::fs::statvfs(dir).ok()) {
        Some(stat) => name_lack_of_inodes(error, stat.f_files, stat.f_favail),
        None => error,
    }
}

fn name_lack_of_inodes(error: io::Error, total: u64, available: u64) -> io::Error {
    // A file system without a fixed number, such as btrfs, reports 0 of 0.
    if total == 0 || available > 0 {
        return error;
    }
    let text = format!("{error}: all {total} inodes of the file system are in use (see `df -i`)");
    io::Error::new(error.kind(), text)
}

fn ownership_of(metadata: &fs::Metadata) -> Ownership {
    Ownership { user: metadata.uid(), group: metadata.gid(), mode: metadata.mode() & 0o777 }
}

#[derive(Debug)]
struct RealFile {
    file: fs::File,
    /// `None` inside if the system cannot watch the file.
    open_watch: OnceLock<Option<OpenWatch>>,
}

impl RealFile {
    fn new(file: fs::File) -> Self {
        Self { file, open_watch: OnceLock::new() }
    }

    fn set_segment_lock(&self, kind: c_int) -> nix::Result<c_int> {
        let whole = nix::libc::flock {
            l_type: kind as _,
            l_whence: nix::libc::SEEK_SET as _,
            l_start: 0,
            l_len: 0,
            l_pid: 0,
        };
        fcntl(&self.file, FcntlArg::F_OFD_SETLK(&whole))
    }
}

/// Releases the locks. Closing the file isn't enough: if another thread is starting a process, this
/// process shares the open file for a moment, and with it the locks.
impl Drop for RealFile {
    fn drop(&mut self) {
        // These fail only where there are no such locks.
        let _ = self.set_segment_lock(F_UNLCK);
        let _ = flock(&self.file, FlockOperation::Unlock);
    }
}

impl File for RealFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buf, offset)
    }

    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        match preadv2(&self.file, &mut [io::IoSliceMut::new(buf)], offset, ReadWriteFlags::NOWAIT) {
            Ok(count) if count == buf.len() => Ok(count),
            Ok(_) | Err(Errno::AGAIN) => Err(io::ErrorKind::WouldBlock.into()),
            Err(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn is_open_elsewhere(&self) -> bool {
        let start = || OpenWatch::new(&self.file, Box::new(RealClock::new())).ok();
        self.open_watch.get_or_init(start).as_ref().is_some_and(OpenWatch::is_open)
    }

    fn drop_from_cache(&self) {
        // It is only advice.
        let _ = rustix::fs::fadvise(&self.file, 0, None, rustix::fs::Advice::DontNeed);
    }

    fn prefetch(&self, offset: u64, len: u64) {
        let len = std::num::NonZeroU64::new(len.max(1));
        // It is only advice.
        let _ = rustix::fs::fadvise(&self.file, offset, len, rustix::fs::Advice::WillNeed);
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let end = self.len()?;
        if end >= len {
            return Ok(());
        }
        loop {
            // From offset 0, the time would grow with the file: ext4 looks at each extent.
            match fallocate(&self.file, FallocateFlags::empty(), end, len - end) {
                Err(rustix::io::Errno::INTR) => {}
                // The file system does not support preallocation.
                Err(rustix::io::Errno::OPNOTSUPP) => return self.set_len(len),
                Err(error) => {
                    // ext4 and XFS keep the part that did fit, which leaves nothing for any other
                    // file. The first error is the one to report.
                    let _ = self.set_len(end);
                    return Err(error.into());
                }
                Ok(()) => return Ok(()),
            }
        }
    }

    fn try_lock_segment(&self) -> io::Result<()> {
        match self.set_segment_lock(F_WRLCK) {
            // The file system does not support these locks. Like etcd, fall back to `flock`.
            Err(nix::errno::Errno::EINVAL | nix::errno::Errno::EOPNOTSUPP) => self.try_lock_db(),
            // POSIX allows both EACCES and EAGAIN for a lock that is already held.
            Err(nix::errno::Errno::EACCES) => Err(io::ErrorKind::WouldBlock.into()),
            other => Ok(other.map(|_| ())?),
        }
    }

    fn try_lock_db(&self) -> io::Result<()> {
        Ok(flock(&self.file, FlockOperation::NonBlockingLockExclusive)?)
    }
}

#[cfg(test)]
mod tests {
    use pintle_testkit::TempDir;

    use super::*;

    #[test]
    fn a_lack_of_inodes_is_named() {
        let error = |total, available| name_lack_of_inodes(Errno::NOSPC.into(), total, available);
        assert!(error(64, 0).to_string().contains("all 64 inodes"));
        assert_eq!(error(64, 0).kind(), io::ErrorKind::StorageFull);
        assert!(!error(64, 1).to_string().contains("inodes"));
        assert!(!error(0, 0).to_string().contains("inodes"));
    }

    #[test]
    fn closing_another_handle_keeps_the_segment_lock() {
        let dir = TempDir::new("ofd");
        let path = dir.join("f");
        let holder = RealDisk.open(&path, Access::Create).unwrap();
        holder.try_lock_segment().unwrap();
        holder.try_lock_segment().unwrap();
        let other = RealDisk.open(&path, Access::ReadWrite).unwrap();
        assert_eq!(other.try_lock_segment().unwrap_err().kind(), io::ErrorKind::WouldBlock);
        drop(other);
        let other = RealDisk.open(&path, Access::ReadWrite).unwrap();
        assert_eq!(other.try_lock_segment().unwrap_err().kind(), io::ErrorKind::WouldBlock);
        other.try_lock_db().unwrap();
        drop(holder);
        other.try_lock_segment().unwrap();
    }

    #[test]
    fn closing_a_file_releases_its_locks_while_a_new_process_shares_it() {
        let dir = TempDir::new("shared");
        let path = dir.join("f");
        let file = fs::File::create(&path).unwrap();
        let shared = file.try_clone().unwrap();
        let holder = RealFile::new(file);
        holder.try_lock_segment().unwrap();
        holder.try_lock_db().unwrap();
        drop(holder);
        let next = RealDisk.open(&path, Access::ReadWrite).unwrap();
        next.try_lock_segment().unwrap();
        next.try_lock_db().unwrap();
        drop(shared);
    }

    #[test]
    fn a_file_returns_written_bytes_and_zeros_in_gaps() {
        let dir = TempDir::new("file");
        let file = RealDisk.open(&dir.join("f"), Access::Create).unwrap();
        file.write_all_at(b"ab", 4).unwrap();
        file.allocate(4096).unwrap();
        file.sync_data().unwrap();
        RealDisk.sync_dir(dir.path()).unwrap();
        let mut bytes = [9; 7];
        file.read_exact_at(&mut bytes, 0).unwrap();
        assert_eq!(&bytes, b"\0\0\0\0ab\0");
        assert_eq!(file.len().unwrap(), 4096);
        file.set_len(5).unwrap();
        assert_eq!(file.read_at(&mut bytes, 4).unwrap(), 1);
        assert_eq!(RealDisk.list(dir.path()).unwrap(), ["f"]);
    }
}
