//! The loss of the leader fails no write at a member that stays up, and executes none twice.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use pintle_e2e::{Cluster, GrpcClient, Server};
use pintle_proto::etcdserverpb::{
    AuthUserAddRequest, LeaseGrantRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest,
    TxnRequest,
};
use pintle_proto::v3lockpb::LockRequest;
use tokio::task::JoinHandle;

use super::FLAGS;
use crate::timing::TIMEOUT;

/// Clients that put new keys, each only once.
struct Writers {
    stops: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
    /// Each returns the errors of its puts, and their number.
    tasks: Vec<JoinHandle<(Vec<String>, u64)>>,
}

impl Writers {
    /// Starts four clients at each of these members. All keys have this prefix.
    fn start(cluster: &Cluster, members: &[usize], prefix: &str) -> Self {
        let (stops, acknowledged) = (Arc::<AtomicBool>::default(), Arc::<AtomicU64>::default());
        let write = |(client, at): (usize, &usize)| {
            let (address, prefix) = (cluster.member(*at).address(), format!("{prefix}{client}/"));
            cluster.runtime().spawn(write(address, prefix, stops.clone(), acknowledged.clone()))
        };
        let tasks = members.repeat(4).iter().enumerate().map(write).collect();
        Self { stops, acknowledged, tasks }
    }

    fn wait_for_writes(&self) {
        let count = || self.acknowledged.load(Ordering::Relaxed);
        let wanted = count() + 40;
        pintle_e2e::wait_until(TIMEOUT, || (count() >= wanted).then_some(()))
            .expect("puts succeed");
    }

    /// Returns the errors, and the number of all puts.
    fn finish(self, cluster: &Cluster) -> (Vec<String>, u64) {
        self.stops.store(true, Ordering::Relaxed);
        let ends = self.tasks.into_iter().map(|task| cluster.runtime().block_on(task).unwrap());
        let (errors, counts): (Vec<_>, Vec<_>) = ends.unzip();
        (errors.concat(), counts.iter().sum())
    }
}

async fn write(
    address: SocketAddr,
    prefix: String,
    stops: Arc<AtomicBool>,
    acknowledged: Arc<AtomicU64>,
) -> (Vec<String>, u64) {
    let client = GrpcClient::connect(address).await.unwrap();
    let (mut errors, mut count) = (Vec::new(), 0);
    while !stops.load(Ordering::Relaxed) {
        count += 1;
        let put = PutRequest { key: format!("{prefix}{count}").into(), ..PutRequest::default() };
        match client.call(&put).await {
            Ok(_) => _ = acknowledged.fetch_add(1, Ordering::Relaxed),
            Err(status) => errors.push(status.message),
        }
        // More entries would make a member that was away need a snapshot.
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    (errors, count)
}

/// Kills, suspends, stops or replaces the leader this many times. The first member always runs this
/// build, and has the clients. The second swaps between it and `other` whenever it restarts. The
/// third keeps its program, or the cluster's version would rise.
fn lose_leaders(other: &Server, losses: usize, may_fail: bool) {
    let pintle = Server::pintle();
    let flags = [&FLAGS[..], &["--pre-vote"]].concat();
    let mut cluster = Cluster::start(other.name, &[other; 3], &flags).unwrap();
    cluster.stop(0).unwrap();
    cluster.restart_as(0, &pintle).unwrap();
    let mut failed = 0;
    for loss in 0..losses {
        let leader = 1 + loss % 2;
        cluster.move_leader(leader).unwrap();
        let prefix = format!("{loss}/");
        let writers = Writers::start(&cluster, &[0], &prefix);
        writers.wait_for_writes();
        let swaps = leader == 1 && cluster.member(1).name() == other.name;
        let next_program = if swaps { &pintle } else { other };
        match loss % 5 {
            0 | 1 => cluster.kill(leader).unwrap(),
            2 => cluster.pause(leader).unwrap(),
            3 => drop(cluster.stop(leader).unwrap()),
            _ => cluster.move_leader(3 - leader).unwrap(),
        }
        if loss % 5 == 2 {
            cluster.wait_for_leader_among(&[0, 3 - leader]).unwrap();
            cluster.resume(leader).unwrap();
        } else if loss % 5 != 4 {
            cluster.restart_as(leader, next_program).unwrap();
        }
        writers.wait_for_writes();
        let (errors, puts) = writers.finish(&cluster);
        assert!(may_fail || errors.is_empty(), "loss {loss} beside {}: {errors:?}", other.name);
        let keys = keys_with_prefix(&cluster, &prefix);
        assert!((puts - errors.len() as u64..=puts).contains(&keys), "{keys} keys of {puts} puts");
        failed += errors.len();
    }
    // A late copy of a put would have made a second version by now.
    let keys = keys_with_prefix(&cluster, "");
    assert_eq!(cluster.check_equal_hashes().unwrap(), keys as i64 + 1, "a put was executed twice");
    eprintln!("beside {}: {losses} losses, {keys} keys, {failed} failed puts", other.name);
}

fn keys_with_prefix(cluster: &Cluster, prefix: &str) -> u64 {
    let (key, range_end) = (format!("{prefix}0").into(), format!("{prefix}~").into());
    let count = RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() };
    cluster.call_until_ok(0, &count).unwrap().count.unsigned_abs()
}

/// Returns the number of losses of a run: five in each round.
fn losses() -> usize {
    5 * pintle_e2e::rounds(1) as usize
}

#[test]
fn each_put_is_executed_once_while_leaders_are_lost() {
    lose_leaders(&Server::pintle(), losses(), false);
}

#[test]
#[ignore = "needs etcd"]
fn each_put_is_executed_once_while_leaders_of_etcd_are_lost() {
    (4..=7).for_each(|minor| lose_leaders(&Server::etcd_3(minor), losses(), false));
}

/// The other build may lack the fence, so puts may fail.
#[test]
#[ignore = "long run: needs another build of pintle in PINTLE_OTHER_BIN"]
fn no_put_is_executed_twice_beside_another_build() {
    lose_leaders(&crate::upgrade::other_build(), losses(), true);
}

#[test]
fn all_kinds_of_requests_outlast_a_leader_that_hangs() {
    let flags = [&FLAGS[..], &["--enable-v2"]].concat();
    let mut cluster = Cluster::start("kinds", &[&Server::pintle(); 3], &flags).unwrap();
    cluster.move_leader(0).unwrap();
    cluster.call_until_ok(1, &LeaseGrantRequest { id: 1, ttl: 60 }).unwrap();
    cluster.pause(0).unwrap();
    let (shared, v2_url) = (&cluster, format!("{}/v2/keys/queue", cluster.member(2).endpoint()));
    std::thread::scope(|scope| {
        scope.spawn(|| shared.call(1, &LeaseGrantRequest { id: 2, ttl: 60 }).unwrap());
        let (name, password) = ("user".to_owned(), "secret".to_owned());
        let add = AuthUserAddRequest { name, password, ..AuthUserAddRequest::default() };
        scope.spawn(move || shared.call(2, &add).unwrap());
        scope.spawn(|| {
            let mut curl = std::process::Command::new("curl");
            let posted = curl.args(["-sSf", "--noproxy", "*", "-dvalue=1", &v2_url]).output();
            assert!(posted.as_ref().unwrap().status.success(), "{posted:?}");
        });
        scope.spawn(|| shared.call(1, &TxnRequest::default()).unwrap());
        scope.spawn(|| shared.call(2, &LockRequest { name: "lock".into(), lease: 1 }).unwrap());
        scope.spawn(|| shared.call(2, &pintle_e2e::all_keys(0)).unwrap());
        let remaining = shared.call(1, &LeaseTimeToLiveRequest { id: 1, keys: false });
        assert!(remaining.unwrap().ttl > 0);
    });
    cluster.resume(0).unwrap();
    cluster.wait_for_leader().unwrap();
    let (_, queue) = cluster.member(0).get("/v2/keys/queue?quorum=true").unwrap();
    assert_eq!(queue.matches("\"value\"").count(), 1, "{queue}");
}

#[test]
#[ignore = "needs network namespaces"]
fn a_leader_is_replaced_early_only_if_its_machine_vanishes() {
    let pintle = Server::pintle();
    if !pintle_e2e::rerun_in_namespaces(
        "cluster::exactly_once::a_leader_is_replaced_early_only_if_its_machine_vanishes",
        &pintle,
    ) {
        return;
    }
    let timeout = Duration::from_secs(10);
    let flags = ["--election-timeout=10000", "--unsafe-no-fsync"];
    let mut cluster = Cluster::start_on_hosts("vanish", &[&pintle; 3], &flags).unwrap();
    cluster.move_leader(0).unwrap();
    let term = cluster.status(1).unwrap().raft_term;
    cluster.pause(0).unwrap();
    pintle_e2e::sleep(timeout * 2 / 5);
    cluster.resume(0).unwrap();

    let writers = Writers::start(&cluster, &[1, 2], "");
    writers.wait_for_writes();
    assert_eq!(cluster.status(1).unwrap().raft_term, term);
    let begun = pintle_e2e::now();
    cluster.isolate(0);
    cluster.wait_for_leader_among(&[1, 2]).unwrap();
    assert!(pintle_e2e::now() - begun < timeout * 4 / 5, "the others have waited for the timeout");
    cluster.heal();
    writers.wait_for_writes();
    let (errors, puts) = writers.finish(&cluster);
    assert_eq!(errors, [""; 0]);
    assert_eq!(cluster.check_equal_hashes().unwrap(), puts as i64 + 1);
}
