//! `cargo xtask qualify`: runs the long checks of `qualify/checks.txt`, one after the other.
//!
//! A run leaves out the checks that the same sources have passed, in any clone. The report also
//! lists failed and interrupted attempts, so that repeating a check hides nothing.

mod report;
mod sources;

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};

use self::report::{FAILED, PASSED, Report};
use crate::test::TestProcess;

const CHECKS: &str = include_str!("qualify/checks.txt");
const REPORT: &str = "testing/qualification.md";
/// The check that installs the tools and builds the program for the others. Each run begins with
/// it, because a work tree can have the program on a machine that lacks the tools.
const INSTALL: &str = "install";
/// Time limit of a check. A longer one must be split, because an interruption loses its work.
const TIME_LIMIT: Duration = Duration::from_mins(100);

/// Runs the checks with these names, or all. Fails unless the sources have then passed all checks.
pub(crate) fn run(root: &Path, names: &[String]) -> anyhow::Result<()> {
    Qualification::new(root, CHECKS)?.run(names)
}

struct Qualification<'a> {
    root: &'a Path,
    names: Vec<&'a str>,
    scripts: Vec<&'a str>,
    time_limit: Duration,
    report: Report,
    /// The directory for the logs and the program.
    dir: PathBuf,
    /// Keeps out a second run, which would overwrite the results of this one.
    _lock: fs::File,
}

impl<'a> Qualification<'a> {
    fn new(root: &'a Path, checks: &'a str) -> anyhow::Result<Self> {
        let checks = checks.split("\n\n").filter(|paragraph| !paragraph.starts_with('#'));
        let (names, scripts): (Vec<_>, _) =
            checks.map(|check| check.split_once(":\n").expect("a check has a name")).unzip();
        let sources = sources::hash(root)?;
        let dir = root.join("target/qualify").join(&sources);
        fs::create_dir_all(&dir)?;
        let lock = fs::File::create(dir.with_file_name("lock"))?;
        lock.try_lock().context("another qualification runs in this work tree")?;
        let earlier = read_report(root).with_context(|| format!("reading {REPORT}"))?;
        let report = Report::resume(earlier, sources, &names);
        Ok(Self { root, names, scripts, time_limit: TIME_LIMIT, report, dir, _lock: lock })
    }

    fn run(mut self, wanted: &[String]) -> anyhow::Result<()> {
        for name in wanted {
            self.script(name)?;
        }
        let mut due = self.report.open_checks.clone();
        due.retain(|name| wanted.is_empty() || wanted.contains(name));
        // A lucky second run could hide a lost write. Only a failed download deserves one.
        for name in due.extract_if(.., |name| name != INSTALL && self.report.has_failed(name)) {
            eprintln!("== {name}: has failed, and runs again once the sources have changed");
        }
        if !due.is_empty() && self.run_check(INSTALL)? {
            for name in due.iter().filter(|name| *name != INSTALL) {
                self.run_check(name)?;
            }
        }
        eprintln!("\n{}\nCommit {REPORT} to keep these results.", self.report);
        let open = &self.report.open_checks;
        ensure!(open.is_empty(), "these sources have not passed: {}", open.join(", "));
        Ok(())
    }

    fn script(&self, name: &str) -> anyhow::Result<&'a str> {
        let known = &self.names;
        let index = known.iter().position(|it| *it == name);
        let index =
            index.with_context(|| format!("unknown check {name}: choose from {known:?}"))?;
        Ok(self.scripts[index])
    }

    /// Runs a check and records its result. Returns whether it has passed.
    fn run_check(&mut self, name: &str) -> anyhow::Result<bool> {
        let script = self.script(name)?;
        self.report.add(name, "interrupted", "");
        self.save_report()?;
        let log = self.dir.join(format!("{}-{name}.log", self.report.rows.len()));
        eprintln!("== {name}: its output is in {}", log.display());
        let ended = TestProcess::start(self.command(script), log, self.time_limit)?.wait()?;
        let has_same_sources = sources::hash(self.root).is_ok_and(|it| it == self.report.sources);
        // `cargo test` also succeeds if no test has the given name.
        let has_no_test = script.contains("cargo test") && ended.output.contains("ok. 0 passed");
        let result = match ended.status {
            None => format!("{FAILED}: out of time"),
            Some(status) if !status.success() => FAILED.to_owned(),
            Some(_) if has_no_test => format!("{FAILED}: no test ran"),
            Some(_) if !has_same_sources => "the sources have changed".to_owned(),
            Some(_) => PASSED.to_owned(),
        };
        self.report.rows.pop();
        self.report.add(name, &result, &ended.duration.as_secs().div_ceil(60).to_string());
        for (part, result) in ended.output.lines().filter_map(remark) {
            self.report.add(&format!("{name}: {part}"), result, "");
        }
        self.save_report()?;
        eprintln!("== {name}: {result}");
        ensure!(has_same_sources, "the sources have changed during {name}: see `git status`");
        Ok(result == PASSED)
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

/// Returns a part of a check and its result, if a line of the log deserves a row in the report: a
/// skipped step of CI, tests that lack a prerequisite, or a line `summary: PART: RESULT`.
fn remark(line: &str) -> Option<(String, &str)> {
    if let Some(summary) = line.strip_prefix("summary: ") {
        return summary.split_once(": ").map(|(part, result)| (part.to_owned(), result));
    }
    let skipped = match Vec::from_iter(line.split_whitespace())[..] {
        ["==", step, "skipped", ..] => step.to_owned(),
        [count, "skipped,", "missing:", ref what @ ..] => {
            format!("{count} without {}", what.join(" ").trim_end_matches(':'))
        }
        _ => return None,
    };
    Some((skipped, "skipped"))
}

#[cfg(test)]
mod tests {
    use pintle_testkit::TempDir;

    use super::*;
    use crate::command::run_command;

    /// Runs a script, and commits its changes.
    fn commit(root: &Path, script: &str) {
        let identity = "-c user.name=test -c user.email=test@example.com";
        let script = format!("{script} && git add . && git {identity} commit -qm change");
        run_command(Command::new("sh").args(["-c", &script]).current_dir(root)).unwrap();
    }

    fn repository() -> TempDir {
        let dir = TempDir::new("qualify");
        pintle_testkit::in_path("git");
        commit(dir.path(), "git init -q && mkdir testing docs && echo target >.gitignore");
        dir
    }

    /// Returns the rows of the report as `| CHECK | RESULT |`, among its other lines.
    fn report(root: &Path) -> String {
        let without_sources = |line: &str| match Vec::from_iter(line.split('|'))[..] {
            [_, check, _, result, ..] => format!("|{check}|{result}|\n"),
            _ => format!("{line}\n"),
        };
        fs::read_to_string(root.join(REPORT)).unwrap().lines().map(without_sources).collect()
    }

    #[test]
    #[ignore = "needs git"]
    fn a_fresh_clone_continues_and_its_report_hides_nothing() {
        let (first, clone) = (repository(), TempDir::new("qualify-clone"));
        let checks = "install:\ninstall -D /dev/null $PINTLE_BIN\n\n\
                      early:\necho '2 skipped, missing: IPv6:'; echo 'summary: x: accepted'\n\n\
                      ci:\ntest -e $PINTLE_BIN";
        let run = |dir: &TempDir, names| Qualification::new(dir.path(), checks)?.run(names);
        let early = ["early".to_owned()];
        assert!(run(&first, &early).is_err());
        assert!(report(first.path()).contains("Checks left: ci\n"));
        commit(first.path(), "true");
        commit(clone.path(), &format!("git clone -q {:?} . && touch README.md", first.path()));
        run(&clone, &[]).unwrap();
        for (row, count) in [
            ("| install | passed |", 2),
            ("| early | passed |", 1),
            ("| early: 2 without IPv6 | skipped |", 1),
            ("| early: x | accepted |", 1),
            ("| ci | passed |", 1),
        ] {
            assert_eq!(report(clone.path()).matches(row).count(), count, "{row}");
        }
    }

    #[test]
    #[ignore = "needs git"]
    fn a_failed_check_waits_for_other_sources_but_the_installation_does_not() {
        let dir = repository();
        let checks = "install:\ntest -e online.md\n\nci:\ntest -e lucky.md";
        let passes = || Qualification::new(dir.path(), checks).unwrap().run(&[]).is_ok();
        for file in ["online.md", "lucky.md", "fix.rs"] {
            assert!(!passes(), "before {file}");
            commit(dir.path(), &format!("touch {file}"));
        }
        assert!(passes());
        for row in ["| install | FAILED |", "| ci | FAILED |", "| ci | passed |"] {
            assert_eq!(report(dir.path()).matches(row).count(), 1, "{row}");
        }
    }

    #[test]
    #[ignore = "needs git"]
    fn a_later_run_in_the_same_work_tree_installs_lost_tools_again() {
        let dir = repository();
        let checks = "install:\ninstall -D /dev/null $PINTLE_BIN; touch target/tool\n\n\
                      early:\nrm target/tool\n\nlate:\ntest -e target/tool";
        let run = |names| Qualification::new(dir.path(), checks)?.run(names);
        let early = ["early".to_owned()];
        assert!(run(&early).is_err());
        run(&[]).unwrap();
    }

    #[test]
    #[ignore = "needs git"]
    fn all_files_but_the_documents_are_sources() {
        let dir = repository();
        for (change, is_source) in [
            ("touch README.md && cd docs && touch a.md a.png && cd ..", false),
            ("touch docs/example.py", true),
            ("echo pass >docs/example.py", true),
            ("chmod +x docs/example.py", true),
        ] {
            let before = sources::hash(dir.path()).unwrap();
            commit(dir.path(), change);
            assert_eq!(sources::hash(dir.path()).unwrap() != before, is_source, "{change}");
        }
    }

    #[test]
    #[ignore = "needs git"]
    fn a_check_does_not_pass_without_tests_out_of_time_or_with_changed_sources() {
        for (check, time_limit, result) in [
            ("install:\necho cargo test: ok. 0 passed", TIME_LIMIT, "| FAILED: no test ran |"),
            ("install:\nsleep 1000", Duration::ZERO, "| FAILED: out of time |"),
            ("install:\ntouch new.rs", TIME_LIMIT, "| the sources have changed |"),
            ("install:\ntouch kept.txt; false", TIME_LIMIT, "| FAILED |"),
        ] {
            let dir = repository();
            let qualification = Qualification::new(dir.path(), check).unwrap();
            assert!(Qualification::new(dir.path(), check).is_err());
            assert!(Qualification { time_limit, ..qualification }.run(&[]).is_err());
            let report = report(dir.path());
            assert!(report.contains(result) && report.contains("left: install"), "{report}");
        }
    }

    #[test]
    #[ignore = "needs git"]
    fn the_checks_and_the_report_of_this_repository_can_be_read() {
        let dir = repository();
        let qualification = Qualification::new(dir.path(), CHECKS).unwrap();
        assert!(qualification.names.contains(&"soak"));
        for script in qualification.scripts {
            run_command(Command::new("bash").args(["-nc", script])).unwrap();
        }
        assert!(read_report(&crate::repository_root().unwrap()).unwrap().is_some());
    }
}
