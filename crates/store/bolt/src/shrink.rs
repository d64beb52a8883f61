//! Shrinks the file to the pages in use, whatever the sizes of the values.
//!
//! Guarantee: at most 1/32 of the pages in use, or 16 pages, stay free, if no other transaction
//! frees pages meanwhile and the disk has room for the two largest leaves.
//!
//! The vacuum stops when the last leaf fits into no free run. A sweep then writes the pages again
//! in the order of their positions, each to the lowest run that fits. The free runs join into one,
//! which moves to the end of the file. A leaf that fits nowhere goes to the end first:
//!
//! ```text
//!  ..AAA..BBB  ->  .......BBBAAA  ->  BBB.......AAA  ->  BBBAAA
//! ```

use crate::commit::Placement;
use crate::vacuum::PagesById;
use crate::write::WriteTx;
use crate::{Db, Error};

/// The number of free pages that are accepted in a file of any size: each commit frees a few.
const MIN_SPARE_PAGES: u64 = 16;
/// The number of pages in use for which one free page is accepted.
const PAGES_PER_SPARE_PAGE: u64 = 32;
/// Other transactions free pages behind a sweep, so there could always be a reason for another one.
const MAX_SWEEPS: u32 = 3;

/// The result of [`Shrink::step`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShrinkStep {
    /// Another step is needed.
    More,
    /// The next step needs pages that a reader still uses.
    Blocked,
    /// The file is as small as it gets.
    Done,
}

/// A shrinking of the file in small transactions. Others may run in between, and it may be given up
/// after any step.
#[derive(Debug)]
pub struct Shrink {
    db: Db,
    sweep: Option<Sweep>,
    sweeps_left: u32,
    /// The txid after the last step. Readers of older states may use the pages that it has freed.
    txid: u64,
    /// Whether the next step waits for those readers. A sweep that did not would double the file.
    needs_freed_pages: bool,
}

/// A pass over the pages in the order of their positions.
#[derive(Debug)]
struct Sweep {
    next_page: u64,
    /// The page at which it ends even if other transactions keep extending the file.
    end_page: u64,
}

impl Db {
    /// Begins to shrink the file. Unlike [`Db::vacuum`], this may extend it for a while.
    pub fn shrink(&self) -> Shrink {
        let (db, txid) = (self.clone(), self.shared.current().txid);
        Shrink { db, sweep: None, sweeps_left: MAX_SWEEPS, txid, needs_freed_pages: false }
    }

    /// Returns whether the file has as few free pages as [`Db::shrink`] aims for.
    pub fn is_shrunk(&self) -> bool {
        let free_bytes = self.size().saturating_sub(self.size_in_use());
        free_bytes <= self.spare_pages() * self.page_size() as u64
    }

    fn spare_pages(&self) -> u64 {
        (self.size_in_use() / self.page_size() as u64 / PAGES_PER_SPARE_PAGE).max(MIN_SPARE_PAGES)
    }
}

impl Shrink {
    /// Moves about `max_pages` pages.
    pub fn step(&mut self, max_pages: usize) -> Result<ShrinkStep, Error> {
        let has_old_reader = self.db.shared.has_reader_before(self.txid);
        if self.needs_freed_pages && has_old_reader {
            return Ok(ShrinkStep::Blocked);
        }
        if let Some(sweep) = &mut self.sweep {
            if !sweep.step(&mut self.db.write(), max_pages.max(1) as u64)? {
                self.sweep = None;
            }
        } else if !self.db.vacuum(max_pages)?.more {
            if self.db.is_shrunk() || self.sweeps_left == 0 && !has_old_reader {
                self.db.write().truncate(true)?;
                return Ok(ShrinkStep::Done);
            }
            self.needs_freed_pages = true;
            if has_old_reader {
                return Ok(ShrinkStep::Blocked);
            }
            self.sweeps_left -= 1;
            self.sweep = Sweep::begin(&self.db);
        }
        self.txid = self.db.shared.current().txid;
        Ok(ShrinkStep::More)
    }

    /// Runs steps until the end, or until a reader is in the way.
    pub fn finish(mut self, max_pages: usize) -> Result<(), Error> {
        while self.step(max_pages)? == ShrinkStep::More {}
        Ok(())
    }
}

impl Sweep {
    /// Begins after the part of the file that has too few free pages to be worth writing.
    fn begin(db: &Db) -> Option<Sweep> {
        let tx = db.write();
        let (accepted, mut free) = (db.spare_pages() / 4, 0);
        let first = tx.writer.as_ref()?.freelist.free.iter().find(|run| {
            free += run.len;
            free > accepted
        })?;
        Some(Sweep { next_page: first.end(), end_page: tx.base.high_water * 2 })
    }

    /// Writes the next pages again. Returns whether another step is needed.
    fn step(&mut self, tx: &mut WriteTx, max_pages: u64) -> Result<bool, Error> {
        let mut pages = self.next_pages(tx, max_pages)?;
        if pages.is_empty() {
            return Ok(false);
        }
        // A page for which the disk has no room stays. Later ones may fit into the free runs.
        while let Some((last, _)) = pages.last_key_value() {
            self.next_page = last + 1;
            match tx.move_pages(Placement::Anywhere, pages.values()) {
                Ok(_) => break,
                Err(error) if error.is_disk_full() => {
                    let keep = pages.len() / 2;
                    pages = pages.into_iter().take(keep).collect();
                    tx.reset();
                }
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    /// Returns the next page, and those that start less than `max_pages` after it.
    fn next_pages(&self, tx: &WriteTx, max_pages: u64) -> Result<PagesById, Error> {
        let (mut pages, mut end) = (PagesById::new(), self.end_page);
        tx.visit_movable_pages(&mut |page, location| {
            if (self.next_page..end).contains(&page) {
                end = end.min(page.saturating_add(max_pages));
                pages.insert(page, location());
                while pages.last_key_value().is_some_and(|(last, _)| *last >= end) {
                    pages.pop_last();
                }
            }
        })?;
        Ok(pages)
    }
}
