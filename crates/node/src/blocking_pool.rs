//! One pool of blocking threads for several runtimes, each of which would otherwise have its own.

use std::cell::RefCell;
use std::io;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

thread_local! {
    static POOL: RefCell<Option<Handle>> = const { RefCell::new(None) };
}

/// Threads that start when there is work, and end when they are idle. Dropping the pool waits for
/// work that has begun, unless a task drops it.
#[derive(Debug)]
pub struct BlockingPool {
    /// A runtime without tasks and descriptors. `None` only while this is dropped.
    runtime: Option<Runtime>,
}

impl BlockingPool {
    /// Creates a pool in which work waits if `max_threads` are busy.
    pub fn new(max_threads: usize) -> io::Result<Self> {
        let mut builder = Builder::new_current_thread();
        builder.thread_name("blocking").max_blocking_threads(max_threads);
        Ok(Self { runtime: Some(builder.build()?) })
    }

    /// Makes [`spawn_blocking`] use this pool on the current thread.
    pub fn use_on_this_thread(&self) {
        POOL.set(self.runtime.as_ref().map(|runtime| runtime.handle().clone()));
    }
}

impl Drop for BlockingPool {
    fn drop(&mut self) {
        // Waiting would panic in a task.
        if let Some(runtime) = self.runtime.take_if(|_| Handle::try_current().is_ok()) {
            runtime.shutdown_background();
        }
    }
}

/// Runs work in the [`BlockingPool`] of this thread, or else in the pool of its runtime.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let caller = Handle::current();
    let pool = POOL.with_borrow(Option::clone).unwrap_or_else(|| caller.clone());
    pool.spawn_blocking(move || {
        // Tasks and timers that the work creates belong to the caller's runtime.
        let _entered = caller.enter();
        work()
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::thread;

    use super::*;

    #[test]
    fn runtimes_share_the_threads_of_a_pool() {
        let pool = BlockingPool::new(2).unwrap();
        let ask = || {
            pool.use_on_this_thread();
            let runtime = Builder::new_current_thread().build().unwrap();
            runtime.block_on(async { spawn_blocking(|| thread::current().id()).await.unwrap() })
        };
        let used: HashSet<_> = thread::scope(|scope| {
            [(); 8].map(|()| scope.spawn(ask)).map(|caller| caller.join().unwrap()).into()
        });
        assert!(used.len() <= 2, "{used:?}");
    }

    #[tokio::test]
    async fn a_task_can_drop_a_pool() {
        drop(BlockingPool::new(1).unwrap());
    }
}
