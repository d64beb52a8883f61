//! Simulations of one member without planted bugs. A long run:
//!
//! ```text
//! PINTLE_SEEDS=20000 cargo test --release -p pintle-sim --test it seeds -- --nocapture
//! ```
//!
//! `PINTLE_FIRST_SEED` sets the first seed. Odd seeds also use the v2 API. Add a separate test
//! below for each seed that fails.

use pintle_sim::{Plan, Report, run};

use crate::recorded::reach_case;

/// The default number of seeds.
const SEEDS: u64 = 200;
/// Number of threads. Each seed runs in one of them.
const THREADS: u64 = 4;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// The plan of the long runs.
fn plan(seed: u64) -> Plan {
    Plan { uses_v2: seed % 2 == 1, ..Plan::default() }
}

/// Runs seeds. Returns the sum of their statistics, and all failures.
fn run_all(
    seeds: impl IntoIterator<Item = u64>,
    plan: impl Fn(u64) -> Plan,
) -> (Report, Vec<String>) {
    let (mut sum, mut failed) = (Report::default(), Vec::new());
    for seed in seeds {
        match run(seed, plan(seed)) {
            Ok(report) => sum.add(&report),
            Err(violation) => failed.push(violation.to_string()),
        }
    }
    (sum, failed)
}

#[test]
fn members_recover_from_disk_faults_and_crashes() {
    let first = number("PINTLE_FIRST_SEED").unwrap_or(0);
    let end = first + number("PINTLE_SEEDS").unwrap_or(SEEDS);
    let (mut sum, mut failed) = (Report::default(), Vec::new());
    std::thread::scope(|scope| {
        let share =
            |thread| move || run_all((first..end).filter(|seed| seed % THREADS == thread), plan);
        let threads: Vec<_> = (0..THREADS).map(|thread| scope.spawn(share(thread))).collect();
        for thread in threads {
            let (report, more) = thread.join().expect("runs do not panic");
            sum.add(&report);
            failed.extend(more);
        }
    });
    eprintln!("{sum:#?}");
    assert!(failed.is_empty(), "{} failed: {}", failed.len(), failed.join("\n"));
    if end - first >= SEEDS {
        assert_eq!(unseen(&sum), [""; 0], "these cases did not occur");
    }
}

/// Returns the cases that did not occur.
fn unseen(sum: &Report) -> Vec<&'static str> {
    let seen = [
        (sum.answers, "answers"),
        (sum.power_cuts, "power cuts"),
        (sum.kills, "kills"),
        (sum.stops, "stops"),
        (sum.over_quota, "requests over the quota"),
        (sum.failures, "failures of the disk"),
        (sum.failed_starts, "failed starts"),
        (sum.unanswered_done, "requests done without an answer"),
        (sum.unanswered_lost, "lost requests"),
        (sum.commits, "commits"),
        (sum.snapshots, "snapshots"),
        (sum.purged, "purged segments"),
        (sum.compactions, "compactions"),
        (sum.vacuums, "vacuum steps"),
        (sum.reads, "reads"),
        (sum.events, "events"),
        (sum.expired, "expired leases"),
        (sum.v2_events, "events of the v2 API"),
    ];
    seen.into_iter().filter(|(count, _)| *count == 0).map(|(_, what)| what).collect()
}

#[test]
fn a_seed_determines_the_whole_run() {
    for seed in 0..6 {
        let first = run(seed, plan(seed)).expect("the seed passes");
        let again = run(seed, plan(seed)).expect("the seed passes");
        assert_eq!(first, again, "seed {seed}");
        let other = run(seed + 1000, plan(seed)).expect("the seed passes");
        assert_ne!(first.digest, other.digest);
    }
}

/// Runs a recorded seed of the plan without the v2 API, which must reach a case.
#[track_caller]
fn passes(seed: u64, count_of_case: fn(&Report) -> u64) {
    reach_case(seed, |seed| run(seed, Plan::default()).map(|report| count_of_case(&report)));
}

#[test]
fn new_directories_survive_a_power_cut() {
    // Each run begins with a power cut, so the second one hits the new directories.
    for seed in [0, 1, 2] {
        passes(seed, |report| report.power_cuts - 1);
    }
}

#[test]
fn db_state_read_after_a_crash_survives_a_power_cut() {
    for seed in [255, 256, 261, 448, 1990, 2186, 2305, 2332, 2521, 2758] {
        passes(seed, |report| report.power_cuts_after_kills);
    }
}

/// The seed changes a key several times in that revision, and compaction keeps only the last
/// change.
#[test]
fn a_watcher_may_start_at_the_compacted_revision() {
    passes(408450, |report| report.watches_at_compaction);
}
