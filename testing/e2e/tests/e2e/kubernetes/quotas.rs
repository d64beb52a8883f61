//! A client of kube-apiserver creates objects without an end.

use pintle_e2e::{Cluster, Server};
use serde_json::{Value, json};

use super::{KubeApiserver, Programs, flags, issue_certificates};
use crate::prefixes::quota_flag;

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";

fn send(apiserver: &KubeApiserver, method: &str, path: &str, body: &Value) -> Value {
    let kind = if method == "PATCH" { "merge-patch+json" } else { "json" };
    let header = format!("Content-Type: application/{kind}");
    let reply = apiserver.request(path, &["-X", method, "-H", &header, "-d", &body.to_string()]);
    serde_json::from_slice(&reply).unwrap()
}

fn create(apiserver: &KubeApiserver, number: usize) -> Value {
    let metadata = json!({ "name": format!("c{number}"), "finalizers": ["example.com/hold"] });
    let body = json!({ "metadata": metadata, "data": { "a": "x".repeat(100_000) } });
    send(apiserver, "POST", CONFIG_MAPS, &body)
}

/// Creates config maps until one is refused, and passes the error to `check`.
fn fill(server: &Server, rules: Option<&str>, check: impl Fn(&KubeApiserver, &str)) {
    let (folder, authority) = issue_certificates();
    let mut flags = flags(&authority);
    flags.push("--quota-backend-bytes=6000000".to_owned());
    flags.extend(rules.map(|rules| quota_flag(&folder, rules)));
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    let cluster = Cluster::start("kubernetes", &[server], &flags).unwrap();
    let apiserver = Programs::find().start_apiserver(&cluster, &[0], &authority);
    apiserver.wait_until_ready();
    apiserver.create_config_map("first");
    let mut replies = (0..200).map(|number| create(&apiserver, number));
    let refusal = replies.find(|reply| reply["kind"] != "ConfigMap").unwrap();
    check(&apiserver, refusal["message"].as_str().unwrap());
}

#[test]
#[ignore = "needs kube-apiserver"]
fn endless_objects_fill_only_their_prefix_but_make_etcd_read_only() {
    let named = json!({ "metadata": { "name": "default" } });
    fill(&Server::pintle(), Some("- { prefix: /registry/*/, bytes: 1MB }"), |apiserver, error| {
        assert!(error.contains("quota of prefix \"/registry/configmaps/\" exceeded"), "{error}");
        assert_eq!(send(apiserver, "POST", LEASES, &named)["kind"], "Lease");
        send(apiserver, "POST", "/api/v1/namespaces/default/serviceaccounts", &named);
        let spec = json!({ "containers": [{ "name": "a", "image": "a" }] });
        let pod = json!({ "metadata": { "name": "a" }, "spec": spec });
        assert_eq!(send(apiserver, "POST", "/api/v1/namespaces/default/pods", &pod)["kind"], "Pod");
        let first = format!("{CONFIG_MAPS}/c0");
        assert!(
            send(apiserver, "DELETE", &first, &json!({}))["metadata"]["deletionTimestamp"]
                .is_string()
        );
        send(apiserver, "PATCH", &first, &json!({ "metadata": { "finalizers": null } }));
        assert_eq!(create(apiserver, 999)["kind"], "ConfigMap");
    });
    fill(&Server::etcd(), None, |apiserver, error| {
        assert!(error.contains("database space exceeded"), "{error}");
        assert_eq!(send(apiserver, "POST", LEASES, &named)["message"], error);
    });
}
