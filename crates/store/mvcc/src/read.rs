mod prefixes;
mod range_scan;
mod range_size;
mod read_ahead;
mod remaining_rows;

use std::sync::Arc;

use bytes::Bytes;

use crate::index::{Direction, ScanRange};
use crate::kv::KvFields;
use crate::restore::{FINISHED_COMPACTION, read_compaction_mark};
use crate::store::Shared;
use crate::{Backend, Error, KeyRange};
use range_scan::RangeScan;
use read_ahead::ReadAhead;

pub use prefixes::MAX_DIRECTORIES;
pub use range_size::RangeSize;
pub(crate) use read_ahead::ReadAheadBudget;
pub(crate) use remaining_rows::OpenRanges;
pub use remaining_rows::RemainingRows;

/// Reads the store, from any thread. Clones are cheap and read the same store.
#[derive(Debug, Clone)]
pub struct Reader {
    pub(crate) shared: Arc<Shared>,
}

/// The sort order of a range response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SortOrder {
    /// By key; if another sort target is given, ascending by that target.
    #[default]
    None,
    /// Smallest first.
    Ascend,
    /// Greatest first.
    Descend,
}

impl SortOrder {
    fn direction(self) -> Direction {
        if self == Self::Descend { Direction::Descending } else { Direction::Ascending }
    }
}

/// The field by which a range response is sorted. Rows with equal fields are sorted by key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// The version: the number of puts since the key was created.
    Version,
    /// The create revision.
    Create,
    /// The mod revision.
    Mod,
    /// The value, bytewise.
    Value,
}

/// A range request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Range {
    /// The requested keys.
    pub keys: KeyRange,
    /// The revision to read; 0 or less for the current one.
    pub revision: i64,
    /// The maximum number of rows; 0 or less for no limit.
    pub limit: i64,
    /// Return only the number of keys. Limit and filters are ignored then.
    pub count_only: bool,
    /// Return rows without values.
    pub keys_only: bool,
    /// The sort order.
    pub order: SortOrder,
    /// The field to sort by.
    pub target: SortTarget,
    /// Only rows with at least this mod revision; 0 for all.
    pub min_mod_revision: i64,
    /// Only rows with at most this mod revision; 0 for all.
    pub max_mod_revision: i64,
    /// Only rows with at least this create revision; 0 for all.
    pub min_create_revision: i64,
    /// Only rows with at most this create revision; 0 for all.
    pub max_create_revision: i64,
}

impl Range {
    /// Creates a request for all rows of a range at the current revision.
    pub fn of(keys: KeyRange) -> Self {
        Self {
            keys,
            revision: 0,
            limit: 0,
            count_only: false,
            keys_only: false,
            order: SortOrder::None,
            target: SortTarget::Key,
            min_mod_revision: 0,
            max_mod_revision: 0,
            min_create_revision: 0,
            max_create_revision: 0,
        }
    }

    fn has_filters(&self) -> bool {
        let bounds = [
            self.min_mod_revision,
            self.max_mod_revision,
            self.min_create_revision,
            self.max_create_revision,
        ];
        bounds.iter().any(|bound| *bound != 0)
    }

    /// Returns true if the rows are read in the order of the response, without dropping any.
    fn is_in_index_order(&self) -> bool {
        self.sort().is_none() && !self.has_filters()
    }

    fn matches_filters(&self, fields: &KvFields<'_>) -> bool {
        let not_above = |value, max| max == 0 || value <= max;
        let not_below = |value, min| min == 0 || value >= min;
        not_above(fields.mod_revision, self.max_mod_revision)
            && not_below(fields.mod_revision, self.min_mod_revision)
            && not_above(fields.create_revision, self.max_create_revision)
            && not_below(fields.create_revision, self.min_create_revision)
    }

    /// Returns the sort that follows the scan, if the target is not the key.
    fn sort(&self) -> Option<(SortTarget, Direction)> {
        (self.target != SortTarget::Key).then_some((self.target, self.order.direction()))
    }

    /// Returns the direction of the scan.
    fn direction(&self) -> Direction {
        if self.sort().is_some() { Direction::Ascending } else { self.order.direction() }
    }

    /// Returns the limit as a number of rows; `usize::MAX` for no limit.
    fn limit(&self) -> usize {
        match self.limit {
            ..=0 => usize::MAX,
            limit => usize::try_from(limit).unwrap_or(usize::MAX),
        }
    }

    /// Returns the number of rows to read. This is the limit plus one, to find out whether there
    /// are more rows. It is all rows if they are sorted or filtered afterwards.
    fn rows_to_fetch(&self) -> usize {
        if self.is_in_index_order() { self.limit().saturating_add(1) } else { usize::MAX }
    }

    /// Returns true if the rows need no value, so the index has all that is needed.
    fn needs_no_values(&self) -> bool {
        self.keys_only && self.target != SortTarget::Value
    }
}

/// The result of a [`Range`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RangeResult {
    /// The rows: encoded `mvccpb.KeyValue`s.
    pub kvs: Vec<Bytes>,
    /// The number of existing keys in the range, regardless of limit and filters.
    pub count: i64,
    /// True if there are more rows than the limit allows.
    pub more: bool,
    /// The current revision at the time of the read.
    pub revision: i64,
}

impl Reader {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Reads a range.
    pub fn range(&self, request: &Range) -> Result<RangeResult, Error> {
        self.shared.range(request, None)
    }

    /// Reads a range like [`range`](Self::range), but returns rows only up to a size of about
    /// `max_bytes`. The others are measured, and can be read later at the same revision. Rows that
    /// are filtered, or sorted by another field than the key, are returned at once.
    pub fn range_up_to(
        &self,
        request: &Range,
        max_bytes: usize,
    ) -> Result<(RangeResult, Option<Box<RemainingRows>>), Error> {
        self.shared.range_up_to(request, None, max_bytes)
    }

    /// Loads all [`RemainingRows`] into memory, so that they do not keep this store open.
    pub fn load_remaining_rows(&self) {
        self.shared.open_ranges.load_below(i64::MAX);
    }

    /// Returns an upper bound of the number of rows that [`range`](Self::range) will read, counted
    /// up to `limit`. This is quick; callers use it to move long reads to another thread.
    pub fn estimate_rows(&self, request: &Range, limit: usize) -> usize {
        if matches!(request.keys, KeyRange::Single(_)) {
            return 1;
        }
        let rows_to_fetch = request.rows_to_fetch();
        let counts_now = request.count_only && request.revision <= 0;
        if rows_to_fetch <= limit || counts_now {
            return rows_to_fetch.min(limit);
        }
        let index = self.shared.index();
        let counted = index.count(&ScanRange::from(&request.keys), self.current_revision(), limit);
        if counted.rest.is_some() { limit.saturating_add(1) } else { counted.count }
    }

    /// Returns the current revision.
    pub fn current_revision(&self) -> i64 {
        self.shared.current()
    }

    /// Returns the revision of the last compaction, -1 if there was none. It is the oldest revision
    /// that can be read.
    pub fn compact_revision(&self) -> i64 {
        self.shared.compacted()
    }

    /// Returns true if a compaction is unfinished, and none to this revision or beyond is finished.
    pub fn is_compacting_to(&self, revision: i64) -> Result<bool, Error> {
        let finished = read_compaction_mark(self.backend(), FINISHED_COMPACTION)?;
        Ok(finished.unwrap_or(-1) < revision.min(self.compact_revision()))
    }

    /// Returns the encoded `mvccpb.KeyValue` of a key at a revision, or `None` if it did not exist
    /// then.
    pub fn kv_at(&self, key: &[u8], revision: i64) -> Result<Option<Bytes>, Error> {
        if revision <= 0 {
            return Ok(None);
        }
        let keys = KeyRange::Single(Bytes::copy_from_slice(key));
        let ranged = self.range(&Range { revision, ..Range::of(keys) })?;
        Ok(ranged.kvs.into_iter().next())
    }

    /// Returns the number of keys that exist now.
    pub fn live_keys(&self) -> usize {
        self.shared.index().live()
    }

    /// Returns the memory used by cached values, in bytes.
    pub fn cached_value_bytes(&self) -> usize {
        self.shared.index().cached_value_bytes()
    }

    /// Returns the backend of the store.
    pub fn backend(&self) -> &Backend {
        &self.shared.backend
    }
}

impl Shared {
    /// Reads a range with `current` as the current revision; `None` for the published one.
    pub(crate) fn range(
        self: &Arc<Self>,
        request: &Range,
        current: Option<i64>,
    ) -> Result<RangeResult, Error> {
        self.range_up_to(request, current, usize::MAX).map(|(result, _)| result)
    }

    /// Reads a range, and returns rows up to a size of about `max_bytes`.
    ///
    /// The lock of the index is held for about 1000 keys at a time. In between the revision is
    /// pinned, so that a compaction does not delete what the rest of the read needs.
    fn range_up_to(
        self: &Arc<Self>,
        request: &Range,
        current: Option<i64>,
        max_bytes: usize,
    ) -> Result<(RangeResult, Option<Box<RemainingRows>>), Error> {
        let index = self.index();
        let current = current.unwrap_or_else(|| self.current());
        let revision = self.resolve_revision(request.revision, current)?;
        let mut scan = RangeScan::new(request, revision);
        if request.is_in_index_order() {
            scan.max_bytes = max_bytes;
        }
        // Only reads of single keys bring values back into memory. A list would displace the rest.
        let mut evicted = None;
        if let KeyRange::Single(key) = &request.keys {
            scan.read_single_key(&index, key);
            let is_current = request.revision <= 0 && !request.keys_only;
            let record = scan.rows.first().and_then(|row| row.in_file);
            evicted = record.filter(|_| is_current).map(|at| (key, at));
        }
        let mut is_done = scan.step(&index);
        let reads_more = scan.measured.count > 0 || scan.rows.iter().any(|it| it.in_file.is_some());
        let pin = (!is_done || reads_more).then(|| self.pin(revision));
        drop(index);
        let sorts_by_value = !is_done && request.target == SortTarget::Value;
        let read_ahead = sorts_by_value.then(|| self.read_ahead_budget.take(usize::MAX));
        let load_bytes = read_ahead.as_ref().map_or(0, ReadAhead::row_bytes);
        while !is_done {
            scan.drop_rows_if_many(&self.backend, load_bytes)?;
            is_done = scan.step(&self.index());
        }
        let result = scan.finish(&self.backend, current)?;
        if let Some(((key, revision), record)) = evicted.zip(result.kvs.first()) {
            self.cache_value(key, revision, record);
        }
        let remaining = pin.and_then(|pin| RemainingRows::after(&scan, result.kvs.last()?, pin));
        Ok((result, remaining))
    }

    /// Returns the revision that a request refers to. The caller must hold the lock of the index.
    pub(crate) fn resolve_revision(&self, requested: i64, current: i64) -> Result<i64, Error> {
        let revision = if requested <= 0 { current } else { requested };
        if revision > current {
            Err(Error::FutureRevision)
        } else if revision < self.compacted() {
            Err(Error::Compacted)
        } else {
            Ok(revision)
        }
    }
}

/// All rows were parsed successfully when they were read.
fn fields(kv: &Bytes) -> KvFields<'_> {
    KvFields::parse(kv).unwrap_or_default()
}
