//! The steps of a process while its member runs: it publishes its URLs, is promoted, and notices a
//! log that was rolled back.

use std::time::Duration;

use pintle_node::MemberId;
use pintle_node::rejoin::{Answer, MemberList, Promotion, PromotionDelay, check_replaceable};
use pintle_proto::etcdserverpb::InternalRaftRequest;
use pintle_proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use pintle_state::MemberChange;

use super::calls::{confirmed_list, member_list, own_entry};
use super::{PAUSE, Process, Request, Task};
use crate::cluster::cases::Case;
use crate::cluster::event_queue::HostIndex;
use crate::cluster::{Cluster, ClusterBug};
use crate::violation::CheckResult;

/// Returns the request with which a member publishes its name and its client URLs.
pub(in crate::cluster) fn publication(
    member_id: u64,
    name: String,
    client_urls: Vec<String>,
) -> InternalRaftRequest {
    let member_attributes = Some(Attributes { name, client_urls });
    let set = ClusterMemberAttrSetRequest { member_id, member_attributes };
    InternalRaftRequest { cluster_member_attr_set: Some(Box::new(set)), ..Default::default() }
}

impl Cluster {
    pub(super) fn watch_member(&mut self, host: HostIndex) -> CheckResult {
        let member = self.hosts[host].member.as_ref().expect("the member runs");
        let is_learner = own_entry(member).is_none_or(|own| own.is_learner);
        let list = member_list(member);
        if !self.healers[host].serves() {
            return self.publish(host);
        }
        if member.raft().fatal.is_some() {
            return self.handle_rollback(host);
        }
        let may_ask = is_learner && !self.healers[host].policy.is_permanent_learner;
        if may_ask && !self.own_promotion(host).is_needless(&list) {
            let request = Request::Propose(Box::new(pintle_node::no_op_request()));
            return self.call(host, host, Task::CatchUp(self.now()), request);
        }
        // The program decides only once.
        self.process(host).promotion = Some(Promotion::new(MemberId(0), Some(0)));
        self.wait(host, Task::Watch, PAUSE);
        let is_in_progress = self.process(host).rejoin.is_in_progress();
        let healer = &self.healers[host];
        // A member runs for a moment after it has applied its removal. That is no new role.
        let id = self.hosts[host].id;
        let is_removed = !list.has(MemberId(id)) && self.committed_state.is_removed(id);
        let is_due = (is_in_progress || !healer.is_settled) && self.now() >= healer.flipped_until;
        self.report.cases.record_if(is_due && is_removed, Case::RemovalBeforeFinalRole);
        if is_due && !is_removed {
            return self.settle(host, is_learner);
        }
        Ok(())
    }

    fn publish(&mut self, host: HostIndex) -> CheckResult {
        let policy = &self.healers[host].policy;
        let request =
            publication(self.hosts[host].id, policy.name.clone(), policy.peer_urls.clone());
        self.call(host, host, Task::Publish, Request::Propose(Box::new(request)))
    }

    pub(super) fn end_publication(&mut self, host: HostIndex, has_succeeded: bool) -> CheckResult {
        if !has_succeeded {
            self.wait(host, Task::Watch, PAUSE);
            return Ok(());
        }
        if let Err(failure) = self.process(host).rejoin.note_serving() {
            return self.handle_failure(host, &failure);
        }
        self.process(host).serves = true;
        let healer = &mut self.healers[host];
        let stays_learner = healer.policy.is_permanent_learner
            || (healer.is_settled && healer.is_learner == Some(true));
        (healer.has_served, healer.may_vote) = (true, !stays_learner);
        self.ids.served.insert(self.hosts[host].id);
        self.continue_with(host, Task::Watch);
        Ok(())
    }

    fn own_promotion(&mut self, host: HostIndex) -> &mut Promotion {
        let id = MemberId(self.hosts[host].id);
        let max_voters = self.healers[host].policy.max_voters;
        let forgets_role = self.plan.bug == Some(ClusterBug::ForgottenRole);
        let Process { promotion, rejoin, .. } = self.process(host);
        promotion.get_or_insert_with(|| match forgets_role {
            true => Promotion::new(id, max_voters),
            false => rejoin.promotion(id, max_voters),
        })
    }

    /// Goes on with a learner that has proposed an entry at the time `since`.
    pub(super) fn end_sync(
        &mut self,
        host: HostIndex,
        since: Duration,
        is_synced: bool,
    ) -> CheckResult {
        let (now, options) = (self.now(), &self.hosts[host].options);
        let limit = Promotion::sync_limit(options.raft.tick * options.raft.election_ticks);
        let is_in_time = is_synced && now <= since + limit;
        if self.own_promotion(host).note_sync(now, is_in_time) {
            let answers = self.ask_peer_urls(host);
            return self.call_voter(host, Task::ConfirmTurn(answers), Request::Read);
        }
        self.wait(host, Task::Watch, PAUSE);
        Ok(())
    }

    pub(super) fn ask_for_promotion(
        &mut self,
        host: HostIndex,
        answers: &[Answer],
        confirmed: Option<MemberList>,
    ) -> CheckResult {
        let lists = self.hosts[host].member.as_ref().map(member_list).zip(confirmed);
        let turn = lists.map(|(own, it)| self.own_promotion(host).check_turn(&own, answers, &it));
        if turn != Some(Ok(())) {
            self.wait(host, Task::Watch, PAUSE);
            let gives_way = turn == Some(Err(PromotionDelay::OthersGoFirst));
            return if gives_way { self.handle_waiting_spare(host) } else { Ok(()) };
        }
        self.check_role(host, false)?;
        let change = MemberChange::Promote(MemberId(self.hosts[host].id));
        self.call_voter(host, Task::Watch, Request::Change(change))
    }

    /// Ends the healing of a member that has its final role.
    fn settle(&mut self, host: HostIndex, is_learner: bool) -> CheckResult {
        let machine = &mut self.hosts[host];
        machine.bit_flips.undo(&machine.disk);
        let had_old_copy = machine.has_old_copy();
        let finished = self.process(host).rejoin.finish();
        self.check_old_copy(host, had_old_copy)?;
        match finished {
            Ok(is_replaced) => {
                self.check_role(host, is_learner)?;
                let healer = &mut self.healers[host];
                let is_surplus = is_learner && !healer.policy.is_permanent_learner;
                self.report.cases.record_if(is_surplus, Case::StaysLearner);
                (healer.is_learner, healer.may_vote) = (Some(is_learner), !is_learner);
                // A removal that was asked for may still be committed.
                let id = self.hosts[host].id;
                healer.may_need_operator =
                    self.ids.dismissed.contains(&id) || self.ids.given_up.contains(&id);
                let has_joined = !healer.has_lost_data && healer.policy.initial_members.is_none();
                self.report.cases.record_if(has_joined && !healer.is_settled, Case::Join);
                self.report.cases.record_if(is_replaced, Case::Replacement);
                healer.is_settled = true;
                Ok(())
            }
            Err(failure) => self.handle_failure(host, &failure),
        }
    }

    /// Handles a member whose log was rolled back. If the others can do without it, the operator
    /// moves its files away.
    pub(in crate::cluster) fn handle_rollback(&mut self, host: HostIndex) -> CheckResult {
        self.healers[host].is_settled = false;
        self.check_rollback(host)?;
        self.report.cases.record(Case::Rollback);
        if self.process(host).rejoin.note_damage(&pintle_node::Fatal::RolledBack) {
            self.report.cases.record(Case::WipeWhileJoining);
            return self.stop_member_to_rejoin(host);
        }
        if self.is_ready_to_rejoin(host) { self.wipe(host) } else { self.crash_host(host, false) }
    }

    /// Rehearses the replacement, with the member list of the leader.
    fn is_ready_to_rejoin(&mut self, host: HostIndex) -> bool {
        let at_urls = self.ask_peer_urls(host);
        let leader = self.leader().and_then(|leader| self.hosts[leader].member.as_ref());
        let quorum = leader.map(confirmed_list);
        let answers = self.answers(host, at_urls, quorum);
        check_replaceable(&self.healers[host].policy, &answers).is_ok()
    }
}
