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

    /// Removes and returns the messages that are due and not too old.
    pub(super) fn take_if(
        &mut self,
        now: Duration,
        is_due: impl Fn(&Message<Payload>) -> bool,
    ) -> Vec<Message<Payload>> {
        let mut due = Vec::new();
        self.bytes = 0;
        for (until, message) in std::mem::take(&mut self.messages) {
            if now >= until {
                continue;
            }
            if is_due(&message) {
                due.push(message);
            } else {
                self.bytes += memory(&message);
                self.messages.push_back((until, message));
            }
        }
        due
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
