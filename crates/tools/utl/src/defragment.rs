//! Defragmentation of the db file of a stopped member.
//!
//! All records are copied to a new file, which then replaces the old one. So pages that deletions
//! have left half empty become full again. If there is no space for a second file, or it cannot
//! get the owner of the old one, the old one is shrunk in place, as a running member does. So is a
//! file behind a symbolic link, which may be on another volume.

use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use pintle_datadir::MemberDir;
use pintle_env::{Access, Clock as _, RealClock};
use pintle_goformat::{GoDuration, human_bytes};

use crate::{DbOpener, Error};

/// The name of the new file. Members remove files that begin with `db.tmp` when they start.
const TEMPORARY: &str = "db.tmp.defrag";
/// The part of a page that is filled: records are only added at the end.
pub(crate) const FILL_PERCENT: u8 = 90;
/// The number of pages that one step moves if the file is shrunk in place.
const PAGES_PER_STEP: usize = 1024;

/// Shrinks the db file of a stopped member to the size that its records need.
pub fn defragment(opener: &DbOpener, data_dir: &Path) -> Result<(), Error> {
    let path = MemberDir::of(data_dir).db();
    let backend = opener.open(&path)?;
    let (db, clock) = (backend.db(), RealClock::new());
    let (size, in_use) = (db.size(), db.size_in_use());
    tracing::info!(
        path = %path.display(),
        "current-db-size-bytes" = size,
        "current-db-size" = human_bytes(size),
        "current-db-size-in-use-bytes" = in_use,
        "current-db-size-in-use" = human_bytes(in_use),
        "defragmenting"
    );
    let (new_size, new_in_use) = rewrite_or_shrink(opener, db, &path)?;
    tracing::info!(
        path = %path.display(),
        "current-db-size-bytes-diff" = difference(new_size, size),
        "current-db-size-bytes" = new_size,
        "current-db-size" = human_bytes(new_size),
        "current-db-size-in-use-bytes-diff" = difference(new_in_use, in_use),
        "current-db-size-in-use-bytes" = new_in_use,
        "current-db-size-in-use" = human_bytes(new_in_use),
        took = %GoDuration::from_std(clock.now()),
        "finished defragmenting directory"
    );
    Ok(())
}

/// Returns the new size of the file, and the size in use.
fn rewrite_or_shrink(
    opener: &DbOpener,
    db: &pintle_bolt::Db,
    path: &Path,
) -> Result<(u64, u64), Error> {
    if path.is_symlink() {
        tracing::info!("the db file is a symbolic link; shrinking its target in place");
    } else {
        let temporary = path.with_file_name(TEMPORARY);
        let error = match rewrite(opener, db, path, &temporary) {
            Ok(sizes) => return Ok(sizes),
            Err(error) => error,
        };
        // It need not exist, and the next start of the member removes it as well.
        let _ = pintle_env::remove_file(&*opener.disk, &temporary);
        if !can_shrink_in_place(&error) {
            return Err(error);
        }
        tracing::warn!(%error, "cannot replace the db file; shrinking it in place");
    }
    db.shrink().finish(PAGES_PER_STEP)?;
    Ok((db.size(), db.size_in_use()))
}

/// Replaces the file by a new one with the same records. Returns its size and the size in use.
fn rewrite(
    opener: &DbOpener,
    db: &pintle_bolt::Db,
    path: &Path,
    temporary: &Path,
) -> Result<(u64, u64), Error> {
    let disk = &opener.disk;
    match pintle_env::remove_file(&**disk, temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(Error::file("remove", temporary)(error));
        }
        _ => {}
    }
    // The file is synced once, when it is complete.
    let options = pintle_bolt::Options {
        page_size: db.page_size(),
        no_sync: true,
        ..pintle_bolt::Options::default()
    };
    let new = pintle_bolt::Db::open(Arc::clone(disk), temporary, options)?;
    let ownership = disk.ownership(path).map_err(Error::file("stat", path))?;
    disk.set_ownership(temporary, ownership).map_err(Error::file("chown", temporary))?;
    copy_records(&db.read(), &new)?;
    new.shrink().finish(PAGES_PER_STEP)?;
    let sizes = (new.size(), new.size_in_use());
    drop(new);

    let file = disk.open(temporary, Access::ReadWrite).map_err(Error::file("open", temporary))?;
    file.set_len(sizes.0).map_err(Error::file("truncate", temporary))?;
    file.sync_data().map_err(Error::file("sync", temporary))?;
    disk.rename(temporary, path).map_err(Error::file("rename", temporary))?;
    let dir = path.parent().expect("the db file is in the snap directory");
    disk.sync_dir(dir).map_err(Error::file("sync", dir))?;
    Ok(sizes)
}

fn copy_records(
    from: &pintle_bolt::ReadTx,
    to: &pintle_bolt::Db,
) -> Result<(), pintle_bolt::Error> {
    for name in from.buckets()? {
        let Some(bucket) = from.bucket(&name)? else { continue };
        let begin = || {
            let mut tx = to.write();
            tx.create_bucket(&name)?;
            tx.set_fill_percent(&name, FILL_PERCENT)?;
            Ok::<_, pintle_bolt::Error>(tx)
        };
        let (mut tx, mut bytes) = (begin()?, 0);
        for record in bucket.range(Bound::Unbounded, Bound::Unbounded) {
            let (key, value) = record?;
            bytes += key.len() + value.len();
            tx.put(&name, key, value)?;
            if bytes >= pintle_env::bulk_buffer_bytes() {
                tx.commit()?;
                (tx, bytes) = (begin()?, 0);
            }
        }
        tx.commit()?;
    }
    Ok(())
}

/// Returns whether an error concerns only the second file.
fn can_shrink_in_place(error: &Error) -> bool {
    use io::ErrorKind::{PermissionDenied, QuotaExceeded, StorageFull};
    use pintle_restore::Error::{Db, File, Open};
    match error {
        Error::Files(Db(error)) => error.is_disk_full(),
        Error::Files(File { source, .. } | Open(pintle_bolt::OpenError::Io { source, .. })) => {
            matches!(source.kind(), StorageFull | QuotaExceeded | PermissionDenied)
        }
        _ => false,
    }
}

fn difference(now: u64, before: u64) -> i64 {
    now.cast_signed().wrapping_sub(before.cast_signed())
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use bytes::Bytes;
    use pintle_env::Disk as _;

    use super::*;
    use crate::fixture::{Fixture, write_db};
    use crate::snapshot_status;

    /// Creates a db file that is mostly free, and returns its path.
    fn write_sparse_db(fixture: &Fixture) -> PathBuf {
        let path = MemberDir::of(Path::new("/data")).db();
        fixture.disk.create_dir_all(path.parent().expect("it has one")).expect("the disk works");
        write_db(&fixture.disk, &path);
        let options = pintle_bolt::Options { grow_bytes: 0, ..pintle_bolt::Options::default() };
        let db = pintle_bolt::Db::open(Arc::new(fixture.disk.clone()), &path, options);
        let db = db.expect("the db file is valid");
        let keys: Vec<_> = (0..2000).map(|number| Bytes::from(format!("{number:05}"))).collect();
        let mut tx = db.write();
        for key in &keys {
            tx.put(b"alarm", key.clone(), vec![b'v'; 200].into()).expect("the record is valid");
        }
        tx.commit().expect("the disk works");
        let mut tx = db.write();
        for key in &keys {
            tx.delete(b"alarm", key).expect("the bucket exists");
        }
        tx.commit().expect("the disk works");
        path
    }

    #[test]
    fn keeps_all_records_and_frees_the_rest() {
        let fixture = Fixture::new();
        let path = write_sparse_db(&fixture);
        let opener = fixture.opener();
        let before = snapshot_status(&opener, &path).expect("the db file is valid");
        assert!(before.total_size > 400_000, "{before:?}");
        let backup = fixture.disk.open(&path, Access::Read).expect("the file exists");
        defragment(&opener, Path::new("/data")).expect("the db file is valid");
        assert!(backup.len().expect("it is open") > 400_000, "a reader keeps the old file");
        let after = snapshot_status(&opener, &path).expect("the db file is valid");
        assert!(after.total_size < 50_000, "{after:?}");
        assert_eq!(
            after,
            pintle_print::snapshot::SnapshotStatus { total_size: after.total_size, ..before }
        );
        let names = fixture.disk.list(path.parent().expect("it has one")).expect("it exists");
        assert_eq!(names, ["db"]);
    }

    #[test]
    fn shrinks_the_file_in_place_if_the_disk_is_full() {
        let fixture = Fixture::new();
        let path = write_sparse_db(&fixture);
        let len = fixture.disk.open(&path, Access::Read).and_then(|file| file.len());
        let len = len.expect("the file exists");
        fixture.disk.set_capacity(Some(len + 2 * fixture.db_len + 4096));
        let opener = fixture.opener();
        defragment(&opener, Path::new("/data")).expect("the db file is valid");
        let after = snapshot_status(&opener, &path).expect("the db file is valid");
        assert!(after.total_size < 50_000, "{after:?}");
        assert_eq!((after.hash, after.total_keys), (0x123f_8c0c, 5));
    }

    #[test]
    fn a_symbolic_link_stays_and_its_target_shrinks() {
        let (mut fixture, dir) = (Fixture::new(), pintle_testkit::TempDir::new("defrag"));
        fixture.snapshot = write_sparse_db(&fixture);
        let (link, target) = (MemberDir::of(dir.path()).db(), dir.join("elsewhere"));
        std::fs::write(&target, fixture.snapshot_bytes()).unwrap();
        std::fs::create_dir_all(link.parent().unwrap()).unwrap();
        std::os::unix::fs::symlink(&target, &link).unwrap();
        let opener = DbOpener { disk: Arc::new(pintle_env::RealDisk), lock_timeout: None };
        defragment(&opener, dir.path()).unwrap();
        assert_eq!(link.read_link().unwrap(), target);
        let len = target.metadata().unwrap().len();
        assert!(len < 100_000, "{len}");
        assert_eq!(snapshot_status(&opener, &target).unwrap().hash, 0x123f_8c0c);
    }
}
