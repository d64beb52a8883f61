//! Joins an existing cluster (`--initial-cluster-state=existing`) to which this member was added.

use std::time::Duration;

use pintle_net::{DnsLookup, InitialCluster, Url};
use pintle_node::{Bootstrap, Member, MemberId, SERVER_VERSION};
use pintle_peer::cluster_info::Versions;

use super::remote_cluster::{self, MemberUrls, RemoteCluster};
use super::url_resolver::UrlResolver;
use super::{Bootstrapper, already_bootstrapped, names_and_urls};

/// Timeout for reading the member list from another member.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for reading versions and downgrade status, plus two election timeouts: the other member
/// may have to find the leader first.
const VERSION_TIMEOUT: Duration = Duration::from_secs(5);
/// Lowest cluster version that can be joined.
const MIN_CLUSTER_VERSION: SemVer = SemVer(3, 0, 0);

impl<L: DnsLookup> Bootstrapper<'_, L> {
    pub(super) async fn join_cluster(&self, cluster: &InitialCluster) -> Result<Bootstrap, String> {
        self.verify_existing(cluster)?;
        let Bootstrap::New { members: local } =
            Bootstrap::with_new(names_and_urls(cluster), &self.config.bootstrap.token)
        else {
            return Err("an initial cluster is always new".to_owned());
        };
        let urls = remote_cluster::peer_urls_of_others(&local, &self.config.name);
        let remote = remote_cluster::fetch(self.dialer, &urls, MEMBERS_TIMEOUT).await;
        let remote =
            remote.map_err(|error| format!("cannot fetch cluster info from peer urls: {error}"))?;
        let local_member = self.find_local_member(&local, &remote).await;
        let local_member = local_member.map_err(|error| {
            format!("error validating peerURLs {}: {error}", describe_cluster(&remote))
        })?;
        if !self.is_compatible(&remote, local_member.id).await {
            return Err("incompatible with current running cluster".to_owned());
        }
        let learners = remote.members.iter().filter(|member| member.is_learner).count();
        if i64::try_from(learners).is_ok_and(|learners| learners > self.config.limits.max_learners)
        {
            return Err("membership: too many learner members in cluster".to_owned());
        }
        // etcd lets such a member in. But a member that has lost its log could vote twice in a
        // term, and the leader counts entries as replicated that it no longer has.
        if local_member.is_started() {
            return Err(already_bootstrapped(local_member));
        }
        Ok(Bootstrap::Join {
            cluster_id: remote.cluster_id,
            member_id: local_member.id.0,
            members: remote.members.clone(),
        })
    }

    /// Returns this member's entry in the cluster's member list. The members in `--initial-cluster`
    /// and those of the cluster must have the same URLs.
    pub(super) async fn find_local_member<'a>(
        &self,
        local: &[Member],
        remote: &'a RemoteCluster,
    ) -> Result<&'a Member, String> {
        if local.len() != remote.members.len() {
            return Err("member count is unequal".to_owned());
        }
        // Members whose URLs are equal as written are paired first. The name server may have no
        // answer for them, or an old one that is now the address of another member.
        let mut candidates: Vec<&Member> = local.iter().collect();
        let (mut pairs, mut unpaired) = (Vec::new(), Vec::new());
        for member in &remote.members {
            match candidates.iter().position(|candidate| has_equal_urls(member, candidate)) {
                Some(at) => pairs.push((member, candidates.remove(at))),
                None => unpaired.push(member),
            }
        }
        let url_resolver = self.url_resolver();
        for member in unpaired {
            let at = find_by_addresses(&url_resolver, member, &candidates).await?;
            pairs.push((member, candidates.remove(at)));
        }
        let own_pair = pairs.into_iter().find(|(_, local)| local.name == self.config.name);
        let local_member = own_pair.map(|(member, _)| member);
        local_member.ok_or_else(|| super::verify::name_not_in_cluster(&self.config.name))
    }

    /// Returns whether this version can join: at least one other member reports a cluster version
    /// in the allowed range, and none reports one outside. Unreachable members do not count.
    pub(super) async fn is_compatible(
        &self,
        remote: &RemoteCluster,
        local_member: MemberId,
    ) -> bool {
        let election = self.config.timeouts.election;
        let timeout = VERSION_TIMEOUT + election * 2;
        let others = remote.members.iter().filter(|member| member.id != local_member);
        let others: Vec<MemberUrls> =
            others.map(|member| (member.id, member.peer_urls.clone())).collect();
        let versions = remote_cluster::fetch_versions(self.dialer, &others, timeout).await;
        let downgrade = remote_cluster::downgrade_enabled(self.dialer, &others, timeout).await;
        let (min, max) = joinable_versions(downgrade);
        are_compatible(&versions, min, max)
    }
}

/// Returns whether two members have the same peer URLs, without resolving names.
fn has_equal_urls(one: &Member, other: &Member) -> bool {
    match (parse_urls(&one.peer_urls), parse_urls(&other.peer_urls)) {
        (Ok(one), Ok(other)) => pintle_net::find_url_difference(&one, &other).is_none(),
        _ => false,
    }
}

/// Returns the position of the candidate whose peer URLs resolve to those of a member.
async fn find_by_addresses<L: DnsLookup>(
    url_resolver: &UrlResolver<'_, L>,
    member: &Member,
    candidates: &[&Member],
) -> Result<usize, String> {
    let mut error = String::new();
    for (at, candidate) in candidates.iter().enumerate() {
        let is_equal = match (parse_urls(&member.peer_urls), parse_urls(&candidate.peer_urls)) {
            (Ok(theirs), Ok(ours)) => url_resolver.check_equal(&theirs, &ours).await,
            (Err(error), _) | (_, Err(error)) => Err(error),
        };
        match is_equal {
            Ok(()) => return Ok(at),
            Err(found) => error = found,
        }
    }
    Err(format!(
        "PeerURLs: no match found for existing member ({}, [{}]), last resolver error ({error})",
        member.id,
        member.peer_urls.join(" ")
    ))
}

/// Returns the lowest and highest cluster version that this member may join. During a downgrade the
/// cluster accepts members of the next lower version, so its version must be one above ours.
fn joinable_versions(downgrade: bool) -> (SemVer, SemVer) {
    let SemVer(major, minor, _) =
        SemVer::parse(SERVER_VERSION).expect("pintle's own version is valid");
    match downgrade {
        false => (MIN_CLUSTER_VERSION, SemVer(major, minor, 0)),
        true => (SemVer(major, minor + 1, 0), SemVer(major, minor + 1, 0)),
    }
}

fn are_compatible(versions: &[(MemberId, Versions)], min: SemVer, max: SemVer) -> bool {
    let mut compatible = false;
    for (id, versions) in versions {
        let warn = |message: &str, min: Option<SemVer>, max: Option<SemVer>| {
            tracing::warn!(
                "remote-member-id" = %id,
                "remote-member-cluster-version" = versions.cluster,
                "minimum-cluster-version-supported" = min.map(tracing::field::display),
                "maximum-cluster-version-supported" = max.map(tracing::field::display),
                "{message}"
            );
        };
        let Some(cluster) = SemVer::parse(&versions.cluster) else {
            warn("failed to parse cluster version of remote member", None, None);
            continue;
        };
        if cluster < min {
            let message = "cluster version of remote member is not compatible; too low";
            warn(message, Some(min), None);
            return false;
        }
        if cluster > max {
            let message = "cluster version of remote member is not compatible; too high";
            warn(message, None, Some(max));
            return false;
        }
        compatible = true;
    }
    compatible
}

/// Major, minor and patch version. Pre-release and build parts are ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SemVer(u64, u64, u64);

impl SemVer {
    fn parse(text: &str) -> Option<SemVer> {
        let release = text.split(['-', '+']).next().unwrap_or_default();
        let mut numbers = release.split('.').map(|number| number.parse().ok());
        let version = SemVer(numbers.next()??, numbers.next()??, numbers.next()??);
        numbers.next().is_none().then_some(version)
    }
}

impl std::fmt::Display for SemVer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}.{}", self.0, self.1, self.2)
    }
}

fn parse_urls(texts: &[String]) -> Result<Vec<Url>, String> {
    texts.iter().map(|text| Url::parse(text).map_err(|error| error.to_string())).collect()
}

/// Formats the cluster as etcd's error texts do.
fn describe_cluster(remote: &RemoteCluster) -> String {
    let members: Vec<_> = remote
        .members
        .iter()
        .map(|member| {
            format!(
                "&{{ID:{} RaftAttributes:{{PeerURLs:[{}] IsLearner:{}}} Attributes:{{Name:{} \
                 ClientURLs:[{}]}}}}",
                member.id,
                member.peer_urls.join(" "),
                member.is_learner,
                member.name,
                member.client_urls.join(" ")
            )
        })
        .collect();
    let cluster = MemberId(remote.cluster_id);
    format!("{{ClusterID:{cluster} Members:[{}] RemovedMemberIDs:[]}}", members.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compatible(versions: &[&str], downgrade: bool) -> bool {
        let remote_version = |cluster: &&str| {
            (MemberId(1), Versions { server: "3.7.1".to_owned(), cluster: (*cluster).to_owned() })
        };
        let (min, max) = joinable_versions(downgrade);
        are_compatible(&versions.iter().map(remote_version).collect::<Vec<_>>(), min, max)
    }

    #[test]
    fn joins_if_one_member_has_a_joinable_version_and_none_another() {
        assert!(compatible(&["3.7.0"], false));
        assert!(compatible(&["not_decided", "3.0.0"], false));
        assert!(compatible(&["3.5.0", "3.6.0-rc.1"], false));
        assert!(!compatible(&[], false));
        assert!(!compatible(&["not_decided", "3.7"], false));
        assert!(!compatible(&["3.7.0", "3.8.0"], false));
        assert!(!compatible(&["2.3.0", "3.7.0"], false));
    }

    #[test]
    fn a_downgrading_cluster_is_joined_by_the_version_below() {
        assert!(compatible(&["3.8.0"], true));
        assert!(!compatible(&["3.7.0"], true));
        assert!(!compatible(&["3.9.0"], true));
    }
}
