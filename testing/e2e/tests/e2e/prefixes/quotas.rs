//! `--quota-file`, `du` and `quota status`.

use pintle_e2e::{Cluster, GrpcClient, Member, Server, TempDir};
use pintle_proto::etcdserverpb::PutRequest;
use tokio::task::JoinSet;

use super::{assert_fails, ok, quota_flag, run};
use crate::timing::TIMEOUT;
use crate::verdicts::{assert_error, assert_warning};

pub(super) fn start(rules: &str, flags: &[&str]) -> (Member, TempDir) {
    let dir = TempDir::new("quotas");
    let flag = quota_flag(&dir, rules);
    (
        Member::start(&Server::pintle(), dir.path(), &[&[flag.as_str()], flags].concat()).unwrap(),
        dir,
    )
}

#[track_caller]
fn wait_for(member: &Member, text: &str) {
    let has_text = || (member.log() + &member.get("/metrics").unwrap().1).contains(text);
    assert!(pintle_e2e::wait_until(TIMEOUT, || has_text().then_some(())).is_some(), "{text}");
}

#[test]
fn a_full_prefix_refuses_only_its_own_new_keys() {
    let rules = "- { prefix: '', keys: 1 }\n- { prefix: '*/', keys: 2 }\n\
                 - { prefix: free/, keys: unlimited }\n\
                 - { prefix: soft/, keys: 1, enforce: false }";
    let (mut member, _dir) = start(rules, &[]);
    for key in "a/1 a/2 a/2 b/1 free/1 free/2 free/3 soft/1 soft/2 plain".split(' ') {
        ok(&member, &format!("put {key} v"));
    }
    let full = "quota of prefix \"a/\" exceeded: it may have 2 keys";
    assert_fails(run(&member, "put a/3 v", ""), full);
    assert_fails(run(&member, "txn", "\nput b/2 v\nput a/3 v\n\n\n"), full);
    assert_fails(run(&member, "put second v", ""), "quota of prefix \"\"");
    assert_eq!(
        ok(&member, "quota status --rows=3"),
        "USED  SIZE  HISTORY    KEYS           REFUSED  PREFIX\n\
         200%  14 B      0 B  2 of 1  not enforced (1)  soft/\n\
         100%  14 B      0 B  2 of 2                 0  soft/\n\
         100%   8 B     68 B  2 of 2                 2  a/\n"
    );
    wait_for(&member, "pintle_prefix_refused_total{prefix=\"a/\"} 2");
    assert_warning(&member, &["\"a/\" uses 100% of its quota"]);
    member.kill().unwrap();
    member.restart(&Server::pintle()).unwrap();
    assert_fails(run(&member, "lock a", ""), full);
    ok(&member, "del a/1");
    ok(&member, "put a/3 v");
    assert_eq!(
        ok(&member, "du --rows=2"),
        "SIZE  HISTORY  KEYS  PREFIX\n 8 B    203 B     2  a/\n21 B      0 B     3  free/\n\
         53 B    203 B     9  (total)\n"
    );
}

#[test]
fn the_keys_of_a_trial_count_towards_the_enforced_rule_around_it() {
    for (trial, keys) in [("a/", "1"), ("a/b/", "1"), ("a/*/", "unlimited")] {
        let trial = format!("- {{ prefix: {trial}, keys: {keys}, enforce: false }}");
        let (member, _dir) = start(&format!("- {{ prefix: '*/', keys: 3 }}\n{trial}"), &[]);
        ok(&member, "put a/1 v");
        assert_eq!(run(&member, "txn", "\nput a/b/1 v\nput a/b/2 v\n\n\n").code, 0);
        for put in ["put a/b/3 v", "put a/2 v"] {
            assert_fails(run(&member, put, ""), "\"a/\" exceeded: it may have 3 keys");
        }
        wait_for(&member, "pintle_prefix_refused_total{prefix=\"a/\"} 2");
    }
}

#[test]
fn the_status_shows_the_space_that_no_rule_has_reserved() {
    for (rule, spare) in [
        ("prefix: a/, bytes: 1MB, history-bytes: 2MB", 24),
        ("prefix: a/, keys: 1000", 28),
        ("prefix: a/, bytes: 1MB, enforce: false", 30),
        ("prefix: a/, bytes: 1GB", 14),
        ("prefix: '*/', bytes: 1MB", 28),
        ("prefix: a/, bytes: 1MB, keys: 100000", 18),
    ] {
        let (member, _dir) = start(&format!("- {{ {rule} }}"), &["--quota-backend-bytes=32000000"]);
        let note = run(&member, "quota status", "").stderr;
        assert!(note.contains(&format!("{spare} MB of 32 MB spare")), "{rule}: {note}");
        let json = ok(&member, "quota status -w json");
        assert!(json.contains(&format!("\"spare_bytes\":{}", spare - 1)), "{json}");
    }
}

#[test]
fn a_compaction_frees_the_history_of_a_prefix() {
    let (member, _dir) = start("- { prefix: '', history-bytes: 100 }", &[]);
    (0..3).for_each(|_| _ = ok(&member, "put a 123456789"));
    assert_fails(run(&member, "put a 1", ""), "compact the store");
    ok(&member, "put compact_rev_key 4");
    ok(&member, "compaction --physical 4");
    ok(&member, "put a 1");
}

#[test]
fn a_wrong_file_keeps_the_old_rules_and_stops_a_start() {
    let (mut member, dir) = start("- { prefix: a, bytes: 1 TB }", &[]);
    wait_for(&member, "add up to more than --quota-backend-bytes");
    ok(&member, "put a1 v");
    quota_flag(&dir, "- { prefix: a, bytes: 4 }");
    wait_for(&member, "pintle_prefix_limit_bytes{prefix=\"a\"} 4");
    quota_flag(&dir, "- prefix: a\n  bytes: much");
    wait_for(&member, "pintle_quota_file_valid 0");
    wait_for(&member, "line 2: ");
    assert_fails(run(&member, "put a2 v", ""), "it may use 4 B");
    member.stop().unwrap();
    assert!(member.restart(&Server::pintle()).unwrap_err().to_string().contains("line 2: "));
}

#[test]
fn a_user_learns_only_the_sizes_of_what_it_may_read() {
    let (member, _dir) = start("- { prefix: '*/', keys: 1 }", &["--bcrypt-cost=4"]);
    let setup = "put own/1 v,put secret/1 v,user add root:p,user add ann:p,role add r,\
                 role grant-permission r readwrite own/ --prefix,user grant-role ann r,auth enable";
    setup.split(',').for_each(|command| _ = ok(&member, command));
    let status = ok(&member, "--user=ann:p quota status");
    assert!(status.contains("own/") && !status.contains("secret"), "{status}");
    ok(&member, "--user=ann:p du own/");
    assert_fails(run(&member, "--user=ann:p du", ""), "permission denied");
    assert_fails(run(&member, "--user=ann:p put secret/2 v", ""), "permission denied");
    assert_fails(run(&member, "--user=ann:p put own/2 v", ""), "quota of prefix");
    assert_fails(run(&member, "put own/2 v", ""), "user name is empty");
}

#[test]
fn with_auth_the_metrics_have_rules_in_place_of_their_matches() {
    let rules = "- { prefix: 'users/*/', keys: 2 }\n- { prefix: fixed/, keys: 1, enforce: false }";
    let (member, _dir) = start(rules, &["--bcrypt-cost=4"]);
    for key in "users/ann/1 users/ann/2 users/bob/1 users/bob/2 users/eve/1 fixed/1".split(' ') {
        ok(&member, &format!("put {key} v"));
    }
    for key in ["users/ann/3", "users/bob/3"] {
        assert_fails(run(&member, &format!("put {key} v"), ""), "quota of prefix");
    }
    wait_for(&member, "pintle_prefix_refused_total{prefix=\"users/bob/\"} 1");
    ok(&member, "user add root:p");
    ok(&member, "auth enable");
    let metrics = member.get("/metrics").unwrap().1;
    assert!(!metrics.contains("users/ann") && !metrics.contains("users/bob"), "{metrics}");
    ok(&member, "--user=root:p put fixed/2 v");
    wait_for(&member, "pintle_prefix_refused_total{prefix=\"users/*/\"} 2\n");
    wait_for(&member, "pintle_prefix_used_ratio{prefix=\"users/*/\"} 1\n");
    wait_for(&member, "pintle_prefix_tolerated_total{prefix=\"fixed/\"} 1\n");
    assert!(ok(&member, "--user=root:p quota status").contains("users/ann/"));
    ok(&member, "--user=root:p auth disable");
    wait_for(&member, "pintle_prefix_used_keys{prefix=\"users/eve/\"} 1");
}

#[test]
fn a_nospace_alarm_names_the_largest_prefixes() {
    let (member, _dir) = start("", &["--quota-backend-bytes=1000000"]);
    let is_refused =
        || (run(&member, "put /hog/key", &"v".repeat(300_000)).code != 0).then_some(());
    pintle_e2e::wait_until(TIMEOUT, is_refused).unwrap();
    wait_for(&member, r#""largest-prefixes":"\"/hog/\""#);
    assert_error(&member, &["NOSPACE", "\"/hog/\" (300 kB"]);
}

#[test]
#[ignore = "needs etcd"]
fn thousands_of_refusals_leave_the_hashes_of_etcd_equal() {
    let ((pintle, etcd), dir) = (Server::pintle_and_etcd(), TempDir::new("quotas"));
    let servers = [&etcd, &etcd, &pintle];
    let mut cluster = Cluster::start_with_stable_leader("refusals", &servers, &[]).unwrap();
    cluster.stop(2).unwrap();
    cluster.add_flag(2, &quota_flag(&dir, "- { prefix: a/, keys: 300 }"));
    cluster.restart(2).unwrap();
    let results = cluster.runtime().block_on(async {
        let client = GrpcClient::connect(cluster.member(2).address()).await.unwrap();
        let puts = (0..3000).map(|number| {
            let put = PutRequest { key: format!("a/{number}").into(), ..PutRequest::default() };
            let client = client.clone();
            async move { client.call(&put).await }
        });
        puts.collect::<JoinSet<_>>().join_all().await
    });
    let written = results.iter().flatten().count();
    assert!((150..=300).contains(&written), "{written}");
    assert!(results.iter().filter_map(|it| it.as_ref().err()).all(|status| status.code == 8));
    assert_eq!(cluster.check_equal_hashes().unwrap(), 1 + written as i64);
    assert_warning(cluster.member(0), &["quotas of prefixes differ", "m0, m1 have none"]);
}

#[test]
fn a_write_whose_caller_has_given_up_keeps_its_space_only_until_its_result_is_known() {
    let (pintle, dir) = (Server::pintle(), TempDir::new("quotas"));
    let flag = quota_flag(&dir, "- { prefix: a/, keys: 2 }");
    let mut cluster =
        Cluster::start_with_stable_leader("given-up", &[&pintle; 3], &[&flag]).unwrap();
    let leader = cluster.wait_for_leader().unwrap();
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    others.into_iter().for_each(|at| cluster.pause(at).unwrap());
    for number in 0..5 {
        assert_ne!(
            run(cluster.member(leader), &format!("put a/{number} v --command-timeout=200ms"), "")
                .code,
            0
        );
    }
    others.into_iter().for_each(|at| cluster.resume(at).unwrap());
    ok(cluster.member(leader), "put other v");
    assert!(["0\n", "1\n"].contains(&&*ok(cluster.member(leader), "del --prefix a/")));
    let fits = || run(cluster.member(leader), "txn", "\nput a/1 v\nput a/2 v\n\n\n").code == 0;
    pintle_e2e::wait_until(TIMEOUT, || fits().then_some(())).unwrap();
}
