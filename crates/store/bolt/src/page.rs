use bytes::Bytes;

use crate::Error;
use crate::bytes_at::{u32_at, u64_at};
use crate::meta::page_header;

/// The length of a page header: `id u64, flags u16, count u16, overflow u32`.
pub(crate) const HEADER_LEN: usize = 16;
/// The length of an entry in the element table of a leaf or branch.
pub(crate) const ELEMENT_LEN: usize = 16;
/// The length of a bucket header, the start of a bucket's value: `root u64, sequence u64`.
pub(crate) const BUCKET_HEADER_LEN: usize = 16;
/// The maximum number of elements on a page. 0xFFFF has a special meaning on freelist pages.
pub(crate) const MAX_ELEMENTS: usize = 0xFFFE;

pub(crate) const BRANCH_FLAG: u16 = 0x01;
pub(crate) const LEAF_FLAG: u16 = 0x02;
pub(crate) const META_FLAG: u16 = 0x04;
pub(crate) const FREELIST_FLAG: u16 = 0x10;
/// The flag of a leaf element whose value is a bucket.
pub(crate) const BUCKET_ELEMENT: u32 = 0x01;

/// A contiguous run of pages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PageRun {
    pub(crate) start: u64,
    pub(crate) len: u64,
}

impl PageRun {
    pub(crate) fn end(self) -> u64 {
        self.start.saturating_add(self.len)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PageKind {
    Leaf,
    Branch,
}

/// An element of a leaf page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeafElement {
    pub(crate) flags: u32,
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
}

impl LeafElement {
    pub(crate) fn is_bucket(&self) -> bool {
        self.flags & BUCKET_ELEMENT != 0
    }
}

/// A leaf or branch page whose content was checked: all offsets are within the page, and the keys
/// are not empty and in strictly ascending order.
#[derive(Debug)]
pub(crate) struct Page {
    id: u64,
    kind: PageKind,
    count: usize,
    has_buckets: bool,
    pages: u64,
    bytes: Bytes,
}

impl Page {
    /// Parses and checks the page `id`. `bytes` includes its overflow pages.
    pub(crate) fn parse(id: u64, bytes: Bytes) -> Result<Self, Error> {
        let (own_id, flags, count, overflow) =
            page_header(&bytes).ok_or(Error::corrupt(id, "shorter than a page header"))?;
        if own_id != id {
            return Err(Error::corrupt(id, "it says that it is another page"));
        }
        let pages = u64::from(overflow).saturating_add(1);
        Self::check(id, flags, usize::from(count), pages, bytes)
    }

    /// Parses and checks an inline page, the leaf that a small bucket stores in its value.
    pub(crate) fn parse_inline(bytes: Bytes) -> Result<Self, Error> {
        let (_, flags, count, _) = page_header(&bytes)
            .ok_or(Error::corrupt(0, "inline bucket shorter than a page header"))?;
        if flags != LEAF_FLAG {
            return Err(Error::corrupt(0, "inline bucket is no leaf"));
        }
        Self::check(0, flags, usize::from(count), 0, bytes)
    }

    fn check(id: u64, flags: u16, count: usize, pages: u64, bytes: Bytes) -> Result<Self, Error> {
        let kind = match flags {
            LEAF_FLAG => PageKind::Leaf,
            BRANCH_FLAG => PageKind::Branch,
            _ => return Err(Error::corrupt(id, "neither leaf nor branch")),
        };
        if kind == PageKind::Branch && count == 0 {
            return Err(Error::corrupt(id, "branch without children"));
        }
        let table_end = HEADER_LEN + count * ELEMENT_LEN;
        if table_end > bytes.len() {
            return Err(Error::corrupt(id, "element table past the end of the page"));
        }
        let mut page = Self { id, kind, count, has_buckets: false, pages, bytes };
        let mut before: &[u8] = &[];
        let mut has_buckets = false;
        for index in 0..count {
            let location =
                page.location(index).ok_or(Error::corrupt(id, "incomplete element table"))?;
            if location.key_offset < table_end || location.end() > page.bytes.len() {
                return Err(Error::corrupt(id, "key or value outside of the page"));
            }
            let key = page.key(index);
            if key.is_empty() {
                return Err(Error::corrupt(id, "empty key"));
            }
            if key <= before {
                return Err(Error::corrupt(id, "keys out of order"));
            }
            before = key;
            has_buckets |= location.flags & BUCKET_ELEMENT != 0;
        }
        page.has_buckets = has_buckets;
        Ok(page)
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn kind(&self) -> PageKind {
        self.kind
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Returns whether a value on this leaf is a bucket.
    pub(crate) fn has_buckets(&self) -> bool {
        self.has_buckets
    }

    /// Returns the pages that it occupies in the file, with length 0 for an inline page.
    pub(crate) fn run(&self) -> PageRun {
        PageRun { start: self.id, len: self.pages }
    }

    /// Returns the whole content, including overflow pages.
    pub(crate) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the key at `index`, or an empty one if there is none.
    pub(crate) fn key(&self, index: usize) -> &[u8] {
        self.location(index)
            .and_then(|location| {
                self.bytes.get(location.key_offset..location.key_offset + location.key_len)
            })
            .unwrap_or_default()
    }

    pub(crate) fn key_bytes(&self, index: usize) -> Bytes {
        self.location(index)
            .map(|location| self.slice(location.key_offset, location.key_len))
            .unwrap_or_default()
    }

    /// Returns the page id of the child at `index` of a branch.
    pub(crate) fn child(&self, index: usize) -> Option<u64> {
        if self.kind != PageKind::Branch || index >= self.count {
            return None;
        }
        u64_at(&self.bytes, HEADER_LEN + index * ELEMENT_LEN + 8)
    }

    /// Returns the element at `index` of a leaf. It shares the memory of the page.
    pub(crate) fn element(&self, index: usize) -> Option<LeafElement> {
        if self.kind != PageKind::Leaf || index >= self.count {
            return None;
        }
        let location = self.location(index)?;
        Some(LeafElement {
            flags: location.flags,
            key: self.slice(location.key_offset, location.key_len),
            value: self.slice(location.key_offset + location.key_len, location.value_len),
        })
    }

    /// Returns the flags and the value at `index` of a leaf. The value shares the memory of the
    /// page.
    pub(crate) fn value(&self, index: usize) -> Option<(u32, Bytes)> {
        if self.kind != PageKind::Leaf || index >= self.count {
            return None;
        }
        let location = self.location(index)?;
        Some((
            location.flags,
            self.slice(location.key_offset + location.key_len, location.value_len),
        ))
    }

    /// Returns the key and the value at `index` of a leaf, unless the value is a bucket.
    pub(crate) fn plain_pair(&self, index: usize) -> Option<(&[u8], &[u8])> {
        let location = self.location(index).filter(|it| it.flags & BUCKET_ELEMENT == 0)?;
        self.bytes.get(location.key_offset..location.end())?.split_at_checked(location.key_len)
    }

    /// Returns the index of the first key that is at least `key`, and whether it equals `key`.
    pub(crate) fn search(&self, key: &[u8]) -> (usize, bool) {
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let middle = low + (high - low) / 2;
            match self.key(middle).cmp(key) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Equal => return (middle, true),
                std::cmp::Ordering::Greater => high = middle,
            }
        }
        (low, false)
    }

    /// Returns the index of the child that can contain `key`.
    pub(crate) fn child_index(&self, key: &[u8]) -> usize {
        match self.search(key) {
            (index, true) => index,
            (index, false) => index.saturating_sub(1),
        }
    }

    fn slice(&self, at: usize, len: usize) -> Bytes {
        match at.checked_add(len) {
            Some(end) if end <= self.bytes.len() => self.bytes.slice(at..end),
            _ => Bytes::new(),
        }
    }

    fn location(&self, index: usize) -> Option<ElementLocation> {
        let at = HEADER_LEN + index * ELEMENT_LEN;
        let element = self.bytes.get(at..at + ELEMENT_LEN)?;
        let number = |offset| u32_at(element, offset).map(|n| n as usize);
        Some(match self.kind {
            PageKind::Leaf => ElementLocation {
                flags: u32_at(element, 0)?,
                key_offset: at.checked_add(number(4)?)?,
                key_len: number(8)?,
                value_len: number(12)?,
            },
            PageKind::Branch => ElementLocation {
                flags: 0,
                key_offset: at.checked_add(number(0)?)?,
                key_len: number(4)?,
                value_len: 0,
            },
        })
    }
}

/// The position of an element's key and value within its page. The value follows the key.
struct ElementLocation {
    flags: u32,
    key_offset: usize,
    key_len: usize,
    value_len: usize,
}

impl ElementLocation {
    fn end(&self) -> usize {
        self.key_offset.saturating_add(self.key_len).saturating_add(self.value_len)
    }
}

/// The header of a bucket, which is stored as the value of its name.
#[derive(Debug, Clone)]
pub(crate) struct BucketHeader {
    /// The root page, or 0 if the bucket is the inline page that follows the header.
    pub(crate) root: u64,
    pub(crate) sequence: u64,
    pub(crate) inline: Bytes,
}

impl BucketHeader {
    pub(crate) fn decode(value: &Bytes) -> Result<Self, Error> {
        let numbers = u64_at(value, 0).zip(u64_at(value, 8));
        let Some((root, sequence)) = numbers else {
            return Err(Error::corrupt(0, "incomplete bucket header"));
        };
        Ok(Self { root, sequence, inline: value.slice(BUCKET_HEADER_LEN..) })
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut value = Vec::with_capacity(BUCKET_HEADER_LEN + self.inline.len());
        value.extend_from_slice(&self.root.to_le_bytes());
        value.extend_from_slice(&self.sequence.to_le_bytes());
        value.extend_from_slice(&self.inline);
        value.into()
    }
}

/// Returns the number of bytes that an element needs on its page.
pub(crate) fn leaf_element_len(element: &LeafElement) -> usize {
    ELEMENT_LEN + element.key.len() + element.value.len()
}

/// Encodes a leaf page for the pages in `run`, or an inline page if that is `None`.
pub(crate) fn encode_leaf(
    elements: &[LeafElement],
    run: Option<PageRun>,
    page_size: usize,
) -> Result<Bytes, Error> {
    let body: usize = elements.iter().map(leaf_element_len).sum();
    let mut page = start_page(LEAF_FLAG, elements.len(), HEADER_LEN + body, run, page_size)?;
    let mut at = HEADER_LEN;
    let mut data_at = HEADER_LEN + elements.len() * ELEMENT_LEN;
    for element in elements {
        page.extend_from_slice(&element.flags.to_le_bytes());
        page.extend_from_slice(&short(data_at - at, run)?.to_le_bytes());
        page.extend_from_slice(&short(element.key.len(), run)?.to_le_bytes());
        page.extend_from_slice(&short(element.value.len(), run)?.to_le_bytes());
        at += ELEMENT_LEN;
        data_at += element.key.len() + element.value.len();
    }
    for element in elements {
        page.extend_from_slice(&element.key);
        page.extend_from_slice(&element.value);
    }
    Ok(finish_page(page, run, page_size))
}

/// Encodes a branch page from the first key and the page id of each child.
pub(crate) fn encode_branch(
    elements: &[(Bytes, u64)],
    run: PageRun,
    page_size: usize,
) -> Result<Bytes, Error> {
    let body: usize = elements.iter().map(|(key, _)| ELEMENT_LEN + key.len()).sum();
    let mut page =
        start_page(BRANCH_FLAG, elements.len(), HEADER_LEN + body, Some(run), page_size)?;
    let mut at = HEADER_LEN;
    let mut data_at = HEADER_LEN + elements.len() * ELEMENT_LEN;
    for (key, child) in elements {
        page.extend_from_slice(&short(data_at - at, Some(run))?.to_le_bytes());
        page.extend_from_slice(&short(key.len(), Some(run))?.to_le_bytes());
        page.extend_from_slice(&child.to_le_bytes());
        at += ELEMENT_LEN;
        data_at += key.len();
    }
    for (key, _) in elements {
        page.extend_from_slice(key);
    }
    Ok(finish_page(page, Some(run), page_size))
}

fn start_page(
    flags: u16,
    count: usize,
    len: usize,
    run: Option<PageRun>,
    page_size: usize,
) -> Result<Vec<u8>, Error> {
    let PageRun { start: id, len: pages } = run.unwrap_or(PageRun { start: 0, len: 1 });
    let room = if run.is_some() { pages as usize * page_size } else { len };
    let overflow = u32::try_from(pages - 1).ok();
    let (Some(overflow), true) = (overflow, count <= MAX_ELEMENTS && len <= room) else {
        return Err(Error::corrupt(id, "too much for one page"));
    };
    let mut page = Vec::with_capacity(room);
    page.extend_from_slice(&id.to_le_bytes());
    page.extend_from_slice(&flags.to_le_bytes());
    // `count` was checked above.
    page.extend_from_slice(&(count as u16).to_le_bytes());
    page.extend_from_slice(&overflow.to_le_bytes());
    Ok(page)
}

fn finish_page(mut page: Vec<u8>, run: Option<PageRun>, page_size: usize) -> Bytes {
    if let Some(run) = run {
        page.resize(run.len as usize * page_size, 0);
    }
    page.into()
}

fn short(number: usize, run: Option<PageRun>) -> Result<u32, Error> {
    let id = run.map_or(0, |run| run.start);
    u32::try_from(number).map_err(|_| Error::corrupt(id, "too much for one page"))
}
