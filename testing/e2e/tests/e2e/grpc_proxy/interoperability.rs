//! Proxies of pintle in front of etcd, of etcd in front of pintle, and several at the same time.

use pintle_e2e::{Client, Member, Proxy, Server, TempDir};
use pintle_proto::etcdserverpb::{
    HashKvRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseTimeToLiveRequest, MemberListRequest, PutRequest, SnapshotRequest, SnapshotResponse,
    StatusRequest, TxnRequest, WatchCreateRequest,
};
use pintle_proto::rpc;

use super::{get, put, put_with, read_serializable};
use crate::comparison::put_op;
use crate::timing::TIMEOUT;
use crate::watch::{WatchStream, on_key, revision};

/// Makes calls of all services once.
fn exercise_api(client: &Client, lease: i64) {
    client.call(&LeaseGrantRequest { id: lease, ttl: 100 }).unwrap();
    client.call(&PutRequest { lease, ..put("k", "v") }).unwrap();
    assert_eq!(client.call(&get("k")).unwrap().kvs[0].lease, lease);
    assert_eq!(read_serializable(client, "k"), "v");
    let txn = TxnRequest { success: vec![put_op("t", "v")], ..TxnRequest::default() };
    assert!(client.call(&txn).unwrap().succeeded);
    let time_to_live = client.call(&LeaseTimeToLiveRequest { id: lease, keys: true }).unwrap();
    assert_eq!(time_to_live.keys, ["k"]);
    assert_eq!(client.call(&StatusRequest {}).unwrap().leader, {
        client.call(&HashKvRequest::default()).unwrap().header.unwrap().member_id
    });
    client.block_on(async |grpc| {
        let mut renewals = grpc.open(rpc::LEASE_KEEP_ALIVE.path).await.unwrap();
        // Only one renewal: etcd's proxy answers a second one after a third of the TTL.
        renewals.send(&LeaseKeepAliveRequest { id: lease }).unwrap();
        let reply: LeaseKeepAliveResponse = renewals.next().await.unwrap().unwrap();
        assert_eq!((reply.id, reply.ttl), (lease, 100));
        let mut stream = WatchStream::open(grpc).await;
        let past = WatchCreateRequest { start_revision: 1, ..on_key("w") };
        let watch_id = stream.create(past).await.watch_id;
        let last = put_with(grpc, "w", "v").await;
        let events = stream.events_until(watch_id, last).await;
        assert_eq!(events.last().map(revision), Some(last));
        let mut snapshot = grpc.open(rpc::SNAPSHOT.path).await.unwrap();
        snapshot.send_last(&SnapshotRequest {}).unwrap();
        let mut bytes = 0;
        while let Some(part) = snapshot.next::<SnapshotResponse>().await.unwrap() {
            bytes += part.blob.len();
        }
        assert!(bytes > 16 << 10, "{bytes}");
    });
}

#[test]
#[ignore = "needs etcd"]
fn proxies_and_members_of_pintle_and_etcd_work_together() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    for (proxy_server, member_server) in [(&pintle, &etcd), (&etcd, &pintle), (&pintle, &pintle)] {
        let temp_dir = TempDir::new("interoperability");
        let member = Member::start(member_server, temp_dir.path(), &["--unsafe-no-fsync"]).unwrap();
        let proxy = Proxy::grpc(proxy_server, &member.endpoint(), &[]).unwrap();
        exercise_api(&Client::connect_to(proxy.address()).unwrap(), 1);
        // A proxy in front of another proxy.
        let second_proxy = Proxy::grpc(&pintle, &proxy.address().to_string(), &[]).unwrap();
        exercise_api(&Client::connect_to(second_proxy.address()).unwrap(), 2);
    }
}

#[test]
#[ignore = "needs etcd"]
fn proxies_of_pintle_and_etcd_list_each_other() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let temp_dir = TempDir::new("interoperability");
    let member = Member::start(&pintle, temp_dir.path(), &["--unsafe-no-fsync"]).unwrap();
    let flags = ["--resolver-prefix=proxies", "--resolver-ttl=60"];
    let proxies =
        [&pintle, &etcd].map(|server| Proxy::grpc(server, &member.endpoint(), &flags).unwrap());
    let mut expected = proxies.each_ref().map(|proxy| proxy.address().to_string());
    expected.sort();
    for proxy in &proxies {
        let client = Client::connect_to(proxy.address()).unwrap();
        let listed = pintle_e2e::wait_until(TIMEOUT, || {
            let list = client.call(&MemberListRequest::default()).ok()?;
            let urls = list.members.into_iter().flat_map(|member| member.client_urls);
            let mut urls: Vec<_> = urls.collect();
            urls.sort();
            (urls == expected).then_some(())
        });
        assert!(listed.is_some(), "{expected:?}\n{}", proxy.log());
    }
}
