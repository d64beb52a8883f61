//! The process of a member that `dev` runs.

use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use pintle_cli::split_flag;
use pintle_client::{ClusterClient, DialOptions, Options};
use pintle_config::options::command_line::{Parsed, parse};
use pintle_proto::etcdserverpb::StatusRequest;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

use super::SHORT_INTERVAL;
use super::directory::Directory;
use super::ports::Ports;
use crate::Error;
use crate::group_guard::GroupGuard;
use crate::setup::at;

/// The time for an answer, and for an orderly stop.
const PATIENCE: Duration = Duration::from_secs(2);

/// The options that `dev` sets, and those that would replace them or lead to another cluster.
const REFUSED_OPTIONS: &str = "name initial-cluster listen-client-urls advertise-client-urls \
    listen-peer-urls initial-advertise-peer-urls enable-console console-allow-writes log-format \
    wal-dir config-file join";

/// Checks the options that the user has given for the members.
pub(super) fn check_options(options: &[OsString]) -> Result<(), Error> {
    for (flag, _) in options.iter().map(|option| split_flag(option)) {
        if REFUSED_OPTIONS.split(' ').any(|name| flag.strip_prefix("--") == Some(name)) {
            return Err(Error::bad_arguments(format!(
                "dev chooses the names, addresses, files and console of its members, so it takes no \
                 {flag}. To choose them yourself, run pintle without dev"
            )));
        }
    }
    let problem = match parse(options) {
        Parsed::Settings(_, rest) => rest.first().map(|word| {
            format!(
                "{} is no option. Write -- in front of a command: pintle dev -- pytest",
                word.display()
            )
        }),
        Parsed::Invalid(settings) => settings.problems.first().map(ToString::to_string),
        Parsed::Help => None,
    };
    problem.map_or(Ok(()), |text| Err(Error::bad_arguments(text)))
}

pub(super) struct Member<'a> {
    pub(super) name: String,
    /// The address for clients.
    pub(super) address: SocketAddr,
    peer_address: SocketAddr,
    cluster: String,
    dir: &'a Directory,
    /// The options of the user.
    options: &'a [OsString],
    /// A machine without a shell has no guard.
    process: Option<(Child, Option<GroupGuard>)>,
}

impl<'a> Member<'a> {
    /// Returns a member for each pair of ports.
    pub(super) fn all(dir: &'a Directory, ports: &Ports, options: &'a [OsString]) -> Vec<Self> {
        let named = || (1..).map(|number| format!("m{number}")).zip(&ports.addresses);
        let entries: Vec<_> =
            named().map(|(name, [_, peer])| format!("{name}=http://{peer}")).collect();
        let members = named().map(|(name, &[address, peer_address])| Self {
            name,
            address,
            peer_address,
            cluster: entries.join(","),
            dir,
            options,
            process: None,
        });
        members.collect()
    }

    /// Returns URLs, since clients of the v2 API need the scheme.
    pub(super) fn endpoints(members: &[Self]) -> Vec<String> {
        members.iter().map(|member| format!("http://{}", member.address)).collect()
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(|(child, _)| child.id())
    }

    fn log(&self) -> PathBuf {
        self.dir.path.join(&self.name).with_extension("log")
    }

    pub(super) fn start(&mut self) -> Result<(), Error> {
        if self.process.is_some() {
            return Ok(());
        }
        let (client, peer) =
            (format!("http://{}", self.address), format!("http://{}", self.peer_address));
        let log = fs::File::options()
            .create(true)
            .append(true)
            .open(self.log())
            .map_err(at(&self.log()))?;
        let child = Command::new(std::env::current_exe()?)
            .args(["--name", &self.name, "--initial-cluster", &self.cluster])
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--enable-console", "--console-allow-writes", "--log-format=console"])
            .arg("--data-dir")
            .arg(self.dir.path.join(&self.name))
            .args(self.options)
            // The variables may be those of a real cluster, and name its backups.
            .env_clear()
            .stdin(self.dir.hold()?)
            .stdout(Stdio::null())
            .stderr(log)
            .process_group(0)
            .spawn()?;
        let guard = GroupGuard::start(Pid::from_child(&child)).ok();
        self.process = Some((child, guard));
        Ok(())
    }

    /// Returns whether the member leads; `None` until it serves clients.
    pub(super) async fn ask_if_leader(&self) -> Option<bool> {
        self.pid()?;
        let client = ClusterClient::pick_first(Options {
            endpoints: vec![self.address.to_string()],
            dial_timeout: PATIENCE,
            request_timeout: PATIENCE,
            keepalive_time: Duration::ZERO,
            keepalive_timeout: PATIENCE,
            user: None,
            tls: DialOptions::default(),
        });
        match client.ok()?.read(&StatusRequest {}).await {
            Ok(status) if status.leader == 0 => None,
            Ok(status) => Some(status.leader == status.header?.member_id),
            // A kept directory may have authentication on.
            Err(error) => error.is_permanent().then_some(false),
        }
    }

    /// Fails once if the process has ended by itself.
    pub(super) fn check_running(&mut self) -> Result<(), Error> {
        let Some((child, _)) = &mut self.process else { return Ok(()) };
        let Some(status) = child.try_wait()? else { return Ok(()) };
        self.process = None;
        let log = fs::read_to_string(self.log()).unwrap_or_default();
        let last_line = log.lines().last().filter(|_| status.code().is_some()).unwrap_or_default();
        Err(Error::failed(format!("{} has ended with {status}. {last_line}", self.name)))
    }

    pub(super) async fn stop(&mut self) {
        let Some((child, _)) = &mut self.process else { return };
        let deadline = Instant::now() + PATIENCE;
        // Signals fail only if the process has ended.
        let _ = kill_process(Pid::from_child(child), Signal::TERM);
        while matches!(child.try_wait(), Ok(None)) {
            if Instant::now() >= deadline {
                let _ = child.kill();
            }
            sleep(SHORT_INTERVAL).await;
        }
        self.process = None;
    }
}
