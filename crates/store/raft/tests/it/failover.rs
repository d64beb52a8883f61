//! Tests of the failover after a lost connection to the leader: a failed leader is replaced
//! quickly, and a healthy one is not deposed. These tests check single rules; `flapping` simulates
//! whole clusters.

use crate::cluster::{Cluster, basic_config, etcd_config, log_with_terms, message};
use crate::harness::{Member, id};
use pintle_raft::{Body, CampaignError, Config, EntryId, LogIndex, ReadOnlyOption, StateRole};

fn heartbeat() -> Body<Vec<u8>> {
    Body::Heartbeat { commit: LogIndex::ZERO, context: None }
}

/// Creates a follower of member 1 in term 1.
fn follower(config: Config) -> Member {
    let mut member = Member::new(config, log_with_terms(&[]));
    member.node.step(message(1, 2, 1, heartbeat())).unwrap();
    member.stabilize();
    member.outbox.clear();
    member
}

/// Sends a pre-vote request of member 3. Returns whether it was granted, or `None` without a
/// response, because the member protects its leader.
fn request_pre_vote(member: &mut Member) -> Option<bool> {
    let ask = Body::PreVote { last: EntryId::default() };
    member.node.step(message(3, 2, 2, ask)).unwrap();
    member.stabilize();
    match member.outbox.pop().map(|answer| answer.body) {
        Some(Body::PreVoteResp { reject, .. }) => Some(!reject),
        None => None,
        other => panic!("no answer to a pre-vote: {other:?}"),
    }
}

#[test]
fn only_a_member_that_forgot_the_leader_grants_a_pre_vote() {
    let mut member = follower(etcd_config(2));
    assert_eq!(request_pre_vote(&mut member), None);
    member.node.forget_leader();
    assert_eq!(request_pre_vote(&mut member), Some(true));
    // One message from the leader restores it.
    member.node.step(message(1, 2, 1, heartbeat())).unwrap();
    member.stabilize();
    member.outbox.clear();
    assert_eq!(request_pre_vote(&mut member), None);
    assert_eq!((member.term(), member.hard_state().vote), (1, None));
}

#[test]
fn a_healthy_leader_rejects_pre_votes_and_keeps_its_term() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    for round in 0..50 {
        let n = 2 + round % 2;
        cluster.isolate(n);
        cluster.heal();
        cluster.cut(n, 1);
        cluster.cut(1, n);
        cluster.get(n).node.forget_leader();
        cluster.get(n).node.pre_campaign().unwrap();
        cluster.deliver();
        assert_eq!(
            (cluster.role(1), cluster.role(n)),
            (StateRole::Leader, StateRole::PreCandidate)
        );
        cluster.heal();
        cluster.tick(1);
        assert_eq!(cluster.leader_of(n), Some(1), "with the first heartbeat");
        assert_eq!(cluster.terms(), [1, 1, 1]);
    }
}

/// A campaign after a lost connection must not raise the term before a pre-vote succeeds.
#[test]
fn pre_campaign_runs_a_pre_vote_even_if_pre_vote_is_disabled() {
    let without = |n| Config { pre_vote: false, ..etcd_config(n) };
    let mut cluster = Cluster::new(3, without);
    cluster.elect(1);
    cluster.cut(1, 3);
    cluster.cut(3, 1);
    cluster.get(3).node.forget_leader();
    cluster.get(3).node.pre_campaign().unwrap();
    cluster.deliver();
    assert_eq!((cluster.role(3), cluster.terms()), (StateRole::PreCandidate, vec![1, 1, 1]));
    // It also works when the leader has failed.
    cluster.isolate(1);
    cluster.get(2).node.forget_leader();
    cluster.get(3).node.pre_campaign().unwrap();
    cluster.deliver();
    assert_eq!((cluster.role(3), cluster.terms()), (StateRole::Leader, vec![1, 2, 2]));
}

#[test]
fn remember_leader_restores_the_lease_before_the_next_heartbeat() {
    // As a follower and as a pre-candidate.
    for asking in [false, true] {
        let mut member = follower(etcd_config(2));
        for _ in 0..9 {
            member.node.tick();
        }
        member.node.forget_leader();
        if asking {
            member.node.pre_campaign().unwrap();
            member.stabilize();
            member.outbox.clear();
        }
        member.node.remember_leader(id(1));
        let soft_state = member.node.status().soft_state;
        assert_eq!((soft_state.role, soft_state.leader), (StateRole::Follower, Some(id(1))));
        assert_eq!(request_pre_vote(&mut member), None);
        // The leader is protected for one election timeout, as after any of its messages.
        for _ in 0..10 {
            assert_eq!(request_pre_vote(&mut member), None);
            member.node.tick();
        }
        assert_eq!(request_pre_vote(&mut member), Some(true));
    }
}

#[test]
fn remember_leader_needs_a_leader_forgotten_in_this_term() {
    // Another member.
    let mut member = follower(etcd_config(2));
    member.node.forget_leader();
    member.node.remember_leader(id(3));
    assert_eq!(member.node.status().soft_state.leader, None);
    // A second call of `forget_leader` has no effect.
    member.node.forget_leader();
    member.node.remember_leader(id(1));
    assert_eq!(member.node.status().soft_state.leader, Some(id(1)));
    // The election timer has expired, so `forget_leader` was not the reason. A connection does not
    // prove that the leader is alive.
    let mut member = follower(etcd_config(2));
    while member.node.status().soft_state.role == StateRole::Follower {
        member.node.tick();
    }
    let before = member.node.clone();
    member.node.remember_leader(id(1));
    assert_eq!(member.node, before);
    // A new term has started, by another member's vote request or by this member's campaign.
    let mut member = follower(etcd_config(2));
    member.node.forget_leader();
    let ask = Body::Vote { last: EntryId::default(), transfer: false };
    member.node.step(message(3, 2, 2, ask)).unwrap();
    member.node.remember_leader(id(1));
    assert_eq!(member.node.status().soft_state.leader, None);
    assert_eq!(member.hard_state().vote, Some(id(3)));
    let mut member = follower(basic_config(2));
    member.node.forget_leader();
    member.node.campaign().unwrap();
    let before = member.node.clone();
    member.node.remember_leader(id(1));
    assert_eq!(member.node, before);
}

/// Lease-based reads rely on followers that wait for the full election timeout.
#[test]
fn forget_leader_has_no_effect_with_lease_based_reads() {
    let mut member = follower(Config { read_only: ReadOnlyOption::LeaseBased, ..etcd_config(2) });
    member.node.forget_leader();
    assert_eq!(request_pre_vote(&mut member), None);
}

/// A pre-vote has the same conditions as a campaign.
#[test]
fn pre_campaign_is_refused_like_a_campaign() {
    let mut cluster = Cluster::new(3, etcd_config);
    cluster.elect(1);
    assert_eq!(cluster.get(1).node.pre_campaign(), Err(CampaignError::AlreadyLeader));
    let mut stranger = Member::new(etcd_config(9), log_with_terms(&[1]));
    assert_eq!(stranger.node.pre_campaign(), Err(CampaignError::NotPromotable));
}
