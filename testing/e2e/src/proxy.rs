//! Proxies between clients and members.

use std::fs::File;
use std::net::SocketAddr;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use pintle_testkit::TempDir;
use rustix::process::{Pid, Signal, kill_process};

use crate::member;
use crate::server::Server;
use crate::time;

/// Time limit for the start and for the stop of a proxy.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A process of `gateway start` or `grpc-proxy start`. It is killed when it is dropped.
#[derive(Debug)]
pub struct Proxy {
    child: Child,
    address: SocketAddr,
    temp_dir: TempDir,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // An error means that the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Proxy {
    /// Starts a TCP gateway to these endpoints.
    pub fn gateway(server: &Server, endpoints: &str) -> anyhow::Result<Self> {
        let (command, ready) = ("gateway", "ready to proxy client requests");
        Self::start(server, command, ready, endpoints, |_| vec!["--retry-delay=100ms".to_owned()])
    }

    /// Starts a gRPC proxy to these endpoints.
    pub fn grpc(server: &Server, endpoints: &str, flags: &[&str]) -> anyhow::Result<Self> {
        let (command, ready) = ("grpc-proxy", "started gRPC proxy");
        Self::start(server, command, ready, endpoints, |address| {
            // `flags` come last, so that they can override this one.
            let address = format!("--advertise-client-url={address}");
            [address].into_iter().chain(flags.iter().map(|&flag| flag.to_owned())).collect()
        })
    }

    fn start(
        server: &Server,
        command: &str,
        ready: &str,
        endpoints: &str,
        flags: impl FnOnce(SocketAddr) -> Vec<String>,
    ) -> anyhow::Result<Self> {
        let address = SocketAddr::from(([127, 0, 0, 1], pintle_testkit::free_port()));
        let temp_dir = TempDir::new("proxy");
        let log = File::create(temp_dir.path().join("log")).context("creating the log file")?;
        let child = Command::new(&server.path)
            .args([command, "start"])
            .arg(format!("--listen-addr={address}"))
            .arg(format!("--endpoints={endpoints}"))
            .args(flags(address))
            .current_dir(temp_dir.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .with_context(|| format!("starting {command} of {}", server.name))?;
        let mut proxy = Self { child, address, temp_dir };
        let started = time::wait_until(TIMEOUT, || {
            (proxy.log().contains(ready) || proxy.has_ended()).then_some(())
        });
        anyhow::ensure!(
            started.is_some() && !proxy.has_ended(),
            "the proxy does not start: {}",
            proxy.log()
        );
        Ok(proxy)
    }

    /// Returns the address for clients.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends a GET request over HTTP/1.1. Returns the status code and the body.
    pub fn get(&self, path: &str) -> anyhow::Result<(u16, String)> {
        member::get(self.address, path)
    }

    /// Returns the value of one of the metrics of the proxy itself.
    pub fn metric(&self, name: &str) -> Option<f64> {
        let (_, page) = self.get("/proxy/metrics").ok()?;
        page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
    }

    /// Stops the process (SIGTERM) and waits until it has exited.
    pub fn stop(&mut self) -> anyhow::Result<ExitStatus> {
        kill_process(Pid::from_child(&self.child), Signal::TERM)?;
        let status = time::wait_until(TIMEOUT, || self.child.try_wait().ok().flatten());
        status.with_context(|| format!("the proxy does not exit: {}", self.log()))
    }

    /// Returns the log.
    pub fn log(&self) -> String {
        member::wait_for_queued_lines(self.child.id());
        std::fs::read_to_string(self.temp_dir.path().join("log")).unwrap_or_default()
    }

    /// Returns whether the process has exited by itself.
    pub fn has_ended(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }
}
