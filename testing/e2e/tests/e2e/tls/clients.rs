//! Connections of clients over TLS: certificates, restrictions and silent connections.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use pintle_e2e::{Member, Server, TempDir};

use super::{as_strs, assert_rejected, authority, client_flags, run_etcdctl};
use crate::timing::{ETCDCTL_TIMEOUTS, TIMEOUT};

#[test]
#[ignore = "needs etcd"]
fn client_certificates_are_checked_like_in_etcd() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let clients = [pintle_e2e::etcd_binary("etcdctl"), pintle_e2e::in_path("etcdctl")];
    for server in [&pintle, &etcd] {
        let temp_dir = TempDir::new("tls-certificates");
        let authority = authority(temp_dir.path());
        authority.issue_expired("late", 12).unwrap();
        authority.issue("revoked", 13).unwrap();
        authority.revoke(&[13]).unwrap();
        let other = pintle_e2e::CertificateAuthority::new(&temp_dir.join("other")).unwrap();
        other.issue("client", 14).unwrap();
        let flags = client_flags(&authority);
        let member = Member::start(server, temp_dir.path(), &as_strs(&flags)).unwrap();
        for etcdctl in &clients {
            let run = |words| run_etcdctl(etcdctl, &member, &authority, Some("client"), words);
            let put = run(&["put", "a", "b"]);
            assert_eq!((put.code, put.stdout.as_str()), (0, "OK\n"), "{put:?}");
            for (authority, name, reason) in [
                (&authority, None, "tls: client didn't provide a certificate"),
                (&authority, Some("late"), "x509: certificate has expired or is not yet valid"),
                (&authority, Some("revoked"), "transport: certificate serial "),
                // Neither side trusts the other.
                (&other, Some("client"), "remote error: tls: "),
            ] {
                assert_rejected(etcdctl, &member, authority, name, reason);
            }
            let got = run(&["get", "a"]);
            assert_eq!(got.stdout, "a\nb\n", "{got:?}");
        }
    }
}

#[test]
#[ignore = "needs etcd"]
fn host_names_and_cipher_suites_can_be_restricted() {
    let (pintle, etcdctl) = (Server::pintle(), pintle_e2e::etcd_binary("etcdctl"));
    for (flag, is_served) in [
        ("--client-cert-allowed-hostname=localhost", true),
        ("--client-cert-allowed-hostname=example.com", false),
        ("--tls-min-version=TLS1.3", true),
        ("--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", true),
    ] {
        let temp_dir = TempDir::new("tls-allowed");
        let authority = authority(temp_dir.path());
        let mut flags = client_flags(&authority);
        flags.push(flag.to_owned());
        let member = Member::start(&pintle, temp_dir.path(), &as_strs(&flags)).unwrap();
        if is_served {
            let got = run_etcdctl(&etcdctl, &member, &authority, Some("client"), &["get", "a"]);
            assert_eq!(got.code, 0, "{flag}: {got:?}");
        } else {
            assert_rejected(&etcdctl, &member, &authority, Some("client"), "certificate");
        }
    }
}

#[test]
#[ignore = "needs etcd"]
fn auto_tls_certificates_serve_clients() {
    let ((pintle, etcd), etcdctl) = (Server::pintle_and_etcd(), pintle_e2e::etcd_binary("etcdctl"));
    let temp_dir = TempDir::new("tls-auto");
    let flags = ["--auto-tls", "--client-cert-auth=false"];
    let mut member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    // Both servers use the files, whichever has created them.
    for server in [&pintle, &etcd, &pintle] {
        member.stop().unwrap();
        member.restart(server).unwrap();
        let mut command = Command::new(&etcdctl);
        command.arg(format!("--endpoints=https://{}", member.endpoint()));
        command.args(ETCDCTL_TIMEOUTS).args(["--insecure-skip-tls-verify", "put", "a", "b"]);
        let put = pintle_e2e::run(&mut command, "", temp_dir.path()).unwrap();
        assert_eq!((put.code, put.stdout.as_str()), (0, "OK\n"), "{put:?}");
    }
    assert!(member.data_dir().join("fixtures/client/cert.pem").is_file());
}

#[test]
#[ignore = "needs etcd"]
fn a_thousand_silent_connections_do_not_block_clients() {
    let (pintle, etcdctl) = (Server::pintle(), pintle_e2e::etcd_binary("etcdctl"));
    let temp_dir = TempDir::new("tls-silent");
    let authority = authority(temp_dir.path());
    let flags = client_flags(&authority);
    let member = Member::start(&pintle, temp_dir.path(), &as_strs(&flags)).unwrap();
    let before = memory_kb(&member);
    let mut silent = Vec::new();
    for at in 0..1000 {
        let mut stream = TcpStream::connect(member.address()).unwrap();
        if at % 2 == 0 {
            // The start of a TLS record that never ends.
            stream.write_all(&[0x16, 3, 1, 2, 0]).unwrap();
        }
        silent.push(stream);
    }
    let begun = pintle_e2e::now();
    let got = run_etcdctl(&etcdctl, &member, &authority, Some("client"), &["put", "a", "b"]);
    assert_eq!(got.code, 0, "{got:?}");
    let took = pintle_e2e::now() - begun;
    // Less than the time limit of a handshake.
    assert!(took < Duration::from_secs(8), "{took:?}");
    let growth = memory_kb(&member).saturating_sub(before);
    assert!(growth < 32 << 10, "{growth} kB for a thousand connections");
    // The server closes these connections.
    let mut last = silent.pop().unwrap();
    last.set_read_timeout(Some(TIMEOUT)).unwrap();
    match last.read(&mut [0]) {
        Ok(count) => assert_eq!(count, 0),
        Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset),
    }
}

/// Returns the resident memory of a member.
fn memory_kb(member: &Member) -> usize {
    let path = format!("/proc/{}/status", member.pid().unwrap());
    let status = std::fs::read_to_string(path).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[test]
#[ignore = "needs etcd"]
fn plain_http_is_refused_on_a_tls_listener() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    for server in [&pintle, &etcd] {
        let temp_dir = TempDir::new("tls-only");
        let authority = authority(temp_dir.path());
        // A metrics listener that accepts only TLS.
        let port = pintle_e2e::free_port();
        let mut flags = client_flags(&authority);
        flags.push(format!("--listen-metrics-urls=https://127.0.0.1:{port}"));
        let member = Member::start(server, temp_dir.path(), &as_strs(&flags)).unwrap();
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        let mut answer = Vec::new();
        // The connection may be reset, since the server has not read the whole request.
        let _ = stream.read_to_end(&mut answer);
        assert!(!answer.starts_with(b"HTTP"), "{:?}", String::from_utf8_lossy(&answer));
        let is_logged = pintle_e2e::wait_until(TIMEOUT, || {
            let reason = "tls: first record does not look like a TLS handshake";
            member.log().contains(reason).then_some(())
        });
        assert!(is_logged.is_some(), "{}", member.log_tail());
    }
}

#[test]
#[ignore = "needs etcd"]
fn the_common_name_of_a_certificate_is_its_user() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let etcdctl = pintle_e2e::etcd_binary("etcdctl");
    for server in [&pintle, &etcd] {
        let temp_dir = TempDir::new("tls-names");
        let authority = authority(temp_dir.path());
        authority.issue("root", 15).unwrap();
        let flags = client_flags(&authority);
        let member = Member::start(server, temp_dir.path(), &as_strs(&flags)).unwrap();
        let run_as = |name, line: &str| {
            let words: Vec<_> = line.split(' ').collect();
            run_etcdctl(&etcdctl, &member, &authority, Some(name), &words)
        };
        for line in [
            "user add root --no-password",
            "user grant-role root root",
            "role add r",
            "role grant-permission r readwrite a",
            "user add client --no-password",
            "user grant-role client r",
            "auth enable",
        ] {
            let done = run_as("client", line);
            assert_eq!(done.code, 0, "{}: {line}: {done:?}", server.name);
        }
        assert_eq!(run_as("client", "put a 1").code, 0, "{}", server.name);
        for line in ["put b 1", "user list"] {
            let refused = run_as("client", line);
            assert!(refused.stderr.contains("permission denied"), "{}: {refused:?}", server.name);
        }
        assert_eq!(run_as("root", "user list").stdout, "client\nroot\n", "{}", server.name);
        // A name with a valid certificate but without a user has no permissions.
        let refused = run_as("server", "get a");
        assert!(refused.stderr.contains("permission denied"), "{}: {refused:?}", server.name);
    }
}
