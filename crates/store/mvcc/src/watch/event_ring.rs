//! The most recent events, for watchers that are only slightly behind.

use std::collections::VecDeque;
use std::sync::Arc;

use super::batch::EventList;
use crate::{Event, EventPrevKv};

/// Freeing more events than this would delay the write that displaces them.
const MAX_EVENTS_OF_REVISION: usize = 10_000;

/// The events of the latest revisions without gaps, limited in number and size.
#[derive(Debug)]
pub(super) struct EventRing {
    entries: VecDeque<(EventList, usize)>,
    /// The revision of the first entry; meaningless if there is none.
    first: i64,
    bytes: usize,
    max_revisions: usize,
    max_bytes: usize,
}

impl EventRing {
    pub(super) fn new(max_revisions: usize, max_bytes: usize) -> Self {
        Self { entries: VecDeque::new(), first: 0, bytes: 0, max_revisions, max_bytes }
    }

    /// Adds the next revision. It is kept even if it exceeds the size limit alone, unless it has
    /// very many events.
    pub(super) fn push(&mut self, revision: i64, events: EventList, size: usize) {
        if events.len() > MAX_EVENTS_OF_REVISION && size > self.max_bytes {
            return self.clear();
        }
        if self.entries.is_empty() {
            self.first = revision;
        }
        assert_eq!(revision, self.first + self.entries.len() as i64, "the ring has no gaps");
        self.bytes += size;
        self.entries.push_back((events, size));
        while self.entries.len() > 1
            && (self.entries.len() > self.max_revisions || self.bytes > self.max_bytes)
        {
            if let Some((_, size)) = self.entries.pop_front() {
                self.bytes -= size;
                self.first += 1;
            }
        }
    }

    /// Returns the oldest revision in the ring. All later ones are present.
    pub(super) fn first(&self) -> Option<i64> {
        (!self.entries.is_empty()).then_some(self.first)
    }

    /// Appends the events of up to `limit` revisions, starting at `revision`, to `out`. Returns the
    /// revision at which to continue.
    pub(super) fn read(&self, revision: i64, limit: usize, out: &mut Vec<EventList>) -> i64 {
        assert!(revision >= self.first, "a read skips no revision that has left the ring");
        let skip = usize::try_from(revision - self.first).unwrap_or(0).min(self.entries.len());
        let take = limit.min(self.entries.len() - skip);
        out.extend(self.entries.range(skip..skip + take).map(|(events, _)| Arc::clone(events)));
        self.first + i64::try_from(skip + take).unwrap_or(i64::MAX)
    }

    pub(super) fn clear(&mut self) {
        self.entries.clear();
        self.bytes = 0;
    }
}

/// Returns the approximate memory taken by events, in bytes.
pub(super) fn memory_size(events: &[Event]) -> usize {
    events
        .iter()
        .map(|event| {
            let prev_kv = match &event.prev_kv {
                EventPrevKv::Encoded(kv) => kv.len(),
                EventPrevKv::None | EventPrevKv::InHistory => 0,
            };
            std::mem::size_of::<Event>() + event.key.len() + event.kv.len() + prev_kv
        })
        .sum()
}
