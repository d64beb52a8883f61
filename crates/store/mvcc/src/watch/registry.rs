//! All watchers and their groups. One lock protects them. The publisher takes it for each
//! transaction, so others may hold it only for a few dozen short operations.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;
use pintle_proto::interval_tree::to_u32;

use super::batch::{EventList, Selection};
use super::event_ring::{EventRing, memory_size};
use super::hub::Counters;
use super::inbox::{Inbox, InboxLimits, InboxState, PushResult, QueuedContent, QueuedResponse};
use super::watch_range::WatchRange;
use super::watcher_index::WatcherIndex;
use super::{History, WatchFilters};
use crate::{Event, EventPrevKv};

/// If a watcher misses at most this many revisions and events, it receives them while the registry
/// is locked, and then becomes synced.
const MAX_RECENT_REVISIONS: usize = 64;
const MAX_RECENT_EVENTS: usize = 128;

/// A watcher, as created by its stream.
#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) watch_id: i64,
    /// A unique number, which is never reused.
    pub(super) serial: u64,
    pub(super) range: WatchRange,
    pub(super) filters: WatchFilters,
    pub(super) prev_kv: bool,
    pub(super) inbox: Arc<Inbox>,
}

impl Watcher {
    pub(super) fn wants(&self, event: &Event) -> bool {
        self.range.contains(&event.key) && self.filters.accepts(event.kind)
    }

    /// Returns true if the watcher needs the previous value of an event, which still has to be
    /// read.
    fn needs_prev_kv(&self, event: &Event) -> bool {
        self.prev_kv && event.prev_kv == EventPrevKv::InHistory
    }
}

/// Refers to a watcher, which may have been removed since.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct WatcherHandle {
    slot: u32,
    serial: u64,
}

/// The group of a watcher, which determines how it gets its next events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Group {
    /// The publisher delivers every event. `at` is the position among the watchers of the same
    /// range.
    Synced { at: u32 },
    /// The history reader looks up the missed changes in the index.
    IndexLookup,
    /// The history reader reads past revisions, once for all watchers in this group.
    HistoryScan,
    /// The watcher waits until its stream has emptied the inbox. Then it moves to `HistoryScan` if
    /// `resumes_scan` is true, else to `IndexLookup`.
    InboxFull { resumes_scan: bool },
}

#[derive(Debug)]
struct RegisteredWatcher {
    watcher: Arc<Watcher>,
    group: Group,
    /// The watcher receives no older revisions. For an unsynced one all earlier events are
    /// delivered.
    next: i64,
    /// The last matching revision, and its position in `matches`.
    matched_revision: i64,
    matched_at: u32,
}

#[derive(Debug, Clone, Copy)]
struct Match {
    slot: u32,
    events: u32,
    /// The positions of the first and of the last matching event. A deletion lists its keys in
    /// their order, so there are usually no others between them.
    first: u32,
    last: u32,
    needs_prev_kv: bool,
}

/// An unsynced watcher, as passed to the history reader.
#[derive(Debug, Clone)]
pub(super) struct UnsyncedWatcher {
    pub(super) handle: WatcherHandle,
    pub(super) watcher: Arc<Watcher>,
    pub(super) next: i64,
}

/// Events read from history for one watcher.
#[derive(Debug)]
pub(super) struct CatchUpPart {
    pub(super) handle: WatcherHandle,
    /// The revision at which the watcher continues.
    pub(super) next: i64,
    pub(super) events: Option<SelectedEvents>,
}

/// Events selected from a shared list.
#[derive(Debug, Clone)]
pub(super) struct SelectedEvents {
    pub(super) list: EventList,
    pub(super) selection: Selection,
    pub(super) count: u32,
    /// The size of the whole list.
    pub(super) bytes: usize,
}

/// Inputs and results of adding responses to inboxes.
pub(super) struct Delivery<'a> {
    pub(super) limits: InboxLimits,
    pub(super) counters: &'a Counters,
    /// Wakers to call after the registry is unlocked.
    pub(super) wakers: Vec<Waker>,
    /// True for the history reader, which wakes only a few streams at a time.
    pub(super) is_paced: bool,
    /// Set if the history reader has work to do.
    pub(super) has_unsynced: bool,
}

impl Delivery<'_> {
    fn collect_waker(&mut self, inbox: &mut InboxState) {
        let waker = if self.is_paced { inbox.take_paced_waker() } else { inbox.take_waker() };
        self.wakers.extend(waker);
    }

    fn push(&mut self, watcher: &Watcher, revision: i64, selected: SelectedEvents) -> PushResult {
        let SelectedEvents { list, selection, count, bytes } = selected;
        let item = QueuedResponse {
            watch_id: watcher.watch_id,
            serial: watcher.serial,
            revision,
            matched: count,
            content: QueuedContent::Events(list, selection),
        };
        let mut inbox = watcher.inbox.lock();
        let pushed = inbox.push(item, bytes, self.limits);
        self.collect_waker(&mut inbox);
        drop(inbox);
        if pushed != PushResult::Refused {
            self.counters.pending_events.add(u64::from(count));
        }
        pushed
    }
}

pub(super) struct Registry {
    pub(super) published: i64,
    pub(super) history: Arc<dyn History>,
    pub(super) ring: EventRing,
    index: WatcherIndex,
    watchers: Vec<Option<RegisteredWatcher>>,
    free: Vec<u32>,
    matches: Vec<Match>,
    last_serial: u64,
    /// The watchers in [`Group::IndexLookup`], first come, first served.
    lookups: VecDeque<WatcherHandle>,
    /// The watchers in [`Group::HistoryScan`], ordered by their next revision.
    scans: BTreeSet<(i64, u32)>,
}

impl Registry {
    pub(super) fn new(history: Arc<dyn History>, ring: EventRing) -> Self {
        Self {
            published: history.current_revision(),
            history,
            ring,
            index: WatcherIndex::default(),
            watchers: Vec::new(),
            free: Vec::new(),
            matches: Vec::new(),
            last_serial: 0,
            lookups: VecDeque::new(),
            scans: BTreeSet::new(),
        }
    }

    pub(super) fn new_serial(&mut self) -> u64 {
        self.last_serial += 1;
        self.last_serial
    }

    pub(super) fn last_serial(&self) -> u64 {
        self.last_serial
    }

    /// Returns the oldest revision from which the ring has all published events.
    pub(super) fn ring_first(&self) -> i64 {
        self.ring.first().unwrap_or(self.published + 1)
    }

    /// Adds a watcher that needs the events from `next` on.
    pub(super) fn add(
        &mut self,
        watcher: Arc<Watcher>,
        next: i64,
        counters: &Counters,
    ) -> WatcherHandle {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.watchers.push(None);
            to_u32(self.watchers.len() - 1)
        });
        let handle = WatcherHandle { slot, serial: watcher.serial };
        let group = if next > self.published {
            Group::Synced { at: self.index.insert(&watcher.range, slot) }
        } else {
            self.lookups.push_back(handle);
            counters.slow.add(1);
            Group::IndexLookup
        };
        let entry = RegisteredWatcher { watcher, group, next, matched_revision: 0, matched_at: 0 };
        self.watchers[slot as usize] = Some(entry);
        handle
    }

    fn entry(&mut self, handle: WatcherHandle) -> Option<&mut RegisteredWatcher> {
        let entry = self.watchers.get_mut(handle.slot as usize)?.as_mut()?;
        (entry.watcher.serial == handle.serial).then_some(entry)
    }

    pub(super) fn is_synced(&self, handle: WatcherHandle) -> bool {
        self.watchers.get(handle.slot as usize).and_then(Option::as_ref).is_some_and(|entry| {
            entry.watcher.serial == handle.serial && matches!(entry.group, Group::Synced { .. })
        })
    }

    /// Returns the first keys of the watchers in `count` slots; `None` beyond the last slot.
    pub(super) fn first_keys(&self, start: usize, count: usize) -> Option<Vec<Bytes>> {
        let entries = self.watchers.get(start..)?.iter().take(count).flatten();
        Some(entries.map(|entry| entry.watcher.range.first_key().clone()).collect())
    }

    /// Removes a watcher, if it still exists.
    pub(super) fn remove(&mut self, handle: WatcherHandle, counters: &Counters) {
        if self.entry(handle).is_none() {
            return;
        }
        if !self.is_synced(handle) {
            counters.slow.sub(1);
        }
        self.leave_group(handle.slot);
        self.watchers[handle.slot as usize] = None;
        self.free.push(handle.slot);
    }

    /// Removes a watcher from the data of its group. Entries in `lookups` and in inboxes remain;
    /// they are ignored later because the group has changed.
    fn leave_group(&mut self, slot: u32) {
        let Some(entry) = &self.watchers[slot as usize] else { return };
        match entry.group {
            Group::Synced { at } => {
                let moved = self.index.remove(&entry.watcher.range, at);
                if let Some(moved) = moved
                    && let Some(moved) = &mut self.watchers[moved as usize]
                {
                    moved.group = Group::Synced { at };
                }
            }
            Group::HistoryScan => {
                self.scans.remove(&(entry.next, slot));
            }
            Group::IndexLookup | Group::InboxFull { .. } => {}
        }
    }

    fn move_to_group(&mut self, handle: WatcherHandle, group: Group, next: i64) {
        self.leave_group(handle.slot);
        let Some(entry) = self.entry(handle) else { return };
        (entry.group, entry.next) = (group, next);
        match group {
            Group::IndexLookup => self.lookups.push_back(handle),
            Group::HistoryScan => {
                self.scans.insert((next, handle.slot));
            }
            Group::Synced { .. } | Group::InboxFull { .. } => {}
        }
    }

    /// Publishes the events of `revision` to the synced watchers.
    pub(super) fn publish(
        &mut self,
        revision: i64,
        events: EventList,
        delivery: &mut Delivery<'_>,
    ) {
        assert_eq!(revision, self.published + 1, "revisions must be published without gaps");
        self.published = revision;
        let bytes = memory_size(&events);
        self.find_matches(revision, &events);
        if !self.matches.is_empty() {
            self.deliver(revision, &events, bytes, delivery);
        }
        self.ring.push(revision, events, bytes);
    }

    /// Returns whether a synced watcher needs the previous value of an event that lacks it.
    pub(super) fn needs_prev_kv(&mut self, event: &Event) -> bool {
        let mut is_needed = false;
        self.index.visit(&event.key, |slot| {
            let entry = self.watchers[slot as usize].as_ref();
            is_needed |= entry.is_some_and(|entry| entry.watcher.needs_prev_kv(event));
        });
        is_needed
    }

    fn find_matches(&mut self, revision: i64, events: &[Event]) {
        let Self { index, watchers, matches, .. } = self;
        matches.clear();
        for (at, event) in (0..).zip(events) {
            index.visit(&event.key, |slot| {
                let Some(entry) = &mut watchers[slot as usize] else { return };
                let watcher = &entry.watcher;
                if revision < entry.next || !watcher.filters.accepts(event.kind) {
                    return;
                }
                let needs_prev_kv = watcher.needs_prev_kv(event);
                if entry.matched_revision == revision {
                    let found = &mut matches[entry.matched_at as usize];
                    found.events += 1;
                    found.last = at;
                    found.needs_prev_kv |= needs_prev_kv;
                    return;
                }
                entry.matched_revision = revision;
                entry.matched_at = to_u32(matches.len());
                matches.push(Match { slot, events: 1, first: at, last: at, needs_prev_kv });
            });
        }
    }

    fn deliver(
        &mut self,
        revision: i64,
        events: &EventList,
        bytes: usize,
        delivery: &mut Delivery<'_>,
    ) {
        let matches = std::mem::take(&mut self.matches);
        delivery.wakers.reserve(matches.len());
        let mut pending = 0;
        for Match { slot, events: matched, first, last, needs_prev_kv } in &matches {
            let Some(RegisteredWatcher { watcher, .. }) = &self.watchers[*slot as usize] else {
                continue;
            };
            let (watch_id, serial) = (watcher.watch_id, watcher.serial);
            let handle = WatcherHandle { slot: *slot, serial };
            if *needs_prev_kv {
                // The history reader reads the previous value and then delivers the event.
                self.move_to_group(handle, Group::HistoryScan, revision);
                delivery.counters.slow.add(1);
                continue;
            }
            let content =
                QueuedContent::Events(Arc::clone(events), Selection::Span(*first..last + 1));
            let item = QueuedResponse { watch_id, serial, revision, matched: *matched, content };
            let mut inbox = watcher.inbox.lock();
            let accepted = inbox.push(item, bytes, delivery.limits) != PushResult::Refused;
            if !accepted {
                inbox.add_waiting(handle);
            }
            delivery.collect_waker(&mut inbox);
            drop(inbox);
            if accepted {
                pending += u64::from(*matched);
            } else {
                self.move_to_group(handle, Group::InboxFull { resumes_scan: false }, revision);
                delivery.counters.slow.add(1);
            }
        }
        delivery.counters.pending_events.add(pending);
        self.matches = matches;
        delivery.has_unsynced |= self.has_unsynced();
    }

    /// Moves the synced watchers to `IndexLookup`, because the new store contains events that were
    /// not published. Watchers that start in the future still start there.
    pub(super) fn restored(&mut self, history: Arc<dyn History>, counters: &Counters) {
        let first_unseen = self.published + 1;
        for slot in 0..self.watchers.len() {
            let Some(entry) = &self.watchers[slot] else { continue };
            let next = entry.next.max(first_unseen);
            let handle = WatcherHandle { slot: to_u32(slot), serial: entry.watcher.serial };
            if matches!(entry.group, Group::Synced { .. }) {
                self.move_to_group(handle, Group::IndexLookup, next);
                counters.slow.add(1);
            }
        }
        self.ring.clear();
        self.published = history.current_revision();
        self.history = history;
    }
}

/// Methods for the history reader.
impl Registry {
    /// Returns true if the history reader has work to do.
    pub(super) fn has_unsynced(&self) -> bool {
        !self.lookups.is_empty() || !self.scans.is_empty()
    }

    /// Moves watchers back to the group from which they are served, after their stream has emptied
    /// its inbox.
    pub(super) fn resume(&mut self, waiting: Vec<WatcherHandle>) {
        for handle in waiting {
            if let Some(RegisteredWatcher {
                group: Group::InboxFull { resumes_scan }, next, ..
            }) = self.entry(handle)
            {
                let group = if *resumes_scan { Group::HistoryScan } else { Group::IndexLookup };
                let next = *next;
                self.move_to_group(handle, group, next);
            }
        }
    }

    /// Removes up to `limit` watchers from the lookup queue and returns them.
    pub(super) fn next_lookups(&mut self, limit: usize) -> Vec<UnsyncedWatcher> {
        let mut unsynced = Vec::new();
        while unsynced.len() < limit
            && let Some(handle) = self.lookups.pop_front()
        {
            if let Some(RegisteredWatcher { group: Group::IndexLookup, next, watcher, .. }) =
                self.entry(handle)
            {
                let (watcher, next) = (Arc::clone(watcher), *next);
                unsynced.push(UnsyncedWatcher { handle, watcher, next });
            }
        }
        unsynced
    }

    /// Moves a watcher to `HistoryScan`, because the index cannot tell what it has missed.
    pub(super) fn move_to_scan(&mut self, handle: WatcherHandle) {
        if let Some(entry) = self.entry(handle) {
            let next = entry.next;
            self.move_to_group(handle, Group::HistoryScan, next);
        }
    }

    /// Excludes a watcher from further reads, because its stream has failed.
    pub(super) fn suspend(&mut self, handle: WatcherHandle) {
        if let Some(entry) = self.entry(handle) {
            let next = entry.next;
            self.move_to_group(handle, Group::InboxFull { resumes_scan: true }, next);
        }
    }

    /// Returns the next revisions of the watcher that is furthest behind and of the one closest to
    /// being synced.
    pub(super) fn scan_bounds(&self) -> Option<(i64, i64)> {
        Some((self.scans.first()?.0, self.scans.last()?.0))
    }

    /// Appends up to `limit` watchers whose next revision is in `revisions` to `out`, continuing
    /// after its last element. Returns true if there may be more.
    pub(super) fn scans_within(
        &self,
        revisions: RangeInclusive<i64>,
        limit: usize,
        out: &mut Vec<UnsyncedWatcher>,
    ) -> bool {
        use std::ops::Bound::{Excluded, Included};
        let start = match out.last() {
            Some(last) => Excluded((last.next, last.handle.slot)),
            None => Included((*revisions.start(), 0)),
        };
        let before = out.len();
        let scans = self.scans.range((start, Included((*revisions.end(), u32::MAX))));
        for (next, slot) in scans.take(limit) {
            let Some(RegisteredWatcher { watcher, .. }) = &self.watchers[*slot as usize] else {
                continue;
            };
            let handle = WatcherHandle { slot: *slot, serial: watcher.serial };
            out.push(UnsyncedWatcher { handle, watcher: Arc::clone(watcher), next: *next });
        }
        out.len() - before == limit
    }

    /// Delivers events that were read from history. A watcher that then misses only a few published
    /// events receives these, too. It becomes synced before anything else can be published.
    pub(super) fn deliver_history(&mut self, parts: Vec<CatchUpPart>, delivery: &mut Delivery<'_>) {
        let compacted = self.history.compact_revision();
        let mut recent = (0, None);
        for CatchUpPart { handle, next, events } in parts {
            let Some(entry) = self.entry(handle) else { continue };
            let (watcher, from) = (Arc::clone(&entry.watcher), entry.next);
            debug_assert!(next >= from, "a watcher gets no revision twice");
            if from < compacted {
                self.cancel_compacted(handle, &watcher, delivery);
                continue;
            }
            let group = entry.group;
            let published = self.published;
            let mut put = |selected| delivery.push(&watcher, published, selected);
            let pushed = events.map_or(PushResult::Accepted, &mut put);
            if pushed == PushResult::Refused {
                self.add_waiting(handle, &watcher, from);
                continue;
            }
            if recent.0 != next {
                recent = (next, self.recent_events(next));
            }
            match recent.1.as_ref().map(|recent| find_missed(&watcher, recent)) {
                Some(MissedEvents::Nothing) => self.mark_synced(handle, &watcher, next, delivery),
                Some(MissedEvents::Events(selected))
                    if put(selected.clone()) != PushResult::Refused =>
                {
                    self.mark_synced(handle, &watcher, next, delivery);
                }
                None | Some(MissedEvents::Unread) if pushed == PushResult::Accepted => {
                    self.move_to_group(handle, group, next);
                }
                _ => self.add_waiting(handle, &watcher, next),
            }
        }
    }

    /// Moves a watcher that has received all published events to the synced group.
    fn mark_synced(
        &mut self,
        handle: WatcherHandle,
        watcher: &Watcher,
        next: i64,
        delivery: &mut Delivery<'_>,
    ) {
        self.leave_group(handle.slot);
        let at = self.index.insert(&watcher.range, handle.slot);
        let next = next.max(self.published + 1);
        if let Some(entry) = self.entry(handle) {
            (entry.group, entry.next) = (Group::Synced { at }, next);
        }
        delivery.counters.slow.sub(1);
        let mut inbox = watcher.inbox.lock();
        if inbox.awaits_progress {
            inbox.has_newly_synced = true;
            delivery.collect_waker(&mut inbox);
        }
    }

    /// Returns the published events from `next` on, or `None` if there are too many.
    fn recent_events(&self, next: i64) -> Option<EventList> {
        if next > self.published {
            return Some(Arc::default());
        }
        if next < self.ring_first() || self.published - next >= MAX_RECENT_REVISIONS as i64 {
            return None;
        }
        let mut lists = Vec::new();
        self.ring.read(next, MAX_RECENT_REVISIONS, &mut lists);
        let events = lists.iter().map(|list| list.len()).sum::<usize>();
        (events <= MAX_RECENT_EVENTS)
            .then(|| lists.iter().flat_map(|list| list.iter().cloned()).collect())
    }

    /// Makes a watcher wait until its stream has emptied the inbox, unless it is empty already.
    fn add_waiting(&mut self, handle: WatcherHandle, watcher: &Watcher, next: i64) {
        let Some(group) = self.entry(handle).map(|entry| entry.group) else { return };
        let mut inbox = watcher.inbox.lock();
        if inbox.is_empty() {
            drop(inbox);
            return self.move_to_group(handle, group, next);
        }
        inbox.add_waiting(handle);
        drop(inbox);
        self.move_to_group(
            handle,
            Group::InboxFull { resumes_scan: group == Group::HistoryScan },
            next,
        );
    }

    fn cancel_compacted(
        &mut self,
        handle: WatcherHandle,
        watcher: &Watcher,
        delivery: &mut Delivery<'_>,
    ) {
        self.remove(handle, delivery.counters);
        let (watch_id, serial) = (watcher.watch_id, watcher.serial);
        let mut inbox = watcher.inbox.lock();
        let content = QueuedContent::Compacted;
        inbox.push_unbounded(QueuedResponse { watch_id, serial, revision: 0, matched: 0, content });
        delivery.collect_waker(&mut inbox);
    }
}

/// The events of a short list that a watcher has not received yet.
enum MissedEvents {
    Nothing,
    Events(SelectedEvents),
    /// The watcher needs previous values that the list does not have.
    Unread,
}

fn find_missed(watcher: &Watcher, recent: &EventList) -> MissedEvents {
    let mut positions = Vec::new();
    for (at, event) in recent.iter().enumerate().filter(|(_, event)| watcher.wants(event)) {
        if watcher.needs_prev_kv(event) {
            return MissedEvents::Unread;
        }
        positions.push(to_u32(at));
    }
    if positions.is_empty() {
        return MissedEvents::Nothing;
    }
    MissedEvents::Events(SelectedEvents {
        list: Arc::clone(recent),
        selection: Selection::new(&positions),
        count: to_u32(positions.len()),
        bytes: memory_size(recent),
    })
}
