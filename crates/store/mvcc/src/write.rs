use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;

use crate::compact::CompactJob;
use crate::index::{Change, Index, KeyEntry, ScanRange};
use crate::kv::{KvFields, canonical_key_bytes};
use crate::read::{Range, RangeResult};
use crate::record::RecordKey;
use crate::store::Shared;
use crate::{Error, Event, EventKind, EventPrevKv, KeyRange, Revision};

/// The number of keys that are deleted while the lock of the index is held once.
const DELETE_CHUNK: usize = 64;

/// Changes the store. There is one writer, owned by the thread that applies entries.
#[derive(Debug)]
pub struct Writer {
    pub(crate) shared: Arc<Shared>,
    /// The changes of the current transaction. The vector is reused by the next one.
    events: Vec<Event>,
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared, events: Vec::new() }
    }

    /// Returns a writer for another thread. This one must not be used until that one is dropped.
    pub fn lend(&mut self) -> Self {
        self.assert_no_unfinished_txn();
        Self::new(Arc::clone(&self.shared))
    }

    /// Returns the revision of the last transaction that changed anything.
    pub fn revision(&self) -> i64 {
        self.shared.current()
    }

    /// Begins a transaction. Readers see its changes only after [`WriteTxn::finish`].
    ///
    /// # Panics
    ///
    /// If an earlier transaction was dropped without `finish`: its changes are already in the index
    /// and the backend, so no other transaction may follow.
    pub fn txn(&mut self) -> WriteTxn<'_> {
        self.assert_no_unfinished_txn();
        let begin = self.shared.current();
        WriteTxn { writer: self, begin }
    }

    /// Compacts the history up to a revision: from now on, reads below it fail. The returned job
    /// deletes the old data in steps, which can run in the background.
    pub fn compact(&mut self, revision: i64) -> Result<CompactJob, Error> {
        self.assert_no_unfinished_txn();
        CompactJob::schedule(&self.shared, revision)
    }

    /// Panics if a transaction has changed keys and was dropped without [`WriteTxn::finish`].
    pub fn assert_no_unfinished_txn(&self) {
        assert!(self.events.is_empty(), "the last write transaction was dropped without finish");
    }
}

/// A write transaction. All its changes get the same main revision, with ascending sub revisions.
#[derive(Debug)]
pub struct WriteTxn<'a> {
    writer: &'a mut Writer,
    begin: i64,
}

/// The state of a key before it is changed in this transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreviousKv {
    /// The encoded `mvccpb.KeyValue`, without the value if that is not in memory.
    encoded: Bytes,
    revision: Revision,
    has_value: bool,
}

/// A key deleted by a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedKey {
    /// The key. It shares memory with the event, so copy it to keep it for long.
    pub key: Bytes,
    /// The state before the deletion.
    pub previous_kv: PreviousKv,
}

/// The result of a transaction.
#[derive(Debug, Clone)]
pub struct TxnResult {
    /// The revision of the transaction, or the current revision if it changed nothing.
    pub revision: i64,
    /// True if the transaction changed anything.
    pub changed: bool,
    /// The changes, to be published to watchers.
    pub events: Arc<[Event]>,
}

impl WriteTxn<'_> {
    /// Returns the revision before the transaction.
    pub fn begin_revision(&self) -> i64 {
        self.begin
    }

    /// Returns the current revision as seen by reads in this transaction: the revision before the
    /// transaction, plus one after the first change.
    pub fn revision(&self) -> i64 {
        self.begin + i64::from(!self.writer.events.is_empty())
    }

    /// Reads a range, including the changes of this transaction.
    pub fn range(&self, request: &Range) -> Result<RangeResult, Error> {
        self.shared().range(request, Some(self.revision()))
    }

    /// Returns the encoded `mvccpb.KeyValue` of a key, or `None` if it does not exist.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        match self.get_from_index(key) {
            Some(previous_kv) => self.encoded_kv(&previous_kv).map(Some),
            None => Ok(None),
        }
    }

    /// Returns what the index knows of a key without reading the db file: everything except
    /// possibly the value.
    pub fn get_from_index(&self, key: &[u8]) -> Option<PreviousKv> {
        self.shared().index().get(key).and_then(PreviousKv::from_entry)
    }

    /// Returns the complete encoded `mvccpb.KeyValue`. The value is read from the backend if it is
    /// not in memory.
    pub fn encoded_kv(&self, previous_kv: &PreviousKv) -> Result<Bytes, Error> {
        if previous_kv.has_value {
            return Ok(previous_kv.encoded.clone());
        }
        let mut records = self.shared().backend.records(&[previous_kv.revision])?;
        Ok(records.pop().expect("one revision returns one record"))
    }

    /// Writes a key; `lease` is 0 for none. Returns the previous state if the key existed.
    pub fn put(&mut self, key: &[u8], value: &[u8], lease: i64) -> Option<PreviousKv> {
        let revision = self.next_revision();
        let mut previous_kv = None;
        let mut kv = Bytes::new();
        self.shared().index_mut().change(key, |entry| {
            previous_kv = entry.and_then(PreviousKv::from_entry);
            let (create_revision, version) = match previous_kv.as_ref().map(PreviousKv::fields) {
                Some(fields) => (fields.create_revision, fields.version.wrapping_add(1)),
                None => (revision.main, 1),
            };
            let mod_revision = revision.main;
            let fields = KvFields { key, create_revision, mod_revision, version, value, lease };
            kv = fields.encode();
            Some((kv.clone(), Change::new(revision, false, key.len() + value.len())))
        });
        self.shared().backend.put_record(RecordKey::put(revision), kv.clone());
        let prev_kv = previous_kv
            .as_ref()
            .map_or(EventPrevKv::None, |previous_kv| self.event_prev_kv(previous_kv));
        let key = canonical_key_bytes(&kv);
        self.writer.events.push(Event { kind: EventKind::Put, revision, key, kv, prev_kv });
        previous_kv
    }

    /// Deletes all existing keys of a range, in ascending order.
    pub fn delete_range(&mut self, range: &KeyRange) -> Vec<DeletedKey> {
        let mut deleted = Vec::new();
        let mut rest = (!range.is_empty()).then(|| ScanRange::from(range));
        while let Some(range) = rest {
            rest = self.delete_chunk(&range, &mut deleted);
        }
        deleted
    }

    fn delete_chunk(
        &mut self,
        range: &ScanRange,
        deleted: &mut Vec<DeletedKey>,
    ) -> Option<ScanRange> {
        let first = self.next_revision();
        let mut tombstones = Vec::new();
        let chunk = {
            let mut index = self.shared().index_mut();
            let chunk = live_keys_in(&index, range);
            for (sub, key_to_delete) in (first.sub..).zip(&chunk) {
                let change =
                    Change::new(Revision::new(first.main, sub), true, key_to_delete.key.len());
                let tombstone =
                    KvFields { key: &key_to_delete.key, ..KvFields::default() }.encode();
                index.change(&key_to_delete.key, |_| Some((tombstone.clone(), change)));
                tombstones.push(tombstone);
            }
            chunk
        };
        let rest = (chunk.len() == DELETE_CHUNK)
            .then(|| chunk.last().map(|last| range.after(last.key.clone())))
            .flatten();
        for (mut key_to_delete, tombstone) in chunk.into_iter().zip(tombstones) {
            let revision = self.next_revision();
            self.shared().backend.put_record(RecordKey::tombstone(revision), tombstone);
            let fields = KvFields {
                key: &key_to_delete.key,
                mod_revision: revision.main,
                ..KvFields::default()
            };
            let kv = fields.encode();
            let key = canonical_key_bytes(&kv);
            let prev_kv = self.event_prev_kv(&key_to_delete.previous_kv);
            key_to_delete.key = key.clone();
            self.writer.events.push(Event { kind: EventKind::Delete, revision, key, kv, prev_kv });
            deleted.push(key_to_delete);
        }
        rest
    }

    /// Ends the transaction and makes its changes visible to readers.
    pub fn finish(self) -> TxnResult {
        let revision = self.revision();
        let changed = !self.writer.events.is_empty();
        if !changed {
            return TxnResult { revision, changed, events: Arc::default() };
        }
        assert_eq!(self.shared().current(), self.begin, "there is one writer at a time");
        debug_assert!(
            self.writer.events.iter().all(|event| event.revision.main == revision),
            "all changes of a transaction have its revision"
        );
        self.shared().publish(revision);
        TxnResult { revision, changed, events: Arc::from_iter(self.writer.events.drain(..)) }
    }

    fn shared(&self) -> &Arc<Shared> {
        &self.writer.shared
    }

    fn next_revision(&self) -> Revision {
        Revision::new(self.begin + 1, self.writer.events.len() as i64)
    }

    /// Returns the previous state as watchers see it. They see whole transactions, so a state
    /// written earlier in this transaction is not the previous one.
    fn event_prev_kv(&self, previous_kv: &PreviousKv) -> EventPrevKv {
        match previous_kv.has_value && previous_kv.revision.main <= self.begin {
            true => EventPrevKv::Encoded(previous_kv.encoded.clone()),
            false => EventPrevKv::InHistory,
        }
    }
}

impl PreviousKv {
    fn from_entry(entry: &KeyEntry) -> Option<Self> {
        entry.is_live().then(|| Self {
            encoded: entry.newest().clone(),
            revision: entry.change().revision(),
            has_value: !entry.is_value_evicted(),
        })
    }

    /// Returns the revision in which this state was written.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns all fields. The value is empty if it is not in memory.
    pub fn fields(&self) -> KvFields<'_> {
        KvFields::parse(&self.encoded).expect("the index has valid KeyValues")
    }

    /// Returns the attached lease, 0 for none.
    pub fn lease(&self) -> i64 {
        self.fields().lease
    }
}

fn live_keys_in(index: &Index, range: &ScanRange) -> Vec<DeletedKey> {
    let mut keys = Vec::new();
    let _ = index.visit(range, i64::MAX, &mut |entry| {
        if let Some(previous_kv) = PreviousKv::from_entry(entry) {
            keys.push(DeletedKey { key: entry.shared_key(), previous_kv });
        }
        if keys.len() < DELETE_CHUNK { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    keys
}
