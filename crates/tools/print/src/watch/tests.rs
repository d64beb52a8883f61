use pintle_proto::etcdserverpb::ResponseHeader;

use super::*;
use crate::Format;
use crate::recorded::{Recorded, escape, one_line, print};

/// `etcdctl watch w --rev 66 --prev-kv` after a put and a delete.
const WATCH: Recorded = Recorded {
    simple: b"PUT\nw\na\xff\n\"\nDELETE\nw\na\xff\n\"\nw\n\n",
    simple_hex: r"PUT
\x77
\x61\xff\x0a\x22
DELETE
\x77
\x61\xff\x0a\x22
\x77

",
    fields: r#""ClusterID" : 16128400632968936350
"MemberID" : 17010963214147749224
"Revision" : 69
"RaftTerm" : 2
"Type" : PUT
"Key" : "w"
"CreateRevision" : 66
"ModRevision" : 66
"Version" : 1
"Value" : "a\xff\n\""
"Lease" : 389740189842723991
"Type" : DELETE
"PrevKey" : "w"
"PrevCreateRevision" : 66
"PrevModRevision" : 66
"PrevVersion" : 1
"PrevValue" : "a\xff\n\""
"PrevLease" : 389740189842723991
"Key" : "w"
"CreateRevision" : 0
"ModRevision" : 67
"Version" : 0
"Value" : ""
"Lease" : 0
"#,
    json: r#"{"Header":{"cluster_id":16128400632968936350,"member_id":17010963214147749224,
"revision":69,"raft_term":2},"Events":[{"kv":{"key":"dw==","create_revision":66,
"mod_revision":66,"version":1,"value":"Yf8KIg==","lease":389740189842723991}},
{"type":1,"kv":{"key":"dw==","mod_revision":67},"prev_kv":{"key":"dw==",
"create_revision":66,"mod_revision":66,"version":1,"value":"Yf8KIg==",
"lease":389740189842723991}}],"CompactRevision":0,"Canceled":false,"Created":false,
"CancelReason":""}"#,
    protobuf:
        b"\n\x1a\x08\x9e\xf7\xb1\xda\xc7\xdd\xe5\xe9\xdf\x01\x10\xe8\x8a\x8e\x94\xa5\x9d\xc5\x89\
      \xec\x01\x18E \x02Z\x1b\x12\x19\n\x01w\x10B\x18B \x01*\x04a\xff\n\"0\x97\xa9\x93\x92\
      \xb4\xd4\xa8\xb4\x05Z$\x08\x01\x12\x05\n\x01w\x18C\x1a\x19\n\x01w\x10B\x18B \x01*\x04\
      a\xff\n\"0\x97\xa9\x93\x92\xb4\xd4\xa8\xb4\x05",
};

#[test]
fn events_are_printed_like_by_etcdctl() {
    WATCH.check::<WatchResponse>();
}

#[test]
fn a_canceled_watch_is_printed_like_by_etcdctl() {
    // `etcdctl watch w --rev 3` after a compaction at revision 10.
    let response = WatchResponse {
        header: Some(ResponseHeader {
            cluster_id: 16_128_400_632_968_936_350,
            member_id: 17_010_963_214_147_749_224,
            revision: 0,
            raft_term: 2,
        }),
        canceled: true,
        compact_revision: 10,
        watch_id: 5,
        ..Default::default()
    };
    assert_eq!(print(&response, Format::Simple), "");
    let fields = "\"ClusterID\" : 16128400632968936350\n\"MemberID\" : 17010963214147749224\n\
                  \"RaftTerm\" : 2\n";
    assert_eq!(print(&response, Format::Fields), escape(fields));
    let json = r#"{"Header":{"cluster_id":16128400632968936350,
"member_id":17010963214147749224,"raft_term":2},"Events":null,"CompactRevision":10,
"Canceled":true,"Created":false,"CancelReason":""}"#;
    assert_eq!(print(&response, Format::Json), escape(&one_line(json)));
    let protobuf = b"\n\x18\x08\x9e\xf7\xb1\xda\xc7\xdd\xe5\xe9\xdf\x01\x10\xe8\x8a\x8e\x94\xa5\
                     \x9d\xc5\x89\xec\x01 \x02 \x01(\n";
    assert_eq!(print(&response, Format::Protobuf), protobuf.escape_ascii().to_string());
}
