//! The server side of HTTP/2 (RFC 9113) as a state machine: it reads bytes and returns events, it
//! takes responses and produces bytes.
//!
//! ```text
//!   socket --bytes--> next() --Head, Data, Reset--> caller
//!   socket <--bytes-- output() <------- queues of streams <--headers(), data(), trailers()--'
//! ```
//!
//! Invariants:
//!
//! - It uses no clock, socket or thread. Nothing that a peer sends causes a panic.
//! - The memory that a peer can occupy is limited: received data is not stored, header lists have a
//!   size limit, control frames are answered only while the output is short, and useless frames are
//!   counted.
//! - Sent data respects the flow-control windows of stream and connection. A stream without a
//!   window does not block others.
//!
//! The crate does not know gRPC or etcd. It supports neither server push nor priorities.
//!
//! Files in reading order: `frame`, `error`, `hpack/`, `head`, `streams`, `output`, `connection`
//! (receiving), `send` (sending).

mod connection;
mod error;
mod frame;
mod head;
mod hpack;
mod output;
mod send;
mod streams;
#[cfg(test)]
mod tests;

pub use connection::{Config, Connection, Event};
pub use error::ErrorCode;
pub use frame::PREFACE;
pub use head::Head;
pub use hpack::{Decoder, Field, HpackError, encode};
pub use output::Output;
pub use streams::StreamKey;
