//! The members of the cluster, and the checks and proposals of their changes.

pub(crate) mod cluster_version;
mod leadership;
mod learner_limit;
mod no_leader_warning;

use std::mem::DropGuard;
use std::time::Duration;

use bytes::Bytes;
use pintle_proto::etcdserverpb::Member as MemberPb;
use pintle_raft::ConfChange;
use pintle_state::{Member, MemberId};
use tokio::sync::oneshot;

use crate::Error;
use crate::context::Context;
use crate::driver::Driver;
use crate::quorum::quorum;
use crate::raft_loop::queue::Command;
use crate::transport::PeerError;
use crate::wire::{Payload, member_change, version_compat};

/// Time for which members must have been connected before the membership may change.
const MIN_CONNECTED_TIME: Duration = Duration::from_secs(5);
/// Share of the leader's log that a learner must have before it is promoted.
const LEARNER_READY_RATIO: f64 = 0.9;

/// The handle for the list of members, its changes and transfers of the leadership.
#[derive(Clone, Copy)]
pub struct Membership<'a> {
    context: &'a Context,
    driver: &'a Driver,
}

impl<'a> Membership<'a> {
    pub(crate) fn new(driver: &'a Driver) -> Self {
        Self { context: &driver.context, driver }
    }

    /// Returns the members in the order of their ids.
    pub fn list(self) -> Vec<MemberPb> {
        let members = self.driver.views().members.list().into_iter();
        members
            .map(|member| MemberPb {
                id: member.id.0,
                name: member.name,
                peer_urls: member.peer_urls,
                client_urls: member.client_urls,
                is_learner: member.is_learner,
            })
            .collect()
    }

    /// Returns whether a member with this id belongs to the cluster.
    pub fn is_member(self, id: u64) -> bool {
        self.driver.views().members.member(MemberId(id)).is_some()
    }

    /// Returns whether a member with this id was removed from the cluster. Removed ids are never
    /// used again.
    pub fn is_removed(self, id: u64) -> bool {
        self.driver.views().members.is_removed(MemberId(id))
    }

    /// Returns the members that have connected to a peer URL of this one.
    pub fn callers(self) -> Vec<MemberId> {
        let has_called =
            |id: &MemberId| self.context.peers.get().is_some_and(|it| it.is_reached_by(id.0));
        self.driver.views().members.list().iter().map(|it| it.id).filter(has_called).collect()
    }

    /// Returns when this member has synced and applied a new entry, which has no effect.
    pub async fn sync_new_entry(self) -> Result<(), Error> {
        match self.driver.propose(crate::raft_loop::no_op_request()).await {
            Ok(_) | Err(Error::Rejected(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Adds a member with these peer URLs. Returns it, and all members.
    pub async fn add(
        self,
        peer_urls: &[String],
        is_learner: bool,
    ) -> Result<(MemberPb, Vec<MemberPb>), Error> {
        let mut urls = peer_urls.to_vec();
        urls.sort();
        let now =
            i64::try_from(self.context.environment.clock.unix().as_secs()).unwrap_or(i64::MAX);
        let id = pintle_state::member_id(&urls, "", Some(now));
        let member = Member { id, peer_urls: urls, is_learner, ..Member::default() };
        if is_learner {
            version_compat::check_learner(self.driver.views().members.cluster_version())?;
        }
        self.check_add(&member)?;
        // All members reject a URL that is in use before they look at their limit.
        let is_listed = |other: &MemberPb| other.peer_urls.iter().any(|it| peer_urls.contains(it));
        if is_learner && !self.list().iter().any(is_listed) {
            self.check_learner_limits().await?;
        }
        let limit = self.context.limits.max_learners;
        let members = self.propose_conf_change(|id| member_change::add(id, &member, limit)).await?;
        Ok((MemberPb::from(&member), members))
    }

    /// Removes a member. Its id cannot be used again.
    pub async fn remove(self, id: u64) -> Result<Vec<MemberPb>, Error> {
        self.check_remove(MemberId(id))?;
        self.transfer_leadership_from(id).await;
        self.propose_conf_change(|change| member_change::remove(change, MemberId(id))).await
    }

    /// Changes the peer URLs of a member.
    pub async fn update(self, id: u64, peer_urls: &[String]) -> Result<Vec<MemberPb>, Error> {
        let peer_urls = peer_urls.to_vec();
        let change = |change| {
            let id = MemberId(id);
            // Before 3.5.31 and 3.6.12, etcd also takes the role from the entry.
            let is_learner = self.driver.views().members.member(id).is_some_and(|it| it.is_learner);
            member_change::update(
                change,
                &Member { id, peer_urls, is_learner, ..Member::default() },
            )
        };
        self.propose_conf_change(change).await
    }

    /// Promotes a learner to a voter. Only the leader knows whether the learner is ready, so other
    /// members forward the request, with the token of their client.
    pub async fn promote(self, id: u64, token: Option<Bytes>) -> Result<Vec<MemberPb>, Error> {
        let count_failure = |text: &str| {
            self.context.metrics.promotions_refused.with_label_values(&[text]).inc();
        };
        let given_up = DropGuard::new((), |()| count_failure("context canceled"));
        let outcome = self.promote_here(id).await;
        DropGuard::dismiss(given_up);
        match outcome {
            Ok(members) => {
                self.context.metrics.learners_promoted.inc();
                return Ok(members);
            }
            Err(Error::NotLeader) => {}
            Err(error) => {
                count_failure(&error.to_string());
                return Err(error);
            }
        }
        let forwarded = self.context.call_leader(
            || self.promote_here(id),
            |peers, leader| peers.promote(leader, id, token.clone()),
            |response| match response {
                Ok(members) => Some(Ok(members)),
                Err(PeerError::NotFound) => {
                    Some(Err(pintle_state::Rejected::MemberNotFound.into()))
                }
                Err(PeerError::Refused(text)) => Some(Err(promotion_error(&text))),
                Err(PeerError::Timeout | PeerError::Unreachable(_)) => None,
            },
        );
        self.driver.within_request_timeout(forwarded).await
    }

    /// As [`Membership::promote`], but fails with [`Error::NotLeader`] if this member does not
    /// lead.
    pub async fn promote_here(self, id: u64) -> Result<Vec<MemberPb>, Error> {
        self.check_promote(MemberId(id)).await?;
        self.propose_conf_change(|change| member_change::promote(change, MemberId(id))).await
    }

    /// Proposes a conf change. Returns all members when it is applied. As in etcd, the only time
    /// limit is the deadline of the caller.
    async fn propose_conf_change(
        self,
        change: impl FnOnce(u64) -> ConfChange<Payload>,
    ) -> Result<Vec<MemberPb>, Error> {
        if self.context.member_status.stopped.is_set() {
            return Err(Error::Stopped);
        }
        let _pending = self.context.metrics.pending_proposal();
        // A new leader silently drops conf changes until it has applied all entries of earlier
        // terms. It confirms reads only after that, too.
        while let Err(error) = self.driver.read_barrier().await {
            if error != Error::Timeout {
                return Err(error);
            }
        }
        let id = self.context.request_ids.next();
        let (answer, outcome) = oneshot::channel();
        self.driver.queue.push_command(Command::Change { id, change: change(id), answer });
        self.context.wake();
        outcome.await.unwrap_or(Err(Error::Stopped))?;
        Ok(self.list())
    }

    fn check_add(self, member: &Member) -> Result<(), Error> {
        if !self.context.limits.strict_reconfig {
            return Ok(());
        }
        let membership = self.driver.views().members.membership();
        let reject = |error: Error, text: &str| {
            let id = MemberId(self.context.member_id).to_string();
            let (error_text, member) = (error.to_string(), format!("{member:?}"));
            tracing::warn!(
                "local-member-id" = id,
                "requested-member-add" = member,
                error = error_text,
                "{text}"
            );
            Err(error)
        };
        if !member.is_learner && !membership.is_ready_to_add_voter() {
            let text = "rejecting member add request; not enough healthy members";
            return reject(Error::NotEnoughStarted, text);
        }
        let voters = membership.voters().count();
        if voters > 1 && self.connected_voters() < quorum(voters + 1) {
            return reject(
                Error::Unhealthy,
                "rejecting member add request; local member has not been connected to majority \
                 peers, reconfigure breaks active quorum",
            );
        }
        Ok(())
    }

    fn check_remove(self, id: MemberId) -> Result<(), Error> {
        let membership = self.driver.views().members.membership();
        let is_learner = membership.member(id).is_some_and(|member| member.is_learner);
        if !self.context.limits.strict_reconfig || is_learner {
            return Ok(());
        }
        let reject = |error: Error, text: &str| {
            let local_id = MemberId(self.context.member_id).to_string();
            let (error_text, member) = (error.to_string(), id.to_string());
            tracing::warn!(
                "local-member-id" = local_id,
                "requested-member-remove" = member,
                error = error_text,
                "{text}"
            );
            Err(error)
        };
        if !membership.is_ready_to_remove_voter(id) {
            let text = "rejecting member remove request; not enough healthy members";
            return reject(Error::NotEnoughStarted, text);
        }
        // A member that is down does not count in the active quorum.
        let connected = self.context.peers.get().and_then(|transport| transport.active_for(id.0));
        if id.0 != self.context.member_id && connected.is_none() {
            return Ok(());
        }
        if self.connected_voters() < 2 + (membership.voters().count() - 1) / 2 {
            return reject(
                Error::Unhealthy,
                "rejecting member remove request; local member has not been connected to all \
                 peers, reconfigure breaks active quorum",
            );
        }
        Ok(())
    }

    async fn check_promote(self, id: MemberId) -> Result<(), Error> {
        let indexes = self.driver.with_raft_loop(move |raft_loop| {
            let status = raft_loop.status();
            if status.soft_state.role != pintle_raft::StateRole::Leader {
                return Err(Error::NotLeader);
            }
            let matched = |id: u64| {
                let found = status.progress.iter().find(|(member, _)| member.get() == id);
                found.map(|(_, progress)| progress.matched().0)
            };
            Ok((matched(id.0), matched(status.id.get()).unwrap_or_default()))
        });
        let (learner, own) = indexes.await??;
        let Some(learner) = learner else {
            return Err(Error::Rejected(pintle_state::Rejected::MemberNotFound));
        };
        let percent = learner as f64 / own.max(1) as f64;
        if percent < LEARNER_READY_RATIO {
            tracing::error!(
                "learner-ready-percent" = percent,
                "ready-percent-threshold" = LEARNER_READY_RATIO,
                "rejecting promote learner: learner is not ready"
            );
            return Err(Error::LearnerNotReady);
        }
        let membership = self.driver.views().members.membership();
        if self.context.limits.strict_reconfig && !membership.is_ready_to_promote_learner() {
            return Err(Error::NotEnoughStarted);
        }
        Ok(())
    }

    /// Returns the number of voters that have been connected for [`MIN_CONNECTED_TIME`], including
    /// this member.
    fn connected_voters(self) -> usize {
        let connected = |id: u64| {
            let transport = self.context.peers.get();
            transport
                .and_then(|transport| transport.active_for(id))
                .is_some_and(|time| time >= MIN_CONNECTED_TIME)
        };
        let members = self.driver.views().members.list();
        let voters = members.iter().filter(|member| !member.is_learner);
        voters.filter(|it| it.id.0 == self.context.member_id || connected(it.id.0)).count()
    }
}

/// Returns the error for the text with which the leader has refused a promotion.
fn promotion_error(text: &str) -> Error {
    if text.contains("can only promote a learner member which is in sync with leader") {
        Error::LearnerNotReady
    } else if text.contains("can only promote a learner member") {
        Error::Rejected(pintle_state::Rejected::MemberNotLearner)
    } else {
        let refused = [pintle_state::Rejected::PermissionDenied, pintle_state::Rejected::UserEmpty]
            .map(Error::Rejected)
            .into_iter()
            .chain([Error::InvalidAuthToken])
            .find(|known| text.contains(&known.to_string()));
        refused.unwrap_or_else(|| Error::Refused(text.to_owned()))
    }
}
