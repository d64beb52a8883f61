//! The ways to start a new cluster.

use std::cell::OnceCell;
use std::net::SocketAddr;

use anyhow::{Context as _, bail, ensure};
use pintle_state::member_id;

use super::{Cluster, Network, TOKEN, loopback, name_of, peer_url};
use crate::dns_server::{DnsServer, Zone};
use crate::hosts::{Hosts, TEST_ADDRESS};
use crate::links::Links;
use crate::member::peer_scheme;
use crate::server::Server;
use crate::service_user::ServiceUser;
use crate::sync_faults::build_launcher;

impl Cluster {
    /// Starts a member for each of these servers and waits until all are ready.
    pub fn start(name: &str, servers: &[&Server], flags: &[&str]) -> anyhow::Result<Self> {
        Self::new(Network::Links(Links::new()), name, flags)?.start_all(servers)
    }

    /// Like [`Cluster::start`], but each member has a host of its own. This works only inside
    /// [`rerun_in_namespaces`](crate::rerun_in_namespaces). The members are not in the order of
    /// their ids.
    pub fn start_on_hosts(name: &str, servers: &[&Server], flags: &[&str]) -> anyhow::Result<Self> {
        Self::new(Network::Hosts(Hosts::new()?), name, flags)?.start_all(servers)
    }

    /// Like [`Cluster::start`], but the first member leads, and the election timeout is 30 s, so
    /// that a busy machine causes no election. Leases last at least 45 s. Needs two members or
    /// more; the second one has been restarted.
    pub fn start_with_stable_leader(
        name: &str,
        servers: &[&Server],
        flags: &[&str],
    ) -> anyhow::Result<Self> {
        const LONG_TIMEOUT: &str = "--election-timeout=30000";
        // The default timeout of this member brings about the first election.
        const IMPATIENT: usize = 1;
        let sets_timeout = flags.iter().any(|flag| flag.starts_with("--election-timeout"));
        ensure!(!sets_timeout, "remove the election timeout from the flags {flags:?}");
        let all: Vec<_> = (0..servers.len()).collect();
        let identity = |cluster: &Self, index| {
            let mut identity = cluster.identity(index, &all, "new");
            identity.extend((index != IMPATIENT).then(|| LONG_TIMEOUT.to_owned()));
            identity
        };
        let cluster = Self::new(Network::Links(Links::new()), name, flags)?;
        let mut cluster = cluster.start_members(servers, servers.len(), identity)?;
        cluster.move_leader(0)?;
        cluster.flags.push(LONG_TIMEOUT.to_owned());
        all.iter().for_each(|index| cluster.add_flag(*index, LONG_TIMEOUT));
        cluster.stop(IMPATIENT)?;
        cluster.restart(IMPATIENT)?;
        Ok(cluster)
    }

    /// Like [`Cluster::start`], but allows [`Cluster::slow_syncs`] and [`Cluster::stall_syncs`].
    /// Needs `cc` and Linux 5.5.
    pub fn start_with_sync_faults(
        name: &str,
        servers: &[&Server],
        flags: &[&str],
    ) -> anyhow::Result<Self> {
        let mut cluster = Self::new(Network::Links(Links::new()), name, flags)?;
        cluster.sync_launcher = Some(build_launcher(cluster.temp_dir.path())?);
        cluster.start_all(servers)
    }

    /// Like [`Cluster::start`], but a [`ServiceUser`] runs the members, and owns each data
    /// directory and its parent. Needs root, with `CAP_SYS_PTRACE` to find the members' sockets.
    pub fn start_as_service_user(
        name: &str,
        servers: &[&Server],
        flags: &[&str],
    ) -> anyhow::Result<Self> {
        let mut cluster = Self::new(Network::Links(Links::new()), name, flags)?;
        cluster.service_user = Some(ServiceUser::new(cluster.temp_dir.path())?);
        cluster.start_all(servers)
    }

    fn start_all(self, servers: &[&Server]) -> anyhow::Result<Self> {
        let all: Vec<_> = (0..servers.len()).collect();
        let identity = |cluster: &Self, index| cluster.identity(index, &all, "new");
        self.start_members(servers, servers.len(), identity)
    }

    /// Like [`Cluster::start`], but starts the last member when the others are ready.
    pub fn start_with_last_delayed(
        name: &str,
        servers: &[&Server],
        flags: &[&str],
    ) -> anyhow::Result<Self> {
        let all: Vec<_> = (0..servers.len()).collect();
        let identity = |cluster: &Self, index| cluster.identity(index, &all, "new");
        let network = Network::Links(Links::new());
        Self::new(network, name, flags)?.start_members(servers, servers.len() - 1, identity)
    }

    /// Like [`Cluster::start`], but the members find each other with a discovery service, in which
    /// the size of the cluster is already registered. They use TLS for it if `flags` contain
    /// `--discovery-cacert`.
    pub fn start_with_discovery(
        name: &str,
        servers: &[&Server],
        flags: &[&str],
        service: SocketAddr,
        token: &str,
    ) -> anyhow::Result<Self> {
        let secure = flags.iter().any(|flag| flag.starts_with("--discovery-cacert="));
        let scheme = if secure { "https" } else { "http" };
        let discovery = [
            format!("--discovery-token={token}"),
            format!("--discovery-endpoints={scheme}://{service}"),
        ];
        Self::start_with_discovery_flags(name, servers, flags, &discovery)
    }

    /// Like [`Cluster::start_with_discovery`], but with the v2 API: `url` is that of the directory
    /// in which the size of the cluster is registered.
    pub fn start_with_v2_discovery(
        name: &str,
        servers: &[&Server],
        flags: &[&str],
        url: &str,
    ) -> anyhow::Result<Self> {
        Self::start_with_discovery_flags(name, servers, flags, &[format!("--discovery={url}")])
    }

    fn start_with_discovery_flags(
        name: &str,
        servers: &[&Server],
        flags: &[&str],
        discovery: &[String],
    ) -> anyhow::Result<Self> {
        let identity = |cluster: &Self, index: usize| {
            let own = [
                format!("--name={}", name_of(index)),
                format!("--initial-advertise-peer-urls={}", cluster.members[index].peer_url),
            ];
            [&own[..], discovery].concat()
        };
        let network = Network::Links(Links::new());
        Self::new(network, name, flags)?.start_members(servers, servers.len(), identity)
    }

    /// Like [`Cluster::start_on_hosts`], but the members find each other by the SRV records of
    /// `domain`, in a DNS server of the test. Its UDP responses to the member `truncated_client`
    /// are truncated, so that this member must use TCP.
    pub fn start_with_dns(
        name: &str,
        servers: &[&Server],
        flags: &[&str],
        domain: &str,
        truncated_client: usize,
    ) -> anyhow::Result<(Self, DnsServer)> {
        let dns_server = OnceCell::new();
        let identity = |cluster: &Self, index: usize| {
            dns_server.get_or_init(|| cluster.start_dns_server(domain, truncated_client));
            let port = cluster.members[index].member.peer_address().port();
            vec![
                format!("--name={}", name_of(index)),
                format!("--initial-advertise-peer-urls=http://{}.{domain}:{port}", name_of(index)),
                format!("--discovery-srv={domain}"),
                format!("--initial-cluster-token={TOKEN}"),
            ]
        };
        let network = Network::Hosts(Hosts::new()?);
        let started =
            Self::new(network, name, flags)?.start_members(servers, servers.len(), identity);
        let dns_server = dns_server.into_inner().context("the cluster has no member")??;
        Ok((started?, dns_server))
    }

    fn start_dns_server(&self, domain: &str, truncated_client: usize) -> anyhow::Result<DnsServer> {
        let hosts = self.hosts().context("only members on hosts can use the DNS server")?;
        hosts.use_dns_server(&self.temp_dir.join("resolv.conf"))?;
        let mut members = Vec::new();
        for (index, entry) in self.members.iter().enumerate() {
            let SocketAddr::V4(address) = entry.member.peer_address() else {
                bail!("hosts have IPv4 addresses only");
            };
            members.push((name_of(index), *address.ip(), address.port()));
        }
        let truncated_client = members.get(truncated_client).context("no such member")?.1;
        let zone = Zone { domain: domain.to_owned(), members, truncated_client };
        DnsServer::start(&self.runtime, TEST_ADDRESS, zone)
    }

    /// Starts the first `together` members at the same time, and the rest when these are ready.
    /// `identity` returns the flags that tell a member its name and its cluster.
    fn start_members(
        mut self,
        servers: &[&Server],
        together: usize,
        identity: impl Fn(&Self, usize) -> Vec<String>,
    ) -> anyhow::Result<Self> {
        let mut link_addresses: Vec<_> =
            servers.iter().map(|_| loopback(pintle_testkit::free_port())).collect();
        let scheme = peer_scheme(&self.flags);
        link_addresses.sort_by_key(|address| member_id(&[peer_url(scheme, *address)], TOKEN, None));
        for (server, address) in servers.iter().zip(link_addresses) {
            self.prepare_member(server, address)?;
        }
        for group in [0..together, together..servers.len()] {
            for index in group.clone() {
                let identity = identity(&self, index);
                self.members[index].member.set_identity(identity);
                self.spawn(index, servers[index])?;
            }
            for index in group {
                self.members[index].member.wait_until_ready()?;
            }
        }
        Ok(self)
    }
}
