//! `cargo xtask test`: runs the tests of all crates side by side, each in a process of its own.
//!
//! A test counts as passed only if it ran to its end. None is repeated after a failure.
//!
//! | mark | run by |
//! |---|---|
//! | none | `cargo xtask test`, and so by `cargo xtask ci` |
//! | `#[ignore = "needs etcd"]` | `cargo xtask test --ignored`, and so by `cargo xtask ci` |
//! | `#[ignore = "long run: ..."]` | its command in `TESTING.md` |
//!
//! cargo-nextest works in a similar way, but would have to be installed first, and cannot report a
//! test as skipped once it has started.

mod catalog;
mod job_limit;
mod process;
mod report;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};

use self::catalog::{Catalog, Test};
use self::job_limit::JobLimit;
pub(crate) use self::process::TestProcess;
pub(crate) use self::report::Report;
use crate::command::cargo;
use crate::outcome::{Outcome, Prerequisites};
use crate::part::{self, Part};

/// Time limit of a test. It only ends tests that hang.
const TIME_LIMIT: Duration = Duration::from_secs(600);

/// Parts of the names of the longest tests. They start first, so that they overlap with the others.
const LONGEST: [&str; 3] = ["patroni", "documented_commands", "wiped_in_turn"];

/// Part of the names of the tests that keep the processors busy for minutes. They start before all
/// others and run one after the other, because they need a large share of the processors.
const BUSY: &str = "kube_apiserver";
/// The number of jobs that such a test keeps free beside its own.
const BUSY_EXTRA_JOBS: usize = 2;

/// The selection of tests.
#[derive(Debug, Default)]
pub(crate) struct Options {
    /// The only crate whose tests are built, such as `node` or `pintle-node`.
    pub(crate) package: Option<String>,
    /// Runs the tests that have prerequisites instead of those that have none.
    pub(crate) ignored: bool,
    /// Parts of names such as `e2e cluster::lease::a_lease_expires`. Without any, all names match.
    pub(crate) filters: Vec<String>,
    /// The only part of CI whose tests with prerequisites run.
    pub(crate) part: Option<Part>,
    pub(crate) prerequisites: Prerequisites,
}

/// Runs the tests and prints the report.
pub(crate) fn run(root: &Path, options: &Options) -> anyhow::Result<()> {
    let report = run_tests(root, options)?;
    eprint!("{report}");
    report.check()
}

/// Builds and runs the tests. Prints the output of each one that fails.
pub(crate) fn run_tests(root: &Path, options: &Options) -> anyhow::Result<Report> {
    let catalog = Catalog::build(root, options.package.as_deref())?;
    let names: Vec<_> = catalog.tests.iter().map(Test::full_name).collect();
    for filter in &options.filters {
        let is_used = names.iter().any(|name| name.contains(filter));
        ensure!(is_used, "no name of a test contains {filter:?}");
    }
    if options.part.is_some() {
        part::check_entries(&names)?;
    }
    let mut report = Report::default();
    let selected = select(&catalog.tests, options, &mut report);
    let hint = if options.ignored { "without" } else { "with" };
    ensure!(!selected.is_empty(), "no test to run: try {hint} --ignored\n{report}");
    if !options.ignored && options.filters.is_empty() && options.package.is_none() {
        run_doc_tests(root, &mut report)?;
    }
    let logs = root.join("target/test-logs");
    std::fs::create_dir_all(&logs).with_context(|| format!("creating {}", logs.display()))?;
    let count = selected.len();
    eprintln!("running {count} tests; their output is in {}", logs.display());
    let mut limit = JobLimit::new()?;
    let (mut waiting, mut running) = (selected, Vec::new());
    while waiting.len() + running.len() > 0 {
        let jobs = limit.current();
        while let Some(test) = take_next(&mut waiting, running.iter().map(|(it, _)| *it), jobs) {
            let log = logs.join(test.full_name().replace(' ', "-"));
            running.push((test, TestProcess::start(catalog.command(test)?, log, TIME_LIMIT)?));
        }
        pause();
        for index in (0..running.len()).rev() {
            let Some(ended) = running[index].1.poll()? else { continue };
            let name = running.swap_remove(index).0.full_name();
            let outcome = ended.outcome(options.prerequisites);
            if let Outcome::Failed(reason) = &outcome {
                eprintln!("FAILED {name}: {reason}\n{}", ended.output);
            }
            report.add(name, outcome, ended.duration);
            let done = count - waiting.len() - running.len();
            if done * 20 / count > (done - 1) * 20 / count {
                eprintln!("{done:>5} of {count} done");
            }
        }
    }
    Ok(report)
}

/// Returns the tests to run, in the order of their starts. Adds the skipped ones to the report.
fn select<'a>(tests: &'a [Test], options: &Options, report: &mut Report) -> Vec<&'a Test> {
    let mut selected = Vec::new();
    for test in tests {
        let name = test.full_name();
        if !options.filters.is_empty() && !options.filters.iter().any(|part| name.contains(part)) {
            continue;
        }
        match &test.ignore_reason {
            Some(reason) if !options.ignored || reason.starts_with("long run") => {
                report.add(name, Outcome::Skipped(reason.clone()), Duration::ZERO);
            }
            Some(_) if options.part.is_some_and(|part| !part.has_test(&name)) => {
                let reason = "in the other part of CI".to_owned();
                report.add(name, Outcome::Skipped(reason), Duration::ZERO);
            }
            None if options.ignored => {}
            _ => selected.push(test),
        }
    }
    // The hash separates neighbours, which tend to need the same resource. Tests of other crates
    // than e2e are short, and fill the gaps at the end.
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    selected.sort_by_cached_key(|test| {
        let is_long = LONGEST.iter().any(|part| test.name.contains(part));
        (
            !test.name.contains(BUSY),
            !is_long,
            test.program.package != "e2e",
            hasher.hash_one(&test.name),
        )
    });
    selected
}

/// Removes and returns the first waiting test that may start beside the running ones.
fn take_next<'a>(
    waiting: &mut Vec<&'a Test>,
    mut running: impl ExactSizeIterator<Item = &'a Test>,
    jobs: usize,
) -> Option<&'a Test> {
    let is_busy = |test: &Test| test.name.contains(BUSY);
    let count = running.len();
    let runs_busy_test = running.any(is_busy);
    if count + usize::from(runs_busy_test) * BUSY_EXTRA_JOBS >= jobs {
        return None;
    }
    let next = waiting.iter().position(|test| !(runs_busy_test && is_busy(test)))?;
    Some(waiting.remove(next))
}

/// Runs the examples in the documentation, which count as one test.
fn run_doc_tests(root: &Path, report: &mut Report) -> anyhow::Result<()> {
    let started = crate::now();
    let mut command = cargo(root, "test --workspace --locked --doc --quiet");
    let output = command.output().context("running cargo")?;
    let outcome = Outcome::of_status(output.status);
    if outcome != Outcome::Passed {
        eprintln!("{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    }
    report.add("examples in the documentation".to_owned(), outcome, started.elapsed());
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "polls other processes")]
fn pause() {
    std::thread::sleep(Duration::from_millis(5));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tests_of(package: &str, marks: [(&str, Option<&str>); 3]) -> [Test; 3] {
        marks.map(|(name, reason)| Test {
            program: catalog::Program { package: package.to_owned(), ..Default::default() }.into(),
            name: name.to_owned(),
            ignore_reason: reason.map(str::to_owned),
        })
    }

    fn names_and_report(tests: &[Test], options: &Options) -> (Vec<String>, String) {
        let mut report = Report::default();
        let tests = select(tests, options, &mut report);
        (tests.iter().map(|test| test.name.clone()).collect(), report.to_string())
    }

    fn selected(ignored: bool, filters: &[&str]) -> (Vec<String>, String) {
        let marks =
            [("plain", None), ("mixed", Some("needs etcd")), ("mutants", Some("long run: 1 h"))];
        let filters = filters.iter().map(|&filter| filter.to_owned()).collect();
        let options = Options { ignored, filters, ..Options::default() };
        names_and_report(&tests_of("raft", marks), &options)
    }

    #[test]
    fn a_test_belongs_to_one_command_or_is_reported_as_skipped() {
        let (names, report) = selected(false, &[]);
        assert_eq!(names, ["plain"]);
        assert!(report.contains("1 skipped, needs etcd:\n  raft mixed\n"), "{report}");
        let (names, report) = selected(true, &[]);
        assert_eq!(names, ["mixed"]);
        assert!(report.contains("1 skipped, long run: 1 h:\n  raft mutants\n"), "{report}");
    }

    #[test]
    fn a_test_runs_in_one_part_of_ci_and_the_other_reports_it() {
        let marks = [("dist::a", None), ("dist::b", Some("needs nfpm")), ("c", Some("needs git"))];
        let tests = tests_of("xtask", marks);
        let run = |ignored, part| {
            names_and_report(&tests, &Options { ignored, part: Some(part), ..Options::default() })
        };
        assert_eq!(run(false, Part::Core).0, ["dist::a"]);
        for (part, own, other) in [(Part::Core, "c", "dist::b"), (Part::Extended, "dist::b", "c")] {
            let (names, report) = run(true, part);
            assert_eq!(names, [own]);
            assert!(report.contains(&format!("other part of CI:\n  xtask {other}\n")), "{report}");
        }
    }

    #[test]
    fn a_busy_test_waits_for_another_one_and_has_few_neighbours() {
        let [first, second, plain] = [BUSY, BUSY, "plain"].map(|name| Test {
            program: catalog::Program::default().into(),
            name: name.to_owned(),
            ignore_reason: None,
        });
        let mut waiting = vec![&second, &plain];
        assert!(take_next(&mut waiting, [&first, &plain].into_iter(), 4).is_none());
        let mut next_beside = |running| take_next(&mut waiting, std::iter::once(running), 4);
        assert_eq!(next_beside(&first).unwrap().name, "plain");
        assert!(next_beside(&first).is_none());
        assert_eq!(next_beside(&plain).unwrap().name, BUSY);
    }

    #[test]
    fn filters_match_the_crate_and_the_name() {
        assert_eq!(selected(false, &["other", "raft pl"]).0, ["plain"]);
        assert!(selected(false, &["other"]).0.is_empty());
    }
}
