//! Tests with recorded output of etcdctl 3.7.1.

use pintle_proto::etcdserverpb::{DowngradeInfo, ResponseHeader};

use super::*;
use crate::recorded::one_line;

const HEADER: Option<ResponseHeader> = Some(ResponseHeader {
    cluster_id: 17_247_229_897_875_190_855,
    member_id: 8_200_978_485_311_207_153,
    revision: 8,
    raft_term: 2,
});

const ENDPOINTS: [&str; 2] = ["127.0.0.1:17179", "localhost:17179"];

/// Replaces the ids of the header by those with `--hex`.
fn hex_header(fields: &str) -> String {
    fields
        .replace("\"ClusterID\" : 17247229897875190855", "\"ClusterID\" : ef5a78365e58f447")
        .replace("\"MemberID\" : 8200978485311207153", "\"MemberID\" : 71cfba7b539876f1")
}

#[test]
fn health() {
    let results = vec![
        EndpointHealth {
            endpoint: "127.0.0.1:24379".to_owned(),
            health: true,
            took: "9.080123ms".to_owned(),
            error: String::new(),
        },
        EndpointHealth {
            endpoint: "localhost:17179".to_owned(),
            health: false,
            took: "5.063259ms".to_owned(),
            error: "Active Alarm(s): NOSPACE ".to_owned(),
        },
    ];
    let healthy =
        "127.0.0.1:24379 is healthy: successfully committed proposal: took = 9.080123ms\n";
    assert_eq!(results.simple(true), healthy);
    let unhealthy = [
        "localhost:17179 is unhealthy: failed to commit proposal: ",
        "Active Alarm(s): NOSPACE \n",
    ];
    assert_eq!(unhealthy_text(&results), unhealthy.concat());

    let fields = [
        "\"Endpoint\" : \"127.0.0.1:24379\"\n",
        "\"Health\" : true\n\"Took\" : 9.080123ms\n\"Error\" : \n\n",
        "\"Endpoint\" : \"localhost:17179\"\n",
        "\"Health\" : false\n\"Took\" : 5.063259ms\n\"Error\" : Active Alarm(s): NOSPACE \n\n",
    ];
    assert_eq!(results.fields(true).unwrap(), fields.concat());

    let json = r#"[{"endpoint":"127.0.0.1:24379","health":true,"took":"9.080123ms"},
{"endpoint":"localhost:17179","health":false,"took":"5.063259ms",
"error":"Active Alarm(s): NOSPACE "}]"#;
    assert_eq!(results.json(true), one_line(json));
    assert_eq!(results.protobuf(), None);
}

#[test]
fn health_as_a_table() {
    let result = |endpoint: &str, took: &str| EndpointHealth {
        endpoint: endpoint.to_owned(),
        health: false,
        took: took.to_owned(),
        error: "Active Alarm(s): NOSPACE ".to_owned(),
    };
    let results =
        vec![result("localhost:17179", "5.244959ms"), result("127.0.0.1:17179", "12.087836ms")];
    let table = "\
┌─────────────────┬────────┬─────────────┬──────────────────────────┐
│    ENDPOINT     │ HEALTH │    TOOK     │          ERROR           │
├─────────────────┼────────┼─────────────┼──────────────────────────┤
│ localhost:17179 │  false │  5.244959ms │ Active Alarm(s): NOSPACE │
│ 127.0.0.1:17179 │  false │ 12.087836ms │ Active Alarm(s): NOSPACE │
└─────────────────┴────────┴─────────────┴──────────────────────────┘
";
    assert_eq!(results.table(false).unwrap(), table);
}

fn status(endpoint: &str) -> EndpointStatus {
    let reply = StatusResponse {
        header: HEADER,
        version: "3.7.1".to_owned(),
        db_size: 311_296,
        leader: 8_200_978_485_311_207_153,
        raft_index: 48,
        raft_term: 2,
        raft_applied_index: 48,
        errors: vec!["memberID:8200978485311207153  alarm:NOSPACE".to_owned()],
        db_size_in_use: 229_376,
        is_learner: false,
        storage_version: "3.7.0".to_owned(),
        db_size_quota: 200_000,
        downgrade_info: Some(DowngradeInfo::default()),
    };
    EndpointStatus { endpoint: endpoint.to_owned(), reply }
}

#[test]
fn status_of_two_endpoints() {
    let results: Vec<EndpointStatus> = ENDPOINTS.map(status).into();
    let text = |endpoint| {
        [
            endpoint,
            ", 71cfba7b539876f1, 3.7.1, 3.7.0, 311 kB, 229 kB, 27%, 200 kB, true, false, 2, 48, 48",
            ", memberID:8200978485311207153  alarm:NOSPACE, , false\n",
        ]
        .concat()
    };
    assert_eq!(results.simple(true), ENDPOINTS.map(text).concat());

    let fields = r#""ClusterID" : 17247229897875190855
"MemberID" : 8200978485311207153
"Revision" : 8
"RaftTerm" : 2
"Version" : "3.7.1"
"StorageVersion" : "3.7.0"
"DBSize" : 311296
"DBSizeInUse" : 229376
"DBSizeQuota" : 200000
"Leader" : 8200978485311207153
"IsLearner" : false
"RaftIndex" : 48
"RaftAppliedIndex" : 48
"Errors" : [memberID:8200978485311207153  alarm:NOSPACE]
"Endpoint" : "ENDPOINT"
"DowngradeTargetVersion" : ""
"DowngradeEnabled" : false

"#;
    let fields = ENDPOINTS.map(|endpoint| fields.replace("ENDPOINT", endpoint)).concat();
    assert_eq!(results.fields(false).unwrap(), fields);
    assert_eq!(results.fields(true).unwrap(), hex_header(&fields));

    let json = r#"{"Endpoint":"ENDPOINT","Status":{"header":{"cluster_id":17247229897875190855,
"member_id":8200978485311207153,"revision":8,"raft_term":2},"version":"3.7.1","dbSize":311296,
"leader":8200978485311207153,"raftIndex":48,"raftTerm":2,"raftAppliedIndex":48,
"errors":["memberID:8200978485311207153  alarm:NOSPACE"],"dbSizeInUse":229376,
"storageVersion":"3.7.0","dbSizeQuota":200000,"downgradeInfo":{}}}"#;
    let json = ENDPOINTS.map(|endpoint| json.replace("ENDPOINT", endpoint)).join(",");
    assert_eq!(results.json(true), one_line(&format!("[{json}]")));
    assert_eq!(results.protobuf(), None);

    let table = results.table(true).unwrap();
    let header: Vec<&str> = table.lines().nth(1).unwrap().split('│').map(str::trim).collect();
    let expected = "|ENDPOINT|ID|VERSION|STORAGE VERSION|DB SIZE|IN USE|PERCENTAGE NOT IN USE|\
                    QUOTA|IS LEADER|IS LEARNER|RAFT TERM|RAFT INDEX|RAFT APPLIED INDEX|ERRORS|\
                    DOWNGRADE TARGET VERSION|DOWNGRADE ENABLED|";
    assert_eq!(header.join("|"), expected);
    assert_eq!(table.lines().count(), 6);
}

#[test]
fn status_of_an_empty_db() {
    let reply = StatusResponse { db_size: 0, ..status("").reply };
    assert_eq!(percentage_not_in_use(&reply), 0);
}

#[test]
fn hash_of_two_endpoints() {
    let result = |endpoint: &str| EndpointHashKv {
        endpoint: endpoint.to_owned(),
        reply: HashKvResponse {
            header: HEADER,
            hash: 1_718_475_607,
            compact_revision: 2,
            hash_revision: 8,
        },
    };
    let results: Vec<EndpointHashKv> = ENDPOINTS.map(result).into();
    let simple = "127.0.0.1:17179, 1718475607, 8\nlocalhost:17179, 1718475607, 8\n";
    assert_eq!(results.simple(true), simple);

    let fields = r#""ClusterID" : 17247229897875190855
"MemberID" : 8200978485311207153
"Revision" : 8
"RaftTerm" : 2
"Endpoint" : "ENDPOINT"
"Hash" : 1718475607
"HashRevision" : 8

"#;
    let fields = ENDPOINTS.map(|endpoint| fields.replace("ENDPOINT", endpoint)).concat();
    assert_eq!(results.fields(false).unwrap(), fields);
    assert_eq!(results.fields(true).unwrap(), hex_header(&fields));

    let json = r#"{"Endpoint":"ENDPOINT","HashKV":{"header":{"cluster_id":17247229897875190855,
"member_id":8200978485311207153,"revision":8,"raft_term":2},"hash":1718475607,
"compact_revision":2,"hash_revision":8}}"#;
    let json = ENDPOINTS.map(|endpoint| json.replace("ENDPOINT", endpoint)).join(",");
    assert_eq!(results.json(true), one_line(&format!("[{json}]")));
    assert_eq!(results.protobuf(), None);

    let table = "\
┌─────────────────┬────────────┬───────────────┐
│    ENDPOINT     │    HASH    │ HASH REVISION │
├─────────────────┼────────────┼───────────────┤
│ 127.0.0.1:17179 │ 1718475607 │             8 │
│ localhost:17179 │ 1718475607 │             8 │
└─────────────────┴────────────┴───────────────┘
";
    assert_eq!(results.table(false).unwrap(), table);
}

#[test]
fn no_endpoint_has_answered() {
    let results: Vec<EndpointHashKv> = Vec::new();
    assert_eq!(results.simple(false), "");
    assert_eq!(results.fields(false).unwrap(), "");
    assert_eq!(results.json(false), "null\n");
    let table = "\
┌──────────┬──────┬───────────────┐
│ ENDPOINT │ HASH │ HASH REVISION │
└──────────┴──────┴───────────────┘
";
    assert_eq!(results.table(false).unwrap(), table);
}
