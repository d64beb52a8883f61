//! Tests with recorded output of etcdctl 3.7.1.

use pintle_proto::etcdserverpb::LeaseStatus;

use super::*;
use crate::recorded::one_line;

const HEADER: Option<ResponseHeader> = Some(ResponseHeader {
    cluster_id: 6_001_611_773_266_757_492,
    member_id: 13_049_071_153_751_544_597,
    revision: 4,
    raft_term: 2,
});
const HEADER_FIELDS: &str = "\"ClusterID\" : 6001611773266757492\n\
    \"MemberID\" : 13049071153751544597\n\"Revision\" : 4\n\"RaftTerm\" : 2\n";
const HEX_HEADER_FIELDS: &str = "\"ClusterID\" : 534a021c215e0774\n\
    \"MemberID\" : b5179d13d0285315\n\"Revision\" : 4\n\"RaftTerm\" : 2\n";
const HEADER_JSON: &str = r#""cluster_id":6001611773266757492,
"member_id":13049071153751544597,"revision":4,"raft_term":2"#;
const HEADER_BYTES: &[u8] = b"\x08\xf4\x8e\xf8\x8a\xc2\xc3\x80\xa5\x53\x10\x95\xa6\xa1\x81\xbd\
    \xa2\xe7\x8b\xb5\x01\x18\x04\x20\x02";

const ID: i64 = 0x5315_a2a3_4206_ff19;

/// Compares all formats, without `--hex` and with it. `{H}` is the header.
fn check(reply: &dyn Printable, simple: &str, fields: &str, hex_fields: &str, json: &str) {
    for hex in [false, true] {
        assert_eq!(reply.simple(hex), simple);
        assert_eq!(reply.json(hex), one_line(&json.replace("{H}", HEADER_JSON)));
        assert_eq!(reply.table(hex), None);
    }
    assert_eq!(reply.fields(false), Some(HEADER_FIELDS.to_owned() + fields));
    assert_eq!(reply.fields(true), Some(HEX_HEADER_FIELDS.to_owned() + hex_fields));
}

#[test]
fn grant() {
    let reply = LeaseGrantResponse { header: HEADER, id: ID, ttl: 100, error: String::new() };
    check(
        &reply,
        "lease 5315a2a34206ff19 granted with TTL(100s)\n",
        "\"ID\" : 5986870101730066201\n\"TTL\" : 100\n",
        "\"ID\" : 5315a2a34206ff19\n\"TTL\" : 100\n",
        r#"{{H},"ID":5986870101730066201,"TTL":100,"Error":""}"#,
    );
    assert_eq!(reply.protobuf().as_deref(), Some(HEADER_BYTES));
}

#[test]
fn keep_alive() {
    let reply = LeaseKeepAliveResponse { header: HEADER, id: ID, ttl: 1000 };
    check(
        &reply,
        "lease 5315a2a34206ff19 keepalived with TTL(1000)\n",
        "\"ID\" : 5986870101730066201\n\"TTL\" : 1000\n",
        "\"ID\" : 5315a2a34206ff19\n\"TTL\" : 1000\n",
        r#"{{H},"ID":5986870101730066201,"TTL":1000}"#,
    );
    assert_eq!(reply.protobuf().as_deref(), Some(HEADER_BYTES));
}

#[test]
fn revoke() {
    let reply = LeaseRevoke { id: ID, reply: LeaseRevokeResponse { header: HEADER } };
    check(&reply, "lease 5315a2a34206ff19 revoked\n", "", "", r#"{"header":{{H}}}"#);
    assert_eq!(reply.protobuf(), None);
}

#[test]
fn list() {
    let leases = vec![LeaseStatus { id: 0x5315_a2a3_4206_ff05 }, LeaseStatus { id: ID }];
    let reply = LeaseLeasesResponse { header: HEADER, leases };
    check(
        &reply,
        "found 2 leases\n5315a2a34206ff05\n5315a2a34206ff19\n",
        "\"ID\" : 5986870101730066181\n\"ID\" : 5986870101730066201\n",
        "\"ID\" : 5315a2a34206ff05\n\"ID\" : 5315a2a34206ff19\n",
        r#"{{H},"leases":[{"id":5986870101730066181},{"id":5986870101730066201}]}"#,
    );
    assert_eq!(reply.protobuf().as_deref(), Some(HEADER_BYTES));
    let none = LeaseLeasesResponse { header: HEADER, leases: Vec::new() };
    check(&none, "found 0 leases\n", "", "", r#"{{H},"leases":[]}"#);
}

#[test]
fn time_to_live() {
    let reply = LeaseTimeToLiveResponse {
        header: HEADER,
        id: ID,
        ttl: 999,
        granted_ttl: 1000,
        keys: Vec::new(),
    };
    let reply = LeaseTimeToLive { reply, keys: false };
    check(
        &reply,
        "lease 5315a2a34206ff19 granted with TTL(1000s), remaining(999s)\n",
        "\"ID\" : 5986870101730066201\n\"TTL\" : 999\n\"GrantedTTL\" : 1000\n",
        "\"ID\" : 5315a2a34206ff19\n\"TTL\" : 999\n\"GrantedTTL\" : 1000\n",
        r#"{{H},"id":5986870101730066201,"ttl":999,"granted-ttl":1000,"keys":null}"#,
    );
    assert_eq!(reply.protobuf().as_deref(), Some(HEADER_BYTES));
}

#[test]
fn time_to_live_with_keys() {
    let keys: [&[u8]; 3] = [b"a", b"b c", b"d\n\"\x80"];
    let reply = LeaseTimeToLiveResponse {
        header: HEADER,
        id: ID,
        ttl: 999,
        granted_ttl: 1000,
        keys: keys.iter().map(|key| key.to_vec().into()).collect(),
    };
    let reply = LeaseTimeToLive { reply, keys: true };
    let simple = b"lease 5315a2a34206ff19 granted with TTL(1000s), remaining(999s), \
        attached keys([a b c d\n\"\x80])\n"
        .to_vec();
    assert_eq!(reply.simple_bytes(true), simple);
    let keys = "\"Key\" : \"a\"\n\"Key\" : \"b c\"\n\"Key\" : \"d\\n\\\"\\x80\"\n";
    assert!(reply.fields(true).unwrap().ends_with(keys));
    let json = "\"granted-ttl\":1000,\"keys\":[\"YQ==\",\"YiBj\",\"ZAoigA==\"]}\n";
    assert!(reply.json(true).ends_with(json));
}

#[test]
fn time_to_live_of_an_expired_lease() {
    let reply = LeaseTimeToLiveResponse {
        header: HEADER,
        id: 0x12ab,
        ttl: -1,
        granted_ttl: 0,
        keys: Vec::new(),
    };
    check(
        &LeaseTimeToLive { reply, keys: true },
        "lease 00000000000012ab already expired\n",
        "\"ID\" : 4779\n\"TTL\" : -1\n\"GrantedTTL\" : 0\n",
        "\"ID\" : 00000000000012ab\n\"TTL\" : -1\n\"GrantedTTL\" : 0\n",
        r#"{{H},"id":4779,"ttl":-1,"granted-ttl":0,"keys":null}"#,
    );
}

#[test]
fn negative_ids_have_a_sign() {
    assert_eq!(id_text(-5), "-000000000000005");
    assert_eq!(id_text(i64::MIN), "-8000000000000000");
}
