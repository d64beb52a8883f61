//! The field `storageVersion` in the bucket `meta`: the etcd version whose fields the db file may
//! have. It follows the cluster version, not the version of the binary. The field itself was added
//! in 3.6; 3.7 added no others.

use bytes::Bytes;
use pintle_mvcc::Bucket;

use super::{RecordWrite, keys, utf8};
use crate::{Error, Version};

/// The newest storage version that this binary supports.
pub(crate) const NEWEST: Version = Version::new(3, 7);
/// The first storage version with this field.
const FIRST_WITH_FIELD: Version = Version::new(3, 6);
/// The storage version of a db file without this field, if it has a `term`.
const WITHOUT_FIELD: Version = Version::new(3, 5);

/// Decodes the field. As in etcd, an invalid version is treated as missing.
pub(crate) fn read_storage_version(value: &[u8]) -> Option<Version> {
    utf8(value)?.parse().ok()
}

/// Returns the storage version, or `None` if the db file is older than 3.5 or was never committed
/// to.
pub(crate) fn stored_version(field: Option<Version>, has_term: bool) -> Option<Version> {
    field.or(has_term.then_some(WITHOUT_FIELD))
}

/// Rejects a db file with an unsupported storage version.
pub(crate) fn check_storage_version(stored: Version) -> Result<(), Error> {
    let stored = stored.to_minor();
    if (WITHOUT_FIELD..=NEWEST).contains(&stored) {
        return Ok(());
    }
    Err(Error::SchemaUnsupported { found: stored.to_string(), newest: NEWEST })
}

/// Rejects a cluster version that is newer than this binary.
pub(crate) fn check_cluster_version(cluster: Version) -> Result<(), Error> {
    if cluster <= NEWEST {
        return Ok(());
    }
    Err(Error::ClusterVersionAhead { cluster, server: NEWEST })
}

/// Returns the change of the field for a new storage version, or `None` if the version stays the
/// same.
pub(crate) fn migrate(stored: Version, target: Version) -> Result<Option<RecordWrite>, Error> {
    check_storage_version(stored)?;
    check_storage_version(target)?;
    let (stored, target) = (stored.to_minor(), target.to_minor());
    if stored == target {
        return Ok(None);
    }
    Ok(Some(storage_version(target)))
}

/// Returns the record of a storage version.
pub(crate) fn storage_version(version: Version) -> RecordWrite {
    let key = Bytes::from_static(keys::STORAGE_VERSION);
    if version < FIRST_WITH_FIELD {
        RecordWrite::delete(Bucket::Meta, key)
    } else {
        RecordWrite::put(Bucket::Meta, key, version.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn migrated(from: u64, to: u64) -> Option<Option<Bytes>> {
        let record =
            migrate(Version::new(3, from), Version::new(3, to)).expect("supported versions");
        record.map(|record| record.value)
    }

    #[test]
    fn migration_writes_the_target_version() {
        assert_eq!(migrated(5, 7), Some(Some(Bytes::from_static(b"3.7.0"))));
        assert_eq!(migrated(6, 7), Some(Some(Bytes::from_static(b"3.7.0"))));
        assert_eq!(migrated(7, 6), Some(Some(Bytes::from_static(b"3.6.0"))));
        assert_eq!(migrated(7, 5), Some(None));
        assert_eq!(migrated(7, 7), None);
        assert_eq!(migrated(5, 5), None);
    }

    #[test]
    fn rejects_unsupported_storage_versions() {
        for found in [Version::new(3, 8), Version::new(4, 0), Version::new(3, 4)] {
            let error = check_storage_version(found).expect_err("an unsupported version");
            assert!(error.to_string().starts_with("storage version"), "{error}");
        }
        assert!(check_storage_version(Version { patch: 9, ..NEWEST }).is_ok());
    }

    #[test]
    fn a_file_without_a_storage_version_is_3_5_if_it_has_a_term() {
        assert_eq!(stored_version(None, true), Some(Version::new(3, 5)));
        assert_eq!(stored_version(None, false), None);
        assert_eq!(stored_version(read_storage_version(b"3.6.0"), true), Some(Version::new(3, 6)));
        assert_eq!(read_storage_version(b""), None);
    }
}
