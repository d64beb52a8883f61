//! The target `file://`.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use pintle_env::{Access, Disk};

use crate::{Target, Visitor};

/// The end of the name of a file that is being written.
pub(crate) const TEMPORARY_SUFFIX: &str = ".tmp";
/// The levels of directories and files below the root: run, base or log, object.
const DEPTH: usize = 3;

/// A directory whose files are the objects.
#[derive(Debug, Clone)]
pub struct Directory {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl Directory {
    /// The directory is created by the first upload.
    pub fn new(disk: Arc<dyn Disk>, path: PathBuf) -> Self {
        Self { disk, path }
    }

    /// Creates a directory and those above it, durably.
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        let Some(parent) = dir.parent().filter(|_| !self.disk.exists(dir).unwrap_or(false)) else {
            return Ok(());
        };
        self.create_dir(parent)?;
        self.disk.create_dir_all(dir)?;
        self.disk.sync_dir(parent)
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let file = self.disk.open(path, Access::Create)?;
        file.set_len(0)?;
        file.write_all_at(bytes, 0)?;
        file.sync_data()?;
        file.drop_from_cache();
        Ok(())
    }

    fn visit_files(
        &self,
        name: String,
        start: &str,
        visit: Visitor<'_>,
    ) -> io::Result<ControlFlow<()>> {
        let may_be_directory = name.matches('/').count() < DEPTH;
        let children = match may_be_directory.then(|| self.read_dir(&name)) {
            Some(Ok(children)) => children,
            Some(Err(error)) if error.kind() == ErrorKind::NotFound => BTreeSet::new(),
            Some(Err(error)) if error.kind() != ErrorKind::NotADirectory => return Err(error),
            _ => return Ok(visit(name)),
        };
        let names = children.iter().map(|child| format!("{name}/{child}"));
        for name in names.filter(|name| name.as_str() > start || start.starts_with(name)) {
            if self.visit_files(name, start, visit)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Reads a directory twice. One reading may miss both a merged segment that is being added and
    /// the segments that it replaces.
    fn read_dir(&self, name: &str) -> io::Result<BTreeSet<String>> {
        let path = self.path.join(name);
        let mut names = BTreeSet::from_iter(self.disk.list(&path)?);
        names.extend(self.disk.list(&path)?);
        Ok(names)
    }
}

impl Target for Directory {
    fn put(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        let path = self.path.join(name);
        let dir = path.parent().unwrap_or(&self.path);
        self.create_dir(dir)?;
        let temporary = self.path.join(format!("{name}{TEMPORARY_SUFFIX}"));
        self.write(&temporary, &bytes).inspect_err(|_| {
            // It would keep a full disk full.
            let _ = self.disk.remove_file(&temporary);
        })?;
        match self.disk.rename(&temporary, &path) {
            // Members that were restored together record the same fact at the same time.
            Err(error) if error.kind() == ErrorKind::NotFound && self.disk.exists(&path)? => {}
            renamed => renamed?,
        }
        self.disk.sync_dir(dir)
    }

    fn get(&self, name: &str) -> io::Result<Bytes> {
        let file = self.disk.open(&self.path.join(name), Access::Read)?;
        let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
        file.read_exact_at(&mut bytes, 0)?;
        // An object is read once. In the cache, it would push out the db file.
        file.drop_from_cache();
        Ok(bytes.into())
    }

    fn list(&self, directory: &str, start: &str, visit: Visitor<'_>) -> io::Result<()> {
        self.visit_files(directory.to_owned(), start, visit).map(drop)
    }

    fn lacks_directory(&self, directory: &str) -> bool {
        !self.disk.exists(&self.path.join(directory)).unwrap_or(false)
    }

    fn delete(&self, names: &[String]) -> io::Result<()> {
        for name in names {
            match self.disk.remove_file(&self.path.join(name)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        let dirs = names.iter().flat_map(|name| Path::new(name).ancestors().skip(1).take(2));
        // A directory comes before the one that contains it.
        for dir in dirs.collect::<BTreeSet<_>>().into_iter().rev().map(|dir| self.path.join(dir)) {
            match self.disk.list(&dir) {
                Ok(names) if names.is_empty() => self.disk.remove_dir_all(&dir)?,
                Ok(_) => self.disk.sync_dir(&dir)?,
                Err(_) => {}
            }
        }
        Ok(())
    }
}
