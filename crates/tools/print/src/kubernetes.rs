//! Objects that a kube-apiserver has stored, as YAML.
//!
//! A value is a built-in object in protobuf, after the bytes `k8s\0`, or a custom resource in JSON.
//! The YAML is that of `kubectl get -o yaml`: keys are sorted, and `managedFields` is left out.

mod fields;
mod message;

use pintle_proto::mvccpb::KeyValue;
use serde_json::{Map, Value};

use crate::{json, text};

/// The first bytes of an object in protobuf.
const PROTOBUF: &[u8] = b"k8s\0";
/// The first bytes of an encrypted object. The name of the provider follows.
const ENCRYPTED: &[u8] = b"k8s:enc:";

/// Returns the YAML of a value that a kube-apiserver has written. Returns `None` for other values.
/// An encrypted object is a comment that names its provider.
pub fn to_yaml(value: &[u8]) -> Option<String> {
    if let Some(rest) = value.strip_prefix(ENCRYPTED) {
        // It is followed by the version, the name of the key, and the encrypted object.
        let provider: Vec<_> = rest.splitn(4, |byte| *byte == b':').take(3).collect();
        return Some(format!("# encrypted by {}\n", text::readable(&provider.join(&b':'), &[])));
    }
    yaml(&Value::Object(decode(value)?))
}

/// Returns the YAML of an object or array in JSON, with sorted keys; `None` for other values.
pub fn json_to_yaml(value: &[u8]) -> Option<String> {
    yaml(&serde_json::from_slice(value).ok().filter(|it: &Value| it.is_object() || it.is_array())?)
}

/// Returns the YAML of a value. One that no kube-apiserver has written is a string or binary data,
/// and an empty one has no text.
pub(crate) fn value_yaml(value: &[u8]) -> String {
    let other = || match str::from_utf8(value) {
        Ok("") => None,
        Ok(text) => yaml(&text.into()),
        Err(_) => Some(format!("!!binary {}\n", pintle_proto::json::base64_text(value))),
    };
    to_yaml(value).or_else(other).unwrap_or_default()
}

/// Returns a key and its value as a YAML document. A comment in its first line has the key and the
/// revision.
pub fn document(key: &[u8], value: &[u8], revision: i64) -> String {
    format!("--- # {}, revision {revision}\n{}", text::readable(key, &[]), value_yaml(value))
}

/// Returns the same as a line of JSON.
pub fn json_line(key: &[u8], value: &[u8], revision: i64) -> String {
    let mut object = Vec::new();
    write_json(value, &mut object);
    let line = json::Object::new().text("key", key).number("mod_revision", revision);
    line.raw("value", &String::from_utf8_lossy(&object)).line()
}

/// Appends the [`document`] of a pair.
pub(crate) fn write_document(kv: &KeyValue, out: &mut Vec<u8>) {
    out.extend_from_slice(document(&kv.key, &kv.value, kv.mod_revision).as_bytes());
}

/// Appends an object of Kubernetes as JSON, and other bytes like [`json::write_text`].
pub(crate) fn write_json(bytes: &[u8], out: &mut Vec<u8>) {
    match decode(bytes) {
        Some(object) => out.extend_from_slice(Value::Object(object).to_string().as_bytes()),
        None => json::write_text(bytes, out),
    }
}

/// Returns whether a value is an object that Kubernetes has begun to delete.
pub fn is_marked_for_deletion(value: &[u8]) -> bool {
    decode(value).is_some_and(|it| Value::Object(it)["metadata"]["deletionTimestamp"].is_string())
}

/// Decodes an object of Kubernetes. Returns `None` for other values, and for encrypted ones.
pub fn decode(value: &[u8]) -> Option<Map<String, Value>> {
    let mut object = match value.strip_prefix(PROTOBUF) {
        Some(envelope) => message::decode_object(envelope)?,
        None => serde_json::from_slice(value).ok().filter(is_object)?,
    };
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
    Some(object)
}

fn is_object(object: &Map<String, Value>) -> bool {
    ["apiVersion", "kind"].iter().all(|key| object.get(*key).is_some_and(Value::is_string))
}

fn yaml(value: &Value) -> Option<String> {
    // Long lines are not folded, as in kubectl.
    let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
    serde_saphyr::to_string_with_options(value, options).ok()
}

#[cfg(test)]
mod tests;
