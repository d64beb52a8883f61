//! Simulations of clusters without planted bugs. A long run:
//!
//! ```text
//! PINTLE_SEEDS=10000 cargo test --profile simulation -p pintle-sim clusters_recover -- --nocapture
//! ```
//!
//! `PINTLE_FIRST_SEED` sets the first seed. Each seed chooses its options and faults. Add a
//! separate test for each seed that fails, with a `Case` that shows that it reaches the problem.

use std::ops::Range;
use std::time::Duration;

use pintle_sim::{
    BackupReport, Case, ClusterPlan, ClusterReport, Loss, Scenario, Script, measure_failover,
    run_cluster, run_script,
};

use crate::many_seeds::{run_all, seeds};
use crate::recorded::{reach_case, reach_cluster_case};

/// The default number of seeds.
const SEEDS: u64 = 32;

/// Returns a plan without healing, in which odd seeds use the v2 API.
fn plan(seed: u64) -> ClusterPlan {
    ClusterPlan { uses_v2: seed % 2 == 1, ..ClusterPlan::default() }
}

/// Runs seeds, which must pass. Returns the sum of their statistics.
#[track_caller]
fn run_plans(seeds: Range<u64>, plan: impl Fn(u64) -> ClusterPlan + Sync) -> ClusterReport {
    let mut sum = ClusterReport::default();
    for report in run_all(seeds, |seed| run_cluster(seed, plan(seed))) {
        sum.add(&report);
    }
    sum
}

#[test]
fn clusters_recover_from_random_faults() {
    let sum = run_plans(seeds(SEEDS), ClusterPlan::mixed);
    eprintln!("{sum:#?}");
    if seeds(SEEDS).count() as u64 >= SEEDS {
        assert_eq!(unseen(&sum), [""; 0], "these cases did not occur");
    }
}

#[test]
fn a_cluster_restores_its_backups_across_runs() {
    reach_case(53, |seed| Ok(run_cluster(seed, ClusterPlan::mixed(seed))?.backups.crossings));
}

#[test]
fn a_cluster_restores_its_backups_around_a_gap() {
    reach_case(45, |seed| Ok(run_cluster(seed, ClusterPlan::mixed(seed))?.backups.gaps));
}

#[test]
fn a_cluster_restores_its_backups_although_an_object_is_lost() {
    reach_case(75, |seed| Ok(run_cluster(seed, ClusterPlan::mixed(seed))?.backups.lost_objects));
}

#[test]
fn a_cluster_restores_its_backups_after_a_prune() {
    reach_case(45, |seed| Ok(run_cluster(seed, ClusterPlan::mixed(seed))?.backups.pruned));
}

#[test]
fn backups_are_checked_after_an_uploader_that_hangs_late_has_resumed() {
    reach_case(8579, |seed| Ok(run_cluster(seed, ClusterPlan::mixed(seed))?.backups.stalls));
}

#[test]
fn a_member_measures_the_lag_of_its_backup_by_its_own_clock() {
    reach_cluster_case(79_795_342, Case::OverdueOnSlowClock, ClusterPlan::mixed);
}

#[test]
fn a_paused_uploader_gets_time_to_notice_a_lost_object() {
    reach_cluster_case(79_796_622, Case::UploaderPausedAfterLoss, ClusterPlan::mixed);
}

/// The member finds its leader at the instant at which its supervisor has seen none.
#[test]
fn the_health_of_a_backup_is_not_checked_before_the_supervisor_knows_the_leader() {
    reach_case(7070, |seed| Ok(run_cluster(seed, ClusterPlan::mixed(seed))?.backups.early_checks));
}

#[test]
fn a_member_may_join_between_two_alarms() {
    run_all(0..4, |seed| run_script(seed, Script::HealingBetweenAlarms));
}

#[test]
fn a_member_that_has_given_up_its_id_joins_again() {
    run_all(0..8, |seed| run_script(seed, Script::PowerFailureAfterRemoval));
}

#[test]
fn an_idle_member_uploads_a_large_base_before_the_run_ends() {
    run_all(0..4, |seed| run_script(seed, Script::LateLargeBase));
}

/// Returns the frequent cases that did not occur. The rare ones have recorded seeds.
fn unseen(sum: &ClusterReport) -> Vec<&'static str> {
    let BackupReport { restores, refusals, compared_bases, .. } = sum.backups;
    let others = [
        ("restores", restores),
        ("refused restores", refusals),
        ("compared bases", compared_bases),
        ("stalled uploaders", sum.backups.stalls),
        ("checks of healthy backups", sum.backups.health_checks),
        ("long applies", sum.cases.of(Case::LongApply)),
        ("entries from a disk", sum.cases.of(Case::EntriesFromDisk)),
        ("silent machines", sum.cases.of(Case::SilentMachine)),
        ("joins", sum.cases.of(Case::Join)),
        ("replacements", sum.cases.of(Case::Replacement)),
        ("late voters", sum.cases.of(Case::LateVoter)),
        ("interrupted steps", sum.cases.of(Case::InterruptedStep)),
        ("damage", sum.cases.of(Case::Damage)),
        ("rollbacks", sum.cases.of(Case::Rollback)),
    ];
    let counts = sum.counts().into_iter().chain(others);
    counts.filter(|(_, count)| *count == 0).map(|(what, _)| what).collect()
}

#[test]
fn a_restart_at_the_time_of_an_earlier_start_repeats_no_request_id() {
    let plan = ClusterPlan { has_wrong_wall_clocks: true, ..ClusterPlan::default() };
    reach_cluster_case(0, Case::RepeatedStartTime, |_| plan);
}

#[test]
fn members_catch_up_although_a_read_of_old_entries_fails() {
    let plan = ClusterPlan { has_large_store: true, ..ClusterPlan::default() };
    reach_cluster_case(63, Case::FailedLogRead, |_| plan);
}

#[test]
fn members_catch_up_although_entries_leave_the_memory_for_their_age() {
    let plan = ClusterPlan { has_large_store: true, ..ClusterPlan::default() };
    reach_cluster_case(20, Case::ReadAfterAging, |_| plan);
}

#[test]
fn a_cluster_without_faults_keeps_its_leader() {
    let plan = ClusterPlan { scenario: Scenario::NoFaults, ..ClusterPlan::default() };
    run_plans(0..5, |_| plan);
}

#[test]
fn a_flapping_link_does_not_depose_the_leader() {
    for members in [3, 5] {
        let scenario = Scenario::FlappingLink;
        let plan = ClusterPlan { scenario, members: Some(members), ..ClusterPlan::default() };
        let sum = run_plans(0..10, |_| plan);
        assert!(sum.flaps > 100, "{sum:?}");
    }
}

#[test]
fn the_loss_of_the_leader_fails_no_request_and_repeats_no_write() {
    for loss in [Loss::Kill, Loss::Hang, Loss::Pause, Loss::Vanish, Loss::Transfer] {
        run_all(seeds(6), |seed| run_script(seed, Script::LostLeader(loss)));
    }
}

#[test]
fn a_write_that_may_be_inside_a_snapshot_is_not_repeated() {
    run_all(seeds(6), |seed| run_script(seed, Script::WriteInsideSnapshot));
}

#[test]
fn a_client_keeps_its_leases_while_leaders_fail() {
    let scenario = Scenario::LeaderFaults;
    let sum = run_plans(seeds(24), |seed| ClusterPlan { scenario, ..plan(seed) });
    assert!(sum.renewals > 500 && sum.expired > 100, "{sum:?}");
}

#[test]
fn a_slow_leader_hands_over_unless_all_disks_are_slow() {
    let (scenario, time) = (Scenario::SlowDisks, Duration::from_secs(8));
    let members = |seed| Some(if seed % 3 == 0 { 5 } else { 3 });
    let sum = run_plans(seeds(24), |seed| ClusterPlan {
        scenario,
        time,
        members: members(seed),
        ..plan(seed)
    });
    assert!(sum.stalls > 0, "{sum:?}");
}

#[test]
fn nothing_is_lost_if_the_power_fails_while_applies_are_ahead() {
    let sum = run_plans(seeds(16), |seed| ClusterPlan {
        scenario: Scenario::ApplyAhead,
        time: Duration::from_secs(15),
        members: Some(if seed % 5 == 0 { 5 } else { 3 }),
        makes_backups: seed % 7 == 0,
        has_large_store: seed % 3 == 0,
        ..plan(seed)
    });
    let cases = [
        Case::PowerFailureWhileAhead,
        Case::PowerFailureOfAllWhileAhead,
        Case::AheadOfReplacedEntries,
    ];
    for case in cases {
        eprintln!("{case:?}: {}", sum.cases.of(case));
        assert!(sum.cases.of(case) > 0 || seeds(16).count() < 16, "{case:?}");
    }
}

/// The followers commit entries that the leader has not synced yet.
#[test]
fn renewals_do_not_wait_for_the_disk_of_the_leader() {
    let scenario = Scenario::LeaderFaults;
    for seed in [137, 174] {
        reach_cluster_case(seed, Case::RenewalDuringSync, |it| ClusterPlan {
            scenario,
            ..plan(it)
        });
    }
}

/// A voter may be added after the last fault and must still be started. Watchers must find the few
/// remaining members.
#[test]
fn late_member_changes_do_not_prevent_recovery() {
    // The first change is proposed after three seconds.
    let plan = ClusterPlan { time: Duration::from_secs(3), ..ClusterPlan::default() };
    reach_cluster_case(68, Case::VoterAddedLate, |_| plan);
}

/// A restarted member reads the commit index from its db file. The log must record the index before
/// it removes entries.
#[test]
fn a_snapshot_keeps_the_commit_index_for_later_restarts() {
    reach_cluster_case(285, Case::SnapshotBeyondLoggedCommit, ClusterPlan::mixed);
}

/// A member may crash while it commits many entries, and be the only one to know that they are
/// committed. The simulation then needs them from its log, which may start with a snapshot.
#[test]
fn committed_entries_are_found_after_a_received_snapshot() {
    reach_cluster_case(3, Case::LogAfterSnapshot, ClusterPlan::mixed);
}

#[test]
fn a_cluster_seed_determines_the_whole_run() {
    for seed in 0..4 {
        let plan = ClusterPlan::mixed(seed);
        let first = run_cluster(seed, plan).expect("the seed passes");
        let again = run_cluster(seed, plan).expect("the seed passes");
        assert_eq!(first, again, "seed {seed}");
        let other = run_cluster(seed + 1000, plan).expect("the seed passes");
        assert_ne!(first.digest, other.digest);
    }
}

/// After the crash of a leader and other members, votes are not split for long, even with slow
/// links and disks.
#[test]
fn a_crashed_leader_is_replaced_quickly() {
    for (members, others) in [(3, 0), (5, 0), (5, 1)] {
        let mut waits = run_all(seeds(12), |seed| measure_failover(seed, members, others)).concat();
        waits.sort_unstable();
        let at = |percent| waits[(waits.len() - 1) * percent / 100];
        let (count, longest) = (waits.len(), at(100));
        eprintln!(
            "{members} members lost their leader and {others} more {count} times; another one led \
             after {:?} (median), {:?} (99 %), {longest:?} (longest)",
            at(50),
            at(99),
        );
        assert!(longest < Duration::from_secs(1), "{longest:?}");
    }
}

#[test]
fn learners_serve_clients_and_refuse_them_while_they_are_cut_off() {
    let plan = |seed| ClusterPlan { has_serving_learners: true, ..ClusterPlan::mixed(seed) };
    reach_cluster_case(0, Case::LearnerAnswer, plan);
    reach_cluster_case(5, Case::LearnerRefusal, plan);
}

/// A learner can acknowledge a write while the voter still applies it on another thread.
#[test]
fn a_sole_voter_reads_what_its_learners_have_acknowledged() {
    let plan = ClusterPlan {
        members: Some(1),
        has_serving_learners: true,
        has_large_store: true,
        ..ClusterPlan::default()
    };
    let sum = run_plans(0..12, |_| plan);
    assert!(sum.cases.of(Case::LearnerAnswer) > 100, "{sum:?}");
}
