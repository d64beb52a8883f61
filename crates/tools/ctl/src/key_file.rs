//! Files with keys: the format of `export`, and those that `import` reads beside it.
//!
//! ```text
//! {"pintle_export":1,"revision":7,"prefix":"/app/"}
//! {"key":"/app/a","value":"text"}
//! {"key_base64":"L2FwcC//","value_base64":"AP8=","lease":"694d77aa9e38260f"}
//! {"end":true}
//! ```
//!
//! The last line shows that the export was not interrupted. It has no count, so that lines can be
//! edited and removed.

mod foreign;
mod map;
mod reader;
#[cfg(test)]
mod tests;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use pintle_proto::etcdserverpb::PutRequest;
use pintle_proto::mvccpb::KeyValue;
pub(crate) use reader::{ReadOptions, read};
use serde::{Deserialize, Serialize};

const VERSION: u64 = 1;
const OTHER_ENCODING: &str = "the fields \"header\" or \"flags\" show another encoding. Leave out \
    --encoding for the original output of `get` or Consul. If you have decoded it, remove these \
    fields";
const UNKNOWN_ENCODING: &str = "the list does not show how it is encoded. Add --encoding=text if \
    keys and values are plain text, --encoding=consul if only the values are base64, or \
    --encoding=base64 if both are";

/// The meaning of the fields `key` and `value` in a file: `--encoding`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// Both are text, as in an export.
    Text,
    /// The key is text, and the value is base64.
    Consul,
    /// Both are base64, as in the output of etcdctl.
    Base64,
}

impl Encoding {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        match name {
            "text" => Some(Self::Text),
            "consul" => Some(Self::Consul),
            "base64" => Some(Self::Base64),
            _ => None,
        }
    }

    /// Returns the encoding that the file shows, or that the user has given. It is never guessed
    /// from the values: words such as `true` and `8080` are valid base64.
    fn choose(of_file: Option<Self>, given: Option<Self>) -> Result<Self, String> {
        if of_file.zip(given).is_some_and(|(of_file, given)| of_file != given) {
            return Err(OTHER_ENCODING.to_owned());
        }
        given.or(of_file).ok_or_else(|| UNKNOWN_ENCODING.to_owned())
    }

    fn decode(self, key: &str, value: &str) -> Result<PutRequest, String> {
        let decode = |name, text: &str, is_base64| match is_base64 {
            true => from_base64(name, text),
            false => Ok(Bytes::copy_from_slice(text.as_bytes())),
        };
        Ok(PutRequest {
            key: decode("key", key, self == Self::Base64)?,
            value: decode("value", value, self != Self::Text)?,
            ..PutRequest::default()
        })
    }
}

/// A part of a file.
#[derive(Debug, PartialEq)]
pub(crate) enum Item {
    /// The start of an export of this prefix.
    Header(Bytes),
    Key(PutRequest),
    /// The next key has flags, a namespace or a partition of Consul, for which there is no place.
    Flags,
    /// The next key has no value in the output of etcdctl: it is empty, or was not asked for.
    NoValue,
    /// The next key takes the place of an earlier one with its name, as in `consul kv import`,
    /// if that has the same partition and namespace.
    MayRepeat([Option<serde_json::Value>; 2]),
    End,
}

/// Any line of an export.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a key and a value")]
pub(crate) struct Line {
    #[serde(skip_serializing_if = "Option::is_none")]
    pintle_export: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    end: Option<bool>,
}

impl Line {
    pub(crate) fn header(prefix: &[u8], revision: i64) -> Self {
        let (prefix, prefix_base64) = text_or_base64(prefix);
        Self {
            pintle_export: Some(VERSION),
            revision: Some(revision),
            prefix,
            prefix_base64,
            ..Self::default()
        }
    }

    pub(crate) fn of_key(kv: &KeyValue) -> Self {
        let ((key, key_base64), (value, value_base64)) =
            (text_or_base64(&kv.key), text_or_base64(&kv.value));
        let lease = (kv.lease != 0).then(|| format!("{:016x}", kv.lease));
        Self { key, key_base64, value, value_base64, lease, ..Self::default() }
    }

    pub(crate) fn end() -> Self {
        Self { end: Some(true), ..Self::default() }
    }

    /// Returns the JSON with a line break.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut text = serde_json::to_vec(self).expect("a line can be serialized");
        text.push(b'\n');
        text
    }

    /// Returns whether the line could have been made from the output of `get`.
    fn has_key_like_base64(&self) -> bool {
        self.key.as_ref().is_some_and(|key| STANDARD.decode(key).is_ok())
    }

    /// Converts a line whose fields `key` and `value` have this encoding.
    fn into_item(mut self, encoding: Encoding) -> Result<Item, String> {
        if encoding == Encoding::Base64 && self.key_base64.is_none() {
            self.key_base64 = self.key.take();
        }
        if encoding != Encoding::Text && self.value_base64.is_none() {
            self.value_base64 = self.value.take();
        }
        match self.pintle_export {
            _ if self == Self::end() => Ok(Item::End),
            Some(VERSION) => bytes_of("prefix", self.prefix, self.prefix_base64).map(Item::Header),
            Some(other) => Err(format!("the export has format {other}: use a newer pintle")),
            None => {
                let lease = u64::from_str_radix(self.lease.as_deref().unwrap_or("0"), 16);
                Ok(Item::Key(PutRequest {
                    key: bytes_of("key", self.key, self.key_base64)?,
                    value: bytes_of("value", self.value, self.value_base64)?,
                    lease: lease.map_err(|_| "the lease is not a hexadecimal id")?.cast_signed(),
                    ..PutRequest::default()
                }))
            }
        }
    }
}

/// Text stays readable. Bytes that only happen to be UTF-8 would take six characters each.
fn text_or_base64(bytes: &[u8]) -> (Option<String>, Option<String>) {
    let is_binary = bytes.iter().any(|it| it.is_ascii_control() && !it.is_ascii_whitespace());
    match str::from_utf8(bytes) {
        Ok(text) if !is_binary => (Some(text.to_owned()), None),
        _ => (None, Some(STANDARD.encode(bytes))),
    }
}

fn bytes_of(name: &str, text: Option<String>, base64: Option<String>) -> Result<Bytes, String> {
    match (text, base64) {
        (Some(text), None) => Ok(text.into()),
        (None, Some(base64)) => from_base64(name, &base64),
        _ => Err(format!("the line needs either \"{name}\" or \"{name}_base64\"")),
    }
}

fn from_base64(name: &str, text: &str) -> Result<Bytes, String> {
    // The program base64 breaks its lines, and Go ignores that.
    let text = text.replace(['\r', '\n'], "");
    STANDARD.decode(text).map(Bytes::from).map_err(|_| format!("the {name} is not valid base64"))
}
