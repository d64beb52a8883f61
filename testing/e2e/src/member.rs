//! A server process with a data directory.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, bail};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::hosts::Host;
use crate::server::Server;
use crate::service_user::ServiceUser;
use crate::sync_faults::{Supervisor, SyncFaults};
use crate::time;

/// Time limit for the start and for the stop of a member.
const TIMEOUT: Duration = Duration::from_secs(90);

/// The name and the advertised peer URL of all single members, whatever their ports are. Member and
/// cluster ids are computed from them, so the replies of two servers have the same ids.
const NAME: &str = "default";
const PEER_URL: &str = "http://127.0.0.1:2380";

/// The way in which the process of a member is started.
#[derive(Debug)]
pub(crate) enum Launch {
    Directly,
    OnHost(Host),
    AsUser(ServiceUser),
    WithSyncFaults { launcher: PathBuf, faults: Arc<SyncFaults> },
}

/// A member, by default the only one of its cluster. It is killed when it is dropped.
#[derive(Debug)]
pub struct Member {
    /// The directory of the data directory and the log files.
    dir: PathBuf,
    launch: Launch,
    client_port: u16,
    peer_port: u16,
    /// See [`Member::tls_endpoint`].
    separate_tls_port: OnceLock<u16>,
    /// The flags with the name of the member and with its cluster.
    identity: Vec<String>,
    flags: Vec<String>,
    variables: Vec<(String, String)>,
    server: Server,
    child: Option<Child>,
    supervisor: Option<Supervisor>,
    starts: u32,
}

impl Member {
    /// Starts a server with the data directory `dir/data` and waits until it is ready. Its log goes
    /// to `dir` too.
    pub fn start(server: &Server, dir: &Path, flags: &[&str]) -> anyhow::Result<Self> {
        let mut member = Self::new(server, dir, member_flags().to_vec(), flags);
        member.restart(server)?;
        Ok(member)
    }

    /// Prepares a member without starting it.
    pub(crate) fn new(server: &Server, dir: &Path, identity: Vec<String>, flags: &[&str]) -> Self {
        Self {
            dir: dir.to_owned(),
            launch: Launch::Directly,
            client_port: pintle_testkit::free_port(),
            peer_port: pintle_testkit::free_port(),
            separate_tls_port: OnceLock::new(),
            identity,
            flags: flags.iter().map(|&flag| flag.to_owned()).collect(),
            variables: Vec::new(),
            server: server.clone(),
            child: None,
            supervisor: None,
            starts: 0,
        }
    }

    /// Kills the process if it runs, and starts the server on the same directory and ports. Waits
    /// until it is ready.
    pub fn restart(&mut self, server: &Server) -> anyhow::Result<()> {
        self.spawn(server)?;
        self.wait_until_ready()
    }

    /// Like [`Member::restart`], but returns at once.
    pub(crate) fn spawn(&mut self, server: &Server) -> anyhow::Result<()> {
        self.kill()?;
        self.server = server.clone();
        self.starts += 1;
        std::fs::create_dir_all(&self.dir).context("creating the directory of a member")?;
        let log = File::create(self.log_path()).context("creating the log file of a member")?;
        let mut command = self.command(log)?;
        let context = || format!("starting {}", server.path.display());
        if let Launch::WithSyncFaults { faults, .. } = &self.launch {
            let (child, supervisor) = faults.spawn(command).with_context(context)?;
            (self.child, self.supervisor) = (Some(child), Some(supervisor));
        } else {
            self.child = Some(command.spawn().with_context(context)?);
        }
        Ok(())
    }

    /// Returns the flags with name and cluster.
    pub(crate) fn identity(&self) -> &[String] {
        &self.identity
    }

    /// Sets the flags with name and cluster for the next start.
    pub(crate) fn set_identity(&mut self, identity: Vec<String>) {
        self.identity = identity;
    }

    /// Sets the way in which the process is started.
    pub(crate) fn set_launch(&mut self, launch: Launch) {
        self.launch = launch;
    }

    pub(crate) fn sync_faults(&self) -> Option<&SyncFaults> {
        match &self.launch {
            Launch::WithSyncFaults { faults, .. } => Some(faults),
            _ => None,
        }
    }

    /// Adds a flag for the next start. It overrides an earlier flag of the same name.
    pub(crate) fn add_flag(&mut self, flag: &str) {
        self.flags.push(flag.to_owned());
    }

    /// Sets a variable for the next start. An empty value has no effect on the member.
    pub(crate) fn set_variable(&mut self, name: &str, value: &str) {
        self.variables.push((name.to_owned(), value.to_owned()));
    }

    /// Asks the process to stop (SIGTERM) and returns at once.
    pub fn stop_without_waiting(&self) -> anyhow::Result<()> {
        self.signal(Signal::TERM)
    }

    /// Stops the process (SIGTERM) and waits until it has exited.
    pub fn stop(&mut self) -> anyhow::Result<ExitStatus> {
        self.stop_without_waiting()?;
        let mut child = self.child.take().context("the process is gone")?;
        let status = time::wait_until(TIMEOUT, || child.try_wait().transpose());
        match status {
            Some(status) => {
                self.supervisor = None;
                Ok(status?)
            }
            None => {
                self.child = Some(child);
                bail!("{} did not stop within {TIMEOUT:?}\n{}", self.server.name, self.log_tail())
            }
        }
    }

    /// Kills the process (SIGKILL), like a crash. Does nothing if it does not run.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill().context("killing a member")?;
            child.wait().context("waiting for a killed member")?;
        }
        self.supervisor = None;
        Ok(())
    }

    /// Pauses the process (SIGSTOP), as if its machine hung. Waits until all threads have stopped.
    pub fn pause(&self) -> anyhow::Result<()> {
        self.signal(Signal::STOP)?;
        // NOWAIT leaves an exit status to `Child`.
        let events = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(self.process()?), events).context("waiting for a member to pause")?;
        Ok(())
    }

    /// Resumes a paused process (SIGCONT).
    pub fn resume(&self) -> anyhow::Result<()> {
        self.signal(Signal::CONT)
    }

    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        kill_process(self.process()?, signal).context("sending a signal")
    }

    fn process(&self) -> anyhow::Result<Pid> {
        self.child.as_ref().map(Pid::from_child).context("the member does not run")
    }

    /// Removes the data directory, as if the disk were lost. The member must not run.
    pub fn wipe(&self) -> anyhow::Result<()> {
        anyhow::ensure!(self.child.is_none(), "the member still runs");
        std::fs::remove_dir_all(self.data_dir()).context("removing a data directory")
    }

    /// Returns whether the process runs.
    pub fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Returns the exit status if the process has exited by itself.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.as_mut().and_then(|child| child.try_wait().ok().flatten())
    }

    /// Returns the address for clients.
    pub fn address(&self) -> SocketAddr {
        SocketAddr::from((self.ip(), self.client_port))
    }

    fn ip(&self) -> Ipv4Addr {
        match &self.launch {
            Launch::OnHost(host) => host.address,
            _ => Ipv4Addr::LOCALHOST,
        }
    }

    /// Returns the address for clients as `HOST:PORT`.
    pub fn endpoint(&self) -> String {
        self.address().to_string()
    }

    /// Returns the address for clients with TLS. It differs from [`Member::endpoint`] only for etcd
    /// before 3.5. If that has both schemes on one port, a race at its start sometimes gives the
    /// plain gRPC connections to the server that expects TLS.
    pub fn tls_endpoint(&self) -> String {
        if !matches!(self.server.name, "etcd-3.2" | "etcd-3.3" | "etcd-3.4") {
            return self.endpoint();
        }
        format!("{}:{}", self.ip(), self.separate_tls_port.get_or_init(pintle_testkit::free_port))
    }

    /// Returns the address for other members.
    pub fn peer_address(&self) -> SocketAddr {
        SocketAddr::from((self.ip(), self.peer_port))
    }

    /// Returns the path of the data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Returns the name of the current or last server program.
    pub fn name(&self) -> &'static str {
        self.server.name
    }

    /// Returns the current or last server program.
    pub fn server(&self) -> &Server {
        &self.server
    }

    /// Returns the process id if the process was started and not stopped.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Returns the log since the last start.
    pub fn log(&self) -> String {
        self.pid().into_iter().for_each(wait_for_queued_lines);
        let bytes = std::fs::read(self.log_path()).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Returns the last 30 lines of the log, for error messages.
    pub fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let tail = &lines[lines.len().saturating_sub(30)..];
        format!("the log of {} ends with:\n{}", self.server.name, tail.join("\n"))
    }

    /// Waits until the storage version equals the cluster version. etcd updates it only every four
    /// seconds.
    pub fn wait_for_storage_version(&self) -> anyhow::Result<()> {
        let updated = time::wait_until(TIMEOUT, || {
            let (_, body) = self.get("/version").ok()?;
            let cluster = minor_version(&body, "etcdcluster")?;
            (minor_version(&body, "storage")? == cluster).then_some(())
        });
        updated.with_context(|| format!("the storage version is not updated\n{}", self.log_tail()))
    }

    /// Waits for a cluster version, such as `3.4`.
    pub fn wait_for_cluster_version(&self, version: &str) -> anyhow::Result<()> {
        let wanted = format!("\"etcdcluster\":\"{version}.");
        let reached = time::wait_until(TIMEOUT, || {
            self.get("/version").ok().and_then(|(_, body)| body.contains(&wanted).then_some(()))
        });
        reached
            .with_context(|| format!("the cluster version is not {version}\n{}", self.log_tail()))
    }

    /// Sends a GET request over HTTP/1.1. Returns the status code and the body.
    pub fn get(&self, path: &str) -> anyhow::Result<(u16, String)> {
        get(self.address(), path)
    }

    /// Returns the command that starts the server, without its flags.
    fn program(&self) -> anyhow::Result<Command> {
        let path = &self.server.path;
        let mut command = match &self.launch {
            Launch::Directly => Command::new(path),
            Launch::OnHost(host) => host.enter(path),
            Launch::AsUser(user) => return user.command(path),
            Launch::WithSyncFaults { launcher, .. } => {
                let mut command = Command::new(launcher);
                command.arg(path);
                command
            }
        };
        command.env_clear().envs(std::env::var_os("HOME").map(|home| ("HOME", home)));
        Ok(command)
    }

    fn command(&self, log: File) -> anyhow::Result<Command> {
        let client_url = format!("http://{}", self.address());
        let mut command = self.program()?;
        command.arg("--data-dir").arg(self.data_dir());
        command.args(&self.identity);
        let scheme = peer_scheme(&self.flags);
        command.arg("--listen-peer-urls").arg(format!("{scheme}://{}", self.peer_address()));
        // A member with TLS also serves plain text, for the tests.
        let listen = match uses_client_tls(&self.flags) {
            true => format!("https://{},{client_url}", self.tls_endpoint()),
            false => client_url.clone(),
        };
        command.args(["--listen-client-urls", &listen, "--advertise-client-urls", &client_url]);
        command.args(&self.flags).envs(self.variables.clone());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        Ok(command)
    }

    /// Waits until the member is healthy and knows the cluster version. After that, it proposes
    /// nothing on its own.
    pub(crate) fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        let ready = time::wait_until(TIMEOUT, || {
            if !self.is_running() {
                return Some(false);
            }
            // With an alarm, a member is unhealthy but ready.
            let health = self.get("/health");
            let healthy = health.is_ok_and(|(code, body)| code == 200 || body.contains("ALARM"));
            (healthy && self.knows_cluster_version()).then_some(true)
        });
        match ready {
            Some(true) => Ok(()),
            Some(false) => {
                bail!("{} exited during its start\n{}", self.server.name, self.log_tail())
            }
            None => bail!("{} does not become ready\n{}", self.server.name, self.log_tail()),
        }
    }

    fn knows_cluster_version(&self) -> bool {
        self.get("/version").is_ok_and(|(_, body)| minor_version(&body, "etcdcluster").is_some())
    }

    fn log_path(&self) -> PathBuf {
        self.dir.join(format!("{}-{}.log", self.server.name, self.starts))
    }
}

/// Returns whether a member with these flags serves TLS to clients.
fn uses_client_tls<T: AsRef<str>>(flags: &[T]) -> bool {
    flags
        .iter()
        .any(|flag| flag.as_ref().starts_with("--cert-file=") || flag.as_ref() == "--auto-tls")
}

/// Returns the URL scheme between members with these flags.
pub(crate) fn peer_scheme<T: AsRef<str>>(flags: &[T]) -> &'static str {
    let uses_tls = flags.iter().any(|flag| {
        flag.as_ref().starts_with("--peer-cert-file=") || flag.as_ref() == "--peer-auto-tls"
    });
    if uses_tls { "https" } else { "http" }
}

/// Sends a GET request over HTTP/1.1. Returns the status code and the body.
pub(crate) fn get(address: SocketAddr, path: &str) -> anyhow::Result<(u16, String)> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(20)))?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply)?;
    let reply = String::from_utf8_lossy(&reply);
    let (head, body) = reply.split_once("\r\n\r\n").context("the HTTP reply is incomplete")?;
    let code = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    let chunked = head.to_ascii_lowercase().contains("transfer-encoding: chunked");
    let body = if chunked { decode_chunked(body)? } else { body.to_owned() };
    Ok((code.context("the HTTP reply has no status code")?, body))
}

/// Joins the chunks of a body, which are preceded by their lengths in hexadecimal.
fn decode_chunked(mut chunks: &str) -> anyhow::Result<String> {
    let mut body = String::new();
    loop {
        let (len, rest) = chunks.split_once("\r\n").context("a chunk has no length")?;
        let len = usize::from_str_radix(len, 16).context("parsing the length of a chunk")?;
        if len == 0 {
            return Ok(body);
        }
        body.push_str(rest.get(..len).context("a chunk is incomplete")?);
        chunks = rest.get(len..).and_then(|it| it.strip_prefix("\r\n")).unwrap_or_default();
    }
}

/// Returns the flags with the name and the cluster of a single member. Tools that create its data
/// directory take the same flags.
pub fn member_flags() -> [String; 3] {
    [
        format!("--name={NAME}"),
        format!("--initial-advertise-peer-urls={PEER_URL}"),
        format!("--initial-cluster={NAME}={PEER_URL}"),
    ]
}

/// Returns the minor version from a field of the reply to `/version`.
fn minor_version<'a>(versions: &'a str, field: &str) -> Option<&'a str> {
    let (_, after) = versions.split_once(&format!("\"{field}\":\"3."))?;
    after.split_once('.').map(|(minor, _)| minor)
}

impl Drop for Member {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.log_tail());
        }
        // An error means that the process has already exited.
        let _ = self.kill();
    }
}

/// Waits until the threads that write the log of a pintle process have nothing to do. A line is
/// queued before the reply to its call is sent, but may be written later.
pub(crate) fn wait_for_queued_lines(pid: u32) {
    let is_writing = |thread: std::fs::DirEntry| {
        let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        stat.contains("(log) R") || stat.contains("(log) D")
    };
    time::wait_until(Duration::from_secs(1), || {
        let threads = std::fs::read_dir(format!("/proc/{pid}/task"));
        (!threads.into_iter().flatten().flatten().any(is_writing)).then_some(())
    });
}
