//! Snapshots of the log, which allow older segments to be deleted.
//!
//! The keys of the v3 API are in the db file. A snapshot records, in a `.snap` file and in the log,
//! up to which index the db file is complete. The `.snap` file also has the members and the keys of
//! the v2 API at that index.
//!
//! A raft snapshot is also taken soon after a v2 request in the log, because etcd 3.7 cannot replay
//! it. If clients have stored v2 keys, which etcd 3.7 cannot take over, it is only taken at the
//! stop.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pintle_datadir::MemberDir;
use pintle_env::{Disk, RemovedFiles};
use pintle_proto::{raftpb, walpb};
use pintle_state::{MemberId, SnapshotInfo, State};
use pintle_wal::Wal;

use crate::Fatal;
use crate::observability::metrics::Metrics;
use crate::storage::damage::remove_checksums;
use crate::storage::kept_log::KeptLog;
use crate::storage::v2_keys_marker::{self, has_v2_keys};

/// Decides when a snapshot is due, and when old snapshot files and log segments are deleted.
#[derive(Debug)]
pub(crate) struct Snapshots {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) member_dir: MemberDir,
    pub(crate) wal_dir: PathBuf,
    pub(crate) member_id: u64,
    pub(crate) metrics: Arc<Metrics>,
    /// Applied entries between two snapshots (`--snapshot-count`).
    pub(crate) snapshot_count: u64,
    pub(crate) max_snapshots: usize,
    pub(crate) max_wals: usize,
    /// The index of the last snapshot.
    pub(crate) last_index: u64,
    /// The index of the last v2 request in the log, or 0. A snapshot must cover it soon, as etcd
    /// 3.7 cannot replay it.
    pub(crate) last_v2_request: u64,
    /// The earliest time of the next snapshot for a v2 request.
    pub(crate) next_v2_snapshot: Duration,
    /// The earliest time of any snapshot, after one for which there was no space.
    pub(crate) retry_at: Duration,
    /// Whether the file of a snapshot is being written.
    pub(crate) is_writing: bool,
    /// The time of the next search for files to delete.
    pub(crate) next_purge: Duration,
    /// Files whose space a [`PurgeJob`] frees.
    pub(crate) removed_files: Arc<RemovedFiles>,
}

/// Time between two searches for old files to delete. There may be some without a new snapshot,
/// when an operator has lowered the number of files to keep.
const PURGE_INTERVAL: Duration = Duration::from_secs(30);

/// Time after which a snapshot is tried again if there was no space for its file.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Time after which the space of a replaced db file is freed. Most readers have then closed it.
const REPLACED_DB_DELAY: Duration = Duration::from_secs(1);

/// Shortest time between two snapshots that are made for v2 requests in the log. Clients of old
/// members may write many of them.
const V2_SNAPSHOT_INTERVAL: Duration = Duration::from_secs(60);

/// The `MsgSnap` that precedes the db file for a member that is too far behind.
#[derive(Debug)]
pub struct SnapshotMessage {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) term: u64,
    pub(crate) info: SnapshotInfo,
    pub(crate) founding: Option<super::founding::Founding>,
}

impl SnapshotMessage {
    /// Returns the id of the receiver.
    pub fn to(&self) -> u64 {
        self.to
    }

    /// Returns the index of the snapshot.
    pub fn index(&self) -> u64 {
        self.info.applied().index
    }

    /// Encodes the message. This takes long if there are many keys of the v2 API.
    pub fn encode(&self) -> raftpb::Message {
        raftpb::Message {
            r#type: Some(raftpb::MessageType::MsgSnap as i32),
            to: Some(self.to),
            from: Some(self.from),
            term: Some(self.term),
            snapshot: Some(self.info.to_snapshot()),
            context: self.founding.as_ref().map(|founding| founding.encode().into()),
            ..Default::default()
        }
    }
}

/// A snapshot to save once the db file is committed.
#[derive(Debug)]
pub(crate) struct DueSnapshot {
    info: SnapshotInfo,
    has_v2_keys: bool,
    /// Whether it is made early, so that the db file can be downgraded to an older version after
    /// it.
    pub(crate) forced: bool,
}

impl DueSnapshot {
    /// Returns a snapshot of the current state; `None` if that has no members yet.
    pub(crate) fn of(state: &State) -> Option<Self> {
        Some(Self {
            info: SnapshotInfo::of(state)?,
            has_v2_keys: has_v2_keys(state),
            forced: false,
        })
    }
}

/// A snapshot whose file is written, and which must now be recorded in the log.
#[derive(Debug)]
pub(crate) struct WrittenSnapshot {
    pub(crate) record: walpb::Snapshot,
    /// See [`DueSnapshot`].
    pub(crate) forced: bool,
}

/// Writes the file of a snapshot. That takes long if there are many keys of the v2 API.
#[derive(Debug)]
pub(crate) struct SnapshotJob {
    disk: Arc<dyn Disk>,
    member_dir: MemberDir,
    metrics: Arc<Metrics>,
    due: DueSnapshot,
}

impl SnapshotJob {
    pub(crate) fn run(self) -> Result<WrittenSnapshot, Fatal> {
        let DueSnapshot { info, has_v2_keys, forced } = self.due;
        let snapshot = info.to_snapshot();
        write_file(&*self.disk, &self.member_dir.snap_dir(), &snapshot, &self.metrics)?;
        v2_keys_marker::set(&*self.disk, &self.member_dir, has_v2_keys);
        Ok(WrittenSnapshot { record: to_record(&snapshot), forced })
    }
}

impl Snapshots {
    /// Records that the log has a v2 request at this index.
    pub(crate) fn record_v2_request(&mut self, index: u64) {
        self.last_v2_request = self.last_v2_request.max(index);
    }

    /// Returns whether a snapshot only waits for the next commit of the db file.
    pub(crate) fn is_due(&self, state: &State, now: Duration) -> bool {
        let new_entries = state.applied().index.saturating_sub(self.last_index);
        let is_wanted = new_entries > self.snapshot_count
            || state.storage_downgrade_target().is_some()
            || self.must_cover_v2_request(state, now);
        is_wanted && new_entries > 0 && !self.is_writing && now >= self.retry_at
    }

    fn must_cover_v2_request(&self, state: &State, now: Duration) -> bool {
        // etcd 3.7 cannot take over keys of the v2 API anyway.
        self.has_uncovered_v2_request() && now >= self.next_v2_snapshot && !has_v2_keys(state)
    }

    /// Returns a snapshot of the current state if one is due.
    pub(crate) fn due_snapshot(&mut self, state: &State, now: Duration) -> Option<DueSnapshot> {
        if !self.is_due(state, now) {
            return None;
        }
        let applied = state.applied();
        let forced = state.storage_downgrade_target().is_some();
        let covers_v2_request = self.must_cover_v2_request(state, now);
        let info = SnapshotInfo::of(state)?;
        if covers_v2_request {
            self.next_v2_snapshot = now + V2_SNAPSHOT_INTERVAL;
        }
        tracing::info!(
            "local-member-id" = %MemberId(self.member_id),
            "local-member-applied-index" = applied.index,
            "local-member-snapshot-index" = self.last_index,
            "local-member-snapshot-count" = self.snapshot_count,
            "snapshot-forced" = forced || covers_v2_request,
            "triggering snapshot"
        );
        Some(DueSnapshot { info, has_v2_keys: has_v2_keys(state), forced })
    }

    /// Returns a snapshot for an orderly stop, if etcd 3.7 could not replay the log since the last
    /// one.
    pub(crate) fn due_snapshot_at_stop(&self, state: &State) -> Option<DueSnapshot> {
        if self.has_uncovered_v2_request() { DueSnapshot::of(state) } else { None }
    }

    fn has_uncovered_v2_request(&self) -> bool {
        self.last_v2_request > self.last_index
    }

    /// Begins to save a snapshot.
    pub(crate) fn job(&mut self, due: DueSnapshot) -> SnapshotJob {
        self.is_writing = true;
        SnapshotJob {
            disk: Arc::clone(&self.disk),
            member_dir: self.member_dir.clone(),
            metrics: Arc::clone(&self.metrics),
            due,
        }
    }

    /// Ends the saving of a snapshot, which the log has recorded. Returns a job that deletes the
    /// files that it makes obsolete.
    pub(crate) fn finish(&mut self, index: u64) -> PurgeJob {
        debug_assert!(index >= self.last_index, "the index of the last snapshot never falls");
        self.is_writing = false;
        self.last_index = index;
        tracing::info!("snapshot-index" = index, "saved snapshot to disk");
        self.purge_job()
    }

    /// Handles the failure of a [`SnapshotJob`]. Without space, the snapshot can wait: the log has
    /// not recorded it, and keeps its entries. Any other error is returned.
    pub(crate) fn retry_if_disk_full(&mut self, error: Fatal, now: Duration) -> Result<(), Fatal> {
        if !matches!(error, Fatal::Wal(pintle_wal::Error::DiskFull { .. })) {
            return Err(error);
        }
        self.is_writing = false;
        self.retry_at = now + RETRY_INTERVAL;
        tracing::warn!(
            %error,
            remedy = "enlarge the volume or free space on it, or the member will stop",
            "cannot save a snapshot of the log; trying again later"
        );
        Ok(())
    }

    /// Deletes all segments that a restart does not need, unless `--max-wals` is 0.
    pub(crate) fn purge_unneeded_segments(&self) -> Result<(), Fatal> {
        if self.max_wals > 0 {
            pintle_wal::purge(&*self.disk, &self.wal_dir, 1)?;
        }
        Ok(())
    }

    /// Returns a job that deletes old files, every [`PURGE_INTERVAL`].
    pub(crate) fn due_purge(&mut self, now: Duration) -> Option<PurgeJob> {
        if now < self.next_purge {
            return None;
        }
        self.next_purge = now + PURGE_INTERVAL;
        Some(self.purge_job())
    }

    /// Writes a snapshot that was received. It is valid once the log has a hard state whose commit
    /// index reaches it.
    pub(crate) fn save_received(
        &self,
        snapshot: &raftpb::Snapshot,
        state: &State,
        wal: &mut Wal,
    ) -> Result<(), Fatal> {
        write_file(&*self.disk, &self.member_dir.snap_dir(), snapshot, &self.metrics)?;
        v2_keys_marker::set(&*self.disk, &self.member_dir, has_v2_keys(state));
        Ok(wal.save_snapshot(&to_record(snapshot))?)
    }

    /// Replaces this member's db file by a received one. The space of the old one is freed later,
    /// when no reader needs it any more.
    pub(crate) fn replace_db(&mut self, received: &Path, now: Duration) -> Result<(), Fatal> {
        remove_checksums(&*self.disk, &self.member_dir);
        let replaced = self.removed_files.replace(&*self.disk, received, &self.member_dir.db());
        self.next_purge = self.next_purge.min(now + REPLACED_DB_DELAY);
        replaced.map_err(Fatal::io("rename", received))
    }

    fn purge_job(&self) -> PurgeJob {
        PurgeJob {
            disk: Arc::clone(&self.disk),
            snap_dir: self.member_dir.snap_dir(),
            wal_dir: self.wal_dir.clone(),
            max_snapshots: self.max_snapshots,
            max_wals: self.max_wals,
            kept_log: KeptLog::default(),
            metrics: Arc::clone(&self.metrics),
            last_index: self.last_index,
            removed_files: Arc::clone(&self.removed_files),
        }
    }
}

/// Deletes old snapshot files and log segments. That can take long if they are large.
#[derive(Debug)]
pub(crate) struct PurgeJob {
    disk: Arc<dyn Disk>,
    snap_dir: PathBuf,
    wal_dir: PathBuf,
    max_snapshots: usize,
    max_wals: usize,
    kept_log: KeptLog,
    metrics: Arc<Metrics>,
    last_index: u64,
    removed_files: Arc<RemovedFiles>,
}

impl PurgeJob {
    /// Makes the job keep the segments that other members need.
    pub(crate) fn keeping(self, kept_log: KeptLog) -> Self {
        Self { kept_log, ..self }
    }

    pub(crate) fn run(self) -> Result<(), Fatal> {
        if self.max_wals > 0 {
            let extra = self.kept_log.extra_segments(&*self.disk, &self.wal_dir, self.max_wals)?;
            let extra_bytes = extra as u64 * self.kept_log.segment_bytes;
            self.metrics.catch_up_log_bytes.set(extra_bytes.cast_signed());
            pintle_wal::purge(&*self.disk, &self.wal_dir, self.max_wals + extra)?;
        }
        if self.max_snapshots > 0 {
            pintle_wal::snap::purge(
                &*self.disk,
                &self.snap_dir,
                self.max_snapshots,
                self.last_index,
            )?;
        }
        pintle_wal::snap::release_dbs(&*self.disk, &self.snap_dir, self.last_index)?;
        self.removed_files.free();
        Ok(())
    }
}

/// Returns the record of a snapshot in the log.
fn to_record(snapshot: &raftpb::Snapshot) -> walpb::Snapshot {
    let raftpb::SnapshotMetadata { index, term, conf_state } =
        snapshot.metadata.clone().unwrap_or_default();
    walpb::Snapshot { index, term, conf_state }
}

fn write_file(
    disk: &dyn Disk,
    snap_dir: &Path,
    snapshot: &raftpb::Snapshot,
    metrics: &Metrics,
) -> Result<(), Fatal> {
    let total = metrics.snap_save.start_timer();
    let timer = metrics.snap_marshal.start_timer();
    let bytes = pintle_wal::snap::encode(snapshot);
    timer.observe_duration();
    let timer = metrics.snap_fsync.start_timer();
    pintle_wal::snap::save_encoded(disk, snap_dir, snapshot, &bytes)?;
    timer.observe_duration();
    total.observe_duration();
    Ok(())
}
