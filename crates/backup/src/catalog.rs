//! The objects of a target, by run. It is made from their names alone.

use std::collections::{BTreeMap, HashMap};

use crate::directory::TEMPORARY_SUFFIX;
use crate::names::Name;
use crate::{BaseName, Error, ListedObject, Position, RunId, SegmentName, Store, UnixMillis};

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
    /// The complete bases, the oldest first.
    pub bases: Vec<BaseName>,
    /// The segments, the oldest first.
    pub segments: Vec<SegmentName>,
    /// The names of parts, by the index of their base.
    pub(crate) parts: BTreeMap<u64, Vec<String>>,
    /// Files that an interrupted upload has left.
    pub(crate) temporary: Vec<String>,
}

impl Catalog {
    /// Lists a target.
    pub fn read(store: &Store) -> Result<Self, Error> {
        let (mut catalog, mut runs) = (Self::default(), BTreeMap::new());
        for ListedObject { name, time } in store.list()? {
            catalog.upload_times.extend(time.map(|time| (name.clone(), time)));
            let parsed = Name::parse(&name);
            let is_known = parsed.is_some() || name.ends_with(TEMPORARY_SUFFIX);
            let Some(id) = RunId::of_object(&name).filter(|_| is_known) else {
                catalog.unknown.push(name);
                continue;
            };
            let run = runs.entry(id).or_insert_with(|| Run::new(id));
            match parsed {
                Some(Name::Base(base)) => run.bases.push(base),
                Some(Name::Segment(segment)) => run.segments.push(segment),
                Some(Name::Part { base_index, .. }) => {
                    run.parts.entry(base_index).or_default().push(name);
                }
                None => run.temporary.push(name),
            }
        }
        for run in runs.values_mut() {
            run.bases.sort_by_key(|base| base.position.index);
            run.segments.sort_by_key(|segment| segment.sequence);
        }
        catalog.unknown.sort();
        Ok(Self { runs: runs.into_values().collect(), ..catalog })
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
    /// shows this.
    pub fn undone_runs(&self, cluster_id: u64) -> Vec<(RunId, BaseName)> {
        let runs = self.runs.iter().filter(|run| run.id.cluster_id == cluster_id);
        let undone = runs.filter_map(|run| {
            let next = self.successor(run)?;
            run.is_undone_by(next).then_some((run.id, next.bases[0]))
        });
        undone.collect()
    }

    /// Returns the first run of the same cluster that began after the end of a run, and has a base.
    pub(crate) fn successor(&self, run: &Run) -> Option<&Run> {
        let end = run.end()?.time;
        let mut later = self.runs.iter().filter(|it| it.id > run.id && it.id.start >= end);
        later.find(|it| it.id.cluster_id == run.id.cluster_id && !it.bases.is_empty())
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
        let (bases, segments) = (Vec::new(), Vec::new());
        Self { id, bases, segments, parts: BTreeMap::new(), temporary: Vec::new() }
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
        end.time <= later.id.start && (has_less || self.id.cluster_id != later.id.cluster_id)
    }
}
