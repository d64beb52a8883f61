//! Restores of several members from a damaged target, and the commands that guard a target.

use std::fs;
use std::path::PathBuf;

use pintle_e2e::Cluster;

use super::{Backup, QUICK_UPLOADS, assert_fails, read_keys, text, wait_for, write_keys};

/// Returns the files in a directory, in the order of their names.
fn list(dir: PathBuf) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()).collect();
    paths.sort();
    paths
}

#[test]
fn three_members_restore_one_cluster_although_a_segment_of_any_of_them_is_damaged() {
    let backup = Backup::in_directory();
    let flags = [&backup.flag(), QUICK_UPLOADS];
    let mut cluster = Cluster::start("restores", &[&backup.pintle; 3], &flags).unwrap();
    (0..3).for_each(|at| wait_for(cluster.member(at), "last_revision", 1));
    let (revision, keys) = write_keys(cluster.member(0), "a");
    (0..3).for_each(|at| wait_for(cluster.member(at), "last_revision", revision));
    // Otherwise a kill could cause an election, whose entry only one member may upload.
    (0..3).for_each(|at| cluster.pause(at).unwrap());
    (0..3).for_each(|at| cluster.kill(at).unwrap());
    let members: Vec<_> = (0..3).map(|at| format!("m{at}={}", cluster.peer_url(at))).collect();
    let initial_cluster = format!("--initial-cluster={}", members.join(","));
    for (at, run) in list(backup.dir.join("target/v1")).into_iter().enumerate() {
        // A kill may leave a file that is not complete.
        let mut log = list(run.join("log")).into_iter().filter(|path| path.extension().is_none());
        let segment = log.next_back().unwrap();
        let intact = fs::read(&segment).unwrap();
        fs::write(&segment, &intact[..50]).unwrap();
        cluster.wipe(at).unwrap();
        let (name, data_dir) = (format!("--name=m{at}"), cluster.member(at).data_dir());
        let peer_url = format!("--initial-advertise-peer-urls={}", cluster.peer_url(at));
        let flags = [&name, &peer_url, &initial_cluster, "--data-dir", text(&data_dir)];
        let report = backup.json("restore", &flags);
        assert_eq!(report["point"]["revision"], revision);
        assert_eq!(report["new_revision"], 2_000_000_000);
        fs::write(&segment, intact).unwrap();
    }
    cluster.restart_all_as(&[0, 1, 2], &backup.pintle).unwrap();
    (0..3).for_each(|at| assert_eq!(read_keys(cluster.member(at)).1, keys));
    write_keys(cluster.member(1), "b");
    cluster.check_equal_hashes().unwrap();
}

#[test]
fn the_run_with_the_newest_backup_is_deleted_only_by_force() {
    let backup = Backup::in_directory();
    let mut member = backup.start_member(&[]);
    wait_for(&member, "last_revision", write_keys(&member, "a").0);
    member.stop().unwrap();
    let listed = backup.json("list", &[]);
    let run = format!("--run={}", listed["ranges"][0]["runs"][0].as_str().unwrap());
    assert_fails(&backup.utl("prune", &[&run]), "add --force");
    assert_eq!(backup.json("list", &[]), listed);
    backup.json("prune", &[&run, "--force"]);
    assert_fails(&backup.utl("list", &[]), "there is no backup");
}

#[test]
fn check_tries_a_target_that_has_no_backup_yet() {
    let backup = Backup::in_directory();
    let report = backup.json("check", &[]);
    assert!(["write", "list", "read", "delete"].iter().all(|call| report[call] == true));
    assert!(!backup.dir.join("target").exists());
    fs::write(backup.dir.join("target"), "").unwrap();
    assert_fails(&backup.utl("check", &[]), "cannot write objects in file://");
}

#[test]
fn a_revision_that_only_a_base_has_is_restored_with_a_warning() {
    let backup = Backup::in_directory();
    let member = backup.start_member(&[]);
    wait_for(&member, "last_revision", 1);
    wait_for(&member, "last_revision", write_keys(&member, "a").0);
    let destination = format!("--data-dir={}", text(&backup.dir.join("new")));
    for (point, warns) in [("--to-revision=1", true), ("--to-revision=2", false)] {
        let report = backup.json("restore", &[point, "--dry-run", &destination]).to_string();
        assert_eq!(report.contains("only a base has this revision"), warns, "{report}");
    }
}
