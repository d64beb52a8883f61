//! Decoding of log entries with deeply nested transactions.
//!
//! The generated decoder stops at 49 levels, but a member of etcd proposes as many as its
//! `--max-txn-ops` (128 by default), and every member must apply them. Here each level is decoded
//! on its own.

use bytes::Bytes;
use prost::encoding::{self, DecodeContext, WireType, decode_key};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{InternalRaftRequest, RequestOp, TxnRequest};
use proto::{DecodeError, Message};

/// The number of levels that are decoded here. Applying them must fit the stack of a thread.
const MAX_DEPTH: usize = 1024;

// The numbers of the fields that lead to a transaction.
const ENTRY_TXN: u32 = 6;
const TXN_SUCCESS: u32 = 2;
const TXN_FAILURE: u32 = 3;
const OP_TXN: u32 = 4;

/// Decodes the request of a log entry.
pub(crate) fn decode_request(data: &Bytes) -> Result<InternalRaftRequest, DecodeError> {
    InternalRaftRequest::decode(data.clone()).or_else(|_| {
        let (mut request, mut txns) =
            decode_without::<InternalRaftRequest>(data.clone(), &[ENTRY_TXN])?;
        request.txn = txns.pop().map(|(_, txn)| decode_txn(txn, MAX_DEPTH)).transpose()?;
        Ok(request)
    })
}

fn decode_txn(data: Bytes, depth_left: usize) -> Result<TxnRequest, DecodeError> {
    if depth_left == 0 {
        return TxnRequest::decode(data);
    }
    let (mut txn, ops) = decode_without::<TxnRequest>(data, &[TXN_SUCCESS, TXN_FAILURE])?;
    for (field, op) in ops {
        let (mut op, mut nested) = decode_without::<RequestOp>(op, &[OP_TXN])?;
        if let Some((_, nested)) = nested.pop() {
            op.request = Some(Request::RequestTxn(decode_txn(nested, depth_left - 1)?));
        }
        let branch = if field == TXN_SUCCESS { &mut txn.success } else { &mut txn.failure };
        branch.push(op);
    }
    Ok(txn)
}

/// Decodes a message except for some fields, which are returned encoded, with their numbers.
fn decode_without<M: Message + Default>(
    mut data: Bytes,
    fields: &[u32],
) -> Result<(M, Vec<(u32, Bytes)>), DecodeError> {
    let (mut message, mut skipped) = (M::default(), Vec::new());
    while !data.is_empty() {
        let (field, wire_type) = decode_key(&mut data)?;
        if wire_type == WireType::LengthDelimited && fields.contains(&field) {
            let mut value = Bytes::new();
            encoding::bytes::merge(wire_type, &mut value, &mut data, DecodeContext::default())?;
            skipped.push((field, value));
        } else {
            message.merge_field(field, wire_type, &mut data, DecodeContext::default())?;
        }
    }
    Ok((message, skipped))
}
