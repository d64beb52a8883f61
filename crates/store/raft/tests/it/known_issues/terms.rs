//! Issues with delayed messages, changes of the leader, and counters.

use crate::cluster::{Cluster, basic_config, entries, etcd_config, log_with_terms, message};
use crate::harness::{Member, Payload, id, storage, voters};
use pintle_raft::{
    Body, Config, EntryBody, EntryId, HardState, LogIndex, MemStorage, Message, Snapshot,
    SnapshotMeta, StateRole, Term,
};
use std::num::NonZeroU64;

fn append(prev: (u64, u64), terms: &[u64], commit: u64) -> Body<Payload> {
    Body::Append {
        prev: EntryId::new(prev.0, prev.1),
        entries: entries(prev.1 + 1, terms),
        commit: LogIndex(commit),
    }
}

/// Returns all permutations of `0..n`.
fn permutations(n: usize) -> Vec<Vec<usize>> {
    if n == 0 {
        return vec![Vec::new()];
    }
    let insert = |order: Vec<usize>| {
        (0..n).map(move |at| {
            let mut order = order.clone();
            order.insert(at, n - 1);
            order
        })
    };
    permutations(n - 1).into_iter().flat_map(insert).collect()
}

/// hashicorp #695: messages of an old leader arrive together with the election and the messages of
/// a new one, in every order, with and without an append in progress. The term stays correct, at
/// most one vote is given, and no entry of the old leader follows one of the new leader.
#[test]
fn hashicorp_695_messages_of_an_old_leader_do_not_corrupt_the_term() {
    let vote = |last| Body::Vote { last, transfer: false };
    let messages: Vec<Message<Payload>> = vec![
        message(1, 2, 1, append((1, 1), &[1, 1], 1)),
        message(1, 2, 1, Body::Heartbeat { commit: LogIndex(1), context: None }),
        message(3, 2, 2, vote(EntryId::new(1, 3))),
        message(3, 2, 2, append((1, 1), &[2], 1)),
        message(1, 2, 1, append((1, 3), &[1], 1)),
        message(3, 2, 2, Body::Heartbeat { commit: LogIndex(1), context: None }),
    ];
    for order in permutations(messages.len()) {
        for stabilized in [true, false] {
            let mut member = Member::new(basic_config(2), log_with_terms(&[1]));
            let mut acknowledged = Vec::new();
            for at in &order {
                let before = member.hard_state();
                member.node.step(messages[*at].clone()).unwrap();
                let now = member.hard_state();
                assert!(now.term >= before.term, "{order:?}");
                assert!(now.term > before.term || before.vote.is_none_or(|v| now.vote == Some(v)));
                if stabilized {
                    member.stabilize();
                }
            }
            member.stabilize();
            acknowledged.append(&mut member.outbox);
            assert_eq!(member.term(), 2, "{order:?}");
            assert!(member.hard_state().vote.is_none_or(|vote| vote == id(3)), "{order:?}");
            // The log contains the entry of the new leader, and none of the old one after it.
            let terms: Vec<u64> = member.node.storage().iter().map(|e| e.id.term.0).collect();
            assert_eq!(terms, [1, 2], "{order:?}");
            // Acknowledgements in the new term cover only existing entries.
            for answer in acknowledged {
                if let Body::AppendResp { index, reject: None } = answer.body
                    && answer.term == Term(2)
                {
                    assert!(index <= LogIndex(2), "{order:?}: {answer}");
                }
            }
        }
    }
}

/// hashicorp #661: with separate writes, a crash between term and vote would allow a second vote in
/// the term. Both are in one record, which is on disk before the vote is sent.
#[test]
fn hashicorp_661_term_and_vote_are_stored_in_one_record() {
    let mut member = Member::new(basic_config(2), log_with_terms(&[1]));
    let ask = |from| message(from, 2, 5, Body::Vote { last: EntryId::new(1, 1), transfer: false });
    member.node.step(ask(3)).unwrap();
    let append = member.ready().0.expect("the vote is news");
    let stored = HardState { term: Term(5), vote: Some(id(3)), commit: LogIndex::ZERO };
    assert_eq!((append.hard_state, append.must_sync), (Some(stored), true));
    assert!(member.outbox.is_empty(), "not before it is on disk");
    // A crash now loses both, and the vote was not sent.
    let before = Member::new(basic_config(2), member.node.storage().clone());
    assert_eq!((before.term(), before.hard_state().vote), (1, None));
    // A crash after the append keeps both.
    member.append(append);
    assert_eq!(member.outbox.len(), 1);
    let mut after = Member::new(basic_config(2), member.node.storage().clone());
    assert_eq!(after.hard_state(), stored);
    after.node.step(ask(1)).unwrap();
    after.stabilize();
    assert_eq!(after.outbox.pop().unwrap().body, Body::VoteResp { reject: true, committed: None });
}

/// openraft #1500: delayed heartbeats, with a commit index below or above the member's own, are not
/// taken for a lost log.
#[test]
fn openraft_1500_late_heartbeats_are_not_taken_for_a_lost_log() {
    let mut member = Member::new(basic_config(2), log_with_terms(&[1, 1, 1]));
    member.node.step(message(1, 2, 1, append((1, 3), &[1], 4))).unwrap();
    member.stabilize();
    for commit in [0, 4, 2] {
        let heartbeat = Body::Heartbeat { commit: LogIndex(commit), context: None };
        member.node.step(message(1, 2, 1, heartbeat)).unwrap();
        assert_eq!((member.commit(), member.node.fatal()), (4, None));
    }
    // From an earlier leader, with a commit index beyond the log.
    let heartbeat = Body::Heartbeat { commit: LogIndex(99), context: None };
    member.node.step(message(3, 2, 2, append((1, 4), &[], 4))).unwrap();
    member.node.step(message(1, 2, 1, heartbeat)).unwrap();
    assert_eq!((member.commit(), member.node.fatal()), (4, None));
}

/// etcd #20418, raft #397: a read is retried with the same context after a pause in which another
/// member was leader. Responses to the first attempt are still in flight.
#[test]
fn etcd_20418_old_heartbeat_responses_do_not_confirm_a_retried_read() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    cluster.get(1).node.read_index(b"same".to_vec()).unwrap();
    let asked = cluster.collect();
    cluster.send(asked);
    let echoes = cluster.collect();
    assert!(echoes.iter().any(|m| matches!(m.body, Body::HeartbeatResp { context: Some(_) })));
    // Member 1 is paused. Another member becomes leader and commits an entry.
    cluster.isolate(1);
    (2..=3).for_each(|n| cluster.get(n).node.forget_leader());
    cluster.elect(2);
    cluster.propose(2, "a");
    // Member 1 continues, and retries the read before any message arrives.
    cluster.get(1).node.read_index(b"same".to_vec()).unwrap();
    cluster.send(echoes);
    cluster.collect();
    // The first attempt may be answered: it started before "a" was acknowledged.
    let answers: Vec<_> = cluster.get(1).read_states.iter().map(|state| state.index.0).collect();
    assert_eq!(answers, [1]);
    cluster.heal();
    cluster.tick(3);
    assert_eq!(cluster.role(1), StateRole::Follower);
    assert_eq!(cluster.get(1).read_states.len(), 1);
}

/// etcd #15247, #12528: a leader that was paused, or whose disk was, still considers itself the
/// leader. It confirms no reads, and steps down at the first message from another member, or after
/// an election timeout.
#[test]
fn etcd_15247_a_paused_leader_confirms_no_reads_and_steps_down() {
    let stopped = |cluster: &mut Cluster| {
        cluster.elect(1);
        cluster.isolate(1);
        (2..=3).for_each(|n| cluster.get(n).node.forget_leader());
        cluster.elect(2);
        cluster.propose(2, "a");
        cluster.get(1).soft_states.clear();
        cluster.get(1).node.read_index(b"r".to_vec()).unwrap();
        cluster.get(1).node.propose(b"lost".to_vec()).unwrap();
        cluster.deliver();
        let member = cluster.get(1);
        assert!(member.read_states.is_empty() && member.payloads().is_empty());
    };
    // A response from any member suffices.
    let mut cluster = Cluster::new(3, etcd_config);
    stopped(&mut cluster);
    cluster.heal();
    cluster.get(1).node.tick();
    cluster.deliver();
    let told = cluster.get(1).soft_states.first().map(|state| state.role);
    assert_eq!(told, Some(StateRole::Follower));
    cluster.tick(2);
    assert_eq!(cluster.get(1).payloads(), [b"a"]);
    assert!(cluster.get(1).read_states.is_empty());
    // Without any message it takes up to two timeouts, since the members may have responded just
    // before.
    let mut cluster = Cluster::new(3, etcd_config);
    stopped(&mut cluster);
    for _ in 0..20 {
        cluster.get(1).node.tick();
    }
    assert_eq!(cluster.role(1), StateRole::Follower);
}

/// etcd #8243, openraft #1796: with pre-vote, members learn a later term from rejections. This must
/// work for members and leaders that missed an election.
#[test]
fn etcd_8243_a_refused_pre_vote_carries_the_later_term() {
    let member = |n, term| {
        let mut disk = log_with_terms(&[1]);
        disk.set_hard_state(HardState { term: Term(term), vote: None, commit: LogIndex(1) });
        Member::new(etcd_config(n), disk)
    };
    // The member has all entries and an old term.
    let mut cluster = Cluster::from_members(vec![member(1, 1), member(2, 7), member(3, 7)]);
    cluster.campaign(1);
    assert_eq!((cluster.get(1).term(), cluster.role(1)), (7, StateRole::Follower));
    cluster.elect(1);
    assert_eq!(cluster.terms(), [8, 8, 8]);
    // A leader in term 1 and another member in term 7.
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    let disk = cluster.get(3).node.storage().clone();
    let mut ahead = Member::new(etcd_config(3), disk);
    ahead.node.step(message(2, 3, 7, append((1, 1), &[], 1))).unwrap();
    ahead.stabilize();
    ahead.outbox.clear();
    *cluster.get(3) = ahead;
    cluster.tick(1);
    assert!(cluster.get(1).term() >= 7, "{:?}", cluster.terms());
    cluster.tick(60);
    let leaders = cluster.roles().iter().filter(|role| **role == StateRole::Leader).count();
    assert_eq!(leaders, 1);
}

/// raft e419ba5: the byte counters of messages in flight and of uncommitted entries return to zero
/// after acknowledgements, rejections, lost connections, snapshots and changes of the leader.
#[test]
fn raft_e419ba5_byte_counters_return_to_zero() {
    let config = |n| Config {
        max_size_per_msg: NonZeroU64::new(64),
        max_inflight_bytes: NonZeroU64::new(200),
        max_inflight_msgs: 5,
        max_uncommitted_size: NonZeroU64::new(300),
        ..etcd_config(n)
    };
    let mut cluster = Cluster::new(3, config);
    let mut number = 0u64;
    for round in 0..40 {
        let leader = 1 + round % 3;
        for n in 1..=3 {
            cluster.get(n).node.forget_leader();
        }
        cluster.campaign(leader);
        cluster.tick(1);
        if cluster.role(leader) != StateRole::Leader {
            continue;
        }
        let other = 1 + (leader + round) % 3;
        let silent = if other == leader { 1 + leader % 3 } else { other };
        match round % 4 {
            0 => cluster.isolate(silent),
            1 => cluster.cut(silent, leader),
            2 => cluster.get(leader).node.report_unreachable(id(silent)),
            _ => {}
        }
        for _ in 0..12 {
            number += 1;
            let payload = vec![number as u8; (number % 50) as usize];
            let _ = cluster.get(leader).node.propose(payload);
            if number.is_multiple_of(3) {
                cluster.deliver();
            }
        }
        cluster.deliver();
        if round % 5 == 4 {
            let applied = cluster.get(leader).applied_index();
            let disk = cluster.get(leader).node.storage_mut();
            disk.create_snapshot(applied, voters(&[1, 2, 3]), Vec::new()).unwrap();
            disk.compact(applied).unwrap();
        }
        cluster.heal();
        cluster.tick(4);
        for (peer, progress) in cluster.get(leader).node.status().progress {
            let (messages, bytes) = (progress.inflight_messages(), progress.inflight_bytes());
            assert_eq!((messages, bytes), (0, 0), "round {round}: {peer} {progress}");
        }
        // A proposal above the limit is accepted only if the counter is zero.
        let large = cluster.get(leader).node.propose(vec![0; 301]);
        assert_eq!(large, Ok(()), "round {round}");
        cluster.deliver();
    }
    assert!(cluster.get(1).payloads().len() > 300);
}

/// Returns all logs of up to four entries with terms up to three.
fn logs() -> Vec<Vec<u64>> {
    let mut all = vec![Vec::new()];
    for length in 0..4 {
        for log in all.clone().into_iter().filter(|log| log.len() == length) {
            for term in log.last().copied().unwrap_or(1)..=3 {
                all.push([log.clone(), vec![term]].concat());
            }
        }
    }
    all
}

/// Returns whether two members can have these logs: where an entry matches, all earlier ones match,
/// too.
fn are_consistent(ours: &[u64], theirs: &[u64]) -> bool {
    let common = ours.iter().zip(theirs).take_while(|(a, b)| a == b).count();
    ours.iter().zip(theirs).skip(common).all(|(a, b)| a != b)
}

/// yugabyte #32876, paper figure 7: the leader repairs any diverging log with one probe per
/// conflicting term, not per entry, even if messages are duplicated.
#[test]
fn yugabyte_32876_any_diverging_log_is_repaired() {
    for ours in logs() {
        for theirs in logs().into_iter().filter(|theirs| are_consistent(&ours, theirs)) {
            for twice in [false, true] {
                let context = format!("{ours:?} {theirs:?} {twice}");
                let member = |n, terms: &[u64]| Member::new(basic_config(n), log_with_terms(terms));
                let mut cluster = Cluster::from_members(vec![member(1, &ours), member(2, &ours)]);
                cluster.add(member(3, &theirs));
                cluster.get(1).node.step(message(2, 1, 3, Body::TimeoutNow)).unwrap();
                cluster.cut(1, 3);
                cluster.cut(3, 1);
                cluster.deliver();
                assert_eq!(cluster.role(1), StateRole::Leader, "{context}");
                cluster.heal();
                let mut probes = 0;
                // One heartbeat detects the missing entries.
                cluster.get(1).node.tick();
                loop {
                    let messages = cluster.collect();
                    if messages.is_empty() {
                        break;
                    }
                    probes += messages
                        .iter()
                        .filter(|m| m.to == id(3) && matches!(m.body, Body::Append { .. }))
                        .count();
                    if twice {
                        cluster.send(messages.clone());
                    }
                    cluster.send(messages);
                }
                let log = |cluster: &mut Cluster, n| -> Vec<EntryId> {
                    cluster.get(n).node.storage().iter().map(|entry| entry.id).collect()
                };
                assert_eq!(log(&mut cluster, 1), log(&mut cluster, 3), "{context}");
                assert_eq!(cluster.commits()[2], ours.len() as u64 + 1, "{context}");
                let wrong = theirs.chunk_by(|a, b| a == b).count();
                let most = (wrong + 3) * if twice { 2 } else { 1 };
                assert!(probes <= most, "{context}: {probes} probes");
            }
        }
    }
}

/// raft-rs #489: a new leader can append its first entry with any number of uncommitted entries and
/// any limits.
#[test]
fn raft_rs_489_size_limits_do_not_block_a_new_leader() {
    let config = Config {
        max_size_per_msg: NonZeroU64::new(1),
        max_inflight_bytes: NonZeroU64::new(1),
        max_inflight_msgs: 1,
        max_uncommitted_size: NonZeroU64::new(1),
        max_committed_size_per_ready: NonZeroU64::new(1),
        ..basic_config(1)
    };
    let mut disk = log_with_terms(&[]);
    let large = |index| pintle_raft::Entry {
        id: EntryId::new(1, index),
        body: EntryBody::Normal(vec![7; 1000]),
    };
    disk.append((1..=20).map(large)).unwrap();
    let small = |n| Config { id: id(n), ..config.clone() };
    let mut cluster = Cluster::from_members(vec![
        Member::new(small(1), disk.clone()),
        Member::new(small(2), log_with_terms(&[])),
        Member::new(small(3), disk),
    ]);
    for leader in [1, 3, 1] {
        cluster.elect(leader);
        cluster.tick(3);
        let last = cluster.get(leader).node.status().last_index;
        assert_eq!(cluster.commits(), [last.0; 3]);
    }
    assert_eq!(cluster.get(2).payloads().len(), 20);
}

/// etcd #10219, #5664: the hard state that is stored with a snapshot contains the snapshot's commit
/// index. A commit index beyond the log is detected at the start.
#[test]
fn etcd_10219_a_snapshot_is_stored_with_its_commit_index() {
    let mut member = Member::new(basic_config(3), MemStorage::new());
    let meta = SnapshotMeta { id: EntryId::new(2, 9), conf_state: voters(&[1, 2, 3]) };
    let snapshot = Box::new(Snapshot { meta, data: Vec::new() });
    member.node.step(message(1, 3, 4, Body::Snapshot { snapshot })).unwrap();
    let append = member.ready().0.unwrap();
    let stored = HardState { term: Term(4), vote: None, commit: LogIndex(9) };
    assert_eq!((append.hard_state, append.must_sync), (Some(stored), true));
    assert!(member.outbox.is_empty(), "it is acknowledged when it is stored");
    member.append(append);
    assert_eq!(member.outbox.len(), 1);
    // The reverse: a commit index without the snapshot that it belongs to.
    let mut disk = storage(voters(&[1, 2, 3]));
    disk.set_hard_state(stored);
    assert!(pintle_raft::RawNode::<Payload, _>::new(basic_config(3), disk).is_err());
}
