//! The objects of a target, by run. It is made from their names, except for a lost origin.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;

use crate::directory::TEMPORARY_SUFFIX;
use crate::manifest::Manifest;
use crate::names::{Name, ROOT};
use crate::{
    BaseName, Error, ListedObject, Origin, Position, RunId, SegmentName, Store, UnixMillis,
};

/// All runs of a target.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    /// The oldest first.
    pub runs: Vec<Run>,
    /// The objects whose names no member has written.
    pub unknown: Vec<String>,
    /// The times of uploads, if the target has a clock.
    upload_times: HashMap<String, UnixMillis>,
}

/// The objects of a run.
#[derive(Debug, Clone)]
pub struct Run {
    pub id: RunId,
    /// `None` in the first format, and if its member could not list the target. Only its clock
    /// tells the place of such a run.
    pub origin: Option<Origin>,
    /// The name that a user has given to its base.
    pub label: Option<String>,
    /// The complete bases, the oldest first.
    pub bases: Vec<BaseName>,
    /// The segments, the oldest first.
    pub segments: Vec<SegmentName>,
    /// Segments that a merged one has replaced, and that are not deleted yet.
    pub(crate) replaced: Vec<SegmentName>,
    /// The names of parts, by the index of their base.
    pub(crate) parts: BTreeMap<u64, Vec<String>>,
    /// Files that an interrupted upload has left.
    pub(crate) temporary: Vec<String>,
}

impl Catalog {
    /// Lists a target.
    pub fn read(store: &Store) -> Result<Self, Error> {
        Self::read_names(store, ROOT)
    }

    /// Lists a target, and keeps only the objects of one cluster.
    pub fn read_cluster(store: &Store, cluster_id: u64) -> Result<Self, Error> {
        Self::read_names(store, &format!("{ROOT}/{cluster_id:016x}-"))
    }

    fn read_names(store: &Store, prefix: &str) -> Result<Self, Error> {
        let (mut catalog, mut runs) = (Self::default(), BTreeMap::new());
        store.list(ROOT, "", &mut |object| {
            if object.name.starts_with(prefix) {
                catalog.add(&mut runs, object);
            }
            ControlFlow::Continue(())
        })?;
        for run in runs.values_mut() {
            run.sort();
            if run.origin.is_none() {
                run.origin = Origin::read_copy(store, &run.bases)?;
            }
        }
        catalog.unknown.sort();
        Ok(Self { runs: runs.into_values().collect(), ..catalog })
    }

    fn add(&mut self, runs: &mut BTreeMap<RunId, Run>, ListedObject { name, time }: ListedObject) {
        self.upload_times.extend(time.map(|time| (name.clone(), time)));
        let parsed = Name::parse(&name);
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

    /// Returns the only run whose base has this name, among all runs or the given one.
    pub fn find_label(&self, label: &str, only: Option<RunId>) -> Result<RunId, Error> {
        let runs = self.runs.iter().filter(|run| only.is_none_or(|id| id == run.id));
        let runs = runs.filter(|run| run.label.as_deref() == Some(label));
        let bases: Vec<_> = runs.filter_map(|run| run.bases.first()).collect();
        match bases[..] {
            [] => Err(Error::UnknownLabel(label.to_owned())),
            [base] => Ok(base.run),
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

    /// Returns the runs after which a cluster came back with less data, each with the base that
    /// shows this. Of those with the same base, the one with the most data comes last.
    pub fn undone_runs(&self, cluster_id: u64) -> Vec<(RunId, BaseName)> {
        let runs = self.runs.iter().filter(|run| run.id.cluster_id == cluster_id);
        let undone = runs.filter_map(|run| {
            self.successors(run)
                .find(|next| run.is_undone_by(next))
                .map(|next| (run, next.bases[0]))
        });
        let mut undone: Vec<_> = undone.collect();
        let history = |run: &Run| run.origin.map(|origin| origin.history);
        undone.sort_by_key(|(run, base)| (history(run), base.run, run.highest_index()));
        undone.into_iter().map(|(run, base)| (run.id, base)).collect()
    }

    /// Returns the first runs of the same cluster that began after the end of a run, and have a
    /// base: the first with an origin, and the first without one. Nothing tells the order of these
    /// two.
    pub(crate) fn successors(&self, run: &Run) -> impl Iterator<Item = &Run> {
        let same_cluster = self.runs.iter().filter(|it| it.id.cluster_id == run.id.cluster_id);
        let later = same_cluster.filter(|it| !it.bases.is_empty() && it.begins_after(run));
        let (with, without): (Vec<_>, Vec<_>) = later.partition(|it| it.origin.is_some());
        let first = with.into_iter().min_by_key(|it| it.origin.map(|origin| origin.history));
        first.into_iter().chain(without.into_iter().next())
    }

    /// Returns whether another run of the same cluster has later data than this one.
    pub(crate) fn is_superseded(&self, run: &Run) -> bool {
        let end = |run: &Run| run.origin.map(|it| Origin { index: run.highest_index(), ..it });
        let mut others = self.runs.iter().filter(|it| it.id.cluster_id == run.id.cluster_id);
        run.origin.is_some() && others.any(|other| end(other) > end(run))
    }

    /// Returns the time of an upload by the target's clock, or else `own`.
    pub(crate) fn upload_time(&self, name: &impl ToString, own: UnixMillis) -> UnixMillis {
        match self.upload_times.is_empty() {
            true => own,
            false => self.upload_times.get(&name.to_string()).copied().unwrap_or(own),
        }
    }
}

impl Run {
    fn new(id: RunId) -> Self {
        let (bases, segments, replaced, parts, temporary) = Default::default();
        Self { id, origin: None, label: None, bases, segments, replaced, parts, temporary }
    }

    /// Orders its objects, and sets the replaced segments apart.
    fn sort(&mut self) {
        self.bases.sort_by_key(|base| base.position.index);
        self.segments.sort_by_key(|it| (Reverse(it.sequence), it.first_sequence));
        self.segments.dedup_by(|segment, later| {
            self.replaced.extend(later.replaces(segment).then_some(*segment));
            later.replaces(segment)
        });
        self.segments.reverse();
    }

    /// Checks that the manifest of a base can be read, and that all its parts are listed.
    pub(crate) fn check_base(&self, store: &Store, base: &BaseName) -> Result<(), Error> {
        let listed = self.parts.get(&base.position.index);
        let mut parts = (0..Manifest::read(store, base)?.parts()).map(|it| base.part(it));
        let missing = parts.find(|part| listed.is_none_or(|listed| !listed.contains(part)));
        missing.map_or(Ok(()), |part| Err(Error::Missing(part)))
    }

    /// Returns the highest index that its member is known to have applied.
    pub(crate) fn highest_index(&self) -> u64 {
        let in_parts = self.parts.keys().next_back().copied();
        let others = [in_parts, self.origin.map(|it| it.index), self.end().map(|it| it.index)];
        others.into_iter().flatten().max().unwrap_or(0)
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
                let own_end = Origin { index: self.end().map_or(u64::MAX, |it| it.index), ..own };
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

    /// Returns whether `later` began after the end of this run, but with less data or in another
    /// cluster: after a wipe, a restore or a rollback.
    pub(crate) fn is_undone_by(&self, later: &Run) -> bool {
        let (Some(end), Some(BaseName { position: start, .. })) = (self.end(), later.bases.first())
        else {
            return false;
        };
        let has_less = start.index < end.index || start.revision < end.revision;
        later.begins_after(self) && (has_less || self.id.cluster_id != later.id.cluster_id)
    }
}
