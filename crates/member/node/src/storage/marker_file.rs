//! Small text files in `member/pintle` that record a state for the next start.

use std::io;
use std::path::Path;

use pintle_env::{Access, Disk};

use crate::Fatal;

/// The number of bytes that are read from a file.
const MAX_BYTES: usize = 4096;
/// The number of directories from `member/pintle` up to the parent of the data directory. A
/// process may have created the data directory, and been killed before it had synced that parent.
const DIR_LEVELS: usize = 4;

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
    path.ancestors()
        .skip(1)
        .map(|dir| if dir.as_os_str().is_empty() { Path::new(".") } else { dir })
}

#[cfg(test)]
mod tests {
    use pintle_env::SimDisk;

    use super::*;

    #[test]
    fn a_file_is_durable_in_a_data_directory_that_a_killed_process_has_created() {
        let path = Path::new("/data/member/pintle/rejoin");
        for (seed, changes) in (0..20).flat_map(|seed| (0..12).map(move |at| (seed, at))) {
            let disk = SimDisk::new(seed);
            disk.crash_after(changes);
            let _ = write(&disk, path, "text");
            let disk = disk.kill();
            if !find_and_sync(&disk, path).unwrap() {
                write(&disk, path, "text").unwrap();
            }
            let found = read(&disk.crash(), path).ok();
            assert_eq!(found.as_deref(), Some("text"), "seed {seed}, killed after {changes}");
        }
    }

    #[test]
    fn the_working_directory_is_above_a_relative_data_directory() {
        let dirs = dirs_above(Path::new("m1.etcd/member/pintle/rejoin"));
        assert_eq!(dirs.take(DIR_LEVELS).last(), Some(Path::new(".")));
    }
}
