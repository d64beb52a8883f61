//! Backups in a directory: restores, damage, rehearsals and bad options.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use pintle_e2e::{
    Client, Cluster, Files, Member, RunningCommand, Server, TempDir, all_keys, member_flags,
};

use super::{
    Backup, QUICK_UPLOADS, assert_fails, assert_round_trip, read_keys, text, wait_for, write_keys,
};
use crate::timing::TIMEOUT;

/// Returns the files of the only run that are in its log, the oldest first.
fn segments(backup: &Backup) -> Vec<PathBuf> {
    let list = |dir: PathBuf| fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let run = list(backup.dir.join("target/v1")).next().unwrap();
    let mut segments: Vec<_> = list(run.join("log")).collect();
    segments.sort();
    segments
}

#[test]
fn each_revision_is_restored_after_a_kill() {
    assert_round_trip(&Backup::in_directory());
}

#[test]
fn a_stop_uploads_the_rest_and_a_restore_raises_the_revision() {
    let backup = Backup::in_directory();
    let mut member = backup.start_member(&["--backup-log-interval=1h"]);
    wait_for(&member, "last_revision", 1);
    let (revision, keys) = write_keys(&member, "a");
    member.stop().unwrap();
    let (restored, _dir) = backup.restore(&[], &[]);
    assert_eq!(read_keys(&restored), (revision + 1_000_000_000, keys));
    let old = Client::connect(&restored).unwrap().call(&all_keys(revision));
    assert!(old.unwrap_err().message.contains("compacted"));
    let later = format!("--to-revision={}", revision + 1);
    let refused = backup.utl("restore", &["--data-dir=later", &later]);
    assert_fails(&refused, &format!("the nearest points are: revision {revision} "));
}

#[test]
#[ignore = "needs etcd"]
fn etcd_restores_and_serves_a_snapshot_of_a_revision() {
    let backup = Backup::in_directory();
    let member = backup.start_member(&[]);
    wait_for(&member, "last_revision", 1);
    let (revision, keys) = write_keys(&member, "a");
    wait_for(&member, "last_revision", write_keys(&member, "b").0);
    backup.json("restore", &["--output-snapshot=a.db", &format!("--to-revision={revision}")]);
    let dir = TempDir::new("restored");
    let mut restore = Command::new(pintle_e2e::etcd_binary("etcdutl"));
    restore.args(["snapshot", "restore"]).arg(backup.dir.join("a.db")).args(member_flags());
    let output =
        pintle_e2e::run(restore.arg("--data-dir").arg(dir.join("data")), "", dir.path()).unwrap();
    assert_eq!(output.code, 0, "{output:?}");
    assert_eq!(read_keys(&Member::start(&Server::etcd(), dir.path(), &[]).unwrap()).1, keys);
}

#[test]
fn a_rehearsal_finds_damage_and_begins_a_new_run_and_verify_names_it() {
    let backup = Backup::in_directory();
    let mut member = backup.start_member(&["--backup-verify-interval=200ms"]);
    wait_for(&member, "verified_timestamp_seconds", 1);
    let diagnose = || backup.ctl(&member, &["diagnose"]).stdout;
    assert!(diagnose().contains("a restore was rehearsed"), "{}", diagnose());
    let before = write_keys(&member, "a");
    wait_for(&member, "last_revision", before.0);
    let whole = segments(&backup).len();
    wait_for(&member, "last_revision", write_keys(&member, "b").0);
    // The next run begins with a copy of the last 16 entries.
    let [.., after] = ["c", "d", "e"].map(|prefix| write_keys(&member, prefix));
    wait_for(&member, "last_revision", after.0);
    let damaged = segments(&backup).swap_remove(whole);
    fs::write(&damaged, &fs::read(&damaged).unwrap()[..50]).unwrap();
    wait_for(&member, "verify_failures_total", 1);
    assert!(diagnose().contains("has failed a rehearsal"), "{}", diagnose());
    let has_new_base = || member.log().matches("uploaded a full backup").nth(1).map(drop);
    pintle_e2e::wait_until(TIMEOUT, has_new_base).expect("a new run begins");
    member.stop().unwrap();
    assert_eq!(read_keys(&backup.restore(&[], &[]).0).1, after.1);

    let restore = ["--data-dir=new", &format!("--to-revision={}", after.0 - 1)];
    let name = damaged.file_name().unwrap().to_str().unwrap();
    assert_fails(&backup.utl("verify", &[]), name);
    assert_fails(&backup.utl("restore", &restore), name);
    fs::remove_file(&damaged).unwrap();
    assert_fails(&backup.utl("verify", &[]), "are missing");
    assert_fails(&backup.utl("restore", &restore), "cannot be restored");
    assert!(!backup.dir.join("new/member").exists());
    backup.assert_restores(&before, &[]);
}

#[test]
fn the_data_of_a_wiped_cluster_stays_and_a_restore_asks_for_the_run() {
    let backup = Backup::in_directory();
    let mut member = backup.start_member(&[]);
    wait_for(&member, "last_revision", 1);
    let before = write_keys(&member, "a");
    member.stop().unwrap();
    member.wipe().unwrap();
    member.restart(&backup.pintle).unwrap();
    wait_for(&member, "last_revision", 1);
    assert_fails(&backup.utl("prune", &["--retention=1ms"]), "several clusters");
    assert_fails(&backup.utl("restore", &["--data-dir=new"]), "choose one with --run");
    let listed = backup.json("list", &[]);
    let run = listed["ranges"][0]["runs"][0].as_str().unwrap();
    backup.assert_restores(&before, &["--run", run]);
}

#[test]
fn a_target_that_hangs_holds_up_no_write() {
    let backup = Backup::in_directory();
    let flags = [&backup.flag(), QUICK_UPLOADS];
    let cluster = Cluster::start_with_sync_faults("hang", &[&backup.pintle], &flags).unwrap();
    let member = cluster.member(0);
    wait_for(member, "last_revision", 1);
    cluster.stall_syncs(0, Files::Backup);
    write_keys(member, "a");
    cluster.wait_for_held_sync(0).unwrap();
    let during = write_keys(member, "b");
    assert_eq!(member.get("/readyz").unwrap().0, 200);
    wait_for(member, "overdue_seconds", 6);
    let diagnosis = backup.ctl(member, &["diagnose"]).stdout;
    assert!(diagnosis.contains("s behind the cluster"), "{diagnosis}");
    cluster.heal_syncs(0);
    wait_for(member, "last_revision", during.0);
    backup.assert_restores(&during, &[]);
}

#[test]
fn a_new_run_begins_if_the_directory_vanishes() {
    let backup = Backup::in_directory();
    let mut member = backup.start_member(&[]);
    wait_for(&member, "last_revision", write_keys(&member, "a").0);
    fs::rename(backup.dir.join("target"), backup.dir.join("unmounted")).unwrap();
    let has_new_base = || {
        write_keys(&member, "b");
        member.log().matches("uploaded a full backup").nth(1).map(drop)
    };
    pintle_e2e::wait_until(TIMEOUT, has_new_base).expect("a new run begins");
    let last = write_keys(&member, "c");
    member.stop().unwrap();
    backup.assert_restores(&last, &[]);
}

#[test]
fn a_new_run_begins_if_a_segment_vanishes_under_an_idle_member() {
    let backup = Backup::in_directory();
    let mut member = backup.start_member(&[]);
    wait_for(&member, "last_revision", 1);
    wait_for(&member, "last_revision", write_keys(&member, "a").0);
    let lost = segments(&backup).pop().unwrap();
    let last = write_keys(&member, "b");
    wait_for(&member, "last_revision", last.0);
    fs::remove_file(lost).unwrap();
    wait_for(&member, "gaps_total", 1);
    wait_for(&member, "last_revision", last.0);
    member.kill().unwrap();
    assert_eq!(read_keys(&backup.restore(&[], &[]).0).1, last.1);
}

#[test]
fn a_killed_restore_leaves_no_member_and_can_be_repeated() {
    let backup = Backup::in_directory();
    let mut member = backup.start_member(&[]);
    wait_for(&member, "last_revision", 1);
    let (_, keys) = write_keys(&member, "a");
    member.stop().unwrap();
    // The restore waits for a writer when it opens this pipe.
    let (last, kept) = (segments(&backup).pop().unwrap(), backup.dir.join("segment"));
    fs::rename(&last, &kept).unwrap();
    assert!(Command::new("mkfifo").arg(&last).status().unwrap().success());
    let dir = TempDir::new("restored");
    let data_dir = format!("--data-dir={}", text(&dir.join("data")));
    let mut restore = Command::new(&backup.pintle.path);
    restore.args(["utl", "backup", "restore", &backup.url, &data_dir]);
    let running = RunningCommand::start(&mut restore, "", backup.dir.path()).unwrap();
    let has_db = || {
        let find = Command::new("find").arg(dir.path()).args(["-name", "db"]).output().unwrap();
        (!find.stdout.is_empty()).then_some(())
    };
    pintle_e2e::wait_until(TIMEOUT, has_db).expect("the base is written");
    drop(running);
    let Err(refused) = Member::start(&backup.pintle, dir.path(), &[]) else {
        panic!("a member serves an empty cluster");
    };
    assert!(format!("{refused:#}").contains("runs or was interrupted"), "{refused:#}");
    assert!(!dir.join("data/member").exists());

    fs::rename(&kept, &last).unwrap();
    backup.json("restore", &[&data_dir]);
    assert_eq!(read_keys(&Member::start(&backup.pintle, dir.path(), &[]).unwrap()).1, keys);
}

#[test]
fn a_target_on_the_file_system_of_the_data_gets_a_warning() {
    let backup = Backup::in_directory();
    let member = backup.start_member(&[]);
    let is_warning = |line: &str| line.contains("mount missing?") && line.contains(&backup.url);
    let warned =
        pintle_e2e::wait_until(TIMEOUT, || member.log().lines().any(is_warning).then_some(()));
    assert!(warned.is_some(), "{}", member.log_tail());
}

#[test]
fn a_refused_url_is_not_logged() {
    let (backup, url) = (Backup::in_directory(), "s3://key:s3cr3t@backups/prod");
    let mut by_variable = Command::new(&backup.pintle.path);
    by_variable.env_clear().env("ETCD_BACKUP_URL", url).current_dir(backup.dir.path());
    for output in [
        backup.run(&["--backup-url", url]),
        backup.run(&[&format!("-backup-url={url}")]),
        pintle_e2e::run(&mut by_variable, "", backup.dir.path()).unwrap(),
    ] {
        assert_fails(&output, "URL 1 of --backup-url");
        assert!(!format!("{output:?}").contains("s3cr3t"), "{output:?}");
    }
}

#[test]
fn bad_options_are_refused_at_the_start_and_by_check_config() {
    let backup = Backup::in_directory();
    fs::write(backup.dir.join("short.key"), "abcd\n").unwrap();
    let port = format!("--listen-peer-urls=http://127.0.0.1:{}", pintle_e2e::free_port());
    let clients = format!("http://127.0.0.1:{}", pintle_e2e::free_port());
    let urls = [&port, "--listen-client-urls", &clients, "--advertise-client-urls", &clients];
    for (flags, words) in [
        (["--backup-url=backups", "--name=a"], "URL 1 of --backup-url"),
        (["--backup-url=s3://b?endpoint=http://127.0.0.1:1", "--name=a"], "no credentials"),
        ([&backup.flag(), "--backup-key-file=short.key"], "short.key"),
        ([&backup.flag(), "--backup-key-file=missing.key"], "missing.key"),
    ] {
        for mode in ["--check-config", "--data-dir=refused"] {
            assert_fails(&backup.run(&[&flags[..], &urls, &[mode]].concat()), words);
        }
    }
    assert!(!backup.dir.join("refused/member").exists());
}

/// `testing/testkit/fixtures/README.md` describes the archive.
#[test]
fn a_backup_of_the_first_format_is_restored() {
    let dir = pintle_testkit::unpack_fixture("backup-v1.tar.gz", &[]);
    let url = text(&dir.join("target")).to_owned();
    let (backup, key) = (Backup { url, pintle: Server::pintle(), dir }, "--backup-key-file=key");
    assert_fails(&backup.utl("restore", &["--data-dir=new", "--dry-run"]), "encrypted");
    assert_fails(&backup.utl("verify", &[]), "a key that is not in --backup-key-file");
    assert!(backup.json("verify", &[key])["compared_bases"].as_u64() > Some(0));
    let (member, _dir) = backup.restore(&[key, "--keep-revision"], &["--enable-v2"]);
    let ctl = |arguments: &[&str]| {
        let login = ["ctl", "--user=root:password", "--endpoints", &member.endpoint()];
        backup.run(&[&login, arguments].concat()).stdout
    };
    assert_eq!(ctl(&["get", "--prefix", ""]), "color\nred\nleased\nyes\n");
    assert_eq!(ctl(&["get", "color", "--rev=3"]), "color\ngreen\n");
    assert!(ctl(&["lease", "list"]).starts_with("found 1 leases"));
    assert!(member.get("/v2/keys/old").unwrap().1.contains(r#""value":"kept""#));
}

#[test]
fn a_target_with_both_formats_is_restored() {
    let dir = pintle_testkit::unpack_fixture("backup-v2.tar.gz", &[]);
    let url = text(&dir.join("target")).to_owned();
    let (backup, key) = (Backup { url, pintle: Server::pintle(), dir }, "--backup-key-file=key");
    backup.json("verify", &[key]);
    // The first point is of format 1, and the second one is inside a merged segment.
    for (point, color) in [
        ("--to-revision=3", "green"),
        ("--to-revision=1000000307", "300"),
        ("--to-name=before-upgrade", "605"),
        ("--dry-run=false", "black"),
    ] {
        let (member, _dir) = backup.restore(&[key, point], &[]);
        let output = backup.ctl(&member, &["--user=root:password", "get", "color"]);
        assert_eq!(output.stdout, format!("color\n{color}\n"), "{point}");
    }
}
