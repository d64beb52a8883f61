//! Simulations in which two of three members lose acknowledged writes. A long run:
//!
//! ```text
//! PINTLE_SEEDS=5000 cargo test --profile simulation -p pintle-sim --test it rollbacks
//! ```

use pintle_sim::{Checker, Rollback, run_rollback};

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
