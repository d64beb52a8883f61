//! Clusters of several members, which may run different programs: pintle and versions of etcd.

mod disk_faults;
mod joining;
mod membership;
mod network_faults;
mod start;
mod status;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use pintle_proto::Rpc;
use pintle_testkit::TempDir;
use tokio::runtime::Runtime;

use crate::background_client::{BackgroundClient, ClientOptions};
use crate::grpc::{GrpcClient, Status, reply_within};
use crate::hosts::Hosts;
use crate::links::Links;
use crate::member::{Launch, Member, peer_scheme};
use crate::server::Server;
use crate::service_user::ServiceUser;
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
    /// The user who runs the members, if not that of the test.
    service_user: Option<ServiceUser>,
    /// The program that starts the members, if their syncs can be delayed.
    sync_launcher: Option<PathBuf>,
    flags: Vec<String>,
    /// The auth token of calls that name none.
    pub token: Option<String>,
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
    /// Returns a cluster without members.
    fn new(network: Network, name: &str, flags: &[&str]) -> anyhow::Result<Self> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        Ok(Self {
            members: Vec::new(),
            network,
            service_user: None,
            sync_launcher: None,
            flags: flags.iter().map(|&flag| flag.to_owned()).collect(),
            token: None,
            runtime: builder.worker_threads(1).enable_all().build()?,
            _slot: ClusterSlot::take()?,
            temp_dir: TempDir::new(name),
        })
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
        if let Some(user) = &self.service_user {
            user.create_dir(&dir)?;
            member.set_launch(Launch::AsUser(user.clone()));
        } else if let Some(launcher) = self.sync_launcher.clone() {
            member.set_launch(Launch::WithSyncFaults { launcher, faults: Arc::default() });
        }
        let peer_address = match &mut self.network {
            Network::Links(links) => {
                links.add(self.runtime.handle(), link_address, member.peer_address())?;
                link_address
            }
            Network::Hosts(hosts) => {
                member.set_launch(Launch::OnHost(hosts.add()?));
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

    /// Kills a member if it runs, starts it with this server, and returns at once.
    pub fn spawn(&mut self, index: usize, server: &Server) -> anyhow::Result<()> {
        let entry = &mut self.members[index];
        entry.paused = false;
        let Network::Links(links) = &self.network else { return entry.member.spawn(server) };
        // All links wait during the start, which should not include the end of an old process.
        entry.member.kill()?;
        links.register_process(index, || entry.member.spawn(server).map(|()| entry.member.pid()))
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

    /// Sets a variable for the next start of all members. Unlike a flag of pintle, etcd ignores it.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.members.iter_mut().for_each(|entry| entry.member.set_variable(name, value));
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

    /// Returns the hosts of the members, if they have any.
    pub fn hosts(&self) -> Option<&Hosts> {
        match &self.network {
            Network::Links(_) => None,
            Network::Hosts(hosts) => Some(hosts),
        }
    }

    /// Returns the user of a cluster from [`Cluster::start_as_service_user`].
    pub fn service_user(&self) -> &ServiceUser {
        self.service_user.as_ref().expect("the cluster comes from start_as_service_user")
    }

    /// Starts a client in the background, with the endpoints of all members.
    pub fn start_client(&self, options: ClientOptions) -> anyhow::Result<BackgroundClient> {
        let endpoints = self.members.iter().map(|entry| entry.member.address());
        BackgroundClient::start(endpoints.collect(), options)
    }

    /// Sends a request to a member over a new connection.
    pub fn call<R: Rpc>(&self, index: usize, request: &R) -> Result<R::Reply, Status> {
        self.call_within(REPLY_TIMEOUT, index, None, request)
    }

    /// Like [`Cluster::call`], but repeats the request until it succeeds, for example after an
    /// election. A write may be applied more than once.
    pub fn call_until_ok<R: Rpc>(&self, index: usize, request: &R) -> anyhow::Result<R::Reply> {
        let reply = crate::time::repeat_until_ok(TIMEOUT, R::PATH, || self.call(index, request));
        reply.with_context(self.context(index, "calling"))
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

    /// Like [`Cluster::call`], with this time limit and an optional auth token.
    pub fn call_within<R: Rpc>(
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
            let client = match token.or(self.token.as_deref()) {
                Some(token) => client.with_token(token),
                None => client,
            };
            client.call(request).await
        };
        self.runtime.block_on(reply_within(timeout, reply))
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
