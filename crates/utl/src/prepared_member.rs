//! The directory in which a restore or a backup prepares the files of a member.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::{Access, Disk, File};

use crate::data_dir::{MEMBER, remove_dir};
use crate::{Error, RestoreError};

/// The name of the directory, in the data directory, in which a restore prepares a member.
pub const PREPARED_MEMBER: &str = "member.tmp";
/// The name of an empty file in it.
const LOCK: &str = "lock";

/// The lock on the directory. It tells the files of a running command from those of an interrupted
/// one: a command whose files another one has replaced would report success for half a member.
pub(crate) struct PreparedMemberLock {
    data_dir: PathBuf,
    _file: Arc<dyn File>,
}

impl PreparedMemberLock {
    /// Creates and locks the directory, and removes the files of an interrupted command. Fails if
    /// another command prepares a member there, or has just finished.
    pub(crate) fn acquire(disk: &dyn Disk, data_dir: &Path) -> Result<Self, Error> {
        let not_empty = || RestoreError::DataDirNotEmpty(data_dir.to_owned()).into();
        let (dir, member) = (data_dir.join(PREPARED_MEMBER), data_dir.join(MEMBER));
        disk.create_dir_all(&dir).map_err(Error::file("mkdir", &dir))?;
        let path = dir.join(LOCK);
        let file = disk.open(&path, Access::Create).map_err(Error::file("open", &path))?;
        match file.try_lock_db() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(not_empty()),
            other => other.map_err(Error::file("flock", &path))?,
        }
        if disk.exists(&member).map_err(Error::file("stat", &member))? {
            remove_dir(disk, &dir)?;
            return Err(not_empty());
        }
        let names = disk.list(&dir).map_err(Error::file("open", &dir))?;
        for name in names.iter().filter(|name| *name != LOCK) {
            remove_dir(disk, &dir.join(name))?;
        }
        Ok(Self { data_dir: data_dir.to_owned(), _file: file })
    }

    /// Ends the lock after the directory was renamed to that of the member, or removed.
    pub(crate) fn release(self, disk: &dyn Disk) {
        // Members ignore the file if it stays.
        let _ = disk.remove_file(&self.data_dir.join(MEMBER).join(LOCK));
    }
}
