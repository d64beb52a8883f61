//! Encoded sizes of responses, for the log. They are computed without encoding.

use bytes::Bytes;
use pintle_state::{DeleteRangeReply, OpReply, PutReply, RangeReply, Reply, TxnReply};

/// Formats the size of a response as in etcd's log, like `size:4`. Headers count with their
/// revision only.
pub(crate) fn size_text(reply: &Reply) -> String {
    let size = match reply {
        Reply::Range(rows) => range(rows),
        Reply::Put(reply) => put(reply),
        Reply::DeleteRange(reply) => delete_range(reply),
        Reply::Txn(reply) => txn(reply),
        Reply::LeaseGrant { id, ttl } => int_field_size(id.0) + int_field_size(*ttl),
        Reply::Nothing | Reply::V2(_) => return String::new(),
        Reply::Compaction
        | Reply::LeaseRevoke(_)
        | Reply::LeaseCheckpoint
        | Reply::Alarm(_)
        | Reply::Auth(_) => 0,
    };
    format!("size:{size}")
}

/// Returns the size of a `RangeResponse`.
pub(crate) fn range(reply: &RangeReply) -> usize {
    let rows = repeated_field_size(&reply.kvs);
    header(reply.revision) + rows + usize::from(reply.more) * 2 + int_field_size(reply.count)
}

/// Returns the size of a `TxnResponse`.
pub(crate) fn txn(reply: &TxnReply) -> usize {
    let ops: usize = reply.responses.iter().map(|op| field_size(op_reply(op))).sum();
    header(reply.revision) + usize::from(reply.succeeded) * 2 + ops
}

fn put(reply: &PutReply) -> usize {
    header(reply.revision) + reply.prev_kv.as_ref().map_or(0, |kv| field_size(kv.len()))
}

fn delete_range(reply: &DeleteRangeReply) -> usize {
    header(reply.revision) + int_field_size(reply.deleted) + repeated_field_size(&reply.prev_kvs)
}

fn op_reply(op: &OpReply) -> usize {
    field_size(match op {
        OpReply::Range(reply) => range(reply),
        OpReply::Put(reply) => put(reply),
        OpReply::DeleteRange(reply) => delete_range(reply),
        OpReply::Txn(reply) => pintle_proto::descend(|| txn(reply)),
        OpReply::Empty => return 0,
    })
}

fn header(revision: i64) -> usize {
    field_size(int_field_size(revision))
}

fn repeated_field_size(kvs: &[Bytes]) -> usize {
    kvs.iter().map(|kv| field_size(kv.len())).sum()
}

/// Returns the size of a field with a message of `len` bytes and a field number below 16.
fn field_size(len: usize) -> usize {
    1 + varint_size(len as u64) + len
}

/// Returns the size of a field with an integer and a field number below 16. Zero is not encoded.
fn int_field_size(value: i64) -> usize {
    if value == 0 { 0 } else { 1 + varint_size(value.cast_unsigned()) }
}

fn varint_size(value: u64) -> usize {
    (64 - (value | 1).leading_zeros() as usize).div_ceil(7)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected sizes are from the log of etcd 3.7.1.
    #[test]
    fn sizes_are_those_of_etcds_messages() {
        let put = PutReply { revision: 2, prev_kv: None };
        assert_eq!(size_text(&Reply::Put(put.clone())), "size:4");
        let nothing = RangeReply { revision: 4, ..Default::default() };
        let reply = TxnReply {
            revision: 4,
            succeeded: true,
            responses: vec![OpReply::Range(nothing.clone())],
        };
        assert_eq!(range(&nothing), 4);
        assert_eq!(txn(&reply), 14);
        assert_eq!(varint_size(127), 1);
        assert_eq!(varint_size(128), 2);
        assert_eq!(varint_size(u64::MAX), 10);
    }
}
