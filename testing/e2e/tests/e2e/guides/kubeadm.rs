//! `docs/install/kubeadm.md`

use std::process::Command;

use pintle_e2e::{Server, TempDir, in_path, workspace_root};

use super::Guide;
use super::host::{Host, Network};
use super::secure_cluster::start_members;

/// The manifest that `kubeadm init phase etcd local` of Kubernetes 1.37.2 writes for 10.0.0.1,
/// without the parts that only a kubelet uses.
const MANIFEST: &str = include_str!("etcd.yaml");

/// The paths that kubeadm's manifests use in probes, in the order of their versions.
const PROBES: [&str; 4] = [
    "/health?exclude=NOSPACE&serializable=true",
    "/health?serializable=false",
    "/livez",
    "/readyz",
];

/// Replaces the files of a node.
const MANIFEST_PATH: &str = "/etc/kubernetes/manifests/etcd.yaml";

/// Starts the container of the manifest as the kubelet does after a change: pintle, or this etcd if
/// the image is that of Kubernetes.
fn restart_pod(host: &Host, etcd: &Server) {
    let manifest = std::fs::read_to_string(host.file(MANIFEST_PATH)).unwrap();
    let lines = || manifest.lines().map(str::trim_start);
    let options = lines().filter_map(|line| line.strip_prefix("- ")).map(str::trim_start);
    let options: Vec<_> = options.filter(|line| line.starts_with("--")).collect();
    assert!(options.len() > 15, "the manifest has the options of kubeadm:\n{manifest}");
    let image = lines().find_map(|line| line.strip_prefix("image: ")).unwrap();
    let program = if image.starts_with("registry.k8s.io/etcd:") {
        etcd.path.display().to_string()
    } else {
        assert_eq!(image, "registry.example.com/etcd:3.7.1");
        assert!(lines().any(|line| line == "runAsUser: 0"), "{manifest}");
        host.localize("/usr/bin/pintle")
    };
    let service = format!("[Service]\nExecStart={program} {}\n", options.join(" "));
    std::fs::write(host.file("/etc/systemd/system/pod.service"), service).unwrap();
    host.run("systemctl restart pod");
}

#[test]
#[ignore = "needs the programs of the guide"]
fn pintle_replaces_etcd_in_the_static_pod_of_kubeadm() {
    let network = Network::new("guide-kubeadm", 1);
    let etcd = Server::etcd();
    network.install(&in_path("kubectl"));
    let host = &network.hosts[0];
    let guide = Guide::read("kubeadm.md");
    let certificates = workspace_root().join("testing/e2e/tests/e2e/guides/certificates.sh");
    host.run(&format!("{} node1 IP:127.0.0.1,IP:10.0.0.1", certificates.display()));
    host.write(MANIFEST_PATH, MANIFEST);
    restart_pod(host, &etcd);
    let environment = guide.block("snapshot").split("etcdctl").next().unwrap().to_owned();
    host.run(&format!("{environment}until etcdctl put a 1; do sleep 1; done"));

    host.run(guide.block("patch"));
    host.run(guide.block("snapshot"));
    host.run(guide.block("replace"));
    // Up to kubeadm 1.33, two options have names that etcd 3.7 refuses.
    let manifest = std::fs::read_to_string(host.file(MANIFEST_PATH)).unwrap();
    let manifest = manifest
        .replace("--feature-gates=InitialCorruptCheck", "--experimental-initial-corrupt-check")
        .replace("--watch-progress", "--experimental-watch-progress");
    assert!(
        manifest.contains("name: ETCD_MAX_CLUSTER_VERSION\n      value: \"3.7\""),
        "{manifest}"
    );
    assert_eq!(manifest.matches("--experimental-").count(), 2, "{manifest}");
    std::fs::write(host.file(MANIFEST_PATH), manifest).unwrap();
    restart_pod(host, &etcd);
    host.run(guide.block("wait"));
    for probe in PROBES {
        host.run(&format!("curl --fail 'http://127.0.0.1:2381{probe}'"));
    }
    let read_and_write = format!("{environment}etcdctl get a --print-value-only; etcdctl put a 2");
    assert_eq!(host.run(&read_and_write), "1\nOK\n");

    host.run(guide.block("return"));
    restart_pod(host, &etcd);
    host.run("until curl --fail http://127.0.0.1:2381/readyz; do sleep 1; done");
    assert!(!host.run("curl --fail http://127.0.0.1:2381/metrics").contains("\npintle_"));
    assert_eq!(host.run(&read_and_write), "2\nOK\n");
    for tested in ["identity", "external-check", "external", "tag", "untag"] {
        guide.block(tested);
    }
    guide.assert_complete();
}

#[test]
#[ignore = "needs the programs of the guide"]
fn pintle_passes_the_checks_for_an_external_etcd() {
    let network = Network::new("guide-external", 3);
    let host = &network.hosts[0];
    let guide = Guide::read("kubeadm.md");
    start_members(host, "");
    host.run(guide.block("identity"));
    host.run("mkdir -p /etc/kubernetes/pki/etcd");
    let copied_files = [("ca.crt", "etcd/ca.crt")].into_iter();
    let copied_files = copied_files.chain([
        ("client.crt", "apiserver-etcd-client.crt"),
        ("client.key", "apiserver-etcd-client.key"),
    ]);
    for (from, to) in copied_files {
        host.run(&format!("cp prod/clients/apiserver/{from} /etc/kubernetes/pki/{to}"));
    }
    let versions = host.run(guide.block("external-check"));
    assert_eq!(versions.matches(r#""etcdserver":"3.7.1""#).count(), 3, "{versions}");
    let script = "cd prod/clients/apiserver
        own() { etcdctl --cert client.crt --key client.key $@; }
        own put /registry/a 1
        own compaction 2
        etcdctl user delete apiserver
        ! own get /registry/a";
    host.run(script);
}

#[test]
#[ignore = "needs kubeadm"]
fn kubeadm_accepts_the_configuration_for_an_external_etcd() {
    let kubeadm = pintle_e2e::kubernetes_binary("kubeadm");
    let (guide, temp_dir) = (Guide::read("kubeadm.md"), TempDir::new("guide-validate"));
    let file = temp_dir.path().join("kubeadm.yaml");
    std::fs::write(&file, guide.block("external")).unwrap();
    let mut validate = Command::new(kubeadm);
    validate.args(["config", "validate", "--config"]).arg(&file);
    let output = pintle_e2e::run(&mut validate, "", temp_dir.path()).unwrap();
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
}
