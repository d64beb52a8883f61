//! Large and malformed requests, and many waiting clients.

use std::io::{BufReader, Write as _};
use std::net::TcpStream;

use pintle_e2e::{Member, Server, TempDir};
use pintle_v2store::{MAX_FORM_LEN, MAX_PATH_DEPTH};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::differential::replies::without_times;
use super::server::{FLAGS, TIMEOUT, V2Cluster, get, start_both};
use crate::gateway::http::{self, Connection, HttpRequest, Reply};

/// Clients that wait for one key. Each needs a file descriptor here and in the server.
const WAITING_CLIENTS: usize = 10_000;
/// etcd 3.4 needs 30 KiB.
const MAX_BYTES_PER_CLIENT: u64 = 40 << 10;

fn write(method: &str, path: &str, form: impl Into<Vec<u8>>) -> HttpRequest {
    let request = HttpRequest::new(format!("/v2/keys{path}"), form).method(method);
    request.header("Content-Type", "application/x-www-form-urlencoded")
}

fn put(path: &str, form: impl Into<Vec<u8>>) -> HttpRequest {
    write("PUT", path, form)
}

/// Sends a request and returns the connection after the head of the response.
fn open(member: &Member, request: &HttpRequest) -> BufReader<TcpStream> {
    let mut stream = http::connect(member.address());
    stream.get_mut().write_all(request.head().as_bytes()).unwrap();
    stream
}

fn read_ok(stream: &mut BufReader<TcpStream>) {
    let (head, _) = http::read_head(stream).expect("there is a response");
    assert_eq!(head.status, 200, "{head:?}");
}

/// Returns the memory of a member without mapped files, in bytes.
fn memory(member: &Member) -> u64 {
    let pid = member.pid().expect("the member runs");
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    let kilobytes = line.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    kilobytes.expect("the status has the anonymous memory") * 1024
}

/// Status, index and body without times.
fn comparable(reply: &Reply) -> (u16, String, String) {
    let index = reply.header("x-etcd-index").unwrap_or_default().to_owned();
    (reply.status, index, without_times(&reply.text()).0)
}

/// Both servers, which must give the same replies.
struct Both {
    pintle: V2Cluster,
    etcd: V2Cluster,
}

impl Both {
    fn start() -> Self {
        let (pintle, etcd) = start_both(&Server::pintle(), &Server::etcd_3(4), 1);
        Self { pintle, etcd }
    }

    /// Sends a request to both, and returns the status of the equal replies.
    #[track_caller]
    fn send(&mut self, request: &HttpRequest) -> u16 {
        let (actual, expected) = (self.pintle.send(0, request), self.etcd.send(0, request));
        // The text of large requests and replies is too long for a message.
        let start = |text: &str| text.chars().take(400).collect::<String>();
        assert!(
            comparable(&actual) == comparable(&expected),
            "{}\n  etcd:   {} {}\n  pintle: {} {}",
            start(&format!("{request:?}")),
            expected.status,
            start(&expected.text()),
            actual.status,
            start(&actual.text()),
        );
        actual.status
    }

    /// Waits until a key has expired.
    fn wait_for_expiry(&mut self, path: &str) {
        for server in [&mut self.pintle, &mut self.etcd] {
            let read = get(&format!("/v2/keys{path}"));
            let has_expired = || (server.send(0, &read).status == 404).then_some(());
            pintle_e2e::wait_until(TIMEOUT, has_expired).expect("the key expires");
        }
    }
}

#[test]
#[ignore = "needs 12,000 file descriptors"]
fn ten_thousand_clients_wait_for_one_write() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    pintle_testkit::require("12,000 file descriptors", maximum.is_none_or(|it| it >= 12_000));
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("v2-limits");
    let member = Member::start(&pintle, temp_dir.path(), &FLAGS).unwrap();
    let mut writer = Connection::new(member.address());
    assert_eq!(writer.send(&put("/other", "value=1")).status, 201);
    let before = memory(&member);

    let wait = get("/v2/keys/key?wait=true");
    let mut clients = Vec::new();
    // A connection that does not fit into the backlog of the listener takes a second.
    for first in (0..WAITING_CLIENTS).step_by(100) {
        clients.extend((0..100).map(|_| open(&member, &wait)));
        clients[first..].iter_mut().for_each(read_ok);
    }
    let per_client = || memory(&member).saturating_sub(before) / WAITING_CLIENTS as u64;
    let waiting = per_client();

    let reply = writer.send(&put("/key", "value=1"));
    assert_eq!(reply.status, 201);
    for client in &mut clients {
        let event = http::read_chunk(client).expect("a client receives the event");
        assert_eq!(event, reply.body);
    }
    let woken = per_client();
    eprintln!("{waiting} bytes per waiting client, {woken} after the event");
    assert!(waiting.max(woken) < MAX_BYTES_PER_CLIENT, "{waiting}, {woken}");
}

#[test]
fn clients_that_stop_reading_a_stream_delay_nobody() {
    const CLIENTS: usize = 50;
    const WRITES: usize = 400;
    const VALUE_BYTES: usize = 50_000;
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("v2-limits");
    let member = Member::start(&pintle, temp_dir.path(), &FLAGS).unwrap();
    let mut writer = Connection::new(member.address());
    let value = "v".repeat(VALUE_BYTES);
    let mut write_all = || {
        for _ in 0..WRITES {
            assert!(writer.send(&put("/key", format!("value={value}"))).status < 300);
        }
    };
    // Log and history grow without clients, too.
    write_all();
    let before = memory(&member);
    let watch = get("/v2/keys/?wait=true&stream=true&recursive=true");
    let mut clients: Vec<_> = (0..CLIENTS).map(|_| open(&member, &watch)).collect();
    clients.iter_mut().for_each(read_ok);
    write_all();
    let growth = memory(&member).saturating_sub(before);
    eprintln!("{CLIENTS} clients that do not read: {} KiB", growth >> 10);
    // All events for all clients would take 1 GB.
    assert!(growth < 150 << 20, "memory has grown by {growth} bytes");

    for client in &mut clients {
        // The response ends after the events that the member has kept for the client.
        let mut body = Vec::new();
        while let Some(chunk) = http::read_chunk(client) {
            body.extend(chunk);
        }
        let text = String::from_utf8(body).unwrap();
        let indexes = text.lines().map(|line| {
            let event: serde_json::Value = serde_json::from_str(line).expect("events are complete");
            event["node"]["modifiedIndex"].as_u64().expect("an event has an index")
        });
        let indexes: Vec<u64> = indexes.collect();
        assert!((100..WRITES).contains(&indexes.len()), "{} events", indexes.len());
        assert!(indexes.windows(2).all(|pair| pair[0] + 1 == pair[1]), "{indexes:?}");
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_form_has_at_most_ten_megabytes() {
    let mut both = Both::start();
    let form = |len: usize| {
        let mut form = b"value=".to_vec();
        form.resize(len, b'v');
        form
    };
    assert_eq!(both.send(&put("/large", form(MAX_FORM_LEN))), 201);
    assert_eq!(both.send(&put("/large", form(MAX_FORM_LEN + 1))), 400);
    assert_eq!(both.send(&get("/v2/keys/large")), 200);
}

#[test]
#[ignore = "needs etcd"]
fn a_path_has_at_most_a_thousand_elements() {
    let mut both = Both::start();
    let deepest = "/a".repeat(MAX_PATH_DEPTH);
    assert_eq!(both.send(&put(&deepest, "value=1")), 201);
    assert_eq!(both.send(&get(&format!("/v2/keys{deepest}"))), 200);
    assert_eq!(both.send(&get("/v2/keys/?recursive=true")), 200);
    // etcd accepts more, until it can no longer load its snapshot.
    for request in [put(&format!("{deepest}/a"), "value=1"), write("POST", &deepest, "value=1")] {
        let reply = both.pintle.send(0, &request);
        assert_eq!(reply.status, 400);
        assert!(reply.text().contains("the path has 1001 elements"), "{}", reply.text());
    }
    assert_eq!(both.send(&write("DELETE", "/a?recursive=true", "")), 200);
}

#[test]
#[ignore = "needs etcd"]
fn unusual_ttls_and_conditions_get_the_replies_of_etcd() {
    let mut both = Both::start();
    for (ttl, status) in [("-1", 400), ("abc", 400), ("18446744073709551616", 400), ("", 201)] {
        assert_eq!(both.send(&put("/ttl", format!("value=1&ttl={ttl}"))), status, "{ttl}");
    }
    // 2^63 seconds overflow to 0.
    for ttl in ["0", "9223372036854775808"] {
        assert_eq!(both.send(&put("/short", format!("value=1&ttl={ttl}"))), 201, "{ttl}");
        both.wait_for_expiry("/short");
    }

    assert_eq!(both.send(&put("/file", "value=1")), 201);
    let index = both.pintle.index();
    for (value, index, status) in
        [("2", index + 1, 412), ("1", index + 1, 412), ("2", index, 412), ("1", index, 200)]
    {
        let form = format!("value=3&prevValue={value}&prevIndex={index}");
        assert_eq!(both.send(&put("/file", form)), status);
    }
    assert_eq!(both.send(&write("POST", "/file", "value=1")), 400);
}
