//! The rules of `node::rejoin` with real members, and an operator who removes, forces and copies.

use std::fs;

use pintle_e2e::{Cluster, Server};
use pintle_proto::etcdserverpb::{MemberAddRequest, MemberUpdateRequest};

use super::healing::{AT_ONCE, assert_exits, assert_whole, put, start, wait_for_log};

#[test]
fn members_keep_their_newer_data_from_a_forced_one() {
    let mut cluster = start("forced", 3, &[AT_ONCE, "--rejoin-if-removed"]);
    cluster.stop(0).unwrap();
    put(&cluster, "newer", vec![]);
    (1..3).for_each(|at| _ = cluster.stop(at).unwrap());
    cluster.add_flag(0, "--force-new-cluster");
    cluster.restart(0).unwrap();
    (0..2).for_each(|_| put(&cluster, "other", vec![]));
    for at in 1..3 {
        cluster.restart_without_waiting(at).unwrap();
        cluster.wait_for_reason(at, "removed by --force-new-cluster").unwrap();
        assert!(cluster.member(at).data_dir().join("member/wal").exists());
    }
}

#[test]
fn members_serve_again_once_a_forced_one_and_its_joiner_are_wiped() {
    let mut cluster = start("forced-and-wiped", 3, &[AT_ONCE, "--rejoin-if-removed"]);
    cluster.stop(0).unwrap();
    cluster.add_flag(0, "--force-new-cluster");
    cluster.restart(0).unwrap();
    (1..3).for_each(|at| cluster.wait_for_reason(at, "stays out").unwrap());
    let url = cluster.peer_url(0).to_owned();
    let joiner = cluster.join_member(&url, &["--force-new-cluster=false"]).unwrap();
    cluster.wait_until_voter(joiner).unwrap();
    cluster.add_flag(0, "--force-new-cluster=false");
    [0, joiner].into_iter().for_each(|at| cluster.kill(at).unwrap());
    [0, joiner].into_iter().for_each(|at| cluster.restart_empty(at).unwrap());
    (0..3).for_each(|at| _ = cluster.wait_until_voter(at).unwrap());
}

#[test]
fn a_removed_member_returns_with_the_command_in_its_log() {
    let mut cluster = start("recalled", 3, &[AT_ONCE]);
    cluster.remove(2).unwrap();
    assert!(cluster.wait_for_exit(2).unwrap().success());
    let url = cluster.peer_url(2).to_owned();
    wait_for_log(&cluster, 2, &format!("`pintle member add m2 --learner --peer-urls={url}`"));
    cluster.call_until_ok(0, &MemberAddRequest { peer_urls: vec![url], is_learner: true }).unwrap();
    cluster.restart_without_waiting(2).unwrap();
    assert_whole(&cluster);
}

#[test]
fn the_metrics_about_a_removed_member_end() {
    let cluster = start("forgotten", 3, &[AT_ONCE]);
    let label = format!("=\"{:x}\"", cluster.id(2).unwrap());
    let has_series =
        |cluster: &Cluster| cluster.member(0).get("/metrics").unwrap().1.contains(&label);
    assert!(has_series(&cluster));
    cluster.remove(2).unwrap();
    pintle_e2e::wait_until(crate::timing::TIMEOUT, || (!has_series(&cluster)).then_some(()))
        .unwrap();
}

#[test]
fn wiped_founders_join_the_later_members_that_call_them() {
    let mut cluster = start("reinstalled", 2, &[AT_ONCE, "--max-learners=3"]);
    let url = cluster.peer_url(0).to_owned();
    (0..3).for_each(|_| _ = cluster.join_member(&url, &[]).unwrap());
    assert_whole(&cluster);
    (0..2).for_each(|at| cluster.kill(at).unwrap());
    (0..2).for_each(|at| cluster.restart_empty(at).unwrap());
    assert_whole(&cluster);
    assert!((0..2).all(|at| !cluster.member(at).log().contains("forming a new cluster")));
}

#[test]
fn a_copy_with_current_data_stops_beside_a_leader_or_a_follower() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start_with_stable_leader("copied", &[&pintle; 3], &[]).unwrap();
    for original in 0..2 {
        cluster.check_equal_hashes().unwrap();
        let copy = cluster.start_copy(original).unwrap();
        assert_exits(&mut cluster, copy, "already runs on another machine");
        put(&cluster, "key", vec![]);
        cluster.wait_until_voter(original).unwrap();
    }
}

#[test]
fn a_voter_heals_after_max_learners_was_lowered() {
    let flags = [AT_ONCE, "--max-learners=2"];
    let mut cluster = Cluster::start("lowered", &[&Server::pintle(); 3], &flags).unwrap();
    let learners = [(); 2].map(|()| cluster.add_serving_learner().unwrap());
    cluster.check_equal_hashes().unwrap();
    cluster.stop(1).unwrap();
    for at in learners {
        cluster.kill(at).unwrap();
        cluster.remove(at).unwrap();
    }
    for at in 1..3 {
        cluster.add_flag(at, "--auto-rejoin");
        cluster.add_flag(at, "--max-learners=1");
    }
    // Its data still lists both learners.
    cluster.restart(1).unwrap();
    cluster.restart_empty(2).unwrap();
    wait_for_log(&cluster, 2, "this member has replaced itself");
}

#[test]
fn a_member_keeps_its_data_from_a_cluster_that_was_formed_again_with_the_same_ids() {
    let mut cluster = start("formed-again", 3, &[AT_ONCE]);
    cluster.check_equal_hashes().unwrap();
    cluster.stop(1).unwrap();
    cluster.save_data(1).unwrap();
    (0..3).for_each(|at| cluster.kill(at).unwrap());
    (0..3).for_each(|at| cluster.restart_empty(at).unwrap());
    assert_whole(&cluster);
    cluster.move_leader(0).unwrap();
    (0..50).for_each(|_| put(&cluster, "other", vec![]));
    cluster.check_equal_hashes().unwrap();
    cluster.kill(1).unwrap();
    cluster.roll_back(1).unwrap();
    cluster.restart_without_waiting(1).unwrap();
    assert_exits(&mut cluster, 1, "member keeps its data");
}

#[test]
fn the_real_cluster_returns_with_its_volumes_after_members_have_healed_in_an_empty_one() {
    let mut cluster = start("healed-in-empty", 3, &[AT_ONCE]);
    put(&cluster, "real", vec![]);
    let revision = cluster.check_equal_hashes().unwrap();
    (0..3).for_each(|at| _ = cluster.stop(at).unwrap());
    (0..3).for_each(|at| cluster.save_data(at).unwrap());
    (0..3).for_each(|at| cluster.restart_empty(at).unwrap());
    assert_whole(&cluster);
    (0..20).for_each(|_| put(&cluster, "other", vec![]));
    for at in 0..2 {
        cluster.restart_empty(at).unwrap();
        assert_whole(&cluster);
    }
    for at in 0..2 {
        cluster.kill(at).unwrap();
        cluster.roll_back(at).unwrap();
        cluster.restart_without_waiting(at).unwrap();
        assert_exits(&mut cluster, at, "formed or restored with the same ids");
    }
    cluster.kill(2).unwrap();
    cluster.roll_back(2).unwrap();
    (0..3).for_each(|at| cluster.restart_without_waiting(at).unwrap());
    assert_whole(&cluster);
    assert!(cluster.check_equal_hashes().unwrap() < revision + 20);
}

#[test]
fn a_wiped_voter_gets_its_vote_back_without_auto_promote_but_does_not_join_while_it_is_forced() {
    let mut cluster = start("left-options", 3, &[AT_ONCE, "--auto-promote=false"]);
    cluster.add_flag(0, "--force-new-cluster");
    cluster.restart_empty(0).unwrap();
    assert_exits(&mut cluster, 0, "remove the option to let it join");
    cluster.add_flag(0, "--force-new-cluster=false");
    cluster.restart_without_waiting(0).unwrap();
    assert_whole(&cluster);
}

#[test]
fn a_member_whose_log_volume_is_missing_keeps_its_id_and_its_db_file() {
    let mut cluster = start("log-volume", 3, &[AT_ONCE]);
    let id = cluster.wait_until_voter(2).unwrap();
    cluster.check_equal_hashes().unwrap();
    cluster.stop(2).unwrap();
    let volume = cluster.temp_dir().join("volume");
    cluster.add_flag(2, &format!("--wal-dir={}", volume.display()));
    cluster.restart_without_waiting(2).unwrap();
    assert_exits(&mut cluster, 2, "has a db file but no log");
    fs::rename(cluster.member(2).data_dir().join("member/wal"), volume).unwrap();
    cluster.restart_without_waiting(2).unwrap();
    assert_eq!(cluster.wait_until_voter(2).unwrap(), id);
}

#[test]
fn the_client_url_of_a_copy_adds_no_member_to_the_original() {
    let mut cluster = Cluster::start("joined-copy", &[&Server::pintle()], &[AT_ONCE]).unwrap();
    let copy = cluster.start_copy(0).unwrap();
    wait_for_log(&cluster, copy, "ready to serve client requests");
    let url = format!("http://{}", cluster.member(copy).address());
    let joiner = cluster.join_member(&url, &[]).unwrap();
    cluster.wait_for_reason(joiner, "one of the two is a copy").unwrap();
}

#[test]
fn a_member_is_not_added_at_an_advertised_url_that_leads_to_a_copy() {
    let mut cluster = Cluster::start("advertised-copy", &[&Server::pintle()], &[AT_ONCE]).unwrap();
    let copy = cluster.start_copy(0).unwrap();
    cluster
        .add_flag(0, &format!("--advertise-client-urls=http://{}", cluster.member(copy).address()));
    cluster.stop(0).unwrap();
    cluster.restart(0).unwrap();
    let url = cluster.peer_url(0).to_owned();
    let joiner = cluster.join_member(&url, &[]).unwrap();
    cluster.wait_for_reason(joiner, "one of the two is a copy").unwrap();
}

#[test]
fn a_strict_member_with_another_peer_url_is_unready_if_nobody_reaches_it_but_still_votes() {
    let mut cluster = start("strict", 3, &["--strict-membership"]);
    let id = cluster.id(2).unwrap();
    let url = format!("http://127.0.0.1:{}", pintle_testkit::free_port());
    cluster.check_equal_hashes().unwrap();
    cluster.stop(2).unwrap();
    cluster.add_flag(2, &format!("--initial-advertise-peer-urls={url}"));
    cluster.restart(2).unwrap();
    wait_for_readiness(&cluster, 2, 200);
    cluster.stop(2).unwrap();
    cluster.add_flag(2, &format!("--listen-peer-urls={url}"));
    cluster.restart_without_waiting(2).unwrap();
    cluster.kill(1).unwrap();
    put(&cluster, "with its vote", vec![]);
    assert!(wait_for_readiness(&cluster, 2, 503).contains("by another peer URL"));
    let update = MemberUpdateRequest { id, peer_urls: vec![url] };
    cluster.call_until_ok(0, &update).unwrap();
    wait_for_readiness(&cluster, 2, 200);
}

/// Waits until `/readyz` has this status, and returns its text.
fn wait_for_readiness(cluster: &Cluster, at: usize, status: u16) -> String {
    let reply = || cluster.member(at).get("/readyz").ok().filter(|reply| reply.0 == status);
    pintle_e2e::wait_until(crate::timing::TIMEOUT, reply).unwrap().1
}

#[test]
fn the_only_voter_is_ready_with_another_peer_url() {
    let mut cluster =
        Cluster::start("strict-sole", &[&Server::pintle()], &["--strict-membership"]).unwrap();
    cluster.stop(0).unwrap();
    let url = format!("http://127.0.0.1:{}", pintle_testkit::free_port());
    cluster.add_flag(0, &format!("--initial-advertise-peer-urls={url}"));
    cluster.restart(0).unwrap();
    wait_for_readiness(&cluster, 0, 200);
}

#[test]
fn a_member_is_added_in_the_way_of_etcd_although_no_client_url_can_be_reached() {
    let closed = format!("--advertise-client-urls=http://127.0.0.1:{}", pintle_e2e::free_port());
    let mut cluster = start("published-ports", 3, &[AT_ONCE]);
    for at in 0..2 {
        cluster.stop(at).unwrap();
        cluster.add_flag(at, &closed);
        cluster.restart(at).unwrap();
    }
    cluster.remove(2).unwrap();
    cluster.wait_for_exit(2).unwrap();
    cluster.wipe(2).unwrap();
    cluster.register_member(2, false).unwrap();
    cluster.restart(2).unwrap();
    assert_whole(&cluster);
    // Its id has served now.
    cluster.restart_empty(2).unwrap();
    cluster.wait_for_reason(2, "must reach their --advertise-client-urls").unwrap();
}

#[test]
fn a_learner_that_is_removed_while_it_heals_has_not_replaced_itself() {
    let mut cluster = start("removed-learner", 3, &[AT_ONCE]);
    cluster.restart_empty(2).unwrap();
    wait_for_log(&cluster, 2, "published local member");
    let own_files = cluster.member(2).data_dir().join("member/pintle");
    let copies = ["old-1000/snap", "old-2000/snap"].map(|name| own_files.join(name));
    copies.iter().for_each(|copy| fs::create_dir_all(copy).unwrap());
    cluster.remove(2).unwrap();
    cluster.wait_for_exit(2).unwrap();
    // On a very busy machine, the promotion can come first.
    let log = cluster.member(2).log();
    let is_unfinished = copies[0].exists() && !log.contains("has replaced itself");
    assert!(is_unfinished || log.contains("promoted this member"), "{log}");
}
