//! Elections: paper 5.1, 5.2 and 5.4.1; thesis 9.6.

use crate::cluster::{Cluster, basic_config, entries, etcd_config, log_with_terms, message};
use crate::harness::{Member, id, storage, voters};
use pintle_raft::{Body, Config, EntryId, LogIndex, StateRole, Term};
use std::collections::BTreeSet;

fn follower() -> Member {
    Member::new(basic_config(1), storage(voters(&[1, 2, 3])))
}

fn candidate() -> Member {
    let mut member = follower();
    member.node.campaign().unwrap();
    member.stabilize();
    member.outbox.clear();
    member
}

fn leader() -> Member {
    let mut member = candidate();
    let vote = Body::VoteResp { reject: false, committed: None };
    member.node.step(message(2, 1, 1, vote)).unwrap();
    member.stabilize();
    member.outbox.clear();
    member
}

/// Paper 5.1: a server that sees a later term adopts it and becomes a follower.
#[test]
fn a_later_term_turns_every_role_into_a_follower() {
    for mut member in [follower(), candidate(), leader()] {
        let append =
            Body::Append { prev: EntryId::default(), entries: Vec::new(), commit: LogIndex::ZERO };
        member.node.step(message(2, 1, 7, append)).unwrap();
        let status = member.node.status();
        assert_eq!(status.soft_state.role, StateRole::Follower);
        assert_eq!((status.hard_state.term, status.soft_state.leader), (Term(7), Some(id(2))));
        assert_eq!(status.hard_state.vote, None);
    }
}

/// Paper 5.1: requests with an earlier term are rejected.
#[test]
fn messages_of_an_earlier_term_are_ignored() {
    for mut member in [follower(), candidate(), leader()] {
        let heartbeat = Body::Heartbeat { commit: LogIndex::ZERO, context: None };
        member.node.step(message(3, 1, 9, heartbeat)).unwrap();
        member.stabilize();
        let before = member.node.clone();
        for body in [
            Body::Append {
                prev: EntryId::default(),
                entries: entries(1, &[1]),
                commit: LogIndex(1),
            },
            Body::Heartbeat { commit: LogIndex(1), context: None },
            Body::Vote { last: EntryId::new(8, 99), transfer: false },
            Body::VoteResp { reject: false, committed: None },
            Body::AppendResp { index: LogIndex(5), reject: None },
            Body::TimeoutNow,
        ] {
            member.node.step(message(2, 1, 8, body)).unwrap();
        }
        assert_eq!(member.node, before);
    }
}

/// Paper 5.2: servers start as followers and stay followers while they receive messages from a
/// leader.
#[test]
fn a_follower_that_receives_heartbeats_does_not_campaign() {
    let mut member = follower();
    assert_eq!(member.node.status().soft_state.role, StateRole::Follower);
    for _ in 0..100 {
        for _ in 0..9 {
            member.node.tick();
        }
        let heartbeat = Body::Heartbeat { commit: LogIndex::ZERO, context: None };
        member.node.step(message(2, 1, 1, heartbeat)).unwrap();
        member.stabilize();
        assert_eq!(member.node.status().soft_state.role, StateRole::Follower);
    }
}

/// Paper 5.2: to start an election, a follower raises its term, votes for itself and requests the
/// votes of all others. It repeats this if the election times out.
#[test]
fn a_follower_campaigns_after_each_election_timeout() {
    let mut member = follower();
    for term in 1..=3 {
        for tick in 1.. {
            let timeout = member.node.randomized_election_timeout();
            member.node.tick();
            if tick == timeout {
                break;
            }
        }
        let status = member.node.status();
        assert_eq!(status.soft_state.role, StateRole::Candidate);
        assert_eq!((status.hard_state.term, status.hard_state.vote), (Term(term), Some(id(1))));
        member.stabilize();
        let asked = std::mem::take(&mut member.outbox);
        assert_eq!(asked.iter().map(|m| m.to).collect::<Vec<_>>(), [id(2), id(3)]);
        for message in asked {
            assert_eq!(message.term, Term(term));
            assert!(matches!(message.body, Body::Vote { transfer: false, .. }), "{message}");
        }
    }
}

/// Paper 5.2: a candidate wins with the votes of a majority.
#[test]
fn a_majority_of_votes_decides_an_election() {
    type Case = (u64, &'static [(u64, bool)], StateRole);
    let cases: &[Case] = &[
        (1, &[], StateRole::Leader),
        (3, &[(2, true), (3, true)], StateRole::Leader),
        (3, &[(2, true)], StateRole::Leader),
        (3, &[(2, false)], StateRole::Candidate),
        (3, &[(2, false), (3, false)], StateRole::Follower),
        (3, &[], StateRole::Candidate),
        (5, &[(2, true), (3, true), (4, false)], StateRole::Leader),
        (5, &[(2, true)], StateRole::Candidate),
        // A repeated vote counts once.
        (5, &[(2, true), (2, true)], StateRole::Candidate),
        (5, &[(2, false), (3, false), (4, false)], StateRole::Follower),
    ];
    for (size, votes, role) in cases {
        let all: Vec<u64> = (1..=*size).collect();
        let mut member = Member::new(basic_config(1), storage(voters(&all)));
        member.node.campaign().unwrap();
        member.stabilize();
        for (from, granted) in *votes {
            let body = Body::VoteResp { reject: !granted, committed: None };
            member.node.step(message(*from, 1, 1, body)).unwrap();
        }
        let status = member.node.status();
        assert_eq!(status.soft_state.role, *role, "{size} {votes:?}");
        assert_eq!(status.hard_state.term, Term(1));
    }
}

/// Paper 5.2: each server votes for at most one candidate per term, the first one that asks.
#[test]
fn a_vote_is_given_once_per_term() {
    for (voted, asks, granted) in
        [(None, 2, true), (None, 3, true), (Some(2), 2, true), (Some(2), 3, false)]
    {
        let mut member = follower();
        if let Some(voted) = voted {
            let body = Body::Vote { last: EntryId::default(), transfer: false };
            member.node.step(message(voted, 1, 1, body)).unwrap();
            member.stabilize();
            member.outbox.clear();
        }
        let body = Body::Vote { last: EntryId::default(), transfer: false };
        member.node.step(message(asks, 1, 1, body)).unwrap();
        member.stabilize();
        let answer = Body::VoteResp { reject: !granted, committed: None };
        assert_eq!(member.outbox, [message(1, asks, 1, answer)], "{voted:?} {asks}");
    }
}

/// A member that knows the leader of its term rejects vote requests in it, even if it has not
/// voted.
#[test]
fn rejects_votes_in_a_term_that_has_a_leader() {
    let mut member = follower();
    let heartbeat = Body::Heartbeat { commit: LogIndex::ZERO, context: None };
    member.node.step(message(2, 1, 1, heartbeat)).unwrap();
    let body = Body::Vote { last: EntryId::new(1, 9), transfer: false };
    member.node.step(message(3, 1, 1, body)).unwrap();
    member.stabilize();
    let answer = Body::VoteResp { reject: true, committed: None };
    assert_eq!(member.outbox.last(), Some(&message(1, 3, 1, answer)));
    assert_eq!(member.hard_state().vote, None);
}

/// Paper 5.2: a server that has voted waits a full election timeout before it campaigns itself.
#[test]
fn granting_a_vote_resets_the_election_timer() {
    let mut member = follower();
    let heartbeat = Body::Heartbeat { commit: LogIndex::ZERO, context: None };
    member.node.step(message(2, 1, 1, heartbeat)).unwrap();
    member.node.forget_leader();
    let timeout = member.node.randomized_election_timeout();
    for _ in 1..timeout {
        member.node.tick();
    }
    let body = Body::Vote { last: EntryId::default(), transfer: false };
    member.node.step(message(3, 1, 1, body)).unwrap();
    for tick in 1..=timeout {
        assert_eq!(member.node.status().soft_state.role, StateRole::Follower, "tick {tick}");
        member.node.tick();
    }
    assert_eq!(member.node.status().soft_state.role, StateRole::Candidate);
}

/// Paper 5.2: a candidate that receives a message from a leader of its own term becomes a follower.
#[test]
fn a_candidate_follows_the_leader_of_its_term() {
    for term in [1, 2] {
        let mut member = candidate();
        let append =
            Body::Append { prev: EntryId::default(), entries: Vec::new(), commit: LogIndex::ZERO };
        member.node.step(message(3, 1, term, append)).unwrap();
        let status = member.node.status();
        assert_eq!(status.soft_state.role, StateRole::Follower);
        assert_eq!((status.soft_state.leader, status.hard_state.term), (Some(id(3)), Term(term)));
    }
}

/// Paper 5.2: timeouts are chosen at random from a fixed interval, so that split votes are rare.
/// Each value occurs about equally often, and members with the same seed differ (etcd #10483).
#[test]
fn etcd_10483_election_timeouts_are_spread_over_the_interval() {
    let mut counts = [0u32; 10];
    let mut member = follower();
    for _ in 0..2000 {
        let timeout = member.node.randomized_election_timeout();
        counts[timeout as usize - 10] += 1;
        member.node.campaign().unwrap();
        member.stabilize();
        member.outbox.clear();
    }
    assert!(counts.iter().all(|count| (120..280).contains(count)), "{counts:?}");
    let timeout = |n| {
        let config = Config { seed: 42, ..basic_config(n) };
        let member = Member::new(config, storage(voters(&[1, 2, 3])));
        member.node.randomized_election_timeout()
    };
    let different: BTreeSet<u32> = (1..=20).map(timeout).collect();
    assert!(different.len() > 5, "{different:?}");
}

/// Paper 5.2: a leader sends periodic heartbeats.
#[test]
fn a_leader_sends_heartbeats_at_their_interval() {
    let mut member =
        Member::new(Config { heartbeat_tick: 3, ..basic_config(1) }, log_with_terms(&[]));
    member.node.campaign().unwrap();
    member.stabilize();
    let vote = Body::VoteResp { reject: false, committed: None };
    member.node.step(message(2, 1, 1, vote)).unwrap();
    member.stabilize();
    member.outbox.clear();
    for tick in 1..=9 {
        member.node.tick();
        member.stabilize();
        let sent = std::mem::take(&mut member.outbox);
        assert_eq!(sent.len(), if tick % 3 == 0 { 2 } else { 0 }, "tick {tick}");
        assert!(sent.iter().all(|m| matches!(m.body, Body::Heartbeat { .. })));
    }
}

/// Paper 5.4.1: a vote request contains the last log entry, and a voter with a more up-to-date log
/// rejects it.
#[test]
fn rejects_votes_for_a_shorter_log() {
    let cases: &[(&[u64], (u64, u64), bool)] = &[
        // Equal, longer, shorter.
        (&[1], (1, 1), true),
        (&[1], (1, 2), true),
        (&[1, 1], (1, 1), false),
        // A later last term is more up to date than a longer log.
        (&[1], (2, 1), true),
        (&[1, 1], (2, 1), true),
        (&[2], (1, 1), false),
        (&[2], (1, 2), false),
        (&[1, 2], (1, 9), false),
    ];
    for (terms, (term, index), granted) in cases {
        let mut member = Member::new(basic_config(1), log_with_terms(terms));
        let body = Body::Vote { last: EntryId::new(*term, *index), transfer: false };
        member.node.step(message(2, 1, 3, body)).unwrap();
        member.stabilize();
        let answer = Body::VoteResp { reject: !granted, committed: None };
        assert_eq!(member.outbox, [message(1, 2, 3, answer)], "{terms:?} {term}/{index}");
    }
    let mut member = Member::new(basic_config(1), log_with_terms(&[1, 2, 2]));
    member.node.campaign().unwrap();
    member.stabilize();
    let Body::Vote { last, .. } = member.outbox[0].body else { panic!("{:?}", member.outbox) };
    assert_eq!(last, EntryId::new(2, 3));
}

/// Paper 5.4.1, thesis 3.6.1: an elected leader has all committed entries.
#[test]
fn a_member_without_all_committed_entries_is_not_elected() {
    let mut cluster = Cluster::new(3, basic_config);
    cluster.elect(1);
    cluster.isolate(3);
    cluster.propose(1, "a");
    cluster.heal();
    cluster.campaign(3);
    assert_eq!(cluster.role(3), StateRole::Follower);
    cluster.campaign(2);
    assert_eq!(cluster.role(2), StateRole::Leader);
}

/// Thesis 9.6: an isolated member does not raise its term, however long it is isolated.
#[test]
fn with_pre_vote_an_isolated_member_does_not_disturb_the_leader() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    cluster.isolate(3);
    cluster.tick(200);
    assert_eq!(cluster.terms(), [1, 1, 1]);
    assert_eq!(cluster.role(3), StateRole::PreCandidate);
    cluster.heal();
    cluster.tick(30);
    assert_eq!(cluster.terms(), [1, 1, 1]);
    assert_eq!(cluster.leader_of(3), Some(1));
}

/// Thesis 9.6: a successful pre-vote is followed by an election, and the term rises once.
#[test]
fn a_pre_vote_that_is_won_leads_to_an_election() {
    let mut cluster = Cluster::new(3, |n| Config { pre_vote: true, ..basic_config(n) });
    cluster.get(1).node.campaign().unwrap();
    assert_eq!((cluster.role(1), cluster.terms()), (StateRole::PreCandidate, vec![0, 0, 0]));
    cluster.deliver();
    assert_eq!((cluster.role(1), cluster.terms()), (StateRole::Leader, vec![1, 1, 1]));
}

/// Thesis 9.6: a pre-vote is granted to every member that could win, and changes neither term, vote
/// nor election timer (hashicorp #606, CCF #8094).
#[test]
fn granting_a_pre_vote_changes_no_state() {
    let mut member = Member::new(etcd_config(1), log_with_terms(&[]));
    for _ in 0..5 {
        member.node.tick();
    }
    let before = member.node.clone();
    for from in [2, 3] {
        let body = Body::PreVote { last: EntryId::default() };
        member.node.step(message(from, 1, 1, body)).unwrap();
        member.stabilize();
        let answer = Body::PreVoteResp { reject: false, committed: None };
        assert_eq!(member.outbox.pop(), Some(message(1, from, 1, answer)));
    }
    assert_eq!(member.node.status().hard_state, before.status().hard_state);
    // Both still reach the election timeout at the same tick.
    let (mut one, mut other) = (member.node.clone(), before);
    while one.status().soft_state.role == StateRole::Follower {
        one.tick();
        other.tick();
        assert_eq!(one.status().soft_state, other.status().soft_state);
    }
}

/// Thesis 6.4.1 and 4.2.3: with check-quorum, a server that receives heartbeats does not vote.
#[test]
fn check_quorum_protects_the_leader_from_members_without_heartbeats() {
    let mut cluster = Cluster::new(3, |n| Config { check_quorum: true, ..basic_config(n) });
    cluster.elect(1);
    cluster.cut(1, 3);
    for _ in 0..60 {
        cluster.get(3).node.tick();
        cluster.get(1).node.tick();
        cluster.deliver();
    }
    // Node 3 campaigns in ever later terms and is ignored.
    assert_eq!(
        (cluster.role(1), cluster.get(1).term(), cluster.get(2).term()),
        (StateRole::Leader, 1, 1)
    );
    assert!(cluster.get(3).term() > 1);
    // When it receives a heartbeat again, its response raises the leader's term. Otherwise it could
    // never rejoin.
    cluster.heal();
    cluster.tick(40);
    let terms = cluster.terms();
    assert!(terms.iter().all(|term| *term == terms[0]), "{terms:?}");
    assert_eq!(cluster.roles().iter().filter(|role| **role == StateRole::Leader).count(), 1);
}

/// Thesis 6.2: a leader without responses from a majority steps down.
#[test]
fn a_leader_without_a_quorum_steps_down() {
    let mut cluster = Cluster::new(5, etcd_config);
    cluster.elect(1);
    cluster.isolate(4);
    cluster.isolate(5);
    cluster.tick(50);
    assert_eq!(cluster.role(1), StateRole::Leader, "three of five are enough");
    cluster.isolate(3);
    cluster.tick(25);
    assert_ne!(cluster.role(1), StateRole::Leader);
    cluster.heal();
    cluster.tick(60);
    assert_eq!(cluster.roles().iter().filter(|role| **role == StateRole::Leader).count(), 1);
}

/// `forget_leader` only allows pre-votes. It changes neither term nor vote.
#[test]
fn a_follower_that_forgot_its_leader_grants_a_pre_vote_at_once() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    cluster.isolate(1);
    cluster.campaign(2);
    assert_ne!(cluster.role(2), StateRole::Leader, "member 3 protects the leader");
    cluster.get(3).node.forget_leader();
    cluster.get(2).node.forget_leader();
    assert_eq!(cluster.terms(), [1, 1, 1]);
    cluster.elect(2);
    assert_eq!(cluster.terms(), [1, 2, 2]);
}
