use pintle_env::Random;
use pintle_v2store::{DEFAULT_HISTORY_LEN, Snapshot, Store, UnixTime};

use crate::client::{Client, SECOND, text};

/// The data of a `.snap` file that etcd 3.4.23 wrote.
const ETCD: &str = include_str!("etcd_3.4.23.json");

#[test]
fn etcds_snapshot_is_read_and_written_without_a_change() {
    let snapshot = Snapshot::decode(ETCD.as_bytes()).expect("valid");
    assert_eq!(snapshot.index(), 13);
    assert!(text(snapshot.encode()) == ETCD);

    let mut client = Client::new();
    client.store.restore(snapshot);
    assert!(text(client.store.snapshot().encode()) == ETCD);
    assert!(client.run("GET /dir/x").contains(r#""expiration":"2026-12-26T06:33:47.119180583Z""#));
    assert_eq!(client.watch("/w/a/b waitIndex=5").events(), ["delete /w/a 7", "end"]);
    assert_eq!(
        client.store.next_sync(UnixTime(i64::MAX), 1),
        Some(UnixTime(1_798_166_827_103_553_671))
    );
    client.run_all(&["POST /q"]);
    assert_eq!(client.store.index(), 14);
}

/// Repeats the requests of the member that wrote the snapshot.
#[test]
fn the_same_requests_lead_to_the_same_snapshot_as_in_etcd() {
    let mut client = Client::new();
    let id = "/0/members/1c13123abba1e698";
    let file = pintle_v2store::NewNode::File;
    let attributes = r#"{"name":"n1","clientURLs":["http://127.0.0.1:40147"]}"#;
    let raft_attributes = r#"{"peerURLs":["http://127.0.0.1:34103"]}"#;
    let store = &mut client.store;
    let (now, ttl) = (client.now, pintle_v2store::Ttl::default());
    store.create(&format!("{id}/raftAttributes"), file(raft_attributes), None, now).expect("new");
    store.set(&format!("{id}/attributes"), file(attributes), ttl, now).expect("new");
    store.set("/0/version", file("3.4.0"), ttl, now).expect("new");
    client.run_all(&[
        "PUT /w/a/b value=1",
        "PUT /w/_h/x value=2",
        "PUT /w/a/_h value=3",
        "DELETE /w/a recursive=true",
    ]);
    for (expiration, ttl, request) in [
        ("2026-12-23T23:00:27.087363823Z", 100_000, "PUT /foo value=a<b>&\"é\\ ttl=100000"),
        ("2026-12-25T02:47:07.103553671Z", 200_000, "PUT /foo refresh=true ttl=200000"),
        ("2026-12-26T06:33:47.119180583Z", 300_000, "PUT /dir/x dir=true ttl=300000"),
        ("2026-12-26T06:33:47.119180583Z", 300_000, "POST /dir/x"),
        ("2026-12-22T19:13:47.167646223Z", 0, "PUT /short ttl=0"),
    ] {
        let expiration: jiff::Timestamp = expiration.parse().expect("a time");
        client.now = UnixTime(expiration.as_nanosecond() as i64 - ttl * SECOND);
        client.run_all(&[request]);
    }
    client.sync();
    let without_stats = |json: &str| json.split(r#","Stats":"#).next().map(str::to_owned);
    let json = text(client.store.snapshot().encode());
    assert!(without_stats(&json) == without_stats(ETCD), "{}", json.replace("null,", ""));
}

#[test]
fn the_ring_keeps_its_position_and_may_change_its_length() {
    let mut client = Client::new();
    for _ in 0..1500 {
        client.run("PUT /a");
    }
    let json = text(client.store.snapshot().encode());
    assert!(json.contains(
        r#""Size":1000,"Front":500,"Back":500,"Capacity":1000},"StartIndex":501,"LastIndex":1500}"#
    ));
    for (history_len, oldest) in [(DEFAULT_HISTORY_LEN, 501), (10, 1491), (5000, 501)] {
        let mut copy = Client { store: Store::new(history_len), now: client.now };
        copy.store.restore(Snapshot::decode(json.as_bytes()).expect("valid"));
        let copied = text(copy.store.snapshot().encode());
        assert_eq!(copied == json, history_len == DEFAULT_HISTORY_LEN);
        copy.store.restore(Snapshot::decode(copied.as_bytes()).expect("valid"));
        let first = copy.watch(&format!("/a waitIndex={oldest}")).events();
        assert_eq!(first, [format!("set /a {oldest}"), "end".to_owned()]);
        assert!(copy.try_watch(&format!("/a waitIndex={}", oldest - 1)).is_err());
    }
}

#[test]
fn a_snapshot_does_not_change_with_the_store() {
    let mut client = Client::new();
    client.run_all(&["PUT /a/b value=1", "PUT /c value=1 ttl=9"]);
    let (snapshot, reader) = (client.store.snapshot(), client.store.reader());
    let before = snapshot.encode();
    client.run_all(&[
        "PUT /a/b value=2 ttl=5",
        "PUT /a/c",
        "DELETE /c",
        "DELETE /a recursive=true",
    ]);
    assert!(snapshot.encode() == before);
    let found = reader.get("/1/a/b", false, client.now).expect("the old node");
    assert_eq!((found.value(), found.index()), (Some("1"), 2));
}

#[test]
fn damaged_snapshots_are_errors() {
    for json in [
        "",
        "null",
        "{}",
        "[]",
        r#"{"Root":5}"#,
        r#"{"Root":{"Children":{"1":{"ExpireTime":"soon"}}}}"#,
        r#"{"Root":{"Children":{}},"CurrentIndex":-1}"#,
        r#"{"Root":{"Children":{"a/b":{}}}}"#,
        r#"{"Root":{"Children":{"":{}}}}"#,
    ] {
        assert!(Snapshot::decode(json.as_bytes()).is_err(), "{json}");
    }
    // The ring has one unused slot.
    for (size, is_valid) in [(0, true), (1, false), (2, false)] {
        let queue = format!(r#"{{"Queue":{{"Events":[null],"Size":{size}}}}}"#);
        let hub = format!(r#"{{"EventHistory":{queue}}}"#);
        let json = format!(r#"{{"Root":{{"Children":{{}}}},"WatcherHub":{hub}}}"#);
        assert_eq!(Snapshot::decode(json.as_bytes()).is_ok(), is_valid, "{size}");
    }
    // Every prefix is incomplete.
    let small = ETCD.replace("null,", "");
    for len in 0..small.len() {
        assert!(Snapshot::decode(&small.as_bytes()[..len]).is_err(), "{len}");
    }
}

#[test]
fn changed_bytes_of_a_snapshot_cause_no_panic() {
    let mut random = Random::new(1);
    let small = ETCD.replace("null,", "").into_bytes();
    let mut valid = 0;
    for _ in 0..3000 {
        let mut json = small.clone();
        for _ in 0..=random.below(3) {
            let (to, from) = (random.index(json.len()), random.index(json.len()));
            json[to] = json[from];
        }
        let Ok(snapshot) = Snapshot::decode(&json) else { continue };
        valid += 1;
        let mut client = Client::new();
        client.store.restore(snapshot);
        client.run("PUT /foo value=1 ttl=5");
        client.run("DELETE /w recursive=true");
        client.store.expire(UnixTime(i64::MAX), client.now);
        let json = client.store.snapshot().encode();
        assert!(Snapshot::decode(&json).is_ok());
    }
    assert!(valid > 100, "{valid}");
}
