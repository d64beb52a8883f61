//! Reconstruction of hard state and entries from the records of a log.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::path::Path;

use bytes::Bytes;
use pintle_env::Disk;
use pintle_proto::raftpb::{Entry, HardState};
use pintle_proto::{Message, walpb};

use crate::decoder::{Decoder, Record};
use crate::error::Error;
use crate::record::RecordType;
use crate::repair::RepairedSegment;
use crate::segment;
use crate::stored_entries::StoredEntries;

/// The index and term of a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SnapshotId {
    pub index: u64,
    pub term: u64,
}

impl From<&walpb::Snapshot> for SnapshotId {
    fn from(snapshot: &walpb::Snapshot) -> Self {
        Self { index: snapshot.index.unwrap_or_default(), term: snapshot.term.unwrap_or_default() }
    }
}

/// The content of a log after a snapshot.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct RecoveredLog<Entries = StoredEntries> {
    /// An encoded `etcdserverpb.Metadata` with the member and cluster ID.
    pub metadata: Bytes,
    /// The last hard state; all fields are unset if the log has none.
    pub hard_state: HardState,
    /// The entries after the snapshot, without gaps. The last ones may be uncommitted.
    pub entries: Entries,
    /// The segment that was repaired to make the log readable, if any.
    pub repaired: Option<RepairedSegment>,
}

/// A [`RecoveredLog`] whose entries are in memory.
pub type LoadedLog = RecoveredLog<Vec<Entry>>;

impl RecoveredLog {
    /// Reads all entries into memory. A whole log can have many gigabytes.
    pub fn load(self) -> Result<LoadedLog, Error> {
        let Self { metadata, hard_state, entries, repaired } = self;
        let entries = entries.read().collect::<Result<_, _>>()?;
        Ok(RecoveredLog { metadata, hard_state, entries, repaired })
    }
}

/// Builds a [`RecoveredLog`] from records.
#[derive(Debug)]
pub(crate) struct Replay {
    from: SnapshotId,
    metadata: Option<Bytes>,
    hard_state: HardState,
    entries: StoredEntries,
    /// The index of the last entry record.
    pub(crate) last_index: u64,
    /// The highest index of all snapshot records.
    pub(crate) snapshot_index: u64,
    snapshot_found: bool,
    /// The term of the entry at the snapshot's index, if the log has that entry.
    term_at_snapshot: Option<u64>,
    /// Whether the entries after the snapshot were overwritten or replaced and no entry followed.
    ///
    /// etcd returns such entries. A member that had received a snapshot would then restart with
    /// entries of an older term after it, and vote as if it had none of the newer term.
    entries_replaced: bool,
}

impl Replay {
    pub(crate) fn new(from: SnapshotId) -> Self {
        Self {
            from,
            metadata: None,
            hard_state: HardState::default(),
            entries: StoredEntries::default(),
            last_index: 0,
            snapshot_index: 0,
            snapshot_found: false,
            term_at_snapshot: None,
            entries_replaced: false,
        }
    }

    /// Adds all records up to the end of the log.
    pub(crate) fn read(&mut self, decoder: &mut Decoder) -> Result<(), Error> {
        while let Some(record) = decoder.next()? {
            self.add_record(record, decoder)?;
        }
        Ok(())
    }

    fn add_record(&mut self, record: Record, decoder: &Decoder) -> Result<(), Error> {
        match record.kind {
            RecordType::Entry => {
                let entry = Entry::decode(record.data);
                let entry = entry.map_err(|error| decoder.decode_error("an entry", error))?;
                self.add_entry(&entry, decoder)?;
            }
            RecordType::State => {
                self.hard_state = HardState::decode(record.data)
                    .map_err(|error| decoder.decode_error("a hard state", error))?;
            }
            RecordType::Metadata => match &self.metadata {
                Some(metadata) if *metadata != record.data => {
                    let segment = decoder.segment().to_owned();
                    return Err(Error::MetadataConflict { segment });
                }
                _ => self.metadata = Some(record.data),
            },
            RecordType::Snapshot => {
                let snapshot = walpb::Snapshot::decode(record.data)
                    .map_err(|error| decoder.decode_error("a snapshot record", error))?;
                self.add_snapshot(SnapshotId::from(&snapshot))?;
            }
            RecordType::Crc => {}
            RecordType::Unknown(kind) => return Err(decoder.unknown_type(kind)),
        }
        Ok(())
    }

    fn add_entry(&mut self, entry: &Entry, decoder: &Decoder) -> Result<(), Error> {
        let index = entry.index.unwrap_or_default();
        self.last_index = index;
        let term = entry.term.unwrap_or_default();
        let Some(position) = index.checked_sub(self.from.index).and_then(|n| n.checked_sub(1))
        else {
            // The snapshot covers this entry. Entries after the snapshot are overwritten by it.
            self.entries_replaced = true;
            self.term_at_snapshot = (index == self.from.index).then_some(term);
            return Ok(());
        };
        let len = self.entries.last().map_or(0, |(last, _)| last - self.from.index);
        if position > len {
            return Err(Error::EntriesMissing {
                snapshot_index: self.from.index,
                snapshot_term: self.from.term,
                index,
                term,
                len: len as usize,
            });
        }
        // A new leader overwrites the entries that it does not have.
        self.entries.push(entry, decoder);
        self.entries_replaced = false;
        Ok(())
    }

    fn add_snapshot(&mut self, snapshot_id: SnapshotId) -> Result<(), Error> {
        self.snapshot_index = self.snapshot_index.max(snapshot_id.index);
        if snapshot_id.index == self.from.index {
            if snapshot_id.term != self.from.term {
                return Err(Error::SnapshotMismatch {
                    index: snapshot_id.index,
                    found: snapshot_id.term,
                    wanted: self.from.term,
                });
            }
            if self.term_at_snapshot.is_some_and(|term| term != snapshot_id.term) {
                // The snapshot came from a leader and replaced a log with other entries.
                self.entries_replaced = true;
            }
            self.snapshot_found = true;
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<RecoveredLog, Error> {
        if !self.snapshot_found {
            let SnapshotId { index, term } = self.from;
            return Err(Error::SnapshotNotFound { index, term });
        }
        Ok(RecoveredLog {
            metadata: self.metadata.unwrap_or_default(),
            hard_state: self.hard_state,
            entries: if self.entries_replaced { StoredEntries::default() } else { self.entries },
            repaired: None,
        })
    }
}

/// Reads a log after a snapshot, without locks and without changing it. It stops at a torn record.
/// The log must have a record of the snapshot.
pub fn read(disk: &dyn Disk, dir: &Path, from: SnapshotId) -> Result<RecoveredLog, Error> {
    let selected = segment::select_from(segment::list(disk, dir)?, from.index)?;
    read_from(&mut Decoder::open_segments(disk, dir, &selected)?, from)
}

/// Reads like [`read`], but returns the records before a damage, together with its error. A torn
/// record counts as damage, and so does data after the end: a changed length looks the same.
pub fn read_until_damage(
    disk: &dyn Disk,
    dir: &Path,
    from: SnapshotId,
) -> Result<(RecoveredLog, Option<Error>), Error> {
    let selected = segment::select_from(segment::list(disk, dir)?, from.index)?;
    let mut decoder = Decoder::open_segments(disk, dir, &selected)?;
    let mut replay = Replay::new(from);
    let damage = replay.read(&mut decoder).and_then(|()| decoder.check_rest_is_zero()).err();
    match replay.finish() {
        Ok(log) => Ok((log, damage)),
        Err(error) => Err(damage.unwrap_or(error)),
    }
}

/// Reads like [`read`], but from any decoder.
pub fn read_from(decoder: &mut Decoder, from: SnapshotId) -> Result<RecoveredLog, Error> {
    let mut replay = Replay::new(from);
    match replay.read(decoder) {
        Err(error) if !error.is_unexpected_eof() => Err(error),
        _ => replay.finish(),
    }
}

/// Returns the committed snapshots that the log has a record of, oldest first.
pub(crate) fn valid_snapshots(disk: &dyn Disk, dir: &Path) -> Result<Vec<walpb::Snapshot>, Error> {
    let (mut snapshots, commit) = snapshots_and_commit(Decoder::open(disk, dir)?)?;
    snapshots.retain(|snapshot| snapshot.index() <= commit.unwrap_or(0));
    Ok(snapshots)
}

/// Returns the last of the [`valid_snapshots`], without reading the segments before its record.
pub(crate) fn newest_snapshot(disk: &dyn Disk, dir: &Path) -> Result<SnapshotId, Error> {
    let (mut newest_first, mut commit) = (Vec::new(), None);
    for file in segment::newest_without_gap(segment::list(disk, dir)?).rchunks(1) {
        let (snapshots, last_commit) =
            snapshots_and_commit(Decoder::open_segments(disk, dir, file)?)?;
        newest_first.extend(snapshots.iter().rev().map(SnapshotId::from));
        commit = commit.or(last_commit);
        if let Some(found) = newest_first.iter().find(|it| Some(it.index) <= commit) {
            return Ok(*found);
        }
    }
    // A segment may have ended early because it is damaged, which only this reports.
    Ok(valid_snapshots(disk, dir)?.last().map(SnapshotId::from).unwrap_or_default())
}

/// Returns the snapshot records, and the commit index of the last hard state.
fn snapshots_and_commit(
    mut decoder: Decoder,
) -> Result<(Vec<walpb::Snapshot>, Option<u64>), Error> {
    let (mut snapshots, mut commit) = (Vec::new(), None);
    loop {
        let record = match decoder.next() {
            Ok(Some(record)) => record,
            Ok(None) => break,
            Err(error) if error.is_unexpected_eof() => break,
            Err(error) => return Err(error),
        };
        match record.kind {
            RecordType::Snapshot => {
                let snapshot = walpb::Snapshot::decode(record.data)
                    .map_err(|error| decoder.decode_error("a snapshot record", error))?;
                snapshots.push(snapshot);
            }
            RecordType::State => {
                let hard_state = HardState::decode(record.data)
                    .map_err(|error| decoder.decode_error("a hard state", error))?;
                commit = Some(hard_state.commit());
            }
            _ => {}
        }
    }
    Ok((snapshots, commit))
}
