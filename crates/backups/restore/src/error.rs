use std::io;
use std::path::{Path, PathBuf};

/// An error of the work on the files of a member. The texts are those of etcdutl.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file system call failed.
    #[error("{call} {}: {}", .path.display(), pintle_goformat::os_error_text(.source))]
    File {
        /// The call, as Go names it: `open`.
        call: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A member uses the db file, even after the timeout.
    #[error("{} is in use by another process: stop the member first", .0.display())]
    InUse(PathBuf),
    /// The db file cannot be opened.
    #[error(transparent)]
    Open(pintle_bolt::OpenError),
    /// The db file cannot be read or written.
    #[error(transparent)]
    Db(#[from] pintle_bolt::Error),
    /// The keys cannot be read, or the revision is not available.
    #[error(transparent)]
    Store(#[from] pintle_mvcc::Error),
    /// A record of the db file cannot be read.
    #[error(transparent)]
    State(#[from] pintle_state::Error),
    /// The log or a snapshot file cannot be read or written.
    #[error(transparent)]
    Wal(#[from] pintle_wal::Error),
    /// A member's db file does not match the checksums beside it.
    #[error(
        "{} is damaged: {source}. `pintle check` tells what is affected, and `pintle salvage` \
         saves what is intact", .path.display()
    )]
    DamagedDb {
        /// The db file.
        path: PathBuf,
        /// The first damage.
        #[source]
        source: pintle_bolt::Error,
    },
    /// A snapshot does not end with the checksum of its content.
    #[error(
        "{} does not match its sha256 checksum: it was damaged, cut off or changed after it was \
         saved. Use another backup, or save a new one", .0.display()
    )]
    WrongChecksum(PathBuf),
    /// A backup cannot be restored.
    #[error(transparent)]
    Restore(#[from] RestoreError),
}

/// The reason why a backup cannot be restored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The member is not among the initial ones.
    #[error("couldn't find local name {0:?} in the initial cluster configuration")]
    NameNotInCluster(String),
    /// The peer URLs of the member differ from those in the initial cluster. Has the whole text.
    #[error("{0}")]
    UrlsDiffer(String),
    /// Two members have the same URL. Has the initial cluster.
    #[error("initial cluster {0} has duplicate url")]
    DuplicateUrl(String),
    /// The data directory has files.
    #[error("data-dir {0:?} not empty or could not be read")]
    DataDirNotEmpty(PathBuf),
    /// An earlier restore has stopped before its last step, which is to rename the log.
    #[error(
        "a restore to {} was interrupted before its last step: finish it with `mv {} {}`",
        .data_dir.display(), .prepared.display(), .wal_dir.display()
    )]
    Interrupted {
        /// The data directory, which is complete but for the log.
        data_dir: PathBuf,
        /// The complete log.
        prepared: PathBuf,
        /// The directory in which the log should be.
        wal_dir: PathBuf,
    },
    /// The directory for the log exists and, for a restore, is not empty.
    #[error("wal-dir {0:?} exists")]
    WalDirExists(PathBuf),
    /// The file has no checksum at its end. It may be the db file of a member, or truncated.
    #[error("snapshot missing hash but --skip-hash-check=false")]
    ChecksumMissing,
    /// The file has no content. Pipes and devices look the same.
    #[error("{} is empty, or is not a plain file: name a file with a snapshot", .0.display())]
    Empty(PathBuf),
    /// The checksum does not match the content.
    #[error("expected sha256 {}, got {}", decimal(.expected), decimal(.found))]
    ChecksumMismatch {
        /// The checksum in the file.
        expected: [u8; 32],
        /// The checksum of the content.
        found: [u8; 32],
    },
    /// The raised revision would exceed the largest one.
    #[error("cannot raise the revision {latest} by {amount}: the result is too large")]
    RevisionTooLarge {
        /// The latest revision of the backup.
        latest: i64,
        /// The given amount.
        amount: u64,
    },
}

impl Error {
    /// Returns a function that adds the failed call and its path to an I/O error.
    pub fn file(call: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
        let path = path.to_owned();
        move |source| Error::File { call, path, source }
    }
}

impl From<pintle_bolt::OpenError> for Error {
    fn from(error: pintle_bolt::OpenError) -> Error {
        match error {
            pintle_bolt::OpenError::Locked { path } => Error::InUse(path),
            other => Error::Open(other),
        }
    }
}

/// Returns the bytes as Go prints them: `[1 2 3]`.
fn decimal(bytes: &[u8]) -> String {
    let bytes: Vec<_> = bytes.iter().map(ToString::to_string).collect();
    format!("[{}]", bytes.join(" "))
}
