//! Renewals of leases, by the code of a running member.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll, Waker};

use super::Stepped;
use crate::Error;

/// The renewed TTL in seconds, or `None` if the lease does not exist.
type RenewalResult = Result<Option<i64>, Error>;

/// A renewal in progress. It has no time limit, and does nothing until it is polled.
pub struct PendingRenewal(Pin<Box<dyn Future<Output = RenewalResult>>>);

impl PendingRenewal {
    /// Continues the renewal. To be called after each step until it is ready.
    pub fn poll(&mut self) -> Poll<RenewalResult> {
        self.0.as_mut().poll(&mut task::Context::from_waker(Waker::noop()))
    }
}

impl Stepped {
    /// Renews a lease for a client, through the leader.
    pub fn renew_lease(&self, id: i64) -> PendingRenewal {
        let context = Arc::clone(&self.context);
        PendingRenewal(Box::pin(async move { context.renew_lease(id).await }))
    }

    /// Renews a lease for another member, which takes this one for the leader.
    pub fn renew_lease_here(&self, id: i64) -> PendingRenewal {
        let context = Arc::clone(&self.context);
        PendingRenewal(Box::pin(async move { context.renew_lease_here(id).await }))
    }
}
