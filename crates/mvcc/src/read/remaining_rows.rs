//! Large ranges that are read while the client receives them.
//!
//! However slow the client is, it gets all rows of its revision, and no compaction waits for it.
//! A compaction that would delete the revision first loads the rest of the rows into memory, where
//! etcd has them from the start.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;

use super::{MeasuredRows, Range, RangeScan, fields};
use crate::Error;
use crate::index::ScanRange;
use crate::store::Pin;

/// The size of a part, unless a single row is larger.
const PART_BYTES: usize = 256 << 10;
/// The smallest assumed size of a row that is not in memory. Rows that are much larger than the
/// average may follow each other, so this limits their number in a part.
const MIN_UNLOADED_ROW_BYTES: usize = 4 << 10;

/// The rows of a large range that are still to be read, at the revision of the first ones.
#[derive(Debug)]
pub struct RemainingRows {
    size: MeasuredRows,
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
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl RemainingRows {
    /// Returns the rows that a completed scan has measured and dropped.
    pub(super) fn after(scan: &RangeScan<'_>, pin: Pin) -> Option<Box<Self>> {
        let last = scan.kvs.last().filter(|_| scan.dropped.count > 0)?;
        let last = last.slice_ref(fields(last).key);
        let pin = Arc::new(pin);
        let source = Arc::new(Mutex::new(Source::Store(Box::new(Cursor {
            request: scan.request.clone(),
            revision: scan.revision,
            range: Some(ScanRange::from(&scan.request.keys).after(last)),
            size: scan.dropped,
            pin: Arc::clone(&pin),
        }))));
        pin.store().open_ranges.add(scan.revision, &source);
        Some(Box::new(Self { size: scan.dropped, source }))
    }

    /// Returns the number of rows.
    pub fn count(&self) -> usize {
        self.size.count
    }

    /// Returns the size of the rows as fields of a `RangeResponse`, with tags and lengths.
    pub fn bytes(&self) -> usize {
        self.size.bytes
    }

    /// Reads the next rows, about 256 KiB. Returns none at the end.
    pub fn read_part(&mut self) -> Result<Vec<Bytes>, Error> {
        match &mut *lock(&self.source) {
            Source::Store(cursor) => cursor.read_part().inspect(|_| self.size = cursor.size),
            Source::Memory(rows) => {
                let (mut part, mut read) = (Vec::new(), MeasuredRows::default());
                while let Some(row) = rows.pop_front_if(|_| read.bytes < PART_BYTES) {
                    read.add(&row);
                    part.push(row);
                }
                self.size = MeasuredRows { count: rows.len(), bytes: self.size.bytes - read.bytes };
                Ok(part)
            }
            Source::Failed(reason) => Err(Error::Damaged(reason.clone())),
        }
    }
}

impl Cursor {
    fn read_all(mut self) -> Result<VecDeque<Bytes>, Error> {
        let mut rows = VecDeque::with_capacity(self.size.count);
        while self.size.count > 0 {
            rows.extend(self.read_part()?);
        }
        Ok(rows)
    }

    fn read_part(&mut self) -> Result<Vec<Bytes>, Error> {
        if self.size.count == 0 {
            return Ok(Vec::new());
        }
        let store = self.pin.store();
        let mut scan = RangeScan::new(&self.request, self.revision);
        scan.rows_to_fetch = self.size.count;
        let average = self.size.bytes / self.size.count;
        scan.unloaded_row_bytes = average.max(MIN_UNLOADED_ROW_BYTES);
        scan.rest = self.range.take();
        // Keys that did not exist at the revision may have filled the chunk.
        while scan.kvs.is_empty()
            && let Some(range) = scan.rest.take()
        {
            scan.collect_rows(&store.index(), range, PART_BYTES);
            scan.load_values(&store.backend)?;
        }
        let RangeScan { kvs, rest, .. } = scan;
        self.range = rest;
        self.subtract(&kvs)?;
        Ok(kvs)
    }

    /// Removes rows from the size, which callers have announced to the client.
    fn subtract(&mut self, kvs: &[Bytes]) -> Result<(), Error> {
        let mut read = MeasuredRows::default();
        kvs.iter().for_each(|kv| read.add(kv));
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
