use bytes::Bytes;
use pintle_mvcc::{KeyRange, KvFields, RangeResult, TxnResult, WriteTxn};
use pintle_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};

use super::plan::Op;
use super::{Plan, UnchangedTxn, plan, to_mvcc_range};
use crate::lease::Leases;
use crate::reply::{DeleteRangeReply, OpReply, PutReply, RangeReply, TxnReply};
use crate::{Error, LeaseId, Rejected};

/// Executes puts, deletes and txns in an mvcc write transaction, and updates the attached keys of
/// leases.
pub(crate) struct TxnExecutor<'a> {
    pub(crate) txn: WriteTxn<'a>,
    pub(crate) leases: &'a Leases,
    /// Whether a client waits for the reply. Otherwise ranges are not read, because they change
    /// nothing.
    pub(crate) reply_wanted: bool,
}

impl TxnExecutor<'_> {
    /// Executes a plan. `Plan::check` must have succeeded, so no operation can be rejected.
    pub(crate) fn run(&mut self, plan: &Plan<'_>) -> Result<TxnReply, Error> {
        let mut reply = self.run_nested(plan)?;
        reply.revision = self.txn.revision();
        Ok(reply)
    }

    fn run_nested(&mut self, plan: &Plan<'_>) -> Result<TxnReply, Error> {
        let mut responses = Vec::with_capacity(plan.ops.len());
        for op in &plan.ops {
            responses.push(match op {
                Op::Range(range) => OpReply::Range(self.range(range)?),
                Op::Put(put) => OpReply::Put(self.put(put)?),
                Op::DeleteRange(delete) => OpReply::DeleteRange(self.delete_range(delete)?),
                Op::Txn(nested) => OpReply::Txn(pintle_proto::descend(|| self.run_nested(nested))?),
                Op::Empty => OpReply::Empty,
            });
        }
        // As in etcd, the header of a nested txn has no revision.
        Ok(TxnReply { revision: 0, succeeded: plan.succeeded, responses })
    }

    fn range(&self, range: &RangeRequest) -> Result<RangeReply, Error> {
        if !self.reply_wanted {
            return Ok(RangeReply { revision: self.txn.revision(), ..RangeReply::default() });
        }
        Ok(self.txn.range(&to_mvcc_range(range))?.into())
    }

    fn put(&mut self, put: &PutRequest) -> Result<PutReply, Error> {
        let kept = if put.ignore_value { self.txn.get(&put.key)? } else { None };
        let lease = if put.ignore_lease {
            self.txn.get_from_index(&put.key).map_or(0, |prior| prior.lease())
        } else {
            put.lease
        };
        let value: &[u8] = match &kept {
            Some(kv) => KvFields::parse(kv)?.value,
            None => &put.value,
        };
        let prior = self.txn.put(&put.key, value, lease);
        self.attach(&put.key, LeaseId(lease));
        let prev_kv = match prior.filter(|_| put.prev_kv && self.reply_wanted) {
            Some(prior) => Some(self.txn.encoded_kv(&prior)?),
            None => None,
        };
        Ok(PutReply { revision: self.txn.revision(), prev_kv })
    }

    fn delete_range(&mut self, delete: &DeleteRangeRequest) -> Result<DeleteRangeReply, Error> {
        let range = KeyRange::new(delete.key.clone(), delete.range_end.clone());
        let deleted = self.delete(&range);
        let mut prev_kvs = Vec::new();
        if delete.prev_kv && self.reply_wanted {
            for deleted in &deleted {
                prev_kvs.push(self.txn.encoded_kv(&deleted.previous_kv)?);
            }
        }
        let deleted = i64::try_from(deleted.len()).unwrap_or(i64::MAX);
        Ok(DeleteRangeReply { revision: self.txn.revision(), deleted, prev_kvs })
    }

    /// Deletes the keys of a range and detaches them from their leases.
    pub(crate) fn delete(&mut self, range: &KeyRange) -> Vec<pintle_mvcc::DeletedKey> {
        let deleted = self.txn.delete_range(range);
        if !deleted.is_empty() && !self.leases.read().has_no_attached_keys() {
            // The lock is taken for each key, so that readers need not wait for a large deletion.
            deleted.iter().for_each(|deleted| self.leases.write().detach(&deleted.key));
        }
        deleted
    }

    fn attach(&self, key: &Bytes, lease: LeaseId) {
        if lease.is_none() && self.leases.read().has_no_attached_keys() {
            return;
        }
        if !self.leases.write().attach(key, lease) {
            // Only `ignore_lease` can get here, on a key whose stored lease no longer exists.
            tracing::warn!(%lease, "failed to attach a lease");
        }
    }

    pub(crate) fn finish(self) -> TxnResult {
        self.txn.finish()
    }
}

/// Checks and executes a put outside of a txn.
pub(crate) fn single_put(
    executor: &mut TxnExecutor<'_>,
    put: &PutRequest,
) -> Result<Result<PutReply, Rejected>, Error> {
    let before = UnchangedTxn { txn: &executor.txn, compact_revision: -1 };
    let checked = plan::check_put(&before, &executor.leases.read(), put)?;
    Ok(match checked {
        Ok(()) => Ok(executor.put(put)?),
        Err(rejected) => Err(rejected),
    })
}

/// Executes a delete outside of a txn.
pub(crate) fn single_delete_range(
    executor: &mut TxnExecutor<'_>,
    delete: &DeleteRangeRequest,
) -> Result<DeleteRangeReply, Error> {
    executor.delete_range(delete)
}

/// Executes a range outside of a txn.
pub(crate) fn single_range(
    reader: &pintle_mvcc::Reader,
    range: &RangeRequest,
) -> Result<Result<RangeReply, Rejected>, Error> {
    match reader.range(&to_mvcc_range(range)) {
        Ok(ranged) => Ok(Ok(ranged.into())),
        Err(pintle_mvcc::Error::Compacted) => Ok(Err(Rejected::Compacted)),
        Err(pintle_mvcc::Error::FutureRevision) => Ok(Err(Rejected::FutureRevision)),
        Err(error) => Err(error.into()),
    }
}

impl From<RangeResult> for RangeReply {
    fn from(ranged: RangeResult) -> Self {
        let RangeResult { kvs, count, more, revision } = ranged;
        Self { revision, kvs, more, count }
    }
}
