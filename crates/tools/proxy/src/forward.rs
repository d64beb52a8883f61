//! Calls that are forwarded to a member without decoding them.

use std::sync::Arc;

use bytes::Bytes;
use pintle_api::{Caller, Replies, Requests, Status};
use pintle_client::RetryPolicy;

use crate::proxy::Proxy;
use crate::status::{self, metadata};

pub(crate) async fn unary(
    proxy: Arc<Proxy>,
    caller: Caller,
    path: &'static str,
    request: Bytes,
    repeat: RetryPolicy,
) -> Result<Bytes, Status> {
    proxy.call_member(&caller, path, &request, repeat).await
}

/// Like [`unary`], for calls that change users or permissions: clears the cache afterwards.
pub(crate) async fn auth_change(
    proxy: Arc<Proxy>,
    caller: Caller,
    path: &'static str,
    request: Bytes,
) -> Result<Bytes, Status> {
    let outcome = proxy.call_member(&caller, path, &request, RetryPolicy::NonRepeatable).await;
    proxy.cache.clear();
    outcome
}

/// Forwards a call with one request and a stream of responses.
pub(crate) async fn server_stream(
    proxy: Arc<Proxy>,
    caller: Caller,
    path: &'static str,
    mut requests: Box<dyn Requests>,
    mut replies: Box<dyn Replies>,
) -> Result<(), Status> {
    let Some(request) = pintle_api::next(&mut *requests).await else { return Ok(()) };
    let request = request?;
    let mut call =
        proxy.channel.stream(path, &metadata(&caller)).await.map_err(status::from_client_error)?;
    call.send_bytes(&request, true).map_err(status::from_client_error)?;
    while let Some(reply) = call.next_bytes().await.map_err(status::from_client_error)? {
        pintle_api::send(&mut *replies, reply).await?;
    }
    Ok(())
}
