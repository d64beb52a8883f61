//! One client keeps many leases on one stream, in a cluster of pintle and etcd.

use std::ops::Range;
use std::time::Duration;

use pintle_e2e::{Call, Cluster, GrpcClient, Server, Status, reply_within};
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
};
use pintle_proto::rpc;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The indexes of the members. The client uses the first one.
const NEAR: usize = 0;
const FAR: usize = 1;
const ETCD: usize = 2;

/// Forwarded one after the other, the renewals would take 80 s, more than the time limit.
#[test]
#[ignore = "needs etcd"]
fn renewals_run_concurrently_and_follow_the_leader_whether_pintle_or_etcd_leads() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let servers = [&pintle, &pintle, &etcd];
    let cluster = Cluster::start_with_stable_leader("many-leases", &servers, &[]).unwrap();
    let leases = Leases { ids: 1..801, ttl: 3600 };
    leases.grant_missing(&cluster).unwrap();
    cluster.delay_all(Duration::from_millis(50));
    for leader in [NEAR, ETCD, FAR] {
        cluster.move_leader(leader).unwrap();
        assert_eq!(leases.count_lost(&cluster, leases.send_renewals(&cluster)), Ok(0));
    }

    // These renewals are forwarded to a leader whose responses never arrive.
    cluster.delay(FAR, NEAR, Duration::from_secs(3600));
    let before = renewals_metric(&cluster);
    let call = leases.send_renewals(&cluster);
    let arrived =
        pintle_e2e::wait_until(TIMEOUT, || (renewals_metric(&cluster) != before).then_some(()));
    arrived.expect("the renewals reach the leader");
    cluster.move_leader(ETCD).unwrap();
    assert_eq!(leases.count_lost(&cluster, call), Ok(0));
}

fn renewals_metric(cluster: &Cluster) -> String {
    let (_, metrics) = cluster.member(FAR).get("/metrics").unwrap();
    let mut lines = metrics.lines();
    lines.find(|line| line.starts_with("etcd_debugging_lease_renewed_total")).unwrap().to_owned()
}

#[test]
#[ignore = "needs etcd"]
fn a_leader_that_stops_half_way_through_the_ttl_does_not_shorten_the_renewals_of_etcd() {
    const TTL: Duration = Duration::from_secs(8);
    let (pintle, etcd) = Server::pintle_and_etcd();
    let mut cluster = Cluster::start("half-way", &[&pintle, &pintle, &etcd], &[]).unwrap();
    let leases = Leases { ids: 1..21, ttl: TTL.as_secs() as i64 };
    cluster.delay_all(Duration::from_millis(10));
    cluster.move_leader(FAR).unwrap();
    let renewed = leases.keep(&cluster, Duration::ZERO);
    leases.assert_all_exist_until(&cluster, renewed + TTL / 2);
    cluster.stop(FAR).unwrap();
    cluster.move_leader(ETCD).unwrap();
    let renewed = leases.keep(&cluster, renewed + TTL);
    leases.assert_all_exist_until(&cluster, renewed + TTL);
    pintle_e2e::wait_until(TTL * 10, || (count(&cluster) == 0).then_some(()))
        .expect("the leases expire");
}

struct Leases {
    ids: Range<i64>,
    /// The TTL in seconds.
    ttl: i64,
}

impl Leases {
    fn grant_missing(&self, cluster: &Cluster) -> Result<(), Status> {
        cluster.runtime().block_on(async {
            let grpc = GrpcClient::connect(cluster.member(NEAR).address()).await.unwrap();
            let grant = |id| {
                let (grpc, ttl) = (grpc.clone(), self.ttl);
                async move { grpc.call(&LeaseGrantRequest { id, ttl }).await.err() }
            };
            let grants: tokio::task::JoinSet<_> = self.ids.clone().map(grant).collect();
            let mut errors = grants.join_all().await.into_iter().flatten();
            errors.find(|status| !status.message.ends_with("already exists")).map_or(Ok(()), Err)
        })
    }

    fn send_renewals(&self, cluster: &Cluster) -> Call {
        cluster.runtime().block_on(async {
            let grpc = GrpcClient::connect(cluster.member(NEAR).address()).await.unwrap();
            let mut call = grpc.open(rpc::LEASE_KEEP_ALIVE.path).await.unwrap();
            self.ids.clone().for_each(|id| call.send(&LeaseKeepAliveRequest { id }).unwrap());
            call
        })
    }

    /// Reads the replies to the renewals, and counts those without the whole TTL.
    fn count_lost(&self, cluster: &Cluster, mut call: Call) -> Result<usize, Status> {
        cluster.runtime().block_on(reply_within(TIMEOUT, async {
            let mut lost = 0;
            for id in self.ids.clone() {
                let reply = call.next::<LeaseKeepAliveResponse>().await?.unwrap();
                assert_eq!(reply.id, id);
                lost += usize::from(reply.ttl != self.ttl);
            }
            Ok(lost)
        }))
    }

    /// Renews all leases, and returns the time before the first request. After `promised`, the end
    /// of the previous renewal, leases may be missing, and are granted.
    fn keep(&self, cluster: &Cluster, promised: Duration) -> Duration {
        let renewed = pintle_e2e::wait_until(TIMEOUT, || {
            if pintle_e2e::now() >= promised {
                self.grant_missing(cluster).ok()?;
            }
            let sent = pintle_e2e::now();
            let lost = self.count_lost(cluster, self.send_renewals(cluster)).ok()?;
            assert!(
                lost == 0 || pintle_e2e::now() >= promised,
                "{lost} leases have ended too early"
            );
            (lost == 0).then_some(sent)
        });
        renewed.expect("all leases are renewed")
    }

    fn assert_all_exist_until(&self, cluster: &Cluster, end: Duration) {
        loop {
            let found = count(cluster);
            let Some(left) = end.checked_sub(pintle_e2e::now()) else { return };
            assert_eq!(found, self.ids.clone().count(), "leases have ended {left:?} too early");
            pintle_e2e::sleep(Duration::from_millis(100));
        }
    }
}

fn count(cluster: &Cluster) -> usize {
    cluster.call_until_ok(NEAR, &LeaseLeasesRequest {}).unwrap().leases.len()
}
