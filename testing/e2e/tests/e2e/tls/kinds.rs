//! pintle accepts the kinds of certificates that etcd accepts, and no others. It also reads some
//! carelessly saved files at which etcd does not start.
//!
//! The tables are the text files in `kinds/`. OpenSSL creates the certificates and is the other
//! side of each handshake, since it presents anything that it is given.

mod factory;

use std::fs;
use std::path::Path;
use std::process::Command;

use pintle_e2e::{Member, RunningCommand, Server, TempDir, free_port, in_path};

use self::factory::{Factory, Files};
use crate::timing::{ETCDCTL_TIMEOUTS, TIMEOUT};

/// Makes OpenSSL present weak keys and signatures too.
const ALLOW_WEAK: [&str; 2] = ["-cipher", "DEFAULT@SECLEVEL=0"];

/// An entry of a table: a line `verdict: name`, and indented lines that describe the files.
struct Kind {
    verdict: String,
    name: String,
    lines: Vec<String>,
}

impl Kind {
    fn read_table(file: &str) -> Vec<Kind> {
        let path = pintle_e2e::workspace_root().join("testing/e2e/tests/e2e/tls/kinds").join(file);
        let mut kinds: Vec<Kind> = Vec::new();
        for line in fs::read_to_string(path).unwrap().lines() {
            if let Some(line) = line.strip_prefix("    ") {
                kinds.last_mut().unwrap().lines.push(line.to_owned());
            } else if !line.is_empty() && !line.starts_with('#') {
                let (verdict, name) = line.split_once(": ").unwrap();
                kinds.push(Kind { verdict: verdict.into(), name: name.into(), lines: Vec::new() });
            }
        }
        assert!(!kinds.is_empty(), "{file} has no entries");
        kinds
    }

    /// Compares whether etcd and pintle have accepted a `client` or `server` with the verdict.
    fn mismatch(&self, side: &str, found: [bool; 2]) -> Option<String> {
        let expected = match self.verdict.as_str() {
            "accepted" => [true, true],
            "refused" => [false, false],
            "clients only" => [side == "client"; 2],
            "servers only" => [side == "server"; 2],
            "etcd only" => [true, false],
            "pintle only" => [false, true],
            other => panic!("unknown verdict {other:?}"),
        };
        let Self { verdict, name, .. } = self;
        let [etcd, pintle] = found;
        (found != expected)
            .then(|| format!("{verdict}: {name}: as a {side}, etcd: {etcd}, pintle: {pintle}"))
    }
}

/// Starts etcd and pintle, which trust the authorities of all these files.
fn start_members(factory: &Factory, dir: &Path, all: &[Files], more: &[&str]) -> [Member; 2] {
    let bundle = dir.join("bundle.crt");
    let trusted: Vec<_> = all.iter().flat_map(|files| fs::read(&files.trusted).unwrap()).collect();
    fs::write(&bundle, trusted).unwrap();
    let own = factory.issue("member", &[]);
    let flags = [
        format!("--cert-file={}", own.leaf.display()),
        format!("--key-file={}", own.key.display()),
        format!("--trusted-ca-file={}", bundle.display()),
        "--unsafe-no-fsync".to_owned(),
    ];
    let flags = [&super::as_strs(&flags), more].concat();
    [Server::etcd(), Server::pintle()]
        .map(|server| Member::start(&server, &dir.join(server.name), &flags).unwrap())
}

/// Returns a command of OpenSSL that presents these files.
fn openssl_with(tool: &str, files: &Files) -> Command {
    let mut command = Command::new(in_path("openssl"));
    command.arg(tool).args(ALLOW_WEAK).arg("-cert").arg(&files.leaf).arg("-key").arg(&files.key);
    if let Some(others) = &files.others {
        command.arg("-cert_chain").arg(others);
    }
    command
}

/// Returns whether a member serves a client with these files.
fn serves_client(member: &Member, files: &Files, version: &str) -> bool {
    let mut client = openssl_with("s_client", files);
    client.args(["-quiet", version, "-connect", &member.endpoint()]);
    let dir = TempDir::new("s_client");
    let output = pintle_e2e::run(&mut client, "GET /version HTTP/1.0\r\n\r\n", dir.path()).unwrap();
    assert!(output.stderr.contains("depth=0"), "no handshake has begun: {}", output.stderr);
    output.stdout.contains("etcdserver")
}

/// Returns whether etcdctl and `pintle ctl`, run in `dir` with these flags, complete a handshake
/// with a server of OpenSSL.
fn connect_to_server(server: impl Fn() -> Command, dir: &Path, flags: &[&str]) -> [bool; 2] {
    let mut pintle = Command::new(Server::pintle().path);
    pintle.arg("ctl");
    [Command::new(pintle_e2e::etcd_binary("etcdctl")), pintle].map(|mut client| {
        let (server_dir, client_dir) = (TempDir::new("s_server"), TempDir::new("ctl"));
        let address = format!("127.0.0.1:{}", free_port());
        let mut command = server();
        command.args(["-rev", "-naccept", "1", "-alpn", "h2", "-accept", &address]);
        let server = RunningCommand::start(&mut command, "", server_dir.path()).unwrap();
        let listens =
            pintle_e2e::wait_until(TIMEOUT, || server.stdout().contains("ACCEPT").then_some(()));
        assert!(listens.is_some(), "{}", server.stderr());

        client.current_dir(dir).arg(format!("--endpoints=https://{address}"));
        client.args(ETCDCTL_TIMEOUTS).args(flags).args(["get", "a"]);
        let mut client = RunningCommand::start(&mut client, "", client_dir.path()).unwrap();
        // A client that is refused may try again until its time limit.
        let has_failed = || server.stderr().contains("CONNECTION FAILURE");
        let is_accepted = || server.stderr().contains("CONNECTION ESTABLISHED");
        let has_ended = || (is_accepted() || has_failed() || client.has_ended()).then_some(());
        pintle_e2e::wait_until(TIMEOUT, has_ended).expect("the client connects or ends");
        is_accepted()
    })
}

fn issue_all(factory: &Factory, kinds: &[Kind]) -> Vec<Files> {
    kinds.iter().enumerate().map(|(at, kind)| factory.issue(&at.to_string(), &kind.lines)).collect()
}

#[track_caller]
fn assert_none(mismatches: &[String]) {
    assert!(mismatches.is_empty(), "unexpected verdicts:\n{}", mismatches.join("\n"));
}

#[test]
#[ignore = "needs etcd and openssl"]
fn chains_of_clients_and_servers_get_etcds_verdicts() {
    let dir = TempDir::new("tls-chains");
    let (factory, kinds) = (Factory::new(dir.path()), Kind::read_table("chains.txt"));
    let all = issue_all(&factory, &kinds);
    let members = start_members(&factory, dir.path(), &all, &[]);
    let mut mismatches = Vec::new();
    for (kind, files) in kinds.iter().zip(&all) {
        for version in ["-tls1_2", "-tls1_3"] {
            let found = members.each_ref().map(|member| serves_client(member, files, version));
            mismatches.extend(kind.mismatch("client", found).map(|it| format!("{it} {version}")));
        }
        let flags = ["--cacert", files.trusted.to_str().unwrap()];
        let found = connect_to_server(|| openssl_with("s_server", files), dir.path(), &flags);
        mismatches.extend(kind.mismatch("server", found));
    }
    assert_none(&mismatches);
}

#[test]
#[ignore = "needs etcd and openssl"]
fn host_names_get_etcds_verdicts() {
    let dir = TempDir::new("tls-hosts");
    let (factory, kinds) = (Factory::new(dir.path()), Kind::read_table("hosts.txt"));
    let all = issue_all(&factory, &kinds);
    let allowed = "--client-cert-allowed-hostname=a.b.test,node.store,UPPER.test,absolute.test.,\
                   under_score.test,-odd.example,single,192.0.2.1,[2001:db8::1]";
    let members = start_members(&factory, dir.path(), &all, &[allowed]);
    let mismatches = kinds.iter().zip(&all).filter_map(|(kind, files)| {
        kind.mismatch("client", members.each_ref().map(|it| serves_client(it, files, "-tls1_3")))
    });
    assert_none(&mismatches.collect::<Vec<_>>());
}

#[test]
#[ignore = "needs etcd and openssl"]
fn forms_of_files_get_etcds_verdicts() {
    let dir = TempDir::new("tls-files");
    let factory = Factory::new(dir.path());
    let lines = ["leaf by root".to_owned(), "send leaf".to_owned()];
    let own = factory.issue("files", &lines);
    let work_dir = own.leaf.parent().unwrap();
    let server = || {
        let mut command = openssl_with("s_server", &own);
        command.args(["-Verify", "2", "-verify_return_error", "-CAfile"]).arg(&own.trusted);
        command
    };
    let mut mismatches = Vec::new();
    for kind in Kind::read_table("files.txt") {
        let script = format!("{}\n{}", include_str!("kinds/files.sh"), kind.lines.join("\n"));
        let mut shell = Command::new("bash");
        let output = shell.current_dir(work_dir).args(["-ec", &script]).output().unwrap();
        assert!(output.status.success(), "{}: {output:?}", kind.name);
        let flags = ["--cert=cert", "--key=key", "--cacert=ca"];
        mismatches.extend(kind.mismatch("client", connect_to_server(server, work_dir, &flags)));
    }
    assert_none(&mismatches);
}

#[test]
#[ignore = "needs etcd and openssl"]
fn takeover_check_names_what_works_only_with_etcd() {
    let dir = TempDir::new("tls-takeover");
    let factory = Factory::new(dir.path());
    let check = |arguments: &[&str], expected: &str| {
        let mut command = Command::new(Server::pintle().path);
        command.args(["ctl", "takeover", "check"]).args(arguments);
        let output = pintle_e2e::run(&mut command, "", dir.path()).unwrap();
        assert!(output.code != 0 && output.stdout.contains(expected), "{output:?}");
    };
    let peer_flags = |name: &str, line: &str, url: &str| {
        let files = factory.issue(name, &["leaf by root".into(), "send leaf".into(), line.into()]);
        vec![
            format!("--peer-cert-file={}", files.leaf.display()),
            format!("--peer-key-file={}", files.key.display()),
            format!("--peer-trusted-ca-file={}", files.trusted.display()),
            format!("--listen-peer-urls={url}"),
            format!("--initial-advertise-peer-urls={url}"),
            format!("--initial-cluster=m={url}"),
            "--name=m".to_owned(),
        ]
    };
    let url = format!("https://127.0.0.1:{}", free_port());
    let flags = peer_flags("short", "leaf key RSA rsa_keygen_bits:1024", &url);
    let etcd = Member::start(&Server::etcd(), &dir.join("etcd"), &super::as_strs(&flags)).unwrap();
    let endpoints = format!("--endpoints={}", etcd.endpoint());
    check(&[&endpoints], &format!("{url}: the certificate \"leaf\" has an RSA key of 1024 bits"));

    // Members do not present their authority, so only its file tells.
    let flags = peer_flags("p224", "root key EC ec_paramgen_curve:P-224", &url);
    let options = dir.join("options");
    fs::write(&options, format!("etcd {}", flags.join(" "))).unwrap();
    let expected = "\"root\" has an ECDSA key on the curve P-224, which pintle does not support";
    check(&[&endpoints, "--flags-from", options.to_str().unwrap()], expected);
}
