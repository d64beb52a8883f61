//! The budget, as clients see it through gRPC and the JSON gateway.

use std::net::SocketAddr;

use http_body_util::BodyExt as _;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse,
};
use tokio::task::{JoinHandle, JoinSet};

use super::*;
use crate::auth::TestMember;
use crate::budget::{Stage, WriteTurn};
use crate::limits::ClientLimits;

const MIB: usize = 1 << 20;
const BUDGET: usize = 4 * MIB;
const ROWS: usize = 30;
const VALUE_BYTES: usize = 50_000;

/// A member with [`ROWS`] keys from `k` to `l`.
struct Server {
    member: TestMember,
    connections: Vec<JoinHandle<()>>,
}

impl Server {
    async fn new() -> Self {
        Self::with(ClientLimits { memory_bytes: Some(BUDGET), ..ClientLimits::default() }).await
    }

    async fn with(limits: ClientLimits) -> Self {
        let member = TestMember::with_limits(limits).await;
        let mut server = Self { member, connections: Vec::new() };
        let client = server.connect(1).await;
        for row in 0..ROWS {
            call(&client, "Put", put(&format!("k{row:02}"), VALUE_BYTES).encode_to_vec()).await;
        }
        server
    }

    /// Opens a connection from the address `127.0.0.host`.
    fn open(&mut self, host: u8) -> DuplexStream {
        let services = Arc::clone(&self.member.services);
        let (ours, theirs) = duplex(100_000);
        let info = ConnectionInfo {
            counted: None,
            peer: Some(SocketAddr::from(([127, 0, 0, host], 1))),
            local: None,
            is_tls: false,
            common_name: None,
            listener_kind: ListenerKind::Everything,
            account: services.open_account(),
        };
        let stop = services.stop.subscribe();
        let serving = crate::http_connection::serve(
            services,
            ours,
            info,
            crate::start_gate::Admission::Full,
            stop,
        );
        self.connections.push(tokio::spawn(serving));
        theirs
    }

    async fn connect(&mut self, host: u8) -> SendRequest<Bytes> {
        let mut builder = h2::client::Builder::new();
        let handshake = builder.initial_connection_window_size(1 << 30).handshake(self.open(host));
        let (requests, connection) = handshake.await.expect("the server speaks HTTP/2");
        self.connections.push(tokio::spawn(async { connection.await.unwrap_or_default() }));
        requests
    }

    /// Returns the sum of a metric of the budget over all kinds.
    fn metric(&self, name: &str) -> usize {
        self.metric_of(name, |_| true)
    }

    fn metric_of(&self, name: &str, is_kind: impl Fn(&str) -> bool) -> usize {
        let families = self.member.services.node.metrics_registry().gather();
        let name = format!("pintle_budget_{name}");
        let family = families.iter().filter(|family| family.name() == name);
        let values = family.flat_map(|family| family.get_metric());
        let values = values.filter(|it| it.get_label().iter().all(|kind| is_kind(kind.value())));
        values.map(|it| (it.get_gauge().get_value() + it.get_counter().get_value()) as usize).sum()
    }

    async fn until_waiting(&self, calls: usize) {
        until(|| self.metric("waiting_calls") >= calls).await;
    }

    /// Waits until no call has a share or waits for one.
    async fn until_idle(&self) {
        until(|| self.metric("in_flight_bytes") + self.metric("waiting_calls") == 0).await;
    }

    /// Waits until no call waits, and stalled ones keep nothing but the room for their bodies.
    async fn until_turns_are_free(&self) {
        let turn_bytes = || self.metric_of("in_flight_bytes", |kind| !kind.ends_with("_bodies"));
        until(|| turn_bytes() + self.metric("waiting_calls") == 0).await;
    }

    /// Sends the beginning of an HTTP/1 request whose body has `padding` more bytes.
    async fn begin_http(&mut self, line: &str, body: &str, padding: usize) -> DuplexStream {
        let (mut client, len) = (self.open(1), body.len() + padding);
        let request = format!(
            "{line} HTTP/1.1\r\nConnection: close\r\nContent-Length: {len}\r\n\
             Content-Type: application/x-www-form-urlencoded\r\n\r\n{body}"
        );
        client.write_all(request.as_bytes()).await.expect("the server reads");
        client
    }

    /// Closes all connections, which must free the whole budget.
    async fn stop(mut self) {
        for connection in std::mem::take(&mut self.connections) {
            connection.abort();
            assert!(connection.await.err().is_none_or(|error| error.is_cancelled()));
        }
        self.until_idle().await;
        self.member.stop();
    }
}

fn put(key: &str, bytes: usize) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: vec![b'v'; bytes].into(), ..Default::default() }
}

fn all_rows() -> RangeRequest {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

fn txn(ops: impl IntoIterator<Item = Op>) -> TxnRequest {
    let success = ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect();
    TxnRequest { success, ..Default::default() }
}

/// Returns a call of each kind whose reply has all rows.
fn large_reads() -> Vec<(&'static str, Vec<u8>)> {
    let (sort_order, sort_target) = (SortOrder::Descend.into(), SortTarget::Mod.into());
    let range = || Op::RequestRange(all_rows());
    vec![
        ("Range", all_rows().encode_to_vec()),
        ("Range", RangeRequest { sort_order, sort_target, ..all_rows() }.encode_to_vec()),
        ("Range", RangeRequest { min_mod_revision: 1, ..all_rows() }.encode_to_vec()),
        ("RangeStream", all_rows().encode_to_vec()),
        ("RangeStream", RangeRequest { sort_target, ..all_rows() }.encode_to_vec()),
        ("Txn", txn([range()]).encode_to_vec()),
        ("Txn", txn([range(), Op::RequestPut(put("p", 1))]).encode_to_vec()),
    ]
}

async fn open_call(
    client: &SendRequest<Bytes>,
    method: &str,
    encoding: &str,
) -> (ResponseFuture, SendStream<Bytes>) {
    let request = Request::post(format!("http://localhost/etcdserverpb.KV/{method}"))
        .header("content-type", "application/grpc")
        .header("grpc-encoding", encoding);
    let mut client = client.clone().ready().await.expect("the connection is open");
    let sent = client.send_request(request.body(()).expect("a valid request"), false);
    sent.expect("the connection accepts it")
}

/// Sends a request, and does not read the reply.
async fn send(client: &SendRequest<Bytes>, method: &str, request: &[u8]) -> ResponseFuture {
    let (response, mut body) = open_call(client, method, "identity").await;
    body.send_data(framed(request), true).expect("the stream is open");
    response
}

/// Makes a call that must succeed, and returns its body.
async fn call(client: &SendRequest<Bytes>, method: &str, request: Vec<u8>) -> Bytes {
    let (body, trailers) = finish(send(client, method, &request).await).await;
    assert_eq!(status(&trailers), ("0", ""), "{method}");
    body
}

async fn list(client: &SendRequest<Bytes>) {
    let body = call(client, "Range", all_rows().encode_to_vec()).await;
    assert_eq!(RangeResponse::decode(body.slice(5..)).expect("a valid reply").kvs.len(), ROWS);
}

/// Sends 100 kB of each of 8 large puts.
async fn begin_puts(client: &SendRequest<Bytes>) -> Vec<(ResponseFuture, SendStream<Bytes>)> {
    let (start, mut calls) = (framed(&put("p", 900_000).encode_to_vec()).slice(..100_000), vec![]);
    for _ in 0..8 {
        let (response, mut body) = open_call(client, "Put", "identity").await;
        body.send_data(start.clone(), false).expect("the stream is open");
        calls.push((response, body));
    }
    calls
}

/// Runs work that would never end if it waited for a stalled client.
async fn unblocked<T>(work: impl Future<Output = T>) -> T {
    let outcome = tokio::time::timeout(Duration::from_secs(60), work).await;
    outcome.expect("no call waits for a stalled client")
}

#[tokio::test]
async fn replies_that_are_not_read_delay_nobody() {
    let mut server = Server::new().await;
    let single = RangeRequest { key: "large".into(), ..Default::default() };
    let quick = [server.connect(1).await, server.connect(1).await, server.connect(99).await];
    call(&quick[0], "Put", put("large", 500_000).encode_to_vec()).await;
    // Stalled calls share the connection of a quick client, or its address, or nothing.
    let mut stalled = vec![quick[0].clone(); 10];
    for host in (2..12).chain([1; 10]) {
        stalled.push(server.connect(host).await);
    }
    for (method, request) in large_reads().into_iter().chain([("Range", single.encode_to_vec())]) {
        let mut unread = Vec::new();
        for client in &stalled {
            let response = unblocked(send(client, method, &request).await).await;
            unread.push(response.expect("the reply begins"));
        }
        for client in &quick {
            unblocked(list(client)).await;
        }
        server.until_idle().await;
    }
    server.stop().await;
}

#[tokio::test]
async fn a_paused_client_can_go_on_at_any_time() {
    let mut server = Server::new().await;
    // The reads of a sole voter need none of its threads, so the clock can be simulated.
    tokio::time::pause();
    let mut unread = Vec::new();
    for host in 1..=20 {
        let paused = server.connect(host).await;
        unread.push(send(&paused, "Range", &all_rows().encode_to_vec()).await);
    }
    tokio::time::sleep(Duration::from_secs(120)).await;
    tokio::time::resume();
    for response in unread {
        assert_eq!(status(&finish(response).await.1), ("0", ""));
    }
    server.stop().await;
}

#[tokio::test]
async fn large_reads_wait_for_those_in_progress_and_small_ones_pass() {
    let mut server = Server::new().await;
    let account = server.member.services.open_account().expect("there is a budget");
    let shares = [1, 2].map(|client| account.request(Stage::ShortReplies, &client, BUDGET));
    let client = server.connect(1).await;
    let waiting = send(&client, "Range", &all_rows().encode_to_vec()).await;
    server.until_waiting(1).await;
    call(
        &client,
        "Range",
        RangeRequest { key: "k00".into(), ..Default::default() }.encode_to_vec(),
    )
    .await;
    assert_eq!(server.metric("waiting_calls"), 1);
    drop(shares);
    assert_eq!(status(&finish(waiting).await.1), ("0", ""));
    server.stop().await;
}

#[tokio::test]
async fn json_replies_that_are_not_polled_keep_no_blocking_thread() {
    use futures_util::FutureExt as _;

    use crate::gateway::GatewayHost as _;

    let server = Server::new().await;
    let services = Arc::clone(&server.member.services);
    let mut unpolled: Vec<_> = (0..100).map(|_| services.encode_blocking(|| Ok(()))).collect();
    unpolled.retain_mut(|part| part.now_or_never().is_none());
    assert_eq!(unblocked(services.encode_blocking(|| Ok(1))).await, Ok(1));
    server.stop().await;
}

#[tokio::test]
async fn calls_that_are_larger_than_the_budget_succeed_on_one_connection() {
    for fair_scheduling in [true, false] {
        let memory_bytes = Some(100_000);
        let limits = ClientLimits { memory_bytes, fair_scheduling, ..ClientLimits::default() };
        let mut server = Server::with(limits).await;
        let client = server.connect(1).await;
        let replace = PutRequest { prev_kv: true, ..put("large", 300_000) };
        call(&client, "Put", replace.encode_to_vec()).await;
        let both = txn([Op::RequestPut(put("p", 300_000)), Op::RequestRange(all_rows())]);
        let mut kinds = large_reads();
        kinds.extend([("Put", replace.encode_to_vec()), ("Txn", both.encode_to_vec())]);
        let mut calls = JoinSet::new();
        for (method, request) in [kinds.clone(), kinds].concat() {
            let client = client.clone();
            calls.spawn(async move { call(&client, method, request).await.len() });
        }
        assert!(calls.join_all().await.iter().all(|len| *len > 300_000));
        server.stop().await;
    }
}

#[tokio::test]
async fn large_requests_wait_at_their_clients_and_small_ones_pass() {
    let mut server = Server::new().await;
    let client = server.connect(1).await;
    // The connection is eager for a while after this.
    call(&client, "Put", put("p", 900_000).encode_to_vec()).await;
    let account = server.member.services.open_account().expect("there is a budget");
    let held = [1, 2].map(|other| account.request(Stage::Requests, &other, BUDGET));
    let (request, mut calls) = (framed(&put("p", 1_500_000).encode_to_vec()), Vec::new());
    for waiting in 1..=5 {
        let (response, mut body) = open_call(&client, "Put", "identity").await;
        body.reserve_capacity(request.len());
        call(&client, "Put", put("small", 10).encode_to_vec()).await;
        assert!(waiting == 1 || (1..70_000).contains(&body.capacity()));
        body.send_data(request.clone(), true).expect("the stream is open");
        calls.push(response);
        server.until_waiting(waiting).await;
        call(&client, "Put", put("small", 10).encode_to_vec()).await;
    }
    let mut json = server.begin_http("POST /v3/kv/put", r#"{"key":"aw=="}"#, 900_000).await;
    json.write_all(&vec![b' '; 70_000]).await.expect("the server reads");
    server.until_waiting(6).await;
    drop(held);
    for response in calls {
        assert_eq!(status(&finish(response).await.1), ("0", ""));
    }
    json.write_all(&vec![b' '; 830_000]).await.expect("the server reads");
    let mut reply = String::new();
    json.read_to_string(&mut reply).await.expect("the reply is text");
    assert!(reply.starts_with("HTTP/1.1 200"), "{reply}");
    server.stop().await;
}

#[tokio::test]
async fn requests_that_are_not_sent_completely_block_nobody_and_are_bounded() {
    let mut server = Server::new().await;
    let (mut clients, mut begun) = (Vec::new(), Vec::new());
    for host in [1, 1, 2, 3] {
        let client = server.connect(host).await;
        begun.extend(begin_puts(&client).await);
        clients.push(client);
    }
    clients.push(server.connect(4).await);
    for client in &clients {
        unblocked(call(client, "Put", put("other", 900_000).encode_to_vec())).await;
    }
    server.until_turns_are_free().await;
    // The calls that have room go on when the client does.
    let (rest, mut done) = (framed(&put("p", 900_000).encode_to_vec()).slice(100_000..), 0);
    for (response, mut body) in begun {
        // The stream of a refused call is closed.
        let _ = body.send_data(rest.clone(), true);
        match status(&finish(response).await.1) {
            ("0", "") => done += 1,
            other => assert_eq!(other, ("2", "etcdserver: too many requests")),
        }
    }
    assert!((8 * MIB..22 * MIB).contains(&(done * 900_000)), "{done}");
    server.stop().await;
}

#[tokio::test]
async fn a_connection_begins_with_a_small_window() {
    let mut server = Server::with(ClientLimits::default()).await;
    let client = server.connect(1).await;
    call(&client, "Put", put("small", 10).encode_to_vec()).await;
    let mut bodies = Vec::new();
    for _ in 0..20 {
        let (response, mut body) = open_call(&client, "Put", "identity").await;
        body.reserve_capacity(60_000);
        bodies.push((response, body));
    }
    // The client assigns its window to a stream when it has sent the headers.
    let capacity = || bodies.iter().map(|(_, body)| body.capacity()).sum::<usize>();
    unblocked(until(|| capacity() > 200_000)).await;
    assert!(capacity() <= 256 << 10);
    server.stop().await;
}

#[tokio::test]
async fn a_busy_connection_to_a_small_member_gets_a_large_window() {
    // With this limit, a small window is one frame, so the first read makes a connection busy.
    let limits = ClientLimits { member_bytes: Some(8 * MIB), ..ClientLimits::default() };
    let mut server = Server::with(limits).await;
    let client = server.connect(1).await;
    call(&client, "Put", put("p", 40_000).encode_to_vec()).await;
    let mut bodies = Vec::new();
    for _ in 0..2 {
        let (response, mut body) = open_call(&client, "Put", "identity").await;
        body.reserve_capacity(60_000);
        bodies.push((response, body));
    }
    let capacity = || bodies.iter().map(|(_, body)| body.capacity()).sum::<usize>();
    unblocked(until(|| capacity() > 100_000)).await;
    server.stop().await;
}

/// Returns the JSON of a put of about this size.
fn json_put(bytes: usize) -> Bytes {
    Bytes::from(format!(r#"{{"key":"aw==","value":"{}"}}"#, "AAAA".repeat(bytes / 4)))
}

/// Begins a put through the gateway, and sends this much of its body.
async fn begin_json(
    client: &SendRequest<Bytes>,
    length: Option<usize>,
    beginning: Bytes,
) -> (ResponseFuture, SendStream<Bytes>) {
    let mut request = Request::post("http://localhost/v3/kv/put");
    if let Some(length) = length {
        request = request.header("content-length", length);
    }
    let mut client = client.clone().ready().await.expect("the connection is open");
    let sent = client.send_request(request.body(()).expect("a valid request"), false);
    let (response, mut body) = sent.expect("the connection accepts it");
    body.send_data(beginning, false).expect("the stream is open");
    (response, body)
}

#[tokio::test]
async fn json_over_http2_gets_a_wide_window_only_with_its_turn() {
    let mut server = Server::new().await;
    let (client, text) = (server.connect(1).await, json_put(900_000));
    let account = server.member.services.open_account().expect("there is a budget");
    for length in [None, Some(text.len())] {
        let held = [1, 2].map(|other| account.request(Stage::Requests, &other, BUDGET));
        let waiting_calls = server.metric("waiting_calls");
        let (response, mut body) = begin_json(&client, length, text.slice(..70_000)).await;
        body.reserve_capacity(text.len());
        server.until_waiting(waiting_calls + 1).await;
        // A body without a length needs no turn if it ends soon.
        let (small, mut end) = begin_json(&client, None, json_put(40_000)).await;
        end.send_data(Bytes::new(), true).expect("the stream is open");
        assert_eq!(unblocked(small).await.expect("the reply begins").status(), 200);
        assert!(body.capacity() < 70_000);
        drop(held);
        unblocked(until(|| body.capacity() > 150_000)).await;
        body.send_data(text.slice(70_000..), true).expect("the stream is open");
        assert_eq!(response.await.expect("the reply begins").status(), 200);
    }
    server.stop().await;
}

#[tokio::test]
async fn json_over_http2_counts_in_the_queue_from_its_first_frame() {
    let limits = ClientLimits { member_bytes: Some(128 * MIB), ..ClientLimits::default() };
    let mut server = Server::with(limits).await;
    let (client, text) = (server.connect(1).await, json_put(900_000));
    let account = server.member.services.open_account().expect("there is a budget");
    let held = [1, 2].map(|other| account.request(Stage::RequestBodies, &other, usize::MAX));
    let mut calls = Vec::new();
    for length in [None, Some(text.len())].repeat(5) {
        calls.push(begin_json(&client, length, text.slice(..10_000)).await);
    }
    // The first call of a connection is not counted yet.
    let queued_bytes = || server.metric_of("in_flight_bytes", |kind| kind == "queued_bodies");
    unblocked(until(|| queued_bytes() >= 5 * (128 << 10) + 4 * (16 << 10))).await;
    drop(held);
    server.stop().await;
}

#[tokio::test]
async fn a_burst_of_small_json_without_a_length_is_not_refused() {
    let limits = ClientLimits { member_bytes: Some(16 * MIB), ..ClientLimits::default() };
    let mut server = Server::with(limits).await;
    let (client, text) = (server.connect(1).await, json_put(20_000));
    let account = server.member.services.open_account().expect("there is a budget");
    let held = [1, 2].map(|other| account.request(Stage::RequestBodies, &other, usize::MAX));
    let mut calls = Vec::new();
    for _ in 0..100 {
        calls.push(begin_json(&client, None, text.slice(..16_000)).await);
    }
    unblocked(server.until_waiting(100)).await;
    for (response, mut body) in calls {
        body.send_data(text.slice(16_000..), true).expect("the stream is open");
        assert_eq!(unblocked(response).await.expect("the reply begins").status(), 200);
    }
    drop(held);
    server.stop().await;
}

#[tokio::test]
async fn json_beyond_the_queue_is_refused_without_being_read() {
    let (memory_bytes, member_bytes) = (Some(BUDGET), Some(5 * MIB));
    let limits = ClientLimits { memory_bytes, member_bytes, ..ClientLimits::default() };
    let mut server = Server::with(limits).await;
    let account = server.member.services.open_account().expect("there is a budget");
    let stages = [Stage::RequestBodies, Stage::QuickBodies];
    let held = stages.map(|stage| [1, 2].map(|other| account.request(stage, &other, usize::MAX)));
    let mut clients = Vec::new();
    for calls in 1..=5 {
        let mut json = server.begin_http("POST /v3/kv/put", r#"{"key":"aw=="}"#, 900_000).await;
        json.write_all(&vec![b' '; 70_000]).await.expect("the server reads");
        let waiting = || server.metric_of("waiting_calls", |kind| kind == "request_bodies");
        until(|| waiting() == calls).await;
        clients.push(json);
    }
    let mut refused = server.open(1);
    let head = "POST /v3/kv/put HTTP/1.1\r\nContent-Length: 900000\r\n\r\n";
    let beginning = head.to_owned() + &" ".repeat(70_000);
    refused.write_all(beginning.as_bytes()).await.expect("the server reads");
    let mut reply = String::new();
    unblocked(refused.read_to_string(&mut reply)).await.expect("the reply is text");
    assert!(reply.contains("etcdserver: too many requests"), "{reply}");
    assert!(reply.contains("Connection: close"), "{reply}");
    drop(held);
    for mut json in clients {
        json.write_all(&vec![b' '; 830_000]).await.expect("the server reads");
        let mut reply = String::new();
        json.read_to_string(&mut reply).await.expect("the reply is text");
        assert!(reply.starts_with("HTTP/1.1 200"), "{reply}");
    }
    server.stop().await;
}

#[tokio::test]
async fn compressed_replies_that_are_not_read_delay_nobody() {
    let mut server = Server::new().await;
    let client = server.connect(1).await;
    let mut value = vec![0; 200_000];
    pintle_env::Random::new(1).fill(&mut value);
    call(&client, "Put", PutRequest { value: value.into(), ..put("r", 0) }.encode_to_vec()).await;
    let request = RangeRequest { key: "r".into(), ..Default::default() }.encode_to_vec();
    let mut unread = Vec::new();
    for _ in 0..10 {
        let (response, mut body) = open_call(&client, "Range", "gzip").await;
        body.send_data(framed(&request), true).expect("the stream is open");
        unread.push(unblocked(response).await.expect("the reply begins"));
    }
    server.until_idle().await;
    server.stop().await;
}

#[tokio::test]
async fn nothing_waits_without_a_budget() {
    for fair_scheduling in [true, false] {
        let limits = ClientLimits { memory_bytes: None, fair_scheduling, ..Default::default() };
        let mut server = Server::with(limits).await;
        let client = server.connect(1).await;
        list(&client).await;
        call(&client, "Put", put("large", 900_000).encode_to_vec()).await;
        assert_eq!(server.metric("capacity_bytes") > 0, fair_scheduling);
        server.stop().await;
    }
}

#[tokio::test]
async fn an_import_is_not_slowed_down_for_a_small_writer() {
    use futures_util::FutureExt as _;

    let server = Server::with(ClientLimits::default()).await;
    let services = Arc::clone(&server.member.services);
    let (import, other) = (services.open_account(), services.open_account());
    for _ in 0..1000 {
        for (account, client, bytes) in [(&import, 1, MIB), (&other, 2, 10)] {
            let turn = WriteTurn::take(&services.node, account.as_ref(), || client, bytes);
            assert!(turn.now_or_never().is_some_and(|turn| turn.is_ok()));
        }
    }
    server.stop().await;
}

#[tokio::test]
async fn large_writes_take_turns_and_small_ones_pass() {
    use futures_util::FutureExt as _;

    for fair_scheduling in [true, false] {
        let server = Server::with(ClientLimits { fair_scheduling, ..Default::default() }).await;
        let services = Arc::clone(&server.member.services);
        let (flood, other) = (services.open_account(), services.open_account());
        let take = |account, client: u8, bytes| {
            let account = Option::as_ref(account);
            WriteTurn::take(&services.node, account, move || client, bytes).now_or_never()
        };
        let large: Vec<_> = (0..100).map_while(|_| take(&flood, 1, MIB)).collect();
        assert_eq!(large.len(), if fair_scheduling { 2 } else { 100 });
        let small: Vec<_> = (0..10_000).map_while(|_| take(&flood, 1, 10)).collect();
        assert_eq!(small.len(), if fair_scheduling { 1536 } else { 10_000 });
        assert!(take(&other, 1, 10).is_some() && take(&other, 2, MIB).is_some());
        drop((large, small));
        assert!(take(&flood, 1, MIB).is_some());
        server.stop().await;
    }
}

#[tokio::test]
async fn stalled_clients_of_json_and_v2_delay_nobody() {
    let mut server = Server::new().await;
    let form = format!("value={}", "v".repeat(400_000));
    let mut reply = String::new();
    let mut writer = server.begin_http("PUT /v2/keys/large", &form, 0).await;
    writer.read_to_string(&mut reply).await.expect("the reply is text");
    assert!(reply.starts_with("HTTP/1.1 201"), "{reply}");

    let range = r#"{"key":"aw==","range_end":"bA=="}"#;
    let (mut senders, mut readers) = (Vec::new(), Vec::new());
    for (line, body) in [("POST /v3/kv/range", range), ("PUT /v2/keys/a", "value=")].repeat(5) {
        senders.push(server.begin_http(line, body, 900_000).await);
    }
    for (line, body) in [("POST /v3/kv/range", range), ("GET /v2/keys/large", "")].repeat(5) {
        let mut reader = server.begin_http(line, body, 0).await;
        assert_eq!(unblocked(reader.read_u8()).await.expect("the reply begins"), b'H');
        readers.push(reader);
    }
    server.until_turns_are_free().await;
    // The last ones go first.
    for mut sender in senders.into_iter().rev().take(2) {
        unblocked(sender.write_all(&vec![b' '; 900_000])).await.expect("the server reads");
        assert_eq!(sender.read_u8().await.expect("the reply begins"), b'H');
    }
    for mut reader in readers.into_iter().rev() {
        let mut reply = String::new();
        reader.read_to_string(&mut reply).await.expect("the reply is text");
        assert!(reply.starts_with("TTP/1.1 200") && reply.len() > form.len());
        assert!(reply.ends_with("\"count\":\"30\"}\r\n0\r\n\r\n") || reply.ends_with("}}\n"));
    }
    server.stop().await;
}

#[tokio::test]
async fn a_reply_in_parts_equals_the_whole_one_in_protobuf_and_json() {
    let (mut grpc, json) = (Server::new().await, Server::new().await);
    let delete = |key: &'static str, range_end: &'static str| {
        let (key, range_end) = (key.into(), range_end.into());
        Op::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: true })
    };
    let request = txn([
        Op::RequestRange(RangeRequest { limit: 25, ..all_rows() }),
        Op::RequestPut(PutRequest { prev_kv: true, ..put("k00", 1) }),
        Op::RequestTxn(txn([delete("x", "y"), delete("k10", "k20"), Op::RequestPut(put("p", 1))])),
        Op::RequestRange(all_rows()),
    ]);
    let reply = call(&grpc.connect(1).await, "Txn", request.encode_to_vec()).await.slice(5..);
    let decoded = TxnResponse::decode(reply.clone()).expect("a valid reply");
    assert!(decoded.encode_to_vec() == reply, "the fields are in the order of protobuf");
    assert_eq!(reply.len() / VALUE_BYTES, 25 + 1 + 10 + 19);

    let method = pintle_proto::json::method(pintle_proto::rpc::TXN.path).expect("Txn is a method");
    let to_json = |schema, wire: &[u8]| {
        let (mut text, escaping) = (Vec::new(), pintle_proto::json::Escaping::Minimal);
        pintle_proto::json::wire_to_json(schema, wire, escaping, &mut text)
            .expect("a valid message");
        Bytes::from(text)
    };
    let body = http_body_util::Full::new(to_json(method.request, &request.encode_to_vec()));
    let body = body.map_err(|never| match never {}).boxed_unsync();
    let (parts, ()) = Request::post("/v3/kv/txn").body(()).expect("a valid request").into_parts();
    let services = Arc::clone(&json.member.services);
    let response = services.answer(ListenerKind::Http, crate::Request::new(parts, body, None));
    let text = response.await.into_body().collect().await.expect("it cannot fail").to_bytes();
    assert!(text == to_json(method.response, &reply));
    grpc.stop().await;
    json.stop().await;
}
