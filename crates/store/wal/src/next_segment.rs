//! Creation of the next segment while the current one fills.
//!
//! Preallocated space is also a reserve for a full disk. A log that is opened on such a disk gives
//! it up, so that the db file can be compacted, and reserves none until a cut finds room again.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use pintle_env::{Access, Disk, File, Unpoisoned as _};

use crate::error::{Error, LOCK};

/// The file that a [`NextSegmentJob`] creates. A cut renames it.
pub(crate) const PREALLOCATED_NAME: &str = "0.tmp";
/// The file that a cut creates if no job has finished.
pub(crate) const ON_DEMAND_NAME: &str = "1.tmp";

/// The number of zeros written per sync. It is small so that syncs of the log do not wait long
/// behind them.
const CHUNK_BYTES: u64 = 1 << 20;
/// The number of zeros per write. On ext4, larger writes make later syncs of those pages slower.
const PIECE_BYTES: usize = 32 << 10;

/// A disk counts as full if it has no room for this many segments: the tail and the next one.
const RESERVED_SEGMENTS: u64 = 2;

/// A segment without records.
#[derive(Debug)]
pub(crate) struct EmptySegment {
    pub(crate) file: Arc<dyn File>,
    pub(crate) path: PathBuf,
    /// The offset up to which zeros were written; the space after it is only preallocated.
    pub(crate) zeroed_to: u64,
}

/// The next segment of a log: created by a [`NextSegmentJob`], taken by a cut.
#[derive(Debug)]
pub(crate) struct NextSegment {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    segment_bytes: u64,
    reserves_space: bool,
    slot: Arc<Mutex<Slot>>,
}

#[derive(Debug)]
enum Slot {
    Empty,
    InProgress,
    Ready(EmptySegment),
    /// Creation failed. It is tried again after the next cut.
    Failed,
    Closed,
}

fn lock(slot: &Mutex<Slot>) -> MutexGuard<'_, Slot> {
    slot.lock().unpoisoned()
}

impl NextSegment {
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: &Path, segment_bytes: u64) -> Self {
        let slot = Arc::new(Mutex::new(Slot::Empty));
        Self { disk, dir: dir.to_owned(), segment_bytes, reserves_space: true, slot }
    }

    pub(crate) fn reserves_space(&self) -> bool {
        self.reserves_space
    }

    /// Stops reserving space if the disk is full, and deletes the empty segments of earlier runs.
    pub(crate) fn release_space_if_full(&mut self) {
        self.reserves_space = self.has_room();
        if !self.reserves_space {
            for name in [PREALLOCATED_NAME, ON_DEMAND_NAME] {
                // Usually there is no such file.
                let _ = pintle_env::remove_file(&*self.disk, &self.dir.join(name));
            }
        }
    }

    fn has_room(&self) -> bool {
        let wanted_bytes = RESERVED_SEGMENTS * self.segment_bytes;
        self.disk.space(&self.dir).is_none_or(|space| space.available_bytes >= wanted_bytes)
    }

    /// Returns a job that creates the next segment, or `None` if one exists or is being created.
    pub(crate) fn start_job(&self, needs_zeros: bool) -> Option<NextSegmentJob> {
        let mut slot = lock(&self.slot);
        if !self.reserves_space || !matches!(*slot, Slot::Empty) {
            return None;
        }
        *slot = Slot::InProgress;
        Some(NextSegmentJob {
            disk: Arc::clone(&self.disk),
            path: self.dir.join(PREALLOCATED_NAME),
            segment_bytes: self.segment_bytes,
            zeroed_to: if needs_zeros { self.segment_bytes } else { 0 },
            slot: Arc::clone(&self.slot),
        })
    }

    /// Takes the segment that a job has created, or else creates one that is only preallocated.
    pub(crate) fn take(&mut self) -> Result<EmptySegment, Error> {
        let mut slot = lock(&self.slot);
        if matches!(*slot, Slot::Ready(_) | Slot::Failed)
            && let Slot::Ready(segment) = std::mem::replace(&mut *slot, Slot::Empty)
        {
            return Ok(segment);
        }
        drop(slot);
        let path = self.dir.join(ON_DEMAND_NAME);
        self.reserves_space = self.reserves_space || self.has_room();
        let reserved_bytes = if self.reserves_space { self.segment_bytes } else { 0 };
        let file = preallocate(&*self.disk, &path, reserved_bytes)?;
        Ok(EmptySegment { file, path, zeroed_to: 0 })
    }
}

impl Drop for NextSegment {
    fn drop(&mut self) {
        let last = std::mem::replace(&mut *lock(&self.slot), Slot::Closed);
        if let Slot::Ready(segment) = last {
            // A failure is harmless: the file is overwritten after the next start.
            let _ = pintle_env::remove_file(&*self.disk, &segment.path);
        }
    }
}

/// Creates the next segment and fills it with zeros. It may run on any thread.
///
/// The zeros make later syncs faster: a sync that must also record that preallocated space is now
/// in use takes half as long again. They are left out if most of the log comes in large writes.
#[derive(Debug)]
pub struct NextSegmentJob {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    segment_bytes: u64,
    zeroed_to: u64,
    slot: Arc<Mutex<Slot>>,
}

impl NextSegmentJob {
    /// Creates the segment. A failure is harmless: the log then creates the segment when it needs
    /// it.
    pub fn run(self) -> Result<(), Error> {
        let created = self.create();
        let mut slot = lock(&self.slot);
        match (created, &*slot) {
            (Ok(Some(segment)), Slot::InProgress) => *slot = Slot::Ready(segment),
            (Ok(_), _) => {
                let _ = pintle_env::remove_file(&*self.disk, &self.path);
            }
            (Err(error), Slot::InProgress) => {
                *slot = Slot::Failed;
                return Err(error);
            }
            (Err(error), _) => return Err(error),
        }
        Ok(())
    }

    /// Returns `None` if the log was closed in the meantime.
    fn create(&self) -> Result<Option<EmptySegment>, Error> {
        let file = preallocate(&*self.disk, &self.path, self.segment_bytes)?;
        let mut offset = 0;
        while offset < self.zeroed_to {
            if matches!(*lock(&self.slot), Slot::Closed) {
                return Ok(None);
            }
            let end = self.zeroed_to.min(offset + CHUNK_BYTES);
            if let Err(source) = write_zeros(&*file, offset..end) {
                let _ = pintle_env::remove_file(&*self.disk, &self.path);
                return Err(Error::io("write", &self.path)(source));
            }
            offset = end;
        }
        let path = self.path.clone();
        Ok(Some(EmptySegment { file, path, zeroed_to: self.zeroed_to }))
    }
}

impl Drop for NextSegmentJob {
    fn drop(&mut self) {
        let mut slot = lock(&self.slot);
        if matches!(*slot, Slot::InProgress) {
            *slot = Slot::Empty;
        }
    }
}

/// Writes zeros and syncs them.
fn write_zeros(file: &dyn File, range: Range<u64>) -> io::Result<()> {
    let zeros = vec![0; PIECE_BYTES];
    for offset in range.clone().step_by(PIECE_BYTES) {
        let len = (range.end - offset).min(PIECE_BYTES as u64) as usize;
        file.write_all_at(&zeros[..len], offset)?;
    }
    file.sync_data()
}

/// Creates an empty, locked file with preallocated space. The lock also prevents a job of a closed
/// log from writing into a file that a newly opened log uses.
fn preallocate(disk: &dyn Disk, path: &Path, segment_bytes: u64) -> Result<Arc<dyn File>, Error> {
    let file = disk.open(path, Access::Create).map_err(Error::io("create", path))?;
    file.try_lock_segment().map_err(Error::io(LOCK, path))?;
    let reserved: io::Result<()> = file.shorten(0).and_then(|()| file.allocate(segment_bytes));
    if let Err(source) = reserved {
        let _ = pintle_env::remove_file(disk, path);
        return Err(Error::io("reserve space for", path)(source));
    }
    Ok(file)
}
