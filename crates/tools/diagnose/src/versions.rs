//! The versions of the members and of the cluster.

use std::fmt;
use std::ops::Range;

use pintle_proto::etcdserverpb::Member;

use crate::{Cluster, EndpointState};

/// Major, minor and patch version.
pub(crate) type Release = (u32, u32, u32);

/// The releases whose hashes differ from those of newer ones after a compaction at a deletion.
pub(crate) const OLD_HASHES: &[Range<Release>] = &[(3, 2, 0)..(3, 4, 34), (3, 5, 0)..(3, 5, 16)];

/// A version without the patch number, as clusters have it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version(pub(crate) u32, pub(crate) u32);

impl Version {
    /// The version of etcd that pintle implements.
    pub(crate) const PINTLE: Version = Version(3, 7);

    pub(crate) fn parse(text: &str) -> Option<Version> {
        parse_release(text).map(|(major, minor, _)| Version(major, minor))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}", self.0, self.1)
    }
}

fn parse_release(text: &str) -> Option<Release> {
    let mut parts = text.split(['.', '-', '+']).map(|part| part.parse().ok());
    Some((parts.next()??, parts.next()??, parts.next().flatten().unwrap_or(0)))
}

impl EndpointState {
    /// Returns whether the member runs one of these releases of etcd.
    pub(crate) fn runs_etcd(&self, releases: &[Range<Release>]) -> bool {
        let release = self.status.as_ref().and_then(|status| parse_release(&status.version));
        let is_in_range =
            release.is_some_and(|it| releases.iter().any(|range| range.contains(&it)));
        is_in_range && !self.metrics.is_pintle()
    }

    /// Returns whether the member runs pintle, or has its version and shows no metrics.
    pub fn may_be_pintle(&self) -> bool {
        let version = self.status.as_ref().and_then(|status| Version::parse(&status.version));
        let has_metrics = self.metrics.value("etcd_server_has_leader").is_some();
        self.metrics.is_pintle() || (!has_metrics && version == Some(Version::PINTLE))
    }

    /// Returns whether the member runs an etcd that compacts deletions differently.
    pub fn has_old_hashes(&self) -> bool {
        self.runs_etcd(OLD_HASHES)
    }

    /// Returns the member's `--max-cluster-version`.
    pub(crate) fn max_cluster_version(&self) -> Option<Version> {
        Version::parse(self.metrics.label("pintle_max_cluster_version", "version")?)
    }
}

impl Cluster {
    /// Returns whether a member answers, and [may be pintle](EndpointState::may_be_pintle).
    pub fn may_run_pintle(&self, member: &Member) -> bool {
        self.state_of(member).is_some_and(EndpointState::may_be_pintle)
    }

    /// Returns the highest cluster version that a member has in its metrics.
    pub(crate) fn version(&self) -> Option<Version> {
        let samples = self.answering().flat_map(|(state, _)| {
            state.metrics.values_by("etcd_cluster_version", "cluster_version")
        });
        // etcd keeps a sample with the value 0 for each earlier version.
        samples.filter(|(_, value)| *value > 0.0).filter_map(|(text, _)| Version::parse(text)).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_releases() {
        assert_eq!(parse_release("3.5.21"), Some((3, 5, 21)));
        assert_eq!(parse_release("3.6.0-rc.1"), Some((3, 6, 0)));
        assert_eq!(parse_release("3.4"), Some((3, 4, 0)));
        assert_eq!(parse_release("x"), None);
    }
}
