//! Compares the logs of two runs. Only the id of a request tells two histories apart: cluster id,
//! term and index repeat after a wipe, a restore or a clone.
//!
//! A base is compared only by its index and revision. So a wiped, rolled-back or cloned cluster can
//! pass for the original if it has reached both before it uploads its first entry. That happens if
//! it has run without backups for long enough, or if it lacks just one change without a revision
//! that the original has saved only in a base of `backup now`.

use pintle_env::Unpoisoned as _;

use crate::secrets::has_secret_field;
use crate::segment::{self, Record};
use crate::{Catalog, Error, HistoryId, Position, Run, SegmentName, Store};

/// The most pairs of runs of which a store remembers that they agree.
const MAX_AGREEMENTS: usize = 10_000;

/// The result of comparing the logs of two runs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    /// They have the same request, and the same entries after it, in these segments.
    Same(Vec<SegmentName>),
    Different,
    Unknown,
}

/// Compares two runs from the entry at `index` back to the last request. Each has its own
/// reader, which returns `None` for a segment that is unreadable.
pub(crate) fn compare(
    [one, other]: [&Run; 2],
    mut index: u64,
    [read_one, read_other]: [impl Fn(&SegmentName) -> Result<Option<Vec<Record>>, Error>; 2],
) -> Result<Comparison, Error> {
    if one.id.cluster_id != other.id.cluster_id {
        return Ok(Comparison::Different);
    }
    let mut evidence = Vec::new();
    while let (Some(ours), Some(theirs)) = (one.segment_with(index), other.segment_with(index)) {
        let (Some(our_log), Some(their_log)) = (read_one(ours)?, read_other(theirs)?) else {
            break;
        };
        evidence.extend([*ours, *theirs]);
        let until =
            |log: Vec<Record>| log.into_iter().filter(move |record| record.entry.index() <= index);
        for (our, their) in until(our_log).rev().zip(until(their_log).rev()) {
            if !may_be_same(&our, &their) {
                return Ok(Comparison::Different);
            }
            if our.is_request() && our.entry == their.entry {
                return Ok(Comparison::Same(evidence));
            }
        }
        index = ours.first_index.max(theirs.first_index) - 1;
    }
    Ok(Comparison::Unknown)
}

/// Returns whether two members may have made these records of one entry. The first two formats have
/// no data for a login, and each member salts a plain password itself.
fn may_be_same(one: &Record, other: &Record) -> bool {
    let head = |record: &Record| (record.entry.term(), record.entry.r#type, record.revision);
    let data = [one.entry.data(), other.entry.data()];
    let is_rewritten =
        data.iter().any(|data| data.is_empty()) || data.into_iter().all(has_secret_field);
    head(one) == head(other) && (data[0] == data[1] || is_rewritten)
}

/// Compares two runs at the last entry that both have uploaded.
pub(crate) fn compare_ends(store: &Store, runs: [&Run; 2]) -> Result<Comparison, Error> {
    compare(runs, last_common_index(runs), [|name: &_| read_if_possible(store, name); 2])
}

/// Returns the entries of a segment, or `None` if another attempt could not read them either.
pub(crate) fn read_if_possible(
    store: &Store,
    name: &SegmentName,
) -> Result<Option<Vec<Record>>, Error> {
    match segment::read(store, name) {
        Err(error) if error.unreadable_object().is_some() => Ok(None),
        records => records.map(Some),
    }
}

fn last_common_index(runs: [&Run; 2]) -> u64 {
    let [one, other] = runs.map(|run| run.segments.last().map_or(0, |last| last.end.index));
    one.min(other)
}

/// Returns two runs of a history that contradict each other. The newest are compared first.
pub(crate) fn find_conflict<'a>(
    store: &Store,
    catalog: &'a Catalog,
    history: HistoryId,
) -> Result<Option<[&'a Run; 2]>, Error> {
    let runs: Vec<_> = catalog.runs_of(history).collect();
    for (at, later) in runs.iter().enumerate().rev() {
        if !later.shared_sequences.is_empty() {
            return Ok(Some([later, later]));
        }
        for earlier in runs[..at].iter().rev() {
            if have_contrary_names(earlier, later) || have_contrary_logs(store, [earlier, later])? {
                return Ok(Some([earlier, later]));
            }
        }
    }
    Ok(None)
}

fn have_contrary_names(earlier: &Run, later: &Run) -> bool {
    let Some(one) = earlier.end() else { return false };
    // Not only the ends, because a copy with less data passes the original's revision in time.
    let points =
        |run: &Run| run.bases.first().map(|base| base.position).into_iter().chain(run.end());
    let falls =
        |from: Position, to: Position| from.index <= to.index && from.revision > to.revision;
    let revision_falls = points(earlier)
        .any(|one| points(later).any(|other| falls(one, other) || falls(other, one)));
    // A run without an origin does not know that it has less data than the target.
    let is_unordered = earlier.origin.is_none() || later.origin.is_none();
    let has_less = later.bases.first().is_some_and(|base| base.position.index < one.index);
    let came_back_with_less = !earlier.bases.is_empty() && later.begins_after(earlier) && has_less;
    revision_falls || (is_unordered && came_back_with_less)
}

fn have_contrary_logs(store: &Store, runs: [&Run; 2]) -> Result<bool, Error> {
    let agreements = || store.agreements.lock().unpoisoned();
    let (ids, index) = (runs.map(|run| run.id), last_common_index(runs));
    let overlap = runs.iter().all(|run| run.segment_with(index).is_some());
    if agreements().get(&ids) == Some(&index) {
        return Ok(false);
    }
    let comparison =
        if overlap { compare_ends(store, runs)? } else { compare_adjacent(store, runs, index)? };
    match comparison {
        Comparison::Different => return Ok(true),
        // The segments may be readable the next time.
        Comparison::Unknown => return Ok(false),
        Comparison::Same(_) => {}
    }
    let mut agreements = agreements();
    if agreements.len() >= MAX_AGREEMENTS {
        agreements.clear();
    }
    agreements.insert(ids, index);
    Ok(false)
}

/// Compares the last entry of one run, at `index`, with the next one, with which another begins.
///
/// A run can miss the empty entry of its member's first election. So a copy that lacks just one
/// entry of its original has no index in common with it. But no term begins with a request.
fn compare_adjacent(store: &Store, runs: [&Run; 2], index: u64) -> Result<Comparison, Error> {
    let find = |index| runs.iter().find_map(|run| run.segment_with(index));
    let (Some(before), Some(after)) = (find(index), find(index + 1)) else {
        return Ok(Comparison::Unknown);
    };
    let last = read_if_possible(store, before)?.and_then(|mut log| log.pop());
    let next = read_if_possible(store, after)?.and_then(|log| log.into_iter().next());
    let Some((last, next)) = last.zip(next) else { return Ok(Comparison::Unknown) };
    let skips_election = next.is_request() && next.entry.term() != last.entry.term();
    Ok(match skips_election || next.revision < last.revision {
        true => Comparison::Different,
        false => Comparison::Same(Vec::new()),
    })
}
