//! The number of tests that may run at the same time.
//!
//! Many tests wait most of the time: for a lease, an election or a cluster slot. The limit rises
//! while processors are idle, so these tests hold no others back, and falls while they are busy.

use std::time::{Duration, Instant};

/// The range of the limit, for each processor.
const MIN_JOBS: usize = 2;
const MAX_JOBS: usize = 6;

/// The limit changes by one in this time.
const INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct JobLimit {
    processors: usize,
    limit: usize,
    sampled_at: Instant,
    busy_time: Option<Duration>,
}

impl JobLimit {
    pub(super) fn new() -> anyhow::Result<Self> {
        let processors = std::thread::available_parallelism()?.get();
        let limit = MIN_JOBS * processors;
        Ok(Self { processors, limit, sampled_at: crate::now(), busy_time: busy_time() })
    }

    /// Returns the limit. It stays at its minimum if the load is unknown.
    pub(super) fn current(&mut self) -> usize {
        let elapsed = self.sampled_at.elapsed();
        if elapsed >= INTERVAL {
            let before = std::mem::replace(&mut self.busy_time, busy_time());
            self.sampled_at += elapsed;
            if let (Some(before), Some(after)) = (before, self.busy_time) {
                self.adjust(after.saturating_sub(before).div_duration_f64(elapsed));
            }
        }
        self.limit
    }

    fn adjust(&mut self, busy_processors: f64) {
        let has_room = busy_processors < 0.8 * self.processors as f64;
        let limit = if has_room { self.limit + 1 } else { self.limit - 1 };
        self.limit = limit.clamp(MIN_JOBS * self.processors, MAX_JOBS * self.processors);
    }
}

/// Returns the time that all processors together have worked or waited for a disk.
fn busy_time() -> Option<Duration> {
    // "cpu USER NICE SYSTEM IDLE IOWAIT IRQ SOFTIRQ STEAL ...", in hundredths of a second.
    let stat = std::fs::read_to_string("/proc/stat").ok()?;
    let fields = stat.split_whitespace().skip(1).take(8);
    let ticks: Vec<u64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
    Some(Duration::from_millis(10 * (ticks.iter().sum::<u64>() - ticks.get(3)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_follows_the_load_within_its_range() {
        let mut jobs = JobLimit { processors: 2, ..JobLimit::new().unwrap() };
        (0..20).for_each(|_| jobs.adjust(0.5));
        assert_eq!(jobs.limit, 12);
        (0..20).for_each(|_| jobs.adjust(2.0));
        assert_eq!(jobs.limit, 4);
    }
}
