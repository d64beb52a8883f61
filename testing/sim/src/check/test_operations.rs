//! Operations for the tests of the checkers.

use bytes::Bytes;
use pintle_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use pintle_proto::etcdserverpb::request_op;
use pintle_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use pintle_proto::mvccpb::KeyValue;

use super::{Answer, Operation, Outcome, Request, Timestamp};

pub(super) fn kv(key: &str, value: &str, created: i64, revision: i64, version: i64) -> KeyValue {
    KeyValue {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        create_revision: created,
        mod_revision: revision,
        version,
        lease: 0,
    }
}

fn put_request(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        ..PutRequest::default()
    }
}

fn operation(
    called: Timestamp,
    returned: Timestamp,
    request: Request,
    answer: Answer,
) -> Operation {
    let outcome = Outcome::Answered { returned, answer };
    Operation { client: 1, called, request, outcome }
}

pub(super) fn put(called: Timestamp, returned: Timestamp, value: &str, revision: i64) -> Operation {
    let answer = Answer::Put { revision, prev_kv: None };
    operation(called, returned, Request::Put(put_request("k", value)), answer)
}

/// A put without an answer.
pub(super) fn lost_put(called: Timestamp, value: &str) -> Operation {
    let request = Request::Put(put_request("k", value));
    Operation { client: 2, called, request, outcome: Outcome::Unknown }
}

pub(super) fn get(
    called: Timestamp,
    returned: Timestamp,
    revision: i64,
    found: Option<KeyValue>,
) -> Operation {
    let range = RangeRequest { key: Bytes::from_static(b"k"), ..RangeRequest::default() };
    let kvs: Vec<KeyValue> = found.into_iter().collect();
    let answer = Answer::Range { revision, count: kvs.len(), more: false, kvs };
    operation(called, returned, Request::Range(range), answer)
}

/// Like [`get`], at an older revision.
pub(super) fn get_at(
    called: Timestamp,
    at: i64,
    revision: i64,
    found: Option<KeyValue>,
) -> Operation {
    let mut operation = get(called, called + 1, revision, found);
    if let Request::Range(range) = &mut operation.request {
        range.revision = at;
    }
    operation
}

pub(super) fn delete(
    called: Timestamp,
    returned: Timestamp,
    revision: i64,
    deleted: usize,
) -> Operation {
    let delete = DeleteRangeRequest { key: Bytes::from_static(b"k"), ..Default::default() };
    let answer = Answer::Delete { revision, deleted, prev_kvs: Vec::new() };
    operation(called, returned, Request::DeleteRange(delete), answer)
}

/// A txn that puts if the key has the expected revision, and reads it otherwise.
pub(super) fn put_if(expected: i64, value: &str) -> Request {
    let compare = Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Mod as i32,
        key: Bytes::from_static(b"k"),
        range_end: Bytes::new(),
        target_union: Some(TargetUnion::ModRevision(expected)),
    };
    let put = request_op::Request::RequestPut(put_request("k", value));
    let range = RangeRequest { key: Bytes::from_static(b"k"), ..RangeRequest::default() };
    let range = request_op::Request::RequestRange(range);
    Request::Txn(TxnRequest {
        compare: vec![compare],
        success: vec![RequestOp { request: Some(put) }],
        failure: vec![RequestOp { request: Some(range) }],
    })
}

pub(super) fn txn(
    called: Timestamp,
    returned: Timestamp,
    request: Request,
    revision: i64,
    read: Option<KeyValue>,
) -> Operation {
    let succeeded = read.is_none();
    let op = match read {
        None => Answer::Put { revision, prev_kv: None },
        Some(kv) => Answer::Range { revision, count: 1, more: false, kvs: vec![kv] },
    };
    let answer = Answer::Txn { revision, succeeded, ops: vec![op] };
    operation(called, returned, request, answer)
}
