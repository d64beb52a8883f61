//! The choice of the objects that come back, and their order. This is pure.
//!
//! An owner comes before its dependents, which the garbage collector would delete otherwise. The
//! namespace comes as late as possible. Until then the API server lets no controller create objects
//! in it, so that an operator cannot replace a secret that is about to come back by a new one.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use print::undeleted_namespace::ObjectId;
use proto::mvccpb::KeyValue;
use serde_json::Value;

use super::object::{Object, content_of, elements};

/// The present objects of the cluster on which those of a namespace depend.
#[derive(Default)]
pub(super) struct Surroundings {
    /// The keys of services, by their addresses and node ports.
    addresses: HashMap<String, Bytes>,
    /// The persistent volumes, by name.
    volumes: HashMap<String, Value>,
    /// The names of the definitions of custom resources.
    definitions: HashSet<String>,
}

/// The fate of each object of a namespace.
#[derive(Default)]
pub(super) struct Plan {
    /// The objects to write, in groups. None comes before or together with its owner.
    pub(super) stages: Vec<Vec<Object>>,
    pub(super) left_out: Vec<ObjectId>,
    pub(super) failed: Vec<(ObjectId, String)>,
    pub(super) warnings: Vec<(ObjectId, String)>,
}

impl Plan {
    pub(super) fn new(namespace: Object, all: Vec<Object>, surroundings: &Surroundings) -> Self {
        let has_selector =
            |it: &&Object| it.is("services") && it.content["spec"]["selector"].is_object();
        let selecting = all.iter().filter(has_selector).map(|it| it.id.name.clone()).collect();
        // For each object that does not come back, whether that is a failure.
        let mut absent = HashMap::<String, bool>::new();
        let mut plan = Self::default();
        for stage in order(namespace, all) {
            let mut kept = Vec::new();
            for object in stage {
                let owners: Vec<_> = object.owners().map(|uid| absent.get(uid).copied()).collect();
                let is_orphan = !owners.is_empty() && !owners.contains(&None);
                let obstacle = match is_orphan {
                    true => Some("its owner cannot be restored".to_owned()),
                    false => surroundings.obstacle(&object),
                };
                let uid = object.uid().map(str::to_owned);
                if is_transient(&object, &selecting) || (is_orphan && !owners.contains(&Some(true)))
                {
                    absent.extend(uid.zip(Some(false)));
                    plan.left_out.push(object.id);
                } else if let Some(reason) = obstacle {
                    absent.extend(uid.zip(Some(true)));
                    plan.failed.push((object.id, reason));
                } else {
                    let warning = surroundings.warning(&object);
                    plan.warnings.extend(warning.map(|text| (object.id.clone(), text)));
                    kept.push(object);
                }
            }
            plan.stages.extend((!kept.is_empty()).then_some(kept));
        }
        plan
    }
}

/// Returns whether an object is of no use any more, or a controller creates it anew. `selecting`
/// has the names of the services whose endpoints Kubernetes manages.
fn is_transient(object: &Object, selecting: &HashSet<String>) -> bool {
    let was_going = object.content["metadata"]["deletionTimestamp"].is_string();
    let is_recreated = match object.id.resource.as_str() {
        "events" | "leases" => true,
        "pods" | "endpointslices" => object.has_controller() || object.is_encrypted(),
        "endpoints" => selecting.contains(&object.id.name),
        _ => false,
    };
    was_going || is_recreated || object.kv.lease != 0
}

/// Divides objects into stages.
fn order(namespace: Object, mut objects: Vec<Object>) -> Vec<Vec<Object>> {
    // The owners of an encrypted object are unknown, but nearly always older.
    objects.sort_by_key(|object| object.kv.create_revision);
    let uids = objects.iter().chain([&namespace]).filter_map(Object::uid);
    let readable: HashSet<_> = uids.map(str::to_owned).collect();
    let (encrypted, mut waiting): (Vec<_>, Vec<_>) =
        objects.into_iter().partition(Object::is_encrypted);
    let (mut stages, mut placed) = (Vec::new(), HashSet::new());
    // An owner that is not readable is encrypted, or outside of the namespace.
    for (mut stage, has_unreadable) in [(vec![], false), (encrypted, true), (vec![namespace], true)]
    {
        loop {
            placed.extend(stage.iter().filter_map(Object::uid).map(str::to_owned));
            stages.push(stage);
            let is_there =
                |uid: &str| placed.contains(uid) || (has_unreadable && !readable.contains(uid));
            stage = waiting.extract_if(.., |object| object.owners().all(is_there)).collect();
            if stage.is_empty() {
                break;
            }
        }
    }
    // These own each other.
    stages.push(waiting);
    stages
}

impl Surroundings {
    pub(super) fn new(
        services: &[KeyValue],
        volumes: &[KeyValue],
        definitions: &[KeyValue],
    ) -> Self {
        let name = |kv: &KeyValue| {
            let last_part = kv.key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
            String::from_utf8_lossy(last_part).into_owned()
        };
        let addresses = services.iter().flat_map(|kv| {
            addresses_of(&content_of(kv)).into_iter().map(|address| (address, kv.key.clone()))
        });
        Self {
            addresses: addresses.collect(),
            volumes: volumes.iter().map(|kv| (name(kv), content_of(kv))).collect(),
            definitions: definitions.iter().map(name).collect(),
        }
    }

    /// Returns the reason why an object must not come back.
    fn obstacle(&self, object: &Object) -> Option<String> {
        let resource = &object.id.resource;
        if resource.contains('.') && !self.definitions.contains(resource) {
            let reason =
                "its CustomResourceDefinition is gone: install it, and repeat this command";
            return Some(reason.to_owned());
        }
        let addresses = object.is("services").then(|| addresses_of(&object.content))?;
        addresses.into_iter().find_map(|address| {
            let holder = self.addresses.get(&address).filter(|key| **key != object.kv.key)?;
            let holder = String::from_utf8_lossy(holder);
            Some(format!("its {address} now belongs to {holder}: create the service anew"))
        })
    }

    /// Describes what does not come back together with an object.
    fn warning(&self, object: &Object) -> Option<String> {
        let spec = &object.content["spec"];
        let text = match (object.id.resource.as_str(), object.is_encrypted()) {
            ("namespaces", true) => {
                "it is encrypted. If its pods are too, those without a controller do not come back"
            }
            ("services", true) => "it is encrypted: check that no other service has its address",
            ("services", false) if spec["type"] == "LoadBalancer" => {
                "its load balancer was deleted, and the new one may have another address"
            }
            ("persistentvolumeclaims", true) => "it is encrypted: check that its volume exists",
            ("persistentvolumeclaims", false) => return self.volume_warning(object),
            _ => return None,
        };
        Some(text.to_owned())
    }

    fn volume_warning(&self, claim: &Object) -> Option<String> {
        let name = claim.content["spec"]["volumeName"].as_str()?;
        let Some(volume) = self.volumes.get(name) else {
            return Some(format!(
                "its volume {name} was deleted, and the files on it do not come back. Its pods wait \
                 until you restore the volume, or replace the claim"
            ));
        };
        let spec = &volume["spec"];
        let is_kept = spec["persistentVolumeReclaimPolicy"] == "Retain"
            && spec["claimRef"]["uid"].as_str() == claim.uid();
        (!is_kept)
            .then(|| format!("its volume {name} may have been erased, or given to another claim"))
    }
}

/// Returns the addresses and ports that no two services can share.
fn addresses_of(service: &Value) -> Vec<String> {
    let spec = &service["spec"];
    let addresses = elements(&spec["clusterIPs"]).chain([&spec["clusterIP"]]);
    let addresses = addresses.filter_map(Value::as_str).filter(|address| *address != "None");
    let ports = elements(&spec["ports"]).map(|port| &port["nodePort"]);
    let ports = ports.chain([&spec["healthCheckNodePort"]]).filter_map(Value::as_u64);
    let addresses = addresses.map(|address| format!("address {address}"));
    addresses.chain(ports.map(|port| format!("node port {port}"))).collect()
}
