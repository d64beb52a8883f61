//! The rate of large writes while other clients write too.
//!
//! A disk that is written at its limit delays each sync by hundreds of milliseconds now and then,
//! and nothing shows that limit before. So large writes stay at a fixed rate unless their client is
//! the only one that writes.

use std::time::Duration;

/// The lowest limit, in bytes per second. The disk gets each byte twice, in log and db file.
const MIN_RATE: usize = 32 << 20;
/// The writes of this time at the full rate may come at once.
const BURST: Duration = Duration::from_millis(500);
/// The time for which a client counts as one that writes.
const MEMORY: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct WritePace {
    bytes_per_second: usize,
    /// The last two clients that have made small writes, with the times; the last one first.
    writers: [Option<(u64, Duration)>; 2],
    /// The time by which the large writes so far would be done at the rate.
    busy_until: Duration,
}

impl WritePace {
    pub(super) fn new(budget_bytes: usize) -> Self {
        let bytes_per_second = MIN_RATE.max(budget_bytes / 2);
        Self { bytes_per_second, writers: [None; 2], busy_until: Duration::ZERO }
    }

    pub(super) fn note_small_write(&mut self, client: u64, now: Duration) {
        if self.writers[0].is_some_and(|(last, _)| last != client) {
            self.writers[1] = self.writers[0];
        }
        self.writers[0] = Some((client, now));
    }

    /// Counts a large write, and returns the time for which it must wait.
    pub(super) fn delay(&mut self, client: u64, bytes: usize, now: Duration) -> Duration {
        let is_other = |(writer, at): &(u64, Duration)| *writer != client && now < *at + MEMORY;
        if !self.writers.iter().flatten().any(is_other) {
            return Duration::ZERO;
        }
        let start = self.busy_until.max(now);
        self.busy_until =
            start + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        start.saturating_sub(now + BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Returns the time that client 1 needs for 160 writes of 1 MiB, after small writes of these.
    fn time_of_flood(budget_mib: usize, writers: &[u64], pause: Duration) -> u128 {
        let (mut pace, mut now) = (WritePace::new(budget_mib * MIB), pause);
        writers.iter().for_each(|client| pace.note_small_write(*client, Duration::ZERO));
        for _ in 0..160 {
            now += pace.delay(1, MIB, now);
        }
        (now - pause).as_millis()
    }

    #[test]
    fn a_flood_is_slowed_only_while_another_client_writes() {
        assert_eq!(time_of_flood(64, &[], Duration::ZERO), 0);
        assert_eq!(time_of_flood(64, &[1, 1], Duration::ZERO), 0);
        assert_eq!(time_of_flood(64, &[2], MEMORY), 0);
        assert_eq!(time_of_flood(64, &[2, 1, 1], Duration::ZERO), 4468);
        assert_eq!(time_of_flood(8, &[2], Duration::ZERO), 4468);
        assert_eq!(time_of_flood(320, &[2], Duration::ZERO), 493);
    }
}
