//! Fills leaves again that deletions have left partly empty. Commits merge a leaf only once it has
//! lost half of its content, so up to half of the bytes in use can be won here.

use bytes::Bytes;

use crate::node::{BranchElement, Child, Elements, Loader, MAX_DEPTH, Node, child_index};
use crate::page::PageRun;
use crate::spill::leaf_pages;
use crate::{Db, Error};

/// A pass over the leaves of a bucket, in small transactions. Others may run in between.
#[derive(Debug)]
pub struct Repack {
    db: Db,
    bucket: &'static [u8],
    fill_percent: u8,
    /// A key of the next leaf; `None` after the last one.
    next: Option<Bytes>,
    /// The number of pages that may still be read, so that the pass ends while keys are appended.
    pages_left: u64,
}

impl Db {
    /// Begins to fill the leaves of a bucket to this percentage.
    pub fn repack(&self, bucket: &'static [u8], fill_percent: u8) -> Repack {
        let pages_left = self.size_in_use() / self.page_size() as u64;
        Repack { db: self.clone(), bucket, fill_percent, next: Some(Bytes::new()), pages_left }
    }
}

impl Repack {
    /// Reads the next leaves, about `max_pages`, and writes them again if they then take fewer
    /// pages. Returns whether another step is needed.
    pub fn step(&mut self, max_pages: usize) -> Result<bool, Error> {
        let Some(from) = self.next.take() else { return Ok(false) };
        let db = self.db.clone();
        let mut tx = db.write();
        tx.set_fill_percent(self.bucket, self.fill_percent)?;
        let loader = Loader { pager: &db.shared.pager, high_water: tx.base.high_water };
        let tree = tx.tree(self.bucket)?;
        let mut node = tree.root.node(loader)?;
        for _ in 0..MAX_DEPTH {
            node.dirty = true;
            let Elements::Branch(children) = &mut node.elements else { return Ok(false) };
            let index = child_index(children, &from);
            let Some(first) = children.get_mut(index) else { return Ok(false) };
            if matches!(first.child.node(loader)?.elements, Elements::Leaf(_)) {
                if let Some(freed) = self.merge_leaves(children, index, max_pages, loader)? {
                    tree.changed = true;
                    tx.freed.extend(freed);
                    tx.commit()?;
                }
                return Ok(self.next.is_some() && self.pages_left > 0);
            }
            self.continue_at(children.get(index + 1));
            let Some(first) = children.get_mut(index) else { return Ok(false) };
            node = first.child.node(loader)?;
        }
        Err(Error::corrupt(0, "tree too deep"))
    }

    /// Replaces leaves from `index` on by one node, which the commit splits. Returns their pages,
    /// or `None` if less than a sixteenth would be saved: the transaction must be dropped then.
    fn merge_leaves(
        &mut self,
        leaves: &mut Vec<BranchElement>,
        index: usize,
        max_pages: usize,
        loader: Loader<'_>,
    ) -> Result<Option<Vec<PageRun>>, Error> {
        let (mut merged, mut freed, mut pages) = (Vec::new(), Vec::new(), 0);
        while index < leaves.len() && pages < max_pages.max(1) as u64 {
            let mut leaf = leaves.remove(index);
            let Node { origin: Some(run), elements: Elements::Leaf(elements), .. } =
                leaf.child.node(loader)?
            else {
                return Err(Error::corrupt(0, "leaf and branch under one branch"));
            };
            merged.append(elements);
            freed.push(*run);
            pages += run.len;
        }
        self.continue_at(leaves.get(index));
        self.pages_left = self.pages_left.saturating_sub(pages);
        let needed = leaf_pages(&merged, self.db.page_size(), usize::from(self.fill_percent));
        let key = merged.first().map(|element| element.key.clone()).unwrap_or_default();
        let child = Child::Node(Box::new(Node::new(Elements::Leaf(merged))));
        leaves.insert(index, BranchElement { key, child });
        Ok((needed * 16 <= pages * 15).then_some(freed))
    }

    /// Sets the start of the next step. Without a sibling, that of the parent remains.
    fn continue_at(&mut self, sibling: Option<&BranchElement>) {
        if let Some(sibling) = sibling {
            self.next = Some(sibling.key.clone());
        }
    }
}
