//! Estimates of the size of ranges.

use bytes::Bytes;
use pintle_env::SimDisk;
use pintle_mvcc::{KeyRange, Range, RangeSize, SortTarget};

use crate::helpers::{all, flush, open};

#[test]
fn the_estimate_is_close_to_what_a_range_reads() {
    for value_budget_bytes in [0, usize::MAX] {
        let mut store = open(&SimDisk::new(1), value_budget_bytes);
        let mut txn = store.writer.txn();
        for number in 0..500 {
            txn.put(format!("{number:03}").as_bytes(), &[b'v'; 1000], 0);
        }
        txn.finish();
        flush(store.reader.backend());
        let some = Range::of(KeyRange::Between("100".into(), "110".into()));
        for range in
            [all(), some, Range { limit: 300, ..all() }, Range { keys_only: true, ..all() }]
        {
            let size = store.reader.estimate_size(&range);
            let kvs = store.reader.range(&range).unwrap().kvs;
            let bytes: usize = kvs.iter().map(Bytes::len).sum();
            assert!(size.rows.abs_diff(kvs.len()) <= 1, "{size:?} of {range:?}");
            assert!(size.bytes.abs_diff(bytes) <= bytes / 50, "{size:?} of {range:?}");
            let is_copied = (value_budget_bytes == 0) != range.keys_only;
            assert_eq!(size.copied_bytes, if is_copied { size.bytes } else { 0 }, "{range:?}");
        }
        let oldest = Range { limit: 1, target: SortTarget::Create, ..all() };
        assert_eq!(store.reader.estimate_size(&oldest).rows, 500, "all rows are sorted");
        for unread in [Range { count_only: true, ..all() }, Range { revision: 9, ..all() }] {
            assert_eq!(store.reader.estimate_size(&unread), RangeSize::default());
        }
    }
}
