//! The check that all members will accept another learner.
//!
//! Each member compares the learners with its own `--max-learners` when it applies the addition. If
//! one rejects what the others accept, their member lists differ for good.

use state::{MemberId, Rejected};
use tokio::time::{Instant, timeout_at};

use super::Membership;
use crate::{Error, PeerError};

impl Membership<'_> {
    /// Asks the members for their limits, and checks that one more learner is within all of them.
    pub(super) async fn check_learner_limits(self) -> Result<(), Error> {
        let limits = self.ask_for_limits().await;
        self.driver.read_barrier().await?;
        let learners = self.driver.views().members.membership().learners().count() + 1;
        check(&limits, learners)
    }

    /// Learners that do not answer are left out, so that none blocks the replacement of a voter.
    /// Without `--strict-reconfig-check`, so are all members that do not tell their limit.
    async fn ask_for_limits(self) -> Vec<(MemberId, Option<usize>)> {
        let (own_id, own) = (MemberId(self.context.member_id), self.context.limits);
        let mut limits = vec![(own_id, Some(own.max_learners))];
        let Some(transport) = self.context.peers.get() else { return limits };
        let mut others = self.driver.views().members.list();
        others.retain(|member| member.id != own_id);
        let requests: Vec<_> = others.iter().map(|it| transport.max_learners(it.id.0)).collect();
        let deadline = Instant::now() + own.election_timeout;
        for (member, request) in others.iter().zip(requests) {
            let answer = timeout_at(deadline, request).await.unwrap_or(Err(PeerError::Timeout));
            let must_tell = !member.is_learner || answer == Err(PeerError::NotFound);
            if answer.is_ok() || (must_tell && own.strict_reconfig) {
                limits.push((member.id, answer.ok()));
            }
        }
        limits
    }
}

/// A member that does not tell its limit is taken to have the default of 1.
fn check(limits: &[(MemberId, Option<usize>)], learners: usize) -> Result<(), Error> {
    if limits.iter().filter_map(|(_, limit)| *limit).all(|limit| limit < learners) {
        return Err(Rejected::TooManyLearners.into());
    }
    match limits.iter().find(|(_, limit)| limit.unwrap_or(1) < learners) {
        Some(&(member, Some(limit))) => Err(Error::LowerLearnerLimit { member, limit }),
        Some(&(member, None)) => Err(Error::UnknownLearnerLimit { member }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_learner_is_added_only_if_all_members_would_accept_it() {
        let member = MemberId(2);
        let check =
            |own, other, learners| check(&[(MemberId(1), Some(own)), (member, other)], learners);
        assert_eq!(check(3, Some(2), 2), Ok(()));
        assert_eq!(check(3, Some(2), 3), Err(Error::LowerLearnerLimit { member, limit: 2 }));
        assert_eq!(check(3, Some(2), 4), Err(Rejected::TooManyLearners.into()));
        assert_eq!(check(3, None, 1), Ok(()));
        assert_eq!(check(3, None, 2), Err(Error::UnknownLearnerLimit { member }));
        assert_eq!(check(1, None, 2), Err(Rejected::TooManyLearners.into()));
    }
}
