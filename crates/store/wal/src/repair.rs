//! Truncation of a torn record at the end of the log.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::path::Path;
use std::sync::Arc;

use pintle_env::{Access, Disk, File};

use crate::decoder::Decoder;
use crate::error::{Error, LOCK};
use crate::segment;

/// The most bytes that are truncated without a copy: a request of the default limit fits.
const MAX_TORN_BYTES: u64 = 2 << 20;

/// A segment from which a torn record was truncated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepairedSegment {
    /// The file name. A copy from before the repair is in `<segment>.broken`, unless the disk is
    /// full.
    pub segment: String,
    /// The length before the repair, in bytes.
    pub len_before: u64,
    /// The length after the repair: the end of the last valid record.
    pub len: u64,
}

/// Repairs the last segment. Returns `None` if it has no torn record.
pub(crate) fn repair(disk: &dyn Disk, dir: &Path) -> Result<Option<RepairedSegment>, Error> {
    let Some(last) = segment::list(disk, dir)?.pop() else { return Ok(None) };
    let path = dir.join(&last.name);
    let file = disk.open(&path, Access::ReadWrite).map_err(Error::io("open", &path))?;
    file.try_lock_segment().map_err(Error::io(LOCK, &path))?;
    let mut decoder = Decoder::from_files(dir, [(last.name.clone(), Arc::clone(&file))])?;
    loop {
        match decoder.next() {
            Ok(Some(_)) => {}
            Ok(None) => return Ok(None),
            Err(error) if error.is_unexpected_eof() => break,
            Err(error) => return Err(error),
        }
    }
    let broken = dir.join(format!("{}.broken", last.name));
    let len_before = file.len().map_err(Error::io("read the length of", &path))?;
    let len = decoder.offset();
    if let Err(source) = copy(disk, &*file, len_before, &broken) {
        // A part of the copy would keep a full disk full.
        let _ = disk.remove_file(&broken);
        let error = Error::io("write", &broken)(source);
        // A write that has run out of space leaves the start of a record at the end of the file.
        // Anything longer may be damage, of which the copy is the only evidence.
        let is_one_write = len_before.saturating_sub(len) <= MAX_TORN_BYTES;
        if !(is_one_write && matches!(error, Error::DiskFull { .. })) {
            return Err(error);
        }
    }
    file.set_len(len).map_err(Error::io("truncate", &path))?;
    file.sync_data().map_err(Error::io("sync", &path))?;
    Ok(Some(RepairedSegment { segment: last.name, len_before, len }))
}

fn copy(disk: &dyn Disk, from: &dyn File, len: u64, to: &Path) -> std::io::Result<()> {
    let to = disk.open(to, Access::Create)?;
    to.set_len(0)?;
    let mut chunk = vec![0; 1 << 20];
    let mut offset = 0;
    while offset < len {
        let read = from.read_at(&mut chunk, offset)?;
        let bytes = chunk.get(..read).unwrap_or_default();
        if bytes.is_empty() {
            break;
        }
        // The unused rest of a segment is zeros: leave a hole in the copy.
        if bytes.iter().any(|byte| *byte != 0) {
            to.write_all_at(bytes, offset)?;
        }
        offset += read as u64;
    }
    to.set_len(len)?;
    to.sync_data()
}
