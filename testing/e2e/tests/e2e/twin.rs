//! The twin run: clients suffer no more with pintle than with etcd, whatever goes wrong.
//!
//! A seed gives a `schedule` of faults. `run` applies it to three members of pintle and to three of
//! etcd, under the clients of `testing/e2e/clients/go/twin`. Both clusters run at the same time, so
//! that a busy machine slows both. `outcome` checks what the clients have seen, and `judge`
//! compares what they have suffered.

mod judge;
mod outcome;
mod run;
mod schedule;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context as _, anyhow};
use pintle_e2e::{Server, TempDir};

use crate::clients::find_client;
use judge::{Margins, Pair, Verdict};
use schedule::{Fault, Role, Schedule};

/// The seeds without a long run. Their schedules need little CPU time and memory.
const FIXED_SEEDS: [u64; 2] = [1, 6];

#[test]
#[ignore = "needs etcd and the Go client"]
fn clients_suffer_no_more_than_with_etcd() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let programs = Programs { pintle, etcd, client: find_client("go").join("twinclient") };
    let (seeds, margins) = match pintle_e2e::long_run_seeds() {
        Some(seeds) => (seeds, Margins::Normal),
        None => (FIXED_SEEDS.to_vec(), Margins::Wide),
    };
    let logs = TempDir::new("twin-logs");
    let (queue, failures) = (Mutex::new(seeds.iter()), Mutex::new(Vec::new()));
    let next_seed = || queue.lock().unwrap().next().copied();
    std::thread::scope(|scope| {
        for _ in 0..pintle_e2e::jobs() {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    if let Err(report) = check_seed(&programs, seed, margins, logs.path()) {
                        failures.lock().unwrap().push((seed, report));
                    }
                }
            });
        }
    });
    let mut failures = failures.into_inner().unwrap();
    failures.sort();
    failures.iter().for_each(|(_, report)| eprintln!("\n{report}"));
    let failed: Vec<_> = failures.iter().map(|(seed, _)| seed).collect();
    eprintln!("twin run: {} of {} seeds passed", seeds.len() - failed.len(), seeds.len());
    assert!(failed.is_empty(), "these seeds failed: {failed:?}; repeat one with PINTLE_SEED");
}

struct Programs {
    pintle: Server,
    etcd: Server,
    client: PathBuf,
}

/// Runs a seed and prints one line about it. If it fails, returns the whole report, and leaves that
/// and the logs of the members in a directory below `logs`.
fn check_seed(programs: &Programs, seed: u64, margins: Margins, logs: &Path) -> Result<(), String> {
    let schedule = if std::env::var_os("PINTLE_HEALING").is_some() {
        Schedule::with_healing(seed)
    } else if std::env::var_os("PINTLE_LARGE").is_some() {
        Schedule::with_large_store(seed)
    } else {
        Schedule::new(seed)
    };
    let logs = logs.join(format!("seed-{seed}"));
    let (start, mut pairs) = (pintle_e2e::now(), Vec::new());
    let mut first_losses = None;
    let verdict = loop {
        match run_pair(programs, &schedule, &logs.join(format!("run-{}", pairs.len() + 1))) {
            Ok(pair) => pairs.push(pair),
            Err(error) => break Verdict::Failed(vec![format!("no result: {error:#}")]),
        }
        match judge::judge(&pairs, margins) {
            Verdict::Repeat(reasons) => first_losses = Some(reasons.join("; ")),
            verdict => break verdict,
        }
    };
    let line = format!("seed {seed} ({} s; {schedule})", (pintle_e2e::now() - start).as_secs());
    let Verdict::Failed(reasons) = verdict else {
        match first_losses {
            Some(losses) => eprintln!("{line}: ok at the second run, after {losses}"),
            None => eprintln!("{line}: ok"),
        }
        std::fs::remove_dir_all(&logs).unwrap();
        return Ok(());
    };
    let first = reasons[0].lines().next().unwrap_or_default();
    eprintln!("{line}: FAILED: {first} (1 of {} reasons)", reasons.len());
    let mut report = format!("PINTLE_SEED={seed}: {schedule}\n{}\n", reasons.join("\n"));
    for (number, pair) in (1..).zip(&pairs) {
        write!(report, "run {number}, as pintle/etcd:\n{pair}").unwrap();
    }
    std::fs::create_dir_all(&logs).unwrap();
    std::fs::write(logs.join("report.txt"), &report).unwrap();
    Err(report)
}

fn run_pair(programs: &Programs, schedule: &Schedule, logs: &Path) -> anyhow::Result<Pair> {
    let [pintle, etcd] = std::thread::scope(|scope| {
        let threads = [&programs.pintle, &programs.etcd].map(|server| {
            scope.spawn(move || run::run(programs, server, schedule, &logs.join(server.name)))
        });
        threads.map(|thread| thread.join().unwrap_or_else(|_| Err(anyhow!("the run panicked"))))
    });
    let was_leader_cut_off = schedule.steps.iter().any(|step| {
        matches!(step.fault, Fault::Isolate | Fault::CutIncoming | Fault::CutOutgoing)
            && step.target.is_none_or(|role| role == Role::Leader)
    });
    Ok(Pair { pintle: pintle.context("pintle")?, etcd: etcd.context("etcd")?, was_leader_cut_off })
}
