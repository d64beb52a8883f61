//! The objects of Kubernetes, and their keys.
//!
//! ```text
//! /registry/namespaces/NAMESPACE
//! /registry/RESOURCE/NAMESPACE/NAME
//! /registry/services/specs/NAMESPACE/NAME      and services/endpoints
//! /registry/GROUP/RESOURCE/NAMESPACE/NAME      a custom resource; its group has a dot
//! ```
//!
//! The key of an object outside of all namespaces has no `NAMESPACE`.

use std::time::Duration;

use pintle_print::kubernetes::decode;
use pintle_print::undeleted_namespace::ObjectId;
use pintle_proto::mvccpb::KeyValue;
use serde_json::Value;

/// The keys of one namespace.
pub(super) struct Layout {
    /// The `--etcd-prefix` of the API server, between slashes.
    prefix: String,
    pub(super) namespace: String,
}

/// A stored object.
pub(super) struct Object {
    pub(super) id: ObjectId,
    pub(super) kv: KeyValue,
    /// `Null` if the value is encrypted.
    pub(super) content: Value,
}

/// The reference to an owner.
pub(super) struct Owner<'a> {
    pub(super) uid: &'a str,
    /// The id by which an encrypted owner is found. It is right if its kind has a regular plural.
    pub(super) likely_id: ObjectId,
}

impl Layout {
    pub(super) fn new(prefix: &str, namespace: &str) -> Self {
        let prefix = format!("/{}/", prefix.trim_matches('/')).replace("//", "/");
        Self { prefix, namespace: namespace.to_owned() }
    }

    pub(super) fn key(&self, path: &str) -> String {
        format!("{}{path}", self.prefix)
    }

    pub(super) fn namespace_key(&self) -> String {
        self.key(&format!("namespaces/{}", self.namespace))
    }

    /// Returns the beginning that a key shares with all others of its resource.
    pub(super) fn directory_of(&self, key: &[u8]) -> Option<String> {
        let (_, rest) = self.split(key)?;
        String::from_utf8(key[..key.len() - rest.len()].to_vec()).ok()
    }

    /// Returns the resource of a key as kubectl names it, and the rest of the key.
    fn split<'a>(&self, key: &'a [u8]) -> Option<(String, &'a str)> {
        let path = str::from_utf8(key).ok()?.strip_prefix(&self.prefix)?;
        let (first, rest) = path.split_once('/')?;
        if first != "services" && !first.contains('.') {
            return Some((first.to_owned(), rest));
        }
        let (second, rest) = rest.split_once('/')?;
        let resource = match (first, second) {
            ("services", "specs") => first.to_owned(),
            ("services", _) => second.to_owned(),
            _ => format!("{second}.{first}"),
        };
        Some((resource, rest))
    }

    /// Returns the object of a pair, if it is in the namespace.
    pub(super) fn object(&self, kv: KeyValue) -> Option<Object> {
        let (resource, rest) = self.split(&kv.key)?;
        let (namespace, name) = rest.split_once('/')?;
        let id = ObjectId { resource, name: name.to_owned() };
        let is_own = namespace == self.namespace && !name.contains('/');
        is_own.then(|| Object { id, content: content_of(&kv), kv })
    }

    pub(super) fn namespace_object(&self, kv: KeyValue) -> Object {
        let id = ObjectId { resource: "namespaces".to_owned(), name: self.namespace.clone() };
        Object { id, content: content_of(&kv), kv }
    }
}

impl Object {
    pub(super) fn is(&self, resource: &str) -> bool {
        self.id.resource == resource
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.content.is_null()
    }

    pub(super) fn is_encrypted_namespace(&self) -> bool {
        self.is("namespaces") && self.is_encrypted()
    }

    /// Returns the Unix time at which Kubernetes deletes a finished job that has a TTL.
    pub(super) fn expiry(&self) -> Option<Duration> {
        let ttl = self.content["spec"]["ttlSecondsAfterFinished"].as_u64()?;
        let mut conditions = elements(&self.content["status"]["conditions"]);
        let end = conditions.find(|it| it["type"] == "Complete" || it["type"] == "Failed")?;
        let time: jiff::Timestamp = end["lastTransitionTime"].as_str()?.parse().ok()?;
        Some(Duration::from_secs(ttl.saturating_add_signed(time.as_second())))
    }

    pub(super) fn uid(&self) -> Option<&str> {
        self.content["metadata"]["uid"].as_str()
    }

    /// Returns whether both are versions of one object. Encrypted ones must have the same bytes.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.kv.value == other.kv.value || (self.uid().is_some() && self.uid() == other.uid())
    }

    pub(super) fn is_being_deleted(&self) -> bool {
        self.content["metadata"]["deletionTimestamp"].is_string()
    }

    pub(super) fn owners(&self) -> impl Iterator<Item = Owner<'_>> {
        self.owner_references().map(|owner| {
            let text = |field: &str| owner[field].as_str().unwrap_or_default();
            let plural = text("kind").to_lowercase() + "s";
            let resource = match text("apiVersion").split_once('/') {
                Some((group, _)) if group.contains('.') => format!("{plural}.{group}"),
                _ => plural,
            };
            let likely_id = ObjectId { resource, name: text("name").to_owned() };
            Owner { uid: text("uid"), likely_id }
        })
    }

    pub(super) fn has_controller(&self) -> bool {
        self.owner_references().any(|owner| owner["controller"] == true)
    }

    fn owner_references(&self) -> impl Iterator<Item = &Value> {
        elements(&self.content["metadata"]["ownerReferences"])
    }
}

/// Returns the decoded value of a pair, or `Null`.
pub(super) fn content_of(kv: &KeyValue) -> Value {
    decode(&kv.value).map_or(Value::Null, Value::Object)
}

/// Returns the elements of a list that may be missing.
pub(super) fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
