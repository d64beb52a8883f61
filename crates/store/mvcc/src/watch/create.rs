//! Requests to create a watcher, and their results.

use bytes::Bytes;
use thiserror::Error;

use crate::EventKind;

/// A request to create a watcher.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WatchCreate {
    /// The key, or the start of the range. If it is empty, the range starts at the first key.
    pub key: Bytes,
    /// The end of the range (exclusive). Empty for a single key, one zero byte for all keys from
    /// `key` on.
    pub range_end: Bytes,
    /// The first revision to send; 0 for only future events.
    pub start_revision: i64,
    /// Event types to leave out.
    pub filters: WatchFilters,
    /// Send the state of the key before each event, too.
    pub prev_kv: bool,
    /// Send periodic progress notifications while there are no events.
    pub progress_notify: bool,
    /// The id of the watcher; 0 to have one assigned.
    pub watch_id: i64,
    /// Allow large responses to be split.
    pub fragment: bool,
}

/// Event types that a watcher does not receive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct WatchFilters {
    /// Leave out puts.
    pub no_put: bool,
    /// Leave out deletes.
    pub no_delete: bool,
}

impl WatchFilters {
    pub(super) fn accepts(self, kind: EventKind) -> bool {
        match kind {
            EventKind::Put => !self.no_put,
            EventKind::Delete => !self.no_delete,
        }
    }
}

/// The result of creating a watcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WatchCreated {
    /// The id of the watcher.
    pub watch_id: i64,
    /// The revision for the response header.
    pub revision: i64,
}

/// The result of a client cancelling a watcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WatchCancelled {
    /// The revision for the response header.
    pub revision: i64,
}

/// An error that prevents a watcher from being created. The texts are etcd's cancel reasons.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum WatchCreateError {
    /// The start revision is negative. (With a positive one that is compacted the watcher is
    /// created and then cancelled.)
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    /// The range cannot contain any key.
    #[error("mvcc: watcher range is empty")]
    EmptyRange,
    /// The stream already has a watcher with this id.
    #[error("mvcc: duplicate watch ID provided on the WatchStream")]
    DuplicateId,
}
