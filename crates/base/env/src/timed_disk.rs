//! A disk that knows the operations that have not returned yet. A histogram of durations cannot
//! show a disk that hangs, because it counts an operation at its end.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::Unpoisoned as _;
use crate::{Access, Clock, Disk, DiskSpace, File, Ownership, read_timeout};

/// A disk that passes all calls to another one, and knows its [`Disk::oldest_operation`].
#[derive(Debug)]
pub struct TimedDisk {
    disk: Arc<dyn Disk>,
    pending: Arc<PendingOperations>,
}

/// A call to a disk that has not returned yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingOperation {
    /// The kind of the call, such as `sync` or `write`.
    pub name: &'static str,
    /// The path of the directory, or that with which the file was opened.
    pub path: Arc<Path>,
    /// The time of the call.
    pub start: Duration,
}

#[derive(Debug, Clone)]
struct TimedFile {
    file: Arc<dyn File>,
    path: Arc<Path>,
    pending: Arc<PendingOperations>,
}

#[derive(Debug)]
struct PendingOperations {
    clock: Arc<dyn Clock>,
    /// One slot for each thread that is inside a call; free ones are reused.
    slots: Mutex<Vec<Option<PendingOperation>>>,
}

impl PendingOperations {
    fn slots(&self) -> MutexGuard<'_, Vec<Option<PendingOperation>>> {
        self.slots.lock().unpoisoned()
    }

    /// Runs a call, which counts as pending meanwhile.
    fn track<T>(&self, name: &'static str, path: Arc<Path>, call: impl FnOnce() -> T) -> T {
        let operation = PendingOperation { name, path, start: self.clock.now() };
        let mut slots = self.slots();
        let at = slots.iter().position(Option::is_none).unwrap_or_else(|| {
            slots.push(None);
            slots.len() - 1
        });
        slots[at] = Some(operation);
        drop(slots);
        let result = call();
        self.slots()[at] = None;
        result
    }
}

impl TimedDisk {
    /// Wraps a disk. Only the files that are opened through the result are timed.
    pub fn new(disk: Arc<dyn Disk>, clock: Arc<dyn Clock>) -> Self {
        Self { disk, pending: Arc::new(PendingOperations { clock, slots: Mutex::default() }) }
    }
}

impl Disk for TimedDisk {
    fn oldest_operation(&self) -> Option<PendingOperation> {
        self.pending.slots().iter().flatten().min_by_key(|operation| operation.start).cloned()
    }

    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        let file = self.pending.track("open", path.into(), || self.disk.open(path, access))?;
        Ok(Arc::new(TimedFile { file, path: path.into(), pending: Arc::clone(&self.pending) }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.pending.track("create", path.into(), || self.disk.create_dir_all(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.pending.track("list", path.into(), || self.disk.list(path))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.pending.track("stat", path.into(), || self.disk.exists(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.pending.track("rename", from.into(), || self.disk.rename(from, to))
    }

    // Removals are not timed: those of large files take seconds on a healthy disk.
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.pending.track("sync", path.into(), || self.disk.sync_dir(path))
    }

    fn ownership(&self, path: &Path) -> io::Result<Ownership> {
        self.disk.ownership(path)
    }

    fn set_ownership(&self, path: &Path, ownership: Ownership) -> io::Result<()> {
        self.disk.set_ownership(path, ownership)
    }

    fn space(&self, path: &Path) -> Option<DiskSpace> {
        self.disk.space(path)
    }
}

impl TimedFile {
    fn track<T>(&self, name: &'static str, call: impl FnOnce() -> T) -> T {
        self.pending.track(name, Arc::clone(&self.path), call)
    }

    /// Reads bytes that are not in memory, unless that takes longer than `timeout`.
    fn read_within(&self, timeout: Duration, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let now = self.pending.clock.now();
        let is_stalled = |it: &PendingOperation| it.name == "read" && it.start + timeout <= now;
        if self.pending.slots().iter().flatten().any(is_stalled) {
            return Err(read_timeout::stalled());
        }
        let (file, mut bytes) = (self.clone(), vec![0; buf.len()]);
        let read = move || Ok((file.read_at(&mut bytes, offset)?, bytes));
        let (count, bytes) = match read_timeout::read_within(timeout, read) {
            // The disk is not at fault, so the read goes on without a time limit.
            Err(error) if crate::ThreadError::is_in(&error) => {
                return self.track("read", || self.file.read_at(buf, offset));
            }
            read => read?,
        };
        buf.copy_from_slice(&bytes);
        Ok(count)
    }
}

impl File for TimedFile {
    fn sync_data(&self) -> io::Result<()> {
        self.track("sync", || self.file.sync_data())
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let Some(timeout) = read_timeout::of_this_thread() else {
            return self.track("read", || self.file.read_at(buf, offset));
        };
        match self.track("read", || self.file.read_cached_at(buf, offset)) {
            read if timeout.is_zero() => read,
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                self.track("read", || self.file.read_at(buf, offset))
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.read_within(timeout, buf, offset)
            }
            read => read,
        }
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.track("write", || self.file.write_all_at(bytes, offset))
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn prefetch(&self, offset: u64, len: u64) {
        self.file.prefetch(offset, len);
    }

    fn is_open_elsewhere(&self) -> bool {
        self.file.is_open_elsewhere()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.track("truncate", || self.file.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.track("allocate", || self.file.allocate(len))
    }

    fn try_lock_segment(&self) -> io::Result<()> {
        self.file.try_lock_segment()
    }

    fn try_lock_db(&self) -> io::Result<()> {
        self.file.try_lock_db()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::{ManualClock, RealDisk, with_read_timeout};

    /// A file whose first byte is in memory. Reads of others wait for a value.
    #[derive(Debug)]
    struct HangingFile(Mutex<mpsc::Receiver<u8>>);

    impl File for HangingFile {
        fn read_at(&self, buf: &mut [u8], _: u64) -> io::Result<usize> {
            buf[0] = self.0.lock().unwrap().recv().map_err(io::Error::other)?;
            Ok(1)
        }
        fn read_cached_at(&self, _: &mut [u8], offset: u64) -> io::Result<usize> {
            if offset == 0 { Ok(1) } else { Err(io::ErrorKind::WouldBlock.into()) }
        }
        fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
            unreachable!()
        }
        fn sync_data(&self) -> io::Result<()> {
            unreachable!()
        }
        fn len(&self) -> io::Result<u64> {
            unreachable!()
        }
        fn set_len(&self, _: u64) -> io::Result<()> {
            unreachable!()
        }
        fn allocate(&self, _: u64) -> io::Result<()> {
            unreachable!()
        }
        fn try_lock_segment(&self) -> io::Result<()> {
            unreachable!()
        }
        fn try_lock_db(&self) -> io::Result<()> {
            unreachable!()
        }
    }

    #[test]
    fn a_thread_with_a_timeout_waits_only_once_for_a_disk_that_hangs() {
        const HOUR: Duration = Duration::from_secs(3600);
        let (clock, (values, received)) = (ManualClock::default(), mpsc::channel());
        let TimedDisk { pending, .. } = TimedDisk::new(Arc::new(RealDisk), Arc::new(clock.clone()));
        let file = Arc::new(HangingFile(Mutex::new(received)));
        let file = TimedFile { file, path: Path::new("db").into(), pending };
        let read = |timeout, offset| {
            let mut byte = [0];
            let read = with_read_timeout(Some(timeout), || file.read_at(&mut byte, offset));
            read.map(|_| byte[0]).map_err(|error| error.kind())
        };
        values.send(7).unwrap();
        assert_eq!(read(HOUR, 1), Ok(7));
        assert_eq!(read(Duration::from_millis(1), 1), Err(io::ErrorKind::TimedOut));
        while file.pending.slots().iter().all(Option::is_none) {
            std::thread::yield_now();
        }
        clock.advance(HOUR);
        assert_eq!(read(HOUR, 1), Err(io::ErrorKind::TimedOut));
        assert_eq!(read(HOUR, 0), Ok(0));
    }

    #[test]
    fn the_oldest_operation_is_pending_only_on_its_own_disk_and_until_it_returns() {
        let clock = ManualClock::default();
        let disks = [(); 2].map(|()| TimedDisk::new(Arc::new(RealDisk), Arc::new(clock.clone())));
        let names = || disks.each_ref().map(|disk| Some(disk.oldest_operation()?.name));
        disks[0].pending.track("sync", Path::new("log").into(), || {
            clock.advance(Duration::from_secs(3));
            disks[0].pending.track("write", Path::new("db").into(), || {
                assert_eq!(names(), [Some("sync"), None]);
            });
            assert_eq!(names(), [Some("sync"), None]);
        });
        assert_eq!(names(), [None; 2]);
    }
}
