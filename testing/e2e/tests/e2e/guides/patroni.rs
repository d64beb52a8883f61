//! `docs/install/patroni.md`, with two PostgreSQL servers.

use pintle_e2e::Server;
use serde_json::Value;

use super::Guide;
use super::host::{Host, Network};
use super::secure_cluster::start_members;
use crate::patroni::nodes::{Programs, poll};

/// The configuration of a node beside the section for etcd, with the shortest TTL that Patroni
/// allows.
const CONFIGURATION: &str = "\
scope: demo
name: NAME
restapi: {listen: 'ADDRESS:8008', connect_address: 'ADDRESS:8008'}
bootstrap:
  dcs:
    ttl: 20
    loop_wait: 1
    retry_timeout: 9
    postgresql: {parameters: {fsync: 'off', shared_buffers: 16MB}}
  initdb: [{encoding: UTF8}, {locale: C}, no-sync, {auth: trust}]
postgresql:
  listen: ADDRESS:5432
  connect_address: ADDRESS:5432
  data_dir: /var/lib/postgresql/data
  bin_dir: POSTGRES
  pgpass: /var/lib/postgresql/pgpass
  pg_hba: [host all all 127.0.0.0/8 trust, host replication all 127.0.0.0/8 trust]
  parameters: {unix_socket_directories: ''}
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
";

/// The etcd that Patroni uses at first.
const OLD_ETCD: &str = "etcd3: {hosts: '10.0.0.1:4379'}\n";

/// Kills Patroni, since its own way to stop takes seconds. After SIGQUIT, PostgreSQL ends at once.
const STOP: &str = "\
set +e
kill -KILL $(cat /run/patroni.pid)
rm /run/patroni.pid
head -n 1 /var/lib/postgresql/data/postmaster.pid >/run/postgres.pid
kill -QUIT $(cat /run/postgres.pid)
systemctl stop postgres || true
";

/// Checks that the secrets on a node give no access to other keys, to users, or to the peer port.
/// The timeouts are those of other tests, so that a slow login does not count as a refusal.
const ONLY_ITS_PREFIX: &str = r#"
cd prod/clients/patroni
export ETCDCTL_CERT=client.crt ETCDCTL_KEY=client.key
export ETCDCTL_DIAL_TIMEOUT=1m ETCDCTL_COMMAND_TIMEOUT=1m
etcdctl --user=patroni:secret get /service/
for user in '' patroni:secret; do
    for command in 'get other' 'put other 1' 'user list' 'snapshot save all.db'; do
        if etcdctl --user="$user" $command; then exit 1; fi
    done
done
ask() { curl --fail --insecure --cert client.crt --key client.key "$@"; }
ask https://10.0.0.2:2379/version
if ask https://10.0.0.2:2379/v3/kv/range -d '{"key":"YQ=="}'; then exit 1; fi
! ask https://10.0.0.2:2380/members
"#;

/// The nodes of PostgreSQL. They are stopped when this is dropped: a paused Patroni would leave
/// them running.
struct Nodes<'a> {
    hosts: &'a [Host],
    programs: Programs,
}

impl Nodes<'_> {
    /// Starts Patroni on the hosts, one after the other.
    fn start(&self) {
        let patroni = self.programs.patroni.join("patroni").display().to_string();
        let run_as = self.programs.run_as().join(" ");
        let service = format!("[Service]\nExecStart={run_as} {patroni} /etc/patroni/patroni.yml\n");
        for (host, number) in self.hosts.iter().zip(1..) {
            host.write("/var/lib/postgresql/empty", "");
            self.programs.change_owner(&host.file("/var/lib/postgresql")).unwrap();
            host.write("/etc/systemd/system/patroni.service", &service);
            self.configure(host, OLD_ETCD);
            host.run("systemctl start patroni");
            self.wait_for_members(host, number);
        }
    }

    /// Writes the configuration of a node with this section.
    fn configure(&self, host: &Host, section: &str) {
        let configuration = CONFIGURATION.replace("ADDRESS", host.address());
        let configuration = configuration.replace("NAME", &name(host));
        let postgres = self.programs.postgres.display().to_string();
        let configuration = configuration.replace("POSTGRES", &postgres);
        host.write("/etc/patroni/patroni.yml", &format!("{configuration}{section}"));
    }

    /// Waits until a node sees this many members, with the first one as the leader.
    fn wait_for_members(&self, host: &Host, count: usize) {
        let ask = format!("curl --silent http://{}:8008/cluster || true", host.address());
        let mut answer = String::new();
        let is_complete = || {
            answer = host.run(&ask);
            let cluster: Value = serde_json::from_str(&answer).ok()?;
            let members = cluster["members"].as_array()?;
            let is_in_state = |member: &Value| {
                let is_first = member["name"] == "p1";
                let role = if is_first { "leader" } else { "replica" };
                let state = if is_first { "running" } else { "streaming" };
                member["role"] == role && member["state"] == state
            };
            (members.len() == count && members.iter().all(is_in_state)).then_some(())
        };
        let found = poll(is_complete);
        assert!(found.is_some(), "{count} members are expected: {answer}");
    }

    /// Moves the running cluster to another store, as documented.
    fn switch(&self, guide: &Guide, section: &str) {
        self.hosts[0].run(guide.block("pause"));
        for host in self.hosts {
            host.run(guide.block("keep"));
            self.configure(host, section);
        }
        for (host, number) in self.hosts.iter().zip(1..) {
            host.run(guide.block("restart"));
            self.wait_for_members(host, number);
        }
        self.hosts[0].run(guide.block("resume"));
    }

    /// Returns the process ids of the PostgreSQL servers.
    fn processes(&self) -> Vec<String> {
        let pid = |host: &Host| host.run("head -n 1 /var/lib/postgresql/data/postmaster.pid");
        self.hosts.iter().map(pid).collect()
    }
}

impl Drop for Nodes<'_> {
    fn drop(&mut self) {
        for host in self.hosts {
            host.run(STOP);
        }
    }
}

/// Returns the name of a node: p1 or p2.
fn name(host: &Host) -> String {
    format!("p{}", host.address().rsplit('.').next().unwrap_or_default())
}

#[test]
#[ignore = "needs the programs of the guide"]
fn a_running_patroni_cluster_switches_to_pintle() {
    let programs = Programs::find();
    let (network, etcd) = (Network::new("guide-patroni", 3), Server::etcd_3(5));
    let hosts = &network.hosts;
    let guide = Guide::read("patroni.md");
    network.install(&programs.patroni.join("patronictl"));
    let old = "http://10.0.0.1:4379";
    let service = format!(
        "[Service]\nExecStart={} --data-dir=/var/lib/old --listen-client-urls={old} \
         --advertise-client-urls={old} --listen-peer-urls=http://10.0.0.1:4380\n",
        etcd.path.display()
    );
    hosts[0].write("/etc/systemd/system/old.service", &service);
    hosts[0].run("systemctl start old");
    let nodes = Nodes { hosts: &hosts[..2], programs };
    nodes.start();
    let processes = nodes.processes();

    start_members(&hosts[0], "bcrypt-cost: 4");
    hosts[0].run(&format!("exec <<<$'secret\\nsecret'\n{}", guide.block("identity")));
    hosts[0].run(ONLY_ITS_PREFIX);
    for host in nodes.hosts {
        hosts[0].run(&format!(
            "tar -C prod/clients/patroni -c ca.crt client.crt client.key | \
             ssh root@{} 'mkdir /etc/patroni/etcd && tar -C /etc/patroni/etcd -x'",
            host.address()
        ));
        let files = std::fs::read_dir(host.file("/etc/patroni/etcd")).unwrap();
        files.for_each(|file| nodes.programs.change_owner(&file.unwrap().path()).unwrap());
    }
    nodes.switch(&guide, &guide.block("etcd3").replace("PASSWORD", "secret"));
    assert_eq!(nodes.processes(), processes, "PostgreSQL was not restarted");
    let leader = "etcdctl get /service/demo/leader --print-value-only";
    assert_eq!(hosts[0].run(leader), "p1\n");
    let listed = hosts[1].run(guide.block("check"));
    assert!(listed.contains("| p1 ") && listed.contains("| p2 "), "{listed}");
    guide.assert_complete();
}
