//! The steps of a process while its member runs: it publishes its URLs, is promoted, and notices a
//! log that was rolled back.

use node::MemberId;
use proto::etcdserverpb::InternalRaftRequest;
use proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use state::MemberChange;

use super::calls::{member_list, own_entry};
use super::{PAUSE, Request, Task};
use crate::cluster::Cluster;
use crate::cluster::cases::Case;
use crate::cluster::event_queue::HostIndex;
use crate::violation::CheckResult;

impl Cluster {
    pub(super) fn watch_member(&mut self, host: HostIndex) -> CheckResult {
        let member = self.hosts[host].member.as_ref().expect("the member runs");
        let is_learner = own_entry(member).is_none_or(|own| own.is_learner);
        if member.raft().fatal.is_some() {
            return self.handle_rollback(host);
        }
        if !self.healers[host].serves() {
            return self.publish(host);
        }
        if is_learner {
            return self.call(host, host, Task::CatchUp, Request::Read);
        }
        self.wait(host, Task::Watch, PAUSE);
        let is_in_progress = self.process(host).rejoin.is_in_progress();
        let healer = &self.healers[host];
        if (is_in_progress || !healer.is_settled) && self.now() >= healer.flipped_until {
            return self.settle(host);
        }
        Ok(())
    }

    fn publish(&mut self, host: HostIndex) -> CheckResult {
        let policy = &self.healers[host].policy;
        let (name, client_urls) = (policy.name.clone(), policy.peer_urls.clone());
        let set = ClusterMemberAttrSetRequest {
            member_id: self.hosts[host].id,
            member_attributes: Some(Attributes { name, client_urls }),
        };
        let cluster_member_attr_set = Some(Box::new(set));
        let request = InternalRaftRequest { cluster_member_attr_set, ..Default::default() };
        self.call(host, host, Task::Publish, Request::Propose(Box::new(request)))
    }

    pub(super) fn end_publication(&mut self, host: HostIndex, has_succeeded: bool) {
        if !has_succeeded {
            self.wait(host, Task::Watch, PAUSE);
            return;
        }
        self.process(host).serves = true;
        (self.healers[host].has_served, self.healers[host].may_vote) = (true, true);
        self.ids.served.insert(self.hosts[host].id);
        self.continue_with(host, Task::Watch);
    }

    /// Asks for the promotion of a learner whose linearizable read has succeeded.
    pub(super) fn ask_for_promotion(&mut self, host: HostIndex, has_read: bool) -> CheckResult {
        if !has_read {
            self.wait(host, Task::Watch, PAUSE);
            return Ok(());
        }
        let change = MemberChange::Promote(MemberId(self.hosts[host].id));
        self.call_voter(host, Task::Watch, Request::Change(change))
    }

    /// Ends the healing of a member that votes.
    fn settle(&mut self, host: HostIndex) -> CheckResult {
        let machine = &mut self.hosts[host];
        machine.bit_flips.undo(&machine.disk);
        let had_old_copy = machine.has_old_copy();
        let finished = self.process(host).rejoin.finish();
        self.check_old_copy(host, had_old_copy)?;
        match finished {
            Ok(is_replaced) => {
                let healer = &mut self.healers[host];
                let has_joined = !healer.has_lost_data && healer.policy.initial_members.is_none();
                self.report.cases.record_if(has_joined && !healer.is_settled, Case::Join);
                self.report.cases.record_if(is_replaced, Case::Replacement);
                healer.is_settled = true;
                Ok(())
            }
            Err(failure) => self.handle_failure(host, &failure),
        }
    }

    /// Stops a member whose log was rolled back, once the others can do without it.
    fn handle_rollback(&mut self, host: HostIndex) -> CheckResult {
        self.check_rollback(host)?;
        self.healers[host].is_settled = false;
        if !self.is_ready_to_rejoin(host) {
            self.wait(host, Task::Watch, PAUSE);
            return Ok(());
        }
        if let Err(failure) = self.process(host).rejoin.note_rollback() {
            return self.handle_failure(host, &failure);
        }
        self.report.cases.record(Case::Rollback);
        self.stop_member_to_rejoin(host)
    }

    fn is_ready_to_rejoin(&mut self, host: HostIndex) -> bool {
        let at_urls = self.ask_peer_urls(host);
        let (answers, id) = (self.answers(host, at_urls, None), self.hosts[host].id);
        self.hosts[host].member.as_ref().map(member_list).is_some_and(|list| {
            answers.check_learner_place(&list, id).is_ok() && answers.others_are_quorum(&list, id)
        })
    }
}
