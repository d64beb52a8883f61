//! The entries of a log, which stay in its files until they are needed.
//!
//! A log also has entries that a later leader has overwritten, so the valid ones are known only at
//! its end. The first pass over the records therefore notes where they are, in about 100 bytes of
//! memory per megabyte of log. Each later pass reads them from there, one at a time.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use pintle_proto::Message as _;
use pintle_proto::raftpb::Entry;

use crate::decoder::{Decoder, RecordPosition};
use crate::error::Error;
use crate::record::RecordType;

/// The size of its records at which a span ends. A reader skips at most this much.
const SPAN_BYTES: u64 = 1 << 20;

/// Entries with ascending indexes. They keep their segments open, and locked if the log was opened
/// for appending.
#[derive(Debug, Clone, Default)]
pub struct StoredEntries {
    spans: Vec<Span>,
}

/// Entries of one term that follow each other in one segment.
#[derive(Debug, Clone)]
struct Span {
    /// The record of the first entry, or of an earlier one that no longer belongs to the span.
    start: RecordPosition,
    /// The offset at which the records end.
    end: u64,
    term: u64,
    first_index: u64,
    last_index: u64,
}

impl Span {
    fn bytes(&self) -> u64 {
        self.end - self.start.offset
    }
}

impl StoredEntries {
    /// Adds the entry that the decoder has just read. It replaces those from its index on. All
    /// calls must have the same decoder, and come before [`StoredEntries::truncate`].
    pub fn push(&mut self, entry: &Entry, decoder: &Decoder) {
        let (index, term, end) = (entry.index(), entry.term(), decoder.offset());
        if let Some(span) = self.spans.last_mut()
            && (span.last_index.checked_add(1), span.term) == (Some(index), term)
            && span.start.is_in_current_segment(decoder)
            && span.bytes() < SPAN_BYTES
        {
            (span.last_index, span.end) = (index, end);
            return;
        }
        self.truncate(index.saturating_sub(1));
        let span = |start| Span { start, end, term, first_index: index, last_index: index };
        self.spans.extend(decoder.last_record().map(span));
    }

    /// Returns index and term of the last entry.
    pub fn last(&self) -> Option<(u64, u64)> {
        self.spans.last().map(|span| (span.last_index, span.term))
    }

    /// Returns the number of entries.
    pub fn count(&self) -> u64 {
        self.spans.iter().map(|span| span.last_index - span.first_index + 1).sum()
    }

    /// Returns the term of the entry with this index.
    pub fn term(&self, index: u64) -> Option<u64> {
        let span = self.spans.get(self.spans.partition_point(|span| span.last_index < index))?;
        (span.first_index <= index).then_some(span.term)
    }

    /// Returns an index after which the records take at least `bytes`, and about a megabyte more
    /// at most. It is 0 if all of them take less.
    pub fn index_before_last_bytes(&self, bytes: u64) -> u64 {
        let mut total = 0;
        for span in self.spans.iter().rev() {
            if total >= bytes {
                return span.last_index;
            }
            total += span.bytes();
        }
        0
    }

    /// Removes the entries after an index. The files are not changed.
    pub fn truncate(&mut self, index: u64) {
        self.spans.truncate(self.spans.partition_point(|span| span.first_index <= index));
        if let Some(last) = self.spans.last_mut() {
            last.last_index = last.last_index.min(index);
        }
    }

    /// Returns the entries up to and including an index.
    pub fn up_to(&self, index: u64) -> Self {
        let mut entries = self.clone();
        entries.truncate(index);
        entries
    }

    /// Returns the entries after an index.
    pub fn after(&self, index: u64) -> Self {
        let later = self.spans.iter().filter(|span| span.last_index > index).cloned();
        let spans = later.map(|span| Span { first_index: span.first_index.max(index + 1), ..span });
        Self { spans: spans.collect() }
    }

    /// Replaces the entries after an index by those of another log.
    pub fn continue_with(&mut self, other: &Self, index: u64) {
        self.truncate(index);
        self.spans.extend(other.after(index).spans);
    }

    /// Reads the entries in order, and checks their checksums again. It ends after an error.
    pub fn read(&self) -> impl Iterator<Item = Result<Entry, Error>> + Clone {
        EntryReader { spans: &self.spans, decoder: None }
    }
}

#[derive(Clone)]
struct EntryReader<'a> {
    /// The current span, and those after it.
    spans: &'a [Span],
    /// `None` before the first entry of a span.
    decoder: Option<Decoder>,
}

impl Iterator for EntryReader<'_> {
    type Item = Result<Entry, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let (span, later_spans) = self.spans.split_first()?;
        let decoder = self.decoder.get_or_insert_with(|| span.start.decoder(span.end));
        let entry = read_entry(decoder, span.first_index);
        match &entry {
            Ok(entry) if entry.index() < span.last_index => {}
            Ok(_) => (self.spans, self.decoder) = (later_spans, None),
            Err(_) => self.spans = &[],
        }
        Some(entry)
    }
}

/// Returns the next entry with at least this index.
fn read_entry(decoder: &mut Decoder, min_index: u64) -> Result<Entry, Error> {
    while let Some(record) = decoder.next()? {
        if record.kind == RecordType::Entry {
            let entry = Entry::decode(record.data);
            let entry = entry.map_err(|error| decoder.decode_error("an entry", error))?;
            if entry.index() >= min_index {
                return Ok(entry);
            }
        }
    }
    Err(decoder.unexpected_eof())
}
