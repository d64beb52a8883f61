//! The state of a node and its handling of messages.

mod election;
mod follower;
mod leader;
mod membership;
mod old_entries;
mod snapshot;
mod tick;
mod transfer;

pub(crate) use leader::payload_bytes;
pub use snapshot::SnapshotStatus;

pub use follower::MAX_OVERLAP;

use crate::conf_change::ConfState;
use crate::conf_changer;
use crate::config::{Config, limit};
use crate::entry::Payload;
use crate::error::{CampaignError, DropReason, Fatal, StartError, StepError};
use crate::log::RaftLog;
use crate::message::{Body, Message};
use crate::read_only::{ReadOnly, ReadRequest, ReadState};
use crate::rng::SplitMix64;
use crate::storage::Storage;
use crate::trace::{TraceEvent, TraceKind};
use crate::tracker::Tracker;
use crate::tracker::progress::Progress;
use crate::types::{HardState, LogIndex, NodeId, SoftState, StateRole, Term};
use alloc::vec::Vec;

/// The state of a node. Its methods are in the files of `raft/`, by role.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Raft<P, S> {
    pub(crate) id: NodeId,
    pub(crate) term: Term,
    pub(crate) vote: Option<NodeId>,
    pub(crate) role: StateRole,
    pub(crate) leader: Option<NodeId>,
    /// The leader of this term, after `forget_leader` and before the next message from it.
    forgotten: Option<NodeId>,
    /// Set with [`Config::request_overlap`] from the start of a term to the first acknowledgement
    /// in it. Not after a restart: a leader takes the rejection of an entry that was acknowledged
    /// to it for a lost log.
    needs_overlap: bool,
    pub(crate) is_learner: bool,
    pub(crate) log: RaftLog<P, S>,
    pub(crate) tracker: Tracker,

    /// Messages to send at once.
    pub(crate) messages: Vec<Message<P>>,
    /// Messages to send after all previous state is on disk. Those to this node itself are then
    /// processed.
    pub(crate) messages_after_append: Vec<Message<P>>,
    pub(crate) read_states: Vec<ReadState<P>>,

    /// The target of a leader transfer in progress.
    pub(crate) transferee: Option<NodeId>,
    /// Set when this leader has sent a `TimeoutNow`. Its read lease is then void for the rest of
    /// the term, even if the transfer is aborted, since the message may still arrive.
    read_lease_revoked: bool,
    /// Index of the conf change or snapshot that the current configuration is from.
    config_index: LogIndex,
    /// While a snapshot is being installed: the configuration of the old state machine.
    config_before_snapshot: Option<ConfState>,
    /// An index at or after the last conf change in a leader's log. The next conf change is
    /// rejected until this index is applied.
    pending_conf_index: LogIndex,
    /// Bytes of this leader's proposals that are not yet applied. May be too low, never too high.
    uncommitted_bytes: u64,
    /// Set if members may lack entries or the commit index. [`Self::send_due_appends`] then sends
    /// one append for all that has changed since the last `Ready`.
    append_due: bool,
    read_only: ReadOnly<P>,
    /// Reads that arrived before the first commit in this leader's term.
    pending_read_index: Vec<ReadRequest<P>>,

    /// Ticks since the last message from the leader or the last campaign. On a leader: ticks since
    /// the last quorum check.
    election_elapsed: u32,
    heartbeat_elapsed: u32,
    randomized_election_timeout: u32,
    rng: SplitMix64,

    pub(crate) fatal: Option<Fatal>,
    /// Recorded events. `None` if tracing is off.
    pub(crate) trace: Option<Vec<TraceEvent<P>>>,
    pub(crate) config: Config,
}

impl<P: Payload, S: Storage<P>> Raft<P, S> {
    pub(crate) fn new(config: Config, storage: S) -> Result<Self, StartError> {
        config.validate().map_err(StartError::Config)?;
        let (hard_state, conf_state) = storage.initial_state().map_err(Fatal::from)?;
        let mut log = RaftLog::new(
            storage,
            limit(config.max_committed_size_per_ready),
            config.apply_unstable,
        );
        log.commit_to(hard_state.commit)?;
        if config.applied != LogIndex::ZERO {
            let (applied, first, last) = (config.applied, log.first_index(), log.last_index());
            if applied > last || applied < first.prev() {
                return Err(StartError::AppliedOutOfRange { applied, first, last });
            }
            // Applied entries are committed, even if the commit index was not stored: the commit
            // index alone is not synced, while the state machine may have been saved.
            log.commit_to(applied)?;
            log.applied_to(applied, 0);
        }
        let mut tracker = Tracker::new(config.inflight_limits());
        (tracker.config, tracker.peers) =
            conf_changer::restore(&tracker, log.last_index(), &conf_state)
                .map_err(StartError::ConfState)?;
        let config_index = log.applied();
        let mut node = Self {
            id: config.id,
            term: hard_state.term,
            vote: hard_state.vote,
            role: StateRole::Follower,
            leader: None,
            forgotten: None,
            needs_overlap: false,
            is_learner: tracker.peers.get(config.id).is_some_and(Progress::is_learner),
            log,
            tracker,
            messages: Vec::new(),
            messages_after_append: Vec::new(),
            read_states: Vec::new(),
            transferee: None,
            read_lease_revoked: false,
            config_index,
            config_before_snapshot: None,
            pending_conf_index: LogIndex::ZERO,
            uncommitted_bytes: 0,
            append_due: false,
            read_only: ReadOnly::new(),
            pending_read_index: Vec::new(),
            election_elapsed: 0,
            heartbeat_elapsed: 0,
            randomized_election_timeout: 0,
            rng: SplitMix64::new(config.seed, config.id.get()),
            fatal: None,
            trace: None,
            config,
        };
        node.become_follower(node.term, None);
        node.trace = node.config.trace.then(Vec::new);
        node.trace_start();
        Ok(node)
    }

    pub(crate) fn soft_state(&self) -> SoftState {
        SoftState { leader: self.leader, role: self.role }
    }

    pub(crate) fn hard_state(&self) -> HardState {
        HardState { term: self.term, vote: self.vote, commit: self.log.committed() }
    }

    /// Returns the error that has stopped this node, if any.
    pub(crate) fn halted(&self) -> Option<&Fatal> {
        self.fatal.as_ref().filter(|fatal| fatal.halts())
    }

    /// Records a failure, unless a worse one is already known.
    pub(crate) fn fail(&mut self, fatal: Fatal) {
        // A node that lost its log may also lose its disk. The more severe error replaces the
        // other.
        if self.fatal.as_ref().is_none_or(|known| !known.halts()) {
            self.fatal = Some(fatal);
        }
    }

    /// Returns the value of a result, or records the failure and returns `None`.
    pub(crate) fn record_failure<T>(&mut self, result: Result<T, Fatal>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(fatal) => {
                self.fail(fatal);
                None
            }
        }
    }

    pub(crate) fn set_randomized_election_timeout(&mut self, ticks: u32) {
        self.randomized_election_timeout = ticks;
    }

    pub(crate) fn randomized_election_timeout(&self) -> u32 {
        self.randomized_election_timeout
    }

    /// Resets the random number generator, so that the state explorer treats states as equal that
    /// differ only in future random numbers.
    #[cfg(test)]
    pub(crate) fn reset_rng(&mut self) {
        self.rng = SplitMix64::new(0, 0);
    }

    fn send(&mut self, to: NodeId, body: Body<P>) {
        let term = if body.lacks_sender_term() { Term::ZERO } else { self.term };
        self.send_with_term(term, to, body);
    }

    /// Sends a message with a term other than the current one, as votes and pre-votes need.
    fn send_with_term(&mut self, term: Term, to: NodeId, body: Body<P>) {
        self.queue_message(Message { from: self.id, to, term, body });
    }

    fn queue_message(&mut self, message: Message<P>) {
        self.trace_send(&message);
        if message.body.waits_for_append() {
            self.messages_after_append.push(message);
        } else {
            debug_assert_ne!(message.to, self.id, "only gated messages go to the node itself");
            self.messages.push(message);
        }
    }

    fn reset(&mut self, term: Term) {
        if self.term != term {
            self.term = term;
            // Only for a new term: stepping down within a term must not allow a second vote in it
            // (microsoft/CCF #8094).
            self.vote = None;
            self.needs_overlap = self.config.request_overlap;
        }
        self.leader = None;
        self.forgotten = None;
        self.election_elapsed = 0;
        self.heartbeat_elapsed = 0;
        let jitter = self.config.election_jitter.unwrap_or(self.config.election_tick);
        self.randomized_election_timeout =
            self.config.election_tick.saturating_add(self.rng.below(jitter));
        self.transferee = None;
        self.read_lease_revoked = false;
        self.tracker.reset_votes();
        let last = self.log.last_index();
        let limits = self.tracker.limits;
        for (id, progress) in self.tracker.peers.iter_mut() {
            *progress = Progress::new(last.next(), limits, progress.is_learner());
            if id == self.id {
                progress.set_matched(last);
            }
        }
        self.pending_conf_index = LogIndex::ZERO;
        self.uncommitted_bytes = 0;
        self.append_due = false;
        // Drop the reads of the earlier leadership. Clients are informed by the change of the role.
        self.read_only = ReadOnly::new();
        self.pending_read_index.clear();
    }

    pub(crate) fn become_follower(&mut self, term: Term, leader: Option<NodeId>) {
        self.reset(term);
        self.leader = leader;
        self.role = StateRole::Follower;
        self.trace(|_| TraceKind::BecomeFollower);
    }

    /// Processes a message.
    pub(crate) fn step(&mut self, message: Message<P>) -> Result<(), StepError> {
        if let Some(fatal) = self.halted() {
            return Err(fatal.clone().into());
        }
        self.trace(|_| TraceKind::Receive(message.clone()));
        let result = self.step_by_term(message);
        if let Err(StepError::Fatal(fatal)) = &result {
            self.fail(fatal.clone());
        }
        result
    }

    fn step_by_term(&mut self, message: Message<P>) -> Result<(), StepError> {
        if !message.is_well_formed() {
            return Err(StepError::Malformed);
        }
        if let Body::VoteResp { committed: Some(id), .. }
        | Body::PreVoteResp { committed: Some(id), .. } = message.body
            && self.log.matches(id)?
        {
            // This holds in any term: committed entries stay committed.
            self.log.commit_to(id.index)?;
        }
        let is_fenced = matches!(message.body, Body::Propose { .. }) && message.term != Term::ZERO;
        if is_fenced && (self.role, self.term) != (StateRole::Leader, message.term) {
            // It must not be forwarded either: its sender repeats it in a later term.
            return Err(StepError::Dropped(DropReason::OtherTerm));
        }
        if !message.body.lacks_sender_term() {
            if message.term > self.term {
                if !self.handle_higher_term(&message) {
                    return Ok(());
                }
            } else if message.term < self.term {
                self.reply_to_lower_term(&message);
                return Ok(());
            }
        }
        match message.body {
            Body::Vote { last, transfer: _ } => {
                self.handle_vote(message.from, message.term, last, false)
            }
            Body::PreVote { last } => self.handle_vote(message.from, message.term, last, true),
            _ => match self.role {
                StateRole::Follower => self.step_follower(message),
                StateRole::PreCandidate | StateRole::Candidate => self.step_candidate(message),
                StateRole::Leader => self.step_leader(message),
            },
        }
    }

    /// Handles the term of a message from a later term, usually by becoming a follower in that
    /// term. Returns whether to process the message.
    fn handle_higher_term(&mut self, message: &Message<P>) -> bool {
        let (vote, transfer) = match message.body {
            Body::Vote { transfer, .. } => (true, transfer),
            Body::PreVote { .. } => (true, false),
            _ => (false, false),
        };
        // A member that received a message from the leader within an election timeout does not help
        // to depose it (thesis 4.2.3 and 6.4.1), unless the leader itself started a transfer. In
        // particular, a removed member that no longer receives heartbeats cannot disturb the
        // cluster.
        if vote && !transfer && self.in_lease() {
            return false;
        }
        match message.body {
            // The candidate has not raised its term for a pre-vote, so this node does not either.
            Body::PreVote { .. } | Body::PreVoteResp { reject: false, .. } => {}
            _ => {
                let leader = message.body.is_from_leader().then_some(message.from);
                self.become_follower(message.term, leader);
            }
        }
        true
    }

    fn in_lease(&self) -> bool {
        self.config.check_quorum
            && self.leader.is_some()
            && self.election_elapsed < self.config.election_tick
    }

    /// Responds to a message from an earlier term. It is ignored, with two exceptions that prevent
    /// a deadlock.
    fn reply_to_lower_term(&mut self, message: &Message<P>) {
        match message.body {
            // A leader in an earlier term. With check-quorum or pre-vote it does not learn our
            // higher term through elections, since the other members ignore our vote requests. It
            // learns it from this response and steps down, after which an election can succeed
            // (etcd #8243, openraft #1796).
            Body::Append { .. } | Body::Heartbeat { .. }
                if self.config.check_quorum || self.config.pre_vote =>
            {
                self.send(message.from, Body::AppendResp { index: LogIndex::ZERO, reject: None });
            }
            // Pre-vote may have been enabled while a candidate without it had a higher term and a
            // shorter log. Ignoring the request would block both members forever (etcd #8501).
            Body::PreVote { .. } => {
                let committed = self.committed_for_stale_voters();
                self.send(message.from, Body::PreVoteResp { reject: true, committed });
            }
            _ => {}
        }
    }

    /// Starts an election if the node's state allows it.
    pub(crate) fn campaign(&mut self) -> Result<(), CampaignError> {
        let kind = if self.config.pre_vote {
            election::Campaign::PreElection
        } else {
            election::Campaign::Election
        };
        self.start_campaign(kind)
    }

    /// Like [`Self::campaign`], but always with a pre-vote.
    pub(crate) fn pre_campaign(&mut self) -> Result<(), CampaignError> {
        self.start_campaign(election::Campaign::PreElection)
    }

    pub(crate) fn cancel_pre_campaign(&mut self) {
        if self.role == StateRole::PreCandidate {
            self.tracker.reset_votes();
            self.role = StateRole::Follower;
        }
    }

    /// Returns an error if the node has stopped.
    pub(crate) fn check_halted(&self) -> Result<(), StepError> {
        match self.halted() {
            Some(fatal) => Err(fatal.clone().into()),
            None => Ok(()),
        }
    }
}
