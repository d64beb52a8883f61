//! Publishes and receives events on several threads at once. No event may be lost or duplicated,
//! and no wake may be missed.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Barrier};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use pintle_env::{Clock, RealClock};
use pintle_mvcc::{
    Event, History, HistoryError, Hub, Revision, WatchBatch, WatchContent, WatchCreate, WatchNext,
    WatchOptions, WatchStream,
};

use crate::memory_store::{MemoryStore, Op, PrevKvMode, watch_range};

const KEYS: usize = 8;
const TRANSACTIONS: usize = 4000;
const POLLERS: usize = 3;
/// A wake that takes longer counts as lost.
const WAKE_TIMEOUT: Duration = Duration::from_secs(60);

struct ThreadWaker(Thread);

impl Wake for ThreadWaker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

fn small_options() -> WatchOptions {
    WatchOptions {
        inbox_responses: 8,
        unsynced_bytes: 1,
        ring_revisions: 32,
        batch_revisions: 20,
        ..WatchOptions::default()
    }
}

/// A deterministic random number generator.
struct XorShift(u64);

impl XorShift {
    fn below(&mut self, sides: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 % sides as u64).unwrap()
    }
}

fn key_name(at: usize) -> String {
    format!("k{at}")
}

/// Publishes transactions; the last one changes all keys. Compaction follows `compaction_distance`
/// revisions behind.
fn publish(store: &MemoryStore, hub: &Hub, end: &AtomicI64, compaction_distance: Option<i64>) {
    let mut random = XorShift(77);
    for count in 0..=TRANSACTIONS {
        let last = count == TRANSACTIONS;
        let ops: Vec<Op> = (0..KEYS)
            .filter(|_| last || random.below(4) == 0)
            .map(|at| Op::Put(key_name(at), count.to_string()))
            .collect();
        if ops.is_empty() {
            continue;
        }
        let prev_kv_mode =
            if random.below(2) == 0 { PrevKvMode::Encoded } else { PrevKvMode::InHistory };
        let (revision, events) = store.apply(&ops, prev_kv_mode);
        if last {
            end.store(revision, Ordering::SeqCst);
        }
        hub.publish(revision, events);
        if let Some(compaction_distance) = compaction_distance
            && revision - compaction_distance > store.compact_revision()
        {
            store.compact(revision - compaction_distance);
        }
    }
}

/// The events received by one watcher.
struct ReceivedEvents {
    request: WatchCreate,
    from: i64,
    revisions: Vec<Revision>,
    cancelled: Option<i64>,
}

struct Poller {
    stream: WatchStream,
    active: Vec<(i64, ReceivedEvents)>,
    done: Vec<ReceivedEvents>,
    random: XorShift,
}

impl Poller {
    fn new(hub: &Hub, number: usize) -> Self {
        let random = XorShift(number as u64 + 5);
        Self { stream: hub.open_stream(), active: Vec::new(), done: Vec::new(), random }
    }

    fn create(&mut self, compacted: i64) {
        let from = self.random.below(KEYS);
        let to = (from + 1 + self.random.below(KEYS)).min(KEYS);
        let revision = self.stream.revision();
        let start_revision = match self.random.below(3) {
            0 => 0,
            1 => (revision - self.random.below(200) as i64).max(compacted).max(1),
            _ => (revision + 1 - self.random.below(20) as i64).max(compacted).max(1),
        };
        self.watch(WatchCreate { start_revision, ..watch_range(&key_name(from), &key_name(to)) });
    }

    fn watch(&mut self, request: WatchCreate) {
        let start_revision = request.start_revision;
        let created = self.stream.create(request.clone()).unwrap();
        let from = if start_revision == 0 { created.revision + 1 } else { start_revision };
        let received = ReceivedEvents { request, from, revisions: Vec::new(), cancelled: None };
        self.active.push((created.watch_id, received));
    }

    fn take(&mut self, batch: &WatchBatch) {
        let place = self.active.iter().position(|(id, _)| *id == batch.watch_id).unwrap();
        let received = &mut self.active[place].1;
        match &batch.content {
            WatchContent::Events(events) => {
                received.revisions.extend(events.iter().map(|one| one.event.revision));
            }
            WatchContent::Compacted { compact_revision } => {
                received.cancelled = Some(*compact_revision);
                self.stream.cancel(batch.watch_id).unwrap();
                self.done.push(self.active.swap_remove(place).1);
            }
            WatchContent::Progress => panic!("progress was not requested"),
        }
    }

    /// Returns true if each watcher has received the last transaction that matches its range.
    fn finished(&self, end: i64) -> bool {
        let last =
            |received: &ReceivedEvents| received.revisions.last().map(|revision| revision.main);
        let all = |received: &ReceivedEvents| received.from > end || last(received) == Some(end);
        end != 0 && self.active.iter().all(|(_, received)| all(received))
    }

    /// Receives events until all are delivered. The first watcher covers all keys, exists before
    /// anything is published and is never cancelled here. Others are created and cancelled at
    /// random.
    fn run(mut self, store: &MemoryStore, end: &AtomicI64, begin: &Barrier) -> Vec<ReceivedEvents> {
        let waker = Waker::from(Arc::new(ThreadWaker(thread::current())));
        let mut cx = Context::from_waker(&waker);
        let clock = RealClock::new();
        let mut polls = 0;
        self.watch(watch_range(&key_name(0), &key_name(KEYS)));
        begin.wait();
        while !self.finished(end.load(Ordering::SeqCst)) {
            polls += 1;
            let more = polls % 16 == 0 && self.active.len() < 6;
            if self.active.is_empty() || (more && end.load(Ordering::SeqCst) == 0) {
                self.create(store.compact_revision());
            }
            if polls % 100 == 0 && self.active.len() > 1 {
                let place = 1 + self.random.below(self.active.len() - 1);
                let (id, received) = self.active.swap_remove(place);
                self.stream.cancel(id).unwrap();
                self.done.push(received);
            }
            match self.stream.poll_next(&mut cx) {
                Poll::Ready(WatchNext::Batch(batch)) => self.take(&batch),
                Poll::Ready(WatchNext::Failed) => panic!("the stream failed"),
                Poll::Pending if self.finished(end.load(Ordering::SeqCst)) => {}
                Poll::Pending => {
                    // `park_timeout` can return early for other reasons, so only reaching the
                    // timeout proves that a wake was lost.
                    let start = clock.now();
                    thread::park_timeout(WAKE_TIMEOUT);
                    assert!(clock.now() - start < WAKE_TIMEOUT, "the stream was not woken");
                }
            }
        }
        self.done.extend(self.active.drain(..).map(|(_, received)| received));
        self.done
    }
}

fn check(history: &[Event], received: &ReceivedEvents, end: i64) {
    let wanted: Vec<Revision> = history
        .iter()
        .filter(|event| event.revision.main >= received.from)
        .filter(|event| event.key >= received.request.key && event.key < received.request.range_end)
        .map(|event| event.revision)
        .collect();
    assert!(received.revisions.len() <= wanted.len());
    assert_eq!(
        received.revisions,
        wanted[..received.revisions.len()],
        "events must be in order, without gaps or duplicates"
    );
    if let Some(next) = wanted.get(received.revisions.len()) {
        assert_ne!(
            Some(next.main),
            received.revisions.last().map(|last| last.main),
            "revisions must be complete"
        );
        assert!(next.main <= end);
    }
}

/// Runs the history reader until all streams are closed.
fn read_history(hub: &Hub) {
    let waker = Waker::from(Arc::new(ThreadWaker(thread::current())));
    while hub.stats().streams > 0 {
        if hub.poll_catch_up(&mut Context::from_waker(&waker)).is_pending() {
            thread::park_timeout(Duration::from_millis(10));
        }
    }
}

/// Runs publisher and pollers. Returns all published events, and those received by each watcher.
fn run(compaction_distance: Option<i64>) -> (Vec<Event>, Vec<ReceivedEvents>) {
    let store = Arc::new(MemoryStore::new());
    let hub = Hub::new(Arc::clone(&store) as Arc<dyn History>, small_options());
    let end = AtomicI64::new(0);
    let begin = Barrier::new(POLLERS + 1);
    let received: Vec<ReceivedEvents> = thread::scope(|scope| {
        let pollers: Vec<_> = (0..POLLERS)
            .map(|at| {
                let poller = Poller::new(&hub, at);
                let (store, end, begin) = (&store, &end, &begin);
                scope.spawn(move || poller.run(store, end, begin))
            })
            .collect();
        let hub = &hub;
        // This watcher falls behind, however the threads are scheduled.
        let mut late = Poller::new(hub, POLLERS);
        late.watch(watch_range(&key_name(0), &key_name(KEYS)));
        scope.spawn(|| read_history(hub));
        begin.wait();
        publish(&store, hub, &end, compaction_distance);
        let late = late.run(&store, &end, &Barrier::new(1));
        pollers.into_iter().flat_map(|poller| poller.join().unwrap()).chain(late).collect()
    });
    let end = end.into_inner();
    store.compact(0);
    let history: Result<Vec<Event>, HistoryError> = store.history(1, usize::MAX);
    let history = history.unwrap();
    for received in &received {
        check(&history, received, end);
    }
    assert_eq!(hub.stats(), pintle_mvcc::WatchStats::default());
    (history, received)
}

#[test]
fn watchers_on_other_threads_receive_every_event() {
    let (history, received) = run(None);
    assert!(received.iter().all(|received| received.cancelled.is_none()));
    let all = received.iter().filter(|received| received.revisions.len() == history.len()).count();
    assert!(all > POLLERS, "only {all} watchers received all events");
}

#[test]
fn watchers_on_other_threads_are_cancelled_when_compaction_passes_them() {
    let (_, received) = run(Some(60));
    assert!(received.iter().any(|received| received.cancelled.is_some()));
    for received in received.iter().filter(|received| received.cancelled.is_some()) {
        let next = received.revisions.last().map_or(received.from, |last| last.main + 1);
        assert!(Some(next) < received.cancelled, "only unsynced watchers can be cancelled");
    }
}
