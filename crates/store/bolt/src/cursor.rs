use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::Error;
use crate::node::{Child, Elements, Loader, MAX_DEPTH, Node, child_index};
use crate::page::{BUCKET_ELEMENT, LeafElement, Page, PageKind};

/// A page of the file, or a node that a write transaction has changed.
#[derive(Debug, Clone)]
pub(crate) enum PageOrNode<'a> {
    Page(Arc<Page>),
    Node(&'a Node),
}

impl<'a> PageOrNode<'a> {
    pub(crate) fn of_child(child: &'a Child, loader: Loader<'_>) -> Result<Self, Error> {
        Ok(match child {
            Child::Page(id) => Self::Page(loader.load(*id)?),
            Child::Node(node) => Self::Node(node),
        })
    }

    fn id(&self) -> u64 {
        match self {
            Self::Page(page) => page.id(),
            Self::Node(node) => node.origin.map_or(0, |run| run.start),
        }
    }

    fn is_leaf(&self) -> bool {
        match self {
            Self::Page(page) => page.kind() == PageKind::Leaf,
            Self::Node(node) => matches!(node.elements, Elements::Leaf(_)),
        }
    }

    fn count(&self) -> usize {
        match self {
            Self::Page(page) => page.count(),
            Self::Node(node) => node.count(),
        }
    }

    fn element(&self, index: usize) -> Option<LeafElement> {
        match self {
            Self::Page(page) => page.element(index),
            Self::Node(node) => match &node.elements {
                Elements::Leaf(elements) => elements.get(index).cloned(),
                Elements::Branch(_) => None,
            },
        }
    }

    fn child(&self, index: usize, loader: Loader<'_>) -> Result<Self, Error> {
        let missing = Error::corrupt(self.id(), "branch without children");
        match self {
            Self::Page(page) => {
                let id = page.child(index).ok_or(missing)?;
                Ok(Self::Page(loader.load(id)?))
            }
            Self::Node(node) => match &node.elements {
                Elements::Branch(elements) => {
                    PageOrNode::of_child(&elements.get(index).ok_or(missing)?.child, loader)
                }
                Elements::Leaf(_) => Err(missing),
            },
        }
    }

    fn child_index(&self, key: &[u8]) -> usize {
        match self {
            Self::Page(page) => page.child_index(key),
            Self::Node(node) => match &node.elements {
                Elements::Branch(elements) => child_index(elements, key),
                Elements::Leaf(_) => 0,
            },
        }
    }

    /// Returns the flags and the value of a leaf element.
    fn value(&self, index: usize) -> Option<(u32, Bytes)> {
        match self {
            Self::Page(page) => page.value(index),
            Self::Node(_) => self.element(index).map(|element| (element.flags, element.value)),
        }
    }

    /// Returns the index of the first leaf element whose key is at least `key`, and whether its key
    /// equals `key`.
    fn search(&self, key: &[u8]) -> (usize, bool) {
        match self {
            Self::Page(page) => page.search(key),
            Self::Node(node) => match &node.elements {
                Elements::Leaf(elements) => {
                    match elements.binary_search_by(|element| (*element.key).cmp(key)) {
                        Ok(index) => (index, true),
                        Err(index) => (index, false),
                    }
                }
                Elements::Branch(_) => (0, false),
            },
        }
    }
}

/// The value of a key: plain, or the header of a nested bucket.
#[derive(Debug)]
pub(crate) enum LookupResult {
    Value(Bytes),
    Bucket(Bytes),
}

impl LookupResult {
    pub(crate) fn into_value(self) -> Option<Bytes> {
        match self {
            Self::Value(value) => Some(value),
            Self::Bucket(_) => None,
        }
    }

    pub(crate) fn into_bucket(self) -> Option<Bytes> {
        match self {
            Self::Bucket(header) => Some(header),
            Self::Value(_) => None,
        }
    }
}

/// Looks up a key.
pub(crate) fn find(
    root: PageOrNode<'_>,
    loader: Loader<'_>,
    key: &[u8],
) -> Result<Option<LookupResult>, Error> {
    let mut node = root;
    for _ in 0..MAX_DEPTH {
        if node.is_leaf() {
            let (index, exact) = node.search(key);
            let value = if exact { node.value(index) } else { None };
            return Ok(value.map(|(flags, value)| match flags & BUCKET_ELEMENT {
                0 => LookupResult::Value(value),
                _ => LookupResult::Bucket(value),
            }));
        }
        node = node.child(node.child_index(key), loader)?;
    }
    Err(Error::corrupt(node.id(), "tree too deep"))
}

/// Returns the leaf to which a key belongs.
pub(crate) fn find_leaf(
    root: &Arc<Page>,
    loader: Loader<'_>,
    key: &[u8],
) -> Result<Arc<Page>, Error> {
    let mut page = Arc::clone(root);
    for _ in 0..MAX_DEPTH {
        let Some(child) = page.child(page.child_index(key)) else { return Ok(page) };
        page = loader.load(child)?;
    }
    Err(Error::corrupt(page.id(), "tree too deep"))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Ascending,
    Descending,
}

/// A cursor over the elements between two bounds, in one direction.
#[derive(Debug)]
pub(crate) struct Cursor<'a> {
    /// The path from the root to the next element: each page or node with the index to visit next.
    /// A descending cursor stores that index plus one, so that it does not fall below zero.
    path: Vec<(PageOrNode<'a>, usize)>,
    root: Option<PageOrNode<'a>>,
    /// The number of pages visited.
    pages: u64,
    direction: Direction,
    start: Bound<Bytes>,
    end: Bound<Bytes>,
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(
        root: PageOrNode<'a>,
        direction: Direction,
        start: Bound<&[u8]>,
        end: Bound<&[u8]>,
    ) -> Self {
        Self {
            path: Vec::new(),
            root: Some(root),
            pages: 0,
            direction,
            start: start.map(Bytes::copy_from_slice),
            end: end.map(Bytes::copy_from_slice),
        }
    }

    /// Returns the next element. After an error or the end it returns nothing more.
    pub(crate) fn next(&mut self, loader: Loader<'_>) -> Result<Option<LeafElement>, Error> {
        let step = self.step(loader);
        if !matches!(step, Ok(Some(_))) {
            self.root = None;
            self.path.clear();
        }
        step
    }

    fn step(&mut self, loader: Loader<'_>) -> Result<Option<LeafElement>, Error> {
        if let Some(root) = self.root.take() {
            self.seek(root, loader)?;
        }
        while let Some((node, next)) = self.path.last_mut() {
            let index = match self.direction {
                Direction::Ascending => Some(*next).filter(|index| *index < node.count()),
                Direction::Descending => next.checked_sub(1),
            };
            let Some(index) = index else {
                self.path.pop();
                continue;
            };
            *next = match self.direction {
                Direction::Ascending => index + 1,
                Direction::Descending => index,
            };
            if node.is_leaf() {
                let Some(element) = node.element(index) else { return Ok(None) };
                return Ok(Some(element).filter(|element| self.is_inside(&element.key)));
            }
            // A long scan would displace all other leaves from the cache.
            let child = match &*node {
                PageOrNode::Page(page) if let Some(id) = page.child(index) => {
                    PageOrNode::Page(loader.pager.load_in_passing(id, loader.high_water)?)
                }
                node => node.child(index, loader)?,
            };
            self.enter(child, loader)?;
        }
        Ok(None)
    }

    /// Adds a page or node to the path, with all of its elements still to visit.
    fn enter(&mut self, node: PageOrNode<'a>, loader: Loader<'_>) -> Result<(), Error> {
        if self.path.len() >= MAX_DEPTH {
            return Err(Error::corrupt(node.id(), "tree too deep"));
        }
        // A cursor visits no page twice. If it has visited more pages than there are, the pages
        // form a cycle.
        self.pages += u64::from(matches!(node, PageOrNode::Page(_)));
        if self.pages > loader.high_water {
            return Err(Error::corrupt(node.id(), "reached twice"));
        }
        let next = match self.direction {
            Direction::Ascending => 0,
            Direction::Descending => node.count(),
        };
        self.path.push((node, next));
        Ok(())
    }

    /// Moves to the bound at which the iteration starts.
    fn seek(&mut self, root: PageOrNode<'a>, loader: Loader<'_>) -> Result<(), Error> {
        let from = match self.direction {
            Direction::Ascending => self.start.clone(),
            Direction::Descending => self.end.clone(),
        };
        let (key, inclusive) = match from {
            Bound::Unbounded => return self.enter(root, loader),
            Bound::Included(key) => (key, true),
            Bound::Excluded(key) => (key, false),
        };
        let mut node = root;
        while !node.is_leaf() {
            let index = node.child_index(&key);
            let child = node.child(index, loader)?;
            self.enter(node, loader)?;
            if let Some((_, next)) = self.path.last_mut() {
                *next = match self.direction {
                    Direction::Ascending => index + 1,
                    Direction::Descending => index,
                };
            }
            node = child;
        }
        let (index, exact) = node.search(&key);
        let skip = match self.direction {
            Direction::Ascending => exact && !inclusive,
            Direction::Descending => exact && inclusive,
        };
        self.enter(node, loader)?;
        if let Some((_, next)) = self.path.last_mut() {
            *next = index + usize::from(skip);
        }
        Ok(())
    }

    /// Returns whether the key is within the bound at which the iteration ends.
    fn is_inside(&self, key: &[u8]) -> bool {
        match self.direction {
            Direction::Ascending => match &self.end {
                Bound::Unbounded => true,
                Bound::Included(end) => key <= &**end,
                Bound::Excluded(end) => key < &**end,
            },
            Direction::Descending => match &self.start {
                Bound::Unbounded => true,
                Bound::Included(start) => key >= &**start,
                Bound::Excluded(start) => key > &**start,
            },
        }
    }
}
