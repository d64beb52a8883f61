//! Requests that pintle refuses, and that an old etcd would execute if it found them in the log.

use pintle_e2e::{Cluster, Server};
use pintle_proto::Rpc;
use pintle_proto::authpb::Permission;
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{
    AlarmRequest, AlarmType, AuthRoleAddRequest, AuthRoleGrantPermissionRequest,
    AuthUserChangePasswordRequest, DeleteRangeRequest, LeaseGrantRequest, MemberUpdateRequest,
    PutRequest, RangeRequest, TxnRequest,
};

use super::{MAX_VERSION, compact, enable_auth, log_in, put, start_etcd, txn, write};
use crate::timing::{STABLE_LEADER, TIMEOUT};

/// A lease with a key that the user `app` may not write.
const LEASE: i64 = 7;

/// Creates the users, the lease and the compaction that the requests refer to.
pub(super) fn prepare(cluster: &mut Cluster) {
    enable_auth(cluster);
    cluster.call_until_ok(0, &LeaseGrantRequest { id: LEASE, ttl: 3600 }).unwrap();
    cluster.call_until_ok(0, &PutRequest { lease: LEASE, ..put("leased") }).unwrap();
    compact(cluster, write(cluster, "read"));
    // etcd 3.4 has no hash for the revision of a compaction.
    write(cluster, "compacted");
}

/// Asserts that the first member refuses a request with these words.
#[track_caller]
fn refuses(cluster: &Cluster, token: Option<&str>, request: &impl Rpc, words: &str) {
    let message = pintle_e2e::wait_until(TIMEOUT, || {
        match cluster.call_within(TIMEOUT, 0, token, request) {
            // An election has come in between.
            Err(status) if status.code == 14 => None,
            Err(status) => Some(status.message),
            Ok(_) => Some("accepted".to_owned()),
        }
    });
    assert!(message.as_ref().is_some_and(|it| it.contains(words)), "{words:?} in {message:?}");
}

fn read(revision: i64) -> Op {
    Op::RequestRange(RangeRequest { key: "read".into(), revision, ..RangeRequest::default() })
}

/// Sends one request of each kind to the first member, which must run pintle.
pub(super) fn send_all(cluster: &Cluster, minor: u32) {
    let app = log_in(cluster, "app");
    let (root, app, allowed) = (None, Some(app.as_str()), || Op::RequestPut(put("app")));
    for (revision, words) in [(1, "compacted"), (-1, "compacted"), (i64::MAX, "future")] {
        refuses(cluster, root, &txn([allowed(), read(revision)]), words);
    }
    let nested = txn([Op::RequestTxn(txn([Op::RequestPut(put("forbidden"))]))]);
    for request in [
        txn([allowed(), read(0)]),
        TxnRequest { failure: txn([read(0)]).success, ..txn([allowed()]) },
        txn([Op::RequestPut(PutRequest { prev_kv: true, ..put("app") })]),
        txn([Op::RequestPut(PutRequest { lease: LEASE, ..put("app") })]),
        nested.clone(),
    ] {
        refuses(cluster, app, &request, "permission denied");
    }
    let delete = DeleteRangeRequest { key: "a".into(), range_end: "\0".into(), prev_kv: false };
    let replace = txn([Op::RequestDeleteRange(delete.clone()), allowed()]);
    refuses(cluster, root, &replace, "--max-cluster-version");
    let perm = Some(Permission { key: "z".into(), range_end: "a".into(), perm_type: 0 });
    let grant = AuthRoleGrantPermissionRequest { name: "app".to_owned(), perm };
    refuses(cluster, root, &grant, "invalid auth management");

    let alarm =
        |action: AlarmAction, alarm| AlarmRequest { action: action.into(), member_id: 1, alarm };
    cluster.call_until_ok(0, &alarm(AlarmAction::Activate, AlarmType::Nospace.into())).unwrap();
    refuses(cluster, root, &nested, "space exceeded");
    refuses(cluster, app, &delete, "permission denied");
    refuses(cluster, app, &AuthRoleAddRequest { name: "new".to_owned() }, "permission denied");
    cluster.call_until_ok(0, &alarm(AlarmAction::Deactivate, AlarmType::Nospace.into())).unwrap();
    if minor < 6 {
        refuses(cluster, root, &alarm(AlarmAction::Activate, 7), "needs etcd 3.6");
    }
    if minor < 5 {
        let change = AuthUserChangePasswordRequest { name: "app".to_owned(), ..Default::default() };
        refuses(cluster, root, &change, "needs etcd 3.5");
    }
}

/// Lets changes of roles overtake transactions of which etcd 3.4 checks nothing.
fn write_while_roles_change(cluster: &Cluster) {
    let nested = txn([Op::RequestTxn(txn([Op::RequestPut(put("nested"))]))]);
    for round in 0..10 {
        let token = log_in(cluster, "root");
        let role = AuthRoleAddRequest { name: format!("role{round}") };
        // Each call may be refused. Only the agreement of the members counts.
        std::thread::scope(|scope| {
            scope.spawn(|| cluster.call_within(TIMEOUT, 0, Some(&token), &role));
            for _ in 0..4 {
                scope.spawn(|| cluster.call_within(TIMEOUT, 0, Some(&token), &nested));
            }
        });
    }
}

/// A running etcd applies each entry of pintle as it would in a replay.
#[test]
#[ignore = "needs etcd"]
fn an_old_member_executes_nothing_that_pintle_has_refused() {
    for minor in 4..=6 {
        let (mut cluster, _files) = start_etcd(minor, 2, &STABLE_LEADER[..1]);
        prepare(&mut cluster);
        cluster.set_variable(MAX_VERSION, &format!("3.{minor}"));
        cluster.move_leader(1).unwrap();
        cluster.restart_as(0, &Server::pintle()).unwrap();
        let before = cluster.check_equal_hashes().unwrap();
        send_all(&cluster, minor);
        assert_eq!(cluster.check_equal_hashes().unwrap(), before);

        // A bad revision does not matter in the branch that is not taken.
        let ops = [read(before), Op::RequestTxn(txn([read(before)])), read(0)];
        let valid = TxnRequest { failure: txn([read(1)]).success, ..txn(ops) };
        let [ours, theirs] = [0, 1].map(|at| cluster.call_until_ok(at, &valid).unwrap().responses);
        assert_eq!(ours, theirs);
        write(&cluster, "after");
        assert_eq!(cluster.check_equal_hashes().unwrap(), before + 1);

        write_while_roles_change(&cluster);
        cluster.token = Some(log_in(&cluster, "root"));
        cluster.check_equal_hashes().unwrap();

        let id = cluster.call_until_ok(0, &crate::takeover::learner()).unwrap().member.unwrap().id;
        let peer_urls = vec!["http://127.0.0.1:2".to_owned()];
        cluster.call_until_ok(0, &MemberUpdateRequest { id, peer_urls }).unwrap();
        cluster.check_equal_hashes().unwrap();
        assert_eq!(cluster.list_members_of(0).unwrap(), cluster.list_members_of(1).unwrap());
    }
}
