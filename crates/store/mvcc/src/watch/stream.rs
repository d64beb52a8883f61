//! The watchers of one client stream. One task owns and polls it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll};

use super::batch::{Selection, WatchBatch, WatchContent, WatchEvents};
use super::create::{WatchCancelled, WatchCreate, WatchCreateError, WatchCreated};
use super::hub::{Shared, StoreHandle};
use super::inbox::{Inbox, QueuedContent, QueuedResponse};
use super::progress::ProgressTimer;
use super::registry::{Watcher, WatcherHandle};
use super::watch_range::WatchRange;
use super::{HistoryError, Hub};

/// The state that a stream keeps for one of its watchers.
#[derive(Debug)]
pub(super) struct StreamWatcher {
    pub(super) handle: WatcherHandle,
    pub(super) watcher: Arc<Watcher>,
    pub(super) start_revision: i64,
    fragment: bool,
    /// True if no events were sent since the progress timer last expired; `None` if the watcher did
    /// not ask for progress notifications.
    pub(super) progress_due: Option<bool>,
}

/// The result of polling a [`WatchStream`].
#[derive(Debug)]
pub enum WatchNext {
    /// The next response.
    Batch(WatchBatch),
    /// The stream has ended because history cannot be read, see [`WatchStream::failure`].
    Failed,
}

/// A stream of responses for several watchers. Dropping it removes the watchers.
///
/// All methods must be called by the task that owns the stream. It must poll the stream again after
/// each of them.
pub struct WatchStream {
    pub(super) hub: Arc<Shared>,
    pub(super) inbox: Arc<Inbox>,
    pub(super) watchers: BTreeMap<i64, StreamWatcher>,
    next_id: i64,
    /// Responses taken from the inbox.
    received: VecDeque<QueuedResponse>,
    waiting: Vec<WatcherHandle>,
    store: StoreHandle,
    pub(super) progress_timer: Option<ProgressTimer>,
    /// The number of progress requests that wait for an answer. Further ones share these answers.
    pub(super) progress_requests: u8,
    failure: Option<HistoryError>,
}

impl WatchStream {
    pub(super) fn new(hub: Arc<Shared>) -> Self {
        hub.counters.streams.add(1);
        let mut store = StoreHandle::new(Arc::clone(&hub.registry().history));
        hub.refresh_store(&mut store);
        Self {
            hub,
            inbox: Arc::default(),
            watchers: BTreeMap::new(),
            next_id: 0,
            received: VecDeque::new(),
            waiting: Vec::new(),
            store,
            progress_timer: None,
            progress_requests: 0,
            failure: None,
        }
    }

    /// Returns the hub of the stream.
    pub fn hub(&self) -> Hub {
        Hub { shared: Arc::clone(&self.hub) }
    }

    /// Creates a watcher. The caller must send the `created` response before it polls the stream
    /// again.
    ///
    /// The caller also has to check whether the client may read the range. etcd rejects a negative
    /// start revision even before that.
    pub fn create(&mut self, create: WatchCreate) -> Result<WatchCreated, WatchCreateError> {
        let start = create.start_revision;
        if start < 0 {
            return Err(WatchCreateError::Compacted);
        }
        let range =
            WatchRange::parse(create.key, create.range_end).ok_or(WatchCreateError::EmptyRange)?;
        let watch_id = self.choose_id(create.watch_id)?;
        let mut registry = self.hub.registry();
        let watcher = Arc::new(Watcher {
            watch_id,
            serial: registry.new_serial(),
            range,
            filters: create.filters,
            prev_kv: create.prev_kv,
            inbox: Arc::clone(&self.inbox),
        });
        let revision = registry.published;
        let next = if start == 0 { revision + 1 } else { start };
        let handle = registry.add(Arc::clone(&watcher), next, &self.hub.counters);
        drop(registry);
        if next <= revision {
            self.hub.wake_reader();
        }
        let entry = StreamWatcher {
            handle,
            watcher,
            start_revision: start,
            fragment: create.fragment,
            progress_due: create.progress_notify.then_some(true),
        };
        self.watchers.insert(watch_id, entry);
        self.hub.counters.watchers.add(1);
        Ok(WatchCreated { watch_id, revision })
    }

    fn choose_id(&mut self, wanted: i64) -> Result<i64, WatchCreateError> {
        if wanted != 0 {
            let is_taken = self.watchers.contains_key(&wanted);
            return if is_taken { Err(WatchCreateError::DuplicateId) } else { Ok(wanted) };
        }
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Ok(self.next_id - 1)
    }

    /// Cancels a watcher and drops its queued responses. Returns `None` if there is no such
    /// watcher; the client gets no response then.
    pub fn cancel(&mut self, watch_id: i64) -> Option<WatchCancelled> {
        let entry = self.watchers.remove(&watch_id)?;
        let mut registry = self.hub.registry();
        registry.remove(entry.handle, &self.hub.counters);
        self.hub.counters.watchers.sub(1);
        Some(WatchCancelled { revision: registry.published })
    }

    /// Returns the revision for headers of responses that the caller creates itself.
    pub fn revision(&self) -> i64 {
        self.hub.registry().published
    }

    /// Returns the next response. This never reads history, which the history reader has done
    /// before.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<WatchNext> {
        while self.failure.is_none() {
            while let Some(item) = self.received.pop_front() {
                self.hub.counters.pending_events.sub(u64::from(item.matched));
                if let Some(batch) = self.build_batch(item) {
                    return Poll::Ready(WatchNext::Batch(batch));
                }
            }
            self.answer_progress_requests();
            let mut inbox = self.inbox.lock();
            let is_paced = inbox.take_paced();
            let has_newly_synced = std::mem::take(&mut inbox.has_newly_synced);
            let is_empty = !inbox.take(&mut self.received, &mut self.waiting, cx.waker());
            if is_empty {
                self.failure = inbox.failure().cloned();
            }
            drop(inbox);
            if is_paced {
                self.hub.count_polled();
            }
            if is_empty && !has_newly_synced && self.failure.is_none() {
                return Poll::Pending;
            }
            if !self.waiting.is_empty() {
                // The history reader can read more events while these are sent.
                self.hub.resume(&mut self.waiting);
            }
        }
        Poll::Ready(WatchNext::Failed)
    }

    /// Notes that the stream is not polled until its client reads again. The history reader wakes
    /// only a few streams at a time, and would otherwise wait for this one.
    pub fn pause(&mut self) {
        let mut inbox = self.inbox.lock();
        let (_waker, is_paced) = (inbox.take_waker(), inbox.take_paced());
        drop(inbox);
        if is_paced {
            self.hub.count_polled();
        }
    }

    /// Returns the error that ended the stream.
    pub fn failure(&self) -> Option<&HistoryError> {
        self.failure.as_ref()
    }

    /// Converts a queued response. Returns `None` if its watcher no longer exists.
    fn build_batch(&mut self, item: QueuedResponse) -> Option<WatchBatch> {
        let QueuedResponse { watch_id, serial, revision, content, matched } = item;
        if watch_id == super::progress::STREAM_PROGRESS_ID
            && matches!(content, QueuedContent::Progress)
        {
            let content = WatchContent::Progress;
            let is_complete = !self.has_undelivered(serial, revision);
            self.progress_requests = self.progress_requests.saturating_add(u8::from(!is_complete));
            return is_complete.then_some(WatchBatch {
                watch_id,
                revision,
                fragment: false,
                content,
            });
        }
        self.hub.refresh_store(&mut self.store);
        let entry = self.watchers.get_mut(&watch_id)?;
        if entry.watcher.serial != serial {
            return None;
        }
        let content = match content {
            QueuedContent::Events(events, selection) => {
                entry.progress_due = entry.progress_due.map(|_| false);
                let selection = match selection {
                    Selection::Span(span) if span.len() > matched as usize => {
                        let wanted = span.filter(|at| entry.watcher.wants(&events[*at as usize]));
                        Selection::new(&Vec::from_iter(wanted))
                    }
                    exact => exact,
                };
                let compacted = || self.store.history.compact_revision();
                let prev_kv_after = entry.watcher.prev_kv.then(compacted);
                WatchContent::Events(WatchEvents::new(events, selection, prev_kv_after))
            }
            // The store may have been compacted further in the meantime. The client restarts from
            // the revision reported here.
            QueuedContent::Compacted => {
                WatchContent::Compacted { compact_revision: self.store.history.compact_revision() }
            }
            QueuedContent::Progress => WatchContent::Progress,
        };
        Some(WatchBatch { watch_id, revision, fragment: entry.fragment, content })
    }

    /// Returns true if a watcher newer than `serial` starts at or before `revision`. Its events may
    /// be queued behind a progress notification that was requested before it was created.
    fn has_undelivered(&self, serial: u64, revision: i64) -> bool {
        let mut newer = self.watchers.values().filter(|entry| entry.watcher.serial > serial);
        newer.any(|entry| (1..=revision).contains(&entry.start_revision))
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        while let Some((watch_id, _)) = self.watchers.first_key_value() {
            let watch_id = *watch_id;
            self.cancel(watch_id);
        }
        let received_events: u64 = self.received.iter().map(|item| u64::from(item.matched)).sum();
        let queued_events = self.inbox.lock().matched();
        self.pause();
        self.hub.counters.pending_events.sub(received_events + queued_events);
        self.hub.counters.streams.sub(1);
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;
    use crate::{Backend, KeyRange, Options, Store, WatchOptions};

    #[test]
    fn a_watcher_looks_only_at_its_own_events_of_a_large_deletion() {
        let disk = Arc::new(pintle_env::SimDisk::new(1));
        let backend = Backend::open(disk, "/db".as_ref(), Default::default()).expect("it opens");
        let mut store = Store::open(backend, Options::default()).expect("it is empty");
        let mut txn = store.writer.txn();
        (0..1000).for_each(|number| drop(txn.put(format!("{number:03}").as_bytes(), b"", 0)));
        txn.finish();
        let hub = Hub::new(Arc::new(store.reader.clone()), WatchOptions::default());
        let mut stream = hub.open_stream();
        for (key, range_end) in [("500", ""), ("100", "110")] {
            let (key, range_end) = (key.into(), range_end.into());
            stream.create(WatchCreate { key, range_end, ..Default::default() }).expect("a range");
        }
        let mut txn = store.writer.txn();
        txn.delete_range(&KeyRange::all());
        let deletion = txn.finish();
        hub.publish(deletion.revision, deletion.events);
        stream.inbox.lock().take(&mut stream.received, &mut stream.waiting, Waker::noop());
        let spans = stream.received.iter().map(|item| match &item.content {
            QueuedContent::Events(_, Selection::Span(span)) => span.clone(),
            other => panic!("{other:?}"),
        });
        assert_eq!(Vec::from_iter(spans), [100..110, 500..501]);
    }
}
