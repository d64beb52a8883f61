//! The line of a request in the audit log, if there is one. That of a watch is written when the
//! watch begins.
//!
//! Methods have names like `v2.keys/PUT`. The other services are `v2.auth`, `v2.users`, `v2.roles`,
//! `v2.members`, `v2.machines` and `v2.stats`. These lines have no revision and no operations.

use bytes::Bytes;
use http::Response;
use pintle_urltext::unescape_valid;
use serde_json::Value;

use super::{V2Api, is_below};
use crate::audit::{AuditedUser, RunningCall, V2_KEYS};
use crate::http_body::{HttpBody, Request};
use crate::status::{Code, Status};

/// Paths with their names in the audit log.
const SERVICES: &[(&str, &str)] = &[
    ("/v2/keys", V2_KEYS),
    ("/v2/auth/enable", "v2.auth"),
    ("/v2/auth/users", "v2.users"),
    ("/v2/auth/roles", "v2.roles"),
    ("/v2/members", "v2.members"),
    ("/v2/machines", "v2.machines"),
    ("/v2/stats", "v2.stats"),
];
const METHODS: [&str; 5] = ["GET", "HEAD", "PUT", "POST", "DELETE"];

/// Returns all pairs of service and method.
pub(crate) fn calls() -> impl Iterator<Item = (&'static str, &'static str)> {
    SERVICES.iter().flat_map(|(_, service)| METHODS.map(|method| (*service, method)))
}

/// Begins a request; `None` without an audit log, or if the API has no such request.
pub(super) fn begin<'a>(api: &'a V2Api, request: &mut Request) -> Option<RunningCall<'a>> {
    let audit = api.audit.get()?;
    let path = unescape_valid(request.parts.uri.path());
    let path = String::from_utf8_lossy(&path);
    let (prefix, service) = SERVICES.iter().find(|(prefix, _)| is_below(&path, prefix))?;
    let method = METHODS.into_iter().find(|method| request.parts.method == *method)?;
    let name = Some(&path[prefix.len()..]).filter(|name| !name.is_empty()).unwrap_or("/");
    // `authenticate` sets the name.
    let user = AuditedUser::default();
    request.parts.extensions.insert(user.clone());
    let name = Some(Bytes::copy_from_slice(name.as_bytes()));
    Some(RunningCall::new(audit, &api.node, service, method, request.peer, user, name))
}

/// Writes the line of a request that has a response.
pub(super) fn end(running: Option<RunningCall<'_>>, response: &Response<HttpBody>) {
    if let Some(running) = running {
        if running.service == "v2.members" && response.status() == http::StatusCode::CREATED {
            let member = json_body(response);
            running.effects.lock().added_member =
                member["id"].as_str().and_then(|id| u64::from_str_radix(id, 16).ok());
        }
        running.end(outcome(response));
    }
}

fn json_body(response: &Response<HttpBody>) -> Value {
    match response.body() {
        HttpBody::Whole(body) => serde_json::from_slice(body).unwrap_or_default(),
        HttpBody::Stream(_) => Value::Null,
    }
}

fn outcome(response: &Response<HttpBody>) -> Result<(), Status> {
    let status = response.status();
    let code = match status.as_u16() {
        200..300 => return Ok(()),
        401 => Code::PermissionDenied,
        403 | 409 | 412 => Code::FailedPrecondition,
        404 | 410 => Code::NotFound,
        500.. => Code::Unavailable,
        _ => Code::InvalidArgument,
    };
    let json = json_body(response);
    // The cause of an internal error is its text. Other causes can contain values of keys.
    let field = if json["errorCode"] == 300 { "cause" } else { "message" };
    let reason = json[field].as_str().or(status.canonical_reason());
    Err(Status::new(code, reason.unwrap_or_default().to_owned()))
}
