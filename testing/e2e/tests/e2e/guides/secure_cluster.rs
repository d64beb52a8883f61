//! `docs/install/secure-cluster.md`.

use super::Guide;
use super::host::{Host, Network};
use crate::clients::find_client;

/// Members that refuse changes for five seconds after a start would only make a test longer.
pub(super) const QUICK_CHANGES: &str = "strict-reconfig-check: false";

/// The steps that `init` prints, for those without Ansible.
const START: &str = "\
START='mkdir -p /etc/etcd && tar -C /etc/etcd -xk && chown -R etcd: /etc/etcd &&
    systemctl enable pintle && systemctl restart --no-block pintle'
tar -C prod/hosts/a -c etcd.conf.yml pki | ssh root@10.0.0.1 \"$START\"
tar -C prod/hosts/b -c etcd.conf.yml pki | ssh root@10.0.0.2 \"$START\"
tar -C prod/hosts/c -c etcd.conf.yml pki | ssh root@10.0.0.3 \"$START\"
";
const AUTH: &str = "pintle context use prod
pintle user add root --no-password --command-timeout 60s
pintle auth enable --command-timeout 60s
";
const JOIN: &str = "for host in 10.0.0.1 10.0.0.2 10.0.0.3; do
    echo 'join: https://10.0.0.1:2380,https://10.0.0.2:2380,https://10.0.0.3:2380' |
        ssh root@$host 'grep -q ^join: /etc/etcd/etcd.conf.yml || cat >>/etc/etcd/etcd.conf.yml'
done
";

/// Sets up the cluster of the guide from the first host, with further lines in its config files.
pub(super) fn start_members(admin: &Host, settings: &str) {
    let guide = Guide::read("secure-cluster.md");
    admin.run(guide.block("init"));
    admin.run(&format!("echo '{settings}' | tee -a prod/hosts/*/etcd.conf.yml"));
    start_folder(admin);
    admin.run(guide.block("application"));
}

/// Starts the members of an existing folder, and turns authentication on.
pub(super) fn start_folder(admin: &Host) {
    admin.run("pintle context set prod --command-timeout 20s");
    admin.run(&[START, AUTH, JOIN].concat());
}

/// Returns the commands that turn backups on in the folder, and without Ansible on the hosts.
pub(super) fn backup_steps() -> String {
    let edit = r#"for host in 10.0.0.1 10.0.0.2 10.0.0.3; do
        ssh root@$host 'sed -i "s/^# backup-/backup-/" /etc/etcd/etcd.conf.yml'
    done"#;
    format!("{}{edit}", Guide::read("secure-cluster.md").block("backups"))
}

pub(super) fn restart_members(admin: &Host) {
    admin.run(Guide::read_page("operate/upgrades.md").block("restart"));
}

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

/// `status` and `snapshot save` with one member down, with two, and with all.
const OUTAGES: &str = r#"
says() { until grep -F "$1" <<<"$(pintle status --command-timeout 1s 2>&1)"; do sleep 1; done; }
systemctl stop pintle; says '  down'
pintle snapshot save saved.db
ssh root@10.0.0.2 systemctl stop pintle; says 'needs 2 of the 3'
if pintle snapshot save outdated.db --command-timeout 1s; then exit 1; fi
pintle --endpoints https://10.0.0.3:2379 snapshot save last.db --allow-incomplete
ssh root@10.0.0.3 systemctl stop pintle; says 'Connection refused'
"#;

#[test]
#[ignore = "needs etcd, and clients in other languages"]
fn the_printed_steps_lead_to_a_secure_cluster_that_renews_and_reports_outages() {
    let (network, guide) = (Network::new("guide-secure", 3), Guide::read("secure-cluster.md"));
    let admin = &network.hosts[0];
    let run = |script: &str| admin.run(script);
    let printed = run(&format!("{} | printed", guide.block("init").trim()));
    let steps = [START, AUTH, JOIN, guide.block("application")].concat();
    assert_eq!(printed, admin.localize(&steps));
    assert!(run(&steps).contains("Alarms:  none\nAuth:    on"));
    let python = find_client("python").join("python/bin/python");
    let etcdctl = pintle_testkit::etcd_binary("etcdctl");
    let as_application = AS_APPLICATION
        .replace("PYTHON", python.to_str().unwrap())
        .replace("ETCDCTL", etcdctl.to_str().unwrap());
    run(&as_application);

    run("pintle cert renew prod | printed >steps; . steps");
    run(SHOWS_RENEWED);
    run(&as_application);
    run(OUTAGES);
    // `operator.rs` runs the first, and `testing/e2e/ansible` the others.
    for name in ["backups", "collection", "deploy"] {
        guide.block(name);
    }
    guide.assert_complete();
}

/// A certificate of the application that is a year old, and expires soon.
const EXPIRING_CLIENT: &str = r#"
key=prod/clients/app/client.key
openssl req -new -key $key -subj /CN=app -out request
printf '%s\n' '[own]' database=index serial=serial policy=names '[names]' CN=supplied >ca.cnf
touch index; echo 01 >serial
openssl ca -batch -config ca.cnf -name own -outdir . -notext -md sha256 -in request \
    -cert prod/authority/ca.crt -keyfile prod/authority/ca.key -out expiring.crt \
    -startdate "$(date -ud '1 year ago' +%Y%m%d%H%M%SZ)" -days 9
pintle --cert expiring.crt --key $key get /app/a
pintle diagnose >report; grep '^warning.*"app" at .* expires in [89] days' report
curl -s http://10.0.0.1:2381/metrics >metrics
grep ^pintle_tls_client_certificates_expiring metrics
"#;

#[test]
#[ignore = "needs the programs of the guide"]
fn a_step_that_is_left_out_fails_a_later_one_or_is_named_by_diagnose() {
    let guide = Guide::read("secure-cluster.md");
    let steps = [START, AUTH, JOIN, guide.block("application")].concat();
    let line_with = |words| steps.lines().find(|line| line.contains(words)).unwrap();
    for (left_out, words) in [
        (START, "a step has failed"),
        (line_with("hosts/c"), "a step has failed"),
        (AUTH, "authentication is off"),
        (line_with("user add"), "a step has failed"),
        (line_with("auth enable"), "authentication is off"),
        (JOIN, "could form an empty cluster"),
        ("nothing", "all is well"),
    ] {
        let network = Network::new("guide-missed", 3);
        let admin = &network.hosts[0];
        admin.run(guide.block("init"));
        let mut script = steps.replace(left_out, "");
        if left_out.contains("tar -C") {
            // No member can form the cluster, so there is nothing to wait for.
            script = script.replace("60s", "1s");
        } else {
            admin.run("pintle context set prod --command-timeout 20s");
        }
        admin.write("/steps", &script);
        // These are true on a busy machine.
        let output = admin.run(
            "bash -e steps >&2 || { echo a step has failed; exit; }
            pintle diagnose | grep -E '^(warning|error)' | grep -vE 'takes|slow disk|round trips' ||
                echo all is well",
        );
        assert!(output.contains(words), "without {left_out}: {output}");
        if left_out == "nothing" {
            admin.run(EXPIRING_CLIENT);
        }
    }
}
