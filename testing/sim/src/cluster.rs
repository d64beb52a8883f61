//! Simulation of a whole cluster in one thread from one seed.
//!
//! ```text
//!   seed --> [ event_queue ] --next event--> [ hosts ]: disk, clock, pintle_node::Stepped
//!               ^    |                         |   ^
//!               |    '--> faults, member       |   '-- [ network ] <-- messages, snapshots
//!               |         changes              v
//!            clients, watchers <--answers-- after each step: [ committed_state ] = committed
//!                                             entries, model, checks of Raft's properties
//!   at the end: repair everything, check that the cluster recovers, check the histories
//! ```
//!
//! Files in reading order: `plan`, this one, `event_queue`, `host`, `clock`, `network`, `messages`,
//! `committed_state`, `clients`, `client_workload`, `watchers`, `v2_clients`, `renewals`, `faults`,
//! `lease_holder`, `slow_disks`, `apply_ahead`, `supervision`, `member_changes`, `healer`,
//! `data_loss`, `operator`, `final_checks`, `backups`, `endings`, `cases`, `scripts`, `founders`,
//! `leader_loss`. `rollbacks` is a simulation of its own.

mod apply_ahead;
mod backups;
mod cases;
mod client_workload;
mod clients;
mod clock;
mod committed_state;
mod data_loss;
mod endings;
mod event_queue;
mod faults;
mod final_checks;
mod founders;
mod healer;
mod host;
mod large_store;
mod leader_loss;
mod lease_holder;
mod member_changes;
mod messages;
mod network;
mod operator;
mod plan;
mod renewals;
mod rollbacks;
mod scripts;
mod serving_learners;
mod slow_disks;
mod supervision;
mod v2_clients;
mod watchers;

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_env::Random;
use pintle_node::{Fatal, OutgoingStream, Stepped};

use crate::check::Timestamp;
use crate::digest::Digest;
use crate::v2_watcher::V2Watcher;
use crate::v2_workload::V2Workload;
use crate::violation::{CheckResult, Checker, Violation, ensure};
pub use backups::BackupReport;
use backups::Backups;
pub use cases::{Case, CaseCounts};
use clients::{Client, ClientHistory};
use committed_state::CommittedState;
use data_loss::DataLoss;
use event_queue::{Event, EventQueue, HostIndex};
use healer::{Healer, IdHistory};
use host::{Host, options_of};
pub use leader_loss::Loss;
use leader_loss::SteadyRequests;
use lease_holder::LeaseHolder;
use member_changes::JoiningMember;
use network::{LinkQuality, Network};
use plan::FaultMix;
pub use plan::{ClusterBug, ClusterPlan, ClusterReport, Ending, Healing, Scenario};
pub use rollbacks::{Rollback, run_rollback};
pub use scripts::{Script, run_script};
use slow_disks::SlowDisks;
use v2_clients::V2History;
use watchers::ClusterWatcher;

/// Runs one seed.
pub fn run_cluster(seed: u64, plan: ClusterPlan) -> Result<ClusterReport, Violation> {
    let mut action = 0;
    let done = Cluster::new(seed, plan).and_then(|mut cluster| {
        let done = cluster.run();
        action = cluster.timestamp;
        done
    });
    done.map_err(|(checker, what)| Violation { seed, action, checker, what })
}

/// Crashes leaders repeatedly, together with `others` other members. Returns the time until the
/// next leader was elected for each crash.
pub fn measure_failover(
    seed: u64,
    members: usize,
    others: usize,
) -> Result<Vec<Duration>, Violation> {
    let scenario = Scenario::LeaderCrashes { others };
    let plan = ClusterPlan { scenario, members: Some(members), ..ClusterPlan::default() };
    let mut is_waiting = Vec::new();
    let mut action = 0;
    let done = Cluster::new(seed, plan).and_then(|mut cluster| {
        let slow = [0, 2_000, 20_000][cluster.random.index(3)];
        for host in &mut cluster.hosts {
            host.options.raft.pre_vote = true;
            host.sync_duration = (slow > 0).then_some(Duration::from_micros(slow));
        }
        let longest = [1500, 10_000, 40_000][cluster.random.index(3)];
        cluster.network.quality = LinkQuality { delay_us: (200, longest), ..LinkQuality::GOOD };
        let done = cluster.run();
        action = cluster.timestamp;
        is_waiting = cluster.failover.is_waiting;
        done
    });
    done.map_err(|(checker, what)| Violation { seed, action, checker, what })?;
    Ok(is_waiting)
}

/// Measures the time without a leader.
#[derive(Debug, Default)]
struct Failover {
    /// The time and term of the last crash of a leader.
    lost: Option<(Duration, u64)>,
    is_waiting: Vec<Duration>,
}

impl Failover {
    fn record_failure(&mut self, now: Duration, term: u64) {
        self.lost = Some((now, term));
    }

    fn leads(&mut self, now: Duration, term: u64) {
        self.is_waiting
            .extend(self.lost.take_if(|(_, lost)| term > *lost).map(|(then, _)| now - then));
    }
}

struct Cluster {
    plan: ClusterPlan,
    random: Random,
    digest: Digest,
    events: EventQueue,
    /// Counts events, so that each has its own timestamp.
    timestamp: Timestamp,
    hosts: Vec<Host>,
    /// The healer of each host; empty with [`Healing::Off`].
    healers: Vec<Healer>,
    /// Counts the waits of all healers.
    turns: u64,
    ids: IdHistory,
    losses: DataLoss,
    /// Hosts by member id.
    by_id: BTreeMap<u64, HostIndex>,
    common: pintle_node::Options,
    joining: Vec<JoiningMember>,
    network: Network,
    faults: FaultMix,
    committed_state: CommittedState,
    clients: Vec<Client>,
    holder: LeaseHolder,
    steady: SteadyRequests,
    slow_disks: Option<SlowDisks>,
    backups: Option<Backups>,
    history: ClientHistory,
    watches: Vec<ClusterWatcher>,
    v2: V2History,
    /// Counts partitions, so that only the end of the last one repairs the links.
    partition_number: u64,
    /// Set while no faults occur.
    is_calm: bool,
    /// Set after the last fault.
    recovering: bool,
    /// Set once an operator has begun a second history, which the committed state does not follow.
    is_forked: bool,
    /// Set once the operator has lowered `--max-learners`, and wants no further machines.
    has_fewer_learners: bool,
    /// A host that runs with a copy of another one's data.
    copy: Option<HostIndex>,
    failover: Failover,
    report: ClusterReport,
}

impl Cluster {
    fn new(seed: u64, plan: ClusterPlan) -> CheckResult<Self> {
        let mut random = Random::new(seed);
        let members = plan.members.unwrap_or([1, 3, 3, 3, 5][random.index(5)]);
        let common = plan.options(&mut random, members);
        let digest = Digest::default();
        let hosts = (0..members)
            .map(|at| Host::new(options_of(at, &common), &mut random, &digest))
            .collect();
        let peaceful = plan.scenario != Scenario::RandomFaults;
        let faults = if peaceful { FaultMix::none() } else { FaultMix::random(&mut random) };
        let quality = match peaceful || random.chance(1, 2) {
            true => LinkQuality::GOOD,
            false => LinkQuality::random(&mut random),
        };
        let mut clients: Vec<Client> =
            (0..2 + random.index(4)).map(|at| Client::new(random.split(), at)).collect();
        let mut v2 = V2History::default();
        if plan.uses_v2 {
            v2 = V2History::new(V2Watcher::all(common.v2_history_len));
            // The v2 API may have been enabled when the cluster was already newer.
            let cluster_version = if random.chance(1, 2) { "3.5.0" } else { "3.7.0" };
            for (at, client) in clients.iter_mut().enumerate() {
                client.workload.v2 = Some(V2Workload::new(random.split(), at));
                client.workload.cluster_version = cluster_version;
            }
        }
        Ok(Self {
            plan,
            digest,
            events: EventQueue::default(),
            timestamp: 0,
            hosts,
            healers: Vec::new(),
            turns: 0,
            ids: IdHistory::default(),
            losses: DataLoss::default(),
            by_id: BTreeMap::new(),
            network: Network::new(random.split(), quality),
            faults,
            committed_state: CommittedState::new(&common)?,
            clients,
            holder: LeaseHolder::default(),
            steady: SteadyRequests::default(),
            slow_disks: None,
            backups: plan.makes_backups.then(|| Backups::new(Random::new(!seed), plan.bug)),
            history: ClientHistory::default(),
            watches: (0..3).map(|_| ClusterWatcher::new(&mut random)).collect(),
            v2,
            common,
            joining: Vec::new(),
            partition_number: 0,
            is_calm: false,
            recovering: false,
            is_forked: false,
            has_fewer_learners: false,
            copy: None,
            failover: Failover::default(),
            report: ClusterReport::default(),
            random,
        })
    }

    fn run(&mut self) -> CheckResult<ClusterReport> {
        for host in 0..self.hosts.len() {
            self.hosts[host].options.raft.leader_priority = self.plan.priority(&mut self.random);
            self.events.schedule_at(Duration::ZERO, Event::Start { host });
        }
        for client in 0..self.clients.len() {
            self.events.schedule_after(Duration::from_millis(500), Event::Client { client });
        }
        for watcher in 0..self.watches.len() {
            self.events.schedule_after(Duration::from_millis(700), Event::Watch { watcher });
        }
        for watcher in 0..self.v2.watchers.len() {
            self.events.schedule_after(Duration::from_millis(600), Event::V2Watch { watcher });
        }
        if self.plan.scenario == Scenario::LeaderFaults {
            self.start_lease_holder();
        }
        self.apply_clock_bug();
        self.run_with_faults()?;
        let has_recovered = self.recover_and_check()?;
        self.check_histories(has_recovered)?;
        if has_recovered {
            self.check_backups()?;
            self.run_ending()?;
        }
        self.report.entries = self.committed_state.committed();
        self.report.elections = self.committed_state.raft.elections() as u64;
        self.report.compactions = self.committed_state.compactions;
        self.report.changes = self.committed_state.changes;
        self.report.digest = self.digest.value();
        Ok(self.report)
    }

    fn run_with_faults(&mut self) -> CheckResult {
        if self.plan.healing == Healing::Off {
            self.events.schedule_after(Duration::from_secs(2), Event::Fault);
            self.events.schedule_after(Duration::from_secs(3), Event::MemberChange);
            return self.run_until(self.plan.time);
        }
        self.add_initial_healers();
        if self.plan.has_serving_learners {
            self.add_serving_learners();
        }
        for event in [Event::Fault, Event::DataLoss, Event::Operator] {
            self.events.schedule_after(Duration::from_millis(self.random.below(3000)), event);
        }
        // All founders must listen at the same time, which can take long among the faults.
        while self.leader().is_none() && self.now() < self.plan.time {
            self.run_until(self.now() + Duration::from_millis(100))?;
        }
        self.run_until(self.now() + self.plan.time * 2 / 3)?;
        self.roll_back_volume()?;
        self.run_until(self.now() + self.plan.time / 3)
    }

    fn now(&self) -> Duration {
        self.events.now()
    }

    fn run_until(&mut self, end: Duration) -> CheckResult {
        while let Some(event) = self.events.next(end) {
            self.advance_backup_clock();
            self.handle_event(event)?;
        }
        Ok(())
    }

    fn handle_event(&mut self, event: Event) -> CheckResult {
        self.timestamp += 1;
        if let Some((host, incarnation)) = event.process()
            && !self.is_alive(host, incarnation)
        {
            self.postpone(host, incarnation, event);
            return Ok(());
        }
        match event {
            // An earlier wake-up has replaced this one, and the next is already scheduled.
            Event::Wake { host, .. } if self.hosts[host].wake > Some(self.now()) => Ok(()),
            Event::Wake { host, .. } => {
                self.hosts[host].wake = None;
                self.step(host)
            }
            Event::Deliver { from, to, link, message } => self.deliver(from, to, link, *message),
            Event::Snapshot { from, incarnation, to, lost, sent } => {
                self.deliver_snapshot((from, incarnation), to, lost, *sent)
            }
            Event::SnapshotReported { host, to, arrived, .. } => {
                self.call_member(host, |member| member.report_snapshot(to, arrived))
            }
            Event::ConnectionLost { host, peer, .. } => {
                let id = self.hosts[peer].id;
                self.call_member(host, |member| member.report_disconnected(id))
            }
            Event::ConnectionRestored { host, peer, .. } => {
                let id = self.hosts[peer].id;
                self.call_member(host, |member| member.report_connected(id))
            }
            Event::MachineProbed { host, has_answered, .. } => {
                self.call_member(host, |member| member.note_machine(has_answered))
            }
            Event::RemovalNoticed { host, .. } => self.handle_failure(host, &Fatal::Removed),
            Event::Synced { host, number, .. } => self.complete_sync(host, number),
            Event::BackgroundWork { host, .. } => self.run_background_work(host),
            Event::Resume { host, incarnation } if self.hosts[host].incarnation == incarnation => {
                self.hosts[host].paused_until = None;
                self.step(host)
            }
            Event::Resume { .. } => Ok(()),
            Event::Start { host } => self.start(host),
            Event::Client { client } => self.run_client(client),
            Event::ClientTimeout { client, request_number } => {
                self.time_out(client, request_number)
            }
            Event::Renewal { from, to, renewal } => self.deliver_renewal(from, to, renewal),
            Event::RenewHeldLease { lease } => self.renew_held_lease(lease),
            Event::Watch { watcher } => self.connect_watcher(watcher),
            Event::V2Watch { watcher } => self.connect_v2_watcher(watcher),
            Event::Fault => self.fault(),
            Event::RepairLinks { partition_number } => {
                if partition_number == self.partition_number {
                    self.network.restore_links();
                }
                Ok(())
            }
            Event::MemberChange => self.change_members(),
            Event::Continue { caller, reply } => self.continue_process(caller, reply),
            Event::Call { host, caller, request, .. } => self.begin_call(host, caller, request),
            Event::DataLoss => self.lose_data(),
            Event::Operator => self.run_operator(),
        }
    }

    /// Postpones an event for a paused process until it resumes. Events for a crashed process are
    /// dropped.
    fn postpone(&mut self, host: HostIndex, incarnation: u64, event: Event) {
        if let Some(until) = self.hosts[host].paused_until
            && self.hosts[host].incarnation == incarnation
        {
            self.events.schedule_at(until, event);
        }
    }

    fn is_alive(&self, host: HostIndex, incarnation: u64) -> bool {
        self.hosts[host].incarnation == incarnation && self.hosts[host].is_running()
    }

    fn call_member(
        &mut self,
        host: HostIndex,
        call: impl FnOnce(&mut pintle_node::Stepped),
    ) -> CheckResult {
        if let Some(member) = self.hosts[host].member.as_mut() {
            call(member);
        }
        self.step(host)
    }

    fn start(&mut self, host: HostIndex) -> CheckResult {
        if self.has_process(host) || self.hosts[host].has_left {
            return Ok(());
        }
        self.change_wall_clock(host);
        if self.heals() { self.start_process(host) } else { self.start_member(host) }
    }

    fn start_member(&mut self, host: HostIndex) -> CheckResult {
        let now = self.now();
        let machine = &mut self.hosts[host];
        let unsynced = (self.plan.bug == Some(ClusterBug::UnsyncedLog)).then_some(".wal");
        if self.faults.changes_options {
            // Operators change such options one member at a time.
            machine.options.raft.pre_vote = self.random.chance(1, 2);
            machine.requested_stream =
                [OutgoingStream::ToPintle, OutgoingStream::ToEtcd, OutgoingStream::WithoutFence]
                    [self.random.index(3)];
        }
        let logged = machine.logged_indexes();
        if let Err(failure) = machine.bootstrap(now, &self.digest, unsynced) {
            return self.handle_failure(host, &failure);
        }
        machine.record_start(now, logged, &mut self.report.cases);
        let (id, incarnation) = (machine.id, machine.incarnation);
        let corrected = machine.member.as_ref().map_or(0, Stepped::corrected_members);
        ensure(corrected == 0, Checker::State, || format!("{id:x} had a wrong member list"))?;
        let owner = *self.by_id.entry(id).or_insert(host);
        ensure(owner == host || self.copy == Some(host), Checker::Bootstrap, || {
            format!("two hosts have member {id:x}")
        })?;
        self.note_started_id(host);
        self.committed_state.raft.restarted(id);
        let pause = self.random.below(300_000);
        self.events.schedule_after(
            Duration::from_micros(pause),
            Event::BackgroundWork { host, incarnation },
        );
        self.step(host)
    }

    /// Handles the failure of a member, which must be caused by a disk failure or its removal.
    fn handle_failure(&mut self, host: HostIndex, failure: &Fatal) -> CheckResult {
        let is_old_copy = self.copy == Some(host)
            && matches!(failure, Fatal::UnreachedWithOldLog | Fatal::RolledBack);
        if is_old_copy && !self.is_forked {
            return self.switch_off(host);
        }
        if is_old_copy || (self.is_forked && matches!(failure, Fatal::AnotherHistory(_))) {
            return self.handle_fork(host, failure);
        }
        if matches!(failure, Fatal::RolledBack) {
            return self.handle_rollback(host);
        }
        if matches!(failure, Fatal::Removed) {
            return if self.heals() { self.handle_removal(host) } else { self.switch_off(host) };
        }
        let (machine, healer) = (&mut self.hosts[host], self.healers.get(host));
        if failure.is_damage() && healer.is_some_and(|healer| healer.has_damaged_files) {
            return self.handle_damage(host, failure);
        }
        let is_damaged = machine.bit_flips.explains(failure, machine.member.is_none())?;
        let process = healer.and_then(|healer| healer.process.as_ref());
        let has_disk_failed =
            machine.recording_disk.has_failed() || process.is_some_and(|it| it.disk.has_failed());
        ensure(is_damaged || has_disk_failed, Checker::Bootstrap, || {
            format!(
                "host {host} (member {:x}) failed without a disk failure: {failure}",
                machine.id
            )
        })?;
        self.report.failures += 1;
        let cut = machine.disk.is_off() || self.random.chance(1, 2);
        self.crash_host(host, cut)
    }

    /// Ends the process of a host for good.
    fn switch_off(&mut self, host: HostIndex) -> CheckResult {
        self.end_process(host, false);
        self.hosts[host].has_left = true;
        self.drop_connections(host)
    }

    fn end_process(&mut self, host: HostIndex, cut: bool) {
        if let Some(healer) = self.healers.get_mut(host) {
            healer.process = None;
        }
        self.hosts[host].crash(cut);
    }

    /// Crashes a process and schedules its restart.
    fn crash_host(&mut self, host: HostIndex, cut: bool) -> CheckResult {
        let longest = [300, 2000, 8000][self.random.index(3)];
        let downtime = if self.is_calm { 100 } else { 50 + self.random.below(longest) };
        self.crash_host_for(host, cut, downtime)
    }

    fn crash_host_for(&mut self, host: HostIndex, cut: bool, downtime_ms: u64) -> CheckResult {
        self.report
            .cases
            .record_if(cut && self.is_ahead_of_log(host), Case::PowerFailureWhileAhead);
        match cut {
            true => self.report.power_cuts += 1,
            false => self.report.kills += 1,
        }
        self.end_process(host, cut);
        if self.plan.bug == Some(ClusterBug::SkippedApply) && host == 0 {
            crate::file_damage::skip_an_entry(&self.hosts[host].disk);
        }
        self.hosts[host].disk.set_capacity(None);
        self.events.schedule_after(Duration::from_millis(downtime_ms), Event::Start { host });
        self.drop_connections(host)
    }

    /// Closes the connections to a host. Its peers notice it.
    fn drop_connections(&mut self, host: HostIndex) -> CheckResult {
        for watch in &mut self.watches {
            if watch.at.is_some_and(|(at, _)| at == host) && watch.is_connected() {
                watch.disconnect();
            }
        }
        for watch in self.v2.watchers.iter_mut().filter(|watch| watch.at == Some(host)) {
            watch.watcher.disconnect();
        }
        for peer in (0..self.hosts.len()).filter(|peer| *peer != host) {
            self.network.flap(host, peer);
            if self.hosts[peer].member.is_some() && !self.network.is_cut(host, peer) {
                let (delay, incarnation) = (self.network.delay(), self.hosts[peer].incarnation);
                self.events.schedule_after(
                    delay,
                    Event::ConnectionLost { host: peer, incarnation, peer: host },
                );
            }
        }
        self.disconnect_clients(host)
    }

    /// Steps a member and processes the results.
    fn step(&mut self, host: HostIndex) -> CheckResult {
        let now = self.now();
        if !self.hosts[host].is_running() {
            return Ok(());
        }
        self.report.steps += 1;
        self.run_jobs(host);
        self.update_streams(host);
        let transfers = self.begin_supervision(host);
        let stepped = self.hosts[host].step(now);
        if stepped.is_ok() {
            self.end_supervision(host, transfers)?;
        }
        let member = self.hosts[host].member.as_ref();
        self.report.delays += u64::from(member.is_some_and(|member| member.delays_proposals()));
        self.process_results(host, stepped)
    }

    /// Processes the results of a call to a member.
    fn process_results<T>(&mut self, host: HostIndex, done: Result<T, Fatal>) -> CheckResult {
        // A step that fails may have committed entries, which no other member may ever report.
        if self.is_checked(host) {
            self.committed_state.update(&self.hosts[host])?;
        }
        if let Err(failure) = done {
            self.deliver_results(host)?;
            return self.handle_failure(host, &failure);
        }
        if self.is_checked(host) {
            self.check_v2_keys(host)?;
        }
        self.check_learner_is_not_ahead(host)?;
        self.record_leader(host);
        self.record_expired_leases()?;
        self.send(host)?;
        self.schedule_sync(host);
        self.deliver_results(host)?;
        self.poll_renewals(host)?;
        self.poll_watchers(host)?;
        self.ship_backups(host)?;
        self.schedule_step(host);
        Ok(())
    }

    /// Returns whether a member must agree with the committed state.
    fn is_checked(&self, host: HostIndex) -> bool {
        !self.is_forked && self.copy != Some(host)
    }

    fn record_leader(&mut self, host: HostIndex) {
        if self.failover.lost.is_some()
            && let Some(member) = self.hosts[host].member.as_ref().filter(|member| member.leads())
        {
            self.failover.leads(self.events.now(), member.raft().hard_state.term.0);
        }
    }

    fn schedule_step(&mut self, host: HostIndex) {
        let machine = &mut self.hosts[host];
        let Some(member) = &machine.member else { return };
        let simulated_time_at =
            machine.clock.simulated_time_at(member.wake_at()).max(self.events.now());
        if machine.wake.is_none_or(|planned| simulated_time_at < planned) {
            machine.wake = Some(simulated_time_at);
            self.events.schedule_at(
                simulated_time_at,
                Event::Wake { host, incarnation: machine.incarnation },
            );
        }
    }

    fn schedule_sync(&mut self, host: HostIndex) {
        let machine = &mut self.hosts[host];
        let takes = machine.sync_duration.unwrap_or(Duration::from_millis(1));
        let Some(member) = &machine.member else { return };
        if member.next_sync().is_none() {
            machine.highest_synced_index =
                machine.highest_synced_index.max(member.raft().last_index.0);
        }
        if let Some(number) = member.next_sync().filter(|number| machine.syncing != *number) {
            machine.syncing = number;
            let spread = Duration::from_micros(self.random.below(takes.as_micros() as u64 + 1));
            let (incarnation, takes) = (machine.incarnation, takes / 2 + spread);
            self.events.schedule_after(takes, Event::Synced { host, incarnation, number });
        }
    }

    fn complete_sync(&mut self, host: HostIndex, number: u64) -> CheckResult {
        let Some(member) = self.hosts[host].member.as_mut() else { return Ok(()) };
        if member.next_sync() == Some(number) {
            member.sync();
        }
        self.step(host)
    }

    /// Does the work of a member's background threads.
    fn run_background_work(&mut self, host: HostIndex) -> CheckResult {
        let now = self.now();
        let local_time = self.hosts[host].clock.set(now);
        let limit = 1 + self.random.index(50);
        let seals = self.random.chance(1, 4);
        let Some(member) = self.hosts[host].member.as_mut() else { return Ok(()) };
        if seals {
            member.seal();
        }
        let done = member
            .commit_sealed()
            .and_then(|_| member.step_compaction(limit))
            .and_then(|_| member.vacuum(local_time))
            .and_then(|_| member.scrub(local_time));
        member.prepare_segment();
        if self.plan.flips_bits && !self.recovering && self.random.chance(1, 8) {
            let Host { bit_flips, disk, member, .. } = &mut self.hosts[host];
            member.iter().for_each(|member| bit_flips.flip(disk, member, &mut self.random));
        }
        let pause = Duration::from_millis(20 + self.random.below(400));
        let incarnation = self.hosts[host].incarnation;
        self.events.schedule_after(pause, Event::BackgroundWork { host, incarnation });
        self.check_removal(host);
        if let Err(failure) = done {
            return self.handle_failure(host, &failure);
        }
        self.step(host)
    }

    /// Connects a watcher to a random member. Sometimes it leaves a member that serves it well.
    fn connect_watcher(&mut self, watcher: usize) -> CheckResult {
        let members = if self.recovering { self.members() } else { Vec::new() };
        let at = match members.is_empty() {
            true => self.random.index(self.hosts.len()),
            // A random host may not find one of the few remaining members.
            false => members[self.random.index(members.len())],
        };
        let moves = self.random.chance(1, 3);
        let pause = Duration::from_millis(200 + self.random.below(3000));
        self.events.schedule_after(pause, Event::Watch { watcher });
        let watch = &mut self.watches[watcher];
        if watch.is_connected() && !moves || !self.hosts[at].is_running() {
            return Ok(());
        }
        let Some(member) = &self.hosts[at].member else { return Ok(()) };
        watch.connect(at, self.hosts[at].incarnation, member.views())?;
        watch.poll(self.timestamp, self.plan.bug)
    }

    fn poll_watchers(&mut self, host: HostIndex) -> CheckResult {
        for watch in &mut self.watches {
            if watch.at.is_some_and(|(at, _)| at == host) {
                watch.poll(self.timestamp, self.plan.bug)?;
            }
        }
        self.poll_v2_watchers(host)
    }
}
