//! The table of the other members: their reports, and their recent past.

use std::collections::BTreeMap;
use std::time::Duration;

use super::BackupRole;
use super::successor::Candidate;

/// The report of a member for the supervisors of the others. `None` stands for a value that it does
/// not report, and the default for a member of etcd.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerReport {
    /// Its `--leader-priority`.
    pub priority: i64,
    /// Whether it should not get the leadership now, because of its disk or a lost log.
    pub declines: bool,
    /// Whether an operation of its disk has recently been slow.
    pub has_slow_disk: Option<bool>,
    /// The average duration of its recent syncs of the log.
    pub sync_duration: Option<Duration>,
    /// The ids of the members to which it is connected.
    pub reaches: Option<Vec<u64>>,
    /// The connected members whose streams have just missed a heartbeat.
    pub silent: Vec<u64>,
    /// Its role for each target of backups, by the place of the target.
    pub backups: BTreeMap<String, BackupRole>,
    /// The highest index that it knows a restore to reach, by the place of the target.
    pub restorable_indexes: BTreeMap<String, u64>,
    /// The number of the cluster's history in each of these targets.
    pub backup_histories: BTreeMap<String, u64>,
}

/// A member as this one sees it, without asking it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KnownMember {
    pub(crate) id: u64,
    pub(crate) is_voter: bool,
    /// Whether a `CORRUPT` alarm names it.
    pub(crate) is_corrupt: bool,
    /// `None` if it is not connected.
    pub(crate) connected_for: Option<Duration>,
    /// The time for which it has not been connected to this member's peer URLs; zero if it is.
    pub(crate) lacks_stream_for: Duration,
    /// The last log index that it has acknowledged to this leader.
    pub(crate) matched: u64,
}

#[derive(Debug, Default)]
struct Row {
    /// The last report, and the time at which it was requested.
    report: Option<(Duration, PeerReport)>,
    /// The last time at which it has served a linearizable read with a healthy disk.
    read_served_at: Option<Duration>,
    /// The first and the last of the checks in a row at which it was ready to lead.
    ready: Option<(Duration, Duration)>,
    /// The time of the last transfer to it that this member has started.
    chosen_at: Option<Duration>,
    /// Followers note this too: the next leader may be another one than that which has handed over.
    elected_at: Option<Duration>,
}

/// The knowledge of a member about the others.
#[derive(Debug)]
pub(super) struct PeerTable {
    rows: BTreeMap<u64, Row>,
    /// The age from which a report or a check says nothing about the health of a member.
    max_age: Duration,
}

impl PeerTable {
    pub(super) fn new(max_age: Duration) -> Self {
        Self { rows: BTreeMap::new(), max_age }
    }

    /// Notes a new leader, or zero, and forgets the reports.
    pub(super) fn note_leader(&mut self, now: Duration, leader: u64) {
        for row in self.rows.values_mut() {
            (row.report, row.ready) = (None, None);
        }
        self.rows.entry(leader).or_default().elected_at = Some(now);
    }

    pub(super) fn note_report(&mut self, asked_at: Duration, id: u64, report: Option<PeerReport>) {
        let row = self.rows.entry(id).or_default();
        if row.report.as_ref().is_none_or(|(time, _)| *time <= asked_at) {
            row.report = report.map(|report| (asked_at, report));
        }
    }

    pub(super) fn note_read(&mut self, now: Duration, id: u64) {
        self.rows.entry(id).or_default().read_served_at = Some(now);
    }

    /// Returns the last time at which any member with a healthy disk has served a read.
    pub(super) fn last_read(&self) -> Option<Duration> {
        self.rows.values().filter_map(|row| row.read_served_at).max()
    }

    pub(super) fn note_chosen(&mut self, id: u64, now: Duration) {
        self.rows.entry(id).or_default().chosen_at = Some(now);
    }

    /// Forgets removed members, and the reports of those that may have restarted since.
    pub(super) fn forget_outdated(&mut self, others: &[KnownMember], now: Duration) {
        self.rows.retain(|id, row| {
            let Some(peer) = others.iter().find(|peer| peer.id == *id) else { return false };
            row.report.take_if(|(time, _)| Some(now.saturating_sub(*time)) > peer.connected_for);
            true
        });
    }

    /// Notes the members that have a recent report and no obstacle at this check.
    pub(super) fn note_readiness(&mut self, candidates: &[Candidate], now: Duration) {
        for Candidate { id, obstacle, .. } in candidates {
            let is_ready = obstacle.is_none() && self.recent_report(*id, now).is_some();
            let row = self.rows.entry(*id).or_default();
            let earlier = row.ready.filter(|(_, last)| now < *last + self.max_age);
            row.ready = is_ready.then(|| (earlier.map_or(now, |(first, _)| first), now));
        }
    }

    /// Returns the priority of a member, which changes only with a restart.
    pub(super) fn priority(&self, id: u64) -> Option<i64> {
        self.rows.get(&id)?.report.as_ref().map(|(_, report)| report.priority)
    }

    pub(super) fn recent_report(&self, id: u64, now: Duration) -> Option<&PeerReport> {
        self.recent_report_with_time(id, now).map(|(_, report)| report)
    }

    /// Also returns the time at which the report was requested.
    pub(super) fn recent_report_with_time(
        &self,
        id: u64,
        now: Duration,
    ) -> Option<&(Duration, PeerReport)> {
        self.rows.get(&id)?.report.as_ref().filter(|(time, _)| now < *time + self.max_age)
    }

    pub(super) fn has_been_ready_for(&self, time: Duration, id: u64, now: Duration) -> bool {
        self.rows.get(&id).and_then(|row| row.ready).is_some_and(|(first, _)| now >= first + time)
    }

    pub(super) fn was_chosen_within(&self, time: Duration, id: u64, now: Duration) -> bool {
        self.rows.get(&id).and_then(|row| row.chosen_at).is_some_and(|at| now < at + time)
    }

    /// Returns whether a member has not been elected since the last transfer to it began.
    pub(super) fn has_failed_to_take_over(&self, id: u64) -> bool {
        self.rows.get(&id).is_some_and(|row| row.chosen_at > row.elected_at)
    }

    pub(super) fn was_elected_within(&self, time: Duration, id: u64, now: Duration) -> bool {
        self.rows.get(&id).and_then(|row| row.elected_at).is_some_and(|at| now < at + time)
    }
}
