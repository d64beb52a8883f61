//! TLS between members, with checks of their certificates.

use pintle_e2e::{CertificateAuthority, Cluster, Server, TempDir};
use pintle_proto::etcdserverpb::PutRequest;

use super::authority;
use crate::timing::STABLE_LEADER;

const FLAGS: [&str; 3] =
    ["--strict-reconfig-check=false", "--snapshot-count=20", "--snapshot-catchup-entries=5"];

fn flags(authority: &CertificateAuthority) -> Vec<String> {
    let file = |name| authority.file(name).display().to_string();
    let mut flags = vec![
        format!("--peer-cert-file={}", file("server.crt")),
        format!("--peer-key-file={}", file("server.key")),
        format!("--peer-trusted-ca-file={}", file("ca.crt")),
        format!("--peer-crl-file={}", file("crl.der")),
        "--peer-client-cert-auth".to_owned(),
        "--peer-cert-allowed-cn=server".to_owned(),
    ];
    flags.extend(FLAGS.into_iter().chain(STABLE_LEADER).map(str::to_owned));
    flags
}

fn put(cluster: &Cluster, at: usize, key: &str) {
    let request = PutRequest { key: key.to_owned().into(), ..PutRequest::default() };
    cluster.call(at, &request).unwrap();
}

#[test]
#[ignore = "needs etcd"]
fn pintle_and_etcd_form_a_cluster_over_mutual_tls() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let temp_dir = TempDir::new("tls-peers");
    let authority = authority(temp_dir.path());
    let flags = flags(&authority);
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let mut cluster = Cluster::start("tls-mixed", &[&pintle, &etcd, &pintle], &flags).unwrap();
    for at in 0..3 {
        put(&cluster, at, &format!("k{at}"));
    }
    let leader = cluster.wait_for_leader().unwrap();
    for to in (0..3).filter(|at| *at != leader) {
        cluster.move_leader(to).unwrap();
        put(&cluster, to, "moved");
    }
    for number in 0..60 {
        put(&cluster, 0, &format!("n{number}"));
    }
    // A joining member contacts the others over TLS, and receives a snapshot over it.
    for server in [&pintle, &etcd] {
        let new = cluster.add_member(server, true).unwrap();
        cluster.promote(new).unwrap();
        put(&cluster, 0, "joined");
    }
    cluster.check_equal_hashes().unwrap();
}

#[test]
#[ignore = "needs etcd"]
fn members_with_auto_tls_certificates_form_a_cluster() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let flags = [&STABLE_LEADER[..], &["--peer-auto-tls"]].concat();
    let cluster = Cluster::start("tls-auto-peers", &[&etcd, &pintle, &pintle], &flags).unwrap();
    for at in 0..3 {
        put(&cluster, at, &format!("k{at}"));
    }
    cluster.check_equal_hashes().unwrap();
}
