//! Leader transfer (thesis 3.10).

use super::Raft;
use crate::entry::Payload;
use crate::error::StepError;
use crate::message::{Body, Message};
use crate::storage::Storage;
use crate::types::{NodeId, StateRole, Term};

impl<P: Payload, S: Storage<P>> Raft<P, S> {
    /// Starts a transfer to `to`. A follower forwards the request to the leader.
    pub(crate) fn transfer_leader(&mut self, to: NodeId) {
        match (self.role, self.leader) {
            (StateRole::Leader, _) => {
                let started = self.handle_transfer(to);
                if let Err(StepError::Fatal(fatal)) = started {
                    self.fail(fatal);
                }
            }
            (StateRole::Follower, Some(leader)) => {
                let body = Body::TransferLeader;
                self.messages.push(Message { from: to, to: leader, term: self.term, body });
            }
            // No leader is known. The request is dropped, like a lost message.
            (StateRole::Follower | StateRole::PreCandidate | StateRole::Candidate, _) => {}
        }
    }

    pub(super) fn handle_transfer(&mut self, to: NodeId) -> Result<(), StepError> {
        let last = self.log.last_index();
        let Some(progress) = self.tracker.peers.get(to) else { return Ok(()) };
        if progress.is_learner() || self.transferee == Some(to) {
            return Ok(());
        }
        // A new target replaces the previous one.
        self.transferee = None;
        if to == self.id {
            return Ok(());
        }
        // The transfer has one election timeout to complete.
        self.election_elapsed = 0;
        self.transferee = Some(to);
        if progress.matched() == last {
            self.send_timeout_now(to);
        } else {
            self.send_append_to(to)?;
        }
        Ok(())
    }

    /// Completes the transfer when the target has all entries. Proposals are dropped during a
    /// transfer, so it stays up to date.
    pub(super) fn finish_transfer_if_caught_up(&mut self, from: NodeId) {
        let last = self.log.last_index();
        if self.transferee == Some(from)
            && self.tracker.peers.get(from).is_some_and(|progress| progress.matched() == last)
        {
            self.send_timeout_now(from);
        }
    }

    fn send_timeout_now(&mut self, to: NodeId) {
        debug_assert_ne!(self.term, Term::ZERO, "a leader has a term");
        self.revoke_read_lease();
        self.send(to, Body::TimeoutNow);
    }
}
