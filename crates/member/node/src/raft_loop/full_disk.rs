//! The start on a full disk.
//!
//! The guarantee: such a start frees all space that the log can do without, so that the member can
//! be read, compacted and shrunk. It deletes only entries that the db file and a snapshot cover.

use super::RaftLoop;
use crate::Fatal;
use crate::storage::snapshot::DueSnapshot;

impl RaftLoop {
    /// Saves a snapshot and deletes the segments before it, if the log has found its disk full.
    /// This precedes the first step, because the entries that it applies need space in the db file.
    pub(crate) fn shorten_log_if_disk_full(&mut self) -> Result<(), Fatal> {
        if self.parts.log.wal().reserves_space() {
            return Ok(());
        }
        tracing::warn!(
            path = %self.parts.snapshots.wal_dir.display(),
            remedy = "enlarge the volume, or stop the clients' writes, compact and defragment",
            "starting on a full disk; freeing the space that the log does not need"
        );
        // The snapshot needs a little space itself.
        self.parts.snapshots.purge_unneeded_segments()?;
        if self.parts.state.applied().index > self.parts.snapshots.last_index {
            self.save_snapshot_now()?;
        }
        self.parts.snapshots.purge_unneeded_segments()
    }

    fn save_snapshot_now(&mut self) -> Result<(), Fatal> {
        // The start may have corrected the members.
        self.seal();
        if self.begin_commit() {
            self.parts.state.views().backend.commit_sealed().map_err(pintle_mvcc::Error::from)?;
        }
        let Some(due) = DueSnapshot::of(&self.parts.state) else { return Ok(()) };
        let record = match self.parts.snapshots.job(due).run() {
            Ok(written) => written.record,
            Err(error) => return self.parts.snapshots.retry_if_disk_full(error, self.now),
        };
        let index = record.index();
        // The commit index in the log may be behind the db file, and must reach the snapshot.
        self.unwritten_hard_state = Some(self.parts.raft.status().hard_state);
        self.queue_append(&[]);
        self.parts.log.queue_snapshot(record);
        // The record of a snapshot is synced when it is written.
        self.write_now()?;
        self.parts.snapshots.finish(index).run()
    }
}
