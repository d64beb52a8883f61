//! Events for the TLA+ specification of etcd-io/raft, which can check whether it allows a recorded
//! run.
//!
//! Names and times of the events are those of etcd-io/raft (`state_trace.go`, build tag
//! `with_tla`). This module only records them; `raft-script --trace` writes them as JSON. With
//! tracing off, each event costs one branch.
//!
//! The specification has no pre-vote, and assumes that the contents of a `Ready` are on disk at
//! once. So only traces of nodes without pre-vote and of synchronous drivers can be checked.

use crate::conf_change::ConfChangeSingle;
use crate::entry::{EntryBody, Payload};
use crate::message::{Body, Message};
use crate::quorum::joint::JointConfig;
use crate::raft::Raft;
use crate::storage::Storage;
use crate::types::{HardState, LogIndex, NodeId, NodeSet, StateRole};
use alloc::vec::Vec;

/// An event with the state of the node at that time.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TraceEvent<P> {
    pub kind: TraceKind<P>,
    pub node: NodeId,
    pub hard_state: HardState,
    pub role: StateRole,
    pub last_index: LogIndex,
    pub voters: JointConfig,
}

/// The kind of an event.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TraceKind<P> {
    /// The node starts. After a restart this is the restored state. A new node has no state, and an
    /// `ApplyConfChange` with its first configuration follows.
    InitState,
    BecomeFollower,
    BecomeCandidate,
    BecomeLeader,
    /// A leader has tried to advance its commit index.
    Commit,
    /// A leader appends an entry other than a conf change.
    Replicate,
    /// A leader appends a conf change.
    ChangeConf(Vec<ConfChangeSingle>),
    /// A conf change is applied. These are the incoming voters.
    ApplyConfChange(NodeSet),
    /// The results of all earlier events are returned in a `Ready`, to be stored and sent.
    Ready,
    /// A message is queued; it may have to wait for an append. `own` is set for an append: the
    /// sender's own `match` and `next`.
    Send {
        message: Message<P>,
        own: Option<(LogIndex, LogIndex)>,
    },
    Receive(Message<P>),
}

impl<P> TraceKind<P> {
    /// Returns etcd's name of the event. `None` for messages that the specification does not have.
    pub fn name(&self) -> Option<&'static str> {
        let of_message = |message: &Message<P>, names: [&'static str; 4]| {
            Some(match message.body {
                Body::Append { .. } | Body::Heartbeat { .. } | Body::Snapshot { .. } => names[0],
                Body::AppendResp { .. } | Body::HeartbeatResp { .. } => names[1],
                Body::Vote { .. } => names[2],
                Body::VoteResp { .. } => names[3],
                _ => return None,
            })
        };
        match self {
            Self::InitState => Some("InitState"),
            Self::BecomeFollower => Some("BecomeFollower"),
            Self::BecomeCandidate => Some("BecomeCandidate"),
            Self::BecomeLeader => Some("BecomeLeader"),
            Self::Commit => Some("Commit"),
            Self::Replicate => Some("Replicate"),
            Self::ChangeConf(_) => Some("ChangeConf"),
            Self::ApplyConfChange(_) => Some("ApplyConfChange"),
            Self::Ready => Some("Ready"),
            Self::Send { message, .. } => of_message(
                message,
                [
                    "SendAppendEntriesRequest",
                    "SendAppendEntriesResponse",
                    "SendRequestVoteRequest",
                    "SendRequestVoteResponse",
                ],
            ),
            Self::Receive(message) => of_message(
                message,
                [
                    "ReceiveAppendEntriesRequest",
                    "ReceiveAppendEntriesResponse",
                    "ReceiveRequestVoteRequest",
                    "ReceiveRequestVoteResponse",
                ],
            ),
        }
    }
}

impl<P: Payload, S: Storage<P>> Raft<P, S> {
    /// Records an event if tracing is on.
    pub(crate) fn trace(&mut self, kind: impl FnOnce(&Self) -> TraceKind<P>) {
        if self.trace.is_none() {
            return;
        }
        let event = TraceEvent {
            kind: kind(self),
            node: self.id,
            hard_state: self.hard_state(),
            role: self.role,
            last_index: self.log.last_index(),
            voters: self.tracker.config.voters.clone(),
        };
        if let Some(trace) = &mut self.trace
            && event.kind.name().is_some()
        {
            trace.push(event);
        }
    }

    /// Records the start of a node. For the specification, a new node starts without members and
    /// gets them by a conf change.
    pub(crate) fn trace_start(&mut self) {
        let new = self.hard_state().term == crate::types::Term::ZERO
            && self.log.last_index() == LogIndex::ZERO;
        if !new {
            self.trace(|_| TraceKind::InitState);
            return;
        }
        let members = core::mem::take(&mut self.tracker.config.voters);
        self.trace(|_| TraceKind::InitState);
        self.trace(|_| TraceKind::ApplyConfChange(members.incoming.clone()));
        self.tracker.config.voters = members;
        self.trace(|_| TraceKind::BecomeFollower);
    }

    pub(crate) fn trace_send(&mut self, message: &Message<P>) {
        self.trace(|raft| {
            let own = match message.body {
                Body::Append { .. } => {
                    raft.tracker.peers.get(raft.id).map(|own| (own.matched(), own.next()))
                }
                _ => None,
            };
            TraceKind::Send { message: message.clone(), own }
        });
    }

    pub(crate) fn trace_append(&mut self, body: &EntryBody<P>) {
        if !body.is_conf_change() {
            self.trace(|_| TraceKind::Replicate);
        }
    }
}
