//! Facts about a client connection that handlers may ask for.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::budget::Account;
use crate::connection_memory::CountedConnection;

/// The requests that a listener accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenerKind {
    /// gRPC and plain HTTP.
    Everything,
    /// gRPC only.
    Grpc,
    /// Plain HTTP for clients only.
    Http,
    /// `/metrics` and the health checks only.
    Metrics,
}

/// Addresses, TLS state and listener of a client connection.
#[derive(Debug, Clone)]
pub(crate) struct ConnectionInfo {
    /// The client's address; `None` for a unix socket.
    pub(crate) peer: Option<SocketAddr>,
    /// The address that the client connected to; `None` for a unix socket.
    pub(crate) local: Option<SocketAddr>,
    /// Whether the connection uses TLS.
    pub(crate) is_tls: bool,
    /// The common name of the client certificate, if the listener requires one.
    pub(crate) common_name: Option<Arc<str>>,
    /// The kind of the listener that accepted the connection.
    pub(crate) listener_kind: ListenerKind,
    /// The connection's use of the budget; `None` if there is no budget.
    pub(crate) account: Option<Arc<Account>>,
    /// The connection's place among those of its listener; `None` if it has no socket.
    pub(crate) counted: Option<Arc<CountedConnection>>,
}

impl ConnectionInfo {
    /// Notes that the connection makes a call.
    pub(crate) fn note_call(&self) {
        self.counted.iter().for_each(|counted| counted.note_call());
    }
}
