//! Runs the commands of `docs/operate/backup.md` as they are written there.

use std::process::Command;

use pintle_e2e::{Client, Member, Server};
use pintle_proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest};
use pintle_proto::mvccpb::KeyValue;

use super::{Backup, read_keys, wait_for, write_keys};
use crate::guides::Guide;

/// Runs commands with the variables of the page, and returns their output.
fn run(backup: &Backup, (member, revision): (&str, i64), commands: &str) -> String {
    let script = format!("ln -sf \"$PINTLE\" pintle; PATH=$PWD:$PATH\n{commands}");
    let mut shell = Command::new("bash");
    shell.args(["-euc", &script]).current_dir(backup.dir.path()).env("PINTLE", &backup.pintle.path);
    shell.env("URL", &backup.url).env("REVISION", revision.to_string());
    let output =
        pintle_e2e::run(shell.env("ETCDCTL_ENDPOINTS", member), "", backup.dir.path()).unwrap();
    assert_eq!(output.code, 0, "{commands}\n{output:?}");
    output.stdout
}

/// Deletes all keys, and returns the new revision.
fn delete_services(member: &Member) -> i64 {
    let (key, range_end) = ("services/".into(), "services0".into());
    let delete = DeleteRangeRequest { key, range_end, prev_kv: false };
    Client::connect(member).unwrap().call(&delete).unwrap().header.unwrap().revision
}

fn without_revisions(keys: &[KeyValue]) -> Vec<(&[u8], &[u8], i64)> {
    keys.iter().map(|kv| (&kv.key[..], &kv.value[..], kv.lease)).collect()
}

#[test]
fn the_commands_of_the_page_work() {
    let (guide, backup) = (Guide::read_page("operate/backup.md"), Backup::in_directory());
    run(&backup, ("", 0), guide.block("key"));
    assert!(run(&backup, ("", 0), guide.block("check")).contains("may delete objects"));
    assert_eq!(guide.block("start"), "pintle --backup-url \"$URL\" --backup-key-file backup.key\n");
    let key_file = format!("--backup-key-file={}", backup.dir.join("backup.key").display());
    let mut member = backup.start_member(&[&key_file]);
    wait_for(&member, "last_revision", 1);
    let ((revision, keys), endpoint) = (write_keys(&member, "services"), member.endpoint());
    let block = |name| run(&backup, (&endpoint, revision), guide.block(name));

    delete_services(&member);
    assert!(block("deletions").contains(&format!("--rev={revision} ")));
    assert!(block("undelete").contains("\nrestored 2 keys; skipped 0"));
    assert_eq!(without_revisions(&read_keys(&member).1), without_revisions(&keys));
    assert!(block("undelete").contains("\nrestored 0 keys; skipped 2 that exist"));

    let deleted_at = delete_services(&member);
    let compaction = CompactionRequest { revision: deleted_at, physical: true };
    Client::connect(&member).unwrap().call(&compaction).unwrap();
    wait_for(&member, "last_revision", deleted_at);
    assert_eq!(block("undelete-from-backup").matches(": DELETE\n").count(), 2);
    let (newest, undeleted) = read_keys(&member);
    assert_eq!(without_revisions(&undeleted), without_revisions(&keys));

    assert!(block("now").contains(&format!("has revision {newest},")));

    assert!(block("claim").contains("this cluster owns"));
    let mut drill = guide.block("drill").to_owned();
    for port in [2379, 2380] {
        drill = drill.replace(&format!(".9:{port}"), &format!(".1:{}", pintle_e2e::free_port()));
    }
    assert!(run(&backup, (&endpoint, revision), &drill).contains("services/web\n"));

    member.stop().unwrap();
    assert!(block("by-name").contains(&format!("restored revision {newest} ")));
    assert!(block("list").contains(&format!("1 to {newest} ")));
    assert!(block("verify").contains("restored 2 bases"));
    assert!(block("prune").contains("would delete 0 objects"));
    assert!(block("snapshot").contains(&format!("restored revision {revision} ")));
    let time = &backup.json("list", &[&key_file])["ranges"][0]["end"]["time"];
    // `guides::operator` runs the restore of the manual, which has the paths of an installation.
    let restore = "pintle backup restore \"$URL\" --backup-key-file backup.key --data-dir new.etcd";
    let dry_run = run(&backup, ("", 0), &format!("{restore} --to-time {time} --dry-run"));
    assert!(dry_run.contains(&format!("would restore revision {newest} ")));
    run(&backup, ("", 0), restore);
    let start =
        "pintle --initial-backup \"$URL\" --backup-url \"$URL\" --backup-key-file backup.key\n";
    assert_eq!(guide.block("initial"), start);
    member.wipe().unwrap();
    std::fs::rename(backup.dir.join("new.etcd"), member.data_dir()).unwrap();
    member.restart(&Server::pintle()).unwrap();
    assert_eq!(read_keys(&member).1, undeleted);
    member.stop().unwrap();
    add_second_target(&guide, &backup, &key_file);
    guide.assert_complete();
}

fn add_second_target(guide: &Guide, backup: &Backup, key_file: &str) {
    let new = Backup::in_directory();
    let member = backup.start_member(&[key_file, &format!("{},{}", backup.flag(), new.url)]);
    let line = format!("the backup {} has revision", new.url);
    let has_base = || backup.ctl(&member, &["diagnose"]).stdout.contains(&line).then_some(());
    pintle_e2e::wait_until(crate::timing::TIMEOUT, has_base).expect("the new target gets a base");
    let verify = format!("NEW_URL={}\n{}", new.url, guide.block("verify-new"));
    assert!(run(backup, ("", 0), &verify).contains("restored 1 bases"));
}
