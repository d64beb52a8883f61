//! Reads all that is intact in a damaged file.
//!
//! Guarantee: with checksums, each record that is passed on is one that the state had, and each
//! other one lies in the key range of a page that is reported as lost.

use bytes::Bytes;

use crate::checksum_file::UNKNOWN;
use crate::checksums::repair;
use crate::meta::page_header;
use crate::node::MAX_DEPTH;
use crate::page::{BucketHeader, LeafElement, Page, PageKind};
use crate::pager::Pager;
use crate::walk::PageSet;
use crate::{Error, ReadTx};

/// A page that is damaged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DamagedPage {
    /// The page id.
    pub page: u64,
    /// The bucket of the page; `None` if the page lists buckets.
    pub bucket: Option<Bytes>,
    /// The lowest key that the page can have; `None` at the start of the bucket.
    pub from: Option<Bytes>,
    /// The first key after those of the page; `None` at the end of the bucket.
    pub to: Option<Bytes>,
    /// Whether records are lost. If not, a flipped bit was corrected, or the page only pointed to
    /// others, which were found without it.
    pub is_lost: bool,
    /// The keys and values that the page seems to have. They may be wrong if it is lost.
    pub records: Vec<(Bytes, Bytes)>,
}

/// Takes the name of a bucket, and intact keys and values of it, which may be none.
pub type SaveRecord<'a> = &'a mut dyn FnMut(&Bytes, &[(Bytes, Bytes)]) -> Result<(), Error>;

impl ReadTx {
    /// Passes all intact buckets and records of an image to `save`, and returns the damaged pages.
    /// Fails only if `save` does. Nested buckets are left out.
    pub fn salvage(&self, save: SaveRecord<'_>) -> Result<Vec<DamagedPage>, Error> {
        let (pager, meta) = (self.snapshot.pager(), self.snapshot.meta);
        let (high_water, reached) = (meta.high_water, PageSet::new(meta.high_water));
        let mut salvage = Salvage { pager, high_water, reached, damaged: Vec::new(), save };
        salvage.tree(DamagedPage { page: meta.root, ..DamagedPage::default() }, 0)?;
        salvage.orphans()?;
        Ok(salvage.damaged)
    }
}

struct Salvage<'a> {
    pager: &'a Pager,
    high_water: u64,
    reached: PageSet,
    damaged: Vec<DamagedPage>,
    save: SaveRecord<'a>,
}

/// The condition of a page, from good to bad.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Intact,
    Repaired,
    Damaged,
}

impl Salvage<'_> {
    /// Saves a subtree. `place` is what is reported if its first page is damaged.
    fn tree(&mut self, place: DamagedPage, depth: usize) -> Result<(), Error> {
        let is_new = depth <= MAX_DEPTH && self.reached.insert(place.page);
        let page = is_new.then(|| self.read(place.page)).flatten();
        let Some(page) = self.report(page, &place) else { return Ok(()) };
        if page.kind() == PageKind::Leaf {
            return self.leaf(&page, &place, depth);
        }
        for index in 0..page.count() {
            let next = (index + 1 < page.count()).then(|| page.key_bytes(index + 1));
            let child = DamagedPage {
                page: page.child(index).unwrap_or_default(),
                from: Some(page.key_bytes(index)),
                to: next.or_else(|| place.to.clone()),
                ..place.clone()
            };
            self.tree(child, depth + 1)?;
        }
        Ok(())
    }

    /// Reports a page unless it is intact. Returns it if its content is right.
    fn report(&mut self, read: Option<(Page, Condition)>, place: &DamagedPage) -> Option<Page> {
        let condition = read.as_ref().map_or(Condition::Damaged, |(_, condition)| *condition);
        let page = read.map(|(page, _)| page);
        if let Some(run) = page.as_ref().map(Page::run).filter(|_| condition < Condition::Damaged) {
            (run.start..run.end()).for_each(|id| _ = self.reached.insert(id));
        }
        let is_lost = condition == Condition::Damaged;
        if condition != Condition::Intact {
            let records = page.as_ref().map(records).unwrap_or_default();
            self.damaged.push(DamagedPage { is_lost, records, ..place.clone() });
        }
        page.filter(|_| !is_lost)
    }

    fn leaf(&mut self, page: &Page, place: &DamagedPage, depth: usize) -> Result<(), Error> {
        if let Some(bucket) = &place.bucket {
            return (self.save)(bucket, &records(page));
        }
        for element in elements(page).filter(LeafElement::is_bucket) {
            (self.save)(&element.key, &[])?;
            let bucket = Some(element.key);
            let place = DamagedPage { page: page.id(), bucket, ..DamagedPage::default() };
            match BucketHeader::decode(&element.value) {
                Ok(header) if header.root != 0 => {
                    self.tree(DamagedPage { page: header.root, ..place }, depth + 1)?;
                }
                header => match header.and_then(|header| Page::parse_inline(header.inline)) {
                    Ok(inline) => self.leaf(&inline, &place, depth)?,
                    Err(_) => self.damaged.push(DamagedPage { is_lost: true, ..place }),
                },
            }
        }
        Ok(())
    }

    /// Saves the leaves below lost branches. They have a checksum, which free pages have not, and
    /// were not reached. Their bucket is known if all lost pages are in the same one.
    fn orphans(&mut self) -> Result<(), Error> {
        let Some(checksums) = self.pager.checksums.as_ref().filter(|it| it.is_loaded) else {
            return Ok(());
        };
        let lost = || self.damaged.iter().filter(|it| it.is_lost);
        let Some(bucket) = lost().next().and_then(|it| it.bucket.clone()) else { return Ok(()) };
        if lost().any(|it| it.bucket.as_ref() != Some(&bucket)) {
            return Ok(());
        }
        let is_only_one = lost().count() == 1;
        let (mut id, mut has_orphans, mut are_intact) = (2, false, true);
        while id < self.high_water {
            let is_orphan = checksums.get(id) != UNKNOWN && !self.reached.contains(id);
            match is_orphan.then(|| self.read(id)) {
                Some(Some((page, Condition::Intact | Condition::Repaired))) => {
                    (self.save)(&bucket, &records(&page))?;
                    (id, has_orphans) = (page.run().end() - 1, true);
                }
                Some(_) => are_intact = false,
                None => {}
            }
            id += 1;
        }
        if is_only_one && has_orphans && are_intact {
            self.damaged.iter_mut().for_each(|it| it.is_lost = false);
        }
        Ok(())
    }

    /// Reads a page with its overflow pages. Returns `None` if it cannot be read or parsed.
    fn read(&self, id: u64) -> Option<(Page, Condition)> {
        let mut bytes = Vec::new();
        let mut condition = self.read_one(id, &mut bytes)?;
        let (_, _, _, overflow) = page_header(&bytes).filter(|(own_id, ..)| *own_id == id)?;
        for id in (id + 1..).take(overflow as usize) {
            condition = condition.max(self.read_one(id, &mut bytes)?);
        }
        Some((Page::parse(id, bytes.into()).ok()?, condition))
    }

    /// Appends a single page to `bytes`.
    fn read_one(&self, id: u64, bytes: &mut Vec<u8>) -> Option<Condition> {
        let start = (2..self.high_water).contains(&id).then_some(bytes.len())?;
        bytes.resize(start + self.pager.page_size, 0);
        let page = bytes.get_mut(start..)?;
        self.pager.fill_unverified(page, id).ok()?;
        Some(match self.pager.checksums.as_ref().filter(|it| !it.matches(id, page)) {
            None => Condition::Intact,
            Some(checksums) if repair(page, checksums.get(id)) => Condition::Repaired,
            Some(_) => Condition::Damaged,
        })
    }
}

fn elements(page: &Page) -> impl Iterator<Item = LeafElement> {
    (0..page.count()).filter_map(|index| page.element(index))
}

/// Returns the keys and plain values of a leaf; none for a branch.
fn records(page: &Page) -> Vec<(Bytes, Bytes)> {
    elements(page).filter(|it| !it.is_bucket()).map(|it| (it.key, it.value)).collect()
}
