//! Options whose effects are visible only in the files, the log or the health service.

use pintle_e2e::{Client, Cluster, GrpcClient, Member, Server, TempDir};
use pintle_proto::etcdserverpb::{
    AlarmRequest, CompactionRequest, DefragmentRequest, DeleteRangeRequest, HashRequest, PutRequest,
};
use pintle_proto::health::{HealthCheckRequest, HealthListRequest};

use crate::gateway::http::{Connection, HttpRequest};
use crate::timing::TIMEOUT;

const SERVING: i32 = 1;
/// Number of values that are written and deleted again.
const VALUES: usize = 40;
const VALUE_BYTES: usize = 100 << 10;

#[test]
#[ignore = "needs etcd"]
fn a_start_defragments_a_db_above_the_threshold() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    for server in [&pintle, &etcd] {
        let temp_dir = TempDir::new("options");
        let flags = ["--unsafe-no-fsync", "--bootstrap-defrag-threshold-megabytes=2"];
        let mut member = Member::start(server, temp_dir.path(), &flags).unwrap();
        assert!(member.log().contains("Skipping defragmentation"), "{}", member.log_tail());
        let client = Client::connect(&member).unwrap();
        let value = bytes::Bytes::from(vec![7; VALUE_BYTES]);
        // The later values stay, so that the free pages are not the last ones of the file.
        for (prefix, count) in [("k", VALUES), ("stays", 12)] {
            for number in 0..count {
                let (key, value) = (format!("{prefix}{number}").into(), value.clone());
                client.call(&PutRequest { key, value, ..Default::default() }).unwrap();
            }
            // This commits the values to the db file; otherwise they would never be in it.
            client.call(&HashRequest {}).unwrap();
        }
        let delete = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
        let revision = client.call(&delete).unwrap().header.unwrap().revision;
        client.call(&CompactionRequest { revision, physical: true }).unwrap();
        member.stop().unwrap();
        member.restart(server).unwrap();
        let log = member.log();
        let line = log.lines().find(|line| line.contains("finished defragmenting directory"));
        let line: serde_json::Value = serde_json::from_str(line.expect(server.name)).unwrap();
        let difference = line["current-db-size-bytes-diff"].as_i64().unwrap();
        assert!(difference < -(2 << 20), "{}: {line}", server.name);
    }
}

#[test]
#[ignore = "needs etcd"]
fn the_health_service_reports_defragmentation_with_the_feature_gate() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    for server in [&pintle, &etcd] {
        let temp_dir = TempDir::new("options");
        let flags = ["--unsafe-no-fsync", "--feature-gates=StopGRPCServiceOnDefrag=true"];
        let member = Member::start(server, temp_dir.path(), &flags).unwrap();
        let client = Client::connect(&member).unwrap();
        client.call(&DefragmentRequest {}).unwrap();
        let log = member.log();
        let changes: Vec<_> = log
            .lines()
            .filter(|line| line.contains("grpc service status changed"))
            .map(|line| line.contains("\"status\":\"SERVING\""))
            .collect();
        assert_eq!(changes, [true, false, true], "{}", server.name);
        client.block_on(async |grpc: &GrpcClient| {
            let check = grpc.call(&HealthCheckRequest::default()).await.unwrap();
            assert_eq!(check.status, SERVING);
            let list = grpc.call(&HealthListRequest {}).await.unwrap();
            let statuses: Vec<_> =
                list.statuses.iter().map(|(name, it)| (name.as_str(), it.status)).collect();
            assert_eq!(statuses, [("", SERVING)], "{}", server.name);
        });
    }
}

#[test]
fn periodic_corruption_checks_raise_no_alarm_on_a_healthy_member() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("options");
    let flags = ["--unsafe-no-fsync", "--corrupt-check-time=20ms", "--metrics=extensive"];
    let member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    let client = Client::connect(&member).unwrap();
    let put = PutRequest { key: "a".into(), value: "b".into(), ..Default::default() };
    let checked = pintle_e2e::wait_until(TIMEOUT, || {
        client.call(&put).unwrap();
        let (_, metrics) = member.get("/metrics").unwrap();
        let count = metrics
            .lines()
            .find_map(|line| line.strip_prefix("etcd_mvcc_hash_rev_duration_seconds_count "))?;
        (count.parse::<u64>().unwrap() > 6).then_some(())
    });
    assert!(checked.is_some(), "{}", member.log_tail());
    assert!(member.log().contains("enabled corruption checking"));
    assert_eq!(client.call(&AlarmRequest::default()).unwrap().alarms, []);
}

#[test]
fn the_v2_history_has_the_given_length() {
    let pintle = Server::pintle();
    let flags = ["--unsafe-no-fsync", "--enable-v2", "--v2-history=1100"];
    let mut cluster = Cluster::start("options", &[&pintle], &flags).unwrap();
    let mut connection = Connection::new(cluster.member(0).address());
    let put = HttpRequest::new("/v2/keys/k", "").method("PUT");
    let last = (0..1200).fold(0, |_, _| {
        let reply = connection.send(&put).json();
        reply["node"]["modifiedIndex"].as_u64().unwrap()
    });
    // Returns the index of the event, or the error code.
    let event_at = |cluster: &Cluster, index: u64| {
        let path = format!("/v2/keys/k?wait=true&waitIndex={index}");
        let reply = Connection::new(cluster.member(0).address())
            .send(&HttpRequest::new(path, "").method("GET"))
            .json();
        reply["node"]["modifiedIndex"].as_u64().ok_or(reply["errorCode"].as_u64())
    };
    let oldest = last - 1100 + 1;
    assert_eq!(event_at(&cluster, oldest), Ok(oldest));
    assert_eq!(event_at(&cluster, oldest - 1), Err(Some(401)));
    cluster.stop(0).unwrap();
    cluster.add_flag(0, "--v2-history=1000");
    cluster.restart(0).unwrap();
    assert_eq!(event_at(&cluster, oldest), Err(Some(401)));
    assert_eq!(event_at(&cluster, last), Ok(last));
}

#[test]
fn a_member_starts_with_the_flags_of_kubeadm_1_33_and_warns_as_check_config_does() {
    let flags = [
        "--experimental-initial-corrupt-check=true",
        "--experimental-watch-progress-notify-interval=5s",
    ];
    let (pintle, temp_dir) = (Server::pintle(), TempDir::new("old-flags"));
    let member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    let mut check = std::process::Command::new(&pintle.path);
    let checked = check.arg("--check-config").args(flags).output().unwrap();
    assert!(checked.status.success(), "{checked:?}");
    for text in [member.log(), String::from_utf8(checked.stdout).unwrap()] {
        for new in ["feature-gates=InitialCorruptCheck=true", "watch-progress-notify-interval=5s"] {
            assert!(text.contains(&format!("is applied; use --{new} instead")), "{text}");
        }
    }
    let (_, metrics) = member.get("/metrics").unwrap();
    let gate = metrics.lines().find(|line| line.contains("InitialCorruptCheck"));
    assert!(gate.is_some_and(|line| line.ends_with(" 1")), "{gate:?}");
}

#[test]
fn a_snapshot_of_the_log_does_not_wait_for_the_next_regular_commit() {
    let (dir, flags) =
        (TempDir::new("snapshot-count"), ["--snapshot-count=10", "--backend-batch-interval=1h"]);
    let member = Member::start(&Server::pintle(), dir.path(), &flags).unwrap();
    let client = Client::connect(&member).unwrap();
    for _ in 0..11 {
        client.call(&PutRequest { key: "k".into(), ..PutRequest::default() }).unwrap();
    }
    let is_saved = || member.log().contains("saved snapshot to disk").then_some(());
    assert!(pintle_e2e::wait_until(crate::timing::TIMEOUT, is_saved).is_some());
}
