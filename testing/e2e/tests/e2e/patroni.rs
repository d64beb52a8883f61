//! Patroni stores the state of a PostgreSQL cluster in three members, with the v2 API or through
//! the JSON gateway of the v3 API.

mod api;
pub(crate) mod nodes;

use api::{Api, TTL_S};
use nodes::{Nodes, Programs, SCOPE, poll};
use pintle_e2e::{Cluster, Server};
use serde_json::Value;

/// Elections are slow enough for a busy machine: a failed one could cost the primary its leader
/// key.
const FLAGS: [&str; 3] = ["--election-timeout=5000", "--unsafe-no-fsync", "--bcrypt-cost=4"];

#[test]
#[ignore = "needs Patroni"]
fn patroni_fails_over_and_back() {
    fail_over_and_back(Api::V3, &FLAGS);
}

#[test]
#[ignore = "needs Patroni"]
fn patroni_fails_over_and_back_with_the_v2_api() {
    fail_over_and_back(Api::V2, &[&FLAGS[..], &["--enable-v2"]].concat());
}

#[test]
#[ignore = "needs Patroni"]
fn patroni_runs_at_a_learner_that_is_50_ms_away() {
    let mut cluster = Cluster::start("patroni", &[&Server::pintle()], &FLAGS).unwrap();
    let learner = cluster.add_serving_learner().unwrap();
    cluster.delay_all(std::time::Duration::from_millis(50));
    let mut nodes = Nodes::start(Programs::find(), Api::V3, &cluster, &[learner]).unwrap();
    let first = primary_and_replica(&nodes, None);
    nodes.sql(first, "create table t (n int primary key)").unwrap();
    write(&nodes, first, 1);
    nodes.kill(first).unwrap();
    let is_primary = || nodes.sql(1 - first, "select not pg_is_in_recovery()").ok();
    poll(|| is_primary().filter(|it| it == "t")).expect("the replica becomes the primary");
    assert_row_count(&nodes, 1 - first, 100);
    let (_, metrics) = cluster.member(0).get("/metrics").unwrap();
    let is_txn = |it: &&str| it.starts_with("grpc_server_started_total{grpc_method=\"Txn\"");
    assert!(metrics.lines().find(is_txn).unwrap().ends_with(" 0"), "Patroni has used the voter");
}

fn fail_over_and_back(api: Api, flags: &[&str]) {
    let pintle = Server::pintle();
    let programs = Programs::find();
    let mut cluster = Cluster::start("patroni", &[&pintle; 3], flags).unwrap();
    cluster.wait_for_leader().unwrap();
    let mut nodes = Nodes::start(programs, api, &cluster, &[0, 1, 2]).unwrap();
    let first = primary_and_replica(&nodes, None);
    let second = 1 - first;
    nodes.sql(first, "create table t (n int primary key)").unwrap();
    write(&nodes, first, 1);

    // From now on Patroni has to authenticate, which its next calls do not do yet.
    api.enable_auth(&cluster);
    assert_stays_primary(&nodes, first);
    write(&nodes, first, 2);

    nodes.kill(first).unwrap();
    let promoted =
        poll(|| nodes.sql(second, "select not pg_is_in_recovery()").ok().filter(|it| it == "t"));
    promoted.expect("the replica becomes the primary");
    assert_row_count(&nodes, second, 200);
    write(&nodes, second, 3);
    nodes.start_node(first).unwrap();
    assert_eq!(primary_and_replica(&nodes, Some(second)), second);
    assert_row_count(&nodes, first, 300);

    // The loss of a member does not change the primary. A restarted member does not know the old
    // tokens.
    let leader = api.leader(&cluster);
    let timeline = nodes.timeline(second).unwrap();
    cluster.kill(leader).unwrap();
    write(&nodes, second, 4);
    assert_stays_primary(&nodes, second);
    cluster.restart(leader).unwrap();
    assert_stays_primary(&nodes, second);
    assert_eq!(nodes.timeline(second), Some(timeline), "the primary did not change");

    let (from, to) = (format!("p{second}"), format!("p{first}"));
    nodes
        .patronictl(&["switchover", SCOPE, "--leader", &from, "--candidate", &to, "--force"])
        .unwrap();
    assert_eq!(primary_and_replica(&nodes, Some(first)), first);
    write(&nodes, first, 5);
    assert_row_count(&nodes, second, 500);
    let (holder, ttl) = api.leader_key(&cluster);
    assert!(holder == to && (1..=TTL_S).contains(&ttl), "{holder} for {ttl} s");
    assert_listed(&nodes, first);
}

/// Waits until both nodes report the same primary (this one, if given) and a streaming replica.
/// Returns the primary.
fn primary_and_replica(nodes: &Nodes, which: Option<usize>) -> usize {
    let settled = poll(|| {
        let seen = nodes.cluster(0)?;
        if nodes.cluster(1)? != seen {
            return None;
        }
        let find = |role: &str, state: &str| {
            let is = |(_, has, is): &(String, String, String)| has == role && is == state;
            seen.iter().find(|one| is(one)).map(|(name, _, _)| name.as_str())
        };
        let primary = match (find("leader", "running")?, find("sync_standby", "streaming")?) {
            ("p0", "p1") => 0,
            ("p1", "p0") => 1,
            _ => return None,
        };
        which.is_none_or(|which| which == primary).then_some(primary)
    });
    settled.unwrap_or_else(|| {
        panic!("no stable primary: {:?} {:?}", nodes.cluster(0), nodes.cluster(1))
    })
}

/// Asserts that both nodes see new cluster states for some rounds while the primary stays the
/// same.
fn assert_stays_primary(nodes: &Nodes, primary: usize) {
    const ROUNDS: u64 = 4;
    let since =
        [0, 1].map(|at| poll(|| nodes.dcs_last_seen(at)).expect("Patroni reports its last read"));
    for (at, since) in since.into_iter().enumerate() {
        let updated = poll(|| nodes.dcs_last_seen(at).filter(|it| *it >= since + ROUNDS));
        updated.unwrap_or_else(|| panic!("p{at} does not read the cluster state any more"));
    }
    assert_eq!(primary_and_replica(nodes, Some(primary)), primary);
}

/// Inserts the hundred rows of this round on the primary.
fn write(nodes: &Nodes, primary: usize, round: usize) {
    let (from, to) = (round * 100 - 99, round * 100);
    nodes.sql(primary, &format!("insert into t select generate_series({from}, {to})")).unwrap();
}

/// Waits until a node has this many rows. A replica may apply them a little later.
fn assert_row_count(nodes: &Nodes, at: usize, count: usize) {
    let count = count.to_string();
    let mut answer = None;
    poll(|| {
        answer = Some(nodes.sql(at, "select count(*) from t"));
        answer.iter().flatten().any(|it| *it == count).then_some(())
    })
    .unwrap_or_else(|| panic!("p{at} has {answer:?} instead of {count} rows"));
}

/// Asserts that `patronictl list` shows the expected roles.
fn assert_listed(nodes: &Nodes, primary: usize) {
    let listed = nodes.patronictl(&["list", SCOPE, "--format", "json"]).unwrap();
    let listed: Value = serde_json::from_str(&listed).unwrap();
    let text = |one: &Value, name: &str| one[name].as_str().unwrap_or_default().to_owned();
    let listed: Vec<_> = listed.as_array().unwrap().iter().collect();
    for at in 0..2 {
        let role =
            if at == primary { ("Leader", "running") } else { ("Sync Standby", "streaming") };
        let name = format!("p{at}");
        let one =
            listed.iter().find(|one| text(one, "Member") == name).expect("the node is listed");
        assert_eq!((&*text(one, "Role"), &*text(one, "State")), role, "{listed:?}");
    }
}
