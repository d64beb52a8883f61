//! The JSON gateway gives the same answers as etcd to valid and invalid requests.
//!
//! Long run: `PINTLE_ROUNDS=100 cargo test --release -p pintle-e2e gateway -- --include-ignored`.

pub(crate) mod generator;
pub(crate) mod http;
mod http2;
mod oversized_bodies;
pub(crate) mod streams;
pub(crate) mod websocket;

use pintle_e2e::{Member, Request, Server, TempDir};
use serde_json::Value;

use generator::{JsonRequestGenerator, has_sort_target};
use http::{Connection, HttpRequest, Reply};

/// Both advertise the same client URL, so that the hash of the whole db is equal too.
const FLAGS: [&str; 4] = [
    "--heartbeat-interval=10",
    "--election-timeout=100",
    "--unsafe-no-fsync",
    "--advertise-client-urls=http://127.0.0.1:2379",
];

/// A member with an HTTP connection to it.
struct GatewayMember {
    connection: Connection,
    member: Member,
    // Declared after `member`, so that the directory outlives the process.
    _temp_dir: TempDir,
}

impl GatewayMember {
    fn start(server: &Server) -> Self {
        let temp_dir = TempDir::new("gateway");
        let member = Member::start(server, temp_dir.path(), &FLAGS).unwrap();
        Self { connection: Connection::new(member.address()), member, _temp_dir: temp_dir }
    }

    fn send(&mut self, post: &HttpRequest) -> Reply {
        self.connection.send(post)
    }

    fn post(&mut self, path: &str, body: &str) -> Reply {
        self.send(&HttpRequest::new(path, body))
    }
}

#[test]
#[ignore = "needs etcd"]
fn replies_are_the_same() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    for seed in pintle_e2e::round_seeds("gateway", 2) {
        compare(&pintle, &etcd, seed);
    }
}

fn compare(pintle: &Server, etcd: &Server, seed: u64) {
    let (mut ours, mut theirs) = (GatewayMember::start(pintle), GatewayMember::start(etcd));
    let mut requests = JsonRequestGenerator::new(seed);
    for number in 0..400 {
        let (request, post) = requests.next();
        let (expected, actual) = (theirs.send(&post), ours.send(&post));
        requests.observe(&request, &actual);
        // With more than 12 rows, etcd's sort does not keep the order of equal rows. Only
        // corrupted puts make that many keys.
        let counts = counts_of(&expected);
        if has_sort_target(&request) && counts.iter().any(|count| *count > 12) {
            assert_eq!(counts_of(&actual), counts, "PINTLE_ROUND_SEED={seed}, request {number}");
            continue;
        }
        assert_eq!(
            actual.normalized().without_omitted_leases(&post),
            expected.normalized().without_omitted_leases(&post),
            "PINTLE_ROUND_SEED={seed}, request {number}: {post:?}\npintle: {}\netcd: {}\n{}",
            actual.text(),
            expected.text(),
            ours.member.log_tail()
        );
    }
}

/// Returns the number of keys in each range of a reply that has any.
fn counts_of(reply: &Reply) -> Vec<u64> {
    let count = |rest: &str| rest.split('"').next()?.parse::<u64>().ok();
    reply.text().split(r#""count":""#).skip(1).filter_map(count).collect()
}

#[test]
#[ignore = "needs etcd"]
fn other_paths_methods_and_headers_get_the_same_answer() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let (mut ours, mut theirs) = (GatewayMember::start(&pintle), GatewayMember::start(&etcd));
    let range = || HttpRequest::new("/v3/kv/range", r#"{"key":"Zm9v"}"#);
    let mut posts = vec![
        range().header("Grpc-Timeout", "5S"),
        range().header("Grpc-Timeout", "0S"),
        range().header("Grpc-Timeout", "-1S"),
        range().header("Grpc-Timeout", "1n"),
        range().header("Grpc-Timeout", "5"),
        range().header("Grpc-Timeout", "5x"),
        range().header("Grpc-Metadata-hasleader", "true"),
        range().header("Grpc-Metadata-X-Bin", "?"),
        range().header("Grpc-Metadata-X-Bin", "Zm9v"),
        range().header("Content-Type", "text/plain"),
        range().header("Content-Encoding", "gzip"),
        range().header("Accept-Encoding", "gzip"),
        range().header("Accept", "application/xml"),
        range().header("Expect", "100-continue"),
        HttpRequest::new("/v3/kv/range", "x=1")
            .header("Content-Type", "application/x-www-form-urlencoded")
            .header("X-HTTP-Method-Override", "post"),
        HttpRequest::new("/v3/kv/range", "x=1")
            .header("Content-Type", "application/x-www-form-urlencoded")
            .header("X-HTTP-Method-Override", "GET"),
    ];
    for path in [
        "/v3/kv/range/",
        "/v3/kv/range?key=Zm9v",
        "/v3/kv/%72ange",
        "/v3/kv/%zzange",
        "/v3/kv//range",
        "/v3/./kv/range?x=%2f",
        "/v3/kv/nothing/../range",
        "/v3",
        "/v3/",
        "/v3/kv",
        "/v3beta/kv/range",
        "/v3beta/",
        "/v3alpha/kv/range",
        "/v3/nothing",
        "/v3/KV/range",
        "/v3/kv/lease/leases",
        "//version",
        "/nothing",
    ] {
        posts.push(HttpRequest::new(path, r#"{"key":"Zm9v"}"#));
        for method in ["GET", "HEAD", "PUT", "DELETE", "OPTIONS", "PATCH"] {
            posts.push(HttpRequest::new(path, "").method(method));
        }
    }
    for post in posts {
        let (actual, expected) = (ours.send(&post), theirs.send(&post));
        assert_eq!(
            actual.normalized(),
            expected.normalized(),
            "{post:?}\n{actual:?}\n{expected:?}"
        );
    }
}

#[test]
#[ignore = "needs etcd"]
fn the_gateway_can_be_disabled() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let answers = [&pintle, &etcd].map(|server| {
        let temp_dir = TempDir::new("gateway");
        let flags = ["--enable-grpc-gateway=false", "--unsafe-no-fsync"];
        let member = Member::start(server, temp_dir.path(), &flags).unwrap();
        let mut connection = Connection::new(member.address());
        ["/v3/kv/range", "/v3", "/version"]
            .map(|path| connection.send(&HttpRequest::new(path, "{}")).normalized())
    });
    assert_eq!(answers[0], answers[1]);
}

/// Returns the revision in the header of a reply.
fn revision(reply: &Value) -> i64 {
    let revision = reply["header"]["revision"].as_str();
    revision.and_then(|revision| revision.parse().ok()).unwrap_or(0)
}

/// Returns whether the gateway has a route for a request.
fn has_gateway_route(request: &Request) -> bool {
    !matches!(request, Request::RangeStream(_))
}
