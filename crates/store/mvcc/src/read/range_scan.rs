//! The read of one range: it scans the index in chunks, and loads values at the end.
//!
//! The index has all fields except values. So the db file is read only for the rows of the reply,
//! unless they are sorted by value.

use std::cmp::Reverse;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::read_ahead::MIN_ROW_BYTES;
use super::{Range, RangeResult, SortTarget, fields};
use crate::index::{Direction, Index, KeyEntry, SCAN_CHUNK, ScanRange, StateAt};
use crate::kv::{KvFields, field_len};
use crate::{Backend, Error, KeyRange, Revision};

/// Rows below this size share their leaves of the db file with others.
const SMALL_ROW_BYTES: usize = 2 << 10;

/// The state of a range read.
pub(super) struct RangeScan<'a> {
    pub(super) request: &'a Range,
    pub(super) revision: i64,
    /// The range in which rows are still to be read.
    pub(super) rest: Option<ScanRange>,
    /// The range in which keys are only to be counted.
    to_count: Option<ScanRange>,
    count: usize,
    pub(super) rows: Vec<Row>,
    /// The size of `rows` with their values, not counting those that are sorted already.
    pub(super) row_bytes: usize,
    /// The size from which on further rows are only measured.
    pub(super) max_bytes: usize,
    pub(super) measured: MeasuredRows,
    /// Whether a measured row is only in the db file.
    pub(super) has_rows_in_file: bool,
    /// The number of such rows that are small.
    pub(super) small_rows_in_file: usize,
    /// In a sorted read, the rank from which on a row is beyond the limit.
    cutoff: Option<i64>,
    /// True if there are rows beyond the limit.
    has_more: bool,
}

#[derive(Debug)]
pub(super) struct Row {
    /// The encoded `KeyValue`. Until it is loaded, it has only the fields that a sort needs.
    pub(super) kv: Bytes,
    /// The record that is still to be loaded.
    pub(super) in_file: Option<Revision>,
}

/// The number and size of rows that are not in memory.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct MeasuredRows {
    pub(super) count: usize,
    /// Their size as fields of a `RangeResponse`.
    pub(super) bytes: usize,
}

impl MeasuredRows {
    pub(super) fn add(&mut self, row_bytes: usize) {
        self.count += 1;
        self.bytes += field_len(row_bytes);
    }
}

impl<'a> RangeScan<'a> {
    pub(super) fn new(request: &'a Range, revision: i64) -> Self {
        let needs_scan = !matches!(request.keys, KeyRange::Single(_)) && !request.keys.is_empty();
        let range = needs_scan.then(|| ScanRange::from(&request.keys));
        let (rest, to_count) = if request.count_only { (None, range) } else { (range, None) };
        Self {
            request,
            revision,
            rest,
            to_count,
            count: 0,
            rows: Vec::new(),
            row_bytes: 0,
            max_bytes: usize::MAX,
            measured: MeasuredRows::default(),
            has_rows_in_file: false,
            small_rows_in_file: 0,
            cutoff: None,
            has_more: false,
        }
    }

    /// Handles a range that consists of one key.
    pub(super) fn read_single_key(&mut self, index: &Index, key: &[u8]) {
        let Some(entry) = index.get(key) else { return };
        if self.request.count_only {
            self.count = usize::from(entry.is_live_at(self.revision));
        } else {
            self.add_row(entry);
        }
    }

    /// Scans the next chunk of the index. Returns true when the scan is complete.
    pub(super) fn step(&mut self, index: &Index) -> bool {
        self.collect_rows(index, usize::MAX);
        if let Some(range) = self.to_count.take() {
            let counted = index.count(&range, self.revision, SCAN_CHUNK);
            self.count += counted.count;
            self.to_count = counted.rest;
        }
        self.rest.is_none() && self.to_count.is_none()
    }

    /// Adds the rows of up to 1000 keys, and stops when the rows have `enough_bytes`.
    pub(super) fn collect_rows(&mut self, index: &Index, enough_bytes: usize) {
        let Some(range) = self.rest.take() else { return };
        let (direction, is_sorted) = (self.request.direction(), self.request.sort().is_some());
        let mut remaining = SCAN_CHUNK;
        let flow = index.visit_in(direction, &range, self.revision, &mut |entry| {
            self.add_row(entry);
            remaining -= 1;
            match remaining > 0 && self.row_bytes < enough_bytes && (is_sorted || !self.has_more) {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(entry.shared_key()),
            }
        });
        let rest = flow.break_value().map(|last| range.beyond(last, direction));
        if self.has_more && !is_sorted { self.to_count = rest } else { self.rest = rest }
    }

    fn add_row(&mut self, entry: &KeyEntry) {
        let (request, Some(state)) = (self.request, entry.at(self.revision)) else { return };
        self.count += 1;
        if request.has_filters() && !request.matches_filters(&state.fields()) {
            return;
        }
        let is_beyond_limit = match request.sort() {
            None => self.rows.len() + self.measured.count == request.limit(),
            Some(_) => self.cutoff.is_some_and(|cutoff| self.rank(&state.fields()) >= Some(cutoff)),
        };
        if is_beyond_limit {
            self.has_more = true;
        } else if self.row_bytes >= self.max_bytes {
            let bytes = state.encoded_len(!request.needs_no_values());
            self.measured.add(bytes);
            let is_in_file = !request.needs_no_values() && state.record().is_some();
            self.has_rows_in_file |= is_in_file;
            self.small_rows_in_file += usize::from(is_in_file && bytes < SMALL_ROW_BYTES);
        } else if request.needs_no_values() {
            self.push(state.without_value(), None);
        } else if let StateAt::Cached(kv) = state {
            self.push(kv.clone(), None);
        } else {
            let kv = if request.sort().is_some() { state.without_value() } else { Bytes::new() };
            self.row_bytes += state.encoded_len(true) - kv.len();
            self.push(kv, state.record());
        }
    }

    fn push(&mut self, kv: Bytes, in_file: Option<Revision>) {
        self.row_bytes += kv.len();
        self.rows.push(Row { kv, in_file });
    }

    /// Returns the number by which a row is sorted in ascending order, if the target is a number.
    fn rank(&self, fields: &KvFields<'_>) -> Option<i64> {
        let (target, direction) = self.request.sort()?;
        let number = match target {
            SortTarget::Version => fields.version,
            SortTarget::Create => fields.create_revision,
            SortTarget::Mod => fields.mod_revision,
            SortTarget::Key | SortTarget::Value => return None,
        };
        Some(if direction == Direction::Descending { !number } else { number })
    }

    /// Reads the missing values. The lock of the index must not be held.
    pub(super) fn load_values(&mut self, backend: &Backend) -> Result<(), Error> {
        let revisions = Vec::from_iter(self.rows.iter().filter_map(|row| row.in_file));
        if revisions.is_empty() {
            return Ok(());
        }
        let unloaded = self.rows.iter_mut().filter(|row| row.in_file.is_some());
        for (row, record) in unloaded.zip(backend.records(&revisions)?) {
            // The size that was measured is that of the canonical encoding.
            let fields = KvFields::parse(&record)?;
            let kv = if fields.encoded_len() == record.len() { record } else { fields.encode() };
            *row = Row { kv, in_file: None };
        }
        Ok(())
    }

    /// Limits the memory of a sorted read between its steps. A sort by value first collects rows of
    /// `load_bytes`, so that many of them share a leaf.
    pub(super) fn drop_rows_if_many(
        &mut self,
        backend: &Backend,
        load_bytes: usize,
    ) -> Result<(), Error> {
        let is_worthwhile = self.row_bytes.max(self.rows.len() * MIN_ROW_BYTES) >= load_bytes;
        if self.request.sort().is_some()
            && self.rows.len() / 2 > self.request.limit()
            && is_worthwhile
        {
            self.row_bytes = 0;
            self.sort_and_drop_rows(backend)?;
        }
        Ok(())
    }

    /// Sorts stably: rows with equal sort keys stay in key order, even if the sort is descending.
    fn sort_and_drop_rows(&mut self, backend: &Backend) -> Result<(), Error> {
        let Some((target, direction)) = self.request.sort() else { return Ok(()) };
        if target == SortTarget::Value {
            self.load_values(backend)?;
        }
        let (mut rows, limit) = (std::mem::take(&mut self.rows), self.request.limit());
        let value = |row: &Row| row.kv.slice_ref(fields(&row.kv).value);
        match (target, direction) {
            (SortTarget::Value, Direction::Ascending) => rows.sort_by_cached_key(value),
            (SortTarget::Value, _) => rows.sort_by_cached_key(|row| Reverse(value(row))),
            _ => rows.sort_by_cached_key(|row| self.rank(&fields(&row.kv)).unwrap_or_default()),
        }
        if rows.len() > limit {
            rows.truncate(limit);
            self.has_more = true;
            self.cutoff = rows.last().and_then(|row| self.rank(&fields(&row.kv)));
        }
        self.rows = rows;
        Ok(())
    }

    /// Completes the rows of a scan that has ended. The lock of the index must not be held.
    pub(super) fn finish(&mut self, backend: &Backend, current: i64) -> Result<RangeResult, Error> {
        self.sort_and_drop_rows(backend)?;
        self.load_values(backend)?;
        let mut kvs = Vec::from_iter(std::mem::take(&mut self.rows).into_iter().map(|row| row.kv));
        if self.request.keys_only && !self.request.needs_no_values() {
            kvs.iter_mut().for_each(|kv| *kv = KvFields { value: &[], ..fields(kv) }.encode());
        }
        Ok(RangeResult { kvs, count: self.count as i64, more: self.has_more, revision: current })
    }
}
