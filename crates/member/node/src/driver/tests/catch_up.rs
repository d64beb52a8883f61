//! Checks the guarantees of `raft_loop/catch_up.rs` and `raft_loop/publications.rs`, and that a
//! stalled member takes no snapshot.

use pintle_proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use pintle_proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use pintle_proto::raftpb;
use pintle_state::{MemberId, Version};
use tokio::runtime::Builder;
use tokio::sync::oneshot;

use super::cluster::{Cluster, TESTED};
use crate::raft_loop::AppliedRequest;
use crate::raft_loop::queue::Proposal;
use crate::wire::version_compat;
use crate::{Error, Node};

/// Queues a put at the tested member.
fn queue_put(cluster: &Cluster) -> oneshot::Receiver<Result<AppliedRequest, Error>> {
    let Node { context, driver } = &cluster.members[TESTED].node;
    let put = Some(PutRequest { key: "k".into(), ..Default::default() });
    let request = InternalRaftRequest { put, ..Default::default() };
    let mut proposal =
        Proposal::new(context.request_ids.next(), &mut request.into(), || None).unwrap();
    let (answer, result) = oneshot::channel();
    proposal.answer = Some(answer);
    assert!(driver.queue.push_proposal(proposal, usize::MAX));
    result
}

/// Queues a put at the tested member, brings that back into the cluster, and returns the result.
fn put_at_return(cluster: &mut Cluster) -> Result<(), Error> {
    let mut result = queue_put(cluster);
    (cluster.isolated, cluster.is_suspended) = (None, false);
    cluster.settle();
    result.try_recv().expect("the put is answered").map(drop)
}

/// Cuts the tested member off for several election timeouts, while the others make these puts.
fn miss_puts(leader: usize, is_suspended: bool, count: usize) -> Cluster {
    let mut cluster = Cluster::new(1);
    cluster.make_leader(leader);
    cluster.settle();
    (cluster.isolated, cluster.is_suspended) = (Some(TESTED), is_suspended);
    (0..100).for_each(|_| cluster.tick());
    (0..count).for_each(|_| _ = cluster.put());
    cluster
}

#[test]
fn a_write_at_a_member_that_returns_gets_its_result() {
    for leader in [TESTED, 1] {
        // With ten puts it needs a snapshot.
        for (is_suspended, puts) in [(false, 0), (false, 10), (true, 0), (true, 10)] {
            let result = put_at_return(&mut miss_puts(leader, is_suspended, puts));
            assert_eq!(result, Ok(()), "leader {leader}, suspended {is_suspended}, {puts} puts");
        }
    }
}

#[test]
fn a_write_at_a_follower_that_is_not_heard_stays_out_of_its_snapshot() {
    let mut cluster = Cluster::new(1);
    cluster.make_leader(1);
    cluster.settle();
    (cluster.isolated, cluster.delayed_proposals) = (Some(TESTED), Some(Default::default()));
    let mut early = queue_put(&cluster);
    (0..200).for_each(|_| cluster.tick());
    let mut late = queue_put(&cluster);
    (0..10).for_each(|_| _ = cluster.put());

    let delayed = cluster.delayed_proposals.take().unwrap().into_inner().unwrap();
    cluster.leader().peer_events().deliver(delayed).unwrap();
    cluster.tick();
    cluster.isolated = None;
    (0..2).for_each(|_| cluster.settle());
    // The first one was sent before the follower could know.
    assert_eq!(early.try_recv().unwrap().map(drop), Err(Error::Timeout));
    assert_eq!(late.try_recv().unwrap().map(drop), Ok(()));
}

#[test]
fn a_member_whose_log_is_stalled_refuses_a_snapshot() {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let mut cluster = Cluster::new(1);
    cluster.make_leader(1);
    cluster.leave_behind(TESTED);
    cluster.settle();
    let message = cluster.kept_snapshot.take().unwrap().0.encode();
    let node = cluster.members[TESTED].node.clone();
    let begin = || runtime.block_on(node.peer_events().begin_snapshot(message.clone())).map(drop);

    // A new term needs a sync, which only a tick of the cluster runs.
    node.peer_events().deliver([cluster.heartbeat_of_next_term()]).unwrap();
    assert!(matches!(begin(), Err(Error::Storage(_))));
    cluster.tick();
    assert_eq!(begin(), Ok(()));
}

/// Returns the result of a put between two snapshots, of which the first is refused or broken off.
fn put_between_snapshots(is_stalled: bool) -> Result<(), Error> {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let mut cluster = Cluster::new(1);
    cluster.make_leader(1);
    cluster.leave_behind(TESTED);
    cluster.settle();
    let message = cluster.kept_snapshot.take().unwrap().0.encode();
    let node = cluster.members[TESTED].node.clone();
    node.context.member_status.syncs_log.set(is_stalled);
    let transfer = runtime.block_on(node.peer_events().begin_snapshot(message));
    assert_eq!(transfer.is_err(), is_stalled);
    let mut result = queue_put(&cluster);
    (0..10).for_each(|_| _ = cluster.put());

    drop(transfer);
    cluster.report_snapshot(node.member_id(), false);
    (0..2).for_each(|_| cluster.settle());
    result.try_recv().expect("the put is answered").map(drop)
}

#[test]
fn a_write_during_a_transfer_that_fails_stays_out_of_the_next_snapshot() {
    assert_eq!([false, true].map(put_between_snapshots), [Ok(()), Ok(())]);
}

/// Gives the leader the first request of a starting etcd, which does not wait until it is current.
fn publish_as_etcd(cluster: &mut Cluster, minor_version: u64) {
    let member_id = cluster.members[TESTED].node.member_id();
    let member_attributes = Some(Attributes { name: "started".into(), client_urls: Vec::new() });
    let set = Box::new(ClusterMemberAttrSetRequest { member_id, member_attributes });
    let request = InternalRaftRequest { cluster_member_attr_set: Some(set), ..Default::default() };
    let data = version_compat::encode(&request, || Some(Version::new(3, minor_version))).unwrap();
    let leader = cluster.leader();
    let message = raftpb::Message {
        r#type: Some(raftpb::MessageType::MsgProp as i32),
        from: Some(member_id),
        to: Some(leader.member_id()),
        entries: vec![raftpb::Entry { data: Some(data), ..Default::default() }],
        ..Default::default()
    };
    leader.peer_events().deliver([message]).unwrap();
}

fn is_published(cluster: &Cluster, at: usize) -> bool {
    let id = MemberId(cluster.members[TESTED].node.member_id());
    let members = cluster.members[at].node.driver.views().members.list();
    members.iter().any(|member| member.id == id && member.name == "started")
}

/// Returns a cluster whose leader knows that the tested member has missed these puts.
fn miss_puts_noticed(count: usize) -> Cluster {
    let mut cluster = miss_puts(1, false, count);
    cluster.leader().peer_events().report_unreachable(cluster.members[TESTED].node.member_id());
    cluster
}

#[test]
fn the_first_request_of_a_starting_etcd_stays_out_of_its_snapshot() {
    for minor_version in [4, 7] {
        let mut cluster = miss_puts_noticed(10);
        publish_as_etcd(&mut cluster, minor_version);
        cluster.tick();
        (cluster.isolated, cluster.keeps_snapshot) = (None, true);
        cluster.settle();
        let (message, db) = cluster.kept_snapshot.take().unwrap();
        assert!(is_published(&cluster, 1), "the member has its name during the transfer");

        cluster.members[TESTED].install(&message, &db);
        assert!(!is_published(&cluster, TESTED), "3.{minor_version}");
        cluster.report_snapshot(message.to(), true);
        cluster.settle();
        assert!(is_published(&cluster, TESTED), "3.{minor_version}");
    }
}

#[test]
fn the_first_request_of_a_starting_etcd_outlasts_its_leader_but_not_its_timeout() {
    for (ticks, next_leader, is_expected) in [(1, 1, true), (1, 2, true), (200, 1, false)] {
        let mut cluster = miss_puts_noticed(1);
        publish_as_etcd(&mut cluster, 7);
        (0..ticks).for_each(|_| cluster.tick());
        // A forwarded request still names its first sender, so the isolation would drop it.
        cluster.delayed_proposals = Some(Default::default());
        cluster.make_leader(next_leader);
        let forwarded = cluster.delayed_proposals.take().unwrap().into_inner().unwrap();
        cluster.leader().peer_events().deliver(forwarded).unwrap();
        cluster.isolated = None;
        cluster.settle();
        assert_eq!(is_published(&cluster, 1), is_expected, "{ticks} ticks, leader {next_leader}");
    }
}
