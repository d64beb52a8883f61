//! A member without threads, for simulations. The caller runs the steps of the raft loop and the
//! work of the other threads, in any order.

mod inspection;
mod leases;
mod peers;
mod supervision;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{self, Waker};
use std::time::Duration;

use pintle_mvcc::{CompactJob, CompactionProgress};
use pintle_proto::etcdserverpb::InternalRaftRequest;
use pintle_raft::NodeId;
use pintle_state::{MemberChange, Reply};
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::bootstrap::{Bootstrapped, bootstrap_with_segments};
use crate::context::Context;
use crate::raft_loop::log_writer::{LogJob, LogWriter};
use crate::raft_loop::queue::{Command, Input, Proposal};
use crate::raft_loop::{AppliedRequest, RaftLoop};
use crate::storage::scrub::{Scrub, save_checksums};
use crate::storage::vacuum::Vacuum;
use crate::wire::member_change;
use crate::{Environment, Error, Fatal, Options};
pub use leases::PendingRenewal;

/// The result of a request, with the revision of the store after it.
type Outcome = Result<(Reply, i64), Error>;
type PendingOutcome = oneshot::Receiver<Result<AppliedRequest, Error>>;
type Job = Box<dyn FnOnce() -> Command + Send>;

/// A member that the caller steps. It has the same raft loop as [`Running`](crate::Running), but
/// does nothing between two calls.
///
/// After an error of any method the member has failed, as a running one would. Then only
/// [`Stepped::outcomes`] may be called.
pub struct Stepped {
    context: Arc<Context>,
    raft_loop: RaftLoop,
    corrected_members: usize,
    input: Input,
    is_commit_due: bool,
    syncs: VecDeque<(u64, Arc<LogWriter>)>,
    reads: BTreeMap<u64, oneshot::Receiver<Result<(), Error>>>,
    /// The read that the supervisor has asked for.
    own_read: Option<oneshot::Receiver<Result<(), Error>>>,
    pending_requests: BTreeMap<u64, PendingOutcome>,
    /// The pending requests that may be repeated, each with the end of its time limit.
    repeatable: BTreeMap<u64, (Arc<InternalRaftRequest>, Duration)>,
    compactions: VecDeque<CompactJob>,
    segments: VecDeque<pintle_wal::NextSegmentJob>,
    /// The work of other threads that ends with a command, by the time at which it does.
    jobs: Vec<(Duration, Job)>,
    job_time: Duration,
    vacuum: Vacuum,
    scrub: Scrub,
}

impl Stepped {
    /// Opens the member in the data directory, or creates a new one. Log segments have
    /// `segment_bytes`, and the db file is vacuumed from half as many free bytes on, as in a member
    /// of full size.
    pub fn bootstrap(
        environment: &Environment,
        options: &Options,
        segment_bytes: u64,
    ) -> Result<Self, Fatal> {
        let Bootstrapped { context, mut raft_loop, corrected_members } =
            bootstrap_with_segments(environment, options, segment_bytes)?;
        let compactions = raft_loop.take_resumed_compaction().into_iter().collect();
        Ok(Self {
            scrub: Scrub::new(options, context.now()),
            context,
            raft_loop,
            corrected_members,
            input: Input::default(),
            is_commit_due: false,
            syncs: VecDeque::new(),
            reads: BTreeMap::new(),
            own_read: None,
            pending_requests: BTreeMap::new(),
            repeatable: BTreeMap::new(),
            compactions,
            segments: VecDeque::new(),
            jobs: Vec::new(),
            job_time: Duration::ZERO,
            vacuum: Vacuum::new(segment_bytes / 2),
        })
    }

    /// Queues a request for the next step. Returns its id, which is also in the log entry. A
    /// repetition keeps the id, so that the log shows if a request is executed twice.
    pub fn propose(&mut self, request: InternalRaftRequest) -> u64 {
        let id = self.context.request_ids.next();
        let deadline = self.context.now() + self.context.limits.request_timeout;
        self.queue_attempt(id, Arc::new(request), deadline);
        id
    }

    fn queue_attempt(&mut self, id: u64, mut request: Arc<InternalRaftRequest>, end: Duration) {
        let (answer, outcome) = oneshot::channel();
        self.pending_requests.insert(id, outcome);
        match Proposal::new(id, &mut request, || self.views().members.cluster_version()) {
            Ok(proposal) => {
                let answer = Some(answer);
                self.input.proposals.push(Proposal { answer, is_repeatable: true, ..proposal });
            }
            Err(refused) => drop(answer.send(Err(refused))),
        }
        self.repeatable.insert(id, (request, end));
    }

    /// Runs a step of the raft loop, and sends a part of the history to slow watchers. Work for
    /// other threads is queued.
    pub fn step(&mut self, now: Duration) -> Result<(), Fatal> {
        self.damage().map_or(Ok(()), Err)?;
        self.run_due_jobs(now);
        let follow_up = self.raft_loop.step(now, &mut self.input)?;
        for job in follow_up.log_reads {
            self.jobs.push((now + self.job_time, Box::new(|| Command::LogRead(job.run()))));
        }
        if let Some(job) = follow_up.long_apply {
            self.jobs.push((now + self.job_time, Box::new(|| Command::Applied(job.run().into()))));
        }
        if follow_up.replaced.is_some() {
            save_checksums(self.views().backend.db()).map_err(pintle_mvcc::Error::from)?;
            self.compactions.clear();
            self.is_commit_due = false;
        }
        self.is_commit_due |= follow_up.commit;
        self.compactions.extend(follow_up.compactions);
        self.segments.extend(follow_up.next_segment);
        if let Some(LogJob { log, sync_number }) = follow_up.log {
            self.segments.extend(log.write()?);
            self.syncs.extend(sync_number.map(|number| (number, log)));
        }
        if let Some(job) = follow_up.snapshot {
            self.input.commands.push(Command::SnapshotWritten(job.run()));
        }
        if let Some(job) = follow_up.purge {
            job.run()?;
        }
        let _ = self.views().hub.poll_catch_up(&mut task::Context::from_waker(Waker::noop()));
        // Work that takes no time belongs to this call.
        if self.has_due_jobs(now) { self.step(now) } else { Ok(()) }
    }

    /// Returns the results since the last call, with the ids of the requests. A request that was
    /// lost with its leader is queued again instead, unless its time is over.
    pub fn outcomes(&mut self) -> Vec<(u64, Outcome)> {
        let mut outcomes = Vec::new();
        self.pending_requests.retain(|id, outcome| {
            let outcome = match outcome.try_recv() {
                Ok(answered) => answered.map(|answered| (answered.reply, answered.revision)),
                Err(TryRecvError::Closed) => Err(Error::Stopped),
                Err(TryRecvError::Empty) => return true,
            };
            outcomes.push((*id, outcome));
            false
        });
        outcomes.retain(|(id, outcome)| {
            let is_lost = matches!(outcome, Err(Error::NotExecuted));
            let now = self.context.now();
            let repeated = self.repeatable.remove(id).filter(|(_, end)| is_lost && now < *end);
            let Some((request, end)) = repeated else { return true };
            self.queue_attempt(*id, request, end);
            false
        });
        outcomes
    }

    /// Has the member call a tap after each entry from now on.
    pub fn set_tap(&mut self, tap: crate::Tap) {
        self.raft_loop.set_tap(|_| tap);
    }

    /// Asks for an image of the state, which a step takes after the next commit.
    pub fn request_image(&mut self) -> crate::PendingImage {
        let (command, image) = crate::PendingImage::new();
        self.input.commands.push(command);
        image
    }

    /// Seals the buffer of applied changes. Returns whether there were any.
    pub fn seal(&mut self) -> bool {
        self.raft_loop.flush(None).is_ok_and(|flush| flush.sealed)
    }

    /// Commits the sealed buffer to the db file, unless it waits for a sync of the log. Returns
    /// whether it has committed one.
    pub fn commit_sealed(&mut self) -> Result<bool, Fatal> {
        if !std::mem::take(&mut self.is_commit_due) && !self.raft_loop.begin_commit() {
            return Ok(false);
        }
        let committed = self.views().backend.commit_sealed().map_err(pintle_mvcc::Error::from)?;
        Ok(committed.is_some())
    }

    /// Runs a step of the vacuum if it is due. Returns whether it was.
    pub fn vacuum(&mut self, now: Duration) -> Result<bool, Fatal> {
        let backend = &self.raft_loop.state().views().backend;
        Ok(self.vacuum.step(backend.db(), || now).map_err(pintle_mvcc::Error::from)?)
    }

    /// Runs a step of the scrub if it is due.
    pub fn scrub(&mut self, now: Duration) -> Result<(), Fatal> {
        let db = self.raft_loop.state().views().backend.db();
        Ok(self.scrub.step(db, now).map(drop).map_err(pintle_mvcc::Error::from)?)
    }

    /// Returns the error for damage that any reader has found. The next step fails with it.
    pub fn damage(&self) -> Option<Fatal> {
        self.context.state_opener.damage_guard()?.failure()
    }

    /// Runs a step of the oldest compaction; `None` if there is none.
    pub fn step_compaction(&mut self, limit: usize) -> Result<Option<CompactionProgress>, Fatal> {
        let Some(job) = self.compactions.front_mut() else { return Ok(None) };
        let progress = job.step(limit)?;
        if progress == CompactionProgress::Done {
            self.compactions.pop_front();
        }
        Ok(Some(progress))
    }

    /// Prepares the next log segment if the log has requested it. Returns whether that succeeded;
    /// an error does not fail the member.
    pub fn prepare_segment(&mut self) -> bool {
        self.segments.pop_front().is_some_and(|job| job.run().is_ok())
    }

    /// Stops the member and commits everything applied to the db file. After that, only
    /// [`Stepped::outcomes`] may be called.
    pub fn close(&mut self) -> Result<(), Fatal> {
        self.input.clear();
        self.raft_loop.close()
    }

    /// Requests a linearizable read. [`Stepped::finished_reads`] returns its id once it may be
    /// made.
    pub fn read(&mut self) -> u64 {
        let (read, result) = oneshot::channel();
        let id = self.context.request_ids.next();
        self.reads.insert(id, result);
        match self.reads_without_quorum() {
            true => drop(read.send(Ok(()))),
            false => self.input.reads.push(read),
        }
        id
    }

    /// Returns the ids of the reads that were confirmed or have failed since the last call.
    pub fn finished_reads(&mut self) -> Vec<(u64, Result<(), Error>)> {
        let mut answers = Vec::new();
        self.reads.retain(|id, result| {
            let outcome = match result.try_recv() {
                Ok(outcome) => outcome,
                Err(TryRecvError::Closed) => Err(Error::Stopped),
                Err(TryRecvError::Empty) => return true,
            };
            answers.push((*id, outcome));
            false
        });
        answers
    }

    /// Transfers the leadership in the next step.
    pub fn transfer(&mut self, to: u64) {
        self.input.commands.extend(NodeId::new(to).map(Command::Transfer));
    }

    /// Proposes a change of the members. [`Stepped::outcomes`] returns its result.
    pub fn change_members(&mut self, change: &MemberChange) -> u64 {
        let id = self.context.request_ids.next();
        let change = member_change::conf_change(id, change, self.context.limits.max_learners);
        let (answer, outcome) = oneshot::channel();
        self.pending_requests.insert(id, outcome);
        self.input.commands.push(Command::Change { id, change, answer });
        id
    }

    /// Sets whether steps sync the log, or leave that to [`Stepped::sync`].
    pub fn sync_inline(&mut self, inline: bool) {
        self.raft_loop.sync_inline(inline);
    }

    /// Returns the number of the next requested sync.
    pub fn next_sync(&self) -> Option<u64> {
        self.syncs.front().map(|(number, _)| *number)
    }

    /// Makes the next requested sync of the log. Returns whether there was one.
    pub fn sync(&mut self) -> bool {
        let Some((number, log)) = self.syncs.pop_front() else { return false };
        self.input.commands.push(Command::Synced { number, outcome: log.sync() });
        true
    }

    /// Returns the time of the next step that is due without further input.
    pub fn wake_at(&self) -> Duration {
        if !self.input.proposals.is_empty() {
            return self.context.now();
        }
        self.jobs.iter().map(|(end, _)| *end).fold(self.raft_loop.wake_at(), Duration::min)
    }

    /// Sets the time that the next long applies and reads of old entries take.
    pub fn set_job_time(&mut self, time: Duration) {
        self.job_time = time;
    }

    /// Returns whether the time of a long apply or of a read of old entries is over.
    pub fn has_due_jobs(&self, now: Duration) -> bool {
        self.jobs.iter().any(|(end, _)| *end <= now)
    }

    /// Runs these jobs, as the next step would. Returns whether all reads have succeeded.
    pub fn run_due_jobs(&mut self, now: Duration) -> bool {
        let due_jobs = self.jobs.extract_if(.., |(end, _)| *end <= now);
        self.input.commands.extend(due_jobs.map(|(_, job)| job()));
        !self
            .input
            .commands
            .iter()
            .any(|it| matches!(it, Command::LogRead(it) if it.result.is_err()))
    }

    /// Returns the number of entries that were read from the log on disk for other members.
    pub fn old_entries_read(&self) -> u64 {
        self.context.metrics.catch_up_entries.get()
    }
}
