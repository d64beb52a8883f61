//! CVE-2026-44283 (GHSA-x35m-3gp4-4fh5): in a transaction, a put returned the previous value
//! without a permission to read it, and could attach keys to any lease.

use pintle_proto::authpb::permission::Type;
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{DeleteRangeRequest, LeaseGrantRequest, PutRequest};

use super::{AuthMember, DENIED, ENTRY_POINTS, delete, nested_txns, put};

/// CVE-2026-44283
#[test]
fn prev_kv_needs_read_permission() {
    let server = AuthMember::start(&[]);
    server.add_user("u", &[(Type::Write, "w", "")]);
    server.call_as_root(&put("w", "secret"));
    let put = PutRequest { prev_kv: true, ..put("w", "mine") };
    let delete = DeleteRangeRequest { prev_kv: true, ..delete("w", "") };
    for entry_point in ENTRY_POINTS {
        let denied = Err(DENIED.to_owned());
        assert_eq!(server.call_as(entry_point, "u", &put), denied, "{entry_point:?}");
        assert_eq!(server.call_as(entry_point, "u", &delete), denied, "{entry_point:?}");
        for operation in [Op::RequestPut(put.clone()), Op::RequestDeleteRange(delete.clone())] {
            for txn in (1..3).flat_map(|depth| nested_txns(&operation, depth)) {
                let outcome = server.call_as(entry_point, "u", &txn);
                assert_eq!(outcome, denied, "{entry_point:?}: {txn:?}");
            }
        }
    }
    assert_eq!(server.value("w").as_deref(), Some("secret"));
}

/// CVE-2026-44283
#[test]
fn a_put_needs_permission_to_write_all_keys_of_its_lease() {
    let server = AuthMember::start(&[]);
    server.add_user("u", &[(Type::Readwrite, "a", "c")]);
    for id in [1, 2] {
        server.call_as_root(&LeaseGrantRequest { ttl: 600, id });
    }
    server.call_as_root(&PutRequest { lease: 2, ..put("z", "of root") });
    for entry_point in ENTRY_POINTS {
        for (lease, expected) in [(1, Ok(())), (2, Err(DENIED.to_owned()))] {
            let put = PutRequest { lease, ..put("a", "1") };
            assert_eq!(server.call_as(entry_point, "u", &put), expected, "{entry_point:?}");
            let operation = Op::RequestPut(put);
            for txn in (1..3).flat_map(|depth| nested_txns(&operation, depth)) {
                let outcome = server.call_as(entry_point, "u", &txn);
                assert_eq!(outcome, expected, "{entry_point:?}: {txn:?}");
            }
        }
    }
}
