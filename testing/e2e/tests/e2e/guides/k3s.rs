//! `docs/install/k3s.md`

use pintle_e2e::Server;

use super::Guide;
use super::host::{Host, Network};
use super::secure_cluster::start_members;

/// The settings that k3s writes for its embedded etcd at each start, but with a fifth of its times.
const EMBEDDED_ETCD: &str = "\
advertise-client-urls: https://ADDRESS:2379
client-transport-security:
  cert-file: /var/lib/rancher/k3s/server/tls/etcd/server-client.crt
  client-cert-auth: true
  key-file: /var/lib/rancher/k3s/server/tls/etcd/server-client.key
  trusted-ca-file: /var/lib/rancher/k3s/server/tls/etcd/server-ca.crt
data-dir: /var/lib/rancher/k3s/server/db/etcd
election-timeout: 1000
experimental-initial-corrupt-check: true
experimental-watch-progress-notify-interval: 5000000000
heartbeat-interval: 100
listen-client-urls: https://127.0.0.1:2379,https://ADDRESS:2379
listen-metrics-urls: http://127.0.0.1:2381
listen-peer-urls: https://127.0.0.1:2380,https://ADDRESS:2380
log-outputs:
- stderr
logger: zap
name: NAME
peer-transport-security:
  cert-file: /var/lib/rancher/k3s/server/tls/etcd/peer-server-client.crt
  client-cert-auth: true
  key-file: /var/lib/rancher/k3s/server/tls/etcd/peer-server-client.key
  trusted-ca-file: /var/lib/rancher/k3s/server/tls/etcd/peer-ca.crt
snapshot-count: 10000
";

/// The settings that it adds at the first start.
const FIRST_START: &str = "\
initial-advertise-peer-urls: https://ADDRESS:2380
initial-cluster: s1=https://10.0.0.1:2380,s2=https://10.0.0.2:2380,s3=https://10.0.0.3:2380
initial-cluster-state: new
";

/// Creates the certificates of the embedded etcd in the directory of this host, for all hosts. Each
/// file has the certificate and that of the authority, as in k3s.
const CERTIFICATES: &str = r#"
mkdir -p /var/lib/rancher/k3s/server/tls/etcd
cd /var/lib/rancher/k3s/server/tls/etcd
for ca in server-ca peer-ca; do
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 \
        -subj "/CN=etcd-$ca" -keyout $ca.key -out $ca.crt
done
issue() {
    openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" \
        -keyout "$1.key" -out request
    printf 'extendedKeyUsage=%s\nsubjectAltName=DNS:kine.sock,DNS:localhost,%s' "$3" \
        "$ADDRESSES" >extensions
    openssl x509 -req -in request -extfile extensions -days 365 -CA "$2.crt" -CAkey "$2.key" \
        -CAcreateserial -out leaf
    cat leaf "$2.crt" >"$1.crt"
}
issue server-client server-ca serverAuth,clientAuth
issue client server-ca clientAuth
issue peer-server-client peer-ca serverAuth,clientAuth
"#;

/// Starts k3s with embedded etcd on all hosts.
fn start_k3s(hosts: &[Host], etcd: &Server) {
    let addresses = |host: &Host| host.localize("IP:127.0.0.1,IP:") + host.address();
    let addresses: Vec<_> = hosts.iter().map(addresses).collect();
    hosts[0].run(&format!("ADDRESSES={}{CERTIFICATES}", addresses.join(",")));
    let tls = "/var/lib/rancher/k3s/server/tls";
    let service = format!("[Service]\nEnvironment=ETCD={}\nExecStart=k3s\n", etcd.path.display());
    let write_settings = |host: &Host, number: usize, more: &str| {
        let settings = format!("{EMBEDDED_ETCD}{more}").replace("NAME", &format!("s{number}"));
        let settings = settings.replace("ADDRESS", host.address());
        host.write("/var/lib/rancher/k3s/server/db/etcd/config", &settings);
    };
    for (host, number) in hosts.iter().zip(1..) {
        if number > 1 {
            let receive =
                format!("ssh root@{} 'mkdir -p {tls} && tar -C {tls} -x'", host.address());
            hosts[0].run(&format!("tar -C {tls} -c etcd | {receive}"));
        }
        host.write("/etc/systemd/system/k3s.service", &service);
        write_settings(host, number, FIRST_START);
        host.run("systemctl start k3s");
    }
    let guide = Guide::read("k3s.md");
    hosts[0].run(&format!("{}{}", guide.block("environment"), guide.block("check")));
    for (host, number) in hosts.iter().zip(1..) {
        write_settings(host, number, "");
    }
}

#[test]
#[ignore = "needs the programs of the guide"]
fn pintle_takes_over_the_embedded_etcd_of_k3s() {
    let network = Network::new("guide-k3s", 3);
    let etcd = Server::etcd_3(5);
    let hosts = &network.hosts;
    let guide = Guide::read("k3s.md");
    start_k3s(hosts, &etcd);
    let environment = guide.block("environment").to_owned();
    let run = |host: &Host, commands: &str| host.run(&format!("{environment}{commands}"));
    run(&hosts[0], "etcdctl put /registry/a 1");
    run(&hosts[0], guide.block("snapshot"));
    hosts.iter().for_each(|host| _ = run(host, guide.block("service")));

    let steps = [(0, "replace"), (1, "replace"), (2, "replace"), (0, "return"), (0, "replace")];
    for (at, step) in steps {
        hosts[at].run(guide.block(step));
        run(&hosts[at], guide.block("check"));
        assert_eq!(run(&hosts[at], "etcdctl get /registry/a --print-value-only"), "1\n");
        // The server of the simulated k3s writes this key to the external datastore.
        if step == "replace" {
            let key = format!("/registry/servers/{}", hosts[at].address());
            run(&hosts[at], &format!("until etcdctl get {key} | grep ready; do sleep 1; done"));
        }
    }
    let table = run(&hosts[0], "etcdctl endpoint status --cluster --write-out=table");
    assert_eq!(table.matches(" 3.7.1 │").count(), 3, "all members are pintle:\n{table}");
    assert!(run(&hosts[0], "pintle status").contains("to etcd 3.5\n"));
    for tested in ["identity", "external", "external-check"] {
        guide.block(tested);
    }
    guide.assert_complete();
}

#[test]
#[ignore = "needs the programs of the guide"]
fn k3s_uses_pintle_as_an_external_datastore() {
    let network = Network::new("guide-datastore", 3);
    let host = &network.hosts[0];
    let guide = Guide::read("k3s.md");
    start_members(host, "");
    host.run(guide.block("identity"));
    host.run("mkdir -p /etc/rancher/k3s/etcd; cp prod/clients/k3s/* /etc/rancher/k3s/etcd");
    host.run(guide.block("external"));
    // The simulated k3s reads only this file.
    host.run("mkdir /etc/rancher/k3s/config.yaml.d");
    host.run("cp /etc/rancher/k3s/config.yaml /etc/rancher/k3s/config.yaml.d/datastore.yaml");
    host.write("/etc/systemd/system/k3s.service", "[Service]\nExecStart=k3s\n");
    host.run("systemctl start k3s");
    let check = guide.block("external-check");
    let counted = pintle_e2e::wait_until(std::time::Duration::from_secs(120), || {
        host.run(check).contains("\"Count\" : 1").then_some(())
    });
    assert!(counted.is_some(), "k3s has written to the members");
}
