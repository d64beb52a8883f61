//! The thread that runs compactions, in small steps with pauses between them.

use std::collections::VecDeque;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use pintle_env::Clock;
use pintle_goformat::{GoDuration, human_bytes};
use pintle_mvcc::{Backend, CompactJob, CompactionProgress, Reader};
use tokio::sync::watch;

use crate::observability::metrics::Metrics;

/// Time between two checks whether a compaction still has to wait for readers or for a commit.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// Longest pause while the index is compacted. It lets writers take the lock. The configured pause
/// is meant for the disk, and would make compactions take up to twice as long as in etcd.
const MAX_INDEX_PAUSE: Duration = Duration::from_millis(1);

/// Handle of the compaction thread. A compaction that is interrupted by a stop continues at the
/// next start.
#[derive(Debug)]
pub(crate) struct CompactionThread {
    requests: mpsc::Sender<Request>,
    changes: watch::Receiver<()>,
}

enum Request {
    Compact(Box<CompactJob>),
    Replace(Reader),
    Stop,
}

/// The state of the thread.
pub(crate) struct CompactionWorker {
    requests: mpsc::Receiver<Request>,
    changes: watch::Sender<()>,
    pace: CompactionPace,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    store: Reader,
    jobs: VecDeque<CompactJob>,
    /// The time at which the first of the jobs has begun.
    started: Option<Duration>,
    is_stopped: bool,
}

/// Size of the steps, and the pause between them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CompactionPace {
    /// Keys or records per step.
    pub(crate) batch: usize,
    /// Pause between two steps.
    pub(crate) pause: Duration,
}

impl CompactionThread {
    /// Returns the handle and the state of the thread, which begins with the `resumed` job.
    pub(crate) fn new(
        pace: CompactionPace,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
        store: Reader,
        resumed: Option<CompactJob>,
    ) -> (Self, CompactionWorker) {
        let (sender, requests) = mpsc::channel();
        let changes = watch::Sender::new(());
        let this = Self { requests: sender, changes: changes.subscribe() };
        let (jobs, started, is_stopped) = (resumed.into_iter().collect(), None, false);
        (
            this,
            CompactionWorker {
                requests,
                changes,
                pace,
                clock,
                metrics,
                store,
                jobs,
                started,
                is_stopped,
            },
        )
    }

    /// Queues a job.
    pub(crate) fn add(&self, job: CompactJob) {
        self.send(Request::Compact(Box::new(job)));
    }

    /// Drops the jobs of a store that a snapshot has replaced.
    pub(crate) fn replace_store(&self, store: Reader) {
        self.send(Request::Replace(store));
    }

    /// Ends the thread after its current step.
    pub(crate) fn stop(&self) {
        self.send(Request::Stop);
    }

    fn send(&self, request: Request) {
        // The thread has ended only if the member has failed.
        let _ = self.requests.send(request);
    }

    /// Returns a receiver that is notified when a compaction ends or the store is replaced.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changes.clone()
    }
}

impl CompactionWorker {
    /// Runs steps until the thread is stopped or fails.
    pub(crate) fn run(mut self) -> Result<(), pintle_mvcc::Error> {
        let mut pause = Duration::ZERO;
        while !self.is_stopped {
            match self.requests.recv_timeout(pause) {
                Ok(request) => self.handle(request),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
            }
            pause = self.step()?.unwrap_or(Duration::MAX);
        }
        Ok(())
    }

    fn handle(&mut self, request: Request) {
        match request {
            Request::Compact(job) => self.jobs.push_back(*job),
            Request::Replace(store) => {
                self.jobs.clear();
                self.started = None;
                std::mem::replace(&mut self.store, store).load_remaining_rows();
                self.changes.send_replace(());
            }
            Request::Stop => self.is_stopped = true,
        }
    }

    /// Takes the new requests, and runs a step of the oldest job. Returns the pause until the next
    /// step, or `None` if there is nothing to do.
    pub(crate) fn step(&mut self) -> Result<Option<Duration>, pintle_mvcc::Error> {
        while let Ok(request) = self.requests.try_recv() {
            self.handle(request);
        }
        let Some(job) = self.jobs.front_mut().filter(|_| !self.is_stopped) else { return Ok(None) };
        if self.store.backend().pending().blocks_compaction {
            return Ok(Some(RETRY_INTERVAL));
        }
        let started = *self.started.get_or_insert_with(|| self.clock.now());
        let timer = self.metrics.compaction_pause.start_timer();
        let (before, in_index) = (job.deleted(), job.is_compacting_index());
        let progress = job.step(self.pace.batch)?;
        // This metric is in milliseconds.
        self.metrics.compaction_pause.observe(timer.stop_and_discard() * 1000.0);
        self.metrics.compacted_keys.inc_by((job.deleted() - before) as u64);
        let took = self.clock.now() - started;
        if in_index && !job.is_compacting_index() {
            self.metrics.index_compaction_pause.observe(millis(took));
            tracing::info!(revision = job.revision(), "compact tree index");
        }
        Ok(Some(match progress {
            CompactionProgress::More if in_index => self.pace.pause.min(MAX_INDEX_PAUSE),
            CompactionProgress::More if job.scans() => self.pace.pause,
            // A step with large leaves deletes only a part of a batch.
            CompactionProgress::More => {
                let share = (job.deleted() - before) as f64 / self.pace.batch.max(1) as f64;
                self.pace.pause.mul_f64(share)
            }
            CompactionProgress::Waiting => RETRY_INTERVAL,
            CompactionProgress::Done => {
                self.metrics.compaction_total.observe(millis(took));
                self.metrics.compaction_last.set(self.clock.unix().as_secs() as f64);
                log_finished(job, took, self.store.backend());
                self.changes.send_replace(());
                self.jobs.pop_front();
                self.started = None;
                Duration::ZERO
            }
        }))
    }
}

fn log_finished(job: &CompactJob, took: Duration, backend: &Backend) {
    let (size, in_use) = (backend.db().size(), backend.db().size_in_use());
    let hash = job.hash();
    tracing::info!(
        "compact-revision" = job.revision(),
        took = %GoDuration::from_std(took),
        "number-of-keys-compacted" = job.deleted(),
        hash = hash.as_ref().map(|hash| hash.hash),
        "current-db-size-bytes" = size,
        "current-db-size" = human_bytes(size),
        "current-db-size-in-use-bytes" = in_use,
        "current-db-size-in-use" = human_bytes(in_use),
        "finished scheduled compaction"
    );
    if let Some(hash) = hash {
        tracing::info!(
            hash = hash.hash,
            revision = hash.revision,
            "compact-revision" = hash.compact_revision,
            "storing new hash"
        );
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use pintle_env::{ManualClock, SimDisk};
    use pintle_mvcc::Store;

    use super::*;

    #[test]
    fn a_compaction_needs_little_space_however_slow_the_commits_are() {
        let disk = Arc::new(SimDisk::new(1));
        let backend =
            Backend::open(disk, Path::new("/db"), pintle_bolt::Options::default()).unwrap();
        let mut store =
            Store::open(backend.clone(), pintle_mvcc::Options::without_values()).unwrap();
        for number in 0..400_u32 {
            let mut txn = store.writer.txn();
            txn.put(&number.to_be_bytes(), &vec![1; 100_000], 0);
            txn.put(b"overwritten", b"", 0);
            txn.finish();
        }
        let job = store.writer.compact(store.reader.current_revision()).ok();
        let pace = CompactionPace { batch: 20, pause: Duration::ZERO };
        let (_, mut worker) = CompactionThread::new(
            pace,
            Arc::new(ManualClock::default()),
            Arc::default(),
            store.reader,
            job,
        );
        while backend.seal() {
            backend.commit_sealed().unwrap();
            assert!(backend.db().size() < 60 << 20, "{} bytes", backend.db().size());
            (0..100).for_each(|_| _ = worker.step().unwrap());
        }
        assert_eq!(worker.step().unwrap(), None);
    }
}
