//! Requests to a member, without a connection.

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use pintle_proto::json::encode_base64;
use tokio::sync::oneshot;

use crate::audit::{Audit, AuditFilter};
use crate::auth::TestMember;
use crate::http_body::{BodyAborted, HttpBody, Request, RequestBody};

struct Client<'a> {
    member: &'a TestMember,
    /// User name and password.
    user: Option<&'a str>,
}

impl Client<'_> {
    /// Sends a request such as `PUT /v2/keys/a value=1`.
    async fn run(&self, line: &str) -> String {
        let mut words = line.splitn(3, ' ');
        let (method, uri) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
        let body = Bytes::from(words.next().unwrap_or_default().to_owned());
        let body = Full::new(body).map_err(|never| match never {}).boxed_unsync();
        let response =
            super::answer(&self.member.services.router.v2, self.request(method, uri, body));
        let response = response.await;
        let status = response.status().as_u16();
        let body = response.into_body().collect().await.expect("it cannot fail").to_bytes();
        format!("{status} {}", String::from_utf8_lossy(&body).trim_end())
    }

    fn request(&self, method: &str, uri: &str, body: RequestBody) -> Request {
        let request = http::Request::builder()
            .method(method)
            .uri(uri)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let request = match self.user {
            Some(user) => {
                let mut header = b"Basic ".to_vec();
                encode_base64(user.as_bytes(), &mut header);
                request.header(AUTHORIZATION, header)
            }
            None => request,
        };
        let (parts, ()) = request.body(()).expect("a valid request").into_parts();
        Request::new(parts, body, None)
    }
}

#[tokio::test]
async fn only_one_of_two_concurrent_keys_with_the_same_stored_name_is_written() {
    let member = TestMember::new().await;
    let client = Client { member: &member, user: None };
    let replies = tokio::join!(client.run("PUT /v2/keys/%FC"), client.run("PUT /v2/keys/%F6"));
    assert_ne!(replies.0.starts_with("400"), replies.1.starts_with("400"), "{replies:?}");
}

#[tokio::test]
async fn a_key_that_is_not_utf_8_is_refused_only_if_it_would_overwrite_another() {
    let member = TestMember::new().await;
    let client = Client { member: &member, user: None };
    for (request, expected) in [
        ("PUT /v2/keys/m%EF%BF%BDller?value=first", "201"),
        ("PUT /v2/keys/m%FCller?value=other", "400"),
        ("DELETE /v2/keys/m%EF%BF%BDller", "200"),
        ("PUT /v2/keys/m%FCller?value=first", "201"),
        ("PUT /v2/keys/m%EF%BF%BDller?value=other", "400"),
        ("PUT /v2/keys/m%EF%BF%BDller?value=second&prevExist=true", "200"),
        ("PUT /v2/keys/m%F6ller?value=other", "400"),
        ("DELETE /v2/keys/m%F6ller", "400"),
        ("PUT /v2/keys/m%FCller/?value=third&prevValue=second", "200"),
        ("GET /v2/keys/m%FCller", "200"),
        ("DELETE /v2/keys/m%FCller", "200"),
        ("PUT /v2/keys/m%F6ller?value=other", "201"),
        ("POST /v2/keys/%FE/queue?value=job", "201"),
        ("PUT /v2/keys/%FF/k?value=other", "400"),
        ("POST /v2/keys/%FF?value=other", "400"),
        ("PUT /v2/keys/%FE/k?value=own", "201"),
        ("DELETE /v2/keys/%FF?recursive=true", "400"),
        ("DELETE /v2/keys/%EF%BF%BD/k", "200"),
        ("DELETE /v2/keys/%FE?recursive=true", "200"),
        (r#"PUT /v2/auth/roles/%EF%BF%BD {"role":"\ufffd"}"#, "201"),
        ("DELETE /v2/auth/roles/%FE", "400"),
    ] {
        let reply = client.run(request).await;
        assert!(reply.starts_with(expected), "{request}: {reply}");
    }
}

#[tokio::test]
async fn users_have_the_permissions_of_their_roles() {
    let member = TestMember::new().await;
    let client = |user| Client { member: &member, user };
    let (anyone, root, reader) = (client(None), client(Some("root:p:w")), client(Some("u:secret")));
    for (request, status) in [
        ("PUT /v2/keys/a/b value=1", "201"),
        (r#"PUT /v2/auth/users/root {"user":"root","password":"p:w"}"#, "201"),
        (r#"PUT /v2/auth/users/u {"user":"u","password":"secret","roles":["r"]}"#, "200"),
        (r#"PUT /v2/auth/roles/r {"role":"r","permissions":{"kv":{"read":["/a/*"]}}}"#, "201"),
        ("PUT /v2/auth/enable", "200"),
    ] {
        let reply = anyone.run(request).await;
        assert!(reply.starts_with(status), "{request}: {reply}");
    }
    let denied = r#"401 {"errorCode":110,"message":"The request requires user authentication","#;
    for (client, request, expected) in [
        (&reader, "GET /v2/keys/a/b", "200"),
        (&reader, "GET /v2/keys/a/b?quorum=true", "200"),
        (&reader, "PUT /v2/keys/a/b value=2", denied),
        (&reader, "GET /v2/keys/b", denied),
        (&reader, "GET /v2/auth/users", r#"401 {"message":"Insufficient credentials"}"#),
        (&reader, "DELETE /v2/members/1", "401"),
        (&client(Some("u:wrong")), "GET /v2/keys/a/b", denied),
        (&client(Some("none:secret")), "GET /v2/keys/a/b", denied),
        (&anyone, "GET /v2/keys/a/b", "200"),
        (&anyone, "DELETE /v2/auth/enable", "401"),
        (&root, "DELETE /v2/auth/roles/guest", "200"),
        (&anyone, "GET /v2/keys/a/b", denied),
        (&root, "PUT /v2/keys/a/b value=2", "200"),
        (&root, "DELETE /v2/auth/enable", "200"),
        (&anyone, "GET /v2/keys/a/b", "200"),
    ] {
        let reply = client.run(request).await;
        assert!(reply.starts_with(expected), "{:?} {request}: {reply}", client.user);
    }
    member.stop();
}

#[tokio::test]
async fn the_audit_log_has_users_keys_and_reasons_but_no_values() {
    let member = TestMember::new().await;
    let client = |user| Client { member: &member, user };
    let (anyone, root) = (client(None), client(Some("root:secret")));
    let create_root = r#"PUT /v2/auth/users/root {"user":"root","password":"secret"}"#;
    for request in [create_root, "PUT /v2/auth/enable"] {
        anyone.run(request).await;
    }
    let (audit, lines) = Audit::open(AuditFilter::default());
    member.services.audit(audit);
    for (client, request, expected) in [
        (&root, "PUT /v2/keys/a%20b value=secret", r#""/a b" "v2.keys/PUT" "OK" "root" null"#),
        (&root, "GET /v2/keys", r#""/" "v2.keys/GET" "OK" "root" null"#),
        (
            &root,
            "PUT /v2/keys/a%20b value=secret&prevValue=secrets",
            r#""/a b" "v2.keys/PUT" "FailedPrecondition" "root" "Compare failed""#,
        ),
        (
            &client(Some("root:wrong")),
            "DELETE /v2/keys/a",
            concat!(
                r#""/a" "v2.keys/DELETE" "PermissionDenied" null "#,
                r#""The request requires user authentication""#
            ),
        ),
        (&root, create_root, r#"null "v2.users/PUT" "OK" "root" null"#),
        (
            &anyone,
            "DELETE /v2/auth/enable",
            r#"null "v2.auth/DELETE" "PermissionDenied" null "Insufficient credentials""#,
        ),
        (
            &root,
            "DELETE /v2/members/ab",
            r#"null "v2.members/DELETE" "NotFound" "root" "No such member: ab""#,
        ),
    ] {
        client.run(request).await;
        let line = lines.try_recv().expect("the request has a line");
        assert!(!line.contains("secret"), "{line}");
        let line: serde_json::Value = serde_json::from_str(&line).expect("valid JSON");
        let found = [&line["keys"][0], &line["method"], &line["outcome"], &line["user"]];
        let found = found.map(ToString::to_string).join(" ");
        assert_eq!(format!("{found} {}", line["message"]), expected, "{request}");
    }
    client(None).run("GET /v2/none").await;
    assert!(lines.try_recv().is_err(), "the API has no such request");
    member.stop();
}

#[tokio::test]
async fn large_directories_are_complete() {
    let member = TestMember::new().await;
    let client = Client { member: &member, user: None };
    for number in 0..300 {
        client.run(&format!("PUT /v2/keys/a/{number} value=1")).await;
    }
    for uri in ["/v2/keys/a", "/v2/keys?recursive=true"] {
        let reply = client.run(&format!("GET {uri}")).await;
        assert_eq!(reply.matches(r#""value":"1""#).count(), 300, "{reply}");
    }
    member.stop();
}

#[tokio::test]
async fn a_write_with_half_of_its_body_is_refused() {
    let member = TestMember::new().await;
    let client = Client { member: &member, user: None };
    let parts = [Ok(Frame::data(Bytes::from("value=1"))), Err(BodyAborted)];
    let body = StreamBody::new(futures_util::stream::iter(parts)).boxed_unsync();
    let request = client.request("PUT", "/v2/keys/a", body);
    let response = super::answer(&member.services.router.v2, request).await;
    assert_eq!(response.status(), 400);
    assert!(client.run("GET /v2/keys/a").await.starts_with("404"));
    member.stop();
}

#[tokio::test]
async fn a_watch_ends_with_its_client_and_with_the_member() {
    let member = TestMember::new().await;
    let client = Client { member: &member, user: None };
    let watch = |gone: oneshot::Receiver<()>| {
        let mut request = client.request(
            "GET",
            "/v2/keys/a?wait=true&stream=true",
            crate::http_body::empty_body(),
        );
        request.client_gone = Some(Box::pin(async { drop(gone.await) }));
        super::answer(&member.services.router.v2, request)
    };
    let watchers = || member.services.node.v2().stats().watchers;
    let ((leave, gone), (_stay, not_gone)) = (oneshot::channel(), oneshot::channel());
    let mut first = watch(gone).await.into_body();
    let mut second = watch(not_gone).await.into_body();
    assert_eq!(watchers(), 2);

    client.run("PUT /v2/keys/a value=1").await;
    let line = next(&mut first).await.expect("an event");
    assert!(line.starts_with(br#"{"action":"set","#) && line.ends_with(b"}\n"), "{line:?}");
    let same_line = next(&mut second).await.expect("an event");
    assert_eq!(line.as_ptr(), same_line.as_ptr(), "watchers share the memory of an event");

    leave.send(()).expect("the watch waits for it");
    assert_eq!(next(&mut first).await, None);
    drop(first);
    assert_eq!(watchers(), 1);
    member.services.stop.send_replace(true);
    assert_eq!(next(&mut second).await, None);
    member.stop();
}

async fn next(body: &mut HttpBody) -> Option<Bytes> {
    let frame = body.frame().await?.expect("it cannot fail");
    frame.into_data().ok()
}
