//! Requests with the replies of etcd 3.4.23. Only the times differ.

use pintle_proto::etcdserverpb::Request;
use pintle_v2store::{Applied, UnixTime};

use crate::client::{Client, SECOND};

/// Runs the requests of a file, which begin with `> `, and compares the replies in the next lines.
fn check(client: &mut Client, transcript: &str) {
    let mut lines = transcript.lines();
    while let (Some(request), Some(expected)) = (lines.next(), lines.next()) {
        let request = request.strip_prefix("> ").expect("a request");
        assert_eq!(client.run(request), expected, "{request}");
    }
}

#[test]
fn writes_reply_as_etcd() {
    let mut client = Client::new();
    // The first index of a client in a new cluster with one member is 4.
    client.run_all(&["PUT /a", "PUT /a", "DELETE /a"]);
    check(&mut client, include_str!("writes.txt"));
}

#[test]
fn errors_are_those_of_etcd() {
    let mut client = Client::new();
    client.run_all(&["PUT /foo value=1", "PUT /dir/y value=2"]);
    check(&mut client, include_str!("errors.txt"));
}

/// Compares with `/v2/stats/store` of etcd after the same requests. Some errors count as successes.
#[test]
fn statistics_count_as_in_etcd() {
    let mut client = Client::new();
    for request in [
        "PUT /foo value=1",
        "PUT /dir/y value=2",
        "PUT /dir value=500 prevExist=true",
        "POST /foo value=1",
        "PUT /foo/x value=1",
        "DELETE / recursive=true",
        "DELETE /dir",
        "DELETE /dir/y prevValue=1",
        "DELETE / prevValue=1",
        "PUT / value=1",
        "PUT /dir/y prevIndex=1",
        "GET /dir",
        "GET /none",
    ] {
        client.run(request);
    }
    let _watch = client.watch("/foo");
    let stats = serde_json::to_string(&client.store.stats()).expect("numbers");
    assert_eq!(
        stats,
        "{\"getsSuccess\":1,\"getsFail\":1,\"setsSuccess\":2,\"setsFail\":3,\"deleteSuccess\":1,\
         \"deleteFail\":1,\"updateSuccess\":1,\"updateFail\":0,\"createSuccess\":0,\
         \"createFail\":1,\"compareAndSwapSuccess\":0,\"compareAndSwapFail\":1,\
         \"compareAndDeleteSuccess\":2,\"compareAndDeleteFail\":0,\"expireCount\":0,\"watchers\":1}"
    );
}

#[test]
fn nodes_expire_in_order_by_the_time_of_the_leader() {
    let mut client = Client::new();
    client.run_all(&[
        "PUT /late ttl=20",
        "PUT /dir/sub/x ttl=15",
        "PUT /dir ttl=10 prevExist=true",
        "PUT /b ttl=5",
        "PUT /a ttl=5",
        "PUT /kept ttl=5",
        "PUT /kept prevExist=true",
    ]);
    assert_eq!(
        client.store.next_sync(UnixTime(i64::MAX), 1),
        Some(UnixTime(client.now.0 + 5 * SECOND))
    );
    let mut watch = client.watch("/ recursive stream");
    client.now.0 += 16 * SECOND;
    client.sync();
    assert_eq!(watch.events(), ["expire /a 8", "expire /b 9", "expire /dir 10"]);
    assert_eq!(client.store.stats().expire_count, 3);
    assert!(client.run("GET /kept").starts_with("200"));
    client.now.0 += 10 * SECOND;
    // An overdue node is visible until the next request of the leader.
    assert!(client.run("GET /late").contains(r#""ttl":-6"#));
    client.sync();
    assert_eq!(client.store.next_sync(UnixTime(i64::MAX), 1), None);
    assert_eq!(client.store.index(), 11);
}

#[test]
fn early_expirations_are_permanent_only_for_new_nodes() {
    let mut client = Client::new();
    let mut put = |prev_exist| {
        let request = Request {
            method: Some("PUT".into()),
            path: Some("/1/a".into()),
            expiration: Some(-5),
            prev_exist,
            ..Request::default()
        };
        match client.store.apply(&request, client.now) {
            Applied::Write(Ok(event)) => event.node.expiration,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(put(None), None);
    assert_eq!(put(Some(true)), Some(UnixTime(-5)));
}

#[test]
fn values_can_be_left_out_of_replies() {
    let mut client = Client::new();
    let mut store =
        |path, value| client.store.set(path, value, pintle_v2store::Ttl::default(), client.now);
    let event = store("/1/a", pintle_v2store::NewNode::File("x")).expect("a new node");
    assert_eq!(event.to_json_without_value("/1"), br#"{"action":"set"}"#);
    let event = client.store.delete("/1/a", pintle_v2store::DeleteScope::File, client.now);
    let json = event.expect("the node exists").to_json_without_value("/1");
    assert!(json.starts_with(br#"{"action":"delete","node":{"key":"/a","#));
}

#[test]
fn unknown_methods_are_ignored() {
    let mut client = Client::new();
    let unknown = Request { method: Some("PATCH".into()), ..Request::default() };
    assert!(matches!(client.store.apply(&unknown, client.now), Applied::UnknownMethod));
}

#[test]
fn members_agree_on_an_index_again() {
    let mut client = Client::new();
    client.run_all(&["PUT /a", "PUT /a"]);
    assert!(!client.store.has_common_index());
    client.store.continue_from(100);
    client.store.continue_from(50);
    let mut copy = Client::new();
    copy.store.restore(client.store.snapshot());
    for client in [&mut client, &mut copy] {
        assert!(client.store.has_common_index());
        assert!(client.run("PUT /a").contains(r#""modifiedIndex":101"#));
        // Other members may not have the events before.
        let error = client.try_watch("/a waitIndex=2").map(drop).expect_err("it is in the past");
        assert!(error.contains("[101/2]"), "{error}");
    }
}

#[test]
fn the_files_of_the_cluster_are_replaced_without_events() {
    let mut client = Client::new();
    client.run("PUT /a/_b value=1");
    client.store.replace_cluster_files([("/0/version", "3.4.0"), ("/0/members/1/x", "y")]);
    client.store.replace_cluster_files([("/0/version", "3.5.0")]);
    assert_eq!(client.store.index(), 1);
    let files = client.store.reader().files("/");
    let files: Vec<_> = files.iter().map(|(path, value)| (&**path, &**value)).collect();
    assert_eq!(files, [("/0/version", "3.5.0"), ("/1/a/_b", "1")]);
}
