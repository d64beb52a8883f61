//! The JSON forms of bytes, revisions and ids. JavaScript would round numbers above 2^53.

use bytes::Bytes;
use pintle_print::Printable;
pub(crate) use pintle_proto::json::base64_text as base64;
use pintle_proto::json::{Alphabet, decode_base64};
use serde::Deserialize;

/// Bytes, in base64.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Base64(pub(crate) Bytes);

/// A revision, or an index of the v2 API, as a decimal text.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Revision(pub(crate) i64);

impl TryFrom<String> for Base64 {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let mut bytes = Vec::new();
        let decoded = decode_base64(text.as_bytes(), Alphabet::Standard, true, &mut bytes);
        decoded.map(|()| Self(bytes.into())).map_err(|_| "bytes are not in base64")
    }
}

impl TryFrom<String> for Revision {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let number = text.parse().ok().filter(|number| (0..i64::MAX).contains(number));
        number.map(Self).ok_or_else(|| format!("{text:?} is not a revision"))
    }
}

/// Returns the id of a lease as etcdctl prints it; `None` for no lease.
pub(crate) fn lease_id(id: i64) -> Option<String> {
    (id != 0).then(|| format!("{id:016x}"))
}

/// Returns what `ctl` prints with `-w json`.
pub(crate) fn as_value(reply: &impl Printable) -> serde_json::Value {
    serde_json::from_str(&reply.json(false)).unwrap_or_default()
}
