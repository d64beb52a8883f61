//! Members join, catch up, are promoted and are removed under load.

use pintle_e2e::{Cluster, Server};
use pintle_proto::etcdserverpb::{MemberRemoveRequest, MoveLeaderRequest, PutRequest};

use super::healing::wait_for_log;
use super::load::Load;
use super::{FLAGS, MAX_GAP};

/// Allows membership changes before all members have been connected for five seconds.
const RECONFIG_FLAGS: [&str; 1] = ["--strict-reconfig-check=false"];
/// Slow syncs must not count as time without a leader.
const TIMED_FLAGS: [&str; 2] = [RECONFIG_FLAGS[0], "--unsafe-no-fsync"];

#[test]
fn a_learner_joins_is_promoted_and_replaces_the_leader() {
    let pintle = Server::pintle();
    let mut cluster =
        Cluster::start_with_stable_leader("replace", &[&pintle; 3], &TIMED_FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("cluster replace", 1) {
        let load = Load::start(&cluster, seed);
        load.wait_for_writes(30);
        let new = cluster.add_member(&pintle, true).unwrap();
        assert!(cluster.status(new).unwrap().is_learner);
        load.update_endpoints(&cluster);
        load.wait_for_writes(30);
        cluster.promote(new).unwrap();
        load.wait_for_writes(30);
        let old = cluster.wait_for_leader().unwrap();
        cluster.remove(old).unwrap();
        let ended = cluster.wait_for_exit(old).unwrap();
        assert!(ended.success(), "a removed member ends with {ended}");
        load.update_endpoints(&cluster);
        load.wait_for_writes(60);
        assert_ne!(cluster.wait_for_leader().unwrap(), old);
        let result = load.finish(&cluster);
        result.check("a learner replaces the leader");
        // The removed leader moves its leadership first.
        assert!(result.longest_gap < MAX_GAP, "no writes for {:?}", result.longest_gap);
        cluster.check_equal_hashes().unwrap();
    }
}

/// k0s removes members this way, and so do Helm charts before a pod stops. The member must keep its
/// connections until it knows that its removal is committed.
#[test]
fn a_member_that_removes_itself_gets_a_reply() {
    let pintle = Server::pintle();
    let mut cluster =
        Cluster::start_with_stable_leader("leave", &[&pintle; 3], &RECONFIG_FLAGS).unwrap();
    let leader = cluster.wait_for_leader().unwrap();
    for member in [(leader + 1) % 3, leader] {
        let id = cluster.status(member).unwrap().header.expect("a reply has a header").member_id;
        let reply = cluster
            .call(member, &MemberRemoveRequest { id })
            .expect("the removed member gets a reply");
        assert!(reply.members.iter().all(|member| member.id != id));
        assert!(cluster.wait_for_exit(member).unwrap().success());
    }
    let put = PutRequest { key: "k".into(), ..PutRequest::default() };
    cluster.call((leader + 2) % 3, &put).expect("the last member accepts writes");
}

/// Until the last member starts, the cluster version cannot be newer than the oldest one.
#[test]
fn a_cluster_starts_without_its_last_member() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start_with_last_delayed("late", &[&pintle; 3], &FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("cluster late", 1) {
        let load = Load::start(&cluster, seed);
        load.wait_for_writes(60);
        load.finish(&cluster).check("a member starts late");
    }
    for at in 0..cluster.size() {
        cluster.member(at).wait_for_storage_version().unwrap();
        assert!(!cluster.has_ended(at));
    }
    cluster.check_equal_hashes().unwrap();
}

#[test]
fn a_member_far_behind_catches_up_from_a_snapshot() {
    let pintle = Server::pintle();
    let flags = [FLAGS[0], FLAGS[1], "--snapshot-count=50", "--snapshot-catchup-entries=10"];
    let mut cluster = Cluster::start("lagging", &[&pintle; 3], &flags).unwrap();
    let lagging = cluster.size() - 1;
    // This member writes no snapshots itself, so any that it has was received.
    cluster.add_flag(lagging, "--snapshot-count=1000000");
    for seed in pintle_e2e::round_seeds("cluster lagging member", 1) {
        let load = Load::start(&cluster, seed);
        cluster.kill(lagging).unwrap();
        cluster.wait_for_leader().unwrap();
        let before = newest_snapshot(&cluster, lagging);
        load.update_endpoints(&cluster);
        load.wait_for_writes(300);
        cluster.restart(lagging).unwrap();
        load.update_endpoints(&cluster);
        load.wait_for_writes(60);
        load.finish(&cluster).check("a member is far behind");
        cluster.check_equal_hashes().unwrap();
        let after = newest_snapshot(&cluster, lagging);
        assert!(after > before, "no snapshot was received: {before:?}, {after:?}");
    }
}

#[test]
fn a_new_leader_keeps_its_log_until_a_distant_member_has_answered() {
    let flags =
        ["--snapshot-catchup-entries=5", "--election-timeout=20000", "--raft-read-timeout=1m"];
    let cluster = Cluster::start("distant", &[&Server::pintle(); 3], &flags).unwrap();
    cluster.move_leader(0).unwrap();
    let id = cluster.id(2).unwrap();
    wait_for_log(&cluster, 1, &format!(r#""peer became active","peer-id":"{id:x}""#));
    cluster.block(1, 2);
    cluster.call(0, &MoveLeaderRequest { target_id: cluster.id(1).unwrap() }).unwrap();
    let put = PutRequest { key: "key".into(), ..PutRequest::default() };
    (0..30).for_each(|_| drop(cluster.call(1, &put).unwrap()));
    cluster.heal();
    cluster.check_equal_hashes().unwrap();
    let log = cluster.member(2).log();
    assert!(!log.contains("applied snapshot"), "{log}");
}

#[test]
fn a_wiped_member_does_not_start_until_it_is_added_again() {
    let pintle = Server::pintle();
    let mut cluster =
        Cluster::start_with_stable_leader("lost-disk", &[&pintle; 3], &RECONFIG_FLAGS).unwrap();
    let wiped = 1;
    // After a linearizable read, the others know that this member has started.
    for at in [0, 2] {
        cluster.call(at, &pintle_e2e::all_keys(0)).unwrap();
    }
    cluster.kill(wiped).unwrap();
    cluster.wipe(wiped).unwrap();
    cluster.restart_without_waiting(wiped).unwrap();
    let ended = cluster.wait_for_exit(wiped).unwrap();
    assert!(!ended.success(), "the member exited with {ended}");
    let log = cluster.member(wiped).log();
    assert!(log.contains("has already been bootstrapped"), "{log}");
    // The logged remedy works: remove the member and add it again.
    cluster.remove(wiped).unwrap();
    cluster.register_member(wiped, false).unwrap();
    cluster.restart(wiped).unwrap();
    cluster.wait_for_leader().unwrap();
    cluster.check_equal_hashes().unwrap();
}

/// Returns the name of the newest snapshot file, which contains its term and index.
pub(crate) fn newest_snapshot(cluster: &Cluster, at: usize) -> Option<String> {
    let folder = cluster.member(at).data_dir().join("member/snap");
    let files = std::fs::read_dir(folder).expect("the member has a snapshot folder");
    let names = files.flatten().map(|file| file.file_name().to_string_lossy().into_owned());
    names.filter(|name| name.ends_with(".snap")).max()
}

#[test]
fn leadership_moves_under_load() {
    let pintle = Server::pintle();
    let cluster = Cluster::start_with_stable_leader("move", &[&pintle; 3], &TIMED_FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("cluster move", 1) {
        let load = Load::start_with_timeout(&cluster, seed, MAX_GAP);
        for to in [0, 1, 2, 0] {
            cluster.move_leader(to).unwrap();
            load.wait_for_writes(30);
        }
        let result = load.finish(&cluster);
        result.check("leadership moves");
        assert_eq!(result.failed_twice, 0, "requests whose retry failed too: {:?}", result.errors);
        assert!(result.longest_gap < MAX_GAP, "no writes for {:?}", result.longest_gap);
        cluster.check_equal_hashes().unwrap();
    }
}
