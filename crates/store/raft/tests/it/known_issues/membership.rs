//! Issues with conf changes.

use crate::cluster::{Cluster, basic_config, entries, etcd_config, log_with_terms, message};
use crate::harness::{Member, ids, storage, voters};
use pintle_raft::{
    Body, ConfChange, ConfChangeKind, ConfChangeSingle, ConfChangeTransition, ConfState, Config,
    EntryBody, EntryId, HardState, LogIndex, MemStorage, NodeId, Snapshot, SnapshotMeta, StateRole,
    Storage, Term,
};
use std::collections::BTreeMap;
use std::num::NonZeroU64;

fn add(n: u64) -> ConfChange<Vec<u8>> {
    ConfChange::v1(ConfChangeKind::AddNode, NodeId::new(n))
}

fn has(set: u64, n: u64) -> bool {
    set & (1 << n) != 0
}

/// Adds members 4 and 5 to {1, 2, 3}, one after the other. Members in the bit set `lagging` write
/// their logs but apply nothing, and `away` receives no messages. Optionally restarts the lagging
/// members.
fn two_members_join(lagging: u64, away: Option<u64>, restart: bool) -> Cluster {
    let members = (1..=5).map(|n| Member::new(basic_config(n), storage(voters(&[1, 2, 3]))));
    let mut cluster = Cluster::from_members(members.collect());
    cluster.elect(1);
    cluster.tick(1);
    (1..=5).filter(|n| has(lagging, *n)).for_each(|n| cluster.pause_apply(n));
    if let Some(away) = away {
        cluster.isolate(away);
    }
    for n in [4, 5] {
        // Without waiting until the leader has applied the first change.
        cluster.get(1).node.propose_conf_change(add(n)).expect("it leads");
        cluster.deliver();
    }
    if restart {
        (1..=5).filter(|n| has(lagging, *n)).for_each(|n| cluster.restart(n, basic_config(n)));
    }
    cluster.heal();
    cluster
}

/// etcd #7625, #11284: conf changes take effect when they are applied, which members do at
/// different times. After two changes in a row, {2, 3}, which have applied neither, and {1, 4, 5},
/// which have applied both, could each consider themselves a majority. So the second change waits
/// for the first, and members with an unapplied conf change do not campaign.
///
/// This tests all combinations of lagging members, an isolated member, restarts and partitions.
#[test]
fn etcd_7625_etcd_11284_two_conf_changes_in_a_row_keep_one_majority() {
    let (mut second_refused, mut both_in_force) = (0, 0);
    for lagging in (0..32).step_by(2) {
        for away in [None, Some(2), Some(3), Some(4)] {
            for restart in [false, true] {
                for side in (0..64).step_by(4) {
                    let mut cluster = two_members_join(lagging, away, restart);
                    let config = cluster.get(1).node.status().config.to_string();
                    second_refused += usize::from(has(lagging, 1));
                    both_in_force += usize::from(config == "voters=(1 2 3 4 5)");
                    // Partition the cluster: member 1 and the members in `side` against the others.
                    for (a, b) in (1..=5).flat_map(|a| (1..=5).map(move |b| (a, b))) {
                        if has(side | 2, a) != has(side | 2, b) {
                            cluster.cut(a, b);
                        }
                    }
                    for n in 1..=5 {
                        cluster.campaign(n);
                        if cluster.role(n) == StateRole::Leader {
                            let _ = cluster.get(n).node.propose(vec![n as u8]);
                            cluster.deliver();
                        }
                    }
                    let _ = cluster.get(1).node.propose(vec![9]);
                    cluster.deliver();
                    let mut known = BTreeMap::new();
                    for n in 1..=5 {
                        let commit = cluster.get(n).commit();
                        let disk = cluster.get(n).node.storage();
                        for entry in disk.iter().filter(|entry| entry.id.index.0 <= commit) {
                            let id = *known.entry(entry.id.index).or_insert(entry.id);
                            assert_eq!(
                                id, entry.id,
                                "lagging {lagging:b}, away {away:?}, {restart}, side {side:b}"
                            );
                        }
                    }
                }
            }
        }
    }
    assert!(second_refused > 100 && both_in_force > 100, "{second_refused} {both_in_force}");
}

/// openraft #1808: an uncommitted conf change in the log is discarded when a snapshot replaces the
/// log, and does not reappear after a restart.
#[test]
fn openraft_1808_a_snapshot_discards_uncommitted_conf_changes() {
    let mut new = entries(1, &[1, 1]);
    new[1].body = EntryBody::ConfChange(Box::new(add(4)));
    let mut member = Member::new(basic_config(3), log_with_terms(&[]));
    let append = Body::Append { prev: EntryId::default(), entries: new, commit: LogIndex(1) };
    member.node.step(message(1, 3, 1, append)).unwrap();
    member.stabilize();
    let meta = SnapshotMeta { id: EntryId::new(2, 9), conf_state: voters(&[2, 3, 5]) };
    let snapshot = Box::new(Snapshot { meta: meta.clone(), data: Vec::new() });
    member.node.step(message(2, 3, 2, Body::Snapshot { snapshot })).unwrap();
    assert_eq!(member.node.status().config.to_string(), "voters=(2 3 5)");
    member.stabilize();
    let mut disk = member.node.storage().clone();
    let stored = disk.snapshot().expect("it was stored").meta.conf_state;
    disk.set_conf_state(stored);
    let restarted = Member::new(Config { applied: LogIndex(9), ..basic_config(3) }, disk);
    assert_eq!(restarted.node.status().config.to_string(), "voters=(2 3 5)");
    assert_eq!(restarted.node.status().first_index, LogIndex(10));
}

/// camunda #61854: a joint configuration restored at a restart is left by a log entry as usual, and
/// needs both majorities until that entry is committed.
#[test]
fn camunda_61854_a_recovered_joint_configuration_needs_both_majorities() {
    let conf_state = ConfState {
        voters: ids(&[1, 2, 3]),
        voters_outgoing: ids(&[1, 4, 5]),
        auto_leave: true,
        ..ConfState::default()
    };
    let meta = SnapshotMeta { id: EntryId::new(1, 5), conf_state };
    let mut disk = MemStorage::after_snapshot(meta);
    disk.set_hard_state(HardState { term: Term(1), vote: None, commit: LogIndex(5) });
    let member = |n| Member::new(Config { applied: LogIndex(5), ..basic_config(n) }, disk.clone());
    let mut cluster = Cluster::from_members((1..=5).map(member).collect());
    let config = |cluster: &mut Cluster| cluster.get(1).node.status().config.to_string();
    cluster.elect(1);
    // The leader has committed an entry in its term and leaves the joint configuration.
    assert_eq!(config(&mut cluster), "voters=(1 2 3)");

    let mut cluster = Cluster::from_members((1..=5).map(member).collect());
    cluster.isolate(2);
    cluster.isolate(3);
    cluster.campaign(1);
    assert_eq!(cluster.role(1), StateRole::Candidate, "one half is not enough");
    cluster.heal();
    cluster.elect(1);
    let mut cluster = Cluster::from_members((1..=5).map(member).collect());
    let _ = cluster.get(1).node.campaign();
    while cluster.role(1) != StateRole::Leader {
        let messages = cluster.collect();
        cluster.send(messages);
    }
    // The outgoing voters are isolated from here on.
    cluster.isolate(4);
    cluster.isolate(5);
    cluster.tick(2);
    assert_eq!(config(&mut cluster), "voters=(1 2 3)&&(1 4 5) autoleave");
    assert_eq!(cluster.get(1).commit(), 5);
    cluster.heal();
    cluster.tick(2);
    assert_eq!(config(&mut cluster), "voters=(1 2 3)");
}

/// matrixone #24966: a member that starts from a snapshot knows the index of its configuration, so
/// it ignores older conf changes that are applied again.
#[test]
fn matrixone_24966_conf_changes_before_the_snapshot_are_ignored_after_a_restart() {
    let meta = SnapshotMeta { id: EntryId::new(2, 9), conf_state: voters(&[1, 3]) };
    let config = Config { applied: LogIndex(9), ..basic_config(1) };
    let mut member = Member::new(config, MemStorage::after_snapshot(meta));
    for (at, change) in [(LogIndex(4), add(2)), (LogIndex(9), add(4))] {
        assert_eq!(member.node.apply_conf_change(at, &change), Ok(voters(&[1, 3])));
        assert_eq!(member.node.status().config.to_string(), "voters=(1 3)");
    }
    let newer = member.node.apply_conf_change(LogIndex(10), &add(2));
    assert_eq!(newer, Ok(voters(&[1, 2, 3])));
}

/// etcd #12582: leaving a joint configuration twice stops every replica. It must be proposed only
/// once, even by different leaders.
#[test]
fn etcd_12582_a_joint_configuration_is_left_only_once() {
    // One entry is applied at a time, and the leader checks after each one.
    let config = |n| Config { max_committed_size_per_ready: NonZeroU64::new(1), ..etcd_config(n) };
    let mut cluster = Cluster::new(3, config);
    cluster.elect(1);
    let demote = ConfChangeSingle::new(ConfChangeKind::AddLearnerNode, NodeId::new(3));
    let update = ConfChangeSingle::new(ConfChangeKind::UpdateNode, NodeId::new(2));
    let change = ConfChange::v2(ConfChangeTransition::JointImplicit, vec![demote, update]);
    cluster.get(1).node.propose_conf_change(change).unwrap();
    for payload in ["a", "b", "c"] {
        cluster.get(1).node.propose(payload.as_bytes().to_vec()).unwrap();
    }
    // The leader has entered the joint configuration and cannot commit the entry that leaves it.
    let messages = cluster.collect();
    cluster.send(messages);
    let answers = cluster.collect();
    cluster.send(answers);
    cluster.isolate(1);
    cluster.deliver();
    assert!(cluster.get(1).node.status().config.is_joint());
    assert_eq!(cluster.get(1).payloads(), [b"a", b"b", b"c"]);
    // The next leader proposes it, too, but only one of the entries is committed.
    cluster.tick(60);
    cluster.heal();
    cluster.tick(60);
    let leader = (1..=2).find(|n| cluster.role(*n) == StateRole::Leader).expect("one of two");
    cluster.propose(leader, "d");
    for n in 1..=3 {
        let member = cluster.get(n);
        assert_eq!(member.node.status().config.to_string(), "voters=(1 2) learners=(3)");
        let left = |entry: &&pintle_raft::Entry<Vec<u8>>| match &entry.body {
            EntryBody::ConfChange(change) => **change == ConfChange::AutoLeave,
            _ => false,
        };
        assert_eq!(member.applied.iter().filter(left).count(), 1);
        assert!(member.applied.iter().all(|entry| entry.body != EntryBody::RejectedConfChange));
    }
    // The first leader's log contains no rejected attempts either.
    assert!(
        cluster
            .get(1)
            .node
            .storage()
            .iter()
            .all(|entry| entry.body != EntryBody::RejectedConfChange)
    );
}
