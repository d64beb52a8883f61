//! A shrunk file is within 5% of the bytes in use, for values of any size.

use pintle_bolt::{Db, ShrinkStep};
use pintle_env::{Random, SimDisk};

use crate::common::{assert_consistent, contents, open, seeds};

const PAGE: usize = 1024;
const STEP_PAGES: usize = 64;
/// Sizes of values, and their number.
const MIXES: [(&[usize], u64); 7] = [
    (&[60_000], 100),
    (&[200_000], 9),
    (&[5000], 400),
    (&[1100], 1200),
    (&[30, 30, 30, 50_000], 300),
    (&[100, 3000, 9000, 20_000, 60_000], 150),
    (&[200], 5000),
];

/// Appends values in commits of varying size, as a member does, and deletes some by a pattern.
fn fragmented(disk: &SimDisk, seed: u64) -> Db {
    let (db, mut random) = (open(disk, PAGE), Random::new(seed));
    let (sizes, count) = MIXES[seed as usize % MIXES.len()];
    let per_commit = 1 + random.below(8) + count / 100;
    let mut tx = db.write();
    tx.create_bucket(b"b").unwrap();
    for key in 0..count {
        let value = vec![key as u8; sizes[random.index(sizes.len())]];
        tx.put(b"b", key.to_be_bytes().to_vec().into(), value.into()).unwrap();
        if random.chance(1, per_commit) {
            tx.commit().unwrap();
            tx = db.write();
        }
    }
    tx.commit().unwrap();
    let mut tx = db.write();
    for key in 0..count {
        if [false, key % 5 == 0, key < count / 3, random.chance(1, 2)][seed as usize % 4] {
            tx.delete(b"b", &key.to_be_bytes()).unwrap();
        }
    }
    tx.commit().unwrap();
    db
}

/// Returns the most that a leaf takes: it has up to four large values.
fn leaf_bytes(seed: u64) -> u64 {
    (4 * MIXES[seed as usize % MIXES.len()].0.iter().max().unwrap() + PAGE) as u64
}

fn assert_shrunk(db: &Db, disk: &SimDisk, seed: u64) {
    assert_consistent(db);
    let (file, in_use) = (disk.used(), db.size_in_use());
    let limit = in_use + (in_use / 20).max(16 * PAGE as u64);
    assert!(db.is_shrunk() && file <= limit, "seed {seed}: {file} bytes for {in_use}");
}

#[test]
fn the_file_shrinks_to_the_bytes_in_use_also_on_a_nearly_full_disk() {
    let mut needed_a_sweep = 0;
    for seed in seeds(56) {
        let disk = SimDisk::new(seed);
        let db = fragmented(&disk, seed);
        let model = contents(&db.read());
        while db.vacuum(STEP_PAGES).unwrap().more {}
        needed_a_sweep += u32::from(!db.is_shrunk());
        if seed % 56 >= 28 {
            disk.set_capacity(Some(disk.used().max(db.size() + 2 * leaf_bytes(seed))));
        }
        db.shrink().finish(STEP_PAGES).unwrap();
        assert_shrunk(&db, &disk, seed);
        assert!(contents(&db.read()) == model, "seed {seed}");
    }
    assert!(needed_a_sweep > 10, "{needed_a_sweep}");
}

#[test]
fn a_full_disk_or_a_power_failure_loses_nothing() {
    for seed in seeds(42) {
        let disk = SimDisk::new(seed);
        let db = fragmented(&disk, seed);
        let model = contents(&db.read());
        while db.vacuum(STEP_PAGES).unwrap().more {}
        if seed % 3 == 0 {
            disk.set_capacity(Some(disk.used()));
        } else {
            disk.crash_after(Random::new(seed).below(150));
        }
        assert!(db.shrink().finish(STEP_PAGES).is_ok() || disk.is_off(), "seed {seed}");
        let disk = disk.crash();
        disk.set_capacity(None);
        let db = open(&disk, PAGE);
        db.shrink().finish(STEP_PAGES).unwrap();
        assert_shrunk(&db, &disk, seed);
        assert!(contents(&db.read()) == model, "seed {seed}");
    }
}

#[test]
fn the_file_shrinks_between_readers_and_writers() {
    for seed in seeds(14) {
        let (disk, mut random) = (SimDisk::new(seed), Random::new(seed));
        let db = fragmented(&disk, seed);
        let model = contents(&db.read());
        let mut tx = db.write();
        tx.create_bucket(b"new").unwrap();
        tx.commit().unwrap();
        let (mut shrink, mut reader, mut puts) = (db.shrink(), db.read(), 0_usize);
        while shrink.step(STEP_PAGES).unwrap() != ShrinkStep::Done {
            if random.chance(1, 3) {
                let mut tx = db.write();
                tx.put(b"new", puts.to_be_bytes().to_vec().into(), vec![1; 100].into()).unwrap();
                tx.commit().unwrap();
                puts += 1;
            }
            if random.chance(1, 3) {
                assert!(contents(&reader)[&b"b"[..]] == model[&b"b"[..]], "seed {seed}");
                reader = db.read();
            }
        }
        assert_shrunk(&db, &disk, seed);
        assert_eq!(contents(&db.read())[&b"new"[..]].len(), puts);
    }
}

#[test]
fn a_reader_that_stays_does_not_make_the_file_grow_by_more_than_a_step() {
    for seed in seeds(14) {
        let db = fragmented(&SimDisk::new(seed), seed);
        while db.vacuum(STEP_PAGES).unwrap().more {}
        let (_reader, before) = (db.read(), db.size());
        for _ in 0..3 {
            db.shrink().finish(STEP_PAGES).unwrap();
        }
        assert!(db.size() <= before + leaf_bytes(seed) + (STEP_PAGES * PAGE) as u64, "seed {seed}");
    }
}
