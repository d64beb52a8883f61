//! CVE-2026-33343 (GHSA-rfx7-8w68-q57q): the permissions of nested transactions were not checked.

use pintle_proto::authpb::permission::Type;
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{Compare, TxnRequest};

use super::{AuthMember, DENIED, ENTRY_POINTS, delete, get, nested_txns, put};

/// CVE-2026-33343
#[test]
fn a_nested_txn_needs_permission_for_all_of_its_keys() {
    let server = AuthMember::start(&[]);
    server.add_user("u", &[(Type::Readwrite, "a", "c")]);
    server.call_as_root(&put("z", "secret"));
    let compare = vec![Compare { key: "z".into(), ..Compare::default() }];
    let refused = [
        Op::RequestRange(get("z", "")),
        Op::RequestRange(get("a", "\0")),
        Op::RequestPut(put("z", "mine")),
        Op::RequestDeleteRange(delete("z", "")),
        Op::RequestDeleteRange(delete("a", "\0")),
        Op::RequestTxn(TxnRequest { compare, ..TxnRequest::default() }),
    ];
    let permitted = [
        Op::RequestRange(get("a", "c")),
        Op::RequestPut(put("a", "1")),
        Op::RequestDeleteRange(delete("a", "c")),
    ];
    for entry_point in ENTRY_POINTS {
        for depth in 1..4 {
            for (operations, expected) in
                [(&refused[..], Err(DENIED.to_owned())), (&permitted[..], Ok(()))]
            {
                for txn in operations.iter().flat_map(|operation| nested_txns(operation, depth)) {
                    let outcome = server.call_as(entry_point, "u", &txn);
                    assert_eq!(outcome, expected, "{entry_point:?}: {txn:?}");
                }
            }
        }
    }
    assert_eq!(server.value("z").as_deref(), Some("secret"));
}
