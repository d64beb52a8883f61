//! The directory in which a restore or a backup prepares the files of a member.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pintle_datadir::{MEMBER, MemberDir, PREPARED_MEMBER, parent};
use pintle_env::{Access, Disk, File};

use crate::dirs::{missing_dirs, remove_dir, remove_empty_dirs, rename, sync_dir};
use crate::{Error, RestoreError};

/// The name of an empty file in the prepared directory.
const LOCK: &str = "lock";

/// Lets `write` fill the prepared directory, and renames it to that of the member. `write` must
/// sync its files, and the directory of the log. After an error nothing is left behind, not even a
/// `separate_wal` directory.
pub fn write_member<T, E: From<Error>>(
    disk: &dyn Disk,
    data_dir: &Path,
    separate_wal: Option<&Path>,
    write: impl FnOnce(&MemberDir) -> Result<T, E>,
) -> Result<T, E> {
    let new_dirs = missing_dirs(disk, data_dir)?;
    let lock = PreparedMemberLock::acquire(disk, data_dir)?;
    let prepared = MemberDir::prepared(data_dir);
    let written = write(&prepared).and_then(|result| {
        publish(disk, &prepared, &data_dir.join(MEMBER), &new_dirs)?;
        Ok(result)
    });
    if written.is_err() {
        // A link whose target is missing was there before.
        let separate_wal = separate_wal.filter(|dir| disk.exists(dir).unwrap_or(false));
        for dir in separate_wal.into_iter().chain([prepared.path()]) {
            let _ = remove_dir(disk, dir);
        }
        remove_empty_dirs(disk, &new_dirs);
    }
    lock.release(disk);
    written
}

/// Renames the prepared directory to that of the member, and makes all new names durable.
fn publish(
    disk: &dyn Disk,
    prepared: &MemberDir,
    member: &Path,
    new_dirs: &[PathBuf],
) -> Result<(), Error> {
    sync_dir(disk, &prepared.snap_dir())?;
    sync_dir(disk, prepared.path())?;
    new_dirs.iter().try_for_each(|dir| sync_dir(disk, parent(dir)))?;
    rename(disk, prepared.path(), member)?;
    sync_dir(disk, parent(member)).inspect_err(|_| {
        let _ = remove_dir(disk, member);
    })
}

/// The lock on the directory. It tells the files of a running command from those of an interrupted
/// one: a command whose files another one has replaced would report success for half a member.
pub(crate) struct PreparedMemberLock {
    data_dir: PathBuf,
    _file: Arc<dyn File>,
}

impl PreparedMemberLock {
    /// Creates and locks the directory, and removes the files of an interrupted command. Fails if
    /// another command prepares a member there, or has just finished, or if the files are not
    /// those of a command.
    pub(crate) fn acquire(disk: &dyn Disk, data_dir: &Path) -> Result<Self, Error> {
        let not_empty = || RestoreError::DataDirNotEmpty(data_dir.to_owned()).into();
        let (dir, member) = (data_dir.join(PREPARED_MEMBER), data_dir.join(MEMBER));
        disk.create_dir_all(&dir).map_err(Error::file("mkdir", &dir))?;
        // A command creates the lock first. Without it, this may be a member that was moved aside.
        let names = disk.list(&dir).map_err(Error::file("open", &dir))?;
        if !names.is_empty() && !names.iter().any(|name| name == LOCK) {
            return Err(RestoreError::DataDirNotEmpty(dir).into());
        }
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
        sync_dir(disk, &dir)?;
        Ok(Self { data_dir: data_dir.to_owned(), _file: file })
    }

    /// Ends the lock after the directory was renamed to that of the member, or removed.
    pub(crate) fn release(self, disk: &dyn Disk) {
        // Members ignore the file if it stays.
        let _ = disk.remove_file(&self.data_dir.join(MEMBER).join(LOCK));
    }
}
