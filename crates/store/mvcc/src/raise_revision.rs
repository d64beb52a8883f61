//! A higher revision for a db file that is restored from a backup.
//!
//! Clients may have seen revisions after the backup. So the restored store continues above them,
//! and its history counts as compacted: watchers are told to start again.

use std::ops::Bound;

use bytes::Bytes;

use crate::backend::KEY_BUCKET;
use crate::record::RecordKey;
use crate::restore::{
    FINISHED_COMPACTION, SCHEDULED_COMPACTION, read_compaction_mark, write_compaction_mark,
};
use crate::{Backend, Error, Revision};

impl Backend {
    /// Returns the latest revision of a db file that no store uses, or 0 if it has none.
    pub fn latest_revision(&self) -> Result<i64, Error> {
        let bucket = self.snapshot().bucket(KEY_BUCKET)?;
        let last =
            bucket.and_then(|it| it.range_reverse(Bound::Unbounded, Bound::Unbounded).next());
        let mut latest = match last.transpose()? {
            Some((key, _)) => RecordKey::parse(&key)?.revision.main,
            None => 0,
        };
        // The newest records may have been deleted by a compaction.
        for mark in [FINISHED_COMPACTION, SCHEDULED_COMPACTION] {
            latest = latest.max(read_compaction_mark(self, mark)?.unwrap_or_default());
        }
        Ok(latest)
    }

    /// Raises the latest revision of a db file that no store uses, and schedules a compaction at
    /// this revision. As in etcd, the record of the revision is empty.
    pub fn raise_revision(&self, revision: i64) {
        self.put_record(RecordKey::put(Revision::new(revision, 0)), Bytes::new());
        write_compaction_mark(self, SCHEDULED_COMPACTION, revision);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use pintle_env::SimDisk;

    use crate::{Backend, Error, Options, Store};

    fn commit(backend: &Backend) {
        assert!(backend.seal());
        backend.commit_sealed().expect("the disk works");
    }

    #[test]
    fn a_raised_revision_is_the_current_one_and_older_ones_are_compacted() {
        let options =
            pintle_bolt::Options { grow_bytes: 64 << 10, ..pintle_bolt::Options::default() };
        let backend = Backend::open(Arc::new(SimDisk::new(1)), Path::new("/db"), options);
        let backend = backend.expect("the db file can be created");
        assert_eq!(backend.latest_revision().expect("readable"), 0);
        let mut store = Store::open(backend.clone(), Options::default()).expect("an empty store");
        for value in [b"1", b"2"] {
            let mut txn = store.writer.txn();
            txn.put(b"key", value, 0);
            txn.finish();
        }
        drop(store);
        commit(&backend);
        assert_eq!(backend.latest_revision().expect("readable"), 3);
        backend.raise_revision(1003);
        commit(&backend);
        assert_eq!(backend.latest_revision().expect("readable"), 1003);
        let store = Store::open(backend, Options::default()).expect("the store is valid");
        assert_eq!(store.reader.current_revision(), 1003);
        assert!(store.resumed_compaction.is_some());
        assert!(matches!(store.reader.kv_at(b"key", 3), Err(Error::Compacted)));
        let newest = store.reader.kv_at(b"key", 1003).expect("readable").expect("the key exists");
        assert!(newest.ends_with(b"2"));
    }
}
