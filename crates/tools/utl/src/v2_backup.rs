//! Copies a data directory for a new cluster, like `etcdctl backup` for clusters with the v2 API.
//!
//! ```text
//!   member/snap/TERM-INDEX.snap   the same file, with the keys of the v2 API
//!   member/snap/db                empty, or with the keys of the v3 API
//!   member/wal                    all entries, of which some are emptied
//! ```
//!
//! The guarantee: the copy has every v2 request that was in the member's log when the backup began.
//! The stored commit index is no limit, because writes are acknowledged before it is stored. As
//! with etcdctl, entries about members no longer raise the v2 index, so that a later request with
//! `prevIndex` may fail in the copy.
//!
//! The copy has new ids and no members, so its first start needs `--force-new-cluster`. Entries
//! keep their indexes, which the db file refers to; etcdctl renumbers them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pintle_datadir::MemberDir;
use pintle_env::{Disk, Random};
use pintle_mvcc::Backend;
use pintle_proto::etcdserverpb::Metadata;
use pintle_proto::raftpb::{ConfState, Entry, EntryType, HardState, Snapshot};
use pintle_restore::{FirstLog, RestoreError, chown_advice, copy_snapshot, write_member};
use pintle_state::{EntryId, EntryRequest};
use pintle_wal::{RecoveredLog, SnapshotId, Wal};

use crate::{DbOpener, Error};

/// The directories to copy from and to.
#[derive(Debug, Clone)]
pub struct V2Backup {
    /// The data directory of the member.
    pub data_dir: PathBuf,
    /// The directory of its log, if it is a separate one.
    pub wal_dir: Option<PathBuf>,
    /// The new data directory, which must have no member.
    pub backup_dir: PathBuf,
    /// A separate directory for the new log, which must be missing.
    pub backup_wal_dir: Option<PathBuf>,
    /// Whether to copy the keys of the v3 API too. The member must be stopped for that.
    pub with_v3: bool,
}

/// Copies a data directory. Nothing is left behind after an error. Returns a warning if the copy
/// belongs to root.
pub fn back_up_v2(opener: &DbOpener, options: &V2Backup) -> Result<Option<String>, Error> {
    let disk = &*opener.disk;
    let exists = |path: &Path| disk.exists(path).map_err(Error::file("stat", path));
    let (source, member) = (MemberDir::of(&options.data_dir), MemberDir::of(&options.backup_dir));
    if exists(member.path())? {
        return Err(RestoreError::DataDirNotEmpty(options.backup_dir.clone()).into());
    }
    if let Some(dir) = &options.backup_wal_dir
        && exists(dir)?
    {
        return Err(RestoreError::WalDirExists(dir.clone()).into());
    }
    let source_wal = source.wal_dir(options.wal_dir.as_deref());
    // Locked before the log is read, so that the db file cannot get ahead of it.
    let _image = options.with_v3.then(|| opener.open_verified_image(&source.db())).transpose()?;
    let (snapshot, mut log) = read(disk, &source.snap_dir(), &source_wal)?;
    if let Some((index, term)) = log.entries.last() {
        log.hard_state.commit = Some(index);
        log.hard_state.term = log.hard_state.term.max(Some(term));
    }
    let new_wal = options.backup_wal_dir.as_deref();
    let warning = chown_advice(disk, member.path(), new_wal);
    write_member(disk, &options.backup_dir, new_wal, |prepared| {
        write_db(opener, options, prepared, &log.hard_state)?;
        write_log(&opener.disk, options, prepared, snapshot, log)
    })?;
    Ok(warning)
}

/// Returns the newest snapshot that the log has a record of, and the log after it. Changes nothing,
/// so a member may use the files.
fn read(
    disk: &dyn Disk,
    snap_dir: &Path,
    wal_dir: &Path,
) -> Result<(Option<Snapshot>, RecoveredLog), Error> {
    for known in Wal::valid_snapshots(disk, wal_dir)?.iter().rev() {
        let id = SnapshotId::from(known);
        let path = snap_dir.join(pintle_wal::snap::file_name(id.term, id.index));
        if id.index > 0 && disk.exists(&path).map_err(Error::file("stat", &path))? {
            let snapshot = pintle_wal::snap::read(disk, &path)?;
            return Ok((Some(snapshot), pintle_wal::read(disk, wal_dir, id)?));
        }
    }
    Ok((None, pintle_wal::read(disk, wal_dir, SnapshotId::default())?))
}

/// Creates the db file: a copy without members, or one without any keys that has applied the whole
/// log.
fn write_db(
    opener: &DbOpener,
    options: &V2Backup,
    prepared: &MemberDir,
    hard_state: &HardState,
) -> Result<(), Error> {
    let (disk, snap_dir) = (&opener.disk, prepared.snap_dir());
    disk.create_dir_all(&snap_dir).map_err(Error::file("mkdir", &snap_dir))?;
    let (source, target) = (MemberDir::of(&options.data_dir).db(), prepared.db());
    if options.with_v3 {
        copy_snapshot(&**disk, &source, &target, true, &|_, _| {})?;
    }
    let bolt_options = pintle_bolt::Options { grow_bytes: 0, ..pintle_bolt::Options::default() };
    let backend = Backend::open(Arc::clone(disk), &target, bolt_options)?;
    if options.with_v3 {
        pintle_state::remove_members(&backend)?;
    } else {
        let applied = EntryId { index: hard_state.commit(), term: hard_state.term() };
        pintle_state::replace_members(&backend, &[], &ConfState::default(), applied)?;
    }
    backend.seal();
    backend.commit_sealed()?;
    Ok(())
}

fn write_log(
    disk: &Arc<dyn Disk>,
    options: &V2Backup,
    prepared: &MemberDir,
    snapshot: Option<Snapshot>,
    log: RecoveredLog,
) -> Result<(), Error> {
    let mut random = Random::from_os();
    let metadata =
        Metadata { node_id: Some(random.next_u64()), cluster_id: Some(random.next_u64()) };
    let filter = |entry| match is_kept(&entry, options.with_v3) {
        true => entry,
        false => Entry { data: None, r#type: Some(EntryType::EntryNormal.into()), ..entry },
    };
    let entries = Box::new(log.entries.read().map(|entry| entry.map(filter)));
    let hard_state = HardState { vote: Some(0), ..log.hard_state };
    let wal_dir = prepared.wal_dir(options.backup_wal_dir.as_deref());
    let segment_bytes = pintle_wal::Options::default().segment_bytes;
    let log = FirstLog { metadata, entries, hard_state, snapshot };
    Ok(log.write(disk, &prepared.snap_dir(), &wal_dir, segment_bytes)?)
}

/// Returns false for entries about members and, without the keys of the v3 API, for its requests.
fn is_kept(entry: &Entry, with_v3: bool) -> bool {
    let data = entry.data.clone().unwrap_or_default();
    match EntryRequest::read(&data) {
        _ if entry.r#type() != EntryType::EntryNormal => false,
        Ok(EntryRequest::Request(request) | EntryRequest::FromV2(request))
            if request.cluster_member_attr_set.is_some() =>
        {
            false
        }
        Ok(EntryRequest::Request(_)) => with_v3,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{Fixture, append_v2_put};

    #[test]
    fn a_backup_has_the_entries_after_the_stored_commit_index_and_is_durable() {
        let fixture = Fixture::new();
        let (opener, data_dir) = (fixture.opener(), PathBuf::from("/data"));
        fixture.restore(&data_dir);
        let put = append_v2_put(&opener.disk, &data_dir);
        let backup_dir = PathBuf::from("/backups/today");
        let options =
            V2Backup { data_dir, wal_dir: None, backup_dir, backup_wal_dir: None, with_v3: true };
        back_up_v2(&opener, &options).expect("the disk works");
        let member = MemberDir::of(&options.backup_dir);
        let copy = read(&fixture.disk.crash(), &member.snap_dir(), &member.wal_dir(None));
        let (_, log) = copy.expect("the copy is complete");
        assert_eq!((log.hard_state.commit, log.hard_state.term), (put.index, put.term));
        assert_eq!(log.entries.read().flatten().collect::<Vec<_>>(), [put]);
    }
}
