use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use pintle_env::File;

use crate::Error;
use crate::bytes_at::u32_at;
use crate::cache::PageCache;
use crate::checksums::{Checksums, checksum};
use crate::error::READ_PAGE;
use crate::meta::page_header;
use crate::page::{
    BRANCH_FLAG, BUCKET_ELEMENT, ELEMENT_LEN, HEADER_LEN, LEAF_FLAG, Page, PageKind, PageRun,
};

/// The number of bytes that suffice to see what most leaves contain. No page is smaller.
const LEAF_START_LEN: usize = 1024;

/// The most pages that are read before it is known whether they belong to a leaf.
const MAX_GUESSED_PAGES: u64 = 64;

/// Reads and checks the pages of the file.
#[derive(Debug)]
pub(crate) struct Pager {
    pub(crate) file: Arc<dyn File>,
    pub(crate) page_size: usize,
    pub(crate) cache: PageCache,
    pub(crate) checksums: Option<Checksums>,
    /// The number of pages of the leaf that was loaded last, as a guess for the next ones.
    pub(crate) leaf_pages: AtomicU64,
}

impl Pager {
    /// Returns a leaf or branch page, from the cache if possible. Its overflow pages must be below
    /// the high water mark.
    pub(crate) fn load(&self, id: u64, high_water: u64) -> Result<Arc<Page>, Error> {
        self.find_or_read(id, high_water, true)
    }

    /// Returns a page like [`Pager::load`], but adds no leaf to the cache.
    pub(crate) fn load_in_passing(&self, id: u64, high_water: u64) -> Result<Arc<Page>, Error> {
        self.find_or_read(id, high_water, false)
    }

    fn find_or_read(&self, id: u64, high_water: u64, keeps_leaf: bool) -> Result<Arc<Page>, Error> {
        if let Some(page) = self.cache.find(id)
            && page.run().end() <= high_water
        {
            return Ok(page);
        }
        let page = Arc::new(self.read(id, high_water)?);
        // Leaves with buckets are the roots, which say nothing about those with values.
        if page.kind() == PageKind::Leaf && !page.has_buckets() {
            self.leaf_pages.store(page.run().len.min(MAX_GUESSED_PAGES), Ordering::Relaxed);
        }
        if keeps_leaf || page.kind() == PageKind::Branch {
            self.cache.insert(Arc::clone(&page));
        }
        Ok(page)
    }

    /// Reads a page without the cache, for walks that visit every page once.
    pub(crate) fn read(&self, id: u64, high_water: u64) -> Result<Page, Error> {
        Page::parse(id, self.read_raw(id, high_water)?)
    }

    /// Returns the pages of a leaf without nested buckets, or `None` for any other page. It reads
    /// only the start of the page. `None` is also returned if that does not suffice.
    pub(crate) fn find_plain_leaf(
        &self,
        id: u64,
        high_water: u64,
    ) -> Result<Option<PageRun>, Error> {
        let mut start = [0; LEAF_START_LEN];
        if id < 2 || id >= high_water {
            return Ok(None);
        }
        self.fill_start(&mut start, id)?;
        let Some((own_id, LEAF_FLAG, count, overflow)) = page_header(&start) else {
            return Ok(None);
        };
        let run = PageRun { start: id, len: u64::from(overflow) + 1 };
        let table = start.get(HEADER_LEN..HEADER_LEN + usize::from(count) * ELEMENT_LEN);
        let is_plain = table.is_some_and(|table| {
            let mut elements = table.as_chunks::<ELEMENT_LEN>().0.iter();
            elements
                .all(|element| u32_at(element, 0).is_some_and(|flags| flags & BUCKET_ELEMENT == 0))
        });
        Ok(Some(run).filter(|run| is_plain && own_id == id && run.end() <= high_water))
    }

    /// Reads the kind of a page, and the number of its overflow pages.
    pub(crate) fn read_header(&self, id: u64) -> Result<(PageKind, u32), Error> {
        let mut header = [0; HEADER_LEN];
        self.fill_start(&mut header, id)?;
        match page_header(&header) {
            Some((own_id, LEAF_FLAG, _, overflow)) if own_id == id => {
                Ok((PageKind::Leaf, overflow))
            }
            Some((own_id, BRANCH_FLAG, _, overflow)) if own_id == id => {
                Ok((PageKind::Branch, overflow))
            }
            _ => Err(Error::corrupt(id, "neither leaf nor branch")),
        }
    }

    /// Reads the content of a page and its overflow pages.
    pub(crate) fn read_raw(&self, id: u64, high_water: u64) -> Result<Bytes, Error> {
        if id < 2 || id >= high_water {
            return Err(Error::corrupt(id, "page out of range"));
        }
        // With a good guess, a long leaf takes one read of the disk instead of two.
        let mut bytes = vec![0; self.guessed_pages() as usize * self.page_size];
        let read = self.file.read_at(&mut bytes, id * self.page_size as u64);
        let read_len = read.map_err(Error::io(READ_PAGE))? / self.page_size * self.page_size;
        let first = bytes.get_mut(..self.page_size).unwrap_or_default();
        if read_len == 0 {
            self.fill(first, id)?
        } else {
            self.verify(first, id)?
        }
        let (_, _, _, overflow) =
            page_header(&bytes).ok_or(Error::corrupt(id, "shorter than a page header"))?;
        let pages = u64::from(overflow) + 1;
        if id.saturating_add(pages) > high_water {
            return Err(Error::corrupt(id, "overflow past the high water mark"));
        }
        bytes.resize(pages as usize * self.page_size, 0);
        bytes.shrink_to_fit();
        let read_len = read_len.max(self.page_size);
        self.fill_unverified(
            bytes.get_mut(read_len..).unwrap_or_default(),
            id + self.pages_for(read_len),
        )?;
        self.verify(bytes.get_mut(self.page_size..).unwrap_or_default(), id + 1)?;
        Ok(bytes.into())
    }

    /// Returns the number of pages that the next leaf probably has.
    pub(crate) fn guessed_pages(&self) -> u64 {
        self.leaf_pages.load(Ordering::Relaxed)
    }

    /// Reads the start of a page that is in use.
    fn fill_start(&self, start: &mut [u8], id: u64) -> Result<(), Error> {
        if self.checksums.is_none() {
            return self.fill_unverified(start, id);
        }
        let mut page = vec![0; self.page_size];
        self.fill(&mut page, id)?;
        start.iter_mut().zip(page).for_each(|(to, byte)| *to = byte);
        Ok(())
    }

    /// Reads whole pages that are in use, and compares them with their checksums. A page without a
    /// checksum gets one.
    pub(crate) fn fill(&self, bytes: &mut [u8], id: u64) -> Result<(), Error> {
        self.fill_unverified(bytes, id)?;
        self.verify(bytes, id)
    }

    fn verify(&self, bytes: &mut [u8], id: u64) -> Result<(), Error> {
        assert!(bytes.len().is_multiple_of(self.page_size), "only whole pages can be verified");
        let Some(checksums) = &self.checksums else { return Ok(()) };
        for (id, page) in (id..).zip(bytes.chunks_exact_mut(self.page_size)) {
            let found = checksum(page);
            if checksums.get_or_insert(id, found) != found {
                self.read_again(page, id, checksums)?;
            }
        }
        Ok(())
    }

    /// Reads a page again that did not match its checksum, because the first read may have gone
    /// wrong on its way. Reports the page as damaged if it still does not match.
    pub(crate) fn read_again(
        &self,
        page: &mut [u8],
        id: u64,
        checksums: &Checksums,
    ) -> Result<(), Error> {
        self.fill_unverified(page, id)?;
        if checksums.matches(id, page) { Ok(()) } else { Err(checksums.report_damage(id)) }
    }

    pub(crate) fn fill_unverified(&self, bytes: &mut [u8], id: u64) -> Result<(), Error> {
        self.file.read_exact_at(bytes, id * self.page_size as u64).map_err(Error::io(READ_PAGE))
    }

    /// Asks the system to read pages in the background.
    pub(crate) fn prefetch(&self, id: u64, pages: u64) {
        self.file.prefetch(id.saturating_mul(self.page_size as u64), pages * self.page_size as u64);
    }

    /// Returns the number of pages that `len` bytes need.
    pub(crate) fn pages_for(&self, len: usize) -> u64 {
        len.div_ceil(self.page_size).max(1) as u64
    }
}
