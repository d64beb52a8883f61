//! The layout of a data directory. No other crate spells these names.
//!
//! ```text
//!   DATA/member/snap/db     the db file, beside the snapshot files
//!              /wal/        the log, unless `--wal-dir` names another directory
//!              /pintle/     the files that etcd does not have: `OwnFile`, and old copies
//!       /member.tmp/        a new member, until all of its files are synced
//!       /fixtures/          self-signed certificates
//! ```
//!
//! This crate only computes paths. `wal` names its segments and snapshot files itself, and
//! `restore` writes a new member.

use std::path::{Path, PathBuf};

/// The name of the directory with all files of a member.
pub const MEMBER: &str = "member";
/// The name of the directory in which a new member is prepared.
pub const PREPARED_MEMBER: &str = "member.tmp";
/// The name of the directory of the v2 proxy of etcd up to 3.5.
pub const PROXY: &str = "proxy";
/// The start of the name of an old copy, which a member has set aside before it replaced itself.
/// The time follows. The copy has the layout of a member's directory.
pub const OLD_PREFIX: &str = "old-";

const SNAP: &str = "snap";
const WAL: &str = "wal";
const DB: &str = "db";
/// The suffix of a separate directory for the log while it is prepared.
const PREPARED_WAL_SUFFIX: &str = ".restore";

/// A file or directory of pintle that etcd does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwnFile {
    /// The checksums of the pages of the db file.
    DbChecksums,
    /// The record that the db file was found damaged.
    DbDamaged,
    /// The record that the cluster has another history than this member.
    AnotherHistory,
    /// The progress of a member that replaces itself.
    Rejoin,
    /// The record that the snapshot files have keys of the v2 API.
    V2Keys,
    /// The record with which a member tells its cluster from others with the same ids.
    Founding,
    /// The ids whose removal this member has seen a quorum commit.
    Removals,
    /// The position that the log had reached before it was rolled back.
    RolledBack,
    /// The remaining times of leases at the stop of a sole voter.
    UnrenewedLeases,
    /// The directory that records the member's place in the targets of its backups.
    Backups,
    /// The directory with temporary files of continuous backups.
    BackupScratch,
}

/// The directory with the files of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberDir(PathBuf);

impl MemberDir {
    /// Returns the member of a data directory.
    pub fn of(data_dir: &Path) -> Self {
        Self(data_dir.join(MEMBER))
    }

    /// Returns the member that is being prepared in a data directory.
    pub fn prepared(data_dir: &Path) -> Self {
        Self(data_dir.join(PREPARED_MEMBER))
    }

    /// Returns the member of the data directory `dir`, or else `dir` itself if it has the layout of
    /// a member, as an old copy does.
    pub fn find(dir: &Path, exists: impl Fn(&Path) -> bool) -> Self {
        let has = |name| exists(&dir.join(name));
        if !has(MEMBER) && (has(SNAP) || has(WAL)) { Self(dir.to_owned()) } else { Self::of(dir) }
    }

    /// Returns the member whose db file this is, or `None` if the file has another name or place.
    pub fn of_db(db: &Path) -> Option<Self> {
        let dir = db.parent()?.parent()?;
        db.ends_with(Path::new(SNAP).join(DB)).then(|| Self(dir.to_owned()))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the directory of the db file and the snapshot files.
    pub fn snap_dir(&self) -> PathBuf {
        self.0.join(SNAP)
    }

    pub fn db(&self) -> PathBuf {
        self.snap_dir().join(DB)
    }

    /// Returns the directory of the log: the separate one, if the member has one.
    pub fn wal_dir(&self, separate: Option<&Path>) -> PathBuf {
        separate.map_or_else(|| self.0.join(WAL), Path::to_owned)
    }

    /// Returns the directory of the files that etcd does not have.
    pub fn own_dir(&self) -> PathBuf {
        self.0.join("pintle")
    }

    pub fn own_file(&self, file: OwnFile) -> PathBuf {
        self.own_dir().join(match file {
            OwnFile::DbChecksums => "db-checksums",
            OwnFile::DbDamaged => "db-damaged",
            OwnFile::AnotherHistory => "another-history",
            OwnFile::Rejoin => "rejoin",
            OwnFile::V2Keys => "v2-keys",
            OwnFile::Founding => "founding",
            OwnFile::Removals => "removals",
            OwnFile::RolledBack => "rolled-back",
            OwnFile::UnrenewedLeases => "unrenewed-leases",
            OwnFile::Backups => "backups",
            OwnFile::BackupScratch => "backup.tmp",
        })
    }

    /// Returns the old copy that was set aside at this time, in seconds since 1970.
    pub fn old_copy(&self, time: u64) -> Self {
        Self(self.own_dir().join(format!("{OLD_PREFIX}{time}")))
    }
}

/// Returns the directory, beside a separate one for the log, in which a new log is prepared.
pub fn prepared_wal_beside(wal_dir: &Path) -> PathBuf {
    let mut prepared = wal_dir.as_os_str().to_owned();
    prepared.push(PREPARED_WAL_SUFFIX);
    prepared.into()
}

/// Returns the directory in which a new log is prepared if the separate one exists already.
pub fn prepared_wal_inside(wal_dir: &Path) -> PathBuf {
    prepared_wal_beside(&wal_dir.join(WAL))
}

/// Returns the places for the separate log of the old copy with this name, such as `old-7`: inside
/// the directory of the log, and beside it, where earlier versions have put it.
pub fn old_wal_dirs(wal_dir: &Path, name: &str) -> [PathBuf; 2] {
    let mut beside = wal_dir.components().as_path().as_os_str().to_owned();
    beside.push(format!(".{name}"));
    [wal_dir.join(name), beside.into()]
}

/// Returns the directory of the self-signed certificate for one use, such as `peer`.
pub fn certificate_dir(data_dir: &Path, purpose: &str) -> PathBuf {
    data_dir.join("fixtures").join(purpose)
}

/// Returns the directory that has this path; `.` for a plain name.
pub fn parent(dir: &Path) -> &Path {
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_at_the_place_of_a_db_file_has_a_member() {
        let member = MemberDir::of(Path::new("/data"));
        assert_eq!(member.db(), Path::new("/data/member/snap/db"));
        assert_eq!(MemberDir::of_db(&member.db()), Some(member));
        for other in ["/db", "/data/member/db", "/data/member/snap/1.snap.db"] {
            assert_eq!(MemberDir::of_db(Path::new(other)), None, "{other}");
        }
    }

    #[test]
    fn an_old_copy_is_found_in_place_of_a_data_directory() {
        let (data_dir, member) = (Path::new("/data"), MemberDir::of(Path::new("/data")));
        let old = member.old_copy(7);
        let exists = |path: &Path| path == Path::new("/data/member/pintle/old-7/wal");
        assert_eq!(MemberDir::find(old.path(), exists), old);
        assert_eq!(MemberDir::find(data_dir, exists), member);
        assert_eq!(MemberDir::find(data_dir, |_| true), member);
    }
}
