use std::ffi::OsString;

use pintle_testkit::TempDir;

use crate::check::check;
use crate::options::Settings;
use crate::options::command_line::{Parsed, parse};
use crate::sources::Sources;

const URLS: &str = "--listen-client-urls=https://127.0.0.1:1 \
    --advertise-client-urls=https://127.0.0.1:1 --listen-peer-urls=https://127.0.0.1:2";
const PAIRS: &str = "--cert-file=c --key-file=k --peer-cert-file=c --peer-key-file=k";
const FILE_URLS: &str =
    "listen-client-urls: https://127.0.0.1:1\nlisten-peer-urls: https://127.0.0.1:2\n";
const CLIENT: &str = "client-transport-security:\n  cert-file: c\n  key-file: k\n";
const PEER: &str = "peer-transport-security:\n  cert-file: c\n  key-file: k\n";

/// Reads flags and variables, separated by spaces, and a config file unless its text is empty.
fn read(words: &str, file: &str) -> Settings {
    let (flags, variables): (Vec<_>, Vec<_>) =
        words.split_whitespace().partition(|word| word.starts_with("--"));
    let mut flags: Vec<OsString> = flags.into_iter().map(Into::into).collect();
    let dir = TempDir::new("config");
    if !file.is_empty() {
        std::fs::write(dir.join("file"), file).unwrap();
        flags.extend(["--config-file".into(), dir.join("file").into()]);
    }
    let variables = variables.iter().filter_map(|pair| pair.split_once('='));
    let variables: Vec<_> = variables.map(|(name, value)| (name.into(), value.into())).collect();
    let Parsed::Settings(settings, _) = parse(&flags) else { panic!("{words} is refused") };
    Sources::read(*settings, &variables).settings
}

fn problems(words: &str, file: &str) -> String {
    let problems = check(&read(words, file)).problems;
    Vec::from_iter(problems.iter().map(ToString::to_string)).join("\n")
}

#[test]
fn an_ignored_variable_that_asks_for_a_protection_is_refused() {
    for (variable, others, instead) in [
        ("ETCD_CA_FILE=a", "", "ETCD_TRUSTED_CA_FILE=FILE"),
        ("ETCD_CA_FILE=a", "--client-cert-auth", "ETCD_TRUSTED_CA_FILE=FILE"),
        ("ETCD_PEER_CA_FILE=a", "--trusted-ca-file=a", "ETCD_PEER_TRUSTED_CA_FILE=FILE"),
        ("ETCD_CLIENT_CERT_AUHT=true", "", "ETCD_CLIENT_CERT_AUTH=true"),
        ("etcd_client_cert_auth=1", "", "ETCD_CLIENT_CERT_AUTH=true"),
        ("ETCD_PEER_CERT_AUTH=true", "", "ETCD_PEER_CLIENT_CERT_AUTH=true"),
        ("ETCD_PEER_CERT_ALLOWED_CNS=a", "--peer-trusted-ca-file=a", "--peer-cert-allowed-cn=NAME"),
        ("ETCD_CLIENT_CERT_ALLOWED_CN=a", "--trusted-ca-file=a", "{allowed-cn: [NAME]}"),
        ("ETCD_CRL_FILE=a", "--trusted-ca-file=a", "--client-crl-file=FILE"),
        ("ETCD_BACKUP_KEY=secret", "--backup-url=file:///a", "--backup-key-file=FILE"),
        ("ETCD_AUDITLOG=a", "", "--audit-log=FILE"),
    ] {
        let text = problems(&format!("{URLS} {PAIRS} {others} {variable}"), "");
        let start = format!("{} asks for", variable.split_once('=').unwrap().0);
        assert!(text.starts_with(&start) && text.contains(instead), "{variable}: {text}");
        assert!(text.lines().count() == 2 && !text.contains("secret"), "{text}");
    }
}

#[test]
fn a_flag_that_becomes_the_value_of_another_one_is_refused() {
    for flag in ["--trusted-ca-file=a", "--client-cert-auth", "--audit-log=a"] {
        let text = problems(&format!("{URLS} {PAIRS} --initial-cluster-token {flag}"), "");
        assert!(text.contains("read as the value of the flag before it"), "{flag}: {text}");
    }
}

#[test]
fn a_check_that_the_listener_does_not_make_is_refused() {
    for (words, reason) in [
        ("--auto-tls --client-cert-auth", "--auto-tls checks no"),
        ("ETCD_AUTO_TLS=true --trusted-ca-file=a", "ETCD_AUTO_TLS checks no"),
        ("--peer-auto-tls --peer-client-cert-auth", "--peer-auto-tls checks no"),
        ("--peer-auto-tls --peer-cert-allowed-cn=a", "--peer-auto-tls checks no"),
        ("--cert-file=c --client-crl-file=a", "need no certificate"),
        ("--cert-file=c --client-cert-allowed-hostname=a", "need no certificate"),
        ("--peer-cert-file=c --peer-cert-allowed-cn=a", "need no certificate"),
    ] {
        let text = problems(&format!("{URLS} {words}"), "");
        assert!(text.contains(reason) && text.lines().count() == 2, "{words}: {text}");
    }
    let metrics = "--listen-metrics-urls=https://127.0.0.1:3 --auto-tls --client-cert-auth";
    assert_ne!(problems(metrics, ""), "");
}

#[test]
fn an_ignored_key_that_asks_for_a_protection_is_refused() {
    let asking = format!("{CLIENT}  client-cert-auth: true\n");
    for (file, expected) in [
        (format!("{CLIENT}  ca-file: a"), "line 6: client-transport-security.ca-file asks"),
        (format!("{PEER}  ca-file: a"), "peer-transport-security: {trusted-ca-file: FILE}"),
        (format!("{PEER}  trusted-ca-file: a\n  allowed-cns: [a]"), "{allowed-cn: [NAME]}"),
        (format!("{CLIENT}  trusted-ca-file: a\n  crl-file: a"), "{CRLFile: FILE}"),
        (format!("{CLIENT}  allowed-cn: [a]"), "line 6: client-transport-security.allowed-cn asks"),
        (format!("{CLIENT}client-cert-auth: yes"), "in this place"),
        (format!("{asking}{PEER}client-cert-auth: true"), "the members' certificates"),
        (format!("{PEER}peer-client-cert-auth: true"), "in this place"),
        (format!("{CLIENT}client-transport-security.client-cert-auth: true"), "in this place"),
        (format!("{CLIENT}ClientTLSInfo: {{TrustedCAFile: a}}"), "in this place"),
        (format!("{CLIENT}---\n{asking}"), "first YAML document"),
        (format!("{asking}{CLIENT}"), "repeated"),
        (format!("{asking}  client-cert-auth: false"), "repeated"),
        ("backup-url: file:///a\nbackup-keyfile: a".into(), "encrypted backups"),
        ("backup-url: file:///a\nbackup: {key-file: a}".into(), "encrypted backups"),
        (format!("{CLIENT}ETCD_CLIENT_CERT_AUTH: true"), "the clients' certificates"),
        (format!("{CLIENT}  audit-log: a"), "an audit log"),
        ("experimental-audit-log: a".into(), "an audit log"),
    ] {
        let text = problems("", &format!("{FILE_URLS}{file}"));
        assert!(text.contains(expected) && text.lines().count() == 2, "{file}: {text}");
    }
}

#[test]
fn the_audit_log_with_the_prefix_experimental_stops_the_start() {
    assert!(problems("ETCD_EXPERIMENTAL_AUDIT_LOG=a", "").contains("an audit log"));
    assert!(!matches!(parse(&["--experimental-audit-log=a".into()]), Parsed::Settings(..)));
}

#[test]
fn a_protection_beside_a_config_file_must_be_in_the_file_too() {
    let file = format!("{FILE_URLS}{CLIENT}{PEER}backup-url: file:///a\n");
    let protected = file.replace("key-file: k\n", "key-file: k\n  trusted-ca-file: b\n")
        + "backup-key-file: b\naudit-log: b\n";
    for word in [
        "--client-cert-auth",
        "--peer-trusted-ca-file=a",
        "ETCD_TRUSTED_CA_FILE=a",
        "ETCD_PEER_CA_FILE=a",
        "--backup-key-file=a",
        "ETCD_EXPERIMENTAL_AUDIT_LOG=a",
    ] {
        assert!(problems(word, &file).contains("the config file replaces"), "{word}");
        assert_eq!(problems(word, &protected), "", "{word}");
    }
}

#[test]
fn flags_and_variables_that_drop_no_protection_are_accepted() {
    for words in [
        "ETCD_CA_FILE= ETCD_PEER_CA_FILE=\"\" ETCD_CLIENT_CERT_AUHT=False ETCD_AUDITLOG=off",
        "ETCD_CA_FILE=a --trusted-ca-file=b",
        "ETCD_PEER_CERT_AUTH=true --peer-trusted-ca-file=a",
        "--auto-tls --client-cert-auth --peer-auto-tls --peer-trusted-ca-file=a",
        "--client-cert-auth --client-cert-auth=false",
        "--client-cert-auth --client-crl-file=a --client-cert-allowed-hostname=a",
        "ETCD_BACKUP_KEYFILE=a",
        // Variables of clients and of Kubernetes.
        "ETCD_CACERT=a ETCD_CA_CERT_FILE=a ETCD_CLIENT_CA_FILE=a ETCD_CERT_PATH=a ETCDCTL_CA_FILE=a",
        "ETCD_CLIENT_CERT_PATH=/a ETCD_PEER_CLIENT_CERT_DATA=a",
        "ETCD_CLIENT_CRT_FILE=a ETCD_PEER_URL_FILE=a ETCD_AUDIT_PORT=a ETCD_CLIENT_PORT=a",
    ] {
        assert_eq!(problems(&format!("{URLS} {PAIRS} {words}"), ""), "", "{words}");
    }
    assert_eq!(problems(&format!("{URLS} --auto-tls --peer-auto-tls"), ""), "");
    let without_tls = "ETCD_CA_FILE=a --auto-tls --client-cert-auth --peer-cert-allowed-cn=a";
    assert_eq!(problems(without_tls, ""), "");
}

#[test]
fn keys_that_drop_no_protection_are_accepted() {
    for file in [
        format!("{CLIENT}  ca-file:\n  client-cert-auth: false\n  allowed-cn: []\n---\nname: a"),
        format!("{CLIENT}  auto-tls: true\n  client-cert-file: a\n  client-key-file: a"),
        format!("{CLIENT}  ca-file: a\n  trusted-ca-file: a\nclient-cert-auth: true"),
        format!("{PEER}  trusted-ca-file: a\n  allowed-cn: [a]\n{CLIENT}"),
        format!("{CLIENT}  trusted-ca-file: a\n{PEER}name: a\nclient-cert-auth: true"),
        format!("shared: &tls {{client-cert-auth: true}}\n{CLIENT}{PEER}  <<: *tls"),
        format!("shared: &tls {{trusted-ca-file: a}}\n{CLIENT}  <<: *tls\n  trusted-ca-file: ''"),
        "backup-url: file:///a\nbackup-keep: 7\nother: {ca-file: a}\naudit-log-methods: [Put]"
            .into(),
    ] {
        assert_eq!(
            problems("--client-cert-auth=false", &format!("{FILE_URLS}{file}")),
            "",
            "{file}"
        );
    }
}

#[test]
fn a_program_may_turn_off_what_its_config_file_asks_for() {
    let mut settings = read("", "audit-log: a");
    settings.set_by_name("audit-log", "".as_ref());
    assert_eq!(check(&settings).problems, []);
}
