//! Members that are behind the entries in memory, and requests that take long.

use pintle_proto::etcdserverpb::{DeleteRangeRequest, InternalRaftRequest, PutRequest};

use super::cluster::{Cluster, TESTED};
use crate::Options;

fn with_log_on_disk(options: &mut Options) {
    options.raft.catch_up_log_bytes = Some(1 << 30);
}

/// Writes about eight segments.
fn write_much(cluster: &mut Cluster) {
    for _ in 0..50 {
        let put =
            PutRequest { key: "k".into(), value: vec![1; 10_000].into(), ..Default::default() };
        cluster.write(InternalRaftRequest { put: Some(put), ..Default::default() });
    }
}

/// Lets the tested member catch up. Returns whether it has done so without a snapshot.
fn catches_up_from_log(cluster: &mut Cluster) -> bool {
    (cluster.isolated, cluster.keeps_snapshot) = (None, true);
    (0..10).for_each(|_| cluster.settle());
    let has_all = cluster.members[TESTED].store().hash_kv(0).ok() == cluster.hashes.last().copied();
    assert_eq!(has_all, cluster.kept_snapshot.is_none());
    has_all
}

fn returns_from_log(configure: fn(&mut Options)) -> bool {
    let mut cluster = Cluster::with_options(1, configure);
    cluster.make_leader(1);
    cluster.settle();
    cluster.isolated = Some(TESTED);
    write_much(&mut cluster);
    catches_up_from_log(&mut cluster)
}

#[test]
fn a_member_returns_from_the_log_unless_that_is_too_long_or_could_fill_its_quota() {
    assert!(returns_from_log(with_log_on_disk));
    assert!(!returns_from_log(|options| options.raft.catch_up_log_bytes = Some(200_000)));
    assert!(!returns_from_log(|options| {
        with_log_on_disk(options);
        options.storage.quota_bytes = 1 << 20;
    }));
}

#[test]
fn recent_entries_for_which_there_is_no_memory_come_from_the_disk() {
    let mut cluster = Cluster::with_options(1, |options| {
        (options.raft.catch_up_log_bytes, options.raft.catchup_entries) = (None, 5000);
        (options.log_memory_bytes, options.raft.max_wals) = (4 << 10, 5);
    });
    cluster.make_leader(1);
    cluster.settle();
    cluster.isolated = Some(TESTED);
    (0..40).for_each(|_| _ = cluster.put());
    assert!(cluster.members[1].node.driver.raft_loop().log_ids().len() < 10);
    assert!(catches_up_from_log(&mut cluster));
}

#[test]
fn a_member_that_was_never_seen_gets_one_snapshot_however_long_that_takes() {
    let mut cluster = Cluster::with_options(1, with_log_on_disk);
    cluster.isolated = Some(TESTED);
    write_much(&mut cluster);
    assert!(!catches_up_from_log(&mut cluster));
    write_much(&mut cluster);
    let (message, db) = cluster.kept_snapshot.take().unwrap();
    cluster.members[TESTED].install(&message, &db);
    cluster.report_snapshot(message.to(), true);
    assert!(catches_up_from_log(&mut cluster));
}

/// etcd acknowledges entries while it installs a snapshot, and closes its connections at the end.
#[test]
fn a_member_of_etcd_that_is_away_soon_after_its_snapshot_needs_no_second_one() {
    for (seconds, needs_snapshot) in [(1, false), (25, false), (31, true)] {
        let mut cluster = Cluster::new(1);
        cluster.pose_as_etcd();
        cluster.make_leader(1);
        cluster.leave_behind(TESTED);
        cluster.keeps_snapshot = false;
        cluster.settle();
        (0..seconds * 10).for_each(|_| cluster.tick());
        cluster.isolated = Some(TESTED);
        (0..10).for_each(|_| _ = cluster.put());
        assert_eq!(catches_up_from_log(&mut cluster), !needs_snapshot, "after {seconds} s");
    }
}

#[test]
fn a_new_leader_keeps_its_log_only_for_a_silent_member_that_is_connected() {
    for is_connected in [true, false] {
        let mut cluster = Cluster::new(1);
        cluster.make_leader(1);
        cluster.settle();
        cluster.isolated = Some(TESTED);
        if !is_connected {
            cluster.notice_isolation();
        }
        cluster.make_leader(2);
        (0..10).for_each(|_| _ = cluster.put());
        assert_eq!(catches_up_from_log(&mut cluster), is_connected);
    }
}

#[test]
fn a_new_leader_does_not_trust_a_member_that_it_was_only_connected_to() {
    let mut cluster = Cluster::with_options(1, with_log_on_disk);
    cluster.isolated = Some(TESTED);
    let leader =
        if cluster.leader().member_id() == cluster.members[1].node.member_id() { 1 } else { 2 };
    cluster.isolated = None;
    cluster.settle();
    cluster.isolated = Some(TESTED);
    (0..20).for_each(|_| _ = cluster.put());
    cluster.make_leader(3 - leader);
    (0..40).for_each(|_| _ = cluster.put());
    assert!(!catches_up_from_log(&mut cluster));
}

#[test]
fn a_leader_goes_on_leading_while_it_applies_a_request() {
    let mut cluster = Cluster::with_options(1, |options| options.keys_per_step = 2);
    cluster.make_leader(TESTED);
    let before = (0..3).map(|_| cluster.put()).max().unwrap();
    let delete = DeleteRangeRequest { key: "z".into(), range_end: "{".into(), prev_kv: false };
    cluster.write(InternalRaftRequest { delete_range: Some(delete), ..Default::default() });
    (0..100).for_each(|_| cluster.tick());
    assert_eq!(cluster.put(), before + 2);
    assert!(cluster.members[TESTED].node.status().is_leader());
    assert_eq!(cluster.members[TESTED].store().current_revision(), before);
    cluster.settle();
    assert_eq!(cluster.members[TESTED].store().current_revision(), before + 2);
}
