//! Wrong clocks, lost objects and uploaders that hang, and the check that members notice them.

use std::time::Duration;

use pintle_backup::{Catalog, Routes};
use pintle_env::{Clock as _, Random};
use pintle_node::Stepped;

use super::restores::failure;
use super::{Backups, MAX_SKEW, Process};
use crate::cluster::Cluster;
use crate::cluster::cases::Case;
use crate::cluster::event_queue::HostIndex;
use crate::member_clock::WALL_CLOCK_START;
use crate::violation::{CheckResult, Checker, ensure};

/// The most by which a backup that counts as healthy may be behind its member. The member can only
/// measure this by its own clock, which may run slow.
const MAX_LAG: Duration = Duration::from_secs(10);
/// The limit from which `diagnose` warns.
const MAX_OVERDUE: Duration = Duration::from_secs(5);
/// The interval in which each member has a chance of a fault, and its claims are checked.
const INTERVAL: Duration = Duration::from_secs(1);

/// The kinds of faults that a seed has, and those that have occurred.
#[derive(Default)]
pub(super) struct Faults {
    pub(super) has_wrong_clocks: bool,
    loses_objects: bool,
    has_stalls: bool,
    /// The time by which the members must have noticed the last loss of an object.
    loss_deadline: Option<Duration>,
    /// The end of the last stall.
    pub(super) stalled_until: Duration,
    /// The end of the last stall, or of the last pause of a whole process that uploads.
    resumes_at: Duration,
}

impl Faults {
    pub(super) fn new(random: &mut Random) -> Self {
        let [has_wrong_clocks, loses_objects, has_stalls] = [(); 3].map(|()| random.chance(1, 3));
        Self { has_wrong_clocks, loses_objects, has_stalls, ..Self::default() }
    }

    pub(super) fn has_lost_objects(&self) -> bool {
        self.loss_deadline.is_some()
    }

    /// Returns whether the members may not have noticed the last loss yet.
    fn is_loss_new(&self, now: Duration) -> bool {
        self.loss_deadline.is_some_and(|deadline| now < deadline)
    }

    /// Notes that an uploader does not run until this time, and so finds no lost objects.
    fn note_interruption(&mut self, now: Duration, until: Duration) {
        self.resumes_at = self.resumes_at.max(until);
        if self.is_loss_new(now) {
            self.loss_deadline = self.loss_deadline.max(Some(until + MAX_LAG));
        }
    }
}

impl Cluster {
    /// Tells the check of the backups that the process of a host does not run until this time.
    pub(in crate::cluster) fn note_uploader_pause(&mut self, host: HostIndex, until: Duration) {
        let now = self.now();
        let Some(Backups { processes, faults, .. }) = &mut self.backups else { return };
        if processes.get(&host).is_some_and(|process| process.shipper.is_some()) {
            self.report.cases.record_if(faults.is_loss_new(now), Case::UploaderPausedAfterLoss);
            faults.note_interruption(now, until);
        }
    }
}

impl Backups {
    /// Returns the wall-clock time of a new process at the simulated time zero.
    pub(super) fn choose_clock(&mut self) -> Duration {
        let skew = Duration::from_millis(self.random.below(MAX_SKEW.as_millis() as u64));
        let error = Duration::from_secs([5, 3600, 30 * 24 * 3600][self.random.index(3)]);
        match self.random.below(if self.faults.has_wrong_clocks { 5 } else { 1 }) {
            3 => WALL_CLOCK_START + error,
            4 => WALL_CLOCK_START - error,
            _ => WALL_CLOCK_START + skew,
        }
    }

    /// Once in each interval, checks the health that a member reports, and may cause a fault.
    pub(super) fn check_and_disturb(
        &mut self,
        process: &mut Process,
        member: &Stepped,
        member_time: Duration,
        is_calm: bool,
    ) -> CheckResult {
        let now = self.clock.now();
        if now < process.next_check {
            return Ok(());
        }
        let raft = member.raft();
        if raft.soft_state.leader.is_none() {
            process.leaderless_at = Some(now);
            return Ok(());
        }
        process.next_check = now + INTERVAL;
        process.commits.push_back((member_time, raft.hard_state.commit.0));
        let due = process.commits.partition_point(|(time, _)| *time + MAX_LAG <= member_time);
        let newest_due = process.commits.drain(..due).next_back();
        // A member that resumes takes several steps at one instant, and its supervisor only one.
        match newest_due {
            Some(_) if process.leaderless_at == Some(now) => self.report.early_checks += 1,
            Some((_, index)) => self.check_health(process, member, index)?,
            None => {}
        }
        if is_calm || process.shipper.is_none() {
            return Ok(());
        }
        if self.faults.loses_objects && self.random.chance(1, 8) && self.target.lose_object() {
            self.faults.loss_deadline = Some(now.max(self.faults.resumes_at) + MAX_LAG);
            self.report.lost_objects += 1;
        }
        if self.faults.has_stalls && self.random.chance(1, 6) {
            process.stalled_until = now + Duration::from_millis(self.random.below(30_000));
            self.faults.stalled_until = self.faults.stalled_until.max(process.stalled_until);
            self.faults.note_interruption(now, process.stalled_until);
            self.report.stalls += 1;
        }
        Ok(())
    }

    /// Checks that a restore reaches an index, if the member reports a healthy backup.
    fn check_health(&mut self, process: &Process, member: &Stepped, index: u64) -> CheckResult {
        let health = member.backup_health(process.target);
        let is_new_loss = self.faults.is_loss_new(self.clock.now());
        if health.restorable_index.is_none() || health.overdue > MAX_OVERDUE || is_new_loss {
            return Ok(());
        }
        self.report.health_checks += 1;
        let catalog = self.read_catalog()?;
        let routes = Routes::find(&self.store, &catalog).map_err(failure)?;
        let reached = routes.all.iter().map(|route| route.end.index).max();
        ensure(reached >= Some(index), Checker::Backup, || {
            format!("a member reports {health:?}, but a restore reaches {reached:?}, not {index}")
        })
    }

    /// Returns the objects that `backup list` shows.
    pub(super) fn read_catalog(&self) -> CheckResult<Catalog> {
        let mut catalog = Catalog::read(&self.store).map_err(failure)?;
        if self.faults.has_lost_objects() {
            catalog.forget_broken_bases(&self.store).map_err(failure)?;
        }
        Ok(catalog)
    }
}
