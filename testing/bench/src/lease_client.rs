//! A client that keeps many leases alive with the timing of etcd's Go client.
//!
//! - All leases share one stream. A broken stream is opened again after 500 ms, at the next member.
//! - A lease is due a third of its TTL after the last response. Every 500 ms, a keepalive is sent
//!   for each due lease, even if an earlier one is still unanswered.
//! - A lease is given up when a response has no TTL, or after a whole TTL without a response.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use pintle_env::{Clock, RealClock};
use pintle_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use pintle_proto::rpc;

use crate::grpc::{Body, Connection, frame};

const SEND_INTERVAL: Duration = Duration::from_millis(500);

/// The leases that a client holds.
#[derive(Debug)]
pub(crate) struct HeldLeases {
    ttl: Duration,
    leases: BTreeMap<i64, Lease>,
    /// The longest time between two responses for one lease.
    pub(crate) longest_gap: Duration,
}

#[derive(Debug)]
struct Lease {
    renewed_at: Duration,
    due_at: Duration,
}

impl HeldLeases {
    pub(crate) fn new(ttl: Duration) -> HeldLeases {
        HeldLeases { ttl, leases: BTreeMap::new(), longest_gap: Duration::ZERO }
    }

    pub(crate) fn add(&mut self, id: i64, now: Duration) {
        self.leases.insert(id, Lease { renewed_at: now, due_at: now });
    }

    /// Returns the ids of the leases that have not been given up.
    pub(crate) fn alive(&self, now: Duration) -> impl Iterator<Item = i64> {
        let alive = self.leases.iter().filter(move |(_, lease)| now <= lease.renewed_at + self.ttl);
        alive.map(|(id, _)| *id)
    }

    fn due(&self, now: Duration) -> Vec<i64> {
        self.alive(now).filter(|id| self.leases[id].due_at <= now).collect()
    }

    fn on_response(&mut self, id: i64, ttl_seconds: i64, now: Duration) {
        let Some(lease) = self.leases.get_mut(&id) else { return };
        let gap = now.saturating_sub(lease.renewed_at);
        if ttl_seconds <= 0 || gap > self.ttl {
            self.leases.remove(&id);
        } else {
            self.longest_gap = self.longest_gap.max(gap);
            *lease = Lease { renewed_at: now, due_at: now + self.ttl / 3 };
        }
    }
}

/// Renews the leases until the future is dropped, starting at the first endpoint.
pub(crate) async fn keep_alive(endpoints: &[&str], held: &RefCell<HeldLeases>, clock: &RealClock) {
    for endpoint in endpoints.iter().cycle() {
        if let Err(error) = run_stream(endpoint, held, clock).await {
            eprintln!("bench: the keepalive stream to {endpoint} has ended: {error:#}");
        }
        tokio::time::sleep(SEND_INTERVAL).await;
    }
}

async fn run_stream(
    endpoint: &str,
    held: &RefCell<HeldLeases>,
    clock: &RealClock,
) -> anyhow::Result<()> {
    let connection = Connection::open(endpoint).await?;
    let (mut sender, response) = connection.method(rpc::LEASE_KEEP_ALIVE.path)?.open().await?;
    let sending = async {
        loop {
            let due = held.borrow().due(clock.now());
            for id in due {
                send(&mut sender, frame(&LeaseKeepAliveRequest { id })).await?;
            }
            tokio::time::sleep(SEND_INTERVAL).await;
        }
    };
    let receiving = async {
        let mut body = Body::from_response(response).await?;
        loop {
            let response: LeaseKeepAliveResponse =
                body.message().await?.context("the server closed it")?;
            held.borrow_mut().on_response(response.id, response.ttl, clock.now());
        }
    };
    tokio::select! {
        result = sending => result,
        result = receiving => result,
    }
}

/// Sends a message as soon as the flow-control window is open.
async fn send(sender: &mut h2::SendStream<Bytes>, message: Bytes) -> anyhow::Result<()> {
    sender.reserve_capacity(message.len());
    while sender.capacity() == 0 {
        poll_fn(|cx| sender.poll_capacity(cx)).await.context("the server closed it")??;
    }
    Ok(sender.send_data(message, false)?)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::HeldLeases;

    #[test]
    fn leases_are_due_until_they_are_renewed_or_lost() {
        let at = Duration::from_secs;
        let mut held = HeldLeases::new(at(9));
        (1..=3).for_each(|id| held.add(id, at(0)));
        assert_eq!(held.due(at(0)), [1, 2, 3]);
        held.on_response(1, 9, at(2));
        held.on_response(2, 0, at(2));
        assert_eq!(held.due(at(4)), [3]);
        assert_eq!(held.due(at(5)), [1, 3]);
        // A late response does not bring a lease back.
        held.on_response(3, 9, at(10));
        assert_eq!(held.alive(at(10)).collect::<Vec<_>>(), [1]);
        assert_eq!((held.alive(at(12)).count(), held.longest_gap), (0, at(2)));
    }
}
