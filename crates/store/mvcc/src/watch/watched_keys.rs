//! The keys of all watchers, for statistics.

use bytes::Bytes;

use super::Hub;

/// The number of slots that are read while the registry is locked.
const SLOTS_PER_LOCK: usize = 64;

impl Hub {
    /// Returns the first key of each watcher. Watchers that begin or end in the meantime may be
    /// missing.
    pub fn watched_keys(&self) -> impl Iterator<Item = Bytes> {
        let starts = (0..).step_by(SLOTS_PER_LOCK);
        starts.map_while(|start| self.shared.registry().first_keys(start, SLOTS_PER_LOCK)).flatten()
    }
}
