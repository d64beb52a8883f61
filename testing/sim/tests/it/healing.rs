//! Recorded seeds of the cluster simulation in which members join and heal by themselves.

use pintle_sim::{Case, ClusterPlan, Script, run_script};

use crate::many_seeds::run_all;
use crate::recorded::reach_cluster_case;

#[track_caller]
fn passes(seed: u64, case: Case) {
    reach_cluster_case(seed, case, ClusterPlan::mixed);
}

#[test]
fn no_member_heals_while_a_corrupt_alarm_names_one_that_runs() {
    passes(11, Case::AlarmDuringHealing);
}

#[test]
fn a_clone_does_not_remove_its_original() {
    passes(3, Case::CloneBesideOriginal);
}

#[test]
fn a_member_whose_volume_returns_after_its_replacement_joins_again() {
    passes(43, Case::ReturnAfterReplacement);
}

#[test]
fn no_second_cluster_forms_while_one_member_keeps_its_data() {
    passes(77, Case::LostQuorum);
}

#[test]
fn a_member_with_a_lost_log_gets_its_confirmation_from_a_leader_that_it_does_not_know() {
    passes(14, Case::RollbackBeforeLeader);
}

#[test]
fn a_leader_hands_over_to_a_preferred_member_among_all_other_faults() {
    passes(24, Case::PriorityTransfer);
}

#[test]
fn a_clone_forms_no_cluster_although_all_others_have_lost_their_data() {
    passes(646, Case::CloneAmongEmptyMembers);
}

#[test]
fn a_member_without_a_leader_sends_its_clients_away_among_all_other_faults() {
    passes(97, Case::ClientsMoved);
}

#[test]
fn a_voter_heals_once_the_spare_in_its_place_is_removed() {
    // Few plans can reach this case, so every seed gets the same one.
    let plan = ClusterPlan { makes_backups: false, ..ClusterPlan::mixed(101_541) };
    reach_cluster_case(594, Case::SpareInTheWay, |_| plan);
}

#[test]
fn the_rules_hold_whatever_the_operator_does() {
    passes(94, Case::Recall);
    passes(4, Case::StaysLearner);
    passes(44, Case::ForcedOut);
    passes(1, Case::OldMachine);
    passes(6, Case::CallOfStranger);
    passes(62, Case::CopyStops);
    passes(11, Case::FewerLearners);
    passes(5, Case::RollbackAmongFaults);
    passes(7, Case::VolumeReturnsToEmptyCluster);
}

#[test]
fn a_voter_that_is_removed_during_its_start_does_not_count_as_a_learner() {
    run_all(0..4, |seed| run_script(seed, Script::RemovalDuringStart));
}
