//! Describes the programs and the machine of a measurement.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::Context;

use super::output::with_commas;
use crate::process::parse_number;
use crate::server::version;

/// Returns the versions of both servers, and the machine.
pub(super) fn describe(pintle: &Path, etcd: &Path) -> anyhow::Result<String> {
    let (pintle, etcd) = (std::path::absolute(pintle)?, std::path::absolute(etcd)?);
    let output = Command::new(&pintle).arg("--version").output();
    let output = output.with_context(|| format!("run {}", pintle.display()))?;
    let build = build(&String::from_utf8_lossy(&output.stdout), fs::metadata(&pintle)?.len());
    let build = build.with_context(|| format!("{} is not pintle", pintle.display()))?;
    Ok(format!("{build} and {}, on {}", version(&etcd)?, machine()?))
}

/// Describes a build by the output of `--version`. The size tells builds of one commit apart.
pub(super) fn build(version: &str, size_bytes: u64) -> Option<String> {
    let (number, commit) = (field(version, "pintle Version")?, field(version, "Git SHA")?);
    Some(format!("pintle {number} (commit `{commit}`, {} bytes)", with_commas(size_bytes)))
}

fn machine() -> anyhow::Result<String> {
    let cores = std::thread::available_parallelism()?;
    let cpus = fs::read_to_string("/proc/cpuinfo")?;
    let model = field(&cpus, "model name").unwrap_or(std::env::consts::ARCH);
    let memory_kib: u64 = parse_number(&fs::read_to_string("/proc/meminfo")?, "MemTotal:");
    let release = fs::read_to_string("/proc/sys/kernel/osrelease")?;
    let kernel = release.trim().split('-').next().unwrap_or_default();
    let device = std::env::temp_dir().metadata().context("find the temporary directory")?.dev();
    let device = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    Ok(format!(
        "{cores} cores of {model} with {} GiB of memory, Linux {kernel} and {}",
        memory_kib.div_ceil(1 << 20),
        file_system(&mounts, &device).unwrap_or("an unknown file system")
    ))
}

/// Returns the type of the file system on a device such as `8:1`, from the lines of `mountinfo`.
pub(super) fn file_system<'a>(mounts: &'a str, device: &str) -> Option<&'a str> {
    let mount = mounts.lines().find(|line| line.split(' ').nth(2) == Some(device))?;
    mount.split_once(" - ")?.1.split(' ').next()
}

/// Returns the value of the first line of the form `name: value`.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut fields = text.lines().filter_map(|line| line.split_once(':'));
    fields.find(|(key, _)| key.trim() == name).map(|(_, value)| value.trim())
}
