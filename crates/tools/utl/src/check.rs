//! Examines the data directory of a stopped member.
//!
//! The guarantee: a finding is an error exactly if the member in the directory does not start.
//!
//! ```text
//!   files: directories, leftovers, space
//!     |  unless a member uses them
//!   log, snapshots, db: damage, also where a start passes over it
//!   start: the code of a member, on `overlay_disk`, with the `permissions` of its user
//! ```
//!
//! Nothing is changed.
//!
//! The check assumes that the member's options, the other members and the free space allow a start.
//! It checks the permissions for the caller, or for the directory's owner if the caller is root.

mod db;
mod files;
mod log;
mod overlay_disk;
mod permissions;
mod snapshots;
mod start;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use pintle_datadir::MemberDir;
use pintle_env::RealDisk;
use pintle_print::finding::Finding;
use pintle_wal::Wal;

use crate::DbOpener;

/// The directories of a member.
#[derive(Debug)]
struct MemberDirs {
    opener: DbOpener,
    data_dir: PathBuf,
    snap_dir: PathBuf,
    wal_dir: PathBuf,
    db: PathBuf,
}

/// Examines all files of a stopped member. The log is in `wal_dir`, or else in the data directory.
/// The member can start if no finding is an error. Nothing is changed.
pub fn check(data_dir: &Path, wal_dir: Option<&Path>) -> Vec<Finding> {
    check_with(data_dir, wal_dir, None)
}

/// Like [`check`], for a member with this value of `--enable-v2`. Without a value the option counts
/// as on, unless the log shows that there are no keys of the v2 API.
pub(crate) fn check_with(
    data_dir: &Path,
    wal_dir: Option<&Path>,
    enable_v2: Option<bool>,
) -> Vec<Finding> {
    // The components leave out a slash at the end, so that names can be added to the paths.
    let data_dir = &*data_dir.components().collect::<PathBuf>();
    let wal_dir: Option<PathBuf> = wal_dir.map(|dir| dir.components().collect());
    let member = MemberDir::of(data_dir);
    let dirs = MemberDirs {
        opener: DbOpener { disk: Arc::new(RealDisk), lock_timeout: Some(Duration::ZERO) },
        data_dir: data_dir.to_owned(),
        snap_dir: member.snap_dir(),
        wal_dir: member.wal_dir(wal_dir.as_deref()),
        db: member.db(),
    };
    let mut findings = Vec::new();
    if !files::check(&dirs, &mut findings) {
        return findings;
    }
    // Its lock keeps a member from changing the files during the check.
    let image = dirs.opener.open_image(&dirs.db);
    if matches!(image, Err(pintle_restore::Error::InUse(_))) {
        findings.push(Finding {
            remedy: "stop it to examine these too".to_owned(),
            ..Finding::info("a member is running in this directory: log and db file were left out")
        });
        return findings;
    }
    if let Ok(image) = &image {
        db::check_pages(&dirs, &image.backend, &mut findings);
    }
    if !Wal::exists(&RealDisk, &dirs.wal_dir).unwrap_or(true) {
        findings.push(log::missing_log(&dirs));
        return findings;
    }
    // The start reports a log that cannot be read.
    let may_have_v2_keys = log::scan(&dirs, &mut findings).unwrap_or(false);
    let enable_v2 = enable_v2.unwrap_or(may_have_v2_keys);
    if let Some(started) = start::check(&dirs, enable_v2, &mut findings) {
        if image.is_err() {
            let text = "is missing or empty: the next start rebuilds it";
            findings.push(Finding::info(format!("{} {text}", dirs.db.display())));
        }
        snapshots::check(&dirs, enable_v2, &mut findings);
        db::check_state(&started, &mut findings);
    }
    findings
}

impl MemberDirs {
    /// Returns the data directory, and a separate one for the log.
    fn roots(&self) -> impl Iterator<Item = &Path> {
        let separate = !self.wal_dir.starts_with(&self.data_dir);
        [Some(&*self.data_dir), separate.then_some(&*self.wal_dir)].into_iter().flatten()
    }

    /// Returns how to replace a member whose db file is damaged.
    fn salvage(&self) -> String {
        let data_dir = self.data_dir.display();
        replace_or(&format!("save what is intact: `pintle salvage {data_dir} NEW_DIR`"))
    }

    /// Returns how to replace a member that has lost a part of its log.
    fn restore_db(&self) -> String {
        if crate::recover::refuse_lagging_db(&*self.opener.disk, &self.db).is_err() {
            return replace_or(&format!(
                "keep the writes that its log still has, and start it with NEW_DIR: `pintle recover \
                 {} --data-dir NEW_DIR`",
                self.data_dir.display()
            ));
        }
        replace_or(&format!(
            "restore the keys, without the latest changes, and start it with NEW_DIR: `pintle \
             snapshot restore {} --skip-hash-check --data-dir NEW_DIR`",
            self.db.display()
        ))
    }
}

/// Returns how to replace a member that has lost its db file.
fn restore_backup() -> String {
    replace_or("restore a backup: `pintle snapshot restore BACKUP --data-dir NEW_DIR`")
}

fn replace_or(otherwise: &str) -> String {
    format!(
        "keep this directory, which may have the only copy of a write. If the cluster has other \
         members, `pintle diagnose` tells whether it is safe to replace this one; otherwise \
         {otherwise}"
    )
}
