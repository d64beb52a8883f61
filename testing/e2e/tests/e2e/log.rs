//! The same requests produce the same log lines as in etcd, which operators may match.

use pintle_e2e::{Client, Cluster, Files, Member, Server, TempDir};
use pintle_proto::etcdserverpb::compare::TargetUnion;
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{
    CompactionRequest, Compare, DefragmentRequest, DeleteRangeRequest, LeaseGrantRequest,
    PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use serde_json::{Map, Value};

use crate::timing::TIMEOUT;

/// Flags that log every request as slow.
const LOG_ALL_FLAGS: [&str; 3] =
    ["--unsafe-no-fsync", "--warning-apply-duration=1ns", "--warning-unary-request-duration=1ns"];

#[test]
#[ignore = "needs etcd"]
fn slow_requests_are_logged_like_in_etcd() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let log_of = |server: &Server| {
        let temp_dir = TempDir::new("log");
        let member = Member::start(server, temp_dir.path(), &LOG_ALL_FLAGS).unwrap();
        let client = Client::connect(&member).unwrap();
        send_requests(&client);
        member.log()
    };
    let (ours, theirs) = (log_of(&pintle), log_of(&etcd));
    for message in ["apply request took too long", "failed to apply request", "request stats"] {
        let (ours, theirs) = (lines(&ours, message), lines(&theirs, message));
        assert!(!theirs.is_empty(), "etcd has not logged {message:?}");
        assert_eq!(ours, theirs, "{message}");
    }
}

#[test]
fn a_warning_names_the_disk_if_syncs_are_slow() {
    let cluster = Cluster::start_with_sync_faults("slow-syncs", &[&Server::pintle()], &[]).unwrap();
    cluster.slow_syncs(0, Files::Log, std::time::Duration::from_millis(300));
    let client = Client::connect(cluster.member(0)).unwrap();
    let warned = pintle_e2e::wait_until(crate::timing::TIMEOUT, || {
        client.call(&PutRequest { key: "k".into(), ..Default::default() }).ok()?;
        cluster.member(0).log().contains("disk is slow").then_some(())
    });
    assert!(warned.is_some(), "{}", cluster.member(0).log());
}

fn send_requests(client: &Client) {
    let key = |key: &'static str| key.into();
    let put = PutRequest { key: key("a"), value: "\"secret\"".into(), ..Default::default() };
    client.call(&put).unwrap();
    client.call(&RangeRequest { key: key("a"), limit: 3, ..Default::default() }).unwrap();
    client
        .call(&RangeRequest {
            key: key("\u{1}\\é"),
            range_end: key("z"),
            keys_only: true,
            serializable: true,
            sort_target: 1,
            ..Default::default()
        })
        .unwrap();
    let op = |request| RequestOp { request: Some(request) };
    let delete = DeleteRangeRequest { key: key("c"), range_end: key("d"), prev_kv: true };
    let read = || op(Op::RequestRange(RangeRequest { key: key("a"), ..Default::default() }));
    let compare = vec![
        Compare {
            result: 1,
            target: 2,
            key: key("a"),
            target_union: Some(TargetUnion::ModRevision(0)),
            ..Default::default()
        },
        Compare {
            target: 3,
            key: key("a"),
            target_union: Some(TargetUnion::Value("xx".into())),
            ..Default::default()
        },
    ];
    let txn = TxnRequest {
        compare,
        success: vec![op(Op::RequestPut(put.clone()))],
        failure: vec![op(Op::RequestDeleteRange(delete.clone())), read()],
    };
    client.call(&txn).unwrap();
    client.call(&TxnRequest { success: vec![read(), read()], ..Default::default() }).unwrap();
    client.call(&delete).unwrap();
    client.call(&LeaseGrantRequest { id: 7, ttl: 100 }).unwrap();
    client.call(&CompactionRequest { revision: 2, physical: false }).unwrap();
    client.call(&PutRequest { lease: 77, ..put }).unwrap_err();
    client.call(&RangeRequest { key: key("a"), revision: 99, ..Default::default() }).unwrap_err();
}

/// Returns level and fields of the lines with this message, with random values and times masked.
fn lines(log: &str, message: &str) -> Vec<(String, Map<String, Value>)> {
    let parsed = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let lines = parsed.filter(|line| line["msg"] == message).map(|line| {
        let Value::Object(mut line) = line else { panic!("a log line is an object") };
        let level = line["level"].to_string();
        for key in ["level", "ts", "caller", "msg"] {
            assert!(line.remove(key).is_some(), "{message}: no {key}");
        }
        for (key, value) in &mut line {
            *value = mask_value(key, value);
        }
        (level, line)
    });
    // Requests that members make themselves come at different times.
    let lines = lines.filter(|(_, line)| !line.values().any(|value| value == "own"));
    lines.collect()
}

fn mask_value(key: &str, value: &Value) -> Value {
    let Some(text) = value.as_str() else { return value.clone() };
    match key {
        "took" | "time spent" => {
            assert!(text.ends_with('s'), "{key}: {text}");
            "some time".into()
        }
        "start time" => {
            assert!(text.len() > 25 && text.contains('T'), "{text}");
            "some time".into()
        }
        // The size of a response includes the header in only one of the servers.
        "response" if !text.contains("range") => "size".into(),
        "remote" => "address".into(),
        "request" if text.contains("cluster_") => "own".into(),
        _ => without_ids(&text.replace("  ", " ")).into(),
    }
}

fn without_ids(text: &str) -> String {
    let Some((before, after)) = text.split_once("ID:") else { return text.to_owned() };
    format!("{before}ID:{}", after.trim_start_matches(|mark: char| mark.is_ascii_digit()))
}

/// Messages from start to shutdown, whose fields must be those of etcd.
const LIFECYCLE_MESSAGES: &[&str] = &[
    "configuring peer listeners",
    "configuring client listeners",
    "starting an etcd server",
    "opened backend db",
    "restore consistentIndex",
    "starting local member",
    "kvstore restored",
    "enabled backend quota with default value",
    "starting etcd server",
    "now serving peer/client/metrics",
    "serving peer traffic",
    "serving metrics",
    "added member",
    "setting up initial cluster version using v3 API",
    "published local member to cluster through raft",
    "ready to serve client requests",
    "set initial cluster version",
    "enabled capabilities for version",
    "cluster version is updated",
    "grpc service status changed",
    "serving client traffic insecurely; this is strongly discouraged!",
    "triggering snapshot",
    "saved snapshot to disk",
    "compact tree index",
    "finished scheduled compaction",
    "storing new hash",
    "starting defragment",
    "defragmenting",
    "finished defragmenting directory",
    "finished defragment",
    "received signal; shutting down",
    "closing etcd server",
    "skipped leadership transfer for single voting member cluster",
    "stopping serving peer traffic",
    "stopped serving peer traffic",
    "closed etcd server",
];

#[test]
#[ignore = "needs etcd"]
fn log_lines_from_start_to_stop_have_the_fields_of_etcd() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let first_lines = |server: &Server| {
        let temp_dir = TempDir::new("log");
        let flags = [
            "--unsafe-no-fsync",
            "--snapshot-count=10",
            "--listen-metrics-urls=http://127.0.0.1:0",
            "--advertise-client-urls=http://127.0.0.1:2379",
        ];
        let mut member = Member::start(server, temp_dir.path(), &flags).unwrap();
        let client = Client::connect(&member).unwrap();
        let put = PutRequest { key: "a".into(), value: "b".into(), ..Default::default() };
        for _ in 0..30 {
            client.call(&put).unwrap();
        }
        client.call(&CompactionRequest { revision: 9, physical: true }).unwrap();
        client.call(&DefragmentRequest {}).unwrap();
        let saved = || member.log().contains("saved snapshot to disk").then_some(());
        assert!(pintle_e2e::wait_until(TIMEOUT, saved).is_some(), "{}", member.log_tail());
        member.stop().unwrap();
        let log = member.log();
        let first = |message| lines(&log, message).into_iter().next();
        LIFECYCLE_MESSAGES.iter().map(|message| first(message)).collect::<Vec<_>>()
    };
    for ((message, ours), theirs) in
        LIFECYCLE_MESSAGES.iter().zip(first_lines(&pintle)).zip(first_lines(&etcd))
    {
        let (Some((level, ours)), Some((expected, theirs))) = (&ours, &theirs) else {
            panic!("{message}: pintle {ours:?}, etcd {theirs:?}");
        };
        let keys = |line: &Map<String, Value>| line.keys().cloned().collect::<Vec<_>>();
        assert_eq!((level, keys(ours)), (expected, keys(theirs)), "{message}");
        for key in EQUAL_FIELDS {
            assert_eq!(ours.get(*key), theirs.get(*key), "{message}: {key}");
        }
    }
}

/// Fields whose values must be equal.
const EQUAL_FIELDS: &[&str] = &[
    "local-member-id",
    "cluster-id",
    "cluster-version",
    "local-member-attributes",
    "publish-timeout",
    "quota-size",
    "compact-revision",
    "number-of-keys-compacted",
    "hash",
    "status",
    "traffic",
    "snapshot-forced",
    "added-peer-peer-urls",
];

#[test]
fn the_slow_request_log_shows_the_time_of_each_step() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("log");
    let flags = ["--unsafe-no-fsync", "--slow-request-log-duration=1us"];
    let member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    let client = Client::connect(&member).unwrap();
    client.call(&PutRequest { key: "a".into(), ..PutRequest::default() }).unwrap();
    let range = RangeRequest { key: "a".into(), ..RangeRequest::default() };
    client.call(&range).unwrap();
    let read = RequestOp { request: Some(Op::RequestRange(range)) };
    client.call(&TxnRequest { success: vec![read], ..TxnRequest::default() }).unwrap();
    let parts = [
        ("\"Put\"", "syncing the log (fsync): "),
        ("\"Range\"", "reading: "),
        ("\"ReadonlyTxn\"", "confirming the leader: "),
    ];
    for (kind, part) in parts {
        let is_logged = pintle_e2e::wait_until(TIMEOUT, || {
            let log = member.log();
            let mut lines = log.lines().filter(|line| line.contains("a request took long"));
            lines.any(|line| line.contains(kind) && line.contains(part)).then_some(())
        });
        assert!(is_logged.is_some(), "{kind}: {}", member.log_tail());
    }
}

#[test]
fn a_slow_sync_and_a_silent_leader_get_the_lines_that_runbooks_search_for() {
    let flags = ["--election-timeout=3000"];
    let mut cluster =
        Cluster::start_with_sync_faults("runbooks", &[&Server::pintle(); 2], &flags).unwrap();
    let leader = cluster.wait_for_leader().unwrap();
    let follower = 1 - leader;
    cluster.slow_syncs(follower, Files::Log, std::time::Duration::from_millis(1100));
    cluster.call_until_ok(follower, &PutRequest { key: "k".into(), ..Default::default() }).unwrap();
    cluster.heal_syncs(follower);
    cluster.pause(leader).unwrap();
    cluster.call(follower, &pintle_e2e::all_keys(0)).unwrap_err();
    let log = cluster.member(follower).log();
    for words in [
        r#""msg":"slow fdatasync","took":""#,
        "waiting for ReadIndex response took too long",
        "timed out waiting for read index response",
        "is starting a new election at term",
    ] {
        assert!(log.contains(words), "{words:?} in {log}");
    }
}
