//! Comparison with bbolt and etcd's tools, and with files that they wrote.

use std::fs;
use std::io::Write;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use bytes::Bytes;
use pintle_bolt::{Db, Options, ReadTx};
use pintle_env::RealDisk;
use pintle_testkit::{ETCD_DATA, TempDir, etcd_binary, unpack_fixture};

use crate::common::{Keys, Model, Workload, assert_consistent, contents};

/// Unpacks the db files that real members wrote.
fn unpack_db_files() -> (TempDir, Vec<PathBuf>) {
    let dir = unpack_fixture(ETCD_DATA, &["--wildcards", "*.snapshot.db", "*/snap/db"]);
    let mut files = Vec::new();
    for entry in fs::read_dir(dir.path()).unwrap() {
        let path = entry.unwrap().path();
        files.push(if path.is_dir() { path.join("member/snap/db") } else { path });
    }
    files.sort();
    assert!(files.len() >= 6, "{files:?}");
    (dir, files)
}

/// Computes the hash that `etcdutl snapshot status` prints: over every bucket name, key and value.
fn status_hash(tx: &ReadTx) -> u32 {
    let mut hash = 0;
    for name in tx.buckets().unwrap() {
        hash = crc32c::crc32c_append(hash, &name);
        let bucket = tx.bucket(&name).unwrap().unwrap();
        for item in bucket.range(Bound::Unbounded, Bound::Unbounded) {
            let (key, value) = item.unwrap();
            hash = crc32c::crc32c_append(hash, &key);
            hash = crc32c::crc32c_append(hash, &value);
        }
    }
    hash
}

fn assert_status_agrees(etcdutl: &Path, path: &Path, tx: &ReadTx) {
    let mut command = Command::new(etcdutl);
    let output = command.args(["snapshot", "status", "-w", "json"]).arg(path).output().unwrap();
    let json = String::from_utf8(output.stdout).unwrap();
    let number = |name: &str| -> u64 {
        let rest = json.split(&format!("\"{name}\":")).nth(1);
        let errors = String::from_utf8_lossy(&output.stderr);
        let rest = rest.unwrap_or_else(|| panic!("{json} {errors}"));
        let digits = rest.split(|c: char| !c.is_ascii_digit()).next().unwrap();
        digits.parse().unwrap()
    };
    assert_eq!(number("hash"), u64::from(status_hash(tx)), "{}", path.display());
    assert_eq!(number("totalSize"), tx.image_len(), "{}", path.display());
}

pub(crate) fn assert_bbolt_accepts(bbolt: &Path, path: &Path) {
    let output = Command::new(bbolt).arg("check").arg(path).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success() && text.contains("OK"), "{}: {text}{errors}", path.display());
}

fn open(path: &Path, page_size: usize) -> Db {
    let options = Options { page_size, no_sync: true, ..Options::default() };
    Db::open(Arc::new(RealDisk), path, options).unwrap()
}

fn open_image(path: &Path) -> ReadTx {
    Db::open_image(&RealDisk, path, Options::default()).unwrap()
}

#[test]
fn files_of_real_members_are_consistent() {
    let (_dir, files) = unpack_db_files();
    for path in files {
        let tx = open_image(&path);
        assert_eq!(tx.check(), [], "{}", path.display());
        assert_eq!(tx.check_shape(), [], "{}", path.display());
        assert!(contents(&tx)[b"key".as_slice()].len() > 100);
    }
}

#[test]
#[ignore = "needs etcd"]
fn files_of_real_members_have_the_hash_that_etcdutl_prints() {
    let etcdutl = etcd_binary("etcdutl");
    let (_dir, files) = unpack_db_files();
    for path in files {
        assert_status_agrees(&etcdutl, &path, &open_image(&path));
    }
}

#[test]
#[ignore = "needs etcd"]
fn files_of_real_members_can_be_written_to() {
    let bbolt = etcd_binary("bbolt");
    let (_dir, files) = unpack_db_files();
    for (seed, path) in files.into_iter().enumerate() {
        let db = open(&path, 4096);
        let mut model = contents(&db.read());
        assert_eq!(db.check(), []);
        let mut workload = Workload::new(seed as u64, 200);
        for _ in 0..10 {
            let mut tx = db.write();
            workload.change(&mut tx, &mut model).unwrap();
            // Delete some of the oldest revisions, as a compaction does.
            for _ in 0..workload.random.below(60) {
                if let Some((key, _)) = model.get_mut(b"key".as_slice()).and_then(Keys::pop_first) {
                    assert!(tx.delete(b"key", &key).unwrap());
                }
            }
            tx.commit().unwrap();
        }
        assert_eq!(contents(&db.read()), model);
        assert_eq!(db.check(), []);
        drop(db);
        assert_bbolt_accepts(&bbolt, &path);
        assert_eq!(contents(&open(&path, 4096).read()), model);
    }
}

#[test]
#[ignore = "needs etcd"]
fn bbolt_and_etcdutl_accept_our_files() {
    let dir = TempDir::new("accept");
    let (bbolt, etcdutl) = (etcd_binary("bbolt"), etcd_binary("etcdutl"));
    for (seed, page_size) in [4096, 8192, 16384, 4096, 1024, 65536].into_iter().enumerate() {
        let path = dir.join(&format!("db{seed}"));
        let db = open(&path, page_size);
        assert_bbolt_accepts_image(&bbolt, &db, &dir);
        let mut model = Model::new();
        let mut workload = Workload::new(seed as u64, 400);
        for round in 0..30 {
            let mut tx = db.write();
            workload.change(&mut tx, &mut model).unwrap();
            tx.commit().unwrap();
            if round % 10 == 9 {
                assert_consistent(&db);
                assert_bbolt_accepts_image(&bbolt, &db, &dir);
                while db.vacuum(100).unwrap().more {}
                assert_consistent(&db);
                assert_bbolt_accepts_image(&bbolt, &db, &dir);
            }
        }
        // etcdutl reads the storage version from this bucket and fails if it does not exist.
        let mut tx = db.write();
        tx.create_bucket(b"meta").unwrap();
        tx.commit().unwrap();
        model.entry(b"meta".to_vec()).or_default();
        let tx = db.read();
        assert_eq!(contents(&tx), model);
        drop(db);
        let image = dir.join("image");
        write_image(&tx, &image);
        assert_status_agrees(&etcdutl, &image, &tx);
        drop(tx);
        assert_bbolt_accepts(&bbolt, &path);
    }
}

/// Writes the image of a transaction in chunks of an odd size and runs `bbolt check` on it.
fn assert_bbolt_accepts_image(bbolt: &Path, db: &Db, dir: &TempDir) {
    let (path, tx) = (dir.join("image"), db.read());
    write_image(&tx, &path);
    assert_bbolt_accepts(bbolt, &path);
    assert_eq!(contents(&open_image(&path)), contents(&tx));
}

fn write_image(tx: &ReadTx, path: &Path) {
    let mut image = fs::File::create(path).unwrap();
    let mut piece = vec![0; 10_007];
    let mut offset = 0;
    loop {
        match tx.read_image(offset, &mut piece).unwrap() {
            0 => break,
            len => image.write_all(&piece[..len]).unwrap(),
        }
        offset = image.metadata().unwrap().len();
    }
    assert_eq!(offset, tx.image_len());
}

#[test]
#[ignore = "needs etcd"]
fn a_file_with_nested_buckets_and_a_freelist_can_be_read_and_written() {
    let dir = TempDir::new("bench");
    let bbolt = etcd_binary("bbolt");
    let path = dir.join("db");
    // bbolt's benchmark writes nested buckets and a stored freelist, which etcd never does.
    let mut bench = Command::new(&bbolt);
    bench.args(["bench", "--work", "--count", "3000", "--batch-size", "1000", "--path"]).arg(&path);
    bench.args(["--write-mode", "rnd-nest"]);
    assert!(bench.output().unwrap().status.success());
    let db = open(&path, 4096);
    assert_eq!(db.check(), []);
    let nested = |db: &Db| -> Model {
        let tx = db.read();
        let bench = tx.bucket(b"bench").unwrap().unwrap();
        let names = bench.buckets().unwrap();
        let keys = |name: &Bytes| {
            let bucket = bench.bucket(name).unwrap().unwrap();
            let all = bucket.range(Bound::Unbounded, Bound::Unbounded).map(Result::unwrap);
            all.map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
        };
        names.iter().map(|name| (name.to_vec(), keys(name))).collect()
    };
    let before = nested(&db);
    assert_eq!(before.values().map(|keys| keys.len()).sum::<usize>(), 3000);
    let mut tx = db.write();
    for key in 0..2000u32 {
        let key = Bytes::from(key.to_be_bytes().to_vec());
        tx.put(b"bench", key.clone(), key).unwrap();
    }
    tx.commit().unwrap();
    assert_eq!(nested(&db), before);
    assert_consistent(&db);
    assert_bbolt_accepts_image(&bbolt, &db, &dir);
    let mut tx = db.write();
    tx.delete_bucket(b"bench").unwrap();
    tx.commit().unwrap();
    assert_eq!(db.check(), []);
    assert_eq!(db.size_in_use(), 3 * 4096);
}
