//! Decides which member ships to a bucket. This is pure code.
//!
//! The guarantee: of the members that hear each other and can ship, one does within a few seconds.
//! Nothing depends on there being only one, since each has its own run.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The time for which no member must have shipped before another one begins.
const QUIET_TIME: Duration = Duration::from_secs(3);

/// The part that a member plays for a target, as it tells the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// It would begin if nobody else did.
    Standby,
    /// It has shipped since this time in milliseconds, and its last upload has succeeded.
    Shipping(u64),
    /// It has no leader, has an alarm, or its uploads fail.
    Unable,
}

/// The view of one member.
#[derive(Debug)]
pub struct Election {
    member_id: u64,
    /// The last time at which another member was seen to ship, or the start.
    last_seen: Duration,
}

impl Election {
    pub fn new(member_id: u64, now: Duration) -> Self {
        Self { member_id, last_seen: now }
    }

    /// Returns whether the member is to ship from now on. `is_shipping` is whether it has so far,
    /// also in vain; `others` has the ids and roles of those that have answered.
    pub fn decide(
        &mut self,
        now: Duration,
        (own, is_shipping): (Role, bool),
        others: &[(u64, Role)],
    ) -> bool {
        let shipping = others.iter().filter_map(|(id, role)| match role {
            Role::Shipping(since) => Some((*since, *id)),
            Role::Standby | Role::Unable => None,
        });
        if let Some(oldest) = shipping.min() {
            self.last_seen = now;
            return matches!(own, Role::Shipping(since) if (since, self.member_id) < oldest);
        }
        let is_next =
            others.iter().all(|(id, role)| *role != Role::Standby || *id > self.member_id);
        is_shipping || (own == Role::Standby && is_next && now >= self.last_seen + QUIET_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::Role::{Shipping, Standby, Unable};
    use super::*;

    #[test]
    fn the_lowest_member_that_can_begins_after_a_quiet_time() {
        let begins = |seconds: u64, own, others: &[(u64, Role)]| {
            let mut election = Election::new(2, Duration::ZERO);
            assert!(!election.decide(Duration::from_secs(10), (own, false), &[(3, Shipping(1))]));
            election.decide(Duration::from_secs(10 + seconds), (own, false), others)
        };
        assert!(begins(3, Standby, &[(1, Unable), (3, Standby)]));
        assert!(!begins(2, Standby, &[]));
        assert!(!begins(3, Standby, &[(1, Standby)]));
        assert!(!begins(3, Unable, &[]));
    }

    #[test]
    fn of_two_shippers_the_younger_or_failing_one_ends() {
        let goes_on =
            |own, other| Election::new(2, Duration::ZERO).decide(QUIET_TIME, (own, true), &[other]);
        assert!(goes_on(Shipping(5), (1, Shipping(6))) && goes_on(Shipping(5), (3, Shipping(5))));
        assert!(!goes_on(Shipping(5), (3, Shipping(4))) && !goes_on(Shipping(5), (1, Shipping(5))));
        assert!(!goes_on(Unable, (3, Shipping(9))) && goes_on(Unable, (1, Standby)));
    }
}
