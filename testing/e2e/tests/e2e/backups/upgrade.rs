//! This build continues, lists and restores a backup that another build has begun.

use pintle_e2e::{Cluster, Server};
use pintle_proto::mvccpb::KeyValue;

use super::{Backup, QUICK_UPLOADS, read_keys, text, wait_for, write_keys};
use crate::upgrade::other_build;

/// Writes keys, and waits until the target has them. Returns the revision and all keys.
fn write_and_upload(cluster: &Cluster, prefix: &str) -> (i64, Vec<KeyValue>) {
    let state = write_keys(cluster.member(cluster.wait_for_leader().unwrap()), prefix);
    (0..cluster.size()).for_each(|at| wait_for(cluster.member(at), "last_revision", state.0));
    state
}

fn take_named_backup(backup: &Backup, cluster: &Cluster, name: &str) {
    let arguments = ["backup", "now", "--name", name, "--command-timeout=60s"];
    let output = backup.ctl(cluster.member(0), &arguments);
    assert_eq!(output.code, 0, "{output:?}");
}

#[test]
#[ignore = "long run: needs another build of pintle in PINTLE_OTHER_BIN"]
fn an_encrypted_backup_of_another_build_is_continued_listed_and_restored() {
    let (new, other) = (Server::pintle(), other_build());
    let mut backup = Backup { pintle: other.clone(), ..Backup::in_directory() };
    let key_file = backup.dir.join("key");
    std::fs::write(&key_file, "5a".repeat(32)).unwrap();
    let key = format!("--backup-key-file={}", text(&key_file));
    let flags = [&backup.flag(), &key, QUICK_UPLOADS];
    let mut cluster =
        Cluster::start_with_stable_leader("backup-upgrade", &[&other; 3], &flags).unwrap();
    (0..3).for_each(|at| wait_for(cluster.member(at), "last_revision", 1));
    let before = write_and_upload(&cluster, "before");
    take_named_backup(&backup, &cluster, "before");
    // Only the log of the backup has these writes.
    let mut states = vec![before.clone(), write_and_upload(&cluster, "logged")];

    backup.pintle = new.clone();
    backup.assert_restores(&states[1], &[&key]);
    for at in 0..3 {
        cluster.stop(at).unwrap();
        cluster.restart_as(at, &new).unwrap();
        states.push(write_and_upload(&cluster, &format!("upgraded-{at}")));
    }
    take_named_backup(&backup, &cluster, "after");
    let last = write_and_upload(&cluster, "last");
    (0..3).for_each(|at| cluster.kill(at).unwrap());

    let list = backup.json("list", &[&key]);
    let names = list["names"].as_array().unwrap().iter();
    let mut names: Vec<_> = names.map(|it| it["name"].as_str().unwrap()).collect();
    names.sort_unstable();
    assert_eq!(names, ["after", "before"], "{list}");
    backup.json("verify", &[&key]);
    // None of these needs `--run`: the upgraded cluster still owns the target.
    states.iter().for_each(|state| backup.assert_restores(state, &[&key]));
    assert_eq!(read_keys(&backup.restore(&[&key, "--to-name=before"], &[]).0).1, before.1);
    assert_eq!(read_keys(&backup.restore(&[&key], &[]).0).1, last.1);

    // An operator who goes back can still restore, and the members continue the backup.
    backup.pintle = other.clone();
    backup.assert_restores(&last, &[&key]);
    cluster.restart_all_as(&[0, 1, 2], &other).unwrap();
    backup.assert_restores(&write_and_upload(&cluster, "back"), &[&key]);
    backup.json("verify", &[&key]);
}
