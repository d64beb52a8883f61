//! Names of segments, and the selection of those to read or purge.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::io;
use std::path::Path;

use pintle_env::{Access, Disk};

use crate::error::{Error, LOCK};
use crate::next_segment::{ON_DEMAND_NAME, PREALLOCATED_NAME};

/// The name of the first segment while it is written. etcd ignores names that end with `.tmp`.
pub const UNFINISHED_FIRST_SEGMENT: &str = "0000000000000000-0000000000000000.wal.tmp";

/// The name of a segment: `SSSSSSSSSSSSSSSS-IIIIIIIIIIIIIIII.wal`, with the sequence number of the
/// segment and an index. All entries of earlier segments that were not overwritten are below this
/// index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentName {
    pub(crate) sequence: u64,
    pub(crate) index: u64,
}

impl std::fmt::Display for SegmentName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}-{:016x}.wal", self.sequence, self.index)
    }
}

impl SegmentName {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (sequence, index) = name.strip_suffix(".wal")?.split_once('-')?;
        Some(Self { sequence: parse_hex(sequence)?, index: parse_hex(index)? })
    }
}

/// Returns whether a file name is that of a segment. Other programs use the suffix `.wal` too.
pub fn is_segment(name: &str) -> bool {
    SegmentName::parse(name).is_some()
}

/// Returns whether a file name is that of a segment, of a future one, or of the copy from a repair.
pub fn is_log_file(name: &str) -> bool {
    [UNFINISHED_FIRST_SEGMENT, PREALLOCATED_NAME, ON_DEMAND_NAME].contains(&name)
        || is_segment(name.trim_suffix(".broken"))
}

pub(crate) fn parse_hex(digits: &str) -> Option<u64> {
    let valid = digits.len() <= 16 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    valid.then(|| u64::from_str_radix(digits, 16).ok()).flatten()
}

/// A segment found in the directory.
#[derive(Debug, Clone)]
pub(crate) struct SegmentFile {
    pub(crate) name: String,
    pub(crate) parsed: SegmentName,
}

/// Returns the segments of a directory in order. Files with other names are ignored.
pub(crate) fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<SegmentFile>, Error> {
    let names = disk.list(dir).map_err(Error::io("list", dir))?;
    let found: Vec<SegmentFile> = names
        .into_iter()
        .filter_map(|name| SegmentName::parse(&name).map(|parsed| SegmentFile { name, parsed }))
        .collect();
    if found.is_empty() { Err(Error::NoSegments(dir.to_owned())) } else { Ok(found) }
}

/// Returns the segments needed to read all entries after the snapshot at `index`.
pub(crate) fn select_from(
    mut found: Vec<SegmentFile>,
    index: u64,
) -> Result<Vec<SegmentFile>, Error> {
    let first = found.iter().rposition(|segment| segment.parsed.index <= index);
    let first = first.ok_or(Error::NoSegmentFor(index))?;
    let selected = found.split_off(first);
    match selected.windows(2).find(|pair| has_gap(pair)) {
        Some([_, after]) => Err(Error::MissingSegment(after.name.clone())),
        _ => Ok(selected),
    }
}

/// Returns the newest segments that have no gap between them. Segments before a gap are left over
/// from an unfinished purge.
pub(crate) fn newest_without_gap(mut found: Vec<SegmentFile>) -> Vec<SegmentFile> {
    match found.windows(2).rposition(has_gap) {
        Some(at) => found.split_off(at + 1),
        None => found,
    }
}

/// Returns whether segments are missing between two neighbours. Like etcd, it accepts any sequence
/// number after 0.
fn has_gap(pair: &[SegmentFile]) -> bool {
    match pair {
        [before, after] => {
            let before = before.parsed.sequence;
            before != 0 && before.checked_add(1) != Some(after.parsed.sequence)
        }
        _ => false,
    }
}

/// Returns whether the directory has a log.
pub(crate) fn exists(disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
    match disk.list(dir) {
        Ok(names) => Ok(names.iter().any(|name| is_segment(name))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Removes the oldest segments so that `keep` are left, and returns their names. It stops at the
/// first segment that is locked.
///
/// An open log locks the segments that it needs (see
/// [`Wal::release_lock_to`](crate::Wal::release_lock_to)), so this may run on any thread.
pub fn purge(disk: &dyn Disk, dir: &Path, keep: usize) -> Result<Vec<String>, Error> {
    let names = disk.list(dir).map_err(Error::io("list", dir))?;
    let segments: Vec<String> = names.into_iter().filter(|name| is_segment(name)).collect();
    let surplus = segments.len().saturating_sub(keep);
    let mut removed = Vec::new();
    for name in segments.into_iter().take(surplus) {
        let path = dir.join(&name);
        let file = disk.open(&path, Access::ReadWrite).map_err(Error::io("open", &path))?;
        match file.try_lock_segment().map_err(Error::io(LOCK, &path)) {
            Ok(()) => {}
            Err(Error::Locked { .. }) => break,
            Err(error) => return Err(error),
        }
        // Each removal is durable before the next one: a crash must not restore a segment without
        // its successor.
        pintle_env::remove_file(disk, &path).map_err(Error::io("remove", &path))?;
        removed.push(name);
    }
    Ok(removed)
}
