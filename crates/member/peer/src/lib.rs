//! Communication with other members: etcd's peer protocol over HTTP/1.1.
//!
//! ```text
//!   node --send--> [ Transport ] --> stream writers --> response bodies of the streams that the
//!                       |                               others have requested, or else
//!                       |                               POST /raft (pipeline)
//!                       '--> POST /raft/snapshot
//!
//!   streams that we have requested --> decoder --> node.deliver
//!   [ Server ] --> /raft, /raft/stream/.., /raft/snapshot, /members, /leases, ... --> node
//! ```
//!
//! The receiver opens the connection: each member requests two streams from each other member, one
//! for appends in a compact format and one for all other messages, and reads messages from the
//! bodies of the responses. Until a stream is connected, messages are posted one by one.
//!
//! All of this runs on its own thread, so that heartbeats never wait for clients. Only the write of
//! a few small messages runs on the thread that sends them.
//!
//! Invariants:
//! - The methods of [`pintle_node::PeerTransport`] never block. Every queue has a bound; messages
//!   that do not fit are dropped and reported.
//! - Only removed members receive the statuses 403 and 410: etcd's members stop for good when they
//!   receive one. So does this member, if the response names its removal as the reason.
//! - If the connection of an active stream breaks, this is reported at once, so that members that
//!   lose their leader need not wait for an election timeout.
//!
//! This crate does not depend on keys, users or clients.
//!
//! Files in reading order: `codec`, `headers`, `write_timeout`, `http_client`, `rejection`,
//! `cluster_info`, `member_status`, `append_counter`, `stream_writer`, `retry_pace`, `remote_peer`,
//! `stream_reader`, `pipeline`, `snapshot_sender`, `probe`, `lease_renewals`, `transport`,
//! `url_mismatch`, `authorizer`, `server`, `served_connection`, `handlers`, `snapshot_receiver`.

mod append_counter;
mod authorizer;
#[cfg(test)]
mod captures;
pub mod cluster_info;
mod codec;
mod copies;
mod handlers;
mod headers;
mod http_client;
mod lease_renewals;
pub mod member_status;
mod metrics;
mod pipeline;
mod probe;
mod rejection;
mod remote_peer;
mod retry_pace;
mod served_connection;
mod server;
mod snapshot_receiver;
mod snapshot_sender;
mod stream_reader;
mod stream_writer;
mod transport;
mod url_mismatch;
mod write_timeout;

pub use authorizer::{AuthorizationFuture, Authorizer};
pub use headers::{peer_urls, stream_request};
pub use http_client::{Dialer, RequestError};
pub use server::Server;
pub use transport::{Identity, Transport};
