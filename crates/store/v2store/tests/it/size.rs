//! Trees that are large or deep.

use std::sync::Arc;
use std::time::Duration;

use pintle_env::{Clock as _, RealClock};
use pintle_v2store::{DeleteScope, NewNode, Snapshot, Ttl, UnixTime};

use crate::client::Client;

#[test]
fn paths_may_have_thousands_of_elements() {
    let mut client = Client::new();
    let path = "/a".repeat(4000);
    client.run_all(&[&format!("PUT {path} value=1 ttl=5")]);
    assert!(client.run("GET / recursive=true").contains(&format!("{path}\",\"value\":\"1\"")));
    let _watch = client.watch(&path);
    let json = client.store.snapshot().encode();
    client.store.restore(Snapshot::decode(&json).expect("valid"));
    assert!(client.store.snapshot().encode() == json);
    client.run_all(&["DELETE /a recursive=true"]);
    assert_eq!(client.store.next_sync(UnixTime(i64::MAX), 1), None);

    // Only the stack limits the depth of a recursive drop, so this needs a deeper tree.
    let deep = "/1".to_owned() + &"/a".repeat(200_000);
    client.store.set(&deep, NewNode::File(""), Ttl::default(), client.now).expect("a new node");
    client.store.delete("/1/a", DeleteScope::Recursive, client.now).expect("the node exists");
}

#[test]
fn large_values_are_not_copied_by_reads_and_events() {
    let mut client = Client::new();
    let value = "x".repeat(10 << 20);
    let mut set = |ttl| client.store.set("/1/a", NewNode::File(&value), ttl, client.now);
    let first = set(Ttl::default()).expect("a new node").node.value.clone().expect("a file");
    let refresh = Ttl { is_refresh: true, ..Ttl::default() };
    for _ in 0..3 {
        let event = set(refresh).expect("the node exists");
        let prev_node = event.prev_node.as_ref().expect("the node existed");
        for node in [&event.node, prev_node] {
            assert!(node.value.as_ref().is_some_and(|value| Arc::ptr_eq(value, &first)));
        }
    }
    let reply = client.run("GET /a");
    assert!(reply.contains(&value));
}

/// The limits are generous: they only notice work that grows with the size of the tree.
#[test]
fn a_snapshot_of_100_000_keys_does_not_block_writes() {
    let clock = RealClock::new();
    let mut client = Client::new();
    for key in 0..100_000 {
        client.run(&format!("PUT /flat/{} value=1", key % 50_000));
        client.run(&format!("PUT /dirs/{}/{key} value=1", key % 1000));
    }
    let waiting: Vec<_> = (0..10_000).map(|key| client.watch(&format!("/w/{key}"))).collect();
    let mut fastest = Duration::MAX;
    for _ in 0..10 {
        let start = clock.now();
        let snapshot = client.store.snapshot();
        client.run_all(&["PUT /flat/77 value=2", "PUT /dirs/5/5 value=2"]);
        fastest = fastest.min(clock.now() - start);
        drop(snapshot);
    }
    assert!(fastest < Duration::from_millis(5), "{fastest:?}");
    drop(waiting);
}
