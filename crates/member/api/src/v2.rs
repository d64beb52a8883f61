//! The v2 API: plain HTTP below `/v2/`, for clients.
//!
//! ```text
//!   answer --> keys ------> V2::propose, V2::reader
//!         |       `-------> watch: the response body with the events
//!         |--> auth ------> users, roles, and the switch that enables them
//!         `--> members, machines, stats
//! ```
//!
//! The rules of the API are in `v2store`, which knows no socket. The files here connect it to the
//! member and to HTTP. `client` finds out who has sent a request, `audit` adds it to the audit log.

pub(crate) mod audit;
mod auth;
mod client;
mod error_response;
mod keys;
mod load;
mod machines;
mod members;
mod metrics;
mod response;
mod stats;
mod watch;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use http::{Response, StatusCode};
use pintle_node::Node;
use pintle_urltext::unescape_valid;
use pintle_v2store::auth::Reply;
use pintle_v2store::{HttpRequest, KeysRequest, RejectedRequest};
use prometheus::Registry;
use tokio::sync::watch::Receiver;
use tokio::sync::{Mutex, Semaphore};

use crate::audit::AuditSlot;
use crate::auth::Auth;
use crate::http_body::{HttpBody, Request};
use crate::http_response::text_response;
use crate::load::LoadRecorder;
use crate::watch_limits::WatchLimits;
use metrics::KeysMetrics;
use watch::EventLines;

/// The state that the v2 requests of a member share.
pub(crate) struct V2Api {
    node: Node,
    auth: Arc<Auth>,
    audit: AuditSlot,
    /// Set when the member stops.
    stop: Receiver<bool>,
    watch_limits: Arc<WatchLimits>,
    load: Arc<LoadRecorder>,
    metrics: KeysMetrics,
    event_lines: Arc<EventLines>,
    /// Permits to encode large directories. Each keeps a core busy, which other connections need.
    large_reads: Arc<Semaphore>,
    /// Held during the first write of a key that is stored with U+FFFD.
    new_key: Mutex<()>,
}

impl V2Api {
    pub(crate) fn new(
        node: Node,
        auth: Arc<Auth>,
        audit: AuditSlot,
        stop: Receiver<bool>,
        watch_limits: Arc<WatchLimits>,
        load: Arc<LoadRecorder>,
        registry: &Registry,
    ) -> Self {
        let large_reads = Arc::new(Semaphore::new(4));
        Self {
            node,
            auth,
            audit,
            stop,
            watch_limits,
            load,
            metrics: KeysMetrics::new(registry),
            event_lines: Arc::default(),
            large_reads,
            new_key: Mutex::default(),
        }
    }
}

/// Responds to a request below `/v2/`.
pub(crate) async fn answer(api: &V2Api, mut request: Request) -> Response<HttpBody> {
    let audit = audit::begin(api, &mut request);
    let load = load::begin(api, &request.parts);
    let response = respond(api, request).await;
    load::end(load, &response);
    audit::end(audit, &response);
    response
}

/// Calls the handler of the path.
async fn respond(api: &V2Api, request: Request) -> Response<HttpBody> {
    let parts = &request.parts;
    let http = HttpRequest {
        method: parts.method.as_str(),
        path: parts.uri.path(),
        query: parts.uri.query().unwrap_or_default(),
        ..HttpRequest::default()
    };
    // `/v2/%6beys` is a path of keys, too, and redirects are the same for all paths.
    if http.path.starts_with("/v2/keys")
        || KeysRequest::parse(&http, api.node.v2().time()) != Err(RejectedRequest::NotFound)
    {
        return keys::answer(api, request).await;
    }
    let path = unescape_valid(http.path);
    if str::from_utf8(&path).is_err() && parts.method != http::Method::GET {
        // With replacement characters, it could be the name of another user or role.
        let text = "the name is not UTF-8; convert it";
        return HttpBody::whole(error_response::json_error(StatusCode::BAD_REQUEST, text));
    }
    let path = String::from_utf8_lossy(&path);
    match path.strip_prefix("/v2").unwrap_or_default() {
        "/machines" => HttpBody::whole(machines::answer(&api.node, &parts.method)),
        "/stats/self" | "/stats/leader" | "/stats/store" => {
            HttpBody::whole(stats::answer(&api.node, parts))
        }
        path if is_below(path, "/auth") => HttpBody::whole(auth::answer(api, path, request).await),
        path if is_below(path, "/members") => {
            let reader = api.node.v2().reader();
            let client = client::authenticate(&api.auth, &reader, parts).await;
            // Writes copy what a reader still has.
            drop(reader);
            HttpBody::whole(match client {
                Ok(client) => members::answer(&api.node, &client, request).await,
                Err(_) => auth::to_response(&api.node, Reply::internal_error()),
            })
        }
        _ => HttpBody::whole(text_response(StatusCode::NOT_FOUND, "404 page not found\n")),
    }
}

/// Returns whether the path is that of the directory, or begins with it.
fn is_below(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
