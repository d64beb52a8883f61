//! The output of `etcdctl get -w json` and of `consul kv export`. Each is one JSON document, whose
//! list of keys is read element by element.

use std::fmt;

use pintle_proto::etcdserverpb::PutRequest;
use serde::Deserialize;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, Error as _, IgnoredAny, MapAccess, SeqAccess,
    Visitor,
};
use serde_json::Value;

use super::{Item, from_base64};

/// The receiver of the parts of a file, and of their errors.
type Take<'a> = dyn FnMut(Result<Item, String>) -> Result<(), String> + 'a;

/// An element as `consul kv import` takes it: names are in any case, only the key is needed, and
/// unknown fields beside a value are ignored.
#[derive(Deserialize)]
pub(super) struct ConsulKey(serde_json::Map<String, Value>);

impl ConsulKey {
    fn field(&self, name: &str) -> Option<&Value> {
        let (_, value) = self.0.iter().find(|(field, _)| field.eq_ignore_ascii_case(name))?;
        Some(value).filter(|value| !value.is_null())
    }

    fn text(&self, name: &str) -> Result<&str, String> {
        let text = self.field(name).map_or(Some(""), Value::as_str);
        text.ok_or_else(|| format!("the {name} must be in quotes"))
    }

    fn to_put(&self) -> Result<PutRequest, String> {
        // In these, the key is base64 too.
        if ["mod_revision", "key_base64", "value_base64"]
            .iter()
            .any(|name| self.field(name).is_some())
        {
            return Err(
                "this list is not from Consul: import the original output instead".to_owned()
            );
        }
        if self.field("key").is_none() {
            return Err("an element has no field \"key\"".to_owned());
        }
        // A misspelled name would erase the value that the key has.
        let is_known = |field: &&String| {
            ["key", "flags", "namespace", "partition"]
                .iter()
                .any(|name| field.eq_ignore_ascii_case(name))
        };
        if !self.0.keys().any(|field| field.eq_ignore_ascii_case("value"))
            && let Some(other) = self.0.keys().find(|field| !is_known(field))
        {
            return Err(format!("an element has the unknown field {other:?}, and no \"value\""));
        }
        let value = from_base64("value", self.text("value")?).map_err(|error| {
            if self.field("flags").is_some() {
                error
            } else {
                format!("{error}. {}", super::PLAIN_VALUES)
            }
        })?;
        Ok(PutRequest { key: self.text("key")?.to_owned().into(), value, ..PutRequest::default() })
    }

    pub(super) fn pass(self, take: &mut Take<'_>) -> Result<(), String> {
        let is_set = |name| self.field(name).is_some_and(|value| value != 0 && value != "");
        if ["flags", "namespace", "partition"].into_iter().any(is_set) {
            take(Ok(Item::Flags))?;
        }
        if self.field("value").is_none() {
            take(Ok(Item::NoValue))?;
        } else if self.field("flags").is_none() {
            take(Ok(Item::GuessedBase64))?;
        }
        let scope = ["partition", "namespace"]
            .map(|name| self.field(name).filter(|_| is_set(name)).cloned());
        take(Ok(Item::MayRepeat(scope)))?;
        take(self.to_put().map(Item::Key))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a key and a value")]
struct EtcdctlKey {
    key: String,
    #[serde(default)]
    value: String,
    #[serde(default)]
    lease: i64,
    #[serde(default, rename = "create_revision")]
    _create_revision: IgnoredAny,
    #[serde(default, rename = "mod_revision")]
    _mod_revision: IgnoredAny,
    #[serde(default, rename = "version")]
    _version: IgnoredAny,
}

impl EtcdctlKey {
    fn pass(self, take: &mut Take<'_>) -> Result<(), String> {
        if self.value.is_empty() {
            take(Ok(Item::NoValue))?;
        }
        take(from_base64("key", &self.key).and_then(|key| {
            let value = from_base64("value", &self.value)?;
            Ok(Item::Key(PutRequest { key, value, lease: self.lease, ..PutRequest::default() }))
        }))
    }
}

/// A list whose elements are passed on as they are read.
pub(super) struct List<'a, 'b, T> {
    pass: fn(T, &mut Take<'_>) -> Result<(), String>,
    take: &'a mut Take<'b>,
}

impl<'a, 'b, T> List<'a, 'b, T> {
    pub(super) fn new(
        pass: fn(T, &mut Take<'_>) -> Result<(), String>,
        take: &'a mut Take<'b>,
    ) -> Self {
        Self { pass, take }
    }
}

impl<'de, T: DeserializeOwned> DeserializeSeed<'de> for List<'_, '_, T> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_seq(self)
    }
}

impl<'de, T: DeserializeOwned> Visitor<'de> for List<'_, '_, T> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a list of keys")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while let Some(element) = list.next_element()? {
            (self.pass)(element, self.take).map_err(A::Error::custom)?;
        }
        Ok(())
    }
}

/// The reply that `etcdctl get` prints.
pub(super) struct EtcdctlReply<'a, 'b>(pub(super) &'a mut Take<'b>);

impl<'de> DeserializeSeed<'de> for EtcdctlReply<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for EtcdctlReply<'_, '_> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("the reply of a get")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut reply: A) -> Result<(), A::Error> {
        while let Some(field) = reply.next_key::<String>()? {
            match field.as_str() {
                "kvs" => reply.next_value_seed(List::new(EtcdctlKey::pass, self.0))?,
                "header" | "count" => _ = reply.next_value::<IgnoredAny>()?,
                "more" if !reply.next_value::<bool>()? => {}
                "more" => {
                    return Err(A::Error::custom("keys are missing: get them without --limit"));
                }
                other => return Err(A::Error::unknown_field(other, &["kvs"])),
            }
        }
        Ok(())
    }
}
