//! Gives the supervisor of a leader its connections and the reports of the others, and checks its
//! transfers for `--leader-priority`.

use std::collections::BTreeMap;
use std::time::Duration;

use node::Stepped;
use proto::etcdserverpb::AlarmType;
use raft::StateRole;

use super::Cluster;
use super::cases::Case;
use super::event_queue::HostIndex;
use crate::violation::{CheckResult, Checker, ensure};

/// The connections of a member, as far as it has looked at them.
#[derive(Debug, Default)]
pub(super) struct Connections {
    now: Duration,
    /// The run of each connected member, and the time at which the connection was first seen.
    open: BTreeMap<u64, (u64, Duration)>,
}

impl Connections {
    pub(super) fn active_for(&self, id: u64) -> Option<Duration> {
        self.open.get(&id).map(|(_, since)| self.now.saturating_sub(*since))
    }
}

impl Cluster {
    /// Prepares a step of a member. Returns the number of its transfers for a priority so far.
    pub(super) fn begin_supervision(&self, host: HostIndex) -> u64 {
        let Some(member) = &self.hosts[host].member else { return 0 };
        if member.raft().soft_state.role == StateRole::Leader {
            self.update_connections(host);
        }
        member.priority_transfers()
    }

    /// Answers the requests of a step for reports, and checks a transfer that it has begun.
    pub(super) fn end_supervision(&mut self, host: HostIndex, transfers: u64) -> CheckResult {
        let Some(member) = &self.hosts[host].member else { return Ok(()) };
        let has_transferred = member.priority_transfers() > transfers;
        for id in member.take_report_requests() {
            let asked = self.by_id.get(&id).copied();
            let asked =
                asked.filter(|to| self.is_linked(host, *to) && self.hosts[*to].is_running());
            asked.into_iter().for_each(|asked| self.update_connections(asked));
            let report = asked.and_then(|to| self.hosts[to].member.as_ref()).map(Stepped::report);
            self.hosts[host].member.as_mut().expect("the member runs").note_report(id, report);
        }
        if has_transferred { self.check_priority_transfer(host) } else { Ok(()) }
    }

    fn check_priority_transfer(&mut self, host: HostIndex) -> CheckResult {
        let member = self.hosts[host].member.as_ref().expect("the member runs");
        let Some(id) = member.raft().transferee.map(|id| id.get()) else { return Ok(()) };
        let alarms = member.views().alarms.get(AlarmType::Corrupt);
        let priority_of = |host: HostIndex| self.hosts[host].options.leader_priority;
        let is_fit = self.by_id.get(&id).is_none_or(|to| priority_of(*to) > priority_of(host))
            && alarms.iter().all(|alarm| alarm.member_id != id);
        self.report.cases.record(Case::PriorityTransfer);
        ensure(is_fit, Checker::Stable, || {
            format!("{id:x} gets the leadership, but has an alarm or no higher priority")
        })
    }

    fn update_connections(&self, host: HostIndex) {
        let (now, mut connections) = (self.now(), self.hosts[host].connections());
        let others = (0..self.hosts.len()).filter(|to| *to != host && self.is_linked(host, *to));
        let open = others.map(|to| {
            let (id, run) = (self.hosts[to].id, self.hosts[to].incarnation);
            let known = connections.open.get(&id).filter(|(known_run, _)| *known_run == run);
            (id, known.copied().unwrap_or((run, now)))
        });
        *connections = Connections { now, open: open.collect() };
    }

    fn is_linked(&self, host: HostIndex, to: HostIndex) -> bool {
        let is_cut = self.network.is_cut(host, to) || self.network.is_cut(to, host);
        self.hosts[to].member.is_some() && !is_cut
    }
}
