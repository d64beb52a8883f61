//! The choice of an endpoint for each call, by the rules of etcd's Go client.

use std::net::SocketAddr;
use std::time::Duration;

use pintle_proto::Rpc;
use pintle_proto::etcdserverpb::{RangeRequest, RangeResponse};

use crate::grpc::{GrpcClient, Status, reply_within};

/// Time between two attempts of a call.
pub(super) const BACKOFF: Duration = Duration::from_millis(25);

const UNAVAILABLE: u32 = 14;

/// Connections to all endpoints, which take calls in turn. Endpoints that refuse the connection,
/// and learners, are passed over without an error. One that hangs fails its share of the calls.
#[derive(Debug)]
pub(super) struct Balancer {
    endpoints: Vec<(SocketAddr, Option<GrpcClient>)>,
    next: usize,
    /// Time limit of a call, with all of its attempts.
    timeout: Duration,
}

impl Balancer {
    pub(super) fn new(endpoints: &[SocketAddr], first: usize, timeout: Duration) -> Self {
        let endpoints = endpoints.iter().map(|address| (*address, None)).collect();
        Self { endpoints, next: first, timeout }
    }

    /// Makes a call that is not repeated once it may have had an effect.
    pub(super) async fn write<R: Rpc>(&mut self, request: &R) -> Result<R::Reply, Status> {
        self.call(false, |grpc| async move { grpc.call(request).await }).await
    }

    /// Reads, at another endpoint if one is unavailable.
    pub(super) async fn read(&mut self, request: &RangeRequest) -> Result<RangeResponse, Status> {
        self.call(true, |grpc| async move { grpc.call(request).await }).await
    }

    /// Renews a lease. Like a stream, renewals stay at one endpoint until it fails.
    pub(super) async fn renew_lease(&mut self, id: i64) -> Result<i64, Status> {
        let ttl = self.call(true, |grpc| async move { grpc.renew_lease(id).await }).await?;
        self.next -= 1;
        Ok(ttl)
    }

    async fn call<T, F: Future<Output = Result<T, Status>>>(
        &mut self,
        is_repeatable: bool,
        attempt: impl Fn(GrpcClient) -> F,
    ) -> Result<T, Status> {
        reply_within(self.timeout, async {
            loop {
                for _ in 0..self.endpoints.len() {
                    let Some(grpc) = self.next_connection().await else { continue };
                    match attempt(grpc).await {
                        Err(status) if is_repeatable && status.code == UNAVAILABLE => {}
                        Err(status) if status.message.ends_with("not supported for learner") => {}
                        reply => return reply,
                    }
                }
                tokio::time::sleep(BACKOFF).await;
            }
        })
        .await
    }

    async fn next_connection(&mut self) -> Option<GrpcClient> {
        let index = self.next % self.endpoints.len();
        self.next += 1;
        let (address, connection) = &mut self.endpoints[index];
        *connection = match connection.take() {
            Some(grpc) if grpc.is_open().await => Some(grpc),
            _ => GrpcClient::connect(*address).await.ok(),
        };
        connection.clone()
    }
}
