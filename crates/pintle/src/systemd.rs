//! Notifies systemd that the member is ready, or needs more time (`sd_notify`).

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// Environment variable with the address of systemd's notification socket.
const VARIABLE: &str = "NOTIFY_SOCKET";
/// A start makes progress if it transfers [`MIN_PROGRESS_BYTES`] in this time. The log lines and
/// the questions of a member that waits are far less.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
const MIN_PROGRESS_BYTES: u64 = 1 << 20;

/// Notifies systemd if it has set [`VARIABLE`].
pub(crate) fn notify_ready() {
    tracing::info!("notifying init daemon");
    match send(b"READY=1") {
        Ok(()) => tracing::info!("successfully notified init daemon"),
        Err(error) => {
            tracing::error!(%error, "failed to notify systemd for readiness");
        }
    }
}

/// Keeps systemd from ending a start that reads or writes much, as for a long snapshot.
///
/// Guarantee: a member that only waits gets no more time, because the host's boot and a package
/// manager wait with it. The unit starts it again.
pub(crate) async fn extend_start_timeout() -> ! {
    // If this fails, the timeout of the unit applies.
    while_busy(transferred_bytes, || drop(send(b"EXTEND_TIMEOUT_USEC=60000000"))).await
}

/// Calls `extend` after each interval in which a count of bytes has risen enough.
async fn while_busy(mut count: impl FnMut() -> u64, mut extend: impl FnMut()) -> ! {
    let mut before = count();
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        let now = count();
        if now >= before + MIN_PROGRESS_BYTES {
            extend();
        }
        before = now;
    }
}

/// Returns the bytes that this process has read and written; 0 if the kernel does not count them.
fn transferred_bytes() -> u64 {
    sum_transfers(&std::fs::read_to_string("/proc/self/io").unwrap_or_default())
}

/// Adds up the writes and the reads from a disk. Reads from the kernel's cache are left out,
/// because a member that waits can read the same files for ever, such as its `--initial-backup`.
fn sum_transfers(counters: &str) -> u64 {
    let counters = counters.lines().filter_map(|line| line.split_once(": "));
    let transfers = counters.filter(|(name, _)| matches!(*name, "wchar" | "read_bytes"));
    transfers.filter_map(|(_, bytes)| bytes.parse::<u64>().ok()).sum()
}

/// Sends a message, unless the process is no service of the type `notify`.
fn send(message: &[u8]) -> io::Result<()> {
    use std::os::linux::net::SocketAddrExt;
    // An empty value is the same as none.
    let Some(socket) = std::env::var_os(VARIABLE).filter(|it| !it.is_empty()) else {
        return Ok(());
    };
    let address = match socket.as_bytes() {
        // An address in the abstract namespace.
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        path => SocketAddr::from_pathname(OsStr::from_bytes(path))?,
    };
    UnixDatagram::unbound()?.send_to_addr(message, &address).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_start_that_makes_progress_gets_more_time() {
        let (mut steps, mut total, mut extensions) = ([0, 5 << 20, 0, 2 << 20].into_iter(), 0, 0);
        let count = || {
            total += steps.next().unwrap_or(100_000);
            total
        };
        let start = while_busy(count, || extensions += 1);
        assert!(tokio::time::timeout(PROGRESS_INTERVAL * 100, start).await.is_err());
        assert_eq!(extensions, 2);
    }

    #[test]
    fn reads_from_the_cache_are_no_progress() {
        assert_eq!(sum_transfers("rchar: 9000\nwchar: 20\nread_bytes: 1\nwrite_bytes: 300\n"), 21);
    }

    #[test]
    fn the_kernel_counts_what_is_written() {
        let before = transferred_bytes();
        std::fs::write("/dev/null", vec![0; MIN_PROGRESS_BYTES as usize]).unwrap();
        assert!(transferred_bytes() >= before + MIN_PROGRESS_BYTES);
    }
}
