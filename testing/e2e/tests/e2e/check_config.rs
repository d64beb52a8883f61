//! `--check-config` refuses the files and the settings with which a member does not start.

use std::fs;
use std::path::Path;
use std::process::Command;

use pintle_config::options::{OPTIONS, ValueKind};
use pintle_e2e::{CertificateAuthority, Member, Server, TempDir};

const CLIENT_TLS: &str = "--listen-client-urls=https://127.0.0.1:0 --cert-file=own.crt \
    --key-file=own.key --client-cert-file=own.crt --client-key-file=own.key";
/// A member loads the second pair for its dialer, also without a listener with TLS.
const PEER_TLS: &str = "--peer-cert-file=own.crt --peer-key-file=own.key \
    --peer-client-cert-file=own.crt --peer-client-key-file=own.key";

fn files() -> TempDir {
    let dir = TempDir::new("check-config");
    CertificateAuthority::new(dir.path()).unwrap().issue("own", 10).unwrap();
    // It has the size of a snapshot with a checksum.
    fs::write(dir.join("invalid"), "?".repeat(4096 + 32)).unwrap();
    dir
}

fn run(dir: &Path, flags: &str) -> pintle_e2e::CommandOutput {
    let mut command = Command::new(Server::pintle().path);
    for option in ["listen-client", "listen-peer", "advertise-client", "initial-advertise-peer"] {
        command.arg(format!("--{option}-urls=http://127.0.0.1:0"));
    }
    command.current_dir(dir).args(["--name=m", "--data-dir=data", "--unsafe-no-fsync"]);
    pintle_e2e::run(command.args(flags.split_whitespace()), "", dir).expect(flags)
}

fn assert_both_refuse(dir: &Path, flags: &str, text: &str) {
    for mode in ["--check-config", ""] {
        let output = run(dir, &format!("{flags} {mode}"));
        let is_refused = output.code == 1 && output.stderr.contains(text);
        assert!(is_refused, "{flags} {mode}: {}", output.stderr);
    }
}

/// Returns the flags without which a start does not load the file of an option.
fn prerequisites(option: &str) -> String {
    match option.split('-').next().unwrap() {
        "cert" | "key" | "client" | "trusted" => CLIENT_TLS.to_owned(),
        _ if matches!(option, "peer-crl-file" | "peer-cert-file" | "peer-key-file") => {
            format!("{PEER_TLS} --listen-peer-urls=https://127.0.0.1:0")
        }
        "peer" => PEER_TLS.to_owned(),
        "join" => "--auto-rejoin --join-cert=own.crt --join-key=own.key".to_owned(),
        "discovery" => "--discovery-token=t --discovery-endpoints=https://127.0.0.1:0 \
            --discovery-cert=own.crt --discovery-key=own.key"
            .to_owned(),
        _ => String::new(),
    }
}

#[test]
fn the_check_and_the_start_refuse_a_bad_file_in_each_option() {
    for row in OPTIONS.iter().filter(|row| matches!(row.kind, ValueKind::Path | ValueKind::Paths)) {
        let paths: &[_] = match row.name {
            // Data is not checked, and a member starts without its password.
            "data-dir" | "wal-dir" | "join-password-file" => &[],
            "audit-log" | "log-outputs" | "config-file" => &["invalid/file"],
            _ => &["invalid", "missing"],
        };
        for path in paths {
            let (dir, flags) = (files(), prerequisites(row.name));
            let checked = run(dir.path(), &format!("{flags} --check-config"));
            assert_eq!(checked.code, 0, "{flags}: {}", checked.stderr);
            assert_both_refuse(dir.path(), &format!("{flags} --{}={path}", row.name), path);
        }
    }
}

#[test]
fn the_check_and_the_start_refuse_bad_files_of_tokens_the_console_and_auto_tls() {
    let dir = files();
    assert_both_refuse(dir.path(), "--auth-token=jwt,sign-method=ES256,priv-key=invalid", "PEM");
    assert_both_refuse(dir.path(), "--enable-console --trusted-ca-file=missing", "missing");
    fs::create_dir_all(dir.join("data/fixtures/peer")).unwrap();
    for name in ["cert.pem", "key.pem"] {
        fs::write(dir.join("data/fixtures/peer").join(name), "").unwrap();
    }
    assert_both_refuse(dir.path(), "--peer-auto-tls", "cert.pem");
}

#[test]
fn the_check_and_the_start_refuse_a_dangling_link_and_a_file_in_place_of_a_socket() {
    let dir = files();
    std::os::unix::fs::symlink("unmounted", dir.join("link")).unwrap();
    for path in ["link", "link/", "link/wal"] {
        assert_both_refuse(dir.path(), &format!("--wal-dir={path}"), "link to unmounted");
    }
    fs::write(dir.join("socket:1"), "data").unwrap();
    assert_both_refuse(dir.path(), "--listen-client-urls=unix://socket:1", "file with data");
}

#[test]
fn the_check_creates_no_file() {
    let dir = files();
    let flags = "--check-config --auto-tls --audit-log=data/logs/audit --log-outputs=log";
    let output = run(dir.path(), flags);
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert!(!dir.join("data").exists() && !dir.join("log").exists());
}

#[test]
fn the_checks_and_the_start_refuse_a_dropped_protection() {
    let dir = files();
    let flags = "--listen-client-urls=https://127.0.0.1:0 --auto-tls --trusted-ca-file=ca.crt";
    assert_both_refuse(dir.path(), flags, "--auto-tls checks no certificates");
    fs::write(dir.join("config"), "name: m\n").unwrap();
    assert_both_refuse(dir.path(), "--config-file=config --audit-log=log", "asks for an audit log");

    let variables = "ETCD_LISTEN_PEER_URLS=https://127.0.0.1:0\nETCD_PEER_CERT_FILE=own.crt\n\
        ETCD_PEER_KEY_FILE=own.key\nETCD_PEER_CA_FILE=ca.crt\n";
    fs::write(dir.join("variables"), variables).unwrap();
    let member = Member::start(&Server::pintle(), &dir.join("member"), &[]).unwrap();
    let mut command = Command::new(Server::pintle().path);
    command.current_dir(dir.path()).args(["--endpoints", &member.endpoint()]);
    command.args(["takeover", "check", "--flags-from=variables"]);
    let output = pintle_e2e::run(&mut command, "", dir.path()).unwrap();
    let is_refused = output.code != 0 && output.stdout.contains("refused: ETCD_PEER_CA_FILE asks");
    assert!(is_refused, "{output:?}");
}
