//! Checks the guarantee of `raft_loop/batch.rs`.

use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use pintle_env::{Clock as _, RealClock};
use pintle_proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use pintle_raft::NodeId;

use super::cluster::Cluster;
use crate::raft_loop::batch::{BUSY_TIME, MAX_DELAY, SLOW_COMMIT};
use crate::raft_loop::queue::{Command, Input, Proposal};
use crate::{Node, Options};

const LEADER: usize = 0;
const FOLLOWER: usize = 1;
const BUSY: u64 = Options::BUSY_ENTRIES;

fn idle_cluster() -> Cluster {
    let mut cluster = Cluster::new(1);
    cluster.make_leader(LEADER);
    cluster.settle();
    cluster
}

fn put_request() -> InternalRaftRequest {
    let put = Some(PutRequest { key: "k".into(), ..Default::default() });
    InternalRaftRequest { put, ..Default::default() }
}

/// Runs a step of a member with new puts. Returns by how many entries its log has grown.
fn put(cluster: &Cluster, number: usize, count: u64) -> u64 {
    let Node { context, driver } = &cluster.members[number].node;
    let before = driver.raft_loop().status().last_index.0;
    for _ in 0..count {
        let proposal =
            Proposal::new(context.request_ids.next(), &mut put_request().into(), || None).unwrap();
        assert!(driver.queue.push_proposal(proposal, usize::MAX));
    }
    driver.step_or_wake();
    driver.raft_loop().status().last_index.0 - before
}

fn count_puts(cluster: &Cluster) -> [u64; 3] {
    cluster.members.each_ref().map(|member| member.store().current_revision().unsigned_abs() - 1)
}

#[test]
fn puts_are_delayed_only_under_load_and_until_the_next_commit() {
    let cluster = idle_cluster();
    for _ in 0..BUSY {
        assert_eq!(put(&cluster, LEADER, 1), 1);
    }
    assert_eq!(put(&cluster, LEADER, 1), 0);
    assert_eq!(put(&cluster, FOLLOWER, 1), 0);
    // No time passes.
    while cluster.deliver() {}
    assert_eq!(count_puts(&cluster), [BUSY + 2; 3]);
    // A put without others before it never waits.
    assert_eq!([(); 2].map(|()| put(&cluster, LEADER, 1)), [1, 0]);
    while cluster.deliver() {}
    cluster.clock.advance(BUSY_TIME);
    assert_eq!([(); 2].map(|()| put(&cluster, LEADER, 1)), [1, 1]);
}

#[test]
fn members_that_are_far_apart_delay_nothing() {
    let cluster = idle_cluster();
    put(&cluster, LEADER, 1);
    cluster.clock.advance(SLOW_COMMIT);
    while cluster.deliver() {}
    assert_eq!([BUSY, 1].map(|count| put(&cluster, LEADER, count)), [BUSY, 1]);
}

#[test]
fn without_a_commit_the_delay_ends_in_time() {
    let cluster = idle_cluster();
    let Node { context, driver } = &cluster.members[LEADER].node;
    let idle_wake_at = driver.step_on_raft_thread(&mut Input::default());
    context.raft_thread.set(std::thread::current()).unwrap();
    // Takes the token of an earlier `unpark`, if there is one.
    std::thread::park_timeout(Duration::ZERO);
    assert_eq!(put(&cluster, LEADER, BUSY), BUSY);
    let (clock, limit) = (RealClock::new(), Duration::from_secs(60));
    let parked = clock.now();
    std::thread::park_timeout(limit);
    assert!(clock.now() < parked + limit, "the raft thread must learn of the earlier time");
    assert_eq!(driver.raft_loop().wake_at(), cluster.clock.now() + MAX_DELAY);

    cluster.clock.advance(MAX_DELAY - Duration::from_micros(1));
    assert_eq!(put(&cluster, LEADER, 3), 0);
    cluster.clock.advance(Duration::from_micros(1));
    assert_eq!(put(&cluster, LEADER, 0), 3);

    // A member without a quorum and without new requests sleeps.
    cluster.clock.advance(MAX_DELAY);
    assert_eq!(driver.step_on_raft_thread(&mut Input::default()), idle_wake_at);
    assert!(!context.member_status.delays_proposals.is_set());
}

#[test]
fn a_busy_follower_forwards_its_puts_after_the_delay() {
    let cluster = idle_cluster();
    put(&cluster, LEADER, BUSY);
    cluster.deliver();
    cluster.lose_messages();
    let forwards = |count| {
        put(&cluster, FOLLOWER, count);
        cluster.lose_messages() > 0
    };
    assert_eq!([forwards(1), forwards(1)], [true, false]);
    cluster.clock.advance(MAX_DELAY);
    assert!(forwards(0));
}

/// Such a request asks for no step of its own.
#[tokio::test]
async fn a_request_that_comes_during_a_delay_is_answered() {
    let cluster = idle_cluster();
    put(&cluster, LEADER, BUSY);
    let driver = &cluster.members[LEADER].node.driver;
    let mut request = pin!(driver.propose(put_request()));
    let mut poll = || request.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    assert!(poll().is_pending() && poll().is_pending());
    assert_eq!(driver.queue.len(), 1);
    while cluster.deliver() {}
    let Poll::Ready(Ok((_, revision))) = poll() else { panic!("the request has no answer") };
    assert_eq!(revision.unsigned_abs(), BUSY + 2);
}

/// The old leader may stop as soon as there is a new one, before it could forward them.
#[test]
fn delayed_puts_are_appended_before_the_leadership_is_transferred() {
    for asked in [LEADER, FOLLOWER] {
        let mut cluster = idle_cluster();
        assert_eq!(put(&cluster, LEADER, BUSY), BUSY);
        assert_eq!(put(&cluster, LEADER, 2), 0);
        cluster.lose_messages();
        let next = NodeId::new(cluster.members[FOLLOWER].node.member_id()).unwrap();
        let last_index = || cluster.members[LEADER].node.driver.raft_loop().status().last_index.0;
        let before = last_index();
        cluster.members[asked].node.driver.queue.push_command(Command::Transfer(next));
        put(&cluster, asked, 0);
        cluster.deliver();
        assert_eq!(last_index(), before + 2);
        cluster.settle();
        assert!(cluster.members[FOLLOWER].node.status().is_leader());
        assert_eq!(count_puts(&cluster), [BUSY + 2; 3]);
    }
}
