//! Client programs, such as etcdctl, as child processes.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process};

use crate::time;

/// The time for which a long job may print nothing, before it counts as hanging.
const SILENCE_LIMIT: Duration = Duration::from_secs(300);

/// The exit code and output of a command that has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandOutput {
    /// The exit code, or the negative number of the signal that ended the process.
    pub code: i32,
    /// The complete standard output.
    pub stdout: String,
    /// The complete standard error.
    pub stderr: String,
}

/// A running command, which is killed when it is dropped.
///
/// Its output goes to files, since a process blocks when a pipe is full.
#[derive(Debug)]
pub struct RunningCommand {
    child: Child,
    stdout: PathBuf,
    stderr: PathBuf,
}

impl RunningCommand {
    /// Starts a command with this standard input and with output files in `dir`.
    pub fn start(command: &mut Command, stdin: &str, dir: &Path) -> anyhow::Result<Self> {
        let stdout = new_path(dir, "stdout");
        let stderr = new_path(dir, "stderr");
        command.stdin(Stdio::piped());
        command.stdout(File::create(&stdout)?).stderr(File::create(&stderr)?);
        let child = command.spawn();
        let mut child = child.with_context(|| format!("starting {:?}", command.get_program()))?;
        let mut input = child.stdin.take().context("standard input is not a pipe")?;
        // The program may end before it has read all of its input.
        let _ = input.write_all(stdin.as_bytes());
        drop(input);
        Ok(Self { child, stdout, stderr })
    }

    /// Returns the standard output so far.
    pub fn stdout(&self) -> String {
        read(&self.stdout)
    }

    /// Returns the standard error so far.
    pub fn stderr(&self) -> String {
        read(&self.stderr)
    }

    /// Returns whether the process has ended.
    pub fn has_ended(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Sends SIGINT, as Ctrl-C does, and waits up to a minute for the end of the process.
    ///
    /// A process that ignores SIGINT gets SIGTERM. Programs without a handler inherit that from
    /// tests that a shell script has started with `&`.
    pub fn interrupt(self) -> anyhow::Result<CommandOutput> {
        let status = read(Path::new(&format!("/proc/{}/status", self.child.id())));
        let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        let is_ignored = ignored.is_some_and(|mask| mask & (1 << (Signal::INT.as_raw() - 1)) != 0);
        let signal = if is_ignored { Signal::TERM } else { Signal::INT };
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        kill_process(pid.context("not a process id")?, signal)?;
        self.wait(Duration::from_secs(60))
    }

    /// Waits for the end of the process and kills it after `timeout`.
    pub fn wait(mut self, timeout: Duration) -> anyhow::Result<CommandOutput> {
        let status = match time::wait_until(timeout, || self.child.try_wait().transpose()) {
            Some(status) => status?,
            None => {
                self.child.kill()?;
                self.child.wait()?
            }
        };
        let (stdout, stderr) = (read(&self.stdout), read(&self.stderr));
        Ok(CommandOutput { code: exit_code(status), stdout, stderr })
    }

    /// Waits for the end of a long job that prints its steps. It is killed only if one step hangs.
    pub fn finish(mut self) -> anyhow::Result<CommandOutput> {
        self.follow(|_| false);
        self.wait(Duration::ZERO)
    }

    /// Waits until such a job prints `step`, ends or hangs. Returns whether it has printed it.
    pub fn reaches(&mut self, step: &str) -> bool {
        self.follow(|printed| printed.contains(step));
        self.stdout().contains(step)
    }

    /// Waits until the standard output is enough, or the process hangs or ends.
    fn follow(&mut self, is_enough: impl Fn(&str) -> bool) {
        let mut printed = self.stdout();
        while !is_enough(&printed) && !self.has_ended() {
            let changed = time::wait_until(SILENCE_LIMIT, || {
                let (has_ended, now) = (self.has_ended(), self.stdout());
                (has_ended || now != printed).then_some(now)
            });
            let Some(changed) = changed else { return };
            printed = changed;
        }
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        // Both calls fail if the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = std::fs::remove_file(&self.stdout);
        let _ = std::fs::remove_file(&self.stderr);
    }
}

/// Runs a command until it ends, for at most five minutes.
pub fn run(command: &mut Command, stdin: &str, dir: &Path) -> anyhow::Result<CommandOutput> {
    RunningCommand::start(command, stdin, dir)?.wait(Duration::from_secs(300))
}

/// Copies a file or directory to a new path, with owners and modes.
pub(crate) fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    let output = Command::new("cp").arg("-pR").args([from, to]).output().context("starting cp")?;
    anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

fn read(path: &Path) -> String {
    String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
}

fn exit_code(status: ExitStatus) -> i32 {
    use std::os::unix::process::ExitStatusExt as _;
    status.code().or(status.signal().map(|signal| -signal)).unwrap_or(-1)
}

/// Returns a path in `dir` that this process has not used before.
fn new_path(dir: &Path, kind: &str) -> PathBuf {
    use std::sync::atomic::{AtomicU32, Ordering};
    static NEXT: AtomicU32 = AtomicU32::new(0);
    dir.join(format!("{kind}-{}", NEXT.fetch_add(1, Ordering::Relaxed)))
}
