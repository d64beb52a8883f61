//! A simple in-memory store, and helpers to test a hub with it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use bytes::Bytes;
use pintle_mvcc::{
    Event, EventKind, EventPrevKv, History, HistoryError, Hub, KeyChanges, KeyRange, Revision,
    WatchBatch, WatchContent, WatchCreate, WatchNext, WatchOptions, WatchStream,
};

/// One change of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Op {
    Put(String, String),
    Delete(String),
}

/// Parses an operation: `a=1` is a put, `-a` a delete.
pub(crate) fn op(text: &str) -> Op {
    match text.split_once('=') {
        Some((key, value)) => Op::Put(key.to_owned(), value.to_owned()),
        None => Op::Delete(text.strip_prefix('-').expect("a delete starts with '-'").to_owned()),
    }
}

/// The place from which the previous value of an event is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PrevKvMode {
    Encoded,
    InHistory,
}

#[derive(Debug)]
struct MemoryHistory {
    revisions: BTreeMap<i64, Vec<Event>>,
    current: i64,
    compacted: i64,
    broken: bool,
    reads: usize,
    /// The maximum number of changes that `history_of_range` returns; 0 disables it.
    index_limit: usize,
    /// Compact to this revision at the start of the next read.
    compact_at_read: Option<i64>,
}

/// A store that keeps all events and implements [`History`].
pub(crate) struct MemoryStore {
    history: Mutex<MemoryHistory>,
    /// A transaction that is applied, and published on this hub, at the start of the next lookup.
    txn_at_lookup: Mutex<Option<(Vec<Op>, Hub)>>,
}

impl MemoryStore {
    pub(crate) fn new() -> Self {
        let history = MemoryHistory {
            revisions: BTreeMap::new(),
            current: 1,
            compacted: 0,
            broken: false,
            reads: 0,
            index_limit: 0,
            compact_at_read: None,
        };
        Self { history: Mutex::new(history), txn_at_lookup: Mutex::default() }
    }

    /// Applies a transaction. Returns its revision and events.
    pub(crate) fn apply(&self, ops: &[Op], prev_kv_mode: PrevKvMode) -> (i64, Arc<[Event]>) {
        let mut history = self.history.lock().unwrap();
        let main = history.current + 1;
        let mut events = Vec::new();
        for (sub, op) in ops.iter().enumerate() {
            let (kind, key, kv) = match op {
                Op::Put(key, value) => (EventKind::Put, key, format!("{key}={value}@{main}")),
                Op::Delete(key) => (EventKind::Delete, key, format!("{key}@{main}")),
            };
            let prev_kv = match history.state(key.as_bytes(), main - 1) {
                None => EventPrevKv::None,
                Some(kv) if prev_kv_mode == PrevKvMode::Encoded => EventPrevKv::Encoded(kv),
                Some(_) => EventPrevKv::InHistory,
            };
            events.push(Event {
                kind,
                revision: Revision::new(main, i64::try_from(sub).unwrap()),
                key: Bytes::from(key.clone()),
                kv: Bytes::from(kv),
                prev_kv,
            });
        }
        history.current = main;
        history.revisions.insert(main, events.clone());
        (main, Arc::from(events))
    }

    pub(crate) fn compact(&self, revision: i64) {
        self.history.lock().unwrap().compacted = revision;
    }

    pub(crate) fn compact_at_next_read(&self, revision: i64) {
        self.history.lock().unwrap().compact_at_read = Some(revision);
    }

    pub(crate) fn publish_at_next_lookup(&self, ops: Vec<Op>, hub: Hub) {
        *self.txn_at_lookup.lock().unwrap() = Some((ops, hub));
    }

    /// Enables `history_of_range` for up to `limit` changes.
    pub(crate) fn enable_index(&self, limit: usize) {
        self.history.lock().unwrap().index_limit = limit;
    }

    pub(crate) fn break_disk(&self) {
        self.history.lock().unwrap().broken = true;
    }

    /// Returns the number of history reads.
    pub(crate) fn reads(&self) -> usize {
        self.history.lock().unwrap().reads
    }

    /// Returns a new store with the same history.
    pub(crate) fn copy(&self) -> Self {
        let history = self.history.lock().unwrap();
        let copy = Self::new();
        {
            let mut new = copy.history.lock().unwrap();
            new.revisions.clone_from(&history.revisions);
            new.current = history.current;
            new.compacted = history.compacted;
            new.index_limit = history.index_limit;
        }
        copy
    }
}

impl MemoryHistory {
    fn state(&self, key: &[u8], at: i64) -> Option<Bytes> {
        let changes = self.revisions.range(..=at).rev().flat_map(|(_, events)| events.iter().rev());
        let last = changes.into_iter().find(|event| event.key.as_ref() == key)?;
        (last.kind == EventKind::Put).then(|| last.kv.clone())
    }
}

/// Returns an event as it is read from the db file: without a previous value in memory.
fn as_read(event: &Event) -> Event {
    let prev_kv = match event.prev_kv {
        EventPrevKv::None => EventPrevKv::None,
        _ => EventPrevKv::InHistory,
    };
    Event { prev_kv, ..event.clone() }
}

impl History for MemoryStore {
    fn current_revision(&self) -> i64 {
        let history = self.history.lock().unwrap();
        history.current
    }

    fn compact_revision(&self) -> i64 {
        self.history.lock().unwrap().compacted
    }

    fn history(&self, from: i64, limit: usize) -> Result<Vec<Event>, HistoryError> {
        let mut history = self.history.lock().unwrap();
        history.reads += 1;
        if history.broken {
            return Err(HistoryError::Unreadable("the disk is gone".to_owned()));
        }
        if from < history.compacted {
            return Err(HistoryError::Compacted);
        }
        if let Some(revision) = history.compact_at_read.take() {
            history.compacted = revision;
            history.revisions = history.revisions.split_off(&revision);
        }
        let revisions = history.revisions.range(from..).take(limit);
        Ok(revisions.flat_map(|(_, events)| events.iter().map(as_read)).collect())
    }

    fn history_of_range(
        &self,
        range: &KeyRange,
        from: i64,
        _: usize,
    ) -> Result<Option<KeyChanges>, HistoryError> {
        if let Some((ops, hub)) = self.txn_at_lookup.lock().unwrap().take() {
            let (revision, events) = self.apply(&ops, PrevKvMode::InHistory);
            hub.publish(revision, events);
        }
        let history = self.history.lock().unwrap();
        if from <= history.compacted || history.index_limit == 0 {
            return if from < history.compacted { Err(HistoryError::Compacted) } else { Ok(None) };
        }
        let events = history.revisions.range(from..).flat_map(|(_, events)| events);
        let mut events: Vec<Event> =
            events.filter(|event| range.contains(&event.key)).map(as_read).collect();
        let mut last_revision = history.current;
        if let Some(event) = events.get(history.index_limit) {
            last_revision = event.revision.main - 1;
            events.retain(|event| event.revision.main <= last_revision);
        }
        Ok((last_revision >= from).then_some(KeyChanges { events, last_revision }))
    }

    fn kv_at(&self, key: &[u8], main: i64) -> Result<Option<Bytes>, HistoryError> {
        let history = self.history.lock().unwrap();
        Ok(if main < history.compacted { None } else { history.state(key, main) })
    }
}

/// A store with a watch hub.
pub(crate) struct TestHub {
    pub(crate) store: Arc<MemoryStore>,
    pub(crate) hub: Hub,
    pub(crate) prev_kv_mode: PrevKvMode,
}

impl TestHub {
    pub(crate) fn new(options: WatchOptions) -> Self {
        let store = Arc::new(MemoryStore::new());
        let hub = Hub::new(Arc::clone(&store) as Arc<dyn History>, options);
        Self { store, hub, prev_kv_mode: PrevKvMode::Encoded }
    }

    /// Applies and publishes one transaction, such as `"a=1 -b"`.
    pub(crate) fn txn(&self, ops: &str) -> i64 {
        let ops: Vec<Op> = ops.split_whitespace().map(op).collect();
        let (revision, events) = self.store.apply(&ops, self.prev_kv_mode);
        self.hub.publish(revision, events);
        revision
    }

    /// Applies `count` transactions with one put each.
    pub(crate) fn puts(&self, key: &str, count: usize) {
        for value in 0..count {
            self.txn(&format!("{key}={value}"));
        }
    }
}

/// A waker that counts its wakes.
#[derive(Debug, Default)]
pub(crate) struct WakeCounter(AtomicUsize);

impl WakeCounter {
    pub(crate) fn count(&self) -> usize {
        self.0.load(Ordering::SeqCst)
    }
}

impl Wake for WakeCounter {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

/// Returns the next response, or `None` if there is none at the moment.
pub(crate) fn next_batch(stream: &mut WatchStream) -> Option<WatchBatch> {
    poll_with_history_reader(stream, Waker::noop())
}

/// The maximum number of steps of the history reader before a response must arrive.
const MAX_READER_STEPS: usize = 10_000;

/// Polls a stream and runs the history reader, until there is a response or nothing is left to do.
pub(crate) fn poll_with_history_reader(
    stream: &mut WatchStream,
    waker: &Waker,
) -> Option<WatchBatch> {
    let hub = stream.hub();
    for _ in 0..MAX_READER_STEPS {
        match stream.poll_next(&mut Context::from_waker(waker)) {
            Poll::Ready(WatchNext::Batch(batch)) => return Some(batch),
            Poll::Ready(WatchNext::Failed) => panic!("the stream failed"),
            Poll::Pending if !step_history_reader(&hub) => return None,
            Poll::Pending => {}
        }
    }
    panic!("the history reader does not finish");
}

/// Runs one step of the history reader. Returns false if it had nothing to do.
pub(crate) fn step_history_reader(hub: &Hub) -> bool {
    hub.poll_catch_up(&mut Context::from_waker(Waker::noop())).is_ready()
}

/// Returns all responses that are available now.
pub(crate) fn take_batches(stream: &mut WatchStream) -> Vec<WatchBatch> {
    std::iter::from_fn(|| next_batch(stream)).collect()
}

/// Returns all responses that are available now, formatted by [`format_batch`].
pub(crate) fn take_lines(stream: &mut WatchStream) -> Vec<String> {
    take_batches(stream).iter().map(format_batch).collect()
}

/// Formats a response as `id @header: content`.
pub(crate) fn format_batch(batch: &WatchBatch) -> String {
    let what = match &batch.content {
        WatchContent::Progress => "progress".to_owned(),
        WatchContent::Compacted { compact_revision } => format!("compacted {compact_revision}"),
        WatchContent::Events(events) => {
            let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).unwrap();
            let events: Vec<String> = events
                .iter()
                .map(|expected| {
                    let sign = if expected.event.kind == EventKind::Put { "" } else { "-" };
                    let before =
                        expected.prev_kv.map_or_else(String::new, |kv| format!("<{}", text(kv)));
                    format!("{sign}{}{before}", text(&expected.event.kv))
                })
                .collect();
            events.join(" ")
        }
    };
    format!("{} @{}: {what}", batch.watch_id, batch.revision)
}

/// Creates a request to watch one key.
pub(crate) fn watch_key(key: &str) -> WatchCreate {
    WatchCreate { key: Bytes::from(key.to_owned()), ..WatchCreate::default() }
}

/// Creates a request to watch `key..end`.
pub(crate) fn watch_range(key: &str, end: &str) -> WatchCreate {
    let [key, range_end] = [key, end].map(|text| Bytes::from(text.to_owned()));
    WatchCreate { key, range_end, ..WatchCreate::default() }
}

pub(crate) fn count_events(batch: &WatchBatch) -> usize {
    match &batch.content {
        WatchContent::Events(events) => events.len(),
        _ => 0,
    }
}
