//! Tests against servers with predefined responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use h2::server::SendResponse;
use http::{HeaderMap, HeaderValue, Request, Response};
use pintle_proto::Code;
use pintle_proto::Message;
use pintle_proto::etcdserverpb::{
    AuthenticateResponse, PutRequest, PutResponse, RangeRequest, RangeResponse, ResponseHeader,
    ResponseOp, TxnRequest, TxnResponse, WatchResponse, request_op, response_op,
};
use pintle_proto::mvccpb::{Event, KeyValue};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::{
    Channel, ChannelOptions, ClusterClient, ConditionalPut, Error, KeyWriter, Metadata, Options,
    PutOutcome, RetryPolicy, User, Watcher,
};

const AUTH_NOT_ENABLED: &str = Error::AUTH_NOT_ENABLED;

fn options(endpoints: &[String]) -> Options {
    Options {
        endpoints: endpoints.to_vec(),
        dial_timeout: Duration::from_secs(20),
        request_timeout: Duration::from_secs(20),
        keepalive_time: Duration::from_secs(2),
        keepalive_timeout: Duration::from_secs(6),
        user: None,
        tls: crate::DialOptions::default(),
    }
}

async fn bind() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
    let address = listener.local_addr().expect("the listener is bound").to_string();
    (listener, address)
}

/// The response of a test server to a call: encoded messages and the final status.
struct TestResponse {
    messages: Vec<Bytes>,
    /// `None` if the call stays open.
    status: Option<(&'static str, &'static str)>,
}

fn ok_response(message: &impl Message) -> TestResponse {
    TestResponse { messages: vec![frame(message)], status: Some(("0", "")) }
}

fn error_response(code: &'static str, message: &'static str) -> TestResponse {
    TestResponse { messages: Vec::new(), status: Some((code, message)) }
}

fn frame(message: &impl Message) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_u8(0);
    frame.put_u32(u32::try_from(message.encoded_len()).expect("the message is short"));
    message.encode(&mut frame).expect("the buffer is large enough");
    frame.freeze()
}

/// Serves one connection after another. `answer` gets the path, the token and the first message.
fn serve(
    listener: TcpListener,
    answer: impl Fn(&str, &str, Bytes) -> TestResponse + Send + Sync + 'static,
) -> JoinHandle<()> {
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            serve_one(socket, &answer).await;
        }
    })
}

async fn serve_one(
    socket: TcpStream,
    answer: &(impl Fn(&str, &str, Bytes) -> TestResponse + Sync),
) {
    let Ok(mut connection) = h2::server::handshake(socket).await else { return };
    let mut open = Vec::new();
    while let Some(Ok((request, respond))) = connection.accept().await {
        let (head, mut body) = request.into_parts();
        let token = head.headers.get("token").and_then(|token| token.to_str().ok());
        let (path, token) = (head.uri.path().to_owned(), token.unwrap_or_default().to_owned());
        // The message arrives only while the connection is polled.
        let first = tokio::select! {
            first = body.data() => first,
            _ = connection.accept() => None,
        };
        let first = first.and_then(Result::ok).unwrap_or_default();
        let response = answer(&path, &token, first.slice(5.min(first.len())..));
        open.extend(reply(respond, response));
    }
}

fn reply(
    mut respond: SendResponse<Bytes>,
    response: TestResponse,
) -> Option<h2::SendStream<Bytes>> {
    let mut head = Response::new(());
    let mut trailers = HeaderMap::new();
    if let Some((code, message)) = response.status {
        trailers.insert("grpc-status", HeaderValue::from_static(code));
        trailers.insert("grpc-message", HeaderValue::from_static(message));
    }
    if response.messages.is_empty() && response.status.is_some() {
        *head.headers_mut() = trailers;
        respond.send_response(head, true).expect("the connection is open");
        return None;
    }
    let mut stream = respond.send_response(head, false).expect("the connection is open");
    for message in response.messages {
        stream.send_data(message, false).expect("the connection is open");
    }
    if response.status.is_some() {
        stream.send_trailers(trailers).expect("the connection is open");
        return None;
    }
    Some(stream)
}

fn range_response(value: &'static str) -> RangeResponse {
    let kv = KeyValue { value: Bytes::from_static(value.as_bytes()), ..KeyValue::default() };
    RangeResponse { kvs: vec![kv], count: 1, ..RangeResponse::default() }
}

#[tokio::test]
async fn puts_and_gets_keys() {
    let (listener, address) = bind().await;
    let server = serve(listener, |path, token, request| {
        assert_eq!(token, "");
        match path {
            "/etcdserverpb.KV/Range" => {
                let request = RangeRequest::decode(request).expect("the request is valid");
                let alone = request.range_end.is_empty();
                ok_response(&range_response(if alone { "one" } else { "all" }))
            }
            "/etcdserverpb.KV/Put" => ok_response(&PutResponse {
                header: Some(ResponseHeader { revision: 7, ..ResponseHeader::default() }),
                ..PutResponse::default()
            }),
            other => panic!("{other}"),
        }
    });
    let client = ClusterClient::pick_first(options(&[format!("http://{address}")]))
        .expect("the endpoints are valid");
    assert_eq!(client.get("k").await.expect("the server responds").kvs[0].value, "one");
    let put = client.write(&PutRequest::default()).await.expect("the server responds");
    assert_eq!(put.header.map(|header| header.revision), Some(7));
    drop(client);
    server.abort();
}

#[tokio::test]
async fn a_put_that_overwrites_compares_at_first_and_does_not_wait_for_a_busy_key() {
    let (listener, address) = bind().await;
    let comparisons = Arc::new(std::sync::Mutex::new(Vec::new()));
    let seen = Arc::clone(&comparisons);
    let server = serve(listener, move |_, _, request| {
        let txn = TxnRequest::decode(request).expect("the request is valid");
        if matches!(txn.success[0].request, Some(request_op::Request::RequestPut(_))) {
            seen.lock().unwrap().push(txn.compare.len());
        }
        let response = Some(response_op::Response::ResponseRange(range_response("busy")));
        let (succeeded, responses) = (txn.compare.is_empty(), vec![ResponseOp { response }]);
        ok_response(&TxnResponse { succeeded, responses, ..TxnResponse::default() })
    });
    let client = ClusterClient::pick_first(options(&[format!("http://{address}")]))
        .expect("the endpoints are valid");
    let put = ConditionalPut { put: PutRequest::default(), replaces: None };
    let outcomes = KeyWriter::new(client, false).write(&[put]).await;
    assert_eq!(outcomes, Ok(vec![PutOutcome::Overwritten]));
    assert_eq!(*comparisons.lock().unwrap(), [1, 0]);
    server.abort();
}

#[tokio::test]
async fn returns_status_errors_and_keeps_the_connection() {
    let (listener, address) = bind().await;
    let server = serve(listener, |path, _, _| match path {
        "/etcdserverpb.KV/Put" => error_response("3", "etcdserver: key is not provided %C3%A4"),
        // An error status can also follow a message.
        _ => TestResponse { status: Some(("8", "no space")), ..ok_response(&range_response("x")) },
    });
    let client = ClusterClient::pick_first(options(&[address])).expect("the endpoints are valid");
    let status = |code, message: &str| Error::Status { code, message: message.to_owned() };
    let error =
        client.write(&PutRequest::default()).await.expect_err("the server returns an error");
    assert_eq!(error, status(Code::InvalidArgument, "etcdserver: key is not provided ä"));
    assert_eq!(
        client.get("k").await.expect_err("the server returns an error"),
        status(Code::ResourceExhausted, "no space")
    );
    drop(client);
    server.abort();
}

#[tokio::test]
async fn tries_the_next_endpoint_after_a_failure() {
    let nowhere = format!("127.0.0.1:{}", pintle_testkit::free_port());
    let (failing, first) = bind().await;
    let (good, second) = bind().await;
    let servers = [
        serve(failing, |_, _, _| error_response("14", "etcdserver: no leader")),
        serve(good, |_, _, _| ok_response(&range_response("second"))),
    ];
    let client = ClusterClient::pick_first(options(&[nowhere.clone(), first, second]))
        .expect("the endpoints are valid");
    let failed = client.get("k").await.expect_err("the first reachable endpoint returns an error");
    assert!(matches!(failed, Error::Status { code: Code::Unavailable, .. }), "{failed}");
    assert_eq!(client.get("k").await.expect("the server responds").kvs[0].value, "second");
    drop(client);
    let client = ClusterClient::pick_first(options(&[nowhere])).expect("the endpoints are valid");
    let failed = client.get("k").await.expect_err("no endpoint is reachable");
    assert!(matches!(failed, Error::Unreachable { .. }), "{failed}");
    servers.iter().for_each(JoinHandle::abort);
    assert!(matches!(ClusterClient::pick_first(options(&[])), Err(Error::Endpoint { .. })));
}

#[tokio::test]
async fn sends_the_token_after_authentication() {
    let (listener, address) = bind().await;
    let server = serve(listener, |path, token, _| match (path, token) {
        ("/etcdserverpb.Auth/Authenticate", "") => ok_response(&AuthenticateResponse {
            token: "simple.1".to_owned(),
            ..AuthenticateResponse::default()
        }),
        (_, "simple.1") => ok_response(&range_response("for you")),
        _ => error_response("16", "etcdserver: invalid auth token"),
    });
    let user = User { name: "root".to_owned(), password: "secret".to_owned() };
    assert!(!format!("{user:?}").contains("secret"));
    let options = Options { user: Some(user), ..options(&[address]) };
    let client = ClusterClient::pick_first(options).expect("the endpoints are valid");
    assert_eq!(client.get("k").await.expect("the server responds").kvs[0].value, "for you");
    drop(client);
    server.abort();
}

#[tokio::test]
async fn repeats_a_call_with_a_new_token() {
    let (listener, address) = bind().await;
    let logins = AtomicUsize::new(0);
    let server = serve(listener, move |path, token, _| match (path, token) {
        ("/etcdserverpb.Auth/Authenticate", _) => ok_response(&AuthenticateResponse {
            token: logins.fetch_add(1, Ordering::Relaxed).to_string(),
            ..AuthenticateResponse::default()
        }),
        (_, "0") => error_response("16", "etcdserver: invalid auth token"),
        (_, "1") => error_response("3", "etcdserver: revision of auth store is old"),
        (_, "2") => error_response("14", "etcdserver: request timed out"),
        _ => ok_response(&range_response("for you")),
    });
    let user = Some(User { name: "root".to_owned(), password: "secret".to_owned() });
    let client =
        ClusterClient::pick_first(Options { user, ..options(&[address]) }).expect("it is valid");
    client.get("k").await.expect_err("only the next connection has a new token");
    assert_eq!(client.get("k").await.expect("the server responds").kvs[0].value, "for you");
    server.abort();
}

#[tokio::test]
async fn a_client_with_one_connection_makes_no_second_one() {
    let (listener, address) = bind().await;
    let server = serve(listener, |_, _, _| ok_response(&range_response("v")));
    let client = ClusterClient::with_one_connection(options(&[address])).expect("it is valid");
    client.get("k").await.expect("the server responds");
    client.get("k").await.expect("the connection is open");
    client.reconnect();
    assert!(matches!(client.get("k").await, Err(Error::Lost(_))));
    server.abort();
}

#[tokio::test]
async fn reports_failed_authentication_and_continues_if_auth_is_disabled() {
    for (code, message) in [
        ("3", "etcdserver: authentication failed, invalid user ID or password"),
        ("9", AUTH_NOT_ENABLED),
    ] {
        let (listener, address) = bind().await;
        let server = serve(listener, move |path, token, _| {
            assert_eq!(token, "");
            let login = path == "/etcdserverpb.Auth/Authenticate";
            if login {
                error_response(code, message)
            } else {
                ok_response(&range_response("for all"))
            }
        });
        let user = Some(User { name: "root".to_owned(), password: "wrong".to_owned() });
        let client = ClusterClient::pick_first(Options { user, ..options(&[address]) })
            .expect("the endpoints are valid");
        match client.get("k").await {
            Ok(answer) => assert_eq!((&*answer.kvs[0].value, code), (&b"for all"[..], "9")),
            Err(Error::Authentication(error)) => assert!(error.to_string().ends_with(message)),
            Err(other) => panic!("{other}"),
        }
        drop(client);
        server.abort();
    }
}

fn watch_response(events: &[&'static str]) -> WatchResponse {
    let events = events.iter().map(|value| Event {
        kv: Some(KeyValue { value: Bytes::from_static(value.as_bytes()), ..KeyValue::default() }),
        ..Event::default()
    });
    WatchResponse { events: events.collect(), ..WatchResponse::default() }
}

#[tokio::test]
async fn a_watch_returns_events_until_it_is_cancelled() {
    let (listener, address) = bind().await;
    let server = serve(listener, |_, _, _| {
        let created = WatchResponse { created: true, ..WatchResponse::default() };
        let ended = WatchResponse {
            canceled: true,
            cancel_reason: "enough".to_owned(),
            ..WatchResponse::default()
        };
        let all = [created, watch_response(&["a", "b"]), watch_response(&["c"])];
        let messages = all.iter().chain([&ended]).map(frame).collect();
        TestResponse { messages, status: None }
    });
    let client = ClusterClient::pick_first(options(&[address])).expect("the endpoints are valid");
    let mut watch = Watcher::of_prefix(client, "k".into(), 5);
    watch.next_events().await.expect("the watch is created");
    assert_eq!(watch.next_events().await.expect("the watch returns events").len(), 2);
    assert_eq!(watch.next_events().await.expect("the watch returns events").len(), 1);
    assert_eq!(watch.next_events().await, Err(Error::Canceled("enough".to_owned())));
    drop(watch);
    server.abort();
}

#[tokio::test]
async fn a_watch_fails_when_the_server_stops_answering_pings() {
    let (listener, address) = bind().await;
    let (fell_silent, silent) = tokio::sync::oneshot::channel();
    let server = tokio::spawn(async move {
        let (socket, _) = listener.accept().await.expect("the client connects");
        let mut connection = h2::server::handshake(socket).await.expect("the client connects");
        let (_, respond): (Request<_>, _) = connection
            .accept()
            .await
            .expect("the client makes a call")
            .expect("the client makes a call");
        let created = WatchResponse { created: true, ..WatchResponse::default() };
        let response = TestResponse { messages: vec![frame(&created)], status: None };
        let stream = reply(respond, response);
        // Poll the connection until the client has received the response, then stop responding.
        tokio::select! {
            _ = connection.accept() => {}
            _ = silent => {}
        }
        std::future::pending::<()>().await;
        drop((connection, stream));
    });
    let client = ClusterClient::pick_first(options(&[address])).expect("the endpoints are valid");
    let before_connecting = tokio::time::Instant::now();
    let mut watch = Watcher::of_prefix(client, "k".into(), 5);
    watch.next_events().await.expect("the watch is created");
    fell_silent.send(()).expect("the server is running");
    tokio::time::pause();
    let paused = tokio::time::Instant::now();
    let lost = watch.next_events().await.expect_err("the server does not respond");
    assert!(matches!(lost, Error::Lost(_)), "{lost}");
    // The minimum ping interval is ten seconds. It starts between the two instants.
    let (at_least, at_most) = (paused.elapsed(), before_connecting.elapsed());
    assert!(at_most >= Duration::from_secs(15), "{at_most:?}");
    assert!(at_least < Duration::from_secs(18), "{at_least:?}");
    server.abort();
}

#[tokio::test]
async fn a_watch_that_is_not_confirmed_fails_after_the_time_of_a_call() {
    let (listener, address) = bind().await;
    let server = serve(listener, |_, _, _| TestResponse { messages: Vec::new(), status: None });
    let options = Options { request_timeout: Duration::from_millis(200), ..options(&[address]) };
    let client = ClusterClient::pick_first(options).expect("the endpoints are valid");
    let mut watcher = Watcher::of_prefix(client, "k".to_owned(), 1);
    let error = watcher.next_events().await.expect_err("the server is silent");
    assert!(error.to_string().contains("deadline exceeded"), "{error}");
    server.abort();
}

#[tokio::test]
async fn rejects_invalid_grpc_messages() {
    for bytes in [&b"\x01\0\0\0\x01x"[..], b"\0\0\0\0\x02\xff\xff", b""] {
        let (listener, address) = bind().await;
        let server = serve(listener, move |_, _, _| TestResponse {
            messages: vec![Bytes::from_static(bytes)],
            status: Some(("0", "")),
        });
        let client =
            ClusterClient::pick_first(options(&[address])).expect("the endpoints are valid");
        let lost = client.get("k").await.expect_err("the response is invalid");
        assert!(matches!(lost, Error::Lost(_)), "{lost}");
        drop(client);
        server.abort();
    }
}

const PUT: &str = "/etcdserverpb.KV/Put";

fn channel(endpoints: &[String]) -> Channel {
    channel_with_limit(endpoints, 1000)
}

fn channel_with_limit(endpoints: &[String], max_send_bytes: usize) -> Channel {
    let options = ChannelOptions {
        max_send_bytes,
        max_receive_bytes: 1000,
        ..options(endpoints).for_channel()
    };
    Channel::new(options).expect("the endpoints are valid")
}

/// Starts a server that counts calls and closes the connection during the first `first` ones.
async fn server_that_fails_first(
    first: usize,
) -> (String, std::sync::Arc<AtomicUsize>, JoinHandle<()>) {
    let (listener, address) = bind().await;
    let calls = std::sync::Arc::new(AtomicUsize::new(0));
    let count = std::sync::Arc::clone(&calls);
    let server = tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let Ok(mut connection) = h2::server::handshake(socket).await else { continue };
            while let Some(Ok((request, respond))) = connection.accept().await {
                if count.fetch_add(1, Ordering::SeqCst) < first {
                    break;
                }
                tokio::spawn(async move {
                    let mut body = request.into_body();
                    while let Some(Ok(data)) = body.data().await {
                        body.flow_control().release_capacity(data.len()).expect("it was received");
                    }
                    reply(respond, ok_response(&range_response("v")));
                });
            }
        }
    });
    (address, calls, server)
}

#[tokio::test]
async fn does_not_retry_non_repeatable_calls() {
    let (address, calls, server) = server_that_fails_first(1).await;
    let channel = channel(&[address]);
    let metadata = Metadata::default();
    let lost = channel.unary(PUT, &metadata, b"", RetryPolicy::NonRepeatable).await;
    assert!(matches!(lost, Err(Error::Lost(_))), "{lost:?}");
    assert_eq!(calls.load(Ordering::SeqCst), 1);
    // The next call reconnects.
    channel
        .unary(PUT, &metadata, b"", RetryPolicy::NonRepeatable)
        .await
        .expect("the server responds");
    assert_eq!(calls.load(Ordering::SeqCst), 2);
    server.abort();
}

#[tokio::test]
async fn retries_repeatable_calls() {
    let (address, calls, server) = server_that_fails_first(3).await;
    let channel = channel(&[address]);
    let metadata = Metadata::default();
    channel.unary(PUT, &metadata, b"", RetryPolicy::Repeatable).await.expect("the server responds");
    assert_eq!(calls.load(Ordering::SeqCst), 4);
    server.abort();
}

/// The message is so large that the connection ends before it is sent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retries_repeatable_calls_whose_message_was_not_sent() {
    let (address, _, server) = server_that_fails_first(3).await;
    let message = vec![0; 32 << 20];
    let channel = channel_with_limit(&[address], message.len());
    channel
        .unary(PUT, &Metadata::default(), &message, RetryPolicy::Repeatable)
        .await
        .expect("the server responds");
    server.abort();
}

#[tokio::test]
async fn balances_calls_over_reachable_endpoints() {
    let nowhere = format!("127.0.0.1:{}", pintle_testkit::free_port());
    let (one, other) = (server_that_fails_first(0).await, server_that_fails_first(0).await);
    let channel = channel(&[nowhere.clone(), one.0.clone(), other.0.clone()]);
    let metadata = Metadata::default();
    let put = async || {
        let response = channel.unary(PUT, &metadata, b"", RetryPolicy::NonRepeatable).await;
        response.expect("the server responds");
    };
    let counts = || [&one.1, &other.1].map(|count| count.load(Ordering::SeqCst));
    // One endpoint gets all calls until the other is connected, too.
    let started = tokio::time::Instant::now();
    while counts().contains(&0) {
        assert!(started.elapsed() < Duration::from_secs(60), "{:?}", counts());
        put().await;
    }
    let before = counts();
    for _ in 0..20 {
        put().await;
    }
    assert!((0..2).all(|at| counts()[at] >= before[at] + 5), "{before:?}, {:?}", counts());
    assert!(
        !channel
            .set_endpoints(&[nowhere, one.0.clone(), other.0])
            .expect("the endpoints are valid")
    );
    assert!(channel.set_endpoints(&[one.0]).expect("the endpoints are valid"));
    let before = other.1.load(Ordering::SeqCst);
    put().await;
    assert_eq!(other.1.load(Ordering::SeqCst), before);
    assert!(channel.set_endpoints(&[]).is_err());
    one.2.abort();
    other.2.abort();
}

#[tokio::test]
async fn rejects_too_large_requests_before_sending() {
    let (address, calls, server) = server_that_fails_first(0).await;
    let channel = channel(&[address]);
    let large = vec![0; 1001];
    let error = channel.unary(PUT, &Metadata::default(), &large, RetryPolicy::Repeatable).await;
    assert!(matches!(error, Err(Error::Status { code: Code::ResourceExhausted, .. })), "{error:?}");
    assert_eq!(calls.load(Ordering::SeqCst), 0);
    server.abort();
}

const LEARNER: &str = "etcdserver: rpc not supported for learner";

/// Returns a channel to two servers that together fail the first calls, and the number of calls.
/// Later calls get their request as the response.
async fn channel_that_fails_first(
    failures: usize,
    (code, message): (&'static str, &'static str),
) -> (Channel, std::sync::Arc<AtomicUsize>) {
    let (calls, mut endpoints) = (std::sync::Arc::new(AtomicUsize::new(0)), Vec::new());
    for (listener, address) in [bind().await, bind().await] {
        let calls = std::sync::Arc::clone(&calls);
        serve(listener, move |_, _, request| match calls.fetch_add(1, Ordering::SeqCst) {
            call if call < failures => error_response(code, message),
            _ => ok_response(&RangeResponse::decode(request).expect("the request is valid")),
        });
        endpoints.push(address);
    }
    (channel(&endpoints), calls)
}

#[tokio::test]
async fn a_stream_that_a_learner_refuses_is_repeated_with_its_request() {
    let (channel, calls) = channel_that_fails_first(3, ("9", LEARNER)).await;
    let mut call = channel.stream(PUT, &Metadata::default()).await.expect("it is reachable");
    call.send_bytes(&range_response("v").encode_to_vec(), false).expect("the call is open");
    // Each attempt to receive is dropped at its first wait.
    let response = loop {
        tokio::select! {
            biased;
            response = call.next_bytes() => break response,
            () = tokio::task::yield_now() => {}
        }
    };
    assert_eq!(
        (response, calls.load(Ordering::SeqCst)),
        (Ok(Some(range_response("v").encode_to_vec().into())), 4)
    );
}

#[tokio::test]
async fn a_write_is_repeated_only_if_it_was_not_executed() {
    for (status, read_calls, write_calls) in [
        (("9", LEARNER), 2, 2),
        (("14", LEARNER), 2, 2),
        (("14", "etcdserver: leader changed"), 2, 1),
        (("1", "context canceled"), 2, 1),
        (("4", "context deadline exceeded"), 2, 1),
        (("7", "etcdserver: permission denied"), 1, 1),
    ] {
        for (policy, expected) in
            [(RetryPolicy::Repeatable, read_calls), (RetryPolicy::NonRepeatable, write_calls)]
        {
            let (channel, calls) = channel_that_fails_first(1, status).await;
            let result = channel.unary(PUT, &Metadata::default(), b"", policy).await;
            let found = (calls.load(Ordering::SeqCst), result.is_ok());
            assert_eq!(found, (expected, expected == 2), "{status:?} {policy:?}");
        }
    }
}

#[tokio::test]
async fn a_watch_skips_a_learner() {
    let ((learner, first), (voter, second)) = (bind().await, bind().await);
    serve(learner, |_, _, _| error_response("9", LEARNER));
    serve(voter, |_, _, _| ok_response(&WatchResponse { created: true, ..Default::default() }));
    let client =
        ClusterClient::pick_first(options(&[first, second])).expect("the endpoints are valid");
    Watcher::of_prefix(client, "k".into(), 0).next_events().await.expect("the voter responds");
}
