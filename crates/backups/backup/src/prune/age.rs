//! The age of objects, which no single clock decides.
//!
//! Only the time counts in which a run has kept uploading. A member whose clock is far ahead
//! therefore ages the other objects only by the time for which it runs. And an object is old only
//! if enough of that time follows it both by the clocks and by origin and index, so the objects of
//! a member whose clock is far behind are not.
//!
//! Ages count back from the newest upload, by the times in the names: those of a bucket change when
//! it is copied. The time between runs and pauses of more than two hours do not count.

use std::cmp::Reverse;
use std::ops::Range;
use std::time::Duration;

use crate::shipper::is_without_pause;
use crate::{Origin, Run, UnixMillis};

/// The least age at which objects that belong to no base are deleted. Its upload may still go on.
const UPLOAD_TIME: Duration = Duration::from_secs(24 * 3600);

/// The start of the retention of one history.
pub(super) struct Cutoff {
    time: UnixMillis,
    point: Origin,
    upload_time: UnixMillis,
}

impl Cutoff {
    pub(super) fn new(runs: &[&Run], retention: Duration) -> Self {
        let periods = runs.iter().flat_map(|run| periods_of_uploads(run));
        let mut periods: Vec<_> = periods.collect();
        periods.sort_by_key(|period| Reverse(period.end));
        let time = count_back(&periods, retention);
        let upload_time = time.minus(UPLOAD_TIME.saturating_sub(retention));
        Self { time, point: count_back_by_index(runs, retention), upload_time }
    }

    /// Returns whether an object of a run, with this index and upload time, is beyond the
    /// retention.
    pub(super) fn is_old(&self, run: &Run, index: u64, time: UnixMillis) -> bool {
        time < self.time && run.origin.is_none_or(|origin| Origin { index, ..origin } < self.point)
    }

    /// Returns whether it is also so old that its base will never be complete.
    pub(super) fn is_abandoned(&self, run: &Run, index: u64, time: UnixMillis) -> bool {
        time < self.upload_time && self.is_old(run, index, time)
    }
}

/// Returns the periods in which a run has uploaded without a pause or a jump of its clock.
fn periods_of_uploads(run: &Run) -> Vec<Range<UnixMillis>> {
    let bases = run.bases.iter().map(|base| base.position.time);
    let log = run.segments.iter().map(|segment| segment.end.time);
    let mut times: Vec<_> = bases.chain(log).collect();
    times.sort_unstable();
    let periods = times.chunk_by(|one, next| is_without_pause(*one, *next));
    periods.map(|times| times[0]..times[times.len() - 1]).collect()
}

/// Returns the moment after which the periods cover this much time, or zero if they cover less.
/// They may overlap, and the one that ends last comes first.
fn count_back(periods: &[Range<UnixMillis>], time: Duration) -> UnixMillis {
    let (mut rest, mut reached) = (UnixMillis::new(time).0, u64::MAX);
    for period in periods {
        let end = period.end.0.min(reached);
        let length = end.saturating_sub(period.start.0);
        if length >= rest {
            return UnixMillis(end - rest);
        }
        (rest, reached) = (rest - length, reached.min(period.start.0));
    }
    UnixMillis(0)
}

/// Returns the oldest point, by history and index, after which the uploads cover at most this time.
/// The time in which runs overlap counts only once.
fn count_back_by_index(runs: &[&Run], time: Duration) -> Origin {
    let mut logs: Vec<_> = runs.iter().filter_map(|run| points_of(run)).collect();
    logs.sort_by_key(|points| Reverse(points.last().map(|(point, _)| *point)));
    let (mut rest, mut reached) = (UnixMillis::new(time).0, None);
    for points in logs {
        for (&(_, before), &(point, at)) in points.iter().zip(points.iter().skip(1)).rev() {
            if reached.is_none_or(|reached| point < reached) && is_without_pause(before, at) {
                let Some(less) = rest.checked_sub(at.0.saturating_sub(before.0)) else {
                    return point;
                };
                rest = less;
            }
        }
        reached = reached.into_iter().chain(points.first().map(|(point, _)| *point)).min();
    }
    Origin::default()
}

/// Returns the points in the names of a run's objects with their times, if it has an origin.
fn points_of(run: &Run) -> Option<Vec<(Origin, UnixMillis)>> {
    let (origin, bases) = (run.origin?, run.bases.iter().map(|base| base.position));
    let positions = bases.chain(run.segments.iter().map(|segment| segment.end));
    let mut points: Vec<_> =
        positions.map(|point| (Origin { index: point.index, ..origin }, point.time)).collect();
    points.sort_unstable();
    Some(points)
}
