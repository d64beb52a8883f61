//! Time without writes after the loss of the leader, at the default timings, compared with etcd.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use e2e::{Cluster, GrpcClient, Server, Status, streams};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::sync::mpsc;

/// Kind of failure of a leader.
#[derive(Debug, Clone, Copy)]
enum LeaderFailure {
    /// The process is killed, so its connections break.
    Killed,
    /// The process is stopped by a signal, and its connections stay open.
    Paused,
    /// No packets reach it or leave it.
    CutOff,
}

#[test]
#[ignore = "needs etcd"]
fn writes_resume_soon_after_the_leader_is_killed() {
    compare_outages(LeaderFailure::Killed, Duration::from_secs(1));
}

#[test]
#[ignore = "needs etcd"]
fn writes_resume_soon_after_the_leader_hangs() {
    compare_outages(LeaderFailure::Paused, Duration::from_millis(2500));
}

#[test]
#[ignore = "needs etcd"]
fn writes_resume_soon_after_the_leader_is_cut_off() {
    compare_outages(LeaderFailure::CutOff, Duration::from_millis(2500));
}

/// Watches of kube-apiserver require a leader, and its controllers start again when one is refused.
/// A short election must not cause that.
#[test]
fn watches_that_require_a_leader_are_accepted_during_an_election() {
    let pintle = Server::pintle();
    let flags = ["--heartbeat-interval=100", "--election-timeout=2000"];
    // An election timeout after the loss of the leader. Members round it.
    let grace = Duration::from_millis(1990);
    let mut cluster = Cluster::start("election", &[&pintle; 3], &flags).unwrap();
    let leader = cluster.wait_for_leader().unwrap();
    let others: Vec<_> = cluster.running().into_iter().filter(|at| *at != leader).collect();
    let begun = e2e::now();
    cluster.kill(leader).unwrap();
    let mut elected = None;
    while elected.is_none() || e2e::now() < begun + Duration::from_millis(500) {
        for at in &others {
            let accepted = watch_requiring_leader(&cluster, *at);
            // On a busy machine, the election can take longer.
            let is_short = e2e::now() < begun + grace;
            assert!(accepted.is_ok() || !is_short, "m{at}: {accepted:?}");
        }
        elected = elected.or(cluster.leader());
    }
    // Without a leader for a longer time, such watches are refused.
    let leader = cluster.wait_for_leader().unwrap();
    let last = others.into_iter().find(|at| *at != leader).unwrap();
    let begun = e2e::now();
    cluster.kill(leader).unwrap();
    let refused =
        e2e::wait_until(Duration::from_secs(60), || watch_requiring_leader(&cluster, last).err());
    assert_eq!(refused.unwrap().message, "etcdserver: no leader");
    assert!(e2e::now() >= begun + grace, "watches were refused too early");
}

fn watch_requiring_leader(cluster: &Cluster, at: usize) -> Result<(), Status> {
    let address = cluster.member(at).address();
    cluster.runtime().block_on(async {
        let grpc = GrpcClient::connect(address).await.unwrap();
        let mut call = grpc.open_with(streams::WATCH, &[("hasleader", "true")]).await?;
        let create = WatchCreateRequest { key: "k".into(), ..WatchCreateRequest::default() };
        let request = Some(RequestUnion::CreateRequest(create));
        call.send(&WatchRequest { request_union: request })?;
        let reply: Option<WatchResponse> = call.next().await?;
        assert!(reply.unwrap().created);
        call.cancel();
        Ok(())
    })
}

/// Compares the median with etcd's and with a bound, which is generous for busy machines.
fn compare_outages(failure: LeaderFailure, bound: Duration) {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let ours = write_outages(&pintle, failure);
    let theirs = write_outages(&etcd, failure);
    let (median, etcds) = (ours[ours.len() / 2], theirs[theirs.len() / 2]);
    eprintln!("leader lost ({failure:?}): pintle {median:?} {ours:?}, etcd {etcds:?} {theirs:?}");
    let bound = bound.max(etcds * 3 / 2);
    assert!(median <= bound, "{failure:?}: writes stopped for {median:?}, more than {bound:?}");
}

/// Returns the times from the loss of the leader to the next write, sorted.
fn write_outages(server: &Server, failure: LeaderFailure) -> Vec<Duration> {
    let mut cluster = Cluster::start("failover", &[server; 3], &[]).unwrap();
    let rounds = e2e::rounds(3);
    let mut outages: Vec<_> = (0..rounds).map(|_| write_outage(&mut cluster, failure)).collect();
    outages.sort_unstable();
    outages
}

fn write_outage(cluster: &mut Cluster, failure: LeaderFailure) -> Duration {
    let leader = cluster.wait_for_leader().unwrap();
    let others = cluster.running().into_iter().filter(|at| *at != leader);
    let others: Vec<SocketAddr> = others.map(|at| cluster.member(at).address()).collect();
    let connected = async {
        let mut connections = Vec::new();
        for address in others {
            connections.push(GrpcClient::connect(address).await.unwrap());
        }
        connections
    };
    let connections = cluster.runtime().block_on(connected);
    let failed_at = e2e::now();
    match failure {
        LeaderFailure::Killed => cluster.kill(leader).unwrap(),
        LeaderFailure::Paused => cluster.pause(leader).unwrap(),
        LeaderFailure::CutOff => cluster.isolate(leader),
    }
    let written_at = cluster.runtime().block_on(first_write(connections));
    match failure {
        LeaderFailure::Killed => cluster.restart(leader).unwrap(),
        LeaderFailure::Paused => cluster.resume(leader).unwrap(),
        LeaderFailure::CutOff => cluster.heal(),
    }
    cluster.wait_for_leader().unwrap();
    written_at - failed_at
}

/// Returns the time of the first acknowledged write. Writes are sent without waiting for earlier
/// ones, since early ones may be lost with the leader.
async fn first_write(connections: Vec<GrpcClient>) -> Duration {
    let (sender, mut written) = mpsc::channel(1);
    let sender = Arc::new(sender);
    let mut attempts = tokio::task::JoinSet::new();
    for _ in 0..6000 {
        for grpc in &connections {
            let (grpc, sender) = (grpc.clone(), sender.clone());
            attempts.spawn(async move {
                let put = PutRequest { key: "failover".into(), ..PutRequest::default() };
                if grpc.call(&put).await.is_ok() {
                    // The channel is full if another write was first.
                    let _ = sender.try_send(e2e::now());
                }
            });
        }
        let next = Duration::from_millis(5);
        if let Ok(Some(written)) = tokio::time::timeout(next, written.recv()).await {
            return written;
        }
    }
    panic!("no write was acknowledged within half a minute");
}
