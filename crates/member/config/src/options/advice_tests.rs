use super::command_line::{Parsed, parse, unexpected_argument};
use super::removed::{REMOVED_OPTIONS, Replacement};
use super::{Finding, Source, advice, config_file, find};

/// Options of etcd 3.2 to 3.6 that 3.7 does not have, by flag or key in the config file.
const OLD_OPTIONS: &str = "
    ca-file peer-ca-file debug log-output log-package-levels next-cluster-version-compatible
    proxy proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval
    proxy-write-timeout
    experimental-backend-bbolt-freelist-type experimental-bootstrap-defrag-threshold-megabytes
    experimental-compact-hash-check-enabled experimental-compact-hash-check-time
    experimental-compaction-batch-limit experimental-compaction-sleep-interval
    experimental-corrupt-check-time experimental-distributed-tracing-address
    experimental-distributed-tracing-instance-id experimental-distributed-tracing-sampling-rate
    experimental-distributed-tracing-service-name experimental-downgrade-check-time
    experimental-enable-distributed-tracing experimental-enable-lease-checkpoint
    experimental-enable-lease-checkpoint-persist experimental-enable-v2v3
    experimental-initial-corrupt-check experimental-memory-mlock
    experimental-peer-skip-client-san-verification experimental-snapshot-catchup-entries
    experimental-snapshot-catch-up-entries experimental-stop-grpc-service-on-defrag
    experimental-txn-mode-write-with-shared-buffer experimental-warning-apply-duration
    experimental-warning-unary-request-duration experimental-watch-progress-notify-interval";

fn problems(line: &[&str]) -> Vec<String> {
    let line: Vec<_> = line.iter().map(std::ffi::OsString::from).collect();
    match parse(&line) {
        Parsed::Invalid(settings) => {
            settings.problems.into_iter().filter_map(|problem| problem.advice).collect()
        }
        other => panic!("{line:?} gave {other:?}"),
    }
}

#[test]
fn every_removed_option_has_a_replacement_or_a_reason() {
    for name in OLD_OPTIONS.split_whitespace() {
        assert!(Replacement::of(name).is_some(), "{name}");
        let advice = advice::for_option(name, None, Source::Flag).unwrap_or_default();
        assert!(
            advice.starts_with("use ") || advice.starts_with("leave it out"),
            "{name}: {advice}"
        );
    }
    for (old, replacement) in REMOVED_OPTIONS {
        assert!(find(old).is_none() && OLD_OPTIONS.contains(old), "{old}");
        if let Replacement::Renamed(name) | Replacement::Setting(name, _) = replacement {
            assert!(find(name).is_some(), "{name}");
        }
    }
}

#[test]
fn reports_all_wrong_flags_with_advice() {
    assert_eq!(
        problems(&[
            "--name=n1",
            "--ca-file",
            "ca",
            "--data_dir=d",
            "--listen-client-url=http://127.0.0.1:1",
            "--election-timeout=2s",
            "--quota-backend-bytes=8GiB",
            "--backend-batch-interval=5",
            "--pre-vote=yes",
            "--listen-peer-urls=10.0.0.1:2380/",
            "--advertise-client-urls=http://10.0.0.1",
            "--initial-cluster-state=New",
            "--feature-gates=initialCorruptCheck",
        ]),
        [
            "use --trusted-ca-file=ca",
            "did you mean --data-dir=d?",
            "did you mean --listen-client-urls=http://127.0.0.1:1?",
            "write --election-timeout=2000",
            "write --quota-backend-bytes=8589934592",
            "write a number with its unit, such as 5s or 100ms",
            "write --pre-vote=true",
            "write --listen-peer-urls=http://10.0.0.1:2380",
            "write --advertise-client-urls=http://10.0.0.1:2379",
            "write --initial-cluster-state=new",
            "write --feature-gates=InitialCorruptCheck=true",
        ]
    );
    // No option has a similar name.
    assert_eq!(problems(&["--nonsense"]), [""; 0]);
}

#[test]
fn advises_an_equals_sign_for_the_value_of_a_boolean_flag() {
    let line = ["pintle", "--pre-vote", "false", "--name=a"].map(std::ffi::OsString::from);
    let problem = unexpected_argument(&line, &line[2..]).expect("there is an unexpected argument");
    assert_eq!(problem.text, "\"false\" is not a valid flag");
    assert_eq!(problem.advice.as_deref(), Some("write --pre-vote=false"));
}

#[test]
fn advises_the_client_for_an_unknown_command() {
    let line = ["pintle", "get", "color"].map(std::ffi::OsString::from);
    let problem = unexpected_argument(&line, &line[1..]).expect("there is an unexpected argument");
    assert!(problem.advice.is_some_and(|advice| advice.contains("ctl get")));
}

fn lines_and_advice(findings: &[Finding]) -> Vec<(u64, &str)> {
    let place = |finding: &Finding| (finding.line.unwrap_or_default(), finding.advice.is_some());
    assert!(
        findings.iter().all(|finding| place(finding).0 > 0 && place(finding).1),
        "{findings:?}"
    );
    let lines = findings.iter().map(|finding| finding.line.unwrap_or_default());
    lines.zip(findings.iter().filter_map(|finding| finding.advice.as_deref())).collect()
}

#[test]
fn reports_all_wrong_values_of_a_file_with_line_and_advice() {
    let settings = config_file::parse(
        "name: 012\n\
         grpc-keepalive-min-time: 5s\n\
         grpc-keepalive-interval: 2h\n\
         log-outputs: stdout\n\
         listen-peer-urls: [http://a:1, http://b:1]\n\
         heartbeat-interval: 100ms\n\
         pre-vote: 'true'\n\
         discovery-config:\n  client:\n    dial-timeout: 1s\n",
    );
    assert_eq!(
        lines_and_advice(&settings.problems),
        [
            (1, "write name: \"012\""),
            (2, "write grpc-keepalive-min-time: 5000000000 (5s in nanoseconds)"),
            (3, "write grpc-keepalive-interval: 7200000000000 (2h in nanoseconds)"),
            (4, "write log-outputs: [stdout]"),
            (5, "write listen-peer-urls: http://a:1,http://b:1"),
            (6, "write heartbeat-interval: 100"),
            (7, "write pre-vote: true"),
            (
                10,
                "write discovery-config: {client: {dial-timeout: 1000000000}} (1s in nanoseconds)"
            ),
        ]
    );
}

#[test]
fn reports_ignored_keys_of_a_file_with_advice() {
    let settings = config_file::parse(
        "name: a\n\
         Data-Dir: d\n\
         discovery:\n\
         cert-file: /c\n\
         raft-read-timeout: 5\n\
         experimental_initial_corrupt_check: true\n\
         data_dir: e\n\
         peer-transport-security:\n  ca-file: /ca\n  cert-file: /p\n\
         client-transport-security:\n  allowed-cn: [a]\n\
         log_outputs: [stdout, /l]\n\
         socket-opts:\n  reuse-port: true\n",
    );
    assert_eq!(settings.problems, []);
    assert_eq!(
        lines_and_advice(&settings.ignored),
        [
            (4, "did you mean client-transport-security: {cert-file: /c}?"),
            (5, "--raft-read-timeout has no key in the config file"),
            (6, "use feature-gates: InitialCorruptCheck=true"),
            (7, "did you mean data-dir: e?"),
            (9, "use peer-transport-security: {trusted-ca-file: /ca}"),
            (13, "did you mean log-outputs: [stdout,/l]?"),
            (15, "did you mean socket-options: {reuse-port: true}?"),
        ]
    );
}

#[test]
fn numbers_out_of_range_are_strings() {
    let settings =
        config_file::parse("initial-cluster-token: 8e512345\nother: [-1e999]\nname: '1e999'\n");
    assert_eq!(settings.problems, []);
    assert_eq!(settings.text("initial-cluster-token"), "8e512345");
    assert_eq!(config_file::parse("name: nO\npre-vote: No\n").text("name"), "nO");
    let refused = config_file::parse("name: a\nother: -.INF\n").problems.swap_remove(0);
    assert_eq!(refused.text, "error converting YAML to JSON: json: unsupported value: -Inf");
    assert_eq!(refused.line, Some(2));
}
