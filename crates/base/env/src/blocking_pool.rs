//! Pools of threads for work that blocks.
//!
//! The guarantee: if the system refuses a thread, work waits for one that exists. The pool of tokio
//! panics instead if it has no thread at that moment.
//!
//! The first pool of a member always keeps one thread. Its other pools borrow a thread from the
//! first one when they have none and cannot start any.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::Unpoisoned as _;

/// The time after which a thread without work ends.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

type Job = Box<dyn FnOnce() + Send>;
type Spawn = fn(Job) -> io::Result<JoinHandle<()>>;

thread_local! {
    static CURRENT: RefCell<Option<PoolHandle>> = const { RefCell::new(None) };
}

/// Threads that start when there is work, and end when they are idle. Dropping the pool waits for
/// work that has begun, and drops the rest.
#[derive(Debug)]
pub struct BlockingPool {
    handle: PoolHandle,
    stop_timeout: Duration,
}

/// A handle through which work is passed to a [`BlockingPool`].
#[derive(Clone)]
pub struct PoolHandle(Arc<Shared>);

struct Shared {
    max_threads: usize,
    /// The pool that lends a thread. Without one, this pool keeps a thread of its own.
    parent: Option<PoolHandle>,
    spawn: Spawn,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Job>,
    /// The number of threads, including a borrowed one.
    threads: usize,
    /// The number of threads that run a job.
    busy: usize,
    handles: Vec<JoinHandle<()>>,
    is_closed: bool,
}

impl BlockingPool {
    /// Creates a pool in which work waits if `max_threads` are busy. If the current thread has a
    /// pool, that one must outlive the new one. If not, this starts a thread, which may fail.
    pub fn new(max_threads: usize) -> io::Result<Self> {
        Self::with_spawn(max_threads, |work| crate::spawn_thread("blocking", work))
    }

    fn with_spawn(max_threads: usize, spawn: Spawn) -> io::Result<Self> {
        let (parent, state, changed) = (PoolHandle::current(), Mutex::default(), Condvar::new());
        let handle = PoolHandle(Arc::new(Shared { max_threads, parent, spawn, state, changed }));
        if handle.0.parent.is_none() {
            handle.start_thread(&mut handle.state(), Duration::MAX)?;
        }
        Ok(Self { handle, stop_timeout: Duration::MAX })
    }

    /// Makes this the pool of the current thread, and of those that it starts with
    /// [`spawn_thread`](crate::spawn_thread).
    pub fn use_on_this_thread(&self) {
        set_current(Some(self.handle.clone()));
    }

    /// Drops the pool, but waits only this long for work that has begun.
    pub fn stop_within(mut self, timeout: Duration) {
        self.stop_timeout = timeout;
    }
}

impl Drop for BlockingPool {
    fn drop(&mut self) {
        let mut state = self.handle.state();
        state.is_closed = true;
        let (queue, handles) =
            (std::mem::take(&mut state.queue), std::mem::take(&mut state.handles));
        drop(state);
        drop(queue);
        let changed = &self.handle.0.changed;
        changed.notify_all();
        let (state, waited) = changed
            .wait_timeout_while(self.handle.state(), self.stop_timeout, |state| state.busy > 0)
            .unpoisoned();
        drop(state);
        if !waited.timed_out() {
            handles.into_iter().for_each(|thread| drop(thread.join()));
        }
    }
}

pub(crate) fn set_current(pool: Option<PoolHandle>) {
    CURRENT.set(pool);
}

impl PoolHandle {
    /// Returns the pool of the current thread.
    pub fn current() -> Option<Self> {
        CURRENT.with_borrow(Option::clone)
    }

    /// Queues work. It is dropped instead if the pool has stopped.
    pub fn submit(&self, job: Box<dyn FnOnce() + Send>) {
        let mut state = self.state();
        if state.is_closed {
            return;
        }
        state.queue.push_back(job);
        let wanted_threads = (state.busy + state.queue.len()).min(self.0.max_threads);
        if state.threads < wanted_threads {
            // After a refusal, the work waits for a busy or a borrowed thread.
            let _ = self.start_thread(&mut state, IDLE_TIMEOUT);
        }
        if state.threads == 0 {
            let parent = self.0.parent.as_ref().expect("a pool without a parent keeps a thread");
            let pool = self.clone();
            state.threads = 1;
            parent.submit(Box::new(move || pool.run_jobs(Duration::ZERO)));
        }
        drop(state);
        self.0.changed.notify_one();
    }

    fn start_thread(&self, state: &mut State, idle_timeout: Duration) -> io::Result<()> {
        state.handles.retain(|thread| !thread.is_finished());
        let pool = self.clone();
        state.handles.push((self.0.spawn)(Box::new(move || {
            set_current(Some(pool.clone()));
            pool.run_jobs(idle_timeout);
        }))?);
        state.threads += 1;
        Ok(())
    }

    /// Runs jobs until there was none for `idle_timeout`, or the pool has stopped.
    fn run_jobs(&self, idle_timeout: Duration) {
        let is_idle = |state: &mut State| state.queue.is_empty() && !state.is_closed;
        let mut state = self.state();
        loop {
            state = self.0.changed.wait_timeout_while(state, idle_timeout, is_idle).unpoisoned().0;
            let Some(job) = state.queue.pop_front() else { break };
            state.busy += 1;
            drop(state);
            // The panic hook has reported any panic.
            let _ = catch_unwind(AssertUnwindSafe(job));
            state = self.state();
            state.busy -= 1;
        }
        state.threads -= 1;
        self.0.changed.notify_all();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unpoisoned()
    }
}

impl std::fmt::Debug for PoolHandle {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("PoolHandle").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use super::*;

    const REFUSE: Spawn = |_| Err(io::ErrorKind::WouldBlock.into());

    #[test]
    fn work_waits_for_the_kept_thread_if_the_system_refuses_others() {
        assert!(BlockingPool::with_spawn(4, REFUSE).is_err(), "the first pool needs a thread");
        let first = BlockingPool::new(1).unwrap();
        first.use_on_this_thread();
        let create = || BlockingPool::with_spawn(4, REFUSE).unwrap();
        let second = crate::spawn_thread("other", create).unwrap().join().unwrap();
        second.handle.submit(Box::new(|| panic!("the thread survives this")));
        for pool in [&second, &first, &second] {
            let (sender, results) = mpsc::channel();
            for (number, sender) in vec![sender; 3].into_iter().enumerate() {
                pool.handle.submit(Box::new(move || sender.send(number).unwrap()));
            }
            assert_eq!(Vec::from_iter(results), [0, 1, 2]);
        }
    }

    #[test]
    fn jobs_run_side_by_side_and_a_drop_waits_for_them() {
        let (pool, barrier) = (BlockingPool::new(3).unwrap(), Arc::new(Barrier::new(4)));
        for _ in 0..3 {
            let barrier = Arc::clone(&barrier);
            pool.handle.submit(Box::new(move || {
                barrier.wait();
            }));
        }
        barrier.wait();
        drop(pool);
        assert_eq!(Arc::strong_count(&barrier), 1);
    }
}
