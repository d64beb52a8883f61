//! Patroni stores the state of a PostgreSQL cluster in three members, with the v2 API or through
//! the JSON gateway of the v3 API.

mod api;
pub(crate) mod nodes;

use api::{Api, TTL_S};
use e2e::{Cluster, Server};
use nodes::{Nodes, Programs, SCOPE, TIMEOUT};
use serde_json::Value;

/// Elections are slow enough for a busy machine: a failed one could cost the primary its leader
/// key.
const FLAGS: [&str; 3] = ["--heartbeat-interval=100", "--election-timeout=1000", "--bcrypt-cost=4"];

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

fn fail_over_and_back(api: Api, flags: &[&str]) {
    let pintle = Server::pintle();
    let programs = Programs::find();
    let mut cluster = Cluster::start("patroni", &[&pintle; 3], flags).unwrap();
    cluster.wait_for_leader().unwrap();
    let mut nodes = Nodes::start(programs, api, &cluster).unwrap();
    let first = primary_and_replica(&nodes, None);
    let second = 1 - first;
    nodes.sql(first, "create table t (n int primary key)").unwrap();
    write(&nodes, first, 1);

    // From now on Patroni has to authenticate, which its next calls do not do yet.
    api.enable_auth(&cluster);
    assert_stays_primary(&nodes, &[0, 1], first);
    write(&nodes, first, 2);

    nodes.kill(first).unwrap();
    let promoted = e2e::wait_until(TIMEOUT, || {
        nodes.sql(second, "select not pg_is_in_recovery()").ok().filter(|it| it == "t")
    });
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
    assert_stays_primary(&nodes, &[0, 1], second);
    cluster.restart(leader).unwrap();
    assert_stays_primary(&nodes, &[0, 1], second);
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
    let settled = e2e::wait_until(TIMEOUT, || {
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

/// Asserts that these nodes see new cluster states for some rounds while the primary stays the
/// same.
fn assert_stays_primary(nodes: &Nodes, indexes: &[usize], primary: usize) {
    const ROUNDS: u64 = 4;
    for at in indexes {
        let since = e2e::wait_until(TIMEOUT, || nodes.dcs_last_seen(*at))
            .expect("Patroni reports its last read");
        let updated = e2e::wait_until(TIMEOUT, || {
            nodes.dcs_last_seen(*at).filter(|it| *it >= since + ROUNDS)
        });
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
    e2e::wait_until(TIMEOUT, || {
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
