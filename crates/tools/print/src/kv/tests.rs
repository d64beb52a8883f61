use super::*;
use crate::recorded::{Recorded, escape, one_line, print};
use crate::{Decode, Format, Style};
use pintle_proto::etcdserverpb::{ResponseHeader, ResponseOp};

/// `etcdctl get "" --prefix` with a binary key, an empty value, and a lease.
const GET: Recorded = Recorded {
    simple: b"b\xfe\n'\"\na\x00\xff\n\"q\"<&>\xe2\x80\xa8\nempty\n\nfoo\nbar2\n",
    simple_hex: r"\x62\xfe\x0a\x27\x22
\x61\x00\xff\x0a\x22\x71\x22\x3c\x26\x3e\xe2\x80\xa8
\x65\x6d\x70\x74\x79

\x66\x6f\x6f
\x62\x61\x72\x32
",
    fields: r#""ClusterID" : 16128400632968936350
"MemberID" : 17010963214147749224
"Revision" : 69
"RaftTerm" : 2
"Key" : "b\xfe\n'\""
"CreateRevision" : 60
"ModRevision" : 60
"Version" : 1
"Value" : "a\x00\xff\n\"q\"<&>\u2028"
"Lease" : 389740189842723991
"Key" : "empty"
"CreateRevision" : 61
"ModRevision" : 61
"Version" : 1
"Value" : ""
"Lease" : 0
"Key" : "foo"
"CreateRevision" : 68
"ModRevision" : 69
"Version" : 2
"Value" : "bar2"
"Lease" : 0
"More" : false
"Count" : 3
"#,
    json: r#"{"header":{"cluster_id":16128400632968936350,"member_id":17010963214147749224,
"revision":69,"raft_term":2},"kvs":[{"key":"Yv4KJyI=","create_revision":60,
"mod_revision":60,"version":1,"value":"YQD/CiJxIjwmPuKAqA==",
"lease":389740189842723991},{"key":"ZW1wdHk=","create_revision":61,
"mod_revision":61,"version":1},{"key":"Zm9v","create_revision":68,"mod_revision":69,
"version":2,"value":"YmFyMg=="}],"count":3}"#,
    protobuf:
        b"\n\x1a\x08\x9e\xf7\xb1\xda\xc7\xdd\xe5\xe9\xdf\x01\x10\xe8\x8a\x8e\x94\xa5\x9d\xc5\x89\
      \xec\x01\x18E \x02\x12&\n\x05b\xfe\n'\"\x10<\x18< \x01*\x0da\x00\xff\n\"q\"<&>\xe2\x80\
      \xa80\x97\xa9\x93\x92\xb4\xd4\xa8\xb4\x05\x12\x0d\n\x05empty\x10=\x18= \x01\x12\x11\n\
      \x03foo\x10D\x18E \x02*\x04bar2 \x03",
};

/// `etcdctl txn` whose comparison fails, with `get foo`, `get nokey` and `del nokey`.
const TXN: Recorded = Recorded {
    simple: b"FAILURE\n\nfoo\nbar2\n\n\n0\n",
    simple_hex: r"FAILURE

\x66\x6f\x6f
\x62\x61\x72\x32


0
",
    fields: r#""ClusterID" : 16128400632968936350
"MemberID" : 17010963214147749224
"Revision" : 69
"RaftTerm" : 2
"Succeeded" : false
"ClusterID" : 0
"MemberID" : 0
"Revision" : 69
"RaftTerm" : 0
"Key" : "foo"
"CreateRevision" : 68
"ModRevision" : 69
"Version" : 2
"Value" : "bar2"
"Lease" : 0
"More" : false
"Count" : 1
"ClusterID" : 0
"MemberID" : 0
"Revision" : 69
"RaftTerm" : 0
"More" : false
"Count" : 0
"ClusterID" : 0
"MemberID" : 0
"Revision" : 69
"RaftTerm" : 0
"Deleted" : 0
"#,
    json: r#"{"header":{"cluster_id":16128400632968936350,"member_id":17010963214147749224,
"revision":69,"raft_term":2},
"responses":[{"Response":{"response_range":{"header":{"revision":69},
"kvs":[{"key":"Zm9v","create_revision":68,"mod_revision":69,"version":2,
"value":"YmFyMg=="}],"count":1}}},
{"Response":{"response_range":{"header":{"revision":69}}}},
{"Response":{"response_delete_range":{"header":{"revision":69}}}}]}"#,
    protobuf:
        b"\n\x1a\x08\x9e\xf7\xb1\xda\xc7\xdd\xe5\xe9\xdf\x01\x10\xe8\x8a\x8e\x94\xa5\x9d\xc5\x89\
      \xec\x01\x18E \x02\x1a\x1b\n\x19\n\x02\x18E\x12\x11\n\x03foo\x10D\x18E \x02*\x04bar2 \
      \x01\x1a\x06\n\x04\n\x02\x18E\x1a\x06\x1a\x04\n\x02\x18E",
};

#[test]
fn ranges_and_txns_are_printed_like_etcdctl() {
    GET.check::<RangeResponse>();
    TXN.check::<TxnResponse>();
}

#[test]
fn only_get_has_a_table() {
    let style = Style { format: Format::Table, ..Style::default() };
    let reply = RangeResponse::decode(GET.protobuf).unwrap();
    let expected = r#"
┌──────────────┬─────────────────────────────┬────────────┬─────────┬─────────┬──────────────────┐
│     KEY      │            VALUE            │ CREATE REV │ MOD REV │ VERSION │      LEASE       │
├──────────────┼─────────────────────────────┼────────────┼─────────┼─────────┼──────────────────┤
│ "b\xfe\n'\"" │ "a\x00\xff\n\"q\"<&>\u2028" │         60 │      60 │       1 │ 0568a2a34244d497 │
│ empty        │                             │         61 │      61 │       1 │                  │
│ foo          │ bar2                        │         68 │      69 │       2 │                  │
└──────────────┴─────────────────────────────┴────────────┴─────────┴─────────┴──────────────────┘
"#;
    assert_eq!(String::from_utf8(style.print(&reply).unwrap()).unwrap(), expected.trim_start());
    let error = style.print(&TxnResponse::default()).unwrap_err();
    assert_eq!(error.to_string(), "table not supported as output format");
}

#[test]
fn keys_and_values_can_be_decoded() {
    let mut reply = RangeResponse::decode(GET.protobuf).unwrap();
    reply.kvs.truncate(1);
    reply.kvs.push(foo(68, 2, br#"{"kind":"Widget","apiVersion":"x.io/v1","size":3}"#));
    let print = |format, decode| {
        let out = Style { format, decode, hex: false }.print(&reply).unwrap();
        String::from_utf8(out).unwrap()
    };
    let start = "{\"header\":{\"decoded\":true,\"cluster_id\":16128400632968936350,\"member_id\":\
                 17010963214147749224,\"revision\":69,\"raft_term\":2},\"kvs\":[{\
                 \"key\":{\"base64\":\"Yv4KJyI=\"},\"create_revision\":60,\"mod_revision\":60,\
                 \"version\":1,\"value\":{\"base64\":\"YQD/CiJxIjwmPuKAqA==\"},\
                 \"lease\":389740189842723991},{\"key\":\"foo\",\"create_revision\":68,\
                 \"mod_revision\":69,\"version\":2,\"value\":";
    let text = r#""{\"kind\":\"Widget\",\"apiVersion\":\"x.io/v1\",\"size\":3}""#;
    let end = "}],\"count\":3}\n";
    assert_eq!(print(Format::Json, Decode::Text), format!("{start}{text}{end}"));
    let object = r#"{"apiVersion":"x.io/v1","kind":"Widget","size":3}"#;
    assert_eq!(print(Format::Json, Decode::Kubernetes), format!("{start}{object}{end}"));
    let documents = "--- # \"b\\xfe\\n'\\\"\", revision 60\n!!binary YQD/CiJxIjwmPuKAqA==\n\
                     --- # foo, revision 69\napiVersion: x.io/v1\nkind: Widget\nsize: 3\n";
    assert_eq!(print(Format::Simple, Decode::Kubernetes), documents);
}

#[test]
fn values_are_printed_without_keys() {
    let reply = RangeResponse::decode(GET.protobuf).unwrap();
    let value = "a\\x00\\xff\\n\\\"q\\\"<&>\\xe2\\x80\\xa8\\n\\nbar2\\n";
    assert_eq!(print(&Values(&reply), Format::Simple), value);
    let hex = Style { hex: true, ..Style::default() }.print(&Values(&reply)).unwrap();
    let expected = r"\x61\x00\xff\x0a\x22\x71\x22\x3c\x26\x3e\xe2\x80\xa8

\x62\x61\x72\x32
";
    assert_eq!(String::from_utf8(hex).unwrap(), expected);
}

#[test]
fn omitted_values_leave_an_empty_line() {
    let mut reply = RangeResponse::decode(GET.protobuf).unwrap();
    reply.kvs.iter_mut().for_each(|kv| kv.value.clear());
    assert_eq!(print(&reply, Format::Simple), "b\\xfe\\n\\'\\\"\\n\\nempty\\n\\nfoo\\n\\n");

    reply.kvs.clear();
    assert_eq!(print(&reply, Format::Simple), "");
    let fields = print(&reply, Format::Fields);
    assert!(fields.ends_with(&escape("\"RaftTerm\" : 2\n\"More\" : false\n\"Count\" : 3\n")));
}

fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader {
        cluster_id: 16_128_400_632_968_936_350,
        member_id: 17_010_963_214_147_749_224,
        revision,
        raft_term: 2,
    })
}

/// The key `foo` after one or more puts since revision `created`.
fn foo(created: i64, version: i64, value: &'static [u8]) -> KeyValue {
    KeyValue {
        key: b"foo".as_slice().into(),
        create_revision: created,
        mod_revision: created + version - 1,
        version,
        value: value.into(),
        lease: 0,
    }
}

/// The reply to `etcdctl put foo v2 --prev-kv` after `put foo v1` at revision `created`.
fn put(created: i64) -> PutResponse {
    PutResponse { header: header(created + 1), prev_kv: Some(foo(created, 1, b"v1")) }
}

/// The reply to `etcdctl del foo --prev-kv` after that.
fn delete(created: i64) -> DeleteRangeResponse {
    let prev_kvs = vec![foo(created, 2, b"v2")];
    DeleteRangeResponse { header: header(created + 2), deleted: 1, prev_kvs }
}

#[test]
fn puts_are_printed_like_by_etcdctl() {
    assert_eq!(print(&put(38), Format::Simple), "OK\\nfoo\\nv1\\n");
    let fields = r#""ClusterID" : 16128400632968936350
"MemberID" : 17010963214147749224
"Revision" : 42
"RaftTerm" : 2
"PrevKey" : "foo"
"PrevCreateRevision" : 41
"PrevModRevision" : 41
"PrevVersion" : 1
"PrevValue" : "v1"
"PrevLease" : 0
"#;
    assert_eq!(print(&put(41), Format::Fields), escape(fields));
    let json = r#"{"header":{"cluster_id":16128400632968936350,
"member_id":17010963214147749224,"revision":45,"raft_term":2},
"prev_kv":{"key":"Zm9v","create_revision":44,"mod_revision":44,"version":1,"value":"djE="}}"#;
    assert_eq!(print(&put(44), Format::Json), escape(&one_line(json)));

    let first = PutResponse { header: header(47), prev_kv: None };
    assert_eq!(print(&first, Format::Simple), "OK\\n");
    let json = r#"{"header":{"cluster_id":16128400632968936350,
"member_id":17010963214147749224,"revision":47,"raft_term":2}}"#;
    assert_eq!(print(&first, Format::Json), escape(&one_line(json)));
}

#[test]
fn deletions_are_printed_like_by_etcdctl() {
    assert_eq!(print(&delete(38), Format::Simple), "1\\nfoo\\nv2\\n");
    let fields = r#""ClusterID" : 16128400632968936350
"MemberID" : 17010963214147749224
"Revision" : 43
"RaftTerm" : 2
"Deleted" : 1
"PrevKey" : "foo"
"PrevCreateRevision" : 41
"PrevModRevision" : 42
"PrevVersion" : 2
"PrevValue" : "v2"
"PrevLease" : 0
"#;
    assert_eq!(print(&delete(41), Format::Fields), escape(fields));
    let json = r#"{"header":{"cluster_id":16128400632968936350,
"member_id":17010963214147749224,"revision":46,"raft_term":2},"deleted":1,
"prev_kvs":[{"key":"Zm9v","create_revision":44,"mod_revision":45,"version":2,"value":"djI="}]}"#;
    assert_eq!(print(&delete(44), Format::Json), escape(&one_line(json)));
    assert_eq!(print(&DeleteRangeResponse::default(), Format::Simple), "0\\n");
}

#[test]
fn a_txn_in_a_txn_is_printed_too() {
    let op = |response| ResponseOp { response: Some(response) };
    let inner = TxnResponse {
        succeeded: true,
        responses: vec![op(Response::ResponsePut(PutResponse::default()))],
        ..Default::default()
    };
    let outer = TxnResponse {
        responses: vec![op(Response::ResponseTxn(inner)), ResponseOp { response: None }],
        ..Default::default()
    };
    assert_eq!(print(&outer, Format::Simple), "FAILURE\\n\\nSUCCESS\\n\\nOK\\n");
}
