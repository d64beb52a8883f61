//! The snapshot files.

use pintle_print::finding::Finding;
use pintle_wal::{SnapshotId, Wal};

use super::MemberDirs;

/// Reports unreadable files of a member that starts with this value of `--enable-v2`.
pub(super) fn check(dirs: &MemberDirs, enable_v2: bool, findings: &mut Vec<Finding>) {
    let disk = &*dirs.opener.disk;
    let snapshots = Wal::valid_snapshots(disk, &dirs.wal_dir).unwrap_or_default();
    let newest = snapshots.last().map(SnapshotId::from).unwrap_or_default();
    let needed = pintle_wal::snap::file_name(newest.term, newest.index);
    let mut names = disk.list(&dirs.snap_dir).unwrap_or_default();
    names.retain(|name| name.ends_with(".snap"));
    if newest.index > 0 && !names.contains(&needed) {
        names.push(needed.clone());
    }
    for name in names {
        let path = dirs.snap_dir.join(&name);
        let Err(error) = pintle_wal::snap::read(disk, &path) else { continue };
        let path = path.display();
        if name != needed {
            let text = format!("{path} is damaged, but not needed any more: {error}");
            let remedy = format!("`rm {path}`");
            findings.push(Finding { remedy, ..Finding::info(text) });
            continue;
        }
        let remedy = match enable_v2 {
            true => {
                "start pintle with --enable-v2, which uses an older one. Without the option, \
                     keys of the v2 API are lost"
            }
            false => "start pintle without --enable-v2, or etcd 3.7, which do not need it",
        };
        let text = format!("the newest snapshot file cannot be read: {path}: {error}");
        findings.push(Finding::warning(text, remedy));
    }
}
