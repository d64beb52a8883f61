//! `/health` and `/proxy/health`: whether the members and the proxy answer requests.

use std::time::Duration;

use bytes::Bytes;
use http::{Response, StatusCode};
use pintle_api::{text_response, typed_response};
use pintle_client::{Error, Metadata, RetryPolicy};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{RangeRequest, WatchCreateRequest, WatchRequest};
use pintle_proto::{Message as _, rpc};
use tokio::time::timeout;

use crate::proxy::Proxy;

const READ_TIMEOUT: Duration = Duration::from_secs(1);
const WATCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Reads a key, which does not need to exist, from a member. With `watch` it also creates a watch.
pub(crate) async fn response(proxy: &Proxy, watch: bool) -> Response<Bytes> {
    if watch && proxy.options.advertise_client_url.is_empty() {
        // Without an advertised URL clients cannot find the proxy.
        return unhealthy("no connection to proxy");
    }
    let mut reason = match timeout(READ_TIMEOUT, check_read(proxy)).await {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(format!("GET ERROR:{error}")),
        Err(_) => Some("GET ERROR:context deadline exceeded".to_owned()),
    };
    if watch && reason.is_none() && timeout(WATCH_TIMEOUT, check_watch(proxy)).await.is_err() {
        reason = Some("WATCH TIMEOUT".to_owned());
    }
    match reason {
        None => {
            let text = "text/plain; charset=utf-8";
            typed_response(StatusCode::OK, text, r#"{"health":"true","reason":""}"#)
        }
        Some(reason) => unhealthy(&reason),
    }
}

fn unhealthy(reason: &str) -> Response<Bytes> {
    let body = serde_json::json!({ "health": "false", "reason": reason });
    text_response(StatusCode::SERVICE_UNAVAILABLE, format!("{body}\n"))
}

async fn check_read(proxy: &Proxy) -> Result<(), Error> {
    let key = proxy.namespace.key(b"a");
    let request = RangeRequest { key, ..RangeRequest::default() }.encode_to_vec();
    let no_credentials = Metadata::default();
    match proxy
        .channel
        .unary(rpc::RANGE.path, &no_credentials, &request, RetryPolicy::Repeatable)
        .await
    {
        // A member that denies permission is healthy.
        Err(Error::Status { message, .. }) if message == "etcdserver: permission denied" => Ok(()),
        other => other.map(drop),
    }
}

async fn check_watch(proxy: &Proxy) -> Result<(), Error> {
    let key = proxy.namespace.key(b"a");
    let create = WatchCreateRequest { key, ..WatchCreateRequest::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut call = proxy.channel.stream(rpc::WATCH.path, &Metadata::default()).await?;
    call.send_bytes(&request.encode_to_vec(), false)?;
    call.next_bytes().await.map(drop)
}
