//! Rebuilds the index from the `key` bucket.

mod partial_index;

use bytes::Bytes;

use crate::backend::KEY_BUCKET;
use crate::index::{BuiltIndex, Change, Index, IndexBuilder, Record};
use crate::kv::KvFields;
use crate::record::RecordKey;
use crate::store::Task;
use crate::{Backend, Bucket, Error, Options, Revision};
pub use partial_index::PartialIndex;

/// Keys in the `meta` bucket: the revisions of the last scheduled and the last finished compaction.
pub(crate) const SCHEDULED_COMPACTION: &[u8] = b"scheduledCompactRev";
pub(crate) const FINISHED_COMPACTION: &[u8] = b"finishedCompactRev";

/// The revision before that of any record.
const BEFORE_FIRST: Revision = Revision::new(1, -1);

/// The index and the revisions read from a db file.
pub(crate) struct RestoredIndex {
    pub(crate) index: Index,
    /// Keys with their attached lease, sorted by key.
    pub(crate) lease_attachments: Vec<(Bytes, i64)>,
    pub(crate) current: i64,
    /// The last finished compaction; -1 for none.
    pub(crate) finished: i64,
    pub(crate) scheduled: Option<i64>,
}

/// The most pieces of the file that are read while the previous ones are added to the index.
const PIECES_PER_ROUND: usize = 16;
/// The memory for a piece with large values and for its records.
const BYTES_PER_PIECE: usize = 4 << 20;

/// The records of a leaf. They are copies, because a slice would keep the leaf in memory.
#[derive(Debug)]
struct DecodedLeaf {
    records: Vec<Record>,
    summary: LeafSummary,
}

#[derive(Debug, Clone, Copy)]
struct LeafSummary {
    extent: pintle_bolt::LeafExtent,
    /// The first and the last revision; `None` for an empty leaf.
    revisions: Option<(Revision, Revision)>,
}

/// Reads all records of the db file, in the order of the file and not of their revisions.
pub(crate) fn restore(
    backend: &Backend,
    options: Options,
    partial: PartialIndex,
) -> Result<RestoredIndex, Error> {
    assert!(!backend.has_buffered_records(), "records are committed before a store is opened");
    let finished = read_compaction_mark(backend, FINISHED_COMPACTION)?.unwrap_or(-1);
    let scheduled = read_compaction_mark(backend, SCHEDULED_COMPACTION)?;
    let mut builder = IndexBuilder::new(options.value_budget_bytes);
    let (mut ids, mut summaries) = (Vec::new(), Vec::new());
    if let Some(bucket) = backend.snapshot().bucket(KEY_BUCKET)? {
        let mut add = |leaf: DecodedLeaf| {
            leaf.records.into_iter().for_each(|record| builder.add(record));
            summaries.push(leaf.summary);
        };
        let (mut prepared, mut unread) = (partial.finish(backend), Vec::new());
        ids = bucket.leaf_ids()?;
        for id in &ids {
            match prepared.remove(id) {
                Some(leaf) => add(leaf),
                None => unread.push(*id),
            }
        }
        drop(prepared);
        unread.sort_unstable();
        let share = options.value_budget_bytes as f64 / bucket.estimate_bytes(&ids)?.max(1) as f64;
        read_leaves(&bucket, &unread, first_revision_to_cache(backend, share)?, options, add)?;
    }
    summaries.sort_unstable_by_key(|summary| summary.extent);
    let last = last_revision(&ids, &summaries)?;
    backend.db().find_free_pages(&Vec::from_iter(summaries.into_iter().map(|it| it.extent)))?;
    let BuiltIndex { mut index, lease_attachments } = builder.finish(options.run_tasks);
    // The newest records may have been deleted by a compaction, or may be deleted soon.
    let current = last.main.max(finished).max(scheduled.unwrap_or(0));
    index.growth.since_revision = current;
    Ok(RestoredIndex { index, lease_attachments, current, finished, scheduled })
}

/// Reads and decodes leaves in several tasks, while another one passes the previous ones to `add`.
fn read_leaves(
    bucket: &pintle_bolt::Bucket,
    ids: &[u64],
    keep_values_from: i64,
    options: Options,
    mut add: impl FnMut(DecodedLeaf) + Send,
) -> Result<(), Error> {
    let read = |piece| {
        let mut leaves = Vec::new();
        let decode = |leaf: pintle_bolt::Leaf<'_>| DecodedLeaf::new(leaf, keep_values_from);
        bucket.read_piece(piece, |leaf| decode(leaf).map(|leaf| leaves.push(leaf))).map(|()| leaves)
    };
    let mut decoded: Vec<Vec<DecodedLeaf>> = Vec::new();
    let per_round = (options.open_buffer_bytes / BYTES_PER_PIECE).clamp(1, PIECES_PER_ROUND);
    for pieces in bucket.pieces(ids).chunks(per_round) {
        let mut results: Vec<_> = pieces.iter().map(|_| Ok(Vec::new())).collect();
        // The longest task comes first.
        let mut tasks: Vec<Task<'_>> = Vec::new();
        if !decoded.is_empty() {
            tasks.push(Box::new(|| decoded.drain(..).flatten().for_each(&mut add)));
        }
        for (piece, result) in pieces.iter().zip(&mut results) {
            tasks.push(Box::new(|| *result = read(*piece)));
        }
        (options.run_tasks)(tasks);
        decoded = results.into_iter().collect::<Result<_, _>>()?;
    }
    decoded.into_iter().flatten().for_each(add);
    Ok(())
}

impl DecodedLeaf {
    /// Decodes a leaf, without the values of records before the revision `keep_values_from`.
    ///
    /// An empty record is valid: `snapshot restore --bump-revision` writes one, and it decodes to
    /// the empty key.
    fn new(leaf: pintle_bolt::Leaf<'_>, keep_values_from: i64) -> Result<Self, Error> {
        let mut records = Vec::with_capacity(leaf.pairs().size_hint().1.unwrap_or(0));
        let mut revisions = None;
        for (key, value) in leaf.pairs() {
            let RecordKey { revision, tombstone } = RecordKey::parse(key)?;
            let (first, last) = revisions.unwrap_or((revision, BEFORE_FIRST));
            check_order(last, revision)?;
            revisions = Some((first, revision));
            let fields = KvFields::parse(value)?;
            let fields = match tombstone {
                true => KvFields { key: fields.key, ..KvFields::default() },
                false => fields,
            };
            let change = Change::new(revision, tombstone, fields.key.len() + fields.value.len());
            records.push(Record::new(fields, change, revision.main >= keep_values_from));
        }
        Ok(Self { records, summary: LeafSummary { extent: leaf.extent(), revisions } })
    }
}

/// Returns the revision of the last record. Fails unless the revisions ascend from each leaf of
/// `ids` to the next one. The summaries are sorted by id.
fn last_revision(ids: &[u64], summaries: &[LeafSummary]) -> Result<Revision, Error> {
    let mut previous = BEFORE_FIRST;
    for id in ids {
        let summary = summaries[summaries.partition_point(|it| it.extent.id < *id)];
        if let Some((first, last)) = summary.revisions {
            check_order(previous, first)?;
            previous = last;
        }
    }
    Ok(previous)
}

fn check_order(previous: Revision, next: Revision) -> Result<(), Error> {
    if next <= previous || next.main == i64::MAX {
        return Err(Error::Damaged(format!("record {next:?} is stored after {previous:?}")));
    }
    Ok(())
}

/// Returns the revision from which on the records are this share of all, if all revisions are about
/// equally large.
fn first_revision_to_cache(backend: &Backend, share: f64) -> Result<i64, Error> {
    let oldest = backend.scan(RecordKey::put(Revision::default()), i64::MAX, 1)?;
    let (Some((oldest, _)), true) = (oldest.records.first(), share < 1.0) else { return Ok(0) };
    let (first, last) = (oldest.revision.main, backend.latest_revision()?);
    Ok(last - (share * (last - first) as f64) as i64)
}

/// Reads a compaction mark from the `meta` bucket.
pub(crate) fn read_compaction_mark(backend: &Backend, mark: &[u8]) -> Result<Option<i64>, Error> {
    let Some(bytes) = backend.get(Bucket::Meta, mark)? else { return Ok(None) };
    let revision = RecordKey::parse(&bytes)?.revision.main;
    if revision == i64::MAX {
        return Err(Error::Damaged("the compaction mark has the largest possible revision".into()));
    }
    Ok(Some(revision))
}

/// Writes a compaction mark to the `meta` bucket.
pub(crate) fn write_compaction_mark(backend: &Backend, mark: &'static [u8], revision: i64) {
    let value = RecordKey::put(Revision::new(revision, 0)).encode();
    let value = Bytes::copy_from_slice(value.as_ref());
    backend.put(Bucket::Meta, Bytes::from_static(mark), value);
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use pintle_env::SimDisk;

    use super::*;
    use crate::Store;

    #[test]
    fn the_newest_values_stay_in_memory() {
        let backend =
            Backend::open(Arc::new(SimDisk::new(1)), Path::new("/db"), Default::default())
                .expect("the db file can be created");
        let mut store =
            Store::open(backend.clone(), Options::default()).expect("the store can be opened");
        let key = |number: u32| number.to_be_bytes();
        for number in 0..1000 {
            let mut txn = store.writer.txn();
            txn.put(&key(number), &[1; 1000], 0);
            txn.finish();
        }
        assert!(backend.seal(), "there are changes");
        backend.commit_sealed().expect("the disk works");
        let options = Options { value_budget_bytes: 500_000, ..Options::default() };
        let index = restore(&backend, options, PartialIndex::default())
            .expect("the db file is readable")
            .index;
        let evicted = |number| index.get(&key(number)).expect("it exists").is_value_evicted();
        let first_kept = (0..1000).find(|number| !evicted(*number)).expect("some values are kept");
        assert!((500..700).contains(&first_kept), "{first_kept}");
        assert!((first_kept..1000).all(|number| !evicted(number)));
        assert!(index.cached_value_bytes() <= 500_000);
    }
}
