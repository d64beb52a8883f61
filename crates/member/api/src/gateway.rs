//! The JSON gateway: RPCs as `POST /v3/...` with JSON requests and responses.
//!
//! ```text
//!   POST /v3/kv/put {..} --> [ paths, headers, json_values ] --> [ call ] --> rpc table --> JSON
//!           [ websocket ] --'                                        `--> [ stream ]: JSON lines
//! ```
//!
//! Responses, including error texts, are those of etcd's grpc-gateway. RPCs are called in the same
//! process, without a gRPC connection. When a client disconnects, its call is dropped.
//!
//! `docs/develop/gateway.md` has the differences from etcd 3.7.1, except for these small ones:
//!
//! - A WebSocket ends with a close frame. etcd just closes the connection.
//! - Line breaks in base64 are skipped, as in etcd 3.5. etcd accepts them only for some lengths.
//! - Replies have no spaces between fields. etcd may add some, depending on its build.
//! - No trailers are sent. With `TE: trailers`, etcd sends `Grpc-Trailer-Content-Type` after an
//!   error.
//! - If the member stops, a stream ends with code 14 and `etcdserver: server stopped`. etcd sends
//!   the error of its internal connection.
//!
//! Files in reading order: `host`, `paths`, `headers`, `json_values`, `call`, `stream`,
//! `call_counter`, `reply`, `error_format`, `large_reply`, `websocket`.

mod call;
mod call_counter;
mod error_format;
mod headers;
mod host;
mod json_values;
mod large_reply;
mod paths;
mod reply;
mod stream;
mod websocket;

use std::sync::Arc;

use http::{Method, Response};

use crate::http_body::{HttpBody, Request};
use crate::status::{Code, Status};

pub(crate) use error_format::ErrorFormat;
pub(crate) use host::GatewayHost;

/// Returns whether the gateway serves a path.
pub(crate) fn is_gateway_path(path: &str) -> bool {
    path.starts_with("/v3/") || path.starts_with("/v3beta/")
}

/// Answers a request or upgrades it to a WebSocket.
pub(crate) async fn answer<H: GatewayHost>(host: &Arc<H>, request: Request) -> Response<HttpBody> {
    if websocket::is_websocket_request(&request.parts) {
        return websocket::answer(host, request);
    }
    post(host, request).await
}

async fn post<H: GatewayHost>(host: &Arc<H>, mut request: Request) -> Response<HttpBody> {
    let method = headers::method_override(&request.parts);
    let Some(route) = paths::route(request.parts.uri.path()) else {
        return host.error_format().response(&Status::new(Code::NotFound, "Not Found"));
    };
    if *method.as_ref().unwrap_or(&request.parts.method) != Method::POST {
        return host
            .error_format()
            .response(&Status::new(Code::Unimplemented, "Method Not Allowed"));
    }
    if method.is_some() {
        // grpc-gateway parses the form first, which leaves an empty body.
        request.body = crate::http_body::empty_body();
    }
    let outcome = call::answer(host, route, request).await;
    outcome.unwrap_or_else(|status| host.error_format().response(&status))
}
