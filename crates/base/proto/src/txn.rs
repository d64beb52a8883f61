//! Conditions, operations and responses of transactions.

use bytes::Bytes;

use crate::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use crate::etcdserverpb::request_op::Request;
use crate::etcdserverpb::response_op::Response;
use crate::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseOp,
};
use crate::mvccpb::KeyValue;

/// Returns the condition that a key has this create revision; 0 means that it does not exist.
pub fn has_create_revision(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Compare::default()
    }
}

/// Returns the operation that reads a key or a range.
pub fn range(request: RangeRequest) -> RequestOp {
    RequestOp { request: Some(Request::RequestRange(request)) }
}

/// Returns the operation that writes a key.
pub fn put(key: Bytes, value: Bytes, lease: i64) -> RequestOp {
    let request = PutRequest { key, value, lease, ..Default::default() };
    RequestOp { request: Some(Request::RequestPut(request)) }
}

/// Returns the operation that deletes a key.
pub fn delete(key: Bytes) -> RequestOp {
    let request = DeleteRangeRequest { key, ..Default::default() };
    RequestOp { request: Some(Request::RequestDeleteRange(request)) }
}

/// Returns the first key of the range response at an index of a transaction's responses.
pub fn first_kv(responses: &[ResponseOp], index: usize) -> Option<&KeyValue> {
    match responses.get(index)?.response.as_ref()? {
        Response::ResponseRange(range) => range.kvs.first(),
        _ => None,
    }
}
