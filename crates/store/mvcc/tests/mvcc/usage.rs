//! Compares the sizes of prefixes with sums over a full read.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use pintle_env::{Access, Disk as _, Random, SimDisk};
use pintle_mvcc::{
    CompactionProgress, KeyRange, KvFields, Options, PartialIndex, Range, Reader, Store, Usage,
};

use crate::helpers::{PATH, flush, open, open_backend, records};

fn random_key(random: &mut Random) -> Bytes {
    (0..1 + random.below(7)).map(|_| b"/ab0\xff."[random.index(6)]).collect()
}

fn write(store: &mut Store, random: &mut Random) {
    for _ in 0..random.below(3000) {
        let (key, mut txn) = (random_key(random), store.writer.txn());
        match random.below(200) {
            0 => {
                drop(txn.delete_range(&KeyRange::new(key.clone(), pintle_proto::prefix_end(&key))))
            }
            1..40 => drop(txn.delete_range(&KeyRange::Single(key))),
            _ => drop(txn.put(&key, &vec![1; random.index(300)], 0)),
        }
        txn.finish();
    }
}

/// Returns the usage of each key, from a range and from all records of the db file.
fn read_all(reader: &Reader) -> BTreeMap<Vec<u8>, Usage> {
    let size = |kv: &[u8]| {
        let KvFields { key, value, .. } = KvFields::parse(kv).unwrap();
        (key.to_vec(), (key.len() + value.len()) as u64)
    };
    let mut all = BTreeMap::<_, Usage>::new();
    for (key, bytes) in records(reader.backend()).iter().map(|(_, kv)| size(kv)) {
        all.entry(key).or_default().history_bytes += bytes + Usage::VERSION_BYTES;
    }
    for (key, bytes) in
        reader.range(&Range::of(KeyRange::all())).unwrap().kvs.iter().map(|kv| size(kv))
    {
        let history_bytes = all[&key].history_bytes - bytes - Usage::VERSION_BYTES;
        all.insert(key, Usage { keys: 1, bytes, history_bytes });
    }
    all
}

fn compare(reader: &Reader, random: &mut Random) {
    let all = read_all(reader);
    for prefix in (0..30).map(|_| random_key(random).slice(1..)) {
        let below = || all.iter().filter(|(key, _)| key.starts_with(&prefix));
        assert_eq!(reader.usage_of_prefix(&prefix), below().map(|(_, it)| *it).sum(), "{prefix:?}");
        let directories = below().filter_map(|(key, _)| {
            Some(&key[..=(prefix.len()..key.len()).find(|at| key[*at] == b'/')?])
        });
        let expected = Vec::from_iter(BTreeSet::from_iter(directories));
        assert_eq!(Vec::from_iter(reader.directories(&prefix)), expected);
    }
}

fn open_as_snapshot(disk: &SimDisk, image: &[u8]) -> Store {
    let options = Options::without_values();
    let mut partial = PartialIndex::new(&options);
    partial.feed(image);
    Store::open_with(open_backend(disk), options, partial).unwrap()
}

#[test]
fn sizes_equal_those_of_a_full_read_after_writes_compactions_restarts_and_snapshots() {
    for seed in 0..4 {
        let (mut random, mut disk) = (Random::new(seed), SimDisk::new(seed));
        let mut store = open(&disk, 20_000);
        for round in 0..12 {
            let prefix = Bytes::from("a");
            let (growth, before) = (store.reader.growth(), store.reader.usage_of_prefix(&prefix));
            write(&mut store, &mut random);
            // A deletion at the compacted revision would stay in the file, and count no longer.
            let mut txn = store.writer.txn();
            txn.put(b"last", b"", 0);
            let revision = txn.finish().revision;
            write(&mut store, &mut random);
            let bound = before + store.reader.growth().since(growth).unwrap();
            assert_eq!(bound.max(store.reader.usage_of_prefix(&prefix)), bound);
            if random.chance(1, 2) {
                let mut job = store.writer.compact(revision).unwrap();
                while job.step(500).unwrap() != CompactionProgress::Done {}
            }
            flush(store.reader.backend());
            compare(&store.reader, &mut random);
            if round % 3 == 2 {
                let tx = store.reader.backend().snapshot();
                let mut image = vec![0; tx.image_len() as usize];
                tx.read_image(0, &mut image).unwrap();
                disk = SimDisk::new(seed);
                disk.open(PATH.as_ref(), Access::Create).unwrap().write_all_at(&image, 0).unwrap();
                store = if round % 2 == 0 {
                    open(&disk, 20_000)
                } else {
                    open_as_snapshot(&disk, &image)
                };
                assert_eq!(store.reader.growth().since(growth), None);
                compare(&store.reader, &mut random);
            }
        }
    }
}

#[test]
fn a_slash_at_the_start_is_no_level() {
    let mut store = open(&SimDisk::new(1), 0);
    let mut txn = store.writer.txn();
    for key in ["/app/a/1", "/app/plain", "b/c/d"] {
        txn.put(key.as_bytes(), b"", 0);
    }
    txn.finish();
    let names = |prefix: &'static str, depth| {
        Vec::from_iter(
            store.reader.largest_directories(&prefix.into(), depth).into_iter().map(|it| it.0),
        )
    };
    assert_eq!(names("", 1), ["/app/", "b/"]);
    assert_eq!(names("", 2), ["/app/", "/app/a/", "b/", "b/c/"]);
    assert_eq!(names("/app", 1), ["/app/a/"]);
    assert!(names("", 0).is_empty());
}
