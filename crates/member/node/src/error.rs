use std::any::Any;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pintle_state::{Rejected, Version};

/// The error of a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request was rejected when it was applied, as on every member.
    #[error(transparent)]
    Rejected(#[from] Rejected),
    /// The request is larger than `--max-request-bytes`.
    #[error("request is too large")]
    TooLarge,
    /// Too many requests are queued.
    #[error("too many requests")]
    TooManyRequests,
    /// There is no leader.
    #[error("no leader")]
    NoLeader,
    /// The leader was lost before the request was committed. It may still be applied.
    #[error("request timed out, possibly due to previous leader failure")]
    LeaderLost,
    /// The leader was lost with the request, which is certainly never applied, and can be repeated.
    #[error("the request was lost with the previous leader")]
    NotExecuted,
    /// This member is not the leader, or not yet ready to manage leases.
    #[error("not a primary lessor")]
    NotPrimary,
    /// Another member is the leader.
    #[error("not leader")]
    NotLeader,
    /// Leadership cannot be transferred to a learner or an unknown member.
    #[error("bad leader transferee")]
    BadTransferee,
    /// The other member has not become leader in time.
    #[error("request timed out, leader transfer took too long")]
    TransferTimeout,
    /// The change would leave too few members that have been started.
    #[error("re-configuration failed due to not enough started members")]
    NotEnoughStarted,
    /// Too few members are connected for this change.
    #[error("unhealthy cluster")]
    Unhealthy,
    /// The learner is too far behind the leader's log.
    #[error("can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
    /// One member would reject a learner that others accept.
    #[error(
        "member {member} has --max-learners={limit}, and others have more, so their member lists \
         could diverge: give all members the same value"
    )]
    LowerLearnerLimit {
        /// The id of that member.
        member: pintle_state::MemberId,
        /// Its `--max-learners`.
        limit: usize,
    },
    /// One member might reject a learner that others accept.
    #[error(
        "too many learner members in cluster: member {member} is down or runs etcd, so its \
         --max-learners is unknown. Start it with pintle. If all members have the same value, you \
         can instead ask a member of etcd, or one with --strict-reconfig-check=false"
    )]
    UnknownLearnerLimit {
        /// The id of that member.
        member: pintle_state::MemberId,
    },
    /// The data of this member (its id in hexadecimal) differs from that of others.
    #[error("{0} found data inconsistency with peers")]
    Inconsistent(String),
    /// Another member has refused the request with this text.
    #[error("{0}")]
    Refused(String),
    /// A message of another member is invalid.
    #[error("malformed message: {0}")]
    Malformed(String),
    /// The member is stopping, or has failed.
    #[error("server stopped")]
    Stopped,
    /// The request has timed out. It may still be applied.
    #[error("request timed out")]
    Timeout,
    /// The request has timed out without being proposed, because there was no leader.
    #[error("context deadline exceeded")]
    NeverProposed,
    /// The requested revision is older than the last compaction.
    #[error("required revision has been compacted")]
    Compacted,
    /// The requested revision is newer than the current one.
    #[error("required revision is a future revision")]
    FutureRevision,
    /// The target of a downgrade is not a version.
    #[error("wrong downgrade target version format")]
    DowngradeVersion,
    /// The target of a downgrade is not the previous minor version.
    #[error("invalid downgrade target version")]
    DowngradeTarget,
    /// A downgrade is already enabled.
    #[error("cluster has a downgrade job in progress")]
    DowngradeUnderWay,
    /// There is no downgrade to cancel.
    #[error("no inflight downgrade job")]
    NoDowngrade,
    /// The members have not agreed on a version yet.
    #[error("cluster version not found during downgrade")]
    NoClusterVersion,
    /// The cluster version is too old for the request.
    #[error("{what} needs etcd {}.{} on all members, and the cluster is at {}.{}",
        since.major, since.minor, agreed.major, agreed.minor)]
    OlderMembers {
        /// The requested feature.
        what: &'static str,
        /// The first version with the feature.
        since: Version,
        /// The cluster version.
        agreed: Version,
    },
    /// Another member has a version that cannot be in one cluster with this one.
    #[error(
        "a member is etcd {0}, which cannot read the db file of a member of this version: bring it \
         to 3.2.10 or newer first, or stop all members and start this version on all of them"
    )]
    MemberTooOld(Version),
    /// Another member cannot apply requests of the v2 API, and would stop.
    #[error(
        "member {member} runs etcd {version}, which stops at v2 requests: replace it by pintle or \
         etcd 3.5, or use the v3 API"
    )]
    V2Unsupported {
        /// Name and id of the member.
        member: String,
        /// Its server version.
        version: Version,
    },
    /// A transaction would make etcd lose a key, and another member may be etcd.
    #[error(
        "this transaction deletes all keys from a key on, and then puts one of them; etcd loses \
         such a key and stops if that revision is compacted, and member {member} is etcd or does \
         not answer: delete only the ranges between the keys that you put, or use two transactions"
    )]
    TxnHarmsEtcd {
        /// The id of the member.
        member: pintle_state::MemberId,
    },
    /// The same, while etcd may take the place of any member.
    #[error(
        "this transaction deletes all keys from a key on, and then puts one of them; etcd loses \
         such a key and stops if that revision is compacted, and --max-cluster-version keeps the \
         data usable by etcd: delete only the ranges between the keys that you put, or use two \
         transactions"
    )]
    TxnHarmsReturningEtcd,
    /// The request has no known kind.
    #[error("unknown method")]
    UnknownMethod,
    /// The token of the caller is unknown or has expired.
    #[error("invalid auth token")]
    InvalidAuthToken,
    /// The db file could not be read.
    #[error("{0}")]
    Storage(String),
}

impl From<pintle_mvcc::Error> for Error {
    fn from(error: pintle_mvcc::Error) -> Self {
        match error {
            pintle_mvcc::Error::Compacted => Self::Compacted,
            pintle_mvcc::Error::FutureRevision => Self::FutureRevision,
            // The member is stopping, and with this error clients try another one.
            pintle_mvcc::Error::Db(pintle_bolt::Error::Checksum { .. }) => Self::Stopped,
            // The disk is stalled, and a client may repeat the read.
            pintle_mvcc::Error::Db(pintle_bolt::Error::Io { source, .. })
                if source.kind() == std::io::ErrorKind::TimedOut =>
            {
                Self::Timeout
            }
            other => Self::Storage(other.to_string()),
        }
    }
}

/// The warning about a directory that only a file in `member/pintle` keeps out of use.
const NOT_FOR_ETCD: &str =
    "Do not start etcd on this directory either, because it would use the data";

/// An error that keeps a member from starting or from continuing.
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    /// An error of the log or of a snapshot file.
    #[error(transparent)]
    Wal(#[from] pintle_wal::Error),
    /// An error of the state machine or its db file.
    #[error(transparent)]
    State(#[from] pintle_state::Error),
    /// An error of the db file while it is committed, compacted or vacuumed.
    #[error(transparent)]
    Storage(#[from] pintle_mvcc::Error),
    /// An error while the db file was opened.
    #[error(transparent)]
    Db(#[from] pintle_bolt::OpenError),
    /// The db file does not match its checksums, or the keys of most other members.
    #[error(
        "the data in {0} is damaged: {what}. Nothing was deleted. `pintle check {0}` tells what \
         is affected. If the other members are healthy, replace this one; if there are none, \
         `pintle salvage` saves what is intact. {NOT_FOR_ETCD}",
        .data_dir.display()
    )]
    Damaged {
        /// The data directory.
        data_dir: PathBuf,
        /// The description of the damage.
        what: String,
    },
    /// Raft cannot start with these options or this log.
    #[error("raft: {0}")]
    RaftStart(#[from] pintle_raft::StartError),
    /// Raft cannot continue.
    #[error("raft: {0}")]
    RaftFailed(#[from] pintle_raft::Fatal),
    /// An error of raft's log in memory.
    #[error("raft: {0}")]
    RaftStorage(#[from] pintle_raft::StorageError),
    /// An append or an apply was reported to raft out of order.
    #[error("raft: {0}")]
    RaftOrder(#[from] pintle_raft::OutOfOrder),
    /// Raft cannot apply a committed conf change.
    #[error("raft: {0}")]
    ConfChange(#[from] pintle_raft::ConfChangeError),
    /// Raft has accepted a snapshot at this index, whose db file was not received.
    #[error("raft: a snapshot at index {0} without its db file")]
    SnapshotWithoutDb(u64),
    /// The member cannot stop in order, because of this earlier failure.
    #[error("raft: {0}")]
    Earlier(Arc<Fatal>),
    /// The system has refused to start a thread.
    #[error(transparent)]
    Thread(std::io::Error),
    /// An error of the system for a file or a directory.
    #[error("{what} {path}: {source}")]
    Io {
        /// The failed operation.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the system.
        source: std::io::Error,
    },
    /// The db file is older than the snapshot at the start of the log.
    #[error(
        "failed to find database snapshot file (snap: snapshot file doesn't exist): the db file \
         (consistent index {consistent_index}) is behind the snapshot in the log (index \
         {snapshot_index}). If a volume is missing, mount it. If the other members are healthy, \
         replace this one. If they are lost, see `pintle recover`"
    )]
    DbBehindSnapshot {
        /// The last index applied to the db file.
        consistent_index: u64,
        /// The index of the snapshot.
        snapshot_index: u64,
    },
    /// No snapshot file of the log can be read, and the member may have keys of the v2 API.
    #[error(
        "{0}; this file has the keys of the v2 API: restore it from a backup, or, if all other \
         members are healthy, replace this one and keep its files; without --enable-v2 and the \
         file member/pintle/v2-keys, the member starts, and these keys are lost"
    )]
    V2Snapshot(pintle_wal::Error),
    /// There is a db file with data in this directory, but no log.
    #[error(
        "{} has a db file but no log. If a volume is missing, mount it. If the other members are \
         healthy, replace this one. If they are lost, see `pintle recover`",
        .0.display()
    )]
    DbWithoutLog(PathBuf),
    /// The db file has entries that the log has lost.
    #[error(
        "the log ends at index {last}, but the db file holds index {applied}: they do not belong \
         together. If a volume is missing, mount it. If the other members are healthy and have the \
         right data, replace this one. If they are lost, see `pintle recover`"
    )]
    LogBehindDb {
        /// The last index of the log.
        last: u64,
        /// The last index applied to the db file.
        applied: u64,
    },
    /// An entry of the log is invalid.
    #[error("cannot apply entry {index}: {reason}")]
    Entry {
        /// The index of the entry.
        index: u64,
        /// The problem with the entry.
        reason: pintle_state::EntryError,
    },
    /// The entry at this index changes several members at once, which etcd never proposes.
    #[error("cannot apply entry {0}: a conf change of several members")]
    SeveralConfChanges(u64),
    /// The metadata or an entry of the log cannot be decoded.
    #[error("the log's metadata cannot be read: {0}")]
    Metadata(String),
    /// The member has failed before and does nothing any more.
    #[error("the member has failed before")]
    Failed,
    /// The member was removed from the cluster.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    /// A quorum follows a leader that contradicts the committed data of this member, for this
    /// reason. That is no damage: this member may have the only right copy.
    #[error(
        "the cluster has another history: {0}. Were other members wiped or rolled back? This \
         member keeps its data, which may be the only copy of acknowledged writes. Copy its data \
         directory, then either replace the member, or stop the others and run `pintle recover` on \
         it. If the others have only started without their volumes, stop all members, put these \
         volumes back, and only then delete the files another-history and rolled-back in each \
         member/pintle. {NOT_FOR_ETCD}. See docs/operate/another-history.md"
    )]
    AnotherHistory(String),
    /// The log lacks entries that this id has acknowledged, and the member has `--auto-rejoin`.
    #[error(
        "the log is shorter than the leader expects: was this disk rolled back or copied, or do \
         the others have the wrong disks? This member keeps its data. If the others have a quorum \
         and the right data, move its data directory and any --wal-dir away and start it: see \
         docs/operate/members.md. {NOT_FOR_ETCD}"
    )]
    RolledBack,
    /// Another process with the id of this member answers at its peer URL.
    #[error(
        "this member already runs on another machine, so this one has a copy of its data. To test \
         a copy, make it a cluster of its own with `pintle recover`"
    )]
    RunsElsewhere,
    /// The log lacks entries that this id has acknowledged, and no member connects to this process.
    #[error(
        "this member has an old copy of its log, and no other member reaches it, so it may run on \
         another machine. To test a copy, make it a cluster of its own with `pintle recover`"
    )]
    UnreachedWithOldLog,
    /// The options do not fit the data directory or the cluster.
    #[error("{0}")]
    Bootstrap(String),
    /// A thread of the member, or a step of its raft loop, has panicked with this message.
    #[error("the member has panicked: {0}")]
    Panic(String),
}

impl Fatal {
    /// Returns whether files of the member have wrong content, or lack a part of it. Errors of the
    /// system, a full disk, locks and newer formats are no damage.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Damaged { .. }
            | Self::DbBehindSnapshot { .. }
            | Self::DbWithoutLog(_)
            | Self::LogBehindDb { .. }
            | Self::Metadata(_)
            | Self::State(pintle_state::Error::Record { .. }) => true,
            Self::Storage(error) | Self::State(pintle_state::Error::Storage(error)) => {
                error.is_damage()
            }
            Self::Db(error) => error.is_damage(),
            Self::V2Snapshot(pintle_wal::Error::Io { source, .. }) => {
                source.kind() == std::io::ErrorKind::NotFound
            }
            Self::V2Snapshot(error) => matches!(
                error,
                pintle_wal::Error::EmptySnapshot
                    | pintle_wal::Error::SnapshotCrc
                    | pintle_wal::Error::SnapshotDecode(_)
            ),
            Self::Wal(error) => matches!(
                error,
                pintle_wal::Error::Crc { .. }
                    | pintle_wal::Error::Decode { .. }
                    | pintle_wal::Error::MissingSegment(_)
                    | pintle_wal::Error::NoSegmentFor(_)
                    | pintle_wal::Error::UnexpectedEof { .. }
                    | pintle_wal::Error::MetadataConflict { .. }
                    | pintle_wal::Error::SnapshotMismatch { .. }
                    | pintle_wal::Error::SnapshotNotFound { .. }
                    | pintle_wal::Error::EntriesMissing { .. }
            ),
            _ => false,
        }
    }

    /// Returns a function that adds the failed operation and its path to an I/O error.
    pub(crate) fn io(what: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::Io { what, path: path.to_owned(), source }
    }

    /// Returns the error for the payload of a caught panic.
    pub(crate) fn from_panic(payload: &dyn Any) -> Self {
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| payload.downcast_ref::<&str>().copied());
        Self::Panic(message.unwrap_or("no message").to_owned())
    }
}
