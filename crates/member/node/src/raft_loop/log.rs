//! Writing, syncing and compaction of the log, and commits of the db file that precede the latter.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use pintle_raft::{AppendTicket, Entry, LogIndex, Storage as _, StorageAppend};

use super::RaftLoop;
use super::stalled_log::StalledLog;
use crate::log_memory::{SMALL_LOG_BYTES, last_entry_to_drop, memory_after};
use crate::observability::lifecycle_log;
use crate::raft_loop::log_writer::{LogJob, StoredEntry};
use crate::storage::snapshot::WrittenSnapshot;
use crate::wire::{self, Payload};
use crate::{Fatal, SERVER_VERSION};

/// The size of the write buffer at which it is committed before its time. A sync of the log waits
/// behind a commit on the same disk, and large writes wait for commits.
const SEAL_BYTES: usize = 4 << 20;
/// Number of syncs whose times are kept until their entries are applied.
const MAX_DURABLE_TIMES: usize = 256;
/// Applied entries that are kept in memory if there is no other member to send them to.
const KEPT_ENTRIES_WITHOUT_PEERS: u64 = 64;

/// A part of the log that is queued or written, but not known to be durable yet.
#[derive(Debug)]
enum PendingAppend {
    /// An append of raft, after which the log ends at `last_index`.
    Entries { ticket: AppendTicket, needs_sync: bool, last_index: u64 },
    /// The record of a snapshot.
    Snapshot(WrittenSnapshot),
    /// A copy of the hard state, whose sync shows whether a stall has ended.
    Probe,
}

impl PendingAppend {
    fn needs_sync(&self) -> bool {
        !matches!(self, Self::Entries { needs_sync: false, .. })
    }
}

/// The appends that wait for a sync.
#[derive(Debug, Default)]
pub(super) struct PendingAppends {
    /// The oldest comes first.
    waiting: VecDeque<PendingAppend>,
    /// Last index and time of the syncs since the last applied entry.
    durable: VecDeque<(u64, Duration)>,
    /// Number of the sync that is in progress, and how many of the waiting appends it covers.
    syncing: Option<(u64, usize)>,
    last_number: u64,
    last_sync_start: Duration,
    stall: StalledLog,
}

impl PendingAppends {
    pub(super) fn is_syncing(&self) -> bool {
        self.syncing.is_some()
    }

    /// Returns whether the sync in progress or the last one has taken this long.
    pub(super) fn is_stalled(&self, now: Duration, timeout: Duration) -> bool {
        self.stall.is_stalled() || (self.is_syncing() && now >= self.last_sync_start + timeout)
    }

    fn record_durable(&mut self, index: u64, now: Duration) {
        if self.durable.len() == MAX_DURABLE_TIMES {
            self.durable.pop_front();
        }
        self.durable.push_back((index, now));
    }

    /// Returns the time at which an entry became durable. Forgets the times of all before it.
    pub(super) fn durable_at(&mut self, index: u64) -> Option<Duration> {
        while self.durable.pop_front_if(|(upto, _)| *upto < index).is_some() {}
        self.durable.front().map(|(_, since)| *since)
    }
}

impl RaftLoop {
    pub(super) fn append(&mut self, append: StorageAppend<Payload>) -> Result<(), Fatal> {
        let StorageAppend { hard_state, snapshot, entries, must_sync, ticket } = append;
        if let Some(state) = hard_state {
            let before = self.parts.raft.storage().hard_state();
            let is_new = (state.term, state.vote) != (before.term, before.vote);
            assert!(must_sync || !is_new, "a new term or vote is synced");
            self.parts.raft.storage_mut().set_hard_state(state);
            self.unwritten_hard_state = Some(state);
        }
        if let Some(snapshot) = snapshot {
            self.install_snapshot(snapshot)?;
        }
        // A hard state with nothing new but the commit index waits for the next write: no other
        // member relies on it, and it would cost another write per batch.
        let needs_sync = must_sync || !entries.is_empty();
        if needs_sync {
            self.db_commits.on_appended(self.now);
            self.queue_append(&entries);
            self.parts.raft.storage_mut().append(entries)?;
        }
        let last_index = self.parts.raft.storage().last_index().0;
        self.await_sync(PendingAppend::Entries { ticket, needs_sync, last_index })
    }

    /// Queues the entries and the newest hard state for the log.
    pub(super) fn queue_append(&mut self, entries: &[Entry<Payload>]) {
        let entries = entries.iter().map(|entry| {
            let (kind, data) = wire::entry_data(&entry.body);
            StoredEntry { kind, term: entry.id.term.0, index: entry.id.index.0, data }
        });
        let hard_state = self.unwritten_hard_state.take().map(wire::hard_state_to_pb);
        self.parts.log.queue_append(entries, hard_state);
    }

    fn await_sync(&mut self, append: PendingAppend) -> Result<(), Fatal> {
        self.pending_appends.waiting.push_back(append);
        if self.writes_log_inline() { self.sync_now() } else { Ok(()) }
    }

    fn writes_log_inline(&self) -> bool {
        self.sync_inline && self.pending_appends.syncing.is_none()
    }

    /// Writes the queued records on this thread, without a sync.
    pub(super) fn write_now(&mut self) -> Result<(), Fatal> {
        if let Some(job) = self.parts.log.write()? {
            self.follow_up.next_segment = Some(job);
        }
        Ok(())
    }

    /// Writes and syncs the log on this thread, and reports all appends as done.
    pub(super) fn sync_now(&mut self) -> Result<(), Fatal> {
        if self.pending_appends.waiting.iter().any(PendingAppend::needs_sync) {
            let begun = self.context.now();
            self.write_now()?;
            self.parts.log.sync()?;
            self.note_sync(begun, self.context.now());
        }
        // This covers all that a sync on the other thread would.
        self.pending_appends.syncing = None;
        let all = self.pending_appends.waiting.len();
        self.report_appended(all)
    }

    /// Reports the appends as done that need no sync, and requests a sync for the others. Returns
    /// whether any was reported.
    pub(super) fn complete_appends(&mut self) -> Result<bool, Fatal> {
        if self.pending_appends.syncing.is_some() {
            return Ok(false);
        }
        let waiting = self.pending_appends.waiting.iter();
        let without_sync = waiting.take_while(|append| !append.needs_sync()).count();
        self.report_appended(without_sync)?;
        if self.pending_appends.waiting.is_empty()
            && self.pending_appends.stall.is_probe_due(self.now)
        {
            self.unwritten_hard_state = Some(self.parts.raft.storage().hard_state());
            self.queue_append(&[]);
            self.pending_appends.waiting.push_back(PendingAppend::Probe);
        }
        if !self.pending_appends.waiting.is_empty() {
            self.pending_appends.last_number += 1;
            self.pending_appends.last_sync_start = self.now;
            let number = self.pending_appends.last_number;
            self.pending_appends.syncing = Some((number, self.pending_appends.waiting.len()));
            self.follow_up.log = Some(self.log_job(Some(number)));
        }
        Ok(without_sync > 0)
    }

    fn log_job(&self, sync_number: Option<u64>) -> LogJob {
        LogJob { log: Arc::clone(&self.parts.log), sync_number }
    }

    /// Handles the end of a sync that `complete_appends` has requested.
    pub(super) fn on_synced(&mut self, number: u64) -> Result<(), Fatal> {
        match self.pending_appends.syncing {
            Some((syncing, count)) if syncing == number => {
                self.pending_appends.syncing = None;
                self.note_sync(self.pending_appends.last_sync_start, self.now);
                self.report_appended(count)
            }
            // A later sync on this thread has covered it.
            _ => Ok(()),
        }
    }

    /// Notes the duration of the sync of the oldest waiting appends.
    fn note_sync(&mut self, start: Duration, end: Duration) {
        let PendingAppends { waiting, stall, .. } = &mut self.pending_appends;
        let was_probe = matches!(waiting.front(), Some(PendingAppend::Probe));
        stall.note_sync(end, end.saturating_sub(start), self.options.stall_timeout, was_probe);
    }

    fn report_appended(&mut self, count: usize) -> Result<(), Fatal> {
        assert!(!self.pending_appends.is_syncing(), "no append is reported during its sync");
        let mut durable_index = None;
        for _ in 0..count {
            match self.pending_appends.waiting.pop_front().expect("the appends were counted") {
                PendingAppend::Entries { ticket, last_index, .. } => {
                    durable_index = Some(last_index);
                    self.parts.raft.on_append_done(ticket, &mut self.released)?;
                }
                PendingAppend::Snapshot(written) => self.on_snapshot_recorded(&written)?,
                PendingAppend::Probe => {}
            }
        }
        if let Some(index) = durable_index {
            self.pending_appends.record_durable(index, self.context.now());
        }
        let mut released = std::mem::take(&mut self.released);
        self.send(&mut released);
        self.released = released;
        Ok(())
    }

    /// Drops applied entries from memory, except for those that members behind may need.
    pub(super) fn compact_log(&mut self) -> Result<(), Fatal> {
        let progress = self.parts.raft.status().progress;
        let alone = progress.len() <= 1;
        let applied = self.parts.state.applied();
        let kept = match alone {
            true if self.parts.raft.storage().bytes() > SMALL_LOG_BYTES => 0,
            true => KEPT_ENTRIES_WITHOUT_PEERS,
            false => self.options.catchup_entries,
        };
        let sending = self.outgoing_snapshots.keeps_log(self.now, |id| {
            // etcd acknowledges entries while it installs a snapshot, and closes its connections at
            // the end. So it can fall behind again after it has caught up.
            let may_reconnect = self.context.peers.get().is_some_and(|it| it.runs_etcd(id.get()));
            let member = progress.iter().find(|(other, _)| *other == id);
            member.is_some_and(|(_, it)| may_reconnect || it.matched().0 + kept < applied.index)
        });
        let keep_from = applied.index.saturating_sub(kept).min(self.durable_index());
        let first = self.parts.raft.storage().first_index().0;
        let has_too_many = keep_from > first + KEPT_ENTRIES_WITHOUT_PEERS.min(kept);
        if has_too_many && !sending && !self.awaits_first_acknowledgement() {
            self.compact_log_to(LogIndex(keep_from))?;
        }
        Ok(())
    }

    /// Drops the applied entries for which there is no memory. Members get them from the disk.
    ///
    /// More are kept during a snapshot for another member, and shortly after it: the receiver needs
    /// the entries since then, and the disk may have no space to keep them.
    pub(super) fn limit_log_memory(&mut self) -> Result<(), Fatal> {
        let (storage, limits) = (self.parts.raft.storage(), self.options.log_memory);
        let applied = self.parts.raft.status().applied.min(LogIndex(self.durable_index()));
        let max_bytes = match self.outgoing_snapshots.keeps_log(self.now, |_| true) {
            true => limits.total_bytes,
            false => limits.total_bytes.min(limits.kept_bytes + memory_after(storage, applied)),
        };
        let Some(index) = last_entry_to_drop(storage, applied, max_bytes) else { return Ok(()) };
        self.drop_entries_to(index)
    }

    /// Returns whether this leader is new, and a connected member has not acknowledged an entry
    /// yet. A new leader can commit many entries before a distant member answers, and a snapshot
    /// would leave the writes of that member's clients without a result.
    fn awaits_first_acknowledgement(&self) -> bool {
        let is_new = self.now < self.elected_at + self.options.election_timeout;
        let peers = self.context.peers.get();
        is_new
            && self.leads()
            && self.parts.raft.status().progress.iter().any(|(id, member)| {
                member.matched().0 == 0 && peers.is_some_and(|it| it.active_for(id.get()).is_some())
            })
    }

    pub(super) fn compact_log_to(&mut self, index: LogIndex) -> Result<(), Fatal> {
        self.old_entries.recent_after = index.0;
        self.drop_entries_to(index)
    }

    pub(super) fn drop_entries_to(&mut self, index: LogIndex) -> Result<(), Fatal> {
        debug_assert!(index.0 <= self.durable_index(), "only durable entries leave the memory");
        self.create_raft_snapshot()?;
        Ok(self.parts.raft.storage_mut().compact(index)?)
    }

    /// Tells raft that a snapshot at the applied index can be sent to members that are too far
    /// behind. The one that is sent in the end may be newer.
    pub(super) fn create_raft_snapshot(&mut self) -> Result<(), Fatal> {
        let applied = LogIndex(self.parts.state.applied().index);
        let conf_state = self.parts.raft.status().config.conf_state();
        let storage = self.parts.raft.storage_mut();
        match storage.create_snapshot(applied, conf_state, Payload::default()) {
            // There is one at this index already.
            Ok(_) | Err(pintle_raft::StorageError::SnapshotOutOfDate) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Seals the buffer of the backend if a commit of the db file is due.
    ///
    /// The commit index is written to the log at the same time, also on an idle member: etcd's
    /// `--force-new-cluster` and `etcdctl backup` drop all entries after the one that they find.
    pub(super) fn seal_if_due(&mut self) -> Result<(), Fatal> {
        let now = self.now;
        let pending = self.parts.state.views().backend.pending();
        let unsealed_bytes = pending.bytes.max(self.pending_applies.unsealed_bytes);
        if pending.frees_space {
            self.db_commits.end_deferral();
        }
        let due = self.db_commits.is_seal_due(now, unsealed_bytes)
            || self.parts.state.views().may_fill_quota(pending.bytes)
            || pending.blocks_compaction
            || pending.ops >= self.options.batch_limit
            || unsealed_bytes >= SEAL_BYTES.min(self.options.write_buffer_bytes / 2)
            || self.outgoing_snapshots.needs_commit()
            || self.snapshot_needs_commit();
        // A restart, also of etcd, applies the log at once only up to the stored commit index.
        let is_idle = self.db_commits.idle_time(now) >= self.options.batch_interval;
        if (due || is_idle) && self.unwritten_hard_state.is_some() {
            self.queue_append(&[]);
            if self.writes_log_inline() {
                self.write_now()?;
            } else if self.follow_up.log.is_none() {
                self.follow_up.log = Some(self.log_job(None));
            }
        }
        if due && self.seal() {
            self.db_commits.schedule_seal(now + self.options.batch_interval);
            if self.options.defers_commits {
                self.db_commits.defer(now);
            }
        }
        Ok(())
    }

    fn snapshot_needs_commit(&self) -> bool {
        self.parts.snapshots.is_due(&self.parts.state, self.now)
            && !self.db_commits.has_due_snapshot()
            && self.db_commits.are_done(&self.parts.state.views().backend)
    }

    /// Seals the buffer of the backend, so that it can be committed. Returns whether there was
    /// anything to seal.
    pub(super) fn seal(&mut self) -> bool {
        // This is read first. A commit that ends after a refused seal has not taken the new
        // changes.
        let is_idle = !self.parts.state.is_applying()
            && self.db_commits.are_done(&self.parts.state.views().backend);
        let sealed = self.parts.state.seal();
        if sealed {
            self.pending_applies.unsealed_bytes = 0;
            let due_snapshot = self.parts.snapshots.due_snapshot(&self.parts.state, self.now);
            self.db_commits.on_sealed(self.parts.state.applied().index, due_snapshot);
            self.prepare_outgoing_snapshots();
        } else if is_idle {
            // Nothing was written since the last commit: the db file is complete.
            if self.snapshot_needs_commit() {
                let due_snapshot = self.parts.snapshots.due_snapshot(&self.parts.state, self.now);
                self.db_commits.set_due_snapshot(due_snapshot);
            }
            if self.outgoing_snapshots.needs_commit() {
                self.prepare_outgoing_snapshots();
                self.send_snapshots();
            }
        }
        sealed
    }

    /// Sends waiting snapshots, and begins to save a snapshot of the log if one is due, once the db
    /// file is committed.
    pub(super) fn snapshot_if_due(&mut self) -> Result<(), Fatal> {
        if let Some(job) = self.parts.snapshots.due_purge(self.now) {
            self.follow_up.purge = Some(job.keeping(self.kept_log()));
        }
        if !self.db_commits.are_done(&self.parts.state.views().backend) {
            return Ok(());
        }
        self.send_snapshots();
        self.log_committed_downgrade();
        if let Some(due) = self.db_commits.take_due_snapshot(&self.parts.state.views().backend) {
            self.follow_up.snapshot = Some(self.parts.snapshots.job(due));
        }
        Ok(())
    }

    /// Records a snapshot whose file is written in the log.
    pub(super) fn on_snapshot_written(&mut self, written: WrittenSnapshot) -> Result<(), Fatal> {
        if written.record.index() <= self.parts.snapshots.last_index {
            // One from the leader was installed in the meantime.
            self.parts.snapshots.is_writing = false;
            return Ok(());
        }
        // A snapshot in the log is valid only after a hard state whose commit index reaches it.
        self.queue_append(&[]);
        self.parts.log.queue_snapshot(written.record.clone());
        self.await_sync(PendingAppend::Snapshot(written))
    }

    fn on_snapshot_recorded(&mut self, written: &WrittenSnapshot) -> Result<(), Fatal> {
        let purge = self.parts.snapshots.finish(written.record.index());
        self.follow_up.purge = Some(purge.keeping(self.kept_log()));
        // The older etcd cannot read all entries before the snapshot, so this comes after it.
        let lower = self.parts.state.storage_downgrade_target().filter(|_| written.forced);
        if let Some(version) = lower {
            self.parts.state.downgrade_storage_version(version)?;
            self.db_commits.on_version_lowered(version);
        }
        Ok(())
    }

    /// Announces a lower storage version once the db file has it, since operators then stop the
    /// member and start an older etcd.
    fn log_committed_downgrade(&mut self) {
        let backend = &self.parts.state.views().backend;
        let Some(version) = self.db_commits.take_lowered_version(backend) else { return };
        lifecycle_log::storage_version_set(version);
        let downgrade = self.parts.state.views().members.downgrade();
        if downgrade.enabled {
            tracing::info!(
                "target-version" = downgrade.target_version,
                "server-version" = SERVER_VERSION,
                "The server is ready to downgrade"
            );
        }
    }
}
