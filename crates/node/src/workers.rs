//! The background work of a member, apart from the threads that run it.
//!
//! In whatever order the steps of two jobs run, both end with the right result, and the member goes
//! on committing to its db file. `overlap_tests` checks that for every pair of jobs.

#[cfg(test)]
mod overlap_tests;
#[cfg(test)]
mod test_cluster;

use std::sync::{Arc, Weak, mpsc};

use crate::compaction_thread::{CompactionPace, CompactionThread, CompactionWorker};
use crate::context::Context;
use crate::cpu_holder::CpuHolder;
use crate::db::{Committer, DbWorker};
use crate::node::Shared;
use crate::queue::Command;
use crate::raft_loop::RaftLoop;
use crate::snapshot::FileJob;
use crate::vacuum::Vacuum;
use crate::{Fatal, Options};

/// The threads that do work for the raft loop.
pub(crate) struct Workers {
    pub(crate) committer: Committer,
    pub(crate) compactions: CompactionThread,
    pub(crate) segments: mpsc::Sender<wal::NextSegmentJob>,
    pub(crate) syncs: mpsc::Sender<(u64, wal::SyncJob)>,
    pub(crate) snapshots: mpsc::Sender<FileJob>,
    pub(crate) cpu_holder: CpuHolder,
}

/// The other ends of [`Workers`], one for each thread.
pub(crate) struct WorkerStates {
    pub(crate) db: DbWorker,
    pub(crate) compaction: CompactionWorker,
    pub(crate) segment_jobs: mpsc::Receiver<wal::NextSegmentJob>,
    pub(crate) sync_jobs: mpsc::Receiver<(u64, wal::SyncJob)>,
    pub(crate) snapshot_jobs: mpsc::Receiver<FileJob>,
}

impl Workers {
    pub(crate) fn new(
        context: &Arc<Context>,
        raft_loop: &mut RaftLoop,
        options: &Options,
        vacuum: Vacuum,
        cpu_holder: CpuHolder,
    ) -> (Self, WorkerStates) {
        let metrics = &context.metrics;
        let (clock, context) = (Arc::clone(&context.environment.clock), Arc::clone(context));
        let committed = move |result: Result<(), bolt::Error>| match result {
            Ok(()) => context.wake(),
            Err(failure) => context.fail(Fatal::Storage(failure.into())),
        };
        let store = raft_loop.state().views().reader.clone();
        let (committer, db) = Committer::new(
            store.backend().clone(),
            Arc::clone(&clock),
            Arc::clone(metrics),
            vacuum,
            committed,
        );
        let pace =
            CompactionPace { batch: options.compaction_batch, pause: options.compaction_pause };
        let (compactions, compaction) = CompactionThread::new(
            pace,
            clock,
            Arc::clone(metrics),
            store,
            raft_loop.take_resumed_compaction(),
        );
        let (segments, segment_jobs) = mpsc::channel();
        let (syncs, sync_jobs) = mpsc::channel();
        let (snapshots, snapshot_jobs) = mpsc::channel();
        (
            Self { committer, compactions, segments, syncs, snapshots, cpu_holder },
            WorkerStates { db, compaction, segment_jobs, sync_jobs, snapshot_jobs },
        )
    }
}

impl FileJob {
    /// Runs the job and reports its result to the member. Returns whether the thread continues.
    pub(crate) fn run(self, shared: &Weak<Shared>) -> bool {
        match self {
            Self::WriteSnapshot(job) => {
                let written = job.run();
                let Some(shared) = shared.upgrade() else { return false };
                shared.queue.push_command(Command::SnapshotWritten(written));
                shared.context.wake();
            }
            Self::Purge(job) => {
                if let Err(failure) = job.run()
                    && let Some(shared) = shared.upgrade()
                {
                    shared.context.fail(failure);
                }
            }
            Self::Stop => return false,
        }
        true
    }
}
