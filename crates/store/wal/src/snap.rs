//! Snapshot files (`.snap`): a `raftpb.Snapshot` with a crc.
//!
//! They do not contain the v3 state, which is in the db file. etcd up to 3.6 needs them to start.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use pintle_env::{Access, Disk};
use pintle_proto::{Message, raftpb, snappb};

use crate::error::Error;
use crate::segment::parse_hex;

/// Returns the name of a snapshot file: `TTTTTTTTTTTTTTTT-IIIIIIIIIIIIIIII.snap`.
pub fn file_name(term: u64, index: u64) -> String {
    format!("{term:016x}-{index:016x}.snap")
}

/// Returns the name of a db file that was received from a leader and is not in use yet:
/// `IIIIIIIIIIIIIIII.snap.db`.
pub fn db_file_name(index: u64) -> String {
    format!("{index:016x}.snap.db")
}

/// Saves a snapshot durably and returns the path of its file. A snapshot of index 0 is not saved.
///
/// The file is replaced atomically.
pub fn save(
    disk: &dyn Disk,
    dir: &Path,
    snapshot: &raftpb::Snapshot,
) -> Result<Option<PathBuf>, Error> {
    save_encoded(disk, dir, snapshot, &encode(snapshot))
}

/// Saves like [`save`], with `bytes` from an earlier [`encode`].
pub fn save_encoded(
    disk: &dyn Disk,
    dir: &Path,
    snapshot: &raftpb::Snapshot,
    bytes: &[u8],
) -> Result<Option<PathBuf>, Error> {
    let (term, index) = term_and_index(snapshot);
    if index == 0 {
        return Ok(None);
    }
    let name = file_name(term, index);
    let path = dir.join(&name);
    // As in etcd, files that start with "tmp" are removed at the next start.
    let temporary = dir.join(format!("tmp-{}", name.trim_end_matches(".snap")));
    let saved = write(disk, &temporary, bytes).and_then(|()| {
        disk.rename(&temporary, &path).map_err(Error::io("rename", &temporary))?;
        disk.sync_dir(dir).map_err(Error::io("sync", dir))
    });
    match saved {
        Ok(()) => Ok(Some(path)),
        Err(error) => {
            let _ = disk.remove_file(&temporary);
            Err(error)
        }
    }
}

fn write(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> Result<(), Error> {
    let file = disk.open(path, Access::Create).map_err(Error::io("create", path))?;
    file.set_len(0).map_err(Error::io("truncate", path))?;
    file.write_all_at(bytes, 0).map_err(Error::io("write", path))?;
    file.sync_data().map_err(Error::io("sync", path))
}

/// Returns the content of a snapshot file.
pub fn encode(snapshot: &raftpb::Snapshot) -> Vec<u8> {
    let data = Bytes::from(snapshot.encode_to_vec());
    snappb::Snapshot { crc: Some(crc32c::crc32c(&data)), data: Some(data) }.encode_to_vec()
}

/// Decodes the content of a snapshot file.
pub fn decode(bytes: Bytes) -> Result<raftpb::Snapshot, Error> {
    if bytes.is_empty() {
        return Err(Error::EmptySnapshot);
    }
    let file = snappb::Snapshot::decode(bytes).map_err(Error::SnapshotDecode)?;
    let data = file.data.unwrap_or_default();
    match file.crc.unwrap_or_default() {
        0 => Err(Error::EmptySnapshot),
        _ if data.is_empty() => Err(Error::EmptySnapshot),
        crc if crc != crc32c::crc32c(&data) => Err(Error::SnapshotCrc),
        _ => raftpb::Snapshot::decode(data).map_err(Error::SnapshotDecode),
    }
}

/// Reads one snapshot file.
pub fn read(disk: &dyn Disk, path: &Path) -> Result<raftpb::Snapshot, Error> {
    let file = disk.open(path, Access::Read).map_err(Error::io("open", path))?;
    let len = file.len().map_err(Error::io("read the length of", path))?;
    let mut bytes = vec![0; usize::try_from(len).unwrap_or(usize::MAX)];
    file.read_exact_at(&mut bytes, 0).map_err(Error::io("read", path))?;
    decode(bytes.into())
}

/// Returns the names of the snapshot files, newest first (by term, then index). Like etcd, it
/// removes the temporary files of an unfinished defragmentation.
pub fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, Error> {
    let mut snapshots = Vec::new();
    for name in disk.list(dir).map_err(Error::io("list", dir))? {
        if name.starts_with("db.tmp") {
            remove(disk, &dir.join(&name))?;
        } else if name.ends_with(".snap") {
            snapshots.push(name);
        }
    }
    snapshots.reverse();
    Ok(snapshots)
}

fn term_and_index(snapshot: &raftpb::Snapshot) -> (u64, u64) {
    let metadata = snapshot.metadata.as_ref();
    let field = |field: fn(&raftpb::SnapshotMetadata) -> Option<u64>| {
        metadata.and_then(field).unwrap_or_default()
    };
    (field(|metadata| metadata.term), field(|metadata| metadata.index))
}

/// Removes the oldest snapshot files so that `keep` are left. Those after the index `recorded` do
/// not count: the log does not have them, or not yet. Returns the removed names.
pub fn purge(
    disk: &dyn Disk,
    dir: &Path,
    keep: usize,
    recorded: u64,
) -> Result<Vec<String>, Error> {
    let mut files = disk.list(dir).map_err(Error::io("list", dir))?;
    files.retain(|name| {
        let Some(name) = name.strip_suffix(".snap") else { return false };
        let index = name.split_once('-').and_then(|(_, index)| parse_hex(index));
        index.is_none_or(|index| index <= recorded)
    });
    files.truncate(files.len().saturating_sub(keep));
    for name in &files {
        remove(disk, &dir.join(name))?;
    }
    Ok(files)
}

/// Removes received db files older than the snapshot at `index`, which will never be used. Returns
/// the removed names.
pub fn release_dbs(disk: &dyn Disk, dir: &Path, index: u64) -> Result<Vec<String>, Error> {
    let mut removed = Vec::new();
    for name in disk.list(dir).map_err(Error::io("list", dir))? {
        let db_index = name.strip_suffix(".snap.db").and_then(parse_hex);
        if db_index.is_some_and(|db_index| db_index < index) {
            remove(disk, &dir.join(&name))?;
            removed.push(name);
        }
    }
    Ok(removed)
}

/// Returns whether a name is that of an unfinished save, download or defragmentation.
pub fn is_temporary(name: &str) -> bool {
    name.starts_with("tmp") || name.starts_with("db.tmp")
}

/// Returns whether a name is that of a snapshot, of a received db file, or of a temporary file.
pub fn is_snapshot_file(name: &str) -> bool {
    let Some((numbers, suffix)) = name.split_once('.') else { return is_temporary(name) };
    let is_numbered = numbers.split('-').all(|it| it.len() == 16 && parse_hex(it).is_some());
    is_temporary(name) || (is_numbered && matches!(suffix, "snap" | "snap.db" | "snap.broken"))
}

/// Removes the temporary files, and returns their names. Nothing else may be writing to the
/// directory.
pub fn remove_temporary_files(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, Error> {
    let mut removed = Vec::new();
    for name in disk.list(dir).map_err(Error::io("list", dir))? {
        if is_temporary(&name) {
            remove(disk, &dir.join(&name))?;
            removed.push(name);
        }
    }
    Ok(removed)
}

/// Removes a file, unless another thread has just done so.
fn remove(disk: &dyn Disk, path: &Path) -> Result<(), Error> {
    match pintle_env::remove_file(disk, path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::io("remove", path)(error))
        }
        _ => Ok(()),
    }
}
