//! `--leader-priority` with real members. Each transfer takes 10 seconds.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use pintle_e2e::{ClientOptions, Cluster, Files, Server};
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{
    AlarmRequest, AlarmType, PutRequest, RangeRequest, StatusRequest,
};

use super::FLAGS;
use super::sick_disks::{cut, metric};
use crate::timing::TIMEOUT;

const TRANSFERS: &str = "pintle_server_priority_transfers_total";

/// Starts a cluster, and restarts its first member with a priority of -1.
fn start_with_low_first(name: &str, others: &Server) -> Cluster {
    let flags = [&FLAGS[..], &["--unsafe-no-fsync"]].concat();
    let mut cluster = Cluster::start(name, &[&Server::pintle(), others, others], &flags).unwrap();
    cluster.stop(0).unwrap();
    cluster.add_flag(0, "--leader-priority=-1");
    cluster.restart(0).unwrap();
    cluster
}

/// Waits until the first member has handed over for a priority. Returns the next leader.
fn wait_for_transfer(cluster: &Cluster) -> usize {
    let leader = pintle_e2e::wait_until(TIMEOUT * 2, || {
        let leader = cluster.wait_for_leader().unwrap();
        if leader != 0 && metric(cluster, 0, TRANSFERS) == 0 {
            // A busy machine has caused an election.
            cluster.move_leader(0).unwrap();
            return None;
        }
        (leader != 0).then_some(leader)
    });
    leader.unwrap_or_else(|| panic!("{}", cluster.member(0).log_tail()))
}

#[test]
fn a_low_member_that_alone_has_the_newest_entry_wins_and_hands_over() {
    let mut cluster = start_with_low_first("priority", &Server::pintle());
    cluster.kill(2).unwrap();
    cluster.call_until_ok(1, &PutRequest { key: "newest".into(), ..Default::default() }).unwrap();
    cluster.kill(1).unwrap();
    // It forgets that the third member has led within the last minute.
    cluster.kill(0).unwrap();
    cluster.restart_all_as(&[0, 2], &Server::pintle()).unwrap();
    assert_eq!(wait_for_transfer(&cluster), 2);
    let get = RangeRequest { key: "newest".into(), ..RangeRequest::default() };
    assert_eq!(cluster.call_until_ok(2, &get).unwrap().count, 1);
}

#[test]
#[ignore = "needs etcd"]
fn members_of_etcd_count_as_zero() {
    let cluster = start_with_low_first("priority-etcd", &Server::etcd());
    cluster.move_leader(0).unwrap();
    wait_for_transfer(&cluster);
}

#[test]
fn a_member_with_the_alarm_corrupt_is_passed_over() {
    let mut cluster = start_with_low_first("priority-corrupt", &Server::pintle());
    cluster.add_flag(1, "--leader-priority=1");
    cluster.restart(1).unwrap();
    let member_id = cluster.call_until_ok(1, &StatusRequest {}).unwrap().header.unwrap().member_id;
    let (action, alarm) = (AlarmAction::Activate.into(), AlarmType::Corrupt.into());
    cluster.call_until_ok(0, &AlarmRequest { action, member_id, alarm }).unwrap();
    // It forgets which members have led within the last minute.
    cluster.restart(0).unwrap();
    cluster.move_leader(0).unwrap();
    assert_eq!(wait_for_transfer(&cluster), 2);
}

#[test]
fn a_preferred_member_that_reaches_only_the_leader_is_passed_over() {
    let mut cluster = start_with_low_first("priority-cut", &Server::pintle());
    cluster.move_leader(0).unwrap();
    // It loses its connections at once, and not after their timeout.
    cluster.stop(2).unwrap();
    cut(&cluster, 1, 2);
    cluster.restart(2).unwrap();
    let has_warned = || cluster.member(0).log().contains("it does not reach the member");
    let warned = pintle_e2e::wait_until(TIMEOUT, || has_warned().then_some(()));
    assert!(warned.is_some(), "{}", cluster.member(0).log_tail());
    assert_eq!(metric(&cluster, 0, TRANSFERS), 0);
}

pub(super) fn peer_status(cluster: &Cluster, at: usize) -> String {
    let mut stream = TcpStream::connect(cluster.member(at).peer_address()).unwrap();
    stream.write_all(b"GET /pintle/status HTTP/1.0\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn a_member_that_has_handed_over_for_its_disk_declines_the_leadership() {
    // Without the detection of stalls, the transfer is the only reason to decline.
    let (pintle, flags) = (Server::pintle(), ["--disk-stall-timeout=0"]);
    let cluster = Cluster::start_with_sync_faults("declines", &[&pintle; 3], &flags).unwrap();
    cluster.move_leader(0).unwrap();
    let _writes = cluster.start_client(ClientOptions::default()).unwrap();
    cluster.slow_syncs(0, Files::Log, Duration::from_millis(600));
    let declines = pintle_e2e::wait_until(TIMEOUT, || {
        // In this order, a transfer between the two questions is not taken for an election.
        let leader = cluster.wait_for_leader().unwrap();
        if peer_status(&cluster, 0).contains(r#""declines-leadership":true"#) {
            return Some(());
        }
        if leader != 0 {
            // A transfer to a slow member may time out.
            let _ = cluster.move_leader(0);
        }
        None
    });
    assert!(declines.is_some(), "{}", cluster.member(0).log_tail());
}
