//! The storage quota (`--quota-backend-bytes`) and the cost of requests.
//!
//! The costs are etcd's. Unlike etcd, they are compared with the bytes *in use* in the db file and
//! not with the file size. So an operator who deletes keys and compacts can write again without
//! defragmenting. The quota limits the file all the same: once writes extend it although it has
//! free pages, its whole size counts until the next compaction.

use pintle_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op};

use crate::Rejected;

/// Cost of a key in addition to the bytes of key and value.
const KEY_OVERHEAD: u64 = 256;
/// Cost of a lease in bytes.
const LEASE_COST: u64 = 64;
/// The default quota: 2 GiB.
const DEFAULT_BYTES: i64 = 2 * 1024 * 1024 * 1024;

/// Returns the cost of a put in bytes.
pub fn put_cost(put: &PutRequest) -> u64 {
    KEY_OVERHEAD + put.key.len() as u64 + put.value.len() as u64
}

/// Returns the cost of a txn in bytes: that of the more expensive branch, including nested txns. It
/// is zero if the txn puts nothing.
pub fn txn_cost(txn: &TxnRequest) -> u64 {
    let branch = |ops: &[RequestOp]| ops.iter().map(op_cost).sum::<u64>();
    branch(&txn.success).max(branch(&txn.failure))
}

/// Returns the cost of a lease in bytes.
pub const fn lease_cost() -> u64 {
    LEASE_COST
}

fn op_cost(op: &RequestOp) -> u64 {
    match &op.request {
        Some(request_op::Request::RequestPut(put)) => put_cost(put),
        Some(request_op::Request::RequestTxn(txn)) => pintle_proto::descend(|| txn_cost(txn)),
        _ => 0,
    }
}

/// The maximum number of bytes in use in the db file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaBytes(Option<u64>);

impl QuotaBytes {
    /// Converts the value of `--quota-backend-bytes`: 0 means the default, a negative number no
    /// quota.
    pub fn from_flag(bytes: i64) -> Self {
        let bytes = if bytes == 0 { DEFAULT_BYTES } else { bytes };
        Self(u64::try_from(bytes).ok())
    }

    /// Returns the limit in bytes, or `None` if there is no quota.
    pub const fn limit(self) -> Option<u64> {
        self.0
    }

    /// Rejects a request if `used_bytes` plus its cost reach the quota. A request with cost 0 is
    /// always accepted.
    pub fn check(self, used_bytes: u64, cost: u64) -> Result<(), Rejected> {
        match self.0 {
            Some(limit) if cost > 0 && used_bytes.saturating_add(cost) >= limit => {
                Err(Rejected::NoSpace)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use pintle_proto::etcdserverpb::RangeRequest;

    use super::*;

    fn put(bytes: usize) -> RequestOp {
        let value = Bytes::from(vec![0; bytes]);
        op(request_op::Request::RequestPut(PutRequest { value, ..PutRequest::default() }))
    }

    fn op(request: request_op::Request) -> RequestOp {
        RequestOp { request: Some(request) }
    }

    #[test]
    fn a_txn_costs_as_much_as_its_more_expensive_branch() {
        let nested = TxnRequest { failure: vec![put(10)], ..TxnRequest::default() };
        let txn = TxnRequest {
            success: vec![put(1)],
            failure: vec![
                op(request_op::Request::RequestTxn(nested)),
                put(2),
                op(request_op::Request::RequestRange(RangeRequest::default())),
                RequestOp { request: None },
            ],
            ..TxnRequest::default()
        };
        assert_eq!(txn_cost(&txn), 256 + 10 + 256 + 2);
        assert_eq!(txn_cost(&TxnRequest::default()), 0);
    }

    #[test]
    fn quota_flag_0_is_the_default_and_negative_is_unlimited() {
        assert_eq!(QuotaBytes::from_flag(0).limit(), Some(2_147_483_648));
        assert_eq!(QuotaBytes::from_flag(-1).limit(), None);
        assert_eq!(QuotaBytes::from_flag(5).limit(), Some(5));
    }

    #[test]
    fn rejects_requests_that_reach_the_quota() {
        let quota = QuotaBytes::from_flag(1000);
        assert_eq!(quota.check(700, 299), Ok(()));
        assert_eq!(quota.check(700, 300), Err(Rejected::NoSpace));
        assert_eq!(quota.check(5000, 0), Ok(()));
        assert_eq!(quota.check(u64::MAX, 1), Err(Rejected::NoSpace));
        assert_eq!(QuotaBytes::from_flag(-1).check(u64::MAX, 1), Ok(()));
    }
}
