//! Members that need entries which the leader no longer has in memory get them from its disk.
//!
//! The guarantee: a member that returns or joins needs at most one snapshot from a leader, however
//! long that takes, if it is faster than the writes and the leader's disk has space for the log.
//!
//! Raft leaves such members to this module, which has another thread read their next entries. If
//! that fails, or a snapshot is cheaper, it tells raft to send one.
//!
//! The leader also sends a snapshot if the missed log exceeds half of the free quota, or if it
//! cannot be sure which data the member has. `--catch-up-log-bytes` is rounded down to whole
//! segments, and also applies while a snapshot is being sent.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pintle_env::Disk;
use pintle_raft::{EntryId, NodeId, Progress, ProgressState, StateRole};
use pintle_state::MemberId;
use pintle_wal::{Bookmark, CommittedEntries, CommittedRead};

use super::RaftLoop;
use crate::storage::kept_log::{KeptLog, LogNeed};
use crate::{Fatal, wire};

/// The number of messages into which a segment is divided. One has about a megabyte.
const MESSAGES_PER_SEGMENT: u64 = 64;
/// The number of unacknowledged messages to a member. Heartbeats queue behind them.
const MAX_MESSAGES_IN_FLIGHT: usize = 8;
/// Applying an entry takes at least as long as receiving this many bytes of a snapshot.
const SNAPSHOT_BYTES_PER_ENTRY: u64 = 1024;
/// The number of segments from which a member gets the last `--snapshot-catchup-entries`, however
/// small a snapshot would be. So a leader with little memory sends no more snapshots than others.
pub(super) const RECENT_SEGMENTS: usize = 4;
/// The number of failed reads in a row after which the log counts as damaged.
const MAX_FAILED_READS: u32 = 3;
/// The term of the entries with which a new or a restored member begins.
const INITIAL_TERM: u64 = 1;

/// The state for each other member.
#[derive(Debug)]
pub(super) struct OldEntries {
    /// The entries after this index are in memory, or were dropped only for their size or age.
    pub(super) recent_after: u64,
    members: BTreeMap<NodeId, MemberLag>,
}

#[derive(Debug, Default)]
struct MemberLag {
    /// The last entry that the member has. A follower can only estimate it.
    index: Option<u64>,
    /// The most bytes that the db file has had in use since the member was last current. `None` if
    /// this process has never seen it lead or acknowledge. Its log may be of another history, with
    /// the same terms by chance, which a snapshot would reveal or repair.
    peak_bytes: Option<u64>,
    /// A committed entry that the member has had. No probe begins before it, so a member that
    /// returns with the files of another history cannot match at an older entry.
    known_index: u64,
    is_reading: bool,
    transfer: Transfer,
}

/// The state of a leader while the member is behind the entries in memory.
#[derive(Debug, Default)]
struct Transfer {
    /// Whether the log is of no use until a snapshot has arrived.
    needs_snapshot: bool,
    is_after_snapshot: bool,
    bookmarks: Vec<Bookmark>,
    failed_reads: u32,
    /// The time of the next read after a failure, or while acknowledgements are missing.
    retry_at: Duration,
    /// The index of the first probe. Each rejection doubles the distance from it, because the
    /// terms of old entries, with which raft would skip them, are not in memory.
    first_probe: Option<u64>,
    last_probe: Option<u64>,
}

/// A read of the log for another member.
#[derive(Debug)]
pub(crate) struct LogReadJob {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    to: NodeId,
    read: CommittedRead,
}

/// A [`LogReadJob`] with its result.
#[derive(Debug)]
pub(crate) struct LogRead {
    job: LogReadJob,
    pub(crate) result: Result<Option<CommittedEntries>, pintle_wal::Error>,
}

impl LogReadJob {
    pub(crate) fn run(self) -> Box<LogRead> {
        Box::new(LogRead { result: self.read.run(&*self.disk, &self.dir), job: self })
    }
}

impl OldEntries {
    pub(super) fn new(recent_after: u64) -> Self {
        Self { recent_after, members: BTreeMap::new() }
    }

    /// Notes that the data of a member cannot be trusted.
    pub(super) fn require_snapshot(&mut self, id: NodeId) {
        self.members.entry(id).or_default().transfer.needs_snapshot = true;
    }

    /// Notes that a member has rejected the entries after this index.
    pub(super) fn on_rejection(&mut self, id: NodeId, index: u64) {
        let Some(MemberLag { known_index, transfer, .. }) = self.members.get_mut(&id) else {
            return;
        };
        transfer.needs_snapshot |= transfer.last_probe == Some(index) && index <= *known_index;
    }

    /// The usual limits apply to what a member misses from now on.
    pub(super) fn on_disconnected(&mut self, id: NodeId) {
        self.members.entry(id).or_default().transfer.is_after_snapshot = false;
    }

    pub(super) fn on_snapshot_arrived(&mut self, id: NodeId) {
        let transfer = Transfer { is_after_snapshot: true, ..Transfer::default() };
        self.members.entry(id).or_default().transfer = transfer;
    }
}

impl Transfer {
    /// Returns the index after which the next message to a member begins.
    fn next_start(&mut self, progress: &Progress, known_index: u64) -> u64 {
        let index = progress.next().prev().0;
        if progress.state() != ProgressState::Probe {
            self.first_probe = None;
            return index;
        }
        let distance = self.first_probe.get_or_insert(index).saturating_sub(index);
        let is_repeated = self.last_probe == Some(index);
        let start = if is_repeated { index } else { index.saturating_sub(distance) };
        *self.last_probe.insert(start.max(progress.matched().0).max(known_index))
    }
}

impl RaftLoop {
    /// Returns the most entries and segments that a member gets instead of a snapshot.
    fn catch_up_limits(&self, peak_bytes: Option<u64>, is_after_snapshot: bool) -> (u64, usize) {
        let views = self.parts.state.views();
        let (in_use, configured) =
            (views.backend.db().size_in_use(), self.options.catch_up_log_bytes);
        // The member may apply the entries faster than it compacts, and must not raise an alarm.
        let quota = views.quota().limit().unwrap_or(u64::MAX);
        let room = peak_bytes.map_or(0, |peak| quota.saturating_sub(peak) / 2);
        let (entries, bytes) = match configured {
            _ if is_after_snapshot => (u64::MAX, configured.unwrap_or(u64::MAX)),
            Some(bytes) => (u64::MAX, bytes.min(room)),
            None => (in_use / SNAPSHOT_BYTES_PER_ENTRY, in_use.min(room)),
        };
        (entries, usize::try_from(bytes / self.options.segment_bytes).unwrap_or(usize::MAX))
    }

    /// Notes how far the log of each member reaches. Call it with each tick.
    pub(super) fn track_lags(&mut self) {
        let (status, peers) = (self.parts.raft.status(), self.context.peers.get());
        let in_use = self.parts.state.views().backend.db().size_in_use();
        let members = &mut self.old_entries.members;
        members.retain(|id, _| status.progress.iter().any(|(member, _)| member == id));
        let (is_leader, in_memory) =
            (status.soft_state.role == StateRole::Leader, status.first_index);
        for (id, progress) in status.progress.iter().filter(|(id, _)| *id != status.id) {
            let lag = members.entry(*id).or_default();
            let is_connected = peers.is_some_and(|peers| peers.active_for(id.get()).is_some());
            let (matched, state) = (progress.matched(), progress.state());
            let is_current = match is_leader {
                true => state == ProgressState::Replicate && matched.next() >= in_memory,
                // A connection shows nothing: the member may be waiting for a snapshot.
                false => status.soft_state.leader == Some(*id),
            };
            if is_current || !is_leader {
                lag.transfer = Transfer::default();
            }
            if is_current {
                let commit = status.hard_state.commit;
                let index = if is_leader { matched.min(commit) } else { commit };
                // The member may ask for its last entries again, to compare them.
                lag.known_index = index.0.saturating_sub(pintle_raft::MAX_OVERLAP + 1);
            }
            let has_acknowledged = is_leader && matched.0 > 0;
            if is_current || has_acknowledged || lag.peak_bytes.is_some() {
                lag.peak_bytes = lag.peak_bytes.filter(|_| !is_current).max(Some(in_use));
            }
            // A member was probably not far behind while it was connected.
            let estimate = lag.index.filter(|_| !is_connected).unwrap_or(in_memory.prev().0);
            lag.index = Some(match state {
                _ if !is_leader => estimate,
                ProgressState::Replicate => matched.0,
                ProgressState::Probe if matched.0 == 0 && !is_connected => estimate,
                ProgressState::Probe | ProgressState::Snapshot => progress.next().prev().0,
            });
        }
    }

    /// Returns the parts of the log that other members need. A follower keeps them for members that
    /// are away, because it may be the leader when they return.
    pub(super) fn kept_log(&mut self) -> KeptLog {
        self.track_lags();
        let (status, peers) = (self.parts.raft.status(), self.context.peers.get());
        let needs = status.progress.iter().filter_map(|(id, progress)| {
            let lag = self.old_entries.members.get(id)?;
            let is_connected = peers.is_some_and(|peers| peers.active_for(id.get()).is_some());
            let has_snapshot =
                lag.transfer.is_after_snapshot || progress.pending_snapshot().is_some();
            let (_, max_segments) =
                self.catch_up_limits(lag.peak_bytes, has_snapshot && is_connected);
            let is_needed = status.soft_state.role == StateRole::Leader || !is_connected;
            is_needed.then_some(LogNeed { index: lag.index?, max_segments })
        });
        let db_bytes = self.parts.state.views().backend.db().size();
        KeptLog { needs: needs.collect(), segment_bytes: self.options.segment_bytes, db_bytes }
    }

    /// Requests the next read, or a snapshot, for each member that waits for old entries.
    pub(super) fn serve_old_entries(&mut self) -> Result<(), Fatal> {
        let mut hopeless = Vec::new();
        for (id, progress) in self.parts.raft.members_behind() {
            let lag = self.old_entries.members.entry(id).or_default();
            let (peak_bytes, is_after_snapshot) = (lag.peak_bytes, lag.transfer.is_after_snapshot);
            let (max_entries, max_segments) = self.catch_up_limits(peak_bytes, is_after_snapshot);
            let (status, next) = (self.parts.raft.status(), progress.next().0);
            let missing = status.last_index.0.saturating_sub(next);
            let mut max_segments = if missing > max_entries { 0 } else { max_segments };
            let is_recent = next > self.old_entries.recent_after
                && status.applied.0.saturating_sub(next) < self.options.catchup_entries;
            if is_recent {
                max_segments = max_segments.max(RECENT_SEGMENTS);
            }
            let MemberLag { is_reading, transfer, known_index, .. } =
                self.old_entries.members.entry(id).or_default();
            if transfer.needs_snapshot || max_segments == 0 {
                hopeless.push(id);
                continue;
            }
            let is_full = progress.inflight_messages() >= MAX_MESSAGES_IN_FLIGHT;
            if *is_reading
                || ((is_full || transfer.failed_reads > 0) && self.now < transfer.retry_at)
            {
                continue;
            }
            (*is_reading, transfer.retry_at) = (true, self.now + self.options.election_timeout / 2);
            // The answer to a message without entries shows whether the earlier ones were lost.
            let max_bytes = if is_full {
                0
            } else {
                self.options.segment_bytes.div_ceil(MESSAGES_PER_SEGMENT) as usize
            };
            let after = transfer.next_start(progress, *known_index);
            let bookmarks = transfer.bookmarks.clone();
            self.follow_up.log_reads.push(LogReadJob {
                disk: Arc::clone(&self.context.environment.disk),
                dir: self.parts.snapshots.wal_dir.clone(),
                to: id,
                read: CommittedRead { after, max_bytes, max_segments, bookmarks },
            });
        }
        Ok(hopeless.into_iter().try_for_each(|id| self.parts.raft.send_snapshot(id))?)
    }

    /// Sends the entries that were read for a member, if it still needs them.
    pub(super) fn on_log_read(&mut self, LogRead { job, result }: LogRead) -> Result<(), Fatal> {
        let Some(lag) = self.old_entries.members.get_mut(&job.to) else { return Ok(()) };
        lag.is_reading = false;
        let (transfer, to) = (&mut lag.transfer, MemberId(job.to.get()));
        match result {
            _ if transfer.needs_snapshot => {}
            // The log of a member that was restored from a backup only seems to match. And a new
            // member must not replay the additions of learners (`has_learner_additions`).
            Ok(Some(found)) if found.previous_term > INITIAL_TERM => {
                if transfer.bookmarks.is_empty() {
                    let text = "sending entries from the log on disk to a member that is behind";
                    tracing::info!("remote-peer-id" = %to, index = job.read.after, "{text}");
                }
                (transfer.bookmarks, transfer.failed_reads) = (found.bookmarks, 0);
                let entries = found.entries.into_iter().filter(|_| job.read.max_bytes > 0);
                let entries: Vec<_> = entries.map(wire::entry_from_pb).collect::<Result<_, _>>()?;
                self.context.metrics.catch_up_entries.inc_by(entries.len() as u64);
                let previous = EntryId::new(found.previous_term, job.read.after);
                self.parts.raft.send_old_entries(job.to, previous, entries);
            }
            Ok(_) => transfer.needs_snapshot = true,
            Err(error) => {
                transfer.failed_reads += 1;
                if transfer.failed_reads >= MAX_FAILED_READS {
                    transfer.needs_snapshot = true;
                    tracing::warn!(
                        "remote-peer-id" = %to,
                        %error,
                        remedy = "check the disk of this member",
                        "cannot read old entries from the log; sending a snapshot instead"
                    );
                }
            }
        }
        Ok(())
    }
}
