//! A member that stops waits for the calls that it works on, but not for silent clients.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use pintle_e2e::{Cluster, Files, GrpcClient, Server};
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, SnapshotRequest,
    SnapshotResponse,
};
use pintle_proto::rpc;
use pintle_proto::v3electionpb::CampaignRequest;
use pintle_proto::v3lockpb::LockRequest;

use super::sick_disks::wait_for_metric;
use crate::timing::TIMEOUT;

/// With this, a stop may wait for 105 seconds, which is longer than a test waits for it.
const LONG_GRACE: &str = "--election-timeout=50000";

fn grant(cluster: &Cluster) -> i64 {
    cluster.call(0, &LeaseGrantRequest { ttl: 600, ..Default::default() }).unwrap().id
}

#[test]
fn calls_that_wait_for_a_lock_or_an_election_end_and_leave_no_key() {
    let mut cluster = Cluster::start("stop-lock", &[&Server::pintle()], &[LONG_GRACE]).unwrap();
    let count_keys = |cluster: &Cluster| cluster.call(0, &pintle_e2e::all_keys(0)).unwrap().count;
    let lock = || cluster.call(0, &LockRequest { name: "job".into(), lease: grant(&cluster) });
    let campaign =
        CampaignRequest { name: "job".into(), lease: grant(&cluster), value: "v".into() };
    lock().unwrap();
    std::thread::scope(|scope| {
        let waiters = [
            scope.spawn(|| lock().unwrap_err()),
            scope.spawn(|| cluster.call(0, &campaign).unwrap_err()),
        ];
        pintle_e2e::wait_until(TIMEOUT, || (count_keys(&cluster) == 3).then_some(())).unwrap();
        cluster.member(0).stop_without_waiting().unwrap();
        for waiter in waiters {
            assert_eq!(waiter.join().unwrap().message, "etcdserver: server stopped");
        }
    });
    cluster.wait_for_exit(0).unwrap();
    cluster.restart(0).unwrap();
    assert_eq!(count_keys(&cluster), 1);
}

#[test]
fn silent_and_frozen_clients_do_not_delay_a_stop() {
    let mut cluster = Cluster::start("stop-frozen", &[&Server::pintle()], &[LONG_GRACE]).unwrap();
    let mut clients = [
        "",
        "POST /v3/kv/put HTTP/1.1\r\nContent-Length: 100\r\n\r\n{",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0",
    ]
    .map(|sent| {
        let mut client = TcpStream::connect(cluster.member(0).address()).unwrap();
        client.write_all(sent.as_bytes()).unwrap();
        client
    });
    clients[2].read_exact(&mut [0; 9]).unwrap();
    cluster.stop(0).unwrap();
}

#[test]
fn a_snapshot_that_is_moving_arrives_whole_during_a_stop() {
    let mut cluster = Cluster::start("stop-snapshot", &[&Server::pintle()], &[LONG_GRACE]).unwrap();
    for key in 0..8 {
        let (key, value) = (key.to_string().into(), vec![7; 1 << 20].into());
        cluster.call(0, &PutRequest { key, value, ..PutRequest::default() }).unwrap();
    }
    let member = cluster.member(0);
    cluster.runtime().block_on(async {
        let client = GrpcClient::connect_with_windows(member.address(), 1 << 16, 1 << 16);
        let mut snapshot = client.await.unwrap().open(rpc::SNAPSHOT.path).await.unwrap();
        snapshot.send_last(&SnapshotRequest {}).unwrap();
        let mut last = snapshot.next::<SnapshotResponse>().await.unwrap().unwrap();
        member.stop_without_waiting().unwrap();
        while let Some(part) = snapshot.next::<SnapshotResponse>().await.unwrap() {
            last = part;
            // The download must outlast the streams that a stop ends.
            tokio::time::sleep(std::time::Duration::from_millis(4)).await;
        }
        assert_eq!((last.remaining_bytes, last.blob.len()), (0, 32), "the checksum comes last");
    });
    cluster.wait_for_exit(0).unwrap();
}

#[test]
fn leases_are_renewed_while_a_stop_waits_for_a_write() {
    let servers = [&Server::pintle()];
    let mut cluster =
        Cluster::start_with_sync_faults("stop-write", &servers, &[LONG_GRACE]).unwrap();
    let (runtime, address) = (cluster.runtime(), cluster.member(0).address());
    let renewal = LeaseKeepAliveRequest { id: grant(&cluster) };
    let client = runtime.block_on(GrpcClient::connect(address)).unwrap();
    let mut renewals = runtime.block_on(client.open(rpc::LEASE_KEEP_ALIVE.path)).unwrap();
    let mut renew = || {
        renewals.send(&renewal).unwrap();
        runtime.block_on(renewals.next::<LeaseKeepAliveResponse>()).unwrap().unwrap().ttl
    };
    assert_eq!(renew(), 600);
    cluster.stall_syncs(0, Files::Log);
    let put = PutRequest { key: "key".into(), ..PutRequest::default() };
    let write = runtime.spawn(async move { client.call(&put).await });
    wait_for_metric(&cluster, 0, "pintle_disk_stalled", 1);
    cluster.member(0).stop_without_waiting().unwrap();
    pintle_e2e::wait_until(TIMEOUT, || TcpStream::connect(address).err()).unwrap();
    // This is longer than a stop waits for a silent client.
    pintle_e2e::sleep(std::time::Duration::from_secs(1));
    assert_eq!(renew(), 600);
    cluster.heal_syncs(0);
    runtime.block_on(write).unwrap().unwrap();
    cluster.wait_for_exit(0).unwrap();
}
