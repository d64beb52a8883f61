//! gRPC over the crate `http2`, with one task per connection.
//!
//! ```text
//!   socket -> connection (the loop) -> pintle_http2::Connection -> call -> handlers of the rpc
//!   table
//!                  ^                                         |
//!                  '------- calls (those to poll) <----------'
//! ```
//!
//! A handler is polled by the task of its connection; there is no task per call. All responses that
//! are ready after one round of polling are sent with one write.
//!
//! Files in reading order: `connection`, `connection/call_lifecycle`, `connection/large_requests`,
//! `link_window`, `call`, `calls`, `stream`, `message`, `compression`, `metadata`, `keepalive`,
//! `slow_replies`, `plain_http`.

mod call;
mod calls;
mod compression;
mod connection;
mod keepalive;
mod link_window;
mod message;
mod metadata;
mod plain_http;
mod slow_replies;
mod stream;
#[cfg(test)]
mod tests;

pub(crate) use connection::moving::hold_back;
pub(crate) use connection::{ConnectionStart, serve};
pub(crate) use metadata::Metadata;
#[cfg(test)]
pub(crate) use tests::options as test_options;
