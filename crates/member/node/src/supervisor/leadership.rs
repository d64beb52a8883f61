//! The transfers of the leadership. The raft loop passes its [`LeaderObservations`] to
//! [`Supervisor::step_leader`], and carries out the [`LeaderAction`]s.
//!
//! | reason for a transfer | evidence | successor |
//! |---|---|---|
//! | the log is stalled | a quorum of the others syncs a new entry meanwhile | the best one |
//! | the member stops, or is removed | | the best one that is connected |
//! | the log is slow | a quorum of the others is four times as quick | one that may lead |
//! | another file is stalled | a quorum of the others has healthy disks | one that may lead |
//! | the peer port is closed | most other voters cannot connect | one that they all reach |
//! | `--leader-priority` | no obstacle for ten seconds | one with a higher priority |
//!
//! The guarantee: the last four transfers never go to a member that has a `CORRUPT` alarm, is
//! behind, or reports that it does not reach a voter that the leader reaches. If one of them fails,
//! that member is not tried again for a minute.
//!
//! No transfer for a disk goes to a member that, by the reports, would need that disk for its
//! quorum. Reports can be wrong, so a leader with a stalled log then mutes itself, and the others
//! elect a successor if they can. With a slow log or another stalled file it stays, as etcd's does.
//!
//! A leader with a closed peer port still replicates, because it connects to the others. But they
//! cannot forward the renewals of leases to it.
//!
//! Priorities do not affect elections: a member of low priority must win if it alone has the newest
//! entry. While its disk is well and all priorities are equal, a leader asks each voter for its
//! report once per connection, and no more.
//!
//! Otherwise the leader repeats `GET /pintle/status` once or twice a second. A candidate that runs
//! etcd is also asked for a linearizable read, which shows that its disk works. For a transfer by
//! priority, the candidate's log may be at most a second behind, and it must not have been elected
//! within the last minute. Members forget these times when they restart.
//!
//! A leader with a stalled log hands over also with `--slow-leader-transfer=false`.
//!
//! A closed peer port counts after an election timeout. While one of three members is down, the
//! leader stays, because one link does not show which end is at fault. A member that has handed
//! over for its disk waits ten minutes, since some disks are slow only under a leader's load. The
//! leader cannot check which members a candidate reaches if that candidate runs etcd.

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::peers::KnownMember;
use super::slow_log::{Finding, LogPositions, SlowSync, SyncComparison};
use super::successor::{
    Candidate, Obstacle, Requirements, choose_successor, is_reached_by_voters, obstacle_of_links,
};
use super::{CHECK_INTERVAL, DiskState, Supervisor, TRANSFER_PAUSE};
use crate::quorum::quorum;

/// The time for which a member of higher priority must have been ready to lead.
const READY_TIME: Duration = Duration::from_secs(10);

/// The state of a member after a step of raft.
pub(crate) struct LeaderObservations<'a> {
    /// Whether it leads, and is not transferring the leadership.
    pub(crate) leads: bool,
    pub(crate) commit: u64,
    /// `None` unless it leads, and the other voters are enough for a quorum.
    pub(crate) log: Option<LogPositions>,
    pub(crate) disk: DiskState,
    /// The average duration of its syncs of the log.
    pub(crate) sync_duration: Duration,
    /// Lists all members, including this one. Few steps need them.
    pub(crate) members: &'a dyn Fn() -> Vec<KnownMember>,
}

/// The reason for a transfer of the leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    StalledLog(SlowSync),
    SlowLog(SlowSync),
    /// An operation on any file is stalled.
    StalledDisk,
    /// The other members cannot connect to the leader.
    Unreachable,
    Priority,
}

/// The work that the supervisor has for the raft loop of a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaderAction {
    /// Ask this member for its report, and pass that to [`Supervisor::note_report`].
    Ask(u64),
    /// Append an entry, to see whether the disks of the others still work.
    Probe,
    /// Log that [`Supervisor::is_muted`] has begun.
    Mute,
    Transfer {
        to: u64,
        reason: Reason,
    },
    /// Log that a transfer waits, because the best successor has this obstacle.
    Wait {
        member: u64,
        reason: Reason,
        obstacle: Obstacle,
    },
}

impl Supervisor {
    /// Notes the new leader, or zero, and forgets all that this member has seen as the leader.
    pub(crate) fn note_leader(&mut self, now: Duration, leader: u64) {
        self.peers.note_leader(now, leader);
        self.restart_quiet_time(now);
        self.syncs = SyncComparison::new(self.settings.election_timeout);
        (self.last_check, self.needed_index) = (None, 0);
    }

    /// Notes the pre-vote of a member. `hearing` are the other voters that answer heartbeats.
    pub(crate) fn note_pre_vote(
        &mut self,
        now: Duration,
        from: u64,
        hearing: impl Iterator<Item = u64>,
    ) {
        self.syncs.note_pre_vote(now, from, hearing);
    }

    /// Returns whether this leader must send no heartbeats or entries and stop its clock, so that
    /// the others can elect a successor. `synced` returns the last index that it has synced.
    pub(crate) fn is_muted(&self, now: Duration, synced: impl FnOnce() -> Option<u64>) -> bool {
        self.syncs.is_muted(now, synced)
    }

    /// Returns the actions that are due, of which at most one is a transfer.
    pub(crate) fn step_leader(
        &mut self,
        now: Duration,
        seen: &LeaderObservations<'_>,
    ) -> Vec<LeaderAction> {
        let is_disk_stalled = seen.disk == DiskState::Stalled && self.settings.slow_leader_transfer;
        let has_successor = || {
            let others = others_of(self.settings.id, seen);
            let obstacle = |id| obstacle_of_links(id, &others, &self.peers, now);
            connected_voters(&others).any(|id| obstacle(id) != Some(Obstacle::NeedsLeader))
        };
        let finding = self.syncs.observe(now, seen.log, is_disk_stalled, has_successor);
        let mut actions =
            Vec::from_iter(finding.and_then(|finding| self.act_on(finding, now, seen)));
        let is_due = self.last_check.is_none_or(|(time, _)| now >= time + CHECK_INTERVAL);
        if seen.leads && is_due && actions.is_empty() {
            actions = self.check_peers(now, seen);
        }
        // A stalled log can lead to a transfer before the next check of the peers.
        if seen.leads && self.syncs.is_slow(now) && now >= self.next_slow_log_check {
            self.next_slow_log_check = now + CHECK_INTERVAL;
            let others = others_of(self.settings.id, seen);
            actions.extend(connected_voters(&others).map(LeaderAction::Ask));
        }
        actions
    }

    /// Returns the member that should lead instead of one that stops or is removed.
    pub(crate) fn successor_of(
        &self,
        leaving: u64,
        now: Duration,
        seen: &LeaderObservations<'_>,
    ) -> Option<u64> {
        let mut members = (seen.members)();
        members.retain(|member| member.id != leaving && member.connected_for.is_some());
        choose_successor(self.candidates(&members, self.needed_index, now, seen))
            .map(|candidate| candidate.id)
    }

    fn act_on(
        &mut self,
        finding: Finding,
        now: Duration,
        seen: &LeaderObservations<'_>,
    ) -> Option<LeaderAction> {
        let reason = match finding {
            Finding::NeedsProbe => return Some(LeaderAction::Probe),
            Finding::Muted => return Some(LeaderAction::Mute),
            Finding::SlowLog(_) if !self.settings.slow_leader_transfer => return None,
            Finding::SlowLog(slow) => Reason::SlowLog(slow),
            Finding::StalledLog(slow) => Reason::StalledLog(slow),
            Finding::StalledDisk => Reason::StalledDisk,
        };
        let others = others_of(self.settings.id, seen);
        let mut candidates = self.candidates(&others, seen.log?.acknowledged, now, seen);
        // Syncs may look slow at each leader in turn, so that a success starts the pause too.
        let is_paused = |id| {
            self.peers.was_chosen_within(TRANSFER_PAUSE, id, now)
                && (matches!(reason, Reason::SlowLog(_)) || self.peers.has_failed_to_take_over(id))
        };
        let paused = candidates.iter_mut().filter(|candidate| is_paused(candidate.id));
        paused.for_each(|candidate| candidate.add(Obstacle::TriedRecently));
        for candidate in &mut candidates {
            let obstacle = obstacle_of_links(candidate.id, &others, &self.peers, now);
            candidate.obstacle = candidate.obstacle.max(obstacle);
        }
        let mut best = choose_successor(candidates)?;
        if reason == Reason::StalledDisk && !self.others_have_healthy_disks(&others, now) {
            best.add(Obstacle::NoHealthyQuorum);
        }
        // A leader of etcd whose log is stalled would be replaced by any of them.
        let has_choice = !matches!(reason, Reason::StalledLog(_));
        match best.obstacle.filter(|obstacle| has_choice && obstacle.forbids_transfer()) {
            None => Some(self.transfer(best.id, reason, now)),
            Some(obstacle) => self.wait(best.id, reason, obstacle, now),
        }
    }

    fn others_have_healthy_disks(&self, others: &[KnownMember], now: Duration) -> bool {
        let voters = others.iter().filter(|member| member.is_voter);
        let reports = voters.clone().filter_map(|voter| self.peers.recent_report(voter.id, now));
        let healthy = reports.filter(|report| report.has_slow_disk == Some(false));
        healthy.count() >= quorum(voters.count() + 1)
    }

    /// Updates the table of the peers, and follows their priorities.
    fn check_peers(&mut self, now: Duration, seen: &LeaderObservations<'_>) -> Vec<LeaderAction> {
        let others = others_of(self.settings.id, seen);
        self.peers.forget_outdated(&others, now);
        let previous = self.last_check.replace((now, seen.commit));
        self.needed_index = previous.map_or(0, |(_, commit)| commit);
        let mut candidates = self.candidates(&others, self.needed_index, now, seen);
        for candidate in &mut candidates {
            // Such a leader would hand over again.
            if is_reached_by_voters(candidate.id, &others, &self.peers, now) == Some(false) {
                candidate.add(Obstacle::MayBeUnreachable);
            }
        }
        self.peers.note_readiness(&candidates, now);

        let own_priority = Some(self.settings.priority);
        let is_unreachable = is_unreachable_for(self.settings.election_timeout, &others);
        let may_hand_over = seen.disk != DiskState::Healthy
            || is_unreachable
            || candidates.iter().any(|candidate| {
                candidate.priority.is_some() && candidate.priority != own_priority
            });
        let connected = candidates.iter().filter(|candidate| candidate.connected_for.is_some());
        let asked = connected.filter(|candidate| may_hand_over || candidate.priority.is_none());
        let mut actions: Vec<_> = asked.map(|candidate| LeaderAction::Ask(candidate.id)).collect();

        if is_unreachable {
            actions.extend(self.hand_over_to_reachable(candidates, &others, now));
        } else {
            candidates.retain(|candidate| candidate.priority > own_priority);
            actions.extend(self.follow_priorities(candidates, now));
        }
        actions
    }

    /// Returns the transfer to the best of the members that all running voters report to reach.
    fn hand_over_to_reachable(
        &mut self,
        mut candidates: Vec<Candidate>,
        others: &[KnownMember],
        now: Duration,
    ) -> Option<LeaderAction> {
        for candidate in &mut candidates {
            if is_reached_by_voters(candidate.id, others, &self.peers, now) != Some(true) {
                candidate.add(Obstacle::MayBeUnreachable);
            }
            if self.peers.was_chosen_within(TRANSFER_PAUSE, candidate.id, now) {
                candidate.add(Obstacle::TriedRecently);
            }
        }
        let best = choose_successor(candidates)?;
        let has_had_reports =
            is_unreachable_for(self.settings.election_timeout + CHECK_INTERVAL * 3, others);
        match best.obstacle.filter(|obstacle| *obstacle >= Obstacle::Declines) {
            None => Some(self.transfer(best.id, Reason::Unreachable, now)),
            Some(_) if !has_had_reports => None,
            Some(obstacle) => self.wait(best.id, Reason::Unreachable, obstacle, now),
        }
    }

    /// Returns the transfer to the best of the members of higher priority, if one is ready.
    fn follow_priorities(
        &mut self,
        preferred: Vec<Candidate>,
        now: Duration,
    ) -> Option<LeaderAction> {
        let is_ready = |candidate: &&Candidate| {
            self.peers.has_been_ready_for(READY_TIME, candidate.id, now)
                && !self.peers.was_chosen_within(TRANSFER_PAUSE, candidate.id, now)
                && !self.peers.was_elected_within(TRANSFER_PAUSE, candidate.id, now)
        };
        if let Some(best) = choose_successor(preferred.iter().filter(is_ready).copied()) {
            return Some(self.transfer(best.id, Reason::Priority, now));
        }
        // A member that has just started is always behind.
        let best = choose_successor(preferred)
            .filter(|candidate| candidate.connected_for >= Some(READY_TIME))?;
        self.wait(best.id, Reason::Priority, best.obstacle?, now)
    }

    /// Starts the pause of the member, whether the transfer will succeed or not.
    fn transfer(&mut self, to: u64, reason: Reason, now: Duration) -> LeaderAction {
        self.peers.note_chosen(to, now);
        LeaderAction::Transfer { to, reason }
    }

    fn wait(
        &mut self,
        member: u64,
        reason: Reason,
        obstacle: Obstacle,
        now: Duration,
    ) -> Option<LeaderAction> {
        (now >= self.next_warning).then(|| {
            self.next_warning = now + TRANSFER_PAUSE;
            LeaderAction::Wait { member, reason, obstacle }
        })
    }

    /// Judges the voters among these members. Those that lack the entry `index` are behind.
    fn candidates(
        &self,
        members: &[KnownMember],
        index: u64,
        now: Duration,
        seen: &LeaderObservations<'_>,
    ) -> Vec<Candidate> {
        let requirements = Requirements { members, index, sync_duration: seen.sync_duration };
        let voters = members.iter().filter(|member| member.is_voter);
        voters.map(|voter| Candidate::new(voter, &self.peers, &requirements, now)).collect()
    }
}

fn others_of(leader: u64, seen: &LeaderObservations<'_>) -> Vec<KnownMember> {
    let mut members = (seen.members)();
    members.retain(|member| member.id != leader);
    members
}

/// Returns whether a majority of the other voters has run for this long, and has not been able to
/// connect to the leader. One voter of two is too few: the fault may be at its end of the link.
fn is_unreachable_for(time: Duration, others: &[KnownMember]) -> bool {
    let voters = others.iter().filter(|member| member.is_voter);
    let cannot_connect =
        |voter: &&KnownMember| voter.connected_for >= Some(time) && voter.lacks_stream_for >= time;
    voters.clone().filter(cannot_connect).count() >= quorum(voters.count())
}

fn connected_voters(members: &[KnownMember]) -> impl Iterator<Item = u64> {
    members.iter().filter(|it| it.is_voter && it.connected_for.is_some()).map(|voter| voter.id)
}
