//! Applies committed entries to the state machine.
//!
//! The guarantee: no request holds up heartbeats, votes or lease renewals, however many keys it
//! touches. A step applies requests up to `keys_per_step` keys. It leaves the one that exceeds that
//! to the thread `apply`, and the loop goes on with everything but later entries.

use std::borrow::Borrow;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use pintle_proto::etcdserverpb::InternalRaftRequest;
use pintle_raft::{
    ApplyTicket, ConfChange, Entry, EntryBody, LogIndex, StateRole, Storage as _, StorageApply,
};
use pintle_state::{
    ApplyResult, ConfChangeResult, Effect, EntryId, EntryRequest, LongApplyResult, MemberChange,
    Outcome, Rejected, Reply,
};

use super::apply_ahead::HeldAnswer;
use super::propose::is_no_op;
use super::queue::ResponseSender;
use super::{AppliedRequest, PendingRequest, RaftLoop, ReceivedSnapshot};
use crate::context::Context;
use crate::observability::lifecycle_log;
use crate::observability::request_metrics::{KeyOpCounts, RequestKind};
use crate::observability::slow_request_log::RequestTimings;
use crate::storage::founding::{Founding, has_served};
use crate::wire::{self, Payload};
use crate::{Error, Fatal};

/// Time for which a removed member continues, so that others receive its last messages.
const REMOVAL_GRACE: Duration = Duration::from_secs(1);

/// A step leaves further entries to the next one, so that a backlog does not hold up heartbeats.
const BYTES_PER_STEP: u64 = 32 << 20;
/// Applying the smallest entry takes about as long as this many more bytes.
const BYTES_PER_ENTRY: u64 = 1024;

/// A function that the raft loop calls after each newly applied entry. It must not wait.
pub type Tap = Box<dyn FnMut(pintle_proto::raftpb::Entry, &pintle_state::State) + Send>;
type MakeTap = Box<dyn FnOnce(&pintle_state::Views) -> Tap + Send>;

/// The committed entries that wait for the next step, or while another thread applies a request.
#[derive(Default)]
pub(super) struct PendingApplies {
    batches: VecDeque<ApplyBatch>,
    /// The request that the other thread applies.
    running: Option<(Arc<InternalRaftRequest>, BegunRequest)>,
    /// The entry that is being applied, if the tap gets it afterwards.
    tapped: Option<pintle_proto::raftpb::Entry>,
    /// The keys that the entries of this step have read or deleted.
    touched_keys: usize,
    /// The entries of this step, each with its size and [`BYTES_PER_ENTRY`].
    applied_bytes: u64,
    /// The size of the entries that were applied since the write buffer was last sealed. A start
    /// would have to load them, also if they have changed nothing.
    pub(super) unsealed_bytes: usize,
    /// A new tap and a received snapshot wait too.
    make_tap: Option<MakeTap>,
    pub(super) snapshot: Option<ReceivedSnapshot>,
}

impl PendingApplies {
    pub(super) fn begin_step(&mut self) {
        (self.touched_keys, self.applied_bytes) = (0, 0);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns whether entries only wait for the next step.
    pub(super) fn can_continue(&self) -> bool {
        !self.is_empty() && self.running.is_none()
    }
}

/// The entries that raft has returned together.
struct ApplyBatch {
    indexes: Option<(LogIndex, LogIndex)>,
    rest: std::vec::IntoIter<Entry<Payload>>,
    ticket: ApplyTicket,
}

/// The caller of a request that is being applied, and the facts for its metrics.
struct BegunRequest {
    answer: Option<ResponseSender>,
    timings: RequestTimings,
    lease_keys: usize,
    is_new: bool,
}

impl RaftLoop {
    pub(super) fn apply(&mut self, apply: StorageApply<Payload>) -> Result<(), Fatal> {
        let StorageApply { entries, ticket } = apply;
        let indexes = entries.first().zip(entries.last()).map(|it| (it.0.id.index, it.1.id.index));
        if let Some((_, last)) = indexes {
            let raft = &self.parts.raft;
            assert!(last <= raft.status().hard_state.commit, "entry {last} is committed");
            assert!(last <= raft.storage().last_index(), "entry {last} is queued for the log");
        }
        self.pending_applies.batches.push_back(ApplyBatch {
            indexes,
            rest: entries.into_iter(),
            ticket,
        });
        self.apply_pending()
    }

    /// Applies the waiting entries, up to one that is left to another thread.
    fn apply_pending(&mut self) -> Result<(), Fatal> {
        while !self.parts.state.is_applying() && !self.pending_applies.is_empty() {
            if let (Some(tap), Some(previous)) = (&mut self.tap, self.pending_applies.tapped.take())
            {
                tap(previous, &self.parts.state);
            }
            let must_pause = self.pending_applies.applied_bytes > BYTES_PER_STEP
                || self.are_write_buffers_full();
            let batch = self.pending_applies.batches.front_mut().expect("there is a batch");
            if must_pause && batch.rest.len() > 0 {
                break;
            }
            let Some(entry) = batch.rest.next() else {
                self.finish_batch()?;
                continue;
            };
            let (index, applied) = (entry.id.index.0, self.parts.state.applied().index);
            assert!(index <= applied.saturating_add(1), "no gap from entry {applied} to {index}");
            self.pending_applies.applied_bytes += entry.size() + BYTES_PER_ENTRY;
            self.pending_applies.unsealed_bytes += entry.size() as usize;
            let is_tapped = self.tap.is_some() && index > applied;
            self.pending_applies.tapped = is_tapped.then(|| stored_form(&entry));
            self.apply_entry(entry)?;
        }
        Ok(())
    }

    fn finish_batch(&mut self) -> Result<(), Fatal> {
        let batch = self.pending_applies.batches.pop_front().expect("there is a batch");
        self.parts.raft.on_apply_done(batch.ticket)?;
        let Some((first, last)) = batch.indexes else { return Ok(()) };
        assert!(self.parts.state.applied().index >= last.0, "entry {last} counts as applied");
        // Members that are behind need only the encoded form.
        let storage = self.parts.raft.storage_mut();
        storage.update_payloads(first..last.next(), |payload| payload.request = None);
        self.context.member_status.set_applied(last.0);
        self.publish_durable_index();
        self.compact_log()
    }

    /// Answers the request that another thread has applied.
    pub(super) fn on_long_apply_done(&mut self, result: LongApplyResult) -> Result<(), Fatal> {
        // The loop may be closed by now.
        let Some((request, begun)) = self.pending_applies.running.take() else { return Ok(()) };
        let applied = self.parts.state.end_long_apply(result)?;
        self.finish_request(&request, begun, applied);
        if let Some(make_tap) = self.pending_applies.make_tap.take() {
            self.set_tap(make_tap);
        }
        self.continue_applies()
    }

    /// Goes on with the entries that earlier steps have left, and then with a received snapshot.
    pub(super) fn continue_applies(&mut self) -> Result<(), Fatal> {
        if !self.pending_applies.can_continue() {
            return Ok(());
        }
        self.apply_pending()?;
        self.answer_reads();
        self.pending_applies.snapshot.take().map_or(Ok(()), |it| self.offer_snapshot(it))
    }

    pub(crate) fn set_tap(
        &mut self,
        make_tap: impl FnOnce(&pintle_state::Views) -> Tap + Send + 'static,
    ) {
        match self.parts.state.is_applying() {
            true => self.pending_applies.make_tap = Some(Box::new(make_tap)),
            false => self.tap = Some(make_tap(self.parts.state.views())),
        }
    }

    fn apply_entry(&mut self, entry: Entry<Payload>) -> Result<(), Fatal> {
        let at = EntryId { index: entry.id.index.0, term: entry.id.term.0 };
        match entry.body {
            EntryBody::Empty | EntryBody::RejectedConfChange => {
                self.parts.state.apply_empty(at);
                self.proposals.on_new_term(at.term, self.now);
                self.lead_if_elected(at);
                Ok(())
            }
            EntryBody::Normal(payload) => self.apply_payload(at, &payload),
            EntryBody::ConfChange(change) => {
                self.db_commits.end_deferral();
                self.apply_conf_change(at, &change)
            }
        }
    }

    /// Starts the work of a leader when it applies the first entry of its term. By then it has
    /// applied everything from before.
    fn lead_if_elected(&mut self, at: EntryId) {
        let term = at.term;
        let status = self.parts.raft.status();
        if status.soft_state.role != StateRole::Leader
            || status.hard_state.term.0 != term
            || self.leader_term == Some(term)
        {
            return;
        }
        self.promote_lessor(at);
        (self.leader_term, self.last_conf_change) = (Some(term), 0);
        self.update_leader_flags();
    }

    fn apply_payload(&mut self, at: EntryId, payload: &Payload) -> Result<(), Fatal> {
        if let Some(request) = &payload.request {
            let Some(v2) = &request.v2 else { return self.apply_request(at, Arc::clone(request)) };
            self.apply_v2_request(at, v2);
            return Ok(());
        }
        match EntryRequest::read(&payload.encoded) {
            Ok(EntryRequest::Request(request)) => self.apply_request(at, request),
            Ok(EntryRequest::FromV2(request)) => {
                self.parts.snapshots.record_v2_request(at.index);
                self.apply_request(at, request)
            }
            Ok(EntryRequest::Empty) => {
                self.parts.state.apply_empty(at);
                Ok(())
            }
            Ok(EntryRequest::V2(request)) => {
                self.apply_v2_request(at, &request);
                Ok(())
            }
            Err(reason) => Err(Fatal::Entry { index: at.index, reason }),
        }
    }

    fn apply_request(
        &mut self,
        at: EntryId,
        owned: impl Borrow<InternalRaftRequest> + Into<Arc<InternalRaftRequest>>,
    ) -> Result<(), Fatal> {
        let request = owned.borrow();
        let id = request.header.as_ref().map_or(request.id, |header| header.id);
        let (answer, proposed) = match self.proposals.take_pending(id) {
            Some(PendingRequest { answer, since, .. }) => (Some(answer), since),
            None => (None, Duration::ZERO),
        };
        self.proposals.check_marker(id);
        let durable = self.pending_appends.durable_at(at.index);
        let is_new = at.index > self.parts.state.applied().index;
        if is_new && let Some(publication) = &request.cluster_member_attr_set {
            let members = self.parts.state.views().members.list();
            let founding = Founding::by_request(id, publication, &members);
            if !has_served(&members) {
                self.sync_log_to(at.index)?;
            }
            self.context.founding.record_if_first(&members, founding)?;
        }
        let committed = self.context.slow_apply_log.now();
        let timings = RequestTimings { proposed, durable, committed, applied: committed };
        let reply_wanted = answer.as_ref().is_some_and(|answer| !answer.is_closed());
        let begun = BegunRequest { answer, timings, lease_keys: self.lease_keys(request), is_new };
        let limit = self.options.keys_per_step;
        let keys = if is_new { self.parts.state.touched_keys(request, limit) } else { 0 };
        self.pending_applies.touched_keys += keys;
        if keys == 0 || self.pending_applies.touched_keys <= limit {
            let applied = self.parts.state.apply(at, request, reply_wanted)?;
            self.finish_request(request, begun, applied);
            return Ok(());
        }
        // In a series of such requests, this is the only chance for a commit.
        self.snapshot_if_due()?;
        self.seal_if_due()?;
        let request: Arc<InternalRaftRequest> = owned.into();
        let job = self.parts.state.begin_long_apply(at, Arc::clone(&request), reply_wanted);
        self.follow_up.long_apply = Some(job);
        self.pending_applies.running = Some((request, begun));
        Ok(())
    }

    fn finish_request(
        &mut self,
        request: &InternalRaftRequest,
        begun: BegunRequest,
        applied: ApplyResult,
    ) {
        let BegunRequest { answer, timings, lease_keys, is_new } = begun;
        if !is_routine(request) {
            self.db_commits.end_deferral();
        }
        if let Some(compaction) = &request.compaction {
            self.compaction_applied(compaction.revision, &applied.outcome);
        }
        if is_new && !is_no_op(request) {
            self.record_applied(timings.committed, request, &applied.outcome, lease_keys);
        }
        if is_auth_change(&applied.effect) {
            lifecycle_log::auth_changed(request);
        }
        self.report_expiry(request, &applied);
        self.handle_effect(applied.effect);
        if let Some(revoke) = &request.lease_revoke {
            self.context.lessor.lock().committed_revokes.remove(&pintle_state::LeaseId(revoke.id));
            self.context.lessor.changed.notify_waiters();
        }
        if applied.needs_no_space_alarm {
            self.raise_no_space_alarm();
        }
        if let Some(answer) = answer {
            let revision = applied.revision;
            let timings = RequestTimings { applied: self.context.slow_apply_log.now(), ..timings };
            let outcome = applied.outcome.map(|reply| AppliedRequest { reply, revision, timings });
            let outcome = outcome.map_err(Error::Rejected);
            let index = self.parts.state.applied().index;
            let may_precede_sync = is_routine(request) && !is_no_op(request);
            if may_precede_sync || index <= self.durable_index() {
                // The caller may have gone away.
                let _ = answer.send(outcome);
            } else {
                let is_newest = self.held_answers.back().is_none_or(|held| held.index <= index);
                assert!(is_newest, "held answers are in the order of their entries");
                self.held_answers.push_back(HeldAnswer { index, sender: answer, outcome });
            }
        }
    }

    /// Ends an automatic compaction. A rejected one is repeated at the next check.
    fn compaction_applied(&mut self, revision: i64, outcome: &Outcome) {
        let Some((_, since)) = self.auto_compaction.take_if(|(own, _)| *own == revision) else {
            return;
        };
        let mode = self.parts.compactor.mode();
        match outcome {
            Ok(_) | Err(Rejected::Compacted) => {
                self.parts.compactor.compaction_succeeded(self.now, revision);
                lifecycle_log::auto_compaction_finished(
                    mode,
                    revision,
                    self.now.saturating_sub(since),
                );
            }
            Err(refused) => lifecycle_log::auto_compaction_failed(mode, revision, refused),
        }
    }

    fn lease_keys(&self, request: &InternalRaftRequest) -> usize {
        let Some(revoke) = &request.lease_revoke else { return 0 };
        self.parts.state.views().leases.key_count(pintle_state::LeaseId(revoke.id))
    }

    /// Updates the metrics for an applied request, and logs it if it was slow or rejected.
    fn record_applied(
        &self,
        begun: Duration,
        request: &InternalRaftRequest,
        outcome: &Outcome,
        lease_keys: usize,
    ) {
        let took = self.context.slow_apply_log.now().saturating_sub(begun);
        let success = matches!(outcome, Ok(_) | Err(Rejected::Compacted));
        self.context.metrics.observe_apply(RequestKind::of(request), success, took);
        if let Ok(reply) = outcome {
            let txn = if let Reply::Txn(reply) = reply { Some(reply) } else { None };
            KeyOpCounts::of(request, txn, lease_keys).count(&self.context.metrics);
        }
        self.context.slow_apply_log.entry_applied(took, request, outcome);
    }

    fn handle_effect(&mut self, effect: Effect) {
        let now = self.now;
        match effect {
            Effect::Compaction(job) => self.follow_up.compactions.push(job),
            Effect::LeaseGranted(lease) => {
                self.context.metrics.leases_granted.inc();
                self.context.metrics.lease_ttls.observe(lease.ttl as f64);
                // The step may have begun before the grant was sent, or have waited for the disk.
                let now = self.context.environment.clock.now();
                self.context.lessor.lock().expiry.granted(now, lease);
            }
            Effect::LeaseRevoked(id) => {
                self.context.metrics.leases_revoked.inc();
                self.context.lessor.lock().expiry.revoked(id);
            }
            Effect::LeasesCheckpointed(checkpoints) => {
                let mut lessor = self.context.lessor.lock();
                for (id, remaining) in checkpoints {
                    lessor.expiry.checkpointed(now, id, remaining);
                }
                self.context.lessor.changed.notify_waiters();
                self.leases.checkpoints_stored();
            }
            Effect::ClusterVersion { before, now } => {
                self.context.member_log().cluster_version_changed(before, now);
                // An older storage version was raised with it; a newer one is lowered after a
                // snapshot.
                if before.is_none_or(|before| before < now) {
                    lifecycle_log::storage_version_set(now);
                }
            }
            Effect::AuthDisabled => self.context.tokens.clear(),
            Effect::UserInvalidated(username) => self.context.tokens.invalidate(&username),
            Effect::Authenticated { username, token } => {
                self.context.tokens.assign(now, &username, token);
            }
            Effect::None
            | Effect::AlarmsChanged
            | Effect::DowngradeChanged
            | Effect::MemberPublished(_)
            | Effect::AuthChanged => {}
        }
    }

    fn apply_conf_change(
        &mut self,
        at: EntryId,
        change: &ConfChange<Payload>,
    ) -> Result<(), Fatal> {
        let is_synced = self.parts.raft.stable_index() >= Some(LogIndex(at.index));
        assert!(is_synced, "a change of the members is never applied ahead of the log");
        let [single] = change.changes() else {
            return Err(Fatal::SeveralConfChanges(at.index));
        };
        let encoded = wire::conf_change_to_pb(change);
        let changed = self.parts.state.apply_conf_change(at, &encoded)?;
        let none = ConfChange::v1(single.kind, None);
        let (effective_change, outcome) = match changed {
            ConfChangeResult::Accepted(accepted) => {
                self.context.member_log().members_changed(&accepted);
                // A member that replays the log from before its addition cannot tell whether a
                // removal was forced.
                let own = self
                    .parts
                    .state
                    .views()
                    .members
                    .member(pintle_state::MemberId(self.context.member_id));
                if let (MemberChange::Remove(id), Some(_)) = (&accepted, own) {
                    let Context { removals, environment, member_dir, .. } = &*self.context;
                    removals.record(&*environment.disk, member_dir, at.index, id.0);
                }
                if accepted == MemberChange::Remove(pintle_state::MemberId(self.context.member_id))
                {
                    self.stop_at = Some(self.now + REMOVAL_GRACE);
                }
                (change, Ok(()))
            }
            ConfChangeResult::Rejected(rejected) => (&none, Err(rejected)),
            ConfChangeResult::AlreadyApplied => return Ok(()),
        };
        let conf_state = self.parts.raft.apply_conf_change(LogIndex(at.index), effective_change)?;
        self.parts.state.set_conf_state(wire::conf_state_to_pb(&conf_state));
        self.update_leader_flags();
        if outcome.is_ok() {
            self.update_peers();
        }
        // As in etcd, the status includes a change of the members once that is answered.
        self.publish_durable_index();
        if let Some(pending) = self.proposals.take_pending(encoded.id()) {
            let revision = self.parts.state.views().reader.current_revision();
            let outcome = outcome.map(|()| AppliedRequest {
                reply: Reply::Nothing,
                revision,
                timings: RequestTimings::default(),
            });
            let _ = pending.answer.send(outcome.map_err(Error::Rejected));
        }
        Ok(())
    }
}

fn stored_form(entry: &Entry<Payload>) -> pintle_proto::raftpb::Entry {
    let (kind, data) = wire::entry_data(&entry.body);
    let (index, term) = (Some(entry.id.index.0), Some(entry.id.term.0));
    pintle_proto::raftpb::Entry { index, term, r#type: Some(kind.into()), data: Some(data) }
}

/// Returns whether a request is about keys or leases, and not about the cluster or its users.
fn is_routine(request: &InternalRaftRequest) -> bool {
    request.txn.is_some()
        || request.put.is_some()
        || request.delete_range.is_some()
        || request.lease_grant.is_some()
        || request.lease_revoke.is_some()
        || request.lease_checkpoint.is_some()
        || request.authenticate.is_some()
}

fn is_auth_change(effect: &Effect) -> bool {
    matches!(effect, Effect::AuthChanged | Effect::AuthDisabled | Effect::UserInvalidated(_))
}
