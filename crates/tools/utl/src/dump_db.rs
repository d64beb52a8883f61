//! The content of a db file as text, in the format of `etcd-dump-db`. The files are not changed.
//!
//! Files in reading order: `record`, `scan`.

mod record;
mod scan;
#[cfg(test)]
mod tests;

use std::io::Write;
use std::ops::Bound;
use std::path::{Path, PathBuf};

use pintle_datadir::MemberDir;
use pintle_env::Disk;
use pintle_mvcc::{KeyRange, KvFields, Range, Store};

use crate::{DbOpener, Error};

pub(crate) use scan::scan_keys;

/// The number of keys that are read at a time.
const PAGE_LEN: i64 = 500;

/// Returns the path of the db file if `path` is a data directory; otherwise `path`.
pub(crate) fn find_db(disk: &dyn Disk, path: &Path) -> PathBuf {
    match disk.list(path) {
        Ok(_) => MemberDir::of(path).db(),
        Err(_) => path.to_owned(),
    }
}

/// Prints the names of all buckets.
pub(crate) fn list_buckets(opener: &DbOpener, db: &Path, out: &mut dyn Write) -> Result<(), Error> {
    let image = opener.open_image(db)?;
    for name in image.backend.snapshot().buckets()? {
        out.write_all(&name)?;
        writeln!(out)?;
    }
    Ok(())
}

/// Prints the last `limit` records of a bucket, the last one first; 0 for all. With `decode`, known
/// records are decoded.
pub(crate) fn iterate_bucket(
    opener: &DbOpener,
    db: &Path,
    name: &str,
    (limit, decode): (u64, bool),
    out: &mut dyn Write,
) -> Result<(), Error> {
    let image = opener.open_image(db)?;
    let bucket = image.backend.snapshot().bucket(name.as_bytes())?;
    let bucket = bucket.ok_or_else(|| Error::NoBucket(name.to_owned()))?;
    let limit = if limit == 0 { usize::MAX } else { usize::try_from(limit).unwrap_or(usize::MAX) };
    for record in bucket.range_reverse(Bound::Unbounded, Bound::Unbounded).take(limit) {
        let (key, value) = record?;
        let decoded = if decode { record::decode(name, &key, &value) } else { None };
        writeln!(out, "{}", decoded.unwrap_or_else(|| record::quote(&key, &value)))?;
    }
    Ok(())
}

/// Prints the current values of all keys with a prefix as YAML, with the objects of Kubernetes.
pub(crate) fn print_objects(
    opener: &DbOpener,
    db: &Path,
    prefix: &[u8],
    format: fn(key: &[u8], value: &[u8], revision: i64) -> String,
    out: &mut dyn Write,
) -> Result<(), Error> {
    let image = opener.open_image(db)?;
    let store = Store::open(image.backend.clone(), pintle_mvcc::Options::without_values())?;
    let mut next = prefix.to_vec();
    loop {
        let keys = KeyRange::From(next.clone().into());
        let page = store.reader.range(&Range { limit: PAGE_LEN, ..Range::of(keys) })?;
        for kv in &page.kvs {
            let kv = KvFields::parse(kv)?;
            if !kv.key.starts_with(prefix) {
                return Ok(());
            }
            write!(out, "{}", format(kv.key, kv.value, kv.mod_revision))?;
            // The first possible key after this one.
            next = [kv.key, &[0]].concat();
        }
        if !page.more {
            return Ok(());
        }
    }
}

/// Returns the hash of all records but those that differ between members with equal data.
pub(crate) fn hash_db(opener: &DbOpener, db: &Path) -> Result<u32, Error> {
    let image = opener.open_image(db)?;
    let store = Store::open(image.backend.clone(), pintle_mvcc::Options::without_values())?;
    Ok(store.reader.hash()?)
}
