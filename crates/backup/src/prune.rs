//! Chooses the objects to delete.
//!
//! The guarantee: only objects of the owner are chosen. Whichever of them are deleted so far, these
//! can still be restored: each point within the retention, the newest two bases with their logs,
//! and bases with a name.

mod age;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::manifest::Manifest;
use crate::store::read_each;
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

/// Returns the names of the objects of a history that are no longer needed, in groups. Manifests
/// come first, so that no base is listed that lacks a part.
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
    let (mut manifests, mut rest) = (Vec::new(), Vec::new());
    for run in runs {
        let is_expired = |base: &&BaseName| run.label.is_none() && !bases.contains(base);
        let expired: Vec<_> = run.bases.iter().filter(is_expired).collect();
        manifests.extend(expired.iter().map(ToString::to_string));
        rest.extend(find_unused(routes.store, run, &expired, &needed, &cutoff)?);
    }
    if let Some(base) = oldest_needed.filter(|_| !manifests.is_empty()) {
        read_parts(routes.store, &base)?;
    }
    Ok(vec![manifests, rest])
}

/// Returns the objects of a run that are of no use without the manifests of the expired bases.
/// `needed` has the numbers of the segments that are kept.
fn find_unused(
    store: &Store,
    run: &Run,
    expired: &[&BaseName],
    needed: &BTreeSet<(RunId, u64)>,
    cutoff: &Cutoff,
) -> Result<Vec<String>, Error> {
    let last_upload = run.segments.last().map(|segment| segment.end.time);
    let is_abandoned = |index, time| cutoff.is_abandoned(run, index, time);
    let is_over = is_abandoned(run.highest_index(), last_upload.unwrap_or(run.id.start));
    let mut unused: Vec<_> = run.replaced.iter().map(ToString::to_string).collect();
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
    unused.extend(objects_of_log(store, run, count)?);
    if is_emptied && expired.len() == run.bases.len() && (has_data || is_over) {
        unused.extend(notes(run));
    }
    Ok(unused)
}

/// Returns the objects of the first segments of a run, with what is left of their windows. A window
/// comes before the segment by which a later prune would find it.
fn objects_of_log(store: &Store, run: &Run, count: usize) -> Result<Vec<String>, Error> {
    let (open, closed): (Vec<&SegmentName>, _) =
        run.segments[..count].iter().partition(|segment| segment.window.is_some());
    // From its end, so that an interrupted prune leaves no hole.
    let mut names: Vec<_> = open.iter().rev().map(ToString::to_string).collect();
    for segment in closed {
        if run.member.is_some() {
            names.extend(store.names(&run.id.window_directory(segment.first_sequence), "")?);
        }
        names.push(segment.to_string());
    }
    Ok(names)
}

/// Returns the objects that describe a whole run.
fn notes(run: &Run) -> impl Iterator<Item = String> {
    let origin = run.origin.map(|origin| run.id.origin_object(origin));
    let label = run.label.as_ref().map(|label| run.id.label_object(label));
    let member = run.member.as_ref().map(|member| run.id.member_object(member));
    origin.into_iter().chain(label).chain(member)
}

/// Reads all parts of a base, which checks their digests.
fn read_parts(store: &Store, base: &BaseName) -> Result<(), Error> {
    let manifest = Manifest::read(store, base)?;
    let names: Vec<_> = (0..manifest.parts()).map(|number| base.part(number)).collect();
    read_each(&names, manifest.part_bytes, |name| store.read(name).map(drop), |_, ()| Ok(()))
}

/// Returns the names of all objects of a run, in groups as [`find_expired`] does.
pub fn find_objects_of_run(store: &Store, run: &Run) -> Result<Vec<Vec<String>>, Error> {
    let mut rest: Vec<_> = run.parts.values().flatten().chain(&run.temporary).cloned().collect();
    rest.extend(run.replaced.iter().map(ToString::to_string));
    rest.extend(objects_of_log(store, run, run.segments.len())?);
    rest.extend(notes(run));
    Ok(vec![run.bases.iter().map(ToString::to_string).collect(), rest])
}
