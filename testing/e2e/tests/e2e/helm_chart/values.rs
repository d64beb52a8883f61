//! Values of Bitnami's chart keep their meaning, or are refused. All with `helm template` alone.

use std::process::Command;

use serde_json::{Value, json};

use super::chart::Chart;
use super::find;

fn container(objects: &[Value]) -> &Value {
    &find(objects, "StatefulSet", "etcd")["spec"]["template"]["spec"]["containers"][0]
}

/// Returns all values that the members have for a variable.
fn variable<'a>(objects: &'a [Value], name: &str) -> Vec<&'a str> {
    let all = container(objects)["env"].as_array().unwrap().iter();
    all.filter(|it| it["name"] == name).map(|it| it["value"].as_str().unwrap_or("")).collect()
}

fn selects(selector: &Value, labels: &Value) -> bool {
    selector.as_object().unwrap().iter().all(|(name, value)| labels[name] == *value)
}

#[test]
#[ignore = "needs Helm"]
fn values_that_would_lose_their_meaning_are_refused() {
    let chart = Chart::find("helm-meaning");
    let cases = [
        ("auth.rbac.create=false,auth.rbac.enabled=true", "auth.rbac.enabled is true"),
        ("auth.rbac.allowNoneAuthentication=false", "everybody could read and write"),
        ("existingConfigmap=etcd", "existingConfigmap is not read"),
        ("configFileConfigMap=etcd", "configFileConfigMap is not read"),
        ("envVarsConfigMap=etcd", "its successor extraEnvVarsCM"),
        ("statefulset.replicaCount=5", "its successor replicaCount"),
        ("securityContext.runAsUser=2000", "its successor containerSecurityContext.runAsUser"),
        ("service.port=4001", "its successor service.ports.client"),
        ("learners.enabled=true,extraEnvVars[0].name=ETCD_MAX_CLUSTER_VERSION", "3.6 or more"),
        ("extraEnvVars[0].value=3.5", "allow only one learner"),
        ("args={etcd}", "args starts with etcd"),
        ("image.repository=mirror/etcd,image.tag=3.5.21", "is a version of etcd"),
        (r"podLabels.app\.kubernetes\.io/name=store", "the services would select etcd"),
        ("replicaCount=0,persistentVolumeClaimRetentionPolicy.enabled=true", "replicaCount is 0"),
        ("persistentVolumeClaimRetentionPolicy.whenScaled=Delete", "all data would be deleted"),
    ];
    let output = chart.template(&["--set", &cases.map(|(values, _)| values).join(",")]);
    for (values, message) in cases {
        assert!(output.stderr.contains(message), "{values}:\n{}", output.stderr);
    }
    let output = chart.template(&["--set=auth.rbac.enabled=false"]);
    assert!(output.stderr.contains("auth.rbac.enabled is false"), "{}", output.stderr);
}

#[test]
#[ignore = "needs Helm"]
fn values_keep_their_meaning() {
    let chart = Chart::find("helm-kept");
    let objects = chart.render(&[
        "--set=image.tag=3.5.21-debian-12-r5,auth.rbac.create=false,auth.rbac.enabled=false",
        "--set=configuration=log-level: warn,auth.token.privateKey.existingSecret=key",
        "--set=extraEnvVars[0].name=MY_POD_NAME,extraEnvVars[0].value=pod,command={etcd}",
        "--set=defrag.enabled=true,defrag.cronjob.containerSecurityContext.runAsUser=2000",
    ]);
    let image = concat!("pintle:", env!("CARGO_PKG_VERSION"), "-shell");
    assert_eq!(container(&objects)["image"], image);
    assert_eq!(variable(&objects, "ETCD_LOG_LEVEL"), ["warn"]);
    assert_eq!(variable(&objects, "MY_POD_NAME"), ["pod"]);
    assert_eq!(container(&objects)["env"][0]["name"], "MY_POD_NAME", "others refer to it");
    assert!(variable(&objects, "ETCD_AUTH_TOKEN")[0].starts_with("jwt,"));
    // With another command, the pods still form one cluster.
    assert_eq!(variable(&objects, "ETCD_INITIAL_CLUSTER")[0].matches("=http").count(), 3);
    let job = &find(&objects, "CronJob", "etcd-defrag")["spec"]["jobTemplate"]["spec"];
    assert_eq!(job["template"]["spec"]["containers"][0]["securityContext"]["runAsUser"], 2000);
}

#[test]
#[ignore = "needs Helm"]
fn backups_get_their_targets_credentials_and_key() {
    let objects = Chart::find("helm-backup").render(&[
        "--set=backup.urls={s3://b/etcd?region=eu&credentials=instance,file:///mnt}",
        "--set=backup.credentialsSecret=s3,backup.keySecret=key",
    ]);
    let urls = "s3://b/etcd?region=eu&credentials=instance,file:///mnt";
    assert_eq!(variable(&objects, "ETCD_BACKUP_URL"), [urls]);
    assert_eq!(container(&objects)["envFrom"], json!([{ "secretRef": { "name": "s3" } }]));
    let named = |list: &Value| {
        list.as_array().unwrap().iter().find(|it| it["name"] == "backup-key").unwrap().clone()
    };
    let pod = &find(&objects, "StatefulSet", "etcd")["spec"]["template"]["spec"];
    assert_eq!(named(&pod["volumes"])["secret"]["secretName"], "key");
    let mount = named(&container(&objects)["volumeMounts"]);
    let file = format!("{}/backup.key", mount["mountPath"].as_str().unwrap());
    assert_eq!(variable(&objects, "ETCD_BACKUP_KEY_FILE"), [file]);
}

#[test]
#[ignore = "needs Helm"]
fn the_port_without_tls_is_opened_only_on_request() {
    let chart = Chart::find("helm-metrics");
    let is_open = |objects: &[Value], kind| {
        find(objects, kind, "etcd")["spec"].to_string().contains(r#""port":9090"#)
    };
    let open_in = |objects: &[Value]| ["NetworkPolicy", "Service"].map(|it| is_open(objects, it));
    assert_eq!(open_in(&chart.render(&[])), [false, false]);
    let outside = "--set=metrics.enabled=true,service.type=LoadBalancer";
    assert_eq!(open_in(&chart.render(&[outside])), [true, false]);
    let separate = "--set=metrics.useSeparateEndpoint=true";
    assert_eq!(open_in(&chart.render(&[outside, separate])), [true, true]);

    let tls = "--set=auth.client.secureTransport=true,metrics.podMonitor.enabled=true,\
               metrics.podMonitor.scheme=https,metrics.podMonitor.tlsConfig.serverName=etcd";
    let objects = chart.render(&[outside, tls]);
    assert_eq!(open_in(&objects), [false, false]);
    let endpoint = &find(&objects, "PodMonitor", "etcd")["spec"]["podMetricsEndpoints"][0];
    assert_eq!([&endpoint["port"], &endpoint["tlsConfig"]["serverName"]], ["client", "etcd"]);

    let objects = chart.render(&[outside, tls, "--set=networkPolicy.allowExternal=false"]);
    let rules = find(&objects, "NetworkPolicy", "etcd")["spec"]["ingress"].as_array().unwrap();
    assert!(rules.iter().all(|rule| rule["from"].is_array()), "{rules:?}");
}

#[test]
#[ignore = "needs Helm"]
fn values_that_weaken_authentication_get_a_warning() {
    let chart = Chart::find("helm-warnings");
    assert!(!chart.notes(&["--set=auth.client.secureTransport=true"]).contains("WARNING"));
    let own = "--set=auth.client.secureTransport=true,auth.client.existingSecret=own";
    assert!(chart.notes(&[own]).contains("WARNING: without auth.client.caFilename"));
    assert!(chart.notes(&["--set=command[0]=etcd"]).contains("WARNING: `command`"));
    for value in ["secureTransport=false", "useAutoTLS=true", "existingSecret=own"] {
        let notes = chart.notes(&[&format!("--set=auth.peer.{value}")]);
        assert!(notes.contains("WARNING: the members do not check each other"), "{value}: {notes}");
    }
}

#[test]
#[ignore = "needs Helm"]
fn a_rendering_without_kubernetes_asks_for_the_peer_scheme() {
    let chart = Chart::find("helm-peer-scheme");
    for values in ["--set=auth.rbac.create=true", "--set=auth.rbac.create=false"] {
        let refused = chart.helm(&["template", "etcd", &chart.path(), values]);
        assert!(refused.stderr.contains("set auth.peer.secureTransport=true"), "{refused:?}");
    }
}

#[test]
#[ignore = "needs Helm"]
fn generated_peer_certificates_outlast_the_cluster() {
    let chart = Chart::find("helm-peer-lifetime");
    let objects = chart.render(&[]);
    let ninety_years = (90 * 365 * 86_400_u64).to_string();
    for name in ["ca.crt", "tls.crt"] {
        let text = find(&objects, "Secret", "etcd-peer-tls")["data"][name].as_str().unwrap();
        let mut openssl = Command::new(pintle_e2e::in_path("openssl"));
        openssl.args(["x509", "-noout", "-checkend", &ninety_years]);
        let output = pintle_e2e::run(&mut openssl, text, chart.dir()).unwrap();
        assert_eq!(output.code, 0, "{name}: {output:?}");
    }
}

#[test]
#[ignore = "needs Helm"]
fn a_rendering_without_kubernetes_harms_no_running_cluster() {
    let chart = Chart::find("helm-template");
    let objects = chart.render(&["--set=auth.peer.secureTransport=true"]);
    // Labels of the pods of Bitnami's chart 8.
    let old = json!({ "app.kubernetes.io/name": "etcd", "app.kubernetes.io/instance": "etcd" });
    let job = find(&objects, "Job", "etcd-pre-upgrade");
    let selectors = [
        &find(&objects, "Service", "etcd")["spec"]["selector"],
        &find(&objects, "Service", "etcd-headless")["spec"]["selector"],
        &find(&objects, "NetworkPolicy", "etcd")["spec"]["podSelector"]["matchLabels"],
    ];
    for selector in selectors {
        assert!(selects(selector, &old), "{selector}");
        assert!(!selects(selector, &job["spec"]["template"]["metadata"]["labels"]), "{selector}");
    }
    assert_eq!(job["metadata"]["annotations"]["helm.sh/hook"], "pre-upgrade,pre-rollback");
    // The next rendering has another password and other certificates.
    for name in ["etcd", "etcd-peer-tls"] {
        assert_eq!(find(&objects, "Secret", name)["immutable"], true, "{name}");
    }
}

#[test]
#[ignore = "needs Helm"]
fn learners_have_their_own_service_and_do_not_count_for_the_budget() {
    let objects = Chart::find("helm-learners")
        .render(&["--set=learners.enabled=true,learners.nodeSelector.site=b,nodeSelector.site=a"]);
    let spec = |kind, name| &find(&objects, kind, name)["spec"];
    let pods = ["etcd", "etcd-learner"].map(|name| &spec("StatefulSet", name)["template"]);
    assert_eq!(pods.map(|pod| &pod["spec"]["nodeSelector"]["site"]), ["a", "b"]);
    for (selector, expected) in [
        (&spec("Service", "etcd")["selector"], [true, false]),
        (&spec("Service", "etcd-learner")["selector"], [false, true]),
        (&spec("Service", "etcd-headless")["selector"], [true, true]),
        (&spec("NetworkPolicy", "etcd")["podSelector"]["matchLabels"], [true, true]),
        (&spec("PodDisruptionBudget", "etcd")["selector"]["matchLabels"], [true, false]),
    ] {
        assert_eq!(pods.map(|pod| selects(selector, &pod["metadata"]["labels"])), expected);
    }
}
