//! Leader transfer (thesis 3.10).

use crate::cluster::{Cluster, basic_config, etcd_config};
use crate::harness::{id, ids};
use pintle_raft::{Body, ConfState, Config, DropReason, StateRole, StepError};

fn transferee(cluster: &mut Cluster, n: u64) -> Option<u64> {
    cluster.get(n).node.status().transferee.map(pintle_raft::NodeId::get)
}

#[test]
fn a_leader_transfers_to_an_up_to_date_member() {
    for config in [basic_config, etcd_config] {
        let mut cluster = Cluster::new(3, config);
        cluster.elect(1);
        cluster.get(1).node.transfer_leader(id(2));
        cluster.deliver();
        assert_eq!(cluster.role(2), StateRole::Leader);
        // One election without a pre-vote, which members accept although they receive heartbeats.
        assert_eq!(cluster.terms(), [2, 2, 2]);
        assert_eq!(transferee(&mut cluster, 1), None);
    }
}

/// Thesis 3.10, step 2: the target first receives the missing entries. Proposals are dropped
/// meanwhile.
#[test]
fn a_lagging_transfer_target_is_brought_up_to_date_first() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    cluster.isolate(3);
    cluster.propose(1, "a");
    cluster.heal();
    cluster.get(1).node.transfer_leader(id(3));
    let dropped = Err(StepError::Dropped(DropReason::Transferring));
    assert_eq!(cluster.get(1).node.propose(b"b".to_vec()), dropped);
    cluster.deliver();
    // The next heartbeat detects lost messages.
    cluster.tick(1);
    assert_eq!(cluster.role(3), StateRole::Leader);
    assert_eq!(cluster.get(3).payloads(), [b"a"]);
}

#[test]
fn a_follower_forwards_a_leader_transfer() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    cluster.get(2).node.transfer_leader(id(3));
    cluster.deliver();
    assert_eq!(cluster.role(3), StateRole::Leader);
}

#[test]
fn ignores_transfers_to_invalid_targets() {
    let conf = ConfState { voters: ids(&[1, 2]), learners: ids(&[3]), ..ConfState::default() };
    let mut cluster = Cluster::with_conf(3, conf, etcd_config);
    cluster.elect(1);
    for to in [1, 3, 9] {
        cluster.get(1).node.transfer_leader(id(to));
        assert_eq!(transferee(&mut cluster, 1), None, "to {to}");
        cluster.deliver();
        assert_eq!(cluster.roles()[0], StateRole::Leader, "to {to}");
    }
    cluster.propose(1, "a");
}

/// Thesis 3.10: a transfer that takes longer than an election timeout is aborted.
#[test]
fn a_transfer_is_aborted_after_an_election_timeout() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    cluster.isolate(2);
    cluster.get(1).node.transfer_leader(id(2));
    cluster.tick(9);
    assert_eq!(transferee(&mut cluster, 1), Some(2));
    cluster.tick(1);
    assert_eq!(transferee(&mut cluster, 1), None);
    cluster.propose(1, "a");
    assert_eq!(cluster.get(1).payloads(), [b"a"]);
}

#[test]
fn a_new_transfer_target_replaces_the_previous_one() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    cluster.isolate(2);
    cluster.get(1).node.transfer_leader(id(2));
    cluster.tick(5);
    // A repeated request does not extend the timeout.
    cluster.get(1).node.transfer_leader(id(2));
    cluster.tick(5);
    assert_eq!(transferee(&mut cluster, 1), None);

    cluster.get(1).node.transfer_leader(id(2));
    cluster.get(1).node.transfer_leader(id(3));
    cluster.deliver();
    assert_eq!(cluster.role(3), StateRole::Leader);
    // A transfer to the leader itself aborts the current one.
    cluster.get(3).node.transfer_leader(id(2));
    cluster.get(3).node.transfer_leader(id(3));
    assert_eq!(transferee(&mut cluster, 3), None);
}

/// hashicorp #696, openraft #1805: a change of the role aborts the transfer.
#[test]
fn hashicorp_696_a_change_of_role_ends_the_transfer() {
    let mut cluster = Cluster::new(3, basic_config);
    cluster.elect(1);
    cluster.isolate(1);
    cluster.get(1).node.transfer_leader(id(2));
    assert_eq!(transferee(&mut cluster, 1), Some(2));
    cluster.elect(2);
    cluster.heal();
    cluster.tick(1);
    assert_eq!((cluster.role(1), transferee(&mut cluster, 1)), (StateRole::Follower, None));
    cluster.elect(1);
    cluster.propose(1, "a");
}

/// If the target fails, the leader accepts proposals again after an election timeout.
#[test]
fn a_transfer_to_a_crashed_member_ends_after_an_election_timeout() {
    let mut cluster = Cluster::new(3, |n| Config { seed: 3, ..etcd_config(n) });
    cluster.elect(1);
    cluster.get(1).node.transfer_leader(id(2));
    // The `TimeoutNow` arrives, but the target's vote requests are lost.
    let messages = cluster.collect();
    assert!(messages.iter().any(|m| matches!(m.body, Body::TimeoutNow)));
    cluster.send(messages);
    cluster.isolate(2);
    cluster.deliver();
    assert_eq!(cluster.role(2), StateRole::Candidate);
    cluster.tick(10);
    cluster.propose(1, "a");
    assert_eq!(cluster.get(3).payloads(), [b"a"]);
    cluster.heal();
    cluster.tick(40);
    let leaders = cluster.roles().iter().filter(|role| **role == StateRole::Leader).count();
    assert_eq!(leaders, 1);
}
