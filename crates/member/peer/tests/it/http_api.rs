//! Responses of the peer URLs, byte for byte where etcd's members depend on it.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;

use pintle_node::Node;
use pintle_proto::Message as _;
use pintle_proto::raftpb;
use tokio::time::Instant;

use crate::member::{Member, SHORT_TIMEOUT, Settings, TEST_TIMEOUT, wait_until};

/// A parsed response.
#[derive(Debug)]
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    head: String,
    pub(crate) body: String,
}

impl HttpResponse {
    fn header(&self, name: &str) -> Option<&str> {
        let lines = self.head.lines().filter_map(|line| line.split_once(": "));
        let mut matching = lines.filter(|(header, _)| header.eq_ignore_ascii_case(name));
        matching.next().map(|(_, value)| value)
    }
}

fn connect(member: &Member) -> TcpStream {
    let stream = TcpStream::connect(member.address()).expect("the member is listening");
    stream.set_read_timeout(Some(TEST_TIMEOUT)).expect("the timeout can be set");
    stream
}

/// Sends a request and returns the response. The member closes the connection.
pub(crate) fn send_request(
    member: &Member,
    request: &str,
    headers: &[(&str, String)],
    body: &[u8],
) -> HttpResponse {
    let mut stream = connect(member);
    let mut head = format!("{request} HTTP/1.1\r\nHost: m\r\nConnection: close\r\n");
    for (name, value) in headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    head.push_str(&format!("Content-Length: {}\r\n\r\n", body.len()));
    stream.write_all(head.as_bytes()).expect("the write succeeds");
    // The member may refuse the request and close the connection before it has read the body.
    let _ = stream.write_all(body);
    let mut response = Vec::new();
    if let Err(error) = stream.read_to_end(&mut response) {
        // With a part of the body unread, a reset follows the response.
        assert_eq!(error.kind(), ErrorKind::ConnectionReset, "{request}");
    }
    parse_response(&response)
}

fn parse_response(response: &[u8]) -> HttpResponse {
    let text = String::from_utf8_lossy(response);
    let (head, body) = text.split_once("\r\n\r\n").expect("the response has a header");
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    HttpResponse {
        status: status.expect("the response has a status"),
        head: head.to_owned(),
        body: body.to_owned(),
    }
}

pub(crate) const OTHER_MEMBER_ID: u64 = 0xabc;

/// Returns the headers that a member of the same cluster sends.
pub(crate) fn peer_headers(node: &Node) -> Vec<(&'static str, String)> {
    vec![
        ("X-Server-From", format!("{OTHER_MEMBER_ID:x}")),
        ("X-Server-Version", "3.7.1".to_owned()),
        ("X-Min-Cluster-Version", "3.0.0".to_owned()),
        ("X-Etcd-Cluster-ID", format!("{:x}", node.cluster_id())),
        ("X-Raft-To", format!("{:x}", node.member_id())),
    ]
}

fn with_header(
    headers: &[(&'static str, String)],
    name: &str,
    value: Option<&str>,
) -> Vec<(&'static str, String)> {
    let kept = headers.iter().filter_map(|(header, old_value)| match value {
        _ if *header != name => Some((*header, old_value.clone())),
        Some(value) => Some((*header, value.to_owned())),
        None => None,
    });
    kept.collect()
}

fn message(message_type: raftpb::MessageType, to: u64) -> raftpb::Message {
    raftpb::Message {
        r#type: Some(message_type as i32),
        to: Some(to),
        from: Some(OTHER_MEMBER_ID),
        term: Some(1),
        ..Default::default()
    }
}

#[test]
fn responses_are_those_of_etcd() {
    let member = Member::start_single(Settings::default());
    let (id, cluster) = (member.node().member_id(), member.node().cluster_id());
    let cluster = format!("{cluster:x}");
    let url = &member.url;
    let members = format!(
        "[{{\"id\":{id},\"peerURLs\":[\"{url}\"],\"name\":\"m0\",\
         \"clientURLs\":[\"http://127.0.0.1:2379\"]}}]\n"
    );
    let json = "application/json";
    let versions = r#"{"etcdserver":"3.7.1","etcdcluster":"3.7.0","storage":"3.7.0"}"#;
    let plain = "text/plain; charset=utf-8";
    let table = [
        ("GET /members", "", 200, members.as_str(), Some(json), true),
        ("GET /version", "", 200, versions, Some(json), false),
        ("GET /downgrade/enabled", "", 200, "false", Some("text/plain"), true),
        ("POST /members", "", 405, "Method Not Allowed\n", Some(plain), false),
        ("GET /raft", "", 405, "Method Not Allowed\n", Some(plain), false),
        ("POST /raft/stream/message/1", "", 405, "Method Not Allowed\n", Some(plain), false),
        ("GET /", "", 404, "404 page not found\n", Some(plain), false),
        ("GET /raft/what", "", 404, "404 page not found\n", Some(plain), false),
        ("GET /members/hashkv", "no", 400, "error unmarshalling request\n", Some(plain), true),
        (
            "GET /members/hashkv",
            r#"{"revision":5}"#,
            400,
            "mvcc: required revision is a future revision\n",
            Some(plain),
            true,
        ),
        ("POST /members/promote/x", "", 404, "member x not found in cluster\n", Some(plain), true),
        ("POST /members/promote/5", "", 404, "membership: ID not found\n", Some(plain), true),
        ("POST /leases", "\u{8}\u{5}", 404, "lease not found\n", Some(plain), false),
        ("POST /leases", "\u{8}", 400, "error unmarshalling request\n", Some(plain), false),
        ("POST /leases/internal", "\n\u{2}\u{8}\u{5}", 404, "lease not found\n", None, false),
        ("POST /leases/internal", "", 400, "error unmarshalling request\n", None, false),
    ];
    for (request, body, status, text, content_type, has_cluster_id) in table {
        let response = send_request(&member, request, &[], body.as_bytes());
        assert_eq!((response.status, response.body.as_str()), (status, text), "{request}");
        if let Some(content_type) = content_type {
            assert_eq!(response.header("content-type"), Some(content_type), "{request}");
        }
        let cluster_id = response.header("x-etcd-cluster-id");
        assert_eq!(cluster_id, has_cluster_id.then_some(cluster.as_str()), "{request}");
    }
    let allow = send_request(&member, "PUT /raft/snapshot", &[], b"");
    assert_eq!((allow.status, allow.header("allow")), (405, Some("POST")));
    let large = send_request(&member, "POST /leases", &[], &vec![0; 70_000]);
    assert_eq!((large.status, large.body.as_str()), (413, "request body too large\n"));
    let other = [("X-Etcd-Cluster-ID", "1".to_owned())];
    let refused = send_request(&member, "GET /members/hashkv", &other, b"{}");
    assert_eq!((refused.status, refused.body.as_str()), (412, "cluster ID mismatch\n"));
    let hash = send_request(&member, "GET /members/hashkv", &[], b"{}").body;
    assert!(hash.starts_with(r#"{"header":{"revision":1},"hash":"#), "{hash}");
    assert!(hash.ends_with(r#","compact_revision":-1,"hash_revision":1}"#), "{hash}");
    let probed = send_request(&member, "GET /raft/probing", &[], b"").body;
    assert!(probed.starts_with(r#"{"OK":true,"Now":"20"#), "{probed}");
    assert!(probed.ends_with("Z\"}\n"), "{probed}");
}

#[test]
fn unknown_senders_are_refused_without_a_status_that_stops_them() {
    let member = Member::start_single(Settings::default());
    let node = member.node();
    let (valid_headers, member_id) = (peer_headers(node), node.member_id());
    let heartbeat = message(raftpb::MessageType::MsgHeartbeat, member_id).encode_to_vec();
    let misdirected = message(raftpb::MessageType::MsgHeartbeat, 5).encode_to_vec();
    let stream = "GET /raft/stream/message/abc";
    let version_error = "incompatible version\n";
    let cluster_error = "cluster ID mismatch\n";
    let old_version = with_header(&valid_headers, "X-Server-Version", Some("2.3.8"));
    let without_version = with_header(&valid_headers, "X-Server-Version", None);
    let malformed_version = with_header(&valid_headers, "X-Server-Version", Some("new"));
    let newer_min_version = with_header(&valid_headers, "X-Min-Cluster-Version", Some("3.8.0"));
    let other_cluster = with_header(&valid_headers, "X-Etcd-Cluster-ID", Some("1"));
    let without_cluster = with_header(&valid_headers, "X-Etcd-Cluster-ID", None);
    for (headers, text) in [
        (&old_version, version_error),
        (&without_version, version_error),
        (&malformed_version, version_error),
        (&newer_min_version, version_error),
        (&other_cluster, cluster_error),
        (&without_cluster, cluster_error),
    ] {
        for request in [stream, "POST /raft", "POST /raft/snapshot"] {
            let response = send_request(&member, request, headers, b"");
            assert_eq!((response.status, response.body.as_str()), (412, text), "{request}");
        }
    }
    let misdirected_headers = with_header(&valid_headers, "X-Raft-To", Some("5"));
    let table = [
        (stream, &valid_headers, &b""[..], 404, "error sender not found\n"),
        ("GET /raft/stream/message/xyz", &valid_headers, b"", 404, "invalid from\n"),
        ("GET /raft/stream/other/abc", &valid_headers, b"", 404, "invalid path\n"),
        (stream, &misdirected_headers, b"", 404, "error sender not found\n"),
        ("POST /raft", &valid_headers, b"\xff\xff", 400, "error unmarshalling raft message\n"),
        ("POST /raft", &valid_headers, &misdirected, 412, "to field mismatch\n"),
        ("POST /raft", &valid_headers, &heartbeat, 204, ""),
    ];
    for (request, headers, body, status, text) in table {
        let response = send_request(&member, request, headers, body);
        assert_eq!((response.status, response.body.as_str()), (status, text), "{request}");
        let has_version = response.header("x-server-version") == Some("3.7.1");
        assert_eq!(has_version, request.contains("stream"), "{request}");
    }
    assert!(node.status().is_leader(), "the member is still the leader");
}

/// Returns the body of a snapshot request: the raft message and `body` in place of the db file.
fn snapshot_body(to: u64, body: &[u8]) -> Vec<u8> {
    let metadata =
        raftpb::SnapshotMetadata { index: Some(1000), term: Some(9), ..Default::default() };
    let snapshot = raftpb::Snapshot { metadata: Some(metadata), ..Default::default() };
    let mut message = message(raftpb::MessageType::MsgSnap, to);
    message.snapshot = Some(snapshot);
    let message = message.encode_to_vec();
    [&(message.len() as u64).to_be_bytes()[..], &message, body].concat()
}

fn received_files(member: &Member) -> Vec<String> {
    let names =
        std::fs::read_dir(member.directory.join("member/snap")).expect("the directory exists");
    let names = names.map(|entry| entry.expect("the read succeeds").file_name());
    let names = names.map(|name| name.to_string_lossy().into_owned());
    names.filter(|name| name.ends_with(".snap.db")).collect()
}

#[test]
fn incomplete_and_invalid_snapshots_leave_no_files() {
    let member = Member::start_single(Settings::default());
    member.put("k", "v").expect("the member is the leader");
    let node = member.node();
    let valid_headers = peer_headers(node);
    let valid_body = snapshot_body(node.member_id(), &[7; 100_000]);
    let request = "POST /raft/snapshot";
    let head = |headers: &[(&str, String)], length: &str| {
        let headers: Vec<_> = headers.iter().map(|(k, v)| format!("{k}: {v}\r\n")).collect();
        format!("{request} HTTP/1.1\r\nHost: m\r\n{}{length}\r\n\r\n", headers.concat())
    };
    // The body is shorter than its length says, or ends in the middle of a chunk.
    for length in ["Content-Length: 200000", "Transfer-Encoding: chunked"] {
        let mut stream = connect(&member);
        stream.write_all(head(&valid_headers, length).as_bytes()).expect("the write succeeds");
        if length.starts_with('T') {
            stream.write_all(b"30000\r\n").expect("the write succeeds");
        }
        stream.write_all(&valid_body).expect("the write succeeds");
        wait_until("the received file", || !received_files(&member).is_empty());
        drop(stream);
        wait_until("the removal of the file", || received_files(&member).is_empty());
    }
    let not_a_db = send_request(&member, request, &valid_headers, &valid_body);
    assert_eq!(not_a_db.status, 500, "{not_a_db:?}");
    let table = [
        (snapshot_body(5, b""), 412),
        (valid_body[..20].to_vec(), 400),
        ([&[0xff; 8][..], &valid_body[8..]].concat(), 400),
        ([&2_u64.to_be_bytes()[..], &[0xff, 0xff]].concat(), 400),
        (
            {
                let message = message(raftpb::MessageType::MsgApp, node.member_id());
                let message = message.encode_to_vec();
                [&(message.len() as u64).to_be_bytes()[..], &message].concat()
            },
            400,
        ),
    ];
    for (body, status) in table {
        let response = send_request(&member, request, &valid_headers, &body);
        assert_eq!(response.status, status, "{response:?}");
    }
    assert!(received_files(&member).is_empty());
    assert!(member.has_key("k") && node.status().is_leader());
}

#[test]
fn a_connection_without_a_request_is_closed_after_the_read_timeout() {
    let member = Member::start_single(Settings::with_short_timeout());
    let started = Instant::now();
    assert_eq!(connect(&member).read(&mut [0]).expect("the connection is closed"), 0);
    assert!(started.elapsed() >= SHORT_TIMEOUT, "{:?}", started.elapsed());
}

#[test]
fn an_incomplete_request_fails_after_the_read_timeout() {
    let member = Member::start_single(Settings::with_short_timeout());
    let valid_headers = peer_headers(member.node());
    let mut incomplete = connect(&member);
    let headers: Vec<_> = valid_headers.iter().map(|(k, v)| format!("{k}: {v}\r\n")).collect();
    let request = format!(
        "POST /raft HTTP/1.1\r\nHost: m\r\n{}Content-Length: 100\r\n\r\nhalf",
        headers.concat()
    );
    let started = Instant::now();
    incomplete.write_all(request.as_bytes()).expect("the write succeeds");
    let mut response = Vec::new();
    incomplete.read_to_end(&mut response).expect("the connection is closed");
    assert_eq!(parse_response(&response).body, "error reading raft message\n");
    assert!(started.elapsed() >= SHORT_TIMEOUT, "{:?}", started.elapsed());
}
