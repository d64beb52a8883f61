//! The comparison of a store with a later one.

use pintle_mvcc::Store;

use crate::helpers::{empty_store, finish, flush, put_each};

/// Returns a store with one put of each key, from revision 2 on.
fn store(keys: &[&str], compact_revision: Option<i64>) -> Store {
    let mut store = empty_store();
    put_each(&mut store, keys);
    if let Some(revision) = compact_revision {
        flush(store.reader.backend());
        finish(&mut store.writer.compact(revision).unwrap());
    }
    store
}

fn difference(earlier: &Store, later: &Store) -> Option<i64> {
    earlier.reader.find_difference(&later.reader).unwrap()
}

#[test]
fn a_later_state_has_no_difference_whatever_is_compacted() {
    let keys = ["a", "b", "a", "a", "c", "b", "a"];
    for len in 0..=keys.len() {
        let compactions = |len| std::iter::once(None).chain((2..=len as i64 + 1).map(Some));
        for own in compactions(len) {
            for theirs in compactions(keys.len()) {
                let found = difference(&store(&keys[..len], own), &store(&keys, theirs));
                assert_eq!(found, None, "{len} {own:?} {theirs:?}");
            }
        }
    }
}

#[test]
fn a_missing_revision_or_another_change_is_a_difference() {
    let own = store(&["a", "b", "c"], None);
    assert_eq!(difference(&own, &store(&["a", "b"], None)), Some(4));
    assert_eq!(difference(&own, &store(&["a", "x", "c", "d"], None)), Some(3));
    assert_eq!(difference(&own, &store(&["a", "b", "x", "d"], Some(5))), Some(4));
    // The other change is overwritten and compacted.
    assert_eq!(difference(&own, &store(&["a", "b", "x", "x"], Some(5))), None);
}

#[test]
fn the_oldest_and_the_newest_revisions_of_a_long_history_are_compared() {
    let keys = vec!["k"; 2500];
    let own = store(&keys, None);
    for at in [0, 1600, 2499] {
        let mut other = keys.clone();
        other[at] = "x";
        assert_eq!(difference(&own, &store(&other, None)), Some(at as i64 + 2));
    }
}
