//! The times of a leader's heartbeats, and of the responses to them.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_raft::NodeId;

/// Times of the last heartbeat to each member.
#[derive(Debug, Default)]
pub(super) struct HeartbeatTimes {
    sent: BTreeMap<NodeId, Duration>,
    /// Times of the last response that has made raft repeat an append.
    repeated: BTreeMap<NodeId, Duration>,
    /// Times of the first heartbeat since the last response of each member.
    unanswered: BTreeMap<NodeId, Duration>,
}

impl HeartbeatTimes {
    /// Records a heartbeat. Returns by how much it exceeds two intervals since the previous one, or
    /// `None` if it is in time.
    pub(super) fn record(
        &mut self,
        to: NodeId,
        now: Duration,
        interval: Duration,
    ) -> Option<Duration> {
        self.unanswered.entry(to).or_insert(now);
        let before = self.sent.insert(to, now)?;
        let exceeded = now.checked_sub(before)?.checked_sub(interval * 2)?;
        (!exceeded.is_zero()).then_some(exceeded)
    }

    /// Records the response to a heartbeat.
    pub(super) fn heard(&mut self, from: NodeId) {
        self.unanswered.remove(&from);
    }

    /// Returns whether a member has answered no heartbeat for this long.
    pub(super) fn is_silent(&self, id: NodeId, now: Duration, timeout: Duration) -> bool {
        self.unanswered.get(&id).is_some_and(|since| now >= *since + timeout)
    }

    /// Returns whether a response may make raft repeat its append to a member. It may twice per
    /// interval, so that the responses to regular heartbeats always do.
    pub(super) fn allows_repeat(&mut self, to: NodeId, now: Duration, interval: Duration) -> bool {
        let is_due = self.repeated.get(&to).is_none_or(|last| now >= *last + interval / 2);
        if is_due {
            self.repeated.insert(to, now);
        }
        is_due
    }

    /// Forgets all times, as this member no longer leads.
    pub(super) fn forget(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_more_than_two_intervals_after_the_previous_one_is_late() {
        let (a, b) = (
            NodeId::new(1).expect("the id is not zero"),
            NodeId::new(2).expect("the id is not zero"),
        );
        let at = Duration::from_millis;
        let mut heartbeats = HeartbeatTimes::default();
        let mut record = |to, now| heartbeats.record(to, at(now), at(100));
        assert_eq!(record(a, 1000), None, "the first heartbeat");
        assert_eq!(record(a, 1200), None);
        assert_eq!(record(b, 1300), None, "the first heartbeat to another member");
        assert_eq!(record(a, 1450), Some(at(50)));
        assert_eq!(record(a, 1550), None);
        heartbeats.forget();
        assert_eq!(heartbeats.record(a, at(9000), at(100)), None);
    }
}
