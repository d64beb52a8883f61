//! The raft loop, which alone changes the raft node, the log and the state machine.
//!
//! It has no thread and no clock. Each step gets the input and the time from its caller: the raft
//! thread, the thread of a request, or a simulation.
//!
//! Files in reading order: this one, `queue`, `batch`, `propose`, `proposals`, `fence`, `log`,
//! `log_writer`, `apply`, `apply_ahead`, `db_commits`, `backlog`, `read_index`, `catch_up`,
//! `messages`, `outbox`, `failover`, `election`, `silent_leader`, `supervision`, `leases`,
//! `unrenewed_file`, `old_entries`, `install_snapshot`, `lost_log`, `lost_position`, `first_vote`,
//! `history`, `history_marker`, `held_forwarded`, `publications`, `unneeded_entries`, `v2`,
//! `serving_learner`, `stalled_log`.

mod apply;
mod apply_ahead;
mod backlog;
pub(crate) mod batch;
mod catch_up;
mod db_commits;
mod election;
mod failover;
mod fence;
mod first_vote;
mod full_disk;
mod heartbeats;
mod held_forwarded;
mod history;
mod history_marker;
mod install_snapshot;
mod leases;
mod log;
pub(crate) mod log_writer;
mod lost_log;
mod lost_position;
mod messages;
mod old_entries;
mod outbox;
mod proposals;
mod propose;
mod publications;
pub(crate) mod queue;
mod read_index;
mod serving_learner;
mod silent_leader;
mod stalled_log;
mod supervision;
mod unneeded_entries;
mod unrenewed_file;
mod v2;

use std::sync::Arc;
use std::time::Duration;

use pintle_env::Random;
use pintle_mvcc::CompactJob;
use pintle_raft::{
    HardState, LogIndex, MemStorage, NodeId, RawNode, Ready, SoftState, StateRole, Storage as _,
};
use pintle_state::{Reply, State};

use crate::Fatal;
use crate::context::Context;
use crate::log_memory::LogMemory;
use crate::observability::slow_request_log::RequestTimings;
use crate::raft_loop::log_writer::{LogJob, LogWriter};
use crate::raft_loop::queue::Input;
use crate::storage::auto_compactor::AutoCompactor;
use crate::storage::snapshot::{PurgeJob, SnapshotJob, Snapshots};
use crate::transport::Peer;
use crate::wire::{self, Payload};
use apply::PendingApplies;
pub use apply::Tap;
use apply_ahead::HeldAnswers;
use backlog::Backlog;
use batch::Batch;
use catch_up::CatchUp;
use db_commits::DbCommits;
use election::Election;
use first_vote::FirstVote;
use heartbeats::HeartbeatTimes;
use history::History;
pub(crate) use install_snapshot::ReceivedSnapshot;
use leases::LeaseSchedule;
use log::PendingAppends;
use lost_log::LeaderCheck;
use messages::OutgoingSnapshots;
use old_entries::OldEntries;
pub(crate) use old_entries::{LogRead, LogReadJob};
use proposals::{PendingRequest, Proposals};
pub use propose::no_op_request;
pub(crate) use propose::no_space_alarm_request;
use read_index::PendingReads;
use serving_learner::AgeCheck;
use silent_leader::MachineProbes;
use unneeded_entries::UnneededEntries;

/// Ticks in which a starting member receives a message of the leader, if there is one.
const TICKS_TO_HEAR: u32 = 3;

/// The settings of the raft loop.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RaftLoopOptions {
    pub(crate) tick: Duration,
    pub(crate) election_timeout: Duration,
    /// The age of a sync from which on no entry is applied ahead of it.
    pub(crate) stall_timeout: Duration,
    pub(crate) batch_interval: Duration,
    pub(crate) defers_commits: bool,
    pub(crate) batch_limit: usize,
    /// Whether a member makes a pre-vote before it starts a term.
    pub(crate) pre_vote: bool,
    /// The feature gate `LeaseCheckpoint`.
    pub(crate) checkpoint_leases: bool,
    /// Number of applied entries kept in memory for members that are a little behind.
    pub(crate) catchup_entries: u64,
    /// Number of uncommitted entries from which on the member is busy, and delays batches.
    pub(crate) busy_entries: u64,
    /// See [`Options`](crate::Options).
    pub(crate) catch_up_log_bytes: Option<u64>,
    pub(crate) keys_per_step: usize,
    pub(crate) write_buffer_bytes: usize,
    pub(crate) log_memory: LogMemory,
    /// The feature gate `PriorityRequest`.
    pub(crate) prioritizes_revokes: bool,
    /// The size of a segment of the log.
    pub(crate) segment_bytes: u64,
    /// `--history-check`.
    pub(crate) history_check: bool,
    pub(crate) auto_rejoin: bool,
}

/// The components that the raft loop owns.
pub(crate) struct Parts {
    pub(crate) raft: RawNode<Payload, MemStorage<Payload>>,
    pub(crate) log: Arc<LogWriter>,
    pub(crate) state: State,
    pub(crate) compactor: AutoCompactor,
    pub(crate) snapshots: Snapshots,
    /// Members to contact until the log lists them.
    pub(crate) bootstrap_peers: Vec<Peer>,
    pub(crate) random: Random,
}

/// The result of an applied request.
#[derive(Debug)]
pub(crate) struct AppliedRequest {
    pub(crate) reply: Reply,
    /// The revision of the store after the request.
    pub(crate) revision: i64,
    pub(crate) timings: RequestTimings,
}

/// The progress of [`RaftLoop::flush`].
#[derive(Clone)]
pub(crate) struct Flush {
    /// Whether a buffer was sealed.
    pub(crate) sealed: bool,
    /// The number of commits after which the db file has everything applied before the flush.
    pub(crate) commits: u64,
    /// The db file that is flushed. A snapshot may replace it.
    pub(crate) backend: pintle_mvcc::Backend,
}

/// Work that a step leaves to other threads.
#[derive(Default)]
pub(crate) struct FollowUp {
    /// Whether the sealed buffer is to be committed.
    pub(crate) commit: bool,
    /// Compactions to run.
    pub(crate) compactions: Vec<CompactJob>,
    /// A log segment to prepare.
    pub(crate) next_segment: Option<pintle_wal::NextSegmentJob>,
    /// Records to write to the log.
    pub(crate) log: Option<LogJob>,
    /// The file of a snapshot to write. [`Command::SnapshotWritten`] reports the end.
    ///
    /// [`Command::SnapshotWritten`]: crate::raft_loop::queue::Command::SnapshotWritten
    pub(crate) snapshot: Option<SnapshotJob>,
    /// Old files to delete.
    pub(crate) purge: Option<PurgeJob>,
    /// Old entries to read for other members.
    pub(crate) log_reads: Vec<LogReadJob>,
    /// A request to apply, for which all later entries wait.
    pub(crate) long_apply: Option<pintle_state::LongApply>,
    /// The new state, if a snapshot was installed.
    pub(crate) replaced: Option<pintle_state::Views>,
}

/// Steps the raft node, the log and the state machine of a member.
pub(crate) struct RaftLoop {
    context: Arc<Context>,
    parts: Parts,
    options: RaftLoopOptions,
    ready: Ready<Payload>,
    released: Vec<pintle_raft::Message<Payload>>,
    outbox: outbox::Outbox,
    follow_up: FollowUp,
    proposals: Proposals,
    batch: Batch,
    catch_up: CatchUp,
    age_check: AgeCheck,
    pending_reads: PendingReads,
    pending_appends: PendingAppends,
    pending_applies: PendingApplies,
    held_answers: HeldAnswers,
    backlog: Backlog,
    old_entries: OldEntries,
    unneeded_entries: UnneededEntries,
    /// Whether steps write and sync the log, instead of leaving that to a thread.
    sync_inline: bool,
    election: Election,
    machine_probes: MachineProbes,
    /// The term of the last leader that this member has known.
    last_led_term: u64,
    /// Whether this step has lost the leader, or as the leader its quorum, by an election timeout.
    has_leader_timed_out: bool,
    heartbeats: HeartbeatTimes,
    leader_check: LeaderCheck,
    first_vote: FirstVote,
    history: History,
    outgoing_snapshots: OutgoingSnapshots,
    received_snapshot: Option<ReceivedSnapshot>,
    /// The time at which a removed member stops.
    stop_at: Option<Duration>,
    /// The term of this member as leader, once it has applied the first entry of that term.
    leader_term: Option<u64>,
    /// The index of the last change of the members that this leader has appended.
    last_conf_change: u64,
    /// The time at which this member has last become the leader.
    elected_at: Duration,
    /// A hard state that is not in the log yet. It has no new term or vote.
    unwritten_hard_state: Option<HardState>,
    now: Duration,
    next_tick: Duration,
    leases: LeaseSchedule,
    db_commits: DbCommits,
    /// The revision of an automatic compaction that was proposed and is not applied yet, and the
    /// time of the proposal.
    auto_compaction: Option<(i64, Duration)>,
    /// Set if the member makes backups.
    tap: Option<Tap>,
    /// Whether a step has failed. The state may then be inconsistent, so no other step runs.
    failed: bool,
}

impl RaftLoop {
    pub(crate) fn new(
        context: Arc<Context>,
        parts: Parts,
        options: RaftLoopOptions,
        now: Duration,
    ) -> Self {
        let found = parts.raft.status().hard_state;
        // The first entries of a new cluster are committed before the first step stores them.
        let is_stored = (1..=parts.raft.storage().last_index().0).contains(&found.commit.0);
        context.member_status.term.set(found.term.0);
        context.member_status.committed.set(found.commit.0);
        context.member_status.set_applied(parts.state.applied().index);
        context.member_status.durable.set(parts.state.applied().index);
        let raft_loop = Self {
            db_commits: DbCommits::new(&parts.state.views().backend, now + options.batch_interval),
            old_entries: OldEntries::new(parts.snapshots.last_index),
            context,
            parts,
            options,
            ready: Ready::default(),
            released: Vec::new(),
            outbox: outbox::Outbox::default(),
            follow_up: FollowUp::default(),
            proposals: Proposals::new(&options),
            batch: Batch::default(),
            catch_up: CatchUp::new(now),
            age_check: AgeCheck::default(),
            pending_reads: PendingReads::default(),
            pending_appends: PendingAppends::default(),
            pending_applies: PendingApplies::default(),
            held_answers: HeldAnswers::default(),
            backlog: Backlog::default(),
            unneeded_entries: UnneededEntries::default(),
            sync_inline: true,
            election: Election::new(now),
            machine_probes: MachineProbes::default(),
            last_led_term: 0,
            has_leader_timed_out: false,
            heartbeats: HeartbeatTimes::default(),
            leader_check: LeaderCheck::default(),
            first_vote: FirstVote::default(),
            history: History::default(),
            outgoing_snapshots: OutgoingSnapshots::default(),
            received_snapshot: None,
            stop_at: None,
            leader_term: None,
            last_conf_change: 0,
            elected_at: now,
            // The commit index comes from the db file, and the one in the log may be older. The
            // next start would ignore a snapshot beyond the one in the log, though its entries are
            // gone.
            unwritten_hard_state: is_stored.then_some(found),
            now,
            next_tick: now + options.tick,
            leases: LeaseSchedule::new(now),
            auto_compaction: None,
            tap: None,
            failed: false,
        };
        raft_loop.update_peers();
        raft_loop
    }

    /// Processes the input, which is empty afterwards, and the time that has passed: appends,
    /// syncs, sends, applies and answers. After an error no request gets an answer.
    pub(crate) fn step(&mut self, now: Duration, input: &mut Input) -> Result<FollowUp, Fatal> {
        let stepped = if self.failed { Err(Fatal::Failed) } else { self.try_step(now, input) };
        if stepped.is_err() {
            self.fail();
            input.clear();
        }
        stepped
    }

    /// Refuses all further steps, and drops the waiting requests.
    pub(crate) fn fail(&mut self) {
        self.failed = true;
        self.drop_requests();
    }

    fn drop_requests(&mut self) {
        self.proposals = Proposals::new(&self.options);
        self.batch = Batch::default();
        self.context.member_status.delays_proposals.set(false);
        self.pending_reads.clear();
        self.pending_applies = PendingApplies::default();
        self.held_answers.clear();
    }

    fn try_step(&mut self, now: Duration, input: &mut Input) -> Result<FollowUp, Fatal> {
        self.now = now;
        self.answer_reads();
        self.pending_applies.begin_step();
        self.check_contact();
        // Messages come first: a member that was suspended must not act on an outdated state.
        for event in input.peer_events.drain(..) {
            self.handle_peer_event(event)?;
        }
        self.report_lost_log()?;
        for command in input.commands.drain(..) {
            self.run_command(command)?;
        }
        self.continue_applies()?;
        if self.stop_at.is_some_and(|at| at <= now) {
            return Err(Fatal::Removed);
        }
        self.advance_time()?;
        self.propose_held();
        self.batch.proposals.append(&mut input.proposals);
        let has_proposed = self.propose_batch();
        self.pending_reads.add(&mut input.reads);
        self.serve_as_learner();
        self.process_ready_states()?;
        if self.propose_held() | self.supervise() {
            self.process_ready_states()?;
        }
        let role = self.parts.raft.status().soft_state.role;
        if self.is_sole_voter() && self.leader().is_none() && role == StateRole::Follower {
            // The only voter need not wait for an election timeout. Raft refuses this while
            // committed changes of the members are not applied, and the next step tries again. A
            // candidate only waits for the sync of its vote: another term would need another sync,
            // forever if steps come faster than syncs.
            if self.parts.raft.campaign().is_ok() {
                self.process_ready_states()?;
            }
        }
        self.plan_next_batch(has_proposed);
        self.snapshot_if_due()?;
        self.seal_if_due()?;
        self.publish_durable_index();
        self.answer_reads();
        self.follow_up.commit = self.begin_commit();
        self.context.member_status.syncs_log.set(self.pending_appends.is_syncing());
        self.context.member_status.has_stalled_log.set(self.is_sync_stalled());
        Ok(std::mem::take(&mut self.follow_up))
    }

    /// Processes the output of the raft node until there is none.
    fn process_ready_states(&mut self) -> Result<(), Fatal> {
        loop {
            self.request_read_index();
            self.serve_old_entries()?;
            while self.has_ready() {
                self.process_ready()?;
            }
            self.clear_checkpoints_if_due();
            self.serve_lessor(false);
            if !self.complete_appends()? && !self.has_ready() {
                break;
            }
        }
        self.discard_ignored_snapshot();
        self.measure_backlog();
        self.limit_log_memory()
    }

    fn has_ready(&mut self) -> bool {
        self.limit_apply_ahead();
        self.parts.raft.has_ready()
    }

    fn process_ready(&mut self) -> Result<(), Fatal> {
        let mut ready = std::mem::take(&mut self.ready);
        self.parts.raft.ready(&mut ready)?;
        if let Some(soft_state) = ready.soft_state.take() {
            self.soft_state_changed(soft_state)?;
        }
        self.context.member_status.term.set(self.parts.raft.status().hard_state.term.0);
        // Published before other members hear of it, and acknowledge the entries.
        self.context.member_status.committed.set(self.parts.raft.status().hard_state.commit.0);
        for read in ready.read_states.drain(..) {
            self.round_confirmed(read.index.0, &read.context.encoded);
        }
        self.update_lessor();
        let mut new_entries = ready.append.iter().flat_map(|append| &append.entries);
        if let Some(change) = new_entries.rfind(|entry| entry.body.is_conf_change()) {
            self.last_conf_change = change.id.index.0;
            self.update_leader_flags();
        }
        // A leader sends its messages before it appends the entries itself.
        self.send(&mut ready.messages);
        let conf_change = ready
            .apply
            .as_ref()
            .is_some_and(|apply| apply.entries.iter().any(|entry| entry.body.is_conf_change()));
        if let Some(append) = ready.append.take() {
            self.record_proposed_revokes(&append.entries);
            self.append(append)?;
        }
        if conf_change {
            // A crash must not undo a change of the configuration.
            self.sync_now()?;
        }
        if let Some(apply) = ready.apply.take() {
            self.apply(apply)?;
        }
        self.answer_reads();
        self.ready = ready;
        Ok(())
    }

    fn soft_state_changed(&mut self, soft_state: SoftState) -> Result<(), Fatal> {
        let leader = soft_state.leader.map_or(0, NodeId::get);
        let before = self.context.member_status.leader.read();
        let term = self.parts.raft.status().hard_state.term.0;
        if leader != 0 && leader != before {
            // A leader that was only suspected is no change, or a lossy link would fire alerts.
            let is_change = std::mem::replace(&mut self.last_led_term, term) != term;
            self.context.metrics.leader_changes.inc_by(is_change.into());
            self.context.member_log().leader_elected(before, leader, term);
            self.election.on_leader_elected(self.now);
        }
        if leader == 0 && before != 0 {
            self.context.member_log().leader_lost(before, term);
            let patience = match self.has_leader_timed_out {
                true => Duration::ZERO,
                false => self.options.election_timeout,
            };
            self.context.member_status.expect_leader_until(self.now + patience);
        }
        if leader != before {
            // The previous leader will not answer the requests for a read index.
            self.pending_reads.retry_unconfirmed();
            self.context.supervisor().note_leader(self.now, leader);
        }
        match soft_state.role {
            StateRole::PreCandidate => self.context.member_log().election_started(term),
            StateRole::Candidate if !self.options.pre_vote => {
                self.context.member_log().election_started(term.saturating_sub(1));
            }
            StateRole::Candidate | StateRole::Follower | StateRole::Leader => {}
        }
        self.context.member_status.set_role(soft_state.role);
        self.context.member_status.set_leader(leader, self.now);
        if soft_state.role != StateRole::Leader {
            self.leader_term = None;
            self.context.lessor.lock().demote();
            self.cancel_outgoing_snapshots();
            self.heartbeats.forget();
        } else {
            self.elected_at = self.now;
            // A member that is needed for the quorum may be too far behind for the log, so the
            // snapshot is needed before anything can be committed.
            self.create_raft_snapshot()?;
        }
        match soft_state.role {
            StateRole::PreCandidate => self.schedule_campaign(1),
            StateRole::Candidate => self.election.on_voted(self.now, self.options.election_timeout),
            // A leader that steps down may be the one with the longest log.
            StateRole::Follower if self.election.campaign_at().is_none() => {
                self.schedule_campaign(1);
            }
            StateRole::Follower | StateRole::Leader => {}
        }
        self.update_leader_flags();
        Ok(())
    }

    /// Publishes whether this member leads, and whether its reads need a quorum. A sole member that
    /// has applied an entry of its term has applied everything ever acknowledged.
    fn update_leader_flags(&self) {
        // A new voter may apply its promotion, and acknowledge writes, before this member does.
        let is_settled = self.last_conf_change <= self.parts.state.applied().index;
        let without_quorum = self.leader_term.is_some() && self.is_sole_voter() && is_settled;
        // So may a learner that serves clients.
        let is_alone = self.parts.raft.status().progress.len() == 1;
        self.context.member_status.reads_without_quorum.set(without_quorum && is_alone);
        self.context.member_status.leads.set(self.leader_term.is_some());
        self.context.lessor.lock().is_sole_voter = without_quorum;
        self.context.lessor.changed.notify_waiters();
    }

    fn is_sole_voter(&self) -> bool {
        let status = self.parts.raft.status();
        let voters = &status.config.voters;
        voters.incoming.as_slice() == [status.id] && voters.outgoing.is_empty()
    }

    /// Returns whether another member takes part in elections and confirms leaders.
    pub(crate) fn has_other_voters(&self) -> bool {
        let status = self.parts.raft.status();
        status.progress.iter().any(|(id, member)| *id != status.id && !member.is_learner())
    }

    fn leader(&self) -> Option<NodeId> {
        self.parts.raft.status().soft_state.leader
    }

    /// Seals the buffer of applied changes, so that a step has it committed to the db file. During
    /// a commit that is not possible: call again after it, with the result of this call. Fails
    /// after an error, because the buffer may contain a part of an entry.
    pub(crate) fn flush(&mut self, begun: Option<Flush>) -> Result<Flush, Fatal> {
        if self.failed {
            return Err(Fatal::Failed);
        }
        let backend = self.parts.state.views().backend.clone();
        let begun = begun.filter(|begun| begun.backend.is_same(&backend));
        if self.parts.state.is_applying() {
            self.db_commits.schedule_seal(self.now);
        }
        let wanted = begun.as_ref().map(|begun| begun.commits);
        let sealed = wanted.is_none_or(|commits| commits > self.db_commits.seals()) && self.seal();
        let commits = wanted
            .unwrap_or_else(|| self.db_commits.seals() + u64::from(backend.pending().ops > 0));
        Ok(Flush { sealed, commits, backend })
    }

    /// Returns true once for each sealed buffer, as soon as it may be committed.
    pub(crate) fn begin_commit(&mut self) -> bool {
        self.db_commits.begin(self.durable_index(), &self.parts.state.views().backend)
    }

    /// Commits everything to the db file and closes the log. No other thread may be committing.
    pub(crate) fn close(&mut self) -> Result<(), Fatal> {
        self.drop_requests();
        if self.failed {
            return Err(Fatal::Failed);
        }
        let backend = self.parts.state.views().backend.clone();
        self.sync_log_to(self.parts.state.applied().index)?;
        // First the sealed buffer, then the changes applied since.
        self.db_commits.begin(self.parts.state.applied().index, &backend);
        backend.commit_sealed().map_err(pintle_mvcc::Error::from)?;
        self.parts.state.seal();
        backend.commit_sealed().map_err(pintle_mvcc::Error::from)?;
        self.queue_append(&[]);
        self.write_now()?;
        let due = self.parts.snapshots.due_snapshot_at_stop(&self.parts.state);
        // After an unfinished entry nothing was sealed, and the next start applies the log.
        if let Some(due) = due.filter(|_| !self.parts.state.is_applying()) {
            let record = self.parts.snapshots.job(due).run()?.record;
            let index = record.index();
            self.parts.log.queue_snapshot(record);
            self.write_now()?;
            self.parts.snapshots.finish(index).run()?;
        }
        self.parts.log.sync()?;
        self.stop_lessor();
        Ok(())
    }

    /// Takes the compaction that the last run did not finish.
    pub(crate) fn take_resumed_compaction(&mut self) -> Option<CompactJob> {
        self.parts.state.take_resumed_compaction()
    }

    /// Sets whether steps write and sync the log, or leave that to a thread.
    pub(crate) fn sync_inline(&mut self, inline: bool) {
        self.sync_inline = inline;
    }

    /// Shortens the first election timeout to a few ticks, in which a leader would send a message.
    pub(crate) fn advance_election(&mut self, election_ticks: u32) {
        for _ in 0..election_ticks.saturating_sub(TICKS_TO_HEAR) {
            self.parts.raft.tick();
        }
    }

    /// Returns the time of the next step that is due without input.
    pub(crate) fn wake_at(&self) -> Duration {
        let can_apply = self.pending_applies.can_continue() && !self.are_write_buffers_full();
        if can_apply {
            return self.now;
        }
        let also = [
            self.election.campaign_at(),
            self.next_machine_probe_at(),
            self.pending_reads.next_round_at().filter(|_| self.leader().is_some()),
            self.proposals.give_up_at(),
            self.stop_at,
            self.batch.due_at(),
        ];
        also.into_iter().flatten().fold(self.next_tick, Duration::min)
    }

    pub(crate) fn state(&self) -> &State {
        &self.parts.state
    }

    pub(crate) fn status(&self) -> pintle_raft::Status<'_> {
        self.parts.raft.status()
    }

    /// Returns index and term of the log entries in raft's storage.
    pub(crate) fn log_ids(&self) -> Vec<(u64, u64)> {
        let entries = self.parts.raft.storage().iter();
        entries.map(|entry| (entry.id.index.0, entry.id.term.0)).collect()
    }

    /// Returns a log entry if it is in memory.
    pub(crate) fn log_entry(&self, index: u64) -> Option<pintle_proto::raftpb::Entry> {
        self.parts.raft.entry(LogIndex(index)).map(|entry| {
            let (kind, data) = wire::entry_data(&entry.body);
            pintle_proto::raftpb::Entry {
                r#type: Some(kind as i32),
                term: Some(entry.id.term.0),
                index: Some(entry.id.index.0),
                data: (!data.is_empty()).then_some(data),
            }
        })
    }

    fn advance_time(&mut self) -> Result<(), Fatal> {
        let now = self.now;
        let had_leader = self.leader().is_some();
        if now >= self.next_tick {
            self.serve_lessor(true);
            self.track_lags();
            self.drop_unneeded_entries()?;
            self.proposals.drop_abandoned();
            self.context.member_status.ticked.notify_waiters();
            if !self.pause_election() && !self.is_muted() {
                self.parts.raft.tick();
            }
            // Missed ticks are dropped, as in etcd: the others may have been suspended too.
            self.next_tick += self.options.tick;
            if self.next_tick <= now {
                self.next_tick = now + self.options.tick;
            }
        }
        self.forget_silent_leader();
        self.has_leader_timed_out = had_leader && self.leader().is_none();
        self.probe_machine_if_due();
        self.campaign_if_due();
        self.give_up_if_due();
        if self.pending_reads.tick(now) {
            self.report_slow_read_index();
        }
        self.compact_if_due();
        self.expire_if_due();
        Ok(())
    }

    /// Returns whether this member leads and has applied everything from before its term.
    fn leads(&self) -> bool {
        self.leader_term.is_some() && self.parts.raft.status().soft_state.role == StateRole::Leader
    }
}
