//! Records the events of a watcher of all keys, and checks them.

use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use pintle_mvcc::{EventKind, Hub, WatchContent, WatchCreate, WatchNext, WatchStream};

use crate::check::{Change, SeenEvent, decoded};
use crate::model::Model;
use crate::violation::{CheckResult, Checker, ensure};

pub(crate) struct WatchRecorder {
    stream: WatchStream,
    start: i64,
    seen: Vec<SeenEvent>,
    /// Compaction has removed events that it had not received.
    cancelled: bool,
}

impl WatchRecorder {
    /// Starts watching from a revision.
    pub(crate) fn open(hub: &Hub, start: i64) -> CheckResult<Self> {
        let mut stream = hub.open_stream();
        let create = WatchCreate {
            key: Bytes::from_static(b"\0"),
            range_end: Bytes::from_static(b"\0"),
            start_revision: start,
            ..WatchCreate::default()
        };
        let created = stream.create(create);
        ensure(created.is_ok(), Checker::Seen, || {
            format!("cannot watch from {start}: {created:?}")
        })?;
        Ok(Self { stream, start, seen: Vec::new(), cancelled: false })
    }

    /// Receives all pending events and returns their number.
    pub(crate) fn poll(&mut self) -> u64 {
        let mut taken = 0;
        let mut context = Context::from_waker(Waker::noop());
        while let Poll::Ready(next) = self.stream.poll_next(&mut context) {
            let batch = match next {
                WatchNext::Batch(batch) => batch,
                WatchNext::Failed => break,
            };
            match batch.content {
                WatchContent::Events(events) => {
                    taken += events.len() as u64;
                    self.seen.extend(events.iter().map(|event| SeenEvent {
                        at: 0,
                        deleted: event.event.kind == EventKind::Delete,
                        kv: decoded(&event.event.kv),
                    }));
                }
                WatchContent::Progress => {}
                WatchContent::Compacted { .. } => {
                    self.cancelled = true;
                    break;
                }
            }
        }
        taken
    }

    /// Checks that all received events are in the model. With `all`, also checks that none is
    /// missing.
    pub(crate) fn check(&self, model: &Model, all: bool) -> CheckResult {
        let changes = model.changes().iter().enumerate();
        let mut happened = changes.filter(|(_, change)| change.kv.mod_revision >= self.start);
        for seen in &self.seen {
            let change =
                happened.find(|(at, change)| same(change, seen) || !model.is_compacted_away(*at));
            let change = change.map(|(_, change)| change);
            ensure(change.is_some_and(|change| same(change, seen)), Checker::Seen, || {
                format!("watched {seen:?}, expected {change:?}")
            })?;
        }
        let missed =
            happened.find(|(at, _)| all && !self.cancelled && !model.is_compacted_away(*at));
        ensure(missed.is_none(), Checker::Seen, || format!("not watched: {missed:?}"))
    }
}

fn same(change: &Change, seen: &SeenEvent) -> bool {
    change.deleted == seen.deleted && change.kv == seen.kv
}
