//! Tests with recorded output of etcdctl 3.7.1.

use super::*;
use crate::recorded::one_line;

/// Replies about members have no revision.
const HEADER: Option<ResponseHeader> = Some(ResponseHeader {
    cluster_id: 17_247_229_897_875_190_855,
    member_id: 8_200_978_485_311_207_153,
    revision: 0,
    raft_term: 2,
});

const NEW_ID: u64 = 0xc1f7_efdd_320e_0d1c;

fn started() -> Member {
    Member {
        id: 8_200_978_485_311_207_153,
        name: "p2".to_owned(),
        peer_urls: vec!["http://127.0.0.1:17180".to_owned()],
        client_urls: vec!["http://127.0.0.1:17179".to_owned()],
        is_learner: false,
    }
}

fn learner(id: u64, peer_urls: &[&str]) -> Member {
    let peer_urls = peer_urls.iter().map(|url| (*url).to_owned()).collect();
    Member { id, peer_urls, is_learner: true, ..Default::default() }
}

#[test]
fn member_list() {
    let urls = ["http://127.0.0.1:17179", "http://localhost:17179"];
    let members = vec![learner(0x7592_6886_f042_5926, &urls), started()];
    let reply = MemberListResponse { header: HEADER, members };
    let simple = [
        "75926886f0425926, unstarted, , http://127.0.0.1:17179,http://localhost:17179, , true\n",
        "71cfba7b539876f1, started, p2, http://127.0.0.1:17180, http://127.0.0.1:17179, false\n",
    ];
    assert_eq!(reply.simple(false), simple.concat());
    assert_eq!(reply.simple(true), simple.concat());

    let fields = r#""ClusterID" : 17247229897875190855
"MemberID" : 8200978485311207153
"RaftTerm" : 2
"ID" : 8471948777803110694
"Name" : ""
"PeerURL" : "http://127.0.0.1:17179"
"PeerURL" : "http://localhost:17179"
"IsLearner" : true

"ID" : 8200978485311207153
"Name" : "p2"
"PeerURL" : "http://127.0.0.1:17180"
"ClientURL" : "http://127.0.0.1:17179"
"IsLearner" : false

"#;
    assert_eq!(reply.fields(false).unwrap(), fields);
    let hex_fields = fields
        .replace("17247229897875190855", "ef5a78365e58f447")
        .replace("8200978485311207153", "71cfba7b539876f1")
        .replace("8471948777803110694", "75926886f0425926");
    assert_eq!(reply.fields(true).unwrap(), hex_fields);

    let json = r#"{"header":{"cluster_id":17247229897875190855,"member_id":8200978485311207153,
"raft_term":2},"members":[{"ID":8471948777803110694,
"peerURLs":["http://127.0.0.1:17179","http://localhost:17179"],"isLearner":true},
{"ID":8200978485311207153,"name":"p2","peerURLs":["http://127.0.0.1:17180"],
"clientURLs":["http://127.0.0.1:17179"]}]}"#;
    assert_eq!(reply.json(false), one_line(json));
    assert_eq!(MemberListResponse::decode(&*reply.protobuf().unwrap()), Ok(reply));
}

#[test]
fn member_table() {
    let header = ["ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"];
    let reply = MemberListResponse { header: HEADER, members: vec![started()] };
    let table = reply.table(false).unwrap();
    let line =
        |number| table.lines().nth(number).unwrap().split(['│', ' ']).filter(|s| !s.is_empty());
    assert_eq!(line(1).collect::<Vec<_>>().join(" "), header.join(" "));
    let row = "71cfba7b539876f1 started p2 http://127.0.0.1:17180 http://127.0.0.1:17179 false";
    assert_eq!(line(3).collect::<Vec<_>>().join(" "), row);
    assert_eq!(reply.table(true), Some(table));
}

#[test]
fn member_add() {
    let urls = ["http://127.0.0.1:17179", "http://localhost:17179"];
    let new = learner(0x21dd_1c1f_cda4_d22e, &urls);
    let members = vec![new.clone(), started()];
    let result = MemberAdd {
        name: "l\"1".to_owned(),
        peer_urls: urls.join(","),
        reply: MemberAddResponse { header: HEADER, member: Some(new), members },
    };
    let simple = [
        "Member 21dd1c1fcda4d22e added as learner to cluster ef5a78365e58f447\n\n",
        r#"ETCD_NAME="l\"1""#,
        "\n",
        r#"ETCD_INITIAL_CLUSTER="l\"1=http://127.0.0.1:17179,l\"1=http://localhost:17179,"#,
        "p2=http://127.0.0.1:17180\"\n",
        r#"ETCD_INITIAL_ADVERTISE_PEER_URLS="http://127.0.0.1:17179,http://localhost:17179""#,
        "\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
    ];
    assert_eq!(result.simple(false), simple.concat());
    assert_eq!(result.simple(true), simple.concat());
    assert_eq!(result.fields(false), None);
    assert_eq!(result.table(false), None);
    assert_eq!(MemberAddResponse::decode(&*result.protobuf().unwrap()), Ok(result.reply));
}

#[test]
fn member_add_of_a_voter_with_a_short_id() {
    let reply = MemberAddResponse {
        header: Some(ResponseHeader { cluster_id: 0x1f, ..Default::default() }),
        member: Some(Member { id: 0xa, ..Default::default() }),
        members: Vec::new(),
    };
    let result = MemberAdd { name: String::new(), peer_urls: String::new(), reply };
    let first = "Member                a added to cluster               1f\n";
    assert!(result.simple(false).starts_with(first));
}

#[test]
fn member_add_as_json() {
    let new = learner(NEW_ID, &["http://127.0.0.1:17179"]);
    let members = vec![started(), new.clone()];
    let result = MemberAdd {
        name: "x".to_owned(),
        peer_urls: "http://127.0.0.1:17179".to_owned(),
        reply: MemberAddResponse { header: HEADER, member: Some(new), members },
    };
    let json = r#"{"header":{"cluster_id":"ef5a78365e58f447","member_id":"71cfba7b539876f1",
"raft_term":2},"member":{"ID":"c1f7efdd320e0d1c","peerURLs":["http://127.0.0.1:17179"],
"isLearner":true},"members":[{"ID":"71cfba7b539876f1","name":"p2",
"peerURLs":["http://127.0.0.1:17180"],"clientURLs":["http://127.0.0.1:17179"]},
{"ID":"c1f7efdd320e0d1c","peerURLs":["http://127.0.0.1:17179"],"isLearner":true}]}"#;
    assert_eq!(result.json(true), one_line(json));
    let decimal = json
        .replace(r#""ef5a78365e58f447""#, "17247229897875190855")
        .replace(r#""71cfba7b539876f1""#, "8200978485311207153")
        .replace(r#""c1f7efdd320e0d1c""#, &NEW_ID.to_string());
    assert_eq!(result.json(false), one_line(&decimal));
}

#[test]
fn member_remove_update_and_promote() {
    let (header, members) = (HEADER, vec![started()]);
    let removed = MemberRemoveResponse { header, members: members.clone() };
    let updated = MemberUpdateResponse { header, members: members.clone() };
    let promoted = MemberPromoteResponse { header, members };
    let bytes = removed.encode_to_vec();
    let results = [
        (MemberChange::removed(NEW_ID, removed), "removed from"),
        (MemberChange::updated(NEW_ID, updated), "updated in"),
        (MemberChange::promoted(NEW_ID, promoted), "promoted in"),
    ];
    let json = r#"{"header":{"cluster_id":"ef5a78365e58f447","member_id":"71cfba7b539876f1",
"raft_term":2},"members":[{"ID":"71cfba7b539876f1","name":"p2",
"peerURLs":["http://127.0.0.1:17180"],"clientURLs":["http://127.0.0.1:17179"]}]}"#;
    let decimal = json
        .replace(r#""ef5a78365e58f447""#, "17247229897875190855")
        .replace(r#""71cfba7b539876f1""#, "8200978485311207153");
    for (result, change) in results {
        let simple = format!("Member c1f7efdd320e0d1c {change} cluster ef5a78365e58f447\n");
        assert_eq!(result.simple(false), simple);
        assert_eq!(result.fields(false), None);
        assert_eq!(result.json(true), one_line(json));
        assert_eq!(result.json(false), one_line(&decimal));
        assert_eq!(result.protobuf().as_ref(), Some(&bytes));
        assert_eq!(result.table(false), None);
    }
}

#[test]
fn alarms() {
    let header = HEADER.map(|header| ResponseHeader { revision: 8, ..header });
    let alarm = AlarmMember { member_id: 8_200_978_485_311_207_153, alarm: 1 };
    let reply = AlarmResponse { header, alarms: vec![alarm] };
    assert_eq!(reply.simple(true), "memberID:8200978485311207153  alarm:NOSPACE\n");
    let fields = r#""ClusterID" : 17247229897875190855
"MemberID" : 8200978485311207153
"Revision" : 8
"RaftTerm" : 2
"MemberID" : 8200978485311207153
"AlarmType" : NOSPACE

"#;
    assert_eq!(reply.fields(false).unwrap(), fields);
    let hex_fields = fields
        .replace("17247229897875190855", "ef5a78365e58f447")
        .replace("8200978485311207153", "71cfba7b539876f1");
    assert_eq!(reply.fields(true).unwrap(), hex_fields);
    let json = r#"{"header":{"cluster_id":17247229897875190855,"member_id":8200978485311207153,
"revision":8,"raft_term":2},"alarms":[{"memberID":8200978485311207153,"alarm":1}]}"#;
    assert_eq!(reply.json(true), one_line(json));
    assert_eq!(AlarmResponse::decode(&*reply.protobuf().unwrap()), Ok(reply));
}

#[test]
fn alarm_disarm_without_alarms() {
    let reply = AlarmResponse::default();
    assert_eq!(reply.simple(false), "");
    let fields = "\"ClusterID\" : 0\n\"MemberID\" : 0\n\"RaftTerm\" : 0\n";
    assert_eq!(reply.fields(false).unwrap(), fields);
    assert_eq!(reply.json(false), "{}\n");
    assert_eq!(reply.protobuf(), Some(Vec::new()));
}

#[test]
fn alarms_with_missing_and_unknown_fields() {
    let text = |member_id, alarm| alarm_text(&AlarmMember { member_id, alarm });
    assert_eq!(text(0, 2), "alarm:CORRUPT");
    assert_eq!(text(7, 0), "memberID:7");
    assert_eq!(text(7, 9), "memberID:7  alarm:9");
}

#[test]
fn move_leader() {
    let id = 0xb517_9d13_d028_5315;
    let result = MoveLeader { from: id, to: id, reply: MoveLeaderResponse::default() };
    let simple = "Leadership transferred from b5179d13d0285315 to b5179d13d0285315\n";
    assert_eq!(result.simple(false), simple);
    assert_eq!(result.fields(false), None);
    assert_eq!(result.json(true), "{}\n");
    assert_eq!(result.protobuf(), Some(Vec::new()));
}

#[test]
fn downgrade() {
    let reply = DowngradeResponse { header: HEADER, version: "3.7".to_owned() };
    let simple = |action| Downgrade { action, reply: reply.clone() }.simple(false);
    let text = |action| format!("Downgrade {action} success, cluster version 3.7\n");
    assert_eq!(simple(DowngradeAction::Validate), text("validate"));
    assert_eq!(simple(DowngradeAction::Enable), text("enable"));
    assert_eq!(simple(DowngradeAction::Cancel), text("cancel"));

    let result = Downgrade { action: DowngradeAction::Cancel, reply };
    let json = r#"{"header":{"cluster_id":17247229897875190855,"member_id":8200978485311207153,
"raft_term":2},"version":"3.7"}"#;
    assert_eq!(result.json(true), one_line(json));
    assert_eq!(result.fields(false), None);
    assert_eq!(DowngradeResponse::decode(&*result.protobuf().unwrap()), Ok(result.reply));
}
