//! Clients of a proxy with a namespace see only its keys.

use pintle_e2e::{Client, Server, all_keys};
use pintle_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseTimeToLiveRequest, PutRequest, TxnRequest,
    compare,
};

use super::{get, put, put_with, start_with_proxy};
use crate::comparison::put_op;
use crate::watch::{WatchStream, on_all, revision};

fn keys(client: &Client) -> Vec<String> {
    let reply = client.call(&all_keys(0)).unwrap();
    reply.kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect()
}

#[test]
fn clients_see_only_their_namespace() {
    let pintle = Server::pintle();
    let (_temp_dir, member, proxy) = start_with_proxy(&pintle, &["--namespace=ns/"]);
    let (namespaced, direct) =
        (Client::connect_to(proxy.address()).unwrap(), Client::connect(&member).unwrap());
    direct.call(&put("a", "theirs")).unwrap();
    direct.call(&put("z", "theirs")).unwrap();
    assert!(keys(&namespaced).is_empty());
    namespaced.call(&LeaseGrantRequest { id: 1, ttl: 100 }).unwrap();
    namespaced.call(&PutRequest { lease: 1, ..put("a", "ours") }).unwrap();
    let compare = Compare {
        key: "a".into(),
        target: compare::CompareTarget::Value.into(),
        target_union: Some(compare::TargetUnion::Value("ours".into())),
        ..Compare::default()
    };
    let txn = TxnRequest {
        compare: vec![compare],
        success: vec![put_op("b", "ours")],
        ..TxnRequest::default()
    };
    assert!(namespaced.call(&txn).unwrap().succeeded);
    assert_eq!(keys(&namespaced), ["a", "b"]);
    assert_eq!(keys(&direct), ["a", "ns/a", "ns/b", "z"]);
    let left = namespaced.call(&LeaseTimeToLiveRequest { id: 1, keys: true }).unwrap();
    assert_eq!(left.keys, ["a"]);
    for empty in [namespaced.call(&put("", "v")).err(), namespaced.call(&get("")).err()] {
        let refused = empty.expect("a key is needed");
        assert_eq!(refused.message, "etcdserver: key is not provided");
    }
    let (mut stream, watch_id) = namespaced.block_on(async |grpc| {
        let mut stream = WatchStream::open(grpc).await;
        let watch_id = stream.create(on_all()).await.watch_id;
        (stream, watch_id)
    });
    direct.call(&put("b", "theirs")).unwrap();
    namespaced.block_on(async |grpc| {
        let last = put_with(grpc, "c", "ours").await;
        let events = stream.events_until(watch_id, last).await;
        assert_eq!(events.iter().map(revision).collect::<Vec<_>>(), [last]);
        assert_eq!(events[0].kv.as_ref().map(|kv| &kv.key[..]), Some(&b"c"[..]));
    });
    let all = DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), prev_kv: true };
    let deleted = namespaced.call(&all).unwrap();
    assert_eq!(
        deleted.prev_kvs.iter().map(|kv| &kv.key[..]).collect::<Vec<_>>(),
        [b"a", b"b", b"c"]
    );
    assert_eq!(keys(&direct), ["a", "b", "z"]);
}
