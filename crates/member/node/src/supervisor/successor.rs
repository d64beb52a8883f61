//! The choice of the next leader, which is the same for every reason of a transfer.

use std::cmp::Reverse;
use std::time::Duration;

use pintle_state::MemberId;

use super::peers::{KnownMember, PeerTable};
use super::slow_log::may_look_slow;
use crate::PeerReport;
use crate::quorum::quorum;

/// A reason against a member as the leader. They are ordered from slight to grave.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("it does not reach the learner {}", MemberId(*.0))]
    MissesLearner(u64),
    #[error("its link to another voter may be cut")]
    DoubtfulLink,
    #[error("it has not answered at its peer URLs")]
    Silent,
    #[error("its syncs of the log are much slower than those of this member")]
    SlowSyncs,
    #[error("it declines the leadership, because of its disk or a lost log")]
    Declines,
    #[error("it was tried within the last minute")]
    TriedRecently,
    #[error("it would need a quorum of members that report a healthy disk")]
    NoHealthyQuorum,
    #[error("not all running voters report that they reach it")]
    MayBeUnreachable,
    #[error("it does not reach the member {}", MemberId(*.0))]
    MissesVoter(u64),
    #[error("its log is behind")]
    Behind,
    #[error("a CORRUPT alarm names it")]
    Corrupt,
    #[error("it may reach no quorum without the leader")]
    NeedsLeader,
}

impl Obstacle {
    /// Returns whether a leader with a slow disk is better than a member with this obstacle.
    pub(super) fn forbids_transfer(&self) -> bool {
        *self >= Self::TriedRecently
    }
}

/// The requirements for a successor.
pub(super) struct Requirements<'a> {
    /// It must reach those of these that the leader reaches.
    pub(super) members: &'a [KnownMember],
    /// The entry that it must have.
    pub(super) index: u64,
    /// The average duration of the leader's syncs.
    pub(super) sync_duration: Duration,
}

/// A voter that might lead next.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate {
    pub(super) id: u64,
    /// The gravest one.
    pub(super) obstacle: Option<Obstacle>,
    pub(super) priority: Option<i64>,
    pub(super) connected_for: Option<Duration>,
}

impl Candidate {
    pub(super) fn new(
        voter: &KnownMember,
        table: &PeerTable,
        needs: &Requirements<'_>,
        now: Duration,
    ) -> Self {
        let KnownMember { id, connected_for, .. } = *voter;
        let priority = table.priority(id);
        let obstacles = [
            voter.is_corrupt.then_some(Obstacle::Corrupt),
            (voter.matched < needs.index).then_some(Obstacle::Behind),
            table.recent_report(id, now).and_then(|report| reported_obstacle(id, report, needs)),
            priority.is_none().then_some(Obstacle::Silent),
        ];
        Self { id, obstacle: obstacles.into_iter().flatten().max(), priority, connected_for }
    }

    pub(super) fn add(&mut self, obstacle: Obstacle) {
        self.obstacle = self.obstacle.max(Some(obstacle));
    }
}

fn reported_obstacle(id: u64, report: &PeerReport, needs: &Requirements<'_>) -> Option<Obstacle> {
    let is_missed = |member: &&KnownMember| {
        let is_reached_by_leader = member.id != id && member.connected_for.is_some();
        is_reached_by_leader && report.reaches.as_ref().is_some_and(|ids| !ids.contains(&member.id))
    };
    let missed = needs.members.iter().filter(is_missed).map(|member| match member.is_voter {
        true => Obstacle::MissesVoter(member.id),
        false => Obstacle::MissesLearner(member.id),
    });
    let is_slow = report.sync_duration.is_some_and(|sync| may_look_slow(sync, needs.sync_duration));
    let of_disk = [(report.declines, Obstacle::Declines), (is_slow, Obstacle::SlowSyncs)];
    missed
        .chain(of_disk.into_iter().filter_map(|(applies, problem)| applies.then_some(problem)))
        .max()
}

/// Judges the links from a voter to the `others` of a leader. The reports from both ends of a link
/// count, because it can be cut in one direction.
pub(super) fn obstacle_of_links(
    id: u64,
    others: &[KnownMember],
    table: &PeerTable,
    now: Duration,
) -> Option<Obstacle> {
    let misses = |member: u64, other: u64| {
        table.recent_report(member, now).is_some_and(|report| {
            report.silent.contains(&other)
                || report.reaches.as_ref().is_some_and(|ids| !ids.contains(&other))
        })
    };
    let is_linked = |other: u64| other == id || !(misses(id, other) || misses(other, id));
    let mut voters = others.iter().filter(|member| member.is_voter);
    let linked = voters.clone().filter(|voter| is_linked(voter.id)).count();
    if linked < quorum(voters.clone().count() + 1) {
        return Some(Obstacle::NeedsLeader);
    }
    let misses_running_voter = voters.any(|it| it.connected_for.is_some() && !is_linked(it.id));
    misses_running_voter.then_some(Obstacle::DoubtfulLink)
}

/// Returns whether all running voters among the `others` of a leader can connect to a member.
/// `None` if none denies that, but one does not say.
pub(super) fn is_reached_by_voters(
    id: u64,
    others: &[KnownMember],
    table: &PeerTable,
    now: Duration,
) -> Option<bool> {
    let voters =
        others.iter().filter(|it| it.is_voter && it.connected_for.is_some() && it.id != id);
    let says = |voter: &KnownMember| {
        Some(table.recent_report(voter.id, now)?.reaches.as_ref()?.contains(&id))
    };
    let answers: Vec<_> = voters.map(says).collect();
    if answers.contains(&Some(false)) {
        Some(false)
    } else {
        (!answers.contains(&None)).then_some(true)
    }
}

/// Returns the connected candidate with the least obstacle. Among equal ones it takes the highest
/// priority, and then, as etcd does, the longest connection.
pub(super) fn choose_successor(
    candidates: impl IntoIterator<Item = Candidate>,
) -> Option<Candidate> {
    candidates.into_iter().max_by_key(|candidate| {
        (
            candidate.connected_for.is_some(),
            Reverse(candidate.obstacle),
            candidate.priority,
            candidate.connected_for,
            candidate.id,
        )
    })
}
