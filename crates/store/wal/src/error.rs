use std::io;
use std::path::{Path, PathBuf};

/// Errors of reading and writing the log and snapshot files.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A log cannot be created because the directory already has one.
    #[error("wal: {0} already holds a log")]
    Exists(PathBuf),
    /// The directory has no segment.
    #[error("wal: file not found in {0}")]
    NoSegments(PathBuf),
    /// Every segment starts after the snapshot.
    #[error("wal: file not found which matches the snapshot index '{0}'")]
    NoSegmentFor(u64),
    /// A segment in the middle of the log is missing.
    #[error("wal: file sequence numbers do not increase continuously before {0}")]
    MissingSegment(String),
    /// The data of a record does not match its crc: bytes changed after they were written.
    #[error("wal: crc mismatch: in file '{segment}' at position: {offset}")]
    Crc { segment: String, offset: u64 },
    /// A complete record that is not valid protobuf. `what` names the message.
    #[error("wal: cannot decode {what}: in file '{segment}' at position: {offset}: {source}")]
    Decode { what: &'static str, segment: String, offset: u64, source: pintle_proto::DecodeError },
    /// A record type that no etcd version writes.
    #[error("wal: unexpected block type {kind}: in file '{segment}' at position: {offset}")]
    UnknownRecordType { kind: i64, segment: String, offset: u64 },
    /// A record that was only partly written. At the end of the log this can be repaired.
    #[error("wal: unexpected EOF: in file '{segment}' at position: {offset}")]
    UnexpectedEof { segment: String, offset: u64 },
    /// Segments of different members or clusters in one log.
    #[error("wal: conflicting metadata found: in file '{segment}'")]
    MetadataConflict { segment: String },
    /// The log records a snapshot of the same index with another term.
    #[error("wal: snapshot mismatch: index {index} has term {found}, not {wanted}")]
    SnapshotMismatch { index: u64, found: u64, wanted: u64 },
    /// The log has no record of this snapshot.
    #[error("wal: snapshot not found: index {index}, term {term}")]
    SnapshotNotFound { index: u64, term: u64 },
    /// Entries are missing between the snapshot (or the previous entry) and this one.
    #[error(
        "wal: slice bounds out of range, snapshot[Index: {snapshot_index}, Term: {snapshot_term}], \
         current entry[Index: {index}, Term: {term}], len(ents): {len}"
    )]
    EntriesMissing { snapshot_index: u64, snapshot_term: u64, index: u64, term: u64, len: usize },
    /// The log lacks entries that a reader needs, because the member has received a snapshot.
    #[error("wal: entries before index {before} are missing")]
    Gap { before: u64 },
    /// The snapshot record lacks a field that etcd requires.
    #[error("wal: snapshot record needs an index, a term and (above index 0) a conf state")]
    IncompleteSnapshot,
    /// An earlier write or sync failed, so the content on disk is unknown until the log is
    /// reopened.
    #[error("wal: an earlier write failed; the log must be reopened")]
    Broken,
    /// No usable snapshot file exists.
    #[error("snap: no available snapshot")]
    NoSnapshot,
    /// The snapshot file, its data or its crc is empty.
    #[error("snap: empty snapshot")]
    EmptySnapshot,
    /// The data of the snapshot file does not match its crc.
    #[error("snap: crc mismatch")]
    SnapshotCrc,
    /// The snapshot file is not valid protobuf.
    #[error("snap: cannot decode the snapshot: {0}")]
    SnapshotDecode(pintle_proto::DecodeError),
    /// Another process has locked the file.
    #[error("{path} is locked by another process")]
    Locked { path: PathBuf },
    /// The disk or the quota is full, or there are no free inodes.
    #[error("cannot {action} {path}: {source}")]
    DiskFull { action: &'static str, path: PathBuf, source: io::Error },
    /// Any other error of the file system.
    #[error("cannot {action} {path}: {source}")]
    Io { action: &'static str, path: PathBuf, source: io::Error },
}

impl Error {
    /// Returns a function that adds the failed action and its path to an I/O error.
    pub(crate) fn io<'a>(
        action: &'static str,
        path: &'a Path,
    ) -> impl FnOnce(io::Error) -> Self + 'a {
        move |source| {
            let path = path.to_owned();
            match source.kind() {
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                    Error::DiskFull { action, path, source }
                }
                io::ErrorKind::WouldBlock if action == LOCK => Error::Locked { path },
                _ => Error::Io { action, path, source },
            }
        }
    }

    /// Returns whether a record was only partly written. [`Wal::open`](crate::Wal::open) repairs
    /// this at the end of the log.
    pub fn is_unexpected_eof(&self) -> bool {
        matches!(self, Error::UnexpectedEof { .. })
    }
}

/// The action of locking a file. For this action alone, `WouldBlock` becomes [`Error::Locked`].
pub(crate) const LOCK: &str = "lock";
