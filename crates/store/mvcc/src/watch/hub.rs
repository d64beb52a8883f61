//! The entry point of the watch module: publishes events and opens streams.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use pintle_env::Unpoisoned as _;

use super::History;
use super::event_ring::EventRing;
use super::history_reader::HistoryReader;
use super::inbox::InboxLimits;
use super::registry::{Delivery, Registry, WatcherHandle};
use super::stream::WatchStream;
use crate::{Event, EventPrevKv};

/// The publisher reads previous values only for transactions with at most this many events.
const MAX_LOADED_EVENTS: usize = 8;
/// The most parts into which `backlog_bytes` is divided. With more streams, most are idle or have
/// the same events, which are in memory only once.
const MAX_BACKLOG_SHARES: u64 = 128;

/// Limits of the watch hub. Small values make watchers slower, but no events are lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WatchOptions {
    /// The maximum number of responses in the inbox of a stream.
    pub inbox_responses: usize,
    /// The number of events in all inboxes above which each takes only its share of this many
    /// responses.
    pub backlog_events: u64,
    /// The maximum size of the events in the inbox of a stream.
    pub inbox_bytes: usize,
    /// The size of the events in all inboxes together. It is divided among the streams.
    pub backlog_bytes: usize,
    /// The maximum size of the events in the inboxes of all unsynced watchers together. It is
    /// divided among them. A new event may have to wait until this much has been sent.
    pub unsynced_bytes: usize,
    /// The number of recent revisions kept in memory for watchers that are slightly behind.
    pub ring_revisions: usize,
    /// The maximum size of the events of these revisions.
    pub ring_bytes: usize,
    /// The maximum number of revisions in one response while a watcher catches up.
    pub batch_revisions: usize,
    /// The approximate size of the events that are read from history at a time.
    pub batch_bytes: usize,
    /// The maximum size of the cached events that were read from history.
    pub history_cache_bytes: usize,
}

impl Default for WatchOptions {
    fn default() -> Self {
        Self {
            inbox_responses: 1024,
            backlog_events: 256 << 10,
            inbox_bytes: 1 << 20,
            backlog_bytes: 128 << 20,
            unsynced_bytes: 4 << 20,
            ring_revisions: 4096,
            ring_bytes: 8 << 20,
            batch_revisions: 1000,
            batch_bytes: 256 << 10,
            history_cache_bytes: 4 << 20,
        }
    }
}

impl WatchOptions {
    /// Returns the default options, lowered so that waiting events take about this much memory.
    pub fn with_memory(bytes: usize) -> Self {
        let defaults = Self::default();
        Self {
            backlog_bytes: bytes,
            // A queued response takes less than 128 bytes beside its events.
            backlog_events: defaults.backlog_events.min(bytes as u64 / 4 / 128),
            unsynced_bytes: defaults.unsynced_bytes.min(bytes / 4),
            history_cache_bytes: defaults.history_cache_bytes.min(bytes / 4),
            ..defaults
        }
    }
}

/// Numbers for metrics. They are not read atomically.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WatchStats {
    /// The number of open streams.
    pub streams: u64,
    /// The number of watchers, including those cancelled by compaction but not yet by their client.
    pub watchers: u64,
    /// The number of unsynced watchers: those that start in the past or have a slow client.
    pub slow_watchers: u64,
    /// The number of events in inboxes.
    pub pending_events: u64,
}

/// A counter updated by several threads. It can be negative for a moment, if one thread subtracts
/// before another has added.
#[derive(Debug, Default)]
pub(super) struct Gauge(AtomicI64);

impl Gauge {
    pub(super) fn add(&self, by: u64) {
        self.0.fetch_add(by.cast_signed(), Ordering::Relaxed);
    }

    pub(super) fn sub(&self, by: u64) {
        self.0.fetch_sub(by.cast_signed(), Ordering::Relaxed);
    }

    pub(super) fn read(&self) -> u64 {
        u64::try_from(self.0.load(Ordering::Relaxed)).unwrap_or(0)
    }
}

#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) streams: Gauge,
    pub(super) watchers: Gauge,
    pub(super) slow: Gauge,
    pub(super) pending_events: Gauge,
}

/// Messages from streams to the history reader. Catching up streams send many of them, so they have
/// a lock of their own.
#[derive(Default)]
struct ReaderSignals {
    waiting: Vec<WatcherHandle>,
    /// The waker of the history reader while it has nothing to do.
    reader: Option<Waker>,
}

pub(super) struct Shared {
    registry: Mutex<Registry>,
    /// Held while waiting for the lock of the registry, which makes that lock fair. A thread that
    /// has just released it, as the history reader does all the time, has to queue behind the
    /// others.
    registry_turn: Mutex<()>,
    pub(super) counters: Counters,
    pub(super) options: WatchOptions,
    reader_signals: Mutex<ReaderSignals>,
    /// Lock order: `history_reader`, `registry`, `reader_signals`.
    history_reader: Mutex<HistoryReader>,
    /// The number of times the store was replaced.
    restores: AtomicU64,
    /// The number of streams that were woken by the history reader and not polled since. It is
    /// negative for a moment if a stream was polled for another reason before it was woken.
    woken_streams: AtomicI64,
}

/// The maximum number of streams woken by the history reader that are not polled yet. Other work on
/// the threads that serve connections has to wait for these streams.
const MAX_WOKEN_STREAMS: i64 = 32;

/// The store as seen by a stream or the history reader; it may have been replaced since.
pub(super) struct StoreHandle {
    pub(super) history: Arc<dyn History>,
    restores: u64,
}

impl StoreHandle {
    pub(super) fn new(history: Arc<dyn History>) -> Self {
        Self { history, restores: 0 }
    }
}

impl Shared {
    pub(super) fn registry(&self) -> MutexGuard<'_, Registry> {
        let _turn = self.registry_turn.lock().unpoisoned();
        self.registry.lock().unpoisoned()
    }

    pub(super) fn limits(&self) -> InboxLimits {
        let is_backlog_large = self.counters.pending_events.read() > self.options.backlog_events;
        let shares = self.counters.streams.read().clamp(1, MAX_BACKLOG_SHARES) as usize;
        InboxLimits {
            items: if is_backlog_large {
                self.responses_share()
            } else {
                self.options.inbox_responses
            },
            bytes: self.options.inbox_bytes.min(self.options.backlog_bytes / shares),
            unsynced_bytes: self.catch_up_share(),
        }
    }

    /// Returns the part of the backlog that falls to one stream.
    fn responses_share(&self) -> usize {
        let share = self.options.backlog_events / self.counters.streams.read().max(1);
        usize::try_from(share).unwrap_or(usize::MAX).min(self.options.inbox_responses).max(1)
    }

    /// Returns the size of the events that an unsynced watcher may have in its inbox.
    pub(super) fn catch_up_share(&self) -> usize {
        let slow = usize::try_from(self.counters.slow.read()).unwrap_or(usize::MAX);
        (self.options.unsynced_bytes / slow.max(1)).min(self.options.batch_bytes).max(1)
    }

    /// Updates the handle. Returns true if the store was replaced.
    pub(super) fn refresh_store(&self, store: &mut StoreHandle) -> bool {
        if self.restores.load(Ordering::Acquire) == store.restores {
            return false;
        }
        let registry = self.registry();
        store.restores = self.restores.load(Ordering::Acquire);
        store.history = Arc::clone(&registry.history);
        true
    }

    pub(super) fn delivery(&self, is_paced: bool) -> Delivery<'_> {
        let (limits, counters) = (self.limits(), &self.counters);
        Delivery { limits, counters, wakers: Vec::new(), is_paced, has_unsynced: false }
    }

    fn reader_signals(&self) -> MutexGuard<'_, ReaderSignals> {
        self.reader_signals.lock().unpoisoned()
    }

    /// Tells the history reader that a stream has emptied its inbox, for which these watchers
    /// waited.
    pub(super) fn resume(&self, waiting: &mut Vec<WatcherHandle>) {
        let mut reader_signals = self.reader_signals();
        reader_signals.waiting.append(waiting);
        let reader = reader_signals.reader.take();
        drop(reader_signals);
        reader.into_iter().for_each(Waker::wake);
    }

    /// Returns the watchers that can receive events again.
    pub(super) fn take_resumed(&self) -> Vec<WatcherHandle> {
        std::mem::take(&mut self.reader_signals().waiting)
    }

    pub(super) fn wake_reader(&self) {
        let reader = self.reader_signals().reader.take();
        reader.into_iter().for_each(Waker::wake);
    }

    /// Returns true if the history reader may wake another stream.
    pub(super) fn can_wake(&self) -> bool {
        self.woken_streams.load(Ordering::Acquire) < MAX_WOKEN_STREAMS
    }

    pub(super) fn count_woken(&self) {
        self.woken_streams.fetch_add(1, Ordering::AcqRel);
    }

    /// Must be called when a stream is polled whose waker the history reader took.
    pub(super) fn count_polled(&self) {
        if self.woken_streams.fetch_sub(1, Ordering::AcqRel) == MAX_WOKEN_STREAMS / 2 + 1 {
            self.wake_reader();
        }
    }

    /// Stores the waker of the history reader. Returns false if there is work to do.
    fn park_reader(&self, waker: &Waker) -> bool {
        let registry = self.registry();
        let mut reader_signals = self.reader_signals();
        if registry.has_unsynced() || !reader_signals.waiting.is_empty() {
            return false;
        }
        reader_signals.reader = Some(waker.clone());
        true
    }
}

/// Distributes events to watchers. Clones refer to the same hub.
#[derive(Clone)]
pub struct Hub {
    pub(super) shared: Arc<Shared>,
}

impl Hub {
    /// Creates a hub for a store. The last published revision is the current one of `history`.
    pub fn new(history: Arc<dyn History>, options: WatchOptions) -> Self {
        let ring = EventRing::new(options.ring_revisions, options.ring_bytes);
        let history_reader = Mutex::new(HistoryReader::new(&options, Arc::clone(&history)));
        let registry = Mutex::new(Registry::new(history, ring));
        let counters = Counters::default();
        let restores = AtomicU64::new(0);
        let (registry_turn, reader_signals, woken_streams) = Default::default();
        let shared = Shared {
            registry,
            registry_turn,
            counters,
            options,
            reader_signals,
            history_reader,
            restores,
            woken_streams,
        };
        Self { shared: Arc::new(shared) }
    }

    /// Publishes the events of a transaction. This must be called for each changing transaction, in
    /// order, after `history` contains it and before its response is sent. Otherwise a client that
    /// then creates a watcher for future events would receive it.
    ///
    /// # Panics
    ///
    /// If `revision` does not directly follow the last one, because watchers would miss events.
    pub fn publish(&self, revision: i64, events: Arc<[Event]>) {
        self.publish_all([(revision, events)]);
    }

    /// Like [`Hub::publish`] for several transactions. Streams are woken once, at the end.
    pub fn publish_all(&self, transactions: impl IntoIterator<Item = (i64, Arc<[Event]>)>) {
        let mut delivery = self.shared.delivery(false);
        for (revision, mut events) in transactions {
            self.load_prev_kvs(&mut events);
            // With this clone, a long list is not freed while the registry is locked.
            self.shared.registry().publish(revision, Arc::clone(&events), &mut delivery);
        }
        delivery.wakers.into_iter().for_each(Waker::wake);
        if delivery.has_unsynced {
            self.shared.wake_reader();
        }
    }

    /// Adds the previous values that synced watchers need, as far as that is quick. Watchers that
    /// need other ones are left to the history reader.
    fn load_prev_kvs(&self, events: &mut Arc<[Event]>) {
        if events.len() > MAX_LOADED_EVENTS || self.shared.counters.watchers.read() == 0 {
            return;
        }
        let events = Arc::get_mut(events).into_iter().flatten();
        for event in events.filter(|event| event.prev_kv == EventPrevKv::InHistory) {
            let mut registry = self.shared.registry();
            let history = registry.needs_prev_kv(event).then(|| Arc::clone(&registry.history));
            drop(registry);
            let found = history.and_then(|it| it.cached_kv_at(&event.key, event.revision.main - 1));
            event.prev_kv = found.map_or(EventPrevKv::InHistory, EventPrevKv::Encoded);
        }
    }

    /// Must be called when a snapshot has replaced the store. All watchers continue at their
    /// revision, reading from `history`.
    pub fn restored(&self, history: Arc<dyn History>) {
        let mut registry = self.shared.registry();
        registry.restored(history, &self.shared.counters);
        self.shared.restores.fetch_add(1, Ordering::Release);
        drop(registry);
        self.shared.wake_reader();
    }

    /// Reads history for unsynced watchers, a limited amount per call. A background thread must
    /// call it repeatedly. Returns `Pending` while all watchers are synced.
    pub fn poll_catch_up(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut history_reader = self.shared.history_reader.lock().unpoisoned();
        loop {
            if history_reader.step(&self.shared) {
                return Poll::Ready(());
            }
            // Streams polled before the waker was stored could not wake this task.
            if self.shared.park_reader(cx.waker()) && !history_reader.can_wake(&self.shared) {
                return Poll::Pending;
            }
        }
    }

    /// Opens a stream without watchers.
    pub fn open_stream(&self) -> WatchStream {
        WatchStream::new(Arc::clone(&self.shared))
    }

    /// Returns the last published revision.
    pub fn revision(&self) -> i64 {
        self.shared.registry().published
    }

    /// Returns numbers for metrics.
    pub fn stats(&self) -> WatchStats {
        let counters = &self.shared.counters;
        WatchStats {
            streams: counters.streams.read(),
            watchers: counters.watchers.read(),
            slow_watchers: counters.slow.read(),
            pending_events: counters.pending_events.read(),
        }
    }
}
