//! Histories of client requests.

use pintle_proto::etcdserverpb::request_op;
use pintle_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use pintle_proto::mvccpb::KeyValue;

use super::{Answer, Timestamp};

/// A client request on keys.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    /// A range request. A serializable one may return an older state.
    Range(RangeRequest),
    /// A put request.
    Put(PutRequest),
    /// A delete range request.
    DeleteRange(DeleteRangeRequest),
    /// A transaction.
    Txn(TxnRequest),
    /// The revocation of a lease, which deletes its keys.
    LeaseRevoke(i64),
}

impl From<request_op::Request> for Request {
    fn from(request: request_op::Request) -> Self {
        match request {
            request_op::Request::RequestRange(range) => Self::Range(range),
            request_op::Request::RequestPut(put) => Self::Put(put),
            request_op::Request::RequestDeleteRange(delete) => Self::DeleteRange(delete),
            request_op::Request::RequestTxn(txn) => Self::Txn(txn),
        }
    }
}

/// The result of a request.
#[derive(Debug, Clone, PartialEq)]
pub enum Outcome {
    /// The request was applied and answered.
    Answered {
        /// The time when the answer arrived.
        returned: Timestamp,
        /// The answer.
        answer: Answer,
    },
    /// It may have been applied, may still be applied, or may be lost, for example after a timeout.
    Unknown,
}

/// A request of a client. A history does not contain requests that were certainly not applied,
/// because they were rejected or not proposed.
#[derive(Debug, Clone, PartialEq)]
pub struct Operation {
    /// The client, for messages only.
    pub client: u64,
    /// The time when the request was sent.
    pub called: Timestamp,
    /// The request.
    pub request: Request,
    /// The result.
    pub outcome: Outcome,
}

/// A change that a watcher has received.
#[derive(Debug, Clone, PartialEq)]
pub struct SeenEvent {
    /// The time when it arrived.
    pub at: Timestamp,
    /// Set for a deletion, which contains only key and revision.
    pub deleted: bool,
    /// The key-value pair.
    pub kv: KeyValue,
}

/// All requests and watch events of a period.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// The revision at the start, 1 for a new cluster (0 means the same).
    pub revision: i64,
    /// The key-value pairs at the start.
    pub rows: Vec<KeyValue>,
    /// The requests in any order.
    pub operations: Vec<Operation>,
    /// Received watch events in any order. They help to determine which unanswered requests were
    /// applied.
    pub events: Vec<SeenEvent>,
    /// The highest revision of all compaction requests, 0 for none.
    pub compacted: i64,
}
