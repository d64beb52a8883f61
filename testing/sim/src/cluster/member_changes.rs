//! Random member changes: additions, removals and promotions.

use std::time::Duration;

use pintle_node::{Bootstrap, Member, MemberId};
use pintle_state::MemberChange;

use super::Cluster;
use super::cases::Case;
use super::event_queue::{Event, HostIndex};
use super::host::{Host, options_of, url};
use super::serving_learners::LEARNERS;
use crate::violation::CheckResult;

/// Maximum number of members.
pub(super) const MAX_MEMBERS: usize = 6;
/// Fraction of the leader's log that a learner must have to be promoted.
const READY_RATIO: f64 = 0.9;

/// A member that was proposed to be added. It is started when a member list contains it.
#[derive(Debug)]
pub(super) struct JoiningMember {
    id: MemberId,
    url: String,
}

impl Cluster {
    pub(super) fn change_members(&mut self) -> CheckResult {
        if self.recovering || !self.faults.changes_members {
            return Ok(());
        }
        let pause = 300 + self.random.below(5000);
        self.events.schedule_after(Duration::from_millis(pause), Event::MemberChange);
        self.start_joined_members();
        let at = self.random.index(self.hosts.len());
        let Some(member) = self.hosts[at].member.as_ref().filter(|_| self.hosts[at].is_running())
        else {
            return Ok(());
        };
        let list = member.views().members.list();
        let learners = list.iter().filter(|member| member.is_learner).count();
        let wanted = if self.plan.has_serving_learners { LEARNERS } else { 0 };
        let change = match self.random.below(10) {
            _ if learners < wanted => Some(self.addition(&list, true)),
            0..5 if list.len() < MAX_MEMBERS => Some(self.addition(&list, false)),
            0..7 => self.promotion(&list).filter(|_| wanted == 0 || learners > wanted),
            _ => self.removal(),
        };
        let Some(change) = change else { return Ok(()) };
        // Only the leader knows which learners are ready, and which members may be removed.
        let at = match change {
            MemberChange::Promote(_) | MemberChange::Remove(_) => self.leader().unwrap_or(at),
            _ => at,
        };
        self.call_member(at, |member| {
            member.change_members(&change);
        })
    }

    fn addition(&mut self, list: &[Member], needs_learner: bool) -> MemberChange {
        // Sometimes on the host of a removed member.
        let free_host = self.hosts.iter().position(|host| host.has_left);
        let host_index = free_host.filter(|_| self.random.chance(1, 2)).unwrap_or(self.hosts.len());
        let taken = |url: &String| list.iter().any(|member| member.peer_urls.contains(url));
        let url = Some(url(host_index)).filter(|url| !taken(url));
        let url = url.unwrap_or_else(|| super::host::url(100 + self.joining.len()));
        let urls = vec![url.clone()];
        // The time makes the id unique.
        let id = pintle_state::member_id(&urls, "", i64::try_from(self.timestamp).ok());
        self.joining.push(JoiningMember { id, url });
        let is_learner = needs_learner || self.random.chance(3, 4);
        MemberChange::Add(Member { id, peer_urls: urls, is_learner, ..Member::default() })
    }

    fn promotion(&mut self, list: &[Member]) -> Option<MemberChange> {
        let leader = self.hosts[self.leader()?].member.as_ref()?;
        let status = leader.raft();
        let ready = |id: u64| {
            let found = status.progress.iter().find(|(member, _)| member.get() == id);
            let matched = found.map_or(0, |(_, progress)| progress.matched().0);
            matched as f64 >= status.last_index.0 as f64 * READY_RATIO
        };
        let learner = list.iter().find(|member| member.is_learner && ready(member.id.0))?;
        Some(MemberChange::Promote(learner.id))
    }

    /// Chooses a member to remove. If there are only two voters, none of them is removed: the
    /// remaining one might never learn of the removal, and would wait for the other one's vote
    /// forever.
    fn removal(&mut self) -> Option<MemberChange> {
        let leader = self.hosts[self.leader()?].member.as_ref()?;
        let list = leader.views().members.list();
        let voters = list.iter().filter(|member| !member.is_learner).count();
        let chosen = list.get(self.random.index(list.len()))?;
        (chosen.is_learner || voters > 2).then_some(MemberChange::Remove(chosen.id))
    }

    /// Starts the hosts of all members that were added.
    pub(super) fn start_joined_members(&mut self) {
        for at in 0..self.hosts.len() {
            let Some(member) = &self.hosts[at].member else { continue };
            let (cluster_id, members) = (member.cluster_id(), member.views().members.list());
            let joined =
                |joining: &JoiningMember| members.iter().any(|member| member.id == joining.id);
            for joining in self.joining.extract_if(.., |joining| joined(joining)) {
                let host = self.hosts.len();
                let is_voter = members.iter().any(|it| it.id == joining.id && !it.is_learner);
                self.report.cases.record_if(self.recovering && is_voter, Case::VoterAddedLate);
                let bootstrap = Bootstrap::Join {
                    cluster_id,
                    member_id: joining.id.0,
                    members: members.clone(),
                };
                let options = options_of(host, &self.common);
                let mut options = pintle_node::Options { bootstrap: Some(bootstrap), ..options };
                options.raft.leader_priority = self.plan.priority(&mut self.random);
                self.digest.record(&joining.url, &[joining.id.0], &[]);
                self.hosts.push(Host::new(options, &mut self.random, &self.digest));
                let delay = Duration::from_millis(self.random.below(1500));
                self.events.schedule_after(delay, Event::Start { host });
            }
        }
    }

    /// Simulates a connection attempt, in which a removed member learns of its removal.
    pub(super) fn check_removal(&mut self, host: HostIndex) {
        let peer = self.random.index(self.hosts.len());
        let Some(member) = &self.hosts[peer].member else { return };
        let cut = self.network.is_cut(host, peer) || self.network.is_cut(peer, host);
        let removed = member.views().members.is_removed(MemberId(self.hosts[host].id));
        if removed && !cut && self.hosts[peer].is_running() {
            let (delay, incarnation) = (self.network.delay(), self.hosts[host].incarnation);
            self.events.schedule_after(delay, Event::RemovalNoticed { host, incarnation });
        }
    }

    /// Returns whether to reject a message from a removed member, which is then informed of its
    /// removal. Messages that it forwards for others are also rejected.
    pub(super) fn reject_removed_sender(&mut self, from: HostIndex, to: HostIndex) -> bool {
        let Some(member) = &self.hosts[to].member else { return false };
        let refused = member.views().members.is_removed(MemberId(self.hosts[from].id));
        if refused && self.hosts[from].is_running() && !self.network.is_cut(to, from) {
            let (delay, incarnation) = (self.network.delay(), self.hosts[from].incarnation);
            self.events.schedule_after(delay, Event::RemovalNoticed { host: from, incarnation });
        }
        refused
    }
}
