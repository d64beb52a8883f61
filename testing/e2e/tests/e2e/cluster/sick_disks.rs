//! Members with stalled and slow disks: probes, the leadership, and clients that must move.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use pintle_e2e::{
    BackgroundClient, ClientOptions, Cluster, Files, GrpcClient, RunningCommand, Server,
};
use pintle_env::{Clock as _, RealClock};
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, RangeRequest,
    WatchCreateRequest, WatchRequest, WatchResponse,
};

use super::leader_priority::peer_status;
use crate::clients::find_client;
use crate::timing::TIMEOUT;

const SLOW: Duration = Duration::from_millis(300);
/// Time in which a protection would act on an idle machine, for tests that it does not.
const QUIET_TIME: Duration = Duration::from_secs(4);
const TRANSFERS: &str = "pintle_server_slow_disk_transfers_total";
const MOVING: &str = "pintle_server_moving_clients";
const MOVE: &str = "--move-clients";
const STALLED: &str = "pintle_disk_stalled";

/// Starts three members, of which the first runs pintle and leads.
fn start(name: &str, others: &Server, flags: &[&str]) -> Cluster {
    let servers = [&Server::pintle(), others, others];
    let cluster = Cluster::start_with_sync_faults(name, &servers, flags).unwrap();
    cluster.move_leader(0).unwrap();
    cluster
}

fn start_writes(cluster: &Cluster) -> BackgroundClient {
    cluster.start_client(ClientOptions { leases: 0, ..ClientOptions::default() }).unwrap()
}

/// Watches a key at the first member.
fn watch(cluster: &Cluster, key: &'static str) -> pintle_e2e::Call {
    cluster.runtime().block_on(async {
        let client = GrpcClient::connect(cluster.member(0).address()).await.unwrap();
        let mut watch = client.open(pintle_proto::rpc::WATCH.path).await.unwrap();
        let create = WatchCreateRequest { key: key.into(), ..Default::default() };
        let request_union = Some(RequestUnion::CreateRequest(create));
        watch.send(&WatchRequest { request_union }).unwrap();
        assert!(watch.next::<WatchResponse>().await.unwrap().unwrap().created);
        watch
    })
}

pub(super) fn metric(cluster: &Cluster, at: usize, name: &str) -> u64 {
    let (_, page) = cluster.member(at).get("/metrics").unwrap();
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.expect(name).parse().unwrap()
}

#[track_caller]
pub(super) fn wait_for_metric(cluster: &Cluster, at: usize, name: &str, value: u64) {
    let found =
        pintle_e2e::wait_until(TIMEOUT, || (metric(cluster, at, name) == value).then_some(()));
    assert!(found.is_some(), "{name} is not {value}: {}", cluster.member(at).log_tail());
}

#[test]
fn probes_answer_during_a_stall_and_report_it() {
    let cluster = Cluster::start_with_sync_faults("stall", &[&Server::pintle()], &[MOVE]).unwrap();
    let get = |path| cluster.member(0).get(path).unwrap();
    cluster.stall_syncs(0, Files::Log);
    let _writes = start_writes(&cluster);
    wait_for_metric(&cluster, 0, STALLED, 1);
    // Connections go to the threads in turn.
    for _ in 0..std::thread::available_parallelism().unwrap().get() {
        assert_eq!(get("/livez").0, 200);
    }
    let (code, checks) = get("/readyz");
    assert!(code == 503 && checks.contains("[-]disk failed: the disk is stalled"), "{checks}");
    assert!(get("/health").1.contains("DISK STALLED"));
    assert_eq!(get("/health?serializable=true").0, 200);
    assert_eq!(get("/readyz?exclude=disk").0, 200);
    assert_eq!(cluster.status(0).unwrap().errors, ["etcdserver: disk is stalled"]);
    assert_eq!(metric(&cluster, 0, MOVING), 0, "a sole member keeps its clients");

    cluster.heal_syncs(0);
    wait_for_metric(&cluster, 0, STALLED, 0);
    assert!(metric(&cluster, 0, "pintle_disk_stalls_total") > 0);
    let log = cluster.member(0).log();
    let stall = log.lines().find(|line| line.contains(r#""msg":"disk is stalled""#));
    assert!(stall.is_some_and(|line| line.contains(".wal")), "{log}");
}

#[test]
fn large_writes_wait_for_the_commits_of_the_db_file_and_small_ones_pass() {
    let flags = ["--request-memory-bytes=8388608"];
    let cluster = Cluster::start_with_sync_faults("commits", &[&Server::pintle()], &flags).unwrap();
    let put = |bytes| {
        let value = vec![7; bytes].into();
        cluster.call(0, &PutRequest { key: "key".into(), value, ..PutRequest::default() })
    };
    cluster.stall_syncs(0, Files::Db);
    let applied = (0..20).take_while(|_| put(1 << 20).is_ok()).count();
    assert_eq!(applied, 8, "the budget, and four times the smallest window");
    put(1).unwrap();
    cluster.heal_syncs(0);
    put(1 << 20).unwrap();
}

#[test]
fn a_leader_with_a_slow_log_or_a_stalled_db_file_hands_over() {
    let cluster = start("handover", &Server::pintle(), &["--enable-v2"]);
    cluster.delay_all(Duration::from_millis(5));
    check_handover(&cluster);
}

#[test]
#[ignore = "needs etcd"]
fn a_leader_with_a_slow_log_or_a_stalled_db_file_hands_over_to_etcd() {
    check_handover(&start("handover", &Server::etcd(), &[]));
}

fn check_handover(cluster: &Cluster) {
    let writes = start_writes(cluster);
    for (files, delay) in [(Files::Log, SLOW * 2), (Files::Db, Duration::MAX)] {
        let before = metric(cluster, 0, TRANSFERS);
        cluster.slow_syncs(0, files, delay);
        let handed_over = pintle_e2e::wait_until(TIMEOUT, || {
            let leader = cluster.wait_for_leader().unwrap();
            let has_transferred = metric(cluster, 0, TRANSFERS) > before;
            if leader != 0 && !has_transferred {
                // A busy machine has caused an election.
                cluster.move_leader(0).unwrap();
            }
            (leader != 0 && has_transferred).then_some(())
        });
        assert!(handed_over.is_some(), "{files:?}: {}", cluster.member(0).log_tail());
        cluster.heal_syncs(0);
    }
    assert!(writes.finish().unwrap().lost_writes.is_empty());
}

#[test]
fn an_idle_leader_with_a_stalled_db_file_hands_over() {
    let cluster = start("idle-handover", &Server::pintle(), &["--election-timeout=3000"]);
    // The entry with the cluster version could otherwise serve as the probe.
    cluster.member(0).wait_for_cluster_version("3.7").unwrap();
    cluster.stall_syncs(0, Files::Db);
    cluster.call_until_ok(0, &PutRequest { key: "key".into(), ..PutRequest::default() }).unwrap();
    wait_for_metric(&cluster, 0, TRANSFERS, 1);
}

#[test]
fn the_leader_and_the_clients_stay_if_all_disks_are_sick() {
    let mut cluster = start("all-sick", &Server::pintle(), &["--disk-stall-timeout=4s", MOVE]);
    // Its disk is healthy, but it is no part of a quorum.
    cluster.add_member(&Server::pintle(), true).unwrap();
    // The leader comes last, so that it is never the only one.
    (0..3).rev().for_each(|at| cluster.slow_syncs(at, Files::Log, SLOW));
    let writes = start_writes(&cluster);
    writes.wait_for_writes(10).unwrap();
    (0..3).rev().for_each(|at| cluster.stall_syncs(at, Files::Db));
    (0..3).for_each(|at| wait_for_metric(&cluster, at, STALLED, 1));
    writes.wait_for_writes(10).unwrap();
    // This member serves no more reads. The others do, but clients would be no better off there.
    cluster.stall_syncs(2, Files::All);
    cluster.call_until_ok(0, &PutRequest { key: "key".into(), ..PutRequest::default() }).unwrap();
    pintle_e2e::sleep(QUIET_TIME);
    for at in 0..3 {
        assert_eq!(metric(&cluster, at, TRANSFERS) + metric(&cluster, at, MOVING), 0, "m{at}");
    }
}

/// Puts a value in the background, whatever becomes of the call.
fn start_put(cluster: &Cluster, at: usize, bytes: usize) {
    let address = cluster.member(at).address();
    let put = PutRequest { key: "key".into(), value: vec![7; bytes].into(), ..Default::default() };
    cluster.runtime().spawn(async move {
        let client = GrpcClient::connect(address).await.unwrap();
        client.call(&put).await.ok()
    });
}

#[test]
fn leases_are_renewed_while_all_disks_stall() {
    let cluster = start("all-stall", &Server::pintle(), &["--election-timeout=10000"]);
    let grant = LeaseGrantRequest { ttl: 600, ..Default::default() };
    let lease = cluster.call_until_ok(0, &grant).unwrap().id;
    (0..3).rev().for_each(|at| cluster.stall_syncs(at, Files::All));
    // This is more than the log writes without a sync.
    (0..18).for_each(|number| start_put(&cluster, number % 3, 1 << 20));
    (0..3).for_each(|at| wait_for_metric(&cluster, at, STALLED, 1));
    for at in 0..3 {
        let renewed = cluster.runtime().block_on(async {
            let client = GrpcClient::connect(cluster.member(at).address()).await.unwrap();
            let mut renewals = client.open(pintle_proto::rpc::LEASE_KEEP_ALIVE.path).await.unwrap();
            renewals.send(&LeaseKeepAliveRequest { id: lease }).unwrap();
            renewals.next::<LeaseKeepAliveResponse>().await
        });
        assert_eq!(renewed.unwrap().unwrap().ttl, 600, "m{at}");
    }
}

#[test]
fn a_stalled_leader_stays_if_the_idle_disks_of_the_others_have_stalled_too() {
    let cluster = start("idle-stall", &Server::pintle(), &["--disk-stall-timeout=8s"]);
    // A put that the others have synced gives the db file of the leader something to commit.
    cluster.stall_syncs(0, Files::Db);
    cluster.call_until_ok(0, &PutRequest { key: "key".into(), ..PutRequest::default() }).unwrap();
    (1..3).for_each(|at| cluster.stall_syncs(at, Files::Log));
    wait_for_metric(&cluster, 0, STALLED, 1);
    pintle_e2e::sleep(QUIET_TIME);
    assert_eq!(metric(&cluster, 0, TRANSFERS), 0);
}

#[test]
fn by_default_a_client_is_served_through_a_stall_and_a_slow_disk() {
    let cluster = start("only-endpoint", &Server::pintle(), &[]);
    cluster.move_leader(1).unwrap();
    let connect = GrpcClient::connect(cluster.member(0).address());
    let client = cluster.runtime().block_on(connect).unwrap();
    let put = PutRequest { key: "key".into(), ..PutRequest::default() };
    cluster.stall_syncs(0, Files::Log);
    cluster.call_until_ok(1, &put).unwrap();
    wait_for_metric(&cluster, 0, STALLED, 1);
    pintle_e2e::sleep(QUIET_TIME);
    connect_and_wait(&cluster, 0).read_exact(&mut [0; 9]).unwrap();
    cluster.slow_syncs(0, Files::Log, SLOW * 4);
    let served =
        pintle_e2e::wait_until(TIMEOUT, || cluster.runtime().block_on(client.call(&put)).ok());
    assert!(served.is_some(), "the connection from before the stall is not served");
}

#[test]
#[ignore = "needs etcd"]
fn a_follower_serves_ahead_of_its_log_fails_its_health_check_and_leaves_files_for_etcd() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let flags = &crate::timing::STABLE_LEADER[..1];
    let mut cluster = start("ahead", &etcd, flags);
    // etcd ignores an unknown variable.
    cluster.set_variable("ETCD_DISK_STALL_TIMEOUT", "10m");
    cluster.move_leader(1).unwrap();
    cluster.restart(0).unwrap();
    let mut watch = watch(&cluster, "key");
    cluster.stall_syncs(0, Files::Log);
    let get = RangeRequest { key: "key".into(), ..RangeRequest::default() };
    for version in 1..=20 {
        let put = PutRequest { key: "key".into(), ..PutRequest::default() };
        cluster.call(version as usize % 2, &put).unwrap();
        assert_eq!(cluster.call(0, &get).unwrap().kvs[0].version, version);
        let response = cluster.runtime().block_on(watch.next::<WatchResponse>());
        assert_eq!(response.unwrap().unwrap().events.len(), 1);
    }
    let status = cluster.status(0).unwrap();
    assert!(status.raft_applied_index + 20 <= status.raft_index, "{status:?}");
    let mut health = Command::new(pintle.path);
    health.args(["endpoint", "health", "--endpoints", &cluster.member(0).endpoint()]);
    let output = pintle_e2e::run(&mut health, "", cluster.temp_dir().path()).unwrap();
    assert!(output.code == 1 && output.stderr.contains("is unhealthy"), "{output:?}");

    cluster.kill(0).unwrap();
    cluster.heal_syncs(0);
    cluster.restart_as(0, &etcd).unwrap();
    assert_eq!(cluster.call_until_ok(0, &get).unwrap().kvs[0].version, 20);
}

#[test]
fn each_protection_can_be_turned_off() {
    let flags = ["--slow-leader-transfer=false", "--disk-stall-timeout=0"];
    let cluster = start("unprotected", &Server::pintle(), &flags);
    let _writes = start_writes(&cluster);
    cluster.slow_syncs(0, Files::Log, SLOW);
    pintle_e2e::sleep(QUIET_TIME);
    cluster.move_leader(1).unwrap();
    cluster.stall_syncs(0, Files::Log);
    cut(&cluster, 0, 1);
    pintle_e2e::sleep(QUIET_TIME);
    assert_eq!([TRANSFERS, MOVING, STALLED].map(|name| metric(&cluster, 0, name)), [0; 3]);
}

#[test]
fn a_stalled_leader_that_reaches_only_one_member_lets_the_others_write() {
    for flags in [&[][..], &["--slow-leader-transfer=false"]] {
        let cluster = start("stall-and-cut", &Server::pintle(), flags);
        cut(&cluster, 0, 2);
        cluster.stall_syncs(0, Files::Log);
        let put = PutRequest { key: "key".into(), ..PutRequest::default() };
        cluster.call_until_ok(1, &put).unwrap();
    }
}

/// The read timeout keeps cut streams open and makes etcd's heartbeats rare. The election timeout
/// gives a busy machine the time to deliver the reports.
const LONG_TIMEOUTS: [&str; 2] = ["--raft-read-timeout=10m", "--election-timeout=3000"];

/// Waits until a member is connected to all others. Only such streams can become silent.
fn wait_for_streams(cluster: &Cluster, at: usize) {
    let is_connected = || {
        let response = peer_status(cluster, at);
        let report: serde_json::Value =
            serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()?;
        (report["reaches"].as_array()?.len() == cluster.size() - 1).then_some(())
    };
    pintle_e2e::wait_until(TIMEOUT, is_connected).expect("all streams are open");
}

/// Stalls the log of the first member during a write, once another one reports a silent stream.
fn stall_after_report_of_silence(cluster: &Cluster, reporter: usize) {
    let reports = || peer_status(cluster, reporter).contains(r#""silent":"#).then_some(());
    pintle_e2e::wait_until(TIMEOUT, reports).expect("a stream is silent");
    cluster.stall_syncs(0, Files::Log);
    start_put(cluster, 0, 1);
}

fn write_through_successor(cluster: &Cluster) {
    let first = cluster.status(0).unwrap().header.unwrap().member_id;
    let has_successor = || cluster.status(1).filter(|status| ![0, first].contains(&status.leader));
    pintle_e2e::wait_until(TIMEOUT, has_successor).expect("another member leads");
    cluster.call_until_ok(1, &PutRequest { key: "key".into(), ..PutRequest::default() }).unwrap();
}

#[test]
fn a_stalled_leader_does_not_hand_over_while_the_others_do_not_reach_each_other() {
    let cluster = start("cut-followers", &Server::pintle(), &LONG_TIMEOUTS);
    wait_for_streams(&cluster, 1);
    cut(&cluster, 1, 2);
    stall_after_report_of_silence(&cluster, 1);
    let is_mute = || cluster.member(0).log().contains("pausing heartbeats").then_some(());
    pintle_e2e::wait_until(TIMEOUT, is_mute).expect("the leader pauses");
    assert_eq!(metric(&cluster, 0, TRANSFERS), 0);
    cluster.heal();
    write_through_successor(&cluster);
}

#[test]
#[ignore = "needs etcd"]
fn a_stalled_leader_is_replaced_although_rare_heartbeats_of_etcd_look_like_a_cut() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let servers = [&pintle, &pintle, &etcd];
    let cluster = Cluster::start_with_sync_faults("false-cut", &servers, &LONG_TIMEOUTS).unwrap();
    cluster.move_leader(0).unwrap();
    stall_after_report_of_silence(&cluster, 1);
    write_through_successor(&cluster);
    assert!(cluster.member(0).log().contains("pausing heartbeats"));
}

#[test]
fn a_stalled_leader_of_five_passes_over_the_member_that_reaches_no_other() {
    let pintle = Server::pintle();
    let flags = [&LONG_TIMEOUTS[..], &["--disk-stall-timeout=0"]].concat();
    let mut cluster = Cluster::start_with_sync_faults("five", &[&pintle; 5], &flags).unwrap();
    cluster.move_leader(0).unwrap();
    // The last member then has the longest connection, which makes it the usual successor.
    for at in 1..4 {
        cluster.stop(at).unwrap();
        cluster.restart(at).unwrap();
    }
    let last = format!(r#""transferee-member-id":"{:x}""#, cluster.id(4).unwrap());
    let earlier_bytes = cluster.member(0).log().len();
    wait_for_streams(&cluster, 4);
    (1..4).for_each(|at| cut(&cluster, at, 4));
    stall_after_report_of_silence(&cluster, 4);
    write_through_successor(&cluster);
    let log = &cluster.member(0).log()[earlier_bytes..];
    assert!(log.contains("transferring leadership because") && !log.contains(&last), "{log}");
}

#[test]
fn a_stalled_leader_waits_for_a_member_with_a_longer_election_timeout() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start_with_sync_faults("patience", &[&pintle; 5], &[]).unwrap();
    cluster.add_flag(2, "--election-timeout=3000");
    cluster.stop(2).unwrap();
    cluster.restart(2).unwrap();
    cluster.move_leader(0).unwrap();
    cluster.kill(4).unwrap();
    cut(&cluster, 0, 3);
    cluster.stall_syncs(0, Files::Log);
    cluster.call_until_ok(1, &PutRequest { key: "key".into(), ..PutRequest::default() }).unwrap();
}

#[test]
fn a_stalled_leader_stays_and_serves_reads_if_another_member_is_down() {
    let mut cluster = start("stall-and-down", &Server::pintle(), &[]);
    let put = PutRequest { key: "key".into(), ..PutRequest::default() };
    // The entry with the cluster version is the last one that the members add themselves.
    let has_version = || cluster.member(0).get("/version").unwrap().1.contains(r#"cluster":"3.7"#);
    pintle_e2e::wait_until(TIMEOUT, || has_version().then_some(())).unwrap();
    cluster.call_until_ok(0, &put).unwrap();
    let before = cluster.status(0).unwrap();
    let losses = cluster.member(1).log().matches("lost leader").count();
    cluster.kill(2).unwrap();
    cluster.stall_syncs(0, Files::Log);
    start_put(&cluster, 0, 1);
    let has_lost_leader = || cluster.member(1).log().matches("lost leader").count() > losses;
    pintle_e2e::wait_until(TIMEOUT, || has_lost_leader().then_some(())).expect("the leader pauses");
    let get = RangeRequest { key: "key".into(), ..RangeRequest::default() };
    cluster.call_until_ok(1, &get).unwrap();
    // Any entry beside the put would make the next write wait for two syncs.
    cluster.heal_syncs(0);
    cluster.call(0, &put).unwrap();
    let after = cluster.status(0).unwrap();
    assert_eq!((after.raft_term, after.raft_index), (before.raft_term, before.raft_index + 2));
}

#[test]
fn a_member_with_a_quick_disk_waits_for_the_vote_of_a_slow_one() {
    let mut cluster = start("slow-voter", &Server::pintle(), &["--election-timeout=1000"]);
    // Only the quick member has the last entry, so the slow one cannot win.
    cluster.block(0, 2);
    let put = PutRequest { key: "key".into(), ..PutRequest::default() };
    cluster.call_until_ok(1, &put).unwrap();
    cluster.slow_syncs(2, Files::Log, Duration::from_millis(1700));
    cluster.kill(0).unwrap();
    cluster.call_until_ok(1, &put).unwrap();
}

#[test]
fn a_leader_is_elected_if_each_sync_takes_most_of_an_election_timeout() {
    let mut cluster = start("slow-election", &Server::pintle(), &["--election-timeout=1000"]);
    (1..3).for_each(|at| cluster.slow_syncs(at, Files::Log, Duration::from_millis(900)));
    cluster.kill(0).unwrap();
    let put = PutRequest { key: "key".into(), ..PutRequest::default() };
    cluster.call_until_ok(1, &put).unwrap();
}

#[test]
fn a_write_that_the_previous_leader_forwards_succeeds_although_commits_are_slow() {
    let cluster = start("late-entry", &Server::pintle(), &["--election-timeout=8000"]);
    let put = PutRequest { key: "key".into(), ..PutRequest::default() };
    (0..3).for_each(|at| drop(cluster.call(at, &put).unwrap()));
    (0..3).for_each(|at| cluster.slow_syncs(at, Files::Log, SLOW * 3));
    // The put stays on its way to the first leader until the last member knows the second one.
    cluster.block(2, 0);
    std::thread::scope(|scope| {
        let write = scope.spawn(|| cluster.call(2, &put));
        wait_for_metric(&cluster, 2, "etcd_server_proposals_pending", 1);
        let leader = cluster.status(2).unwrap().leader;
        scope.spawn(|| cluster.move_leader(1).unwrap());
        let has_changed = || cluster.status(2).filter(|it| ![0, leader].contains(&it.leader));
        pintle_e2e::wait_until(TIMEOUT, has_changed).unwrap();
        cluster.heal();
        write.join().unwrap().unwrap();
    });
}

#[test]
fn reads_are_answered_if_a_round_trip_takes_most_of_a_second() {
    let cluster = start("far-reads", &Server::pintle(), &["--election-timeout=5000"]);
    cluster.delay_all(Duration::from_millis(350));
    let get = RangeRequest { key: "key".into(), ..RangeRequest::default() };
    (0..2).for_each(|at| drop(cluster.call(at, &get).unwrap()));
}

pub(super) fn cut(cluster: &Cluster, one: usize, other: usize) {
    cluster.block(one, other);
    cluster.block(other, one);
}

/// Opens an HTTP/2 connection like a gRPC library, which then waits for the server's settings.
fn connect_and_wait(cluster: &Cluster, at: usize) -> TcpStream {
    let mut stream = TcpStream::connect(cluster.member(at).address()).unwrap();
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").unwrap();
    stream
}

#[test]
fn a_stalled_follower_sends_its_clients_away_only_while_others_serve() {
    let mut cluster = start("move", &Server::pintle(), &["--auto-tls", MOVE]);
    cluster.move_leader(1).unwrap();
    let mut watch = watch(&cluster, "unused");
    cluster.stall_syncs(0, Files::Log);
    let put = PutRequest { key: "key".into(), ..PutRequest::default() };
    (0..2).for_each(|_| drop(cluster.call_until_ok(1, &put).unwrap()));
    let ended = cluster.runtime().block_on(pintle_e2e::reply_within(TIMEOUT, watch.finish()));
    assert_eq!(ended.unwrap_err().message, "etcdserver: request timed out");

    // A client that sends its request at once is still served.
    let read = RangeRequest { key: "key".into(), serializable: true, ..RangeRequest::default() };
    let mut waiting = connect_and_wait(&cluster, 0);
    cluster.call(0, &read).unwrap();
    let mut ctl = Command::new(Server::pintle().path);
    ctl.args(["ctl", "--insecure-skip-tls-verify", "--dial-timeout=30s", "get", "--consistency=s"]);
    ctl.args(["key", &format!("--endpoints=https://{}", cluster.member(0).address())]);
    let output = pintle_e2e::run(&mut ctl, "", cluster.temp_dir().path()).unwrap();
    assert_eq!(output.code, 0, "pintle ctl is served over TLS, too: {output:?}");
    waiting.set_read_timeout(Some(SLOW)).unwrap();
    assert_eq!(waiting.read(&mut [0; 9]).unwrap_err().kind(), ErrorKind::WouldBlock);

    (1..3).for_each(|at| cluster.kill(at).unwrap());
    waiting.set_read_timeout(Some(TIMEOUT)).unwrap();
    waiting.read_exact(&mut [0; 9]).unwrap();
    assert_eq!(metric(&cluster, 0, MOVING), 0);
}

#[test]
fn an_isolated_member_keeps_its_clients() {
    let cluster = start("isolated", &Server::pintle(), &[MOVE]);
    cluster.isolate(0);
    wait_for_metric(&cluster, 0, "etcd_server_has_leader", 0);
    pintle_e2e::sleep(QUIET_TIME);
    assert!(!cluster.member(0).log().contains("moving gRPC clients"));
    connect_and_wait(&cluster, 0).read_exact(&mut [0; 9]).unwrap();
}

#[test]
#[ignore = "needs clients in other languages"]
fn the_go_client_leaves_a_stalled_leader() {
    check_go_client(&Server::pintle(), |cluster| cluster.stall_syncs(0, Files::All));
}

#[test]
#[ignore = "needs etcd and clients in other languages"]
fn the_go_client_leaves_a_stalled_follower_of_etcd() {
    check_go_client(&Server::etcd(), |cluster| {
        cluster.move_leader(1).unwrap();
        cluster.stall_syncs(0, Files::All);
    });
}

#[test]
#[ignore = "needs etcd and clients in other languages"]
fn the_go_client_leaves_a_follower_that_is_cut_off_from_its_leader_of_etcd() {
    check_go_client(&Server::etcd(), |cluster| {
        cluster.move_leader(1).unwrap();
        cut(cluster, 0, 1);
    });
}

/// Checks that the client's calls, watch and lease go on during a fault of the first member, and
/// that the member takes clients again afterwards.
fn check_go_client(others: &Server, cause_fault: fn(&Cluster)) {
    let mut command = Command::new(find_client("go").join("goclient"));
    let mut cluster = start("go-moves", others, &[]);
    cluster.stop(0).unwrap();
    cluster.add_flag(0, MOVE);
    cluster.restart(0).unwrap();
    cluster.move_leader(0).unwrap();
    command.args(["steady", "24"]).args((0..3).map(|at| cluster.member(at).endpoint()));
    let client = RunningCommand::start(&mut command, "", cluster.temp_dir().path()).unwrap();
    let wait_for_lines = |from: usize, wanted: &[(&str, usize)]| {
        let found = pintle_e2e::wait_until(TIMEOUT, || {
            let output = client.stdout();
            let recent = output[from..].rsplit("failed").next().unwrap_or_default();
            wanted.iter().all(|(word, count)| recent.matches(word).count() >= *count).then_some(())
        });
        assert!(found.is_some(), "{}{}", client.stdout(), client.stderr());
    };
    wait_for_lines(0, &[("served", 10)]);
    cause_fault(&cluster);
    let fault_ms = RealClock::new().unix().as_millis() as i64;
    wait_for_metric(&cluster, 0, MOVING, 1);
    wait_for_lines(client.stdout().len(), &[("served", 50), ("event", 50), ("renewed", 1)]);
    cluster.heal();
    cluster.heal_syncs(0);
    wait_for_metric(&cluster, 0, MOVING, 0);

    let output = client.stdout();
    assert!(!output.contains("lost"), "{output}");
    let mut failures = output.lines().filter_map(|line| line.strip_prefix("failed "));
    let last_ms = failures.next_back().and_then(|line| line.split(' ').next()?.parse().ok());
    eprintln!("the last call failed {:?} ms after the fault", last_ms.map(|ms: i64| ms - fault_ms));
    let whole_lines = output.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let events = whole_lines.filter(|line| line.starts_with("event"));
    for (version, line) in (1..).zip(events) {
        assert!(line.ends_with(&format!(" {version}\n")), "{version}: {line}");
    }
}
