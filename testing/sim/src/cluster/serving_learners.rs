//! Learners that never get a vote. Clients and watchers choose them like any other member, so all
//! checkers apply to their answers. This module checks the age of their data.

use std::time::Duration;

use pintle_node::MemberId;

use super::Cluster;
use super::cases::Case;
use super::event_queue::HostIndex;
use super::plan::ClusterBug;
use crate::violation::{CheckResult, Checker, ensure};

/// The number of these learners.
pub(super) const LEARNERS: usize = 2;

/// A revision that had been acknowledged when the clock of a process showed this time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Acknowledgement {
    /// The host and its incarnation.
    process: (HostIndex, u64),
    time: Duration,
    revision: i64,
}

impl Cluster {
    /// Switches on the learners of a cluster whose members join by themselves.
    pub(super) fn add_serving_learners(&mut self) {
        for _ in 0..LEARNERS {
            self.add_joining_host();
            self.healers.last_mut().expect("it was added").policy.is_permanent_learner = true;
        }
    }

    fn is_serving_learner(&self, host: HostIndex) -> bool {
        let (member, id) = (&self.hosts[host].member, MemberId(self.hosts[host].id));
        self.plan.has_serving_learners
            && member.as_ref().is_some_and(|member| member.views().members.is_learner(id))
    }

    /// Notes that a member has acknowledged a write, by the clocks of all learners.
    pub(super) fn note_acknowledgement(&mut self, by: HostIndex, revision: i64) {
        self.report.cases.record_if(self.is_serving_learner(by), Case::LearnerAnswer);
        for host in 0..self.hosts.len() {
            if self.is_serving_learner(host) {
                let process = (host, self.hosts[host].incarnation);
                let time = self.hosts[host].clock.set(self.events.now());
                self.history.acknowledgements.push(Acknowledgement { process, time, revision });
            }
        }
    }

    /// Checks that a learner has all writes from before the time that it reports.
    pub(super) fn check_data_age(&self, host: HostIndex) -> CheckResult {
        let Some(member) = &self.hosts[host].member else { return Ok(()) };
        let lies = member.is_cut_off() && self.plan.bug == Some(ClusterBug::FalseDataAge);
        let claim = if lies { Some(Duration::MAX) } else { member.current_at() };
        let Some(current_at) = claim else { return Ok(()) };
        let process = (host, self.hosts[host].incarnation);
        let mut newest_first = self.history.acknowledgements.iter().rev();
        let earlier = newest_first.find(|it| it.process == process && it.time < current_at);
        let own = member.views().reader.current_revision();
        ensure(earlier.is_none_or(|it| it.revision <= own), Checker::Answer, || {
            format!("a learner at revision {own} reports {current_at:?}, but lacks {earlier:?}")
        })
    }
}
