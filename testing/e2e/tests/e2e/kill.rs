//! Acknowledged writes survive a crash of the process, and revisions never go back.
//!
//! Long run: `PINTLE_ROUNDS=500 cargo test --release -p pintle-e2e kill -- --include-ignored`.

use std::path::Path;

use pintle_e2e::{Member, Server, TempDir};

use crate::etcd_tools::check_with_etcd_tools;
use crate::writers::Writers;

#[test]
fn every_acknowledged_write_survives_kill_9() {
    kill_repeatedly("kill", |_, _, _| {});
}

#[test]
#[ignore = "needs etcd"]
fn the_tools_of_etcd_accept_the_files_after_kill_9() {
    kill_repeatedly("kill-tools", check_with_etcd_tools);
}

/// Kills a member during writes, calls `check_files` with its data directory, a directory for
/// output and the name of the round, and restarts it.
fn kill_repeatedly(name: &str, check_files: fn(&Path, &Path, &str)) {
    let pintle = Server::pintle();
    let seed = pintle_e2e::seed(name);
    let temp_dir = TempDir::new(name);
    // A low snapshot count, so that crashes also happen during snapshots.
    let flags = ["--heartbeat-interval=10", "--election-timeout=100", "--snapshot-count=300"];
    let mut member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    let mut writers = Writers::new(seed);
    writers.grant_leases(&member);
    for round in 1..=pintle_e2e::rounds(8) {
        writers.write_until(&mut member, |member| member.kill().unwrap());
        check_files(&member.data_dir(), temp_dir.path(), &format!("killed in round {round}"));
        crate::verdicts::assert_can_start(&member, true);
        member.restart(&pintle).unwrap();
        writers.verify(&member);
        if round % 3 == 0 {
            writers.compact(&member);
        }
    }
    eprintln!("{name}: all {} acknowledged writes survived", writers.acknowledged());
}
