//! The findings of `takeover check` about the versions of etcd.

mod auth_limits;
mod limits;

use std::ops::{Range, RangeInclusive};

use pintle_print::finding::Finding;

use crate::Cluster;
use crate::versions::{Release, Version};
use crate::way_back::downgrade_target;
pub use crate::way_back::{is_about_to_rise, obstacles_to_return, obstacles_to_swap};

/// The values of `--max-cluster-version`.
const HELD_VERSIONS: RangeInclusive<Version> = Version(3, 4)..=Version::PINTLE;

/// Returns the limits that apply to the members, and what to do about the cluster version.
pub fn findings(cluster: &Cluster) -> Vec<Finding> {
    let mut findings = limits::findings(cluster);
    let Some(oldest) = oldest_release(cluster) else { return findings };
    let expected = target_of_downgrade(cluster).unwrap_or(oldest);
    let version = cluster.version().unwrap_or(expected);
    let has_pintle = cluster.answering().any(|(state, _)| state.metrics.is_pintle());
    if version > Version::PINTLE {
        let text = format!("pintle does not start in a cluster of version {version}");
        let remedy =
            cluster.command(&format!("downgrade enable 3.{}", version.1.saturating_sub(1)));
        findings.push(Finding::error(text, remedy));
    } else if version != expected && !has_pintle {
        let text = format!("the cluster version is {version}, but the oldest member has {oldest}");
        findings.push(Finding::warning(
            text,
            "wait until it has changed, for which all members must run",
        ));
    }
    findings.extend(version_to_hold(cluster).and_then(|version| line_to_add(&version)));
    findings
}

fn oldest_release(cluster: &Cluster) -> Option<Version> {
    cluster.answering().filter_map(|(_, status)| Version::parse(&status.version)).min()
}

fn target_of_downgrade(cluster: &Cluster) -> Option<Version> {
    cluster.answering().find_map(|(_, status)| downgrade_target(status))
}

/// Returns the cluster's version, such as `3.5`, if `--max-cluster-version` can hold it.
pub fn version_to_hold(cluster: &Cluster) -> Option<String> {
    // Without metrics, pintle looks like etcd 3.7, whatever version it holds.
    let expected = target_of_downgrade(cluster).or(oldest_release(cluster));
    let stored = cluster.answering().filter_map(|(_, it)| Version::parse(&it.storage_version));
    let version = (cluster.version())
        .or(expected.filter(|version| *version < Version::PINTLE))
        .or(stored.min().filter(|version| version.1 >= 6))?;
    HELD_VERSIONS.contains(&version).then(|| version.to_string())
}

/// Returns whether a text names a later minor version than another.
pub fn is_newer(version: &str, other: &str) -> bool {
    Version::parse(version) > Version::parse(other)
}

/// Returns the setting that holds a cluster version, if there is one for it.
pub fn line_to_add(cluster_version: &str) -> Option<Finding> {
    let version = Version::parse(cluster_version)?;
    let text = format!(
        "so that etcd {version} can return at any time, give each member this variable before the \
         swap: ETCD_MAX_CLUSTER_VERSION={version}"
    );
    HELD_VERSIONS.contains(&version).then(|| Finding::info(text))
}

/// Returns the members that answer and run etcd before 3.`minor`, each with its version.
pub fn members_before(cluster: &Cluster, minor: u32) -> Option<String> {
    members_with(cluster, &[(0, 0, 0)..(3, minor, 0)])
}

fn members_with(cluster: &Cluster, releases: &[Range<Release>]) -> Option<String> {
    let affected = cluster.answering().filter(|(state, _)| state.runs_etcd(releases));
    let names = affected.map(|(state, status)| {
        let name = state.member_id.map(|id| cluster.name(id)).unwrap_or_default();
        format!("{name} ({})", status.version)
    });
    Some(names.collect::<Vec<_>>().join(", ")).filter(|names| !names.is_empty())
}
