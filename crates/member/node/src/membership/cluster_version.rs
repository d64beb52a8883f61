//! The cluster version: raised when all members are new enough, and lowered when an operator
//! enables a downgrade.

use std::time::Duration;

use pintle_proto::etcdserverpb::downgrade_request::DowngradeAction;
use pintle_proto::etcdserverpb::{DowngradeRequest, InternalRaftRequest};
use pintle_proto::membershippb::{ClusterVersionSetRequest, DowngradeInfoSetRequest};
use pintle_state::{Downgrade, Member, MemberId, Version};
use tokio::time::{Instant, timeout_at};

use crate::context::Context;
use crate::context::v2_members::LAST_V2_VERSION;
use crate::driver::Driver;
use crate::status::Status;
use crate::wire::version_compat;
use crate::wire::version_compat::major_minor;
use crate::{Error, PeerResponse, PeerVersion, SERVER_VERSION};

/// Highest cluster version that this member supports.
pub(crate) const MAX_VERSION: Version = Version::new(3, 7);

/// Lowest cluster version.
const MIN_VERSION: Version = Version::new(3, 0);

/// Time between two requests for the versions of the other members.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Time after which a member that does not say what it is counts as etcd.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The lowest version that a member with the v2 API reports.
const MIN_REPORTED_VERSION: Version = Version::new(3, 4);

/// The lowest version whose etcd can read the log after a downgrade.
const MIN_DOWNGRADE_TARGET: Version = Version::new(3, 5);

/// Returns the server version that this member reports to the others.
///
/// The cluster version never exceeds the oldest server version, so a member holds it by reporting
/// `--max-cluster-version`. If the cluster is higher already, the member reports that version, or
/// the leader would refuse a downgrade.
///
/// The v2 API holds the version that the cluster has. A version above 3.5 would keep etcd 3.5 out,
/// and invite members that stop at v2 requests.
fn reported_version(
    max_cluster_version: Option<Version>,
    enable_v2: bool,
    cluster_version: Option<Version>,
) -> Version {
    let known = version_compat::known_cluster_version(cluster_version);
    match max_cluster_version {
        Some(max) => known.map_or(max, |version| version.clamp(max, MAX_VERSION)),
        None if enable_v2 => {
            known.map_or(LAST_V2_VERSION, |it| it.clamp(MIN_REPORTED_VERSION, MAX_VERSION))
        }
        None => SERVER_VERSION.parse().unwrap_or(MAX_VERSION),
    }
}

/// The oldest server version among the members that could be asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct OldestVersion {
    version: Version,
    /// Whether all members have answered.
    is_complete: bool,
}

/// Returns the cluster version to set, or `None` to keep the current one.
fn next_cluster_version(
    cluster_version: Option<Version>,
    oldest: OldestVersion,
    downgrade: &Downgrade,
) -> Option<Version> {
    let Some(cluster_version) = cluster_version else {
        return match oldest {
            OldestVersion { version, is_complete: true } => Some(version),
            // Requests at cluster version 3.0 have the current format, which older members do not
            // know.
            OldestVersion { version, .. }
                if version_compat::logs_plain_passwords(Some(version)) =>
            {
                None
            }
            OldestVersion { .. } => Some(MIN_VERSION),
        };
    };
    let oldest_version = oldest.is_complete.then_some(oldest.version)?;
    if !downgrade.enabled {
        return (cluster_version < oldest_version).then_some(oldest_version);
    }
    let target: Version = downgrade.target_version.parse().ok()?;
    if target == cluster_version {
        return None;
    }
    let below = |version: Version| Some(target) == previous_minor(version);
    let (target_text, agreed_text) = (&downgrade.target_version, cluster_version.to_string());
    if !below(cluster_version) {
        tracing::error!(
            "downgrade-target" = target_text,
            "cluster-version" = agreed_text,
            "Cannot downgrade from cluster-version to downgrade-target"
        );
    } else if !below(oldest_version) {
        tracing::error!(
            "downgrade-target" = target_text,
            "minimal-server-version" = oldest_version.to_string(),
            "Cannot downgrade from minimal-server-version to downgrade-target"
        );
    } else {
        return Some(target);
    }
    None
}

/// Returns the only version that a downgrade from `version` may lead to.
fn previous_minor(version: Version) -> Option<Version> {
    Some(Version::new(version.major, version.minor.checked_sub(1)?))
}

/// Parses the target of a downgrade. The patch number may be missing, and is ignored.
fn parse_target(text: &str) -> Result<Version, Error> {
    let version: Result<Version, _> = text.parse().or_else(|_| format!("{text}.0").parse());
    version.map(Version::to_minor).map_err(|_| Error::DowngradeVersion)
}

/// The handle for the versions of member and cluster, and for downgrades.
#[derive(Clone, Copy)]
pub struct Versions<'a> {
    context: &'a Context,
    driver: &'a Driver,
}

impl<'a> Versions<'a> {
    pub(crate) fn new(driver: &'a Driver) -> Self {
        Self { context: &driver.context, driver }
    }

    /// Returns the version of etcd that this member implements.
    pub fn server(self) -> String {
        SERVER_VERSION.to_owned()
    }

    /// Returns the cluster version, such as `3.7.0`; empty if it is not decided.
    pub fn cluster(self) -> String {
        self.driver.views().members.cluster_version().map_or_else(String::new, |it| it.to_string())
    }

    /// Returns whether log entries must contain passwords, because older members hash them.
    pub fn logs_plain_passwords(self) -> bool {
        version_compat::logs_plain_passwords(self.driver.views().members.cluster_version())
    }

    /// Returns the versions that this member reports to the others. Clients see
    /// [`Versions::server`].
    pub fn reported(self) -> PeerVersion {
        let v2_enabled = self.context.v2_members.is_enabled;
        let server = self.reported_server();
        let cluster = self.cluster();
        let cluster = if cluster.is_empty() { "not_decided".to_owned() } else { cluster };
        PeerVersion { server: server.to_string(), cluster, v2_enabled: Some(v2_enabled) }
    }

    fn reported_server(self) -> Version {
        let Context { limits, v2_members, .. } = self.context;
        let cluster_version = self.driver.views().members.cluster_version();
        reported_version(limits.max_cluster_version, v2_members.is_enabled, cluster_version)
    }

    /// Logs a warning if `--max-cluster-version` has come too late.
    pub(crate) fn warn_if_above_max(self) {
        let Some(max) = self.context.limits.max_cluster_version else { return };
        let cluster_version = self.driver.views().members.cluster_version();
        let Some(version) = cluster_version.filter(|it| it.to_minor() > max) else { return };
        let remedy = match previous_minor(version).filter(|_| max >= MIN_DOWNGRADE_TARGET) {
            Some(target) => format!(
                "while all members run, lower it with `pintle downgrade enable {}`",
                major_minor(target)
            ),
            None => "to return, restore a snapshot: see docs/start/takeover.md".to_owned(),
        };
        tracing::warn!(
            "cluster-version" = major_minor(version),
            "max-cluster-version" = major_minor(max),
            remedy,
            "the cluster version is above --max-cluster-version, so the old etcd cannot return"
        );
    }

    /// Validates, enables or cancels a downgrade. Returns the current cluster version.
    pub async fn downgrade(self, request: &DowngradeRequest) -> Result<String, Error> {
        match DowngradeAction::try_from(request.action) {
            Ok(DowngradeAction::Validate) => {
                let target = parse_target(&request.version)?;
                let cluster_version = self.require_cluster_version()?;
                self.check_target(target).await?;
                return Ok(major_minor(cluster_version));
            }
            Ok(DowngradeAction::Enable) => {
                let enabled = self.enable_downgrade(&request.version).await;
                enabled.inspect_err(|failure| {
                    let error = format!("etcdserver: {failure}");
                    tracing::warn!(error, "reject downgrade request");
                })?;
            }
            Ok(DowngradeAction::Cancel) => {
                // As in etcd, cancelling succeeds if there is no downgrade.
                if let Err(failure) = self.cancel_downgrade().await {
                    let error = format!("etcdserver: {failure}");
                    tracing::warn!(error, "failed to cancel downgrade");
                }
            }
            Err(_) => return Err(Error::UnknownMethod),
        }
        self.require_cluster_version().map(major_minor)
    }

    fn require_cluster_version(self) -> Result<Version, Error> {
        self.driver.views().members.cluster_version().ok_or(Error::NoClusterVersion)
    }

    async fn check_target(self, target: Version) -> Result<(), Error> {
        self.driver.read_barrier().await?;
        let cluster_version = self.require_cluster_version()?;
        // Members that report 3.5 would let it pass, and then no older etcd could start.
        let is_too_low =
            self.context.limits.max_cluster_version.is_some() && target < MIN_DOWNGRADE_TARGET;
        if is_too_low || Some(target) != previous_minor(cluster_version) {
            return Err(Error::DowngradeTarget);
        }
        version_compat::check_downgrade(cluster_version)?;
        if self.driver.views().members.downgrade().enabled {
            return Err(Error::DowngradeUnderWay);
        }
        Ok(())
    }

    async fn enable_downgrade(self, version: &str) -> Result<(), Error> {
        let target = parse_target(version)?;
        self.check_target(target).await?;
        self.set_downgrade(DowngradeInfoSetRequest { enabled: true, ver: target.to_string() }).await
    }

    async fn cancel_downgrade(self) -> Result<(), Error> {
        self.driver.read_barrier().await?;
        if !self.driver.views().members.downgrade().enabled {
            return Err(Error::NoDowngrade);
        }
        self.set_downgrade(DowngradeInfoSetRequest::default()).await
    }

    async fn set_downgrade(self, set: DowngradeInfoSetRequest) -> Result<(), Error> {
        let downgrade_info_set = Some(Box::new(set));
        let request = InternalRaftRequest { downgrade_info_set, ..Default::default() };
        self.driver.propose(request).await.map(drop)
    }

    /// Proposes another cluster version if the members need one. Only the leader calls this.
    pub(crate) async fn update_cluster_version(self) -> Result<(), Error> {
        let members = self.driver.views().members.clone();
        let cluster_version = members.cluster_version();
        let (versions, is_complete) = self.server_versions().await;
        let version = versions.into_iter().min().unwrap_or(MAX_VERSION);
        // With 3.4, nobody serves before the first version. The option speaks for absent members.
        let is_given = self.context.limits.max_cluster_version == Some(version.to_minor())
            && version_compat::logs_plain_passwords(Some(version))
            && version_compat::known_cluster_version(cluster_version).is_none();
        let oldest =
            OldestVersion { version: version.to_minor(), is_complete: is_complete || is_given };
        let Some(next) = next_cluster_version(cluster_version, oldest, &members.downgrade()) else {
            return Ok(());
        };
        let to = major_minor(next);
        match cluster_version.map(major_minor) {
            None => tracing::info!(
                "cluster-version" = to,
                "setting up initial cluster version using v3 API"
            ),
            Some(from) => tracing::info!(from, to, "updating cluster version using v3 API"),
        }
        self.set_cluster_version(next).await?;
        tracing::info!("cluster-version" = to, "cluster version is updated");
        Ok(())
    }

    async fn set_cluster_version(self, version: Version) -> Result<(), Error> {
        let set = ClusterVersionSetRequest { ver: version.to_string() };
        let cluster_version_set = Some(Box::new(set));
        let request = InternalRaftRequest { cluster_version_set, ..Default::default() };
        self.driver.propose(request).await.map(drop)
    }

    /// Writes a held version of 3.4 or 3.5 to the log again. After a restore, only the db file has
    /// it, where these versions do not look. Only the leader calls this.
    pub(crate) async fn repeat_held_version(self) -> Result<(), Error> {
        let held = self.context.limits.max_cluster_version.filter(|max| *max <= LAST_V2_VERSION);
        let Some(held) = held else { return Ok(()) };
        self.driver.read_barrier().await?;
        match self.driver.views().members.cluster_version() == Some(held) {
            true => self.set_cluster_version(held).await,
            false => Ok(()),
        }
    }

    /// Like [`Self::update_cluster_version`], before the leader serves. If the cluster has a
    /// version, that is left to the periodic check: clients must not wait for a silent member.
    pub(crate) async fn update_cluster_version_at_start(self) -> Result<(), Error> {
        let members = self.driver.views().members.clone();
        let is_known = version_compat::known_cluster_version(members.cluster_version()).is_some();
        if is_known && members.list().len() > 1 {
            return Ok(());
        }
        self.update_cluster_version().await
    }

    /// Ends a downgrade when all members run the older version.
    pub(crate) async fn end_downgrade_if_done(self) -> Result<(), Error> {
        let downgrade = self.driver.views().members.downgrade();
        let Ok(target) = downgrade.target_version.parse::<Version>() else { return Ok(()) };
        if !downgrade.enabled {
            return Ok(());
        }
        let (versions, is_complete) = self.server_versions().await;
        if !is_complete || versions.iter().any(|version| version.to_minor() != target.to_minor()) {
            return Ok(());
        }
        let version = downgrade.target_version;
        tracing::info!("cluster-version" = version, "the cluster has been downgraded");
        self.cancel_downgrade().await
    }

    /// Waits until this member knows the format in which the others need its requests: until it has
    /// applied the cluster version and, if there are members before 3.5, until one is set.
    pub(crate) async fn wait_for_cluster_version(self) -> Result<(), Error> {
        let mut is_logged = false;
        while !self.context.member_status.stopped.is_set() {
            self.context.member_status.wait_for_cut_off(false).await;
            match self.driver.read_barrier().await {
                Err(Error::NoLeader | Error::LeaderLost | Error::Timeout) => continue,
                other => other?,
            }
            let cluster_version = version_compat::known_cluster_version(
                self.driver.views().members.cluster_version(),
            );
            if cluster_version
                .is_some_and(|cluster_version| cluster_version > version_compat::MIN_MEMBER_VERSION)
            {
                return Ok(());
            }
            let (versions, _) = self.server_versions().await;
            let oldest = versions.into_iter().min().unwrap_or(MAX_VERSION);
            version_compat::check_member_version(oldest)?;
            if cluster_version.is_some() || !version_compat::logs_plain_passwords(Some(oldest)) {
                return Ok(());
            }
            if !std::mem::replace(&mut is_logged, true) {
                tracing::info!(
                    "minimal-server-version" = major_minor(oldest),
                    "waiting for the members to agree on a cluster version; all must be running"
                );
            }
            if Status::new(self.driver).is_leader()
                && let Err(failure) = self.update_cluster_version().await
            {
                tracing::warn!(error = failure.to_string(), "failed to update cluster version");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(Error::Stopped)
    }

    /// Returns the server versions of all members that answer, and whether all did.
    async fn server_versions(self) -> (Vec<Version>, bool) {
        let mut versions = vec![self.reported_server()];
        let mut all = true;
        for (Member { id, .. }, request) in self.request_versions() {
            let response = match request {
                Some(request) => request.await.map_err(|error| error.to_string()),
                None => Err("no connection to other members".to_owned()),
            };
            let version = response.and_then(|response| {
                response.server.parse::<Version>().map_err(|error| error.to_string())
            });
            let is_new = self.context.peers.record_version_result(id.0, version.is_ok());
            match version {
                Ok(version) => versions.push(version),
                Err(error) => {
                    all = false;
                    if is_new {
                        tracing::warn!("remote-member-id" = %id, error, "failed to get version");
                    }
                }
            }
        }
        (versions, all)
    }

    /// Returns another member that is etcd or does not answer. It asks each time, because a member
    /// can be replaced by etcd with any restart.
    pub(crate) async fn find_possible_etcd(self) -> Option<MemberId> {
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        for (member, request) in self.request_versions() {
            let Some(request) = request else { return Some(member.id) };
            // Only pintle reports this option.
            let answer = timeout_at(deadline, request).await;
            if !matches!(answer, Ok(Ok(PeerVersion { v2_enabled: Some(_), .. }))) {
                return Some(member.id);
            }
        }
        None
    }

    /// Requests the versions of all other members at the same time. The requests are missing if
    /// this member has no transport.
    pub(crate) fn request_versions(self) -> Vec<(Member, Option<PeerResponse<PeerVersion>>)> {
        let members = self.driver.views().members.list().into_iter();
        let others = members.filter(|member| member.id.0 != self.context.member_id);
        let transport = self.context.peers.get();
        let request = |member: Member| {
            let request = transport.map(|transport| transport.version(member.id.0));
            (member, request)
        };
        others.map(request).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(minor: u64) -> Version {
        Version::new(3, minor)
    }

    fn downgrade(to: &str) -> Downgrade {
        Downgrade { target_version: to.to_owned(), enabled: !to.is_empty() }
    }

    const fn all(version: Version) -> OldestVersion {
        OldestVersion { version, is_complete: true }
    }

    const fn some(version: Version) -> OldestVersion {
        OldestVersion { version, is_complete: false }
    }

    #[test]
    fn the_cluster_version_is_the_server_version_unless_a_downgrade_is_enabled() {
        let next_cluster_version = |cluster_version, to| {
            next_cluster_version(cluster_version, all(MAX_VERSION), &downgrade(to))
        };
        assert_eq!(next_cluster_version(None, ""), Some(MAX_VERSION));
        assert_eq!(next_cluster_version(Some(Version::new(3, 4)), ""), Some(MAX_VERSION));
        assert_eq!(next_cluster_version(Some(MAX_VERSION), ""), None);
        assert_eq!(next_cluster_version(Some(MAX_VERSION), "3.6.0"), Some(Version::new(3, 6)));
        assert_eq!(next_cluster_version(Some(Version::new(3, 6)), "3.6.0"), None);
        assert_eq!(next_cluster_version(Some(Version::new(3, 6)), "3.5.0"), None);
        assert_eq!(next_cluster_version(Some(MAX_VERSION), "3.5.0"), None);
    }

    #[test]
    fn the_cluster_version_is_that_of_the_oldest_member() {
        let (old, older) = (Version::new(3, 6), Version::new(3, 5));
        assert_eq!(next_cluster_version(None, all(old), &downgrade("")), Some(old));
        assert_eq!(next_cluster_version(None, some(old), &downgrade("")), Some(MIN_VERSION));
        assert_eq!(next_cluster_version(Some(old), some(MAX_VERSION), &downgrade("")), None);
        assert_eq!(next_cluster_version(Some(older), all(old), &downgrade("")), Some(old));
        assert_eq!(next_cluster_version(Some(old), all(old), &downgrade("")), None);
        assert_eq!(next_cluster_version(Some(MAX_VERSION), all(old), &downgrade("3.6.0")), None);
    }

    #[test]
    fn with_members_before_3_5_no_version_is_set_until_all_have_answered() {
        let oldest = Version::new(3, 4);
        assert_eq!(next_cluster_version(None, some(oldest), &downgrade("")), None);
        assert_eq!(next_cluster_version(None, all(oldest), &downgrade("")), Some(oldest));
    }

    #[test]
    fn downgrade_targets_may_omit_the_patch_number() {
        assert_eq!(parse_target("3.6"), Ok(Version::new(3, 6)));
        assert_eq!(parse_target("3.6.9"), Ok(Version::new(3, 6)));
        for text in ["", "3", "x", "3.6.0.0"] {
            assert_eq!(parse_target(text), Err(Error::DowngradeVersion), "{text}");
        }
    }

    #[test]
    fn a_maximum_lets_the_version_rise_to_it_and_never_lowers_it() {
        for (cluster_version, next) in [
            (None, Some(at(5))),
            (Some(at(2)), Some(at(5))),
            (Some(at(5)), None),
            (Some(at(7)), None),
        ] {
            let oldest = all(reported_version(Some(at(5)), false, cluster_version));
            assert_eq!(next_cluster_version(cluster_version, oldest, &downgrade("")), next);
        }
        let oldest = all(reported_version(Some(at(5)), false, Some(at(7))));
        assert_eq!(next_cluster_version(Some(at(7)), oldest, &downgrade("3.6.0")), Some(at(6)));
    }

    #[test]
    fn a_member_with_the_v2_api_reports_the_cluster_version() {
        for (cluster_version, reported) in [
            (None, at(5)),
            (Some(at(0)), at(5)),
            (Some(at(3)), at(4)),
            (Some(at(4)), at(4)),
            (Some(at(5)), at(5)),
            (Some(at(6)), at(6)),
            (Some(at(7)), at(7)),
            (Some(at(8)), at(7)),
        ] {
            assert_eq!(
                reported_version(None, true, cluster_version),
                reported,
                "{cluster_version:?}"
            );
            assert_eq!(reported_version(None, false, cluster_version).to_string(), SERVER_VERSION);
        }
    }
}
