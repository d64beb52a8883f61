//! Directories, permissions, leftovers and free space.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use print::finding::Finding;
use print::human_bytes;

use super::MemberDirs;
use crate::data_dir::MEMBER;

/// A member needs space for its next log segment.
const MIN_FREE_BYTES: u64 = 128 << 20;

/// Returns whether there are files of a member that can be examined further.
pub(super) fn check(dirs: &MemberDirs, findings: &mut Vec<Finding>) -> bool {
    let data_dir = dirs.data_dir.display();
    let names = match names(&dirs.data_dir) {
        Ok(names) => names,
        Err(error) => {
            let text = format!("cannot read {data_dir}: {}", cli::os_error_text(&error));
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
    if names.iter().any(|name| name == "proxy") {
        let text = format!("{data_dir} has the directories `member` and `proxy`: nothing starts");
        let remedy = format!("remove that of the old v2 proxy: `rm -r {data_dir}/proxy`");
        findings.push(Finding::error(text, remedy));
    }
    let files = match files(dirs) {
        Ok(files) => files,
        Err((path, error)) => {
            let (path, error) = (path.display(), cli::os_error_text(&error));
            let remedy = "run this as the user of the member, or as root";
            findings.push(Finding::error(format!("cannot read {path}: {error}"), remedy));
            return false;
        }
    };
    check_permissions(dirs, &files, findings);
    check_leftovers(&files, findings);
    findings.extend(dirs_on_disk(dirs).filter_map(|dir| check_space(dir, free_bytes(dir)?)));
    true
}

fn names(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Returns all directories and files, without those that do not exist.
fn files(dirs: &MemberDirs) -> Result<Vec<(PathBuf, Metadata)>, (PathBuf, io::Error)> {
    let member = dirs.data_dir.join(MEMBER);
    let mut files = Vec::new();
    for dir in [&dirs.data_dir, &member, &dirs.snap_dir, &dirs.wal_dir] {
        let inside = match names(dir) {
            Ok(names) => names.into_iter().map(|name| dir.join(name)).collect(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err((dir.clone(), error)),
        };
        for path in inside {
            let metadata = fs::metadata(&path).map_err(|error| (path.clone(), error))?;
            files.push((path, metadata));
        }
    }
    Ok(files)
}

fn check_permissions(
    dirs: &MemberDirs,
    files: &[(PathBuf, Metadata)],
    findings: &mut Vec<Finding>,
) {
    let Ok(data_dir) = fs::metadata(&dirs.data_dir) else { return };
    let shown = dirs.data_dir.display();
    if data_dir.mode() & 0o077 != 0 {
        let text = format!("other users have access to {shown}, which has keys and passwords");
        findings.push(Finding::warning(text, format!("`chmod 700 {shown}`")));
    }
    let (user, group) = (data_dir.uid(), data_dir.gid());
    // Root may open everything.
    if user == 0 {
        return;
    }
    let all = match dirs.wal_dir.strip_prefix(&dirs.data_dir) {
        Ok(_) => shown.to_string(),
        Err(_) => format!("{shown} {}", dirs.wal_dir.display()),
    };
    // The member opens nothing else, such as root's `lost+found` of a volume.
    let member = dirs.data_dir.join(MEMBER);
    let used = files.iter().filter(|(path, _)| {
        (path.starts_with(&member) || path.starts_with(&dirs.wal_dir))
            && !path.ends_with("lost+found")
    });
    if let Some((path, file)) = used.clone().find(|(_, file)| file.uid() != user) {
        let (path, owner) = (path.display(), file.uid());
        let text = format!(
            "{path} belongs to user {owner}, and {shown} to user {user}: a member that runs as \
             {user} cannot open it"
        );
        findings.push(Finding::error(text, format!("`chown -R {user}:{group} {all}`")));
    }
    let is_usable = |file: &Metadata| {
        let needed = if file.is_dir() { 0o700 } else { 0o600 };
        file.mode() & needed == needed
    };
    if let Some((path, _)) = used.clone().find(|(_, file)| !is_usable(file)) {
        let text = format!("the owner of {} may not read and write it", path.display());
        findings.push(Finding::error(text, format!("`chmod -R u+rwX {all}`")));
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
    report("temporary files, which the next start removes", "", |name| {
        name.starts_with("tmp") || name.starts_with("db.tmp")
    });
    let remove = "if you do not need them any more, `rm -r PATHS`";
    report("unfinished files of an interrupted backup or restore", remove, |name| {
        name.ends_with(".part") || name == "member.tmp"
    });
    report("damaged files that an earlier start has replaced", remove, |name| {
        name.ends_with(".broken")
    });
}

/// Returns the data directory, and a separate one for the log.
fn dirs_on_disk(dirs: &MemberDirs) -> impl Iterator<Item = &Path> {
    let separate = !dirs.wal_dir.starts_with(&dirs.data_dir);
    [Some(&*dirs.data_dir), separate.then_some(&*dirs.wal_dir)].into_iter().flatten()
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
