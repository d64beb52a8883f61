//! A member that has lost log entries which it had acknowledged.

use std::time::Duration;

use pintle_e2e::{Cluster, Server};
use pintle_proto::etcdserverpb::PutRequest;

use crate::verdicts::{assert_can_start, assert_error};

#[test]
fn a_member_on_an_old_copy_of_its_data_reports_its_lost_log() {
    let pintle = Server::pintle();
    // Only the leader that got the acknowledgements knows of them.
    let mut cluster = Cluster::start_with_stable_leader("lost-log", &[&pintle; 3], &[]).unwrap();
    let (leader, restored, other) = (0, 1, 2);
    cluster.save_data(restored).unwrap();
    // Each write needs the acknowledgement of the remaining follower.
    cluster.pause(other).unwrap();
    for _ in 0..10 {
        cluster.call(leader, &PutRequest { key: "k".into(), ..Default::default() }).unwrap();
    }
    cluster.resume(other).unwrap();
    cluster.check_equal_hashes().unwrap();
    cluster.stop(restored).unwrap();
    cluster.roll_back(restored).unwrap();
    assert_can_start(cluster.member(restored), true);
    cluster.restart(restored).unwrap();

    let get = |at: usize, path| cluster.member(at).get(path).unwrap();
    let reported = pintle_e2e::wait_until(Duration::from_secs(60), || {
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

    assert_error(cluster.member(leader), &["m1 (", "lost a part of its log", "member remove"]);
    cluster.kill(other).unwrap();
    let report = assert_error(cluster.member(leader), &["m1 (", "lost a part of its log"]);
    assert!(!report.contains("member remove"), "{report}");
}
