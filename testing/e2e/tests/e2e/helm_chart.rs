//! Renders the Helm chart, and starts members with the arguments of its pods.
//!
//! The tests need `helm` from the `PATH` or from `PINTLE_HELM`. They control the order in which
//! pods start and stop. The ordinary life of a release is tested in `testing/e2e/kubelet`.

mod chart;
mod kubernetes_api;
mod pods;
mod values;

use chart::Chart;
use pods::{LEARNER, Pods};
use serde_json::Value;

/// Passwords are hashed quickly, elections are short, and the cluster accepts a new member even if
/// the others have not been connected for 5 seconds.
const QUICK: &str = "--set=configuration=bcrypt-cost: 4\nstrict-reconfig-check: false\n\
                     heartbeat-interval: 50\nelection-timeout: 500";

/// Arguments that turn on TLS; authentication is on by default.
const SECURE: [&str; 3] = [
    "--set=auth.client.secureTransport=true,auth.client.enableAuthentication=true",
    "--set=auth.peer.secureTransport=true",
    QUICK,
];

#[test]
#[ignore = "needs Helm"]
fn helm_finds_no_mistakes_in_the_chart() {
    let chart = Chart::find("helm-lint");
    let peer_tls = "--set=auth.peer.secureTransport=true";
    let output = chart.helm(&["lint", "--strict", "--quiet", peer_tls, &chart.path()]);
    assert_eq!(output.code, 0, "{output:?}");
    let all =
        chart.helm(&["lint", "--strict", "--values", &chart.values("all.yaml"), &chart.path()]);
    assert_eq!(all.code, 0, "{all:?}");
}

#[test]
#[ignore = "needs Helm"]
fn three_members_with_authentication_are_the_default() {
    let chart = Chart::find("helm-default");
    let objects = chart.render(&[]);
    let kinds: Vec<_> = objects.iter().map(|object| object["kind"].as_str().unwrap()).collect();
    for kind in ["StatefulSet", "PodDisruptionBudget", "NetworkPolicy", "Secret", "ServiceAccount"]
    {
        assert!(kinds.contains(&kind), "no {kind} in {kinds:?}");
    }
    let pods = find(&objects, "StatefulSet", "etcd");
    assert_eq!(pods["spec"]["replicas"], 3);
    let container = &pods["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["image"], concat!("pintle:", env!("CARGO_PKG_VERSION"), "-shell"));
    assert_eq!(container["securityContext"]["runAsNonRoot"], true);
    assert_eq!(find(&objects, "PodDisruptionBudget", "etcd")["spec"]["minAvailable"], 2);
    let notes = chart.notes(&[]);
    assert!(!notes.contains("no effect"), "values.txt lacks values of values.yaml:\n{notes}");
}

/// A values file for Bitnami's chart works as it is. What it sets in vain is listed.
#[test]
#[ignore = "needs Helm"]
fn values_for_bitnamis_chart_are_accepted() {
    let chart = Chart::find("helm-bitnami");
    let file = format!("--values={}", chart.values("bitnami.yaml"));
    let objects = chart.render(&[&file]);
    let pods = find(&objects, "StatefulSet", "etcd");
    assert_eq!(pods["spec"]["replicas"], 5);
    let container = &pods["spec"]["template"]["spec"]["containers"][0];
    let image = container["image"].as_str().unwrap();
    assert!(image.starts_with("registry.example.com/pintle:"), "{image}");
    let variable = |name: &str| {
        let all = container["env"].as_array().unwrap().iter();
        all.filter(|one| one["name"] == name).map(|one| one["value"].clone()).next_back()
    };
    assert_eq!(variable("ETCD_QUOTA_BACKEND_BYTES"), Some(Value::from("4294967296")));
    assert_eq!(variable("ETCD_SNAPSHOT_COUNT"), Some(Value::from("20000")));
    let certificate = "/opt/bitnami/etcd/certs/client/tls.crt";
    assert_eq!(variable("ETCD_CERT_FILE"), Some(Value::from(certificate)));

    let notes = chart.notes(&[&file]);
    let (_, unused) = notes.split_once("no effect:\n").expect("some values have no effect");
    let unused: Vec<_> = unused.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let expected = [
        "image.repository",
        "image.tag",
        "image.digest",
        "auth.rbac.allowNoneAuthentication",
        "maxProcs",
        "removeMemberOnContainerTermination",
        "replicas",
        "service.ports.peer",
    ];
    assert_eq!(unused, expected);
    let manual =
        std::fs::read_to_string(pintle_e2e::workspace_root().join("docs/install/helm.md")).unwrap();
    for name in &expected[3..] {
        assert!(*name == "replicas" || manual.contains(&format!("`{name}`")), "{name}");
    }
}

#[test]
#[ignore = "needs Helm"]
fn alerts_select_the_pods_of_the_release_and_link_to_the_manual() {
    let chart = Chart::find("helm-monitoring");
    let objects = chart.render(&[
        "--set=metrics.enabled=true,metrics.prometheusRule.enabled=true",
        "--set=metrics.dashboard.enabled=true",
        "--set=metrics.prometheusRule.manualUrl=https://example.com/docs/",
    ]);
    let rules = &find(&objects, "PrometheusRule", "etcd")["spec"]["groups"][0]["rules"];
    assert!(rules.as_array().unwrap().len() > 20);
    for rule in rules.as_array().unwrap() {
        let query = rule["expr"].as_str().unwrap();
        assert_eq!(query.matches("pod=~\"etcd-[0-9]+\"").count(), query.matches('{').count());
        let link = rule["annotations"]["runbook_url"].as_str().unwrap();
        assert!(link.starts_with("https://example.com/docs/operate/"), "{link}");
    }
    let map = find(&objects, "ConfigMap", "etcd-dashboard");
    assert_eq!(map["metadata"]["labels"]["grafana_dashboard"], "1");
    let dashboard: Value =
        serde_json::from_str(map["data"]["pintle.json"].as_str().unwrap()).unwrap();
    assert_eq!(dashboard["title"], "pintle");

    // These alerts could not be avoided: two members cannot rejoin, and port 9090 is closed.
    let objects = chart.render(&[
        "--set=metrics.enabled=true,metrics.prometheusRule.enabled=true,replicaCount=2",
        "--set=metrics.podMonitor.scheme=https,auth.client.secureTransport=true",
    ]);
    let rules = find(&objects, "PrometheusRule", "etcd").to_string();
    assert!(rules.contains("EtcdAllMembersDown") && !rules.contains("EtcdCannotRejoin"));
    assert!(!find(&objects, "StatefulSet", "etcd").to_string().contains("prometheus.io/scrape"));
}

#[test]
#[ignore = "needs Helm"]
fn the_values_for_argo_cd_let_pods_restore_their_backup_and_cause_no_difference() {
    let chart = Chart::find("helm-argo");
    for (values, state) in [
        ("replicaCount=3", "existing"),
        ("backup.initialUrl=s3://b", "new"),
        // Without the chart's script, nothing would restore the backup.
        ("backup.initialUrl=s3://b,command={etcd}", "existing"),
    ] {
        let objects = chart.render(&["--set=initialClusterState=existing", "--set", values]);
        let settings =
            find(&objects, "ConfigMap", "etcd-scripts")["data"]["cluster.env"].to_string();
        assert!(settings.contains(&format!("CLUSTER_STATE='{state}'")), "{values}: {settings}");
        // Kubernetes adds these fields.
        let claim = &find(&objects, "StatefulSet", "etcd")["spec"]["volumeClaimTemplates"][0];
        assert_eq!([&claim["apiVersion"], &claim["kind"]], ["v1", "PersistentVolumeClaim"]);
    }
}

#[test]
#[ignore = "needs Helm"]
fn contradictory_values_are_named() {
    let chart = Chart::find("helm-contradictions");
    let cases = [
        ("auth.client.existingSecret=a", "auth.client.secureTransport is not true"),
        ("auth.rbac.rootPassword=a,auth.rbac.existingSecret=b", "auth.rbac.existingSecret: choose"),
        ("auth.rbac.rootPassword=a,auth.rbac.create=false", "auth.rbac.create is false"),
        ("pdb.minAvailable=2,pdb.maxUnavailable=1", "pdb.minAvailable and pdb.maxUnavailable"),
        ("containerPorts.peer=2379", "containerPorts"),
        ("podManagementPolicy=OrderedReady", "podManagementPolicy is OrderedReady"),
        ("startFromSnapshot.enabled=true,backup.initialUrl=s3://b", "set only one"),
        ("startFromSnapshot.enabled=true", "requires startFromSnapshot.snapshotFilename"),
        ("metrics.podMonitor.enabled=true", "metrics.podMonitor.enabled requires metrics.enabled"),
        ("configuration=name: m0", "configuration: the chart sets name itself"),
        ("configuration=nothing", "configuration is not a YAML map"),
        // These are found by the schema.
        ("replicaCount=three", "replicaCount"),
        ("replicaCount=null", "replicaCount"),
        ("auth.token.type=jwtt", "auth/token/type"),
        ("auth.rbac.rootPassword=a ", "rootPassword"),
    ];
    for (values, message) in cases {
        let output = chart.template(&["--set", values]);
        assert_ne!(output.code, 0, "{values} is accepted");
        let found =
            output.stderr.contains(message) || output.stderr.contains(&message.replace('/', "."));
        assert!(found, "{values}: {message:?} is missing in\n{}", output.stderr);
    }
    let both =
        "auth.peer.useAutoTLS=true,auth.peer.existingSecret=a,auth.peer.secureTransport=true";
    let output =
        chart.template(&["--set", both, "--set", "pdb.minAvailable=2,pdb.maxUnavailable=1"]);
    assert!(output.stderr.contains("auth.peer.useAutoTLS: choose one"), "{}", output.stderr);
    assert!(output.stderr.contains("pdb.minAvailable"), "all are listed: {}", output.stderr);
}

/// Pods are started in the order in which Kubernetes would start them, with the same commands.
#[test]
#[ignore = "needs Helm"]
fn pods_with_client_certificates_join_and_a_removed_one_stays_out_until_it_is_replaced() {
    let mut pods = Pods::install("helm-pods", &SECURE);
    for at in 0..3 {
        pods.start(at);
    }
    pods.wait_for_members(3);
    // The cluster has never served clients without a password.
    let get = ["sh", "-c", "set -a; . \"$0\"; etcdctl get color", "/scripts/cluster.env"];
    let refused = pods.exec(0, &get);
    assert!(refused.stderr.contains("permission denied"), "{refused:?}");
    assert_eq!(pods.ctl(&["put", "color", "blue"]).code, 0);

    // Scale up, with all secrets as before.
    pods.upgrade(&[&SECURE[..], &["--set=replicaCount=4,initialClusterState=existing"]].concat());
    pods.start(3);
    pods.wait_for_members(4);

    // Scale down: first the hook, then Kubernetes deletes the pod, which stays out until then.
    pods.upgrade(&[&SECURE[..], &["--set=replicaCount=3"]].concat());
    let output = pods.run_hook();
    assert_eq!(output.code, 0, "{output:?}");
    pods.wait_for_log(3, "this member stays out");
    // So does its next container.
    pods.restart_container(3);
    pods.wait_for_log(3, "this member stays out");
    pods.delete_pod(3);
    pods.wait_for_members(3);

    // Scale up again, with the old volume.
    pods.start(3);
    pods.wait_for_members(4);
}

/// Only `helm template` and the hook, as with Argo CD, or as in a rollback.
#[test]
#[ignore = "needs Helm"]
fn a_release_is_scaled_through_zero_and_a_removed_member_returns_after_silence() {
    // The members do not know the CA of each other's client URLs.
    let tls = "auth.client.secureTransport=true,auth.client.existingSecret=own,\
               auth.client.certFilename=tls.crt,auth.client.certKeyFilename=tls.key";
    let values = |count| format!("--set=replicaCount={count},auth.rbac.create=false,{tls}");
    let mut pods = Pods::install("helm-zero", &[&values(2), QUICK]);
    pods.add_certificate("own");
    assert_eq!(pods.run_hook().code, 0, "the hook also runs before the first installation");
    (0..2).for_each(|at| pods.start(at));
    pods.wait_for_members(2);
    assert_eq!(pods.ctl(&["put", "color", "blue"]).code, 0);

    // Without a majority, nobody can be removed.
    pods.upgrade(&[&values(0), QUICK]);
    pods.delete_pod(1);
    let refused = pods.run_hook();
    assert!(refused.stderr.contains("cannot be removed"), "{refused:?}");
    // Nor does the job take pods that are down for pods that do not exist.
    pods.delete_pod(0);
    let refused = pods.run_hook();
    assert!(refused.stderr.contains("cannot be removed"), "{refused:?}");
    pods.upgrade(&[&values(2), QUICK]);
    (0..2).for_each(|at| pods.start(at));
    pods.wait_for_members(2);

    pods.upgrade(&[&values(0), QUICK]);
    let output = pods.run_hook();
    assert_eq!(output.code, 0, "{output:?}");
    (0..2).for_each(|at| pods.delete_pod(at));

    // The second pod starts first, and cannot learn from the other that its member was removed.
    pods.upgrade(&[&values(2), QUICK]);
    pods.start(1);
    pods.wait_for_log(1, "now serving peer");
    pods.start(0);
    pods.wait_for_members(2);
    assert_eq!(pods.ctl(&["get", "color", "--print-value-only"]).stdout, "blue\n");
    let own_files = std::fs::read_dir(pods.volume("data-etcd-1").join("data/member/pintle"));
    assert!(own_files.unwrap().any(|file| file.unwrap().path().join("snap/db").exists()));
}

#[test]
#[ignore = "needs Helm"]
fn pods_without_volumes_form_a_cluster_after_an_upgrade_and_are_ready_only_with_a_password() {
    // Bitnami's image also takes the password from this variable.
    let password = "--set=auth.rbac.create=false,\
                    extraEnvVars[0].name=ETCD_ROOT_PASSWORD,extraEnvVars[0].value=secret";
    let values = ["--set=replicaCount=2,persistence.enabled=false", password, QUICK];
    let mut pods = Pods::install("helm-ephemeral", &values);
    pods.upgrade(&values);
    (0..2).for_each(|at| pods.start(at));
    for at in 0..2 {
        pods.wait_for(at, &["sh", "/scripts/pod.sh", "ctl", "member", "list"], |it| it.code == 0);
        pods.wait_for_readiness(at, true);
        // The server that enables authentication serves its own pod only, and logs only warnings.
        assert!(pods.log(at).contains("authentication is enabled"), "{}", pods.log(at));
    }
}

/// After an installation with a wrong image, Kubernetes replaces the pods from the highest one
/// down, each when the previous one is ready.
#[test]
#[ignore = "needs Helm"]
fn an_upgrade_replaces_all_pods_that_never_ran() {
    let mut pods = Pods::install("helm-never-ran", &[QUICK]);
    pods.upgrade(&[QUICK]);
    pods.start(2);
    pods.wait_for_readiness(2, true);
    // A pod that does not answer may belong to a cluster that serves clients.
    let silent = pods.silence(0);
    pods.wait_for_readiness(2, false);
    drop(silent);
    for at in [2, 1] {
        pods.wait_for_readiness(at, true);
        pods.start(at - 1);
    }
    pods.wait_for_members(3);
    (0..3).for_each(|at| pods.wait_for_readiness(at, true));
}

#[test]
#[ignore = "needs Helm"]
fn pods_that_lost_their_volumes_form_no_second_cluster() {
    const OPEN: &str = "--set=auth.rbac.create=false";
    let mut pods = Pods::install("helm-lost", &[OPEN, QUICK]);
    (0..3).for_each(|at| pods.start(at));
    pods.wait_for_members(3);
    assert_eq!(pods.ctl(&["put", "color", "blue"]).code, 0);

    (0..3).for_each(|at| pods.delete_pod(at));
    for at in 1..3 {
        pods.delete_volume(at);
        pods.start(at);
    }
    (1..3).for_each(|at| pods.wait_for_log(at, "no answer from etcd-0"));

    // A waiting pod starts again with changed settings.
    pods.start(0);
    pods.upgrade(&[OPEN, "--set=initialClusterState=existing", QUICK]);
    pods.exec(1, &["true"]);
    pods.wait_for_end(1);
    pods.start(1);
    pods.wait_for_log(1, "waiting to join the cluster");
    for at in 1..3 {
        assert!(!pods.volume(&format!("data-etcd-{at}")).join("data/member/wal").exists());
    }

    // After `kubectl scale`, the first pod is not the sole member that its values say.
    pods.delete_pod(0);
    pods.delete_volume(0);
    pods.upgrade(&[OPEN, "--set=replicaCount=1"]);
    pods.start(0);
    pods.wait_for_log(0, "a second pod runs");
}

#[test]
#[ignore = "needs Helm"]
fn clients_need_a_certificate_if_a_ca_is_named() {
    let chart = Chart::find("helm-client-ca");
    let tls = "--set=auth.client.secureTransport=true,auth.client.existingSecret=tls";
    for ca in ["", "ca.crt"] {
        let text = chart.template(&[tls, &format!("--set=auth.client.caFilename={ca}")]).stdout;
        for variable in ["ETCD_TRUSTED_CA_FILE", "ETCDCTL_CERT", "ETCDCTL_KEY"] {
            assert_eq!(text.contains(variable), !ca.is_empty(), "{variable} with {ca:?}");
        }
        // This would make the common name of a certificate a user.
        assert!(!text.contains("ETCD_CLIENT_CERT_AUTH"));
    }
}

#[test]
#[ignore = "needs Helm"]
fn snapshots_are_saved_deleted_and_restored() {
    const VALUES: &str = "--set=replicaCount=1,auth.rbac.create=false,\
                          disasterRecovery.enabled=true,\
                          disasterRecovery.cronjob.snapshotHistoryLimit=2";
    let mut pods = Pods::install("helm-snapshots", &[VALUES]);
    pods.start(0);
    pods.wait_for_members(1);
    assert_eq!(pods.ctl(&["put", "color", "blue"]).code, 0);
    let dir = pods.volume("etcd-snapshotter");
    for old in ["db-2020-01-01_00-00-00", "db-2020-01-02_00-00-00", "db-2020-01-03_00-00-00.part"] {
        std::fs::write(dir.join(old), "").unwrap();
    }
    let output = pods.run_job("etcd-snapshotter");
    assert_eq!(output.code, 0, "{output:?}");
    let files = std::fs::read_dir(&dir).unwrap().map(|file| file.unwrap().file_name());
    let mut names: Vec<_> = files.map(|name| name.into_string().unwrap()).collect();
    names.sort();
    assert!(names.len() == 2 && names[0] == "db-2020-01-02_00-00-00", "{names:?}");

    // The member comes back empty. Its snapshots do not push the good ones out.
    pods.delete_pod(0);
    pods.delete_volume(0);
    pods.start(0);
    pods.wait_for_members(1);
    // Its revision catches up.
    assert_eq!(pods.ctl(&["put", "color", "red"]).code, 0);
    for _ in 0..3 {
        assert_eq!(pods.run_job("etcd-snapshotter").code, 0);
    }
    let files = std::fs::read_dir(&dir).unwrap().map(|file| file.unwrap().file_name());
    let snapshots = files.filter(|name| name.to_string_lossy().starts_with("db-"));
    assert_eq!(snapshots.count(), 4, "two old ones and two new ones");

    pods.delete_pod(0);
    pods.delete_volume(0);
    let restore = "startFromSnapshot.enabled=true,startFromSnapshot.snapshotFilename";
    // The server creates its certificates in the data directory, before the restore.
    let auto_tls = "--set=auth.peer.secureTransport=true,auth.peer.useAutoTLS=true";
    pods.upgrade(&[VALUES, auto_tls, &format!("--set={restore}={}", names[1])]);
    pods.start(0);
    pods.wait_for_members(1);
    assert_eq!(pods.ctl(&["get", "color", "--print-value-only"]).stdout, "blue\n");
}

#[test]
#[ignore = "needs Helm"]
fn a_restore_needs_the_old_password_only_if_its_data_has_one() {
    const VALUES: &str = "--set=replicaCount=1,disasterRecovery.enabled=true";
    const RESTORE: &str =
        "--set=startFromSnapshot.enabled=true,startFromSnapshot.snapshotFilename=db";
    let restore = |source: &Pods| {
        assert_eq!(source.run_job("etcd-snapshotter").code, 0);
        let files = std::fs::read_dir(source.volume("etcd-snapshotter")).unwrap();
        let mut files = files.map(Result::unwrap);
        let saved = files.find(|it| it.file_name().to_string_lossy().starts_with("db-")).unwrap();
        let mut pods = Pods::install("helm-restored", &[VALUES, RESTORE, QUICK]);
        std::fs::copy(saved.path(), pods.volume("etcd-snapshotter").join("db")).unwrap();
        pods.start(0);
        pods
    };
    let mut open = Pods::install("helm-open", &[VALUES, "--set=auth.rbac.create=false"]);
    open.start(0);
    open.wait_for_members(1);
    assert_eq!(open.ctl(&["put", "color", "blue"]).code, 0);
    let protected = restore(&open);
    protected.wait_for_readiness(0, true);
    assert_eq!(protected.ctl(&["get", "color", "--print-value-only"]).stdout, "blue\n");
    let mut rejecting = restore(&protected);
    rejecting.wait_for_log(0, "rejects the generated one");
    rejecting.wait_for_end(0);
}

#[test]
#[ignore = "needs Helm"]
fn a_new_snapshot_stays_although_other_names_sort_after_it() {
    const VALUES: &str = "--set=replicaCount=1,auth.rbac.create=false,\
                          disasterRecovery.enabled=true,\
                          disasterRecovery.cronjob.snapshotHistoryLimit=1";
    let mut pods = Pods::install("helm-rotation", &[VALUES]);
    pods.start(0);
    pods.wait_for_members(1);
    let dir = pods.volume("etcd-snapshotter");
    std::fs::write(dir.join("db-2999-01-01_00-00-00"), "").unwrap();
    assert_eq!(pods.run_job("etcd-snapshotter").code, 0);
    let sizes = std::fs::read_dir(&dir).unwrap().map(|it| it.unwrap().metadata().unwrap().len());
    assert_eq!(Vec::from_iter(sizes.map(|size| size > 0)), [true]);
}

#[test]
#[ignore = "needs Helm"]
fn the_password_of_root_is_taken_whole_or_refused() {
    let mut pods = Pods::install("helm-password", &["--set=replicaCount=1", QUICK]);
    pods.set_password_file("\r\n");
    pods.start(0);
    pods.wait_for_end(0);
    pods.wait_for_log(0, "the password of root in the secret is empty");
    pods.delete_pod(0);

    pods.set_password_file("my \"long\" phrase\r\n");
    let start_and_check = |pods: &mut Pods, log| {
        pods.start(0);
        pods.wait_for_log(0, log);
        // The server that enables authentication logs only warnings.
        pods.wait_for_log(0, "ready to serve client requests");
        pods.wait_for_members(1);
        assert_eq!(pods.ctl(&["--user=root:my \"long\" phrase", "user", "list"]).code, 0);
        assert_ne!(pods.ctl(&["--user=root:my", "user", "list"]).code, 0);
    };
    start_and_check(&mut pods, "authentication is enabled");

    // A cluster whose password was cut off: no pod has ever logged in.
    let cut = "echo my | sh \"$0\" ctl user passwd root --interactive=false";
    assert_eq!(pods.exec(0, &["sh", "-c", cut, "/scripts/pod.sh"]).code, 0);
    pods.delete_pod(0);
    std::fs::remove_file(pods.volume("data-etcd-0").join("data/member/auth-enabled")).unwrap();
    start_and_check(&mut pods, "changed the password of root");
}

fn find<'a>(objects: &'a [Value], kind: &str, name: &str) -> &'a Value {
    let found = objects.iter().find(|it| it["kind"] == kind && it["metadata"]["name"] == name);
    found.unwrap_or_else(|| panic!("there is no {kind} {name}"))
}

#[test]
#[ignore = "needs Helm"]
fn a_learner_joins_restarts_without_the_voters_and_is_removed_with_its_pod() {
    let without = [&SECURE[..], &["--set=replicaCount=1"]].concat();
    let mut pods =
        Pods::install("helm-learner", &[&without[..], &["--set=learners.enabled=true"]].concat());
    pods.start(LEARNER);
    pods.start(0);
    pods.wait_for_readiness(LEARNER, true);
    let listed = pods.ctl(&["member", "list"]).stdout;
    assert!(
        listed.lines().any(|it| it.contains("etcd-learner-0") && it.ends_with("true")),
        "{listed}"
    );
    pods.delete_pod(0);
    pods.wait_for_log(LEARNER, "hears from no leader");
    pods.delete_pod(LEARNER);
    pods.start(LEARNER);
    pods.wait_for_readiness(LEARNER, true);
    pods.start(0);
    pods.wait_for_readiness(0, true);
    pods.upgrade(&without);
    assert_eq!(pods.run_hook().code, 0);
    pods.wait_for_members(1);
}

#[test]
#[ignore = "needs Helm"]
fn quotas_reach_a_running_pod_and_wrong_ones_do_not() {
    let rule = |keys| format!("--set=replicaCount=1,quotas[0].prefix=*/,quotas[0].keys={keys}");
    let mut pods = Pods::install("helm-quotas", &[QUICK, &rule("0")]);
    pods.start(0);
    pods.wait_for_readiness(0, true);
    let put = ["/bin/sh", "/scripts/pod.sh", "ctl", "put", "a/b", "c"];
    pods.wait_for(0, &put, |output| output.stderr.contains("quota of prefix"));
    pods.upgrade(&[QUICK, &rule("5000000")]);
    pods.wait_for(0, &put, |output| output.code == 0);
    assert_ne!(Chart::find("helm-wrong-quota").template(&[&rule("many")]).code, 0);
}

#[test]
#[ignore = "needs Helm"]
fn a_pod_without_a_quorum_gives_no_snapshot_and_can_be_forced() {
    const VALUES: &str =
        "--set=replicaCount=2,auth.rbac.create=false,disasterRecovery.enabled=true";
    let mut pods = Pods::install("helm-survivor", &[VALUES]);
    (0..2).for_each(|pod| pods.start(pod));
    pods.wait_for_members(2);
    pods.delete_pod(1);
    let output = pods.run_job("etcd-snapshotter");
    assert!(output.code != 0 && output.stderr.contains("no member has sent"), "{output:?}");

    pods.delete_pod(0);
    let force =
        "--set-string=extraEnvVars[0].name=ETCD_FORCE_NEW_CLUSTER,extraEnvVars[0].value=true";
    pods.upgrade(&[VALUES, "--set=initialClusterState=existing", force]);
    pods.start(0);
    pods.wait_for_readiness(0, true);
}

#[test]
#[ignore = "needs Helm"]
fn an_empty_sole_pod_forms_no_cluster_while_a_pod_from_kubectl_scale_calls_it() {
    let values = ["--set=replicaCount=1,auth.rbac.create=false", QUICK];
    let mut pods = Pods::install("helm-called", &values);
    for (pod, count) in [(0, 1), (2, 2)] {
        pods.start(pod);
        pods.wait_for_members(count);
    }
    pods.delete_pod(0);
    pods.delete_volume(0);
    pods.start(0);
    pods.wait_for_log(0, "so a cluster exists");
}
