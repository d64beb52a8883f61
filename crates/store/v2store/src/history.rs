use std::collections::VecDeque;
use std::sync::Arc;

use crate::Event;

/// The maximum number of events in a chunk.
const CHUNK_LEN: usize = 64;

/// The last events of the store, in a ring buffer. A copy shares the chunks of events, so it is
/// cheap.
#[derive(Debug, Clone)]
pub(crate) struct History {
    capacity: usize,
    len: usize,
    /// The slot of the ring for the next event. Only snapshots need it.
    back: usize,
    chunks: VecDeque<Arc<Vec<Arc<Event>>>>,
    /// The number of events of the first chunk that have left the history.
    skipped: usize,
}

impl History {
    /// Creates an empty history.
    pub(crate) fn new(capacity: usize) -> Self {
        let capacity = capacity.max(1);
        Self { capacity, len: 0, back: 0, chunks: VecDeque::new(), skipped: 0 }
    }

    /// Creates a history whose first event is in the slot `front` of the ring.
    pub(crate) fn with_events(
        capacity: usize,
        front: usize,
        events: impl IntoIterator<Item = Event>,
    ) -> Self {
        let mut history = Self::new(capacity);
        history.back = front % history.capacity;
        for event in events {
            history.push(Arc::new(event));
        }
        history
    }

    /// Changes the capacity. The newest events stay.
    pub(crate) fn set_capacity(&mut self, capacity: usize) {
        let capacity = capacity.max(1);
        if capacity != self.capacity {
            while self.len > capacity {
                self.pop_front();
            }
            self.capacity = capacity;
            self.back = self.len % capacity;
        }
    }

    pub(crate) fn capacity(&self) -> usize {
        self.capacity
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the slot of the next event in the ring.
    pub(crate) fn back(&self) -> usize {
        self.back
    }

    /// Returns the slot of the oldest event in the ring.
    pub(crate) fn front(&self) -> usize {
        (self.back + self.capacity - self.len) % self.capacity
    }

    /// Returns the index of the oldest event, or 0 if there is none.
    pub(crate) fn start_index(&self) -> u64 {
        self.iter().next().map_or(0, |event| event.index())
    }

    /// Returns the index of the newest event, or 0 if there is none.
    pub(crate) fn last_index(&self) -> u64 {
        self.chunks.back().and_then(|chunk| chunk.last()).map_or(0, |event| event.index())
    }

    /// Appends an event. If the ring is full, the oldest one leaves it.
    pub(crate) fn push(&mut self, event: Arc<Event>) {
        if self.len == self.capacity {
            self.pop_front();
        }
        match self.chunks.back_mut().filter(|chunk| chunk.len() < CHUNK_LEN) {
            Some(chunk) => Arc::make_mut(chunk).push(event),
            None => self.chunks.push_back(Arc::new(vec![event])),
        }
        self.len += 1;
        self.back = (self.back + 1) % self.capacity;
    }

    fn pop_front(&mut self) {
        self.len -= 1;
        self.skipped += 1;
        if self.chunks.front().is_some_and(|chunk| chunk.len() == self.skipped) {
            self.chunks.pop_front();
            self.skipped = 0;
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Event>> {
        self.chunks.iter().flat_map(|chunk| chunk.iter()).skip(self.skipped)
    }

    /// Returns the events with at least this index.
    pub(crate) fn since(&self, index: u64) -> impl Iterator<Item = &Arc<Event>> {
        let is_old = move |event: &Arc<Event>| event.index() < index;
        // The first chunk may begin with events that have left the history.
        let start = index.max(self.start_index());
        self.chunks
            .iter()
            .skip_while(move |chunk| chunk.last().is_some_and(is_old))
            .flat_map(|chunk| chunk.iter())
            .skip_while(move |event| event.index() < start)
    }

    /// Returns the first event with at least this index that a watcher of `key` receives.
    ///
    /// As in etcd, the rules differ from those for new events: hidden nodes are included, and the
    /// removal of the directory `/foo` also matches `/foobar`.
    pub(crate) fn find(&self, key: &str, is_recursive: bool, index: u64) -> Option<&Arc<Event>> {
        let matches = |event: &&Arc<Event>| {
            let node = &event.node;
            let is_below = || {
                let rest = node.key.strip_prefix(key.trim_end_matches('/'));
                rest.is_some_and(|rest| rest.starts_with('/'))
            };
            let is_removed =
                || event.action.is_removal() && node.is_directory && key.starts_with(&*node.key);
            *node.key == *key || (is_recursive && is_below()) || is_removed()
        };
        self.since(index).filter(|event| !event.is_refresh).find(matches)
    }
}
