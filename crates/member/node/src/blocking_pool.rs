//! Blocking work of tasks. A member never passes it to tokio, which panics if the system refuses a
//! thread.

pub use pintle_env::BlockingPool;
use pintle_env::PoolHandle;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Runs work in the [`BlockingPool`] of this thread. A thread that is not a member's has none, and
/// uses the pool of its runtime. The receiver fails if the work panics or the pool has stopped.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> oneshot::Receiver<T> {
    let caller = Handle::current();
    let (sender, result) = oneshot::channel();
    let job = Box::new(move || {
        // Tasks and timers that the work creates belong to the caller's runtime.
        let _entered = caller.enter();
        // The caller may have given up.
        let _ = sender.send(work());
    });
    match PoolHandle::current() {
        Some(pool) => pool.submit(job),
        None => drop(tokio::task::spawn_blocking(job)),
    }
    result
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::thread;

    use tokio::runtime::Builder;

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
