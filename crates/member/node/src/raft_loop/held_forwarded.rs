//! Requests that other members have forwarded to this one, and that no leader can take yet. If they
//! were dropped, their callers would wait until they time out.

use std::collections::VecDeque;
use std::time::Duration;

use pintle_raft::{Body, Message};

use super::RaftLoopOptions;
use crate::log_memory::ENTRY_OVERHEAD_BYTES;
use crate::wire::Payload;

/// The messages with these requests, oldest first, each with the time at which it is dropped.
pub(super) struct HeldForwarded {
    messages: VecDeque<(Duration, Message<Payload>)>,
    bytes: u64,
    max_bytes: u64,
}

impl HeldForwarded {
    pub(super) fn new(options: &RaftLoopOptions) -> Self {
        Self { messages: VecDeque::new(), bytes: 0, max_bytes: options.log_memory.total_bytes }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Keeps a message for at most `max_age`, if there is room for it.
    pub(super) fn push(&mut self, now: Duration, max_age: Duration, message: Message<Payload>) {
        self.drop_outdated(now);
        if self.bytes < self.max_bytes {
            self.bytes += memory(&message);
            self.messages.push_back((now + max_age, message));
        }
    }

    /// Removes all messages, and returns those that are not too old, each with the time left.
    pub(super) fn take(&mut self, now: Duration) -> Vec<(Duration, Message<Payload>)> {
        self.bytes = 0;
        self.messages
            .drain(..)
            .filter(|(until, _)| now < *until)
            .map(|(until, message)| (until.saturating_sub(now), message))
            .collect()
    }

    fn drop_outdated(&mut self, now: Duration) {
        while let Some((_, message)) = self.messages.pop_front_if(|(until, _)| now >= *until) {
            self.bytes -= memory(&message);
        }
    }
}

fn memory(message: &Message<Payload>) -> u64 {
    let Body::Propose { entries } = &message.body else { return 0 };
    entries.iter().map(|body| body.payload_size() + ENTRY_OVERHEAD_BYTES).sum()
}
