use std::io;
use std::path::Path;

use crate::Random;

/// The kinds of disk calls for which a fault can be planned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskCall {
    /// `Disk::open`.
    Open,
    /// `Disk::list` and `Disk::exists`.
    List,
    /// `Disk::create_dir_all`, and `Disk::open` if it creates a file.
    Create,
    /// `Disk::rename`. The path is the old one.
    Rename,
    /// `Disk::remove_file` and `Disk::remove_dir_all`.
    Remove,
    /// `Disk::sync_dir`.
    SyncDir,
    /// `File::read_at`.
    Read,
    /// `File::write_all_at`.
    Write,
    /// `File::sync_data`. If it fails, the dirty data is dropped and the next sync succeeds.
    SyncData,
    /// `File::set_len` and `File::allocate`.
    SetLen,
}

impl DiskCall {
    fn changes(self) -> bool {
        !matches!(self, DiskCall::Open | DiskCall::List | DiskCall::Read)
    }
}

/// The simulated outcome of a disk call.
#[derive(Debug)]
pub(super) enum CallOutcome {
    Proceed,
    /// The call fails. A part of its change may have happened.
    Fail(io::Error),
    /// The power fails during the call. Its change has happened completely or not at all.
    PowerFailure {
        applied: bool,
    },
}

#[derive(Debug)]
struct PlannedFault {
    call: DiskCall,
    path_part: String,
    skip: u64,
}

#[derive(Debug, Default)]
pub(super) struct Faults {
    planned: Vec<PlannedFault>,
    changes_left: Option<u64>,
    pub(super) capacity: Option<u64>,
    pub(super) changes: u64,
    /// The number of the next reads that return a wrong bit.
    pub(super) misreads: u64,
    off: bool,
}

impl Faults {
    pub(super) fn plan(&mut self, call: DiskCall, path_part: &str, skip: u64) {
        self.planned.push(PlannedFault { call, path_part: path_part.to_owned(), skip });
    }

    pub(super) fn power_off_after(&mut self, changes: u64) {
        self.changes_left = Some(changes);
    }

    pub(super) fn forget(&mut self) {
        self.planned.clear();
        (self.changes_left, self.capacity, self.misreads) = (None, None, 0);
    }

    pub(super) fn power_off(&mut self) {
        self.off = true;
    }

    pub(super) fn is_off(&self) -> bool {
        self.off
    }

    pub(super) fn outcome_of(
        &mut self,
        call: DiskCall,
        path: &Path,
        random: &mut Random,
    ) -> CallOutcome {
        if self.off {
            return CallOutcome::Fail(power_failure());
        }
        if call.changes() {
            self.changes += 1;
            match &mut self.changes_left {
                Some(0) => {
                    self.off = true;
                    return CallOutcome::PowerFailure { applied: random.chance(1, 2) };
                }
                Some(left) => *left -= 1,
                None => {}
            }
        }
        let matches = |planned: &PlannedFault| {
            planned.call == call && path.to_string_lossy().contains(&planned.path_part)
        };
        let mut failed = None;
        for (at, planned) in self.planned.iter_mut().enumerate() {
            if matches(planned) {
                match planned.skip.checked_sub(1) {
                    Some(left) => planned.skip = left,
                    None => failed = Some(at),
                }
            }
        }
        match failed {
            Some(at) => {
                self.planned.remove(at);
                CallOutcome::Fail(io_error())
            }
            None => CallOutcome::Proceed,
        }
    }
}

pub(super) fn power_failure() -> io::Error {
    io::Error::other("simulated power failure")
}

fn io_error() -> io::Error {
    io::Error::from_raw_os_error(rustix::io::Errno::IO.raw_os_error())
}
