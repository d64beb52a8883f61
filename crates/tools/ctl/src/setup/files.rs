//! Files and directories that appear whole or not at all, and that only their owner can read.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use pintle_goformat::FileText;

use super::at;
use crate::Error;

/// The contents of files, by their paths below `/etc/etcd` or the directory of a host.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// Fills a hidden directory, and renames it to a path that is missing or an empty directory.
pub(super) fn create_whole(
    path: &Path,
    fill: impl FnOnce(&Path) -> Result<(), Error>,
) -> Result<(), Error> {
    if path.exists() && !fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none()) {
        return Err(Error::failed(format!(
            "{} exists already, and nothing was changed",
            path.display()
        )));
    }
    let parent = create_parent(path)?;
    let private = fs::Permissions::from_mode(0o700);
    let hidden =
        tempfile::Builder::new().permissions(private).tempdir_in(&parent).map_err(at(&parent))?;
    fill(hidden.path())?;
    fs::rename(hidden.path(), path).map_err(at(path))?;
    sync_dir(&parent)
}

fn sync_dir(dir: &Path) -> Result<(), Error> {
    fs::File::open(dir).and_then(|dir| dir.sync_all()).map_err(at(dir))
}

pub(super) fn create_parent(path: &Path) -> Result<PathBuf, Error> {
    let mut parent = std::path::absolute(path).map_err(at(path))?;
    parent.pop();
    fs::DirBuilder::new().recursive(true).mode(0o700).create(&parent).map_err(at(&parent))?;
    Ok(parent)
}

/// Writes a file that only its owner can read, in one step.
pub(super) fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<(), Error> {
    let parent = create_parent(path)?;
    let mut file = tempfile::NamedTempFile::new_in(&parent).map_err(at(path))?;
    file.write_all(content.as_ref()).and_then(|()| file.as_file().sync_all()).map_err(at(path))?;
    file.persist(path).map_err(|failure| at(path)(failure.error))?;
    sync_dir(&parent)
}

pub(super) fn read(path: &Path) -> Result<String, Error> {
    let bytes = fs::read(path).map_err(at(path))?;
    let text = FileText::decode(&bytes).valid().map(str::to_owned);
    text.map_err(|error| Error::failed(format!("{}: {error}", path.display())))
}

/// Returns the sorted names of the directories in one, without hidden ones.
pub(super) fn directories(dir: &Path) -> Result<Vec<String>, Error> {
    if !dir.try_exists().map_err(at(dir))? {
        return Ok(Vec::new());
    }
    let entries =
        fs::read_dir(dir).map_err(at(dir))?.flatten().filter(|entry| entry.path().is_dir());
    let mut names: Vec<_> = entries.map(|entry| entry.file_name().display().to_string()).collect();
    names.retain(|name| !name.starts_with('.'));
    names.sort();
    Ok(names)
}

/// Reads the files below a directory, except hidden ones and the backups of editors.
pub(super) fn read_all(dir: &Path) -> Result<Files, Error> {
    let mut files = Files::new();
    for entry in fs::read_dir(dir).map_err(at(dir))? {
        let entry = entry.map_err(at(dir))?;
        let (path, name) = (entry.path(), entry.file_name().display().to_string());
        if name.starts_with('.') || name.ends_with('~') {
            continue;
        }
        if path.is_dir() {
            let inner = read_all(&path)?.into_iter();
            files.extend(inner.map(|(inner, content)| (format!("{name}/{inner}"), content)));
        } else {
            files.insert(name, fs::read(&path).map_err(at(&path))?);
        }
    }
    Ok(files)
}

/// Returns the text of a file, which is empty if the file is missing.
pub(super) fn text_of(files: &Files, path: &str) -> String {
    let bytes = files.get(path).map_or(&[][..], Vec::as_slice);
    FileText::decode(bytes).text.into_owned()
}
