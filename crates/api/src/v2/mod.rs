//! The v2 API: plain HTTP below `/v2/`, for clients.
//!
//! ```text
//!   answer --> keys ------> Node::propose_v2, v2_reader
//!         |       `-------> watch: the response body with the events
//!         |--> auth ------> users, roles, and the switch that enables them
//!         `--> members, machines, stats
//! ```
//!
//! The rules of the API are in `v2store`, which knows no socket. The files here connect it to the
//! member and to HTTP. `client` finds out who has sent a request, `audit` adds it to the audit log.

mod audit;
mod auth;
mod client;
mod error_response;
mod keys;
mod machines;
mod members;
mod response;
mod stats;
mod watch;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use http::{Response, StatusCode};
use urltext::unescape_valid;
use v2store::auth::Reply;
use v2store::{HttpRequest, KeysRequest, RejectedRequest};

use crate::http_body::{HttpBody, Request};
use crate::http_response::text_response;
use crate::service::Services;
pub(crate) use watch::EventLines;

/// Responds to a request below `/v2/`.
pub(crate) async fn answer(services: Arc<Services>, mut request: Request) -> Response<HttpBody> {
    let audit = audit::begin(&services, &mut request);
    let response = respond(services, request).await;
    audit::end(audit, &response);
    response
}

/// Calls the handler of the path.
async fn respond(services: Arc<Services>, request: Request) -> Response<HttpBody> {
    let parts = &request.parts;
    let http = HttpRequest {
        method: parts.method.as_str(),
        path: parts.uri.path(),
        query: parts.uri.query().unwrap_or_default(),
        ..HttpRequest::default()
    };
    // `/v2/%6beys` is a path of keys, too, and redirects are the same for all paths.
    if http.path.starts_with("/v2/keys")
        || KeysRequest::parse(&http, services.node.v2_time()) != Err(RejectedRequest::NotFound)
    {
        return keys::answer(services, request).await;
    }
    let path = unescape_valid(http.path);
    let path = String::from_utf8_lossy(&path);
    match path.strip_prefix("/v2").unwrap_or_default() {
        "/machines" => HttpBody::whole(machines::answer(&services, &parts.method)),
        "/stats/self" | "/stats/leader" | "/stats/store" => {
            HttpBody::whole(stats::answer(&services, parts))
        }
        path if is_below(path, "/auth") => {
            HttpBody::whole(auth::answer(&services, path, request).await)
        }
        path if is_below(path, "/members") => {
            let reader = services.node.v2_reader();
            let client = client::authenticate(&services, &reader, parts).await;
            // Writes copy what a reader still has.
            drop(reader);
            HttpBody::whole(match client {
                Ok(client) => members::answer(&services, &client, request).await,
                Err(_) => auth::to_response(&services.node, Reply::internal_error()),
            })
        }
        _ => HttpBody::whole(text_response(StatusCode::NOT_FOUND, "404 page not found\n")),
    }
}

/// Returns whether the path is that of the directory, or begins with it.
fn is_below(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
