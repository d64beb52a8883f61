//! Linearizable reads (thesis 6.4).

use crate::cluster::{Cluster, basic_config, etcd_config, log_with_terms, message};
use crate::harness::{Member, id, storage, voters};
use pintle_raft::{
    Body, Config, DropReason, EntryId, LogIndex, ReadOnlyOption, StateRole, StepError,
};

fn answers(member: &mut Member) -> Vec<(u64, String)> {
    member.stabilize();
    let answer = |read: pintle_raft::ReadState<Vec<u8>>| {
        (read.index.0, String::from_utf8(read.context).unwrap())
    };
    member.read_states.drain(..).map(answer).collect()
}

fn read(cluster: &mut Cluster, n: u64, context: &str) {
    cluster.get(n).node.read_index(context.as_bytes().to_vec()).unwrap();
}

/// Thesis 6.4: a leader confirms its role with a round of heartbeats before it answers a read.
#[test]
fn a_read_is_answered_after_a_round_of_heartbeats() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    cluster.propose(1, "a");
    read(&mut cluster, 1, "r");
    assert_eq!(answers(cluster.get(1)), []);
    cluster.deliver();
    assert_eq!(answers(cluster.get(1)), [(2, "r".into())]);
}

/// Thesis 6.4: one round confirms all pending reads.
#[test]
fn reads_share_a_heartbeat_round() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    for n in 0..100 {
        read(&mut cluster, 1, &format!("{n}"));
    }
    // Only the last heartbeats are delivered.
    let mut messages = cluster.collect();
    messages.drain(..messages.len() - 2);
    cluster.send(messages);
    cluster.deliver();
    assert_eq!(answers(cluster.get(1)).len(), 100);
}

/// Thesis 6.4: a follower forwards reads to the leader.
#[test]
fn a_follower_gets_a_read_index_from_the_leader() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    cluster.propose(1, "a");
    read(&mut cluster, 3, "r");
    cluster.deliver();
    assert_eq!(answers(cluster.get(3)), [(2, "r".into())]);
    assert_eq!(answers(cluster.get(1)), []);
}

fn confirming_config(n: u64) -> Config {
    Config { follower_confirms_reads: true, ..basic_config(n) }
}

/// Returns the number of one-way trips after which a member has the answer to a read.
fn trips_of_read(cluster: &mut Cluster, n: u64) -> Option<u32> {
    read(cluster, n, "r");
    (1..10).find(|_| {
        let messages = cluster.collect();
        cluster.send(messages);
        !answers(cluster.get(n)).is_empty()
    })
}

#[test]
fn a_follower_confirms_the_leader_for_its_own_read() {
    let mut with_learner = voters(&[1, 2, 3]);
    with_learner.learners = [id(4)].into_iter().collect();
    for (size, conf, n, trips) in [
        (2, voters(&[1, 2]), 2, 2),
        (3, voters(&[1, 2, 3]), 3, 2),
        (4, voters(&[1, 2, 3, 4]), 4, 4),
        (4, with_learner, 4, 4),
    ] {
        let mut cluster = Cluster::with_conf(size, conf.clone(), confirming_config);
        cluster.elect(1);
        assert_eq!(trips_of_read(&mut cluster, n), Some(trips), "{conf:?}");
    }
}

/// Returns a cluster in which 1 still leads, although 2 and 3 have committed "new" in a later term.
fn with_deposed_leader() -> Cluster {
    let mut cluster = Cluster::new(3, confirming_config);
    cluster.elect(1);
    cluster.propose(1, "old");
    cluster.isolate(1);
    cluster.elect(2);
    cluster.propose(2, "new");
    cluster
}

#[test]
fn a_follower_in_a_later_term_takes_no_read_index_from_a_deposed_leader() {
    let mut cluster = with_deposed_leader();
    let (index, context) = (LogIndex(2), b"r".to_vec());
    let late = Body::ReadIndexResp { index, context, heartbeat_commit: Some(index) };
    cluster.get(3).node.step(message(1, 3, 1, late)).unwrap();
    assert_eq!(answers(cluster.get(3)), []);
}

/// Member 3 has forgotten its vote for 2. Together with 1, it would read the data without "new".
#[test]
fn a_follower_that_has_lost_its_log_does_not_confirm_a_deposed_leader() {
    let mut cluster = with_deposed_leader();
    *cluster.get(3) = Member::new(confirming_config(3), storage(voters(&[1, 2, 3])));
    cluster.heal();
    cluster.isolate(2);
    // Unlike a heartbeat, an append names the leader without showing the loss.
    let append = Body::Append { prev: EntryId::new(1, 2), entries: vec![], commit: LogIndex(2) };
    cluster.get(3).node.step(message(1, 3, 1, append)).unwrap();
    cluster.get(3).stabilize();
    cluster.get(3).outbox.clear();
    assert_eq!((cluster.leader_of(3), cluster.get(3).node.fatal().is_some()), (Some(1), false));
    assert_eq!(trips_of_read(&mut cluster, 3), None);
    assert!(cluster.get(3).node.fatal().is_some(), "the response shows the loss");

    // From now on, it needs a quorum of the others, even if the leader's commit index fits its log.
    assert_eq!(trips_of_read(&mut cluster, 3), None);
    let (index, context) = (LogIndex(2), b"r".to_vec());
    let late = Body::ReadIndexResp { index, context, heartbeat_commit: Some(LogIndex::ZERO) };
    cluster.get(3).node.step(message(1, 3, 1, late)).unwrap();
    assert_eq!(answers(cluster.get(3)), []);
    cluster.heal();
    cluster.tick(3);
    assert_eq!(cluster.leader_of(3), Some(2));
    assert_eq!(trips_of_read(&mut cluster, 3), Some(4));
}

/// Thesis 6.4, step 1 (etcd #7331, #12680): reads wait until the leader has committed an entry in
/// its term, and are not dropped.
#[test]
fn etcd_7331_a_read_waits_for_the_first_commit_of_the_term() {
    let mut cluster = Cluster::new(3, basic_config);
    cluster.elect(1);
    cluster.propose(1, "a");
    cluster.get(2).node.campaign().unwrap();
    // Elected, but its first entry is not acknowledged yet.
    for _ in 0..2 {
        let messages = cluster.collect();
        cluster.send(messages);
    }
    assert_eq!(cluster.role(2), StateRole::Leader);
    read(&mut cluster, 2, "early");
    let heartbeat = |m: &pintle_raft::Message<_>| matches!(m.body, Body::Heartbeat { .. });
    let messages = cluster.collect();
    assert!(!messages.iter().any(heartbeat), "{messages:?}");
    cluster.send(messages);
    cluster.deliver();
    assert_eq!(answers(cluster.get(2)), [(3, "early".into())]);
}

/// A leader without followers confirms no reads.
#[test]
fn a_deposed_leader_answers_no_reads() {
    let mut cluster = Cluster::new(3, basic_config);
    cluster.elect(1);
    cluster.isolate(1);
    cluster.elect(2);
    cluster.propose(2, "a");
    read(&mut cluster, 1, "stale");
    cluster.tick(5);
    assert_eq!(answers(cluster.get(1)), []);
    // It learns of the new leader. The read is dropped, and is not answered in its next term
    // either.
    cluster.heal();
    cluster.tick(2);
    assert_eq!(cluster.role(1), StateRole::Follower);
    cluster.elect(1);
    assert_eq!(answers(cluster.get(1)), []);
    read(&mut cluster, 1, "fresh");
    cluster.deliver();
    let answered = answers(cluster.get(1));
    assert_eq!(answered.len(), 1);
    assert!(answered[0].0 >= 3 && answered[0].1 == "fresh", "{answered:?}");
}

/// The number of reads is limited before and after the first commit of a term.
#[test]
fn etcd_12680_reads_beyond_the_limit_are_dropped() {
    let config = |n| Config { max_pending_reads: 2, ..basic_config(n) };
    let dropped = Err(StepError::Dropped(DropReason::TooManyReads));
    let mut cluster = Cluster::new(3, config);
    cluster.elect(1);
    cluster.isolate(1);
    read(&mut cluster, 1, "1");
    read(&mut cluster, 1, "2");
    assert_eq!(cluster.get(1).node.read_index(b"3".to_vec()), dropped);
    cluster.heal();
    cluster.tick(1);
    assert_eq!(answers(cluster.get(1)).len(), 2);
    read(&mut cluster, 1, "4");

    let mut member = Member::new(config(1), log_with_terms(&[]));
    member.node.campaign().unwrap();
    member.stabilize();
    let vote = Body::VoteResp { reject: false, committed: None };
    member.node.step(message(2, 1, 1, vote)).unwrap();
    member.node.read_index(b"1".to_vec()).unwrap();
    let forwarded = Body::ReadIndex { context: b"2".to_vec(), sender_confirms: false };
    member.node.step(message(2, 1, 0, forwarded.clone())).unwrap();
    assert_eq!(member.node.step(message(2, 1, 0, forwarded)), dropped);
}

/// Thesis 6.4.1: with lease-based reads the leader answers at once.
#[test]
fn a_lease_based_read_needs_no_heartbeat_round() {
    let config = |n| Config { read_only: ReadOnlyOption::LeaseBased, ..etcd_config(n) };
    let mut cluster = Cluster::new(3, config);
    cluster.elect(1);
    read(&mut cluster, 1, "r");
    assert_eq!(answers(cluster.get(1)), [(1, "r".into())]);
    // `forget_leader` has no effect, since the lease relies on it.
    cluster.get(2).node.forget_leader();
    assert_eq!(cluster.leader_of(2), Some(1));
}

/// Thesis 6.4.1 (openraft #1747): a transfer ends the lease, since its target may be elected at any
/// moment. This holds even after the transfer is aborted, since the `TimeoutNow` may still arrive.
#[test]
fn openraft_1747_a_transfer_ends_the_read_lease() {
    let config = |n| Config { read_only: ReadOnlyOption::LeaseBased, ..etcd_config(n) };
    let mut cluster = Cluster::new(3, config);
    cluster.elect(1);
    cluster.get(1).node.transfer_leader(id(2));
    read(&mut cluster, 1, "r");
    assert_eq!(answers(cluster.get(1)), []);
    // The `TimeoutNow` is lost, all other messages arrive.
    let mut messages = cluster.collect();
    messages.retain(|m| !matches!(m.body, Body::TimeoutNow));
    cluster.send(messages);
    cluster.deliver();
    assert_eq!(answers(cluster.get(1)), [(1, "r".into())]);
    cluster.tick(11);
    assert_eq!(cluster.get(1).node.status().transferee, None);
    read(&mut cluster, 1, "later");
    assert_eq!(answers(cluster.get(1)), [], "reads need a heartbeat round until the next term");
    cluster.deliver();
    assert_eq!(answers(cluster.get(1)), [(1, "later".into())]);
}

/// In a joint configuration both majorities must confirm a read.
#[test]
fn a_read_in_a_joint_configuration_needs_both_halves() {
    use pintle_raft::{ConfChange, ConfChangeKind, ConfChangeSingle, ConfChangeTransition};
    let mut cluster = Cluster::new(3, basic_config);
    cluster.elect(1);
    for n in [4, 5] {
        let nobody = pintle_raft::ConfState::default();
        cluster.add(Member::new(basic_config(n), crate::harness::storage(nobody)));
    }
    // Leader 1 has a snapshot for the new members.
    let disk = cluster.get(1).node.storage_mut();
    let conf = crate::harness::voters(&[1, 2, 3, 4, 5]);
    disk.create_snapshot(LogIndex(1), conf, Vec::new()).unwrap();
    disk.compact(LogIndex(1)).unwrap();
    let change = |kind, n| ConfChangeSingle::new(kind, Some(id(n)));
    let changes = vec![
        change(ConfChangeKind::RemoveNode, 2),
        change(ConfChangeKind::RemoveNode, 3),
        change(ConfChangeKind::AddNode, 4),
        change(ConfChangeKind::AddNode, 5),
    ];
    let explicit = ConfChange::v2(ConfChangeTransition::JointExplicit, changes);
    cluster.get(1).node.propose_conf_change(explicit).unwrap();
    cluster.deliver();
    cluster.tick(3);
    assert!(cluster.get(1).node.status().config.is_joint());
    for (cut_off, answered) in [([2, 3], false), ([4, 5], false), ([2, 4], true)] {
        for n in cut_off {
            cluster.isolate(n);
        }
        read(&mut cluster, 1, "r");
        cluster.deliver();
        assert_eq!(!answers(cluster.get(1)).is_empty(), answered, "without {cut_off:?}");
        cluster.heal();
        cluster.tick(1);
        answers(cluster.get(1));
    }
}
