//! A lease lives as long as it is renewed, also after a change of the leader, and expires
//! otherwise.

use std::time::Duration;

use bytes::Bytes;
use e2e::{Cluster, GrpcClient, Server, streams};
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, RangeRequest,
};

use super::FLAGS;

/// Long enough for an election, and for delays on a busy machine.
const TTL: i64 = 5;

/// Time after which a lease would have expired if it were not renewed.
const LONGER_THAN_TTL: Duration = Duration::from_secs(TTL as u64 + 2);

/// One TTL, another one that a new leader grants, and delays on a busy machine.
const MAX_LIFETIME: Duration = Duration::from_secs(2 * TTL as u64 + 30);

#[test]
fn a_renewed_lease_survives_a_leader_change_and_others_expire() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("lease-kill", &[&pintle; 3], &FLAGS).unwrap();
    let (renewed, unrenewed) = (1, 2);
    grant(&cluster, renewed);
    grant(&cluster, unrenewed);
    let leader = cluster.wait_for_leader().unwrap();
    cluster.kill(leader).unwrap();
    renew_for(&cluster, renewed, LONGER_THAN_TTL);
    assert!(lease_exists(&cluster, renewed), "a renewed lease has expired");
    assert_expires(&cluster, unrenewed);
    assert_expires(&cluster, renewed);
    cluster.restart(leader).unwrap();
    cluster.check_equal_hashes().unwrap();
}

/// etcd fails this test now and then: there the resumed leader can still revoke the lease.
#[test]
fn a_resumed_leader_does_not_revoke_a_renewed_lease() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("lease-paused", &[&pintle; 3], &FLAGS).unwrap();
    grant(&cluster, 1);
    let leader = cluster.wait_for_leader().unwrap();
    cluster.pause(leader).unwrap();
    cluster.wait_for_leader().unwrap();
    // When the old leader resumes, the lease has expired in its memory.
    renew_for(&cluster, 1, LONGER_THAN_TTL);
    cluster.resume(leader).unwrap();
    renew_for(&cluster, 1, LONGER_THAN_TTL);
    assert_expires(&cluster, 1);
    cluster.check_equal_hashes().unwrap();
}

/// Grants a lease and attaches one key to it.
fn grant(cluster: &Cluster, id: i64) {
    cluster.call(0, &LeaseGrantRequest { ttl: TTL, id }).unwrap();
    let put = PutRequest { key: key(id), lease: id, ..PutRequest::default() };
    cluster.call(0, &put).unwrap();
}

fn key(id: i64) -> Bytes {
    format!("lease-{id}").into()
}

/// Renews a lease at all members in turn for this time. Asserts that its key exists all the while.
fn renew_for(cluster: &Cluster, id: i64, time: Duration) {
    let end = e2e::now() + time;
    while e2e::now() < end {
        let limit = Duration::from_millis(TTL as u64 * 1000 - 500);
        let renewed = e2e::wait_until(limit, || {
            cluster.running().into_iter().find_map(|at| renew(cluster, at, id))
        });
        assert!(renewed.is_some(), "no member renews lease {id} within {limit:?}");
        assert_eq!(renewed, Some(TTL), "lease {id} has expired");
        assert!(lease_exists(cluster, id), "lease {id} has expired although it was renewed");
        e2e::sleep(Duration::from_millis(200));
    }
}

/// Returns the new TTL, 0 if the lease has expired, or `None` if the member does not answer.
fn renew(cluster: &Cluster, at: usize, id: i64) -> Option<i64> {
    let address = cluster.member(at).address();
    let renewal = async {
        let grpc = GrpcClient::connect(address).await.ok()?;
        let mut call = grpc.open(streams::LEASE_KEEP_ALIVE).await.ok()?;
        call.send(&LeaseKeepAliveRequest { id }).ok()?;
        call.next::<LeaseKeepAliveResponse>().await.ok().flatten().map(|reply| reply.ttl)
    };
    let bounded = async { tokio::time::timeout(Duration::from_secs(1), renewal).await };
    cluster.runtime().block_on(bounded).ok().flatten()
}

fn lease_exists(cluster: &Cluster, id: i64) -> bool {
    let request = RangeRequest { key: key(id), ..RangeRequest::default() };
    let count = e2e::wait_until(Duration::from_secs(60), || {
        cluster.running().into_iter().find_map(|at| cluster.call(at, &request).ok())
    });
    count.expect("a member answers").count == 1
}

fn assert_expires(cluster: &Cluster, id: i64) {
    let ended = e2e::wait_until(MAX_LIFETIME, || (!lease_exists(cluster, id)).then_some(()));
    assert!(ended.is_some(), "lease {id} has not expired");
}
