//! The watchers of a stream, as they count for the limits on watches.

use std::collections::{HashMap, VecDeque};

use pintle_mvcc::{WatchCreate, WatchCreateError, WatchCreated, WatchStream};

use crate::watch_limits::{CountedStream, WatchWeight};

/// The number of compacted watchers whose ids are remembered.
const MAX_COMPACTED_IDS: usize = 128;

/// Creates and ends the watchers of a [`WatchStream`] within the limits.
pub(super) struct CountedWatchers {
    counted: CountedStream,
    /// By watch id.
    weights: HashMap<i64, WatchWeight>,
    /// As in etcd, the id of a compacted watcher stays in use until the client cancels it. Some
    /// clients never do, so these watchers no longer count, and only the latest are remembered.
    compacted_ids: VecDeque<i64>,
}

impl CountedWatchers {
    pub(super) fn new(counted: CountedStream) -> Self {
        Self { counted, weights: HashMap::new(), compacted_ids: VecDeque::new() }
    }

    /// Returns the ids of the watchers.
    pub(super) fn ids(&self) -> impl ExactSizeIterator<Item = i64> {
        self.weights.keys().copied()
    }

    /// Creates a watcher. The error is the cancel reason for the client.
    pub(super) fn create(
        &mut self,
        stream: &mut WatchStream,
        create: WatchCreate,
        request_bytes: usize,
    ) -> Result<WatchCreated, String> {
        if create.watch_id != 0 && self.compacted_ids.contains(&create.watch_id) {
            return Err(WatchCreateError::DuplicateId.to_string());
        }
        let weight = self.counted.add_watch(request_bytes).map_err(|status| status.message)?;
        match stream.create(create) {
            Ok(created) => {
                self.compacted_ids.retain(|id| *id != created.watch_id);
                self.weights.insert(created.watch_id, weight);
                Ok(created)
            }
            Err(reason) => {
                self.counted.remove_watch(weight);
                Err(reason.to_string())
            }
        }
    }

    /// Ends a watcher. Returns the revision for the response, or `None` if the id is not in use.
    pub(super) fn cancel(&mut self, stream: &mut WatchStream, watch_id: i64) -> Option<i64> {
        let Some(weight) = self.weights.remove(&watch_id) else {
            let at = self.compacted_ids.iter().position(|id| *id == watch_id)?;
            self.compacted_ids.remove(at);
            return Some(stream.revision());
        };
        self.counted.remove_watch(weight);
        Some(stream.cancel(watch_id)?.revision)
    }

    /// Ends a watcher whose events are compacted.
    pub(super) fn cancel_compacted(&mut self, stream: &mut WatchStream, watch_id: i64) {
        self.cancel(stream, watch_id);
        if self.compacted_ids.len() == MAX_COMPACTED_IDS {
            self.compacted_ids.pop_front();
        }
        self.compacted_ids.push_back(watch_id);
    }
}
