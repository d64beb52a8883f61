//! The work of large reads, in pages of the db file and in keys of the index.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use pintle_env::{DiskCall, Random, SimDisk};
use pintle_mvcc::{
    Error, Hub, KeyRange, Range, RemainingRows, SortOrder, SortTarget, Store, WatchContent,
    WatchCreate, WatchNext, WatchOptions,
};

use crate::helpers::{PATH, all, fields, flush, open};

const KEYS: usize = 10_000;
/// A leaf has 13 of the records.
const LEAVES: u64 = KEYS as u64 / 13;

/// Returns a store with no value in memory, whose keys were written twice in random order. The
/// first time, they had the lease 7. Also returns the revision after that time.
fn store() -> (SimDisk, Store, i64) {
    let (disk, mut random) = (SimDisk::new(1), Random::new(1));
    let mut store = open(&disk, 0);
    let mut numbers = Vec::from_iter(0..KEYS);
    for lease in [7, 0] {
        numbers.sort_by_cached_key(|_| random.next_u64());
        let mut txn = store.writer.txn();
        numbers
            .iter()
            .for_each(|it| drop(txn.put(format!("{it:05}").as_bytes(), &[1; 220], lease)));
        txn.finish();
    }
    flush(store.reader.backend());
    let old = store.reader.current_revision() - 1;
    (disk, store, old)
}

/// Runs a read that may read the db file this many times.
fn within<T>(disk: &SimDisk, reads: u64, read: impl FnOnce() -> Result<T, Error>) -> T {
    disk.fail(DiskCall::Read, PATH, reads);
    let result = read().unwrap_or_else(|error| panic!("more than {reads} reads: {error}"));
    disk.clear_faults();
    result
}

#[test]
fn rows_without_values_need_no_page_and_keep_their_lease() {
    let (disk, store, revision) = store();
    let keys = Range { revision, keys_only: true, ..all() };
    let kvs = within(&disk, 0, || store.reader.range(&keys)).kvs;
    assert_eq!(kvs.len(), KEYS);
    assert!(kvs.iter().map(fields).all(|it| (it.lease, it.version) == (7, 1)));
}

#[test]
fn only_the_rows_of_the_reply_are_loaded() {
    let (disk, store, revision) = store();
    let oldest = Range { limit: 1, target: SortTarget::Create, ..all() };
    let filtered = Range { min_mod_revision: 9, ..all() };
    for range in [Range { revision, ..oldest.clone() }, oldest, filtered] {
        let result = within(&disk, 5, || store.reader.range(&range));
        assert_eq!(result.count, KEYS as i64);
    }
    let first_part = || store.reader.range_up_to(&Range { revision, ..all() }, 1);
    assert_eq!(within(&disk, 5, first_part).1.expect("rows remain").count(), KEYS - 1);
}

#[test]
fn a_whole_list_reads_each_leaf_about_once() {
    let (disk, store, revision) = store();
    for revision in [revision, 0] {
        let list = || store.reader.range(&Range { revision, ..all() });
        assert_eq!(within(&disk, LEAVES + LEAVES / 10, list).kvs.len(), KEYS);
    }
}

#[test]
fn the_last_key_is_found_without_visiting_the_others() {
    let (_, store, _) = store();
    let last = Range { limit: 1, order: SortOrder::Descend, ..all() };
    assert_eq!(store.reader.estimate_rows(&last, KEYS), 2);
    let result = store.reader.range(&last).unwrap();
    assert_eq!(
        (fields(&result.kvs[0]).key, result.count, result.more),
        (&b"09999"[..], 10_000, true)
    );
}

#[test]
fn a_list_in_parts_reads_each_leaf_about_once_unless_others_have_all_the_memory_for_that() {
    let (disk, store, revision) = store();
    let begin = || store.reader.range_up_to(&Range { revision, ..all() }, 1).unwrap().1.unwrap();
    let reserve = |mut list: Box<RemainingRows>| {
        list.read_ahead().unwrap();
        // Without a reservation, one part and a few rows are loaded.
        (0..2).for_each(|_| drop(list.read_part().unwrap()));
        (!list.wants_read_ahead()).then_some(list)
    };
    let slow_readers = Vec::from_iter(std::iter::from_fn(|| reserve(begin())).take(20));
    assert!((5..12).contains(&slow_readers.len()), "each takes about 4 MB of 32");
    assert!(!begin().read_part().unwrap().is_empty(), "a further list waits for nothing");
    drop(slow_readers);
    let mut list = begin();
    within(&disk, LEAVES + LEAVES / 5, || {
        while list.count() > 0 {
            list.read_ahead()?;
            list.read_part()?;
        }
        Ok(())
    });
}

#[test]
fn large_values_are_loaded_a_few_parts_ahead_and_no_part_reads_the_db_file_itself() {
    let disk = SimDisk::new(1);
    let mut store = open(&disk, 0);
    let mut txn = store.writer.txn();
    (0..250).for_each(|key| drop(txn.put(&[1, key], &[1; 20_000], 0)));
    txn.finish();
    flush(store.reader.backend());
    let mut list = store.reader.range_up_to(&all(), 1).unwrap().1.unwrap();
    let mut loads = 0;
    while list.count() > 0 {
        loads += usize::from(list.wants_read_ahead());
        list.read_ahead().unwrap();
        within(&disk, 0, || list.read_part());
    }
    assert_eq!(loads, 3, "each load has 2 MiB of the 5 MB");
    assert!(!list.wants_read_ahead());
}

/// Returns the sizes of the batches of a watch that has missed small puts, and then 200 deletions
/// of large values.
fn batches_with_previous_values(small_puts: usize) -> Vec<usize> {
    let disk = SimDisk::new(1);
    let mut store = open(&disk, 0);
    for number in 0..400 + small_puts {
        let mut txn = store.writer.txn();
        match number {
            0..200 => drop(txn.put(number.to_string().as_bytes(), &vec![1; 100_000], 0)),
            _ if number < 200 + small_puts => {
                drop(txn.put(format!("x{number}").as_bytes(), b"", 0))
            }
            _ => {
                let key = (number - 200 - small_puts).to_string();
                drop(txn.delete_range(&KeyRange::Single(key.into())));
            }
        }
        txn.finish();
    }
    flush(store.reader.backend());
    let hub = Hub::new(Arc::new(store.reader.clone()), WatchOptions::default());
    let (mut stream, mut cx) = (hub.open_stream(), Context::from_waker(Waker::noop()));
    let (range_end, start_revision) = ("\0".into(), 202);
    stream
        .create(WatchCreate { range_end, start_revision, prev_kv: true, ..Default::default() })
        .unwrap();
    let mut sizes = Vec::new();
    for _ in 0..10_000 {
        let _ = hub.poll_catch_up(&mut cx);
        while let Poll::Ready(WatchNext::Batch(batch)) = stream.poll_next(&mut cx) {
            let WatchContent::Events(events) = batch.content else { continue };
            sizes.push(events.len());
        }
    }
    assert_eq!(sizes.iter().sum::<usize>(), small_puts + 200);
    sizes
}

#[test]
fn a_watch_of_many_deletions_loads_few_previous_values_at_a_time() {
    assert!(batches_with_previous_values(0)[0] < 5);
    let after_scan = batches_with_previous_values(3000);
    assert!(after_scan.last().is_some_and(|size| *size <= 64), "{after_scan:?}");
}
