use std::ops::Bound;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::cursor::{Cursor, Direction, LookupResult, PageOrNode, find};
use crate::db::Shared;
use crate::meta::Meta;
use crate::node::Loader;
use crate::page::{BucketHeader, Page};
use crate::pager::Pager;
use crate::walk::PageSet;
use crate::{Db, Error, FreePageSearch};

/// A read transaction: an unchanging view of one commit.
///
/// It can be kept and used on any thread. It blocks no other transaction and waits for none. But
/// the pages that it can reach are not reused while it, or anything obtained from it, is open.
#[derive(Debug, Clone)]
pub struct ReadTx {
    pub(crate) snapshot: Arc<Snapshot>,
}

/// A committed state whose pages are kept from being overwritten.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) shared: Arc<Shared>,
    pub(crate) meta: Meta,
    /// The pages that the state uses, once they were needed.
    pub(crate) used_pages: OnceLock<PageSet>,
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        self.shared.close_reader(self.meta.txid);
    }
}

impl Snapshot {
    pub(crate) fn loader(&self) -> Loader<'_> {
        Loader { pager: self.pager(), high_water: self.meta.high_water }
    }

    pub(crate) fn pager(&self) -> &Pager {
        &self.shared.pager
    }
}

impl ReadTx {
    /// Returns the db that the transaction reads. The db of an image cannot be written.
    pub fn db(&self) -> Db {
        Db { shared: Arc::clone(&self.snapshot.shared) }
    }

    /// Returns the txid of the commit that it reads. Each commit increments it by one.
    pub fn txid(&self) -> u64 {
        self.snapshot.meta.txid
    }

    /// Returns the bucket of this name.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket>, Error> {
        self.root()?.bucket(name)
    }

    /// Returns the names of all buckets in ascending order.
    pub fn buckets(&self) -> Result<Vec<Bytes>, Error> {
        self.root()?.buckets()
    }

    fn root(&self) -> Result<Bucket, Error> {
        let root = self.snapshot.loader().load(self.snapshot.meta.root)?;
        let sequence = self.snapshot.meta.sequence;
        Ok(Bucket { snapshot: Arc::clone(&self.snapshot), root, sequence })
    }
}

/// A bucket of a [`ReadTx`].
#[derive(Debug, Clone)]
pub struct Bucket {
    pub(crate) snapshot: Arc<Snapshot>,
    pub(crate) root: Arc<Page>,
    sequence: u64,
}

impl Bucket {
    /// Returns the value of a key, or `None` if the key does not exist or is a nested bucket. The
    /// value shares the memory of its page.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let found = find(self.node(), self.snapshot.loader(), key)?;
        Ok(found.and_then(LookupResult::into_value))
    }

    /// Returns the keys and values between two bounds in ascending order.
    pub fn range(&self, start: Bound<&[u8]>, end: Bound<&[u8]>) -> Range {
        self.walk(Direction::Ascending, start, end)
    }

    /// Returns the keys and values between two bounds in descending order.
    pub fn range_reverse(&self, start: Bound<&[u8]>, end: Bound<&[u8]>) -> Range {
        self.walk(Direction::Descending, start, end)
    }

    /// Returns the nested bucket of this name.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket>, Error> {
        let found = find(self.node(), self.snapshot.loader(), name)?;
        found.and_then(LookupResult::into_bucket).map(|header| self.open(&header)).transpose()
    }

    /// Returns the names of the nested buckets in ascending order.
    pub fn buckets(&self) -> Result<Vec<Bytes>, Error> {
        let everything = (Bound::Unbounded, Bound::Unbounded);
        let mut cursor = Cursor::new(self.node(), Direction::Ascending, everything.0, everything.1);
        let mut names = Vec::new();
        while let Some(element) = cursor.next(self.snapshot.loader())? {
            if element.is_bucket() {
                names.push(element.key);
            }
        }
        Ok(names)
    }

    /// Returns bbolt's sequence number of the bucket.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    fn open(&self, value: &Bytes) -> Result<Self, Error> {
        let header = BucketHeader::decode(value)?;
        let (snapshot, sequence) = (Arc::clone(&self.snapshot), header.sequence);
        Ok(Self { root: snapshot.loader().load_bucket(header)?, snapshot, sequence })
    }

    fn node(&self) -> PageOrNode<'static> {
        PageOrNode::Page(Arc::clone(&self.root))
    }

    fn walk(&self, direction: Direction, start: Bound<&[u8]>, end: Bound<&[u8]>) -> Range {
        let cursor = Cursor::new(self.node(), direction, start, end);
        Range { snapshot: Arc::clone(&self.snapshot), cursor }
    }
}

/// An iterator over keys and values. It keeps its read transaction open. After an error it ends.
#[derive(Debug)]
pub struct Range {
    snapshot: Arc<Snapshot>,
    cursor: Cursor<'static>,
}

impl Range {
    fn allows_nested_buckets(&self) -> bool {
        self.snapshot.shared.options.free_pages != FreePageSearch::Branches
    }
}

impl Iterator for Range {
    type Item = Result<(Bytes, Bytes), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.cursor.next(self.snapshot.loader()) {
                // The search for free pages has not seen the pages of this bucket.
                Ok(Some(element)) if element.is_bucket() && !self.allows_nested_buckets() => {
                    return Some(Err(Error::corrupt(0, "a bucket within a bucket")));
                }
                Ok(Some(element)) if element.is_bucket() => {}
                Ok(element) => return element.map(|element| Ok((element.key, element.value))),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}
