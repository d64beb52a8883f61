//! Reads pages one by one instead of following the tree. So it finds records in a damaged file, and
//! in free pages that were not used again.

use std::io::Write;
use std::path::Path;

use pintle_env::{Access, Disk, File};

use super::record;
use crate::Error;

/// The bytes at the start of the first page that describe the file.
const META_BYTES: usize = 80;
const MAGIC: u32 = 0xED0C_DAED;
const PAGE_HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
const LEAF: u16 = 2;
/// The flag of an element that is a bucket.
const BUCKET: u32 = 1;
/// The size of the header in front of a bucket that is stored in a page of another one.
const BUCKET_HEADER_BYTES: usize = 16;

/// Prints all records of the key history from a revision on that are in the pages of a db file;
/// 0 for all.
pub(crate) fn scan_keys(
    disk: &dyn Disk,
    db: &Path,
    start_revision: i64,
    out: &mut dyn Write,
) -> Result<(), Error> {
    let file = disk.open(db, Access::Read).map_err(Error::file("open", db))?;
    let mut meta = [0; META_BYTES];
    file.read_exact_at(&mut meta, 0).map_err(Error::file("read", db))?;
    let page_size = u32_at(&meta, 24).filter(|size| size.is_power_of_two() && *size >= 512);
    let (Some(MAGIC), Some(page_size)) = (u32_at(&meta, 16), page_size) else {
        let invalid = std::io::Error::other("the first page is not that of a db file");
        return Err(Error::file("read", db)(invalid));
    };
    let file_len = file.len().map_err(Error::file("stat", db))?;
    let page_size = u64::from(page_size);
    let pages = u64_at(&meta, 56).unwrap_or_default().min(file_len / page_size);
    let (mut id, mut skipped) = (2, 0);
    while id < pages {
        let Some(page) = read_page(&*file, id, page_size, file_len) else {
            skipped += 1;
            id += 1;
            continue;
        };
        print_page(id, &page, start_revision, out)?;
        id += (page.len() as u64).div_ceil(page_size);
    }
    if skipped > 0 {
        tracing::warn!("skipped {skipped} pages that were never used, or are damaged");
    }
    Ok(())
}

/// Reads a page with its overflow pages. Returns `None` if the file has no page of this id there.
fn read_page(file: &dyn File, id: u64, page_size: u64, file_len: u64) -> Option<Vec<u8>> {
    let offset = id * page_size;
    let mut header = [0; PAGE_HEADER_BYTES];
    file.read_exact_at(&mut header, offset).ok()?;
    let len = (u64::from(u32_at(&header, 12)?) + 1) * page_size;
    if u64_at(&header, 0)? != id || offset + len > file_len {
        return None;
    }
    // Only leaves have records.
    let read = if u16_at(&header, 8)? == LEAF { len } else { page_size };
    let mut page = vec![0; usize::try_from(read).ok()?];
    file.read_exact_at(&mut page, offset).ok()?;
    Some(page)
}

/// Prints the records in a page, if it is a leaf. Small buckets are pages within that of their
/// parent, one level deep.
fn print_page(id: u64, page: &[u8], from: i64, out: &mut dyn Write) -> Result<(), Error> {
    print_records(id, page, from, out)?;
    for (flags, _, value) in elements(page) {
        if flags & BUCKET != 0 {
            let inner = value.get(BUCKET_HEADER_BYTES..).unwrap_or_default();
            print_records(id, inner, from, out)?;
        }
    }
    Ok(())
}

fn print_records(id: u64, page: &[u8], from: i64, out: &mut dyn Write) -> Result<(), Error> {
    let last = count(page).saturating_sub(1);
    for (index, (_, key, value)) in elements(page).enumerate() {
        let Ok(parsed) = pintle_mvcc::RecordKey::parse(key) else { continue };
        let text = record::change(key, value).filter(|_| parsed.revision.main >= from);
        if let Some(text) = text {
            writeln!(out, "pageID={id}, index={index}/{last}, {text}")?;
        }
    }
    Ok(())
}

/// Returns the number of elements of a leaf; 0 for other pages.
fn count(page: &[u8]) -> usize {
    let count = u16_at(page, 10).filter(|_| u16_at(page, 8) == Some(LEAF));
    count.unwrap_or_default().into()
}

/// Returns the flags, key and value of each element. One that is damaged is empty.
fn elements(page: &[u8]) -> impl Iterator<Item = (u32, &[u8], &[u8])> {
    (0..count(page)).map(|index| element(page, index).unwrap_or_default())
}

fn element(page: &[u8], index: usize) -> Option<(u32, &[u8], &[u8])> {
    let at = PAGE_HEADER_BYTES + index * ELEMENT_BYTES;
    let field = |offset| Some(u32_at(page, at + offset)? as usize);
    let key_start = at + field(4)?;
    let value_start = key_start + field(8)?;
    let key = page.get(key_start..value_start)?;
    Some((u32_at(page, at)?, key, page.get(value_start..value_start + field(12)?)?))
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}
