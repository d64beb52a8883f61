//! Starts the parts of a member, serves until it has to stop, and stops them in order.

use std::sync::Arc;
use std::time::Duration;

use api::{Access, Server, Services};
use config::MemberConfig;
use env::{RealClock, RealDisk};
use logging::{LogLine, Logger};
use net::{LocalAddress, Url};
use node::{Bootstrap, Environment, Fatal, Running};
use server::audit_log;
use server::listeners::{MemberListeners, url_strings};
use server::span_exporter;

use crate::run::ExitReason;
use crate::signals::Signals;
use crate::systemd;

/// Longest time for calls in progress to finish when the member stops, in addition to two election
/// timeouts.
const STOP_GRACE: Duration = Duration::from_secs(5);
/// Longest time to send finished responses after the member has failed.
const RESPONSE_FLUSH_TIMEOUT: Duration = Duration::from_millis(200);

/// Runs a member until it stops.
pub(crate) fn run(
    config: &MemberConfig,
    logger: &Logger,
    mut listeners: MemberListeners,
    dialer: peer::Dialer,
    bootstrap: Option<Bootstrap>,
) -> Result<ExitReason, anyhow::Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let environment = Environment { disk: Arc::new(RealDisk), clock: Arc::new(RealClock::new()) };
    let auth = api::Auth::new(
        config.auth.token_options()?,
        config.auth.bcrypt_cost,
        config.auth.client_cert_auth,
    )?;
    let running = Running::start(environment, node_options(config, bootstrap))?;
    log_listen_urls(config, logger, running.node().header().member_id);
    let services = Services::new(running.node().clone(), limits(config), access(config), auth);
    running.node().set_slow_request_threshold(config.extensions.slow_request_log_duration);
    let audit_log = audit_log::start(config, &services)?;
    let span_exporter = span_exporter::start(config, logger, &services)?;
    let election = Duration::from_millis(config.raft.election_timeout_ms);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let server = Server::start(&services, cores)?;
    let transport =
        peer::Transport::start(running.node().clone(), peer_identity(config, &running, dialer))?;
    running.connect(transport.clone());
    let peers = peer::Server::new(&transport, Arc::new(AdminAuthorizer(Arc::clone(&services))));
    let defrag_threshold = config.storage.bootstrap_defrag_threshold_megabytes;
    let (peer_addresses, exit_reason) =
        match listeners.serve_peers_and_metrics(config, logger, &server, &peers) {
            Ok(addresses) => (
                addresses,
                runtime.block_on(serve(
                    logger,
                    &running,
                    &services,
                    &server,
                    &mut listeners,
                    defrag_threshold,
                )),
            ),
            Err(error) => (Vec::new(), Err(error)),
        };
    with_member_urls(config, logger.info("closing etcd server")).send();
    if matches!(exit_reason, Ok(ExitReason::Signal(_))) {
        runtime.block_on(running.transfer_leadership());
    }
    log_for_each_address(logger, "stopping serving peer traffic", &peer_addresses);
    server.stop(match exit_reason {
        Ok(ExitReason::Signal(_)) => STOP_GRACE + election * 2,
        // Responses that are complete may still be sent; no other call will finish.
        _ => RESPONSE_FLUSH_TIMEOUT,
    });
    transport.stop();
    log_for_each_address(logger, "stopped serving peer traffic", &peer_addresses);
    drop(services);
    drop((audit_log, span_exporter));
    let stopped = running.stop();
    with_member_urls(config, logger.info("closed etcd server")).send();
    let exit_reason = exit_reason?;
    // A failed member cannot stop in order, so this error says nothing new.
    if !matches!(exit_reason, ExitReason::MemberFailed(_) | ExitReason::Removed) {
        stopped?;
    }
    Ok(exit_reason)
}

/// Checks the tokens of requests that other members forward for a user.
struct AdminAuthorizer(Arc<Services>);

impl peer::Authorizer for AdminAuthorizer {
    fn authorize_admin(&self, token: Option<bytes::Bytes>) -> peer::AuthorizationFuture {
        let services = Arc::clone(&self.0);
        Box::pin(async move { services.require_admin_token(token).await })
    }
}

/// Returns this member's identity towards other members.
fn peer_identity(config: &MemberConfig, running: &Running, dialer: peer::Dialer) -> peer::Identity {
    let node = running.node();
    let election = Duration::from_millis(config.raft.election_timeout_ms);
    peer::Identity {
        member_id: node.member_id(),
        cluster_id: node.cluster_id(),
        urls: url_strings(&config.advertise.peer).into_iter().map(str::to_owned).collect(),
        dial_timeout: Duration::from_secs(1) + election,
        request_timeout: STOP_GRACE + election * 2,
        dialer,
        read_timeout: config.raft.read_timeout,
        write_timeout: config.raft.write_timeout,
    }
}

fn log_listen_urls(config: &MemberConfig, logger: &Logger, member_id: u64) {
    logger
        .info("now serving peer/client/metrics")
        .text("local-member-id", format!("{member_id:x}"))
        .list("initial-advertise-peer-urls", url_strings(&config.advertise.peer))
        .list("listen-peer-urls", url_strings(&config.listen.peer))
        .list("advertise-client-urls", url_strings(&config.advertise.client))
        .list("listen-client-urls", url_strings(&config.listen.client))
        .list("listen-metrics-urls", url_strings(&config.listen.metrics))
        .send();
}

/// Adds the member's name and URLs to a log line.
fn with_member_urls<'a>(config: &MemberConfig, line: LogLine<'a>) -> LogLine<'a> {
    line.text("name", &config.name)
        .text("data-dir", config.data_dir.display().to_string())
        .list("advertise-peer-urls", url_strings(&config.advertise.peer))
        .list("advertise-client-urls", url_strings(&config.advertise.client))
}

fn log_for_each_address(logger: &Logger, message: &str, addresses: &[LocalAddress]) {
    for address in addresses {
        logger.info(message).text("address", address.to_string()).send();
    }
}

async fn serve(
    logger: &Logger,
    running: &Running,
    services: &Services,
    server: &Server,
    listeners: &mut MemberListeners,
    defrag_threshold: u64,
) -> Result<ExitReason, anyhow::Error> {
    let mut signals = Signals::listen()?;
    let mut failure = running.failure();
    let failed = async {
        let failure = failure.wait_for(Option::is_some).await;
        failure.ok().and_then(|failure| failure.clone())
    };
    let ready = async {
        running.node().defragment_at_start(defrag_threshold).await?;
        running.check_corruption_at_start().await?;
        running.publish().await?;
        services.announce();
        listeners.serve_clients(logger, server)?;
        systemd::notify_ready(logger);
        running.watch().await;
        Ok(())
    };
    tokio::select! {
        signal = signals.wait(logger) => Ok(ExitReason::Signal(signal)),
        Some(failure) = failed => Ok(match matches!(*failure, Fatal::Removed) {
            true => ExitReason::Removed,
            false => ExitReason::MemberFailed(failure),
        }),
        Err(error) = ready => Err(error),
    }
}

fn limits(config: &MemberConfig) -> api::Limits {
    api::Limits {
        request_bytes: to_usize(config.limits.max_request_bytes),
        txn_ops: to_usize(config.limits.max_txn_ops),
        concurrent_streams: config.limits.max_concurrent_streams,
        watch_progress_interval: config.watch_progress_notify_interval,
        warning_unary_duration: config.warning_unary_request_duration,
        extensive_metrics: config.http.extensive_metrics,
        go_metrics: config.extensions.go_metrics,
        pprof: config.http.pprof,
        v2: config.http.v2,
        stop_serving_on_defrag: config.feature_gates.enabled("StopGRPCServiceOnDefrag"),
        keepalive: config.keepalive,
    }
}

fn access(config: &MemberConfig) -> Access {
    Access {
        hosts: config.http.host_whitelist.clone(),
        origins: config.http.cors.clone(),
        gateway: config.http.enable_grpc_gateway,
    }
}

fn node_options(config: &MemberConfig, bootstrap: Option<Bootstrap>) -> node::Options {
    let url_strings =
        |urls: &[Url]| -> Vec<String> { urls.iter().map(|url| url.as_str().to_owned()).collect() };
    node::Options {
        name: config.name.clone(),
        data_dir: config.data_dir.clone(),
        wal_dir: config.wal_dir.clone(),
        client_urls: url_strings(&config.advertise.client),
        bootstrap,
        force_new_cluster: config.bootstrap.force_new_cluster,
        tick: Duration::from_millis(config.raft.heartbeat_interval_ms),
        election_ticks: u32::try_from(config.raft.election_ticks()).unwrap_or(u32::MAX),
        pre_vote: config.raft.pre_vote,
        catchup_entries: config.raft.snapshot_catchup_entries,
        strict_reconfig_check: config.raft.strict_reconfig_check,
        snapshot_count: config.raft.snapshot_count,
        max_snapshots: to_usize(config.raft.max_snapshots),
        max_wals: to_usize(config.raft.max_wals),
        quota_bytes: quota(config),
        batch_interval: config.storage.batch_interval,
        batch_limit: to_usize(config.storage.batch_limit),
        request_bytes: to_usize(config.limits.max_request_bytes),
        max_learners: usize::try_from(config.limits.max_learners).unwrap_or_default(),
        auto_compaction: auto_compaction(config.compaction.auto),
        compaction_batch: to_usize(config.compaction.batch_limit),
        compaction_pause: config.compaction.sleep_interval,
        corrupt_check_interval: config.checks.corrupt_check_time,
        compact_hash_check_interval: config
            .feature_gates
            .enabled("CompactHashCheck")
            .then_some(config.checks.compact_hash_check_time),
        downgrade_check_interval: config.checks.downgrade_check_time,
        lease_checkpoint_interval: node::Options::LEASE_CHECKPOINT_INTERVAL,
        initial_corrupt_check: config.feature_gates.enabled("InitialCorruptCheck"),
        initial_election_tick_advance: config.raft.initial_election_tick_advance,
        warning_apply_duration: config.warning_apply_duration,
        features: features(config),
        no_fsync: config.storage.unsafe_no_fsync,
        value_budget_bytes: to_usize(config.extensions.value_memory_bytes),
        // Only history is read through this cache: the newest values have their own memory.
        page_cache_bytes: to_usize(config.extensions.page_cache_bytes),
        recent_events_bytes: to_usize(config.extensions.recent_events_bytes),
        enable_v2: config.http.v2,
        v2_history_len: to_usize(config.extensions.v2_history),
        disarm_when_space: config.extensions.alarm_auto_disarm,
        simple_token_ttl: config.auth.simple_token_ttl(),
    }
}

fn features(config: &MemberConfig) -> Vec<node::Feature> {
    let gates = config.feature_gates.all();
    gates.map(|(name, stage, enabled)| node::Feature { name, stage, enabled }).collect()
}

fn quota(config: &MemberConfig) -> i64 {
    match config.storage.quota_bytes {
        // 0 is reported to clients as the default quota.
        Some(config::DEFAULT_QUOTA_BYTES) => 0,
        Some(bytes) => i64::try_from(bytes).unwrap_or(i64::MAX),
        None => -1,
    }
}

fn auto_compaction(setting: config::AutoCompaction) -> node::AutoCompaction {
    match setting {
        config::AutoCompaction::Off => node::AutoCompaction::Off,
        config::AutoCompaction::Periodic(period) => node::AutoCompaction::Periodic(period),
        config::AutoCompaction::Revisions(count) => node::AutoCompaction::Revision(count),
    }
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}
