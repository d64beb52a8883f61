//! The check that a member can move its old files aside, and create a new log.

use std::path::{Path, PathBuf};

use pintle_config::MemberConfig;
use pintle_datadir::MemberDir;
use rustix::fs::{Access, AtFlags, CWD, StatxAttributes, StatxFlags, access, statx};

/// The directories in that of the member are renamed. A separate one for the log stays in place.
pub(super) fn check_directories(config: &MemberConfig) -> Result<(), String> {
    let member = MemberDir::of(&config.data_dir);
    check_movable(&member.snap_dir())?;
    match separate_wal_dir(&config.data_dir, config.wal_path()) {
        Some(dir) => check_writable(&dir, &dir),
        None => check_movable(&member.wal_dir(None)),
    }
}

/// Returns the directory of the log if it stays in place. So does a link at `member/wal`, or the
/// new log would be on another disk.
pub(super) fn separate_wal_dir(data_dir: &Path, wal_dir: PathBuf) -> Option<PathBuf> {
    let default = MemberDir::of(data_dir).wal_dir(None);
    (wal_dir != default || default.is_symlink()).then_some(wal_dir)
}

pub(super) fn warn_of_linked_snap_dir(config: &MemberConfig) {
    let dir = MemberDir::of(&config.data_dir).snap_dir();
    if config.healing.asks_others && dir.is_symlink() {
        tracing::warn!(
            path = %dir.display(),
            remedy = "name the disk of the db file with --data-dir",
            "member/snap is a link; if this member replaces itself, its new db file will be on \
             the disk of the data directory"
        );
    }
}

fn check_movable(dir: &Path) -> Result<(), String> {
    let shown = dir.display();
    let status = statx(CWD, dir, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty());
    if status.is_ok_and(|status| status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)) {
        return Err(format!(
            "{shown} is a mount point, and cannot be replaced: use a subdirectory"
        ));
    }
    check_writable(dir, pintle_datadir::parent(dir))
}

/// Checks that files can be created in `place`, which the replacement of `dir` needs.
fn check_writable(dir: &Path, place: &Path) -> Result<(), String> {
    let shown = dir.display();
    let parent = place.ancestors().find(|parent| parent.exists()).unwrap_or(Path::new("."));
    access(parent, Access::WRITE_OK).map_err(|error| {
        format!("{shown} cannot be replaced, as {} is not writable: {error}", parent.display())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_linked_log_is_a_separate_one() {
        let dir = pintle_testkit::TempDir::new("directories");
        let wal_dir = dir.join("member/wal");
        assert_eq!(separate_wal_dir(dir.path(), wal_dir.clone()), None);
        std::fs::create_dir(dir.join("member")).unwrap();
        std::os::unix::fs::symlink(dir.path(), &wal_dir).unwrap();
        assert_eq!(separate_wal_dir(dir.path(), wal_dir.clone()), Some(wal_dir));
    }

    #[test]
    fn a_directory_may_be_missing_or_a_link_but_no_mount_point() {
        let dir = pintle_testkit::TempDir::new("directories");
        assert_eq!(check_movable(&dir.join("missing/wal")), Ok(()));
        std::os::unix::fs::symlink(dir.path(), dir.join("link")).unwrap();
        assert_eq!(check_movable(&dir.join("link")), Ok(()));
        assert!(check_movable(Path::new("/proc")).unwrap_err().starts_with("/proc "));
    }
}
