//! Tests of the checker that the load uses: it must detect lost writes and stale reads.

use pintle_e2e::{Cluster, Server};
use pintle_sim::Rule;

use super::FLAGS;
use super::load::Load;

#[test]
fn the_checker_detects_lost_writes() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("lost", &[&pintle; 3], &FLAGS).unwrap();
    let load = Load::start(&cluster, pintle_e2e::seed("cluster lost"));
    load.wait_for_writes(30);
    kill_all(&mut cluster);
    let kept = load.acknowledged();
    for at in 0..cluster.size() {
        cluster.save_data(at).unwrap();
    }
    restart_all(&mut cluster);
    load.wait_for_writes(30);
    kill_all(&mut cluster);
    let lost = load.acknowledged() - kept;
    for at in 0..cluster.size() {
        cluster.roll_back(at).unwrap();
    }
    restart_all(&mut cluster);
    // Watch clients wait for a revision beyond the lost ones. The clients with leases have written
    // some of these.
    load.wait_for_writes(lost + 100);
    let violation = load.finish(&cluster).verify().expect_err("thirty writes were lost");
    assert!(matches!(violation.rule, Rule::RealTime | Rule::Linearizable), "{violation}");
}

#[test]
fn the_checker_detects_a_stale_read() {
    let pintle = Server::pintle();
    let cluster = Cluster::start("stale", &[&pintle; 3], &FLAGS).unwrap();
    let load = Load::start(&cluster, pintle_e2e::seed("cluster stale"));
    load.wait_for_writes(30);
    let leader = cluster.wait_for_leader().unwrap();
    let lagging = (leader + 1) % cluster.size();
    cluster.isolate(lagging);
    load.wait_for_writes(60);
    let stale = load.read_locally_as_linearizable(&cluster, lagging);
    cluster.heal();
    load.wait_for_writes(30);
    let mut result = load.finish(&cluster);
    result.check("a member that is behind");
    result.add(stale);
    let violation = result.verify().expect_err("the read was stale");
    assert_eq!(violation.rule, Rule::RealTime, "{violation}");
}

fn kill_all(cluster: &mut Cluster) {
    for at in 0..cluster.size() {
        cluster.kill(at).unwrap();
    }
}

fn restart_all(cluster: &mut Cluster) {
    for at in 0..cluster.size() {
        cluster.restart_without_waiting(at).unwrap();
    }
    for at in 0..cluster.size() {
        cluster.wait_until_ready(at).unwrap();
    }
}
