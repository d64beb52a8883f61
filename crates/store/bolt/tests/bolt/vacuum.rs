//! Vacuum shrinks the file without disturbing readers.

use std::path::Path;

use bytes::Bytes;
use pintle_bolt::{Db, VacuumStep};
use pintle_env::{Access, Disk, Random, SimDisk};

use crate::common::{Model, PATH, Workload, assert_consistent, bytes, contents, open, seeds};

fn file_len(disk: &SimDisk) -> u64 {
    disk.open(Path::new(PATH), Access::Read).unwrap().len().unwrap()
}

/// Runs steps until there is nothing left to do.
fn vacuum(db: &Db, max_pages: usize) -> u64 {
    let mut moved = 0;
    for _ in 0..10_000 {
        let step = db.vacuum(max_pages).unwrap();
        moved += step.moved_pages;
        if !step.more {
            return moved;
        }
    }
    panic!("vacuum does not come to an end");
}

/// The number of free pages that may be left: each step needs some to write the path to a moved
/// page.
const MAX_SPARE_PAGES: u64 = 24;

#[test]
fn vacuum_shrinks_the_file_to_the_pages_in_use() {
    for seed in seeds(12) {
        let disk = SimDisk::new(seed);
        let page_size = [1024, 4096, 16384][seed as usize % 3];
        let db = open(&disk, page_size);
        let mut model = Model::new();
        let mut workload = Workload::new(seed, 300);
        workload.big_values = false;
        for _ in 0..10 {
            let mut tx = db.write();
            workload.change(&mut tx, &mut model).unwrap();
            tx.commit().unwrap();
        }
        let before = db.size();
        vacuum(&db, 1 + workload.random.index(50));
        assert_eq!(contents(&db.read()), model);
        assert_consistent(&db);
        let spare = (db.size() - db.size_in_use()) / page_size as u64;
        assert!(
            spare <= MAX_SPARE_PAGES,
            "seed {seed}: {spare} pages to spare after, {before} bytes before"
        );
        assert!(file_len(&disk) - db.size() <= 64 << 10);
        assert_eq!(db.vacuum(50).unwrap(), VacuumStep::default());
    }
}

#[test]
fn vacuum_does_not_change_what_open_readers_see() {
    for seed in seeds(4) {
        let disk = SimDisk::new(seed);
        let db = open(&disk, 1024);
        let mut model = Model::new();
        let mut workload = Workload::new(seed, 100);
        let mut readers = Vec::new();
        for _ in 0..40 {
            let mut tx = db.write();
            workload.change(&mut tx, &mut model).unwrap();
            tx.commit().unwrap();
            if workload.random.chance(1, 3) {
                db.vacuum(1 + workload.random.index(30)).unwrap();
            }
            readers.push((db.read(), model.clone()));
            if readers.len() > 4 {
                readers.remove(workload.random.index(4));
            }
            for (reader, expected) in &readers {
                assert_eq!(&contents(reader), expected, "seed {seed}");
            }
            assert_consistent(&db);
        }
        drop(readers);
        vacuum(&db, 20);
        assert_eq!(contents(&db.read()), model);
        assert_consistent(&db);
    }
}

/// Returns the share of free pages after a vacuum. Values of different sizes leave free runs that
/// are too short for the pages at the end of the file.
fn free_share_after_vacuum(seed: u64, sizes: &[usize], puts: u64) -> f64 {
    let disk = SimDisk::new(seed);
    let db = open(&disk, 4096);
    let mut random = Random::new(seed);
    let mut model = Model::new();
    let mut tx = db.write();
    tx.create_bucket(b"b").unwrap();
    tx.commit().unwrap();
    let keys = model.entry(b"b".to_vec()).or_default();
    for _ in 0..20 {
        let mut tx = db.write();
        for _ in 0..puts / 20 {
            let key = Bytes::from(random.below(puts).to_be_bytes().to_vec());
            let value = bytes(sizes[random.index(sizes.len())], &mut random);
            tx.put(b"b", key.clone(), value.clone()).unwrap();
            keys.insert(key.to_vec(), value.to_vec());
        }
        tx.commit().unwrap();
    }
    let mut tx = db.write();
    for key in keys.keys().cloned().collect::<Vec<_>>() {
        if random.chance(1, 2) {
            tx.delete(b"b", &key).unwrap();
            keys.remove(&key);
        }
    }
    tx.commit().unwrap();
    vacuum(&db, 100);
    assert_eq!(contents(&db.read()), model);
    assert_consistent(&db);
    (db.size() - db.size_in_use()) as f64 / db.size() as f64
}

#[test]
fn vacuum_moves_pages_with_overflow_pages() {
    for seed in seeds(2) {
        let spare = free_share_after_vacuum(seed, &[100, 500, 1000, 3000, 9000], 2000);
        assert!(spare < 0.02, "seed {seed}: {spare}");
        let spare = free_share_after_vacuum(seed, &[100, 3000, 9000, 20_000, 60_000], 600);
        assert!(spare < 0.15, "seed {seed}: {spare}");
    }
}

/// Creates a db whose leaves have lost a third of their keys, too few for a merge.
fn with_sparse_leaves(disk: &SimDisk, keys: u32, max_value_bytes: usize) -> Db {
    let (db, mut random) = (open(disk, 1024), Random::new(keys.into()));
    let mut tx = db.write();
    tx.create_bucket(b"b").unwrap();
    tx.set_fill_percent(b"b", 90).unwrap();
    for key in 0..keys {
        let value = vec![key as u8; random.index(max_value_bytes)];
        tx.put(b"b", key.to_be_bytes().to_vec().into(), value.into()).unwrap();
    }
    tx.commit().unwrap();
    let mut tx = db.write();
    for key in (0..keys).step_by(3) {
        tx.delete(b"b", &key.to_be_bytes()).unwrap();
    }
    tx.commit().unwrap();
    db
}

#[test]
fn a_repack_frees_the_space_of_scattered_deletions() {
    let db = with_sparse_leaves(&SimDisk::new(1), 6000, 100);
    let before = db.size_in_use();
    let mut repack = db.repack(b"b", 90);
    while repack.step(64).unwrap() {}
    assert!(db.size_in_use() < before * 3 / 4, "{} of {before}", db.size_in_use());
}

#[test]
fn a_repack_keeps_all_keys_also_if_the_power_fails() {
    for seed in seeds(60) {
        let (disk, mut random) = (SimDisk::new(seed), Random::new(seed));
        let keys = 1 << random.index(12);
        let db = with_sparse_leaves(&disk, keys, [100, 400, 3000][random.index(3)]);
        let reader = db.read();
        let model = contents(&reader);
        disk.crash_after(random.below(60));
        let mut repack = db.repack(b"b", 90);
        while repack.step(1 + random.index(80)).is_ok_and(|more| more) {}
        if !disk.is_off() {
            assert_consistent(&db);
            assert_eq!(contents(&reader), model);
        }
        let db = open(&disk.crash(), 1024);
        assert_consistent(&db);
        assert_eq!(contents(&db.read()), model);
    }
}
