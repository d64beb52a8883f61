//! Simulations in which two of three members lose acknowledged writes. A long run:
//!
//! ```text
//! PINTLE_SEEDS=5000 cargo test --release -p pintle-sim --test it rollbacks
//! ```

use pintle_sim::{Checker, Rollback, run_rollback};

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("PINTLE_SEEDS").map_or(40, |seeds| seeds.parse().unwrap())
}

#[test]
fn a_member_keeps_the_writes_that_the_others_have_lost() {
    let (mut reasons, mut failed) = (String::new(), Vec::new());
    for seed in seeds() {
        for rollback in [Rollback::OldCopies, Rollback::Wipe] {
            match run_rollback(seed, rollback, true) {
                Ok(Some(reason)) => reasons += &reason,
                other => failed.push(format!("{rollback:?}: {other:?}")),
            }
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    for rule in ["an earlier term", "has term", "another request", "data differs"] {
        assert!(reasons.contains(rule), "no seed has met the rule {rule:?}");
    }
}

#[test]
fn a_member_that_has_only_been_away_joins_again() {
    for seed in seeds() {
        assert_eq!(run_rollback(seed, Rollback::None, true), Ok(None));
    }
}

#[test]
fn without_the_history_check_the_writes_are_lost() {
    let violations =
        (0..10).filter_map(|seed| run_rollback(seed, Rollback::OldCopies, false).err());
    let checkers: Vec<_> = violations.map(|violation| violation.checker).collect();
    assert_eq!(checkers.len(), 10);
    assert!(checkers.contains(&Checker::Acknowledged), "{checkers:?}");
}
