use std::sync::Arc;

use bytes::Bytes;

use crate::Error;
use crate::db::{Shared, WriterState};
use crate::freelist::Freelist;
use crate::meta::{Meta, NO_FREELIST};
use crate::node::{Child, Elements, Loader};
use crate::page::{BUCKET_ELEMENT, BucketHeader, LeafElement, Page, PageRun, encode_leaf};
use crate::rebalance::{Threshold, rebalance};
use crate::spill::{PageSink, spill};
use crate::write::{BucketTree, WriteTx};

/// Adjacent pages are written together up to this size.
const WRITE_BYTES: usize = 64 << 10;

/// The number of times in a row that the vacuum may free a run for a page with overflow pages
/// without then moving that page.
const MAX_VACUUM_ATTEMPTS: u32 = 4;

/// Statistics of a commit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CommitStats {
    /// The id of the transaction.
    pub txid: u64,
    /// The number of pages written, including overflow pages.
    pub pages_written: u64,
    /// The number of pages that only the previous state used.
    pub pages_freed: u64,
    /// The used length of the file, as [`crate::Db::size`] now returns it.
    pub size_bytes: u64,
}

/// The pages that a commit may write to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Placement {
    /// Any free page, and new pages at the end of the file.
    Anywhere,
    /// Only free pages before this page.
    Below(u64),
}

impl WriteTx {
    /// Writes all changes and makes them durable. After an error the db is still at the previous
    /// commit.
    pub fn commit(mut self) -> Result<CommitStats, Error> {
        let changed = self.root.changed || self.open.values().any(|tree| tree.changed);
        // The meta page of an earlier, failed commit may have reached the disk. Write a new one
        // even if nothing changed: once it is durable, a crash cannot restore the failed commit.
        let uncertain = self.writer.as_ref().is_some_and(|writer| writer.uncertain_end > 0);
        if changed || uncertain {
            self.reset_vacuum_attempts();
            return self.force_commit(Placement::Anywhere);
        }
        let size_bytes = self.base.len_bytes();
        Ok(CommitStats { txid: self.base.txid, size_bytes, ..CommitStats::default() })
    }

    /// Allows the vacuum to try again to make room for a page, because free pages have changed.
    pub(crate) fn reset_vacuum_attempts(&mut self) {
        if let Some(writer) = &mut self.writer {
            writer.vacuum_attempts = MAX_VACUUM_ATTEMPTS;
        }
    }

    /// Commits even if nothing changed, and keeps the writer state. Afterwards, even after an
    /// error, the transaction must be [`reset`](Self::reset) before further changes.
    pub(crate) fn force_commit(&mut self, placement: Placement) -> Result<CommitStats, Error> {
        let Some(mut writer) = self.writer.take() else {
            return Err(Error::corrupt(0, "transaction without a writer"));
        };
        let shared = Arc::clone(&self.shared);
        let done = commit(self, &mut writer, &shared, placement);
        self.writer = Some(writer);
        done
    }
}

fn commit(
    tx: &mut WriteTx,
    writer: &mut WriterState,
    shared: &Shared,
    placement: Placement,
) -> Result<CommitStats, Error> {
    // The pages of a newer commit would be freed or overwritten.
    assert_eq!(tx.base.txid, shared.current().txid, "a commit follows the newest one");
    shared.release(writer);
    let loader = Loader { pager: &shared.pager, high_water: tx.base.high_water };
    let mut pages = PageWriter::new(writer, tx.base, shared, placement);
    let spilled = spill_changes(tx, loader, &mut pages);
    let spilled = spilled.and_then(|root| pages.flush().map(|()| root));
    assert!(spilled.is_err() || pages.gathered_bytes.is_empty(), "the sync covers all pages");
    let plan = pages.plan;
    let prepared = spilled.and_then(|root| {
        let txid = tx.base.next_txid()?;
        tx.freed.extend(freelist_run(&tx.base, loader)?);
        check_freed(&mut tx.freed, &writer.freelist, tx.base.high_water)?;
        if !plan.allocated.is_empty() {
            shared.sync("sync pages of")?;
        }
        let high_water = plan.high_water;
        Ok(Meta { root, high_water, freelist: NO_FREELIST, txid, ..tx.base })
    });
    let meta = match prepared {
        Ok(meta) => meta,
        Err(error) => {
            plan.roll_back(writer, &tx.base);
            return Err(error);
        }
    };
    assert_ne!(meta.page_id(), tx.base.page_id(), "the meta page of the last commit stays");
    let checksums = shared.pager.checksums.as_ref();
    if let Some(checksums) = checksums {
        let loader = Loader { high_water: meta.high_water, ..loader };
        checksums.discard_old_file(!shared.options.no_sync);
        checksums.record_commit(&meta, loader, &plan.allocated, &tx.freed);
    }
    if let Err(error) = write_meta(&meta, shared) {
        plan.keep_uncertain(writer, &tx.base);
        return Err(error);
    }
    shared.publish(meta, writer, &plan.allocated, &tx.freed);
    if let Some(checksums) = checksums {
        checksums.finish_commit(&writer.freelist);
    }
    Ok(CommitStats {
        txid: meta.txid,
        pages_written: plan.allocated.iter().map(|run| run.len).sum(),
        pages_freed: tx.freed.iter().map(|run| run.len).sum(),
        size_bytes: meta.len_bytes(),
    })
}

/// Writes all changed nodes as pages. Returns the page id of the root bucket.
fn spill_changes(
    tx: &mut WriteTx,
    loader: Loader<'_>,
    pages: &mut PageWriter<'_>,
) -> Result<u64, Error> {
    let freed = &mut tx.freed;
    for (name, tree) in &mut tx.open {
        if !tree.changed {
            continue;
        }
        let header = spill_bucket(tree, loader, pages, freed)?;
        let element =
            LeafElement { flags: BUCKET_ELEMENT, key: name.clone(), value: header.encode() };
        tx.root.put(loader, element)?;
    }
    spill_tree(&mut tx.root, loader, pages, freed)
}

fn spill_bucket(
    tree: &mut BucketTree,
    loader: Loader<'_>,
    pages: &mut PageWriter<'_>,
    freed: &mut Vec<PageRun>,
) -> Result<BucketHeader, Error> {
    let page_size = pages.page_size();
    let threshold = Threshold::new(page_size, usize::from(tree.fill_percent));
    rebalance(&mut tree.root, loader, threshold, freed)?;
    if let Child::Node(node) = &tree.root
        && let Elements::Leaf(elements) = &node.elements
        && node.len_bytes() <= page_size / 4
        && !elements.iter().any(LeafElement::is_bucket)
    {
        freed.extend(node.origin);
        let inline = encode_leaf(elements, None, page_size)?;
        return Ok(BucketHeader { root: 0, sequence: tree.sequence, inline });
    }
    let root = spill_tree(tree, loader, pages, freed)?;
    Ok(BucketHeader { root, sequence: tree.sequence, inline: Bytes::new() })
}

fn spill_tree(
    tree: &mut BucketTree,
    loader: Loader<'_>,
    pages: &mut PageWriter<'_>,
    freed: &mut Vec<PageRun>,
) -> Result<u64, Error> {
    let fill_percent = usize::from(tree.fill_percent);
    let threshold = Threshold::new(pages.page_size(), fill_percent);
    rebalance(&mut tree.root, loader, threshold, freed)?;
    let root = std::mem::replace(&mut tree.root, Child::Page(0));
    spill(root, fill_percent, pages, freed)
}

/// The pages that a commit writes to.
#[derive(Default)]
struct CommitPlan {
    high_water: u64,
    allocated: Vec<PageRun>,
    /// The free pages at the end of the file, which the commit gives up by lowering the high water
    /// mark.
    trimmed: Option<PageRun>,
}

impl CommitPlan {
    /// Returns the pages allocated by a failed commit to the freelist.
    fn roll_back(&self, writer: &mut WriterState, base: &Meta) {
        let below = self.trimmed.map_or(base.high_water, |run| run.start);
        for run in self.allocated.iter().filter(|run| run.start < below).chain(&self.trimmed) {
            let is_added = writer.freelist.free.add(*run);
            assert!(is_added, "the run was taken from the free pages");
        }
    }

    /// Reserves the pages of a commit that failed while writing its meta page, until a later commit
    /// succeeds. The meta page may have reached the disk, and a crash would then restore this
    /// commit.
    fn keep_uncertain(self, writer: &mut WriterState, base: &Meta) {
        if self.trimmed.is_some() && self.high_water < base.high_water {
            let len = base.high_water - self.high_water;
            let _ = writer.freelist.free.add(PageRun { start: self.high_water, len });
        }
        writer.uncertain.extend(self.allocated);
        writer.uncertain_end = writer.uncertain_end.max(self.high_water);
    }
}

/// Allocates free pages for a commit, and writes them. The state before the commit does not use
/// them, so the commit can still fail.
struct PageWriter<'a> {
    shared: &'a Shared,
    freelist: &'a mut Freelist,
    file_len: &'a mut u64,
    placement: Placement,
    plan: CommitPlan,
    /// Adjacent pages that are not written yet, and their content.
    gathered: PageRun,
    gathered_bytes: Vec<u8>,
}

impl<'a> PageWriter<'a> {
    fn new(
        writer: &'a mut WriterState,
        base: Meta,
        shared: &'a Shared,
        placement: Placement,
    ) -> Self {
        let mut plan = CommitPlan { high_water: base.high_water, ..CommitPlan::default() };
        if writer.uncertain_end > 0 {
            plan.high_water = plan.high_water.max(writer.uncertain_end);
        } else if let Some(run) = writer.freelist.free.take_ending_at(base.high_water) {
            plan.high_water = run.start;
            plan.trimmed = Some(run);
        }
        Self {
            shared,
            freelist: &mut writer.freelist,
            file_len: &mut writer.file_len,
            placement,
            plan,
            gathered: PageRun { start: 0, len: 0 },
            gathered_bytes: Vec::new(),
        }
    }

    /// Writes the gathered pages. The file then reaches up to the high water mark, as readers
    /// expect.
    fn flush(&mut self) -> Result<(), Error> {
        let page_size = self.page_size() as u64;
        self.shared.grow(self.file_len, self.plan.high_water * page_size)?;
        if self.gathered_bytes.is_empty() {
            return Ok(());
        }
        let run_bytes = self.gathered.len * page_size;
        assert_eq!(self.gathered_bytes.len() as u64, run_bytes, "a write stays within its run");
        self.write_at(self.gathered.start, &self.gathered_bytes)?;
        self.gathered_bytes.clear();
        Ok(())
    }

    fn write_at(&self, page: u64, bytes: &[u8]) -> Result<(), Error> {
        assert!(page >= 2, "no node overwrites a meta page");
        let at = page * self.page_size() as u64;
        self.shared.pager.file.write_all_at(bytes, at).map_err(Error::io("write pages to"))
    }
}

impl PageSink for PageWriter<'_> {
    fn allocate(&mut self, len_bytes: usize) -> Result<PageRun, Error> {
        let len = len_bytes.div_ceil(self.page_size()).max(1) as u64;
        let free = &mut self.freelist.free;
        let run = match (self.placement, free.lowest(len)) {
            (Placement::Below(page), Some(run)) if run.start.saturating_add(len) > page => None,
            (_, Some(_)) => free.take_lowest(len),
            (Placement::Below(_), None) => None,
            (Placement::Anywhere, None) => {
                let run = PageRun { start: self.plan.high_water, len };
                self.plan.high_water = run.end();
                Some(run)
            }
        };
        let run = run.ok_or(Error::NoFreePages)?;
        self.plan.allocated.push(run);
        Ok(run)
    }

    /// Gathers a page, after the same checks that a reader makes.
    fn write(&mut self, run: PageRun, page: Bytes) -> Result<(), Error> {
        assert!(self.plan.allocated.last() == Some(&run), "only an allocated run is written");
        assert_eq!(page.len(), run.len as usize * self.page_size(), "a page fills exactly its run");
        let page = Page::parse(run.start, page)?;
        let len = self.gathered_bytes.len() + page.bytes().len();
        if run.start != self.gathered.end() || len > WRITE_BYTES {
            self.flush()?;
            self.gathered = PageRun { start: run.start, len: 0 };
        }
        if page.bytes().len() > WRITE_BYTES {
            // A copy would take megabytes for a leaf with large values.
            self.write_at(run.start, page.bytes())?;
        } else {
            self.gathered_bytes.extend_from_slice(page.bytes());
            self.gathered.len += run.len;
        }
        if let Some(checksums) = &self.shared.pager.checksums {
            checksums.set(run.start, page.bytes().chunks_exact(self.page_size()));
        }
        self.shared.pager.cache.on_written(page);
        Ok(())
    }

    fn page_size(&self) -> usize {
        self.shared.pager.page_size
    }
}

/// Returns the pages of a stored freelist. Commits free them, because we do not store the freelist.
pub(crate) fn freelist_run(base: &Meta, loader: Loader<'_>) -> Result<Option<PageRun>, Error> {
    if base.freelist == NO_FREELIST {
        return Ok(None);
    }
    let len = loader.pager.read_raw(base.freelist, base.high_water)?.len();
    Ok(Some(PageRun { start: base.freelist, len: loader.pager.pages_for(len) }))
}

/// Checks that no page is freed twice. A page with two parents would be, and would then be
/// allocated twice.
fn check_freed(freed: &mut [PageRun], freelist: &Freelist, high_water: u64) -> Result<(), Error> {
    freed.sort_unstable();
    let mut end = 2;
    for run in freed.iter() {
        if run.start < end || run.end() > high_water || freelist.free.overlaps(*run) {
            return Err(Error::corrupt(run.start, "freed twice"));
        }
        end = run.end();
    }
    Ok(())
}

/// Writes the meta page of a commit whose other pages are durable.
pub(crate) fn write_meta(meta: &Meta, shared: &Shared) -> Result<(), Error> {
    let page = meta.encode(meta.page_id());
    let at = meta.page_id() * shared.pager.page_size as u64;
    shared.pager.file.write_all_at(&page, at).map_err(Error::io("write the meta page of"))?;
    shared.sync("sync the meta page of")
}
