//! Several clusters with one backup target. A long run:
//!
//! ```text
//! PINTLE_SEEDS=5000 cargo test --profile simulation -p pintle-sim --test it shared_target
//! ```

use pintle_sim::{TargetBug, TargetReport, run_shared_target};

use crate::many_seeds::{run_all, seeds};
use crate::recorded::reach_case;

#[test]
fn clusters_that_share_a_target_keep_the_three_guarantees() {
    let reports = run_all(seeds(12), |seed| run_shared_target(seed, None));
    let counts = |report: &TargetReport| {
        let TargetReport { healthy_restores, refusals, successions, claims, moves, pruned, .. } =
            *report;
        [healthy_restores, refusals, successions, claims, moves, pruned]
    };
    for at in 0..6 {
        assert!(reports.iter().any(|report| counts(report)[at] > 0), "count {at} is always 0");
    }
}

#[test]
fn a_second_claim_ends_a_dispute_with_a_clone_that_an_earlier_claim_has_hidden() {
    reach_case(80, |seed| Ok(run_shared_target(seed, None)?.second_claims));
}

#[test]
fn detects_the_faults_of_a_design_without_an_owner() {
    for (bug, words) in [
        (TargetBug::RestoreByClock, "a restore lacks"),
        (TargetBug::PruneByClusterId, "a cluster that prunes"),
        (TargetBug::HealthWithoutOwner, "reports health"),
    ] {
        let mut violations = (0..30).filter_map(|seed| run_shared_target(seed, Some(bug)).err());
        assert!(violations.any(|violation| violation.what.contains(words)), "{bug:?}");
    }
}
