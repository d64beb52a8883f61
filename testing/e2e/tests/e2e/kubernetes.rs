//! kube-apiserver with three members as its store, over mutual TLS: a client creates, changes and
//! deletes thousands of objects while leaders are killed.
//!
//! The API server calls Range, RangeStream (for lists without paging and filters), Txn, Compact,
//! LeaseGrant, Status, and Watch with "require leader", previous values and progress requests.
//!
//! `testing/e2e/peers/kubernetes` has a client that checks the answers, and the kube-apiserver of
//! the qualification. For a comparison, set `PINTLE_BIN` to an etcd binary.

mod quotas;
mod slow_disk;

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use pintle_e2e::{CertificateAuthority, Cluster, Member, RunningCommand, Server};
use serde_json::{Value, json};

use crate::backups::{Backup, QUICK_UPLOADS, wait_for};
use crate::clients::find_client;
use crate::trial::{assert_output, rehearsal};

/// Time limit for a state of kube-apiserver.
const APISERVER_TIMEOUT: Duration = Duration::from_secs(300);

#[test]
#[ignore = "needs kube-apiserver"]
fn kube_apiserver_keeps_thousands_of_objects_while_leaders_are_killed() {
    let server = Server::pintle();
    let programs = Programs::find();
    let (_folder, authority) = issue_certificates();
    let flags = flags(&authority);
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    let mut cluster = Cluster::start("kubernetes", &[&server; 3], &flags).unwrap();
    let apiserver = programs.start_apiserver(&cluster, &[0, 1, 2], &authority);
    let client = programs.start_client(&apiserver, &cluster);
    let printed = kill_leaders(&mut cluster, client, &apiserver);
    eprintln!("{printed}");
    for milestone in MILESTONES {
        let done = printed.lines().any(|line| line.starts_with(milestone));
        assert!(done, "no line begins with {milestone:?}");
    }
    programs.assert_streamed_lists(&printed);
    cluster.check_equal_hashes().unwrap();
    // Prints the calls that kube-apiserver makes.
    for at in cluster.running() {
        eprintln!("calls to m{at}: {}", calls_by_method(cluster.member(at)));
    }
}

#[test]
#[ignore = "needs kube-apiserver"]
fn kube_apiserver_runs_at_a_learner_under_leaders_of_pintle_and_etcd() {
    let ((pintle, etcd), programs) = (Server::pintle_and_etcd(), Programs::find());
    let (_folder, authority) = issue_certificates();
    let flags = flags(&authority);
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    let mut cluster = Cluster::start("kubernetes", &[&pintle, &etcd, &pintle], &flags).unwrap();
    let learner = cluster.add_serving_learner().unwrap();
    cluster.move_leader(1).unwrap();
    let apiserver = programs.start_apiserver(&cluster, &[learner], &authority);
    let client = programs.start_client(&apiserver, &cluster);
    // Only a member of pintle can follow the first leader.
    let printed = kill_leaders(&mut cluster, client, &apiserver);
    programs.assert_streamed_lists(&printed);
    cluster.check_equal_hashes().unwrap();
}

#[test]
#[ignore = "needs kube-apiserver"]
fn kube_apiserver_continues_on_a_restored_backup() {
    let (backup, (_folder, authority)) = (Backup::in_directory(), issue_certificates());
    let flags = [flags(&authority), vec![backup.flag(), QUICK_UPLOADS.to_owned()]].concat();
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    let mut cluster = Cluster::start("kubernetes", &[&Server::pintle()], &flags).unwrap();
    let apiserver = Programs::find().start_apiserver(&cluster, &[0], &authority);
    apiserver.wait_until_ready();
    apiserver.create_config_map("before");
    let revision = cluster.revision(0).unwrap();
    apiserver.create_config_map("after");
    apiserver.wait_for_config_maps(&["after", "before"]);
    wait_for(cluster.member(0), "last_revision", revision);

    cluster.kill(0).unwrap();
    cluster.wipe(0).unwrap();
    let data_dir = format!("--data-dir={}", cluster.member(0).data_dir().display());
    let peer_url = format!("--initial-advertise-peer-urls={}", cluster.peer_url(0));
    let point = format!("--to-revision={revision}");
    backup.json("restore", &[&data_dir, "--name=m0", &peer_url, &point]);
    cluster.restart(0).unwrap();
    apiserver.wait_for_config_maps(&["before"]);
    apiserver.create_config_map("restored");
    apiserver.wait_for_config_maps(&["before", "restored"]);
}

#[test]
#[ignore = "needs kube-apiserver"]
fn the_log_of_etcd_under_kube_apiserver_passes_the_rehearsal() {
    let (programs, (_folder, authority)) = (Programs::find(), issue_certificates());
    let flags = flags(&authority);
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    let cluster = Cluster::start("kubernetes", &[&Server::etcd_3(6)], &flags).unwrap();
    let apiserver = programs.start_apiserver(&cluster, &[0], &authority);
    apiserver.wait_until_ready();
    rehearsal::save(&cluster, &[]);
    let outcome = programs.start_client(&apiserver, &cluster).finish().unwrap();
    assert_eq!(outcome.code, 0, "{outcome:?}\n{}", apiserver.log_tail());
    let output = rehearsal::rehearse(&cluster, &[]);
    eprintln!("{}", output.stdout);
    assert_output(&output, 0, " compaction\n");
}

fn issue_certificates() -> (pintle_e2e::TempDir, CertificateAuthority) {
    let folder = pintle_e2e::TempDir::new("kubernetes-certs");
    let authority = CertificateAuthority::new(folder.path()).unwrap();
    authority.issue("server", 10).unwrap();
    authority.issue("client", 11).unwrap();
    (folder, authority)
}

/// Output of the client at the end of each part.
const MILESTONES: [&str; 6] = [
    "configmaps: 2",
    "secrets: 2",
    "widgets: 2",
    "events have ended",
    "what is compacted is gone",
    "store: create",
];

/// Kills the leader while the client writes, and once more after it has restarted. Returns the
/// output of the client.
fn kill_leaders(
    cluster: &mut Cluster,
    mut client: RunningCommand,
    apiserver: &KubeApiserver,
) -> String {
    for milestone in ["half of the configmaps are created", "half of the secrets are updated"] {
        let is_reached = client.reaches(milestone);
        let (printed, log) = (client.stdout(), apiserver.log_tail());
        assert!(is_reached, "{milestone:?} was not printed:\n{printed}{log}");
        let leader = cluster.wait_for_leader().unwrap();
        cluster.kill(leader).unwrap();
        cluster.wait_for_leader().unwrap();
        cluster.restart(leader).unwrap();
    }
    let outcome = client.finish().unwrap();
    assert_eq!(outcome.code, 0, "{outcome:?}\n{}", apiserver.log_tail());
    outcome.stdout
}

/// Returns the called gRPC methods with their counts, from the metrics of a member.
fn calls_by_method(member: &Member) -> String {
    let (_, metrics) = member.get("/metrics").unwrap();
    let mut calls = Vec::new();
    for line in metrics.lines().filter(|line| line.starts_with("grpc_server_started_total{")) {
        let (labels, count) = line.rsplit_once(' ').unwrap();
        let method = labels.split("grpc_method=\"").nth(1).and_then(|it| it.split('"').next());
        if count != "0" {
            calls.push(format!("{} {count}", method.unwrap()));
        }
    }
    calls.join(", ")
}

/// Returns flags for mutual TLS between members, and between clients and members.
fn flags(authority: &CertificateAuthority) -> Vec<String> {
    let file = |name| authority.file(name).display().to_string();
    let mut flags = vec!["--client-cert-auth".to_owned(), "--peer-client-cert-auth".to_owned()];
    for prefix in ["", "peer-"] {
        flags.push(format!("--{prefix}cert-file={}", file("server.crt")));
        flags.push(format!("--{prefix}key-file={}", file("server.key")));
        flags.push(format!("--{prefix}trusted-ca-file={}", file("ca.crt")));
    }
    flags
}

struct Programs {
    apiserver: PathBuf,
    client: PathBuf,
}

/// A running kube-apiserver, with its URL and the certificates of clients.
struct KubeApiserver {
    url: String,
    certificates: [String; 3],
    process: RunningCommand,
}

impl Programs {
    fn find() -> Self {
        let apiserver = pintle_e2e::kubernetes_binary("kube-apiserver");
        Self { apiserver, client: find_client("kubernetes").join("kubeclient") }
    }

    /// Checks in the output of the client that kube-apiserver has called RangeStream, if it can.
    fn assert_streamed_lists(&self, printed: &str) {
        let version = Command::new(&self.apiserver).arg("--version").output().unwrap().stdout;
        if version.starts_with(b"Kubernetes v1.34.") {
            eprintln!("skipping the assertion about streamed lists, which Kubernetes 1.34 lacks");
        } else {
            assert!(printed.contains("store: listStream"), "no list was streamed:\n{printed}");
        }
    }

    /// Starts kube-apiserver on these members with the usual flags, but with short intervals for
    /// work that it does every few minutes or hours.
    fn start_apiserver(
        &self,
        cluster: &Cluster,
        members: &[usize],
        authority: &CertificateAuthority,
    ) -> KubeApiserver {
        let file = |name: &str| authority.file(name).display().to_string();
        let endpoints =
            members.iter().map(|at| format!("https://{}", cluster.member(*at).endpoint()));
        let endpoints: Vec<_> = endpoints.collect();
        let port = pintle_e2e::free_port();
        let mut command = Command::new(&self.apiserver);
        command.env_clear().current_dir(cluster.temp_dir().path());
        command.arg(format!("--etcd-servers={}", endpoints.join(",")));
        command.arg(format!("--etcd-cafile={}", file("ca.crt")));
        command.arg(format!("--etcd-certfile={}", file("client.crt")));
        command.arg(format!("--etcd-keyfile={}", file("client.key")));
        command.args(["--etcd-compaction-interval=15s", "--event-ttl=15s"]);
        command.args(["--etcd-db-metric-poll-interval=1s", "--etcd-count-metric-poll-period=2s"]);
        command.args(["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1"]);
        command.arg(format!("--secure-port={port}"));
        command.arg(format!("--tls-cert-file={}", file("server.crt")));
        command.arg(format!("--tls-private-key-file={}", file("server.key")));
        command.arg(format!("--client-ca-file={}", file("ca.crt")));
        command.arg("--service-account-issuer=https://kubernetes.e2e");
        command.arg(format!("--service-account-key-file={}", file("server.crt")));
        command.arg(format!("--service-account-signing-key-file={}", file("server.key")));
        command
            .args(["--service-cluster-ip-range=10.0.0.0/24", "--authorization-mode=AlwaysAllow"]);
        // One worker deletes a collection so slowly that a busy machine exceeds the limit of 60 s.
        command.arg("--delete-collection-workers=8");
        // No client uses the address of a service.
        command.arg("--endpoint-reconciler-type=none");
        // Lists and watches of secrets bypass the cache of kube-apiserver.
        command.arg("--watch-cache-sizes=secrets#0");
        let process = RunningCommand::start(&mut command, "", cluster.temp_dir().path()).unwrap();
        let certificates = ["ca.crt", "client.crt", "client.key"].map(file);
        KubeApiserver { url: format!("https://127.0.0.1:{port}"), certificates, process }
    }

    fn start_client(&self, apiserver: &KubeApiserver, cluster: &Cluster) -> RunningCommand {
        let mut command = Command::new(&self.client);
        command.env_clear().arg(&apiserver.url).args(&apiserver.certificates);
        RunningCommand::start(&mut command, "", cluster.temp_dir().path()).unwrap()
    }
}

impl KubeApiserver {
    fn request(&self, path: &str, arguments: &[&str]) -> Vec<u8> {
        let [ca, certificate, key] = &self.certificates;
        let mut curl = Command::new("curl");
        curl.args(["-s", "--noproxy", "*", "--cacert", ca, "--cert", certificate, "--key", key]);
        curl.args(arguments).arg(format!("{}{path}", self.url)).output().unwrap().stdout
    }

    /// Sends a request for the config maps of the default namespace.
    fn call(&self, query: &str, arguments: &[&str]) -> Option<Value> {
        let path = format!("/api/v1/namespaces/default/configmaps{query}");
        serde_json::from_slice(&self.request(&path, arguments)).ok()
    }

    /// Waits for the end of the hooks that run after the start. kube-apiserver answers requests
    /// before that, but exits if its store fails during a hook.
    fn wait_until_ready(&self) {
        let is_ready = || (self.request("/readyz", &[]) == b"ok").then_some(());
        assert!(
            pintle_e2e::wait_until(APISERVER_TIMEOUT, is_ready).is_some(),
            "{}",
            self.log_tail()
        );
    }

    fn create_config_map(&self, name: &str) {
        let body = json!({ "metadata": { "name": name } }).to_string();
        let created = pintle_e2e::wait_until(APISERVER_TIMEOUT, || {
            let reply = self.call("", &["-H", "Content-Type: application/json", "-d", &body])?;
            (reply["kind"] == "ConfigMap" || reply["reason"] == "AlreadyExists").then_some(())
        });
        assert!(created.is_some(), "{}", self.log_tail());
    }

    /// Waits until the cache of kube-apiserver has exactly these.
    fn wait_for_config_maps(&self, names: &[&str]) {
        let listed = pintle_e2e::wait_until(APISERVER_TIMEOUT, || {
            let list = self.call("?resourceVersion=0", &[])?;
            let found = list["items"].as_array()?.iter().map(|it| it["metadata"]["name"].as_str());
            found.flatten().eq(names.iter().copied()).then_some(())
        });
        assert!(listed.is_some(), "{names:?}\n{}", self.log_tail());
    }

    fn log_tail(&self) -> String {
        let log = self.process.stderr();
        let lines: Vec<_> = log.lines().collect();
        let tail = &lines[lines.len().saturating_sub(30)..];
        format!("the log of kube-apiserver ends with:\n{}", tail.join("\n"))
    }
}
