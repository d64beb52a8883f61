//! Tests that the checkers of clusters detect planted bugs.

use pintle_sim::{Checker, ClusterBug, ClusterPlan, Ending, Healing, Scenario, run_cluster};

/// Checks that one of these checkers detects the bug.
#[track_caller]
fn is_detected(bug: ClusterBug, by: &[Checker]) {
    let is_in_v2 = matches!(
        bug,
        ClusterBug::AlteredV2Snapshot
            | ClusterBug::DroppedV2Event
            | ClusterBug::DuplicatedV2Event
            | ClusterBug::NoV2ReadBarrier
            | ClusterBug::WrongWallClock
    );
    let violation = (0..40).find_map(|seed| {
        let uses_v2 = is_in_v2 || seed % 2 == 1;
        run_cluster(seed, ClusterPlan { bug: Some(bug), uses_v2, ..ClusterPlan::default() }).err()
    });
    let violation = violation.expect("the bug is detected");
    assert!(by.contains(&violation.checker), "{bug:?} as {violation}");
}

#[test]
fn detects_unsynced_logs() {
    use Checker::{Answer, Bootstrap, Log, Raft, Serving};
    is_detected(ClusterBug::UnsyncedLog, &[Answer, Bootstrap, Log, Raft, Serving]);
}

#[test]
fn detects_a_second_vote() {
    is_detected(ClusterBug::RefusalsAsVotes, &[Checker::Raft]);
}

#[test]
fn detects_an_acknowledged_but_missing_append() {
    is_detected(ClusterBug::TooHighAppendResponse, &[Checker::Raft, Checker::Serving]);
}

#[test]
fn detects_files_and_acknowledgements_that_are_ahead_of_the_log() {
    for (bug, checker) in [
        (ClusterBug::CommitBeforeSync, Checker::Bootstrap),
        (ClusterBug::CommitTrustsReplacedEntries, Checker::Bootstrap),
        (ClusterBug::EarlyAcknowledgement, Checker::Raft),
    ] {
        let (scenario, members) = (Scenario::ApplyAhead, Some(3));
        let plan = ClusterPlan { bug: Some(bug), scenario, members, ..ClusterPlan::default() };
        let mut violations = (0..100).filter_map(|seed| run_cluster(seed, plan).err());
        let violation = violations.find(|violation| violation.checker == checker);
        eprintln!("{bug:?}: {}", violation.expect("the bug is detected"));
    }
}

#[test]
fn detects_a_write_that_is_executed_twice() {
    is_detected(ClusterBug::NoFence, &[Checker::Log]);
}

#[test]
fn detects_altered_entries() {
    is_detected(ClusterBug::AlteredEntries, &[Checker::Raft]);
}

#[test]
fn detects_a_read_without_a_barrier() {
    is_detected(ClusterBug::NoReadBarrier, &[Checker::Linearizable]);
}

#[test]
fn detects_a_wrong_revision() {
    is_detected(ClusterBug::WrongRevision, &[Checker::Linearizable]);
}

#[test]
fn detects_a_missing_watch_event() {
    is_detected(ClusterBug::DroppedEvent, &[Checker::Watch]);
}

#[test]
fn detects_a_duplicate_watch_event() {
    is_detected(ClusterBug::DuplicatedEvent, &[Checker::Watch]);
}

#[test]
fn detects_clocks_that_are_too_fast() {
    is_detected(ClusterBug::FastClock, &[Checker::Lease]);
}

#[test]
fn detects_a_lease_that_never_expires() {
    is_detected(ClusterBug::EndlessLease, &[Checker::Lease]);
}

/// Returns the first violation that a bug causes while leaders fail. To save time, the search
/// starts at a seed that is known to detect the bug.
fn violation_with_leader_faults(bug: ClusterBug, first_seed: u64) -> String {
    let (scenario, members) = (Scenario::LeaderFaults, Some(3));
    let plan = ClusterPlan { bug: Some(bug), scenario, members, ..ClusterPlan::default() };
    let mut seeds = first_seed..first_seed + 200;
    seeds.find_map(|seed| run_cluster(seed, plan).err()).expect("the bug is detected").what
}

#[test]
fn detects_a_renewal_that_a_checkpoint_undoes() {
    let violation = violation_with_leader_faults(ClusterBug::IgnoresProposedCheckpoint, 26);
    assert!(violation.contains("valid until"), "{violation}");
}

#[test]
fn detects_a_renewal_that_waits_for_the_old_leader() {
    let violation = violation_with_leader_faults(ClusterBug::WaitsForOldLeader, 0);
    assert!(violation.contains("although it was renewed on time"), "{violation}");
}

#[test]
fn detects_a_skipped_entry() {
    // The skipped entry may be the revocation of a lease, which the leader then waits for.
    use Checker::{Answer, Bootstrap, Hash, Lease, Raft, State};
    is_detected(ClusterBug::SkippedApply, &[Answer, Bootstrap, Hash, Lease, Raft, State]);
}

#[test]
fn detects_members_that_receive_no_messages() {
    is_detected(ClusterBug::NoMessagesDelivered, &[Checker::Serving]);
}

#[test]
fn detects_a_snapshot_with_a_wrong_v2_key() {
    is_detected(ClusterBug::AlteredV2Snapshot, &[Checker::State, Checker::Answer]);
}

#[test]
fn detects_a_missing_v2_event() {
    is_detected(ClusterBug::DroppedV2Event, &[Checker::Watch]);
}

#[test]
fn detects_a_duplicate_v2_event() {
    is_detected(ClusterBug::DuplicatedV2Event, &[Checker::Watch]);
}

#[test]
fn detects_a_v2_read_without_a_barrier() {
    is_detected(ClusterBug::NoV2ReadBarrier, &[Checker::Linearizable]);
}

#[test]
fn detects_v2_keys_that_expire_too_early() {
    is_detected(ClusterBug::WrongWallClock, &[Checker::Lease]);
}

#[test]
fn detects_a_missing_and_a_needless_transfer_of_the_leadership() {
    for bug in [ClusterBug::SlowLeaderStays, ClusterBug::OnlyLeaderIsSlow] {
        let (scenario, members) = (Scenario::SlowDisks, Some(3));
        let plan = ClusterPlan { bug: Some(bug), scenario, members, ..ClusterPlan::default() };
        let violation = (0..20).find_map(|seed| run_cluster(seed, plan).err());
        assert_eq!(violation.map(|it| it.checker), Some(Checker::Stable), "{bug:?}");
    }
}

#[test]
fn detects_a_backup_with_other_entries() {
    let bug = Some(ClusterBug::AlteredBackup);
    let plan = ClusterPlan { bug, makes_backups: true, ..ClusterPlan::default() };
    assert_eq!(run_cluster(0, plan).unwrap_err().checker, Checker::Backup);
}

#[test]
fn detects_a_backup_that_is_reported_as_healthy_while_its_uploader_hangs() {
    let bug = Some(ClusterBug::FalseBackupHealth);
    let plan = ClusterPlan { bug, makes_backups: true, ..ClusterPlan::default() };
    let violation = (131..531).find_map(|seed| run_cluster(seed, plan).err()).expect("it is found");
    assert!(violation.what.contains("but a restore reaches"), "{violation}");
}

/// Checks that a bug breaks the invariant of healing with this text. To save time, the search
/// starts at a seed that is known to detect the bug.
#[track_caller]
fn breaks_invariant(bug: ClusterBug, first_seed: u64, text: &str) {
    let plan = |seed| ClusterPlan { bug: Some(bug), ..ClusterPlan::mixed(seed) };
    let mut violations = (first_seed..first_seed + 200)
        .filter_map(|seed| run_cluster(seed, plan(seed)).err())
        .filter(|violation| violation.checker == Checker::Healing);
    assert!(violations.any(|violation| violation.what.contains(text)), "{bug:?}");
}

#[test]
fn detects_a_second_cluster() {
    let plan = ClusterPlan {
        bug: Some(ClusterBug::SilenceMeansEmpty),
        members: Some(3),
        healing: Healing::MajorityLoss,
        auto_rejoin: true,
        ..ClusterPlan::default()
    };
    let mut violations = (0..200).filter_map(|seed| run_cluster(seed, plan).err());
    assert!(violations.any(|violation| violation.what.contains("forms a second cluster")));
}

#[test]
fn detects_an_id_that_is_used_again() {
    breaks_invariant(ClusterBug::OldIdAgain, 0, "uses an id again");
}

#[test]
fn detects_healing_during_a_corrupt_alarm() {
    breaks_invariant(ClusterBug::HiddenAlarms, 1, "heals while a CORRUPT alarm");
}

#[test]
fn detects_a_clone_that_removes_its_original() {
    breaks_invariant(ClusterBug::CloneSeemsReached, 0, "removes the member of another machine");
}

#[test]
fn detects_a_replaced_member_that_stays_out() {
    breaks_invariant(ClusterBug::HiddenReplacement, 17, "does not join again");
}

/// Checks that a bug breaks a rule of healing in a run with the chart's options and this ending.
#[track_caller]
fn breaks_rule(bug: ClusterBug, ending: Option<Ending>, recorded: u64, text: &str) {
    let plan = ClusterPlan {
        members: Some(3),
        healing: Healing::MinorityLoss,
        auto_rejoin: true,
        has_chart_options: true,
        limits_voters: true,
        ending,
        bug: Some(bug),
        ..ClusterPlan::default()
    };
    crate::recorded::reach_case(recorded, |seed| {
        Ok(run_cluster(seed, plan).is_err_and(|violation| violation.what.contains(text)).into())
    });
}

#[test]
fn detects_data_that_is_given_up_to_a_forced_cluster() {
    breaks_rule(ClusterBug::HiddenForce, Some(Ending::Force), 3, "moved before a quorum");
}

#[test]
fn detects_data_that_is_given_up_to_a_cluster_that_was_formed_again() {
    breaks_rule(ClusterBug::HiddenFounding, Some(Ending::NoVolumes), 1, "moved before a quorum");
}

#[test]
fn detects_a_removed_member_that_a_supervisor_brings_back() {
    breaks_rule(ClusterBug::EveryStartIsWanted, None, 174, "and comes back");
}

#[test]
fn detects_founders_that_ignore_the_calls_of_their_cluster() {
    breaks_rule(ClusterBug::UnheardCalls, Some(Ending::Reinstall), 1, "forms a second cluster");
}

#[test]
fn detects_an_outdated_machine_that_harms_healthy_members() {
    breaks_rule(ClusterBug::RepeatedIds, Some(Ending::Restore), 11, "stopped a restored member");
    breaks_rule(ClusterBug::CloneSeemsReached, Some(Ending::Copy), 10, "a copy goes on");
}

#[test]
fn detects_a_learner_that_takes_a_vote_after_a_restart() {
    breaks_rule(ClusterBug::ForgottenRole, None, 108, "changes its role");
}

#[test]
fn detects_a_learner_that_hides_that_it_is_cut_off() {
    for (bug, checker, recorded) in [
        (ClusterBug::CutOffLearnerReads, Checker::Linearizable, 20),
        (ClusterBug::FalseDataAge, Checker::Answer, 185),
    ] {
        let plan =
            ClusterPlan { bug: Some(bug), has_serving_learners: true, ..ClusterPlan::default() };
        crate::recorded::reach_case(recorded, |seed| match run_cluster(seed, plan) {
            Err(violation) if violation.checker == checker => Ok(1),
            other => other.map(|_| 0),
        });
    }
}
