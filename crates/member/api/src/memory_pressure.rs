//! The decision that watches or connections must not grow, because the member would be killed.
//!
//! The guarantee: nothing is refused unless the memory is near its limit, and the refused kind
//! takes a substantial part of it. A member that its data has filled still takes ordinary numbers
//! of clients and watches, and a member with room takes any number.

use std::sync::Mutex;
use std::time::Duration;

use pintle_env::Unpoisoned as _;
use tokio::time::Instant;

/// The time for which a measurement is used. It costs as much as several watches.
const MEASUREMENT_AGE: Duration = Duration::from_millis(1);

/// Compares the memory of this process with its limit.
#[derive(Debug)]
pub(crate) struct MemoryPressure {
    limit_bytes: usize,
    measure: fn() -> Option<u64>,
    /// The time and the result of the last measurement.
    measured: Mutex<Option<(Instant, usize)>>,
}

impl MemoryPressure {
    pub(crate) fn new(limit_bytes: usize) -> Self {
        Self::with_measure(limit_bytes, pintle_env::anonymous_memory)
    }

    /// Like [`Self::new`], with the function that returns the bytes in use.
    pub(crate) fn with_measure(limit_bytes: usize, measure: fn() -> Option<u64>) -> Self {
        Self { limit_bytes, measure, measured: Mutex::default() }
    }

    /// Returns the limit for messages, such as `134 MB`.
    pub(crate) fn limit_text(&self) -> String {
        pintle_goformat::human_bytes(self.limit_bytes as u64)
    }

    /// Returns whether a kind that takes `own_bytes` must not grow: it has more than an eighth of
    /// the limit, and less than a quarter is left. `unmeasured_bytes` count as used too.
    pub(crate) fn stops_growth(&self, own_bytes: usize, unmeasured_bytes: usize) -> bool {
        let is_substantial = own_bytes > self.limit_bytes / 8;
        is_substantial && self.used_bytes() + unmeasured_bytes > self.limit_bytes / 4 * 3
    }

    fn used_bytes(&self) -> usize {
        let mut measured = self.measured.lock().unpoisoned();
        measured.take_if(|(at, _)| at.elapsed() >= MEASUREMENT_AGE);
        let measure = || (Instant::now(), (self.measure)().unwrap_or(0) as usize);
        measured.get_or_insert_with(measure).1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_substantial_part_of_a_full_memory_must_not_grow() {
        let (full, roomy) = (|| Some(790), || Some(500));
        assert!(MemoryPressure::with_measure(800, full).stops_growth(101, 0));
        assert!(!MemoryPressure::with_measure(800, full).stops_growth(100, 0));
        assert!(!MemoryPressure::with_measure(800, roomy).stops_growth(5000, 100));
        assert!(MemoryPressure::with_measure(800, roomy).stops_growth(5000, 101));
        assert!(!MemoryPressure::with_measure(800, || None).stops_growth(5000, 0));
    }
}
