//! A disk that knows the syncs that have not returned yet. A histogram of durations cannot show a
//! disk that hangs, because it counts a sync at its end.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::{Access, Clock, Disk, File, Ownership};

/// A disk that passes all calls to another one, and measures [`Disk::pending_sync_age`].
#[derive(Debug)]
pub struct TimedDisk {
    disk: Arc<dyn Disk>,
    syncs: Arc<PendingSyncs>,
}

#[derive(Debug)]
struct TimedFile {
    file: Arc<dyn File>,
    syncs: Arc<PendingSyncs>,
}

#[derive(Debug)]
struct PendingSyncs {
    clock: Arc<dyn Clock>,
    start_times: Mutex<Vec<Duration>>,
}

impl PendingSyncs {
    fn start_times(&self) -> MutexGuard<'_, Vec<Duration>> {
        self.start_times.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a sync, which counts as pending meanwhile.
    fn track<T>(&self, sync: impl FnOnce() -> T) -> T {
        let start = self.clock.now();
        self.start_times().push(start);
        let result = sync();
        let mut times = self.start_times();
        if let Some(at) = times.iter().position(|time| *time == start) {
            times.swap_remove(at);
        }
        result
    }
}

impl TimedDisk {
    /// Wraps a disk. Only the files that are opened through the result are timed.
    pub fn new(disk: Arc<dyn Disk>, clock: Arc<dyn Clock>) -> Self {
        Self { disk, syncs: Arc::new(PendingSyncs { clock, start_times: Mutex::default() }) }
    }
}

impl Disk for TimedDisk {
    fn pending_sync_age(&self) -> Duration {
        let oldest = self.syncs.start_times().iter().min().copied();
        oldest.map_or(Duration::ZERO, |start| self.syncs.clock.now().saturating_sub(start))
    }

    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        let file = self.disk.open(path, access)?;
        Ok(Arc::new(TimedFile { file, syncs: Arc::clone(&self.syncs) }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.disk.list(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn ownership(&self, path: &Path) -> io::Result<Ownership> {
        self.disk.ownership(path)
    }

    fn set_ownership(&self, path: &Path, ownership: Ownership) -> io::Result<()> {
        self.disk.set_ownership(path, ownership)
    }
}

impl File for TimedFile {
    fn sync_data(&self) -> io::Result<()> {
        self.syncs.track(|| self.file.sync_data())
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buf, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn is_open_elsewhere(&self) -> bool {
        self.file.is_open_elsewhere()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn shorten(&self, len: u64) -> io::Result<()> {
        self.file.shorten(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.file.allocate(len)
    }

    fn try_lock_segment(&self) -> io::Result<()> {
        self.file.try_lock_segment()
    }

    fn try_lock_db(&self) -> io::Result<()> {
        self.file.try_lock_db()
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buf, offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ManualClock, RealDisk};

    #[test]
    fn a_sync_is_pending_only_on_its_own_disk_and_until_it_returns() {
        let (clock, age) = (ManualClock::default(), Duration::from_secs(3));
        let disks = [(); 2].map(|()| TimedDisk::new(Arc::new(RealDisk), Arc::new(clock.clone())));
        let ages = || disks.each_ref().map(Disk::pending_sync_age);
        disks[0].syncs.track(|| {
            clock.advance(age);
            assert_eq!(ages(), [age, Duration::ZERO]);
        });
        assert_eq!(ages(), [Duration::ZERO; 2]);
    }
}
