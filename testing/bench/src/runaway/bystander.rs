//! The well-behaved client beside a runaway: it puts, lists and holds leases.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use pintle_env::{Clock, RealClock};
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};
use pintle_proto::rpc;
use tokio::task::JoinSet;

use crate::fill::grant_leases;
use crate::grpc::{Connection, GrpcMethod, frame};
use crate::lease_client::{HeldLeases, keep_alive};
use crate::requests::{key, value};

pub(super) const PUT_INTERVAL: Duration = Duration::from_millis(50);
const LIST_INTERVAL: Duration = Duration::from_millis(500);
pub(super) const LISTED_KEYS: u64 = 3000;
pub(super) const LEASES: usize = 10;
pub(super) const LEASE_TTL: Duration = Duration::from_secs(5);
/// A call that takes longer is an error, as with etcdctl.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A client with its leases.
pub(super) struct Bystander {
    endpoint: String,
    put: GrpcMethod,
    range: GrpcMethod,
    held: RefCell<HeldLeases>,
    clock: RealClock,
}

/// The errors and latencies of the client. A call that is not answered at the end counts with the
/// time that it has waited.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Experience {
    pub(super) errors: usize,
    pub(super) lost_leases: usize,
    pub(super) put_p99: Duration,
    pub(super) slowest_list: Duration,
}

#[derive(Debug, Clone, Copy)]
struct Call {
    started_at: Duration,
    ended_at: Option<Duration>,
    has_failed: bool,
}

type Calls = Rc<RefCell<Vec<Call>>>;

impl Bystander {
    /// Connects, and grants the leases.
    pub(super) async fn connect(endpoint: &str) -> anyhow::Result<Bystander> {
        let connection = Connection::open(endpoint).await?;
        let (mut held, clock) = (HeldLeases::new(LEASE_TTL), RealClock::new());
        grant_leases(&connection, LEASES, LEASE_TTL, |id| held.add(id, clock.now())).await?;
        Ok(Bystander {
            endpoint: endpoint.to_owned(),
            put: connection.method(rpc::PUT.path)?,
            range: connection.method(rpc::RANGE.path)?,
            held: RefCell::new(held),
            clock,
        })
    }

    /// Works until `activity` ends.
    pub(super) async fn run_during<T>(&self, activity: impl Future<Output = T>) -> (T, Experience) {
        let put = PutRequest { key: "/other".into(), value: value(0, 256), ..Default::default() };
        let list = RangeRequest { key: key(0), range_end: key(LISTED_KEYS), ..Default::default() };
        let (puts, lists) = (Calls::default(), Calls::default());
        let endpoints = [self.endpoint.as_str()];
        let working = async {
            tokio::join!(
                self.call_regularly(&self.put, frame(&put), PUT_INTERVAL, &puts),
                self.call_regularly(&self.range, frame(&list), LIST_INTERVAL, &lists),
                keep_alive(&endpoints, &self.held, &self.clock),
            )
        };
        let result = tokio::select! {
            result = activity => result,
            _ = working => unreachable!("the client works until it is dropped"),
        };
        let now = self.clock.now();
        let lost_leases = LEASES - self.held.borrow().alive(now).count();
        (result, Experience::new(&puts.take(), &lists.take(), lost_leases, now))
    }

    /// Sends a request at each interval, whether or not earlier ones are answered.
    async fn call_regularly(
        &self,
        method: &GrpcMethod,
        request: Bytes,
        interval: Duration,
        calls: &Calls,
    ) {
        let (mut ticks, mut in_flight) = (tokio::time::interval(interval), JoinSet::new());
        loop {
            ticks.tick().await;
            let (started_at, at) = (self.clock.now(), calls.borrow().len());
            calls.borrow_mut().push(Call { started_at, ended_at: None, has_failed: false });
            let (mut method, request) = (method.clone(), request.clone());
            let (calls, clock) = (Rc::clone(calls), self.clock.clone());
            in_flight.spawn_local(async move {
                let result = tokio::time::timeout(TIMEOUT, method.call(request)).await;
                let has_failed = !matches!(result, Ok(Ok(_)));
                calls.borrow_mut()[at] =
                    Call { started_at, ended_at: Some(clock.now()), has_failed };
            });
            while in_flight.try_join_next().is_some() {}
        }
    }
}

impl Experience {
    fn new(puts: &[Call], lists: &[Call], lost_leases: usize, now: Duration) -> Experience {
        let latency = |call: &Call| call.ended_at.unwrap_or(now).saturating_sub(call.started_at);
        let mut latencies: Vec<_> = puts.iter().map(latency).collect();
        latencies.sort();
        Experience {
            errors: puts.iter().chain(lists).filter(|call| call.has_failed).count(),
            lost_leases,
            put_p99: latencies.get(latencies.len() * 99 / 100).copied().unwrap_or_default(),
            slowest_list: lists.iter().map(latency).max().unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_and_unanswered_calls_count_with_their_time() {
        let ms = Duration::from_millis;
        let call = |ended_at, has_failed| Call { started_at: ms(0), ended_at, has_failed };
        let puts: Vec<_> = (1..=200).map(|time| call(Some(ms(time)), time == 200)).collect();
        let lists = [call(Some(ms(7)), true), call(None, false)];
        let expected =
            Experience { errors: 2, lost_leases: 1, put_p99: ms(199), slowest_list: ms(900) };
        assert_eq!(Experience::new(&puts, &lists, 1, ms(900)), expected);
    }
}
