//! Operations on directories, with errors that name the call and the path.

use std::io;
use std::path::{Path, PathBuf};

use pintle_env::Disk;

use crate::Error;

/// Removes a directory with its content. It need not exist.
pub(crate) fn remove_dir(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    match disk.remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::file("remove", dir)(error))
        }
        _ => Ok(()),
    }
}

/// Removes those of the directories that are empty, in this order.
pub(crate) fn remove_empty_dirs(disk: &dyn Disk, dirs: &[PathBuf]) {
    for dir in dirs {
        if disk.list(dir).is_ok_and(|names| names.is_empty()) {
            let _ = remove_dir(disk, dir);
        }
    }
}

/// Returns the directory and those above it, as far as they do not exist.
pub(crate) fn missing_dirs(disk: &dyn Disk, dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let mut missing = Vec::new();
    for dir in dir.ancestors().filter(|dir| !dir.as_os_str().is_empty()) {
        if disk.exists(dir).map_err(Error::file("stat", dir))? {
            break;
        }
        missing.push(dir.to_owned());
    }
    Ok(missing)
}

pub(crate) fn rename(disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), Error> {
    disk.rename(from, to).map_err(Error::file("rename", from))
}

pub fn sync_dir(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    disk.sync_dir(dir).map_err(Error::file("sync", dir))
}
