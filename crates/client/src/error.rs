/// An error of a call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The server returned an error status.
    #[error("{}", format_status(*code, message))]
    Status {
        /// The gRPC status code.
        code: u32,
        /// The status message.
        message: String,
    },
    /// Authentication failed.
    #[error("{0}")]
    Authentication(Box<Error>),
    /// The endpoint is not a valid address.
    #[error("endpoint {endpoint:?}: {reason}")]
    Endpoint {
        /// The endpoint as configured.
        endpoint: String,
        /// The reason why it is invalid.
        reason: String,
    },
    /// No endpoint could be reached. This is the error of the last one tried.
    #[error("cannot connect to {endpoint}: {reason}")]
    Unreachable {
        /// The endpoint.
        endpoint: String,
        /// The cause.
        reason: String,
    },
    /// The connection was lost, or the server sent an invalid gRPC response.
    #[error("connection lost: {0}")]
    Lost(String),
    /// The time limit was exceeded.
    #[error("context deadline exceeded")]
    Timeout,
    /// The server cancelled the watch.
    #[error("watch canceled: {0}")]
    Canceled(String),
}

/// The names of the gRPC status codes, starting at 0.
const CODE_NAMES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// Formats a status. Messages of etcd are shown as they are, others in the format of Go's gRPC
/// library.
fn format_status(code: u32, message: &str) -> String {
    if message.starts_with("etcdserver: ") {
        return message.to_owned();
    }
    let name =
        CODE_NAMES.get(code as usize).map_or_else(|| format!("Code({code})"), |&it| it.to_owned());
    format!("rpc error: code = {name} desc = {message}")
}

impl Error {
    /// The name of the `tracing` event for a lost connection, whose call may still be repeated.
    pub const LOST_EVENT: &str = "connection lost";
    /// The gRPC status code for an unknown or expired token.
    const UNAUTHENTICATED: u32 = 16;
    /// The error message of a cluster on which authentication is disabled.
    pub(crate) const AUTH_NOT_ENABLED: &'static str = "etcdserver: authentication is not enabled";
    /// The gRPC status code of a server that cannot respond at the moment.
    pub(crate) const UNAVAILABLE: u32 = 14;
    /// The gRPC status codes of a call that the server, or a proxy, has given up.
    pub(crate) const CANCELED: u32 = 1;
    pub(crate) const DEADLINE_EXCEEDED: u32 = 4;
    const RESOURCE_EXHAUSTED: u32 = 8;

    /// Returns true if the server rejected the request itself, so that it would be rejected again.
    /// These are the codes that OTLP does not list as retryable.
    pub fn is_permanent(&self) -> bool {
        const RETRYABLE: [u32; 7] = [1, 4, 8, 10, 11, 14, 15];
        matches!(self, Error::Status { code, .. } if !RETRYABLE.contains(code))
    }

    /// Returns true if a learner has refused the call without executing it.
    pub fn is_from_learner(&self) -> bool {
        const MESSAGE: &str = "etcdserver: rpc not supported for learner";
        matches!(self, Error::Status { message, .. } if message == MESSAGE)
    }

    /// Returns true if the call was not executed, and may succeed after a new authentication.
    pub fn needs_new_token(&self) -> bool {
        const MESSAGES: [&str; 3] = [
            "etcdserver: revision of auth store is old",
            "etcdserver: invalid auth token",
            "etcdserver: user name is empty",
        ];
        matches!(self, Error::Status { message, .. } if MESSAGES.contains(&message.as_str()))
    }

    /// Creates the error for a message above the size limit, with the text of Go's gRPC library.
    pub(crate) fn too_large(direction: &str, bytes: usize, limit: usize) -> Self {
        let direction = if direction == "received" { "received" } else { "trying to send" };
        let message = format!("grpc: {direction} message larger than max ({bytes} vs. {limit})");
        Error::Status { code: Error::RESOURCE_EXHAUSTED, message }
    }

    /// Creates the error for an empty list of endpoints.
    pub fn no_endpoints() -> Self {
        Error::Endpoint { endpoint: String::new(), reason: "at least one is needed".to_owned() }
    }

    pub(crate) fn lost(cause: impl std::fmt::Display) -> Self {
        tracing::trace!(name: Error::LOST_EVENT, "a call has lost its connection");
        Error::Lost(cause.to_string())
    }

    /// Returns true if the next call should use another endpoint or authenticate again.
    pub(crate) fn needs_new_connection(&self) -> bool {
        match self {
            Error::Status { code, .. } => {
                matches!(*code, Error::UNAUTHENTICATED | Error::UNAVAILABLE)
                    || self.is_from_learner()
            }
            Error::Lost(_) | Error::Timeout | Error::Unreachable { .. } => true,
            Error::Authentication(_) | Error::Endpoint { .. } | Error::Canceled(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Error, format_status};

    #[test]
    fn rejected_requests_are_permanent_errors() {
        let of = |code| Error::Status { code, message: String::new() }.is_permanent();
        assert!(of(3) && of(12) && of(13) && of(16));
        assert!(!of(14) && !of(8) && !Error::Timeout.is_permanent());
    }

    #[test]
    fn formats_etcd_errors_as_their_message() {
        assert_eq!(
            format_status(3, "etcdserver: key is not provided"),
            "etcdserver: key is not provided"
        );
        assert_eq!(format_status(14, "gone"), "rpc error: code = Unavailable desc = gone");
        assert_eq!(format_status(99, "odd"), "rpc error: code = Code(99) desc = odd");
    }
}
