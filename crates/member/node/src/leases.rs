//! Renewal and remaining TTL of leases. Only the leader knows when they expire; other members
//! forward these requests to it.
//!
//! # Guarantees
//!
//! 1. A lease whose renewal was acknowledged with TTL t lasts at least t from the moment the
//!    renewal was sent, unless it is revoked, whoever leads afterwards, pintle or etcd.
//! 2. A client that renews on time through a healthy member keeps its leases.
//!
//! Renewals are not in the log. The first guarantee holds because each new leader restarts all
//! leases and adds an election timeout: a leader answers only if a quorum has confirmed it less
//! than that long ago (`context::lessor`), and if no checkpoint would shorten the lease
//! ([`pintle_state::LeaseExpiry`]).
//!
//! For the second, a renewal waits neither for other renewals nor for the disk, a forwarded one is
//! repeated as soon as the leader changes (`context::forward`), and a leader that was out of reach
//! gives the waiting renewals time to arrive (`raft_loop::leases`). Only a renewal that must clear
//! a checkpoint waits for the disk, and it keeps extending its lease meanwhile.
//!
//! A lease can end up to 250 ms early in one case. An etcd member is elected, without a transfer
//! of leadership, within 250 ms of the last contact with a pintle leader that still runs. Within
//! the same 250 ms, the client renews first at the new leader and then at the old one.
//!
//! An etcd leader does not ask for a quorum before it answers. Its clients therefore keep their
//! leases through a slightly longer partition, but their last renewals are not safe.
//!
//! The methods of [`Context`] use no timers, so the simulation runs them too.

use std::task::Poll;
use std::time::Duration;

use pintle_state::LeaseId;

use crate::context::Context;
use crate::context::lessor::Lessor;
use crate::driver::Driver;
use crate::transport::PeerError;
use crate::{Error, LeaseTimeToLive};

/// The handle for renewals and remaining TTLs of leases.
#[derive(Clone, Copy)]
pub struct Leases<'a> {
    context: &'a Context,
    driver: &'a Driver,
}

impl<'a> Leases<'a> {
    pub(crate) fn new(driver: &'a Driver) -> Self {
        Self { context: &driver.context, driver }
    }

    /// Returns an id for a lease whose client did not choose one.
    pub fn next_id(self) -> i64 {
        self.context.request_ids.next_lease()
    }

    /// Sets the function that is called when a lease has expired under this member as the leader.
    /// It gets the lease's id, the deleted keys and the store's revision after their deletion. It
    /// runs in the raft loop, so it must not wait. It cannot be replaced.
    pub fn observe_expiry(
        self,
        observer: impl Fn(i64, &[bytes::Bytes], i64) + Send + Sync + 'static,
    ) {
        let _ = self.context.expiry_observer.set(Box::new(observer));
    }

    /// Renews a lease, through the leader. Returns the renewed TTL in seconds, or `None` if the
    /// lease does not exist.
    pub async fn renew(self, id: i64) -> Result<Option<i64>, Error> {
        self.driver.within_request_timeout(self.context.renew_lease(id)).await
    }

    /// As [`Leases::renew`], but fails with [`Error::NotPrimary`] if this member does not lead.
    pub async fn renew_here(self, id: i64) -> Result<Option<i64>, Error> {
        self.driver.within_request_timeout(self.context.renew_lease_here(id)).await
    }

    /// Renews many leases on the leader, and returns their TTLs. So that none delays the others,
    /// those that are unknown, expired or checkpointed get `None`: [`Leases::renew_here`] has
    /// their answers.
    pub async fn renew_many_here(self, ids: &[i64]) -> Result<Vec<Option<i64>>, Error> {
        let arrived = self.context.now();
        let renewal = self.context.ask_lessor(|lessor, now| lessor.renew_many(now, arrived, ids));
        let ttls = self.driver.within_request_timeout(renewal).await?;
        self.context.metrics.leases_renewed.inc_by(ttls.iter().flatten().count() as u64);
        Ok(ttls)
    }

    /// Returns the remaining TTL of a lease, and its keys if `keys` is set, from the leader.
    /// Returns `None` if the lease does not exist.
    pub async fn time_to_live(self, id: i64, keys: bool) -> Result<Option<LeaseTimeToLive>, Error> {
        self.driver
            .within_request_timeout(self.context.call_leader(
                || self.time_to_live_here(id, keys),
                |peers, leader| peers.lease_time_to_live(leader, id, keys),
                forwarded_result,
            ))
            .await
    }

    /// As [`Leases::time_to_live`], but fails with [`Error::NotPrimary`] if this member does
    /// not lead.
    pub async fn time_to_live_here(
        self,
        id: i64,
        keys: bool,
    ) -> Result<Option<LeaseTimeToLive>, Error> {
        let (id, arrived) = (LeaseId(id), self.context.now());
        let remaining = async {
            self.context.member_status.wait_until_applied().await;
            self.context.ask_lessor(|lessor, now| lessor.remaining(now, arrived, id)).await
        };
        let remaining = self.driver.within_request_timeout(remaining).await?;
        let leases = &self.driver.views().leases;
        Ok(remaining.zip(leases.lease(id)).map(|(remaining_seconds, lease)| LeaseTimeToLive {
            remaining_seconds,
            granted_seconds: lease.ttl,
            keys: if keys { leases.keys(id).unwrap_or_default() } else { Vec::new() },
        }))
    }

    /// Returns the ids of all leases: on the leader by expiry time, on other members, which do not
    /// know that, by ascending id.
    pub fn list(self) -> Vec<i64> {
        let lessor = self.context.lessor.lock();
        if lessor.expiry.is_primary() {
            let mut expiry_times = lessor.expiry.expiry_times();
            // Sorting takes long, and the raft loop needs the lock.
            drop(lessor);
            expiry_times.sort_unstable();
            return expiry_times.into_iter().map(|(_, id)| id.0).collect();
        }
        drop(lessor);
        self.driver.views().leases.list().into_iter().map(|lease| lease.id.0).collect()
    }
}

impl Context {
    /// As [`Leases::renew`], without a time limit.
    pub(crate) async fn renew_lease(&self, id: i64) -> Result<Option<i64>, Error> {
        let here = || self.renew_lease_here(id);
        self.call_leader(here, |peers, leader| peers.renew_lease(leader, id), forwarded_result)
            .await
    }

    /// As [`Leases::renew_here`], without a time limit.
    pub(crate) async fn renew_lease_here(&self, id: i64) -> Result<Option<i64>, Error> {
        let arrived = self.environment.clock.now();
        let renew = || self.ask_lessor(|lessor, now| lessor.renew(now, arrived, LeaseId(id)));
        let mut ttl = renew().await?;
        if ttl.is_none() {
            // A follower may have acknowledged the grant before this member has applied it.
            self.member_status.wait_until_applied().await;
            ttl = renew().await?;
        }
        self.metrics.leases_renewed.inc_by(u64::from(ttl.is_some()));
        Ok(ttl)
    }

    /// Calls `ask` with the current time until it has an answer or this member does not lead.
    async fn ask_lessor<T>(
        &self,
        ask: impl Fn(&mut Lessor, Duration) -> Poll<T>,
    ) -> Result<T, Error> {
        let (clock, status) = (&self.environment.clock, &self.member_status);
        loop {
            let changed = self.lessor.changed.notified();
            if status.stopped.is_set() || status.leader.read() != self.member_id {
                return Err(Error::NotPrimary);
            }
            if let Poll::Ready(answer) = ask(&mut self.lessor.lock(), clock.now()) {
                return Ok(answer);
            }
            self.wake();
            changed.await;
        }
    }
}

/// Returns the result of a forwarded request, or `None` if it must be repeated.
fn forwarded_result<T>(response: Result<T, PeerError>) -> Option<Result<Option<T>, Error>> {
    match response {
        Ok(found) => Some(Ok(Some(found))),
        Err(PeerError::NotFound) => Some(Ok(None)),
        Err(_) => None,
    }
}
