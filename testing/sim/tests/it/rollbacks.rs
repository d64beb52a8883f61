//! Simulations in which members lose acknowledged writes with their disks. A long run:
//!
//! ```text
//! PINTLE_SEEDS=5000 cargo test --profile simulation -p pintle-sim --test it rollbacks
//! ```

use pintle_sim::{Checker, Rollback, Script, run_rollback, run_script};

use crate::many_seeds::{run_all, seeds};

#[test]
fn a_member_keeps_the_writes_that_the_others_have_lost() {
    let mut reasons = String::new();
    for rollback in [Rollback::OldCopies, Rollback::Wipe] {
        let run = |seed| Ok(run_rollback(seed, rollback, true)?.expect("the member stops"));
        reasons.extend(run_all(seeds(40), run));
    }
    for rule in ["an earlier term", "has term", "another request", "data differs"] {
        assert!(reasons.contains(rule), "no seed has met the rule {rule:?}");
    }
}

#[test]
fn a_member_that_has_only_been_away_joins_again() {
    run_all(seeds(40), |seed| {
        run_rollback(seed, Rollback::None, true).map(|reason| assert_eq!(reason, None))
    });
}

#[test]
fn without_the_history_check_the_writes_are_lost() {
    let violations =
        (0..10).filter_map(|seed| run_rollback(seed, Rollback::OldCopies, false).err());
    let checkers: Vec<_> = violations.map(|violation| violation.checker).collect();
    assert_eq!(checkers.len(), 10);
    assert!(checkers.contains(&Checker::Acknowledged), "{checkers:?}");
}

#[test]
fn a_wiped_founder_elects_no_leader_that_lacks_an_acknowledged_write() {
    run_all(seeds(12), |seed| run_script(seed, Script::WipedFounder));
}

#[test]
fn a_candidate_that_has_never_seen_a_wiped_founder_gets_its_vote() {
    for seed in 0..3 {
        let violation = run_script(seed, Script::WipedUnknownFounder).expect_err("a write is lost");
        assert_eq!(violation.checker, Checker::Raft, "{violation}");
    }
}

#[test]
fn a_founder_that_starts_late_gives_its_vote() {
    run_all(seeds(12), |seed| run_script(seed, Script::LateFounder));
}
