//! Opens a db file with any content, reads it, checks it, writes to it and vacuums it.
//!
//! The first byte contains flags: whether the meta pages get correct checksums, whether the file is
//! extended, and whether a valid file is written to. A valid file must stay valid.
#![no_main]

use std::ops::Bound::Unbounded;
use std::path::Path;

use bytes::Bytes;
use fuzz::{disk_with, set_meta_checksums, take_byte};
use libfuzzer_sys::fuzz_target;
use pintle_bolt::{Db, Options, ReadTx};

/// The size of extended files, which end with zeros.
const FILE_BYTES: usize = 64 << 10;

fuzz_target!(|data: &[u8]| {
    let mut rest = data;
    let flags = take_byte(&mut rest);
    let mut file = rest.to_vec();
    if flags & 2 != 0 {
        file.resize(FILE_BYTES.max(file.len()), 0);
    }
    if flags & 1 == 0 {
        set_meta_checksums(&mut file);
    }
    let path = Path::new("/db");
    let options = Options { cache_bytes: 1 << 20, grow_bytes: 0, ..Options::default() };
    let Ok(db) = Db::open(disk_with(path, &file), path, options) else { return };
    read_all(&db.read());
    let is_valid = db.check().is_empty() && db.read().check_shape().is_empty();
    if !is_valid || flags & 4 == 0 {
        return;
    }
    if write(&db).is_ok() {
        assert_eq!(db.check(), []);
    }
    for _ in 0..64 {
        match db.vacuum(4) {
            Ok(step) if step.more => {}
            _ => break,
        }
    }
    assert_eq!(db.check(), []);
});

/// Reads all buckets in both directions, and the image.
fn read_all(tx: &ReadTx) {
    let _ = tx.check();
    let mut count = 0;
    for name in tx.buckets().unwrap_or_default() {
        let Ok(Some(bucket)) = tx.bucket(&name) else { continue };
        count += bucket.range(Unbounded, Unbounded).take(10_000).take_while(Result::is_ok).count();
        let down = bucket.range_reverse(Unbounded, Unbounded).take(10_000);
        count += down.take_while(Result::is_ok).count();
        let _ = (bucket.get(b"a"), bucket.buckets(), bucket.sequence());
    }
    let mut buffer = vec![0; 4096];
    let mut offset = 0;
    while offset < tx.image_len().min(1 << 20) {
        match tx.read_image(offset, &mut buffer) {
            Ok(read) if read > 0 => offset += read as u64,
            _ => break,
        }
    }
    std::hint::black_box(count);
}

fn write(db: &Db) -> Result<(), pintle_bolt::Error> {
    let names = db.read().buckets()?;
    let mut tx = db.write();
    for name in names.iter().take(4) {
        tx.put(name, Bytes::from_static(b"a new key"), Bytes::from_static(b"a new value"))?;
        let first = db.read().bucket(name)?;
        let first = first.and_then(|bucket| bucket.range(Unbounded, Unbounded).next());
        if let Some(Ok((key, _))) = first {
            tx.delete(name, &key)?;
        }
    }
    tx.create_bucket(b"a new bucket")?;
    tx.commit()?;
    Ok(())
}
