//! Small text files in `member/pintle` that record a state for the next start.

use std::io;
use std::path::Path;

use pintle_env::{Access, Disk};

use crate::Fatal;

/// The number of bytes that are read from a file.
const MAX_BYTES: usize = 4096;
/// The number of directories from `member/pintle` up to the data directory.
const DIR_LEVELS: usize = 3;

/// Creates the file durably, and completely or not at all.
pub(crate) fn write(disk: &dyn Disk, path: &Path, text: &str) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut new_dirs = 0;
    for dir in dirs_above(path) {
        if disk.exists(dir)? {
            break;
        }
        new_dirs += 1;
    }
    disk.create_dir_all(path.parent().expect("the file is in member/pintle"))?;
    let file = disk.open(&temporary, Access::Create)?;
    file.set_len(0)?;
    file.write_all_at(text.as_bytes(), 0)?;
    file.sync_data()?;
    disk.rename(&temporary, path)?;
    // The directories that may be new, and the one above them.
    dirs_above(path).take(DIR_LEVELS.max(new_dirs + 1)).try_for_each(|dir| disk.sync_dir(dir))
}

pub(crate) fn read(disk: &dyn Disk, path: &Path) -> io::Result<String> {
    let mut bytes = [0; MAX_BYTES];
    let len = disk.open(path, Access::Read)?.read_at(&mut bytes, 0)?;
    Ok(String::from_utf8_lossy(&bytes[..len]).into_owned())
}

/// Returns whether the file exists, and if so makes its name durable: the process that wrote it may
/// have stopped before it synced the directories. Fails only if the file exists.
pub(crate) fn find_and_sync(disk: &dyn Disk, path: &Path) -> Result<bool, Fatal> {
    // A directory that cannot be used must not keep a member from starting.
    if !disk.exists(path).unwrap_or(false) {
        return Ok(false);
    }
    for dir in dirs_above(path).take(DIR_LEVELS) {
        disk.sync_dir(dir).map_err(Fatal::io("sync", dir))?;
    }
    Ok(true)
}

/// The same as [`find_and_sync`], but only warns of a failed sync.
pub(crate) fn find_and_try_sync(disk: &dyn Disk, path: &Path) -> bool {
    find_and_sync(disk, path).unwrap_or_else(|error| {
        tracing::warn!(
            path = %path.display(),
            %error,
            remedy = "check the disk",
            "a power failure may delete this file"
        );
        true
    })
}

fn dirs_above(path: &Path) -> impl Iterator<Item = &Path> {
    path.ancestors().skip(1).filter(|dir| !dir.as_os_str().is_empty())
}
