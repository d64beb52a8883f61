//! The limit of open connections.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// File descriptors reserved for the WAL, the db file, peers and logs.
pub const RESERVED_DESCRIPTORS: u64 = 150;

/// The limit of open files leaves no descriptor for connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "file descriptor limit of the process is too low: {limit}; needs more than \
     {RESERVED_DESCRIPTORS}"
)]
pub struct DescriptorLimitTooLow {
    /// The process's limit of open files.
    pub limit: u64,
}

/// Returns the process's limit of open files, or `None` if it has none.
pub fn descriptor_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// The size of the table of descriptors at the start. It takes 512 KiB of the kernel's memory.
const TABLE_DESCRIPTORS: u64 = 1 << 16;

/// Raises the soft limit of open files to the hard limit, as Go does for etcd. The usual soft limit
/// of 1024 exists only for programs that call `select`.
///
/// Also enlarges the table of descriptors, so it is to be called before there is a second thread.
/// From then on, each doubling of the table stops all threads that open something for a grace
/// period of the kernel, which takes tens of milliseconds on a busy machine.
pub fn raise_descriptor_limit() -> io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
    }
    let count = limit.maximum.map_or(TABLE_DESCRIPTORS, |it| it.min(TABLE_DESCRIPTORS));
    // After a failure, the table grows when it must.
    let _ = rustix::io::fcntl_dupfd_cloexec(io::stderr(), count as i32 - 1);
    Ok(())
}

/// A pool of connection permits. Clones share it.
#[derive(Debug, Clone)]
pub struct ConnectionLimit {
    permits: Arc<Semaphore>,
    connections: usize,
    /// The limit was reached and logged. Cleared when more than a tenth of the permits is free.
    reached: Arc<AtomicBool>,
}

impl ConnectionLimit {
    /// Returns a limit of this many connections.
    pub fn new(connections: u64) -> ConnectionLimit {
        let connections = usize::try_from(connections).unwrap_or(usize::MAX);
        let connections = connections.min(Semaphore::MAX_PERMITS);
        ConnectionLimit {
            permits: Arc::new(Semaphore::new(connections)),
            connections,
            reached: Arc::default(),
        }
    }

    /// Returns the limit for one listener: the descriptors that are not reserved.
    pub fn from_descriptors(limit: Option<u64>) -> Result<ConnectionLimit, DescriptorLimitTooLow> {
        match limit {
            None => Ok(ConnectionLimit::new(u64::MAX)),
            Some(limit) if limit <= RESERVED_DESCRIPTORS => Err(DescriptorLimitTooLow { limit }),
            Some(limit) => Ok(ConnectionLimit::new(limit - RESERVED_DESCRIPTORS)),
        }
    }

    pub(crate) async fn permit(&self) -> OwnedSemaphorePermit {
        if let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() {
            if self.permits.available_permits() > self.connections / 10 {
                self.reached.store(false, Ordering::Relaxed);
            }
            return permit;
        }
        if !self.reached.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "max-connections" = self.connections,
                "limit of client connections reached; further clients wait until others \
                 disconnect; raise the hard limit of open files (`ulimit -Hn`, or LimitNOFILE= in \
                 the systemd unit)"
            );
        }
        let permits = Arc::clone(&self.permits);
        permits.acquire_owned().await.expect("the semaphore is never closed")
    }
}

#[cfg(test)]
mod tests {
    use super::{ConnectionLimit, DescriptorLimitTooLow};

    #[test]
    fn the_limit_leaves_descriptors_for_files() {
        let refused = ConnectionLimit::from_descriptors(Some(150))
            .expect_err("there are too few descriptors");
        assert_eq!(refused, DescriptorLimitTooLow { limit: 150 });
        let limit =
            ConnectionLimit::from_descriptors(Some(153)).expect("there are enough descriptors");
        assert_eq!(limit.permits.available_permits(), 3);
        assert!(ConnectionLimit::from_descriptors(None).is_ok());
    }
}
