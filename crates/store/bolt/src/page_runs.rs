use std::collections::{BTreeMap, BTreeSet};

use crate::page::PageRun;

/// The number of size classes. Runs of at least this many pages share the last one.
const SIZE_CLASSES: u64 = 64;

/// A set of page ids, stored as runs. Allocation takes the lowest run that fits, which keeps the
/// end of the file free.
#[derive(Debug, Default)]
pub(crate) struct PageRuns {
    by_start: BTreeMap<u64, u64>,
    /// The start pages of the runs by size class: 1, 2, ... pages. The last class has all longer
    /// runs.
    by_len: Vec<BTreeSet<u64>>,
    pages: u64,
}

impl PageRuns {
    /// Returns the number of pages.
    pub(crate) fn pages(&self) -> u64 {
        self.pages
    }

    /// Returns the number of separate runs.
    #[cfg(test)]
    pub(crate) fn count(&self) -> usize {
        self.by_start.len()
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = PageRun> + '_ {
        self.by_start.iter().map(|(start, len)| PageRun { start: *start, len: *len })
    }

    /// Adds a run and merges it with adjacent ones. Returns `false` and changes nothing if the set
    /// already has a page of the run.
    #[must_use]
    pub(crate) fn add(&mut self, run: PageRun) -> bool {
        if run.len == 0 {
            return true;
        }
        let before = self.by_start.range(..=run.start).next_back().map(to_run);
        let after = self.by_start.range(run.start..).next().map(to_run);
        if before.is_some_and(|b| b.end() > run.start) || after.is_some_and(|a| a.start < run.end())
        {
            return false;
        }
        let mut whole = run;
        if let Some(before) = before.filter(|b| b.end() == run.start) {
            self.remove(before);
            whole = PageRun { start: before.start, len: before.len + whole.len };
        }
        if let Some(after) = after.filter(|a| a.start == run.end()) {
            self.remove(after);
            whole.len += after.len;
        }
        self.insert(whole);
        true
    }

    /// Returns whether the set has any page of the run.
    pub(crate) fn overlaps(&self, run: PageRun) -> bool {
        self.by_start
            .range(..run.end())
            .next_back()
            .is_some_and(|last| to_run(last).end() > run.start)
    }

    /// Takes `len` pages from the lowest run that is long enough.
    pub(crate) fn take_lowest(&mut self, len: u64) -> Option<PageRun> {
        let found = self.lowest(len)?;
        self.remove(found);
        self.insert(PageRun { start: found.start + len, len: found.len - len });
        Some(PageRun { start: found.start, len })
    }

    /// Returns the lowest run with at least `len` pages.
    pub(crate) fn lowest(&self, len: u64) -> Option<PageRun> {
        let exact =
            self.by_len.iter().take(SIZE_CLASSES as usize - 1).skip(len.max(1) as usize - 1);
        let small = exact.filter_map(|starts| starts.first().copied()).min();
        let fits = |start: &u64| self.by_start.get(start).is_some_and(|l| *l >= len);
        let large = self.by_len.get(SIZE_CLASSES as usize - 1);
        let large = large.and_then(|starts| starts.iter().copied().find(fits));
        let start = match (small, large) {
            (Some(a), Some(b)) => a.min(b),
            (one, other) => one.or(other)?,
        };
        Some(PageRun { start, len: *self.by_start.get(&start)? })
    }

    /// Takes all pages that are within a run.
    pub(crate) fn take_within(&mut self, run: PageRun) -> Vec<PageRun> {
        let mut taken = Vec::new();
        while let Some(last) = self.by_start.range(..run.end()).next_back().map(to_run)
            && last.end() > run.start
        {
            self.remove(last);
            let (start, end) = (last.start.max(run.start), last.end().min(run.end()));
            self.insert(PageRun { start: last.start, len: start - last.start });
            self.insert(PageRun { start: end, len: last.end() - end });
            taken.push(PageRun { start, len: end - start });
        }
        taken
    }

    /// Takes the run that ends at `end`, if there is one.
    pub(crate) fn take_ending_at(&mut self, end: u64) -> Option<PageRun> {
        let last = self.by_start.range(..end).next_back().map(to_run).filter(|r| r.end() == end)?;
        self.remove(last);
        Some(last)
    }

    /// Returns whether a run ends at `end`.
    pub(crate) fn ends_at(&self, end: u64) -> bool {
        self.by_start.range(..end).next_back().is_some_and(|last| to_run(last).end() == end)
    }

    fn insert(&mut self, run: PageRun) {
        if run.len == 0 {
            return;
        }
        self.by_start.insert(run.start, run.len);
        if self.by_len.is_empty() {
            self.by_len.resize_with(SIZE_CLASSES as usize, BTreeSet::new);
        }
        if let Some(starts) = self.by_len.get_mut(size_class(run.len)) {
            starts.insert(run.start);
        }
        self.pages += run.len;
    }

    fn remove(&mut self, run: PageRun) {
        self.by_start.remove(&run.start);
        if let Some(starts) = self.by_len.get_mut(size_class(run.len)) {
            starts.remove(&run.start);
        }
        self.pages -= run.len;
    }
}

fn size_class(len: u64) -> usize {
    len.clamp(1, SIZE_CLASSES) as usize - 1
}

fn to_run((start, len): (&u64, &u64)) -> PageRun {
    PageRun { start: *start, len: *len }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Returns the lowest start of `len` consecutive ids, found by a linear search.
    fn lowest_by_search(ids: &BTreeSet<u64>, len: u64) -> Option<u64> {
        ids.iter().copied().find(|start| (*start..start + len).all(|id| ids.contains(&id)))
    }

    proptest! {
        #[test]
        fn behaves_like_a_set_of_page_ids(
            steps in proptest::collection::vec((0u8..4, 0u64..300, 1u64..90), 1..200),
        ) {
            let mut runs = PageRuns::default();
            let mut ids = BTreeSet::new();
            for (kind, start, len) in steps {
                let run = PageRun { start, len };
                match kind {
                    0 | 1 => {
                        let free = (start..start + len).all(|id| !ids.contains(&id));
                        prop_assert_eq!(runs.overlaps(run), !free);
                        prop_assert_eq!(runs.add(run), free);
                        if free {
                            ids.extend(start..start + len);
                        }
                    }
                    2 => {
                        let taken = runs.take_within(run);
                        let mut taken: Vec<u64> =
                            taken.iter().flat_map(|r| r.start..r.end()).collect();
                        taken.sort_unstable();
                        let expected = ids.range(start..start + len).copied();
                        prop_assert_eq!(&taken, &expected.collect::<Vec<u64>>());
                        for id in taken {
                            ids.remove(&id);
                        }
                    }
                    _ => {
                        let taken = runs.take_lowest(len);
                        prop_assert_eq!(taken.map(|r| r.start), lowest_by_search(&ids, len));
                        for id in taken.map_or(0..0, |r| r.start..r.end()) {
                            ids.remove(&id);
                        }
                    }
                }
                prop_assert_eq!(runs.pages(), ids.len() as u64);
                let listed: Vec<u64> = runs.iter().flat_map(|r| r.start..r.end()).collect();
                prop_assert_eq!(listed, ids.iter().copied().collect::<Vec<_>>());
                let joined = runs.iter().zip(runs.iter().skip(1)).all(|(a, b)| a.end() < b.start);
                prop_assert!(joined);
                prop_assert!(runs.count() <= ids.len());
            }
        }
    }
}
