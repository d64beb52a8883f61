//! `takeover check --replay`.

use std::process::Command;

use pintle_e2e::{Cluster, CommandOutput, Server, TempDir};
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use serde_json::{Value, json};

use super::checks::{as_strs, tls_flags};
use super::{
    ROOT, assert_output, compact, enable_auth, late_status, log_in, pintle, put, start_etcd, txn,
    write,
};

const FULL_HASH: &str = "This reads its whole store";

/// Saves the snapshot for a rehearsal.
pub(crate) fn save(cluster: &Cluster, flags: &[&str]) {
    assert_output(&pintle(cluster, &[&["snapshot", "save", "before.db"], flags].concat()), 0, "");
}

/// Replays the log of the first member. The flags can name other files.
pub(crate) fn rehearse(cluster: &Cluster, flags: &[&str]) -> CommandOutput {
    let wal_dir = format!("--wal-dir={}/member/wal", cluster.member(0).data_dir().display());
    pintle(cluster, &[&["takeover", "check", "--replay=before.db", &wal_dir], flags].concat())
}

#[test]
#[ignore = "needs etcd"]
fn the_log_of_each_version_gives_its_hashes_with_tls_and_authentication() {
    for minor in 4..=7 {
        let certificates = TempDir::new("trial-certificates");
        let [member_flags, mut flags] = tls_flags(&certificates);
        let (mut cluster, _files) = start_etcd(minor, 1, &as_strs(&member_flags));
        enable_auth(&mut cluster);
        flags.push(format!("--endpoints=https://{}", cluster.member(0).tls_endpoint()));
        let flags = as_strs(&flags);
        let old = write(&cluster, "old");
        save(&cluster, &flags);
        assert_output(&rehearse(&cluster, &flags), 1, "NOT PROVEN. The log has no write");

        // The hash of this compaction covers no replayed write.
        compact(&cluster, old);
        let [_, second, _] = ["a", "b", "a"].map(|key| write(&cluster, key));
        let index = cluster.status(0).unwrap().raft_index;
        let output = rehearse(&cluster, &flags);
        assert_output(&output, 0, "cover 3 of the 3 replayed writes");
        assert_output(&output, 0, FULL_HASH);
        assert_eq!(cluster.status(0).unwrap().raft_index, index, "nothing was added to the log");

        compact(&cluster, second);
        let output = rehearse(&cluster, &[ROOT, "-w=json"]);
        assert_eq!(output.stderr.contains(FULL_HASH), minor == 4, "{output:?}");
        let report: Value = serde_json::from_str(&output.stdout).unwrap();
        let found = json!([report["verdict"], report["covered_writes"], report["entries"]["put"]]);
        assert_eq!(found, json!(["equal", if minor == 4 { 1 } else { 2 }, 3]));
        assert_output(&rehearse(&cluster, &["--user=app:secret"]), 1, "denied");

        let data_dir = format!("--data-dir={}", cluster.member(0).data_dir().display());
        assert_output(&rehearse(&cluster, &[&data_dir]), 1, "in use by another process");
        cluster.stop(0).unwrap();
        assert_output(&rehearse(&cluster, &[&data_dir]), 0, "PASSED");
    }
}

/// etcd 3.4.23 lets a user without the permission to read ask for the previous value.
#[test]
#[ignore = "needs etcd"]
fn a_write_that_only_etcd_executes_is_named_also_if_it_is_the_last() {
    let (mut cluster, _files) = start_etcd(4, 1, &[]);
    enable_auth(&mut cluster);
    write(&cluster, "old");
    save(&cluster, &[ROOT]);
    let keys = (0..120).map(|number| Op::RequestPut(put(&format!("a{number}"))));
    let revision = cluster.call(0, &txn(keys)).unwrap().header.unwrap().revision + 1;
    let lax = txn([Op::RequestPut(PutRequest { prev_kv: true, ..put("app") })]);
    cluster.call_as(&log_in(&cluster, "app"), 0, &lax).unwrap();
    let words = format!("DIFFERENT. The key \"app\" of revision {revision} exists only in etcd");
    let index = cluster.status(0).unwrap().raft_index;
    assert_output(&rehearse(&cluster, &[ROOT]), 1, &words);
    // The status can lag behind the login of the command, or behind the write itself.
    for positions in [vec![(index, revision)], vec![(index - 1, revision - 1); 3]] {
        let (address, _relay) = late_status::start(cluster.member(0).address(), positions);
        assert_output(&rehearse(&cluster, &[ROOT, &format!("--endpoints={address}")]), 1, &words);
    }
    write(&cluster, "a1");
    write(&cluster, "z");
    assert_output(&rehearse(&cluster, &[ROOT]), 1, &words);
}

fn copy_log(cluster: &Cluster) {
    let (log, mut copy) = (cluster.member(0).data_dir().join("member/wal"), Command::new("cp"));
    assert!(
        copy.arg("-r").arg(log).arg(cluster.temp_dir().join("copy")).status().unwrap().success()
    );
}

/// A follower of etcd 3.6 executes a transaction that the leader has refused.
#[test]
#[ignore = "needs etcd"]
fn a_difference_after_the_last_compaction_shows_in_a_copy_of_the_log() {
    let (cluster, _files) = start_etcd(6, 2, &crate::timing::STABLE_LEADER[..1]);
    cluster.move_leader(0).unwrap();
    save(&cluster, &[]);
    compact(&cluster, write(&cluster, "covered"));
    let compacted = RangeRequest { key: "a".into(), revision: 1, ..RangeRequest::default() };
    cluster.call(0, &txn([Op::RequestPut(put("bad")), Op::RequestRange(compacted)])).unwrap_err();
    write(&cluster, "copied");
    copy_log(&cluster);
    cluster.call_until_ok(1, &put("later")).unwrap();
    assert_output(&rehearse(&cluster, &["--wal-dir=copy"]), 1, "DIFFERENT");
}

#[test]
#[ignore = "needs etcd"]
fn an_old_etcd_is_not_called_different_after_a_compaction_at_a_deletion() {
    let (cluster, _files) = start_etcd(4, 1, &[]);
    write(&cluster, "old");
    save(&cluster, &[]);
    write(&cluster, "gone");
    let delete = DeleteRangeRequest { key: "gone".into(), ..DeleteRangeRequest::default() };
    compact(&cluster, cluster.call(0, &delete).unwrap().header.unwrap().revision);
    assert_output(&rehearse(&cluster, &[]), 1, "NOT PROVEN");
    write(&cluster, "new");
    assert_output(&rehearse(&cluster, &[]), 0, "PASSED");
}

#[test]
#[ignore = "needs etcd"]
fn copies_work_after_etcd_has_moved_on_and_wrong_files_are_named() {
    let (mut cluster, _files) = start_etcd(7, 1, &[]);
    let dir = cluster.temp_dir().path().to_owned();
    cluster.call(0, &PutRequest { value: "planted".into(), ..put("old") }).unwrap();
    save(&cluster, &[]);
    let [first, _] = ["a", "b"].map(|key| write(&cluster, key));
    copy_log(&cluster);
    write(&cluster, "c");
    compact(&cluster, first);
    let output = rehearse(&cluster, &["--wal-dir=copy"]);
    assert_output(&output, 0, "cover 1 of the 2 ");
    assert_output(&output, 0, "which the log files lack");
    cluster.stop(0).unwrap();
    let data_dir = format!("--data-dir={}", cluster.member(0).data_dir().display());
    assert_output(&rehearse(&cluster, &["--wal-dir=copy", &data_dir]), 1, "newest file is missing");
    cluster.restart(0).unwrap();

    let mut bytes = std::fs::read(dir.join("before.db")).unwrap();
    while let Some(at) = bytes.windows(7).position(|it| it == b"planted") {
        bytes[at] = b'P';
    }
    std::fs::write(dir.join("damaged.db"), &bytes).unwrap();
    assert_output(&rehearse(&cluster, &["--replay=damaged.db"]), 1, "sha256");
    std::fs::write(dir.join("planted.db"), &bytes[..bytes.len() - 32]).unwrap();
    assert_output(&rehearse(&cluster, &["--replay=planted.db"]), 1, "\"old\" has other content");

    let segment = |number: u64| dir.join(format!("copy/{number:016x}-{number:016x}.wal"));
    std::fs::rename(segment(0), segment(100)).unwrap();
    assert_output(&rehearse(&cluster, &["--wal-dir=copy"]), 1, "save a new snapshot");
    assert_output(&rehearse(&cluster, &["--wal-dir=."]), 1, "has no log files");
    let other = pintle_e2e::Member::start(&Server::etcd(), &dir.join("other"), &[]).unwrap();
    let other_log = "--wal-dir=other/data/member/wal";
    assert_output(&rehearse(&cluster, &[other_log]), 1, "log belongs to another cluster");
    save(&cluster, &[&format!("--endpoints={}", other.endpoint())]);
    assert_output(&rehearse(&cluster, &[]), 1, "snapshot is of another cluster");
    cluster.restart_as(0, &Server::pintle()).unwrap();
    assert_output(&rehearse(&cluster, &[]), 1, "no voting member of etcd");
}
