use pintle_proto::descend;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

use super::{KeyView, compare};
use crate::lease::LeaseTable;
use crate::{Error, LeaseId, Rejected};

/// The operations that a txn will execute, in order.
///
/// All compares, including nested ones, are evaluated on the keys as they are before the txn. So a
/// nested compare does not see the writes of earlier operations.
#[derive(Debug)]
pub(crate) struct Plan<'a> {
    pub(crate) succeeded: bool,
    pub(crate) ops: Vec<Op<'a>>,
}

/// An operation of the selected branch.
#[derive(Debug)]
pub(crate) enum Op<'a> {
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    DeleteRange(&'a DeleteRangeRequest),
    Txn(Plan<'a>),
    /// An operation without a request. It is skipped.
    Empty,
}

impl<'a> Plan<'a> {
    /// Evaluates the compares and selects the branches.
    pub(crate) fn new<V: KeyView>(view: &V, txn: &'a TxnRequest) -> Result<Self, Error> {
        let succeeded = compare::evaluate_all(view, &txn.compare)?;
        let branch = if succeeded { &txn.success } else { &txn.failure };
        let ops = branch.iter().map(|op| Op::new(view, op)).collect::<Result<_, _>>()?;
        Ok(Self { succeeded, ops })
    }

    /// Checks all operations on the keys as they are before the txn. If this succeeds, none of them
    /// can be rejected during execution.
    pub(crate) fn check<V: KeyView>(
        &self,
        view: &V,
        leases: &LeaseTable,
    ) -> Result<Result<(), Rejected>, Error> {
        for op in &self.ops {
            let checked = match op {
                Op::Range(range) => check_range(view, range),
                Op::Put(put) => check_put(view, leases, put)?,
                Op::Txn(nested) => descend(|| nested.check(view, leases))?,
                Op::DeleteRange(_) | Op::Empty => Ok(()),
            };
            if checked.is_err() {
                return Ok(checked);
            }
        }
        Ok(Ok(()))
    }
}

impl Drop for Plan<'_> {
    fn drop(&mut self) {
        descend(|| self.ops.clear());
    }
}

impl<'a> Op<'a> {
    fn new<V: KeyView>(view: &V, op: &'a RequestOp) -> Result<Self, Error> {
        Ok(match &op.request {
            Some(Request::RequestRange(range)) => Self::Range(range),
            Some(Request::RequestPut(put)) => Self::Put(put),
            Some(Request::RequestDeleteRange(delete)) => Self::DeleteRange(delete),
            Some(Request::RequestTxn(txn)) => Self::Txn(descend(|| Plan::new(view, txn))?),
            None => Self::Empty,
        })
    }
}

/// Checks that a revision can be read. Zero means the current revision. Negative numbers are
/// treated as revisions: -1 is readable until the first compaction.
fn check_range<V: KeyView>(view: &V, range: &RangeRequest) -> Result<(), Rejected> {
    if range.revision == 0 {
        Ok(())
    } else if range.revision > view.revision() {
        Err(Rejected::FutureRevision)
    } else if range.revision < view.compact_revision() {
        Err(Rejected::Compacted)
    } else {
        Ok(())
    }
}

/// Checks that the lease exists and, for `ignore_value` and `ignore_lease`, that the key exists.
pub(super) fn check_put<V: KeyView>(
    view: &V,
    leases: &LeaseTable,
    put: &PutRequest,
) -> Result<Result<(), Rejected>, Error> {
    let lease = LeaseId(put.lease);
    if !lease.is_none() && !leases.contains(lease) {
        return Ok(Err(Rejected::LeaseNotFound));
    }
    if (put.ignore_value || put.ignore_lease) && view.get(&put.key)?.is_none() {
        return Ok(Err(Rejected::KeyNotFound));
    }
    Ok(Ok(()))
}

/// Returns whether all operations of both branches are ranges. As in etcd, a nested txn counts as a
/// write, even if it has only ranges.
pub fn is_read_only(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    ops.all(|op| matches!(op.request, Some(Request::RequestRange(_))))
}

/// Returns whether a read-only txn may be served from the local state without a quorum: all its
/// ranges must be serializable. As in etcd, this includes a txn without operations.
pub fn is_serializable(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    ops.all(|op| matches!(&op.request, Some(Request::RequestRange(range)) if range.serializable))
}
