use std::collections::HashMap;

use crate::page::PageRun;
use crate::page_runs::PageRuns;

/// The pages that commits may overwrite, now or later.
///
/// A page that transaction `n` freed may still be used by readers of earlier states. It stays in
/// `pending` until they are gone. New readers always read the newest state, so no further ones can
/// come.
#[derive(Debug, Default)]
pub(crate) struct Freelist {
    pub(crate) free: PageRuns,
    pending: Vec<Pending>,
    pending_pages: u64,
    /// The txid that wrote the run starting at each page, kept only while an older reader may be
    /// open. A page that was written and freed after a reader began does not have to wait for that
    /// reader.
    written_by: HashMap<u64, u64>,
    /// The size of `written_by` at which entries that no reader needs are removed.
    prune_at: usize,
}

#[derive(Debug, Clone, Copy)]
struct Pending {
    run: PageRun,
    written_by: u64,
    freed_by: u64,
}

impl Freelist {
    pub(crate) fn new(free: PageRuns) -> Self {
        Self { free, ..Self::default() }
    }

    /// Returns the number of pages that the newest state does not use.
    pub(crate) fn unused_pages(&self) -> u64 {
        self.free.pages() + self.pending_pages
    }

    /// Returns the runs of pages that the newest state does not use.
    pub(crate) fn unused(&self) -> impl Iterator<Item = PageRun> + '_ {
        self.free.iter().chain(self.pending.iter().map(|pending| pending.run))
    }

    /// Returns the run of `len` pages before the page `below` that has the fewest pages in use. It
    /// starts where a free run starts, so that no page's overflow reaches into it. It contains no
    /// pending pages, because those cannot be moved. Returns `None` if a long enough run is already
    /// free.
    pub(crate) fn cheapest_hole(&self, len: u64, below: u64) -> Option<PageRun> {
        let free: Vec<PageRun> = self.free.iter().collect();
        let mut waiting: Vec<u64> = self.pending.iter().map(|pending| pending.run.start).collect();
        waiting.sort_unstable();
        let mut best: Option<(u64, PageRun)> = None;
        for (index, first) in free.iter().enumerate() {
            let hole = PageRun { start: first.start, len };
            if hole.end() > below {
                break;
            }
            let next = waiting.partition_point(|page| *page < hole.start);
            if waiting.get(next).is_some_and(|page| *page < hole.end()) {
                continue;
            }
            let inside = free.iter().skip(index).take_while(|run| run.start < hole.end());
            let unused: u64 = inside.map(|run| run.end().min(hole.end()) - run.start).sum();
            if unused == len {
                return None;
            }
            if best.is_none_or(|(most, _)| unused > most) {
                best = Some((unused, hole));
            }
        }
        best.map(|(_, hole)| hole)
    }

    /// Records the runs that transaction `txid` wrote and freed. `oldest` is the lowest txid with
    /// readers.
    pub(crate) fn record_commit(
        &mut self,
        txid: u64,
        written: &[PageRun],
        freed: &[PageRun],
        oldest: Option<u64>,
    ) {
        for run in freed {
            let written_by = self.written_by.remove(&run.start).unwrap_or(0);
            assert!(written_by < txid, "a page is freed after the commit that wrote it");
            self.pending.push(Pending { run: *run, written_by, freed_by: txid });
            self.pending_pages += run.len;
        }
        let Some(oldest) = oldest else {
            self.written_by.clear();
            return;
        };
        self.written_by.extend(written.iter().map(|run| (run.start, txid)));
        if self.written_by.len() > self.prune_at {
            self.written_by.retain(|_, written_by| *written_by > oldest);
            self.prune_at = self.written_by.len() * 2 + 1024;
        }
    }

    /// Frees the pending pages that no reader uses. `readers` has the txids of the readers in
    /// ascending order.
    pub(crate) fn release(&mut self, readers: &[u64]) {
        assert!(readers.is_sorted(), "the search finds every reader");
        let held = |pending: &Pending| {
            let next = readers.partition_point(|reader| *reader < pending.written_by);
            readers.get(next).is_some_and(|reader| *reader < pending.freed_by)
        };
        let free = &mut self.free;
        let pending_pages = &mut self.pending_pages;
        self.pending.retain(|pending| {
            let stays = held(pending);
            if !stays {
                *pending_pages -= pending.run.len;
                // This fails only for a page that was freed twice, which commits reject. Ignoring
                // the run then merely wastes its pages.
                let _ = free.add(pending.run);
            }
            stays
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(start: u64) -> PageRun {
        PageRun { start, len: 1 }
    }

    #[test]
    fn a_freed_page_waits_for_every_older_reader() {
        let mut list = Freelist::default();
        list.record_commit(5, &[], &[run(10)], Some(3));
        list.release(&[3, 4]);
        assert_eq!((list.free.pages(), list.pending_pages), (0, 1));
        list.release(&[4]);
        assert_eq!(list.free.pages(), 0);
        list.release(&[5]);
        assert_eq!((list.free.pages(), list.pending_pages), (1, 0));
    }

    #[test]
    fn a_page_written_after_a_reader_began_does_not_wait_for_it() {
        let mut list = Freelist::default();
        list.record_commit(5, &[run(20)], &[], Some(3));
        list.record_commit(6, &[], &[run(20)], Some(3));
        list.release(&[3]);
        assert_eq!(list.free.pages(), 1);
        list.record_commit(7, &[run(21)], &[], Some(3));
        list.record_commit(9, &[], &[run(21)], Some(3));
        list.release(&[3, 8]);
        assert_eq!(list.free.pages(), 1, "the reader of 8 sees page 21");
    }
}
