//! Copies the data directory of a stopped member, with all that is intact in its db file.
//!
//! The guarantee: the source is not changed, and each record of the db file is either in the copy,
//! as it was written, or in a range that a finding names as lost.
//!
//! Log and snapshot files are copied as they are. So the copy is the same member, and also has the
//! latest writes and the keys of the v2 API.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use pintle_bolt::{DamagedPage, ReadTx, WriteTx};
use pintle_datadir::MemberDir;
use pintle_env::{Access, BulkWriter, Disk};
use pintle_mvcc::{KvFields, RecordKey};
use pintle_print::finding::Finding;
use pintle_print::text::quote;
use pintle_restore::{CHUNK_BYTES, chown_advice, sync_dir, write_member};

use crate::defragment::FILL_PERCENT;
use crate::{DbOpener, Error};

/// The bucket with the history of all keys.
const KEY_BUCKET: &[u8] = b"key";

/// The directories to copy from and to.
#[derive(Debug)]
pub(crate) struct SalvageOptions {
    pub(crate) data_dir: PathBuf,
    /// The directory of the log, if it is a separate one. That of the copy is not.
    pub(crate) wal_dir: Option<PathBuf>,
    /// The new data directory, which must have no member.
    pub(crate) new_dir: PathBuf,
}

/// The result of a salvage.
#[derive(Debug)]
pub(crate) struct Salvaged {
    pub(crate) findings: Vec<Finding>,
    /// Whether the copy is known to have all records, with their right content.
    pub(crate) is_complete: bool,
}

/// Writes the new data directory. Nothing is left behind after an error.
pub(crate) fn salvage(opener: &DbOpener, options: &SalvageOptions) -> Result<Salvaged, Error> {
    let (disk, new_dir) = (&*opener.disk, &options.new_dir);
    let source_dir = MemberDir::find(&options.data_dir, |path| disk.exists(path).unwrap_or(false));
    let image = opener.open_image(&source_dir.db())?;
    let source = image.backend.snapshot();
    let chown = chown_advice(disk, MemberDir::of(new_dir).path(), None);
    let damaged = write_member(disk, new_dir, None, |member| {
        let wal_dir = source_dir.wal_dir(options.wal_dir.as_deref());
        copy_files(disk, &wal_dir, &member.wal_dir(None), ".wal")?;
        copy_files(disk, &source_dir.snap_dir(), &member.snap_dir(), ".snap")?;
        copy_intact_records(disk, &source, &member.db())
    })?;
    let mut findings: Vec<_> = damaged.iter().map(|page| Finding::info(describe(page))).collect();
    let checksums = source.db().checksum_state();
    let has_checksums = checksums.is_some_and(|state| state.is_loaded && state.is_confirmed);
    let has_losses = damaged.iter().any(|page| page.is_lost);
    if !has_checksums {
        let text = "the db file has no current and confirmed checksums: values may be wrong";
        findings.push(Finding::warning(text, "compare its keys with those of a backup"));
    }
    if has_losses {
        findings.push(Finding::warning(
            "records are lost: keys may be missing or have older values, and deleted ones may be \
             back",
            "never start the copy in a cluster with other members. Start it alone and without \
             clients, save a snapshot, and restore that with `pintle snapshot restore`",
        ));
    }
    findings.extend(chown.map(|advice| Finding::warning(advice, "")));
    findings.push(Finding::info(format!("wrote {}", new_dir.display())));
    Ok(Salvaged { findings, is_complete: has_checksums && !has_losses })
}

/// Writes the new db file, and returns the damaged pages of the old one.
fn copy_intact_records(
    disk: &dyn Disk,
    source: &ReadTx,
    path: &Path,
) -> Result<Vec<DamagedPage>, Error> {
    let page_size = source.db().page_size();
    let db_options =
        pintle_bolt::Options { page_size, grow_bytes: 0, ..pintle_bolt::Options::default() };
    let db = pintle_bolt::Db::open_with(disk, path, db_options, None)?;
    let (mut tx, mut bytes) = (None::<WriteTx>, 0);
    let damaged = source.salvage(&mut |bucket, records| {
        let open = tx.get_or_insert_with(|| db.write());
        open.create_bucket(bucket)?;
        open.set_fill_percent(bucket, FILL_PERCENT)?;
        for (key, value) in records {
            bytes += key.len() + value.len();
            open.put(bucket, key.clone(), value.clone())?;
        }
        if let Some(full) = tx.take_if(|_| bytes >= pintle_env::bulk_buffer_bytes()) {
            bytes = 0;
            full.commit()?;
        }
        Ok(())
    })?;
    // Without its index the log cannot be applied, and without users the keys would be open to all.
    if let Some(page) = damaged.iter().find(|it| it.is_lost && !can_be_left_out(it)) {
        return Err(Error::CannotSalvage(describe(page)));
    }
    tx.map(WriteTx::commit).transpose()?;
    Ok(damaged)
}

fn can_be_left_out(page: &DamagedPage) -> bool {
    let optional = [KEY_BUCKET, b"lease", b"authUsers", b"authRoles"];
    page.bucket.as_deref().is_some_and(|bucket| optional.contains(&bucket))
}

/// Copies the files with this suffix to a new directory, durably.
fn copy_files(disk: &dyn Disk, from: &Path, to: &Path, suffix: &str) -> Result<(), Error> {
    disk.create_dir_all(to).map_err(Error::file("mkdir", to))?;
    let names = disk.list(from).map_err(Error::file("open", from))?;
    for name in names.iter().filter(|name| name.ends_with(suffix)) {
        let (from, to) = (from.join(name), to.join(name));
        let source = disk.open(&from, Access::Read).map_err(Error::file("open", &from))?;
        let target = disk.open(&to, Access::Create).map_err(Error::file("open", &to))?;
        let (mut target, mut chunk) = (BulkWriter::new(target), vec![0; CHUNK_BYTES as usize]);
        let mut offset = 0;
        while let len @ 1.. =
            source.read_at(&mut chunk, offset).map_err(Error::file("read", &from))?
        {
            target.write_all(&chunk[..len]).map_err(Error::file("write", &to))?;
            offset += len as u64;
        }
        target.finish().map_err(Error::file("write", &to))?;
    }
    Ok(sync_dir(disk, to)?)
}

/// Returns what a damaged page has, and whether that is lost.
pub(crate) fn describe(damaged: &DamagedPage) -> String {
    let DamagedPage { page, bucket, from, to, is_lost, records } = damaged;
    let fate = if *is_lost { "is lost" } else { "is damaged, but nothing is lost" };
    let Some(bucket) = bucket else {
        return format!("page {page} with the list of buckets {fate}");
    };
    let is_history = bucket == KEY_BUCKET;
    let show = |key: &[u8]| match RecordKey::parse(key) {
        Ok(key) if is_history => format!("revision {}", key.revision.main),
        _ => quote(key),
    };
    let from = from.as_deref().map_or("the start".to_owned(), show);
    let to = to.as_deref().map_or("the end".to_owned(), show);
    let text = format!("page {page} of the bucket {}, from {from} to {to}, {fate}", quote(bucket));
    let changes = records.iter().filter(|_| is_history);
    let keys = changes.filter_map(|(_, value)| Some(quote(KvFields::parse(value).ok()?.key)));
    match Vec::from_iter(keys.collect::<BTreeSet<_>>()).join(", ") {
        keys if keys.is_empty() => text,
        keys => format!("{text}; it seems to have changes of the keys {keys}"),
    }
}
