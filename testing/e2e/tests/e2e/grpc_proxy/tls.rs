//! TLS between clients and the proxy, and between the proxy and members.

use std::path::Path;
use std::process::{Command, Output};

use pintle_e2e::{CertificateAuthority, Member, Proxy, Server, TempDir};

fn file(authority: &CertificateAuthority, name: &str) -> String {
    authority.file(name).display().to_string()
}

fn etcdctl(etcdctl: &Path, proxy: &Proxy, words: &[String], arguments: &[&str]) -> Output {
    let endpoint = format!("https://{}", proxy.address());
    let mut command = Command::new(etcdctl);
    command.env_clear().args(["--endpoints", &endpoint, "--command-timeout=30s"]);
    command.args(words).args(arguments).output().unwrap()
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[ignore = "needs etcd"]
fn the_proxy_uses_mutual_tls_to_clients_and_members() {
    let ((pintle, etcd), ctl) = (Server::pintle_and_etcd(), pintle_e2e::etcd_binary("etcdctl"));
    let temp_dir = TempDir::new("tls");
    let authority = CertificateAuthority::new(&temp_dir.path().join("certificates")).unwrap();
    for (name, serial) in [("server", 10), ("client", 11), ("revoked", 12)] {
        authority.issue(name, serial).unwrap();
    }
    authority.issue_without_name("proxy", 13).unwrap();
    authority.revoke(&[12]).unwrap();
    let path = |name: &str| file(&authority, name);
    let server_flags = [
        format!("--cert-file={}", path("server.crt")),
        format!("--key-file={}", path("server.key")),
        format!("--trusted-ca-file={}", path("ca.crt")),
    ];
    let flags = server_flags.iter().map(String::as_str).chain(["--client-cert-auth"]);
    let flags: Vec<_> = flags.chain(["--unsafe-no-fsync"]).collect();
    let member = Member::start(&pintle, temp_dir.path(), &flags).unwrap();
    let client_flags = [
        format!("--cert={}", path("proxy.crt")),
        format!("--key={}", path("proxy.key")),
        format!("--cacert={}", path("ca.crt")),
        format!("--client-crl-file={}", path("crl.der")),
    ];
    let flags: Vec<_> = server_flags.iter().chain(&client_flags).map(String::as_str).collect();
    let tls_flags = |name: &str| {
        vec![
            format!("--cacert={}", path("ca.crt")),
            format!("--cert={}", path(&format!("{name}.crt"))),
            format!("--key={}", path(&format!("{name}.key"))),
        ]
    };
    for server in [&pintle, &etcd] {
        let endpoint = format!("https://{}", member.endpoint());
        let proxy = Proxy::grpc(server, &endpoint, &flags).unwrap();
        let put = etcdctl(&ctl, &proxy, &tls_flags("client"), &["put", "k", "v"]);
        assert_eq!(stdout(&put), "OK\n", "{}: {put:?}\n{}", server.name, proxy.log());
        assert_eq!(stdout(&etcdctl(&ctl, &proxy, &tls_flags("client"), &["get", "k"])), "k\nv\n");
        let no_certificate = vec![format!("--cacert={}", path("ca.crt"))];
        for refused in [no_certificate, tls_flags("revoked")] {
            let get = etcdctl(&ctl, &proxy, &refused, &["get", "k", "--command-timeout=1s"]);
            assert!(!get.status.success(), "{}: {get:?}", server.name);
        }
        // With a common name, all clients of the proxy would be this user.
        let with_common_name = [
            format!("--cert={}", path("client.crt")),
            format!("--key={}", path("client.key")),
            "--listen-addr=127.0.0.1:0".to_owned(),
        ];
        let output = Command::new(&server.path)
            .args(["grpc-proxy", "start"])
            .args(&with_common_name)
            .output();
        let output = output.unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        let expected = format!("cert has non empty Common Name (client): {}", path("client.crt"));
        assert_eq!(output.status.code(), Some(1), "{}: {stderr}", server.name);
        assert!(stderr.lines().any(|line| line == expected), "{}: {stderr}", server.name);
    }
}
