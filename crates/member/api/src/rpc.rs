//! The rpc table: all calls by their gRPC paths.
//!
//! A handler is an async function from the caller and the encoded request to the encoded reply or a
//! [`Status`]. It does not depend on the transport: both gRPC and the JSON gateway use this table.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::RangeRequest;
use pintle_proto::opentelemetry::KeyValue;
use prometheus::Registry;

use crate::audit::SharedEffects;
use crate::budget::{Account, LargeRequest, RequestTurn, SMALL_BYTES};
use crate::metrics::{RpcFamilies, RpcMetrics};
use crate::status::Status;
use crate::stream_reply::StreamReply;
use crate::trace::{Span, TraceContext};
use crate::unary_reply::UnaryReply;

/// A boxed future that can move between threads.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The client of a call, as far as the transport knows it.
#[derive(Debug, Clone, Default)]
pub struct Caller {
    /// The metadata `hasleader: true` was sent.
    pub require_leader: bool,
    /// The metadata `client-api-version`.
    pub api_version: Option<String>,
    /// The client's address; `None` for a unix socket.
    pub remote: Option<SocketAddr>,
    /// The address that the client connected to; `None` for a unix socket.
    pub local: Option<SocketAddr>,
    /// The credentials, not verified yet.
    pub credentials: Credentials,
    /// The connection's use of the budget; `None` if there is no budget.
    pub(crate) account: Option<Arc<Account>>,
    /// Whether the transport cannot send a large reply in parts.
    pub(crate) needs_whole_reply: bool,
    /// The trace that the client's headers name.
    pub(crate) trace: Option<Box<TraceContext>>,
    /// The current span, if the call is traced.
    pub(crate) span: Option<Arc<Span>>,
    /// The effects of the call so far, if it gets a line in the audit log.
    pub(crate) audit: Option<SharedEffects>,
}

impl Caller {
    /// Returns the tracing headers, to be filled.
    pub(crate) fn trace_context(&mut self) -> &mut TraceContext {
        self.trace.get_or_insert_default()
    }

    /// Returns the caller with a new child span in place of its span, if the call is traced.
    pub(crate) fn with_child_span(
        self,
        name: &str,
        attributes: impl FnOnce() -> Vec<KeyValue>,
    ) -> Self {
        let Some(span) = &self.span else { return self };
        let span = span.child(name, attributes());
        Self { span, ..self }
    }
}

/// Credentials of a caller. Only the certificate is verified.
#[derive(Debug, Clone, Default)]
pub struct Credentials {
    /// The metadata `token`.
    pub token: Option<Bytes>,
    /// The metadata `authorization`, which is used if there is no `token`.
    pub authorization: Option<Bytes>,
    /// The common name of the verified client certificate.
    pub common_name: Option<Arc<str>>,
    /// Whether the call comes from a JSON gateway (metadata `grpcgateway-accept`), so that the
    /// certificate is the gateway's.
    pub by_gateway: bool,
}

/// The request messages of a stream.
pub trait Requests: Send {
    /// Returns the next message; `None` after the client has closed its half.
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>>;
}

/// The reply messages of a stream. The client limits their rate by flow control.
pub trait Replies: Send {
    /// Ready when the stream has capacity for another message. Fails if the client has
    /// disconnected.
    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Status>>;
    /// Sends one message.
    fn send(&mut self, message: StreamReply) -> Result<(), Status>;
}

/// Waits until the stream has capacity, then sends a message.
pub async fn send(replies: &mut dyn Replies, message: Bytes) -> Result<(), Status> {
    std::future::poll_fn(|cx| replies.poll_ready(cx)).await?;
    replies.send(message.into())
}

/// Returns the next request message of a stream.
pub async fn next(requests: &mut dyn Requests) -> Option<Result<Bytes, Status>> {
    std::future::poll_fn(|cx| requests.poll_next(cx)).await
}

/// Runs the handler of a stream, and ends it with the status of `lost` when the leader is lost.
pub(crate) async fn until_leader_lost(
    lost: BoxFuture<Status>,
    handler: BoxFuture<Result<(), Status>>,
) -> Result<(), Status> {
    tokio::select! {
        biased;
        done = handler => done,
        status = lost => Err(status),
    }
}

/// The handler of a call with one request and one reply.
pub type Unary<H> = fn(Arc<H>, Caller, Bytes) -> BoxFuture<Result<UnaryReply, Status>>;
/// The handler of a stream.
pub type Streaming<H> =
    fn(Arc<H>, Caller, Box<dyn Requests>, Box<dyn Replies>) -> BoxFuture<Result<(), Status>>;

/// The kind of a call, with its handler.
pub enum Kind<H> {
    /// One request, one reply.
    Unary(Unary<H>),
    /// One request, a stream of replies.
    ServerStream(Streaming<H>),
    /// A stream of requests, a stream of replies.
    Bidi(Streaming<H>),
}

// Not derived, since that would require `H: Clone`.
impl<H> Clone for Kind<H> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<H> Copy for Kind<H> {}

impl<H> Kind<H> {
    /// Returns the value of the metric label `grpc_type`.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Unary(_) => "unary",
            Self::ServerStream(_) => "server_stream",
            Self::Bidi(_) => "bidi_stream",
        }
    }
}

/// A row of the rpc table.
pub struct Rpc<H> {
    /// The full service name, as in `etcdserverpb.KV`.
    pub(crate) service: &'static str,
    /// The name of the method alone.
    pub(crate) method: &'static str,
    pub(crate) kind: Kind<H>,
    pub(crate) metrics: RpcMetrics,
    learners: LearnerAccess,
}

/// Whether a learner, whose state may be old, serves a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LearnerAccess {
    Never,
    Always,
    /// If the range request is serializable.
    Serializable,
}

impl<H> Rpc<H> {
    /// Queues a request before it is received. Returns `None` if it needs no turn.
    pub(crate) fn queue_request(
        &self,
        caller: &Caller,
        request: LargeRequest,
    ) -> Option<RequestTurn> {
        // Calls of other services, such as a campaign, may wait for another client.
        if request.bytes <= SMALL_BYTES || self.service != "etcdserverpb.KV" {
            return None;
        }
        RequestTurn::request(caller.account.as_ref()?, caller.remote.map(|it| it.ip()), request)
    }

    /// Returns whether this stream is one reply in parts, which ends by itself. A stop waits for it
    /// while it moves, as for a unary call.
    pub(crate) fn is_finite_stream(&self) -> bool {
        matches!(
            (self.service, self.method),
            ("etcdserverpb.KV", "RangeStream") | ("etcdserverpb.Maintenance", "Snapshot")
        )
    }

    /// Returns whether a learner serves this call with this request.
    pub(crate) fn is_served_by_learner(&self, request: Option<&Bytes>) -> bool {
        match self.learners {
            LearnerAccess::Never => false,
            LearnerAccess::Always => true,
            LearnerAccess::Serializable => request.is_some_and(|request| {
                RangeRequest::decode(request.clone()).is_ok_and(|range| range.serializable)
            }),
        }
    }
}

fn learners(service: &str, method: &str) -> LearnerAccess {
    match (service, method) {
        ("etcdserverpb.KV", "Range") => LearnerAccess::Serializable,
        ("etcdserverpb.Maintenance", "Status" | "Snapshot") => LearnerAccess::Always,
        ("pintlepb.Monitor" | "pintlepb.Backup", _) => LearnerAccess::Always,
        _ => LearnerAccess::Never,
    }
}

/// Returns whether the metrics of a service exist before its first call. etcd registers Lock and
/// Election after it has initialized the metrics, and has none of `pintlepb`.
pub(crate) fn has_initial_metrics(service: &str) -> bool {
    !matches!(service, "v3lockpb.Lock" | "v3electionpb.Election")
        && !service.starts_with("pintlepb.")
}

/// Service, method and handler of a call.
pub type Row<H> = (&'static str, &'static str, Kind<H>);

/// The rpc table, by path (`/etcdserverpb.KV/Put`).
pub struct Table<H> {
    rows: HashMap<String, Arc<Rpc<H>>>,
    pub(crate) metrics: Arc<RpcFamilies>,
}

impl<H> Table<H> {
    /// Creates the table and registers the metrics of its calls.
    pub fn new(rows: Vec<Row<H>>, registry: &Registry) -> Self {
        let families = Arc::new(RpcFamilies::new(registry));
        let rows = rows
            .into_iter()
            .map(|(service, method, kind)| {
                let metrics = RpcMetrics::new(&families, service, method, kind.label());
                if has_initial_metrics(service) {
                    metrics.show();
                }
                let learners = learners(service, method);
                let rpc = Arc::new(Rpc { service, method, kind, metrics, learners });
                (format!("/{service}/{method}"), rpc)
            })
            .collect();
        Self { rows, metrics: families }
    }

    /// Returns the row of a path.
    pub(crate) fn find(&self, path: &str) -> Option<&Arc<Rpc<H>>> {
        self.rows.get(path)
    }

    /// Returns all paths.
    #[cfg(test)]
    pub(crate) fn paths(&self) -> impl Iterator<Item = &str> {
        self.rows.keys().map(String::as_str)
    }

    /// Returns grpc-go's error for a path that is not in the table.
    pub(crate) fn unknown(&self, path: &str) -> Status {
        let name = path.trim_prefix('/');
        let text = match name.rsplit_once('/') {
            None => format!("malformed method name: {path:?}"),
            Some((service, method)) if self.rows.values().any(|rpc| rpc.service == service) => {
                format!("unknown method {method} for service {service}")
            }
            Some((service, _)) => format!("unknown service {service}"),
        };
        Status::new(crate::status::Code::Unimplemented, text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_paths_get_the_errors_of_grpc() {
        let kind = Kind::<()>::Unary(|_, _, _| Box::pin(async { Ok(Bytes::new().into()) }));
        let table = Table::new(vec![("a.S", "M", kind)], &Registry::new());
        let text = |path| table.unknown(path).message;
        assert!(table.find("/a.S/M").is_some());
        assert_eq!(text("/a.S/N"), "unknown method N for service a.S");
        assert_eq!(text("/b.S/M"), "unknown service b.S");
        assert_eq!(text("/a.S/M/N"), "unknown service a.S/M");
        assert_eq!(text("/a.S"), "malformed method name: \"/a.S\"");
    }
}
