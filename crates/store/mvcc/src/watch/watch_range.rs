//! The keys of a watcher: a single key or a half-open interval.

use bytes::Bytes;
use pintle_proto::interval_tree::{End, KeyInterval};

use crate::KeyRange;

/// The keys of one watcher.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum WatchRange {
    Key(Bytes),
    Interval(KeyInterval),
}

impl WatchRange {
    /// Converts `key` and `range_end` of a request. As in etcd, an empty `end` selects one key, and
    /// a single zero byte selects all keys from `key` on. Returns `None` if the range is empty.
    pub(super) fn parse(key: Bytes, end: Bytes) -> Option<Self> {
        let key = if key.is_empty() { Bytes::from_static(&[0]) } else { key };
        if end.is_empty() {
            return Some(Self::Key(key));
        }
        if end.as_ref() == [0] {
            return Some(Self::Interval(KeyInterval { start: key, end: End::Open }));
        }
        (key < end).then_some(Self::Interval(KeyInterval { start: key, end: End::Before(end) }))
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(own) => own.as_ref() == key,
            Self::Interval(interval) => {
                interval.start.as_ref() <= key && interval.end.is_after(key)
            }
        }
    }

    pub(super) fn first_key(&self) -> &Bytes {
        match self {
            Self::Key(key) | Self::Interval(KeyInterval { start: key, .. }) => key,
        }
    }

    /// Converts the range to the type used by reads.
    pub(super) fn key_range(&self) -> KeyRange {
        match self {
            Self::Key(key) => KeyRange::Single(key.clone()),
            Self::Interval(KeyInterval { start, end: End::Open }) => KeyRange::From(start.clone()),
            Self::Interval(KeyInterval { start, end: End::Before(end) }) => {
                KeyRange::Between(start.clone(), end.clone())
            }
        }
    }
}
