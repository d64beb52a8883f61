//! The present objects of the cluster, as far as those that come back depend on them.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use pintle_proto::mvccpb::KeyValue;
use serde_json::Value;

use super::object::{Object, content_of, elements};

#[derive(Default)]
pub(super) struct Present {
    /// The Unix time.
    pub(super) now: Duration,
    /// The namespace and its objects, by key.
    pub(super) objects: HashMap<Bytes, Object>,
    /// The keys of services, by their addresses and node ports.
    addresses: HashMap<String, Bytes>,
    /// The persistent volumes, by name.
    volumes: HashMap<String, Value>,
    /// The names of the definitions of custom resources.
    definitions: HashSet<String>,
}

impl Present {
    pub(super) fn new(
        now: Duration,
        objects: Vec<Object>,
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
            now,
            objects: objects.into_iter().map(|it| (it.kv.key.clone(), it)).collect(),
            addresses: addresses.collect(),
            volumes: volumes.iter().map(|kv| (name(kv), content_of(kv))).collect(),
            definitions: definitions.iter().map(name).collect(),
        }
    }

    /// Returns the reason why a missing object must not come back.
    pub(super) fn obstacle(&self, object: &Object) -> Option<String> {
        let resource = &object.id.resource;
        if resource.contains('.') && !self.definitions.contains(resource) {
            let reason =
                "its CustomResourceDefinition is gone: install it, and repeat this command";
            return Some(reason.to_owned());
        }
        let addresses = object.is("services").then(|| addresses_of(&object.content))?;
        addresses.into_iter().find_map(|address| {
            let holder = String::from_utf8_lossy(self.addresses.get(&address)?);
            Some(format!("its {address} now belongs to {holder}: create the service anew"))
        })
    }

    /// Describes what does not come back together with an object.
    pub(super) fn warning(&self, object: &Object) -> Option<String> {
        let spec = &object.content["spec"];
        let text = match (object.id.resource.as_str(), object.is_encrypted()) {
            ("services", true) => "it is encrypted: check that its address and node ports are free",
            ("services", false) if spec["type"] == "LoadBalancer" => {
                "its load balancer was deleted, and the new one may have another address"
            }
            ("services", false) if spec["type"] == "NodePort" => {
                "for up to three minutes, a new service could get its node port too"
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
