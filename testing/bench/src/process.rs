//! CPU time and memory of server processes, read from `/proc`.

use std::fs;
use std::time::Duration;

use anyhow::Context;

/// CPU time and memory of processes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Usage {
    /// The CPU time since the start of the process.
    pub(crate) cpu: Duration,
    /// The resident memory now.
    pub(crate) resident_bytes: u64,
    /// The peak of the resident memory.
    pub(crate) peak_bytes: u64,
}

impl Usage {
    /// Returns the total of several processes and their children; `None` if there are no processes.
    pub(crate) fn total_of(pids: &[i32]) -> anyhow::Result<Option<Usage>> {
        let mut total = None::<Usage>;
        for pid in pids {
            let one = Usage::of(*pid)?;
            let total = total.get_or_insert_default();
            total.cpu += one.cpu;
            total.resident_bytes += one.resident_bytes;
            total.peak_bytes += one.peak_bytes;
        }
        Ok(total)
    }

    /// Returns the total of a process and all its descendants.
    pub(crate) fn of(pid: i32) -> anyhow::Result<Usage> {
        let mut total = Usage::default();
        let mut pids = vec![pid];
        while let Some(pid) = pids.pop() {
            let one = Usage::of_process(pid)?;
            total.cpu += one.cpu;
            total.resident_bytes += one.resident_bytes;
            total.peak_bytes += one.peak_bytes;
            pids.extend(children(pid));
        }
        Ok(total)
    }

    /// Returns the usage of a single process.
    pub(crate) fn of_process(pid: i32) -> anyhow::Result<Usage> {
        let stat = read(pid, "stat")?;
        let status = read(pid, "status")?;
        Ok(Usage {
            cpu: cpu(&stat)
                .with_context(|| format!("/proc/{pid}/stat has an unexpected format"))?,
            resident_bytes: parse_number(&status, "VmRSS:") * 1024,
            peak_bytes: parse_number(&status, "VmHWM:") * 1024,
        })
    }
}

/// Returns the CPU time of a process, which `/proc` has only in ticks of 10 ms.
pub(crate) fn exact_cpu_time(pid: i32) -> anyhow::Result<Duration> {
    Ok(nix::time::clock_getcpuclockid(nix::unistd::Pid::from_raw(pid))?.now()?.into())
}

/// Returns the bytes of files that a process has changed.
pub(crate) fn written_bytes(pid: i32) -> anyhow::Result<u64> {
    Ok(parse_number(&read(pid, "io")?, "write_bytes:"))
}

/// Lowers the priority of the current thread, for the load of clients that usually run on other
/// machines, so that it takes no CPU time from the server.
pub(crate) fn lower_priority() {
    pintle_env::lower_priority(10);
}

/// Sets the peak of the resident memory of a process to its current value.
pub(crate) fn reset_peak_memory(pid: i32) -> anyhow::Result<()> {
    let path = format!("/proc/{pid}/clear_refs");
    fs::write(&path, "5").with_context(|| format!("write {path}"))
}

fn read(pid: i32, file: &str) -> anyhow::Result<String> {
    let path = format!("/proc/{pid}/{file}");
    fs::read_to_string(&path).with_context(|| format!("read {path}"))
}

/// Returns user and system time from `/proc/PID/stat`, without that of terminated children.
fn cpu(stat: &str) -> Option<Duration> {
    // The program name is in parentheses and may contain any character.
    let fields = stat.rsplit_once(')')?.1;
    let ticks: u64 =
        fields.split_whitespace().skip(11).take(2).map(|field| field.parse().unwrap_or(0)).sum();
    let per_second = rustix::param::clock_ticks_per_second();
    Some(Duration::from_micros(ticks * 1_000_000 / per_second))
}

/// Returns the number in a line of `/proc/PID/status`. Sizes are in KiB.
pub(crate) fn parse_number(status: &str, key: &str) -> u64 {
    let line = status.lines().find_map(|line| line.strip_prefix(key));
    line.and_then(|rest| rest.split_whitespace().next()?.parse().ok()).unwrap_or(0)
}

/// Returns the child processes. Returns none if the kernel does not support this.
fn children(pid: i32) -> Vec<i32> {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return Vec::new() };
    let lists = threads.flatten().map(|thread| fs::read_to_string(thread.path().join("children")));
    lists
        .flatten()
        .flat_map(|list| {
            list.split_whitespace().filter_map(|pid| pid.parse().ok()).collect::<Vec<_>>()
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Usage, cpu, parse_number};

    #[test]
    fn parses_program_names_with_spaces_and_parentheses() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194304 100 0 0 0 150 50 3 1 20 0 9 0 5 1 2";
        let ticks = rustix::param::clock_ticks_per_second();
        assert_eq!(cpu(stat), Some(Duration::from_micros(200 * 1_000_000 / ticks)));
        assert_eq!(cpu("nothing"), None);
    }

    #[test]
    fn parses_memory_sizes() {
        let status = "Name:\tx\nVmHWM:\t  2048 kB\nVmRSS:\t1024 kB\n";
        assert_eq!((parse_number(status, "VmHWM:"), parse_number(status, "VmRSS:")), (2048, 1024));
        assert_eq!(parse_number(status, "VmSwap:"), 0);
    }

    #[test]
    fn reads_the_usage_of_this_process() {
        let pid = i32::try_from(std::process::id()).expect("a process id fits into i32");
        let usage = Usage::of(pid).expect("the usage of this process can be read");
        assert!(usage.resident_bytes > 0 && usage.peak_bytes >= usage.resident_bytes);
        assert!(Usage::of(-1).is_err());
    }
}
