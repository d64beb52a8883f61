//! The metrics have the names, types, labels and values of etcd's.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};

use pintle_e2e::{Client, Cluster, Member, Server, TempDir};
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
    RangeRequest, RequestOp, TxnRequest,
};

use crate::gateway::http::{Connection, HttpRequest};
use crate::timing::{STABLE_LEADER, TIMEOUT};

/// Families of etcd that pintle does not have, with the reason.
const MISSING_FAMILIES: &[(&str, &str)] = &[
    ("go_", "there is no Go"),
    ("etcd_server_go_version", "there is no Go"),
    ("etcd_debugging_store_", "the v2 API is disabled"),
    ("etcd_grpc_proxy_", "a server is no proxy"),
    ("etcd_debugging_disk_backend_commit_", "a commit of ours has no such phases"),
];

/// Families that only pintle has. COMPAT.md lists them.
const ADDED_FAMILIES: &[&str] = &[
    "pintle_auto_compaction_retention",
    "pintle_budget_capacity_bytes",
    "pintle_budget_in_flight_bytes",
    "pintle_budget_waiting_bytes",
    "pintle_budget_waiting_calls",
    "pintle_build_info",
    "pintle_cpu_throttled_seconds_total",
    "pintle_disk_available_bytes",
    "pintle_disk_pending_sync_milliseconds",
    "pintle_disk_space_low",
    "pintle_disk_stalled",
    "pintle_disk_stalls_total",
    "pintle_log_dropped_lines_total",
    "pintle_quota_used_bytes",
    "pintle_server_catch_up_entries_total",
    "pintle_server_catch_up_log_bytes",
    "pintle_server_moving_clients",
    "pintle_server_priority_transfers_total",
    "pintle_server_raft_log_lost",
    "pintle_server_slow_disk_transfers_total",
    "pintle_server_watch_weight",
    "pintle_server_watches_refused_total",
    "pintle_tls_client_certificates_expiring",
];

/// Samples whose values depend on the requests alone.
const EQUAL_VALUES: &[&str] = &[
    "etcd_mvcc_put_total",
    "etcd_mvcc_delete_total",
    "etcd_mvcc_txn_total",
    "etcd_debugging_mvcc_keys_total",
    "etcd_debugging_mvcc_current_revision",
    "etcd_debugging_mvcc_compact_revision",
    "etcd_debugging_mvcc_total_put_size_in_bytes",
    "etcd_debugging_lease_granted_total",
    "etcd_debugging_lease_revoked_total",
    "etcd_debugging_auth_revision",
    "etcd_server_proposals_failed_total",
    "etcd_server_quota_backend_bytes",
    "etcd_server_version{server_version=\"3.7.1\"}",
    "etcd_cluster_version{cluster_version=\"3.7\"}",
    "etcd_server_apply_duration_seconds_count{op=\"Put\",success=\"true\",version=\"v3\"}",
    "etcd_server_apply_duration_seconds_count{op=\"LeaseGrant\",success=\"true\",version=\"v3\"}",
    "etcd_server_request_duration_seconds_count{success=\"true\",type=\"Txn\"}",
    "etcd_server_request_duration_seconds_count{success=\"true\",type=\"ReadonlyTxn\"}",
    "etcd_server_request_duration_seconds_count{success=\"false\",type=\"Range\"}",
    "grpc_server_handled_total{grpc_code=\"OutOfRange\",grpc_method=\"Range\",\
     grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"}",
];

/// Type, help text, labels and buckets of a metric family.
#[derive(Debug, Default, PartialEq, Eq)]
struct Family {
    kind: String,
    help: String,
    labels: BTreeSet<String>,
    /// Upper bounds of the buckets of a histogram.
    bounds: BTreeSet<String>,
}

#[test]
#[ignore = "needs etcd"]
fn metric_families_match_etcd() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let (ours, theirs) = (metrics_after_requests(&pintle), metrics_after_requests(&etcd));
    for name in EQUAL_VALUES {
        let value = |metrics: &str| {
            let line = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            line.and_then(|value| value.parse::<f64>().ok())
        };
        assert_eq!(value(&ours), value(&theirs), "{name}");
    }
    let (ours, theirs) = (families(&ours), families(&theirs));
    for (name, expected) in &theirs {
        if MISSING_FAMILIES.iter().any(|(absent, _)| name.starts_with(absent)) {
            assert!(!ours.contains_key(name), "{name} exists");
            continue;
        }
        assert_eq!(ours.get(name), Some(expected), "{name}");
    }
    let own: Vec<_> = ours.keys().filter(|name| !theirs.contains_key(*name)).collect();
    assert_eq!(own, ADDED_FAMILIES, "families that etcd does not have");
}

/// Returns the metrics of a member after requests of many kinds.
fn metrics_after_requests(server: &Server) -> String {
    let temp_dir = TempDir::new("metrics");
    let member =
        Member::start(server, temp_dir.path(), &["--unsafe-no-fsync", "--metrics=extensive"])
            .unwrap();
    let client = Client::connect(&member).unwrap();
    let put = |key: &'static str, lease| PutRequest {
        key: key.into(),
        value: "value".into(),
        lease,
        ..Default::default()
    };
    let range = |revision| RangeRequest { key: "a".into(), revision, ..Default::default() };
    let op = |request| RequestOp { request: Some(request) };
    client.call(&put("a", 0)).unwrap();
    client.call(&put("b", 0)).unwrap();
    client.call(&LeaseGrantRequest { id: 7, ttl: 100 }).unwrap();
    client.call(&put("c", 7)).unwrap();
    client.call(&put("d", 7)).unwrap();
    client.call(&LeaseRevokeRequest { id: 7 }).unwrap();
    let ops = vec![op(Op::RequestPut(put("e", 0))), op(Op::RequestPut(put("f", 0)))];
    client.call(&TxnRequest { success: ops, ..Default::default() }).unwrap();
    let ops = vec![op(Op::RequestRange(range(0))), op(Op::RequestRange(range(0)))];
    client.call(&TxnRequest { success: ops, ..Default::default() }).unwrap();
    client.call(&DeleteRangeRequest { key: "b".into(), ..Default::default() }).unwrap();
    client.call(&range(0)).unwrap();
    client.call(&CompactionRequest { revision: 4, physical: true }).unwrap();
    assert!(client.call(&range(1)).is_err());
    let (code, metrics) = member.get("/metrics").unwrap();
    assert_eq!(code, 200);
    metrics
}

fn families(metrics: &str) -> BTreeMap<String, Family> {
    let mut families = BTreeMap::<String, Family>::new();
    for line in metrics.lines() {
        if let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|it| it.split_once(' ')) {
            help.trim_end().clone_into(&mut families.entry(name.to_owned()).or_default().help);
        } else if let Some((name, kind)) =
            line.strip_prefix("# TYPE ").and_then(|it| it.split_once(' '))
        {
            kind.clone_into(&mut families.entry(name.to_owned()).or_default().kind);
        } else if let Some((sample, labels)) = parse_labels(line) {
            let family = ["_bucket", "_sum", "_count"]
                .iter()
                .find_map(|suffix| {
                    sample.strip_suffix(suffix).filter(|it| families.contains_key(*it))
                })
                .unwrap_or(sample);
            let Some(family) = families.get_mut(family) else { continue };
            for (name, value) in labels {
                if name == "le" {
                    family.bounds.insert(bound(value));
                } else {
                    family.labels.insert(name.to_owned());
                }
            }
        }
    }
    families
}

/// Returns a bucket bound in one notation (etcd writes `1.048576e+06`).
fn bound(text: &str) -> String {
    text.parse::<f64>().unwrap().to_string()
}

/// Returns the name and the labels of a sample. No value in these metrics has a comma or a brace.
fn parse_labels(line: &str) -> Option<(&str, Vec<(&str, &str)>)> {
    let (name, rest) = line.split_once('{')?;
    let (labels, _) = rest.split_once('}')?;
    let labels = labels.split(',').filter_map(|label| label.split_once('='));
    Some((name, labels.map(|(name, value)| (name, value.trim_matches('"'))).collect()))
}

#[test]
#[ignore = "needs etcd"]
fn metrics_of_the_v2_api_match_etcd_3_4() {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(4));
    let (ours, our_growth) = metrics_after_v2_requests(&pintle);
    let (theirs, their_growth) = metrics_after_v2_requests(&etcd);
    assert!(theirs.len() >= 8, "{theirs:?}");
    for (name, expected) in &theirs {
        assert_eq!(ours.get(name), Some(expected), "{name}");
    }
    for (sample, growth) in &their_growth {
        // Servers also count their own reads of users and roles, and these differ.
        if !sample.contains("_reads_") {
            assert_eq!(our_growth.get(sample), Some(growth), "{sample}");
        }
    }
    // etcd 3.4 does not show the failures.
    let failed = |sample: &str| our_growth[&format!("etcd_debugging_store_{sample}")];
    assert!(failed("reads_failed_total{action=\"get\"}") >= 1);
    assert_eq!(failed("writes_failed_total{action=\"compareAndSwap\"}"), 1);
    assert_eq!(failed("writes_failed_total{action=\"set\"}"), 0);
}

/// Returns the metrics of the v2 store, and by how much requests of all kinds have changed them.
fn metrics_after_v2_requests(server: &Server) -> (BTreeMap<String, Family>, BTreeMap<String, i64>) {
    let temp_dir = TempDir::new("metrics");
    let flags = ["--unsafe-no-fsync", "--enable-v2"];
    let member = Member::start(server, temp_dir.path(), &flags).unwrap();
    // The version is a key of the v2 store.
    let version = if server.name == "pintle" { "3.5" } else { "3.4" };
    member.wait_for_cluster_version(version).unwrap();
    let metrics = || {
        let (_, metrics) = member.get("/metrics").unwrap();
        let is_v2 =
            |line: &&str| line.contains("etcd_debugging_store_") || line.contains("etcd_http");
        let lines = metrics.lines().filter(is_v2);
        lines.fold(String::new(), |lines, line| lines + line + "\n")
    };
    let before = samples(&metrics());
    let mut connection = Connection::new(member.address());
    for (method, key) in [
        ("PUT", "a?value=1"),
        ("PUT", "a?value=2&prevExist=true"),
        ("PUT", "a?value=3&prevValue=2"),
        ("PUT", "a?value=3&prevValue=2"),
        ("PUT", "b?prevExist=false"),
        ("POST", "c?value=1"),
        ("DELETE", "a?prevValue=3"),
        ("DELETE", "b"),
        ("GET", "c"),
        ("GET", "c?quorum=true"),
        ("GET", "none"),
        ("PUT", "d?value=1"),
        ("GET", "d?wait=true&waitIndex=4"),
    ] {
        connection.send(&HttpRequest::new(format!("/v2/keys/{key}"), "").method(method));
    }
    let metrics = metrics();
    let mut growth = samples(&metrics);
    for (sample, value) in &mut growth {
        *value -= before.get(sample).unwrap_or(&0);
    }
    (families(&metrics), growth)
}

/// Returns the values by name and labels, without those that depend on durations.
fn samples(metrics: &str) -> BTreeMap<String, i64> {
    let lines = metrics.lines().filter(|line| !line.starts_with('#'));
    let counts = lines.filter(|line| !line.contains("_bucket") && !line.contains("_sum"));
    let samples = counts.filter_map(|line| line.rsplit_once(' '));
    samples.map(|(name, value)| (name.to_owned(), value.parse().unwrap())).collect()
}

/// Flags that enable all metrics.
const ALL: [&str; 2] = ["--unsafe-no-fsync", "--metrics=extensive"];

/// Returns the words of each line that is not a comment.
fn rows(table: &str) -> impl Iterator<Item = Vec<&str>> {
    let lines = table.lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| line.split_whitespace().collect())
}

/// Returns the metrics of one of three members after reads, writes and a health check, while
/// another member was down.
fn metrics_of_a_cluster(pintle: &Server) -> String {
    let flags = [ALL, STABLE_LEADER].concat();
    let mut cluster = Cluster::start("metrics", &[pintle, pintle, pintle], &flags).unwrap();
    let leader = cluster.wait_for_leader().unwrap();
    let other = (leader + 1) % 3;
    cluster.kill(other).unwrap();
    let put = || PutRequest { key: "a".into(), ..Default::default() };
    cluster.call(leader, &put()).unwrap();
    cluster.call(leader, &RangeRequest { key: "a".into(), ..Default::default() }).unwrap();
    cluster.member(leader).get("/readyz").unwrap();
    let wanted = ["etcd_network_peer_sent_failures_total{", "etcd_network_peer_round_trip_time_"];
    let found = pintle_e2e::wait_until(TIMEOUT, || {
        cluster.call(leader, &put()).unwrap();
        let (_, metrics) = cluster.member(leader).get("/metrics").unwrap();
        wanted.iter().all(|name| metrics.contains(name)).then_some(metrics)
    });
    found.unwrap_or_else(|| cluster.member(leader).get("/metrics").unwrap().1)
}

#[test]
fn metrics_match_the_list_and_answer_dashboards_and_alerts() {
    let pintle = Server::pintle();
    let metrics = metrics_of_a_cluster(&pintle);
    let shown = families(&metrics);
    for row in rows(include_str!("metrics/families.txt")) {
        let [name, kind, labels, when] = row[..] else { panic!("{row:?}") };
        let Some(family) = shown.get(name) else {
            assert!(when == "counted" || when == "never", "{name} is missing");
            continue;
        };
        assert_ne!(when, "never", "{name} exists");
        assert_eq!(family.kind, kind, "{name}");
        let found: Vec<_> = family.labels.iter().map(String::as_str).collect();
        assert_eq!(found.join(","), labels.trim_start_matches('-'), "{name}");
    }
    let missing: Vec<_> = rows(include_str!("metrics/dashboard_queries.txt"))
        .filter(|row| !metrics.lines().any(|line| matches_query(line, row)))
        .collect();
    assert!(missing.is_empty(), "no samples for {missing:?}");
}

/// Returns whether a sample has this name and these labels, some of them with a value.
fn matches_query(line: &str, wanted: &[&str]) -> bool {
    let (name, labels) = parse_labels(line)
        .unwrap_or_else(|| (line.split(' ').next().unwrap_or_default(), Vec::new()));
    name == wanted[0]
        && wanted[1..].iter().all(|wanted| {
            let (label, value) = wanted.split_once('=').unwrap_or((wanted, ""));
            labels
                .iter()
                .any(|(name, found)| *name == label && (value.is_empty() || *found == value))
        })
}

/// Sends a GET request with an additional header. Returns head and body.
fn scrape(member: &Member, header: &str) -> (String, Vec<u8>) {
    let mut stream = std::net::TcpStream::connect(member.address()).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(stream, "GET /metrics HTTP/1.0\r\nHost: localhost\r\n{header}\r\n").unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    let end = answer.windows(4).position(|window| window == b"\r\n\r\n").unwrap();
    let head = String::from_utf8(answer[..end].to_vec()).unwrap().to_ascii_lowercase();
    (head, answer.split_off(end + 4))
}

#[test]
#[ignore = "needs etcd"]
fn metrics_are_compressed_on_request() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    for server in [&pintle, &etcd] {
        let temp_dir = TempDir::new("metrics");
        let member = Member::start(server, temp_dir.path(), &["--unsafe-no-fsync"]).unwrap();
        for (header, compressed) in [
            ("", false),
            ("Accept-Encoding: gzip\r\n", true),
            ("Accept-Encoding: deflate, gzip;q=0.5\r\n", true),
            ("Accept-Encoding: gzip;q=0\r\n", false),
            ("Accept-Encoding: br\r\n", false),
        ] {
            let (head, body) = scrape(&member, header);
            let is_gzip = head.contains("content-encoding: gzip");
            assert_eq!(is_gzip, compressed, "{}, {header}: {head}", server.name);
            assert_eq!(body.starts_with(&[0x1f, 0x8b]), compressed, "{}, {header}", server.name);
        }
    }
}

#[test]
#[ignore = "needs etcd"]
fn go_metrics_are_available_with_their_flag() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let [ours, theirs] = [&pintle, &etcd].map(|server| {
        let temp_dir = TempDir::new("metrics");
        let flags: &[&str] = match server.name {
            "pintle" => &["--go-metrics", "--enable-pprof"],
            _ => &["--enable-pprof"],
        };
        let member = Member::start(server, temp_dir.path(), flags).unwrap();
        assert_eq!(member.get("/debug/pprof/goroutine?debug=1").unwrap().0, 200);
        assert_eq!(member.get("/debug/pprof/nothing").unwrap().0, 404);
        let (_, cmdline) = member.get("/debug/pprof/cmdline").unwrap();
        assert!(cmdline.contains("\0--enable-pprof"), "{cmdline:?}");
        let (_, metrics) = member.get("/metrics").unwrap();
        let of_go = |name: &String| name.starts_with("go_") || name == "etcd_server_go_version";
        let kept = families(&metrics).into_iter().filter(|(name, _)| of_go(name));
        kept.map(|(name, family)| (name, (family.kind, family.labels))).collect::<BTreeMap<_, _>>()
    });
    for (name, family) in &theirs {
        assert_eq!(ours.get(name), Some(family), "{name}");
    }
    assert!(theirs.len() > 20, "{theirs:?}");
}
