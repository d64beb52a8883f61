//! Streaming calls over HTTP/1.1: the lines of the response, and clients that disconnect.

use std::io::{BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};

use pintle_e2e::Server;
use serde_json::{Value, json};

use super::GatewayMember;
use super::http::{self, HttpRequest};
use crate::comparison::side_by_side;

const WATCH: &str = "/v3/watch";
const KEEP_ALIVE: &str = "/v3/lease/keepalive";

/// A streaming response, read line by line.
pub(crate) struct Stream {
    stream: BufReader<TcpStream>,
    status: u16,
    unread: Vec<u8>,
    is_chunked: bool,
}

impl Stream {
    fn start(server: &GatewayMember, post: &HttpRequest) -> Self {
        Self::open(server.member.address(), post)
    }

    pub(crate) fn open(to: SocketAddr, post: &HttpRequest) -> Self {
        let mut stream = http::connect(to);
        stream.get_mut().write_all(&[post.head().as_bytes(), &post.body].concat()).unwrap();
        Self::from_response(stream)
    }

    fn from_response(mut stream: BufReader<TcpStream>) -> Self {
        let (reply, _) = http::read_head(&mut stream).expect("the response has a head");
        let is_chunked = reply.header("transfer-encoding") == Some("chunked");
        let unread = match is_chunked {
            true => Vec::new(),
            false => http::read_body(&mut stream, &reply, false).expect("the body is complete"),
        };
        Self { stream, status: reply.status, unread, is_chunked }
    }

    /// Returns the next line, or `None` at the end.
    pub(crate) fn line(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.unread.drain(..=end).collect();
                let mut line: Value = serde_json::from_slice(&line).expect("a line is JSON");
                http::normalize(&mut line);
                return Some(line);
            }
            if !self.is_chunked {
                return None;
            }
            self.unread.extend(http::read_chunk(&mut self.stream)?);
        }
    }

    fn lines(&mut self, count: usize) -> Vec<Value> {
        (0..count).map(|_| self.line().expect("the stream has another line")).collect()
    }
}

/// Runs the function on pintle and on etcd. Returns both results, pintle's first.
fn on_both_servers<T: Send>(ask: impl Fn(&mut GatewayMember) -> T + Sync) -> [T; 2] {
    let (pintle, etcd) = Server::pintle_and_etcd();
    side_by_side([&pintle, &etcd], |server| {
        let mut server = GatewayMember::start(server);
        for number in 0..3 {
            let body = format!(r#"{{"key":"YQ==","value":"{number}AA=","prev_kv":true}}"#);
            assert_eq!(server.post("/v3/kv/put", &body).status, 200);
        }
        ask(&mut server)
    })
}

#[test]
#[ignore = "needs etcd"]
fn watch_lines_are_the_same() {
    let [ours, theirs] = on_both_servers(|server| {
        let mut all = Vec::new();
        let mut collect = |mut stream: Stream, count| {
            all.push(json!(stream.status));
            all.extend(stream.lines(count));
            stream
        };
        let old = r#"{"create_request":{"key":"YQ==","start_revision":"2","prev_kv":true}}"#;
        let watch = collect(Stream::start(server, &HttpRequest::new(WATCH, old)), 2);
        server.post("/v3/kv/put", r#"{"key":"YQ==","value":"bmV3"}"#);
        server.post("/v3/kv/deleterange", r#"{"key":"YQ=="}"#);
        collect(watch, 2);
        let two = " {\"createRequest\":{\"key\":\"Yg==\",\"watchId\":7}}\n{\"create_request\":\
                   {\"key\":\"\",\"range_end\":\"AA==\",\"filters\":[\"NOPUT\",1]}} {nonsense";
        collect(Stream::start(server, &HttpRequest::new(WATCH, two)), 2);
        server.post("/v3/kv/compaction", r#"{"revision":"3","physical":true}"#);
        let compacted = r#"{"create_request":{"key":"YQ==","start_revision":1}}"#;
        collect(Stream::start(server, &HttpRequest::new(WATCH, compacted)), 2);
        let late = HttpRequest::new(WATCH, old.replace('2', "900")).header("Grpc-Timeout", "3S");
        collect(Stream::start(server, &late), 2);
        all
    });
    assert_eq!(ours.len(), theirs.len());
    let last = ours.len() - 1;
    for (ours, theirs) in ours.iter().zip(&theirs).take(last) {
        assert_eq!(ours, theirs);
    }
    // In etcd, either the gateway or the gRPC server notices the deadline first, and their messages
    // differ.
    assert_eq!(ours[last]["error"]["code"], theirs[last]["error"]["code"]);
    assert_eq!(ours[last]["error"]["message"], "context deadline exceeded");
}

#[test]
#[ignore = "needs etcd"]
fn keepalive_and_snapshot_errors_are_the_same() {
    let [ours, theirs] = on_both_servers(|server| {
        server.post("/v3/lease/grant", r#"{"ID":"77","TTL":"5000"}"#);
        let posts = [
            HttpRequest::new(KEEP_ALIVE, r#"{"ID":"77"}{"ID":78} {"ID":"77"}"#),
            HttpRequest::new(KEEP_ALIVE, ""),
            HttpRequest::new(KEEP_ALIVE, "{nonsense"),
            HttpRequest::new(KEEP_ALIVE, r#"{"ID":"nonsense"}"#),
            HttpRequest::new(KEEP_ALIVE, r#"{"ID":"77"} nonsense {"ID":"77"}"#),
            HttpRequest::new(KEEP_ALIVE, r#"{"ID":"77"}"#)
                .header("Grpc-Metadata-hasleader", "true"),
            HttpRequest::new(KEEP_ALIVE, r#"{"ID":"77"}"#).header("Grpc-Timeout", "x"),
            HttpRequest::new("/v3/maintenance/snapshot", "{nonsense"),
            HttpRequest::new("/v3/maintenance/snapshot", "[]"),
        ];
        posts.map(|post| server.send(&post).normalized())
    });
    assert_eq!(ours, theirs);
}

#[test]
#[ignore = "needs etcd"]
fn a_snapshot_is_complete() {
    let [ours, theirs] = on_both_servers(|server| {
        server.member.wait_for_storage_version().unwrap();
        let reply = server.post("/v3/maintenance/snapshot", "{}");
        let lines: Vec<Value> =
            reply.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let bytes = |line: &Value| {
            let mut bytes = Vec::new();
            let blob = line["result"]["blob"].as_str().expect("the chunk has a blob");
            let standard = pintle_proto::json::Alphabet::Standard;
            pintle_proto::json::decode_base64(blob.as_bytes(), standard, true, &mut bytes).unwrap();
            bytes
        };
        let (hash, blobs) = lines.split_last().expect("the snapshot has chunks");
        let whole: Vec<u8> = blobs.iter().flat_map(bytes).collect();
        assert!(whole.len().is_multiple_of(4096) && whole.len() >= 16384, "{}", whole.len());
        assert_eq!(bytes(hash).len(), 32);
        (whole[..40].to_vec(), hash["result"]["version"].clone())
    });
    // Magic number, version and page size of a db file.
    assert_eq!(ours.0[16..24], theirs.0[16..24]);
    assert_eq!(ours.1, theirs.1);
}

#[test]
fn a_request_body_may_continue_during_the_response() {
    let pintle = Server::pintle();
    let server = GatewayMember::start(&pintle);
    let mut stream = http::connect(server.member.address());
    let head = "POST /v3/watch HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n";
    stream.get_mut().write_all(head.as_bytes()).unwrap();
    let send_chunk = |stream: &mut BufReader<TcpStream>, text: &str| {
        let chunk = format!("{:x}\r\n{text}\r\n", text.len());
        stream.get_mut().write_all(chunk.as_bytes()).unwrap();
    };
    send_chunk(&mut stream, r#"{"create_request":{"key":"YQ=="}}"#);
    let mut stream = Stream::from_response(stream);
    assert_eq!(stream.line().unwrap()["result"]["created"], true);
    for part in [r#"{"create_re"#, r#"quest":{"key":"Yg==","watch_id":"9"}}"#] {
        send_chunk(&mut stream.stream, part);
    }
    assert_eq!(stream.line().unwrap()["result"]["watch_id"], "9");
    send_chunk(&mut stream.stream, r#"{"cancel_request":{"watch_id":9}}"#);
    assert_eq!(stream.line().unwrap()["result"]["canceled"], true);
    stream.stream.get_mut().write_all(b"0\r\n\r\n").unwrap();
    // The client has closed its side, but the watch continues.
    let mut other = http::Connection::new(server.member.address());
    other.send(&HttpRequest::new("/v3/kv/put", r#"{"key":"YQ=="}"#));
    assert_eq!(stream.line().unwrap()["result"]["events"][0]["kv"]["key"], "YQ==");
}

#[test]
fn watchers_of_disconnected_clients_are_removed() {
    let pintle = Server::pintle();
    let mut server = GatewayMember::start(&pintle);
    let body = r#"{"create_request":{"key":"YQ=="}}"#;
    let post = HttpRequest::new(WATCH, body);
    let mut streams: Vec<_> = (0..20).map(|_| Stream::start(&server, &post)).collect();
    streams.iter_mut().for_each(|stream| drop(stream.lines(1)));
    assert_eq!(watchers(&server), 20);
    // Half of the clients only close their sending side.
    for stream in &streams[..10] {
        stream.stream.get_ref().shutdown(std::net::Shutdown::Write).unwrap();
    }
    streams.truncate(10);
    let are_removed = || (watchers(&server) == 0).then_some(());
    assert!(
        pintle_e2e::wait_until(http::TIMEOUT, are_removed).is_some(),
        "{} watchers are left",
        watchers(&server)
    );
    assert_eq!(server.post("/v3/kv/put", r#"{"key":"YQ=="}"#).status, 200);
}

fn watchers(server: &GatewayMember) -> u64 {
    let (_, metrics) = server.member.get("/metrics").unwrap();
    let line = metrics.lines().find(|line| line.starts_with("etcd_debugging_mvcc_watcher_total"));
    let count = line
        .and_then(|line| line.rsplit_once(' '))
        .expect("the metrics have the number of watchers")
        .1;
    count.parse::<f64>().unwrap() as u64
}

#[test]
fn a_stopping_member_ends_streams_with_an_error() {
    let pintle = Server::pintle();
    let mut server = GatewayMember::start(&pintle);
    let post = HttpRequest::new(WATCH, r#"{"create_request":{"key":"YQ=="}}"#);
    let mut stream = Stream::start(&server, &post);
    stream.lines(1);
    server.member.stop().unwrap();
    let last = stream.line().expect("the stream ends with an error");
    assert_eq!(last["error"]["message"], "etcdserver: server stopped");
    assert_eq!(stream.line(), None);
}
