//! The process of one test, with the servers that it starts.

use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::Context as _;

use crate::outcome::{Outcome, Prerequisites};

/// The start of the message of `pintle_testkit::require`.
const MISSING: &str = "missing prerequisite: ";

/// A script that kills its process group when its input ends.
const GUARD: &str = "trap '' HUP; read -r line; kill -KILL 0";

/// A running test.
///
/// It shares a new process group with a guard, whose input is a pipe from this process. So nothing
/// that the test has started outlives this value, even if this process is interrupted or killed.
pub(crate) struct TestProcess {
    child: Child,
    guard: Child,
    log: PathBuf,
    started: Instant,
    time_limit: Duration,
}

/// A test that has ended.
pub(crate) struct EndedTest {
    /// `None` if it has reached its time limit.
    pub(crate) status: Option<ExitStatus>,
    pub(crate) output: String,
    pub(crate) duration: Duration,
}

impl TestProcess {
    /// Starts a test, whose output goes to the file `log`.
    pub(crate) fn start(
        mut command: Command,
        log: PathBuf,
        time_limit: Duration,
    ) -> anyhow::Result<Self> {
        let mut guard = Command::new("sh");
        guard.args(["-c", GUARD]).stdin(Stdio::piped()).process_group(0);
        let guard = guard.spawn().context("starting sh")?;
        let file = File::create(&log).with_context(|| format!("creating {}", log.display()))?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let child = command.process_group(guard.id().cast_signed()).spawn();
        let child =
            child.with_context(|| format!("starting {}", command.get_program().display()))?;
        Ok(Self { child, guard, log, started: crate::now(), time_limit })
    }

    /// Waits until the test has exited or reached its time limit.
    pub(crate) fn wait(mut self) -> anyhow::Result<EndedTest> {
        loop {
            match self.poll()? {
                Some(ended) => return Ok(ended),
                None => super::pause(),
            }
        }
    }

    /// Returns the result if the test has exited or reached its time limit.
    pub(super) fn poll(&mut self) -> anyhow::Result<Option<EndedTest>> {
        let (status, duration) = (self.child.try_wait()?, self.started.elapsed());
        if status.is_none() && duration < self.time_limit {
            return Ok(None);
        }
        let output = String::from_utf8_lossy(&std::fs::read(&self.log)?).into_owned();
        Ok(Some(EndedTest { status, output, duration }))
    }
}

impl Drop for TestProcess {
    fn drop(&mut self) {
        // `wait` closes the input of the guard. It fails only if the process is gone.
        let _ = self.guard.wait();
        let _ = self.child.wait();
    }
}

impl EndedTest {
    pub(super) fn outcome(&self, prerequisites: Prerequisites) -> Outcome {
        let Some(status) = self.status else {
            return Outcome::Failed(format!("no result after {} s", self.duration.as_secs()));
        };
        if let Some(name) = self.output.lines().find_map(|line| line.strip_prefix(MISSING)) {
            return prerequisites.missing(name);
        }
        if status.success() && !self.output.contains("test result: ok. 1 passed;") {
            return Outcome::Failed("exited before the end of the test".to_owned());
        }
        Outcome::of_status(status)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use pintle_testkit::TempDir;

    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    fn run(command: Command) -> EndedTest {
        let dir = TempDir::new("process");
        TestProcess::start(command, dir.join("log"), Duration::MAX).unwrap().wait().unwrap()
    }

    #[test]
    fn a_test_passes_only_if_it_says_so_and_exits_with_0() {
        let outcome = |script| run(shell(script)).outcome(Prerequisites::Optional);
        assert_eq!(outcome("echo 'test result: ok. 1 passed;'"), Outcome::Passed);
        for script in [
            "echo 'test result: ok. 1 passed;'; exit 1",
            "echo 'test result: ok. 0 passed;'",
            "true",
        ] {
            assert!(matches!(outcome(script), Outcome::Failed(_)), "{script}");
        }
    }

    #[test]
    fn a_missing_prerequisite_is_never_a_pass() {
        if std::env::var_os("INNER_RUN").is_some() {
            return pintle_testkit::require("etcd", false);
        }
        let this_test = || {
            let mut command = Command::new(std::env::current_exe().unwrap());
            command.arg("a_missing_prerequisite_is_never_a_pass").env_clear().env("INNER_RUN", "1");
            command
        };
        let (ended, reason) = (run(this_test()), "missing: etcd".to_owned());
        assert_eq!(ended.outcome(Prerequisites::Optional), Outcome::Skipped(reason.clone()));
        assert_eq!(ended.outcome(Prerequisites::Required), Outcome::Failed(reason));

        let mut unmarked = this_test();
        unmarked.env("PINTLE_NO_PREREQUISITES", "1");
        assert!(matches!(run(unmarked).outcome(Prerequisites::Optional), Outcome::Failed(_)));
    }

    #[test]
    fn a_test_that_hangs_fails_and_is_killed_with_its_servers() {
        let dir = TempDir::new("process");
        assert!(Command::new("mkfifo").arg(dir.join("pipe")).status().unwrap().success());
        let mut command = shell("(sleep 100; echo survived) >pipe & wait");
        command.current_dir(dir.path());
        let mut process = TestProcess::start(command, dir.join("log"), Duration::ZERO).unwrap();
        let mut pipe = File::open(dir.join("pipe")).unwrap();
        let outcome = process.poll().unwrap().unwrap().outcome(Prerequisites::Optional);
        assert!(matches!(outcome, Outcome::Failed(_)));
        drop(process);
        assert_eq!(pipe.read(&mut [0]).unwrap(), 0);
    }
}
