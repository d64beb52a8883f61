//! `docs/install/secure-cluster.md`.

use super::Guide;
use super::host::{Host, Network};
use crate::clients::find_client;

const SERVICE: &str =
    "[Service]\nExecStart=/usr/bin/pintle --config-file=/etc/etcd/etcd.conf.yml\n";

/// Uses the certificate of the application with etcd's client, a Python client and curl.
const AS_APPLICATION: &str = r#"
cd prod/clients/app
ctl() { ETCDCTL --endpoints=https://10.0.0.2:2379 --command-timeout=1m \
    --cacert=ca.crt --cert=client.crt --key=client.key "$@"; }
ctl put /app/a 1
if ctl put /apple 1 || ctl user list; then exit 1; fi
PYTHON -c 'import etcd3
client = etcd3.client("10.0.0.3", ca_cert="ca.crt", cert_cert="client.crt", cert_key="client.key")
assert client.get("/app/a")[0] == b"1"'
ask() { curl --fail --cert client.crt --key client.key "$@"; }
ask --cacert ca.crt https://10.0.0.1:2379/health
peer=../../hosts/a/pki/peer
ask --cacert $peer-ca.crt --cert $peer.crt --key $peer.key https://10.0.0.1:2380/version
! ask --cacert $peer-ca.crt https://10.0.0.1:2380/version
"#;

/// Waits until a member shows the renewed certificate.
const SHOWS_RENEWED: &str = "
until curl -sw '%{certs}' --cacert prod/authority/ca.crt --cert prod/clients/app/client.crt \
    --key prod/clients/app/client.key https://10.0.0.2:2379/version |
    grep -F -- \"$(sed -n 2p prod/hosts/b/pki/server.crt)\"; do sleep 0.2; done";

#[test]
#[ignore = "needs etcd, and clients in other languages"]
fn twelve_commands_lead_to_a_secure_cluster_that_heals_grows_and_renews() {
    let (network, guide) = (Network::new("guide-secure", 4), Guide::read("secure-cluster.md"));
    let admin = &network.hosts[0];
    let run = |script: &str| admin.run(&format!("export XDG_CONFIG_HOME=$PWD\n{script}"));
    let prepare = |host: &Host, name| {
        host.write("/etc/systemd/system/pintle.service", SERVICE);
        let config = admin.file(&format!("prod/hosts/{name}/etcd.conf.yml"));
        std::fs::write(&config, host.localize(&std::fs::read_to_string(&config).unwrap())).unwrap();
    };
    let printed = commands_in(&run(guide.block("init")));
    network.hosts.iter().zip(["a", "b", "c"]).for_each(|(host, name)| prepare(host, name));
    let steps = ["start", "auth", "join", "application"].map(|name| guide.block(name)).concat();
    assert_eq!(admin.localize(&printed), admin.localize(&steps));
    let is_command = |line: &&str| !line.starts_with(' ') && *line != "done";
    assert!(steps.lines().filter(is_command).count() < 12, "`init` is one more");
    assert!(run(&steps).contains("Alarms:  none"));
    let python = find_client("python").join("python/bin/python");
    let etcdctl = pintle_testkit::etcd_binary("etcdctl");
    let as_application = AS_APPLICATION
        .replace("PYTHON", python.to_str().unwrap())
        .replace("ETCDCTL", etcdctl.to_str().unwrap());
    run(&as_application);

    run(&commands_in(&run(guide.block("renew"))));
    run(SHOWS_RENEWED);
    network.hosts[2].run("systemctl stop pintle; rm -r /var/lib/etcd/*; systemctl start pintle");
    run("until curl -sf http://10.0.0.3:2381/readyz; do sleep 0.2; done");
    let printed = commands_in(&run(guide.block("member")));
    prepare(&network.hosts[3], "d");
    run(&printed);
    run("until pintle status | grep '^d .* follower'; do sleep 0.2; done");
    run(&as_application);
    guide.assert_complete();
}

/// Returns the indented lines of an output.
fn commands_in(output: &str) -> String {
    output.split_inclusive('\n').filter_map(|line| line.strip_prefix("     ")).collect()
}
