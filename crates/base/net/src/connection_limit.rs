//! The limit of open connections.
//!
//! The guarantee: the connections of all listeners together leave descriptors for the files of a
//! member, whatever else the process has open.
//!
//! The kernel gives out the lowest free number for a descriptor. If that number is 900, then at
//! least 900 are open. So nothing is counted: listeners leave the highest numbers alone.

use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// File descriptors that clients leave free, for further segments of the WAL, snapshots and peers.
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

/// Fails if the limit of open files is too low for a member.
pub fn check_descriptor_limit() -> Result<(), DescriptorLimitTooLow> {
    match descriptor_limit() {
        Some(limit) if limit <= RESERVED_DESCRIPTORS => Err(DescriptorLimitTooLow { limit }),
        _ => Ok(()),
    }
}

/// The part of the reserved descriptors that a listener leaves free. Probes and members still get
/// a connection when clients have to wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConnectionLimit {
    /// All of them.
    Clients,
    /// Half of them.
    Metrics,
    /// A quarter of them.
    Peers,
}

impl ConnectionLimit {
    /// Returns the number of open descriptors at which the listener stops accepting.
    fn max_descriptors(self) -> u64 {
        let limit = descriptor_limit().unwrap_or(u64::MAX);
        let reserved = RESERVED_DESCRIPTORS.min(limit / 2);
        match self {
            Self::Clients => limit - reserved,
            Self::Metrics => limit - reserved / 2,
            Self::Peers => limit - reserved / 4,
        }
    }

    /// Returns whether the next connection of a socket would get a reserved descriptor.
    pub(crate) fn is_reached(self, socket: BorrowedFd<'_>) -> io::Result<bool> {
        let lowest_free = socket.try_clone_to_owned()?.as_raw_fd();
        Ok(u64::from(lowest_free.unsigned_abs()) >= self.max_descriptors())
    }

    pub(crate) fn log_reached(self) {
        tracing::warn!(
            "max-connections" = self.max_descriptors(),
            listener = format!("{self:?}").to_lowercase(),
            "limit of client connections reached; further clients wait until others disconnect; \
             raise the hard limit of open files (`ulimit -Hn`, or LimitNOFILE= in the systemd unit)"
        );
    }
}
