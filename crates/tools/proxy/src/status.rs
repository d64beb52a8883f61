//! Conversion of errors, metadata and messages between clients and members.

use bytes::Bytes;
use pintle_api::{Caller, Code, Status};
use pintle_client::{Error, Metadata};
use pintle_proto::Message;

/// Converts an error to the status for the client. Errors of members are returned unchanged, others
/// have the texts of etcd's proxy.
pub(crate) fn from_client_error(error: Error) -> Status {
    match error {
        Error::Status { code, message } => Status::new(code, message),
        Error::Timeout => Status::new(Code::DeadlineExceeded, "context deadline exceeded"),
        Error::Unreachable { endpoint, reason } => {
            let reason = reason.split(" (os error").next().unwrap_or_default().to_lowercase();
            let text = format!(
                "connection error: desc = \"transport: Error while dialing: dial tcp {endpoint}: \
                 connect: {reason}\""
            );
            Status::new(Code::Unavailable, text)
        }
        other => Status::new(Code::Unavailable, other.to_string()),
    }
}

/// Returns the metadata of a client request for the request to a member.
pub(crate) fn metadata(caller: &Caller) -> Metadata {
    // Received header values are valid, so the conversion succeeds.
    let value = |bytes: &Bytes| http::HeaderValue::from_maybe_shared(bytes.clone()).ok();
    Metadata {
        token: caller.credentials.token.as_ref().and_then(value),
        authorization: caller.credentials.authorization.as_ref().and_then(value),
        require_leader: caller.require_leader,
        api_version: caller
            .api_version
            .as_ref()
            .and_then(|text| http::HeaderValue::from_bytes(text.as_bytes()).ok()),
    }
}

/// Decodes a request, or returns the status that gRPC has for malformed messages.
pub(crate) fn decode<M: Message + Default>(bytes: &Bytes) -> Result<M, Status> {
    M::decode(bytes.clone()).map_err(|failure| {
        Status::new(Code::Internal, format!("grpc: error unmarshalling request: {failure}"))
    })
}

/// Decodes the reply of a member.
pub(crate) fn decode_reply<M: Message + Default>(bytes: Bytes) -> Result<M, Status> {
    M::decode(bytes).map_err(|failure| Status::new(Code::Internal, failure.to_string()))
}

pub(crate) fn encode(message: &impl Message) -> Bytes {
    Bytes::from(message.encode_to_vec())
}
