//! Lists the objects of a target, with a number of requests that hardly depends on its age.
//!
//! A run may keep the segments that wait for their merge in a *window*: a directory below `recent`
//! that is named after the first of them. A listing begins at the open window of a run. So no
//! listing passes the segments that a locked bucket has kept, or the markers that a bucket with
//! versions has for those that are deleted.

use std::ops::ControlFlow;

use crate::names::{Name, ROOT};
use crate::{Error, RunId, SegmentName, Store};

/// The number of segments from which a log counts as long. With merges, that takes ten weeks.
pub(crate) const LONG_LOG: u64 = 10_000;
/// The most segments before the end of a long log that are listed.
const TAIL: u64 = 1000;

/// An event of [`list_root`].
pub(crate) enum Listed {
    /// The name of an object, and its meaning.
    Object(String, Option<Name>),
    /// The segments of this run that were listed so far are not followed by the next ones.
    Skip(RunId),
}

/// The windows that [`list_window`] looks at.
#[derive(Clone, Copy)]
pub(crate) enum Windows {
    One,
    /// Later ones exist only if a merged segment is lost. If the whole log is pruned, this would
    /// pass the delete markers of all windows.
    AndLater,
}

/// Lists everything but the windows. Skips to the end of each long log that is not wanted whole.
pub(crate) fn list_root(
    store: &Store,
    is_wanted_whole: impl Fn(RunId) -> bool,
    mut visit: impl FnMut(Listed),
) -> Result<(), Error> {
    let mut start = String::new();
    loop {
        let (mut counted, mut long) = (None::<(RunId, u64)>, None);
        store.list(ROOT, &start, &mut |name| {
            if name <= start {
                return ControlFlow::Continue(());
            }
            let parsed = Name::parse(&name);
            if let Some(Name::Segment(segment)) = parsed {
                let before =
                    counted.filter(|(run, _)| *run == segment.run).map_or(0, |counted| counted.1);
                counted = Some((segment.run, before + 1));
                if before >= LONG_LOG && !is_wanted_whole(segment.run) {
                    long = Some(segment);
                    return ControlFlow::Break(());
                }
            }
            visit(Listed::Object(name, parsed));
            ControlFlow::Continue(())
        })?;
        let Some(SegmentName { run, sequence, .. }) = long else { return Ok(()) };
        visit(Listed::Skip(run));
        start = position(run, find_tail(store, run, sequence)?);
    }
}

/// Returns whether the target has a run of the same cluster that has begun later than this one. It
/// takes one request for a short page.
pub fn has_later_run(store: &Store, run: RunId) -> Result<bool, Error> {
    let next = store.next_name(ROOT, &after_directory(&format!("{ROOT}/{run}")))?;
    let next = next.and_then(|name| RunId::of_object(&name));
    Ok(next.is_some_and(|next| next.cluster_id == run.cluster_id))
}

/// Returns a text that is sorted just after all objects in a directory. A listing must not start at
/// the name of a directory, because stores disagree on whether that skips its objects.
fn after_directory(directory: &str) -> String {
    // This character follows the slash.
    format!("{directory}0")
}

/// Returns a text that is sorted just before the segments of a run from this number on.
fn position(run: RunId, sequence: u64) -> String {
    format!("{}/{sequence:010}", run.log_directory())
}

/// Returns the number of a segment near the end of a log, which has the segment `known`.
fn find_tail(store: &Store, run: RunId, mut known: u64) -> Result<u64, Error> {
    let has_more = |sequence| {
        let (start, mut is_found) = (position(run, sequence), false);
        store.list(&run.log_directory(), &start, &mut |name| {
            is_found = name > start && matches!(Name::parse(&name), Some(Name::Segment(_)));
            if is_found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok::<_, Error>(is_found)
    };
    let mut step = LONG_LOG;
    while step < u64::from(u32::MAX) && has_more(known.saturating_add(step))? {
        (known, step) = (known + step, 2 * step);
    }
    while step > TAIL {
        step = step.div_ceil(2);
        if has_more(known.saturating_add(step))? {
            known += step;
        }
    }
    Ok(known)
}

/// Returns the segments in the directory `log` of a run, from the one with this number on.
pub(crate) fn list_log(
    store: &Store,
    run: RunId,
    sequence: u64,
) -> Result<Vec<SegmentName>, Error> {
    let mut log = segments_in(&store.names(&run.log_directory(), &position(run, sequence))?);
    log.retain(|segment| segment.sequence >= sequence);
    Ok(log)
}

/// Returns the segments after those that a listing of `log` has shown. `next` is the number of the
/// first of them.
pub(crate) fn list_window(
    store: &Store,
    run: RunId,
    next: u64,
    windows: Windows,
) -> Result<Vec<SegmentName>, Error> {
    let mut window = segments_in(&match windows {
        Windows::One => store.names(&run.window_directory(next), "")?,
        Windows::AndLater => {
            let start =
                next.checked_sub(1).map(|last| after_directory(&run.window_directory(last)));
            store.names(&run.windows_directory(), &start.unwrap_or_default())?
        }
    });
    window.retain(|segment| segment.sequence >= next);
    let is_whole = window.iter().zip(next..).all(|(segment, number)| segment.sequence == number);
    if is_whole && !window.is_empty() {
        return Ok(window);
    }
    // It may have been merged and deleted since.
    let merged = list_log(store, run, next)?;
    Ok(if merged.is_empty() { window } else { merged })
}

fn segments_in(names: &[String]) -> Vec<SegmentName> {
    let segments = names.iter().filter_map(|name| match Name::parse(name)? {
        Name::Segment(segment) => Some(segment),
        _ => None,
    });
    segments.collect()
}
