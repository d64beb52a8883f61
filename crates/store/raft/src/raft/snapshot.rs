//! Sending and restoring snapshots.

use super::Raft;
use crate::conf_changer;
use crate::entry::Payload;
use crate::error::{Fatal, StepError, StorageError};
use crate::message::Body;
use crate::storage::{Snapshot, Storage};
use crate::tracker::Tracker;
use crate::tracker::progress::ProgressState;
use crate::types::{EntryId, LogIndex, NodeId};
use alloc::boxed::Box;

/// The result of sending a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SnapshotStatus {
    Finish,
    Failure,
}

impl<P: Payload, S: Storage<P>> Raft<P, S> {
    /// Sends a snapshot to the member at position `at`, if one is available and the member has
    /// responded recently. Returns whether it was sent.
    pub(super) fn maybe_send_snapshot(&mut self, at: usize) -> Result<bool, Fatal> {
        let (to, progress) = self.tracker.peers.at(at);
        if !progress.recent_active() {
            return Ok(false);
        }
        let snapshot = match self.log.snapshot() {
            Ok(snapshot) if snapshot.meta.id.index > LogIndex::ZERO => snapshot,
            // No snapshot exists yet, for example on a leader that joined by a snapshot itself. The
            // next heartbeat response tries again.
            Ok(_) | Err(StorageError::SnapshotTemporarilyUnavailable) => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        progress.become_snapshot(snapshot.meta.id.index);
        self.send(to, Body::Snapshot { snapshot: Box::new(snapshot) });
        Ok(true)
    }

    /// Handles the driver's report about a snapshot sent to `id`.
    pub(crate) fn report_snapshot(&mut self, id: NodeId, status: SnapshotStatus) {
        let Some(progress) = self.progress_if_leader(id) else { return };
        if progress.state() != ProgressState::Snapshot {
            return;
        }
        match status {
            SnapshotStatus::Finish => progress.become_probe(),
            SnapshotStatus::Failure => progress.snapshot_failed(),
        }
        // After success the member's response is about to arrive. After a failure, retry with the
        // next heartbeat.
        progress.pause_flow();
    }

    pub(super) fn handle_snapshot(
        &mut self,
        from: NodeId,
        snapshot: Snapshot<P>,
    ) -> Result<(), StepError> {
        let index =
            if self.restore(snapshot)? { self.log.last_index() } else { self.log.committed() };
        self.acknowledge(from, index);
        Ok(())
    }

    /// Replaces log and configuration with a snapshot. Returns false if the snapshot is ignored.
    fn restore(&mut self, snapshot: Snapshot<P>) -> Result<bool, StepError> {
        let id = snapshot.meta.id;
        if id.index <= self.log.committed() {
            self.check_snapshot_term(id)?;
            return Ok(false);
        }
        if !snapshot.meta.conf_state.contains(self.id) {
            return Ok(false);
        }
        if self.log.matches(id)? {
            // The log already contains these entries. The snapshot only shows that they are
            // committed.
            self.log.commit_to(id.index)?;
            return Ok(false);
        }
        // Check the configuration, which may be invalid, before changing the log.
        let fresh = Tracker::new(self.tracker.limits);
        let Ok((config, peers)) =
            conf_changer::restore(&fresh, id.index, &snapshot.meta.conf_state)
        else {
            return Err(StepError::Malformed);
        };
        self.log.restore(snapshot);
        if self.config_before_snapshot.is_none() {
            self.config_before_snapshot = Some(self.tracker.config.conf_state());
        }
        self.tracker = fresh;
        self.config_index = id.index;
        self.switch_config(config, peers)?;
        Ok(true)
    }

    /// Checks that a snapshot at a committed index agrees with the log. Otherwise the state
    /// machines were built from different entries (openraft #1892).
    fn check_snapshot_term(&self, theirs: EntryId) -> Result<(), Fatal> {
        match self.log.term(theirs.index)? {
            Some(term) if term != theirs.term => {
                Err(Fatal::Corrupt { ours: EntryId { term, ..theirs }, theirs })
            }
            _ => Ok(()),
        }
    }

    /// Records that the snapshot at `index` is stored and installed.
    pub(crate) fn applied_snapshot(&mut self, index: LogIndex) {
        self.log.unstable.stable_snapshot_to(index);
        if self.log.unstable.snapshot().is_none() {
            self.config_before_snapshot = None;
        }
        self.applied_to(index, 0);
    }
}
