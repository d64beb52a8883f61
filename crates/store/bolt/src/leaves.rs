//! Reads all leaves of a bucket in the order of the file, in large pieces.
//!
//! A cursor follows the order of the keys. In a file that has been in use for long, that takes one
//! small read at a random place for each leaf.

use bytes::Bytes;

use crate::checksums::checksum;
use crate::cursor::find_leaf;
use crate::meta::page_header;
use crate::node::MAX_DEPTH;
use crate::page::{Page, PageKind};
use crate::walk::{PageSet, add_nodes};
use crate::{Bucket, Error, FreePageSearch};

/// The leaves that begin within this many bytes are read with one call.
const PIECE_BYTES: usize = 1 << 20;
/// The number of leaves from which the size of all of them is estimated.
const SAMPLE_LEAVES: usize = 32;

/// A checked leaf page.
#[derive(Debug, Clone, Copy)]
pub struct Leaf<'a>(pub(crate) &'a Page);

/// The place of a leaf in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeafExtent {
    /// Its first page; 0 for the only leaf of an inline bucket.
    pub id: u64,
    pub(crate) pages: u64,
}

impl<'a> Leaf<'a> {
    /// Returns its place in the file.
    pub fn extent(self) -> LeafExtent {
        LeafExtent { id: self.0.id(), pages: self.0.run().len }
    }

    /// Returns its keys and values in ascending order, without nested buckets.
    pub fn pairs(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        (0..self.0.count()).filter_map(move |index| self.0.plain_pair(index))
    }
}

/// Leaves that are close to each other in the file.
#[derive(Debug, Clone, Copy)]
pub struct Piece<'a> {
    ids: &'a [u64],
    /// The page at which the read ends. The last leaf may be longer.
    end: u64,
}

impl Bucket {
    /// Returns the first page of each leaf, in the order of the keys.
    pub fn leaf_ids(&self) -> Result<Vec<u64>, Error> {
        if self.root.kind() == PageKind::Leaf {
            return Ok(vec![self.root.id()]);
        }
        let loader = self.snapshot.loader();
        add_nodes(self.root.id(), loader, &mut PageSet::new(loader.high_water))
    }

    /// Estimates the size of these leaves from a few of them.
    pub fn estimate_bytes(&self, ids: &[u64]) -> Result<u64, Error> {
        if self.root.kind() == PageKind::Leaf {
            return Ok(self.root.bytes().len() as u64);
        }
        let (pager, step) = (self.snapshot.pager(), ids.len().div_ceil(SAMPLE_LEAVES).max(1));
        let mut pages = 0_u64;
        for (first, similar) in ids.iter().step_by(step).zip(ids.chunks(step)) {
            pages += (u64::from(pager.read_header(*first)?.1) + 1) * similar.len() as u64;
        }
        Ok(pages.min(self.snapshot.meta.high_water) * pager.page_size as u64)
    }

    /// Divides leaves, whose ids must be in ascending order, into pieces that do not overlap.
    pub fn pieces<'a>(&self, mut ids: &'a [u64]) -> Vec<Piece<'a>> {
        let pages = self.snapshot.pager().pages_for(PIECE_BYTES);
        let mut pieces = Vec::new();
        while let Some(first) = ids.first() {
            let (inside, rest) = ids.split_at(ids.partition_point(|id| *id < first + pages));
            let next = rest.first().copied().unwrap_or(self.snapshot.meta.high_water);
            let last = inside.last().unwrap_or(first);
            pieces.push(Piece { ids: inside, end: next.min(last + pages / 2) });
            ids = rest;
        }
        pieces
    }

    /// Reads a piece, and passes each of its leaves to `visit`.
    pub fn read_piece<E: From<Error>>(
        &self,
        piece: Piece<'_>,
        mut visit: impl FnMut(Leaf<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        if self.root.kind() == PageKind::Leaf {
            return visit(self.as_leaf(&self.root)?);
        }
        let (pager, high_water) = (self.snapshot.pager(), self.snapshot.meta.high_water);
        let first = piece.ids.first().copied().unwrap_or(piece.end);
        let pages = piece.end.min(high_water).saturating_sub(first);
        let mut bytes = vec![0; pages as usize * pager.page_size];
        pager.fill_unverified(&mut bytes, first)?;
        let bytes = Bytes::from(bytes);
        for id in piece.ids {
            let page = match self.intact_run(&bytes, first, *id) {
                Some(run) => Page::parse(*id, run)?,
                // This reads the rest of a long leaf, or reports the damage.
                None => pager.read(*id, high_water)?,
            };
            visit(self.as_leaf(&page)?)?;
        }
        Ok(())
    }

    /// Returns a page with its overflow pages, if they all are in `bytes`, which begin with the
    /// page `first`, and match their checksums.
    fn intact_run(&self, bytes: &Bytes, first: u64, id: u64) -> Option<Bytes> {
        let pager = self.snapshot.pager();
        let rest = bytes.get((id - first) as usize * pager.page_size..)?;
        let (_, _, _, overflow) = page_header(rest)?;
        let run = rest.get(..(overflow as usize).checked_add(1)?.checked_mul(pager.page_size)?)?;
        let is_intact = pager.checksums.as_ref().is_none_or(|checksums| {
            let mut found = (id..).zip(run.chunks_exact(pager.page_size).map(checksum));
            found.all(|(id, found)| checksums.get_or_insert(id, found) == found)
        });
        is_intact.then(|| bytes.slice_ref(run))
    }

    fn as_leaf<'a>(&self, page: &'a Page) -> Result<Leaf<'a>, Error> {
        let is_flat = self.snapshot.shared.options.free_pages == FreePageSearch::Branches;
        if page.kind() != PageKind::Leaf {
            Err(Error::corrupt(page.id(), "a branch among leaves"))
        } else if page.has_buckets() && is_flat {
            Err(Error::corrupt(0, "a bucket within a bucket"))
        } else {
            Ok(Leaf(page))
        }
    }

    /// Asks the system to read the leaves of these keys in the background, all at the same time.
    /// It does nothing for leaves of one page, for which asking costs as much as most reads.
    pub fn prefetch(&self, keys: impl Iterator<Item = impl AsRef<[u8]>>) {
        let pager = self.snapshot.pager();
        let (pages, mut previous) = (pager.guessed_pages(), None);
        for key in keys.take_while(|_| pages > 1) {
            let child = |page: &Page| page.child(page.child_index(key.as_ref()));
            // The branches are cached, so the path through the cache ends with the leaf.
            let path =
                std::iter::successors(child(&self.root), |id| child(&*pager.cache.find(*id)?));
            if let Some(id) = path.take(MAX_DEPTH).last()
                && previous.replace(id) != Some(id)
            {
                pager.prefetch(id, pages);
            }
        }
    }

    /// Returns the keys and the sizes of the values in the leaf to which a key belongs.
    pub fn sizes_around(&self, key: &[u8]) -> Result<Vec<(Bytes, usize)>, Error> {
        let leaf = find_leaf(&self.root, self.snapshot.loader(), key)?;
        Ok(Leaf(&leaf)
            .pairs()
            .map(|(key, value)| (leaf.bytes().slice_ref(key), value.len()))
            .collect())
    }
}
