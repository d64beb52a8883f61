//! Runs loads against a server with predefined responses.

use std::io::{Read as _, Write as _};
use std::time::Duration;

use bytes::Bytes;
use h2::server::SendResponse;
use http::{HeaderMap, Response};
use pintle_proto::etcdserverpb::RangeResponse;
use pintle_proto::mvccpb::KeyValue;
use tokio::net::TcpListener;

use crate::grpc::frame;
use crate::load::run;
use crate::options::{LoadOptions, StopCondition, V2Workload, Workload};

/// The response of the test server.
#[derive(Clone, Copy)]
pub(crate) enum ResponseKind {
    /// A value of this many bytes, sent in two chunks.
    Value(usize),
    ErrorStatus,
    CloseConnection,
}

/// Starts a server thread that runs until the process ends.
pub(crate) fn serve(response: ResponseKind) -> String {
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("the runtime starts").block_on(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
            let address = listener.local_addr().expect("the listener is bound");
            sender.send(format!("http://{address}")).expect("the test waits for the address");
            loop {
                let (socket, _) =
                    listener.accept().await.expect("the listener accepts connections");
                tokio::spawn(async move {
                    let mut connection =
                        h2::server::handshake(socket).await.expect("the HTTP/2 handshake succeeds");
                    while let Some(Ok((_, respond))) = connection.accept().await {
                        match response {
                            ResponseKind::CloseConnection => return,
                            _ => send_response(response, respond),
                        }
                    }
                });
            }
        });
    });
    receiver.recv().expect("the server has started")
}

fn send_response(response: ResponseKind, mut respond: SendResponse<Bytes>) {
    let head = Response::builder().header("content-type", "application/grpc");
    let ResponseKind::Value(length) = response else {
        let head = head.header("grpc-status", "5").header("grpc-message", "not today");
        respond
            .send_response(head.body(()).expect("the response is valid"), true)
            .expect("the connection is open");
        return;
    };
    let kv = KeyValue { value: vec![b'x'; length].into(), ..KeyValue::default() };
    let message = frame(&RangeResponse { kvs: vec![kv], ..RangeResponse::default() });
    let mut stream = respond
        .send_response(head.body(()).expect("the response is valid"), false)
        .expect("the connection is open");
    let mut rest = message;
    let piece = rest.split_to(3);
    stream.send_data(piece, false).expect("the connection is open");
    stream.send_data(rest, false).expect("the connection is open");
    let trailers = HeaderMap::from_iter([(
        http::header::HeaderName::from_static("grpc-status"),
        http::HeaderValue::from_static("0"),
    )]);
    stream.send_trailers(trailers).expect("the connection is open");
}

fn options(endpoint: String) -> LoadOptions {
    LoadOptions {
        endpoints: vec![endpoint],
        pids: Vec::new(),
        workload: Workload::Get,
        keys: 10_000,
        connections: 2,
        in_flight: 5,
        until: StopCondition::Requests(100),
        warm_up: Duration::ZERO,
        value_size: 16,
        fill: false,
        auth: false,
    }
}

#[test]
fn a_load_measures_the_requested_number_of_requests() {
    let options = options(serve(ResponseKind::Value(16)));
    let report = run(&options).expect("the load succeeds");
    assert_eq!(report.requests, 100);
    assert!(report.p50_us > 0.0 && report.p50_us <= report.p99_us);
    assert!(report.p99_us <= report.max_us && report.server_cpu_us.is_none());
    assert!(report.json().starts_with("{\"workload\":\"get\",\"connections\":2,\"in_flight\":5,"));
}

#[test]
fn an_invalid_response_stops_the_load() {
    let cases = [
        (ResponseKind::Value(3), "are the keys there?"),
        (ResponseKind::ErrorStatus, "not today"),
        (ResponseKind::CloseConnection, ""),
    ];
    for (response, text) in cases {
        let error = run(&options(serve(response))).expect_err("the load fails").to_string();
        assert!(error.contains(text), "{error}");
    }
}

/// Starts a server thread that answers each HTTP/1 request without a body with these bytes, in two
/// writes.
pub(crate) fn serve_http1(response: &'static str) -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let address = listener.local_addr().expect("the listener is bound");
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            std::thread::spawn(move || {
                let (first, second) = response.split_at(response.len() / 2);
                // All requests of a load fit into one packet.
                while socket.read(&mut [0; 4096]).is_ok_and(|len| len > 0) {
                    let sent = socket.write_all(first.as_bytes());
                    if sent.and_then(|()| socket.write_all(second.as_bytes())).is_err() {
                        return;
                    }
                }
            });
        }
    });
    format!("http://{address}")
}

#[test]
fn a_load_on_the_v2_api_reads_all_kinds_of_bodies() {
    let run = |response| {
        let workload = Workload::V2(V2Workload::Get);
        run(&LoadOptions { workload, connections: 5, ..options(serve_http1(response)) })
    };
    let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
                   a\r\n0123456789\r\n6\r\nabcdef\r\n0\r\n\r\n";
    for response in ["HTTP/1.1 200 OK\r\ncontent-length: 16\r\n\r\n0123456789abcdef", chunked] {
        assert_eq!(run(response).expect("the load succeeds").requests, 100);
    }
    for (response, text) in [
        ("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabc", "are the keys there?"),
        ("HTTP/1.1 404 Not Found\r\nContent-Length: 3\r\n\r\nabc", "status 404: abc"),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nz\r\n", "no valid length"),
    ] {
        let error = run(response).expect_err("the load fails").to_string();
        assert!(error.contains(text), "{error}");
    }
}
