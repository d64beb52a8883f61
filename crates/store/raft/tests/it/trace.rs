//! Tests of the events for the TLA+ specification: their exact format, and that their order is one
//! that the specification accepts. The full check needs the specification's own model checker:
//!
//! ```text
//! cargo run -p pintle-raft --example raft-script -- --trace /tmp/run.ndjson tests/traces/small.txt
//! .../etcd-io/raft/tla/validate.sh -s Traceetcdraft.tla -c Traceetcdraft.cfg /tmp/run.ndjson
//! ```
//!
//! `RAFT_BLESS=1 cargo test -p pintle-raft` updates both files. Review the changes before
//! committing them.

use crate::scripts::runner;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

fn run_small_script() -> (String, String) {
    let text = fs::read_to_string(path("small.txt")).expect("small.txt is readable");
    runner::run_traced(&text).expect("the script runs")
}

fn path(name: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/traces").join(name)
}

#[test]
fn writes_the_events_of_a_small_run() {
    let (output, events) = run_small_script();
    for (name, now) in [("small.txt", output), ("small.ndjson", events)] {
        if std::env::var_os("RAFT_BLESS").is_some() {
            fs::write(path(name), now).expect("the file is writable");
            continue;
        }
        let before = fs::read_to_string(path(name)).unwrap_or_default();
        for (at, (before, now)) in before.lines().zip(now.lines()).enumerate() {
            assert_eq!(before, now, "{name}:{}", at + 1);
        }
        assert_eq!(before, now, "{name}");
    }
}

/// Returns the value of a field: a string, or a number as text.
fn field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let start = line.find(&format!("\"{name}\":"))? + name.len() + 3;
    let value = &line[start..];
    match value.strip_prefix('"') {
        Some(text) => text.split('"').next(),
        None => value.split([',', '}']).next(),
    }
}

/// Checks the rules of the specification: a message is received after the `Ready` that follows its
/// sending, and as many times as it was sent. Terms and commit indexes do not decrease, except
/// after a restart. The state before a message is received equals the state after the node's
/// previous event.
#[test]
fn every_received_message_was_sent_before() {
    let (_, events) = run_small_script();
    let mut queued: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut in_flight: Vec<String> = Vec::new();
    let mut last: BTreeMap<String, (u64, u64)> = BTreeMap::new();
    let mut names = BTreeSet::new();
    let mut received = 0;
    for line in events.lines() {
        assert!(line.starts_with("{\"tag\":\"trace\",\"event\":{") && line.ends_with("}}"));
        let get = |name| field(line, name).unwrap_or_else(|| panic!("no {name}: {line}"));
        let (name, node) = (get("name"), get("nid").to_owned());
        names.insert(name.to_owned());
        let message =
            || line[line.find("\"msg\":").expect("a message")..].split_once("}").map(|m| m.0);
        let number = |name| get(name).parse::<u64>().expect("a number");
        let now = (number("term"), number("commit"));
        let before = last.insert(node.clone(), now).unwrap_or_default();
        if name.starts_with("Receive") {
            let message = message().expect("a message ends with }").to_owned();
            let at = in_flight.iter().position(|sent| *sent == message);
            in_flight.remove(at.unwrap_or_else(|| panic!("received but not sent: {line}")));
            assert_eq!(now, before, "the state before: {line}");
            received += 1;
        } else if name.starts_with("Send") {
            queued
                .entry(node)
                .or_default()
                .push(message().expect("a message ends with }").to_owned());
        } else if name == "Ready" {
            in_flight.append(queued.entry(node).or_default());
        } else if name == "InitState" {
            queued.remove(&node);
        }
        assert!(now >= before || now.0 == before.0 && now.1 >= before.1, "{line}");
    }
    for name in [
        "InitState",
        "ApplyConfChange",
        "BecomeFollower",
        "BecomeCandidate",
        "BecomeLeader",
        "Commit",
        "Replicate",
        "ChangeConf",
        "Ready",
        "SendAppendEntriesRequest",
        "ReceiveAppendEntriesRequest",
        "SendAppendEntriesResponse",
        "ReceiveAppendEntriesResponse",
        "SendRequestVoteRequest",
        "ReceiveRequestVoteRequest",
        "SendRequestVoteResponse",
        "ReceiveRequestVoteResponse",
    ] {
        assert!(names.remove(name), "no {name}");
    }
    assert!(names.is_empty() && received > 30, "{names:?} {received}");
}

/// The specification supports neither of these settings.
#[test]
fn rejects_scripts_with_features_outside_the_specification() {
    for setting in ["prevote=true", "async-storage-writes=true"] {
        let script = format!("add-nodes 1 voters=1 index=2 {setting}\n----\n");
        let (output, events) = runner::run_traced(&script).expect("the script runs");
        assert!(output.contains("knows neither") && events.is_empty(), "{output} {events}");
    }
}
