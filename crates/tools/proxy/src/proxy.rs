//! The proxy: its RPC table and its HTTP endpoints.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Response, StatusCode};
use pintle_api::{
    BoxFuture, Caller, Host, HttpBody, Keepalive, Kind, ListenerKind, MetricsPage, Request, Rpc,
    Status, Table, pprof_page, text_response,
};
use pintle_client::{Channel, ChannelOptions, Error, RetryPolicy};
use pintle_net::ClientTls;
use pintle_proto::rpc;
use prometheus::Registry;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use crate::cache::Cache;
use crate::cluster::{self, Registration};
use crate::metrics::Metrics;
use crate::namespace::Namespace;
use crate::ordering::SerializableOrdering;
use crate::watch::MemberStreams;
use crate::{forward, health, kv, lease, member_health, member_metrics};

/// The default maximum message size of gRPC.
const MAX_MESSAGE_BYTES: usize = 4 << 20;

/// Options of the proxy.
#[derive(Debug, Clone)]
pub struct Options {
    /// The endpoints of the members and the options of the connections.
    pub members: ChannelOptions,
    /// The interval for updating the endpoints from the member list; zero disables it.
    pub sync_interval: Duration,
    /// The prefix added to all keys.
    pub namespace: String,
    /// Whether serializable reads never return an older revision than previous reads.
    pub ordering: bool,
    /// The URL of the proxy for clients. If it is empty, `MemberList` returns the members.
    pub advertise_client_url: String,
    /// The registration of the proxy in the cluster, if enabled.
    pub registration: Option<Registration>,
    /// The keepalive options of client connections.
    pub keepalive: Keepalive,
    /// Whether `/debug/pprof/` is served (`--enable-pprof`).
    pub pprof: bool,
    /// The command line that `/debug/pprof/cmdline` shows, without secrets.
    pub command_line: Vec<String>,
    /// The TLS options for fetching the metrics of members.
    pub metrics_tls: Arc<ClientTls>,
}

/// The gRPC proxy. It implements [`Host`], so an `pintle_api::Server` can serve it.
pub struct Proxy {
    pub(crate) options: Options,
    pub(crate) channel: Channel,
    pub(crate) namespace: Namespace,
    pub(crate) cache: Cache,
    pub(crate) ordering: Option<SerializableOrdering>,
    pub(crate) member_streams: Arc<MemberStreams>,
    table: Table<Proxy>,
    metrics_page: MetricsPage,
    leader_lost: watch::Sender<bool>,
    stop: watch::Sender<bool>,
    /// Background tasks. They are aborted when the proxy is dropped.
    _tasks: JoinSet<()>,
}

impl Proxy {
    /// Creates the proxy. Shared watches and background tasks run on the current tokio runtime.
    pub fn start(options: Options) -> Result<Arc<Self>, Error> {
        let registry = Registry::new();
        let metrics = Metrics::new(&registry);
        let channel = Channel::with_connections_per_runtime(options.members.clone())?;
        let namespace = Namespace::new(&options.namespace);
        let leader_lost = watch::Sender::new(false);
        let mut tasks = JoinSet::new();
        let endpoints_changed = Arc::new(Notify::new());
        let changes = Arc::clone(&endpoints_changed);
        tasks.spawn(member_health::watch_members(channel.clone(), changes, leader_lost.clone()));
        if let Some(registration) = options.registration.clone() {
            let address = options.advertise_client_url.clone();
            let (channel, namespace) = (channel.clone(), namespace.clone());
            tasks.spawn(cluster::register(channel, namespace, registration, address));
        }
        if !options.sync_interval.is_zero() {
            tasks.spawn(cluster::sync_endpoints(
                channel.clone(),
                options.sync_interval,
                endpoints_changed,
            ));
        }
        let ordering =
            options.ordering.then(|| SerializableOrdering::new(options.members.endpoints.len()));
        Ok(Arc::new(Self {
            member_streams: MemberStreams::new(channel.clone(), namespace.clone(), metrics.clone()),
            options,
            channel,
            namespace,
            cache: Cache::new(metrics),
            ordering,
            table: Table::new(rpc_table(), &registry),
            metrics_page: MetricsPage::new(&registry, false),
            leader_lost,
            stop: watch::Sender::new(false),
            _tasks: tasks,
        }))
    }

    /// Waits until the proxy can serve requests.
    pub async fn ready(&self) {
        if let Some(ordering) = &self.ordering {
            ordering.recover(&self.channel, &self.namespace).await;
        }
    }

    /// No page has keys or CORS headers, or changes anything. So other sites need no refusal.
    async fn http_response(
        &self,
        offer: ListenerKind,
        parts: &http::request::Parts,
        is_tls: bool,
    ) -> Response<Bytes> {
        let uri = &parts.uri;
        let pprof = self.options.pprof && offer != ListenerKind::Metrics;
        match uri.path() {
            "/metrics" => {
                let endpoints = &self.options.members.endpoints;
                let endpoint = endpoints.first().map_or("", String::as_str);
                let tls = &self.options.metrics_tls;
                member_metrics::response(endpoint, tls, is_tls).await
            }
            "/proxy/metrics" => self.metrics_page.answer(parts),
            "/health" => health::response(self, false).await,
            "/proxy/health" => health::response(self, true).await,
            path => {
                let profile = path.strip_prefix("/debug/pprof/").filter(|_| pprof);
                let query = uri.query().unwrap_or_default();
                profile
                    .and_then(|path| pprof_page(path, query, &self.options.command_line))
                    .unwrap_or_else(|| text_response(StatusCode::NOT_FOUND, "404 page not found\n"))
            }
        }
    }
}

impl Host for Proxy {
    fn table(&self) -> &Table<Self> {
        &self.table
    }

    fn message_bytes(&self) -> usize {
        MAX_MESSAGE_BYTES
    }

    fn concurrent_streams(&self) -> u32 {
        // In etcd's proxy `--max-concurrent-streams` limits only the HTTP server, not gRPC.
        u32::MAX
    }

    fn keepalive(&self) -> Keepalive {
        self.options.keepalive
    }

    fn stop(&self) -> &watch::Sender<bool> {
        &self.stop
    }

    fn admit(&self, caller: &Caller, _: &Rpc<Self>, _: Option<&Bytes>) -> Result<(), Status> {
        if caller.require_leader && *self.leader_lost.borrow() {
            return Err(member_health::no_leader());
        }
        Ok(())
    }

    fn leaderless(&self) -> BoxFuture<Status> {
        let mut leader_lost = self.leader_lost.subscribe();
        Box::pin(async move {
            if leader_lost.wait_for(|leader_lost| *leader_lost).await.is_err() {
                // The sender was dropped with the proxy.
                std::future::pending::<()>().await;
            }
            member_health::no_leader()
        })
    }

    fn answer(
        self: Arc<Self>,
        offer: ListenerKind,
        request: Request,
    ) -> BoxFuture<Response<HttpBody>> {
        // The request body is not read.
        let (is_tls, parts) = (request.is_tls(), request.parts);
        Box::pin(async move { HttpBody::whole(self.http_response(offer, &parts, is_tls).await) })
    }
}

/// A unary call that is forwarded unchanged.
macro_rules! forward {
    ($repeat:ident, $method:ident) => {
        (rpc::$method.service, rpc::$method.name, {
            Kind::Unary(|proxy, caller, request| {
                let path = rpc::$method.path;
                let reply = forward::unary(proxy, caller, path, request, RetryPolicy::$repeat);
                Box::pin(async { reply.await.map(Into::into) })
            })
        })
    };
}
/// Like [`forward`], for a call that changes users or permissions.
macro_rules! auth_change {
    ($method:ident) => {
        (rpc::$method.service, rpc::$method.name, {
            Kind::Unary(|proxy, caller, request| {
                let path = rpc::$method.path;
                let reply = forward::auth_change(proxy, caller, path, request);
                Box::pin(async { reply.await.map(Into::into) })
            })
        })
    };
}
/// A call that the proxy handles itself.
macro_rules! handle {
    ($kind:ident, $method:ident, $handler:path) => {
        (rpc::$method.service, rpc::$method.name, handle!($kind, $handler))
    };
    (Unary, $handler:path) => {
        Kind::Unary(|proxy, caller, request| {
            let reply = $handler(proxy, caller, request);
            Box::pin(async { reply.await.map(Into::into) })
        })
    };
    ($kind:ident, $handler:path) => {
        Kind::$kind(|proxy, caller, requests, replies| {
            Box::pin($handler(proxy, caller, requests, replies))
        })
    };
}
/// A call with a stream of responses that is forwarded unchanged.
macro_rules! forward_stream {
    ($method:ident) => {
        (rpc::$method.service, rpc::$method.name, {
            Kind::ServerStream(|proxy, caller, requests, replies| {
                let path = rpc::$method.path;
                Box::pin(forward::server_stream(proxy, caller, path, requests, replies))
            })
        })
    };
}

fn rpc_table() -> Vec<(&'static str, &'static str, Kind<Proxy>)> {
    vec![
        handle!(Unary, RANGE, kv::range),
        handle!(ServerStream, RANGE_STREAM, kv::range_stream),
        handle!(Unary, PUT, kv::put),
        handle!(Unary, DELETE_RANGE, kv::delete_range),
        handle!(Unary, TXN, kv::txn),
        handle!(Unary, COMPACT, kv::compact),
        handle!(Bidi, WATCH, crate::watch::watch),
        forward!(NonRepeatable, LEASE_GRANT),
        forward!(NonRepeatable, LEASE_REVOKE),
        handle!(Bidi, LEASE_KEEP_ALIVE, lease::keep_alive),
        handle!(Unary, LEASE_TIME_TO_LIVE, lease::time_to_live),
        forward!(Repeatable, LEASE_LEASES),
        forward!(NonRepeatable, MEMBER_ADD),
        forward!(NonRepeatable, MEMBER_REMOVE),
        forward!(NonRepeatable, MEMBER_UPDATE),
        handle!(Unary, MEMBER_LIST, cluster::member_list),
        forward!(NonRepeatable, MEMBER_PROMOTE),
        forward!(NonRepeatable, ALARM),
        forward!(Repeatable, STATUS),
        forward!(NonRepeatable, DEFRAGMENT),
        forward!(Repeatable, HASH),
        forward!(Repeatable, HASH_KV),
        forward_stream!(SNAPSHOT),
        forward!(NonRepeatable, MOVE_LEADER),
        forward!(NonRepeatable, DOWNGRADE),
        auth_change!(AUTH_ENABLE),
        auth_change!(AUTH_DISABLE),
        forward!(Repeatable, AUTH_STATUS),
        forward!(Repeatable, AUTHENTICATE),
        auth_change!(USER_ADD),
        forward!(Repeatable, USER_GET),
        forward!(Repeatable, USER_LIST),
        auth_change!(USER_DELETE),
        auth_change!(USER_CHANGE_PASSWORD),
        auth_change!(USER_GRANT_ROLE),
        auth_change!(USER_REVOKE_ROLE),
        auth_change!(ROLE_ADD),
        forward!(Repeatable, ROLE_GET),
        forward!(Repeatable, ROLE_LIST),
        auth_change!(ROLE_DELETE),
        auth_change!(ROLE_GRANT_PERMISSION),
        auth_change!(ROLE_REVOKE_PERMISSION),
        forward!(NonRepeatable, LOCK),
        forward!(NonRepeatable, UNLOCK),
        forward!(NonRepeatable, CAMPAIGN),
        forward!(NonRepeatable, PROCLAIM),
        forward!(Repeatable, LEADER),
        forward_stream!(OBSERVE),
        forward!(NonRepeatable, RESIGN),
    ]
}
