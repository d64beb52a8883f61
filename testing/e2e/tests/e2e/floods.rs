//! Floods of watches and of connections at a member that knows its memory limit.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use pintle_e2e::{Client, Member, TempDir, free_port, run, wait_until};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;

use crate::large_hosts::{SMALL_CONTAINER, on_large_host, status_field};
use crate::timing::TIMEOUT;
use crate::watch::{WatchStream, on_key};

const LIMIT_KIB: u64 = 64 << 10;

fn start_in_small_container(dir: &TempDir, flags: &[&str]) -> Member {
    let check = run(Command::new("unshare").args(["--mount", "true"]), "", dir.path());
    pintle_testkit::require("mount namespaces", check.is_ok_and(|output| output.code == 0));
    let server = on_large_host(dir.path(), SMALL_CONTAINER, &pintle_e2e::Server::pintle().path);
    Member::start(&server, dir.path(), flags).unwrap()
}

fn used_kib(member: &Member) -> u64 {
    status_field(member.pid().unwrap(), "RssAnon:").unwrap()
}

/// Creates watches until the member refuses one, or is beyond its limit. Returns the reason.
fn flood_with_watches(member: &Member) -> Option<String> {
    const BATCH: usize = 200;
    Client::connect(member).unwrap().block_on(async |grpc| {
        let mut stream = WatchStream::open(grpc).await;
        let mut keys = (0..).map(|number| format!("{number:01000}"));
        while used_kib(member) <= LIMIT_KIB {
            for key in keys.by_ref().take(BATCH) {
                stream.send(RequestUnion::CreateRequest(on_key(&key)));
            }
            for _ in 0..BATCH {
                let response = stream.next().await;
                if response.canceled {
                    assert!(used_kib(member) <= LIMIT_KIB);
                    return Some(response.cancel_reason);
                }
            }
        }
        None
    })
}

#[test]
#[ignore = "needs root and mount namespaces"]
fn watches_are_refused_before_the_memory_limit_until_their_client_leaves() {
    let dir = TempDir::new("floods");
    let member = start_in_small_container(&dir, &[]);
    let reason = flood_with_watches(&member).expect("a watch is refused");
    assert!(reason.contains("too many watches: this member is near its memory limit"), "{reason}");
    let has_no_watches = || member.get("/metrics").unwrap().1.contains("watch_weight 0\n");
    assert!(wait_until(TIMEOUT, || has_no_watches().then_some(())).is_some());
    Client::connect(&member).unwrap().block_on(async |grpc| {
        assert!(!WatchStream::open(grpc).await.create(on_key("later")).await.canceled);
    });
}

#[test]
#[ignore = "needs root and mount namespaces"]
fn an_explicit_limit_of_watches_replaces_that_of_the_memory() {
    let dir = TempDir::new("floods");
    assert_eq!(flood_with_watches(&start_in_small_container(&dir, &["--max-watches=0"])), None);
}

fn send_request(address: SocketAddr, path: &str) -> TcpStream {
    send_request_on(TcpStream::connect(address).unwrap(), path)
}

fn send_request_on(mut connection: TcpStream, path: &str) -> TcpStream {
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    connection.write_all(request.as_bytes()).unwrap();
    connection.set_read_timeout(Some(TIMEOUT)).unwrap();
    connection
}

fn assert_answered(mut connection: &TcpStream) {
    let mut start = [0; 12];
    connection.read_exact(&mut start).unwrap();
    assert_eq!(&start, b"HTTP/1.1 200");
}

#[test]
#[ignore = "needs root and mount namespaces"]
fn connections_wait_before_the_memory_limit_and_the_metrics_port_answers() {
    flood_with_connections(|address| send_request(address, "/version"));
}

#[test]
#[ignore = "needs root and mount namespaces"]
fn websockets_count_as_connections() {
    let opening = b"GET /v3/lease/keepalive HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\n\
        Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
        Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n\x81\x88\0\0\0\0{\"ID\":1}";
    flood_with_connections(|address| {
        let mut connection = TcpStream::connect(address).unwrap();
        connection.write_all(opening).unwrap();
        connection
    });
}

fn flood_with_connections(open: impl Fn(SocketAddr) -> TcpStream) {
    pintle_net::raise_descriptor_limit().unwrap();
    let dir = TempDir::new("floods");
    let metrics = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let member =
        start_in_small_container(&dir, &[&format!("--listen-metrics-urls=http://{metrics}")]);
    let (address, mut connections) = (member.address(), Vec::new());
    let waits = || member.log().contains("memory is near its limit");
    while !waits() {
        assert!(used_kib(&member) <= LIMIT_KIB, "with {} connections", connections.len());
        connections.extend((0..50).map(|_| open(address)));
        let last = connections.last().unwrap();
        last.set_nonblocking(true).unwrap();
        let is_decided = || last.peek(&mut [0]).is_ok() || waits();
        assert!(wait_until(TIMEOUT, || is_decided().then_some(())).is_some());
    }
    assert!(connections.len() > 500, "{}", connections.len());
    let waiting = send_request(address, "/version");
    assert_answered(&send_request(metrics, "/livez"));
    drop(connections);
    assert_answered(&waiting);
}

#[test]
#[ignore = "needs root and mount namespaces"]
fn connections_that_make_their_first_calls_later_count_from_the_start() {
    pintle_net::raise_descriptor_limit().unwrap();
    let dir = TempDir::new("floods");
    let member = start_in_small_container(&dir, &[]);
    let connect = |_| TcpStream::connect(member.address()).unwrap();
    let silent: Vec<_> = (0..3000).map(connect).collect();
    let waits = || member.log().contains("memory is near its limit").then_some(());
    assert!(wait_until(TIMEOUT, waits).is_some());
    let called: Vec<_> = silent.into_iter().map(|it| send_request_on(it, "/version")).collect();
    called[..500].iter().for_each(assert_answered);
    assert!(used_kib(&member) <= LIMIT_KIB);
}

#[test]
fn a_connection_is_closed_after_a_request_whose_head_has_enlarged_its_buffer() {
    let dir = TempDir::new("floods");
    let member = Member::start(&pintle_e2e::Server::pintle(), dir.path(), &[]).unwrap();
    let path = format!("/version?{}", "x".repeat(50_000));
    let mut response = String::new();
    send_request(member.address(), &path).read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}
