use std::io;
use std::path::PathBuf;

/// The read actions in [`Error::Io`]. All other actions change the file.
pub(crate) const READ_PAGE: &str = "read a page of";
pub(crate) const READ_IMAGE: &str = "read an image of";

/// An error of an operation on an open db.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An I/O error. After a failed commit the db is still at the previous commit.
    #[error("cannot {action} the db file: {source}")]
    Io {
        /// The failed action, as a verb.
        action: &'static str,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The content of a page is invalid.
    #[error("page {page} of the db file is corrupt: {problem}")]
    Corrupt {
        /// The page id, or 0 for an inline page.
        page: u64,
        /// The reason.
        problem: &'static str,
    },
    /// A page has changed since it was written.
    #[error("page {page} of the db file does not match its checksum")]
    Checksum {
        /// The position of the page in the file, in pages.
        page: u64,
    },
    /// The bucket does not exist.
    #[error("bucket {0:?} not found")]
    BucketNotFound(String),
    /// The name of the bucket is empty.
    #[error("bucket name required")]
    BucketNameRequired,
    /// The key is empty.
    #[error("key required")]
    KeyRequired,
    /// The key is longer than 32768 bytes, the limit of the format.
    #[error("key too large: {0} bytes")]
    KeyTooLarge(usize),
    /// The value is longer than 2^31 - 2 bytes, the limit of the format.
    #[error("value too large: {0} bytes")]
    ValueTooLarge(usize),
    /// The key has a nested bucket where a plain value was expected, or the other way round.
    #[error("incompatible value: a bucket and a plain value cannot take each other's place")]
    Incompatible,
    /// A commit that may only use existing free pages did not find enough of them.
    #[error("no room without growing the db file")]
    NoFreePages,
}

impl Error {
    pub(crate) fn corrupt(page: u64, problem: &'static str) -> Self {
        Self::Corrupt { page, problem }
    }

    pub(crate) fn io(action: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, source }
    }

    /// Returns whether a write or sync failed. The content on disk is then unknown, and a later
    /// sync would not report the loss.
    pub fn is_write_failure(&self) -> bool {
        matches!(self, Self::Io { action, .. } if ![READ_PAGE, READ_IMAGE].contains(action))
    }

    /// Returns whether the content of the file is wrong.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::Checksum { .. })
    }

    /// Returns whether the disk or the quota was full.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if matches!(
            source.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge
        ))
    }
}

/// An error of opening a db file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Another process, or another handle of this process, has the file open.
    #[error("another process holds the lock on {}", .path.display())]
    Locked {
        /// The db file.
        path: PathBuf,
    },
    /// An I/O error.
    #[error("cannot {action} {}: {source}", .path.display())]
    Io {
        /// The failed action, as a verb.
        action: &'static str,
        /// The db file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// Both meta pages are invalid.
    #[error("{} is not a db file: both meta pages are invalid", .path.display())]
    Invalid {
        /// The file.
        path: PathBuf,
    },
    /// The meta page has an unknown format version.
    #[error("{} has format version {version}, expected 2", .path.display())]
    Version {
        /// The file.
        path: PathBuf,
        /// The version in the file.
        version: u32,
    },
    /// The file is shorter than the high water mark in its meta page.
    #[error("{} is truncated: {len} bytes of {expected}", .path.display())]
    Truncated {
        /// The file.
        path: PathBuf,
        /// The length of the file in bytes.
        len: u64,
        /// The length required by the meta page, in bytes.
        expected: u64,
    },
    /// The page size in the options is not valid.
    #[error("page size {0} is not a power of two between 1024 and 65536")]
    PageSize(usize),
    /// A page has invalid content.
    #[error("cannot use {}: {source}", .path.display())]
    Unusable {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: Error,
    },
}

impl OpenError {
    /// Returns whether the content of the file is wrong or incomplete.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Invalid { .. } | Self::Truncated { .. } => true,
            Self::Unusable { source, .. } => source.is_damage(),
            _ => false,
        }
    }
}
