//! The runs of a schedule until the judge has a verdict, and the report about them.

use std::fmt;
use std::path::Path;

use anyhow::Context as _;

use super::accepted::{DIFFERENCES, difference_in};
use super::comparison::{Figure, Margins, Pair};
use super::judge::{Judge, Verdict};
use super::outcome::Outcome;
use super::run::{NotStarted, Programs, run_both};
use super::schedule::Schedule;

/// The number of runs of a schedule that cannot be judged, at which the trial gives up.
const MAX_ERRORS: usize = 3;

/// A schedule with its runs.
pub(super) struct Trial {
    pub(super) name: String,
    pub(super) schedule: Schedule,
    runs: Vec<Pair>,
    /// The reasons why further runs could not be judged.
    errors: Vec<String>,
    /// `None` after too many errors.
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
        let mut trial =
            Self { name, schedule, runs: Vec::new(), errors: Vec::new(), verdict: None };
        while trial.verdict.is_none() && trial.errors.len() < MAX_ERRORS {
            let logs = logs.join(format!("run-{}", trial.runs.len() + 1));
            match to_pair(run_both(programs, &trial.schedule, &logs), &trial.schedule) {
                Ok(run) => {
                    trial.runs.push(run);
                    trial.verdict = judge.verdict(&trial.schedule, &trial.runs);
                }
                Err(error) => {
                    eprintln!("{}: {error:#}", trial.name);
                    trial.errors.extend(format!("{error:#}").lines().take(1).map(str::to_owned));
                }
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
        let Some(verdict) = &self.verdict else { return "FAILED: no verdict".to_owned() };
        let list = |figures: &[Figure]| match figures {
            [only] => only.to_string(),
            _ => format!("{} and {} more", figures[0], figures.len() - 1),
        };
        if let Some(violation) = verdict.violations.first() {
            format!("FAILED: {}", violation.lines().next().unwrap_or_default())
        } else if !verdict.pintle_losses.is_empty() {
            format!("FAILED: pintle is worse in {}", list(&verdict.pintle_losses))
        } else if !verdict.unclear_losses.is_empty() {
            format!("unclear, because the values overlap: {}", list(&verdict.unclear_losses))
        } else if let Some(difference) = verdict.accepted {
            format!("accepted: {difference}")
        } else if !verdict.etcd_losses.is_empty() {
            format!("ok, etcd is worse in {}", list(&verdict.etcd_losses))
        } else {
            "ok".to_owned()
        }
    }
}

/// Combines the results of both servers. Returns an error if the run says nothing about the
/// schedule, and must be repeated.
fn to_pair(
    [pintle, etcd]: [anyhow::Result<Outcome>; 2],
    schedule: &Schedule,
) -> anyhow::Result<Pair> {
    let pintle = match pintle {
        Ok(outcome) => outcome,
        Err(error) if error.is::<NotStarted>() => return Err(error.context("pintle has no result")),
        // A cluster that cannot be read in the end may have lost its data.
        Err(error) => {
            Outcome { violations: vec![format!("no result: {error:#}")], ..Outcome::default() }
        }
    };
    let etcd = match pintle.violations.is_empty() {
        true => etcd.context("etcd has no result")?,
        false => etcd.unwrap_or_default(),
    };
    Ok(Pair { pintle, etcd, was_leader_cut_off: schedule.cuts_off_leader() })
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
    for trial in trials {
        for error in &trial.errors {
            eprintln!("summary: {}: a run was not judged, because {error}", trial.name);
        }
        if !trial.has_passed() || trial.verdict_is(|it| !it.unclear_losses.is_empty()) {
            eprintln!("summary: {}: {}", trial.name, trial.result());
        }
    }
}

#[test]
fn an_error_of_pintle_is_a_violation_once_the_faults_have_begun() {
    let (fine, failed) = (|| Ok(Outcome::default()), || Err(anyhow::anyhow!("no member serves")));
    let violations = |results| {
        to_pair(results, &Schedule::default()).ok().map(|run| run.pintle.violations.len())
    };
    assert_eq!(violations([fine(), fine()]), Some(0));
    assert_eq!(violations([failed(), fine()]), Some(1));
    assert_eq!(violations([failed(), failed()]), Some(1));
    assert_eq!(violations([failed().context(NotStarted), fine()]), None);
    assert_eq!(violations([fine(), failed()]), None);
}
