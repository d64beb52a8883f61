//! A member that has lost log entries which it had acknowledged.

use std::time::Duration;

use e2e::{Cluster, Server};
use proto::etcdserverpb::PutRequest;

use super::{FLAGS, copy_directory};

#[test]
fn a_member_on_an_old_copy_of_its_data_reports_its_lost_log() {
    let pintle = Server::pintle();
    let mut cluster = Cluster::start("lost-log", &[&pintle; 3], &FLAGS).unwrap();
    let leader = cluster.wait_for_leader().unwrap();
    let (restored, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let copy = cluster.temp_dir().join("copy");
    cluster.stop(restored).unwrap();
    copy_directory(&cluster.member(restored).data_dir(), &copy);
    cluster.restart(restored).unwrap();
    for _ in 0..10 {
        cluster.call(leader, &PutRequest { key: "k".into(), ..Default::default() }).unwrap();
    }
    cluster.check_equal_hashes().unwrap();
    cluster.stop(restored).unwrap();
    cluster.wipe(restored).unwrap();
    copy_directory(&copy, &cluster.member(restored).data_dir());
    cluster.restart(restored).unwrap();

    let get = |at: usize, path| cluster.member(at).get(path).unwrap();
    let reported = e2e::wait_until(Duration::from_secs(60), || {
        let (code, checks) = get(restored, "/readyz");
        (code == 503).then_some(checks)
    });
    let checks = reported.expect("a member without a part of its log is not ready");
    assert!(checks.contains("[-]raft_log failed: this member has lost a part"), "{checks}");
    assert_eq!(get(restored, "/livez").0, 200, "a restart would not help");
    let log = cluster.member(restored).log();
    assert!(log.contains("\"level\":\"error\"") && log.contains("was its data directory"), "{log}");
    let errors = cluster.status(restored).unwrap().errors;
    assert_eq!(errors, ["etcdserver: raft log lost, member does not vote"]);
    for (at, value) in [(restored, 1), (leader, 0), (other, 0)] {
        let (_, metrics) = get(at, "/metrics");
        let sample = format!("\npintle_server_raft_log_lost {value}\n");
        assert!(metrics.contains(&sample), "member {at}");
    }
    assert_eq!(get(other, "/readyz").0, 200);
    // The leader still sends it the missing entries.
    cluster.check_equal_hashes().unwrap();
}
