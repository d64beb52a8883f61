//! The log of a source, as far as it can be read, and the snapshot at which it begins.

use std::cmp::Reverse;
use std::path::Path;

use pintle_env::Disk;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::Metadata;
use pintle_proto::raftpb::Snapshot;
use pintle_state::MemberId;
use pintle_wal::{SnapshotId, StoredEntries, Wal};

/// The entries after a snapshot.
#[derive(Debug, Default)]
pub(super) struct StoredLog {
    pub(super) cluster_id: u64,
    pub(super) member_id: MemberId,
    pub(super) start: SnapshotId,
    /// The file of the snapshot at `start`; `None` at index 0, and if it cannot be read.
    pub(super) snapshot: Option<Snapshot>,
    pub(super) entries: StoredEntries,
    /// The stored commit index.
    pub(super) commit: u64,
    /// The error at which the entries end, if that is not the end of the log.
    pub(super) damage: Option<pintle_wal::Error>,
}

impl StoredLog {
    /// Reads the log from its newest committed snapshot. If the file of that one is lost, an older
    /// one is used, provided that the same entries follow it.
    pub(super) fn read(
        disk: &dyn Disk,
        snap_dir: &Path,
        wal_dir: &Path,
    ) -> Result<Self, pintle_wal::Error> {
        let starts = snapshot_ids(disk, snap_dir, wal_dir);
        let mut logs = starts.into_iter().map(|id| Self::read_from(disk, snap_dir, wal_dir, id));
        let mut last_error = pintle_wal::Error::NoSnapshot;
        let newest = logs.find_map(|log| match log {
            Ok(log) => (log.start.index <= log.commit).then_some(log),
            Err(error) => {
                last_error = error;
                None
            }
        });
        let newest = newest.ok_or(last_error)?;
        if !newest.lacks_snapshot_file() {
            return Ok(newest);
        }
        let older = logs.flatten().find(|it| it.snapshot.is_some() && it.last() == newest.last());
        Ok(older.unwrap_or(newest))
    }

    /// Reads the same log from the oldest snapshot after which it is complete.
    pub(super) fn extend_back(self, disk: &dyn Disk, snap_dir: &Path, wal_dir: &Path) -> Self {
        let starts = snapshot_ids(disk, snap_dir, wal_dir).into_iter().rev();
        let mut logs = starts.flat_map(|id| Self::read_from(disk, snap_dir, wal_dir, id));
        // Entries before a received snapshot may never have been committed.
        let has_start = |log: &Self| log.entries.term(self.start.index) == Some(self.start.term);
        let is_same = |log: &Self| log.last() == self.last() && has_start(log);
        logs.find(is_same).unwrap_or(self)
    }

    pub(super) fn read_from(
        disk: &dyn Disk,
        snap_dir: &Path,
        wal_dir: &Path,
        start: SnapshotId,
    ) -> Result<Self, pintle_wal::Error> {
        let (log, damage) = pintle_wal::read_until_damage(disk, wal_dir, start)?;
        let metadata = Metadata::decode(log.metadata).unwrap_or_default();
        let path = snap_dir.join(pintle_wal::snap::file_name(start.term, start.index));
        Ok(Self {
            cluster_id: metadata.cluster_id(),
            member_id: MemberId(metadata.node_id()),
            start,
            snapshot: pintle_wal::snap::read(disk, &path).ok(),
            entries: log.entries,
            commit: log.hard_state.commit(),
            damage,
        })
    }

    /// Returns index and term of the last entry.
    pub(super) fn last(&self) -> (u64, u64) {
        self.entries.last().unwrap_or((self.start.index, self.start.term))
    }

    /// Returns whether the keys of the v2 API at the start of the log are lost.
    pub(super) fn lacks_snapshot_file(&self) -> bool {
        self.start.index > 0 && self.snapshot.is_none()
    }
}

/// Returns the snapshots from which the log may be read, newest first. Those with a file count too,
/// since damage in an old segment hides the records after it.
fn snapshot_ids(disk: &dyn Disk, snap_dir: &Path, wal_dir: &Path) -> Vec<SnapshotId> {
    let recorded = Wal::valid_snapshots(disk, wal_dir).unwrap_or_default();
    let names = disk.list(snap_dir).unwrap_or_default();
    let with_files = names.iter().filter_map(|name| {
        let (term, index) = name.strip_suffix(".snap")?.split_once('-')?;
        let [term, index] = [term, index].map(|digits| u64::from_str_radix(digits, 16).ok());
        Some(SnapshotId { index: index?, term: term? })
    });
    let mut ids: Vec<_> = recorded.iter().map(SnapshotId::from).chain(with_files).collect();
    ids.push(SnapshotId::default());
    ids.sort_by_key(|id| Reverse((id.index, id.term)));
    ids.dedup();
    ids
}
