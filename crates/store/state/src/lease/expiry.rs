use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Lease;
use crate::LeaseId;

/// The deadlines of leases. Only the leader maintains them. Every method takes the current time.
///
/// ```text
///   promote ──► primary: every lease has a deadline ──► expired(now) ──► propose LeaseRevoke
///      ▲            granted / renewed / checkpointed / revoked                  │ applied
///   demote ◄────────────────────────────────────────────────── revoked(id) ◄────┘
/// ```
///
/// A lease has expired once [`LeaseExpiry::expired`] has returned it; until then it can be renewed.
/// It is kept until its revoke is applied, and is reported again after `expired_retry_interval`,
/// because the proposal may have been lost.
///
/// The next leader starts a lease from its checkpoint. So no renewal succeeds while the lease has
/// one, applied or only proposed.
#[derive(Debug)]
pub struct LeaseExpiry {
    options: LeaseExpiryOptions,
    primary: bool,
    deadlines: BTreeMap<LeaseId, Deadline>,
    expiry_queue: BTreeSet<(Duration, LeaseId)>,
    checkpoint_queue: BTreeSet<(Duration, LeaseId)>,
    /// The leases of the last result of [`LeaseExpiry::next_checkpoints`].
    proposed_checkpoints: BTreeSet<LeaseId>,
    /// Leases whose renewal waits until their checkpoint is cleared.
    checkpoints_to_clear: BTreeSet<LeaseId>,
}

/// Options of [`LeaseExpiry`].
#[derive(Debug, Clone, Copy)]
pub struct LeaseExpiryOptions {
    /// Time after which an expired lease is reported again if it has not been revoked.
    pub expired_retry_interval: Duration,
    /// Interval between checkpoints of leases that have more than this time left. With `None`, no
    /// checkpoints are taken, and stored ones do not shorten their leases.
    pub checkpoint_interval: Option<Duration>,
    /// The maximum number of leases that expire per second after a change of leader. Deadlines are
    /// spread accordingly.
    pub revoke_rate: usize,
}

impl Default for LeaseExpiryOptions {
    fn default() -> Self {
        Self {
            expired_retry_interval: Duration::from_secs(7),
            checkpoint_interval: None,
            revoke_rate: 1000,
        }
    }
}

/// The result of a keepalive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Renewal {
    /// The lease was renewed.
    Renewed {
        /// The granted TTL in seconds, for the reply.
        ttl: i64,
    },
    /// The lease was renewed on this leader, but a checkpoint would shorten it on the next one. The
    /// caller must wait until that is cleared, then renew again.
    Checkpointed,
    /// The lease has expired and is being revoked. The caller must wait until it is gone and then
    /// reply "not found".
    Expired,
    /// The lease does not exist.
    NotFound,
    /// This member is not the leader, or has not yet been promoted.
    NotPrimary,
}

#[derive(Debug, Clone, Copy)]
struct Deadline {
    lease: Lease,
    expires: Duration,
    /// The time in `expiry_queue`. A renewal does not move it, which would take most of its time.
    check_at: Duration,
    checkpoint_at: Option<Duration>,
    phase: Phase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Granted before this member became the leader, and not renewed since.
    Inherited,
    /// Granted or renewed by this leader.
    Active,
    /// Its revoke was proposed.
    Expired,
}

impl LeaseExpiry {
    /// Creates an empty, demoted instance.
    pub fn new(options: LeaseExpiryOptions) -> Self {
        Self {
            options,
            primary: false,
            deadlines: BTreeMap::new(),
            expiry_queue: BTreeSet::new(),
            checkpoint_queue: BTreeSet::new(),
            proposed_checkpoints: BTreeSet::new(),
            checkpoints_to_clear: BTreeSet::new(),
        }
    }

    /// Returns whether this member maintains the deadlines.
    pub fn is_primary(&self) -> bool {
        self.primary
    }

    /// Returns whether there are no deadlines.
    pub fn is_empty(&self) -> bool {
        self.deadlines.is_empty()
    }

    /// Starts all deadlines. Called when this member leads and has applied all entries of earlier
    /// terms. Every lease gets its TTL or its checkpoint, plus `extend`.
    ///
    /// Leases in `unrenewed` get the time that is listed there instead, but at least `extend`. It
    /// must be the last result of [`LeaseExpiry::unrenewed`] on the previous leader.
    pub fn promote(
        &mut self,
        now: Duration,
        extend: Duration,
        leases: impl IntoIterator<Item = Lease>,
        unrenewed: &BTreeMap<LeaseId, Duration>,
    ) {
        self.demote();
        self.primary = true;
        for lease in leases {
            let left = match (unrenewed.get(&lease.id), self.options.checkpoint_interval) {
                (Some(left), _) => extend.max(*left),
                (None, Some(_)) => extend + seconds(lease.seconds_left()),
                (None, None) => extend + seconds(lease.ttl),
            };
            self.insert(now, lease, left, Phase::Inherited);
        }
        if self.deadlines.len() >= self.options.revoke_rate {
            self.spread(now);
        }
    }

    /// Removes all deadlines. Called when this member no longer leads.
    pub fn demote(&mut self) {
        *self = Self::new(self.options);
    }

    /// Starts the deadline of a lease whose grant was applied.
    pub fn granted(&mut self, now: Duration, lease: Lease) {
        if self.primary {
            self.insert(now, lease, seconds(lease.ttl), Phase::Active);
        }
    }

    /// Removes the deadline of a lease whose revoke was applied.
    pub fn revoked(&mut self, id: LeaseId) {
        if let Some(deadline) = self.deadlines.remove(&id) {
            self.expiry_queue.remove(&(deadline.check_at, id));
            if let Some(at) = deadline.checkpoint_at {
                self.checkpoint_queue.remove(&(at, id));
            }
        }
    }

    /// Records an applied checkpoint. The deadline does not change; the next leader starts from the
    /// checkpoint.
    pub fn checkpointed(&mut self, now: Duration, id: LeaseId, remaining_ttl: i64) {
        let Some(deadline) = self.deadlines.get_mut(&id) else { return };
        deadline.lease.remaining_ttl = remaining_ttl;
        self.schedule_checkpoint(now, id);
    }

    /// Renews a lease.
    pub fn renew(&mut self, now: Duration, id: LeaseId) -> Renewal {
        if !self.primary {
            return Renewal::NotPrimary;
        }
        let Some(deadline) = self.deadlines.get_mut(&id) else { return Renewal::NotFound };
        if deadline.phase == Phase::Expired {
            return Renewal::Expired;
        }
        deadline.phase = Phase::Active;
        deadline.expires = now.saturating_add(seconds(deadline.lease.ttl));
        if deadline.expires < deadline.check_at {
            // The extension of a new leader ends with the first renewal.
            self.expiry_queue.remove(&(deadline.check_at, id));
            deadline.check_at = deadline.expires;
            self.expiry_queue.insert((deadline.check_at, id));
        }
        if deadline.lease.remaining_ttl > 0 || self.proposed_checkpoints.contains(&id) {
            self.checkpoints_to_clear.insert(id);
            return Renewal::Checkpointed;
        }
        Renewal::Renewed { ttl: deadline.lease.ttl }
    }

    /// Returns up to `limit` leases whose deadline is not after `until`, the earliest first. Each
    /// one is returned once per [`LeaseExpiryOptions::expired_retry_interval`].
    pub fn expired(&mut self, until: Duration, limit: usize) -> Vec<LeaseId> {
        let mut expired = Vec::new();
        while expired.len() < limit
            && let Some((at, id)) = pop_due(&mut self.expiry_queue, until)
        {
            let Some(deadline) = self.deadlines.get_mut(&id) else { continue };
            if deadline.expires > at {
                deadline.check_at = deadline.expires;
            } else {
                deadline.check_at = until + self.options.expired_retry_interval;
                deadline.phase = Phase::Expired;
                expired.push(id);
            }
            self.expiry_queue.insert((deadline.check_at, id));
        }
        expired
    }

    /// Returns the remaining TTL in whole seconds, which is negative only for an expired lease.
    /// Returns `None` if the lease does not exist or this member is not the primary.
    pub fn remaining(&self, now: Duration, id: LeaseId) -> Option<i64> {
        let Deadline { expires, phase, .. } = *self.deadlines.get(&id)?;
        Some(match phase {
            Phase::Expired => -floor_seconds(now.saturating_sub(expires)),
            Phase::Inherited | Phase::Active => floor_seconds(expires.saturating_sub(now)),
        })
    }

    /// Returns the expiry times of all leases, ordered by lease id. etcd's leader lists leases by
    /// expiry time, so the caller sorts them.
    pub fn expiry_times(&self) -> Vec<(Duration, LeaseId)> {
        self.deadlines.iter().map(|(id, deadline)| (deadline.expires, *id)).collect()
    }

    fn sorted_by_expiry(&self) -> Vec<LeaseId> {
        let mut times = self.expiry_times();
        times.sort_unstable();
        times.into_iter().map(|(_, id)| id).collect()
    }

    /// Returns up to `limit` checkpoints to propose: a lease with its remaining TTL in seconds,
    /// rounded up, or with 0 to clear its checkpoint. Those of the previous call must have been
    /// applied, or refused by raft.
    pub fn next_checkpoints(&mut self, now: Duration, limit: usize) -> Vec<(LeaseId, i64)> {
        let mut checkpoints = Vec::new();
        while checkpoints.len() < limit
            && let Some(id) = self.checkpoints_to_clear.pop_first()
        {
            if self.deadlines.get(&id).is_some_and(|deadline| deadline.lease.remaining_ttl > 0) {
                checkpoints.push((id, 0));
            }
        }
        while checkpoints.len() < limit
            && let Some((_, id)) = pop_due(&mut self.checkpoint_queue, now)
        {
            let Some(deadline) = self.deadlines.get(&id) else { continue };
            let left = ceil_seconds(deadline.expires.saturating_sub(now));
            if (1..deadline.lease.ttl).contains(&left) {
                checkpoints.push((id, left));
            }
            self.schedule_checkpoint(now, id);
        }
        self.proposed_checkpoints = checkpoints.iter().map(|(id, _)| *id).collect();
        checkpoints
    }

    /// Returns the remaining time of the leases that this leader has neither granted nor renewed.
    pub fn unrenewed(&self, now: Duration) -> BTreeMap<LeaseId, Duration> {
        let inherited = self.deadlines.iter().filter(|(_, it)| it.phase == Phase::Inherited);
        inherited.map(|(id, deadline)| (*id, deadline.expires.saturating_sub(now))).collect()
    }

    fn insert(&mut self, now: Duration, lease: Lease, left: Duration, phase: Phase) {
        self.revoked(lease.id);
        let expires = now.saturating_add(left);
        let deadline = Deadline { lease, expires, check_at: expires, checkpoint_at: None, phase };
        self.deadlines.insert(lease.id, deadline);
        self.expiry_queue.insert((expires, lease.id));
        self.schedule_checkpoint(now, lease.id);
    }

    fn schedule_checkpoint(&mut self, now: Duration, id: LeaseId) {
        let Some(interval) = self.options.checkpoint_interval else { return };
        let Some(deadline) = self.deadlines.get_mut(&id) else { return };
        if let Some(at) = deadline.checkpoint_at.take() {
            self.checkpoint_queue.remove(&(at, id));
        }
        if seconds(deadline.lease.seconds_left()) > interval {
            deadline.checkpoint_at = Some(now + interval);
            self.checkpoint_queue.insert((now + interval, id));
        }
    }

    /// Spreads the deadlines if too many leases expire in the same second. After a change of leader
    /// all deadlines start at the same time, and revoking all these leases at once would overload
    /// the cluster. Only three quarters of the rate are used, which leaves room for other leases.
    fn spread(&mut self, now: Duration) {
        let target = (self.options.revoke_rate * 3 / 4).max(1);
        let order = self.sorted_by_expiry();
        let mut base = None;
        let (mut window, mut count) = (Duration::ZERO, 0_usize);
        for id in order {
            let Some(&Deadline { lease, expires, .. }) = self.deadlines.get(&id) else { continue };
            let remaining = expires.saturating_sub(now);
            if base.is_none() {
                base = Some(remaining);
                window = remaining + Duration::from_secs(1);
            }
            if remaining > window {
                base = Some(remaining);
                window = remaining + Duration::from_secs(1);
                count = 1;
                continue;
            }
            count += 1;
            if count <= target {
                continue;
            }
            let base = base.unwrap_or_default();
            let late = Duration::from_secs(1).mul_f64(count as f64 / target as f64);
            let delay = late.saturating_sub(remaining.saturating_sub(base));
            window = base + delay;
            self.insert(now, lease, remaining + delay, Phase::Inherited);
        }
    }
}

/// Removes the first element of a queue if its time is not after `until`.
fn pop_due(
    queue: &mut BTreeSet<(Duration, LeaseId)>,
    until: Duration,
) -> Option<(Duration, LeaseId)> {
    queue.first().filter(|(at, _)| *at <= until)?;
    queue.pop_first()
}

fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(u64::try_from(ttl).unwrap_or(0))
}

fn floor_seconds(time: Duration) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}

fn ceil_seconds(time: Duration) -> i64 {
    floor_seconds(time).saturating_add(i64::from(time.subsec_nanos() > 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn lease(id: i64, ttl: i64) -> Lease {
        Lease { id: LeaseId(id), ttl, remaining_ttl: 0 }
    }

    fn primary(options: LeaseExpiryOptions, leases: &[Lease]) -> LeaseExpiry {
        let mut expiry = LeaseExpiry::new(options);
        expiry.promote(Duration::ZERO, Duration::ZERO, leases.iter().copied(), &BTreeMap::new());
        expiry
    }

    #[test]
    fn only_a_primary_renews_and_expires() {
        let mut expiry = LeaseExpiry::new(LeaseExpiryOptions::default());
        expiry.granted(secs(1), lease(1, 5));
        assert_eq!(expiry.renew(secs(1), LeaseId(1)), Renewal::NotPrimary);
        assert_eq!(expiry.expired(secs(100), 10), []);
        assert_eq!(expiry.remaining(secs(1), LeaseId(1)), None);
        expiry.promote(secs(100), secs(1), [lease(1, 5)], &BTreeMap::new());
        assert_eq!(expiry.remaining(secs(100), LeaseId(1)), Some(6));
        expiry.demote();
        assert_eq!(expiry.expired(secs(1000), 10), []);
        assert!(expiry.is_empty());
    }

    #[test]
    fn an_expired_lease_is_reported_again_until_it_is_revoked() {
        let mut expiry = primary(LeaseExpiryOptions::default(), &[lease(1, 5), lease(2, 3)]);
        assert_eq!(expiry.expired(secs(2), 10), []);
        assert_eq!(expiry.expired(secs(5), 1), [LeaseId(2)]);
        assert_eq!(expiry.expired(secs(5), 10), [LeaseId(1)]);
        assert_eq!(expiry.expired(secs(11), 10), []);
        assert_eq!(expiry.expired(secs(12), 10), [LeaseId(1), LeaseId(2)]);
        expiry.revoked(LeaseId(1));
        assert_eq!(expiry.renew(secs(13), LeaseId(1)), Renewal::NotFound);
        assert_eq!(expiry.renew(secs(13), LeaseId(2)), Renewal::Expired);
        assert_eq!(expiry.remaining(secs(13), LeaseId(2)), Some(-10));
    }

    #[test]
    fn a_renewal_restarts_the_granted_ttl() {
        let mut expiry = primary(LeaseExpiryOptions::default(), &[lease(1, 5)]);
        assert_eq!(expiry.renew(secs(4), LeaseId(1)), Renewal::Renewed { ttl: 5 });
        assert_eq!(expiry.expired(secs(8), 10), []);
        assert_eq!(expiry.remaining(Duration::from_millis(8001), LeaseId(1)), Some(0));
        assert_eq!(expiry.expired(secs(9), 10), [LeaseId(1)]);
    }

    #[test]
    fn an_overdue_lease_can_be_renewed_until_its_revoke_is_proposed() {
        let mut expiry = primary(LeaseExpiryOptions::default(), &[lease(1, 5)]);
        assert_eq!(expiry.remaining(secs(20), LeaseId(1)), Some(0));
        assert_eq!(expiry.renew(secs(20), LeaseId(1)), Renewal::Renewed { ttl: 5 });
        assert_eq!(expiry.expired(secs(24), 10), []);
        assert_eq!(expiry.expired(secs(25), 10), [LeaseId(1)]);
        // This thread has read the clock before the other one.
        assert_eq!(expiry.renew(secs(24), LeaseId(1)), Renewal::Expired);
    }

    fn with_checkpoints() -> LeaseExpiryOptions {
        LeaseExpiryOptions { checkpoint_interval: Some(secs(300)), ..LeaseExpiryOptions::default() }
    }

    #[test]
    fn a_stored_checkpoint_counts_only_if_enabled_and_is_cleared_before_a_renewal() {
        for (options, left) in [(with_checkpoints(), 31), (LeaseExpiryOptions::default(), 601)] {
            let mut expiry = LeaseExpiry::new(options);
            let stored = Lease { remaining_ttl: 30, ..lease(1, 600) };
            expiry.promote(secs(10), secs(1), [stored], &BTreeMap::new());
            assert_eq!(expiry.remaining(secs(10), LeaseId(1)), Some(left));
            assert_eq!(expiry.renew(secs(20), LeaseId(1)), Renewal::Checkpointed);
            assert_eq!(expiry.next_checkpoints(secs(20), 10), [(LeaseId(1), 0)]);
            expiry.checkpointed(secs(20), LeaseId(1), 0);
            assert_eq!(expiry.next_checkpoints(secs(20), 10), []);
            assert_eq!(expiry.renew(secs(20), LeaseId(1)), Renewal::Renewed { ttl: 600 });
        }
    }

    #[test]
    fn a_renewal_waits_for_a_proposed_checkpoint_and_clears_it() {
        let mut expiry = primary(with_checkpoints(), &[lease(1, 600), lease(2, 300)]);
        assert_eq!(expiry.next_checkpoints(secs(299), 10), []);
        let now = Duration::from_millis(300_500);
        assert_eq!(expiry.next_checkpoints(now, 10), [(LeaseId(1), 300)]);
        assert_eq!(expiry.renew(now, LeaseId(1)), Renewal::Checkpointed);
        expiry.checkpointed(now, LeaseId(1), 300);
        assert_eq!(expiry.next_checkpoints(now, 10), [(LeaseId(1), 0)]);
        assert_eq!(expiry.renew(now, LeaseId(1)), Renewal::Checkpointed);
        expiry.checkpointed(secs(301), LeaseId(1), 0);
        assert_eq!(expiry.next_checkpoints(secs(301), 10), []);
        assert_eq!(expiry.renew(secs(301), LeaseId(1)), Renewal::Renewed { ttl: 600 });
        assert_eq!(expiry.next_checkpoints(secs(602), 10), [(LeaseId(1), 299)]);
    }

    #[test]
    fn a_renewal_postpones_the_checkpoint() {
        let mut expiry = primary(with_checkpoints(), &[lease(1, 600)]);
        expiry.renew(secs(300), LeaseId(1));
        assert_eq!(expiry.next_checkpoints(secs(300), 10), []);
        assert_eq!(expiry.next_checkpoints(secs(600), 10), [(LeaseId(1), 300)]);
    }

    #[test]
    fn only_inherited_leases_without_a_renewal_continue_from_their_remaining_time() {
        let leases = [lease(1, 8), lease(2, 8), lease(3, 8)];
        let mut expiry = primary(LeaseExpiryOptions::default(), &leases[..2]);
        expiry.renew(secs(1), LeaseId(2));
        expiry.granted(secs(1), leases[2]);
        let unrenewed = expiry.unrenewed(secs(3));
        expiry.promote(secs(50), secs(1), leases, &unrenewed);
        assert_eq!(leases.map(|it| expiry.remaining(secs(50), it.id)), [5, 9, 9].map(Some));
    }

    #[test]
    fn promotion_spreads_leases_that_would_expire_together() {
        let options = LeaseExpiryOptions { revoke_rate: 100, ..LeaseExpiryOptions::default() };
        let leases: Vec<Lease> = (1..=1000).map(|id| lease(id, 10)).collect();
        let expiry = primary(options, &leases);
        let mut per_second = BTreeMap::new();
        for deadline in expiry.deadlines.values() {
            assert!(deadline.expires >= secs(10));
            *per_second.entry(deadline.expires.as_secs()).or_insert(0) += 1;
        }
        assert!(per_second.len() >= 1000 / 100, "{per_second:?}");
        assert!(per_second.values().all(|count| *count <= 75 + 75), "{per_second:?}");
        let last = expiry.deadlines.values().map(|deadline| deadline.expires).max();
        assert!(last <= Some(secs(10) + secs(1000 / 75 + 1)), "{last:?}");
    }

    #[test]
    fn few_leases_are_not_spread() {
        let leases: Vec<Lease> = (1..=999).map(|id| lease(id, 10)).collect();
        let expiry = primary(LeaseExpiryOptions::default(), &leases);
        assert!(expiry.deadlines.values().all(|deadline| deadline.expires == secs(10)));
    }

    #[test]
    fn the_longest_ttl_does_not_overflow() {
        let mut expiry = primary(LeaseExpiryOptions::default(), &[lease(1, 9_000_000_000)]);
        assert_eq!(expiry.remaining(secs(1), LeaseId(1)), Some(8_999_999_999));
        assert_eq!(expiry.expired(secs(1_000_000), 1), []);
    }

    #[test]
    fn leases_are_sorted_by_expiry() {
        let expiry =
            primary(LeaseExpiryOptions::default(), &[lease(1, 9), lease(2, 3), lease(3, 6)]);
        assert_eq!(expiry.sorted_by_expiry(), [LeaseId(2), LeaseId(3), LeaseId(1)]);
    }
}
