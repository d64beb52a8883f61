//! Conf changes and the `ConfState`.

use crate::entry::{Payload, varint_size};
use crate::types::NodeId;
use alloc::vec::Vec;
use core::fmt;

/// A conf change in one of the forms of etcd's log.
///
/// It is decoded before it is proposed. This crate decodes no bytes, so an invalid encoding cannot
/// stop it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ConfChange<P> {
    /// etcd's `ConfChange`: a single change, applied in one step. etcd's server proposes only
    /// these.
    V1 {
        /// The request id of the proposer. This crate does not use it.
        id: u64,
        change: ConfChangeSingle,
        context: Option<P>,
    },
    /// etcd's `ConfChangeV2`: any number of changes, through a joint configuration if necessary.
    V2 {
        transition: ConfChangeTransition,
        changes: Vec<ConfChangeSingle>,
        /// Data for the application.
        context: Option<P>,
    },
    /// Leaves a joint configuration that was entered with an automatic transition. The leader
    /// proposes it. In the log it is a V2 change without data, so its size is zero and no size
    /// limit rejects it.
    AutoLeave,
}

/// The change of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ConfChangeSingle {
    pub kind: ConfChangeKind,
    /// `None` if the application has cancelled the change, as etcd's server does when it rejects a
    /// change while applying it. It is then skipped.
    pub node: Option<NodeId>,
}

impl ConfChangeSingle {
    pub const fn new(kind: ConfChangeKind, node: Option<NodeId>) -> Self {
        Self { kind, node }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConfChangeKind {
    /// Adds a voter or promotes a learner.
    AddNode,
    RemoveNode,
    /// Changes only application data, such as URLs.
    UpdateNode,
    /// Adds a learner or demotes a voter.
    AddLearnerNode,
}

impl fmt::Display for ConfChangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AddNode => "ConfChangeAddNode",
            Self::RemoveNode => "ConfChangeRemoveNode",
            Self::UpdateNode => "ConfChangeUpdateNode",
            Self::AddLearnerNode => "ConfChangeAddLearnerNode",
        })
    }
}

/// The way in which a V2 change is applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum ConfChangeTransition {
    /// A single change is applied in one step. Several changes go through a joint configuration
    /// that the leader leaves automatically.
    #[default]
    Auto,
    /// Through a joint configuration that the leader leaves automatically.
    JointImplicit,
    /// Through a joint configuration that stays until the application proposes to leave it.
    JointExplicit,
}

impl fmt::Display for ConfChangeTransition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Auto => "ConfChangeTransitionAuto",
            Self::JointImplicit => "ConfChangeTransitionJointImplicit",
            Self::JointExplicit => "ConfChangeTransitionJointExplicit",
        })
    }
}

/// The way in which a change alters the configuration. It is determined in one place, for both the
/// check when a change is proposed and its application. With two definitions, as in etcd-io/raft, a
/// change could be accepted as "leave" and applied as "enter", which would stop every replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeMethod {
    Simple,
    EnterJoint { auto_leave: bool },
    LeaveJoint,
}

impl<P> ConfChange<P> {
    /// Creates a V1 change without id and context.
    pub const fn v1(kind: ConfChangeKind, node: Option<NodeId>) -> Self {
        Self::V1 { id: 0, change: ConfChangeSingle { kind, node }, context: None }
    }

    /// Creates a V2 change without context.
    pub const fn v2(transition: ConfChangeTransition, changes: Vec<ConfChangeSingle>) -> Self {
        Self::V2 { transition, changes, context: None }
    }

    /// Creates the V2 change with which an application leaves a joint configuration.
    pub const fn leave_joint() -> Self {
        Self::v2(ConfChangeTransition::Auto, Vec::new())
    }

    pub fn changes(&self) -> &[ConfChangeSingle] {
        match self {
            Self::V1 { change, .. } => core::slice::from_ref(change),
            Self::V2 { changes, .. } => changes,
            Self::AutoLeave => &[],
        }
    }

    pub fn transition(&self) -> ConfChangeTransition {
        match self {
            Self::V2 { transition, .. } => *transition,
            Self::V1 { .. } | Self::AutoLeave => ConfChangeTransition::Auto,
        }
    }

    pub fn context(&self) -> Option<&P> {
        match self {
            Self::V1 { context, .. } | Self::V2 { context, .. } => context.as_ref(),
            Self::AutoLeave => None,
        }
    }

    pub(crate) fn method(&self) -> ChangeMethod {
        match (self.transition(), self.changes().len()) {
            (ConfChangeTransition::Auto, 0) => ChangeMethod::LeaveJoint,
            (ConfChangeTransition::Auto, 1) => ChangeMethod::Simple,
            (ConfChangeTransition::JointExplicit, _) => {
                ChangeMethod::EnterJoint { auto_leave: false }
            }
            (ConfChangeTransition::Auto | ConfChangeTransition::JointImplicit, _) => {
                ChangeMethod::EnterJoint { auto_leave: true }
            }
        }
    }
}

impl<P: Payload> ConfChange<P> {
    /// Returns the size in etcd's encoding, or `None` if the entry has no data.
    pub(crate) fn encoded_size(&self) -> Option<u64> {
        let node_size = |node: Option<NodeId>| 1 + varint_size(node.map_or(0, NodeId::get));
        let context_size = |context: &Option<P>| {
            context.as_ref().map_or(0, |c| {
                let len = c.size() as u64;
                1 + varint_size(len) + len
            })
        };
        match self {
            Self::V1 { id, change, context } => {
                let id = if *id == 0 { 0 } else { 1 + varint_size(*id) };
                Some(id + 2 + node_size(change.node) + context_size(context))
            }
            Self::V2 { changes, context, .. } => {
                let changes = changes.iter().map(|c| 2 + 2 + node_size(c.node)).sum::<u64>();
                Some(2 + changes + context_size(context))
            }
            Self::AutoLeave => None,
        }
    }
}

/// The configuration as it is stored in snapshots and returned to the application when a change is
/// applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ConfState {
    /// The voters. In a joint configuration those of the incoming majority.
    pub voters: Vec<NodeId>,
    pub learners: Vec<NodeId>,
    /// The voters of the outgoing majority. Empty if the configuration is not joint.
    pub voters_outgoing: Vec<NodeId>,
    /// Outgoing voters that become learners when the joint configuration is left.
    pub learners_next: Vec<NodeId>,
    /// Set if the leader leaves the joint configuration automatically.
    pub auto_leave: bool,
}

impl ConfState {
    /// Returns whether both describe the same configuration, ignoring order and duplicates.
    pub fn equivalent(&self, other: &Self) -> bool {
        let same = |a: &[NodeId], b: &[NodeId]| {
            a.iter().all(|id| b.contains(id)) && b.iter().all(|id| a.contains(id))
        };
        same(&self.voters, &other.voters)
            && same(&self.learners, &other.learners)
            && same(&self.voters_outgoing, &other.voters_outgoing)
            && same(&self.learners_next, &other.learners_next)
            && self.auto_leave == other.auto_leave
    }

    /// Returns whether the member is a voter or learner. Members of `learners_next` are in
    /// `voters_outgoing`, too.
    pub fn contains(&self, id: NodeId) -> bool {
        self.voters.contains(&id)
            || self.learners.contains(&id)
            || self.voters_outgoing.contains(&id)
    }
}
