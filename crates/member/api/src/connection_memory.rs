//! The memory of the connections of one listener.
//!
//! The guarantee: idle connections do not take the member beyond its memory limit, also if they
//! make their first calls later. Each listener counts only its own connections, so a flood of
//! clients keeps nobody from the metrics port.
//!
//! A connection that has made no call yet already counts with the memory that it will need.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::Instant;

use crate::memory_pressure::MemoryPressure;

/// The memory of an idle connection in this process.
const CONNECTION_BYTES: usize = 24 << 10;
/// The memory of an idle socket in the kernel, which counts towards the limit of a container.
const SOCKET_BYTES: usize = 4 << 10;
/// The time with room after which its lack is logged again.
const LOG_PAUSE: Duration = Duration::from_secs(60);

/// Counts the connections of a listener, and decides whether it may accept another one.
#[derive(Debug)]
pub(crate) struct ConnectionMemory {
    /// `None` if the limit is unknown.
    pressure: Option<MemoryPressure>,
    counts: Arc<Counts>,
    /// The last time without room.
    full_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct Counts {
    open: AtomicUsize,
    /// The connections that have made no call. They have not taken their memory yet.
    starting: AtomicUsize,
}

/// A connection that counts until this is dropped.
#[derive(Debug)]
pub(crate) struct CountedConnection {
    counts: Arc<Counts>,
    is_starting: AtomicBool,
}

impl ConnectionMemory {
    pub(crate) fn new(pressure: Option<MemoryPressure>, counts: Arc<Counts>) -> Self {
        Self { pressure, counts, full_at: None }
    }

    /// Returns whether the listener may accept a connection. Logs when it begins to wait.
    pub(crate) fn has_room(&mut self) -> bool {
        let Some(pressure) = &self.pressure else { return true };
        let (open, starting) = (self.counts.open.load(Relaxed), self.counts.starting.load(Relaxed));
        let unmeasured_bytes = open * SOCKET_BYTES + starting * CONNECTION_BYTES;
        if !pressure.stops_growth(open * (CONNECTION_BYTES + SOCKET_BYTES), unmeasured_bytes) {
            return true;
        }
        if self.full_at.replace(Instant::now()).is_none_or(|at| at.elapsed() >= LOG_PAUSE) {
            tracing::warn!(
                connections = open,
                "memory-limit" = pressure.limit_text(),
                "memory is near its limit; further clients wait until others disconnect; close \
                 idle connections, or raise the memory limit of the member"
            );
        }
        false
    }
}

impl CountedConnection {
    pub(crate) fn new(counts: &Arc<Counts>) -> Self {
        counts.open.fetch_add(1, Relaxed);
        counts.starting.fetch_add(1, Relaxed);
        Self { counts: Arc::clone(counts), is_starting: true.into() }
    }

    /// Notes that the connection makes a call, after which its memory can be measured.
    pub(crate) fn note_call(&self) {
        if self.is_starting.swap(false, Relaxed) {
            self.counts.starting.fetch_sub(1, Relaxed);
        }
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        self.note_call();
        self.counts.open.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_count_with_their_future_memory_until_their_first_calls() {
        let counts = Arc::default();
        let pressure = MemoryPressure::with_measure(128 << 20, || Some(40 << 20));
        let mut memory = ConnectionMemory::new(Some(pressure), Arc::clone(&counts));
        let accept = || memory.has_room().then(|| CountedConnection::new(&counts));
        let connections: Vec<_> = std::iter::from_fn(accept).take(100_000).collect();
        assert_eq!(connections.len(), (56 << 20) / (CONNECTION_BYTES + SOCKET_BYTES) + 1);
        connections.iter().for_each(CountedConnection::note_call);
        assert!(memory.has_room(), "the measurement now includes them");
        drop(connections);
        assert_eq!((counts.open.load(Relaxed), counts.starting.load(Relaxed)), (0, 0));
    }
}
