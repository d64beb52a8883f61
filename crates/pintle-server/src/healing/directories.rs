//! The check that a member can move its old files aside, and create a new log.

use std::path::Path;

use config::MemberConfig;
use datadir::MemberDir;
use rustix::fs::{Access, AtFlags, CWD, StatxAttributes, StatxFlags, access, statx};

/// The directories in that of the member are renamed. A separate one for the log stays in place.
pub(super) fn check_directories(config: &MemberConfig) -> Result<(), String> {
    let (member, wal_dir) = (MemberDir::of(&config.data_dir), config.wal_path());
    check_movable(&member.snap_dir())?;
    match wal_dir == member.wal_dir(None) {
        true => check_movable(&member.wal_dir(None)),
        false => check_writable(&wal_dir, &wal_dir),
    }
}

fn check_movable(dir: &Path) -> Result<(), String> {
    let shown = dir.display();
    // The link itself would move, and the new files would be on another disk.
    if dir.is_symlink() && dir.read_dir().is_ok_and(|mut files| files.next().is_some()) {
        return Err(format!(
            "{shown} is a link, and cannot be replaced: name its disk with --wal-dir or --data-dir"
        ));
    }
    let status = statx(CWD, dir, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty());
    if status.is_ok_and(|status| status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)) {
        return Err(format!(
            "{shown} is a mount point, and cannot be replaced: use a subdirectory"
        ));
    }
    check_writable(dir, datadir::parent(dir))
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
    fn a_directory_may_be_missing_but_no_mount_point_or_link_with_files() {
        let dir = testkit::TempDir::new("directories");
        assert_eq!(check_movable(&dir.join("missing/wal")), Ok(()));
        std::os::unix::fs::symlink(dir.path(), dir.join("link")).unwrap();
        assert!(check_movable(&dir.join("link")).unwrap_err().contains("is a link"));
        assert!(check_movable(Path::new("/proc")).unwrap_err().starts_with("/proc "));
    }
}
