//! Clusters with members of both etcd and pintle.

use pintle_e2e::{Cluster, Server};
use pintle_proto::etcdserverpb::PutRequest;

use super::FLAGS;
use super::load::Load;
use super::membership::newest_snapshot;

const RECONFIG_FLAGS: [&str; 3] = [FLAGS[0], FLAGS[1], "--strict-reconfig-check=false"];

#[test]
#[ignore = "needs etcd"]
fn etcd_members_are_replaced_by_pintle_and_back() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let mut cluster = Cluster::start("replace-etcd", &[&etcd; 3], &RECONFIG_FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("cluster replaced by pintle", 1) {
        let load = Load::start(&cluster, seed);
        load.wait_for_writes(30);
        for server in [&pintle, &etcd] {
            for _ in 0..3 {
                replace_one(&mut cluster, server, &load);
            }
            load.wait_for_writes(30);
        }
        load.finish(&cluster).check("replaced by pintle and back");
        cluster.check_equal_hashes().unwrap();
    }
}

#[test]
#[ignore = "needs etcd"]
fn pintle_joins_and_leaves_a_cluster_of_etcd_3_6() {
    let etcd = Server::etcd_3(6);
    join_and_leave("cluster with 3.6", &etcd);
}

#[test]
#[ignore = "needs etcd"]
fn pintle_joins_and_leaves_a_cluster_of_etcd_3_5() {
    let etcd = Server::etcd_3(5);
    join_and_leave("cluster with 3.5", &etcd);
}

/// One etcd member stays all the time: without it pintle would raise the cluster version, and older
/// etcd could not join again.
fn join_and_leave(what: &'static str, etcd: &Server) {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start(etcd.name, &[etcd; 3], &RECONFIG_FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds(what, 1) {
        let load = Load::start(&cluster, seed);
        load.wait_for_writes(30);
        for server in [&pintle, etcd] {
            for _ in 0..2 {
                replace_one(&mut cluster, server, &load);
            }
            let leader = cluster.wait_for_leader().unwrap();
            for to in cluster.running().into_iter().filter(|at| *at != leader) {
                cluster.move_leader(to).unwrap();
                load.wait_for_writes(20);
            }
        }
        load.finish(&cluster).check(what);
        cluster.check_equal_hashes().unwrap();
    }
}

/// Replaces one member of the other program, the leader first.
fn replace_one(cluster: &mut Cluster, server: &Server, load: &Load) {
    let leader = cluster.wait_for_leader().unwrap();
    let other = |at: &usize| cluster.member(*at).name() != server.name;
    let old = Some(leader).filter(other).or_else(|| cluster.running().into_iter().find(other));
    let old = old.expect("a member of the other program is left");
    let new = cluster.add_member(server, true).unwrap();
    load.update_endpoints(cluster);
    load.wait_for_writes(20);
    cluster.promote(new).unwrap();
    load.wait_for_writes(20);
    cluster.remove(old).unwrap();
    cluster.wait_for_exit(old).unwrap();
    load.update_endpoints(cluster);
    load.wait_for_writes(20);
    cluster.wait_for_leader().unwrap();
    cluster.check_equal_hashes().unwrap();
}

#[test]
#[ignore = "needs etcd"]
fn members_switch_programs_on_the_same_data_directory() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let mut cluster = Cluster::start("in-place", &[&etcd; 3], &FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("cluster in place", 1) {
        let load = Load::start(&cluster, seed);
        for server in [&pintle, &etcd] {
            for at in 0..cluster.size() {
                load.wait_for_writes(20);
                cluster.stop(at).unwrap();
                cluster.restart_as(at, server).unwrap();
                cluster.wait_for_leader().unwrap();
                cluster.check_equal_hashes().unwrap();
            }
        }
        load.wait_for_writes(20);
        load.finish(&cluster).check("members switch programs");
    }
}

#[test]
#[ignore = "needs etcd"]
fn pintle_sends_a_snapshot_to_a_wiped_etcd_member() {
    let etcd = Server::etcd();
    snapshot_to_wiped_member("a wiped member of etcd", &etcd);
}

#[test]
#[ignore = "needs etcd"]
fn pintle_sends_a_snapshot_to_a_wiped_etcd_3_6_member() {
    let etcd = Server::etcd_3(6);
    snapshot_to_wiped_member("a wiped member of etcd 3.6", &etcd);
}

/// etcd 3.5 reads the membership from another part of the snapshot than newer versions.
#[test]
#[ignore = "needs etcd"]
fn pintle_sends_a_snapshot_to_a_wiped_etcd_3_5_member() {
    let etcd = Server::etcd_3(5);
    snapshot_to_wiped_member("a wiped member of etcd 3.5", &etcd);
}

fn snapshot_to_wiped_member(what: &'static str, etcd: &Server) {
    let pintle = Server::pintle();
    let flags = [RECONFIG_FLAGS[2], "--snapshot-count=50"];
    let mut cluster =
        Cluster::start_with_stable_leader("wiped", &[&pintle, etcd, etcd], &flags).unwrap();
    let (leader, wiped) = (0, 2);
    // Older etcd has another name for this option.
    cluster.add_flag(leader, "--snapshot-catchup-entries=10");
    // This member writes no snapshots itself, so any that it has was received.
    cluster.add_flag(wiped, "--snapshot-count=1000000");
    cluster.stop(leader).unwrap();
    cluster.restart(leader).unwrap();
    cluster.move_leader(leader).unwrap();
    for seed in pintle_e2e::round_seeds(what, 1) {
        let load = Load::start(&cluster, seed);
        cluster.remove(wiped).unwrap();
        cluster.wait_for_exit(wiped).unwrap();
        cluster.wipe(wiped).unwrap();
        load.update_endpoints(&cluster);
        load.wait_for_writes(150);
        cluster.register_member(wiped, true).unwrap();
        cluster.restart(wiped).unwrap();
        load.update_endpoints(&cluster);
        cluster.promote(wiped).unwrap();
        load.wait_for_writes(30);
        load.finish(&cluster).check(what);
        assert_eq!(cluster.leader(), Some(leader));
        assert!(newest_snapshot(&cluster, wiped).is_some(), "no snapshot was received");
        let log = cluster.member(wiped).log();
        assert!(!log.contains("failed to publish"), "its first request was in the snapshot");
        assert_eq!(
            cluster.list_members_of(wiped).unwrap(),
            cluster.list_members_of(leader).unwrap()
        );
        cluster.check_equal_hashes().unwrap();
    }
}

#[test]
#[ignore = "needs etcd"]
fn pintle_and_etcd_alternate_as_leader() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let cluster = Cluster::start("alternate", &[&pintle, &etcd, &pintle], &FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("cluster with alternating leaders", 1) {
        let load = Load::start(&cluster, seed);
        for to in [1, 0, 1, 2] {
            cluster.move_leader(to).unwrap();
            load.wait_for_writes(30);
            cluster.check_equal_hashes().unwrap();
        }
        load.finish(&cluster).check("pintle and etcd alternate as leader");
    }
}

#[test]
#[ignore = "needs etcd"]
fn values_of_a_megabyte_are_replicated_to_etcd() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let cluster = Cluster::start("large-values", &[&pintle, &etcd, &etcd], &FLAGS).unwrap();
    for leader in [0, 1] {
        cluster.move_leader(leader).unwrap();
        for at in 0..cluster.size() {
            let (key, value) = (format!("{leader}-{at}").into(), vec![7; 1 << 20].into());
            cluster.call_until_ok(at, &PutRequest { key, value, ..PutRequest::default() }).unwrap();
        }
        cluster.check_equal_hashes().unwrap();
    }
}
