//! The questions of a process at the peer URLs, and its calls at the client URLs of voters. Both go
//! through the simulated network.

use std::time::Duration;

use pintle_node::rejoin::{
    Answer, Answers, DataState, MemberList, NoQuorum, PeerStatus, Quorum, StreamRequest,
};
use pintle_node::{Member, MemberId, Stepped};
use pintle_proto::etcdserverpb::{AlarmType, InternalRaftRequest};
use pintle_state::MemberChange;

use super::Task;
use crate::cluster::cases::Case;
use crate::cluster::event_queue::{Event, HostIndex};
use crate::cluster::host::url;
use crate::cluster::network::Delivery;
use crate::cluster::{Cluster, ClusterBug};
use crate::violation::CheckResult;

/// The time after which a call is given up.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// A process that waits. It takes only the first event with this number.
#[derive(Debug, Clone, Copy)]
pub(in crate::cluster) struct Caller {
    pub(super) host: HostIndex,
    pub(super) turn: u64,
}

/// The request of a call.
#[derive(Debug)]
pub(in crate::cluster) enum Request {
    /// A linearizable read.
    Read,
    AddLearner(Vec<String>),
    Change(MemberChange),
    Propose(Box<InternalRaftRequest>),
}

/// A call that a member is working on.
pub(in crate::cluster) struct Call {
    caller: Caller,
    /// The member's id of the proposal or of the read.
    id: u64,
}

impl Cluster {
    /// Returns whether a question and its answer get through.
    fn gets_answer(&mut self, from: HostIndex, to: HostIndex) -> bool {
        let is_listening = self.has_process(to) && self.hosts[to].paused_until.is_none();
        is_listening && self.transmit(from, to).is_some() && self.transmit(to, from).is_some()
    }

    /// Returns the time at which a message arrives; `None` if it is lost.
    fn transmit(&mut self, from: HostIndex, to: HostIndex) -> Option<Duration> {
        if from == to {
            return Some(self.now());
        }
        match self.network.send(self.now(), from, to, true) {
            Delivery::Arrives(times) => times.first().copied(),
            Delivery::Lost { .. } => None,
        }
    }

    /// Returns the answers at the peer URLs. The own URL of a clone leads to the clone. An empty
    /// founder knows only the other founders, and the members that it has heard of.
    pub(super) fn ask_peer_urls(&mut self, host: HostIndex) -> Vec<Answer> {
        let policy = self.healers[host].policy.clone();
        let mut answers = Vec::new();
        for other in 0..self.hosts.len() {
            let healer = &self.healers[other];
            if other == host || (!healer.is_clone && healer.policy.peer_urls != policy.peer_urls) {
                answers.extend(self.ask_host(host, other));
            }
        }
        let (has_member, rejoin) = (self.hosts[host].member.is_some(), &self.process(host).rejoin);
        if let Some(founders) =
            policy.initial_members.filter(|_| !has_member && !rejoin.is_in_progress())
        {
            let urls = founders.into_iter().flat_map(|founder| founder.peer_urls);
            let urls: Vec<_> = urls.chain(rejoin.known_urls()).collect();
            if answers.iter().all(|answer| answer.list.is_none() || !urls.contains(&answer.url)) {
                answers.retain(|answer| urls.contains(&answer.url));
            }
        }
        answers
    }

    fn ask_host(&mut self, host: HostIndex, other: HostIndex) -> Option<Answer> {
        let url = self.healers[other].policy.peer_urls[0].clone();
        if !self.gets_answer(host, other) {
            let status = PeerStatus { state: DataState::Empty, ..self.peer_status(host)? };
            let is_invented = self.plan.bug == Some(ClusterBug::SilenceMeansEmpty);
            return is_invented.then(|| Answer::new(url, Some(status), None));
        }
        let ids = self.process(host).rejoin.ids_to_ask_about();
        let member = self.hosts[other].member.as_ref();
        let knows_removal = member.zip(ids).is_some_and(|(member, (cluster_id, id))| {
            member.cluster_id() == cluster_id && member.views().members.is_removed(MemberId(id))
        });
        let (status, list) = (self.peer_status(other), member.map(member_list));
        Some(Answer { url, status, list, knows_removal })
    }

    /// Returns the status that the process of a host reports at its peer URL.
    fn peer_status(&self, host: HostIndex) -> Option<PeerStatus> {
        let healer = &self.healers[host];
        let process = healer.process.as_ref()?;
        let Some(member) = &self.hosts[host].member else {
            return Some(process.rejoin.status(&healer.policy));
        };
        let mut status = member.peer_status();
        status.process_id = healer.policy.process_id;
        status.wants_vote = process.promotion.is_some() && !healer.is_settled;
        if self.plan.bug == Some(ClusterBug::HiddenForce) {
            status.removed_ids = self.by_id.keys().copied().collect();
        }
        status.founding.take_if(|_| self.plan.bug == Some(ClusterBug::HiddenFounding));
        Some(status)
    }

    /// Returns the answers of the strangers that have called a process, now or earlier.
    fn ask_strangers(
        &mut self,
        host: HostIndex,
        requests: &[StreamRequest],
    ) -> Vec<(String, Option<Answer>)> {
        if self.process(host).rejoin.is_in_progress() {
            return Vec::new();
        }
        for request in requests {
            let caller = self.by_id[&request.from.0];
            if self.healers[host].policy.is_stranger(request.from, &url(caller)) {
                self.report.cases.record(Case::CallOfStranger);
                self.process(host).strangers.insert(caller);
            }
        }
        if self.plan.bug == Some(ClusterBug::UnheardCalls) {
            return Vec::new();
        }
        let strangers = self.process(host).strangers.clone().into_iter();
        strangers.map(|other| (url(other), self.ask_host(host, other))).collect()
    }

    /// Completes the answers of a round with the requests of the others. Each member sends these to
    /// the peer URLs that it knows, so none arrives at a clone.
    pub(super) fn answers(
        &mut self,
        host: HostIndex,
        at_urls: Vec<Answer>,
        quorum: Option<Quorum>,
    ) -> Answers {
        let healer = &self.healers[host];
        let is_reached = !healer.is_clone || self.plan.bug == Some(ClusterBug::CloneSeemsReached);
        let arrives = |other: &HostIndex| {
            is_reached && self.hosts[*other].is_running() && !self.network.is_cut(*other, host)
        };
        let requests = (0..self.hosts.len()).filter(arrives).filter_map(|other| {
            let list = member_list(self.hosts[other].member.as_ref()?);
            let to = list.member_at(&healer.policy.peer_urls)?.id;
            Some(StreamRequest { from: MemberId(self.hosts[other].id), to })
        });
        let quorum = quorum.ok_or_else(|| "no quorum has confirmed the members".to_owned());
        let asks = |other: HostIndex| {
            let waits = self.has_process(other) && self.hosts[other].member.is_none();
            is_reached && other != host && waits && !self.network.is_cut(other, host)
        };
        let is_asked_by_others = (0..self.hosts.len()).any(asks);
        let stream_requests: Vec<_> = requests.collect();
        let strangers =
            if quorum.is_err() { self.ask_strangers(host, &stream_requests) } else { Vec::new() };
        Answers {
            at_urls,
            strangers,
            quorum: quorum.map_err(NoQuorum),
            stream_requests,
            is_asked_by_others,
        }
    }

    /// Calls a voter at another URL that serves clients, and continues with a task afterwards.
    pub(super) fn call_voter(
        &mut self,
        host: HostIndex,
        task: Task,
        request: Request,
    ) -> CheckResult {
        let is_usable = |other: &HostIndex| {
            let (healer, machine) = (&self.healers[*other], &self.hosts[*other]);
            let entry = machine.member.as_ref().and_then(own_entry);
            healer.serves()
                && healer.policy.peer_urls != self.healers[host].policy.peer_urls
                && entry.is_some_and(|entry| !entry.is_learner)
                && !self.network.is_cut(host, *other)
        };
        let voters: Vec<HostIndex> = (0..self.hosts.len()).filter(is_usable).collect();
        if voters.is_empty() {
            self.wait(host, task, self.network.quality.longest_delay());
            return Ok(());
        }
        let to = voters[self.random.index(voters.len())];
        self.call(host, to, task, request)
    }

    pub(super) fn call(
        &mut self,
        host: HostIndex,
        to: HostIndex,
        task: Task,
        request: Request,
    ) -> CheckResult {
        let caller = self.wait(host, task, CALL_TIMEOUT);
        if let Some(time) = self.transmit(host, to) {
            let incarnation = self.hosts[to].incarnation;
            self.events.schedule_at(time, Event::Call { host: to, incarnation, caller, request });
        }
        Ok(())
    }

    /// Passes a call that has arrived to the member.
    pub(in crate::cluster) fn begin_call(
        &mut self,
        host: HostIndex,
        caller: Caller,
        request: Request,
    ) -> CheckResult {
        let seconds = self.hosts[host].clock.wall_clock(self.now()).as_secs();
        let Some(member) = &mut self.hosts[host].member else { return Ok(()) };
        let id = match request {
            Request::Read => member.read(),
            Request::AddLearner(peer_urls) => {
                let id = pintle_state::member_id(&peer_urls, "", i64::try_from(seconds).ok());
                let learner = Member { id, peer_urls, is_learner: true, ..Member::default() };
                member.change_members(&MemberChange::Add(learner))
            }
            Request::Change(change) => member.change_members(&change),
            Request::Propose(request) => {
                let id = member.propose((*request).clone());
                self.committed_state.record_proposal(id, *request)?;
                id
            }
        };
        self.hosts[host].calls.push(Call { caller, id });
        self.step(host)
    }

    /// Sends the reply if a request or read that has ended belongs to a call.
    pub(in crate::cluster) fn end_call(&mut self, host: HostIndex, id: u64, has_succeeded: bool) {
        let Some(call) = self.hosts[host].calls.extract_if(.., |call| call.id == id).next() else {
            return;
        };
        let member = self.hosts[host].member.as_ref().filter(|_| has_succeeded);
        let mut reply = member.map(|member| Box::new(confirmed_list(member)));
        match (self.plan.bug, &mut reply) {
            (Some(ClusterBug::OldIdAgain), Some(quorum)) => {
                quorum.list.members.iter_mut().for_each(|member| member.client_urls.clear());
            }
            (Some(ClusterBug::HiddenAlarms), Some(quorum)) => quorum.corrupt.clear(),
            _ => {}
        }
        if let Some(time) = self.transmit(host, call.caller.host) {
            self.events.schedule_at(time, Event::Continue { caller: call.caller, reply });
        }
    }
}

pub(super) fn member_list(member: &Stepped) -> MemberList {
    MemberList { cluster_id: member.cluster_id(), members: member.views().members.list() }
}

pub(super) fn own_entry(member: &Stepped) -> Option<Member> {
    member.views().members.member(MemberId(member.member_id()))
}

pub(super) fn confirmed_list(member: &Stepped) -> Quorum {
    let alarms = member.views().alarms.get(AlarmType::Corrupt);
    let corrupt = alarms.iter().map(|alarm| MemberId(alarm.member_id)).collect();
    let revision = member.views().reader.current_revision();
    Quorum { list: member_list(member), revision, obstacle: None, corrupt }
}
