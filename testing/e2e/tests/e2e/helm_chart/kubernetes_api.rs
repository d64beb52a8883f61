//! Installs and upgrades the chart in a kube-apiserver, which checks all objects. Nothing runs the
//! pods.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use pintle_e2e::{CertificateAuthority, CommandOutput, Member, RunningCommand, Server};

use super::chart::Chart;

const TIMEOUT: Duration = Duration::from_secs(180);

#[test]
#[ignore = "needs Helm and kube-apiserver"]
fn kubernetes_accepts_an_installation_and_upgrades() {
    let chart = Chart::find("helm-kubernetes");
    let (_store, apiserver) = start_kubernetes(&chart);
    let helm = |arguments: &[&str]| apiserver.helm(&chart, arguments);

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

    assert!(!manifest().contains("immutable"));

    // Passwords and keys stay. Members are removed from the cluster before a scale-down, also in
    // a rollback to any revision.
    let upgrade = |values: &str| {
        helm(&["upgrade", "etcd", &path, "--no-hooks", "--reuse-values", "--set", values])
    };
    let hooks = || helm(&["get", "hooks", "etcd"]).stdout;
    assert!(hooks().contains("pre-rollback"));
    let upgraded = upgrade("replicaCount=5,image.tag=next,auth.rbac.rootPassword=");
    assert_eq!(upgraded.code, 0, "{upgraded:?}");
    assert_eq!(secrets(&manifest()), before);
    assert!(hooks().contains("helm.sh/hook: pre-rollback\n"));
    // No pod has ever been ready, as with an image that cannot be pulled: they may still form.
    assert!(manifest().contains("ETCD_INITIAL_CLUSTER_STATE='new'"));
    assert!(upgraded.stdout.contains("delete pod -l app.kubernetes.io/"), "{}", upgraded.stdout);

    // All pods but one can be ready before the cluster has formed.
    let unformed = r#"--patch={"status": {"replicas": 5, "readyReplicas": 4}}"#;
    apiserver.kubectl(&["patch", "statefulset/etcd", "--subresource=status", unformed]);
    assert_eq!(upgrade("replicaCount=5").code, 0);
    assert!(manifest().contains("ETCD_INITIAL_CLUSTER_STATE='new'"));

    let ready = r#"--patch={"status": {"replicas": 5, "readyReplicas": 5}}"#;
    apiserver.kubectl(&["patch", "statefulset/etcd", "--subresource=status", ready]);
    let refused = upgrade("clusterDomain=other,persistence.enabled=false");
    assert!(refused.stderr.contains("could not reach https://"), "{refused:?}");
    assert!(refused.stderr.contains("their data in volumes"), "{refused:?}");
    let refused = upgrade("auth.peer.secureTransport=false");
    assert!(refused.stderr.contains("auth.peer.secureTransport differs"), "{refused:?}");
    let refused = upgrade("fullnameOverride=other");
    assert!(refused.stderr.contains("set fullnameOverride=etcd"), "{refused:?}");
    let upgraded = upgrade("replicaCount=3,startFromSnapshot.enabled=false");
    assert_eq!(upgraded.code, 0, "{upgraded:?}");
    assert!(hooks().contains("helm.sh/hook: pre-upgrade,pre-rollback\n"));
    assert!(manifest().contains("ETCD_INITIAL_CLUSTER_STATE='existing'"));
    // A pipeline runs during an outage.
    let down = r#"--patch={"status": {"readyReplicas": 0}}"#;
    apiserver.kubectl(&["patch", "statefulset/etcd", "--subresource=status", down]);
    assert_eq!(upgrade("replicaCount=3").code, 0);
    assert!(manifest().contains("ETCD_INITIAL_CLUSTER_STATE='existing'"));

    assert_eq!(upgrade("replicaCount=0").code, 0);
    let refused = upgrade("replicaCount=1");
    assert!(refused.stderr.contains("start with replicaCount=3"), "{refused:?}");

    // The password stays as long as the volumes.
    assert_eq!(helm(&["uninstall", "etcd"]).code, 0);
    let installed = helm(&["install", "etcd", &path]);
    assert_eq!(installed.code, 0, "{installed:?}");
    let password = before.iter().find(|line| line.starts_with("etcd-root-password")).unwrap();
    assert!(secrets(&manifest()).contains(password));
    assert_eq!(helm(&["uninstall", "etcd"]).code, 0);

    switch_from_bitnami(&chart, &apiserver);
}

/// Upgrades a release like those of Bitnami's chart 8, whose pods have no label for the component.
fn switch_from_bitnami(chart: &Chart, apiserver: &KubeApiserver) {
    let old = chart.dir().join("bitnami");
    std::fs::create_dir_all(old.join("templates")).unwrap();
    std::fs::write(old.join("Chart.yaml"), "{apiVersion: v2, name: etcd, version: 8.0.0}").unwrap();
    std::fs::copy(chart.values("chart-8.yaml"), old.join("templates/all.yaml")).unwrap();
    let installed = apiserver.helm(chart, &["install", "etcd", &old.display().to_string()]);
    assert_eq!(installed.code, 0, "{installed:?}");

    let refused = apiserver.helm(chart, &["upgrade", "etcd", &chart.path()]);
    assert!(refused.stderr.contains("switch with replicaCount=1"), "{refused:?}");
    let upgraded =
        apiserver.helm(chart, &["upgrade", "etcd", &chart.path(), "--set=replicaCount=1"]);
    assert_eq!(upgraded.code, 0, "{upgraded:?}");
    let selectors = "--output=jsonpath={.items[*].spec.selector}";
    let selectors = apiserver.kubectl(&["get", "services,statefulsets", selectors]);
    assert_eq!(selectors.matches("app.kubernetes.io/name").count(), 3, "{selectors}");
    assert!(!selectors.contains("component"), "{selectors}");
    let manifest = apiserver.helm(chart, &["get", "manifest", "etcd"]).stdout;
    assert!(manifest.contains("value: jwt,"), "the members go on with their kind of tokens");
    assert!(!manifest.contains("ETCD_PEER_CERT_FILE"), "and without TLS");
}

#[test]
#[ignore = "needs Helm and kube-apiserver"]
fn a_new_release_gets_peer_certificates_and_an_existing_one_keeps_its_scheme() {
    let chart = Chart::find("helm-peers");
    let (_store, apiserver) = start_kubernetes(&chart);
    let release = Release { chart: &chart, apiserver: &apiserver };
    let [on, off] = ["auth.peer.secureTransport=true", "auth.peer.secureTransport=false"];
    apiserver.kubectl(&["create", "namespace", "store"]);

    assert_eq!(release.peer_key("install", ""), release.peer_key("upgrade", "replicaCount=5"));
    let key = release.peer_key("upgrade", "auth.rbac.create=false,tls.generator=cert-manager");
    assert!(key.is_some());
    assert_eq!(release.peer_key("upgrade", ""), key);
    assert_ne!(release.peer_key("upgrade", "clusterDomain=other"), key, "it has other names");

    // The secret with the password has recorded the scheme of the volumes.
    release.uninstall();
    release.create(CLAIM);
    release.assert_refused("install", off, "differs from that of the volumes");
    assert!(release.peer_key("install", "").is_some());
    release.uninstall();
    apiserver.kubectl(&["delete", "secret/etcd"]);
    release.assert_refused("install", "", "nothing records whether");
    assert_eq!(release.peer_key("install", off), None);
    assert_eq!(release.peer_key("upgrade", ""), None);
    release.uninstall();
    assert_eq!(release.peer_key("install", ""), None);

    // Only a pod is left, as after --cascade=orphan without volumes.
    release.create(POD);
    apiserver.kubectl(&["delete", "--wait=false", "statefulset/etcd", "pvc/data-etcd-1"]);
    release.assert_refused("upgrade", on, "set it to false");
    assert_eq!(release.peer_key("upgrade", ""), None);

    // Without controllers, the claim is being deleted for ever.
    apiserver.kubectl(&["delete", "--wait=false", "pod/etcd-1"]);
    release.uninstall();
    assert!(release.peer_key("install", "").is_some());
    release.uninstall();
    assert_eq!(release.peer_key("install", "auth.rbac.create=false"), None);
    assert_eq!(release.peer_key("upgrade", ""), None, "although it turns authentication on");

    // An upgrade that has lost its values must not replace the user's certificates.
    release.uninstall();
    release.peer_key("install", &format!("{on},auth.peer.existingSecret=own"));
    release.assert_refused("upgrade", "", "set it to true");
}

const CLAIM: &str = "
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data-etcd-1 }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }";

const POD: &str = "
apiVersion: v1
kind: Pod
metadata: { name: etcd-1 }
spec:
  serviceAccountName: etcd
  containers:
    - name: etcd
      image: pintle
      env: [{ name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: 'http://etcd-1:2380' }]";

/// The release `etcd`.
struct Release<'a> {
    chart: &'a Chart,
    apiserver: &'a KubeApiserver,
}

impl Release<'_> {
    /// Runs `install` or `upgrade` with only these values.
    fn run(&self, action: &str, values: &str) -> CommandOutput {
        let (path, values) = (self.chart.path(), format!("--set=logLevel=info,{values}"));
        let values = values.trim_end_matches(',');
        self.apiserver.helm(self.chart, &[action, "etcd", &path, "--no-hooks", values])
    }

    /// Runs an action that must succeed. Returns the generated key with which the members check
    /// each other, or `None` if they have none.
    fn peer_key(&self, action: &str, values: &str) -> Option<String> {
        let output = self.run(action, values);
        assert_eq!(output.code, 0, "{action} {values}: {output:?}");
        let manifest = self.apiserver.helm(self.chart, &["get", "manifest", "etcd"]).stdout;
        let key = manifest.lines().find(|line| line.contains("tls.key: "));
        assert_eq!(manifest.contains("ETCD_PEER_CLIENT_CERT_AUTH"), key.is_some(), "{manifest}");
        assert_eq!(manifest.contains("https://0.0.0.0:2380"), manifest.contains("peer-certs"));
        key.map(str::to_owned)
    }

    fn assert_refused(&self, action: &str, values: &str, message: &str) {
        let output = self.run(action, values);
        assert!(output.stderr.contains(message), "{action} {values}: {output:?}");
    }

    fn uninstall(&self) {
        assert_eq!(self.apiserver.helm(self.chart, &["uninstall", "etcd"]).code, 0);
    }

    fn create(&self, object: &str) {
        std::fs::write(self.chart.dir().join("object.yaml"), object).unwrap();
        let file = format!("--filename={}", self.chart.dir().join("object.yaml").display());
        self.apiserver.kubectl(&["create", &file]);
    }
}

/// Starts an API server and its store, and waits until Helm can use it.
fn start_kubernetes(chart: &Chart) -> (Member, KubeApiserver) {
    let (server, program) = (Server::pintle(), pintle_e2e::kubernetes_binary("kube-apiserver"));
    let store = Member::start(&server, chart.dir(), &[]).unwrap();
    let apiserver = KubeApiserver::start(&program, &store, chart.dir());
    let list = || apiserver.helm(chart, &["list"]);
    let ready = pintle_e2e::wait_until(TIMEOUT, || (list().code == 0).then_some(()));
    assert!(ready.is_some(), "{:?}\n{}", list(), apiserver.process.stderr());
    (store, apiserver)
}

struct KubeApiserver {
    /// Arguments of `helm`.
    connection: [String; 4],
    dir: PathBuf,
    process: RunningCommand,
}

impl KubeApiserver {
    fn start(program: &Path, store: &Member, dir: &Path) -> Self {
        let authority = CertificateAuthority::new(&dir.join("certs")).unwrap();
        authority.issue("server", 10).unwrap();
        let file = |name: &str| authority.file(name).display().to_string();
        std::fs::write(dir.join("tokens.csv"), "secret,admin,1,system:masters").unwrap();
        let port = pintle_e2e::free_port();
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
        Self { connection, dir: dir.to_owned(), process }
    }

    fn helm(&self, chart: &Chart, arguments: &[&str]) -> CommandOutput {
        let connection = self.connection.iter().map(String::as_str);
        chart.helm(&arguments.iter().copied().chain(connection).collect::<Vec<_>>())
    }

    /// Returns the output of `kubectl`, which must succeed.
    fn kubectl(&self, arguments: &[&str]) -> String {
        let names = ["--server", "--certificate-authority", "--token", "--namespace"];
        let values = self.connection.iter().map(|it| it.split_once('=').unwrap().1);
        let mut command = Command::new(pintle_e2e::in_path("kubectl"));
        command.env_clear().env("HOME", &self.dir).args(arguments);
        command.args(names.iter().zip(values).map(|(name, value)| format!("{name}={value}")));
        let output = pintle_e2e::run(&mut command, "", &self.dir).unwrap();
        assert_eq!(output.code, 0, "{output:?}");
        output.stdout
    }
}
