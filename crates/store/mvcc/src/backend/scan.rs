//! Scans of the revision records in the write buffers and the db file.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::{Backend, KEY_BUCKET};
use crate::Error;
use crate::record::RecordKey;

/// A scan stops after this many bytes, so that large values do not need much memory.
const SCAN_BYTES: usize = 4 << 20;

/// The result of a scan.
#[derive(Debug, Default)]
pub(crate) struct RecordChunk {
    pub(crate) records: Vec<(RecordKey, Bytes)>,
    /// The key at which the next scan starts, or `None` if no more records exist.
    pub(crate) next: Option<RecordKey>,
}

impl Backend {
    /// Returns up to `limit` records, starting at `from`, with main revisions up to `last`.
    pub(crate) fn scan(
        &self,
        from: RecordKey,
        last: i64,
        limit: usize,
    ) -> Result<RecordChunk, Error> {
        let mut deleted: Vec<Arc<BTreeSet<RecordKey>>> = Vec::new();
        let mut pending = Vec::new();
        let is_deleted = |deleted: &[Arc<BTreeSet<RecordKey>>], key: &RecordKey| {
            deleted.iter().any(|keys| keys.contains(key))
        };
        let tx = {
            let buffers = self.buffers();
            deleted
                .extend(buffers.oldest_first().map(|buffer| Arc::clone(buffer.deleted_records())));
            deleted.retain(|keys| !keys.is_empty());
            for buffer in buffers.oldest_first() {
                let records = buffer.records_from(from).iter();
                let kept = records.filter(|(key, _)| !is_deleted(&deleted, key));
                pending.extend(kept.take(limit + 1).cloned());
            }
            self.shared.db.read()
        };
        let (mut records, mut bytes, mut more) = (Vec::new(), 0, false);
        if let Some(bucket) = tx.bucket(KEY_BUCKET)? {
            let from = from.encode();
            for item in bucket.range(Bound::Included(from.as_ref()), Bound::Unbounded) {
                let (key, value) = item?;
                let key = RecordKey::parse(&key)?;
                more = records.len() >= limit || bytes >= SCAN_BYTES;
                if key.revision.main > last || more {
                    break;
                }
                if !is_deleted(&deleted, &key) {
                    bytes += value.len();
                    records.push((key, value));
                }
            }
        }
        if !more {
            // A buffer may have been committed but not dropped yet. Then the db file already has
            // its records. All other buffered records are newer than those of the file.
            let in_file = records.last().map(|(key, _)| *key);
            pending.retain(|(key, _)| {
                key.revision.main <= last && in_file.is_none_or(|in_file| *key > in_file)
            });
            records.extend(pending);
            more = records.len() > limit;
            records.truncate(limit);
        }
        let next = records.last().filter(|_| more).map(|(key, _)| key.next());
        Ok(RecordChunk { records, next })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use pintle_env::SimDisk;

    use super::*;
    use crate::Revision;

    #[test]
    fn a_scan_of_large_values_stops_early_and_can_be_continued() {
        let disk = Arc::new(SimDisk::new(1));
        let backend = Backend::open(disk, Path::new("/db"), pintle_bolt::Options::default())
            .expect("the db file can be created");
        let key = |main| RecordKey::put(Revision::new(main, 0));
        let value = Bytes::from(vec![1; 1_000_000]);
        for main in 2..12 {
            backend.put_record(key(main), value.clone());
            if main == 9 {
                assert!(backend.seal(), "there are changes");
                backend.commit_sealed().expect("the disk works");
            }
        }
        let (mut from, mut found, mut scans) = (Some(key(0)), Vec::new(), 0);
        while let Some(start) = from {
            let chunk = backend.scan(start, i64::MAX, 100).expect("the db file is readable");
            found.extend(chunk.records.iter().map(|(key, _)| key.revision.main));
            (from, scans) = (chunk.next, scans + 1);
        }
        assert_eq!(found, (2..12).collect::<Vec<_>>());
        assert_eq!(scans, 2);
    }
}
