//! Validation of requests before they are proposed or executed.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use pintle_proto::descend;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    range_request::{SortOrder, SortTarget},
};
use pintle_proto::key_range::key_after;

use crate::error;
use crate::status::Status;

pub(super) fn range(request: &RangeRequest) -> Result<(), Status> {
    if request.key.is_empty() {
        return Err(error::EMPTY_KEY);
    }
    let known = SortOrder::try_from(request.sort_order).is_ok()
        && SortTarget::try_from(request.sort_target).is_ok();
    if known { Ok(()) } else { Err(error::INVALID_SORT_OPTION) }
}

pub(super) fn range_stream(request: &RangeRequest) -> Result<(), Status> {
    range(request)?;
    let by_key = request.sort_order == SortOrder::None as i32
        || (request.sort_order == SortOrder::Ascend as i32
            && request.sort_target == SortTarget::Key as i32);
    if !by_key {
        return Err(error::STREAM_SORT);
    }
    let filtered = request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0;
    if filtered { Err(error::STREAM_FILTER) } else { Ok(()) }
}

pub(super) fn put(request: &PutRequest) -> Result<(), Status> {
    if request.key.is_empty() {
        return Err(error::EMPTY_KEY);
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(error::VALUE_PROVIDED);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(error::LEASE_PROVIDED);
    }
    Ok(())
}

pub(super) fn delete_range(request: &DeleteRangeRequest) -> Result<(), Status> {
    if request.key.is_empty() { Err(error::EMPTY_KEY) } else { Ok(()) }
}

pub(super) fn txn(request: &TxnRequest, max_ops: usize) -> Result<(), Status> {
    txn_ops(request, max_ops)?;
    WrittenKeys::collect(&request.success)?;
    WrittenKeys::collect(&request.failure)?;
    Ok(())
}

fn txn_ops(request: &TxnRequest, ops_left: usize) -> Result<(), Status> {
    let longest_list = request.compare.len().max(request.success.len()).max(request.failure.len());
    if longest_list > ops_left {
        return Err(error::TOO_MANY_OPS);
    }
    if request.compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(error::EMPTY_KEY);
    }
    for op in request.success.iter().chain(&request.failure) {
        match &op.request {
            Some(Request::RequestRange(op)) => range(op)?,
            Some(Request::RequestPut(op)) => put(op)?,
            Some(Request::RequestDeleteRange(op)) => delete_range(op)?,
            Some(Request::RequestTxn(op)) => descend(|| txn_ops(op, ops_left - longest_list))?,
            None => return Err(error::KEY_NOT_FOUND),
        }
    }
    Ok(())
}

/// The keys that a list of operations puts and deletes. A key may be put only once, and not
/// together with a delete that covers it. The operations are checked in etcd's order, which decides
/// about some requests.
#[derive(Default)]
struct WrittenKeys {
    puts: HashSet<Bytes>,
    deletes: Intervals,
}

impl WrittenKeys {
    fn collect(ops: &[RequestOp]) -> Result<Self, Status> {
        let mut written = Self::default();
        for op in ops {
            if let Some(Request::RequestDeleteRange(delete)) = &op.request {
                written.deletes.add_range(&delete.key, &delete.range_end);
            }
        }
        for op in ops {
            if let Some(Request::RequestTxn(nested)) = &op.request {
                let collect = |ops| descend(|| Self::collect(ops));
                written.add_nested(collect(&nested.success)?, collect(&nested.failure)?)?;
            }
        }
        for op in ops {
            if let Some(Request::RequestPut(put)) = &op.request {
                written.add_put(put.key.clone())?;
            }
        }
        Ok(written)
    }

    /// Only one of the two branches is executed, so both may put the same key.
    fn add_nested(&mut self, success: Self, failure: Self) -> Result<(), Status> {
        for key in &success.puts {
            self.add_put(key.clone())?;
        }
        for key in failure.puts {
            if success.puts.contains(&key) {
                continue;
            }
            self.add_put(key)?;
        }
        self.deletes.add_all(success.deletes);
        self.deletes.add_all(failure.deletes);
        Ok(())
    }

    fn add_put(&mut self, key: Bytes) -> Result<(), Status> {
        if self.deletes.contain(&key) || !self.puts.insert(key) {
            return Err(error::DUPLICATE_KEY);
        }
        Ok(())
    }
}

/// A set of keys as disjoint half-open intervals; maps the start of each to its end.
#[derive(Default)]
struct Intervals {
    by_start: BTreeMap<Bytes, Bytes>,
}

impl Intervals {
    fn add_range(&mut self, key: &Bytes, range_end: &Bytes) {
        if range_end.is_empty() {
            self.add(key.clone(), key_after(key));
        } else if key < range_end {
            self.add(key.clone(), range_end.clone());
        }
        // The rest is empty or `\0` (all keys from `key` on), which etcd does not check for
        // overlaps.
    }

    fn add(&mut self, mut start: Bytes, mut end: Bytes) {
        while let Some((other_start, other_end)) = self.by_start.range(..=end.clone()).next_back()
            && *other_end >= start
        {
            let other_start = other_start.clone();
            let other_end = self.by_start.remove(&other_start).unwrap_or_default();
            start = start.min(other_start);
            end = end.max(other_end);
        }
        self.by_start.insert(start, end);
    }

    fn add_all(&mut self, other: Self) {
        for (start, end) in other.by_start {
            self.add(start, end);
        }
    }

    fn contain(&self, key: &Bytes) -> bool {
        self.by_start.range(..=key.clone()).next_back().is_some_and(|(_, end)| key < end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put_op(key: &'static str) -> RequestOp {
        let put = PutRequest { key: Bytes::from_static(key.as_bytes()), ..PutRequest::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
    }

    fn delete_op(key: &'static str, end: &'static [u8]) -> RequestOp {
        let delete = DeleteRangeRequest {
            key: Bytes::from_static(key.as_bytes()),
            range_end: Bytes::from_static(end),
            ..DeleteRangeRequest::default()
        };
        RequestOp { request: Some(Request::RequestDeleteRange(delete)) }
    }

    fn txn_op(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> RequestOp {
        let nested = TxnRequest { compare: Vec::new(), success, failure };
        RequestOp { request: Some(Request::RequestTxn(nested)) }
    }

    fn check(success: Vec<RequestOp>) -> Result<(), Status> {
        txn(&TxnRequest { compare: Vec::new(), success, failure: Vec::new() }, 128)
    }

    #[test]
    fn a_key_is_put_once_and_not_together_with_its_delete() {
        let duplicate = Err(error::DUPLICATE_KEY);
        assert_eq!(check(vec![put_op("a"), put_op("b")]), Ok(()));
        assert_eq!(check(vec![put_op("a"), put_op("a")]), duplicate);
        assert_eq!(check(vec![put_op("a"), delete_op("a", b"")]), duplicate);
        assert_eq!(check(vec![delete_op("a", b"c"), put_op("b")]), duplicate);
        assert_eq!(check(vec![delete_op("a", b"c"), put_op("c")]), Ok(()));
        assert_eq!(check(vec![delete_op("a", b"c"), delete_op("b", b"d")]), Ok(()));
    }

    #[test]
    fn a_delete_from_a_key_on_overlaps_nothing() {
        assert_eq!(check(vec![put_op("a"), delete_op("a", b"\0")]), Ok(()));
    }

    #[test]
    fn the_branches_of_a_nested_txn_may_put_the_same_key_and_siblings_may_not() {
        let duplicate = Err(error::DUPLICATE_KEY);
        assert_eq!(check(vec![txn_op(vec![put_op("a")], vec![put_op("a")])]), Ok(()));
        let sibling = || txn_op(vec![put_op("a")], vec![]);
        assert_eq!(check(vec![sibling(), sibling()]), duplicate);
        assert_eq!(check(vec![sibling(), put_op("a")]), duplicate);
    }

    #[test]
    fn a_sibling_txn_may_delete_a_key_after_its_put_but_not_before() {
        let puts = || txn_op(vec![put_op("a")], vec![]);
        let deletes = || txn_op(vec![delete_op("a", b"")], vec![]);
        assert_eq!(check(vec![puts(), deletes()]), Ok(()));
        assert_eq!(check(vec![deletes(), puts()]), Err(error::DUPLICATE_KEY));
    }

    #[test]
    fn nested_txns_reduce_the_allowed_operations() {
        let ops = |n| (0..n).map(|_| delete_op("a", b"")).collect::<Vec<_>>();
        assert_eq!(check(ops(128)), Ok(()));
        assert_eq!(check(ops(129)), Err(error::TOO_MANY_OPS));
        assert_eq!(check(vec![txn_op(ops(127), vec![])]), Ok(()));
        assert_eq!(check(vec![txn_op(ops(128), vec![])]), Err(error::TOO_MANY_OPS));
    }

    #[test]
    fn each_level_of_a_txn_counts_as_an_operation() {
        let nest = |levels| (1..levels).fold(put_op("a"), |op, _| txn_op(vec![op], vec![]));
        assert_eq!(check(vec![nest(128)]), Ok(()));
        assert_eq!(check(vec![nest(129)]), Err(error::TOO_MANY_OPS));
    }

    #[test]
    fn an_operation_without_a_kind_is_key_not_found() {
        assert_eq!(check(vec![RequestOp { request: None }]), Err(error::KEY_NOT_FOUND));
    }

    #[test]
    fn overlapping_intervals_merge() {
        let mut set = Intervals::default();
        let key = |text: &'static str| Bytes::from_static(text.as_bytes());
        set.add(key("a"), key("c"));
        set.add(key("e"), key("g"));
        set.add(key("b"), key("f"));
        assert_eq!(set.by_start.into_iter().collect::<Vec<_>>(), [(key("a"), key("g"))]);
    }
}
