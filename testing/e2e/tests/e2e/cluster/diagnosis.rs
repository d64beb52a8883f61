//! `diagnose` on busy, partitioned and stalled clusters of pintle and of etcd.

use pintle_e2e::{Cluster, Files, Server};
use pintle_proto::etcdserverpb::{CompactionRequest, PutRequest};

use super::bad_days::test_both_servers;
use crate::verdicts::{assert_error, assert_recovers, diagnose};

test_both_servers! {
    writes_and_compactions_are_no_error_but_a_changed_value_is,
    a_follower_that_is_cut_off_is_an_error,
    a_learner_that_is_cut_off_is_an_error,
    a_stalled_log_of_an_idle_follower_is_an_error,
    a_stalled_db_file_is_an_error,
}

fn start(name: &str, servers: &[&Server]) -> Cluster {
    Cluster::start_with_stable_leader(name, servers, &["--unsafe-no-fsync"]).unwrap()
}

fn put(cluster: &Cluster) -> i64 {
    let put = PutRequest { key: "key".into(), value: "balance 1000".into(), ..Default::default() };
    cluster.call_until_ok(0, &put).unwrap().header.unwrap().revision
}

fn writes_and_compactions_are_no_error_but_a_changed_value_is(server: &Server) {
    let mut cluster = start("busy", &[server, &Server::pintle(), server]);
    std::thread::scope(|scope| {
        let member = cluster.member(0);
        let runs = scope.spawn(|| {
            for _ in 0..pintle_e2e::rounds(3) {
                let output = diagnose(member, &[]);
                assert_eq!(output.code, 0, "{output:?}");
            }
        });
        loop {
            let revision = (0..10).map(|_| put(&cluster)).max().unwrap();
            cluster.call(0, &CompactionRequest { revision, physical: false }).unwrap();
            if runs.is_finished() {
                break;
            }
        }
    });
    // After a restart, a member lacks the stored hash of the last compaction.
    cluster.stop(2).unwrap();
    cluster.restart(2).unwrap();
    let output = diagnose(cluster.member(0), &[]);
    assert!(output.stdout.contains("3 members have the same keys"), "{output:?}");

    cluster.stop(2).unwrap();
    cluster.flip_bit(2, Files::Db, "balance 1000").unwrap();
    if server.name == "pintle" {
        // With checksums the member would not start.
        cluster.add_flag(2, "--data-checksums=false");
    }
    cluster.restart(2).unwrap();
    let output = diagnose(cluster.member(0), &[]);
    assert!(output.code == 1 && output.stdout.contains("have different data"), "{output:?}");
    assert!(!output.stdout.contains("member remove"), "{output:?}");
    assert_eq!(diagnose(cluster.member(0), &["--skip-hashes"]).code, 0);
}

fn a_follower_that_is_cut_off_is_an_error(server: &Server) {
    let cluster = start("cut-follower", &[server; 3]);
    cluster.isolate(2);
    let report = assert_error(cluster.member(0), &["m2 (", "peer URLs"]);
    assert!(!report.contains("member remove"), "{report}");
    cluster.heal();
    assert_recovers(cluster.member(0));
}

fn a_learner_that_is_cut_off_is_an_error(server: &Server) {
    let mut cluster = Cluster::start("cut-learner", &[server], &["--unsafe-no-fsync"]).unwrap();
    let learner = cluster.add_member(server, true).unwrap();
    assert_recovers(cluster.member(0));
    cluster.isolate(learner);
    assert_error(cluster.member(0), &["m1 (", "peer URLs"]);
}

fn a_stalled_log_of_an_idle_follower_is_an_error(server: &Server) {
    let cluster = Cluster::start_with_sync_faults("stalled-log", &[server; 3], &[]).unwrap();
    cluster.move_leader(0).unwrap();
    cluster.stall_syncs(2, Files::Log);
    assert_error(cluster.member(0), &["m2 (", "disk"]);
    cluster.heal_syncs(2);
    assert_recovers(cluster.member(0));
}

fn a_stalled_db_file_is_an_error(server: &Server) {
    let cluster = Cluster::start_with_sync_faults("stalled-db", &[server], &[]).unwrap();
    cluster.stall_syncs(0, Files::Db);
    let options = pintle_e2e::ClientOptions { leases: 0, ..Default::default() };
    let _client = cluster.start_client(options).unwrap();
    cluster.wait_for_held_sync(0).unwrap();
    assert_error(cluster.member(0), &["disk"]);
    cluster.heal_syncs(0);
    assert_recovers(cluster.member(0));
}
