//! A simple model of the store: all changes in one list, which each read searches completely.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use pintle_mvcc::{Error, HashKv, KeyRange, Range, RangeResult, SortOrder, SortTarget};
use pintle_proto::mvccpb::KeyValue;
use prost::Message;

#[derive(Debug, Clone)]
pub(crate) struct Change {
    pub(crate) main: i64,
    pub(crate) sub: i64,
    pub(crate) key: Vec<u8>,
    /// `None` for a delete.
    pub(crate) kv: Option<KeyValue>,
}

impl Change {
    pub(crate) fn record(&self) -> (Vec<u8>, Vec<u8>) {
        let mut key = self.main.to_be_bytes().to_vec();
        key.push(b'_');
        key.extend(self.sub.to_be_bytes());
        match &self.kv {
            Some(kv) => (key, kv.encode_to_vec()),
            None => {
                key.push(b't');
                let key_only = KeyValue { key: self.key.clone().into(), ..KeyValue::default() };
                (key, key_only.encode_to_vec())
            }
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Model {
    pub(crate) changes: Vec<Change>,
    pub(crate) current: i64,
    pub(crate) compacted: i64,
    pub(crate) stored_hashes: Vec<HashKv>,
}

impl Model {
    pub(crate) fn new() -> Self {
        Self { changes: Vec::new(), current: 1, compacted: -1, stored_hashes: Vec::new() }
    }

    fn next_sub(&self, main: i64) -> i64 {
        self.changes.iter().filter(|change| change.main == main).count() as i64
    }

    pub(crate) fn put(&mut self, main: i64, key: &[u8], value: &[u8], lease: i64) {
        let before = self.state(main).remove(key);
        let kv = KeyValue {
            key: Bytes::copy_from_slice(key),
            create_revision: before.as_ref().map_or(main, |kv| kv.create_revision),
            mod_revision: main,
            version: before.map_or(1, |kv| kv.version + 1),
            value: Bytes::copy_from_slice(value),
            lease,
        };
        let sub = self.next_sub(main);
        self.changes.push(Change { main, sub, key: key.to_vec(), kv: Some(kv) });
    }

    pub(crate) fn delete_range(&mut self, main: i64, range: &KeyRange) -> Vec<Vec<u8>> {
        let deleted_keys = self.state(main).into_keys().filter(|key| range.contains(key));
        let deleted_keys: Vec<_> = deleted_keys.collect();
        for key in &deleted_keys {
            let sub = self.next_sub(main);
            self.changes.push(Change { main, sub, key: key.clone(), kv: None });
        }
        deleted_keys
    }

    /// Returns all keys that exist at a revision.
    pub(crate) fn state(&self, revision: i64) -> BTreeMap<Vec<u8>, KeyValue> {
        let mut state = BTreeMap::new();
        for change in self.changes.iter().filter(|change| change.main <= revision) {
            match &change.kv {
                Some(kv) => state.insert(change.key.clone(), kv.clone()),
                None => state.remove(&change.key),
            };
        }
        state
    }

    pub(crate) fn range(&self, request: &Range, current: i64) -> Result<RangeResult, Error> {
        let revision = if request.revision <= 0 { current } else { request.revision };
        if revision > current {
            return Err(Error::FutureRevision);
        }
        if revision < self.compacted {
            return Err(Error::Compacted);
        }
        let mut rows: Vec<KeyValue> = self.state(revision).into_values().collect();
        rows.retain(|kv| request.keys.contains(&kv.key));
        let count = rows.len() as i64;
        let answer = |kvs, more| Ok(RangeResult { kvs, count, more, revision: current });
        if request.count_only {
            return answer(Vec::new(), false);
        }
        let filters = [
            request.max_mod_revision,
            request.min_mod_revision,
            request.max_create_revision,
            request.min_create_revision,
        ];
        let limit = usize::try_from(request.limit).unwrap_or(0);
        let [max_mod, min_mod, max_create, min_create] = filters;
        rows.retain(|kv| max_mod == 0 || kv.mod_revision <= max_mod);
        rows.retain(|kv| min_mod == 0 || kv.mod_revision >= min_mod);
        rows.retain(|kv| max_create == 0 || kv.create_revision <= max_create);
        rows.retain(|kv| min_create == 0 || kv.create_revision >= min_create);
        let ascending = |a: &KeyValue, b: &KeyValue| -> Ordering {
            match request.target {
                SortTarget::Key => a.key.cmp(&b.key),
                SortTarget::Version => a.version.cmp(&b.version),
                SortTarget::Create => a.create_revision.cmp(&b.create_revision),
                SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
                SortTarget::Value => a.value.cmp(&b.value),
            }
        };
        match request.order {
            SortOrder::Descend => rows.sort_by(|a, b| ascending(b, a)),
            SortOrder::None | SortOrder::Ascend => rows.sort_by(ascending),
        }
        let more = limit > 0 && rows.len() > limit;
        if limit > 0 {
            rows.truncate(limit);
        }
        if request.keys_only {
            for kv in &mut rows {
                kv.value = Bytes::new();
            }
        }
        answer(rows.iter().map(|kv| kv.encode_to_vec().into()).collect(), more)
    }

    /// Returns the generations of each key. A generation is a list of changes, and ends with a
    /// delete unless the key still exists.
    fn generations(&self) -> BTreeMap<&[u8], Vec<Vec<&Change>>> {
        let mut keys: BTreeMap<&[u8], Vec<Vec<&Change>>> = BTreeMap::new();
        for change in &self.changes {
            let generations = keys.entry(&change.key).or_insert_with(|| vec![Vec::new()]);
            generations.last_mut().unwrap().push(change);
            if change.kv.is_none() {
                generations.push(Vec::new());
            }
        }
        keys
    }

    /// Returns for each key the change that a compaction retains, which can be a delete. This is
    /// the newest one up to the revision, in the first generation that does not end before the
    /// revision.
    fn newest_retained(&self, revision: i64) -> Vec<&Change> {
        let mut newest_retained = Vec::new();
        for generations in self.generations().values() {
            let open = generations.last().unwrap();
            let ended = generations.iter().filter(|generation| !std::ptr::eq(*generation, open));
            let generation = ended
                .clone()
                .find(|generation| generation.last().is_some_and(|end| end.main >= revision))
                .unwrap_or(open);
            newest_retained.extend(generation.iter().rfind(|change| change.main <= revision));
        }
        newest_retained
    }

    fn hash(&self, revision: i64, compacted: i64, keep: &BTreeSet<(i64, i64)>) -> HashKv {
        let mut bytes = b"key".to_vec();
        for change in self.changes.iter().filter(|change| change.main <= revision) {
            let is_tombstone_at_compaction = change.main == compacted && change.kv.is_none();
            let is_kept = keep.contains(&(change.main, change.sub));
            if !is_tombstone_at_compaction && (change.main > compacted || is_kept) {
                let (key, value) = change.record();
                bytes.extend(key);
                bytes.extend(value);
            }
        }
        HashKv { hash: crc32c::crc32c(&bytes), compact_revision: compacted, revision }
    }

    pub(crate) fn hash_kv(&self, revision: i64) -> Result<HashKv, Error> {
        if let Some(stored) =
            self.stored_hashes.iter().rev().find(|stored| stored.revision == revision)
        {
            return Ok(*stored);
        }
        let revision = if revision == 0 { self.current } else { revision };
        if revision > self.current {
            return Err(Error::FutureRevision);
        }
        if revision < self.compacted {
            return Err(Error::Compacted);
        }
        let newest_retained = self.newest_retained(revision);
        let puts = newest_retained.iter().filter(|change| change.kv.is_some());
        let mut keep: BTreeSet<_> = puts.map(|change| (change.main, change.sub)).collect();
        if keep.is_empty() {
            keep = self.kept(self.compacted);
        }
        Ok(self.hash(revision, self.compacted, &keep))
    }

    /// Returns the hash stored by a compaction. The preceding one, at `previous`, must be finished.
    pub(crate) fn compaction_hash(&self, revision: i64, previous: i64) -> HashKv {
        let newest_retained = self.newest_retained(revision);
        let mut keep: BTreeSet<_> =
            newest_retained.iter().map(|change| (change.main, change.sub)).collect();
        if keep.is_empty() {
            keep = self.kept(previous);
        }
        self.hash(revision, previous, &keep)
    }

    pub(crate) fn store_hash(&mut self, hash: HashKv) {
        self.stored_hashes.push(hash);
        self.stored_hashes.sort_by_key(|stored| stored.revision);
        let excess = self.stored_hashes.len().saturating_sub(10);
        self.stored_hashes.drain(..excess);
    }

    /// Returns the records up to the compacted revision that a finished compaction leaves: existing
    /// keys, and deletes in exactly this revision.
    pub(crate) fn kept(&self, compacted: i64) -> BTreeSet<(i64, i64)> {
        let mut newest: BTreeMap<&[u8], &Change> = BTreeMap::new();
        let mut kept = BTreeSet::new();
        for change in self.changes.iter().filter(|change| change.main <= compacted) {
            newest.insert(&change.key, change);
            if change.main == compacted && change.kv.is_none() {
                kept.insert((change.main, change.sub));
            }
        }
        let live = newest.values().filter(|change| change.kv.is_some());
        kept.extend(live.map(|change| (change.main, change.sub)));
        kept
    }

    /// Returns the records of the `key` bucket after all compactions are finished.
    pub(crate) fn records(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let kept = self.kept(self.compacted);
        let stays = |change: &&Change| {
            change.main > self.compacted || kept.contains(&(change.main, change.sub))
        };
        self.changes.iter().filter(stays).map(Change::record).collect()
    }
}
