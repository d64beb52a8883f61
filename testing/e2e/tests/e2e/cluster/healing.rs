//! Members that replace themselves after a loss of data.
//!
//! The long run has etcd's checks of changes, and prints the times until each member votes again:
//! `PINTLE_MEGABYTES=100 cargo test --release -p pintle-e2e healing::all_members -- --nocapture`.

use pintle_e2e::{ClientOptions, Cluster, Files, Server};
use pintle_env::{Clock as _, RealClock};
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{AlarmRequest, AlarmType, HashRequest, PutRequest, StatusRequest};

use super::FLAGS;
use super::damage::pintle;
use super::failover::watch_requiring_leader;
use super::sick_disks::{metric, wait_for_metric};
use crate::timing::TIMEOUT;
use crate::verdicts::assert_warning;

/// Without this, members refuse changes for five seconds after they have connected.
pub(super) const AT_ONCE: &str = "--strict-reconfig-check=false";
const REJOINS: &str = "pintle_member_rejoins_total";
pub(super) const CAN_REJOIN: &str = "pintle_member_rejoin_ready";

pub(super) fn start(name: &str, members: usize, flags: &[&str]) -> Cluster {
    let flags = [&FLAGS, &["--auto-rejoin"][..], flags].concat();
    let cluster = Cluster::start(name, &vec![&Server::pintle(); members], &flags).unwrap();
    put(&cluster, "key", "balance 1000".into());
    cluster
}

pub(super) fn put(cluster: &Cluster, key: &str, value: Vec<u8>) {
    let put = PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() };
    cluster.call_until_ok(cluster.wait_for_leader().unwrap(), &put).unwrap();
}

#[track_caller]
pub(super) fn wait_for_log(cluster: &Cluster, at: usize, text: &str) {
    let found =
        pintle_e2e::wait_until(TIMEOUT, || cluster.member(at).log().contains(text).then_some(()));
    assert!(found.is_some(), "{}", cluster.member(at).log_tail());
}

#[track_caller]
pub(super) fn assert_exits(cluster: &mut Cluster, at: usize, reason: &str) {
    assert_eq!(cluster.wait_for_exit(at).unwrap().code(), Some(1));
    assert!(cluster.member(at).log().contains(reason), "{}", cluster.member(at).log_tail());
}

/// Asserts that all members vote and have the same keys, and that there is no other entry.
#[track_caller]
pub(super) fn assert_whole(cluster: &Cluster) {
    let mut ids: Vec<_> =
        (0..cluster.size()).map(|at| cluster.wait_until_voter(at).unwrap()).collect();
    ids.sort_unstable();
    let mut listed: Vec<_> = cluster.list_members().unwrap().iter().map(|it| it.id).collect();
    listed.sort_unstable();
    assert_eq!(listed, ids);
    cluster.check_equal_hashes().unwrap();
}

#[test]
fn all_members_are_wiped_in_turn_under_load() {
    let megabytes = std::env::var("PINTLE_MEGABYTES").map(|text| text.parse().unwrap()).ok();
    let flags = ["--snapshot-count=20", "--snapshot-catchup-entries=5", AT_ONCE];
    let mut cluster = start("wiped", 3, &flags[..if megabytes.is_some() { 2 } else { 3 }]);
    for number in 0..megabytes.unwrap_or(0) * 10 {
        put(&cluster, &format!("filler/{number}"), vec![b'x'; 100_000]);
    }
    let (client, clock) =
        (cluster.start_client(ClientOptions::default()).unwrap(), RealClock::new());
    for at in [0, 1, 2, 0, 1, 2] {
        let (old_id, wiped_at) = (cluster.wait_until_voter(at).unwrap(), clock.now());
        cluster.restart_empty(at).unwrap();
        assert_ne!(cluster.wait_until_voter(at).unwrap(), old_id);
        eprintln!("m{at} votes again after {:.1?}", clock.now() - wiped_at);
        wait_for_metric(&cluster, at, REJOINS, 1);
    }
    let report = client.finish().unwrap();
    assert!(report.lost_writes.is_empty(), "{report:?}");
    assert_whole(&cluster);
}

#[test]
fn the_clients_of_a_wiped_voter_never_meet_a_learner() {
    let mut cluster = start("no-refusal", 3, &[AT_ONCE]);
    cluster.restart_empty(0).unwrap();
    let served = pintle_e2e::wait_until(TIMEOUT, || {
        let reply = cluster.call(0, &PutRequest { key: "key".into(), ..Default::default() });
        assert!(!format!("{reply:?}").contains("not supported for learner"));
        reply.ok()
    });
    assert!(served.is_some(), "{}", cluster.member(0).log_tail());
}

#[test]
fn a_wiped_voter_whose_promotion_is_stuck_reports_its_status_and_lets_clients_retry() {
    let mut cluster = start("stuck", 3, &[AT_ONCE]);
    cluster.restart_empty(0).unwrap();
    wait_for_log(&cluster, 0, "published local member");
    cluster.isolate(0);
    assert!(cluster.call_until_ok(0, &StatusRequest {}).unwrap().is_learner);
    // The Go client needs these codes to try another member.
    let (failed_precondition, unavailable) = (9, 14);
    let put = cluster.call(0, &PutRequest { key: "key".into(), ..Default::default() }).unwrap_err();
    let watch = watch_requiring_leader(&cluster, 0).unwrap_err();
    assert_eq!((put.code, watch.code), (failed_precondition, unavailable));
    assert_eq!([put.message, watch.message], ["etcdserver: rpc not supported for learner"; 2]);
    let endpoint = format!("--endpoints={}", cluster.member(0).endpoint());
    let renewal = pintle(&cluster, &["ctl", &endpoint, "lease", "keep-alive", "--once", "1"]);
    assert!(renewal.stderr.contains("not supported for learner"), "{}", renewal.stderr);
    cluster.heal();
    assert_whole(&cluster);
}

#[test]
#[ignore = "needs etcd"]
fn a_member_replaces_itself_beside_etcd_3_4_and_3_5() {
    check_beside_etcd([4, 5]);
}

#[test]
#[ignore = "needs etcd"]
fn a_member_replaces_itself_beside_etcd_3_6_and_3_7() {
    check_beside_etcd([6, 7]);
}

fn check_beside_etcd(minors: [u32; 2]) {
    for minor in minors {
        let (pintle, etcd) = (Server::pintle(), Server::etcd_3(minor));
        let servers = [&etcd, &pintle, &etcd];
        let mut cluster = Cluster::start_with_stable_leader("etcd", &servers, &[AT_ONCE]).unwrap();
        let client = cluster.start_client(ClientOptions::default()).unwrap();
        client.wait_for_writes(5).unwrap();
        cluster.add_flag(1, "--auto-rejoin");
        cluster.restart_empty(1).unwrap();
        wait_for_log(&cluster, 1, "this member has replaced itself");
        if minor == 7 {
            roll_back_follower(&mut cluster);
        }
        assert!(client.finish().unwrap().lost_writes.is_empty(), "3.{minor}");
        assert_eq!(cluster.list_members().unwrap().len(), 3);
    }
}

#[test]
fn a_flipped_bit_is_healed_without_a_restart_but_not_twice_in_an_hour() {
    let mut cluster = start("flipped", 3, &["--scrub-interval=100ms", AT_ONCE]);
    let flip = |cluster: &Cluster| {
        // Later writes go to other pages, and the hash commits the db file.
        (0..8).for_each(|_| put(cluster, "filler", vec![b'x'; 2000]));
        cluster.check_equal_hashes().unwrap();
        cluster.call_until_ok(0, &HashRequest {}).unwrap();
        cluster.flip_bit(0, Files::Db, "balance 1000").unwrap();
    };
    cluster.move_leader(0).unwrap();
    flip(&cluster);
    wait_for_log(&cluster, 0, "this member has replaced itself");
    assert_whole(&cluster);
    assert_eq!(metric(&cluster, 0, REJOINS), 1);
    let own_files = std::fs::read_dir(cluster.member(0).data_dir().join("member/pintle")).unwrap();
    assert_eq!(
        own_files.filter(|it| it.as_ref().unwrap().path().join("snap/db").exists()).count(),
        1
    );

    flip(&cluster);
    assert_exits(&mut cluster, 0, "damaged again within an hour");
}

#[test]
fn a_rolled_back_member_that_restarts_votes_only_for_one_with_the_lost_writes() {
    let (pintle, flags) = (Server::pintle(), ["--auto-rejoin", AT_ONCE]);
    // Only the leader that got the acknowledgements knows of them.
    let mut cluster = Cluster::start_with_stable_leader("rollback", &[&pintle; 3], &flags).unwrap();
    cluster.save_data(1).unwrap();
    cluster.kill(2).unwrap();
    (0..10).for_each(|_| put(&cluster, "key", vec![]));
    let revision = cluster.revision(0).unwrap();
    cluster.kill(1).unwrap();
    cluster.roll_back(1).unwrap();
    cluster.restart_without_waiting(1).unwrap();
    assert_exits(&mut cluster, 1, "shorter than the leader expects");

    cluster.kill(0).unwrap();
    (0..3).for_each(|at| FLAGS.iter().for_each(|flag| cluster.add_flag(at, flag)));
    (1..3).for_each(|at| cluster.restart_without_waiting(at).unwrap());
    wait_for_log(&cluster, 1, "votes only for one that has the lost entries");
    wait_for_log(&cluster, 2, "the cluster has no leader");
    cluster.kill(2).unwrap();
    cluster.restart(0).unwrap();
    cluster.wait_until_voter(1).unwrap();
    assert_eq!(cluster.revision(1).unwrap(), revision);
}

#[test]
fn a_rolled_back_member_exits_and_heals_once_its_files_are_moved_away() {
    let (pintle, flags) = (Server::pintle(), ["--auto-rejoin", AT_ONCE]);
    let mut cluster = Cluster::start_with_stable_leader("rolled", &[&pintle; 3], &flags).unwrap();
    roll_back_follower(&mut cluster);
    assert_whole(&cluster);
}

#[test]
fn a_member_whose_volume_was_missing_once_joins_again_and_a_removed_one_stays_out() {
    let mut cluster = start("volume", 3, &[AT_ONCE]);
    cluster.stop(1).unwrap();
    cluster.save_data(1).unwrap();
    cluster.restart_empty(1).unwrap();
    cluster.wait_until_voter(1).unwrap();
    cluster.stop(1).unwrap();
    cluster.roll_back(1).unwrap();
    cluster.restart_without_waiting(1).unwrap();
    assert_whole(&cluster);

    cluster.remove(1).unwrap();
    assert!(cluster.wait_for_exit(1).unwrap().success());
    cluster.roll_back(1).unwrap();
    cluster.restart_without_waiting(1).unwrap();
    assert!(cluster.wait_for_exit(1).unwrap().success());
}

#[test]
fn a_copy_of_a_machine_waits_also_if_all_others_have_lost_their_data() {
    let mut cluster = start("clone", 3, &[AT_ONCE]);
    let id = cluster.wait_until_voter(2).unwrap();
    let clone = cluster.start_clone(2).unwrap();
    cluster.wait_for_reason(clone, "may still run on another machine").unwrap();
    assert_eq!(cluster.wait_until_voter(2).unwrap(), id);
    // Only a question at its peer URL would show that the others have found it.
    assert_eq!(cluster.member(clone).get("/pintle/status?from=1").unwrap().0, 503);

    (0..2).for_each(|at| cluster.kill(at).unwrap());
    (0..2).for_each(|at| cluster.restart_empty(at).unwrap());
    cluster.wait_for_reason(clone, "none has reached this one").unwrap();
    assert!(!cluster.member(clone).data_dir().exists());
}

#[test]
fn a_wiped_member_waits_while_an_alarm_names_another_one() {
    let mut cluster = start("alarm", 3, &[AT_ONCE]);
    let (member_id, alarm) = (cluster.id(0).unwrap(), AlarmType::Corrupt as i32);
    let request = |action: AlarmAction| AlarmRequest { action: action as i32, member_id, alarm };
    cluster.call_until_ok(0, &request(AlarmAction::Activate)).unwrap();
    cluster.restart_empty(1).unwrap();
    cluster.wait_for_reason(1, "a CORRUPT alarm names").unwrap();
    cluster.call_until_ok(0, &request(AlarmAction::Deactivate)).unwrap();
    assert_whole(&cluster);
}

#[test]
fn the_alarms_of_an_old_id_end_with_its_replacement() {
    let mut cluster = start("old-alarms", 3, &[AT_ONCE]);
    let (action, member_id) = (AlarmAction::Activate as i32, cluster.id(1).unwrap());
    for alarm in [AlarmType::Nospace as i32, AlarmType::Corrupt as i32] {
        cluster.call_until_ok(0, &AlarmRequest { action, member_id, alarm }).unwrap();
    }
    cluster.restart_empty(1).unwrap();
    wait_for_log(&cluster, 1, "this member has replaced itself");
    assert_eq!(cluster.call_until_ok(0, &AlarmRequest::default()).unwrap().alarms, []);
}

#[test]
fn a_member_is_not_ready_to_rejoin_if_it_reaches_only_itself_at_the_urls_of_the_others() {
    let mut cluster = start("own-urls", 3, &[]);
    wait_for_metric(&cluster, 0, CAN_REJOIN, 1);
    // On several machines, this happens if all advertise 127.0.0.1.
    let url = format!("--advertise-client-urls=http://{}", cluster.member(0).endpoint());
    for at in 1..3 {
        cluster.add_flag(at, &url);
        cluster.stop(at).unwrap();
        cluster.restart(at).unwrap();
    }
    // By now, the member has also seen that the others are back.
    wait_for_metric(&cluster, 2, CAN_REJOIN, 1);
    pintle_e2e::sleep(std::time::Duration::from_secs(2));
    assert_eq!(metric(&cluster, 0, CAN_REJOIN), 0);
}

#[test]
fn a_dead_learner_does_not_keep_a_member_from_healing_while_there_is_a_place() {
    let mut cluster = start("dead-learner", 3, &[AT_ONCE, "--max-learners=2"]);
    let url = cluster.peer_url(1).to_owned();
    let learner = cluster.join_member(&url, &["--auto-promote=false"]).unwrap();
    cluster.wait_until_ready(learner).unwrap();
    cluster.kill(learner).unwrap();
    cluster.restart_empty(0).unwrap();
    wait_for_log(&cluster, 0, "this member has replaced itself");
}

#[test]
fn a_member_returns_after_its_removal_but_does_not_join_an_empty_founder() {
    let flags = [FLAGS[0], FLAGS[1], AT_ONCE];
    let mut cluster = Cluster::start("returns", &[&Server::pintle()], &flags).unwrap();
    put(&cluster, "key", vec![]);
    let url = cluster.peer_url(0).to_owned();
    for _ in 0..2 {
        cluster.join_member(&url, &["--auto-rejoin", "--rejoin-if-removed"]).unwrap();
    }
    assert_whole(&cluster);
    cluster.remove(2).unwrap();
    cluster.wait_for_reason(2, "stays out").unwrap();
    cluster.restart_without_waiting(2).unwrap();
    assert_whole(&cluster);

    // The founder forms an empty cluster with the same id, which lists neither of the others.
    let revision = cluster.revision(1).unwrap();
    (0..3).for_each(|at| cluster.kill(at).unwrap());
    cluster.restart_empty(0).unwrap();
    cluster.wait_until_voter(0).unwrap();
    (1..3).for_each(|at| cluster.restart_without_waiting(at).unwrap());
    (1..3).for_each(|at| _ = cluster.wait_until_voter(at).unwrap());
    assert_eq!([1, 2].map(|at| cluster.revision(at).unwrap()), [revision; 2]);
}

/// Rolls the second member back behind writes that needed it, and heals it as it advises.
fn roll_back_follower(cluster: &mut Cluster) {
    cluster.save_data(1).unwrap();
    cluster.pause(2).unwrap();
    (0..10).for_each(|_| put(cluster, "key", vec![]));
    cluster.resume(2).unwrap();
    cluster.kill(1).unwrap();
    cluster.roll_back(1).unwrap();
    cluster.restart_without_waiting(1).unwrap();
    assert_exits(cluster, 1, "move its data directory");
    cluster.restart_empty(1).unwrap();
    wait_for_log(cluster, 1, "this member has replaced itself");
}

#[test]
fn two_wiped_members_of_three_wait_whether_or_not_the_third_runs() {
    let mut cluster = start("two-wiped", 3, &[]);
    let revision = cluster.check_equal_hashes().unwrap();
    // A member can show a write before its own log has it.
    pintle_e2e::Client::connect(cluster.member(2)).unwrap().wait_for_applied_index().unwrap();
    (0..3).for_each(|at| cluster.kill(at).unwrap());
    (0..2).for_each(|at| cluster.restart_empty(at).unwrap());
    (0..2).for_each(|at| cluster.wait_for_reason(at, "no answer from m2,").unwrap());
    cluster.restart_without_waiting(2).unwrap();
    for at in 0..2 {
        cluster.wait_for_reason(at, "m2 belongs to a cluster").unwrap();
        cluster.wait_for_reason(at, "pintle recover").unwrap();
        assert_eq!(cluster.member(at).get("/livez").unwrap().0, 200);
        assert!(!cluster.member(at).data_dir().exists());
    }
    cluster.kill(2).unwrap();
    cluster.add_flag(2, "--force-new-cluster");
    cluster.restart(2).unwrap();
    assert_eq!(cluster.revision(2).unwrap(), revision);
    assert_exits(&mut cluster, 0, "start this one with --join");
}

#[test]
fn two_wiped_members_of_five_take_turns_as_learners() {
    let mut cluster = start("two-of-five", 5, &[]);
    (3..5).for_each(|at| cluster.restart_empty(at).unwrap());
    assert_whole(&cluster);
}

#[test]
fn a_replacement_goes_on_after_a_kill_at_each_step_with_a_separate_log() {
    let mut cluster = start("killed", 3, &[AT_ONCE]);
    let old_id = cluster.id(0).unwrap();
    let (wal_dir, member_dir) =
        (cluster.temp_dir().join("separate"), cluster.member(0).data_dir().join("member"));
    cluster.stop(0).unwrap();
    std::fs::rename(member_dir.join("wal"), &wal_dir).unwrap();
    std::fs::write(member_dir.join("snap/db"), [1; 16 << 10]).unwrap();
    cluster.add_flag(0, &format!("--wal-dir={}", wal_dir.display()));
    let steps = ["has lost data", "removed the old id", "as a learner", "joining the cluster"];
    let mut logs = String::new();
    for step in steps {
        if !logs.contains(step) {
            cluster.restart_without_waiting(0).unwrap();
            // The reply to a change may have been lost with the last process.
            let has_passed = |log: String| log.contains(step) || log.contains("now serving peer");
            pintle_e2e::wait_until(TIMEOUT, || has_passed(cluster.member(0).log()).then_some(()))
                .unwrap();
            cluster.kill(0).unwrap();
            logs += &cluster.member(0).log();
        }
    }
    cluster.restart_without_waiting(0).unwrap();
    // On a slow machine, an earlier process may have finished before it was killed.
    let marker = cluster.member(0).data_dir().join("member/pintle/rejoin");
    assert_ne!(cluster.wait_until_voter(0).unwrap(), old_id);
    pintle_e2e::wait_until(TIMEOUT, || (!marker.exists()).then_some(()))
        .expect("the marker is deleted");
    assert_whole(&cluster);
    assert!(wal_dir.exists());
}

#[test]
fn a_permanent_learner_keeps_a_wiped_member_from_removing_itself() {
    let mut cluster = start("learner-place", 3, &[AT_ONCE]);
    wait_for_metric(&cluster, 0, CAN_REJOIN, 1);
    let (old_id, url) = (cluster.id(0).unwrap(), cluster.peer_url(1).to_owned());
    let learner = cluster.join_member(&url, &["--auto-promote=false"]).unwrap();
    cluster.wait_until_ready(learner).unwrap();
    wait_for_metric(&cluster, 0, CAN_REJOIN, 0);
    assert_warning(cluster.member(0), &["could not replace itself", "learner m3"]);

    cluster.restart_empty(0).unwrap();
    cluster.wait_for_reason(0, "no place for a learner").unwrap();
    assert_eq!(cluster.id(0).unwrap(), old_id);
    cluster.remove(learner).unwrap();
    assert!(cluster.wait_for_exit(learner).unwrap().success());
    assert_ne!(cluster.wait_until_voter(0).unwrap(), old_id);
    cluster.restart_without_waiting(learner).unwrap();
    assert!(cluster.wait_for_exit(learner).unwrap().success(), "a removed member stays out");
}
