//! The choice of the next leader, which is the same for every reason of a transfer.

use std::cmp::Reverse;
use std::time::Duration;

use state::MemberId;

use super::peers::{Peer, PeerReport, PeerTable};
use super::slow_log::may_look_slow;

/// A reason against a member as the leader. The later ones weigh more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("it has not answered at its peer URLs")]
    Silent,
    #[error("its syncs of the log are much slower than those of this member")]
    SlowLog,
    #[error("it declines the leadership, because of its disk or a lost log")]
    Declines,
    #[error("it does not reach the member {}", MemberId(*.0))]
    CutOff(u64),
    #[error("its log is behind")]
    Behind,
    #[error("a CORRUPT alarm names it")]
    Corrupt,
}

impl Obstacle {
    /// Returns whether a leader with a slow disk is better than a member with this obstacle.
    pub(super) fn forbids_transfer(&self) -> bool {
        matches!(self, Self::CutOff(_) | Self::Behind | Self::Corrupt)
    }
}

/// The measures that a successor is held against.
pub(super) struct Requirements<'a> {
    /// It must reach those of these that the leader reaches.
    pub(super) members: &'a [Peer],
    /// The entry that it must have.
    pub(super) index: u64,
    /// The average duration of the leader's syncs.
    pub(super) sync_duration: Duration,
}

/// A voter that might lead next.
#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate {
    pub(super) id: u64,
    /// The weightiest one.
    pub(super) obstacle: Option<Obstacle>,
    pub(super) priority: Option<i64>,
    pub(super) connected_for: Option<Duration>,
}

impl Candidate {
    pub(super) fn new(
        voter: &Peer,
        table: &PeerTable,
        needs: &Requirements<'_>,
        now: Duration,
    ) -> Self {
        let Peer { id, connected_for, .. } = *voter;
        let priority = table.priority(id);
        let obstacles = [
            voter.is_corrupt.then_some(Obstacle::Corrupt),
            (voter.matched < needs.index).then_some(Obstacle::Behind),
            table.recent_report(id, now).and_then(|report| reported_obstacle(id, report, needs)),
            priority.is_none().then_some(Obstacle::Silent),
        ];
        Self { id, obstacle: obstacles.into_iter().flatten().max(), priority, connected_for }
    }
}

fn reported_obstacle(id: u64, report: &PeerReport, needs: &Requirements<'_>) -> Option<Obstacle> {
    let mut reached = needs.members.iter().filter(|it| it.id != id && it.connected_for.is_some());
    let missed = report.reaches.as_ref().and_then(|ids| reached.find(|it| !ids.contains(&it.id)));
    let is_slow = report.sync_duration.is_some_and(|sync| may_look_slow(sync, needs.sync_duration));
    missed
        .map(|member| Obstacle::CutOff(member.id))
        .or(report.declines.then_some(Obstacle::Declines))
        .or(is_slow.then_some(Obstacle::SlowLog))
}

/// Returns the candidate with the least obstacle. Among equal ones, that with the highest priority,
/// and then, as in etcd, that which has been connected the longest.
pub(super) fn choose_successor(
    candidates: impl IntoIterator<Item = Candidate>,
) -> Option<Candidate> {
    let rank = |it: &Candidate| (Reverse(it.obstacle), it.priority, it.connected_for, it.id);
    candidates.into_iter().max_by_key(rank)
}
