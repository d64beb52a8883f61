//! Learners with `--learner-serves-clients`.

use std::process::Command;

use pintle_e2e::{Cluster, RunningCommand, Server};
use pintle_proto::etcdserverpb::{
    AlarmRequest, LeaseTimeToLiveRequest, MemberAddRequest, PutRequest, RangeRequest,
};

use super::FLAGS;
use super::healing::{AT_ONCE, put, start, wait_for_log};
use super::leader_priority::peer_status;
use crate::timing::{ETCDCTL_TIMEOUTS, TIMEOUT};
use crate::verdicts::{assert_warning, diagnose};

const SERVES: &str = "--learner-serves-clients";
const PERMANENT: [&str; 2] = [SERVES, "--auto-promote=false"];

fn wait_for_probe(cluster: &Cluster, at: usize, path: &str) {
    let passes = || cluster.member(at).get(path).ok().filter(|(code, _)| *code == 200);
    assert!(pintle_e2e::wait_until(TIMEOUT, passes).is_some(), "{}", cluster.member(at).log_tail());
}

fn join(cluster: &mut Cluster, flags: &[&str]) -> usize {
    let url = cluster.peer_url(0).to_owned();
    cluster.join_member(&url, flags).unwrap()
}

fn data_age(cluster: &Cluster, at: usize) -> Option<f64> {
    let (_, page) = cluster.member(at).get("/metrics").unwrap();
    let name = "pintle_server_leader_contact_age_seconds ";
    page.lines().find_map(|line| line.strip_prefix(name)?.parse().ok())
}

#[test]
#[ignore = "needs etcd"]
fn a_learner_answers_all_apis_like_a_voter() {
    let flags = ["--enable-v2", "--bcrypt-cost=4", "--election-timeout=5000"];
    let mut cluster = Cluster::start("serving", &[&Server::pintle()], &flags).unwrap();
    let learner = join(&mut cluster, &[SERVES, "--max-voters=1"]);
    wait_for_probe(&cluster, learner, "/readyz");
    let (endpoint, dir) = (cluster.member(learner).endpoint(), cluster.temp_dir().path());
    let expect = |command: &mut Command, text: &str| {
        let running = RunningCommand::start(command, "", dir).unwrap();
        let printed =
            pintle_e2e::wait_until(TIMEOUT, || running.stdout().contains(text).then_some(()));
        assert!(printed.is_some(), "{command:?}: {}{}", running.stdout(), running.stderr());
        running.stdout()
    };
    let ctl = |words: &str, text: &str| {
        let mut command = Command::new(pintle_e2e::etcd_binary("etcdctl"));
        command.env_clear().args(["--endpoints", &endpoint]).args(ETCDCTL_TIMEOUTS);
        expect(command.args(words.split(' ')), text)
    };
    let curl = |path: &str, arguments: &[&str], text: &str| {
        let mut command = Command::new("curl");
        command.args(["-s", "--noproxy", "*"]).arg(format!("http://{endpoint}{path}"));
        expect(command.args(arguments), text)
    };
    put(&cluster, "a", b"at the voter".to_vec());
    ctl("get a", "at the voter");
    let granted = ctl("lease grant 600", "granted");
    let lease = granted.split(' ').nth(1).unwrap();
    ctl(&format!("put a leased --lease={lease} -w json"), r#""revision":3"#);
    ctl(&format!("lease keep-alive --once {lease}"), "TTL(600)");
    ctl(&format!("lease timetolive --keys {lease}"), "attached keys([a])");
    ctl("watch a --rev=2", "at the voter\nPUT\na\nleased");
    curl("/v3/kv/put", &["-d", r#"{"key":"Yg=="}"#], r#""revision":"4""#);
    curl("/v3/lock/lock", &["-d", r#"{"name":"bA=="}"#], r#""key":"bC"#);
    curl("/v2/keys/old", &["-XPUT", "-d", "value=1"], r#""action":"set""#);
    curl("/v2/keys/old?quorum=true", &[], r#""value":"1""#);
    ctl("lock mutex", "mutex/");
    ctl("elect office me", "\nme");
    ctl("defrag", "Finished");
    cluster.check_equal_hashes().unwrap();
    let report = diagnose(cluster.member(learner), &[]).stdout;
    assert!(report.contains("serving learner") && !report.contains("promote"), "{report}");
    ctl("user add root:secret", "created");
    ctl("auth enable", "Enabled");
    ctl("--user=root:secret get a", "leased");
    assert!(
        cluster.call(learner, &RangeRequest { key: "a".into(), ..Default::default() }).is_err()
    );
}

#[test]
fn a_learner_that_is_cut_off_serves_its_data_also_after_a_restart() {
    let mut cluster = Cluster::start("cut-off", &[&Server::pintle()], &FLAGS).unwrap();
    let learner = join(&mut cluster, &PERMANENT);
    wait_for_probe(&cluster, learner, "/readyz");
    put(&cluster, "key", b"old".to_vec());
    let get = RangeRequest { key: "key".into(), ..Default::default() };
    cluster.call_until_ok(learner, &get).unwrap();
    pintle_e2e::wait_until(TIMEOUT, || data_age(&cluster, learner).filter(|age| age.is_finite()))
        .unwrap();
    cluster.isolate(learner);
    put(&cluster, "key", b"new".to_vec());
    for has_restarted in [false, true] {
        if has_restarted {
            cluster.kill(learner).unwrap();
            cluster.restart_without_waiting(learner).unwrap();
        }
        wait_for_log(&cluster, learner, "this learner hears from no leader");
        wait_for_probe(&cluster, learner, "/readyz?exclude=linearizable_read");
        let local = RangeRequest { serializable: true, ..get.clone() };
        assert_eq!(cluster.call(learner, &local).unwrap().kvs[0].value, "old");
        for refusal in [
            cluster.call(learner, &get).err(),
            cluster.call(learner, &PutRequest { key: "key".into(), ..Default::default() }).err(),
            cluster.call(learner, &LeaseTimeToLiveRequest::default()).err(),
        ] {
            assert_eq!(refusal.unwrap().message, "etcdserver: no leader");
        }
        assert_eq!(cluster.member(learner).get("/readyz").unwrap().0, 503);
        let age = data_age(&cluster, learner).unwrap();
        assert!(age >= 1.0 && age.is_infinite() == has_restarted, "{age}");
    }
    assert_warning(cluster.member(learner), &["serving learner", "since its start"]);
    cluster.heal();
    wait_for_log(&cluster, learner, "published local member");
    assert_eq!(cluster.call_until_ok(learner, &get).unwrap().kvs[0].value, "new");
    cluster.promote(learner).unwrap();
    cluster.call_until_ok(learner, &get).unwrap();
    assert_eq!(data_age(&cluster, learner), None);
}

#[test]
fn learners_leave_a_place_for_a_voter_that_replaces_itself() {
    let mut cluster = start("spare-place", 3, &[AT_ONCE, "--max-learners=2"]);
    let flags = [&PERMANENT[..], &["--auto-rejoin=false"]].concat();
    let first = join(&mut cluster, &[&flags[..], &["--max-learners=1"]].concat());
    cluster.wait_for_reason(first, "the voters have 2").unwrap();
    cluster.kill(first).unwrap();
    let rivals = [(); 3].map(|()| join(&mut cluster, &flags));
    let winner = pintle_e2e::wait_until(TIMEOUT, || {
        rivals
            .into_iter()
            .find(|at| cluster.member(*at).get("/readyz").is_ok_and(|(code, _)| code == 200))
    })
    .unwrap();
    for other in rivals.into_iter().filter(|at| *at != winner) {
        cluster.wait_for_reason(other, "could not replace itself").unwrap();
    }
    cluster.pause(winner).unwrap();
    cluster.restart_empty(1).unwrap();
    wait_for_log(&cluster, 1, "this member has replaced itself");
}

#[test]
fn a_learner_that_only_some_members_would_accept_is_refused() {
    let flags = [&FLAGS[..], &["--max-learners=2"]].concat();
    let mut cluster = Cluster::start("other-limit", &[&Server::pintle()], &flags).unwrap();
    let learner = cluster.add_serving_learner().unwrap();
    cluster.stop(0).unwrap();
    cluster.add_flag(0, "--max-learners=1");
    cluster.restart(0).unwrap();
    let peer_urls = vec![format!("http://127.0.0.1:{}", pintle_e2e::free_port())];
    let request = MemberAddRequest { peer_urls, is_learner: true };
    for at in [0, learner] {
        let names_cause =
            |status: &pintle_e2e::Status| status.message.contains("has --max-learners=1");
        let refusal = || Some(cluster.call(at, &request).unwrap_err()).filter(names_cause);
        pintle_e2e::wait_until(TIMEOUT, refusal).unwrap();
        assert_eq!(cluster.list_members_of(at).unwrap().len(), 2);
    }
}

#[test]
fn a_voter_heals_beside_a_learner_while_another_voter_is_down() {
    let mut cluster = start("five-voters", 5, &[AT_ONCE, "--max-learners=2"]);
    cluster.add_serving_learner().unwrap();
    let knows_all = || peer_status(&cluster, 2).contains("voters-max-learners").then_some(());
    pintle_e2e::wait_until(TIMEOUT, knows_all).unwrap();
    cluster.kill(4).unwrap();
    // These two forget the limit of the voter that is down.
    for at in [0, 1] {
        cluster.stop(at).unwrap();
        cluster.restart(at).unwrap();
    }
    cluster.restart_empty(3).unwrap();
    wait_for_log(&cluster, 3, "this member has replaced itself");
}

#[test]
fn machines_join_while_the_limit_is_being_raised() {
    let mut cluster = start("raised-limit", 3, &[AT_ONCE]);
    for _ in 0..2 {
        let at = join(&mut cluster, &["--max-learners=17", AT_ONCE]);
        cluster.wait_until_voter(at).unwrap();
    }
}

#[test]
fn a_learner_raises_no_alarm_and_is_not_ready_beside_a_new_cluster() {
    let mut cluster = Cluster::start("small-learner", &[&Server::pintle()], &FLAGS).unwrap();
    let learner = join(&mut cluster, &[&PERMANENT[..], &["--quota-backend-bytes=500000"]].concat());
    wait_for_probe(&cluster, learner, "/readyz");
    put(&cluster, "large", vec![0; 600_000]);
    let large =
        PutRequest { key: "a".into(), value: vec![0; 600_000].into(), ..Default::default() };
    assert!(cluster.call(learner, &large).unwrap_err().message.contains("space exceeded"));
    cluster.check_equal_hashes().unwrap();
    assert_eq!(cluster.call_until_ok(learner, &AlarmRequest::default()).unwrap().alarms, []);
    cluster.restart_empty(0).unwrap();
    cluster.wait_for_reason(learner, "the voters reject this learner").unwrap();
}
