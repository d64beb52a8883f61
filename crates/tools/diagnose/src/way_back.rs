//! The version of etcd to which a cluster can return, and what stands in the way.

use pintle_print::finding::{Finding, Severity};
use pintle_proto::etcdserverpb::StatusResponse;

use crate::versions::Version;
use crate::{Cluster, EndpointState, storage};

/// A condition of the way back.
struct Obstacle {
    /// The sentence for `status`.
    summary: &'static str,
    finding: Finding,
}

/// Returns the oldest version of etcd that can run in the cluster, if one is known.
pub(crate) fn version(cluster: &Cluster) -> Option<Version> {
    let version = cluster.version().filter(|version| *version > Version(3, 0))?;
    // After a downgrade, the db files follow the cluster version a moment later.
    let stored = cluster.answering().filter_map(|(_, it)| Version::parse(&it.storage_version));
    (version <= Version(3, 5) || !has_v2(cluster)).then(|| stored.fold(version, Version::max))
}

/// Returns the reasons against putting this version of etcd in the place of a member. For a member
/// that does not serve, a doubt is no reason.
pub fn obstacles_to_return(cluster: &Cluster, etcd: &str, serves: bool) -> Vec<Finding> {
    let reason = match version(cluster) {
        Some(oldest) if Some(oldest) > Version::parse(etcd) => {
            Some(format!("the cluster's version is {oldest}"))
        }
        None if serves => Some("`pintle status` names no version that can".to_owned()),
        _ => None,
    };
    let refusal = reason.map(|reason| {
        let remedy = "see the other ways back in docs/start/takeover.md";
        Finding::error(format!("etcd {etcd} cannot return, because {reason}"), remedy)
    });
    let conditions = [space(cluster), checkpoints(cluster)].into_iter().flatten();
    let warnings = conditions.map(|it| Finding { severity: Severity::Warning, ..it.finding });
    refusal.into_iter().chain(warnings).collect()
}

/// Returns the reasons why the swap of a further member could close the way back.
pub fn obstacles_to_swap(cluster: &Cluster) -> Option<Finding> {
    let Some(version) = crate::takeover::version_to_hold(cluster) else {
        let text = "the cluster's version is unknown, or is not one of 3.4 to 3.7";
        return Some(Finding::error(text, "swap the members by hand: see docs/start/takeover.md"));
    };
    let finding = may_rise(cluster, Version::parse(&version)?)?.finding;
    Some(Finding { severity: Severity::Error, ..finding })
}

/// Returns whether nothing holds the cluster at its old version any more.
pub fn is_about_to_rise(cluster: &Cluster) -> bool {
    let is_free = |state: &EndpointState| {
        let has_downgrade = state.status.as_ref().and_then(downgrade_target).is_some();
        let is_held = state.max_cluster_version().is_some() || serves_v2(state) || has_downgrade;
        state.metrics.is_pintle() && !is_held
    };
    let all_are_free = cluster.members().iter().all(|it| cluster.state_of(it).is_some_and(is_free));
    all_are_free && cluster.version().is_some_and(|version| version < Version::PINTLE)
}

fn has_v2(cluster: &Cluster) -> bool {
    pintles_where(cluster, |state, _| serves_v2(state)).is_some()
}

/// Returns the lines of `status`; `None` if only etcd answers.
pub(crate) fn summary(cluster: &Cluster) -> Option<Vec<String>> {
    let Some(version) = cluster.version().filter(|version| *version > Version(3, 0)) else {
        let text = match pintles_where(cluster, |_, _| true) {
            Some(_) => "not decided until all members have started",
            None => {
                "unknown, because /metrics shows no cluster version here; check that each member \
                 of pintle shows pintle_max_cluster_version at its --listen-metrics-urls"
            }
        };
        return cluster
            .answering()
            .any(|(it, _)| it.may_be_pintle())
            .then(|| vec![text.to_owned()]);
    };
    pintles_where(cluster, |_, _| true)?;
    let Some(oldest) = self::version(cluster) else {
        return Some(vec![format!("not possible, because etcd {version} has no v2 API")]);
    };
    let reason = match has_v2(cluster) {
        true => ". The version cannot rise while a member has --enable-v2.",
        false => "",
    };
    let mut lines = vec![format!("to etcd {oldest}{reason}")];
    lines.extend(obstacles(cluster, version).iter().map(|it| it.summary.to_owned()));
    Some(lines)
}

/// Returns the findings about the way back. If no member is meant to keep it open, it only matters
/// that it is about to close.
pub(crate) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let obstacles = match cluster.version().filter(|version| *version > Version(3, 0)) {
        Some(version) if wanted_version(cluster).is_some() => obstacles(cluster, version),
        Some(version) => Vec::from_iter(may_rise(cluster, version)),
        None => Vec::new(),
    };
    obstacles.into_iter().map(|obstacle| obstacle.finding).collect()
}

fn obstacles(cluster: &Cluster, version: Version) -> Vec<Obstacle> {
    let all = [
        too_high(cluster, version),
        may_rise(cluster, version),
        space(cluster),
        checkpoints(cluster),
    ];
    all.into_iter().flatten().collect()
}

fn wanted_version(cluster: &Cluster) -> Option<Version> {
    cluster.answering().filter_map(|(state, _)| state.max_cluster_version()).min()
}

fn too_high(cluster: &Cluster, version: Version) -> Option<Obstacle> {
    let wanted = wanted_version(cluster).filter(|wanted| *wanted < version)?;
    let text = format!("etcd {wanted} cannot return, because the cluster version is {version}");
    let remedy = match wanted {
        Version(3, 5..) => {
            cluster.command(&format!("downgrade enable 3.{}", version.1.saturating_sub(1)))
        }
        _ => "to return, restore a snapshot: see docs/start/takeover.md".to_owned(),
    };
    let summary = "The cluster version is above --max-cluster-version.";
    Some(Obstacle { summary, finding: Finding::warning(text, remedy) })
}

fn may_rise(cluster: &Cluster, version: Version) -> Option<Obstacle> {
    let names = pintles_where(cluster, |state, status| match state.max_cluster_version() {
        _ if downgrade_target(status) == Some(version) => false,
        Some(max) => max > version,
        None => version < Version::PINTLE && !serves_v2(state),
    })?;
    let text = format!("these members let the cluster version rise above {version}: {names}");
    let remedy = match version {
        Version(3, 4..) => format!(
            "to keep the way back to etcd, restart them with ETCD_MAX_CLUSTER_VERSION={version}"
        ),
        _ => format!("to keep the way back, leave one member on etcd {version}"),
    };
    let summary = "Not all members hold this version with --max-cluster-version.";
    Some(Obstacle { summary, finding: Finding::warning(text, remedy) })
}

fn space(cluster: &Cluster) -> Option<Obstacle> {
    let names = pintles_where(cluster, storage::may_not_fit_etcd)?;
    let text = format!("etcd needs more space than pintle, and may exceed the quota of {names}");
    let remedy = "raise --quota-backend-bytes by half before etcd returns";
    let summary = "etcd may need a larger --quota-backend-bytes.";
    Some(Obstacle { summary, finding: Finding::warning(text, remedy) })
}

fn checkpoints(cluster: &Cluster) -> Option<Obstacle> {
    pintles_where(cluster, |state, _| {
        let gates = state.metrics.values_by("etcd_server_feature_enabled", "name");
        gates.contains(&("LeaseCheckpoint", 1.0))
    })?;
    let text = "leases have checkpoints. If etcd returns, turn them on there too, or it ends \
                renewed leases early";
    let summary = "etcd must have checkpoints of leases turned on too.";
    Some(Obstacle { summary, finding: Finding::info(text) })
}

/// Returns the version at which a downgrade in progress holds the cluster.
pub(crate) fn downgrade_target(status: &StatusResponse) -> Option<Version> {
    let downgrade = status.downgrade_info.as_ref().filter(|downgrade| downgrade.enabled)?;
    Version::parse(&downgrade.target_version)
}

/// Returns whether a member of pintle has `--enable-v2`, without which it lacks this metric.
fn serves_v2(state: &EndpointState) -> bool {
    state.metrics.value("etcd_debugging_store_watchers").is_some()
}

/// Returns the names of the members of pintle that meet a condition; `None` if there is none.
fn pintles_where(
    cluster: &Cluster,
    condition: impl Fn(&EndpointState, &StatusResponse) -> bool,
) -> Option<String> {
    let found =
        cluster.answering().filter(|(it, status)| it.metrics.is_pintle() && condition(it, status));
    cluster.names(found.filter_map(|(state, _)| state.member_id))
}
