//! Helpers for the tests of this directory.

use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pintle_env::{Disk, RealDisk, SimDisk};
use pintle_mvcc::{
    Backend, CompactJob, CompactionProgress, Error, KeyRange, KvFields, Options, Range, Store,
};

pub(crate) const PATH: &str = "/db";

/// Options with a small growth step, because the tests create thousands of db files in memory.
fn bolt_options() -> pintle_bolt::Options {
    pintle_bolt::Options {
        cache_bytes: 1 << 20,
        grow_bytes: 64 << 10,
        ..pintle_bolt::Options::default()
    }
}

pub(crate) fn open_backend(disk: &SimDisk) -> Backend {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    Backend::open(disk, Path::new(PATH), bolt_options()).unwrap()
}

pub(crate) fn try_open(disk: &SimDisk) -> Result<Store, Error> {
    Store::open(open_backend(disk), Options::default())
}

pub(crate) fn open(disk: &SimDisk, value_budget_bytes: usize) -> Store {
    Store::open(open_backend(disk), Options { value_budget_bytes, ..Options::default() }).unwrap()
}

pub(crate) fn open_file(path: &Path) -> Store {
    let backend = Backend::open(Arc::new(RealDisk), path, bolt_options()).unwrap();
    Store::open(backend, Options::default()).unwrap()
}

/// Creates an empty store on a disk of its own.
pub(crate) fn empty_store() -> Store {
    open(&SimDisk::new(1), usize::MAX)
}

/// Commits all buffered writes to the db file.
pub(crate) fn flush(backend: &Backend) {
    backend.commit_sealed().unwrap();
    while backend.seal() {
        backend.commit_sealed().unwrap();
    }
}

pub(crate) fn finish(job: &mut CompactJob) {
    while job.step(10).unwrap() != CompactionProgress::Done {}
}

/// Puts each key in its own transaction.
pub(crate) fn put_each(store: &mut Store, keys: &[&str]) {
    for key in keys {
        let mut txn = store.writer.txn();
        txn.put(key.as_bytes(), b"value", 0);
        txn.finish();
    }
}

/// Returns the raw records of the `key` bucket in the db file.
pub(crate) fn records(backend: &Backend) -> Vec<(Bytes, Bytes)> {
    let bucket = backend.snapshot().bucket(b"key").unwrap().unwrap();
    bucket.range(Bound::Unbounded, Bound::Unbounded).collect::<Result<_, _>>().unwrap()
}

pub(crate) fn single(key: &str) -> KeyRange {
    KeyRange::Single(Bytes::copy_from_slice(key.as_bytes()))
}

pub(crate) fn all() -> Range {
    Range::of(KeyRange::all())
}

pub(crate) fn fields(kv: &Bytes) -> KvFields<'_> {
    KvFields::parse(kv).unwrap()
}
