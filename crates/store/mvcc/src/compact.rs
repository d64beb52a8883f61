use std::sync::Arc;

use bytes::Bytes;

use crate::backend::{KEY_BUCKET, RecordChunk};
use crate::hash::{HashKv, Hasher, LOOKUP_CHUNK, RetentionRule};
use crate::index::Change;
use crate::record::RecordKey;
use crate::restore::{
    FINISHED_COMPACTION, SCHEDULED_COMPACTION, read_compaction_mark, write_compaction_mark,
};
use crate::store::Shared;
use crate::{Error, Revision};

/// The number of keys that are compacted while the lock of the index is held once.
const KEYS_PER_LOCK: usize = 128;
/// The size of the leaves from which one step deletes records, if it does not scan.
const LEAF_BYTES_PER_STEP: usize = 4 << 20;
/// The number of records whose leaves the disk reads at the same time.
const PREFETCHED_RECORDS: usize = 256;

/// A compaction in progress. It deletes data that can no longer be read, first from the index, then
/// from the db file. The caller runs it in small steps, usually on a background thread.
///
/// ```text
///   schedule:  reads below the revision fail from now on; the scheduled mark is in the backend
///   wait:      for earlier reads below the revision, and for the preceding compaction;
///              the rows that slow clients have yet to receive are loaded instead
///   index:     old revisions of each key are dropped, and so are deleted keys
///   records:   each record up to the revision is hashed, and deleted unless it is retained
///   done:      the finished mark is in the backend, and the hash is stored
/// ```
///
/// A large store is not scanned: the index names the records to delete, and there is no hash, as
/// in etcd after an interrupted compaction. The guarantee: such a compaction reads only the leaves
/// that it changes, and leaves exactly the same records as a scan.
///
/// If a job is dropped before it is done, the work is resumed when the store is opened again, or is
/// done by the next compaction.
#[derive(Debug)]
pub struct CompactJob {
    shared: Arc<Shared>,
    revision: i64,
    /// The revision of the preceding compaction; -1 for none.
    previous: i64,
    /// The records that are still to be deleted, if the job does not scan.
    obsolete: Option<Vec<Change>>,
    hasher: Hasher,
    /// True if the preceding compaction was finished, so that the hash covers the right records.
    stores_hash: bool,
    phase: Phase,
    deleted: usize,
}

#[derive(Debug)]
enum Phase {
    Waiting,
    /// Compacting the index. Keys up to this one are done.
    Index(Option<Bytes>),
    /// Compacting the records. Those before `from` are done.
    Records {
        from: RecordKey,
        retains_none: bool,
    },
    /// Deleting the obsolete records, which are sorted with the oldest one last.
    Obsolete,
    Done,
}

/// The result of one step of a compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompactionProgress {
    /// An earlier read still needs the old data, or the preceding compaction is not finished. Try
    /// again later.
    Waiting,
    /// There is more work.
    More,
    /// The compaction is finished.
    Done,
}

impl CompactJob {
    pub(crate) fn schedule(shared: &Arc<Shared>, revision: i64) -> Result<Self, Error> {
        let previous = shared.compacted();
        if revision <= previous {
            return Err(Error::Compacted);
        }
        if revision > shared.current() {
            return Err(Error::FutureRevision);
        }
        let scheduled = read_compaction_mark(&shared.backend, SCHEDULED_COMPACTION)?;
        let finished = read_compaction_mark(&shared.backend, FINISHED_COMPACTION)?;
        write_compaction_mark(&shared.backend, SCHEDULED_COMPACTION, revision);
        shared.set_compacted(revision);
        shared.compactions().push_back(revision);
        Ok(Self {
            shared: Arc::clone(shared),
            revision,
            previous,
            obsolete: None,
            hasher: Hasher::new(previous, revision),
            stores_hash: scheduled == finished,
            phase: Phase::Waiting,
            deleted: 0,
        })
    }

    /// Returns the revision to which the store is compacted.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns true while the index is compacted, or the job waits for that. Afterwards it is the
    /// db file's turn.
    pub fn is_compacting_index(&self) -> bool {
        matches!(self.phase, Phase::Waiting | Phase::Index(_))
    }

    /// Returns whether it reads all records. That is decided when it has ended to wait.
    pub fn scans(&self) -> bool {
        self.obsolete.is_none()
    }

    /// Returns the number of records deleted so far.
    pub fn deleted(&self) -> usize {
        self.deleted
    }

    /// Returns the hash if the job is done and the hash is comparable between members.
    pub fn hash(&self) -> Option<HashKv> {
        let done = matches!(self.phase, Phase::Done) && self.stores_hash;
        done.then(|| self.hasher.finish())
    }

    /// Processes about `limit` keys or records. After an error the same step can be repeated.
    pub fn step(&mut self, limit: usize) -> Result<CompactionProgress, Error> {
        let limit = limit.max(1);
        match &mut self.phase {
            Phase::Waiting => {
                self.shared.open_ranges.load_below(self.revision);
                let is_next = self.shared.compactions().front() == Some(&self.revision);
                if !is_next || self.shared.is_pinned_below(self.revision) {
                    return Ok(CompactionProgress::Waiting);
                }
                self.obsolete = self.first_obsolete_records()?;
                self.stores_hash &= self.scans();
                self.phase = Phase::Index(None);
            }
            Phase::Index(after) => {
                let mut rest = after.clone();
                for _ in 0..limit.div_ceil(KEYS_PER_LOCK) {
                    let (mut index, obsolete) = (self.shared.index_mut(), self.obsolete.as_mut());
                    rest = index.compact(self.revision, rest, KEYS_PER_LOCK, obsolete);
                    if rest.is_none() {
                        break;
                    }
                }
                self.phase = match (rest, &mut self.obsolete) {
                    (Some(after), _) => Phase::Index(Some(after)),
                    (None, Some(obsolete)) => {
                        // If a tombstone went before its puts, a crash would bring the key back.
                        obsolete.sort_unstable_by_key(|it| std::cmp::Reverse(it.revision()));
                        obsolete.dedup_by_key(|it| it.revision());
                        Phase::Obsolete
                    }
                    (None, None) => Phase::Records {
                        from: RecordKey::put(Revision::default()),
                        retains_none: self.retains_none()?,
                    },
                };
            }
            Phase::Records { from, retains_none } => {
                let (from, retains_none) = (*from, *retains_none);
                self.phase = match self.step_records(from, retains_none, limit)? {
                    Some(from) => Phase::Records { from, retains_none },
                    None => self.finish(),
                };
            }
            Phase::Obsolete => self.delete_obsolete(limit)?,
            Phase::Done => {}
        }
        Ok(if matches!(self.phase, Phase::Done) {
            CompactionProgress::Done
        } else {
            CompactionProgress::More
        })
    }

    /// Returns the tombstones that the preceding compaction has dropped from the index and left in
    /// the file, or `None` if this one must scan. A dropped job may have left any records.
    fn first_obsolete_records(&self) -> Result<Option<Vec<Change>>, Error> {
        let backend = &self.shared.backend;
        let finished = read_compaction_mark(backend, FINISHED_COMPACTION)?.unwrap_or(-1);
        let is_small = backend.db().size_in_use() <= self.shared.compaction_scan_bytes;
        if is_small || finished != self.previous {
            return Ok(None);
        }
        // If no key is left, etcd's `HashKV` depends on the progress of its compaction, and only a
        // stored hash keeps its leader from a false alarm. That scan deletes nearly all it reads.
        if !self.shared.retains_any_for_hash(self.revision)? {
            return Ok(None);
        }
        let mut tombstones = Vec::new();
        let mut from = Some(RecordKey::put(Revision::new(self.previous.max(0), 0)));
        while let Some(start) = from {
            let RecordChunk { records, next } =
                backend.scan(start, self.previous, KEYS_PER_LOCK)?;
            let keys = records.iter().map(|(key, _)| key).filter(|key| key.tombstone);
            tombstones.extend(keys.map(|key| Change::new(key.revision, true, 0)));
            from = next;
        }
        Ok(Some(tombstones))
    }

    /// Deletes the oldest obsolete records. Their leaves are read here, so that the commit finds
    /// them in the cache of the system, and so that it is known how much the commit has to copy.
    fn delete_obsolete(&mut self, limit: usize) -> Result<(), Error> {
        let obsolete = self.obsolete.as_mut().expect("the job does not scan");
        let bucket = self.shared.backend.snapshot().bucket(KEY_BUCKET)?;
        let (mut keys, mut leaf_bytes, mut deleted_bytes) = (Vec::new(), 0, 0);
        let mut leaf: Vec<(Bytes, usize)> = Vec::new();
        let key_of =
            |it: &Change| RecordKey { revision: it.revision(), tombstone: it.is_tombstone() };
        let next = obsolete.iter().rev().take(limit).map(key_of);
        if let Some(bucket) = &bucket {
            bucket.prefetch(next.clone().take(PREFETCHED_RECORDS).map(RecordKey::encode));
        }
        for key in next {
            let encoded = key.encode();
            let is_beyond_leaf = leaf.last().is_none_or(|(last, _)| **last < *encoded.as_ref());
            if let Some(bucket) = bucket.as_ref().filter(|_| is_beyond_leaf) {
                if leaf_bytes >= LEAF_BYTES_PER_STEP {
                    break;
                }
                leaf = bucket.sizes_around(encoded.as_ref())?;
                leaf_bytes += leaf.iter().map(|(_, size)| size).sum::<usize>();
            }
            let found = leaf.binary_search_by(|(stored, _)| (**stored).cmp(encoded.as_ref()));
            deleted_bytes += found.map_or(0, |at| leaf[at].1);
            keys.push(key);
        }
        debug_assert!(keys.is_sorted(), "a tombstone is deleted after its puts");
        let is_old = keys.last().is_none_or(|newest| newest.revision.main <= self.revision);
        assert!(is_old, "a compaction deletes no record after its revision");
        self.shared.backend.delete_records(&keys, leaf_bytes - deleted_bytes);
        self.deleted += keys.len();
        obsolete.truncate(obsolete.len() - keys.len());
        if obsolete.is_empty() {
            self.phase = self.finish();
        }
        Ok(())
    }

    /// Returns true if no record at all is retained. etcd's hash includes every record then.
    fn retains_none(&self) -> Result<bool, Error> {
        let lives = self.shared.count_keys_at(self.revision) > 0;
        Ok(!lives && self.shared.keys_deleted_in(self.revision)?.is_empty())
    }

    /// Hashes some records and deletes those that are not retained. Returns where to continue.
    fn step_records(
        &mut self,
        from: RecordKey,
        retains_none: bool,
        limit: usize,
    ) -> Result<Option<RecordKey>, Error> {
        let RecordChunk { records, next } = self.shared.backend.scan(from, self.revision, limit)?;
        let mut retained = Vec::with_capacity(records.len());
        for chunk in records.chunks(LOOKUP_CHUNK) {
            let rule = RetentionRule::Compaction(self.revision);
            retained.extend(self.shared.find_retained(chunk, rule, |_| true)?);
        }
        let (mut dropped, mut retained_bytes) = (Vec::new(), 0);
        for ((key, value), is_retained) in records.iter().zip(retained) {
            self.hasher.add(*key, value, is_retained || retains_none);
            if is_retained {
                retained_bytes += value.len();
            } else {
                dropped.push(*key);
            }
        }
        let is_old = dropped.last().is_none_or(|newest| newest.revision.main <= self.revision);
        assert!(is_old, "a compaction deletes no record after its revision");
        self.shared.backend.delete_records(&dropped, retained_bytes);
        self.deleted += dropped.len();
        Ok(next)
    }

    fn finish(&mut self) -> Phase {
        let oldest = self.shared.compactions().front().copied();
        assert_eq!(oldest, Some(self.revision), "compactions finish in the order of revisions");
        write_compaction_mark(&self.shared.backend, FINISHED_COMPACTION, self.revision);
        if self.stores_hash {
            self.shared.store_hash(self.hasher.finish());
        }
        self.leave_queue();
        Phase::Done
    }

    fn leave_queue(&self) {
        self.shared.compactions().retain(|revision| *revision != self.revision);
    }
}

impl Drop for CompactJob {
    fn drop(&mut self) {
        self.leave_queue();
    }
}
