//! Membership changes: their checks, and their proposals. Also transfers of leadership.

pub(crate) mod cluster_version;
pub(crate) mod no_leader_warning;

use std::time::Duration;

use bytes::Bytes;
use proto::etcdserverpb::Member as MemberPb;
use raft::{ConfChange, ConfChangeKind, ConfChangeSingle, NodeId};
use state::{ConfChangeContext, Member, MemberChange, MemberId};
use tokio::sync::oneshot;

use crate::raft_loop::queue::Command;
use crate::transport::PeerError;
use crate::wire::{Payload, version_compat};
use crate::{Error, Node};

/// Time for which members must have been connected before the membership may change.
const MIN_CONNECTED_TIME: Duration = Duration::from_secs(5);
/// Share of the leader's log that a learner must have before it is promoted.
const LEARNER_READY_RATIO: f64 = 0.9;
/// Time that the removal of a leader waits for the transfer of its leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the raft conf change that adds a member.
pub(crate) fn add(id: u64, member: &Member) -> ConfChange<Payload> {
    let kind = match member.is_learner {
        true => ConfChangeKind::AddLearnerNode,
        false => ConfChangeKind::AddNode,
    };
    let context = ConfChangeContext { member: member.clone(), is_promote: false };
    change(id, kind, member.id, Some(context.to_json()))
}

pub(crate) fn promote(id: u64, member: MemberId) -> ConfChange<Payload> {
    let member = Member { id: member, ..Member::default() };
    let context = ConfChangeContext { member, is_promote: true };
    change(id, ConfChangeKind::AddNode, context.member.id, Some(context.to_json()))
}

pub(crate) fn remove(id: u64, member: MemberId) -> ConfChange<Payload> {
    change(id, ConfChangeKind::RemoveNode, member, None)
}

pub(crate) fn update(id: u64, member: &Member) -> ConfChange<Payload> {
    change(id, ConfChangeKind::UpdateNode, member.id, Some(member.to_json()))
}

/// Returns the raft conf change for a membership change.
pub(crate) fn conf_change(id: u64, change: &MemberChange) -> ConfChange<Payload> {
    match change {
        MemberChange::Add(member) => add(id, member),
        MemberChange::Promote(member) => promote(id, *member),
        MemberChange::Remove(member) => remove(id, *member),
        MemberChange::Update(member, urls) => {
            update(id, &Member { id: *member, peer_urls: urls.clone(), ..Member::default() })
        }
    }
}

fn change(
    id: u64,
    kind: ConfChangeKind,
    member: MemberId,
    context: Option<Vec<u8>>,
) -> ConfChange<Payload> {
    let change = ConfChangeSingle::new(kind, NodeId::new(member.0));
    let context = context.map(|context| Payload::from(Bytes::from(context)));
    ConfChange::V1 { id, change, context }
}

impl Node {
    /// Adds a member with these peer URLs. Returns it, and all members.
    pub async fn add_member(
        &self,
        peer_urls: &[String],
        is_learner: bool,
    ) -> Result<(MemberPb, Vec<MemberPb>), Error> {
        let mut urls = peer_urls.to_vec();
        urls.sort();
        let now = i64::try_from(self.wall_clock().as_secs()).unwrap_or(i64::MAX);
        let id = state::member_id(&urls, "", Some(now));
        let member = Member { id, peer_urls: urls, is_learner, ..Member::default() };
        if is_learner {
            version_compat::check_learner(self.shared.views().members.cluster_version())?;
        }
        self.check_add(&member)?;
        let members = self.propose_conf_change(|id| add(id, &member)).await?;
        Ok((MemberPb::from(&member), members))
    }

    /// Removes a member. Its id cannot be used again.
    pub async fn remove_member(&self, id: u64) -> Result<Vec<MemberPb>, Error> {
        self.check_remove(MemberId(id))?;
        self.transfer_leadership_from(id).await;
        self.propose_conf_change(|change| remove(change, MemberId(id))).await
    }

    /// Changes the peer URLs of a member.
    pub async fn update_member(
        &self,
        id: u64,
        peer_urls: &[String],
    ) -> Result<Vec<MemberPb>, Error> {
        let peer_urls = peer_urls.to_vec();
        let member = Member { id: MemberId(id), peer_urls, ..Member::default() };
        self.propose_conf_change(|change| update(change, &member)).await
    }

    /// Promotes a learner to a voter. Only the leader knows whether the learner is ready, so other
    /// members forward the request, with the token of their client.
    pub async fn promote_member(
        &self,
        id: u64,
        token: Option<Bytes>,
    ) -> Result<Vec<MemberPb>, Error> {
        match self.promote_member_here(id).await {
            Ok(members) => {
                self.context.metrics.learners_promoted.inc();
                return Ok(members);
            }
            Err(Error::NotLeader) => {}
            Err(error) => {
                let text = error.to_string();
                self.context.metrics.promotions_refused.with_label_values(&[text.as_str()]).inc();
                return Err(error);
            }
        }
        let forwarded = self.context.call_leader(
            || self.promote_member_here(id),
            |peers, leader| peers.promote(leader, id, token.clone()),
            |response| match response {
                Ok(members) => Some(Ok(members)),
                Err(PeerError::NotFound) => Some(Err(state::Rejected::MemberNotFound.into())),
                Err(PeerError::Refused(text)) => Some(Err(promotion_error(&text))),
                Err(PeerError::Timeout | PeerError::Unreachable(_)) => None,
            },
        );
        self.within_request_timeout(forwarded).await
    }

    /// As [`Node::promote_member`], but fails with [`Error::NotLeader`] if this member does not
    /// lead.
    pub async fn promote_member_here(&self, id: u64) -> Result<Vec<MemberPb>, Error> {
        self.check_promote(MemberId(id))?;
        self.propose_conf_change(|change| promote(change, MemberId(id))).await
    }

    /// Returns all members, by a linearizable read.
    pub async fn members_linearizable(&self) -> Result<Vec<MemberPb>, Error> {
        self.read_barrier().await?;
        Ok(self.members())
    }

    /// Transfers leadership to a voter. Returns when it leads.
    pub async fn move_leader(&self, to: u64) -> Result<(), Error> {
        if !self.is_leader() {
            return Err(Error::NotLeader);
        }
        let voter = self.shared.views().members.member(MemberId(to));
        let voter = voter.filter(|member| !member.is_learner);
        let (Some(_), Some(id)) = (voter, NodeId::new(to)) else {
            return Err(Error::BadTransferee);
        };
        let (local_id, started) = (MemberId(self.context.member_id).to_string(), self.now());
        let transferee = MemberId(to).to_string();
        tracing::info!(
            "local-member-id" = local_id,
            "current-leader-member-id" = local_id,
            "transferee-member-id" = transferee,
            "leadership transfer starting"
        );
        let mut leaders = self.context.member_status.leaders();
        self.shared.queue.push_command(Command::Transfer(id));
        self.context.wake();
        let moved = leaders.wait_for(|leader| *leader == to);
        match tokio::time::timeout(self.context.limits.request_timeout, moved).await {
            Ok(Ok(_)) => {}
            Ok(Err(_)) => return Err(Error::Stopped),
            Err(_) => return Err(Error::TransferTimeout),
        }
        tracing::info!(
            "local-member-id" = local_id,
            "old-leader-member-id" = local_id,
            "new-leader-member-id" = transferee,
            took = ?self.now().saturating_sub(started),
            "leadership transfer finished"
        );
        Ok(())
    }

    /// Transfers leadership away from a member that is about to be removed, if that is possible
    /// within [`TRANSFER_TIMEOUT`].
    ///
    /// Without it, the other members would wait for an election timeout. The last of two voters
    /// would wait forever if the removed leader stopped before it had sent the commit index.
    async fn transfer_leadership_from(&self, id: u64) {
        let mut leaders = self.context.member_status.leaders();
        if *leaders.borrow() != id {
            return;
        }
        let (local_id, is_learner) = (self.context.member_id, self.is_learner());
        let transferee = if id == local_id || is_learner {
            self.longest_connected_voter()
        } else {
            Some(local_id)
        };
        let Some(transferee) =
            transferee.filter(|transferee| *transferee != id).and_then(NodeId::new)
        else {
            return;
        };
        self.shared.queue.push_command(Command::Transfer(transferee));
        self.context.wake();
        let moved = leaders.wait_for(|leader| *leader != id && *leader != 0);
        // The removal is correct without a transfer, too.
        let _ = tokio::time::timeout(TRANSFER_TIMEOUT, moved).await;
    }

    /// Returns the other voter that has been connected the longest.
    pub(crate) fn longest_connected_voter(&self) -> Option<u64> {
        let transport = self.context.peers.get()?;
        let voters = self.shared.views().members.list();
        let voters = voters.iter().filter(|it| !it.is_learner && it.id.0 != self.context.member_id);
        let connected = voters.filter_map(|it| Some((transport.active_for(it.id.0)?, it.id.0)));
        connected.max().map(|(_, id)| id)
    }

    /// Waits for a leader, and returns its id.
    pub(crate) async fn wait_leader(&self) -> Result<u64, Error> {
        let mut leaders = self.context.member_status.leaders();
        let leader = leaders.wait_for(|leader| *leader != 0).await;
        leader.map(|leader| *leader).map_err(|_| Error::Stopped)
    }

    /// Runs work within the time limit of a request.
    pub async fn within_request_timeout<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        tokio::time::timeout(self.context.limits.request_timeout, work).await.unwrap_or_else(|_| {
            match self.has_leader() {
                true => Err(Error::Timeout),
                false => Err(Error::NoLeader),
            }
        })
    }

    /// Proposes a conf change. Returns all members when it is applied. As in etcd, the only time
    /// limit is the deadline of the caller.
    async fn propose_conf_change(
        &self,
        change: impl FnOnce(u64) -> ConfChange<Payload>,
    ) -> Result<Vec<MemberPb>, Error> {
        if self.context.member_status.stopped.is_set() {
            return Err(Error::Stopped);
        }
        let _pending = self.context.metrics.pending_proposal();
        // A new leader silently drops conf changes until it has applied all entries of earlier
        // terms. It confirms reads only after that, too.
        while let Err(error) = self.read_barrier().await {
            if error != Error::Timeout {
                return Err(error);
            }
        }
        let id = self.context.request_ids.next();
        let (answer, outcome) = oneshot::channel();
        self.shared.queue.push_command(Command::Change { id, change: change(id), answer });
        self.context.wake();
        outcome.await.unwrap_or(Err(Error::Stopped))?;
        Ok(self.members())
    }

    fn check_add(&self, member: &Member) -> Result<(), Error> {
        if !self.context.limits.strict_reconfig {
            return Ok(());
        }
        let membership = self.shared.views().members.membership();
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

    fn check_remove(&self, id: MemberId) -> Result<(), Error> {
        let membership = self.shared.views().members.membership();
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

    fn check_promote(&self, id: MemberId) -> Result<(), Error> {
        let (learner, own) = {
            let raft_loop = self.shared.raft_loop();
            let status = raft_loop.status();
            if status.soft_state.role != raft::StateRole::Leader {
                return Err(Error::NotLeader);
            }
            let matched = |id: u64| {
                let found = status.progress.iter().find(|(member, _)| member.get() == id);
                found.map(|(_, progress)| progress.matched().0)
            };
            (matched(id.0), matched(self.context.member_id).unwrap_or_default())
        };
        let Some(learner) = learner else {
            return Err(Error::Rejected(state::Rejected::MemberNotFound));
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
        let membership = self.shared.views().members.membership();
        if self.context.limits.strict_reconfig && !membership.is_ready_to_promote_learner() {
            return Err(Error::NotEnoughStarted);
        }
        Ok(())
    }

    /// Returns the number of voters that have been connected for [`MIN_CONNECTED_TIME`], including
    /// this member.
    fn connected_voters(&self) -> usize {
        let connected = |id: u64| {
            let transport = self.context.peers.get();
            transport
                .and_then(|transport| transport.active_for(id))
                .is_some_and(|time| time >= MIN_CONNECTED_TIME)
        };
        let members = self.shared.views().members.list();
        let voters = members.iter().filter(|member| !member.is_learner);
        voters.filter(|it| it.id.0 == self.context.member_id || connected(it.id.0)).count()
    }
}

/// Returns the size of a majority of this many voters.
pub(crate) fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// Returns the error for the text with which the leader has refused a promotion.
fn promotion_error(text: &str) -> Error {
    if text.contains("can only promote a learner member which is in sync with leader") {
        Error::LearnerNotReady
    } else if text.contains("can only promote a learner member") {
        Error::Rejected(state::Rejected::MemberNotLearner)
    } else {
        let refused = [state::Rejected::PermissionDenied, state::Rejected::UserEmpty]
            .map(Error::Rejected)
            .into_iter()
            .chain([Error::InvalidAuthToken])
            .find(|known| text.contains(&known.to_string()));
        refused.unwrap_or_else(|| Error::Refused(text.to_owned()))
    }
}
