//! The use of CPUs by this process and the calling thread, and the thread's priority.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// The use of CPUs since the start of the process and of the calling thread.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CpuUse {
    /// The CPU time of all threads of the process.
    pub process: Duration,
    /// The time for which the thread could have run, but had no CPU.
    pub waiting: Duration,
}

impl CpuUse {
    /// Returns the current values; `None` if the kernel does not record them.
    pub fn read() -> Option<Self> {
        let waiting = parse_waiting(&std::fs::read_to_string("/proc/thread-self/schedstat").ok()?)?;
        let process = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).ok()?;
        Some(Self { process, waiting })
    }
}

fn parse_waiting(schedstat: &str) -> Option<Duration> {
    schedstat.split_whitespace().nth(1)?.parse().ok().map(Duration::from_nanos)
}

/// Lowers the priority of the calling thread by some of Linux's 20 steps.
pub fn lower_priority(steps: i32) {
    // A process may always lower its priority. Linux has one for each thread.
    let _ = rustix::process::nice(steps);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_statistics_of_a_thread() {
        assert_eq!(parse_waiting("1500 2500 3\n"), Some(Duration::from_nanos(2500)));
        assert_eq!(parse_waiting("1500"), None);
    }
}
