//! Starts and stops the servers to be measured.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail};
use pintle_proto::etcdserverpb::{RangeRequest, StatusRequest, StatusResponse};
use rustix::process::{Pid, Signal, kill_process};
use tokio::task::LocalSet;

use crate::grpc::Connection;
use crate::machines::Machine;
use crate::relay::{Relay, Route};

/// A start with many keys can take minutes.
const START_TIMEOUT: Duration = Duration::from_secs(900);
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// The time that a member needs after a large load to write all data to its db file.
const SETTLE_TIME: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Features that the servers of a load need beside the default ones.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ServerFeatures {
    /// TLS for clients and between members.
    pub(crate) tls: bool,
    /// The v2 API, which etcd has from 3.4 to 3.5.
    pub(crate) v2: bool,
    /// The round-trip time between members.
    pub(crate) delay: Duration,
    /// A network namespace for each member. It needs `machines::enter_own_network`.
    pub(crate) has_machines: bool,
    /// Continuous backups of pintle, to [`backup_dir`].
    pub(crate) backups: bool,
    /// Snapshots for members of pintle that are behind, instead of the log on disk.
    pub(crate) prefers_snapshots: bool,
    /// The web console of pintle.
    pub(crate) console: bool,
    /// The number of serving learners of pintle that can be added.
    pub(crate) learners: usize,
}

/// A cluster with one or more members on free loopback ports, with its own directory. Dropping it
/// stops the processes and deletes the directory.
#[derive(Debug)]
pub(crate) struct Server {
    members: Vec<Member>,
    directory: PathBuf,
    _relay: Option<Relay>,
    /// The value of `--initial-cluster`.
    cluster: String,
}

/// A process of the cluster, with all that is needed to restart it.
#[derive(Debug)]
struct Member {
    child: Child,
    program: PathBuf,
    arguments: Vec<String>,
    log: PathBuf,
    endpoint: String,
    data_dir: PathBuf,
    machine: Option<Machine>,
}

impl Server {
    /// Starts the members and waits until each responds to a linearizable read.
    pub(crate) fn start(
        program: &Path,
        base: &Path,
        number: usize,
        members: usize,
        features: ServerFeatures,
    ) -> anyhow::Result<Server> {
        Self::start_with(program, base, number, members, features, &[])
    }

    /// Starts the members with further options.
    pub(crate) fn start_with(
        program: &Path,
        base: &Path,
        number: usize,
        members: usize,
        features: ServerFeatures,
        options: &[String],
    ) -> anyhow::Result<Server> {
        let machines = (0..members).filter(|_| features.has_machines);
        let machines: Vec<_> =
            machines.map(|at| Machine::new(number, at)).collect::<Result<_, _>>()?;
        let (configs, routes) = member_configs(members, features, &machines)?;
        let relay =
            (!routes.is_empty()).then(|| Relay::start(routes, features.delay)).transpose()?;
        let directory = base.join(format!("bench-{}-{number}", std::process::id()));
        fs::create_dir_all(&directory).with_context(|| format!("make {}", directory.display()))?;
        let cluster = configs[0].cluster.clone();
        let mut server = Server { members: Vec::new(), directory, _relay: relay, cluster };
        let mut machines = machines.into_iter();
        for config in configs {
            server.spawn_member(program, &config, machines.next(), options)?;
        }
        for at in 0..members {
            server.wait_until_ready(at).with_context(|| format!("start {}", program.display()))?;
        }
        Ok(server)
    }

    fn spawn_member(
        &mut self,
        program: &Path,
        config: &MemberConfig,
        machine: Option<Machine>,
        more_arguments: &[String],
    ) -> anyhow::Result<()> {
        let log = self.directory.join(format!("{}.log", config.name));
        let endpoint = config.client.clone();
        let data_dir = self.directory.join(&config.name);
        let arguments = [&config.arguments(&data_dir), more_arguments].concat();
        let child = spawn(machine.as_ref(), program, &arguments, &log)?;
        let program = program.to_owned();
        self.members.push(Member { child, program, arguments, log, endpoint, data_dir, machine });
        Ok(())
    }

    /// Returns the name and URLs of one more member, for a cluster without a relay.
    pub(crate) fn new_member_config(
        &self,
        features: ServerFeatures,
    ) -> anyhow::Result<MemberConfig> {
        let config = member_configs(1, features, &[])?.0.remove(0);
        let name = format!("new{}", self.members.len());
        let cluster = format!("{},{name}={}", self.cluster, config.peer);
        Ok(MemberConfig { name, cluster, ..config })
    }

    /// Starts a member that the caller has added to the cluster, without waiting for it.
    pub(crate) fn start_new_member(&mut self, config: &MemberConfig) -> anyhow::Result<()> {
        self.cluster.clone_from(&config.cluster);
        let program = self.members[0].program.clone();
        self.spawn_member(&program, config, None, &["--initial-cluster-state=existing".to_owned()])
    }

    /// Kills the last member and deletes its data directory.
    pub(crate) fn delete_last_member(&mut self) -> anyhow::Result<()> {
        let last = self.members.len() - 1;
        self.kill(last)?;
        Ok(fs::remove_dir_all(self.members.remove(last).data_dir)?)
    }

    /// Returns an error if the process of a member has ended.
    pub(crate) fn check_running(&mut self, at: usize) -> anyhow::Result<()> {
        match self.members[at].child.try_wait()? {
            Some(status) => bail!("the process ended with {status}: {}", self.log_tail()),
            None => Ok(()),
        }
    }

    /// Returns the client URLs, that of the leader first.
    pub(crate) fn endpoints(&self) -> anyhow::Result<Vec<String>> {
        let mut endpoints: Vec<_> =
            self.members.iter().map(|member| member.endpoint.clone()).collect();
        let leader = self.leader()?;
        endpoints.swap(0, leader);
        Ok(endpoints)
    }

    pub(crate) fn endpoint(&self, at: usize) -> &str {
        &self.members[at].endpoint
    }

    /// Returns the data directory of a member.
    pub(crate) fn data_dir(&self, at: usize) -> &Path {
        &self.members[at].data_dir
    }

    /// Returns the db file of a member.
    pub(crate) fn db_file(&self, at: usize) -> PathBuf {
        self.data_dir(at).join("member/snap/db")
    }

    pub(crate) fn pids(&self) -> anyhow::Result<Vec<i32>> {
        self.members.iter().map(Member::pid).collect()
    }

    /// Waits until all members agree on a leader and returns its index.
    pub(crate) fn leader(&self) -> anyhow::Result<usize> {
        let leader = LocalSet::new().block_on(&runtime()?, async {
            tokio::time::timeout(START_TIMEOUT, async {
                loop {
                    if let Ok(Some(leader)) = self.find_leader().await {
                        return leader;
                    }
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            })
            .await
        });
        leader.with_context(|| format!("no leader within {START_TIMEOUT:?}: {}", self.log_tail()))
    }

    pub(crate) async fn status(&self, at: usize) -> anyhow::Result<StatusResponse> {
        Connection::open(self.endpoint(at)).await?.unary(&StatusRequest {}).await
    }

    /// Returns the index of the leader, if all members agree on one.
    pub(crate) async fn find_leader(&self) -> anyhow::Result<Option<usize>> {
        let (mut leaders, mut own) = (Vec::new(), Vec::new());
        for at in 0..self.members.len() {
            let status = self.status(at).await?;
            leaders.push(status.leader);
            own.push(status.header.map_or(0, |header| header.member_id));
        }
        let same = leaders.iter().all(|leader| *leader == leaders[0]);
        Ok(own.iter().position(|id| same && *id == leaders[0]))
    }

    pub(crate) fn machine(&self, at: usize) -> anyhow::Result<&Machine> {
        self.members[at].machine.as_ref().context("the members share one machine")
    }

    /// Kills a member.
    pub(crate) fn kill(&mut self, at: usize) -> anyhow::Result<()> {
        let child = &mut self.members[at].child;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// Restarts a killed member and waits until it responds.
    pub(crate) fn restart(&mut self, at: usize) -> anyhow::Result<()> {
        self.members[at].restart()?;
        self.wait_until_ready(at)
    }

    /// Restarts all members after they have ended, and waits until they respond.
    pub(crate) fn restart_all(&mut self) -> anyhow::Result<()> {
        self.members.iter_mut().try_for_each(Member::restart)?;
        (0..self.members.len()).try_for_each(|at| self.wait_until_ready(at))
    }

    /// Sends a signal to a member.
    pub(crate) fn signal(&self, at: usize, signal: Signal) -> anyhow::Result<()> {
        let pid = Pid::from_raw(self.members[at].pid()?).context("the process has no id")?;
        Ok(kill_process(pid, signal)?)
    }

    /// Waits until the members have finished their work after a large load.
    pub(crate) fn settle(&self) -> anyhow::Result<()> {
        runtime()?.block_on(async { tokio::time::sleep(SETTLE_TIME).await });
        // The system may still have to write what the members have not synced.
        rustix::fs::sync();
        Ok(())
    }

    pub(crate) fn wait_until_ready(&mut self, at: usize) -> anyhow::Result<()> {
        let runtime = runtime()?;
        let member = &mut self.members[at];
        let ready = LocalSet::new().block_on(&runtime, async {
            tokio::time::timeout(START_TIMEOUT, wait_for_read(&mut member.child, &member.endpoint))
                .await
        });
        match ready {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(error.context(self.log_tail())),
            Err(_) => bail!("no response within {START_TIMEOUT:?}: {}", self.log_tail()),
        }
    }

    fn log_tail(&self) -> String {
        let log_tail_of = |member: &Member| {
            let log = fs::read_to_string(&member.log).unwrap_or_default();
            let lines: Vec<_> = log.lines().rev().take(3).collect();
            lines.into_iter().rev().collect::<Vec<_>>().join("\n")
        };
        self.members.iter().map(log_tail_of).collect::<Vec<_>>().join("\n")
    }

    /// Terminates the processes and waits for them. Those that do not end in time are killed.
    pub(crate) fn stop(&mut self) -> anyhow::Result<()> {
        for member in &mut self.members {
            // The id of a process that was waited for may belong to another one by now.
            if let (None, Some(pid)) = (member.child.try_wait()?, Pid::from_raw(member.pid()?)) {
                // If the process has already ended, the wait below notices it.
                let _ = kill_process(pid, Signal::TERM);
            }
        }
        runtime()?.block_on(async {
            let members = &mut self.members;
            let ended = tokio::time::timeout(STOP_TIMEOUT, async {
                for member in members.iter_mut() {
                    while member.child.try_wait()?.is_none() {
                        tokio::time::sleep(POLL_INTERVAL).await;
                    }
                }
                anyhow::Ok(())
            });
            if ended.await.is_err() {
                for member in members {
                    member.child.kill()?;
                    member.child.wait()?;
                }
            }
            Ok(())
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Err(error) = self.stop() {
            let pids: Vec<_> = self.members.iter().map(|member| member.child.id()).collect();
            eprintln!("bench: some of the processes {pids:?} may still run: {error:#}");
        }
        if let Err(error) = fs::remove_dir_all(&self.directory) {
            eprintln!("bench: {} is left: {error}", self.directory.display());
        }
    }
}

impl Member {
    fn restart(&mut self) -> anyhow::Result<()> {
        self.child = spawn(self.machine.as_ref(), &self.program, &self.arguments, &self.log)?;
        Ok(())
    }

    fn pid(&self) -> anyhow::Result<i32> {
        Ok(i32::try_from(self.child.id())?)
    }
}

fn spawn(
    machine: Option<&Machine>,
    program: &Path,
    arguments: &[String],
    log: &Path,
) -> anyhow::Result<Child> {
    let log = File::options().create(true).append(true).open(log)?;
    machine
        .map_or_else(|| Command::new(program), |machine| machine.command(program))
        .args(arguments)
        // Environment variables of the caller must not configure the server.
        .env_clear()
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .with_context(|| format!("start {}", program.display()))
}

pub(crate) fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?)
}

async fn wait_for_read(child: &mut Child, endpoint: &str) -> anyhow::Result<()> {
    loop {
        if let Some(status) = child.try_wait()? {
            bail!("the process ended with {status}");
        }
        if let Ok(Ok(())) =
            tokio::time::timeout(Duration::from_secs(1), linearizable_read(endpoint)).await
        {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn linearizable_read(endpoint: &str) -> anyhow::Result<()> {
    let connection = Connection::open(endpoint).await?;
    let request = RangeRequest { key: "/".into(), ..RangeRequest::default() };
    connection.unary(&request).await?;
    Ok(())
}

/// Name and URLs of a member.
#[derive(Debug)]
pub(crate) struct MemberConfig {
    name: String,
    client: String,
    /// The advertised peer URL, which is that of the relay if there is a delay.
    pub(crate) peer: String,
    listen_peer: String,
    cluster: String,
    features: ServerFeatures,
}

/// Returns the members with free ports, and the routes of their relay. Another process could take
/// a port before the server does, but that is unlikely.
fn member_configs(
    members: usize,
    features: ServerFeatures,
    machines: &[Machine],
) -> anyhow::Result<(Vec<MemberConfig>, Vec<Route>)> {
    let scheme = if features.tls { "https" } else { "http" };
    // Ports stay reserved until all are chosen, so that none is chosen twice.
    let (mut member_configs, mut routes, mut reserved) = (Vec::new(), Vec::new(), Vec::new());
    for number in 0..members {
        let host = machines.get(number).map_or("127.0.0.1", |machine| &machine.address);
        let bind = || {
            let listener = TcpListener::bind("127.0.0.1:0")?;
            anyhow::Ok((format!("{scheme}://{host}:{}", listener.local_addr()?.port()), listener))
        };
        let name = if members == 1 { "bench".to_owned() } else { format!("bench{number}") };
        let ((client, client_listener), (listen_peer, peer_listener)) = (bind()?, bind()?);
        let peer = if features.delay.is_zero() {
            listen_peer.clone()
        } else {
            let (url, listener) = bind()?;
            routes.push((listener, peer_listener.local_addr()?));
            url
        };
        reserved.extend([client_listener, peer_listener]);
        let cluster = String::new();
        member_configs.push(MemberConfig { name, client, peer, listen_peer, cluster, features });
    }
    let initial_cluster: Vec<_> =
        member_configs.iter().map(|one| format!("{}={}", one.name, one.peer)).collect();
    for config in &mut member_configs {
        config.cluster = initial_cluster.join(",");
    }
    Ok((member_configs, routes))
}

impl MemberConfig {
    /// Returns options that all versions of etcd since 3.4 support, with the same values for each
    /// of them, and those of the features that are needed.
    fn arguments(&self, data_dir: &Path) -> Vec<String> {
        let mut arguments = [
            ("name", self.name.clone()),
            ("data-dir", data_dir.display().to_string()),
            ("listen-client-urls", self.client.clone()),
            ("advertise-client-urls", self.client.clone()),
            ("listen-peer-urls", self.listen_peer.clone()),
            ("initial-advertise-peer-urls", self.peer.clone()),
            ("initial-cluster", self.cluster.clone()),
            // The defaults of etcd 3.4 and 3.7 differ.
            ("snapshot-count", "10000".to_owned()),
            ("logger", "zap".to_owned()),
            ("log-outputs", "stderr".to_owned()),
            ("log-level", "warn".to_owned()),
            ("quota-backend-bytes", (64_u64 << 30).to_string()),
            ("auto-tls", self.features.tls.to_string()),
            ("peer-auto-tls", self.features.tls.to_string()),
        ]
        .map(|(name, value)| format!("--{name}={value}"))
        .to_vec();
        if self.features.v2 {
            arguments.push("--enable-v2".to_owned());
        }
        if self.features.learners > 0 {
            arguments.push(format!("--max-learners={}", self.features.learners));
            arguments.push("--learner-serves-clients".to_owned());
        }
        if self.features.backups {
            arguments.push(format!("--backup-url={}", backup_dir(data_dir).display()));
        }
        if self.features.prefers_snapshots {
            arguments.push("--catch-up-log-bytes=0".to_owned());
        }
        arguments.extend(self.features.console.then(|| "--enable-console".to_owned()));
        arguments
    }
}

/// Returns the target for the backups of the member with this data directory.
pub(crate) fn backup_dir(data_dir: &Path) -> PathBuf {
    data_dir.with_extension("backup")
}

/// Returns the version that a program reports with `--version`.
pub(crate) fn version(program: &Path) -> anyhow::Result<String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("run {}", program.display()))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: "));
    let version = version
        .with_context(|| format!("{} does not report the version of etcd", program.display()))?;
    Ok(format!("etcd {version}"))
}
