//! Comparison with a `BTreeMap`.

use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pintle_bolt::{Db, Error, FreePageSearch, Options};
use pintle_env::{Random, SimDisk};
use proptest::prelude::*;

use crate::common::{
    Keys, Model, PATH, Workload, assert_consistent, contents, open, options, seeds,
};

fn run(seed: u64, page_size: usize, rounds: u64, keys: u64) {
    let disk = SimDisk::new(seed);
    let mut db = open(&disk, page_size);
    let mut model = Model::new();
    let mut workload = Workload::new(seed, keys);
    for round in 0..rounds {
        let mut tx = db.write();
        let before = model.clone();
        workload.change(&mut tx, &mut model).unwrap();
        match workload.random.below(10) {
            0 => {
                drop(tx);
                model = before;
            }
            _ => {
                tx.commit().unwrap();
            }
        }
        assert_eq!(contents(&db.read()), model, "seed {seed} round {round}");
        assert_consistent(&db);
        if workload.random.chance(1, 5) {
            let in_use = db.size_in_use();
            drop(db);
            let found = open(&disk, page_size).size_in_use();
            let options = Options { free_pages: FreePageSearch::Branches, ..options(page_size) };
            db = Db::open(Arc::new(disk.clone()), Path::new(PATH), options).unwrap();
            assert_eq!([found, db.size_in_use()], [in_use; 2], "seed {seed} round {round}");
            assert_eq!(contents(&db.read()), model);
        }
        check_reads(&db, &model, &mut workload.random);
    }
}

#[test]
fn a_file_whose_free_pages_are_not_used_stays_valid() {
    let disk = SimDisk::new(1);
    let (mut model, mut workload) = (Model::new(), Workload::new(1, 200));
    let mut sizes = Vec::new();
    for free_pages in [FreePageSearch::AllPages, FreePageSearch::None, FreePageSearch::Branches] {
        let options = Options { free_pages, ..options(4096) };
        let db = Db::open(Arc::new(disk.clone()), Path::new(PATH), options).unwrap();
        for _ in 0..20 {
            let mut tx = db.write();
            workload.change(&mut tx, &mut model).unwrap();
            tx.commit().unwrap();
        }
        assert_eq!(contents(&db.read()), model);
        sizes.push(db.size());
    }
    assert!(sizes[1] > sizes[0], "{sizes:?}");
    assert_consistent(&open(&disk, 4096));
}

/// Checks gets, and ranges with random bounds in both directions.
fn check_reads(db: &Db, model: &Model, random: &mut Random) {
    let tx = db.read();
    for (name, keys) in model {
        let bucket = tx.bucket(name).unwrap().unwrap();
        for _ in 0..5 {
            let (start, end) = (bound(keys, random), bound(keys, random));
            let inside = |key: &[u8]| {
                (match &start {
                    Bound::Included(start) => key >= start.as_slice(),
                    Bound::Excluded(start) => key > start.as_slice(),
                    Bound::Unbounded => true,
                }) && match &end {
                    Bound::Included(end) => key <= end.as_slice(),
                    Bound::Excluded(end) => key < end.as_slice(),
                    Bound::Unbounded => true,
                }
            };
            let mut expected: Vec<_> = keys.iter().filter(|(key, _)| inside(key)).collect();
            let (start, end) = (start.as_ref(), end.as_ref());
            let (start, end) = (start.map(Vec::as_slice), end.map(Vec::as_slice));
            let up: Vec<_> = bucket.range(start, end).map(Result::unwrap).collect();
            let pairs = |(key, value): &(Bytes, Bytes)| (key.to_vec(), value.to_vec());
            let owned = |(key, value): &(&Vec<u8>, &Vec<u8>)| ((*key).clone(), (*value).clone());
            assert!(up.iter().map(pairs).eq(expected.iter().map(owned)));
            let down: Vec<_> = bucket.range_reverse(start, end).map(Result::unwrap).collect();
            expected.reverse();
            assert!(down.iter().map(pairs).eq(expected.iter().map(owned)));
        }
        for key in keys.keys().take(20) {
            assert_eq!(bucket.get(key).unwrap().as_deref(), keys.get(key).map(Vec::as_slice));
        }
        assert_eq!(bucket.get(b"no such key").unwrap(), None);
    }
    assert!(tx.bucket(b"no such bucket").unwrap().is_none());
}

fn bound(keys: &Keys, random: &mut Random) -> Bound<Vec<u8>> {
    let mut key = keys.keys().nth(random.index(keys.len())).cloned().unwrap_or_default();
    if random.chance(1, 3) {
        key.push(b'y');
    }
    match random.below(5) {
        0 => Bound::Unbounded,
        1 | 2 => Bound::Included(key),
        _ => Bound::Excluded(key),
    }
}

#[test]
fn random_transactions_match_a_model() {
    for seed in seeds(24) {
        let page_size = [1024, 4096, 8192, 16384][seed as usize % 4];
        run(seed, page_size, 25, [8, 60, 300][seed as usize % 3]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Uses a single bucket and small steps, so that proptest can shrink a failure to a readable
    /// case.
    #[test]
    fn a_bucket_behaves_like_a_map(
        commits in proptest::collection::vec(
            proptest::collection::vec((0u16..200, proptest::option::of(0usize..700)), 0..80),
            1..12,
        ),
    ) {
        let disk = SimDisk::new(1);
        let db = open(&disk, 1024);
        let mut model = Model::new();
        let mut tx = db.write();
        tx.create_bucket(b"b").unwrap();
        tx.commit().unwrap();
        let keys = model.entry(b"b".to_vec()).or_default();
        for commit in commits {
            let mut tx = db.write();
            for (key, len) in commit {
                let key = Bytes::from(format!("{key:05}"));
                match len {
                    Some(len) => {
                        let value = vec![key[4]; len];
                        tx.put(b"b", key.clone(), value.clone().into()).unwrap();
                        keys.insert(key.to_vec(), value);
                    }
                    None => {
                        let was_there = keys.remove(&*key).is_some();
                        prop_assert_eq!(tx.delete(b"b", &key).unwrap(), was_there);
                    }
                }
                prop_assert_eq!(
                    tx.get(b"b", &key).unwrap().map(|v| v.to_vec()),
                    keys.get(&*key).cloned()
                );
            }
            let seen = tx.range(b"b", Bound::Unbounded, Bound::Unbounded).unwrap();
            let pair = |(key, value): (Bytes, Bytes)| (key.to_vec(), value.to_vec());
            let seen: Keys = seen.map(|item| item.map(pair).unwrap()).collect();
            prop_assert_eq!(&seen, &*keys);
            tx.commit().unwrap();
            let contents = contents(&db.read());
            prop_assert_eq!(contents.get(b"b".as_slice()), Some(&*keys));
            assert_consistent(&db);
        }
    }
}

#[test]
fn later_commits_do_not_change_what_a_reader_sees() {
    let disk = SimDisk::new(3);
    let db = open(&disk, 4096);
    let mut model = Model::new();
    let mut workload = Workload::new(3, 100);
    let mut readers = Vec::new();
    for _ in 0..60 {
        let mut tx = db.write();
        workload.change(&mut tx, &mut model).unwrap();
        tx.commit().unwrap();
        readers.push((db.read(), model.clone()));
        if readers.len() > 6 {
            readers.remove(workload.random.index(6));
        }
        for (reader, expected) in &readers {
            assert_eq!(&contents(reader), expected);
        }
        assert_consistent(&db);
    }
}

#[test]
fn free_pages_are_reused_once_no_reader_needs_them() {
    let disk = SimDisk::new(4);
    let db = open(&disk, 4096);
    let rewrite = |round: u32| {
        let mut tx = db.write();
        tx.create_bucket(b"b").unwrap();
        for key in 0..500u32 {
            let value = Bytes::from(vec![round as u8; 300]);
            tx.put(b"b", key.to_be_bytes().to_vec().into(), value).unwrap();
        }
        tx.commit().unwrap();
    };
    for round in 0..5 {
        rewrite(round);
    }
    let settled = db.size();
    for round in 0..50 {
        rewrite(round);
    }
    assert_eq!(
        db.size(),
        settled,
        "without readers the file has room for two versions of each page"
    );
    let reader = db.read();
    let seen = contents(&reader);
    for round in 0..50 {
        rewrite(round);
    }
    assert!(db.size() <= settled * 2, "one reader keeps one version of each page, not fifty");
    assert_eq!(contents(&reader), seen);
    drop(reader);
    rewrite(0);
    rewrite(1);
    assert!(db.size_in_use() < settled);
    assert_consistent(&db);
}

#[test]
fn keys_and_values_beyond_the_limits_are_errors() {
    let disk = SimDisk::new(5);
    let db = open(&disk, 4096);
    let mut tx = db.write();
    assert!(matches!(tx.create_bucket(b""), Err(Error::BucketNameRequired)));
    assert!(tx.create_bucket(b"b").unwrap());
    let value = Bytes::from_static(b"v");
    let longest = Bytes::from(vec![7; 32768]);
    assert!(matches!(tx.put(b"b", Bytes::new(), value.clone()), Err(Error::KeyRequired)));
    let longer = Bytes::from(vec![7; 32769]);
    assert!(matches!(tx.put(b"b", longer, value.clone()), Err(Error::KeyTooLarge(32769))));
    assert!(matches!(tx.put(b"c", longest.clone(), value.clone()), Err(Error::BucketNotFound(_))));
    tx.put(b"b", longest.clone(), value.clone()).unwrap();
    tx.put(b"b", value.clone(), Bytes::new()).unwrap();
    tx.commit().unwrap();
    let bucket = db.read().bucket(b"b").unwrap().unwrap();
    assert_eq!(bucket.get(&longest).unwrap(), Some(value.clone()));
    assert_eq!(bucket.get(&value).unwrap(), Some(Bytes::new()));
    assert_consistent(&db);
}

#[test]
fn many_buckets_can_be_created_and_deleted() {
    let disk = SimDisk::new(6);
    let db = open(&disk, 1024);
    let mut tx = db.write();
    for number in 0..500u32 {
        let name = format!("bucket {number:04}");
        tx.create_bucket(name.as_bytes()).unwrap();
        for key in 0..number % 50 {
            let key = Bytes::from(key.to_be_bytes().to_vec());
            tx.put(name.as_bytes(), key.clone(), key).unwrap();
        }
    }
    tx.commit().unwrap();
    assert_consistent(&db);
    let mut tx = db.write();
    for number in (0..500u32).filter(|number| number % 7 != 0) {
        tx.delete_bucket(format!("bucket {number:04}").as_bytes()).unwrap();
    }
    tx.commit().unwrap();
    assert_consistent(&db);
    drop(db);
    let db = open(&disk, 1024);
    assert_eq!(db.read().buckets().unwrap().len(), 72);
    assert_eq!(contents(&db.read())[b"bucket 0049".as_slice()].len(), 49);
}
