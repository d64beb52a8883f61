//! The leader role: proposals, replication, commit and reads.

use super::Raft;
use crate::config::limit;
use crate::entry::{Entry, EntryBody, Payload};
use crate::error::{DropReason, Fatal, StepError, StorageError};
use crate::message::{Body, Message};
use crate::read_only::{ReadOnlyOption, ReadRequest, ReadState};
use crate::storage::Storage;
use crate::trace::TraceKind;
use crate::tracker::progress::{Progress, ProgressState};
use crate::types::{EntryId, LogIndex, NodeId, StateRole};
use alloc::vec::Vec;

impl<P: Payload, S: Storage<P>> Raft<P, S> {
    pub(super) fn step_leader(&mut self, message: Message<P>) -> Result<(), StepError> {
        let from = message.from;
        match message.body {
            Body::Propose { entries } => self.propose(entries),
            Body::ReadIndex { context, sender_confirms } => {
                self.read_index(ReadRequest { from, context, sender_confirms })
            }
            Body::AppendResp { index, reject: None } => self.handle_append_accepted(from, index),
            Body::AppendResp { index, reject: Some(hint) } => {
                self.handle_append_rejected(from, index, hint)
            }
            Body::HeartbeatResp { context } => self.handle_heartbeat_response(from, context),
            Body::TransferLeader => self.handle_transfer(from),
            _ => Ok(()),
        }
    }

    /// Appends proposals to the log. The members get them with the next `Ready`.
    pub(crate) fn propose<B>(&mut self, mut bodies: B) -> Result<(), StepError>
    where
        B: AsMut<[EntryBody<P>]> + IntoIterator<Item = EntryBody<P>>,
    {
        if self.tracker.peers.position(self.id).is_none() {
            return Err(StepError::Dropped(DropReason::Removed));
        }
        if self.transferee.is_some() {
            return Err(StepError::Dropped(DropReason::Transferring));
        }
        self.check_conf_changes(bodies.as_mut());
        let bytes = bodies.as_mut().iter().map(EntryBody::payload_size).sum();
        self.reserve_uncommitted(bytes)?;
        self.append_entries(bodies);
        self.append_due = true;
        Ok(())
    }

    /// Reserves space within the limit of uncommitted bytes. The first proposal is always accepted,
    /// as are entries without payload, which a leader needs to start its term and to leave a joint
    /// configuration.
    fn reserve_uncommitted(&mut self, bytes: u64) -> Result<(), StepError> {
        let after = self.uncommitted_bytes.saturating_add(bytes);
        let max = limit(self.config.max_uncommitted_size);
        if self.uncommitted_bytes > 0 && bytes > 0 && after > max {
            return Err(StepError::Dropped(DropReason::UncommittedLimit));
        }
        self.uncommitted_bytes = after;
        Ok(())
    }

    /// Releases the bytes of applied proposals. Proposals of earlier leaders were never counted, so
    /// the subtraction saturates.
    pub(crate) fn release_uncommitted(&mut self, bytes: u64) {
        self.uncommitted_bytes = self.uncommitted_bytes.saturating_sub(bytes);
    }

    pub(super) fn append_entries(&mut self, bodies: impl IntoIterator<Item = EntryBody<P>>) {
        assert_eq!(self.role, StateRole::Leader, "only a leader creates entries");
        for body in bodies {
            self.trace_append(&body);
            self.log.append(self.term, body);
        }
        // The leader acknowledges its entries to itself when they are on its own disk.
        let index = self.log.last_index();
        self.send(self.id, Body::AppendResp { index, reject: None });
    }

    /// Returns whether [`Self::send_due_appends`] would send anything.
    pub(crate) fn has_due_appends(&self) -> bool {
        let (committed, last) = (self.log.committed(), self.log.last_index());
        let is_due = |progress: &Progress| {
            let has_entries = progress.next() <= last && !progress.window_is_full();
            !progress.is_paused() && (has_entries || progress.can_bump_commit(committed))
        };
        let peers = self.tracker.peers.as_slice();
        self.append_due && peers.iter().any(|(id, progress)| *id != self.id && is_due(progress))
    }

    /// Sends new entries and the new commit index to the members.
    pub(crate) fn send_due_appends(&mut self) -> Result<(), Fatal> {
        if !core::mem::take(&mut self.append_due) {
            return Ok(());
        }
        let committed = self.log.committed();
        for at in 0..self.tracker.peers.len() {
            let (_, progress) = self.tracker.peers.at(at);
            let mut send_if_empty = progress.can_bump_commit(committed);
            // The window may have room for several messages.
            while self.maybe_send_append(at, send_if_empty)? {
                send_if_empty = false;
            }
        }
        Ok(())
    }

    /// Sends missing entries and the commit index to all members.
    pub(super) fn broadcast_append(&mut self) -> Result<(), Fatal> {
        for at in 0..self.tracker.peers.len() {
            self.maybe_send_append(at, true)?;
        }
        Ok(())
    }

    pub(super) fn send_append_to(&mut self, to: NodeId) -> Result<(), Fatal> {
        if let Some(at) = self.tracker.peers.position(to) {
            self.maybe_send_append(at, true)?;
        }
        Ok(())
    }

    /// Sends the next append to the member at position `at`, unless it is paused. An append without
    /// entries only updates the commit index, and is sent only if `send_if_empty` is set. Returns
    /// whether a message was sent.
    pub(super) fn maybe_send_append(
        &mut self,
        at: usize,
        send_if_empty: bool,
    ) -> Result<bool, Fatal> {
        let (to, progress) = self.tracker.peers.at(at);
        if to == self.id || progress.is_paused() {
            return Ok(false);
        }
        let next = progress.next();
        debug_assert!(progress.matched() < next, "the next entry follows the matching ones");
        let last = self.log.last_index();
        let Some(prev_term) = self.log.term(next.prev())? else {
            // The entry is compacted, so the member needs a snapshot. This includes learners that
            // were never reachable (openraft #1828).
            return self.handle_member_behind(at);
        };
        let mut entries = Vec::new();
        // With a full window only empty appends are sent. If all messages in the window were lost,
        // the response to an empty append, accepted or rejected, resets the window (raft #52).
        let throttled = progress.state() == ProgressState::Replicate && progress.window_is_full();
        if !throttled && next <= last {
            let max = limit(self.config.max_size_per_msg);
            match self.log.entries(next, last.next(), max, &mut entries) {
                Ok(()) => {}
                Err(StorageError::Compacted) => return self.handle_member_behind(at),
                Err(error) => return Err(error.into()),
            }
        }
        if entries.is_empty() && !send_if_empty {
            return Ok(false);
        }
        let commit = self.log.committed();
        let bytes = entries.iter().map(|entry| entry.body.payload_size()).sum();
        progress.sent_entries(entries.len(), bytes);
        progress.set_sent_commit(commit);
        let prev = EntryId { term: prev_term, index: next.prev() };
        self.send(to, Body::Append { prev, entries, commit });
        Ok(true)
    }

    pub(super) fn broadcast_heartbeat(&mut self) {
        self.send_heartbeats(false);
    }

    fn send_heartbeats(&mut self, only_to_voters: bool) {
        let context = self.read_only.heartbeat_context();
        let committed = self.log.committed();
        for at in 0..self.tracker.peers.len() {
            let (to, progress) = self.tracker.peers.at(at);
            if to != self.id && !(only_to_voters && progress.is_learner()) {
                // Not beyond the matching index: the follower would commit whatever entries it has
                // there.
                let commit = progress.matched().min(committed);
                progress.set_sent_commit(commit);
                self.send(to, Body::Heartbeat { commit, context });
            }
        }
    }

    /// Updates the commit index. Returns whether it has changed; the caller then informs the
    /// members.
    pub(super) fn maybe_commit(&mut self) -> Result<bool, Fatal> {
        assert_eq!(self.role, StateRole::Leader, "only a leader counts acknowledgements");
        let index = self.tracker.committed();
        let moved = self.log.maybe_commit(EntryId { term: self.term, index });
        self.trace(|_| TraceKind::Commit);
        moved
    }

    fn handle_append_accepted(&mut self, from: NodeId, index: LogIndex) -> Result<(), StepError> {
        let Some(progress) = self.tracker.peers.get_mut(from) else { return Ok(()) };
        progress.set_recent_active(true);
        if index > self.log.last_index() {
            // No member can have entries that the leader has not created.
            return Err(StepError::Malformed);
        }
        // Even if nothing is new: a follower that was marked unreachable and is up to date would
        // otherwise stay in probe state forever (raft #52, etcd #14633).
        let probed = progress.matched() == index && progress.state() == ProgressState::Probe;
        if !progress.maybe_update(index) && !probed {
            return Ok(());
        }
        match progress.state() {
            ProgressState::Probe => progress.become_replicate(),
            ProgressState::Replicate => progress.free_inflights(index),
            ProgressState::Snapshot => {
                // Any acknowledged index from which the log can continue ends the snapshot state.
                if progress.matched().next() >= self.log.first_index() {
                    progress.become_probe();
                    progress.become_replicate();
                }
            }
        }
        if self.maybe_commit()? {
            self.release_pending_read_index()?;
        }
        // There may be a new commit index, or room in the window.
        self.append_due = true;
        if from != self.id {
            self.finish_transfer_if_caught_up(from);
        }
        Ok(())
    }

    fn handle_append_rejected(
        &mut self,
        from: NodeId,
        rejected: LogIndex,
        hint: EntryId,
    ) -> Result<(), StepError> {
        let Some(progress) = self.tracker.peers.get_mut(from) else { return Ok(()) };
        progress.set_recent_active(true);
        // The hint is the last entry at the follower that may match. If this log has a higher term
        // there, it cannot match either: skip the whole term instead of a single entry.
        let next_probe = if hint.term > crate::types::Term::ZERO {
            self.log.find_conflict_by_term(hint.index, hint.term)?.index
        } else {
            hint.index
        };
        let acknowledged = progress.matched();
        if progress.maybe_decrease(rejected, next_probe) {
            if progress.state() == ProgressState::Replicate {
                progress.become_probe();
            }
            if progress.matched() < acknowledged {
                // The member has lost entries. Only this commit index can tell it that, and later
                // heartbeats no longer have it. It must find out, since it may have lost votes too.
                let commit = acknowledged.min(self.log.committed());
                self.send(from, Body::Heartbeat { commit, context: None });
            }
            self.send_append_to(from)?;
        }
        Ok(())
    }

    fn handle_heartbeat_response(
        &mut self,
        from: NodeId,
        context: Option<u64>,
    ) -> Result<(), StepError> {
        let last = self.log.last_index();
        let Some(progress) = self.tracker.peers.get_mut(from) else { return Ok(()) };
        progress.set_recent_active(true);
        progress.resume_flow();
        if progress.matched() < last || progress.state() == ProgressState::Probe {
            self.send_append_to(from)?;
        }
        if let Some(number) = context {
            self.read_only.ack(from, number);
            self.respond_to_confirmed_reads();
        }
        Ok(())
    }

    /// Handles a read request: it returns the current commit index after a quorum has confirmed
    /// that this node is still the leader (thesis 6.4).
    pub(crate) fn read_index(&mut self, request: ReadRequest<P>) -> Result<(), StepError> {
        if self.pending_read_index.len() + self.read_only.len() >= self.config.max_pending_reads {
            return Err(StepError::Dropped(DropReason::TooManyReads));
        }
        if !self.has_committed_in_term()? {
            // Before the first commit of its term, a leader does not know the commit index, even if
            // it is the sole voter (etcd #7331, raft #105).
            self.pending_read_index.push(request);
            return Ok(());
        }
        self.serve_read(request);
        Ok(())
    }

    fn serve_read(&mut self, request: ReadRequest<P>) {
        assert_eq!(self.role, StateRole::Leader, "only a leader knows the read index");
        let committed = self.log.committed();
        // A transfer ends the lease: its target may be elected at any moment (openraft #1747).
        let leased =
            self.config.read_only == ReadOnlyOption::LeaseBased && !self.read_lease_revoked;
        if leased || self.tracker.is_sole_voter(self.id) {
            self.respond_to_read(committed, request);
            return;
        }
        // The request alone does not confirm this leader: its sender may have lost its log, and a
        // vote for another leader with it. So the response also does the work of a heartbeat.
        if request.sender_confirms
            && self.tracker.is_quorum(&[self.id, request.from])
            && let Some(sender) = self.tracker.peers.get(request.from)
        {
            let heartbeat_commit = Some(sender.matched().min(committed));
            let ReadRequest { from, context, .. } = request;
            self.send(from, Body::ReadIndexResp { index: committed, context, heartbeat_commit });
            return;
        }
        self.read_only.add(committed, request);
        if let Some(number) = self.read_only.heartbeat_context() {
            self.read_only.ack(self.id, number);
        }
        self.send_heartbeats(self.config.reads_ask_only_voters);
    }

    fn respond_to_confirmed_reads(&mut self) {
        let confirmed: Vec<_> = self.read_only.advance(&self.tracker.config.voters).collect();
        for (index, request) in confirmed {
            self.respond_to_read(index, request);
        }
    }

    fn respond_to_read(&mut self, index: LogIndex, request: ReadRequest<P>) {
        let ReadRequest { from, context, .. } = request;
        if from == self.id {
            self.read_states.push(ReadState { index, context });
        } else {
            self.send(from, Body::ReadIndexResp { index, context, heartbeat_commit: None });
        }
    }

    fn release_pending_read_index(&mut self) -> Result<(), Fatal> {
        if !self.pending_read_index.is_empty() && self.has_committed_in_term()? {
            for request in core::mem::take(&mut self.pending_read_index) {
                self.serve_read(request);
            }
        }
        Ok(())
    }

    /// Ends the read lease for the rest of this term.
    pub(super) fn revoke_read_lease(&mut self) {
        self.read_lease_revoked = true;
    }

    fn has_committed_in_term(&self) -> Result<bool, Fatal> {
        Ok(self.log.term(self.log.committed())? == Some(self.term))
    }

    /// Handles the driver's report that a member is unreachable.
    pub(crate) fn report_unreachable(&mut self, id: NodeId) {
        if let Some(progress) = self.progress_if_leader(id)
            && progress.state() == ProgressState::Replicate
        {
            // Messages in flight are probably lost.
            progress.become_probe();
        }
    }

    pub(super) fn progress_if_leader(
        &mut self,
        id: NodeId,
    ) -> Option<&mut crate::tracker::progress::Progress> {
        if self.role != StateRole::Leader {
            return None;
        }
        self.tracker.peers.get_mut(id)
    }
}

/// Returns the size of entries as counted by the limit of uncommitted bytes.
pub(crate) fn payload_bytes<P: Payload>(entries: &[Entry<P>]) -> u64 {
    entries.iter().map(|entry| entry.body.payload_size()).sum()
}
