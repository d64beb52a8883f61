//! gRPC's keepalive: disconnects clients that ping too often, and pings clients that are silent for
//! too long. It has no clock; callers pass the time.

use std::time::Duration;

use tokio::time::Instant;

use crate::limits::Keepalive;

/// Minimum time between pings of a client without calls.
const WITHOUT_CALLS: Duration = Duration::from_secs(2 * 3600);
/// grpc-go's default minimum time between pings.
const DEFAULT_MIN_TIME: Duration = Duration::from_secs(5 * 60);
/// Number of early pings that are tolerated.
const STRIKES: u32 = 2;

/// The next step of the keepalive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeepaliveAction {
    /// Do nothing yet.
    Wait,
    /// Ping the client.
    SendPing,
    /// Close the connection: the client did not respond to a ping.
    Disconnect,
}

/// The keepalive of one connection.
#[derive(Debug)]
pub(super) struct KeepaliveTimer {
    policy: Keepalive,
    last_read: Instant,
    /// The time of the server's ping, until the client sends something.
    pinged: Option<Instant>,
    /// The time of the client's last ping.
    last_ping: Option<Instant>,
    /// Early pings since the last response.
    strikes: u32,
    /// The number of response frames at the client's last ping.
    progress: u64,
}

impl KeepaliveTimer {
    pub(super) fn new(policy: Keepalive, now: Instant) -> Self {
        Self { policy, last_read: now, pinged: None, last_ping: None, strikes: 0, progress: 0 }
    }

    /// Notes that the client has sent something.
    pub(super) fn data_received(&mut self, now: Instant) {
        self.last_read = now;
        self.pinged = None;
    }

    /// Notes a ping of the client, and returns `false` if it must be disconnected. `progress` is
    /// the number of response frames sent so far, `calls` the number of open calls.
    pub(super) fn accepts_ping(&mut self, now: Instant, progress: u64, calls: usize) -> bool {
        let before = self.last_ping.replace(now);
        // A client may ping after every response: gRPC measures the bandwidth that way.
        if std::mem::replace(&mut self.progress, progress) != progress {
            self.strikes = 0;
            return true;
        }
        let min_time = match calls {
            0 => WITHOUT_CALLS,
            _ if self.policy.min_time.is_zero() => DEFAULT_MIN_TIME,
            _ => self.policy.min_time,
        };
        if before.is_some_and(|before| now.duration_since(before) < min_time) {
            self.strikes += 1;
        }
        self.strikes <= STRIKES
    }

    /// Returns the time of the next ping or disconnect; `None` if there is none.
    pub(super) fn next_action(&self) -> Option<Instant> {
        let Keepalive { interval, timeout, .. } = self.policy;
        if interval.is_zero() || timeout.is_zero() {
            return None;
        }
        match self.pinged {
            Some(pinged) => pinged.checked_add(timeout),
            None => self.last_read.checked_add(interval),
        }
    }

    /// Returns the action for this time.
    pub(super) fn action_at(&mut self, now: Instant) -> KeepaliveAction {
        if self.next_action().is_none_or(|at| now < at) {
            return KeepaliveAction::Wait;
        }
        match self.pinged.replace(now) {
            Some(_) => KeepaliveAction::Disconnect,
            None => KeepaliveAction::SendPing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn the_third_early_ping_is_refused() {
        let start = Instant::now();
        let mut timer = KeepaliveTimer::new(Keepalive::default(), start);
        let ping =
            |timer: &mut KeepaliveTimer, seconds| timer.accepts_ping(start + after(seconds), 7, 1);
        // The first one follows a response.
        assert!(ping(&mut timer, 0) && ping(&mut timer, 1) && ping(&mut timer, 2));
        assert!(!ping(&mut timer, 3));
        let mut slow = KeepaliveTimer::new(Keepalive::default(), start);
        assert!((0..50).all(|turn| ping(&mut slow, turn * 5)));
        assert!(slow.accepts_ping(start + after(246), 8, 1), "a response resets the strikes");
        assert_eq!(slow.strikes, 0);
    }

    #[test]
    fn pings_every_ten_minutes_are_refused_without_calls() {
        let start = Instant::now();
        let mut timer = KeepaliveTimer::new(Keepalive::default(), start);
        let accepted =
            (0..10).take_while(|turn| timer.accepts_ping(start + after(turn * 600), 0, 0));
        assert_eq!(accepted.count(), 3);
    }

    #[test]
    fn a_silent_client_is_pinged_and_then_disconnected() {
        let start = Instant::now();
        let policy = Keepalive { interval: after(10), timeout: after(3), ..Keepalive::default() };
        let mut timer = KeepaliveTimer::new(policy, start);
        assert_eq!(timer.next_action(), Some(start + after(10)));
        timer.data_received(start + after(4));
        assert_eq!(timer.action_at(start + after(10)), KeepaliveAction::Wait);
        assert_eq!(timer.next_action(), Some(start + after(14)));
        assert_eq!(timer.action_at(start + after(14)), KeepaliveAction::SendPing);
        assert_eq!(timer.action_at(start + after(14)), KeepaliveAction::Wait);
        assert_eq!(timer.next_action(), Some(start + after(17)));
        timer.data_received(start + after(15));
        assert_eq!(timer.action_at(start + after(17)), KeepaliveAction::Wait);
        assert_eq!(timer.action_at(start + after(25)), KeepaliveAction::SendPing);
        assert_eq!(timer.action_at(start + after(28)), KeepaliveAction::Disconnect);
        for disabled in [
            Keepalive { interval: Duration::ZERO, ..policy },
            Keepalive { timeout: Duration::ZERO, ..policy },
            Keepalive { interval: Duration::MAX, ..policy },
        ] {
            assert_eq!(KeepaliveTimer::new(disabled, start).next_action(), None);
        }
    }
}
