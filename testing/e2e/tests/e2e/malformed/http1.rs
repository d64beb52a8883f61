//! Invalid HTTP/1 requests.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{record_others_are_served, wait_for_later_answers};
use crate::comparison::{Session, compare_servers_except};

/// Cases in which etcd behaves differently.
const DIFFERENT: [&str; 15] = [
    // etcd does not answer a first line that is not HTTP/1; pintle answers 400.
    "zeros",
    "HTTP/0.9",
    "HTTP/3.0",
    "HTTP/x",
    "no version",
    "a TLS handshake",
    // etcd answers 400; pintle accepts the path or the missing host.
    "no host",
    "two hosts",
    "a relative path",
    "HTTP/1.2",
    // etcd answers 501, pintle 400.
    "an unknown coding",
    // etcd accepts headers of up to 1 MiB, and closes the connection after a first line of that
    // length.
    "a long path",
    "a longer path",
    "a long header",
    "many headers",
];

/// Number of later answers to another client after which none is expected.
const LATER_ANSWERS: usize = 6;

/// Sends these bytes and records the status codes of the answers.
async fn record_status_codes(session: &mut Session, what: &str, bytes: &[u8]) {
    let mut socket = TcpStream::connect(session.member.address()).await.unwrap();
    // The server may close the connection before it has received all.
    let _ = socket.write_all(bytes).await;
    if what.starts_with("half") {
        let _ = socket.shutdown().await;
    }
    let mut answer = Vec::new();
    let mut is_open = true;
    while is_open {
        is_open = tokio::select! {
            read = socket.read_buf(&mut answer) => matches!(read, Ok(1..)),
            () = wait_for_later_answers(&session.grpc, LATER_ANSWERS) => false,
        };
    }
    let answer = String::from_utf8_lossy(&answer);
    let lines = answer.lines().filter(|line| line.starts_with("HTTP/1."));
    let codes: Vec<_> = lines.filter_map(|line| line.split(' ').nth(1)).collect();
    session.record(what, codes);
}

fn get(rest: &str) -> String {
    format!("GET /health HTTP/1.1\r\nHost: a\r\n{rest}")
}

fn post(rest: &str) -> String {
    format!("POST /health HTTP/1.1\r\nHost: a\r\n{rest}")
}

#[test]
#[ignore = "needs etcd"]
fn invalid_http1_requests_get_the_same_answer() {
    compare_servers_except(&DIFFERENT, &[], async |session| {
        let long = "x".repeat(900_000);
        let longer = "x".repeat(1_200_000);
        let many = "a: b\r\n".repeat(20_000);
        let requests = [
            ("no request", String::new()),
            ("an empty line", "\r\n".into()),
            ("zeros", "\0".repeat(100)),
            ("half a method", "GE".into()),
            ("half-closed after a request", "GET /version HTTP/1.1\r\nHost: a\r\n\r\n".into()),
            ("half a request", "GET /health HT".into()),
            ("unfinished headers", get("")),
            ("a request", get("\r\n")),
            ("two requests", get("\r\nGET /version HTTP/1.1\r\nHost: a\r\n\r\n")),
            ("HTTP/1.0", "GET /health HTTP/1.0\r\n\r\n".into()),
            ("no host", "GET /health HTTP/1.1\r\n\r\n".into()),
            ("two hosts", get("Host: b\r\n\r\n")),
            ("HTTP/0.9", "GET /health\r\n".into()),
            ("HTTP/3.0", "GET /health HTTP/3.0\r\nHost: a\r\n\r\n".into()),
            ("HTTP/1.2", "GET /health HTTP/1.2\r\nHost: a\r\n\r\n".into()),
            ("HTTP/x", "GET /health HTTP/x\r\nHost: a\r\n\r\n".into()),
            ("no version", "GET /health \r\nHost: a\r\n\r\n".into()),
            ("only line feeds", "GET /health HTTP/1.1\nHost: a\n\n".into()),
            ("an unknown path", "GET /nothing HTTP/1.1\r\nHost: a\r\n\r\n".into()),
            ("an unknown method", "BREW /health HTTP/1.1\r\nHost: a\r\n\r\n".into()),
            ("POST", post("Content-Length: 0\r\n\r\n")),
            ("HEAD", "HEAD /version HTTP/1.1\r\nHost: a\r\n\r\n".into()),
            ("DELETE", "DELETE /metrics HTTP/1.1\r\nHost: a\r\n\r\n".into()),
            ("OPTIONS", "OPTIONS * HTTP/1.1\r\nHost: a\r\n\r\n".into()),
            ("CONNECT", "CONNECT a:80 HTTP/1.1\r\nHost: a\r\n\r\n".into()),
            ("an absolute path", "GET http://a/health HTTP/1.1\r\nHost: a\r\n\r\n".into()),
            ("a relative path", "GET health HTTP/1.1\r\nHost: a\r\n\r\n".into()),
            ("dots", "GET /../../etc/passwd HTTP/1.1\r\nHost: a\r\n\r\n".into()),
            ("a broken escape", "GET /%zz HTTP/1.1\r\nHost: a\r\n\r\n".into()),
            ("a header without a colon", get("abc\r\n\r\n")),
            ("a header without a name", get(": b\r\n\r\n")),
            ("a space before the colon", get("a : b\r\n\r\n")),
            ("a NUL in a header", get("a: b\0c\r\n\r\n")),
            ("two lengths", post("Content-Length: 1\r\nContent-Length: 2\r\n\r\nab")),
            ("an invalid length", post("Content-Length: x\r\n\r\n")),
            ("a negative length", post("Content-Length: -1\r\n\r\n")),
            (
                "length and chunks",
                post("Content-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"),
            ),
            ("an invalid chunk size", post("Transfer-Encoding: chunked\r\n\r\nzz\r\n")),
            ("an unknown coding", post("Transfer-Encoding: gzip\r\n\r\n")),
            ("a long path", format!("GET /{long} HTTP/1.1\r\nHost: a\r\n\r\n")),
            ("a longer path", format!("GET /{longer} HTTP/1.1\r\nHost: a\r\n\r\n")),
            ("a long header", format!("GET /health HTTP/1.1\r\nHost: a\r\na: {long}\r\n\r\n")),
            ("a longer header", format!("GET /health HTTP/1.1\r\nHost: a\r\na: {longer}\r\n\r\n")),
            ("many headers", format!("GET /health HTTP/1.1\r\nHost: a\r\n{many}\r\n")),
            (
                "an upgrade to h2c",
                get(
                    "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMA\r\n\r\n",
                ),
            ),
            ("a TLS handshake", "\x16\x03\x01\x02\0\x01\0\x01\u{fc}\x03\x03".into()),
        ];
        for (what, request) in requests {
            record_status_codes(session, what, request.as_bytes()).await;
        }
        record_others_are_served(session).await;
    });
}
