//! Verification of pages in the order of the file, for images and for scrubbing.

use crate::commit::freelist_run;
use crate::walk::{PageSet, pages_below_branches, reachable_pages};
use crate::{Error, FreePageSearch, ReadTx};

/// The number of pages that [`ReadTx::verify`] reads at a time.
const PAGES_PER_READ: u64 = 256;

impl ReadTx {
    /// Compares all pages of this state with their checksums.
    pub fn verify(&self) -> Result<(), Error> {
        let mut next = self.snapshot.pager().checksums.as_ref().map(|_| 0);
        while let Some(first) = next {
            next = self.verify_pages(first, PAGES_PER_READ)?;
        }
        Ok(())
    }

    /// Reads up to `count` pages from the page `first` on, and compares those in use with their
    /// checksums. Returns the next page, or `None` at the end of the file.
    pub fn verify_pages(&self, first: u64, count: u64) -> Result<Option<u64>, Error> {
        let (first, high_water) = (first.max(2), self.snapshot.meta.high_water);
        let count = count.min(high_water.saturating_sub(first));
        self.read_pages(first, &mut vec![0; count as usize * self.snapshot.pager().page_size])?;
        Ok(Some(first + count).filter(|next| *next < high_water))
    }

    /// Reads whole pages, of which some may be free.
    pub(crate) fn read_pages(&self, first: u64, pages: &mut [u8]) -> Result<(), Error> {
        let pager = self.snapshot.pager();
        assert!(pages.len().is_multiple_of(pager.page_size), "only whole pages can be verified");
        self.read_file(first * pager.page_size as u64, pages)?;
        let Some(checksums) = &pager.checksums else { return Ok(()) };
        for (id, page) in (first..).zip(pages.chunks_exact_mut(pager.page_size)) {
            // A free page may have any content, and a commit may be writing it right now.
            if !checksums.matches(id, page) && self.used_pages()?.contains(id) {
                pager.read_again(page, id, checksums)?;
            }
        }
        Ok(())
    }

    fn used_pages(&self) -> Result<&PageSet, Error> {
        let (snapshot, loader) = (&*self.snapshot, self.snapshot.loader());
        if let Some(used) = snapshot.used_pages.get() {
            return Ok(used);
        }
        let mut used = match snapshot.shared.options.free_pages {
            FreePageSearch::Branches => pages_below_branches(snapshot.meta.root, loader, &[])?,
            _ => reachable_pages(snapshot.meta.root, loader)?,
        };
        if let Some(run) = freelist_run(&snapshot.meta, loader)? {
            (run.start..run.end()).for_each(|id| _ = used.insert(id));
        }
        Ok(snapshot.used_pages.get_or_init(|| used))
    }
}
