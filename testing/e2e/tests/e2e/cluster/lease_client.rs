//! A client of the load that uses leases. It renews them at random members, revokes them or lets
//! them expire, and records the replies for the checker.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pintle_e2e::{GrpcClient, Status, now, reply_within};
use pintle_env::Random;
use pintle_proto::Rpc;
use pintle_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use pintle_sim::{Answer, LeaseRecord, LeaseResponse, Operation, Outcome, Request};

use super::load::{SharedState, TIMEOUT, now_nanos};

const TTL: i64 = 4;

/// Time between two renewals.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(300);

/// Time limit for revoking a lease at the end, in a healthy cluster.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct LeaseClient {
    number: u64,
    random: Random,
    shared: Arc<SharedState>,
    granted: i64,
    /// Leases that may still be alive.
    live: Vec<i64>,
    history: LeaseHistory,
}

/// Requests and replies of the client, for the checker.
#[derive(Default)]
pub(crate) struct LeaseHistory {
    pub(crate) operations: Vec<Operation>,
    pub(crate) records: Vec<LeaseRecord>,
}

impl LeaseClient {
    pub(crate) fn new(number: u64, random: Random, shared: Arc<SharedState>) -> Self {
        Self {
            number,
            random,
            shared,
            granted: 0,
            live: Vec::new(),
            history: LeaseHistory::default(),
        }
    }

    /// Uses one lease after the other until the load stops. Then revokes them all, so that none
    /// expires while the members are compared.
    pub(crate) async fn run(mut self) -> LeaseHistory {
        while !self.is_stopped() {
            self.use_one_lease().await;
            tokio::time::sleep(RENEWAL_INTERVAL / 10).await;
        }
        for id in self.live.clone() {
            let deadline = now() + REVOKE_TIMEOUT;
            while self.live.contains(&id) {
                assert!(now() < deadline, "lease {id} was not revoked within {REVOKE_TIMEOUT:?}");
                self.revoke(id).await;
            }
        }
        self.history
    }

    fn is_stopped(&self) -> bool {
        self.shared.is_stopped.load(Ordering::Relaxed)
    }

    async fn use_one_lease(&mut self) {
        let Some(id) = self.grant().await else { return };
        self.put(id).await;
        let end = now() + RENEWAL_INTERVAL * (self.random.below(20) as u32);
        while now() < end && !self.is_stopped() {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            if !self.renew(id).await {
                return;
            }
        }
        if self.random.chance(1, 2) {
            self.revoke(id).await;
        }
    }

    async fn grant(&mut self) -> Option<i64> {
        self.granted += 1;
        let id = ((self.number as i64) << 32) + self.granted;
        let called = now();
        let reply = self.call(&LeaseGrantRequest { ttl: TTL, id }).await?.ok()?;
        let lease_response = lease_response(id, called, reply.ttl);
        self.history.records.push(LeaseRecord::Granted(lease_response));
        self.live.push(id);
        Some(id)
    }

    async fn put(&mut self, id: i64) {
        let key = format!("h{}", self.number).into();
        let value = format!("{id}-{:x}", self.random.next_u64()).into();
        let put = PutRequest { key, value, lease: id, ..PutRequest::default() };
        let called = now_nanos();
        let reply = self.call(&put).await.map(|reply| reply.map(Answer::from));
        self.record(called, Request::Put(put), reply);
    }

    /// Renews a lease. Returns false if it has expired.
    async fn renew(&mut self, id: i64) -> bool {
        let called = now();
        let Some(ttl) = self.request_renewal(id).await else { return true };
        if ttl > 0 {
            self.history.records.push(LeaseRecord::Renewed(lease_response(id, called, ttl)));
            return true;
        }
        self.history.records.push(LeaseRecord::NotFound { id, at: now() });
        self.live.retain(|live| *live != id);
        false
    }

    async fn request_renewal(&mut self, id: i64) -> Option<i64> {
        let grpc = self.connect().await?;
        reply_within(TIMEOUT, grpc.renew_lease(id)).await.ok()
    }

    async fn revoke(&mut self, id: i64) {
        self.history.records.push(LeaseRecord::Revoked { id, called: now() });
        let called = now_nanos();
        let reply = self.call(&LeaseRevokeRequest { id }).await;
        let is_gone = |status: &Status| status.message == "etcdserver: requested lease not found";
        if reply.as_ref().is_some_and(|reply| reply.as_ref().map_or_else(is_gone, |_| true)) {
            self.live.retain(|live| *live != id);
        }
        self.record(called, Request::LeaseRevoke(id), reply.map(|reply| reply.map(Answer::from)));
    }

    /// Records a request, unless it was refused or not sent, and so had no effect.
    fn record(&mut self, called: u64, request: Request, reply: Option<Result<Answer, Status>>) {
        let outcome = match reply {
            Some(Ok(answer)) => Outcome::Answered { returned: now_nanos(), answer },
            Some(Err(status)) if status.message.ends_with("lease not found") => return,
            Some(Err(_)) => Outcome::Unknown,
            None => return,
        };
        self.history.operations.push(Operation { client: self.number, called, request, outcome });
    }

    /// Makes a call at a random member. Returns `None` if the connection fails.
    async fn call<R: Rpc>(&mut self, request: &R) -> Option<Result<R::Reply, Status>> {
        let grpc = self.connect().await?;
        // The last revokes need a reply, however slow the disks are.
        let timeout = if self.is_stopped() { REVOKE_TIMEOUT / 3 } else { TIMEOUT };
        Some(reply_within(timeout, grpc.call(request)).await)
    }

    async fn connect(&mut self) -> Option<GrpcClient> {
        let address = {
            let endpoints = self.shared.endpoints();
            endpoints[self.random.index(endpoints.len())]
        };
        self.shared.connect(address).await
    }
}

fn lease_response(id: i64, called: Duration, ttl: i64) -> LeaseResponse {
    let ttl = Duration::from_secs(u64::try_from(ttl).unwrap_or(0));
    LeaseResponse { id, called, returned: now(), ttl }
}
