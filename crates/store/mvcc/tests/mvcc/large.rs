//! The ways in which a large store is compacted and opened, compared with those of a small one.

use std::path::Path;

use pintle_env::{Access, Disk as _, Random, SimDisk};
use pintle_mvcc::{Backend, Options, PartialIndex, Range, Store};

use crate::helpers::{PATH, all, finish, flush, open, open_backend, records, single};

fn write_randomly(store: &mut Store, random: &mut Random, transactions: u64) {
    for _ in 0..transactions {
        let mut txn = store.writer.txn();
        for _ in 0..1 + random.below(4) {
            let keys = [3, 200][random.index(2)];
            let key = random.below(keys).to_string();
            match random.below(4) {
                0 => drop(txn.delete_range(&single(&key))),
                size => {
                    let value = vec![1; 20_usize.pow(size as u32)];
                    txn.put(key.as_bytes(), &value, random.below(3) as i64);
                }
            }
        }
        txn.finish();
    }
}

/// Writes and compacts, with crashes and dropped jobs. Returns the records after each compaction
/// that has ended.
fn compact_repeatedly(seed: u64, compaction_scan_bytes: u64) -> (Store, Vec<Vec<bytes::Bytes>>) {
    let (mut disk, mut random, mut left) = (SimDisk::new(1), Random::new(seed), Vec::new());
    let options = Options { compaction_scan_bytes, ..Options::default() };
    let mut store = Store::open(open_backend(&disk), options).unwrap();
    for _ in 0..12 {
        write_randomly(&mut store, &mut random, 20);
        let rows = store.reader.range(&all()).unwrap();
        let mut job = store.writer.compact(rows.revision - random.below(3) as i64).unwrap();
        (0..random.below(8)).for_each(|_| _ = job.step(3).unwrap());
        flush(store.reader.backend());
        match random.below(5) {
            0 => continue,
            1 => {
                disk = disk.crash();
                store = Store::open(open_backend(&disk), options).unwrap();
                store.resumed_compaction.iter_mut().for_each(finish);
            }
            _ => finish(&mut job),
        }
        flush(store.reader.backend());
        assert_eq!(store.reader.range(&all()).unwrap(), rows, "seed {seed}");
        left.push(records(store.reader.backend()).into_iter().map(|(key, _)| key).collect());
    }
    flush(store.reader.backend());
    (store, left)
}

#[test]
fn a_compaction_by_the_index_leaves_the_same_records_as_a_scan() {
    for seed in 0..60 {
        assert_eq!(compact_repeatedly(seed, 0).1, compact_repeatedly(seed, u64::MAX).1, "{seed}");
    }
}

#[test]
fn a_compaction_by_the_index_takes_steps_only_for_what_it_deletes() {
    let options = Options { compaction_scan_bytes: 0, ..Options::default() };
    let mut store = Store::open(open_backend(&SimDisk::new(1)), options).unwrap();
    for number in (0..20_000_u32).chain([7, 9]) {
        let mut txn = store.writer.txn();
        txn.put(&number.to_be_bytes(), b"", 0);
        txn.finish();
    }
    flush(store.reader.backend());
    let mut job = store.writer.compact(store.reader.current_revision()).unwrap();
    assert!((0..3).any(|_| job.step(10).unwrap() == pintle_mvcc::CompactionProgress::Done));
    assert_eq!((job.deleted(), job.hash()), (2, None));
}

#[test]
fn a_file_that_is_indexed_while_it_arrives_gives_the_same_store() {
    for seed in 0..20 {
        let (mut source, mut random) = (compact_repeatedly(seed, 0).0, Random::new(seed));
        write_randomly(&mut source, &mut random, 30);
        flush(source.reader.backend());
        let tx = source.reader.backend().snapshot();
        let mut image = vec![0; tx.image_len() as usize];
        tx.read_image(0, &mut image).unwrap();
        let (disk, options) = (SimDisk::new(1), Options::without_values());
        disk.open(Path::new(PATH), Access::Create).unwrap().write_all_at(&image, 0).unwrap();
        let attachments = open(&disk, 0).lease_attachments;

        let mut partial = PartialIndex::new(&options);
        image.chunks(1 + random.index(10_000)).for_each(|chunk| partial.feed(chunk));
        let free_pages = pintle_bolt::FreePageSearch::Branches;
        let db = pintle_bolt::Options { free_pages, defers_free_pages: true, ..Default::default() };
        let backend = Backend::open_with(&disk, Path::new(PATH), db, None).unwrap();
        let copy = Store::open_with(backend.clone(), options, partial).unwrap();
        assert_eq!(copy.lease_attachments, attachments);
        assert_eq!(backend.db().size_in_use(), source.reader.backend().db().size_in_use());
        for revision in source.reader.compact_revision()..=source.reader.current_revision() {
            let range = Range { revision, ..all() };
            assert_eq!(copy.reader.range(&range).unwrap(), source.reader.range(&range).unwrap());
        }
    }
}

#[test]
fn a_get_brings_a_value_back_into_memory_and_a_list_does_not() {
    let mut store = open(&SimDisk::new(1), 1500);
    let mut txn = store.writer.txn();
    txn.put(b"a", &[1; 1000], 0);
    txn.put(b"b", &[2; 1000], 0);
    txn.delete_range(&single("b"));
    txn.finish();
    let listed = store.reader.range(&all()).unwrap();
    assert_eq!(store.reader.cached_value_bytes(), 0);
    for _ in 0..2 {
        assert_eq!(store.reader.range(&Range::of(single("a"))).unwrap(), listed);
        assert_eq!(store.reader.cached_value_bytes(), listed.kvs[0].len());
    }
}

#[test]
fn an_update_of_an_evicted_value_leaves_its_watcher_synced() {
    let mut store = open(&SimDisk::new(1), 0);
    let hub = pintle_mvcc::Hub::new(std::sync::Arc::new(store.reader.clone()), Default::default());
    let mut stream = hub.open_stream();
    stream
        .create(pintle_mvcc::WatchCreate { key: "a".into(), prev_kv: true, ..Default::default() })
        .unwrap();
    for _ in 0..3 {
        let mut txn = store.writer.txn();
        txn.put(b"a", &[1; 1000], 0);
        let finished = txn.finish();
        hub.publish(finished.revision, finished.events);
        flush(store.reader.backend());
    }
    assert_eq!((hub.stats().slow_watchers, hub.stats().pending_events), (0, 3));
}

#[test]
fn a_compaction_that_leaves_no_key_stores_its_hash() {
    let options = Options { compaction_scan_bytes: 0, ..Options::default() };
    let mut store = Store::open(open_backend(&SimDisk::new(1)), options).unwrap();
    let mut txn = store.writer.txn();
    txn.put(b"a", b"", 0);
    txn.delete_range(&single("a"));
    let revision = txn.finish().revision;
    finish(&mut store.writer.compact(revision).unwrap());
    assert_eq!(store.reader.hash_kv(revision).unwrap().compact_revision, -1);
}
