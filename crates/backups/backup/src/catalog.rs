//! The objects of a target, by run. It is made from their names, except for a lost origin.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use crate::directory::TEMPORARY_SUFFIX;
use crate::facts::Fact;
use crate::listing::{Listed, Windows, list_root, list_window};
use crate::manifest::Manifest;
use crate::names::Name;
use crate::store::read_each;
use crate::{BaseName, Error, HistoryId, Origin, Position, RunId, SegmentName, Store};

/// All runs of a target.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    /// The oldest first.
    pub runs: Vec<Run>,
    /// The objects whose names no member has written.
    pub unknown: Vec<String>,
    pub(crate) facts: BTreeSet<Fact>,
}

/// The objects of a run.
#[derive(Debug, Clone)]
pub struct Run {
    pub id: RunId,
    /// `None` in the first format, and if a new member could not list the target.
    pub origin: Option<Origin>,
    /// The history of its origin, or else that of the cluster's previous run.
    pub history: HistoryId,
    /// The name of its member; `None` in the first two formats.
    pub member: Option<String>,
    /// The name that a user has given to its base.
    pub label: Option<String>,
    /// The complete bases, the oldest first.
    pub bases: Vec<BaseName>,
    /// The segments, the oldest first.
    pub segments: Vec<SegmentName>,
    /// Whether the listing has skipped to the end of a long log.
    is_log_cut: bool,
    /// Segments that a merged one has replaced, and that are not deleted yet.
    pub(crate) replaced: Vec<SegmentName>,
    /// The names of parts, by the index of their base.
    pub(crate) parts: BTreeMap<u64, Vec<String>>,
    /// Files that an interrupted upload has left.
    pub(crate) temporary: Vec<String>,
    /// The numbers that two segments share, because a running machine was copied. No replay uses
    /// these segments, since it could mix the writes of both machines.
    pub(crate) shared_sequences: BTreeSet<u64>,
}

impl Catalog {
    /// Lists a target.
    pub fn read(store: &Store) -> Result<Self, Error> {
        Self::read_logs_of(store, |_| true)
    }

    /// Lists a target. Of a very long log, it has only the end, unless that run is wanted whole.
    pub fn read_logs_of(store: &Store, is_wanted: impl Fn(RunId) -> bool) -> Result<Self, Error> {
        let (mut catalog, mut runs) = (Self::default(), BTreeMap::<RunId, Run>::new());
        list_root(store, is_wanted, |listed| match listed {
            Listed::Object(name, parsed) => catalog.add(&mut runs, name, parsed),
            Listed::Skip(id) => runs.get_mut(&id).into_iter().for_each(|run| {
                run.segments.clear();
                run.is_log_cut = true;
            }),
        })?;
        catalog.runs = runs.into_values().collect();
        catalog.add_windows(store)?;
        let mut numbers = BTreeMap::new();
        for run in &mut catalog.runs {
            run.sort();
            if run.origin.is_none() {
                run.origin = Origin::read_copy(store, &run.bases)?;
            }
            let number = numbers.entry(run.id.cluster_id).or_default();
            *number = run.origin.map_or(*number, |origin| origin.history);
            run.history.number = *number;
        }
        catalog.unknown.sort();
        Ok(catalog)
    }

    /// Adds the segments that wait for their merge.
    fn add_windows(&mut self, store: &Store) -> Result<(), Error> {
        let next =
            |run: &Run| run.segments.iter().map(|segment| segment.sequence + 1).max().unwrap_or(0);
        let windows: Vec<_> = self.runs.iter().map(|run| (run.id, next(run))).collect();
        let with_log = self.runs.iter().filter(|run| !run.segments.is_empty());
        let last_logs: BTreeMap<_, _> = with_log.map(|run| (run.id.cluster_id, run.id)).collect();
        let list = |&(run, next): &(RunId, u64)| {
            let may_be_pruned = next == 0 && last_logs.get(&run.cluster_id) > Some(&run);
            list_window(
                store,
                run,
                next,
                if may_be_pruned { Windows::One } else { Windows::AndLater },
            )
        };
        read_each(&windows, NonZeroU64::MIN, list, |at, segments| {
            self.runs[at].segments.extend(segments);
            Ok(())
        })
    }

    fn add(&mut self, runs: &mut BTreeMap<RunId, Run>, name: String, parsed: Option<Name>) {
        if let Some(fact) = Fact::parse(&name) {
            self.facts.insert(fact);
            return;
        }
        let is_known = parsed.is_some() || name.ends_with(TEMPORARY_SUFFIX);
        let Some(id) = RunId::of_object(&name).filter(|_| is_known) else {
            return self.unknown.push(name);
        };
        let run = runs.entry(id).or_insert_with(|| Run::new(id));
        match parsed {
            Some(Name::Base(base)) => run.bases.push(base),
            Some(Name::Segment(segment)) => run.segments.push(segment),
            Some(Name::Part { base_index, .. }) => {
                run.parts.entry(base_index).or_default().push(name);
            }
            Some(Name::Origin(origin)) => run.origin = Some(origin),
            Some(Name::Label(label)) => run.label = Some(label),
            Some(Name::Member(member)) => run.member = Some(member),
            None => run.temporary.push(name),
        }
    }

    /// Forgets the bases that lack a part or have a damaged manifest, and returns these errors.
    pub fn forget_broken_bases(&mut self, store: &Store) -> Result<Vec<Error>, Error> {
        let mut errors = Vec::new();
        for run in &self.runs {
            for error in run.bases.iter().filter_map(|base| run.check_base(store, base).err()) {
                match error.bad_object() {
                    Some(_) => errors.push(error),
                    None if error.unreadable_object().is_some() => {}
                    None => return Err(error),
                }
            }
        }
        errors.iter().filter_map(Error::bad_object).for_each(|object| self.forget(object));
        Ok(errors)
    }

    /// Returns the only run whose base has this name, among all runs or the given one. Unless it
    /// is given, it must be a run of the owner, or of a cluster from which that was restored.
    pub fn find_label(
        &self,
        store: &Store,
        label: &str,
        only: Option<RunId>,
    ) -> Result<RunId, Error> {
        let runs = self.runs.iter().filter(|run| only.is_none_or(|id| id == run.id));
        let runs = runs.filter(|run| run.label.as_deref() == Some(label));
        let bases: Vec<_> = runs.filter_map(|run| run.bases.first()).collect();
        match bases[..] {
            [] => Err(Error::UnknownLabel(label.to_owned())),
            [base] if only.is_some() || self.leads_to_owner(store, base)? => Ok(base.run),
            [base] => Err(Error::LabelOfOther { label: label.to_owned(), run: base.run }),
            _ => {
                let runs = bases.iter().map(|base| format!("{}, with {}", base.run, base.position));
                Err(Error::AmbiguousLabel { label: label.to_owned(), runs: runs.collect() })
            }
        }
    }

    /// Returns the run with this id, or with this last part of it.
    pub fn find_run(&self, text: &str) -> Result<&Run, Error> {
        let is_meant =
            |run: &&Run| run.id.to_string() == text || format!("{:016x}", run.id.random) == text;
        self.runs.iter().find(is_meant).ok_or_else(|| Error::UnknownRun(text.to_owned()))
    }

    /// Forgets a segment, or the base to which an object belongs.
    pub fn forget(&mut self, object: &str) {
        let name = Name::parse(object);
        for run in &mut self.runs {
            run.bases.retain(|base| !object.starts_with(&base.directory()));
            run.segments.retain(|segment| name != Some(Name::Segment(*segment)));
        }
    }
}

impl Run {
    fn new(id: RunId) -> Self {
        Self {
            id,
            origin: None,
            history: HistoryId { cluster_id: id.cluster_id, number: 0 },
            member: None,
            label: None,
            bases: Vec::new(),
            segments: Vec::new(),
            is_log_cut: false,
            replaced: Vec::new(),
            parts: BTreeMap::new(),
            temporary: Vec::new(),
            shared_sequences: BTreeSet::new(),
        }
    }

    /// Orders its objects, and sets the replaced segments apart.
    fn sort(&mut self) {
        self.bases.sort_by_key(|base| base.position.index);
        self.segments
            .sort_by_key(|name| (Reverse(name.sequence), name.first_sequence, name.window));
        self.segments.dedup_by(|segment, later| {
            if !later.has_sequence(segment.sequence) {
                return false;
            }
            if !later.replaces(segment) && later != segment {
                self.shared_sequences.insert(later.sequence);
            }
            self.replaced.extend((later != segment).then_some(*segment));
            true
        });
        self.segments.reverse();
    }

    /// Checks that the manifest of a base can be read, and that all its parts are listed.
    pub(crate) fn check_base(&self, store: &Store, base: &BaseName) -> Result<(), Error> {
        let listed = self.parts.get(&base.position.index);
        let mut parts = (0..Manifest::read(store, base)?.parts()).map(|number| base.part(number));
        let missing = parts.find(|part| listed.is_none_or(|listed| !listed.contains(part)));
        missing.map_or(Ok(()), |part| Err(Error::Missing(part)))
    }

    /// Returns whether it has a base, a part of one, or a segment.
    pub(crate) fn has_data(&self) -> bool {
        self.end().is_some() || !self.parts.is_empty()
    }

    /// Returns the highest index that its member is known to have applied.
    pub(crate) fn highest_index(&self) -> u64 {
        let in_parts = self.parts.keys().next_back().copied();
        let others =
            [in_parts, self.origin.map(|point| point.index), self.end().map(|point| point.index)];
        others.into_iter().flatten().max().unwrap_or(0)
    }

    /// Returns the index to which the listed segments lead from its newest base, without a hole.
    pub(crate) fn reachable_index(&self) -> u64 {
        let base = self.bases.last().map_or(0, |base| base.position.index);
        let first = self.segments.first().filter(|_| self.is_log_cut);
        let start = first.map_or(base, |first| base.max(first.end.index));
        self.segments.iter().fold(start, |index, segment| match segment.has_entry(index + 1) {
            true => segment.end.index,
            false => index,
        })
    }

    /// Returns the origins of both runs, if they have some and are of the same cluster.
    pub(crate) fn origins(&self, other: &Run) -> Option<(Origin, Origin)> {
        self.origin.zip(other.origin).filter(|_| self.id.cluster_id == other.id.cluster_id)
    }

    /// Returns whether it began after another run had ended.
    pub(crate) fn begins_after(&self, other: &Run) -> bool {
        let Some(end) = other.end().filter(|_| self.id != other.id) else { return false };
        match self.origins(other) {
            Some((own, theirs)) => {
                // Of two runs in which nothing has happened, each has all data of the other one.
                let own_end = Origin { index: self.end().map_or(u64::MAX, |end| end.index), ..own };
                own >= Origin { index: end.index, ..theirs }
                    && (theirs < own_end || self.id > other.id)
            }
            None => self.id > other.id && self.id.start >= end.time,
        }
    }

    /// Returns the newest point that any of its objects names, restorable or not.
    pub fn end(&self) -> Option<Position> {
        let base = self.bases.last().map(|base| base.position);
        let log = self.segments.last().map(|segment| segment.end);
        base.into_iter().chain(log).max_by_key(|point| (point.index, point.time))
    }

    pub(crate) fn segment_with(&self, index: u64) -> Option<&SegmentName> {
        let at = self.segments.partition_point(|segment| segment.end.index < index);
        self.segments.get(at).filter(|segment| segment.has_entry(index))
    }
}
