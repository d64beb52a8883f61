use pintle_env::Random;
use pintle_print::key_history::KeyVersion;
use pintle_print::undeleted_namespace::ObjectId;
use serde_json::{Value, json};

use super::*;

const ENCRYPTED: &str = "k8s:enc:aescbc:v1:key:data";

/// Returns an object whose UID is its name.
fn stored(path: &str, owners: &[&str], spec: Value) -> KeyValue {
    let reference = |uid| json!({"uid": uid, "kind": "Secret", "name": uid, "controller": true});
    let owners = Vec::from_iter(owners.iter().map(reference));
    let metadata = json!({"uid": path.rsplit('/').next(), "ownerReferences": owners});
    let mut object = json!({"apiVersion": "v1", "kind": "Any", "metadata": metadata});
    object["spec"] = spec;
    let (key, value) = (format!("/registry/{path}").into(), object.to_string().into());
    KeyValue { key, value, ..KeyValue::default() }
}

fn owned(path: &str, owners: &[&str]) -> KeyValue {
    stored(path, owners, Value::Null)
}

fn plan(pairs: Vec<KeyValue>, present: &Present) -> Plan {
    let layout = Layout::new("registry", "shop");
    let objects = pairs.into_iter().filter_map(|kv| layout.object(kv)).collect();
    Plan::new(layout.namespace_object(owned("namespaces/shop", &[])), objects, present)
}

fn names<'a>(ids: impl IntoIterator<Item = &'a ObjectId>) -> String {
    Vec::from_iter(ids.into_iter().map(|id| id.name.as_str())).join(" ")
}

fn stages(plan: &Plan) -> Vec<String> {
    plan.stages.iter().map(|stage| names(stage.iter().map(|object| &object.id))).collect()
}

/// Returns a history with a change at every tenth revision: the namespace is whole (`w`), marked
/// (`m`), encrypted (`e`) or deleted (`d`). A `-` is a change that the history lacks. Capital
/// letters stand for a namespace with another UID.
fn history(changes: &str) -> Vec<KeyVersion> {
    let (mut versions, mut kv) = (Vec::new(), KeyValue::default());
    for (change, revision) in changes.chars().zip((10..).step_by(10)) {
        let uid = change.is_uppercase().to_string();
        let metadata =
            json!({"deletionTimestamp": "mM".contains(change).then_some("2026"), "uid": uid});
        let value = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
        kv.value = if change == 'e' { ENCRYPTED.into() } else { value.to_string().into() };
        kv.create_revision = if kv.version == 0 { revision } else { kv.create_revision };
        (kv.version, kv.mod_revision) = (if change == 'd' { 0 } else { kv.version + 1 }, revision);
        let kv = (change != 'd').then(|| kv.clone());
        versions.extend((change != '-').then_some(KeyVersion { revision, kv, time: None }));
    }
    versions
}

#[test]
fn the_moment_is_just_before_the_first_mark_of_the_last_deletion_or_unknown() {
    for (changes, exists, expected) in [
        ("wwmmd", false, Some(29)),
        ("wmdwmmd", false, Some(49)),
        ("wmdww", true, Some(19)),
        ("wm", false, Some(19)),
        ("wmdW", true, Some(19)),
        ("wmdWMd", false, None),
        ("wmdw", false, None),
        ("wmdwd", false, None),
        ("wmd-md", false, None),
        ("w-md", false, None),
        ("--md", false, None),
        ("wmdeede", true, None),
        ("ww", true, None),
        ("", false, None),
    ] {
        assert_eq!(moment::find(&history(changes), exists).ok(), expected, "{changes}");
    }
}

#[test]
fn only_lasting_objects_of_the_namespace_come_back() {
    let pairs = vec![
        owned("deployments/shop/web", &["global"]),
        owned("deployments/shop-2/other", &[]),
        owned("example.com/shop/global", &[]),
        owned("clusterroles/shop", &[]),
        owned("events/shop/event", &[]),
        owned("pods/shop/bare", &[]),
        owned("pods/shop/pod", &["set"]),
        owned("configmaps/shop/of-pod", &["pod"]),
        owned("configmaps/shop/of-namespace", &["shop"]),
        owned("configmaps/shop/of-secret", &["secret"]),
        owned("replicasets/shop/set", &["web"]),
        KeyValue { value: ENCRYPTED.into(), ..owned("secrets/shop/secret", &[]) },
        owned("services/endpoints/shop/manual", &[]),
        KeyValue { key: "/registry/services/endpoints/shop/front".into(), ..owned("uid", &[]) },
        stored("services/specs/shop/front", &[], json!({"selector": {}})),
    ];
    let plan = plan(pairs, &Present::default());
    let expected = ["web bare manual front", "set", "secret", "of-secret", "shop", "of-namespace"];
    assert_eq!(stages(&plan), expected);
    assert_eq!(names(&plan.left_out), "event front pod of-pod");
    assert!(plan.failed.is_empty() && plan.warnings.is_empty());
}

#[test]
fn every_object_comes_after_its_owners_and_before_the_namespace() {
    for seed in 0..100 {
        let mut random = Random::new(seed);
        let pairs = (0..30).map(|number| {
            let owners = (0..number).filter(|_| random.next_u64().is_multiple_of(10));
            let owners = Vec::from_iter(owners.map(|owner| owner.to_string()));
            let owners = Vec::from_iter(owners.iter().map(String::as_str));
            let create_revision = (random.next_u64() % 100) as i64;
            KeyValue { create_revision, ..owned(&format!("secrets/shop/{number}"), &owners) }
        });
        let (plan, mut written) = (plan(pairs.collect(), &Present::default()), Vec::new());
        for stage in &plan.stages {
            assert!(stage.iter().flat_map(Object::owners).all(|it| written.contains(&it.uid)));
            written.extend(stage.iter().filter_map(Object::uid));
        }
        assert_eq!((written.len(), written.last()), (31, Some(&"shop")), "{seed}");
    }
}

#[test]
fn taken_names_and_addresses_and_missing_definitions_and_volumes_are_named() {
    let service = |path: &str, address: &str, port: Option<u16>| {
        let spec = json!({"clusterIPs": [address], "ports": [{"nodePort": port}]});
        stored(&format!("services/specs/{path}"), &[], spec)
    };
    let claim = |name: &str| {
        stored(&format!("persistentvolumeclaims/shop/{name}"), &[], json!({"volumeName": name}))
    };
    let volume = |name: &str, policy: &str| {
        let spec = json!({"persistentVolumeReclaimPolicy": policy, "claimRef": {"uid": name}});
        stored(&format!("persistentvolumes/{name}"), &[], spec)
    };
    let back = service("shop/back", "10.0.0.3", None);
    let replaced = KeyValue { key: "/registry/jobs/shop/old".into(), ..owned("new", &[]) };
    let layout = Layout::new("registry", "shop");
    let present = Present::new(
        Duration::ZERO,
        [back.clone(), replaced].into_iter().filter_map(|kv| layout.object(kv)).collect(),
        &[service("a/a", "10.0.0.1", Some(30000)), service("a/b", "None", None), back.clone()],
        &[volume("kept", "Retain"), volume("erased", "Delete")],
        &[owned("definitions/queues.example.com", &[])],
    );
    let pairs = vec![
        service("shop/address", "10.0.0.1", None),
        service("shop/port", "10.0.0.2", Some(30000)),
        service("shop/headless", "None", None),
        back,
        owned("example.com/queues/shop/queue", &[]),
        owned("example.com/databases/shop/orders", &[]),
        owned("secrets/shop/password", &["orders"]),
        owned("jobs/shop/old", &[]),
        owned("secrets/shop/of-old", &["old"]),
        claim("kept"),
        claim("erased"),
        claim("gone"),
    ];
    let plan = plan(pairs, &present);
    assert_eq!(stages(&plan), ["headless queue kept erased gone", "shop"]);
    assert_eq!(names(&plan.existing), "back old");
    assert_eq!(names(plan.failed.iter().map(|(id, _)| id)), "address port orders password of-old");
    assert_eq!(names(plan.warnings.iter().map(|(id, _)| id)), "old erased gone");
}

#[test]
fn an_encrypted_namespace_gets_a_warning_also_if_it_is_back_already() {
    let kv = KeyValue { value: ENCRYPTED.into(), ..owned("namespaces/shop", &[]) };
    let namespace = || Layout::new("registry", "shop").namespace_object(kv.clone());
    let present = Present::new(Duration::ZERO, vec![namespace()], &[], &[], &[]);
    assert!(Plan::new(namespace(), Vec::new(), &present).warnings[0].1.contains("Active"));
}

#[test]
fn a_finished_job_is_left_out_only_after_its_ttl() {
    let end = json!({"type": "Complete", "lastTransitionTime": "1970-01-01T00:01:00Z"});
    let mut job = stored("jobs/shop/job", &[], json!({"ttlSecondsAfterFinished": 60}));
    let mut content = object::content_of(&job);
    content["status"] = json!({"conditions": [end]});
    job.value = content.to_string().into();
    for (seconds, left_out) in [(119, ""), (120, "job result")] {
        let present = Present::new(Duration::from_secs(seconds), Vec::new(), &[], &[], &[]);
        let plan = plan(vec![job.clone(), owned("secrets/shop/result", &["job"])], &present);
        assert_eq!(names(&plan.left_out), left_out);
    }
}
