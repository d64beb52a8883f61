//! Elections: campaigning and voting.

use super::Raft;
use crate::entry::{EntryBody, Payload};
use crate::error::{CampaignError, DropReason, Fatal, StepError};
use crate::message::{Body, Message};
use crate::quorum::VoteResult;
use crate::storage::Storage;
use crate::trace::TraceKind;
use crate::types::{EntryId, NodeId, StateRole, Term};

/// The kinds of campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Campaign {
    /// A pre-vote: checks whether an election could be won (thesis 9.6).
    PreElection,
    Election,
    /// An election for a leader transfer: without a pre-vote, and accepted by members that receive
    /// heartbeats from the leader.
    Transfer,
}

impl<P: Payload, S: Storage<P>> Raft<P, S> {
    /// Returns whether this node can become leader: it is a voter and no snapshot is being
    /// installed.
    pub(crate) fn is_promotable(&self) -> bool {
        self.fatal.is_none()
            && self.tracker.peers.get(self.id).is_some_and(|own| !own.is_learner())
            && self.log.unstable.snapshot().is_none()
    }

    pub(super) fn start_campaign(&mut self, kind: Campaign) -> Result<(), CampaignError> {
        if self.fatal.is_some() {
            return Err(CampaignError::Fatal);
        }
        if self.role == StateRole::Leader {
            return Err(CampaignError::AlreadyLeader);
        }
        if !self.is_promotable() {
            return Err(CampaignError::NotPromotable);
        }
        if self.term.next() == Term::MAX {
            return Err(CampaignError::LastTerm);
        }
        // Between commit and apply of a conf change, members may use different quorums (etcd
        // #7280). This also applies to transfers.
        let unapplied = self.log.has_unapplied_conf_change();
        match self.record_failure(unapplied) {
            Some(false) => {}
            Some(true) => return Err(CampaignError::ConfChangePending),
            None => return Err(CampaignError::Fatal),
        }
        let asked = self.request_votes(kind);
        self.record_failure(asked).ok_or(CampaignError::Fatal)
    }

    fn request_votes(&mut self, kind: Campaign) -> Result<(), Fatal> {
        let last = self.log.last_id()?;
        let term = match kind {
            Campaign::PreElection => {
                self.become_pre_candidate();
                self.term.next()
            }
            Campaign::Election | Campaign::Transfer => {
                self.become_candidate();
                self.term
            }
        };
        let pre = kind == Campaign::PreElection;
        for id in self.tracker.config.voters.ids().iter() {
            let body = match (pre, id == self.id) {
                // Our own vote counts only after it is on disk.
                (true, true) => Body::PreVoteResp { reject: false, committed: None },
                (false, true) => Body::VoteResp { reject: false, committed: None },
                (true, false) => Body::PreVote { last },
                (false, false) => Body::Vote { last, transfer: kind == Campaign::Transfer },
            };
            self.send_with_term(term, id, body);
        }
        Ok(())
    }

    fn become_candidate(&mut self) {
        self.reset(self.term.next());
        self.vote = Some(self.id);
        self.role = StateRole::Candidate;
        self.trace(|_| TraceKind::BecomeCandidate);
    }

    /// Keeps term and vote, since no election has started. The leader and earlier votes must be
    /// cleared, otherwise no election could succeed with check-quorum (etcd #9586, #10355).
    fn become_pre_candidate(&mut self) {
        self.tracker.reset_votes();
        self.leader = None;
        self.role = StateRole::PreCandidate;
    }

    fn become_leader(&mut self) -> Result<(), Fatal> {
        assert_eq!(self.role, StateRole::Candidate, "only an election makes a leader");
        assert_eq!(self.vote, Some(self.id), "a leader has voted for no other member");
        self.reset(self.term);
        self.leader = Some(self.id);
        self.role = StateRole::Leader;
        let last = self.log.last_index();
        if let Some(own) = self.tracker.peers.get_mut(self.id) {
            own.become_replicate();
            own.set_recent_active(true);
        }
        // The uncommitted entries may contain a conf change. Searching for it could be slow, so new
        // ones are rejected until all of these entries are applied.
        self.pending_conf_index = last;
        self.trace(|_| TraceKind::BecomeLeader);
        // An entry of its own term, which the leader needs to commit entries of earlier terms
        // (paper 5.4.2) and to learn the commit index (paper 8). It has size zero, so no limit
        // rejects it.
        self.append_entries([EntryBody::Empty]);
        self.broadcast_append()
    }

    /// Handles a vote or pre-vote request.
    pub(super) fn handle_vote(
        &mut self,
        from: NodeId,
        term: Term,
        last: EntryId,
        pre: bool,
    ) -> Result<(), StepError> {
        if self.fatal.is_some() {
            // Earlier votes of this node may be lost with the log, and a new vote could contradict
            // them.
            return Ok(());
        }
        assert!(pre || term == self.term, "a vote is given in the current term");
        // A repeated vote, a first vote while there is no leader, or a pre-vote for a later term.
        let can_vote = self.vote == Some(from)
            || (self.vote.is_none() && self.leader.is_none())
            || (pre && term > self.term);
        // Learners also vote when asked: a promoted learner may be needed for the quorum before it
        // knows of its promotion. A candidate that is not a voter in the latest configuration
        // cannot win anyway.
        let granted = can_vote && self.log.is_up_to_date(last)?;
        // A granted vote carries the requested term: for a pre-vote our own term is older, and the
        // candidate would ignore the response. A refusal carries our term, so that a candidate with
        // an older term learns it.
        let answer_term = if granted { term } else { self.term };
        let reject = !granted;
        let committed = if reject { self.committed_for_stale_voters() } else { None };
        let body = match pre {
            true => Body::PreVoteResp { reject, committed },
            false => Body::VoteResp { reject, committed },
        };
        self.send_with_term(answer_term, from, body);
        if granted && !pre {
            // Only a vote, not a pre-vote, resets the election timer.
            self.election_elapsed = 0;
            self.vote = Some(from);
        }
        Ok(())
    }

    /// Returns the last committed entry if this node is not a voter, for members that still ask for
    /// its vote.
    ///
    /// Example: leader 1 removes itself from {1, 2}, and its last message to member 2 is lost.
    /// Member 2 does not know that the removal is committed, so it needs the vote of member 1.
    /// Member 1 may have the longer log and refuse forever. The commit index in the refusal lets
    /// member 2 apply the removal, and then it needs no other vote.
    pub(super) fn committed_for_stale_voters(&self) -> Option<EntryId> {
        if self.tracker.config.voters.contains(self.id) {
            return None;
        }
        let index = self.log.committed();
        let term = self.log.term(index).ok().flatten()?;
        Some(EntryId { term, index })
    }

    pub(super) fn step_candidate(&mut self, message: Message<P>) -> Result<(), StepError> {
        match message.body {
            Body::Propose { .. } => Err(StepError::Dropped(DropReason::NoLeader)),
            Body::ReadIndex { .. } => Err(StepError::Dropped(DropReason::NoLeader)),
            // Another member has won the election of this term.
            ref body if body.is_from_leader() => {
                self.become_follower(message.term, Some(message.from));
                self.step_follower(message)
            }
            // Responses to the pre-vote may arrive during the election, in the same term. They are
            // not votes.
            Body::VoteResp { reject, .. } if self.role == StateRole::Candidate => {
                self.handle_vote_response(message.from, !reject)
            }
            Body::PreVoteResp { reject, .. } if self.role == StateRole::PreCandidate => {
                self.handle_vote_response(message.from, !reject)
            }
            _ => Ok(()),
        }
    }

    fn handle_vote_response(&mut self, from: NodeId, granted: bool) -> Result<(), StepError> {
        self.tracker.record_vote(from, granted);
        match self.tracker.vote_result() {
            VoteResult::Won if self.role == StateRole::PreCandidate => {
                self.request_votes(Campaign::Election)?;
            }
            VoteResult::Won => self.become_leader()?,
            // A refused pre-vote may have carried a later term, which this node has already
            // adopted.
            VoteResult::Lost => self.become_follower(self.term, None),
            VoteResult::Pending => {}
        }
        Ok(())
    }
}
