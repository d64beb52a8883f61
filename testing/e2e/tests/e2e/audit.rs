//! The audit log has entries for the selected calls, and for no others.

mod effects;

use std::path::Path;

use pintle_e2e::{Client, Member, Server, TempDir};
use pintle_proto::etcdserverpb::{LeaseGrantRequest, PutRequest, RangeRequest};
use serde_json::{Value, json};

use crate::gateway::http::{Connection, HttpRequest};
use crate::timing::TIMEOUT;

fn put(key: &'static str, lease: i64) -> PutRequest {
    PutRequest { key: key.into(), value: "secret".into(), lease, ..PutRequest::default() }
}

#[test]
fn calls_are_logged_with_their_keys_and_outcome() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("audit");
    let path = temp_dir.path().join("audit.log");
    let flags = [
        "--unsafe-no-fsync",
        &format!("--audit-log={}", path.display()),
        "--audit-log-methods=Put,etcdserverpb.Lease",
        "--audit-log-prefixes=m/,n/",
    ];
    let mut member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    let client = Client::connect(&member).unwrap();
    client.call(&put("m/a", 0)).unwrap();
    client.call(&put("other", 0)).unwrap();
    client.call(&RangeRequest { key: "m/a".into(), ..RangeRequest::default() }).unwrap();
    client.call(&LeaseGrantRequest { id: 1, ttl: 100 }).unwrap();
    client.call(&put("n/b", 99)).unwrap_err();
    let (lines, entries) = wait_for_lines(&path, 2);
    let outcomes: Vec<_> = entries
        .iter()
        .map(|it| (it["keys"][0].as_str().unwrap(), it["outcome"].as_str().unwrap()))
        .collect();
    assert_eq!(outcomes, [("m/a", "OK"), ("n/b", "NotFound")]);
    assert_eq!(entries[0]["method"], "etcdserverpb.KV/Put");
    assert!(entries[0]["remote"].as_str().unwrap().starts_with("127.0.0.1:"), "{lines}");
    assert_eq!(entries[1]["message"], "etcdserver: requested lease not found");
    assert!(!lines.contains("secret"));
    assert!(member.stop().is_ok());
}

/// Waits until the log has this number of lines. Returns it as text and as JSON.
fn wait_for_lines(path: &Path, count: usize) -> (String, Vec<Value>) {
    let lines = pintle_e2e::wait_until(TIMEOUT, || {
        let text = std::fs::read_to_string(path).ok()?;
        (text.lines().count() >= count).then_some(text)
    });
    let lines = lines.expect("the calls are logged");
    let entries = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    (lines, entries)
}

#[test]
fn requests_of_the_v2_api_are_logged() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("audit");
    let path = temp_dir.path().join("audit.log");
    let flags = [
        "--unsafe-no-fsync",
        "--enable-v2",
        &format!("--audit-log={}", path.display()),
        "--audit-log-methods=v2.keys,v2.users/PUT",
    ];
    let member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    let mut connection = Connection::new(member.address());
    for (method, path, body) in [
        ("PUT", "/v2/auth/users/root", r#"{"user":"root","password":"pw"}"#),
        ("PUT", "/v2/auth/enable", ""),
        ("PUT", "/v2/keys/a/b?value=secret", ""),
        ("GET", "/v2/auth/users/root", ""),
        ("DELETE", "/v2/keys/a", ""),
    ] {
        let request = HttpRequest::new(path, body).method(method);
        connection.send(&request.header("Authorization", "Basic cm9vdDpwdw=="));
    }
    let (lines, mut entries) = wait_for_lines(&path, 3);
    for entry in &mut entries {
        let remote = entry["remote"].take();
        assert!(remote.as_str().unwrap().starts_with("127.0.0.1:"), "{lines}");
        let fields = entry.as_object_mut().unwrap();
        fields.retain(|name, _| !matches!(name.as_str(), "remote" | "unix_ms" | "took_us"));
    }
    let expected = [
        json!({"method": "v2.users/PUT", "keys": [], "target_user": "root", "outcome": "OK"}),
        json!({"method": "v2.keys/PUT", "keys": ["/a/b"], "outcome": "OK", "user": "root"}),
        json!({
            "method": "v2.keys/DELETE", "keys": ["/a"], "outcome": "FailedPrecondition",
            "message": "Not a file", "user": "root",
        }),
    ];
    assert_eq!(entries, expected, "{lines}");
}

#[test]
fn a_member_does_not_start_without_a_writable_audit_log() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("audit");
    // A directory cannot be opened as a log file.
    let flags = [format!("--audit-log={}", temp_dir.path().display())];
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    let error = Member::start(&pintle, temp_dir.path(), &flags).unwrap_err();
    assert!(format!("{error:#}").contains("audit log"), "{error:#}");
}
