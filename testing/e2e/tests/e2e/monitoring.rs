//! The alerts and the dashboard, and the metrics of requests that fail.
//!
//! `guides/operator.rs` has a real Prometheus watch a cluster on its bad days.

pub(crate) mod prometheus;

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::Command;

use pintle_e2e::{Cluster, GrpcClient, Member, Server, TempDir, workspace_root};
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{Compare, PutRequest, RangeRequest, RequestOp, TxnRequest};
use pintle_proto::rpc::Rpc;
use serde_json::Value;

use crate::timing::TIMEOUT;
use prometheus::{Prometheus, program, shipped};

fn read(name: &str) -> String {
    std::fs::read_to_string(shipped(name)).unwrap()
}

/// Returns what follows a key in the lines of the alerts.
fn values_in_alerts(key: &str) -> Vec<String> {
    let alerts = read("alerts.yaml");
    alerts.lines().filter_map(|line| Some(line.split_once(key)?.1.to_owned())).collect()
}

#[test]
#[ignore = "needs Prometheus"]
fn each_alert_fires_in_a_test_of_promtool() {
    let tests = workspace_root().join("testing/e2e/tests/e2e/monitoring/alerts_test.yaml");
    let directory = TempDir::new("promtool");
    let mut promtool = Command::new(program("promtool"));
    let output =
        pintle_e2e::run(promtool.args(["test", "rules"]).arg(&tests), "", directory.path());
    let output = output.unwrap();
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    let tests = std::fs::read_to_string(tests).unwrap();
    for name in values_in_alerts("- alert: ") {
        assert!(tests.contains(&format!("alertname=\"{name}\"")), "no test raises {name}");
    }
}

/// `cargo xtask tidy` checks that the links lead to a section.
#[test]
fn each_alert_has_a_remedy_and_a_row_in_the_manual() {
    let names = values_in_alerts("- alert: ");
    assert_eq!(values_in_alerts("runbook_url: ").len(), names.len());
    let manual = std::fs::read_to_string(workspace_root().join("docs/operate/monitoring.md"));
    let manual = manual.unwrap();
    for name in names {
        assert!(manual.contains(&format!("`{name}`")), "{name}");
    }
}

/// Runs all queries of alerts and dashboard, and checks that each of their selectors has had
/// samples, except those with one of these words. So no name of a metric or label is wrong.
pub(crate) fn check_queries(prometheus: &Prometheus, absent: &[&str]) {
    let mut queries = Vec::new();
    for rule in prometheus.get("rules")["groups"][0]["rules"].as_array().unwrap() {
        assert_eq!(rule["health"], "ok", "{rule}");
        queries.push(rule["query"].as_str().unwrap().to_owned());
    }
    let dashboard: Value = serde_json::from_str(&read("dashboard.json")).unwrap();
    for panel in dashboard["panels"].as_array().unwrap() {
        for target in panel["targets"].as_array().unwrap() {
            let query = target["expr"].as_str().unwrap().replace("$job", "pintle");
            let query = query.replace("$namespace", ".*").replace("$__rate_interval", "1m");
            prometheus.wait_for_samples(&format!("last_over_time(({query})[10m:1s])"));
            queries.push(query);
        }
    }
    let mut selectors = BTreeSet::new();
    for query in &queries {
        for (open, _) in query.match_indices('{') {
            let start = query[..open].rfind(['(', ' ']).map_or(0, |at| at + 1);
            selectors.insert(&query[start..=open + query[open..].find('}').unwrap()]);
        }
    }
    assert!(selectors.len() > 40, "{selectors:?}");
    for selector in selectors.iter().filter(|it| absent.iter().all(|word| !it.contains(word))) {
        prometheus.wait_for_samples(&format!("last_over_time({selector}[10m])"));
    }
}

/// Returns the value of a sample, or 0.
fn sample(member: &Member, name: &str) -> f64 {
    let (_, metrics) = member.get("/metrics").unwrap();
    let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.map_or(0.0, |value| value.parse().unwrap())
}

/// Makes a call with a deadline of a second, which must pass.
fn give_up<R: Rpc>(cluster: &Cluster, request: &R) {
    cluster.runtime().block_on(async {
        let client = GrpcClient::connect(cluster.member(0).address()).await.unwrap();
        let mut call = client.open_with(R::PATH, &[("grpc-timeout", "1S")]).await.unwrap();
        call.send_last(request).unwrap();
        call.next_bytes().await.unwrap_err();
    });
}

#[test]
fn calls_whose_clients_give_up_are_counted_and_logged() {
    let pintle = Server::pintle();
    let flags = ["--unsafe-no-fsync", "--slow-request-log-duration=500ms", "--enable-v2"];
    let mut cluster = Cluster::start("given-up", &[&pintle; 3], &flags).unwrap();
    let put = PutRequest { key: "a".into(), ..Default::default() };
    cluster.call_until_ok(0, &put).unwrap();
    (1..3).for_each(|other| cluster.kill(other).unwrap());
    let member = cluster.member(0);
    let is_counted = |name: &str, action: &dyn Fn()| {
        let before = sample(member, name);
        // A stall of the machine can use up the deadline before the call begins to wait.
        let counted = pintle_e2e::wait_until(TIMEOUT, || {
            action();
            (sample(member, name) > before).then_some(())
        });
        assert!(counted.is_some(), "{name}");
    };
    let failed = |kind| {
        format!("etcd_server_request_duration_seconds_count{{success=\"false\",type=\"{kind}\"}}")
    };
    let range = RangeRequest { key: "a".into(), ..Default::default() };
    let compare = Compare { key: "a".into(), ..Default::default() };
    let get = Request::RequestRange(range.clone());
    let success = vec![RequestOp { request: Some(get) }];
    let txn = TxnRequest { compare: vec![compare], success, ..Default::default() };
    is_counted("etcd_server_proposals_failed_total", &|| give_up(&cluster, &put));
    is_counted(&failed("Put"), &|| give_up(&cluster, &put));
    is_counted("etcd_server_read_indexes_failed_total", &|| give_up(&cluster, &range));
    is_counted(&failed("Range"), &|| give_up(&cluster, &range));
    is_counted(&failed("ReadonlyTxn"), &|| give_up(&cluster, &txn));
    is_counted("etcd_http_failed_total{code=\"500\",method=\"PUT\"}", &|| {
        let received = "etcd_http_received_total{method=\"PUT\"}";
        let before = sample(member, received);
        let mut stream = std::net::TcpStream::connect(member.address()).unwrap();
        write!(stream, "PUT /v2/keys/a?value=1 HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        pintle_e2e::wait_until(TIMEOUT, || (sample(member, received) > before).then_some(()))
            .unwrap();
    });
    let log = member.log();
    for words in [
        ["a request took long", "Put"],
        ["a request took long", "Range"],
        ["apply request took too long", "read-only range"],
        ["apply request took too long", "read-only txn"],
    ] {
        let matches = |line: &str| words.iter().all(|word| line.contains(word));
        assert!(log.lines().any(|it| matches(it) && it.contains("context canceled")), "{words:?}");
    }
}

#[test]
fn log_metrics_and_diagnose_have_the_version_of_pintle() {
    let (pintle, directory) = (Server::pintle(), TempDir::new("version"));
    let member = Member::start(&pintle, directory.path(), &["--unsafe-no-fsync"]).unwrap();
    let version = env!("CARGO_PKG_VERSION");
    let first_lines: String = member.log().lines().take(5).collect();
    assert!(first_lines.contains(&format!("\"pintle-version\":\"{version}\",\"git-sha\"")));
    let (_, metrics) = member.get("/metrics").unwrap();
    let build = metrics.lines().find(|line| line.starts_with("pintle_build_info{commit="));
    assert!(build.unwrap().ends_with(&format!(",version=\"{version}\"}} 1")), "{build:?}");
    let mut diagnose = Command::new(&pintle.path);
    diagnose.args(["ctl", "diagnose", "--command-timeout=60s", "--endpoints", &member.endpoint()]);
    let report = pintle_e2e::run(&mut diagnose, "", directory.path()).unwrap().stdout;
    assert!(report.contains(&format!("version 3.7.1, pintle {version} (")), "{report}");
}
