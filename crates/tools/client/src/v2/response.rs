//! Responses of the v2 API.

use bytes::Bytes;
use serde::Deserialize;

/// A response of the server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct V2Response {
    /// The HTTP status.
    pub status: u16,
    /// The index of the store, from the header `X-Etcd-Index`; 0 if there is none.
    pub etcd_index: u64,
    /// The id of the cluster, from the header `X-Etcd-Cluster-Id`; empty if there is none.
    pub cluster_id: String,
    /// The time of the server, from the header `Date`; empty if there is none.
    pub date: String,
    /// The body.
    pub body: Bytes,
}

/// The result of a request to `/v2/keys`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct V2Event {
    /// `get`, `set`, `create`, `update`, `delete`, `compareAndSwap`, `compareAndDelete` or
    /// `expire`.
    pub action: String,
    /// The node after the action.
    #[serde(default)]
    pub node: V2Node,
    /// The node before the action.
    #[serde(default, rename = "prevNode")]
    pub prev_node: Option<V2Node>,
}

/// A file or directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct V2Node {
    /// The path; empty for the root.
    pub key: String,
    /// The value of a file; `None` for directories and deleted files.
    pub value: Option<String>,
    /// True for a directory.
    pub dir: bool,
    /// The remaining time in seconds. A node that should have expired already can have a negative
    /// one or, with an `expiration`, none.
    pub ttl: Option<i64>,
    /// The time of expiry in RFC 3339 format; `None` for permanent nodes.
    pub expiration: Option<String>,
    /// The index of the last change.
    pub modified_index: u64,
    /// The index of the creation.
    pub created_index: u64,
    /// The nodes of a directory.
    pub nodes: Vec<V2Node>,
}

/// An error of a request to the v2 API.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum V2Error {
    /// The server has rejected the request.
    #[error("{code}: {message} ({cause}) [{index}]")]
    Api {
        /// The error code, such as 100 for a missing key.
        code: u32,
        /// The meaning of the code.
        message: String,
        /// The cause, such as the missing key.
        cause: String,
        /// The index of the store.
        index: u64,
    },
    /// No endpoint could be reached, or the connection was lost. The request may succeed later.
    #[error("{0}")]
    Unreachable(String),
    /// The response is not one of the v2 API, or the request cannot be sent.
    #[error("no response of the v2 API: {0}")]
    Malformed(String),
}

/// The body of an error response.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ApiError {
    error_code: u32,
    message: String,
    #[serde(default)]
    cause: String,
    #[serde(default)]
    index: u64,
}

impl V2Response {
    /// Parses the body. The error is that of the server if the request has failed. Trees of more
    /// than about 60 levels are refused as malformed, because each level needs stack.
    pub fn event(&self) -> Result<V2Event, V2Error> {
        if (200..300).contains(&self.status) {
            return serde_json::from_slice(&self.body)
                .map_err(|error| V2Error::Malformed(error.to_string()));
        }
        match serde_json::from_slice(&self.body) {
            Ok(ApiError { error_code: code, message, cause, index }) => {
                Err(V2Error::Api { code, message, cause, index })
            }
            Err(_) => {
                let start = self.body.get(..200).unwrap_or(&self.body);
                let text = String::from_utf8_lossy(start);
                let message = format!("HTTP status {}: {}", self.status, text.trim());
                // Such as 503 of a proxy whose server does not run.
                let is_unavailable = self.status >= 500;
                let error = if is_unavailable { V2Error::Unreachable } else { V2Error::Malformed };
                Err(error(message))
            }
        }
    }
}
