//! The setup of a member's [`Services`], and their connection to the server as its [`Host`].

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use pintle_env::{Clock as _, RealClock};
use pintle_node::{Node, Version};
use pintle_proto::pintlepb::MemberSettings;
use prometheus::{PullingGauge, Registry};
use tokio::runtime::Runtime;
use tokio::sync::Semaphore;
use tokio::sync::watch::{Receiver, Sender};

use super::{BackupHandlers, Services, health, rpc_table};
use crate::audit::{Audit, AuditSlot};
use crate::auth::{Auth, Authorizer};
use crate::budget::{Account, Budget};
use crate::client_certificates::ClientCertificates;
use crate::connection_info::ListenerKind;
use crate::error;
use crate::gateway::{ErrorFormat, GatewayHost};
use crate::host::Host;
use crate::http_body::{HttpBody, Request};
use crate::limits::{Keepalive, Limits};
use crate::metrics::{ClientMetrics, WatchMetrics, register_metric};
use crate::open_calls::OpenCalls;
use crate::ops::{self, Access, ConsoleHandler, Router};
use crate::pipeline::{CallDurations, Pipeline};
use crate::quotas::Quotas;
use crate::rpc::{BoxFuture, Caller, Kind, Row, Rpc, Table};
use crate::status::Status;
use crate::trace::Tracer;
use crate::v2::V2Api;
use crate::watch_limits::WatchLimits;

/// The number of blocking threads that may load parts of lists.
const LIST_READERS: usize = 4;

impl Services {
    /// Creates the services of a member, and adds their metrics to its registry. Panics if the
    /// member already has services.
    pub fn new(node: Node, limits: Limits, access: Access, auth: Auth) -> Arc<Self> {
        let registry = node.metrics_registry().clone();
        Self::with_rows(node, limits, access, auth, rpc_table::rows(), &registry)
    }

    pub(crate) fn with_rows(
        node: Node,
        limits: Limits,
        access: Access,
        auth: Auth,
        rows: Vec<Row<Self>>,
        registry: &Registry,
    ) -> Arc<Self> {
        let (auth, audit, stop) = (Arc::new(auth), AuditSlot::default(), Sender::new(false));
        let authorizer = Arc::new(Authorizer::new(node.clone(), Arc::clone(&auth)));
        let (watch_limits, load) = (WatchLimits::new(limits.clients, registry), Arc::default());
        let v2 = V2Api::new(
            node.clone(),
            Arc::clone(&auth),
            Arc::clone(&audit),
            stop.subscribe(),
            Arc::clone(&watch_limits),
            Arc::clone(&load),
            registry,
        );
        let router = Router::new(node.clone(), &limits, access, v2, registry);
        let pipeline = Pipeline {
            node: node.clone(),
            authorizer: Arc::clone(&authorizer),
            audit,
            load,
            open_calls: OpenCalls::new(node.clone()),
            tracer: OnceLock::new(),
            durations: limits.extensive_metrics.then(|| CallDurations::new(&rows, registry)),
            warning_unary_duration: limits.warning_unary_duration,
        };
        let table = Table::new(rows, registry);
        table.metrics.show_bytes();
        let budget = Budget::new(&limits.clients, node.request_timeout(), registry);
        Arc::new(Self {
            node,
            table,
            limits,
            auth,
            authorizer,
            budget,
            pipeline,
            router,
            client_metrics: ClientMetrics::new(registry),
            watch_metrics: WatchMetrics::new(registry),
            watch_limits,
            quotas: OnceLock::new(),
            list_readers: Arc::new(Semaphore::new(LIST_READERS)),
            backup_handlers: OnceLock::new(),
            settings: OnceLock::new(),
            client_certificates: client_certificates(registry),
            holds_clients: Sender::new(false),
            serving: Sender::new(true),
            stop,
        })
    }

    /// Waits for work that can take any time, and fails as soon as the member stops.
    pub(super) async fn unless_stopped<T>(
        &self,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let mut stop = self.stop.subscribe();
        tokio::select! {
            biased;
            result = work => result,
            _ = stop.wait_for(|stop| *stop) => Err(error::STOPPED),
        }
    }

    /// Sets the audit log for all calls from now on. It cannot be replaced.
    pub fn audit(&self, audit: Audit) {
        let _ = self.pipeline.audit.set(audit);
        // The node keeps the observer, which must not keep the node in turn.
        let (slot, clock) = (Arc::downgrade(&self.pipeline.audit), RealClock::new());
        self.node.leases().observe_expiry(move |lease, keys, revision| {
            if let Some(audit) = slot.upgrade().as_deref().and_then(OnceLock::get) {
                audit.record_expiry(lease, keys, revision, clock.unix());
            }
        });
    }

    /// Turns on the quotas of prefixes, and returns them. They have no rules at first.
    pub fn enable_quotas(&self) -> &Quotas {
        self.quotas.get_or_init(|| Quotas::new(self.node.clone()))
    }

    /// Sets the tracer for all calls from now on. It cannot be replaced.
    pub fn trace(&self, tracer: Arc<Tracer>) {
        let _ = self.pipeline.tracer.set(tracer);
    }

    /// Sets the handler of `/console/`. It cannot be replaced.
    pub fn serve_console(&self, handler: ConsoleHandler) {
        let _ = self.router.console.set(handler);
    }

    /// Sets the handlers of the calls about backups. They cannot be replaced.
    pub fn serve_backups(&self, handlers: BackupHandlers) {
        let _ = self.backup_handlers.set(handlers);
    }

    /// Sets the function that returns the member's settings. It may block, and cannot be replaced.
    pub fn report_settings(&self, read: impl Fn() -> MemberSettings + Send + Sync + 'static) {
        let _ = self.settings.set(Box::new(read));
    }

    /// Lets the connections of clients wait for [`Services::announce`].
    pub fn hold_clients(&self) {
        self.holds_clients.send_replace(true);
    }

    /// Serves clients, and has the gRPC health service report that the member is ready.
    pub fn announce(&self) {
        self.holds_clients.send_replace(false);
        health::announce_serving(self);
    }

    /// Refuses a token, forwarded by another member, whose user may not change the membership.
    pub async fn require_admin_token(
        &self,
        token: Option<Bytes>,
    ) -> Result<(), pintle_node::Error> {
        self.authorizer.require_admin_token(token).await
    }
}

/// Returns an empty table, whose metric is in the registry.
fn client_certificates(registry: &Registry) -> ClientCertificates {
    let certificates = ClientCertificates::default();
    let (table, clock) = (certificates.clone(), RealClock::new());
    let count = move || table.count_expiring(clock.unix().as_secs().cast_signed()) as f64;
    let name = "pintle_tls_client_certificates_expiring";
    let help = "The number of certificates of clients that expire soon, or have expired.";
    register_metric(registry, PullingGauge::new(name, help, Box::new(count)));
    certificates
}

impl AsRef<Pipeline> for Services {
    fn as_ref(&self) -> &Pipeline {
        &self.pipeline
    }
}

impl GatewayHost for Services {
    fn error_format(&self) -> ErrorFormat {
        let cluster = self.node.versions().cluster().parse().ok();
        match pintle_state::may_have_members_older_than(cluster, Version::new(3, 6)) {
            true => ErrorFormat::Before3_6,
            false => ErrorFormat::Current,
        }
    }

    fn encode_blocking<T: Send + 'static>(
        &self,
        encode: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> BoxFuture<Result<T, Status>> {
        let node = self.node.clone();
        // A task of its own: a response body is not polled while its client does not read, and
        // would keep its permit for a blocking thread. Dropping the set cancels the task.
        let mut task = tokio::task::JoinSet::new();
        task.spawn(async move { node.run_blocking(encode).await? });
        Box::pin(async move {
            // The task only fails when the runtime shuts down.
            task.join_next().await.and_then(Result::ok).unwrap_or(Err(error::STOPPED))
        })
    }
}

impl Host for Services {
    fn table(&self) -> &Table<Self> {
        &self.table
    }

    fn list_readers(&self) -> Option<Arc<Semaphore>> {
        Some(Arc::clone(&self.list_readers))
    }

    fn fail_after_panic(&self, message: String) {
        self.node.fail_after_panic(message);
    }

    fn message_bytes(&self) -> usize {
        self.limits.message_bytes()
    }

    fn concurrent_streams(&self) -> u32 {
        self.limits.concurrent_streams
    }

    fn keepalive(&self) -> Keepalive {
        self.limits.keepalive
    }

    fn stop(&self) -> &Sender<bool> {
        &self.stop
    }

    fn holds_clients(&self) -> Option<Receiver<bool>> {
        Some(self.holds_clients.subscribe())
    }

    fn client_certificates(&self) -> Option<&ClientCertificates> {
        Some(&self.client_certificates)
    }

    fn stream_grace(&self) -> BoxFuture<()> {
        let node = self.node.clone();
        Box::pin(async move { node.status().stream_grace().await })
    }

    fn open_calls(&self) -> Option<&Arc<OpenCalls>> {
        Some(&self.pipeline.open_calls)
    }

    fn admit(
        &self,
        caller: &Caller,
        rpc: &Rpc<Self>,
        request: Option<&Bytes>,
    ) -> Result<(), Status> {
        if self.node.status().refuses_clients() && !rpc.is_served_by_learner(request) {
            // The Go client repeats a unary call elsewhere after `FailedPrecondition`, but a watch
            // only after `Unavailable`.
            return Err(match rpc.kind {
                Kind::Bidi(_) if self.node.status().wants_vote() => error::NOT_YET_PROMOTED,
                _ => error::NOT_FOR_LEARNERS,
            });
        }
        let label = if matches!(rpc.kind, Kind::Unary(_)) { "unary" } else { "stream" };
        self.client_metrics.count(label, caller.api_version.as_deref());
        if caller.require_leader && !self.node.status().expects_leader() {
            return Err(error::NO_LEADER);
        }
        Ok(())
    }

    fn slow_request_threshold(&self) -> Option<Duration> {
        self.node.slow_request_threshold()
    }

    fn has_fair_scheduling(&self) -> bool {
        self.limits.clients.fair_scheduling
    }

    fn memory_limit_bytes(&self) -> Option<usize> {
        self.limits.clients.member_bytes
    }

    fn open_account(&self) -> Option<Arc<Account>> {
        self.budget.as_ref().map(Budget::open_account)
    }

    fn leaderless(&self) -> BoxFuture<Status> {
        let node = self.node.clone();
        Box::pin(async move {
            node.status().leaderless().await;
            error::NO_LEADER
        })
    }

    fn moves_clients(&self) -> Option<Receiver<bool>> {
        Some(self.node.status().moves_clients())
    }

    fn run_thread(&self, runtime: &Arc<Runtime>, until: impl Future<Output = ()>) {
        self.node.run_with_steps(runtime, until);
    }

    fn answer(
        self: Arc<Self>,
        listener_kind: ListenerKind,
        request: Request,
    ) -> BoxFuture<Response<HttpBody>> {
        Box::pin(async move { ops::answer(&self.router, &self, listener_kind, request).await })
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt as _, Full};

    use super::*;
    use crate::auth::TestMember;

    async fn send(member: &TestMember, method: &str, path: &str) -> String {
        let request = http::Request::builder().method(method).uri(path).body(());
        let (parts, ()) = request.expect("a valid request").into_parts();
        let body = Full::new(Bytes::from("{}")).map_err(|never| match never {}).boxed_unsync();
        let request = Request::new(parts, body, None);
        let response = Arc::clone(&member.services).answer(ListenerKind::Http, request).await;
        let body = response.into_body().collect().await.expect("it cannot fail").to_bytes();
        String::from_utf8_lossy(&body).into_owned()
    }

    #[tokio::test]
    async fn each_member_has_its_own_metrics() {
        let members = [(TestMember::new().await, 1), (TestMember::new().await, 2)];
        for (member, calls) in members {
            for _ in 0..calls {
                send(&member, "GET", "/health").await;
                send(&member, "POST", "/v3/maintenance/status").await;
            }
            let page = send(&member, "GET", "/metrics").await;
            for start in [
                "etcd_server_health_success",
                "etcd_server_client_requests_total",
                "grpc_server_started_total{grpc_method=\"Status\"",
                "grpc_server_handling_seconds_count{grpc_method=\"Status\"",
            ] {
                let line = page.lines().find(|line| line.starts_with(start)).expect(start);
                assert!(line.ends_with(&format!(" {calls}")), "{line}");
            }
            assert_eq!(Arc::strong_count(&member.services), 1, "no call holds the services");
            member.stop();
        }
    }
}
