//! Finds the watchers of a key: single keys in a hash map, ranges in an interval tree.

use std::collections::HashMap;

use bytes::Bytes;
use pintle_proto::interval_tree::{IntervalTree, to_u32};

use super::watch_range::WatchRange;

/// A map from watched ranges to values.
#[derive(Debug, Default)]
pub(super) struct WatcherIndex {
    by_key: HashMap<Bytes, Vec<u32>>,
    intervals: IntervalTree,
}

impl WatcherIndex {
    /// Inserts `value`. Returns its position, which is needed for [`WatcherIndex::remove`].
    pub(super) fn insert(&mut self, range: &WatchRange, value: u32) -> u32 {
        match range {
            WatchRange::Key(key) => {
                let values = self.by_key.entry(key.clone()).or_default();
                values.push(value);
                to_u32(values.len() - 1)
            }
            WatchRange::Interval(interval) => self.intervals.insert(interval, value),
        }
    }

    /// Removes the value at position `at`. Returns the value that moved to this position, if any.
    pub(super) fn remove(&mut self, range: &WatchRange, at: u32) -> Option<u32> {
        match range {
            WatchRange::Key(key) => {
                let values = self.by_key.get_mut(key).expect("removed values were inserted before");
                values.swap_remove(at as usize);
                if values.is_empty() {
                    self.by_key.remove(key);
                    return None;
                }
                values.get(at as usize).copied()
            }
            WatchRange::Interval(interval) => self.intervals.remove(interval, at),
        }
    }

    /// Passes each value whose range contains `key` to `visit`.
    pub(super) fn visit(&self, key: &[u8], mut visit: impl FnMut(u32)) {
        if !self.by_key.is_empty()
            && let Some(values) = self.by_key.get(key)
        {
            values.iter().for_each(|value| visit(*value));
        }
        if !self.intervals.is_empty() {
            self.intervals.stab(key, &mut visit);
        }
    }
}
