//! A member with a damaged db file stops, passes nothing on, and the others go on.

use std::process::Command;

use pintle_e2e::{Cluster, CommandOutput, Files, GrpcClient, Server};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    AlarmRequest, HashRequest, PutRequest, RangeRequest, WatchCreateRequest, WatchRequest,
    WatchResponse,
};

use super::FLAGS;
use super::healing::wait_for_log;
use super::sick_disks::metric;

const VALUE: &str = "balance 1000";

fn start(name: &str, members: usize, flags: &[&str]) -> Cluster {
    let (pintle, flags) = (Server::pintle(), [&FLAGS, &["--unsafe-no-fsync"][..], flags].concat());
    fill(Cluster::start(name, &vec![&pintle; members], &flags).unwrap())
}

fn fill(cluster: Cluster) -> Cluster {
    put(&cluster, 0, "key", VALUE);
    // Later writes go to other pages.
    (0..8).for_each(|_| put(&cluster, 0, "filler", &"x".repeat(2000)));
    cluster.check_equal_hashes().unwrap();
    for at in 0..cluster.size() {
        // This commits the db file.
        cluster.call_until_ok(at, &HashRequest {}).unwrap();
    }
    cluster
}

fn put(cluster: &Cluster, at: usize, key: &'static str, value: &str) {
    let put = PutRequest { key: key.into(), value: value.to_owned().into(), ..Default::default() };
    cluster.call_until_ok(at, &put).unwrap();
}

fn get() -> RangeRequest {
    RangeRequest { key: "key".into(), ..RangeRequest::default() }
}

pub(super) fn pintle(cluster: &Cluster, arguments: &[&str]) -> CommandOutput {
    let mut command = Command::new(Server::pintle().path);
    pintle_e2e::run(command.args(arguments), "", cluster.temp_dir().path()).unwrap()
}

#[track_caller]
fn assert_stops(cluster: &mut Cluster, at: usize, reason: &str) {
    assert!(!cluster.wait_for_exit(at).unwrap().success());
    let log = cluster.member(at).log();
    let fatal = log.lines().rfind(|line| line.contains("\"fatal\"")).unwrap_or_default();
    assert!(fatal.contains("is damaged") && fatal.contains(reason), "{log}");
}

#[track_caller]
fn assert_serves_without_alarm(cluster: &Cluster, at: usize) {
    put(cluster, at, "later", "value");
    assert_eq!(cluster.call_until_ok(at, &get()).unwrap().kvs[0].value, VALUE);
    assert_eq!(cluster.call_until_ok(at, &AlarmRequest::default()).unwrap().alarms, []);
}

#[test]
fn the_scrub_stops_a_damaged_leader_and_the_others_go_on() {
    let mut cluster = start("scrub", 3, &["--scrub-interval=100ms"]);
    let leader = cluster.wait_for_leader().unwrap();
    cluster.flip_bit(leader, Files::Db, VALUE).unwrap();
    assert_stops(&mut cluster, leader, "does not match its checksum");
    assert_serves_without_alarm(&cluster, (leader + 1) % 3);
    cluster.restart(leader).unwrap_err();
}

#[test]
fn a_damaged_value_is_neither_read_nor_saved_and_a_sole_member_is_salvaged() {
    let mut cluster = start("salvage", 1, &["--page-cache-bytes=1"]);
    cluster.flip_bit(0, Files::Db, VALUE).unwrap();
    // Only the newest value of a key is in memory.
    put(&cluster, 0, "key", VALUE);
    let older = RangeRequest { revision: 2, ..get() };
    assert_eq!(cluster.call(0, &older).unwrap_err().code, 14, "clients try another member");
    assert_stops(&mut cluster, 0, "does not match its checksum");
    cluster.kill(0).unwrap();

    let data_dir = cluster.member(0).data_dir();
    let damaged = data_dir.with_extension("damaged");
    std::fs::rename(&data_dir, &damaged).unwrap();
    let dirs = [&damaged, &data_dir].map(|dir| dir.to_str().unwrap());
    let output = pintle(&cluster, &["utl", "salvage", dirs[0], dirs[1]]);
    assert!(output.code == 0 && output.stdout.contains("\"key\""), "{output:?}");
    cluster.restart(0).unwrap();
    assert_serves_without_alarm(&cluster, 0);

    cluster.flip_bit(0, Files::Db, VALUE).unwrap();
    let (endpoint, backup) = (cluster.member(0).endpoint(), cluster.temp_dir().join("backup.db"));
    let save = ["ctl", "--endpoints", &endpoint, "snapshot", "save", backup.to_str().unwrap()];
    assert!(pintle(&cluster, &save).code != 0 && !backup.exists());
    assert_stops(&mut cluster, 0, "does not match its checksum");
}

#[test]
fn a_watcher_gets_no_damaged_previous_value() {
    let flags = ["--page-cache-bytes=1", "--recent-events-bytes=1"];
    let mut cluster = start("prev-kv", 1, &flags);
    cluster.flip_bit(0, Files::Db, VALUE).unwrap();
    put(&cluster, 0, "key", "new");
    let start_revision = cluster.revision(0).unwrap();
    put(&cluster, 0, "filler", "x");
    let (key, prev_kv) = ("key".into(), true);
    let create = WatchCreateRequest { key, start_revision, prev_kv, ..Default::default() };
    cluster.runtime().block_on(async {
        let client = GrpcClient::connect(cluster.member(0).address()).await.unwrap();
        let mut watch = client.open("/etcdserverpb.Watch/Watch").await.unwrap();
        let request_union = Some(RequestUnion::CreateRequest(create));
        watch.send(&WatchRequest { request_union }).unwrap();
        while let Ok(Some(response)) = watch.next::<WatchResponse>().await {
            assert_eq!(response.events, []);
        }
    });
    assert_stops(&mut cluster, 0, "does not match its checksum");
}

#[test]
fn a_new_member_gets_its_snapshot_from_an_intact_member() {
    let pintle = Server::pintle();
    let flags = [
        "--unsafe-no-fsync",
        "--snapshot-count=3",
        "--snapshot-catchup-entries=1",
        "--strict-reconfig-check=false",
    ];
    let mut cluster =
        fill(Cluster::start_with_stable_leader("join", &[&pintle; 3], &flags).unwrap());
    cluster.flip_bit(0, Files::Db, VALUE).unwrap();
    let new = cluster.add_member(&pintle, true).unwrap();
    assert_stops(&mut cluster, 0, "does not match its checksum");
    wait_for_log(&cluster, new, "confirmed the checksums");
    let get = RangeRequest { serializable: true, ..get() };
    assert_eq!(cluster.call_until_ok(new, &get).unwrap().kvs[0].value, VALUE);
    assert!(cluster.member(new).log().contains("applied snapshot"));
    cluster.kill(new).unwrap();
    cluster.flip_bit(new, Files::Db, VALUE).unwrap();
    cluster.restart(new).unwrap_err();
}

#[test]
fn without_checksums_the_majority_decides() {
    let mut cluster = start("outvoted", 3, &[]);
    for at in [1, 2] {
        cluster.stop(at).unwrap();
        std::fs::remove_dir_all(cluster.member(at).data_dir().join("member/pintle")).unwrap();
        if at == 2 {
            cluster.flip_bit(at, Files::Db, VALUE).unwrap();
        }
        cluster.restart_without_waiting(at).unwrap();
        wait_for_log(&cluster, 1, "confirmed the checksums");
    }
    assert_stops(&mut cluster, 2, "those of most members");
    assert_serves_without_alarm(&cluster, 1);
    cluster.restart(2).unwrap_err();
    assert!(cluster.member(2).log().contains("an earlier run has found"));
}

#[test]
#[ignore = "needs etcd"]
fn members_of_etcd_are_not_asked_for_hashes_during_a_takeover() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let mut cluster = Cluster::start("turns", &[&etcd, &etcd, &pintle], &FLAGS).unwrap();
    put(&cluster, 0, "key", VALUE);
    for (at, server) in [(2, &etcd), (2, &pintle), (1, &pintle)] {
        cluster.stop(at).unwrap();
        cluster.restart_as(at, server).unwrap();
        assert_serves_without_alarm(&cluster, at);
    }
    [1, 2].into_iter().for_each(|at| wait_for_log(&cluster, at, "confirmed the checksums"));
    assert_eq!(metric(&cluster, 0, "etcd_mvcc_hash_rev_duration_seconds_count"), 0);
}
