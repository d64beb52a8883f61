//! Members without a key, and targets with encrypted bases.

use std::io::{self, ErrorKind};
use std::sync::Mutex;

use bytes::Bytes;

use super::*;

/// A bucket whose uploads, and whose other calls, can fail.
#[derive(Debug)]
struct Bucket {
    files: Directory,
    errors: Mutex<[Option<ErrorKind>; 2]>,
}

impl Bucket {
    fn fail(&self, uploads: Option<ErrorKind>, others: Option<ErrorKind>) {
        *self.errors.lock().unwrap() = [uploads, others];
    }

    fn files(&self, is_upload: bool) -> io::Result<&Directory> {
        let error = self.errors.lock().unwrap()[usize::from(!is_upload)];
        error.map_or(Ok(&self.files), |kind| Err(kind.into()))
    }
}

impl Target for Bucket {
    fn put(&self, name: &str, bytes: Bytes) -> io::Result<()> {
        self.files(true)?.put(name, bytes)
    }

    fn get(&self, name: &str) -> io::Result<Bytes> {
        self.files(false)?.get(name)
    }

    fn list(&self, directory: &str, start: &str, visit: Visitor<'_>) -> io::Result<()> {
        self.files(false)?.list(directory, start, visit)
    }

    fn delete(&self, names: &[String]) -> io::Result<()> {
        self.files(false)?.delete(names)
    }
}

impl Place {
    fn set_key(&mut self, has_key: bool) {
        let keys = if has_key { Keys::parse(&[b'1'; 64]).unwrap() } else { Keys::default() };
        self.store = self.store.with_keys(keys);
    }

    /// Returns a target with an encrypted backup, whose next shipper has no key.
    fn encrypted() -> (Self, Cluster) {
        let mut place = Self::new();
        place.set_key(true);
        let mut cluster = place.start(1, 1);
        cluster.work(7);
        place.set_key(false);
        (place, cluster)
    }

    fn use_bucket(&mut self) -> Arc<Bucket> {
        let files = Directory::new(Arc::new(self.disk.clone()), "/backup".into());
        let bucket = Arc::new(Bucket { files, errors: Mutex::default() });
        self.store = Store::new(Arc::clone(&bucket) as _, Keys::default());
        bucket
    }

    fn objects(&self) -> Vec<String> {
        self.store.names("v1", "").unwrap()
    }
}

impl Cluster {
    fn is_refused(&mut self) -> bool {
        matches!(self.shipper.as_mut().unwrap().step(&mut self.state), Err(Error::Encrypted(_)))
    }
}

#[test]
fn no_cluster_without_a_key_uploads_to_an_encrypted_backup() {
    for cluster_id in [1, 2] {
        let (mut place, mut cluster) = Place::encrypted();
        let before = place.objects();
        place.restart(&mut cluster, cluster_id);
        cluster.work(7);
        assert!(cluster.is_refused());
        assert_eq!(place.objects(), before);
    }
}

#[test]
fn a_damaged_manifest_does_not_hide_the_encryption() {
    let (mut place, mut cluster) = Place::encrypted();
    let newest = place.catalog().runs[0].bases[1].to_string();
    place.use_bucket().put(&newest, "damaged".into()).unwrap();
    place.restart(&mut cluster, 1);
    assert!(cluster.is_refused());
}

#[test]
fn a_run_that_began_during_an_outage_looks_before_its_first_upload() {
    for error in [Some(ErrorKind::TimedOut), Some(ErrorKind::PermissionDenied)] {
        let (mut place, mut cluster) = Place::encrypted();
        let (before, bucket) = (place.objects(), place.use_bucket());
        bucket.fail(error, error);
        place.restart(&mut cluster, 1);
        cluster.ship(SECOND);
        bucket.fail(None, None);
        cluster.work(1);
        assert!(cluster.is_refused());
        assert_eq!(place.objects(), before);
    }
}

#[test]
fn only_a_denied_listing_lets_a_member_upload_without_a_look() {
    for (error, uploads) in [(ErrorKind::PermissionDenied, true), (ErrorKind::TimedOut, false)] {
        let mut place = Place::new();
        let bucket = place.use_bucket();
        bucket.fail(None, Some(error));
        let mut cluster = place.start(1, 1);
        cluster.work(2);
        bucket.fail(None, None);
        assert_eq!(!place.objects().is_empty(), uploads);
        cluster.work(1);
        assert_eq!(place.find(Point::Revision(3), None), Ok((3, 1)));
    }
}

#[test]
fn the_log_of_a_run_goes_on_while_its_next_base_waits_for_a_listing() {
    let mut place = Place::new();
    let bucket = place.use_bucket();
    let mut cluster = place.start(1, 1);
    cluster.work(1);
    bucket.fail(None, Some(ErrorKind::TimedOut));
    cluster.work(9);
    bucket.fail(None, None);
    assert_eq!(place.catalog().runs[0].bases.len(), 1);
    assert_eq!(place.find(Point::Newest, None), Ok((12, 1)));
}

#[test]
fn a_volume_that_is_mounted_under_a_run_gets_nothing_readable() {
    let (mut place, mut cluster) = Place::encrypted();
    let (before, volume) = (place.objects(), Directory::new(Arc::new(SimDisk::new(3)), "/".into()));
    let directory = Directory::new(Arc::new(place.disk.clone()), "/backup".into());
    let move_all = |from: &Directory, to: &Directory| {
        before.iter().for_each(|name| to.put(name, from.get(name).unwrap()).unwrap());
    };
    move_all(&directory, &volume);
    place.disk.remove_dir_all(Path::new("/backup")).unwrap();
    place.restart(&mut cluster, 1);
    assert!(!place.objects().is_empty());
    place.disk.remove_dir_all(Path::new("/backup")).unwrap();
    move_all(&volume, &directory);
    cluster.put(1);
    cluster.ship(SECOND);
    assert!(cluster.is_refused());
    assert_eq!(place.objects(), before);
}

#[test]
fn a_run_adds_no_base_after_an_encrypted_one_of_another_member() {
    let mut place = Place::new();
    let mut cluster = place.start(1, 1);
    cluster.work(1);
    place.set_key(true);
    place.upload_base(&mut cluster, None);
    cluster.work(7);
    assert!(cluster.is_refused());
    assert_eq!(place.catalog().runs[0].bases.len(), 1);
}

#[test]
fn an_encrypted_run_counts_only_while_it_reaches_the_newest_base() {
    let (mut place, mut encrypting) = Place::encrypted();
    // A member that may not read gets a newer base into the target.
    let bucket = place.use_bucket();
    bucket.fail(None, Some(ErrorKind::PermissionDenied));
    encrypting.put(1);
    place.upload_base(&mut encrypting, None);
    bucket.fail(None, None);
    let check = || place.catalog().check_encryption(&place.store);
    assert!(check().is_ok());
    encrypting.work(1);
    assert!(matches!(check(), Err(Error::Encrypted(_))));
}

#[test]
fn uploads_begin_once_the_encrypted_backup_is_moved_away() {
    let (mut place, mut cluster) = Place::encrypted();
    place.restart(&mut cluster, 1);
    place.disk.remove_dir_all(Path::new("/backup")).unwrap();
    assert!(cluster.is_refused(), "it does not list at each step");
    cluster.work(1);
    assert_eq!(place.find(Point::Newest, None), Ok((10, 1)));
}
