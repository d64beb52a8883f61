//! Tests of leases across changes of the leader.

use std::task::Poll;
use std::time::Duration;

use pintle_env::{Clock as _, Disk as _};

use pintle_proto::etcdserverpb::{
    InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest, LeaseGrantRequest,
    LeaseRevokeRequest,
};
use pintle_proto::membershippb::ClusterVersionSetRequest;
use pintle_state::LeaseId;

use crate::cluster::TestCluster;

const LEASE: LeaseId = LeaseId(7);
const STEP: Duration = Duration::from_millis(10);

/// Returns members with this cluster version and a lease.
fn cluster_with_lease(members: usize, version: &str, ttl: i64) -> TestCluster {
    let mut cluster = TestCluster::new(members);
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
    let set = ClusterVersionSetRequest { ver: version.to_owned() };
    propose(
        &mut cluster,
        InternalRaftRequest { cluster_version_set: Some(Box::new(set)), ..Default::default() },
    );
    let grant = LeaseGrantRequest { id: LEASE.0, ttl };
    propose(&mut cluster, InternalRaftRequest { lease_grant: Some(grant), ..Default::default() });
    cluster
}

fn propose(cluster: &mut TestCluster, request: InternalRaftRequest) {
    let leader = cluster.leader().expect("there is a leader");
    let id = cluster.member(leader).propose(request);
    cluster.run_until("a response", |cluster| cluster.outcomes.contains_key(&id));
    assert!(cluster.outcomes[&id].is_ok(), "{:?}", cluster.outcomes[&id]);
}

fn advance(cluster: &mut TestCluster, time: Duration) {
    for _ in 0..time.as_millis() / STEP.as_millis() {
        cluster.step();
    }
}

/// Returns the remaining TTL of the last checkpoint on each member, or 0.
fn stored_remaining_ttls(cluster: &TestCluster) -> Vec<i64> {
    let running = cluster.members.iter().filter_map(|member| member.stepped.as_ref());
    let leases = running.map(|stepped| stepped.views().leases.lease(LEASE));
    leases.map(|lease| lease.expect("the lease exists").remaining_ttl).collect()
}

/// Kills the leader, and returns the remaining TTL of the lease on the next one.
fn remaining_ttl_after_leader_change(cluster: &mut TestCluster) -> i64 {
    let old = cluster.leader().expect("there is a leader");
    cluster.kill(old);
    cluster.run_until("another leader", |cluster| cluster.leader().is_some());
    let new = cluster.leader().expect("there is a leader");
    let now = cluster.members[new].clock.now();
    let left = cluster.member(new).lease_left(now, LEASE).expect("the member leads");
    cluster.start(old);
    cluster.run_until("equal revisions", TestCluster::has_same_revision);
    left
}

/// Renews the lease at the leader. Returns the TTL, and the number of steps until the answer.
fn renew(cluster: &mut TestCluster) -> (Option<i64>, u32) {
    let leader = cluster.leader().expect("there is a leader");
    let mut renewal = cluster.member(leader).renew_lease(LEASE.0);
    for steps in 0..100 {
        if let Poll::Ready(ttl) = renewal.poll() {
            return (ttl.expect("the member leads"), steps);
        }
        cluster.step();
    }
    panic!("the renewal has no answer");
}

/// Restarts members with or without the feature gate `LeaseCheckpoint`.
fn restart_with_gate(cluster: &mut TestCluster, members: &[usize], enabled: bool) {
    for &number in members {
        cluster.kill(number);
        let gate = pintle_node::Feature { name: "LeaseCheckpoint", stage: "ALPHA", enabled };
        cluster.members[number].options.features = vec![gate];
        cluster.start(number);
    }
    cluster.run_until("a leader", |cluster| cluster.leader().is_some());
}

/// Restarts a single member, and returns the remaining TTL of the lease.
fn restart_single(cluster: &mut TestCluster, is_orderly: bool) -> Option<i64> {
    if is_orderly {
        cluster.member(0).close().expect("the disk works");
    }
    restart_with_gate(cluster, &[0], false);
    let now = cluster.members[0].clock.now();
    cluster.member(0).lease_left(now, LEASE)
}

#[test]
fn with_the_feature_gate_the_remaining_ttl_survives_leader_changes() {
    let mut cluster = cluster_with_lease(3, "3.7.0", 1000);
    restart_with_gate(&mut cluster, &[0, 1, 2], true);
    advance(&mut cluster, Duration::from_secs(301));
    // The leader has proposed a checkpoint five minutes after its election.
    assert_eq!(stored_remaining_ttls(&cluster), [701; 3]);
    // Each new leader adds an election timeout, in which no client could renew.
    let first = remaining_ttl_after_leader_change(&mut cluster);
    assert!((699..=702).contains(&first), "{first}");
    let second = remaining_ttl_after_leader_change(&mut cluster);
    assert!((699..=702).contains(&second), "{second}");
    // A renewal clears the checkpoint, so that the next leader starts from the full TTL.
    assert_eq!(renew(&mut cluster).0, Some(1000));
    assert_eq!(remaining_ttl_after_leader_change(&mut cluster), 1001);
}

#[test]
fn renewals_are_answered_at_once_and_write_no_entries() {
    let mut cluster = cluster_with_lease(3, "3.7.0", 400);
    let leader = cluster.leader().expect("there is a leader");
    let applied = cluster.member(leader).applied();
    for seconds in [1, 150, 390] {
        advance(&mut cluster, Duration::from_secs(seconds));
        assert_eq!(renew(&mut cluster), (Some(400), 0));
    }
    assert_eq!(cluster.member(leader).applied(), applied);
}

#[test]
fn a_leader_with_a_slow_disk_renews_a_lease_until_its_revoke_is_committed() {
    let mut cluster = cluster_with_lease(3, "3.7.0", 60);
    for member in &mut cluster.members {
        // Each sync counts as stalled, so that the revoke is not applied ahead of it.
        member.options.protections.disk_stall_timeout = Some(Duration::ZERO);
    }
    restart_with_gate(&mut cluster, &[0, 1, 2], false);
    advance(&mut cluster, Duration::from_secs(1));
    let leader = cluster.leader().expect("there is a leader");
    let lease_revoke = Some(LeaseRevokeRequest { id: LEASE.0 });
    cluster.member(leader).propose(InternalRaftRequest { lease_revoke, ..Default::default() });
    cluster.member(leader).sync_inline(false);
    cluster.members[leader].is_paused = true;
    for expected in [Poll::Ready(Ok(Some(60))), Poll::Pending] {
        let now = cluster.members[leader].clock.now();
        cluster.member(leader).step(now).expect("the step succeeds");
        assert!(cluster.member(leader).views().leases.lease(LEASE).is_some());
        assert_eq!(cluster.member(leader).renew_lease(LEASE.0).poll(), expected);
        advance(&mut cluster, STEP * 2);
    }
    cluster.members[leader].is_paused = false;
    assert_eq!(renew(&mut cluster).0, None);
}

#[test]
fn a_follower_without_the_feature_gate_clears_stored_checkpoints_for_good() {
    let mut cluster = cluster_with_lease(3, "3.7.0", 1000);
    restart_with_gate(&mut cluster, &[0, 1, 2], true);
    let checkpoints = vec![LeaseCheckpoint { id: LEASE.0, remaining_ttl: 4 }];
    let lease_checkpoint = Some(LeaseCheckpointRequest { checkpoints });
    propose(&mut cluster, InternalRaftRequest { lease_checkpoint, ..Default::default() });
    // A version whose members do not write new checkpoints to the db file.
    let cluster_version_set = Some(Box::new(ClusterVersionSetRequest { ver: "3.5.0".to_owned() }));
    propose(&mut cluster, InternalRaftRequest { cluster_version_set, ..Default::default() });
    advance(&mut cluster, Duration::from_secs(1));
    assert_eq!(stored_remaining_ttls(&cluster), [4; 3]);
    let leader = cluster.leader().expect("there is a leader");
    restart_with_gate(&mut cluster, &[(leader + 1) % 3], false);
    advance(&mut cluster, Duration::from_secs(1));
    assert_eq!((cluster.leader(), stored_remaining_ttls(&cluster)), (Some(leader), vec![0; 3]));
    restart_with_gate(&mut cluster, &[0, 1, 2], true);
    assert_eq!(stored_remaining_ttls(&cluster), [0; 3]);
}

#[test]
fn an_unrenewed_lease_expires_on_a_single_member_that_is_restarted_often() {
    for version in ["3.5.0", "3.7.0"] {
        let mut cluster = cluster_with_lease(1, version, 7);
        for left in [Some(8), Some(5), Some(2), None] {
            advance(&mut cluster, Duration::from_secs(3));
            assert_eq!(restart_single(&mut cluster, true), left);
        }
    }
}

#[test]
fn a_saved_remaining_time_does_not_undo_a_later_renewal() {
    let path = std::path::Path::new("/srv/data/member/pintle/unrenewed-leases");
    let hidden = path.with_file_name("hidden");
    let mut cluster = cluster_with_lease(1, "3.7.0", 60);
    restart_single(&mut cluster, true);
    advance(&mut cluster, Duration::from_secs(50));
    cluster.member(0).close().expect("the disk works");
    // The next run neither reads nor removes the file, like one of etcd.
    cluster.members[0].disk.rename(path, &hidden).expect("the file was written");
    restart_single(&mut cluster, false);
    assert_eq!(renew(&mut cluster).0, Some(60));
    cluster.members[0].disk.rename(&hidden, path).expect("the file exists");
    assert_eq!(restart_single(&mut cluster, false), Some(61));
}

#[test]
fn a_deposed_leader_cannot_revoke_a_lease_that_its_successor_renewed() {
    let ttl = 5;
    let mut cluster = cluster_with_lease(3, "3.7.0", ttl);
    let old_leader = cluster.leader().expect("there is a leader");
    let member = &mut cluster.members[old_leader];
    (member.is_paused, member.is_isolated) = (true, true);
    cluster.run_until("another leader", |cluster| cluster.leader().is_some());
    for _ in 0..2 * ttl {
        advance(&mut cluster, Duration::from_secs(1));
        assert_eq!(renew(&mut cluster).0, Some(ttl));
    }
    // The old leader continues before it gets a message: it still leads, and the lease is overdue.
    cluster.members[old_leader].is_paused = false;
    cluster.step();
    assert!(cluster.member(old_leader).leads());
    let now = cluster.members[old_leader].clock.now();
    assert_eq!(cluster.member(old_leader).lease_left(now, LEASE), Some(0));
    cluster.members[old_leader].is_isolated = false;
    for _ in 0..2 * ttl {
        advance(&mut cluster, Duration::from_secs(1));
        assert_eq!(renew(&mut cluster).0, Some(ttl));
        assert_eq!(stored_remaining_ttls(&cluster).len(), 3, "all members have the lease");
    }
    assert!(!cluster.member(old_leader).leads());
    // Without renewals the lease expires on all members.
    cluster.run_until("the end of the lease", |cluster| {
        let running = cluster.members.iter().filter_map(|member| member.stepped.as_ref());
        running.into_iter().all(|stepped| stepped.views().leases.lease(LEASE).is_none())
    });
}

#[test]
fn thousands_of_leases_that_expire_together_are_revoked_within_two_seconds() {
    let (ttl, count) = (60, 5000);
    let mut cluster = cluster_with_lease(3, "3.7.0", ttl);
    let leader = cluster.leader().expect("there is a leader");
    for id in 100..100 + count {
        let grant = LeaseGrantRequest { id, ttl };
        let request = InternalRaftRequest { lease_grant: Some(grant), ..Default::default() };
        cluster.member(leader).propose(request);
    }
    let leases = |cluster: &mut TestCluster| cluster.member(leader).views().leases.list().len();
    advance(&mut cluster, Duration::from_secs(1));
    assert_eq!(leases(&mut cluster), 1 + usize::try_from(count).expect("the number fits"));
    advance(&mut cluster, Duration::from_secs(61));
    assert_eq!(leases(&mut cluster), 0);
}
