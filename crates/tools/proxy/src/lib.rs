//! The gRPC proxy (`grpc-proxy`): serves the v3 API by forwarding requests to members. The
//! [`tcp_gateway`] forwards connections instead, and shares nothing with it.
//!
//! ```text
//!   clients -> pintle_api::Server -> rpc table --kv-----> cache, namespace -----.
//!                                       --watch--> shared watches --------+-> client -> members
//!                                       --lease--> keepalives with retry -|
//!                                       --other calls, not decoded -------'
//! ```
//!
//! Invariants:
//!
//! * Calls that the proxy does not handle itself are forwarded unchanged.
//! * A write that may have reached a member is not sent again.
//! * A watcher gets all its events in order and once, even if its member fails or its client is
//!   slow.
//! * All queues and the cache have a maximum size.
//!
//! This crate does not know raft, the log, the db file or the internals of members.
//!
//! Files in reading order: `proxy`, `status`, `forward`, `namespace`, `cache`, `ordering`, `kv`,
//! `watch/`, `lease`, `member_health`, `cluster`, `health`, `member_metrics`, `metrics`.

mod cache;
mod cluster;
mod forward;
mod health;
mod kv;
mod lease;
mod member_health;
mod member_metrics;
mod metrics;
mod namespace;
mod ordering;
mod proxy;
mod status;
pub mod tcp_gateway;
mod watch;

pub use cluster::Registration;
pub use proxy::{Options, Proxy};
