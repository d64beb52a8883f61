//! Ids of requests and leases, unique among live members.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Generates ids, in etcd's format: 16 bits of the member id, and a counter of 48 bits.
///
/// The counter of leases begins at 256 times the start time in milliseconds. That of requests also
/// has a random offset: if the clock was set back, a request could otherwise get the id of one from
/// before the restart that is still on its way, and so be answered without having been applied.
#[derive(Debug)]
pub(crate) struct RequestIds {
    prefix: u64,
    requests: AtomicU64,
    leases: AtomicU64,
}

const SUFFIX_BITS: u32 = 48;
const SUFFIX_MASK: u64 = (1 << SUFFIX_BITS) - 1;
const TIME_MASK: u64 = (1 << 40) - 1;

impl RequestIds {
    /// Returns the generator of a member that starts at the Unix time `unix`, in a process with
    /// this random id.
    pub(crate) fn new(member: u64, unix: Duration, process_id: u64) -> Self {
        let start = (unix.as_millis() as u64 & TIME_MASK) << 8;
        Self {
            prefix: (member & 0xffff) << SUFFIX_BITS,
            requests: AtomicU64::new(start + (process_id & SUFFIX_MASK)),
            leases: AtomicU64::new(start),
        }
    }

    /// Returns the next request id.
    pub(crate) fn next(&self) -> u64 {
        self.next_of(&self.requests)
    }

    fn next_of(&self, counter: &AtomicU64) -> u64 {
        self.prefix | ((counter.fetch_add(1, Ordering::Relaxed) + 1) & SUFFIX_MASK)
    }

    /// Returns the next lease id, which is positive.
    pub(crate) fn next_lease(&self) -> i64 {
        loop {
            let id = (self.next_of(&self.leases) & (u64::MAX >> 1)) as i64;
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
        let ids = RequestIds::new(0xabcd_1234, Duration::from_millis(0x1122_3344_5566), 0);
        assert_eq!(ids.next(), 0x1234_2233_4455_6601);
        assert_eq!(ids.next(), 0x1234_2233_4455_6602);
    }

    #[test]
    fn two_starts_at_the_same_time_have_different_request_ids() {
        let first_id = |process_id| RequestIds::new(1, Duration::from_secs(1), process_id).next();
        assert!(first_id(1 << 30).abs_diff(first_id(u64::MAX)) > 1 << 29);
    }

    #[test]
    fn lease_ids_are_positive() {
        let ids = RequestIds::new(0xffff, Duration::ZERO, 77);
        assert_eq!(ids.next_lease(), 0x7fff_0000_0000_0001);
    }
}
