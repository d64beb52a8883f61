//! The permissions of the member's user, for the files that a start uses.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::{fs, io};

use pintle_print::finding::Finding;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};

use super::MemberDirs;

pub(super) const READ: u32 = 4;
pub(super) const WRITE: u32 = 2;
pub(super) const SEARCH: u32 = 1;

/// The member's user: the caller, or the owner of the data directory if the caller is root.
#[derive(Debug)]
pub(super) struct Permissions {
    data_dir: PathBuf,
    user: u32,
    group: u32,
    first_denied: OnceLock<PathBuf>,
}

impl Permissions {
    pub(super) fn new(data_dir: &Path) -> Self {
        let (user, group) = match fs::metadata(data_dir) {
            Ok(dir) if geteuid().is_root() => (dir.uid(), dir.gid()),
            _ => (geteuid().as_raw(), getegid().as_raw()),
        };
        Self { data_dir: data_dir.to_owned(), user, group, first_denied: OnceLock::new() }
    }

    /// Fails if the user lacks these bits for a path, or cannot reach it. Directories above the
    /// data directory do not count: a member in a container has others.
    pub(super) fn require(&self, path: &Path, bits: u32) -> io::Result<()> {
        let mut dirs = path.ancestors().skip(1).filter(|dir| dir.starts_with(&self.data_dir));
        let denied = dirs.find(|dir| !self.allows(dir, SEARCH));
        let Some(denied) = denied.or_else(|| (!self.allows(path, bits)).then_some(path)) else {
            return Ok(());
        };
        self.first_denied.get_or_init(|| denied.to_owned());
        Err(Errno::ACCESS.into())
    }

    fn allows(&self, path: &Path, bits: u32) -> bool {
        let Ok(file) = fs::metadata(path) else { return true };
        if self.user == geteuid().as_raw() {
            // A volume that is mounted read-only for the check gives another error.
            return access(path, Access::from_bits_retain(bits as _)) != Err(Errno::ACCESS);
        }
        let shift = match (file.uid() == self.user, file.gid() == self.group) {
            (true, _) => 6,
            (false, true) => 3,
            (false, false) => 0,
        };
        (file.mode() >> shift) & bits == bits
    }

    /// Returns an error for the first path that was denied.
    pub(super) fn finding(&self, dirs: &MemberDirs) -> Option<Finding> {
        let path = self.first_denied.get()?;
        let owner = fs::metadata(path).ok()?.uid();
        let (path, user, group) = (path.display(), self.user, self.group);
        let all: Vec<_> = dirs.roots().map(|dir| dir.display().to_string()).collect();
        let all = all.join(" ");
        Some(match owner == user {
            true => Finding::error(
                format!("the owner of {path} may not read and write it"),
                format!("`chmod -R u+rwX {all}`"),
            ),
            false => Finding::error(
                format!("{path} belongs to user {owner}: a member of user {user} cannot use it"),
                format!("if the member runs as {user}, `chown -R {user}:{group} {all}`"),
            ),
        })
    }
}
