//! A lease lives as long as it is renewed, also after a change of the leader, and expires
//! otherwise.

use std::net::SocketAddr;
use std::time::Duration;

use pintle_e2e::{Cluster, GrpcClient, Server, reply_within};
use pintle_proto::etcdserverpb::{LeaseGrantRequest, PutRequest, RangeRequest};

use super::FLAGS;

/// A hundred renewal intervals. The simulation checks the exact lifetimes.
const TTL: i64 = 10;
const RENEWAL_INTERVAL: Duration = Duration::from_millis(100);
/// Time in which a leader looks for expired leases several times.
const EXPIRY_CHECKS: Duration = Duration::from_secs(2);

#[test]
fn a_renewed_lease_survives_a_leader_change_and_others_expire() {
    outlive_leader(Cluster::kill, Cluster::restart);
}

/// When the old leader resumes, the lease has expired in its memory. etcd fails this test now and
/// then: there the resumed leader can still revoke the lease.
#[test]
fn a_resumed_leader_does_not_revoke_a_renewed_lease() {
    outlive_leader(Cluster::pause, Cluster::resume);
}

type MemberAction = fn(&mut Cluster, usize) -> anyhow::Result<()>;

/// Renews a lease at the followers while the leader is away for more than a TTL, and returns.
fn outlive_leader(fail: MemberAction, repair: MemberAction) {
    let flags = [FLAGS[0], FLAGS[1], "--unsafe-no-fsync"];
    let mut cluster = Cluster::start("lease", &[&Server::pintle(); 3], &flags).unwrap();
    let leader = cluster.wait_for_leader().unwrap();
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let [_renewals, abandoned] = ["renewed", "abandoned"].map(|key| {
        let lease =
            cluster.call_until_ok(leader, &LeaseGrantRequest { ttl: TTL, id: 0 }).unwrap().id;
        let renewals = followers
            .map(|at| cluster.runtime().spawn(keep_alive(cluster.member(at).address(), lease)));
        let put = PutRequest { key: key.into(), lease, ..PutRequest::default() };
        cluster.call_until_ok(leader, &put).unwrap();
        renewals
    });

    fail(&mut cluster, leader).unwrap();
    let successor = cluster.wait_for_leader().unwrap();
    abandoned.iter().for_each(tokio::task::JoinHandle::abort);
    let has_expired = || (!exists(&cluster, successor, "abandoned")).then_some(());
    pintle_e2e::wait_until(Duration::from_secs(120), has_expired)
        .expect("an abandoned lease expires");

    repair(&mut cluster, leader).unwrap();
    cluster.wait_for_leader().unwrap();
    pintle_e2e::sleep(EXPIRY_CHECKS);
    assert!(exists(&cluster, leader, "renewed"), "a renewed lease has expired");
    cluster.check_equal_hashes().unwrap();
}

/// Renews a lease at one member. A renewal that waits does not delay the next one.
async fn keep_alive(address: SocketAddr, id: i64) {
    let grpc = GrpcClient::connect(address).await.unwrap();
    loop {
        let grpc = grpc.clone();
        tokio::spawn(
            async move { reply_within(Duration::from_secs(5), grpc.renew_lease(id)).await },
        );
        tokio::time::sleep(RENEWAL_INTERVAL).await;
    }
}

fn exists(cluster: &Cluster, at: usize, key: &'static str) -> bool {
    cluster
        .call_until_ok(at, &RangeRequest { key: key.into(), ..RangeRequest::default() })
        .unwrap()
        .count
        == 1
}
