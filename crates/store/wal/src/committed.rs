//! Reads committed entries from a log that is in use, for members that are behind.
//!
//! The guarantee: each returned entry is the committed one of its index. The log also has entries
//! that a later leader has overwritten, or that a received snapshot has replaced. So an entry only
//! counts once a later hard state commits it, with no such record in between.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::path::Path;

use pintle_env::Disk;
use pintle_proto::raftpb::{Entry, HardState};
use pintle_proto::{Message, walpb};

use crate::decoder::{Decoder, Record};
use crate::error::Error;
use crate::record::RecordType;
use crate::segment::{self, SegmentFile};

/// The place of a committed entry in the log, from which a later read can begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bookmark {
    index: u64,
    sequence: u64,
    offset: u64,
    crc: u32,
}

/// A request for committed entries.
#[derive(Debug, Clone)]
pub struct CommittedRead {
    /// The index before the first wanted entry.
    pub after: u64,
    /// The size of the entries at which the read ends. It returns at least one.
    pub max_bytes: usize,
    /// The read gives up if the log has more segments than this from that entry on.
    pub max_segments: usize,
    /// The bookmarks of an earlier read. Without one, a segment is read from its start.
    pub bookmarks: Vec<Bookmark>,
}

/// The result of a [`CommittedRead`].
#[derive(Debug, Clone)]
pub struct CommittedEntries {
    /// The term of the entry before the first one.
    pub previous_term: u64,
    pub entries: Vec<Entry>,
    /// The places for a repetition of this read, and for the next one.
    pub bookmarks: Vec<Bookmark>,
}

/// The entries that were read so far.
#[derive(Debug, Default)]
struct Scan {
    /// The entries from the index `after` on, without gaps.
    entries: Vec<(Entry, Bookmark)>,
    /// The number of those that are committed and wanted, and their size without the first one.
    taken: usize,
    taken_bytes: usize,
    /// Whether the log has no entry, or no valid one, for one of the wanted indexes.
    has_gap: bool,
}

impl CommittedRead {
    /// Reads the entries. Returns `None` if the log does not have them. An error may be due to
    /// records that are just being written, so the read can be repeated.
    pub fn run(&self, disk: &dyn Disk, dir: &Path) -> Result<Option<CommittedEntries>, Error> {
        let segments = segments_from(disk, dir, self.after)?;
        let Some(last) = segments.last().filter(|_| segments.len() <= self.max_segments) else {
            return Ok(None);
        };
        let mut scan = Scan::default();
        let ended = self.scan_segments(disk, dir, &segments, &mut scan);
        if scan.has_gap {
            return Ok(None);
        }
        scan.entries.truncate(scan.taken);
        let [(previous, start), .., (_, end)] = scan.entries.as_slice() else {
            return Err(Error::UnexpectedEof { segment: last.name.clone(), offset: ended? });
        };
        let (previous_term, bookmarks) = (previous.term(), vec![*start, *end]);
        let entries = scan.entries.into_iter().skip(1).map(|(entry, _)| entry).collect();
        Ok(Some(CommittedEntries { previous_term, entries, bookmarks }))
    }

    /// Reads records until the result is known. Returns the offset at which it has ended.
    fn scan_segments(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        segments: &[SegmentFile],
        scan: &mut Scan,
    ) -> Result<u64, Error> {
        let is_usable = |it: &&Bookmark| {
            it.index <= self.after
                && segments.iter().any(|file| file.parsed.sequence == it.sequence)
        };
        let start = self.bookmarks.iter().filter(is_usable).max_by_key(|it| it.index);
        let (first, mut offset, mut crc) =
            start.map_or((0, 0, 0), |it| (it.sequence, it.offset, it.crc));
        for file in segments.iter().filter(|file| file.parsed.sequence >= first) {
            let sequence = file.parsed.sequence;
            let mut decoder = Decoder::open_segments(disk, dir, std::slice::from_ref(file))?;
            offset = if sequence == first { offset } else { 0 };
            decoder.continue_at(offset, crc);
            while let Some(record) = decoder.next()? {
                // The read goes on up to an entry, because old versions of etcd wrote a received
                // snapshot behind the hard state that commits it.
                if scan.has_gap || (record.kind == RecordType::Entry && self.is_complete(scan)) {
                    return Ok(offset);
                }
                self.add(scan, record, Bookmark { index: 0, sequence, offset, crc }, &decoder)?;
                (offset, crc) = (decoder.offset(), decoder.crc());
            }
        }
        Ok(offset)
    }

    fn is_complete(&self, scan: &Scan) -> bool {
        scan.taken > 1 && scan.taken_bytes >= self.max_bytes
    }

    fn add(
        &self,
        scan: &mut Scan,
        record: Record,
        place: Bookmark,
        decoder: &Decoder,
    ) -> Result<(), Error> {
        let invalid = |error| decoder.decode_error("a record", error);
        match record.kind {
            RecordType::Entry => {
                let entry = Entry::decode(record.data).map_err(invalid)?;
                self.add_entry(scan, entry, place);
            }
            RecordType::State => {
                let state = HardState::decode(record.data).map_err(invalid)?;
                let is_committed =
                    |it: &Entry| it.index() <= state.commit() && it.term() <= state.term();
                while let Some((entry, _)) = scan.entries.get(scan.taken)
                    && is_committed(entry)
                    && !self.is_complete(scan)
                {
                    scan.taken_bytes += if scan.taken > 0 { entry.encoded_len() } else { 0 };
                    scan.taken += 1;
                }
            }
            RecordType::Snapshot => {
                let walpb::Snapshot { index, term, .. } =
                    Message::decode(record.data).map_err(invalid)?;
                let Some(at) = index.unwrap_or(0).checked_sub(self.after) else { return Ok(()) };
                let own = usize::try_from(at).ok().and_then(|at| scan.entries.get(at));
                // A snapshot that is not of an entry of this log has replaced the log.
                scan.has_gap |= own.is_none_or(|(own, _)| own.term != term);
            }
            RecordType::Metadata | RecordType::Crc => {}
            RecordType::Unknown(kind) => return Err(decoder.unknown_type(kind)),
        }
        Ok(())
    }

    fn add_entry(&self, scan: &mut Scan, entry: Entry, place: Bookmark) {
        let index = entry.index();
        let at = usize::try_from(index.saturating_sub(self.after)).unwrap_or(usize::MAX);
        scan.has_gap |= !(scan.taken..=scan.entries.len()).contains(&at);
        scan.entries.truncate(at);
        if index >= self.after {
            scan.entries.push((entry, Bookmark { index, ..place }));
        }
    }
}

/// Returns the segments from the one with an entry on; none if that one is gone.
fn segments_from(disk: &dyn Disk, dir: &Path, index: u64) -> Result<Vec<SegmentFile>, Error> {
    Ok(segment::select_from(segment::list(disk, dir)?, index).unwrap_or_default())
}

/// Returns the number of segments from the one with an entry on; 0 if that one is gone.
pub fn count_segments_from(disk: &dyn Disk, dir: &Path, index: u64) -> Result<usize, Error> {
    segments_from(disk, dir, index).map(|segments| segments.len())
}
