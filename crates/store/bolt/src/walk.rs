//! Traversal of the pages of a tree.

use std::ops::Bound;

use crate::cursor::{Cursor, Direction, PageOrNode};
use crate::node::{Child, Elements, Loader, MAX_DEPTH};
use crate::page::{BucketHeader, LeafElement, Page, PageKind, PageRun};
use crate::{Error, LeafExtent};

/// A set of page ids below a high water mark, stored as a bitmap.
#[derive(Debug)]
pub(crate) struct PageSet {
    words: Vec<u64>,
}

impl PageSet {
    pub(crate) fn new(high_water: u64) -> Self {
        Self { words: vec![0; high_water.div_ceil(64) as usize] }
    }

    /// Adds a page. Returns `false` if it was in the set or is not below the high water mark.
    pub(crate) fn insert(&mut self, id: u64) -> bool {
        let Some(word) = self.words.get_mut((id / 64) as usize) else { return false };
        let bit = 1 << (id % 64);
        let new = *word & bit == 0;
        *word |= bit;
        new
    }

    /// Adds a page. Returns an error if it was in the set or cannot be the page of a node.
    fn insert_new(&mut self, id: u64) -> Result<(), Error> {
        match id >= 2 && self.insert(id) {
            true => Ok(()),
            false => Err(Error::corrupt(id, "reached twice")),
        }
    }

    pub(crate) fn contains(&self, id: u64) -> bool {
        self.words.get((id / 64) as usize).is_some_and(|word| word & (1 << (id % 64)) != 0)
    }

    /// Returns the runs of pages in `from..to` that are not in the set.
    pub(crate) fn gaps(&self, from: u64, to: u64) -> Vec<PageRun> {
        let mut gaps = Vec::new();
        let mut start = None;
        for id in from..to {
            match (self.contains(id), start) {
                (false, None) => start = Some(id),
                (true, Some(first)) => {
                    gaps.push(PageRun { start: first, len: id - first });
                    start = None;
                }
                _ => {}
            }
        }
        gaps.extend(start.map(|first| PageRun { start: first, len: to - first }));
        gaps
    }
}

/// Returns all pages that can be reached from `root`, including nested buckets and overflow pages.
/// A page that is reached twice is an error, because freeing it at one place would destroy the
/// other.
pub(crate) fn reachable_pages(root: u64, loader: Loader<'_>) -> Result<PageSet, Error> {
    let mut seen = PageSet::new(loader.high_water);
    visit_pages(root, loader, &mut |run| {
        (run.start..run.end()).try_for_each(|id| seen.insert_new(id))
    })?;
    Ok(seen)
}

/// Returns the same pages as [`reachable_pages`], if there are no nested buckets. It reads hardly
/// any leaves: a page that is followed by the first page of another node has no overflow pages.
/// Nor does it read the `known` leaves, which must be sorted.
pub(crate) fn pages_below_branches(
    root: u64,
    loader: Loader<'_>,
    known: &[LeafExtent],
) -> Result<PageSet, Error> {
    let mut seen = PageSet::new(loader.high_water);
    add_nodes(root, loader, &mut seen)?;
    let buckets = PageOrNode::Page(loader.load(root)?);
    let mut buckets =
        Cursor::new(buckets, Direction::Ascending, Bound::Unbounded, Bound::Unbounded);
    while let Some(element) = buckets.next(loader)? {
        if element.is_bucket() {
            let header = BucketHeader::decode(&element.value)?;
            if header.root != 0 {
                add_nodes(header.root, loader, &mut seen)?;
            }
        }
    }
    for gap in seen.gaps(2, loader.high_water) {
        if gap.start > 2 {
            let at = known.binary_search_by_key(&(gap.start - 1), |leaf| leaf.id);
            let overflow = match at.ok().and_then(|at| known.get(at)) {
                Some(leaf) => leaf.pages - 1,
                None => loader.pager.read_header(gap.start - 1)?.1.into(),
            };
            for id in (gap.start..).take(overflow as usize) {
                seen.insert_new(id)?;
            }
        }
    }
    Ok(seen)
}

/// Adds the first page of each node of a tree. Returns those of the leaves, in the order of keys.
pub(crate) fn add_nodes(
    root: u64,
    loader: Loader<'_>,
    seen: &mut PageSet,
) -> Result<Vec<u64>, Error> {
    seen.insert_new(root)?;
    let (mut pending, mut leaves) = (vec![root], Vec::new());
    while let Some(id) = pending.pop() {
        let page = loader.load(id)?;
        let Some(first) = page.child(0) else {
            leaves.push(id);
            continue;
        };
        let children = (0..page.count()).filter_map(|index| page.child(index));
        children.clone().try_for_each(|child| seen.insert_new(child))?;
        // All children of a branch are of the same kind.
        if loader.pager.read_header(first)?.0 == PageKind::Leaf {
            leaves.extend(children);
            continue;
        }
        // The disk then works on many of the next reads at the same time.
        children.clone().for_each(|child| loader.pager.prefetch(child, 1));
        for child in children.clone() {
            loader.load(child)?.child(0).inspect(|first| loader.pager.prefetch(*first, 1));
        }
        pending.extend(children.rev());
    }
    Ok(leaves)
}

/// Adds the pages of a deleted subtree to `runs`, including nested buckets.
pub(crate) fn subtree_runs(
    child: &Child,
    loader: Loader<'_>,
    runs: &mut Vec<PageRun>,
) -> Result<(), Error> {
    let node = match child {
        Child::Page(id) => {
            let before = runs.len();
            return visit_pages(*id, loader, &mut |run| {
                // More pages than the file has means a cycle.
                if (runs.len() - before) as u64 > loader.high_water {
                    return Err(Error::corrupt(run.start, "reached twice"));
                }
                runs.push(run);
                Ok(())
            });
        }
        Child::Node(node) => node,
    };
    runs.extend(node.origin);
    match &node.elements {
        Elements::Branch(elements) => {
            for element in elements {
                subtree_runs(&element.child, loader, runs)?;
            }
        }
        Elements::Leaf(elements) => {
            let mut roots = Vec::new();
            for element in elements.iter().filter(|element| element.is_bucket()) {
                bucket_roots(element, 0, &mut roots)?;
            }
            for root in roots {
                subtree_runs(&Child::Page(root), loader, runs)?;
            }
        }
    }
    Ok(())
}

/// Visits every page under `root` without the cache, parents first. Of most leaves it reads only
/// the start, so their content is not checked.
fn visit_pages(
    root: u64,
    loader: Loader<'_>,
    visit: &mut impl FnMut(PageRun) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut pending = vec![(root, 0)];
    while let Some((id, depth)) = pending.pop() {
        if depth > MAX_DEPTH {
            return Err(Error::corrupt(id, "tree too deep"));
        }
        if let Some(run) = loader.pager.find_plain_leaf(id, loader.high_water)? {
            visit(run)?;
            continue;
        }
        let page = loader.pager.read(id, loader.high_water)?;
        visit(page.run())?;
        match page.kind() {
            PageKind::Branch => {
                let children = (0..page.count()).rev().filter_map(|index| page.child(index));
                pending.extend(children.map(|child| (child, depth + 1)));
            }
            PageKind::Leaf if page.has_buckets() => {
                let mut roots = Vec::new();
                for element in (0..page.count()).rev().filter_map(|index| page.element(index)) {
                    if element.is_bucket() {
                        bucket_roots(&element, depth, &mut roots)?;
                    }
                }
                pending.extend(roots.into_iter().map(|root| (root, depth + 1)));
            }
            PageKind::Leaf => {}
        }
    }
    Ok(())
}

/// Adds the root pages of the bucket in an element. An inline bucket has none, but it may contain
/// nested buckets that do. bbolt can read such files but does not write them.
fn bucket_roots(element: &LeafElement, depth: usize, roots: &mut Vec<u64>) -> Result<(), Error> {
    let header = BucketHeader::decode(&element.value)?;
    if header.root != 0 {
        roots.push(header.root);
        return Ok(());
    }
    if depth > MAX_DEPTH {
        return Err(Error::corrupt(0, "buckets nested too deep"));
    }
    let page = Page::parse_inline(header.inline)?;
    if page.has_buckets() {
        for element in (0..page.count()).filter_map(|index| page.element(index)) {
            if element.is_bucket() {
                bucket_roots(&element, depth + 1, roots)?;
            }
        }
    }
    Ok(())
}
