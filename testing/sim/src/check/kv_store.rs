//! A simple key-value store with etcd's semantics, built on a plain map.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use bytes::Bytes;
use pintle_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use pintle_proto::mvccpb::KeyValue;

use super::{Answer, Request};

/// The key-value pairs at one revision.
pub(crate) type Rows = BTreeMap<Bytes, KeyValue>;

/// A change of a key, as watchers receive it.
#[derive(Debug, Clone, PartialEq)]
pub struct Change {
    /// Set for a deletion.
    pub deleted: bool,
    /// The new pair. A deletion contains only key and revision.
    pub kv: KeyValue,
    /// The previous pair.
    pub prev_kv: Option<KeyValue>,
}

/// Looks up the pairs at an older revision.
pub(crate) type PastRows<'a> = &'a dyn Fn(i64) -> Option<&'a Rows>;

/// A key-value store whose changes can be reverted.
#[derive(Debug, Clone)]
pub(crate) struct KvStore {
    pub(crate) rows: Rows,
    pub(crate) revision: i64,
    /// All changes since its creation.
    pub(crate) changes: Vec<Change>,
    /// A checksum of the rows that does not depend on the order of changes.
    checksum: u64,
}

impl KvStore {
    pub(crate) fn new(revision: i64, rows: impl IntoIterator<Item = KeyValue>) -> Self {
        let mut keys = Self { rows: Rows::new(), revision, changes: Vec::new(), checksum: 0 };
        for row in rows {
            keys.set(row.key.clone(), Some(row));
        }
        keys
    }

    /// Returns a checksum of the rows. Equal rows have equal checksums.
    pub(crate) fn checksum(&self) -> u64 {
        self.checksum
    }

    fn set(&mut self, key: Bytes, row: Option<KeyValue>) -> Option<KeyValue> {
        let number = |row: &KeyValue| {
            let mut hasher = DefaultHasher::new();
            row.hash(&mut hasher);
            hasher.finish()
        };
        self.checksum = self.checksum.wrapping_add(row.as_ref().map_or(0, number));
        let before = match row {
            Some(row) => self.rows.insert(key, row),
            None => self.rows.remove(&key),
        };
        self.checksum = self.checksum.wrapping_sub(before.as_ref().map_or(0, number));
        before
    }

    /// Takes back all changes but the first so many.
    pub(crate) fn revert(&mut self, kept: usize, revision: i64) {
        while self.changes.len() > kept
            && let Some(change) = self.changes.pop()
        {
            self.set(change.kv.key, change.prev_kv);
        }
        self.revision = revision;
    }

    /// Applies a request. Returns `None` without any change if it is invalid. Does not check
    /// whether leases exist.
    pub(crate) fn apply(&mut self, request: &Request, past: PastRows<'_>) -> Option<Answer> {
        let before = self.changes.len();
        let answer = match request {
            Request::Range(range) => self.range(range, self.revision, past),
            Request::Put(put) => self.can_put(put).then(|| self.put(put, self.revision + 1))?,
            Request::DeleteRange(delete) => self.delete(delete, self.revision + 1),
            Request::Txn(txn) => {
                let branch = TxnBranch::of(&self.rows, txn);
                if !self.can_apply(&branch) {
                    return None;
                }
                let ops = self.branch(&branch, before, past);
                Answer::Txn {
                    revision: self.revision_after(before),
                    succeeded: branch.compare_holds,
                    ops,
                }
            }
            Request::LeaseRevoke(lease) => {
                for key in keys_of_lease(&self.rows, *lease) {
                    self.delete_key(&key, self.revision + 1);
                }
                Answer::Revoke { revision: self.revision_after(before) }
            }
        };
        self.revision = self.revision_after(before);
        Some(answer)
    }

    /// Returns the revision after a request that started with this number of changes.
    fn revision_after(&self, before: usize) -> i64 {
        self.revision + i64::from(self.changes.len() > before)
    }

    fn can_put(&self, put: &PutRequest) -> bool {
        !(put.ignore_value || put.ignore_lease) || self.rows.contains_key(&put.key)
    }

    fn can_apply(&self, branch: &TxnBranch<'_>) -> bool {
        branch.ops.iter().all(|(op, nested)| match (op, nested) {
            (Some(Op::RequestPut(put)), _) => self.can_put(put),
            (_, Some(nested)) => self.can_apply(nested),
            _ => true,
        })
    }

    fn branch(&mut self, branch: &TxnBranch<'_>, before: usize, past: PastRows<'_>) -> Vec<Answer> {
        let new_revision = self.revision + 1;
        let answers = branch.ops.iter().map(|(op, nested)| match op {
            Some(Op::RequestRange(range)) => self.range(range, self.revision_after(before), past),
            Some(Op::RequestPut(put)) => self.put(put, new_revision),
            Some(Op::RequestDeleteRange(delete)) => {
                let Answer::Delete { deleted, prev_kvs, .. } = self.delete(delete, new_revision)
                else {
                    return Answer::Empty;
                };
                Answer::Delete { revision: self.revision_after(before), deleted, prev_kvs }
            }
            Some(Op::RequestTxn(_)) => match nested {
                // The header of a nested txn is empty, as in etcd.
                Some(nested) => Answer::Txn {
                    revision: 0,
                    succeeded: nested.compare_holds,
                    ops: self.branch(nested, before, past),
                },
                None => Answer::Empty,
            },
            None => Answer::Empty,
        });
        answers.collect()
    }

    fn range(&self, range: &RangeRequest, revision: i64, past: PastRows<'_>) -> Answer {
        let rows = match range.revision {
            0 => Some(&self.rows),
            requested if requested > self.revision => Some(&self.rows),
            requested => past(requested),
        };
        let none = Rows::new();
        read(rows.unwrap_or(&none), range, revision)
    }

    fn put(&mut self, put: &PutRequest, new_revision: i64) -> Answer {
        let old = self.rows.get(&put.key);
        let row = KeyValue {
            key: put.key.clone(),
            value: match old {
                Some(old) if put.ignore_value => old.value.clone(),
                _ => put.value.clone(),
            },
            create_revision: old.map_or(new_revision, |old| old.create_revision),
            mod_revision: new_revision,
            version: old.map_or(1, |old| old.version + 1),
            lease: match old {
                Some(old) if put.ignore_lease => old.lease,
                _ => put.lease,
            },
        };
        let old = self.set(put.key.clone(), Some(row.clone()));
        self.changes.push(Change { deleted: false, kv: row, prev_kv: old.clone() });
        Answer::Put { revision: new_revision, prev_kv: old.filter(|_| put.prev_kv) }
    }

    fn delete(&mut self, delete: &DeleteRangeRequest, new_revision: i64) -> Answer {
        let found = select(&self.rows, &delete.key, &delete.range_end);
        let found: Vec<KeyValue> = found.cloned().collect();
        found.iter().for_each(|kv| self.delete_key(&kv.key, new_revision));
        let revision = new_revision - i64::from(found.is_empty());
        let deleted = found.len();
        Answer::Delete { revision, deleted, prev_kvs: if delete.prev_kv { found } else { vec![] } }
    }

    fn delete_key(&mut self, key: &Bytes, new_revision: i64) {
        if let Some(old) = self.set(key.clone(), None) {
            let kv =
                KeyValue { key: key.clone(), mod_revision: new_revision, ..KeyValue::default() };
            self.changes.push(Change { deleted: true, kv, prev_kv: Some(old) });
        }
    }
}

/// The branch of a txn that is executed. All compares, including those of nested txns, use the
/// state before the txn.
struct TxnBranch<'a> {
    compare_holds: bool,
    ops: Vec<(Option<&'a Op>, Option<TxnBranch<'a>>)>,
}

impl<'a> TxnBranch<'a> {
    fn of(rows: &Rows, txn: &'a TxnRequest) -> Self {
        let compare_holds = txn.compare.iter().all(|compare| compare_holds(rows, compare));
        let ops: &[RequestOp] = if compare_holds { &txn.success } else { &txn.failure };
        let ops = ops.iter().map(|op| match &op.request {
            Some(op @ Op::RequestTxn(nested)) => (Some(op), Some(TxnBranch::of(rows, nested))),
            op => (op.as_ref(), None),
        });
        Self { compare_holds, ops: ops.collect() }
    }
}

/// Returns the keys attached to a lease.
pub(crate) fn keys_of_lease(rows: &Rows, lease: i64) -> Vec<Bytes> {
    rows.values().filter(|kv| kv.lease == lease).map(|kv| kv.key.clone()).collect()
}

fn select<'a>(rows: &'a Rows, key: &'a [u8], end: &'a [u8]) -> impl Iterator<Item = &'a KeyValue> {
    use std::ops::Bound::{Excluded, Included, Unbounded};
    let one;
    let end = match end {
        [] => {
            one = [key, &[0]].concat();
            Excluded(Bytes::from(one))
        }
        [0] => Unbounded,
        end => Excluded(Bytes::copy_from_slice(end)),
    };
    // A range whose end is before its start is empty. The map would panic.
    let turned = matches!(&end, Excluded(end) if end.as_ref() < key);
    let end = if turned { Excluded(Bytes::copy_from_slice(key)) } else { end };
    rows.range((Included(Bytes::copy_from_slice(key)), end)).map(|(_, kv)| kv)
}

/// Returns the answer to a range request.
pub(crate) fn read(rows: &Rows, range: &RangeRequest, revision: i64) -> Answer {
    let found = select(rows, &range.key, &range.range_end);
    if range.count_only {
        return Answer::Range { revision, count: found.count(), more: false, kvs: Vec::new() };
    }
    let mut found: Vec<KeyValue> = found.cloned().collect();
    let count = found.len();
    if range.sort_order == 2 {
        found.reverse();
    }
    let limit = usize::try_from(range.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let more = found.len() > limit;
    found.truncate(limit);
    if range.keys_only {
        for kv in &mut found {
            kv.value = Bytes::new();
        }
    }
    Answer::Range { revision, count, more, kvs: found }
}

/// Returns whether a compare is true.
pub(crate) fn compare_holds(rows: &Rows, compare: &Compare) -> bool {
    let mut found = select(rows, &compare.key, &compare.range_end).peekable();
    if found.peek().is_none() {
        let is_value = compare.target == CompareTarget::Value as i32;
        return !is_value && holds_for(compare, &KeyValue::default());
    }
    found.all(|kv| holds_for(compare, kv))
}

fn holds_for(compare: &Compare, kv: &KeyValue) -> bool {
    let ordering = match &compare.target_union {
        Some(TargetUnion::Version(expected)) => kv.version.cmp(expected),
        Some(TargetUnion::CreateRevision(expected)) => kv.create_revision.cmp(expected),
        Some(TargetUnion::ModRevision(expected)) => kv.mod_revision.cmp(expected),
        Some(TargetUnion::Lease(expected)) => kv.lease.cmp(expected),
        Some(TargetUnion::Value(expected)) => kv.value.cmp(expected),
        None => std::cmp::Ordering::Equal,
    };
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => ordering.is_eq(),
        Ok(CompareResult::NotEqual) => ordering.is_ne(),
        Ok(CompareResult::Greater) => ordering.is_gt(),
        Ok(CompareResult::Less) => ordering.is_lt(),
        Err(_) => true,
    }
}
