//! The limit of concurrent TLS handshakes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use pintle_env::Unpoisoned as _;
use tokio::sync::oneshot;

/// Handshakes in progress. When there are too many, a new one evicts the oldest: normal handshakes
/// take milliseconds.
#[derive(Debug)]
pub(super) struct HandshakeLimit {
    max_handshakes: usize,
    pending: Mutex<PendingHandshakes>,
}

#[derive(Debug, Default)]
struct PendingHandshakes {
    next: u64,
    waiting: BTreeMap<u64, oneshot::Sender<()>>,
}

/// The place of a handshake, freed when it is dropped.
#[derive(Debug)]
pub(super) struct HandshakeSlot {
    number: u64,
    handshake_limit: Arc<HandshakeLimit>,
    /// Resolves when the handshake is evicted.
    pub(super) evicted: oneshot::Receiver<()>,
}

impl HandshakeLimit {
    pub(super) fn new(max_handshakes: usize) -> Arc<HandshakeLimit> {
        Arc::new(HandshakeLimit {
            max_handshakes: max_handshakes.max(1),
            pending: Mutex::default(),
        })
    }

    pub(super) fn acquire(self: &Arc<Self>) -> HandshakeSlot {
        let (sender, evicted) = oneshot::channel();
        let mut pending = self.lock();
        while pending.waiting.len() >= self.max_handshakes {
            // Dropping the sender resolves its `evicted`.
            pending.waiting.pop_first();
        }
        let number = pending.next;
        pending.next += 1;
        pending.waiting.insert(number, sender);
        HandshakeSlot { number, handshake_limit: Arc::clone(self), evicted }
    }

    fn lock(&self) -> MutexGuard<'_, PendingHandshakes> {
        self.pending.lock().unpoisoned()
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        self.handshake_limit.lock().waiting.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::HandshakeLimit;

    #[test]
    fn a_new_handshake_evicts_the_oldest() {
        let handshake_limit = HandshakeLimit::new(2);
        let (mut one, mut two) = (handshake_limit.acquire(), handshake_limit.acquire());
        assert!(one.evicted.try_recv().is_err_and(|error| error.to_string().contains("empty")));
        let _three = handshake_limit.acquire();
        assert!(one.evicted.try_recv().is_err_and(|error| error.to_string().contains("closed")));
        assert!(two.evicted.try_recv().is_err_and(|error| error.to_string().contains("empty")));
        drop(one);
        drop(two);
        assert_eq!(handshake_limit.lock().waiting.len(), 1);
    }
}
