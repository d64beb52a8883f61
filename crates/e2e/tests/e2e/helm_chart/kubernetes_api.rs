//! Installs and upgrades the chart in a kube-apiserver, which checks all objects. Nothing runs the
//! pods.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use e2e::{CertificateAuthority, Member, RunningCommand, Server};

use super::chart::Chart;

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
#[ignore = "needs Helm"]
fn kubernetes_accepts_an_installation_and_upgrades() {
    let chart = Chart::find("helm-kubernetes");
    let (server, program) = (Server::pintle(), e2e::kubernetes_binary("kube-apiserver"));
    let store = Member::start(&server, chart.dir(), &[]).unwrap();
    let apiserver = KubeApiserver::start(&program, &store, chart.dir());
    let helm = |arguments: &[&str]| {
        let connection = apiserver.connection.iter().map(String::as_str);
        chart.helm(&arguments.iter().copied().chain(connection).collect::<Vec<_>>())
    };
    let ready = e2e::wait_until(TIMEOUT, || (helm(&["list"]).code == 0).then_some(()));
    assert!(ready.is_some(), "{:?}\n{}", helm(&["list"]), apiserver.process.stderr());

    let path = chart.path();
    let all = format!("--values={}", chart.values("all.yaml"));
    let installed = helm(&["install", "etcd", &path, "--create-namespace", &all]);
    assert_eq!(installed.code, 0, "{installed:?}");
    assert!(installed.stdout.contains("Password of the user root"), "{}", installed.stdout);
    let manifest = || helm(&["get", "manifest", "etcd"]).stdout;
    let secrets = |manifest: &str| {
        let lines = manifest.lines().map(str::trim);
        let prefixes = ["etcd-root-password: ", "tls.key: ", "jwt-token.pem: "];
        let is_secret = |line: &&str| prefixes.iter().any(|prefix| line.starts_with(prefix));
        lines.filter(is_secret).map(str::to_owned).collect::<Vec<_>>()
    };
    let before = secrets(&manifest());
    assert_eq!(before.len(), 4, "{before:?}");

    // Passwords and keys stay. Members are removed from the cluster before a scale-down.
    let upgrade = |values: &str| {
        helm(&["upgrade", "etcd", &path, "--no-hooks", "--reuse-values", "--set", values])
    };
    let upgraded = upgrade("replicaCount=5,image.tag=next");
    assert_eq!(upgraded.code, 0, "{upgraded:?}");
    assert_eq!(secrets(&manifest()), before);
    assert!(!helm(&["get", "hooks", "etcd"]).stdout.contains("remove-from"));
    assert!(manifest().contains("ETCD_INITIAL_CLUSTER_STATE='existing'"));
    let upgraded = upgrade("replicaCount=3");
    assert_eq!(upgraded.code, 0, "{upgraded:?}");
    assert!(helm(&["get", "hooks", "etcd"]).stdout.contains("remove-from"));

    let refused = upgrade("auth.peer.secureTransport=false");
    assert!(refused.stderr.contains("auth.peer.secureTransport differs"), "{refused:?}");
}

struct KubeApiserver {
    /// Arguments of `helm`.
    connection: [String; 4],
    process: RunningCommand,
}

impl KubeApiserver {
    fn start(program: &Path, store: &Member, dir: &Path) -> Self {
        let authority = CertificateAuthority::new(&dir.join("certs")).unwrap();
        authority.issue("server", 10).unwrap();
        let file = |name: &str| authority.file(name).display().to_string();
        std::fs::write(dir.join("tokens.csv"), "secret,admin,1,system:masters").unwrap();
        let port = e2e::free_port();
        let mut command = Command::new(program);
        command.env_clear().current_dir(dir).args([
            format!("--etcd-servers=http://{}", store.endpoint()),
            format!("--secure-port={port}"),
            format!("--tls-cert-file={}", file("server.crt")),
            format!("--tls-private-key-file={}", file("server.key")),
            format!("--service-account-key-file={}", file("server.crt")),
            format!("--service-account-signing-key-file={}", file("server.key")),
        ]);
        command.args(["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1"]);
        command.args(["--service-account-issuer=https://kubernetes.e2e"]);
        command
            .args(["--service-cluster-ip-range=10.0.0.0/24", "--authorization-mode=AlwaysAllow"]);
        command.args(["--endpoint-reconciler-type=none", "--token-auth-file=tokens.csv"]);
        let process = RunningCommand::start(&mut command, "", dir).unwrap();
        let connection = [
            format!("--kube-apiserver=https://127.0.0.1:{port}"),
            format!("--kube-ca-file={}", file("ca.crt")),
            "--kube-token=secret".to_owned(),
            "--namespace=store".to_owned(),
        ];
        Self { connection, process }
    }
}
