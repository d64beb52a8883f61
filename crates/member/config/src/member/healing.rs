//! The options with which a member joins its cluster, and replaces itself, without an operator.

use std::ffi::OsString;
use std::path::PathBuf;

use pintle_net::Url;
use pintle_targets::TargetUrl;

use crate::options::{Settings, Source};

/// Options of joining and healing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Healing {
    /// Peer or client URLs of the cluster to join.
    pub join: Vec<Url>,
    pub rejoin: pintle_node::RejoinOptions,
    /// Ask for the promotion of this member while it is a learner.
    pub auto_promote: bool,
    /// Whether a learner that an operator has added does not ask, as in etcd.
    pub keeps_added_role: bool,
    /// The number of voters from which it does not ask; `None` for no limit.
    pub max_voters: Option<usize>,
    /// Answer all calls of clients while this member is a learner.
    pub learner_serves_clients: bool,
    /// The user who changes the members, with the file of its password.
    pub user: Option<(String, PathBuf)>,
    /// The certificate for the client URLs of other members; empty for that of the peers.
    pub cert: OsString,
    pub key: OsString,
    pub cacert: OsString,
    /// Accept any certificate at the client URLs of other members.
    pub insecure_skip_verify: bool,
    /// The snapshot from which a new cluster is formed.
    pub initial_snapshot: Option<PathBuf>,
    /// The continuous backup from whose newest state a new cluster is formed.
    pub initial_backup: Option<TargetUrl>,
    /// Whether the metrics URLs are closed when the member no longer waits.
    pub metrics_only_while_waiting: bool,
    /// Whether a member without data asks the others before it starts, and waits for them.
    pub asks_others: bool,
}

impl Healing {
    /// Returns whether the member serves clients as a learner, and never asks for a vote.
    pub fn is_permanent_learner(&self) -> bool {
        self.learner_serves_clients && !self.auto_promote
    }

    /// Returns whether the member calls the others to join, or to be promoted.
    pub fn is_on(&self) -> bool {
        self.asks_others || self.auto_promote
    }
}

pub(super) fn healing(settings: &Settings) -> Healing {
    let path = |name| Some(settings.path(name)).filter(|path| !path.is_empty()).map(PathBuf::from);
    let (join, auto_rejoin) = (settings.urls("join"), settings.flag("auto-rejoin"));
    let asks_others = !join.is_empty()
        || auto_rejoin
        || settings.flag("rejoin-if-removed")
        || settings.text("initial-cluster-state") == "auto"
        || path("initial-snapshot").is_some()
        || !settings.text("initial-backup").is_empty();
    Healing {
        join: join.into_iter().map(without_credentials).collect(),
        auto_promote: match settings.source("auto-promote") {
            Source::Default => asks_others,
            _ => settings.flag("auto-promote"),
        },
        keeps_added_role: matches!(settings.source("auto-promote"), Source::Default)
            && settings.text("initial-cluster-state") == "existing",
        max_voters: usize::try_from(settings.uint("max-voters")).ok().filter(|most| *most > 0),
        learner_serves_clients: settings.flag("learner-serves-clients"),
        rejoin: pintle_node::RejoinOptions {
            is_automatic: auto_rejoin,
            if_removed: settings.flag("rejoin-if-removed"),
            delay: settings.duration("rejoin-delay").to_std(),
            delay_at_start: settings.flag("rejoin-delay-at-start"),
            strict_membership: settings.flag("strict-membership"),
        },
        user: path("join-password-file").map(|file| (settings.text("join-user"), file)),
        cert: settings.path("join-cert"),
        key: settings.path("join-key"),
        cacert: settings.path("join-cacert"),
        insecure_skip_verify: settings.flag("join-insecure-skip-tls-verify"),
        initial_snapshot: path("initial-snapshot"),
        initial_backup: TargetUrl::parse(&settings.text("initial-backup")).ok(),
        metrics_only_while_waiting: settings.flag("metrics-only-while-waiting"),
        asks_others,
    }
}

/// Removes `user:password@`, which no request uses, so that messages can show the URL.
fn without_credentials(url: Url) -> Url {
    match url.as_str().contains('@') && !url.scheme().is_unix() {
        true => url.with_host_port(url.hostname(), url.port()).unwrap_or(url),
        false => url,
    }
}

/// Checks that the options of a user, and those of a certificate, are set together.
pub(super) fn incomplete_credentials(settings: &Settings) -> Option<String> {
    let has_path = |name| !settings.path(name).is_empty();
    if settings.text("join-user").is_empty() == has_path("join-password-file") {
        return Some("--join-user and --join-password-file must be set together".to_owned());
    }
    (has_path("join-cert") != has_path("join-key"))
        .then(|| "--join-cert and --join-key must be set together".to_owned())
}

/// Checks that a member that asks the others can find them.
pub(super) fn conflicting_bootstrap(settings: &Settings) -> Option<String> {
    let healing = healing(settings);
    let has_service =
        !settings.text("discovery").is_empty() || !settings.list("discovery-endpoints").is_empty();
    if healing.asks_others && healing.join.is_empty() && has_service {
        let options = "--auto-rejoin, --rejoin-if-removed, --initial-cluster-state=auto, \
                       --initial-snapshot and --initial-backup";
        return Some(format!(
            "{options} do not work with a discovery service: form the cluster without them, then \
             set --join"
        ));
    }
    if !healing.join.is_empty() && settings.flag("force-new-cluster") {
        return Some("--force-new-cluster would remove the members of --join: set only one".into());
    }
    let forms_none =
        !healing.join.is_empty() || settings.text("initial-cluster-state") == "existing";
    let option = match (healing.initial_snapshot, healing.initial_backup) {
        (None, None) => return None,
        (Some(_), None) => "--initial-snapshot",
        (None, Some(_)) => "--initial-backup",
        (Some(_), Some(_)) => {
            return Some("--initial-snapshot and --initial-backup: set only one".to_owned());
        }
    };
    forms_none.then(|| {
        format!("{option} is for a new cluster: remove --join and --initial-cluster-state=existing")
    })
}

/// Checks the URL of `--initial-backup`.
pub(super) fn bad_initial_backup(settings: &Settings) -> Option<String> {
    let text = Some(settings.text("initial-backup")).filter(|text| !text.is_empty())?;
    TargetUrl::parse(&text).err().map(|problem| format!("--initial-backup: {problem}"))
}
