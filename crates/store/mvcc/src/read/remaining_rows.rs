//! Large ranges that are read while the client receives them.
//!
//! However slow the client is, it gets all rows of its revision, and no compaction waits for it.
//! A compaction that would delete the revision first loads the rest of the rows into memory, where
//! etcd has them from the start.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use bytes::Bytes;
use pintle_env::Unpoisoned as _;

use super::range_scan::{MeasuredRows, RangeScan};
use super::read_ahead::{MIN_ROW_BYTES, ReadAhead};
use super::{Range, fields};
use crate::Error;
use crate::index::ScanRange;
use crate::store::Pin;

/// The size of a part, unless a single row is larger.
const PART_BYTES: usize = 256 << 10;
/// A smaller reservation of memory saves too few reads.
const MIN_READ_AHEAD_BYTES: usize = 2 * PART_BYTES;
/// The size of the large rows that are loaded together. They share no leaves, but a larger load
/// saves switches between threads, and lets the disk read several leaves at the same time.
const LARGE_ROWS_BYTES: usize = 8 * PART_BYTES;

/// The rows of a large range that are still to be read, at the revision of the first ones.
#[derive(Debug)]
pub struct RemainingRows {
    size: MeasuredRows,
    /// The next rows, which are loaded already.
    loaded: VecDeque<Bytes>,
    read_ahead: Option<ReadAhead>,
    has_rows_in_file: bool,
    /// Whether most rows are small and only in the db file, so that many share a leaf.
    shares_leaves: bool,
    source: Arc<Mutex<Source>>,
}

/// The place from which the remaining rows come.
#[derive(Debug)]
enum Source {
    Store(Box<Cursor>),
    Memory(VecDeque<Bytes>),
    /// The rows could not be loaded, for this reason.
    Failed(String),
}

/// The position of a read in the store.
#[derive(Debug, Clone)]
struct Cursor {
    request: Range,
    revision: i64,
    range: Option<ScanRange>,
    size: MeasuredRows,
    pin: Arc<Pin>,
}

/// The [`RemainingRows`] that read from a store, with their revisions.
#[derive(Debug, Default)]
pub(crate) struct OpenRanges(Mutex<Vec<(i64, Weak<Mutex<Source>>)>>);

impl OpenRanges {
    fn add(&self, revision: i64, source: &Arc<Mutex<Source>>) {
        let mut ranges = lock(&self.0);
        ranges.retain(|(_, source)| source.strong_count() > 0);
        ranges.push((revision, Arc::downgrade(source)));
    }

    /// Loads the rows of the reads below a revision into memory, which releases their pins.
    pub(crate) fn load_below(&self, revision: i64) {
        let below: Vec<_> = lock(&self.0).extract_if(.., |(at, _)| *at < revision).collect();
        for source in below.iter().filter_map(|(_, source)| source.upgrade()) {
            let cursor = match &*lock(&source) {
                Source::Store(cursor) => cursor.clone(),
                Source::Memory(_) | Source::Failed(_) => continue,
            };
            // Without the lock: the thread of the client serves others too, and may read on.
            let loaded = cursor.read_all();
            let mut source = lock(&source);
            let Source::Store(cursor) = &*source else { continue };
            *source = match loaded {
                Ok(mut rows) => {
                    rows.drain(..rows.len() - cursor.size.count);
                    Source::Memory(rows)
                }
                Err(error) => Source::Failed(error.to_string()),
            };
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unpoisoned()
}

impl RemainingRows {
    /// Returns the rows that a completed scan has measured after its `last` one.
    pub(super) fn after(scan: &RangeScan<'_>, last: &Bytes, pin: Pin) -> Option<Box<Self>> {
        if scan.measured.count == 0 {
            return None;
        }
        let (last, direction) = (last.slice_ref(fields(last).key), scan.request.direction());
        let pin = Arc::new(pin);
        let source = Arc::new(Mutex::new(Source::Store(Box::new(Cursor {
            request: scan.request.clone(),
            revision: scan.revision,
            range: Some(ScanRange::from(&scan.request.keys).beyond(last, direction)),
            size: scan.measured,
            pin: Arc::clone(&pin),
        }))));
        pin.store().open_ranges.add(scan.revision, &source);
        Some(Box::new(Self {
            size: scan.measured,
            loaded: VecDeque::new(),
            read_ahead: None,
            has_rows_in_file: scan.has_rows_in_file,
            shares_leaves: scan.small_rows_in_file > scan.measured.count / 2,
            source,
        }))
    }

    /// Returns the number of rows.
    pub fn count(&self) -> usize {
        self.size.count
    }

    /// Returns the size of the rows as fields of a `RangeResponse`, with tags and lengths.
    pub fn bytes(&self) -> usize {
        self.size.bytes
    }

    /// Returns whether the next part may have to wait for the disk, unless
    /// [`read_ahead`](Self::read_ahead) comes first.
    pub fn wants_read_ahead(&self) -> bool {
        self.has_rows_in_file && self.loaded.is_empty() && self.size.count > 0
    }

    /// Loads the next parts, if that is due: at least one, and more if there is memory for them.
    pub fn read_ahead(&mut self) -> Result<(), Error> {
        if !self.wants_read_ahead() {
            return Ok(());
        }
        if let Source::Store(cursor) = &*lock(&self.source) {
            let all = self.size.bytes.max(self.size.count * MIN_ROW_BYTES);
            let wanted = if self.shares_leaves { all } else { all.min(LARGE_ROWS_BYTES) };
            let taken = cursor.pin.store().read_ahead_budget.take(wanted);
            self.read_ahead = (taken.row_bytes() >= MIN_READ_AHEAD_BYTES).then_some(taken);
        }
        let reserved = self.read_ahead.as_ref().map_or(0, ReadAhead::row_bytes);
        let row_bytes = self.size.bytes / self.size.count;
        let bytes = PART_BYTES.max(reserved.div_ceil(MIN_ROW_BYTES) * row_bytes.min(MIN_ROW_BYTES));
        self.load(bytes..=bytes)
    }

    fn load(&mut self, bytes: RangeInclusive<usize>) -> Result<(), Error> {
        self.loaded = match &mut *lock(&self.source) {
            Source::Store(cursor) => cursor.read(bytes)?.into(),
            Source::Memory(rows) => std::mem::take(rows),
            Source::Failed(reason) => return Err(Error::Damaged(reason.clone())),
        };
        Ok(())
    }

    /// Reads the next rows, about 256 KiB. Returns none at the end.
    pub fn read_part(&mut self) -> Result<Vec<Bytes>, Error> {
        if self.loaded.is_empty() {
            // This ends with the first chunk of the index that has any rows at the revision.
            self.load(1..=PART_BYTES)?;
        }
        let (mut part, mut read) = (Vec::new(), MeasuredRows::default());
        while let Some(row) = self.loaded.pop_front_if(|_| read.bytes < PART_BYTES) {
            read.add(row.len());
            part.push(row);
        }
        self.size.count -= read.count;
        self.size.bytes -= read.bytes;
        if self.loaded.is_empty() {
            (self.loaded, self.read_ahead) = (VecDeque::new(), None);
        }
        Ok(part)
    }
}

impl Cursor {
    fn read_all(mut self) -> Result<VecDeque<Bytes>, Error> {
        let mut rows = VecDeque::with_capacity(self.size.count);
        while self.size.count > 0 {
            rows.extend(self.read(1..=PART_BYTES)?);
        }
        Ok(rows)
    }

    /// Reads rows of about this size, or the last ones.
    fn read(&mut self, bytes: RangeInclusive<usize>) -> Result<Vec<Bytes>, Error> {
        if self.size.count == 0 {
            return Ok(Vec::new());
        }
        let store = self.pin.store();
        let request = Range { limit: self.size.count as i64, ..self.request.clone() };
        let mut scan = RangeScan::new(&request, self.revision);
        scan.rest = self.range.take();
        while scan.row_bytes < *bytes.start() && scan.rest.is_some() {
            scan.collect_rows(&store.index(), *bytes.end());
        }
        let kvs = scan.finish(&store.backend, self.revision)?.kvs;
        self.range = scan.rest;
        self.subtract(&kvs)?;
        Ok(kvs)
    }

    /// Removes rows from the size, which callers have announced to the client.
    fn subtract(&mut self, kvs: &[Bytes]) -> Result<(), Error> {
        let mut read = MeasuredRows::default();
        kvs.iter().for_each(|kv| read.add(kv.len()));
        let count = self.size.count.checked_sub(read.count);
        let bytes = self.size.bytes.checked_sub(read.bytes);
        match (count, bytes) {
            (Some(count), Some(bytes)) if !kvs.is_empty() && (count == 0) == (bytes == 0) => {
                self.size = MeasuredRows { count, bytes };
                Ok(())
            }
            _ => Err(Error::Damaged(format!("the rows of revision {} differ", self.revision))),
        }
    }
}
