//! Each fault of the harness has its effect on pintle and on etcd, and the background client
//! reports the harm.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use pintle_e2e::{ClientOptions, ClientReport, Cluster, Files, Server, ServiceUser};
use pintle_proto::etcdserverpb::{
    LeaseLeasesRequest, LeaseRevokeRequest, PutRequest, RangeRequest,
};

use super::FLAGS;
use crate::verdicts::assert_can_start;

const DELAY: Duration = Duration::from_millis(100);

/// Runs each function as one test with pintle and one with etcd.
macro_rules! test_both_servers {
    ($($name:ident,)*) => {$(
        mod $name {
            #[test]
            fn with_pintle() {
                super::$name(&pintle_e2e::Server::pintle());
            }

            #[test]
            #[ignore = "needs etcd"]
            fn with_etcd() {
                super::$name(&pintle_e2e::Server::etcd());
            }
        }
    )*};
}
pub(super) use test_both_servers;

test_both_servers! {
    a_delay_adds_a_round_trip_to_writes,
    a_write_waits_for_a_slow_or_stalled_log,
    a_stalled_member_can_be_killed_and_leaves_no_process,
    a_flipped_bit_damages_the_chosen_file,
    the_client_reports_the_losses_of_a_rollback,
}

fn put(cluster: &Cluster, at: usize, value: &'static str) {
    let put = PutRequest { key: "key".into(), value: value.into(), ..PutRequest::default() };
    cluster.call_until_ok(at, &put).unwrap();
}

fn timed_put(cluster: &Cluster, at: usize) -> Duration {
    let called = pintle_e2e::now();
    put(cluster, at, "timed");
    pintle_e2e::now() - called
}

fn get(cluster: &Cluster) -> Option<Bytes> {
    let range = RangeRequest { key: "key".into(), ..RangeRequest::default() };
    cluster.call_until_ok(0, &range).unwrap().kvs.pop().map(|kv| kv.value)
}

#[track_caller]
fn assert_nothing_lost(report: &ClientReport) {
    assert!(report.lost_leases.is_empty() && report.lost_writes.is_empty(), "{report:?}");
}

fn a_delay_adds_a_round_trip_to_writes(server: &Server) {
    let cluster = Cluster::start("delay", &[server; 3], &[]).unwrap();
    cluster.delay_all(DELAY);
    for at in 0..3 {
        assert!(timed_put(&cluster, at) >= DELAY * 2, "m{at}");
    }
}

fn a_write_waits_for_a_slow_or_stalled_log(server: &Server) {
    let mut cluster = Cluster::start_with_sync_faults("slow-log", &[server], &FLAGS).unwrap();
    cluster.slow_syncs(0, Files::All, DELAY);
    assert!(timed_put(&cluster, 0) >= DELAY);

    cluster.stall_syncs(0, Files::Log);
    let options = ClientOptions { leases: 0, ..ClientOptions::default() };
    let client = cluster.start_client(options).unwrap();
    assert_eq!(cluster.wait_for_held_sync(0).unwrap().extension().unwrap(), "wal");
    // The signal interrupts the sync, which must be held again.
    cluster.pause(0).unwrap();
    cluster.resume(0).unwrap();
    pintle_e2e::sleep(DELAY * 3);
    assert_eq!(client.report().acknowledged_writes, 0);
    cluster.heal_syncs(0);
    client.wait_for_writes(1).unwrap();
    assert_nothing_lost(&client.finish().unwrap());

    cluster.slow_syncs(0, Files::All, DELAY);
    cluster.stop(0).unwrap();
    assert_eq!(child_processes(), 0);
}

fn a_stalled_member_can_be_killed_and_leaves_no_process(server: &Server) {
    let mut cluster = Cluster::start_with_sync_faults("stalled-db", &[server], &FLAGS).unwrap();
    cluster.stall_syncs(0, Files::Db);
    let options = ClientOptions { leases: 0, ..ClientOptions::default() };
    let client = cluster.start_client(options).unwrap();
    assert!(cluster.wait_for_held_sync(0).unwrap().ends_with("member/snap/db"));
    assert_eq!(child_processes(), 2, "the member and its supervisor");
    cluster.kill(0).unwrap();
    assert_eq!(child_processes(), 0);

    cluster.restart_without_waiting(0).unwrap();
    cluster.wait_for_held_sync(0).expect("the stall outlasts a restart");
    drop((client, cluster));
    assert_eq!(child_processes(), 0);
}

/// Counts the processes that this thread has started and not yet waited for.
fn child_processes() -> usize {
    std::fs::read_to_string("/proc/thread-self/children").unwrap().split_whitespace().count()
}

fn a_flipped_bit_damages_the_chosen_file(server: &Server) {
    let flags = [&FLAGS[..], &["--snapshot-count=5"]].concat();
    let mut cluster = Cluster::start("flipped-bit", &[server], &flags).unwrap();
    let snapshot = pintle_e2e::wait_until(Duration::from_secs(90), || {
        put(&cluster, 0, "balance 1000");
        let files = std::fs::read_dir(cluster.member(0).data_dir().join("member/snap")).unwrap();
        let mut paths = files.map(|file| file.unwrap().path());
        paths.find(|path| path.extension().is_some_and(|extension| extension == "snap"))
    });
    snapshot.expect("the member writes a snapshot");
    cluster.stop(0).unwrap();
    cluster.save_data(0).unwrap();
    cluster.flip_bit(0, Files::All, "never written").unwrap_err();

    cluster.flip_bit(0, Files::Db, "balance 1000").unwrap();
    assert_can_start(cluster.member(0), server.name == "etcd");
    if server.name == "etcd" {
        cluster.restart(0).unwrap();
        assert_eq!(get(&cluster).unwrap(), "balance 1001");
    } else {
        cluster.restart(0).unwrap_err();
        assert!(cluster.member(0).log().contains("does not match its checksum"));
    }

    cluster.kill(0).unwrap();
    cluster.roll_back(0).unwrap();
    cluster.flip_bit(0, Files::Log, "balance 1000").unwrap();
    assert_can_start(cluster.member(0), false);
    cluster.restart(0).unwrap_err();
    assert!(cluster.member(0).log().contains("crc mismatch"));

    cluster.flip_bit(0, Files::Snapshots, cluster.peer_url(0)).unwrap();
    cluster.flip_bit(0, Files::Snapshots, cluster.peer_url(0)).expect_err("it has been changed");
}

fn the_client_reports_the_losses_of_a_rollback(server: &Server) {
    // A busy disk must not make every write miss the short time limit.
    let flags = [&FLAGS[..], &["--unsafe-no-fsync"]].concat();
    let mut cluster = Cluster::start("rollback", &[server], &flags).unwrap();
    put(&cluster, 0, "saved");
    cluster.save_data(0).unwrap();
    put(&cluster, 0, "lost");
    let timeout = Duration::from_secs(1);
    let client = cluster.start_client(ClientOptions { timeout, ..Default::default() }).unwrap();
    client.wait_for_writes(3).unwrap();
    let written = client.report().acknowledged_writes;
    cluster.kill(0).unwrap();
    client.wait_for(|report| report.errors.contains_key("(no reply) within 1s")).unwrap();
    client.wait_for(|report| report.writes.max().min(report.reads.max()) >= timeout).unwrap();
    cluster.roll_back(0).unwrap();
    cluster.restart(0).unwrap();
    assert_eq!(get(&cluster).unwrap(), "saved");
    client.wait_for_writes(2).unwrap();

    let report = client.finish().unwrap();
    assert!(report.longest_write_gap >= timeout, "{report:?}");
    assert_eq!(report.lost_leases.len(), 3, "{report:?}");
    assert!(
        (written..report.acknowledged_writes).contains(&report.lost_writes.len()),
        "{report:?}"
    );

    cluster.kill(0).unwrap();
    cluster.wipe(0).unwrap();
    cluster.restart(0).unwrap();
    assert_eq!(get(&cluster), None);
}

#[test]
fn the_client_passes_over_a_dead_member_and_moves_on_from_a_frozen_one() {
    let (pintle, flags) = (Server::pintle(), ["--unsafe-no-fsync"]);
    let mut cluster = Cluster::start_with_stable_leader("client", &[&pintle; 3], &flags).unwrap();
    cluster.pause(2).unwrap();
    let options = ClientOptions { timeout: Duration::from_secs(1), ..ClientOptions::default() };
    let client = cluster.start_client(options).unwrap();
    client.wait_for_writes(3).unwrap();
    let report = client.finish().unwrap();
    assert!(!report.errors.is_empty() && report.longest_renewal_gap >= options.timeout);
    assert_nothing_lost(&report);

    cluster.kill(2).unwrap();
    let client = cluster.start_client(ClientOptions::default()).unwrap();
    client.wait_for_writes(4).unwrap();
    let report = client.finish().unwrap();
    assert!(report.errors.is_empty(), "{report:?}");
    assert_nothing_lost(&report);
}

#[test]
fn the_client_notices_a_lost_lease_while_it_runs() {
    let cluster = Cluster::start("lost-lease", &[&Server::pintle()], &FLAGS).unwrap();
    let options = ClientOptions { leases: 1, ttl_seconds: 3, ..ClientOptions::default() };
    let client = cluster.start_client(options).unwrap();
    client.wait_for(|report| !report.longest_renewal_gap.is_zero()).unwrap();
    for lease in cluster.call(0, &LeaseLeasesRequest {}).unwrap().leases {
        // It may have expired on a busy machine.
        let _ = cluster.call(0, &LeaseRevokeRequest { id: lease.id });
    }
    client.wait_for(|report| report.lost_leases.len() == 1).unwrap();
}

#[test]
#[ignore = "needs root"]
fn a_service_user_runs_pintle_and_tools() {
    check_service_user(&Server::pintle());
}

#[test]
#[ignore = "needs root and etcd"]
fn a_service_user_runs_etcd_and_tools() {
    check_service_user(&Server::etcd());
}

fn check_service_user(server: &Server) {
    // Like the home of root, this directory hides the program from other users.
    let private = pintle_e2e::TempDir::new("private");
    std::fs::set_permissions(private.path(), PermissionsExt::from_mode(0o700)).unwrap();
    let hidden = Server { path: private.join(server.name), ..server.clone() };
    std::os::unix::fs::symlink(server.path.canonicalize().unwrap(), &hidden.path).unwrap();
    let mut cluster = Cluster::start_as_service_user("user", &[&hidden; 2], &FLAGS).unwrap();
    cluster.kill(0).unwrap();
    cluster.save_data(0).unwrap();
    cluster.roll_back(0).unwrap();
    let db = cluster.member(0).data_dir().join("member/snap/db");
    assert_eq!(db.metadata().unwrap().uid(), ServiceUser::ID);

    let mut shell = cluster.service_user().command(Path::new("/bin/sh")).unwrap();
    shell.args(["-c", r#"test ! -e "$HOME" && test -w "$0" && id -u && id -G"#]).arg(&db);
    let output = pintle_e2e::run(&mut shell, "", cluster.temp_dir().path()).unwrap();
    assert_eq!(output.stdout, format!("{0}\n{0}\n", ServiceUser::ID), "{output:?}");

    // A restart does not repair what a tool of root has left.
    std::os::unix::fs::chown(&db, Some(0), Some(0)).unwrap();
    assert_can_start(cluster.member(0), false);
    cluster.restart(0).unwrap_err();
    assert!(cluster.member(0).log().to_lowercase().contains("permission denied"));
}
