//! Several clusters that upload to one target: drills, clones, wipes, restores and claims.
//!
//! Each cluster is one state machine, and each write has a key of its own. After each action, all
//! clusters that run finish their uploads and check their status. These must hold then:
//!
//! 1. If a cluster reports that it is the owner, a plain restore gives exactly its keys.
//! 2. A plain restore fails, or lacks only writes that an operator has given up: by a later
//!    restore, or by a claim for another cluster.
//! 3. A cluster prunes only if it lacks no other writes either, and only runs of its own past.

mod site;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pintle_backup::{
    Catalog, Directory, Error, Keys, Plan, Point, Retention, Routes, RunId, Store, TargetStatus,
    UnixMillis, Uploader,
};
use pintle_env::{Clock as _, ManualClock, Random, SimDisk};

use crate::violation::{CheckResult, Checker, Violation, ensure};
use site::{Site, Writes};

const ACTIONS: u64 = 40;
const MAX_RUNNING: usize = 3;

/// A fault that an earlier design had.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TargetBug {
    /// A restore takes the run that has uploaded last.
    RestoreByClock,
    /// A member prunes all runs with the id of its cluster.
    PruneByClusterId,
    /// A member reports health as long as its uploads work.
    HealthWithoutOwner,
}

/// The numbers of things that have happened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TargetReport {
    /// Plain restores that have given the keys of a cluster that reports health.
    pub healthy_restores: u64,
    /// Plain restores that have asked for a choice.
    pub refusals: u64,
    /// Restored clusters that have become the owner without a claim.
    pub successions: u64,
    pub claims: u64,
    /// Claims that were repeated, because the first one has revealed a clone.
    pub second_claims: u64,
    /// Runs that have moved to another history.
    pub moves: u64,
    /// Objects that were pruned.
    pub pruned: u64,
}

struct World {
    random: Random,
    bug: Option<TargetBug>,
    clock: ManualClock,
    store: Store,
    /// All clusters so far, also those that are stopped for good.
    sites: Vec<Site>,
    /// The writes that each run has uploaded.
    uploaded: BTreeMap<RunId, Writes>,
    /// The number of writes so far, and of those from before the last restore.
    writes: u64,
    writes_before_restore: u64,
    report: TargetReport,
}

/// Runs the actions of a seed.
pub fn run_shared_target(seed: u64, bug: Option<TargetBug>) -> Result<TargetReport, Violation> {
    let target = Directory::new(Arc::new(SimDisk::new(seed)), "/backup".into());
    let mut world = World {
        random: Random::new(seed),
        bug,
        clock: ManualClock::default(),
        store: Store::new(Arc::new(target), Keys::default()),
        sites: Vec::new(),
        uploaded: BTreeMap::new(),
        writes: 0,
        writes_before_restore: 0,
        report: TargetReport::default(),
    };
    for action in 0..ACTIONS {
        let checked = world.act().and_then(|()| world.check());
        checked.map_err(|(checker, what)| Violation { seed, action, checker, what })?;
    }
    Ok(world.report)
}

fn failure(error: impl ToString) -> (Checker, String) {
    (Checker::Backup, error.to_string())
}

impl World {
    fn running(&self) -> Vec<usize> {
        (0..self.sites.len()).filter(|at| self.sites[*at].runs()).collect()
    }

    fn act(&mut self) -> CheckResult {
        self.clock.advance(Duration::from_secs(1 + self.random.below(900)));
        if self.sites.is_empty() {
            return self.add(Site::empty(1)?);
        }
        let (running, any) = (self.running(), self.random.index(self.sites.len()));
        let one = running.get(self.random.index(running.len().max(1))).copied();
        let has_room = running.len() < MAX_RUNNING;
        match (self.random.below(20), one) {
            (0..8, Some(at)) => {
                self.writes += 1;
                self.sites[at].write(self.writes)
            }
            (8..11, Some(at)) => {
                self.sites[at].stop();
                Ok(())
            }
            (11 | 12, Some(at)) => self.claim(at),
            (13, _) if has_room => self.add(self.sites[any].copy()?),
            (14, _) if has_room => self.add(Site::empty(self.sites[any].identity.cluster_id)?),
            (15 | 16, _) if has_room => self.restore(),
            _ if has_room || self.sites[any].runs() => {
                self.sites[any].start(&self.store, &self.clock, &mut self.random)
            }
            _ => Ok(()),
        }
    }

    fn add(&mut self, mut site: Site) -> CheckResult {
        site.start(&self.store, &self.clock, &mut self.random)?;
        self.sites.push(site);
        Ok(())
    }

    /// Starts a cluster from any point, as a real restore or as a drill.
    fn restore(&mut self) -> CheckResult {
        let catalog = Catalog::read(&self.store).map_err(failure)?;
        let routes = Routes::find(&self.store, &catalog).map_err(failure)?;
        let route = &routes.all[self.random.index(routes.all.len())];
        let points =
            [Point::Newest, Point::Revision(route.end.revision), Point::Time(route.end.time)];
        let (point, run) = (points[self.random.index(3)], route.last_run());
        let plan = routes.plan(point, None).or_else(|_| routes.plan(point, Some(run)));
        let Ok(plan) = plan else { return Ok(()) };
        let mut site = Site::restored(&routes, &plan, self.random.next_u64())?;
        if self.random.chance(1, 4) {
            // A snapshot file does not tell where it is from.
            site.identity.source = None;
        }
        self.writes_before_restore = self.writes;
        self.add(site)?;
        let status = self.settle()?.remove(&(self.sites.len() - 1));
        self.report.successions += u64::from(matches!(status, Some(TargetStatus::Owner(_))));
        Ok(())
    }

    fn claim(&mut self, at: usize) -> CheckResult {
        self.report.claims += 1;
        let was_ended = self.sites[at].is_ended;
        self.sites.iter_mut().enumerate().for_each(|(other, site)| site.is_ended = other != at);
        // The second attempt is in a new history.
        for _ in 0..2 {
            self.settle()?;
            let (catalog, site) =
                (Catalog::read(&self.store).map_err(failure)?, &mut self.sites[at]);
            let (store, identity, run) = (&self.store, &site.identity, site.run());
            match (Uploader { store, catalog: &catalog, identity, run, listable_index: 0 })
                .claim(site.applied())
                .map_err(failure)?
            {
                Some(number) => site.move_to(number, &self.store, &mut self.random),
                None => break,
            }
        }
        let status = self.settle()?.remove(&at);
        // Clones stay in a history that a claim has ended, and leave it only when it counts again.
        if was_ended && matches!(status, Some(TargetStatus::Disputed(_))) {
            self.report.second_claims += 1;
            return self.claim(at);
        }
        ensure(matches!(status, Some(TargetStatus::Owner(_))), Checker::Backup, || {
            format!("after its claim, cluster {at} has the status {status:?}")
        })
    }

    /// Lets the clusters upload and check until none moves to another history. Returns their
    /// statuses.
    fn settle(&mut self) -> CheckResult<BTreeMap<usize, TargetStatus>> {
        for _ in 0..2 * MAX_RUNNING {
            for at in self.running() {
                let site = &mut self.sites[at];
                site.upload(&self.clock).map_err(failure)?;
                self.uploaded.extend(site.run().map(|run| (run, site.writes())));
            }
            let (catalog, mut statuses) =
                (Catalog::read(&self.store).map_err(failure)?, BTreeMap::new());
            for at in self.running() {
                match self.sites[at].check(&self.store, &catalog).map_err(failure)? {
                    TargetStatus::WrongHistory(number) => {
                        self.report.moves += 1;
                        self.sites[at].move_to(number, &self.store, &mut self.random);
                    }
                    TargetStatus::Unknown | TargetStatus::Unlisted => {}
                    status => drop(statuses.insert(at, status)),
                }
            }
            if statuses.len() == self.running().len() {
                return Ok(statuses);
            }
        }
        Err(failure("the clusters find no status"))
    }

    fn check(&mut self) -> CheckResult {
        let statuses = self.settle()?;
        let catalog = Catalog::read(&self.store).map_err(failure)?;
        let store = self.store.clone();
        let routes = Routes::find(&store, &catalog).map_err(failure)?;
        let restored = match self.plan_plain_restore(&routes) {
            Ok(plan) => Some(Site::restored(&routes, &plan, 0)?.writes()),
            Err(Error::Disputed(_)) => None,
            Err(error) => return Err(failure(error)),
        };
        self.report.refusals += u64::from(restored.is_none());
        restored.iter().try_for_each(|writes| self.check_complete("a restore", writes))?;
        for (at, status) in statuses {
            let is_owner = matches!(status, TargetStatus::Owner(_));
            if is_owner || self.bug == Some(TargetBug::HealthWithoutOwner) {
                self.report.healthy_restores += 1;
                ensure(restored == Some(self.sites[at].writes()), Checker::Backup, || {
                    format!("cluster {at} reports health, but a restore gives {restored:?}")
                })?;
            }
            if self.random.chance(1, 3) {
                self.prune(at, &routes, &status)?;
            }
        }
        Ok(())
    }

    fn plan_plain_restore(&self, routes: &Routes<'_>) -> Result<Plan, Error> {
        let last = routes.all.iter().max_by_key(|route| route.end.time);
        let last = last.filter(|_| self.bug == Some(TargetBug::RestoreByClock));
        routes.plan(Point::Newest, last.map(pintle_backup::Route::last_run))
    }

    /// Checks that these writes have all others that no operator has given up.
    fn check_complete(&self, who: &str, writes: &Writes) -> CheckResult {
        let counting = self.sites.iter().filter(|site| !site.is_ended).flat_map(Site::writes);
        let missing: BTreeSet<_> = counting
            .filter(|write| *write > self.writes_before_restore && !writes.contains(write))
            .collect();
        ensure(missing.is_empty(), Checker::Backup, || {
            format!("{who} lacks the writes {missing:?}")
        })
    }

    fn prune(&mut self, at: usize, routes: &Routes<'_>, status: &TargetStatus) -> CheckResult {
        let time = Duration::from_secs(1 + self.random.below(3000));
        let groups = match *status {
            _ if self.bug == Some(TargetBug::PruneByClusterId) => {
                self.find_old_runs(at, routes, time)
            }
            TargetStatus::Owner(own) => {
                pintle_backup::find_expired(routes, own, Retention { time, daily_bases: 0 })
            }
            _ => return Ok(()),
        };
        let (groups, own) = (groups.map_err(failure)?, self.sites[at].writes());
        for name in groups.iter().flatten() {
            self.check_complete("a cluster that prunes", &own)?;
            let uploaded = RunId::of_object(name).and_then(|run| self.uploaded.get(&run));
            ensure(uploaded.is_some_and(|writes| writes.is_subset(&own)), Checker::Backup, || {
                format!("a cluster that prunes deletes {name}, which has the writes {uploaded:?}")
            })?;
            self.report.pruned += 1;
        }
        self.store.delete(&groups, &|_| {}).map_err(failure)
    }

    fn find_old_runs(
        &self,
        at: usize,
        routes: &Routes<'_>,
        age: Duration,
    ) -> Result<Vec<Vec<String>>, Error> {
        let oldest = UnixMillis::new(self.clock.unix().saturating_sub(age));
        let mut runs = routes.catalog.runs.iter();
        let old = runs.find(|run| {
            run.id.cluster_id == self.sites[at].identity.cluster_id
                && run.end().is_some_and(|end| end.time < oldest)
        });
        old.map_or(Ok(Vec::new()), |run| pintle_backup::find_objects_of_run(&self.store, run))
    }
}
