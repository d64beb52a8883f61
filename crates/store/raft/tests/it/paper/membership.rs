//! Conf changes (thesis 4) and learners (thesis 4.2.1).

use crate::cluster::{Cluster, basic_config, etcd_config};
use crate::harness::{Member, id, ids, storage, voters};
use pintle_raft::{
    ConfChange, ConfChangeKind, ConfChangeSingle, ConfChangeTransition, ConfState, Config,
    DropReason, EntryBody, LogIndex, NodeId, StateRole, StepError,
};

fn change(kind: ConfChangeKind, n: u64) -> ConfChange<Vec<u8>> {
    ConfChange::v1(kind, NodeId::new(n))
}

fn joint(
    transition: ConfChangeTransition,
    changes: &[(ConfChangeKind, u64)],
) -> ConfChange<Vec<u8>> {
    let single = |(kind, n): &(ConfChangeKind, u64)| ConfChangeSingle::new(*kind, Some(id(*n)));
    ConfChange::v2(transition, changes.iter().map(single).collect())
}

fn propose(cluster: &mut Cluster, n: u64, change: ConfChange<Vec<u8>>) {
    cluster.get(n).node.propose_conf_change(change).unwrap();
    cluster.deliver();
}

fn config(cluster: &mut Cluster, n: u64) -> String {
    cluster.get(n).node.status().config.to_string()
}

/// Creates a cluster of the voters `first`, and further members up to `all` that are not part of it
/// yet. All start with the same empty log, so that new members need no snapshot.
fn group(first: &[u64], all: u64, settings: impl Fn(u64) -> Config) -> Cluster {
    let member = |n| Member::new(settings(n), storage(voters(first)));
    Cluster::from_members((1..=all).map(member).collect())
}

/// Thesis 4.1: one change at a time.
#[test]
fn a_second_change_is_refused_until_the_first_is_applied() {
    let mut cluster = group(&[1, 2, 3], 5, basic_config);
    cluster.elect(1);
    let node = &mut cluster.get(1).node;
    node.propose_conf_change(change(ConfChangeKind::AddNode, 4)).unwrap();
    node.propose_conf_change(change(ConfChangeKind::AddNode, 5)).unwrap();
    cluster.deliver();
    let applied = &cluster.get(1).applied;
    assert!(applied[1].body.is_conf_change());
    assert_eq!(applied[2].body, EntryBody::RejectedConfChange);
    assert_eq!(config(&mut cluster, 1), "voters=(1 2 3 4)");
    propose(&mut cluster, 1, change(ConfChangeKind::AddNode, 5));
    assert_eq!(config(&mut cluster, 5), "voters=(1 2 3 4 5)");
}

/// A new leader does not know whether the entries before its term contain a conf change, so it
/// first applies all of them.
#[test]
fn a_new_leader_accepts_conf_changes_after_applying_inherited_entries() {
    let mut cluster = group(&[1, 2, 3], 4, basic_config);
    cluster.elect(1);
    cluster.isolate(1);
    cluster.get(2).node.campaign().unwrap();
    for _ in 0..2 {
        let messages = cluster.collect();
        cluster.send(messages);
    }
    assert_eq!(cluster.role(2), StateRole::Leader);
    // The leader's first entry is not committed, but all earlier ones are applied.
    propose(&mut cluster, 2, change(ConfChangeKind::AddNode, 4));
    assert_eq!(config(&mut cluster, 2), "voters=(1 2 3 4)");
}

/// Thesis 4.2.1: a learner receives all entries but does not count for any quorum.
#[test]
fn a_learner_replicates_but_does_not_count_for_the_quorum() {
    let conf = ConfState { voters: ids(&[1, 2]), learners: ids(&[3]), ..ConfState::default() };
    let mut cluster = Cluster::with_conf(3, conf, basic_config);
    cluster.elect(1);
    cluster.propose(1, "a");
    assert_eq!(cluster.get(3).payloads(), [b"a"]);
    cluster.isolate(2);
    cluster.propose(1, "b");
    assert_eq!(cluster.commits(), [2, 2, 2], "the learner does not count");
    // It does not campaign either.
    cluster.isolate(3);
    for _ in 0..100 {
        cluster.get(3).node.tick();
    }
    assert_eq!((cluster.role(3), cluster.get(3).term()), (StateRole::Follower, 1));
    assert!(cluster.get(3).node.campaign().is_err());
}

/// A learner must vote when asked: it may have been promoted by a change that it has not received
/// yet.
#[test]
fn a_learner_grants_votes() {
    let mut cluster = group(&[1], 3, basic_config);
    cluster.elect(1);
    propose(&mut cluster, 1, change(ConfChangeKind::AddNode, 2));
    propose(&mut cluster, 1, change(ConfChangeKind::AddLearnerNode, 3));
    cluster.isolate(3);
    propose(&mut cluster, 1, change(ConfChangeKind::AddNode, 3));
    assert_eq!(config(&mut cluster, 2), "voters=(1 2 3)");
    assert_eq!(config(&mut cluster, 3), "voters=(1 2) learners=(3)");
    cluster.heal();
    cluster.isolate(1);
    cluster.elect(2);
    assert_eq!(config(&mut cluster, 3), "voters=(1 2 3)");
}

/// Thesis 4.3: decisions in a joint configuration need both majorities.
#[test]
fn a_joint_configuration_commits_with_both_halves_only() {
    use ConfChangeKind::{AddNode, RemoveNode};
    let mut cluster = group(&[1, 2, 3], 5, basic_config);
    cluster.elect(1);
    let replace = [(RemoveNode, 2), (RemoveNode, 3), (AddNode, 4), (AddNode, 5)];
    propose(&mut cluster, 1, joint(ConfChangeTransition::JointExplicit, &replace));
    assert_eq!(config(&mut cluster, 1), "voters=(1 4 5)&&(1 2 3)");
    for (cut_off, committed) in [([2, 3], false), ([4, 5], false), ([2, 4], true)] {
        let before = cluster.get(1).commit();
        for n in cut_off {
            cluster.isolate(n);
        }
        cluster.propose(1, "a");
        assert_eq!(cluster.get(1).commit() > before, committed, "without {cut_off:?}");
        cluster.heal();
        cluster.tick(2);
    }
    propose(&mut cluster, 1, ConfChange::leave_joint());
    cluster.tick(1);
    assert_eq!(config(&mut cluster, 5), "voters=(1 4 5)");
    for n in [2, 3] {
        cluster.isolate(n);
    }
    cluster.propose(1, "b");
    assert_eq!(cluster.get(4).payloads().last(), Some(&b"b".as_slice()));
}

/// With an automatic transition the leader leaves the joint configuration itself.
#[test]
fn the_leader_leaves_an_automatic_joint_configuration() {
    use ConfChangeKind::{AddLearnerNode, AddNode};
    let mut cluster = group(&[1, 2, 3], 5, etcd_config);
    cluster.elect(1);
    let changes = [(AddNode, 4), (AddNode, 5), (AddLearnerNode, 3)];
    propose(&mut cluster, 1, joint(ConfChangeTransition::Auto, &changes));
    cluster.tick(1);
    for n in 1..=5 {
        assert_eq!(config(&mut cluster, n), "voters=(1 2 4 5) learners=(3)", "at {n}");
    }
}

/// etcd #12136: the leader fails before it has left the joint configuration. The next leader does
/// it.
#[test]
fn etcd_12136_the_next_leader_leaves_the_joint_configuration() {
    use ConfChangeKind::{AddNode, RemoveNode};
    let mut cluster = group(&[1, 2, 3], 4, etcd_config);
    cluster.elect(1);
    let changes = [(AddNode, 4), (RemoveNode, 3)];
    let change = joint(ConfChangeTransition::JointImplicit, &changes);
    cluster.get(1).node.propose_conf_change(change).unwrap();
    // Until the leader has applied the change. Its proposal to leave is then lost.
    while !cluster.get(1).node.status().config.is_joint() {
        let messages = cluster.collect();
        cluster.send(messages);
        cluster.get(1).stabilize();
    }
    cluster.get(1).outbox.clear();
    cluster.isolate(1);
    cluster.tick(60);
    let leader = (2..=4).find(|n| cluster.role(*n) == StateRole::Leader).expect("a successor");
    assert_eq!(config(&mut cluster, leader), "voters=(1 2 4)");
}

/// etcd #14538: during a leader transfer no entry can be proposed, including the one that leaves a
/// joint configuration. The leader proposes it after the transfer is aborted.
#[test]
fn etcd_14538_a_transfer_delays_leaving_a_joint_configuration() {
    let mut cluster = group(&[1, 2], 3, etcd_config);
    cluster.elect(1);
    let add = [(ConfChangeKind::AddNode, 3)];
    let change = joint(ConfChangeTransition::JointImplicit, &add);
    cluster.get(1).node.propose_conf_change(change).unwrap();
    let messages = cluster.collect();
    cluster.send(messages);
    cluster.get(1).node.transfer_leader(id(2));
    cluster.cut(1, 2);
    let messages = cluster.collect();
    cluster.send(messages);
    cluster.deliver();
    assert_eq!(config(&mut cluster, 1), "voters=(1 2 3)&&(1 2) autoleave");
    cluster.heal();
    cluster.tick(12);
    cluster.propose(1, "a");
    cluster.tick(2);
    assert_eq!(config(&mut cluster, 1), "voters=(1 2 3)");
}

/// Thesis 4.2.2: a leader that removes itself stays leader until the change is applied, without
/// counting itself, and then steps down.
#[test]
fn a_leader_that_is_removed_or_demoted_steps_down() {
    for kind in [ConfChangeKind::RemoveNode, ConfChangeKind::AddLearnerNode] {
        let mut cluster = group(&[1, 2, 3], 3, etcd_config);
        cluster.elect(1);
        propose(&mut cluster, 1, change(kind, 1));
        assert_eq!(cluster.role(1), StateRole::Follower, "{kind}");
        let dropped = Err(StepError::Dropped(DropReason::NoLeader));
        assert_eq!(cluster.get(1).node.propose(b"a".to_vec()), dropped);
        assert!(cluster.get(1).node.campaign().is_err());
        cluster.tick(60);
        let leader = [2, 3].into_iter().find(|n| cluster.role(*n) == StateRole::Leader);
        cluster.propose(leader.expect("a successor"), "a");
        assert_eq!(cluster.get(2).payloads(), [b"a"]);
    }
}

/// With `step_down_on_removal` off, a removed leader stays leader and drops proposals.
#[test]
fn a_removed_leader_that_does_not_step_down_drops_proposals() {
    let stay = |n| Config { step_down_on_removal: false, ..basic_config(n) };
    let mut cluster = group(&[1, 2, 3], 3, stay);
    cluster.elect(1);
    propose(&mut cluster, 1, change(ConfChangeKind::RemoveNode, 1));
    assert_eq!(cluster.role(1), StateRole::Leader);
    let dropped = Err(StepError::Dropped(DropReason::Removed));
    assert_eq!(cluster.get(1).node.propose(b"a".to_vec()), dropped);
}

/// With fewer members, pending entries may have a quorum.
#[test]
fn removing_an_unreachable_member_commits_pending_entries() {
    let mut cluster = group(&[1, 2, 3, 4], 4, basic_config);
    cluster.elect(1);
    cluster.isolate(4);
    propose(&mut cluster, 1, change(ConfChangeKind::RemoveNode, 4));
    cluster.isolate(3);
    cluster.propose(1, "a");
    assert_eq!(cluster.get(2).payloads(), [b"a"]);
}

/// A transfer to a member that is removed meanwhile is aborted.
#[test]
fn removing_the_transfer_target_aborts_the_transfer() {
    let mut cluster = group(&[1, 2, 3], 3, etcd_config);
    cluster.elect(1);
    cluster.isolate(3);
    cluster.get(1).node.propose_conf_change(change(ConfChangeKind::RemoveNode, 3)).unwrap();
    let messages = cluster.collect();
    cluster.get(1).node.transfer_leader(id(3));
    assert!(cluster.get(1).node.status().transferee.is_some());
    cluster.send(messages);
    cluster.deliver();
    assert_eq!(cluster.get(1).node.status().transferee, None);
    cluster.propose(1, "a");
}

/// The application gets the context of V1 and V2 changes back.
#[test]
fn conf_change_contexts_are_returned_when_applied() {
    let mut cluster = group(&[1], 2, etcd_config);
    cluster.elect(1);
    let single = ConfChangeSingle::new(ConfChangeKind::AddNode, Some(id(2)));
    let context = Some(b"url".to_vec());
    let v1 = ConfChange::V1 { id: 77, change: single, context: context.clone() };
    let update = ConfChangeSingle::new(ConfChangeKind::UpdateNode, Some(id(2)));
    let transition = ConfChangeTransition::Auto;
    let v2 = ConfChange::V2 { transition, changes: vec![update], context };
    propose(&mut cluster, 1, v1.clone());
    cluster.tick(2);
    propose(&mut cluster, 1, v2.clone());
    for n in [1, 2] {
        let applied = &cluster.get(n).applied;
        let change = |entry: &pintle_raft::Entry<_>| match &entry.body {
            EntryBody::ConfChange(change) => Some((**change).clone()),
            _ => None,
        };
        let changes: Vec<_> = applied.iter().filter_map(change).collect();
        assert_eq!(changes, [v1.clone(), v2.clone()], "at {n}");
    }
}

/// The configuration of a snapshot takes effect at once.
#[test]
fn a_snapshot_replaces_the_configuration() {
    let mut cluster = Cluster::new(2, basic_config);
    cluster.elect(1);
    propose(&mut cluster, 1, change(ConfChangeKind::AddLearnerNode, 3));
    let disk = cluster.get(1).node.storage_mut();
    let conf = disk.conf_state().clone();
    disk.create_snapshot(LogIndex(2), conf, Vec::new()).unwrap();
    disk.compact(LogIndex(2)).unwrap();
    cluster.add(Member::new(basic_config(3), storage(ConfState::default())));
    cluster.tick(2);
    assert_eq!(config(&mut cluster, 3), "voters=(1 2) learners=(3)");
    assert!(cluster.get(3).node.status().is_learner);
    assert_eq!(cluster.get(3).node.storage().conf_state().learners, ids(&[3]));
}
