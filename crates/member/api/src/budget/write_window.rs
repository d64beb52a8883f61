//! The number of bytes of writes that may be in raft at once.
//!
//! Each write waits for all that were proposed before it, on whichever member. So the window is as
//! small as full throughput allows: it grows while writes wait and more of them hardly take longer,
//! as with slow syncs or distant members, and it shrinks when they only form a queue.
//!
//! The windows of other members form a queue too, which looks like distance. So with floods at
//! several members the windows grow, and writes wait as long as they would without any window.
//!
//! The window grows while that adds less than 25 ms to a write. If writes are slow anyway, it grows
//! until they take three times their lowest latency. It never exceeds the size of the budget.

use std::time::Duration;

/// The smallest window: one large write is replicated while another is applied.
const MIN_BYTES: usize = 2 << 20;
/// The delay that a full window may add on fast disks.
const ADDED_DELAY: Duration = Duration::from_millis(25);
/// A write that is this much faster than the target lets the window grow by its own size.
const GROWTH_SLACK: Duration = Duration::from_millis(50);
/// The least time for which a measured base latency is used.
const MIN_PERIOD: Duration = Duration::from_secs(5);
/// The same in base latencies. A new period costs about three round trips of throughput.
const PERIOD_LATENCIES: u32 = 100;

/// A write that was applied.
#[derive(Debug, Clone, Copy)]
pub(super) struct AppliedWrite {
    pub(super) bytes: usize,
    pub(super) proposed_at: Duration,
    pub(super) applied_at: Duration,
    /// Whether other writes wait for the window.
    pub(super) others_wait: bool,
}

/// The window, with the latency from which it follows.
#[derive(Debug)]
pub(super) struct WriteWindow {
    bytes: usize,
    max_bytes: usize,
    /// The lowest latency in this period. Each period begins with the smallest window, so this is
    /// the latency without a queue.
    base_latency: Option<Duration>,
    period_start: Duration,
}

impl WriteWindow {
    pub(super) fn new(max_bytes: usize) -> Self {
        let max_bytes = max_bytes.max(MIN_BYTES);
        Self { bytes: MIN_BYTES, max_bytes, base_latency: None, period_start: Duration::ZERO }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adapts the window to the latency of a write.
    pub(super) fn observe(&mut self, write: AppliedWrite) {
        if write.proposed_at < self.period_start {
            return;
        }
        let latency = write.applied_at.saturating_sub(write.proposed_at);
        let base = self.base_latency.map_or(latency, |base| base.min(latency));
        // With slow syncs, a write also waits for the one in progress, however small the window.
        let target = (base + ADDED_DELAY).max((base * 3).saturating_sub(ADDED_DELAY * 2));
        let period_end = self.period_start + MIN_PERIOD.max(base * PERIOD_LATENCIES);
        let has_become_slower = self.bytes == MIN_BYTES && latency > target;
        if self.base_latency.is_some() && (write.applied_at > period_end || has_become_slower) {
            (self.bytes, self.base_latency) = (MIN_BYTES, None);
            self.period_start = write.applied_at;
            return;
        }
        self.base_latency = Some(base);
        let bytes = match target.checked_sub(latency) {
            None => self.bytes.saturating_sub(write.bytes / 2),
            Some(slack) if write.others_wait => {
                let factor = slack.div_duration_f64(GROWTH_SLACK).min(4.0);
                self.bytes.saturating_add((write.bytes as f64 * factor) as usize)
            }
            Some(_) => self.bytes,
        };
        self.bytes = bytes.clamp(MIN_BYTES, self.max_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;
    const MAX_MIB: usize = 64;

    fn write(proposed_at: Duration, applied_at: Duration) -> AppliedWrite {
        AppliedWrite { bytes: MIB, proposed_at, applied_at, others_wait: true }
    }

    /// A flood of writes of 1 MiB to a log that syncs one batch at a time.
    struct Flood {
        window: WriteWindow,
        now: Duration,
        /// The times at which the writes in raft were proposed.
        proposed: Vec<Duration>,
    }

    impl Flood {
        fn new() -> Self {
            let (now, window) = (Duration::ZERO, WriteWindow::new(MAX_MIB * MIB));
            Self { window, now, proposed: vec![now] }
        }

        /// Runs for a minute. Returns the MiB per second and the 99th percentile of the latency.
        fn run(&mut self, sync_ms: u64, ms_per_mib: u64) -> (usize, Duration) {
            let (end, mut latencies) = (self.now + Duration::from_secs(60), Vec::new());
            while self.now < end {
                // New writes just miss the next sync, which is the worst case.
                let batch = std::mem::take(&mut self.proposed);
                let room = (self.window.bytes() / MIB).saturating_sub(batch.len());
                self.proposed = vec![self.now; room];
                if !batch.is_empty() {
                    self.now += Duration::from_millis(sync_ms + ms_per_mib * batch.len() as u64);
                }
                for proposed_at in batch {
                    let applied_at = self.now;
                    self.window.observe(write(proposed_at, applied_at));
                    latencies.push(applied_at - proposed_at);
                }
            }
            latencies.sort();
            (latencies.len() / 60, latencies[latencies.len() * 99 / 100])
        }
    }

    #[test]
    fn a_flood_on_fast_disks_forms_no_long_queue() {
        for ms_per_mib in [2, 10, 20] {
            let (rate, latency) = Flood::new().run(1, ms_per_mib);
            assert!(latency < Duration::from_millis(100), "{latency:?} at {ms_per_mib} ms");
            assert!(rate as u64 * ms_per_mib > 850, "{rate} MiB/s at {ms_per_mib} ms");
        }
    }

    #[test]
    fn slow_syncs_get_most_of_the_throughput_of_the_largest_window() {
        for sync_ms in [100, 300, 1000] {
            let (rate, _) = Flood::new().run(sync_ms, 2);
            let best = MAX_MIB * 1000 / (2 * sync_ms as usize + 2 * MAX_MIB);
            assert!(rate * 10 > best * 8, "{rate} of {best} MiB/s at {sync_ms} ms");
        }
    }

    #[test]
    fn the_window_follows_a_disk_that_changes() {
        let mut flood = Flood::new();
        flood.run(1, 10);
        assert!(flood.run(300, 2).0 > 50);
        flood.run(1, 10);
        assert!(flood.run(1, 10).1 < Duration::from_millis(100));
    }

    #[test]
    fn the_window_grows_within_a_few_round_trips_after_the_cluster_has_become_slower() {
        let ms = Duration::from_millis;
        let mut window = WriteWindow::new(MAX_MIB * MIB);
        window.observe(write(ms(0), ms(2)));
        for start in [2, 302, 602] {
            for _ in 0..window.bytes() / MIB {
                window.observe(write(ms(start), ms(start + 300)));
            }
        }
        assert!(window.bytes() >= 32 * MIB, "{}", window.bytes());
    }

    #[test]
    fn the_window_does_not_grow_without_need() {
        let mut window = WriteWindow::new(MAX_MIB * MIB);
        let (proposed_at, applied_at) = (Duration::ZERO, Duration::from_secs(1));
        window.observe(AppliedWrite { others_wait: false, ..write(proposed_at, applied_at) });
        assert_eq!(window.bytes(), MIN_BYTES);
    }
}
