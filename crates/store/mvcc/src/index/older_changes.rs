//! The history of one key in the index.
//!
//! It knows all fields of each put except the value. A run is a series of puts with the same create
//! revision and lease, and with consecutive versions. Only the last put of a run stores these
//! fields, and most keys have one run, which ends with their newest change.

use super::key_entry::Change;
use crate::KvFields;

/// The fields of a put that its [`Change`] lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PutFields {
    pub(super) create_revision: i64,
    pub(super) version: i64,
    pub(super) lease: i64,
}

impl PutFields {
    pub(super) fn of(fields: KvFields<'_>) -> Self {
        let KvFields { create_revision, version, lease, .. } = fields;
        Self { create_revision, version, lease }
    }

    /// Returns the fields of an earlier put in the same run.
    fn earlier_by(self, puts: usize) -> Self {
        Self { version: self.version.wrapping_sub(puts as i64), ..self }
    }
}

/// The changes before the newest one, in ascending order.
#[derive(Debug, Default)]
pub(super) struct OlderChanges {
    changes: Vec<Change>,
    /// The puts that the next change does not continue, in ascending order.
    run_ends: Vec<(Change, PutFields)>,
    /// The sum of the sizes of the changes.
    bytes: u64,
}

impl OlderChanges {
    pub(super) fn changes(&self) -> &[Change] {
        &self.changes
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds a change, which is older than the newest one. A tombstone has no fields. Unless changes
    /// come in ascending order, [`Self::sort`] must follow.
    pub(super) fn push(
        &mut self,
        change: Change,
        put: Option<PutFields>,
        newest: Option<PutFields>,
    ) {
        self.bytes += change.history_size();
        push_to_short_list(&mut self.changes, change);
        if let Some(put) = put.filter(|it| Some(*it) != newest.map(|it| it.earlier_by(1))) {
            push_to_short_list(&mut self.run_ends, (change, put));
        }
    }

    /// Returns whether a sort may save much memory. The number of runs or that of the changes grows
    /// by a constant factor between two such sorts.
    pub(super) fn is_fragmented(&self) -> bool {
        let ends = self.run_ends.len();
        ends == self.run_ends.capacity() && ends > 8 + self.changes.len() / 4
    }

    /// Sorts the changes, and joins the runs that turn out to be one.
    pub(super) fn sort(&mut self, newest: Option<PutFields>) {
        self.changes.sort_unstable_by_key(|change| change.revision());
        self.run_ends.sort_unstable_by_key(|(change, _)| std::cmp::Reverse(change.revision()));
        let mut next = newest.map(|put| (self.changes.len(), put));
        self.run_ends.retain(|(change, put)| {
            let at = position(&self.changes, *change);
            let later = next.replace((at, *put));
            later.is_none_or(|(later_at, later)| later.earlier_by(later_at - at) != *put)
        });
        self.run_ends.reverse();
        self.run_ends.reserve_exact(self.run_ends.len() / 2);
        shrink_if_sparse(&mut self.run_ends);
    }

    /// Returns the fields of one of the puts.
    pub(super) fn fields_of(
        &self,
        change: Change,
        newest: impl FnOnce() -> Option<PutFields>,
    ) -> PutFields {
        let ends = &self.run_ends;
        let (end_at, put) = match ends.get(ends.partition_point(|it| it.0.is_before(change))) {
            Some((end, put)) => (position(&self.changes, *end), *put),
            None => (self.changes.len(), newest().expect("a tombstone continues no put")),
        };
        put.earlier_by(end_at - position(&self.changes, change))
    }

    /// Drops the first changes.
    pub(super) fn drop_first(&mut self, count: usize) {
        self.bytes -= self.changes.drain(..count).map(Change::history_size).sum::<u64>();
        let first = self.changes.first();
        let dropped =
            self.run_ends.partition_point(|it| first.is_none_or(|at| it.0.is_before(*at)));
        self.run_ends.drain(..dropped);
        shrink_if_sparse(&mut self.changes);
        shrink_if_sparse(&mut self.run_ends);
    }
}

fn position(changes: &[Change], change: Change) -> usize {
    changes.partition_point(|other| other.is_before(change))
}

/// Most keys never get a second element, but a vector would begin with room for four.
fn push_to_short_list<T>(list: &mut Vec<T>, element: T) {
    if list.is_empty() {
        list.reserve_exact(1);
    }
    list.push(element);
}

fn shrink_if_sparse<T>(list: &mut Vec<T>) {
    if list.len() < list.capacity() / 4 {
        list.shrink_to(list.len() * 2);
    }
}
