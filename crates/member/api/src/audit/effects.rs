//! The effects of a call: the operations that were executed, and the revision that they created.

use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use pintle_env::Unpoisoned as _;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, TxnRequest};
use pintle_state::{OpReply, Reply, TxnReply};
use serde_json::{Value, json};

use super::targets::{lease_id, member_id};
use super::{MAX_KEYS, printable};

/// The effects of a running call, which its handler records. Locks and elections call the handlers
/// of the KV service, so they can have the effects of several requests.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedEffects(Arc<Mutex<Effects>>);

impl SharedEffects {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Effects> {
        self.0.lock().unpoisoned()
    }
}

/// The effects of a call. They include no value.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// The last revision that the call has created. No other call has the same.
    revision: Option<i64>,
    /// Whether the comparisons of the outermost transaction held.
    succeeded: Option<bool>,
    operations: Vec<Value>,
    more_operations: usize,
    lease: Option<i64>,
    is_expiry: bool,
    /// The keys of a revoked lease, which its request does not name.
    pub(super) lease_keys: Vec<Bytes>,
    pub(crate) added_member: Option<u64>,
}

impl Effects {
    pub(super) fn of_expiry(lease: i64, keys: &[Bytes], revision: i64) -> Self {
        let mut effects = Self { lease: Some(lease), is_expiry: true, ..Self::default() };
        effects.add_revoke(keys, revision);
        effects
    }

    /// Records a put, a deletion or a transaction, given its encoded request.
    pub(crate) fn add_kv_reply(&mut self, request: Bytes, reply: &Reply) {
        // The handler has decoded the same request, so this does not fail.
        let _ = match reply {
            Reply::Put(reply) => {
                PutRequest::decode(request).map(|put| self.add_put(&put, reply.revision))
            }
            Reply::DeleteRange(reply) => DeleteRangeRequest::decode(request)
                .map(|it| self.add_delete(&it.key, &it.range_end, reply.deleted, reply.revision)),
            Reply::Txn(reply) => {
                self.succeeded = Some(reply.succeeded);
                TxnRequest::decode(request).map(|txn| self.add_txn(&txn, reply))
            }
            _ => Ok(()),
        };
    }

    /// Records the grant or the revocation of a lease. Ignores other replies.
    pub(crate) fn add_lease_reply(&mut self, reply: &Reply, revision: i64) {
        match reply {
            Reply::LeaseGrant { id, .. } => self.lease = Some(id.0),
            Reply::LeaseRevoke(keys) => self.add_revoke(keys, revision),
            _ => {}
        }
    }

    fn add_revoke(&mut self, keys: &[Bytes], revision: i64) {
        keys.iter().for_each(|key| self.add_delete(key, b"", 1, revision));
        self.lease_keys = keys.to_vec();
    }

    fn add_txn(&mut self, txn: &TxnRequest, reply: &TxnReply) {
        let branch = if reply.succeeded { &txn.success } else { &txn.failure };
        for (op, reply) in branch.iter().zip(&reply.responses) {
            match (&op.request, reply) {
                (Some(Request::RequestRange(range)), _) => {
                    self.add_operation("get", &range.key, &range.range_end);
                }
                (Some(Request::RequestPut(put)), OpReply::Put(reply)) => {
                    self.add_put(put, reply.revision)
                }
                (Some(Request::RequestDeleteRange(it)), OpReply::DeleteRange(reply)) => {
                    self.add_delete(&it.key, &it.range_end, reply.deleted, reply.revision);
                }
                (Some(Request::RequestTxn(nested)), OpReply::Txn(reply)) => {
                    pintle_proto::descend(|| self.add_txn(nested, reply));
                }
                _ => {}
            }
        }
    }

    fn add_put(&mut self, put: &PutRequest, revision: i64) {
        self.revision = Some(revision);
        if let Some(operation) = self.add_operation("put", &put.key, b"")
            && put.lease != 0
        {
            operation["lease"] = lease_id(put.lease);
        }
    }

    fn add_delete(&mut self, key: &[u8], range_end: &[u8], deleted: i64, revision: i64) {
        if deleted > 0 {
            self.revision = Some(revision);
        }
        if let Some(operation) = self.add_operation("delete", key, range_end) {
            operation["deleted"] = json!(deleted);
        }
    }

    /// Adds an operation and returns it, or only counts it if the line is full.
    fn add_operation(&mut self, name: &str, key: &[u8], range_end: &[u8]) -> Option<&mut Value> {
        if self.operations.len() == MAX_KEYS {
            self.more_operations += 1;
            return None;
        }
        let mut operation = json!({ "op": name, "key": printable(key) });
        if !range_end.is_empty() {
            operation["range_end"] = json!(printable(range_end));
        }
        self.operations.push(operation);
        self.operations.last_mut()
    }

    /// Adds the fields that have a content to a line.
    pub(super) fn add_fields(&self, line: &mut Value) {
        let fields = [
            ("revision", self.revision.map(Value::from)),
            ("succeeded", self.succeeded.map(Value::from)),
            ("operations", (!self.operations.is_empty()).then(|| json!(self.operations))),
            ("more_operations", (self.more_operations > 0).then(|| json!(self.more_operations))),
            ("lease", self.lease.map(lease_id)),
            ("lease_expired", self.is_expiry.then_some(Value::Bool(true))),
            ("target_member", self.added_member.map(member_id)),
        ];
        for (name, value) in fields {
            if let Some(value) = value {
                line[name] = value;
            }
        }
    }
}
