//! `cargo xtask qualify`: runs the long checks of `qualify/checks.txt`, one after the other.
//!
//! A run leaves out the checks that have passed, in any clone, with the same shipped sources and
//! the same definition. A check that has failed waits until one of these has changed and its log is
//! deleted from the repository, because a lucky second run could hide a lost write.

mod report;
mod sources;

use std::fs;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;

use self::report::{FAILED, PASSED, Report, Row};
use crate::test::TestProcess;

const CHECKS: &str = include_str!("qualify/checks.txt");
const REPORT: &str = "testing/qualification.md";
/// The directory for the log of each failure whose cause is not known yet.
const FAILURES: &str = "testing/qualification";
/// The size of the end of a log that is kept, before its compression.
const KEPT_LOG_BYTES: usize = 16 << 20;
/// The check that installs the tools and builds the program for the others. Each run begins with
/// it, because a work tree can have the program on a machine that lacks the tools.
const INSTALL: &str = "install";
/// Time limit of a check. A longer one must be split, because an interruption loses its work.
const TIME_LIMIT: Duration = Duration::from_mins(100);

/// Runs the checks with these names, or all. Fails unless the sources have then passed all checks.
pub(crate) fn run(root: &Path, names: &[String]) -> anyhow::Result<()> {
    Qualification::new(root, CHECKS)?.run(names)
}

/// A paragraph of `checks.txt`.
#[derive(Clone, Copy)]
struct Check<'a> {
    name: &'a str,
    /// Git's patterns for the files that belong to its definition.
    patterns: &'a str,
    script: &'a str,
}

impl<'a> Check<'a> {
    fn parse_all(text: &'a str) -> Vec<Self> {
        let parse = |paragraph: &'a str| {
            let (head, script) = paragraph.split_once('\n')?;
            let (name, patterns) = head.split_once(": ")?;
            Some(Self { name, patterns, script: script.trim_end() })
        };
        let paragraphs = text.split("\n\n").filter(|paragraph| !paragraph.starts_with('#'));
        paragraphs.map(|it| parse(it).expect("a check has a name, files and a script")).collect()
    }

    fn inputs(&self, root: &Path) -> anyhow::Result<String> {
        sources::of_check(root, self.script, self.patterns)
    }
}

struct Qualification<'a> {
    root: &'a Path,
    checks: Vec<Check<'a>>,
    time_limit: Duration,
    report: Report,
    /// The directory for the logs and the program.
    dir: PathBuf,
    /// Keeps out a second run, which would overwrite the results of this one.
    _lock: fs::File,
}

impl<'a> Qualification<'a> {
    fn new(root: &'a Path, checks: &'a str) -> anyhow::Result<Self> {
        let (checks, sources) = (Check::parse_all(checks), sources::shipped(root)?);
        let dir = root.join("target/qualify").join(&sources);
        fs::create_dir_all(&dir)?;
        let lock = fs::File::create(dir.with_file_name("lock"))?;
        lock.try_lock().context("another qualification runs in this work tree")?;
        let earlier = read_report(root).with_context(|| format!("reading {REPORT}"))?;
        let inputs = checks.iter().map(|check| Ok((check.name, check.inputs(root)?)));
        let report = Report::resume(earlier, sources, &inputs.collect::<anyhow::Result<Vec<_>>>()?);
        Ok(Self { root, checks, time_limit: TIME_LIMIT, report, dir, _lock: lock })
    }

    fn run(mut self, wanted: &[String]) -> anyhow::Result<()> {
        for name in wanted {
            self.check(name)?;
        }
        let mut due = self.report.open_checks();
        due.retain(|name| wanted.is_empty() || wanted.contains(name));
        let mut failed = Vec::new();
        for check in &self.checks {
            let has_failed = self.report.has_failed(check.name, &check.inputs(self.root)?)
                || self.failure_log(check.name).exists();
            if has_failed && check.name != INSTALL {
                eprintln!("== {}: has failed, and waits for a fix", check.name);
                self.report.withdraw_pass(check.name);
                failed.push(check.name);
                due.retain(|name| name != check.name);
            }
        }
        if !due.is_empty() && self.run_check(INSTALL)? {
            for name in due.iter().filter(|name| *name != INSTALL) {
                self.run_check(name)?;
            }
        }
        self.save_report()?;
        eprintln!("\n{}\nCommit {FAILURES}* to keep these results.", self.report);
        ensure!(
            failed.is_empty(),
            "these checks have failed: {}; commit a fix, and delete their logs in {FAILURES}",
            failed.join(", ")
        );
        let open = self.report.open_checks();
        ensure!(open.is_empty(), "these sources have not passed: {}", open.join(", "));
        Ok(())
    }

    fn check(&self, name: &str) -> anyhow::Result<Check<'a>> {
        let known = Vec::from_iter(self.checks.iter().map(|check| check.name));
        let check = self.checks.iter().copied().find(|check| check.name == name);
        check.with_context(|| format!("unknown check {name}: choose from {known:?}"))
    }

    fn failure_log(&self, name: &str) -> PathBuf {
        self.root.join(FAILURES).join(format!("{name}.log.gz"))
    }

    /// Runs a check and records its result. Returns whether it has passed.
    fn run_check(&mut self, name: &str) -> anyhow::Result<bool> {
        let check = self.check(name)?;
        let mut row =
            Row { check: name.into(), inputs: check.inputs(self.root)?, ..Row::default() };
        self.report.set(Row { result: "interrupted".into(), ..row.clone() });
        self.save_report()?;
        let log = self.dir.join(format!("{name}.log"));
        eprintln!("== {name}: its output is in {}", log.display());
        let ended = TestProcess::start(self.command(check.script), log, self.time_limit)?.wait()?;
        let has_same_sources = check.inputs(self.root).is_ok_and(|it| it == row.inputs)
            && sources::shipped(self.root)? == self.report.sources;
        // `cargo test` also succeeds if no test has the given name.
        let has_no_test =
            check.script.contains("cargo test") && ended.output.contains("ok. 0 passed");
        row.result = match ended.status {
            None => format!("{FAILED}: out of time"),
            Some(status) if !status.success() => FAILED.to_owned(),
            Some(_) if has_no_test => format!("{FAILED}: no test ran"),
            Some(_) if !has_same_sources => "the sources have changed".to_owned(),
            Some(_) => PASSED.to_owned(),
        };
        // Only a failed download deserves a second run.
        if row.result.starts_with(FAILED) && name != INSTALL {
            self.keep_log(name, &ended.output).context("keeping the log of the failure")?;
        }
        row.minutes = ended.duration.as_secs().div_ceil(60).to_string();
        row.remarks = Vec::from_iter(ended.output.lines().filter_map(remark)).join("; ");
        eprintln!("== {name}: {}", row.result);
        let has_passed = row.result == PASSED;
        self.report.set(row);
        self.save_report()?;
        ensure!(has_same_sources, "the sources have changed during {name}: see `git status`");
        Ok(has_passed)
    }

    fn keep_log(&self, name: &str, output: &str) -> std::io::Result<()> {
        let output = output.replace(&*self.root.to_string_lossy(), ".");
        fs::create_dir_all(self.root.join(FAILURES))?;
        let mut file =
            GzEncoder::new(fs::File::create(self.failure_log(name))?, Compression::best());
        file.write_all(&output.as_bytes()[output.len().saturating_sub(KEPT_LOG_BYTES)..])?;
        file.try_finish()
    }

    fn command(&self, script: &str) -> Command {
        let mut bash = Command::new("bash");
        bash.args(["-euxo", "pipefail", "-c", script]).current_dir(self.root);
        // A variable that is left from a run by hand could shorten a check.
        for (variable, _) in std::env::vars_os() {
            if variable.to_string_lossy().starts_with("PINTLE_") && variable != "PINTLE_CACHE" {
                bash.env_remove(variable);
            }
        }
        bash.env("SEED", self.report.seed.to_string()).env("RELEASE_DIR", &self.dir);
        bash.env("PINTLE_BIN", self.dir.join("bin/pintle"));
        // As in `.ci/run`, whose build the later checks can then use.
        bash.env("CARGO_INCREMENTAL", "0");
        bash
    }

    /// Replaces the report in one step, so that an interruption cannot leave half of it.
    fn save_report(&self) -> anyhow::Result<()> {
        let path = self.root.join(REPORT);
        let temporary = path.with_extension("new.md");
        let written = fs::write(&temporary, self.report.to_string());
        let renamed = written.and_then(|()| fs::rename(&temporary, &path));
        renamed.with_context(|| format!("writing {REPORT}"))
    }
}

fn read_report(root: &Path) -> anyhow::Result<Option<Report>> {
    match fs::read_to_string(root.join(REPORT)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => Report::parse(&text?).map(Some),
    }
}

/// Returns the remark for the report, if a line of the log deserves one: a skipped step of CI,
/// tests that lack a prerequisite, or a line `summary: REMARK`.
fn remark(line: &str) -> Option<String> {
    match Vec::from_iter(line.split_whitespace())[..] {
        ["summary:", ref words @ ..] => Some(words.join(" ")),
        ["==", step, "skipped", ..] => Some(format!("{step} skipped")),
        [count, "skipped,", "missing:", ref what @ ..] => {
            Some(format!("{count} skipped without {}", what.join(" ").trim_end_matches(':')))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests;
