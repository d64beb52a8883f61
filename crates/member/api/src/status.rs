//! The error of a call: a gRPC code and a text.
//!
//! Clients of etcd recognize errors by text and code, so both must be etcd's.

use std::borrow::Cow;

pub use pintle_proto::Code;

/// The error of a call, as the client gets it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("rpc error: code = {} desc = {message}", .code.name())]
pub struct Status {
    /// The gRPC code.
    pub code: Code,
    /// The error text, which clients compare.
    pub message: Cow<'static, str>,
}

impl Status {
    /// Creates a status.
    pub fn new(code: Code, message: impl Into<Cow<'static, str>>) -> Self {
        Self { code, message: message.into() }
    }
}
