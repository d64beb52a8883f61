//! The check that the data of a member is lost, and not on a volume that is yet to be mounted.
//!
//! A member that replaces itself below an empty mount point gives up an id whose data is intact.
//! When the volume is back, it has no vote until it has replaced itself again.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use config::MemberConfig;

/// The number of symbolic links that Linux follows in one path.
const MAX_LINKS: usize = 40;

/// Fails if `/etc/fstab` has a volume for the data or the log that is not mounted.
pub(super) fn check_mounted(config: &MemberConfig) -> Result<(), String> {
    let (Ok(wanted), Ok(mounted)) = (std::fs::read("/etc/fstab"), std::fs::read("/proc/mounts"))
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

/// Returns a mount point at or above a directory that one table has, and the other one lacks.
fn find_missing_mount(dir: &Path, wanted: &[u8], mounted: &[u8]) -> Option<PathBuf> {
    let (dir, mounted) = (resolve(dir), Vec::from_iter(mount_points(mounted)));
    let mut wanted = mount_points(wanted).map(|point| resolve(&point));
    // The table of a changed root directory need not have `/`.
    wanted.find(|point| {
        dir.starts_with(point) && point.parent().is_some() && !mounted.contains(point)
    })
}

/// Returns the second column of a table in the format of `/etc/fstab`.
fn mount_points(table: &[u8]) -> impl Iterator<Item = PathBuf> {
    let points = table.split(|byte| *byte == b'\n').filter_map(|line| {
        let mut fields = line.split(u8::is_ascii_whitespace).filter(|field| !field.is_empty());
        fields.next().filter(|device| !device.starts_with(b"#"))?;
        fields.next().filter(|point| point.starts_with(b"/"))
    });
    points.map(|point| OsString::from_vec(unescape(point)).into())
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
            let mounted = format!("/dev/root / ext4 rw 0 0\n{mounted}");
            find_missing_mount(Path::new(dir), wanted.as_bytes(), mounted.as_bytes())
        };
        let data = "/absent/my disk/etcd/member";
        assert_eq!(missing(data, ""), Some("/absent/my disk".into()));
        assert_eq!(missing(data, "/dev/c /absent/my\\040disk xfs rw 0 0"), None);
        // systemd mounts the writable directories of a service onto themselves.
        assert!(missing(data, "/dev/root /absent/my\\040disk/etcd ext4 rw 0 0").is_some());
        assert_eq!(missing("/absent/my disk2", ""), None);
        assert_eq!(missing("/absent/commented", ""), None);
    }

    #[test]
    fn a_link_into_the_missing_volume_is_followed() {
        let dir = testkit::TempDir::new("mounts");
        std::fs::create_dir(dir.join("volume")).unwrap();
        std::os::unix::fs::symlink("volume/data", dir.join("link")).unwrap();
        let wanted = format!("/dev/b {} ext4", dir.join("volume").display());
        assert!(find_missing_mount(&dir.join("link/etcd"), wanted.as_bytes(), b"a / b").is_some());
    }
}
