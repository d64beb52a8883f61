use super::AuthError;
use crate::{Error, json};

/// The response to a call of `/v2/auth`. A response to `HEAD` is sent without the body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    /// The HTTP status.
    pub status: u16,
    /// The header `Content-Type`.
    pub content_type: &'static str,
    /// The header `Allow`.
    pub allow: Option<&'static str>,
    /// The header `X-Etcd-Index`.
    pub index: Option<u64>,
    /// True if the response has the header `X-Etcd-Cluster-Id`.
    pub has_cluster_id: bool,
    /// The complete body, with its line break if there is one.
    pub body: Vec<u8>,
}

impl Reply {
    /// Returns a reply with a JSON document, or with an empty body.
    pub(super) fn new(status: u16, mut body: Vec<u8>) -> Self {
        if !body.is_empty() {
            body.push(b'\n');
        }
        let content_type = "application/json";
        Self { status, content_type, allow: None, index: None, has_cluster_id: true, body }
    }

    /// Returns the reply to a call that fails for reasons outside of the store, such as a timeout.
    pub fn internal_error() -> Self {
        Self { body: message("Internal Server Error"), ..Self::new(500, Vec::new()) }
    }

    /// Returns the reply to a method that the path does not support.
    pub(super) fn method_not_allowed(allowed: &'static str) -> Self {
        Self { allow: Some(allowed), ..Self::text(405, "Method Not Allowed\n") }
    }

    /// Returns the reply to an unknown path.
    pub(super) fn not_found() -> Self {
        Self::text(404, "404 page not found\n")
    }

    fn text(status: u16, text: &str) -> Self {
        let reply = Self::new(status, Vec::new());
        let content_type = "text/plain; charset=utf-8";
        Self { content_type, has_cluster_id: false, body: text.into(), ..reply }
    }
}

impl From<AuthError> for Reply {
    fn from(error: AuthError) -> Self {
        let is_early = matches!(error, AuthError::InvalidPath | AuthError::InsufficientCredentials);
        let reply = Self::new(error.http_status(), Vec::new());
        Self { has_cluster_id: !is_early, body: message(&error.to_string()), ..reply }
    }
}

/// An error of the store that the call does not expect, for example because another call has
/// deleted the user in the meantime.
impl From<Error> for Reply {
    fn from(error: Error) -> Self {
        let reply = Self::new(error.code.http_status(), error.to_json(""));
        Self { index: Some(error.index), ..reply }
    }
}

fn message(text: &str) -> Vec<u8> {
    let mut out = vec![b'{'];
    json::write_string(&mut out, "message", text);
    out.push(b'}');
    out
}
