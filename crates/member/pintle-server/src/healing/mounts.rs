//! The check that the data of a member is lost, and not on a volume that is yet to be mounted.
//!
//! A member that replaces itself below an empty mount point gives up an id whose data is intact.
//! When the volume is back, it has no vote until it has replaced itself again.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use pintle_config::MemberConfig;

/// The number of symbolic links that Linux follows in one path.
const MAX_LINKS: usize = 40;

/// Fails if `/etc/fstab` has a volume for the data or the log that is not mounted.
pub(super) fn check_mounted(config: &MemberConfig) -> Result<(), String> {
    let [Ok(wanted), Ok(mounted)] = ["/etc/fstab", "/proc/self/mountinfo"].map(std::fs::read)
    else {
        return Ok(());
    };
    let dirs = [config.member_dir(), config.wal_path()];
    match dirs.iter().find_map(|dir| find_missing_mount(dir, &wanted, &mounted)) {
        None => Ok(()),
        Some(mount_point) => Err(format!(
            "this member has no usable data, and its volume {} is in /etc/fstab but is not \
             mounted: mount it, or remove that line to let the member join without it",
            mount_point.display()
        )),
    }
}

/// A line of `/proc/self/mountinfo`.
struct Mount<'a> {
    id: &'a [u8],
    parent_id: &'a [u8],
    device: &'a [u8],
    /// The directory of the file system that is mounted.
    root: PathBuf,
    point: PathBuf,
}

/// Returns a mount point at or above a directory that `/etc/fstab` has, and that is not mounted.
fn find_missing_mount(dir: &Path, wanted: &[u8], mounted: &[u8]) -> Option<PathBuf> {
    let (dir, mounts) = (resolve(dir), Vec::from_iter(rows(mounted).filter_map(Mount::parse)));
    rows(wanted).find_map(|row| {
        let [source, point, ref rest @ ..] = row[..] else { return None };
        // A subvolume may be mounted at the place that it has anyway.
        let may_be_onto_itself = source == point || rest.first().is_some_and(|it| it == b"btrfs");
        let point = point.starts_with(b"/").then(|| resolve(&path_of(point)))?;
        let mut at_point = mounts.iter().filter(|mount| mount.point == point);
        let is_mounted = at_point.any(|it| may_be_onto_itself || !it.is_onto_itself(&mounts));
        // The table of a changed root directory need not have `/`.
        (dir.starts_with(&point) && point.parent().is_some() && !is_mounted).then_some(point)
    })
}

impl<'a> Mount<'a> {
    fn parse(row: Vec<&'a [u8]>) -> Option<Self> {
        let [id, parent_id, device, root, point, ..] = row[..] else { return None };
        Some(Self { id, parent_id, device, root: path_of(root), point: path_of(point) })
    }

    /// Returns whether it shows the directory that is at its place anyway. systemd mounts the
    /// writable directories of a service like that, also if they are empty mount points.
    fn is_onto_itself(&self, all: &[Self]) -> bool {
        let parent = all.iter().find(|it| it.id == self.parent_id && it.device == self.device);
        let covered =
            parent.and_then(|it| Some(it.root.join(self.point.strip_prefix(&it.point).ok()?)));
        covered.is_some_and(|covered| covered == self.root)
    }
}

/// Returns the fields of each line of a table that is no comment.
fn rows(table: &[u8]) -> impl Iterator<Item = Vec<&[u8]>> {
    let lines = table.split(|byte| *byte == b'\n');
    let lines = lines.filter(|line| !line.trim_ascii_start().starts_with(b"#"));
    lines.map(|line| line.split(u8::is_ascii_whitespace).filter(|it| !it.is_empty()).collect())
}

fn path_of(field: &[u8]) -> PathBuf {
    OsString::from_vec(unescape(field)).into()
}

/// Replaces each backslash with three octal digits by that byte, as in `\040` for a space.
fn unescape(mut text: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let [first, rest @ ..] = text {
        let digits = rest.get(..3).filter(|_| *first == b'\\');
        let byte = digits.and_then(|it| u8::from_str_radix(str::from_utf8(it).ok()?, 8).ok());
        bytes.push(byte.unwrap_or(*first));
        text = if byte.is_some() { &rest[3..] } else { rest };
    }
    bytes
}

/// Returns an absolute path without symbolic links. It follows a link to a missing directory too.
fn resolve(path: &Path) -> PathBuf {
    let mut path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    for _ in 0..MAX_LINKS {
        let Some(start) = path.ancestors().find(|it| it.symlink_metadata().is_ok()) else { break };
        let rest = path.strip_prefix(start).unwrap_or(Path::new(""));
        if let Ok(existing) = start.canonicalize() {
            return existing.join(rest);
        }
        let Ok(target) = start.read_link() else { break };
        path = start.with_file_name(target).join(rest);
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_volume_that_would_have_the_directory_counts() {
        let wanted = "# /dev/a /absent/commented ext4\r\nUUID=1 / ext4 defaults 0 1\r\n\r\n\
                      /dev/b none swap sw\n\t/dev/c\t/absent/my\\040disk/  xfs nofail\n/dev/d";
        let missing = |dir: &str, mounted: &str| {
            let mounted = format!("1 0 8:1 / / rw - ext4 /dev/root rw\n{mounted}");
            find_missing_mount(Path::new(dir), wanted.as_bytes(), mounted.as_bytes())
        };
        let data = "/absent/my disk/etcd/member";
        assert_eq!(missing(data, ""), Some("/absent/my disk".into()));
        let volume = "2 1 8:2 / /absent/my\\040disk rw - xfs /dev/c rw";
        assert_eq!(missing(data, volume), None);
        for path in ["/absent/my\\040disk", "/absent/my\\040disk/etcd"] {
            assert!(missing(data, &format!("2 1 8:1 {path} {path} rw")).is_some(), "{path}");
        }
        assert_eq!(missing(data, &format!("{volume}\n3 2 8:2 / /absent/my\\040disk rw")), None);
        assert_eq!(missing(data, "2 1 8:1 /elsewhere /absent/my\\040disk rw"), None);
        assert_eq!(missing("/absent/my disk2", ""), None);
        assert_eq!(missing("/absent/commented", ""), None);
    }

    #[test]
    fn a_link_into_the_missing_volume_is_followed() {
        let dir = pintle_testkit::TempDir::new("mounts");
        std::fs::create_dir(dir.join("volume")).unwrap();
        std::os::unix::fs::symlink("volume/data", dir.join("link")).unwrap();
        let wanted = format!("/dev/b {} ext4", dir.join("volume").display());
        assert!(find_missing_mount(&dir.join("link/etcd"), wanted.as_bytes(), b"").is_some());
    }
}
