use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use super::MemoryBudget;
use super::check::{ADVERTISE_MISSING, CheckResult, check};
use super::{ClusterState, MemberConfig, SrvConfig, V2DiscoveryConfig};
use crate::log_options;
use crate::options::command_line::{Parsed, parse};
use crate::options::{Settings, config_file};

fn settings(line: &[&str]) -> Settings {
    let line: Vec<_> = line.iter().map(OsString::from).collect();
    match parse(&line) {
        Parsed::Settings(settings, _) => *settings,
        other => panic!("{line:?} gave {other:?}"),
    }
}

fn problems(line: &[&str]) -> Vec<String> {
    texts(&check(&settings(line)))
}

fn texts(result: &CheckResult) -> Vec<String> {
    result.problems.iter().map(|problem| problem.text.clone()).collect()
}

fn config(line: &[&str]) -> MemberConfig {
    MemberConfig::new(&settings(line), None).expect("the options are valid")
}

#[test]
fn by_default_caches_and_buffers_leave_a_quarter_of_the_memory() {
    let total = |limit| {
        let it = MemoryBudget::new(&settings(&[]), limit);
        let caches = it.values + it.page_cache + it.recent_events;
        let buffers = it.log_entries + it.write_buffers + it.requests + it.watches;
        caches + buffers + it.backup_buffer
    };
    for limit in (1..200).map(|it| it * (16 << 20)) {
        assert!(total(Some(limit)) < limit / 4 * 3, "{limit} bytes");
    }
    assert_eq!(total(Some(1 << 40)), total(None));
}

#[test]
fn sizes_that_the_user_has_set_win_over_the_memory_limit() {
    let settings = settings(&[
        "--value-memory-bytes=512MiB",
        "--page-cache-bytes=512MiB",
        "--recent-events-bytes=512MiB",
        "--backup-buffer-bytes=512MiB",
        "--request-memory-bytes=0",
    ]);
    let it = MemoryBudget::new(&settings, Some(128 << 20));
    assert_eq!([it.values, it.page_cache, it.recent_events, it.backup_buffer], [512 << 20; 4]);
    let limits = super::protections::client_limits(&settings, &it);
    assert_eq!((limits.memory_bytes, limits.member_bytes), (None, Some(128 << 20)));
}

#[test]
fn the_default_protections_are_those_of_the_libraries() {
    let settings = settings(&[]);
    assert_eq!(super::protections::of_member(&settings), pintle_node::Protections::default());
    let memory = MemoryBudget::new(&settings, None);
    assert_eq!(
        super::protections::client_limits(&settings, &memory),
        pintle_api::ClientLimits::default()
    );
}

#[test]
fn every_problem_has_etcds_text() {
    let cases: &[(&[&str], &str)] = &[
        (&["--disk-stall-timeout=-1s"], "--disk-stall-timeout must be >=0 (set to -1s)"),
        (&["--scrub-interval=-1s"], "--scrub-interval must be >=0 (set to -1s)"),
        (
            &["--listen-peer-urls=http://example.com:1"],
            "expected IP in URL for binding (http://example.com:1)",
        ),
        (&["--listen-metrics-urls=http://:1"], "expected IP in URL for binding (http://:1)"),
        (
            &["--initial-advertise-peer-urls=http://:1,http://a:2"],
            "--initial-advertise-peer-urls \"http://:1,http://a:2\" must be \"host:port\" \
             (unexpected empty host (http://:1))",
        ),
        (
            &["--advertise-client-urls=http://:1"],
            "--advertise-client-urls \"http://:1\" must be in the format \"host:port\", \
             \"unix:/path/to/socket\" or \"unixs:/path/to/socket\" (unexpected empty host \
             (http://:1))",
        ),
        (
            &["--initial-cluster=a=http://a:1", "--discovery-srv=x"],
            "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \
             \"discovery\", \"discovery-endpoints\" or \"discovery-srv\"",
        ),
        (&["--discovery-token=t"], "both --discovery-token and --discovery-endpoints must be set"),
        (
            &["--discovery-token=t", "--discovery-endpoints=,"],
            "--discovery-endpoints must not contain empty endpoints",
        ),
        (
            &["--discovery-proxy=p", "--discovery-user=a"],
            "both v2 discovery settings (discovery, discovery-proxy) and v3 discovery settings \
             (discovery-token, discovery-endpoints, discovery-cert, discovery-key, \
             discovery-cacert, discovery-user, discovery-password) are set",
        ),
        (&["--heartbeat-interval=0"], "--heartbeat-interval must be >0 (set to 0ms)"),
        (&["--election-timeout=0"], "--election-timeout must be >0 (set to 0ms)"),
        (
            &["--election-timeout=499"],
            "--election-timeout[499ms] should be at least as 5 times as \
             --heartbeat-interval[100ms]",
        ),
        (
            &["--election-timeout=50001"],
            "--election-timeout[50001ms] is too long, and should be set less than 50000ms",
        ),
        (&["--listen-client-urls=http://127.0.0.1:1"], ADVERTISE_MISSING),
        (&["--auto-compaction-mode=x"], "unknown auto-compaction-mode \"x\""),
        (
            &["--enable-distributed-tracing", "--distributed-tracing-sampling-rate=1000001"],
            "distributed tracing configurition is not valid: (tracing sampling rate must be less \
             than 1000000)",
        ),
        (
            &["--feature-gates=LeaseCheckpointPersist=true"],
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate \
             LeaseCheckpoint",
        ),
        (&["--compact-hash-check-time=-1m"], "--compact-hash-check-time must be >0 (set to -1m0s)"),
        (
            &["--tls-min-version=TLS1.1"],
            "unexpected TLS version \"TLS1.1\" (must be one of: TLS1.2, TLS1.3)",
        ),
        (
            &["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
            "min version (TLS1.3) is greater than max version (TLS1.2)",
        ),
        (
            &["--tls-min-version=TLS1.3", "--cipher-suites=a"],
            "cipher suites cannot be configured when only TLS1.3 is enabled",
        ),
        (&["--max-learners=-1"], "--max-learners must be >=0 (set to -1)"),
        (&["--v2-history=999"], "--v2-history must be from 1000 to 1000000 (set to 999)"),
    ];
    for (line, text) in cases {
        assert_eq!(problems(line).first().map(String::as_str), Some(*text), "{line:?}");
    }
}

#[test]
fn reports_all_problems_in_etcds_order() {
    let found = problems(&[
        "--tls-max-version=x",
        "--heartbeat-interval=0",
        "--listen-client-urls=http://example.com:1",
        "--auto-compaction-mode=x",
    ]);
    let beginnings = [
        "expected IP in URL",
        "--heartbeat-interval must",
        "--advertise-client-urls is required",
        "unknown auto-compaction-mode",
        "unexpected TLS version",
    ];
    assert_eq!(found.len(), beginnings.len(), "{found:?}");
    for (problem, bootstrapper) in found.iter().zip(beginnings) {
        assert!(problem.starts_with(bootstrapper), "{problem}");
    }
}

#[test]
fn the_local_address_gate_dials_from_the_first_advertised_address() {
    let cases = [
        ("http://10.0.0.1:2380", Some("10.0.0.1")),
        ("http://10.0.0.1:2380,http://10.0.0.2:2380", Some("10.0.0.1")),
        ("http://name:2380,http://[2001:db8::1]:2380", Some("2001:db8::1")),
        ("http://127.0.0.1:2380,http://[::1]:2380,http://0.0.0.0:2380,http://10.0.0.1:2380", {
            Some("10.0.0.1")
        }),
        ("http://[::ffff:127.0.0.1]:2380", None),
        ("http://[::]:2380,unix://10.0.0.1:2380", Some("10.0.0.1")),
        ("http://name:2380", None),
        ("http://localhost:2380", None),
    ];
    for (urls, expected) in cases {
        let urls = format!("--initial-advertise-peer-urls={urls}");
        let expected = expected.map(|address| address.parse().expect("a valid address"));
        for (gate, expected) in
            [("SetMemberLocalAddr=true", expected), ("AllAlpha=true", expected), ("", None)]
        {
            let gates = format!("--feature-gates={gate}");
            let config = config(&[&urls, &gates]);
            assert_eq!(config.member_local_address(), expected, "{urls} {gate}");
        }
    }
}

#[test]
fn valid_options_have_no_problem() {
    let full = [
        "--name=a",
        "--listen-client-urls=http://127.0.0.1:0",
        "--advertise-client-urls=http://127.0.0.1:2379",
        "--auto-compaction-retention=5m",
        "--unsafe-no-fsync",
        "--max-txn-ops=7",
        "--discovery-srv=",
    ];
    for line in [&[] as &[&str], &full] {
        assert_eq!(problems(line), [""; 0]);
    }
    // Unix sockets need neither an IP address nor a port.
    assert_eq!(problems(&["--listen-peer-urls=unix://any:1"]), [""; 0]);
}

#[test]
fn srv_discovery_replaces_the_default_cluster() {
    let line = ["--name=a", "--discovery-srv=example.com", "--discovery-srv-name=x"];
    assert_eq!(problems(&line), [""; 0]);
    let bootstrap = config(&line).bootstrap;
    assert_eq!(bootstrap.initial_cluster, "");
    let srv = SrvConfig { domain: "example.com".to_owned(), name: "x".to_owned() };
    assert_eq!(bootstrap.srv, Some(srv));
}

#[test]
fn options_of_the_v2_api_are_read() {
    let none = config(&[]);
    assert!(!none.http.v2 && none.bootstrap.v2_discovery.is_none());
    assert_eq!(none.v2_history, 1000);
    let line = [
        "--enable-v2",
        "--v2-history=5000",
        "--discovery=http://d:1/v2/keys/t",
        "--discovery-proxy=p:2",
    ];
    assert_eq!(problems(&line), [""; 0]);
    let all = config(&line);
    assert!(all.http.v2 && all.bootstrap.uses_discovery_service());
    assert_eq!(all.v2_history, 5000);
    assert_eq!(all.bootstrap.initial_cluster, "");
    let (url, proxy) = ("http://d:1/v2/keys/t".to_owned(), "p:2".to_owned());
    assert_eq!(all.bootstrap.v2_discovery, Some(V2DiscoveryConfig { url, proxy }));
}

#[test]
fn a_config_file_needs_no_advertise_client_urls() {
    let settings = config_file::parse("listen-client-urls: http://127.0.0.1:1\n");
    assert_eq!(texts(&check(&settings)), [""; 0]);
    let config = MemberConfig::new(&settings, None).expect("the options are valid");
    assert_eq!(config.advertise.client[0].as_str(), "http://localhost:2379");
    let settings = config_file::parse("initial-cluster-state: x\nmax-snapshots: 3\n");
    let result = check(&settings);
    assert_eq!(texts(&result), ["unexpected clusterState \"x\""]);
    let messages: Vec<_> = result.warnings.iter().map(|warning| warning.message).collect();
    assert!(
        messages
            .contains(&"--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.")
    );
}

#[test]
fn warns_of_doubtful_options() {
    let count = |line: &[&str]| check(&settings(line)).warnings.len();
    assert_eq!(count(&["--name=a", "--listen-client-http-urls=http://127.0.0.1:1"]), 0);
    assert_eq!(count(&[]), 2);
    assert_eq!(count(&["--name=a", "--v2-deprecation=gone", "--max-snapshots=5"]), 3);
    assert_eq!(count(&["--name=a", "--feature-gates=LeaseCheckpoint=true"]), 2);
    assert_eq!(count(&["--name=a", "--watch-progress-notify-interval=99ms"]), 2);
    assert_eq!(count(&["--name=a", "--watch-progress-notify-interval=100ms"]), 1);
    // Warnings of checks after the first error are not reported.
    assert_eq!(count(&["--election-timeout=1", "--max-snapshots=5"]), 2);
    assert_eq!(count(&["--listen-peer-urls=http://a:1"]), 0);
}

#[test]
fn zero_means_the_default_where_etcd_says_so() {
    for line in [
        &[] as &[&str],
        &[
            "--snapshot-count=0",
            "--snapshot-catchup-entries=0",
            "--backend-batch-interval=0",
            "--backend-batch-limit=0",
            "--compaction-batch-limit=0",
            "--compaction-sleep-interval=0",
            "--watch-progress-notify-interval=0",
            "--quota-backend-bytes=0",
            "--raft-read-timeout=1s",
            "--warning-unary-request-duration=0",
        ],
    ] {
        let config = config(line);
        assert_eq!(config.raft.snapshot_count, 10_000);
        assert_eq!(config.raft.catchup_entries, 5_000);
        assert_eq!(config.storage.batch_interval, Duration::from_millis(100));
        assert_eq!(config.storage.batch_limit, 10_000);
        assert_eq!(config.compaction.batch_limit, 1_000);
        assert_eq!(config.compaction.pause, Duration::from_millis(10));
        assert_eq!(config.watch_progress_notify_interval, Duration::from_secs(600));
        assert_eq!(config.storage.quota_bytes, 0);
        assert_eq!(config.timeouts.read, Duration::from_secs(5));
        assert_eq!(config.warning_unary_request_duration, Duration::from_millis(300));
    }
}

#[test]
fn disabled_options_are_none_or_zero() {
    let config = config(&[
        "--quota-backend-bytes=-1",
        "--grpc-keepalive-min-time=0",
        "--grpc-keepalive-interval=0",
        "--auto-compaction-mode=revision",
        "--auto-compaction-retention=7",
    ]);
    assert_eq!(config.storage.quota_bytes, -1);
    let keepalive = config.keepalive;
    assert!(keepalive.min_time.is_zero() && keepalive.interval.is_zero());
    assert_eq!(config.checks.corrupt_check_time, None);
    assert_eq!(config.compaction.auto, pintle_node::AutoCompaction::Revision(7));
    assert_eq!(config.bootstrap.state, ClusterState::New);
}

#[test]
fn an_invalid_retention_is_reported_by_config_new() {
    let settings = settings(&["--auto-compaction-retention=x"]);
    assert_eq!(texts(&check(&settings)), [""; 0]);
    let error = MemberConfig::new(&settings, None).expect_err("the value is invalid");
    assert_eq!(error.text, "error parsing CompactionRetention: time: invalid duration \"x\"");
}

#[test]
fn the_data_directory_is_named_after_the_member() {
    let plain = config(&["--name=a"]);
    assert_eq!(plain.data_dir.to_str(), Some("a.etcd"));
    assert_eq!(plain.wal_path().to_str(), Some("a.etcd/member/wal"));
    let given = config(&["--data-dir=d", "--wal-dir=w"]);
    assert_eq!(given.member_dir().to_str(), Some("d/member"));
    assert_eq!(given.wal_path().to_str(), Some("w"));
}

#[test]
fn the_default_cluster_has_the_members_name() {
    let cluster = |line: &[&str]| config(line).bootstrap.initial_cluster;
    assert_eq!(cluster(&[]), "default=http://localhost:2380");
    assert_eq!(cluster(&["--name=a"]), "a=http://localhost:2380");
    assert_eq!(
        cluster(&["--name=a", "--initial-advertise-peer-urls=http://b:1,http://c:1"]),
        "a=http://b:1,a=http://c:1"
    );
    assert_eq!(cluster(&["--name=a", "--initial-cluster=b=http://b:1"]), "b=http://b:1");
}

#[test]
fn a_member_that_listens_on_all_addresses_advertises_the_host() {
    let host = Some(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 7)));
    let everywhere = ["--name=a", "--listen-peer-urls=http://0.0.0.0:1234"];
    let config = MemberConfig::new(&settings(&everywhere), host).expect("the options are valid");
    assert!(config.advertise.uses_detected_host);
    assert_eq!(config.advertise.peer[0].as_str(), "http://10.0.0.7:1234");
    assert_eq!(config.advertise.client[0].as_str(), "http://localhost:2379");
    assert_eq!(config.bootstrap.initial_cluster, "a=http://10.0.0.7:1234");
    let config = MemberConfig::new(&settings(&["--name=a"]), host).expect("the options are valid");
    assert!(!config.advertise.uses_detected_host);
}

#[test]
fn progress_notifications_have_a_shortest_interval() {
    let interval = |given: &str| {
        config(&[&format!("--watch-progress-notify-interval={given}")])
            .watch_progress_notify_interval
    };
    assert_eq!(interval("1ms"), Duration::from_millis(100));
    assert_eq!(interval("150ms"), Duration::from_millis(150));
}

/// The cipher suites that Kubernetes hardening guides recommend.
#[test]
fn warns_of_unsupported_cipher_suites_if_another_is_left() {
    let list = "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,\
                TLS_RSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_256_GCM_SHA384";
    let settings = settings(&["--name=a", list]);
    let result = check(&settings);
    assert_eq!(texts(&result), [""; 0]);
    let named = result.warnings.iter().find_map(|warning| {
        let (key, value) = warning.field.as_ref()?;
        (*key == crate::check::WarningField::CipherSuites).then_some(value.as_str())
    });
    let missing = "TLS_RSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_256_GCM_SHA384";
    assert_eq!(named, Some(missing));
    let config = MemberConfig::new(&settings, None).expect("the options are valid");
    assert_eq!(config.listen.check(&config.tls), Ok(()));
}

#[test]
fn advises_the_most_similar_known_word() {
    let advice = |line: &[&str]| check(&settings(line)).problems.swap_remove(0).advice;
    let written = |text: &str| Some(format!("write {text}"));
    let mode = "--auto-compaction-mode";
    assert_eq!(advice(&[&format!("{mode}=Revisions")]), written(&format!("{mode}=revision")));
    assert_eq!(advice(&[&format!("{mode}=x")]), written("periodic or revision"));
    assert_eq!(advice(&["--tls-min-version=TLSv1.3"]), written("--tls-min-version=TLS1.3"));
    assert_eq!(advice(&["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"]), None);
    assert_eq!(advice(&["--tls-min-version=TLS1.3", "--cipher-suites=a"]), None);
    let file = config_file::parse("name: a\ninitial-cluster-state: New\n");
    let problem = check(&file).problems.swap_remove(0);
    assert_eq!((problem.line, problem.advice), (Some(2), written("initial-cluster-state: new")));
    let file = config_file::parse("name: a\nlog-level: wrn\n");
    let problem = log_options::read(&file).expect_err("not a log level");
    assert_eq!((problem.line, problem.advice), (Some(2), written("log-level: warn")));
}

#[test]
fn options_of_joining_that_do_not_fit_together_are_refused() {
    let join = "--join=http://10.0.0.1:2380";
    let cases: [(&[&str], &str); 9] = [
        (&["--join-user=root"], "--join-password-file must be set together"),
        (&["--join-key=key"], "--join-key must be set together"),
        (&[join, "--force-new-cluster"], "would remove the members of --join"),
        (&[join, "--initial-snapshot=a.db"], "is for a new cluster"),
        (&[join, "--initial-backup=s3://b"], "--initial-backup is for a new cluster"),
        (&["--initial-snapshot=a.db", "--initial-backup=s3://b"], "set only one"),
        (&["--initial-backup=backups"], "--initial-backup: "),
        (&["--initial-cluster-state=existing", "--initial-snapshot=a.db"], "is for a new cluster"),
        (&["--auto-rejoin", "--discovery=http://d:1/v2/keys/t"], "with a discovery service"),
    ];
    for (line, words) in cases {
        assert!(problems(line).iter().any(|text| text.contains(words)), "{line:?}");
    }
    assert_eq!(problems(&[join, "--auto-rejoin"]), [""; 0]);
    assert!(config(&[join]).healing.auto_promote && !config(&[]).healing.auto_promote);
    assert!(!config(&[join, "--auto-promote=false"]).healing.auto_promote);
}

#[test]
fn an_unknown_kind_of_compaction_scan_is_refused() {
    let error = MemberConfig::new(&settings(&["--compaction-scan=true"]), None).unwrap_err();
    assert_eq!(error.text, "--compaction-scan is \"true\": set it to auto, always or never");
}
