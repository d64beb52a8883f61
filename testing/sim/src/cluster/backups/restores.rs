//! Restores random points, and compares each with the committed log up to there.

use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use pintle_backup::{
    Catalog, DbFile, Error, Plan, Point, Range, Replay, Retention, Route, Routes, RunId, UnixMillis,
};
use pintle_env::{Disk, SimDisk};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{AlarmType, InternalRaftRequest};
use pintle_proto::raftpb::Entry;
use pintle_state::Views;

use super::{Backups, MAX_SKEW};
use crate::cluster::Cluster;
use crate::member_clock::WALL_CLOCK_START;
use crate::reference::Reference;
use crate::violation::{CheckResult, Checker, ensure};

/// The number of revisions, and of times, that are tried before and after a prune.
const POINTS: usize = 8;

impl Backups {
    pub(super) fn check(&mut self, cluster: &Cluster) -> CheckResult {
        let changed = self.target.changed_object();
        ensure(changed.is_none(), Checker::Backup, || format!("{changed:?} had two contents"))?;
        let (store, disk) = (self.store.clone(), scratch_disk());
        let catalog = self.read_catalog()?;
        let routes = Routes::find(&store, &catalog).map_err(failure)?;
        self.restore_points(cluster, &routes).map_err(with_runs(&catalog))?;

        let time = Duration::from_millis(1 + self.random.below(cluster.now().as_millis() as u64));
        let retention = Retention { time, daily_bases: self.random.index(2) };
        let mut groups = pintle_backup::find_expired(&routes, routes.all[0].history, retention)
            .map_err(failure)?;
        // The prune may be interrupted.
        let mut rest = groups.split_off(1).concat();
        rest.truncate(self.random.index(2 * rest.len() + 1));
        groups.push(rest);
        self.report.pruned += groups.concat().len() as u64;
        store.delete(&groups, &|_| {}).map_err(failure)?;
        let catalog = self.read_catalog()?;
        let pruned = Routes::find(&store, &catalog).map_err(failure)?;
        self.check_retention(&routes, &pruned, retention, cluster.now())?;
        self.restore_points(cluster, &pruned).map_err(with_runs(&catalog))?;
        let verified = pintle_backup::verify(&pruned, usize::MAX, None, scratch(&disk), &|_, _| {});
        let verified = verified.map_err(failure)?;
        self.report.compared_bases += verified.compared_bases as u64;
        let is_lost = |problem: &Error| {
            self.faults.has_lost_objects()
                && matches!(problem, Error::Missing(_) | Error::MissingSegments { .. })
        };
        ensure(verified.problems.iter().all(is_lost), Checker::Backup, || format!("{verified:?}"))
    }

    /// Checks that a prune has kept each entry that was committed within the retention, and with
    /// right clocks also each time.
    fn check_retention(
        &self,
        before: &Routes<'_>,
        pruned: &Routes<'_>,
        retention: Retention,
        now: Duration,
    ) -> CheckResult {
        // The last upload was before now, and the clocks of the members are ahead.
        let oldest = UnixMillis::new(WALL_CLOCK_START + now + MAX_SKEW - retention.time);
        let first_index = self.commit_times.partition_point(|time| *time <= oldest) as u64 + 1;
        for route in &before.all {
            let mut indexes = first_index.max(route.base.position.index)..=route.end.index;
            let needs_times = !self.faults.has_wrong_clocks && route.end.time > oldest;
            let is_kept = indexes.all(|index| has_index(pruned, index))
                && (!needs_times || has_points_of(pruned, route, oldest));
            ensure(is_kept, Checker::Backup, || {
                let left: Vec<_> = pruned.all.iter().map(|it| (it.base.position, it.end)).collect();
                format!("{retention:?} has cut {route:?}, and has left {left:?}")
            })?;
        }
        Ok(())
    }

    fn restore_points(&mut self, cluster: &Cluster, routes: &Routes<'_>) -> CheckResult {
        let committed = &cluster.committed_state;
        let (ranges, mut points) = (routes.ranges().map_err(failure)?, vec![Point::Newest]);
        // The ends of the ranges are the hardest points, and random ones seldom hit them.
        for end in ranges.iter().flat_map(|range| [range.start, range.end]) {
            for point in [Point::Time(end.time), Point::Revision(end.revision)] {
                match routes.plan(point, None) {
                    Err(Error::SkippedTime { .. }) if self.faults.has_wrong_clocks => {}
                    Err(error) => return Err(failure(format!("{point}: {error}"))),
                    Ok(_) => {}
                }
            }
        }
        for _ in 0..POINTS {
            let since_start = self.random.below(cluster.plan.time.as_millis() as u64 + 5000);
            points.push(Point::Time(UnixMillis(UnixMillis::new(WALL_CLOCK_START).0 + since_start)));
            points.push(Point::Revision(
                1 + self.random.below(committed.model.revision() as u64) as i64,
            ));
        }
        let mut plans = Vec::new();
        for point in points {
            match routes.plan(point, None) {
                Ok(plan) => plans.push((point, plan)),
                Err(Error::SkippedTime { .. }) if self.faults.has_wrong_clocks => {}
                Err(Error::Behind { .. }) if !is_listed(&ranges, point) => {
                    self.report.refusals += 1
                }
                Err(Error::NotRestorable { nearest, .. })
                    if !nearest.is_empty() && !is_listed(&ranges, point) =>
                {
                    self.report.refusals += 1;
                }
                Err(error) => return Err(failure(format!("{point}: {error}"))),
            }
        }
        plans.sort_by_key(|(_, plan)| plan.end.index);
        let mut reference = Reference::new(&cluster.common)?;
        for (point, plan) in &plans {
            let applied = reference.state().applied().index as usize;
            let entries = &committed.log[applied..plan.end.index as usize];
            entries.iter().try_for_each(|entry| reference.apply(entry))?;
            self.check_end(*point, plan, routes, committed.model.revision())?;
            self.compare(plan, &reference)
                .map_err(|(it, text)| (it, format!("{point}: {text}")))?;
        }
        Ok(())
    }

    /// Checks that a plan ends at its point.
    fn check_end(&self, point: Point, plan: &Plan, routes: &Routes<'_>, last: i64) -> CheckResult {
        let (end, skew) = (plan.end, MAX_SKEW.as_millis() as u64);
        let is_right = match point {
            Point::Newest => end.revision == last,
            Point::Revision(revision) => end.revision == revision,
            // A time is that of the members' clocks.
            Point::Time(_) if self.faults.has_wrong_clocks => true,
            Point::Time(time) => {
                // A member that claims this time had not applied the next entry by then.
                let was_there = |run: &RunId| {
                    let applied =
                        self.apply_times[run].lock().unwrap_or_else(PoisonError::into_inner);
                    applied.get(&(end.index + 1)).is_none_or(|next| next.0 + skew >= time.0)
                };
                let has_time = |it: &&Route| (it.base.position.time..=it.end.time).contains(&time);
                let mut claiming = routes.all.iter().filter(has_time).flat_map(|route| {
                    route.segments.iter().map(|segment| &segment.run).chain([&route.base.run])
                });
                // No member has uploaded a later entry that it had by then.
                let mut segments = routes.all.iter().flat_map(|route| &route.segments);
                let is_newest =
                    segments.all(|it| it.end.index <= end.index || it.end.time.0 + skew >= time.0);
                self.commit_times[end.index as usize - 1] <= time
                    && claiming.any(was_there)
                    && is_newest
            }
        };
        ensure(is_right, Checker::Backup, || format!("{point} leads to {plan:?}"))
    }

    fn compare(&mut self, plan: &Plan, reference: &Reference) -> CheckResult {
        let disk = scratch_disk();
        let replay =
            Replay::begin(&self.store, plan, scratch(&disk), &|_, _| {}).map_err(failure)?;
        let state = replay.finish(|_, _| Ok(())).map_err(failure)?;
        let (found, expected) = (describe(state.views())?, describe(reference.state().views())?);
        ensure(found == expected, Checker::Backup, || format!("{found}, expected {expected}"))?;
        reference.check_v2_tree(plan.end.index, &state.views().v2_tree, true)?;
        self.report.restores += 1;
        self.report.crossings += u64::from(plan.segments.iter().any(|it| it.run != plan.base.run));
        Ok(())
    }
}

/// Returns whether routes have the end of another one, and all its times from `oldest` on. After a
/// prune, these points may be on the way from another base.
fn has_points_of(routes: &Routes<'_>, wanted: &Route, oldest: UnixMillis) -> bool {
    let mut missing = oldest.max(wanted.base.position.time);
    // The routes are ordered by their start.
    for Route { base, end, .. } in &routes.all {
        if (base.position.time..=end.time).contains(&missing) {
            missing = UnixMillis(end.time.0 + 1);
        }
    }
    missing > wanted.end.time && has_index(routes, wanted.end.index)
}

/// Returns a function that adds the origins, bases and segments of all runs to a failure.
fn with_runs(catalog: &Catalog) -> impl FnOnce((Checker, String)) -> (Checker, String) {
    move |(checker, text)| {
        let runs = catalog.runs.iter().map(|run| {
            let bases = Vec::from_iter(run.bases.iter().map(|base| base.position));
            let log = run.segments.iter().map(|it| (it.first_index..=it.end.index, it.end.time.0));
            format!("\n{}: {:?} {bases:?} {:?}", run.id, run.origin, Vec::from_iter(log))
        });
        (checker, text + &String::from_iter(runs))
    }
}

fn has_index(routes: &Routes<'_>, index: u64) -> bool {
    routes.all.iter().any(|it| (it.base.position.index..=it.end.index).contains(&index))
}

fn is_listed(ranges: &[Range], point: Point) -> bool {
    ranges.iter().any(|Range { start, end, .. }| match point {
        Point::Newest => true,
        Point::Revision(revision) => (start.revision..=end.revision).contains(&revision),
        Point::Time(time) => (start.time..=end.time).contains(&time),
    })
}

/// Returns all that a state has beside the keys of the v2 API.
fn describe(views: &Views) -> CheckResult<String> {
    let keys = views
        .reader
        .range(&pintle_mvcc::Range::of(pintle_mvcc::KeyRange::all()))
        .map_err(failure)?
        .kvs;
    let history = views.reader.hash_kv(0).map_err(failure)?;
    let leases: Vec<_> = views.leases.list().iter().map(|it| (it.id, it.ttl)).collect();
    let (alarms, members) = (views.alarms.get(AlarmType::None), views.members.list());
    Ok(format!("{history:?} {leases:?} {alarms:?} {members:?} {keys:?}"))
}

/// Changes the value of a put, for the planted bug.
pub(super) fn alter_value(entry: &mut Entry) {
    if let Ok(mut request) = InternalRaftRequest::decode(entry.data())
        && let Some(put) = request.put.as_mut().filter(|put| !put.value.is_empty())
    {
        put.value = "altered".into();
        entry.data = Some(request.encode_to_vec().into());
    }
}

fn scratch_disk() -> Arc<dyn Disk> {
    Arc::new(SimDisk::new(0))
}

fn scratch(disk: &Arc<dyn Disk>) -> DbFile<'_> {
    DbFile { disk, path: Path::new("/db"), is_scratch: true }
}

pub(super) fn failure(error: impl ToString) -> (Checker, String) {
    (Checker::Backup, error.to_string())
}
