//! Regression tests for issues of other Raft implementations, named after the issue.
//!
//! Some of these tests are in other files. Issues that concern only servers, not this crate, are
//! not listed.
//!
//! | issue | test |
//! |---|---|
//! | logcabin #44 | `logcabin_44_` in `paper::replication` |
//! | etcd #7280 | `etcd_7280_` |
//! | etcd #7625, #11284 | `etcd_7625_etcd_11284_`; `syncs_the_commit_index` in `etcd_differences` |
//! | etcd #10063 | `etcd_10063_`; `size_limit_applies_across_stored_and_unstable_entries` in `log` |
//! | etcd #14370 | `etcd_14370_` in `single_voter` |
//! | raft #8 | `raft_8_`, and in `log_unstable` |
//! | hashicorp #695 | `hashicorp_695_` |
//! | hashicorp #661 | `hashicorp_661_` |
//! | openraft #1802 | `openraft_1802_` in `quorum` |
//! | openraft cecb5de8, #1500, 54ffb00d | `openraft_late_responses_`, `openraft_1500_` |
//! | openraft #1892 | `openraft_1892_` in `etcd_differences` |
//! | openraft #1808, camunda #61854 | `openraft_1808_`, `camunda_61854_` |
//! | CCF #8094 | `ccf_8094_` |
//! | cockroach #8535 | `cockroach_8535_` |
//! | matrixone #24966 | `matrixone_24966_` |
//! | etcd #7331, tikv #6340, #9239 | `etcd_7331_` in `paper::reads` |
//! | etcd #12680, #12762 | `etcd_12680_`, `a_deposed_leader_answers_no_reads` in `paper::reads` |
//! | etcd #20418, raft #397 | `etcd_20418_`, and in `read_only` |
//! | raft #105 | `raft_105_`, `a_removed_leader_is_not_the_sole_voter` in `etcd_differences` |
//! | openraft #1747 | `openraft_1747_` in `paper::reads` |
//! | etcd #15247, #12528 | `etcd_15247_` (as far as it concerns this crate) |
//! | etcd #8501, raft-rs #42 | `etcd_8501_` |
//! | etcd #8243, openraft #1796 | `etcd_8243_` |
//! | etcd #9586, #10355, raft-rs #83 | `etcd_10355_` |
//! | etcd #10483 | `etcd_10483_` in `paper::elections` |
//! | hashicorp #606, #609 | `hashicorp_606_`; `granting_a_pre_vote_changes_no_state` |
//! | redpanda #30817, #31547 | `redpanda_30817_` |
//! | hashicorp #696, #487, #493, openraft #1805, canonical #203 | `paper::transfer` |
//! | openraft #1828 | `openraft_1828_` |
//! | raft #52, etcd #14633 | `raft_52_` |
//! | raft e419ba5 | `raft_e419ba5_` |
//! | etcd #12136, #12137, #14538, #12582 | `etcd_12582_`; `paper::membership` |
//! | raft #149 | `raft_149_` in `tracker::progress` |
//! | yugabyte #32876 | `yugabyte_32876_` |
//! | openraft #1960 | `openraft_1960_` in `single_voter` |
//! | raft-rs #489, #392 | `raft_rs_489_`, `raft_rs_392_`; there is no priority (#511) |
//! | etcd #10219, #5664 | `etcd_10219_`; `rejects_a_log_that_ends_before_its_commit_index` |
//! | raft #25, #104, etcd #13509 | `raft_25_`, `raft_104_` in `etcd_differences` |

mod membership;
mod terms;

use crate::cluster::{Cluster, basic_config, entries, etcd_config, log_with_terms, message};
use crate::harness::{Member, id, storage, voters};
use pintle_raft::{
    Body, CampaignError, ConfChange, ConfChangeKind, Config, EntryBody, EntryId, HardState,
    LogIndex, MemStorage, NodeId, ProgressState, RawNode, Snapshot, SnapshotMeta, StartError,
    StateRole, StepError, Term,
};

/// etcd #7280: a member does not campaign while a committed conf change is not applied, not even
/// after a `TimeoutNow`.
#[test]
fn etcd_7280_no_campaign_with_an_unapplied_conf_change() {
    let mut new = entries(1, &[1, 1]);
    let add = ConfChange::v1(ConfChangeKind::AddNode, NodeId::new(4));
    new[1].body = EntryBody::ConfChange(Box::new(add));
    let mut member = Member::new(basic_config(2), log_with_terms(&[]));
    let append = Body::Append { prev: EntryId::default(), entries: new, commit: LogIndex(2) };
    member.node.step(message(1, 2, 1, append)).unwrap();
    let append = member.ready().0.unwrap();
    member.append(append);
    let (append, apply) = member.ready();
    if let Some(append) = append {
        member.append(append);
    }
    assert_eq!(member.node.campaign(), Err(CampaignError::ConfChangePending));
    member.node.step(message(1, 2, 1, Body::TimeoutNow)).unwrap();
    for _ in 0..100 {
        member.node.tick();
    }
    assert_eq!((member.node.status().soft_state.role, member.term()), (StateRole::Follower, 1));
    member.apply(apply.unwrap());
    member.node.step(message(1, 2, 1, Body::TimeoutNow)).unwrap();
    assert_eq!(member.node.status().soft_state.role, StateRole::Candidate);
}

/// etcd #10063: returning committed entries in pages must not truncate the commit index.
#[test]
fn etcd_10063_pages_do_not_truncate_the_commit_index() {
    let mut config = basic_config(1);
    config.max_committed_size_per_ready = std::num::NonZeroU64::new(20);
    let mut disk = log_with_terms(&[1; 10]);
    disk.set_hard_state(HardState { term: Term(1), vote: Some(id(2)), commit: LogIndex(10) });
    let mut member = Member::new(config, disk);
    while member.node.has_ready() {
        let (append, apply) = member.ready();
        assert!(append.is_none(), "nothing is news: {append:?}");
        assert_eq!(member.commit(), 10);
        member.apply(apply.unwrap());
    }
    assert_eq!(member.payloads().len(), 10);
}

/// etcd-io/raft #8: entry A is being written, B replaces it, and a later leader sends A again. The
/// completion of the first write matches the current entry, but does not confirm it.
#[test]
fn raft_8_completion_of_an_earlier_identical_entry_is_ignored() {
    let mut member = Member::new(basic_config(2), log_with_terms(&[]));
    let append = |terms: &[u64]| Body::Append {
        prev: EntryId::default(),
        entries: entries(1, terms),
        commit: LogIndex::ZERO,
    };
    member.node.step(message(1, 2, 1, append(&[1]))).unwrap();
    let first = member.ready().0.unwrap();
    member.node.step(message(3, 2, 2, append(&[2]))).unwrap();
    let second = member.ready().0.unwrap();
    // Leader 1 is elected again and sends its entry.
    member.node.step(message(1, 2, 3, append(&[1]))).unwrap();
    let third = member.ready().0.unwrap();
    let last = |member: &Member| member.node.status().last_index;
    // The disk contains A, then B, then A. The node's log always contains A.
    let term_at_1 = |member: &mut Member| -> u64 {
        let probe =
            Body::Append { prev: EntryId::new(1, 1), entries: Vec::new(), commit: LogIndex::ZERO };
        let mut node = member.node.clone();
        node.step(message(1, 2, 3, probe)).unwrap();
        node.ready(&mut pintle_raft::Ready::default()).unwrap();
        match node.pending_appends().last().and_then(|append| append.responses().last()) {
            Some(pintle_raft::Message {
                body: Body::AppendResp { index, reject: None }, ..
            }) => index.0,
            answer => panic!("the log does not read A: {answer:?}"),
        }
    };
    for append in [first, second, third] {
        assert_eq!((last(&member), term_at_1(&mut member)), (LogIndex(1), 1));
        member.append(append);
    }
    assert_eq!((last(&member), term_at_1(&mut member)), (LogIndex(1), 1));
    assert_eq!(member.node.storage().iter().next().unwrap().id, EntryId::new(1, 1));
    // All appends are completed in the end.
    member.stabilize();
    assert_eq!(member.node.pending_appends().len(), 0);
}

/// openraft cecb5de8, #54ffb00d: delayed, reordered and duplicated responses change the leader's
/// `match` in neither direction.
#[test]
fn openraft_late_responses_do_not_change_match() {
    let mut cluster = Cluster::new(3, basic_config);
    cluster.elect(1);
    for payload in ["a", "b", "c"] {
        cluster.propose(1, payload);
    }
    let matched = |cluster: &mut Cluster| cluster.get(1).node.status().progress[1].1.matched();
    assert_eq!(matched(&mut cluster), LogIndex(4));
    for (index, reject) in [(2, None), (1, Some(EntryId::default())), (4, Some(EntryId::new(1, 2)))]
    {
        let answer = Body::AppendResp { index: LogIndex(index), reject };
        cluster.get(1).node.step(message(2, 1, 1, answer)).unwrap();
        assert_eq!(matched(&mut cluster), LogIndex(4));
    }
    cluster.deliver();
    cluster.propose(1, "d");
    assert_eq!(cluster.commits()[1], 5);
}

/// microsoft/CCF #8094: stepping down within a term must not clear the vote.
#[test]
fn ccf_8094_stepping_down_within_a_term_keeps_the_vote() {
    for config in [basic_config, etcd_config] {
        let mut member = Member::new(config(1), log_with_terms(&[]));
        let ask =
            |from| message(from, 1, 1, Body::Vote { last: EntryId::default(), transfer: false });
        member.node.step(ask(2)).unwrap();
        let heartbeat = Body::Heartbeat { commit: LogIndex::ZERO, context: None };
        member.node.step(message(2, 1, 1, heartbeat)).unwrap();
        member.node.forget_leader();
        // A pre-vote that fails.
        let _ = member.node.campaign();
        let before = member.hard_state();
        if before.term == Term(1) {
            for from in [2, 3] {
                let refusal = Body::PreVoteResp { reject: true, committed: None };
                member.node.step(message(from, 1, 1, refusal)).unwrap();
            }
            assert_eq!(member.hard_state().vote, Some(id(2)));
            member.node.step(ask(3)).unwrap();
            member.stabilize();
            let last = member.outbox.last().unwrap();
            assert_eq!(last.body, Body::VoteResp { reject: true, committed: None });
        }
    }
}

/// A member that installs a snapshot does not campaign: it would lead without the state.
#[test]
fn no_campaign_while_a_snapshot_is_being_installed() {
    let mut member = Member::new(basic_config(3), MemStorage::new());
    let meta = SnapshotMeta { id: EntryId::new(1, 5), conf_state: voters(&[1, 2, 3]) };
    let snapshot = Box::new(Snapshot { meta, data: Vec::new() });
    member.node.step(message(1, 3, 1, Body::Snapshot { snapshot })).unwrap();
    let append = member.ready().0.unwrap();
    assert_eq!(member.node.campaign(), Err(CampaignError::NotPromotable));
    for _ in 0..100 {
        member.node.tick();
    }
    member.node.step(message(1, 3, 1, Body::TimeoutNow)).unwrap();
    assert_eq!(member.node.status().soft_state.role, StateRole::Follower);
    member.append(append);
    assert_eq!(member.node.campaign(), Ok(()));
}

/// cockroach #8535: a `TimeoutNow` reaches a removed member.
#[test]
fn cockroach_8535_a_removed_member_ignores_timeout_now() {
    let mut member = Member::new(basic_config(9), log_with_terms(&[1]));
    member.node.step(message(1, 9, 1, Body::TimeoutNow)).unwrap();
    assert_eq!(member.node.status().soft_state.role, StateRole::Follower);
    assert_eq!(member.node.campaign(), Err(CampaignError::NotPromotable));
}

/// etcd #8501, raft-rs #42: pre-vote is enabled member by member. A member without it has a higher
/// term and a shorter log. Both sides must not ignore each other forever.
#[test]
fn etcd_8501_pre_vote_can_be_enabled_member_by_member() {
    let rolling = |n| Config { pre_vote: n != 3, check_quorum: false, ..basic_config(n) };
    let mut cluster = Cluster::new(3, rolling);
    cluster.elect(1);
    cluster.isolate(3);
    cluster.propose(1, "a");
    for _ in 0..5 {
        cluster.campaign(3);
    }
    assert!(cluster.get(3).term() > cluster.get(1).term());
    // Pre-vote is enabled on node 3 with a restart. Node 1 has failed for good.
    let disk = cluster.get(3).node.storage().clone();
    *cluster.get(3) = Member::new(Config { pre_vote: true, ..basic_config(3) }, disk);
    cluster.heal();
    cluster.isolate(1);
    cluster.tick(80);
    let leader = [2, 3].into_iter().find(|n| cluster.role(*n) == StateRole::Leader);
    assert_eq!(leader, Some(2), "only node 2 has all entries");
    assert_eq!(cluster.get(3).payloads(), [b"a"]);
}

/// etcd #9586, #10355, raft-rs #83: a pre-candidate that keeps the leader never wins, and one that
/// keeps earlier votes wins without a majority.
#[test]
fn etcd_10355_a_pre_candidate_clears_leader_and_votes() {
    let mut cluster = Cluster::new(5, etcd_config);
    cluster.elect(1);
    let forget = |cluster: &mut Cluster| (3..=5).for_each(|n| cluster.get(n).node.forget_leader());
    for round in 0..5 {
        // Only one other member is reachable, a different one each time.
        cluster.heal();
        for n in [1, 3, 4, 5].into_iter().filter(|n| *n != 3 + round % 3) {
            cluster.isolate(n);
        }
        forget(&mut cluster);
        cluster.campaign(2);
        assert_eq!(cluster.role(2), StateRole::PreCandidate);
        assert_eq!(cluster.leader_of(2), None);
    }
    cluster.heal();
    cluster.isolate(1);
    forget(&mut cluster);
    cluster.elect(2);
}

/// hashicorp #606: a member grants its former leader a pre-vote like any other member, and this
/// does not count as a message from a leader.
#[test]
fn hashicorp_606_the_former_leader_can_be_elected_again() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    cluster.isolate(1);
    cluster.tick(60);
    assert_ne!(cluster.role(1), StateRole::Leader);
    cluster.heal();
    cluster.tick(3);
    for n in 1..=3 {
        cluster.get(n).node.forget_leader();
    }
    cluster.elect(1);
}

/// redpanda #30817: a rejected append still proves that the leader is alive.
#[test]
fn redpanda_30817_a_rejected_append_resets_the_election_timer() {
    let mut member = Member::new(basic_config(2), log_with_terms(&[]));
    for round in 0..20 {
        for _ in 0..9 {
            member.node.tick();
        }
        let append = Body::Append {
            prev: EntryId::new(1, 100 + round),
            entries: Vec::new(),
            commit: LogIndex::ZERO,
        };
        member.node.step(message(1, 2, 1, append)).unwrap();
        member.stabilize();
        assert_eq!(member.node.status().soft_state.role, StateRole::Follower);
    }
}

/// openraft #1828: a learner that was never reachable needs a snapshot if the leader's log is
/// compacted. Probes cannot succeed.
#[test]
fn openraft_1828_a_new_learner_of_a_compacted_log_gets_a_snapshot() {
    let mut cluster = Cluster::new(1, etcd_config);
    cluster.elect(1);
    cluster.propose(1, "a");
    let add = ConfChange::v1(ConfChangeKind::AddLearnerNode, NodeId::new(2));
    cluster.get(1).node.propose_conf_change(add).unwrap();
    cluster.deliver();
    let applied = cluster.get(1).applied_index();
    let disk = cluster.get(1).node.storage_mut();
    let conf_state = disk.conf_state().clone();
    disk.create_snapshot(applied, conf_state, Vec::new()).unwrap();
    disk.compact(applied).unwrap();
    // The learner is unreachable for a long time.
    cluster.tick(50);
    cluster.get(1).node.report_unreachable(id(2));
    cluster.add(Member::new(etcd_config(2), MemStorage::new()));
    cluster.tick(3);
    assert_eq!(cluster.commits(), [3, 3]);
    assert!(cluster.get(2).node.status().is_learner);
}

/// raft #52, etcd #14633: a follower is marked unreachable although it has all entries.
#[test]
fn raft_52_an_up_to_date_follower_leaves_probe_state() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    cluster.get(1).node.report_unreachable(id(2));
    let state = |cluster: &mut Cluster| cluster.get(1).node.status().progress[1].1.state();
    assert_eq!(state(&mut cluster), ProgressState::Probe);
    cluster.tick(1);
    assert_eq!(state(&mut cluster), ProgressState::Replicate);
}

/// raft #52: all messages in the window were lost.
#[test]
fn raft_52_replication_resumes_after_a_full_window_was_lost() {
    let mut cluster = Cluster::new(2, |n| Config { max_inflight_msgs: 4, ..etcd_config(n) });
    cluster.elect(1);
    cluster.isolate(2);
    for i in 0..10u8 {
        cluster.get(1).node.propose(vec![i]).unwrap();
        cluster.deliver();
    }
    let progress = cluster.get(1).node.status().progress[1].1.clone();
    assert!(progress.is_paused() && progress.inflight_messages() == 4, "{progress}");
    cluster.heal();
    cluster.tick(2);
    assert_eq!(cluster.commits(), [11, 11]);
    let progress = &cluster.get(1).node.status().progress[1].1;
    assert_eq!((progress.inflight_messages(), progress.inflight_bytes()), (0, 0));
}

/// etcd #18055: a second snapshot arrives while the first is being installed.
#[test]
fn etcd_18055_a_second_snapshot_arrives_during_the_first() {
    let snapshot = |index| {
        let meta = SnapshotMeta { id: EntryId::new(1, index), conf_state: voters(&[1, 2, 3]) };
        Body::Snapshot { snapshot: Box::new(Snapshot { meta, data: vec![index as u8] }) }
    };
    let mut member = Member::new(basic_config(3), MemStorage::new());
    member.node.step(message(1, 3, 1, snapshot(5))).unwrap();
    let first = member.ready().0.unwrap();
    member.node.step(message(1, 3, 1, snapshot(9))).unwrap();
    // An older snapshot is ignored.
    member.node.step(message(1, 3, 1, snapshot(7))).unwrap();
    let second = member.ready().0.unwrap();
    assert_eq!(second.snapshot.as_ref().unwrap().meta.id.index, LogIndex(9));
    member.append(first);
    assert_eq!(member.applied_index(), LogIndex(5));
    member.append(second);
    member.stabilize();
    assert_eq!((member.applied_index(), member.commit()), (LogIndex(9), 9));
    assert_eq!(member.node.storage().conf_state(), &voters(&[1, 2, 3]));
}

/// A follower that already has the entries of a snapshot keeps them and commits up to it.
#[test]
fn a_snapshot_of_known_entries_only_moves_the_commit_index() {
    let mut member = Member::new(basic_config(3), log_with_terms(&[1, 1, 1]));
    let meta = SnapshotMeta { id: EntryId::new(1, 2), conf_state: voters(&[1, 2, 3]) };
    let snapshot = Box::new(Snapshot { meta, data: Vec::new() });
    member.node.step(message(1, 3, 1, Body::Snapshot { snapshot })).unwrap();
    member.stabilize();
    assert_eq!((member.commit(), member.payloads().len()), (2, 2));
    let answer = Body::AppendResp { index: LogIndex(2), reject: None };
    assert_eq!(member.outbox.last().unwrap().body, answer);
}

/// A snapshot is rejected if its configuration is invalid, and ignored if it does not include this
/// member.
#[test]
fn rejects_snapshots_of_other_or_invalid_configurations() {
    let mut member = Member::new(basic_config(3), MemStorage::new());
    let mut offer = |conf_state: pintle_raft::ConfState| {
        let meta = SnapshotMeta { id: EntryId::new(1, 5), conf_state };
        let snapshot = Box::new(Snapshot { meta, data: Vec::new() });
        let stepped = member.node.step(message(1, 3, 1, Body::Snapshot { snapshot }));
        assert_eq!(member.commit(), 0);
        stepped
    };
    assert_eq!(offer(voters(&[1, 2])), Ok(()));
    let mut contradictory = voters(&[1, 2, 3]);
    contradictory.learners = crate::harness::ids(&[3]);
    assert_eq!(offer(contradictory), Err(StepError::Malformed));
}

/// raft-rs #392: the applied index is not within the log.
#[test]
fn raft_rs_392_applied_out_of_range_is_an_error() {
    for applied in [4, 100] {
        let config = Config { applied: LogIndex(applied), ..basic_config(1) };
        let started = RawNode::new(config, log_with_terms(&[1, 1, 1]));
        assert!(matches!(started, Err(StartError::AppliedOutOfRange { .. })), "{applied}");
    }
}

/// The state machine may be saved before the commit index, which is not synced.
#[test]
fn applied_entries_count_as_committed_after_a_restart() {
    let mut disk = log_with_terms(&[1, 1, 1]);
    disk.set_hard_state(HardState { term: Term(1), vote: None, commit: LogIndex(1) });
    let member = Member::new(Config { applied: LogIndex(2), ..basic_config(1) }, disk);
    assert_eq!((member.commit(), member.applied_index()), (2, LogIndex(2)));
}

/// The commit index is beyond the log, so entries were lost.
#[test]
fn rejects_a_log_that_ends_before_its_commit_index() {
    let mut disk = log_with_terms(&[1, 1, 1]);
    disk.set_hard_state(HardState { term: Term(1), vote: None, commit: LogIndex(9) });
    let lost = pintle_raft::Fatal::LogLost { commit: LogIndex(9), last: LogIndex(3) };
    assert_eq!(RawNode::new(basic_config(1), disk).unwrap_err(), StartError::Fatal(lost));
}

/// An inconsistent `ConfState` or `Config` prevents the start.
#[test]
fn rejects_invalid_configurations() {
    let mut conf_state = voters(&[1, 2]);
    conf_state.learners = crate::harness::ids(&[2]);
    let started = RawNode::new(basic_config(1), storage(conf_state));
    assert!(matches!(started, Err(StartError::ConfState(_))), "{started:?}");
    type Spoil = fn(&mut Config);
    let wrong: [(&str, Spoil); 5] = [
        ("heartbeat tick must", |c| c.heartbeat_tick = 0),
        ("election tick must", |c| c.election_tick = 1),
        ("max inflight messages", |c| c.max_inflight_msgs = 0),
        ("max inflight bytes", |c| c.max_inflight_bytes = std::num::NonZeroU64::new(10)),
        ("lease-based reads", |c| c.read_only = pintle_raft::ReadOnlyOption::LeaseBased),
    ];
    for (text, spoil) in wrong {
        let mut config = basic_config(1);
        spoil(&mut config);
        let error = RawNode::new(config, storage(voters(&[1]))).unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
}

/// The last term is never reached, since a second vote could be given in it.
#[test]
fn the_last_term_is_never_reached() {
    let heartbeat = || Body::Heartbeat { commit: LogIndex::ZERO, context: None };
    let mut member = Member::new(basic_config(1), log_with_terms(&[1]));
    let stepped = member.node.step(message(2, 1, u64::MAX, heartbeat()));
    assert_eq!((stepped, member.term()), (Err(StepError::Malformed), 1));
    member.node.step(message(2, 1, u64::MAX - 1, heartbeat())).unwrap();
    assert_eq!(member.node.campaign(), Err(CampaignError::LastTerm));
    member.node.step(message(2, 1, u64::MAX - 1, Body::TimeoutNow)).unwrap();
    assert_eq!(member.term(), u64::MAX - 1);
}

/// There is no leader in term zero. etcd-io/raft takes messages with this term for local calls.
#[test]
fn messages_of_term_zero_are_ignored() {
    let mut member = Member::new(basic_config(1), log_with_terms(&[1]));
    let before = member.node.clone();
    for body in [
        Body::Heartbeat { commit: LogIndex(1), context: None },
        Body::Append { prev: EntryId::default(), entries: Vec::new(), commit: LogIndex(1) },
        Body::TimeoutNow,
    ] {
        member.node.step(message(2, 1, 0, body)).unwrap();
    }
    assert_eq!(member.node, before);
}

/// Responses from unknown nodes, messages to other nodes, and messages in this node's own name.
#[test]
fn rejects_messages_for_or_from_other_nodes() {
    let mut member = Member::new(basic_config(1), log_with_terms(&[1]));
    let before = member.node.clone();
    let answer = || Body::AppendResp { index: LogIndex(1), reject: None };
    let cases = [
        (message(9, 1, 1, answer()), StepError::PeerNotFound(id(9))),
        (message(2, 3, 1, answer()), StepError::WrongRecipient(id(3))),
        (message(1, 1, 1, answer()), StepError::LocalMessage),
    ];
    for (message, error) in cases {
        assert_eq!(member.node.step(message), Err(error));
    }
    assert_eq!(member.node, before);
    // A leader may be unknown, for example after a long downtime.
    let heartbeat = Body::Heartbeat { commit: LogIndex(1), context: None };
    member.node.step(message(9, 1, 5, heartbeat)).unwrap();
    assert_eq!(member.node.status().soft_state.leader, Some(id(9)));
}
