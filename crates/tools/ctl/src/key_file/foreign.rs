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

use super::{Encoding, Item};

/// The receiver of the parts of a file, and of their errors.
type Take<'a> = dyn FnMut(Result<Item, String>) -> Result<(), String> + 'a;

/// An element as `consul kv import` takes it: names are in any case, only the key is needed, and
/// unknown fields beside a value are ignored.
pub(super) struct ConsulKey(serde_json::Map<String, Value>);

/// The fields of an element that have a meaning, beside `value`.
const CONSUL_FIELDS: [&str; 4] = ["key", "flags", "namespace", "partition"];
/// Fields of `get` and `export`. A list that was made from their output would lose its leases.
const OTHER_FIELDS: [&str; 4] = ["mod_revision", "lease", "key_base64", "value_base64"];

fn is_among(names: &[&str], field: &str) -> bool {
    names.iter().any(|name| field.eq_ignore_ascii_case(name))
}

impl<'de> Deserialize<'de> for ConsulKey {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_map(Self(serde_json::Map::new()))
    }
}

/// Keeps no nested data, and of the unknown fields only the first name. As a [`Value`], the JSON
/// of a wrong file would take many times its size.
impl<'de> Visitor<'de> for ConsulKey {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object with a key and a value")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<Self, A::Error> {
        let mut has_unknown = false;
        while let Some(name) = fields.next_key::<String>()? {
            let value = fields.next_value_seed(Scalar)?;
            let is_known = [&CONSUL_FIELDS[..], &OTHER_FIELDS, &["value"]]
                .iter()
                .any(|names| is_among(names, &name));
            if is_known || !has_unknown {
                self.0.insert(name, value);
            }
            has_unknown |= !is_known;
        }
        Ok(self)
    }
}

/// Reads any JSON, but returns an empty list for a list or an object.
struct Scalar;

impl<'de> DeserializeSeed<'de> for Scalar {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<Value, D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Scalar {
    type Value = Value;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Value, A::Error> {
        IgnoredAny.visit_seq(list).map(|_| Value::Array(Vec::new()))
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<Value, A::Error> {
        IgnoredAny.visit_map(object).map(|_| Value::Array(Vec::new()))
    }
}

impl ConsulKey {
    fn field(&self, name: &str) -> Option<&Value> {
        let (_, value) = self.0.iter().find(|(field, _)| field.eq_ignore_ascii_case(name))?;
        Some(value).filter(|value| !value.is_null())
    }

    fn text(&self, name: &str) -> Result<&str, String> {
        let text = self.field(name).map_or(Some(""), Value::as_str);
        text.ok_or_else(|| format!("the {name} must be in quotes"))
    }

    fn check_fields(&self) -> Result<(), String> {
        if OTHER_FIELDS.iter().any(|name| self.field(name).is_some()) {
            return Err("a list may have only keys and values: import the original output instead"
                .to_owned());
        }
        if self.field("key").is_none() {
            return Err("an element has no field \"key\"".to_owned());
        }
        // A misspelled name would erase the value that the key has.
        if !self.0.keys().any(|field| field.eq_ignore_ascii_case("value"))
            && let Some(other) = self.0.keys().find(|field| !is_among(&CONSUL_FIELDS, field))
        {
            return Err(format!("an element has the unknown field {other:?}, and no \"value\""));
        }
        Ok(())
    }

    pub(super) fn pass(self, given: Option<Encoding>, take: &mut Take<'_>) -> Result<(), String> {
        // Consul exports the flags of each key, also if they are 0.
        let of_file = self.field("flags").map(|_| Encoding::Consul);
        let encoding = match self.check_fields().and_then(|()| Encoding::choose(of_file, given)) {
            Ok(encoding) => encoding,
            Err(error) => return take(Err(error)),
        };
        let is_set = |name| self.field(name).is_some_and(|value| value != 0 && value != "");
        if ["flags", "namespace", "partition"].into_iter().any(is_set) {
            take(Ok(Item::Flags))?;
        }
        if self.field("value").is_none() {
            take(Ok(Item::NoValue))?;
        }
        if encoding == Encoding::Consul {
            let scope = ["partition", "namespace"]
                .map(|name| self.field(name).filter(|_| is_set(name)).cloned());
            take(Ok(Item::MayRepeat(scope)))?;
        }
        let put = self.text("key").and_then(|key| encoding.decode(key, self.text("value")?));
        take(put.map(Item::Key))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a key and a value")]
struct EtcdctlKey {
    key: String,
    value: Option<String>,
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
    /// Without an encoding, it tries base64, because the header may follow the keys.
    fn pass(self, encoding: &Result<Encoding, String>, take: &mut Take<'_>) -> Result<(), String> {
        if self.value.is_none() {
            take(Ok(Item::NoValue))?;
        }
        let value = self.value.unwrap_or_default();
        let put = match encoding {
            Ok(encoding) => encoding.decode(&self.key, &value),
            Err(error) => Encoding::Base64.decode(&self.key, &value).map_err(|_| error.clone()),
        };
        take(put.map(|put| Item::Key(PutRequest { lease: self.lease, ..put })))
    }
}

/// A list whose elements are passed to a function as they are read.
pub(super) struct List<'a, T>(pub(super) &'a mut dyn FnMut(T) -> Result<(), String>);

impl<'de, T: DeserializeOwned> DeserializeSeed<'de> for List<'_, T> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_seq(self)
    }
}

impl<'de, T: DeserializeOwned> Visitor<'de> for List<'_, T> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a list of keys")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while let Some(element) = list.next_element()? {
            (self.0)(element).map_err(A::Error::custom)?;
        }
        Ok(())
    }
}

/// The reply that `etcdctl get` prints.
pub(super) struct EtcdctlReply<'a, 'b> {
    pub(super) given: Option<Encoding>,
    pub(super) take: &'a mut Take<'b>,
}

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
        let (mut of_file, mut has_keys) = (None, false);
        while let Some(field) = reply.next_key::<String>()? {
            match field.as_str() {
                "header" => {
                    of_file = reply.next_value::<Header>()?.encoding().map_err(A::Error::custom)?;
                }
                "kvs" => {
                    let encoding = Encoding::choose(of_file, self.given);
                    let mut pass = |key: EtcdctlKey| key.pass(&encoding, self.take);
                    reply.next_value_seed(List(&mut pass))?;
                    has_keys = true;
                }
                "count" => _ = reply.next_value::<IgnoredAny>()?,
                "more" if !reply.next_value::<bool>()? => {}
                "more" => {
                    return Err(A::Error::custom("keys are missing: get them without --limit"));
                }
                other => return Err(A::Error::unknown_field(other, &["kvs"])),
            }
        }
        if has_keys {
            Encoding::choose(of_file, self.given).map_err(A::Error::custom)?;
        }
        Ok(())
    }
}

#[derive(Deserialize)]
#[serde(expecting = "the header of a reply")]
struct Header {
    cluster_id: Option<IgnoredAny>,
    /// The mark of `--decode`.
    decoded: Option<IgnoredAny>,
}

impl Header {
    /// Returns the encoding that the header shows. Only a whole header does: the mark is missing in
    /// one that was cut down, and in those within the reply of a txn.
    fn encoding(self) -> Result<Option<Encoding>, &'static str> {
        if self.decoded.is_some() {
            return Err(
                "this is the output of --decode: make the file without it, or with `export`",
            );
        }
        Ok(self.cluster_id.map(|_| Encoding::Base64))
    }
}
