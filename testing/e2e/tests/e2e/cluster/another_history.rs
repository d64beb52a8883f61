//! Member 0 returns to a cluster whose other members have lost a write that it has. The tests run
//! the commands of `docs/operate/another-history.md`.

use std::process::Command;

use pintle_e2e::{Cluster, Server};
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};

use crate::takeover::documented_commands::code_blocks;
use crate::timing::{STABLE_LEADER, TIMEOUT};
use crate::verdicts::{assert_can_start, assert_error, assert_recovers};

const FLAGS: [&str; 3] = [super::FLAGS[0], super::FLAGS[1], "--unsafe-no-fsync"];
const LOST: &str = "lost by the others";
const LATER: &str = "written by the others";

fn put(cluster: &Cluster, at: usize, key: &'static str) {
    cluster.call_until_ok(at, &PutRequest { key: key.into(), ..Default::default() }).unwrap();
}

fn has_key(cluster: &Cluster, at: usize, key: &'static str) -> bool {
    let range = RangeRequest { key: key.into(), ..Default::default() };
    cluster.call_until_ok(at, &range).unwrap().count == 1
}

/// Returns a cluster in which member 0 is stopped, and the others have lost its last write.
fn roll_back_others(others: &Server, flags: &[&str]) -> Cluster {
    let flags = [&FLAGS, flags].concat();
    let mut cluster =
        Cluster::start("rolled-back", &[&Server::pintle(), others, others], &flags).unwrap();
    cluster.move_leader(2).unwrap();
    cluster.stop(1).unwrap();
    cluster.save_data(2).unwrap();
    put(&cluster, 0, LOST);
    cluster.stop(0).unwrap();
    cluster.kill(2).unwrap();
    cluster.roll_back(2).unwrap();
    cluster.restart_all_as(&[1, 2], others).unwrap();
    put(&cluster, 1, LATER);
    cluster
}

/// Like [`roll_back_others`], but the others have formed a new cluster with the same ids, after
/// this many elections in the old one.
fn wipe_others(others: &Server, elections: usize, flags: &[&str]) -> Cluster {
    let flags = [&FLAGS, flags].concat();
    let mut cluster =
        Cluster::start("wiped", &[&Server::pintle(), others, others], &flags).unwrap();
    (0..elections).for_each(|round| cluster.move_leader(round % 2).unwrap());
    (0..10).for_each(|_| put(&cluster, 0, LOST));
    cluster.stop(0).unwrap();
    for at in [1, 2] {
        cluster.kill(at).unwrap();
        cluster.wipe(at).unwrap();
    }
    cluster.restart_all_as(&[1, 2], others).unwrap();
    put(&cluster, 1, LATER);
    cluster
}

/// Starts member 0, and asserts that it stops without a change of its db file. Returns its log.
#[track_caller]
fn assert_stops(cluster: &mut Cluster) -> String {
    let db = cluster.member(0).data_dir().join("member/snap/db");
    let before = std::fs::read(&db).unwrap();
    cluster.restart_without_waiting(0).unwrap();
    assert_eq!(cluster.wait_for_exit(0).unwrap().code(), Some(1));
    let log = cluster.member(0).log();
    let reason = "the cluster has another history: this member has committed index";
    let line =
        log.lines().find(|line| line.contains(r#""level":"fatal""#) && line.contains(reason));
    eprintln!("{}", line.unwrap_or_else(|| panic!("{log}")));
    assert!(!log.contains("ready to serve client requests"), "{log}");
    assert!(log.contains("delete the files another-history"), "{log}");
    assert!(std::fs::read(&db).unwrap() == before, "the db file has changed");
    log
}

/// Runs a block of the page on the host of a member. Returns its output.
fn run(cluster: &Cluster, block: &str, on: usize, endpoint_of: usize) -> String {
    let blocks = code_blocks("operate/another-history.md");
    let (_, commands) = blocks.iter().find(|(info, _)| *info == format!("sh {block}")).unwrap();
    let pintle = Server::pintle().path;
    let mut shell = Command::new("bash");
    shell.args(["-euo", "pipefail", "-c", commands]).env_clear();
    shell.env("PATH", format!("{}:/usr/bin:/bin", pintle.parent().unwrap().display()));
    shell.env("NAME", format!("m{on}")).env("DATA", cluster.member(on).data_dir());
    shell.env("PEER_URL", cluster.peer_url(on));
    shell.env("ETCDCTL_ENDPOINTS", cluster.member(endpoint_of).endpoint());
    shell.envs([("ETCDCTL_DIAL_TIMEOUT", "60s"), ("ETCDCTL_COMMAND_TIMEOUT", "60s")]);
    let output = pintle_e2e::run(&mut shell, "", cluster.temp_dir().path()).unwrap();
    assert_eq!(output.code, 0, "{commands}{output:?}");
    output.stdout
}

/// Adds a stopped member without its data, and starts it with the options that are printed.
fn add(cluster: &mut Cluster, at: usize, endpoint_of: usize) {
    let printed = run(cluster, "add", at, endpoint_of);
    for (variable, value) in
        printed.lines().filter_map(|it| it.strip_prefix("ETCD_")?.split_once('='))
    {
        let name = variable.to_lowercase().replace('_', "-");
        cluster.add_flag(at, &format!("--{name}={}", value.trim_matches('"')));
    }
    cluster.restart(at).unwrap();
}

fn keep_the_stopped_member(mut cluster: Cluster) {
    assert_stops(&mut cluster);
    assert_error(cluster.member(1), &["m0 (", "does not answer"]);
    assert!(run(&cluster, "look", 0, 1).contains(LOST));

    cluster.kill(1).unwrap();
    cluster.kill(2).unwrap();
    assert!(assert_stops(&mut cluster).contains("recorded in"), "it needs no leader to remember");
    assert_can_start(cluster.member(0), false);
    run(&cluster, "copy", 0, 0);
    for force in [true, false] {
        cluster.add_flag(0, &format!("--force-new-cluster={force}"));
        cluster.restart(0).unwrap();
    }
    for at in [1, 2] {
        add(&mut cluster, at, 0);
        assert!(has_key(&cluster, at, LOST) && !has_key(&cluster, at, LATER));
    }
}

#[test]
fn a_member_keeps_a_write_that_a_rollback_has_lost_and_can_restore_it() {
    keep_the_stopped_member(roll_back_others(&Server::pintle(), &[]));
}

#[test]
fn a_member_whose_peers_were_wiped_stops_and_can_be_replaced() {
    let mut cluster = wipe_others(&Server::pintle(), 0, &[]);
    assert_stops(&mut cluster);
    run(&cluster, "remove", 0, 1);
    add(&mut cluster, 0, 1);
    assert!(has_key(&cluster, 0, LATER) && !has_key(&cluster, 0, LOST));
    assert_recovers(cluster.member(0));
}

#[test]
fn a_leader_warns_of_a_member_without_the_check_and_sends_it_no_snapshot() {
    // A leader sees only different terms, and an election could make them equal.
    let mut cluster = roll_back_others(&Server::pintle(), &STABLE_LEADER);
    cluster.add_flag(0, "--history-check=false");
    cluster.restart_without_waiting(0).unwrap();
    let logs = || [1, 2].map(|at| cluster.member(at).log()).concat();
    let warned = pintle_e2e::wait_until(TIMEOUT, || {
        put(&cluster, 1, LATER);
        logs().contains("a member has committed an entry that this leader does not").then_some(())
    });
    warned.unwrap_or_else(|| panic!("{}", logs()));
    (0..20).for_each(|_| put(&cluster, 1, LATER));
    assert!(!logs().contains("sending database snapshot"), "{}", logs());
    assert!(!cluster.has_ended(0));
}

#[test]
#[ignore = "needs etcd"]
fn a_member_keeps_a_write_that_etcd_has_lost_and_can_restore_it() {
    keep_the_stopped_member(roll_back_others(&Server::etcd(), &[]));
}

#[test]
#[ignore = "needs etcd"]
fn a_member_refuses_a_snapshot_of_a_wiped_etcd() {
    let flags = ["--snapshot-count=5", "--snapshot-catchup-entries=2"];
    let mut cluster = wipe_others(&Server::etcd(), 0, &flags);
    // The new cluster gets ahead in term, index and revision.
    (0..8).for_each(|round| cluster.move_leader(1 + round % 2).unwrap());
    (0..40).for_each(|_| put(&cluster, 1, LATER));
    assert!(assert_stops(&mut cluster).contains("whose data differs at revision 2"));
}

#[test]
#[ignore = "needs etcd"]
fn a_wiped_etcd_of_each_version_confirms_its_lower_term() {
    for minor in 4..=7 {
        let mut cluster = wipe_others(&Server::etcd_3(minor), 10, &[]);
        assert!(assert_stops(&mut cluster).contains("is of an earlier term"), "etcd 3.{minor}");
    }
}
