//! Gives the [supervisor](crate::supervisor) the observations of a leader, and carries out the
//! actions that follow from them.

use std::time::Duration;

use pintle_goformat::GoDuration;
use pintle_proto::etcdserverpb::AlarmType;
use pintle_raft::{NodeId, Progress, ProgressState, StateRole};
use pintle_state::MemberId;

use super::{Parts, RaftLoop};
use crate::context::Context;
use crate::quorum::quorum;
use crate::supervisor::{
    DiskState, KnownMember, LeaderAction, LeaderObservations, LogPositions, Reason,
};
use crate::{OutgoingStream, Question};

impl RaftLoop {
    /// Runs a step of the supervisor. Returns whether it has had any actions.
    pub(super) fn supervise(&mut self) -> bool {
        let (now, log) = (self.now, self.log_positions());
        let members = || list_members(&self.context, &self.parts);
        let seen = observe(&self.context, &self.parts, log, &members);
        let actions = self.context.supervisor().step_leader(now, &seen);
        actions.iter().for_each(|action| self.carry_out(*action));
        !actions.is_empty()
    }

    /// Returns the member that should lead instead of one that stops or is removed.
    pub(crate) fn successor_of(&self, leaving: u64) -> Option<u64> {
        let members = || list_members(&self.context, &self.parts);
        let seen = observe(&self.context, &self.parts, None, &members);
        self.context.supervisor().successor_of(leaving, self.now, &seen)
    }

    pub(super) fn is_muted(&self) -> bool {
        self.context.supervisor().is_muted(self.now, || own_index(&self.parts.raft.status()))
    }

    /// Returns whether this leader can neither store nor send a new entry, so that the coming
    /// election would lose it. A starting etcd repeats a lost request only after seven seconds.
    pub(super) fn awaits_successor(&self) -> bool {
        self.context.member_status.disk_state() == DiskState::Stalled && self.is_muted()
    }

    pub(super) fn note_pre_vote(&mut self, from: NodeId) {
        let (now, status) = (self.now, self.parts.raft.status());
        let voters = status.progress.iter().filter(|(id, it)| *id != status.id && !it.is_learner());
        let timeout = self.options.election_timeout;
        let hearing = voters.filter(|(id, _)| !self.heartbeats.is_silent(*id, now, timeout));
        self.context.supervisor().note_pre_vote(now, from.get(), hearing.map(|(id, _)| id.get()));
    }

    fn log_positions(&self) -> Option<LogPositions> {
        let status = Some(self.parts.raft.status()).filter(leads)?;
        // Raft probes a member after a loss of entries, even if heartbeats still arrive.
        let is_silent = |id, progress: &Progress| {
            progress.state() == ProgressState::Probe
                || self.heartbeats.is_silent(id, self.now, self.options.election_timeout)
        };
        Some(LogPositions {
            last: status.last_index.0,
            own: own_index(&status)?,
            others: index_of_others(&status, is_silent)?,
            acknowledged: index_of_others(&status, |_, _| false)?,
        })
    }

    fn carry_out(&mut self, action: LeaderAction) {
        match action {
            LeaderAction::Ask(id) => self.context.peers.ask(Question::Report(id)),
            LeaderAction::Probe => _ = self.propose_no_op(),
            LeaderAction::Mute => tracing::warn!(
                "pausing heartbeats because the log is slow and a member does not answer the \
                 leader or another member"
            ),
            LeaderAction::Transfer { to, reason } => {
                self.record_transfer(MemberId(to), reason);
                NodeId::new(to).into_iter().for_each(|to| self.transfer_leader(to));
            }
            LeaderAction::Wait { member, reason, obstacle } => tracing::warn!(
                "transferee-member-id" = %MemberId(member),
                reason = match reason {
                    Reason::Priority => "--leader-priority",
                    Reason::Unreachable => "the other members cannot connect to this one",
                    Reason::StalledLog(_) | Reason::SlowLog(_) | Reason::StalledDisk => "slow disk",
                },
                %obstacle,
                "not transferring leadership, because the best successor is not fit to lead"
            ),
        }
    }

    fn record_transfer(&self, to: MemberId, reason: Reason) {
        match reason {
            Reason::StalledLog(slow) | Reason::SlowLog(slow) => tracing::warn!(
                "transferee-member-id" = %to,
                "local-sync-duration" = %GoDuration::from_std(slow.own),
                "quorum-sync-duration" = %GoDuration::from_std(slow.others),
                cause = self.context.cpu_throttling.cause_of(slow.own),
                "transferring leadership because the log is much slower than those of other members"
            ),
            Reason::StalledDisk => tracing::warn!(
                "transferee-member-id" = %to,
                "transferring leadership because the disk is stalled"
            ),
            Reason::Unreachable => tracing::warn!(
                "transferee-member-id" = %to,
                remedy = "open the peer port of this member, or correct its peer URLs",
                "transferring leadership because the other members cannot connect to this one"
            ),
            Reason::Priority => tracing::info!(
                "transferee-member-id" = %to,
                "transferring leadership to a member with a higher --leader-priority"
            ),
        }
        match reason {
            Reason::Priority => self.context.metrics.priority_transfers.inc(),
            Reason::Unreachable => {}
            Reason::StalledLog(_) | Reason::SlowLog(_) | Reason::StalledDisk => {
                self.context.metrics.slow_disk_transfers.inc();
                self.context.member_status.record_disk_transfer(self.now);
            }
        }
    }
}

fn leads(status: &pintle_raft::Status<'_>) -> bool {
    status.soft_state.role == StateRole::Leader && status.transferee.is_none()
}

fn observe<'a>(
    context: &Context,
    parts: &Parts,
    log: Option<LogPositions>,
    members: &'a dyn Fn() -> Vec<KnownMember>,
) -> LeaderObservations<'a> {
    let status = parts.raft.status();
    LeaderObservations {
        leads: leads(&status),
        commit: status.hard_state.commit.0,
        log,
        disk: context.member_status.disk_state(),
        sync_duration: context.member_status.sync_duration(),
        members,
    }
}

fn list_members(context: &Context, parts: &Parts) -> Vec<KnownMember> {
    let (status, alarms) =
        (parts.raft.status(), parts.state.views().alarms.get(AlarmType::Corrupt));
    let members = status.progress.iter().map(|(id, progress)| KnownMember {
        id: id.get(),
        is_voter: !progress.is_learner(),
        is_corrupt: alarms.iter().any(|alarm| alarm.member_id == id.get()),
        connected_for: match *id == status.id {
            true => Some(Duration::MAX),
            false => context.peers.get().and_then(|transport| transport.active_for(id.get())),
        },
        lacks_stream_for: match context.peers.get().map(|it| it.stream_to(id.get())) {
            Some(OutgoingStream::MissingFor(time)) => time,
            _ => Duration::ZERO,
        },
        matched: progress.matched().0,
    });
    members.collect()
}

/// Returns the highest index that a leader has synced itself.
fn own_index(status: &pintle_raft::Status<'_>) -> Option<u64> {
    status.progress.iter().find(|(id, _)| *id == status.id).map(|(_, own)| own.matched().0)
}

/// Returns the highest index that a quorum of all voters has without the leader. `None` if the
/// others are too few for a quorum. Silent voters count as having the longest log of the others.
fn index_of_others(
    status: &pintle_raft::Status<'_>,
    is_silent: impl Fn(NodeId, &Progress) -> bool,
) -> Option<u64> {
    let others = status.progress.iter().filter(|(id, it)| *id != status.id && !it.is_learner());
    let needed = quorum(others.clone().count() + 1);
    let answering = others.clone().filter(|(id, progress)| !is_silent(*id, progress));
    let longest = answering.map(|(_, progress)| progress.matched().0).max()?;
    let index_of = |id: NodeId, other: &Progress| {
        // A member that waits for a snapshot would get it from the next leader.
        let may_follow = other.state() == ProgressState::Snapshot || is_silent(id, other);
        if may_follow { longest } else { other.matched().0 }
    };
    let indexes = || others.clone().map(|(id, other)| index_of(*id, other));
    let has_quorum = |index: &u64| indexes().filter(|other| other >= index).count() >= needed;
    indexes().filter(has_quorum).max()
}
