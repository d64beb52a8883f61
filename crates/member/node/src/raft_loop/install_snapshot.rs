//! Replacement of this member's state by a snapshot that the leader has sent.

use std::path::PathBuf;

use pintle_raft::{Message, Snapshot};
use pintle_state::State;
use tokio::sync::oneshot;

use super::RaftLoop;
use crate::Fatal;
use crate::context::Context;
use crate::storage::founding::Founding;
use crate::wire::{self, Payload};

/// A received snapshot, whose db file is on disk under its own name, and opened.
pub(crate) struct ReceivedSnapshot {
    /// The `MsgSnap` for raft.
    pub(crate) message: Message<Payload>,
    pub(crate) index: u64,
    pub(crate) state: State,
    /// The founding that its sender has recorded.
    pub(crate) founding: Option<Founding>,
    /// Path of its db file before it is installed.
    pub(crate) path: PathBuf,
    /// Notified when raft has accepted or ignored the snapshot.
    pub(crate) answer: oneshot::Sender<()>,
}

impl RaftLoop {
    /// Passes a received snapshot to raft, which decides whether it is installed, unless it is of
    /// another history.
    pub(super) fn offer_snapshot(&mut self, received: ReceivedSnapshot) -> Result<(), Fatal> {
        if !self.pending_applies.is_empty() {
            self.pending_applies.snapshot = Some(received);
            return Ok(());
        }
        let message = received.message.clone();
        let is_accepted = self.check_snapshot_history(&message, &received.state)?;
        let members = self.parts.state.views().members.list();
        self.context.founding.record_if_first(&members, received.founding.clone())?;
        self.received_snapshot = Some(received);
        if is_accepted && let Err(error) = self.parts.raft.step(message) {
            tracing::warn!(%error, "a received snapshot was not taken");
        }
        Ok(())
    }

    /// Deletes a received snapshot that raft has ignored.
    pub(super) fn discard_ignored_snapshot(&mut self) {
        let Some(received_snapshot) = self.received_snapshot.take() else { return };
        tracing::info!("snapshot-index" = received_snapshot.index, "ignored a received snapshot");
        drop(received_snapshot.state);
        // A file that remains only takes space.
        let Context { environment, removed_files, .. } = &*self.context;
        let _ = removed_files.remove(&*environment.disk, &received_snapshot.path);
        let _ = received_snapshot.answer.send(());
    }

    /// Replaces log, db file and state by those of the received snapshot. The snapshot is recorded
    /// in the log before the db file is renamed: after a crash in between, the next start renames
    /// it.
    pub(super) fn install_snapshot(&mut self, snapshot: Snapshot<Payload>) -> Result<(), Fatal> {
        let index = snapshot.meta.id.index.0;
        let Some(received_snapshot) = self
            .received_snapshot
            .take()
            .filter(|received_snapshot| received_snapshot.index == index)
        else {
            return Err(Fatal::SnapshotWithoutDb(index));
        };
        let ReceivedSnapshot { mut state, path, answer, .. } = received_snapshot;
        assert_eq!(state.applied().index, index, "the db file was checked when it was received");
        assert!(index > self.parts.state.applied().index, "a snapshot replaces an older state");
        assert!(self.pending_applies.is_empty(), "no entry of the old state waits to be applied");
        tracing::info!(
            "current-snapshot-index" = self.parts.snapshots.last_index,
            "current-applied-index" = self.parts.state.applied().index,
            "incoming-leader-snapshot-index" = index,
            "incoming-leader-snapshot-term" = snapshot.meta.id.term.0,
            "applying snapshot"
        );
        self.context.metrics.snapshot_applying.set(1);
        // Entries that are not synced yet belong to the log that ends here.
        self.sync_now()?;
        self.write_now()?;
        let record = wire::snapshot_to_pb(&snapshot);
        self.parts.snapshots.save_received(&record, &state, &mut self.parts.log.wal())?;
        self.queue_append(&[]);
        self.write_now()?;
        self.parts.log.sync()?;
        self.parts.snapshots.replace_db(&path, self.now)?;
        state.take_watchers_from(&self.parts.state);
        self.context.tokens.invalidate_changed(&self.parts.state.views().auth, &state.views().auth);
        self.parts.state = state;
        self.parts.raft.storage_mut().apply_snapshot(snapshot)?;
        self.parts.log.wal().release_lock_to(index);
        self.parts.snapshots.last_index = index;
        self.old_entries.recent_after = index;
        self.cancel_outgoing_snapshots();
        self.auto_compaction = None;
        self.db_commits.replace_backend(&self.parts.state.views().backend);
        self.follow_up.compactions =
            self.parts.state.take_resumed_compaction().into_iter().collect();
        self.follow_up.replaced = Some(self.parts.state.views().clone());
        self.context.member_status.set_applied(index);
        self.context.member_status.durable.set(index);
        self.leases.checkpoints_stored();
        self.update_peers();
        self.give_up_after_snapshot();
        self.context.metrics.snapshot_applying.set(0);
        tracing::info!("snapshot-index" = index, "applied snapshot");
        // The caller may have gone away.
        let _ = answer.send(());
        Ok(())
    }
}
