//! The thread that commits applied changes to the db file, and vacuums and scrubs it.
//!
//! Changes are durable in the log before that. So no request waits for this thread, and after a
//! crash the next start replays the entries that were not committed.
//!
//! All work is done in short steps, and each step first takes all new requests. So whatever else is
//! in progress, a requested commit is made by the next step, to the file that it belongs to.
//!
//! While another program such as `tar` has the file open, only commits change it, as in etcd: a
//! copy of the file of an idle member is valid. Vacuum and defragmentation wait, up to an hour.

use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use pintle_env::{Clock, Unpoisoned as _};
use pintle_mvcc::Backend;
use tokio::sync::{oneshot, watch};

use crate::observability::metrics::Metrics;
use crate::storage::defragment::Defragmentation;
use crate::storage::scrub::{Scrub, save_checksums};
use crate::storage::vacuum::Vacuum;

/// Time between two checks whether another program has closed the db file.
const OPEN_FILE_INTERVAL: Duration = Duration::from_millis(100);
/// Longest time between two steps, which also collect the system's events about the file.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// The handle of the thread. Clones refer to the same thread.
#[derive(Debug, Clone)]
pub(crate) struct Committer {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    pending: Mutex<PendingWork>,
    changed: Condvar,
    commits: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct PendingWork {
    sealed: bool,
    stop: bool,
    /// The thread has ended.
    closed: bool,
    vacuums: Vec<oneshot::Sender<Result<(), String>>>,
    /// The db file that replaces the previous one.
    replaced: Option<Backend>,
}

/// The state of the thread.
pub(crate) struct DbWorker {
    committer: Committer,
    backend: Backend,
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    vacuum: Vacuum,
    scrub: Scrub,
    defragmentation: Option<Defragmentation>,
    /// The callers that wait for the end of the defragmentation.
    callers: Vec<oneshot::Sender<Result<(), String>>>,
    /// Whether a vacuum or a defragmentation waits for another program to close the file.
    is_paused: bool,
    done: Box<dyn Fn(Result<(), pintle_bolt::Error>) + Send>,
}

impl Committer {
    /// Returns the handle and the state of the thread. It calls `done` after each commit, and with
    /// the error that ends it.
    pub(crate) fn new(
        backend: Backend,
        clock: Arc<dyn Clock>,
        metrics: Arc<Metrics>,
        vacuum: Vacuum,
        scrub: Scrub,
        done: impl Fn(Result<(), pintle_bolt::Error>) + Send + 'static,
    ) -> (Self, DbWorker) {
        let shared = Arc::new(Shared {
            pending: Mutex::default(),
            changed: Condvar::new(),
            commits: watch::Sender::new(0),
        });
        let this = Self { shared };
        // The first call begins to watch the file.
        backend.db().is_open_elsewhere();
        let worker = DbWorker {
            committer: this.clone(),
            backend,
            clock,
            metrics,
            vacuum,
            scrub,
            defragmentation: None,
            callers: Vec::new(),
            is_paused: false,
            done: Box::new(done),
        };
        (this, worker)
    }

    /// Has the thread commit the sealed buffer.
    pub(crate) fn commit_sealed(&self) {
        self.pending().sealed = true;
        self.shared.changed.notify_one();
    }

    /// Has the thread vacuum the whole file. The receiver gets the result.
    pub(crate) fn vacuum(&self) -> oneshot::Receiver<Result<(), String>> {
        let (answer, done) = oneshot::channel();
        let mut pending = self.pending();
        if !pending.closed {
            pending.vacuums.push(answer);
        }
        drop(pending);
        self.shared.changed.notify_one();
        done
    }

    /// Replaces the db file. Buffers that the previous one lacks are no longer needed.
    pub(crate) fn replace(&self, backend: Backend) {
        let mut pending = self.pending();
        pending.replaced = Some(backend);
        pending.sealed = false;
        drop(pending);
        self.shared.changed.notify_one();
    }

    /// Ends the thread after it has made the requested commit.
    pub(crate) fn stop(&self) {
        self.pending().stop = true;
        // After a panic of the thread, nothing else wakes the callers that wait for a commit.
        self.shared.commits.send_modify(|_| {});
        self.shared.changed.notify_one();
    }

    /// Returns a receiver that is notified of each commit.
    pub(crate) fn commits(&self) -> watch::Receiver<u64> {
        self.shared.commits.subscribe()
    }

    fn pending(&self) -> MutexGuard<'_, PendingWork> {
        self.shared.pending.lock().unpoisoned()
    }

    /// Waits until there is a new request, or for the timeout.
    fn wait_for_work(&self, timeout: Duration) {
        let idle = |pending: &mut PendingWork| {
            !(pending.sealed
                || pending.stop
                || !pending.vacuums.is_empty()
                || pending.replaced.is_some())
        };
        drop(self.shared.changed.wait_timeout_while(self.pending(), timeout, idle));
    }
}

/// The thread ends: it was stopped, or has passed an error to `done`.
#[derive(Debug)]
pub(crate) struct Ended;

impl DbWorker {
    /// Runs steps until the thread is stopped or fails.
    pub(crate) fn run(mut self) {
        while let Ok(pause) = self.step() {
            pintle_env::collect_freed_memory();
            self.committer.wait_for_work(pause);
        }
    }

    /// Takes the new requests, commits, and shrinks and scrubs the file by one step. Returns the
    /// time until the next step is due without a request.
    pub(crate) fn step(&mut self) -> Result<Duration, Ended> {
        let pending = std::mem::take(&mut *self.committer.pending());
        // A defragmentation begins again for a new file, and for what a new caller has deleted.
        if pending.replaced.is_some() || !pending.vacuums.is_empty() {
            self.defragmentation = None;
        }
        self.callers.extend(pending.vacuums);
        if let Some(backend) = pending.replaced {
            self.backend = backend;
            self.vacuum.reset();
            save_checksums(self.backend.db()).map_err(|error| self.fail(error))?;
            // Callers that wait for a commit of the previous file check again.
            self.committer.shared.commits.send_modify(|count| *count += 1);
        }
        if pending.sealed {
            self.commit()?;
        }
        if pending.stop {
            return Err(Ended);
        }
        let pause = self.shrink().map_err(|error| self.fail(error))?;
        let scrubbed = self.scrub.step(self.backend.db(), self.clock.now());
        Ok(pause.min(scrubbed.map_err(|error| self.fail(error))?))
    }

    /// Runs a step with a planted bug: a defragmentation keeps the replaced file until it ends.
    #[cfg(test)]
    pub(crate) fn step_with_late_replacement(&mut self) -> Result<Duration, Ended> {
        let late = self.committer.pending().replaced.take_if(|_| !self.callers.is_empty());
        let stepped = self.step();
        self.committer.pending().replaced = late;
        stepped
    }

    /// Runs a step of the defragmentation or the vacuum. Returns the time until the next one.
    fn shrink(&mut self) -> Result<Duration, pintle_bolt::Error> {
        let (db, now) = (self.backend.db(), self.clock.now());
        let due = if self.callers.is_empty() { self.vacuum.due(now, db) } else { Some(now) };
        let wait = due.map_or(IDLE_INTERVAL, |due| due.saturating_sub(now).min(IDLE_INTERVAL));
        let was_paused = self.is_paused;
        self.is_paused = db.is_open_elsewhere() && wait.is_zero();
        if self.is_paused {
            if !was_paused {
                tracing::warn!("waiting to shrink the db file until another program has closed it");
            }
            return Ok(OPEN_FILE_INTERVAL);
        }
        if !self.callers.is_empty() {
            return self.defragment();
        }
        if wait.is_zero() {
            self.vacuum.step(db, || self.clock.now())?;
        }
        Ok(wait)
    }

    fn defragment(&mut self) -> Result<Duration, pintle_bolt::Error> {
        let job = self
            .defragmentation
            .get_or_insert_with(|| Defragmentation::new(&self.backend, &self.metrics));
        let outcome = match job.step() {
            Ok(Some(pause)) => return Ok(pause),
            Ok(None) => Ok(()),
            Err(error) if error.is_write_failure() && !error.is_disk_full() => return Err(error),
            Err(error) => Err(error.to_string()),
        };
        self.defragmentation = None;
        for caller in self.callers.drain(..) {
            // The caller may have gone away.
            let _ = caller.send(outcome.clone());
        }
        Ok(Duration::ZERO)
    }

    fn commit(&self) -> Result<(), Ended> {
        let timer = self.metrics.backend_commit.start_timer();
        let committed = self.backend.commit_sealed();
        timer.observe_duration();
        match committed {
            Ok(_) => {
                // `done` comes first: a waiter that wakes up checks what `done` has changed, and
                // would wait forever if this commit were missing there.
                (self.done)(Ok(()));
                self.committer.shared.commits.send_modify(|count| *count += 1);
                Ok(())
            }
            Err(error) => Err(self.fail(error)),
        }
    }

    fn fail(&self, error: pintle_bolt::Error) -> Ended {
        (self.done)(Err(error));
        self.committer.shared.commits.send_modify(|count| *count += 1);
        Ended
    }
}

impl Drop for DbWorker {
    fn drop(&mut self) {
        let mut pending = self.committer.pending();
        pending.closed = true;
        // Callers that wait for a vacuum get an error.
        pending.vacuums.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use pintle_env::{ManualClock, RealDisk};
    use pintle_mvcc::Bucket;
    use pintle_testkit::TempDir;

    use super::*;

    #[test]
    fn a_copy_of_the_file_is_valid_whenever_it_begins_during_a_vacuum_or_defragmentation() {
        for (defragments, steps_before) in [(false, 0), (false, 2), (true, 0), (true, 3)] {
            let (dir, clock) = (TempDir::new("copy"), ManualClock::default());
            let options =
                pintle_bolt::Options { grow_bytes: 0, no_sync: true, ..Default::default() };
            let open = |name| Backend::open(Arc::new(RealDisk), &dir.join(name), options).unwrap();
            let backend = open("db");
            let keys = || (0..1000).map(|number| format!("{number:04}").into());
            keys().for_each(|key| backend.put(Bucket::Lease, key, vec![7; 3000].into()));
            assert!(backend.seal() && backend.commit_sealed().is_ok());
            keys().take(600).for_each(|key| backend.delete(Bucket::Lease, key));
            assert!(backend.seal() && backend.commit_sealed().is_ok());
            let size = backend.db().size();
            let (committer, mut worker) = Committer::new(
                backend.clone(),
                Arc::new(clock.clone()),
                Arc::default(),
                Vacuum::new(1),
                Scrub::default(),
                drop,
            );
            let mut run = |steps| (0..steps).for_each(|_| clock.advance(worker.step().unwrap()));
            let answer = defragments.then(|| committer.vacuum());
            run(steps_before);

            let mut file = std::fs::File::open(dir.join("db")).unwrap();
            let mut copy = vec![0; 1 << 20];
            file.read_exact(&mut copy).unwrap();
            run(100);
            file.read_to_end(&mut copy).unwrap();
            std::fs::write(dir.join("copy"), copy).unwrap();
            assert_eq!(open("copy").db().check(), []);

            drop(file);
            run(100);
            assert!(backend.db().size() < size * 2 / 3);
            assert!(answer.is_none_or(|mut answer| answer.try_recv() == Ok(Ok(()))));
        }
    }
}
