//! The choice of the base and the entries for a point.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::buffer::MAX_CLOCK_LEAD;
use crate::routes::History;
use crate::segment::{self, Record};
use crate::{BaseName, Error, Position, Route, Routes, Run, RunId, SegmentName, UnixMillis};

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
        Plan { base: self.base, segments: self.segments.clone(), end: self.end }
    }

    /// Returns whether its base or one of its segments is from this run.
    pub fn has_run(&self, id: RunId) -> bool {
        self.base.run == id || self.segments.iter().any(|segment| segment.run == id)
    }

    /// Returns the plan up to a point, if it has that.
    pub(crate) fn until(&self, end: Position) -> Option<Plan> {
        let count = match end.index.checked_sub(self.base.position.index)? {
            0 => 0,
            _ => self.segments.iter().position(|segment| segment.end.index >= end.index)? + 1,
        };
        Some(Plan { base: self.base, segments: self.segments[..count].to_vec(), end })
    }

    /// Returns whether it ends with data that a later route lacks. A restore begins with a lower
    /// index too, but in another cluster and with a higher revision.
    fn has_more_than(&self, later: &Route) -> bool {
        let is_restored = later.base.run.cluster_id != self.base.run.cluster_id
            && later.end.revision > self.end.revision;
        self.end.revision > later.end.revision || (self.end.index > later.end.index && !is_restored)
    }
}

impl Routes<'_> {
    /// Returns the plan for a point, by the routes of one run if there is one.
    pub fn plan(&self, point: Point, run: Option<RunId>) -> Result<Plan, Error> {
        let routes = self.all.iter().filter(|route| run.is_none_or(|id| route.has_run(id)));
        let routes: Vec<_> = routes.collect();
        if routes.is_empty() {
            return Err(Error::Empty);
        }
        let plan = match point {
            Point::Newest => self.plan_newest(&routes, run)?,
            Point::Revision(revision) => self.plan_revision(&routes, revision)?,
            Point::Time(time) => self.plan_time(&routes, time)?,
        };
        plan.ok_or_else(|| Error::NotRestorable { point, nearest: nearest(&routes, point) })
    }

    /// Returns the highest revision that any object names.
    pub fn highest_revision(&self) -> i64 {
        let ends = self.catalog.runs.iter().filter_map(|run| run.end());
        ends.map(|end| end.revision).max().unwrap_or(0)
    }

    /// Returns whether a run has a part of the route with the latest time, or the highest revision.
    pub fn has_newest_point(&self, run: RunId) -> bool {
        let by_time = self.all.iter().max_by_key(|route| route.end.time);
        let by_revision = self.all.iter().max_by_key(|route| (route.end.revision, route.end.time));
        by_time.into_iter().chain(by_revision).any(|route| route.has_run(run))
    }

    fn plan_newest(&self, routes: &[&Route], only: Option<RunId>) -> Result<Option<Plan>, Error> {
        let mut newest = BTreeMap::new();
        for cluster_id in BTreeSet::from_iter(routes.iter().map(|it| it.base.run.cluster_id)) {
            newest.insert(cluster_id, self.newest_of_cluster(routes, cluster_id)?);
        }
        let Some(best) = newest.values().copied().max_by_key(|it| (it.end.time, it.end.index))
        else {
            return Ok(None);
        };
        let mut rivals = vec![best];
        for other in
            routes.iter().filter(|it| it.next.is_none() && it.last_run() != best.last_run())
        {
            // An earlier run of a former cluster may have had a clock that was ahead.
            let end = other.end.time.min(newest[&other.base.run.cluster_id].end.time);
            let is_at_same_time = end > best.last_run().start;
            let origins = self.run(other.last_run()).origins(self.run(best.last_run()));
            let is_later = origins.is_some_and(|(theirs, own)| theirs.history > own.history);
            let is_rival = is_later || other.has_more_than(best);
            if is_rival || (is_at_same_time && self.differ(best, other)?) {
                rivals.push(other);
            }
        }
        if rivals.len() > 1 {
            return Err(ambiguous(Point::Newest, &rivals));
        }
        let (run, nearest, plan) = (best.last_run(), best.end, best.whole());
        if self.run(run).segments.last().is_some_and(|last| last.end.index > nearest.index) {
            return Ok(None);
        }
        let incomplete = self.runs_with_newer_data(&plan).find(|id| only.is_none() && *id != run);
        match incomplete {
            Some(incomplete) => Err(Error::NewerData { incomplete, run, nearest }),
            None => Ok(Some(plan)),
        }
    }

    /// Returns the route of a cluster that ends last, or one that continues it. There must be one.
    fn newest_of_cluster<'r>(&self, routes: &[&'r Route], id: u64) -> Result<&'r Route, Error> {
        let own = routes.iter().copied().filter(|route| route.base.run.cluster_id == id);
        let by_time = own.clone().max_by_key(|route| (route.end.time, route.end.index));
        let mut best = by_time.expect("the cluster has a route");
        // The highest comes first: a route in between may end in a base, which cannot be compared.
        let mut ends: Vec<_> = own.filter(|route| route.next.is_none()).collect();
        ends.sort_by_key(|route| Reverse(route.end.index));
        let mut candidates = ends.iter();
        while let Some(other) = candidates.next() {
            // The member with the later clock may have been behind.
            if other.end.index > best.end.index && self.leads_to(best, other)? {
                (best, candidates) = (other, ends.iter());
            }
        }
        Ok(best)
    }

    /// Fails if a plan for the newest state ends in the future, and the target has other clusters.
    /// Only their clocks tell which of them is the newest.
    pub fn check_clock(&self, plan: &Plan, now: UnixMillis) -> Result<(), Error> {
        let ends: BTreeMap<_, _> = self.all.iter().map(|it| (it.base.run.cluster_id, it)).collect();
        match ends.len() > 1 && plan.end.time.minus(MAX_CLOCK_LEAD) > now {
            true => {
                let runs = describe_ends(&Vec::from_iter(ends.into_values()));
                Err(Error::EndsInFuture { end: plan.end.time, now, runs })
            }
            false => Ok(()),
        }
    }

    /// Returns the run with the data that a cluster had lost before the end of a plan, and the time
    /// at which it came back without it.
    pub fn find_loss(&self, plan: &Plan) -> Option<(RunId, UnixMillis)> {
        let mut undone = self.catalog.undone_runs(plan.base.run.cluster_id);
        undone.retain(|(_, base)| base.position.time <= plan.end.time);
        // Beside runs without an origin, earlier runs of the lost history may count as undone too.
        let is_continued = |run: &Run| {
            let mut others = undone.iter().map(|(other, _)| self.run(*other));
            others.any(|other| other.begins_after(run) && !run.is_undone_by(other))
        };
        let last = undone.iter().rfind(|(run, _)| !is_continued(self.run(*run)));
        last.or(undone.last()).map(|(run, base)| (*run, base.position.time))
    }

    /// Returns the runs whose objects show data that is newer than the end of a plan. Only the
    /// index counts all changes: those of v2 keys, users and leases have no revision.
    pub fn runs_with_newer_data(&self, plan: &Plan) -> impl Iterator<Item = RunId> {
        let (own, end) = (self.run(plan.last_run()), plan.end);
        let is_newer = move |run: &&Run| {
            let has_more = match run.origins(own) {
                Some((theirs, own)) if theirs.history != own.history => {
                    theirs.history > own.history
                }
                _ if run.id.cluster_id == own.id.cluster_id => run.highest_index() > end.index,
                _ => run.id.start > end.time && !self.catalog.is_superseded(run),
            };
            has_more || run.end().is_some_and(|last| last.revision > end.revision)
        };
        self.catalog.runs.iter().filter(is_newer).map(|run| run.id)
    }

    /// Returns whether the end of one route is in the past of another one with a higher index.
    fn leads_to(&self, one: &Route, other: &Route) -> Result<bool, Error> {
        let (ours, theirs) = (self.run(one.last_run()), self.run(other.last_run()));
        // The base of `backup now` has no log by which it could be compared.
        let lacks_log = ours.segments.is_empty() || theirs.segments.is_empty();
        let origins = ours.origins(theirs).filter(|(own, later)| own.history == later.history);
        let has_seen = |index: u64| origins.is_some_and(|(_, later)| later.index >= index);
        if ours.id == theirs.id || has_seen(one.end.index) || (origins.is_some() && lacks_log) {
            return Ok(true);
        }
        Ok(match self.history(one, other)? {
            History::Same(_) => true,
            History::Different => false,
            // The last segment may have been on its way while the other run listed the target.
            History::Unknown => one.segments.last().is_some_and(|it| has_seen(it.first_index - 1)),
        })
    }

    fn plan_revision(&self, routes: &[&Route], revision: i64) -> Result<Option<Plan>, Error> {
        let point = Point::Revision(revision);
        let mut found: Option<(&Route, Plan, Record)> = None;
        let has_entry =
            |it: &&&Route| (it.base.position.revision + 1..=it.end.revision).contains(&revision);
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
            let Some(record) = records.into_iter().find(|it| it.revision == revision) else {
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
            let (base, end) = (route.base, route.base.position);
            (*route, Plan { base, segments: Vec::new(), end })
        });
        let Some((chosen, plan)) = found.map(|(route, plan, _)| (route, plan)).or(at_base) else {
            return Ok(None);
        };
        for other in at_bases {
            let (ours, theirs) = (self.run(chosen.base.run), self.run(other.base.run));
            let is_other_cluster = ours.id.cluster_id != theirs.id.cluster_id;
            let is_undone = ours.is_undone_by(theirs) || theirs.is_undone_by(ours);
            if is_other_cluster || (is_undone && !self.is_same(chosen, other)?) {
                return Err(ambiguous(point, &[chosen, other]));
            }
        }
        Ok(Some(plan))
    }

    /// Checks that the manifest of a base can be read, and that all its parts are listed.
    pub fn check_base(&self, base: &BaseName) -> Result<(), Error> {
        self.run(base.run).check_base(self.store, base)
    }

    fn history(&self, one: &Route, other: &Route) -> Result<History, Error> {
        let index = one.end.index.min(other.end.index);
        self.compare(self.run(one.last_run()), self.run(other.last_run()), index)
    }

    pub(crate) fn is_same(&self, one: &Route, other: &Route) -> Result<bool, Error> {
        Ok(matches!(self.history(one, other)?, History::Same(_)))
    }

    pub(crate) fn differ(&self, one: &Route, other: &Route) -> Result<bool, Error> {
        Ok(self.history(one, other)? == History::Different)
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
    let offset = |it: &Position| match point {
        Point::Newest => i128::from(it.time.0) - i128::from(u64::MAX),
        Point::Revision(revision) => i128::from(it.revision) - i128::from(revision),
        Point::Time(time) => i128::from(it.time.0) - i128::from(time.0),
    };
    let points = || routes.iter().flat_map(|route| [route.base.position, route.end]);
    let before = points().filter(|it| offset(it) < 0).max_by_key(offset);
    before.into_iter().chain(points().filter(|it| offset(it) > 0).min_by_key(offset)).collect()
}
