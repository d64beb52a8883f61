use bytes::Bytes;
use pintle_mvcc::{KeyRange, Range, RangeResult, SortOrder, SortTarget, WriteTxn};
use pintle_proto::etcdserverpb::RangeRequest;
use pintle_proto::etcdserverpb::range_request as wire;

use crate::Error;

/// The keys as they are before a txn. Implemented for write transactions without changes and for
/// readers.
pub(crate) trait KeyView {
    /// Returns the current revision.
    fn revision(&self) -> i64;
    /// Returns the oldest readable revision; -1 before the first compaction.
    fn compact_revision(&self) -> i64;
    /// Returns the metadata of a key, or `None` if it does not exist.
    fn metadata(&self, key: &Bytes) -> Result<Option<KeyMetadata>, Error>;
    /// Returns the encoded `KeyValue` of a key, or `None` if it does not exist.
    fn get(&self, key: &Bytes) -> Result<Option<Bytes>, Error>;
    /// Returns the first `limit` keys of a range, in key order.
    fn page(&self, keys: &KeyRange, limit: i64) -> Result<RangeResult, Error>;
}

/// The fields of a `KeyValue` that are known without reading the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyMetadata {
    pub(crate) create_revision: i64,
    pub(crate) mod_revision: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
}

impl From<pintle_mvcc::KvFields<'_>> for KeyMetadata {
    fn from(fields: pintle_mvcc::KvFields<'_>) -> Self {
        Self {
            create_revision: fields.create_revision,
            mod_revision: fields.mod_revision,
            version: fields.version,
            lease: fields.lease,
        }
    }
}

/// A write transaction that has not changed anything yet.
pub(crate) struct UnchangedTxn<'a, 'w> {
    pub(crate) txn: &'a WriteTxn<'w>,
    pub(crate) compact_revision: i64,
}

impl KeyView for UnchangedTxn<'_, '_> {
    fn revision(&self) -> i64 {
        self.txn.begin_revision()
    }

    fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    fn metadata(&self, key: &Bytes) -> Result<Option<KeyMetadata>, Error> {
        Ok(self.txn.get_from_index(key).map(|prior| prior.fields().into()))
    }

    fn get(&self, key: &Bytes) -> Result<Option<Bytes>, Error> {
        Ok(self.txn.get(key)?)
    }

    fn page(&self, keys: &KeyRange, limit: i64) -> Result<RangeResult, Error> {
        Ok(self.txn.range(&Range { limit, ..Range::of(keys.clone()) })?)
    }
}

/// Converts a range request. Unknown sort orders and targets are treated as the defaults; the API
/// rejects them before.
pub fn to_mvcc_range(request: &RangeRequest) -> Range {
    let order = match wire::SortOrder::try_from(request.sort_order) {
        Ok(wire::SortOrder::Ascend) => SortOrder::Ascend,
        Ok(wire::SortOrder::Descend) => SortOrder::Descend,
        Ok(wire::SortOrder::None) | Err(_) => SortOrder::None,
    };
    let target = match wire::SortTarget::try_from(request.sort_target) {
        Ok(wire::SortTarget::Version) => SortTarget::Version,
        Ok(wire::SortTarget::Create) => SortTarget::Create,
        Ok(wire::SortTarget::Mod) => SortTarget::Mod,
        Ok(wire::SortTarget::Value) => SortTarget::Value,
        Ok(wire::SortTarget::Key) | Err(_) => SortTarget::Key,
    };
    Range {
        keys: KeyRange::new(request.key.clone(), request.range_end.clone()),
        revision: request.revision,
        limit: request.limit,
        count_only: request.count_only,
        keys_only: request.keys_only,
        order,
        target,
        min_mod_revision: request.min_mod_revision,
        max_mod_revision: request.max_mod_revision,
        min_create_revision: request.min_create_revision,
        max_create_revision: request.max_create_revision,
    }
}
