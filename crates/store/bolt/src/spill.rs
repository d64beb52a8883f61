//! Turns the nodes of a write transaction into pages (bbolt's "spill").

use bytes::Bytes;

use crate::Error;
use crate::node::{BranchElement, Child, Elements, Node};
use crate::page::{
    HEADER_LEN, LeafElement, MAX_ELEMENTS, PageRun, encode_branch, encode_leaf, leaf_element_len,
};
use crate::rebalance::Freed;

/// The minimum number of elements on a page after a split. A node with up to twice as many is not
/// split.
const MIN_ELEMENTS: usize = 2;

/// The destination of the pages of a commit.
pub(crate) trait PageSink {
    /// Allocates a run of pages for `len_bytes` bytes.
    fn allocate(&mut self, len_bytes: usize) -> Result<PageRun, Error>;
    /// Takes a finished page.
    fn write(&mut self, run: PageRun, page: Bytes) -> Result<(), Error>;
    fn page_size(&self) -> usize;
}

/// Writes the changed nodes under `root` and returns the new root page.
pub(crate) fn spill(
    root: Child,
    fill_percent: usize,
    sink: &mut impl PageSink,
    freed: &mut Freed,
) -> Result<u64, Error> {
    let mut top = spill_child(Bytes::new(), root, fill_percent, sink, freed)?;
    loop {
        match top.as_slice() {
            [(_, page)] => return Ok(*page),
            [] => return Err(Error::corrupt(0, "tree without a root")),
            _ => {}
        }
        let element = |(key, page)| BranchElement { key, child: Child::Page(page) };
        let elements = top.into_iter().map(element).collect();
        let root = Child::Node(Box::new(Node::new(Elements::Branch(elements))));
        top = spill_child(Bytes::new(), root, fill_percent, sink, freed)?;
    }
}

/// Writes a subtree. Returns the pages that replace it, with their first keys.
fn spill_child(
    key: Bytes,
    child: Child,
    fill_percent: usize,
    sink: &mut impl PageSink,
    freed: &mut Freed,
) -> Result<Vec<(Bytes, u64)>, Error> {
    let node = match child {
        Child::Page(page) => return Ok(vec![(key, page)]),
        Child::Node(node) => node,
    };
    if let (false, Some(origin)) = (node.dirty, node.origin) {
        return Ok(vec![(key, origin.start)]);
    }
    freed.extend(node.origin);
    match node.elements {
        Elements::Leaf(elements) => spill_leaf(&elements, fill_percent, sink),
        Elements::Branch(elements) => {
            let mut children = Vec::with_capacity(elements.len());
            for element in elements {
                children.extend(spill_child(
                    element.key,
                    element.child,
                    fill_percent,
                    sink,
                    freed,
                )?);
            }
            spill_branch(&children, fill_percent, sink)
        }
    }
}

/// Returns the number of pages that a leaf with these elements is written to.
pub(crate) fn leaf_pages(
    mut elements: &[LeafElement],
    page_size: usize,
    fill_percent: usize,
) -> u64 {
    let mut pages = 0;
    while !elements.is_empty() {
        let lens = elements.iter().map(leaf_element_len);
        let (head, rest) =
            elements.split_at(first_page(lens, elements.len(), page_size, fill_percent));
        let len = HEADER_LEN + head.iter().map(leaf_element_len).sum::<usize>();
        pages += len.div_ceil(page_size) as u64;
        elements = rest;
    }
    pages
}

fn spill_leaf(
    mut elements: &[LeafElement],
    fill_percent: usize,
    sink: &mut impl PageSink,
) -> Result<Vec<(Bytes, u64)>, Error> {
    let page_size = sink.page_size();
    let mut pages = Vec::new();
    loop {
        let lens = elements.iter().map(leaf_element_len);
        let (head, rest) =
            elements.split_at(first_page(lens, elements.len(), page_size, fill_percent));
        let len = HEADER_LEN + head.iter().map(leaf_element_len).sum::<usize>();
        let run = sink.allocate(len)?;
        sink.write(run, encode_leaf(head, Some(run), page_size)?)?;
        let key = head.first().map(|element| element.key.clone()).unwrap_or_default();
        pages.push((key, run.start));
        if rest.is_empty() {
            return Ok(pages);
        }
        elements = rest;
    }
}

fn spill_branch(
    mut children: &[(Bytes, u64)],
    fill_percent: usize,
    sink: &mut impl PageSink,
) -> Result<Vec<(Bytes, u64)>, Error> {
    let page_size = sink.page_size();
    let len_of = |(key, _): &(Bytes, u64)| crate::page::ELEMENT_LEN + key.len();
    let mut pages = Vec::new();
    loop {
        let lens = children.iter().map(len_of);
        let split = first_page(lens, children.len(), page_size, fill_percent);
        let (head, rest) = children.split_at(split);
        let len = HEADER_LEN + head.iter().map(len_of).sum::<usize>();
        let run = sink.allocate(len)?;
        sink.write(run, encode_branch(head, run, page_size)?)?;
        let key = head.first().map(|(key, _)| key.clone()).unwrap_or_default();
        pages.push((key, run.start));
        if rest.is_empty() {
            return Ok(pages);
        }
        children = rest;
    }
}

/// Returns the number of elements for the first page: all if they fit or are few, else as many as
/// reach the fill percentage. At least two go onto the page, and at least two are left.
fn first_page(
    lens: impl Iterator<Item = usize> + Clone,
    count: usize,
    page_size: usize,
    fill_percent: usize,
) -> usize {
    if count <= MIN_ELEMENTS * 2 || count <= MAX_ELEMENTS && fits(lens.clone(), page_size) {
        return count;
    }
    // The first two may need overflow pages. bbolt leaves the rest of those empty, which is half of
    // the file if values have 2 kB.
    let least_len = HEADER_LEN + lens.clone().take(MIN_ELEMENTS).sum::<usize>();
    let limit = least_len.next_multiple_of(page_size) * fill_percent / 100;
    let mut len = HEADER_LEN;
    for (index, next) in lens.take(count - MIN_ELEMENTS).enumerate() {
        if index >= MIN_ELEMENTS && len + next > limit || index >= MAX_ELEMENTS {
            return index;
        }
        len += next;
    }
    count - MIN_ELEMENTS
}

/// Returns whether all elements fit on a page.
fn fits(lens: impl Iterator<Item = usize>, page_size: usize) -> bool {
    let mut room = page_size - HEADER_LEN;
    for len in lens {
        if len >= room {
            return false;
        }
        room -= len;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::first_page;

    #[test]
    fn an_overflow_page_is_filled_like_any_other() {
        for (len, elements) in [(300, 12), (2000, 2), (2100, 3), (4000, 2), (20_000, 2)] {
            assert_eq!(first_page(std::iter::repeat_n(len, 100), 100, 4096, 90), elements, "{len}");
        }
    }
}
