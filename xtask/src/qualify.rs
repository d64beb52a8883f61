//! `cargo xtask qualify`: runs the long checks of `qualify/checks.txt` on one clean commit.
//!
//! Each attempt at a check has a log and a file with its result in `target/qualify/COMMIT`.
//! A second run leaves out the checks that have passed. The report also lists failed and
//! interrupted attempts, so that repeating a check hides nothing.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;

use crate::command::{output_of, run_command};

const CHECKS: &str = include_str!("qualify/checks.txt");
/// The check that builds the program for the others.
const INSTALL: &str = "install";
/// The check that runs fewer tests at a time if anything else uses the processors.
const CI: &str = "ci";
/// The checks that judge rates or latencies, which other work on the machine would distort.
const TIMED: [&str; 2] = ["robustness", "soak"];
const PASSED: &str = "passed";

/// Runs the checks with these names, or all. Fails unless the commit has then passed all checks.
pub(crate) fn run(root: &Path, names: &[String]) -> anyhow::Result<()> {
    Qualification::new(root, CHECKS)?.run(names)
}

struct Qualification<'a> {
    root: &'a Path,
    /// The names and scripts.
    checks: Vec<(&'a str, &'a str)>,
    commit: String,
    seed: u32,
    dir: PathBuf,
}

impl<'a> Qualification<'a> {
    fn new(root: &'a Path, checks: &'a str) -> anyhow::Result<Self> {
        let commit = clean_commit(root)?;
        let checks = checks.split("\n\n").filter(|paragraph| !paragraph.starts_with('#'));
        let checks = checks.map(|check| check.split_once(":\n").expect("a check has a name"));
        let dir = root.join("target/qualify").join(&commit);
        fs::create_dir_all(&dir)?;
        let seed = u32::from_str_radix(&commit[..7], 16)?;
        Ok(Self { root, checks: checks.collect(), commit, seed, dir })
    }

    fn run(&self, names: &[String]) -> anyhow::Result<()> {
        let known: Vec<_> = self.checks.iter().map(|(name, _)| *name).collect();
        for name in names {
            ensure!(known.contains(&&**name), "unknown check {name}: choose from {known:?}");
        }
        let run_checks = |is_due: &dyn Fn(&str) -> bool| {
            let checks = self.checks.iter();
            let mut open = checks.filter(|(name, _)| is_due(name) && !self.has_passed(name));
            open.try_for_each(|(name, script)| self.run_check(name, script))
        };
        let is_wanted = |name: &str| names.is_empty() || names.iter().any(|wanted| wanted == name);
        let is_left = |name: &str| is_wanted(name) && name != CI && !TIMED.contains(&name);
        run_checks(&|name| name == INSTALL)?;
        if self.has_passed(INSTALL) {
            run_checks(&|name| name == CI && is_wanted(name))?;
            std::thread::scope(|scope| {
                let simulations =
                    scope.spawn(|| run_checks(&|name| is_left(name) && is_simulation(name)));
                let others = run_checks(&|name| is_left(name) && !is_simulation(name));
                others.and(simulations.join().expect("the thread does not panic"))
            })?;
            run_checks(&|name| TIMED.contains(&name) && is_wanted(name))?;
        }
        let report = self.report();
        fs::write(self.dir.join("report.md"), &report)?;
        eprint!("\n{report}");
        let open: Vec<_> = known.into_iter().filter(|name| !self.has_passed(name)).collect();
        ensure!(open.is_empty(), "the commit has not passed: {}", open.join(", "));
        Ok(())
    }

    fn run_check(&self, name: &str, script: &str) -> anyhow::Result<()> {
        let attempt = self.results(name).len() + 1;
        let result_path = self.result_path(name, attempt);
        fs::write(&result_path, row(name, "interrupted", ""))?;
        let log_path = result_path.with_extension("log");
        eprintln!("== {name}: its output is in {}", log_path.display());
        let log = File::create(&log_path)?;
        let mut bash = Command::new("chrt");
        bash.args([if is_simulation(name) { "--idle" } else { "--other" }, "0", "bash"]);
        bash.args(["-euxo", "pipefail", "-c", script]).current_dir(self.root);
        // A variable that is left from a run by hand could shorten a check.
        for (variable, _) in std::env::vars_os() {
            if variable.to_string_lossy().starts_with("PINTLE_") && variable != "PINTLE_CACHE" {
                bash.env_remove(variable);
            }
        }
        bash.env("SEED", self.seed.to_string()).env("PINTLE_BIN", self.dir.join("bin/pintle"));
        // As in `.ci/run`, whose build the later checks can then use.
        bash.env("CARGO_INCREMENTAL", "0");
        let started = crate::now();
        let has_succeeded = run_command(bash.stdout(log.try_clone()?).stderr(log)).is_ok();
        ensure!(clean_commit(self.root)? == self.commit, "the commit has changed during {name}");
        let log = String::from_utf8_lossy(&fs::read(&log_path)?).into_owned();
        // `cargo test` also succeeds if no test has the given name.
        let has_tested_nothing = script.contains("cargo test") && log.contains("ok. 0 passed");
        let verdict = if has_succeeded && !has_tested_nothing { PASSED } else { "FAILED" };
        let minutes = started.elapsed().as_secs().div_ceil(60);
        let mut rows = row(name, verdict, &minutes.to_string());
        for part in skipped_parts(&log) {
            rows += &row(&format!("{name}: {part}"), "skipped", "");
        }
        fs::write(result_path, rows)?;
        eprintln!("== {name}: {verdict}");
        Ok(())
    }

    fn result_path(&self, name: &str, attempt: usize) -> PathBuf {
        self.dir.join(format!("{name}-{attempt}.result"))
    }

    /// Returns the rows of the report for each attempt.
    fn results(&self, name: &str) -> Vec<String> {
        (1..)
            .map_while(|attempt| fs::read_to_string(self.result_path(name, attempt)).ok())
            .collect()
    }

    fn has_passed(&self, name: &str) -> bool {
        self.results(name).iter().any(|rows| rows.starts_with(&format!("| {name} | {PASSED} |")))
    }

    fn report(&self) -> String {
        let mut report = format!("Commit `{}`, seed {}\n\n", &self.commit[..8], self.seed);
        report += "| check | result | minutes |\n|---|---|--:|\n";
        for (name, _) in &self.checks {
            let rows = self.results(name).concat();
            report += &if rows.is_empty() { row(name, "not run", "") } else { rows };
        }
        report
    }
}

/// Returns whether a check does not depend on real time. It then runs beside the others, and gets
/// the processor time that they leave.
fn is_simulation(name: &str) -> bool {
    name.starts_with("simulated-")
}

fn row(check: &str, result: &str, minutes: &str) -> String {
    format!("| {check} | {result} | {minutes} |\n")
}

fn clean_commit(root: &Path) -> anyhow::Result<String> {
    let git =
        |arguments: [&str; 2]| output_of(Command::new("git").args(arguments).current_dir(root));
    let changes = git(["status", "--porcelain"])?;
    ensure!(changes.is_empty(), "commit or remove these changes first:\n{changes}");
    Ok(git(["rev-parse", "HEAD"])?.trim().to_owned())
}

/// Returns the steps of CI that a log names as skipped, and its tests that lack a prerequisite.
fn skipped_parts(log: &str) -> Vec<String> {
    let part = |line: &str| match Vec::from_iter(line.split_whitespace())[..] {
        ["==", step, "skipped", ..] => Some(step.to_owned()),
        [count, "skipped,", "missing:", ref what @ ..] => {
            Some(format!("{count} without {}", what.join(" ").trim_end_matches(':')))
        }
        _ => None,
    };
    log.lines().filter_map(part).collect()
}

#[cfg(test)]
mod tests {
    use pintle_testkit::TempDir;

    use super::*;

    fn repository() -> TempDir {
        let dir = TempDir::new("qualify");
        pintle_testkit::in_path("git");
        let script = "git init -q && echo target >.gitignore && git add . && \
                      git -c user.name=test -c user.email=test@example.com commit -qm first";
        run_command(Command::new("sh").args(["-c", script]).current_dir(dir.path())).unwrap();
        dir
    }

    #[test]
    #[ignore = "needs git"]
    fn a_second_run_continues_and_its_report_hides_nothing() {
        let dir = repository();
        let checks = "install:\nmkdir target/once; echo '2 skipped, missing: IPv6:'\n\n\
                      late:\ntest -e target/ready\n\n\
                      simulated-disk:\nchrt -p $$ | grep IDLE";
        let qualification = Qualification::new(dir.path(), checks).unwrap();
        assert!(qualification.run(&["install".to_owned()]).is_err());
        assert!(qualification.report().contains("| late | not run |"));
        assert!(qualification.run(&[]).is_err());
        fs::write(dir.join("target/ready"), "").unwrap();
        qualification.run(&[]).unwrap();
        for part in ["2 without IPv6 | skipped |", "| late | FAILED |", "| late | passed |"] {
            assert!(qualification.report().contains(part), "{part}");
        }
    }

    #[test]
    #[ignore = "needs git"]
    fn a_check_does_not_pass_without_tests_or_with_changed_sources() {
        let dir = repository();
        assert!(Qualification::new(dir.path(), CHECKS).unwrap().report().contains("| soak |"));
        for (check, result) in [
            ("install:\necho cargo test: ok. 0 passed", "FAILED"),
            ("install:\ntouch new.rs", "interrupted"),
        ] {
            let qualification = Qualification::new(dir.path(), check).unwrap();
            assert!(qualification.run(&[]).is_err() && !qualification.has_passed(INSTALL));
            assert!(qualification.report().contains(result));
        }
    }
}
