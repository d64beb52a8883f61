//! Ids of requests and leases, unique among live members.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Generates ids, in etcd's format: 16 bits of the member id, 40 bits of its start time in
/// milliseconds, and a counter of 8 bits.
///
/// The counter overflows into the time. Ids stay unique after a restart as long as a member has
/// fewer than 256 requests per millisecond on average.
#[derive(Debug)]
pub(crate) struct RequestIds {
    prefix: u64,
    suffix: AtomicU64,
}

const SUFFIX_BITS: u32 = 48;
const SUFFIX_MASK: u64 = (1 << SUFFIX_BITS) - 1;
const TIME_MASK: u64 = (1 << 40) - 1;

impl RequestIds {
    /// Returns the generator of a member that starts at the Unix time `unix`.
    pub(crate) fn new(member: u64, unix: Duration) -> Self {
        let millis = unix.as_millis() as u64 & TIME_MASK;
        Self { prefix: (member & 0xffff) << SUFFIX_BITS, suffix: AtomicU64::new(millis << 8) }
    }

    /// Returns the next request id.
    pub(crate) fn next(&self) -> u64 {
        let suffix = self.suffix.fetch_add(1, Ordering::Relaxed) + 1;
        self.prefix | (suffix & SUFFIX_MASK)
    }

    /// Returns the next lease id, which is positive.
    pub(crate) fn next_lease(&self) -> i64 {
        loop {
            let id = (self.next() & (u64::MAX >> 1)) as i64;
            if id != 0 {
                return id;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_hold_member_time_and_counter() {
        let ids = RequestIds::new(0xabcd_1234, Duration::from_millis(0x1122_3344_5566));
        assert_eq!(ids.next(), 0x1234_2233_4455_6601);
        assert_eq!(ids.next(), 0x1234_2233_4455_6602);
    }

    #[test]
    fn lease_ids_are_positive() {
        let ids = RequestIds::new(0xffff, Duration::ZERO);
        assert_eq!(ids.next_lease(), 0x7fff_0000_0000_0001);
    }
}
