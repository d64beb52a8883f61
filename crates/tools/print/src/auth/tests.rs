//! Tests with recorded output of etcdctl 3.7.1.

use super::*;
use crate::recorded::one_line;

const HEADER: Option<ResponseHeader> = Some(ResponseHeader {
    cluster_id: 17_247_229_897_875_190_855,
    member_id: 8_200_978_485_311_207_153,
    revision: 8,
    raft_term: 2,
});
const HEADER_JSON: &str = r#"{"header":{"cluster_id":17247229897875190855,
"member_id":8200978485311207153,"revision":8,"raft_term":2}"#;
const HEADER_FIELDS: &str = r#""ClusterID" : 17247229897875190855
"MemberID" : 8200978485311207153
"Revision" : 8
"RaftTerm" : 2
"#;
const HEX_HEADER_FIELDS: &str = r#""ClusterID" : ef5a78365e58f447
"MemberID" : 71cfba7b539876f1
"Revision" : 8
"RaftTerm" : 2
"#;

/// Returns the JSON of a reply with these fields after its header.
fn reply_json(fields: &str) -> String {
    one_line(&[HEADER_JSON, fields, "}"].concat())
}

fn permission(kind: Type, key: &'static [u8], range_end: &'static [u8]) -> Permission {
    Permission { perm_type: kind as i32, key: key.into(), range_end: range_end.into() }
}

#[test]
fn auth_status() {
    let reply = AuthStatusResponse { header: HEADER, enabled: true, auth_revision: 140 };
    assert_eq!(reply.simple(true), "Authentication Status: true\nAuthRevision: 140\n");
    assert_eq!(reply.fields(false), None);
    assert_eq!(reply.json(true), reply_json(r#","enabled":true,"authRevision":140"#));
    let protobuf = b"\x0a\x19\x08\xc7\xe8\xe3\xf2\xe5\x86\x9e\xad\xef\x01\x10\xf1\xed\xe1\x9c\xb5\
        \xcf\xee\xe7\x71\x18\x08\x20\x02\x10\x01\x18\x8c\x01";
    assert_eq!(reply.protobuf().as_deref(), Some(&protobuf[..]));
}

#[test]
fn users() {
    let reply = AuthUserListResponse { header: HEADER, users: vec!["a".into(), "ujson".into()] };
    assert_eq!(reply.simple(true), "a\nujson\n");
    assert_eq!(reply.fields(false), None);
    assert_eq!(reply.json(true), reply_json(r#","users":["a","ujson"]"#));
    assert_eq!(AuthUserListResponse::decode(&*reply.protobuf().unwrap()), Ok(reply));
}

#[test]
fn user() {
    let reply = AuthUserGetResponse { header: HEADER, roles: vec!["r1".into(), "r2".into()] };
    let mut result = UserGet { user: "u".to_owned(), reply };
    assert_eq!(result.simple(true), "User: u\nRoles: r1 r2\n");
    assert_eq!(result.fields(false), None);
    assert_eq!(result.json(true), reply_json(r#","roles":["r1","r2"]"#));
    result.reply.roles.clear();
    assert_eq!(result.simple(false), "User: u\nRoles:\n");
    assert_eq!(result.json(false), reply_json(""));
    assert_eq!(AuthUserGetResponse::decode(&*result.protobuf().unwrap()), Ok(result.reply));
}

#[test]
fn roles() {
    let mut reply = AuthRoleListResponse { header: HEADER, roles: vec!["a".into(), "b".into()] };
    assert_eq!(reply.simple(true), "a\nb\n");
    let roles = "\"Roles\" : \"a\" \"b\"\n";
    assert_eq!(reply.fields(false).unwrap(), [HEADER_FIELDS, roles].concat());
    assert_eq!(reply.fields(true).unwrap(), [HEX_HEADER_FIELDS, roles].concat());
    assert_eq!(reply.json(true), reply_json(r#","roles":["a","b"]"#));
    reply.roles.clear();
    assert_eq!(reply.fields(false).unwrap(), [HEADER_FIELDS, "\"Roles\" :\n"].concat());
    assert_eq!(AuthRoleListResponse::decode(&*reply.protobuf().unwrap()), Ok(reply));
}

#[test]
fn role() {
    let perm = vec![
        permission(Type::Read, b"a", b""),
        permission(Type::Write, b"b\"", b"b#"),
        permission(Type::Readwrite, b"d", b"f"),
        permission(Type::Read, b"x\x80\n", b""),
        permission(Type::Readwrite, b"y", b"\0"),
    ];
    let reply = AuthRoleGetResponse { header: HEADER, perm };
    let result = RoleGet { role: "r-simple".to_owned(), reply };
    let simple = b"Role r-simple\nKV Read:\n\ta\n\t[d, f)\n\tx\x80\n\n\t[y, <open ended>\n\
        KV Write:\n\t[b\", b#) (prefix b\")\n\t[d, f)\n\t[y, <open ended>\n";
    assert_eq!(
        result.simple_bytes(true).escape_ascii().to_string(),
        simple.escape_ascii().to_string()
    );

    let fields = r#""PermType" :  READ
"Key" : "a"
"RangeEnd" : ""
"PermType" :  WRITE
"Key" : "b\""
"RangeEnd" : "b#"
"PermType" :  READWRITE
"Key" : "d"
"RangeEnd" : "f"
"PermType" :  READ
"Key" : "x\x80\n"
"RangeEnd" : ""
"PermType" :  READWRITE
"Key" : "y"
"RangeEnd" : "\x00"
"#;
    assert_eq!(result.fields(false).unwrap(), [HEADER_FIELDS, fields].concat());
    assert_eq!(result.fields(true).unwrap(), [HEX_HEADER_FIELDS, fields].concat());

    let json = r#","perm":[{"key":"YQ=="},{"permType":1,"key":"YiI=","range_end":"YiM="},
{"permType":2,"key":"ZA==","range_end":"Zg=="},{"key":"eIAK"},
{"permType":2,"key":"eQ==","range_end":"AA=="}]"#;
    assert_eq!(result.json(true), reply_json(json));
    assert_eq!(AuthRoleGetResponse::decode(&*result.protobuf().unwrap()), Ok(result.reply));
}

#[test]
fn role_root() {
    let text = "Role root\nKV Read:\n\t[, <open ended>\nKV Write:\n\t[, <open ended>\n";
    for perm in [Vec::new(), vec![permission(Type::Readwrite, b"", b"\0")]] {
        let reply = AuthRoleGetResponse { header: HEADER, perm };
        assert_eq!(RoleGet { role: "root".to_owned(), reply }.simple(false), text);
    }
}

#[test]
fn changes() {
    let header = HEADER;
    let revoked = |key, range_end| {
        let reply = AuthRoleRevokePermissionResponse { header };
        AuthChange::permission_revoked("r", key, range_end, reply)
    };
    let results = [
        (AuthChange::user_added("u", AuthUserAddResponse { header }), "User u created"),
        (AuthChange::user_deleted("u", AuthUserDeleteResponse { header }), "User u deleted"),
        (
            AuthChange::password_changed(AuthUserChangePasswordResponse { header }),
            "Password updated",
        ),
        (
            AuthChange::role_granted("u", "r", AuthUserGrantRoleResponse { header }),
            "Role r is granted to user u",
        ),
        (
            AuthChange::role_revoked("u", "r", AuthUserRevokeRoleResponse { header }),
            "Role r is revoked from user u",
        ),
        (AuthChange::role_added("r", AuthRoleAddResponse { header }), "Role r created"),
        (AuthChange::role_deleted("r", AuthRoleDeleteResponse { header }), "Role r deleted"),
        (
            AuthChange::permission_granted("r", AuthRoleGrantPermissionResponse { header }),
            "Role r updated",
        ),
        (revoked(b"a", b""), "Permission of key a is revoked from role r"),
        (revoked(b"d", b"f"), "Permission of range [d, f) is revoked from role r"),
        (revoked(b"y", b"\0"), "Permission of range [y, <open ended> is revoked from role r"),
    ];
    let protobuf = AuthUserAddResponse { header }.encode_to_vec();
    for (result, text) in results {
        assert_eq!(result.simple(true), format!("{text}\n"));
        assert_eq!(result.simple_bytes(false), format!("{text}\n").into_bytes());
        assert_eq!(result.fields(false).unwrap(), HEADER_FIELDS);
        assert_eq!(result.fields(true).unwrap(), HEX_HEADER_FIELDS);
        assert_eq!(result.json(true), reply_json(""));
        assert_eq!(result.protobuf().as_ref(), Some(&protobuf));
        assert_eq!(result.table(false), None);
    }
}
