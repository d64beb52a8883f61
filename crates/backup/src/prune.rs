//! Chooses the objects to delete.
//!
//! The guarantee: whichever of them are deleted so far, these can still be restored: each point
//! within the retention, the newest two bases with their logs, bases with a name, all runs of other
//! clusters, and the end of each run after which the cluster came back with less data, or that no
//! other one continues.

mod age;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::manifest::Manifest;
use crate::routes::History;
use crate::store::read_each;
use crate::{BaseName, Catalog, Error, Route, Routes, Run, RunId, Store, UnixMillis};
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

/// Returns the names of the objects of a cluster that are no longer needed, in groups. Manifests
/// come first, so that no base is listed that lacks a part. Fails if a base within the retention is
/// incomplete, or the oldest of them is damaged, since an older one has to replace it.
pub fn find_expired(
    routes: &Routes<'_>,
    cluster_id: u64,
    retention: Retention,
) -> Result<Vec<Vec<String>>, Error> {
    let catalog = routes.catalog;
    let own: Vec<_> = routes.all.iter().filter(|it| it.base.run.cluster_id == cluster_id).collect();
    let mut own: Vec<_> = own.into_iter().map(|route| (end_time(routes, route), route)).collect();
    own.sort_by_key(|(_, route)| base_time(routes, &route.base));
    if own.is_empty() || retention.time.is_zero() {
        return Ok(Vec::new());
    }
    let runs = || catalog.runs.iter().filter(|run| run.id.cluster_id == cluster_id);
    let cutoff = Cutoff::new(catalog, &Vec::from_iter(runs()), retention.time);
    let (undone, mut kept) = (catalog.undone_runs(cluster_id), Vec::new());
    let mut oldest_needed = None;
    for (at, (time, route)) in own.iter().enumerate() {
        let is_old = cutoff.is_old(routes.run(route.last_run()), route.end.index, *time);
        if !is_old || at + 2 >= own.len() {
            routes.check_base(&route.base)?;
            oldest_needed.get_or_insert(route.base);
        } else if route.next.is_some() || is_continued(routes, route, &undone)? {
            continue;
        }
        kept.push(*route);
    }
    let day = |base| base_time(routes, base).0 / DAY_MILLIS;
    let daily: BTreeMap<_, _> = own.iter().map(|(_, it)| (day(&it.base), it.base)).collect();
    let mut bases: Vec<_> = daily.into_values().rev().take(retention.daily_bases).collect();
    // The base that shows a loss is kept too, or the next prune would not know.
    bases.extend(kept.iter().map(|route| route.base).chain(undone.iter().map(|(_, base)| *base)));
    let needed = kept.iter().flat_map(|route| route.segments.iter().chain(&route.evidence));
    let needed: BTreeSet<_> = needed.map(|segment| (segment.run, segment.sequence)).collect();
    let (mut manifests, mut rest) = (Vec::new(), Vec::new());
    for run in runs() {
        let is_expired = |base: &&BaseName| run.label.is_none() && !bases.contains(base);
        let expired: Vec<_> = run.bases.iter().filter(is_expired).collect();
        manifests.extend(expired.iter().map(ToString::to_string));
        rest.extend(find_unused(catalog, run, &expired, &needed, &cutoff));
    }
    if let Some(base) = oldest_needed.filter(|_| !manifests.is_empty()) {
        read_parts(routes.store, &base)?;
    }
    Ok(vec![manifests, rest])
}

/// Returns the objects of a run that are of no use without the manifests of the expired bases.
/// `needed` has the numbers of the segments that are kept.
fn find_unused(
    catalog: &Catalog,
    run: &Run,
    expired: &[&BaseName],
    needed: &BTreeSet<(RunId, u64)>,
    cutoff: &Cutoff,
) -> Vec<String> {
    let last_upload = run.segments.last().map(|it| catalog.upload_time(it, it.end.time));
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
    let segments = run.segments.iter().take_while(|it| {
        let (index, time) = (it.end.index, catalog.upload_time(it, it.end.time));
        let is_old =
            if awaits_base { is_abandoned(index, time) } else { cutoff.is_old(run, index, time) };
        is_old && !needed.contains(&(it.run, it.sequence))
    });
    let segments: Vec<_> = segments.map(ToString::to_string).collect();
    let has_data = !run.bases.is_empty() || !run.segments.is_empty();
    let is_emptied = !keeps_parts && segments.len() == run.segments.len();
    unused.extend(segments);
    if is_emptied && expired.len() == run.bases.len() && (has_data || is_over) {
        unused.extend(notes(run));
    }
    unused
}

/// Returns the objects that describe a whole run.
fn notes(run: &Run) -> impl Iterator<Item = String> {
    let origin = run.origin.map(|origin| run.id.origin_object(origin));
    origin.into_iter().chain(run.label.as_ref().map(|label| run.id.label_object(label)))
}

/// Reads all parts of a base, which checks their digests.
fn read_parts(store: &Store, base: &BaseName) -> Result<(), Error> {
    let manifest = Manifest::read(store, base)?;
    let names: Vec<_> = (0..manifest.parts()).map(|number| base.part(number)).collect();
    read_each(&names, manifest.part_bytes, |name| store.read(name).map(drop), |_, ()| Ok(()))
}

/// Returns the names of all objects of a run, in groups as [`find_expired`] does.
pub fn find_objects_of_run(run: &Run) -> Vec<Vec<String>> {
    let segments = run.replaced.iter().chain(&run.segments).map(ToString::to_string);
    let segments = segments.chain(notes(run));
    let others = run.parts.values().flatten().chain(&run.temporary).cloned();
    vec![run.bases.iter().map(ToString::to_string).collect(), others.chain(segments).collect()]
}

/// Returns whether the data at the end of a route lives on in another run. One that ran at the same
/// time may be of another cluster with the same id.
fn is_continued(
    routes: &Routes<'_>,
    route: &Route,
    undone: &[(RunId, BaseName)],
) -> Result<bool, Error> {
    let run = routes.run(route.last_run());
    if undone.iter().any(|(id, _)| *id == run.id) || routes.unread_reason(run.id).is_some() {
        return Ok(false);
    }
    let has_later_base = run.bases.last().is_some_and(|it| it.position.index > route.end.index);
    if has_later_base || routes.catalog.successors(run).next().is_some() {
        return Ok(true);
    }
    for other in routes.catalog.runs.iter().filter(|other| other.id != run.id) {
        if matches!(routes.compare(run, other, route.end.index)?, History::Same(_)) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn base_time(routes: &Routes<'_>, base: &BaseName) -> UnixMillis {
    routes.catalog.upload_time(base, base.position.time)
}

/// Returns the time of the last upload of a route.
fn end_time(routes: &Routes<'_>, route: &Route) -> UnixMillis {
    let log = route.segments.last().map(|it| routes.catalog.upload_time(it, it.end.time));
    base_time(routes, &route.base).max(log.unwrap_or_default())
}
