//! Simulations of clusters that make backups. A long run:
//!
//! ```text
//! PINTLE_SEEDS=500 cargo test --release -p sim --test it backups -- --nocapture
//! ```

use sim::{BackupReport, Checker, run_backups};

#[test]
fn each_restored_point_has_the_state_of_that_point() {
    let seeds = 0..std::env::var("PINTLE_SEEDS").map_or(16, |seeds| seeds.parse().unwrap());
    let (mut sums, mut failed) = ([0; 6], Vec::new());
    for seed in seeds {
        match run_backups(seed, false) {
            Ok(BackupReport { restores, crossings, refusals, gaps, compared_bases, pruned }) => {
                let counts = [restores, crossings, refusals, gaps, compared_bases, pruned];
                sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
            }
            Err(violation) => failed.push(violation.to_string()),
        }
    }
    eprintln!("restores, crossings, refusals, gaps, compared bases, pruned objects: {sums:?}");
    assert!(failed.is_empty(), "{} failed:\n{}", failed.len(), failed.join("\n"));
    assert!(!sums.contains(&0), "a case did not occur: {sums:?}");
}

#[test]
fn a_backup_with_other_entries_is_detected() {
    assert_eq!(run_backups(0, true).unwrap_err().checker, Checker::Backup);
}
