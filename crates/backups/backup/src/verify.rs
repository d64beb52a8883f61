//! Reads a backup, replays each base up to the next one, and compares the two.

use std::collections::BTreeSet;
use std::ops::Bound;

use pintle_mvcc::Bucket;
use pintle_state::State;
use pintle_v2store::UnixTime;
use sha2::{Digest as _, Sha256};

use crate::names::Name;
use crate::{
    BaseName, Catalog, DbFile, Error, Point, Progress, Replay, Route, Routes, Run, RunId,
    SegmentName, segment,
};

/// The directories of the v2 API with keys, and with users and roles.
const V2_DIRECTORIES: [&str; 2] = ["/1", "/2"];

/// The result of a verification.
#[derive(Debug, Default)]
pub struct Verification {
    /// The number of bases that were restored.
    pub bases: usize,
    /// The number of those that were compared with the replay of the previous one.
    pub compared_bases: usize,
    /// The number of replayed entries.
    pub entries: u64,
    /// Objects that are damaged or missing, and states that differ.
    pub problems: Vec<Error>,
    /// The directories of bases without a manifest: their upload goes on, or was interrupted.
    pub incomplete_bases: Vec<String>,
}

/// The digest of each part of a state.
type Digests = [(&'static str, Vec<u8>); 4];

/// Verifies the routes of the `newest` bases, or of those that lead into one run. Also reads all
/// other segments if these are all routes. Fails only for reasons outside of the backup, such as
/// the network or a missing key. Objects that are pruned in the meantime are no problem.
pub fn verify(
    routes: &Routes<'_>,
    newest: usize,
    run: Option<RunId>,
    scratch: DbFile<'_>,
    progress: Progress<'_>,
) -> Result<Verification, Error> {
    let of_run = routes.all.iter().filter(|route| run.is_none_or(|id| route.has_run(id)));
    let mut chosen: Vec<_> = of_run.collect();
    chosen.drain(..chosen.len().saturating_sub(newest));
    let mut result = Verification::default();
    result.problems.extend(chosen.is_empty().then_some(Error::Empty));
    let (mut expected, mut read) = (Vec::new(), BTreeSet::new());
    for (done, route) in (0..).zip(&chosen) {
        let outcome = replay(routes, route, scratch, &mut expected, &mut result);
        if outcome.is_ok() {
            read.extend(route.segments.iter().map(|segment| (segment.run, segment.sequence)));
        }
        result.add_problem(outcome)?;
        progress(done + 1, chosen.len() as u64);
    }
    let is_whole = chosen.len() == routes.all.len();
    let is_chosen = |run: &&Run| is_whole || chosen.iter().any(|route| route.base.run == run.id);
    for run in routes.catalog.runs.iter().filter(is_chosen) {
        result.problems.extend(find_holes(run));
        let is_complete = |index: &u64| run.bases.iter().any(|base| base.position.index == *index);
        let incomplete = run.parts.keys().filter(|index| !is_complete(index));
        result.incomplete_bases.extend(incomplete.map(|index| format!("{}/{index}", run.id)));
        for name in run
            .segments
            .iter()
            .filter(|segment| is_whole && !read.contains(&(segment.run, segment.sequence)))
        {
            result.add_problem(segment::read(routes.store, name).map(drop))?;
        }
    }
    if !result.problems.is_empty() && result.bases > 0 {
        let current = Catalog::read_logs_of(routes.store, |id| run.is_none_or(|run| run == id))?;
        // A prune never deletes all bases, but the loss of a mount does.
        let has_base = current.runs.iter().any(|run| !run.bases.is_empty());
        result.problems.retain(|problem| !(has_base && is_pruned(&current, problem)));
    }
    Ok(result)
}

/// Returns the reason why a plain restore would fail, if that is a run which has lost its only
/// base. A run that has parts of a base may still be uploading it.
pub fn find_lost_base(routes: &Routes<'_>) -> Option<Error> {
    let error = routes.plan(Point::Newest, None).err()?;
    let Error::NewerData { incomplete, .. } = error else { return None };
    routes.run(incomplete).parts.is_empty().then_some(error)
}

/// Returns whether a problem is only that a prune has deleted objects since they were listed. It
/// deletes a manifest before its parts, and the segments of a run from the oldest on.
fn is_pruned(current: &Catalog, problem: &Error) -> bool {
    let find = |id: RunId| current.runs.iter().find(|run| run.id == id);
    let has_base = |id, index| {
        find(id).is_some_and(|run| run.bases.iter().any(|base| base.position.index == index))
    };
    let is_before_log = |id, sequence| {
        find(id).is_none_or(|run| {
            let begins_later = |first: &SegmentName| first.first_sequence > sequence;
            run.segments.first().map_or(run.bases.is_empty(), begins_later) && !lacks_start(run)
        })
    };
    match problem {
        Error::MissingSegments { run, last, .. } => is_before_log(*run, *last),
        Error::Missing(name) => match Name::parse(name) {
            Some(Name::Base(base)) => !has_base(base.run, base.position.index),
            Some(Name::Part { run, base_index }) => !has_base(run, base_index),
            Some(Name::Segment(segment)) => is_before_log(segment.run, segment.sequence),
            _ => false,
        },
        _ => false,
    }
}

impl Verification {
    fn add_problem(&mut self, outcome: Result<(), Error>) -> Result<(), Error> {
        match outcome {
            Err(error @ (Error::Target { .. } | Error::UnknownKey(_) | Error::File { .. })) => {
                return Err(error);
            }
            Err(error) => {
                let object = error.bad_object();
                if object.is_none()
                    || self.problems.iter().all(|problem| problem.bad_object() != object)
                {
                    self.problems.push(error);
                }
            }
            Ok(()) => {}
        }
        Ok(())
    }
}

/// Compares a base with what is `expected` of it, and adds what is expected of the next one.
fn replay(
    routes: &Routes<'_>,
    route: &Route,
    scratch: DbFile<'_>,
    expected: &mut Vec<(BaseName, Digests)>,
    result: &mut Verification,
) -> Result<(), Error> {
    let plan = route.whole();
    let replay = Replay::begin(routes.store, &plan, scratch, &|_, _| {})?;
    result.bases += 1;
    let found = digests(replay.state())?;
    for (_, digests) in expected.iter().filter(|(base, _)| *base == route.base) {
        let other = digests.iter().zip(&found).find(|(expected, found)| expected != found);
        let name = route.base.to_string();
        result.problems.extend(other.map(|((part, _), _)| Error::OtherState { name, part }));
        result.compared_bases += 1;
    }
    let mut note = |state: &State| {
        if let Some(next) = route.next.filter(|next| next.position.index == state.applied().index) {
            expected.push((next, digests(state)?));
        }
        Ok(())
    };
    note(replay.state())?;
    let finished = replay.finish(|state, _| {
        result.entries += 1;
        note(state)
    });
    finished.map(drop)
}

/// Returns the segments that are missing between others, or after the newest base.
fn find_holes(run: &Run) -> Vec<Error> {
    let missing = |first, next: u64| Error::MissingSegments { run: run.id, first, last: next - 1 };
    let pairs =
        run.segments.windows(2).filter(|pair| pair[0].sequence + 1 < pair[1].first_sequence);
    let mut holes: Vec<_> =
        pairs.map(|pair| missing(pair[0].sequence + 1, pair[1].first_sequence)).collect();
    if lacks_start(run) {
        holes.insert(0, missing(0, run.segments[0].first_sequence));
    }
    holes
}

/// Returns whether the segments are missing that follow the newest base of a run.
fn lacks_start(run: &Run) -> bool {
    let (Some(first), Some(base)) = (run.segments.first(), run.bases.last()) else { return false };
    first.first_index > base.position.index + 1 && first.first_sequence > 0
}

fn digests(state: &State) -> Result<Digests, Error> {
    let views = state.views();
    let hash = views.reader.hash_kv(0)?;
    let keys = [i64::from(hash.hash), hash.revision, hash.compact_revision].map(i64::to_be_bytes);
    let mut leases = Sha256::new();
    for lease in views.leases.list() {
        leases.update([lease.id.0, lease.ttl].map(i64::to_be_bytes).concat());
    }
    let mut users = Sha256::new_with_prefix([u8::from(views.auth.is_enabled())]);
    for bucket in [Bucket::AuthUsers, Bucket::AuthRoles] {
        let all = views.backend.range(bucket, Bound::Unbounded, Bound::Unbounded, usize::MAX)?;
        all.iter().for_each(|(_, record)| users.update(record));
    }
    let mut v2_keys = Sha256::new();
    for directory in V2_DIRECTORIES {
        let found = views.v2_tree.reader().get(directory, true, UnixTime(0));
        found.iter().for_each(|found| v2_keys.update(found.to_json("")));
    }
    Ok([
        ("keys", keys.concat()),
        ("leases", leases.finalize().to_vec()),
        ("users", users.finalize().to_vec()),
        ("keys of the v2 API", v2_keys.finalize().to_vec()),
    ])
}
