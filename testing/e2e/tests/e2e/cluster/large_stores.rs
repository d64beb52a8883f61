//! The mechanisms for large stores, turned on for small ones, in a cluster with etcd.

use pintle_e2e::{Cluster, Server};
use pintle_proto::etcdserverpb::{AlarmRequest, CompactionRequest, DeleteRangeRequest};

use super::FLAGS;
use super::healing::{put, wait_for_log};
use super::sick_disks::metric;
use crate::etcd_tools::check_with_etcd_tools;
use crate::timing::TIMEOUT;

/// Overwrites keys, deletes more of them than one step may, and compacts.
fn write_and_compact(cluster: &Cluster, leader: usize) {
    (0..330).for_each(|number| put(cluster, &format!("k{:03}", number % 300), vec![b'v'; 200]));
    let delete = DeleteRangeRequest { key: "k020".into(), range_end: "l".into(), prev_kv: false };
    let revision = cluster.call_until_ok(leader, &delete).unwrap().header.unwrap().revision;
    cluster.call_until_ok(leader, &CompactionRequest { revision, physical: true }).unwrap();
}

/// Waits for a check of the hashes that has begun after this call.
fn wait_for_hash_check(cluster: &Cluster) {
    let checks_of = |at| cluster.member(at).log().matches("finished peer corruption check").count();
    let checks = || (0..3).map(checks_of).sum::<usize>();
    let before = checks();
    assert!(pintle_e2e::wait_until(TIMEOUT, || (checks() >= before + 2).then_some(())).is_some());
}

#[test]
#[ignore = "needs etcd"]
fn members_return_without_a_snapshot_and_compactions_raise_no_alarm() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let flags = ["--snapshot-count=50", "--snapshot-catchup-entries=5", "--corrupt-check-time=1s"];
    let flags = [&FLAGS[..], &flags].concat();
    let mut cluster = Cluster::start("large", &[&pintle, &pintle, &etcd], &flags).unwrap();
    for at in 0..2 {
        cluster.add_flag(at, "--catch-up-log-bytes=1000000000");
        cluster.add_flag(at, "--compaction-scan=never");
        cluster.stop(at).unwrap();
        cluster.restart(at).unwrap();
    }
    // Both have led the third member then, in case a busy machine causes an election.
    for at in [1, 0] {
        cluster.move_leader(at).unwrap();
        wait_for_hash_check(&cluster);
    }
    cluster.kill(2).unwrap();
    let leader = cluster.wait_for_leader().unwrap();
    write_and_compact(&cluster, leader);
    cluster.restart(2).unwrap();
    wait_for_hash_check(&cluster);
    let sent = |at| metric(&cluster, at, "pintle_server_catch_up_entries_total");
    assert!(sent(0).max(sent(1)) > 200);
    assert!(!cluster.member(2).log().contains("applied snapshot"));

    cluster.move_leader(2).unwrap();
    write_and_compact(&cluster, 2);
    wait_for_hash_check(&cluster);
    put(&cluster, "last", Vec::new());
    cluster.check_equal_hashes().unwrap();
    assert_eq!(cluster.call_until_ok(0, &AlarmRequest::default()).unwrap().alarms, []);
    let hashes = [0, 2].map(|at| {
        cluster.stop(at).unwrap();
        let mut command = std::process::Command::new(pintle_e2e::etcd_binary("etcdutl"));
        command.arg("hashkv").arg(cluster.member(at).data_dir().join("member/snap/db"));
        pintle_e2e::run(&mut command, "", cluster.temp_dir().path()).unwrap().stdout
    });
    assert!(!hashes[0].is_empty() && hashes[0] == hashes[1], "{hashes:?}");
    check_with_etcd_tools(&cluster.member(0).data_dir(), cluster.temp_dir().path(), "compacted");
}

#[test]
fn a_member_that_returns_on_an_older_volume_gets_no_entries_on_top_of_it() {
    let flags = ["--snapshot-catchup-entries=5", "--catch-up-log-bytes=1000000000"];
    let flags = [&FLAGS[..], &flags, &["--unsafe-no-fsync", "--corrupt-check-time=1s"]].concat();
    let mut cluster = Cluster::start("old-volume", &[&Server::pintle(); 3], &flags).unwrap();
    put(&cluster, "first", Vec::new());
    cluster.save_data(2).unwrap();
    write_and_compact(&cluster, 0);
    // Its followers learn that it has these entries, but the next leader has no acknowledgement.
    cluster.move_leader(2).unwrap();
    wait_for_hash_check(&cluster);
    cluster.kill(2).unwrap();
    cluster.wait_for_leader().unwrap();
    cluster.roll_back(2).unwrap();
    cluster.restart_without_waiting(2).unwrap();
    wait_for_log(&cluster, 2, "applied snapshot");
}
