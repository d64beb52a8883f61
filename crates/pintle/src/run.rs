//! Runs the program: from the command line to the exit code.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use cli::program_name;
use config::check::{ADVERTISE_MISSING, CheckResult, check};
use config::log_options;
use config::options::command_line::{Parsed, parse, unexpected_argument};
use config::options::{Finding, Settings, help};
use config::sources::Sources;
use config::{MemberConfig, SrvConfig};
use env::RealClock;
use logging::{Level, LogLine, Logger};
use net::{ClientTls, InitialCluster, TlsInfo};
use server::bootstrap::{BootstrapError, ClusterSpec, DiscoveryFailure};
use server::certificates::{TlsSide, listener_tls_info};
use server::listeners::MemberListeners;
use server::{bootstrap, data_dir, listeners, mlock, startup_log, version};

use crate::signals::{Termination, exit_by_signal};
use crate::{check_config, gateway, grpc_proxy, run_member};

/// The reason why a member has stopped.
#[derive(Debug)]
pub(crate) enum ExitReason {
    /// A signal has stopped the member in an orderly way.
    Signal(Termination),
    /// The member has been removed from the cluster.
    Removed,
    /// A disk operation failed that the member cannot continue without.
    MemberFailed(Arc<node::Fatal>),
}

/// The arguments and environment variables of the process.
#[derive(Debug)]
pub(crate) struct Invocation {
    /// Including the program's name.
    pub(crate) arguments: Vec<OsString>,
    /// In the order of the environment.
    pub(crate) variables: Vec<(OsString, OsString)>,
}

/// Requests larger than this are known to cause problems.
const RECOMMENDED_REQUEST_BYTES: u64 = 10 * 1024 * 1024;
const FAILURE: u8 = 1;
const USAGE_ERROR: u8 = 2;

/// Runs the program.
pub(crate) fn run(invocation: &Invocation) -> ExitCode {
    let logger = Logger::startup(Arc::new(RealClock::new()));
    if !version::is_supported_arch(version::ARCH, &invocation.variables) {
        let message = "Refusing to run etcd on unsupported architecture since \
                       ETCD_UNSUPPORTED_ARCH is not set";
        logger.line(Level::Error, message).text("arch", version::ARCH).send();
        return FAILURE.into();
    }
    if let Err(error) = net::raise_descriptor_limit() {
        logger
            .warn("failed to raise the soft limit of open files to the hard one")
            .error(error)
            .send();
    }
    let arguments = invocation.arguments.get(1..).unwrap_or_default();
    match arguments.first().and_then(|first| first.to_str()) {
        Some("gateway") => return gateway::run(&logger, &invocation.arguments, &arguments[1..]),
        Some("grpc-proxy") => return grpc_proxy::run(&logger, &arguments[1..]),
        Some("v2-migration") => return ctl::start_v2_migration(&arguments[1..]),
        Some("internal-check-empty") => {
            let checked = check_empty(&logger, &arguments[1..], &invocation.variables);
            let checked = checked.inspect_err(|error| eprintln!("{error:#}"));
            return checked.map_or(FAILURE.into(), |()| ExitCode::SUCCESS);
        }
        _ => {}
    }
    match parse(arguments) {
        Parsed::Help => {
            eprintln!("{}", help::usage(&program_name()));
            print(&help::flag_list());
            ExitCode::SUCCESS
        }
        Parsed::Settings(settings, _) | Parsed::Invalid(settings) if settings.check_only => {
            logger.install();
            check_config::run(*settings, arguments, &invocation.variables)
        }
        Parsed::Invalid(settings) => {
            let sources = Sources::read(*settings, &invocation.variables);
            for problem in check(&sources.settings).problems {
                eprintln!("{problem}");
            }
            eprintln!("{}", help::usage(&program_name()));
            USAGE_ERROR.into()
        }
        Parsed::Settings(settings, rest) => {
            if rest.is_empty() && settings.flag("version") {
                print(&version::text());
                return ExitCode::SUCCESS;
            }
            logger.install();
            match start(&logger, invocation, *settings, &rest) {
                Ok(exit_reason) => exit_code(&logger, exit_reason),
                Err(StartFailed) => FAILURE.into(),
            }
        }
    }
}

/// Logs the arguments, with replacement characters for invalid UTF-8.
#[track_caller]
pub(crate) fn log_command_line(logger: &Logger, arguments: &[OsString]) {
    let arguments = arguments.iter().map(|argument| argument.display().to_string());
    logger.info("Running: ").list("args", arguments).send();
}

/// The start has failed; the reason has been logged.
struct StartFailed;

fn start(
    logger: &Logger,
    invocation: &Invocation,
    settings: Settings,
    rest: &[OsString],
) -> Result<ExitReason, StartFailed> {
    let (settings, mut result) = match unexpected_argument(&invocation.arguments, rest) {
        Some(problem) => {
            (settings, CheckResult { problems: vec![problem], ..CheckResult::default() })
        }
        None => {
            let sources = Sources::read(settings, &invocation.variables);
            sources.log(logger);
            let result = check(&sources.settings);
            if !sources.conflicts.is_empty() {
                log_problems(logger, &result.problems);
                return Err(StartFailed);
            }
            (sources.settings, result)
        }
    };
    let log = log_options::read(&settings);
    if let Err(problem) = log.and_then(|log| logger.configure(&log).map_err(Finding::new)) {
        result.warnings.clear();
        result.problems.insert(0, problem);
    }
    if !result.problems.is_empty() && rest.is_empty() {
        result.problems.extend(check_config::startup_problems(&settings));
    }
    for warning in &result.warnings {
        warning.log(logger);
    }
    for key in &settings.ignored {
        let line = logger.warn("ignored a key of the config file").text("key", &key.text);
        with_line_and_advice(line, key).send();
    }
    if let (true, Some(path)) = (result.problems.is_empty(), &settings.path) {
        let message = "loaded server configuration, other configuration command line flags and \
                       environment variables will be ignored if provided";
        logger.info(message).text("path", path.display().to_string()).send();
    }
    log_command_line(logger, &invocation.arguments);
    log_problems(logger, &result.problems);
    match result.problems.is_empty() {
        true => start_member(logger, &settings),
        false => Err(StartFailed),
    }
}

fn log_problems(logger: &Logger, problems: &[Finding]) {
    for problem in problems {
        let line = logger.warn("failed to verify flags").error(&problem.text);
        with_line_and_advice(line, problem).send();
        if problem.text == ADVERTISE_MISSING {
            logger.warn("advertise client URLs are not set").error(&problem.text).send();
        }
    }
}

/// Adds the line in the config file and the advice, if there are any.
fn with_line_and_advice<'a>(mut line: LogLine<'a>, finding: &Finding) -> LogLine<'a> {
    if let Some(number) = finding.line {
        line = line.value("line", number);
    }
    match &finding.advice {
        Some(advice) => line.text("advice", advice),
        None => line,
    }
}

fn start_member(logger: &Logger, settings: &Settings) -> Result<ExitReason, StartFailed> {
    let directory = config::data_dir(settings);
    let shown = directory.display().to_string();
    let host = net::default_host();
    let config = MemberConfig::new(settings, host.as_ref().ok().copied());
    match (host, &config) {
        (Ok(host), Ok(config)) if config.advertise.uses_detected_host => {
            let host = host.to_string();
            logger.info("detected default host for advertise").text("host", host).send();
        }
        (Ok(_), _) => {}
        (Err(error), _) => logger.info("failed to detect default host").error(error).send(),
    }
    if settings.path("data-dir").is_empty() {
        logger.warn("'data-dir' was empty; using default").text("data-dir", &shown).send();
    }
    let kind = data_dir::identify(logger, &directory).map_err(|data_dir::Unusable| StartFailed)?;
    let message = match kind {
        data_dir::DataDirKind::Member => "server has already been initialized",
        data_dir::DataDirKind::Empty => "Initialize and start etcd server",
    };
    logger.info(message).text("data-dir", shown).text("dir-type", kind.as_str()).send();
    let config = config.map_err(|error| log_start_failure(logger, &anyhow::Error::msg(error)))?;
    bootstrap_and_run(logger, &config).map_err(|error| match error.downcast_ref() {
        Some(BootstrapError::Discovery(failure)) => log_discovery_failure(logger, &config, failure),
        _ => log_start_failure(logger, &error),
    })
}

/// Logs a failed start. The message is etcd's, which is the same for all causes.
fn log_start_failure(logger: &Logger, error: &anyhow::Error) -> StartFailed {
    logger.line(Level::Fatal, "discovery failed").error(format_args!("{error:#}")).send();
    StartFailed
}

/// Logs a failed discovery. The messages are etcd's. The last one names the most common cause.
fn log_discovery_failure(
    logger: &Logger,
    config: &MemberConfig,
    failure: &DiscoveryFailure,
) -> StartFailed {
    let token = config.bootstrap.discovery_token().unwrap_or_default();
    let do_not_reuse = "do not reuse discovery token; generate a new one to bootstrap a cluster";
    let advice: &[&str] = match failure {
        DiscoveryFailure::DuplicateId => {
            logger
                .warn("member has been registered with discovery service")
                .text("name", &config.name)
                .text("discovery-token", token)
                .error(failure)
                .send();
            logger
                .warn("but could not find valid cluster configuration")
                .text("data-dir", config.data_dir.display().to_string())
                .send();
            &[
                "check data dir if previous bootstrap succeeded",
                "or use a new discovery token if previous bootstrap failed",
            ]
        }
        DiscoveryFailure::DuplicateName => {
            logger
                .warn("member with duplicated name has already been registered")
                .text("discovery-token", token)
                .error(failure)
                .send();
            &["cURL the discovery token URL for details", do_not_reuse]
        }
        DiscoveryFailure::Other(_) => {
            logger
                .warn("failed to bootstrap; discovery token was already used")
                .text("discovery-token", token)
                .list("discovery-endpoints", &config.bootstrap.discovery.endpoints)
                .error(BootstrapError::Discovery(failure.clone()))
                .send();
            &[do_not_reuse]
        }
    };
    advice.iter().for_each(|line| logger.warn(line).send());
    StartFailed
}

/// Binds the listeners, bootstraps the member and runs it. The caller logs all errors alike.
fn bootstrap_and_run(logger: &Logger, config: &MemberConfig) -> anyhow::Result<ExitReason> {
    config.listen.check(&config.tls).map_err(anyhow::Error::msg)?;
    if config.storage.memory_mlock {
        mlock::lock_memory(logger)?;
    }
    let listeners = MemberListeners::bind(config, logger)?;
    log_local_address(config, logger);
    let cluster = match has_wal(&config.wal_path()) {
        true => None,
        false => Some(bootstrap::resolve_cluster(config, logger)?),
    };
    let dialer = peer_dialer(config, cluster.as_ref(), &listeners.peer_tls)?;
    startup_log::log_settings(logger, config, cluster.as_ref());
    warn_of_large_request_limit(logger, config);
    let bootstrap = match &cluster {
        None => bootstrap::with_wal(config, logger),
        Some(cluster) => Some(bootstrap::without_wal(config, logger, &dialer, cluster)?),
    };
    run_member::run(config, logger, listeners, dialer, bootstrap)
}

/// Checks that all other initial members of a member with these options are empty.
fn check_empty(
    logger: &Logger,
    arguments: &[OsString],
    variables: &[(OsString, OsString)],
) -> anyhow::Result<()> {
    let (Parsed::Settings(settings, _) | Parsed::Invalid(settings)) = parse(arguments) else {
        anyhow::bail!("this command takes the options of a member");
    };
    let settings = Sources::read(*settings, variables).settings;
    if let Some(problem) = check(&settings).problems.first() {
        anyhow::bail!("{problem}");
    }
    let config =
        MemberConfig::new(&settings, net::default_host().ok()).map_err(anyhow::Error::msg)?;
    anyhow::ensure!(!has_wal(&config.wal_path()), "this member has data");
    let tls = listener_tls_info(&config, logger, TlsSide::Peer)?;
    let sockets = listeners::bind_peers(&config.listen, logger, &tls)?;
    let cluster = bootstrap::resolve_cluster(&config, logger)?;
    let dialer = peer_dialer(&config, Some(&cluster), &tls)?;
    bootstrap::check_empty_members(&config.name, &cluster.members, sockets, &dialer)
}

/// Returns the settings for connections to other members.
fn peer_dialer(
    config: &MemberConfig,
    cluster: Option<&ClusterSpec>,
    info: &TlsInfo,
) -> anyhow::Result<peer::Dialer> {
    let members = cluster.map(|cluster| &cluster.members);
    let info = with_srv_server_name(config.bootstrap.srv.as_ref(), members, info.clone());
    let tls = Some(ClientTls::new(&info, &[])?);
    Ok(peer::Dialer { tls, local_address: config.member_local_address() })
}

/// Sets the domain as the expected server name of members found by SRV discovery, if no CA is
/// configured for peers.
fn with_srv_server_name(
    srv: Option<&SrvConfig>,
    members: Option<&InitialCluster>,
    mut info: TlsInfo,
) -> TlsInfo {
    if let (Some(srv), Some(members)) = (srv, members)
        && info.trusted_ca_file.is_empty()
        && members.to_string().contains("https://")
    {
        info.server_name = srv.domain.clone();
    }
    info
}

/// Logs the address from which other members are dialled, if the feature gate is on.
fn log_local_address(config: &MemberConfig, logger: &Logger) {
    if !config.feature_gates.enabled(config::SET_MEMBER_LOCAL_ADDRESS) {
        return;
    }
    let urls = || listeners::url_strings(&config.advertise.peer);
    let message = "searching for a suitable member local address in AdvertisePeerURLs";
    logger.info(message).list("advertise-peer-urls", urls()).send();
    match config.member_local_address() {
        Some(address) => logger
            .info("setting member local address")
            .text("LocalAddr", address.to_string())
            .send(),
        None => logger
            .warn("unable to set a member local address due to lack of suitable local addresses")
            .list("advertise-peer-urls", urls())
            .send(),
    }
}

fn warn_of_large_request_limit(logger: &Logger, config: &MemberConfig) {
    let bytes = config.limits.max_request_bytes;
    if bytes > RECOMMENDED_REQUEST_BYTES {
        logger
            .warn("exceeded recommended request limit")
            .value("max-request-bytes", bytes)
            .text("max-request-size", node::human_bytes(bytes))
            .value("recommended-request-bytes", RECOMMENDED_REQUEST_BYTES)
            .text("recommended-request-size", node::human_bytes(RECOMMENDED_REQUEST_BYTES))
            .send();
    }
}

/// Returns whether the directory has a WAL, which makes it that of an existing member.
fn has_wal(wal_dir: &Path) -> bool {
    let Ok(entries) = std::fs::read_dir(wal_dir) else { return false };
    entries.flatten().any(|entry| entry.path().extension().is_some_and(|end| end == "wal"))
}

fn exit_code(logger: &Logger, exit_reason: ExitReason) -> ExitCode {
    match exit_reason {
        ExitReason::Signal(signal) => exit_by_signal(signal),
        ExitReason::Removed => ExitCode::SUCCESS,
        ExitReason::MemberFailed(error) => {
            logger.line(Level::Fatal, "member failed").error(error).send();
            FAILURE.into()
        }
    }
}

#[expect(clippy::print_stdout, reason = "help and version are what the user asked for")]
pub(crate) fn print(text: &str) {
    print!("{text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn srv_members_are_verified_by_domain_where_there_is_no_ca() {
        let srv = SrvConfig { domain: "example.com".to_owned(), name: String::new() };
        let members = |text| InitialCluster::parse(text).expect("the cluster is valid");
        let secure = members("a=http://10.0.0.1:2380,b=https://10.0.0.2:2380");
        let plain = members("a=http://10.0.0.1:2380");
        let with_ca = TlsInfo { trusted_ca_file: "ca.crt".into(), ..TlsInfo::default() };
        let without_ca = TlsInfo::default();
        for (srv, members, info, name) in [
            (Some(&srv), Some(&secure), &without_ca, "example.com"),
            (Some(&srv), Some(&plain), &without_ca, ""),
            (Some(&srv), Some(&secure), &with_ca, ""),
            // A member with a WAL does not use SRV discovery.
            (Some(&srv), None, &without_ca, ""),
            (None, Some(&secure), &without_ca, ""),
        ] {
            let actual = with_srv_server_name(srv, members, info.clone());
            assert_eq!(actual, TlsInfo { server_name: name.to_owned(), ..info.clone() });
        }
    }
}
