use std::path::Path;

use pintle_mvcc::Store;
use pintle_print::snapshot::SnapshotHashKv;

use crate::{DbOpener, Error};

/// Returns the hash of the key history up to a revision; 0 for the latest one. It equals that of a
/// member with the same data. The file, a db file or a snapshot, is not changed.
pub fn hash_kv(opener: &DbOpener, path: &Path, revision: i64) -> Result<SnapshotHashKv, Error> {
    let image = opener.open_image(path)?;
    // The hash reads the records from the file, so their values need not be kept in memory.
    let options = pintle_mvcc::Options::without_values();
    let store = Store::open(image.backend.clone(), options)?;
    let pintle_mvcc::HashKv { hash, compact_revision, revision } =
        store.reader.hash_kv(revision)?;
    Ok(SnapshotHashKv { hash, hash_revision: revision, compact_revision })
}

#[cfg(test)]
mod tests {
    use pintle_restore::Error::Store;

    use crate::Error;
    use crate::fixture::Fixture;

    #[test]
    fn equals_that_of_etcdutl_and_changes_nothing() {
        let fixture = Fixture::new();
        let changes = fixture.disk.changes();
        let hash = |revision| super::hash_kv(&fixture.opener(), &fixture.snapshot, revision);
        for (revision, expected) in [
            (0, (977_082_260, 9)),
            (5, (2_481_320_837, 5)),
            (7, (1_222_858_487, 7)),
            (8, (1_683_824_262, 8)),
            (9, (977_082_260, 9)),
            (-1, (1_084_519_789, -1)),
        ] {
            let hash = hash(revision).expect("the revision is available");
            assert_eq!((hash.hash, hash.hash_revision), expected, "revision {revision}");
            assert_eq!(hash.compact_revision, 5);
        }
        assert!(matches!(hash(4), Err(Error::Files(Store(pintle_mvcc::Error::Compacted)))));
        assert!(matches!(hash(10), Err(Error::Files(Store(pintle_mvcc::Error::FutureRevision)))));
        assert_eq!(fixture.disk.changes(), changes);
    }
}
