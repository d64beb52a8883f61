//! Bootstraps a member: forms a new cluster or joins an existing one.
//!
//! ```text
//!   flags, SRV records or discovery service --> initial members
//!     WAL exists? ------------------------------------------------> state from the WAL
//!     new cluster?      --> verify flags --> ask other members ---> Bootstrap::New
//!     existing cluster? --> verify flags --> ask other members ---> Bootstrap::Join
//! ```
//!
//! Error texts are etcd's. Files in reading order: `srv`, `verify`, `url_resolver`,
//! `remote_cluster`, `join`, `discovery`, `v2_discovery`, `registry`.

mod discovery;
mod join;
mod registry;
mod remote_cluster;
mod srv;
mod url_resolver;
mod v2_discovery;
mod verify;

use std::time::Duration;

use pintle_config::{ClusterState, MemberConfig};
use pintle_net::{DnsLookup, InitialCluster, SystemDns};
use pintle_node::rejoin::MemberList;
use pintle_node::{Bootstrap, Member};
use pintle_peer::Dialer;

use discovery::DiscoveryClient;
use remote_cluster::RemoteCluster;
pub(crate) use remote_cluster::member_from;
use v2_discovery::V2DiscoveryClient;

/// Timeout for asking the other members whether this one has been bootstrapped before. It is short
/// because in a new cluster they usually start at the same time and do not answer yet.
const NEW_CLUSTER_TIMEOUT: Duration = Duration::from_secs(1);

/// The initial members of the cluster, read from flags, DNS or this member's own URLs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ClusterSpec {
    pub(crate) members: InitialCluster,
    /// Part of the hash that gives cluster and member ids.
    pub(crate) token: String,
}

/// The reason why a member cannot bootstrap.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BootstrapError {
    /// The options are inconsistent, or the cluster does not accept this member.
    #[error("{0}")]
    Refused(String),
    /// The discovery service did not give a list of members.
    #[error("failed to join discovery cluster ({0})")]
    Discovery(DiscoveryFailure),
}

/// The reason why a discovery service did not give a list of members.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DiscoveryFailure {
    /// The member is registered already, probably because it has lost its data directory.
    #[error("discovery: found duplicate id")]
    DuplicateId,
    /// Two members have registered with the same name.
    #[error("discovery: found duplicate name")]
    DuplicateName,
    /// Another reason.
    #[error("{0}")]
    Other(String),
}

impl From<String> for DiscoveryFailure {
    fn from(reason: String) -> Self {
        DiscoveryFailure::Other(reason)
    }
}

impl From<String> for BootstrapError {
    fn from(reason: String) -> Self {
        BootstrapError::Refused(reason)
    }
}

/// Bootstraps a member that has no WAL.
pub(crate) struct Bootstrapper<'a, L> {
    pub(crate) config: &'a MemberConfig,
    pub(crate) lookup: &'a L,
    pub(crate) dialer: &'a Dialer,
}

/// Returns the bootstrap of a member that has a WAL. The WAL takes precedence; the flags are used
/// only if its very first write was incomplete.
pub(crate) fn with_wal(config: &MemberConfig) -> Option<Bootstrap> {
    if config.bootstrap.uses_discovery_service() {
        tracing::warn!(
            "wal-dir" = config.wal_path().display().to_string(),
            "discovery token is ignored since cluster already initialized; valid logs are found"
        );
    }
    let members = config.bootstrap.members().ok()?;
    let new = config.bootstrap.state != ClusterState::Existing
        && config.healing.join.is_empty()
        && members.urls_of(&config.name).is_some();
    new.then(|| Bootstrap::with_new(names_and_urls(&members), &config.bootstrap.token))
}

/// Returns the initial members for a member without a WAL.
pub(crate) async fn resolve_cluster(config: &MemberConfig) -> anyhow::Result<ClusterSpec> {
    // This step connects to no member.
    let dialer = &Dialer::default();
    let bootstrapper = Bootstrapper { config, lookup: &SystemDns, dialer };
    let cluster = bootstrapper.resolve_cluster().await;
    cluster
        .map_err(|error| anyhow::Error::msg(format!("error setting up initial cluster: {error}")))
}

/// Loads the TLS files for the discovery service, if a member without a WAL would use it.
pub(crate) fn check_discovery_files(config: &MemberConfig) -> Result<(), String> {
    let bootstrap = &config.bootstrap;
    let uses_v3 = bootstrap.uses_discovery_service() && bootstrap.v2_discovery.is_none();
    if uses_v3 && bootstrap.state != ClusterState::Existing {
        discovery::tls(&bootstrap.discovery.tls)?;
    }
    Ok(())
}

/// Bootstraps a member without a WAL.
pub(crate) async fn without_wal(
    config: &MemberConfig,
    dialer: &Dialer,
    cluster: &ClusterSpec,
) -> anyhow::Result<Bootstrap> {
    let bootstrapper = Bootstrapper { config, lookup: &SystemDns, dialer };
    Ok(bootstrapper.bootstrap(cluster).await?)
}

/// Checks the initial members, and returns them with the ids that follow from this token.
pub(crate) async fn initial_members(
    config: &MemberConfig,
    cluster: &ClusterSpec,
    token: &str,
) -> anyhow::Result<Vec<Member>> {
    let bootstrapper = Bootstrapper { config, lookup: &SystemDns, dialer: &Dialer::default() };
    bootstrapper.verify_new(&cluster.members).await.map_err(BootstrapError::Refused)?;
    let (Bootstrap::New { members } | Bootstrap::Join { members, .. }) =
        Bootstrap::with_new(names_and_urls(&cluster.members), token);
    Ok(members)
}

/// Checks that the version of this member fits that of a cluster.
pub(crate) async fn check_versions(
    config: &MemberConfig,
    dialer: &Dialer,
    list: &MemberList,
    own_peer_urls: &[String],
) -> Result<(), String> {
    let remote = RemoteCluster { cluster_id: list.cluster_id, members: list.members.clone() };
    let own_id = list.member_at(own_peer_urls).map(|own| own.id).unwrap_or_default();
    let bootstrapper = Bootstrapper { config, lookup: &SystemDns, dialer };
    // The caller repeats the check, and logs only its result.
    if pintle_logging::silenced(bootstrapper.is_compatible(&remote, own_id)).await {
        return Ok(());
    }
    Err(format!(
        "the cluster has not agreed on a version that this member, {}, can join: see `pintle \
         endpoint status --cluster`",
        pintle_node::SERVER_VERSION
    ))
}

/// Returns whether the options would form a cluster of this member alone if its data were lost.
pub(crate) fn names_only_itself(config: &MemberConfig) -> bool {
    let is_sole =
        |cluster: InitialCluster| cluster.members().len() == 1 && is_among(config, &cluster);
    config.bootstrap.members().is_ok_and(is_sole) && config.healing.join.is_empty()
}

/// Returns whether the initial members have the name of this member, or one of its peer URLs.
pub(crate) fn is_among(config: &MemberConfig, cluster: &InitialCluster) -> bool {
    let mut urls = cluster.members().values().flatten();
    cluster.urls_of(&config.name).is_some() || urls.any(|url| config.advertise.peer.contains(url))
}

impl<L: DnsLookup> Bootstrapper<'_, L> {
    /// Returns the initial members. With a discovery service, only this member is known so far.
    async fn resolve_cluster(&self) -> Result<ClusterSpec, String> {
        let pintle_config::BootstrapConfig { srv, token, .. } = &self.config.bootstrap;
        if let Some(token) = self.config.bootstrap.discovery_token() {
            let (name, urls) = (&self.config.name, &self.config.advertise.peer);
            let pairs: Vec<_> = urls.iter().map(|url| format!("{name}={url}")).collect();
            let members = InitialCluster::parse(&pairs.join(","));
            let members = members.map_err(|error| error.to_string())?;
            return Ok(ClusterSpec { members, token: token.to_owned() });
        }
        let members = match srv {
            Some(srv) => self.members_from_srv(srv).await?,
            None => self.config.bootstrap.members().map_err(|error| error.to_string())?,
        };
        Ok(ClusterSpec { members, token: token.clone() })
    }

    /// Forms or joins the cluster of these initial members.
    pub(crate) async fn bootstrap(
        &self,
        cluster: &ClusterSpec,
    ) -> Result<Bootstrap, BootstrapError> {
        match self.config.bootstrap.state {
            ClusterState::New | ClusterState::Auto => self.new_cluster(cluster).await,
            ClusterState::Existing => Ok(self.join_cluster(&cluster.members).await?),
        }
    }

    /// Forms a new cluster. Fails if another member knows this one as already started: it has lost
    /// its WAL and could vote twice in a term.
    async fn new_cluster(&self, cluster: &ClusterSpec) -> Result<Bootstrap, BootstrapError> {
        self.verify_new(&cluster.members).await?;
        let bootstrap = Bootstrap::with_new(names_and_urls(&cluster.members), &cluster.token);
        let Bootstrap::New { members } = &bootstrap else { return Ok(bootstrap) };
        let Some(local_member) = members.iter().find(|member| member.name == self.config.name)
        else {
            return Err(verify::name_not_in_cluster(&self.config.name).into());
        };
        let urls = remote_cluster::peer_urls_of_others(members, &self.config.name);
        if !self.config.bootstrap.others_are_empty
            && let Ok(remote) = pintle_logging::silenced(remote_cluster::fetch(
                self.dialer,
                &urls,
                NEW_CLUSTER_TIMEOUT,
            ))
            .await
            && remote
                .members
                .iter()
                .any(|it| it.id == local_member.id && !it.client_urls.is_empty())
        {
            return Err(already_bootstrapped(local_member).into());
        }
        if !self.config.bootstrap.uses_discovery_service() {
            return Ok(bootstrap);
        }
        let members = self
            .discover(local_member, &cluster.members)
            .await
            .map_err(BootstrapError::Discovery)?;
        self.verify_discovered(&members, &cluster.members)?;
        Ok(Bootstrap::with_new(names_and_urls(&members), &cluster.token))
    }

    async fn discover(
        &self,
        local_member: &Member,
        local_member_urls: &InitialCluster,
    ) -> Result<InitialCluster, DiscoveryFailure> {
        let id = local_member.id.to_string();
        if let Some(config) = &self.config.bootstrap.v2_discovery {
            tracing::info!("Bootstrapping cluster using v2 discovery.");
            let discovery = V2DiscoveryClient::new(config, &id)?;
            return discovery.join(local_member_urls).await;
        }
        tracing::info!("Bootstrapping cluster using v3 discovery.");
        let discovery = DiscoveryClient::new(&self.config.bootstrap.discovery)?;
        Ok(discovery.join(&id, local_member_urls).await?)
    }
}

/// Returns etcd's error text with advice.
fn already_bootstrapped(local_member: &Member) -> String {
    format!(
        "member {id} has already been bootstrapped (it has lost its data directory, or was given \
         another one: bring that back, or remove the member from the cluster with `pintle member \
         remove {id}`, add it anew with `pintle member add`, and start it with \
         --initial-cluster-state=existing)",
        id = local_member.id
    )
}

fn names_and_urls(cluster: &InitialCluster) -> impl Iterator<Item = (&String, Vec<String>)> {
    let members = cluster.members().iter();
    members.map(|(name, urls)| (name, urls.iter().map(|url| url.as_str().to_owned()).collect()))
}

#[cfg(test)]
mod tests;
