use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::commit::Placement;
use crate::cursor::{Cursor, Direction, PageOrNode};
use crate::node::{Child, Elements, Loader, MAX_DEPTH, child_index};
use crate::page::{BucketHeader, PageKind};
use crate::write::WriteTx;
use crate::{Db, Error};

/// The result of one step of [`Db::vacuum`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct VacuumStep {
    /// The number of pages written to a lower position, including the parents of moved pages.
    pub moved_pages: u64,
    /// The number of bytes by which the file was truncated.
    pub truncated_bytes: u64,
    /// Whether another step is needed.
    pub more: bool,
}

impl Db {
    /// Returns whether another program has the file open ([`pintle_env::File::is_open_elsewhere`]).
    /// The pages that it has yet to read survive one step of [`Db::vacuum`], but no second one.
    pub fn is_open_elsewhere(&self) -> bool {
        self.shared.pager.file.is_open_elsewhere()
    }

    /// Moves up to `max_pages` pages from the end of the file to lower free pages in one small
    /// transaction, and truncates the file if its end is free. Call it until `more` is false. Other
    /// transactions may run in between. Readers are not disturbed: the pages that they use stay in
    /// the file until a step after they are closed.
    ///
    /// Pages of nested buckets are not moved. Neither is a page with many overflow pages if no long
    /// enough run can be freed; [`Db::shrink`] moves those.
    pub fn vacuum(&self, max_pages: usize) -> Result<VacuumStep, Error> {
        let mut tx = self.write();
        let mut pages = tx.highest_pages(max_pages.max(1))?;
        let highest = pages.last_key_value().map(|(page, _)| *page);
        while let Some(lowest) = pages.first_key_value().map(|(page, _)| *page) {
            match tx.move_pages(Placement::Below(lowest), pages.values()) {
                Ok(moved_pages) => {
                    tx.reset_vacuum_attempts();
                    let truncated_bytes = tx.truncate(false)?;
                    return Ok(VacuumStep { moved_pages, truncated_bytes, more: true });
                }
                // There are not enough free pages for all of them: try half as many.
                Err(Error::NoFreePages) => {
                    let keep = pages.len() / 2;
                    while pages.len() > keep {
                        pages.pop_first();
                    }
                    tx.reset();
                }
                Err(error) => return Err(error),
            }
        }
        if let Some(highest) = highest
            && let Some(moved_pages) = tx.make_room_for(highest)?
        {
            return Ok(VacuumStep { moved_pages, truncated_bytes: 0, more: true });
        }
        let trimmed = tx.trim_free_tail()?;
        Ok(VacuumStep { truncated_bytes: tx.truncate(trimmed)?, ..VacuumStep::default() })
    }
}

/// The position of a page in the trees.
#[derive(Debug)]
pub(crate) struct PageLocation {
    page: u64,
    /// The bucket, or `None` for the root bucket.
    bucket: Option<Bytes>,
    key: Bytes,
}

pub(crate) type PagesById = BTreeMap<u64, PageLocation>;

impl WriteTx {
    /// Returns up to `count` movable pages with the highest ids.
    fn highest_pages(&mut self, count: usize) -> Result<PagesById, Error> {
        let mut pages = PagesById::new();
        match &self.writer {
            Some(writer) if writer.freelist.unused_pages() > 0 => {}
            _ => return Ok(pages),
        }
        self.visit_movable_pages(&mut |page, location| {
            if pages.len() >= count && pages.first_key_value().is_some_and(|(low, _)| *low > page) {
                return;
            }
            pages.insert(page, location());
            if pages.len() > count {
                pages.pop_first();
            }
        })?;
        self.keep_within_memory(pages)
    }

    /// Returns the highest of these pages that fill one buffer, at least one. A step holds all its
    /// pages in memory, and a leaf with large values has megabytes of overflow pages.
    fn keep_within_memory(&self, mut pages: PagesById) -> Result<PagesById, Error> {
        let pager = &self.shared.pager;
        let mut room = pager.pages_for(pintle_env::bulk_buffer_bytes());
        if pages
            .keys()
            .next()
            .is_none_or(|lowest| lowest.saturating_add(room) >= self.base.high_water)
        {
            return Ok(pages);
        }
        let mut kept = PagesById::new();
        while room > 0
            && let Some((page, location)) = pages.pop_last()
        {
            room = room.saturating_sub(u64::from(pager.read_header(page)?.1) + 1);
            kept.insert(page, location);
        }
        Ok(kept)
    }

    /// Visits all pages that can be moved. It reads only branch pages.
    pub(crate) fn visit_movable_pages(
        &self,
        visit: &mut impl FnMut(u64, &dyn Fn() -> PageLocation),
    ) -> Result<(), Error> {
        self.visit_tree_pages(None, self.base.root, visit)?;
        let node = PageOrNode::of_child(&self.root.root, self.loader())?;
        let mut buckets =
            Cursor::new(node, Direction::Ascending, Bound::Unbounded, Bound::Unbounded);
        while let Some(element) = buckets.next(self.loader())? {
            if !element.is_bucket() {
                continue;
            }
            let root = BucketHeader::decode(&element.value)?.root;
            if root != 0 {
                self.visit_tree_pages(Some(element.key), root, visit)?;
            }
        }
        Ok(())
    }

    fn visit_tree_pages(
        &self,
        bucket: Option<Bytes>,
        root: u64,
        visit: &mut impl FnMut(u64, &dyn Fn() -> PageLocation),
    ) -> Result<(), Error> {
        let location = |page, key| PageLocation { page, bucket: bucket.clone(), key };
        visit(root, &|| location(root, Bytes::new()));
        let loader = self.loader();
        let mut branches = vec![(root, 0)];
        // All leaves of a valid tree have the same depth. One leaf tells this depth, so the others
        // need not be loaded. In a corrupt file with leaves of different depths, some pages are not
        // moved.
        let mut leaf_depth = None;
        let mut seen = 0;
        while let Some((id, depth)) = branches.pop() {
            seen += 1;
            if seen > loader.high_water {
                return Err(Error::corrupt(id, "reached twice"));
            }
            let page = loader.load(id)?;
            let Some(first) = page.child(0) else { continue };
            if leaf_depth.is_none() && loader.load(first)?.kind() == PageKind::Leaf {
                leaf_depth = Some(depth + 1);
            }
            for index in 0..page.count() {
                let Some(child) = page.child(index) else { continue };
                visit(child, &|| location(child, page.key_bytes(index)));
                if leaf_depth != Some(depth + 1) {
                    branches.push((child, depth + 1));
                }
            }
        }
        Ok(())
    }

    /// Moves other pages out of the way of a page with overflow pages for which no free run is long
    /// enough. Returns the number of pages written, or `None` if this is not possible. A later step
    /// then moves the page.
    fn make_room_for(&mut self, page: u64) -> Result<Option<u64>, Error> {
        self.reset();
        let len = self.loader().load(page)?.run().len;
        let Some(writer) = self.writer.as_mut().filter(|w| len > 1 && w.vacuum_attempts > 0) else {
            return Ok(None);
        };
        writer.vacuum_attempts -= 1;
        let Some(hole) = writer.freelist.cheapest_hole(len, page) else { return Ok(None) };
        let mut locations = Vec::new();
        self.visit_movable_pages(&mut |page, location| {
            if (hole.start..hole.end()).contains(&page) {
                locations.push(location());
            }
        })?;
        let Some(writer) = self.writer.as_mut() else { return Ok(None) };
        let reserved = writer.freelist.free.take_within(hole);
        let moved = self.move_pages(Placement::Below(page), locations.iter());
        if let Some(writer) = self.writer.as_mut() {
            for run in reserved {
                // The run was taken from the free pages above, so adding it cannot fail.
                let _ = writer.freelist.free.add(run);
            }
        }
        match moved {
            Ok(moved_pages) => Ok(Some(moved_pages)),
            Err(Error::NoFreePages) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes these pages again. Returns the number of pages written.
    pub(crate) fn move_pages<'a>(
        &mut self,
        placement: Placement,
        locations: impl Iterator<Item = &'a PageLocation>,
    ) -> Result<u64, Error> {
        for location in locations {
            let shared = Arc::clone(&self.shared);
            let loader = Loader { pager: &shared.pager, high_water: self.base.high_water };
            let tree = match &location.bucket {
                Some(name) => self.tree(name)?,
                None => &mut self.root,
            };
            if !mark_dirty(&mut tree.root, loader, location, 0)? {
                return Err(Error::corrupt(location.page, "page is not where it was"));
            }
            tree.changed = true;
        }
        Ok(self.force_commit(placement)?.pages_written)
    }

    /// Frees the unused pages at the end of the file by lowering the high water mark. Returns
    /// whether it did.
    fn trim_free_tail(&mut self) -> Result<bool, Error> {
        self.reset();
        let before = self.base.high_water;
        if let Some(writer) = &mut self.writer {
            self.shared.release(writer);
            if !writer.freelist.free.ends_at(before) {
                return Ok(false);
            }
        }
        self.force_commit(Placement::Anywhere)?;
        Ok(self.shared.current().high_water < before)
    }

    /// Truncates the file after the last used page and returns the number of bytes removed. Unless
    /// `all` is set, it keeps `grow_bytes` for growth.
    pub(crate) fn truncate(&mut self, all: bool) -> Result<u64, Error> {
        let Some(writer) = &mut self.writer else { return Ok(0) };
        // A crash may restore a failed commit, which then needs its pages.
        let uncertain = writer.uncertain_end * self.shared.pager.page_size as u64;
        let used = self.shared.current().len_bytes().max(uncertain);
        let spare = writer.file_len.saturating_sub(used);
        let keep = if all { 0 } else { self.shared.options.grow_bytes };
        if spare <= keep || self.shared.pager.file.is_open_elsewhere() {
            return Ok(0);
        }
        // After an error the file may have any length from this one on.
        writer.file_len = used;
        self.shared.pager.file.shorten(used).map_err(Error::io("shorten"))?;
        Ok(spare)
    }
}

/// Marks the page and its ancestors as dirty, so that they are written again. Returns whether the
/// page was found.
fn mark_dirty(
    child: &mut Child,
    loader: Loader<'_>,
    location: &PageLocation,
    depth: usize,
) -> Result<bool, Error> {
    if depth > MAX_DEPTH {
        return Err(Error::corrupt(location.page, "tree too deep"));
    }
    let node = child.node(loader)?;
    let found = node.origin.is_some_and(|run| run.start == location.page)
        || match &mut node.elements {
            Elements::Leaf(_) => false,
            Elements::Branch(elements) => {
                let index = child_index(elements, &location.key);
                match elements.get_mut(index) {
                    Some(element) => mark_dirty(&mut element.child, loader, location, depth + 1)?,
                    None => false,
                }
            }
        };
    node.dirty |= found;
    Ok(found)
}
