//! A disk that reads the real files and keeps all changes in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use pintle_env::{Access, Disk, File, RealDisk, Unpoisoned as _};

use super::permissions::{Permissions, READ, SEARCH, WRITE};

/// The disk for a trial start. It refuses what the member's user may not do. Directories cannot be
/// renamed or removed: only a new member does that.
#[derive(Debug)]
pub(super) struct OverlayDisk {
    permissions: Arc<Permissions>,
    /// The files that were opened for writing or renamed; `None` for removed ones.
    files: Mutex<BTreeMap<PathBuf, Option<Arc<dyn File>>>>,
    new_dirs: Mutex<BTreeSet<PathBuf>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unpoisoned()
}

impl OverlayDisk {
    pub(super) fn new(permissions: Arc<Permissions>) -> Self {
        Self { permissions, files: Mutex::default(), new_dirs: Mutex::default() }
    }

    fn find(&self, path: &Path, needed: u32) -> io::Result<Arc<dyn File>> {
        if let Some(file) = lock(&self.files).get(path) {
            return file.clone().ok_or_else(|| io::ErrorKind::NotFound.into());
        }
        self.permissions.require(path, needed)?;
        let real = RealDisk.open(path, Access::Read)?;
        let len = real.len()?;
        let changes = Mutex::new(Changes { len, real_len: len, writes: Vec::new() });
        Ok(Arc::new(OverlayFile { real: Some(real), changes }))
    }

    fn require_parent(&self, path: &Path) -> io::Result<()> {
        path.parent().map_or(Ok(()), |dir| self.permissions.require(dir, WRITE | SEARCH))
    }

    fn set_name(&self, path: &Path, file: Option<Arc<dyn File>>) -> io::Result<()> {
        self.require_parent(path)?;
        lock(&self.files).insert(path.to_owned(), file);
        Ok(())
    }
}

impl Disk for OverlayDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        if access == Access::Read {
            return self.find(path, READ);
        }
        let file = match self.find(path, READ | WRITE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && access == Access::Create => {
                self.require_parent(path)?;
                Arc::new(OverlayFile::default())
            }
            found => found?,
        };
        lock(&self.files).insert(path.to_owned(), Some(Arc::clone(&file)));
        Ok(file)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        if !path.as_os_str().is_empty() && !self.exists(path)? {
            self.require_parent(path)?;
            lock(&self.new_dirs).insert(path.to_owned());
        }
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.permissions.require(path, READ)?;
        let mut names = BTreeSet::new();
        if !lock(&self.new_dirs).contains(path) {
            names.extend(RealDisk.list(path)?);
        }
        for (name, file) in lock(&self.files).iter().filter(|(it, _)| it.parent() == Some(path)) {
            let name = name.file_name().unwrap_or_default().to_string_lossy().into_owned();
            match file {
                Some(_) => names.insert(name),
                None => names.remove(&name),
            };
        }
        Ok(names.into_iter().collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.permissions.require(path, 0)?;
        match lock(&self.files).get(path) {
            Some(file) => Ok(file.is_some()),
            None => Ok(lock(&self.new_dirs).contains(path) || RealDisk.exists(path)?),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        // A member renames only files that it writes to.
        let file = self.find(from, READ | WRITE)?;
        self.set_name(from, None)?;
        self.set_name(to, Some(file))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.set_name(path, None)
    }

    fn remove_dir_all(&self, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug, Default)]
struct OverlayFile {
    /// Open for reading only; `None` for a new file.
    real: Option<Arc<dyn File>>,
    changes: Mutex<Changes>,
}

#[derive(Debug, Default)]
struct Changes {
    len: u64,
    /// The length of the part of the real file that was never truncated.
    real_len: u64,
    /// Offsets and bytes, oldest first. A start makes few writes.
    writes: Vec<(u64, Vec<u8>)>,
}

/// Returns how many of `len` bytes at `offset` come before `end`.
fn len_before(end: u64, offset: u64, len: usize) -> usize {
    end.saturating_sub(offset).min(len as u64) as usize
}

impl File for OverlayFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let changes = lock(&self.changes);
        let len = len_before(changes.len, offset, buf.len());
        let real_len = len_before(changes.real_len, offset, len);
        if let Some(real) = &self.real {
            real.read_exact_at(&mut buf[..real_len], offset)?;
        }
        buf[real_len..len].fill(0);
        for (at, bytes) in &changes.writes {
            let from = &bytes[len_before(offset, *at, bytes.len())..];
            let to = &mut buf[len_before(*at, offset, len)..len];
            let common = from.len().min(to.len());
            to[..common].copy_from_slice(&from[..common]);
        }
        Ok(len)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        lock(&self.changes).writes.push((offset, bytes.to_vec()));
        self.allocate(offset + bytes.len() as u64)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.changes).len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut changes = lock(&self.changes);
        changes.len = len;
        changes.real_len = changes.real_len.min(len);
        for (at, bytes) in &mut changes.writes {
            bytes.truncate(len_before(len, *at, bytes.len()));
        }
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let mut changes = lock(&self.changes);
        changes.len = changes.len.max(len);
        Ok(())
    }

    fn try_lock_segment(&self) -> io::Result<()> {
        Ok(())
    }

    fn try_lock_db(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_behaves_like_a_real_one_and_leaves_the_original_alone() {
        let dir = pintle_testkit::TempDir::new("overlay");
        let overlay = OverlayDisk::new(Arc::new(Permissions::new(dir.path())));
        let files = [(&overlay as &dyn Disk, "a"), (&RealDisk, "b")].map(|(disk, name)| {
            std::fs::write(dir.join(name), [255; 100]).unwrap();
            disk.open(&dir.join(name), Access::ReadWrite).unwrap()
        });
        let mut random = pintle_env::Random::new(1);
        for round in 1..250 {
            let [at, len, from] = [120, 20, 120].map(|limit| random.index(limit));
            let [ours, real] = files.each_ref().map(|file| {
                match round % 9 {
                    0 => file.set_len(at as u64).unwrap(),
                    _ => file.write_all_at(&vec![round; len + 1], at as u64).unwrap(),
                }
                let mut bytes = [7; 50];
                (file.read_at(&mut bytes, from as u64).unwrap(), bytes)
            });
            assert_eq!(ours, real, "round {round}");
        }
        overlay.rename(&dir.join("a"), &dir.join("c")).unwrap();
        assert_eq!(overlay.list(dir.path()).unwrap(), ["b", "c"]);
        assert_eq!(std::fs::read(dir.join("a")).unwrap(), [255; 100]);
    }
}
