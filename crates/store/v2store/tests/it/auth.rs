//! Users, roles and access rules with the replies of etcd 3.4.23.

use pintle_v2store::auth::{
    Authentication, Call, Client, Credentials, KeyRequest, Reply, Step, authenticate, run,
};
use pintle_v2store::{Applied, DEFAULT_HISTORY_LEN, Store, UnixTime};

/// The body of the reply to a request for a key without permission.
const DENIED: &str = "{\"errorCode\":110,\"message\":\"The request requires user authentication\",\
                      \"cause\":\"Insufficient credentials\",\"index\":0}";

/// A store whose passwords are stored as `hash of <password>`.
struct Server {
    store: Store,
    /// Each replicated request as `<method> <path> <value>`.
    log: Vec<String>,
}

impl Server {
    fn new() -> Self {
        Self { store: Store::new(DEFAULT_HISTORY_LEN), log: Vec::new() }
    }

    /// Runs the calls at the start of `auth_keys.txt`, which enable authentication.
    fn set_up() -> Self {
        let mut server = Self::new();
        for line in include_str!("auth_keys.txt").lines().filter_map(|line| line.strip_prefix("> "))
        {
            let reply = server.run(line);
            assert!(reply.status < 300, "{line}: {reply:?}");
        }
        server
    }

    /// Finds the client from `<user>:<password>`, `!<invalid header>` or `guest`.
    fn client(&self, credentials: &str) -> Client {
        let (name, password) = credentials.split_once(':').unwrap_or_default();
        let credentials = match credentials {
            "guest" => Credentials::CommonNames(&[]),
            _ if credentials.starts_with('!') => Credentials::Invalid,
            _ => Credentials::Basic(name),
        };
        match authenticate(&self.store.reader(), credentials) {
            Authentication::Done(client) => client,
            Authentication::Password(check) => {
                assert_eq!(check.user_name(), name);
                let is_correct = check.hash() == format!("hash of {password}");
                check.finish(is_correct)
            }
        }
    }

    /// Runs a call such as `root:pw PUT /users/u1 {..}`. The credentials can be left out.
    fn run(&mut self, line: &str) -> Reply {
        let (credentials, call) = match line.split_once(' ') {
            Some((first, rest)) if first.contains([':', '!']) => (first, rest),
            _ => ("guest", line),
        };
        let client = self.client(credentials);
        let mut words = call.splitn(3, ' ');
        let mut next = || words.next().unwrap_or_default();
        let call = Call { method: next(), path: next(), body: next().as_bytes() };
        let step = run(&self.store.reader(), &client, call);
        self.finish(step)
    }

    fn finish(&mut self, mut step: Step) -> Reply {
        loop {
            step = match step {
                Step::Reply(reply) => return reply,
                Step::HashPassword(new) => {
                    let hash = format!("hash of {}", new.password());
                    new.next(hash)
                }
                Step::Propose(proposal) => {
                    let request = proposal.request();
                    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                    let (path, value) = (text(request.path()), text(request.val()));
                    self.log.push(format!("{} {path} {value}", request.method()));
                    match self.store.apply(request, UnixTime(0)) {
                        Applied::Write(result) => proposal.next(result.map(|_| ())),
                        other => panic!("{other:?}"),
                    }
                }
            };
        }
    }
}

#[test]
fn calls_reply_as_etcd() {
    let mut server = Server::new();
    let mut lines = include_str!("auth_calls.txt").lines();
    while let (Some(call), Some(expected)) = (lines.next(), lines.next()) {
        let call = call.strip_prefix("> ").expect("a call");
        let index = server.store.index();
        let reply = server.run(call);
        let body = String::from_utf8(reply.body).expect("text");
        let steps = server.store.index() - index;
        let found = format!("{} +{steps} {}", reply.status, body.trim_end_matches('\n'));
        assert_eq!(found, expected, "{call}");
    }
}

#[test]
fn keys_are_protected_as_in_etcd() {
    let server = Server::set_up();
    for line in include_str!("auth_keys.txt").lines().filter(|line| !line.starts_with('>')) {
        let (request, expected) = line.rsplit_once(": ").expect("a request and its result");
        let words: Vec<_> = request.split(' ').collect();
        let request = KeyRequest {
            key: words.get(2).copied().unwrap_or_default(),
            is_write: !matches!(words[1], "GET" | "HEAD"),
            is_recursive: words.last() == Some(&"recursive"),
        };
        match server.client(words[0]).check_access(&server.store.reader(), request) {
            Ok(()) => assert_eq!(expected, "allowed", "{line}"),
            Err(error) => {
                assert_eq!(expected, "denied", "{line}");
                assert_eq!(String::from_utf8_lossy(&error.to_json("/1")), DENIED);
            }
        }
    }
}

#[test]
fn the_first_write_creates_the_directories() {
    let mut server = Server::new();
    server.run(r#"PUT /users/root {"user":"root","password":"pw"}"#);
    server.run("PUT /enable");
    server.run("root:pw DELETE /users/u1");
    let all = r#"{"kv":{"read":["/*"],"write":["/*"]}}"#;
    let guest = format!(r#"PUT /2/roles/guest {{"role":"guest","permissions":{all}}}"#);
    assert_eq!(
        server.log,
        [
            "PUT /2 ",
            "PUT /2/users/ ",
            "PUT /2/roles/ ",
            "PUT /2/enabled false",
            r#"PUT /2/users/root {"user":"root","password":"hash of pw","roles":["root"]}"#,
            &*guest,
            "PUT /2/enabled true",
            "DELETE /2/users/u1 ",
        ]
    );
}

#[test]
fn calls_at_the_same_time_are_settled_by_the_log() {
    let mut server = Server::new();
    let begin = |server: &Server, method, path, body: &str| {
        let call = Call { method, path, body: body.as_bytes() };
        run(&server.store.reader(), &Client::Unrestricted, call)
    };
    let role = r#"{"role":"r1"}"#;
    let first = begin(&server, "PUT", "/roles/r1", role);
    let second = begin(&server, "PUT", "/roles/r1", role);
    assert_eq!(server.finish(first).status, 201);
    // The directories exist by now, and so does the role.
    let reply = server.finish(second);
    assert_eq!((reply.status, reply.index), (409, None));

    let change = r#"{"role":"r1","grant":{"kv":{"read":["/a"]}}}"#;
    let change = begin(&server, "PUT", "/roles/r1", change);
    assert_eq!(server.run("DELETE /roles/r1").status, 200);
    let reply = server.finish(change);
    assert_eq!((reply.status, reply.index), (404, Some(6)));
    let json = "{\"errorCode\":100,\"message\":\"Key not found\",\
                \"cause\":\"/2/roles/r1\",\"index\":6}\n";
    assert_eq!(String::from_utf8_lossy(&reply.body), json);
}

#[test]
fn replies_have_the_headers_of_etcd() {
    let mut server = Server::set_up();
    let text = "text/plain; charset=utf-8";
    for (call, content_type, allow, has_cluster_id, has_line_break) in [
        ("GET /enable", "application/json", None, true, true),
        ("GET /users", "application/json", None, false, false),
        ("GET /users/a/b", "application/json", None, false, false),
        ("root:pw GET /users", "application/json", None, true, true),
        ("root:pw GET /users/none", "application/json", None, true, false),
        ("root:pw DELETE /users/u3", "application/json", None, true, false),
        ("POST /users", text, Some("GET"), false, true),
        ("HEAD /users/u1", text, Some("GET,PUT,DELETE"), false, true),
        ("GET /other", text, None, false, true),
    ] {
        let reply = server.run(call);
        assert_eq!((reply.content_type, reply.allow), (content_type, allow), "{call}");
        assert_eq!(reply.has_cluster_id, has_cluster_id, "{call}");
        assert_eq!(reply.body.ends_with(b"\n"), has_line_break, "{call}");
    }
}

#[test]
fn certificates_name_users() {
    let server = Server::set_up();
    let client = |names: &[&str]| match authenticate(
        &server.store.reader(),
        Credentials::CommonNames(names),
    ) {
        Authentication::Done(client) => client,
        Authentication::Password(check) => panic!("{check:?}"),
    };
    assert!(client(&["none", "admin"]).is_root());
    assert!(matches!(client(&["u1", "admin"]), Client::User(user) if user.name() == "u1"));
    assert_eq!(client(&["none"]), Client::Guest);
    // Names do not lead out of their directory.
    for name in ["", ".", "..", "x/../root", "../users/root", "/root"] {
        assert_eq!(client(&[name]), Client::Guest, "{name}");
    }
}

#[test]
fn damaged_bodies_are_errors() {
    let server = Server::set_up();
    let call = |body: &[u8]| {
        let call = Call { method: "PUT", path: "/roles/new", body };
        run(&server.store.reader(), &Client::Unrestricted, call)
    };
    let body = br#"{"role":"new","permissions":{"kv":{"read":["/a"],"write":["\u0041"]}}}"#;
    assert!(matches!(call(body), Step::Propose(_)));
    let cut = (0..body.len()).map(|len| body[..len].to_vec());
    let others = [b"[".repeat(1_000_000), b"{\"a\":".repeat(1_000_000), vec![0xff, 0], vec![0]];
    for damaged in cut.chain(others) {
        match call(&damaged) {
            Step::Reply(reply) => assert_eq!(reply.status, 400),
            other => panic!("{other:?}"),
        }
    }
}
