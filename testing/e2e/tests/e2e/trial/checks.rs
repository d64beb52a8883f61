//! `takeover check`, `diagnose` and `status` on healthy clusters of etcd, as installers leave them.

use pintle_e2e::{CertificateAuthority, Cluster, Server, TempDir};

use super::{
    ROOT, assert_output, enable_auth, log_in, pintle, start_etcd, wait_for_version, write,
};
use crate::timing::STABLE_LEADER;

/// Asserts that the commands succeed, and that each warning has some of the expected words.
#[track_caller]
fn assert_healthy(cluster: &Cluster, flags: &[&str], expected: &[&str]) -> String {
    // These are true on a busy machine.
    let slow = ["connecting to it takes", "read takes", "slow disk", "round trips"];
    let mut all = String::new();
    for command in [&["takeover", "check"][..], &["diagnose"], &["status"]] {
        let output = pintle(cluster, &[command, flags].concat());
        // `status` breaks its finding into lines.
        let last = output.stdout.rsplit("\n\n").next().unwrap().replace('\n', " ");
        let text = if command == ["status"] { &last } else { &output.stdout };
        let has_errors = text.lines().any(|line| line.starts_with("error"));
        assert!(
            output.code == i32::from(has_errors) && !output.stdout.contains("  down"),
            "{output:?}"
        );
        let is_problem = |line: &&str| line.starts_with("warning") || line.starts_with("error");
        for warning in text.lines().filter(is_problem) {
            assert!(expected.iter().chain(&slow).any(|words| warning.contains(words)), "{warning}");
        }
        all += &output.stdout;
    }
    all
}

#[test]
#[ignore = "needs etcd"]
fn an_upgraded_cluster_with_a_learner_and_passwords_gets_no_false_finding() {
    // etcd 3.6 cannot replay the health checks that 3.4 writes to its log.
    let (mut cluster, _files) = start_etcd(4, 1, &["--snapshot-count=1"]);
    cluster.add_member(&Server::etcd_3(4), true).unwrap();
    enable_auth(&mut cluster);
    let report = assert_healthy(&cluster, &[ROOT], &["m1 is a learner", "m0 (3.4."]);
    let error = "error: if authentication is on, this version accepts a new password";
    assert!(report.contains(error), "{report}");
    for minor in 5..=6 {
        cluster.restart_all_as(&[0, 1], &Server::etcd_3(minor)).unwrap();
        wait_for_version(&cluster, minor);
        let expected = ["m1 is a learner", "during an alarm, this version"];
        let report = assert_healthy(&cluster, &[ROOT], &expected);
        assert!(report.contains(&format!("ETCD_MAX_CLUSTER_VERSION=3.{minor}\n")), "{report}");
    }
}

#[test]
#[ignore = "needs etcd"]
fn no_check_stops_a_member_of_3_4_beside_one_of_3_5() {
    for (has_auth, answer) in [(false, "Auth:    off"), (true, "Auth:    on")] {
        let (mut cluster, _files) = start_etcd(4, 2, &[]);
        if has_auth {
            enable_auth(&mut cluster);
        }
        cluster.restart_as(0, &Server::etcd_3(5)).unwrap();
        write(&cluster, "before");
        for command in ["grant reader /a/", "takeover check", "diagnose", "status"] {
            let arguments = Vec::from_iter(command.split(' ').chain([ROOT]));
            let words = if command == "status" { answer } else { "" };
            // This release of 3.4 must not run beside pintle with authentication.
            let code = i32::from(has_auth && command == "takeover check");
            assert_output(&pintle(&cluster, &arguments), code, words);
        }
        // The grant has outdated the token.
        cluster.token = has_auth.then(|| log_in(&cluster, "root"));
        write(&cluster, "after");
        cluster.check_equal_hashes().unwrap();
    }
}

#[test]
#[ignore = "needs etcd"]
fn pintle_stops_no_member_of_3_4_through_one_of_3_5() {
    let (mut cluster, files) = start_etcd(4, 3, &[]);
    enable_auth(&mut cluster);
    cluster.restart_as(0, &Server::etcd_3(5)).unwrap();
    let endpoints = [0, 1, 2].map(|at| format!("http://{}", cluster.member(at).endpoint()));
    cluster.add_flag(1, "--auto-rejoin");
    cluster.add_flag(1, "--join-user=root");
    cluster.add_flag(1, &format!("--join-password-file={}", files.join("secret").display()));
    cluster.add_flag(1, &format!("--join={}", endpoints[0]));
    cluster.restart_as(1, &Server::pintle()).unwrap();
    for order in [[2, 1, 0], [1, 0, 2], [0, 2, 1]] {
        let endpoints = format!("--endpoints={}", order.map(|at| &*endpoints[at]).join(","));
        assert_output(&pintle(&cluster, &["grant", "reader", "/a/", ROOT, &endpoints]), 0, "");
    }
    cluster.token = Some(log_in(&cluster, "root"));
    write(&cluster, "after");
    cluster.check_equal_hashes().unwrap();
}

/// Returns the flags of members that require certificates, and those of a client named root.
pub(super) fn tls_flags(dir: &TempDir) -> [Vec<String>; 2] {
    let authority = CertificateAuthority::new(dir.path()).unwrap();
    authority.issue("root", 10).unwrap();
    let flag = |(name, file): (&str, &str)| format!("--{name}={}", authority.file(file).display());
    let files = ["root.crt", "root.key", "ca.crt"];
    let [mut member, client] =
        [["cert-file", "key-file", "trusted-ca-file"], ["cert", "key", "cacert"]]
            .map(|names| Vec::from_iter(names.into_iter().zip(files).map(flag)));
    member.push("--client-cert-auth".to_owned());
    [member, client]
}

pub(super) fn as_strs(flags: &[String]) -> Vec<&str> {
    flags.iter().map(String::as_str).collect()
}

#[test]
#[ignore = "needs etcd"]
fn members_with_certificates_and_one_url_on_loopback_are_named_as_left_out() {
    let certificates = TempDir::new("trial-certificates");
    let [member_flags, mut flags] = tls_flags(&certificates);
    let shared = format!("--advertise-client-urls=https://127.0.0.1:{}", pintle_e2e::free_port());
    let member_flags = [&as_strs(&member_flags)[..], &STABLE_LEADER, &[&shared]].concat();
    let (mut cluster, _files) = start_etcd(7, 3, &member_flags);
    enable_auth(&mut cluster);
    let [first, second] = [0, 1].map(|at| cluster.member(at).endpoint());
    flags.push(format!("--endpoints=https://{first},https://{second}"));
    let report = assert_healthy(&cluster, &as_strs(&flags), &["not examined: m2", "expires in"]);
    for words in ["not examined: m2", "has left out m2", "not asked"] {
        assert!(report.contains(words), "{words:?} in {report}");
    }
    cluster.move_leader(0).unwrap();
    cluster.kill(2).unwrap();
    let check = [&["takeover", "check"], &as_strs(&flags)[..]].concat();
    let is_missed =
        || pintle(&cluster, &check).stdout.contains("no connection to m2").then_some(());
    assert!(pintle_e2e::wait_until(crate::timing::TIMEOUT, is_missed).is_some());
}

#[test]
#[ignore = "needs etcd"]
fn options_come_from_the_process_and_no_option_is_blamed_for_a_unit() {
    let (mut cluster, files) = start_etcd(4, 1, &[]);
    let check = |cluster: &Cluster, path: &str| {
        pintle(cluster, &["takeover", "check", "--flags-from", path])
    };
    for (service, code, words) in [
        ("EnvironmentFile=-/etc/etcd.env\nExecStart=/usr/bin/etcd", 1, "file /etc/etcd.env"),
        ("ExecStart=/bin/sh -c \"GOMAXPROCS=4 /usr/bin/etcd\"", 1, "pidof"),
        ("ExecStart=/usr/bin/etcd --snapshot-count=${COUNT}", 1, "pidof"),
        ("Environment=ETCD_NAME=a\nExecStart=/usr/bin/etcd --pre-vote", 0, "not all options"),
        ("Environment=ETCD_NAME=a\nExecStart=/usr/bin/etcd --ca-file=a", 1, "-ca-file"),
        ("ExecStart=/usr/bin/etcd --name=%H --no-such-flag", 1, "-no-such-flag"),
        ("ExecStart=/usr/bin/etcd --name=a \\\n\nRestart=always", 0, ""),
        ("ExecStart=/usr/bin/etcd --name=a \\", 0, ""),
        ("ExecStart=/usr/bin/docker run --rm etcd", 1, "pidof"),
        ("ExecStart = /usr/bin/etcd \\\n# --debug \\\n--experimental-initial-corrupt-check", 0, ""),
        ("ETCD_NAME=a\nDAEMON_ARGS=--debug", 0, "also has flags"),
        ("ExecStart=\r\nExecStart=/usr/bin/etcd \\\r\n  --name=a\r\n", 0, ""),
    ] {
        std::fs::write(files.join("etcd.service"), format!("\u{feff}[Service]\n{service}"))
            .unwrap();
        let output = check(&cluster, &files.join("etcd.service").to_string_lossy());
        assert_output(&output, code, words);
        for wrong in ["option refused", "--feature-gates", "single port"] {
            assert!(!output.stdout.contains(wrong), "{output:?}");
        }
    }
    let check_process =
        |cluster: &Cluster| check(cluster, &format!("/proc/{}", cluster.member(0).pid().unwrap()));
    assert_output(&check_process(&cluster), 0, "");
    cluster.set_variable(super::MAX_VERSION, "3.4.23");
    cluster.restart(0).unwrap();
    assert_output(&check_process(&cluster), 1, "option refused: --max-cluster-version");
    assert_output(&check(&cluster, "/proc/"), 1, "not an etcd process");
}
