//! The choice of the base and the entries for a point.

use std::cmp::Reverse;
use std::fmt;

use crate::comparison::Comparison;
use crate::segment::{self, Record};
use crate::{
    BaseName, Error, HistoryId, Ownership, Position, Route, Routes, Run, RunId, SegmentName,
    UnixMillis, find_owner,
};

/// A state to restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Point {
    Newest,
    /// The state after the entry that has made this revision.
    Revision(i64),
    /// The state after all entries that any shipping member had applied at this time.
    Time(UnixMillis),
}

/// The objects that lead to a point.
#[derive(Debug, Clone)]
pub struct Plan {
    pub history: HistoryId,
    pub base: BaseName,
    pub segments: Vec<SegmentName>,
    /// The replay stops after the entry with this index.
    pub end: Position,
}

impl fmt::Display for Point {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Newest => write!(out, "the newest state"),
            Self::Revision(revision) => write!(out, "revision {revision}"),
            Self::Time(time) => write!(out, "the state at {time}"),
        }
    }
}

impl Plan {
    /// Returns the run in which it ends.
    pub fn last_run(&self) -> RunId {
        self.segments.last().map_or(self.base.run, |segment| segment.run)
    }

    /// Returns the token for the members of a cluster that each restore this plan, with this new
    /// revision. Members that have restored different points get different ids, and refuse each
    /// other.
    pub fn cluster_token(&self, given: &str, revision: i64) -> String {
        let (former_id, end) = (self.base.run.cluster_id, self.end);
        format!("{given}-restored-{former_id:x}-{}-{}-{revision}", end.index, end.revision)
    }
}

impl Route {
    /// Returns the plan that replays all of it.
    pub fn whole(&self) -> Plan {
        Plan {
            history: self.history,
            base: self.base,
            segments: self.segments.clone(),
            end: self.end,
        }
    }

    /// Returns whether its base or one of its segments is from this run.
    pub fn has_run(&self, id: RunId) -> bool {
        self.base.run == id || self.segments.iter().any(|segment| segment.run == id)
    }

    /// Returns a key that is highest for the route that gets furthest, with the shortest replay.
    pub(crate) fn rank(&self) -> (u64, u64, UnixMillis) {
        (self.end.index, self.base.position.index, self.end.time)
    }

    /// Returns the plan up to a point, if it has that.
    pub(crate) fn until(&self, end: Position) -> Option<Plan> {
        let count = match end.index.checked_sub(self.base.position.index)? {
            0 => 0,
            _ => self.segments.iter().position(|segment| segment.end.index >= end.index)? + 1,
        };
        let segments = self.segments[..count].to_vec();
        Some(Plan { history: self.history, base: self.base, segments, end })
    }
}

impl Routes<'_> {
    /// Returns the owner of the target.
    pub fn owner(&self) -> Result<Ownership, Error> {
        find_owner(self.store, self.catalog)
    }

    /// Returns the plan for a point, by the routes of one run if there is one. Otherwise it is a
    /// point of the owner, or one from before the restore that has led to the owner.
    pub fn plan(&self, point: Point, run: Option<RunId>) -> Result<Plan, Error> {
        let owner = if run.is_none() { self.owner_at(point)? } else { None };
        let routes = self.of_run_or_owner(run);
        if routes.is_empty() {
            return Err(Error::Empty);
        }
        let plan = match point {
            Point::Newest => self.plan_newest(&routes, owner)?,
            Point::Revision(revision) => self.plan_revision(&routes, revision)?,
            Point::Time(time) if run.is_some() => self.plan_time(&routes, time)?,
            Point::Time(time) => self.plan_certain_time(&routes, time)?,
        };
        if let Some(plan) = plan.as_ref().filter(|_| run.is_none() && owner.is_none()) {
            self.check_before_dispute(point, plan)?;
        }
        let has_other_runs = run.is_none() && (plan.is_some() || routes.len() < self.all.len());
        match plan {
            Some(plan) if run.is_some() || self.needs_no_choice(point, &plan)? => Ok(plan),
            _ => Err(Error::NotRestorable {
                point,
                nearest: nearest(&routes, point),
                has_other_runs,
            }),
        }
    }

    /// Returns whether a user who has named no run can only mean this plan.
    fn needs_no_choice(
        &self,
        point: Point,
        Plan { history, end, .. }: &Plan,
    ) -> Result<bool, Error> {
        let Self { store, catalog, .. } = self;
        let is_reused =
            matches!(point, Point::Revision(_)) && catalog.may_be_reused(*history, end.revision);
        Ok(!is_reused
            && catalog.is_in_lineage(store, &catalog.contenders(), *history, end.index)?)
    }

    /// Returns the routes of a run. Without one, returns those of each history that may be the
    /// owner, and of the histories from which that was restored.
    pub fn of_run_or_owner(&self, run: Option<RunId>) -> Vec<&Route> {
        let lineage = self.catalog.lineage(&self.catalog.contenders());
        let routes = self.all.iter().filter(|route| match run {
            Some(id) => route.has_run(id),
            None => {
                lineage.get(&route.history).is_some_and(|last| route.base.position.index <= *last)
            }
        });
        routes.collect()
    }

    /// Checks that no other cluster had begun to upload at the point of a plan. Its own source
    /// counts too, since that may have gone on beside it.
    fn check_before_dispute(&self, point: Point, plan: &Plan) -> Result<(), Error> {
        let catalog = self.catalog;
        let time = if let Point::Time(time) = point { time } else { plan.end.time };
        let mut others = catalog
            .lineage(&catalog.contenders())
            .into_keys()
            .filter(|other| *other != plan.history);
        let has_rival = others.any(|other| catalog.runs_of(other).any(|run| run.id.start <= time));
        // A clone within the same history is a candidate of its own.
        self.owner_at(if has_rival { Point::Newest } else { Point::Time(time) }).map(drop)
    }

    /// Returns the owner. A target without one still has the points from before its dispute. The
    /// time of a revision is only known once it is planned.
    fn owner_at(&self, point: Point) -> Result<Option<HistoryId>, Error> {
        let candidates = match self.owner()? {
            Ownership::Empty => return Err(Error::Empty),
            Ownership::Owned(owner) => return Ok(Some(owner)),
            Ownership::Disputed(candidates) => candidates,
        };
        let needs_choice = match point {
            Point::Newest => true,
            Point::Revision(_) => false,
            Point::Time(time) => {
                candidates.iter().filter(|candidate| candidate.start <= time).count() > 1
            }
        };
        match needs_choice || self.catalog.contenders().is_empty() {
            true => Err(Error::Disputed(candidates)),
            false => Ok(None),
        }
    }

    /// Returns the highest revision that any object names, except those of one cluster.
    pub fn highest_revision(&self, except_cluster: Option<u64>) -> i64 {
        let runs = self.catalog.runs.iter().filter(|run| Some(run.id.cluster_id) != except_cluster);
        runs.filter_map(Run::end).map(|end| end.revision).max().unwrap_or(0)
    }

    /// `owner` is `None` if the user has chosen a run.
    fn plan_newest(
        &self,
        routes: &[&Route],
        owner: Option<HistoryId>,
    ) -> Result<Option<Plan>, Error> {
        let best = routes.iter().max_by_key(|route| (Some(route.history) == owner, route.rank()));
        let Some(best) = best else { return Ok(None) };
        let (run, nearest, plan) = (best.last_run(), best.end, best.whole());
        if self.run(run).segments.last().is_some_and(|last| last.end.index > nearest.index) {
            return Ok(None);
        }
        let incomplete = match owner {
            None => None,
            Some(owner) if owner == plan.history => {
                self.runs_with_newer_data(&plan).find(|id| *id != run)
            }
            Some(owner) => self.catalog.runs_of(owner).last().map(|run| run.id),
        };
        match incomplete {
            Some(incomplete) => Err(Error::NewerData { incomplete, run, nearest }),
            None => Ok(Some(plan)),
        }
    }

    /// Returns the runs of the same history whose objects show data after the end of a plan. Only
    /// the index counts all changes: those of v2 keys, users and leases have no revision.
    pub fn runs_with_newer_data(&self, plan: &Plan) -> impl Iterator<Item = RunId> {
        let runs = self.catalog.runs_of(plan.history);
        runs.filter(|run| run.highest_index() > plan.end.index).map(|run| run.id)
    }

    fn plan_revision(&self, routes: &[&Route], revision: i64) -> Result<Option<Plan>, Error> {
        let point = Point::Revision(revision);
        let mut found: Option<(&Route, Plan, Record)> = None;
        let has_entry = |route: &&&Route| {
            (route.base.position.revision + 1..=route.end.revision).contains(&revision)
        };
        let mut unread = Vec::new();
        for route in routes.iter().rev().filter(has_entry) {
            let at = route.segments.partition_point(|segment| segment.end.revision < revision);
            let records = match segment::read(self.store, &route.segments[at]) {
                Err(error) if error.unreadable_object().is_some() => {
                    unread.push((route, error));
                    continue;
                }
                records => records?,
            };
            let Some(record) = records.into_iter().find(|record| record.revision == revision)
            else {
                continue;
            };
            match &found {
                None => found = route.until(record.position()).map(|plan| (*route, plan, record)),
                Some((_, _, first)) if first.entry == record.entry => {}
                Some((first, ..)) => return Err(ambiguous(point, &[first, route])),
            }
        }
        // A route that cannot be read may be of another history, which the user may mean.
        for (route, error) in unread {
            match &found {
                Some((chosen, ..)) if self.is_same(chosen, route)? => {}
                _ => return Err(error),
            }
        }
        let at_bases = routes.iter().filter(|route| route.base.position.revision == revision);
        let at_base = at_bases.clone().next().map(|route| {
            let (history, base, end) = (route.history, route.base, route.base.position);
            (*route, Plan { history, base, segments: Vec::new(), end })
        });
        let Some((chosen, plan)) = found.map(|(route, plan, _)| (route, plan)).or(at_base) else {
            return Ok(None);
        };
        for other in at_bases {
            if chosen.history != other.history && !self.is_same(chosen, other)? {
                return Err(ambiguous(point, &[chosen, other]));
            }
        }
        Ok(Some(plan))
    }

    /// Checks that the manifest of a base can be read, and that all its parts are listed.
    pub fn check_base(&self, base: &BaseName) -> Result<(), Error> {
        self.run(base.run).check_base(self.store, base)
    }

    fn compare_routes(&self, one: &Route, other: &Route) -> Result<Comparison, Error> {
        let index = one.end.index.min(other.end.index);
        self.compare(self.run(one.last_run()), self.run(other.last_run()), index)
    }

    pub(crate) fn is_same(&self, one: &Route, other: &Route) -> Result<bool, Error> {
        Ok(matches!(self.compare_routes(one, other)?, Comparison::Same(_)))
    }

    pub(crate) fn differ(&self, one: &Route, other: &Route) -> Result<bool, Error> {
        Ok(self.compare_routes(one, other)? == Comparison::Different)
    }
}

pub(crate) fn ambiguous(point: Point, routes: &[&Route]) -> Error {
    Error::Ambiguous { point, runs: describe_ends(routes) }
}

fn describe_ends(routes: &[&Route]) -> Vec<String> {
    let mut ends: Vec<_> = routes.iter().map(|route| (route.last_run(), route.end)).collect();
    ends.sort_by_key(|(_, end)| Reverse(end.time));
    ends.iter().map(|(run, end)| format!("{run}, up to {end}")).collect()
}

/// Returns the last restorable point before this one, and the first one after it.
fn nearest(routes: &[&Route], point: Point) -> Vec<Position> {
    let offset = |position: &Position| match point {
        Point::Newest => i128::from(position.time.0) - i128::from(u64::MAX),
        Point::Revision(revision) => i128::from(position.revision) - i128::from(revision),
        Point::Time(time) => i128::from(position.time.0) - i128::from(time.0),
    };
    let points = || routes.iter().flat_map(|route| [route.base.position, route.end]);
    let before = points().filter(|point| offset(point) < 0).max_by_key(offset);
    before
        .into_iter()
        .chain(points().filter(|point| offset(point) > 0).min_by_key(offset))
        .collect()
}
