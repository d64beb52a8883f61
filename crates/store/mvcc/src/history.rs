//! Reads past changes for watchers.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;

use crate::hash::LOOKUP_CHUNK;
use crate::index::{Change, SCAN_CHUNK, ScanRange, StateAt};
use crate::kv::{KvFields, canonical_key_bytes};
use crate::record::RecordKey;
use crate::{
    Error, Event, EventKind, EventPrevKv, History, HistoryError, KeyChanges, KeyRange, Reader,
    Revision,
};

/// The maximum number of records that are read at a time.
const READ_CHUNK: usize = 1001;

/// The maximum number of changes that [`Reader::history_of_range`] reads one by one.
const MAX_POINT_READS: usize = 64;
/// The lower bound of that limit, because a scan of even one revision can be very long.
const MIN_POINT_READS: usize = 4;
/// Reading one change by its revision costs about as much as reading this many in a sequential
/// scan.
const SEQUENTIAL_READS_PER_POINT_READ: usize = 16;

impl Reader {
    /// Returns the changes of up to `limit` revisions, starting at `from`. Revisions are complete
    /// and ascending. If there are fewer than `limit`, no others existed up to the revision that
    /// was current when the call began.
    pub fn history(&self, from: i64, limit: usize) -> Result<Vec<Event>, Error> {
        let current = self.current_revision();
        self.check_not_compacted(from)?;
        let mut events = Vec::new();
        let mut revisions = 0;
        let mut last = 0;
        let mut start = Some(RecordKey::put(Revision::new(from.max(0), 0)));
        let mut records = VecDeque::new();
        // If each revision has one record, a chunk holds the requested revisions and one more
        // record that shows where the last one ends. Callers limit memory by `limit`.
        let chunk_size = limit.saturating_add(1).clamp(2, READ_CHUNK);
        loop {
            let Some((key, value)) = records.pop_front() else {
                let Some(next) = start else { break };
                let chunk = self.shared.backend.scan(next, current, chunk_size)?;
                start = chunk.next;
                records.extend(chunk.records);
                continue;
            };
            if key.revision.main != last {
                if revisions == limit {
                    break;
                }
                revisions += 1;
                last = key.revision.main;
            }
            events.push(event_from_record(key, value)?);
        }
        // A compaction during the read may have deleted records.
        self.check_not_compacted(from)?;
        Ok(events)
    }

    /// Returns all changes of a key range, starting at revision `from`, found through the index.
    /// Returns `None` if the range has many keys; if they changed so often that [`Reader::history`]
    /// is quicker; and if `from` is the compacted revision, because the index may have dropped its
    /// tombstones.
    pub fn history_of_range(
        &self,
        range: &KeyRange,
        from: i64,
        limit_bytes: usize,
    ) -> Result<Option<KeyChanges>, Error> {
        let current = self.current_revision();
        let (mut found, _pin) = {
            let index = self.shared.index();
            if from <= self.compact_revision() {
                self.check_not_compacted(from)?;
                return Ok(None);
            }
            let worthwhile_reads =
                usize::try_from(current + 1 - from).unwrap_or(0) / SEQUENTIAL_READS_PER_POINT_READ;
            let limit = worthwhile_reads.clamp(MIN_POINT_READS, MAX_POINT_READS);
            let (mut found, mut keys, mut reads) = (Vec::new(), 0, 0);
            let flow = index.visit(&ScanRange::from(range), from - 1, &mut |entry| {
                keys += 1;
                let changes =
                    entry.changes_from(from).take_while(|change| change.main() <= current);
                for change in changes.take(2 * limit + 2) {
                    // A deletion needs no read. Two never follow each other, so this many changes
                    // have more than `limit` puts.
                    reads += usize::from(!change.is_tombstone());
                    found.push((change, entry.shared_key()));
                }
                let too_many = keys > SCAN_CHUNK || reads > limit;
                if too_many { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            if flow.is_break() {
                return Ok(None);
            }
            (found, self.shared.pin(from - 1))
        };
        found.sort_unstable_by_key(|(change, _)| change.revision());
        self.read_changes(&found, current, limit_bytes).map(Some)
    }

    /// Reads the records of the changes up to `last_revision`. It stops after a complete revision
    /// when `limit_bytes` is reached.
    fn read_changes(
        &self,
        found: &[(Change, Bytes)],
        last_revision: i64,
        limit_bytes: usize,
    ) -> Result<KeyChanges, Error> {
        let (mut events, mut bytes) = (Vec::with_capacity(found.len()), 0);
        for changes_of_revision in
            found.chunk_by(|(change, _), (next, _)| change.main() == next.main())
        {
            if bytes >= limit_bytes {
                return Ok(KeyChanges {
                    events,
                    last_revision: changes_of_revision[0].0.main() - 1,
                });
            }
            for (change, key) in changes_of_revision {
                let revision = change.revision();
                let (record, value) = if change.is_tombstone() {
                    let fields = KvFields { key, ..KvFields::default() };
                    (RecordKey::tombstone(revision), fields.encode())
                } else {
                    let mut values = self.shared.backend.records(&[revision])?;
                    let value = values.pop().expect("one revision returns one record");
                    (RecordKey::put(revision), value)
                };
                bytes += value.len();
                events.push(event_from_record(record, value)?);
            }
        }
        Ok(KeyChanges { events, last_revision })
    }

    /// Returns the states of keys at revisions, or `None` for those that are absent or compacted.
    fn kvs_at(&self, wanted: &[(&[u8], i64)]) -> Result<Vec<Option<Bytes>>, Error> {
        let (mut kvs, mut in_file, mut pins) = (Vec::new(), Vec::new(), Vec::new());
        for chunk in wanted.chunks(LOOKUP_CHUNK) {
            let (index, compacted) = (self.shared.index(), self.compact_revision());
            let readable = chunk.iter().map(|(_, main)| *main).filter(|main| *main >= compacted);
            pins.extend(readable.min().map(|oldest| self.shared.pin(oldest)));
            for (key, main) in chunk {
                let state =
                    index.get(key).filter(|_| *main >= compacted).and_then(|it| it.at(*main));
                in_file.extend(state.and_then(StateAt::record).map(|record| (kvs.len(), record)));
                kvs.push(if let Some(StateAt::Cached(kv)) = state {
                    Some(kv.clone())
                } else {
                    None
                });
            }
        }
        let (positions, revisions): (Vec<_>, Vec<_>) = in_file.into_iter().unzip();
        for (at, record) in positions.into_iter().zip(self.shared.backend.records(&revisions)?) {
            KvFields::parse(&record)?;
            kvs[at] = Some(record);
        }
        Ok(kvs)
    }

    fn check_not_compacted(&self, from: i64) -> Result<(), Error> {
        if from < self.compact_revision() { Err(Error::Compacted) } else { Ok(()) }
    }
}

fn event_from_record(key: RecordKey, value: Bytes) -> Result<Event, Error> {
    let fields = KvFields::parse(&value)?;
    let revision = key.revision;
    if key.tombstone {
        let fields =
            KvFields { key: fields.key, mod_revision: revision.main, ..KvFields::default() };
        let kv = fields.encode();
        let key = canonical_key_bytes(&kv);
        let prev_kv = EventPrevKv::InHistory;
        return Ok(Event { kind: EventKind::Delete, revision, key, kv, prev_kv });
    }
    let creates = fields.create_revision == fields.mod_revision;
    let prev_kv = if creates { EventPrevKv::None } else { EventPrevKv::InHistory };
    let key = value.slice_ref(fields.key);
    Ok(Event { kind: EventKind::Put, revision, key, kv: value, prev_kv })
}

impl History for Reader {
    fn current_revision(&self) -> i64 {
        self.current_revision()
    }

    fn compact_revision(&self) -> i64 {
        self.compact_revision()
    }

    fn history(&self, from: i64, limit: usize) -> Result<Vec<Event>, HistoryError> {
        self.history(from, limit).map_err(into_history_error)
    }

    fn history_of_range(
        &self,
        range: &KeyRange,
        from: i64,
        limit_bytes: usize,
    ) -> Result<Option<KeyChanges>, HistoryError> {
        self.history_of_range(range, from, limit_bytes).map_err(into_history_error)
    }

    fn kvs_at(&self, wanted: &[(&[u8], i64)]) -> Result<Vec<Option<Bytes>>, HistoryError> {
        self.kvs_at(wanted).map_err(into_history_error)
    }

    fn cached_kv_at(&self, key: &[u8], main: i64) -> Option<Bytes> {
        let read = pintle_env::with_read_timeout(Some(Duration::ZERO), || self.kv_at(key, main));
        // The record would keep its whole leaf in memory.
        Some(Bytes::copy_from_slice(&read.ok()??))
    }

    fn kv_at(&self, key: &[u8], main: i64) -> Result<Option<Bytes>, HistoryError> {
        match self.kv_at(key, main) {
            // Watchers then get the event without `prev_kv`, as in etcd.
            Err(Error::Compacted) => Ok(None),
            found => found.map_err(into_history_error),
        }
    }
}

fn into_history_error(error: Error) -> HistoryError {
    match error {
        Error::Compacted => HistoryError::Compacted,
        error => HistoryError::Unreadable(error.to_string()),
    }
}
