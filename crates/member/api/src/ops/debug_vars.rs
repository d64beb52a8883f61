//! `/debug/vars`: command line, memory and raft status as JSON, in the format of Go's `expvar`.

use bytes::Bytes;
use http::{Response, StatusCode};
use pintle_node::Node;
use serde_json::{Value, json};

use super::process_metrics;
use crate::http_response::typed_response;

const JSON: &str = "application/json; charset=utf-8";

pub(super) fn answer(node: &Node, command_line: &[String]) -> Response<Bytes> {
    let facts = [
        ("cmdline", json!(command_line)),
        ("file_descriptor_limit", json!(pintle_net::descriptor_limit())),
        ("memstats", memstats()),
        ("raft.status", raft_status(node)),
    ];
    let lines: Vec<String> = facts.iter().map(|(key, fact)| format!("\"{key}\": {fact}")).collect();
    typed_response(StatusCode::OK, JSON, format!("{{\n{}\n}}\n", lines.join(",\n")))
}

/// Returns those of Go's `memstats` that exist here. Heap and stacks count as heap, and there is no
/// garbage collection.
fn memstats() -> Value {
    let memory = process_metrics::memory();
    json!({
        "Alloc": memory.anonymous_bytes,
        "HeapAlloc": memory.anonymous_bytes,
        "HeapInuse": memory.anonymous_bytes,
        "HeapSys": memory.anonymous_bytes,
        "NumGC": 0,
        "Sys": memory.resident_bytes,
    })
}

fn raft_status(node: &Node) -> Value {
    let (header, status) = (node.header(), node.status().response());
    let (me, leader) = (format!("{:x}", header.member_id), format!("{:x}", status.leader));
    let leads = node.status().is_leader();
    // The log of the leader itself matches up to the commit index.
    let progress = json!({
        "match": status.raft_index,
        "next": status.raft_index + 1,
        "state": "StateReplicate",
    });
    json!({
        "id": me,
        "term": status.raft_term,
        // A leader has voted for itself. The vote of a follower is not known here.
        "vote": if leads { me.as_str() } else { "0" },
        "commit": status.raft_index,
        "lead": leader,
        "raftState": if leads { "StateLeader" } else { "StateFollower" },
        "applied": status.raft_applied_index,
        "progress": if leads { json!({ me.as_str(): progress }) } else { json!({}) },
        "leadtransferee": "0",
    })
}
