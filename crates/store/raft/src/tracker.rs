//! The current configuration, the progress of each member, and votes.

pub(crate) mod inflights;
pub(crate) mod progress;

use crate::conf_change::ConfState;
use crate::quorum::VoteResult;
use crate::quorum::joint::JointConfig;
use crate::types::{LogIndex, NodeId, NodeSet};
use alloc::vec::Vec;
use core::fmt;
use progress::Progress;

/// The current configuration.
///
/// Learners and voters never overlap, not even with the outgoing voters of a joint configuration: a
/// member in either set of voters votes, and a learner does not. A voter that is demoted through a
/// joint configuration is therefore in `learners_next` until the joint configuration is left.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Membership {
    pub voters: JointConfig,
    pub learners: NodeSet,
    pub learners_next: NodeSet,
    /// Set if the leader leaves the joint configuration automatically.
    pub auto_leave: bool,
}

impl Membership {
    pub fn is_joint(&self) -> bool {
        self.voters.is_joint()
    }

    pub fn conf_state(&self) -> ConfState {
        ConfState {
            voters: self.voters.incoming.as_slice().to_vec(),
            learners: self.learners.as_slice().to_vec(),
            voters_outgoing: self.voters.outgoing.as_slice().to_vec(),
            learners_next: self.learners_next.as_slice().to_vec(),
            auto_leave: self.auto_leave,
        }
    }
}

/// `voters=(1 2)&&(1 2 3) learners=(4) autoleave`
impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "voters={}", self.voters)?;
        if !self.learners.is_empty() {
            write!(f, " learners={}", self.learners)?;
        }
        if !self.learners_next.is_empty() {
            write!(f, " learners_next={}", self.learners_next)?;
        }
        if self.auto_leave {
            f.write_str(" autoleave")?;
        }
        Ok(())
    }
}

/// The progress of all members in ascending order of their ids. A sorted vector, since clusters are
/// small and the order must be deterministic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ProgressMap(Vec<(NodeId, Progress)>);

impl ProgressMap {
    pub(crate) fn position(&self, id: NodeId) -> Option<usize> {
        self.0.binary_search_by_key(&id, |(id, _)| *id).ok()
    }

    pub(crate) fn get(&self, id: NodeId) -> Option<&Progress> {
        self.position(id).map(|at| &self.0[at].1)
    }

    pub(crate) fn get_mut(&mut self, id: NodeId) -> Option<&mut Progress> {
        self.position(id).map(|at| &mut self.0[at].1)
    }

    pub(crate) fn insert(&mut self, id: NodeId, progress: Progress) {
        match self.0.binary_search_by_key(&id, |(id, _)| *id) {
            Ok(at) => self.0[at].1 = progress,
            Err(at) => self.0.insert(at, (id, progress)),
        }
    }

    pub(crate) fn remove(&mut self, id: NodeId) {
        if let Some(at) = self.position(id) {
            self.0.remove(at);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns a member by its position, for loops that also use the rest of the node.
    pub(crate) fn at(&mut self, at: usize) -> (NodeId, &mut Progress) {
        let (id, progress) = &mut self.0[at];
        (*id, progress)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (NodeId, &mut Progress)> {
        self.0.iter_mut().map(|(id, progress)| (*id, progress))
    }

    pub(crate) fn as_slice(&self) -> &[(NodeId, Progress)] {
        &self.0
    }
}

/// The current configuration, the progress of its members, and the votes of an election.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Tracker {
    pub(crate) config: Membership,
    pub(crate) peers: ProgressMap,
    votes: Vec<(NodeId, bool)>,
    pub(crate) limits: InflightLimits,
}

/// The limits for messages in flight to one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct InflightLimits {
    pub(crate) messages: usize,
    pub(crate) bytes: u64,
}

impl Tracker {
    pub(crate) fn new(limits: InflightLimits) -> Self {
        Self {
            config: Membership::default(),
            peers: ProgressMap::default(),
            votes: Vec::new(),
            limits,
        }
    }

    /// Returns whether `id` is the only voter. It is not sufficient to count the voters: a removed
    /// leader may also see one voter, which is another member.
    pub(crate) fn is_sole_voter(&self, id: NodeId) -> bool {
        !self.config.is_joint() && self.config.voters.incoming.as_slice() == [id]
    }

    /// Returns whether these members are a quorum.
    pub(crate) fn is_quorum(&self, ids: &[NodeId]) -> bool {
        self.config.voters.vote_result(&|id: NodeId| Some(ids.contains(&id))) == VoteResult::Won
    }

    /// Returns the largest index that a quorum has acknowledged.
    pub(crate) fn committed(&self) -> LogIndex {
        self.config.voters.committed_index(&|id: NodeId| self.peers.get(id).map(Progress::matched))
    }

    /// Returns whether a quorum has responded since `recent_active` was last cleared.
    pub(crate) fn quorum_active(&self) -> bool {
        let active = |id: NodeId| self.peers.get(id).map(Progress::recent_active);
        self.config.voters.vote_result(&active) == VoteResult::Won
    }

    pub(crate) fn reset_votes(&mut self) {
        self.votes.clear();
    }

    /// Records a member's vote. Only its first vote counts.
    pub(crate) fn record_vote(&mut self, id: NodeId, granted: bool) {
        if !self.votes.iter().any(|(voter, _)| *voter == id) {
            self.votes.push((id, granted));
        }
    }

    pub(crate) fn vote_result(&self) -> VoteResult {
        let vote = |id: NodeId| self.votes.iter().find(|(voter, _)| *voter == id).map(|(_, v)| *v);
        self.config.voters.vote_result(&vote)
    }
}
