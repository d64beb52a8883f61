//! A cache of range replies for serializable requests.
//!
//! A write through this proxy removes all entries with overlapping ranges, before and after the
//! write. The reply to a read that overlaps with a write in time may be out of date and is not
//! cached.
//!
//! The cache does not learn of changes at the members themselves: keys written there, and revoked
//! permissions. So no entry is used for longer than [`MAX_AGE`].

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use pintle_env::Unpoisoned as _;
use pintle_proto::interval_tree::{IntervalTree, KeyInterval};
use tokio::time::Instant;

use crate::metrics::Metrics;

/// The maximum number of entries, as in etcd.
const MAX_ENTRIES: usize = 2048;
/// The maximum total size of the entries in bytes.
const MAX_BYTES: usize = 64 << 20;
/// The time after which an entry is no longer used.
const MAX_AGE: Duration = Duration::from_secs(5);
/// The number of recent writes that are remembered to check replies to reads.
const MAX_RECENT_WRITES: usize = 256;

/// The key of a cache entry: credentials and request.
pub(crate) type CacheKey = Bytes;

/// A range of keys, encoded as in requests: an empty `range_end` means a single key, and a zero
/// byte means no end.
#[derive(Debug, Clone)]
pub(crate) struct KeyRange {
    pub(crate) key: Bytes,
    pub(crate) range_end: Bytes,
}

impl KeyRange {
    fn extends_past(&self, key: &[u8]) -> bool {
        match &self.range_end[..] {
            [] => self.key >= key,
            [0] => true,
            end => end > key,
        }
    }

    fn interval(&self) -> Option<KeyInterval> {
        KeyInterval::of_request(self.key.clone(), self.range_end.clone())
    }

    fn overlap(&self, other: &Self) -> bool {
        self.extends_past(&other.key) && other.extends_past(&self.key)
    }
}

/// The number of writes before a read started.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadStart(u64);

/// The result of a cache lookup.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    Reply(Bytes),
    Compacted,
    Miss,
}

#[derive(Debug)]
pub(crate) struct Cache {
    metrics: Metrics,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    entries: HashMap<CacheKey, Entry>,
    by_last_use: BTreeMap<u64, CacheKey>,
    /// The entries for the current revision. Those for a fixed one stay valid after a write.
    by_keys: IntervalTree<CacheKey>,
    use_count: u64,
    bytes: usize,
    compacted: i64,
    write_count: u64,
    recent_writes: VecDeque<KeyRange>,
}

#[derive(Debug)]
struct Entry {
    reply: Bytes,
    added: Instant,
    last_use: u64,
    /// Its keys and its position in `by_keys`, if a write can change the reply.
    place: Option<(KeyInterval, u32)>,
}

impl Cache {
    pub(crate) fn new(metrics: Metrics) -> Self {
        Self { metrics, inner: Mutex::default() }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unpoisoned()
    }

    pub(crate) fn start_read(&self) -> ReadStart {
        ReadStart(self.inner().write_count)
    }

    pub(crate) fn get(&self, cache_key: &CacheKey, revision: i64) -> Lookup {
        let mut inner = self.inner();
        if revision > 0 && revision < inner.compacted {
            inner.remove(cache_key);
            self.metrics.cache_hits.inc();
            return Lookup::Compacted;
        }
        match inner.touch(cache_key) {
            Some(reply) => {
                self.metrics.cache_hits.inc();
                Lookup::Reply(reply)
            }
            None => {
                self.metrics.cache_misses.inc();
                Lookup::Miss
            }
        }
    }

    /// Adds a reply, unless its range was written since the read started.
    pub(crate) fn add(
        &self,
        cache_key: CacheKey,
        keys: KeyRange,
        revision: i64,
        reply: Bytes,
        read_start: ReadStart,
    ) {
        let mut inner = self.inner();
        let size = size(&cache_key, &reply);
        let is_old = revision > 0;
        if size > MAX_BYTES / 4 || (is_old && revision <= inner.compacted) {
            return;
        }
        if !is_old && inner.was_written(&keys, read_start) {
            return;
        }
        inner.remove(&cache_key);
        let place = keys.interval().filter(|_| !is_old).map(|interval| {
            let at = inner.by_keys.insert(&interval, cache_key.clone());
            (interval, at)
        });
        inner.use_count += 1;
        let last_use = inner.use_count;
        inner.by_last_use.insert(last_use, cache_key.clone());
        inner.bytes += size;
        let added = Instant::now();
        inner.entries.insert(cache_key, Entry { reply, added, last_use, place });
        while inner.entries.len() > MAX_ENTRIES || inner.bytes > MAX_BYTES {
            let Some((_, oldest)) = inner.by_last_use.first_key_value() else { break };
            let oldest = oldest.clone();
            inner.remove(&oldest);
        }
        inner.update_metrics(&self.metrics);
    }

    /// Removes all entries that overlap with the ranges, now and again when the returned guard is
    /// dropped after the write.
    pub(crate) fn invalidate(&self, keys: Vec<KeyRange>) -> Invalidation<'_> {
        self.remove_overlapping(&keys);
        Invalidation { cache: self, keys }
    }

    fn remove_overlapping(&self, keys: &[KeyRange]) {
        let mut inner = self.inner();
        for keys in keys {
            for cache_key in inner.overlapping(keys) {
                inner.remove(&cache_key);
            }
            inner.write_count += 1;
            inner.recent_writes.push_back(keys.clone());
            if inner.recent_writes.len() > MAX_RECENT_WRITES {
                inner.recent_writes.pop_front();
            }
        }
        inner.update_metrics(&self.metrics);
    }

    /// Sets the compacted revision. Entries for older revisions are no longer returned.
    pub(crate) fn compact(&self, revision: i64) {
        let mut inner = self.inner();
        inner.compacted = inner.compacted.max(revision);
    }

    /// Removes all entries.
    pub(crate) fn clear(&self) {
        let mut inner = self.inner();
        let emptied = Inner {
            compacted: inner.compacted,
            use_count: inner.use_count,
            // Reads that are still in progress count as overlapping with a write, so their replies
            // are not cached.
            write_count: inner.write_count + MAX_RECENT_WRITES as u64 + 1,
            ..Inner::default()
        };
        *inner = emptied;
        inner.update_metrics(&self.metrics);
    }
}

/// A guard that invalidates the written ranges again when it is dropped.
pub(crate) struct Invalidation<'a> {
    cache: &'a Cache,
    keys: Vec<KeyRange>,
}

impl Drop for Invalidation<'_> {
    fn drop(&mut self) {
        self.cache.remove_overlapping(&self.keys);
    }
}

fn size(cache_key: &CacheKey, reply: &Bytes) -> usize {
    cache_key.len() * 3 + reply.len() + 256
}

impl Inner {
    fn update_metrics(&self, metrics: &Metrics) {
        metrics.cache_keys.set(i64::try_from(self.entries.len()).unwrap_or(i64::MAX));
    }

    fn touch(&mut self, cache_key: &CacheKey) -> Option<Bytes> {
        self.use_count += 1;
        if self.entries.get(cache_key)?.added.elapsed() >= MAX_AGE {
            self.remove(cache_key);
            return None;
        }
        let entry = self.entries.get_mut(cache_key)?;
        self.by_last_use.remove(&entry.last_use);
        entry.last_use = self.use_count;
        self.by_last_use.insert(self.use_count, cache_key.clone());
        Some(entry.reply.clone())
    }

    fn remove(&mut self, cache_key: &CacheKey) {
        let removed = self.entries.remove(cache_key);
        let Some(Entry { reply, last_use, place, .. }) = removed else { return };
        self.by_last_use.remove(&last_use);
        self.bytes -= size(cache_key, &reply);
        if let Some((interval, at)) = place
            && let Some(moved) = self.by_keys.remove(&interval, at)
        {
            self.entries.get_mut(&moved).expect("it is cached").place = Some((interval, at));
        }
    }

    fn was_written(&self, keys: &KeyRange, read_start: ReadStart) -> bool {
        let missed = self.write_count.saturating_sub(read_start.0);
        let Ok(missed) = usize::try_from(missed) else { return true };
        missed > self.recent_writes.len()
            || self.recent_writes.iter().rev().take(missed).any(|written| written.overlap(keys))
    }

    fn overlapping(&self, keys: &KeyRange) -> Vec<CacheKey> {
        let mut found = Vec::new();
        if let Some(interval) = keys.interval() {
            self.by_keys.visit_overlapping(&interval, &mut |cache_key| found.push(cache_key));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(key: &'static str, end: &'static str) -> KeyRange {
        KeyRange { key: Bytes::from(key), range_end: Bytes::from(end) }
    }

    fn cache_key(key: &'static str, end: &'static str) -> CacheKey {
        Bytes::from(format!("{key}|{end}"))
    }

    fn add(cache: &Cache, key: &'static str, end: &'static str) {
        let read_start = cache.start_read();
        cache.add(cache_key(key, end), keys(key, end), 0, Bytes::from("it"), read_start);
    }

    fn has(cache: &Cache, key: &'static str, end: &'static str) -> bool {
        cache.get(&cache_key(key, end), 0) != Lookup::Miss
    }

    #[test]
    fn a_write_invalidates_overlapping_ranges() {
        let cache = Cache::new(Metrics::for_test());
        let all = [("b", ""), ("c", ""), ("a", "c"), ("c", "e"), ("a", "\0"), ("d", "\0")];
        for (written, invalidated) in [
            (("b", ""), &[("b", ""), ("a", "c"), ("a", "\0")][..]),
            (("c", ""), &[("c", ""), ("c", "e"), ("a", "\0")]),
            (("b", "d"), &[("b", ""), ("c", ""), ("a", "c"), ("c", "e"), ("a", "\0")]),
            (("e", "\0"), &[("a", "\0"), ("d", "\0")]),
        ] {
            all.iter().for_each(|(key, end)| add(&cache, key, end));
            drop(cache.invalidate(vec![keys(written.0, written.1)]));
            for (key, end) in all {
                assert_eq!(
                    has(&cache, key, end),
                    !invalidated.contains(&(key, end)),
                    "{written:?} {key}"
                );
            }
        }
    }

    #[test]
    fn a_read_during_a_write_is_not_cached() {
        let cache = Cache::new(Metrics::for_test());
        let read_start = cache.start_read();
        let invalidation = cache.invalidate(vec![keys("a", "")]);
        cache.add(cache_key("a", ""), keys("a", ""), 0, Bytes::from("old"), read_start);
        cache.add(cache_key("b", ""), keys("b", ""), 0, Bytes::from("it"), read_start);
        assert!(!has(&cache, "a", "") && has(&cache, "b", ""));
        add(&cache, "a", "");
        assert!(
            has(&cache, "a", ""),
            "a read that starts during the write is cached until the write ends"
        );
        drop(invalidation);
        assert!(!has(&cache, "a", ""));
    }

    #[test]
    fn the_cache_is_limited_and_evicts_the_least_recently_used() {
        let cache = Cache::new(Metrics::for_test());
        add(&cache, "kept", "");
        for number in 0..MAX_ENTRIES * 2 {
            let key = Bytes::from(number.to_string());
            let all = KeyRange { key: key.clone(), range_end: Bytes::new() };
            cache.add(key, all, 0, Bytes::from_static(b"it"), cache.start_read());
            assert!(has(&cache, "kept", ""));
        }
        let inner = cache.inner();
        assert_eq!((inner.entries.len(), inner.by_last_use.len()), (MAX_ENTRIES, MAX_ENTRIES));
        assert_eq!(inner.overlapping(&keys("", "\0")).len(), MAX_ENTRIES);
    }

    #[tokio::test(start_paused = true)]
    async fn an_entry_expires_even_if_it_is_used() {
        let cache = Cache::new(Metrics::for_test());
        add(&cache, "a", "");
        tokio::time::advance(MAX_AGE - Duration::from_secs(1)).await;
        assert!(has(&cache, "a", ""), "a lookup does not extend the lifetime");
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(!has(&cache, "a", ""));
        assert!(cache.inner().entries.is_empty());
    }

    #[test]
    fn reads_below_the_compacted_revision_are_rejected() {
        let cache = Cache::new(Metrics::for_test());
        let read_start = cache.start_read();
        cache.add(cache_key("a", ""), keys("a", ""), 3, Bytes::from("it"), read_start);
        drop(cache.invalidate(vec![keys("a", "")]));
        assert!(
            matches!(cache.get(&cache_key("a", ""), 3), Lookup::Reply(_)),
            "replies for fixed revisions stay valid"
        );
        cache.compact(4);
        assert_eq!(cache.get(&cache_key("a", ""), 3), Lookup::Compacted);
    }
}
