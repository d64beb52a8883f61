//! Founders that start on an empty disk while no other member runs.

use pintle_e2e::{Cluster, Server, wait_until};
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};

use super::FLAGS;
use crate::timing::TIMEOUT;

fn put(cluster: &Cluster, at: usize) {
    cluster.call_until_ok(at, &PutRequest { key: "k".into(), ..Default::default() }).unwrap();
}

fn assert_has_key(cluster: &Cluster, at: usize) {
    let range = RangeRequest { key: "k".into(), ..Default::default() };
    assert_eq!(cluster.call_until_ok(at, &range).unwrap().count, 1);
}

fn wipe_founder_beside(others: &Server) {
    let (keeper, wiped, outdated) = (0, 1, 2);
    let servers = [others, &Server::pintle(), others];
    let mut cluster = Cluster::start("wiped-founder", &servers, &FLAGS).unwrap();
    // After this read, it knows that all members have started.
    cluster
        .call_until_ok(outdated, &RangeRequest { key: "k".into(), ..Default::default() })
        .unwrap();
    cluster.stop(outdated).unwrap();
    put(&cluster, keeper);
    cluster.kill(keeper).unwrap();
    cluster.restart_empty(wiped).unwrap();
    let wait_for = |cluster: &Cluster, line: &str| {
        let logged = wait_until(TIMEOUT, || cluster.member(wiped).log().find(line));
        assert!(logged.is_some(), "{line}: {}", cluster.member(wiped).log_tail());
    };
    wait_for(&cluster, "now serving peer/client/metrics");
    cluster.restart_without_waiting(outdated).unwrap();
    let refusal = "this member has run before and has lost its data";
    wait_for(&cluster, refusal);
    cluster.restart_without_waiting(wiped).unwrap();
    wait_for(&cluster, refusal);
    cluster.restart(keeper).unwrap();
    (0..3).for_each(|at| assert_has_key(&cluster, at));
}

fn start_late_founder_beside(others: &Server) {
    let servers = [others, others, &Server::pintle()];
    let mut cluster = Cluster::start_with_last_delayed("late-founder", &servers, &FLAGS).unwrap();
    put(&cluster, 0);
    // After its restart, the remaining member needs a vote even if it has led.
    cluster.kill(0).unwrap();
    cluster.restart_without_waiting(1).unwrap();
    cluster.restart(2).unwrap();
    assert_has_key(&cluster, 2);
}

#[test]
fn a_wiped_founder_gives_no_vote_to_a_member_that_lacks_a_write() {
    wipe_founder_beside(&Server::pintle());
}

#[test]
#[ignore = "needs etcd"]
fn a_wiped_founder_gives_no_vote_to_an_etcd_that_lacks_a_write() {
    wipe_founder_beside(&Server::etcd());
}

#[test]
fn a_founder_that_starts_late_gives_its_vote() {
    start_late_founder_beside(&Server::pintle());
}

#[test]
#[ignore = "needs etcd"]
fn a_founder_that_starts_late_gives_its_vote_to_etcd() {
    start_late_founder_beside(&Server::etcd());
}
