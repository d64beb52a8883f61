//! `ctl backup now`.

use std::fs;

use pintle_e2e::{Cluster, Member, Server, TempDir};

use super::{Backup, QUICK_UPLOADS, assert_fails, read_keys, wait_for, write_keys};

#[test]
fn a_follower_uploads_all_acknowledged_writes_before_the_command_returns() {
    let backup = Backup::in_directory();
    let flags = [&backup.flag(), "--backup-log-interval=1h"];
    let mut cluster = Cluster::start("backup-now", &[&backup.pintle; 3], &flags).unwrap();
    (0..3).for_each(|at| wait_for(cluster.member(at), "last_revision", 1));
    let leader = cluster.wait_for_leader().unwrap();
    let (revision, keys) = write_keys(cluster.member(leader), "a");
    let output = backup.ctl(cluster.member((leader + 1) % 3), &["backup", "now"]);
    assert!(output.stdout.contains(&format!("has revision {revision},")), "{output:?}");
    (0..3).for_each(|at| cluster.kill(at).unwrap());
    assert_eq!(read_keys(&backup.restore(&[], &[]).0).1, keys);
}

#[test]
fn a_named_backup_outlasts_the_retention_and_is_restored_by_its_name() {
    let backup = Backup::in_directory();
    let flags = ["--backup-full-interval=1s", "--backup-retention=1ms", "--backup-keep-daily=0"];
    let mut member = backup.start_member(&flags);
    let (revision, keys) = write_keys(&member, "a");
    assert_eq!(backup.ctl(&member, &["backup", "now", "--name=v1.2"]).code, 0);
    let has_pruned_twice = || {
        write_keys(&member, "b");
        member.log().matches("pruned the backup").nth(1).map(drop)
    };
    pintle_e2e::wait_until(crate::timing::TIMEOUT, has_pruned_twice)
        .expect("old bases are deleted");
    member.stop().unwrap();
    let named = &backup.json("list", &[])["names"][0];
    assert_eq!((&named["name"], &named["point"]["revision"]), (&"v1.2".into(), &revision.into()));
    assert_eq!(read_keys(&backup.restore(&["--to-name=v1.2"], &[]).0).1, keys);
    assert_fails(&backup.utl("restore", &["--data-dir=new", "--to-name=v1"]), "no backup with");
}

#[test]
fn a_request_that_cannot_be_met_names_its_cause() {
    let (backup, dir) = (Backup::in_directory(), TempDir::new("member"));
    let without_target = Member::start(&Server::pintle(), dir.path(), &[]).unwrap();
    assert_fails(&backup.ctl(&without_target, &["backup", "now"]), "has no --backup-url");

    fs::write(backup.dir.join("file"), "").unwrap();
    let broken = format!("file://{}", backup.dir.join("file/target").display());
    let urls = format!("--backup-url={broken},{}", backup.url);
    let member = Member::start(&backup.pintle, &backup.dir.join("member"), &[&urls, QUICK_UPLOADS]);
    let member = member.unwrap();
    assert_fails(&backup.ctl(&member, &["backup", "now", "--name=../a"]), "is no such name");
    let output = backup.ctl(&member, &["backup", "now", "--name=a"]);
    assert_fails(&output, &format!("{broken} has no new backup"));
    assert_eq!(backup.json("list", &[])["names"][0]["name"], "a");
}

#[test]
fn one_endpoint_with_backups_is_enough() {
    let backup = Backup::in_directory();
    let mut cluster = Cluster::start("some-backups", &[&backup.pintle; 3], &[]).unwrap();
    cluster.stop(1).unwrap();
    cluster.add_flag(1, &backup.flag());
    cluster.restart(1).unwrap();
    let mut endpoints = [0, 1, 2].map(|at| cluster.member(at).endpoint());
    for _ in 0..3 {
        endpoints.rotate_left(1);
        let flag = format!("--endpoints={}", endpoints.join(","));
        let output = backup.run(&["backup", "now", "--dial-timeout=60s", &flag]);
        assert!(output.stdout.contains("has revision 1,"), "{output:?}");
    }
}
