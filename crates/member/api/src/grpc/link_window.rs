//! The flow-control window that the link of a connection needs.
//!
//! Guarantee: on a slow link, a small call waits behind large ones only for a few round trips, or
//! for as long as the link needs for the first window.
//!
//! A client puts all that the windows allow into its socket, in front of any later call. So the
//! window of a connection begins small, and grows to the bytes that arrive in half of a *period*.
//! Like the window of grpc-go, it never shrinks.

use std::time::Duration;

use tokio::time::Instant;

use crate::budget::FULL_WINDOW_BYTES;

/// The window of a new connection. TCP needs about four round trips until it can fill it.
const FIRST_BYTES: usize = 256 << 10;
/// The length of a period. A client whom only the window limits sends it about this many times.
const PERIOD_ROUND_TRIPS: u32 = 6;
/// The period of a near client, which also has to bridge the moments when a process does not run.
const MIN_PERIOD: Duration = Duration::from_millis(100);
const MAX_PERIOD: Duration = Duration::from_secs(5);

/// The window for one link.
#[derive(Debug)]
pub(super) struct LinkWindow {
    bytes: usize,
    opened: Instant,
    pinged: Option<Instant>,
    period: Duration,
    period_start: Instant,
    period_bytes: usize,
    previous_period_bytes: usize,
}

impl LinkWindow {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            bytes: FIRST_BYTES,
            opened: now,
            pinged: None,
            period: MIN_PERIOD,
            period_start: now,
            period_bytes: 0,
            previous_period_bytes: 0,
        }
    }

    /// Notes that the first round trip of the connection has lasted at least until now.
    pub(super) fn extend_round_trip(&mut self, now: Instant) {
        let round_trip = now.duration_since(self.opened);
        self.period = (round_trip * PERIOD_ROUND_TRIPS).clamp(MIN_PERIOD, MAX_PERIOD);
    }

    /// Returns whether to send a ping now. The first round trip may have been long by chance, so it
    /// is checked once, as soon as the size of the window begins to matter.
    pub(super) fn begin_second_round_trip(&mut self, now: Instant) -> bool {
        let matters = self.period > MIN_PERIOD && self.period_bytes >= FIRST_BYTES / 4;
        let is_due = matters && self.pinged.is_none();
        if is_due {
            self.pinged = Some(now);
        }
        is_due
    }

    pub(super) fn end_second_round_trip(&mut self, now: Instant) {
        let Some(pinged) = self.pinged else { return };
        self.period =
            (now.duration_since(pinged) * PERIOD_ROUND_TRIPS).clamp(MIN_PERIOD, self.period);
    }

    pub(super) fn count_input(&mut self, now: Instant, bytes: usize) {
        let age = now.duration_since(self.period_start);
        if age >= self.period {
            self.previous_period_bytes = if age < self.period * 2 { self.period_bytes } else { 0 };
            (self.period_start, self.period_bytes) = (now, 0);
        }
        self.period_bytes += bytes;
        // One whole window can arrive at once on any link, for example after a lost packet.
        self.bytes = (self.period_bytes / 2).clamp(self.bytes, FULL_WINDOW_BYTES);
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the input of this period and the one before it.
    pub(super) fn recent_bytes(&self) -> usize {
        self.previous_period_bytes + self.period_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the window after a client has sent all that it could for 30 round trips.
    fn window_for(bytes_per_ms: usize, round_trip_ms: usize) -> usize {
        let (start, round_trip) = (Instant::now(), Duration::from_millis(round_trip_ms as u64));
        let mut window = LinkWindow::new(start);
        window.extend_round_trip(start + round_trip);
        for round in 1..=30 {
            // Up to a quarter of the window is not returned to the client yet.
            let bytes = (window.bytes() / 4 * 3).min(bytes_per_ms * round_trip_ms);
            window.count_input(start + round_trip * round, bytes);
        }
        window.bytes()
    }

    #[test]
    fn a_quick_link_gets_the_full_window_at_any_distance() {
        for round_trip_ms in [1, 10, 100, 600] {
            assert_eq!(window_for(10_000_000, round_trip_ms), FULL_WINDOW_BYTES, "{round_trip_ms}");
        }
    }

    #[test]
    fn a_slow_link_gets_at_most_the_bytes_of_three_round_trips() {
        assert_eq!(window_for(2000, 10), FIRST_BYTES);
        assert_eq!(window_for(2000, 100), 600_000);
    }

    #[test]
    fn a_second_round_trip_corrects_a_late_first_one() {
        let start = Instant::now();
        let (mut window, at) = (LinkWindow::new(start), |ms| start + Duration::from_millis(ms));
        window.extend_round_trip(at(500));
        assert!(!window.begin_second_round_trip(at(500)));
        window.count_input(at(600), 100_000);
        assert!(
            window.begin_second_round_trip(at(600)) && !window.begin_second_round_trip(at(601))
        );
        window.end_second_round_trip(at(610));
        (610..5000).for_each(|ms| window.count_input(at(ms), 2000));
        assert_eq!(window.bytes(), FIRST_BYTES);
    }

    #[test]
    fn a_window_that_arrives_at_once_after_each_pause_does_not_grow() {
        let start = Instant::now();
        let mut window = LinkWindow::new(start);
        for second in 0..100 {
            window.count_input(start + Duration::from_secs(second), window.bytes());
            assert_eq!((window.bytes(), window.recent_bytes()), (FIRST_BYTES, FIRST_BYTES));
        }
    }
}
