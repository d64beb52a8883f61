//! Large ranges that are read in parts.

use bytes::Bytes;
use pintle_env::{Random, SimDisk};
use pintle_mvcc::{CompactionProgress, Error, KeyRange, Range, RangeResult, RemainingRows, Store};

use crate::helpers::{all, finish, flush, open, put_each};

/// Puts keys `000`, `001`, ... with values of up to 20 kB, and deletes some of them.
fn fill(store: &mut Store, random: &mut Random) {
    for number in 0..300_usize {
        let key = format!("{number:03}");
        let mut txn = store.writer.txn();
        if random.index(10) == 0 {
            txn.delete_range(&KeyRange::Single(key.into()));
        } else {
            txn.put(key.as_bytes(), &vec![b'v'; random.index(20_000)], 7);
        }
        txn.finish();
    }
}

/// Reads the remaining rows. Returns them with the number of parts.
fn read_all(remaining: Option<Box<RemainingRows>>) -> (Vec<Bytes>, usize) {
    let Some(mut remaining) = remaining else { return (Vec::new(), 0) };
    let (mut kvs, mut parts) = (Vec::new(), 0);
    let (count, bytes) = (remaining.count(), remaining.bytes());
    loop {
        let part = remaining.read_part().unwrap();
        if part.is_empty() {
            break;
        }
        parts += 1;
        kvs.extend(part);
    }
    assert_eq!((kvs.len(), remaining.count(), remaining.bytes()), (count, 0, 0));
    let size = |kv: &Bytes| prost::encoding::bytes::encoded_len(2, kv);
    assert_eq!(kvs.iter().map(size).sum::<usize>(), bytes);
    (kvs, parts)
}

#[test]
fn parts_contain_the_same_rows_as_a_whole_read() {
    for value_budget_bytes in [0, 1 << 20, usize::MAX] {
        let mut random = Random::new(3);
        let mut store = open(&SimDisk::new(1), value_budget_bytes);
        fill(&mut store, &mut random);
        let old = store.reader.current_revision();
        fill(&mut store, &mut random);
        flush(store.reader.backend());
        let ranges = [
            all(),
            Range { revision: old, ..all() },
            Range { limit: 200, ..all() },
            Range { limit: 200, revision: old, order: pintle_mvcc::SortOrder::Descend, ..all() },
            Range { limit: 10_000, keys_only: true, ..all() },
            Range::of(KeyRange::Between("050".into(), "250".into())),
        ];
        for range in ranges {
            let whole = store.reader.range(&range).unwrap();
            let (first, remaining) = store.reader.range_up_to(&range, 1000).unwrap();
            // Changes after the first part do not matter.
            fill(&mut store, &mut random);
            let (rest, parts) = read_all(remaining);
            let bytes: usize = whole.kvs.iter().map(Bytes::len).sum();
            assert!(parts >= bytes / (400 << 10), "{parts} parts of {bytes} bytes");
            let kvs = [first.kvs, rest].concat();
            assert!(RangeResult { kvs, ..first } == whole, "{range:?}");
        }
    }
}

#[test]
fn keys_that_were_created_later_do_not_end_a_read() {
    let mut store = open(&SimDisk::new(1), usize::MAX);
    put_each(&mut store, &["a", "z"]);
    let revision = store.reader.current_revision();
    for number in 0..3000 {
        put_each(&mut store, &[&format!("b{number}")]);
    }
    let range = Range { revision, ..all() };
    let (first, remaining) = store.reader.range_up_to(&range, 1).unwrap();
    assert_eq!((first.kvs.len(), first.count), (1, 2));
    assert_eq!(read_all(remaining).0.len(), 1);
}

#[test]
fn sorted_and_filtered_ranges_are_read_at_once() {
    let mut store = open(&SimDisk::new(1), usize::MAX);
    put_each(&mut store, &["a", "b", "c"]);
    let sorted = Range { target: pintle_mvcc::SortTarget::Mod, ..all() };
    let filtered = Range { min_mod_revision: 3, ..all() };
    for range in [sorted, filtered, Range { count_only: true, ..all() }] {
        let (first, remaining) = store.reader.range_up_to(&range, 1).unwrap();
        assert!(remaining.is_none());
        assert_eq!(first, store.reader.range(&range).unwrap());
    }
}

#[test]
fn a_compaction_neither_waits_for_a_slow_reader_nor_ends_its_read() {
    for value_budget_bytes in [0, usize::MAX] {
        let mut random = Random::new(4);
        let mut store = open(&SimDisk::new(1), value_budget_bytes);
        fill(&mut store, &mut random);
        for range in [all(), Range { limit: 200, ..all() }, Range { keys_only: true, ..all() }] {
            let whole = store.reader.range(&range).unwrap();
            let (first, mut remaining) = store.reader.range_up_to(&range, 1).unwrap();
            let second = remaining.as_mut().unwrap().read_part().unwrap();
            fill(&mut store, &mut random);
            let mut job = store.writer.compact(store.reader.current_revision()).unwrap();
            assert_eq!(job.step(10).unwrap(), CompactionProgress::More);
            finish(&mut job);
            flush(store.reader.backend());
            assert!([first.kvs, second, read_all(remaining).0].concat() == whole.kvs);
        }
    }
}

#[test]
fn rows_that_are_read_while_they_are_loaded_come_once() {
    let mut store = open(&SimDisk::new(1), 0);
    fill(&mut store, &mut Random::new(5));
    flush(store.reader.backend());
    let whole = store.reader.range(&all()).unwrap();
    for _ in 0..20 {
        let (first, remaining) = store.reader.range_up_to(&all(), 1).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| store.reader.load_remaining_rows());
            assert!([first.kvs, read_all(remaining).0].concat() == whole.kvs);
        });
    }
}

#[test]
fn rows_that_cannot_be_loaded_end_the_read_and_not_the_compaction() {
    let disk = SimDisk::new(1);
    let mut store = open(&disk, 0);
    fill(&mut store, &mut Random::new(6));
    flush(store.reader.backend());
    let mut remaining = store.reader.range_up_to(&all(), 1).unwrap().1.unwrap();
    put_each(&mut store, &["a"]);
    let mut job = store.writer.compact(store.reader.current_revision()).unwrap();
    disk.fail(pintle_env::DiskCall::Read, "db", 0);
    finish(&mut job);
    assert!(matches!(remaining.read_part(), Err(Error::Damaged(_))));
}
