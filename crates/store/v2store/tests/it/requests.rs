//! HTTP requests with the replies of etcd 3.4.23. Only the times differ.

use std::task::{Context, Poll, Waker};

use pintle_env::Random;
use pintle_proto::etcdserverpb::Request;
use pintle_v2store::{
    Applied, HttpRequest, KeysReply, KeysRequest, MAX_FORM_LEN, MAX_PATH_DEPTH, MemberState,
    Operation, WatchRequest, event_line,
};

use crate::client::Client;

const FORM: &str = "application/x-www-form-urlencoded";

/// Reads `PUT /v2/keys/foo?dir=true | value=1 | text/plain`. The content type of a body is that of
/// a form unless it is given; `-` stands for none.
fn parse(line: &str) -> HttpRequest<'_> {
    let mut parts = line.split(" | ");
    let (method, target) = parts.next().and_then(|text| text.split_once(' ')).expect("a target");
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let body = parts.next().unwrap_or_default();
    let content_type = match parts.next() {
        Some("-") => "",
        Some(content_type) => content_type,
        None if body.is_empty() => "",
        None => FORM,
    };
    let (content_type, body) = (content_type.as_bytes(), body.as_bytes());
    HttpRequest { method, path, query, content_type, body }
}

fn run(client: &mut Client, http: &HttpRequest<'_>) -> KeysReply {
    let member = MemberState::default();
    let request = match KeysRequest::parse(http, client.now) {
        Ok(request) => request,
        Err(rejected) => return member.reply_to_rejected(&rejected),
    };
    let (path, is_recursive) = (&*request.path, request.is_recursive);
    match &request.operation {
        Operation::Read => {
            member.reply_to_read(&client.store.reader().get(path, is_recursive, client.now))
        }
        Operation::Watch { is_stream, wait_index } => {
            let (is_stream, wait_index) = (*is_stream, *wait_index);
            let watch = WatchRequest { path, is_recursive, is_stream, wait_index };
            let mut watcher = match client.store.watch(watch) {
                Ok(watcher) => watcher,
                Err(error) => return member.reply_to_error(&error),
            };
            let mut reply = member.reply_to_watch(watcher.start_index());
            let mut context = Context::from_waker(Waker::noop());
            while let Poll::Ready(Some(event)) = watcher.poll_next(&mut context) {
                reply.body.extend(event_line(&event));
            }
            reply
        }
        Operation::Replicated(replicated) => match client.store.apply(replicated, client.now) {
            Applied::Write(result) => member.reply_to_write(&result, request.without_nodes),
            Applied::Read(result) => member.reply_to_read(&result),
            other => panic!("{other:?}"),
        },
    }
}

/// Returns the status, `X-Etcd-Index`, and the body or the header `Location`.
fn summary(http: &HttpRequest<'_>, reply: &KeysReply) -> String {
    let header = |name| reply.headers.iter().find(|header| header.0 == name);
    let index = header("X-Etcd-Index").map_or("-", |(_, index)| index);
    let body = String::from_utf8_lossy(&reply.body);
    let body = match header("Location") {
        Some((_, location)) => location,
        None if http.method == "HEAD" => "",
        None => body.trim_end_matches('\n'),
    };
    format!("{} {index} {body}", reply.status).trim_end().to_owned()
}

#[test]
fn requests_are_understood_as_by_etcd() {
    let mut client = Client::new();
    // The first index of a client in a new cluster with one member is 4.
    client.run_all(&["PUT /a", "PUT /a", "DELETE /a"]);
    let mut lines = include_str!("requests.txt").lines();
    let mut differences = Vec::new();
    while let (Some(line), Some(expected)) = (lines.next(), lines.next()) {
        let http = parse(line.strip_prefix("> ").expect("a request"));
        let found = summary(&http, &run(&mut client, &http));
        // etcd escapes the character that replaces invalid UTF-8.
        if found != expected.replace("\\ufffd", "\u{fffd}") {
            differences.push(format!("{line}\n  etcd: {expected}\n  here: {found}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// The server adds `Date`, the length and the headers of CORS.
#[test]
fn replies_have_the_headers_of_etcd() {
    let now = Client::new().now;
    let member = MemberState { cluster_id: 0x55_e652_680c_335b, raft_index: 6, raft_term: 2 };
    let read = Client::new().store.reader().get("/1", false, now);
    let watch = member.reply_to_watch(4);
    let reject = |line| match KeysRequest::parse(&parse(line), now) {
        Ok(request) => panic!("{request:?}"),
        Err(rejected) => member.reply_to_rejected(&rejected),
    };
    let no_sniffing = "X-Content-Type-Options: nosniff";
    let text = "Content-Type: text/plain; charset=utf-8";
    let html = "Content-Type: text/html; charset=utf-8";
    let json = "Content-Type: application/json";
    let cluster = "X-Etcd-Cluster-Id: 55e652680c335b";
    let raft = ["X-Raft-Index: 6", "X-Raft-Term: 2"];
    for (reply, headers) in [
        (member.reply_to_read(&read), vec![json, cluster, "X-Etcd-Index: 0", raft[0], raft[1]]),
        (watch, vec![json, cluster, "X-Etcd-Index: 4", raft[0], raft[1]]),
        (reject("GET /v2/keys?dir=x"), vec![json, cluster, "X-Etcd-Index: 0"]),
        (reject("GET /v2/keysfoo"), vec![text, no_sniffing]),
        (reject("GET /v2/keys/%"), vec![text, "Connection: close"]),
        (reject("PATCH /v2/keys"), vec![text, "Allow: HEAD,GET,PUT,POST,DELETE", no_sniffing]),
        (reject("GET /v2/keys//"), vec!["Location: /v2/keys/", html]),
        (reject("HEAD /v2/keys//"), vec!["Location: /v2/keys/", html]),
        (reject("PUT /v2/keys//"), vec!["Location: /v2/keys/"]),
    ] {
        let found = reply.headers.iter().map(|(name, value)| format!("{name}: {value}"));
        assert_eq!(found.collect::<Vec<_>>(), headers, "{}", reply.status);
    }
    let redirect = reject("GET /v2/keys/a//b%3Fc%20d\"<&'?x=\"<&'%20");
    let link = "/v2/keys/a/b%3Fc%20d%22%3C&amp;%27?x=&#34;&lt;&amp;&#39;%20";
    let body = format!("<a href=\"{link}\">Moved Permanently</a>.\n\n");
    assert_eq!(String::from_utf8_lossy(&redirect.body), body);
}

/// Compares with the log of etcd after the same requests, without the id at the start of an entry.
#[test]
fn log_entries_are_those_of_etcd() {
    for (line, expected) in [
        (
            "PUT /v2/keys/foo/ | value=b%ffr&refresh=false",
            &b"\x12\x03PUT\x1a\x06/1/foo\x22\x03b\xffr\x28\0\x32\0\x38\0\x48\0\x50\0\x58\0\x60\0\
              \x68\0\x70\0\x78\0\x80\x01\0\x88\x01\0"[..],
        ),
        (
            "DELETE /v2/keys/foo?prevExist=true&prevValue=x&prevIndex=300&recursive=1&dir=1&stream=1\
             &sorted=1",
            b"\x12\x06DELETE\x1a\x06/1/foo\x22\0\x28\x01\x32\x01x\x38\xac\x02\x40\x01\x48\0\x50\0\
              \x58\0\x60\x01\x68\x01\x70\0\x78\0\x80\x01\x01",
        ),
        (
            "GET /v2/keys/foo?quorum=true&wait=true&waitIndex=5",
            b"\x12\x04QGET\x1a\x06/1/foo\x22\0\x28\0\x32\0\x38\0\x48\0\x50\x01\x58\x05\x60\0\x68\0\
              \x70\x01\x78\0\x80\x01\0",
        ),
    ] {
        match KeysRequest::parse(&parse(line), Client::new().now).expect("valid").operation {
            Operation::Replicated(request) => {
                let entry = pintle_proto::Message::encode_to_vec(&Request { id: None, ..*request });
                assert_eq!(entry.escape_ascii().to_string(), expected.escape_ascii().to_string());
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_snapshot_keeps_the_original_of_a_key_that_is_not_utf_8() {
    let mut client = Client::new();
    run(&mut client, &parse("PUT /v2/keys/m%FCller | value=1"));
    // A member of etcd may accept this write.
    run(&mut client, &parse("PUT /v2/keys/m%F6ller | value=2"));
    let snapshot = pintle_v2store::Snapshot::decode(&client.store.snapshot().encode());
    client.store.restore(snapshot.expect("the snapshot is valid"));
    let check = |path: &'static [u8]| {
        let write =
            pintle_proto::etcdserverpb::Request { path: Some(path.into()), ..Default::default() };
        client.store.reader().check_original_key(&write).ok()
    };
    assert_eq!(check(b"/1/m\xfcller"), Some(pintle_v2store::WriteTarget::Own));
    assert_eq!(check(b"/1/m\xf6ller"), None);
    assert_eq!(check(b"/1/m\xf6ller/below"), None);
}

#[test]
fn permissions_see_the_key_as_the_client_wrote_it() {
    let parse = |line| KeysRequest::parse(&parse(line), Client::new().now).expect("valid");
    let found = ["GET /v2/keys", "GET /v2/keys/", "GET /v2/keys/a%62/", "GET /v2/keys/%C3%A9"]
        .map(|line| (parse(line).key, parse(line).path));
    let expected = [("", "/1"), ("/", "/1"), ("/ab/", "/1/ab"), ("/é", "/1/é")];
    assert_eq!(found, expected.map(|(key, path)| (key.to_owned(), path.to_owned())));
}

#[test]
fn forms_and_new_paths_have_a_size_limit() {
    let mut client = Client::new();
    let too_deep = |depth| {
        format!(
            "400 0 {{\"errorCode\":209,\"message\":\"Invalid field\",\"cause\":\"the path has \
             {depth} elements, more than the limit of {MAX_PATH_DEPTH}\",\"index\":0}}"
        )
    };
    for (method, depth, status) in [
        ("PUT", MAX_PATH_DEPTH + 1, &*too_deep(1001)),
        ("POST", MAX_PATH_DEPTH, &*too_deep(1001)),
        ("GET", MAX_PATH_DEPTH + 1, "404"),
        ("DELETE", MAX_PATH_DEPTH + 1, "404"),
        ("PUT", MAX_PATH_DEPTH, "201"),
        ("POST", MAX_PATH_DEPTH - 1, "201"),
    ] {
        let line = format!("{method} /v2/keys{}", "/a".repeat(depth));
        let http = parse(&line);
        let reply = summary(&http, &run(&mut client, &http));
        assert!(reply.starts_with(status), "{method} {depth}: {reply}");
    }

    let mut body = format!("value={}", "x".repeat(MAX_FORM_LEN - 6));
    let mut put = |body: &str| {
        let http = HttpRequest { body: body.as_bytes(), ..parse("PUT /v2/keys/big | x") };
        summary(&http, &run(&mut client, &http))
    };
    assert!(put(&body).starts_with("201"));
    body.push('x');
    assert!(put(&body).contains(r#""errorCode":210,"message":"Invalid POST form""#));
    assert!(put(&body).contains(r#""cause":"http: POST too large","index":0}"#));
}

/// Changes bytes of the recorded requests.
#[test]
fn damaged_requests_cause_no_panic() {
    const BYTES: &[u8] = b"%%%&=;+/.? \"\\0f\x00\x7f\xc3\xff";
    let mut client = Client::new();
    let mut random = Random::new(1);
    let requests = include_str!("requests.txt").lines().filter_map(|line| line.strip_prefix("> "));
    for request in requests {
        let mut line = request.as_bytes().to_vec();
        for _ in 0..3 {
            let at = random.index(line.len());
            line[at] = BYTES[random.index(BYTES.len())];
        }
        let line = String::from_utf8_lossy(&line);
        if line.split(" | ").next().is_some_and(|target| target.contains(' ')) {
            run(&mut client, &parse(&line));
        }
    }
}
