//! PostgreSQL servers that are managed by Patroni.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use pintle_e2e::{Cluster, TempDir};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::api::{Api, PASSWORD, TTL_S};
use crate::clients::find_client;

/// Time limit of all steps. Another node becomes primary only after the lease of the leader key has
/// expired.
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

/// Name of the cluster in the keys of Patroni and for `patronictl`.
pub(super) const SCOPE: &str = "e2e";

/// Like [`pintle_e2e::wait_until`], with longer pauses: each attempt starts a program or a query.
pub(crate) fn poll<T>(mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
    pintle_e2e::wait_until(TIMEOUT, || {
        let found = attempt();
        if found.is_none() {
            pintle_e2e::sleep(Duration::from_millis(250));
        }
        found
    })
}

/// The programs that these tests need.
#[derive(Debug)]
pub(crate) struct Programs {
    /// Folder with the programs of Patroni.
    pub(crate) patroni: PathBuf,
    pub(crate) postgres: PathBuf,
    run_as: &'static RunAs,
}

/// A command that runs PostgreSQL as another user, since it refuses to run as root.
#[derive(Debug)]
struct RunAs {
    command: &'static [&'static str],
    /// Owner of the files, if it is not root.
    owner: Option<u32>,
}

/// In a user namespace, where all files stay accessible; or as the user `nobody`.
const UNPRIVILEGED: [RunAs; 2] = [
    RunAs { command: &["unshare", "--user", "--map-user=1000", "--map-group=1000"], owner: None },
    RunAs {
        command: &["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"],
        owner: Some(65534),
    },
];

/// For tests that do not run as root.
const CURRENT_USER: RunAs = RunAs { command: &["env"], owner: None };

impl Programs {
    /// Finds the programs, and a way to run them as another user than root.
    pub(crate) fn find() -> Self {
        let clients = find_client("patroni");
        let postgres = pintle_testkit::required("PostgreSQL", find_postgres());
        let users =
            if rustix::process::geteuid().is_root() { &UNPRIVILEGED[..] } else { &[CURRENT_USER] };
        let patroni = clients.join("patroni/bin").canonicalize().unwrap();
        let mut programs = users.iter().map(|run_as| Self {
            patroni: patroni.clone(),
            postgres: postgres.clone(),
            run_as,
        });
        pintle_testkit::required(
            "a user other than root for PostgreSQL",
            programs.find(Self::can_run),
        )
    }

    fn can_run(&self) -> bool {
        let temp_dir = TempDir::new("patroni-user");
        if self.change_owner(temp_dir.path()).is_err() {
            return false;
        }
        let script = r#"touch "$0/file" && "$1/patroni" --version && "$2/initdb" --version"#;
        let mut command = self.command(Path::new("sh"));
        command.args(["-c", script]).arg(temp_dir.path()).arg(&self.patroni).arg(&self.postgres);
        command.output().is_ok_and(|output| output.status.success())
    }

    /// Returns the words before a program that run it as another user than root.
    pub(crate) fn run_as(&self) -> &'static [&'static str] {
        self.run_as.command
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(self.run_as.command[0]);
        command.args(&self.run_as.command[1..]).arg(program);
        command
    }

    pub(crate) fn change_owner(&self, folder: &Path) -> anyhow::Result<()> {
        let owner = self.run_as.owner;
        std::os::unix::fs::chown(folder, owner, owner).context("giving a folder away")
    }
}

/// Returns the folder with all programs of a PostgreSQL server.
fn find_postgres() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut folders: Vec<_> = std::env::split_paths(&path)
        .filter_map(|folder| folder.join("initdb").canonicalize().ok())
        .filter_map(|program| program.parent().map(Path::to_owned))
        .collect();
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    folders.extend(versions.map(|version| version.path().join("bin")));
    let needed = ["initdb", "postgres", "pg_ctl", "pg_basebackup", "pg_rewind", "psql"];
    folders.into_iter().find(|folder| needed.iter().all(|name| folder.join(name).is_file()))
}

/// Two PostgreSQL servers, a primary and its replica.
#[derive(Debug)]
pub(super) struct Nodes {
    programs: Programs,
    api: Api,
    nodes: [Node; 2],
    folder: PathBuf,
}

#[derive(Debug)]
struct Node {
    rest: u16,
    postgres: u16,
    patroni: Option<Child>,
}

impl Nodes {
    /// Starts both nodes, which elect the primary.
    pub(super) fn start(
        programs: Programs,
        api: Api,
        cluster: &Cluster,
        members: &[usize],
    ) -> anyhow::Result<Self> {
        let folder = cluster.temp_dir().join("patroni");
        std::fs::create_dir_all(&folder)?;
        programs.change_owner(&folder)?;
        let node = || Node {
            rest: pintle_e2e::free_port(),
            postgres: pintle_e2e::free_port(),
            patroni: None,
        };
        let mut nodes = Self { programs, api, nodes: [node(), node()], folder };
        let hosts: Vec<_> = members.iter().map(|at| cluster.member(*at).endpoint()).collect();
        for at in 0..nodes.nodes.len() {
            let file = nodes.configuration_path(at);
            std::fs::write(&file, nodes.configuration_text(at, &hosts))?;
            nodes.start_node(at)?;
        }
        Ok(nodes)
    }

    /// Returns a configuration with the shortest TTL that Patroni allows. Replication is
    /// synchronous, so that acknowledged rows survive the loss of a node; fsync is off.
    fn configuration_text(&self, at: usize, hosts: &[String]) -> String {
        // Patroni otherwise finds the other members, and uses them too.
        let stays = hosts.len() == 1;
        let (folder, hosts) = (self.folder.display(), hosts.join(", "));
        let postgres = self.programs.postgres.display();
        let section = self.api.section();
        let Node { rest, postgres: port, .. } = &self.nodes[at];
        format!(
            "\
scope: {SCOPE}
name: p{at}
restapi: {{listen: '127.0.0.1:{rest}', connect_address: '127.0.0.1:{rest}'}}
{section}: {{hosts: [{hosts}], use_proxies: {stays}, username: patroni, password: {PASSWORD}}}
bootstrap:
  dcs:
    ttl: {TTL_S}
    loop_wait: 1
    retry_timeout: 9
    synchronous_mode: true
    postgresql:
      use_pg_rewind: true
      parameters: {{fsync: 'off', shared_buffers: 16MB}}
  initdb: [{{encoding: UTF8}}, {{locale: C}}, data-checksums, no-sync, {{auth: trust}}]
postgresql:
  listen: 127.0.0.1:{port}
  connect_address: 127.0.0.1:{port}
  data_dir: {folder}/p{at}
  bin_dir: {postgres}
  pgpass: {folder}/p{at}.pgpass
  pg_hba: [host all all 127.0.0.1/32 trust, host replication all 127.0.0.1/32 trust]
  parameters: {{unix_socket_directories: '{folder}'}}
  authentication:
    superuser: {{username: postgres}}
    replication: {{username: replicator}}
    rewind: {{username: postgres}}
"
        )
    }

    fn configuration_path(&self, at: usize) -> PathBuf {
        self.folder.join(format!("p{at}.yml"))
    }

    /// Starts a node on its existing data.
    pub(super) fn start_node(&mut self, at: usize) -> anyhow::Result<()> {
        let log = File::options().create(true).append(true).open(self.log_path(at))?;
        let mut command = self.programs.command(&self.programs.patroni.join("patroni"));
        command.arg(self.configuration_path(at)).env("HOME", &self.folder).env("LC_ALL", "C.UTF-8");
        command.current_dir(&self.folder).stdin(Stdio::null());
        command.stdout(log.try_clone()?).stderr(log);
        self.nodes[at].patroni = Some(command.spawn().context("starting patroni")?);
        Ok(())
    }

    fn log_path(&self, at: usize) -> PathBuf {
        self.folder.join(format!("p{at}.log"))
    }

    /// Returns the log of Patroni and PostgreSQL.
    pub(super) fn log(&self, at: usize) -> String {
        String::from_utf8_lossy(&std::fs::read(self.log_path(at)).unwrap_or_default()).into_owned()
    }

    /// Kills Patroni and PostgreSQL at the same time, like the loss of a machine.
    pub(super) fn kill(&mut self, at: usize) -> anyhow::Result<()> {
        self.stop_processes(at, Signal::KILL)
    }

    fn stop_processes(&mut self, at: usize, signal: Signal) -> anyhow::Result<()> {
        if let Some(mut patroni) = self.nodes[at].patroni.take() {
            patroni.kill().context("killing patroni")?;
            patroni.wait().context("waiting for a killed patroni")?;
        }
        let file = self.folder.join(format!("p{at}/postmaster.pid"));
        let pid = || {
            let written = std::fs::read_to_string(&file).ok()?;
            let pid: i32 = written.lines().next()?.trim().parse().ok()?;
            Pid::from_raw(pid).filter(|pid| is_postgres(*pid))
        };
        if let Some(pid) = pid() {
            kill_process(pid, signal).context("ending postgres")?;
            pintle_e2e::wait_until(TIMEOUT, || (!is_postgres(pid)).then_some(()))
                .context("postgres does not end")?;
        }
        Ok(())
    }

    /// Returns name, role and state of all nodes as this one sees them, or `None` if it does not
    /// answer.
    pub(super) fn cluster(&self, at: usize) -> Option<Vec<(String, String, String)>> {
        let reply = self.ask(at, "/cluster")?;
        let text = |member: &Value, name: &str| Some(member.get(name)?.as_str()?.to_owned());
        let members = reply.get("members")?.as_array()?.iter();
        members
            .map(|one| Some((text(one, "name")?, text(one, "role")?, text(one, "state")?)))
            .collect()
    }

    /// Returns the time when a node last read the cluster state, in seconds of the wall clock.
    pub(super) fn dcs_last_seen(&self, at: usize) -> Option<u64> {
        self.ask(at, "/patroni")?.get("dcs_last_seen")?.as_u64()
    }

    /// Returns the timeline, which increases with each new primary.
    pub(super) fn timeline(&self, at: usize) -> Option<u64> {
        self.ask(at, "/patroni")?.get("timeline")?.as_u64()
    }

    fn ask(&self, at: usize, path: &str) -> Option<Value> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.nodes[at].rest)).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
        write!(stream, "GET {path} HTTP/1.0\r\n\r\n").ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        serde_json::from_str(answer.split_once("\r\n\r\n")?.1).ok()
    }

    /// Runs an SQL statement. Returns its output or the error text.
    pub(super) fn sql(&self, at: usize, statement: &str) -> Result<String, String> {
        let port = self.nodes[at].postgres.to_string();
        let mut command = Command::new(self.programs.postgres.join("psql"));
        command.args(["-h", "127.0.0.1", "-p", &port, "-U", "postgres", "-XAtq"]);
        command.args(["-v", "ON_ERROR_STOP=1", "-c", statement]).env("PGCONNECT_TIMEOUT", "5");
        outcome(&mut command, &self.folder)
    }

    /// Runs `patronictl` and returns its output.
    pub(super) fn patronictl(&self, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(self.programs.patroni.join("patronictl"));
        command.arg("-c").arg(self.configuration_path(0)).args(arguments).env("LC_ALL", "C.UTF-8");
        outcome(&mut command, &self.folder)
    }
}

fn outcome(command: &mut Command, folder: &Path) -> Result<String, String> {
    let outcome = pintle_e2e::run(command, "", folder).map_err(|error| format!("{error:#}"))?;
    match outcome.code {
        0 => Ok(outcome.stdout.trim_end().to_owned()),
        code => Err(format!("{code}: {}{}", outcome.stdout, outcome.stderr)),
    }
}

/// Returns whether this process is still running and is PostgreSQL.
fn is_postgres(pid: Pid) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero()));
    stat.is_ok_and(|stat| stat.contains("(postgres)") && !stat.contains(") Z "))
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for at in 0..self.nodes.len() {
            // SIGQUIT ends PostgreSQL at once, but releases its shared memory.
            if let Err(error) = self.stop_processes(at, Signal::QUIT) {
                eprintln!("p{at} could not be stopped: {error:#}");
            }
            if std::thread::panicking() {
                let log = self.log(at);
                let lines: Vec<_> = log.lines().collect();
                let tail = &lines[lines.len().saturating_sub(60)..];
                eprintln!("the log of p{at} ends with:\n{}", tail.join("\n"));
            }
        }
    }
}
