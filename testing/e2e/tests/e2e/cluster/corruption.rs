//! Corruption checks find a member with other data than the rest, and the cluster refuses requests.

use std::sync::Arc;
use std::time::Duration;

use pintle_e2e::{Cluster, Files, Server};
use pintle_env::RealDisk;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, PutRequest, StatusRequest,
};
use pintle_proto::mvccpb::KeyValue;

const TIMEOUT: Duration = Duration::from_secs(30);
const KEYS: i64 = 20;

/// Kind of corruption in a db file.
#[derive(Debug, Clone, Copy)]
enum Corruption {
    /// A value differs.
    Value,
    /// A revision is newer than all that were written.
    Revision,
}

/// Adds a revision that was never written to the db file of a stopped member.
fn add_revision(cluster: &Cluster, at: usize) {
    let path = cluster.member(at).data_dir().join("member/snap/db");
    let db =
        pintle_bolt::Db::open(Arc::new(RealDisk), &path, pintle_bolt::Options::default()).unwrap();
    let name = |main: i64| [&main.to_be_bytes()[..], b"_", &0_i64.to_be_bytes()].concat();
    let newest = db.read().bucket(b"key").unwrap().unwrap().get(&name(KEYS + 1)).unwrap();
    let mut record = KeyValue::decode(newest.expect("the newest revision exists")).unwrap();
    record.mod_revision += 10;
    record.version += 1;
    let mut tx = db.write();
    tx.put(b"key", name(record.mod_revision).into(), record.encode_to_vec().into()).unwrap();
    tx.commit().unwrap();
}

/// Starts a cluster with the first member as leader, then stops the last member and corrupts its
/// db.
fn cluster_with_corrupt_member(
    name: &str,
    servers: &[&Server],
    flags: &[&str],
    corruption: Corruption,
) -> (Cluster, usize) {
    let mut cluster = Cluster::start_with_stable_leader(name, servers, flags).unwrap();
    let at = servers.len() - 1;
    for number in 0..KEYS {
        let (key, value) = (format!("k{number}").into(), format!("value {number:02}").into());
        cluster.call(0, &PutRequest { key, value, ..PutRequest::default() }).unwrap();
    }
    cluster.check_equal_hashes().unwrap();
    cluster.stop(at).unwrap();
    match corruption {
        Corruption::Value => {
            // With checksums the member would not start.
            cluster.add_flag(at, "--data-checksums=false");
            cluster.flip_bit(at, Files::Db, "value 10").unwrap();
        }
        Corruption::Revision => add_revision(&cluster, at),
    }
    (cluster, at)
}

/// Waits for CORRUPT alarms, and returns the IDs of their members.
fn corrupt_members(cluster: &Cluster) -> Vec<u64> {
    let get = AlarmRequest { action: AlarmAction::Get as i32, ..AlarmRequest::default() };
    let corrupt_members = pintle_e2e::wait_until(TIMEOUT, || {
        let alarms = cluster.call(0, &get).ok()?.alarms;
        let corrupt = alarms.iter().filter(|alarm| alarm.alarm == AlarmType::Corrupt as i32);
        Some(corrupt.map(|alarm| alarm.member_id).collect::<Vec<_>>()).filter(|ids| !ids.is_empty())
    });
    corrupt_members.unwrap_or_else(|| panic!("no CORRUPT alarm\n{}", cluster.member(0).log()))
}

fn id(cluster: &Cluster, at: usize) -> u64 {
    let status = cluster.call(at, &StatusRequest {}).unwrap();
    status.header.expect("a reply has a header").member_id
}

#[test]
#[ignore = "needs etcd"]
fn periodic_checks_find_a_corrupt_follower() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    for (corruption, follower, text) in [
        (Corruption::Value, &pintle, "same compact revision then hashes must match"),
        (
            Corruption::Revision,
            &pintle,
            "revision from follower must be less than or equal to leader's",
        ),
        (
            Corruption::Revision,
            &etcd,
            "revision from follower must be less than or equal to leader's",
        ),
    ] {
        let servers = [&pintle, &pintle, follower];
        let (mut cluster, at) = cluster_with_corrupt_member(
            "corrupt",
            &servers,
            &["--corrupt-check-time=1s"],
            corruption,
        );
        cluster.restart(at).unwrap();
        assert_eq!(
            corrupt_members(&cluster),
            [id(&cluster, at)],
            "{corruption:?} of {}",
            follower.name
        );
        let log = cluster.member(0).log();
        assert!(log.contains(&format!("\"{text}\"")), "{log}");
        let put = PutRequest { key: "k".into(), ..PutRequest::default() };
        let refused = cluster.call(0, &put).unwrap_err();
        assert_eq!(refused.message, "etcdserver: corrupt cluster");
    }
}

#[test]
fn compaction_hash_checks_find_a_corrupt_follower() {
    let pintle = Server::pintle();
    let flags = ["--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=1s"];
    let (mut cluster, at) =
        cluster_with_corrupt_member("compact", &[&pintle; 3], &flags, Corruption::Value);
    cluster.restart(at).unwrap();
    // Only compactions that all members have done are compared.
    cluster.wait_for_leader().unwrap();
    let compaction = CompactionRequest { revision: KEYS + 1, physical: true };
    cluster.call(0, &compaction).unwrap();
    let corrupt = id(&cluster, at);
    assert_eq!(corrupt_members(&cluster), [corrupt]);
    assert!(cluster.member(0).log().contains("Detected compaction hash mismatch"));
    crate::verdicts::assert_error(cluster.member(0), &["alarm CORRUPT", "remove no member"]);
    // Deactivating the alarm repairs nothing, so it is raised again.
    let disarm = AlarmRequest {
        action: AlarmAction::Deactivate as i32,
        member_id: corrupt,
        alarm: AlarmType::Corrupt as i32,
    };
    let disarmed = cluster.call(0, &disarm).unwrap().alarms;
    assert_eq!(disarmed.len(), 1, "{disarmed:?}");
    assert_eq!(corrupt_members(&cluster), [corrupt]);
}

#[test]
fn a_corrupt_member_fails_its_initial_check() {
    let pintle = Server::pintle();
    let flags = ["--feature-gates=InitialCorruptCheck=true"];
    let (mut cluster, at) =
        cluster_with_corrupt_member("initial", &[&pintle; 3], &flags, Corruption::Value);
    cluster.restart_without_waiting(at).unwrap();
    let ended = cluster.wait_for_exit(at).unwrap();
    assert!(!ended.success());
    let log = cluster.member(at).log();
    assert!(log.contains("found data inconsistency with peers"), "{log}");
    assert_eq!(cluster.call(0, &StatusRequest {}).unwrap().errors, [""; 0]);
}

#[test]
fn diagnose_finds_a_member_with_another_revision() {
    let pintle = Server::pintle();
    let (mut cluster, at) =
        cluster_with_corrupt_member("revision", &[&pintle; 2], &[], Corruption::Revision);
    cluster.restart(at).unwrap();
    let output = crate::verdicts::diagnose(cluster.member(0), &[]);
    assert!(output.code == 1 && output.stdout.contains("revisions m0 21, m1 31"), "{output:?}");
}
