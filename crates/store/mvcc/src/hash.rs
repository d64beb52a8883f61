//! Hashes with which members check that their data is equal.
//!
//! A hash must not depend on the progress of a compaction on this member. So records that a
//! compaction would delete are excluded, whether or not they have been deleted yet.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::backend::{KEY_BUCKET, RecordChunk};
use crate::index::{SCAN_CHUNK, ScanRange};
use crate::kv::KvFields;
use crate::record::RecordKey;
use crate::store::Shared;
use crate::{Bucket, Error, Reader, Revision};

/// The number of records that are read and hashed at a time.
const HASH_CHUNK: usize = 1000;
/// The number of keys looked up while the lock of the index is held once.
pub(crate) const LOOKUP_CHUNK: usize = 64;
/// The size of the records that are hashed with one call.
const MAX_PENDING_BYTES: usize = 32 << 10;
/// The maximum number of stored compaction hashes.
const MAX_STORED_HASHES: usize = 10;
/// Keys of the `meta` bucket that differ between members with equal data.
const IGNORED_META_KEYS: [&[u8]; 3] = [b"consistent_index", b"term", b"storageVersion"];

/// A hash of the key history up to a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HashKv {
    /// The CRC-32C.
    pub hash: u32,
    /// The revision compacted before; -1 for none. Two hashes are comparable only if this is equal.
    pub compact_revision: i64,
    /// The last revision included in the hash.
    pub revision: i64,
}

impl Reader {
    /// Returns the hash of the history up to a revision; 0 for the current one. This reads the
    /// whole history, so call it on a background thread. It blocks no other reads or writes.
    ///
    /// If a compaction stored a hash for exactly this revision, that one is returned. Its
    /// `compact_revision` is that of the preceding compaction.
    pub fn hash_kv(&self, revision: i64) -> Result<HashKv, Error> {
        let stored = self.shared.hashes().iter().find(|hash| hash.revision == revision).copied();
        match stored {
            Some(hash) => Ok(hash),
            None => self.shared.hash_kv(revision),
        }
    }

    /// Returns a checksum of each stored record up to a revision, in the order of their revisions.
    pub fn record_checksums(&self, revision: i64) -> Result<Vec<(Revision, u32)>, Error> {
        let (mut checksums, mut from) = (Vec::new(), Some(RecordKey::put(Revision::default())));
        while let Some(start) = from {
            let chunk = self.shared.backend.scan(start, revision, HASH_CHUNK)?;
            let records = chunk.records.iter();
            checksums.extend(records.map(|(key, value)| (key.revision, crc32c::crc32c(value))));
            from = chunk.next;
        }
        Ok(checksums)
    }

    /// Returns whether any key existed at a revision. This may look at all keys.
    pub fn has_keys_at(&self, revision: i64) -> Result<bool, Error> {
        let has_keys = self.shared.count_keys_at(revision) > 0;
        if revision < self.shared.compacted() { Err(Error::Compacted) } else { Ok(has_keys) }
    }

    /// Returns the hashes stored by the last ten compactions, ascending by revision.
    pub fn compaction_hashes(&self) -> Vec<HashKv> {
        self.shared.hashes().iter().copied().collect()
    }

    /// Returns the hash of the whole db file at its last commit, without the keys that differ
    /// between members with equal data.
    pub fn hash(&self) -> Result<u32, Error> {
        let tx = self.shared.backend.snapshot();
        let mut crc = 0;
        for name in tx.buckets()? {
            crc = crc32c::crc32c_append(crc, &name);
            let Some(bucket) = tx.bucket(&name)? else { continue };
            for item in bucket.range(Bound::Unbounded, Bound::Unbounded) {
                let (key, value) = item?;
                let is_meta = name == Bucket::Meta.name();
                if !(is_meta && IGNORED_META_KEYS.contains(&key.as_ref())) {
                    crc = crc32c::crc32c_append(crc, &key);
                    crc = crc32c::crc32c_append(crc, &value);
                }
            }
        }
        Ok(crc)
    }
}

/// The state of a hash computation.
#[derive(Debug)]
pub(crate) struct Hasher {
    crc: u32,
    /// The bytes that `crc` lacks. The processor hashes a long run several times as fast.
    pending: Vec<u8>,
    compact_revision: i64,
    revision: i64,
}

impl Hasher {
    pub(crate) fn new(compact_revision: i64, revision: i64) -> Self {
        Self { crc: 0, pending: KEY_BUCKET.to_vec(), compact_revision, revision }
    }

    /// Returns true if the record is included only if a compaction retains it.
    pub(crate) fn needs_retention_check(&self, key: RecordKey) -> bool {
        key.revision.main <= self.compact_revision
    }

    /// Adds a record. `is_retained` matters only if
    /// [`needs_retention_check`](Self::needs_retention_check) returns true.
    pub(crate) fn add(&mut self, key: RecordKey, value: &[u8], is_retained: bool) {
        let main = key.revision.main;
        let is_tombstone_at_compaction = key.tombstone && main == self.compact_revision;
        if main > self.revision
            || is_tombstone_at_compaction
            || (self.needs_retention_check(key) && !is_retained)
        {
            return;
        }
        self.pending.extend_from_slice(key.encode().as_ref());
        if self.pending.len() + value.len() < MAX_PENDING_BYTES {
            return self.pending.extend_from_slice(value);
        }
        self.crc = crc32c::crc32c_append(crc32c::crc32c_append(self.crc, &self.pending), value);
        self.pending.clear();
    }

    pub(crate) fn finish(&self) -> HashKv {
        let Self { crc, ref pending, compact_revision, revision } = *self;
        HashKv { hash: crc32c::crc32c_append(crc, pending), compact_revision, revision }
    }
}

impl Shared {
    fn hash_kv(self: &Arc<Self>, revision: i64) -> Result<HashKv, Error> {
        let (compacted, revision, _pin) = {
            let _index = self.index();
            let current = self.current();
            let revision = if revision == 0 { current } else { revision };
            if revision > current {
                return Err(Error::FutureRevision);
            }
            let compacted = self.compacted();
            if revision > 0 && revision < compacted {
                return Err(Error::Compacted);
            }
            (compacted, revision, self.pin(compacted))
        };
        // If nothing would be retained, etcd includes everything that the compaction left.
        let rule = match self.retains_any_for_hash(revision)? {
            true => RetentionRule::Hash(revision),
            false => RetentionRule::Compaction(compacted),
        };
        let mut hasher = Hasher::new(compacted, revision);
        let mut from = Some(RecordKey::put(Revision::default()));
        while let Some(start) = from {
            let RecordChunk { records, next } = self.backend.scan(start, revision, HASH_CHUNK)?;
            from = next;
            for chunk in records.chunks(LOOKUP_CHUNK) {
                let retained =
                    self.find_retained(chunk, rule, |key| hasher.needs_retention_check(key))?;
                for ((key, value), is_retained) in chunk.iter().zip(retained) {
                    hasher.add(*key, value, is_retained);
                }
            }
        }
        Ok(hasher.finish())
    }

    pub(crate) fn store_hash(&self, hash: HashKv) {
        let mut hashes = self.hashes();
        let at = hashes.partition_point(|stored| stored.revision <= hash.revision);
        hashes.insert(at, hash);
        if hashes.len() > MAX_STORED_HASHES {
            hashes.pop_front();
        }
    }

    /// Returns the number of keys that existed at a revision.
    pub(crate) fn count_keys_at(&self, revision: i64) -> usize {
        let mut sum = 0;
        let mut rest = Some(ScanRange::all_keys());
        while let Some(range) = rest {
            let counted = self.index().count(&range, revision, SCAN_CHUNK);
            sum += counted.count;
            rest = counted.rest;
        }
        sum
    }

    /// Returns the keys deleted in a transaction, including those that it created again.
    pub(crate) fn keys_deleted_in(&self, main: i64) -> Result<BTreeSet<Bytes>, Error> {
        let mut deleted = BTreeSet::new();
        let mut from = Some(RecordKey::put(Revision::new(main, 0)));
        while let Some(start) = from {
            let RecordChunk { records, next } = self.backend.scan(start, main, HASH_CHUNK)?;
            from = next;
            for (_, value) in records.iter().filter(|(key, _)| key.tombstone) {
                deleted.insert(value.slice_ref(KvFields::parse(value)?.key));
            }
        }
        Ok(deleted)
    }

    /// Returns true if [`RetentionRule::Hash`] retains at least one record.
    pub(crate) fn retains_any_for_hash(&self, revision: i64) -> Result<bool, Error> {
        let live = self.count_keys_at(revision);
        if live == 0 {
            return Ok(false);
        }
        let mut recreated = 0;
        for key in self.keys_deleted_in(revision)? {
            let index = self.index();
            recreated +=
                usize::from(index.get(&key).is_some_and(|entry| entry.is_live_at(revision)));
        }
        Ok(live > recreated)
    }

    /// Returns for each record whether the rule retains it. Records for which
    /// `needs_retention_check` returns false count as retained.
    pub(crate) fn find_retained(
        &self,
        records: &[(RecordKey, Bytes)],
        rule: RetentionRule,
        needs_retention_check: impl Fn(RecordKey) -> bool,
    ) -> Result<Vec<bool>, Error> {
        let index = self.index();
        let retained = records.iter().map(|(key, value)| {
            if !needs_retention_check(*key) {
                return Ok(true);
            }
            if key.tombstone {
                return Ok(rule.retains_tombstone(*key));
            }
            let entry = index.get(KvFields::parse(value)?.key);
            Ok(entry.is_some_and(|entry| match rule {
                RetentionRule::Compaction(revision) => is_visible_at(entry, revision, *key),
                RetentionRule::Hash(revision) => {
                    is_visible_at(entry, revision, *key) && !entry.was_deleted_in(revision)
                }
            }))
        });
        retained.collect()
    }
}

/// Selects the records that are retained up to a revision.
#[derive(Debug, Clone, Copy)]
pub(crate) enum RetentionRule {
    /// The records that a compaction retains: the newest of each key, and tombstones only if they
    /// are of exactly this revision.
    Compaction(i64),
    /// The records included in a hash: the newest of each key. As in etcd, a key deleted in exactly
    /// this revision is excluded, even if the same transaction created it again.
    Hash(i64),
}

impl RetentionRule {
    fn retains_tombstone(self, key: RecordKey) -> bool {
        matches!(self, Self::Compaction(revision) if key.revision.main == revision)
    }
}

fn is_visible_at(entry: &crate::index::KeyEntry, revision: i64, key: RecordKey) -> bool {
    entry.change_at(revision).is_some_and(|change| change.revision() == key.revision)
}
