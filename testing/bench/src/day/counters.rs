//! The kernel's counters of processes and of a block device.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;

use crate::process::parse_number;

const SECTOR_BYTES: u64 = 512;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counters {
    pub(super) cpu: Duration,
    pub(super) wake_ups: u64,
    /// `/proc/PID/io` counts a page each time that it gets dirty, which is too often.
    pub(super) written_bytes: u64,
}

impl Counters {
    /// Reads the totals of the threads of some processes, and of the device of a directory.
    pub(super) fn read(pids: &[i32], dir: &Path) -> anyhow::Result<Self> {
        rustix::fs::syncfs(fs::File::open(dir)?)?;
        let device = dir.metadata()?.dev();
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        let stat = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat"));
        let stat = stat.context("--dir must be on a block device")?;
        let sectors: u64 = stat.split_whitespace().nth(6).unwrap_or_default().parse()?;
        let mut total = Self { written_bytes: sectors * SECTOR_BYTES, ..Self::default() };
        for pid in pids {
            for thread in fs::read_dir(format!("/proc/{pid}/task"))?.flatten() {
                let read = |name| fs::read_to_string(thread.path().join(name)).unwrap_or_default();
                // The clock ticks in `stat` are too coarse for so little work.
                total.cpu += Duration::from_nanos(parse_number(&read("schedstat"), ""));
                total.wake_ups += parse_number(&read("status"), "voluntary_ctxt_switches:");
            }
        }
        Ok(total)
    }

    /// Returns the increase per second.
    pub(super) fn rate_since(self, before: Self, time: Duration) -> Self {
        let seconds = time.as_secs_f64();
        let rate = |now: u64, before| (now.saturating_sub(before) as f64 / seconds) as u64;
        Self {
            cpu: self.cpu.saturating_sub(before.cpu).div_f64(seconds),
            wake_ups: rate(self.wake_ups, before.wake_ups),
            written_bytes: rate(self.written_bytes, before.written_bytes),
        }
    }
}

/// Begins to count system calls for some seconds. The result waits for their number per second,
/// which is `None` if perf is missing or not allowed.
pub(super) fn count_system_calls(pids: &[i32], time: Duration) -> impl FnOnce() -> Option<u64> {
    let pids: Vec<_> = pids.iter().map(ToString::to_string).collect();
    let mut perf = Command::new("perf");
    perf.args(["stat", "-x,", "-e", "raw_syscalls:sys_enter", "-p", &pids.join(",")]);
    let child = perf.args(["sleep", &time.as_secs().to_string()]).stderr(Stdio::piped()).spawn();
    move || {
        let output = String::from_utf8(child.ok()?.wait_with_output().ok()?.stderr).ok()?;
        Some(output.split(',').next()?.parse::<u64>().ok()? / time.as_secs())
    }
}
