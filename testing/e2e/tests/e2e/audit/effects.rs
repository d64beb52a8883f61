//! The audit log tells what a call has changed, and the manual's recipe finds who deleted a key.

use std::process::Command;

use pintle_e2e::{Client, Cluster, Member, Server, TempDir};
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{Compare, DeleteRangeRequest, RequestOp, TxnRequest, compare};
use pintle_proto::v3lockpb::UnlockRequest;
use serde_json::{Value, json};

use super::{put, wait_for_lines};
use crate::guides::Guide;
use crate::prefixes::{ok, run};
use crate::timing::{STABLE_LEADER, TIMEOUT};

/// Returns the lines of some calls, without the fields that every line has.
fn log_of(methods: &str, count: usize, calls: impl FnOnce(&Member)) -> Vec<Value> {
    let dir = TempDir::new("audit");
    let path = dir.join("audit.log");
    let flags =
        [&*format!("--audit-log={}", path.display()), &format!("--audit-log-methods={methods}")];
    let member = Member::start(&Server::pintle(), dir.path(), &flags).unwrap();
    calls(&member);
    let (text, mut lines) = wait_for_lines(&path, count);
    assert!(!text.contains("secret"), "{text}");
    let common = ["remote", "unix_ms", "took_us", "method", "keys", "outcome"];
    for line in &mut lines {
        line.as_object_mut().unwrap().retain(|name, _| !common.contains(&name.as_str()));
    }
    lines
}

#[test]
fn a_line_has_the_executed_operations_and_only_its_own_revision() {
    let ops = |request| vec![RequestOp { request: Some(request) }];
    let delete = DeleteRangeRequest { key: "a".into(), prev_kv: true, ..Default::default() };
    let nested = TxnRequest {
        compare: vec![],
        success: ops(Request::RequestDeleteRange(delete)),
        failure: vec![],
    };
    let target_union = Some(compare::TargetUnion::Version(0));
    let toggle = TxnRequest {
        compare: vec![Compare { key: "a".into(), target_union, ..Compare::default() }],
        success: ops(Request::RequestPut(put("a", 0))),
        failure: ops(Request::RequestTxn(nested)),
    };
    let lines = log_of("Txn,Unlock,DeleteRange", 6, |member| {
        let client = Client::connect(member).unwrap();
        (0..3).for_each(|_| _ = client.call(&toggle).unwrap());
        client.call(&UnlockRequest { key: "a".into() }).unwrap();
        ok(member, "del a");
        run(member, "txn", &format!("\n{}\n\n", "get a\n".repeat(34)));
    });
    let put = json!([{"op": "put", "key": "a"}]);
    let delete = |count: i64| json!([{"op": "delete", "key": "a", "deleted": count}]);
    let gets = vec![json!({"op": "get", "key": "a"}); 32];
    let expected = [
        json!({"revision": 2, "succeeded": true, "operations": put}),
        json!({"revision": 3, "succeeded": false, "operations": delete(1)}),
        json!({"revision": 4, "succeeded": true, "operations": put}),
        json!({"revision": 5, "operations": delete(1)}),
        json!({"operations": delete(0)}),
        json!({"succeeded": true, "operations": gets, "more_operations": 2}),
    ];
    assert_eq!(lines, expected);
}

#[test]
fn a_line_names_the_changed_user_role_or_member() {
    let mut id = String::new();
    let lines = log_of("etcdserverpb.Auth,MemberAdd,MemberRemove", 6, |member| {
        ok(member, "user add ann:secret");
        ok(member, "role add r");
        ok(member, "user grant-role ann r");
        ok(member, "role grant-permission r write a b");
        let added = ok(member, "member add new --learner --peer-urls=unix://absent:1");
        id = added.split_whitespace().nth(1).unwrap().to_owned();
        ok(member, &format!("member remove {id}"));
    });
    let expected = [
        json!({"target_user": "ann"}),
        json!({"target_role": "r"}),
        json!({"target_user": "ann", "target_role": "r"}),
        json!({"target_role": "r", "permission": "WRITE", "permission_keys": ["a", "b"]}),
        json!({"target_member": id}),
        json!({"target_member": id}),
    ];
    assert_eq!(lines, expected);
}

/// Runs a block of the manual as root, in the directory of the logs.
fn shell(cluster: &Cluster, block: &str, revision: &str) -> String {
    let pintle = format!(
        "pintle() {{ '{}' --endpoints={} --user=root:p \"$@\"; }}",
        Server::pintle().path.display(),
        cluster.member(0).endpoint()
    );
    let mut command = Command::new("sh");
    command.args(["-ec", &format!("{pintle}\n{block}")]).env("REVISION", revision);
    let output = command.current_dir(cluster.temp_dir().path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Follows both recipes for the last deletion of the key, and returns the line that they find.
fn find_deletion(cluster: &Cluster) -> Value {
    let guide = Guide::read_page("operate/audit-log.md");
    let found = pintle_e2e::wait_until(TIMEOUT, || {
        let history = shell(cluster, guide.block("history"), "");
        let revision = history.strip_suffix(": DELETE\n")?.rsplit(' ').next()?;
        Some(shell(cluster, guide.block("by-revision"), revision)).filter(|it| !it.is_empty())
    });
    let found = found.expect("the deletion is logged");
    assert!(shell(cluster, guide.block("by-key"), "").contains(&found), "{found}");
    guide.assert_complete();
    serde_json::from_str(&found).expect("exactly one line")
}

#[test]
#[ignore = "needs jq"]
fn the_recipe_finds_who_deleted_a_key_or_that_its_lease_expired() {
    let flags = [&STABLE_LEADER[..], &["--bcrypt-cost=4"]].concat();
    let mut cluster = Cluster::start("audit", &[&Server::pintle(); 3], &flags).unwrap();
    for at in 0..3 {
        let path = cluster.temp_dir().join(&format!("audit-{at}.log"));
        cluster.stop(at).unwrap();
        cluster.add_flag(at, &format!("--audit-log={}", path.display()));
        cluster.add_flag(at, "--audit-log-prefixes=/app/");
        cluster.restart(at).unwrap();
    }
    cluster.wait_for_leader().unwrap();
    let setup = "user add root:p,user add ann:p,user grant-role ann root,auth enable";
    setup.split(',').for_each(|command| _ = ok(cluster.member(0), command));
    let root = |command: &str| ok(cluster.member(0), &format!("--user=root:p {command}"));
    let put_with_lease = |ttl: u32| {
        let lease = root(&format!("lease grant {ttl}")).split(' ').nth(1).unwrap().to_owned();
        root(&format!("put /app/config v --lease={lease}"));
        lease
    };
    for (at, command) in ["txn", "del --prefix /app/", "lease revoke ID"].iter().enumerate() {
        let command = format!("--user=ann:p {}", command.replace("ID", &put_with_lease(600)));
        assert_eq!(run(cluster.member(at), &command, "\ndel /app/config\n\n\n").code, 0);
        root("del /app/config");
        let line = find_deletion(&cluster);
        assert!(line["user"] == "ann" && line["lease_expired"].is_null(), "{line}");
    }
    let lease = put_with_lease(5);
    let line = find_deletion(&cluster);
    assert!(line["lease_expired"] == true && line["lease"] == lease && line["user"].is_null());
}
