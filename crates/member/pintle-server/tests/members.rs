//! Members inside this process, used through the public API and the JSON gateway.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use pintle_env::{Clock as _, RealClock};
use pintle_server::{Config, Error, Member, StopReason};
use pintle_testkit::{TempDir, free_port};
use serde_json::Value;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

/// Only a failing test waits this long.
const TIMEOUT: Duration = Duration::from_secs(60);
const FREE_PORT: &str = "http://127.0.0.1:0";

fn start(config: Config) -> Member {
    let member = Member::start(config).unwrap();
    member.blocking_ready(TIMEOUT).unwrap();
    member
}

fn failure(config: Config) -> Error {
    Member::start(config).and_then(|member| member.blocking_ready(TIMEOUT)).unwrap_err()
}

/// Returns options with ports that no other test takes while the member is stopped.
fn restartable(dir: &TempDir, name: &str) -> Config {
    let url = || [format!("http://127.0.0.1:{}", free_port())];
    Config::for_tests(dir.join(name)).name(name).client_urls(url()).peer_urls(url())
}

fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let clock = RealClock::new();
    let deadline = clock.now() + TIMEOUT;
    while !condition() {
        assert!(clock.now() < deadline, "{what}");
        std::thread::park_timeout(Duration::from_millis(10));
    }
}

fn send(url: &str, request: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
    write!(stream, "{request} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    stream
}

fn http(url: &str, request: &str, body: &str) -> String {
    let response = std::io::read_to_string(send(url, request, body)).unwrap();
    response.split_once("\r\n\r\n").unwrap().1.to_owned()
}

/// Repeats a call until it succeeds, since a busy machine causes elections.
fn call(member: &Member, path: &str, body: &str) -> Value {
    let mut reply = Value::Null;
    wait_until(path, || {
        let text = http(&member.client_urls()[0], &format!("POST /v3/{path}"), body);
        reply = serde_json::from_str(&text).unwrap();
        reply["header"].is_object()
    });
    reply
}

fn put(member: &Member) {
    call(member, "kv/put", r#"{"key":"aw==","value":"dg=="}"#);
}

fn has_key(member: &Member) -> bool {
    call(member, "kv/range", r#"{"key":"aw=="}"#)["kvs"][0]["value"] == "dg=="
}

#[test]
fn a_member_advertises_the_ports_that_the_system_has_chosen() {
    let dir = TempDir::new("embedded");
    let flags = [
        format!("--data-dir={}", dir.join("flags").display()),
        format!("--listen-client-urls={FREE_PORT}"),
        format!("--advertise-client-urls={FREE_PORT}"),
        format!("--listen-peer-urls={FREE_PORT}"),
        format!("--initial-advertise-peer-urls={FREE_PORT}"),
        format!("--initial-cluster=default={FREE_PORT}"),
    ];
    let lines = flags.iter().map(|flag| flag[2..].replacen('=', ": ", 1) + "\r\n");
    fs::write(dir.join("etcd.yml"), format!("\u{feff}{}", lines.collect::<String>())).unwrap();
    for config in [
        Config::for_tests(dir.join("tests")),
        Config::from_flags(flags).unwrap(),
        Config::from_file(dir.join("etcd.yml")).unwrap().data_dir(dir.join("file")),
    ] {
        let member = start(config);
        let listed = &call(&member, "cluster/member/list", "{}")["members"][0];
        assert_eq!(listed["clientURLs"], Value::from(member.client_urls()));
        assert_eq!(listed["peerURLs"], Value::from(member.peer_urls()));
        assert!(http(&member.peer_urls()[0], "GET /version", "").contains("etcdserver"));
    }
}

/// Panics when a call with the key `planted` is logged.
struct PanickingLog;

impl<S: tracing::Subscriber> Layer<S> for PanickingLog {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        assert!(!format!("{event:?}").contains("planted"), "the log is broken");
    }
}

#[test]
fn a_panic_during_a_call_stops_the_member() {
    let subscriber = tracing_subscriber::registry().with(PanickingLog);
    tracing::subscriber::set_global_default(subscriber).unwrap();
    let dir = TempDir::new("embedded");
    let member = start(Config::for_tests(dir.path()));
    let _call = send(&member.client_urls()[0], "POST /v3/kv/range", r#"{"key":"cGxhbnRlZA=="}"#);
    let Some(StopReason::Failed(error)) = member.blocking_stopped(TIMEOUT) else { panic!() };
    assert!(error.to_string().contains("the log is broken"), "{error}");
}

#[tokio::test]
async fn both_kinds_of_methods_work_inside_a_runtime() {
    let dir = TempDir::new("embedded");
    let member = Member::start(Config::for_tests(dir.path())).unwrap();
    member.ready().await.unwrap();
    put(&member);
    assert_eq!(tokio::spawn(member.stop()).await.unwrap(), StopReason::Requested);

    let member = start(Config::for_tests(dir.path()));
    // More calls than tokio allows a task between two yields.
    (0..1000).try_for_each(|_| member.blocking_ready(TIMEOUT)).unwrap();
    assert!(has_key(&member));
    assert_eq!(member.blocking_stop(), StopReason::Requested);
}

#[test]
fn a_cluster_on_free_ports_replicates_and_a_removed_member_says_so() {
    let dir = TempDir::new("embedded");
    let config = |name| Config::for_tests(dir.join(name)).name(name);
    let configs = ["a", "b", "c"].map(|name| config(name).option("strict-reconfig-check", "false"));
    let mut members = Member::start_cluster(configs).unwrap();
    members.iter().try_for_each(|member| member.blocking_ready(TIMEOUT)).unwrap();
    put(&members[0]);
    assert!(members.iter().all(has_key));

    let removed = members.remove(2);
    let id = &call(&removed, "maintenance/status", "{}")["header"]["member_id"];
    wait_until("the removed member stops", || {
        let body = format!(r#"{{"ID":{id}}}"#);
        http(&members[0].client_urls()[0], "POST /v3/cluster/member/remove", &body);
        removed.blocking_stopped(Duration::from_secs(1)).is_some()
    });
    assert_eq!(removed.blocking_ready(TIMEOUT), Err(Error::Removed));
    assert_eq!(removed.blocking_stop(), StopReason::Removed);
    put(&members[1]);

    let error = Member::start_cluster(["c", "d"].map(config)).unwrap_err();
    assert!(matches!(error, Error::Bootstrap(text) if text.contains("has the data of a member")));
    assert!(matches!(Member::start_cluster(["d", "d"].map(config)), Err(Error::Config(_))));
    let one_directory = [config("d"), config("d").name("e")];
    assert!(matches!(Member::start_cluster(one_directory), Err(Error::Config(_))));
}

#[test]
fn a_restarted_member_waits_for_a_quorum_and_can_be_stopped_meanwhile() {
    let dir = TempDir::new("embedded");
    let members = Member::start_cluster(["a", "b"].map(|name| restartable(&dir, name))).unwrap();
    put(&members[0]);
    let (a, b) = (members[0].config(), members[1].config());
    drop(members);

    let alone = Member::start(a.clone()).unwrap();
    assert_eq!(alone.blocking_ready(Duration::from_millis(200)), Err(Error::Timeout));
    assert_eq!(alone.blocking_stop(), StopReason::Requested);

    let _a = Member::start(a).unwrap();
    assert!(has_key(&start(b)));
}

#[test]
fn a_member_can_be_stopped_while_its_discovery_service_is_silent() {
    let (dir, silent) = (TempDir::new("embedded"), TcpListener::bind("127.0.0.1:0").unwrap());
    let config = Config::for_tests(dir.path())
        .option("discovery-endpoints", silent.local_addr().unwrap().to_string())
        .option("discovery-token", "token");
    let member = Member::start(config).unwrap();
    let _connection = silent.accept().unwrap();
    assert_eq!(member.blocking_stop(), StopReason::Requested);
}

#[test]
fn dropping_a_member_waits_for_no_client() {
    let dir = TempDir::new("embedded");
    // `stop` would wait for 105 seconds.
    let config = Config::for_tests(dir.path()).election_timeout(Duration::from_secs(50));
    let member = start(config.option("listen-client-http-urls", FREE_PORT));
    let url = &member.client_http_urls()[0];
    let _silent = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
    assert!(http(url, "GET /version", "").contains("etcdserver"));
    let dropping = std::thread::spawn(move || drop(member));
    wait_until("the member stops", || dropping.is_finished());
}

#[test]
fn each_member_has_its_own_metrics() {
    let dir = TempDir::new("embedded");
    let config = |name| Config::for_tests(dir.join(name)).option("listen-metrics-urls", FREE_PORT);
    let [busy, idle] = ["busy", "idle"].map(|name| start(config(name)));
    put(&busy);
    for (member, puts) in [(busy, " 1"), (idle, " 0")] {
        let metrics = http(&member.metrics_urls()[0], "GET /metrics", "");
        let lines = |start: &'static str| metrics.lines().filter(move |it| it.starts_with(start));
        assert_eq!(lines("etcd_server_id{").count(), 1);
        for name in ["etcd_mvcc_put_total", "grpc_server_started_total{grpc_method=\"Put\""] {
            assert!(lines(name).next().unwrap().ends_with(puts), "{name} in {metrics}");
        }
    }
}

#[test]
fn failures_have_a_kind_and_leave_other_members_alone() {
    let dir = TempDir::new("embedded");
    let running = start(Config::for_tests(dir.join("running")));
    let config = || Config::for_tests(dir.join("other"));

    let wrong = config().option("snapshot-cuont", "1").option("max-wals", "many");
    let Error::Config(text) = failure(wrong) else { panic!("not an error of the options") };
    assert!(text.contains("snapshot-count") && text.contains("\"many\""), "{text}");
    assert!(matches!(failure(config().election_timeout(Duration::ZERO)), Error::Config(_)));
    for flag in ["--help", "--version", "--nonsense", "word", "--config-file=/dev/null/missing"] {
        assert!(matches!(Config::from_flags([flag]), Err(Error::Config(_))), "{flag}");
    }
    assert!(matches!(failure(config().client_urls(running.client_urls())), Error::Listen(_)));
    let stranger = config().initial_cluster([("stranger", FREE_PORT)]);
    assert!(matches!(failure(stranger), Error::Bootstrap(_)));
    assert!(matches!(failure(config().data_dir(dir.join("running"))), Error::Storage(_)));
    put(&running);
}

/// Returns the threads, descriptors, inotify watches and handled signals of this process.
fn resources() -> BTreeSet<String> {
    let entries = |path| fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let threads = entries("/proc/self/task").map(|path| path.display().to_string());
    let mut all: BTreeSet<_> = threads.collect();
    let files = entries("/proc/self/fd").filter_map(|path| path.read_link().ok());
    all.extend(files.map(|file| file.display().to_string()));
    all.insert(format!("{} descriptors", entries("/proc/self/fd").count()));
    for path in entries("/proc/self/fdinfo").chain(["/proc/self/status".into()]) {
        let text = fs::read_to_string(path).unwrap_or_default();
        let is_wanted = |line: &&str| line.starts_with("inotify") || line.starts_with("SigCgt");
        all.extend(text.lines().filter(is_wanted).map(str::to_owned));
    }
    all
}

#[test]
fn a_hundred_starts_and_stops_leave_nothing_behind() {
    // Other tests in this process would be counted.
    if std::env::var_os("INNER_RUN").is_none() {
        let mut alone = Command::new(std::env::current_exe().unwrap());
        let output = alone.arg("a_hundred_starts").env("INNER_RUN", "1").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        return assert!(text.contains("ok. 1 passed"), "{text}");
    }
    let signals = |all: &BTreeSet<String>| all.iter().find(|it| it.starts_with("SigCgt")).cloned();
    let (dir, at_first) = (TempDir::new("embedded"), resources());
    let config = |number: usize| restartable(&dir, &number.to_string()).enable_v2(true);
    let configs: Vec<_> = (0..10).map(config).collect();
    // The first member creates descriptors that all share: inotify's, and tokio's for signals.
    drop(start(configs[0].clone()));
    let threads = |all: &BTreeSet<String>| all.iter().filter(|it| it.contains("/task/")).count();
    wait_until("the threads end", || threads(&resources()) == threads(&at_first));
    let before = resources();
    assert_eq!(signals(&before), signals(&at_first));

    for round in 0..100 {
        let config = configs[round / 10].clone();
        match round % 10 {
            0 => drop(Member::start(config).unwrap()),
            // This fails after the files are opened.
            1 => drop(failure(config.option("audit-log", "/dev/null/log"))),
            _ => {
                let member = start(config);
                let request = r#"{"create_request":{"key":"aw=="}}"#;
                let mut watch = send(&member.client_urls()[0], "POST /v3/watch", request);
                watch.read_exact(&mut [0]).unwrap();
                put(&member);
                assert_eq!(member.blocking_stop(), StopReason::Requested);
            }
        }
    }
    // Linux lists a thread for a moment after it has been joined.
    wait_until("the threads end", || threads(&resources()) == threads(&before));
    assert_eq!(resources(), before);
    assert!(!tracing::dispatcher::has_been_set());
}
