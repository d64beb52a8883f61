//! Finds leaves and computes checksums in an image whose bytes arrive in order.
//!
//! The branches that tell which pages are in use may come last. So the parser returns everything
//! that looks like a leaf, including old ones in free pages, and it misses those that such an old
//! one overlaps. A leaf that it returns has exactly the content that a read of its page would.

use bytes::BytesMut;

use crate::checksums::checksum;
use crate::meta::{META_PAGE_LEN, Meta, is_page_size, page_header};
use crate::page::{LEAF_FLAG, Page};
use crate::{Db, Leaf};

/// Longer leaves are skipped, because each one is held in memory until it is complete.
const MAX_LEAF_BYTES: usize = 16 << 20;

/// The state of the parser between two parts of the image.
#[derive(Debug, Default)]
pub struct ImageParser {
    /// Images up to this size are not parsed.
    min_bytes: u64,
    /// Zero until the first meta page has arrived.
    page_size: usize,
    is_skipped: bool,
    /// The bytes from the first page on that has no checksum yet.
    rest: BytesMut,
    checksums: Vec<u32>,
}

impl ImageParser {
    /// Creates a parser that does nothing unless the image is larger than `min_bytes`.
    pub fn new(min_bytes: u64) -> Self {
        Self { min_bytes, ..Self::default() }
    }

    /// Takes the next bytes of the image, and passes the leaves that end in them to `visit`.
    pub fn feed(&mut self, bytes: &[u8], mut visit: impl FnMut(Leaf<'_>)) {
        if self.is_skipped {
            return;
        }
        self.rest.extend_from_slice(bytes);
        if self.page_size == 0 {
            let Some(start) = self.rest.get(..META_PAGE_LEN) else { return };
            let is_valid = |meta: &Meta| is_page_size(meta.page_size) && meta.validate().is_ok();
            let meta = Meta::decode(start).ok().filter(is_valid);
            let Some(meta) = meta.filter(|meta| meta.len_bytes() > self.min_bytes) else {
                self.is_skipped = true;
                return;
            };
            self.page_size = meta.page_size as usize;
        }
        while let Some((own_id, flags, _, overflow)) = page_header(&self.rest) {
            let id = self.checksums.len() as u64;
            let fits = (overflow as usize) < MAX_LEAF_BYTES / self.page_size;
            let is_leaf = id >= 2 && own_id == id && flags == LEAF_FLAG && fits;
            let len = self.page_size * if is_leaf { overflow as usize + 1 } else { 1 };
            if self.rest.len() < len {
                return;
            }
            let run = self.rest.split_to(len).freeze();
            self.checksums.extend(run.chunks_exact(self.page_size).map(checksum));
            if is_leaf
                && let Ok(page) = Page::parse(id, run)
                && !page.has_buckets()
            {
                visit(Leaf(&page));
            }
        }
    }

    /// Gives the checksums to the db that was opened from the image. Returns false, and does
    /// nothing, if the parser has not seen the pages of that db.
    pub fn finish(self, db: &Db) -> bool {
        let has_same_pages = self.page_size == db.page_size();
        if let Some(checksums) = db.shared.pager.checksums.as_ref().filter(|_| has_same_pages) {
            for (id, found) in (0..).zip(self.checksums).skip(2) {
                checksums.get_or_insert(id, found);
            }
        }
        has_same_pages
    }
}
