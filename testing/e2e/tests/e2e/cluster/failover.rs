//! The loss of the leader's process costs no election timeout. `bench failover` measures the time.

use std::time::Duration;

use pintle_e2e::{Cluster, GrpcClient, Server, Status};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use pintle_proto::rpc;

use super::MAX_GAP;

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_killed_leader_is_replaced_before_the_election_timeout() {
    assert_writes_resume(&[], |cluster, leader| cluster.kill(leader).unwrap());
}

#[test]
fn a_stopped_leader_hands_over_before_the_election_timeout() {
    // Without pre-vote, a broken connection starts no election.
    assert_writes_resume(&["--pre-vote=false"], |cluster, leader| {
        cluster.stop(leader).unwrap();
    });
}

#[test]
fn a_leader_stays_after_a_pause_within_a_long_election_timeout() {
    let (pintle, flags) = (Server::pintle(), ["--unsafe-no-fsync"]);
    let cluster = &mut Cluster::start_with_stable_leader("pause", &[&pintle; 3], &flags).unwrap();
    let term = |cluster: &Cluster| cluster.status(1).unwrap().raft_term;
    let before = term(cluster);
    cluster.pause(0).unwrap();
    let has_given_up = |at| cluster.member(at).log().matches("nothing was heard").count() >= 2;
    pintle_e2e::wait_until(TIMEOUT, || (has_given_up(1) && has_given_up(2)).then_some(())).unwrap();
    // An election without the timeout would take a fraction of this time.
    pintle_e2e::sleep(Duration::from_secs(1));
    cluster.resume(0).unwrap();
    cluster.call_until_ok(1, &PutRequest { key: "k".into(), ..PutRequest::default() }).unwrap();
    assert_eq!(term(cluster), before);
}

#[test]
fn members_that_restart_serve_without_waiting_for_one_that_hangs() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("third-hangs", &[&pintle; 3], &super::FLAGS).unwrap();
    (0..2).for_each(|at| cluster.member(at).wait_for_cluster_version("3.7").unwrap());
    cluster.pause(2).unwrap();
    (0..2).for_each(|at| cluster.kill(at).unwrap());
    cluster.restart_all_as(&[0, 1], &pintle).unwrap();
    for at in 0..2 {
        let is_ready =
            || Some(cluster.member(at).log()).filter(|log| log.contains("ready to serve"));
        let log = pintle_e2e::wait_until(TIMEOUT, is_ready).expect("the member serves");
        let (start, _) = log.split_once("ready to serve").unwrap();
        assert!(!start.contains("failed to get version"), "{start}");
    }
}

#[test]
fn a_leader_that_steps_down_and_campaigns_is_replaced_before_the_election_timeout() {
    let (pintle, flags) = (Server::pintle(), ["--unsafe-no-fsync"]);
    let mut cluster = Cluster::start_with_stable_leader("deaf", &[&pintle; 3], &flags).unwrap();
    cluster.add_flag(0, "--election-timeout=2000");
    cluster.stop(0).unwrap();
    cluster.restart(0).unwrap();
    // The others dial the streams on which they hear it, which they cannot do after the block.
    let count_streams =
        || cluster.member(0).log().matches(r#""stream-type":"stream Message""#).count();
    pintle_e2e::wait_until(TIMEOUT, || (count_streams() >= 2).then_some(())).unwrap();
    cluster.move_leader(0).unwrap();
    let begun = pintle_e2e::now();
    (1..3).for_each(|other| cluster.block(other, 0));
    cluster.wait_for_leader_among(&[1, 2]).unwrap();
    assert!(pintle_e2e::now() - begun < MAX_GAP * 2, "the others have waited for their timeout");
}

fn assert_writes_resume(flags: &[&str], end_leader: impl Fn(&mut Cluster, usize)) {
    let pintle = Server::pintle();
    let flags = [flags, &["--unsafe-no-fsync"]].concat();
    let mut cluster = Cluster::start_with_stable_leader("failover", &[&pintle; 3], &flags).unwrap();
    let old = cluster.wait_for_leader().unwrap();
    let begun = pintle_e2e::now();
    end_leader(&mut cluster, old);
    let new = cluster.wait_for_leader().unwrap();
    cluster.call_until_ok(new, &PutRequest { key: "k".into(), ..PutRequest::default() }).unwrap();
    let gap = pintle_e2e::now() - begun;
    assert!(gap < MAX_GAP, "no writes for {gap:?}");
}

#[test]
fn the_leader_stays_if_all_members_are_suspended() {
    let pintle = Server::pintle();
    let flags = ["--heartbeat-interval=500", "--election-timeout=2500"];
    let mut cluster = Cluster::start("suspended", &[&pintle; 3], &flags).unwrap();
    let leader = cluster.wait_for_leader().unwrap();
    let put = PutRequest { key: "k".into(), ..PutRequest::default() };
    (0..3).for_each(|at| drop(cluster.call_until_ok(at, &put).unwrap()));
    let losses = |cluster: &Cluster, at| cluster.member(at).log().matches("lost leader").count();
    let before = [0, 1, 2].map(|at| losses(&cluster, at));
    (0..3).for_each(|at| cluster.pause(at).unwrap());
    // This is longer than all election timeouts, and than the read timeout of the connections.
    pintle_e2e::sleep(Duration::from_secs(6));
    (1..=3).for_each(|offset| cluster.resume((leader + offset) % 3).unwrap());
    (0..3).for_each(|at| drop(cluster.call(at, &put).unwrap()));
    assert_eq!([0, 1, 2].map(|at| losses(&cluster, at)), before);
}

#[test]
fn a_member_that_stops_while_it_is_behind_still_delivers_the_missed_events() {
    let flags = ["--election-timeout=4000"];
    let cluster = Cluster::start("behind", &[&Server::pintle(); 3], &flags).unwrap();
    cluster.move_leader(0).unwrap();
    let address = cluster.member(2).address();
    let mut watch = cluster.runtime().block_on(async {
        let mut call = GrpcClient::connect(address).await.unwrap().open(rpc::WATCH.path).await?;
        let create = WatchCreateRequest { key: "k".into(), ..WatchCreateRequest::default() };
        call.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })?;
        call.next::<WatchResponse>().await.map(|_| call)
    });
    cluster.isolate(2);
    cluster.call_until_ok(0, &PutRequest { key: "k".into(), ..PutRequest::default() }).unwrap();
    let has_no_leader = || cluster.status(2).filter(|status| status.leader == 0);
    pintle_e2e::wait_until(TIMEOUT, has_no_leader).expect("the member misses the leader");
    // Raft counts whole ticks of 100 ms, so it can miss its leader one tick before the election
    // timeout is over. The member only counts as cut off from the tick after that.
    pintle_e2e::sleep(Duration::from_millis(300));

    cluster.member(2).stop_without_waiting().unwrap();
    let is_closed = || std::net::TcpStream::connect(address).err();
    pintle_e2e::wait_until(TIMEOUT, is_closed).expect("new clients are refused");
    cluster.heal();
    let watch = watch.as_mut().unwrap();
    let mut next = || cluster.runtime().block_on(watch.next::<WatchResponse>());
    assert_eq!(next().unwrap().unwrap().events.len(), 1);
    assert_eq!(next().unwrap_err().message, "etcdserver: server stopped");
}

/// Watches of kube-apiserver require a leader, and its controllers start again when one is refused.
/// A short election must not cause that.
#[test]
fn watches_that_require_a_leader_are_accepted_during_an_election() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start_with_stable_leader("election", &[&pintle; 3], &[]).unwrap();
    // The election of the last member cannot end.
    cluster.kill(1).unwrap();
    cluster.kill(0).unwrap();
    let has_no_leader = || cluster.status(2).filter(|status| status.leader == 0);
    pintle_e2e::wait_until(TIMEOUT, has_no_leader).expect("the member misses the leader");
    watch_requiring_leader(&cluster, 2).unwrap();
}

#[test]
fn watches_that_require_a_leader_are_refused_after_an_election_timeout() {
    let pintle = Server::pintle();
    let mut cluster =
        Cluster::start("refused", &[&pintle; 3], &["--election-timeout=2000"]).unwrap();
    cluster.move_leader(0).unwrap();
    let begun = pintle_e2e::now();
    // The read shows that the member has a leader after `begun`.
    cluster.call_until_ok(2, &pintle_e2e::all_keys(0)).unwrap();
    cluster.kill(1).unwrap();
    cluster.kill(0).unwrap();
    let refused = pintle_e2e::wait_until(TIMEOUT, || watch_requiring_leader(&cluster, 2).err());
    assert_eq!(refused.unwrap().message, "etcdserver: no leader");
    // Members round the time.
    assert!(
        pintle_e2e::now() >= begun + Duration::from_millis(1990),
        "watches were refused too early"
    );
}

#[test]
fn a_leader_that_has_lost_its_quorum_refuses_calls_that_require_a_leader_at_once() {
    let pintle = Server::pintle();
    let cluster = Cluster::start("no-quorum", &[&pintle; 3], &["--election-timeout=3000"]).unwrap();
    cluster.move_leader(0).unwrap();
    cluster.isolate(0);
    let has_no_leader = || cluster.status(0).filter(|status| status.leader == 0);
    pintle_e2e::wait_until(TIMEOUT, has_no_leader).expect("the leader steps down");
    assert_eq!(watch_requiring_leader(&cluster, 0).unwrap_err().message, "etcdserver: no leader");
}

#[test]
fn a_put_that_requires_a_leader_is_refused_when_the_election_has_failed() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("held", &[&pintle; 3], &["--election-timeout=3000"]).unwrap();
    cluster.move_leader(0).unwrap();
    cluster.kill(1).unwrap();
    cluster.kill(0).unwrap();
    let has_no_leader = || cluster.status(2).filter(|status| status.leader == 0);
    pintle_e2e::wait_until(TIMEOUT, has_no_leader).expect("the member misses the leader");
    let refused = cluster.runtime().block_on(async {
        let grpc = GrpcClient::connect(cluster.member(2).address()).await.unwrap();
        let mut call = grpc.open_with(rpc::PUT.path, &[("hasleader", "true")]).await?;
        // A refusal can end the stream first. The reply has its text.
        let _ = call.send(&PutRequest { key: "k".into(), ..PutRequest::default() });
        call.finish().await
    });
    assert_eq!(refused.unwrap_err().message, "etcdserver: no leader", "it must not time out");
}

pub(super) fn watch_requiring_leader(cluster: &Cluster, at: usize) -> Result<(), Status> {
    let address = cluster.member(at).address();
    cluster.runtime().block_on(async {
        let grpc = GrpcClient::connect(address).await.unwrap();
        let mut call = grpc.open_with(rpc::WATCH.path, &[("hasleader", "true")]).await?;
        let create = WatchCreateRequest { key: "k".into(), ..WatchCreateRequest::default() };
        let request = Some(RequestUnion::CreateRequest(create));
        // A refusal can end the stream first. The reply has its text.
        let _ = call.send(&WatchRequest { request_union: request });
        let reply: Option<WatchResponse> = call.next().await?;
        assert!(reply.unwrap().created);
        call.cancel();
        Ok(())
    })
}
