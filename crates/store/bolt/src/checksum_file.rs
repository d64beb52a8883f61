//! The file with the checksums: a log with a record for each commit.
//!
//! The first record has the checksums of all pages, and each further one those that a commit has
//! changed. A record is appended before the meta page of its commit is written, so the file is
//! current whenever the process is killed. It is never synced: a power failure may leave any part
//! of it, and records count only up to the first invalid one. When the records of commits outgrow
//! the first one, a new file replaces the old one. The file takes up to 3 MB per GB of data.
//!
//! After a crash, the last record can be that of a commit which never happened. The next commit
//! gets the same txid, and may get the same meta page with different page contents. So it first
//! makes the replacement of the old file durable, or removes that file. If this fails too, the
//! commit goes on, at the risk of a false report of damage after another crash.
//!
//! All numbers are little-endian. The file begins with the 8 bytes `pintlec1`, of which the last is
//! the version of the format. A record has these fields:
//!
//! | bytes | field |
//! |--:|---|
//! | 8 | the length of the fields up to the last one |
//! | 8, 8, 4 | the commit: txid, checksum of its meta page, digest of its version bucket |
//! | 1 | 1 if the checksums are confirmed, else 0 |
//! | any | runs of pages: first page (8), number of pages (8), checksums (4 each; 0 if free) |
//! | 4 | the CRC-32C of the record, continued from that of the record before |

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use pintle_env::{Access, Disk, File};

use crate::meta::Meta;

const MAGIC: &[u8] = b"pintlec1";
/// The size up to which records are appended to a file whose first record is smaller.
const MIN_APPENDED_BYTES: u64 = 64 << 10;
/// The number of commits by which the db file can be behind the last record: one whose meta page
/// was not written, and one whose meta page is damaged.
const MAX_COMMITS_BEHIND: u64 = 2;

/// The checksum of a page that is free, or has not been read yet.
pub(crate) const UNKNOWN: u32 = 0;

/// The fields of a record that are not about single pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Commit {
    pub(crate) txid: u64,
    pub(crate) meta_checksum: u64,
    /// The digest of the version bucket; [`UNKNOWN`] for a commit of another program.
    pub(crate) version: u32,
    pub(crate) is_confirmed: bool,
}

/// The encoded runs of pages of a record.
#[derive(Debug, Default)]
pub(crate) struct Runs(Vec<u8>);

impl Runs {
    pub(crate) fn add(&mut self, start: u64, checksums: impl ExactSizeIterator<Item = u32>) {
        self.0.put_u64_le(start);
        self.0.put_u64_le(checksums.len() as u64);
        checksums.for_each(|checksum| self.0.put_u32_le(checksum));
    }
}

/// The end of the file, at which records are appended.
#[derive(Debug, Default)]
pub(crate) struct ChecksumFile {
    /// `None` before the first [`Self::replace`], and after an error.
    file: Option<Arc<dyn File>>,
    /// The length, including records that could not be written.
    len: u64,
    /// The length at which a new file is due; `None` before the first one.
    replace_at: Option<u64>,
    crc: u32,
}

impl ChecksumFile {
    /// Appends a record. After an error, records are dropped until the file is replaced.
    pub(crate) fn append(&mut self, commit: Commit, runs: &Runs) -> io::Result<()> {
        let (record, at) = (self.encode(commit, runs), self.len);
        self.len += record.len() as u64;
        let written = self.file.as_ref().map_or(Ok(()), |file| file.write_all_at(&record, at));
        written.inspect_err(|_| self.file = None)
    }

    /// Drops further records, and makes a new file due.
    pub(crate) fn abandon(&mut self) {
        (self.file, self.replace_at) = (None, self.replace_at.map(|_| 0));
    }

    /// Returns whether records are written, and not dropped.
    pub(crate) fn is_open(&self) -> bool {
        self.file.is_some()
    }

    /// Returns whether the records have grown so much that a new file is worth its cost.
    pub(crate) fn is_too_long(&self) -> bool {
        self.replace_at.is_some_and(|limit| self.len >= limit)
    }

    /// Replaces the file by one whose only record has the checksums of all pages.
    pub(crate) fn replace(
        &mut self,
        disk: &dyn Disk,
        path: &Path,
        commit: Commit,
        runs: &Runs,
    ) -> io::Result<()> {
        *self = Self::default();
        let bytes = [MAGIC, &self.encode(commit, runs)].concat();
        self.len = bytes.len() as u64;
        self.replace_at = Some(self.len + self.len.max(MIN_APPENDED_BYTES));
        let temporary = path.with_extension("tmp");
        let write = || {
            path.parent().map_or(Ok(()), |dir| disk.create_dir_all(dir))?;
            // After a power failure, a file that was only truncated could have its old records.
            remove_if_exists(disk, &temporary)?;
            let file = disk.open(&temporary, Access::Create)?;
            file.write_all_at(&bytes, 0)?;
            disk.rename(&temporary, path).map(|()| file)
        };
        // An incomplete file would only take space, on a disk that may be full.
        self.file = Some(write().inspect_err(|_| drop(disk.remove_file(&temporary)))?);
        Ok(())
    }

    fn encode(&mut self, commit: Commit, runs: &Runs) -> Vec<u8> {
        let mut fields = Vec::new();
        fields.put_u64_le(commit.txid);
        fields.put_u64_le(commit.meta_checksum);
        fields.put_u32_le(commit.version);
        fields.put_u8(u8::from(commit.is_confirmed));
        let len = (fields.len() + runs.0.len()) as u64;
        let mut record = [&len.to_le_bytes()[..], &fields, &runs.0].concat();
        self.crc = crc32c::crc32c_append(self.crc, &record);
        record.put_u32_le(self.crc);
        record
    }
}

pub(crate) fn remove_if_exists(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    if disk.exists(path)? { disk.remove_file(path) } else { Ok(()) }
}

/// Returns the commit with this meta, and the checksums of its pages by page id. Returns `None` if
/// the file cannot be read, has another version, or has no recent record with this meta.
pub(crate) fn read(disk: &dyn Disk, path: &Path, meta: &Meta) -> Option<(Commit, Vec<u32>)> {
    let file = disk.open(path, Access::Read).ok()?;
    // A valid file has at most a few times 20 bytes for a page, unless the db file has just shrunk.
    let limit = meta.len_bytes().max(64 << 20);
    let mut bytes = vec![0; usize::try_from(file.len().ok()?.min(limit)).ok()?];
    file.read_exact_at(&mut bytes, 0).ok()?;
    let (mut rest, mut crc) = (bytes.strip_prefix(MAGIC)?, 0);
    let records: Vec<_> = std::iter::from_fn(|| decode(&mut rest, &mut crc)).collect();
    let wanted = (meta.txid, meta.checksum());
    let at = records.iter().rposition(|(it, _)| (it.txid, it.meta_checksum) == wanted)?;
    if records.last()?.0.txid > meta.txid.saturating_add(MAX_COMMITS_BEHIND) {
        return None;
    }
    let mut checksums = vec![UNKNOWN; usize::try_from(meta.high_water).ok()?];
    for (_, runs) in records.get(..=at)? {
        apply(runs, &mut checksums)?;
    }
    Some((records.get(at)?.0, checksums))
}

/// Takes the next record from `rest`. Returns its commit and its encoded runs.
fn decode<'a>(rest: &mut &'a [u8], crc: &mut u32) -> Option<(Commit, &'a [u8])> {
    let len = usize::try_from(u64::from_le_bytes(*rest.first_chunk()?)).ok()?;
    let record = rest.split_off(..len.checked_add(8)?)?;
    *crc = crc32c::crc32c_append(*crc, record);
    if rest.try_get_u32_le().ok()? != *crc {
        return None;
    }
    let mut fields = record.get(8..)?;
    let commit = Commit {
        txid: fields.try_get_u64_le().ok()?,
        meta_checksum: fields.try_get_u64_le().ok()?,
        version: fields.try_get_u32_le().ok()?,
        is_confirmed: fields.try_get_u8().ok()? == 1,
    };
    Some((commit, fields))
}

/// Sets the checksums of encoded runs. Pages after the end of the table are no longer in the file.
fn apply(mut runs: &[u8], checksums: &mut [u32]) -> Option<()> {
    while !runs.is_empty() {
        let (start, len) = (runs.try_get_u64_le().ok()?, runs.try_get_u64_le().ok()?);
        for id in start..start.checked_add(len)? {
            let checksum = runs.try_get_u32_le().ok()?;
            if let Some(entry) = checksums.get_mut(id as usize) {
                *entry = checksum;
            }
        }
    }
    Some(())
}
