//! The process of a member that `dev` runs.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use pintle_client::{HttpClient, HttpOptions};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep, timeout};

use super::POLL_INTERVAL;
use crate::Error;
use crate::group_guard::GroupGuard;
use crate::setup::at;

/// The time for an answer, and for an orderly stop.
const PATIENCE: Duration = Duration::from_secs(2);

pub(super) struct Member {
    pub(super) name: String,
    /// The address for clients.
    pub(super) address: SocketAddr,
    peer_address: SocketAddr,
    cluster: String,
    data_dir: PathBuf,
    /// A machine without a shell has no guard.
    process: Option<(Child, Option<GroupGuard>)>,
}

impl Member {
    /// Returns the members with these client and peer addresses.
    pub(super) fn all(dir: &Path, addresses: &[[SocketAddr; 2]]) -> Vec<Self> {
        let named = || (1..).map(|number| format!("m{number}")).zip(addresses);
        let entries: Vec<_> =
            named().map(|(name, [_, peer])| format!("{name}=http://{peer}")).collect();
        let members = named().map(|(name, &[address, peer_address])| Self {
            data_dir: dir.join(&name),
            name,
            address,
            peer_address,
            cluster: entries.join(","),
            process: None,
        });
        members.collect()
    }

    fn log(&self) -> PathBuf {
        self.data_dir.with_extension("log")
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
            .arg(&self.data_dir)
            // The variables may be those of a real cluster, and name its backups.
            .env_clear()
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .process_group(0)
            .spawn()?;
        let guard = GroupGuard::start(Pid::from_child(&child)).ok();
        self.process = Some((child, guard));
        Ok(())
    }

    /// Returns whether the member serves clients.
    pub(super) async fn answers(&self) -> bool {
        let url = format!("http://{}", self.address);
        let Ok(client) = HttpClient::new(vec![url], HttpOptions::default()) else { return false };
        let answer = timeout(PATIENCE, client.send(http::Method::GET, "/version", &[])).await;
        matches!(answer, Ok(Ok(_)))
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
            sleep(POLL_INTERVAL).await;
        }
        self.process = None;
    }
}
