//! The twin run: clients suffer no more with pintle than with etcd, whatever goes wrong.
//!
//! A `schedule` of faults comes from a seed, or is `kept` because it has failed before. `run`
//! applies it to three members of pintle and to three of etcd, under the clients of
//! `testing/e2e/clients/go/twin`. Both clusters run at the same time, so that a busy machine slows
//! both. `outcome` checks what the clients have seen, and `comparison` what they have suffered. A
//! `trial` replays the schedule until the `judge` has a verdict, which allows for the `accepted`
//! differences.

mod accepted;
mod comparison;
mod judge;
mod kept;
mod outcome;
mod run;
mod schedule;
mod trial;

use std::os::unix::fs::PermissionsExt as _;
use std::sync::Mutex;

use pintle_e2e::{Server, TempDir};

use crate::clients::find_client;
use comparison::Margins;
use judge::{Judge, Verdict};
use run::Programs;
use schedule::{Fault, Schedule};
use trial::Trial;

/// The seeds without a long run. Their schedules need little CPU time and memory.
const FIXED_SEEDS: [u64; 2] = [1, 6];

const JUDGE: Judge = Judge { margins: Margins::Normal, were_lost_before: false };
const JUDGE_OF_KEPT: Judge = Judge { were_lost_before: true, ..JUDGE };

#[test]
#[ignore = "needs etcd and the Go client"]
fn clients_suffer_no_more_than_with_etcd() {
    let Some(seeds) = pintle_e2e::long_run_seeds() else {
        let judge = Judge { margins: Margins::Wide, ..JUDGE };
        let schedules = FIXED_SEEDS.map(generate).to_vec();
        return assert_trials(Server::pintle(), judge, schedules, Trial::has_passed);
    };
    assert_trials(Server::pintle(), JUDGE, seeds.into_iter().map(generate).collect(), |trial| {
        if trial.verdict_is(Verdict::has_failed) {
            kept::add(&kept::path(), &trial.name, &trial.schedule).unwrap();
        }
        trial.has_passed()
    });
}

#[test]
#[ignore = "long run: the schedules that have failed before"]
fn kept_schedules_pass() {
    assert_trials(Server::pintle(), JUDGE_OF_KEPT, selected_kept_schedules(), Trial::has_passed);
}

#[test]
#[ignore = "long run: the calibration of the twin run"]
fn etcd_is_not_worse_than_itself() {
    let (judge, mut schedules) = match pintle_e2e::long_run_seeds() {
        Some(seeds) => (JUDGE, seeds.into_iter().map(generate).collect()),
        None => (JUDGE_OF_KEPT, selected_kept_schedules()),
    };
    // etcd serves a flipped bit, which fails at once, and it refuses the options of pintle.
    schedules.retain(|(_, it)| !it.has(Fault::FlipBit) && !it.heals && !it.is_large);
    let second_etcd = Server { name: "second-etcd", ..Server::etcd() };
    assert_trials(second_etcd, judge, schedules, |trial| {
        trial.has_passed()
            && trial.verdict_is(|it| it.etcd_losses.is_empty() && it.accepted.is_none())
    });
}

#[test]
#[ignore = "long run: the calibration of the twin run"]
fn a_planted_fault_is_detected() {
    let schedules = vec![("leader-hangs".to_owned(), "Pause at Leader 1-10 s".parse().unwrap())];
    assert_trials(Server::pintle(), JUDGE, schedules.clone(), Trial::has_passed);

    let dir = TempDir::new("twin-planted");
    let (path, program) = (dir.join("slow-elections"), Server::pintle().path);
    let script = format!("#!/bin/sh\nexec {program:?} \"$@\" --election-timeout=6000\n");
    std::fs::write(&path, script).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
    assert_trials(Server { path, ..Server::pintle() }, JUDGE, schedules, |trial| {
        trial.verdict_is(|verdict| !verdict.pintle_losses.is_empty())
    });
}

/// Returns the kept schedules, or those whose names contain `PINTLE_SCHEDULE`.
fn selected_kept_schedules() -> Vec<(String, Schedule)> {
    let part = std::env::var("PINTLE_SCHEDULE").unwrap_or_default();
    let mut schedules = kept::read(&kept::path()).unwrap();
    schedules.retain(|(name, _)| name.contains(&part));
    schedules
}

/// Returns the schedule of a seed, with a name.
fn generate(seed: u64) -> (String, Schedule) {
    if std::env::var_os("PINTLE_HEALING").is_some() {
        (format!("healing-seed-{seed}"), Schedule::with_healing(seed))
    } else if std::env::var_os("PINTLE_LARGE").is_some() {
        (format!("large-seed-{seed}"), Schedule::with_large_store(seed))
    } else {
        (format!("seed-{seed}"), Schedule::new(seed))
    }
}

/// Runs the schedules on a server and on etcd, `PINTLE_JOBS` at a time. Calls `check` after each
/// trial, in this thread, and fails in the end if it has ever returned false.
fn assert_trials(
    server: Server,
    judge: Judge,
    schedules: Vec<(String, Schedule)>,
    check: impl Fn(&Trial) -> bool,
) {
    assert!(!schedules.is_empty(), "no schedule is selected");
    let client = find_client("go").join("twinclient");
    let programs = Programs { pintle: server, etcd: Server::etcd(), client };
    let logs = TempDir::new("twin-logs");
    let queue = Mutex::new(schedules.into_iter());
    let next_trial = || {
        let schedule = queue.lock().unwrap().next()?;
        Some(Trial::run(&programs, judge, schedule, logs.path()))
    };
    let (mut trials, mut reports) = (Vec::new(), Vec::new());
    std::thread::scope(|scope| {
        let (sender, finished) = std::sync::mpsc::channel();
        for sender in vec![sender; pintle_e2e::jobs() as usize] {
            let own_trials = std::iter::from_fn(next_trial);
            scope.spawn(move || own_trials.for_each(|trial| sender.send(trial).unwrap()));
        }
        for trial in finished {
            if !check(&trial) {
                reports.push(trial.to_string());
            }
            trials.push(trial);
        }
    });
    eprintln!("\n{}", reports.join("\n"));
    trial::print_summary(&programs, judge.margins, &trials);
    assert!(reports.is_empty(), "{} of {} schedules failed", reports.len(), trials.len());
}
