//! The clusters in a target, as a user needs them described for a choice.

use std::collections::BTreeSet;
use std::fmt;

use crate::comparison::find_conflict;
use crate::{
    Catalog, Error, HistoryId, Ownership, Point, Position, Routes, Run, RunId, Store, UnixMillis,
};

/// A history, or one side of a contradiction within it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// The run with its newest data.
    pub run: RunId,
    /// The point of its oldest base.
    pub first: Position,
    pub end: Position,
    /// The start of its first run.
    pub start: UnixMillis,
    /// The names of the members that have uploaded it.
    pub members: BTreeSet<String>,
}

impl Candidate {
    /// Describes some runs of one history. There must be at least one.
    pub(crate) fn of<'a>(runs: impl IntoIterator<Item = &'a Run>) -> Self {
        let runs = Vec::from_iter(runs);
        let newest = runs.iter().max_by_key(|run| (!run.bases.is_empty(), run.highest_index()));
        let newest = newest.expect("there is a run");
        let end = newest.end().unwrap_or(Position { time: newest.id.start, ..Position::default() });
        let bases = runs.iter().flat_map(|run| &run.bases).map(|base| base.position);
        Self {
            run: newest.id,
            first: bases.min_by_key(|base| base.index).unwrap_or(end),
            end,
            start: runs[0].id.start,
            members: runs.iter().filter_map(|run| run.member.clone()).collect(),
        }
    }
}

impl fmt::Display for Candidate {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.run)?;
        if !self.members.is_empty() {
            let names = Vec::from_iter(self.members.iter().map(String::as_str));
            write!(out, " of {}", names.join(" and "))?;
        }
        write!(out, ", from {} up to {}", self.first, self.end)
    }
}

impl Catalog {
    fn describe(&self, history: HistoryId) -> Candidate {
        Candidate::of(self.runs_of(history))
    }

    /// Describes a history as one cluster, or as several if its runs contradict each other.
    pub(crate) fn describe_sides(
        &self,
        store: &Store,
        history: HistoryId,
    ) -> Result<Vec<Candidate>, Error> {
        let Some(pair) = find_conflict(store, self, history)? else {
            return Ok(vec![self.describe(history)]);
        };
        // Either side may have gone on in a later run.
        let has_more =
            |run: &&Run| pair.iter().any(|other| run.highest_index() > other.highest_index());
        let later = self.runs_of(history).filter(|run| run.id > pair[1].id);
        let newest = later.filter(has_more).max_by_key(|run| run.highest_index());
        Ok(pair.into_iter().chain(newest).map(|run| Candidate::of([run])).collect())
    }

    /// Describes a history if the target also has others.
    pub fn describe_if_shared(&self, history: HistoryId) -> Option<Candidate> {
        (self.histories().len() > 1).then(|| self.describe(history))
    }

    /// Describes the histories whose newest data a restore takes only with `--run`, while this one
    /// owns the target.
    pub fn describe_set_aside(&self, store: &Store, owner: HistoryId) -> Vec<Candidate> {
        let lineage = self.lineage(&[owner]);
        let is_set_aside =
            |other: &HistoryId| lineage.get(other) < Some(&self.end_of(*other).index);
        // The claim has succeeded by now, so an unreadable segment must not fail it.
        let describe =
            |id| self.describe_sides(store, id).unwrap_or_else(|_| vec![self.describe(id)]);
        self.histories().into_iter().filter(is_set_aside).flat_map(describe).collect()
    }

    /// Describes the histories that have reached a higher revision than this one. For an earlier
    /// point, its successors that lead to the owner are no surprise, and are left out.
    pub fn describe_higher(&self, history: HistoryId, point: Point) -> Vec<Candidate> {
        let revision = |id| self.runs_of(id).filter_map(Run::end).map(|end| end.revision).max();
        let lineage = self.lineage(&self.contenders());
        let is_successor = |id: &HistoryId| {
            lineage.contains_key(id) && self.lineage(&[*id]).contains_key(&history)
        };
        let mut others = self.histories();
        others.retain(|other| revision(*other) > revision(history));
        others.retain(|other| point == Point::Newest || !is_successor(other));
        others.into_iter().map(|other| self.describe(other)).collect()
    }
}

impl Routes<'_> {
    /// Returns a run for each cluster that has a point, the oldest first. In a dispute, the other
    /// clusters are listed too. One that has ended before the point comes with its newest state.
    pub fn choices(&self, point: Point) -> Result<Vec<(Candidate, Point)>, Error> {
        let mut ranges = self.ranges_by_run()?;
        ranges.retain(|(_, it)| match point {
            Point::Newest => false,
            Point::Revision(revision) => (it.start.revision..=it.end.revision).contains(&revision),
            Point::Time(time) => (it.start.time..=it.end.time).contains(&time),
        });
        let (mut histories, mut choices) = (BTreeSet::new(), Vec::new());
        for (run, range) in ranges {
            // A clone can be in the same history as its original.
            if histories.insert(range.history)
                || find_conflict(self.store, self.catalog, range.history)?.is_some()
            {
                let (first, end) = (range.start, range.end);
                choices.push((Candidate { first, end, ..Candidate::of([self.run(run)]) }, point));
            }
        }
        if let Ownership::Disputed(mut others) = self.owner()? {
            others.retain(|other| !histories.contains(&self.run(other.run).history));
            for other in others {
                let has_ended_before = match point {
                    Point::Newest => true,
                    Point::Revision(revision) => other.end.revision < revision,
                    Point::Time(time) => other.end.time < time,
                };
                choices.push((other, if has_ended_before { Point::Newest } else { point }));
            }
        }
        choices.sort_by_key(|(choice, _)| choice.start);
        Ok(choices)
    }
}
