use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use pintle_env::Unpoisoned as _;

use crate::page::{Page, PageKind};

const SHARDS: usize = 16;
/// The memory that a cached page needs in addition to its bytes: the entry, its `Arc` and its place
/// in the map.
const OVERHEAD_BYTES: usize = 160;

/// The branches may take one part in this many of the size of the file. They need about 1% of it if
/// the values are small, and less otherwise.
const FILE_BYTES_PER_BRANCH_BYTE: u64 = 50;

/// A cache of checked pages by page id, limited in bytes. Eviction uses the second-chance
/// algorithm. Branches have memory of their own, so that a lookup reads only its leaf.
///
/// A page id can be reused for other content. That is safe: a page is overwritten only when no
/// reader can reach its old content, and the writer replaces or removes the cached page before any
/// reader can reach the new content.
#[derive(Debug)]
pub(crate) struct PageCache {
    shards: Vec<Mutex<Shard>>,
    leaf_bytes_per_shard: usize,
    branch_bytes_per_shard: AtomicUsize,
}

impl PageCache {
    pub(crate) fn new(capacity_bytes: usize) -> Self {
        let shards = (0..SHARDS).map(|_| Mutex::default()).collect();
        let bytes = capacity_bytes / SHARDS;
        Self { shards, leaf_bytes_per_shard: bytes, branch_bytes_per_shard: bytes.into() }
    }

    /// Makes room for the branches of a file of this size, unless the cache is disabled.
    pub(crate) fn set_file_bytes(&self, file_bytes: u64) {
        if self.leaf_bytes_per_shard > 0 {
            let bytes = file_bytes / FILE_BYTES_PER_BRANCH_BYTE / SHARDS as u64;
            self.branch_bytes_per_shard.fetch_max(bytes as usize, Ordering::Relaxed);
        }
    }

    pub(crate) fn find(&self, id: u64) -> Option<Arc<Page>> {
        let mut shard = self.shard(id)?;
        shard.branches.find(id).or_else(|| shard.leaves.find(id))
    }

    /// Inserts a page, replacing any cached page of the same id.
    pub(crate) fn insert(&self, page: Arc<Page>) {
        let Some(mut shard) = self.shard(page.id()) else { return };
        shard.remove(page.id());
        let branch_bytes = self.branch_bytes_per_shard.load(Ordering::Relaxed);
        match page.kind() {
            PageKind::Branch => shard.branches.insert(page, branch_bytes),
            PageKind::Leaf => shard.leaves.insert(page, self.leaf_bytes_per_shard),
        }
    }

    /// Replaces the cached page of the same id by a page that was just written. Only branch pages
    /// are kept: the next commits need them, but hardly anybody reads a new leaf from the file.
    pub(crate) fn on_written(&self, page: Page) {
        match page.kind() {
            PageKind::Branch => self.insert(Arc::new(page)),
            PageKind::Leaf => self.remove(page.id()),
        }
    }

    pub(crate) fn remove(&self, id: u64) {
        if let Some(mut shard) = self.shard(id) {
            shard.remove(id);
        }
    }

    fn shard(&self, id: u64) -> Option<MutexGuard<'_, Shard>> {
        let shard = self.shards.get(id as usize % SHARDS)?;
        Some(shard.lock().unpoisoned())
    }
}

#[derive(Debug, Default)]
struct Shard {
    branches: Pages,
    leaves: Pages,
}

impl Shard {
    fn remove(&mut self, id: u64) {
        self.branches.remove(id);
        self.leaves.remove(id);
    }
}

#[derive(Debug, Default)]
struct Pages {
    entries: HashMap<u64, Entry, BuildHasherDefault<IdHasher>>,
    /// The ids of the cached pages by their turns, which ascend with each insertion.
    queue: BTreeMap<u64, u64>,
    used_bytes: usize,
}

#[derive(Debug)]
struct Entry {
    page: Arc<Page>,
    turn: u64,
    used: bool,
}

impl Pages {
    fn find(&mut self, id: u64) -> Option<Arc<Page>> {
        let entry = self.entries.get_mut(&id)?;
        entry.used = true;
        Some(Arc::clone(&entry.page))
    }

    /// Inserts a page that is not cached. The oldest ones make room for it, but those that were
    /// used in the meantime move to the back of the queue.
    fn insert(&mut self, page: Arc<Page>, capacity_bytes: usize) {
        let Some(room) = capacity_bytes.checked_sub(cost_bytes(&page)) else { return };
        while self.used_bytes > room
            && let Some((_, oldest)) = self.queue.pop_first()
        {
            if let Some(Entry { page, used: true, .. }) = self.remove(oldest) {
                self.push(page);
            }
        }
        self.push(page);
    }

    fn push(&mut self, page: Arc<Page>) {
        let turn = self.queue.last_key_value().map_or(0, |(last, _)| last + 1);
        self.used_bytes += cost_bytes(&page);
        self.queue.insert(turn, page.id());
        self.entries.insert(page.id(), Entry { page, turn, used: false });
    }

    fn remove(&mut self, id: u64) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        self.used_bytes -= cost_bytes(&entry.page);
        self.queue.remove(&entry.turn);
        Some(entry)
    }
}

fn cost_bytes(page: &Page) -> usize {
    page.bytes().len() + OVERHEAD_BYTES
}

/// A hasher for page ids. They are small, dense and not chosen by clients, so one multiplication is
/// enough.
#[derive(Debug, Default)]
struct IdHasher(u64);

impl Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u64(&mut self, id: u64) {
        self.0 = (self.0 ^ id).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::page::{PageRun, encode_leaf};

    fn leaf(id: u64, pages: u64) -> Page {
        let run = PageRun { start: id, len: pages };
        let bytes: Bytes = encode_leaf(&[], Some(run), 1024).unwrap();
        Page::parse(id, bytes).unwrap()
    }

    fn page(id: u64, pages: u64) -> Arc<Page> {
        Arc::new(leaf(id, pages))
    }

    #[test]
    fn recently_used_pages_are_not_evicted() {
        let cache = PageCache::new(16 * 10 * (1024 + OVERHEAD_BYTES));
        // All ids map to the same shard.
        let id = |number: u64| number * 16;
        cache.insert(page(id(1), 1));
        for number in 2..200 {
            assert!(cache.find(id(1)).is_some(), "a page in constant use stays cached");
            cache.insert(page(id(number), 1));
        }
        let here = (1..200).filter(|number| cache.find(id(*number)).is_some()).count();
        assert_eq!(here, 10);
        assert!(cache.find(id(199)).is_some());
        assert!(cache.find(id(1)).is_some());
    }

    #[test]
    fn a_page_replaces_the_cached_page_of_the_same_id() {
        let cache = PageCache::new(16 * 3 * (1024 + OVERHEAD_BYTES));
        cache.insert(page(16, 1));
        cache.insert(page(16, 2));
        assert_eq!(cache.find(16).map(|page| page.run().len), Some(2));
        // The page is too large for the cache, but the old one must go all the same.
        cache.insert(page(16, 9));
        assert!(cache.find(16).is_none());
        for _ in 0..100 {
            cache.insert(page(16, 1));
            cache.insert(page(32, 1));
        }
        assert!(cache.find(16).is_some() && cache.find(32).is_some());
    }

    #[test]
    fn a_written_leaf_only_removes_the_cached_page_of_the_same_id() {
        let cache = PageCache::new(16 * 3 * (1024 + OVERHEAD_BYTES));
        for _ in 0..100 {
            cache.insert(page(16, 1));
            cache.on_written(leaf(16, 1));
            assert!(cache.find(16).is_none());
        }
        let shard = cache.shard(16).unwrap();
        assert_eq!((shard.leaves.used_bytes, shard.leaves.queue.len()), (0, 0));
    }

    #[test]
    fn a_capacity_of_zero_disables_the_cache() {
        let cache = PageCache::new(0);
        cache.insert(page(16, 1));
        assert!(cache.find(16).is_none());
    }
}
