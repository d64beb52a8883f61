//! The threads of a member. A panic in any of them fails the member, and none outlives it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::task::{self, Wake, Waker};
use std::thread::{JoinHandle, Thread};

use crate::Fatal;
use crate::context::Context;
use crate::driver::Shared;
use crate::driver::workers::WorkerStates;
use crate::raft_loop::queue::{Command, Input};

/// The threads of a member, which are stopped when this is dropped.
pub(super) struct Threads {
    shared: Arc<Shared>,
    handles: Vec<JoinHandle<()>>,
}

impl Threads {
    /// Starts all threads. After an error, none is left.
    pub(super) fn start(shared: Arc<Shared>, states: WorkerStates) -> Result<Self, Fatal> {
        let WorkerStates { db, compaction, segment_jobs, sync_jobs, snapshot_jobs } = states;
        let mut threads = Self { shared, handles: Vec::new() };
        if !env::has_cpu_quota() {
            threads.spawn("cpu-holder", |shared| shared.workers.cpu_holder.run(&shared.context))?;
        }
        threads.spawn("db", |_| db.run())?;
        threads.spawn("compaction", |shared| {
            if let Err(error) = compaction.run() {
                shared.context.fail(Fatal::Storage(error));
            }
        })?;
        threads.spawn("segments", move |_| prepare_segments(&segment_jobs))?;
        threads.spawn("raft", run_raft_loop)?;
        threads.spawn("sync", move |shared| sync_log(shared, &sync_jobs))?;
        threads.spawn("snapshots", move |shared| {
            while let Ok(Some(job)) = snapshot_jobs.recv() {
                shared.run_file_job(job);
            }
        })?;
        threads.spawn("history", read_history)?;
        Ok(threads)
    }

    fn spawn(
        &mut self,
        name: &str,
        work: impl FnOnce(&Shared) + Send + 'static,
    ) -> Result<(), Fatal> {
        let shared = Arc::clone(&self.shared);
        let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| work(&shared))) {
                shared.fail_after_panic(&mut shared.raft_loop(), &*panic);
            }
        });
        let failed = |source| Fatal::Io { what: "start a thread of", path: PathBuf::new(), source };
        self.handles.push(spawned.map_err(failed)?);
        Ok(())
    }

    /// Stops the transport and joins the threads. Then closes the raft loop, unless the member has
    /// failed.
    pub(super) fn stop(&mut self) -> Result<(), Fatal> {
        let (shared, context) = (&*self.shared, &*self.shared.context);
        if let Some(transport) = context.peers.get() {
            transport.stop();
        }
        context.member_status.stopped.set(true);
        shared.workers.stop();
        self.handles.iter().for_each(|handle| handle.thread().unpark());
        for handle in self.handles.drain(..) {
            // Each thread reports its own panic.
            let _ = handle.join();
        }
        let mut raft_loop = shared.raft_loop();
        let failure = context.member_status.failure().borrow().clone();
        match failure.as_deref() {
            Some(Fatal::Panic(message)) => Err(Fatal::Panic(message.clone())),
            Some(failure) => Err(Fatal::Raft(failure.to_string())),
            None => catch_unwind(AssertUnwindSafe(|| raft_loop.close())).unwrap_or_else(|panic| {
                shared.fail_after_panic(&mut raft_loop, &*panic);
                Err(Fatal::from_panic(&*panic))
            }),
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if !self.handles.is_empty() {
            // Everything acknowledged is in the log, from which the next start recovers.
            let _ = self.stop();
        }
    }
}

fn run_raft_loop(shared: &Shared) {
    let context = &shared.context;
    context.raft_thread.set(std::thread::current()).expect("a member has one raft thread");
    let mut input = Input::default();
    while !context.member_status.stopped.is_set() {
        let wake_at = {
            let mut raft_loop = shared.raft_loop();
            shared.step(&mut raft_loop, &mut input);
            raft_loop.wake_at()
        };
        if shared.queue.len() == 0 {
            std::thread::park_timeout(wake_at.saturating_sub(context.environment.clock.now()));
        }
    }
    // Callers that still wait get an error when their senders are dropped.
    shared.queue.take(&mut input);
}

/// Makes the syncs of the log that are too slow for a step to wait for them.
fn sync_log(shared: &Shared, jobs: &mpsc::Receiver<Option<(u64, wal::SyncJob)>>) {
    let Context { environment, member_status, metrics, .. } = &*shared.context;
    while let Ok(Some((number, job))) = jobs.recv() {
        let begun = environment.clock.now();
        let outcome = job.run().map_err(|error| error.to_string());
        let took = environment.clock.now().saturating_sub(begun);
        metrics.wal_fsync.observe(took.as_secs_f64());
        member_status.record_sync(took);
        shared.queue.push_command(Command::Synced { number, outcome });
        shared.context.wake();
    }
}

fn prepare_segments(jobs: &mpsc::Receiver<Option<wal::NextSegmentJob>>) {
    while let Ok(Some(job)) = jobs.recv() {
        if let Err(error) = job.run() {
            // The log then creates the segment when it needs one, and reports its own error.
            tracing::warn!(error = %error, "failed to prepare the next log segment");
        }
    }
}

/// Reads past events for watchers that are behind.
fn read_history(shared: &Shared) {
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    while !shared.context.member_status.stopped.is_set() {
        if shared.hub.poll_catch_up(&mut task::Context::from_waker(&waker)).is_pending() {
            std::thread::park();
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
