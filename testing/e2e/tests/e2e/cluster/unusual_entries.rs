//! No entry that etcd commits stops pintle, and none that pintle proposes stops etcd.

use pintle_e2e::{Client, Cluster, Server};
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserListRequest, CompactionRequest,
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use pintle_proto::{MAX_TXN_LEVELS, Message as _, rpc};

const FLAGS: [&str; 2] = ["--max-txn-ops=10000", "--unsafe-no-fsync"];

fn put(key: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: "v".into(), ..PutRequest::default() }
}

fn txn(ops: impl IntoIterator<Item = Op>) -> TxnRequest {
    let success = ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect();
    TxnRequest { success, ..TxnRequest::default() }
}

fn nested(levels: usize, key: &'static str) -> TxnRequest {
    (1..levels).fold(txn([Op::RequestPut(put(key))]), |inner, _| txn([Op::RequestTxn(inner)]))
}

/// Returns a transaction that deletes all keys and puts `k`.
fn replace_all_keys() -> TxnRequest {
    let all = DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), prev_kv: false };
    txn([Op::RequestDeleteRange(all), Op::RequestPut(put("k"))])
}

fn count(cluster: &Cluster, member: usize, key: &'static str) -> i64 {
    let range = RangeRequest { key: key.into(), ..RangeRequest::default() };
    cluster.call_until_ok(member, &range).unwrap().count
}

/// Starts a cluster in which the first member is etcd and the second pintle.
fn start_mixed(name: &str, etcd: &Server) -> Cluster {
    Cluster::start_with_stable_leader(name, &[etcd, &Server::pintle()], &FLAGS).unwrap()
}

/// Sends a request of any bytes to the first member, and ignores the fields of the reply.
fn send_to_etcd(cluster: &Cluster, path: &str, request: &[u8]) {
    let client = Client::connect(cluster.member(0)).unwrap();
    let (): () = client.block_on(async |grpc| grpc.unary_bytes(path, request).await).unwrap();
}

#[test]
fn txns_nest_as_deep_as_max_txn_ops_allows() {
    let cluster = Cluster::start("deep-txn", &[&Server::pintle()], &FLAGS).unwrap();
    assert!(cluster.call_until_ok(0, &nested(MAX_TXN_LEVELS, "k")).unwrap().succeeded);
    assert_eq!(count(&cluster, 0, "k"), 1);
    let refused = cluster.call(0, &nested(MAX_TXN_LEVELS + 1, "k")).expect_err("too deep");
    assert!(refused.message.contains("too deep"), "{refused:?}");
}

#[test]
#[ignore = "needs etcd"]
fn deep_txns_and_unknown_fields_stop_neither_program() {
    let cluster = start_mixed("unusual-entries", &Server::etcd());
    send_to_etcd(&cluster, rpc::TXN.path, &nested(1100, "from etcd").encode_to_vec());
    // The lease is a string.
    let wrong_wire_type = [&put("unknown").encode_to_vec()[..], b"\x1a\x01x"].concat();
    send_to_etcd(&cluster, rpc::PUT.path, &wrong_wire_type);
    cluster.call_until_ok(1, &nested(MAX_TXN_LEVELS, "from pintle")).unwrap();
    let refused = cluster.call(1, &AuthRoleAddRequest { name: "r".repeat(40_000) }).unwrap_err();
    assert!(refused.message.contains("at most 32768"), "{refused:?}");
    for key in ["from etcd", "unknown", "from pintle"] {
        assert_eq!([0, 1].map(|member| count(&cluster, member, key)), [1, 1], "{key}");
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_user_of_etcd_3_4_may_have_a_name_in_latin_1() {
    let mut cluster = start_mixed("latin-1-users", &Server::etcd_3(4));
    for name in [b"\xf6", b"\xfc"] {
        // The name, and the option `no_password`.
        send_to_etcd(
            &cluster,
            rpc::USER_ADD.path,
            &[b"\x0a\x01", &name[..], b"\x22\x02\x08\x01"].concat(),
        );
    }
    assert_eq!(cluster.call_until_ok(1, &AuthUserListRequest {}).unwrap().users.len(), 2);
    assert!(!cluster.has_ended(1));
}

#[test]
#[ignore = "needs etcd"]
fn a_grant_without_a_permission_does_not_reach_etcd_3_4() {
    let cluster = start_mixed("empty-grant", &Server::etcd_3(4));
    let name = "role".to_owned();
    cluster.call_until_ok(1, &AuthRoleAddRequest { name: name.clone() }).unwrap();
    let refused = cluster.call(1, &AuthRoleGrantPermissionRequest { name, perm: None });
    assert_eq!(refused.unwrap_err().message, "etcdserver: permission not given");
    cluster.call_until_ok(0, &put("k")).unwrap();
}

#[test]
#[ignore = "needs etcd"]
fn a_txn_that_puts_a_key_after_deleting_it_is_refused_beside_etcd() {
    let cluster = start_mixed("delete-and-put", &Server::etcd());
    cluster.call_until_ok(1, &put("k")).unwrap();
    for request in [replace_all_keys(), txn([Op::RequestTxn(replace_all_keys())])] {
        let refused = cluster.call(1, &request).unwrap_err();
        assert!(refused.message.contains("use two transactions"), "{refused:?}");
    }
    let mut harmless = replace_all_keys();
    harmless.success.reverse();
    let revision = cluster.call_until_ok(1, &harmless).unwrap().header.unwrap().revision;
    cluster.call_until_ok(0, &CompactionRequest { revision, physical: true }).unwrap();
    assert_eq!(count(&cluster, 0, "k"), 0);
}

#[test]
fn such_a_txn_needs_an_answer_of_pintle_from_each_member() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("delete-and-put", &[&pintle; 3], &FLAGS).unwrap();
    cluster.call_until_ok(0, &replace_all_keys()).unwrap();
    cluster.kill(2).unwrap();
    let refused = cluster.call(0, &replace_all_keys()).unwrap_err();
    assert!(refused.message.contains("is etcd or does not answer"), "{refused:?}");
}

/// The remedy of `docs/start/takeover.md`.
#[test]
#[ignore = "needs etcd"]
fn etcd_takes_over_after_such_a_txn_and_a_compaction() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let mut cluster = Cluster::start("delete-and-put", &[&pintle], &[]).unwrap();
    cluster.call_until_ok(0, &put("k")).unwrap();
    let revision = cluster.call_until_ok(0, &replace_all_keys()).unwrap().header.unwrap().revision;
    cluster.call_until_ok(0, &CompactionRequest { revision, physical: true }).unwrap();
    cluster.stop(0).unwrap();
    cluster.restart_as(0, &etcd).unwrap();
    assert_eq!(count(&cluster, 0, "k"), 1);
    let revision = cluster.call_until_ok(0, &put("other")).unwrap().header.unwrap().revision;
    cluster.call_until_ok(0, &CompactionRequest { revision, physical: true }).unwrap();
    assert_eq!(count(&cluster, 0, "k"), 1);
}

/// Each member writes these entries itself.
#[test]
#[ignore = "needs etcd"]
fn the_first_entries_of_a_cluster_are_those_of_etcd() {
    let cluster = start_mixed("first-entries", &Server::etcd());
    let [theirs, ours] = [0, 1].map(|member| {
        let mut dump = std::process::Command::new(&cluster.member(1).server().path);
        dump.args(["utl", "dump-logs", "--raw"]).arg(cluster.member(member).data_dir());
        let output = pintle_e2e::run(&mut dump, "", cluster.temp_dir().path()).unwrap().stdout;
        let changes = output.lines().filter(|line| line.contains("EntryConfChange"));
        changes.map(str::to_owned).collect::<Vec<_>>()
    });
    assert_eq!(ours.len(), 2);
    assert_eq!(ours, theirs);
}
