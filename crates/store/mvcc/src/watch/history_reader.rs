//! The history reader, which serves all unsynced watchers (etcd: `syncWatchers`). A background
//! thread runs it in steps.
//!
//! Each step first looks up in the index what some of the watchers have missed. If their keys have
//! not changed, they become synced without reading any history. For watchers without a quick answer
//! from the index, the step reads one chunk of history and delivers it to every watcher whose next
//! revision is in it.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;
use pintle_proto::interval_tree::to_u32;

use super::batch::{EventList, Selection};
use super::chunk_cache::{ChunkCache, HistoryChunk};
use super::event_ring::memory_size;
use super::hub::{Shared, StoreHandle};
use super::registry::{CatchUpPart, SelectedEvents, UnsyncedWatcher, Watcher};
use super::watch_range::WatchRange;
use super::watcher_index::WatcherIndex;
use super::{History, HistoryError, KeyChanges, WatchFilters, WatchOptions};
use crate::{Event, EventPrevKv};

/// The number of watchers whose changes are looked up in one step.
const LOOKUPS_PER_STEP: usize = 32;
/// The number of watchers that receive events, or are listed, while the registry is locked once.
const WATCHERS_PER_LOCK: usize = 32;
const LISTED_PER_LOCK: usize = 256;
/// Up to this many events are compared with each watcher. For more events a `WatcherIndex` is
/// built.
const MAX_EVENTS_WITHOUT_INDEX: usize = 8;
/// The number of previous values that are read before their size is checked.
const PREV_KVS_PER_READ: usize = 32;
/// A watcher gets copies of its events if it receives less than one in this many events of a chunk.
const MAX_EVENTS_PER_COPY: usize = 4;

pub(super) struct HistoryReader {
    cache: ChunkCache,
    /// The number of revisions to read at a time.
    limit: usize,
    /// True if the next chunk is for the watcher that is furthest behind.
    oldest_first: bool,
    /// The store from which the chunks in `cache` were read.
    store: StoreHandle,
    published: i64,
    /// Wakers of streams with new responses. A few of them are woken at a time.
    wakers: VecDeque<Waker>,
}

/// Watchers that receive the same events of a chunk.
struct Group<'a> {
    watcher: &'a Watcher,
    from: i64,
    positions: Vec<u32>,
    prev_kv: bool,
}

impl HistoryReader {
    pub(super) fn new(options: &WatchOptions, history: Arc<dyn History>) -> Self {
        Self {
            cache: ChunkCache::new(options.history_cache_bytes),
            limit: options.batch_revisions.clamp(1, 64),
            oldest_first: true,
            store: StoreHandle::new(history),
            published: 0,
            wakers: VecDeque::new(),
        }
    }

    /// Does a limited amount of work. Returns false if there was nothing to do.
    pub(super) fn step(&mut self, hub: &Shared) -> bool {
        // This is read first, so the store contains at least everything up to this revision.
        self.published = hub.registry().published;
        if hub.refresh_store(&mut self.store) {
            self.cache.clear();
        }
        let woken = self.wake(hub);
        let did_lookups = self.run_lookups(hub);
        let did_scan = self.run_scan(hub);
        woken || did_lookups || did_scan
    }

    /// Returns true if a stream is waiting to be woken and may be woken now.
    pub(super) fn can_wake(&self, hub: &Shared) -> bool {
        !self.wakers.is_empty() && hub.can_wake()
    }

    fn wake(&mut self, hub: &Shared) -> bool {
        let mut woken = false;
        while hub.can_wake()
            && let Some(waker) = self.wakers.pop_front()
        {
            hub.count_woken();
            waker.wake();
            woken = true;
        }
        woken
    }

    fn run_lookups(&mut self, hub: &Shared) -> bool {
        let resumed = hub.take_resumed();
        let unsynced = {
            let mut registry = hub.registry();
            registry.resume(resumed);
            registry.next_lookups(LOOKUPS_PER_STEP)
        };
        let (mut parts, mut to_scan) = (Vec::new(), Vec::new());
        for unsynced in &unsynced {
            match self.look_up_changes(hub, unsynced) {
                Ok(Some(chunk)) => parts.push(self.select_for(&chunk, unsynced)),
                Ok(None) => to_scan.push(unsynced.handle),
                // `deliver_history` cancels the watcher.
                Err(HistoryError::Compacted) => {
                    parts.push(CatchUpPart {
                        handle: unsynced.handle,
                        next: unsynced.next,
                        events: None,
                    });
                }
                Err(error) => hub.fail(unsynced, &error),
            }
        }
        self.deliver_history(hub, parts);
        let mut registry = hub.registry();
        to_scan.into_iter().for_each(|handle| registry.move_to_scan(handle));
        !unsynced.is_empty()
    }

    /// Returns the events that a watcher has missed, or `None` if it needs a scan.
    fn look_up_changes(
        &self,
        hub: &Shared,
        unsynced: &UnsyncedWatcher,
    ) -> Result<Option<HistoryChunk>, HistoryError> {
        let from = unsynced.next;
        if from > self.published {
            return Ok(Some(HistoryChunk::new(from, from - 1, Vec::new())));
        }
        let range = unsynced.watcher.range.key_range();
        let share = hub.catch_up_share();
        let changes = self.store.history.history_of_range(&range, from, share)?;
        let Some(KeyChanges { mut events, last_revision }) = changes else { return Ok(None) };
        let mut last_revision = last_revision.min(self.published);
        events.truncate(events.partition_point(|event| event.revision.main <= last_revision));
        let (batch_bytes, mut loaded_bytes) = (hub.options.batch_bytes, 0);
        let first_revision = events.first().map(|event| event.revision.main);
        for event in events.iter_mut().take_while(|_| unsynced.watcher.prev_kv) {
            if loaded_bytes > batch_bytes {
                if Some(event.revision.main) == first_revision {
                    return Ok(None);
                }
                last_revision = event.revision.main - 1;
                break;
            }
            load_prev_kv(self.store.history.as_ref(), event)?;
            loaded_bytes += memory_size(std::slice::from_ref(event));
        }
        events.truncate(events.partition_point(|event| event.revision.main <= last_revision));
        // A scan reads a large revision once for all watchers.
        if share < batch_bytes && memory_size(&events) > batch_bytes {
            return Ok(None);
        }
        // Each record would keep its page in memory, with any large values beside it.
        Ok(Some(HistoryChunk::new(from, last_revision, events.iter().map(copy_event).collect())))
    }

    /// Selects the watcher's events from a chunk that was read only for it.
    fn select_for(
        &self,
        chunk: &HistoryChunk,
        UnsyncedWatcher { handle, watcher, .. }: &UnsyncedWatcher,
    ) -> CatchUpPart {
        let wanted = chunk.events.iter().enumerate().filter(|(_, event)| watcher.wants(event));
        let positions: Vec<u32> = wanted.map(|(at, _)| to_u32(at)).collect();
        CatchUpPart {
            handle: *handle,
            next: chunk.last_revision + 1,
            events: select_events(chunk, &positions),
        }
    }

    /// Reads a chunk and delivers it. Steps alternate between the watcher that is furthest behind
    /// and the one that is closest to being synced. The former makes watchers converge, so that
    /// they share chunks; the latter prevents long waits for watchers that miss little.
    fn run_scan(&mut self, hub: &Shared) -> bool {
        let Some((oldest, newest)) = hub.registry().scan_bounds() else { return false };
        let compacted = self.store.history.compact_revision();
        if oldest < compacted {
            let compacted_watchers = list_scanning(hub, oldest, compacted - 1);
            let cancelled = |unsynced: &UnsyncedWatcher| CatchUpPart {
                handle: unsynced.handle,
                next: unsynced.next,
                events: None,
            };
            self.deliver_history(hub, compacted_watchers.iter().map(cancelled).collect());
            return true;
        }
        let from = if self.oldest_first { oldest } else { newest };
        if from > self.published {
            // The revision has arrived during this step. The next one knows it.
            return true;
        }
        self.oldest_first = !self.oldest_first;
        let chunk = self.read(hub, from);
        // After a snapshot, the ring has events whose previous values are not in the old store.
        if hub.refresh_store(&mut self.store) {
            self.cache.clear();
            return true;
        }
        match chunk {
            Ok(chunk) => {
                let unsynced = list_scanning(hub, chunk.first_revision, chunk.last_revision);
                match self.assign_events(chunk.clone(), &unsynced, hub.options.batch_bytes) {
                    Ok(Some(parts)) => {
                        self.adapt_limit(hub, &chunk, &parts);
                        self.deliver_history(hub, parts);
                    }
                    // The next step reads a smaller chunk for the same watcher.
                    Ok(None) => {
                        self.oldest_first = !self.oldest_first;
                        self.limit = (self.limit / 8).max(1);
                        self.cache.clear();
                    }
                    Err(error) => unsynced.iter().for_each(|unsynced| hub.fail(unsynced, &error)),
                }
            }
            // The next step cancels the watchers concerned.
            Err(HistoryError::Compacted) => {}
            Err(error) => {
                list_scanning(hub, from, from)
                    .iter()
                    .for_each(|unsynced| hub.fail(unsynced, &error));
            }
        }
        true
    }

    fn deliver_history(&mut self, hub: &Shared, parts: Vec<CatchUpPart>) {
        self.wakers.extend(hub.deliver_history(parts));
        self.wake(hub);
    }

    /// Returns a chunk that contains the revision `from`.
    fn read(&mut self, hub: &Shared, from: i64) -> Result<HistoryChunk, HistoryError> {
        if let Some(chunk) = self.read_ring(hub, from) {
            return Ok(chunk);
        }
        if let Some(chunk) = self.cache.find(from) {
            return Ok(chunk);
        }
        let mut events = self.store.history.history(from, self.limit)?;
        // Events must not be delivered before they are published.
        events.truncate(events.partition_point(|event| event.revision.main <= self.published));
        let revisions = events.chunk_by(|one, next| one.revision.main == next.revision.main);
        let is_whole = revisions.count() == self.limit;
        let last = events.last().filter(|_| is_whole).map(|event| event.revision.main);
        let chunk = HistoryChunk::new(from, last.unwrap_or(self.published), events);
        self.cache.insert(chunk.clone());
        Ok(chunk)
    }

    fn read_ring(&self, hub: &Shared, from: i64) -> Option<HistoryChunk> {
        let batch_bytes = hub.options.batch_bytes;
        let mut lists: Vec<EventList> = Vec::new();
        {
            let registry = hub.registry();
            if from < registry.ring_first() || from > registry.published {
                return None;
            }
            registry.ring.read(from, self.limit.min(LISTED_PER_LOCK), &mut lists);
        }
        let (mut events, mut bytes, mut last_revision) = (Vec::new(), 0, from - 1);
        for list in lists {
            bytes += memory_size(&list);
            if bytes > batch_bytes && !events.is_empty() {
                break;
            }
            events.extend(list.iter().cloned());
            last_revision += 1;
        }
        Some(HistoryChunk::new(from, last_revision, events))
    }

    /// Sets the number of revisions to read next. It is small if revisions are large, to limit
    /// memory, and if many watchers receive most of the events, so that other watchers do not wait
    /// long until those are sent.
    fn adapt_limit(&mut self, hub: &Shared, chunk: &HistoryChunk, parts: &[CatchUpPart]) {
        let options = &hub.options;
        let revisions =
            usize::try_from(chunk.last_revision + 1 - chunk.first_revision).unwrap_or(1).max(1);
        let fitting = options.batch_bytes.saturating_mul(revisions) / chunk.bytes.max(1);
        let delivered = parts.iter().filter_map(|part| part.events.as_ref());
        let delivered: usize = delivered.map(|selected| selected.bytes).sum();
        let average_bytes = delivered / parts.len().max(1);
        let fair = hub.catch_up_share().saturating_mul(revisions) / average_bytes.max(1);
        let growth = self.limit.saturating_mul(4);
        self.limit = fitting.min(fair).min(growth).clamp(1, options.batch_revisions.max(1));
    }

    /// Determines the events of the chunk for each watcher. Returns `None` if the previous values
    /// of its revisions are too large together.
    fn assign_events(
        &mut self,
        mut chunk: HistoryChunk,
        unsynced: &[UnsyncedWatcher],
        batch_bytes: usize,
    ) -> Result<Option<Vec<CatchUpPart>>, HistoryError> {
        let mut groups: Vec<Group<'_>> = Vec::new();
        let mut known: HashMap<(&WatchRange, WatchFilters, i64), usize> = HashMap::new();
        let mut group_of = Vec::with_capacity(unsynced.len());
        for UnsyncedWatcher { watcher, next, .. } in unsynced {
            let at = *known.entry((&watcher.range, watcher.filters, *next)).or_insert_with(|| {
                groups.push(Group { watcher, from: *next, positions: Vec::new(), prev_kv: false });
                groups.len() - 1
            });
            groups[at].prev_kv |= watcher.prev_kv;
            group_of.push(at);
        }
        match_events(&chunk.events, &mut groups);
        if !self.load_prev_kvs(&mut chunk, &groups, batch_bytes.saturating_mul(4))? {
            return Ok(None);
        }
        let selected: Vec<_> =
            groups.iter().map(|group| select_events(&chunk, &group.positions)).collect();
        let parts = unsynced.iter().zip(group_of);
        let part = |(unsynced, group): (&UnsyncedWatcher, usize)| CatchUpPart {
            handle: unsynced.handle,
            next: chunk.last_revision + 1,
            events: selected[group].clone(),
        };
        Ok(Some(parts.map(part).collect()))
    }

    /// Reads the previous values that watchers in the groups asked for, once for all of them.
    /// Returns false if those of several revisions exceed `max_bytes`.
    fn load_prev_kvs(
        &mut self,
        chunk: &mut HistoryChunk,
        groups: &[Group<'_>],
        max_bytes: usize,
    ) -> Result<bool, HistoryError> {
        let wanted = groups.iter().filter(|group| group.prev_kv).flat_map(|group| &group.positions);
        let missing = |at: &&u32| chunk.events[**at as usize].prev_kv == EventPrevKv::InHistory;
        let mut missing: Vec<u32> = wanted.filter(missing).copied().collect();
        if missing.is_empty() {
            return Ok(true);
        }
        let mut events = chunk.events.to_vec();
        missing.sort_unstable();
        missing.dedup();
        let revision = |event: Option<&Event>| event.map(|event| event.revision.main);
        let (is_divisible, mut bytes) = (revision(events.first()) != revision(events.last()), 0);
        for positions in missing.chunks(PREV_KVS_PER_READ) {
            if is_divisible && bytes > max_bytes {
                return Ok(false);
            }
            let wanted = positions.iter().map(|at| &chunk.events[*at as usize]);
            let wanted = Vec::from_iter(wanted.map(|it| (&it.key[..], it.revision.main - 1)));
            for (at, kv) in positions.iter().zip(self.store.history.kvs_at(&wanted)?) {
                bytes += kv.as_ref().map_or(0, Bytes::len);
                events[*at as usize].prev_kv = kv.map_or(EventPrevKv::None, EventPrevKv::Encoded);
            }
        }
        *chunk = HistoryChunk::new(chunk.first_revision, chunk.last_revision, events);
        self.cache.insert(chunk.clone());
        Ok(true)
    }
}

/// A compacted previous value becomes `None`; responses omit it anyway.
fn load_prev_kv(history: &dyn History, event: &mut Event) -> Result<(), HistoryError> {
    if event.prev_kv == EventPrevKv::InHistory {
        let selected = history.kv_at(&event.key, event.revision.main - 1)?;
        event.prev_kv = selected.map_or(EventPrevKv::None, EventPrevKv::Encoded);
    }
    Ok(())
}

fn select_events(chunk: &HistoryChunk, positions: &[u32]) -> Option<SelectedEvents> {
    if positions.is_empty() {
        return None;
    }
    let count = to_u32(positions.len());
    if positions.len() * MAX_EVENTS_PER_COPY > chunk.events.len() {
        let (list, selection) = (Arc::clone(&chunk.events), Selection::new(positions));
        return Some(SelectedEvents { list, selection, count, bytes: chunk.bytes });
    }
    // A few events must not keep the whole chunk in memory until a slow client has received them.
    let list: EventList =
        positions.iter().map(|at| copy_event(&chunk.events[*at as usize])).collect();
    let bytes = memory_size(&list);
    Some(SelectedEvents { list, selection: Selection::Span(0..count), count, bytes })
}

/// Copies an event, so that it does not share memory with others in the db file.
fn copy_event(event: &Event) -> Event {
    let kv = Bytes::copy_from_slice(&event.kv);
    let prev_kv = match &event.prev_kv {
        EventPrevKv::Encoded(kv) => EventPrevKv::Encoded(Bytes::copy_from_slice(kv)),
        other => other.clone(),
    };
    let key = Bytes::copy_from_slice(&event.key);
    Event { kind: event.kind, revision: event.revision, key, kv, prev_kv }
}

fn match_events(events: &[Event], groups: &mut [Group<'_>]) {
    let index = (events.len() > MAX_EVENTS_WITHOUT_INDEX && groups.len() > 1).then(|| {
        let mut index = WatcherIndex::default();
        for (at, group) in groups.iter().enumerate() {
            index.insert(&group.watcher.range, to_u32(at));
        }
        index
    });
    for (at, event) in events.iter().enumerate() {
        let select = |group: &mut Group<'_>| {
            if event.revision.main >= group.from && group.watcher.filters.accepts(event.kind) {
                group.positions.push(to_u32(at));
            }
        };
        match &index {
            Some(index) => index.visit(&event.key, |at| select(&mut groups[at as usize])),
            None => groups
                .iter_mut()
                .filter(|group| group.watcher.range.contains(&event.key))
                .for_each(select),
        }
    }
}

/// Returns the watchers whose next revision is in the range.
fn list_scanning(hub: &Shared, first: i64, last: i64) -> Vec<UnsyncedWatcher> {
    let mut unsynced = Vec::new();
    while hub.registry().scans_within(first..=last, LISTED_PER_LOCK, &mut unsynced) {}
    unsynced
}

impl Shared {
    /// Delivers events to the watchers, a few per lock of the registry. Returns the wakers of their
    /// streams.
    fn deliver_history(&self, parts: Vec<CatchUpPart>) -> Vec<Waker> {
        let mut parts = parts.into_iter();
        let mut delivery = self.delivery(true);
        loop {
            let some: Vec<CatchUpPart> = parts.by_ref().take(WATCHERS_PER_LOCK).collect();
            if some.is_empty() {
                return delivery.wakers;
            }
            self.registry().deliver_history(some, &mut delivery);
        }
    }

    /// Ends the stream of a watcher whose history cannot be read.
    fn fail(&self, unsynced: &UnsyncedWatcher, error: &HistoryError) {
        self.registry().suspend(unsynced.handle);
        let mut inbox = unsynced.watcher.inbox.lock();
        inbox.fail(error.clone());
        let waker = inbox.take_waker();
        drop(inbox);
        waker.into_iter().for_each(Waker::wake);
    }
}
