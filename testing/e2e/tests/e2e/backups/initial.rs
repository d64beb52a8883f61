//! `--initial-backup`.

use std::fs;

use pintle_e2e::Cluster;

use super::{Backup, QUICK_UPLOADS, read_keys, wait_for, write_keys};

#[test]
fn members_that_have_all_lost_their_data_form_one_cluster_from_the_newest_state() {
    let backup = Backup::in_directory();
    let flags = [&backup.flag(), QUICK_UPLOADS];
    let mut cluster = Cluster::start("initial", &[&backup.pintle; 3], &flags).unwrap();
    (0..3).for_each(|at| cluster.add_flag(at, &format!("--initial-backup={}", backup.url)));
    // The second time, the target also has the runs of the first cluster.
    for (prefix, new_revision) in [("a", 2_000_000_000), ("b", 4_000_000_000)] {
        let (revision, keys) = write_keys(cluster.member(0), prefix);
        (0..3).for_each(|at| wait_for(cluster.member(at), "last_revision", revision));
        (0..3).for_each(|at| cluster.kill(at).unwrap());
        (0..3).for_each(|at| cluster.restart_empty(at).unwrap());
        for at in 0..3 {
            cluster.wait_until_voter(at).unwrap();
            assert_eq!(read_keys(cluster.member(at)), (new_revision, keys.clone()));
        }
        cluster.check_equal_hashes().unwrap();
    }
}

#[test]
fn a_member_waits_for_a_target_that_is_missing_and_never_starts_empty() {
    let backup = Backup::in_directory();
    let flags = [&backup.flag(), QUICK_UPLOADS];
    let mut cluster = Cluster::start("initial", &[&backup.pintle], &flags).unwrap();
    cluster.add_flag(0, &format!("--initial-backup={}", backup.url));
    wait_for(cluster.member(0), "last_revision", 1);
    let (_, keys) = write_keys(cluster.member(0), "a");
    cluster.stop(0).unwrap();
    let (target, away) = (backup.dir.join("target"), backup.dir.join("unmounted"));
    fs::rename(&target, &away).unwrap();
    cluster.restart_empty(0).unwrap();
    cluster.wait_for_reason(0, "cannot restore --initial-backup").unwrap();
    fs::rename(&away, &target).unwrap();
    cluster.wait_until_voter(0).unwrap();
    assert_eq!(read_keys(cluster.member(0)).1, keys);

    // With its data, it does not need the target.
    let later = write_keys(cluster.member(0), "b");
    cluster.kill(0).unwrap();
    fs::rename(&target, &away).unwrap();
    cluster.restart(0).unwrap();
    assert_eq!(read_keys(cluster.member(0)), later);
}

#[test]
fn a_founder_restores_no_second_cluster_beside_a_member_that_has_joined_it() {
    let backup = Backup::in_directory();
    let flags = [&backup.flag(), QUICK_UPLOADS];
    let mut cluster = Cluster::start("initial", &[&backup.pintle], &flags).unwrap();
    let founder = cluster.peer_url(0).to_owned();
    cluster.add_flag(0, &format!("--initial-cluster=m0={founder}"));
    cluster.add_flag(0, &format!("--initial-backup={}", backup.url));
    let other = cluster.join_member(&founder, &[]).unwrap();
    cluster.wait_until_voter(other).unwrap();
    wait_for(cluster.member(0), "last_revision", write_keys(cluster.member(0), "a").0);
    (0..2).for_each(|at| cluster.kill(at).unwrap());
    cluster.restart_empty(0).unwrap();
    assert_eq!(cluster.wait_for_exit(0).unwrap().code(), Some(1));
    let log = cluster.member(0).log();
    assert!(log.contains(&format!("also had voters at {}", cluster.peer_url(other))), "{log}");
}

#[test]
fn a_removed_founder_restores_no_second_cluster_whether_or_not_the_first_one_answers() {
    let backup = Backup::in_directory();
    let flags = [&backup.flag(), QUICK_UPLOADS, "--strict-reconfig-check=false"];
    let mut cluster = Cluster::start("initial", &[&backup.pintle], &flags).unwrap();
    let founder = cluster.peer_url(0).to_owned();
    cluster.add_flag(0, &format!("--initial-cluster=m0={founder}"));
    cluster.add_flag(0, &format!("--initial-backup={}", backup.url));
    let other = cluster.join_member(&founder, &[]).unwrap();
    cluster.wait_until_voter(other).unwrap();
    cluster.remove(0).unwrap();
    cluster.wait_for_exit(0).unwrap();
    cluster.wipe(0).unwrap();
    wait_for(cluster.member(other), "last_revision", write_keys(cluster.member(other), "a").0);
    for (is_silent, reason) in [(false, "its cluster still runs at"), (true, "also had voters at")]
    {
        if is_silent {
            cluster.kill(other).unwrap();
        }
        cluster.restart_without_waiting(0).unwrap();
        assert_eq!(cluster.wait_for_exit(0).unwrap().code(), Some(1));
        let log = cluster.member(0).log();
        assert!(log.contains(&format!("{reason} {}", cluster.peer_url(other))), "{log}");
    }
}
