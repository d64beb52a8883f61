//! The times that can be restored, and the state at each of them.
//!
//! In this example, two members upload the entries 5 to 9. The second one is behind: it applies the
//! entries 7 and 8 only at the time 40.
//!
//! ```text
//!   time     10        20   30       40      50
//!   run A    base 5 -- 6 -- 7 -- 8 (killed)
//!   run B    base 5 -- 6 ----------- 7, 8 -- base 8 -- 9
//! ```
//!
//! - A *route* is a base with the log up to the next one. Run B has two: from 5 to 8, and from 8
//!   on.
//! - Its *reach* is the last entry to which it leads with the routes after it: 9 for both of them.
//! - Its *witnesses* are the other runs of its history. The state at a time has each entry that one
//!   of them had applied by then. So at the time 30, the first route of B gives entry 7, not 6.
//!
//! A route has no time at which a witness had an entry beyond its reach. If B had ended with entry
//! 6, its route would end just before the time 30.
//!
//! The guarantee: `ranges` and `plan_time` use the same rule, so no listed time is refused
//! because a member was behind. Unreadable objects, rival histories and a clock that has jumped can
//! still prevent a restore.
//!
//! If two runs cover a time, the one with more data is taken. If they contradict each other, a
//! restore warns, and `export` and `undelete` ask for `--run`. A restore also warns if one member's
//! uploads for that time are lost or unreadable.

use crate::buffer::MAX_CLOCK_LEAD;
use crate::comparison::Comparison;
use crate::plan::ambiguous;
use crate::segment::{self, Record};
use crate::shipper::is_without_pause;
use crate::{
    BaseName, Error, HistoryId, Plan, Point, Position, Route, Routes, Run, RunId, SegmentName,
    UnixMillis,
};

/// Points that can all be restored: those of routes that each reach the next one.
#[derive(Debug, Clone)]
pub struct Range {
    pub history: HistoryId,
    /// The run of the first base, and those that continue it.
    pub runs: Vec<RunId>,
    pub start: Position,
    pub end: Position,
    pub bases: usize,
}

/// Returns the points around each time that no range has. It is no gap if the log has not advanced,
/// as between the last upload of an idle member and the base of `backup now`.
pub fn find_gaps(ranges: &[Range]) -> Vec<(Position, Position)> {
    let (mut gaps, mut latest) = (Vec::new(), None::<&Range>);
    for range in ranges {
        let is_before_gap = |before: &&Range| {
            let is_idle = (before.history, before.end.index) == (range.history, range.start.index);
            before.end.time < range.start.time && !is_idle
        };
        gaps.extend(latest.filter(is_before_gap).map(|before| (before.end, range.start)));
        latest = latest.into_iter().chain([range]).max_by_key(|range| range.end.time);
    }
    gaps
}

impl Route {
    fn spans(&self, time: UnixMillis) -> bool {
        (self.base.position.time..=self.end.time).contains(&time)
    }

    /// Returns the point that it had reached at a time, as far as the names of its objects show.
    fn named_point_at(&self, time: UnixMillis) -> Position {
        let earlier = self.segments.iter().take_while(|segment| segment.end.time <= time);
        earlier.last().map_or(self.base.position, |segment| segment.end)
    }
}

impl Routes<'_> {
    /// Returns the restorable ranges, the oldest first.
    pub fn ranges(&self) -> Result<Vec<Range>, Error> {
        Ok(self.join_routes(|_, _| true)?.into_iter().map(|(_, range)| range).collect())
    }

    /// Like [`Routes::ranges`], but split so that all points of a range can be restored by one run.
    pub fn ranges_by_run(&self) -> Result<Vec<(RunId, Range)>, Error> {
        self.join_routes(|first, next| first == next)
    }

    /// Returns each range with the run of its first base. `may_join` gets that run, and that of a
    /// later base.
    fn join_routes(
        &self,
        may_join: fn(RunId, RunId) -> bool,
    ) -> Result<Vec<(RunId, Range)>, Error> {
        let mut ranges: Vec<(RunId, Range, Option<BaseName>)> = Vec::new();
        for route @ Route { history, base, segments, next, .. } in &self.all {
            let end = self.last_current_point(route)?;
            let earlier = ranges
                .iter()
                .position(|(run, _, next)| *next == Some(*base) && may_join(*run, base.run));
            let at = earlier.unwrap_or_else(|| {
                let (history, start, runs) = (*history, base.position, Vec::new());
                ranges.push((base.run, Range { history, runs, start, end, bases: 0 }, None));
                ranges.len() - 1
            });
            let (_, range, awaited) = &mut ranges[at];
            range
                .runs
                .extend([base.run].into_iter().chain(segments.iter().map(|segment| segment.run)));
            range.runs.sort();
            range.runs.dedup();
            // The log may end between its last entry before a base and the time of that base.
            *awaited = next.filter(|next| next.position.time <= end.time);
            (range.end, range.bases) = (end, range.bases + 1);
        }
        Ok(ranges.into_iter().map(|(run, range, _)| (run, range)).collect())
    }

    pub(crate) fn plan_time(
        &self,
        routes: &[&Route],
        time: UnixMillis,
    ) -> Result<Option<Plan>, Error> {
        let spanning: Vec<_> =
            routes.iter().rev().copied().filter(|route| route.spans(time)).collect();
        let Some((newest, others)) = spanning.split_first() else { return Ok(None) };
        for other in others {
            if other.last_run() != newest.last_run() && self.are_rivals(newest, other)? {
                return Err(ambiguous(Point::Time(time), &[newest, other]));
            }
        }
        let current = self.current_routes(&spanning, time)?;
        if current.is_empty() {
            return Err(Error::Behind { time, nearest: self.last_current_point(newest)? });
        }
        self.furthest_plan(&current, time).map(Some)
    }

    /// Returns the routes that lead to all entries which a witness had at a time.
    fn current_routes<'r>(
        &self,
        routes: &[&'r Route],
        time: UnixMillis,
    ) -> Result<Vec<&'r Route>, Error> {
        let mut current = Vec::new();
        for route in routes {
            current.extend((time <= self.last_current_point(route)?.time).then_some(*route));
        }
        Ok(current)
    }

    /// Like [`Routes::plan_time`] for a user who has chosen no run. It takes no route of a cluster
    /// that had been restored by then, and none that skips the time.
    pub(crate) fn plan_certain_time(
        &self,
        routes: &[&Route],
        time: UnixMillis,
    ) -> Result<Option<Plan>, Error> {
        let ended = self.catalog.sources_ended_before(time);
        let spanning =
            routes.iter().filter(|other| other.spans(time) && !ended.contains(&other.history));
        let (skipping, certain): (Vec<&Route>, Vec<_>) =
            spanning.partition(|other| self.skips(other, time));
        if !skipping.is_empty() && self.current_routes(&certain, time)?.is_empty() {
            // `ranges` lists the time for these routes, so the error must name one of them.
            let listed = self.current_routes(&skipping, time)?;
            if let Some(route) = listed.last().or(skipping.last().filter(|_| certain.is_empty())) {
                return Err(Error::SkippedTime { time, run: route.last_run() });
            }
        }
        self.plan_time(&certain, time)
    }

    /// Returns whether a route has neither an upload nor a readable entry for a long while around a
    /// time. Its clock may have jumped over that time.
    fn skips(&self, route: &Route, time: UnixMillis) -> bool {
        let Some(next) = route.segments.iter().find(|segment| segment.end.time > time) else {
            return false;
        };
        let (mut before, mut after) = (route.named_point_at(time).time, next.end.time);
        if !is_without_pause(before, after) {
            for record in segment::read(self.store, next).unwrap_or_default() {
                match record.time <= time {
                    true => before = before.max(record.time),
                    false => after = after.min(record.time),
                }
            }
        }
        before < time && !is_without_pause(before, after)
    }

    /// Returns a point that another run has for the time of a plan. One of their clocks was wrong
    /// then, or a member was behind.
    pub fn find_other_state_at_time(&self, plan: &Plan) -> Option<(RunId, Position)> {
        self.find_later_state_at_time(plan).or_else(|| self.find_earlier_state_at_time(plan))
    }

    /// Returns a run whose log is lost or unreadable at the time of a plan, and may have had later
    /// entries by then. Without it, nothing shows whether the member of the plan was behind.
    pub fn find_lost_witness(&self, plan: &Plan) -> Option<RunId> {
        let Position { time, index, .. } = plan.end;
        let last_lost_index = |run: &Run| {
            let at = run.segments.iter().position(|segment| segment.end.time > time)?;
            let next = &run.segments[at];
            let before = run.segments[..at].last().map(|segment| segment.end);
            let before = before.or(run.bases.first().map(|base| base.position))?;
            if before.time > time {
                return None;
            }
            match segment::read(self.store, next) {
                Ok(_) => Some(next.first_index - 1).filter(|lost| *lost > before.index),
                Err(_) => Some(next.end.index),
            }
        };
        let mut runs = self.catalog.runs_of(plan.history);
        runs.find(|run| last_lost_index(run) > Some(index)).map(|run| run.id)
    }

    /// Returns the newest point beyond a plan that a route names for its time, or an earlier one.
    fn find_later_state_at_time(&self, plan: &Plan) -> Option<(RunId, Position)> {
        let Position { time, index, .. } = plan.end;
        let routes = self.all.iter().filter(|route| route.history == plan.history);
        let points = routes.map(|route| (route.base.run, route.named_point_at(time)));
        let later = points.filter(|(_, point)| point.time < time && point.index > index);
        later.max_by_key(|(_, point)| point.index)
    }

    /// Returns the last readable point that a run has for the time of a plan, if that state was
    /// over when a run began that has this time too.
    fn find_earlier_state_at_time(&self, plan: &Plan) -> Option<(RunId, Position)> {
        let time = plan.end.time;
        let spanning =
            || self.all.iter().filter(|other| other.history == plan.history && other.spans(time));
        spanning().filter(|route| !self.skips(route, time)).find_map(|route| {
            let run = self.run(route.base.run);
            let own = self.own_point(route, time).unwrap_or_else(|_| route.named_point_at(time));
            let began_later = |other: &Run| {
                other.begins_after(run)
                    || other.origin.is_some_and(|origin| origin.index > own.index)
            };
            let is_earlier = own.index < plan.end.index && run.end()?.time >= time;
            let is_over = spanning().any(|other| began_later(self.run(other.base.run)));
            (is_earlier && is_over).then_some((run.id, own))
        })
    }

    /// Returns whether two routes have different histories, by their logs or else by their names.
    fn are_rivals(&self, one: &Route, other: &Route) -> Result<bool, Error> {
        match one.history != other.history {
            true => Ok(!self.is_same(one, other)?),
            false => self.differ(one, other),
        }
    }

    /// Returns the plan with the most entries among those of some routes, the newest route first.
    /// If that one cannot be read, only a route with the same history can take its place.
    fn furthest_plan(&self, routes: &[&Route], time: UnixMillis) -> Result<Plan, Error> {
        let (mut best, mut unread) = (self.plan_on(routes[0], time), Vec::new());
        for other in &routes[1..] {
            let plan = match self.plan_on(other, time) {
                Err(error) if error.unreadable_object().is_some() => {
                    unread.push((other.named_point_at(time).index, error));
                    continue;
                }
                plan => plan?,
            };
            let is_better = match &best {
                Ok(best) => plan.end.index > best.end.index,
                Err(error) => {
                    error.unreadable_object().is_some() && self.is_same(routes[0], other)?
                }
            };
            if is_better {
                best = Ok(plan);
            }
        }
        let best = best?;
        let further = unread.into_iter().find(|(index, _)| *index > best.end.index);
        further.map_or(Ok(best), |(_, error)| Err(error))
    }

    /// Returns the point that the member of a route had at a time.
    fn own_point(&self, route: &Route, time: UnixMillis) -> Result<Position, Error> {
        let (base, in_log) = (route.base.position, self.last_point(&route.segments, time)?);
        Ok(in_log.filter(|point| point.index > base.index).unwrap_or(base))
    }

    /// Returns the plan for a time that a route has.
    fn plan_on(&self, route: &Route, time: UnixMillis) -> Result<Plan, Error> {
        let own = self.own_point(route, time)?;
        let end = Position { time, ..self.last_witnessed_point(route, own, time)? };
        let plan = self.chain(route).find_map(|route| route.until(end));
        plan.ok_or(Error::Behind { time, nearest: route.end })
    }

    /// Returns the newest point that a route leads to, and that any witness had at a time. `end` is
    /// the point that its own member had then.
    fn last_witnessed_point(
        &self,
        route: &Route,
        mut end: Position,
        time: UnixMillis,
    ) -> Result<Position, Error> {
        let reach = self.reach(route);
        for run in self.catalog.runs_of(route.history) {
            // A run that began later may have earlier entries from its time as a standby.
            let began_later = run.id.start > time;
            if began_later
                && run.segments.first().is_none_or(|segment| segment.first_index > route.end.index)
            {
                continue;
            }
            let known = match self.last_point(&run.segments, time) {
                Err(error) if began_later && error.unreadable_object().is_some() => None,
                Err(error) if error.bad_object().is_some() => None,
                known => known?,
            };
            // A member that takes over may be a little behind the one that has uploaded before.
            let is_predecessor =
                run.origins(self.run(route.base.run)).is_some_and(|(other, own)| other < own);
            let start = route.base.run.start;
            let earliest = if is_predecessor { start.minus(MAX_CLOCK_LEAD) } else { start };
            let is_later = |point: &Position| point.index > end.index && point.time >= earliest;
            let Some(known) = known.filter(is_later) else { continue };
            if self.is_witness(run, route, known.index)? {
                end = if known.index <= reach.index { known } else { reach };
            } else if self.unread_reason(run.id).is_some() {
                return Err(Error::Behind { time, nearest: route.end });
            }
        }
        Ok(end)
    }

    /// Returns the end of a route, with the last time at which no witness had an entry beyond its
    /// reach. The time of its base always counts.
    fn last_current_point(&self, route: &Route) -> Result<Position, Error> {
        if route.segments.is_empty() {
            return Ok(route.end);
        }
        let (reach, mut time) = (self.reach(route).index, route.end.time);
        // A later entry from before the start of the route has a wrong time.
        let is_beyond =
            |point: &Position| point.index > reach && point.time >= route.base.run.start;
        for run in self.catalog.runs_of(route.history) {
            let at = run.segments.partition_point(|segment| !is_beyond(&segment.end));
            let Some(segment) = run.segments.get(at) else { continue };
            // The names show that most segments are too late, which saves their download.
            let begun = run.segments[..at].last().map_or(run.id.start, |before| before.end.time);
            if begun.min(segment.end.time) > time {
                continue;
            }
            let records = self.read(segment)?.unwrap_or_default();
            let first = records.iter().map(Record::position).find(is_beyond).unwrap_or(segment.end);
            if first.time <= time && self.is_witness(run, route, first.index)? {
                time = UnixMillis(first.time.0.saturating_sub(1));
            }
        }
        Ok(Position { time: time.max(route.base.position.time), ..route.end })
    }

    /// Returns a route, and those that follow it without a missing entry.
    fn chain<'r>(&'r self, route: &'r Route) -> impl Iterator<Item = &'r Route> {
        std::iter::successors(Some(route), |route| {
            let next = route.next?;
            let at =
                self.all.partition_point(|other| other.base.position.time < next.position.time);
            self.all[at..].iter().find(|other| other.base == next)
        })
    }

    /// Returns the newest point of a route and those that follow it.
    fn reach(&self, route: &Route) -> Position {
        self.chain(route).map(|link| link.end).max_by_key(|end| end.index).unwrap_or(route.end)
    }

    /// Returns whether the entry of a run at this index belongs to the history of a route, and has
    /// a time that can be compared with those of the route.
    fn is_witness(&self, run: &Run, route: &Route, index: u64) -> Result<bool, Error> {
        if self.has_slow_clock(run) && run.id != route.base.run {
            return Ok(false);
        }
        // The route may go through several runs, and only some of them have that entry.
        let segments = self.chain(route).flat_map(|route| &route.segments);
        let mut later = segments
            .filter(|segment| segment.end.index >= index)
            .map(|segment| segment.run)
            .peekable();
        let last_run = self.chain(route).last().unwrap_or(route).last_run();
        let own = self.run(later.peek().copied().unwrap_or(last_run));
        if run.id == own.id || later.any(|id| id == run.id) {
            return Ok(true);
        }
        Ok(match self.compare(own, run, index.min(own.end().map_or(0, |end| end.index)))? {
            Comparison::Same(_) => true,
            Comparison::Different => false,
            Comparison::Unknown if run.begins_after(own) => false,
            Comparison::Unknown => {
                let origins = run.origins(own);
                origins.is_some_and(|(theirs, ours)| theirs.history == ours.history)
            }
        })
    }

    /// Returns whether the clock of a run was far behind those of the runs before it: by their
    /// times, the entry of its origin came long after its start. Either clock may be the wrong one,
    /// so such a run counts only for the times of its own routes.
    fn has_slow_clock(&self, run: &Run) -> bool {
        let Some(origin) = run.origin else { return false };
        let is_source = |other: &&Run| {
            let origins = other.origins(run).filter(|_| other.id != run.id);
            origins.is_some_and(|(theirs, _)| theirs.history == origin.history && theirs < origin)
        };
        let times = self.catalog.runs.iter().filter(is_source).filter_map(|other| {
            let at = other.segments.partition_point(|segment| segment.end.index < origin.index);
            let end = other.segments.get(at)?.end;
            let before =
                other.segments[..at].last().map_or(other.id.start, |segment| segment.end.time);
            Some(if end.index == origin.index { end.time } else { before })
        });
        times.min().is_some_and(|time| time.minus(MAX_CLOCK_LEAD) > run.id.start)
    }

    /// Returns the last point in these segments that is not after a time.
    fn last_point(&self, log: &[SegmentName], time: UnixMillis) -> Result<Option<Position>, Error> {
        let at = log.iter().position(|segment| segment.end.time > time).unwrap_or(log.len());
        let records = log.get(at).map(|name| segment::read(self.store, name)).transpose()?;
        let within =
            records.iter().flatten().map(Record::position).filter(|point| point.time <= time);
        Ok(log[..at]
            .last()
            .map(|last| last.end)
            .into_iter()
            .chain(within)
            .max_by_key(|last| last.index))
    }
}
