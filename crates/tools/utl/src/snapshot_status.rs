use std::collections::HashSet;
use std::ops::Bound;
use std::path::Path;

use pintle_env::Disk;
use pintle_mvcc::{KvFields, RecordKey};
use pintle_print::snapshot::SnapshotStatus;

use crate::{DbOpener, Error};

/// The bucket with the history of all keys.
const KEY_BUCKET: &[u8] = b"key";

/// Checks the checksum and all pages of a snapshot, or the pages of a stopped member's db file, and
/// returns a summary. The file is not changed.
pub fn snapshot_status(opener: &DbOpener, path: &Path) -> Result<SnapshotStatus, Error> {
    let image = opener.open_image(path)?;
    let tx = image.backend.snapshot();
    check_pages(&tx)?;
    pintle_restore::verify_checksum(&*opener.disk, path)?;
    let (mut hash, mut revision, mut live_keys) = (0, 0, HashSet::new());
    for name in tx.buckets()? {
        hash = crc32c::crc32c_append(hash, &name);
        let Some(bucket) = tx.bucket(&name)? else { continue };
        for record in bucket.range(Bound::Unbounded, Bound::Unbounded) {
            let (key, value) = record?;
            hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, &key), &value);
            if name != KEY_BUCKET {
                continue;
            }
            let change = RecordKey::parse(&key)?;
            revision = change.revision.main;
            let key = KvFields::parse(&value)?.key;
            if change.tombstone {
                live_keys.remove(key);
            } else if !live_keys.contains(key) {
                // A copy, because a slice would keep the whole page in memory.
                live_keys.insert(key.to_vec());
            }
        }
    }
    let version = pintle_state::recorded_storage_version(&image.backend)?;
    Ok(SnapshotStatus {
        hash,
        revision,
        total_keys: live_keys.len() as u64,
        total_size: tx.image_len(),
        version: version.map(|version| version.to_string()).unwrap_or_default(),
    })
}

/// Checks the pages of a snapshot that nobody writes to. It takes no lock, and checks neither the
/// checksum nor the records, so the result does not depend on the version of etcd.
pub fn check_snapshot_pages(disk: &dyn Disk, path: &Path) -> Result<(), Error> {
    check_pages(&pintle_bolt::Db::open_image(disk, path, pintle_bolt::Options::default())?)
}

fn check_pages(tx: &pintle_bolt::ReadTx) -> Result<(), Error> {
    let problems = tx.check();
    if problems.is_empty() { Ok(()) } else { Err(Error::Damaged(problems)) }
}

#[cfg(test)]
mod tests {
    use crate::fixture::{Fixture, write_file};

    #[test]
    fn equals_that_of_etcdutl_and_changes_nothing() {
        let fixture = Fixture::new();
        let changes = fixture.disk.changes();
        let status = super::snapshot_status(&fixture.opener(), &fixture.snapshot);
        let status = status.expect("the snapshot is valid");
        assert_eq!(status.hash, 0x123f_8c0c);
        assert_eq!((status.revision, status.total_keys), (9, 5));
        assert_eq!(status.total_size, fixture.db_len);
        assert_eq!(status.version, "3.7.0");
        assert_eq!(fixture.disk.changes(), changes);
    }

    #[test]
    fn a_wrong_checksum_is_an_error_and_a_db_file_needs_none() {
        let fixture = Fixture::new();
        let sound = fixture.snapshot_bytes();
        let status = |bytes: &[u8]| {
            write_file(&fixture.disk, &fixture.snapshot, bytes);
            super::snapshot_status(&fixture.opener(), &fixture.snapshot)
        };
        let db = &sound[..sound.len() - 32];
        status(db).expect("the db file is valid");
        let mut changed = sound.clone();
        changed[sound.windows(3).position(|it| it == b"v1b").expect("a value")] ^= 1;
        let (zeros, longer) = ([db, &[0; 32]].concat(), [&sound[..], b"saved\n"].concat());
        for damaged in [&changed[..], &zeros, &longer, &sound[..sound.len() - 1]] {
            assert!(matches!(
                status(damaged),
                Err(crate::Error::Files(pintle_restore::Error::WrongChecksum(_)))
            ));
        }
    }

    #[test]
    fn reports_truncated_and_foreign_files() {
        let fixture = Fixture::new();
        let truncated = fixture.truncated_snapshot(5000);
        let error = super::snapshot_status(&fixture.opener(), &truncated);
        let error = error.expect_err("pages are missing").to_string();
        assert!(error.contains("is truncated: 5000 bytes of"), "{error}");
        let empty = fixture.truncated_snapshot(0);
        let error = super::snapshot_status(&fixture.opener(), &empty);
        let error = error.expect_err("there is no db").to_string();
        assert!(error.contains("is not a db file"), "{error}");
    }

    #[test]
    fn the_page_check_finds_damage_and_ignores_the_checksum() {
        let fixture = Fixture::new();
        let check_with_zeros_from = |start: usize| {
            let mut bytes = fixture.snapshot_bytes();
            bytes[start..].fill(0);
            write_file(&fixture.disk, &fixture.snapshot, &bytes);
            super::check_snapshot_pages(&fixture.disk, &fixture.snapshot)
        };
        check_with_zeros_from(fixture.db_len as usize).expect("the pages are valid");
        assert!(matches!(check_with_zeros_from(2 * 4096), Err(crate::Error::Damaged(_))));
    }
}
