//! Tests of the connection with the client of the crate `h2`, and with raw frames.

mod large_replies;
mod overload;
mod time_slices;

use std::future::{pending, poll_fn};
use std::io::{Read as _, Write as _};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request};
use pintle_env::{RealClock, SimDisk, Unpoisoned as _};
use pintle_node::{CompactionOptions, RaftOptions, StorageOptions};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::sync::Notify;

use super::{ConnectionStart, message, serve};
use crate::connection_info::{ConnectionInfo, ListenerKind};
use crate::host::Host as _;
use crate::limits::{Keepalive, Limits};
use crate::rpc::{self, Caller, Kind, Replies, Requests, Row};
use crate::service::Services;
use crate::status::{Code, Status};
use crate::{Access, Auth, TokenOptions};

const MESSAGE_LIMIT: usize = 8 << 20;

async fn echo(_: Arc<Services>, _: Caller, request: Bytes) -> Result<Bytes, Status> {
    Ok(request)
}

async fn fail(_: Arc<Services>, _: Caller, _: Bytes) -> Result<Bytes, Status> {
    Err(Status::new(Code::NotFound, "100% gone"))
}

/// The number of running [`wait`] handlers.
static WAITING: AtomicUsize = AtomicUsize::new(0);
/// Lets one of them continue. Tests that use it hold [`WAITERS`].
static GO_ON: Notify = Notify::const_new();
static WAITERS: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

struct Waiter;

impl Drop for Waiter {
    fn drop(&mut self) {
        WAITING.fetch_sub(1, Ordering::SeqCst);
    }
}

async fn wait(_: Arc<Services>, _: Caller, request: Bytes) -> Result<Bytes, Status> {
    WAITING.fetch_add(1, Ordering::SeqCst);
    let _waiter = Waiter;
    GO_ON.notified().await;
    Ok(request)
}

async fn chat(
    _: Arc<Services>,
    _: Caller,
    mut requests: Box<dyn Requests>,
    mut replies: Box<dyn Replies>,
) -> Result<(), Status> {
    while let Some(request) = rpc::next(&mut *requests).await {
        rpc::send(&mut *replies, request?).await?;
    }
    Ok(())
}

/// The bytes that [`flood`] has sent. Only one test may use it.
static FLOODED: AtomicUsize = AtomicUsize::new(0);

async fn flood(
    _: Arc<Services>,
    _: Caller,
    mut requests: Box<dyn Requests>,
    mut replies: Box<dyn Replies>,
) -> Result<(), Status> {
    let _ = rpc::next(&mut *requests).await;
    for number in 0..4000_u32 {
        let message = number.to_be_bytes().repeat(256);
        rpc::send(&mut *replies, message.into()).await?;
        FLOODED.fetch_add(1024, Ordering::SeqCst);
    }
    Ok(())
}

fn rows() -> Vec<Row<Services>> {
    const T: &str = "t.T";
    vec![
        (T, "Echo", Kind::Unary(|s, c, r| Box::pin(async { echo(s, c, r).await.map(Into::into) }))),
        (T, "Fail", Kind::Unary(|s, c, r| Box::pin(async { fail(s, c, r).await.map(Into::into) }))),
        (T, "Wait", Kind::Unary(|s, c, r| Box::pin(async { wait(s, c, r).await.map(Into::into) }))),
        (T, "Work", Kind::Unary(|_, _, request| Box::pin(time_slices::work(request)))),
        (T, "Never", Kind::Unary(|_, _, _| Box::pin(pending()))),
        (T, "Chat", Kind::Bidi(|s, c, q, r| Box::pin(chat(s, c, q, r)))),
        (T, "Flood", Kind::ServerStream(|s, c, q, r| Box::pin(flood(s, c, q, r)))),
    ]
}

/// Returns a member, which the services require. The handlers do not use it.
fn node() -> pintle_node::Node {
    static RUNNING: std::sync::LazyLock<Mutex<pintle_node::Running>> =
        std::sync::LazyLock::new(|| {
            let environment = pintle_node::Environment {
                disk: Arc::new(SimDisk::new(1)),
                clock: Arc::new(RealClock::new()),
            };
            let started = pintle_node::Running::start(environment, options());
            Mutex::new(started.expect("a member starts on an empty disk"))
        });
    RUNNING.lock().unpoisoned().node().clone()
}

pub(crate) fn options() -> pintle_node::Options {
    let url = "http://127.0.0.1:2380";
    pintle_node::Options {
        bootstrap: Some(pintle_node::Bootstrap::with_new([("n1", [url])], "")),
        compaction: CompactionOptions {
            pause: Duration::from_millis(1),
            ..CompactionOptions::default()
        },
        raft: RaftOptions { initial_election_tick_advance: false, ..RaftOptions::default() },
        warning_apply_duration: Duration::from_secs(1),
        storage: StorageOptions { no_fsync: true, ..StorageOptions::default() },
        value_budget_bytes: 1 << 20,
        page_cache_bytes: 1 << 20,
        ..pintle_node::Options::new("n1", "/data")
    }
}

fn services(keepalive: Keepalive) -> Arc<Services> {
    let limits = Limits {
        request_bytes: MESSAGE_LIMIT - 512 * 1024,
        txn_ops: 128,
        concurrent_streams: u32::MAX,
        watch_progress_interval: Duration::from_secs(600),
        warning_unary_duration: Duration::from_secs(600),
        extensive_metrics: false,
        go_metrics: false,
        pprof: false,
        v2: false,
        stop_serving_on_defrag: false,
        clients: crate::ClientLimits::default(),
        keepalive,
    };
    let auth = Auth::new(TokenOptions::Simple, 4, false).expect("there is nothing to read");
    // The tests share the member, so they cannot use its registry.
    let registry = prometheus::Registry::new();
    Services::with_rows(node(), limits, Access::default(), auth, rows(), &registry)
}

struct Client {
    services: Arc<Services>,
    requests: SendRequest<Bytes>,
    server: tokio::task::JoinHandle<()>,
    connection: tokio::task::JoinHandle<()>,
    windows: tokio::sync::mpsc::UnboundedSender<u32>,
}

fn start(services: &Arc<Services>) -> (DuplexStream, tokio::task::JoinHandle<()>) {
    start_with(services, false)
}

fn start_with(
    services: &Arc<Services>,
    is_tls: bool,
) -> (DuplexStream, tokio::task::JoinHandle<()>) {
    let (ours, theirs) = duplex(100_000);
    let stop = services.stop.subscribe();
    let (peer, local, listener_kind) = (None, None, ListenerKind::Everything);
    let account = services.open_account();
    let info = ConnectionInfo {
        peer,
        local,
        is_tls,
        common_name: None,
        listener_kind,
        account,
        counted: None,
    };
    let next_move = Box::pin(std::future::pending());
    let connection_start = ConnectionStart { first_bytes: Bytes::new(), info, next_move };
    let serving = serve(Arc::clone(services), ours, connection_start, stop);
    (theirs, tokio::spawn(serving))
}

impl Client {
    async fn new() -> Self {
        Self::of(services(Keepalive::default())).await
    }

    async fn of(services: Arc<Services>) -> Self {
        let (io, server) = start(&services);
        let (requests, mut connection) =
            h2::client::Builder::new().handshake(io).await.expect("the server speaks HTTP/2");
        let (windows, mut wanted) = tokio::sync::mpsc::unbounded_channel();
        let connection = tokio::spawn(async move {
            loop {
                tokio::select! {
                    Some(bytes) = wanted.recv() => {
                        connection.set_target_window_size(bytes);
                        connection.set_initial_window_size(bytes).expect("the size is valid");
                    }
                    ended = &mut connection => return ended.unwrap_or_default(),
                }
            }
        });
        Self { services, requests, server, connection, windows }
    }

    async fn call(&mut self, method: &str) -> (ResponseFuture, SendStream<Bytes>) {
        self.call_with(method, &[]).await
    }

    async fn call_with(
        &mut self,
        method: &str,
        headers: &[(&str, &str)],
    ) -> (ResponseFuture, SendStream<Bytes>) {
        let mut request = Request::post(format!("http://localhost/t.T/{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        self.requests = self.requests.clone().ready().await.expect("the connection is open");
        self.requests
            .send_request(request.body(()).expect("a valid request"), false)
            .expect("the stream accepts it")
    }

    /// Makes a unary call. Returns the body and the trailers.
    async fn unary(&mut self, method: &str, message: &[u8]) -> (Bytes, HeaderMap) {
        let (response, mut body) = self.call(method).await;
        send_all(&mut body, framed(message), true).await;
        finish(response).await
    }
}

fn framed(message: &[u8]) -> Bytes {
    [&message::prefix(message, false)[..], message].concat().into()
}

async fn send_all(body: &mut SendStream<Bytes>, mut bytes: Bytes, end: bool) {
    while !bytes.is_empty() {
        body.reserve_capacity(bytes.len());
        // An error response may arrive before everything is sent.
        let Some(Ok(room)) = poll_fn(|cx| body.poll_capacity(cx)).await else { return };
        let part = bytes.split_to(room.min(bytes.len()));
        body.send_data(part, end && bytes.is_empty()).expect("the stream is open");
    }
}

/// Returns the body and the trailers, or the headers of a response without trailers.
async fn finish(response: ResponseFuture) -> (Bytes, HeaderMap) {
    let response = response.await.expect("the server responds");
    let head = response.headers().clone();
    let mut body = response.into_body();
    let mut all = BytesMut::new();
    while let Some(part) = body.data().await {
        let part = part.expect("the body is complete");
        body.flow_control().release_capacity(part.len()).expect("the bytes were received");
        all.extend_from_slice(&part);
    }
    let trailers = body.trailers().await.expect("the response is complete");
    (all.freeze(), trailers.unwrap_or(head))
}

fn status(headers: &HeaderMap) -> (&str, &str) {
    let of =
        |name| headers.get(name).map_or("", |value| value.to_str().expect("the header is text"));
    (of("grpc-status"), of("grpc-message"))
}

async fn until(mut condition: impl FnMut() -> bool) {
    while !condition() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn concurrent_calls_get_their_responses() {
    let mut client = Client::new().await;
    // The flow control windows of the client hold only some hundred small responses at a time.
    for wave in 0..20_u32 {
        let mut calls = Vec::new();
        for number in 0..100 {
            let (response, mut body) = client.call("Echo").await;
            body.send_data(framed(&(wave * number).to_be_bytes()), true)
                .expect("the stream accepts it");
            calls.push(response);
        }
        for (number, response) in (0..).zip(calls) {
            let (message, trailers) = finish(response).await;
            assert_eq!(message, framed(&(wave * number).to_be_bytes()));
            assert_eq!(status(&trailers), ("0", ""));
        }
    }
}

#[tokio::test]
async fn large_messages_pass_small_flow_control_windows() {
    let mut client = Client::new().await;
    let message: Vec<u8> = (0..4 << 20).map(|at| (at % 251) as u8).collect();
    let (echoed, trailers) = client.unary("Echo", &message).await;
    assert!(echoed == framed(&message));
    assert_eq!(status(&trailers), ("0", ""));
    let (none, head) = client.unary("Echo", &vec![0; MESSAGE_LIMIT + 1]).await;
    assert!(none.is_empty());
    let text = "grpc: received message larger than max (8388609 vs. 8388608)";
    assert_eq!(status(&head), ("8", text));
    assert_eq!(status(&client.unary("Fail", b"").await.1), ("5", "100%25 gone"));
    assert_eq!(status(&client.unary("Nothing", b"").await.1).0, "12");
    assert!(client.unary("Echo", b"").await.0 == framed(b""));
}

/// Returns a compressed message with its prefix.
fn framed_gzip(message: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(message).expect("writing to memory succeeds");
    let packed = encoder.finish().expect("writing to memory succeeds");
    [&message::prefix(&packed, true)[..], &packed].concat().into()
}

/// Decompresses the only message of a body.
fn unpacked(body: &[u8]) -> Vec<u8> {
    assert_eq!(body[0], 1, "the compression flag is set");
    let mut message = Vec::new();
    GzDecoder::new(&body[5..]).read_to_end(&mut message).expect("valid gzip");
    message
}

#[tokio::test]
async fn a_client_that_uses_gzip_gets_gzip() {
    let mut client = Client::new().await;
    let gzip = [("grpc-encoding", "gzip")];
    for len in [1000, 1 << 20] {
        let message = b"key".repeat(len);
        let (response, mut body) = client.call_with("Echo", &gzip).await;
        send_all(&mut body, framed_gzip(&message), true).await;
        let response = response.await.expect("the server responds");
        assert_eq!(response.headers()["grpc-encoding"], "gzip");
        let mut all = BytesMut::new();
        let mut body = response.into_body();
        while let Some(part) = body.data().await {
            all.extend_from_slice(&part.expect("the body is complete"));
        }
        assert!(unpacked(&all) == message);
    }
    // Streams too; small replies are not compressed.
    let (response, mut body) = client.call_with("Chat", &gzip).await;
    let message = b"value".repeat(1000);
    send_all(&mut body, [framed_gzip(&message), framed_gzip(b"a")].concat().into(), true).await;
    let (answers, trailers) = finish(response).await;
    assert_eq!(status(&trailers), ("0", ""));
    let small = framed(b"a");
    assert!(
        unpacked(answers.strip_suffix(&small[..]).expect("the small message is last")) == message
    );
}

#[tokio::test]
async fn the_message_limit_applies_after_decompression() {
    let mut client = Client::new().await;
    let (response, mut body) = client.call_with("Echo", &[("grpc-encoding", "gzip")]).await;
    send_all(&mut body, framed_gzip(&vec![0; MESSAGE_LIMIT + 1]), true).await;
    let text = "grpc: received message after decompression larger than max 8388608";
    assert_eq!(status(&finish(response).await.1), ("8", text));
    let (response, _body) = client.call_with("Echo", &[("grpc-encoding", "snappy")]).await;
    let text = "grpc: Decompressor is not installed for grpc-encoding \"snappy\"";
    assert_eq!(status(&finish(response).await.1), ("12", text));
}

#[tokio::test]
async fn a_limit_of_0_streams_means_no_limit() {
    let mut services = services(Keepalive::default());
    let limits = &mut Arc::get_mut(&mut services).expect("there is one reference").limits;
    limits.concurrent_streams = 0;
    let mut client = Client::of(services).await;
    assert!(client.unary("Echo", b"a").await.0 == framed(b"a"));
}

#[tokio::test]
async fn messages_of_a_stream_are_echoed_in_order() {
    let mut client = Client::new().await;
    let (response, mut body) = client.call("Chat").await;
    let mut answers = response.await.expect("the server sends headers").into_body();
    let mut expected = BytesMut::new();
    for len in [1, 0, 100_000, 5, 40_000] {
        let frame = framed(&vec![len as u8; len]);
        expected.extend_from_slice(&frame);
        send_all(&mut body, frame, false).await;
        read(&mut answers, &mut expected).await;
    }
    body.send_data(Bytes::new(), true).expect("the stream accepts it");
    assert!(answers.data().await.is_none());
    let trailers = answers
        .trailers()
        .await
        .expect("the server sends trailers")
        .expect("the response has trailers");
    assert_eq!(status(&trailers), ("0", ""));
}

/// Reads exactly these bytes.
async fn read(body: &mut RecvStream, expected: &mut BytesMut) {
    while !expected.is_empty() {
        let part = body.data().await.expect("the body continues").expect("the stream is open");
        body.flow_control().release_capacity(part.len()).expect("the bytes were received");
        assert!(expected.starts_with(&part));
        expected.advance(part.len());
    }
}

#[tokio::test]
async fn a_stream_that_is_not_read_blocks_only_its_own_handler() {
    let mut client = Client::new().await;
    let (response, mut body) = client.call("Flood").await;
    body.send_data(framed(b""), true).expect("the stream accepts it");
    let mut slow = response.await.expect("the server sends headers").into_body();
    let first = slow.data().await.expect("the body has data").expect("the stream is open");
    let mut all = BytesMut::from(&first[..]);
    let mut seen = usize::MAX;
    for _ in 0..50 {
        // Only headers can still be sent, since the connection's window is used up too.
        let (_, trailers) = client.unary("Fail", b"").await;
        assert_eq!(status(&trailers).0, "5");
        seen = FLOODED.load(Ordering::SeqCst);
    }
    assert!(seen < 400_000, "{seen} bytes are buffered for a client that does not read");
    slow.flow_control().release_capacity(first.len()).expect("the bytes were received");
    while let Some(part) = slow.data().await {
        let part = part.expect("the stream is open");
        slow.flow_control().release_capacity(part.len()).expect("the bytes were received");
        all.extend_from_slice(&part);
    }
    let trailers = slow
        .trailers()
        .await
        .expect("the server sends trailers")
        .expect("the response has trailers");
    assert_eq!(status(&trailers), ("0", ""));
    let expected: Vec<u8> =
        (0..4000_u32).flat_map(|number| framed(&number.to_be_bytes().repeat(256))).collect();
    assert!(all == expected);
}

#[tokio::test]
async fn a_response_continues_when_the_window_grows() {
    let mut client = Client::new().await;
    let message = vec![7; 300_000];
    let (response, mut body) = client.call("Echo").await;
    send_all(&mut body, framed(&message), true).await;
    let mut answer = response.await.expect("the server responds").into_body();
    let mut got = 0;
    // The client gives none of these bytes back to the window.
    while got < 65_535 {
        got += answer.data().await.expect("the body continues").expect("the stream is open").len();
    }
    client.windows.send(1 << 20).expect("the connection is open");
    while let Some(part) = answer.data().await {
        got += part.expect("the stream is open").len();
    }
    assert_eq!(got, framed(&message).len());
}

/// The lines logged on this thread.
#[derive(Clone, Default)]
struct LogLines(Arc<Mutex<Vec<String>>>);

impl tracing::Subscriber for LogLines {
    fn enabled(&self, _: &tracing::Metadata<'_>) -> bool {
        true
    }

    fn new_span(&self, _: &tracing::span::Attributes<'_>) -> tracing::span::Id {
        tracing::span::Id::from_u64(1)
    }

    fn record(&self, _: &tracing::span::Id, _: &tracing::span::Record<'_>) {}

    fn record_follows_from(&self, _: &tracing::span::Id, _: &tracing::span::Id) {}

    fn event(&self, event: &tracing::Event<'_>) {
        let mut line = String::new();
        event.record(&mut |field: &tracing::field::Field, value: &dyn std::fmt::Debug| {
            line.push_str(&format!("{field}={value:?} "));
        });
        self.0.lock().unpoisoned().push(line);
    }

    fn enter(&self, _: &tracing::span::Id) {}

    fn exit(&self, _: &tracing::span::Id) {}
}

impl LogLines {
    /// Returns the lines about slow requests since the last call.
    fn take_slow_requests(&self) -> Vec<String> {
        let lines = std::mem::take(&mut *self.0.lock().unpoisoned());
        lines.into_iter().filter(|line| line.contains("a request took long")).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_the_client_takes_slowly_is_logged() {
    let lines = LogLines::default();
    let _here = tracing::subscriber::set_default(lines.clone());
    let services = services(Keepalive::default());
    services.node.set_slow_request_threshold(Duration::from_secs(1));
    let mut client = Client::of(services).await;
    let message = vec![7; 300_000];
    let mut answers = Vec::new();
    for _ in 0..2 {
        let (response, mut body) = client.call("Echo").await;
        send_all(&mut body, framed(&message), true).await;
        answers.push(response.await.expect("the server responds").into_body());
    }
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(lines.take_slow_requests(), [""; 0], "replies in transit are not logged");
    // The client resets the second stream and reads the first one.
    drop(answers.pop());
    assert_eq!(status(&client.unary("Fail", b"").await.1).0, "5");
    let after_reset = lines.take_slow_requests();
    client.windows.send(1 << 20).expect("the connection is open");
    let mut answer = answers.pop().expect("the first response is left");
    while let Some(part) = answer.data().await {
        part.expect("the stream is open");
    }
    let after_read = lines.take_slow_requests();
    for logged in [after_reset, after_read] {
        let [line] = &logged[..] else { panic!("{logged:?}") };
        assert!(line.contains("kind=\"Echo\" took=5"), "{line}");
        assert!(line.contains("where-the-time-went=\"sending the reply: 5"), "{line}");
        assert!(line.contains("bytes=300000"), "{line}");
    }
    // A reply that is taken immediately is not logged.
    let _ = client.unary("Echo", b"quick").await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    drop(client);
    assert_eq!(lines.take_slow_requests(), [""; 0]);
}

#[tokio::test]
async fn a_reset_drops_a_call_and_a_disconnect_drops_all() {
    let _waiters = WAITERS.lock().await;
    let mut client = Client::new().await;
    let (first, mut body) = client.call("Wait").await;
    body.send_data(framed(b"1"), true).expect("the stream accepts it");
    let (second, mut other) = client.call("Wait").await;
    other.send_data(framed(b"2"), true).expect("the stream accepts it");
    until(|| WAITING.load(Ordering::SeqCst) == 2).await;
    body.send_reset(h2::Reason::CANCEL);
    drop(first);
    until(|| WAITING.load(Ordering::SeqCst) == 1).await;
    assert_eq!(status(&client.unary("Fail", b"").await.1).0, "5");
    client.connection.abort();
    drop(second);
    until(|| WAITING.load(Ordering::SeqCst) == 0).await;
    client.server.await.expect("the server task ends");
}

#[tokio::test(start_paused = true)]
async fn a_deadline_ends_a_call() {
    let mut client = Client::new().await;
    let (response, mut body) = client.call_with("Never", &[("grpc-timeout", "50m")]).await;
    body.send_data(framed(b""), true).expect("the stream accepts it");
    let begun = tokio::time::Instant::now();
    assert_eq!(status(&finish(response).await.1), ("4", "context deadline exceeded"));
    let took = begun.elapsed();
    assert!(took >= Duration::from_millis(49) && took < Duration::from_millis(60), "{took:?}");
    // Also the deadline of a stream, and of a unary call without a request message.
    for method in ["Chat", "Echo"] {
        let (response, _body) = client.call_with(method, &[("grpc-timeout", "1S")]).await;
        assert_eq!(status(&finish(response).await.1), ("4", "context deadline exceeded"));
    }
    let (response, _body) = client.call_with("Echo", &[("grpc-timeout", "0n")]).await;
    assert_eq!(status(&finish(response).await.1), ("4", "context deadline exceeded"));
    let (response, _body) = client.call_with("Echo", &[("grpc-timeout", "5x")]).await;
    let text = "malformed grpc-timeout: transport: timeout unit is not recognized: \"5x\"";
    assert_eq!(status(&finish(response).await.1), ("13", text));
}

#[tokio::test]
async fn stopping_ends_streams_and_waits_for_unary_calls() {
    let _waiters = WAITERS.lock().await;
    let mut client = Client::new().await;
    let (chat, _body) = client.call("Chat").await;
    let mut chat = chat.await.expect("the server sends headers").into_body();
    let (unary, mut body) = client.call("Wait").await;
    body.send_data(framed(b"late"), true).expect("the stream accepts it");
    until(|| WAITING.load(Ordering::SeqCst) == 1).await;
    client.services.stop.send_replace(true);
    assert!(chat.data().await.is_none());
    let trailers = chat
        .trailers()
        .await
        .expect("the server sends trailers")
        .expect("the response has trailers");
    assert_eq!(status(&trailers), ("14", "etcdserver: server stopped"));
    assert!(!client.server.is_finished());
    GO_ON.notify_one();
    let (message, trailers) = finish(unary).await;
    assert_eq!((message, status(&trailers)), (framed(b"late"), ("0", "")));
    client.server.await.expect("the server task ends");
}

#[tokio::test]
async fn invalid_calls_get_the_errors_of_grpc_go() {
    let client = Client::new().await;
    for (method, path, kind, expected) in [
        ("POST", "/t.T/Echo", "", (415, "3", "invalid gRPC request content-type \"\"")),
        ("POST", "/t.T/Echo", "text/x", (415, "3", "invalid gRPC request content-type \"text/x\"")),
        (
            "GET",
            "/t.T/Echo",
            "application/grpc",
            (405, "13", "Received a HEADERS frame with :method \"GET\" which should be POST"),
        ),
        ("POST", "/x.X/Y", "application/grpc+proto", (200, "12", "unknown service x.X")),
        ("POST", "/t.T/X", "application/grpc", (200, "12", "unknown method X for service t.T")),
        ("POST", "/t", "application/grpc", (200, "12", "malformed method name: \"/t\"")),
        ("GET", "/nothing", "", (404, "", "")),
        ("POST", "/health", "", (405, "", "")),
        ("GET", "/version", "", (200, "", "")),
    ] {
        let mut request = Request::builder().method(method).uri(format!("http://localhost{path}"));
        if !kind.is_empty() {
            request = request.header("content-type", kind);
        }
        let mut requests = client.requests.clone().ready().await.expect("the connection is open");
        let request = request.body(()).expect("a valid request");
        let (response, _) = requests.send_request(request, true).expect("the stream accepts it");
        let response = response.await.expect("the server responds");
        let (code, text) = status(response.headers());
        assert_eq!((response.status().as_u16(), code, text), expected, "{method} {path}");
    }
}

// Tests with raw frames, which no library would send.

struct Raw {
    io: DuplexStream,
    server: tokio::task::JoinHandle<()>,
}

impl Raw {
    async fn new(keepalive: Keepalive) -> Self {
        Self::with(keepalive, false).await
    }

    async fn with(keepalive: Keepalive, is_tls: bool) -> Self {
        let (io, server) = start_with(&services(keepalive), is_tls);
        let mut raw = Self { io, server };
        raw.send(pintle_http2::PREFACE).await;
        raw.send(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await;
        raw
    }

    async fn send(&mut self, bytes: &[u8]) {
        self.io.write_all(bytes).await.expect("the server is running");
    }

    /// Returns the payload of the next frame of this type.
    async fn receive(&mut self, kind: u8) -> Vec<u8> {
        loop {
            let mut header = [0; 9];
            self.io.read_exact(&mut header).await.expect("the server sends a frame");
            let len = u32::from_be_bytes([0, header[0], header[1], header[2]]);
            let mut payload = vec![0; len as usize];
            self.io.read_exact(&mut payload).await.expect("the frame is complete");
            if header[3] == kind {
                return payload;
            }
        }
    }
}

const PING: [u8; 17] = [0, 0, 8, 6, 0, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8];
const GOAWAY: u8 = 7;

#[tokio::test(start_paused = true)]
async fn a_client_that_pings_too_often_is_disconnected() {
    let mut raw = Raw::new(Keepalive::default()).await;
    for _ in 0..4 {
        raw.send(&PING).await;
    }
    let payload = raw.receive(GOAWAY).await;
    assert_eq!(payload[4..8], 0xb_u32.to_be_bytes());
    assert_eq!(&payload[8..], b"too_many_pings");
    drop(raw.io);
    raw.server.await.expect("the server task ends");
}

#[tokio::test(start_paused = true)]
async fn pings_over_tls_are_always_answered() {
    let mut raw = Raw::with(Keepalive::default(), true).await;
    for _ in 0..50 {
        raw.send(&PING).await;
        assert_eq!(raw.receive(6).await, PING[9..]);
        tokio::time::advance(Duration::from_secs(2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_client_is_pinged_and_then_disconnected() {
    let keepalive = Keepalive {
        interval: Duration::from_secs(10),
        timeout: Duration::from_secs(3),
        ..Keepalive::default()
    };
    let begun = tokio::time::Instant::now();
    let mut raw = Raw::new(keepalive).await;
    let data = raw.receive(6).await;
    assert_eq!(begun.elapsed().as_secs(), 10);
    let ack = [&[0, 0, 8, 6, 1, 0, 0, 0, 0], &data[..]].concat();
    raw.send(&ack).await;
    raw.receive(6).await;
    assert_eq!(begun.elapsed().as_secs(), 20);
    raw.server.await.expect("the server task ends");
    assert_eq!(begun.elapsed().as_secs(), 23);
}

#[tokio::test]
async fn any_authority_is_accepted() {
    let mut raw = Raw::new(Keepalive::default()).await;
    for (turn, authority) in ["http://127.0.0.1:2379", "#initially=[a;b]"].iter().enumerate() {
        let mut block = Vec::new();
        for (name, value) in [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", "/t.T/Fail"),
            (":authority", authority),
            ("content-type", "application/grpc"),
        ] {
            pintle_http2::encode(&mut block, name.as_bytes(), value.as_bytes());
        }
        let id = turn as u8 * 2 + 1;
        raw.send(&[0, 0, block.len() as u8, 1, 4, 0, 0, 0, id]).await;
        raw.send(&block).await;
        raw.send(&[0, 0, 5, 0, 1, 0, 0, 0, id, 0, 0, 0, 0, 0]).await;
        let answer = raw.receive(1).await;
        let text = b"100%25 gone";
        assert!(answer.windows(text.len()).any(|part| part == text));
    }
}

#[tokio::test]
async fn a_protocol_error_is_sent_before_the_connection_closes() {
    let mut raw = Raw::new(Keepalive::default()).await;
    raw.send(&[0, 0, 1, 0, 0, 0, 0, 0, 0, 0]).await;
    let payload = raw.receive(GOAWAY).await;
    assert_eq!(payload[4..8], 1_u32.to_be_bytes());
    let mut rest = Vec::new();
    raw.io.read_to_end(&mut rest).await.expect("the server closes the connection");
    drop(raw.io);
    raw.server.await.expect("the server task ends");
}
