//! Random requests about keys, and the parts of replies that differ between servers.

use std::any::Any;

use bytes::Bytes;
use pintle_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use pintle_proto::etcdserverpb::range_request::SortTarget;
use pintle_proto::etcdserverpb::{
    AlarmResponse, CompactionRequest, Compare, DeleteRangeRequest, LeaseLeasesResponse,
    LeaseTimeToLiveResponse, PutRequest, RangeRequest, RangeResponse, RequestOp, StatusResponse,
    TxnRequest, TxnResponse, request_op, response_op,
};

use super::RequestGenerator;

/// Few keys, so that requests affect each other. With more than 12 rows, etcd's sort does not keep
/// the order of equal rows.
const KEYS: [&[u8]; 12] =
    [b"a", b"a\0", b"a\0b", b"ab", b"b", b"b/1", b"b/2", b"c", b"k", b"\0", b"\xff", b"\xff\xffz"];

/// Removes the leases that etcd 3.7.1 omits: those in ranges with `keys_only` that are not sorted
/// by value.
pub(super) fn remove_omitted_leases(request: &dyn Any, reply: &mut dyn Any) {
    use request_op::Request::{RequestRange, RequestTxn};
    use response_op::Response::{ResponseRange, ResponseTxn};
    if let Some(range) = request.downcast_ref::<RangeRequest>()
        && let Some(reply) = reply.downcast_mut::<RangeResponse>()
        && range.keys_only
        && range.sort_target != SortTarget::Value as i32
    {
        for kv in &mut reply.kvs {
            kv.lease = 0;
        }
    }
    let Some(txn) = request.downcast_ref::<TxnRequest>() else { return };
    let Some(reply) = reply.downcast_mut::<TxnResponse>() else { return };
    let branch = if reply.succeeded { &txn.success } else { &txn.failure };
    for (op, reply) in branch.iter().zip(&mut reply.responses) {
        match (&op.request, &mut reply.response) {
            (Some(RequestRange(op)), Some(ResponseRange(it))) => remove_omitted_leases(op, it),
            (Some(RequestTxn(op)), Some(ResponseTxn(it))) => remove_omitted_leases(op, it),
            _ => {}
        }
    }
}

/// Removes the parts of a reply that depend on time or on the files, and sorts unordered lists.
pub(super) fn normalize(reply: &mut dyn Any) {
    if let Some(reply) = reply.downcast_mut::<LeaseTimeToLiveResponse>() {
        // The requests reach the two servers at different times, and after a restart, etcd starts
        // the whole TTL again.
        if (0..30).contains(&(reply.granted_ttl - reply.ttl)) {
            reply.ttl = reply.granted_ttl;
        }
        reply.keys.sort();
    } else if let Some(reply) = reply.downcast_mut::<LeaseLeasesResponse>() {
        reply.leases.sort_by_key(|lease| lease.id);
    } else if let Some(reply) = reply.downcast_mut::<AlarmResponse>() {
        reply.alarms.sort_by_key(|alarm| (alarm.member_id, alarm.alarm));
    } else if let Some(reply) = reply.downcast_mut::<StatusResponse>() {
        (reply.db_size, reply.db_size_in_use) = (0, 0);
        // It can take four seconds until it equals the cluster version.
        reply.storage_version.clear();
        // Go's protobuf prints one or two spaces, which depends on the build of the program.
        for error in &mut reply.errors {
            *error = error.replace("  ", " ");
        }
        reply.errors.sort();
    }
}

impl RequestGenerator {
    fn key(&mut self) -> Bytes {
        Bytes::from_static(KEYS[self.random.index(KEYS.len())])
    }

    /// Returns an empty end in half of the cases, or else a key, `\0` for all keys, or `b0`.
    fn range_end(&mut self) -> Bytes {
        match self.random.below(8) {
            0..4 => Bytes::new(),
            4 | 5 => self.key(),
            6 => Bytes::from_static(b"\0"),
            _ => Bytes::from_static(b"b0"),
        }
    }

    fn value(&mut self) -> Bytes {
        let length = match self.random.below(40) {
            0 => 5000 + self.random.index(5000),
            1..10 => 0,
            _ => self.random.index(60),
        };
        let mut value = vec![0; length];
        self.random.fill(&mut value);
        value.into()
    }

    /// Returns a revision, which in most cases is neither compacted nor in the future.
    fn any_revision(&mut self) -> i64 {
        match self.random.below(12) {
            0 => self.revision + 1 + self.random.below(3) as i64,
            1 => self.compacted - 1,
            2 => -1,
            _ => self.live_revision(),
        }
    }

    fn live_revision(&mut self) -> i64 {
        self.compacted + self.random.below((self.revision - self.compacted + 1) as u64) as i64
    }

    pub(super) fn put(&mut self) -> PutRequest {
        let mut put = PutRequest {
            key: self.key(),
            value: self.value(),
            prev_kv: self.random.chance(1, 2),
            ..PutRequest::default()
        };
        match self.random.below(40) {
            0..10 => put.lease = self.lease_id(),
            10 => put.ignore_value = true,
            11 | 12 => (put.ignore_value, put.value) = (true, Bytes::new()),
            13 | 14 => put.ignore_lease = true,
            15 => (put.ignore_lease, put.lease) = (true, 1),
            16 => put.key = Bytes::new(),
            _ => {}
        }
        put
    }

    pub(super) fn delete_range(&mut self) -> DeleteRangeRequest {
        let (key, range_end) = (self.key(), self.range_end());
        DeleteRangeRequest { key, range_end, prev_kv: self.random.chance(1, 2) }
    }

    pub(super) fn range(&mut self) -> RangeRequest {
        let mut range = RangeRequest {
            key: self.key(),
            range_end: self.range_end(),
            serializable: self.random.chance(1, 4),
            keys_only: self.random.chance(1, 6),
            count_only: self.random.chance(1, 10),
            ..RangeRequest::default()
        };
        if self.random.chance(1, 3) {
            range.key = Bytes::from_static(b"\0");
            range.range_end = Bytes::from_static(b"\0");
        }
        if self.random.chance(1, 3) {
            range.revision = self.any_revision();
        }
        if self.random.chance(1, 3) {
            range.limit = self.random.below(6) as i64 - 1;
        }
        if self.random.chance(1, 4) {
            range.sort_order = self.random.below(3) as i32;
            range.sort_target = self.random.below(5) as i32;
        }
        match self.random.below(30) {
            0 => range.min_mod_revision = self.any_revision(),
            1 => range.max_mod_revision = self.any_revision(),
            2 => range.min_create_revision = self.any_revision(),
            3 => range.max_create_revision = self.any_revision(),
            4 => range.sort_order = 3,
            5 => range.sort_target = 5,
            6 => range.key = Bytes::new(),
            _ => {}
        }
        // Without an order, etcd applies the limit before it sorts, unless there is a filter. This
        // one matches all rows.
        let is_cut_early = range.sort_order == 0 && range.sort_target != 0 && range.limit > 0;
        if is_cut_early && range.min_mod_revision == 0 {
            range.min_mod_revision = 1;
        }
        range
    }

    /// Returns a range without a sort target, unless it has a sort order. With a target only, etcd
    /// 3.7.1 does sort the rows, and then continues after the wrong key and counts keys twice.
    pub(super) fn range_stream_request(&mut self) -> RangeRequest {
        let mut range = self.range();
        if range.sort_order == 0 {
            range.sort_target = 0;
        }
        range
    }

    pub(super) fn compaction(&mut self) -> CompactionRequest {
        let revision =
            if self.random.chance(1, 4) { self.any_revision() } else { self.live_revision() };
        CompactionRequest { revision, physical: self.random.chance(1, 2) }
    }

    /// Returns a transaction without two cases in which etcd 3.7.1 panics:
    ///
    /// - A put with `ignore_value` or `ignore_lease` of a key that the transaction has deleted
    ///   before. So a transaction has either deletes or such puts.
    /// - A transaction that deletes and puts the same key, if its revision is then compacted, which
    ///   removes the current record. This needs a delete with the end `\0`, since other overlaps of
    ///   deletes and puts are rejected.
    pub(super) fn txn(&mut self) -> TxnRequest {
        let deletes = self.random.chance(2, 3);
        self.nested_txn(0, deletes)
    }

    fn nested_txn(&mut self, depth: u64, deletes: bool) -> TxnRequest {
        let compare = (0..self.random.below(3)).map(|_| self.compare()).collect();
        let success = self.operations(depth, deletes);
        let failure = self.operations(depth, deletes);
        TxnRequest { compare, success, failure }
    }

    fn operations(&mut self, depth: u64, deletes: bool) -> Vec<RequestOp> {
        (0..self.random.below(4)).map(|_| self.operation(depth, deletes)).collect()
    }

    fn operation(&mut self, depth: u64, deletes: bool) -> RequestOp {
        use request_op::Request::{RequestDeleteRange, RequestPut, RequestRange, RequestTxn};
        let request = match self.random.below(20) {
            0 if self.random.chance(1, 4) => return RequestOp { request: None },
            0..9 => {
                let put = self.put();
                let uses_previous = (put.ignore_value || put.ignore_lease) && !deletes;
                RequestPut(PutRequest {
                    ignore_value: put.ignore_value && uses_previous,
                    ignore_lease: put.ignore_lease && uses_previous,
                    ..put
                })
            }
            9..13 if deletes => {
                let mut delete = self.delete_range();
                if delete.range_end == b"\0".as_slice() {
                    delete.range_end = Bytes::from_static(b"z");
                }
                RequestDeleteRange(delete)
            }
            13..16 if depth < 3 => RequestTxn(self.nested_txn(depth + 1, deletes)),
            _ => RequestRange(self.range()),
        };
        RequestOp { request: Some(request) }
    }

    fn compare(&mut self) -> Compare {
        use CompareTarget::{Create, Lease, Mod, Value, Version};
        let target = [Version, Create, Mod, Value, Lease][self.random.index(5)];
        let number = match self.random.below(3) {
            0 => 0,
            1 => self.live_revision(),
            _ => self.random.below(4) as i64,
        };
        let union = match target {
            Version => TargetUnion::Version(number),
            Create => TargetUnion::CreateRevision(number),
            Mod => TargetUnion::ModRevision(number),
            Value => TargetUnion::Value(self.value()),
            Lease => TargetUnion::Lease(number),
        };
        use CompareResult::{Equal, Greater, Less, NotEqual};
        let result = [Equal, Greater, Less, NotEqual][self.random.index(4)];
        Compare {
            result: result.into(),
            target: target.into(),
            key: self.key(),
            range_end: if self.random.chance(1, 5) { self.range_end() } else { Bytes::new() },
            // A compare without a target value is like one with zero.
            target_union: (!self.random.chance(1, 20)).then_some(union),
        }
    }
}
