//! Directories, leftovers and free space.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use pintle_datadir::{MEMBER, PREPARED_MEMBER, PROXY};
use pintle_goformat::human_bytes;
use pintle_print::finding::Finding;

use super::MemberDirs;

/// A member needs space for its next log segment.
const MIN_FREE_BYTES: u64 = 128 << 20;

/// Returns whether there are files of a member that can be examined further.
pub(super) fn check(dirs: &MemberDirs, findings: &mut Vec<Finding>) -> bool {
    let data_dir = dirs.data_dir.display();
    let names = match names(&dirs.data_dir) {
        Ok(names) => names,
        Err(error) => {
            let text =
                format!("cannot read {data_dir}: {}", pintle_goformat::os_error_text(&error));
            let remedy = match error.kind() {
                io::ErrorKind::PermissionDenied => "run this as the user of the member, or as root",
                _ => "name the directory given to --data-dir",
            };
            findings.push(Finding::error(text, remedy));
            return false;
        }
    };
    if !names.iter().any(|name| name == MEMBER) {
        let text = format!("{data_dir} has no files of a member");
        let remedy = "name the directory given to --data-dir, or restore a backup to it";
        findings.push(Finding::error(text, remedy));
        return false;
    }
    if names.iter().any(|name| name == PROXY) {
        let text = format!("{data_dir} has the directories `member` and `proxy`: nothing starts");
        let remedy = format!("remove that of the old v2 proxy: `rm -r {data_dir}/proxy`");
        findings.push(Finding::error(text, remedy));
    }
    check_mode(dirs, findings);
    check_leftovers(&files(dirs), findings);
    findings.extend(dirs.roots().filter_map(|dir| check_space(dir, free_bytes(dir)?)));
    true
}

fn names(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Returns the directories and files that can be seen.
fn files(dirs: &MemberDirs) -> Vec<(PathBuf, Metadata)> {
    let member = dirs.data_dir.join(MEMBER);
    let all = [&dirs.data_dir, &member, &dirs.snap_dir, &dirs.wal_dir].into_iter();
    let paths = all.flat_map(|dir| names(dir).into_iter().flatten().map(|name| dir.join(name)));
    paths.filter_map(|path| fs::metadata(&path).ok().map(|file| (path, file))).collect()
}

fn check_mode(dirs: &MemberDirs, findings: &mut Vec<Finding>) {
    let Ok(data_dir) = fs::metadata(&dirs.data_dir) else { return };
    let shown = dirs.data_dir.display();
    if data_dir.mode() & 0o077 != 0 {
        let text = format!("other users have access to {shown}, which has keys and passwords");
        findings.push(Finding::warning(text, format!("`chmod 700 {shown}`")));
    }
}

/// Reports files of interrupted runs.
fn check_leftovers(files: &[(PathBuf, Metadata)], findings: &mut Vec<Finding>) {
    let mut report = |what: &str, remedy: &str, is_leftover: fn(&str) -> bool| {
        let name = |path: &Path| path.file_name().map(|name| name.to_string_lossy().into_owned());
        let found = files.iter().filter(|(path, _)| name(path).is_some_and(|it| is_leftover(&it)));
        let (paths, sizes): (Vec<_>, Vec<_>) =
            found.map(|(path, file)| (path.display().to_string(), file.len())).unzip();
        if paths.is_empty() {
            return;
        }
        let size = human_bytes(sizes.into_iter().sum());
        let paths = paths.join(" ");
        let remedy = remedy.replace("PATHS", &paths);
        findings.push(Finding { remedy, ..Finding::info(format!("{what} ({size}): {paths}")) });
    };
    report("temporary files, which the next start removes", "", pintle_wal::snap::is_temporary);
    let remove = "if you do not need them any more, `rm -r PATHS`";
    report("unfinished files of an interrupted backup or restore", remove, |name| {
        name.ends_with(".part") || name == PREPARED_MEMBER
    });
    report("damaged files that an earlier start has replaced", remove, |name| {
        name.ends_with(".broken")
    });
}

fn free_bytes(dir: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(dir).ok()?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

pub(super) fn check_space(dir: &Path, free: u64) -> Option<Finding> {
    let (dir, shown) = (dir.display(), human_bytes(free));
    (free < MIN_FREE_BYTES).then(|| {
        let text =
            format!("the disk of {dir} has only {shown} left: the member stops when it is full");
        Finding::warning(text, "remove other files from this disk, or enlarge it")
    })
}
