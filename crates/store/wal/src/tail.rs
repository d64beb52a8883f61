//! Reads the entries after any index from a log that another process may be writing.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::path::Path;

use pintle_env::Disk;
use pintle_proto::raftpb::{Entry, HardState};
use pintle_proto::{Message as _, walpb};

use crate::{Decoder, Error, Record, RecordType, RecoveredLog, segment};

/// Returns the entries after an index, which need not be that of a snapshot record. It takes no
/// lock, and the last record may be half written. The files stay readable if they are purged later.
///
/// Fails if a segment is missing, or if the member has received a snapshot in place of entries.
pub fn read_after(disk: &dyn Disk, dir: &Path, index: u64) -> Result<RecoveredLog, Error> {
    let files = segment::select_from(segment::list(disk, dir)?, index.saturating_add(1))?;
    // A start tolerates a gap after the very first segment.
    if let [first, second, ..] = files.as_slice()
        && first.parsed.sequence.checked_add(1) != Some(second.parsed.sequence)
    {
        return Err(Error::MissingSegment(second.name.clone()));
    }
    let mut decoder = Decoder::open_segments(disk, dir, &files)?;
    let is_last = |name: &str| files.last().is_some_and(|last| last.name == name);
    let mut log = RecoveredLog::default();
    loop {
        match decoder.next() {
            Ok(Some(record)) => add(&mut log, record, &decoder, index)?,
            Ok(None) => return Ok(log),
            Err(error) if error.is_unexpected_eof() && is_last(decoder.segment()) => {
                return Ok(log);
            }
            Err(error) => return Err(error),
        }
    }
}

fn add(log: &mut RecoveredLog, record: Record, decoder: &Decoder, after: u64) -> Result<(), Error> {
    let invalid = |error| decoder.decode_error("a record", error);
    let last = log.entries.last().map_or(after, |(index, _)| index);
    match record.kind {
        RecordType::Entry => {
            let entry = Entry::decode(record.data).map_err(invalid)?;
            if entry.index() > last.saturating_add(1) {
                return Err(Error::Gap { before: entry.index() });
            }
            match entry.index() > after {
                true => log.entries.push(&entry, decoder),
                false => log.entries.truncate(after),
            }
        }
        RecordType::Snapshot => {
            let snapshot = walpb::Snapshot::decode(record.data).map_err(invalid)?;
            let index = snapshot.index();
            if index > after && log.entries.term(index) != Some(snapshot.term()) {
                return Err(Error::Gap { before: index });
            }
        }
        RecordType::State => log.hard_state = HardState::decode(record.data).map_err(invalid)?,
        RecordType::Metadata => log.metadata = record.data,
        RecordType::Crc => {}
        RecordType::Unknown(kind) => return Err(decoder.unknown_type(kind)),
    }
    Ok(())
}
