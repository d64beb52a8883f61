//! `pintle snapshot` loses no data in silence, and `ctl` and `utl` keep the behaviour of etcd.

use std::path::Path;
use std::process::Command;

use pintle_e2e::{Client, Cluster, CommandOutput, Member, Server, TempDir};
use pintle_proto::etcdserverpb::PutRequest;

use crate::gateway::http::{Connection, HttpRequest};
use crate::timing::ETCDCTL_TIMEOUTS;

/// Two members, of which the restored one is `a` or `b`.
const CLUSTER: &str = "--initial-cluster a=http://127.0.0.1:1,b=http://127.0.0.1:2";

/// Runs a command in `dir`, and checks its exit code and a part of its error output.
#[track_caller]
fn expect(dir: &Path, line: &str, code: i32, words: &str) -> CommandOutput {
    let mut command = Command::new(Server::pintle().path);
    command.env_clear().current_dir(dir).args(line.split_whitespace());
    let output = pintle_e2e::run(&mut command, "", dir).unwrap();
    assert!(output.code == code && output.stderr.contains(words), "{line}: {output:?}");
    output
}

fn save(member: &Member) -> String {
    format!("snapshot save s.db --endpoints={} {}", member.endpoint(), ETCDCTL_TIMEOUTS.join(" "))
}

fn put(key: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), ..PutRequest::default() }
}

fn revision(dir: &Path, file: &str) -> i64 {
    let status = expect(dir, &format!("snapshot status {file}"), 0, "").stdout;
    status.split(", ").nth(1).and_then(|field| field.parse().ok()).expect("a revision")
}

/// Adds a follower or a learner, and saves its snapshot before and after it is cut off.
fn save_before_and_after_a_cut(server: &Server, is_learner: bool) {
    let flags = ["--strict-reconfig-check=false"];
    let mut cluster = Cluster::start_with_stable_leader("save", &[server; 2], &flags).unwrap();
    let last = cluster.add_member(server, is_learner).unwrap();
    let (dir, save) = (cluster.temp_dir().path(), save(cluster.member(last)));
    cluster.call_until_ok(0, &put("a")).unwrap();
    expect(dir, &save, 0, "");
    assert_eq!(revision(dir, "s.db"), cluster.revision(0).unwrap());

    cluster.isolate(last);
    cluster.call_until_ok(0, &put("b")).unwrap();
    std::fs::write(dir.join("s.db"), "older").unwrap();
    expect(dir, &format!("{save} --command-timeout=2s"), 5, "add --allow-incomplete");
    assert_eq!(std::fs::read(dir.join("s.db")).unwrap(), b"older");
    for line in [format!("{save} --allow-incomplete"), format!("ctl {save}")] {
        expect(dir, &line, 0, "");
        assert!(revision(dir, "s.db") < cluster.revision(0).unwrap());
    }
}

#[test]
fn a_voter_that_is_cut_off_replaces_no_snapshot() {
    save_before_and_after_a_cut(&Server::pintle(), false);
}

#[test]
fn a_learner_that_is_cut_off_replaces_no_snapshot() {
    save_before_and_after_a_cut(&Server::pintle(), true);
}

#[test]
#[ignore = "needs etcd"]
fn a_learner_of_etcd_that_is_cut_off_replaces_no_snapshot() {
    save_before_and_after_a_cut(&Server::etcd(), true);
}

#[test]
fn save_writes_the_file_and_fails_if_it_sees_v2_keys() {
    let dir = TempDir::new("save");
    let member = Member::start(&Server::pintle(), dir.path(), &["--enable-v2"]).unwrap();
    let (dir, save) = (dir.path(), save(&member));
    expect(dir, &save, 0, "");
    let request = HttpRequest::new("/v2/keys/a?value=1", "").method("PUT");
    assert_eq!(Connection::new(member.address()).send(&request).status, 201);
    Client::connect(&member).unwrap().call(&put("a")).unwrap();
    expect(dir, &save, 1, "Add --allow-incomplete");
    assert_eq!(revision(dir, "s.db"), 2);
    expect(dir, &format!("{save} --allow-incomplete"), 0, "v2 API");
}

/// Returns a directory with the snapshot `s.db` of revision 2.
fn saved_snapshot() -> TempDir {
    let dir = TempDir::new("restore");
    let member = Member::start(&Server::pintle(), dir.path(), &[]).unwrap();
    Client::connect(&member).unwrap().call(&put("a")).unwrap();
    expect(dir.path(), &save(&member), 0, "");
    dir
}

/// Restores a file to `new`, and returns the revision and the ids of the members.
fn restore(dir: &Path, line: &str) -> (i64, String) {
    let _ = std::fs::remove_dir_all(dir.join("new"));
    expect(dir, &format!("{line} --data-dir new"), 0, "");
    let members = expect(dir, "dump-db iterate-bucket new/member/snap/db members", 0, "");
    (revision(dir, "new/member/snap/db"), members.stdout)
}

#[test]
fn restore_raises_the_revision_unless_the_result_of_etcd_is_asked_for() {
    let dir = saved_snapshot();
    let restore = |line: &str| restore(dir.path(), line);
    let of_etcd = restore("utl snapshot restore s.db");
    assert_eq!(of_etcd.0, 2);
    for line in ["ctl snapshot restore s.db", "snapshot restore s.db --keep-revision"] {
        assert_eq!(restore(line), of_etcd, "{line}");
    }
    let bumped = "snapshot restore s.db --bump-revision 5";
    assert_eq!(restore(&format!("{bumped} --mark-compacted")), (7, of_etcd.1.clone()));
    assert_eq!(restore(bumped), restore(&format!("utl {bumped} --safe")));

    let [first, second] = ["snapshot restore s.db"; 2].map(restore);
    assert!(1_000_000_000 < first.0 && first.0 < second.0, "{first:?} {second:?}");
    assert!(first.1 != of_etcd.1 && first.1 != second.1, "{first:?} {second:?}");
    for flag in ["--safe", "--bump-revision=5", "--mark-compacted"] {
        let line = format!("snapshot restore s.db --keep-revision {flag}");
        expect(dir.path(), &line, 128, "conflicts");
    }
}

#[test]
fn members_that_are_restored_one_by_one_agree_also_the_second_time() {
    let dir = saved_snapshot();
    let restore_both = |arguments: &str| {
        let [a, b] = [("a", 1), ("b", 2)].map(|(name, port)| {
            let own =
                format!("--name {name} --initial-advertise-peer-urls http://127.0.0.1:{port}");
            restore(dir.path(), &format!("snapshot restore {arguments} {CLUSTER} {own}"))
        });
        assert_eq!(a, b, "{arguments}");
        a
    };
    let first = restore_both("s.db");
    assert_eq!(first.0, 1_000_000_002);
    std::fs::rename(dir.join("new/member/snap/db"), dir.join("later.db")).unwrap();
    for again in ["later.db --skip-hash-check", "s.db --bump-revision 3000000000"] {
        let second = restore_both(again);
        assert!(second.0 > first.0 && second.1 != first.1, "{again}: {second:?}");
    }
}

#[test]
fn no_name_restores_a_db_file_that_lacks_writes_of_the_log_beside_it() {
    let (temp_dir, pintle) = (TempDir::new("restore"), Server::pintle());
    let dir = temp_dir.path();
    let mut member = Member::start(&pintle, dir, &["--backend-batch-interval=1h"]).unwrap();
    let client = Client::connect(&member).unwrap();
    for key in ["a", "b", "c", "d"] {
        client.call(&put(key)).unwrap();
    }
    let db = member.data_dir().join("member/snap/db");
    let line = format!("snapshot restore {} --skip-hash-check --keep-revision", db.display());
    let remedy = format!("`pintle recover {} --data-dir NEW_DIR`\n", member.data_dir().display());
    let expect_refusal = || {
        for name in ["", "utl", "ctl"] {
            let output = expect(dir, &format!("{name} {line} --data-dir new"), 1, "A copy of");
            assert!(output.stderr.ends_with(&remedy) && !dir.join("new").exists(), "{output:?}");
        }
    };
    expect_refusal();
    member.kill().unwrap();
    expect_refusal();
    let (snap, elsewhere) = (member.data_dir().join("member/snap"), dir.join("snap"));
    std::fs::rename(&snap, &elsewhere).unwrap();
    std::os::unix::fs::symlink(elsewhere, snap).unwrap();
    expect_refusal();

    std::fs::copy(&db, dir.join("copy.db")).unwrap();
    assert!(restore(dir, "utl snapshot restore copy.db --skip-hash-check").0 < 5);
    member.restart(&pintle).unwrap();
    member.stop().unwrap();
    assert_eq!(restore(dir, &line).0, 5);
}
