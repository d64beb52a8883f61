//! Drives the raft loop for many threads: queues requests, runs steps, and passes the work that
//! these leave to the workers.
//!
//! Files in reading order: this one, `requests`, `stepping`, `inline_steps`, `workers`,
//! `cpu_holder`.

mod cpu_holder;
mod inline_steps;
mod requests;
mod stepping;
#[cfg(test)]
mod tests;
pub(crate) mod workers;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, RwLock};

use pintle_env::Unpoisoned as _;
use pintle_mvcc::Hub;
use pintle_state::{V2Tree, Views};
use tokio::sync::Semaphore;

use crate::context::Context;
use crate::driver::inline_steps::InlineStep;
use crate::driver::workers::Workers;
use crate::observability::slow_request_log::SlowRequestLog;
use crate::raft_loop::RaftLoop;
use crate::raft_loop::queue::Queue;

/// Limit on concurrent long reads. Each of them keeps a core busy, which the threads of connections
/// need too.
const BLOCKING_LIMIT: usize = 4;

/// The raft loop with its queue, its worker threads and the state that it publishes.
pub(crate) struct Driver {
    pub(crate) context: Arc<Context>,
    /// The readable state. Replaced when the member installs a snapshot of the leader.
    views: RwLock<Arc<Views>>,
    /// The hub of the watchers, which stays the same when the state is replaced.
    pub(crate) hub: Hub,
    /// The keys of the v2 API. The handle stays the same, too.
    pub(crate) v2_tree: V2Tree,
    /// Allows one snapshot to be received at a time.
    pub(crate) snapshot_permit: Arc<Semaphore>,
    pub(crate) queue: Queue,
    raft_loop: Mutex<RaftLoop>,
    pub(crate) workers: Workers,
    /// Logs slow requests with the time of each phase.
    pub(crate) slow_request_log: SlowRequestLog,
    /// Permits for long reads and other work on blocking threads.
    blocking_permits: Arc<Semaphore>,
    /// Permits for short reads that wait for a stalled disk.
    stalled_read_permits: Arc<Semaphore>,
    /// Permits for hashes of the whole store, which must not hold up the reads of clients.
    pub(crate) hash_permits: Arc<Semaphore>,
    /// The moving average of the duration of steps.
    step_micros: AtomicU64,
    /// The time in nanoseconds until which the raft thread sleeps.
    wake_at_nanos: AtomicU64,
    /// The second in which the timeout of a read barrier was last logged.
    read_timeout_second: AtomicU64,
    inline_step: InlineStep,
}

impl Driver {
    pub(crate) fn new(context: Arc<Context>, raft_loop: RaftLoop, workers: Workers) -> Self {
        let views = raft_loop.state().views().clone();
        Self {
            context,
            hub: views.hub.clone(),
            v2_tree: views.v2_tree.clone(),
            views: RwLock::new(Arc::new(views)),
            snapshot_permit: Arc::new(Semaphore::new(1)),
            queue: Queue::default(),
            raft_loop: Mutex::new(raft_loop),
            workers,
            slow_request_log: SlowRequestLog::default(),
            blocking_permits: Arc::new(Semaphore::new(BLOCKING_LIMIT)),
            hash_permits: Arc::new(Semaphore::new(BLOCKING_LIMIT)),
            stalled_read_permits: Arc::new(Semaphore::new(BLOCKING_LIMIT)),
            step_micros: AtomicU64::new(0),
            wake_at_nanos: AtomicU64::new(0),
            read_timeout_second: AtomicU64::new(0),
            inline_step: InlineStep::default(),
        }
    }

    /// Returns the current state.
    pub(crate) fn views(&self) -> Arc<Views> {
        Arc::clone(&self.views.read().unpoisoned())
    }

    /// Replaces the state that readers see.
    fn replace_views(&self, views: Views) {
        *self.views.write().unpoisoned() = Arc::new(views);
    }

    /// Locks the raft loop. If a holder of the lock has panicked, the member fails. The holder may
    /// wait for the disk, so tasks use [`Driver::with_raft_loop`] instead.
    pub(crate) fn raft_loop(&self) -> MutexGuard<'_, RaftLoop> {
        self.raft_loop.lock().unwrap_or_else(|poisoned| {
            let mut raft_loop = poisoned.into_inner();
            self.fail_after_panic(&mut raft_loop, &"the lock of the raft loop is poisoned");
            raft_loop
        })
    }
}
