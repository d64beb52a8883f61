//! Clusters of several members, which may run different programs: pintle and versions of etcd.

mod membership;
mod status;

use std::cell::OnceCell;
use std::net::SocketAddr;
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context as _, bail};
use state::member_id;
use testkit::TempDir;
use tokio::runtime::Runtime;

use crate::dns_server::{DnsServer, Zone};
use crate::grpc::{GrpcClient, Status};
use crate::hosts::{Hosts, TEST_ADDRESS};
use crate::links::Links;
use crate::member::{Member, peer_scheme};
use crate::rpc::Rpc;
use crate::server::Server;
use crate::slots::ClusterSlot;

/// Time limit for anything on which the members have to agree, such as an election.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Time limit for a reply. It is longer than the request timeout of a server.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// The cluster token, from which the ids of the members are computed.
const TOKEN: &str = "e2e";

/// A cluster whose members are numbered from 0 and named `m0`, `m1` and so on.
///
/// The first members are in the order of their ids, so that the member lists of two clusters can be
/// compared. Members that are added later follow them.
#[derive(Debug)]
pub struct Cluster {
    members: Vec<ClusterMember>,
    network: Network,
    flags: Vec<String>,
    runtime: Runtime,
    _slot: ClusterSlot,
    // The last field, so that it is removed after the members have stopped.
    temp_dir: TempDir,
}

/// The connections between the members.
#[derive(Debug)]
enum Network {
    Links(Links),
    Hosts(Hosts),
}

/// A member with its address and state.
#[derive(Debug)]
struct ClusterMember {
    member: Member,
    peer_url: String,
    paused: bool,
}

impl Cluster {
    /// Starts a member for each of these servers and waits until all are ready.
    pub fn start(name: &str, servers: &[&Server], flags: &[&str]) -> anyhow::Result<Self> {
        Self::start_in(Network::Links(Links::new()), name, servers, flags)
    }

    /// Like [`Cluster::start`], but each member has a host of its own. This works only inside
    /// [`rerun_in_namespaces`](crate::rerun_in_namespaces). The members are not in the order of
    /// their ids.
    pub fn start_on_hosts(name: &str, servers: &[&Server], flags: &[&str]) -> anyhow::Result<Self> {
        Self::start_in(Network::Hosts(Hosts::new()?), name, servers, flags)
    }

    fn start_in(
        network: Network,
        name: &str,
        servers: &[&Server],
        flags: &[&str],
    ) -> anyhow::Result<Self> {
        let all: Vec<_> = (0..servers.len()).collect();
        let identity = |cluster: &Self, index| cluster.identity(index, &all, "new");
        Self::start_with(network, name, servers, servers.len(), flags, identity)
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
        Self::start_with(network, name, servers, servers.len() - 1, flags, identity)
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
        Self::start_with(network, name, servers, servers.len(), flags, identity)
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
        let started = Self::start_with(network, name, servers, servers.len(), flags, identity);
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
    fn start_with(
        network: Network,
        name: &str,
        servers: &[&Server],
        together: usize,
        flags: &[&str],
        identity: impl Fn(&Self, usize) -> Vec<String>,
    ) -> anyhow::Result<Self> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let mut cluster = Self {
            members: Vec::new(),
            network,
            flags: flags.iter().map(|&flag| flag.to_owned()).collect(),
            runtime: builder.worker_threads(1).enable_all().build()?,
            _slot: ClusterSlot::take()?,
            temp_dir: TempDir::new(name),
        };
        let mut link_addresses: Vec<_> =
            servers.iter().map(|_| loopback(testkit::free_port())).collect();
        let scheme = peer_scheme(flags);
        link_addresses.sort_by_key(|address| member_id(&[peer_url(scheme, *address)], TOKEN, None));
        for (server, address) in servers.iter().zip(link_addresses) {
            cluster.prepare_member(server, address)?;
        }
        for group in [0..together, together..servers.len()] {
            for index in group.clone() {
                let identity = identity(&cluster, index);
                cluster.members[index].member.set_identity(identity);
                cluster.spawn(index, servers[index])?;
            }
            for index in group {
                cluster.members[index].member.wait_until_ready()?;
            }
        }
        Ok(cluster)
    }

    /// Prepares the next member without starting it, and returns its index. Unless members have
    /// hosts, others reach it at `link_address`.
    fn prepare_member(
        &mut self,
        server: &Server,
        link_address: SocketAddr,
    ) -> anyhow::Result<usize> {
        let index = self.members.len();
        let dir = self.temp_dir.join(&name_of(index));
        let flags: Vec<&str> = self.flags.iter().map(String::as_str).collect();
        let mut member = Member::new(server, &dir, Vec::new(), &flags);
        let peer_address = match &mut self.network {
            Network::Links(links) => {
                links.add(self.runtime.handle(), link_address, member.peer_address())?;
                link_address
            }
            Network::Hosts(hosts) => {
                member.set_host(hosts.add()?);
                member.peer_address()
            }
        };
        self.members.push(ClusterMember {
            member,
            peer_url: peer_url(peer_scheme(&self.flags), peer_address),
            paused: false,
        });
        Ok(index)
    }

    /// Returns the flags that tell a member its name and the initial members of its cluster.
    fn identity(&self, index: usize, initial_members: &[usize], state: &str) -> Vec<String> {
        let cluster =
            initial_members.iter().map(|index| (name_of(*index), &self.members[*index].peer_url));
        let cluster: Vec<_> = cluster.map(|(name, url)| format!("{name}={url}")).collect();
        vec![
            format!("--name={}", name_of(index)),
            format!("--initial-advertise-peer-urls={}", self.members[index].peer_url),
            format!("--initial-cluster={}", cluster.join(",")),
            format!("--initial-cluster-token={TOKEN}"),
            format!("--initial-cluster-state={state}"),
        ]
    }

    fn spawn(&mut self, index: usize, server: &Server) -> anyhow::Result<()> {
        let entry = &mut self.members[index];
        entry.paused = false;
        entry.member.spawn(server)?;
        if let Network::Links(links) = &self.network {
            links.set_pid(index, entry.member.pid());
        }
        Ok(())
    }

    /// Returns the number of members, including removed ones.
    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// Returns a member.
    pub fn member(&self, index: usize) -> &Member {
        &self.members[index].member
    }

    /// Returns the URL at which other members reach a member.
    pub fn peer_url(&self, index: usize) -> &str {
        &self.members[index].peer_url
    }

    /// Returns the members whose processes run and are not paused.
    pub fn running(&self) -> Vec<usize> {
        let is_running = |index: &usize| {
            let entry = &self.members[*index];
            entry.member.pid().is_some() && !entry.paused
        };
        (0..self.members.len()).filter(is_running).collect()
    }

    /// Adds a flag for the next start of a member.
    pub fn add_flag(&mut self, index: usize, flag: &str) {
        self.members[index].member.add_flag(flag);
    }

    /// Returns the directory of the cluster, in which a test may create files too.
    pub fn temp_dir(&self) -> &TempDir {
        &self.temp_dir
    }

    /// Kills a member (SIGKILL), like a crash.
    pub fn kill(&mut self, index: usize) -> anyhow::Result<()> {
        self.members[index].member.kill()
    }

    /// Stops a member (SIGTERM) and waits until it has exited.
    pub fn stop(&mut self, index: usize) -> anyhow::Result<ExitStatus> {
        self.members[index].member.stop()
    }

    /// Removes the data directory of a member, which must not run.
    pub fn wipe(&self, index: usize) -> anyhow::Result<()> {
        self.members[index].member.wipe()
    }

    /// Starts a stopped member on its data directory and waits until it is ready.
    pub fn restart(&mut self, index: usize) -> anyhow::Result<()> {
        let server = self.members[index].member.server().clone();
        self.restart_as(index, &server)
    }

    /// Like [`Cluster::restart`], but with another server.
    pub fn restart_as(&mut self, index: usize, server: &Server) -> anyhow::Result<()> {
        self.spawn(index, server)?;
        self.members[index].member.wait_until_ready()
    }

    /// Starts these stopped members with another server and waits until all are ready.
    pub fn restart_all_as(&mut self, members: &[usize], server: &Server) -> anyhow::Result<()> {
        for index in members {
            self.spawn(*index, server)?;
        }
        members.iter().try_for_each(|index| self.wait_until_ready(*index))
    }

    /// Starts a stopped member and returns at once.
    pub fn restart_without_waiting(&mut self, index: usize) -> anyhow::Result<()> {
        let server = self.members[index].member.server().clone();
        self.spawn(index, &server)
    }

    /// Returns whether a started member has exited by itself.
    pub fn has_ended(&mut self, index: usize) -> bool {
        self.members[index].member.exit_status().is_some()
    }

    /// Waits until a member has exited by itself.
    pub fn wait_for_exit(&mut self, index: usize) -> anyhow::Result<ExitStatus> {
        let member = &mut self.members[index].member;
        let ended = crate::time::wait_until(TIMEOUT, || member.exit_status());
        let ended =
            ended.with_context(|| format!("m{index} does not exit\n{}", member.log_tail()))?;
        member.kill()?;
        Ok(ended)
    }

    /// Waits until a started member is ready.
    pub fn wait_until_ready(&mut self, index: usize) -> anyhow::Result<()> {
        self.members[index].member.wait_until_ready()
    }

    /// Pauses a member (SIGSTOP), as if its machine hung.
    pub fn pause(&mut self, index: usize) -> anyhow::Result<()> {
        self.members[index].paused = true;
        self.members[index].member.pause()
    }

    /// Resumes a paused member (SIGCONT).
    pub fn resume(&mut self, index: usize) -> anyhow::Result<()> {
        self.members[index].paused = false;
        self.members[index].member.resume()
    }

    /// Blocks all traffic between a member and the others until [`Cluster::heal`]. Connections stay
    /// open.
    pub fn isolate(&self, index: usize) {
        for other in (0..self.members.len()).filter(|other| *other != index) {
            self.block(index, other);
            self.block(other, index);
        }
    }

    /// Blocks all traffic from one member to another until [`Cluster::heal`].
    pub fn block(&self, from: usize, to: usize) {
        match &self.network {
            Network::Links(links) => links.block(from, to),
            Network::Hosts(hosts) => hosts.block(from, to).expect("nft and tc work on hosts"),
        }
    }

    /// Ends all network faults. Links deliver the data that they held back.
    pub fn heal(&self) {
        match &self.network {
            Network::Links(links) => links.heal(),
            Network::Hosts(hosts) => hosts.heal().expect("nft and tc work on hosts"),
        }
    }

    /// Delays the traffic from one member to another. For members on hosts, use
    /// [`Hosts::delay_packets`].
    pub fn delay(&self, from: usize, to: usize, delay: Duration) {
        match &self.network {
            Network::Links(links) => links.delay(from, to, delay),
            Network::Hosts(_) => panic!("use Hosts::delay_packets"),
        }
    }

    /// Returns the hosts of the members, if they have any.
    pub fn hosts(&self) -> Option<&Hosts> {
        match &self.network {
            Network::Links(_) => None,
            Network::Hosts(hosts) => Some(hosts),
        }
    }

    /// Moves the data directory of a member to a new disk in memory, of this size. The member must
    /// be on a host and must not run.
    pub fn move_to_small_disk(&mut self, index: usize, megabytes: usize) -> anyhow::Result<()> {
        let Network::Hosts(hosts) = &mut self.network else {
            bail!("the members are not on hosts")
        };
        let data = self.members[index].member.data_dir();
        let before = data.with_extension("before");
        std::fs::rename(&data, &before).context("moving a data directory away")?;
        hosts.mount(&data, megabytes, &before)
    }

    /// Sends a request to a member over a new connection.
    pub fn call<R: Rpc>(&self, index: usize, request: &R) -> Result<R::Reply, Status> {
        self.call_within(REPLY_TIMEOUT, index, None, request)
    }

    /// Like [`Cluster::call`], with an auth token.
    pub fn call_as<R: Rpc>(
        &self,
        token: &str,
        index: usize,
        request: &R,
    ) -> Result<R::Reply, Status> {
        self.call_within(REPLY_TIMEOUT, index, Some(token), request)
    }

    fn call_within<R: Rpc>(
        &self,
        timeout: Duration,
        index: usize,
        token: Option<&str>,
        request: &R,
    ) -> Result<R::Reply, Status> {
        let address = self.members[index].member.address();
        let reply = async {
            let unavailable = |error| Status { code: 14, message: format!("(no reply) {error:#}") };
            let client = GrpcClient::connect(address).await.map_err(unavailable)?;
            let client = match token {
                Some(token) => client.with_token(token),
                None => client,
            };
            client.call(request).await
        };
        let reply = self.runtime.block_on(async { tokio::time::timeout(timeout, reply).await });
        reply.unwrap_or_else(|_| {
            Err(Status { code: 4, message: format!("(no reply) within {timeout:?}") })
        })
    }

    /// Returns the runtime of the cluster, for streams and background tasks.
    pub fn runtime(&self) -> &Runtime {
        &self.runtime
    }

    /// Returns a function that describes an error, with the end of the member's log.
    fn context<'a>(&'a self, index: usize, what: &'a str) -> impl FnOnce() -> String + 'a {
        move || format!("{what} {}\n{}", name_of(index), self.members[index].member.log_tail())
    }
}

/// Returns the name of a member.
pub(crate) fn name_of(index: usize) -> String {
    format!("m{index}")
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

fn peer_url(scheme: &str, address: SocketAddr) -> String {
    format!("{scheme}://{address}")
}
