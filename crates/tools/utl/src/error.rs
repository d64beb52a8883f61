use std::io;
use std::path::{Path, PathBuf};

use pintle_restore::RestoreError;
use pintle_state::Version;

/// An error of the work on files. The texts are those of etcdutl, except where it panics.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file cannot be read or written, or a snapshot cannot be restored.
    #[error(transparent)]
    Files(#[from] pintle_restore::Error),
    /// A continuous backup cannot be read or restored.
    #[error(transparent)]
    Backup(#[from] pintle_backup::Error),
    /// The URL, the key file or the destination of a continuous backup cannot be used.
    #[error("{0}")]
    BadBackup(String),
    /// Pages of the db file are damaged.
    #[error("snapshot file integrity check failed. {} errors found.\n{}", .0.len(), lines(.0))]
    Damaged(Vec<pintle_bolt::Problem>),
    /// A page is lost without which no member can be made. Has its description.
    #[error(
        "{0}. No member can be made without it: restore a backup. `pintle dump-db scan-keys` \
         shows the keys that are left"
    )]
    CannotSalvage(String),
    /// A db file is damaged, or does not fit its log. Has the reason.
    #[error("{0}")]
    UnusableDb(String),
    /// The db file of a member lacks committed writes that are in its log.
    #[error(
        "{} lacks committed writes that are in the log beside it, as after a crash or while its \
         member runs. A copy of the file in another directory restores as it is, without them. To \
         keep them, save a snapshot if the member runs, or else use `pintle recover {} --data-dir \
         NEW_DIR`",
        .db.display(), pintle_restore::quote_for_shell(&.dir.to_string_lossy())
    )]
    LaggingDb {
        /// The db file.
        db: PathBuf,
        /// The directory to recover from.
        dir: PathBuf,
    },
    /// The members or the keys of the v2 API in a snapshot file cannot be read.
    #[error(transparent)]
    SnapshotData(#[from] pintle_state::SnapshotDataError),
    /// The storage version cannot be changed.
    #[error(transparent)]
    Migration(#[from] MigrationError),
    /// The db file has no such bucket.
    #[error("there is no bucket {0:?}")]
    NoBucket(String),
    /// The output cannot be written.
    #[error("{}", pintle_goformat::os_error_text(.0))]
    Output(#[from] io::Error),
    /// No new cluster is made from the directories of an old one.
    #[error(transparent)]
    Recover(#[from] RecoverError),
    /// The log of etcd cannot be replayed.
    #[error(transparent)]
    ReplayCheck(#[from] ReplayCheckError),
}

/// The reason why the log of etcd cannot be replayed on a snapshot.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayCheckError {
    /// The db file of a stopped member has changed while it was read.
    #[error("etcd has started meanwhile: repeat the command with --wal-dir instead of --data-dir")]
    HasStarted,
    /// The directory has no segment of a log.
    #[error("{} has no log files: name etcd's directory member/wal with --wal-dir", .0.display())]
    NoLog(PathBuf),
    /// The log does not have all entries after the snapshot.
    #[error(
        "a part of the log after the snapshot (index {index}) is missing: {source}. etcd keeps \
         only its newest log files, so save a new snapshot and replay it sooner. A copy of the log \
         must have all files"
    )]
    LogMissing {
        /// The log index of the snapshot.
        index: u64,
        /// The error that shows the gap.
        source: pintle_wal::Error,
    },
    /// The log of a stopped member ends at the first index, and its db file has the second one.
    #[error(
        "the log ends at index {0}, but the db file has index {1}: its newest file is missing, or \
         it was copied earlier. Copy the whole data directory while etcd is stopped"
    )]
    LogEndsEarly(u64, u64),
    /// The log has another cluster id than the member with this name.
    #[error("the log belongs to another cluster than {0}: check --wal-dir and --endpoints")]
    ForeignLog(String),
    /// The snapshot cannot be an earlier state of the member with this name.
    #[error("the snapshot is of another cluster than {0}, or newer than its data: {1}")]
    ForeignSnapshot(String, &'static str),
    /// The copy of the snapshot cannot be kept in this directory, for this reason.
    #[error(
        "cannot keep a copy of the snapshot in {}: {reason}. Set TMPDIR to another directory",
        .dir.display()
    )]
    Scratch {
        /// The temporary directory.
        dir: PathBuf,
        /// The reason.
        reason: String,
    },
    /// A call of a running member has failed. Has its name and the error.
    #[error("cannot compare the result with {0}")]
    NoAnswer(String),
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

impl Error {
    /// Returns a function that adds the failed call and its path to an I/O error.
    pub(crate) fn file(call: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
        let add_call = pintle_restore::Error::file(call, path);
        move |source| add_call(source).into()
    }
}

/// Lets `?` turn these errors into [`Error::Files`].
macro_rules! errors_of_files {
    ($($source:ty),*) => {
        $(impl From<$source> for Error {
            fn from(error: $source) -> Error {
                Error::Files(error.into())
            }
        })*
    };
}
errors_of_files!(
    pintle_bolt::OpenError,
    pintle_bolt::Error,
    pintle_mvcc::Error,
    pintle_state::Error,
    pintle_wal::Error,
    RestoreError
);

fn lines(problems: &[pintle_bolt::Problem]) -> String {
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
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
