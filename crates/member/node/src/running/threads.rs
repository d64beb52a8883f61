//! The threads of a member. A panic in any of them fails the member, and none outlives it.
//!
//! - `raft` runs the steps of the raft loop under load, and on timers.
//! - `sync` writes and syncs the log, and `segments` creates its next file in advance.
//! - `apply` applies a request that reads or deletes many keys. Later entries wait.
//! - `snapshots` writes `.snap` files, deletes old files, and reads old entries for other members.
//! - `db` commits to the db file, shrinks and scrubs it.
//! - `compaction` compacts with pauses, and `history` reads past events for unsynced watchers.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, mpsc};
use std::task::{self, Wake, Waker};
use std::thread::{JoinHandle, Thread};
use std::time::Duration;

use crate::driver::Driver;
use crate::driver::workers::WorkerStates;
use crate::raft_loop::queue::Input;
use crate::{Fatal, Options};

/// The threads of a member, which are stopped when this is dropped.
pub(super) struct Threads {
    driver: Arc<Driver>,
    handles: Vec<JoinHandle<()>>,
}

impl Threads {
    /// Starts all threads. After an error, none is left.
    pub(super) fn start(
        driver: Arc<Driver>,
        states: WorkerStates,
        options: &Options,
    ) -> Result<Self, Fatal> {
        let WorkerStates { db, compaction, segment_jobs, log_jobs, apply_jobs, snapshot_jobs } =
            states;
        let mut threads = Self { driver, handles: Vec::new() };
        if options.hold_cpu && !pintle_env::has_cpu_quota() {
            threads.spawn("cpu-holder", |driver| driver.workers.cpu_holder.run(&driver.context))?;
        }
        threads.spawn("db", |_| db.run())?;
        threads.spawn("compaction", |driver| {
            if let Err(error) = compaction.run() {
                driver.context.fail(Fatal::Storage(error));
            }
        })?;
        threads.spawn("segments", move |_| prepare_segments(&segment_jobs))?;
        threads.spawn("raft", run_raft_loop)?;
        threads.spawn("sync", move |driver| {
            while let Ok(Some(job)) = log_jobs.recv() {
                driver.run_log_job(job);
            }
        })?;
        threads.spawn("snapshots", move |driver| {
            while let Ok(Some(job)) = snapshot_jobs.recv() {
                driver.run_file_job(job);
            }
        })?;
        threads.spawn("apply", move |driver| {
            while let Ok(Some(job)) = apply_jobs.recv() {
                driver.run_apply_job(job);
            }
        })?;
        threads.spawn("history", read_history)?;
        Ok(threads)
    }

    fn spawn(
        &mut self,
        name: &str,
        work: impl FnOnce(&Driver) + Send + 'static,
    ) -> Result<(), Fatal> {
        let driver = Arc::clone(&self.driver);
        let spawned = pintle_env::spawn_thread(name, move || {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| work(&driver))) {
                driver.fail_after_panic(&mut driver.raft_loop(), &*panic);
            }
        });
        self.handles.push(spawned.map_err(Fatal::Thread)?);
        Ok(())
    }

    /// Stops the transport and joins the threads. Then closes the raft loop, unless the member has
    /// failed.
    pub(super) fn stop(&mut self) -> Result<(), Fatal> {
        let (driver, context) = (&*self.driver, &*self.driver.context);
        if let Some(transport) = context.peers.get() {
            transport.stop();
        }
        context.member_status.stopped.set(true);
        driver.workers.stop();
        self.handles.iter().for_each(|handle| handle.thread().unpark());
        for handle in self.handles.drain(..) {
            // Each thread reports its own panic.
            let _ = handle.join();
        }
        let mut raft_loop = driver.raft_loop();
        let failure = context.member_status.failure().borrow().clone();
        match failure {
            Some(failure) => match &*failure {
                Fatal::Panic(message) => Err(Fatal::Panic(message.clone())),
                _ => Err(Fatal::Earlier(failure)),
            },
            None => catch_unwind(AssertUnwindSafe(|| raft_loop.close())).unwrap_or_else(|panic| {
                driver.fail_after_panic(&mut raft_loop, &*panic);
                Err(Fatal::from_panic(&*panic))
            }),
        }
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if !self.handles.is_empty() {
            // Everything acknowledged is in the logs of a quorum, from which a start recovers.
            let _ = self.stop();
        }
    }
}

fn run_raft_loop(driver: &Driver) {
    let context = &driver.context;
    context.raft_thread.set(std::thread::current()).expect("a member has one raft thread");
    let mut input = Input::default();
    // A new member that is stopped at once stores its cluster, too.
    driver.step_on_raft_thread(&mut input);
    let mut collect_at = Duration::ZERO;
    while !context.member_status.stopped.is_set() {
        let wake_at = driver.step_on_raft_thread(&mut input);
        if wake_at >= collect_at {
            pintle_env::collect_freed_memory();
            collect_at = wake_at + pintle_env::COLLECT_INTERVAL;
        }
        if driver.queue.len() == 0 {
            std::thread::park_timeout(wake_at.saturating_sub(context.environment.clock.now()));
        }
    }
    // Callers that still wait get an error when their senders are dropped.
    driver.queue.take(&mut input);
}

fn prepare_segments(jobs: &mpsc::Receiver<Option<pintle_wal::NextSegmentJob>>) {
    while let Ok(Some(job)) = jobs.recv() {
        if let Err(error) = job.run() {
            // The log then creates the segment when it needs one, and reports its own error.
            tracing::warn!(error = %error, "failed to prepare the next log segment");
        }
    }
}

/// Reads past events for watchers that are behind.
fn read_history(driver: &Driver) {
    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    while !driver.context.member_status.stopped.is_set() {
        if driver.hub.poll_catch_up(&mut task::Context::from_waker(&waker)).is_pending() {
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
