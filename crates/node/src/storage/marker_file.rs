//! Small text files in `member/pintle` that record a state for the next start.

use std::io;
use std::path::Path;

use pintle_env::{Access, Disk};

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

/// Reads a file on which the member will rely, and makes its name durable. The process that wrote
/// it may have stopped before it synced the directories.
pub(crate) fn read_and_sync(disk: &dyn Disk, path: &Path) -> io::Result<String> {
    let text = read(disk, path)?;
    dirs_above(path).take(DIR_LEVELS).try_for_each(|dir| disk.sync_dir(dir))?;
    Ok(text)
}

fn dirs_above(path: &Path) -> impl Iterator<Item = &Path> {
    path.ancestors().skip(1).filter(|dir| !dir.as_os_str().is_empty())
}
