//! Error types.

use crate::ready::{AppendTicket, ApplyTicket};
use crate::types::{EntryId, LogIndex, NodeId};
use alloc::string::String;
use core::fmt;

/// An invalid [`crate::Config`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConfigError {
    HeartbeatTickZero,
    ElectionTickNotAboveHeartbeatTick,
    MaxInflightMsgsZero,
    MaxInflightBytesBelowMaxSizePerMsg,
    LeaseBasedReadsWithoutCheckQuorum,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HeartbeatTickZero => "heartbeat tick must be greater than 0",
            Self::ElectionTickNotAboveHeartbeatTick => {
                "election tick must be greater than heartbeat tick"
            }
            Self::MaxInflightMsgsZero => "max inflight messages must be greater than 0",
            Self::MaxInflightBytesBelowMaxSizePerMsg => {
                "max inflight bytes must not be below max message size"
            }
            Self::LeaseBasedReadsWithoutCheckQuorum => {
                "lease-based reads need check-quorum to be enabled"
            }
        })
    }
}

/// An error when starting a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartError {
    Config(ConfigError),
    /// The stored configuration is invalid.
    ConfState(ConfChangeError),
    /// The applied index is after the last log entry, so the log has lost entries, or before the
    /// first one.
    AppliedOutOfRange {
        applied: LogIndex,
        first: LogIndex,
        last: LogIndex,
    },
    /// Bootstrap needs at least one member and an empty log.
    NotBootstrappable,
    Fatal(Fatal),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(error) => write!(f, "invalid raft config: {error}"),
            Self::ConfState(error) => write!(f, "stored conf state is invalid: {error}"),
            Self::AppliedOutOfRange { applied, first, last } => {
                write!(f, "applied index {applied} is outside of the log [{first}, {last}]")
            }
            Self::NotBootstrappable => {
                f.write_str("bootstrap needs at least one member and an empty log")
            }
            Self::Fatal(fatal) => fatal.fmt(f),
        }
    }
}

impl From<Fatal> for StartError {
    fn from(fatal: Fatal) -> Self {
        Self::Fatal(fatal)
    }
}

/// An error when processing a call or a message, which then has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum StepError {
    /// The proposal or read was dropped. It will not take effect and may be retried.
    Dropped(DropReason),
    /// A response from a node that is not a member.
    PeerNotFound(NodeId),
    /// A message for another node.
    WrongRecipient(NodeId),
    /// A message from outside that names this node as its sender.
    LocalMessage,
    /// No leader can have sent this.
    Malformed,
    /// See [`Fatal`].
    Fatal(Fatal),
}

impl fmt::Display for StepError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dropped(reason) => write!(f, "raft proposal dropped: {reason}"),
            Self::PeerNotFound(id) => write!(f, "cannot step response of unknown peer {id}"),
            Self::WrongRecipient(id) => write!(f, "cannot step message for {id}"),
            Self::LocalMessage => f.write_str("cannot step message of this node itself"),
            Self::Malformed => f.write_str("cannot step malformed message"),
            Self::Fatal(fatal) => fatal.fmt(f),
        }
    }
}

impl From<Fatal> for StepError {
    fn from(fatal: Fatal) -> Self {
        Self::Fatal(fatal)
    }
}

/// The reason for dropping a proposal or a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DropReason {
    /// No leader is known.
    NoLeader,
    /// Another member is the leader and forwarding is disabled.
    ForwardingDisabled,
    /// The proposal is bound to a term that this node does not lead.
    OtherTerm,
    /// A leader transfer is in progress.
    Transferring,
    /// The size of uncommitted proposals has reached its limit.
    UncommittedLimit,
    /// This leader is no longer a member.
    Removed,
    /// The number of pending reads has reached its limit.
    TooManyReads,
}

impl fmt::Display for DropReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoLeader => "no leader",
            Self::ForwardingDisabled => "not the leader and forwarding is disabled",
            Self::OtherTerm => "not the leader of the proposal's term",
            Self::Transferring => "leader transfer in progress",
            Self::UncommittedLimit => "too many uncommitted bytes",
            Self::Removed => "removed from the configuration",
            Self::TooManyReads => "too many pending reads",
        })
    }
}

/// The reason for not starting a campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CampaignError {
    AlreadyLeader,
    /// This node is not a voter, or is installing a snapshot.
    NotPromotable,
    /// A committed conf change is not applied yet, so the quorum is not known (etcd #7280).
    ConfChangePending,
    /// The last possible term is reached. Only a faulty peer can cause this.
    LastTerm,
    /// The node has failed, see [`Fatal`].
    Fatal,
}

impl fmt::Display for CampaignError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AlreadyLeader => "already leader",
            Self::NotPromotable => "not promotable to leader",
            Self::ConfChangePending => "committed conf change not applied yet",
            Self::LastTerm => "there is no later term",
            Self::Fatal => "node has failed",
        })
    }
}

/// An impossible or invalid conf change.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ConfChangeError {
    AlreadyJoint,
    NotJoint,
    /// A simple change in a joint configuration.
    SimpleInJoint,
    ZeroVoterJoint,
    RemovedAllVoters,
    MoreThanOneVoterChanged,
    /// The resulting configuration is inconsistent.
    Invariant(&'static str, NodeId),
    /// The restored configuration differs from the stored one.
    NotEquivalent,
}

impl fmt::Display for ConfChangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AlreadyJoint => f.write_str("config is already joint"),
            Self::NotJoint => f.write_str("can't leave a non-joint config"),
            Self::SimpleInJoint => f.write_str("can't apply simple config change in joint config"),
            Self::ZeroVoterJoint => f.write_str("can't make a zero-voter config joint"),
            Self::RemovedAllVoters => f.write_str("removed all voters"),
            Self::MoreThanOneVoterChanged => {
                f.write_str("more than one voter changed without entering joint config")
            }
            Self::Invariant(what, id) => write!(f, "{id} {what}"),
            Self::NotEquivalent => f.write_str("restored config differs from the stored one"),
        }
    }
}

/// An error of a [`crate::Storage`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum StorageError {
    /// The entry was compacted.
    Compacted,
    /// The entry is after the end of the log.
    Unavailable,
    /// No snapshot is available yet. Retry later.
    SnapshotTemporarilyUnavailable,
    /// The existing snapshot is newer.
    SnapshotOutOfDate,
    Other(String),
}

impl fmt::Display for StorageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Compacted => f.write_str("requested index is unavailable due to compaction"),
            Self::Unavailable => f.write_str("requested entry at index is unavailable"),
            Self::SnapshotTemporarilyUnavailable => {
                f.write_str("snapshot is temporarily unavailable")
            }
            Self::SnapshotOutOfDate => {
                f.write_str("requested index is older than the existing snapshot")
            }
            Self::Other(text) => f.write_str(text),
        }
    }
}

/// A failure after which this node cannot take full part in the cluster. It lasts until the process
/// restarts.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Fatal {
    /// Entries that this node once acknowledged are missing, because its disk was wiped or restored
    /// from a backup. The node still follows the leader, so that it can be repaired, but it neither
    /// votes nor campaigns: it may have lost its earlier votes, too (thesis 3.8).
    LogLost { commit: LogIndex, last: LogIndex },
    /// The storage failed.
    Storage(StorageError),
    /// Another member has a different entry at a committed index.
    Corrupt { ours: EntryId, theirs: EntryId },
}

impl Fatal {
    /// Returns whether the node must stop. Otherwise it may follow a leader, see
    /// [`Fatal::LogLost`].
    pub const fn halts(&self) -> bool {
        !matches!(self, Self::LogLost { .. })
    }
}

impl fmt::Display for Fatal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LogLost { commit, last } => write!(
                f,
                "commit index {commit} is beyond the last entry {last}: was the raft log \
                 corrupted, truncated or lost?"
            ),
            Self::Storage(error) => write!(f, "raft storage failed: {error}"),
            Self::Corrupt { ours, theirs } => write!(
                f,
                "committed entry {} has term {} here and term {} at the leader",
                theirs.index, ours.term, theirs.term
            ),
        }
    }
}

impl From<StorageError> for Fatal {
    fn from(error: StorageError) -> Self {
        Self::Storage(error)
    }
}

/// An append or apply was reported done out of order. Nothing has changed. The error returns the
/// ticket.
#[derive(Debug, PartialEq, Eq)]
#[must_use = "the returned ticket must still be reported"]
pub enum OutOfOrder {
    Append { expected: Option<u64>, ticket: AppendTicket },
    Apply { expected: Option<u64>, ticket: ApplyTicket },
}

impl fmt::Display for OutOfOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, expected, number) = match self {
            Self::Append { expected, ticket } => ("append", expected, ticket.number()),
            Self::Apply { expected, ticket } => ("apply", expected, ticket.number()),
        };
        match expected {
            Some(expected) => {
                write!(f, "{what} {number} reported done while {expected} is the oldest")
            }
            None => write!(f, "{what} {number} reported done while none is in progress"),
        }
    }
}

macro_rules! errors {
    ($($name:ty),*) => { $(impl core::error::Error for $name {})* };
}
errors!(
    ConfigError,
    StartError,
    StepError,
    CampaignError,
    ConfChangeError,
    StorageError,
    Fatal,
    OutOfOrder
);
