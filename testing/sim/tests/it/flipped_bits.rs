//! Simulations with flipped bits in db files. `PINTLE_SEEDS` sets the length of the run.

use std::ops::Range;

use pintle_sim::{Bug, Checker, ClusterPlan, Plan, run, run_cluster};

fn seeds(default_count: u64) -> Range<u64> {
    let number = |variable| std::env::var(variable).ok()?.parse().ok();
    let first = number("PINTLE_FIRST_SEED").unwrap_or(0);
    first..first + number("PINTLE_SEEDS").unwrap_or(default_count)
}

#[test]
fn no_client_of_a_member_gets_a_wrong_value() {
    let plan = Plan { flips_bits: true, ..Plan::default() };
    let reports = seeds(40).map(|seed| run(seed, plan).unwrap_or_else(|found| panic!("{found}")));
    let detected: u64 = reports.map(|report| report.damages).sum();
    eprintln!("damage was detected {detected} times");
    assert!(detected > 0);
}

#[test]
fn no_client_or_member_of_a_cluster_gets_a_wrong_value() {
    let plan = ClusterPlan { flips_bits: true, ..ClusterPlan::default() };
    let run = |seed| run_cluster(seed, plan).unwrap_or_else(|found| panic!("{found}"));
    let (failures, snapshots) =
        seeds(8).map(run).fold((0, 0), |sum, it| (sum.0 + it.failures, sum.1 + it.snapshots));
    eprintln!("members have failed {failures} times, and received {snapshots} snapshots");
    assert!(failures > 0 && snapshots > 0);
}

#[test]
fn without_checksums_the_checkers_find_wrong_values() {
    let plan = Plan { flips_bits: true, bug: Some(Bug::NoChecksums), ..Plan::default() };
    let mut found = (0..60).filter_map(|seed| run(seed, plan).err());
    assert!(found.any(|it| [Checker::Seen, Checker::Index, Checker::State].contains(&it.checker)));
}
