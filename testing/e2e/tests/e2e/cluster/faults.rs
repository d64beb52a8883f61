//! Members are killed, paused and cut off under load: no acknowledged write is lost, and no read is
//! stale.

use std::time::Duration;

use pintle_e2e::{Cluster, Server};

use super::load::Load;
use super::{FLAGS, MAX_GAP};

#[test]
fn three_members_survive_kill_9_of_each_in_turn() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("kill-each", &[&pintle; 3], &FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("cluster kill", 1) {
        let load = Load::start(&cluster, seed);
        for member in 0..cluster.size() {
            load.wait_for_writes(30);
            cluster.kill(member).unwrap();
            load.wait_for_writes(60);
            cluster.restart(member).unwrap();
        }
        load.wait_for_writes(30);
        load.finish(&cluster).check("kill -9 of each in turn");
        cluster.check_equal_hashes().unwrap();
    }
}

#[test]
fn five_members_survive_the_loss_of_two() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("five", &[&pintle; 5], &FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("cluster five", 1) {
        let load = Load::start(&cluster, seed);
        load.wait_for_writes(30);
        let leader = cluster.wait_for_leader().unwrap();
        let other = (leader + 1) % cluster.size();
        cluster.kill(leader).unwrap();
        cluster.kill(other).unwrap();
        load.wait_for_writes(60);
        cluster.restart(other).unwrap();
        cluster.restart(leader).unwrap();
        load.wait_for_writes(30);
        load.finish(&cluster).check("two of five members are killed");
        cluster.check_equal_hashes().unwrap();
    }
}

#[test]
fn a_leader_that_is_cut_off_serves_no_requests_and_rejoins() {
    let pintle = Server::pintle();
    let cluster = Cluster::start("cut-off", &[&pintle; 3], &FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("cluster cut off", 1) {
        let load = Load::start(&cluster, seed);
        load.wait_for_writes(30);
        let old = cluster.wait_for_leader().unwrap();
        cluster.isolate(old);
        let others: Vec<_> = (0..cluster.size()).filter(|at| *at != old).collect();
        let new = cluster.wait_for_leader_among(&others).unwrap();
        assert_ne!(new, old);
        load.wait_for_writes(60);
        cluster.heal();
        cluster.wait_for_leader().unwrap();
        load.wait_for_writes(30);
        load.finish(&cluster).check("a leader is cut off");
        cluster.check_equal_hashes().unwrap();
    }
}

#[test]
fn a_member_that_receives_nothing_does_not_disrupt_the_leader() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start_with_stable_leader("one-way", &[&pintle; 3], &[]).unwrap();
    let leader = cluster.wait_for_leader().unwrap();
    let term = cluster.status(leader).unwrap().raft_term;
    let lagging = (leader + 1) % cluster.size();
    let other = (leader + 2) % cluster.size();
    cluster.add_flag(lagging, "--election-timeout=500");
    cluster.restart(lagging).unwrap();
    let load = Load::start(&cluster, pintle_e2e::seed("cluster inbound cut"));
    cluster.block(leader, lagging);
    cluster.block(other, lagging);
    // When it misses the leader, it asks the others for votes.
    let misses_leader = || cluster.status(lagging).filter(|status| status.leader == 0);
    pintle_e2e::wait_until(Duration::from_secs(60), misses_leader).expect("it misses the leader");
    crate::verdicts::assert_error(cluster.member(leader), &["is cut off from the leader"]);
    load.wait_for_writes(60);
    let during = cluster.status(leader).unwrap();
    assert_eq!(cluster.leader(), Some(leader));
    assert_eq!(during.raft_term, term, "the cut-off member has disrupted the leader");
    cluster.heal();
    load.wait_for_writes(30);
    load.finish(&cluster).check("a member receives nothing");
    assert_eq!(cluster.wait_for_leader().unwrap(), leader);
    cluster.check_equal_hashes().unwrap();
}

#[test]
fn a_paused_leader_is_replaced_and_serves_no_stale_reads_later() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("paused-leader", &[&pintle; 3], &FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("cluster paused leader", 1) {
        let load = Load::start(&cluster, seed);
        load.wait_for_writes(30);
        let old = cluster.wait_for_leader().unwrap();
        cluster.pause(old).unwrap();
        let new = cluster.wait_for_leader().unwrap();
        assert_ne!(new, old);
        load.wait_for_writes(60);
        cluster.resume(old).unwrap();
        load.wait_for_writes(60);
        load.finish(&cluster).check("a leader is paused");
        cluster.check_equal_hashes().unwrap();
    }
}

#[test]
fn a_rolling_restart_needs_at_most_one_retry() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start_with_stable_leader("rolling", &[&pintle; 3], &[]).unwrap();
    for seed in pintle_e2e::round_seeds("cluster rolling", 1) {
        let load = Load::start_with_timeout(&cluster, seed, MAX_GAP);
        for at in 0..cluster.size() {
            load.wait_for_writes(30);
            cluster.stop(at).unwrap();
            load.wait_for_writes(60);
            cluster.restart(at).unwrap();
        }
        let result = load.finish(&cluster);
        result.check("a rolling restart");
        cluster.check_equal_hashes().unwrap();
        assert_eq!(result.failed_twice, 0, "requests whose retry failed too: {:?}", result.errors);
    }
}
