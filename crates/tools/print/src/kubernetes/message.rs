//! Conversion of protobuf messages to JSON, as Kubernetes' API writes them.

use jiff::Timestamp;
use pintle_proto::json::base64_text;
use serde_json::{Map, Value};

use super::fields::{Field, Kind, Shape, fields_of};

/// The maximum nesting depth of messages. That of real objects is below 20.
const MAX_DEPTH: usize = 60;

/// An encoded value.
#[derive(Debug, Clone, Copy)]
enum Encoded<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Decodes the message `runtime.Unknown`, which has an object with its API version and kind.
/// Returns `None` if it is malformed.
pub(super) fn decode_object(envelope: &[u8]) -> Option<Map<String, Value>> {
    let (mut api_version, mut kind, mut raw) = (String::new(), String::new(), &[][..]);
    for_each_field(envelope, |number, value| match (number, value) {
        (1, Encoded::Bytes(meta)) => for_each_field(meta, |number, value| {
            match (number, value) {
                (1, Encoded::Bytes(text)) => api_version = text_of(text),
                (2, Encoded::Bytes(text)) => kind = text_of(text),
                _ => {}
            }
            Some(())
        }),
        (2, Encoded::Bytes(object)) => {
            raw = object;
            Some(())
        }
        _ => Some(()),
    })?;
    let mut object = match decode_message(fields_of(&package(&api_version), &kind), raw, MAX_DEPTH)?
    {
        Value::Object(object) => object,
        _ => return None,
    };
    object.insert("apiVersion".to_owned(), api_version.into());
    object.insert("kind".to_owned(), kind.into());
    Some(object)
}

/// Returns the package with the messages of an API version: `rbac/v1` for
/// `rbac.authorization.k8s.io/v1`.
fn package(api_version: &str) -> String {
    match api_version.split_once('/') {
        None => format!("core/{api_version}"),
        Some(("internal.apiserver.k8s.io", version)) => format!("apiserverinternal/{version}"),
        Some((group, version)) => {
            format!("{}/{version}", group.split('.').next().unwrap_or_default())
        }
    }
}

/// Converts a message. The result is an object, except for messages that stand for a single value.
fn decode_message(fields: &[Field], wire: &[u8], depth: usize) -> Option<Value> {
    let depth = depth.checked_sub(1)?;
    let mut object = Map::new();
    for field in fields {
        if field.is_null_if_missing {
            object.insert(field.name.to_owned(), Value::Null);
        } else if field.name.is_empty() && field.shape == Shape::List {
            object.insert(String::new(), Vec::<Value>::new().into());
        }
    }
    for_each_field(wire, |number, encoded| {
        let Some(field) = fields.iter().find(|field| field.number == number) else {
            // The object is of a newer version.
            push(&mut object, &format!("unknownField{number}"), guess(encoded));
            return Some(());
        };
        match field.shape {
            Shape::One => {
                let value = decode_value(field.kind, encoded, depth)?;
                match value {
                    Value::Object(inner) if field.name.is_empty() => object.extend(inner),
                    value if field.omits_empty && is_empty(&value) => {}
                    value => drop(object.insert(field.name.to_owned(), value)),
                }
            }
            Shape::List => push(&mut object, field.name, decode_value(field.kind, encoded, depth)?),
            Shape::Map => {
                let (key, value) = decode_entry(field.kind, encoded, depth)?;
                let map = object.entry(field.name).or_insert_with(|| Map::new().into());
                map.as_object_mut()?.insert(key, value);
            }
        }
        Some(())
    })?;
    Some(object.remove("").unwrap_or(Value::Object(object)))
}

/// Adds an element to a list.
fn push(object: &mut Map<String, Value>, name: &str, value: Value) {
    match object.get_mut(name) {
        Some(Value::Array(list)) => list.push(value),
        _ => drop(object.insert(name.to_owned(), vec![value].into())),
    }
}

/// Converts an entry of a map, which is a message with the fields key and value.
fn decode_entry(kind: Kind, entry: Encoded<'_>, depth: usize) -> Option<(String, Value)> {
    let Encoded::Bytes(entry) = entry else { return None };
    let (mut key, mut value) = (String::new(), None);
    for_each_field(entry, |number, encoded| {
        match (number, encoded) {
            (1, Encoded::Bytes(text)) => key = text_of(text),
            _ => value = Some(decode_value(kind, encoded, depth)?),
        }
        Some(())
    })?;
    // Empty values may be missing.
    let empty = || decode_value(kind, Encoded::Bytes(&[]), depth);
    Some((key, value.or_else(empty)?))
}

/// Converts a value. Returns `None` if it has another type.
fn decode_value(kind: Kind, encoded: Encoded<'_>, depth: usize) -> Option<Value> {
    Some(match (kind, encoded) {
        (Kind::Bool, Encoded::Number(number)) => (number != 0).into(),
        (Kind::Int, Encoded::Number(number)) => number.cast_signed().into(),
        (Kind::Text, Encoded::Bytes(text)) => text_of(text).into(),
        (Kind::Bytes, Encoded::Bytes(bytes)) => base64_text(bytes).into(),
        (Kind::Time | Kind::MicroTime, Encoded::Bytes([])) => Value::Null,
        (Kind::Time | Kind::MicroTime, Encoded::Bytes(wire)) => {
            let [seconds, nanos] = numbers(wire)?;
            let time = Timestamp::new(seconds, i32::try_from(nanos).ok()?).ok()?;
            let format = if kind == Kind::Time { "%FT%TZ" } else { "%FT%T.%6fZ" };
            time.strftime(format).to_string().into()
        }
        (Kind::IntOrString, Encoded::Bytes(wire)) => match numbers(wire)? {
            [0, number] => number.into(),
            _ => text_of(only_bytes(wire)?).into(),
        },
        (Kind::Json, Encoded::Bytes(wire)) => {
            let json = only_bytes(wire)?;
            serde_json::from_slice(json).unwrap_or_else(|_| guess(Encoded::Bytes(json)))
        }
        (Kind::Message(package, name), Encoded::Bytes(wire)) => {
            decode_message(fields_of(package, name), wire, depth)?
        }
        _ => return None,
    })
}

/// Returns the first two fields of a message as numbers.
fn numbers(wire: &[u8]) -> Option<[i64; 2]> {
    let (mut first, mut second) = (0, 0);
    for_each_field(wire, |number, value| {
        match (number, value) {
            (1, Encoded::Number(number)) => first = number.cast_signed(),
            (2, Encoded::Number(number)) => second = number.cast_signed(),
            _ => {}
        }
        Some(())
    })?;
    Some([first, second])
}

/// Returns the only field of a message that is text or bytes; empty if it is missing.
fn only_bytes(wire: &[u8]) -> Option<&[u8]> {
    let mut found = &[][..];
    for_each_field(wire, |_, value| {
        if let Encoded::Bytes(bytes) = value {
            found = bytes;
        }
        Some(())
    })?;
    Some(found)
}

/// Returns a value of an unknown type.
fn guess(encoded: Encoded<'_>) -> Value {
    match encoded {
        Encoded::Number(number) => number.into(),
        Encoded::Bytes(bytes) => match str::from_utf8(bytes) {
            Ok(text) if !text.contains(|c: char| c.is_control() && c != '\n') => text.into(),
            _ => base64_text(bytes).into(),
        },
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        _ => false,
    }
}

fn text_of(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Calls a function with the number and value of each field of a message. Returns `None` if the
/// message is malformed, or if the function does.
fn for_each_field<'a>(
    mut wire: &'a [u8],
    mut process: impl FnMut(u32, Encoded<'a>) -> Option<()>,
) -> Option<()> {
    while !wire.is_empty() {
        let tag = varint(&mut wire)?;
        let length = match tag & 7 {
            0 => None,
            1 => Some(8),
            2 => Some(usize::try_from(varint(&mut wire)?).ok()?),
            5 => Some(4),
            _ => return None,
        };
        let value = match length {
            None => Encoded::Number(varint(&mut wire)?),
            Some(length) => {
                let (bytes, rest) = wire.split_at_checked(length)?;
                wire = rest;
                Encoded::Bytes(bytes)
            }
        };
        process(u32::try_from(tag >> 3).ok()?, value)?;
    }
    Some(())
}

fn varint(wire: &mut &[u8]) -> Option<u64> {
    prost::encoding::decode_varint(wire).ok()
}
