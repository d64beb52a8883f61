//! The ways from each base through the log.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::comparison::{Comparison, compare};
use crate::segment::{self, Record};
use crate::{BaseName, Catalog, Error, HistoryId, Position, Run, RunId, SegmentName, Store};

/// A base with the consecutive segments after it, up to the next base.
#[derive(Debug, Clone)]
pub struct Route {
    pub history: HistoryId,
    pub base: BaseName,
    /// They may overlap, and belong to runs that continue that of the base.
    pub segments: Vec<SegmentName>,
    /// The last point that can be restored by it.
    pub end: Position,
    /// The base whose index it reaches.
    pub next: Option<BaseName>,
    /// The segments which show that another run continues it.
    pub(crate) evidence: Vec<SegmentName>,
}

/// The routes of a target.
#[derive(Debug)]
pub struct Routes<'a> {
    pub store: &'a Store,
    pub catalog: &'a Catalog,
    /// One for each complete base, the oldest first.
    pub all: Vec<Route>,
    /// For each run with a segment that may be intact but could not be read, the first such error.
    /// Routes through that run may be missing.
    unread: RefCell<BTreeMap<RunId, String>>,
}

impl<'a> Routes<'a> {
    /// Finds the routes. It reads only the segments in which one run may continue another.
    pub fn find(store: &'a Store, catalog: &'a Catalog) -> Result<Self, Error> {
        Self::find_into(store, catalog, |_| true)
    }

    /// Like [`Routes::find`], if only the newest point of the owner matters. No route goes on into
    /// a run with a base of its own, which leads as far. That saves two downloads for each old run.
    pub(crate) fn find_for_newest(store: &'a Store, catalog: &'a Catalog) -> Result<Self, Error> {
        Self::find_into(store, catalog, |run| run.bases.is_empty())
    }

    fn find_into(
        store: &'a Store,
        catalog: &'a Catalog,
        may_enter: fn(&Run) -> bool,
    ) -> Result<Self, Error> {
        let mut routes = Self { store, catalog, all: Vec::new(), unread: RefCell::default() };
        for run in &catalog.runs {
            for base in &run.bases {
                let route = routes.route_from(run, *base, may_enter)?;
                routes.all.push(route);
            }
        }
        routes.all.sort_by_key(|route| (route.base.position.time, route.base.position.index));
        Ok(routes)
    }

    /// Returns the reason why a segment of a run could not be read, such as a missing key.
    pub fn unread_reason(&self, run: RunId) -> Option<String> {
        self.unread.borrow().get(&run).cloned()
    }

    pub(crate) fn run(&self, id: RunId) -> &'a Run {
        let at = self.catalog.runs.binary_search_by_key(&id, |run| run.id);
        &self.catalog.runs[at.expect("routes have only runs of their catalog")]
    }

    fn route_from(
        &self,
        mut run: &'a Run,
        base: BaseName,
        may_enter: fn(&Run) -> bool,
    ) -> Result<Route, Error> {
        let (history, segments, evidence) = (run.history, Vec::new(), Vec::new());
        let mut route = Route { history, base, segments, end: base.position, next: None, evidence };
        let mut next = run.bases.iter().find(|later| later.position.index > base.position.index);
        loop {
            route.follow(run, next);
            route.next = next.filter(|next| next.position.index <= route.end.index).copied();
            if route.next.is_some() {
                return Ok(route);
            }
            let Some((other, evidence)) = self.find_continuation(run, route.end, may_enter)? else {
                return Ok(route);
            };
            route.evidence.extend(evidence);
            (run, next) = (other, other.bases.first());
        }
    }

    /// Returns a run that has the entries after `end`, unless it has a base for them itself.
    fn find_continuation(
        &self,
        run: &Run,
        end: Position,
        may_enter: fn(&Run) -> bool,
    ) -> Result<Option<(&'a Run, Vec<SegmentName>)>, Error> {
        let is_useful = |other: &&Run| match other.bases.first() {
            Some(base) if base.position.index <= end.index => {
                base.position.index == end.index && base.position.time > end.time
            }
            _ => other.segment_with(end.index + 1).is_some(),
        };
        let others = self.catalog.runs_of(run.history).filter(|other| other.id != run.id);
        for other in others.filter(|other| may_enter(other)).filter(is_useful) {
            if let Comparison::Same(evidence) = self.compare(run, other, end.index)? {
                return Ok(Some((other, evidence)));
            }
        }
        Ok(None)
    }

    /// Compares two runs from the entry at `index` back to the last request.
    pub(crate) fn compare(&self, one: &Run, other: &Run, index: u64) -> Result<Comparison, Error> {
        compare([one, other], index, [|name: &_| self.read(name); 2])
    }

    /// Returns the entries of a segment; `None` if it is unreadable. That must hide no route.
    pub(crate) fn read(&self, name: &SegmentName) -> Result<Option<Vec<Record>>, Error> {
        match segment::read(self.store, name) {
            Err(error) if error.bad_object().is_some() => Ok(None),
            Err(error) if error.unreadable_object().is_some() => {
                self.unread.borrow_mut().entry(name.run).or_insert_with(|| error.to_string());
                Ok(None)
            }
            read => read.map(Some),
        }
    }
}

impl Route {
    /// Adds the segments of a run, until one is missing or both index and time of `next` are
    /// reached.
    fn follow(&mut self, run: &Run, next: Option<&BaseName>) {
        let order = |point: Position| (point.index, point.time);
        let first = run.segments.partition_point(|segment| order(segment.end) <= order(self.end));
        for segment in &run.segments[first..] {
            let is_reached = |next: &BaseName| {
                self.end.index >= next.position.index && self.end.time >= next.position.time
            };
            let is_usable = segment.first_index <= self.end.index + 1
                && !run.shared_sequences.contains(&segment.sequence);
            if !is_usable || next.is_some_and(is_reached) {
                break;
            }
            self.segments.push(*segment);
            self.end = Position { time: self.end.time.max(segment.end.time), ..segment.end };
        }
    }

    /// Returns the run in which it ends.
    pub fn last_run(&self) -> RunId {
        self.segments.last().map_or(self.base.run, |segment| segment.run)
    }
}
