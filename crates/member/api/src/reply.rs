//! Encodes the results of applied requests as gRPC responses.

mod parts;

use bytes::Bytes;
use pintle_mvcc::RangeSize;
use pintle_proto::Message;
use pintle_proto::etcdserverpb::{
    AlarmResponse, AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse,
    AuthUserGetResponse, AuthUserListResponse, AuthenticateResponse, CompactionResponse,
    LeaseGrantResponse, LeaseRevokeResponse, ResponseHeader,
};
use pintle_state::{AuthReply, DeleteRangeReply, OpReply, PutReply, RangeReply, Reply, TxnReply};

use crate::encode::{Encoder, field_len};

pub(crate) use parts::{PLACEHOLDER_ROW, ReplyParts, Row};

/// Capacity for a header with all fields.
const HEADER_CAPACITY: usize = 48;

/// Encodes the reply to a proposed request. As in etcd, the headers inside a transaction contain
/// only a revision.
pub(crate) fn encode(header: ResponseHeader, reply: &Reply) -> Bytes {
    let header_with = |revision| header_with(header, revision);
    let message: Vec<u8> = match reply {
        Reply::Range(reply) => return range(header_with(reply.revision), reply),
        Reply::Put(reply) => return put(header_with(reply.revision), reply),
        Reply::DeleteRange(reply) => return delete_range(header_with(reply.revision), reply),
        Reply::Txn(reply) => return txn(header_with(reply.revision), reply),
        Reply::Auth(reply) => auth(header, reply),
        Reply::Nothing | Reply::Compaction | Reply::LeaseCheckpoint | Reply::V2(_) => {
            CompactionResponse { header: Some(header) }.encode_to_vec()
        }
        Reply::LeaseGrant { id, ttl } => {
            LeaseGrantResponse { header: Some(header), id: id.0, ttl: *ttl, error: String::new() }
                .encode_to_vec()
        }
        Reply::LeaseRevoke(_) => LeaseRevokeResponse { header: Some(header) }.encode_to_vec(),
        Reply::Alarm(alarms) => {
            AlarmResponse { header: Some(header), alarms: alarms.clone() }.encode_to_vec()
        }
    };
    Bytes::from(message)
}

/// Returns the header with the revision of a reply, if that has one.
fn header_with(header: ResponseHeader, revision: i64) -> ResponseHeader {
    if revision == 0 { header } else { ResponseHeader { revision, ..header } }
}

/// Returns the header of an operation in a transaction.
fn revision_header(revision: i64) -> ResponseHeader {
    ResponseHeader { revision, ..ResponseHeader::default() }
}

/// Encodes a reply of the Auth service.
fn auth(header: ResponseHeader, reply: &AuthReply) -> Vec<u8> {
    let header = Some(header);
    match reply {
        // All responses with only a header are encoded alike.
        AuthReply::Done => CompactionResponse { header }.encode_to_vec(),
        AuthReply::Status { enabled, revision } => {
            AuthStatusResponse { header, enabled: *enabled, auth_revision: *revision }
                .encode_to_vec()
        }
        AuthReply::Authenticated { token, .. } => {
            AuthenticateResponse { header, token: token.clone() }.encode_to_vec()
        }
        AuthReply::UserRoles(roles) => {
            AuthUserGetResponse { header, roles: roles.clone() }.encode_to_vec()
        }
        AuthReply::Users(users) => {
            AuthUserListResponse { header, users: users.clone() }.encode_to_vec()
        }
        AuthReply::Permissions(perm) => {
            AuthRoleGetResponse { header, perm: perm.clone() }.encode_to_vec()
        }
        AuthReply::Roles(roles) => {
            AuthRoleListResponse { header, roles: roles.clone() }.encode_to_vec()
        }
    }
}

/// Returns the number and the total length of the key-value pairs in a reply.
pub(crate) fn rows_size(reply: &Reply) -> RangeSize {
    match reply {
        Reply::Range(reply) => size_of_rows(&reply.kvs),
        Reply::Put(reply) => size_of_rows(reply.prev_kv.as_slice()),
        Reply::DeleteRange(reply) => size_of_rows(&reply.prev_kvs),
        Reply::Txn(reply) => txn_rows_size(reply),
        _ => RangeSize::default(),
    }
}

fn txn_rows_size(reply: &TxnReply) -> RangeSize {
    let op_rows_size = |op: &OpReply| match op {
        OpReply::Range(reply) => size_of_rows(&reply.kvs),
        OpReply::Put(reply) => size_of_rows(reply.prev_kv.as_slice()),
        OpReply::DeleteRange(reply) => size_of_rows(&reply.prev_kvs),
        OpReply::Txn(reply) => pintle_proto::descend(|| txn_rows_size(reply)),
        OpReply::Empty => RangeSize::default(),
    };
    reply.responses.iter().fold(RangeSize::default(), |sum, op| sum + op_rows_size(op))
}

pub(crate) fn size_of_rows(rows: &[Bytes]) -> RangeSize {
    RangeSize { rows: rows.len(), bytes: rows.iter().map(Bytes::len).sum(), copied_bytes: 0 }
}

/// Encodes a `RangeResponse`.
pub(crate) fn range(header: ResponseHeader, reply: &RangeReply) -> Bytes {
    let mut encoder = Encoder::with_capacity(fields_len(&reply.kvs) + HEADER_CAPACITY + 16);
    encoder.header(&header);
    for kv in &reply.kvs {
        encoder.bytes(2, kv);
    }
    encoder.bool(3, reply.more).int64(4, reply.count);
    encoder.finish()
}

/// Encodes rows of a `RangeResponse`.
pub(crate) fn rows(kvs: &[Bytes]) -> Bytes {
    let mut encoder = Encoder::with_capacity(fields_len(kvs));
    for kv in kvs {
        encoder.bytes(2, kv);
    }
    encoder.finish()
}

fn fields_len(kvs: &[Bytes]) -> usize {
    kvs.iter().map(|kv| field_len(kv.len())).sum()
}

fn put(header: ResponseHeader, reply: &PutReply) -> Bytes {
    let prev_bytes = reply.prev_kv.as_ref().map_or(0, Bytes::len);
    let mut encoder = Encoder::with_capacity(prev_bytes + HEADER_CAPACITY + 8);
    encoder.header(&header);
    if let Some(kv) = &reply.prev_kv {
        encoder.bytes(2, kv);
    }
    encoder.finish()
}

fn delete_range(header: ResponseHeader, reply: &DeleteRangeReply) -> Bytes {
    let mut encoder = Encoder::with_capacity(fields_len(&reply.prev_kvs) + HEADER_CAPACITY + 16);
    encoder.header(&header).int64(2, reply.deleted);
    for kv in &reply.prev_kvs {
        encoder.bytes(3, kv);
    }
    encoder.finish()
}

fn txn(header: ResponseHeader, reply: &TxnReply) -> Bytes {
    let mut encoder = Encoder::with_capacity(256);
    encoder.header(&header).bool(2, reply.succeeded);
    for op in &reply.responses {
        encoder.bytes(3, &response_op(op));
    }
    encoder.finish()
}

/// Encodes a `ResponseOp`.
fn response_op(op: &OpReply) -> Bytes {
    let (field, message) = match op {
        OpReply::Range(reply) => (1, range(revision_header(reply.revision), reply)),
        OpReply::Put(reply) => (2, put(revision_header(reply.revision), reply)),
        OpReply::DeleteRange(reply) => (3, delete_range(revision_header(reply.revision), reply)),
        OpReply::Txn(reply) => {
            (4, pintle_proto::descend(|| txn(revision_header(reply.revision), reply)))
        }
        OpReply::Empty => return Bytes::new(),
    };
    let mut encoder = Encoder::with_capacity(field_len(message.len()));
    encoder.bytes(field, &message);
    encoder.finish()
}

#[cfg(test)]
mod tests {
    use pintle_proto::etcdserverpb::response_op::Response;
    use pintle_proto::etcdserverpb::{PutResponse, RangeResponse, ResponseOp, TxnResponse};
    use pintle_proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn a_txn_reply_is_encoded_as_a_txn_response() {
        let kv = KeyValue { key: Bytes::from("k"), mod_revision: 3, ..Default::default() };
        let rows =
            RangeReply { revision: 4, kvs: vec![kv.encode_to_vec().into()], more: true, count: 9 };
        let nested = TxnReply { revision: 0, succeeded: false, responses: vec![] };
        let reply = TxnReply {
            revision: 5,
            succeeded: true,
            responses: vec![
                OpReply::Range(rows),
                OpReply::Put(PutReply { revision: 5, prev_kv: None }),
                OpReply::Txn(nested),
                OpReply::Empty,
            ],
        };
        let header = |revision| ResponseHeader { revision, ..Default::default() };
        let op = |response| ResponseOp { response: Some(response) };
        let expected = TxnResponse {
            header: Some(ResponseHeader { cluster_id: 1, member_id: 2, revision: 5, raft_term: 3 }),
            succeeded: true,
            responses: vec![
                op(Response::ResponseRange(RangeResponse {
                    header: Some(header(4)),
                    kvs: vec![kv],
                    more: true,
                    count: 9,
                })),
                op(Response::ResponsePut(PutResponse { header: Some(header(5)), prev_kv: None })),
                op(Response::ResponseTxn(TxnResponse {
                    header: Some(header(0)),
                    ..Default::default()
                })),
                ResponseOp { response: None },
            ],
        };
        let header = ResponseHeader { cluster_id: 1, member_id: 2, revision: 9, raft_term: 3 };
        assert_eq!(encode(header, &Reply::Txn(reply)), expected.encode_to_vec());
    }
}
