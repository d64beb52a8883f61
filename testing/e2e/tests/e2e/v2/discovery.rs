//! Members that find each other with `--discovery`, at any server of the v2 API.

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use pintle_e2e::{Cluster, CommandOutput, Member, RunningCommand, Server, TempDir, free_port};
use pintle_proto::etcdserverpb::{MemberListRequest, PutRequest};

use super::server::{FLAGS, get};
use crate::cluster::discovery::{LATE_PEER_URL, start_late_member};
use crate::gateway::http::{Connection, HttpRequest};

/// Flags of members that use the service.
const MEMBER_FLAGS: [&str; 2] = ["--heartbeat-interval=50", "--election-timeout=500"];
const TIMEOUT: Duration = Duration::from_secs(60);

/// A server of the v2 API, with directories in which clusters register.
struct Service {
    member: Member,
    temp_dir: TempDir,
}

impl Service {
    fn start(server: &Server) -> Self {
        let temp_dir = TempDir::new("v2-discovery");
        let member = Member::start(server, &temp_dir.join("service"), &FLAGS).unwrap();
        Self { member, temp_dir }
    }

    fn url(&self, token: &str) -> String {
        format!("http://{}/v2/keys/clusters/{token}", self.member.endpoint())
    }

    fn put(&self, token: &str, key: &str, value: &str) {
        let path = format!("/v2/keys/clusters/{token}/{key}?value={value}");
        let put = HttpRequest::new(path, "").method("PUT");
        assert_eq!(Connection::new(self.member.address()).send(&put).status, 201);
    }

    /// Returns the keys and values of the members that are registered.
    fn members(&self, token: &str) -> Vec<(String, String)> {
        let path = format!("/v2/keys/clusters/{token}");
        let reply = Connection::new(self.member.address()).send(&get(&path)).json();
        let nodes = reply["node"]["nodes"].as_array().cloned().unwrap_or_default();
        let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
        let key = |value| text(value).rsplit('/').next().unwrap_or_default().to_owned();
        let mut members: Vec<_> =
            nodes.iter().map(|node| (key(&node["key"]), text(&node["value"]))).collect();
        members.sort();
        members
    }

    /// Runs a member that the service refuses, until it exits.
    fn run_refused(&self, server: &Server, url: &str, flags: &[&str]) -> CommandOutput {
        start_member(self.temp_dir.path(), server, url, flags).wait(TIMEOUT).unwrap()
    }
}

/// Starts a member that registers with the service.
fn start_member(dir: &Path, server: &Server, url: &str, flags: &[&str]) -> RunningCommand {
    // The default of etcd 3.5 is to become a proxy.
    let discovery = ["--discovery", url, "--discovery-fallback=exit"];
    start_late_member(&dir.join(server.name), server, &[&discovery, flags].concat())
}

#[test]
#[ignore = "needs etcd"]
fn pintle_and_etcd_bootstrap_from_each_others_v2_keys() {
    let pintle = Server::pintle();
    let (etcd, newer_etcd) = (Server::etcd_3(4), Server::etcd_3(5));
    for (server, servers) in [
        (&pintle, [&pintle; 3]),
        (&etcd, [&pintle; 3]),
        (&pintle, [&etcd; 3]),
        (&pintle, [&pintle, &newer_etcd, &newer_etcd]),
    ] {
        let service = Service::start(server);
        service.put("t", "_config/size", "3");
        let url = service.url("t");
        let mut cluster =
            Cluster::start_with_v2_discovery("bootstrapped", &servers, &MEMBER_FLAGS, &url)
                .unwrap();
        // After this read, the member has the names of all others.
        cluster.call_until_ok(0, &pintle_e2e::all_keys(0)).unwrap();
        let members = cluster.call_until_ok(0, &MemberListRequest::default()).unwrap().members;
        let mut registered: Vec<_> = members
            .iter()
            .map(|it| (format!("{:x}", it.id), format!("{}={}", it.name, it.peer_urls[0])))
            .collect();
        registered.sort();
        assert_eq!(registered.len(), 3);
        assert_eq!(service.members("t"), registered);
        let key = bytes::Bytes::from_static(b"k");
        cluster.call_until_ok(0, &PutRequest { key, ..PutRequest::default() }).unwrap();
        cluster.check_equal_hashes().unwrap();
        let refused = service.run_refused(servers[0], &url, &[]);
        assert_eq!(refused.code, 1, "{}", refused.stderr);
        assert!(refused.stderr.contains("discovery: cluster is full"), "{}", refused.stderr);
        // A member with a data directory does not need the service any more.
        drop(service);
        cluster.stop(0).unwrap();
        cluster.restart(0).unwrap();
        let log = cluster.member(0).log();
        assert!(log.contains("discovery token ") && log.contains("ignored since"), "{log}");
    }
}

/// Returns message and error of the log lines that explain a failed discovery.
fn explanation(output: &CommandOutput) -> Vec<(String, String)> {
    let about = [
        "discovery failed",
        "discovery token",
        "discovery service",
        "data dir",
        "duplicated name",
        "valid cluster configuration",
    ];
    let lines = output.stderr.lines();
    let lines = lines.filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
    let text =
        |line: &serde_json::Value, key: &str| line[key].as_str().unwrap_or_default().to_owned();
    let lines = lines.map(|line| (text(&line, "msg"), text(&line, "error")));
    lines.filter(|(message, _)| about.iter().any(|part| message.contains(part))).collect()
}

#[test]
#[ignore = "needs etcd"]
fn refused_members_log_the_errors_of_etcd() {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(5));
    let service = Service::start(&pintle);
    let token = |server: &Server, case: &str| format!("{case}-{}", server.name);
    for server in [&pintle, &etcd] {
        for (case, size) in [("bad", "three"), ("full", "1"), ("name", "2"), ("id", "2")] {
            service.put(&token(server, case), "_config/size", size);
        }
        service.put(&token(server, "full"), "1", "first=http://127.0.0.1:7");
        service.put(&token(server, "name"), "1", "late=http://127.0.0.1:7");
        let token = token(server, "id");
        let id = pintle_state::member_id(&[LATE_PEER_URL], &service.url(&token), None);
        service.put(&token, &id.to_string(), "late=http://127.0.0.1:9");
    }
    let existing = ["--initial-cluster-state=existing"];
    for (case, flags, reason) in [
        ("bad", &[][..], "discovery: size key is bad"),
        ("full", &[], "discovery: cluster is full"),
        ("name", &[], "discovery: found duplicate name"),
        ("id", &[], "discovery: found duplicate id"),
        ("full", &existing, "discovery URL should not be set when joining existing"),
    ] {
        let [ours, theirs] = [&pintle, &etcd]
            .map(|server| service.run_refused(server, &service.url(&token(server, case)), flags));
        assert_eq!((ours.code, theirs.code), (1, 1), "{case}\n{}", ours.stderr);
        assert!(ours.stderr.contains(reason), "{case}\n{}", ours.stderr);
        assert_eq!(explanation(&ours), explanation(&theirs), "{case}");
    }
    service.put("url", "_config/size", "2");
    service.put("url", "1", "first");
    // Here pintle says more than etcd.
    for (url, reason) in [
        (service.url("missing"), "discovery: size key not found"),
        (service.url("url"), "discovery: invalid URL (URL scheme must be http"),
        (
            format!("http://{}", service.member.endpoint()),
            "discovery: bad discovery endpoint (HTTP status 404",
        ),
        ("127.0.0.1:9/t".to_owned(), "discovery: invalid URL \\\"127.0.0.1:9/t\\\""),
    ] {
        let ours = service.run_refused(&pintle, &url, &[]);
        assert_eq!(ours.code, 1, "{}", ours.stderr);
        assert!(ours.stderr.contains(reason), "{url}\n{}", ours.stderr);
    }
}

#[test]
fn a_member_waits_for_an_unavailable_service() {
    let pintle = Server::pintle();
    let mut service = Service::start(&pintle);
    service.put("t", "_config/size", "2");
    let url = service.url("t");
    service.member.stop().unwrap();
    let silent = TcpListener::bind(service.member.address()).unwrap();
    let running = start_member(service.temp_dir.path(), &pintle, &url, &[]);
    drop(silent.accept().unwrap());
    drop(silent);
    service.member.restart(&pintle).unwrap();
    wait_for_log(&running, "waiting for more");
    // The service also restarts while it has a request of the member.
    service.member.stop().unwrap();
    service.member.restart(&pintle).unwrap();
    service.put("t", "1", "other=http://127.0.0.1:7");
    wait_for_log(&running, "found all needed peers");
    assert!(running.stderr().contains("\"reason\":\"cluster status check\""));
}

fn wait_for_log(running: &RunningCommand, text: &str) {
    let found = pintle_e2e::wait_until(TIMEOUT, || running.stderr().contains(text).then_some(()));
    assert!(found.is_some(), "{}", running.stderr());
}

/// A server of the v2 API also understands the requests that a proxy gets.
#[test]
fn requests_go_through_the_discovery_proxy() {
    let pintle = Server::pintle();
    let service = Service::start(&pintle);
    service.put("t", "_config/size", "1");
    let nowhere = format!("http://127.0.0.1:{}/v2/keys/clusters/t", free_port());
    let proxy = format!("--discovery-proxy={}", service.member.address());
    let running = start_member(service.temp_dir.path(), &pintle, &nowhere, &[&proxy]);
    wait_for_log(&running, "found all needed peers");
    assert_eq!(service.members("t").len(), 1);
}
