//! Clients for etcd's API: gRPC over HTTP/2, and the older v2 API over HTTP/1.1.
//!
//! ```text
//!   ClusterClient --> Channel --one of the endpoints--> connection --> call
//! ```
//!
//! [`Channel`] makes concurrent calls with encoded messages; proxies use it. [`ClusterClient`] adds
//! typed requests, authentication and deadlines, and [`Watcher`] a watch that outlasts its
//! connection. [`HttpClient`] makes requests to the v2 API, and fetches metrics.
//!
//! The type of a request determines its method and the type of its reply ([`pintle_proto::Rpc`]).
//!
//! Invariants:
//!
//! - A call ends within its time limit.
//! - Keepalive pings detect a server that stops responding during a watch.
//! - Invalid responses cause no panic, and at most one message of limited size is buffered.
//! - A call that a learner refuses was not executed, and is repeated at another endpoint.
//! - A write that may have been executed is never repeated.
//!
//! This crate does not depend on the files of a member or on who is the leader.
//!
//! Files in reading order: `options`, `channel`, `problems`, `cluster_client`, `watcher`,
//! `past_events`, `page_reader`, `key_writer`, `connector`, `endpoint`, `connection`, `call`,
//! `error`; `span`, `permissions`, `readable`, `listing`; `v2`.

mod call;
mod channel;
mod cluster_client;
mod connection;
mod connector;
mod endpoint;
mod error;
mod key_writer;
mod listing;
mod options;
mod page_reader;
mod past_events;
mod permissions;
mod problems;
mod readable;
mod span;
#[cfg(test)]
mod tests;
mod v2;
mod watcher;

pub use call::Call;
pub use channel::{Channel, ChannelOptions, EndpointHandle, RetryPolicy};
pub use cluster_client::{ClusterClient, Stream};
pub use connection::{Metadata, connect, presented_certificate};
pub use connector::Connector;
pub use endpoint::{endpoint_url, split_endpoints};
pub use error::{Error, NO_LEADER};
pub use key_writer::{ConditionalPut, KeyWriter, PutOutcome, has_revision};
pub use listing::{Entry, Listing};
pub use options::{DialOptions, Options, User};
pub use page_reader::PageReader;
pub use past_events::read_past_events;
pub use problems::ConnectionProblems;
pub use readable::Readable;
pub use span::Span;
pub use v2::{HttpClient, HttpOptions, V2Error, V2Event, V2Node, V2Response};
pub use watcher::{Watcher, cancel_reason};
