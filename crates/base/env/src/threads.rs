//! The start of threads, and the size of their pools.
//!
//! The guarantee: the threads of a member fit the limits of its process, on a host of any size.

use std::io;
use std::thread::{Builder, JoinHandle};

use rustix::process::{Resource, getrlimit};

use crate::blocking_pool::{self, PoolHandle};
use crate::control_group::{memory_limit, process_limit};

/// The largest pool. With it, a member also fits a limit of 100 processes that it cannot see, such
/// as that of a Kubernetes pod.
const MAX_THREADS: u64 = 32;
/// The parts of the limits that allow one thread in a pool. Each has a heap of the allocator, may
/// have a runtime with four descriptors, and may keep two more threads busy.
const BYTES_PER_THREAD: u64 = 64 << 20;
const DESCRIPTORS_PER_THREAD: u64 = 32;
const PROCESSES_PER_THREAD: u64 = 8;

/// Returns the number of threads for work that can use many cores, at least 1.
pub fn pool_threads() -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let processes = process_limit().into_iter().chain(getrlimit(Resource::Nproc).current).min();
    threads_within(cores, memory_limit(), getrlimit(Resource::Nofile).current, processes)
}

fn threads_within(
    cores: usize,
    memory_bytes: Option<u64>,
    descriptors: Option<u64>,
    processes: Option<u64>,
) -> usize {
    let allowed = [
        memory_bytes.map(|limit| limit / BYTES_PER_THREAD),
        descriptors.map(|limit| limit / DESCRIPTORS_PER_THREAD),
        processes.map(|limit| limit / PROCESSES_PER_THREAD),
    ];
    let allowed = allowed.into_iter().flatten().fold(MAX_THREADS, u64::min);
    cores.min(allowed as usize).max(1)
}

/// Starts a thread with a name, and with the blocking pool of the current thread. An error contains
/// a [`ThreadError`].
pub fn spawn_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    let pool = PoolHandle::current();
    let work = move || {
        blocking_pool::set_current(pool);
        work()
    };
    Builder::new().name(name.to_owned()).spawn(work).map_err(|cause| ThreadError::wrap(name, cause))
}

/// The refusal of the system to start a thread.
#[derive(Debug)]
pub struct ThreadError {
    name: String,
    cause: io::Error,
}

impl ThreadError {
    /// Adds the name of the thread and a remedy to the error of the system.
    pub fn wrap(name: &str, cause: io::Error) -> io::Error {
        io::Error::other(Self { name: name.to_owned(), cause })
    }

    /// Returns whether an error comes from [`ThreadError::wrap`].
    pub fn is_in(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|inner| inner.is::<Self>())
    }
}

impl std::fmt::Display for ThreadError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            formatter,
            "cannot start the thread {}: {}; raise the limit of processes (`ulimit -u`, TasksMax= \
             in the systemd unit, or the PID limit of the container), or that of memory \
             (`ulimit -d`, `ulimit -v`)",
            self.name, self.cause
        )
    }
}

impl std::error::Error for ThreadError {}

#[cfg(test)]
mod tests {
    use super::threads_within;

    #[test]
    fn the_tightest_limit_sets_the_size_of_a_pool() {
        assert_eq!(threads_within(8, Some(4 << 30), Some(1024), Some(4096)), 8);
        assert_eq!(threads_within(192, None, None, None), 32);
        assert_eq!(threads_within(192, Some(128 << 20), None, Some(100)), 2);
        assert_eq!(threads_within(192, None, Some(256), None), 8);
        assert_eq!(threads_within(192, None, None, Some(100)), 12);
        assert_eq!(threads_within(192, Some(0), None, None), 1);
    }
}
