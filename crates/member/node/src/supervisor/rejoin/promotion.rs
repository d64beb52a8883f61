//! The decision of a learner to ask for its promotion. This is pure.
//!
//! The guarantee: a learner asks only after it has synced new entries in time for some seconds, and
//! with the same member list as a quorum. Learners take no more votes than `--max-voters` leaves,
//! and a voter that replaces itself gets its vote back.
//!
//! A voter that is switched off in the middle of its replacement may be missing from the member
//! list. A new machine can then take its vote, so that the cluster later exceeds `--max-voters`. If
//! the voter is wiped again before its promotion, it stays a learner until an operator promotes it.
//! A learner for which `--max-voters` leaves no vote passes `/readyz`.

use std::time::Duration;

use pintle_state::{Member, MemberId};

use super::answers::{Answer, MemberList, PeerStatus, count_unlisted_voters};

/// The time for which a learner must have kept up. etcd's rule, 90% of the leader's log, would let
/// it be a million entries behind, or have a disk that no longer syncs.
const STABLE_TIME: Duration = Duration::from_secs(3);

/// The progress of a learner towards its vote.
#[derive(Debug)]
pub struct Promotion {
    id: MemberId,
    /// `None` for no limit.
    max_voters: Option<usize>,
    /// The time of the first of the entries in a row that it has synced in time.
    stable_since: Option<Duration>,
}

/// The reason why a learner does not ask for its promotion now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PromotionDelay {
    #[error(
        "its member list differs from that of the others. If this lasts, give all members the same \
         --max-learners, and replace this one"
    )]
    ListsDiffer,
    #[error(
        "the votes that --max-voters leaves may belong to other learners, or to a voter that \
         replaces itself. If these are switched off, promote this one with `pintle member promote`"
    )]
    OthersGoFirst,
}

impl Promotion {
    /// Begins the decision for a learner that takes a vote if there are fewer than `max_voters`.
    pub fn new(id: MemberId, max_voters: Option<usize>) -> Self {
        Self { id, max_voters, stable_since: None }
    }

    /// Returns whether the cluster has all its voters. The member then stays a learner for good.
    /// It must not take the vote of a member that is being replaced later.
    pub fn is_needless(&self, list: &MemberList) -> bool {
        self.free_votes(list) == 0
    }

    /// Returns the time in which a learner must sync a new entry: an election timeout for the way
    /// to the quorum, and one for the way back and its own disk.
    pub fn sync_limit(election_timeout: Duration) -> Duration {
        2 * election_timeout
    }

    /// Notes whether it has synced a new entry in time. Returns whether it has done so for long
    /// enough.
    pub fn note_sync(&mut self, now: Duration, is_in_time: bool) -> bool {
        self.stable_since = is_in_time.then(|| self.stable_since.unwrap_or(now));
        self.stable_since.is_some_and(|since| now >= since + STABLE_TIME)
    }

    /// Checks that it is the turn of this learner. The other learners must have answered before a
    /// quorum has confirmed its list, so that one that is promoted meanwhile is not missed in both.
    pub fn check_turn(
        &self,
        own: &MemberList,
        answers: &[Answer],
        confirmed: &MemberList,
    ) -> Result<(), PromotionDelay> {
        let roles = |list: &MemberList| {
            let mut roles: Vec<_> =
                list.members.iter().map(|member| (member.id, member.is_learner)).collect();
            roles.sort_unstable();
            roles
        };
        if roles(own) != roles(confirmed) {
            return Err(PromotionDelay::ListsDiffer);
        }
        let goes_first = |member: &&Member| {
            // One that is silent, or is still getting its data, may be a voter that replaces
            // itself.
            let is_first = |status: &PeerStatus| {
                !member.is_started()
                    || status.was_voter
                    || (status.wants_vote && member.id < self.id)
            };
            let answer = answers.iter().find(|answer| member.peer_urls.contains(&answer.url));
            answer.is_none_or(|answer| answer.status.as_ref().is_some_and(is_first))
        };
        let rivals =
            confirmed.members.iter().filter(|member| member.is_learner && member.id != self.id);
        let taken = rivals.filter(goes_first).count() + count_unlisted_voters(answers, confirmed);
        match taken < self.free_votes(confirmed) {
            true => Ok(()),
            false => Err(PromotionDelay::OthersGoFirst),
        }
    }

    fn free_votes(&self, list: &MemberList) -> usize {
        self.max_voters.map_or(usize::MAX, |most| most.saturating_sub(list.voters().count()))
    }
}

#[cfg(test)]
mod tests {
    use pintle_env::Random;

    use super::*;

    /// The next step of a learner. The steps of all learners are interleaved.
    enum Next {
        Ask,
        Confirm(Vec<Answer>),
        Promote,
        Done,
    }

    fn list(voters: u64, learners: u64) -> MemberList {
        let member = |id| Member {
            id: MemberId(id),
            name: format!("m{id}"),
            peer_urls: vec![format!("{id}")],
            is_learner: id < learners,
            ..Member::default()
        };
        MemberList { cluster_id: 1, members: (0..voters + learners).map(member).collect() }
    }

    fn answer(id: usize, wants_vote: bool) -> Answer {
        let status = PeerStatus { wants_vote, ..PeerStatus::default() };
        Answer::new(format!("{id}"), Some(status), None)
    }

    #[test]
    fn learners_that_start_together_take_exactly_the_free_votes() {
        for seed in 0..2000 {
            let mut random = Random::new(seed);
            let (count, most) = (1 + random.index(6), 3 + random.index(5));
            let mut list = list(3, count as u64);
            let mut steps: Vec<_> = (0..count).map(|_| Next::Ask).collect();
            while steps.iter().any(|step| !matches!(step, Next::Done)) {
                let at = random.index(count);
                let promotion = Promotion::new(MemberId(at as u64), Some(most));
                let wants_vote = |other: usize| !matches!(steps[other], Next::Done);
                steps[at] = match &steps[at] {
                    Next::Ask if promotion.is_needless(&list) => Next::Done,
                    Next::Ask => Next::Confirm(
                        (0..count).map(|number| answer(number, wants_vote(number))).collect(),
                    ),
                    Next::Confirm(answers) => match promotion.check_turn(&list, answers, &list) {
                        Ok(()) => Next::Promote,
                        Err(_) => Next::Ask,
                    },
                    Next::Promote => {
                        list.members[at].is_learner = false;
                        Next::Done
                    }
                    Next::Done => Next::Done,
                };
            }
            assert_eq!(list.voters().count(), most.min(3 + count), "seed {seed}");
        }
    }

    #[test]
    fn a_machine_that_may_be_a_healing_voter_goes_first() {
        let (promotion, mut list) = (Promotion::new(MemberId(0), Some(3)), list(2, 2));
        let status = Some(PeerStatus { was_voter: true, ..PeerStatus::default() });
        let voter = |id| Answer { status: status.clone(), ..answer(id, false) };
        assert_eq!(promotion.check_turn(&list, &[answer(1, true)], &list), Ok(()));
        for answers in [vec![], vec![voter(1)], vec![answer(1, false), voter(9)]] {
            assert!(promotion.check_turn(&list, &answers, &list).is_err());
        }
        list.members[1].name.clear();
        assert!(promotion.check_turn(&list, &[answer(1, false)], &list).is_err());
    }

    #[test]
    fn a_late_sync_or_another_list_holds_the_promotion_up() {
        let mut promotion = Promotion::new(MemberId(0), None);
        let syncs = [(0, true), (2, true), (3, false), (4, true), (6, true), (7, true)];
        let stable =
            syncs.map(|(at, in_time)| promotion.note_sync(Duration::from_secs(at), in_time));
        assert_eq!(stable, [false, false, false, false, false, true]);
        assert!(
            promotion.check_turn(&list(3, 1), &[], &list(4, 1)).unwrap_err()
                == PromotionDelay::ListsDiffer
        );
    }
}
