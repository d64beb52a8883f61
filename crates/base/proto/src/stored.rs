//! Decoding of log entries and db records, which must accept whatever etcd has stored.
//!
//! etcd passes parts of a client's request on without looking at them, and the generated decoders
//! refuse some of these:
//!
//! | content | accepted by etcd |
//! |---|---|
//! | a known field with another wire type, which Go takes for an unknown field | since 3.7 |
//! | unknown fields that are groups, nested deeper than 100 | since 3.5 |
//! | unknown fields with numbers or values that overflow, or groups with another end | 3.5, 3.6 |
//! | strings that are not UTF-8 | up to 3.6 |
//! | more than [`MAX_TXN_LEVELS`](crate::MAX_TXN_LEVELS) nested transactions | up to 3.6 |
//!
//! Such a message is first rewritten with only its known fields, and with
//! [escaped](crate::byte_text) strings.

use bytes::Bytes;
use prost::encoding::encode_varint;
use prost::{DecodeError, Message};

use crate::authpb::User;
use crate::byte_text;
use crate::etcdserverpb::InternalRaftRequest;
use crate::generated_json::INTERNAL_RAFT_REQUEST;
use crate::json::{Field, Kind, Schema};
use crate::nested_txn::{descend, with_levels};

static USER: Schema = Schema {
    name: "authpb.User",
    fields: &[
        Field::new(1, "name", "name", Kind::Bytes),
        Field::new(2, "password", "password", Kind::Bytes),
        Field::new(3, "roles", "roles", Kind::String).list(),
        Field::new(4, "options", "options", Kind::Message(&USER_OPTIONS)),
    ],
};
static USER_OPTIONS: Schema = Schema {
    name: "authpb.UserAddOptions",
    fields: &[Field::new(1, "no_password", "noPassword", Kind::Bool)],
};

// The wire types.
const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const DELIMITED: u64 = 2;
const START_GROUP: u64 = 3;
const END_GROUP: u64 = 4;
const FIXED_32: u64 = 5;

/// The bytes of the length of a rewritten message. The size is fixed, so that the length can be
/// filled in after the content.
const LENGTH_BYTES: usize = 5;

/// Decodes the request of a log entry. It usually shares the memory of `data`.
pub fn decode_request(data: &Bytes) -> Result<InternalRaftRequest, DecodeError> {
    with_levels(usize::MAX, || decode(INTERNAL_RAFT_REQUEST, data.clone()))
}

/// Decodes a record of the bucket `authUsers`.
pub fn decode_user(record: &[u8]) -> Result<User, DecodeError> {
    decode(&USER, Bytes::copy_from_slice(record))
}

fn decode<M: Message + Default>(schema: &Schema, data: Bytes) -> Result<M, DecodeError> {
    M::decode(data.clone()).or_else(|error| {
        let mut known = Vec::with_capacity(data.len());
        copy_known_fields(schema, &data, &mut known).ok_or(error)?;
        M::decode(Bytes::from(known))
    })
}

/// Appends the known fields of a message. Returns `None` if Go could not read it either.
fn copy_known_fields(schema: &Schema, mut rest: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let mut open_groups = 0_usize;
    while !rest.is_empty() {
        let tag = read_varint(&mut rest)?;
        let value = read_value(tag & 7, &mut rest)?;
        match tag & 7 {
            START_GROUP => open_groups += 1,
            END_GROUP => open_groups = open_groups.checked_sub(1)?,
            _ => {}
        }
        let field = schema.fields.iter().find(|field| field.tag() == tag);
        let Some(field) = field.filter(|_| open_groups == 0) else { continue };
        encode_varint(tag, out);
        match field.kind {
            Kind::Message(inner) => descend(|| copy_message(inner, value, out))?,
            Kind::String => write_delimited(byte_text::from_field(value).as_bytes(), out),
            Kind::Bytes => write_delimited(value, out),
            _ => out.extend_from_slice(value),
        }
    }
    (open_groups == 0).then_some(())
}

/// Appends the known fields of a message, after their length.
fn copy_message(schema: &Schema, message: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let start = out.len();
    out.extend([0; LENGTH_BYTES]);
    copy_known_fields(schema, message, out)?;
    let length = u64::try_from(out.len() - start - LENGTH_BYTES).ok()?;
    for (place, byte) in out.get_mut(start..)?.iter_mut().take(LENGTH_BYTES).enumerate() {
        let continues = if place + 1 < LENGTH_BYTES { 0x80 } else { 0 };
        *byte = ((length >> (7 * place)) & 0x7f) as u8 | continues;
    }
    Some(())
}

fn write_delimited(value: &[u8], out: &mut Vec<u8>) {
    encode_varint(value.len() as u64, out);
    out.extend_from_slice(value);
}

/// Takes the bytes of a value, without a length before them.
fn read_value<'a>(wire_type: u64, rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = match wire_type {
        VARINT => varint_length(rest)?,
        FIXED_64 => 8,
        DELIMITED => usize::try_from(read_varint(rest)?).ok()?,
        START_GROUP | END_GROUP => 0,
        FIXED_32 => 4,
        _ => return None,
    };
    rest.split_off(..length)
}

/// Reads a number. Bits beyond the 64th are dropped, as in etcd up to 3.6.
fn read_varint(rest: &mut &[u8]) -> Option<u64> {
    let bytes = rest.split_off(..varint_length(rest)?)?;
    Some(bytes.iter().rev().fold(0, |value, byte| (value << 7) | u64::from(byte & 0x7f)))
}

fn varint_length(bytes: &[u8]) -> Option<usize> {
    bytes.iter().take(10).position(|byte| *byte < 0x80).map(|last| last + 1)
}
