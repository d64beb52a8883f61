//! The process around a member that forms, joins and heals its cluster by itself.
//!
//! It takes the steps of a member: it passes what the others answer to [`Rejoin`], and carries out
//! the actions that this returns. The process may be slow or crash between any two steps.
//!
//! Files in reading order: this one, `calls`, `running`, `invariants`.

mod calls;
mod invariants;
mod running;

use std::collections::BTreeSet;
use std::time::Duration;

use pintle_node::rejoin::{
    Action, Answer, Answers, OtherCluster, Policy, Promotion, Quorum, Rejoin, WaitKind,
    choose_cluster,
};
use pintle_node::{Bootstrap, Fatal, MemberId, RejoinOptions};
use pintle_state::MemberChange;

use super::cases::Case;
use super::event_queue::{Event, HostIndex};
use super::host::{Host, Volume, options_of, url};
use super::{Cluster, ClusterBug};
use crate::recording_disk::RecordingDisk;
use crate::violation::{CheckResult, Checker, ensure};
pub(super) use calls::{Call, Caller, Request};
pub(super) use invariants::IdHistory;
use invariants::RunningSuspects;
pub(super) use running::publication;

/// The pause between two rounds of questions.
const PAUSE: Duration = Duration::from_millis(200);

/// The options and the process of a host, and what the simulation knows about its data.
pub(super) struct Healer {
    pub(super) policy: Policy,
    pub(super) process: Option<Process>,
    /// Whether the host has the name and URLs of another one, to which these URLs lead the others.
    pub(super) is_clone: bool,
    /// Whether the host is an initial member, or a member on it has served clients.
    pub(super) may_vote: bool,
    has_served: bool,
    /// Whether its member has served in its role since it last lost data.
    pub(super) is_settled: bool,
    pub(super) has_lost_data: bool,
    /// Whether it has lost data while it healed, or an outdated volume has returned.
    pub(super) may_need_operator: bool,
    /// Whether its member has settled as a learner; `None` while its role is open.
    pub(super) is_learner: Option<bool>,
    /// Whether a process has run in its pod.
    pub(super) has_started: bool,
    /// Whether an operator has asked for the removal of its member.
    pub(super) is_dismissed: bool,
    /// The id to which the files on the mounted volume belong.
    pub(super) files_id: Option<u64>,
    /// Whether these files were damaged on purpose.
    pub(super) has_damaged_files: bool,
    /// The time until which a flipped bit stays in the db file.
    pub(super) flipped_until: Duration,
    /// Its own volume while that is not mounted, and the id to which the files on it belong.
    pub(super) missing_volume: Option<(Volume, Option<u64>)>,
    /// The same for the directory that its volume hides, once the member has run on that.
    pub(super) hidden_dir: Option<(Volume, Option<u64>)>,
    /// The last reason for which the process has waited or exited.
    pub(super) reason: String,
    pub(super) wait_kind: WaitKind,
}

/// One run of the program, in which members with several ids may start.
pub(super) struct Process {
    rejoin: Rejoin,
    pub(super) disk: RecordingDisk,
    task: Task,
    /// The number of the event that continues the task.
    turn: u64,
    /// Whether the member has published its client URLs since its start.
    pub(super) serves: bool,
    promotion: Option<Promotion>,
    /// Whether a confirmed list has had an entry at its URLs.
    has_seen_entry: bool,
    /// The strangers that have called it.
    strangers: BTreeSet<HostIndex>,
}

/// The next step of a process.
#[derive(Debug)]
enum Task {
    /// Start the member with its own log, if it has one.
    Open,
    /// Ask at the peer URLs.
    Ask,
    /// Wait for a voter to confirm the member list.
    Confirm(Vec<Answer>, RunningSuspects),
    /// Decide, with answers that have aged since they were given.
    Decide(Answers, RunningSuspects),
    /// Wait for the result of [`Action::Update`].
    Update(MemberId),
    /// Look at the running member.
    Watch,
    /// Wait until the client URLs are published.
    Publish,
    /// As a learner, wait until a new entry that it has proposed at this time is synced.
    CatchUp(Duration),
    /// As a learner that has kept up, wait for a voter to confirm the member list.
    ConfirmTurn(Vec<Answer>),
}

impl Healer {
    /// Creates a host with `--join`, or with the state `new` or `auto` if it has initial members.
    pub(super) fn new(options: &pintle_node::Options, peer_url: String, may_add: bool) -> Self {
        let initial_members = match &options.bootstrap {
            Some(Bootstrap::New { members }) => Some(members.clone()),
            _ => None,
        };
        Self {
            may_vote: initial_members.is_some(),
            policy: Policy {
                name: options.name.clone(),
                peer_urls: vec![peer_url],
                may_add,
                initial_members,
                ..Policy::default()
            },
            process: None,
            is_clone: false,
            has_served: false,
            is_settled: false,
            has_lost_data: false,
            may_need_operator: false,
            is_learner: None,
            has_started: false,
            is_dismissed: false,
            files_id: None,
            has_damaged_files: false,
            flipped_until: Duration::ZERO,
            missing_volume: None,
            hidden_dir: None,
            reason: String::new(),
            wait_kind: WaitKind::Other,
        }
    }

    pub(super) fn serves(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.serves)
    }

    pub(super) fn waits_for_no_op(&self) -> bool {
        self.process.as_ref().is_some_and(|process| matches!(process.task, Task::CatchUp(_)))
    }

    pub(super) fn describe(&self) -> String {
        let task = self.process.as_ref().map(|process| &process.task);
        format!("{}: settled: {}, {task:?}, {}", self.policy.name, self.is_settled, self.reason)
    }
}

impl Cluster {
    /// Returns whether the hosts have healers. Either all have one, or none.
    pub(super) fn heals(&self) -> bool {
        !self.healers.is_empty()
    }

    /// Gives each initial member a healer.
    pub(super) fn add_initial_healers(&mut self) {
        for (at, host) in self.hosts.iter_mut().enumerate() {
            host.options.wal_dir = self.random.chance(1, 3).then(|| "/log/wal".into());
            self.healers.push(Healer::new(&host.options, url(at), self.random.chance(1, 2)));
        }
    }

    /// Switches on a new machine with `--join`.
    pub(super) fn add_joining_host(&mut self) {
        let at = self.hosts.len();
        let mut options = pintle_node::Options { bootstrap: None, ..options_of(at, &self.common) };
        options.raft.leader_priority = self.plan.priority(&mut self.random);
        let healer = Healer::new(&options, url(at), true);
        self.add_healing_host(options, healer);
    }

    pub(super) fn add_healing_host(&mut self, options: pintle_node::Options, healer: Healer) {
        let host = self.hosts.len();
        self.hosts.push(Host::new(options, &mut self.random, &self.digest));
        self.healers.push(healer);
        self.events.schedule_after(Duration::ZERO, Event::Start { host });
    }

    /// Returns whether a process runs on a host, with or without a member.
    pub(super) fn has_process(&self, host: HostIndex) -> bool {
        let healer = self.healers.get(host);
        self.hosts[host].member.is_some() || healer.is_some_and(|it| it.process.is_some())
    }

    fn process(&mut self, host: HostIndex) -> &mut Process {
        self.healers[host].process.as_mut().expect("the process runs")
    }

    pub(super) fn start_process(&mut self, host: HostIndex) -> CheckResult {
        let (disk, environment) = self.hosts[host].environment(self.events.now(), &self.digest);
        let (healer, process_id) = (&mut self.healers[host], self.random.next_u64());
        healer.policy.process_id = process_id;
        healer.policy.max_voters = self.plan.members.filter(|_| self.plan.limits_voters);
        let rejoin_delay_at_start = std::mem::replace(&mut healer.has_started, true)
            && self.plan.bug != Some(ClusterBug::EveryStartIsWanted);
        let options = pintle_node::Options {
            rejoin: RejoinOptions {
                is_automatic: self.common.rejoin.is_automatic,
                ..self.hosts[host].options.rejoin
            },
            ..self.hosts[host].options.clone()
        };
        match Rejoin::open(
            &environment,
            pintle_node::Options {
                process_id,
                rejoin: RejoinOptions { delay_at_start: rejoin_delay_at_start, ..options.rejoin },
                ..options
            },
        ) {
            Ok(rejoin) => {
                let (task, promotion) = (Task::Open, None);
                let process = Process {
                    rejoin,
                    disk,
                    task,
                    turn: 0,
                    serves: false,
                    promotion,
                    has_seen_entry: false,
                    strangers: BTreeSet::new(),
                };
                self.healers[host].process = Some(process);
                self.open(host)
            }
            Err(_) if disk.has_failed() => self.crash_host(host, true),
            Err(failure) => self.handle_failure(host, &failure),
        }
    }

    /// Continues with a task after a pause, unless a reply arrives first.
    fn wait(&mut self, host: HostIndex, task: Task, pause: Duration) -> Caller {
        self.turns += 1;
        let caller = Caller { host, turn: self.turns };
        let process = self.process(host);
        (process.task, process.turn) = (task, caller.turn);
        self.events.schedule_after(pause, Event::Continue { caller, reply: None });
        caller
    }

    /// Continues with a task at once, or much later on a busy machine.
    fn continue_with(&mut self, host: HostIndex, task: Task) {
        let steps_per_delay = if self.ids.served.is_empty() { 30 } else { 8 };
        let is_slow = !self.is_calm && self.random.chance(1, steps_per_delay);
        let pause = self.random.below(if is_slow { 3000 } else { 10 });
        self.wait(host, task, Duration::from_millis(pause));
    }

    /// Takes the next step of a process. `reply` is set if its call has succeeded.
    pub(super) fn continue_process(
        &mut self,
        caller: Caller,
        reply: Option<Box<Quorum>>,
    ) -> CheckResult {
        let host = caller.host;
        if self.healers[host].process.as_ref().is_none_or(|it| it.turn != caller.turn) {
            return Ok(());
        }
        if let Some(until) = self.hosts[host].paused_until {
            self.events.schedule_at(until, Event::Continue { caller, reply });
            return Ok(());
        }
        self.hosts[host].clock.set(self.now());
        let task = std::mem::replace(&mut self.process(host).task, Task::Open);
        let is_healing = !self.healers[host].is_settled && !matches!(task, Task::Watch);
        let steps_per_crash = if self.ids.served.is_empty() { 400 } else { 40 };
        if is_healing && !self.is_calm && self.random.chance(1, steps_per_crash) {
            let cut = self.random.chance(1, 2);
            return self.crash_host(host, cut);
        }
        match task {
            Task::Open => return self.open(host),
            Task::Ask => return self.ask(host),
            Task::Confirm(at_urls, suspects) => {
                let answers = self.answers(host, at_urls, reply.map(|quorum| *quorum));
                self.continue_with(host, Task::Decide(answers, suspects));
            }
            Task::Decide(answers, suspects) => return self.decide(host, &answers, &suspects),
            Task::Update(id) => {
                if reply.is_some() {
                    self.report.cases.record(Case::LateVoter);
                    self.process(host).rejoin.note_update(id);
                }
                self.continue_with(host, Task::Ask);
            }
            Task::Watch => return self.watch_member(host),
            Task::Publish => return self.end_publication(host, reply.is_some()),
            Task::CatchUp(since) => return self.end_sync(host, since, reply.is_some()),
            Task::ConfirmTurn(answers) => {
                return self.ask_for_promotion(host, &answers, reply.map(|it| it.list));
            }
        }
        Ok(())
    }

    fn open(&mut self, host: HostIndex) -> CheckResult {
        match self.process(host).rejoin.can_restart() {
            Ok(true) => {
                if let Err(error) = self.ask_before_restart(host) {
                    ensure(self.is_forked, Checker::Healing, || error.to_string())?;
                    return self.crash_host(host, false);
                }
                let is_joining = self.process(host).rejoin.is_in_progress();
                let members = self.healers[host].policy.initial_members.clone();
                let bootstrap = members.map(|members| Bootstrap::New { members });
                self.start_healed_member(host, bootstrap.filter(|_| !is_joining))
            }
            Ok(false) => {
                self.continue_with(host, Task::Ask);
                Ok(())
            }
            Err(failure) => self.handle_failure(host, &failure),
        }
    }

    fn ask_before_restart(&mut self, host: HostIndex) -> Result<(), OtherCluster> {
        let Some(ids) = self.process(host).rejoin.ids_to_ask_about() else { return Ok(()) };
        let answers = self.ask_peer_urls(host);
        let urls = self.healers[host].policy.peer_urls.clone();
        self.process(host).rejoin.note_answers_at_start(ids, &urls, &answers)
    }

    fn start_healed_member(
        &mut self,
        host: HostIndex,
        bootstrap: Option<Bootstrap>,
    ) -> CheckResult {
        self.hosts[host].options.bootstrap = bootstrap;
        self.process(host).promotion = None;
        self.continue_with(host, Task::Watch);
        self.start_member(host)
    }

    fn ask(&mut self, host: HostIndex) -> CheckResult {
        let at_urls = self.ask_peer_urls(host);
        let has_cluster =
            choose_cluster(&at_urls, self.process(host).rejoin.cluster_id(), &[]).is_ok();
        let task = Task::Confirm(at_urls, self.running_suspects(host));
        if !has_cluster {
            self.continue_with(host, task);
            return Ok(());
        }
        self.call_voter(host, task, Request::Read)
    }

    fn decide(
        &mut self,
        host: HostIndex,
        answers: &Answers,
        suspects: &RunningSuspects,
    ) -> CheckResult {
        if !self.is_calm && answers.quorum.is_ok() && self.random.chance(1, 10) {
            self.hosts[host].disk.crash_after(self.random.below(30));
        }
        let had_files = self.hosts[host].has_member_files();
        let policy = self.healers[host].policy.clone();
        let was_removed = self.process(host).rejoin.is_removed();
        let action = self.process(host).rejoin.next_action(&policy, answers);
        let has_returned = was_removed && !self.process(host).rejoin.is_removed();
        self.report.cases.record_if(has_returned, Case::ReturnAfterReplacement);
        self.check_moved_files(host, had_files)?;
        let action = match action {
            Ok(action) => action,
            Err(failure) => {
                self.report.cases.record(Case::InterruptedStep);
                return self.handle_failure(host, &failure);
            }
        };
        let takes_second_vote = matches!(action, Action::Start(Bootstrap::Join { .. }));
        if takes_second_vote && answers.quorum.is_err() && self.healers[host].is_clone {
            // As with etcd, nothing keeps a clone from that id, and its original may take it too.
            return self.switch_off(host);
        }
        self.check_action(host, &action, answers, suspects)?;
        self.carry_out(host, action, answers)
    }

    fn carry_out(&mut self, host: HostIndex, action: Action, answers: &Answers) -> CheckResult {
        match action {
            Action::Remove(id) => {
                self.call_voter(host, Task::Ask, Request::Change(MemberChange::Remove(id)))
            }
            Action::AddLearner => {
                let urls = self.healers[host].policy.peer_urls.clone();
                self.call_voter(host, Task::Ask, Request::AddLearner(urls))
            }
            Action::Update(entry) => {
                let change = MemberChange::Update(entry.id, entry.peer_urls);
                self.call_voter(host, Task::Update(entry.id), Request::Change(change))
            }
            Action::Start(bootstrap) => {
                self.healers[host].has_damaged_files = false;
                self.hosts[host].forget_removed_segments();
                self.start_healed_member(host, Some(bootstrap))
            }
            Action::Restart => {
                self.continue_with(host, Task::Open);
                Ok(())
            }
            Action::StartAsAdded(_) => unreachable!("no simulated member has the state existing"),
            Action::Wait(kind, reason) => {
                self.healers[host].wait_kind = kind;
                self.healers[host].reason = reason;
                self.wait(host, Task::Ask, PAUSE);
                self.handle_wait(host)
            }
            Action::Leave(reason) => {
                self.healers[host].wait_kind = WaitKind::Other;
                self.healers[host].reason = reason;
                self.check_exit_after_removal(host, answers)?;
                self.handle_exit_after_removal(host)
            }
            Action::Refuse(reason) => {
                self.healers[host].wait_kind = WaitKind::Other;
                self.healers[host].reason = reason;
                self.handle_refusal(host, answers)
            }
        }
    }

    /// Handles damage that has stopped a member, or has kept it from starting.
    pub(super) fn handle_damage(&mut self, host: HostIndex, failure: &Fatal) -> CheckResult {
        let process = self.healers[host].process.as_mut();
        if process.is_some_and(|process| process.rejoin.note_damage(failure)) {
            self.report.cases.record(Case::Damage);
            return self.stop_member_to_rejoin(host);
        }
        // It is the second damage within an hour, so the operator gives it another disk.
        self.report.cases.record(Case::OperatorRepair);
        self.wipe(host)
    }

    /// Handles a member that has learned of its removal.
    pub(super) fn handle_removal(&mut self, host: HostIndex) -> CheckResult {
        self.check_restored_member(host, &Fatal::Removed)?;
        let is_hidden = self.plan.bug == Some(ClusterBug::HiddenReplacement);
        if is_hidden || !self.process(host).rejoin.note_removal() {
            let at_urls = self.ask_peer_urls(host);
            let answers = self.answers(host, at_urls, None);
            self.check_exit_after_removal(host, &answers)?;
            return self.handle_exit_after_removal(host);
        }
        self.stop_member_to_rejoin(host)
    }

    /// Stops the member, while the process goes on.
    fn stop_member_to_rejoin(&mut self, host: HostIndex) -> CheckResult {
        self.hosts[host].stop_member();
        self.stop_backups(host);
        self.healers[host].is_settled = false;
        self.process(host).serves = false;
        self.continue_with(host, Task::Open);
        self.drop_connections(host)
    }
}
