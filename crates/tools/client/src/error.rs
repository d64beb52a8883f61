use pintle_proto::Code;

/// The error message of a member without a leader.
pub const NO_LEADER: &str = "etcdserver: no leader";

/// An error of a call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The server returned an error status.
    #[error("{}", format_status(*code, message))]
    Status {
        /// The gRPC status code.
        code: Code,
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

/// Formats a status. Messages of etcd are shown as they are, others in the format of Go's gRPC
/// library.
fn format_status(code: Code, message: &str) -> String {
    if message.starts_with("etcdserver: ") {
        return message.to_owned();
    }
    let name = code.name();
    format!("rpc error: code = {name} desc = {message}")
}

impl Error {
    /// The error message of a cluster on which authentication is disabled.
    pub(crate) const AUTH_NOT_ENABLED: &'static str = "etcdserver: authentication is not enabled";

    /// Returns true if the server rejected the request itself, so that it would be rejected again.
    /// These are the codes that OTLP does not list as retryable.
    pub fn is_permanent(&self) -> bool {
        const RETRYABLE: [Code; 7] = [
            Code::Canceled,
            Code::DeadlineExceeded,
            Code::ResourceExhausted,
            Code::Aborted,
            Code::OutOfRange,
            Code::Unavailable,
            Code::DataLoss,
        ];
        matches!(self, Error::Status { code, .. } if !RETRYABLE.contains(code))
    }

    /// Returns the text of the error, without the code of a status.
    pub fn message(self) -> String {
        match self {
            Error::Status { message, .. } => message,
            other => other.to_string(),
        }
    }

    /// Returns true if a member has refused or ended a call that requires a leader.
    pub fn is_for_lack_of_leader(&self) -> bool {
        matches!(self, Error::Status { code: Code::Unavailable, message } if message == NO_LEADER)
    }

    /// Returns true if a learner has refused the call without executing it.
    pub fn is_from_learner(&self) -> bool {
        const MESSAGE: &str = "etcdserver: rpc not supported for learner";
        matches!(self, Error::Status { message, .. } if message == MESSAGE)
    }

    /// Returns true if the call was not executed, and may succeed after a new authentication.
    pub fn needs_new_token(&self) -> bool {
        const MESSAGES: [&str; 4] = [
            // From the maintenance calls of etcd 3.4, and of 3.5 before 3.5.28.
            "auth: invalid auth token",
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
        Error::Status { code: Code::ResourceExhausted, message }
    }

    /// Creates the error for an empty list of endpoints.
    pub fn no_endpoints() -> Self {
        Error::Endpoint { endpoint: String::new(), reason: "at least one is needed".to_owned() }
    }

    pub(crate) fn lost(cause: impl std::fmt::Display) -> Self {
        Error::Lost(cause.to_string())
    }

    /// Returns true if the next call should use another endpoint or authenticate again.
    pub(crate) fn needs_new_connection(&self) -> bool {
        match self {
            Error::Status { code, .. } => {
                matches!(*code, Code::Unauthenticated | Code::Unavailable) || self.is_from_learner()
            }
            Error::Lost(_) | Error::Timeout | Error::Unreachable { .. } => true,
            Error::Authentication(_) | Error::Endpoint { .. } | Error::Canceled(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Code, Error, format_status};

    #[test]
    fn rejected_requests_are_permanent_errors() {
        let of = |code| Error::Status { code, message: String::new() }.is_permanent();
        assert!(
            of(Code::InvalidArgument)
                && of(Code::Unimplemented)
                && of(Code::Internal)
                && of(Code::Unauthenticated)
        );
        assert!(
            !of(Code::Unavailable)
                && !of(Code::ResourceExhausted)
                && !Error::Timeout.is_permanent()
        );
    }

    #[test]
    fn formats_etcd_errors_as_their_message() {
        assert_eq!(
            format_status(Code::InvalidArgument, "etcdserver: key is not provided"),
            "etcdserver: key is not provided"
        );
        assert_eq!(
            format_status(Code::Unavailable, "gone"),
            "rpc error: code = Unavailable desc = gone"
        );
    }
}
