//! The follower role.

use super::Raft;
use super::election::Campaign;
use crate::config::limit;
use crate::entry::{Entry, EntryBody, Payload};
use crate::error::{DropReason, Fatal, StepError};
use crate::message::{Body, Message};
use crate::read_only::{ReadOnlyOption, ReadState};
use crate::storage::Storage;
use crate::types::{EntryId, LogIndex, NodeId, StateRole};
use alloc::vec::Vec;

/// Largest number of forwarded proposals in one message.
const MAX_FORWARDED: usize = 64;
/// Largest number of committed entries that a follower asks for again.
pub const MAX_OVERLAP: u64 = 16;

impl<P: Payload, S: Storage<P>> Raft<P, S> {
    pub(super) fn step_follower(&mut self, message: Message<P>) -> Result<(), StepError> {
        let from = message.from;
        if message.body.is_from_leader() {
            // The leader is alive, even if the message is rejected below (redpanda #30817).
            self.election_elapsed = 0;
            self.leader = Some(from);
            self.forgotten = None;
        }
        match message.body {
            Body::Append { prev, entries, commit } => {
                self.handle_append(from, prev, entries, commit)
            }
            Body::Heartbeat { commit, context } => self.handle_heartbeat(from, commit, context),
            Body::Snapshot { snapshot } => self.handle_snapshot(from, *snapshot),
            Body::Propose { .. } => self.forward_proposal(message),
            Body::ReadIndex { .. } => match self.leader {
                Some(_) => self.forward(message),
                None => Err(StepError::Dropped(DropReason::NoLeader)),
            },
            Body::TransferLeader => match self.leader {
                Some(_) => self.forward(message),
                None => Ok(()),
            },
            Body::TimeoutNow => {
                // Without a pre-vote: the leader has requested this election.
                let _ = self.start_campaign(Campaign::Transfer);
                Ok(())
            }
            Body::ReadIndexResp { index, context, heartbeat_commit } => {
                let is_confirmed = match heartbeat_commit {
                    Some(commit) => self.confirms_leader(commit)?,
                    None => true,
                };
                self.read_states.extend(is_confirmed.then_some(ReadState { index, context }));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Forwards a proposal of this or of another member to the leader.
    pub(crate) fn forward_proposal(&mut self, message: Message<P>) -> Result<(), StepError> {
        match (self.leader, self.config.disable_proposal_forwarding) {
            (None, _) => Err(StepError::Dropped(DropReason::NoLeader)),
            (Some(_), true) => Err(StepError::Dropped(DropReason::ForwardingDisabled)),
            (Some(_), false) => self.forward(message),
        }
    }

    /// Forwards a request to the leader.
    fn forward(&mut self, mut message: Message<P>) -> Result<(), StepError> {
        let Some(leader) = self.leader else { return Ok(()) };
        // Never forward to this node itself.
        if leader == self.id {
            return Ok(());
        }
        if let Body::Propose { entries } = &mut message.body
            && let Some(Message { from, to, term, body: Body::Propose { entries: queued } }) =
                self.messages.last_mut()
            && (*from, *to, *term) == (message.from, leader, message.term)
            && fits_into_one_message(queued, entries, limit(self.config.max_size_per_msg))
        {
            queued.append(entries);
            return Ok(());
        }
        let term = if message.body.lacks_sender_term() { message.term } else { self.term };
        self.queue_message(Message { to: leader, term, ..message });
        Ok(())
    }

    fn handle_append(
        &mut self,
        from: NodeId,
        prev: EntryId,
        entries: Vec<Entry<P>>,
        commit: LogIndex,
    ) -> Result<(), StepError> {
        assert_eq!(self.role, StateRole::Follower, "a leader never replaces its entries");
        let committed = self.log.committed();
        if prev.index < committed {
            let has_new_entries = prev.index + entries.len() as u64 > committed;
            if !(self.config.request_overlap && has_new_entries && self.log.matches(prev)?) {
                // A delayed message. Committed entries match in any case.
                self.acknowledge(from, committed);
                return Ok(());
            }
        } else if self.needs_overlap && commit > prev.index && self.index_before_overlap().is_some()
        {
            return self.reject_append(from, prev);
        }
        match self.log.maybe_append(prev, entries, commit)? {
            Some(last) => self.acknowledge(from, last),
            None => self.reject_append(from, prev)?,
        }
        Ok(())
    }

    pub(super) fn acknowledge(&mut self, leader: NodeId, index: LogIndex) {
        self.needs_overlap = false;
        self.send(leader, Body::AppendResp { index, reject: None });
    }

    fn reject_append(&mut self, leader: NodeId, prev: EntryId) -> Result<(), StepError> {
        let hint = self.index_before_overlap().unwrap_or(prev.index.min(self.log.last_index()));
        let hint = self.log.find_conflict_by_term(hint, prev.term)?;
        self.send(leader, Body::AppendResp { index: prev.index, reject: Some(hint) });
        Ok(())
    }

    /// Returns the index before the last committed proposal, if the leader is to send it again.
    fn index_before_overlap(&self) -> Option<LogIndex> {
        if !self.config.request_overlap {
            return None;
        }
        let end = self.log.committed().next();
        let start = LogIndex(end.0.saturating_sub(MAX_OVERLAP)).max(self.log.first_index());
        let mut entries = Vec::new();
        self.log.entries(start, end, u64::MAX, &mut entries).ok()?;
        let proposal = entries.iter().rfind(|entry| matches!(entry.body, EntryBody::Normal(_)))?;
        Some(proposal.id.index.prev())
    }

    fn handle_heartbeat(
        &mut self,
        from: NodeId,
        commit: LogIndex,
        context: Option<u64>,
    ) -> Result<(), StepError> {
        let confirms = self.confirms_leader(commit);
        // Respond in any case, so that the leader considers this node alive and can repair it.
        let context = context.filter(|_| confirms == Ok(true));
        self.send(from, Body::HeartbeatResp { context });
        confirms.map(drop).map_err(StepError::from)
    }

    /// Takes the commit index of a heartbeat, and returns whether this node confirms its leader for
    /// reads. One that has lost entries does not: it may have lost a vote for another leader too.
    fn confirms_leader(&mut self, commit: LogIndex) -> Result<bool, Fatal> {
        self.log.commit_to(commit)?;
        Ok(self.fatal.is_none())
    }

    /// Forgets the leader and keeps everything else. This node may then grant pre-votes and
    /// campaign before the election timeout.
    pub(crate) fn forget_leader(&mut self) {
        if self.role == StateRole::Follower && self.config.read_only != ReadOnlyOption::LeaseBased {
            self.forgotten = self.leader.take().or(self.forgotten);
        }
    }

    /// Restores the forgotten leader when the connection to it is back. Without this, the node
    /// would grant pre-votes until the next heartbeat, and two links that fail one after the other
    /// could depose a healthy leader.
    ///
    /// This is safe: the leader was forgotten in the current term, and the leader of a term never
    /// changes. If it no longer leads, the election timer expires.
    pub(crate) fn remember_leader(&mut self, id: NodeId) {
        let waits = matches!(self.role, StateRole::Follower | StateRole::PreCandidate);
        if waits && self.forgotten == Some(id) {
            self.become_follower(self.term, Some(id));
        }
    }
}

/// Returns whether the leader should get both groups of proposals in one message.
fn fits_into_one_message<P: Payload>(
    queued: &[EntryBody<P>],
    added: &[EntryBody<P>],
    max_bytes: u64,
) -> bool {
    let bytes: u64 = queued.iter().chain(added).map(EntryBody::payload_size).sum();
    queued.len() + added.len() <= MAX_FORWARDED && bytes <= max_bytes
}
