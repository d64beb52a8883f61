//! `docs/install/own-authority.md`

use super::Guide;
use super::host::Network;
use super::secure_cluster::start_folder;

const AUTHORITY: &str = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
    -addext keyUsage=critical,keyCertSign,cRLSign -subj /CN=own -keyout own-ca.key -out own-ca.crt";

/// Python 3.13 and newer check certificates by the strict rules.
const CHECKS: &str = "app=prod/clients/app/client peer=prod/hosts/a/pki/peer
    openssl verify -x509_strict -CAfile own-ca.crt $app.crt prod/hosts/a/pki/server.crt
    pintle cert list prod
    if pintle cert rotate prod; then exit 1; fi
    pintle grant app /app/
    pintle --cert $app.crt --key $app.key put /app/a 1
    ask() { curl -f --cacert own-ca.crt --cert $1.crt --key $1.key https://10.0.0.2:2380/members; }
    ask $peer
    ! ask $app";

#[test]
#[ignore = "needs the programs of the guide"]
fn a_cluster_with_another_authority_starts_renews_and_heals() {
    let (network, guide) = (Network::new("guide-authority", 3), Guide::read("own-authority.md"));
    let admin = &network.hosts[0];
    let run = |blocks: [&str; 3]| admin.run(&blocks.map(|name| guide.block(name)).concat());
    admin.run(AUTHORITY);
    admin.run(Guide::read("secure-cluster.md").block("init"));
    run(["issue", "certificates", "settings"]);
    start_folder(admin);
    admin.run(CHECKS);

    run(["issue", "certificates", "send"]);
    let served = "openssl s_client -connect 10.0.0.3:2379 -cert prod/clients/app/client.crt \
                  -key prod/clients/app/client.key </dev/null | openssl x509 -noout -serial";
    let renewed = admin.run("openssl x509 -in prod/hosts/c/pki/server.crt -noout -serial");
    assert_eq!(admin.run(served), renewed, "the member has the new certificate");
    network.hosts[2].run("systemctl stop pintle; rm -r /var/lib/etcd/*");
    admin.run(Guide::read_page("operate/troubleshooting.md").block("lost-disk"));
    guide.assert_complete();
}
