//! A cache of history that was read recently. Streams consume events at different speeds, so a
//! slower stream often finds its events here.

use std::collections::VecDeque;
use std::sync::Arc;

use super::batch::EventList;
use super::event_ring::memory_size;
use crate::Event;

/// All events from `first_revision` to `last_revision`, both inclusive.
#[derive(Debug, Clone)]
pub(super) struct HistoryChunk {
    pub(super) first_revision: i64,
    pub(super) last_revision: i64,
    pub(super) events: EventList,
    pub(super) bytes: usize,
}

impl HistoryChunk {
    pub(super) fn new(first_revision: i64, last_revision: i64, events: Vec<Event>) -> Self {
        Self {
            first_revision,
            last_revision,
            bytes: memory_size(&events),
            events: Arc::from(events),
        }
    }
}

#[derive(Debug)]
pub(super) struct ChunkCache {
    /// The chunks, least recently used first.
    chunks: VecDeque<HistoryChunk>,
    bytes: usize,
    max_bytes: usize,
}

impl ChunkCache {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { chunks: VecDeque::new(), bytes: 0, max_bytes }
    }

    /// Returns a chunk that contains the revision `from`.
    pub(super) fn find(&mut self, from: i64) -> Option<HistoryChunk> {
        let contains =
            |chunk: &HistoryChunk| (chunk.first_revision..=chunk.last_revision).contains(&from);
        let at = self.chunks.iter().rposition(contains)?;
        let used = self.chunks.remove(at)?;
        self.chunks.push_back(used.clone());
        Some(used)
    }

    /// Inserts a chunk. It replaces a chunk with the same first revision, and evicts the least
    /// recently used ones if the cache is too large.
    pub(super) fn insert(&mut self, chunk: HistoryChunk) {
        if chunk.bytes > self.max_bytes {
            return;
        }
        if let Some(at) =
            self.chunks.iter().rposition(|old| old.first_revision == chunk.first_revision)
        {
            self.bytes -= self.chunks.remove(at).map_or(0, |old| old.bytes);
        }
        self.bytes += chunk.bytes;
        self.chunks.push_back(chunk);
        while self.bytes > self.max_bytes
            && let Some(oldest) = self.chunks.pop_front()
        {
            self.bytes -= oldest.bytes;
        }
    }

    pub(super) fn clear(&mut self) {
        self.chunks.clear();
        self.bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_a_chunk_by_any_of_its_revisions() {
        let mut cache = ChunkCache::new(1);
        cache.insert(HistoryChunk::new(5, 9, Vec::new()));
        cache.insert(HistoryChunk::new(10, 10, Vec::new()));
        let mut first_revision = |from| cache.find(from).map(|chunk| chunk.first_revision);
        assert_eq!(
            [4, 5, 9, 10, 11].map(&mut first_revision),
            [None, Some(5), Some(5), Some(10), None]
        );
        cache.clear();
        assert!(cache.find(5).is_none());
    }
}
