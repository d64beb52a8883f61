//! Tests of the deliberate differences from etcd-io/raft v3.7.0, which the crate documentation
//! lists. Most of them prevent errors of etcd-io/raft in modes that etcd does not use.

use crate::cluster::{Cluster, basic_config, entries, etcd_config, log_with_terms, message};
use crate::harness::{Member, Payload, id, storage, voters};
use pintle_raft::{
    Body, ConfChange, ConfChangeError, ConfChangeKind, ConfChangeSingle, ConfChangeTransition,
    Config, EntryBody, EntryId, Fatal, HardState, LogIndex, MemStorage, NodeId, Snapshot,
    SnapshotMeta, StateRole, StepError, Term,
};
use std::num::NonZeroU64;

/// Restarts a member from its storage.
fn restart(member: &Member, config: Config) -> Member {
    Member::new(config, member.node.storage().clone())
}

/// A candidate that requests votes before its term is on disk may crash, campaign in the same term
/// again, and get votes again with another log. Here no member has received a request of the first
/// campaign.
#[test]
fn vote_requests_wait_until_the_term_is_on_disk() {
    let mut member = Member::new(basic_config(1), log_with_terms(&[1]));
    member.node.campaign().unwrap();
    let (append, _) = member.ready();
    assert!(member.outbox.is_empty(), "no vote is requested yet: {:?}", member.outbox);
    // A crash here loses the term, but no vote was requested in it.
    let after_crash = restart(&member, basic_config(1));
    assert_eq!(after_crash.term(), 1);
    // Without a crash the requests are sent after the append.
    let append = append.unwrap();
    assert!(append.must_sync);
    member.append(append);
    let asked: Vec<_> = member.outbox.iter().map(|m| (m.to.get(), m.body.name())).collect();
    assert_eq!(asked, [(2, "MsgVote"), (3, "MsgVote")]);
    assert_eq!(restart(&member, basic_config(1)).hard_state().vote, Some(id(1)));
}

/// The same holds for the log: a vote must not depend on entries that the candidate may still lose.
/// They are on its disk before it requests votes.
#[test]
fn vote_requests_wait_until_the_log_is_on_disk() {
    let mut member = Member::new(basic_config(1), log_with_terms(&[1]));
    let append = Body::Append {
        prev: EntryId::new(1, 1),
        entries: entries(2, &[1, 1]),
        commit: LogIndex::ZERO,
    };
    member.node.step(message(2, 1, 1, append)).unwrap();
    let entries_append = member.ready().0.unwrap();
    member.node.campaign().unwrap();
    let vote_append = member.ready().0.unwrap();
    assert!(member.outbox.is_empty());
    member.append(entries_append);
    // The acknowledgement is sent now. The vote requests wait, since the term is not on disk.
    let kinds =
        |member: &Member| -> Vec<_> { member.outbox.iter().map(|m| m.body.name()).collect() };
    assert_eq!(kinds(&member), ["MsgAppResp"]);
    member.append(vote_append);
    let Body::Vote { last, .. } = member.outbox[1].body else { panic!("{:?}", member.outbox) };
    let disk = restart(&member, basic_config(1));
    assert_eq!(disk.node.status().last_index, last.index);
    assert_eq!(disk.term(), 2);
}

/// The configuration follows the applied index. If a crash reset the commit index to before an
/// applied conf change, the change would be undone. So the commit index is synced when a conf
/// change is returned for applying.
#[test]
fn a_committed_conf_change_syncs_the_commit_index() {
    let mut member = Member::new(etcd_config(1), storage(voters(&[1])));
    member.node.campaign().unwrap();
    member.stabilize();
    let add = ConfChange::v1(ConfChangeKind::AddLearnerNode, NodeId::new(2));
    member.node.propose_conf_change(add).unwrap();
    let append = member.ready().0.unwrap();
    member.append(append);
    let (commit, apply) = member.ready();
    let commit = commit.unwrap();
    assert!(apply.unwrap().entries.iter().any(|entry| entry.body.is_conf_change()));
    assert!(commit.must_sync, "the commit index is synced with it");
    assert_eq!(commit.hard_state.unwrap().commit, LogIndex(2));
}

/// If the commit index was written earlier without a sync, there is a separate append to sync it.
#[test]
fn a_conf_change_applied_later_syncs_the_commit_index_first() {
    let mut config = etcd_config(1);
    config.max_committed_size_per_ready = NonZeroU64::new(1);
    let mut member = Member::new(config, storage(voters(&[1])));
    member.node.campaign().unwrap();
    member.stabilize();
    member.node.propose(vec![0; 100]).unwrap();
    let add = ConfChange::v1(ConfChangeKind::AddLearnerNode, NodeId::new(2));
    member.node.propose_conf_change(add).unwrap();
    let append = member.ready().0.unwrap();
    member.append(append);
    // One entry at a time, starting with the large one.
    let (commit, apply) = member.ready();
    let commit = commit.unwrap();
    assert!(!commit.must_sync);
    member.append(commit);
    member.apply(apply.unwrap());
    let (sync, apply) = member.ready();
    assert!(apply.as_ref().unwrap().entries[0].body.is_conf_change());
    let sync = sync.expect("an append that only syncs the commit index");
    assert!(sync.must_sync && sync.entries.is_empty());
    assert_eq!(sync.hard_state.unwrap().commit, LogIndex(3));
    member.append(sync);
    member.apply(apply.unwrap());
    // It is synced only once.
    member.stabilize();
    assert!(!member.node.has_ready());
}

/// After a crash, committed conf changes are applied again before the member can campaign.
#[test]
fn a_restarted_member_applies_committed_conf_changes_before_it_campaigns() {
    let mut member = Member::new(etcd_config(1), storage(voters(&[1])));
    member.node.campaign().unwrap();
    member.stabilize();
    let add = ConfChange::v1(ConfChangeKind::AddNode, NodeId::new(2));
    member.node.propose_conf_change(add).unwrap();
    member.stabilize();
    // The state machine is lost, so the member starts with its initial configuration.
    let mut disk = member.node.storage().clone();
    disk.set_conf_state(voters(&[1]));
    let mut restarted = Member::new(etcd_config(1), disk);
    assert!(restarted.node.campaign().is_err(), "the change is committed and not applied");
    restarted.stabilize();
    assert_eq!(restarted.node.status().config.to_string(), "voters=(1 2)");
    restarted.node.campaign().unwrap();
    restarted.stabilize();
    assert_ne!(restarted.node.status().soft_state.role, StateRole::Leader);
}

/// A sole voter does not know the commit index either before it commits an entry in its own term.
#[test]
fn raft_105_a_restarted_sole_voter_delays_reads_until_its_first_commit() {
    let mut member = Member::new(etcd_config(1), storage(voters(&[1])));
    member.node.campaign().unwrap();
    member.stabilize();
    member.node.propose(b"a".to_vec()).unwrap();
    let append = member.ready().0.unwrap();
    member.append(append);
    // The entry is committed, applied and visible to clients. The commit index is not on disk.
    assert_eq!(member.commit(), 2);
    let mut restarted = restart(&member, etcd_config(1));
    assert_eq!(restarted.commit(), 1);
    restarted.node.campaign().unwrap();
    while restarted.node.status().soft_state.role != StateRole::Leader {
        let (append, apply) = restarted.ready();
        if let Some(apply) = apply {
            restarted.apply(apply);
        }
        restarted.append(append.unwrap());
    }
    restarted.node.read_index(b"r".to_vec()).unwrap();
    let (append, _) = restarted.ready();
    assert!(restarted.read_states.is_empty(), "not before a commit in its term");
    restarted.append(append.unwrap());
    restarted.stabilize();
    assert_eq!(restarted.read_states[0].index, LogIndex(3));
}

/// A leader that has removed itself from {1, 2} sees one voter, which is the other member.
#[test]
fn a_removed_leader_is_not_the_sole_voter() {
    let remove = || ConfChange::v1(ConfChangeKind::RemoveNode, NodeId::new(1));
    // Even if the leader does not step down.
    let stay = |n| Config { step_down_on_removal: false, ..basic_config(n) };
    let mut cluster = Cluster::new(2, stay);
    cluster.elect(1);
    cluster.get(1).node.propose_conf_change(remove()).unwrap();
    cluster.deliver();
    cluster.isolate(1);
    cluster.elect(2);
    cluster.propose(2, "a");
    assert_eq!(cluster.role(1), StateRole::Leader, "it does not know the new leader");
    cluster.get(1).node.read_index(b"r".to_vec()).unwrap();
    cluster.tick(3);
    assert!(cluster.get(1).read_states.is_empty());

    let mut cluster = Cluster::new(2, basic_config);
    cluster.elect(1);
    cluster.get(1).node.propose_conf_change(remove()).unwrap();
    cluster.deliver();
    assert_eq!(cluster.role(1), StateRole::Follower);
    let dropped = StepError::Dropped(pintle_raft::DropReason::NoLeader);
    assert_eq!(cluster.get(1).node.read_index(b"r".to_vec()), Err(dropped));
}

/// A leader that removes itself from {1, 2} may have a longer log than member 2, and its last
/// message may be lost. Member 2 then needs a vote that it cannot get. The refusal tells it that
/// the removal is committed, so it is the sole voter.
#[test]
fn a_vote_refused_by_a_removed_member_carries_the_commit_index() {
    for config in [basic_config, etcd_config] {
        let mut cluster = Cluster::new(2, config);
        cluster.elect(1);
        let remove = ConfChange::v1(ConfChangeKind::RemoveNode, NodeId::new(1));
        cluster.get(1).node.propose_conf_change(remove).unwrap();
        let messages = cluster.collect();
        // A proposal that only the leader has.
        cluster.get(1).node.propose(b"a".to_vec()).unwrap();
        cluster.send(messages);
        let answers = cluster.collect();
        let answers = answers.into_iter().filter(|m| m.to == id(1)).collect();
        cluster.send(answers);
        // The leader commits and applies its removal, but its messages are lost.
        cluster.collect();
        assert_eq!(cluster.role(1), StateRole::Follower);
        assert_eq!(cluster.get(2).node.status().config.to_string(), "voters=(1 2)");
        cluster.tick(60);
        assert_eq!(cluster.role(2), StateRole::Leader);
        assert_eq!(cluster.get(2).node.status().config.to_string(), "voters=(2)");
    }
}

/// The smallest limits are valid and do not block a node, even after a restart.
#[test]
fn the_smallest_size_limits_do_not_block_a_restarted_member() {
    let mut config = etcd_config(1);
    config.max_size_per_msg = NonZeroU64::new(1);
    config.max_committed_size_per_ready = NonZeroU64::new(1);
    let mut member = Member::new(config.clone(), storage(voters(&[1])));
    member.node.campaign().unwrap();
    member.stabilize();
    for payload in [b"a", b"b", b"c"] {
        member.node.propose(payload.to_vec()).unwrap();
    }
    member.stabilize();
    config.applied = LogIndex(2);
    let mut restarted = restart(&member, config);
    restarted.stabilize();
    assert_eq!(restarted.payloads(), [b"b", b"c"]);
}

/// Impossible changes are not appended to the log.
#[test]
fn impossible_conf_changes_are_rejected_when_proposed() {
    use ConfChangeKind::{AddLearnerNode, RemoveNode, UpdateNode};
    use ConfChangeTransition::{Auto, JointExplicit, JointImplicit};
    let single = |kind, n| ConfChangeSingle::new(kind, NodeId::new(n));
    let impossible = [
        ConfChange::v1(RemoveNode, NodeId::new(1)),
        ConfChange::v1(AddLearnerNode, NodeId::new(1)),
        ConfChange::v2(Auto, vec![single(RemoveNode, 1)]),
        ConfChange::v2(JointExplicit, vec![single(RemoveNode, 1)]),
        ConfChange::v2(Auto, vec![single(RemoveNode, 1), single(AddLearnerNode, 2)]),
        ConfChange::v2(JointImplicit, vec![]),
        ConfChange::v2(JointExplicit, vec![]),
        ConfChange::leave_joint(),
        ConfChange::AutoLeave,
    ];
    let mut member = Member::new(etcd_config(1), storage(voters(&[1])));
    member.node.campaign().unwrap();
    for change in impossible.clone() {
        member.node.storage_mut();
        member.stabilize();
        member.node.propose_conf_change(change.clone()).unwrap();
        member.stabilize();
        assert_eq!(
            member.applied.last().unwrap().body,
            EntryBody::RejectedConfChange,
            "{change:?}"
        );
    }
    // In a joint configuration, only a change that leaves it is accepted.
    let enter = ConfChange::v2(JointExplicit, vec![single(UpdateNode, 1)]);
    member.node.propose_conf_change(enter).unwrap();
    member.stabilize();
    assert!(member.node.status().config.is_joint());
    for change in &impossible[..7] {
        member.node.propose_conf_change(change.clone()).unwrap();
        member.stabilize();
        assert_eq!(
            member.applied.last().unwrap().body,
            EntryBody::RejectedConfChange,
            "{change:?}"
        );
    }
    member.node.propose_conf_change(ConfChange::leave_joint()).unwrap();
    member.stabilize();
    assert!(!member.node.status().config.is_joint());
}

/// If the driver disables validation, an impossible change returns an error instead of causing a
/// panic.
#[test]
fn impossible_conf_changes_return_an_error_when_applied() {
    let config = Config { disable_conf_change_validation: true, ..etcd_config(1) };
    let mut member = Member::new(config, storage(voters(&[1])));
    member.node.campaign().unwrap();
    member.stabilize();
    let remove = ConfChange::v1(ConfChangeKind::RemoveNode, NodeId::new(1));
    member.node.propose_conf_change(remove.clone()).unwrap();
    let append = member.ready().0.unwrap();
    member.append(append);
    let (append, apply) = member.ready();
    member.append(append.unwrap());
    let at = apply.unwrap().entries[0].id.index;
    let applied = member.node.apply_conf_change(at, &remove);
    assert_eq!(applied, Err(ConfChangeError::RemovedAllVoters));
    assert_eq!(member.node.status().config.to_string(), "voters=(1)");
}

fn snapshot(term: u64, index: u64, members: &[u64]) -> Box<Snapshot<Payload>> {
    let meta = SnapshotMeta { id: EntryId::new(term, index), conf_state: voters(members) };
    Box::new(Snapshot { meta, data: b"state".to_vec() })
}

/// An append may contain a snapshot and the entries after it. The snapshot is installed first.
#[test]
fn a_snapshot_and_entries_share_one_append() {
    let mut member = Member::new(basic_config(3), MemStorage::new());
    let snapshot = Body::Snapshot { snapshot: snapshot(2, 7, &[1, 2, 3]) };
    member.node.step(message(1, 3, 2, snapshot)).unwrap();
    let append = Body::Append {
        prev: EntryId::new(2, 7),
        entries: entries(8, &[2, 2]),
        commit: LogIndex(8),
    };
    member.node.step(message(1, 3, 2, append)).unwrap();
    let (append, apply) = member.ready();
    let append = append.unwrap();
    assert_eq!(append.snapshot.as_ref().unwrap().meta.id, EntryId::new(2, 7));
    assert_eq!(append.entries.len(), 2);
    assert!(append.must_sync && apply.is_none(), "first the snapshot");
    member.append(append);
    let answers: Vec<_> = member.outbox.iter().map(ToString::to_string).collect();
    assert_eq!(answers, ["3->1 MsgAppResp Term:2 Log:0/9"]);
    member.stabilize();
    assert_eq!(member.applied.iter().map(|e| e.id.index.0).collect::<Vec<_>>(), [8]);
    let disk = member.node.storage();
    assert_eq!(disk.iter().map(|e| e.id.index.0).collect::<Vec<_>>(), [8, 9]);
}

/// A leader that joined by a snapshot has not created one itself. A member that needs one has to
/// wait.
#[test]
fn a_leader_without_a_snapshot_retries_later() {
    let meta = SnapshotMeta { id: EntryId::new(1, 7), conf_state: voters(&[1, 2]) };
    let mut disk = MemStorage::after_snapshot(meta);
    disk.set_hard_state(HardState { term: Term(1), vote: None, commit: LogIndex(7) });
    let mut cluster = Cluster::from_members(vec![
        Member::new(basic_config(1), disk.clone()),
        Member::new(basic_config(2), disk),
        Member::new(basic_config(3), MemStorage::new()),
    ]);
    cluster.elect(1);
    let add = ConfChange::v1(ConfChangeKind::AddNode, NodeId::new(3));
    cluster.get(1).node.propose_conf_change(add).unwrap();
    cluster.tick(3);
    assert_eq!(cluster.get(3).node.status().last_index, LogIndex::ZERO);
    assert_eq!(cluster.get(1).node.fatal(), None);
    // As soon as a snapshot exists, it is sent with the next heartbeat.
    let applied = cluster.get(1).applied_index();
    let disk = cluster.get(1).node.storage_mut();
    disk.create_snapshot(applied, voters(&[1, 2, 3]), Vec::new()).unwrap();
    cluster.tick(2);
    assert_eq!(cluster.commits()[2], applied.0);
}

/// A conf change that is being applied when a snapshot arrives belongs to the old state. It changes
/// the old configuration, not that of the snapshot.
#[test]
fn a_conf_change_from_before_a_snapshot_does_not_change_its_configuration() {
    let mut member = Member::new(basic_config(3), log_with_terms(&[]));
    let enter = ConfChange::v2(
        ConfChangeTransition::JointExplicit,
        vec![ConfChangeSingle::new(ConfChangeKind::AddLearnerNode, NodeId::new(4))],
    );
    let mut new = entries(1, &[1]);
    new[0].body = EntryBody::ConfChange(Box::new(enter.clone()));
    let append = Body::Append { prev: EntryId::default(), entries: new, commit: LogIndex(1) };
    member.node.step(message(1, 3, 1, append)).unwrap();
    let append = member.ready().0.unwrap();
    member.append(append);
    let (append, apply) = member.ready();
    if let Some(append) = append {
        member.append(append);
    }
    // The snapshot is much newer and has another joint configuration.
    let mut snapshot = snapshot(1, 9, &[1, 3]);
    snapshot.meta.conf_state.voters_outgoing = vec![id(1), id(2), id(3)];
    let conf_state = snapshot.meta.conf_state.clone();
    member.node.step(message(1, 3, 1, Body::Snapshot { snapshot })).unwrap();
    let old = member.node.apply_conf_change(LogIndex(1), &enter).unwrap();
    assert_eq!((old.voters, old.learners), (crate::harness::ids(&[1, 2, 3]), vec![id(4)]));
    assert_eq!(member.node.status().config.conf_state(), conf_state);
    member.node.on_apply_done(apply.unwrap().ticket).unwrap();
    member.stabilize();
    assert_eq!(member.applied_index(), LogIndex(9));
    assert_eq!(*member.node.storage().conf_state(), conf_state);
}

/// A member restarts with an empty or restored disk (raft #25, etcd #13509, #20269). It reports
/// this, and neither votes nor campaigns, since it may have voted before.
#[test]
fn raft_25_a_member_that_lost_its_log_takes_no_part_in_elections() {
    let mut cluster = Cluster::new(3, basic_config);
    cluster.elect(1);
    cluster.propose(1, "a");
    *cluster.get(3) = Member::new(basic_config(3), storage(voters(&[1, 2, 3])));
    cluster.tick(1);
    let lost = Fatal::LogLost { commit: LogIndex(2), last: LogIndex::ZERO };
    let member = cluster.get(3);
    assert_eq!(member.node.fatal(), Some(&lost));
    assert!(!lost.halts());
    assert!(member.node.campaign().is_err());
    for _ in 0..50 {
        member.node.tick();
    }
    assert_eq!(member.node.status().soft_state.role, StateRole::Follower);
    let term = member.term() + 1;
    for body in [
        Body::Vote { last: EntryId::new(9, 9), transfer: false },
        Body::PreVote { last: EntryId::new(9, 9) },
    ] {
        member.node.step(message(2, 3, term, body)).unwrap();
    }
    member.stabilize();
    assert!(!member.outbox.iter().any(|m| m.body.name().contains("Vote")), "{:?}", member.outbox);
    // It confirms no reads, but responds, so that the next leader can repair it.
    member.outbox.clear();
    for commit in [0, 2] {
        let heartbeat = Body::Heartbeat { commit: LogIndex(commit), context: Some(7) };
        let _ = member.node.step(message(1, 3, term, heartbeat));
        member.stabilize();
        let answer = member.outbox.pop().unwrap();
        assert_eq!(answer.body, Body::HeartbeatResp { context: None });
    }
    cluster.campaign(2);
    cluster.elect(2);
    cluster.tick(2);
    assert_eq!(cluster.get(3).commit(), cluster.get(2).commit());
    assert!(cluster.get(3).node.campaign().is_err(), "until it restarts");
}

#[test]
fn a_fenced_proposal_is_appended_only_by_the_leader_of_its_term() {
    let mut cluster = Cluster::new(3, basic_config);
    cluster.elect(1);
    cluster.get(3).node.propose_fenced("in time".into()).unwrap();
    cluster.deliver();
    cluster.get(3).node.propose_fenced("late".into()).unwrap();
    cluster.get(3).node.propose("unfenced".into()).unwrap();
    cluster.get(3).node.propose_fenced("late too".into()).unwrap();
    let late = cluster.collect();
    assert_eq!(late.iter().map(|it| it.term.0).collect::<Vec<_>>(), [1, 0, 1]);

    // The first receiver is a follower now, and then leads a later term.
    for leader in [2, 1] {
        cluster.elect(leader);
        for message in late.clone() {
            let is_fenced = message.term != Term::ZERO;
            let dropped = StepError::Dropped(pintle_raft::DropReason::OtherTerm);
            assert_eq!(cluster.get(1).node.step(message).err(), is_fenced.then_some(dropped));
        }
        cluster.deliver();
    }
    assert_eq!(cluster.get(3).payloads(), [&b"in time"[..], b"unfenced", b"unfenced"]);
}

/// The leader repairs the member with entries, or with a snapshot if they are compacted.
#[test]
fn raft_104_the_leader_repairs_a_member_that_lost_its_log() {
    for compacted in [false, true] {
        let mut cluster = Cluster::new(3, etcd_config);
        cluster.elect(1);
        for payload in ["a", "b", "c"] {
            cluster.propose(1, payload);
        }
        *cluster.get(3) = Member::new(etcd_config(3), storage(voters(&[1, 2, 3])));
        // A heartbeat never contains a commit index above what the member has acknowledged.
        cluster.tick(1);
        if compacted {
            let disk = cluster.get(1).node.storage_mut();
            disk.create_snapshot(LogIndex(4), voters(&[1, 2, 3]), Vec::new()).unwrap();
            disk.compact(LogIndex(4)).unwrap();
        }
        cluster.propose(1, "d");
        cluster.get(1).node.report_unreachable(id(3));
        cluster.tick(3);
        assert_eq!(cluster.commits(), [5, 5, 5]);
        let repaired = cluster.get(3).payloads().len();
        assert_eq!(repaired, if compacted { 1 } else { 4 });
        assert_eq!(cluster.terms(), [1, 1, 1]);
        assert!(cluster.get(3).node.fatal().is_some() && cluster.get(3).node.campaign().is_err());
    }
}

/// Only a heartbeat shows a member that it has lost entries, and only while the leader remembers
/// that it had them. So the leader sends one before it forgets that.
#[test]
fn a_member_learns_of_its_lost_log_also_if_an_append_reaches_it_first() {
    let mut cluster = Cluster::new(3, basic_config);
    cluster.elect(1);
    cluster.propose(1, "a");
    *cluster.get(3) = Member::new(basic_config(3), storage(voters(&[1, 2, 3])));
    cluster.propose(1, "b");
    assert_eq!(cluster.commits(), [3, 3, 3]);
    let lost = Fatal::LogLost { commit: LogIndex(2), last: LogIndex::ZERO };
    assert_eq!(cluster.get(3).node.fatal(), Some(&lost));
}

/// Committed entries must be equal on all members. A member that detects a difference stops
/// (openraft #1892).
#[test]
fn openraft_1892_conflicting_committed_entries_stop_the_member() {
    let with_commit = |commit| {
        let mut disk = log_with_terms(&[1, 1]);
        disk.set_hard_state(HardState { term: Term(1), vote: None, commit: LogIndex(commit) });
        Member::new(basic_config(1), disk)
    };
    let corrupt = Fatal::Corrupt { ours: EntryId::new(1, 2), theirs: EntryId::new(2, 2) };
    let mut member = with_commit(2);
    let snapshot_body = Body::Snapshot { snapshot: snapshot(2, 2, &[1, 2, 3]) };
    let stepped = member.node.step(message(2, 1, 2, snapshot_body));
    assert_eq!(stepped, Err(StepError::Fatal(corrupt.clone())));
    assert!(corrupt.halts() && member.node.has_ready());
    assert_eq!(member.node.ready(&mut pintle_raft::Ready::default()), Err(corrupt.clone()));
    let before = member.node.clone();
    member.node.tick();
    let stepped = member.node.step(message(2, 1, 3, Body::TimeoutNow));
    assert_eq!(stepped, Err(StepError::Fatal(corrupt)));
    assert_eq!(member.node, before, "a stopped member ignores all input");

    // Entries after the committed one may differ.
    let mut member = with_commit(1);
    let append =
        Body::Append { prev: EntryId::new(1, 1), entries: entries(2, &[2]), commit: LogIndex(2) };
    member.node.step(message(2, 1, 2, append)).unwrap();
    assert_eq!(member.commit(), 2);
}
