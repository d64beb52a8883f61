//! The calls that etcd allows and pintle refuses, and the errors that JSON clients see.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;

use pintle_e2e::{Cluster, Server};
use pintle_proto::etcdserverpb::{LeaseGrantRequest, PutRequest};
use serde_json::{Value, json};

use super::{MAX_VERSION, ROOT, enable_auth, log_in, pintle, put, start_etcd};
use crate::gateway::http::{HttpRequest, connect, read_body, read_chunk, read_head};

/// The name, the path and a request of each call. `YXBw` is the key `app`, which the user `app` may
/// write, and `b3du` is `own`, which it may read. `eA==` is the key `x`, which has the lease 7.
const CALLS: &str = r#"
Range kv/range {"key":"eA=="}
Put kv/put {"key":"eQ=="}
Put kv/put {"key":"YXBw","lease":7}
Put kv/put {"key":"YXBw","prev_kv":true}
DeleteRange kv/deleterange {"key":"eQ=="}
Txn kv/txn {"success":[{"request_put":{"key":"eQ=="}}]}
Txn kv/txn {"success":[{"request_txn":{"success":[{"request_put":{"key":"eQ=="}}]}}]}
Txn kv/txn {"success":[{"request_put":{"key":"YXBw","prev_kv":true}}]}
Compact kv/compaction {"revision":1}
Watch watch {"create_request":{"key":"eA=="}}
Watch watch {"create_request":{"key":"b3du","range_end":"AA=="}}
LeaseGrant lease/grant {"TTL":60}
LeaseRevoke lease/revoke {"ID":7}
LeaseRevoke lease/revoke {"ID":8}
LeaseKeepAlive lease/keepalive {"ID":7}
LeaseTimeToLive lease/timetolive {"ID":7}
LeaseTimeToLive lease/timetolive {"ID":7,"keys":true}
LeaseLeases lease/leases {}
MemberList cluster/member/list {}
MemberAdd cluster/member/add {"peerURLs":["http://127.0.0.1:1"],"isLearner":true}
MemberRemove cluster/member/remove {"ID":1}
MemberUpdate cluster/member/update {"ID":1,"peerURLs":["http://127.0.0.1:1"]}
MemberPromote cluster/member/promote {"ID":1}
Alarm maintenance/alarm {}
Alarm maintenance/alarm {"action":"DEACTIVATE","memberID":1,"alarm":"NOSPACE"}
Status maintenance/status {}
Defragment maintenance/defragment {}
Hash maintenance/hash {}
HashKV maintenance/hashkv {}
Snapshot maintenance/snapshot {}
MoveLeader maintenance/transfer-leadership {"targetID":1}
Downgrade maintenance/downgrade {"action":"VALIDATE","version":"3.0"}
AuthEnable auth/enable {}
AuthDisable auth/disable {}
AuthStatus auth/status {}
Authenticate auth/authenticate {"name":"empty"}
UserAdd auth/user/add {"name":"new","password":"new"}
UserGet auth/user/get {"name":"root"}
UserGet auth/user/get {"name":"app"}
UserList auth/user/list {}
UserDelete auth/user/delete {"name":"new"}
UserChangePassword auth/user/changepw {"name":"app","password":"new"}
UserGrantRole auth/user/grant {"user":"app","role":"root"}
UserRevokeRole auth/user/revoke {"name":"app","role":"app"}
RoleAdd auth/role/add {"name":"new"}
RoleGet auth/role/get {"role":"app"}
RoleList auth/role/list {}
RoleDelete auth/role/delete {"role":"app"}
RoleGrantPermission auth/role/grant {"name":"app","perm":{"key":"eA=="}}
RoleRevokePermission auth/role/revoke {"role":"app","key":"YXBw"}
Lock lock/lock {"name":"bA==","lease":7}
Unlock lock/unlock {"key":"eQ=="}
Campaign election/campaign {"name":"ZQ==","lease":7}
Proclaim election/proclaim {"leader":{"name":"ZQ==","key":"eQ==","rev":1,"lease":7}}
Leader election/leader {"name":"ZQ=="}
Resign election/resign {"leader":{"name":"ZQ==","key":"eQ==","rev":1,"lease":7}}"#;

const REFUSALS: [&str; 4] =
    ["user name is empty", "invalid auth token", "permission denied", "invalid user ID"];

/// Returns the body of a reply, or the first message of a stream.
fn call(cluster: &Cluster, path: &str, body: &str, token: Option<&str>) -> String {
    let request = HttpRequest::new(format!("/v3/{path}"), body);
    let request = token.iter().fold(request, |it, token| it.header("Authorization", token));
    let mut stream = connect(cluster.member(0).address());
    stream.get_mut().write_all(&[request.head().as_bytes(), &request.body].concat()).unwrap();
    let (reply, is_last) = read_head(&mut stream).unwrap();
    let body = match reply.header("transfer-encoding") {
        Some(_) => read_chunk(&mut stream),
        None => read_body(&mut stream, &reply, is_last),
    };
    String::from_utf8(body.unwrap_or_default()).unwrap()
}

/// Starts a member of etcd with users, roles and leases.
fn start(minor: u32) -> (Cluster, pintle_e2e::TempDir) {
    let (mut cluster, files) = start_etcd(minor, 1, &[]);
    for id in [7, 8] {
        cluster.call_until_ok(0, &LeaseGrantRequest { id, ttl: 3600 }).unwrap();
    }
    cluster.call_until_ok(0, &PutRequest { lease: 7, ..put("x") }).unwrap();
    call(&cluster, "auth/user/add", r#"{"name":"empty"}"#, None);
    enable_auth(&mut cluster);
    let grant = r#"{"name":"app","perm":{"key":"b3du"}}"#;
    call(&cluster, "auth/role/grant", grant, cluster.token.as_deref());
    (cluster, files)
}

/// Makes each call with no token, with an invalid one, and as a user without the role root.
fn call_all(cluster: &Cluster) -> BTreeMap<(&'static str, &'static str), String> {
    let (app, mut replies) = (log_in(cluster, "app"), BTreeMap::new());
    for (caller, token) in [("nobody", None), ("invalid", Some("a.1")), ("app", Some(&*app))] {
        for line in CALLS.trim().lines() {
            let [_, path, body] = Vec::from_iter(line.split(' '))[..] else { panic!("{line}") };
            replies.insert((line, caller), call(cluster, path, body, token));
        }
    }
    replies
}

/// Returns the names of the fields of an error.
fn error_fields(reply: &str) -> BTreeSet<String> {
    let reply: Value = serde_json::from_str(reply).unwrap();
    let error = reply["error"].as_object().or(reply.as_object());
    error.unwrap().keys().cloned().collect()
}

#[test]
#[ignore = "needs etcd"]
fn the_check_names_each_call_that_only_etcd_allows_and_errors_keep_their_fields() {
    let is_refused = |reply: &str| REFUSALS.iter().any(|words| reply.contains(words));
    for minor in 4..=7 {
        let (etcd, _files) = start(minor);
        let report = pintle(&etcd, &["takeover", "check", ROOT]).stdout;
        let (mut swapped, _files) = start(minor);
        swapped.set_variable(MAX_VERSION, &format!("3.{minor}"));
        swapped.restart_as(0, &Server::pintle()).unwrap();
        let (before, mut laxer) = (call_all(&etcd), BTreeSet::new());
        for (key @ (line, caller), after) in call_all(&swapped) {
            let before = &before[&key];
            if !is_refused(&after) || before.starts_with("Not Found") {
                continue;
            }
            if is_refused(before) {
                let (old, new) = (error_fields(before), error_fields(&after));
                assert!(old.is_subset(&new), "3.{minor}, {line}: {before}, then {after}");
                assert!(minor < 6 || old == new, "3.{minor}, {line}: {before}, then {after}");
            } else {
                let name = line.split(' ').next().unwrap();
                let mut words = report.split(|letter: char| !letter.is_alphanumeric());
                assert!(words.any(|word| word == name), "3.{minor}, {caller}, {line}: {report}");
                laxer.insert(name);
            }
        }
        assert!(laxer.contains("Authenticate"), "3.{minor}: {laxer:?}");
        assert_eq!(laxer.contains("MemberList"), report.contains("Patroni"), "3.{minor}");
    }
}

#[test]
fn a_cluster_below_3_6_has_the_old_errors_and_any_cluster_takes_line_breaks_in_base64() {
    for (version, unary, in_stream) in [
        (
            "3.5",
            json!({ "error": "etcdserver: key is not provided", "code": 3 }),
            json!({ "grpc_code": 16, "http_code": 401, "http_status": "Unauthorized", "code": 16 }),
        ),
        ("3.6", json!({ "code": 3 }), json!({ "code": 16 })),
    ] {
        let held = format!("--max-cluster-version={version}");
        let flags = [&held, "--bcrypt-cost=4"];
        let mut cluster = Cluster::start("json", &[&Server::pintle()], &flags).unwrap();
        cluster.member(0).wait_for_cluster_version(version).unwrap();
        for (text, stored) in [("YQ==\\n", "YQ=="), ("YW\\r\\nI=\\n", "YWI="), ("YWJj\\n", "YWJj")]
        {
            call(&cluster, "kv/put", &format!(r#"{{"key":"{text}","value":"{text}"}}"#), None);
            let found = call(&cluster, "kv/range", &format!(r#"{{"key":"{stored}"}}"#), None);
            assert!(found.contains(&format!(r#""value":"{stored}""#)), "{text}: {found}");
        }
        let without_message = |mut error: Value| {
            error.as_object_mut().unwrap().remove("message").unwrap();
            error
        };
        let parse = |reply: String| serde_json::from_str::<Value>(&reply).unwrap();
        assert_eq!(without_message(parse(call(&cluster, "kv/put", "{}", None))), unary);
        enable_auth(&mut cluster);
        let mut reply = parse(call(&cluster, "lease/keepalive", "{}", Some("a.1")));
        assert_eq!(without_message(reply["error"].take()), in_stream);
    }
}

#[test]
#[ignore = "needs etcd"]
fn what_an_old_etcd_has_stored_or_issued_has_the_same_rights_after_the_swap() {
    let (mut cluster, _files) = start(4);
    let old_root = cluster.token.clone();
    let grant = r#"{"name":"app","perm":{"key":"","range_end":"AA=="}}"#;
    assert!(!call(&cluster, "auth/role/grant", grant, old_root.as_deref()).contains("error"));
    for server in [Server::etcd_3(4), Server::pintle()] {
        cluster.restart_as(0, &server).unwrap();
        let read = call(&cluster, "kv/range", r#"{"key":"eA=="}"#, Some(&log_in(&cluster, "app")));
        assert!(read.contains("permission denied"), "{read}");
        let keys =
            call(&cluster, "lease/timetolive", r#"{"ID":7,"keys":true}"#, old_root.as_deref());
        assert!(keys.contains("eA=="), "{keys}");
    }
}
