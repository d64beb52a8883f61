//! The errors of calls. A page decides by their kind what to offer.

use http::StatusCode;
use pintle_client::{Error as CallError, V2Error};
use pintle_proto::Code;
use serde::Serialize;

/// Error codes of the v2 API.
pub(crate) const V2_KEY_NOT_FOUND: u32 = 100;
const V2_COMPARE_FAILED: u32 = 101;
const V2_KEY_EXISTS: u32 = 105;
const V2_UNAUTHORIZED: u32 = 110;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    /// The call needs a user, or a new token. It has changed nothing.
    Login,
    /// The same for the users of the v2 API.
    LoginV2,
    /// The secret of `ctl console` is missing.
    Token,
    Host,
    /// The call does not come from a page of the console.
    Origin,
    Denied,
    /// Somebody else has changed the key.
    Conflict,
    Compacted,
    NotFound,
    Unavailable,
    Refused,
}

#[derive(Debug, Serialize)]
pub(crate) struct Error {
    pub(crate) kind: Kind,
    pub(crate) message: String,
}

impl Kind {
    pub(crate) fn status(self) -> StatusCode {
        match self {
            Self::Login | Self::LoginV2 => StatusCode::UNAUTHORIZED,
            Self::Token | Self::Origin | Self::Denied => StatusCode::FORBIDDEN,
            Self::Host => StatusCode::MISDIRECTED_REQUEST,
            Self::Conflict => StatusCode::CONFLICT,
            Self::Compacted => StatusCode::GONE,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            Self::Refused => StatusCode::BAD_REQUEST,
        }
    }
}

impl Error {
    pub(crate) fn new(kind: Kind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub(crate) fn conflict() -> Self {
        Self::new(Kind::Conflict, "somebody else has made a change here, so yours was not made")
    }

    pub(crate) fn to_json(&self) -> String {
        serde_json::json!(self).to_string()
    }
}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        let kind = match &error {
            _ if error.needs_new_token() => Kind::Login,
            _ if error.is_from_learner() => {
                let text = "this member is a learner: use the console of a voting member";
                return Self::new(Kind::Refused, text);
            }
            CallError::Status { code: Code::PermissionDenied, .. } => Kind::Denied,
            CallError::Status { code: Code::OutOfRange, .. } => Kind::Compacted,
            CallError::Status { code: Code::Unavailable, .. } => Kind::Unavailable,
            CallError::Status { .. } | CallError::Canceled(_) => Kind::Refused,
            CallError::Timeout => {
                return Self::new(Kind::Unavailable, "the cluster has not answered in time");
            }
            _ => Kind::Unavailable,
        };
        Self::new(kind, error.message())
    }
}

impl From<V2Error> for Error {
    fn from(error: V2Error) -> Self {
        match error {
            V2Error::Api { code: V2_UNAUTHORIZED, message, .. } => {
                Self::new(Kind::LoginV2, message)
            }
            V2Error::Api { code: V2_COMPARE_FAILED | V2_KEY_EXISTS | V2_KEY_NOT_FOUND, .. } => {
                Self::conflict()
            }
            V2Error::Api { message, cause, .. } => {
                Self::new(Kind::Refused, format!("{message}: {cause}"))
            }
            V2Error::Unreachable(text) => Self::new(Kind::Unavailable, text),
            V2Error::Malformed(_) => Self::new(Kind::Refused, error.to_string()),
        }
    }
}
