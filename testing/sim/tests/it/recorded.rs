//! Recorded seeds. A change of a member or of the simulation can give a seed another course, in
//! which it passes without testing anything.

use pintle_sim::{Case, ClusterPlan, Violation, run_cluster};

/// The number of seeds that are tried for a case, beginning with the recorded one.
const MAX_SEEDS: u64 = 400;

/// Runs a recorded seed, which must pass. `run` returns how often it has reached its case. If it no
/// longer does, the following seeds run until one does, and that one is printed to be recorded.
#[track_caller]
pub(crate) fn reach_case(recorded: u64, run: impl Fn(u64) -> Result<u64, Violation>) {
    let reaches = |seed: &u64| run(*seed).unwrap_or_else(|violation| panic!("{violation}")) > 0;
    let found = (recorded..recorded + MAX_SEEDS).find(reaches);
    let found = found.unwrap_or_else(|| panic!("no seed from {recorded} on reaches the case"));
    if found != recorded {
        eprintln!("seed {recorded} no longer reaches its case: record seed {found}");
    }
}

/// As [`reach_case`], for a cluster.
#[track_caller]
pub(crate) fn reach_cluster_case(recorded: u64, case: Case, plan: impl Fn(u64) -> ClusterPlan) {
    reach_case(recorded, |seed| run_cluster(seed, plan(seed)).map(|report| report.cases.of(case)));
}
