//! The files of a member that replaces itself: its marker, and the old copies of its data.
//!
//! An old copy is the directory `member/pintle/old-TIME`, with the layout of `member`. A separate
//! log stays on its file system, as `WAL_DIR/old-TIME`. `WAL_DIR` itself is never moved: it may be
//! a mount point or a link, or have other files. That also holds if the options name `member/wal`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pintle_datadir::{MemberDir, OLD_PREFIX, OwnFile};
use pintle_env::{Access, Disk};
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::Metadata;
use pintle_wal::{Decoder, RecordType, Wal};

use super::marker::Marker;
use crate::storage::founding::Founding;
use crate::storage::marker_file;
use crate::{Environment, Fatal, Options};

/// The files of pintle that belong to the old id, as its log and its db file do.
const OLD_FILES: [OwnFile; 7] = [
    OwnFile::DbChecksums,
    OwnFile::DbDamaged,
    OwnFile::AnotherHistory,
    OwnFile::V2Keys,
    OwnFile::Founding,
    OwnFile::Removals,
    OwnFile::RolledBack,
];

#[derive(Debug)]
pub(super) struct Files {
    disk: Arc<dyn Disk>,
    member_dir: MemberDir,
    separate_wal_dir: Option<PathBuf>,
}

/// The files that a member has, as far as that shows a volume that has been mounted over them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    has_log: bool,
    db_bytes: u64,
}

impl Extent {
    pub(super) fn is_empty(self) -> bool {
        !self.has_log && self.db_bytes == 0
    }

    pub(super) fn exceeds(self, earlier: Self) -> bool {
        (self.has_log && !earlier.has_log) || self.db_bytes > earlier.db_bytes
    }
}

impl Files {
    pub(super) fn new(environment: &Environment, options: &Options) -> Self {
        let disk = Arc::clone(&environment.disk);
        let member_dir = MemberDir::of(&options.data_dir);
        Self { disk, member_dir, separate_wal_dir: options.wal_dir.clone() }
    }

    fn wal_dir(&self) -> PathBuf {
        self.member_dir.wal_dir(self.separate_wal_dir.as_deref())
    }

    pub(super) fn has_log(&self) -> Result<bool, Fatal> {
        let dir = self.wal_dir();
        Wal::exists(&*self.disk, &dir).map_err(Fatal::io("look into", &dir))
    }

    pub(super) fn extent(&self) -> Extent {
        let db = self.disk.open(&self.member_dir.db(), Access::Read);
        let db_bytes = db.and_then(|db| db.len()).unwrap_or(0);
        Extent { has_log: self.has_log().unwrap_or(false), db_bytes }
    }

    /// Returns the ids of the cluster and the member, if the start of the log can be read.
    pub(super) fn ids_in_log(&self) -> Option<(u64, u64)> {
        let mut decoder = Decoder::open(&*self.disk, &self.wal_dir()).ok()?;
        let mut records = std::iter::from_fn(|| decoder.next().ok().flatten());
        let record = records.find(|record| record.kind == RecordType::Metadata)?;
        let metadata = Metadata::decode(record.data).ok()?;
        Some((metadata.cluster_id(), metadata.node_id()))
    }

    pub(super) fn has_another_history(&self) -> bool {
        self.disk.exists(&self.member_dir.own_file(OwnFile::AnotherHistory)).unwrap_or(true)
    }

    pub(super) fn founding(&self) -> Option<Founding> {
        Founding::read(&*self.disk, &self.member_dir)
    }

    pub(super) fn marker_path(&self) -> PathBuf {
        self.member_dir.own_file(OwnFile::Rejoin)
    }

    /// Returns the marker. Deletes it instead if an operator has given the member another id since,
    /// or forces a new cluster.
    pub(super) fn read_current_marker(&self, is_forced: bool) -> Result<Option<Marker>, Fatal> {
        let path = self.marker_path();
        if !marker_file::find_and_sync(&*self.disk, &path)? {
            return Ok(None);
        }
        let text = marker_file::read(&*self.disk, &path).map_err(Fatal::io("read", &path))?;
        let Some(marker) = Marker::decode(&text) else {
            return Err(Fatal::Bootstrap(format!(
                "{} is damaged, or from a newer version of pintle: start that version, or replace \
                 this member",
                path.display()
            )));
        };
        let retired_id = marker.retired().and_then(|loss| loss.id);
        let has_other_id = |retired| self.ids_in_log().is_some_and(|(_, id)| id != retired);
        if is_forced || retired_id.is_some_and(has_other_id) {
            self.delete_marker()?;
            return Ok(None);
        }
        Ok(Some(marker))
    }

    pub(super) fn write_marker(&self, marker: &Marker) -> Result<(), Fatal> {
        marker.write(&*self.disk, &self.member_dir)
    }

    pub(super) fn delete_marker(&self) -> Result<(), Fatal> {
        let path = self.marker_path();
        pintle_env::remove_file(&*self.disk, &path).map_err(Fatal::io("remove", &path))
    }

    fn old_wal_dirs(&self, time: u64) -> Option<[PathBuf; 2]> {
        let name = format!("{OLD_PREFIX}{time}");
        Some(pintle_datadir::old_wal_dirs(self.separate_wal_dir.as_ref()?, &name))
    }

    /// Returns the names in a directory, which need not exist.
    fn list(&self, dir: &Path) -> Result<Vec<String>, Fatal> {
        match self.disk.list(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            names => names.map_err(Fatal::io("list", dir)),
        }
    }

    /// Returns the files of a separate log in their order, with their places in an old copy.
    fn log_moves(&self, time: u64) -> Result<Vec<(PathBuf, PathBuf)>, Fatal> {
        let Some([old_dir, _]) = self.old_wal_dirs(time) else { return Ok(Vec::new()) };
        let dir = self.wal_dir();
        let names = self.list(&dir)?.into_iter().filter(|name| pintle_wal::is_log_file(name));
        Ok(names.map(|name| (dir.join(&name), old_dir.join(&name))).collect())
    }

    /// Moves the files of the old id aside, durably. It continues an interrupted move.
    pub(super) fn move_aside(&self, time: u64) -> Result<(), Fatal> {
        let (disk, member, old) = (&*self.disk, &self.member_dir, self.member_dir.old_copy(time));
        let (db_path, old_dir) = (member.db(), old.path());
        let db = disk.open(&db_path, Access::ReadWrite).ok();
        db.iter().try_for_each(|db| db.try_lock_db()).map_err(Fatal::io("lock", &db_path))?;
        let dirs = [(member.wal_dir(None), old.wal_dir(None)), (member.snap_dir(), old.snap_dir())];
        let dirs = dirs.into_iter().filter(|(dir, _)| Some(dir) != self.separate_wal_dir.as_ref());
        let files = OLD_FILES.map(|file| (member.own_file(file), old.own_file(file)));
        for (from, to) in dirs.chain(files).chain(self.log_moves(time)?) {
            if !self.has_content(&from)? {
                continue;
            }
            for dir in [old_dir, pintle_datadir::parent(&to)] {
                disk.create_dir_all(dir).map_err(Fatal::io("create", dir))?;
                self.sync_parent(dir)?;
            }
            disk.rename(&from, &to).map_err(Fatal::io("move", &from))?;
            self.sync_parent(&to)?;
        }
        // Also for the moves of an interrupted run.
        let old_logs = self.old_wal_dirs(time).into_iter().flatten();
        let mut moved = old_logs.chain([self.marker_path(), member.snap_dir()]);
        moved.try_for_each(|path| self.sync_parent(&path))
    }

    /// Returns whether there is a file, or a directory that is not empty.
    fn has_content(&self, path: &Path) -> Result<bool, Fatal> {
        let exists = self.disk.exists(path).map_err(Fatal::io("look for", path))?;
        Ok(exists && !self.disk.list(path).is_ok_and(|names| names.is_empty()))
    }

    fn sync_parent(&self, path: &Path) -> Result<(), Fatal> {
        let parent = pintle_datadir::parent(path);
        match self.disk.sync_dir(parent) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            synced => synced.map_err(Fatal::io("sync", parent)),
        }
    }

    /// Returns the times of the old copies, in ascending order.
    pub(super) fn old_copies(&self) -> Result<Vec<u64>, Fatal> {
        let names = self.list(&self.member_dir.own_dir())?;
        let times = names.iter().filter_map(|name| name.strip_prefix(OLD_PREFIX)?.parse().ok());
        let mut times: Vec<u64> = times.collect();
        times.sort_unstable();
        Ok(times)
    }

    /// Returns a file in an old copy that no member has written, such as `snap/db.bak`.
    fn find_other_file(&self, time: u64) -> Result<Option<PathBuf>, Fatal> {
        let old = self.member_dir.old_copy(time);
        let mut dirs =
            vec![old.path().to_owned(), old.snap_dir(), old.wal_dir(None), old.own_dir()];
        dirs.extend(self.old_wal_dirs(time).into_iter().flatten());
        let own_files = OLD_FILES.map(|file| old.own_file(file));
        for dir in &dirs {
            for name in self.list(dir)? {
                let path = dir.join(&name);
                let is_known =
                    dirs.contains(&path) || own_files.contains(&path) || path == old.db();
                if !is_known
                    && !pintle_wal::is_log_file(&name)
                    && !pintle_wal::snap::is_snapshot_file(&name)
                {
                    return Ok(Some(path));
                }
            }
        }
        Ok(None)
    }

    /// Deletes all old copies but that of this time. If there is none, the newest one stays. So do
    /// copies with other files.
    pub(super) fn delete_older_copies(&self, time: u64) -> Result<(), Fatal> {
        let copies = self.old_copies()?;
        let kept = copies.iter().find(|copy| **copy == time).or(copies.last());
        for &time in copies.iter().filter(|copy| Some(*copy) != kept) {
            if let Some(path) = self.find_other_file(time)? {
                tracing::warn!(
                    path = %path.display(),
                    remedy = "delete the copy when you no longer need this file",
                    "keeping an old copy of the data, because it has a file of another program"
                );
                continue;
            }
            let old_dir = self.member_dir.old_copy(time).path().to_owned();
            for dir in self.old_wal_dirs(time).into_iter().flatten().chain([old_dir]) {
                if self.disk.exists(&dir).map_err(Fatal::io("look for", &dir))? {
                    self.disk.remove_dir_all(&dir).map_err(Fatal::io("remove", &dir))?;
                }
            }
        }
        Ok(())
    }
}
