//! Request bodies that are too long, too deep, truncated, or have too many fields.

use std::io::Write as _;
use std::net::Shutdown;

use pintle_e2e::Server;

use super::GatewayMember;
use super::http::{self, HttpRequest};

#[test]
#[ignore = "needs etcd"]
fn oversized_bodies_get_the_same_answer() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let (mut ours, mut theirs) = (GatewayMember::start(&pintle), GatewayMember::start(&etcd));
    let nested = |depth: usize| {
        format!(r#"{{"key":"YQ==","x":{}{}}}"#, "[".repeat(depth), "]".repeat(depth))
    };
    let value = |bytes: usize| format!(r#"{{"key":"YQ==","value":"{}"}}"#, "A".repeat(bytes));
    let fields: String = (0..50_000).map(|number| format!(r#""x{number}":{number},"#)).collect();
    let ops = r#"{"request_put":{"key":"YQ=="}},"#.repeat(20_000);
    for (path, body) in [
        ("/v3/kv/range", nested(9_999)),
        ("/v3/kv/range", nested(10_000)),
        ("/v3/kv/range", "[".repeat(100_000)),
        ("/v3/kv/range", format!(r#"{{{fields}"key":"YQ=="}}"#)),
        ("/v3/kv/range", format!("{{{}", r#""key":"YQ==","#.repeat(50_000))),
        ("/v3/kv/range", format!(r#"{{"key":"YQ==","limit":{}}}"#, "9".repeat(100_000))),
        ("/v3/kv/range", format!(r#"{{"key":"YQ==","limit":1e{}}}"#, "9".repeat(1000))),
        ("/v3/kv/range", format!(r#"{{"key":"YQ==","limit":0.{}1}}"#, "0".repeat(100_000))),
        ("/v3/kv/put", value(1 << 20)),
        ("/v3/kv/put", value(2_200_000)),
        ("/v3/kv/put", value(4 << 20)),
        ("/v3/kv/txn", format!(r#"{{"success":[{}{{}}]}}"#, ops)),
        ("/v3/kv/range", " ".repeat(20 << 20) + r#"{"key":"YQ=="}"#),
        ("/v3/kv/range", r#"{"key":"YQ=="}"#.to_owned() + &" ".repeat(20 << 20)),
    ] {
        let post = HttpRequest::new(path, body);
        let (actual, expected) = (ours.send(&post), theirs.send(&post));
        let begin: String = String::from_utf8_lossy(&post.body).chars().take(60).collect();
        assert_eq!(actual.normalized(), expected.normalized(), "{path} {begin}");
    }
}

#[test]
fn long_and_deeply_nested_bodies_are_refused() {
    let pintle = Server::pintle();
    let mut server = GatewayMember::start(&pintle);
    let reply = server.post("/v3/kv/put", &format!(r#"{{"x":"{}"}}"#, "A".repeat(20 << 20)));
    assert_eq!(reply.status, 429, "{}", reply.text());
    assert!(reply.text().contains("larger than max"), "{}", reply.text());
    let deep =
        format!("{}{{}}{}", r#"{"success":[{"request_txn":"#.repeat(3000), "}]}".repeat(3000));
    let reply = server.post("/v3/kv/txn", &deep);
    assert_eq!(reply.status, 400);
    assert_eq!(reply.json()["message"], "etcdserver: too many operations in txn request");
    assert_eq!(server.post("/v3/kv/range", r#"{"key":"YQ=="}"#).status, 200);
}

#[test]
fn truncated_bodies_are_refused() {
    let pintle = Server::pintle();
    let mut server = GatewayMember::start(&pintle);
    for body in [r#"{"key":"YQ==","value":"#, r#"{"key":"YQ==","value":"YQ=="}"#] {
        let mut stream = http::connect(server.member.address());
        let head = HttpRequest::new("/v3/kv/put", "x".repeat(body.len() + 1)).head();
        stream.get_mut().write_all(format!("{head}{body}").as_bytes()).unwrap();
        stream.get_mut().shutdown(Shutdown::Write).unwrap();
        let (reply, _) = http::read_head(&mut stream).expect("the server answers");
        assert_eq!(reply.status, 400);
    }
    let count = server.post("/v3/kv/range", r#"{"key":"YQ=="}"#).json();
    assert_eq!(count.get("count"), None, "{count}");
}
