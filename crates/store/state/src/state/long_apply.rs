//! Requests that touch many keys, and so are applied on another thread than that of the state.

use std::sync::Arc;

use bytes::Bytes;
use pintle_mvcc::{KeyRange, Range};
use pintle_proto::etcdserverpb::compare::CompareTarget;
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{InternalRaftRequest, TxnRequest};

use super::{EntryId, State};
use crate::{ApplyResult, Error, LeaseId};

/// The work of applying one request. Until its result is passed to [`State::end_long_apply`], the
/// state applies nothing else, seals no buffer, and names the previous entry as the last one.
#[derive(Debug)]
pub struct LongApply {
    /// A second state with the same keys and leases.
    state: Box<State>,
    entry: EntryId,
    request: Arc<InternalRaftRequest>,
    reply_wanted: bool,
}

/// The result of a [`LongApply`].
#[derive(Debug)]
pub struct LongApplyResult {
    entry: EntryId,
    result: Result<ApplyResult, Error>,
}

impl LongApply {
    /// Applies the request. Readers and watchers see its changes together, at the end.
    pub fn run(mut self) -> LongApplyResult {
        let result = self.state.apply(self.entry, &self.request, self.reply_wanted);
        LongApplyResult { entry: self.entry, result }
    }
}

impl State {
    /// Returns about how many keys a request reads or deletes at most. The count may end early
    /// once it exceeds `limit`. Puts do not count, because the size of a request limits their cost.
    pub fn touched_keys(&self, request: &InternalRaftRequest, limit: usize) -> usize {
        if let Some(delete) = &request.delete_range {
            self.keys_in(&delete.key, &delete.range_end, limit)
        } else if let Some(txn) = &request.txn {
            self.keys_of_txn(txn, limit)
        } else if let Some(revoke) = &request.lease_revoke {
            self.views.leases.key_count(LeaseId(revoke.id))
        } else {
            0
        }
    }

    fn keys_of_txn(&self, txn: &TxnRequest, limit: usize) -> usize {
        let (mut count, mut next, mut nested) = (0, Some(txn), Vec::new());
        while let Some(txn) = next.filter(|_| count <= limit) {
            for compare in &txn.compare {
                if !compare.range_end.is_empty() || compare.target == CompareTarget::Value as i32 {
                    count += self.keys_in(&compare.key, &compare.range_end, limit);
                }
            }
            for op in txn.success.iter().chain(&txn.failure).filter_map(|op| op.request.as_ref()) {
                match op {
                    // The range may have had any number of keys then.
                    Request::RequestRange(it) if it.revision > 0 && !it.range_end.is_empty() => {
                        return limit + 1;
                    }
                    Request::RequestRange(it) => {
                        count += self.keys_in(&it.key, &it.range_end, limit)
                    }
                    Request::RequestDeleteRange(it) => {
                        count += self.keys_in(&it.key, &it.range_end, limit)
                    }
                    Request::RequestTxn(it) => nested.push(it),
                    Request::RequestPut(_) => {}
                }
            }
            next = nested.pop();
        }
        count
    }

    fn keys_in(&self, key: &Bytes, end: &Bytes, limit: usize) -> usize {
        if end.is_empty() {
            return 1;
        }
        let range = Range::of(KeyRange::new(key.clone(), end.clone()));
        self.views.reader.estimate_rows(&range, limit).min(limit + 1)
    }

    /// Begins to apply the next entry, for which [`State::touched_keys`] is not 0. Such a request
    /// changes only keys and leases, which all threads share.
    pub fn begin_long_apply(
        &mut self,
        entry: EntryId,
        request: Arc<InternalRaftRequest>,
        reply_wanted: bool,
    ) -> LongApply {
        assert!(!self.is_applying && entry.index > self.applied.index, "it is the next entry");
        let state = Box::new(Self {
            writer: self.writer.lend(),
            views: self.views.clone(),
            conf_state: None,
            resumed_compaction: None,
            keys_without_lease: Vec::new(),
            ..*self
        });
        self.is_applying = true;
        LongApply { state, entry, request, reply_wanted }
    }

    /// Returns what [`State::apply`] would have returned for the request.
    pub fn end_long_apply(&mut self, done: LongApplyResult) -> Result<ApplyResult, Error> {
        assert!(self.is_applying, "a long apply ends once, in the state in which it began");
        assert!(done.entry.index > self.applied.index, "no entry overtakes a long apply");
        let result = done.result?;
        (self.applied, self.is_applying) = (done.entry, false);
        Ok(result)
    }

    /// Returns whether a [`LongApply`] has begun and not ended.
    pub fn is_applying(&self) -> bool {
        self.is_applying
    }
}
