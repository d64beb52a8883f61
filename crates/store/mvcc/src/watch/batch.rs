//! Responses that a stream returns to its caller, with events that are already encoded.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::{Event, EventPrevKv};

/// The events of one or more complete revisions, shared by all watchers that receive them.
pub(super) type EventList = Arc<[Event]>;

/// A response for one watcher.
#[derive(Debug, Clone)]
pub struct WatchBatch {
    /// The id of the watcher; -1 for the progress of all watchers of the stream.
    pub watch_id: i64,
    /// The revision for the response header. As in etcd it is 0 if compaction cancels the watcher.
    pub revision: i64,
    /// True if the watcher allows large responses to be split.
    pub fragment: bool,
    /// The content of the response.
    pub content: WatchContent,
}

/// The content of a [`WatchBatch`].
#[derive(Debug, Clone)]
pub enum WatchContent {
    /// At least one event. Revisions are never split between batches.
    Events(WatchEvents),
    /// A progress notification: all events up to the revision of the header have been sent.
    Progress,
    /// The watcher is cancelled because the events it needs are compacted. Its id stays in use
    /// until the client cancels it, too.
    Compacted {
        /// The oldest revision at which a watcher can start.
        compact_revision: i64,
    },
}

/// The events of a batch, with `prev_kv` if the watcher asked for it.
#[derive(Debug, Clone)]
pub struct WatchEvents {
    events: EventList,
    selection: Selection,
    /// `prev_kv` is included for events after this revision; `None` if the watcher did not ask for
    /// it.
    prev_kv_after: Option<i64>,
}

/// One event of a batch.
#[derive(Debug, Clone, Copy)]
pub struct WatchEvent<'a> {
    /// The event; its `kv` is encoded.
    pub event: &'a Event,
    /// The encoded `mvccpb.KeyValue` before the event, if the watcher asked for it, the key
    /// existed, and that revision is not compacted.
    pub prev_kv: Option<&'a Bytes>,
}

/// Selects the events of a shared list that one watcher receives.
#[derive(Debug, Clone)]
pub(super) enum Selection {
    /// Events that follow each other.
    Span(Range<u32>),
    /// The events at these ascending positions. Watchers of the same keys share the positions.
    Some(Arc<[u32]>),
}

impl Selection {
    /// Selects the events at ascending positions.
    pub(super) fn new(positions: &[u32]) -> Self {
        match (positions.first(), positions.last()) {
            (Some(first), Some(last)) if (last - first) as usize + 1 == positions.len() => {
                Self::Span(*first..last + 1)
            }
            _ => Self::Some(Arc::from(positions)),
        }
    }
}

impl WatchEvents {
    /// `prev_kv_after` is the compacted revision if the watcher asked for `prev_kv`, else `None`.
    /// Previous values that compaction may have deleted are omitted even if they are in memory, so
    /// that all members send the same, as in etcd.
    pub(super) fn new(events: EventList, selection: Selection, prev_kv_after: Option<i64>) -> Self {
        Self { events, selection, prev_kv_after }
    }

    /// Returns the number of events.
    #[expect(clippy::len_without_is_empty, reason = "a batch has at least one event")]
    pub fn len(&self) -> usize {
        match &self.selection {
            Selection::Span(span) => span.len(),
            Selection::Some(positions) => positions.len(),
        }
    }

    /// Returns the events in order.
    pub fn iter(&self) -> impl Iterator<Item = WatchEvent<'_>> {
        (0..self.len()).map(|at| {
            let event = match &self.selection {
                Selection::Span(span) => &self.events[span.start as usize + at],
                Selection::Some(positions) => &self.events[positions[at] as usize],
            };
            let has_prev_kv = self.prev_kv_after.is_some_and(|after| event.revision.main > after);
            let prev_kv = match &event.prev_kv {
                EventPrevKv::Encoded(kv) if has_prev_kv => Some(kv),
                _ => None,
            };
            WatchEvent { event, prev_kv }
        })
    }
}
