//! The decision that the clients of this member should move to other members.
//!
//! The guarantee: a member makes its clients move only while it has a stalled disk or no leader,
//! cannot serve a linearizable read, and a member with a healthy disk has just served one. Silence
//! of the others is no reason. It takes clients again when its reads are quick, or the others stop
//! serving.
//!
//! This is off by default. A member cannot tell whether a client knows another endpoint, and one
//! that does not is locked out.
//!
//! Streams that require a leader end with `no leader` if there is none, and calls of the
//! Maintenance service go on.
//!
//! The other member must run pintle, or etcd 3.5 or newer.

use std::time::Duration;

use super::peers::PeerTable;
use super::{Action, DiskState, Observations, Question};

/// The number of election timeouts for which a read of another member shows that it serves.
const EVIDENCE_TIMEOUTS: u32 = 4;

/// Compares the linearizable reads of this member with those of the others.
#[derive(Debug, Default)]
pub(super) struct ClientMoves {
    /// Whether a read of this member is in progress.
    is_reading: bool,
    /// The time since which this member has tried to serve a read.
    waiting_since: Option<Duration>,
    /// The first time at which another member has served a read, during that wait.
    overtaken_at: Option<Duration>,
    /// The earliest time at which the others are asked again.
    next_question: Duration,
    is_moving: bool,
    /// Whether the last read of this member was quick.
    has_recovered: bool,
}

impl ClientMoves {
    /// A slow read ends no move. Otherwise a crawling disk would lose its clients again and again.
    pub(super) fn note_own_read(&mut self, now: Duration, patience: Duration, is_served: bool) {
        self.is_reading = false;
        if is_served {
            self.has_recovered = self.waiting_since.take().is_some_and(|at| now < at + patience);
            self.overtaken_at = None;
        }
    }

    /// `patience` is the time that this member gets to do what another one has done. A member with
    /// a leader and a healthy disk asks nothing.
    pub(super) fn step(
        &mut self,
        now: Duration,
        patience: Duration,
        seen: &Observations<'_>,
        peers: &PeerTable,
    ) -> Vec<Action> {
        let was_moving = self.is_moving;
        self.decide(now, patience, seen, peers);
        let mut actions = match (was_moving, self.is_moving) {
            (false, true) => vec![Action::SendClientsAway],
            (true, false) => vec![Action::TakeClientsBack],
            _ => Vec::new(),
        };
        if !self.is_moving && seen.has_leader && seen.disk == DiskState::Healthy {
            (self.waiting_since, self.overtaken_at) = (None, None);
            return actions;
        }
        if (self.is_moving || self.waiting_since.is_some()) && now >= self.next_question {
            self.next_question = now + patience / 2;
            let voters = seen.others.iter().filter(|member| !member.is_learner);
            actions.extend(voters.map(|voter| Action::Ask(Question::Read(voter.id.0))));
        }
        self.waiting_since.get_or_insert(now);
        if !std::mem::replace(&mut self.is_reading, true) {
            actions.push(Action::Ask(Question::OwnRead));
        }
        actions
    }

    fn decide(
        &mut self,
        now: Duration,
        patience: Duration,
        seen: &Observations<'_>,
        peers: &PeerTable,
    ) {
        self.is_moving &= !std::mem::take(&mut self.has_recovered);
        let is_recent = |at: &Duration| now < *at + patience * EVIDENCE_TIMEOUTS;
        let Some(served_at) = peers.last_read().filter(is_recent) else {
            (self.is_moving, self.overtaken_at) = (false, None);
            return;
        };
        if self.waiting_since.is_some_and(|since| since < served_at) {
            self.overtaken_at.get_or_insert(served_at);
        }
        let has_fault = !seen.has_leader || seen.disk == DiskState::Stalled;
        self.is_moving |= has_fault && self.overtaken_at.is_some_and(|at| now >= at + patience);
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use pintle_env::Random;
    use pintle_state::{Member, MemberId};

    use super::*;
    use crate::supervisor::{Settings, Supervisor};

    const SECOND: u64 = 1000;

    /// The periods, in milliseconds, of a member's troubles.
    struct Outage {
        stall: Range<u64>,
        /// Own reads end only after this period.
        reads_wait: Range<u64>,
        others_serve: Range<u64>,
    }

    /// Returns the times within a minute at which clients are elsewhere, and the number of
    /// questions. `ends_read` tells whether an own read ends at a time.
    fn run(outage: &Outage, ends_read: impl Fn(u64) -> bool) -> (Vec<u64>, usize) {
        let mut supervisor = Supervisor::new(Settings::of_test(1));
        let others = [Member { id: MemberId(2), ..Member::default() }];
        let (mut is_moving, mut is_reading, mut times, mut questions) = (false, false, vec![], 0);
        for ms in (0..60 * SECOND).step_by(100) {
            let now = Duration::from_millis(ms);
            let is_stalled = outage.stall.contains(&ms);
            let seen = Observations {
                is_serving_learner: false,
                commit_index: 0,
                serves: true,
                has_leader: true,
                disk: if is_stalled { DiskState::Stalled } else { DiskState::Healthy },
                has_corrupt_alarm: false,
                wall_clock: now,
                is_listed: true,
                others: &others,
            };
            for action in supervisor.step(now, &seen) {
                questions += usize::from(matches!(action, Action::Ask(_)));
                match action {
                    Action::Ask(Question::OwnRead) => is_reading = true,
                    Action::Ask(_) => {
                        supervisor.note_read(now, 2, !outage.others_serve.contains(&ms));
                    }
                    _ => is_moving = action == Action::SendClientsAway,
                }
            }
            if is_reading && ends_read(ms) {
                is_reading = false;
                supervisor.note_own_read(now, true);
            }
            times.extend(is_moving.then_some(ms));
        }
        (times, questions)
    }

    #[test]
    fn clients_move_only_while_the_member_fails_and_others_serve() {
        let mut moves = 0;
        for seed in 0..2000 {
            let mut random = Random::new(seed);
            let [stall, reads_wait, others_serve] = [(); 3].map(|()| {
                let start = random.below(200) * 100;
                start..start + random.below(300) * 100
            });
            let first = stall.start.max(reads_wait.start).max(others_serve.start) + SECOND;
            // The first read after the wait is slow, and the next one is quick.
            let end = (reads_wait.end + 200).min(others_serve.end + 4 * SECOND);
            // The others are asked twice a second.
            let sure = first + 600..stall.end.min(reads_wait.end).min(others_serve.end);
            let outage = Outage { stall, reads_wait, others_serve };
            let (times, _) = run(&outage, |ms| !outage.reads_wait.contains(&ms));
            assert!(times.iter().all(|ms| (first..end).contains(ms)), "{seed}");
            assert!(sure.step_by(100).all(|ms| times.contains(&ms)), "{seed}");
            moves += usize::from(!times.is_empty());
        }
        assert!((200..1700).contains(&moves), "{moves}");
    }

    #[test]
    fn clients_stay_away_from_a_member_whose_reads_are_slow() {
        let outage = Outage { stall: 0..2000, reads_wait: 0..0, others_serve: 0..60 * SECOND };
        let (times, _) = run(&outage, |ms| ms % 3000 == 2900);
        assert_eq!(times, Vec::from_iter((1100..60 * SECOND).step_by(100)));
    }

    #[test]
    fn a_healthy_member_asks_nothing() {
        let outage = Outage { stall: 0..0, reads_wait: 0..0, others_serve: 0..60 * SECOND };
        assert_eq!(run(&outage, |_| true), (vec![], 0));
    }
}
