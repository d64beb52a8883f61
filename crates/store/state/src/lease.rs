//! Leases: the replicated part (ids, TTLs, attached keys) and the deadlines, which only the leader
//! maintains.

mod expiry;
mod shared;
mod table;

pub use expiry::{LeaseExpiry, LeaseExpiryOptions, Renewal};
pub use shared::Leases;
pub(crate) use table::LeaseTable;

use crate::LeaseId;

/// The replicated data of a lease. Only the leader knows when it expires ([`LeaseExpiry`]).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// The lease id.
    pub id: LeaseId,
    /// The granted TTL in seconds.
    pub ttl: i64,
    /// The remaining TTL in seconds at the last checkpoint, or zero for the full TTL.
    pub remaining_ttl: i64,
}

impl Lease {
    /// Returns the TTL in seconds that a new leader starts from: that of the last checkpoint, or
    /// the full one.
    pub const fn seconds_left(&self) -> i64 {
        if self.remaining_ttl > 0 { self.remaining_ttl } else { self.ttl }
    }
}

/// Returns the minimum TTL of a lease in seconds: one and a half election timeouts, rounded up, so
/// that leases survive a change of leader.
///
/// It depends on `--election-timeout` and `--heartbeat-interval`, which therefore must be the same
/// on all members.
pub fn min_lease_ttl(election_ticks: u32, tick_ms: u64) -> i64 {
    let ticks = u64::from(election_ticks) * 3 / 2;
    let seconds = (ticks * tick_ms).div_ceil(1000);
    i64::try_from(seconds).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minimum_ttl_is_rounded_up() {
        assert_eq!(min_lease_ttl(10, 100), 2);
        assert_eq!(min_lease_ttl(10, 1), 1);
        assert_eq!(min_lease_ttl(3, 500), 2);
        assert_eq!(min_lease_ttl(50, 1000), 75);
    }
}
