//! Starts the parts of a member, serves until it has to stop, and stops them in order.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use pintle_api::{Server, Services};
use pintle_config::{ClusterState, MemberConfig};
use pintle_env::{RealClock, RealDisk};
use pintle_goformat::json_list;
use pintle_net::LocalAddress;
use pintle_node::{Environment, Fatal, Node, Running};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::backups::Backups;
use crate::error::as_kind;
use crate::failure_log::log_start_failure;
use crate::healing::Healer;
use crate::listeners::url_strings;
use crate::part_options::{access, limits, node_options};
use crate::start::BoundMember;
use crate::{
    Error, StopReason, audit_log, bootstrap, certificates, metrics, reported_settings,
    span_exporter,
};

/// Longest time for calls in progress to finish when the member stops, in addition to two election
/// timeouts.
const STOP_GRACE: Duration = Duration::from_secs(5);
/// Longest time to send finished responses after the member has failed or was dropped.
const RESPONSE_FLUSH_TIMEOUT: Duration = Duration::from_millis(200);
/// The most threads for the blocking work of periodic tasks, backups and the console. It is more
/// than they can occupy during a stall of the disk, when one must be left to take over a runtime.
const BLOCKING_THREADS: usize = 64;

/// The phases of a member, in their order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Phase {
    /// It looks for its cluster, and reads its files.
    Opening,
    /// It serves other members, and waits for a quorum.
    Joining,
    /// It serves clients.
    Ready,
    /// It has released everything.
    Stopped(StopReason),
}

impl Phase {
    /// Returns the reason of the stop, given that this was the last phase.
    pub(crate) fn stop_reason(&self) -> StopReason {
        match self {
            Self::Stopped(reason) => reason.clone(),
            _ => StopReason::Failed(Error::panicked()),
        }
    }
}

/// The channels to the [`Member`](crate::Member) that owns the thread.
pub(crate) struct Owner {
    pub(crate) phase: watch::Sender<Phase>,
    /// Changes when the member has to stop. Its value says whether calls may finish first.
    pub(crate) stop: watch::Receiver<bool>,
}

/// Runs a member on this thread until it stops. Logs the reason if that is a failure.
pub(crate) fn run(member: BoundMember, mut owner: Owner) {
    let reason = find_cluster_and_run(member, &mut owner).unwrap_or_else(|error| {
        log_start_failure(&error);
        StopReason::Failed(error)
    });
    owner.phase.send_replace(Phase::Stopped(reason));
}

/// Returns a failure as a reason if it has been logged, and otherwise as an error.
fn find_cluster_and_run(mut member: BoundMember, owner: &mut Owner) -> Result<StopReason, Error> {
    let pool = pintle_env::BlockingPool::new(BLOCKING_THREADS).map_err(as_kind(Error::Internal))?;
    pool.use_on_this_thread();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(as_kind(Error::Internal))?;
    runtime.spawn(certificates::watch(member.config.tls.files().clone()));
    let mut healer = Healer::new(&member, &environment()).map_err(as_kind(Error::Config))?;
    loop {
        let found = runtime.block_on(async {
            tokio::select! {
                found = member.find_cluster(healer.as_mut()) => found,
                _ = owner.stop.changed() => Err(StopReason::Requested),
            }
        });
        let (dialer, bootstrap) = match found {
            Ok(found) => found,
            Err(reason) => return Ok(reason),
        };
        let auth = auth(&member.config).map_err(as_kind(Error::Config))?;
        match Running::start(environment(), node_options(&member, bootstrap)) {
            Ok(running) => {
                let parts = Parts { running, dialer, auth };
                let mut end = run_parts(&runtime, &mut member, parts, healer.as_mut(), owner)?;
                if end == End::Stop(StopReason::Removed)
                    && healer.as_mut().is_some_and(Healer::asks_after_removal)
                {
                    end = End::Rejoin;
                }
                match end {
                    End::Stop(reason) => return Ok(reason),
                    End::Rejoin => owner.phase.send_replace(Phase::Opening),
                };
                healer.iter_mut().for_each(Healer::leave_waiting_room);
                // The tasks of the runtime that served the old sockets end when it runs.
                runtime.block_on(tokio::task::yield_now());
                let bound = member.listeners.bind_again(&member.config);
                bound.map_err(as_kind(Error::Listen))?;
            }
            Err(fatal) if healer.as_mut().is_some_and(|healer| healer.heals(&fatal)) => {}
            Err(fatal) => return Err(Error::from_fatal(&fatal)),
        }
    }
}

fn environment() -> Environment {
    Environment { disk: Arc::new(RealDisk), clock: Arc::new(RealClock::new()) }
}

/// A member that has opened its files, with what its servers need.
struct Parts {
    running: Running,
    dialer: pintle_peer::Dialer,
    auth: pintle_api::Auth,
}

/// The reason why the parts of a member stop.
#[derive(Debug, PartialEq, Eq)]
enum End {
    Stop(StopReason),
    /// It has lost data, and starts again with another id.
    Rejoin,
}

fn run_parts(
    runtime: &Runtime,
    member: &mut BoundMember,
    Parts { running, dialer, auth }: Parts,
    mut healer: Option<&mut Healer>,
    owner: &mut Owner,
) -> Result<End, Error> {
    owner.phase.send_replace(Phase::Joining);
    let services = services(member, running.node(), auth);
    let BoundMember { config, listeners, program, .. } = member;
    let audit_log = audit_log::start(config, &services).map_err(as_kind(Error::Config))?;
    let spans = span_exporter::start(config, &services).map_err(as_kind(Error::Config))?;
    #[cfg(feature = "console")]
    crate::console_thread::start(config, &services).map_err(as_kind(Error::Config))?;
    let backups = Backups::start(config, running.node(), &services, program.as_ref());
    let backups = backups.map_err(as_kind(Error::Config))?;
    let server =
        Server::start(&services, pintle_env::pool_threads()).map_err(as_kind(Error::Internal))?;
    if config.healing.metrics_only_while_waiting {
        listeners.close_metrics();
    }
    let probes = (!config.listen.metrics.is_empty()).then(|| Server::start_for_probes(&services));
    let probes = probes.transpose().map_err(as_kind(Error::Internal))?;
    let transport = pintle_peer::Transport::start(
        running.node().clone(),
        peer_identity(config, &running, dialer.clone()),
    )
    .map_err(as_kind(Error::Internal))?;
    running.connect(transport.clone());
    let peers =
        pintle_peer::Server::new(&transport, Arc::new(AdminAuthorizer(Arc::clone(&services))));
    let opened = listeners.serve_peers_and_metrics(probes.as_ref().unwrap_or(&server), &peers);
    let (peer_addresses, reason) = match opened {
        Ok(addresses) => {
            let healer = healer.as_deref_mut().map(|healer| (healer, &dialer));
            let serve =
                || runtime.block_on(serve(member, &running, &services, &server, healer, owner));
            (addresses, catch_unwind(AssertUnwindSafe(serve)).unwrap_or(Err(Error::panicked())))
        }
        Err(error) => (Vec::new(), Err(as_kind(Error::Listen)(error))),
    };

    let BoundMember { config, .. } = member;
    log_member(config, "closing etcd server");
    let is_requested = reason == Ok(End::Stop(StopReason::Requested));
    if is_requested {
        runtime.block_on(running.transfer_leadership());
    }
    log_for_each_address("stopping serving peer traffic", &peer_addresses);
    server.stop(match is_requested && *owner.stop.borrow() {
        true => STOP_GRACE + config.timeouts.election * 2,
        // Responses that are complete may still be sent; no other call will finish.
        false => RESPONSE_FLUSH_TIMEOUT,
    });
    drop((backups, probes));
    transport.stop();
    log_for_each_address("stopped serving peer traffic", &peer_addresses);
    drop((peers, services, audit_log, spans));
    let end = stop_node(running, reason, healer);
    log_member(config, "closed etcd server");
    if let Ok(End::Stop(StopReason::Failed(error))) = &end {
        tracing::error!(fatal = true, %error, "member failed");
    }
    end
}

/// Creates the services of a member. Its clients wait until it is ready.
fn services(member: &BoundMember, node: &Node, auth: pintle_api::Auth) -> Arc<Services> {
    let BoundMember { config, .. } = member;
    log_listen_urls(config, node.header().member_id);
    let services = Services::new(node.clone(), limits(config), access(config), auth);
    services.hold_clients();
    reported_settings::serve(member, &services);
    metrics::register(node.metrics_registry(), config);
    node.set_slow_request_threshold(config.slow_request_log_duration);
    services
}

/// Closes the files of a member whose servers have stopped. Returns the final reason.
fn stop_node(
    running: Running,
    end: Result<End, Error>,
    mut healer: Option<&mut Healer>,
) -> Result<End, Error> {
    let failure = running.failure();
    // A panic may have poisoned the lock of the members.
    if !matches!(failure.borrow().as_deref(), Some(pintle_node::Fatal::Panic(_))) {
        healer.iter_mut().for_each(|healer| healer.remember_members(running.node()));
    }
    let stopped = running.stop();
    let failure = failure.borrow().clone();
    match (end, failure) {
        // A failed member cannot stop in order, so only here the error says something new.
        (Ok(End::Stop(StopReason::Requested)), _) => {
            stopped.map(|()| End::Stop(StopReason::Requested)).map_err(|it| Error::from_fatal(&it))
        }
        (_, Some(failure)) if healer.is_some_and(|healer| healer.heals(&failure)) => {
            Ok(End::Rejoin)
        }
        // A step of the start may have failed for a failure of the member that was not yet known.
        (Err(_), Some(failure)) => Ok(End::Stop(stop_reason(&failure))),
        (end, _) => end,
    }
}

/// Makes the member ready, and runs its periodic tasks until it has to stop.
async fn serve(
    BoundMember { config, listeners, quota_file, .. }: &mut BoundMember,
    running: &Running,
    services: &Services,
    server: &Server,
    healer: Option<(&mut Healer, &pintle_peer::Dialer)>,
    Owner { phase, stop }: &mut Owner,
) -> Result<End, Error> {
    let mut failure = running.failure();
    let failed = async {
        let failure = failure.wait_for(Option::is_some).await;
        failure.ok().and_then(|failure| failure.clone())
    };
    let quotas = async {
        if let Some(file) = quota_file {
            file.watch(services).await
        }
        std::future::pending::<!>().await
    };
    let ready = async {
        if !healer.as_ref().is_some_and(|(healer, _)| healer.has_waiting_room()) {
            listeners.open_clients(server).map_err(as_kind(Error::Listen))?;
        }
        join(config, running).await?;
        let mut serve_clients = || {
            services.announce();
            listeners.serve_clients(server).map_err(as_kind(Error::Listen))?;
            #[cfg(feature = "console")]
            crate::console_thread::log_addresses(config, &listeners.urls);
            Ok(())
        };
        let serving = async {
            let Some((healer, dialer)) = healer else {
                serve_clients()?;
                phase.send_replace(Phase::Ready);
                return std::future::pending().await;
            };
            healer.serve_and_settle(config, dialer, running.node(), serve_clients).await?;
            phase.send_replace(Phase::Ready);
            healer.watch(config, dialer, running.node()).await
        };
        tokio::select! {
            biased;
            result = serving => result,
            never = warn_of_founder_options(config, running) => match never {},
            () = running.watch() => Ok(End::Stop(StopReason::Requested)),
        }
    };
    tokio::select! {
        biased;
        Some(failure) = failed => Ok(End::Stop(stop_reason(&failure))),
        _ = stop.changed() => Ok(End::Stop(StopReason::Requested)),
        // Before `ready`, so that the rules apply to the first client.
        never = quotas => match never {},
        never = check_peer_urls(config, running.node()) => match never {},
        end = ready => end,
        () = running.watch_disk() => Ok(End::Stop(StopReason::Requested)),
    }
}

/// Takes the steps of a member before it serves clients.
async fn join(config: &MemberConfig, running: &Running) -> Result<(), Error> {
    let threshold = config.bootstrap_defrag_threshold_megabytes;
    let defragmented = running.node().maintenance().defragment_at_start(threshold).await;
    defragmented.map_err(as_kind(Error::Storage))?;
    running.check_corruption_at_start().await.map_err(as_kind(Error::Storage))?;
    if config.healing.is_permanent_learner() {
        running.node().status().stay_learner();
    }
    running.publish().await.map_err(as_kind(Error::Bootstrap))
}

/// With `--strict-membership`, fails `/readyz` until the member list has an advertised URL, or
/// another member reaches this one. That stops a rolling update, and costs the cluster no vote.
async fn check_peer_urls(config: &MemberConfig, node: &Node) -> ! {
    let advertised: Vec<_> = config.advertise.peer.iter().map(ToString::to_string).collect();
    let are_wrong = || {
        let members = node.membership().list();
        let has_other_voters = members.iter().any(|it| !it.is_learner && it.id != node.member_id());
        let own = members.iter().find(|member| member.id == node.member_id());
        let differ =
            own.is_some_and(|own| !pintle_net::have_common_url(&own.peer_urls, &advertised));
        differ && has_other_voters && node.membership().callers().is_empty()
    };
    while config.healing.rejoin.strict_membership && are_wrong() {
        node.status().set_wrong_peer_urls(true);
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    node.status().set_wrong_peer_urls(false);
    std::future::pending().await
}

/// Warns once there are other members, if this one would form a cluster of its own after a loss of
/// its data.
async fn warn_of_founder_options(config: &MemberConfig, running: &Running) -> ! {
    if config.bootstrap.state != ClusterState::Existing
        && !config.healing.rejoin.is_automatic
        && bootstrap::names_only_itself(config)
    {
        while running.node().membership().list().len() == 1 {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
        tracing::warn!(
            remedy = "set --join to the URLs of the other members",
            "this member would form a second cluster if its data were lost"
        );
    }
    std::future::pending().await
}

fn stop_reason(failure: &Fatal) -> StopReason {
    match failure {
        Fatal::Removed => StopReason::Removed,
        fatal => StopReason::Failed(Error::from_fatal(fatal)),
    }
}

fn auth(config: &MemberConfig) -> anyhow::Result<pintle_api::Auth> {
    let auth = &config.auth;
    Ok(pintle_api::Auth::new(auth.token_options()?, auth.bcrypt_cost, auth.client_cert_auth)?)
}

/// Checks the tokens of requests that other members forward for a user.
struct AdminAuthorizer(Arc<Services>);

impl pintle_peer::Authorizer for AdminAuthorizer {
    fn authorize_admin(&self, token: Option<bytes::Bytes>) -> pintle_peer::AuthorizationFuture {
        let services = Arc::clone(&self.0);
        Box::pin(async move { services.require_admin_token(token).await })
    }
}

/// Returns this member's identity towards other members.
fn peer_identity(
    config: &MemberConfig,
    running: &Running,
    dialer: pintle_peer::Dialer,
) -> pintle_peer::Identity {
    let node = running.node();
    let election = config.timeouts.election;
    pintle_peer::Identity {
        member_id: node.member_id(),
        cluster_id: node.cluster_id(),
        urls: url_strings(&config.advertise.peer).into_iter().map(str::to_owned).collect(),
        dial_timeout: Duration::from_secs(1) + election,
        request_timeout: STOP_GRACE + election * 2,
        dialer,
        read_timeout: config.timeouts.read,
        write_timeout: config.timeouts.write,
    }
}

fn log_listen_urls(config: &MemberConfig, member_id: u64) {
    tracing::info!(
        "local-member-id" = format!("{member_id:x}"),
        "initial-advertise-peer-urls" = %json_list(&config.advertise.peer),
        "listen-peer-urls" = %json_list(&config.listen.peer),
        "advertise-client-urls" = %json_list(&config.advertise.client),
        "listen-client-urls" = %json_list(&config.listen.client),
        "listen-metrics-urls" = %json_list(&config.listen.metrics),
        "now serving peer/client/metrics"
    );
}

/// Logs a message with the member's name and URLs.
fn log_member(config: &MemberConfig, message: &str) {
    tracing::info!(
        name = config.name,
        "data-dir" = config.data_dir.display().to_string(),
        "advertise-peer-urls" = %json_list(&config.advertise.peer),
        "advertise-client-urls" = %json_list(&config.advertise.client),
        "{message}"
    );
}

fn log_for_each_address(message: &str, addresses: &[LocalAddress]) {
    for address in addresses {
        tracing::info!(%address, "{message}");
    }
}
