//! A simulated disk in memory that gives no more guarantees than a real one.
//!
//! ```text
//!   write_all_at, set_len        create, rename, remove
//!         |                              |
//!   [ cached bytes ] --sync_data-->  [ names ] --sync_dir-->  [ what the disk has ]
//!         '--------------- crash(): some, none or all of it --------^
//! ```
//!
//! The result of every call depends only on the seed and the order of the calls.

mod content;
mod faults;
mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

pub use faults::DiskCall;
use faults::{CallOutcome, Faults, power_failure};
use tree::{FileTree, InodeId};

use crate::Random;
use crate::Unpoisoned as _;
use crate::disk::{Access, Disk, File};

/// A simulated disk. Clones share it. The root directory `/` always exists.
///
/// After a power failure ([`SimDisk::crash`]) each unsynced write may be complete, lost, or torn at
/// 512-byte sectors. Each unsynced change of a name may be lost, but renames are atomic.
#[derive(Debug, Clone)]
pub struct SimDisk {
    state: Arc<Mutex<DiskState>>,
}

#[derive(Debug)]
struct DiskState {
    tree: FileTree,
    faults: Faults,
    random: Random,
    open: BTreeMap<u64, InodeId>,
    next_handle: u64,
    locks: BTreeMap<(InodeId, Lock), u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lock {
    Segment,
    Db,
}

impl SimDisk {
    /// Creates an empty disk.
    pub fn new(seed: u64) -> Self {
        Self::with(FileTree::new(), Random::new(seed))
    }

    fn with(tree: FileTree, random: Random) -> Self {
        let state = DiskState {
            tree,
            faults: Faults::default(),
            random,
            open: BTreeMap::new(),
            next_handle: 0,
            locks: BTreeMap::new(),
        };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    fn state(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock().unpoisoned()
    }

    /// Simulates a power failure. Returns the disk after it. All later calls on the old one fail.
    pub fn crash(&self) -> SimDisk {
        let mut state = self.state();
        state.faults.power_off();
        let tree = {
            let DiskState { tree, random, .. } = &mut *state;
            tree.after_power_failure(random)
        };
        Self::with(tree, state.random.split())
    }

    /// Simulates the kill of the process. Returns the disk after it: unsynced writes are still
    /// there and still unsynced, locks and open files are gone. All later calls on the old one
    /// fail.
    pub fn kill(&self) -> SimDisk {
        let mut state = self.state();
        state.faults.power_off();
        let mut tree = state.tree.clone();
        tree.free_unreachable(&BTreeSet::new());
        Self::with(tree, state.random.split())
    }

    /// Plans a power failure after `changes` more calls that change the disk. The next such call
    /// fails, though its change may have happened. All calls after it fail, until
    /// [`SimDisk::crash`] returns the disk after the failure.
    pub fn crash_after(&self, changes: u64) {
        self.state().faults.power_off_after(changes);
    }

    /// Returns whether the power has failed.
    pub fn is_off(&self) -> bool {
        self.state().faults.is_off()
    }

    /// Returns the number of calls so far that can change the disk (see [`SimDisk::crash_after`]).
    pub fn changes(&self) -> u64 {
        self.state().faults.changes
    }

    /// Plans an I/O error for one call of this kind whose path contains `path_part`, after skipping
    /// `skip` such calls.
    pub fn fail(&self, call: DiskCall, path_part: &str, skip: u64) {
        self.state().faults.plan(call, path_part, skip);
    }

    /// Limits the total size of all files. Calls that would exceed it fail with `StorageFull`.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state().faults.capacity = bytes;
    }

    /// Removes all planned faults and the size limit. A power failure that has happened stays.
    pub fn clear_faults(&self) {
        self.state().faults.forget();
    }

    /// Returns the total size of all files in bytes.
    pub fn used(&self) -> u64 {
        let mut state = self.state();
        state.free_unreachable();
        state.tree.used()
    }

    /// Flips one bit of a file, both on the disk and in the cache. `bit` counts from the start of
    /// the file.
    pub fn flip_bit(&self, path: &Path, bit: u64) -> io::Result<()> {
        let mut state = self.state();
        let inode = state.tree.find(path)?;
        state.tree.file(inode)?.flip(bit);
        Ok(())
    }

    /// Has this many of the next reads return a wrong bit, while the files stay intact.
    pub fn misread(&self, reads: u64) {
        self.state().faults.misreads = reads;
    }

    /// Flips a random bit of a file and returns its position.
    pub fn flip_any_bit(&self, path: &Path) -> io::Result<u64> {
        let bit = {
            let mut state = self.state();
            let inode = state.tree.find(path)?;
            let bits = state.tree.file(inode)?.len() * 8;
            state.random.below(bits)
        };
        self.flip_bit(path, bit).map(|()| bit)
    }
}

impl DiskState {
    /// Runs an operation unless a planned fault prevents it.
    fn call<T>(
        &mut self,
        call: DiskCall,
        path: &Path,
        act: impl FnOnce(&mut FileTree) -> io::Result<T>,
    ) -> io::Result<T> {
        match self.faults.outcome_of(call, path, &mut self.random) {
            CallOutcome::Proceed => act(&mut self.tree),
            CallOutcome::Fail(error) => Err(error),
            CallOutcome::PowerFailure { applied } => {
                if applied {
                    // The call fails anyway, so the result of the operation does not matter.
                    let _ = act(&mut self.tree);
                }
                Err(power_failure())
            }
        }
    }

    fn free_unreachable(&mut self) {
        let open: BTreeSet<InodeId> = self.open.values().copied().collect();
        self.tree.free_unreachable(&open);
    }

    /// Returns the length to which a file can grow from `len` towards `wanted` within the size
    /// limit.
    fn limit_to_capacity(&mut self, len: u64, wanted: u64) -> u64 {
        let Some(capacity) = self.faults.capacity else { return wanted };
        if wanted <= len {
            return wanted;
        }
        self.free_unreachable();
        let free = capacity.saturating_sub(self.tree.used());
        wanted.min(len + free)
    }
}

impl Disk for SimDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        let mut state = self.state();
        let found = state.call(DiskCall::Open, path, |tree| match tree.find(path) {
            Ok(inode) => tree.file(inode).map(|_| Some(inode)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        })?;
        let inode = match (found, access) {
            (Some(inode), _) => inode,
            (None, Access::Create) => {
                state.call(DiskCall::Create, path, |tree| tree.create_file(path))?
            }
            (None, _) => return Err(io::ErrorKind::NotFound.into()),
        };
        let handle = state.next_handle;
        state.next_handle += 1;
        state.open.insert(handle, inode);
        Ok(Arc::new(SimFile {
            disk: self.clone(),
            path: path.to_owned(),
            inode,
            handle,
            writable: access != Access::Read,
        }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.state().call(DiskCall::Create, path, |tree| tree.create_dir_all(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.state().call(DiskCall::List, path, |tree| tree.names(path))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.state().call(DiskCall::List, path, |tree| match tree.find(path) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.state().call(DiskCall::Rename, from, |tree| tree.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.state().call(DiskCall::Remove, path, |tree| tree.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.state().call(DiskCall::Remove, path, |tree| tree.remove_dir_all(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.call(DiskCall::SyncDir, path, |tree| tree.sync_dir(path))?;
        state.free_unreachable();
        Ok(())
    }
}

/// Returns how many of the `len` bytes written at `offset` are stored if the write stops at `end`.
/// Sectors are never stored partly.
fn whole_sectors(len: usize, offset: u64, end: u64) -> usize {
    match (end.saturating_sub(offset)) as usize {
        done if done >= len => len,
        _ => (end - end % content::SECTOR_BYTES).saturating_sub(offset) as usize,
    }
}

#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    path: PathBuf,
    inode: InodeId,
    handle: u64,
    writable: bool,
}

impl SimFile {
    fn check_writable(&self) -> io::Result<()> {
        match self.writable {
            true => Ok(()),
            false => Err(io::Error::from_raw_os_error(rustix::io::Errno::BADF.raw_os_error())),
        }
    }

    fn try_lock(&self, lock: Lock) -> io::Result<()> {
        let mut state = self.disk.state();
        if state.faults.is_off() {
            return Err(power_failure());
        }
        let holder = *state.locks.entry((self.inode, lock)).or_insert(self.handle);
        if holder == self.handle { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }

    fn grow(&self, len: u64, shrink: bool) -> io::Result<()> {
        self.check_writable()?;
        let mut state = self.disk.state();
        let now = state.tree.file(self.inode)?.len();
        if state.limit_to_capacity(now, len) < len {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let inode = self.inode;
        state.call(DiskCall::SetLen, &self.path, |tree| {
            let file = tree.file(inode)?;
            if shrink || len > file.len() {
                file.set_len(len);
            }
            Ok(())
        })
    }
}

impl File for SimFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let inode = self.inode;
        let mut state = self.disk.state();
        let count = state
            .call(DiskCall::Read, &self.path, |tree| Ok(tree.file(inode)?.read(buf, offset)))?;
        if count > 0 && state.faults.misreads > 0 {
            state.faults.misreads -= 1;
            buf[count - 1] ^= 1;
        }
        Ok(count)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.check_writable()?;
        let mut state = self.disk.state();
        let DiskState { tree, faults, random, .. } = &mut *state;
        let outcome = faults.outcome_of(DiskCall::Write, &self.path, random);
        let part = match &outcome {
            CallOutcome::Proceed => bytes.len(),
            CallOutcome::Fail(_) if faults.is_off() => 0,
            CallOutcome::Fail(_) | CallOutcome::PowerFailure { applied: true } => {
                random.index(bytes.len() + 1)
            }
            CallOutcome::PowerFailure { applied: false } => 0,
        };
        let len = tree.file(self.inode)?.len();
        let end = offset + part as u64;
        let end = state.limit_to_capacity(len, end).min(end);
        let fits = whole_sectors(bytes.len(), offset, end);
        if fits > 0 {
            state.tree.file(self.inode)?.write(&bytes[..fits], offset);
        }
        match outcome {
            CallOutcome::Proceed if fits < bytes.len() => Err(io::ErrorKind::StorageFull.into()),
            CallOutcome::Proceed => Ok(()),
            CallOutcome::Fail(error) => Err(error),
            CallOutcome::PowerFailure { .. } => Err(power_failure()),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.disk.state();
        let DiskState { tree, faults, random, .. } = &mut *state;
        let outcome = faults.outcome_of(DiskCall::SyncData, &self.path, random);
        let off = faults.is_off();
        let file = tree.file(self.inode)?;
        match outcome {
            CallOutcome::Proceed => file.sync(),
            CallOutcome::PowerFailure { applied } => {
                if applied {
                    file.sync();
                }
                return Err(power_failure());
            }
            CallOutcome::Fail(error) => {
                if !off {
                    file.fail_sync(random);
                }
                return Err(error);
            }
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        let mut state = self.disk.state();
        if state.faults.is_off() {
            return Err(power_failure());
        }
        Ok(state.tree.file(self.inode)?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.grow(len, true)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.grow(len, false)
    }

    fn try_lock_segment(&self) -> io::Result<()> {
        self.try_lock(Lock::Segment)
    }

    fn try_lock_db(&self) -> io::Result<()> {
        self.try_lock(Lock::Db)
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let mut state = self.disk.state();
        state.open.remove(&self.handle);
        let handle = self.handle;
        state.locks.retain(|_, holder| *holder != handle);
    }
}

#[cfg(test)]
mod tests;
