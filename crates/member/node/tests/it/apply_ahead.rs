//! A follower serves what a quorum has synced, while its own sync does not return.

use pintle_env::SimDisk;
use pintle_node::{Bootstrap, Member, Options};
use pintle_proto::etcdserverpb::{AlarmRequest, InternalRaftRequest, PutRequest};
use pintle_state::{MemberChange, MemberId};

use super::cluster::{TestCluster, url};

/// Returns a cluster with its leader, and a follower whose next sync does not return.
fn stalled_follower() -> (TestCluster, usize, usize) {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    run_for(&mut cluster, 1000);
    let leader = cluster.leader().expect("there is a leader");
    let follower = (leader + 1) % 3;
    cluster.member(follower).sync_inline(false);
    cluster.members[follower].is_stalled = true;
    (cluster, leader, follower)
}

fn run_for(cluster: &mut TestCluster, millis: u32) {
    (0..millis / 10).for_each(|_| cluster.step());
}

fn put_megabyte(cluster: &mut TestCluster, member: usize) {
    let value = vec![0; 1_000_000].into();
    let put = Some(PutRequest { key: "k".into(), value, ..Default::default() });
    cluster.member(member).propose(InternalRaftRequest { put, ..Default::default() });
    run_for(cluster, 50);
}

/// Ends the stall, and checks that these requests are answered only then.
fn assert_answered_after_sync(cluster: &mut TestCluster, follower: usize, ids: &[u64]) {
    run_for(cluster, 200);
    ids.iter().for_each(|id| assert_eq!(cluster.outcomes.get(id), None));
    cluster.members[follower].is_stalled = false;
    cluster.run_until("the answers", |it| ids.iter().all(|id| it.outcomes.contains_key(id)));
}

#[test]
fn reads_and_writes_are_answered_until_the_sync_counts_as_stalled() {
    let (mut cluster, _, follower) = stalled_follower();
    for revision in 2..20 {
        let (put, read) = (cluster.put(follower, "k"), cluster.member(follower).read());
        run_for(&mut cluster, 100);
        assert_eq!((&cluster.outcomes[&put], cluster.reads[&read]), (&Ok(revision), true));
    }
    run_for(&mut cluster, 300);
    let read = cluster.member(follower).read();
    run_for(&mut cluster, 200);
    assert_eq!(cluster.reads.get(&read), None);
    let put = cluster.put(follower, "k");
    assert_answered_after_sync(&mut cluster, follower, &[put]);
}

#[test]
fn a_stall_lasts_until_a_sync_is_short_which_an_idle_member_makes_by_itself() {
    let (mut cluster, leader, follower) = stalled_follower();
    let serves_ahead = |cluster: &mut TestCluster| {
        let put = cluster.put(follower, "k");
        run_for(cluster, 200);
        cluster.outcomes.contains_key(&put)
    };
    let end_sync = |cluster: &mut TestCluster| assert!(cluster.member(follower).sync());
    cluster.put(leader, "k");
    for _ in 0..3 {
        run_for(&mut cluster, 3000);
        end_sync(&mut cluster);
        assert!(!serves_ahead(&mut cluster));
    }
    run_for(&mut cluster, 3000);
    end_sync(&mut cluster);
    run_for(&mut cluster, 1000);
    end_sync(&mut cluster);
    assert!(serves_ahead(&mut cluster));
}

#[test]
fn at_most_eight_mebibytes_are_applied_ahead() {
    let (mut cluster, leader, follower) = stalled_follower();
    for _ in 0..12 {
        put_megabyte(&mut cluster, leader);
    }
    assert_eq!([leader, follower].map(|at| cluster.revisions()[at]), [13, 9]);
}

#[test]
fn the_requests_of_health_checks_wait_for_the_sync_and_hold_up_no_others() {
    let (mut cluster, _, follower) = stalled_follower();
    let alarms = InternalRaftRequest { alarm: Some(AlarmRequest::default()), ..Default::default() };
    let ids = [alarms, pintle_node::no_op_request()].map(|it| cluster.member(follower).propose(it));
    let put = cluster.put(follower, "k");
    cluster.run_until("the put", |it| it.outcomes.contains_key(&put));
    assert_answered_after_sync(&mut cluster, follower, &ids);
}

#[test]
fn a_change_of_the_members_is_not_applied_ahead() {
    let (mut cluster, _, follower) = stalled_follower();
    let change = cluster.member(follower).change_members(&MemberChange::Remove(MemberId(7)));
    assert_answered_after_sync(&mut cluster, follower, &[change]);
}

#[test]
fn a_joining_learner_that_will_serve_applies_nothing_ahead_of_its_sync() {
    let mut cluster = TestCluster::new(3);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let leader = cluster.leader().expect("there is a leader");
    // These puts need several messages, and only the first one has a change of the members.
    (0..3).for_each(|_| put_megabyte(&mut cluster, leader));
    let (id, peer_urls) = (MemberId(7), vec![url(3)]);
    let learner = Member { id, peer_urls, is_learner: true, ..Member::default() };
    let added = cluster.member(leader).change_members(&MemberChange::Add(learner));
    cluster.run_until("the addition", |it| it.outcomes.contains_key(&added));

    let cluster_id = cluster.member(leader).cluster_id();
    let members = cluster.member(leader).views().members.list();
    let options = Options {
        name: "m3".to_owned(),
        bootstrap: Some(Bootstrap::Join { cluster_id, member_id: id.0, members }),
        learner_serves_clients: true,
        ..cluster.members[leader].options.clone()
    };
    cluster.add(SimDisk::new(3), options);
    cluster.member(3).sync_inline(false);
    for step in 0..100 {
        cluster.members[3].is_stalled = step % 5 != 0;
        cluster.step();
        assert!(!cluster.member(3).is_ahead_of_log());
    }
    assert_eq!(cluster.revisions(), [4; 4]);
    assert_eq!(cluster.member(3).raft().first_index.0, 1, "the learner has got no snapshot");
}

#[test]
fn the_db_file_waits_for_the_log() {
    let (mut cluster, leader, follower) = stalled_follower();
    let commits = |cluster: &mut TestCluster| cluster.member(follower).views().backend.commits();
    let before = commits(&mut cluster);
    (0..30).for_each(|_| _ = cluster.put(leader, "k"));
    run_for(&mut cluster, 1500);
    assert_eq!((cluster.revisions()[follower], commits(&mut cluster)), (31, before));
    cluster.members[follower].is_stalled = false;
    run_for(&mut cluster, 50);
    assert!(commits(&mut cluster) > before);
}

#[test]
fn a_member_that_is_ahead_starts_after_a_power_failure_at_any_point_of_its_stop() {
    for changes in 0.. {
        let (mut cluster, leader, follower) = stalled_follower();
        for _ in 0..3 {
            cluster.put(leader, "k");
            run_for(&mut cluster, 50);
        }
        assert!(cluster.member(follower).is_ahead_of_log());
        cluster.members[follower].disk.crash_after(changes);
        let is_closed = cluster.member(follower).close().is_ok();
        cluster.kill(follower);
        cluster.members[follower].disk = cluster.members[follower].disk.crash();
        cluster.start(follower);
        if is_closed {
            return assert_eq!(cluster.revisions()[follower], 4);
        }
        cluster.run_until("the same revision", TestCluster::has_same_revision);
    }
}

#[test]
fn entries_that_only_wait_for_the_sync_are_no_overload() {
    let (mut cluster, leader, follower) = stalled_follower();
    cluster.put(leader, "first");
    run_for(&mut cluster, 2100);
    (0..6000).for_each(|_| _ = cluster.put(leader, "k"));
    run_for(&mut cluster, 200);
    let member = cluster.member(follower);
    assert_eq!(member.raft().hard_state.commit.0 - member.applied().index, 6000);
    let put = cluster.put(follower, "mine");
    assert_answered_after_sync(&mut cluster, follower, &[put]);
    assert_eq!(cluster.outcomes[&put], Ok(6003));
}
