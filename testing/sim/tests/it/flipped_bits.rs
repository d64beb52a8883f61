//! Simulations with flipped bits in db files. `PINTLE_SEEDS` sets the length of the run.

use pintle_sim::{Bug, Checker, ClusterPlan, Plan, run, run_cluster};

use crate::many_seeds::{run_all, seeds};

#[test]
fn no_client_of_a_member_gets_a_wrong_value() {
    let plan = Plan { flips_bits: true, ..Plan::default() };
    let reports = run_all(seeds(40), |seed| run(seed, plan));
    let detected: u64 = reports.iter().map(|report| report.damages).sum();
    eprintln!("damage was detected {detected} times");
    assert!(detected > 0);
}

#[test]
fn no_client_or_member_of_a_cluster_gets_a_wrong_value() {
    let plan = ClusterPlan { flips_bits: true, ..ClusterPlan::default() };
    let reports = run_all(seeds(8), |seed| run_cluster(seed, plan));
    let (failures, snapshots) =
        reports.iter().fold((0, 0), |sum, it| (sum.0 + it.failures, sum.1 + it.snapshots));
    eprintln!("members have failed {failures} times, and received {snapshots} snapshots");
    assert!(failures > 0 && snapshots > 0);
}

#[test]
fn without_checksums_the_checkers_find_wrong_values() {
    let plan = Plan { flips_bits: true, bug: Some(Bug::NoChecksums), ..Plan::default() };
    let mut found = (0..60).filter_map(|seed| run(seed, plan).err());
    assert!(found.any(|it| [Checker::Seen, Checker::Index, Checker::State].contains(&it.checker)));
}
