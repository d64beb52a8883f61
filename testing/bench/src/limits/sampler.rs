//! Samples processes in `/proc`, because the kernel keeps no peak of their anonymous memory.

use std::fs;
use std::path::PathBuf;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use crate::process::parse_number;

const INTERVAL: Duration = Duration::from_millis(5);

/// The highest figures that any single process has had.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Peaks {
    pub(super) anonymous_kib: u64,
    pub(super) threads: u64,
    pub(super) descriptors: usize,
}

impl Peaks {
    /// Returns the current figures of a process; `None` if it has ended.
    fn of(pid: &str) -> Option<Peaks> {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        Some(Peaks {
            anonymous_kib: parse_number(&status, "RssAnon:") + parse_number(&status, "VmSwap:"),
            threads: parse_number(&status, "Threads:"),
            descriptors: fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count),
        })
    }

    pub(super) fn max(self, other: Peaks) -> Peaks {
        Peaks {
            anonymous_kib: self.anonymous_kib.max(other.anonymous_kib),
            threads: self.threads.max(other.threads),
            descriptors: self.descriptors.max(other.descriptors),
        }
    }

    pub(super) fn mib(self) -> f64 {
        self.anonymous_kib as f64 / 1024.0
    }
}

/// A sampler of the processes that append their ids to a file when they start.
#[derive(Debug)]
pub(super) struct Sampler {
    pid_file: PathBuf,
    known_lines: usize,
    running: Vec<String>,
}

impl Sampler {
    pub(super) fn new(pid_file: PathBuf) -> Sampler {
        Sampler { pid_file, known_lines: 0, running: Vec::new() }
    }

    /// Returns the peaks while `work` runs.
    pub(super) fn measure(
        &mut self,
        work: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<Peaks> {
        std::thread::scope(|scope| {
            let (working, ended) = channel::<()>();
            let sampling = scope.spawn(move || {
                let mut peaks = self.sample();
                while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    peaks = peaks.max(self.sample());
                }
                peaks
            });
            work()?;
            drop(working);
            Ok(sampling.join().expect("sampling does not panic"))
        })
    }

    fn sample(&mut self) -> Peaks {
        let pids = fs::read_to_string(&self.pid_file).unwrap_or_default();
        for pid in pids.lines().skip(self.known_lines) {
            self.running.push(pid.to_owned());
            self.known_lines += 1;
        }
        let mut peaks = Peaks::default();
        self.running.retain(|pid| {
            let now = Peaks::of(pid);
            peaks = peaks.max(now.unwrap_or_default());
            now.is_some()
        });
        peaks
    }
}
