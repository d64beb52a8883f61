//! Messages between members.

use crate::entry::{Entry, EntryBody};
use crate::storage::Snapshot;
use crate::types::{EntryId, LogIndex, NodeId, Term};
use alloc::boxed::Box;
use alloc::vec::Vec;

/// A message between two members. A node also sends its own votes and acknowledgements to itself,
/// which arrive when its append is done.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message<P> {
    /// The sender. In a forwarded `TransferLeader` it is the transfer target.
    pub from: NodeId,
    pub to: NodeId,
    /// The sender's term. Zero in `ReadIndex`. In a `Propose`, the only term in which its entries
    /// may be appended, or zero for any. In a `PreVote`, and in a `PreVoteResp` that grants it, the
    /// term that the candidate would start.
    pub term: Term,
    pub body: Body<P>,
}

/// The message types of etcd, each with its own fields.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Body<P> {
    /// A proposal forwarded to the leader.
    Propose {
        entries: Vec<EntryBody<P>>,
    },
    /// The entries after `prev`, and the leader's commit index.
    Append {
        prev: EntryId,
        entries: Vec<Entry<P>>,
        commit: LogIndex,
    },
    /// If accepted, `index` is the last index that matches the leader's log. If rejected, `index`
    /// is the `prev.index` that did not match, and `reject` is the last entry that may match (term
    /// zero: unknown).
    AppendResp {
        index: LogIndex,
        reject: Option<EntryId>,
    },
    /// `transfer` is set in elections started by a leader transfer, which members accept even while
    /// they receive heartbeats from the leader.
    Vote {
        last: EntryId,
        transfer: bool,
    },
    /// `committed` is the last entry that the sender knows to be committed. It is set when the vote
    /// is refused by a member that is no longer a voter, because the candidate does not know of its
    /// removal. (On the wire it uses the fields for commit index and log term, which etcd ignores
    /// in this message.)
    VoteResp {
        reject: bool,
        committed: Option<EntryId>,
    },
    PreVote {
        last: EntryId,
    },
    PreVoteResp {
        reject: bool,
        committed: Option<EntryId>,
    },
    /// A snapshot of the state machine, in place of entries that the leader has compacted.
    Snapshot {
        snapshot: Box<Snapshot<P>>,
    },
    /// `context` confirms reads. The response returns it unchanged.
    Heartbeat {
        commit: LogIndex,
        context: Option<u64>,
    },
    HeartbeatResp {
        context: Option<u64>,
    },
    /// Asks the leader to transfer its role to `from`.
    TransferLeader,
    /// Tells the transfer target to campaign at once.
    TimeoutNow,
    /// A read forwarded to the leader. With `sender_confirms`, the sender offers to confirm the
    /// leader itself when the response arrives.
    ReadIndex {
        context: P,
        sender_confirms: bool,
    },
    /// `heartbeat_commit` is set if the leader has taken that offer. The response then counts only
    /// if the receiver would confirm a heartbeat with this commit index.
    ReadIndexResp {
        index: LogIndex,
        context: P,
        heartbeat_commit: Option<LogIndex>,
    },
}

impl<P> Body<P> {
    /// Returns whether the message may be sent only after all previous state is on disk.
    ///
    /// This holds for votes and acknowledgements (thesis 3.8): a vote that is lost in a crash could
    /// be given twice, and an entry that was counted and then lost was not replicated. Unlike in
    /// etcd-io/raft it also holds for `Vote` itself: a candidate that crashes before its term is on
    /// disk restarts in the old term, campaigns in the *same* term again with another log, and
    /// could get votes both times.
    ///
    /// Rejections also wait: they may depend on state that is not on disk yet, and they are rare.
    pub const fn waits_for_append(&self) -> bool {
        matches!(
            self,
            Self::AppendResp { .. }
                | Self::VoteResp { .. }
                | Self::PreVoteResp { .. }
                | Self::Vote { .. }
        )
    }

    /// Returns whether only a known member may send this message.
    pub(crate) const fn is_response(&self) -> bool {
        matches!(
            self,
            Self::AppendResp { .. }
                | Self::VoteResp { .. }
                | Self::PreVoteResp { .. }
                | Self::HeartbeatResp { .. }
                | Self::ReadIndexResp { .. }
        )
    }

    /// Returns whether only the leader of the message's term can have sent it.
    pub(crate) const fn is_from_leader(&self) -> bool {
        matches!(self, Self::Append { .. } | Self::Heartbeat { .. } | Self::Snapshot { .. })
    }

    /// Returns whether the term of the message says nothing about the term of its sender.
    pub(crate) const fn lacks_sender_term(&self) -> bool {
        matches!(self, Self::Propose { .. } | Self::ReadIndex { .. })
    }

    /// Returns etcd's name of the message type.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Propose { .. } => "MsgProp",
            Self::Append { .. } => "MsgApp",
            Self::AppendResp { .. } => "MsgAppResp",
            Self::Vote { .. } => "MsgVote",
            Self::VoteResp { .. } => "MsgVoteResp",
            Self::PreVote { .. } => "MsgPreVote",
            Self::PreVoteResp { .. } => "MsgPreVoteResp",
            Self::Snapshot { .. } => "MsgSnap",
            Self::Heartbeat { .. } => "MsgHeartbeat",
            Self::HeartbeatResp { .. } => "MsgHeartbeatResp",
            Self::TransferLeader => "MsgTransferLeader",
            Self::TimeoutNow => "MsgTimeoutNow",
            Self::ReadIndex { .. } => "MsgReadIndex",
            Self::ReadIndexResp { .. } => "MsgReadIndexResp",
        }
    }
}

impl<P> Message<P> {
    /// Returns whether this message acknowledges all entries that `other` acknowledges.
    pub(crate) fn acknowledges_at_least(&self, other: &Self) -> bool {
        match (&self.body, &other.body) {
            (
                Body::AppendResp { index, reject: None },
                Body::AppendResp { index: earlier, reject: None },
            ) => index >= earlier && (self.to, self.term) == (other.to, other.term),
            _ => false,
        }
    }

    /// Returns whether the message could come from a correct sender: its term can be reached, and
    /// the entries of an append are consecutive, with terms that neither decrease nor exceed the
    /// leader's. etcd-io/raft trusts the sender here. Without this check a faulty peer could cause
    /// a panic.
    pub(crate) fn is_well_formed(&self) -> bool {
        if self.term == Term::MAX {
            return false;
        }
        match &self.body {
            Body::Append { prev, entries, .. } => {
                let mut last = *prev;
                for entry in entries {
                    if entry.id.term < last.term || entry.id.index != last.index.next() {
                        return false;
                    }
                    last = entry.id;
                }
                self.is_valid_entry_id(last)
            }
            Body::Snapshot { snapshot } => self.is_valid_entry_id(snapshot.meta.id),
            _ => true,
        }
    }

    /// Returns whether the leader of this message's term can have such an entry. Indexes above half
    /// of the `u64` range are refused, so that index arithmetic never overflows.
    fn is_valid_entry_id(&self, id: EntryId) -> bool {
        id.term <= self.term && id.index.0 <= u64::MAX / 2
    }
}
