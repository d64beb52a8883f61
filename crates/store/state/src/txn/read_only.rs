use bytes::Bytes;
use pintle_mvcc::{KeyRange, KvFields, Range, RangeResult, Reader};
use pintle_proto::etcdserverpb::{RangeRequest, TxnRequest};

use super::plan::Op;
use super::{KeyMetadata, KeyView, Plan, to_mvcc_range};
use crate::lease::LeaseTable;
use crate::reply::{OpReply, RangeReply, TxnReply};
use crate::{Error, Rejected};

/// Executes a read-only txn on any thread. All its ranges read the same revision.
pub(crate) fn read_txn(
    reader: &Reader,
    txn: &TxnRequest,
) -> Result<Result<TxnReply, Rejected>, Error> {
    loop {
        let revision = reader.current_revision();
        match read_at(&ReaderAtRevision { reader, revision }, txn) {
            // The pinned revision was compacted in the meantime: try again with a newer one. If the
            // txn itself requests a compacted revision, `Plan::check` rejects it.
            Err(Error::Storage(pintle_mvcc::Error::Compacted)) => {}
            result => return result,
        }
    }
}

/// A reader of one fixed revision.
struct ReaderAtRevision<'a> {
    reader: &'a Reader,
    revision: i64,
}

fn read_at(
    view: &ReaderAtRevision<'_>,
    txn: &TxnRequest,
) -> Result<Result<TxnReply, Rejected>, Error> {
    let plan = Plan::new(view, txn)?;
    if let Err(rejected) = plan.check(view, &LeaseTable::default())? {
        return Ok(Err(rejected));
    }
    let mut responses = Vec::with_capacity(plan.ops.len());
    for op in &plan.ops {
        responses.push(match op {
            Op::Range(range) => OpReply::Range(view.range(range)?),
            // Read-only txns do not have these.
            Op::Put(_) | Op::DeleteRange(_) | Op::Txn(_) | Op::Empty => OpReply::Empty,
        });
    }
    Ok(Ok(TxnReply { revision: view.revision, succeeded: plan.succeeded, responses }))
}

impl ReaderAtRevision<'_> {
    fn range(&self, request: &RangeRequest) -> Result<RangeReply, Error> {
        let mut range = to_mvcc_range(request);
        if range.revision <= 0 {
            range.revision = self.revision;
        }
        let ranged = self.reader.range(&range)?;
        Ok(RangeReply { revision: self.revision, ..ranged.into() })
    }

    fn read_key(&self, key: &Bytes) -> Result<Option<Bytes>, Error> {
        Ok(self.page(&KeyRange::Single(key.clone()), 1)?.kvs.into_iter().next())
    }
}

impl KeyView for ReaderAtRevision<'_> {
    fn revision(&self) -> i64 {
        self.revision
    }

    fn compact_revision(&self) -> i64 {
        self.reader.compact_revision()
    }

    fn metadata(&self, key: &Bytes) -> Result<Option<KeyMetadata>, Error> {
        match self.read_key(key)? {
            Some(kv) => Ok(Some(KvFields::parse(&kv)?.into())),
            None => Ok(None),
        }
    }

    fn get(&self, key: &Bytes) -> Result<Option<Bytes>, Error> {
        self.read_key(key)
    }

    fn page(&self, keys: &KeyRange, limit: i64) -> Result<RangeResult, Error> {
        let range = Range { revision: self.revision, limit, ..Range::of(keys.clone()) };
        Ok(self.reader.range(&range)?)
    }
}
