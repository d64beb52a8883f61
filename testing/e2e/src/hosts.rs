//! Simulated hosts: each member runs in a network namespace of its own. A bridge connects them, and
//! each host has a filter that drops packets.
//!
//! ```text
//!   the test ----- bridge ----- m0, 10.73.0.1: filter, shaper
//!   10.73.0.254       |
//!                     '-------- m1, 10.73.0.2: filter, shaper
//! ```
//!
//! The test runs a second time inside new namespaces, where it may change the network and which the
//! kernel removes at its end.
//!
//! Unlike `links`, which hold data back, this drops packets, including TCP's acknowledgements.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use pintle_testkit::{TempDir, require};

use crate::command;
use crate::server::Server;

/// The environment variable that marks the inner run. Its value is the path of a file that the
/// inner run creates, to show that it has started.
const INNER_RUN: &str = "PINTLE_E2E_INSIDE";

/// Creates all namespaces that a test changes. When the first process in the PID namespace ends,
/// the kernel kills all others.
const UNSHARE: [&str; 6] = ["--net", "--mount", "--pid", "--mount-proc", "--fork", "--kill-child"];

/// A script that creates one of everything that hosts need. It fails if the machine does not
/// support something.
const CAPABILITY_CHECK: &str = "set -e
    mount -t tmpfs tmpfs /run
    ip link add e2e type bridge
    ip netns add e2e
    ip link add e2e0 type veth peer name e2e1 netns e2e
    nsenter --net=/run/netns/e2e nft add table ip e2e
    tc qdisc show dev e2e0";

/// Runs a test a second time, inside new namespaces. `test` is the full name of the test.
///
/// Returns true in the inner run, in which the test must go on. Returns false in the outer run,
/// after the inner one has passed.
pub fn rerun_in_namespaces(test: &str, server: &Server) -> bool {
    if let Some(started) = std::env::var_os(INNER_RUN) {
        std::fs::write(started, "").expect("the outer run has created the directory");
        return true;
    }
    let dir = TempDir::new("hosts");
    let check = command::run(unshare("sh").args(["-c", CAPABILITY_CHECK]), "", dir.path());
    let is_supported = check.as_ref().is_ok_and(|output| output.code == 0);
    if !is_supported {
        eprintln!("{check:?}");
    }
    require("network namespaces", is_supported);
    let started = dir.join("started");
    let test_binary = std::env::current_exe().expect("the path of the test binary is known");
    let mut inner = unshare(test_binary);
    inner.args([test, "--exact", "--include-ignored", "--nocapture"]);
    inner.env(INNER_RUN, &started).env("PINTLE_BIN", &server.path);
    let status = inner.status().expect("unshare is installed, since the check has passed");
    assert!(started.exists(), "there is no test {test}");
    assert!(status.success(), "{test} in namespaces: {status}");
    false
}

/// Returns a command that runs a program in new namespaces.
fn unshare(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new("unshare");
    command.args(UNSHARE);
    if !rustix::process::geteuid().is_root() {
        command.arg("--map-root-user");
    }
    command.arg("--").arg(program);
    command
}

/// The address of the test on the bridge.
pub(crate) const TEST_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 73, 0, 254);

const RESOLV_CONF: &str = "/etc/resolv.conf";

/// The hosts of a cluster and the network between them. Members are numbered from 0.
#[derive(Debug)]
pub struct Hosts {
    count: usize,
    /// Mount points of the disks in memory.
    disks: Vec<PathBuf>,
}

impl Hosts {
    /// Creates the bridge and connects the test to it.
    pub(crate) fn new() -> anyhow::Result<Self> {
        ensure!(std::env::var_os(INNER_RUN).is_some(), "call rerun_in_namespaces first");
        // `ip netns` keeps a file for each namespace in /run.
        run("mount", "-t tmpfs tmpfs /run")?;
        run("ip", "link set lo up")?;
        run("ip", "link add e2e type bridge")?;
        run("ip", &format!("address add {TEST_ADDRESS}/24 dev e2e"))?;
        run("ip", "link set e2e up")?;
        Ok(Self { count: 0, disks: Vec::new() })
    }

    /// Creates the host of the next member.
    pub(crate) fn add(&mut self) -> anyhow::Result<Host> {
        let member = self.count;
        let host = Host { address: address(member), name: name(member) };
        let Host { name, address } = &host;
        run("ip", &format!("netns add {name}"))?;
        run("ip", &format!("link add {name} type veth peer name eth0 netns {name}"))?;
        run("ip", &format!("link set {name} master e2e up"))?;
        run("ip", &format!("-n {name} link set lo up"))?;
        run("ip", &format!("-n {name} address add {address}/24 dev eth0"))?;
        run("ip", &format!("-n {name} link set eth0 up"))?;
        run_on(member, "nft", "add table ip e2e")?;
        run_on(member, "nft", "add chain ip e2e received { type filter hook input priority 0; }")?;
        self.count += 1;
        Ok(host)
    }

    /// Makes the DNS server at [`TEST_ADDRESS`] the resolver of all hosts, by mounting `file` over
    /// `/etc/resolv.conf`.
    pub(crate) fn use_dns_server(&self, file: &Path) -> anyhow::Result<()> {
        std::fs::write(file, format!("nameserver {TEST_ADDRESS}\n")).context("writing a file")?;
        // If it is a symbolic link into /run, the mount over /run has hidden its target.
        if let Ok(target) = std::fs::read_link(RESOLV_CONF) {
            let target = Path::new("/etc").join(target);
            let dir = target.parent().context("the target of /etc/resolv.conf has no parent")?;
            std::fs::create_dir_all(dir).context("creating the directory of resolv.conf")?;
            std::fs::OpenOptions::new().append(true).create(true).open(&target)?;
        }
        run("mount", &format!("--bind {} {RESOLV_CONF}", file.display()))
    }

    /// Drops all packets from one member to another.
    pub(crate) fn block(&self, from: usize, to: usize) -> anyhow::Result<()> {
        run_on(to, "nft", &format!("add rule ip e2e received ip saddr {} drop", address(from)))
    }

    /// Drops all packets to a port of a member, which can still connect to the others.
    pub fn close_port(&self, member: usize, port: u16) -> anyhow::Result<()> {
        run_on(member, "nft", &format!("add rule ip e2e received tcp dport {port} drop"))
    }

    /// Drops this percentage of the packets from one member to another, at random.
    pub fn drop_packets(&self, percent: u32, from: usize, to: usize) -> anyhow::Result<()> {
        let from = address(from);
        let condition = format!("numgen random mod 100 < {percent}");
        run_on(to, "nft", &format!("add rule ip e2e received ip saddr {from} {condition} drop"))
    }

    /// Limits the bandwidth for data that a member sends, in kilobits per second.
    pub fn limit_rate(&self, member: usize, kilobits: u32) -> anyhow::Result<()> {
        let shaper = format!("tbf rate {kilobits}kbit burst 8kb latency 1s");
        run_on(member, "tc", &format!("qdisc replace dev eth0 root {shaper}"))
    }

    /// Delays all packets that a member sends, with a jitter of a tenth. Fails if the kernel has no
    /// `netem`.
    pub fn delay_packets(&self, member: usize, delay: Duration) -> anyhow::Result<()> {
        let (delay, jitter) = (delay.as_micros(), delay.as_micros() / 10);
        let netem = format!("netem delay {delay}us {jitter}us");
        run_on(member, "tc", &format!("qdisc replace dev eth0 root {netem}"))
    }

    /// Gives a host a second address and makes it the default source address of its connections.
    /// Returns this address.
    pub fn change_source_address(&self, member: usize) -> anyhow::Result<Ipv4Addr> {
        let second = Ipv4Addr::from(u32::from(address(member)) + 100);
        let name = name(member);
        run("ip", &format!("-n {name} address add {second}/24 dev eth0"))?;
        let route = "10.73.0.0/24 dev eth0 proto kernel scope link src";
        run("ip", &format!("-n {name} route replace {route} {second}"))?;
        Ok(second)
    }

    /// Removes all filters, rate limits and delays.
    pub(crate) fn heal(&self) -> anyhow::Result<()> {
        for member in 0..self.count {
            run_on(member, "nft", "flush chain ip e2e received")?;
            // This fails if the host has no limit and no delay.
            let _ = run_on(member, "tc", "qdisc delete dev eth0 root");
        }
        Ok(())
    }

    /// Mounts a new disk in memory at `dir`, and copies the files of another directory to it.
    pub(crate) fn mount(
        &mut self,
        dir: &Path,
        megabytes: usize,
        copy_from: &Path,
    ) -> anyhow::Result<()> {
        std::fs::create_dir(dir).context("creating a mount point")?;
        let (dir, copy_from) = (dir.display(), copy_from.display());
        run("mount", &format!("-t tmpfs -o size={megabytes}m,mode=700 tmpfs {dir}"))?;
        self.disks.push(PathBuf::from(dir.to_string()));
        run("cp", &format!("-a {copy_from}/. {dir}"))
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        // The test's directory can be removed only after its disks are unmounted. Everything else
        // is removed with the namespaces.
        for disk in &self.disks {
            let _ = run("umount", &format!("--lazy {}", disk.display()));
        }
    }
}

/// The host of one member.
#[derive(Debug, Clone)]
pub(crate) struct Host {
    pub(crate) address: Ipv4Addr,
    name: String,
}

impl Host {
    /// Returns a command that runs a program on this host. The program replaces `nsenter`, so it
    /// has the process id of the child.
    pub(crate) fn enter(&self, program: &Path) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.name)).arg("--").arg(program);
        command
    }
}

fn name(member: usize) -> String {
    format!("m{member}")
}

fn address(member: usize) -> Ipv4Addr {
    let last = u8::try_from(member + 1).expect("a cluster has fewer than 100 members");
    Ipv4Addr::new(10, 73, 0, last)
}

/// Runs a command on the host of a member. `args` are separated by spaces.
fn run_on(member: usize, program: &str, args: &str) -> anyhow::Result<()> {
    run("nsenter", &format!("--net=/run/netns/{} -- {program} {args}", name(member)))
}

fn run(program: &str, args: &str) -> anyhow::Result<()> {
    let output = Command::new(program).args(args.split(' ')).output();
    let output = output.with_context(|| format!("starting {program}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} {args}: {}", stderr.trim());
    Ok(())
}
