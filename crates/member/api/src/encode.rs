//! Protobuf encoder for replies. It copies stored `KeyValue`s, which are encoded already.

use bytes::Bytes;
use pintle_proto::etcdserverpb::ResponseHeader;
use prost::encoding::encoded_len_varint;

const VARINT: u64 = 0;
const BYTES: u64 = 2;
/// The maximum number of bytes of a varint.
const MAX_VARINT_LEN: usize = 10;

/// A message under construction. Fields with zero values are omitted, as in proto3.
#[derive(Debug, Default)]
pub(crate) struct Encoder {
    out: Vec<u8>,
}

impl Encoder {
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        Self { out: Vec::with_capacity(bytes) }
    }

    /// Appends an `int64`, `uint64` or enum that is not negative.
    pub(crate) fn uint64(&mut self, field: u64, value: u64) -> &mut Self {
        if value != 0 {
            self.varint(field << 3 | VARINT).varint(value);
        }
        self
    }

    /// Appends an `int64`.
    pub(crate) fn int64(&mut self, field: u64, value: i64) -> &mut Self {
        // Protobuf encodes a negative int64 in two's complement.
        self.uint64(field, value as u64)
    }

    pub(crate) fn bool(&mut self, field: u64, value: bool) -> &mut Self {
        self.uint64(field, u64::from(value))
    }

    pub(crate) fn string(&mut self, field: u64, value: &str) -> &mut Self {
        if value.is_empty() { self } else { self.bytes(field, value.as_bytes()) }
    }

    /// Appends an encoded message or `bytes`, even if empty.
    pub(crate) fn bytes(&mut self, field: u64, encoded: &[u8]) -> &mut Self {
        self.begin_message(field, encoded.len()).raw(encoded)
    }

    /// Appends fields that are encoded already.
    pub(crate) fn raw(&mut self, fields: &[u8]) -> &mut Self {
        self.out.extend_from_slice(fields);
        self
    }

    /// Appends the header that every response has as its first field.
    pub(crate) fn header(&mut self, header: &ResponseHeader) -> &mut Self {
        let ResponseHeader { cluster_id, member_id, revision, raft_term } = *header;
        self.begin_message(1, header_len(header));
        self.uint64(1, cluster_id).uint64(2, member_id).int64(3, revision).uint64(4, raft_term)
    }

    fn varint(&mut self, mut value: u64) -> &mut Self {
        if value < 0x80 {
            self.out.push(value as u8);
            return self;
        }
        // One copy is faster than a check of the capacity for each byte.
        let (mut bytes, mut len) = ([0; MAX_VARINT_LEN], 1);
        for byte in &mut bytes {
            *byte = value as u8 & 0x7f;
            value >>= 7;
            if value == 0 {
                break;
            }
            *byte |= 0x80;
            len += 1;
        }
        self.out.extend_from_slice(&bytes[..len]);
        self
    }

    /// Begins a message of exactly `len` bytes, which the caller appends next.
    pub(crate) fn begin_message(&mut self, field: u64, len: usize) -> &mut Self {
        self.varint(field << 3 | BYTES).varint(len as u64)
    }

    pub(crate) fn len(&self) -> usize {
        self.out.len()
    }

    pub(crate) fn finish(self) -> Bytes {
        Bytes::from(self.out)
    }
}

impl AsMut<Vec<u8>> for Encoder {
    fn as_mut(&mut self) -> &mut Vec<u8> {
        &mut self.out
    }
}

/// Returns the number of bytes that [`Encoder::bytes`] appends for a field number below 16.
pub(crate) fn field_len(len: usize) -> usize {
    1 + encoded_len_varint(len as u64) + len
}

/// Returns the number of bytes that [`Encoder::uint64`] appends for a field number below 16.
pub(crate) fn number_len(value: u64) -> usize {
    if value == 0 { 0 } else { 1 + encoded_len_varint(value) }
}

/// Returns the length of an encoded header.
pub(crate) fn header_len(header: &ResponseHeader) -> usize {
    let ResponseHeader { cluster_id, member_id, revision, raft_term } = *header;
    [cluster_id, member_id, revision as u64, raft_term].map(number_len).iter().sum()
}

#[cfg(test)]
mod tests {
    use pintle_proto::Message as _;
    use pintle_proto::etcdserverpb::RangeResponse;
    use pintle_proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn encoded_fields_equal_the_encoded_message() {
        let header = ResponseHeader { revision: -1, cluster_id: u64::MAX, ..Default::default() };
        let kvs: Vec<_> = ["a", "b"]
            .map(|key| KeyValue { key: Bytes::from(key), version: 7, ..Default::default() })
            .into();
        let mut encoder = Encoder::default();
        encoder.header(&header);
        for kv in &kvs {
            encoder.bytes(2, &kv.encode_to_vec());
        }
        encoder.bool(3, true).int64(4, 2);
        let message = RangeResponse { header: Some(header), kvs, more: true, count: 2 };
        assert_eq!(encoder.finish(), message.encode_to_vec());
        let mut encoder = Encoder::default();
        encoder.bytes(2, &[0; 200]);
        assert_eq!(field_len(200), encoder.finish().len());
    }
}
