//! The interface through which unsynced watchers read past events.

use bytes::Bytes;
use thiserror::Error;

use crate::{Event, KeyRange};

/// An error while reading past events.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum HistoryError {
    /// Some of the requested revisions are compacted.
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    /// The store could not be read.
    #[error("read history for watchers: {0}")]
    Unreadable(String),
}

/// The changes of a key range during a range of revisions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyChanges {
    /// The events, in ascending order. Revisions are complete.
    pub events: Vec<Event>,
    /// The last revision that was searched for changes.
    pub last_revision: i64,
}

/// The past events of a store. They are immutable until compaction deletes them; before it does,
/// [`History::compact_revision`] increases.
pub trait History: Send + Sync + 'static {
    /// Returns the newest readable revision. It is never less than the last revision published to
    /// the hub.
    fn current_revision(&self) -> i64;

    /// Returns the compacted revision. Events before it may be missing.
    fn compact_revision(&self) -> i64;

    /// Returns the events of up to `limit` revisions, starting at `from`, in ascending order.
    /// Revisions are complete. There are fewer than `limit` only if no more exist.
    fn history(&self, from: i64, limit: usize) -> Result<Vec<Event>, HistoryError>;

    /// Returns the events of a key range, starting at `from`, if they can be found without reading
    /// the events of other keys. Returns `None` if that is impossible or if [`History::history`] is
    /// quicker. Stops early after about `_limit_bytes` of events.
    fn history_of_range(
        &self,
        _range: &KeyRange,
        _from: i64,
        _limit_bytes: usize,
    ) -> Result<Option<KeyChanges>, HistoryError> {
        Ok(None)
    }

    /// Returns the encoded `mvccpb.KeyValue` of `key` at revision `main`, or `None` if the key did
    /// not exist then or the revision is compacted. Fails if the store cannot be read.
    fn kv_at(&self, key: &[u8], main: i64) -> Result<Option<Bytes>, HistoryError>;

    /// Returns [`History::kv_at`] for many keys, each with its revision.
    fn kvs_at(&self, wanted: &[(&[u8], i64)]) -> Result<Vec<Option<Bytes>>, HistoryError> {
        wanted.iter().map(|(key, main)| self.kv_at(key, *main)).collect()
    }

    /// Like [`History::kv_at`], but also returns `None` instead of waiting for the disk or failing.
    fn cached_kv_at(&self, _key: &[u8], _main: i64) -> Option<Bytes> {
        None
    }
}
