//! Traversals of the tree: visiting the entries of a range, counting keys, compaction and eviction.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::key_entry::{Change, KeyEntry};
use super::tree::{Child, Inner, LEAF_GROWTH, Leaf, Node, count_slashes};
use crate::{KeyRange, Usage};

/// The order of a scan or of a sort.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Ascending,
    Descending,
}

/// A key range, or what remains of it when a scan continues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ScanRange {
    start: Bytes,
    /// True if `start` itself is excluded.
    after_start: bool,
    end: End,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum End {
    /// `start` is the only key.
    Single,
    Open,
    Before(Bytes),
}

impl From<&KeyRange> for ScanRange {
    fn from(range: &KeyRange) -> Self {
        let end = match range {
            KeyRange::Single(_) => End::Single,
            KeyRange::From(_) => End::Open,
            KeyRange::Between(_, end) => End::Before(end.clone()),
        };
        Self { start: range.start().clone(), after_start: false, end }
    }
}

impl ScanRange {
    /// Returns the range of all keys, including the empty key.
    pub(crate) fn all_keys() -> Self {
        Self { start: Bytes::new(), after_start: false, end: End::Open }
    }

    /// Returns the key if the range is a single key.
    pub(super) fn single(&self) -> Option<&[u8]> {
        matches!(self.end, End::Single).then_some(&self.start)
    }

    /// Returns the part of the range after `key`. It is empty for a single key.
    pub(crate) fn after(&self, key: Bytes) -> Self {
        let end = match &self.end {
            End::Single => End::Before(Bytes::new()),
            end => end.clone(),
        };
        Self { start: key, after_start: true, end }
    }

    /// Returns the part of a range of several keys that a scan visits after `key`.
    pub(crate) fn beyond(&self, key: Bytes, direction: Direction) -> Self {
        match direction {
            Direction::Ascending => self.after(key),
            Direction::Descending => Self { end: End::Before(key), ..self.clone() },
        }
    }

    pub(super) fn bounds(&self) -> Bounds<'_> {
        let end = match &self.end {
            End::Single => unreachable!("single keys are not scanned"),
            End::Open => None,
            End::Before(end) => Some(end.as_ref()),
        };
        Bounds { start: Some((&self.start, self.after_start)), end }
    }
}

/// The bounds of a [`ScanRange`] within one subtree. Bounds that do not affect the subtree are
/// `None`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds<'a> {
    /// The first key, and whether it is excluded.
    start: Option<(&'a [u8], bool)>,
    end: Option<&'a [u8]>,
}

impl Bounds<'_> {
    fn entries<'s>(&self, leaf: &'s Leaf) -> &'s [KeyEntry] {
        let from = self.start.map_or(0, |(start, after)| match leaf.find(start) {
            Ok(at) => at + usize::from(after),
            Err(at) => at,
        });
        let to = self.end.map_or(leaf.entries.len(), |end| leaf.find(end).unwrap_or_else(|at| at));
        leaf.entries.get(from..to).unwrap_or_default()
    }

    /// Returns the children that can contain keys of the range, each with its bounds.
    fn children(self, inner: &Inner) -> impl DoubleEndedIterator<Item = (Self, &Child)> {
        let first = self.start.map_or(0, |(start, _)| inner.child_of(start));
        let last = self.end.map_or(inner.children.len() - 1, |end| inner.last_child_before(end));
        (first..=last).map(move |at| {
            let start = self.start.filter(|_| at == first);
            let end = self.end.filter(|_| at == last);
            (Self { start, end }, &inner.children[at])
        })
    }
}

/// Passes the entries of the range to `visitor`, in a direction, until it breaks. Subtrees in which
/// no key existed at the revision may be skipped.
pub(super) fn visit<B>(
    child: &Child,
    bounds: Bounds<'_>,
    revision: i64,
    direction: Direction,
    visitor: &mut impl FnMut(&KeyEntry) -> ControlFlow<B>,
) -> ControlFlow<B> {
    if child.summary.live == 0 && child.summary.last_create_or_delete <= revision {
        return ControlFlow::Continue(());
    }
    match &child.node {
        Node::Leaf(leaf) => try_each(bounds.entries(leaf).iter(), direction, visitor),
        Node::Inner(inner) => try_each(bounds.children(inner), direction, |(bounds, child)| {
            visit(child, bounds, revision, direction, visitor)
        }),
    }
}

fn try_each<T, B>(
    mut items: impl DoubleEndedIterator<Item = T>,
    direction: Direction,
    visitor: impl FnMut(T) -> ControlFlow<B>,
) -> ControlFlow<B> {
    match direction {
        Direction::Ascending => items.try_for_each(visitor),
        Direction::Descending => items.rev().try_for_each(visitor),
    }
}

/// Returns the space that the keys of a range use. It descends only along the two bounds.
pub(super) fn usage(child: &Child, bounds: Bounds<'_>) -> Usage {
    match &child.node {
        _ if bounds.start.is_none() && bounds.end.is_none() => child.summary.usage(),
        Node::Leaf(leaf) => bounds.entries(leaf).iter().map(KeyEntry::usage).sum(),
        Node::Inner(inner) => {
            bounds.children(inner).map(|(bounds, child)| usage(child, bounds)).sum()
        }
    }
}

/// Returns the first key of a range that has more slashes than these. It may be a deleted one.
pub(super) fn find_deeper_key<'a>(
    child: &'a Child,
    bounds: Bounds<'_>,
    slashes: usize,
) -> Option<&'a [u8]> {
    match &child.node {
        _ if child.summary.max_slashes <= slashes => None,
        Node::Leaf(leaf) => {
            bounds.entries(leaf).iter().map(KeyEntry::key).find(|key| count_slashes(key) > slashes)
        }
        Node::Inner(inner) => bounds
            .children(inner)
            .find_map(|(bounds, child)| find_deeper_key(child, bounds, slashes)),
    }
}

/// Counts the keys that existed at a revision.
#[derive(Debug)]
pub(super) struct Counter {
    pub(super) revision: i64,
    pub(super) count: usize,
    /// The number of entries that may still be visited.
    pub(super) budget: usize,
    /// The last visited key, set if the budget ran out.
    pub(super) stopped_after: Option<Bytes>,
}

impl Counter {
    pub(super) fn count(&mut self, child: &Child, bounds: Bounds<'_>) -> ControlFlow<()> {
        let whole = bounds.start.is_none() && bounds.end.is_none();
        if child.summary.last_create_or_delete <= self.revision
            && (whole || child.summary.live == 0)
        {
            self.count += child.summary.live;
            return ControlFlow::Continue(());
        }
        match &child.node {
            Node::Leaf(leaf) => {
                let entries = bounds.entries(leaf);
                let live = entries.iter().filter(|entry| entry.is_live_at(self.revision));
                self.count += live.count();
                self.budget = self.budget.saturating_sub(entries.len());
                match entries.last() {
                    Some(last) if self.budget == 0 => {
                        self.stopped_after = Some(last.shared_key());
                        ControlFlow::Break(())
                    }
                    _ => ControlFlow::Continue(()),
                }
            }
            Node::Inner(inner) => {
                bounds.children(inner).try_for_each(|(bounds, child)| self.count(child, bounds))
            }
        }
    }
}

/// A traversal that changes entries: a compaction, or the eviction of values.
#[derive(Debug)]
pub(super) struct Sweep<'a> {
    pub(super) task: SweepTask<'a>,
    /// The number of entries that may still be visited.
    pub(super) budget: usize,
    /// The last visited key, set if the budget ran out.
    pub(super) stopped_after: Option<Bytes>,
}

#[derive(Debug)]
pub(super) enum SweepTask<'a> {
    /// Drop the history that no read at or after the revision can see.
    Compact { revision: i64, obsolete: Option<&'a mut Vec<Change>> },
    /// Evict values until this many bytes are freed.
    EvictValues { bytes: usize },
}

impl Sweep<'_> {
    /// Processes the entries after `start`.
    pub(super) fn run(&mut self, child: &mut Child, start: Option<&[u8]>) -> ControlFlow<()> {
        if !self.has_work_in(child) {
            return ControlFlow::Continue(());
        }
        let flow = match &mut child.node {
            Node::Leaf(leaf) => self.run_leaf(leaf, start),
            Node::Inner(inner) => {
                let first = start.map_or(0, |start| inner.child_of(start));
                let flow = (first..inner.children.len()).try_for_each(|at| {
                    self.run(&mut inner.children[at], start.filter(|_| at == first))
                });
                if matches!(self.task, SweepTask::Compact { .. }) {
                    inner.merge_small_children();
                }
                flow
            }
        };
        match (&self.task, &child.node) {
            // The sizes of the older changes are not in the CPU's cache, and have not changed.
            (SweepTask::EvictValues { .. }, Node::Leaf(leaf)) => {
                child.summary.cached_value_bytes =
                    leaf.entries.iter().map(KeyEntry::cached_value_bytes).sum();
            }
            _ => child.recompute_summary(),
        }
        flow
    }

    fn has_work_in(&self, child: &Child) -> bool {
        match self.task {
            SweepTask::Compact { .. } => child.summary.compactable > 0,
            SweepTask::EvictValues { .. } => child.summary.cached_value_bytes > 0,
        }
    }

    fn run_leaf(&mut self, leaf: &mut Leaf, start: Option<&[u8]>) -> ControlFlow<()> {
        let from = start.map_or(0, |start| leaf.find(start).map_or_else(|at| at, |at| at + 1));
        let entries = &mut leaf.entries;
        let seen = entries.len() - from;
        let mut last = entries.last().map(KeyEntry::shared_key);
        let mut done = false;
        match &mut self.task {
            SweepTask::Compact { revision, obsolete } => {
                if let Some(obsolete) = obsolete {
                    obsolete.extend(
                        entries[from..].iter().flat_map(|it| it.obsolete_changes(*revision)),
                    );
                }
                let before = entries.len();
                let mut at = 0;
                entries.retain_mut(|entry| {
                    at += 1;
                    at <= from || entry.compact(*revision)
                });
                if entries.len() < before {
                    entries.shrink_to(entries.len() + LEAF_GROWTH);
                    leaf.rebuild_abbreviated_keys();
                }
            }
            SweepTask::EvictValues { bytes } => {
                // Reading the key of each entry would miss the CPU's cache each time.
                let enough = entries[from..].iter_mut().position(|entry| {
                    *bytes = bytes.saturating_sub(entry.cached_value_bytes());
                    entry.evict_value();
                    *bytes == 0
                });
                if let Some(at) = enough {
                    (last, done) = (Some(entries[from + at].shared_key()), true);
                }
            }
        }
        self.budget = self.budget.saturating_sub(seen);
        if self.budget == 0 || done {
            self.stopped_after = last;
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }
}
