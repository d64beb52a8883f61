use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use crate::Unpoisoned as _;
use crate::disk::{Access, Disk, File};

/// Removed and replaced files whose space is still to be freed.
///
/// Linux frees the space of a file when its last handle closes, which takes long if it is large.
/// Therefore the files stay open here until [`RemovedFiles::free`] closes them, on a thread that
/// may take its time.
///
/// They are never truncated: a program that has one open, or a hard link to it, reads all of it.
#[derive(Debug, Default)]
pub struct RemovedFiles {
    files: Mutex<Vec<Arc<dyn File>>>,
}

impl RemovedFiles {
    /// Removes a file. A crash may restore it.
    pub fn remove(&self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        let removed = disk.open(path, Access::Read);
        disk.remove_file(path)?;
        self.files().extend(removed);
        Ok(())
    }

    /// Renames a file durably. An existing file at `to` is replaced.
    pub fn replace(&self, disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
        let replaced = disk.open(to, Access::Read);
        disk.rename(from, to)?;
        self.files().extend(replaced);
        disk.sync_dir(&parent(to))
    }

    /// Closes the files. Those that are still open as db files are left for the next call.
    pub fn free(&self) {
        let mut files = std::mem::take(&mut *self.files());
        files.retain(|file| {
            file.try_lock_db().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        });
        self.files().append(&mut files);
    }

    fn files(&self) -> MutexGuard<'_, Vec<Arc<dyn File>>> {
        self.files.lock().unpoisoned()
    }
}

/// Removes a file durably.
pub fn remove_file(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    disk.remove_file(path)?;
    disk.sync_dir(&parent(path))
}

fn parent(path: &Path) -> PathBuf {
    match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir.to_owned(),
        _ => PathBuf::from("."),
    }
}

#[cfg(test)]
mod tests {
    use pintle_testkit::TempDir;

    use super::*;
    use crate::{RealDisk, SimDisk};

    const MIB: usize = 1 << 20;

    fn write(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> Arc<dyn File> {
        let file = disk.open(path, Access::Create).unwrap();
        file.write_all_at(bytes, 0).unwrap();
        file.sync_data().unwrap();
        disk.sync_dir(&parent(path)).unwrap();
        file
    }

    fn read(disk: &dyn Disk, path: &Path) -> Option<Vec<u8>> {
        let file = disk.open(path, Access::Read).ok()?;
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        Some(bytes)
    }

    #[test]
    fn a_removed_file_is_complete_or_gone_after_a_power_failure_at_any_call() {
        let (path, content) = (Path::new("/old"), vec![7; 3 * MIB + 5]);
        for seed in 0..30 {
            for changes in 0.. {
                let disk = SimDisk::new(seed);
                drop(write(&disk, path, &content));
                disk.crash_after(changes);
                let removed = remove_file(&disk, path);
                let is_off = disk.is_off();
                let found = read(&disk.crash(), path);
                assert!(found.as_ref().is_none_or(|found| *found == content));
                assert!(removed.is_err() || found.is_none());
                if !is_off {
                    assert_eq!(changes, 2, "removal and sync");
                    break;
                }
            }
        }
    }

    #[test]
    fn the_old_or_the_new_file_is_complete_after_a_power_failure_during_a_replacement() {
        let (db, new) = (Path::new("/db"), Path::new("/new"));
        let (old_content, new_content) = (vec![1; 2 * MIB], vec![2; MIB]);
        for seed in 0..30 {
            for changes in 0.. {
                let disk = SimDisk::new(seed);
                drop(write(&disk, db, &old_content));
                drop(write(&disk, new, &new_content));
                disk.crash_after(changes);
                let removed = RemovedFiles::default();
                let replaced = removed.replace(&disk, new, db);
                removed.free();
                let is_off = disk.is_off();
                let after = disk.crash();
                let found = read(&after, db).expect("one of the two is there");
                if found == old_content {
                    assert!(replaced.is_err());
                    assert_eq!(read(&after, new), Some(new_content.clone()));
                } else {
                    assert!(found == new_content);
                }
                if !is_off {
                    break;
                }
            }
        }
    }

    #[test]
    fn a_replaced_db_file_stays_readable_while_it_is_open() {
        let (db, new) = (Path::new("/db"), Path::new("/new"));
        let disk = SimDisk::new(1);
        let reader = write(&disk, db, &vec![1; 2 * MIB]);
        reader.try_lock_db().unwrap();
        drop(write(&disk, new, &[2]));
        let removed = RemovedFiles::default();
        removed.replace(&disk, new, db).unwrap();
        removed.free();
        assert_eq!(reader.len().unwrap(), 2 * MIB as u64);
        drop(reader);
        assert_eq!(disk.used(), 2 * MIB as u64 + 1);
        removed.free();
        assert_eq!(disk.used(), 1);
    }

    #[test]
    fn a_hard_link_of_a_removed_file_keeps_its_content() {
        let dir = TempDir::new("links");
        let (path, backup) = (dir.join("old"), dir.join("backup"));
        drop(write(&RealDisk, &path, b"content"));
        std::fs::hard_link(&path, &backup).unwrap();
        remove_file(&RealDisk, &path).unwrap();
        assert_eq!(RealDisk.list(dir.path()).unwrap(), ["backup"]);
        assert_eq!(read(&RealDisk, &backup).unwrap(), b"content");
    }

    #[test]
    fn a_reader_of_a_removed_or_replaced_file_gets_all_of_it() {
        let dir = TempDir::new("readers");
        let paths = ["segment", "received", "db", "new"].map(|name| dir.join(name));
        let readers = paths.each_ref().map(|path| write(&RealDisk, path, b"content"));
        let [segment, received, db, new] = &paths;
        let removed = RemovedFiles::default();
        remove_file(&RealDisk, segment).unwrap();
        removed.remove(&RealDisk, received).unwrap();
        removed.replace(&RealDisk, new, db).unwrap();
        removed.free();
        assert_eq!(readers.map(|reader| reader.len().unwrap()), [7; 4]);
    }
}
