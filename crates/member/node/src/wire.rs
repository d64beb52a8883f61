//! Conversions between raft's types and the protobuf messages of the log and of other members.

pub(crate) mod member_change;
mod message;
pub(crate) mod version_compat;

use std::sync::Arc;

use bytes::Bytes;
use pintle_proto::etcdserverpb::InternalRaftRequest;
use pintle_proto::{Message as _, raftpb};
use pintle_raft::{
    ConfChange, ConfChangeKind, ConfChangeSingle, ConfChangeTransition, ConfState, Entry,
    EntryBody, EntryId, HardState, LogIndex, NodeId, Term,
};

use crate::Fatal;

pub(crate) use message::{message_from_pb, message_to_pb, snapshot_to_pb};

/// Data of an entry: its bytes in the log and, on the member that proposed it, the decoded request.
/// Also the context of a read index request, and the member list of a snapshot.
#[derive(Debug, Clone, Default)]
pub(crate) struct Payload {
    pub(crate) encoded: Bytes,
    pub(crate) request: Option<Arc<InternalRaftRequest>>,
}

impl pintle_raft::Payload for Payload {
    fn size(&self) -> usize {
        self.encoded.len()
    }
}

impl PartialEq for Payload {
    fn eq(&self, other: &Self) -> bool {
        self.encoded == other.encoded
    }
}

impl From<Bytes> for Payload {
    fn from(encoded: Bytes) -> Self {
        Self { encoded, request: None }
    }
}

/// Returns the type and the data of an entry as they are stored in the log.
pub(crate) fn entry_data(body: &EntryBody<Payload>) -> (raftpb::EntryType, Bytes) {
    match body {
        EntryBody::Empty | EntryBody::RejectedConfChange => {
            (raftpb::EntryType::EntryNormal, Bytes::new())
        }
        EntryBody::Normal(payload) => (raftpb::EntryType::EntryNormal, payload.encoded.clone()),
        EntryBody::ConfChange(change) => conf_change_data(change),
    }
}

/// Converts a conf change to the first version of the message. Of a `ConfChangeV2` only the first
/// change is kept, as the state machine needs no more.
pub(crate) fn conf_change_to_pb(change: &ConfChange<Payload>) -> raftpb::ConfChange {
    let id = match change {
        ConfChange::V1 { id, .. } => *id,
        ConfChange::V2 { .. } | ConfChange::AutoLeave => 0,
    };
    let single = change.changes().first();
    raftpb::ConfChange {
        // The first entries of a cluster have no id. Each member writes them itself, and etcd 3.7
        // omits the field.
        id: (id != 0).then_some(id),
        r#type: single.map(|change| change_type(change.kind)),
        node_id: single.map(|change| change.node.map_or(0, NodeId::get)),
        context: change.context().map(|context| context.encoded.clone()),
    }
}

fn conf_change_data(change: &ConfChange<Payload>) -> (raftpb::EntryType, Bytes) {
    match change {
        ConfChange::V1 { .. } => {
            let encoded = conf_change_to_pb(change).encode_to_vec();
            (raftpb::EntryType::EntryConfChange, encoded.into())
        }
        ConfChange::V2 { transition, changes, context } => {
            let transition = match transition {
                ConfChangeTransition::Auto => 0,
                ConfChangeTransition::JointImplicit => 1,
                ConfChangeTransition::JointExplicit => 2,
            };
            let changes = changes
                .iter()
                .map(|change| raftpb::ConfChangeSingle {
                    r#type: Some(change_type(change.kind)),
                    node_id: Some(change.node.map_or(0, NodeId::get)),
                })
                .collect();
            let context = context.as_ref().map(|context| context.encoded.clone());
            let encoded = raftpb::ConfChangeV2 { transition: Some(transition), changes, context };
            (raftpb::EntryType::EntryConfChangeV2, encoded.encode_to_vec().into())
        }
        ConfChange::AutoLeave => (raftpb::EntryType::EntryConfChangeV2, Bytes::new()),
    }
}

/// Decodes an entry of the log or of a message.
pub(crate) fn entry_from_pb(entry: raftpb::Entry) -> Result<Entry<Payload>, Fatal> {
    let id = EntryId::new(entry.term(), entry.index());
    let data = entry.data.clone().unwrap_or_default();
    let invalid =
        |what: &dyn std::fmt::Display| Fatal::Metadata(format!("entry {}: {what}", entry.index()));
    let body = match raftpb::EntryType::try_from(entry.r#type.unwrap_or_default()) {
        Ok(raftpb::EntryType::EntryNormal) if data.is_empty() => EntryBody::Empty,
        Ok(raftpb::EntryType::EntryNormal) => EntryBody::Normal(Payload::from(data)),
        Ok(raftpb::EntryType::EntryConfChange) => {
            let change = raftpb::ConfChange::decode(data).map_err(|error| invalid(&error))?;
            let single = conf_change_single(change.r#type.unwrap_or_default(), change.node_id())
                .ok_or_else(|| invalid(&"unknown kind of conf change"))?;
            EntryBody::ConfChange(Box::new(ConfChange::V1 {
                id: change.id(),
                change: single,
                context: change.context.map(Payload::from),
            }))
        }
        Ok(raftpb::EntryType::EntryConfChangeV2) => {
            return Err(invalid(&"conf changes of version 2 are never written by etcd"));
        }
        Err(error) => return Err(invalid(&error)),
    };
    Ok(Entry { id, body })
}

fn conf_change_single(kind: i32, node: u64) -> Option<ConfChangeSingle> {
    let kind = match raftpb::ConfChangeType::try_from(kind).ok()? {
        raftpb::ConfChangeType::ConfChangeAddNode => ConfChangeKind::AddNode,
        raftpb::ConfChangeType::ConfChangeRemoveNode => ConfChangeKind::RemoveNode,
        raftpb::ConfChangeType::ConfChangeUpdateNode => ConfChangeKind::UpdateNode,
        raftpb::ConfChangeType::ConfChangeAddLearnerNode => ConfChangeKind::AddLearnerNode,
    };
    Some(ConfChangeSingle::new(kind, NodeId::new(node)))
}

fn change_type(kind: ConfChangeKind) -> i32 {
    (match kind {
        ConfChangeKind::AddNode => raftpb::ConfChangeType::ConfChangeAddNode,
        ConfChangeKind::RemoveNode => raftpb::ConfChangeType::ConfChangeRemoveNode,
        ConfChangeKind::UpdateNode => raftpb::ConfChangeType::ConfChangeUpdateNode,
        ConfChangeKind::AddLearnerNode => raftpb::ConfChangeType::ConfChangeAddLearnerNode,
    }) as i32
}

pub(crate) fn hard_state_from_pb(state: &raftpb::HardState) -> HardState {
    HardState {
        term: Term(state.term()),
        vote: NodeId::new(state.vote()),
        commit: LogIndex(state.commit()),
    }
}

pub(crate) fn hard_state_to_pb(state: HardState) -> raftpb::HardState {
    raftpb::HardState {
        term: Some(state.term.0),
        vote: Some(state.vote.map_or(0, NodeId::get)),
        commit: Some(state.commit.0),
    }
}

pub(crate) fn conf_state_from_pb(state: &raftpb::ConfState) -> ConfState {
    let ids = |ids: &[u64]| ids.iter().copied().filter_map(NodeId::new).collect();
    ConfState {
        voters: ids(&state.voters),
        learners: ids(&state.learners),
        voters_outgoing: ids(&state.voters_outgoing),
        learners_next: ids(&state.learners_next),
        auto_leave: state.auto_leave(),
    }
}

pub(crate) fn conf_state_to_pb(state: &ConfState) -> raftpb::ConfState {
    let ids = |ids: &[NodeId]| ids.iter().map(|id| id.get()).collect();
    raftpb::ConfState {
        voters: ids(&state.voters),
        learners: ids(&state.learners),
        voters_outgoing: ids(&state.voters_outgoing),
        learners_next: ids(&state.learners_next),
        auto_leave: Some(state.auto_leave),
    }
}
