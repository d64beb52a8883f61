//! The runs of a schedule until the judge has a verdict, and the report about them.

use std::fmt;
use std::path::Path;

use super::accepted::{DIFFERENCES, difference_in};
use super::comparison::{Figure, Margins, Pair};
use super::judge::{Judge, Verdict};
use super::outcome::Outcome;
use super::run::{Programs, run_both};
use super::schedule::Schedule;

/// The number of runs of a schedule in which etcd has no result, at which the trial gives up.
const MAX_ETCD_ERRORS: usize = 3;

/// A schedule with its runs.
pub(super) struct Trial {
    pub(super) name: String,
    pub(super) schedule: Schedule,
    runs: Vec<Pair>,
    /// `None` if etcd's runs had no results to compare with.
    verdict: Option<Verdict>,
}

impl Trial {
    /// Runs a schedule and prints one line about it. Unless it passes, leaves a report and the logs
    /// of the members in a directory below `logs`.
    pub(super) fn run(
        programs: &Programs,
        judge: Judge,
        (name, schedule): (String, Schedule),
        logs: &Path,
    ) -> Self {
        let logs = logs.join(&name);
        std::fs::create_dir_all(&logs).unwrap();
        let mut trial = Self { name, schedule, runs: Vec::new(), verdict: None };
        let mut etcd_errors = 0;
        while trial.verdict.is_none() && etcd_errors < MAX_ETCD_ERRORS {
            let logs = logs.join(format!("run-{}", trial.runs.len() + 1));
            let [pintle, etcd] = run_both(programs, &trial.schedule, &logs);
            // A cluster that cannot be read in the end may have lost its data.
            let pintle = pintle.unwrap_or_else(|error| Outcome {
                violations: vec![format!("no result: {error:#}")],
                ..Outcome::default()
            });
            if let Err(error) = &etcd {
                eprintln!("{}: etcd has no result: {error:#}", trial.name);
                etcd_errors += 1;
            }
            if etcd.is_ok() || !pintle.violations.is_empty() {
                let was_leader_cut_off = trial.schedule.cuts_off_leader();
                trial.runs.push(Pair {
                    pintle,
                    etcd: etcd.unwrap_or_default(),
                    was_leader_cut_off,
                });
                trial.verdict = judge.verdict(&trial.schedule, &trial.runs);
            }
        }
        eprintln!("{}", trial.headline());
        match trial.has_passed() {
            true => std::fs::remove_dir_all(&logs).unwrap(),
            false => std::fs::write(logs.join("report.txt"), trial.to_string()).unwrap(),
        }
        trial
    }

    /// Returns whether there is a verdict, and it meets a condition.
    pub(super) fn verdict_is(&self, condition: impl Fn(&Verdict) -> bool) -> bool {
        self.verdict.as_ref().is_some_and(condition)
    }

    pub(super) fn has_passed(&self) -> bool {
        self.verdict_is(|verdict| !verdict.has_failed())
    }

    fn headline(&self) -> String {
        let (name, schedule, runs) = (&self.name, &self.schedule, self.runs.len());
        format!("{name} ({schedule}), after run {runs}: {}", self.result())
    }

    fn result(&self) -> String {
        let Some(verdict) = &self.verdict else { return "FAILED: etcd has no result".to_owned() };
        let list = |figures: &[Figure]| match figures {
            [only] => only.to_string(),
            _ => format!("{} and {} more", figures[0], figures.len() - 1),
        };
        if let Some(violation) = verdict.violations.first() {
            format!("FAILED: {}", violation.lines().next().unwrap_or_default())
        } else if !verdict.pintle_losses.is_empty() {
            format!("FAILED: pintle is worse in {}", list(&verdict.pintle_losses))
        } else if let Some(difference) = verdict.accepted {
            format!("accepted: {difference}")
        } else if !verdict.etcd_losses.is_empty() {
            format!("ok, etcd is worse in {}", list(&verdict.etcd_losses))
        } else {
            "ok".to_owned()
        }
    }
}

impl fmt::Display for Trial {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{}", self.headline())?;
        for figure in self.verdict.iter().flat_map(|verdict| &verdict.pintle_losses) {
            writeln!(out, "  pintle is worse in {figure}")?;
        }
        let mut runs = (1..).zip(&self.runs);
        runs.try_for_each(|(number, run)| write!(out, "run {number}, as pintle/etcd:\n{run}"))
    }
}

/// Prints the lines that `cargo xtask qualify` turns into rows of its report.
pub(super) fn print_summary(programs: &Programs, margins: Margins, trials: &[Trial]) {
    let (total, pintle) = (trials.len(), programs.pintle.name);
    let first_runs = || trials.iter().filter_map(|trial| trial.runs.first());
    let verdicts = || trials.iter().filter_map(|trial| trial.verdict.as_ref());
    let print_counts = |when: &str, ours: usize, theirs: usize| {
        eprintln!("summary: clearly worse {when}: {pintle} in {ours} of {total}, etcd in {theirs}");
    };
    print_counts(
        "in the first run",
        first_runs().filter(|run| !run.losses(margins).is_empty()).count(),
        first_runs().filter(|run| !run.swapped().losses(margins).is_empty()).count(),
    );
    print_counts(
        "in the replays",
        verdicts().filter(|it| !it.pintle_losses.is_empty() || it.accepted.is_some()).count(),
        verdicts().filter(|it| !it.etcd_losses.is_empty()).count(),
    );
    for name in DIFFERENCES.map(|difference| difference.name) {
        let count = verdicts().filter(|it| it.accepted == Some(name)).count();
        let possible = trials.iter().filter_map(|trial| difference_in(&trial.schedule));
        let possible = possible.filter(|difference| difference.name == name).count();
        if possible > 0 {
            eprintln!("summary: {name}: accepted; seen in {count} of {possible} such schedules");
        }
    }
    for trial in trials.iter().filter(|trial| !trial.has_passed()) {
        eprintln!("summary: {}: {}", trial.name, trial.result());
    }
}
