//! Log messages about a misconfigured or incomplete cluster: each one has the cause, the member and
//! a remedy, and is logged once.

use std::collections::BTreeSet;
use std::time::Duration;

use pintle_e2e::{Cluster, GrpcClient, Server};
use pintle_proto::etcdserverpb::{MemberUpdateRequest, PutRequest};
use serde_json::Value;

use super::FLAGS;
use crate::verdicts;

/// Time limit for a log message.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Enough time for many connection attempts, and for another health probe.
const MANY_ATTEMPTS: Duration = Duration::from_secs(5);
const OTHER_URLS: &str = "member advertises other peer URLs than the cluster has";
const LEADERLESS: &str = "the cluster has no leader";

/// Returns the log lines of a member with this message.
fn lines(cluster: &Cluster, at: usize, message: &str) -> Vec<Value> {
    let log = cluster.member(at).log();
    let lines = log.lines().filter(|line| line.contains(message));
    lines.filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Waits until a message was logged this many times.
fn wait_for(cluster: &Cluster, at: usize, message: &str, times: usize) -> Vec<Value> {
    let found = pintle_e2e::wait_until(TIMEOUT, || {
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
    pintle_e2e::sleep(MANY_ATTEMPTS);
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
    let reports = |cluster: &Cluster| {
        let mut lines = lines(cluster, 0, UNHEALTHY);
        lines.retain(|line| line["remote-peer-id"] == *id);
        lines
    };
    let wait_for_report = |cluster: &Cluster, earlier: usize| {
        let report = pintle_e2e::wait_until(TIMEOUT, || reports(cluster).into_iter().nth(earlier));
        assert_warning(&report.expect("the member is reported"), &[("remote-peer-urls", &*url)]);
    };
    cluster.kill(1).unwrap();
    // The new log has no reports from the start of the cluster.
    cluster.restart(0).unwrap();
    wait_for_report(&cluster, 0);
    pintle_e2e::sleep(MANY_ATTEMPTS);
    // The proxy in front of the member ends connections in several ways.
    let reasons: Vec<_> = reports(&cluster).iter().map(|line| line["error"].to_string()).collect();
    let different: BTreeSet<_> = reasons.iter().collect();
    assert_eq!(different.len(), reasons.len(), "{reasons:?}");

    cluster.restart(1).unwrap();
    let is_probed = || (probes(&cluster, 0, &id) > 0).then_some(());
    pintle_e2e::wait_until(TIMEOUT, is_probed).expect("the member is probed");
    let earlier = reports(&cluster).len();
    cluster.kill(1).unwrap();
    wait_for_report(&cluster, earlier);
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
fn each_lost_quorum_is_logged_with_the_unreachable_members() {
    let pintle = Server::pintle();
    // The warning comes some election timeouts after the connections have ended.
    let flags = ["--election-timeout=2000", "--unsafe-no-fsync"];
    let mut cluster = Cluster::start("quorum", &[&pintle; 3], &flags).unwrap();
    let urls = [1, 2].map(|at| cluster.peer_url(at).to_owned());
    for _ in 0..2 {
        let line = lose_quorum(&mut cluster).pop().unwrap();
        assert_warning(&line, &urls.each_ref().map(|url| ("unreachable-members", &**url)));
        let counts = ["voting-members", "connected-members", "quorum"].map(|it| line[it].as_u64());
        assert_eq!(counts, [Some(3), Some(1), Some(2)], "{line}");
        cluster.restart_all_as(&[1, 2], &pintle).unwrap();
    }
}

/// Kills all members but the first one, and returns its warnings when there is a new one.
fn lose_quorum(cluster: &mut Cluster) -> Vec<Value> {
    // A follower misses its leader at once.
    cluster.move_leader(2).unwrap();
    // On a busy machine, an election may have been reported too.
    let times = lines(cluster, 0, LEADERLESS).len() + 1;
    cluster.kill(1).unwrap();
    cluster.kill(2).unwrap();
    wait_for(cluster, 0, LEADERLESS, times)
}

#[test]
fn a_lost_quorum_is_logged_once_and_pending_proposals_are_counted() {
    const PENDING: &str = "etcd_server_proposals_pending";
    let mut cluster = Cluster::start("pending", &[&Server::pintle(); 3], &[]).unwrap();
    let times = lose_quorum(&mut cluster).len();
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
        pintle_e2e::wait_until(TIMEOUT, reached)
    };
    pending(3).expect("three puts are pending");
    for put in puts {
        let refused = cluster.runtime().block_on(put).unwrap().unwrap_err();
        assert_eq!((refused.code, &*refused.message), (4, "context deadline exceeded"));
    }
    pending(0).expect("no put is pending");
    assert_eq!(lines(&cluster, 0, LEADERLESS).len(), times);
}

/// Restarts a member with a new peer port, and returns its URL.
fn move_to_another_port(cluster: &mut Cluster, at: usize) -> String {
    let url = format!("http://127.0.0.1:{}", pintle_e2e::free_port());
    cluster.add_flag(at, &format!("--listen-peer-urls={url}"));
    cluster.add_flag(at, &format!("--initial-advertise-peer-urls={url}"));
    cluster.restart(at).unwrap();
    url
}

#[test]
fn a_member_that_restarts_with_another_peer_url_is_reported_until_it_is_updated() {
    let mut cluster = Cluster::start("moved", &[&Server::pintle(); 3], &FLAGS).unwrap();
    let (id, old) = (cluster.id(2).unwrap(), cluster.peer_url(2).to_owned());
    // An outdated option does no harm while the member is reached at the URL in the list.
    cluster.add_flag(1, "--initial-advertise-peer-urls=http://127.0.0.1:1");
    cluster.restart(1).unwrap();
    let new = move_to_another_port(&mut cluster, 2);
    let command = format!("member update {id:x} --peer-urls={new}");
    for at in 0..3 {
        let line = &wait_for(&cluster, at, OTHER_URLS, 1)[0];
        assert_warning(line, &[("peer-urls-in-cluster", &old), ("remedy", &command)]);
    }
    verdicts::assert_warning(cluster.member(0), &["m2 advertises", &old, &command]);

    let update = MemberUpdateRequest { id, peer_urls: vec![new] };
    cluster.call_until_ok(0, &update).unwrap();
    let has_metric = |at| {
        let (_, metrics) = cluster.member(at).get("/metrics").unwrap();
        metrics.contains("pintle_peer_url_mismatch")
    };
    pintle_e2e::wait_until(TIMEOUT, || (!(0..3).any(has_metric)).then_some(())).unwrap();
    assert!(!verdicts::diagnose(cluster.member(0), &[]).stdout.contains("advertises"));
    for at in 0..3 {
        assert_eq!(lines(&cluster, at, OTHER_URLS).len(), 1, "m{at}");
    }
}

#[test]
fn a_sole_member_is_reported_only_if_it_does_not_answer_at_its_listed_peer_url() {
    let mut cluster = Cluster::start("moved-sole", &[&Server::pintle()], &FLAGS).unwrap();
    let old = cluster.peer_url(0).to_owned();
    let by_name = old.replace("127.0.0.1", "localhost");
    cluster.add_flag(0, &format!("--initial-advertise-peer-urls={by_name}"));
    cluster.restart(0).unwrap();
    pintle_e2e::sleep(MANY_ATTEMPTS);
    assert_eq!(lines(&cluster, 0, OTHER_URLS).len(), 0);
    let new = move_to_another_port(&mut cluster, 0);
    let line = &wait_for(&cluster, 0, OTHER_URLS, 1)[0];
    assert_warning(line, &[("peer-urls-in-cluster", &old), ("advertised-peer-urls", &new)]);
}
