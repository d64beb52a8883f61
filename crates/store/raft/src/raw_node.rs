//! The public interface of a node.

#[cfg(test)]
mod explore;

use crate::conf_change::{ConfChange, ConfState};
use crate::config::Config;
use crate::entry::{Entry, EntryBody, Payload};
use crate::error::{
    CampaignError, ConfChangeError, DropReason, Fatal, OutOfOrder, StartError, StepError,
};
use crate::log::RaftLog;
use crate::message::{Body, Message};
use crate::raft::Raft;
use crate::raft::SnapshotStatus;
use crate::raft::payload_bytes;
use crate::read_only::ReadRequest;
use crate::ready::{
    AppendTicket, ApplyTicket, PendingAppend, PendingApply, Ready, StorageAppend, StorageApply,
};
use crate::status::Status;
use crate::storage::Storage;
use crate::trace::{TraceEvent, TraceKind};
use crate::types::{EntryId, HardState, LogIndex, NodeId, SoftState, StateRole};
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

/// A member of a cluster, as used by its driver. The crate documentation shows the driver loop.
///
/// No call blocks or panics on input from outside. A node is a plain value: it can be cloned,
/// compared and hashed, and the same calls lead to the same state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RawNode<P, S> {
    raft: Raft<P, S>,
    prev_soft_state: SoftState,
    prev_hard_state: HardState,
    /// The commit index that is on disk after all returned appends are done.
    synced_commit: LogIndex,
    appends: VecDeque<PendingAppend<P>>,
    applies: VecDeque<PendingApply>,
    next_append: u64,
    next_apply: u64,
}

impl<P: Payload, S: Storage<P>> RawNode<P, S> {
    /// Starts a node from `storage`, either a new one or one that was stopped.
    pub fn new(config: Config, storage: S) -> Result<Self, StartError> {
        let stored = storage.initial_state().map_err(Fatal::from)?.0;
        let raft = Raft::new(config, storage)?;
        Ok(Self {
            prev_soft_state: raft.soft_state(),
            prev_hard_state: raft.hard_state(),
            synced_commit: stored.commit,
            raft,
            appends: VecDeque::new(),
            applies: VecDeque::new(),
            next_append: 1,
            next_apply: 1,
        })
    }

    /// Starts a member of a new cluster, whose log must be empty. All initial members must be
    /// started with the same list in the same order.
    ///
    /// The first entries of the log are one committed conf change for each member, in term 1.
    /// `context` is stored in them for the application.
    pub fn bootstrap(
        config: Config,
        storage: S,
        members: impl IntoIterator<Item = (NodeId, Option<P>)>,
    ) -> Result<Self, StartError> {
        let mut node = Self::new(config, storage)?;
        node.raft.bootstrap(members)?;
        // Nothing is on disk yet.
        node.prev_hard_state = HardState::default();
        node.synced_commit = LogIndex::ZERO;
        Ok(node)
    }

    /// Advances the node's clock by one tick.
    pub fn tick(&mut self) {
        self.raft.tick();
    }

    /// Starts an election without waiting for the election timeout.
    pub fn campaign(&mut self) -> Result<(), CampaignError> {
        self.raft.campaign()
    }

    /// Runs a pre-vote, and starts an election if it succeeds, whatever the value of
    /// [`Config::pre_vote`]. For campaigns after a lost connection, which must not depose a healthy
    /// leader.
    pub fn pre_campaign(&mut self) -> Result<(), CampaignError> {
        self.raft.pre_campaign()
    }

    /// Cancels a pre-vote of this node, in favour of another candidate. Safe at any time, since a
    /// pre-vote changes no durable state.
    pub fn cancel_pre_campaign(&mut self) {
        if self.raft.halted().is_none() {
            self.raft.cancel_pre_campaign();
        }
    }

    /// Returns whether a log that ends with `last` is at least as up to date as this node's log, so
    /// that its owner could get this node's vote.
    pub fn is_up_to_date(&self, last: EntryId) -> bool {
        self.raft.log.is_up_to_date(last).unwrap_or(false)
    }

    /// Proposes an entry. `Ok` means that it was appended to the leader's log or forwarded to the
    /// leader. It is committed only when it is returned in [`Ready::apply`].
    pub fn propose(&mut self, payload: P) -> Result<(), StepError> {
        self.propose_bodies([EntryBody::Normal(payload)])
    }

    /// Like [`RawNode::propose`], but the entry is appended in the current term or never. Terms do
    /// not fall along a log. So if a committed entry of a later term comes first, the proposal can
    /// be repeated, and is still executed once.
    ///
    /// The driver must know that the leader checks the term of a proposal, as etcd-io/raft does.
    pub fn propose_fenced(&mut self, payload: P) -> Result<(), StepError> {
        if self.raft.role == StateRole::Leader {
            return self.propose(payload);
        }
        self.raft.check_halted()?;
        let (id, term) = (self.raft.id, self.raft.term);
        let body = Body::Propose { entries: alloc::vec![EntryBody::Normal(payload)] };
        self.raft.forward_proposal(Message { from: id, to: id, term, body })
    }

    /// Proposes several entries at once. Either all or none are accepted, and they are sent
    /// together.
    pub fn propose_all(&mut self, payloads: Vec<P>) -> Result<(), StepError> {
        if payloads.is_empty() {
            return Ok(());
        }
        self.propose_bodies(payloads.into_iter().map(EntryBody::Normal).collect::<Vec<_>>())
    }

    /// Proposes a conf change. If it is not possible now, a `RejectedConfChange` entry is appended
    /// in its place.
    pub fn propose_conf_change(&mut self, change: ConfChange<P>) -> Result<(), StepError> {
        self.propose_bodies([EntryBody::ConfChange(Box::new(change))])
    }

    fn propose_bodies<B>(&mut self, bodies: B) -> Result<(), StepError>
    where
        B: AsMut<[EntryBody<P>]> + IntoIterator<Item = EntryBody<P>>,
    {
        if self.raft.role == StateRole::Leader {
            self.raft.check_halted()?;
            let result = self.raft.propose(bodies);
            return self.record_failure(result);
        }
        let id = self.raft.id;
        let body = Body::Propose { entries: bodies.into_iter().collect() };
        self.raft.step(Message { from: id, to: id, term: Default::default(), body })
    }

    /// Requests a read index. The result is returned in [`Ready::read_states`] with the same
    /// context, unless the leader changes first, see [`Ready::soft_state`].
    pub fn read_index(&mut self, context: P) -> Result<(), StepError> {
        let id = self.raft.id;
        match (self.raft.role, self.raft.leader) {
            (StateRole::Leader, _) => {
                self.raft.check_halted()?;
                let request = ReadRequest { from: id, context, sender_confirms: false };
                let result = self.raft.read_index(request);
                self.record_failure(result)
            }
            (_, Some(_)) => {
                let sender_confirms =
                    self.raft.config.follower_confirms_reads && self.raft.fatal.is_none();
                let body = Body::ReadIndex { context, sender_confirms };
                self.raft.step(Message { from: id, to: id, term: Default::default(), body })
            }
            (_, None) => Err(StepError::Dropped(DropReason::NoLeader)),
        }
    }

    fn record_failure<T>(&mut self, result: Result<T, StepError>) -> Result<T, StepError> {
        if let Err(StepError::Fatal(fatal)) = &result {
            self.raft.fail(fatal.clone());
        }
        result
    }

    /// Processes a message from another member.
    pub fn step(&mut self, message: Message<P>) -> Result<(), StepError> {
        if message.to != self.raft.id {
            return Err(StepError::WrongRecipient(message.to));
        }
        // Forwarded requests may name this node as their sender.
        let forwarded = matches!(
            message.body,
            Body::TransferLeader | Body::Propose { .. } | Body::ReadIndex { .. }
        );
        if message.from == self.raft.id && !forwarded {
            return Err(StepError::LocalMessage);
        }
        if message.body.is_response() && self.raft.tracker.peers.position(message.from).is_none() {
            return Err(StepError::PeerNotFound(message.from));
        }
        self.raft.step(message)
    }

    /// Applies a conf change to the configuration. Call it when the committed entry `at` is
    /// applied, unless the application ignores the change. Returns the `ConfState` to store with
    /// the state machine.
    ///
    /// The current configuration does not change if it belongs to a later entry: a snapshot with
    /// its own configuration may have been received while the apply was in progress.
    pub fn apply_conf_change(
        &mut self,
        at: LogIndex,
        change: &ConfChange<P>,
    ) -> Result<ConfState, ConfChangeError> {
        self.raft.apply_conf_change(at, change)
    }

    /// Requests a leader transfer to `to`.
    pub fn transfer_leader(&mut self, to: NodeId) {
        if self.raft.halted().is_none() {
            self.raft.transfer_leader(to);
        }
    }

    /// On a follower: forgets the leader, so that it can grant or start a pre-vote before the
    /// election timeout. Safe at any time. Call it when the connection to the leader breaks, see
    /// the crate documentation. It has no effect with lease-based reads.
    pub fn forget_leader(&mut self) {
        self.raft.forget_leader();
    }

    /// Undoes [`RawNode::forget_leader`] if `id` was the forgotten leader and the term has not
    /// changed. Call it when the connection to the leader is restored.
    pub fn remember_leader(&mut self, id: NodeId) {
        if self.raft.halted().is_none() {
            self.raft.remember_leader(id);
        }
    }

    /// Reports that a message to `id` was probably lost.
    pub fn report_unreachable(&mut self, id: NodeId) {
        self.raft.report_unreachable(id);
    }

    /// Reports the result of sending a snapshot to `id`. Must be called for each snapshot.
    pub fn report_snapshot(&mut self, id: NodeId, status: SnapshotStatus) {
        self.raft.report_snapshot(id, status);
    }

    /// Returns the members that wait for compacted entries, with
    /// [`Config::driver_has_old_entries`]. The driver must answer with
    /// [`RawNode::send_old_entries`] or [`RawNode::send_snapshot`].
    pub fn members_behind(&self) -> impl Iterator<Item = (NodeId, &crate::Progress)> {
        self.raft.members_behind()
    }

    /// Sends committed entries that follow `prev` to a member, unless it no longer waits for them.
    /// A probe may begin earlier than the member's next index.
    pub fn send_old_entries(&mut self, to: NodeId, prev: crate::EntryId, entries: Vec<Entry<P>>) {
        self.raft.send_old_entries(to, prev, entries);
    }

    /// Sends a snapshot to one of the [`RawNode::members_behind`], if there is one.
    pub fn send_snapshot(&mut self, to: NodeId) -> Result<(), Fatal> {
        self.raft.send_snapshot_to(to)
    }

    /// Allows [`Ready::apply`] to return committed entries of this total size from now on, although
    /// their append is not done. They end before a conf change, and with the term of the last
    /// stable entry. The driver must not store their effects before [`RawNode::stable_index`]
    /// reaches them.
    pub fn allow_apply_ahead(&mut self, bytes: u64) {
        self.raft.log.apply_ahead_bytes = bytes;
    }

    /// Returns the index up to which the log on disk is known to equal this node's log. It falls
    /// when a leader replaces entries. It is `None` while a snapshot is being installed.
    pub fn stable_index(&self) -> Option<LogIndex> {
        let unstable = &self.raft.log.unstable;
        unstable.snapshot().is_none().then(|| unstable.offset().prev())
    }

    /// Returns whether [`RawNode::ready`] would return any work.
    pub fn has_ready(&self) -> bool {
        let raft = &self.raft;
        !raft.messages.is_empty()
            || !raft.messages_after_append.is_empty()
            || raft.log.unstable.has_next_entries()
            || raft.log.has_committed_entries()
            || raft.soft_state() != self.prev_soft_state
            || raft.hard_state() != self.prev_hard_state
            || raft.log.unstable.next_snapshot().is_some()
            || !raft.read_states.is_empty()
            || raft.has_due_appends()
            || raft.halted().is_some()
    }

    /// Replaces the contents of `ready` with the pending work. All of it must be done, see the
    /// fields. The work of several calls may be in progress at the same time.
    ///
    /// Returns an error if the node has failed and must be stopped.
    pub fn ready(&mut self, ready: &mut Ready<P>) -> Result<(), Fatal> {
        ready.clear();
        if let Some(fatal) = self.raft.halted() {
            return Err(fatal.clone());
        }
        let soft_state = self.raft.soft_state();
        if soft_state != self.prev_soft_state {
            self.prev_soft_state = soft_state;
            ready.soft_state = Some(soft_state);
        }
        if let Err(fatal) = self.raft.send_due_appends() {
            self.raft.fail(fatal.clone());
            return Err(fatal);
        }
        ready.read_states.append(&mut self.raft.read_states);
        ready.messages.append(&mut self.raft.messages);
        debug_assert!(
            !ready.messages.iter().any(|message| message.body.waits_for_append()),
            "votes and acknowledgements wait for the disk"
        );
        ready.apply = self.next_apply()?;
        ready.append = self.next_append(ready.apply.as_ref());
        self.raft.trace(|_| TraceKind::Ready);
        Ok(())
    }

    fn next_apply(&mut self) -> Result<Option<StorageApply<P>>, Fatal> {
        if !self.raft.log.has_committed_entries() {
            return Ok(None);
        }
        let mut entries = Vec::new();
        let bytes = match self.raft.log.next_committed_entries(&mut entries) {
            Ok(bytes) => bytes,
            Err(fatal) => {
                self.raft.fail(fatal.clone());
                return Err(fatal);
            }
        };
        let number = self.next_apply;
        self.next_apply += 1;
        self.applies.push_back(PendingApply {
            number,
            last: self.raft.log.applying(),
            bytes,
            payload_bytes: payload_bytes(&entries),
        });
        Ok(Some(StorageApply { entries, ticket: ApplyTicket(number) }))
    }

    fn next_append(&mut self, apply: Option<&StorageApply<P>>) -> Option<StorageAppend<P>> {
        let raft = &mut self.raft;
        let now = raft.hard_state();
        let before = core::mem::replace(&mut self.prev_hard_state, now);
        assert!(now.term >= before.term, "the term never falls");
        assert!(now.commit >= before.commit, "the commit index never falls");
        let has_voted_in_term = now.term == before.term && before.vote.is_some();
        assert!(!has_voted_in_term || now.vote == before.vote, "a member votes once per term");
        let snapshot = raft.log.unstable.next_snapshot().cloned();
        let entries: Vec<_> = raft.log.unstable.next_entries().cloned().collect();

        // The commit index is recovered after a crash, but an applied configuration must not be
        // lost. So the index of a conf change is synced before the change is applied.
        let conf_change = apply.and_then(|apply| {
            apply.entries.iter().rev().find(|e| e.body.is_conf_change()).map(|e| e.id.index)
        });
        let sync_commit = conf_change.is_some_and(|index| index > self.synced_commit);
        let must_sync = sync_commit
            || !entries.is_empty()
            || snapshot.is_some()
            || (now.term, now.vote) != (before.term, before.vote);
        let changed = now != before;
        if !changed && !must_sync && raft.messages_after_append.is_empty() {
            return None;
        }
        if must_sync {
            self.synced_commit = now.commit;
        }
        let number = self.next_append;
        self.next_append += 1;
        // Each append confirms all unstable entries, even if it has no entries of its own: the
        // completion of the append that contained them may have been ignored, see
        // `Unstable::stable_to`.
        let stable = match raft.log.unstable.is_empty() {
            true => None,
            false => raft.log.unstable.last_id(),
        };
        self.appends.push_back(PendingAppend {
            number,
            term: raft.term,
            responses: core::mem::take(&mut raft.messages_after_append),
            stable,
            snapshot: snapshot.as_ref().map(|snapshot| snapshot.meta.id),
        });
        raft.log.unstable.accept_in_progress();
        let hard_state = (changed || sync_commit).then_some(now);
        let ticket = AppendTicket(number);
        Some(StorageAppend { hard_state, snapshot, entries, must_sync, ticket })
    }

    /// Reports that the oldest append is in storage and, if required, on disk. Adds the messages
    /// that have waited for it to `released`. Send them.
    pub fn on_append_done(
        &mut self,
        ticket: AppendTicket,
        released: &mut Vec<Message<P>>,
    ) -> Result<(), OutOfOrder> {
        let expected = self.appends.front().map(|append| append.number);
        if expected != Some(ticket.0) {
            return Err(OutOfOrder::Append { expected, ticket });
        }
        let Some(append) = self.appends.pop_front() else { return Ok(()) };
        self.dispatch_responses(append.responses, released);
        if let Some(id) = append.stable
            && append.term == self.raft.term
        {
            self.raft.log.unstable.stable_to(id);
        }
        if let Some(id) = append.snapshot {
            // This holds in any term, since a snapshot contains committed entries only.
            self.raft.applied_snapshot(id.index);
        }
        Ok(())
    }

    fn dispatch_responses(&mut self, responses: Vec<Message<P>>, released: &mut Vec<Message<P>>) {
        let mut responses = responses.into_iter().peekable();
        while let Some(message) = responses.next() {
            // Many appends and proposals lead to many acknowledgements. The last one is enough.
            if responses.peek().is_some_and(|next| next.acknowledges_at_least(&message)) {
                continue;
            }
            if message.to == self.raft.id {
                // An error is fine: the node's role or term may have changed since the message was
                // created.
                let _ = self.raft.step(message);
            } else {
                released.push(message);
            }
        }
    }

    /// Reports that the oldest apply is done.
    pub fn on_apply_done(&mut self, ticket: ApplyTicket) -> Result<(), OutOfOrder> {
        let expected = self.applies.front().map(|apply| apply.number);
        if expected != Some(ticket.0) {
            return Err(OutOfOrder::Apply { expected, ticket });
        }
        let Some(apply) = self.applies.pop_front() else { return Ok(()) };
        self.raft.applied_to(apply.last, apply.bytes);
        self.raft.release_uncommitted(apply.payload_bytes);
        Ok(())
    }

    /// Returns the appends that are not yet reported done, oldest first.
    pub fn pending_appends(&self) -> impl ExactSizeIterator<Item = &PendingAppend<P>> {
        self.appends.iter()
    }

    /// Returns the events recorded since the last call. Empty without [`Config::trace`].
    pub fn take_trace(&mut self) -> Vec<TraceEvent<P>> {
        self.raft.trace.as_mut().map(core::mem::take).unwrap_or_default()
    }

    /// Returns the node's failure, if any. After a failure that [`Fatal::halts`], the node does
    /// nothing.
    pub fn fatal(&self) -> Option<&Fatal> {
        self.raft.fatal.as_ref()
    }

    pub fn status(&self) -> Status<'_> {
        let raft = &self.raft;
        Status {
            id: raft.id,
            hard_state: raft.hard_state(),
            soft_state: raft.soft_state(),
            applied: raft.log.applied(),
            applying: raft.log.applying(),
            first_index: raft.log.first_index(),
            last_index: raft.log.last_index(),
            is_learner: raft.is_learner,
            transferee: raft.transferee,
            config: &raft.tracker.config,
            progress: raft.tracker.peers.as_slice(),
            fatal: raft.fatal.as_ref(),
        }
    }

    pub(crate) fn log(&self) -> &RaftLog<P, S> {
        &self.raft.log
    }

    /// Returns an entry of the log that [`RawNode::status`] describes. The storage may still lack
    /// it, or have the entry that it replaces.
    pub fn entry(&self, index: LogIndex) -> Option<Entry<P>> {
        let end = index.min(self.raft.log.last_index()).next();
        let mut found = Vec::new();
        self.raft.log.entries(index, end, u64::MAX, &mut found).ok()?;
        found.pop()
    }

    pub fn storage(&self) -> &S {
        &self.raft.log.storage
    }

    /// Returns the storage, to write the data of a [`Ready`], compact applied entries, and record
    /// snapshots. Do not change entries that the node still uses.
    pub fn storage_mut(&mut self) -> &mut S {
        &mut self.raft.log.storage
    }

    /// Sets the election timeout until the next change of the role or term. For tests and
    /// simulations that decide which member campaigns first.
    pub fn set_randomized_election_timeout(&mut self, ticks: u32) {
        self.raft.set_randomized_election_timeout(ticks);
    }

    pub fn randomized_election_timeout(&self) -> u32 {
        self.raft.randomized_election_timeout()
    }
}
