use std::sync::Arc;

use bytes::Bytes;

use crate::Error;
use crate::page::{
    BucketHeader, ELEMENT_LEN, HEADER_LEN, LeafElement, Page, PageKind, PageRun, leaf_element_len,
};
use crate::pager::Pager;

/// The maximum depth of a tree. With two children per branch a deeper one would need 2^48 pages.
/// This limit stops the traversal of a cycle.
pub(crate) const MAX_DEPTH: usize = 48;
/// The number of elements at which a leaf in memory is split when a key is inserted before its end.
/// From this size on, moving the elements after the key costs more than another level of the tree.
const SPLIT_LEAF_AT: usize = 512;

/// Loads pages of one committed state.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Loader<'a> {
    pub(crate) pager: &'a Pager,
    pub(crate) high_water: u64,
}

impl Loader<'_> {
    pub(crate) fn load(&self, id: u64) -> Result<Arc<Page>, Error> {
        self.pager.load(id, self.high_water)
    }

    /// Returns the root page of a bucket.
    pub(crate) fn load_bucket(&self, header: BucketHeader) -> Result<Arc<Page>, Error> {
        match header.root {
            0 => Ok(Arc::new(Page::parse_inline(header.inline)?)),
            id => self.load(id),
        }
    }
}

/// A subtree: an unchanged page of the file, or a node in memory. A write transaction turns the
/// pages on the path to a change into nodes. The commit turns each node into pages again, once.
#[derive(Debug)]
pub(crate) enum Child {
    Page(u64),
    Node(Box<Node>),
}

#[derive(Debug)]
pub(crate) struct Node {
    /// The pages from which the node was read. They are freed when the node is written to new ones.
    pub(crate) origin: Option<PageRun>,
    /// Whether the node or one of its descendants was changed.
    pub(crate) dirty: bool,
    /// Whether elements were removed, so that the node may be too small.
    pub(crate) shrunk: bool,
    pub(crate) elements: Elements,
}

#[derive(Debug)]
pub(crate) enum Elements {
    Leaf(Vec<LeafElement>),
    Branch(Vec<BranchElement>),
}

#[derive(Debug)]
pub(crate) struct BranchElement {
    pub(crate) key: Bytes,
    pub(crate) child: Child,
}

impl Node {
    pub(crate) fn new(elements: Elements) -> Self {
        Self { origin: None, dirty: true, shrunk: false, elements }
    }

    pub(crate) fn empty_leaf() -> Self {
        Self::new(Elements::Leaf(Vec::new()))
    }

    pub(crate) fn from_page(page: &Page) -> Self {
        let all = 0..page.count();
        let elements = match page.kind() {
            PageKind::Leaf => Elements::Leaf(all.filter_map(|index| page.element(index)).collect()),
            PageKind::Branch => {
                let element = |index| {
                    let child = Child::Page(page.child(index)?);
                    Some(BranchElement { key: page.key_bytes(index), child })
                };
                Elements::Branch(all.filter_map(element).collect())
            }
        };
        let origin = Some(page.run()).filter(|run| run.len > 0);
        Self { origin, dirty: false, shrunk: false, elements }
    }

    pub(crate) fn count(&self) -> usize {
        match &self.elements {
            Elements::Leaf(elements) => elements.len(),
            Elements::Branch(elements) => elements.len(),
        }
    }

    /// Returns the length of the node as one page, in bytes.
    pub(crate) fn len_bytes(&self) -> usize {
        let body: usize = match &self.elements {
            Elements::Leaf(elements) => elements.iter().map(leaf_element_len).sum(),
            Elements::Branch(elements) => elements.iter().map(branch_element_len).sum(),
        };
        HEADER_LEN + body
    }
}

pub(crate) fn branch_element_len(element: &BranchElement) -> usize {
    ELEMENT_LEN + element.key.len()
}

/// The position of a key in a leaf.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Position {
    Found(usize),
    Missing(usize),
}

impl Child {
    /// Returns the node in memory, loading its page if necessary.
    pub(crate) fn node(&mut self, loader: Loader<'_>) -> Result<&mut Node, Error> {
        if let Self::Page(id) = *self {
            *self = Self::Node(Box::new(Node::from_page(&*loader.load(id)?)));
        }
        match self {
            Self::Node(node) => Ok(node),
            Self::Page(id) => Err(Error::corrupt(*id, "page did not become a node")),
        }
    }

    /// Inserts an element or replaces the one with the same key. Returns a new right sibling if the
    /// node was split.
    pub(crate) fn put(
        &mut self,
        loader: Loader<'_>,
        element: LeafElement,
        depth: usize,
    ) -> Result<Option<BranchElement>, Error> {
        let node = self.node(loader)?;
        let id = node.origin.map_or(0, |run| run.start);
        if depth > MAX_DEPTH {
            return Err(Error::corrupt(id, "tree too deep"));
        }
        match &mut node.elements {
            Elements::Branch(children) => {
                let index = child_index(children, &element.key);
                let branch = children.get_mut(index);
                let branch = branch.ok_or(Error::corrupt(id, "branch without children"))?;
                let sibling = branch.child.put(loader, element, depth + 1)?;
                node.dirty = true;
                if let Some(sibling) = sibling {
                    children.insert(index + 1, sibling);
                }
                Ok(None)
            }
            Elements::Leaf(elements) => {
                let position = find_position(elements, &element.key);
                let split = elements.len() >= SPLIT_LEAF_AT
                    && position != Position::Missing(elements.len());
                match position {
                    Position::Found(index) => {
                        if let Some(old) = elements.get_mut(index) {
                            if old.is_bucket() != element.is_bucket() {
                                return Err(Error::Incompatible);
                            }
                            *old = element;
                        }
                    }
                    Position::Missing(index) => elements.insert(index, element),
                }
                node.dirty = true;
                Ok(if split { split_leaf(elements) } else { None })
            }
        }
    }

    /// Deletes a key and returns whether it existed. `bucket` tells whether a nested bucket or a
    /// plain value is expected.
    pub(crate) fn delete(
        &mut self,
        loader: Loader<'_>,
        key: &[u8],
        bucket: bool,
        depth: usize,
    ) -> Result<bool, Error> {
        let node = self.node(loader)?;
        let id = node.origin.map_or(0, |run| run.start);
        if depth > MAX_DEPTH {
            return Err(Error::corrupt(id, "tree too deep"));
        }
        let deleted = match &mut node.elements {
            Elements::Branch(children) => {
                let index = child_index(children, key);
                let branch = children.get_mut(index);
                let branch = branch.ok_or(Error::corrupt(id, "branch without children"))?;
                branch.child.delete(loader, key, bucket, depth + 1)?
            }
            Elements::Leaf(elements) => match find_position(elements, key) {
                Position::Missing(_) => false,
                Position::Found(index) => {
                    if elements.get(index).is_some_and(|element| element.is_bucket() != bucket) {
                        return Err(Error::Incompatible);
                    }
                    elements.remove(index);
                    node.shrunk = true;
                    true
                }
            },
        };
        node.dirty |= deleted;
        Ok(deleted)
    }
}

/// Returns the index of the child that can contain `key`: the last one whose first key is at most
/// `key`, or else the first one.
pub(crate) fn child_index(children: &[BranchElement], key: &[u8]) -> usize {
    match children.last() {
        // Fast path: keys are mostly inserted in ascending order.
        Some(last) if last.key <= key => children.len() - 1,
        _ => children.partition_point(|element| element.key <= key).saturating_sub(1),
    }
}

/// Moves the upper half of a leaf's elements to a new right sibling.
fn split_leaf(elements: &mut Vec<LeafElement>) -> Option<BranchElement> {
    let upper = elements.split_off(elements.len() / 2);
    let key = upper.first()?.key.clone();
    let child = Child::Node(Box::new(Node::new(Elements::Leaf(upper))));
    Some(BranchElement { key, child })
}

fn find_position(elements: &[LeafElement], key: &[u8]) -> Position {
    if elements.last().is_none_or(|last| last.key < key) {
        return Position::Missing(elements.len());
    }
    match elements.binary_search_by(|element| (*element.key).cmp(key)) {
        Ok(index) => Position::Found(index),
        Err(index) => Position::Missing(index),
    }
}
