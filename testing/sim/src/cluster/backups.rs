//! Members that ship to one target while the cluster has its faults, and the target has others.

mod faults;
mod restores;
mod target;

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU64;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pintle_backup::{
    Buffer, Identity, Keys, LossSearch, Merging, RunId, Shipper, ShipperOptions, Store, UnixMillis,
};
use pintle_env::{Clock as _, ManualClock, Random};
use pintle_node::{BackupEvent, BackupTargetId, Image, PendingImage, Stepped};

use super::cases::Case;
use super::event_queue::HostIndex;
use super::supervision::STEP_INTERVAL;
use super::{Cluster, ClusterBug};
use crate::member_clock::{MemberClock, WALL_CLOCK_START};
use crate::violation::CheckResult;
use faults::Faults;
use target::FlakyTarget;

/// The most by which the clock of a shipper is ahead of the simulated time, unless it is wrong.
const MAX_SKEW: Duration = Duration::from_millis(200);
/// The most steps that a shipper takes in a row once the faults have ended. Each uploads one part,
/// and an idle sole member runs the shipper too seldom for a large base.
const CALM_STEPS: usize = 10;

/// The numbers of things that runs have done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BackupReport {
    /// Restores whose result was compared.
    pub restores: u64,
    /// Those of them that went from one run to another.
    pub crossings: u64,
    /// Points that were refused.
    pub refusals: u64,
    /// Runs that ended for a missed entry.
    pub gaps: u64,
    /// Bases that a verification has compared with the log.
    pub compared_bases: u64,
    /// Objects that were pruned.
    pub pruned: u64,
    /// Objects that the target has lost.
    pub lost_objects: u64,
    /// Times that an uploader has hung.
    pub stalls: u64,
    /// Reports of a healthy backup that were compared with the target.
    pub health_checks: u64,
    /// Checks that were left out, because the supervisor did not know the leader yet.
    pub early_checks: u64,
}

/// The times at which a process has applied entries, by index.
type ApplyTimes = Arc<Mutex<BTreeMap<u64, UnixMillis>>>;

pub(super) struct Backups {
    random: Random,
    clock: ManualClock,
    target: Arc<FlakyTarget>,
    store: Store,
    /// Whether all members ship, as to a directory.
    is_shared_by_all: bool,
    /// The number of object sizes from which a shipper gets one: 2 kB, 4 kB, 8 kB and so on.
    object_sizes: u64,
    faults: Faults,
    bug: Option<ClusterBug>,
    processes: BTreeMap<HostIndex, Process>,
    apply_times: BTreeMap<RunId, ApplyTimes>,
    /// The time at which each entry was first seen to be committed, from index 1 on.
    commit_times: Vec<UnixMillis>,
    report: BackupReport,
}

/// The backups of one start of a member.
struct Process {
    incarnation: u64,
    buffer: Buffer,
    apply_times: ApplyTimes,
    target: BackupTargetId,
    shipper: Option<Shipper>,
    image: Option<PendingImage>,
    search: Option<LossSearch>,
    /// Whether the shipper has asked for an entry that is not proposed yet.
    wants_entry: bool,
    log_interval: Duration,
    next_step: Duration,
    /// The time until which the thread that uploads hangs.
    stalled_until: Duration,
    next_check: Duration,
    /// The last time at which a check has found the member without a leader.
    leaderless_at: Option<Duration>,
    /// Its recent commit indexes, each with the time that the member's clock showed.
    commits: VecDeque<(Duration, u64)>,
}

struct Member<'a> {
    stepped: &'a mut Stepped,
    image: &'a mut Option<PendingImage>,
    committed: u64,
    wants_entry: &'a mut bool,
}

impl BackupReport {
    pub(super) fn add(&mut self, other: &Self) {
        self.restores += other.restores;
        self.crossings += other.crossings;
        self.refusals += other.refusals;
        self.gaps += other.gaps;
        self.compared_bases += other.compared_bases;
        self.pruned += other.pruned;
        self.lost_objects += other.lost_objects;
        self.stalls += other.stalls;
        self.health_checks += other.health_checks;
        self.early_checks += other.early_checks;
    }
}

impl Backups {
    pub(super) fn new(mut random: Random, bug: Option<ClusterBug>) -> Self {
        let clock = ManualClock::default();
        let is_shared_by_all = random.chance(1, 4);
        let target = Arc::new(FlakyTarget::new(random.split(), clock.clone()));
        let keys = Keys::parse("7".repeat(64).as_bytes()).ok().filter(|_| random.chance(1, 2));
        Self {
            store: Store::new(Arc::clone(&target) as _, keys.unwrap_or_default()),
            is_shared_by_all,
            object_sizes: 7,
            faults: Faults::new(&mut random),
            random,
            clock,
            target,
            bug,
            processes: BTreeMap::new(),
            apply_times: BTreeMap::new(),
            commit_times: Vec::new(),
            report: BackupReport::default(),
        }
    }

    pub(super) fn with_smallest_objects(random: Random) -> Self {
        Self { object_sizes: 1, ..Self::new(random, None) }
    }

    fn start_process(&mut self, member: &mut Stepped, incarnation: u64) -> Process {
        let clock = MemberClock::new(self.clock.clone(), self.choose_clock());
        let log_interval = Duration::from_millis(100 + self.random.below(900));
        let max_bytes = [8 << 10, 1 << 20, 1 << 20][self.random.index(3)];
        let buffer = Buffer::new(Arc::new(clock.clone()), max_bytes);
        let (mut tap, apply_times) =
            (pintle_backup::tap(vec![buffer.clone()], member.views()), ApplyTimes::default());
        let (times, is_bug_planted) =
            (Arc::clone(&apply_times), self.bug == Some(ClusterBug::AlteredBackup));
        member.set_tap(Box::new(move |mut entry, state| {
            let time = UnixMillis::new(clock.unix());
            times.lock().unwrap_or_else(PoisonError::into_inner).insert(entry.index(), time);
            if is_bug_planted {
                restores::alter_value(&mut entry);
            }
            tap(entry, state);
        }));
        Process {
            incarnation,
            buffer,
            apply_times,
            target: member.add_backup_target(!self.is_shared_by_all, log_interval),
            shipper: None,
            image: None,
            search: None,
            wants_entry: false,
            log_interval,
            next_step: Duration::ZERO,
            stalled_until: Duration::ZERO,
            next_check: Duration::ZERO,
            leaderless_at: None,
            commits: VecDeque::new(),
        }
    }

    /// Begins or ends the uploads of a member, as its supervisor has decided.
    fn follow_supervisor(&mut self, process: &mut Process, member: &Stepped) {
        if let Some(index) = member.backup_health(process.target).restorable_index
            && process.shipper.is_none()
        {
            process.buffer.note_uploaded(index);
        }
        if !member.uploads(process.target) {
            (process.shipper, process.image) = (None, None);
        } else if process.shipper.is_none() {
            let options = ShipperOptions {
                identity: Identity { cluster_id: member.cluster_id(), ..Identity::default() },
                log_interval: process.log_interval,
                full_interval: Duration::from_secs(2 + self.random.below(20)),
                search_interval: Duration::from_secs(5),
                max_log_bytes: 64 << 10,
                object_bytes: NonZeroU64::MIN
                    .saturating_add(2000 << self.random.below(self.object_sizes)),
                merging: Merging {
                    max_count: [0, 3, 10][self.random.index(3)],
                    uses_windows: !self.is_shared_by_all,
                    deletes: self.is_shared_by_all || self.random.chance(2, 3),
                },
                spool: None,
                label: None,
            };
            let (store, buffer) = (self.store.clone(), process.buffer.clone());
            process.shipper = Some(Shipper::new(store, buffer, options, self.random.split()));
        }
    }

    fn step(&mut self, process: &mut Process, stepped: &mut Stepped) {
        let (now, committed) = (self.clock.now(), self.commit_times.len() as u64);
        let Some(shipper) = process.shipper.as_mut().filter(|_| now >= process.next_step) else {
            return;
        };
        let before = shipper.status();
        let Process { image, wants_entry, .. } = process;
        let pause = shipper.step(&mut Member { stepped, image, committed, wants_entry });
        if pause.is_ok() {
            // A step lies between the start of a search and its listing, as with a thread.
            if let Some(search) = process.search.take() {
                shipper.end_search(search.run());
            }
            process.search = shipper.begin_search();
        }
        let status = shipper.status();
        self.report.gaps += status.gaps - before.gaps;
        self.apply_times.extend(status.run.map(|run| (run, Arc::clone(&process.apply_times))));
        let event = if pause.is_ok() { BackupEvent::UploadsWork } else { BackupEvent::UploadsFail };
        stepped.note_backup_event(process.target, event);
        if status.has_progress_since(&before) {
            let excess = if self.bug == Some(ClusterBug::FalseBackupHealth) { 1000 } else { 0 };
            let index = status.logged_index.map(|index| index + excess);
            stepped.note_backup_event(process.target, BackupEvent::Restorable(index));
        }
        process.next_step = now + pause.unwrap_or(Duration::from_millis(300));
    }
}

impl Cluster {
    /// Sets the clock of the backups, before a member applies entries that get its time.
    pub(super) fn advance_backup_clock(&self) {
        if let Some(Backups { clock, .. }) = &self.backups {
            clock.advance(self.now().saturating_sub(clock.now()));
        }
    }

    /// Lets the last uploads end, and restores random points.
    pub(super) fn check_backups(&mut self) -> CheckResult {
        let begun = self.now();
        // An uploader can begin to hang during this wait.
        while let Some(Backups { faults, .. }) = &self.backups {
            let stalled_until = faults.stalled_until;
            self.run_until(begun.max(stalled_until) + Duration::from_secs(10))?;
            if self.backups.as_ref().is_some_and(|it| it.faults.stalled_until == stalled_until) {
                break;
            }
        }
        let Some(mut backups) = self.backups.take() else { return Ok(()) };
        backups.check(self)?;
        self.report.backups = backups.report;
        Ok(())
    }

    /// Returns whether one member uploads to a bucket, or each one to a directory.
    pub(super) fn has_right_uploaders(&self) -> bool {
        let Some(backups) = &self.backups else { return true };
        let members = self.members();
        let processes = members.iter().filter_map(|at| backups.processes.get(at));
        let uploaders = processes.filter(|process| process.shipper.is_some()).count();
        uploaders == if backups.is_shared_by_all { members.len() } else { 1 }
    }

    /// Stops the backups of a member, which may hold its db file open.
    pub(super) fn stop_backups(&mut self, host: HostIndex) {
        if let Some(backups) = &mut self.backups {
            backups.processes.remove(&host);
        }
    }

    /// Runs the backups of a member that has made a step.
    pub(super) fn ship_backups(&mut self, host: HostIndex) -> CheckResult {
        let (now, committed) = (self.now(), self.committed_state.committed() as usize);
        let Some(backups) = &mut self.backups else { return Ok(()) };
        backups.commit_times.resize(committed, UnixMillis::new(WALL_CLOCK_START + now));
        backups.target.set_healthy(self.recovering);
        backups.processes.retain(|at, it| it.incarnation == self.hosts[*at].incarnation);
        let process = backups.processes.remove(&host);
        let machine = &mut self.hosts[host];
        let Some(member) = &mut machine.member else { return Ok(()) };
        let mut process =
            process.unwrap_or_else(|| backups.start_process(member, machine.incarnation));
        // The faults of backups also meet a cluster that has just recovered from its own.
        let is_calm = now > self.plan.time + Duration::from_secs(3);
        if now >= process.stalled_until {
            backups.follow_supervisor(&mut process, member);
            for _ in 0..if is_calm { CALM_STEPS } else { 1 } {
                backups.step(&mut process, member);
            }
        }
        if std::mem::take(&mut process.wants_entry) {
            let request = pintle_node::no_op_request();
            self.committed_state.record_proposal(member.propose(request.clone()), request)?;
        }
        let is_overdue = !member.backup_health(process.target).overdue.is_zero();
        let is_on_slow_clock =
            is_overdue && machine.clock.is_slow() && now < backups.faults.stalled_until;
        self.report.cases.record_if(is_on_slow_clock, Case::OverdueOnSlowClock);
        // A member reports the health that its supervisor has last seen.
        let checked = match machine.next_supervision == now + STEP_INTERVAL {
            true => {
                backups.check_and_disturb(&mut process, member, machine.clock.read(now), is_calm)
            }
            false => Ok(()),
        };
        backups.processes.insert(host, process);
        checked
    }
}

impl pintle_backup::Member for Member<'_> {
    fn applied(&self) -> u64 {
        self.stepped.applied().index
    }

    fn is_up_to_date(&mut self) -> bool {
        self.stepped.raft().soft_state.leader.is_some() && self.applied() >= self.committed
    }

    fn add_entry(&mut self) {
        *self.wants_entry = true;
    }

    fn poll_image(&mut self) -> Option<Image> {
        PendingImage::poll(self.image, || self.stepped.request_image())
    }
}
