//! Simulations of clusters without planted bugs. A long run:
//!
//! ```text
//! PINTLE_SEEDS=20000 cargo test --release -p sim --test it clusters -- --nocapture
//! ```
//!
//! `PINTLE_FIRST_SEED` sets the first seed. Odd seeds also use the v2 API. Add a separate test
//! below for each seed that fails.

use std::time::Duration;

use sim::{ClusterPlan, ClusterReport, Scenario, measure_failover, run_cluster};

/// The default number of seeds.
const SEEDS: u64 = 60;
/// Number of threads. Each seed runs in one of them.
const THREADS: u64 = 4;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// The plan of the long runs.
fn plan(seed: u64) -> ClusterPlan {
    ClusterPlan { uses_v2: seed % 2 == 1, ..ClusterPlan::default() }
}

/// Runs seeds. Returns the sum of their statistics, and all failures.
fn run_all(
    seeds: impl IntoIterator<Item = u64>,
    plan: impl Fn(u64) -> ClusterPlan,
) -> (ClusterReport, Vec<String>) {
    let (mut sum, mut failed) = (ClusterReport::default(), Vec::new());
    for seed in seeds {
        match run_cluster(seed, plan(seed)) {
            Ok(report) => sum.add(&report),
            Err(violation) => failed.push(violation.to_string()),
        }
    }
    (sum, failed)
}

#[test]
fn clusters_recover_from_random_faults() {
    let first = number("PINTLE_FIRST_SEED").unwrap_or(0);
    let end = first + number("PINTLE_SEEDS").unwrap_or(SEEDS);
    let (mut sum, mut failed) = (ClusterReport::default(), Vec::new());
    std::thread::scope(|scope| {
        let share = |thread| {
            let seeds = (first..end).filter(move |seed| seed % THREADS == thread);
            move || run_all(seeds, plan)
        };
        let threads: Vec<_> = (0..THREADS).map(|thread| scope.spawn(share(thread))).collect();
        for thread in threads {
            let (report, more) = thread.join().expect("runs do not panic");
            sum.add(&report);
            failed.extend(more);
        }
    });
    eprintln!("{sum:#?}");
    assert!(failed.is_empty(), "{} failed: {}", failed.len(), failed.join("\n"));
    if end - first >= SEEDS {
        let unseen = sum.counts().into_iter().filter(|(_, count)| *count == 0);
        let unseen: Vec<&str> = unseen.map(|(what, _)| what).collect();
        assert_eq!(unseen, [""; 0], "these cases did not occur");
    }
}

#[test]
fn a_restart_at_the_time_of_an_earlier_start_repeats_no_request_id() {
    assert_eq!(run_all([6253], plan).1, [""; 0]);
}

#[test]
fn a_cluster_without_faults_keeps_its_leader() {
    let plan = ClusterPlan { scenario: Scenario::NoFaults, ..ClusterPlan::default() };
    let (_, failed) = run_all(0..5, |_| plan);
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[test]
fn a_flapping_link_does_not_depose_the_leader() {
    for members in [3, 5] {
        let scenario = Scenario::FlappingLink;
        let plan = ClusterPlan { scenario, members: Some(members), ..ClusterPlan::default() };
        let (sum, failed) = run_all(0..10, |_| plan);
        assert!(failed.is_empty(), "{}", failed.join("\n"));
        assert!(sum.flaps > 100, "{sum:?}");
    }
}

#[test]
fn a_client_keeps_its_leases_while_leaders_fail() {
    let first = number("PINTLE_FIRST_SEED").unwrap_or(0);
    let seeds = first..first + number("PINTLE_SEEDS").unwrap_or(24);
    let scenario = Scenario::LeaderFaults;
    let (sum, failed) = run_all(seeds, |seed| ClusterPlan { scenario, ..plan(seed) });
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    assert!(sum.renewals > 500 && sum.expired > 100, "{sum:?}");
}

#[test]
fn a_slow_leader_hands_over_unless_all_disks_are_slow() {
    let first = number("PINTLE_FIRST_SEED").unwrap_or(0);
    let seeds = first..first + number("PINTLE_SEEDS").unwrap_or(24);
    let (scenario, time) = (Scenario::SlowDisks, Duration::from_secs(8));
    let members = |seed| Some(if seed % 3 == 0 { 5 } else { 3 });
    let (sum, failed) =
        run_all(seeds, |seed| ClusterPlan { scenario, time, members: members(seed), ..plan(seed) });
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    assert!(sum.stalls > 0, "{sum:?}");
}

/// The followers commit entries that the leader cannot apply until its sync ends.
#[test]
fn renewals_do_not_wait_for_the_disk_of_the_leader() {
    let scenario = Scenario::LeaderFaults;
    let (_, failed) = run_all([131, 171], |seed| ClusterPlan { scenario, ..plan(seed) });
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// A voter may be added after the last fault and must still be started. Watchers must find the few
/// remaining members.
#[test]
fn late_member_changes_do_not_prevent_recovery() {
    let seeds = [500167, 503566, 505024, 505027, 509261];
    let (_, failed) = run_all(seeds, |_| ClusterPlan::default());
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// A restarted member reads the commit index from its db file. The log must record the index before
/// it removes entries.
#[test]
fn a_snapshot_keeps_the_commit_index_for_later_restarts() {
    let (_, failed) = run_all([510419], |_| ClusterPlan::default());
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// A member crashes while it commits many entries, and is the only one to know that they are
/// committed. After the restart most of them are not in its memory, but in its log, which starts
/// with a received snapshot.
#[test]
fn an_interrupted_commit_is_found_after_a_received_snapshot() {
    let (_, failed) = run_all([641696], |_| ClusterPlan::default());
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[test]
fn a_cluster_seed_determines_the_whole_run() {
    for seed in 0..4 {
        let first = run_cluster(seed, plan(seed)).expect("the seed passes");
        let again = run_cluster(seed, plan(seed)).expect("the seed passes");
        assert_eq!(first, again, "seed {seed}");
        let other = run_cluster(seed + 1000, plan(seed)).expect("the seed passes");
        assert_ne!(first.digest, other.digest);
    }
}

/// After the crash of a leader and other members, votes are not split for long, even with slow
/// links and disks.
#[test]
fn a_crashed_leader_is_replaced_quickly() {
    let first = number("PINTLE_FIRST_SEED").unwrap_or(0);
    let seeds = number("PINTLE_SEEDS").unwrap_or(12);
    for (members, others) in [(3, 0), (5, 0), (5, 1)] {
        let run = |seed| measure_failover(seed, members, others).expect("the seed passes");
        let mut waits: Vec<Duration> = (first..first + seeds).flat_map(run).collect();
        waits.sort_unstable();
        let at = |percent| waits[(waits.len() - 1) * percent / 100];
        let (count, longest) = (waits.len(), at(100));
        eprintln!(
            "{members} members lost their leader and {others} more {count} times; another one led \
             after {:?} (median), {:?} (99 %), {longest:?} (longest)",
            at(50),
            at(99),
        );
        assert!(longest < Duration::from_secs(1), "of seeds from {first}: {longest:?}");
    }
}
