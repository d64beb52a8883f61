//! The leader's decision whether it may answer a request about a lease.
//!
//! A leader may have been deposed without knowing it. But if a quorum has confirmed it in a round
//! of heartbeats that began at time c, every successor is elected after c, and keeps each lease at
//! least until c + extension + TTL. So a renewal that arrives within a shorter time after c is
//! answered at once.
//!
//! A renewal by the successor must not take that back, so in its first moments it counts the TTL
//! from the end of that time. etcd does not. It is elected so soon by a transfer of the leadership,
//! during which each renewal therefore waits for a round of its own.
//!
//! "Not found" needs a round that began after the request: a successor may have granted the lease.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;

use pintle_env::Unpoisoned as _;
use pintle_state::{Lease, LeaseExpiry, LeaseExpiryOptions, LeaseId, Renewal};
use tokio::sync::Notify;

use crate::Options;

/// Longest time for which a confirmation is used, and the least that a new leader adds to each
/// lease, whatever the election timeouts of the two are.
const MAX_CONFIRMATION_AGE: Duration = Duration::from_millis(250);
/// With this many unconfirmed rounds, only ticks start more.
const MAX_ROUNDS: usize = 4;

/// The lessor, for the raft loop and the threads of requests.
#[derive(Debug)]
pub(crate) struct SharedLessor {
    lessor: Mutex<Lessor>,
    /// Notified when a pending request may have an answer.
    pub(crate) changed: Notify,
}

impl SharedLessor {
    pub(crate) fn new(options: &Options) -> Self {
        Self { lessor: Mutex::new(Lessor::new(options)), changed: Notify::new() }
    }

    /// Locks the lessor, which must be for a short time only.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Lessor> {
        // After a panic in a step the member has failed, and answers no renewal.
        self.lessor.lock().unpoisoned()
    }
}

/// The deadlines of leases, and the confirmations of the leader that has them.
#[derive(Debug)]
pub(crate) struct Lessor {
    pub(crate) expiry: LeaseExpiry,
    /// Leases whose revoke is committed but not applied. A follower with a faster disk may have
    /// acknowledged it already, so their renewals wait.
    pub(crate) committed_revokes: BTreeSet<LeaseId>,
    /// Whether this member is the only voter, which needs no confirmation.
    pub(crate) is_sole_voter: bool,
    /// Whether this member is transferring its leadership.
    pub(crate) is_transferring: bool,
    election_timeout: Duration,
    /// The time until which earlier leaders may still acknowledge renewals.
    overlap_end: Duration,
    /// Number and start time of the unconfirmed rounds, the oldest first.
    rounds: VecDeque<(u64, Duration)>,
    /// The start time of the newest confirmed round.
    confirmed: Option<Duration>,
    /// Pending requests need a round that began after this time.
    needed_after: Option<Duration>,
}

impl Lessor {
    fn new(options: &Options) -> Self {
        let takes_checkpoints = options.is_feature_enabled("LeaseCheckpoint");
        Self {
            expiry: LeaseExpiry::new(LeaseExpiryOptions {
                expired_retry_interval: options.request_timeout(),
                checkpoint_interval: takes_checkpoints.then_some(options.lease_checkpoint_interval),
                ..LeaseExpiryOptions::default()
            }),
            committed_revokes: BTreeSet::new(),
            is_sole_voter: false,
            is_transferring: false,
            election_timeout: options.raft.tick * options.raft.election_ticks,
            overlap_end: Duration::ZERO,
            rounds: VecDeque::new(),
            confirmed: None,
            needed_after: None,
        }
    }

    /// Starts the deadlines of a new leader; see [`LeaseExpiry::promote`].
    pub(crate) fn promote(
        &mut self,
        now: Duration,
        leases: Vec<Lease>,
        unrenewed: &BTreeMap<LeaseId, Duration>,
    ) {
        self.overlap_end = now + MAX_CONFIRMATION_AGE;
        let extension = self.election_timeout.max(MAX_CONFIRMATION_AGE);
        self.expiry.promote(now, extension, leases, unrenewed);
    }

    /// Removes all deadlines and confirmations.
    pub(crate) fn demote(&mut self) {
        self.expiry.demote();
        self.committed_revokes.clear();
        self.rounds.clear();
        (self.confirmed, self.needed_after) = (None, None);
    }

    /// Renews a lease. Returns its TTL, or `None` if it does not exist.
    pub(crate) fn renew(
        &mut self,
        now: Duration,
        arrived: Duration,
        id: LeaseId,
    ) -> Poll<Option<i64>> {
        match self.move_deadline(now, id) {
            Renewal::Renewed { ttl } => self.confirmed_recently(arrived).map(|()| Some(ttl)),
            Renewal::NotFound => self.confirmed_after(arrived).map(|()| None),
            Renewal::Checkpointed | Renewal::Expired | Renewal::NotPrimary => Poll::Pending,
        }
    }

    /// Renews leases. Returns the TTLs of those for which [`Lessor::renew`] would return one.
    pub(crate) fn renew_many(
        &mut self,
        now: Duration,
        arrived: Duration,
        ids: &[i64],
    ) -> Poll<Vec<Option<i64>>> {
        let renew = |id: &i64| match self.move_deadline(now, LeaseId(*id)) {
            Renewal::Renewed { ttl } => Some(ttl),
            _ => None,
        };
        let ttls = ids.iter().map(renew).collect();
        self.confirmed_recently(arrived).map(|()| ttls)
    }

    /// Returns the remaining TTL of a lease, or `None` if it does not exist.
    pub(crate) fn remaining(
        &mut self,
        now: Duration,
        arrived: Duration,
        id: LeaseId,
    ) -> Poll<Option<i64>> {
        match self.expiry.remaining(now, id) {
            Some(left) => self.confirmed_recently(arrived).map(|()| Some(left)),
            None => self.confirmed_after(arrived).map(|()| None),
        }
    }

    fn move_deadline(&mut self, now: Duration, id: LeaseId) -> Renewal {
        // The revoke may be rejected.
        let renewal = self.expiry.renew(now.max(self.overlap_end), id);
        if self.committed_revokes.contains(&id) { Renewal::Expired } else { renewal }
    }

    fn confirmed_recently(&mut self, arrived: Duration) -> Poll<()> {
        if self.is_transferring {
            return self.confirmed_after(arrived);
        }
        // The quarter leaves room for an etcd with a shorter timeout, and for unequal clocks.
        let max_age = MAX_CONFIRMATION_AGE.min(self.election_timeout / 4);
        self.confirmed_after(arrived.saturating_sub(max_age))
    }

    /// Ready if a round that began after this time is confirmed. Otherwise it requests one.
    fn confirmed_after(&mut self, time: Duration) -> Poll<()> {
        if self.expiry.is_primary() && (self.is_sole_voter || self.confirmed > Some(time)) {
            return Poll::Ready(());
        }
        self.needed_after = self.needed_after.max(Some(time));
        Poll::Pending
    }

    /// Returns the latest time at which no successor can have been elected.
    pub(crate) fn last_confirmation(&self, now: Duration) -> Option<Duration> {
        if self.is_sole_voter { Some(now) } else { self.confirmed }
    }

    /// Returns whether to start a round: with each tick while there are leases, and for requests.
    pub(crate) fn needs_round(&self, now: Duration, has_ticked: bool) -> bool {
        if self.is_sole_voter {
            return false;
        }
        if has_ticked {
            return !self.expiry.is_empty() || self.needed_after.is_some();
        }
        let is_uncovered =
            |time| time < now && self.rounds.back().is_none_or(|(_, began)| *began <= time);
        self.rounds.len() < MAX_ROUNDS && self.needed_after.is_some_and(is_uncovered)
    }

    /// Records a round. Its heartbeats must not have been sent before `now`.
    pub(crate) fn round_started(&mut self, number: u64, now: Duration) {
        self.rounds.push_back((number, now));
    }

    /// Records the confirmation of a round by a quorum. Returns whether it is one of the lessor's.
    pub(crate) fn round_confirmed(&mut self, number: u64) -> bool {
        let Some(at) = self.rounds.iter().position(|(it, _)| *it == number) else { return false };
        self.confirmed = self.rounds.drain(..=at).next_back().map(|(_, began)| began);
        self.needed_after.take_if(|time| self.confirmed > Some(*time));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Lease = Lease { id: LeaseId(1), ttl: 10, remaining_ttl: 0 };

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// Returns a leader whose last confirmed round began at 1000 ms.
    fn confirmed_leader() -> Lessor {
        let mut lessor = Lessor::new(&Options::new("m", "/data"));
        lessor.promote(ms(0), vec![LEASE], &BTreeMap::new());
        lessor.round_started(1, ms(1000));
        assert!(lessor.round_confirmed(1));
        lessor
    }

    #[test]
    fn a_renewal_needs_a_recent_confirmation() {
        let mut lessor = confirmed_leader();
        assert_eq!(lessor.renew(ms(1249), ms(1249), LEASE.id), Poll::Ready(Some(10)));
        assert_eq!(lessor.renew_many(ms(1249), ms(1249), &[2, 1]), vec![None, Some(10)].into());
        assert!(!lessor.needs_round(ms(1251), false));
        assert_eq!(lessor.renew(ms(1250), ms(1250), LEASE.id), Poll::Pending);
        assert_eq!(lessor.renew_many(ms(1250), ms(1250), &[1]), Poll::Pending);
        assert!(lessor.needs_round(ms(1251), false));
        lessor.round_started(2, ms(1251));
        assert!(!lessor.needs_round(ms(1251), false), "all renewals share the round");
        // However long it takes, the round counts for the renewals that have waited for it.
        lessor.round_confirmed(2);
        assert_eq!(lessor.renew(ms(3000), ms(1250), LEASE.id), Poll::Ready(Some(10)));
        assert_eq!(lessor.renew(ms(3000), ms(3000), LEASE.id), Poll::Pending);
    }

    #[test]
    fn not_found_needs_a_round_that_began_after_the_request() {
        let mut lessor = confirmed_leader();
        assert_eq!(lessor.renew(ms(1001), ms(1001), LeaseId(2)), Poll::Pending);
        assert_eq!(lessor.remaining(ms(1001), ms(1001), LeaseId(2)), Poll::Pending);
        lessor.round_started(2, ms(1002));
        lessor.round_confirmed(2);
        assert_eq!(lessor.renew(ms(1003), ms(1001), LeaseId(2)), Poll::Ready(None));
    }

    #[test]
    fn a_successor_cannot_shorten_what_its_predecessor_acknowledges() {
        let mut lessor = confirmed_leader();
        lessor.is_transferring = true;
        assert_eq!(lessor.renew(ms(1001), ms(1001), LEASE.id), Poll::Pending);
        let mut successor = Lessor::new(&Options::new("n", "/data"));
        successor.promote(ms(1000), vec![LEASE], &BTreeMap::new());
        let _ = successor.renew(ms(1001), ms(1001), LEASE.id);
        assert_eq!(successor.expiry.expired(ms(11_249), 1), []);
        assert_eq!(successor.expiry.expired(ms(11_250), 1), [LEASE.id]);
    }

    #[test]
    fn confirmations_end_with_the_term() {
        let mut lessor = confirmed_leader();
        lessor.round_started(2, ms(1001));
        lessor.demote();
        lessor.promote(ms(1002), vec![LEASE], &BTreeMap::new());
        assert!(!lessor.round_confirmed(2));
        assert_eq!(lessor.renew(ms(1003), ms(1003), LEASE.id), Poll::Pending);
    }
}
