use std::io;
use std::path::{Path, PathBuf};

use state::Version;

/// An error of the work on files. The texts are those of etcdutl, except where it panics.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file system call failed.
    #[error("{call} {}: {}", .path.display(), cli::os_error_text(.source))]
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
    Open(bolt::OpenError),
    /// The db file cannot be read or written.
    #[error(transparent)]
    Db(#[from] bolt::Error),
    /// The keys cannot be read, or the revision is not available.
    #[error(transparent)]
    Store(#[from] mvcc::Error),
    /// A record of the db file cannot be read.
    #[error(transparent)]
    State(#[from] state::Error),
    /// The log or a snapshot file cannot be read or written.
    #[error(transparent)]
    Wal(#[from] wal::Error),
    /// A continuous backup cannot be read or restored.
    #[error(transparent)]
    Backup(#[from] backup::Error),
    /// The URL, the key file or the destination of a continuous backup cannot be used.
    #[error("{0}")]
    BadBackup(String),
    /// Pages of the db file are damaged.
    #[error("snapshot file integrity check failed. {} errors found.\n{}", .0.len(), lines(.0))]
    Damaged(Vec<bolt::Problem>),
    /// A member's db file does not match the checksums beside it.
    #[error(
        "{} is damaged: {source}. `etcdutl check` tells what is affected, and `etcdutl salvage` \
         saves what is intact", .path.display()
    )]
    DamagedDb {
        /// The db file.
        path: PathBuf,
        /// The first damage.
        #[source]
        source: bolt::Error,
    },
    /// A page is lost without which no member can be made. Has its description.
    #[error(
        "{0}. No member can be made without it: restore a backup. `etcdutl dump-db scan-keys` \
         shows the keys that are left"
    )]
    CannotSalvage(String),
    /// A db file is damaged, or does not fit its log. Has the reason.
    #[error("{0}")]
    UnusableDb(String),
    /// The members or the keys of the v2 API in a snapshot file cannot be read.
    #[error(transparent)]
    SnapshotData(#[from] state::SnapshotDataError),
    /// A snapshot does not end with the checksum of its content.
    #[error(
        "{} does not match its sha256 checksum: it was damaged, cut off or changed after it was \
         saved. Use another backup, or save a new one", .0.display()
    )]
    WrongChecksum(PathBuf),
    /// The storage version cannot be changed.
    #[error(transparent)]
    Migration(#[from] MigrationError),
    /// The db file has no such bucket.
    #[error("there is no bucket {0:?}")]
    NoBucket(String),
    /// The output cannot be written.
    #[error("{}", cli::os_error_text(.0))]
    Output(#[from] io::Error),
    /// A backup cannot be restored.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// No new cluster is made from the directories of an old one.
    #[error(transparent)]
    Recover(#[from] RecoverError),
}

/// The reason why no new cluster is made from the directories of an old one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    /// Two arguments name the same directory.
    #[error("{} is named twice", .0.display())]
    NamedTwice(PathBuf),
    /// A flag names a directory that is not among the arguments.
    #[error("{flag} names {}, which is none of the directories to recover from", .dir.display())]
    NotASource {
        /// The flag, with its dashes.
        flag: &'static str,
        /// The directory in its value.
        dir: PathBuf,
    },
    /// The directories have different cluster ids. Has each of them with its id.
    #[error("the directories belong to different clusters: {0}. Name only those of one cluster")]
    MixedClusters(String),
    /// No directory has a db file that can be used.
    #[error(
        "no member can be made from these files: follow the remedies above, or restore a backup"
    )]
    NothingUsable,
    /// The directories contradict each other.
    #[error("the directories have different histories: choose one with --from")]
    DifferentHistories,
    /// The user has not accepted a possible loss.
    #[error(
        "acknowledged writes may be lost, so nothing was written: add the directories of more \
         members, or accept the loss with --yes"
    )]
    LossNotAccepted,
    /// The source does not tell the name or the peer URLs of its member.
    #[error("{0} of the new member is unknown: set it with this flag")]
    Missing(&'static str),
    /// The name or the peer URLs are not valid. Has the reason.
    #[error("bad --name or --initial-advertise-peer-urls: {0}")]
    BadMember(String),
    /// A source is where the new member would be prepared.
    #[error("{} would be replaced by temporary files: rename it first", .0.display())]
    SourceInTheWay(PathBuf),
}

/// The reason why the storage version cannot be changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MigrationError {
    /// The db file is that of etcd 3.4 or older, or of a member that has just been created.
    #[error("missing term information")]
    UnknownVersion,
    /// The versions have different major versions.
    #[error("cannot create migration plan: changing major storage version is not supported")]
    MajorVersion,
    /// The version is newer than this program.
    #[error("cannot create migration plan: version \"{0}\" is not supported")]
    UnsupportedVersion(Version),
    /// The log has entries that the target version cannot read.
    #[error(
        "cannot downgrade storage, WAL contains newer entries, as the target version ({target}) is \
         lower than the version ({needed}) detected from WAL logs"
    )]
    NewerEntries {
        /// The target version.
        target: Version,
        /// The oldest version that can read all entries.
        needed: Version,
    },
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
    pub(crate) fn file(call: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
        let path = path.to_owned();
        move |source| Error::File { call, path, source }
    }
}

impl From<bolt::OpenError> for Error {
    fn from(error: bolt::OpenError) -> Error {
        match error {
            bolt::OpenError::Locked { path } => Error::InUse(path),
            other => Error::Open(other),
        }
    }
}

fn lines(problems: &[bolt::Problem]) -> String {
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// Returns the bytes as Go prints them: `[1 2 3]`.
fn decimal(bytes: &[u8]) -> String {
    let bytes: Vec<_> = bytes.iter().map(ToString::to_string).collect();
    format!("[{}]", bytes.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_the_texts_of_etcdutl() {
        let missing = io::Error::from_raw_os_error(2);
        let error = Error::file("stat", Path::new("/none"))(missing);
        assert_eq!(error.to_string(), "stat /none: no such file or directory");
        let error = RestoreError::DataDirNotEmpty("r1".into());
        assert_eq!(error.to_string(), "data-dir \"r1\" not empty or could not be read");
        let error = RestoreError::ChecksumMismatch { expected: [1; 32], found: [255; 32] };
        let text = error.to_string();
        assert!(
            text.starts_with("expected sha256 [1 1 1 ") && text.ends_with(" 255 255]"),
            "{text}"
        );
        let error = MigrationError::UnsupportedVersion(Version::new(3, 8));
        let text = "cannot create migration plan: version \"3.8.0\" is not supported";
        assert_eq!(error.to_string(), text);
    }
}
