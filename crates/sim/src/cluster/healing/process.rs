//! The steps that `server` takes around the decisions of [`Rejoin`], one per round.

use node::rejoin::{Action, Answer, Answers, DataState, PeerStatus, Quorum, Rejoin, StreamRequest};
use node::{Bootstrap, Fatal, Member, MemberId};
use proto::etcdserverpb::InternalRaftRequest;
use proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use state::MemberChange;

use super::{HealingBug, Run};
use crate::cluster::host::url;
use crate::violation::{CheckResult, Checker, ensure};

/// The rounds after which a call is given up.
const CALL_ROUNDS: u32 = 15;

/// The activity of a process.
#[derive(Debug)]
pub(super) enum Task {
    None,
    /// It has the answers at the peer URLs, and waits for the read that confirms the list.
    Confirm(Vec<Answer>, Call),
    /// It has all answers, which get older until it decides.
    Decide(Answers),
    Change(MemberChange, Call),
    Publish(Call),
    /// As a learner, it waits for a read before it asks for its promotion.
    CatchUp(Call),
}

/// A request or a read at a member.
#[derive(Debug)]
pub(super) struct Call {
    site: usize,
    incarnation: u64,
    id: u64,
    rounds_left: u32,
}

impl Run {
    pub(super) fn run_process(&mut self, at: usize) -> CheckResult {
        self.sites[at].host.clock.set(self.now);
        let is_down = self.sites[at].rejoin.is_none();
        if self.has_faults && self.random.chance(if is_down { 9 } else { 2 }, 10) {
            return Ok(());
        }
        let task = std::mem::replace(&mut self.sites[at].task, Task::None);
        let next = match task {
            _ if is_down => self.start_process(at),
            Task::None if self.sites[at].member().is_some() => self.tend_member(at),
            Task::None => Ok(self.ask(at)),
            Task::Decide(answers) => return self.decide(at, &answers),
            task => Ok(self.poll_task(at, task)),
        };
        match next {
            Ok(task) => self.sites[at].task = task,
            Err(failure) => self.handle_failure(at, &failure)?,
        }
        self.check_id(at)
    }

    fn start_process(&mut self, at: usize) -> Result<Task, Fatal> {
        let site = &mut self.sites[at];
        site.policy.process_id = self.random.next_u64();
        let rejoin =
            site.rejoin.insert(Rejoin::open(&site.environment(), site.host.options.clone())?);
        if rejoin.can_restart()? {
            let members = site.policy.initial_members.clone().filter(|_| !rejoin.is_in_progress());
            self.start_member(at, members.map(|members| Bootstrap::New { members }))?;
        }
        Ok(Task::None)
    }

    fn start_member(&mut self, at: usize, bootstrap: Option<Bootstrap>) -> Result<(), Fatal> {
        let host = &mut self.sites[at].host;
        host.options.bootstrap = bootstrap;
        host.bootstrap(self.now, &self.digest, None)
    }

    /// Checks that an id that has served does not run on a disk that was wiped since.
    fn check_id(&mut self, at: usize) -> CheckResult {
        let site = &self.sites[at];
        let Some(id) = site.member().map(node::Stepped::member_id) else { return Ok(()) };
        if site.serves {
            self.served_ids.entry(id).or_insert(site.wipes);
        }
        ensure(
            self.served_ids.get(&id).is_none_or(|wipes| *wipes == site.wipes),
            Checker::Raft,
            || format!("the member {id:x} runs again without its data"),
        )
    }

    pub(super) fn handle_failure(&mut self, at: usize, failure: &Fatal) -> CheckResult {
        let site = &mut self.sites[at];
        if site.host.disk.is_off() {
            site.kill(true);
        } else if site.rejoin.as_mut().is_some_and(|rejoin| rejoin.note_damage(failure)) {
            self.report.damages += 1;
            site.stop_member();
        } else {
            ensure(failure.is_damage(), Checker::Bootstrap, || format!("m{at}: {failure}"))?;
            // It is the second damage within an hour, so the operator gives it another disk.
            site.wipe(&mut self.random);
        }
        Ok(())
    }

    /// Asks at the peer URLs, and begins a read at a voter.
    fn ask(&mut self, at: usize) -> Task {
        let mut at_urls = Vec::new();
        for other in 0..self.sites.len() {
            let is_heard = self.reaches(at, other) && !self.is_lost();
            let status = self.sites[other].status().filter(|_| is_heard);
            let list = self.sites[other].list().filter(|_| is_heard);
            let status = status.or_else(|| self.status_of_silent_member(at));
            at_urls.extend(status.map(|_| Answer { url: url(other), status, list }));
        }
        match self.call_voter(at, node::Stepped::read) {
            Some(call) => Task::Confirm(at_urls, call),
            None => self.answers(at, at_urls, Err("no voter answers".to_owned())),
        }
    }

    /// Returns the task to decide. Each member that reaches the site asks it for streams.
    fn answers(&self, at: usize, at_urls: Vec<Answer>, quorum: Result<Quorum, String>) -> Task {
        let callers = (0..self.sites.len()).filter(|other| self.reaches(*other, at));
        let requests = callers.filter_map(|other| {
            let to = self.sites[other].list()?.member_at(&[url(at)])?.id;
            Some(StreamRequest { from: MemberId(self.sites[other].host.id), to })
        });
        Task::Decide(Answers { at_urls, quorum, stream_requests: requests.collect() })
    }

    fn status_of_silent_member(&self, at: usize) -> Option<PeerStatus> {
        let own =
            self.sites[at].status().filter(|_| self.bug == Some(HealingBug::SilenceMeansEmpty));
        own.map(|own| PeerStatus { state: DataState::Empty, ..own })
    }

    fn is_lost(&mut self) -> bool {
        self.has_faults && self.random.chance(1, 10)
    }

    /// Makes a call at another voter that serves clients.
    fn call_voter(
        &mut self,
        at: usize,
        call: impl FnOnce(&mut node::Stepped) -> u64,
    ) -> Option<Call> {
        let is_usable = |other: &usize| {
            let site = &self.sites[*other];
            *other != at && site.serves && site.is_healthy && self.reaches(at, *other)
        };
        let voters: Vec<usize> = (0..self.sites.len()).filter(is_usable).collect();
        let site = *voters.get(self.random.index(voters.len().max(1)))?;
        self.call(site, call)
    }

    fn call(&mut self, site: usize, call: impl FnOnce(&mut node::Stepped) -> u64) -> Option<Call> {
        let host = &mut self.sites[site].host;
        let id = call(host.member.as_mut()?);
        Some(Call { site, incarnation: host.incarnation, id, rounds_left: CALL_ROUNDS })
    }

    /// Returns whether a call has succeeded; `None` while it runs.
    fn poll_call(&mut self, call: &mut Call) -> Option<bool> {
        call.rounds_left -= 1;
        let site = &mut self.sites[call.site];
        if call.rounds_left == 0 || site.host.incarnation != call.incarnation {
            return Some(false);
        }
        Some(site.results.remove(&call.id)? && !self.is_lost())
    }

    fn poll_task(&mut self, at: usize, mut task: Task) -> Task {
        let (Task::Confirm(_, call)
        | Task::Change(_, call)
        | Task::Publish(call)
        | Task::CatchUp(call)) = &mut task
        else {
            return task;
        };
        let (called, Some(has_succeeded)) = (call.site, self.poll_call(call)) else { return task };
        match (task, has_succeeded) {
            (Task::Confirm(at_urls, _), _) => {
                let mut list = self.sites[called].list().filter(|_| has_succeeded);
                if self.bug == Some(HealingBug::OldIdAgain) {
                    list.iter_mut()
                        .flat_map(|it| &mut it.members)
                        .for_each(|it| it.client_urls.clear());
                }
                let quorum = list.map(|list| Quorum { list, obstacle: None, corrupt: Vec::new() });
                return self.answers(at, at_urls, quorum.ok_or("no quorum".into()));
            }
            (Task::Change(MemberChange::Update(id, _), _), true) => {
                self.report.late_voters += 1;
                self.sites[at].rejoin.iter_mut().for_each(|rejoin| rejoin.note_update(id));
            }
            (Task::Publish(_), true) => {
                (self.sites[at].serves, self.sites[at].has_served) = (true, true)
            }
            (Task::CatchUp(_), true) => {
                return self.change(at, MemberChange::Promote(MemberId(self.sites[at].host.id)));
            }
            _ => {}
        }
        Task::None
    }

    fn change(&mut self, at: usize, change: MemberChange) -> Task {
        let call = self.call_voter(at, |member| member.change_members(&change));
        call.map_or(Task::None, |call| Task::Change(change, call))
    }

    fn decide(&mut self, at: usize, answers: &Answers) -> CheckResult {
        let site = &mut self.sites[at];
        if self.has_faults && answers.quorum.is_ok() && self.random.chance(1, 6) {
            site.plan_power_failure(self.random.below(30));
        }
        let rejoin = site.rejoin.as_mut().expect("the process runs");
        let change = match rejoin.next_action(&site.policy, answers) {
            Ok(Action::Remove(id)) => MemberChange::Remove(id),
            Ok(Action::Update(entry)) => MemberChange::Update(entry.id, entry.peer_urls),
            Ok(Action::AddLearner) => {
                let peer_urls = site.policy.peer_urls.clone();
                let id = state::member_id(&peer_urls, "", i64::try_from(self.now.as_secs()).ok());
                MemberChange::Add(Member { id, peer_urls, is_learner: true, ..Member::default() })
            }
            Ok(Action::Start(bootstrap)) => return self.start(at, bootstrap),
            Ok(Action::Wait(reason)) => {
                site.wait_reason = reason;
                return Ok(());
            }
            Ok(Action::Refuse(reason)) => {
                // It was wiped after its own removal, and the operator sets `--join`.
                let is_expected =
                    !site.policy.may_add && site.wipes > 0 && reason.contains("--join");
                (site.policy.may_add, site.policy.initial_members) = (true, None);
                return ensure(is_expected, Checker::Bootstrap, || format!("m{at}: {reason}"));
            }
            Err(failure) => {
                self.report.interrupted_steps += 1;
                return self.handle_failure(at, &failure);
            }
        };
        self.sites[at].task = self.change(at, change);
        Ok(())
    }

    fn start(&mut self, at: usize, bootstrap: Bootstrap) -> CheckResult {
        // One that has never served may form the first cluster late, with outdated answers.
        let is_second = matches!(bootstrap, Bootstrap::New { .. }) && self.sites[at].has_served;
        ensure(!is_second, Checker::State, || format!("m{at} forms a second cluster"))?;
        match self.start_member(at, Some(bootstrap)) {
            Ok(()) => self.check_id(at),
            Err(failure) => self.handle_failure(at, &failure),
        }
    }

    /// Returns the next task of a process whose member runs.
    fn tend_member(&mut self, at: usize) -> Result<Task, Fatal> {
        let site = &mut self.sites[at];
        let (Some(member), Some(rejoin)) = (&site.host.member, &mut site.rejoin) else {
            return Ok(Task::None);
        };
        let member_id = member.member_id();
        if member.raft().fatal.is_some() {
            self.report.rollbacks += 1;
            rejoin.note_rollback()?;
            site.is_healthy = false;
            site.stop_member();
            return Ok(Task::None);
        }
        if !site.serves {
            let (name, client_urls) = (site.policy.name.clone(), site.policy.peer_urls.clone());
            let member_attributes = Some(Attributes { name, client_urls });
            let set = Some(Box::new(ClusterMemberAttrSetRequest { member_id, member_attributes }));
            let request =
                InternalRaftRequest { cluster_member_attr_set: set, ..Default::default() };
            return Ok(self.call(at, |it| it.propose(request)).map_or(Task::None, Task::Publish));
        }
        if member.views().members.member(MemberId(member_id)).is_none_or(|own| own.is_learner) {
            return Ok(self.call(at, node::Stepped::read).map_or(Task::None, Task::CatchUp));
        }
        if !site.is_healthy || rejoin.is_in_progress() {
            self.report.replacements += u64::from(rejoin.finish()?);
            site.is_healthy = true;
        }
        Ok(Task::None)
    }
}
