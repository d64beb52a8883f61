//! Members that form or join a cluster by themselves, also with TLS and auth.

use std::process::Command;

use pintle_e2e::{Cluster, CommandOutput, Server};
use pintle_proto::etcdserverpb::RangeRequest;

use super::FLAGS;
use super::healing::{AT_ONCE, CAN_REJOIN, assert_exits, assert_whole, put, start, wait_for_log};
use super::sick_disks::wait_for_metric;
use crate::timing::TIMEOUT;

/// A member that waits logs in again and again, which a debug build takes seconds to check.
const QUICK_PASSWORDS: &str = "--bcrypt-cost=4";

fn ctl(cluster: &Cluster, at: usize, arguments: &[&str]) -> CommandOutput {
    let mut command = Command::new(Server::pintle().path);
    command.args(["ctl", "--command-timeout=60s", "--endpoints", &cluster.member(at).endpoint()]);
    let output = pintle_e2e::run(command.args(arguments), "", cluster.temp_dir().path()).unwrap();
    assert_eq!(output.code, 0, "{output:?}");
    output
}

#[test]
fn members_that_start_with_pauses_form_one_cluster_from_the_same_snapshot() {
    let mut cluster = start("first-start", 3, &[]);
    let (ids, snapshot) = (cluster.list_members().unwrap(), cluster.temp_dir().join("saved.db"));
    ctl(&cluster, 0, &["snapshot", "save", snapshot.to_str().unwrap()]);
    for restores in [false, true] {
        (0..3).for_each(|at| cluster.kill(at).unwrap());
        for (at, missing) in [(2, "m0, m1"), (0, "m1"), (1, "")] {
            if restores {
                cluster.add_flag(at, &format!("--initial-snapshot={}", snapshot.display()));
                // This puts certificates into the data directory before the restore.
                cluster.add_flag(at, "--auto-tls");
            }
            cluster.restart_empty(at).unwrap();
            if !missing.is_empty() {
                cluster.wait_for_reason(at, &format!("no answer from {missing},")).unwrap();
            }
        }
        assert_whole(&cluster);
        let read = RangeRequest { key: "key".into(), ..RangeRequest::default() };
        assert_eq!(cluster.call_until_ok(1, &read).unwrap().count, i64::from(restores));
        assert_eq!(cluster.list_members().unwrap() == ids, !restores);
        assert!((0..3).all(|at| !cluster.member(at).log().contains("removed the old id")));
    }
}

#[test]
fn a_member_does_not_restore_a_snapshot_that_was_replaced_while_it_waited() {
    let mut cluster = start("replaced-snapshot", 2, &[]);
    let [old, own, new] = ["old.db", "own.db", "new.db"].map(|it| cluster.temp_dir().join(it));
    for path in [&old, &new] {
        put(&cluster, "other", vec![]);
        ctl(&cluster, 0, &["snapshot", "save", path.to_str().unwrap()]);
    }
    std::fs::copy(&old, &own).unwrap();
    for (at, path) in [&own, &old].into_iter().enumerate() {
        cluster.kill(at).unwrap();
        cluster.add_flag(at, &format!("--initial-snapshot={}", path.display()));
    }
    cluster.restart_empty(0).unwrap();
    cluster.wait_for_reason(0, "no answer from m1").unwrap();
    std::fs::rename(&new, &own).unwrap();
    cluster.restart_empty(1).unwrap();
    assert!(!cluster.wait_for_exit(0).unwrap().success());
    assert!(cluster.member(0).log().contains("has changed while this member was waiting"));
}

#[test]
fn two_members_join_a_founder_at_once_and_it_cannot_found_again() {
    let flags = [FLAGS[0], FLAGS[1], AT_ONCE];
    let mut cluster = Cluster::start("founder", &[&Server::pintle()], &flags).unwrap();
    put(&cluster, "key", vec![]);
    let urls = [cluster.peer_url(0).to_owned(), format!("http://{}", cluster.member(0).endpoint())];
    for url in &urls {
        cluster.join_member(url, &[]).unwrap();
    }
    assert_whole(&cluster);

    wait_for_log(&cluster, 0, "would form a second cluster");
    cluster.add_flag(0, "--auto-rejoin");
    cluster.restart_empty(0).unwrap();
    assert_exits(&mut cluster, 0, "its options name no other member");
    cluster.add_flag(0, &format!("--join={}", cluster.peer_url(1)));
    cluster.add_flag(0, "--auto-rejoin=false");
    cluster.restart_without_waiting(0).unwrap();
    assert_exits(&mut cluster, 0, "has already been bootstrapped");
    cluster.add_flag(0, "--auto-rejoin");
    cluster.restart_without_waiting(0).unwrap();
    assert_whole(&cluster);
}

#[test]
fn machines_beyond_max_voters_stay_ready_learners_also_during_a_replacement() {
    let mut cluster = start("max-voters", 3, &[AT_ONCE, "--max-voters=4", "--max-learners=4"]);
    let url = cluster.peer_url(0).to_owned();
    (0..3).for_each(|_| _ = cluster.join_member(&url, &[]).unwrap());
    let is_ready = |at| cluster.member(at).get("/readyz").is_ok_and(|(code, _)| code == 200);
    pintle_e2e::wait_until(TIMEOUT, || (3..6).all(is_ready).then_some(())).expect("all are ready");
    let learners = |cluster: &Cluster| -> Vec<_> {
        (0..6).filter(|at| cluster.status(*at).unwrap().is_learner).collect()
    };
    let before = learners(&cluster);
    assert_eq!(before.len(), 2);
    wait_for_log(&cluster, before[0], "stays a learner");
    wait_for_log(&cluster, before[0], "even number of voters");

    cluster.restart_empty(1).unwrap();
    wait_for_log(&cluster, 1, "this member has replaced itself");
    assert_eq!(learners(&cluster), before);
}

#[test]
fn a_machine_that_is_not_among_the_initial_members_joins_with_their_options() {
    let mut cluster = start("fleet", 3, &[AT_ONCE]);
    let members: Vec<_> = (0..3).map(|at| format!("m{at}={}", cluster.peer_url(at))).collect();
    let members = format!("--initial-cluster={}", members.join(","));
    cluster.join_member("", &[&members, "--initial-cluster-state=auto"]).unwrap();
    assert_whole(&cluster);
}

#[test]
fn a_member_that_has_joined_by_a_retired_machine_knows_that_it_could_not_heal() {
    let mut cluster = start("retired-url", 3, &[AT_ONCE]);
    let url = cluster.peer_url(0).to_owned();
    let new = cluster.join_member(&url, &[]).unwrap();
    assert_whole(&cluster);
    wait_for_metric(&cluster, new, CAN_REJOIN, 1);
    cluster.stop(0).unwrap();
    cluster.remove(0).unwrap();
    wait_for_metric(&cluster, new, CAN_REJOIN, 0);
}

#[test]
fn a_learner_whose_disk_does_not_sync_is_not_promoted_in_an_idle_cluster() {
    let (pintle, flags) = (Server::pintle(), [FLAGS[0], FLAGS[1], AT_ONCE]);
    let mut cluster = Cluster::start_with_sync_faults("sick-learner", &[&pintle], &flags).unwrap();
    let url = cluster.peer_url(0).to_owned();
    let learner = cluster.join_member(&url, &[]).unwrap();
    wait_for_log(&cluster, learner, "ready to serve client requests");
    cluster.stall_syncs(learner, pintle_e2e::Files::Log);
    wait_for_log(&cluster, learner, "does not sync new entries");
    put(&cluster, "key", vec![]);
    cluster.heal_syncs(learner);
    assert_whole(&cluster);
}

#[test]
fn a_twin_is_refused_and_one_of_two_waits() {
    let mut cluster = start("twin", 2, &[]);
    let (dir, members) = (cluster.temp_dir().path().to_owned(), cluster.list_members().unwrap());
    // The links of the cluster carry no traffic of other processes.
    let peer_url = |at| format!("http://{}", cluster.member(at).peer_address());
    let mut twin = Command::new(Server::pintle().path);
    twin.arg("--data-dir").arg(dir.join("twin"));
    twin.args(["--name=m0", "--auto-rejoin", "--join", &peer_url(1)]);
    twin.args(["--initial-advertise-peer-urls", &peer_url(0)]);
    for option in ["--listen-peer-urls", "--listen-client-urls", "--advertise-client-urls"] {
        twin.args([option, "http://127.0.0.1:0"]);
    }
    let refused = pintle_e2e::run(&mut twin, "", &dir).unwrap();
    assert!(refused.code == 1 && refused.stderr.contains("another process"), "{refused:?}");
    assert_eq!(cluster.list_members().unwrap(), members);

    cluster.restart_empty(0).unwrap();
    cluster.wait_for_reason(0, "m1 belongs to a cluster").unwrap();
}

#[test]
fn with_auth_and_tls_nothing_changes_without_the_password_of_root() {
    let flags = ["--auto-tls", "--peer-auto-tls", AT_ONCE, QUICK_PASSWORDS];
    let mut cluster = start("join-auth", 3, &flags);
    for at in 0..3 {
        cluster.add_flag(
            at,
            &format!("--advertise-client-urls=https://{}", cluster.member(at).endpoint()),
        );
        cluster.stop(at).unwrap();
        cluster.restart(at).unwrap();
    }
    let old_id = cluster.id(0).unwrap();
    for command in ["user add root:secret", "user add app:secret", "auth enable"] {
        ctl(&cluster, 1, &command.split(' ').collect::<Vec<_>>());
    }
    let file = cluster.temp_dir().join("password");
    cluster.restart_empty(0).unwrap();
    cluster.wait_for_reason(0, "user name is empty: --join-user").unwrap();
    cluster.add_flag(0, &format!("--join-password-file={}", file.display()));
    for (user, password, reason) in [
        ("app", "secret", "permission denied"),
        ("root", "outdated", "invalid user ID or password"),
    ] {
        std::fs::write(&file, password).unwrap();
        cluster.add_flag(0, &format!("--join-user={user}"));
        cluster.restart_without_waiting(0).unwrap();
        cluster.wait_for_reason(0, &format!("{reason}: --join-user")).unwrap();
    }
    let members = ctl(&cluster, 1, &["--user=root:secret", "member", "list"]).stdout;
    assert!(members.contains(&format!("{old_id:x}, started, m0")), "{members}");

    std::fs::write(&file, "secret\r\n").unwrap();
    wait_for_log(&cluster, 0, "this member has replaced itself");
    wait_for_metric(&cluster, 0, CAN_REJOIN, 1);
}

#[test]
fn a_member_with_client_tls_sends_the_password_only_over_tls() {
    let mut cluster = start("clear-text", 3, &[AT_ONCE, QUICK_PASSWORDS]);
    for command in ["user add root:secret", "auth enable"] {
        ctl(&cluster, 1, &command.split(' ').collect::<Vec<_>>());
    }
    let (file, endpoint) = (cluster.temp_dir().join("password"), cluster.member(0).endpoint());
    std::fs::write(&file, "secret").unwrap();
    cluster.add_flag(0, "--auto-tls");
    cluster.add_flag(0, &format!("--advertise-client-urls=https://{endpoint}"));
    cluster.add_flag(0, "--join-user=root");
    cluster.add_flag(0, &format!("--join-password-file={}", file.display()));
    cluster.restart_empty(0).unwrap();
    cluster.wait_for_reason(0, "sends the password only over TLS").unwrap();

    cluster.add_flag(0, &format!("--advertise-client-urls=http://{endpoint}"));
    cluster.restart_without_waiting(0).unwrap();
    wait_for_log(&cluster, 0, "this member has replaced itself");
}

#[test]
fn a_url_of_join_gets_the_password_only_if_it_leads_to_the_own_cluster() {
    let mut cluster = start("own", 3, &[AT_ONCE, QUICK_PASSWORDS]);
    let other = Cluster::start("other", &[&Server::pintle()], &[QUICK_PASSWORDS]).unwrap();
    for command in ["user add root:secret", "auth enable"] {
        let command: Vec<_> = command.split(' ').collect();
        [&cluster, &other].into_iter().for_each(|it| _ = ctl(it, 0, &command));
    }
    let calls = |method: &str| {
        let (_, metrics) = other.member(0).get("/metrics").unwrap();
        let mut lines = metrics.lines().filter(|it| it.starts_with("grpc_server_started_total"));
        let line = lines.find(|line| line.contains(&format!("\"{method}\"")));
        line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
    };
    let file = cluster.temp_dir().join("password");
    std::fs::write(&file, "secret").unwrap();
    let [own, foreign] = [cluster.member(1).endpoint(), other.member(0).endpoint()];
    let foreign_peer = other.member(0).peer_address();
    cluster.add_flag(0, &format!("--join=http://{own},http://{foreign},http://{foreign_peer}"));
    cluster.add_flag(0, "--join-user=root");
    cluster.add_flag(0, &format!("--join-password-file={}", file.display()));
    cluster.stop(0).unwrap();
    cluster.restart_without_waiting(0).unwrap();
    wait_for_log(&cluster, 0, "ready to serve client requests");
    pintle_e2e::wait_until(TIMEOUT, || (calls("AuthStatus") >= 3).then_some(()))
        .expect("it asks again");
    wait_for_metric(&cluster, 0, CAN_REJOIN, 0);
    assert_eq!(calls("Authenticate"), 0);
    drop(other);
    wait_for_metric(&cluster, 0, CAN_REJOIN, 1);
}
