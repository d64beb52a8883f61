//! The check that all members will accept another learner.
//!
//! A member of etcd compares the learners with its own `--max-learners` when it applies the
//! addition. If it rejects what the others accept, their member lists differ for good. A member of
//! pintle uses the limit in the entry.

use pintle_state::{Member, MemberId, Rejected};
use tokio::time::{Instant, sleep, timeout_at};

use super::Membership;
use crate::{Error, PeerError};

/// The limit of each member; `None` for one that must tell it and does not.
type Limits = Vec<(MemberId, Option<usize>)>;

impl Membership<'_> {
    /// Asks the members for their limits, and checks that one more learner is within all of them.
    pub(super) async fn check_learner_limits(self) -> Result<(), Error> {
        let limits = self.ask_for_limits(|_| true).await;
        self.driver.read_barrier().await?;
        let learners = self.driver.views().members.membership().learners().count() + 1;
        check(&limits, learners)
    }

    /// Checks that this learner accepts as many learners as the voters do.
    pub(crate) async fn check_own_learner_limit(self) -> Result<(), Error> {
        let (member, limit) = (MemberId(self.context.member_id), self.context.limits.max_learners);
        let limits = self.ask_for_limits(|it| !it.is_learner).await.into_iter();
        match limits.filter(|(id, _)| *id != member).filter_map(|(_, limit)| limit).min() {
            Some(lowest) if limit < lowest => Err(Error::LowerLearnerLimit { member, limit }),
            _ => Ok(()),
        }
    }

    /// Remembers the limits of the other voters while there are learners, so that one voter can be
    /// replaced while another is down. Never returns.
    pub(crate) async fn watch_learner_limits(self) {
        loop {
            let has_learners = self.list().iter().any(|member| member.is_learner);
            if has_learners && !self.context.member_status.learner.is_set() {
                self.ask_for_limits(|it| !it.is_learner).await;
            } else {
                self.context.peers.learner_limits().clear();
            }
            sleep(self.context.limits.election_timeout).await;
        }
    }

    /// Learners that do not answer are left out, so that none blocks the replacement of a voter.
    /// Without `--strict-reconfig-check`, so are all members that do not tell their limit.
    /// For a voter that does not answer, this member or another one may remember the limit.
    async fn ask_for_limits(self, is_asked: fn(&Member) -> bool) -> Limits {
        let (own_id, own) = (MemberId(self.context.member_id), self.context.limits);
        let mut limits = vec![(own_id, Some(own.max_learners))];
        let Some(transport) = self.context.peers.get() else { return limits };
        let mut others = self.driver.views().members.list();
        others.retain(|member| member.id != own_id && is_asked(member));
        let requests: Vec<_> = others.iter().map(|it| transport.status(it.id.0)).collect();
        let deadline = Instant::now() + own.election_timeout;
        let mut answers = Vec::new();
        for request in requests {
            answers.push(timeout_at(deadline, request).await.unwrap_or(Err(PeerError::Timeout)));
        }
        let of_others = answers.iter().flatten().filter_map(|it| it.voters_max_learners).min();
        let mut known = self.context.peers.learner_limits();
        for (member, answer) in others.iter().zip(answers) {
            let limit = match answer {
                Ok(status) => {
                    known.insert(member.id.0, status.max_learners);
                    Some(status.max_learners)
                }
                Err(PeerError::NotFound) => {
                    known.remove(&member.id.0);
                    None
                }
                Err(_) if member.is_learner => continue,
                Err(_) => known.get(&member.id.0).copied().or(of_others),
            };
            if limit.is_some() || own.strict_reconfig {
                limits.push((member.id, limit));
            }
        }
        limits
    }
}

/// A member that does not tell its limit is taken to have the default of 1.
fn check(limits: &[(MemberId, Option<usize>)], learners: usize) -> Result<(), Error> {
    let highest = limits.iter().filter_map(|(_, limit)| *limit).max().unwrap_or(0);
    if highest < learners {
        return Err(Rejected::TooManyLearners.into());
    }
    limits.iter().try_for_each(|&(member, limit)| match limit {
        Some(limit) if limit < learners => Err(Error::LowerLearnerLimit { member, limit }),
        None if learners > 1 => Err(Error::UnknownLearnerLimit { member }),
        _ => Ok(()),
    })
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
