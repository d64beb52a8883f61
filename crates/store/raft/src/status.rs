//! The status of a node.

use crate::error::Fatal;
use crate::tracker::Membership;
use crate::tracker::progress::Progress;
use crate::types::{HardState, LogIndex, NodeId, SoftState};

/// The status of a node. It borrows from the node and allocates nothing.
#[derive(Clone, Copy, Debug)]
pub struct Status<'a> {
    pub id: NodeId,
    pub hard_state: HardState,
    pub soft_state: SoftState,
    /// Last index that was reported as applied.
    pub applied: LogIndex,
    /// Last index that was returned in `Ready::apply`.
    pub applying: LogIndex,
    pub first_index: LogIndex,
    pub last_index: LogIndex,
    pub is_learner: bool,
    /// The target of a leader transfer in progress.
    pub transferee: Option<NodeId>,
    /// The current configuration. While a received snapshot is being installed, it is newer than
    /// the applied state.
    pub config: &'a Membership,
    /// The progress of the members in ascending order of their ids. Only valid on a leader.
    pub progress: &'a [(NodeId, Progress)],
    pub fatal: Option<&'a Fatal>,
}
