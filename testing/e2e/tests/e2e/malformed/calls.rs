//! gRPC calls with invalid headers, frames or messages.

use bytes::{BufMut as _, Bytes, BytesMut};
use h2::client::SendRequest;
use http::{HeaderMap, Request};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};
use tokio::net::TcpStream;

use super::{record_others_are_served, wait_for_later_answers};
use crate::comparison::{Session, compare_servers, compare_servers_except};

/// Number of later answers after which none is expected. A watch stream may wait for more input.
const LATER_ANSWERS: usize = 20;

const RANGE: &str = "/etcdserverpb.KV/Range";
const PUT: &str = "/etcdserverpb.KV/Put";
const TXN: &str = "/etcdserverpb.KV/Txn";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

/// Requests whose answers may differ from etcd's.
const HEADERS_DIFFERENT: [&str; 6] = [
    // etcd repeats the content subtype; pintle always answers `application/grpc`.
    "content-type application/grpc+proto",
    "content-type application/grpc;x",
    "content-type application/grpc+json",
    // pintle may answer before it checks the deadline.
    "timeout 1n",
    // RFC 9113 requires a reset.
    "te: gzip",
    // pintle does not read binary metadata.
    "some-bin: not base64!",
];

/// pintle reports a truncated message as an internal error, wherever it ends.
const FRAMES_DIFFERENT: [&str; 6] = [
    "KV/Range: an empty body",
    "KV/Range: only a prefix",
    "KV/Range: a truncated message",
    "a truncated prefix",
    "LeaseKeepAlive: bytes after the message",
    // etcd waits for a message, which cannot come.
    "END_STREAM on the headers",
];

const MESSAGES_DIFFERENT: [&str; 3] = [
    // Go treats a field with a wrong wire type as an unknown one.
    "the wrong wire type",
    // The answer to invalid UTF-8 may differ.
    "invalid UTF-8",
    // The decoders word their limits differently.
    "5000 nested txns",
];

async fn connect(session: &Session) -> SendRequest<Bytes> {
    let socket = TcpStream::connect(session.member.address()).await.unwrap();
    let (sender, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(async { connection.await.unwrap_or_default() });
    sender
}

fn post(path: &str) -> http::request::Builder {
    Request::post(format!("http://localhost{path}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
}

/// Returns a message with its gRPC prefix.
fn frame(flag: u8, content: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_u8(flag);
    frame.put_u32(u32::try_from(content.len()).unwrap());
    frame.put_slice(content);
    frame.freeze()
}

fn get_a() -> Vec<u8> {
    RangeRequest { key: "a".into(), ..RangeRequest::default() }.encode_to_vec()
}

/// Sends a request with or without a body, and records the response.
async fn record_response(
    session: &mut Session,
    what: &str,
    request: http::request::Builder,
    body: Option<Bytes>,
) {
    let mut sender = connect(session).await.ready().await.unwrap();
    let (reply, mut sending) =
        sender.send_request(request.body(()).unwrap(), body.is_none()).unwrap();
    if let Some(body) = body {
        // The server may have refused the request already.
        let _ = sending.send_data(body, true);
    }
    let text = tokio::select! {
        text = describe_response(reply) => text,
        () = wait_for_later_answers(&session.grpc, LATER_ANSWERS) => "no answer".to_owned(),
    };
    session.record(what, text);
}

/// Describes a response. Headers and trailers are merged, since servers may send the status in
/// either.
async fn describe_response(reply: h2::client::ResponseFuture) -> String {
    let reply = match reply.await {
        Ok(reply) => reply,
        Err(error) => return describe_error(&error),
    };
    let mut text = format!("HTTP {}", reply.status().as_u16());
    let mut headers = reply.headers().clone();
    let mut body = reply.into_body();
    let mut bytes = 0;
    while let Some(data) = body.data().await {
        match data {
            Ok(data) => {
                body.flow_control().release_capacity(data.len()).unwrap();
                bytes += data.len();
            }
            Err(error) => return format!("{text}, {}", describe_error(&error)),
        }
    }
    text.push_str(&format!(", {bytes} bytes"));
    match body.trailers().await {
        Ok(trailers) => headers.extend(trailers.unwrap_or_default()),
        Err(error) => return format!("{text}, {}", describe_error(&error)),
    }
    text + &describe_status(&headers)
}

fn describe_status(headers: &HeaderMap) -> String {
    let mut text = String::new();
    for name in ["content-type", "grpc-status", "grpc-message"] {
        let value = headers.get(name).map_or("", |value| value.to_str().unwrap_or("invalid UTF-8"));
        // The details of decoding errors may differ.
        let (value, _) = value.split_once("message:").unwrap_or((value, ""));
        let (value, _) = value.split_once("request:").unwrap_or((value, ""));
        if !value.is_empty() {
            text.push_str(&format!(", {name}: {value}"));
        }
    }
    text
}

fn describe_error(error: &h2::Error) -> String {
    match error.reason() {
        Some(reason) if error.is_reset() => format!("reset, {reason:?}"),
        Some(reason) => format!("connection ended, {reason:?}"),
        None => "connection ended".to_owned(),
    }
}

#[test]
#[ignore = "needs etcd"]
fn invalid_headers_get_the_same_answer() {
    compare_servers_except(&HEADERS_DIFFERENT, &[], async |session| {
        let whole = || Some(frame(0, &get_a()));
        for kind in [
            "application/grpc",
            "application/grpc+proto",
            "application/grpc;x",
            "application/grpc+json",
            "application/GRPC",
            "APPLICATION/GRPC",
            "application/grpcx",
            "application/json",
            "text/plain",
            "",
        ] {
            let request = Request::post(format!("http://localhost{RANGE}"))
                .header("content-type", kind)
                .header("te", "trailers");
            record_response(session, &format!("content-type {kind}"), request, whole()).await;
        }
        let bare = Request::post(format!("http://localhost{RANGE}"));
        record_response(session, "no content-type", bare, whole()).await;
        for method in ["GET", "PUT", "HEAD", "DELETE", "OPTIONS", "BREW"] {
            let request = post(RANGE).method(method);
            record_response(session, &format!("method {method}"), request, whole()).await;
        }
        for path in [
            "/",
            "/etcdserverpb.KV/",
            "/etcdserverpb.KV/range",
            "/etcdserverpb.KV/Range/",
            "/etcdserverpb.KV/Range?x=1",
            "/etcdserverpb.KV/Nothing",
            "/etcdserverpb.Nothing/Range",
            "/nothing",
            "//",
            "/a/b/c",
            "/version",
            "/health",
            "/%2e%2e/Range",
        ] {
            record_response(session, &format!("path {path}"), post(path), whole()).await;
        }
        for timeout in ["1n", "100S", "99999999H", "1", "S", "-1S", "1x", "123456789S", "1.5S", ""]
        {
            let request = post(RANGE).header("grpc-timeout", timeout);
            record_response(session, &format!("timeout {timeout}"), request, whole()).await;
        }
        for (name, value) in [
            ("te", "gzip"),
            ("grpc-encoding", "identity"),
            ("grpc-accept-encoding", "gzip,deflate"),
            ("user-agent", ""),
            ("some-bin", "not base64!"),
            ("token", "nobody"),
            ("hasleader", "true"),
            ("hasleader", "maybe"),
            ("client-api-version", "9.9"),
            ("host", "elsewhere"),
            ("grpc-status", "7"),
        ] {
            let request = post(RANGE).header(name, value);
            record_response(session, &format!("{name}: {value}"), request, whole()).await;
        }
        record_others_are_served(session).await;
    });
}

#[test]
#[ignore = "needs etcd"]
fn invalid_grpc_frames_get_the_same_answer() {
    compare_servers_except(&FRAMES_DIFFERENT, &[], async |session| {
        for (path, message) in [(RANGE, get_a()), (WATCH, get_a()), (KEEP_ALIVE, vec![0x08, 7])] {
            for (what, body) in invalid_frames(&message) {
                record_response(session, &format!("{path}: {what}"), post(path), Some(body)).await;
            }
        }
        record_response(session, "END_STREAM on the headers", post(RANGE), None).await;
        let gzip = post(RANGE).header("grpc-encoding", "gzip");
        record_response(session, "gzip", gzip, Some(frame(1, &get_a()))).await;
        let unknown = post(RANGE).header("grpc-encoding", "snappy");
        record_response(session, "snappy", unknown, Some(frame(0, &get_a()))).await;
        record_others_are_served(session).await;
    });
}

fn invalid_frames(message: &[u8]) -> [(&'static str, Bytes); 10] {
    let whole = frame(0, message);
    [
        ("an empty body", Bytes::new()),
        ("a truncated prefix", whole.slice(..3)),
        ("only a prefix", whole.slice(..5)),
        ("a truncated message", whole.slice(..whole.len() - 1)),
        ("two messages", [&whole[..], &whole[..]].concat().into()),
        ("bytes after the message", [&whole[..], b"xyz"].concat().into()),
        ("compressed", frame(1, message)),
        ("an unknown flag", frame(2, message)),
        ("an empty message", frame(0, &[])),
        ("a length of 4 GiB", Bytes::from_static(&[0, 255, 255, 255, 255, 1])),
    ]
}

#[test]
#[ignore = "needs etcd"]
fn malformed_messages_get_the_same_answer() {
    compare_servers_except(&MESSAGES_DIFFERENT, &[], async |session| {
        let malformed: [(&str, &[u8]); 14] = [
            ("a tag without a value", &[0x0a]),
            ("a length after the end", &[0x0a, 0x05, b'a']),
            ("a length of 2^63", &[0x0a, 255, 255, 255, 255, 255, 255, 255, 255, 127]),
            ("an unfinished varint", &[0x18, 255]),
            (
                "a varint of eleven bytes",
                &[0x18, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 1],
            ),
            ("field number 0", &[0x02, 0x00]),
            ("wire type 6", &[0x0e, 0x00]),
            ("wire type 7", &[0x0f, 0x00]),
            ("only the end of a group", &[0x0c]),
            ("an unfinished group", &[0x0b, 0x08, 0x01]),
            ("the wrong wire type", &[0x08, 0x01, 0x0a, 0x01, b'a']),
            ("an unknown field", &[0x0a, 0x01, b'a', 0xfa, 0x3f, 0x01, 0x00]),
            ("an unknown group", &[0x0a, 0x01, b'a', 0xfb, 0x3f, 0x08, 0x01, 0xfc, 0x3f]),
            ("a field twice", &[0x0a, 0x01, b'b', 0x0a, 0x01, b'a']),
        ];
        for path in [RANGE, PUT, WATCH, TXN] {
            for (what, message) in malformed {
                let body = Some(frame(0, message));
                record_response(session, &format!("{path}: {what}"), post(path), body).await;
            }
        }
        // Strings must be valid UTF-8.
        let name = [0x0a, 0x02, 0xff, 0xfe];
        record_response(
            session,
            "invalid UTF-8",
            post("/etcdserverpb.Auth/UserAdd"),
            Some(frame(0, &name)),
        )
        .await;
        // Nested transactions.
        for depth in [1, 50, 99, 101, 5000] {
            let body = frame(0, &nested_txn(depth));
            record_response(session, &format!("{depth} nested txns"), post(TXN), Some(body)).await;
        }
        record_others_are_served(session).await;
    });
}

/// A `TxnRequest` whose `success` has a `RequestOp` with a `request_txn`, and so on.
fn nested_txn(depth: usize) -> Vec<u8> {
    let mut inner = Vec::new();
    for _ in 0..depth {
        for tag in [0x22, 0x12] {
            let mut outer = vec![tag];
            let mut length = inner.len();
            while length > 127 {
                outer.push((length % 128) as u8 | 128);
                length /= 128;
            }
            outer.push(length as u8);
            outer.extend(inner);
            inner = outer;
        }
    }
    inner
}

#[test]
#[ignore = "needs etcd"]
fn oversized_messages_get_the_same_answer() {
    compare_servers(&["--max-request-bytes=100000"], async |session| {
        // Around the limit of requests, and around the limit of messages, which is 512 KiB higher.
        for size in [99_000, 99_990, 100_010, 101_000, 600_000, 624_200, 624_300, 3_000_000] {
            let request = PutRequest {
                key: "a".into(),
                value: vec![b'v'; size].into(),
                ..PutRequest::default()
            };
            let body = frame(0, &request.encode_to_vec());
            record_response(session, &format!("{size} bytes"), post(PUT), Some(body)).await;
        }
        record_others_are_served(session).await;
    });
}
