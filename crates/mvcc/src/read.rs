mod prefixes;
mod range_size;
mod remaining_rows;

use std::cmp::Reverse;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;

use crate::index::{Index, KeyEntry, SCAN_CHUNK, ScanRange, StateAt};
use crate::kv::{KvFields, field_len};
use crate::restore::{FINISHED_COMPACTION, read_compaction_mark};
use crate::store::Shared;
use crate::{Backend, Error, KeyRange, Revision};

pub use prefixes::MAX_DIRECTORIES;
pub use range_size::RangeSize;
pub(crate) use remaining_rows::OpenRanges;
pub use remaining_rows::RemainingRows;

/// The number of rows that a read in parts loads from the db file at a time. Their size is unknown.
const MAX_UNLOADED_ROWS: usize = 64;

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
        self.sort_target_and_direction().is_none() && !self.has_filters()
    }

    fn matches_filters(&self, fields: &KvFields<'_>) -> bool {
        let not_above = |value, max| max == 0 || value <= max;
        let not_below = |value, min| min == 0 || value >= min;
        not_above(fields.mod_revision, self.max_mod_revision)
            && not_below(fields.mod_revision, self.min_mod_revision)
            && not_above(fields.create_revision, self.max_create_revision)
            && not_below(fields.create_revision, self.min_create_revision)
    }

    /// Returns the field to sort by and whether to sort descending, or `None` if the order of the
    /// index is already the requested one.
    fn sort_target_and_direction(&self) -> Option<(SortTarget, bool)> {
        match (self.target, self.order) {
            (SortTarget::Key, SortOrder::None | SortOrder::Ascend) => None,
            (target, order) => Some((target, order == SortOrder::Descend)),
        }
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
    /// are sorted or filtered are returned at once.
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
        let mut index = self.index();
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
            evicted = scan.unloaded.first().filter(|_| is_current).map(|(_, at)| (key, *at));
        }
        let mut pin = None;
        loop {
            let done = scan.step(&index);
            if !done || !scan.unloaded.is_empty() || scan.found_bytes > scan.max_bytes {
                pin.get_or_insert_with(|| self.pin(revision));
            }
            drop(index);
            scan.load_values(&self.backend)?;
            if done {
                if let Some(((key, revision), record)) = evicted.zip(scan.kvs.first()) {
                    self.cache_value(key, revision, record);
                }
                let remaining = pin.and_then(|pin| RemainingRows::after(&scan, pin));
                return Ok((scan.finish(current), remaining));
            }
            index = self.index();
        }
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

/// The state of a range read that scans the index in chunks.
struct RangeScan<'a> {
    request: &'a Range,
    revision: i64,
    /// The range in which rows are still to be read.
    rest: Option<ScanRange>,
    /// The range in which keys are only to be counted.
    to_count: Option<ScanRange>,
    rows_to_fetch: usize,
    count: usize,
    kvs: Vec<Bytes>,
    /// The number of rows in `kvs` that are complete: value loaded and filters applied.
    completed: usize,
    /// Positions in `kvs` whose values have to be read from the backend, with their revisions.
    unloaded: Vec<(usize, Revision)>,
    /// True if rows beyond the limit were dropped.
    has_more: bool,
    /// The size of the rows found so far.
    found_bytes: usize,
    /// The size with which rows count that have to be read from the backend.
    unloaded_row_bytes: usize,
    /// The size from which on rows are measured and dropped.
    max_bytes: usize,
    /// The size of the complete rows in `kvs`, if `max_bytes` is set.
    kept_bytes: usize,
    /// The rows that were measured and dropped.
    dropped: MeasuredRows,
}

/// The number and size of rows that are not in memory.
#[derive(Debug, Clone, Copy, Default)]
struct MeasuredRows {
    count: usize,
    /// Their size as fields of a `RangeResponse`.
    bytes: usize,
}

impl MeasuredRows {
    fn add(&mut self, kv: &Bytes) {
        self.count += 1;
        self.bytes += field_len(kv.len());
    }
}

impl<'a> RangeScan<'a> {
    fn new(request: &'a Range, revision: i64) -> Self {
        let needs_scan = !matches!(request.keys, KeyRange::Single(_)) && !request.keys.is_empty();
        let range = needs_scan.then(|| ScanRange::from(&request.keys));
        let (rest, to_count) = if request.count_only { (None, range) } else { (range, None) };
        let rows_to_fetch = request.rows_to_fetch();
        Self {
            request,
            revision,
            rest,
            to_count,
            rows_to_fetch,
            count: 0,
            kvs: Vec::new(),
            completed: 0,
            unloaded: Vec::new(),
            has_more: false,
            found_bytes: 0,
            unloaded_row_bytes: 0,
            max_bytes: usize::MAX,
            kept_bytes: 0,
            dropped: MeasuredRows::default(),
        }
    }

    /// Handles a range that consists of one key.
    fn read_single_key(&mut self, index: &Index, key: &[u8]) {
        let Some(entry) = index.get(key) else { return };
        if self.request.count_only {
            self.count = usize::from(entry.is_live_at(self.revision));
        } else {
            self.add_row(entry);
        }
    }

    /// Scans the next chunk of the index. Returns true when the scan is complete.
    fn step(&mut self, index: &Index) -> bool {
        if let Some(range) = self.rest.take() {
            self.collect_rows(index, range, usize::MAX);
        }
        if self.rest.is_none()
            && let Some(range) = self.to_count.take()
        {
            let counted = index.count(&range, self.revision, SCAN_CHUNK);
            self.count += counted.count;
            self.to_count = counted.rest;
        }
        self.rest.is_none() && self.to_count.is_none()
    }

    /// Adds the rows of up to 1000 keys, and stops when the rows found so far reach `max_bytes`.
    fn collect_rows(&mut self, index: &Index, range: ScanRange, max_bytes: usize) {
        let mut remaining = SCAN_CHUNK;
        let revision = self.revision;
        let flow = index.visit(&range, revision, &mut |entry| {
            self.add_row(entry);
            remaining -= 1;
            let is_full = self.found_bytes >= max_bytes
                || (self.max_bytes < usize::MAX && self.unloaded.len() >= MAX_UNLOADED_ROWS);
            if remaining > 0 && self.rows_to_fetch > 0 && !is_full {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(entry.shared_key())
            }
        });
        if let ControlFlow::Break(last) = flow {
            let rest = Some(range.after(last));
            if self.rows_to_fetch > 0 { self.rest = rest } else { self.to_count = rest }
        }
    }

    fn add_row(&mut self, entry: &KeyEntry) {
        let kv = match entry.at(self.revision) {
            StateAt::Absent => return,
            StateAt::Cached(kv) => kv.clone(),
            StateAt::ValueEvicted(without_value, _) if self.request.needs_no_values() => {
                without_value.clone()
            }
            StateAt::ValueEvicted(_, revision) | StateAt::Historical(revision) => {
                self.unloaded.push((self.kvs.len(), revision));
                self.found_bytes += self.unloaded_row_bytes;
                Bytes::new()
            }
        };
        self.found_bytes += kv.len();
        self.kvs.push(kv);
        self.count += 1;
        self.rows_to_fetch -= 1;
    }

    /// Reads missing values from the backend and applies the filters. The lock of the index is not
    /// held.
    fn load_values(&mut self, backend: &Backend) -> Result<(), Error> {
        if !self.unloaded.is_empty() {
            let revisions: Vec<Revision> = self.unloaded.iter().map(|(_, at)| *at).collect();
            let records = backend.records(&revisions)?;
            for ((row, _), record) in self.unloaded.drain(..).zip(records) {
                KvFields::parse(&record)?;
                self.kvs[row] = record;
            }
        }
        if self.request.has_filters() {
            let mut row = 0;
            self.kvs.retain(|kv| {
                row += 1;
                row <= self.completed || self.request.matches_filters(&fields(kv))
            });
        }
        if self.request.needs_no_values() {
            self.kvs[self.completed..].iter_mut().for_each(strip_value);
        }
        if self.max_bytes < usize::MAX {
            self.drop_rows_beyond_max_bytes();
        }
        self.completed = self.kvs.len();
        self.drop_rows_beyond_limit();
        Ok(())
    }

    /// Measures the new rows, and keeps those that begin before `max_bytes`.
    fn drop_rows_beyond_max_bytes(&mut self) {
        let limit = self.request.limit();
        let mut kept = self.completed;
        for kv in &self.kvs[self.completed..] {
            if self.kept_bytes < self.max_bytes {
                self.kept_bytes += kv.len();
                kept += 1;
            } else if kept + self.dropped.count < limit {
                self.dropped.add(kv);
            } else {
                self.has_more = true;
            }
        }
        self.kvs.truncate(kept);
    }

    /// Limits the memory of a sorted read: rows that already sort after the limit cannot be in the
    /// result.
    fn drop_rows_beyond_limit(&mut self) {
        let limit = self.request.limit();
        if self.request.sort_target_and_direction().is_some()
            && self.kvs.len() / 4 > limit.max(SCAN_CHUNK)
        {
            self.sort();
            self.kvs.truncate(limit);
            self.has_more = true;
            self.completed = self.kvs.len();
        }
    }

    fn sort(&mut self) {
        let Some((target, descend)) = self.request.sort_target_and_direction() else { return };
        let kvs = &mut self.kvs;
        match target {
            SortTarget::Key => sort_by(kvs, descend, |kv| kv.slice_ref(fields(kv).key)),
            SortTarget::Version => sort_by(kvs, descend, |kv| fields(kv).version),
            SortTarget::Create => sort_by(kvs, descend, |kv| fields(kv).create_revision),
            SortTarget::Mod => sort_by(kvs, descend, |kv| fields(kv).mod_revision),
            SortTarget::Value => sort_by(kvs, descend, |kv| kv.slice_ref(fields(kv).value)),
        }
    }

    fn finish(mut self, current: i64) -> RangeResult {
        self.sort();
        let limit = self.request.limit();
        let more = self.has_more || self.kvs.len() > limit;
        self.kvs.truncate(limit);
        if self.request.keys_only && !self.request.needs_no_values() {
            self.kvs.iter_mut().for_each(strip_value);
        }
        RangeResult { kvs: self.kvs, count: self.count as i64, more, revision: current }
    }
}

/// Sorts stably: rows with equal sort keys stay in key order, even if the sort is descending.
fn sort_by<K: Ord>(kvs: &mut [Bytes], descend: bool, sort_key: impl Fn(&Bytes) -> K) {
    match descend {
        true => kvs.sort_by_cached_key(|kv| Reverse(sort_key(kv))),
        false => kvs.sort_by_cached_key(sort_key),
    }
}

/// All rows were parsed successfully when they were read.
fn fields(kv: &Bytes) -> KvFields<'_> {
    KvFields::parse(kv).unwrap_or_default()
}

fn strip_value(kv: &mut Bytes) {
    let parsed = fields(kv);
    if !parsed.value.is_empty() {
        *kv = KvFields { value: &[], ..parsed }.encode();
    }
}
