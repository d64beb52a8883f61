//! The JSON gateway over HTTP/2. etcd supports it only with TLS, and pintle on every connection.

use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use pintle_e2e::Server;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::GatewayMember;
use super::http::TIMEOUT;

struct Http2 {
    requests: SendRequest<Bytes>,
    server: GatewayMember,
}

impl Http2 {
    async fn connect(server: &Server) -> Self {
        let server = GatewayMember::start(server);
        let io = TcpStream::connect(server.member.address()).await.unwrap();
        let (requests, connection) = h2::client::handshake(io).await.unwrap();
        tokio::spawn(connection);
        Self { requests, server }
    }

    async fn start_request(&mut self, path: &str) -> (ResponseFuture, SendStream<Bytes>) {
        let uri = format!("http://{}{path}", self.server.member.address());
        let request = http::Request::post(uri).body(()).unwrap();
        let mut requests = self.requests.clone().ready().await.unwrap();
        requests.send_request(request, false).unwrap()
    }

    async fn post(&mut self, path: &str, body: String) -> (u16, Value) {
        let (response, mut stream) = self.start_request(path).await;
        // This fails if the server has already answered and closed the stream, as it may for an
        // unknown path (RFC 9113, section 8.1). The response shows any other cause.
        let _ = stream.send_data(Bytes::from(body), true);
        let response =
            timeout(TIMEOUT, response).await.expect("a response arrives in time").unwrap();
        let status = response.status().as_u16();
        let mut body = response.into_body();
        let mut bytes = Vec::new();
        while let Some(chunk) = next_chunk(&mut body).await {
            bytes.extend(chunk);
        }
        (status, serde_json::from_slice(&bytes).unwrap_or_default())
    }
}

async fn next_chunk(body: &mut RecvStream) -> Option<Bytes> {
    let chunk = timeout(TIMEOUT, body.data()).await.expect("a chunk arrives in time")?.unwrap();
    body.flow_control().release_capacity(chunk.len()).unwrap();
    Some(chunk)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gateway_works_over_http2() {
    let pintle = Server::pintle();
    let mut http2 = Http2::connect(&pintle).await;
    // Larger than all flow-control windows, in both directions.
    let value = "AAAA".repeat(300_000);
    let body = format!(r#"{{"key":"YQ==","value":"{value}"}}"#);
    assert_eq!(http2.post("/v3/kv/put", body).await.0, 200);
    let (status, reply) = http2.post("/v3/kv/range", r#"{"key":"YQ=="}"#.to_owned()).await;
    assert_eq!((status, reply["kvs"][0]["value"].as_str()), (200, Some(value.as_str())));
    let (status, reply) = http2.post("/v3/nothing", String::new()).await;
    assert_eq!((status, &reply["code"]), (404, &Value::from(5)));
    assert_eq!(http2.post("/v3/kv/range", "{".to_owned()).await.0, 400);

    let (response, mut request_body) = http2.start_request("/v3/watch").await;
    let create = r#"{"create_request":{"key":"YQ==","start_revision":1}}"#;
    for part in [&create[..20], &create[20..]] {
        request_body.send_data(Bytes::from(part.to_owned()), false).unwrap();
    }
    let mut lines = Vec::new();
    let mut body = response.await.unwrap().into_body();
    while lines.iter().filter(|byte| **byte == b'\n').count() < 2 {
        lines.extend(next_chunk(&mut body).await.expect("the response continues"));
    }
    let events = lines.split(|byte| *byte == b'\n').nth(1).unwrap();
    let events: Value = serde_json::from_slice(events).unwrap();
    assert_eq!(events["result"]["events"][0]["kv"]["value"], value);
    request_body.send_reset(h2::Reason::CANCEL);
    // The connection is still usable.
    assert_eq!(http2.post("/v3/kv/put", r#"{"key":"YQ=="}"#.to_owned()).await.0, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_reader_of_an_http2_stream_gets_all_events() {
    let pintle = Server::pintle();
    let mut http2 = Http2::connect(&pintle).await;
    let (response, mut request_body) = http2.start_request("/v3/watch").await;
    let create = r#"{"create_request":{"key":"YQ=="}}"#;
    request_body.send_data(Bytes::from(create), false).unwrap();
    let mut body = response.await.unwrap().into_body();
    assert!(body.data().await.is_some());
    let value = "AAAA".repeat(50_000);
    for _ in 0..20 {
        let body = format!(r#"{{"key":"YQ==","value":"{value}"}}"#);
        // Over another connection, since the window of this one is full.
        let status = tokio::task::block_in_place(|| http2.server.post("/v3/kv/put", &body).status);
        assert_eq!(status, 200);
    }
    let mut bytes = Vec::new();
    loop {
        bytes.extend(next_chunk(&mut body).await.expect("the response continues"));
        let whole = bytes.ends_with(b"\n");
        if whole && String::from_utf8_lossy(&bytes).contains(r#""mod_revision":"21""#) {
            break;
        }
    }
}
