use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pintle_env::{Access, Disk, File};

use crate::bytes_at::u64_at;
use crate::cache::PageCache;
use crate::checksums::Checksums;
use crate::commit::write_meta;
use crate::db::{Shared, WriterState};
use crate::freelist::Freelist;
use crate::meta::{
    InvalidMeta, META_PAGE_LEN, Meta, NO_FREELIST, is_page_size, newest_meta, page_header,
};
use crate::node::Loader;
use crate::page::{FREELIST_FLAG, HEADER_LEN, PageRun, encode_leaf};
use crate::page_runs::PageRuns;
use crate::pager::Pager;
use crate::walk::{PageSet, pages_below_branches, reachable_pages};
use crate::{ChecksumOptions, Db, Error, FreePageSearch, LeafExtent, OpenError, Options, ReadTx};

pub(crate) fn open(
    disk: &dyn Disk,
    path: &Path,
    options: Options,
    checksums: Option<ChecksumOptions>,
) -> Result<Db, OpenError> {
    let page_size = u32::try_from(options.page_size).ok();
    let Some(page_size) = page_size.filter(|size| is_page_size(*size) && *size <= 65536) else {
        return Err(OpenError::PageSize(options.page_size));
    };
    let context = ErrorContext(path);
    let file = disk.open(path, Access::Create).map_err(context.io("open"))?;
    file.try_lock_db().map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => OpenError::Locked { path: path.to_path_buf() },
        _ => context.io("lock")(error),
    })?;
    create_if_new(disk, &*file, path, page_size, options.no_sync).map_err(context.io("create"))?;
    let (meta, pager, file_len) = read_file(file, path, options, checksums)?;
    let loader = Loader { pager: &pager, high_water: meta.high_water };
    let lacks_free_pages = options.defers_free_pages;
    let search = if lacks_free_pages { FreePageSearch::None } else { options.free_pages };
    let freelist = find_free_pages(&meta, loader, search, &[]).map_err(context.unusable())?;
    let writer = WriterState { freelist, file_len, lacks_free_pages, ..WriterState::default() };
    let shared = Shared::new(pager, options, meta, writer);
    // A previous process may have stopped between the write and the sync of this meta page. The
    // next commit overwrites pages that only the state before this one uses, so this state must be
    // durable first. The page is written again and not only synced, because a sync after a failed
    // one writes nothing. All pages that it points to were durable before it was first written.
    if !options.no_sync {
        write_meta(&meta, &shared).map_err(context.unusable())?;
    }
    Ok(Db { shared: Arc::new(shared) })
}

pub(crate) fn find_free_pages(
    meta: &Meta,
    loader: Loader<'_>,
    search: FreePageSearch,
    known: &[LeafExtent],
) -> Result<Freelist, Error> {
    let used = match search {
        FreePageSearch::None => return Ok(Freelist::default()),
        FreePageSearch::Branches => pages_below_branches(meta.root, loader, known)?,
        FreePageSearch::AllPages => reachable_pages(meta.root, loader)?,
    };
    load_freelist(meta, loader, &used)
}

/// Opens a file for reading only. No process may be writing to it.
pub(crate) fn open_image(
    disk: &dyn Disk,
    path: &Path,
    options: Options,
    checksums: Option<ChecksumOptions>,
) -> Result<ReadTx, OpenError> {
    let file = disk.open(path, Access::Read).map_err(ErrorContext(path).io("open"))?;
    let (meta, pager, file_len) = read_file(file, path, options, checksums)?;
    let writer = WriterState { file_len, ..WriterState::default() };
    let shared = Arc::new(Shared::new(pager, options, meta, writer));
    Ok(Db { shared }.read())
}

/// Returns the newest meta, a pager and the length of the file.
fn read_file(
    file: Arc<dyn File>,
    path: &Path,
    options: Options,
    checksums: Option<ChecksumOptions>,
) -> Result<(Meta, Pager, u64), OpenError> {
    let (meta, has_both_metas) = read_meta(&*file, path)?;
    let page_size = meta.page_size as usize;
    let file_len = file.len().map_err(ErrorContext(path).io("see the length of"))?;
    // This also limits the high water mark, and with it everything that is read or allocated later.
    if file_len < meta.len_bytes() {
        let expected = meta.len_bytes();
        return Err(OpenError::Truncated { path: path.to_path_buf(), len: file_len, expected });
    }
    // Pages that are read before the checksums are known must not get into the cache.
    let unverified =
        Pager { file, page_size, cache: PageCache::new(0), checksums: None, leaf_pages: 1.into() };
    let loader = Loader { pager: &unverified, high_water: meta.high_water };
    let checksums = checksums.map(|it| Checksums::load(it, &meta, has_both_metas, loader));
    let pager = Pager { cache: PageCache::new(options.cache_bytes), checksums, ..unverified };
    Ok((meta, pager, file_len))
}

/// The path of the file, to be added to errors.
#[derive(Clone, Copy)]
struct ErrorContext<'a>(&'a Path);

impl ErrorContext<'_> {
    fn io(self, action: &'static str) -> impl FnOnce(io::Error) -> OpenError {
        let path = self.path();
        move |source| OpenError::Io { action, path, source }
    }

    fn unusable(self) -> impl FnOnce(Error) -> OpenError {
        let path = self.path();
        move |source| OpenError::Unusable { path, source }
    }

    fn path(self) -> PathBuf {
        self.0.to_path_buf()
    }
}

/// Writes an empty db to a file that is empty, or whose creation may have been interrupted.
fn create_if_new(
    disk: &dyn Disk,
    file: &dyn File,
    path: &Path,
    page_size: u32,
    no_sync: bool,
) -> io::Result<()> {
    let image = empty_db(page_size)?;
    let len = file.len()?;
    if len > image.len() as u64 || len > 0 && !may_be_unfinished(file, &image, len)? {
        return Ok(());
    }
    file.write_all_at(&image, 0)?;
    if !no_sync {
        file.sync_data()?;
        match path.parent() {
            Some(dir) if !dir.as_os_str().is_empty() => disk.sync_dir(dir)?,
            _ => disk.sync_dir(Path::new("."))?,
        }
    }
    Ok(())
}

/// Returns the content of an empty db: two meta pages and an empty leaf for the root bucket.
fn empty_db(page_size: u32) -> io::Result<Vec<u8>> {
    let meta =
        |txid| Meta { page_size, root: 2, sequence: 0, freelist: NO_FREELIST, high_water: 3, txid };
    let leaf = encode_leaf(&[], Some(PageRun { start: 2, len: 1 }), page_size as usize);
    let mut image = meta(0).encode(0);
    image.extend_from_slice(&meta(1).encode(1));
    image.extend_from_slice(&leaf.map_err(io::Error::other)?);
    Ok(image)
}

/// Returns whether the file contains nothing but the first write to it, or parts of that. No commit
/// can be lost then, because the first commit comes after that write is durable.
///
/// A file that looks complete counts too: its sync, or that of its directory, may have failed.
fn may_be_unfinished(file: &dyn File, image: &[u8], len: u64) -> io::Result<bool> {
    let mut bytes = vec![0; len as usize];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes.iter().zip(image).all(|(is, should)| *is == 0 || is == should))
}

/// Returns the newest valid meta, and whether the other one is valid, too.
fn read_meta(file: &dyn File, path: &Path) -> Result<(Meta, bool), OpenError> {
    let context = ErrorContext(path);
    let read = |offset: u64| -> Result<Result<Meta, InvalidMeta>, OpenError> {
        let mut page = [0; META_PAGE_LEN];
        let len = read_up_to(file, &mut page, offset).map_err(context.io("read"))?;
        let meta = Meta::decode(page.get(..len).unwrap_or_default());
        Ok(meta.and_then(
            |m| if is_page_size(m.page_size) { Ok(m) } else { Err(InvalidMeta::Invalid) },
        ))
    };
    let first = read(0)?;
    let second = match first {
        Ok(meta) => read(u64::from(meta.page_size))?,
        // The page size is unknown, so try each possible position of the second meta page.
        Err(_) => {
            let mut found = Err(InvalidMeta::Invalid);
            for size in (0..15).map(|shift| 1024 << shift) {
                found = read(size)?.or(found);
                if found.is_ok_and(|meta| u64::from(meta.page_size) == size) {
                    break;
                }
            }
            found
        }
    };
    let meta = match (newest_meta(first.ok(), second.ok()), first) {
        (Some(meta), _) => meta,
        (None, Err(InvalidMeta::Version(version))) => {
            return Err(OpenError::Version { path: context.path(), version });
        }
        (None, _) => return Err(OpenError::Invalid { path: context.path() }),
    };
    meta.validate().map_err(context.unusable())?;
    Ok((meta, first.is_ok() && second.is_ok()))
}

/// Reads until the buffer is full or the file ends.
fn read_up_to(file: &dyn File, buf: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut done = 0;
    while let Some(rest) = buf.get_mut(done..).filter(|rest| !rest.is_empty()) {
        match file.read_at(rest, offset + done as u64)? {
            0 => break,
            read => done += read,
        }
    }
    Ok(done)
}

/// Returns the free pages: those in the stored freelist, or else all unreachable ones. A stored
/// freelist is checked, because overwriting a page in use would destroy data.
fn load_freelist(meta: &Meta, loader: Loader<'_>, used: &PageSet) -> Result<Freelist, Error> {
    let mut free = PageRuns::default();
    if meta.freelist != NO_FREELIST {
        for page in read_freelist_page(meta, loader)? {
            let known = (2..meta.high_water).contains(&page) && !used.contains(page);
            if !known || !free.add(PageRun { start: page, len: 1 }) {
                return Err(Error::corrupt(meta.freelist, "a page on the freelist is not free"));
            }
        }
    } else {
        for run in used.gaps(2, meta.high_water) {
            if !free.add(run) {
                return Err(Error::corrupt(run.start, "freed twice"));
            }
        }
    }
    Ok(Freelist::new(free))
}

fn read_freelist_page(meta: &Meta, loader: Loader<'_>) -> Result<Vec<u64>, Error> {
    let bad = |problem| Error::corrupt(meta.freelist, problem);
    let page = loader.pager.read_raw(meta.freelist, meta.high_water)?;
    let (id, flags, count, _) = page_header(&page).ok_or(bad("shorter than a page header"))?;
    if id != meta.freelist || flags != FREELIST_FLAG {
        return Err(bad("no freelist page"));
    }
    // A count of 0xFFFF means that the real count precedes the ids.
    let (count, at) = match count {
        0xFFFF => (u64_at(&page, HEADER_LEN).unwrap_or(u64::MAX), HEADER_LEN + 8),
        count => (u64::from(count), HEADER_LEN),
    };
    if count > ((page.len() - at) / 8) as u64 {
        return Err(bad("freelist longer than its page"));
    }
    let ids = (0..count as usize).map_while(|index| u64_at(&page, at + index * 8));
    Ok(ids.collect())
}
