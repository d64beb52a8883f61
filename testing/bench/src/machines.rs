//! A machine for each member, whose packets can be dropped: network namespaces on one bridge.
//!
//! The program first starts again in namespaces of its own, which end with it. So it changes
//! nothing on the host, and needs no privileges.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};

/// The environment variable that marks the second start.
const INSIDE: &str = "BENCH_HAS_OWN_NETWORK";

/// Replaces this process by one with the same arguments in a new network. Returns only there.
pub(crate) fn enter_own_network() -> anyhow::Result<()> {
    if std::env::var_os(INSIDE).is_none() {
        let mut unshare = Command::new("unshare");
        unshare.args(["--map-root-user", "--net", "--mount", "--"]).env(INSIDE, "1");
        let error = unshare.arg(std::env::current_exe()?).args(std::env::args_os().skip(1)).exec();
        return Err(error).context("run unshare");
    }
    // `ip netns` keeps its files in /run.
    run("mount -t tmpfs tmpfs /run
         ip link set lo up
         ip link add switch address 02:00:00:00:00:01 up type bridge
         ip address add 10.74.255.254/16 dev switch")
}

/// The machine of one member.
#[derive(Debug)]
pub(crate) struct Machine {
    name: String,
    pub(crate) address: String,
}

impl Machine {
    /// Creates the machine of a member of the server with this number.
    pub(crate) fn new(server: usize, member: usize) -> anyhow::Result<Self> {
        let name = format!("s{server}m{member}");
        let address = format!("10.74.{server}.{}", member + 1);
        run(&format!(
            "ip netns add {name}
             ip link add {name} master switch up type veth peer name eth0 netns {name}
             ip -n {name} address add {address}/16 dev eth0
             ip -n {name} link set eth0 up
             ip -n {name} link set lo up"
        ))?;
        Ok(Self { name, address })
    }

    /// Returns a command that runs a program on this machine, with the process id of the child.
    pub(crate) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.name)).arg("--").arg(program);
        command
    }

    /// Connects the machine to the others, or drops all its packets without any error.
    pub(crate) fn set_plugged(&self, is_plugged: bool) -> anyhow::Result<()> {
        let master = if is_plugged { "master switch" } else { "nomaster" };
        run(&format!("ip link set {} {master}", self.name))
    }
}

fn run(script: &str) -> anyhow::Result<()> {
    let status = Command::new("sh").args(["-ec", script]).status().context("run sh")?;
    ensure!(status.success(), "these commands need iproute2 and network namespaces:\n{script}");
    Ok(())
}
