//! The version of etcd to which a cluster can return, and what stands in the way.

use pintle_print::finding::Finding;
use pintle_proto::etcdserverpb::StatusResponse;

use crate::versions::Version;
use crate::{Cluster, EndpointState, storage};

/// A condition of the way back.
struct Obstacle {
    /// The sentence for `status`.
    summary: &'static str,
    finding: Finding,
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
    let has_v2 = pintles_where(cluster, |state, _| serves_v2(state)).is_some();
    if version > Version(3, 5) && has_v2 {
        return Some(vec![format!("not possible, because etcd {version} has no v2 API")]);
    }
    // After a downgrade, the db files follow the cluster version a moment later.
    let stored = cluster.answering().filter_map(|(_, it)| Version::parse(&it.storage_version));
    let reason =
        if has_v2 { ". The version cannot rise while a member has --enable-v2." } else { "" };
    let mut lines = vec![format!("to etcd {}{reason}", stored.fold(version, Version::max))];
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
