//! All decisions that a member takes by itself. This is pure code, which the server and the cluster
//! simulation both run. Each module has the guarantee of one decision.
//!
//! | decision | module | entry |
//! |---|---|---|
//! | transfer the leadership | `leadership`, `successor`, `slow_log` | [`Supervisor::step_leader`] |
//! | send clients away | `clients` | [`Supervisor::step`] |
//! | upload and prune backups | `backups` | [`Supervisor::step`] |
//! | join, replace itself, get promoted | [`rejoin`] | [`rejoin::Rejoin::next_action`] |
//!
//! The first three share the table of the peers in `peers`. A leader's step follows each step of
//! raft. The other step follows a timer, so it goes on while the raft loop waits for the disk.
//!
//! `rejoin` mostly decides before there is a running member. Its changes cannot be undone, so it
//! asks the others anew for each one, and keeps no table.

mod backups;
mod clients;
mod leadership;
mod peers;
pub mod rejoin;
mod slow_log;
mod successor;

use std::time::Duration;

use backups::BackupTarget;
pub use backups::{BackupEvent, BackupHealth, BackupRole, BackupTargetId};
use clients::ClientMoves;
pub(crate) use leadership::{LeaderAction, LeaderObservations, Reason};
pub(crate) use peers::KnownMember;
pub use peers::PeerReport;
use peers::PeerTable;
use pintle_state::Member;
pub(crate) use slow_log::LogPositions;
use slow_log::SyncComparison;

use crate::Options;

/// The least time between two requests for the report of another member.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two transfers to a member. It also limits warnings and probes.
const TRANSFER_PAUSE: Duration = Duration::from_secs(60);

/// The options of a member that concern its own decisions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Settings {
    id: u64,
    priority: i64,
    slow_leader_transfer: bool,
    move_clients: bool,
    tick: Duration,
    election_timeout: Duration,
}

/// The state of the disk, judged by the duration of its operations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum DiskState {
    #[default]
    Healthy,
    /// An operation has recently taken a good part of `--disk-stall-timeout`.
    Slow,
    /// An operation in progress has taken longer than `--disk-stall-timeout`.
    Stalled,
}

/// The state of a member, as far as it can be read without the raft loop.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Observations<'a> {
    /// Whether it has begun to serve clients.
    pub(crate) serves: bool,
    /// Whether it is a serving learner, whose clients may reach no other member.
    pub(crate) is_serving_learner: bool,
    pub(crate) has_leader: bool,
    pub(crate) commit_index: u64,
    pub(crate) disk: DiskState,
    /// Whether the cluster has a `CORRUPT` alarm.
    pub(crate) has_corrupt_alarm: bool,
    /// The time since 1970.
    pub(crate) wall_clock: Duration,
    /// Whether its own member list has it. That list is empty until a new member has its data.
    pub(crate) is_listed: bool,
    /// All members but this one.
    pub(crate) others: &'a [Member],
}

/// A fact that the supervisor or the raft loop needs. They go on without an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Question {
    /// The report of this member.
    Report(u64),
    /// Whether this member serves a linearizable read.
    Read(u64),
    /// Whether the asking member serves a linearizable read itself.
    OwnRead,
    /// The member list of this candidate.
    Members(u64),
    /// Whether the machine of the leader completes a TCP handshake. The raft loop needs the answer.
    Machine {
        /// The id of the leader.
        member: u64,
        /// The least time to wait for the handshake.
        wait: Duration,
    },
}

/// The work that the supervisor has for its member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Ask(Question),
    SendClientsAway,
    TakeClientsBack,
}

/// The decisions of a running member.
#[derive(Debug)]
pub(crate) struct Supervisor {
    settings: Settings,
    peers: PeerTable,
    syncs: SyncComparison,
    /// The earliest time at which this leader asks the voters again because its log is slow.
    next_slow_log_check: Duration,
    /// The time of the last check of this leader, and its commit index then.
    last_check: Option<(Duration, u64)>,
    /// The commit index at the check before that. A member that lacks this entry is behind.
    needed_index: u64,
    /// The earliest time of the next [`LeaderAction::Wait`].
    next_warning: Duration,
    clients: ClientMoves,
    backups: Vec<BackupTarget>,
    /// The time at which the others are next asked for their part in backups.
    next_backup_check: Duration,
}

impl Settings {
    pub(crate) fn new(id: u64, options: &Options) -> Self {
        Self {
            id,
            priority: options.raft.leader_priority,
            slow_leader_transfer: options.protections.slow_leader_transfer,
            move_clients: options.protections.move_clients,
            tick: options.raft.tick,
            election_timeout: options.raft.tick * options.raft.election_ticks,
        }
    }

    #[cfg(test)]
    fn of_test(id: u64) -> Self {
        let (tick, election_timeout) = (Duration::from_millis(100), Duration::from_secs(1));
        let (slow_leader_transfer, move_clients) = (true, true);
        Self { id, priority: 0, slow_leader_transfer, move_clients, tick, election_timeout }
    }
}

impl Supervisor {
    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            settings,
            // Steps may be a tick apart.
            peers: PeerTable::new(CHECK_INTERVAL.max(settings.tick) * 3),
            syncs: SyncComparison::new(settings.election_timeout),
            next_slow_log_check: Duration::ZERO,
            last_check: None,
            needed_index: 0,
            next_warning: Duration::ZERO,
            clients: ClientMoves::default(),
            backups: Vec::new(),
            next_backup_check: Duration::ZERO,
        }
    }

    /// Returns whether [`Supervisor::step`] has nothing to decide with these options.
    pub(crate) fn is_idle(&self) -> bool {
        !self.settings.move_clients && self.backups.is_empty()
    }

    /// Returns the actions that are due. To be called about ten times a second.
    pub(crate) fn step(&mut self, now: Duration, seen: &Observations<'_>) -> Vec<Action> {
        let mut actions = self.step_backups(now, seen);
        if self.settings.move_clients && seen.serves && !seen.is_serving_learner {
            let patience = self.settings.election_timeout;
            actions.extend(self.clients.step(now, patience, seen, &self.peers));
        }
        actions
    }

    /// Notes the answer to [`Question::Report`]; `None` if the member has not answered in time.
    pub(crate) fn note_report(&mut self, asked_at: Duration, id: u64, report: Option<PeerReport>) {
        self.peers.note_report(asked_at, id, report);
    }

    /// Notes that a member has served the read of [`Question::Read`]. While all disks stall, a
    /// member that has applied everything still serves reads, so that one counts for nothing.
    pub(crate) fn note_read(&mut self, now: Duration, id: u64, has_slow_disk: bool) {
        if !has_slow_disk {
            self.peers.note_read(now, id);
        }
    }

    /// Notes the end of the read of [`Question::OwnRead`].
    pub(crate) fn note_own_read(&mut self, now: Duration, is_served: bool) {
        self.clients.note_own_read(now, self.settings.election_timeout, is_served);
    }
}
