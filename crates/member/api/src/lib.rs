//! The client API: gRPC, the JSON gateway, and plain HTTP for metrics, health checks and debugging.
//!
//! ```text
//!   server -> http_connection --gRPC--> grpc --------------> pipeline -> service/* -> node
//!                   |                                           ^
//!                   `------other HTTP--> ops --/v3/--> gateway -'
//!                                           `--/v2/--> v2 ------------> node
//! ```
//!
//! [`Host`] is the interface between the server and the services behind it: those of a member here,
//! those of the gRPC proxy elsewhere. A handler gets the caller and an encoded request, and returns
//! an encoded reply or a status; it does not depend on the transport. Values that the store has
//! encoded are copied into replies unchanged. This crate has no state but sessions and streams, and
//! does not know raft, the log or the db file.
//!
//! [`Services`] owns all state of a member, including its metrics, so a process can have several.
//! Only the handlers in `service/` use all of it. `auth/`, `pipeline/`, `ops/` and `v2/` each have
//! a struct with their part, and `grpc/` and `gateway/` use traits.
//!
//! Files in reading order: `host`, `rpc`, `pipeline/`, `auth/`, `service/`, `audit`, `trace`,
//! `client_id`, `budget/`, `reply`, `unary_reply`, `encode`, `error`, `status`; then `server`,
//! `http_connection`, `grpc/`, `http_body`, `ops/`, `gateway/`, `v2/`, `metrics`, `watch_limits`,
//! `memory_pressure`, `connection_memory`, `load/`, `quotas/`.

mod address_turns;
mod audit;
mod audit_methods;
mod auth;
mod budget;
mod client_certificates;
mod client_id;
mod connection_info;
mod connection_memory;
mod encode;
mod error;
mod gateway;
mod grpc;
mod host;
mod http_body;
mod http_connection;
mod http_response;
mod limits;
mod load;
mod memory_pressure;
mod metrics;
mod open_calls;
mod ops;
mod pipeline;
mod quotas;
mod reply;
mod rpc;
mod server;
mod service;
mod start_gate;
mod status;
mod stream_reply;
mod trace;
mod unary_reply;
mod v2;
mod watch_limits;

pub use audit::{Audit, AuditFilter, AuditLine};
pub use audit_methods::audit_methods;
pub use auth::{Auth, AuthError, JwtOptions, TokenOptions};
pub use budget::Account;
pub use client_certificates::ClientCertificates;
pub use connection_info::ListenerKind;
pub use error::{LOG_IN_AGAIN, asks_for_login, needs_new_token};
pub use host::Host;
pub use http_body::{HttpBody, Request};
pub use http_response::{text_response, typed_response};
pub use limits::{ClientLimits, Keepalive, Limits};
pub use metrics::register_metric;
pub use open_calls::OpenCalls;
pub use ops::{Access, ConsoleHandler, ConsoleRequest, MetricsPage, pprof_page};
pub use quotas::{QuotaLimits, QuotaRuleError, QuotaRules, Quotas};
pub use rpc::{
    BoxFuture, Caller, Credentials, Kind, Replies, Requests, Row, Rpc, Streaming, Table, Unary,
    next, send,
};
pub use server::{ListenError, Server};
pub use service::{BackupClaimHandler, BackupHandler, BackupHandlers, BackupListHandler, Services};
pub use status::{Code, Status};
pub use stream_reply::StreamReply;
pub use trace::Tracer;
pub use unary_reply::UnaryReply;
