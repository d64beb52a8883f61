//! Watchers that connect to one member after another and record all messages.

use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use pintle_env::Random;
use pintle_mvcc::{EventKind, WatchContent, WatchCreate, WatchNext, WatchStream};
use pintle_proto::mvccpb::Event;
use pintle_proto::mvccpb::event::EventType;
use pintle_state::Views;

use super::event_queue::HostIndex;
use super::plan::ClusterBug;
use crate::check::{SeenEvent, Timestamp, WatchRecord, Watcher, decoded};
use crate::violation::{CheckResult, Checker};

pub(super) struct ClusterWatcher {
    pub(super) watcher: Watcher,
    /// The host it was last connected to, and the incarnation of its process.
    pub(super) at: Option<(HostIndex, u64)>,
    stream: Option<WatchStream>,
    /// The next revision to receive.
    next: i64,
    pub(super) events: u64,
    pub(super) resumed: u64,
}

impl ClusterWatcher {
    pub(super) fn new(random: &mut Random) -> Self {
        let all = random.chance(1, 2);
        let (key, range_end): (&[u8], &[u8]) = if all { (b"k", b"l") } else { (b"k2", b"k5") };
        let watcher = Watcher {
            key: key.to_vec(),
            range_end: range_end.to_vec(),
            prev_kv: random.chance(1, 3),
            no_put: false,
            no_delete: random.chance(1, 8),
            records: Vec::new(),
        };
        Self { watcher, at: None, stream: None, next: 1, events: 0, resumed: 0 }
    }

    /// Starts or resumes at a member.
    pub(super) fn connect(
        &mut self,
        host: HostIndex,
        incarnation: u64,
        views: &Views,
    ) -> CheckResult {
        let mut stream = views.hub.open_stream();
        // Compacted events are lost. A client would read all keys again.
        let start = self.next.max(views.reader.compact_revision());
        let create = WatchCreate {
            key: Bytes::from(self.watcher.key.clone()),
            range_end: Bytes::from(self.watcher.range_end.clone()),
            start_revision: start,
            prev_kv: self.watcher.prev_kv,
            filters: pintle_mvcc::WatchFilters {
                no_put: self.watcher.no_put,
                no_delete: self.watcher.no_delete,
            },
            ..WatchCreate::default()
        };
        let created = stream.create(create);
        let Ok(created) = created else {
            let description = format!("cannot watch from {start}: {created:?}");
            return Err((Checker::Watch, description));
        };
        self.watcher
            .records
            .push(WatchRecord::Created { start_revision: start, revision: created.revision });
        self.next = start;
        self.resumed += u64::from(self.at.is_some());
        (self.at, self.stream) = (Some((host, incarnation)), Some(stream));
        Ok(())
    }

    /// Closes the connection.
    pub(super) fn disconnect(&mut self) {
        self.stream = None;
    }

    pub(super) fn is_connected(&self) -> bool {
        self.stream.is_some()
    }

    /// Receives all pending messages.
    pub(super) fn poll(&mut self, at: Timestamp, bug: Option<ClusterBug>) -> CheckResult {
        let mut context = Context::from_waker(Waker::noop());
        while let Some(stream) = &mut self.stream
            && let Poll::Ready(next) = stream.poll_next(&mut context)
        {
            let batch = match next {
                WatchNext::Batch(batch) => batch,
                WatchNext::Failed => {
                    self.stream = None;
                    break;
                }
            };
            let revision = batch.revision;
            match batch.content {
                WatchContent::Events(events) => {
                    let mut events: Vec<Event> = events.iter().map(event).collect();
                    let newest = events.last().and_then(|event| event.kv.as_ref());
                    self.next = newest.map_or(self.next, |newest| newest.mod_revision + 1);
                    self.events += events.len() as u64;
                    if bug == Some(ClusterBug::DroppedEvent) && self.events > 20 {
                        events.pop();
                    }
                    if bug == Some(ClusterBug::DuplicatedEvent) {
                        events.extend(events.last().cloned());
                    }
                    let fragment = false;
                    self.watcher.records.push(WatchRecord::Events {
                        at,
                        revision,
                        events,
                        fragment,
                    });
                }
                WatchContent::Progress => {
                    self.watcher.records.push(WatchRecord::Progress { at, revision });
                }
                WatchContent::Compacted { compact_revision } => {
                    self.watcher.records.push(WatchRecord::Compacted { compact_revision });
                    self.next = self.next.max(compact_revision);
                    self.stream = None;
                }
            }
        }
        Ok(())
    }

    /// Returns all received events. They help to determine which unanswered requests were applied.
    pub(super) fn seen(&self) -> impl Iterator<Item = SeenEvent> {
        let events = self.watcher.records.iter().flat_map(|record| match record {
            WatchRecord::Events { at, events, .. } => {
                events.iter().map(|event| (*at, event)).collect()
            }
            _ => Vec::new(),
        });
        events.map(|(at, event)| SeenEvent {
            at,
            deleted: event.r#type == EventType::Delete as i32,
            kv: event.kv.clone().unwrap_or_default(),
        })
    }
}

fn event(event: pintle_mvcc::WatchEvent<'_>) -> Event {
    let kind = match event.event.kind {
        EventKind::Put => EventType::Put,
        EventKind::Delete => EventType::Delete,
    };
    Event {
        r#type: kind as i32,
        kv: Some(decoded(&event.event.kv)),
        prev_kv: event.prev_kv.map(decoded),
    }
}
