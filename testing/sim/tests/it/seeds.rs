//! Simulations of one member without planted bugs. A long run:
//!
//! ```text
//! PINTLE_SEEDS=20000 cargo test --profile simulation -p pintle-sim seeds -- --nocapture
//! ```
//!
//! `PINTLE_FIRST_SEED` sets the first seed. Odd seeds also use the v2 API. Add a separate test
//! below for each seed that fails.

use std::ops::Range;

use pintle_sim::{Plan, Report, run};

use crate::many_seeds::{run_all, seeds};
use crate::recorded::reach_case;

/// The default number of seeds.
const SEEDS: u64 = 200;

/// The plan of the long runs.
fn plan(seed: u64) -> Plan {
    Plan { uses_v2: seed % 2 == 1, ..Plan::default() }
}

/// Runs seeds, which must pass. Returns the sum of their statistics.
#[track_caller]
fn run_plans(seeds: Range<u64>, plan: impl Fn(u64) -> Plan + Sync) -> Report {
    let mut sum = Report::default();
    for report in run_all(seeds, |seed| run(seed, plan(seed))) {
        sum.add(&report);
    }
    sum
}

#[test]
fn members_recover_from_disk_faults_and_crashes() {
    let sum = run_plans(seeds(SEEDS), plan);
    eprintln!("{sum:#?}");
    if seeds(SEEDS).count() as u64 >= SEEDS {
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

#[test]
fn the_power_may_fail_just_as_a_member_begins_to_serve() {
    for seed in [108_470, 113_832] {
        reach_case(seed, |seed| Ok(run(seed, plan(seed))?.unnoticed_power_cuts));
    }
}
