//! A time limit for the reads of threads that serve connections.
//!
//! A read cannot be interrupted. So one that has to wait for the disk runs on a thread of its own,
//! which the reader can leave behind.

use std::cell::Cell;
use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// The limit is waited for in this many parts, so that a pause of the process uses up only one.
const PARTS: u32 = 20;

thread_local! {
    static TIMEOUT: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Runs work during which this thread's reads of a [`TimedDisk`](crate::TimedDisk) fail after
/// `timeout`, and at once while another read has taken that long. `None` sets no limit. With
/// zero, only bytes in the cache of the system can be read.
pub fn with_read_timeout<T>(timeout: Option<Duration>, work: impl FnOnce() -> T) -> T {
    let previous = TIMEOUT.replace(timeout);
    let result = work();
    TIMEOUT.set(previous);
    result
}

/// Returns the limit of this thread.
pub(crate) fn of_this_thread() -> Option<Duration> {
    TIMEOUT.get()
}

/// Returns the error of a read that has taken too long.
pub(crate) fn stalled() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the disk is stalled")
}

/// Runs a read on another thread, and waits for it for at most `timeout`.
pub(crate) fn read_within<T: Send + 'static>(
    timeout: Duration,
    read: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = mpsc::channel();
    // The reader may have given up.
    crate::spawn_thread("read", move || drop(sender.send(read())))?;
    for _ in 0..PARTS {
        match result.recv_timeout(timeout / PARTS) {
            Err(RecvTimeoutError::Timeout) => {}
            received => return received.map_err(io::Error::other)?,
        }
    }
    Err(stalled())
}
