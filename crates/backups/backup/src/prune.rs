//! Chooses the objects to delete.
//!
//! The guarantee: only objects of the owner are chosen. Whichever of them are deleted so far, these
//! can still be restored: each point within the retention, the newest two bases with their logs,
//! and bases with a name.

mod age;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::comparison::find_conflict;
use crate::manifest::Manifest;
use crate::segment;
use crate::store::{object_bytes, read_each};
use crate::{BaseName, Error, HistoryId, Route, Routes, Run, RunId, SegmentName, Store};
use age::Cutoff;

const DAY_MILLIS: u64 = 24 * 3600 * 1000;

/// The backups to keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// Each point of the newest uploads that together cover this time. Zero keeps everything.
    pub time: Duration,
    /// The last base of each of this many days on which there is one.
    pub daily_bases: usize,
}

/// The names of objects, in the order of their deletion. A bucket deletes the objects of one group
/// at the same time, and may refuse any of them.
#[derive(Default)]
struct Deletions {
    /// No base may be listed that lacks a part.
    manifests: Vec<String>,
    parts_and_windows: Vec<String>,
    /// A later prune finds a window by its merged segment.
    log: Vec<String>,
    /// The objects that describe a whole run.
    notes: Vec<String>,
}

impl Deletions {
    /// Adds the first segments of a run, with what is left of their windows.
    fn add_log(&mut self, store: &Store, run: &Run, count: usize) -> Result<(), Error> {
        let (open, closed): (Vec<&SegmentName>, _) =
            run.segments[..count].iter().partition(|segment| segment.window.is_some());
        // From its end, so that an interrupted prune leaves no hole in a directory.
        self.parts_and_windows.extend(open.iter().rev().map(ToString::to_string));
        for segment in closed {
            if run.member.is_some() {
                let window = run.id.window_directory(segment.first_sequence);
                self.parts_and_windows.extend(store.names(&window, "")?);
            }
            self.log.push(segment.to_string());
        }
        Ok(())
    }

    fn add_notes(&mut self, run: &Run) {
        self.notes.extend(run.origin.map(|origin| run.id.origin_object(origin)));
        self.notes.extend(run.label.as_ref().map(|label| run.id.label_object(label)));
        self.notes.extend(run.member.as_ref().map(|member| run.id.member_object(member)));
    }

    fn into_groups(self) -> Vec<Vec<String>> {
        vec![self.manifests, self.parts_and_windows, self.log, self.notes]
    }
}

/// Returns the names of the objects of a history that are no longer needed, in groups that must be
/// deleted one after the other. The first group has the manifests.
///
/// Fails unless that history owns the target. It also fails if a base within the retention is
/// incomplete, or the oldest of them is damaged, since an older one has to replace it.
pub fn find_expired(
    routes: &Routes<'_>,
    history: HistoryId,
    retention: Retention,
) -> Result<Vec<Vec<String>>, Error> {
    if routes.owner()?.into_owner()? != history {
        return Err(Error::NotOwner);
    }
    let mut own: Vec<_> = routes.all.iter().filter(|route| route.history == history).collect();
    own.sort_by_key(|route| (route.base.position.index, route.base.position.time));
    let Some(newest) = own.last().filter(|_| !retention.time.is_zero()) else {
        return Ok(Vec::new());
    };
    let runs: Vec<_> = routes.catalog.runs_of(history).collect();
    let (cutoff, mut kept, mut oldest_needed) =
        (Cutoff::new(&runs, retention.time), Vec::new(), None);
    for (at, route) in own.iter().enumerate() {
        let is_old = cutoff.is_old(routes.run(route.last_run()), route.end.index, route.end.time);
        if !is_old || at + 2 >= own.len() {
            routes.check_base(&route.base)?;
            oldest_needed.get_or_insert(route.base);
        } else if route.next.is_some() || route.end.index <= newest.base.position.index {
            continue;
        }
        kept.push(*route);
    }
    let day = |route: &Route| route.base.position.time.0 / DAY_MILLIS;
    // A user may delete a named base at any time.
    let unnamed = own.iter().filter(|route| routes.run(route.base.run).label.is_none());
    let daily: BTreeMap<_, _> = unnamed.map(|route| (day(route), route.base)).collect();
    let mut bases: Vec<_> = daily.into_values().rev().take(retention.daily_bases).collect();
    bases.extend(kept.iter().map(|route| route.base));
    let needed = kept.iter().flat_map(|route| route.segments.iter().chain(&route.evidence));
    let needed: BTreeSet<_> = needed.map(|segment| (segment.run, segment.sequence)).collect();
    let mut deletions = Deletions::default();
    for run in runs {
        let is_expired = |base: &&BaseName| run.label.is_none() && !bases.contains(base);
        let expired: Vec<_> = run.bases.iter().filter(is_expired).collect();
        deletions.manifests.extend(expired.iter().map(ToString::to_string));
        add_unused(&mut deletions, routes.store, run, &expired, &needed, &cutoff)?;
    }
    if let Some(base) = oldest_needed.filter(|_| !deletions.manifests.is_empty()) {
        read_parts(routes.store, &base)?;
    }
    Ok(deletions.into_groups())
}

/// Adds the objects of a run that are of no use without the manifests of the expired bases.
/// `needed` has the numbers of the segments that are kept.
fn add_unused(
    deletions: &mut Deletions,
    store: &Store,
    run: &Run,
    expired: &[&BaseName],
    needed: &BTreeSet<(RunId, u64)>,
    cutoff: &Cutoff,
) -> Result<(), Error> {
    let last_upload = run.segments.last().map(|segment| segment.end.time);
    let is_abandoned = |index, time| cutoff.is_abandoned(run, index, time);
    let is_over = is_abandoned(run.highest_index(), last_upload.unwrap_or(run.id.start));
    let unused = &mut deletions.parts_and_windows;
    unused.extend(run.replaced.iter().map(ToString::to_string));
    let mut keeps_parts = false;
    for (index, parts) in &run.parts {
        let has_index = |base: &BaseName| base.position.index == *index;
        // A run uploads one base at a time.
        let is_superseded = run.parts.keys().next_back() > Some(index)
            || run.bases.last().is_some_and(|last| last.position.index > *index);
        let is_left_over = !run.bases.iter().any(has_index) && (is_over || is_superseded);
        match is_left_over || expired.iter().copied().any(has_index) {
            true => unused.extend_from_slice(parts),
            false => keeps_parts = true,
        }
    }
    unused.extend(run.temporary.iter().filter(|_| is_over).cloned());
    // Without a base, the run may still get one. Its log stays free of holes.
    let awaits_base = run.bases.is_empty() && !run.parts.is_empty();
    let is_expired = |segment: &&SegmentName| {
        let (index, time) = (segment.end.index, segment.end.time);
        let is_old =
            if awaits_base { is_abandoned(index, time) } else { cutoff.is_old(run, index, time) };
        is_old && !needed.contains(&(segment.run, segment.sequence))
    };
    let mut count = run.segments.iter().take_while(is_expired).count();
    let has_data = !run.bases.is_empty() || !run.segments.is_empty();
    let is_emptied = !keeps_parts && count == run.segments.len();
    if count < run.segments.len() {
        // The last segment in the run's directory leads a reader to the open window.
        count = count
            .min(run.segments.iter().rposition(|segment| segment.window.is_none()).unwrap_or(0));
    }
    deletions.add_log(store, run, count)?;
    if is_emptied && expired.len() == run.bases.len() && (has_data || is_over) {
        deletions.add_notes(run);
    }
    Ok(())
}

/// Reads all parts of a base, which checks their digests.
fn read_parts(store: &Store, base: &BaseName) -> Result<(), Error> {
    let manifest = Manifest::read(store, base)?;
    let names: Vec<_> = (0..manifest.parts()).map(|number| base.part(number)).collect();
    read_each(&names, manifest.part_bytes, |name| store.read(name).map(drop), |_, ()| Ok(()))
}

/// Returns whether a run may have the last copy of its history's newest data. It has, unless other
/// runs get as far and can be read whole. A successor does not count, as it may have older data.
pub fn may_have_last_copy(routes: &Routes<'_>, run: &Run) -> Result<bool, Error> {
    let Some(end) = run.end() else { return Ok(false) };
    let own = routes.all.iter().filter(|route| route.history == run.history);
    let Some(newest) = own.max_by_key(|route| route.rank()) else { return Ok(true) };
    let (store, catalog) = (routes.store, routes.catalog);
    let is_needed = newest.has_run(run.id) || newest.end.index < end.index;
    if is_needed || find_conflict(store, catalog, run.history)?.is_some() {
        return Ok(true);
    }
    let read_log = |()| {
        let read = |name: &SegmentName| segment::read(store, name).map(drop);
        read_each(&newest.segments, object_bytes(), read, |_, ()| Ok(()))
    };
    match read_parts(store, &newest.base).and_then(read_log) {
        Err(error) if error.unreadable_object().is_some() => Ok(true),
        read => read.map(|()| false),
    }
}

/// Returns the names of all objects of a run, in groups as [`find_expired`] does.
pub fn find_objects_of_run(store: &Store, run: &Run) -> Result<Vec<Vec<String>>, Error> {
    let mut deletions = Deletions::default();
    deletions.manifests.extend(run.bases.iter().map(ToString::to_string));
    deletions.parts_and_windows.extend(run.parts.values().flatten().chain(&run.temporary).cloned());
    deletions.parts_and_windows.extend(run.replaced.iter().map(ToString::to_string));
    deletions.add_log(store, run, run.segments.len())?;
    deletions.add_notes(run);
    Ok(deletions.into_groups())
}
