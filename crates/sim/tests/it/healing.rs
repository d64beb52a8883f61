//! Simulations of members that join and heal by themselves. A long run:
//!
//! ```text
//! PINTLE_SEEDS=10000 cargo test --release -p sim --test it healing -- --nocapture
//! ```

use sim::{Checker, HealingBug, HealingReport, Losses, run_healing};

fn seeds() -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let first = number("PINTLE_FIRST_SEED").unwrap_or(0);
    first..first + number("PINTLE_SEEDS").unwrap_or(60)
}

fn run_seeds(losses: Losses) -> Vec<HealingReport> {
    let results = seeds().map(|seed| run_healing(seed, losses, None));
    let (reports, failed): (Vec<_>, Vec<_>) = results.partition(Result::is_ok);
    let failed: Vec<_> = failed.into_iter().map(|it| it.unwrap_err().to_string()).collect();
    assert!(failed.is_empty(), "{} failed: {}", failed.len(), failed.join("\n"));
    reports.into_iter().flatten().collect()
}

#[test]
fn members_heal_and_no_write_is_lost_while_a_quorum_keeps_its_data() {
    let reports = run_seeds(Losses::Minority);
    let sum = |count: fn(&HealingReport) -> u64| reports.iter().map(count).sum::<u64>();
    let sums = [
        ("replacements", sum(|it| it.replacements)),
        ("late voters", sum(|it| it.late_voters)),
        ("interrupted steps", sum(|it| it.interrupted_steps)),
        ("damages", sum(|it| it.damages)),
        ("rollbacks", sum(|it| it.rollbacks)),
        ("writes", sum(|it| it.writes)),
    ];
    eprintln!("{sums:?}");
    assert!(reports.len() < 60 || sums.iter().all(|(_, sum)| *sum > 0));
}

#[test]
fn no_second_cluster_forms_while_one_member_keeps_its_data() {
    run_seeds(Losses::Majority);
}

#[test]
fn a_member_with_a_lost_log_gets_its_confirmation_from_a_leader_that_it_does_not_know() {
    run_healing(887, Losses::Minority, None).unwrap();
}

#[test]
fn planted_bugs_are_detected() {
    for (bug, losses, checker) in [
        (HealingBug::SilenceMeansEmpty, Losses::Majority, Checker::State),
        (HealingBug::OldIdAgain, Losses::Minority, Checker::Raft),
    ] {
        let mut violations = (0..60).filter_map(|seed| run_healing(seed, losses, Some(bug)).err());
        assert!(violations.any(|violation| violation.checker == checker), "{bug:?}");
    }
}
