//! Consistency checks of the options, in etcd's order and with etcd's error texts.
//!
//! etcd stops at the first error. Here all errors are reported, in the same order.

mod dropped_protections;

use pintle_goformat::GoDuration;
use pintle_net::{check_advertised, check_bindable};

use super::{
    PROGRESS_INTERVAL_MIN, advertised_client_urls, backups, healing, initial_cluster,
    max_cluster_version,
};
use crate::options::{Finding, OPTIONS, Settings, Source, Value, ValueKind, advice};

/// Errors and warnings found in the options.
#[derive(Debug, Default)]
pub struct CheckResult {
    pub warnings: Vec<Warning>,
    /// In etcd's order; empty if the member may start.
    pub problems: Vec<Finding>,
}

/// A warning: the log message and at most one field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    pub message: &'static str,
    pub field: Option<(WarningField, String)>,
    /// Whether the options may stay as they are when pintle takes the place of etcd.
    pub is_harmless: bool,
}

/// The name of a warning's field in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WarningField {
    Option,
    Name,
    BackupRetention,
    NotifyInterval,
    CipherSuites,
}

impl CheckResult {
    /// Logs the warnings, and the ignored keys of the config file.
    pub fn log_warnings(&self, settings: &Settings) {
        for warning in &self.warnings {
            warning.log();
        }
        for key in &settings.ignored {
            let Finding { text, line, advice, .. } = key;
            tracing::warn!(key = text, line, advice, "ignored a key of the config file");
        }
    }
}

impl Warning {
    pub fn log(&self) {
        let message = self.message;
        let Some((field, value)) = &self.field else { return tracing::warn!("{message}") };
        match field {
            WarningField::Option => tracing::warn!(option = value, "{message}"),
            WarningField::Name => tracing::warn!(name = value, "{message}"),
            WarningField::BackupRetention => {
                tracing::warn!("backup-retention" = value, "{message}")
            }
            WarningField::NotifyInterval => {
                tracing::warn!("min-watch-progress-notify-interval" = value, "{message}")
            }
            WarningField::CipherSuites => tracing::warn!("cipher-suites" = value, "{message}"),
        }
    }
}

/// The only error that etcd logs twice.
pub const ADVERTISE_MISSING: &str =
    "--advertise-client-urls is required when --listen-client-urls is set explicitly";

const ELECTION_TIMEOUT_MAX_MS: u64 = 50_000;

/// Numbers of events of the v2 API that may be kept. Clients rely on the 1000 events of etcd, and
/// each snapshot contains all.
const V2_HISTORY: std::ops::RangeInclusive<u64> = 1000..=1_000_000;

/// A single check.
#[derive(Clone, Copy)]
enum Check {
    /// Returns an error in these options.
    Problem(&'static [&'static str], fn(&Settings) -> Option<String>),
    /// Returns a warning.
    Warning(fn(&Settings) -> Option<Warning>),
}

const CHECKS: &[Check] = &[
    Check::Warning(discovery_fallback),
    Check::Warning(old_logger),
    Check::Warning(empty_compaction_mode),
    Check::Problem(&["listen-peer-urls"], |settings| bindable(settings, "listen-peer-urls")),
    Check::Problem(&["listen-client-urls"], |settings| bindable(settings, "listen-client-urls")),
    Check::Problem(&["listen-client-http-urls"], |settings| {
        bindable(settings, "listen-client-http-urls")
    }),
    Check::Warning(single_port),
    Check::Problem(&["listen-metrics-urls"], |settings| bindable(settings, "listen-metrics-urls")),
    Check::Problem(&["initial-advertise-peer-urls"], advertised_peer),
    Check::Problem(&["advertise-client-urls", "listen-client-urls"], advertised_client),
    Check::Problem(&["initial-cluster-state"], cluster_state),
    Check::Problem(
        &["initial-cluster", "discovery", "discovery-srv", "discovery-endpoints"],
        bootstrap_method,
    ),
    Check::Problem(&["discovery", "discovery-proxy", "discovery-endpoints"], discovery_versions),
    Check::Problem(&["discovery-token", "discovery-endpoints"], discovery_service),
    Check::Problem(&["heartbeat-interval"], heartbeat_interval),
    Check::Problem(&["election-timeout", "heartbeat-interval"], election_timeout),
    Check::Problem(&["listen-client-urls", "advertise-client-urls"], advertise_missing),
    Check::Problem(&["auto-compaction-mode"], compaction_mode),
    Check::Problem(
        &["distributed-tracing-sampling-rate", "enable-distributed-tracing"],
        tracing_rate,
    ),
    Check::Warning(checkpoints_without_persistence),
    Check::Problem(&["feature-gates"], lease_checkpoint_gates),
    Check::Problem(&["compact-hash-check-time"], compact_hash_check),
    Check::Warning(default_name),
    Check::Problem(&["tls-min-version", "tls-max-version", "cipher-suites"], tls_versions),
    Check::Problem(&["max-learners"], max_learners),
    Check::Problem(&[max_cluster_version::NAME], max_cluster_version::problem),
    Check::Problem(&["rejoin-delay"], |settings| negative(settings, "rejoin-delay")),
    Check::Problem(&["v2-history"], v2_history),
    Check::Problem(&["disk-stall-timeout"], |settings| negative(settings, "disk-stall-timeout")),
    Check::Problem(&["backup-url"], |settings| backups::urls(settings).err()),
    Check::Problem(&backups::RANGED_OPTIONS, backups::out_of_range),
    Check::Problem(&["console-allow-writes", "enable-console"], writes_without_console),
    Check::Problem(&["scrub-interval"], |settings| negative(settings, "scrub-interval")),
    Check::Problem(
        &["join-user", "join-password-file", "join-cert", "join-key"],
        healing::incomplete_credentials,
    ),
    Check::Problem(&["initial-backup"], healing::bad_initial_backup),
    Check::Problem(
        &[
            "auto-rejoin",
            "initial-snapshot",
            "initial-backup",
            "initial-cluster-state",
            "join",
            "force-new-cluster",
        ],
        healing::conflicting_bootstrap,
    ),
    Check::Problem(&["audit-log-methods"], unknown_audit_method),
    Check::Warning(tiny_size),
    Check::Warning(short_retention),
    Check::Warning(progress_interval),
    Check::Warning(|settings| cipher_suite_warning(&settings.list("cipher-suites"))),
];

/// Runs all checks. Options whose value could not be parsed are reported first and not checked
/// again.
pub fn check(settings: &Settings) -> CheckResult {
    let mut result = CheckResult { problems: settings.problems.clone(), ..CheckResult::default() };
    for check in CHECKS {
        match check {
            Check::Problem(names, find) if names.iter().all(|name| settings.is_valid(name)) => {
                let line = names.iter().find_map(|name| settings.line(name));
                let advice = || names.iter().find_map(|name| advice::for_word(settings, name));
                let found = find(settings)
                    .map(|text| Finding::new(text).at_line(line).with_advice(advice()));
                result.problems.extend(found);
            }
            // As in etcd, which stops at the first error, no warnings follow an error.
            Check::Warning(find) if result.problems.is_empty() => {
                result.warnings.extend(find(settings));
            }
            Check::Problem(..) | Check::Warning(_) => {}
        }
    }
    if result.problems.is_empty() || settings.path.is_none() {
        result.warnings.extend(deprecated(settings));
    }
    // An option with an invalid value has its default, and would look like a dropped one.
    if settings.problems.is_empty() {
        result.problems.extend(dropped_protections::problems(settings));
    }
    // These also follow an error, which may name the successor of the option that the user wrote.
    result.warnings.extend(settings.old.iter().map(|old| Warning {
        message: "found an option of an older etcd version",
        field: Some((WarningField::Option, old.warning(settings))),
        is_harmless: old.applied_to.is_some(),
    }));
    result
}

fn warning(message: &'static str) -> Warning {
    Warning { message, field: None, is_harmless: false }
}

fn single_port(settings: &Settings) -> Option<Warning> {
    settings.urls("listen-client-http-urls").is_empty().then(|| Warning {
        is_harmless: true,
        ..warning(
            "Running http and grpc server on single port. This is not recommended for production.",
        )
    })
}

fn checkpoints_without_persistence(settings: &Settings) -> Option<Warning> {
    let gates = settings.gates("feature-gates");
    (gates.enabled("LeaseCheckpoint") && !gates.enabled("LeaseCheckpointPersist")).then(|| {
        warning(
            "Detected that checkpointing is enabled without persistence. Consider enabling \
             feature gate LeaseCheckpointPersist",
        )
    })
}

fn writes_without_console(settings: &Settings) -> Option<String> {
    (settings.flag("console-allow-writes") && !settings.flag("enable-console"))
        .then(|| "--console-allow-writes needs --enable-console".to_owned())
}

fn default_name(settings: &Settings) -> Option<Warning> {
    let name = settings.text("name");
    (name == "default").then_some(Warning {
        message: "it isn't recommended to use default name, please set a value for --name. Note \
                  that etcd might run into issue when multiple members have the same default name",
        field: Some((WarningField::Name, name)),
        is_harmless: false,
    })
}

fn deprecated(settings: &Settings) -> impl Iterator<Item = Warning> {
    let messages = [
        (
            "max-snapshots",
            "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
        ),
        (
            "v2-deprecation",
            "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value \
             is enforced, ignoring user input.",
        ),
    ];
    let given = messages.into_iter().filter(|(name, _)| settings.is_set(name));
    given.map(|(_, message)| warning(message))
}

fn discovery_fallback(settings: &Settings) -> Option<Warning> {
    (settings.text("discovery-fallback") == "proxy").then(|| {
        warning("--discovery-fallback=proxy has no effect; leave it out: there is no v2 proxy")
    })
}

fn old_logger(settings: &Settings) -> Option<Warning> {
    (settings.text("logger") == "capnslog").then(|| {
        warning("--logger=capnslog has no effect; for plain text, use --log-format=console")
    })
}

fn empty_compaction_mode(settings: &Settings) -> Option<Warning> {
    settings.text("auto-compaction-mode").is_empty().then(|| {
        warning(
            "--auto-compaction-mode is empty and counts as periodic; write periodic or revision",
        )
    })
}

fn bindable(settings: &Settings, name: &str) -> Option<String> {
    check_bindable(&settings.urls(name)).err().map(|error| error.to_string())
}

fn advertised_peer(settings: &Settings) -> Option<String> {
    let urls = settings.urls("initial-advertise-peer-urls");
    let error = check_advertised(&urls).err()?;
    let urls = join_urls(&urls);
    Some(format!("--initial-advertise-peer-urls {urls:?} must be \"host:port\" ({error})"))
}

fn advertised_client(settings: &Settings) -> Option<String> {
    let urls = advertised_client_urls(settings);
    let error = check_advertised(&urls).err()?;
    let urls = join_urls(&urls);
    Some(format!(
        "--advertise-client-urls {urls:?} must be in the format \"host:port\", \
         \"unix:/path/to/socket\" or \"unixs:/path/to/socket\" ({error})"
    ))
}

fn join_urls(urls: &[pintle_net::Url]) -> String {
    urls.iter().map(pintle_net::Url::as_str).collect::<Vec<_>>().join(",")
}

fn cluster_state(settings: &Settings) -> Option<String> {
    let state = settings.text("initial-cluster-state");
    let known = matches!(state.as_str(), "new" | "existing" | "auto");
    (!known).then(|| format!("unexpected clusterState {state:?}"))
}

fn bootstrap_method(settings: &Settings) -> Option<String> {
    let methods = [
        !initial_cluster(settings).is_empty(),
        !settings.text("discovery").is_empty(),
        !settings.text("discovery-srv").is_empty(),
        !settings.list("discovery-endpoints").is_empty(),
    ];
    (methods.into_iter().filter(|is_set| *is_set).count() > 1).then(|| {
        "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \
         \"discovery\", \"discovery-endpoints\" or \"discovery-srv\""
            .to_owned()
    })
}

/// Options of the v2 and v3 discovery services cannot be combined.
fn discovery_versions(settings: &Settings) -> Option<String> {
    let v3 = ["token", "user", "password"].map(|name| settings.text(&format!("discovery-{name}")));
    let v3_files =
        ["cert", "key", "cacert"].map(|name| settings.path(&format!("discovery-{name}")));
    let has_v3 = !settings.list("discovery-endpoints").is_empty()
        || v3.iter().any(|text| !text.is_empty())
        || v3_files.iter().any(|path| !path.is_empty());
    (has_v3 && !settings.text("discovery-proxy").is_empty()).then(|| {
        "both v2 discovery settings (discovery, discovery-proxy) and v3 discovery settings \
         (discovery-token, discovery-endpoints, discovery-cert, discovery-key, discovery-cacert, \
         discovery-user, discovery-password) are set"
            .to_owned()
    })
}

fn discovery_service(settings: &Settings) -> Option<String> {
    let endpoints = settings.list("discovery-endpoints");
    if settings.text("discovery-token").is_empty() != endpoints.is_empty() {
        return Some("both --discovery-token and --discovery-endpoints must be set".to_owned());
    }
    let empty = !endpoints.is_empty() && pintle_client::split_endpoints(&endpoints).is_empty();
    empty.then(|| "--discovery-endpoints must not contain empty endpoints".to_owned())
}

fn heartbeat_interval(settings: &Settings) -> Option<String> {
    (settings.uint("heartbeat-interval") == 0)
        .then(|| "--heartbeat-interval must be >0 (set to 0ms)".to_owned())
}

fn election_timeout(settings: &Settings) -> Option<String> {
    let (heartbeat, election) =
        (settings.uint("heartbeat-interval"), settings.uint("election-timeout"));
    if election == 0 {
        return Some("--election-timeout must be >0 (set to 0ms)".to_owned());
    }
    if heartbeat.checked_mul(5).is_none_or(|least| least > election) {
        return Some(format!(
            "--election-timeout[{election}ms] should be at least as 5 times as \
             --heartbeat-interval[{heartbeat}ms]"
        ));
    }
    (election > ELECTION_TIMEOUT_MAX_MS).then(|| {
        format!(
            "--election-timeout[{election}ms] is too long, and should be set less than \
             {ELECTION_TIMEOUT_MAX_MS}ms"
        )
    })
}

fn advertise_missing(settings: &Settings) -> Option<String> {
    let listens = settings.source("listen-client-urls") != Source::Default;
    (listens && advertised_client_urls(settings).is_empty()).then(|| ADVERTISE_MISSING.to_owned())
}

fn compaction_mode(settings: &Settings) -> Option<String> {
    match settings.text("auto-compaction-mode").as_str() {
        "periodic" | "revision" | "" => None,
        other => Some(format!("unknown auto-compaction-mode {other:?}")),
    }
}

fn tracing_rate(settings: &Settings) -> Option<String> {
    let rate = settings.int("distributed-tracing-sampling-rate");
    let is_invalid =
        settings.flag("enable-distributed-tracing") && !(0..=1_000_000).contains(&rate);
    is_invalid.then(|| {
        let reason = if rate < 0 { "must be positive" } else { "must be less than 1000000" };
        format!("distributed tracing configurition is not valid: (tracing sampling rate {reason})")
    })
}

fn lease_checkpoint_gates(settings: &Settings) -> Option<String> {
    let gates = settings.gates("feature-gates");
    (gates.enabled("LeaseCheckpointPersist") && !gates.enabled("LeaseCheckpoint")).then(|| {
        "enabling feature gate LeaseCheckpointPersist requires enabling feature gate \
         LeaseCheckpoint"
            .to_owned()
    })
}

fn compact_hash_check(settings: &Settings) -> Option<String> {
    let time = settings.duration("compact-hash-check-time");
    (time.0 <= 0).then(|| format!("--compact-hash-check-time must be >0 (set to {time})"))
}

fn max_learners(settings: &Settings) -> Option<String> {
    let most = settings.int("max-learners");
    (most < 0).then(|| format!("--max-learners must be >=0 (set to {most})"))
}

fn negative(settings: &Settings, name: &str) -> Option<String> {
    let duration = settings.duration(name);
    (duration.0 < 0).then(|| format!("--{name} must be >=0 (set to {duration})"))
}

fn unknown_audit_method(settings: &Settings) -> Option<String> {
    let known = pintle_api::audit_methods();
    let unknown = super::audit_methods(settings).into_iter().find(|it| !known.contains(it))?;
    let advice = match pintle_cli::most_similar(&unknown, known.iter().map(|it| (it.as_str(), it)))
    {
        Some(similar) => format!("did you mean {similar}?"),
        None => "write names such as DeleteRange, etcdserverpb.KV or v2.keys/PUT".to_owned(),
    };
    Some(format!("--audit-log-methods has the unknown name {unknown:?}: {advice}"))
}

fn short_retention(settings: &Settings) -> Option<Warning> {
    let retention = settings.duration("backup-retention");
    (1..3600 * 1000).contains(&retention.to_std().as_millis()).then(|| Warning {
        message: "--backup-retention is less than an hour (m means minutes, not months)",
        field: Some((WarningField::BackupRetention, retention.to_string())),
        is_harmless: false,
    })
}

fn tiny_size(settings: &Settings) -> Option<Warning> {
    let is_size = |kind| matches!(kind, ValueKind::Size | ValueKind::SignedSize);
    let is_tiny = |name| matches!(settings.value(name), Value::Uint(1..4096) | Value::Int(1..4096));
    let row = OPTIONS.iter().find(|row| is_size(row.kind) && is_tiny(row.name))?;
    Some(Warning {
        message: "a size is only a few bytes; add a unit, as in 64MiB",
        field: Some((WarningField::Option, row.name.to_owned())),
        is_harmless: false,
    })
}

fn v2_history(settings: &Settings) -> Option<String> {
    let events = settings.uint("v2-history");
    let (least, most) = (V2_HISTORY.start(), V2_HISTORY.end());
    (!V2_HISTORY.contains(&events))
        .then(|| format!("--v2-history must be from {least} to {most} (set to {events})"))
}

fn progress_interval(settings: &Settings) -> Option<Warning> {
    let interval = settings.duration("watch-progress-notify-interval").to_std();
    (!interval.is_zero() && interval < PROGRESS_INTERVAL_MIN).then(|| Warning {
        message: "adjusting watch progress notify interval to minimum period",
        field: Some((
            WarningField::NotifyInterval,
            GoDuration::from_std(PROGRESS_INTERVAL_MIN).to_string(),
        )),
        is_harmless: false,
    })
}

fn tls_versions(settings: &Settings) -> Option<String> {
    let (min, max) = (settings.text("tls-min-version"), settings.text("tls-max-version"));
    check_tls_versions(&min, &max, !settings.list("cipher-suites").is_empty())
        .err()
        .map(|error| error.to_string())
}

/// Returns a warning for configured cipher suites that pintle does not support.
pub fn cipher_suite_warning(names: &[String]) -> Option<Warning> {
    let missing = pintle_net::unsupported_cipher_suites(names).ok()?;
    (!missing.is_empty()).then(|| Warning {
        message: "ignored cipher suites that pintle does not support",
        field: Some((WarningField::CipherSuites, missing.join(","))),
        is_harmless: false,
    })
}

/// The reason why a range of TLS versions is not valid. The texts are etcd's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TlsVersionError {
    #[error("unexpected TLS version {0:?} (must be one of: TLS1.2, TLS1.3)")]
    Unknown(String),
    #[error("min version ({min}) is greater than max version ({max})")]
    EmptyRange { min: String, max: String },
    #[error("cipher suites cannot be configured when only TLS1.3 is enabled")]
    FixedSuites,
}

/// Returns a number that orders TLS versions; 0 means no limit.
pub fn tls_version_rank(version: &str) -> Result<u8, TlsVersionError> {
    match version {
        "" => Ok(0),
        "TLS1.2" => Ok(2),
        "TLS1.3" => Ok(3),
        _ => Err(TlsVersionError::Unknown(version.to_owned())),
    }
}

/// Checks that the version range is not empty, and that cipher suites are configurable in it.
pub fn check_tls_versions(min: &str, max: &str, has_suites: bool) -> Result<(), TlsVersionError> {
    let (lowest, highest) = (tls_version_rank(min)?, tls_version_rank(max)?);
    if highest != 0 && lowest > highest {
        return Err(TlsVersionError::EmptyRange { min: min.to_owned(), max: max.to_owned() });
    }
    match lowest == 3 && has_suites {
        true => Err(TlsVersionError::FixedSuites),
        false => Ok(()),
    }
}
