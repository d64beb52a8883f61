//! Consistency checks of the options that name the initial members.

use pintle_net::{DnsLookup, InitialCluster};

use super::Bootstrapper;

impl<L: DnsLookup> Bootstrapper<'_, L> {
    /// Checks the members of a new cluster.
    pub(super) async fn verify_new(&self, cluster: &InitialCluster) -> Result<(), String> {
        self.verify_local_name(cluster)?;
        self.verify_advertised(cluster).await?;
        verify_unique_urls(cluster, "initial")
    }

    /// Checks the members given for an existing cluster. This member's advertised URLs are not
    /// compared, because the cluster has them since `member add`.
    pub(super) fn verify_existing(&self, cluster: &InitialCluster) -> Result<(), String> {
        self.verify_local_name(cluster)?;
        verify_unique_urls(cluster, "initial")?;
        if self.config.bootstrap.uses_discovery_service() {
            let problem = "discovery URL should not be set when joining existing initial cluster";
            return Err(problem.to_owned());
        }
        Ok(())
    }

    /// Checks the members that the discovery service returned. Another member may have registered
    /// the same name.
    pub(super) fn verify_discovered(
        &self,
        cluster: &InitialCluster,
        local_member_urls: &InitialCluster,
    ) -> Result<(), String> {
        verify_unique_urls(cluster, "discovery")?;
        let name = &self.config.name;
        if cluster.urls_of(name) == local_member_urls.urls_of(name) {
            return Ok(());
        }
        Err(format!("discovery cluster {cluster} has other URLs for {name}: names must differ"))
    }

    fn verify_local_name(&self, cluster: &InitialCluster) -> Result<(), String> {
        let name = &self.config.name;
        cluster.urls_of(name).map(|_| ()).ok_or_else(|| name_not_in_cluster(name))
    }

    /// Checks that `--initial-cluster` has the advertised peer URLs of this member. Member ids are
    /// derived from these URLs, and all members must compute the same ones.
    async fn verify_advertised(&self, cluster: &InitialCluster) -> Result<(), String> {
        let name = &self.config.name;
        let mut advertised = self.config.advertise.peer.clone();
        advertised.sort();
        let in_cluster = cluster.urls_of(name).unwrap_or_default();
        let equal = self.url_resolver().check_equal(&advertised, in_cluster).await;
        equal.map_err(|reason| {
            pintle_net::explain_url_difference(name, &advertised, in_cluster, &reason)
        })
    }
}

pub(super) fn name_not_in_cluster(name: &str) -> String {
    format!("couldn't find local name {name:?} in the initial cluster configuration")
}

/// Checks that no two members have the same URL.
fn verify_unique_urls(cluster: &InitialCluster, kind: &str) -> Result<(), String> {
    match cluster.has_unique_urls() {
        true => Ok(()),
        false => Err(format!("{kind} cluster {cluster} has duplicate url")),
    }
}
