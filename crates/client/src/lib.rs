//! Clients for etcd's API: gRPC over HTTP/2, and the older v2 API over HTTP/1.1.
//!
//! ```text
//!   Client --one of the endpoints--> connection --> call --> response
//!                                        |           '-----> watch: event, event, ...
//!                                        '- keepalive pings during a watch
//! ```
//!
//! [`Client`] makes one call at a time and has methods for typed requests. [`Channel`] makes any
//! number of concurrent calls with encoded messages, over one connection per endpoint; proxies use
//! it. [`ClusterClient`] adds typed requests, authentication and deadlines to a channel, and
//! [`Watcher`] a watch that outlasts its connection. [`V2Client`] makes requests to the v2 API.
//!
//! The type of a request determines its method and the type of its reply ([`proto::Rpc`]).
//!
//! Invariants:
//!
//! - A call ends within its time limit.
//! - Keepalive pings detect a server that stops responding during a watch.
//! - Invalid responses cause no panic, and at most one message of limited size is buffered.
//! - A call that a learner refuses was not executed, and is repeated at another endpoint.
//! - [`Client`] never retries a call that may have been executed, because only the caller knows
//!   whether that is safe. It drops the connection, and the next call uses the next endpoint.
//!
//! This crate does not depend on the files of a member or on who is the leader.
//!
//! Files in reading order: `client`, `watch`, `channel`, `cluster_client`, `watcher`,
//! `past_events`, `connector`, `endpoint`, `connection`, `call`, `error`; `v2`.

mod call;
mod channel;
mod client;
mod cluster_client;
mod connection;
mod connector;
mod endpoint;
mod error;
mod past_events;
#[cfg(test)]
mod tests;
mod v2;
mod watch;
mod watcher;

pub use call::Call;
pub use channel::{Channel, ChannelOptions, RetryPolicy};
pub use client::{Client, Options, Tls, User};
pub use cluster_client::{ClusterClient, Stream};
pub use connection::{Metadata, connect};
pub use connector::Connector;
pub use endpoint::{endpoint_url, split_endpoints};
pub use error::Error;
pub use past_events::read_past_events;
pub use v2::{V2Client, V2Error, V2Event, V2Node, V2Options, V2Response};
pub use watch::Watch;
pub use watcher::{Watcher, cancel_reason};
