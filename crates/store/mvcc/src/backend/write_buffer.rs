//! Writes that are not in the db file yet.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::bucket::{Bucket, KEY_BUCKET};
use crate::record::RecordKey;

/// Records are appended in ascending order, so full pages are rarely split again and can be filled
/// up.
pub(super) const RECORD_PAGE_FILL_PERCENT: u8 = 90;

/// A buffered put or delete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum BufferedWrite<T> {
    Put(T),
    Deleted,
}

/// A buffer of writes. Revision records arrive in ascending order and are written once, so they are
/// kept in a vector; compactions delete them in any order. The other buckets get few writes.
#[derive(Debug, Default)]
pub(super) struct WriteBuffer {
    records: Vec<(RecordKey, Bytes)>,
    /// Shared with scans, which therefore never block. A delete during a scan copies the set.
    deleted_records: Arc<BTreeSet<RecordKey>>,
    buckets: [BTreeMap<Bytes, BufferedWrite<Bytes>>; Bucket::ALL.len()],
    pub(super) ops: usize,
    pub(super) bytes: usize,
    /// The size of the records between the deleted ones, which the commit may have to copy.
    pub(super) retained_bytes: usize,
}

impl WriteBuffer {
    pub(super) fn put_record(&mut self, key: RecordKey, value: Bytes) {
        assert!(
            self.records.last().is_none_or(|(last, _)| *last < key),
            "record {key:?} was written after a newer one"
        );
        self.count_write(key.encode().as_ref().len() + value.len());
        self.records.push((key, value));
    }

    pub(super) fn delete_record(&mut self, key: RecordKey) {
        self.count_write(key.encode().as_ref().len());
        Arc::make_mut(&mut self.deleted_records).insert(key);
    }

    pub(super) fn put(&mut self, bucket: Bucket, key: Bytes, value: Bytes) {
        self.count_write(key.len() + value.len());
        self.buckets[bucket as usize].insert(key, BufferedWrite::Put(value));
    }

    pub(super) fn delete(&mut self, bucket: Bucket, key: Bytes) {
        self.count_write(key.len());
        self.buckets[bucket as usize].insert(key, BufferedWrite::Deleted);
    }

    fn count_write(&mut self, bytes: usize) {
        self.ops += 1;
        self.bytes += bytes;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ops == 0
    }

    pub(super) fn has_records(&self) -> bool {
        !self.records.is_empty()
    }

    pub(super) fn record(&self, key: RecordKey) -> Option<BufferedWrite<&Bytes>> {
        if self.deleted_records.contains(&key) {
            return Some(BufferedWrite::Deleted);
        }
        let at = self.records.binary_search_by_key(&key, |(key, _)| *key).ok()?;
        Some(BufferedWrite::Put(&self.records[at].1))
    }

    pub(super) fn get(&self, bucket: Bucket, key: &[u8]) -> Option<BufferedWrite<Bytes>> {
        self.buckets[bucket as usize].get(key).cloned()
    }

    pub(super) fn range(
        &self,
        bucket: Bucket,
        start: Bound<&[u8]>,
        end: Bound<&[u8]>,
    ) -> impl Iterator<Item = (&Bytes, &BufferedWrite<Bytes>)> {
        self.buckets[bucket as usize].range::<[u8], _>((start, end))
    }

    /// Returns the records from a key on, including deleted ones.
    pub(super) fn records_from(&self, from: RecordKey) -> &[(RecordKey, Bytes)] {
        &self.records[self.records.partition_point(|(key, _)| *key < from)..]
    }

    pub(super) fn deleted_records(&self) -> &Arc<BTreeSet<RecordKey>> {
        &self.deleted_records
    }

    /// Writes the buffer into a transaction of the db file.
    pub(super) fn write_to(&self, tx: &mut pintle_bolt::WriteTx) -> Result<(), pintle_bolt::Error> {
        tx.set_fill_percent(KEY_BUCKET, RECORD_PAGE_FILL_PERCENT)?;
        for (key, value) in &self.records {
            if !self.deleted_records.contains(key) {
                let key = Bytes::copy_from_slice(key.encode().as_ref());
                tx.put(KEY_BUCKET, key, value.clone())?;
            }
        }
        for key in self.deleted_records.iter() {
            tx.delete(KEY_BUCKET, key.encode().as_ref())?;
        }
        for bucket in Bucket::ALL {
            for (key, write) in &self.buckets[bucket as usize] {
                match write {
                    BufferedWrite::Put(value) => {
                        tx.put(bucket.name(), key.clone(), value.clone())?
                    }
                    BufferedWrite::Deleted => tx.delete(bucket.name(), key).map(drop)?,
                }
            }
        }
        Ok(())
    }
}
