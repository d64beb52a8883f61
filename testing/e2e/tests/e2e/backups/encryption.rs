//! Members without a key, and targets with encrypted bases.

use std::fs;

use pintle_e2e::{Cluster, Member, wait_until};

use super::{Backup, QUICK_UPLOADS, assert_fails, metric, wait_for, write_keys};
use crate::timing::TIMEOUT;

fn key_flag(backup: &Backup) -> String {
    let path = backup.dir.join("key");
    fs::write(&path, "5a".repeat(32)).unwrap();
    format!("--backup-key-file={}", path.display())
}

fn assert_refuses(backup: &Backup, member: &Member) {
    wait_for(member, "failing", 1);
    assert_fails(&backup.ctl(member, &["backup", "now"]), "use another --backup-url");
    assert!(member.log().contains("uploads nothing without a key"));
}

#[test]
fn a_member_that_has_lost_its_key_uploads_nothing_and_says_so() {
    let backup = Backup::in_directory();
    let key = key_flag(&backup);
    let mut member = backup.start_member(&[&key]);
    wait_for(&member, "last_revision", write_keys(&member, "a").0);
    member.stop().unwrap();
    let runs = || fs::read_dir(backup.dir.join("target/v1")).unwrap().count();
    let before = runs();

    let mut member = backup.start_member(&[]);
    let state = write_keys(&member, "b");
    assert_refuses(&backup, &member);
    let output = backup.ctl(&member, &["diagnose"]);
    assert!(output.stdout.contains("cannot be written"), "{output:?}");
    member.stop().unwrap();
    assert_eq!(runs(), before);

    wait_for(&backup.start_member(&[&key]), "last_revision", state.0);
    backup.assert_restores(&state, &[&key]);
}

#[test]
fn a_running_member_takes_a_new_key_only_from_a_file_that_keeps_the_old_one() {
    let backup = Backup::in_directory();
    let (flag, path) = (key_flag(&backup), backup.dir.join("key"));
    let (old, new) = ("5a".repeat(32), "6b".repeat(32));
    let member = backup.start_member(&[&flag]);
    let replace = |keys: &str, logged: &str| {
        fs::write(backup.dir.join("next"), keys).unwrap();
        fs::rename(backup.dir.join("next"), &path).unwrap();
        wait_until(TIMEOUT, || member.log().contains(logged).then_some(())).expect(logged);
    };
    let write = |prefix| {
        let state = write_keys(&member, prefix);
        wait_for(&member, "last_revision", state.0);
        state
    };
    replace(&new, "lacks the key that is in use");
    let state = write("a");
    fs::write(backup.dir.join("old"), &old).unwrap();
    let old_flag = format!("--backup-key-file={}", backup.dir.join("old").display());
    backup.assert_restores(&state, &[&old_flag]);

    replace(&format!("{new}\n{old}\n"), "loaded changed keys");
    let state = write("b");
    backup.assert_restores(&state, &[&flag]);
    let output = backup.utl("verify", &[&old_flag]);
    assert!(output.code != 0 && format!("{output:?}").contains("key"), "{output:?}");
}

#[test]
fn a_member_without_a_key_ends_its_run_when_another_one_begins_to_encrypt() {
    let backup = Backup::in_directory();
    let flags = [&backup.flag(), QUICK_UPLOADS, "--backup-verify-interval=500ms"];
    let mut cluster = Cluster::start("one-key", &[&backup.pintle; 2], &flags).unwrap();
    (0..2).for_each(|at| wait_for(cluster.member(at), "last_revision", 1));
    cluster.stop(0).unwrap();
    cluster.add_flag(0, &key_flag(&backup));
    cluster.restart(0).unwrap();
    assert_refuses(&backup, cluster.member(1));
    let (revision, _) = write_keys(cluster.member(0), "a");
    wait_for(cluster.member(0), "last_revision", revision);
    assert_eq!(metric(cluster.member(1), "last_revision"), 1.0);
}
