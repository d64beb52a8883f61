use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::Error;
use crate::cursor::{Cursor, Direction, LookupResult, PageOrNode, find};
use crate::db::{Shared, WriterState};
use crate::meta::Meta;
use crate::node::{BranchElement, Child, Elements, Loader, Node};
use crate::page::{BUCKET_ELEMENT, BucketHeader, LeafElement, Page, PageRun};
use crate::walk::subtree_runs;

const MAX_KEY_LEN: usize = 32768;
const MAX_VALUE_LEN: usize = (1 << 31) - 2;
const DEFAULT_FILL_PERCENT: u8 = 50;

/// A write transaction. Its changes become visible, and are written to the file, only with
/// [`WriteTx::commit`]. Dropping it discards them.
#[derive(Debug)]
pub struct WriteTx {
    pub(crate) shared: Arc<Shared>,
    /// The state of the writer, returned on drop.
    pub(crate) writer: Option<Box<WriterState>>,
    /// The commit on which the transaction is based.
    pub(crate) base: Meta,
    /// The root bucket, whose keys are the names of the buckets.
    pub(crate) root: BucketTree,
    /// The buckets that were used so far.
    pub(crate) open: BTreeMap<Bytes, BucketTree>,
    /// The pages of deleted buckets.
    pub(crate) freed: Vec<PageRun>,
}

/// A bucket in a write transaction.
#[derive(Debug)]
pub(crate) struct BucketTree {
    pub(crate) root: Child,
    pub(crate) sequence: u64,
    pub(crate) fill_percent: u8,
    /// Whether the bucket header must be written again.
    pub(crate) changed: bool,
}

impl BucketTree {
    pub(crate) fn new(root: Child, sequence: u64) -> Self {
        Self { root, sequence, fill_percent: DEFAULT_FILL_PERCENT, changed: false }
    }

    pub(crate) fn put(&mut self, loader: Loader<'_>, element: LeafElement) -> Result<(), Error> {
        self.changed = true;
        let Some(sibling) = self.root.put(loader, element, 0)? else { return Ok(()) };
        let lower = std::mem::replace(&mut self.root, Child::Page(0));
        // The key of the first child does not matter before the commit.
        let first = BranchElement { key: Bytes::new(), child: lower };
        let elements = Elements::Branch(vec![first, sibling]);
        self.root = Child::Node(Box::new(Node::new(elements)));
        Ok(())
    }
}

impl WriteTx {
    /// Creates a bucket. Returns `false` if it exists.
    pub fn create_bucket(&mut self, name: &[u8]) -> Result<bool, Error> {
        if self.open(name)?.is_some() {
            return Ok(false);
        }
        check_key(name).map_err(|error| match error {
            Error::KeyRequired => Error::BucketNameRequired,
            other => other,
        })?;
        let name = Bytes::copy_from_slice(name);
        let mut tree = BucketTree::new(Child::Node(Box::new(Node::empty_leaf())), 0);
        tree.changed = true;
        let value = BucketHeader { root: 0, sequence: 0, inline: Bytes::new() }.encode();
        let loader = Loader { pager: &self.shared.pager, high_water: self.base.high_water };
        self.root.put(loader, LeafElement { flags: BUCKET_ELEMENT, key: name.clone(), value })?;
        self.open.insert(name, tree);
        Ok(true)
    }

    /// Deletes a bucket with all of its content.
    pub fn delete_bucket(&mut self, name: &[u8]) -> Result<(), Error> {
        self.tree(name)?;
        let loader = Loader { pager: &self.shared.pager, high_water: self.base.high_water };
        let mut runs = Vec::new();
        if let Some(tree) = self.open.get(name) {
            subtree_runs(&tree.root, loader, &mut runs)?;
        }
        self.root.changed |= self.root.root.delete(loader, name, true, 0)?;
        // Nothing below can fail, so the bucket is deleted completely or not at all.
        self.open.remove(name);
        self.freed.append(&mut runs);
        Ok(())
    }

    /// Returns the names of all buckets in ascending order.
    pub fn buckets(&self) -> Result<Vec<Bytes>, Error> {
        let node = PageOrNode::of_child(&self.root.root, self.loader())?;
        let mut cursor =
            Cursor::new(node, Direction::Ascending, Bound::Unbounded, Bound::Unbounded);
        let mut names = Vec::new();
        while let Some(element) = cursor.next(self.loader())? {
            if element.is_bucket() {
                names.push(element.key);
            }
        }
        Ok(names)
    }

    /// Sets the fill percentage of pages of this bucket that this transaction splits. The default
    /// is 50, which leaves room for keys in between. 90 suits keys that are only appended.
    pub fn set_fill_percent(&mut self, bucket: &[u8], percent: u8) -> Result<(), Error> {
        self.tree(bucket)?.fill_percent = percent.clamp(10, 100);
        Ok(())
    }

    /// Sets the value of a key.
    pub fn put(&mut self, bucket: &[u8], key: Bytes, value: Bytes) -> Result<(), Error> {
        check_key(&key)?;
        if value.len() > MAX_VALUE_LEN {
            return Err(Error::ValueTooLarge(value.len()));
        }
        let loader = Loader { pager: &self.shared.pager, high_water: self.base.high_water };
        let tree = open_tree(&mut self.open, &self.root, loader, bucket)?;
        let tree = tree.ok_or_else(|| not_found(bucket))?;
        tree.put(loader, LeafElement { flags: 0, key, value })
    }

    /// Deletes a key and returns whether it existed.
    pub fn delete(&mut self, bucket: &[u8], key: &[u8]) -> Result<bool, Error> {
        let loader = Loader { pager: &self.shared.pager, high_water: self.base.high_water };
        let tree = open_tree(&mut self.open, &self.root, loader, bucket)?;
        let tree = tree.ok_or_else(|| not_found(bucket))?;
        let deleted = tree.root.delete(loader, key, false, 0)?;
        tree.changed |= deleted;
        Ok(deleted)
    }

    /// Returns the value of a key, including changes of this transaction.
    pub fn get(&mut self, bucket: &[u8], key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.tree(bucket)?;
        let found = match self.open.get(bucket) {
            Some(tree) => {
                find(PageOrNode::of_child(&tree.root, self.loader())?, self.loader(), key)?
            }
            None => None,
        };
        Ok(found.and_then(LookupResult::into_value))
    }

    /// Returns the keys and values between two bounds in ascending order, including changes of this
    /// transaction.
    pub fn range(
        &mut self,
        bucket: &[u8],
        start: Bound<&[u8]>,
        end: Bound<&[u8]>,
    ) -> Result<WriteRange<'_>, Error> {
        self.tree(bucket)?;
        let Some(tree) = self.open.get(bucket) else { return Err(not_found(bucket)) };
        let node = PageOrNode::of_child(&tree.root, self.loader())?;
        let cursor = Cursor::new(node, Direction::Ascending, start, end);
        Ok(WriteRange { loader: self.loader(), cursor })
    }

    /// Discards all changes and starts again from the newest commit, keeping the writer state.
    pub(crate) fn reset(&mut self) {
        self.base = self.shared.current();
        self.root = BucketTree::new(Child::Page(self.base.root), self.base.sequence);
        self.open.clear();
        self.freed.clear();
    }

    pub(crate) fn loader(&self) -> Loader<'_> {
        Loader { pager: &self.shared.pager, high_water: self.base.high_water }
    }

    pub(crate) fn tree(&mut self, name: &[u8]) -> Result<&mut BucketTree, Error> {
        self.open(name)?.ok_or_else(|| not_found(name))
    }

    fn open(&mut self, name: &[u8]) -> Result<Option<&mut BucketTree>, Error> {
        let loader = Loader { pager: &self.shared.pager, high_water: self.base.high_water };
        open_tree(&mut self.open, &self.root, loader, name)
    }
}

/// Returns the tree of a bucket, reading its header on first use.
fn open_tree<'a>(
    open: &'a mut BTreeMap<Bytes, BucketTree>,
    root: &BucketTree,
    loader: Loader<'_>,
    name: &[u8],
) -> Result<Option<&'a mut BucketTree>, Error> {
    if !open.contains_key(name) {
        let value = match find(PageOrNode::of_child(&root.root, loader)?, loader, name)? {
            Some(LookupResult::Bucket(value)) => value,
            Some(LookupResult::Value(_)) => return Err(Error::Incompatible),
            None => return Ok(None),
        };
        let header = BucketHeader::decode(&value)?;
        let root = match header.root {
            0 => {
                let page = Page::parse_inline(header.inline)?;
                Child::Node(Box::new(Node::from_page(&page)))
            }
            id => Child::Page(id),
        };
        open.insert(Bytes::copy_from_slice(name), BucketTree::new(root, header.sequence));
    }
    Ok(open.get_mut(name))
}

impl Drop for WriteTx {
    fn drop(&mut self) {
        if let Some(writer) = self.writer.take() {
            self.shared.return_writer(writer);
        }
    }
}

/// An iterator over keys and values of a [`WriteTx`]. After an error it ends.
#[derive(Debug)]
pub struct WriteRange<'a> {
    loader: Loader<'a>,
    cursor: Cursor<'a>,
}

impl Iterator for WriteRange<'_> {
    type Item = Result<(Bytes, Bytes), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.cursor.next(self.loader) {
                Ok(Some(element)) if element.is_bucket() => {}
                Ok(element) => return element.map(|element| Ok((element.key, element.value))),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

fn check_key(key: &[u8]) -> Result<(), Error> {
    match key.len() {
        0 => Err(Error::KeyRequired),
        1..=MAX_KEY_LEN => Ok(()),
        len => Err(Error::KeyTooLarge(len)),
    }
}

fn not_found(name: &[u8]) -> Error {
    Error::BucketNotFound(String::from_utf8_lossy(name).into_owned())
}
