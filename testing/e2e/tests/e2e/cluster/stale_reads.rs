//! Linearizable reads from a member that receives a snapshot are not stale.

use std::time::Duration;

use pintle_e2e::{Cluster, GrpcClient, Server};
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};

use super::FLAGS;

const READS: usize = 64;

/// A resumed old leader is behind, needs a snapshot, and has received reads in the meantime.
#[test]
fn reads_during_a_snapshot_transfer_are_not_stale() {
    let pintle = Server::pintle();
    let flags = [FLAGS[0], FLAGS[1], "--snapshot-count=20", "--snapshot-catchup-entries=4"];
    let mut cluster = Cluster::start("stale-snapshot", &[&pintle; 3], &flags).unwrap();
    for round in 0..pintle_e2e::rounds(5) {
        let paused = cluster.wait_for_leader().unwrap();
        let grpc =
            cluster.runtime().block_on(GrpcClient::connect(cluster.member(paused).address()));
        let grpc = grpc.unwrap();
        cluster.pause(paused).unwrap();
        let leader = cluster.wait_for_leader().unwrap();
        // For an election timeout, a new leader keeps its log for a member that is still connected.
        pintle_e2e::sleep(Duration::from_millis(500));
        for _ in 0..60 {
            let put = PutRequest { key: "stale".into(), ..PutRequest::default() };
            cluster.call_until_ok(leader, &put).unwrap();
        }
        let written = cluster.revision(leader).unwrap();
        let reads: Vec<_> =
            (0..READS).map(|_| cluster.runtime().spawn(read(grpc.clone()))).collect();
        cluster.resume(paused).unwrap();
        for task in reads {
            // A read without an answer cannot be stale.
            let Some(revision) = cluster.runtime().block_on(task).unwrap() else { continue };
            assert!(
                revision >= written,
                "round {round}: {revision} was read, and {written} written"
            );
        }
        cluster.check_equal_hashes().unwrap();
    }
    let has_snapshot = |at| cluster.member(at).log().contains("applied snapshot");
    assert!((0..3).any(has_snapshot), "no snapshot was received");
}

/// Returns the revision of a linearizable read.
async fn read(grpc: GrpcClient) -> Option<i64> {
    let range = RangeRequest { key: "stale".into(), ..RangeRequest::default() };
    let reply =
        tokio::time::timeout(Duration::from_secs(10), grpc.call(&range)).await.ok()?.ok()?;
    Some(reply.header?.revision)
}
