//! Targets that a second cluster uses, or that have lost their content.

use std::fs;
use std::process::Command;

use pintle_e2e::{Cluster, Member, TempDir};

use super::{Backup, QUICK_UPLOADS, assert_fails, metric, read_keys, text, wait_for, write_keys};
use crate::timing::TIMEOUT;

/// It also shortens the interval of the checks of ownership.
const QUICK_CHECKS: &str = "--backup-verify-interval=500ms";

/// Waits until `diagnose` has, or lacks, the warning of a dispute.
fn wait_for_diagnosis(backup: &Backup, member: &Member, is_disputed: bool) {
    let has_warning = || backup.ctl(member, &["diagnose"]).stdout.contains("pintle backup claim");
    let reached = pintle_e2e::wait_until(TIMEOUT, || (has_warning() == is_disputed).then_some(()));
    assert!(reached.is_some(), "{}", member.log_tail());
}

fn claim(backup: &Backup, member: &Member) {
    let output = backup.ctl(member, &["backup", "claim"]);
    assert!(output.code == 0 && output.stdout.contains("this cluster owns"), "{output:?}");
    wait_for_diagnosis(backup, member, false);
}

#[test]
fn a_drill_that_uploads_is_reported_and_never_restored_and_a_claim_ends_the_dispute() {
    let backup = Backup::in_directory();
    let production = backup.start_member(&[QUICK_CHECKS]);
    wait_for(&production, "last_revision", write_keys(&production, "a").0);
    let (drill, _dir) = backup.restore(&[], &[&backup.flag(), QUICK_UPLOADS, QUICK_CHECKS]);
    let (revision, keys) = write_keys(&production, "b");
    wait_for(&production, "last_revision", revision);
    wait_for(&drill, "last_revision", write_keys(&drill, "drill").0);
    wait_for_diagnosis(&backup, &production, true);
    for (command, flag) in [("restore", "--data-dir=new"), ("prune", "--retention=1ms")] {
        assert_fails(&backup.utl(command, &[flag]), "several clusters have used this backup");
    }
    let source = format!("--from-backup={}", backup.url);
    let undeleted = backup.ctl(&production, &["undelete", "a", "--prefix", "--rev=2", &source]);
    assert_fails(&undeleted, "several clusters have used this backup");
    claim(&backup, &production);
    wait_for(&drill, "last_revision", write_keys(&drill, "later").0);
    wait_for_diagnosis(&backup, &drill, true);
    assert_eq!(read_keys(&backup.restore(&[], &[]).0).1, keys);
}

#[test]
fn a_clone_with_a_short_retention_deletes_nothing_of_its_original() {
    let (backup, dir) = (Backup::in_directory(), TempDir::new("clone"));
    let mut original = backup.start_member(&["--backup-full-interval=1s", QUICK_CHECKS]);
    wait_for(&original, "last_revision", 1);
    let first = write_keys(&original, "a");
    // Both machines have entries of their own at the revision of the copy.
    write_keys(&original, "copied");
    let wait_for_bases = |member: &Member| {
        let has_bases = || member.log().matches("uploaded a full backup").nth(3).map(drop);
        pintle_e2e::wait_until(TIMEOUT, has_bases).expect("an idle member makes bases too");
    };
    wait_for_bases(&original);
    original.stop().unwrap();
    let mut copy = Command::new("cp");
    assert!(
        copy.arg("-a").arg(original.data_dir()).arg(dir.join("data")).status().unwrap().success()
    );
    original.restart(&backup.pintle).unwrap();
    let short = ["--backup-full-interval=1s", "--backup-retention=1ms", "--backup-keep-daily=0"];
    let url = backup.flag();
    let flags = [&[&url, QUICK_UPLOADS], &short[..]].concat();
    let mut clone = Member::start(&backup.pintle, dir.path(), &flags).unwrap();
    wait_for_bases(&clone);
    wait_for_diagnosis(&backup, &original, true);
    backup.assert_restores(&first, &[]);
    // A running clone can fall behind and begin a new history during the claim, which then fails.
    clone.stop().unwrap();
    claim(&backup, &original);
    let (revision, keys) = write_keys(&original, "b");
    wait_for(&original, "last_revision", revision);
    assert_eq!(read_keys(&backup.restore(&[], &[]).0).1, keys);
}

#[test]
fn a_volume_that_is_not_mounted_is_reported_until_all_members_claim_the_new_target() {
    let backup = Backup::in_directory();
    let flags = [&backup.flag(), QUICK_UPLOADS, QUICK_CHECKS];
    let mut cluster = Cluster::start("unmounted", &[&backup.pintle; 3], &flags).unwrap();
    (0..3).for_each(|at| wait_for(cluster.member(at), "verified_timestamp_seconds", 1));
    assert!((0..3).all(|at| metric(cluster.member(at), "disputed") == 0.0));
    (0..3).for_each(|at| _ = cluster.stop(at).unwrap());
    fs::rename(backup.dir.join("target"), backup.dir.join("volume")).unwrap();
    cluster.restart_all_as(&[0, 1, 2], &backup.pintle).unwrap();
    (0..3).for_each(|at| wait_for(cluster.member(at), "disputed", 1));
    claim(&backup, cluster.member(1));
    assert!((0..3).all(|at| metric(cluster.member(at), "disputed") == 0.0));
}

#[test]
fn members_that_are_restored_one_after_the_other_form_one_cluster_that_owns_the_target() {
    let backup = Backup::in_directory();
    let flags = [&backup.flag(), QUICK_UPLOADS];
    let mut cluster = Cluster::start("one-by-one", &[&backup.pintle; 3], &flags).unwrap();
    (0..3).for_each(|at| wait_for(cluster.member(at), "last_revision", 1));
    let (revision, _) = write_keys(cluster.member(0), "a");
    (0..3).for_each(|at| wait_for(cluster.member(at), "last_revision", revision));
    (0..3).for_each(|at| cluster.kill(at).unwrap());
    let members: Vec<_> = (0..3).map(|at| format!("m{at}={}", cluster.peer_url(at))).collect();
    let (members, point) = (members.join(","), format!("--to-revision={revision}"));
    for at in 0..3 {
        if at == 2 {
            cluster.restart_all_as(&[0, 1], &backup.pintle).unwrap();
            wait_for(cluster.member(0), "last_revision", revision + 1);
        }
        cluster.wipe(at).unwrap();
        let (name, data_dir) = (format!("--name=m{at}"), cluster.member(at).data_dir());
        let peer_url = format!("--initial-advertise-peer-urls={}", cluster.peer_url(at));
        let flags = [
            &name,
            &peer_url,
            &point,
            "--initial-cluster",
            &members,
            "--data-dir",
            text(&data_dir),
        ];
        assert_eq!(backup.json("restore", &flags)["new_revision"], 2_000_000_000);
    }
    cluster.restart(2).unwrap();
    let (revision, keys) = write_keys(cluster.member(2), "b");
    (0..3).for_each(|at| wait_for(cluster.member(at), "last_revision", revision));
    assert_eq!(read_keys(&backup.restore(&[], &[]).0).1, keys);
}

#[test]
fn an_initial_backup_is_not_restored_again_once_the_cluster_has_backups_of_its_own() {
    let (former, own) = (Backup::in_directory(), Backup::in_directory());
    let mut member = former.start_member(&[]);
    wait_for(&member, "last_revision", write_keys(&member, "a").0);
    member.kill().unwrap();
    let mut cluster = Cluster::start("former-target", &[&own.pintle], &[QUICK_UPLOADS]).unwrap();
    cluster.add_flag(0, &format!("--initial-backup={}", former.url));
    cluster.restart_empty(0).unwrap();
    cluster.wait_until_voter(0).unwrap();
    cluster.stop(0).unwrap();
    cluster.add_flag(0, &own.flag());
    cluster.restart(0).unwrap();
    wait_for(cluster.member(0), "last_revision", write_keys(cluster.member(0), "b").0);
    cluster.restart_empty(0).unwrap();
    cluster.wait_for_reason(0, "has a backup of its own").unwrap();
    fs::rename(own.dir.join("target"), own.dir.join("unmounted")).unwrap();
    cluster.kill(0).unwrap();
    cluster.restart_without_waiting(0).unwrap();
    cluster.wait_for_reason(0, "is not mounted").unwrap();
}

#[test]
fn an_initial_backup_waits_for_a_second_target_and_takes_its_last_writes() {
    let (first, second) = (Backup::in_directory(), Backup::in_directory());
    let both = format!("--backup-url={},{}", first.url, second.url);
    let mut cluster = Cluster::start("two-targets", &[&first.pintle], &[QUICK_UPLOADS]).unwrap();
    cluster.stop(0).unwrap();
    cluster.add_flag(0, &both);
    cluster.restart(0).unwrap();
    let has_bases = || cluster.member(0).log().matches("uploaded a full backup").nth(1).map(drop);
    pintle_e2e::wait_until(TIMEOUT, has_bases).expect("each target gets a base");
    let (_, keys) = write_keys(cluster.member(0), "a");
    cluster.stop(0).unwrap();
    // The first target misses the last upload.
    let runs = fs::read_dir(first.dir.join("target/v1")).unwrap().map(|it| it.unwrap().path());
    let segments = runs.filter_map(|run| fs::read_dir(run.join("log")).ok()).flatten();
    fs::remove_file(segments.map(|it| it.unwrap().path()).max().unwrap()).unwrap();
    let (target, away) = (second.dir.join("target"), second.dir.join("away"));
    fs::rename(&target, &away).unwrap();
    cluster.add_flag(0, &format!("--initial-backup={}", first.url));
    cluster.restart_empty(0).unwrap();
    cluster.wait_for_reason(0, "may have newer data").unwrap();
    cluster.kill(0).unwrap();
    fs::rename(&away, &target).unwrap();
    cluster.restart(0).unwrap();
    assert_eq!(read_keys(cluster.member(0)).1, keys);
}

#[test]
fn a_key_file_that_is_overwritten_under_a_member_is_reported() {
    let backup = Backup::in_directory();
    let file = backup.dir.join("own.key");
    fs::write(&file, "1".repeat(64)).unwrap();
    let member = backup.start_member(&[QUICK_CHECKS, "--backup-key-file", text(&file)]);
    wait_for(&member, "verified_timestamp_seconds", 1);
    assert!(metric(&member, "unreadable") == 0.0);
    fs::write(&file, "2".repeat(64)).unwrap();
    wait_for(&member, "unreadable", 1);
}

#[test]
fn a_prune_that_fails_is_reported() {
    let backup = Backup::in_directory();
    let member = backup.start_member(&["--backup-full-interval=1s"]);
    wait_for(&member, "last_revision", 1);
    let mut find = Command::new("find");
    find.arg(backup.dir.join("target")).args([
        "-ignore_readdir_race",
        "-name",
        "part-0",
        "-delete",
    ]);
    assert!(find.status().unwrap().success());
    crate::verdicts::assert_warning(&member, &["its last prune has failed"]);
}

#[test]
fn a_rollback_by_one_entry_without_a_revision_disputes_the_target() {
    let backup = Backup::in_directory();
    let mut member = backup.start_member(&[]);
    wait_for(&member, "last_revision", 1);
    wait_for(&member, "last_revision", write_keys(&member, "a").0);
    let (data, copy) = (member.data_dir(), backup.dir.join("copy"));
    member.pause().unwrap();
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    member.resume().unwrap();
    assert_eq!(backup.ctl(&member, &["role", "add", "lost"]).code, 0);
    member.stop().unwrap();
    fs::remove_dir_all(&data).unwrap();
    fs::rename(copy, data).unwrap();
    member.restart(&backup.pintle).unwrap();
    wait_for_diagnosis(&backup, &member, true);
}

#[test]
fn the_data_that_an_empty_cluster_has_replaced_is_named_before_and_after_its_claim() {
    let backup = Backup::in_directory();
    let mut member = backup.start_member(&[QUICK_CHECKS]);
    let (revision, _) = write_keys(&member, "a");
    wait_for(&member, "last_revision", revision);
    member.kill().unwrap();
    member.wipe().unwrap();
    member.restart(&backup.pintle).unwrap();
    wait_for(&member, "disputed", 1);
    let line_about_it = |output: String| {
        let line = output.lines().find(|it| it.contains(&format!("up to revision {revision} ")));
        line.expect(&output).to_owned()
    };
    let restore = || backup.utl("restore", &["--data-dir=it's new", "--dry-run"]);
    let assert_restores = |line: &str| {
        let command = line.split_once("pintle backup").unwrap().1.trim_end_matches('`');
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("\"$0\" backup{command}")]).arg(&backup.pintle.path);
        let output = shell.current_dir(backup.dir.path()).output().unwrap();
        let result = String::from_utf8_lossy(&output.stdout).replace("would restore", "restored");
        assert!(result.contains(&format!("restored revision {revision} ")), "{output:?}");
    };
    assert_restores(&line_about_it(restore().stderr));
    assert!(!backup.dir.join("it's new").exists());
    assert!(line_about_it(backup.ctl(&member, &["backup", "claim"]).stdout).starts_with("warning"));
    assert_restores(&line_about_it(restore().stdout));
}
