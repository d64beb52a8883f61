//! Builds an index from the records of a db file.
//!
//! Records come in the order of the file, in which neighbouring keys are usually far apart.
//! Inserting each of them into the tree would cost several cache misses. Therefore their entries
//! are first appended to partitions of the key space, which are sorted when they are full. In the
//! end the partitions are cut into leaves.

use bytes::Bytes;

use super::Index;
use super::abbreviated_keys::{AbbreviatedKeys, abbreviate, common_prefix_len};
use super::key_entry::{Change, KeyEntry};
use super::tree::{Child, LEAF_MAX, shortest_between};
use crate::kv::KvFields;
use crate::store::Task;

/// The maximum number of entries in a partition. They and their keys fit into the cache of a core.
const PARTITION_MAX: usize = 4096;
/// The number of tasks that cut the partitions into leaves.
const FINISH_TASKS: usize = 8;

/// A record with its own memory, ready to be added to an index.
#[derive(Debug)]
pub(crate) struct Record {
    entry: KeyEntry,
    /// The attached lease; 0 for none.
    lease: i64,
}

impl Record {
    /// Creates a record of a change, with or without its value.
    pub(crate) fn new(fields: KvFields<'_>, change: Change, keep_value: bool) -> Self {
        let entry = match keep_value {
            true => KeyEntry::new(fields.encode(), change),
            false => KeyEntry::without_value(fields, change),
        };
        Self { entry, lease: fields.lease }
    }

    /// Returns the memory that it takes.
    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.entry.newest().len()
    }

    fn key(&self) -> &[u8] {
        self.entry.key()
    }
}

/// An index that is being built.
#[derive(Debug)]
pub(crate) struct IndexBuilder {
    value_budget: usize,
    cached_value_bytes: usize,
    partitions: Vec<Vec<Record>>,
    /// `separators[i]` is greater than every key of `partitions[i]`, and at most the first key of
    /// `partitions[i + 1]`.
    separators: Vec<Box<[u8]>>,
    abbreviated_keys: AbbreviatedKeys,
}

/// A complete index.
#[derive(Debug)]
pub(crate) struct BuiltIndex {
    pub(crate) index: Index,
    /// Keys with their attached lease, sorted by key. They do not share memory with the index.
    pub(crate) lease_attachments: Vec<(Bytes, i64)>,
}

impl IndexBuilder {
    pub(crate) fn new(value_budget: usize) -> Self {
        Self {
            value_budget,
            cached_value_bytes: 0,
            partitions: vec![Vec::new()],
            separators: Vec::new(),
            abbreviated_keys: AbbreviatedKeys::default(),
        }
    }

    /// Adds a record. Its value is evicted if the budget is used up.
    pub(crate) fn add(&mut self, mut record: Record) {
        record.entry.evict_large_value(self.cached_value_bytes);
        if self.cached_value_bytes + record.entry.cached_value_bytes() > self.value_budget {
            record.entry.evict_value();
        }
        self.cached_value_bytes += record.entry.cached_value_bytes();
        let found = self.abbreviated_keys.find(record.key(), |at| &self.separators[at]);
        let at = found.map_or_else(|at| at, |at| at + 1);
        let partition = &mut self.partitions[at];
        partition.push(record);
        if partition.len() >= PARTITION_MAX {
            self.cached_value_bytes -= sort_and_merge(partition);
            self.split_if_large(at);
        }
    }

    /// Splits a sorted partition, unless merging its records has made enough room.
    fn split_if_large(&mut self, at: usize) {
        let left = &mut self.partitions[at];
        if left.len() <= PARTITION_MAX / 2 {
            return;
        }
        let right = left.split_off(left.len() / 2);
        left.shrink_to_fit();
        self.separators.insert(at, separator_between(left, &right));
        self.partitions.insert(at + 1, right);
        if !self.abbreviated_keys.insert(at, &self.separators[at]) {
            self.abbreviated_keys = AbbreviatedKeys::of(self.separators.iter().map(AsRef::as_ref));
        }
    }

    /// Completes the index.
    pub(crate) fn finish(self, run_tasks: fn(Vec<Task<'_>>)) -> BuiltIndex {
        let per_task = self.partitions.len().div_ceil(FINISH_TASKS);
        let mut parts: Vec<Vec<Part>> = Vec::new();
        parts.resize_with(self.partitions.len().div_ceil(per_task), Vec::new);
        let mut rest = self.partitions.into_iter();
        let mut tasks: Vec<Task<'_>> = Vec::with_capacity(parts.len());
        for parts in &mut parts {
            let partitions: Vec<_> = rest.by_ref().take(per_task).collect();
            tasks.push(Box::new(move || parts.extend(partitions.into_iter().map(Part::new))));
        }
        run_tasks(tasks);
        let (mut leaves, mut separators) = (Vec::new(), Vec::new());
        let mut lease_attachments = Vec::new();
        let mut between_parts = self.separators.into_iter();
        for part in parts.into_iter().flatten() {
            leaves.extend(part.leaves);
            separators.extend(part.separators);
            separators.extend(between_parts.next());
            lease_attachments.extend(part.lease_attachments);
        }
        let root = Child::from_leaves(leaves, separators);
        let index = Index {
            root,
            value_budget: self.value_budget,
            evicted_up_to: None,
            growth: crate::Growth::default(),
        };
        BuiltIndex { index, lease_attachments }
    }
}

/// The leaves of a partition.
#[derive(Debug)]
struct Part {
    leaves: Vec<Child>,
    separators: Vec<Box<[u8]>>,
    lease_attachments: Vec<(Bytes, i64)>,
}

impl Part {
    fn new(mut records: Vec<Record>) -> Self {
        sort_and_merge(&mut records);
        records.iter_mut().for_each(|record| record.entry.sort_changes());
        let leased = records.iter().filter(|record| record.lease != 0);
        let lease_attachments =
            leased.map(|record| (Bytes::copy_from_slice(record.key()), record.lease)).collect();
        let separators = (LEAF_MAX..records.len())
            .step_by(LEAF_MAX)
            .map(|at| shortest_between(records[at - 1].key(), records[at].key()))
            .collect();
        let mut leaves = Vec::with_capacity(records.len().div_ceil(LEAF_MAX));
        let mut entries = records.into_iter().map(|record| record.entry);
        while entries.len() > 0 {
            leaves.push(Child::leaf(entries.by_ref().take(LEAF_MAX).collect()));
        }
        Self { leaves, separators, lease_attachments }
    }
}

/// Sorts records by key, and merges those of the same key into one entry. Returns the size of the
/// values that this frees.
fn sort_and_merge(records: &mut Vec<Record>) -> usize {
    let prefix_len = common_prefix_len_of(records);
    let abbreviation = |record: &Record| abbreviate(&record.key()[prefix_len..]);
    // Both sorts keep the order of the records of a key. This one is fast for the part that was
    // sorted before.
    let mut order: Vec<(u64, usize)> =
        records.iter().enumerate().map(|(at, record)| (abbreviation(record), at)).collect();
    order.sort();
    for at in 0..records.len() {
        let mut from = order[at].1;
        while from < at {
            from = order[from].1;
        }
        order[at].1 = from;
        records.swap(at, from);
    }
    for same in records.chunk_by_mut(|left, right| abbreviation(left) == abbreviation(right)) {
        same.sort_by(|left, right| left.key().cmp(right.key()));
    }
    let mut freed = 0;
    records.dedup_by(|later, earlier| {
        let same = later.key() == earlier.key();
        if same {
            if earlier.entry.merge(&mut later.entry) {
                earlier.lease = later.lease;
            }
            freed += later.entry.cached_value_bytes();
        }
        same
    });
    freed
}

/// Returns the length of the prefix that the keys of all records have.
fn common_prefix_len_of(records: &[Record]) -> usize {
    // The keys are not in the cache yet. The processor reads many of them at the same time if the
    // loop does nothing else.
    let shortest = records.iter().map(|record| record.key().len()).min().unwrap_or(0);
    let mut prefix = records.first().map_or(&[][..], |record| &record.key()[..shortest]);
    for record in records {
        if !record.key().starts_with(prefix) {
            prefix = &prefix[..common_prefix_len(prefix, record.key())];
        }
    }
    prefix.len()
}

fn separator_between(left: &[Record], right: &[Record]) -> Box<[u8]> {
    let last = left.last().map(Record::key).unwrap_or_default();
    shortest_between(last, right.first().map(Record::key).unwrap_or_default())
}
