//! The member's configuration: typed values derived from the options.
//!
//! [`check`](check::check) validates the settings in etcd's order; [`MemberConfig::new`] then
//! converts them, replaces zeros that mean "default", and derives paths from the member's name.

pub mod auth;
mod auto_compaction;
mod backups;
pub mod check;
mod healing;
mod listeners;
pub(crate) mod max_cluster_version;
mod memory;
mod protections;
mod tls;

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use pintle_logging::Rotation;
use pintle_net::{InitialCluster, SocketOptions, Url};
use pintle_node::{CompactionOptions, RaftOptions, StorageOptions};

use crate::log_options::parse_rotation;
use crate::options::feature_gates::FeatureGates;
use crate::options::{Finding, Settings, Source};

pub use backups::Backups;
pub use healing::Healing;
pub use memory::MemoryBudget;
pub use tls::{DiscoveryTls, Tls};

/// Default of `--quota-backend-bytes`.
pub const DEFAULT_QUOTA_BYTES: i64 = 2 * 1024 * 1024 * 1024;
/// Minimum of `--raft-read-timeout` and `--raft-write-timeout`.
pub(crate) const RAFT_TIMEOUT_MIN: Duration = Duration::from_secs(5);
/// Minimum of `--watch-progress-notify-interval`.
pub(crate) const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Feature gate: dial other members from this member's advertised address.
pub const SET_MEMBER_LOCAL_ADDRESS: &str = "SetMemberLocalAddr";

/// All settings of a member.
#[derive(Debug, Clone)]
pub struct MemberConfig {
    pub name: String,
    pub data_dir: PathBuf,
    /// Directory of the WAL; `None` for the default inside the data directory.
    pub wal_dir: Option<PathBuf>,
    pub listen: Listen,
    pub tls: Tls,
    pub advertise: Advertise,
    pub bootstrap: BootstrapConfig,
    pub healing: Healing,
    pub backups: Backups,
    pub raft: RaftOptions,
    pub timeouts: PeerTimeouts,
    pub storage: StorageOptions,
    pub bootstrap_defrag_threshold_megabytes: u64,
    pub limits: Limits,
    pub keepalive: pintle_api::Keepalive,
    pub compaction: CompactionOptions,
    pub checks: PeriodicChecks,
    pub http: Http,
    pub auth: auth::Auth,
    /// Interval of progress notifications to watchers that requested them.
    pub watch_progress_notify_interval: Duration,
    /// Applying an entry that takes longer is logged.
    pub warning_apply_duration: Duration,
    /// A unary request that takes longer is logged.
    pub warning_unary_request_duration: Duration,
    /// Zero disables the log.
    pub slow_request_log_duration: Duration,
    /// `None` if distributed tracing is off.
    pub tracing: Option<TracingConfig>,
    pub feature_gates: FeatureGates,
    pub audit_log: Option<AuditLogConfig>,
    pub quota_file: Option<PathBuf>,
    /// Number of events of the v2 API that are kept for watchers.
    pub v2_history: u64,
    /// Whether the member keeps the CPU between requests on a busy machine.
    pub hold_cpu: bool,
    /// Lock the process's memory so that it is not swapped out.
    pub memory_mlock: bool,
    pub protections: pintle_node::Protections,
    pub client_limits: pintle_api::ClientLimits,
    pub memory: MemoryBudget,
}

/// Options of distributed tracing.
#[derive(Debug, Clone)]
pub struct TracingConfig {
    /// Address of the collector.
    pub address: String,
    pub service_name: String,
    /// May be empty.
    pub instance_id: String,
    /// Number of requests traced per million, if the client has not decided.
    pub sampling_rate: u32,
}

/// Options of the audit log.
#[derive(Debug, Clone)]
pub struct AuditLogConfig {
    pub path: PathBuf,
    pub methods: Vec<String>,
    pub prefixes: Vec<String>,
    pub rotation: Rotation,
}

/// URLs to listen on.
#[derive(Debug, Clone)]
pub struct Listen {
    pub peer: Vec<Url>,
    pub client: Vec<Url>,
    /// If not empty, the `client` URLs serve gRPC only.
    pub client_http: Vec<Url>,
    pub metrics: Vec<Url>,
    pub socket: SocketOptions,
}

/// URLs advertised to members and clients.
#[derive(Debug, Clone)]
pub struct Advertise {
    pub peer: Vec<Url>,
    pub client: Vec<Url>,
    /// Whether the detected host address has replaced `localhost` in a URL.
    pub uses_detected_host: bool,
}

/// Options for forming or joining a cluster. Ignored once the member has a WAL.
#[derive(Debug, Clone)]
pub struct BootstrapConfig {
    /// `name=url,name=url`.
    pub initial_cluster: String,
    pub state: ClusterState,
    pub token: String,
    /// Start a new cluster with this member and its existing data; requires a WAL.
    pub force_new_cluster: bool,
    /// The other initial members are known to have no data, and need not be asked. No option sets
    /// this.
    pub others_are_empty: bool,
    /// Set by `--discovery-srv`.
    pub srv: Option<SrvConfig>,
    pub discovery: DiscoveryConfig,
    /// Set by `--discovery`.
    pub v2_discovery: Option<V2DiscoveryConfig>,
}

/// Options of the discovery service at which members of a new cluster register.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiscoveryConfig {
    pub token: String,
    /// Empty if no discovery service is used.
    pub endpoints: Vec<String>,
    pub dial_timeout: Duration,
    pub request_timeout: Duration,
    pub keepalive_time: Duration,
    pub keepalive_timeout: Duration,
    /// `name` or `name:password`.
    pub user: String,
    pub password: String,
    pub tls: DiscoveryTls,
}

/// Options of a discovery service of the v2 API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct V2DiscoveryConfig {
    /// URL of the cluster's directory. It is also the token from which ids are derived.
    pub url: String,
    /// `--discovery-proxy`; may be empty.
    pub proxy: String,
}

impl Advertise {
    /// Returns the first advertised peer address that is reachable from other hosts.
    fn local_address(&self) -> Option<IpAddr> {
        let mut addresses = self.peer.iter().filter_map(|url| url.hostname().parse().ok());
        addresses.find(|address: &IpAddr| {
            let address = address.to_canonical();
            !address.is_loopback() && !address.is_unspecified()
        })
    }
}

impl DiscoveryConfig {
    pub(crate) fn is_enabled(&self) -> bool {
        !self.endpoints.is_empty()
    }
}

/// DNS domain and service name of SRV discovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SrvConfig {
    pub domain: String,
    /// Suffix of the service name, which distinguishes clusters of one domain; may be empty.
    pub name: String,
}

impl BootstrapConfig {
    /// Returns whether the members of a new cluster find each other through a discovery service.
    pub fn uses_discovery_service(&self) -> bool {
        self.discovery_token().is_some()
    }

    /// Returns the token of the cluster at the discovery service.
    pub fn discovery_token(&self) -> Option<&str> {
        match &self.v2_discovery {
            Some(discovery) => Some(&discovery.url),
            None => self.discovery.is_enabled().then_some(&self.discovery.token),
        }
    }

    /// Parses the initial members.
    pub fn members(&self) -> Result<InitialCluster, pintle_net::UrlError> {
        InitialCluster::parse(&self.initial_cluster)
    }
}

/// `--initial-cluster-state`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterState {
    New,
    Existing,
    /// Join the cluster of the initial members, or form it if all of them are empty.
    Auto,
}

impl ClusterState {
    pub fn as_str(self) -> &'static str {
        match self {
            ClusterState::New => "new",
            ClusterState::Existing => "existing",
            ClusterState::Auto => "auto",
        }
    }
}

/// Time limits between members.
#[derive(Debug, Clone)]
pub struct PeerTimeouts {
    pub election: Duration,
    pub read: Duration,
    pub write: Duration,
}

/// Limits of requests and members.
#[derive(Debug, Clone)]
pub struct Limits {
    pub max_txn_ops: u64,
    pub max_request_bytes: u64,
    pub max_concurrent_streams: u32,
    pub max_learners: i64,
}

/// Intervals of checks between members.
#[derive(Debug, Clone)]
pub struct PeriodicChecks {
    /// `None` disables the check.
    pub corrupt_check_time: Option<Duration>,
    pub compact_hash_check_time: Duration,
    pub downgrade_check_time: Duration,
}

/// Options of the HTTP endpoints.
#[derive(Debug, Clone)]
pub struct Http {
    pub enable_grpc_gateway: bool,
    /// `--metrics=extensive`.
    pub extensive_metrics: bool,
    /// Exposes substitutes for the metrics of the Go runtime.
    pub go_metrics: bool,
    pub pprof: bool,
    /// Serve the v2 API.
    pub v2: bool,
    /// Serve the web console.
    pub console: bool,
    pub console_allows_writes: bool,
    /// Allowed origins; `*` allows all.
    pub cors: Vec<String>,
    /// Whether `--cors` was given, even as `*`. The empty `cors:` of etcd's sample config file
    /// does not count.
    pub is_cors_explicit: bool,
    /// Allowed host names; `*` allows all.
    pub host_whitelist: Vec<String>,
}

impl MemberConfig {
    /// Converts checked settings. The remaining errors are those that etcd also finds after its
    /// checks.
    ///
    /// `host` is the detected address of this host, advertised if the member listens on all
    /// addresses.
    pub fn new(settings: &Settings, host: Option<IpAddr>) -> Result<MemberConfig, Finding> {
        let name = settings.text("name");
        let wal_dir = settings.path("wal-dir");
        let quota_file = settings.path("quota-file");
        let (listen, advertise) = (listen(settings), advertise(settings, host));
        let memory = MemoryBudget::new(settings, pintle_env::memory_limit());
        Ok(MemberConfig {
            data_dir: data_dir(settings),
            wal_dir: (!wal_dir.is_empty()).then(|| wal_dir.into()),
            listen,
            tls: tls::tls(settings),
            bootstrap: bootstrap(settings, &name, &advertise.peer),
            advertise,
            healing: healing::healing(settings),
            backups: backups::backups(settings).map_err(Finding::new)?,
            raft: raft(settings),
            timeouts: timeouts(settings),
            storage: storage(settings),
            bootstrap_defrag_threshold_megabytes: settings
                .uint("bootstrap-defrag-threshold-megabytes"),
            limits: limits(settings),
            keepalive: keepalive(settings),
            compaction: compaction(settings).map_err(Finding::new)?,
            checks: checks(settings),
            http: http(settings),
            auth: auth::Auth::new(settings),
            watch_progress_notify_interval: non_zero_or(
                settings.duration("watch-progress-notify-interval").to_std(),
                Duration::from_secs(600),
            )
            .max(PROGRESS_INTERVAL_MIN),
            warning_apply_duration: settings.duration("warning-apply-duration").to_std(),
            warning_unary_request_duration: non_zero_or(
                settings.duration("warning-unary-request-duration").to_std(),
                Duration::from_millis(300),
            ),
            tracing: tracing(settings),
            feature_gates: settings.gates("feature-gates"),
            slow_request_log_duration: settings.duration("slow-request-log-duration").to_std(),
            audit_log: audit_log(settings).map_err(Finding::new)?,
            quota_file: (!quota_file.is_empty()).then(|| quota_file.into()),
            v2_history: settings.uint("v2-history"),
            hold_cpu: settings.flag("hold-cpu"),
            memory_mlock: settings.flag("memory-mlock"),
            protections: protections::of_member(settings),
            client_limits: protections::client_limits(settings, &memory),
            memory,
            name,
        })
    }

    /// Returns the directory of snapshots, the db file and, by default, the WAL.
    pub fn member_dir(&self) -> PathBuf {
        self.data_dir.join(pintle_datadir::MEMBER)
    }

    /// Returns the address from which other members are dialled, if the feature gate is on and an
    /// advertised URL has a suitable address.
    pub fn member_local_address(&self) -> Option<IpAddr> {
        let is_enabled = self.feature_gates.enabled(SET_MEMBER_LOCAL_ADDRESS);
        is_enabled.then(|| self.advertise.local_address()).flatten()
    }

    /// Returns the WAL directory.
    pub fn wal_path(&self) -> PathBuf {
        pintle_datadir::MemberDir::of(&self.data_dir).wal_dir(self.wal_dir.as_deref())
    }
}

/// Returns the data directory; the default is `NAME.etcd`.
pub fn data_dir(settings: &Settings) -> PathBuf {
    match settings.path("data-dir") {
        directory if directory.is_empty() => format!("{}.etcd", settings.text("name")).into(),
        directory => directory.into(),
    }
}

/// Returns `value`, or `default` if `value` is zero.
fn non_zero_or<T: Default + PartialEq>(value: T, default: T) -> T {
    if value == T::default() { default } else { value }
}

fn listen(settings: &Settings) -> Listen {
    Listen {
        peer: settings.urls("listen-peer-urls"),
        client: settings.urls("listen-client-urls"),
        client_http: settings.urls("listen-client-http-urls"),
        metrics: settings.urls("listen-metrics-urls"),
        socket: SocketOptions {
            reuse_port: settings.flag("socket-reuse-port"),
            reuse_address: settings.flag("socket-reuse-address"),
        },
    }
}

fn advertise(settings: &Settings, host: Option<IpAddr>) -> Advertise {
    let mut peer = settings.urls("initial-advertise-peer-urls");
    let mut client = advertised_client_urls(settings);
    let mut uses_detected_host = false;
    if let Some(host) = host {
        let defaults = Settings::defaults();
        let default_urls = |name| defaults.urls(name);
        if peer == default_urls("initial-advertise-peer-urls") {
            uses_detected_host |=
                replace_localhost(&mut peer, &settings.urls("listen-peer-urls"), host);
        }
        if client == default_urls("advertise-client-urls") {
            uses_detected_host |=
                replace_localhost(&mut client, &settings.urls("listen-client-urls"), host);
        }
    }
    Advertise { peer, client, uses_detected_host }
}

/// Replaces `localhost` with the detected host if the member listens on all IPv4 addresses.
fn replace_localhost(advertised: &mut [Url], listened: &[Url], host: IpAddr) -> bool {
    let (Some(advertised), Some(listened)) = (advertised.first_mut(), listened.first()) else {
        return false;
    };
    if listened.hostname() != "0.0.0.0" {
        return false;
    }
    match advertised.with_host_port(&host.to_string(), listened.port()) {
        Ok(url) => *advertised = url,
        Err(_) => return false,
    }
    true
}

/// Returns the advertised client URLs. If `--listen-client-urls` is set by flag or variable, the
/// default does not apply, because it would be wrong. As in etcd, it does apply with a config file.
pub(crate) fn advertised_client_urls(settings: &Settings) -> Vec<Url> {
    let by_hand =
        matches!(settings.source("listen-client-urls"), Source::Flag | Source::Environment);
    if by_hand && settings.source("advertise-client-urls") == Source::Default {
        return Vec::new();
    }
    settings.urls("advertise-client-urls")
}

/// Returns `--initial-cluster`. Its default does not apply if a discovery option is set.
pub fn initial_cluster(settings: &Settings) -> String {
    let discovery = !settings.text("discovery-srv").is_empty()
        || !settings.text("discovery-srv-name").is_empty()
        || !settings.text("discovery").is_empty()
        || !settings.list("discovery-endpoints").is_empty();
    let given = settings.text("initial-cluster");
    if discovery && settings.source("initial-cluster") == Source::Default {
        return String::new();
    }
    given
}

fn bootstrap(settings: &Settings, name: &str, urls: &[Url]) -> BootstrapConfig {
    let mut initial_cluster = initial_cluster(settings);
    // As in etcd, setting the default explicitly is the same as not setting the option.
    let default = Settings::defaults().text("initial-cluster");
    if name != "default" && initial_cluster == default {
        let name = if name.is_empty() { "default" } else { name };
        let pairs: Vec<_> = urls.iter().map(|url| format!("{name}={url}")).collect();
        initial_cluster = pairs.join(",");
    }
    let state = match settings.text("initial-cluster-state").as_str() {
        "existing" => ClusterState::Existing,
        "auto" => ClusterState::Auto,
        _ => ClusterState::New,
    };
    BootstrapConfig {
        initial_cluster,
        state,
        token: settings.text("initial-cluster-token"),
        force_new_cluster: settings.flag("force-new-cluster"),
        others_are_empty: false,
        srv: srv(settings),
        discovery: discovery(settings),
        v2_discovery: v2_discovery(settings),
    }
}

fn discovery(settings: &Settings) -> DiscoveryConfig {
    let time = |name| settings.duration(name).to_std();
    DiscoveryConfig {
        token: settings.text("discovery-token"),
        endpoints: settings.list("discovery-endpoints"),
        dial_timeout: time("discovery-dial-timeout"),
        request_timeout: time("discovery-request-timeout"),
        keepalive_time: time("discovery-keepalive-time"),
        keepalive_timeout: time("discovery-keepalive-timeout"),
        user: settings.text("discovery-user"),
        password: settings.text("discovery-password"),
        tls: tls::discovery(settings),
    }
}

fn v2_discovery(settings: &Settings) -> Option<V2DiscoveryConfig> {
    let (url, proxy) = (settings.text("discovery"), settings.text("discovery-proxy"));
    (!url.is_empty()).then_some(V2DiscoveryConfig { url, proxy })
}

fn srv(settings: &Settings) -> Option<SrvConfig> {
    let (domain, name) = (settings.text("discovery-srv"), settings.text("discovery-srv-name"));
    (!domain.is_empty()).then_some(SrvConfig { domain, name })
}

fn raft(settings: &Settings) -> RaftOptions {
    let tick_ms = settings.uint("heartbeat-interval");
    RaftOptions {
        tick: Duration::from_millis(tick_ms),
        election_ticks: (settings.uint("election-timeout") / tick_ms.max(1))
            .try_into()
            .unwrap_or(u32::MAX),
        initial_election_tick_advance: settings.flag("initial-election-tick-advance"),
        pre_vote: settings.flag("pre-vote"),
        leader_priority: settings.int("leader-priority"),
        max_cluster_version: max_cluster_version::read(settings),
        strict_reconfig_check: settings.flag("strict-reconfig-check"),
        snapshot_count: non_zero_or(settings.uint("snapshot-count"), 10_000),
        catchup_entries: non_zero_or(settings.uint("snapshot-catchup-entries"), 5_000),
        catch_up_log_bytes: settings.int("catch-up-log-bytes").try_into().ok(),
        max_snapshots: settings.uint("max-snapshots").try_into().unwrap_or(usize::MAX),
        max_wals: settings.uint("max-wals").try_into().unwrap_or(usize::MAX),
    }
}

fn timeouts(settings: &Settings) -> PeerTimeouts {
    PeerTimeouts {
        election: Duration::from_millis(settings.uint("election-timeout")),
        read: settings.duration("raft-read-timeout").to_std().max(RAFT_TIMEOUT_MIN),
        write: settings.duration("raft-write-timeout").to_std().max(RAFT_TIMEOUT_MIN),
    }
}

fn storage(settings: &Settings) -> StorageOptions {
    StorageOptions {
        quota_bytes: match settings.int("quota-backend-bytes") {
            // 0 is reported to clients as the default quota.
            DEFAULT_QUOTA_BYTES => 0,
            bytes => bytes.max(-1),
        },
        disarm_when_space: settings.flag("alarm-auto-disarm"),
        batch_interval: non_zero_or(
            settings.duration("backend-batch-interval").to_std(),
            Duration::from_millis(100),
        ),
        batch_limit: non_zero_or(
            usize::try_from(settings.int("backend-batch-limit")).unwrap_or(0),
            10_000,
        ),
        defers_commits: settings.duration("backend-batch-interval").to_std().is_zero()
            && settings.int("backend-batch-limit") == 0,
        no_fsync: settings.flag("unsafe-no-fsync"),
    }
}

fn limits(settings: &Settings) -> Limits {
    let streams = settings.uint("max-concurrent-streams");
    Limits {
        max_txn_ops: settings.uint("max-txn-ops"),
        max_request_bytes: settings.uint("max-request-bytes"),
        max_concurrent_streams: u32::try_from(streams).unwrap_or(u32::MAX),
        max_learners: settings.int("max-learners"),
    }
}

fn keepalive(settings: &Settings) -> pintle_api::Keepalive {
    let time = |name| settings.duration(name).to_std();
    pintle_api::Keepalive {
        min_time: time("grpc-keepalive-min-time"),
        interval: time("grpc-keepalive-interval"),
        timeout: time("grpc-keepalive-timeout"),
    }
}

fn compaction(settings: &Settings) -> Result<CompactionOptions, String> {
    let (mode, retention) =
        (settings.text("auto-compaction-mode"), settings.text("auto-compaction-retention"));
    let limit = usize::try_from(settings.int("compaction-batch-limit")).unwrap_or(0);
    Ok(CompactionOptions {
        auto: auto_compaction::parse(&mode, &retention)?,
        batch_limit: non_zero_or(limit, 1_000),
        scan: compaction_scan(settings)?,
        pause: non_zero_or(
            settings.duration("compaction-sleep-interval").to_std(),
            Duration::from_millis(10),
        ),
    })
}

fn checks(settings: &Settings) -> PeriodicChecks {
    let corrupt = settings.duration("corrupt-check-time").to_std();
    PeriodicChecks {
        corrupt_check_time: (!corrupt.is_zero()).then_some(corrupt),
        compact_hash_check_time: settings.duration("compact-hash-check-time").to_std(),
        downgrade_check_time: settings.duration("downgrade-check-time").to_std(),
    }
}

fn audit_log(settings: &Settings) -> Result<Option<AuditLogConfig>, String> {
    let path = settings.path("audit-log");
    if path.is_empty() {
        return Ok(None);
    }
    Ok(Some(AuditLogConfig {
        path: path.into(),
        methods: audit_methods(settings),
        prefixes: settings.list("audit-log-prefixes"),
        rotation: parse_rotation(&settings.text("audit-log-rotation-json"))?,
    }))
}

fn audit_methods(settings: &Settings) -> Vec<String> {
    let given = settings.list("audit-log-methods");
    given.iter().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect()
}

fn tracing(settings: &Settings) -> Option<TracingConfig> {
    settings.flag("enable-distributed-tracing").then(|| TracingConfig {
        address: settings.text("distributed-tracing-address"),
        service_name: settings.text("distributed-tracing-service-name"),
        instance_id: settings.text("distributed-tracing-instance-id"),
        sampling_rate: u32::try_from(settings.int("distributed-tracing-sampling-rate"))
            .unwrap_or(0),
    })
}

fn compaction_scan(settings: &Settings) -> Result<Option<bool>, String> {
    match settings.text("compaction-scan").as_str() {
        "auto" => Ok(None),
        "always" => Ok(Some(true)),
        "never" => Ok(Some(false)),
        other => Err(format!("--compaction-scan is {other:?}: set it to auto, always or never")),
    }
}

fn http(settings: &Settings) -> Http {
    Http {
        enable_grpc_gateway: settings.flag("enable-grpc-gateway"),
        extensive_metrics: settings.text("metrics") == "extensive",
        go_metrics: settings.flag("go-metrics"),
        pprof: settings.flag("enable-pprof"),
        v2: settings.flag("enable-v2"),
        console: settings.flag("enable-console"),
        console_allows_writes: settings.flag("console-allow-writes"),
        cors: settings.list("cors"),
        is_cors_explicit: settings.source("cors") != Source::Default,
        host_whitelist: settings.list("host-whitelist"),
    }
}

#[cfg(test)]
mod tests;
