//! `top` on members with a known load.

use std::process::Command;

use pintle_e2e::{Client, Cluster, CommandOutput, Member, Proxy, Server, TempDir, wait_until};
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};
use pintle_proto::pintlepb::TopRequest;
use serde_json::Value;

use crate::gateway::http::{Connection, HttpRequest};
use crate::timing::{ETCDCTL_TIMEOUTS, STABLE_LEADER, TIMEOUT};
use crate::watch::{WatchStream, on_key, on_range};

fn ctl(endpoints: &str, line: &str) -> CommandOutput {
    let mut command = Command::new(Server::pintle().path);
    command.env_clear().args(["ctl", "--endpoints", endpoints]).args(ETCDCTL_TIMEOUTS);
    pintle_e2e::run(command.args(line.split(' ')), "", TempDir::new("top").path()).unwrap()
}

fn top(endpoints: &str, flags: &str) -> Value {
    let output = ctl(endpoints, &format!("top --interval=200ms -w json {flags}"));
    assert_eq!((output.code, output.stderr.as_str()), (0, ""));
    serde_json::from_str(&output.stdout).unwrap()
}

/// Returns a field of the row with this name; 0 if there is no such row.
fn field(rows: &Value, name: &str, field: &str) -> f64 {
    let row = rows.as_array().unwrap().iter().find(|row| row["name"] == name);
    row.map_or(0.0, |row| row[field].as_f64().unwrap())
}

#[test]
fn each_kind_of_load_is_counted_for_its_prefix() {
    let temp_dir = TempDir::new("top");
    let flags = ["--unsafe-no-fsync", "--enable-v2"];
    let member = Member::start(&Server::pintle(), temp_dir.path(), &flags).unwrap();
    let (client, endpoint) = (Client::connect(&member).unwrap(), member.endpoint());
    let value = vec![0; 10_000].into();
    let put = PutRequest { key: "/app/\x1b[2J/1".into(), value, ..PutRequest::default() };
    client.call(&PutRequest { key: "/app/read/1".into(), ..put.clone() }).unwrap();
    let mut stream = client.block_on(async |grpc| {
        let mut stream = WatchStream::open(grpc).await;
        stream.create(on_range("/app/", "/app0")).await;
        stream.create(on_key("/idle/key/1")).await;
        stream
    });
    let mut http = Connection::new(member.address());
    let mut make_requests = || {
        client.call(&put).unwrap();
        client.block_on(async |_| stream.next().await);
        client.call(&RangeRequest { key: "/app/read/1".into(), ..Default::default() }).unwrap();
        http.send(&HttpRequest::new("/v2/keys/old/api/1", "").method("GET"));
    };
    // On a busy machine, an interval can pass without a request.
    let top = wait_until(TIMEOUT, || {
        let top = std::thread::scope(|scope| {
            let running = scope.spawn(|| top(&endpoint, "--sort=watches"));
            while !running.is_finished() {
                make_requests();
            }
            running.join().unwrap()
        });
        (field(&top["prefixes"], "/old/api/", "requests_per_second") >= 15.0).then_some(top)
    });
    let top = top.expect("the requests of the v2 API are counted");
    let (prefixes, written) = (&top["prefixes"], r#""/app/\x1b[2J/""#);
    let per_request = |name, measure| {
        field(prefixes, name, measure) / field(prefixes, name, "requests_per_second")
    };
    for (name, measure) in [
        (written, "received_bytes_per_second"),
        (written, "sent_bytes_per_second"),
        ("/app/read/", "sent_bytes_per_second"),
    ] {
        assert!(
            (5_000.0..20_000.0).contains(&per_request(name, measure)),
            "{name} {measure}: {top}"
        );
    }
    assert!(per_request(written, "waiting_seconds_per_second") > 0.0, "{top}");
    assert_eq!(field(prefixes, "/idle/key/", "watches"), 1.0, "{top}");
    let [client] = &top["clients"].as_array().unwrap()[..] else { panic!("{top}") };
    let sent = |name| field(prefixes, name, "sent_bytes_per_second");
    assert!(client["sent_bytes_per_second"].as_f64() > Some(1.2 * sent("/app/read/")), "{top}");
    assert_eq!(client["watches"], 2, "{top}");
}

#[test]
fn members_are_added_up_and_a_missing_one_is_named() {
    let server = Server::pintle();
    let mut cluster = Cluster::start("top", &[&server; 3], &STABLE_LEADER).unwrap();
    let endpoints = [0, 1, 2].map(|at| cluster.member(at).endpoint());
    let clients = [0, 1].map(|at| Client::connect(cluster.member(at)).unwrap());
    let _streams = clients.each_ref().map(|client| {
        client.block_on(async |grpc| {
            let mut stream = WatchStream::open(grpc).await;
            stream.create(on_key("/a/b/c/d")).await;
            stream
        })
    });
    let all = top(&endpoints[2], "--cluster --depth=3");
    assert_eq!((&all["members"], field(&all["prefixes"], "/a/b/c/", "watches")), (&3.into(), 2.0));
    cluster.kill(2).unwrap();
    let output = ctl(&endpoints.join(","), "top --interval=100ms --command-timeout=5s");
    assert!(output.code == 1 && output.stdout.starts_with("Load of 2 members"), "{output:?}");
    assert!(output.stderr.contains(&format!("load of {}", endpoints[2])), "{output:?}");
}

#[test]
fn with_auth_only_root_sees_the_load() {
    let temp_dir = TempDir::new("top");
    let flags = ["--unsafe-no-fsync", "--bcrypt-cost=4"];
    let member = Member::start(&Server::pintle(), temp_dir.path(), &flags).unwrap();
    let endpoint = member.endpoint();
    for line in ["user add root:p", "user add u:p", "auth enable"] {
        assert_eq!(ctl(&endpoint, line).code, 0, "{line}");
    }
    assert_eq!(top(&endpoint, "--user=root:p")["members"], 1);
    let denied = ctl(&endpoint, "top --user=u:p");
    assert_eq!((denied.code, denied.stdout.as_str()), (1, ""));
    assert!(denied.stderr.contains("permission denied"), "{denied:?}");
}

#[test]
fn invalid_requests_and_proxies_are_refused_with_a_reason() {
    let (server, temp_dir) = (Server::pintle(), TempDir::new("top"));
    let member = Member::start(&server, temp_dir.path(), &["--unsafe-no-fsync"]).unwrap();
    let client = Client::connect(&member).unwrap();
    for (interval_ms, depth) in [(0, 1), (u64::MAX, 1), (1, 0)] {
        assert_eq!(client.call(&TopRequest { interval_ms, depth }).unwrap_err().code, 3);
    }
    for flag in ["--interval=0s", "--interval=-1s", "--interval=2m", "--depth=0", "--sort=size"] {
        let output = ctl(&member.endpoint(), &format!("top {flag}"));
        let (name, _) = flag.split_once('=').unwrap();
        assert!(output.code == 128 && output.stderr.contains(name), "{output:?}");
    }
    let proxy = Proxy::grpc(&server, &member.endpoint(), &[]).unwrap();
    let output = ctl(&proxy.address().to_string(), "top");
    assert!(output.code == 1 && output.stderr.contains("a gRPC proxy"), "{output:?}");
}

#[test]
#[ignore = "needs etcd"]
fn a_member_of_etcd_is_named_as_such() {
    let temp_dir = TempDir::new("top");
    let member = Member::start(&Server::etcd(), temp_dir.path(), &["--unsafe-no-fsync"]).unwrap();
    let output = ctl(&member.endpoint(), "top");
    assert!(output.code == 1 && output.stderr.contains("it is etcd"), "{output:?}");
}
