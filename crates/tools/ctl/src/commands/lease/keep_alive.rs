use std::time::Duration;

use pintle_client::{ClusterClient, Error as CallError, Stream};
use pintle_proto::Code;
use pintle_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use pintle_proto::rpc;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::Context;

/// The delay before a new attempt after a broken connection.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Renews a lease each time a third of its time is over.
#[derive(Debug)]
pub(super) struct KeepAlive {
    client: ClusterClient,
    id: i64,
    stream: Option<Stream<LeaseKeepAliveRequest, LeaseKeepAliveResponse>>,
    next_request: Instant,
    /// The time at which the lease may have ended, if no reply arrives before.
    end: Instant,
}

impl KeepAlive {
    /// Creates it for an existing lease. The first reply must arrive within a second after
    /// `--dial-timeout`.
    pub(super) fn new(context: &Context, client: ClusterClient, id: i64) -> KeepAlive {
        let now = Instant::now();
        let first_timeout =
            context.flags().duration("dial-timeout").to_std() + Duration::from_secs(1);
        KeepAlive { client, id, stream: None, next_request: now, end: now + first_timeout }
    }

    /// Waits until it is time to renew the lease, and returns the reply; `None` if a server says
    /// that the lease has ended. Fails with the last error if no renewal is confirmed in time.
    pub(super) async fn next(&mut self) -> Result<Option<LeaseKeepAliveResponse>, String> {
        let mut reason = "no reply in time".to_owned();
        loop {
            let patience = (self.end - self.next_request) / 2;
            let reply = timeout_at(self.end, async {
                sleep_until(self.next_request).await;
                renew(&self.client, &mut self.stream, self.id, patience).await
            });
            match reply.await.map_err(|_| reason)? {
                Ok(reply) => {
                    let Ok(ttl @ 1..) = u64::try_from(reply.ttl) else { return Ok(None) };
                    let (now, ttl) = (Instant::now(), Duration::from_secs(ttl));
                    self.next_request = now + ttl / 3;
                    // A lease may last longer than the clock can count.
                    self.end = now.checked_add(ttl).unwrap_or(self.next_request);
                    return Ok(Some(reply));
                }
                Err(error) => {
                    reason = error.to_string();
                    self.stream = None;
                    self.next_request = Instant::now() + RETRY_DELAY;
                }
            }
        }
    }
}

/// Renews a lease once.
pub(super) async fn once(
    client: &ClusterClient,
    id: i64,
) -> Result<LeaseKeepAliveResponse, CallError> {
    loop {
        match exchange(client, &mut None, id).await {
            Ok(reply) if reply.ttl <= 0 => {
                let message = "etcdserver: requested lease not found".to_owned();
                return Err(CallError::Status { code: Code::NotFound, message });
            }
            // The client has already tried its other endpoints.
            Err(error) if error.is_from_learner() => return Err(error),
            Err(
                CallError::Lost(_)
                | CallError::Status { code: Code::Internal | Code::Unavailable, .. },
            ) => {
                sleep(RETRY_DELAY).await;
            }
            result => return result,
        }
    }
}

/// Like [`exchange`], but turns to the members that answer if there is no reply within `patience`.
pub(in crate::commands) async fn renew(
    client: &ClusterClient,
    stream: &mut Option<Stream<LeaseKeepAliveRequest, LeaseKeepAliveResponse>>,
    id: i64,
    patience: Duration,
) -> Result<LeaseKeepAliveResponse, CallError> {
    let elsewhere = async {
        sleep(patience).await;
        exchange(&client.with_own_connections()?.with_own_login(), &mut None, id).await
    };
    // The first member may only be slow, so it is left only for one that is quicker.
    let reply = tokio::select! {
        biased;
        reply = exchange(client, stream, id) => return reply,
        Ok(reply) = elsewhere => reply,
    };
    *stream = None;
    client.reconnect();
    Ok(reply)
}

/// Sends a request, on a new stream if there is none, and returns the reply.
async fn exchange(
    client: &ClusterClient,
    stream: &mut Option<Stream<LeaseKeepAliveRequest, LeaseKeepAliveResponse>>,
    id: i64,
) -> Result<LeaseKeepAliveResponse, CallError> {
    let stream = match stream {
        Some(stream) => stream,
        None => stream.insert(client.stream(rpc::LEASE_KEEP_ALIVE).await?),
    };
    stream.send(&LeaseKeepAliveRequest { id })?;
    let reply = stream.next().await?;
    reply.ok_or_else(|| CallError::Lost("the server has ended the call".to_owned()))
}
