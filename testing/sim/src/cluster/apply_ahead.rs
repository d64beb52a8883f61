//! [`Scenario::ApplyAhead`](super::Scenario): one member at a time has slow syncs, and the power
//! fails while it has applied more than it has synced. Leaders are cut off, so that their
//! successors replace entries which they have synced.

use std::time::Duration;

use pintle_node::{MemberId, Stepped};
use pintle_proto::raftpb::{Message, MessageType};

use super::Cluster;
use super::cases::Case;
use super::event_queue::{Event, HostIndex};
use super::plan::ClusterBug;
use crate::violation::{CheckResult, Checker, ensure};

impl Cluster {
    pub(super) fn next_fault_while_ahead(&mut self) -> CheckResult {
        let mut pause_ms = self.random.below(100);
        let ahead = (0..self.hosts.len()).find(|host| self.is_ahead_of_log(*host));
        match (ahead, self.leader()) {
            (Some(host), _) if self.random.chance(1, 4) => self.cut_power_after_commit(host)?,
            (_, Some(leader)) if self.random.chance(1, 20) => {
                self.slow_down_only(leader);
                (0..self.hosts.len()).for_each(|other| self.cut_both(leader, other));
                // The others must not commit as many entries as this leader has in vain.
                if let Some(member) = &mut self.hosts[leader].member {
                    (0..100).for_each(|_| _ = member.propose(pintle_node::no_op_request()));
                }
                self.step(leader)?;
                pause_ms += 2000;
                let repair = Event::RepairLinks { partition_number: self.partition_number };
                self.events.schedule_after(Duration::from_millis(pause_ms), repair);
            }
            (None, _) if self.random.chance(1, 10) => {
                let host = self.any_host();
                self.slow_down_only(host);
            }
            _ => {}
        }
        self.events.schedule_after(Duration::from_millis(pause_ms), Event::Fault);
        Ok(())
    }

    pub(super) fn is_ahead_of_log(&self, host: HostIndex) -> bool {
        self.hosts[host].member.as_ref().is_some_and(Stepped::is_ahead_of_log)
    }

    /// Checks that a serving learner applies only what it has synced, also while it joins and does
    /// not know its role yet.
    pub(super) fn check_learner_is_not_ahead(&self, host: HostIndex) -> CheckResult {
        let machine = &self.hosts[host];
        // A voter can be ahead when it applies its own removal.
        let may_be_learner = machine.member.as_ref().is_some_and(|member| {
            let status = member.raft();
            !status.config.voters.contains(status.id)
                && !member.views().members.is_removed(MemberId(machine.id))
        });
        let serves = may_be_learner && machine.options.learner_serves_clients;
        ensure(!serves || !self.is_ahead_of_log(host), Checker::State, || {
            format!("the learner {:x} has applied entries that it has not synced", machine.id)
        })
    }

    fn slow_down_only(&mut self, slow_host: HostIndex) {
        let slow_ms = [40, 200, 200, 2000][self.random.index(4)];
        for (at, host) in self.hosts.iter_mut().enumerate() {
            let sync_ms = if at == slow_host { slow_ms } else { 2 };
            host.set_sync_duration(Some(Duration::from_millis(sync_ms)));
        }
    }

    /// Lets a member write all that it may to its db file. Then its power fails, or that of all.
    fn cut_power_after_commit(&mut self, host: HostIndex) -> CheckResult {
        let highest_synced_index = self.hosts[host].highest_synced_index;
        let member = self.hosts[host].member.as_mut().expect("the member is ahead");
        member.commit_sealed().expect("no disk fails");
        member.seal();
        member.commit_sealed().expect("no disk fails");
        let has_replaced_entries = member.applied().index <= highest_synced_index;
        self.report.cases.record_if(has_replaced_entries, Case::AheadOfReplacedEntries);
        let bypasses_gate = match self.plan.bug {
            Some(ClusterBug::CommitBeforeSync) => true,
            Some(ClusterBug::CommitTrustsReplacedEntries) => has_replaced_entries,
            _ => false,
        };
        if bypasses_gate {
            member.views().backend.commit_sealed().expect("no disk fails");
        }
        let all = self.random.chance(1, 3);
        self.report.cases.record_if(all, Case::PowerFailureOfAllWhileAhead);
        for at in 0..self.hosts.len() {
            if (all || at == host) && self.has_process(at) {
                let downtime_ms = 50 + self.random.below(1500);
                self.crash_host_for(at, true, downtime_ms)?;
            }
        }
        Ok(())
    }

    /// Returns the message of [`ClusterBug::EarlyAcknowledgement`] for a follower that has just
    /// appended entries of its leader.
    pub(super) fn early_acknowledgement(&self, host: HostIndex) -> Option<Message> {
        let is_planted = self.plan.bug == Some(ClusterBug::EarlyAcknowledgement);
        let member = self.hosts[host].member.as_ref().filter(|_| is_planted)?;
        let status = member.raft();
        let leader = status.soft_state.leader.filter(|leader| *leader != status.id)?;
        let last = member.entry(status.last_index.0)?;
        (member.next_sync().is_some() && last.term() == status.hard_state.term.0).then(|| Message {
            r#type: Some(MessageType::MsgAppResp.into()),
            from: Some(status.id.get()),
            to: Some(leader.get()),
            term: last.term,
            index: last.index,
            ..Message::default()
        })
    }
}
