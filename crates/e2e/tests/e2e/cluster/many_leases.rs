//! One client keeps many leases on one stream, in a cluster of pintle and etcd whose members are
//! 20 ms apart. Renewed one after the other, they would take twice their TTL.

use std::ops::Range;
use std::time::Duration;

use e2e::{Cluster, GrpcClient, Server, streams};
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
};

const LEASES: Range<i64> = 1..801;
const TTL: Duration = Duration::from_secs(8);
const TTL_SECONDS: i64 = TTL.as_secs() as i64;
/// The indexes of the members. The client uses the first one.
const NEAR: usize = 0;
const FAR: usize = 1;
const ETCD: usize = 2;

#[test]
#[ignore = "needs etcd"]
fn leases_last_as_acknowledged_whether_pintle_or_etcd_leads() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let flags = ["--heartbeat-interval=100", "--election-timeout=1000"];
    let mut cluster = Cluster::start("many-leases", &[&pintle, &pintle, &etcd], &flags).unwrap();
    for (from, to) in (0..3).flat_map(|from| (0..3).map(move |to| (from, to))) {
        cluster.delay(from, to, Duration::from_millis(10));
    }
    grant_all(&cluster);
    for leader in [NEAR, ETCD, FAR] {
        cluster.move_leader(leader).unwrap();
        renew_all(&cluster);
    }
    // These renewals are forwarded to a leader that never responds.
    cluster.pause(FAR).unwrap();
    renew_all(&cluster);
    cluster.resume(FAR).unwrap();

    // A leader that stops half-way through the TTL leaves nothing that shortens etcd's renewals.
    cluster.move_leader(FAR).unwrap();
    assert_all_exist_until(&cluster, renew_all(&cluster) + TTL / 2);
    cluster.stop(FAR).unwrap();
    cluster.move_leader(ETCD).unwrap();
    assert_all_exist_until(&cluster, renew_all(&cluster) + TTL);
    e2e::wait_until(TTL * 10, || (count(&cluster) == 0).then_some(())).expect("the leases expire");
}

fn grant_all(cluster: &Cluster) {
    cluster.runtime().block_on(async {
        let grpc = GrpcClient::connect(cluster.member(NEAR).address()).await.unwrap();
        let grant = |id| {
            let grpc = grpc.clone();
            async move { grpc.call(&LeaseGrantRequest { id, ttl: TTL_SECONDS }).await.unwrap() }
        };
        LEASES.map(grant).collect::<tokio::task::JoinSet<_>>().join_all().await;
    });
}

/// Renews all leases, and asserts that none is lost. Returns the time before the first request.
fn renew_all(cluster: &Cluster) -> Duration {
    cluster.runtime().block_on(async {
        let grpc = GrpcClient::connect(cluster.member(NEAR).address()).await.unwrap();
        let mut call = grpc.open(streams::LEASE_KEEP_ALIVE).await.unwrap();
        let sent = e2e::now();
        LEASES.for_each(|id| call.send(&LeaseKeepAliveRequest { id }).unwrap());
        for id in LEASES {
            let reply = call.next::<LeaseKeepAliveResponse>().await.unwrap().unwrap();
            assert_eq!((reply.id, reply.ttl), (id, TTL_SECONDS));
        }
        sent
    })
}

fn count(cluster: &Cluster) -> usize {
    cluster.call(NEAR, &LeaseLeasesRequest {}).unwrap().leases.len()
}

fn assert_all_exist_until(cluster: &Cluster, end: Duration) {
    loop {
        let found = count(cluster);
        let Some(left) = end.checked_sub(e2e::now()) else { return };
        assert_eq!(found, LEASES.count(), "leases have ended {left:?} too early");
        e2e::sleep(Duration::from_millis(100));
    }
}
