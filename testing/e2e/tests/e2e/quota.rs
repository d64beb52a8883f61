//! The space quota: a warning before it is used up, the NOSPACE alarm, and writes after the alarm.

use pintle_e2e::{Client, Cluster, Member, Server, TempDir, all_keys};
use pintle_proto::etcdserverpb::{
    AlarmRequest, CompactionRequest, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest,
    request_op::Request,
};

use crate::timing::TIMEOUT;

const QUOTA: &str = "--quota-backend-bytes=4194304";

/// Puts until the member refuses. Returns the error message.
fn fill(client: &Client) -> String {
    for number in 0..1000 {
        let put = PutRequest {
            key: format!("k{number}").into(),
            value: vec![b'x'; 64 << 10].into(),
            ..PutRequest::default()
        };
        if let Err(refused) = client.call(&put) {
            return refused.message;
        }
    }
    panic!("64 MB were accepted with a quota of 4 MB")
}

/// Frees space by requests that etcd allows under the alarm.
fn delete_and_compact(client: &Client) {
    let all = all_keys(0);
    let half = DeleteRangeRequest { key: "k".into(), range_end: "k5".into(), prev_kv: false };
    let delete = RequestOp { request: Some(Request::RequestDeleteRange(half)) };
    client.call(&TxnRequest { success: vec![delete], ..TxnRequest::default() }).unwrap();
    let rest = DeleteRangeRequest { key: all.key, range_end: all.range_end, prev_kv: false };
    let revision = client.call(&rest).unwrap().header.unwrap().revision;
    client.call(&CompactionRequest { revision, physical: true }).unwrap();
}

fn alarms(client: &Client) -> usize {
    client.call(&AlarmRequest::default()).unwrap().alarms.len()
}

#[test]
fn a_nearly_full_quota_is_logged_and_the_alarm_stays_until_disarmed() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("quota");
    let member = Member::start(&pintle, temp_dir.path(), &[QUOTA, "--unsafe-no-fsync"]).unwrap();
    let client = Client::connect(&member).unwrap();
    assert_eq!(fill(&client), "etcdserver: mvcc: database space exceeded");
    assert_eq!(alarms(&client), 1);
    let is_logged = pintle_e2e::wait_until(TIMEOUT, || {
        let log = member.log();
        let line = log.lines().find(|line| line.contains("the space quota is nearly used up"))?;
        Some(line.contains("\"used-percent-at-least\":"))
    });
    assert_eq!(is_logged, Some(true), "{}", member.log_tail());
    delete_and_compact(&client);
    let is_logged = pintle_e2e::wait_until(TIMEOUT, || {
        member.log().contains("the space quota is no longer nearly used up").then_some(())
    });
    assert!(is_logged.is_some(), "{}", member.log_tail());
    assert_eq!(alarms(&client), 1, "the alarm stays until it is deactivated");
    client.deactivate_alarms().unwrap();
    let put = PutRequest { key: "a".into(), ..PutRequest::default() };
    client.call(&put).unwrap();
}

#[test]
fn the_alarm_is_disarmed_automatically_with_its_flag() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("quota");
    let flags = [QUOTA, "--unsafe-no-fsync", "--alarm-auto-disarm"];
    let member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    let client = Client::connect(&member).unwrap();
    fill(&client);
    assert_eq!(alarms(&client), 1);
    delete_and_compact(&client);
    // Logged after the alarm is disarmed.
    let is_logged = pintle_e2e::wait_until(TIMEOUT, || {
        member.log().contains("took back the NOSPACE alarm").then_some(())
    });
    assert!(is_logged.is_some(), "{}", member.log_tail());
    assert_eq!(alarms(&client), 0);
    client.call(&PutRequest { key: "a".into(), ..PutRequest::default() }).unwrap();
}

#[test]
fn a_learner_with_a_smaller_quota_raises_no_alarm() {
    let mut cluster = Cluster::start("learner-quota", &[&Server::pintle()], &[]).unwrap();
    let voter = cluster.peer_url(0).to_owned();
    let learner = cluster.join_member(&voter, &["--auto-promote=false", QUOTA]).unwrap();
    cluster.wait_until_ready(learner).unwrap();
    let put =
        PutRequest { key: "k".into(), value: vec![b'x'; 1 << 20].into(), ..Default::default() };
    for megabytes in 1..10 {
        cluster.call(0, &put).unwrap();
        let is_stored =
            || cluster.status(learner).filter(|it| it.db_size_in_use >= megabytes << 20);
        assert!(pintle_e2e::wait_until(TIMEOUT, is_stored).is_some());
    }
    assert_eq!(cluster.call(0, &AlarmRequest::default()).unwrap().alarms, []);
}
