//! Compares the received events with those expected by a simple model, during random transactions,
//! creation and cancellation of watchers, slow clients, compactions, restores and small limits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use pintle_mvcc::{
    Event, EventKind, EventPrevKv, History, Hub, WatchBatch, WatchContent, WatchCreate,
    WatchCreateError, WatchEvents, WatchFilters, WatchNext, WatchOptions, WatchStream,
};
use proptest::prelude::*;

use crate::memory_store::{MemoryStore, Op, PrevKvMode, WakeCounter, step_history_reader};
use crate::real_store::RealStore;

const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const SYNCED: i64 = i64::MAX;
/// Recent revisions, and changes found in the index, can arrive in one response of up to this many
/// revisions.
const MAX_RECENT_REVISIONS: usize = 64;

#[derive(Debug, Clone)]
enum Action {
    /// One operation for each bit in `keys`: a delete if the bit is also set in `deletions`, else a
    /// put.
    Txn {
        keys: u8,
        deletions: u8,
        at_hand: bool,
    },
    Open,
    Create {
        stream: usize,
        range: (u8, u8),
        start: i64,
        filters: u8,
        prev_kv: bool,
        id: i64,
    },
    Cancel {
        stream: usize,
        id: i64,
    },
    Poll {
        stream: usize,
        responses: usize,
    },
    /// Runs the history reader.
    CatchUp {
        steps: usize,
    },
    Drain {
        stream: usize,
    },
    Progress {
        stream: usize,
    },
    Tick {
        stream: usize,
    },
    Compact {
        distance: i64,
    },
    Restore {
        missed: usize,
    },
    Drop {
        stream: usize,
    },
}

fn action() -> impl Strategy<Value = Action> {
    let stream = 0..4_usize;
    let txn = (1..64_u8, any::<u8>(), any::<bool>());
    let create = (0..4_usize, (0..6_u8, 0..8_u8), -40..5_i64, 0..12_u8, any::<bool>(), 0..5_i64);
    prop_oneof![
        30 => txn.prop_map(|(keys, deletions, at_hand)| Action::Txn { keys, deletions, at_hand }),
        2 => Just(Action::Open),
        10 => create.prop_map(|(stream, range, start, filters, prev_kv, id)| {
            Action::Create { stream, range, start, filters, prev_kv, id }
        }),
        4 => (stream.clone(), 0..6_i64).prop_map(|(stream, id)| Action::Cancel { stream, id }),
        16 => (stream.clone(), 1..6_usize)
            .prop_map(|(stream, responses)| Action::Poll { stream, responses }),
        12 => (1..6_usize).prop_map(|steps| Action::CatchUp { steps }),
        5 => stream.clone().prop_map(|stream| Action::Drain { stream }),
        4 => stream.clone().prop_map(|stream| Action::Progress { stream }),
        3 => stream.clone().prop_map(|stream| Action::Tick { stream }),
        3 => (0..12_i64).prop_map(|distance| Action::Compact { distance }),
        1 => (0..6_usize).prop_map(|missed| Action::Restore { missed }),
        1 => stream.prop_map(|stream| Action::Drop { stream }),
    ]
}

fn options() -> impl Strategy<Value = WatchOptions> {
    let few = || 1..5_usize;
    let bytes = || prop_oneof![Just(1_usize), Just(400), Just(1 << 20)];
    let numbers = (few(), 1..8_usize, few(), prop_oneof![0..8_u64, Just(1000)]);
    let sizes = (bytes(), bytes(), bytes(), bytes());
    (numbers, sizes).prop_map(|(numbers, sizes)| WatchOptions {
        inbox_responses: numbers.0,
        backlog_events: numbers.3,
        inbox_bytes: sizes.0,
        backlog_bytes: sizes.0.saturating_mul(2),
        unsynced_bytes: sizes.2,
        ring_revisions: numbers.1,
        ring_bytes: sizes.1,
        batch_revisions: numbers.2,
        batch_bytes: sizes.2,
        history_cache_bytes: sizes.3,
    })
}

/// The events that the model expects for a watcher.
#[derive(Debug)]
struct ExpectedWatcher {
    request: WatchCreate,
    /// All matching events before this revision are delivered.
    next: i64,
    /// A lower bound of the revision that the watcher reads next from history. [`SYNCED`] if it is
    /// synced, so that compaction does not affect it.
    read_from: i64,
    must_be_cancelled: bool,
    cancelled: bool,
    received_since_tick: bool,
    /// The number of progress notifications that may still arrive.
    idle_ticks: usize,
}

impl ExpectedWatcher {
    fn wants(&self, event: &Event) -> bool {
        let (key, end) = (&self.request.key, &self.request.range_end);
        let inside = match end.as_ref() {
            [] => event.key == *key,
            [0] => event.key >= *key,
            end => event.key >= *key && event.key.as_ref() < end,
        };
        let kept = match event.kind {
            EventKind::Put => !self.request.filters.no_put,
            EventKind::Delete => !self.request.filters.no_delete,
        };
        inside && kept && event.revision.main >= self.request.start_revision
    }
}

struct Client {
    stream: WatchStream,
    watchers: BTreeMap<i64, ExpectedWatcher>,
    next_id: i64,
    now: Duration,
    wakes: Arc<WakeCounter>,
    /// The number of wakes when the stream had no more responses; `None` if it may have some.
    wakes_when_idle: Option<usize>,
    progress_requested: bool,
}

/// A store with a watch hub.
pub(crate) trait WatchedStore {
    /// Applies a transaction. Returns its revision and events; without events it changed nothing.
    fn apply(&mut self, ops: &[Op], prev_kv_mode: PrevKvMode) -> (i64, Arc<[Event]>);
    fn compact(&mut self, revision: i64);
    fn compact_revision(&self) -> i64;
    fn history(&self) -> Arc<dyn History>;
    /// Replaces the store by another one with the same history.
    fn replace(&mut self) {}
}

impl WatchedStore for Arc<MemoryStore> {
    fn apply(&mut self, ops: &[Op], prev_kv_mode: PrevKvMode) -> (i64, Arc<[Event]>) {
        MemoryStore::apply(self, ops, prev_kv_mode)
    }

    fn compact(&mut self, revision: i64) {
        MemoryStore::compact(self, revision);
    }

    fn compact_revision(&self) -> i64 {
        History::compact_revision(self.as_ref())
    }

    fn history(&self) -> Arc<dyn History> {
        Arc::clone(self) as Arc<dyn History>
    }

    fn replace(&mut self) {
        *self = Arc::new(self.copy());
    }
}

struct Simulation<M> {
    options: WatchOptions,
    store: M,
    hub: Hub,
    history: Vec<Event>,
    published: i64,
    clients: Vec<Client>,
}

impl<M: WatchedStore> Simulation<M> {
    fn new(options: WatchOptions, store: M) -> Self {
        let hub = Hub::new(store.history(), options);
        Self { options, store, hub, history: Vec::new(), published: 1, clients: Vec::new() }
    }

    fn step(&mut self, action: &Action) {
        match *action {
            Action::Txn { keys, deletions, at_hand } => {
                let prev_kv_mode =
                    if at_hand { PrevKvMode::Encoded } else { PrevKvMode::InHistory };
                self.txn(keys, deletions, prev_kv_mode, true);
            }
            Action::Open if self.clients.len() < 4 => self.open(),
            Action::Open => {}
            Action::Compact { distance } => {
                let revision = self.published - distance;
                if revision > 0 && revision > self.store.compact_revision() {
                    self.store.compact(revision);
                }
            }
            Action::Restore { missed } => self.restore(missed),
            Action::CatchUp { steps } => {
                for _ in 0..steps {
                    step_history_reader(&self.hub);
                }
            }
            Action::Create { stream, .. }
            | Action::Cancel { stream, .. }
            | Action::Poll { stream, .. }
            | Action::Drain { stream }
            | Action::Progress { stream }
            | Action::Tick { stream }
            | Action::Drop { stream } => {
                if stream < self.clients.len() {
                    self.step_client(stream, action);
                }
            }
        }
    }

    fn step_client(&mut self, at: usize, action: &Action) {
        match *action {
            Action::Create { range: (from, to), start, filters, prev_kv, id, .. } => {
                let range_end = match to {
                    6 => Bytes::new(),
                    7 => Bytes::from_static(&[0]),
                    to => Bytes::from_static(KEYS[usize::from(to)].as_bytes()),
                };
                let start = if start < -20 { 0 } else { (self.published + start).max(1) };
                self.create(
                    at,
                    WatchCreate {
                        key: Bytes::from_static(KEYS[usize::from(from)].as_bytes()),
                        range_end,
                        start_revision: start,
                        filters: WatchFilters { no_put: filters == 1, no_delete: filters == 2 },
                        prev_kv,
                        progress_notify: filters % 2 == 0,
                        watch_id: id,
                        fragment: false,
                    },
                );
            }
            Action::Cancel { id, .. } => {
                let client = &mut self.clients[at];
                let known = client.watchers.remove(&id).is_some();
                assert_eq!(client.stream.cancel(id).is_some(), known);
            }
            Action::Poll { responses, .. } => {
                for _ in 0..responses {
                    self.poll(at);
                }
            }
            Action::Drain { .. } => self.drain(at),
            Action::Progress { .. } => {
                self.clients[at].stream.request_progress();
                self.clients[at].progress_requested = true;
            }
            Action::Tick { .. } => self.tick(at),
            Action::Drop { .. } => drop(self.clients.swap_remove(at)),
            _ => unreachable!("the action does not refer to a stream"),
        }
    }

    fn txn(&mut self, keys: u8, deletions: u8, prev_kv_mode: PrevKvMode, publish: bool) {
        let ops: Vec<Op> = (0..6)
            .filter(|bit| keys & (1 << bit) != 0)
            .map(|bit| {
                let key = KEYS[bit].to_owned();
                if deletions & (1 << bit) == 0 {
                    Op::Put(key, self.published.to_string())
                } else {
                    Op::Delete(key)
                }
            })
            .collect();
        let (revision, events) = self.store.apply(&ops, prev_kv_mode);
        if events.is_empty() {
            return;
        }
        self.history.extend(events.iter().cloned());
        if !publish {
            return;
        }
        self.published = revision;
        self.hub.publish(revision, Arc::clone(&events));
        for client in &mut self.clients {
            let matches = |expected: &ExpectedWatcher| {
                !expected.cancelled && events.iter().any(|event| expected.wants(event))
            };
            if client.watchers.values().any(matches)
                && let Some(count) = client.wakes_when_idle.take()
            {
                // Previous values that are not in memory are read first.
                while client.wakes.count() == count && step_history_reader(&self.hub) {}
                assert!(
                    client.wakes.count() > count,
                    "events were published but the stream was not woken"
                );
            }
            // The inbox may have been too full for this event.
            for expected in client.watchers.values_mut() {
                if expected.read_from == SYNCED && matches(expected) {
                    expected.read_from = revision;
                }
            }
        }
    }

    fn restore(&mut self, missed: usize) {
        let first_unseen = self.published + 1;
        self.store.replace();
        for _ in 0..missed {
            self.txn(0b101, 0b100, PrevKvMode::InHistory, false);
        }
        let history = self.store.history();
        self.published = history.current_revision();
        self.hub.restored(history);
        for client in &mut self.clients {
            client.wakes_when_idle = None;
            for expected in
                client.watchers.values_mut().filter(|expected| expected.read_from == SYNCED)
            {
                expected.read_from = first_unseen.max(expected.request.start_revision);
            }
        }
    }

    fn open(&mut self) {
        let mut stream = self.hub.open_stream();
        stream.start_progress(Duration::ZERO, Duration::from_secs(1));
        self.clients.push(Client {
            stream,
            watchers: BTreeMap::new(),
            next_id: 0,
            now: Duration::ZERO,
            wakes: Arc::default(),
            wakes_when_idle: None,
            progress_requested: false,
        });
    }

    fn create(&mut self, at: usize, request: WatchCreate) {
        let client = &mut self.clients[at];
        let end = request.range_end.as_ref();
        let result = client.stream.create(request.clone());
        if !end.is_empty() && end != [0] && request.key.as_ref() >= end {
            assert_eq!(result, Err(WatchCreateError::EmptyRange));
            return;
        }
        if request.watch_id != 0 && client.watchers.contains_key(&request.watch_id) {
            assert_eq!(result, Err(WatchCreateError::DuplicateId));
            return;
        }
        let created = result.expect("the watcher can be created");
        assert_eq!(created.revision, self.published);
        if request.watch_id != 0 {
            assert_eq!(created.watch_id, request.watch_id);
        } else {
            while client.watchers.contains_key(&client.next_id) {
                client.next_id += 1;
            }
            assert_eq!(created.watch_id, client.next_id);
            client.next_id += 1;
        }
        let start = request.start_revision;
        let live = start == 0 || start > self.published;
        let expected = ExpectedWatcher {
            next: if start == 0 { self.published + 1 } else { start },
            read_from: if live { SYNCED } else { start },
            must_be_cancelled: !live && start < self.store.compact_revision(),
            cancelled: false,
            received_since_tick: false,
            idle_ticks: 0,
            request,
        };
        client.watchers.insert(created.watch_id, expected);
    }

    fn tick(&mut self, at: usize) {
        let client = &mut self.clients[at];
        client.now += Duration::from_secs(1);
        let due = client.stream.tick_progress(client.now);
        assert_eq!(due, Some(client.now + Duration::from_secs(1)));
        for expected in client.watchers.values_mut() {
            expected.idle_ticks += usize::from(!expected.received_since_tick);
            expected.received_since_tick = false;
        }
    }

    /// Polls once. Returns false if there was no response.
    fn poll(&mut self, at: usize) -> bool {
        let client = &mut self.clients[at];
        client.wakes_when_idle = None;
        let waker = Waker::from(Arc::clone(&client.wakes));
        match client.stream.poll_next(&mut Context::from_waker(&waker)) {
            Poll::Ready(WatchNext::Batch(batch)) => self.check(at, &batch),
            Poll::Ready(WatchNext::Failed) => panic!("the stream failed"),
            Poll::Pending => return false,
        }
        true
    }

    /// Polls until there are no more responses and the history reader has nothing to do.
    fn settle(&mut self, at: usize) {
        loop {
            let count = self.clients[at].wakes.count();
            if !self.poll(at) && !step_history_reader(&self.hub) {
                self.clients[at].wakes_when_idle = Some(count);
                return self.check_settled(at);
            }
        }
    }

    fn drain(&mut self, at: usize) {
        self.settle(at);
        let client = &mut self.clients[at];
        let ready = client.watchers.values().all(|expected| {
            !expected.cancelled && expected.request.start_revision <= self.published
        });
        client.stream.request_progress();
        client.progress_requested = true;
        let answered = self.poll(at);
        assert_eq!(
            answered,
            ready && !self.clients[at].watchers.is_empty(),
            "progress is sent only if all watchers are synced"
        );
        self.settle(at);
    }

    /// Checks that a stream without further responses has delivered all events.
    fn check_settled(&mut self, at: usize) {
        let client = &mut self.clients[at];
        for (id, expected) in &mut client.watchers {
            assert!(
                expected.cancelled || !expected.must_be_cancelled,
                "watcher {id} should be cancelled"
            );
            if expected.cancelled {
                continue;
            }
            let missing = first_undelivered(&self.history, expected, self.published);
            assert_eq!(missing, None, "watcher {id} missed revision {missing:?}: {expected:?}");
            expected.next = expected.next.max(self.published + 1);
            expected.read_from = SYNCED;
        }
    }

    fn check(&mut self, at: usize, batch: &WatchBatch) {
        let client = &mut self.clients[at];
        if batch.watch_id == -1 {
            assert!(matches!(batch.content, WatchContent::Progress));
            assert!(client.progress_requested, "progress was not requested");
            for expected in client.watchers.values().filter(|expected| !expected.cancelled) {
                assert_eq!(first_undelivered(&self.history, expected, batch.revision), None);
            }
            return;
        }
        let expected = client.watchers.get_mut(&batch.watch_id).expect("the watcher exists");
        assert!(!expected.cancelled, "a cancelled watcher receives nothing");
        match &batch.content {
            WatchContent::Progress => {
                assert!(expected.request.progress_notify);
                assert_eq!(first_undelivered(&self.history, expected, batch.revision), None);
                assert!(batch.revision >= expected.request.start_revision);
                assert!(expected.idle_ticks > 0, "no progress is sent after an event");
                expected.idle_ticks -= 1;
            }
            WatchContent::Compacted { compact_revision } => {
                assert_eq!(batch.revision, 0);
                assert_eq!(*compact_revision, self.store.compact_revision());
                assert!(expected.read_from < *compact_revision, "{expected:?}");
                expected.cancelled = true;
            }
            WatchContent::Events(events) => {
                assert!(!expected.must_be_cancelled);
                assert!((2..=self.published).contains(&batch.revision));
                let compacted = self.store.compact_revision();
                check_events(&self.history, expected, batch.revision, events, compacted);
                let mut mains: Vec<_> = events.iter().map(|one| one.event.revision.main).collect();
                mains.dedup();
                assert!(mains.len() <= self.options.batch_revisions.max(MAX_RECENT_REVISIONS));
            }
        }
    }
}

/// Returns the first revision up to `end` that the watcher should have received but has not.
fn first_undelivered(history: &[Event], expected: &ExpectedWatcher, end: i64) -> Option<i64> {
    let revision = |event: &Event| event.revision.main;
    history
        .iter()
        .find(|event| (expected.next..=end).contains(&revision(event)) && expected.wants(event))
        .map(revision)
}

/// Checks that the events are exactly the next ones that the watcher expects, in complete
/// revisions.
fn check_events(
    history: &[Event],
    expected: &mut ExpectedWatcher,
    header: i64,
    events: &WatchEvents,
    compacted: i64,
) {
    let last = events.iter().map(|one| one.event.revision.main).max().expect("a batch has events");
    assert!(header >= last);
    let wanted = history
        .iter()
        .filter(|event| (expected.next..=last).contains(&event.revision.main))
        .filter(|event| expected.wants(event));
    assert_eq!(events.len(), wanted.clone().count());
    for (one, event) in events.iter().zip(wanted) {
        assert_eq!(
            (one.event.revision, one.event.kind, &one.event.key, &one.event.kv),
            (event.revision, event.kind, &event.key, &event.kv)
        );
        let before = history
            .iter()
            .rfind(|old| old.key == event.key && old.revision.main < event.revision.main);
        let lived = before.filter(|old| old.kind == EventKind::Put).map(|old| &old.kv);
        assert_eq!(event.prev_kv == EventPrevKv::None, lived.is_none());
        let told = expected.request.prev_kv && event.revision.main > compacted;
        assert_eq!(one.prev_kv, lived.filter(|_| told));
    }
    expected.next = last + 1;
    expected.read_from = expected.read_from.max(expected.next);
    expected.received_since_tick = true;
}

fn run(options: WatchOptions, store: impl WatchedStore, actions: &[Action]) {
    let mut simulation = Simulation::new(options, store);
    simulation.open();
    for action in actions {
        simulation.step(action);
    }
    for at in 0..simulation.clients.len() {
        simulation.drain(at);
    }
    let stats = simulation.hub.stats();
    let watchers: usize = simulation.clients.iter().map(|client| client.watchers.len()).sum();
    assert_eq!((stats.streams, stats.watchers), (simulation.clients.len() as u64, watchers as u64));
    assert_eq!((stats.slow_watchers, stats.pending_events), (0, 0));
    simulation.clients.clear();
    assert_eq!(simulation.hub.stats(), pintle_mvcc::WatchStats::default());
}

fn cases(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(cases(400))]

    #[test]
    fn watchers_receive_matching_events_once_and_in_order(
        options in options(),
        index_limit in 0..4_usize,
        actions in prop::collection::vec(action(), 1..250),
    ) {
        let store = MemoryStore::new();
        store.enable_index(index_limit);
        run(options, Arc::new(store), &actions);
    }
}

proptest! {
    #![proptest_config(cases(60))]

    #[test]
    fn watchers_of_a_real_store_receive_matching_events_once_and_in_order(
        options in options(),
        value_budget_bytes in prop_oneof![Just(0_usize), Just(200), Just(1 << 20)],
        actions in prop::collection::vec(action(), 1..250),
    ) {
        run(options, RealStore::new(value_budget_bytes), &actions);
    }
}
