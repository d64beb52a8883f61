//! Log messages about a misconfigured or incomplete cluster: each one has the cause, the member and
//! a remedy, and is logged once.

use std::collections::BTreeSet;
use std::time::Duration;

use e2e::{Cluster, GrpcClient, Server};
use proto::etcdserverpb::PutRequest;
use serde_json::Value;

use super::FLAGS;

/// Time limit for a log message.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Enough time for many connection attempts, and for another health probe.
const MANY_ATTEMPTS: Duration = Duration::from_secs(5);

/// Returns the log lines of a member with this message.
fn lines(cluster: &Cluster, at: usize, message: &str) -> Vec<Value> {
    let log = cluster.member(at).log();
    let lines = log.lines().filter(|line| line.contains(message));
    lines.filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Waits until a message was logged this many times.
fn wait_for(cluster: &Cluster, at: usize, message: &str, times: usize) -> Vec<Value> {
    let found = e2e::wait_until(TIMEOUT, || {
        Some(lines(cluster, at, message)).filter(|lines| lines.len() >= times)
    });
    found.unwrap_or_else(|| {
        panic!("{message:?} was not logged {times} times: {}", cluster.member(at).log_tail())
    })
}

/// Asserts that a log line is a warning with a remedy, and that its fields contain these texts.
fn assert_warning(line: &Value, fields: &[(&str, &str)]) {
    assert_eq!(line["level"], "warn", "{line}");
    assert!(line["remedy"].as_str().is_some_and(|remedy| !remedy.is_empty()), "{line}");
    for (field, words) in fields {
        let has_words = line[field].to_string().contains(words);
        assert!(has_words, "{field} lacks {words:?}: {line}");
    }
}

/// One member has another `--initial-cluster-token` than the others.
#[test]
fn a_cluster_id_mismatch_is_logged_once_per_member() {
    const REFUSED: &str = "request cluster ID mismatch";
    const IGNORED: &str = "request sent was ignored by remote peer due to cluster ID mismatch";
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("token", &[&pintle; 3], &FLAGS).unwrap();
    let own = cluster.list_members().unwrap();
    cluster.kill(2).unwrap();
    cluster.wipe(2).unwrap();
    cluster.add_flag(2, "--initial-cluster-token=another");
    cluster.restart_without_waiting(2).unwrap();
    for (at, times) in [(0, 1), (1, 1), (2, 2)] {
        wait_for(&cluster, at, REFUSED, times);
        wait_for(&cluster, at, IGNORED, times);
    }
    e2e::sleep(MANY_ATTEMPTS);
    let id = |at: usize| {
        let url = cluster.peer_url(at);
        let member = own.iter().find(|member| member.peer_urls.iter().any(|it| it == url));
        format!("{:x}", member.unwrap().id)
    };
    for (at, times) in [(0, 1), (1, 1), (2, 2)] {
        let (refused, ignored) = (lines(&cluster, at, REFUSED), lines(&cluster, at, IGNORED));
        assert_eq!((refused.len(), ignored.len()), (times, times), "m{at}");
        let other = cluster.peer_url(if at == 2 { 0 } else { 2 });
        let of_other = |line: &&Value| line["remote-peer-urls"][0] == other;
        let refused =
            refused.iter().find(of_other).expect("a line with the URL of the other member");
        let ignored =
            ignored.iter().find(of_other).expect("a line with the URL of the other member");
        assert_warning(refused, &[("remedy", "--initial-cluster-token")]);
        assert_warning(ignored, &[("remedy", "--initial-cluster-token")]);
        let clusters = |line: &Value| {
            let id = |field: &str| line[field].as_str().unwrap().to_owned();
            (id("local-member-cluster-id"), id("remote-peer-cluster-id"))
        };
        assert_eq!(clusters(refused), clusters(ignored));
        let (local, remote) = clusters(refused);
        assert_ne!(local, remote);
        if at != 2 {
            assert_eq!(refused["local-member-id"], id(at));
            assert_eq!(ignored["remote-peer-id"], id(2));
        }
    }
}

#[test]
fn an_unreachable_member_is_logged_once_per_outage_and_reason() {
    const UNHEALTHY: &str = "prober detected unhealthy status";
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("down", &[&pintle; 3], &FLAGS).unwrap();
    let (id, url) = (format!("{:x}", cluster.id(1).unwrap()), cluster.peer_url(1).to_owned());
    let wait_for_probe = |cluster: &Cluster, after: u64| {
        let is_probed = || (probes(cluster, 0, &id) > after).then_some(());
        e2e::wait_until(TIMEOUT, is_probed).expect("the member is probed");
    };
    let reports = |cluster: &Cluster| {
        let mut lines = lines(cluster, 0, UNHEALTHY);
        lines.retain(|line| line["remote-peer-id"] == *id);
        lines
    };
    wait_for_probe(&cluster, 0);
    for _ in 0..2 {
        // On a busy machine, the member may have been reported while it started.
        let earlier = reports(&cluster).len();
        cluster.kill(1).unwrap();
        let is_reported = || Some(reports(&cluster)).filter(|lines| lines.len() > earlier);
        let lines = e2e::wait_until(TIMEOUT, is_reported).expect("the member is reported");
        assert_warning(lines.last().unwrap(), &[("remote-peer-urls", &*url)]);
        e2e::sleep(MANY_ATTEMPTS);
        // The proxy in front of the member ends connections in several ways.
        let reasons = reports(&cluster).split_off(earlier);
        let reasons: Vec<_> = reasons.iter().map(|line| line["error"].to_string()).collect();
        let different: BTreeSet<_> = reasons.iter().collect();
        assert_eq!(different.len(), reasons.len(), "{reasons:?}");
        let probed = probes(&cluster, 0, &id);
        cluster.restart(1).unwrap();
        wait_for_probe(&cluster, probed);
    }
}

/// Returns the number of successful probes of a member.
fn probes(cluster: &Cluster, at: usize, id: &str) -> u64 {
    let name = format!("etcd_network_peer_round_trip_time_seconds_count{{To=\"{id}\"}}");
    metric(cluster, at, &name).unwrap_or_default()
}

fn metric(cluster: &Cluster, at: usize, name: &str) -> Option<u64> {
    let (_, metrics) = cluster.member(at).get("/metrics").ok()?;
    let line = metrics.lines().find_map(|line| line.strip_prefix(name))?;
    line.trim().parse().ok()
}

#[test]
fn a_lost_quorum_logs_the_unreachable_members_and_counts_pending_proposals() {
    const LEADERLESS: &str = "the cluster has no leader";
    const PENDING: &str = "etcd_server_proposals_pending";
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("quorum", &[&pintle; 3], &FLAGS).unwrap();
    let urls = [1, 2].map(|at| cluster.peer_url(at).to_owned());
    for _ in 0..2 {
        // On a busy machine, the first election may have been reported too.
        let times = lines(&cluster, 0, LEADERLESS).len() + 1;
        cluster.kill(1).unwrap();
        cluster.kill(2).unwrap();
        let lines = wait_for(&cluster, 0, LEADERLESS, times);
        let line = lines.last().unwrap();
        assert_warning(line, &urls.each_ref().map(|url| ("unreachable-members", &**url)));
        let counts = ["voting-members", "connected-members", "quorum"].map(|it| line[it].as_u64());
        assert_eq!(counts, [Some(3), Some(1), Some(2)], "{line}");
        let address = cluster.member(0).address();
        let puts: Vec<_> = (0..3)
            .map(|_| {
                cluster.runtime().spawn(async move {
                    let put = PutRequest { key: "k".into(), ..PutRequest::default() };
                    GrpcClient::connect(address).await.unwrap().call(&put).await
                })
            })
            .collect();
        let pending = |count| {
            let reached = || (metric(&cluster, 0, PENDING) == Some(count)).then_some(());
            e2e::wait_until(TIMEOUT, reached)
        };
        pending(3).expect("three puts are pending");
        for put in puts {
            let refused = cluster.runtime().block_on(put).unwrap().unwrap_err();
            assert_eq!((refused.code, &*refused.message), (4, "context deadline exceeded"));
        }
        pending(0).expect("no put is pending");
        assert_eq!(self::lines(&cluster, 0, LEADERLESS).len(), times);
        cluster.restart_all_as(&[1, 2], &pintle).unwrap();
        cluster.wait_for_leader().unwrap();
    }
}
