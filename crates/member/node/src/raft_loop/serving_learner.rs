//! A learner with `--learner-serves-clients`.
//!
//! The guarantee: its clients get exactly the answers, revisions and events that a voter would
//! give. While it is cut off, it answers serializable reads, and refuses at once all that needs a
//! leader. Its data is never older than it reports.
//!
//! Raft forwards the proposals and reads of a learner like those of a follower. But a learner never
//! campaigns, so only this module notices that its leader is gone.

use std::time::Duration;

use tokio::sync::oneshot::{self, error::TryRecvError};

use super::RaftLoop;
use crate::Error;

/// The number of election timeouts without a leader after which the learner counts as cut off.
/// Until then requests wait, because the voters may only be electing another leader.
const CUT_OFF_TIMEOUTS: u32 = 2;

/// The linearizable reads that show the age of the data. Heartbeats do not: they also reach a
/// learner that waits for a snapshot or for its disk.
#[derive(Debug, Default)]
pub(super) struct AgeCheck {
    /// The read in progress, and its start.
    read: Option<(oneshot::Receiver<Result<(), Error>>, Duration)>,
    next_at: Duration,
}

impl RaftLoop {
    /// Forgets a leader that has been silent for an election timeout, as a voter would.
    pub(super) fn forget_silent_leader(&mut self) {
        if self.context.is_serving_learner() && self.has_had_no_contact_for(1) {
            self.parts.raft.forget_leader();
        }
    }

    /// Refuses the waiting requests while this learner is cut off, and else checks its data's age.
    pub(super) fn serve_as_learner(&mut self) {
        if !self.context.limits.learner_serves_clients {
            return;
        }
        let is_learner = self.context.is_serving_learner();
        let is_cut_off = is_learner && self.has_had_no_contact_for(CUT_OFF_TIMEOUTS);
        let status = &self.context.member_status;
        match (status.cut_off.is_set(), is_cut_off) {
            (false, true) => tracing::warn!(
                "this learner hears from no leader, and serves only serializable reads and watches"
            ),
            (true, false) => tracing::info!("this learner hears from a leader again"),
            _ => {}
        }
        status.cut_off.set(is_cut_off);
        if is_learner {
            self.check_age();
        }
        if is_cut_off {
            self.proposals.refuse_held();
            self.pending_reads.refuse_all();
        }
    }

    fn check_age(&mut self) {
        let check = &mut self.age_check;
        if let Some((result, begun)) = &mut check.read {
            match result.try_recv() {
                Err(TryRecvError::Empty) => return,
                Ok(Ok(())) => self.context.member_status.set_current_at(*begun),
                _ => {}
            }
            check.read = None;
        }
        if self.now >= check.next_at && self.parts.raft.status().soft_state.leader.is_some() {
            let (read, result) = oneshot::channel();
            let next_at = self.now + self.options.election_timeout;
            *check = AgeCheck { read: Some((result, self.now)), next_at };
            self.pending_reads.add(&mut vec![read]);
        }
    }
}
