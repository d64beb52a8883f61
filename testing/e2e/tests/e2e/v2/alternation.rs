//! etcd and pintle share data directories and clusters that contain v2 keys.
//!
//! Long run: `PINTLE_ROUNDS=20 cargo test --release -p pintle-e2e v2::alternation --
//! --include-ignored`.

use std::net::SocketAddr;

use pintle_e2e::{Cluster, Member, Server, TempDir};

use super::server::{FLAGS, TIMEOUT, get};
use super::writers::V2Writers;
use crate::cluster::load::Load;
use crate::gateway::http::{Connection, HttpRequest};
use crate::writers::Writers;

#[test]
#[ignore = "needs etcd"]
fn etcd_3_4_and_pintle_take_turns_on_one_directory() {
    take_turns("v2 alternation with 3.4", 4);
}

#[test]
#[ignore = "needs etcd"]
fn etcd_3_5_and_pintle_take_turns_on_one_directory() {
    take_turns("v2 alternation with 3.5", 5);
}

/// Writes to both APIs while the server is killed or stopped, then checks all keys with the other
/// program.
fn take_turns(test: &str, minor: u32) {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(minor));
    let seed = pintle_e2e::seed(test);
    let temp_dir = TempDir::new("v2-alternation");
    let flags = [
        "--enable-v2",
        "--heartbeat-interval=10",
        "--election-timeout=100",
        "--snapshot-count=300",
    ];
    let mut member = Member::start(&etcd, temp_dir.path(), &flags).unwrap();
    let mut writers = Writers::new(seed);
    writers.grant_leases(&member);
    let mut v2_writers = V2Writers::new(seed);
    for round in 1..=pintle_e2e::rounds(4) {
        let load = v2_writers.start(vec![member.address()], true);
        load.wait_for_writes(1);
        let mut connection = Connection::new(member.address());
        let expiring =
            HttpRequest::new(format!("/v2/keys/expiring{round}?ttl=1"), "").method("PUT");
        assert_eq!(connection.send(&expiring).status, 201);
        // In four rounds, each program is killed once and stopped once.
        let is_crash = (round / 2) % 2 == 1;
        writers.write_until(&mut member, |member| {
            if is_crash {
                member.kill().unwrap();
            } else {
                member.stop().unwrap();
            }
        });
        v2_writers = load.finish();
        let how = if is_crash { "killed" } else { "stopped" };
        let done = format!("round {round}: {} was {how}", member.name());
        eprintln!("{done}");
        let next = if round % 2 == 0 { &etcd } else { &pintle };
        member.restart(next).unwrap_or_else(|error| panic!("{done}, then {error:#}"));
        writers.verify(&member);
        v2_writers.verify(member.address());
        wait_until_expired(member.address(), &format!("/v2/keys/expiring{round}"));
    }
    eprintln!(
        "{test}: all {} and {} acknowledged writes survived",
        writers.acknowledged(),
        v2_writers.acknowledged()
    );
}

fn wait_until_expired(address: SocketAddr, path: &str) {
    let mut connection = Connection::new(address);
    let is_gone = || (connection.send(&get(path)).status == 404).then_some(());
    pintle_e2e::wait_until(TIMEOUT, is_gone).unwrap_or_else(|| panic!("{path} does not expire"));
}

fn addresses(cluster: &Cluster) -> Vec<SocketAddr> {
    cluster.running().into_iter().map(|at| cluster.member(at).address()).collect()
}

/// Waits until all running members have the same v2 keys.
fn check_equal_keys(cluster: &Cluster) {
    let all = get("/v2/keys?recursive=true&sorted=true");
    let keys = |address| {
        let reply = Connection::new(address).send(&all);
        assert_eq!(reply.status, 200, "{reply:?}");
        // The remaining seconds of a TTL change.
        super::differential::replies::without_times(&reply.text()).0
    };
    let is_equal = || {
        let found: Vec<_> = addresses(cluster).into_iter().map(keys).collect();
        found.iter().all(|keys| *keys == found[0]).then_some(())
    };
    assert!(pintle_e2e::wait_until(TIMEOUT, is_equal).is_some(), "members have different v2 keys");
}

/// Members change programs one after the other, and one changes back.
#[test]
#[ignore = "needs etcd"]
fn members_of_etcd_3_5_are_replaced_during_v2_writes() {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(5));
    let flags = [&FLAGS[..], &["--snapshot-count=500"]].concat();
    let mut cluster = Cluster::start("v2-replaced", &[&etcd; 3], &flags).unwrap();
    cluster.member(0).wait_for_cluster_version("3.5").unwrap();
    for seed in pintle_e2e::round_seeds("v2 members replaced", 1) {
        let load = Load::start(&cluster, seed);
        let v2_load = V2Writers::new(seed).start(addresses(&cluster), false);
        for (at, server) in [(0, &pintle), (1, &pintle), (2, &pintle), (1, &etcd), (1, &pintle)] {
            v2_load.wait_for_writes(200);
            if at == 0 {
                cluster.stop(at).unwrap();
            } else {
                cluster.kill(at).unwrap();
            }
            v2_load.wait_for_writes(50);
            cluster.restart_as(at, server).unwrap();
            cluster.wait_for_leader().unwrap();
            load.wait_for_writes(20);
        }
        let mut writers = v2_load.finish();
        load.finish(&cluster).check("v2 members replaced");
        for at in cluster.running() {
            writers.verify(cluster.member(at).address());
        }
        eprintln!("all {} acknowledged v2 writes are there", writers.acknowledged());
        check_equal_keys(&cluster);
        cluster.check_equal_hashes().unwrap();
        cluster.member(0).wait_for_cluster_version("3.5").unwrap();
        let remove = |directory: String| HttpRequest::new(directory, "").method("DELETE");
        for client in 0..6 {
            let directory = format!("/v2/keys/client{client}?recursive=true");
            Connection::new(cluster.member(0).address()).send(&remove(directory));
        }
    }
}

#[test]
fn snapshots_with_v2_keys_reach_other_members_of_pintle() {
    let pintle = Server::pintle();
    send_snapshots(&pintle, &pintle);
}

#[test]
#[ignore = "needs etcd"]
fn snapshots_with_v2_keys_reach_members_of_etcd_3_5() {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(5));
    send_snapshots(&pintle, &etcd);
}

#[test]
#[ignore = "needs etcd"]
fn snapshots_with_v2_keys_reach_members_of_pintle_from_etcd_3_5() {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(5));
    send_snapshots(&etcd, &pintle);
}

/// A member that was down and a new one get a snapshot, since the leader has dropped older entries.
fn send_snapshots(leader: &Server, receiver: &Server) {
    let flags = [&FLAGS[..], &["--snapshot-count=50"]].concat();
    let mut cluster = Cluster::start("v2-snapshot", &[leader, leader, receiver], &flags).unwrap();
    cluster.add_flag(0, "--experimental-snapshot-catchup-entries=10");
    // These two keep the leader in place. Receivers need their short timeout: if a snapshot
    // overtakes its first proposal, etcd waits for two of them.
    for at in [0, 1] {
        cluster.add_flag(at, "--election-timeout=30000");
        cluster.move_leader(2).unwrap();
        cluster.stop(at).unwrap();
        cluster.restart(at).unwrap();
    }
    cluster.move_leader(0).unwrap();
    write_keys(&cluster, 20);
    cluster.kill(2).unwrap();
    let last_received = cluster.status(0).unwrap().raft_index;
    let first_index = write_keys(&cluster, 200);
    if leader.name != "pintle" {
        wait_until_etcd_drops_entries(cluster.member(0), last_received);
    }
    cluster.restart(2).unwrap();
    check_equal_keys(&cluster);
    let new = cluster.add_member(receiver, true).unwrap();
    cluster.promote(new).unwrap();
    check_equal_keys(&cluster);
    for at in [2, new] {
        let log = cluster.member(at).log();
        let message = ["applied snapshot", "applying snapshot"];
        assert!(message.iter().any(|it| log.contains(it)), "m{at} got no snapshot: {log}");
        // The snapshot contains the history.
        let mut connection = Connection::new(cluster.member(at).address());
        let watch = format!("/v2/keys/?recursive=true&wait=true&waitIndex={first_index}");
        let event = connection.send(&get(&watch)).json();
        assert_eq!(event["node"]["modifiedIndex"], first_index, "{event}");
        let set = HttpRequest::new("/v2/keys/a/b0?prevExist=true", "").method("PUT");
        assert_eq!(connection.send(&set).status, 200);
        check_equal_keys(&cluster);
    }
}

/// Waits until etcd has dropped entries after this index. It first syncs the file of a snapshot in
/// the background, even with `--unsafe-no-fsync`, so a busy disk delays that but not the writes.
fn wait_until_etcd_drops_entries(etcd: &Member, index: u64) {
    let drops_them = |line: &str| {
        let fields: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
        fields["compact-index"].as_u64().is_some_and(|dropped| dropped > index)
    };
    let found =
        pintle_e2e::wait_until(TIMEOUT, || etcd.log().lines().any(drops_them).then_some(()));
    assert!(found.is_some(), "etcd keeps the entries after {index}: {}", etcd.log_tail());
}

/// Writes files, directories and nodes in order, some hidden and some with a TTL, to the first
/// member. Returns the index of the first write.
fn write_keys(cluster: &Cluster, count: usize) -> u64 {
    let mut connection = Connection::new(cluster.member(0).address());
    let mut indexes = (0..count).map(|number| {
        let (method, path) = match number % 5 {
            0 => ("PUT", format!("a/b{}?value={number}", number % 30)),
            1 => ("PUT", format!("a/_hidden/{number}?ttl=5000")),
            2 => ("POST", "queue?value=job".to_owned()),
            3 => ("POST", "directories?dir=true&ttl=6000".to_owned()),
            _ => ("PUT", "a/b0?value=new&prevExist=true".to_owned()),
        };
        let request = HttpRequest::new(format!("/v2/keys/{path}"), "").method(method);
        let reply = connection.send(&request);
        assert!(reply.status < 300, "{request:?}: {}", reply.text());
        reply.json()["node"]["modifiedIndex"].as_u64().expect("a write has an index")
    });
    let first = indexes.next().expect("there is a first write");
    indexes.for_each(drop);
    first
}
