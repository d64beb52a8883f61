//! The content of a segment: consecutive applied entries.
//!
//! Each is, in big-endian numbers: time (8 bytes), revision after it (8), index (8), term (8), type
//! (4), the length of its data (4), and the data.

use bytes::{Buf as _, BufMut as _, Bytes};
use pintle_env::Unpoisoned as _;
use pintle_proto::raftpb::{Entry, EntryType};

use crate::listing::list_log;
use crate::{Error, Position, SegmentName, Store, UnixMillis};

const HEAD_BYTES: usize = 40;

/// A segment that has replaced several others, with its entries.
pub(crate) type MergedSegment = (SegmentName, Vec<Record>);

/// An applied entry.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Record {
    pub(crate) entry: Entry,
    /// The revision after the entry.
    pub(crate) revision: i64,
    /// The time at which the member applied it.
    pub(crate) time: UnixMillis,
}

impl Record {
    pub(crate) fn position(&self) -> Position {
        Position { index: self.entry.index(), revision: self.revision, time: self.time }
    }

    pub(crate) fn encoded_len(&self) -> usize {
        HEAD_BYTES + self.entry.data().len()
    }

    /// Returns whether the entry has a request, whose id no other history has.
    pub(crate) fn is_request(&self) -> bool {
        self.entry.r#type() == EntryType::EntryNormal && !self.entry.data().is_empty()
    }
}

pub(crate) fn encode(records: &[Record]) -> Vec<u8> {
    let mut out = Vec::with_capacity(records.iter().map(Record::encoded_len).sum());
    for Record { entry, revision, time } in records {
        out.put_u64(time.0);
        out.put_i64(*revision);
        out.put_u64(entry.index());
        out.put_u64(entry.term());
        out.put_i32(entry.r#type().into());
        out.put_u32(entry.data().len() as u32);
        out.put_slice(entry.data());
    }
    out
}

/// Decodes the content of a segment, which must have the entries that its name says.
fn decode(name: &SegmentName, mut content: Bytes) -> Result<Vec<Record>, Error> {
    let records: Vec<_> = std::iter::from_fn(|| decode_record(&mut content)).collect();
    let indexes = records.iter().map(|record| record.entry.index());
    match content.is_empty() && indexes.eq(name.first_index..=name.end.index) {
        true => Ok(records),
        false => Err(Error::damaged(name, "it does not have the entries in its name")),
    }
}

/// Returns the entries of a segment, also if it has been merged with others since it was listed.
pub(crate) fn read(store: &Store, name: &SegmentName) -> Result<Vec<Record>, Error> {
    match read_object(store, name) {
        Err(missing @ Error::Missing(_)) => match read_from_merged(store, name) {
            Err(error) if error.unreadable_object().is_none() => Err(error),
            records => records.ok().flatten().ok_or(missing),
        },
        records => records,
    }
}

fn read_object(store: &Store, name: &SegmentName) -> Result<Vec<Record>, Error> {
    decode(name, store.read(&name.to_string())?)
}

fn read_from_merged(store: &Store, name: &SegmentName) -> Result<Option<Vec<Record>>, Error> {
    let mut last = store.last_merged.lock().unpoisoned();
    if !last.as_ref().is_some_and(|(merged, _)| merged.replaces(name)) {
        let listed = list_log(store, name.run, name.sequence)?;
        let Some(merged) = listed.into_iter().find(|merged| merged.replaces(name)) else {
            return Ok(None);
        };
        *last = Some((merged, read_object(store, &merged)?));
    }
    let records = last.iter().flat_map(|(_, records)| records);
    Ok(Some(records.filter(|record| name.has_entry(record.entry.index())).cloned().collect()))
}

fn decode_record(content: &mut Bytes) -> Option<Record> {
    let mut head = content.get(..HEAD_BYTES)?;
    let (time, revision) = (UnixMillis(head.get_u64()), head.get_i64());
    let (index, term, kind) = (head.get_u64(), head.get_u64(), head.get_i32());
    let len = HEAD_BYTES + head.get_u32() as usize;
    let data = (len <= content.len()).then(|| content.split_to(len).slice(HEAD_BYTES..))?;
    let (index, term) = (Some(index), Some(term));
    Some(Record {
        entry: Entry { index, term, r#type: Some(kind), data: Some(data) },
        revision,
        time,
    })
}
