//! `etcdserverpb.Lease`: keepalive streams that continue at another member, and lease keys without
//! the namespace prefix.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pintle_api::{Caller, Replies, Requests, Status};
use pintle_client::{Call, Error, Metadata, RetryPolicy};
use pintle_proto::Code;
use pintle_proto::etcdserverpb::LeaseTimeToLiveResponse;
use pintle_proto::rpc;
use tokio::time::sleep;

use crate::proxy::Proxy;
use crate::status::{self, decode_reply, encode, metadata};

/// The maximum number of unanswered keepalives. No further requests are read until some are
/// answered.
const MAX_UNANSWERED: usize = 1024;
/// The delay between attempts to open a stream, and the maximum number of attempts.
const RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_ATTEMPTS: u32 = 50;

pub(crate) async fn time_to_live(
    proxy: Arc<Proxy>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let path = rpc::LEASE_TIME_TO_LIVE.path;
    let reply = proxy.call_member(&caller, path, &request, RetryPolicy::Repeatable).await?;
    if proxy.namespace.is_empty() {
        return Ok(reply);
    }
    let mut reply: LeaseTimeToLiveResponse = decode_reply(reply)?;
    reply.keys = reply.keys.iter().filter_map(|key| proxy.namespace.strip_prefix(key)).collect();
    Ok(encode(&reply))
}

/// Forwards keepalives to a member. When the connection is lost, the unanswered ones are sent to
/// another member. This is possible because members answer keepalives in order, and sending one
/// twice has no effect.
pub(crate) async fn keep_alive(
    proxy: Arc<Proxy>,
    caller: Caller,
    mut requests: Box<dyn Requests>,
    mut replies: Box<dyn Replies>,
) -> Result<(), Status> {
    let metadata = metadata(&caller);
    let mut unanswered = VecDeque::new();
    let mut is_done = false;
    let mut call = reopen(&proxy, &metadata, &unanswered, is_done).await?;
    loop {
        tokio::select! {
            biased;
            reply = call.next_bytes() => match reply {
                Ok(Some(reply)) => {
                    unanswered.pop_front();
                    pintle_api::send(&mut *replies, reply).await?;
                }
                Ok(None) => return Ok(()),
                Err(error) if is_connection_error(&error) => {
                    sleep(RETRY_DELAY).await;
                    call = reopen(&proxy, &metadata, &unanswered, is_done).await?;
                }
                Err(error) => return Err(status::from_client_error(error)),
            },
            request = pintle_api::next(&mut *requests),
                if !is_done && unanswered.len() < MAX_UNANSWERED =>
            {
                match request {
                    Some(request) => {
                        let request = request?;
                        // If this fails, `next_bytes` returns an error, and the request is sent
                        // again.
                        let _ = call.send_bytes(&request, false);
                        unanswered.push_back(request);
                    }
                    None => {
                        is_done = true;
                        let _ = call.close();
                    }
                }
            }
        }
    }
}

fn is_connection_error(error: &Error) -> bool {
    match error {
        Error::Lost(_) => true,
        Error::Status { code: Code::Unavailable, .. } => !error.is_for_lack_of_leader(),
        _ => false,
    }
}

async fn reopen(
    proxy: &Proxy,
    metadata: &Metadata,
    unanswered: &VecDeque<Bytes>,
    is_done: bool,
) -> Result<Call, Status> {
    let mut attempt = 0;
    loop {
        match proxy.channel.stream(rpc::LEASE_KEEP_ALIVE.path, metadata).await {
            Ok(mut call) => {
                for request in unanswered {
                    // Errors are handled as in `keep_alive`.
                    let _ = call.send_bytes(request, false);
                }
                if is_done {
                    let _ = call.close();
                }
                return Ok(call);
            }
            Err(error) if attempt >= MAX_ATTEMPTS => return Err(status::from_client_error(error)),
            Err(_) => sleep(RETRY_DELAY).await,
        }
        attempt += 1;
    }
}
