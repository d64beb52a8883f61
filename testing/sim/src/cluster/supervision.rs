//! Steps the supervisor of each member, answers its questions, and checks its decisions.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_node::{Question, Stepped};
use pintle_proto::etcdserverpb::AlarmType;
use pintle_raft::StateRole;

use super::Cluster;
use super::cases::Case;
use super::event_queue::{Event, HostIndex};
use crate::violation::{CheckResult, Checker, ensure};

/// The interval of the steps of a supervisor that follow a timer.
pub(super) const STEP_INTERVAL: Duration = Duration::from_millis(100);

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
        // A follower needs its connections only for what it does with each tick.
        let is_due = self.now() >= self.hosts[host].next_supervision;
        if is_due || member.raft().soft_state.role == StateRole::Leader {
            self.update_connections(host);
        }
        member.priority_transfers()
    }

    /// Follows a step of a member: steps its supervisor if that is due, answers its questions, and
    /// checks a transfer that it has begun.
    pub(super) fn end_supervision(&mut self, host: HostIndex, transfers: u64) -> CheckResult {
        let (now, machine) = (self.now(), &mut self.hosts[host]);
        let Some(member) = &mut machine.member else { return Ok(()) };
        let (has_transferred, has_moved) =
            (member.priority_transfers() > transfers, member.moves_clients());
        if now >= machine.next_supervision {
            machine.next_supervision = now + STEP_INTERVAL;
            member.supervise();
        }
        let begins_to_move = member.moves_clients() && !has_moved;
        for question in member.take_questions() {
            self.answer_question(host, question);
        }
        if begins_to_move {
            self.check_move(host)?;
        }
        if has_transferred { self.check_priority_transfer(host) } else { Ok(()) }
    }

    fn answer_question(&mut self, host: HostIndex, question: Question) {
        if let Question::Machine { member, wait } = question {
            return self.probe_machine(host, member, wait);
        }
        let (Question::Report(id) | Question::Read(id) | Question::Members(id)) = question else {
            return;
        };
        let asked = self.by_id.get(&id).copied();
        let asked = asked.filter(|to| self.is_linked(host, *to) && self.hosts[*to].is_running());
        let member = self.hosts[host].member.as_ref().expect("the member runs");
        let other = asked.and_then(|to| self.hosts[to].member.as_ref());
        match (question, other) {
            (Question::Report(_), _) => {
                asked.into_iter().for_each(|asked| self.update_connections(asked));
                member.note_report(id, other.map(Stepped::report));
            }
            (Question::Read(_), _) if asked.is_some_and(|asked| self.follows_leader(asked)) => {
                member.note_read(id);
            }
            (Question::Members(_), Some(other)) => {
                let members = other.views().members.list().iter().map(Into::into).collect();
                let member = self.hosts[host].member.as_mut().expect("the member runs");
                member.note_members(id, members);
            }
            _ => {}
        }
    }

    /// The kernel of a paused or killed process answers too, unless packets are lost.
    fn probe_machine(&mut self, host: HostIndex, member: u64, wait: Duration) {
        let is_cut =
            |to: &HostIndex| self.network.is_cut(host, *to) || self.network.is_cut(*to, host);
        let has_answered = !self.by_id.get(&member).is_some_and(is_cut)
            && !self.random.chance(self.network.quality.lost_permille, 1000);
        self.report.cases.record_if(!has_answered, Case::SilentMachine);
        let incarnation = self.hosts[host].incarnation;
        self.events.schedule_after(wait, Event::MachineProbed { host, incarnation, has_answered });
    }

    /// Returns whether a member leads, or reaches the newest leader and knows it.
    fn follows_leader(&self, host: HostIndex) -> bool {
        let known = self.hosts[host].member.as_ref().and_then(|it| it.raft().soft_state.leader);
        self.leader().is_some_and(|leader| {
            known.map(|id| id.get()) == Some(self.hosts[leader].id) && self.is_linked(host, leader)
        })
    }

    /// Checks a member that has begun to send its clients away. No disk counts as stalled here.
    fn check_move(&mut self, host: HostIndex) -> CheckResult {
        self.report.cases.record(Case::ClientsMoved);
        let is_right = self.plan.moves_clients && !self.follows_leader(host);
        ensure(is_right, Checker::Stable, || format!("host {host} sends its clients away"))
    }

    /// Waits until all members of a healthy cluster take clients, and the right number uploads.
    pub(super) fn wait_for_supervisors(&mut self) -> CheckResult {
        self.wait_until("all members take clients", |it| {
            let mut members = it.members().into_iter().flat_map(|at| &it.hosts[at].member);
            !members.any(Stepped::moves_clients)
        })?;
        self.wait_until("the right number of members uploads", Self::has_right_uploaders)
    }

    fn check_priority_transfer(&mut self, host: HostIndex) -> CheckResult {
        let member = self.hosts[host].member.as_ref().expect("the member runs");
        let Some(id) = member.raft().transferee.map(|id| id.get()) else { return Ok(()) };
        let alarms = member.views().alarms.get(AlarmType::Corrupt);
        let priority_of = |host: HostIndex| self.hosts[host].options.raft.leader_priority;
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
