//! The clock of a host.

use std::time::Duration;

use pintle_env::{Clock as _, ManualClock};

use crate::member_clock::{MemberClock, WALL_CLOCK_START};

/// A clock that runs faster or slower than the simulated time and may jump forward, but never back.
#[derive(Debug)]
pub(super) struct HostClock {
    /// The clock given to the member.
    member_clock: MemberClock,
    /// The time shown at `since`, and the speed since then in permille.
    shown: Duration,
    since: Duration,
    permille: u64,
    /// The wall-clock time at the start of the simulation. It is about right on all hosts, but may
    /// go back. `None`: it is the same as the monotonic time.
    wall_clock_start: Option<Duration>,
}

impl HostClock {
    pub(super) fn new(start: Duration) -> Self {
        let member_clock = MemberClock::new(ManualClock::default(), Duration::ZERO);
        member_clock.monotonic.advance(start);
        Self {
            member_clock,
            shown: start,
            since: Duration::ZERO,
            permille: 1000,
            wall_clock_start: None,
        }
    }

    pub(super) fn member_clock(&self) -> MemberClock {
        self.member_clock.clone()
    }

    /// Returns the time that it shows.
    pub(super) fn read(&self, now: Duration) -> Duration {
        let passed = now.saturating_sub(self.since).as_micros() as u64;
        self.shown + Duration::from_micros(passed * self.permille / 1000)
    }

    /// Updates the member's clock and returns its time.
    pub(super) fn set(&self, now: Duration) -> Duration {
        let local_time = self.read(now);
        self.member_clock.monotonic.advance(local_time.saturating_sub(self.member_clock.now()));
        if self.wall_clock_start.is_some() {
            self.member_clock.set_difference(self.wall_clock(now) - local_time);
        }
        local_time
    }

    /// Sets the wall clock, which is `ahead` of the others.
    pub(super) fn set_wall_clock(&mut self, ahead: Duration) {
        self.wall_clock_start = Some(WALL_CLOCK_START + ahead);
    }

    /// Sets the wall clock back to a fixed time, as the boot of a machine without a battery does.
    pub(super) fn reset_wall_clock(&mut self, now: Duration) {
        self.wall_clock_start = Some(WALL_CLOCK_START - now);
    }

    /// Returns the wall-clock time.
    pub(super) fn wall_clock(&self, now: Duration) -> Duration {
        self.wall_clock_start.map_or_else(|| self.read(now), |start| start + now)
    }

    /// Returns the simulated time at which it will show `local_time`.
    pub(super) fn simulated_time_at(&self, local_time: Duration) -> Duration {
        // The clock shows whole microseconds.
        let ahead = local_time.saturating_sub(self.shown).as_nanos().div_ceil(1000) as u64;
        self.since + Duration::from_micros((ahead * 1000).div_ceil(self.permille))
    }

    pub(super) fn is_slow(&self) -> bool {
        self.permille < 1000
    }

    /// Changes the speed from now on.
    pub(super) fn set_speed(&mut self, now: Duration, permille: u64) {
        (self.shown, self.since) = (self.read(now), now);
        self.permille = permille;
    }

    pub(super) fn jump(&mut self, now: Duration, by: Duration) {
        (self.shown, self.since) = (self.read(now) + by, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn converts_between_simulated_and_shown_time() {
        let mut clock = HostClock::new(Duration::from_secs(50));
        let second = Duration::from_secs(1);
        clock.set_speed(second, 500);
        assert_eq!(clock.read(3 * second), 52 * second);
        assert_eq!(clock.simulated_time_at(52 * second), 3 * second);
        clock.set_speed(3 * second, 2000);
        clock.jump(3 * second, 10 * second);
        assert_eq!(clock.set(4 * second), 64 * second);
        assert_eq!(clock.member_clock().now(), 64 * second);
        assert_eq!(clock.read(clock.simulated_time_at(65 * second)), 65 * second);
    }
}
