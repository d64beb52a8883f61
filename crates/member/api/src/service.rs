//! The handlers of a member's calls, one file per gRPC service.
//!
//! `rpc_table` lists them, and `host` connects them to the server.

mod auth;
mod backup;
mod checks;
mod cluster;
mod election;
mod health;
mod host;
mod kv;
mod lease;
mod local_client;
mod lock;
mod maintenance;
mod monitor;
mod queued_key;
mod reply_share;
pub(crate) mod rpc_table;
mod watch;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use pintle_node::Node;
use pintle_proto::Message;
use pintle_proto::pintlepb::MemberSettings;
use tokio::sync::Semaphore;
use tokio::sync::watch::Sender;

use crate::auth::{Auth, Authorizer};
use crate::budget::Budget;
use crate::client_certificates::ClientCertificates;
use crate::limits::Limits;
use crate::metrics::{ClientMetrics, WatchMetrics};
use crate::ops::Router;
use crate::pipeline::Pipeline;
use crate::quotas::Quotas;
use crate::rpc::Table;
use crate::status::{Code, Status};
use crate::watch_limits::WatchLimits;
pub use backup::{BackupClaimHandler, BackupHandler, BackupHandlers, BackupListHandler};

/// The state that all calls of a member share.
pub struct Services {
    pub(crate) node: Node,
    pub(crate) table: Table<Self>,
    pub(crate) limits: Limits,
    auth: Arc<Auth>,
    authorizer: Arc<Authorizer>,
    budget: Option<Arc<Budget>>,
    pipeline: Pipeline,
    pub(crate) router: Router,
    client_metrics: ClientMetrics,
    watch_metrics: WatchMetrics,
    watch_limits: Arc<WatchLimits>,
    quotas: OnceLock<Quotas>,
    list_readers: Arc<Semaphore>,
    backup_handlers: OnceLock<BackupHandlers>,
    /// Returns the settings for `Report`. It reads files.
    settings: OnceLock<Box<dyn Fn() -> MemberSettings + Send + Sync>>,
    client_certificates: ClientCertificates,
    /// Set while clients wait for the end of the start.
    holds_clients: Sender<bool>,
    /// The status that the gRPC health service reports.
    serving: Sender<bool>,
    /// Set when the member stops.
    pub(crate) stop: Sender<bool>,
}

/// Decodes the request of a unary call, with gRPC's error text.
fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, Status> {
    decode_or("error unmarshalling request", bytes)
}

/// Decodes a request of a stream, for which gRPC has another error text.
fn decode_received<M: Message + Default>(bytes: Bytes) -> Result<M, Status> {
    decode_or("failed to unmarshal the received message", bytes)
}

fn decode_or<M: Message + Default>(text: &str, bytes: Bytes) -> Result<M, Status> {
    M::decode(bytes)
        .map_err(|failure| Status::new(Code::Internal, format!("grpc: {text}: {failure}")))
}

fn encode(reply: &impl Message) -> Bytes {
    Bytes::from(reply.encode_to_vec())
}
