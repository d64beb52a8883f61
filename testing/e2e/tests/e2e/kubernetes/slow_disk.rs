//! kube-apiserver with one endpoint, as under kubeadm, while the disk of that member is sick.

use std::time::Duration;

use pintle_e2e::{CertificateAuthority, Cluster, Files, Server};
use serde_json::json;

use super::{KubeApiserver, Programs, flags};
use crate::comparison::side_by_side;

/// The member that kube-apiserver knows.
const ENDPOINT: usize = 0;

const REQUEST_INTERVAL: Duration = Duration::from_millis(250);

/// The numbers of the requests before which the disk stalls, becomes slow, and is healed.
const STALL_AT: u32 = 4;
const SLOW_AT: u32 = 20;
const HEAL_AT: u32 = 64;
const REQUESTS: u32 = 72;

const SLOW_SYNC: Duration = Duration::from_millis(1200);

/// The requests that may fail by chance on a busy machine. A long run allows none.
const MARGIN: usize = 12;

#[test]
#[ignore = "long run: needs kube-apiserver and etcd, and most of two processors"]
fn no_more_requests_fail_than_with_etcd_if_the_disk_of_a_follower_is_sick() {
    compare_failures(1);
}

#[test]
#[ignore = "long run: needs kube-apiserver and etcd, and most of two processors"]
fn no_more_requests_fail_than_with_etcd_if_the_disk_of_the_leader_is_sick() {
    compare_failures(ENDPOINT);
}

/// Compares the sums of all rounds. Without a long run, pintle must be worse twice to fail.
fn compare_failures(leader: usize) {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let programs = Programs::find();
    let rounds = pintle_e2e::rounds(1);
    let compare = || {
        let count = |server| count_failures(&programs, server, leader, rounds);
        let [own, etcds] = side_by_side([&pintle, &etcd], count);
        eprintln!(
            "failed requests of {}: pintle {own}, etcd {etcds}",
            rounds * u64::from(REQUESTS)
        );
        own.saturating_sub(etcds)
    };
    let is_no_worse = match rounds {
        1 => compare() <= MARGIN || compare() <= MARGIN,
        _ => compare() == 0,
    };
    assert!(is_no_worse, "more requests fail with pintle than with etcd");
}

fn count_failures(programs: &Programs, server: &Server, leader: usize, rounds: u64) -> usize {
    let folder = pintle_e2e::TempDir::new("kubernetes-certs");
    let authority = CertificateAuthority::new(folder.path()).unwrap();
    authority.issue("server", 10).unwrap();
    authority.issue("client", 11).unwrap();
    let flags = flags(&authority);
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    let cluster = Cluster::start_with_sync_faults("kubernetes", &[server; 3], &flags).unwrap();
    let apiserver = programs.start_apiserver(&cluster, &[ENDPOINT], &authority);
    let run_round = |round| {
        apiserver.wait_until_ready();
        apiserver.create_config_map("read");
        cluster.move_leader(leader).unwrap();
        let failures = send_requests(&cluster, &apiserver, round);
        failures.iter().for_each(|failure| eprintln!("{}: {failure}", server.name));
        failures.len()
    };
    (0..rounds).map(run_round).sum()
}

/// Sends requests at a fixed rate while the disk stalls and is slow. Returns the failures.
fn send_requests(cluster: &Cluster, apiserver: &KubeApiserver, round: u64) -> Vec<String> {
    std::thread::scope(|scope| {
        let mut requests = Vec::new();
        for number in 0..REQUESTS {
            match number {
                STALL_AT => cluster.stall_syncs(ENDPOINT, Files::All),
                SLOW_AT => cluster.slow_syncs(ENDPOINT, Files::All, SLOW_SYNC),
                HEAL_AT => cluster.heal_syncs(ENDPOINT),
                _ => {}
            }
            requests.push(scope.spawn(move || send_request(apiserver, round, number)));
            pintle_e2e::sleep(REQUEST_INTERVAL);
        }
        requests.into_iter().filter_map(|request| request.join().unwrap().err()).collect()
    })
}

/// Creates a config map, or for every fourth number reads one, within the 10 s that the leader
/// election of a controller allows.
fn send_request(apiserver: &KubeApiserver, round: u64, number: u32) -> Result<(), String> {
    let body = json!({ "metadata": { "name": format!("map-{round}-{number}") } }).to_string();
    let reply = match number % 4 {
        0 => apiserver.call("/read", &["-m10"]),
        _ => apiserver.call("", &["-m10", "-H", "Content-Type: application/json", "-d", &body]),
    };
    match reply {
        Some(reply) if reply["kind"] == "ConfigMap" => Ok(()),
        Some(reply) => Err(format!("request {number}: {}", reply["message"])),
        None => Err(format!("request {number}: no reply")),
    }
}
