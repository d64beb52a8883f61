//! The background work of a member, apart from the threads that run it.
//!
//! In whatever order the steps of two jobs run, both end with the right result, and the member goes
//! on committing to its db file. `driver/tests.rs` checks that for every pair of jobs.

use std::sync::{Arc, mpsc};

use pintle_state::LongApply;

use crate::context::Context;
use crate::driver::Driver;
use crate::driver::cpu_holder::CpuHolder;
use crate::raft_loop::log_writer::LogJob;
use crate::raft_loop::queue::Command;
use crate::raft_loop::{LogReadJob, RaftLoop};
use crate::storage::compaction_thread::{CompactionPace, CompactionThread, CompactionWorker};
use crate::storage::db::{Committer, DbWorker};
use crate::storage::scrub::Scrub;
use crate::storage::snapshot::{PurgeJob, SnapshotJob};
use crate::storage::vacuum::Vacuum;
use crate::{Fatal, Options};

/// The work of the thread `snapshots`.
#[derive(Debug)]
pub(crate) enum FileJob {
    WriteSnapshot(Box<SnapshotJob>),
    Purge(PurgeJob),
    ReadLog(LogReadJob),
}

/// The threads that do work for the raft loop. In a channel of jobs, `None` ends the thread.
pub(crate) struct Workers {
    pub(crate) committer: Committer,
    pub(crate) compactions: CompactionThread,
    pub(crate) segments: mpsc::Sender<Option<pintle_wal::NextSegmentJob>>,
    pub(crate) log: mpsc::Sender<Option<LogJob>>,
    pub(crate) snapshots: mpsc::Sender<Option<FileJob>>,
    pub(crate) applies: mpsc::Sender<Option<LongApply>>,
    pub(crate) cpu_holder: CpuHolder,
}

/// The other ends of [`Workers`], one for each thread.
pub(crate) struct WorkerStates {
    pub(crate) db: DbWorker,
    pub(crate) compaction: CompactionWorker,
    pub(crate) segment_jobs: mpsc::Receiver<Option<pintle_wal::NextSegmentJob>>,
    pub(crate) log_jobs: mpsc::Receiver<Option<LogJob>>,
    pub(crate) apply_jobs: mpsc::Receiver<Option<LongApply>>,
    pub(crate) snapshot_jobs: mpsc::Receiver<Option<FileJob>>,
}

impl Workers {
    pub(crate) fn new(
        context: &Arc<Context>,
        raft_loop: &mut RaftLoop,
        options: &Options,
        vacuum: Vacuum,
    ) -> (Self, WorkerStates) {
        let metrics = &context.metrics;
        let (clock, context) = (Arc::clone(&context.environment.clock), Arc::clone(context));
        let committed = move |result: Result<(), pintle_bolt::Error>| match result {
            Ok(()) => context.wake(),
            Err(failure) => context.fail(Fatal::Storage(failure.into())),
        };
        let store = raft_loop.state().views().reader.clone();
        let (committer, db) = Committer::new(
            store.backend().clone(),
            Arc::clone(&clock),
            Arc::clone(metrics),
            vacuum,
            Scrub::new(options, clock.now()),
            committed,
        );
        let pace = CompactionPace {
            batch: options.compaction.batch_limit,
            pause: options.compaction.pause,
        };
        let (compactions, compaction) = CompactionThread::new(
            pace,
            clock,
            Arc::clone(metrics),
            store,
            raft_loop.take_resumed_compaction(),
        );
        let (segments, segment_jobs) = mpsc::channel();
        let (applies, apply_jobs) = mpsc::channel();
        let (log, log_jobs) = mpsc::channel();
        let (snapshots, snapshot_jobs) = mpsc::channel();
        (
            Self {
                committer,
                compactions,
                segments,
                log,
                snapshots,
                applies,
                cpu_holder: CpuHolder::default(),
            },
            WorkerStates { db, compaction, segment_jobs, log_jobs, apply_jobs, snapshot_jobs },
        )
    }

    /// Has the threads end after the jobs that they already have. Compactions are interrupted.
    pub(crate) fn stop(&self) {
        self.committer.stop();
        self.compactions.stop();
        // The threads may have ended before.
        let _ = self.segments.send(None);
        let _ = self.applies.send(None);
        let _ = self.log.send(None);
        let _ = self.snapshots.send(None);
    }
}

impl Driver {
    /// Runs a job of the thread `sync`, and reports its result to the member.
    pub(crate) fn run_log_job(&self, LogJob { log, sync_number }: LogJob) {
        let written = log.write().map(|next_segment| self.prepare_segment(next_segment));
        let Some(number) = sync_number else {
            return written.unwrap_or_else(|failure| self.context.fail(failure.into()));
        };
        let outcome = written.and_then(|()| log.sync());
        self.queue.push_command(Command::Synced { number, outcome });
        self.step_or_wake();
        self.workers.cpu_holder.hold(self.context.now());
    }

    /// Runs a job of the thread `apply`, and reports its result to the member.
    pub(crate) fn run_apply_job(&self, job: LongApply) {
        self.queue.push_command(Command::Applied(Box::new(job.run())));
        self.context.wake();
    }

    /// Passes a job to the thread `segments`, which ends only when the member stops.
    pub(super) fn prepare_segment(&self, job: Option<pintle_wal::NextSegmentJob>) {
        if job.is_some() {
            let _ = self.workers.segments.send(job);
        }
    }

    /// Runs a job of the thread `snapshots`, and reports its result to the member.
    pub(crate) fn run_file_job(&self, job: FileJob) {
        match job {
            FileJob::WriteSnapshot(job) => {
                self.queue.push_command(Command::SnapshotWritten(job.run()));
                self.context.wake();
            }
            FileJob::ReadLog(job) => {
                self.queue.push_command(Command::LogRead(job.run()));
                self.context.wake();
            }
            FileJob::Purge(job) => {
                if let Err(failure) = job.run() {
                    self.context.fail(failure);
                }
            }
        }
    }
}
